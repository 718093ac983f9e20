//! The page `/metrics`, with etcd's names, types, labels and buckets. Source: etcd 3.7.3.
//!
//! Events are counted when they happen: in [`METRICS`], and calls in a shard of each thread
//! ([`calls`]). A scrape also reads the member's state ([`states`]) and asks the operating system
//! about the process ([`process`]). No request takes a lock or looks up a label for its metrics.
//!
//! The page has no metrics of etcd's gRPC proxy, of its v2 store and of Go's runtime.

pub mod calls;
pub mod instruments;
mod process;
mod states;
pub mod text;

use crate::config::FeatureGates;
use crate::driver::Handle;
use crate::transport::Limit;
use instruments::{
    APPLY, Counter, DEFRAGMENTATION, Gauge, HASH, Histogram, LATENCY, SNAPSHOT, Scale,
};
use quorate_api::entry;
use quorate_node::store::mvcc::Operations;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use text::{Kind, Page};

/// Results of health checks, by the path (`livez` or `readyz`) and the check's name: whether it
/// passed last, and how often it failed and passed.
type Checks = BTreeMap<(&'static str, &'static str), (bool, [u64; 2])>;

pub static METRICS: Metrics = Metrics::new();

/// Makes [`Metrics`] from a table with a line for each metric without labels.
macro_rules! metrics {
    ($($field:ident: $type:ident$(($scale:expr))?, $name:literal, $help:literal;)*) => {
        /// All events that are counted, but for calls.
        pub struct Metrics {
            $(#[doc = $help] pub $field: $type,)*
            /// Defragmentations that run or wait.
            pub defragmentations: Gauge,
            /// Times of ranges, by failure and success.
            pub ranges: [Histogram; 2],
            /// Times of applied entries, by operation, failure and success.
            pub applied: [[Histogram; 2]; entry::Kind::ALL.len()],
            /// Ranges in transactions that were applied.
            pub ranges_applied: Counter,
            checks: Mutex<Checks>,
            /// Whether `--metrics=extensive` was given.
            extensive: AtomicBool,
        }

        impl Metrics {
            const fn new() -> Metrics {
                const fn by_success() -> [Histogram; 2] {
                    [Histogram::new(APPLY), Histogram::new(APPLY)]
                }
                Metrics {
                    $($field: $type::new($($scale)?),)*
                    defragmentations: Gauge::new(),
                    ranges: by_success(),
                    applied: [const { by_success() }; entry::Kind::ALL.len()],
                    ranges_applied: Counter::new(),
                    checks: Mutex::new(BTreeMap::new()),
                    extensive: AtomicBool::new(false),
                }
            }

            fn write_table(&self, page: &mut Page) {
                $(self.$field.write(page, $name, $help);)*
            }
        }
    };
}

metrics! {
    wal_write: Histogram(LATENCY), "etcd_disk_wal_write_duration_seconds", "Time that writes to the log took.";
    wal_write_bytes: Gauge, "etcd_disk_wal_write_bytes_total", "Bytes written to the log.";
    wal_fsync: Histogram(LATENCY), "etcd_disk_wal_fsync_duration_seconds", "Time that syncs of the log took.";
    snap_fsync: Histogram(LATENCY), "etcd_snap_fsync_duration_seconds", "Time that syncs of .snap files took.";
    snap_save: Histogram(LATENCY), "etcd_debugging_snap_save_total_duration_seconds", "Time that making a .snap file took.";
    snap_marshalling: Histogram(LATENCY), "etcd_debugging_snap_save_marshalling_duration_seconds", "Always empty: a .snap file holds next to nothing to encode.";

    backend_commit: Histogram(LATENCY), "etcd_disk_backend_commit_duration_seconds", "Time that commits to the database took.";
    commit_write: Histogram(LATENCY), "etcd_debugging_disk_backend_commit_write_duration_seconds", "Time that the writes and syncs of a commit took.";
    commit_spill: Histogram(LATENCY), "etcd_debugging_disk_backend_commit_spill_duration_seconds", "Time that placing and encoding the pages of a commit took.";
    commit_rebalance: Histogram(LATENCY), "etcd_debugging_disk_backend_commit_rebalance_duration_seconds", "Always empty: pages are rebalanced while they are placed.";
    defragmentation: Histogram(DEFRAGMENTATION), "etcd_disk_backend_defrag_duration_seconds", "Time that defragmentations took; the member serves meanwhile.";
    snapshot_sent: Histogram(SNAPSHOT), "etcd_disk_backend_snapshot_duration_seconds", "Time that sending a snapshot to a client took.";
    open_reads: Gauge, "etcd_mvcc_db_open_read_transactions", "Read transactions of the database that were open at the last commit.";

    hash: Histogram(HASH), "etcd_mvcc_hash_duration_seconds", "Time that hashes of the whole database took.";
    hash_rev: Histogram(HASH), "etcd_mvcc_hash_rev_duration_seconds", "Time that hashes at a revision took.";
    compaction_total: Histogram(Scale::milliseconds(100_000, 14)), "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", "Time from a compaction's entry to its end.";
    compaction_pause: Histogram(Scale::milliseconds(1_000, 13)), "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", "Time that a compaction's step held up what is applied.";
    compaction_index: Histogram(Scale::milliseconds(500, 14)), "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", "Always empty: the index is compacted with the rows, step by step.";
    compaction_rows: Counter, "etcd_debugging_mvcc_db_compaction_keys_total", "Rows that compactions removed.";
    compaction_last_s: Gauge, "etcd_debugging_mvcc_db_compaction_last", "When the last compaction ended, in seconds of Unix time; 0 before the first since the start.";
    puts: Counter, "etcd_mvcc_put_total", "Puts.";
    put_bytes: Gauge, "etcd_debugging_mvcc_total_put_size_in_bytes", "Bytes of keys and values of puts.";
    deletes: Counter, "etcd_mvcc_delete_total", "Deletions.";
    txns: Counter, "etcd_mvcc_txn_total", "Transactions of more than one operation.";

    leases_granted: Counter, "etcd_debugging_lease_granted_total", "Leases granted.";
    leases_renewed: Counter, "etcd_debugging_lease_renewed_total", "Leases renewed by this member.";
    leases_revoked: Counter, "etcd_debugging_lease_revoked_total", "Leases revoked, expired ones among them.";
    leases_expired: Counter, "etcd_debugging_server_lease_expired_total", "Leases that expired.";
    lease_ttls: Histogram(Scale::numbers(1, 24)), "etcd_debugging_lease_ttl_total", "TTLs of granted leases, in seconds.";

    watch_control: Histogram(LATENCY), "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds", "Time that telling a stream about its watchers took (extensive only).";
    watch_events: Histogram(LATENCY), "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds", "Time that sending a stream its events took (extensive only).";
    watch_per_event: Histogram(LATENCY), "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds", "The same, divided by the events (extensive only).";
    watch_progress: Histogram(LATENCY), "etcd_debugging_server_watch_send_loop_progress_duration_seconds", "Time that sending progress took (extensive only).";

    slow_applies: Counter, "etcd_server_slow_apply_total", "Requests that took longer to apply or read than --warning-apply-duration.";
    read_indexes_failed: Counter, "etcd_server_read_indexes_failed_total", "Reads that were not confirmed in time.";
    heartbeats_late: Counter, "etcd_server_heartbeat_send_failures_total", "Heartbeats that this member sent too late as the leader.";
    learner_promotions: Counter, "etcd_server_learner_promote_successes", "Learners promoted.";
    snapshots_applied_now: Gauge, "etcd_server_snapshot_apply_in_progress_total", "1 while a received snapshot is taken over.";
    health_success: Counter, "etcd_server_health_success", "Health checks that passed.";
    health_failures: Counter, "etcd_server_health_failures", "Health checks that failed.";
}

impl Metrics {
    pub fn count_operations(&self, made: Operations) {
        self.puts.add(made.puts);
        self.put_bytes.add(made.put_bytes as i64);
        self.deletes.add(made.deletes);
        self.ranges_applied.add(made.ranges);
        self.txns.add(made.txns);
    }

    /// Switches on the histograms of `--metrics=extensive`.
    pub fn be_extensive(&self) {
        self.extensive.store(true, Ordering::Relaxed);
    }

    /// Whether each request is measured for the histograms of `--metrics=extensive`.
    pub fn is_extensive(&self) -> bool {
        self.extensive.load(Ordering::Relaxed)
    }

    /// Records the result of a check of /livez or /readyz.
    pub fn checked(&self, kind: &'static str, name: &'static str, passed: bool) {
        let mut checks = self.checks();
        let (last, counts) = checks.entry((kind, name)).or_default();
        *last = passed;
        counts[usize::from(passed)] += 1;
    }

    fn checks(&self) -> std::sync::MutexGuard<'_, Checks> {
        self.checks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The page as text.
    pub fn render(&self, member: &Handle, gates: &FeatureGates) -> String {
        let mut page = Page::default();
        self.write_table(&mut page);
        self.write_operations(&mut page);
        self.write_health_checks(&mut page);
        write_limits(&mut page);
        write_feature_gates(&mut page, gates);
        states::write(&mut page, member);
        calls::write(&mut page, self.is_extensive());
        crate::peers::metrics::write(&mut page);
        crate::tls::metrics::write(&mut page);
        process::write(&mut page);
        page.into_text()
    }

    fn write_operations(&self, page: &mut Page) {
        let name = "etcd_server_apply_duration_seconds";
        let help = "Time that applying an entry took, by operation.";
        page.begin(name, Kind::Histogram, help);
        for (operation, by_success) in entry::Kind::ALL.iter().zip(&self.applied) {
            let operation = ("op", operation.name());
            for (histogram, success) in by_success.iter().zip(["false", "true"]) {
                let labels = [operation, ("success", success), ("version", "v3")];
                page.distribution_if_any(name, &labels, &histogram.read());
            }
        }
        let name = "etcd_server_range_duration_seconds";
        page.begin(name, Kind::Histogram, "Time that ranges took.");
        for (histogram, success) in self.ranges.iter().zip(["false", "true"]) {
            page.distribution_if_any(name, &[("success", success)], &histogram.read());
        }
        let ranges = self.ranges_applied.get() + calls::ranges_read();
        page.single("etcd_mvcc_range_total", Kind::Counter, "Ranges.", ranges);
        let name = "etcd_disk_defrag_inflight";
        let help = "1 while a defragmentation runs.";
        page.single(name, Kind::Gauge, help, self.defragmentations.get() > 0);
    }

    fn write_health_checks(&self, page: &mut Page) {
        let checks = self.checks();
        let name = "etcd_server_healthcheck";
        let help = "Last result of a check of /livez or /readyz.";
        page.begin(name, Kind::Gauge, help);
        for ((kind, check), (last, _)) in checks.iter() {
            page.sample(name, &[("name", check), ("type", kind)], *last);
        }
        let name = "etcd_server_healthchecks_total";
        page.begin(name, Kind::Counter, "Results of those checks.");
        for ((kind, check), (_, counts)) in checks.iter() {
            for (count, status) in counts.iter().zip(["error", "success"]) {
                if *count > 0 {
                    let labels = [("name", *check), ("status", status), ("type", *kind)];
                    page.sample(name, &labels, *count);
                }
            }
        }
    }
}

fn write_limits(page: &mut Page) {
    let name = "quorate_client_limits_met_total";
    let help = "How often clients met a limit of the transport; docs/limits.md has the limits.";
    page.begin(name, Kind::Counter, help);
    for limit in Limit::ALL {
        page.sample(name, &[("limit", limit.name())], limit.times_met());
    }
}

fn write_feature_gates(page: &mut Page, gates: &FeatureGates) {
    let name = "etcd_server_feature_enabled";
    page.begin(name, Kind::Gauge, "1 where a feature is on.");
    for (gate, stage, is_on) in gates.iter() {
        page.sample(name, &[("name", gate), ("stage", stage)], is_on);
    }
}

#[cfg(test)]
mod tests;
