//! Stops a member: it transfers leadership, makes a last backend commit, and ends its threads.
//!
//! If the commit takes too long, because the disk is full for instance, the process ends without
//! it: the next start applies the same entries from the log. A member that was removed from its
//! cluster ends with exit code 0, as in etcd.

use super::error::ServerError;
use super::events::Events;
use crate::config::Config;
use crate::driver::Started;
use quorate_go::duration;
use quorate_node::Reply;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

/// The longest time that the last commit to the database may take.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Transfers leadership if this member leads, so that the others need no election.
pub fn transfer_leadership(started: &Started, config: &Config) {
    let member = &started.handle;
    let (began, own) = (Instant::now(), format!("{:x}", member.member_id()));
    let leader = member.leader();
    if leader != member.member_id() {
        tracing::info!(
            "local-member-id" = own,
            "current-leader-member-id" = format!("{leader:x}"),
            "skipped leadership transfer; local server is not leader"
        );
        return;
    }
    if member.view().membership.voters().count() <= 1 {
        tracing::info!(
            "local-member-id" = own,
            "current-leader-member-id" = format!("{leader:x}"),
            "skipped leadership transfer for single voting member cluster"
        );
        return;
    }
    tracing::info!(
        "local-member-id" = own.as_str(),
        "current-leader-member-id" = own.as_str(),
        "leadership transfer starting"
    );
    let (sender, receiver) = channel();
    member.transfer_before_stop(Box::new(move |reply, _| {
        // The receiver is gone if the transfer took longer than the timeout below.
        let _unheard = sender.send(reply);
    }));
    let timeout = Duration::from_secs(6) + 2 * Duration::from(config.election_timeout);
    match receiver.recv_timeout(timeout) {
        Ok(Reply::Ready | Reply::Outcome(Ok(_))) => tracing::info!(
            "local-member-id" = own.as_str(),
            "old-leader-member-id" = own.as_str(),
            "new-leader-member-id" = format!("{:x}", member.leader()),
            "took" = %duration::format(began.elapsed()),
            "leadership transfer finished"
        ),
        Ok(Reply::Failed(error) | Reply::Outcome(Err(error))) => tracing::warn!(
            "local-member-id" = own,
            "error" = %error,
            "leadership transfer failed"
        ),
        Err(_) => tracing::warn!(
            "local-member-id" = own,
            "error" = "no answer",
            "leadership transfer failed"
        ),
    }
}

/// Commits what is applied, ends the threads, and says how the server ends: with the error that
/// ended it, if there was one.
pub fn stop(
    started: Started,
    config: &Config,
    outcome: Result<(), ServerError>,
    events: &mut Events,
) -> Result<(), ServerError> {
    let stopped = outcome.and_then(|()| {
        started.handle.stop();
        events.wait_for_stop(COMMIT_TIMEOUT)
    });
    match stopped {
        Ok(true) => {}
        Ok(false) => {
            tracing::warn!(
                "the last commit to the database took too long; the next start applies its entries \
                 from the log"
            );
            return Ok(());
        }
        Err(error @ ServerError::Member(quorate_node::Error::Removed)) => {
            tracing::warn!("error" = %error, "server error");
            let data_dir = config.data_dir.display();
            let handle = &started.handle;
            if handle.view().membership.is_removed(handle.member_id()) {
                tracing::warn!(
                    "data-dir" = %data_dir,
                    "data-dir used by this member must be removed"
                );
            } else {
                // Members of a cluster that `--force-new-cluster` made answer so to all others.
                tracing::warn!(
                    "data-dir" = %data_dir,
                    "another member says that this one was removed from the cluster; if that is \
                     right, its data-dir can be deleted"
                );
            }
            started.peers.stop();
            return Ok(());
        }
        Err(error) => return Err(error),
    }
    let Started {
        handle,
        threads,
        peers,
    } = started;
    peers.stop();
    drop(handle);
    for thread in threads {
        if thread.join().is_err() {
            tracing::error!("a thread panicked");
        }
    }
    tracing::info!(
        "name" = config.name.as_str(),
        "data-dir" = %config.data_dir.display(),
        "closed etcd server"
    );
    Ok(())
}
