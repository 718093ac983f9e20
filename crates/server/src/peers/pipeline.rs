//! Sends messages to a peer to which there is no stream: each as a request of its own, a few at a time.
//!
//! Source: `pipeline.go` of etcd's rafthttp.

use super::identity::hex;
use super::picker::Picker;
use super::post::{PostError, judge, request};
use super::queue::Queue;
use super::status::Status;
use super::stream_reader::line;
use crate::task::Task;
use bytes::Bytes;
use quorate_node::raft::{Message, MessageKind};
use quorate_node::wal::raftpb::put_message;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;

/// Requests at a time: etcd's connPerPipeline.
const CONNECTIONS: usize = 4;

/// Messages that may wait: etcd's pipelineBufSize.
const MESSAGES_MAX: usize = 64;

/// How long an answer may take. A proposal may wait for an election.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

/// Posts messages to one peer.
pub(super) struct Pipeline {
    shared: Rc<Shared>,
    _workers: Vec<Task>,
}

struct Shared {
    status: Rc<Status>,
    picker: Rc<Picker>,
    queue: RefCell<Queue>,
    arrived: Notify,
}

impl Pipeline {
    pub fn start(status: Rc<Status>, picker: Rc<Picker>) -> Pipeline {
        tracing::info!(
            "local-member-id" = status.local.identity.member.as_str(),
            "remote-peer-id" = hex(status.id),
            "started HTTP pipelining with remote peer"
        );
        let shared = Rc::new(Shared {
            status,
            picker,
            queue: RefCell::new(Queue::new(MESSAGES_MAX)),
            arrived: Notify::new(),
        });
        let workers = (0..CONNECTIONS)
            .map(|_| Task::spawn(shared.clone().work()))
            .collect();
        Pipeline {
            shared,
            _workers: workers,
        }
    }

    /// Queues a message; returns it if the queue is full.
    #[must_use]
    pub fn push(&self, message: Message) -> Option<Message> {
        let refused = self.shared.queue.borrow_mut().push(message);
        self.shared.arrived.notify_one();
        refused
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        tracing::info!(
            "local-member-id" = self.shared.status.local.identity.member.as_str(),
            "remote-peer-id" = hex(self.shared.status.id),
            "stopped HTTP pipelining with remote peer"
        );
    }
}

impl Shared {
    async fn work(self: Rc<Self>) {
        loop {
            let next = self.queue.borrow_mut().pop();
            match next {
                Some((message, len)) => self.send(message, len).await,
                None => self.arrived.notified().await,
            }
        }
    }

    async fn send(&self, message: Message, len: usize) {
        let (to, snapshot) = (message.to, message.kind == MessageKind::Snap);
        let mut body = Vec::with_capacity(len);
        put_message(&mut body, &message);
        drop(message);
        let status = &self.status;
        match self.post(body.into()).await {
            Ok(()) => {
                status.activate();
                status.link.sent_bytes.add(len as u64);
                if snapshot {
                    status.local.member.snapshot_sent(to, true);
                }
            }
            Err(error) => {
                status.deactivate("pipeline", "write", &error.to_string());
                status.link.sent_failures.inc();
                status.local.member.unreachable(to);
                if snapshot {
                    status.local.member.snapshot_sent(to, false);
                }
            }
        }
    }

    async fn post(&self, body: Bytes) -> Result<(), PostError> {
        let url = self.picker.pick().ok_or(PostError::NoUrl)?;
        let local = &self.status.local;
        let request = request(local, "/raft", "application/protobuf", body);
        let answer = local.client.send(&url, request, ANSWER_TIMEOUT).await;
        let outcome = answer
            .map_err(PostError::from)
            .and_then(|answer| judge(local, self.status.id, &url, &answer.map(|body| line(&body))));
        if outcome.is_err() {
            self.picker.unreachable(&url);
        }
        outcome
    }
}
