//! Reads long lists from the replica's loop in parts, so that the loop is not held up.

use super::{Handle, Waiter};
use quorate_api::Error;
use quorate_node::Replica;
use std::sync::mpsc::channel;
use tokio::sync::oneshot;

/// How many items the loop returns at a time.
pub(crate) const PAGE: usize = 1_000;

impl Handle {
    /// Reads the rest of a list that begins with `list`. `next` returns up to [`PAGE`] items after
    /// the given one, or an error if the list is gone. This blocks, so it may only be called on a
    /// thread for long reads.
    pub(crate) fn rest<T, E>(
        &self,
        mut list: Vec<T>,
        next: impl Fn(&mut Replica<Waiter>, Option<&T>) -> Result<Vec<T>, E> + Clone + Send + 'static,
    ) -> Result<Vec<T>, E>
    where
        T: Clone + Send + 'static,
        E: From<Error> + Send + 'static,
    {
        loop {
            let (last, next) = (list.last().cloned(), next.clone());
            let (sender, page) = channel();
            self.ask(Box::new(move |member, _| {
                let _unheard = sender.send(next(member, last.as_ref()));
            }))?;
            let page = page.recv().map_err(|_| Error::Stopped)??;
            let is_last = page.len() < PAGE;
            list.extend(page);
            if is_last {
                return Ok(list);
            }
        }
    }

    /// Runs `work` on a thread for long reads and waits for its result. It holds `bytes` of the
    /// client's request.
    pub(crate) async fn read<R: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> Result<R, Error> {
        let (sender, done) = oneshot::channel();
        let begun = self.reads.run(sender, bytes, |sender| {
            // The receiver is gone if the client has cancelled the call.
            let _gone = sender.send(work());
        });
        begun.map_err(|_| Error::RequestTooManyRequests)?;
        done.await.map_err(|_| Error::Stopped)
    }
}
