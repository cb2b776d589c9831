//! Background tasks that keep a node in sync with the control state: peer addresses, peer
//! connections and the node's own record.
//!
//! The tasks are level-triggered, so a missed update is picked up on the next change. The leader's
//! tasks are in `reconcile`, and cell replicas are managed in `cells`.

use std::time::Duration;

use cluster::control_state::{CONTROL_GROUP, ControlStateWatch};
use cluster::forward::discovery::{Discovery, OwnAddress};
use cluster::forward::{Forwarder, millis};
use platform::Env;
use ports::LeaderClient;
use proto_internal::raft::v1::{AnnounceRequest, ForwardCall};
use raft::{Directory, Members};
use tokio_util::sync::CancellationToken;
use types::ids::NodeId;
use types::version::NEWEST_VERSION;

/// Timeout for one announcement.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before retrying a failed announcement.
const ANNOUNCE_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Delay before checking again whether another process still runs under this node's ID.
const DUPLICATE_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Keeps the peer address directory and the peer connections in sync with the control state.
pub async fn sync_peer_addresses(
    mut control: ControlStateWatch,
    local_id: u64,
    directory: Directory,
    forwarder: Forwarder,
    stop: CancellationToken,
) {
    loop {
        {
            let state = control.latest_and_mark_seen();
            for (id, node) in &state.nodes {
                match node.removed_wall_ms {
                    None if id.0 != local_id => directory.set(id.0, node.addresses.peer.clone()),
                    None => {}
                    Some(_) => directory.remove(id.0),
                }
            }
            if state.cluster.is_some() {
                let members: Vec<u64> = state.member_nodes().map(|(id, _)| id.0).collect();
                directory.set_members(Members {
                    active: members.iter().copied().collect(),
                    highest_id: state.nodes.keys().map(|id| id.0).max().unwrap_or(0),
                });
                forwarder.set_peers(&members);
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
/// out of date, unless another process answers under this node's ID at the recorded address.
pub async fn announce(
    env: Env,
    local_id: u64,
    api_address: OwnAddress,
    discovery: Discovery,
    stop: CancellationToken,
) {
    let (mut control, forwarder) = (discovery.control.clone(), &discovery.forwarder);
    // The sites' addresses are records, whose changes are not changes of the state.
    let mut revisions = control.record_revisions();
    let announce_loop = async {
        loop {
            revisions.mark_unchanged();
            let state = control.latest_and_mark_seen();
            let advertised =
                AdvertisedAddresses { api: api_address(), peer: (discovery.peer_address)() };
            let outdated = {
                let node = state.nodes.get(&NodeId(local_id)).filter(|node| {
                    node.addresses.api != advertised.api
                        || node.addresses.peer != advertised.peer
                        || node.software_version != cluster::control_state::VERSION
                        || node.machine_version != NEWEST_VERSION
                });
                node.map(|node| node.addresses.peer.clone())
            };
            if let Some(recorded) = &outdated
                && *recorded != advertised.peer
                && discovery.finds_duplicate_at(recorded).await
            {
                tracing::error!(
                    address = recorded,
                    "another process is running with this node's ID; not taking over its address"
                );
                tokio::time::sleep(DUPLICATE_RETRY_DELAY).await;
            } else if outdated.is_some() && !announce_once(local_id, &advertised, forwarder).await {
                tokio::time::sleep(env.random.jitter(ANNOUNCE_RETRY_DELAY, 0.5)).await;
            } else {
                tokio::select! {
                    biased;
                    changed = control.changed() => if changed.is_err() { return },
                    Ok(()) = revisions.changed() => {}
                }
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
        version: cluster::control_state::VERSION.to_owned(),
        machine_version: NEWEST_VERSION.0,
    };
    let call = ForwardCall {
        group: CONTROL_GROUP,
        deadline_ms: millis(ANNOUNCE_TIMEOUT),
        ..ForwardCall::new(&request)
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

/// The addresses at which clients and peers can reach this node.
#[derive(Debug, Clone)]
pub struct AdvertisedAddresses {
    /// The client API address, as `host:port`.
    pub api: String,
    /// The address for traffic between nodes, as `host:port`.
    pub peer: String,
}
