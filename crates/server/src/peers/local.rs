//! The local member, as all parts of the transport know it: its settings, its identity, and the way to it.

use super::client::{Client, Limits};
use super::dial::{Connection, DialError};
use super::identity::{Identity, hex};
use super::member::{LocalMember, Settings};
use super::metrics::{Link, NETWORK};
use super::stream_reader::ERROR_BYTES_MAX;
use hyper::body::Body;
use quorate_go::url::Url;
use quorate_node::raft::{Message, MessageKind};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

pub(super) struct Local {
    pub settings: Settings,
    pub identity: Identity,
    pub member: Arc<dyn LocalMember>,
    /// For requests that are answered in a few words.
    pub client: Client,
}

/// Why a message is not passed to the member. Its sender gets the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Rejection {
    #[error("cannot process message from removed member")]
    Removed,
    #[error("cannot process message to mismatch member")]
    Mismatch,
}

impl Local {
    pub fn new(settings: Settings, member: Arc<dyn LocalMember>) -> Local {
        let limits = Limits {
            dial_timeout: settings.dial_timeout,
            write_timeout: settings.write_timeout,
            answer_bytes_max: ERROR_BYTES_MAX,
            // Each peer sends only a few at a time.
            requests_max: Semaphore::MAX_PERMITS,
        };
        Local {
            identity: Identity::new(&settings),
            client: Client::new(Handle::current(), settings.connector.clone(), limits),
            settings,
            member,
        }
    }

    pub fn id(&self) -> u64 {
        self.settings.member_id
    }

    /// Connects to a peer, with the write timeout of the settings.
    pub async fn connect<B>(&self, url: &Url) -> Result<Connection<B>, DialError>
    where
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        self.connect_for(url, self.settings.write_timeout).await
    }

    /// Connects to a peer that may read nothing for as long as `write_timeout`.
    pub async fn connect_for<B>(
        &self,
        url: &Url,
        write_timeout: Duration,
    ) -> Result<Connection<B>, DialError>
    where
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let settings = &self.settings;
        Connection::open(
            &settings.connector,
            url,
            settings.dial_timeout,
            write_timeout,
        )
        .await
    }

    pub fn link(&self, remote: u64) -> Arc<Link> {
        NETWORK.link(self.id(), remote)
    }

    /// Checks that a message is for this member, and not from a removed one.
    pub fn check_message(&self, message: &Message) -> Result<(), Rejection> {
        if self.member.is_removed(message.from) {
            tracing::warn!(
                "local-member-id" = self.identity.member.as_str(),
                "removed-member-id" = hex(message.from),
                "rejected Raft message from removed member"
            );
            return Err(Rejection::Removed);
        }
        if message.to != self.id() {
            tracing::warn!(
                "local-member-id" = self.identity.member.as_str(),
                "mismatch-member-id" = hex(message.to),
                "rejected Raft message to mismatch member"
            );
            return Err(Rejection::Mismatch);
        }
        Ok(())
    }

    /// Passes messages that `from` sent together to the member. Returns false if some were dropped.
    pub fn receive(
        &self,
        from: u64,
        link: &Link,
        mut messages: Vec<Message>,
        active: bool,
    ) -> bool {
        let mut all = true;
        messages.retain(|message| {
            let alone = message.kind == MessageKind::Snap;
            if alone {
                all = false;
                link.received_failures.inc();
                tracing::warn!(
                    "local-member-id" = self.identity.member.as_str(),
                    "remote-snapshot-sender-id" = hex(message.from),
                    "dropped a snapshot message that came without its database"
                );
            }
            // Raft's local messages never come from another member.
            !alone && !message.kind.is_local() && self.check_message(message).is_ok()
        });
        if messages.is_empty() {
            return all;
        }
        let left = self.member.receive(messages);
        for message in &left {
            link.received_failures.inc();
            let lost = |text: &'static str| {
                tracing::warn!(
                    "message-type" = message.kind.name(),
                    "local-member-id" = self.identity.member.as_str(),
                    "from" = hex(from),
                    "remote-peer-id" = hex(message.to),
                    "remote-peer-active" = active,
                    "{text}"
                );
            };
            lost(match active {
                true => {
                    "dropped internal Raft message since receiving buffer is full (overloaded network)"
                }
                false => "dropped Raft message since receiving buffer is full (overloaded network)",
            });
        }
        all && left.is_empty()
    }
}
