//! Ends streams whose clients require a leader (with the metadata `hasleader: true`). Kubernetes'
//! API server opens its watches this way. On a member without a quorum these watches would stay
//! open without events, and its cache would become stale.
//!
//! Such a stream ends when this member has had no leader for three election timeouts, so that the
//! client connects to another member. All other streams stay open and go on when there is a leader
//! again. Source: etcd's v3rpc/interceptor.go.

use super::Services;
use crate::peer_api::Tasks;
use crate::transport::{Call, StreamSink};
use quorate_api::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// After this number of election timeouts without a leader the streams end. A short election does
/// not end them, since opening all watches again is expensive.
const TIMEOUTS: u32 = 3;

/// Whether the client requires a leader for this call.
pub(super) fn requires_leader(call: &Call) -> bool {
    call.metadata("hasleader") == Some("true")
}

/// The open streams that require a leader.
#[derive(Default)]
pub(super) struct LeaderStreams(Mutex<State>);

#[derive(Default)]
struct State {
    streams: Vec<StreamSink>,
    timeouts_without: u32,
}

impl LeaderStreams {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn add(&self, stream: StreamSink) {
        self.state().streams.push(stream);
    }

    /// To be called once in each election timeout.
    pub fn look(&self, has_leader: bool) {
        let mut state = self.state();
        state.timeouts_without = match has_leader {
            true => 0,
            false => state.timeouts_without.saturating_add(1),
        };
        if state.timeouts_without >= TIMEOUTS {
            for stream in state.streams.drain(..) {
                stream.close(Error::NoLeader.into());
            }
        } else {
            state.streams.retain(|stream| !stream.is_closed());
        }
    }
}

impl Services {
    /// Starts the task that checks whether there is a leader.
    pub(crate) fn watch_for_leader(self: &Arc<Services>, election_timeout: Duration) -> Tasks {
        let services = self.clone();
        let mut tasks = Tasks::default();
        tasks.push(self.peers.runtime.spawn(async move {
            loop {
                tokio::time::sleep(election_timeout).await;
                let has_leader = services.member.leader() != 0;
                services.leader_streams.look(has_leader);
            }
        }));
        tasks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_end_after_three_timeouts_without_a_leader() {
        let streams = LeaderStreams::default();
        let (stream, _messages) = StreamSink::within_process();
        streams.add(stream.clone());
        for has_leader in [false, false, true, false, false] {
            streams.look(has_leader);
            assert!(!stream.is_closed());
        }
        streams.look(false);
        assert!(stream.is_closed());
        // A stream that was opened after the leader was lost ends with the others.
        let (late, _messages) = StreamSink::within_process();
        streams.add(late.clone());
        streams.look(false);
        assert!(late.is_closed());
    }

    #[test]
    fn streams_that_ended_are_forgotten() {
        let streams = LeaderStreams::default();
        let (stream, messages) = StreamSink::within_process();
        streams.add(stream);
        drop(messages);
        streams.look(true);
        assert!(streams.state().streams.is_empty());
    }
}
