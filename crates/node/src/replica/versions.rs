//! Versions: what the cluster speaks, what the file's layout is, and a downgrade under way.
//!
//! A leader alone decides at its first commit; with others, whoever asks them for their versions
//! decides and proposes through here. The layout's version is this member's own affair and follows
//! the cluster's.

use super::Replica;
use crate::{CLUSTER_VERSION, Note};
use quorate_api::membershippb::{ClusterVersionSetRequest, DowngradeInfoSetRequest};
use quorate_go::version::Version;

impl<T> Replica<T> {
    /// Proposes a cluster version (`major.minor.patch`).
    pub fn set_cluster_version(&mut self, version: String, token: Option<T>) {
        self.propose_own(&ClusterVersionSetRequest { ver: version }, token);
    }

    /// Proposes that a downgrade to `version` begins, or that none is under way.
    pub fn set_downgrade(&mut self, enabled: bool, version: String, token: Option<T>) {
        let set = DowngradeInfoSetRequest {
            enabled,
            ver: version,
        };
        self.propose_own(&set, token);
    }

    /// Records the version of the file's layout (`major.minor.patch`), which follows the cluster's.
    pub fn set_storage_version(&mut self, version: &str) {
        if self.store.storage_version() == Some(version) {
            return;
        }
        self.store.set_storage_version(version);
        self.outbox.has_view = true;
        self.outbox.notes.push(Note::StorageVersion {
            version: version.to_owned(),
        });
    }

    /// A new leader without other members has nobody to ask for versions.
    pub(super) fn decide_version_if_alone(&mut self) {
        let members = self.store.membership();
        if members.len() == 1
            && members.cluster_version.as_deref() != Some(CLUSTER_VERSION)
            && members.downgrade_job().is_none()
        {
            self.set_cluster_version(CLUSTER_VERSION.to_owned(), None);
        }
    }

    /// An entry has set the cluster version.
    pub(super) fn cluster_version_set(&mut self, version: String, before: Option<String>) {
        if version == CLUSTER_VERSION {
            self.set_storage_version(CLUSTER_VERSION);
        }
        let parsed = |text: &str| Version::parse(text).ok();
        let lowered = (before.as_deref()).is_some_and(|before| parsed(&version) < parsed(before));
        if lowered {
            // An older etcd refuses a log whose replay takes it to a version above its own.
            self.force_log_snapshot();
        }
        self.outbox.notes.push(Note::ClusterVersion {
            version,
            before,
            lowered,
        });
    }
}
