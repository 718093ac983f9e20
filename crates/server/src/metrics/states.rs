//! Metrics that a scrape reads from the member's state.

use super::text::{Kind, Page};
use crate::driver::Handle;
use quorate_api::etcdserverpb::AlarmType;
use quorate_node::ETCD_VERSION;
use quorate_node::store::View;

/// Writes metrics without labels, a line each.
macro_rules! write_all {
    ($page:ident: $($kind:ident $name:literal = $value:expr, $help:literal;)*) => {
        $($page.single($name, Kind::$kind, $help, $value);)*
    };
}

pub fn write(page: &mut Page, member: &Handle) {
    let (consensus, replica) = member.status();
    let (view, watch) = (member.view(), replica.watch);
    write_all! { page:
        Gauge "etcd_server_has_leader" = consensus.leader != 0, "1 where there is a leader.";
        Gauge "etcd_server_is_leader" = member.leads(), "1 where this member leads.";
        Gauge "etcd_server_is_learner" = replica.is_learner, "1 where this member learns and does not vote.";
        Counter "etcd_server_leader_changes_seen_total" = consensus.leader_changes, "Leaders that came since the start.";
        Gauge "etcd_server_proposals_committed_total" = consensus.committed, "Index of the last entry that is committed.";
        Gauge "etcd_server_proposals_applied_total" = replica.applied, "Index of the last entry that is applied.";
        Gauge "etcd_server_proposals_pending" = replica.pending, "Proposals under way.";
        Counter "etcd_server_proposals_failed_total" = replica.failed, "Proposals given up or refused.";
        Counter "etcd_server_slow_read_indexes_total" = replica.slow_reads, "Rounds for linearizable reads that the leader answered too late, or not at all.";

        Gauge "etcd_server_quota_backend_bytes" = view.quota.max_bytes.unwrap_or(-1), "Size of the database that raises the space alarm, in bytes; -1 for none.";
        Gauge "etcd_mvcc_db_total_size_in_bytes" = view.sizes.total, "Size of the database, in bytes.";
        Gauge "etcd_mvcc_db_total_size_in_use_in_bytes" = view.sizes.in_use, "Size of the database without its free pages, in bytes.";
        Gauge "etcd_debugging_mvcc_keys_total" = view.root.live(), "Keys.";
        Gauge "etcd_debugging_mvcc_current_revision" = view.revision, "The newest revision.";
        Gauge "etcd_debugging_mvcc_compact_revision" = view.compact_revision, "Revision of the last compaction; -1 before the first.";
        Gauge "etcd_debugging_auth_revision" = 1.0, "Revision of the users and roles; there are none yet.";

        Gauge "etcd_debugging_mvcc_watcher_total" = watch.watchers as u64, "Watchers.";
        Gauge "etcd_debugging_mvcc_watch_stream_total" = watch.streams as u64, "Watch streams.";
        Gauge "etcd_debugging_mvcc_slow_watcher_total" = watch.lagging as u64, "Watchers that catch up.";
        Gauge "etcd_debugging_mvcc_pending_events_total" = 0.0, "Always 0: events are not queued for watchers that lag, but read again.";
        Counter "etcd_debugging_mvcc_events_total" = watch.events, "Events handed to watch streams.";
    }
    write_identity(page, member.member_id(), &view);
    write_alarms(page, &view);
}

/// Writes metrics that are always 1 and say something in their labels.
fn write_identity(page: &mut Page, id: u64, view: &View) {
    let id = format!("{id:x}");
    let mut write = |name: &str, help: &str, label: &str, value: &str| {
        page.begin(name, Kind::Gauge, help);
        page.sample(name, &[(label, value)], 1.0);
    };
    let help = "This member's id, in hexadecimal.";
    write("etcd_server_id", help, "server_id", &id);
    let help = "The version of etcd that this member speaks as.";
    write("etcd_server_version", help, "server_version", ETCD_VERSION);
    let help = "The version of Quorate that runs.";
    let version = env!("CARGO_PKG_VERSION");
    write("quorate_version", help, "version", version);
    if let Some(version) = view.membership.cluster_version.as_deref() {
        let help = "The version that the cluster has agreed on.";
        let minor = version.rsplit_once('.').map_or(version, |(minor, _)| minor);
        write("etcd_cluster_version", help, "cluster_version", minor);
    }
    let name = "etcd_network_known_peers";
    let help = "Members that this one knows, itself among them.";
    page.begin(name, Kind::Gauge, help);
    for member in view.membership.iter() {
        let remote = format!("{:x}", member.id);
        page.sample(name, &[("Local", &id), ("Remote", &remote)], 1.0);
    }
}

fn write_alarms(page: &mut Page, view: &View) {
    let name = "etcd_debugging_server_alarms";
    page.begin(name, Kind::Gauge, "Active alarms, by member and type.");
    for alarm in view.alarms.of_kind(AlarmType::None as i32) {
        let member = format!("{:x}", alarm.member_id);
        let kind = AlarmType::try_from(alarm.alarm).map_or("UNKNOWN", |kind| kind.as_str_name());
        page.sample(name, &[("alarm_type", kind), ("server_id", &member)], 1.0);
    }
}
