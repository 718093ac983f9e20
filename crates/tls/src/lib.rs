//! Certificates, keys and the rules for them, as Go's TLS and etcd have them. rustls speaks the protocol.
//!
//! [`KeyPair`], [`Roots`] and [`RevocationList`] are read from files. A [`Policy`] says which certificates of the
//! other side are accepted, a [`Verifier`] applies it in one handshake, and a [`Protocol`] makes rustls'
//! configuration for that handshake. [`generate`] makes new certificates.
//!
//! Invariants:
//! - No session is resumed, so every connection is judged by the files of its own time.
//! - Whichever certificate the other side shows, it must prove that it has the certificate's key.
//!
//! Not known here: sockets, runtimes, flags, and when files are read again.

mod certificate;
mod error;
mod files;
pub mod generate;
mod policy;
mod protocol;
mod roots;
#[cfg(test)]
mod tests;
mod verifier;

pub use certificate::Certificate;
pub use error::{FileError, Refusal, error_chain, error_text};
pub use files::{FileContent, KEY_MISMATCH, KeyPair, RevocationList};
pub use policy::{AllowedNames, Policy};
pub use protocol::{Protocol, ProtocolError};
pub use roots::Roots;
pub use rustls;
pub use verifier::Verifier;
