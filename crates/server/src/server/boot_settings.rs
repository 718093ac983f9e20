//! Turns the flags into the settings of the member itself, where 0 stands for etcd's default.

use crate::config::{Config, GRPC_OVERHEAD_BYTES, Gate};
use quorate_go::peer_urls::texts;
use quorate_node::Config as MemberConfig;
use quorate_node::boot::{Boot, Directories};
use quorate_node::store::watch::{self, catch_up::Bounds};
use quorate_node::store::{ANSWER_BYTES_MAX, lease};

/// Most proposals of this member that are not decided yet. Further ones are refused.
const MAX_PROPOSALS: usize = 100_000;

/// Most bytes of these proposals. A leader holds as many bytes again of other members' proposals.
const MAX_PROPOSAL_BYTES: usize = 256 * 1024 * 1024;

/// Applied bytes that make a commit to the database due, however few the writes are.
const COMMIT_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Most bytes of applied entries that stay in memory for slow followers.
const CATCH_UP_BYTES_MAX: u64 = 128 * 1024 * 1024;

/// Time between two checkpoints of the remaining TTLs of leases, as in etcd.
const LEASE_CHECKPOINT_INTERVAL_MS: u64 = 5 * 60 * 1000;

/// The settings of a member that starts at `start_ms` of Unix time.
pub(crate) fn boot_settings(config: &Config, start_ms: u64) -> Boot {
    let (tick_ms, election_ms) = (config.heartbeat_interval.0, config.election_timeout.0);
    let election_ticks = (election_ms / tick_ms) as u32;
    let or = |value: u64, default: u64| if value == 0 { default } else { value };
    // As in etcd, a lease outlives one and a half election timeouts, in whole seconds.
    let min_ttl_s = (3 * u64::from(election_ticks) / 2 * tick_ms).div_ceil(1000) as i64;
    let checkpoints = config.feature_gates.is_on(Gate::LeaseCheckpoint);
    let max_apply_gap = config.max_apply_gap;
    Boot {
        directories: Directories {
            data: config.data_dir.clone(),
            wal: config.wal_dir.clone(),
        },
        member: MemberConfig {
            member_id: 0,
            cluster_id: 0,
            name: config.name.clone(),
            client_urls: texts(&config.advertise_client_urls),
            tick_ms,
            election_ticks,
            strict_reconfiguration: config.strict_reconfig_check,
            max_learners: config.max_learners.max(0) as usize,
            advance_first_election: config.initial_election_tick_advance,
            snapshot_count: or(config.snapshot_count, 10_000),
            snapshot_catch_up: config.snapshot_catchup_entries,
            snapshot_catch_up_bytes: CATCH_UP_BYTES_MAX,
            max_apply_gap,
            max_apply_gap_of_revocations: match config.feature_gates.is_on(Gate::PriorityRequest) {
                true => 2 * max_apply_gap,
                false => max_apply_gap,
            },
            max_proposals: MAX_PROPOSALS,
            max_proposal_bytes: MAX_PROPOSAL_BYTES,
            max_answer_bytes: ANSWER_BYTES_MAX,
            request_timeout_ms: 5_000 + 2 * election_ms,
            commit_interval_ms: or(config.backend_batch_interval.as_millis() as u64, 100),
            commit_writes: or(config.backend_batch_limit.max(0) as u64, 10_000) as usize,
            commit_bytes_cap: COMMIT_BYTES_MAX,
            compaction_rows: or(config.compaction_batch_limit.max(0) as u64, 10_000) as usize,
            compaction_pause_ms: config.compaction_sleep_interval.as_millis() as u64,
        },
        heartbeat_ticks: 1,
        pre_vote: config.pre_vote,
        initial_cluster: (config.initial_members.members())
            .map(|(name, urls)| (name.to_owned(), urls))
            .collect(),
        token: config.initial_cluster_token.clone(),
        join: None,
        force_new_cluster: config.force_new_cluster,
        store: quorate_node::store::Config {
            quota_bytes: config.quota_backend_bytes,
            lease: lease::Config {
                min_ttl_s,
                checkpoint_interval_ms: checkpoints.then_some(LEASE_CHECKPOINT_INTERVAL_MS),
            },
        },
        watch: watch::Config {
            progress_interval_ms: config.watch_progress_notify_interval.as_millis().max(100) as u64,
            bounds: Bounds {
                rows: 20_000,
                events: 1_000,
                bytes: 64 * 1024,
                message_bytes: 1024 * 1024,
                fragment_bytes: config.max_request_bytes + GRPC_OVERHEAD_BYTES - 64,
            },
        },
        max_wals: config.max_wals,
        max_snapshots: config.max_snapshots,
        log: quorate_node::wal::Options {
            unsafe_no_sync: config.unsafe_no_fsync,
            ..Default::default()
        },
        start_ms,
        seed: start_ms,
    }
}
