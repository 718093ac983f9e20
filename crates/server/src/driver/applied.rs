//! Counts applied entries for the metrics, and logs when applying took long.
//!
//! The member applies all committed entries together. Their time is measured together, too, and
//! divided evenly among them. If it exceeds `--warning-apply-duration`, the largest of the entries
//! is logged.

use super::Waiter;
use crate::metrics::METRICS;
use crate::request_log::text;
use prost::Message as _;
use quorate_api::entry::Kind;
use quorate_go::duration;
use quorate_node::Reply;
use quorate_node::replica::AppliedEntries;
use quorate_node::store::Answer;
use std::time::Duration;

/// Counts entries that were applied together; `replies` are their results.
pub fn count(applied: &AppliedEntries, slow: Duration, replies: &[(Waiter, Reply)]) {
    let (tally, took) = (&applied.tally, applied.took);
    let entries = tally.len();
    if entries == 0 {
        return;
    }
    let each_ns = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX) / entries;
    for (histograms, counts) in METRICS.applied.iter().zip(tally.entries) {
        for (histogram, count) in histograms.iter().zip(counts) {
            if count > 0 {
                histogram.observe_many(each_ns, count.into());
            }
        }
    }
    METRICS.count_operations(tally.operations);
    for ttl_s in &tally.leases_granted {
        METRICS.leases_granted.inc();
        METRICS.lease_ttls.observe_units((*ttl_s).max(0) as u64);
    }
    METRICS
        .leases_revoked
        .add(tally.succeeded(Kind::LeaseRevoke));
    METRICS.leases_expired.add(applied.expired_leases);
    if let Some(entry) = applied.largest.as_ref().filter(|_| took > slow) {
        let response = match replies {
            [(_, Reply::Outcome(Ok(answer)))] if entries == 1 => answer_size(answer),
            _ => None,
        };
        let response = response.map_or_else(String::new, |bytes| format!("size:{bytes}"));
        METRICS.slow_applies.inc();
        tracing::warn!(
            "took" = %duration::format(took),
            "expected-duration" = %duration::format(slow),
            "prefix" = if entries > 1 { format!("largest of {entries} requests: ") } else { String::new() },
            "request" = text::of_entry(entry),
            "response" = response.as_str(),
            "apply request took too long"
        );
    }
}

/// The encoded size of an answer, for the answers whose size etcd logs.
fn answer_size(answer: &Answer) -> Option<usize> {
    match answer {
        Answer::Put(put) => Some(put.encoded_len()),
        Answer::DeleteRange(delete) => Some(delete.encoded_len()),
        Answer::Txn(txn) => Some(txn.encoded_len()),
        _ => None,
    }
}
