//! What a seed decides before a run begins: the cluster's size, its load, and what goes wrong.
//!
//! A seed takes some kinds of trouble and leaves others out, so that each kind also meets a cluster
//! that nothing else disturbs.

use crate::network::Weather;
use crate::random::Random;

/// A kind of trouble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    /// A member's process dies and comes back; the machine goes on.
    Kill,
    /// A machine loses its power, and what was not synced.
    PowerCut,
    /// A machine loses its power in the middle of a call to its disk.
    CutInCall,
    /// A process dies in the middle of a call to its disk; the machine goes on.
    KillInCall,
    /// All machines lose their power together.
    Blackout,
    /// A process stops for a while, and time goes on.
    Pause,
    /// One member is cut off.
    Isolate,
    /// The members fall into two groups.
    Split,
    /// Some directions between members are cut.
    OneWay,
    /// Loss, delays, messages that come twice.
    Storm,
    /// A disk takes long.
    SlowDisk,
    /// The disk of a log takes seconds for a write.
    HungLog,
    /// A disk has no space left for a while.
    FullDisk,
    /// A disk fails to sync; the member ends and is started anew, and at times the whole machine.
    FailedSync,
    /// A clock jumps.
    ClockJump,
    /// A clock runs fast or slow.
    ClockDrift,
    /// An operator has a file tidied.
    Defragment,
    /// An operator changes the membership.
    Members,
    /// A machine is lost for good, and an operator puts another one at its address.
    Replace,
    /// An operator makes another member lead.
    Transfer,
    /// An operator stops a member and starts it again.
    Stop,
    /// A round of the replica takes seconds, while consensus goes on.
    LongApply,
}

impl Trouble {
    /// All of them.
    pub const ALL: [Trouble; 22] = [
        Trouble::Kill,
        Trouble::PowerCut,
        Trouble::CutInCall,
        Trouble::KillInCall,
        Trouble::Blackout,
        Trouble::Pause,
        Trouble::Isolate,
        Trouble::Split,
        Trouble::OneWay,
        Trouble::Storm,
        Trouble::SlowDisk,
        Trouble::HungLog,
        Trouble::FullDisk,
        Trouble::FailedSync,
        Trouble::ClockJump,
        Trouble::ClockDrift,
        Trouble::Defragment,
        Trouble::Members,
        Trouble::Replace,
        Trouble::Transfer,
        Trouble::Stop,
        Trouble::LongApply,
    ];
}

/// What is wrong with one member while the cluster must do its work all the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberFault {
    /// It is down for a while, and comes back while clients write.
    Absence,
    /// Writes to its log do not return.
    HungLog,
    /// It has no space.
    FullDisk,
}

/// How long the parts of a member take, in microseconds on average.
#[derive(Clone, Debug)]
pub struct Tempo {
    /// Until a round takes what waits for it.
    pub loop_us: u64,
    /// Between the two parts in which the outputs of a round take effect.
    pub publish_us: u64,
    /// An append.
    pub append_us: u64,
    /// A commit.
    pub commit_us: u64,
    /// Opening a received database, which reads all of it.
    pub open_us: u64,
}

/// What a run is made of.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Members.
    pub members: usize,
    /// Clients that read and write.
    pub clients: usize,
    /// Those among them that ask for strange things.
    pub strange_clients: usize,
    /// Whether watchers come in crowds.
    pub crowds: bool,
    /// Clients that keep leases alive.
    pub keepers: usize,
    /// Clients that watch.
    pub watchers: usize,
    /// Keys that they share.
    pub keys: u64,
    /// Mean pause of a client between two operations, in microseconds.
    pub think_us: u64,
    /// How long trouble lasts, in microseconds.
    pub trouble_us: u64,
    /// Kinds of trouble, with the mean time between two of a kind in microseconds.
    pub troubles: Vec<(Trouble, u64)>,
    /// A power cut right after a vote was cast, in so many cases of a thousand.
    pub cut_after_vote: u64,
    /// A power cut while a received snapshot is being stored, or right after it was, in so many cases
    /// of a thousand.
    pub cut_at_snapshot: u64,
    /// The network when it is fair.
    pub fair: Weather,
    /// The network when it is not.
    pub storm: Weather,
    /// What one member suffers from once all other trouble is over.
    pub member_fault: Option<MemberFault>,
    /// Entries between two snapshots of the log.
    pub snapshot_count: u64,
    /// Entries that are kept for slow followers.
    pub snapshot_catch_up: u64,
    /// Writes that make a commit due.
    pub commit_writes: usize,
    /// Time that makes a commit due, in milliseconds.
    pub commit_interval_ms: u64,
    /// Rows that a step of compaction looks at.
    pub compaction_rows: usize,
    /// How long the parts of a member take.
    pub tempo: Tempo,
    /// Messages that a watcher takes before it reads.
    pub outbox: usize,
    /// Whether elections ask before they begin.
    pub pre_vote: bool,
    /// Ticks to an election.
    pub election_ticks: u32,
    /// Whether changes of membership are refused that could cost the quorum.
    pub strict_reconfiguration: bool,
    /// Bytes of a segment of the log.
    pub segment_bytes: u64,
}

/// Length of a tick, in milliseconds.
pub const TICK_MS: u64 = 20;
/// Time after which a member gives a request up, in milliseconds.
pub const REQUEST_TIMEOUT_MS: u64 = 2_000;
/// What a message takes between regions: a round of questions and answers takes longer than members
/// wait before they ask anew.
const FAR_US: u64 = 280_000;
/// Ticks to an election between regions: several rounds.
const FAR_ELECTION_TICKS: u32 = 100;

impl Scenario {
    /// Puts the members into regions of their own.
    pub fn spread_out(&mut self) {
        self.members = self.members.max(3);
        self.fair.distance_us = FAR_US;
        self.storm.distance_us = FAR_US;
        self.election_ticks = FAR_ELECTION_TICKS;
    }

    /// Draws a scenario from a seed's random numbers.
    pub fn draw(random: &mut Random) -> Scenario {
        // Strange clients and crowds are drawn from a separate source, so that the rest of the scenario
        // does not depend on them.
        let mut separate = random.clone().fork();
        let members = *random.pick(&[1, 2, 3, 3, 3, 3, 4, 5, 5]);
        let mut troubles = Vec::new();
        let appetite = *random.pick(&[100, 250, 400]);
        for trouble in Trouble::ALL {
            if random.chance(appetite) {
                let mean_us = random.between(500_000, 4_000_000);
                troubles.push((trouble, mean_us));
            }
        }
        // While a machine is replaced, nothing else may change the membership.
        if troubles
            .iter()
            .any(|(trouble, _)| *trouble == Trouble::Replace)
        {
            troubles.retain(|(trouble, _)| *trouble != Trouble::Members);
        }
        let distance_us = *random.pick(&[0, 0, 0, 0, 0, 0, 0, FAR_US]);
        Scenario {
            members,
            clients: random.between(2, 6) as usize,
            strange_clients: *separate.pick(&[0, 0, 1, 2]),
            crowds: separate.chance(250),
            keepers: random.between(0, 4) as usize,
            watchers: random.between(0, 4) as usize,
            keys: random.between(2, 12),
            think_us: *random.pick(&[10_000, 30_000, 100_000]),
            trouble_us: random.between(8_000_000, 80_000_000),
            troubles,
            cut_after_vote: *random.pick(&[0, 0, 100, 500]),
            cut_at_snapshot: *random.pick(&[0, 100, 500]),
            fair: Weather::fair(distance_us),
            storm: Weather {
                distance_us,
                delay_us: *random.pick(&[1_000, 5_000, 30_000]),
                loss: random.below(250),
                doubled: random.below(100),
                stray: random.below(60),
            },
            snapshot_count: *random.pick(&[20, 100, 1_000]),
            snapshot_catch_up: *random.pick(&[2, 10, 50]),
            commit_writes: *random.pick(&[1, 7, 50]),
            commit_interval_ms: *random.pick(&[5, 50, 300]),
            compaction_rows: *random.pick(&[2, 10, 100]),
            tempo: Tempo {
                loop_us: *random.pick(&[20, 100, 1_000]),
                publish_us: *random.pick(&[0, 0, 100, 2_000]),
                append_us: *random.pick(&[100, 500, 3_000]),
                commit_us: *random.pick(&[300, 2_000, 20_000]),
                open_us: *random.pick(&[3_000, 50_000, 500_000]),
            },
            member_fault: *random.pick(&[
                None,
                Some(MemberFault::Absence),
                Some(MemberFault::HungLog),
                Some(MemberFault::FullDisk),
            ]),
            outbox: *random.pick(&[1, 4, 64]),
            pre_vote: random.chance(700),
            election_ticks: match distance_us {
                0 => *random.pick(&[3, 5, 10, 10]),
                _ => FAR_ELECTION_TICKS,
            },
            strict_reconfiguration: random.chance(300),
            segment_bytes: *random.pick(&[16 << 10, 64 << 10, 1 << 20]),
        }
    }
}
