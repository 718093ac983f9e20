//! What keeps a server from starting, or ends it.

use super::data_dir::DataDirError;
use super::listeners::ListenError;
use crate::corruption::InitialError;
use crate::peer_api::join::JoinError;
use crate::tls::TlsError;
use std::io::{self, ErrorKind};

#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The data directory was opened and cannot be used.
    #[error("{0}")]
    Boot(quorate_node::Error),
    /// The flags do not fit the cluster that is there.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The member's data differ from those of other members.
    #[error(transparent)]
    Inconsistent(#[from] InitialError),
    /// The running member failed.
    #[error(transparent)]
    Member(#[from] quorate_node::Error),
    #[error("{action}: {source}")]
    System {
        action: &'static str,
        source: io::Error,
    },
    #[error("{0}")]
    NotReady(&'static str),
}

impl ServerError {
    /// The message of the log line that ends the process: etcd's, where etcd would have ended too.
    pub fn headline(&self) -> &'static str {
        match self {
            ServerError::DataDir(DataDirError::List { .. }) => "failed to list data directory",
            ServerError::Listen(_)
            | ServerError::DataDir(_)
            | ServerError::Tls(_)
            | ServerError::Boot(_)
            | ServerError::Join(_)
            | ServerError::Inconsistent(_)
            | ServerError::NotReady(_) => "discovery failed",
            ServerError::Member(_) | ServerError::System { .. } => "the server failed",
        }
    }

    /// The likely cause, where the error does not say it.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            ServerError::Listen(error) if error.source.kind() == ErrorKind::AddrInUse => {
                Some("another server listens there already")
            }
            ServerError::Tls(TlsError::File(error))
                if error.reason == quorate_tls::KEY_MISMATCH =>
            {
                Some("the key must be that of the first certificate in the certificate file")
            }
            _ => None,
        }
    }
}

/// Makes a [`ServerError`] of an error that the system gave during `action`.
pub(super) fn system(action: &'static str) -> impl FnOnce(io::Error) -> ServerError {
    move |source| ServerError::System { action, source }
}
