//! Background tasks that keep a node in sync with the control state: peer addresses, peer
//! connections and the node's own record.
//!
//! The tasks are level-triggered, so a missed update is picked up on the next change. The leader's
//! tasks are in `control::reconcile`, and cell replicas are managed in `cells`.

use std::sync::Arc;
use std::time::Duration;

use acd::version::NEWEST_VERSION;
use config::Config;
use platform::{CancellationToken, Env};
use ports::LeaderClient;
use proto_internal::raft::v1::{AnnounceRequest, ForwardCall, forward_call};
use raft::{Directory, Members};
use tokio::sync::watch;
use tokio::time::Instant;
use types::ids::NodeId;

use crate::cells::CellManager;
use crate::control::{CONTROL_GROUP, CONTROL_NAME, ControlStateWatch};
use crate::forward::{Forwarder, millis};
use crate::join::AdvertisedAddresses;
use crate::listener::RuntimeLimits;
use crate::shard_map::ControlSync;
use crate::start::RunningNode;

/// Timeout for one announcement.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before retrying a failed announcement.
const ANNOUNCE_RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long a restarted node waits for log replay before it becomes ready anyway. Applies once to
/// the control replica and once to the cells. Replaying 256 MiB of log on top of a snapshot takes a
/// few seconds.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// Applies reloaded connection limits to the API server until `stop` is canceled.
pub(crate) async fn apply_config_changes(
    mut config: watch::Receiver<Config>,
    node: Arc<RunningNode>,
    stop: CancellationToken,
) {
    loop {
        let room = connection_limits(&config.borrow_and_update());
        node.api.set_limits(room);
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            changed = config.changed() => if changed.is_err() { return },
        }
    }
}

/// Returns the client connection limits from the configuration.
pub(crate) fn connection_limits(config: &Config) -> RuntimeLimits {
    RuntimeLimits {
        connections: usize::try_from(config.limits.connections).unwrap_or(usize::MAX),
        max_age: Some(Duration::from_secs(config.limits.connection_age_s)),
    }
}

/// Keeps the peer address directory and the peer connections in sync with the control state.
pub(crate) async fn sync_peer_addresses(
    mut control: ControlStateWatch,
    local_id: u64,
    directory: Directory,
    forwarder: Forwarder,
    stop: CancellationToken,
) {
    loop {
        {
            let parts = control.latest_and_mark_seen();
            for (id, node) in &parts.nodes {
                match node.removed_wall_ms {
                    None if id.0 != local_id => directory.set(id.0, node.addresses.peer.clone()),
                    None => {}
                    Some(_) => directory.remove(id.0),
                }
            }
            if parts.cluster.is_some() {
                let living: Vec<u64> = parts.member_nodes().map(|(id, _)| id.0).collect();
                directory.set_members(Members {
                    active: living.iter().copied().collect(),
                    highest_id: parts.nodes.keys().map(|id| id.0).max().unwrap_or(0),
                });
                forwarder.set_peers(&living);
            }
        }
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            changed = control.changed() => if changed.is_err() { return },
        }
    }
}

/// Announces this node's addresses and version to the control group whenever its record there is
/// out of date.
pub(crate) async fn announce(
    env: Env,
    mut control: ControlStateWatch,
    local_id: u64,
    advertised: AdvertisedAddresses,
    forwarder: Forwarder,
    stop: CancellationToken,
) {
    let announce_loop = async {
        loop {
            let differs = {
                let parts = control.latest_and_mark_seen();
                parts.nodes.get(&NodeId(local_id)).is_some_and(|node| {
                    node.addresses.api != advertised.api
                        || node.addresses.peer != advertised.peer
                        || node.software_version != crate::VERSION
                        || node.machine_version != NEWEST_VERSION
                })
            };
            if differs && !announce_once(local_id, &advertised, &forwarder).await {
                tokio::time::sleep(env.random.jitter(ANNOUNCE_RETRY_DELAY, 0.5)).await;
            } else if control.changed().await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        () = stop.cancelled() => {}
        () = announce_loop => {}
    }
}

async fn announce_once(
    local_id: u64,
    advertised: &AdvertisedAddresses,
    forwarder: &Forwarder,
) -> bool {
    let request = AnnounceRequest {
        node_id: local_id,
        api_address: advertised.api.clone(),
        peer_address: advertised.peer.clone(),
        version: crate::VERSION.to_owned(),
        machine_version: NEWEST_VERSION.0,
    };
    let call = ForwardCall {
        group: CONTROL_GROUP,
        deadline_ms: millis(ANNOUNCE_TIMEOUT),
        request: Some(forward_call::Request::Announce(request)),
        ..ForwardCall::default()
    };
    match forwarder.call(call).await {
        Ok(_) => true,
        Err(refusal) => {
            tracing::warn!(
                reason = refusal.message,
                "failed to announce this node's addresses to the control group"
            );
            false
        }
    }
}

/// Waits until the local replicas have applied everything that was committed when they started, so
/// that a restarted node does not serve older state than before.
///
/// Without a quorum this cannot be confirmed, so the function logs a warning after a timeout and
/// returns. The control group and the cells have separate timeouts.
pub(crate) async fn wait_until_caught_up(control: &ControlSync, cells: &CellManager) {
    let mut late = Vec::new();
    if !control.wait(CATCH_UP_TIMEOUT).await {
        late.push(CONTROL_NAME.to_owned());
    }
    let until = Instant::now() + CATCH_UP_TIMEOUT;
    let remaining = || until.saturating_duration_since(Instant::now());
    for cell in cells.all() {
        if cell.group.wait_for_recovery(remaining()).await.is_err() {
            late.push(format!("cell {}", cell.name));
        }
    }
    if !late.is_empty() {
        let groups = late.join(", ");
        tracing::warn!(
            groups,
            "timed out waiting for replicas to catch up with their logs"
        );
    }
}
