//! The settings of a member, and the versions that it has.

/// The version of etcd that this member speaks as.
pub const ETCD_VERSION: &str = "3.7.3";
/// The cluster version that comes with it.
pub const CLUSTER_VERSION: &str = "3.7.0";

/// The settings of a member. They never change, so one type holds all of them, for both machines.
#[derive(Clone, Debug)]
pub struct Config {
    pub member_id: u64,
    pub cluster_id: u64,
    /// The name that the member publishes to the cluster.
    pub name: String,
    /// Where clients reach it, to be published.
    pub client_urls: Vec<String>,
    /// Length of a tick in milliseconds.
    pub tick_ms: u64,
    /// Ticks to an election.
    pub election_ticks: u32,
    /// Whether a change of membership is refused that could cost the quorum.
    pub strict_reconfiguration: bool,
    /// Most learners.
    pub max_learners: usize,
    /// Whether a member that sees its peers at its start waits for their election at most two ticks
    /// more.
    pub advance_first_election: bool,
    /// Entries applied since the last snapshot record that make another one due.
    pub snapshot_count: u64,
    /// Entries below a snapshot that stay in memory for slow followers.
    pub snapshot_catch_up: u64,
    /// Most bytes of these entries.
    pub snapshot_catch_up_bytes: u64,
    /// Entries that may be committed and not applied before proposals are refused.
    pub max_apply_gap: u64,
    /// The same for revocations of leases, which make room; at least as many.
    pub max_apply_gap_of_revocations: u64,
    /// Proposals under way before more are refused.
    pub max_proposals: usize,
    /// Bytes of proposals under way before more are refused.
    pub max_proposal_bytes: usize,
    /// Bytes of key-values in an answer before it is refused, and in the answers that are yet to be encoded
    /// before apply waits.
    pub max_answer_bytes: u64,
    /// Time after which a proposal is given up, in milliseconds.
    pub request_timeout_ms: u64,
    /// Time after which what was applied is committed, in milliseconds.
    pub commit_interval_ms: u64,
    /// Writes that make a commit due.
    pub commit_writes: usize,
    /// Bytes of rows that wait for a commit before apply waits, and bytes of committed entries that wait to
    /// be applied before a follower takes no more.
    pub commit_bytes_cap: usize,
    /// Rows that a step of compaction looks at.
    pub compaction_rows: usize,
    /// Pause between two steps of compaction, in milliseconds.
    pub compaction_pause_ms: u64,
}

impl Config {
    /// The election timeout.
    pub fn election_ms(&self) -> u64 {
        u64::from(self.election_ticks) * self.tick_ms
    }
}
