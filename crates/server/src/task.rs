//! Tasks that end with their owner.

use tokio::runtime::Handle;
use tokio::task::{JoinHandle, spawn_local};

/// A task that is aborted when this value is dropped.
pub struct Task(JoinHandle<()>);

impl Task {
    /// Starts a task on this thread.
    pub fn spawn(future: impl Future<Output = ()> + 'static) -> Task {
        Task(spawn_local(future))
    }

    /// Starts a task on a runtime.
    pub fn spawn_on(runtime: &Handle, future: impl Future<Output = ()> + Send + 'static) -> Task {
        Task(runtime.spawn(future))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}
