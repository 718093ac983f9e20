//! One request that deletes all keys of a cluster, while a watcher wants their previous values.

use super::LoadConfig;
use crate::client::with_client;
use crate::figures::Run;
use crate::requests::{PREFIX, PREFIX_END};
use crate::watchers::Watchers;
use quorate_api::etcdserverpb::{DeleteRangeRequest, PutRequest, WatchCreateRequest};
use std::time::{Duration, Instant};
use std::{io, thread};

const EVENTS_TIMEOUT: Duration = Duration::from_secs(120);
/// Pause between the puts of another client.
const PUT_PAUSE: Duration = Duration::from_millis(5);

pub fn delete_all(config: &LoadConfig<'_>) -> io::Result<Run> {
    let mut cluster = config.start_cluster()?;
    super::fill(&cluster, config.keys, 32, 100)?;
    cluster.wait_until_serving()?;
    let leader = &cluster.as_ref()[cluster.leader()?];
    let term = || with_client(leader, async |client| Ok(client.status().await?.raft_term));
    let term_before = term()?;
    let create = |_| WatchCreateRequest {
        key: PREFIX.into(),
        range_end: PREFIX_END.into(),
        prev_kv: true,
        ..WatchCreateRequest::default()
    };
    let mut watcher = Watchers::open(leader, 1, 1, config.keys, &create)?;
    let delete_and_watch = || {
        let began = Instant::now();
        let delete = DeleteRangeRequest {
            key: PREFIX.into(),
            range_end: PREFIX_END.into(),
            ..DeleteRangeRequest::default()
        };
        // It takes effect even if it takes longer than the server lets a client wait.
        let deleted = with_client(leader, async |client| client.delete_range(delete).await);
        let took = began.elapsed();
        while watcher.done == 0 {
            if began.elapsed() > EVENTS_TIMEOUT {
                return deleted.and(Err(io::Error::other(
                    "the watcher has not received all events",
                )));
            }
            watcher.wait(began + EVENTS_TIMEOUT)?;
        }
        Ok((took, began.elapsed()))
    };
    let (slowest_put, times) = thread::scope(|scope| {
        let deleting = scope.spawn(delete_and_watch);
        let slowest_put = with_client(leader, async |client| {
            let put = PutRequest {
                key: "/other".into(),
                ..PutRequest::default()
            };
            let mut slowest = Duration::ZERO;
            while !deleting.is_finished() {
                let began = Instant::now();
                while client.put(put.clone()).await.is_err() && !deleting.is_finished() {}
                slowest = slowest.max(began.elapsed());
                tokio::time::sleep(PUT_PAUSE).await;
            }
            Ok(slowest)
        });
        (slowest_put, deleting.join().expect("it does not panic"))
    });
    let (answered, watched) = times?;
    let mut run = Run::default();
    run.set("delete3.seconds", answered.as_secs_f64());
    run.set("delete3.put_max", slowest_put?.as_secs_f64());
    run.set("delete3.events", watched.as_secs_f64());
    run.set("delete3.elections", (term()? - term_before) as f64);
    Ok(run)
}
