//! `--bootstrap-defrag-threshold-megabytes`: a defragmentation before clients are let in.

use crate::config::Config;
use crate::driver::{Event, Handle};
use std::sync::mpsc::Sender;

/// Begins a defragmentation if it would free at least what the flag asks for. Returns whether it
/// has begun; then [`Event::StepEnded`] follows.
pub fn defragment_at_start(config: &Config, member: &Handle, events: Sender<Event>) -> bool {
    let threshold = match config.bootstrap_defrag_threshold_megabytes {
        0 => return false,
        megabytes => i64::try_from(megabytes.saturating_mul(1 << 20)).unwrap_or(i64::MAX),
    };
    let sizes = member.view().sizes;
    if sizes.total - sizes.in_use < threshold {
        tracing::info!(
            "current-db-size-bytes" = sizes.total,
            "current-db-size-in-use-bytes" = sizes.in_use,
            "bootstrap-defrag-threshold-bytes" = threshold,
            "Skipping defragmentation"
        );
        return false;
    }
    member.defragment(Box::new(move |_, _| {
        // The receiver is gone if a signal ended the server meanwhile.
        let _unheard = events.send(Event::StepEnded);
    }));
    true
}
