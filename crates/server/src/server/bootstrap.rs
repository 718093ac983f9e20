//! What a member asks the others before it starts: a new one whether it may begin or join, one with
//! data whether theirs are the same.

use crate::config::{ClusterState, Config, Gate};
use crate::corruption::{InitialError, check_at_start};
use crate::peer_api::hash_kv::AskingMember;
use crate::peer_api::join::{Flags, JoinError, check_new, join};
use crate::peer_api::{PeerClient, Timings};
use quorate_go::peer_urls::resolve_until;
use quorate_go::url::Url;
use quorate_node::Replica;
use quorate_node::boot::Join;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// Time for the host names in the members' URLs to resolve.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(30);

/// Checks that a member without data may begin. Returns its ids if it joins a cluster that exists.
pub fn first_start(
    runtime: &Runtime,
    client: &Arc<dyn PeerClient>,
    config: &Config,
) -> Result<Option<Join>, JoinError> {
    let flags = Flags::of(config);
    let deadline = Instant::now() + RESOLVE_TIMEOUT;
    // This blocks the thread, which is fine before the member runs.
    let resolve = |url: &Url| {
        resolve_until(deadline, url, |outcome| {
            if let Err(error) = outcome {
                tracing::warn!(
                    "url" = url.as_str(),
                    "host" = url.host(),
                    "retry-interval" = "1s",
                    "error" = error.as_str(),
                    "failed to resolve URL Host"
                );
            }
        })
    };
    runtime.block_on(async {
        if config.initial_cluster_state == ClusterState::New {
            check_new(&**client, &flags, &resolve).await?;
            return Ok(None);
        }
        let joined = join(client, &flags, &resolve).await?;
        Ok(Some(Join {
            member_id: joined.member_id,
            cluster_id: joined.cluster_id,
        }))
    })
}

/// Compares the member's data with those of its peers, if the feature gate InitialCorruptCheck is
/// on.
pub fn check_data<T>(
    runtime: &Runtime,
    client: &Arc<dyn PeerClient>,
    config: &Config,
    member: &Replica<T>,
) -> Result<(), InitialError> {
    if !config.feature_gates.is_on(Gate::InitialCorruptCheck) {
        return Ok(());
    }
    let asker = AskingMember {
        member_id: member.config().member_id,
        cluster_id: member.config().cluster_id,
        timeout: Timings::of(config).request,
    };
    let checked = runtime.block_on(check_at_start(client, asker, member.view()));
    if let Err(error) = &checked {
        tracing::error!("error" = %error, "checkInitialHashKV failed");
    }
    checked
}
