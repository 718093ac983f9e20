//! gRPC and HTTP on a socket, for services that know neither tasks nor an HTTP library.
//!
//! One port speaks HTTP/2 by prior knowledge (gRPC, and plain requests where that is allowed),
//! HTTP/1, and whatever a [`Secure`] makes of the socket first. Services implement [`Service`]; they
//! are called on the worker thread of a connection, and answer at once or, through a [`Responder`],
//! from any thread.
//!
//! Why a transport of our own above the h2 library: what a small request costs is mostly wake-ups
//! and system calls. Here a connection is one task; whatever becomes ready together leaves in one
//! write; answers from other threads cost one wake-up per worker and batch.
//!
//! Invariants, for one connection:
//! - Memory is bounded whatever the client does: all that is held for it is charged to an account, and
//!   `limits.rs` says what follows above each limit.
//! - Limits, codes and texts are those of grpc-go as etcd configures it.
//!
//! This crate does not know what a message means, any path, authentication, or how TLS is made.

#![warn(missing_docs)]

mod account;
mod body;
mod call;
mod connection;
mod frames;
mod header_log;
mod http1;
mod inbox;
mod incoming;
mod io;
mod keepalive;
mod limits;
mod message;
mod plain;
mod responder;
mod round;
mod service;
mod sink;
mod socket;
mod status;
mod stream;
mod wakers;
mod worker;

pub use body::{Body, BodySource};
pub use call::{Call, Cancellation, Peer, PeerAddress, TlsIdentity};
pub use header_log::asked_for as headers_asked_for;
pub use inbox::WakeBatch;
pub use io::Duplex;
pub use keepalive::Keepalive;
pub use limits::{HELD_BYTES_MAX, Limit, Limits, RESERVED_DESCRIPTORS, STREAMS_MAX};
pub use responder::{Answered, Responder};
pub use service::{
    Ended, HttpBodyError, HttpReply, HttpRequest, HttpResponse, LongResponse, Lookup, MethodId,
    MethodKind, Reply, Service, StreamHandler,
};
pub use sink::{Held, SINK_LIMIT_BYTES, StreamMessages, StreamSink};
pub use socket::{Accepted, Acceptor, Listener, Secure, Secured, Socket};
pub use status::{Code, Status};
pub use worker::{Endpoint, Transport, serve};
