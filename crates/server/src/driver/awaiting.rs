//! Lets asynchronous tasks wait for the member.
//!
//! Each method sends a callback to the loop, which completes a one-shot channel. If the task is
//! dropped, the answer is dropped, too.

use super::{Handle, Waiter};
use quorate_api::Error;
use quorate_api::etcdserverpb::alarm_request::AlarmAction;
use quorate_api::etcdserverpb::{AlarmRequest, AlarmType};
use quorate_node::{Replica, Reply};
use tokio::sync::oneshot;

/// Whether a reply means success.
pub(crate) fn outcome(reply: Reply) -> Result<(), Error> {
    match reply {
        Reply::Ready | Reply::Outcome(Ok(_)) => Ok(()),
        Reply::Outcome(Err(error)) | Reply::Failed(error) => Err(error),
    }
}

impl Handle {
    /// Calls `question` on the replica's loop and returns its result. It must be brief.
    pub async fn answer<R: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Replica<Waiter>) -> R + Send + 'static,
    ) -> Result<R, Error> {
        let (sender, receiver) = oneshot::channel();
        self.ask(Box::new(move |member, _| {
            let _unheard = sender.send(question(member));
        }))?;
        receiver.await.map_err(|_| Error::Stopped)
    }

    /// Lets `begin` start an operation on the replica's loop, and waits for the reply.
    pub async fn reply(
        &self,
        begin: impl FnOnce(&mut Replica<Waiter>, Waiter) + Send + 'static,
    ) -> Result<Reply, Error> {
        let (sender, receiver) = oneshot::channel();
        let waiter = Waiter::Callback(Box::new(move |reply, _| {
            let _unheard = sender.send(reply);
        }));
        self.ask(Box::new(move |member, _| begin(member, waiter)))?;
        receiver.await.map_err(|_| Error::Stopped)
    }

    /// As [`Handle::reply`], for operations whose answer has no content.
    pub async fn done(
        &self,
        begin: impl FnOnce(&mut Replica<Waiter>, Waiter) + Send + 'static,
    ) -> Result<(), Error> {
        outcome(self.reply(begin).await?)
    }

    /// Waits until the newest view has every write that any member acknowledged before this call.
    pub async fn linearized(&self) -> Result<(), Error> {
        if self.reads_are_local() {
            return Ok(());
        }
        let (sender, receiver) = oneshot::channel();
        self.linearizable(Box::new(move |reply, _| {
            let _unheard = sender.send(outcome(reply));
        }));
        self.flush();
        receiver.await.map_err(|_| Error::Stopped)?
    }

    /// Waits until all entries that this member knows to be committed are applied.
    pub async fn caught_up(&self) -> Result<(), Error> {
        self.done(|member, waiter| member.when_applied(waiter))
            .await
    }

    /// Proposes an alarm for a member with the next [`Handle::flush`].
    pub fn raise_alarm(&self, member_id: u64, alarm: AlarmType, token: Option<Waiter>) {
        let request = AlarmRequest {
            action: AlarmAction::Activate as i32,
            member_id,
            alarm: alarm as i32,
        };
        self.propose_own(&request, token);
    }
}
