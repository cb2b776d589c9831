//! Background tasks that keep a node in sync with the control state: peer addresses, peer
//! connections and the node's own record.
//!
//! The tasks are level-triggered, so a missed update is picked up on the next change. The leader's
//! tasks are in `control::reconcile`, and cell replicas are managed in `cells`.

use std::sync::Arc;
use std::time::Duration;

use domain::cell::version::NEWEST_VERSION;
use domain::ids::NodeId;
use pb::raft::v1::{AnnounceRequest, ForwardCall, forward_call};
use ports::Door;
use raft::{Directory, Members};
use runtime::{Env, Stop};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::cells::Cells;
use crate::config::Config;
use crate::control::{CONTROL_GROUP, CONTROL_NAME, StateWatch};
use crate::doors::{Doors, millis};
use crate::homes::Known;
use crate::join::Advertised;
use crate::listener::Room;
use crate::start::Running;

/// Timeout for one announcement.
const ANNOUNCE_WAIT: Duration = Duration::from_secs(5);
/// Delay before retrying a failed announcement.
const ANNOUNCE_PAUSE: Duration = Duration::from_millis(500);
/// How long a restarted node waits for log replay before it becomes ready anyway. Applies once to
/// the control replica and once to the cells. Replaying 256 MiB of log on top of a snapshot takes a
/// few seconds.
const RECOVERY_WAIT: Duration = Duration::from_secs(10);

/// Applies reloaded connection limits to the API server until `stop` is canceled.
pub(crate) async fn settings(mut config: watch::Receiver<Config>, node: Arc<Running>, stop: Stop) {
    loop {
        let room = room(&config.borrow_and_update());
        node.api.adjust(room);
        tokio::select! {
            biased;
            () = stop.stopped() => return,
            changed = config.changed() => if changed.is_err() { return },
        }
    }
}

/// Returns the client connection limits from the configuration.
pub(crate) fn room(config: &Config) -> Room {
    Room {
        connections: usize::try_from(config.limits.connections).unwrap_or(usize::MAX),
        age: Some(Duration::from_secs(config.limits.connection_age_s)),
    }
}

/// Keeps the peer address directory and the peer connections in sync with the control state.
pub(crate) async fn addresses(
    mut control: StateWatch,
    us: u64,
    directory: Directory,
    doors: Doors,
    stop: Stop,
) {
    loop {
        {
            let parts = control.seen();
            for (id, node) in &parts.nodes {
                match node.removed_wall_ms {
                    None if id.0 != us => directory.set(id.0, node.addresses.peer.clone()),
                    None => {}
                    Some(_) => directory.remove(id.0),
                }
            }
            if parts.cluster.is_some() {
                let living: Vec<u64> = parts.living_nodes().map(|(id, _)| id.0).collect();
                directory.set_members(Members {
                    living: living.iter().copied().collect(),
                    newest: parts.nodes.keys().map(|id| id.0).max().unwrap_or(0),
                });
                doors.keep(&living);
            }
        }
        tokio::select! {
            biased;
            () = stop.stopped() => return,
            changed = control.changed() => if changed.is_err() { return },
        }
    }
}

/// Announces this node's addresses and version to the control group whenever its record there is
/// out of date.
pub(crate) async fn announce(
    env: Env,
    mut control: StateWatch,
    us: u64,
    advertised: Advertised,
    doors: Doors,
    stop: Stop,
) {
    let keep = async {
        loop {
            let differs = {
                let parts = control.seen();
                parts.nodes.get(&NodeId(us)).is_some_and(|node| {
                    node.addresses.api != advertised.api
                        || node.addresses.peer != advertised.peer
                        || node.program != crate::VERSION
                        || node.machine != NEWEST_VERSION
                })
            };
            if differs && !announce_once(us, &advertised, &doors).await {
                tokio::time::sleep(env.random.jitter(ANNOUNCE_PAUSE, 0.5)).await;
            } else if control.changed().await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        () = stop.stopped() => {}
        () = keep => {}
    }
}

async fn announce_once(us: u64, advertised: &Advertised, doors: &Doors) -> bool {
    let request = AnnounceRequest {
        node_id: us,
        api_address: advertised.api.clone(),
        peer_address: advertised.peer.clone(),
        version: crate::VERSION.to_owned(),
        machine_version: NEWEST_VERSION.0,
    };
    let call = ForwardCall {
        group: CONTROL_GROUP,
        deadline_ms: millis(ANNOUNCE_WAIT),
        request: Some(forward_call::Request::Announce(request)),
        ..ForwardCall::default()
    };
    match doors.call(call).await {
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
pub(crate) async fn caught_up(control: &Known, cells: &Cells) {
    let mut late = Vec::new();
    if !control.soon(RECOVERY_WAIT).await {
        late.push(CONTROL_NAME.to_owned());
    }
    let until = Instant::now() + RECOVERY_WAIT;
    let left = || until.saturating_duration_since(Instant::now());
    for cell in cells.all() {
        if cell.group.recovered(left()).await.is_err() {
            late.push(format!("cell {}", cell.name));
        }
    }
    if !late.is_empty() {
        let groups = late.join(", ");
        tracing::warn!(groups, "timed out waiting for replicas to catch up with their logs");
    }
}
