//! Bodies of requests at the peer port, as they arrive.
//!
//! Invariants:
//! - Memory is allocated only for bytes that have arrived. All bodies that are still arriving together hold
//!   at most [`MEMBERS_BYTES_MAX`], those of strangers at most [`STRANGERS_BYTES_MAX`].
//! - A stranger must send a whole body within the read timeout. A member must send the next piece within it,
//!   since a long message takes a while on a slow line.

use super::codec::MESSAGE_BYTES_MAX;
use super::hub::Hub;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use quorate_tls::error_chain;
use std::cell::Cell;
use std::time::Duration;
use tokio::time::timeout;

/// Bytes that members' requests may hold while they arrive.
const MEMBERS_BYTES_MAX: usize = 2 * MESSAGE_BYTES_MAX;

/// Bytes that strangers' requests may hold while they arrive. A member that joined lately is one, and
/// sends messages of a megabyte.
const STRANGERS_BYTES_MAX: usize = 64 << 20;

/// Whether a request comes from a known member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sender {
    /// It says that it is a member that this one knows.
    Member,
    /// Anybody else.
    Stranger,
}

/// Bytes of requests that are still arriving.
#[derive(Default)]
pub(super) struct ArrivingBytes {
    members: Cell<usize>,
    strangers: Cell<usize>,
}

/// Why a request's body did not come whole.
#[derive(Debug, thiserror::Error)]
pub(super) enum BodyError {
    #[error("i/o timeout")]
    Timeout,
    #[error("{0}")]
    Broken(String),
    #[error("rafthttp: error limit exceeded")]
    TooLong,
    #[error("requests from other members hold too much memory")]
    Overloaded,
}

/// The next piece of a body; `None` at its end.
pub(super) async fn next_piece(
    body: &mut Incoming,
    read_timeout: Duration,
) -> Result<Option<Bytes>, BodyError> {
    loop {
        let frame = timeout(read_timeout, body.frame()).await;
        return match frame.map_err(|_| BodyError::Timeout)? {
            None => Ok(None),
            Some(Err(error)) => Err(BodyError::Broken(error_chain(&error))),
            Some(Ok(frame)) => match frame.into_data() {
                Ok(piece) => Ok(Some(piece)),
                // Trailers.
                Err(_) => continue,
            },
        };
    }
}

/// Memory that one request holds while it arrives; given back on drop.
pub(super) struct BodyMemory<'a> {
    all: &'a Cell<usize>,
    most: usize,
    own: usize,
}

impl BodyMemory<'_> {
    pub fn new(arriving: &ArrivingBytes, sender: Sender) -> BodyMemory<'_> {
        let (all, most) = match sender {
            Sender::Member => (&arriving.members, MEMBERS_BYTES_MAX),
            Sender::Stranger => (&arriving.strangers, STRANGERS_BYTES_MAX),
        };
        BodyMemory { all, most, own: 0 }
    }

    pub fn grow(&mut self, bytes: usize) -> Result<(), BodyError> {
        let all = self.all.get() + bytes;
        if all > self.most {
            return Err(BodyError::Overloaded);
        }
        self.all.set(all);
        self.own += bytes;
        Ok(())
    }
}

impl Drop for BodyMemory<'_> {
    fn drop(&mut self) {
        self.all.set(self.all.get() - self.own);
    }
}

/// A whole body of at most `most` bytes. One that is announced to be longer is not read.
pub(super) async fn read_whole(
    hub: &Hub,
    body: &mut Incoming,
    most: usize,
    sender: Sender,
) -> Result<Bytes, BodyError> {
    if body.size_hint().lower() > most as u64 {
        return Err(BodyError::TooLong);
    }
    let read_timeout = hub.local.settings.read_timeout;
    let reading = async {
        let mut held = BodyMemory::new(&hub.arriving, sender);
        let mut whole = Vec::new();
        while let Some(piece) = next_piece(body, read_timeout).await? {
            if whole.len() + piece.len() > most {
                return Err(BodyError::TooLong);
            }
            held.grow(piece.len())?;
            whole.extend_from_slice(&piece);
        }
        // The message that is decoded shares this buffer, and keeps all of it alive.
        whole.shrink_to_fit();
        Ok(whole.into())
    };
    match sender {
        Sender::Member => reading.await,
        Sender::Stranger => timeout(read_timeout, reading)
            .await
            .unwrap_or(Err(BodyError::Timeout)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_hold_memory_of_their_own_and_give_it_back() {
        let arriving = ArrivingBytes::default();
        let mut held = BodyMemory::new(&arriving, Sender::Stranger);
        held.grow(STRANGERS_BYTES_MAX).unwrap();
        assert!(matches!(held.grow(1), Err(BodyError::Overloaded)));
        let mut members = BodyMemory::new(&arriving, Sender::Member);
        members.grow(MEMBERS_BYTES_MAX).unwrap();
        assert!(matches!(members.grow(1), Err(BodyError::Overloaded)));
        drop(held);
        let mut again = BodyMemory::new(&arriving, Sender::Stranger);
        again.grow(STRANGERS_BYTES_MAX).unwrap();
    }
}
