//! Several connections that one thread serves with `poll`.

use crate::connection::{Connection, Finished, OnMessage};
use crate::socket::Endpoint;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

/// Connections that are served together.
pub struct ConnectionPool {
    /// Calls are started on the connections themselves, and written by [`ConnectionPool::flush`].
    pub connections: Vec<Connection>,
}

impl ConnectionPool {
    /// Opens several connections to one endpoint.
    pub fn open(endpoint: Endpoint<'_>, count: usize) -> io::Result<ConnectionPool> {
        let connections = (0..count)
            .map(|_| Connection::open(endpoint))
            .collect::<io::Result<Vec<Connection>>>()?;
        Ok(ConnectionPool { connections })
    }

    /// The number of calls on all connections that have not ended.
    pub fn open_calls(&self) -> usize {
        self.connections.iter().map(Connection::open_calls).sum()
    }

    /// Writes as much as the sockets accept.
    pub fn flush(&mut self) -> io::Result<()> {
        self.connections.iter_mut().try_for_each(Connection::flush)
    }

    /// Waits until a connection can be read or written, or until `deadline`, and serves each ready
    /// connection once. Calls that have ended are added to `finished`, with the connection's index.
    /// `deliver` gets the connection's index, the call's tag and the message.
    pub fn wait(
        &mut self,
        deadline: Instant,
        finished: &mut Vec<(usize, Finished)>,
        deliver: &mut dyn FnMut(usize, u64, &[u8]),
    ) -> io::Result<()> {
        let mut fds: Vec<PollFd<'_>> = self
            .connections
            .iter()
            .map(|connection| {
                let mut flags = PollFlags::IN;
                flags.set(PollFlags::OUT, connection.wants_write());
                PollFd::from_borrowed_fd(connection.fd(), flags)
            })
            .collect();
        let left = deadline.saturating_duration_since(Instant::now());
        match poll(&mut fds, Some(&timespec(left))) {
            Ok(_) => {}
            Err(rustix::io::Errno::INTR) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
        let ready: Vec<PollFlags> = fds.iter().map(PollFd::revents).collect();
        let mut ended = Vec::new();
        for (index, (connection, ready)) in self.connections.iter_mut().zip(ready).enumerate() {
            if ready.intersects(PollFlags::IN | PollFlags::HUP | PollFlags::ERR) {
                connection.read(&mut ended, &mut |tag, message| deliver(index, tag, message))?;
                finished.extend(ended.drain(..).map(|call| (index, call)));
            }
            connection.flush()?;
        }
        Ok(())
    }
}

fn timespec(duration: Duration) -> Timespec {
    Timespec {
        tv_sec: duration.as_secs() as i64,
        tv_nsec: i64::from(duration.subsec_nanos()),
    }
}

/// Makes a unary call on a new connection, and returns the response's bytes. Returns `None` if the
/// server refused the request.
pub fn call_once(
    endpoint: Endpoint<'_>,
    method: quorate_api::Method,
    message: &[u8],
    timeout: Duration,
) -> io::Result<Option<Vec<u8>>> {
    let deadline = Instant::now() + timeout;
    let mut pool = ConnectionPool::open(endpoint, 1)?;
    pool.connections[0].start(method, message, true, OnMessage::Deliver, 0);
    pool.flush()?;
    let mut finished = Vec::new();
    let mut response = None;
    while finished.is_empty() {
        if Instant::now() >= deadline {
            return Err(ErrorKind::TimedOut.into());
        }
        pool.wait(deadline, &mut finished, &mut |_, _, message| {
            response = Some(message.to_vec());
        })?;
    }
    Ok(response)
}
