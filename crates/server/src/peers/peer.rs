//! Another member, as this one reaches it.
//!
//! A peer is a member of the cluster. Messages to it go over streams, or as single requests while there is
//! no stream. A remote is not known to be a member (yet): it sent messages, and gets the answers as single
//! requests.

use super::codec::StreamKind;
use super::identity::hex;
use super::local::Local;
use super::member::SnapshotSource;
use super::picker::Picker;
use super::pipeline::Pipeline;
use super::status::Status;
use super::stream_reader::StreamReader;
use super::stream_writer::StreamWriter;
use super::{probe, snapshot_sender};
use crate::logging::LogLimiter;
use crate::task::Task;
use quorate_go::url::Url;
use quorate_node::raft::{Message, MessageKind};
use std::cell::RefCell;
use std::rc::Rc;
use tokio::task::JoinHandle;

pub(super) struct Peer {
    status: Rc<Status>,
    picker: Rc<Picker>,
    msgapp: Rc<StreamWriter>,
    message: Rc<StreamWriter>,
    pipeline: Pipeline,
    _readers: [Task; 2],
    prober: RefCell<Task>,
    drops: LogLimiter,
    snapshot: RefCell<Option<JoinHandle<()>>>,
}

/// Parses URLs. An invalid one is logged and left out.
pub(super) fn usable(id: u64, urls: &[String]) -> Vec<Url> {
    let parse = |url: &String| match Url::parse(url) {
        Ok(url) => Some(url),
        Err(error) => {
            tracing::warn!(
                "remote-peer-id" = hex(id),
                "error" = error.to_string(),
                "a peer URL cannot be used"
            );
            None
        }
    };
    urls.iter().filter_map(parse).collect()
}

impl Peer {
    pub fn start(local: &Rc<Local>, id: u64, urls: &[String]) -> Peer {
        tracing::info!("remote-peer-id" = hex(id), "starting remote peer");
        let status = Status::new(local.clone(), id, true);
        let urls = usable(id, urls);
        let picker = Rc::new(Picker::new(urls.clone()));
        let reader = |kind| {
            let reader = StreamReader::new(kind, status.clone(), picker.clone());
            Task::spawn(reader.run())
        };
        let peer = Peer {
            pipeline: Pipeline::start(status.clone(), picker.clone()),
            msgapp: StreamWriter::start(StreamKind::MsgApp, status.clone()),
            message: StreamWriter::start(StreamKind::Message, status.clone()),
            _readers: StreamKind::ALL.map(reader),
            prober: RefCell::new(Task::spawn(probe::run(status.clone(), urls))),
            drops: LogLimiter::default(),
            snapshot: RefCell::default(),
            status,
            picker,
        };
        tracing::info!("remote-peer-id" = hex(id), "started remote peer");
        peer
    }

    /// Uses other URLs from now on.
    pub fn update(&self, urls: &[String]) {
        let urls = usable(self.status.id, urls);
        self.picker.update(urls.clone());
        let prober = probe::run(self.status.clone(), urls);
        *self.prober.borrow_mut() = Task::spawn(prober);
    }

    /// The writer of one of the two streams.
    pub fn writer(&self, kind: StreamKind) -> &Rc<StreamWriter> {
        match kind {
            StreamKind::MsgApp => &self.msgapp,
            StreamKind::Message => &self.message,
        }
    }

    /// Sends a message over the stream for its kind, or as a request.
    pub fn send(&self, message: Message) {
        let kind = message.kind;
        let (refused, way) = if kind == MessageKind::Snap {
            (self.pipeline.push(message), "pipeline")
        } else if kind == MessageKind::App && self.msgapp.is_working() {
            (self.msgapp.push(message), "streamMsgAppV2")
        } else if self.message.is_working() {
            (self.message.push(message), "streamMsg")
        } else {
            (self.pipeline.push(message), "pipeline")
        };
        if let Some(message) = refused {
            self.dropped(&message, way);
        }
    }

    fn dropped(&self, message: &Message, way: &str) {
        let status = &self.status;
        status.local.member.unreachable(message.to);
        if message.kind == MessageKind::Snap {
            status.local.member.snapshot_sent(message.to, false);
        }
        status.link.sent_failures.inc();
        let Some(drops) = self.drops.count() else {
            return;
        };
        tracing::warn!(
            "message-type" = message.kind.name(),
            "local-member-id" = status.local.identity.member.as_str(),
            "from" = hex(message.from),
            "remote-peer-id" = hex(status.id),
            "remote-peer-name" = way,
            "remote-peer-active" = status.is_active(),
            "dropped-messages" = drops,
            "dropped internal Raft message since sending buffer is full"
        );
    }

    /// Sends a snapshot, unless one is on its way.
    pub fn send_snapshot(&self, message: Message, source: Box<dyn SnapshotSource>) {
        let mut under_way = self.snapshot.borrow_mut();
        if under_way.as_ref().is_some_and(|task| !task.is_finished()) {
            drop(under_way);
            return self.dropped(&message, "sendMsgSnap");
        }
        let (status, picker) = (self.status.clone(), self.picker.clone());
        let sending = snapshot_sender::send(status, picker, message, source);
        *under_way = Some(tokio::task::spawn_local(sending));
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        let id = hex(self.status.id);
        tracing::info!("remote-peer-id" = id, "stopping remote peer");
        if let Some(snapshot) = self.snapshot.borrow_mut().take() {
            snapshot.abort();
        }
        self.msgapp.stop();
        self.message.stop();
        self.status.reset();
        tracing::info!("remote-peer-id" = id, "stopped remote peer");
    }
}

pub(super) struct Remote {
    status: Rc<Status>,
    pipeline: Pipeline,
}

impl Remote {
    pub fn start(local: &Rc<Local>, id: u64, urls: Vec<Url>) -> Remote {
        let status = Status::new(local.clone(), id, false);
        let pipeline = Pipeline::start(status.clone(), Rc::new(Picker::new(urls)));
        Remote { status, pipeline }
    }

    /// Sends a message.
    pub fn send(&self, message: Message) {
        let Some(message) = self.pipeline.push(message) else {
            return;
        };
        let status = &self.status;
        status.link.sent_failures.inc();
        tracing::warn!(
            "message-type" = message.kind.name(),
            "local-member-id" = status.local.identity.member.as_str(),
            "from" = hex(message.from),
            "remote-peer-id" = hex(status.id),
            "remote-peer-active" = status.is_active(),
            "dropped Raft message since sending buffer is full (overloaded network)"
        );
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        self.status.reset();
    }
}
