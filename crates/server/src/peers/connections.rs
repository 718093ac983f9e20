//! The connections that others opened to the peer port.
//!
//! Invariants:
//! - At most [`CONNECTIONS_MAX`] connections are open, and at most [`MEMBER_CONNECTIONS_MAX`] from one
//!   member.
//! - A connection belongs to a stranger until a member of the cluster makes a request on it. When the
//!   limit is reached, a new connection closes one of the [`Strangers`], so strangers keep no member out.
//! - Some file descriptors are reserved for the member's files. When a connection takes one of those,
//!   all strangers' connections but [`STRANGERS_KEPT`] are closed.

use super::identity::hex;
use crate::logging::LogLimiter;
use crate::strangers::Strangers;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, spawn_local};

/// Connections that are served at a time.
pub(super) const CONNECTIONS_MAX: usize = 1024;

/// Connections of one member. It needs two for streams, four for single messages and one for a
/// database, and it may have given up others that this end still takes for alive.
pub(super) const MEMBER_CONNECTIONS_MAX: usize = 64;

/// Strangers' connections that stay when descriptors run out. Members that have just connected are among
/// them, so it is not 0.
pub(super) const STRANGERS_KEPT: usize = 32;

#[derive(Default)]
pub(super) struct Connections {
    /// By their order of arrival.
    taken: RefCell<BTreeMap<u64, Taken>>,
    strangers: RefCell<Strangers>,
    next: Cell<u64>,
    freed: Notify,
    closed: LogLimiter,
}

#[derive(Default)]
struct Taken {
    /// The member that has made requests on the connection, if one has.
    member: Option<u64>,
    /// The task that serves it.
    task: Option<AbortHandle>,
}

/// A connection's slot. It is free again when this is dropped.
pub(super) struct Slot {
    connections: Rc<Connections>,
    number: u64,
    from: Option<IpAddr>,
}

impl Connections {
    /// Takes a slot, closing a stranger's connection if all are taken. Waits only while members have
    /// all of them.
    pub async fn take(self: &Rc<Self>, from: Option<IpAddr>) -> Slot {
        while self.taken.borrow().len() >= CONNECTIONS_MAX && !self.close_oldest(None) {
            self.freed.notified().await;
        }
        let number = self.next.get();
        self.next.set(number + 1);
        self.taken.borrow_mut().insert(number, Taken::default());
        self.strangers.borrow_mut().insert(from, number);
        Slot {
            from,
            connections: self.clone(),
            number,
        }
    }

    /// Closes all strangers' connections but [`STRANGERS_KEPT`]. Their descriptors are free
    /// once their tasks have run.
    pub fn spare_descriptors(&self) {
        let taken = self.taken.borrow();
        let strangers = taken.values().filter(|taken| taken.member.is_none());
        let strangers = strangers.count();
        drop(taken);
        for _ in STRANGERS_KEPT..strangers {
            self.close_oldest(None);
        }
    }

    /// Closes the oldest connection of a member, or of strangers; `false` if there is none.
    fn close_oldest(&self, of: Option<u64>) -> bool {
        let mut taken = self.taken.borrow_mut();
        let oldest = match of {
            Some(_) => taken
                .iter()
                .find(|(_, taken)| taken.member == of)
                .map(|(number, _)| *number),
            None => self.strangers.borrow_mut().pop(),
        };
        let Some(number) = oldest else {
            return false;
        };
        if let Some(task) = taken.remove(&number).and_then(|taken| taken.task) {
            task.abort();
        }
        if let Some(closed) = self.closed.count() {
            tracing::warn!(
                "remote-peer-id" = of.map(hex),
                "connections" = closed,
                "closed connections to the peer port to make room for others"
            );
        }
        true
    }
}

impl Slot {
    /// Serves the connection with a task of its own.
    pub fn serve<F: Future<Output = ()> + 'static>(self, with: impl FnOnce(Slot) -> F) {
        let (connections, number) = (self.connections.clone(), self.number);
        let task = spawn_local(with(self)).abort_handle();
        if let Some(taken) = connections.taken.borrow_mut().get_mut(&number) {
            taken.task = Some(task);
        }
    }

    /// A member of the cluster has made a request on the connection.
    pub fn belongs_to(&self, member: u64) {
        let mut taken = self.connections.taken.borrow_mut();
        let Some(own) = taken.get_mut(&self.number) else {
            return;
        };
        if own.member.replace(member) == Some(member) {
            return;
        }
        self.leave_strangers();
        let own = taken.values().filter(|taken| taken.member == Some(member));
        let too_many = own.count() > MEMBER_CONNECTIONS_MAX;
        drop(taken);
        if too_many {
            self.connections.close_oldest(Some(member));
        }
    }

    fn leave_strangers(&self) {
        let mut strangers = self.connections.strangers.borrow_mut();
        strangers.remove(self.from, self.number);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.leave_strangers();
        self.connections.taken.borrow_mut().remove(&self.number);
        self.connections.freed.notify_one();
    }
}

#[cfg(test)]
mod tests;
