//! Finds peers whose addresses have changed, without needing a quorum.
//!
//! Addresses are recorded in the control group, which cannot record new ones if its voters cannot
//! reach each other. A node that misses a peer therefore calls `Discover` on the seeds in
//! `cluster.join`, on every address that it knows, on those that the responses name, and on those
//! of nodes that have called it. Once the control group has a quorum again, each node announces its
//! address there as usual.
//!
//! Invariant: a node's address is replaced only if the node answers at the new address and no
//! longer at the old one. Neither a stale report nor a process started from a copy of a data
//! directory can take the address of a running node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use grpc::raft::v1::forward_service_client::ForwardServiceClient;
use proto_internal::raft::v1::{DiscoverRequest, DiscoverResponse};
use tokio::time::{Instant, timeout};
use topology::ControlState;
use topology::reply::ADDRESS_BYTES_MAX;
use types::ids::NodeId;

use crate::control_state::ControlStateWatch;
use crate::forward::{Forwarder, link};

/// Interval between checks for missing peers. Peers at their recorded addresses connect sooner.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum delay between searches for a peer that stays missing. A peer that returns at an unknown
/// address does not wait for it, because its own calls start a search.
const BACKOFF_MAX: Duration = Duration::from_secs(8);
/// Timeout for a name lookup or a `Discover` call, which takes a few round trips of up to 250 ms.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of addresses in each step of a search: an old and a new one for each of 64 nodes.
const ADDRESSES_MAX: usize = 2 * topology::state::NODES_MAX;

/// Returns a `host:port` that this node advertises now. It changes when the node's site gets an address.
pub type OwnAddress = Arc<dyn Fn() -> String + Send + Sync>;

/// The responses of one search, by the address that was called.
type Responses = BTreeMap<String, DiscoverResponse>;

/// Searches for peers that are not at their known addresses.
#[derive(Clone)]
pub struct Discovery {
    /// The node's connections to its peers.
    pub forwarder: Forwarder,
    /// The control state of the local replica.
    pub control: ControlStateWatch,
    /// The addresses in `cluster.join`.
    pub seeds: Vec<String>,
    /// The advertised address of this node's peer listener.
    pub peer_address: OwnAddress,
}

impl Discovery {
    /// Searches whenever a peer is missing or an unknown address has called. Returns when the node
    /// stops.
    pub async fn run(self) {
        let stop = &self.forwarder.shared.stop;
        stop.run_until_cancelled(self.search_when_needed()).await;
    }

    /// Returns true if another process answers at `address` under this node's ID.
    pub async fn finds_duplicate_at(&self, address: &str) -> bool {
        self.probe(address).await.is_some_and(|response| {
            response.node_id == self.forwarder.local_node_id().0
                && response.peer_address != (self.peer_address)()
        })
    }

    async fn search_when_needed(&self) {
        let (mut backoff, mut due) = (CHECK_INTERVAL, Instant::now());
        loop {
            self.forwarder.shared.env.timer_clock.wait_for_poll(CHECK_INTERVAL).await;
            let callers = std::mem::take(&mut *self.forwarder.shared.unknown_callers.lock());
            let is_settled = self.is_settled(&self.control.latest());
            if is_settled {
                (backoff, due) = (CHECK_INTERVAL, Instant::now());
            }
            if callers.is_empty() && (is_settled || Instant::now() < due) {
                continue;
            }
            backoff = if self.adopt(&self.search(callers).await) {
                CHECK_INTERVAL
            } else {
                (backoff * 2).min(BACKOFF_MAX)
            };
            due = Instant::now() + backoff;
        }
    }

    /// Returns true if this node is directly connected to every member, and its own address is recorded.
    fn is_settled(&self, state: &ControlState) -> bool {
        let local = self.forwarder.local_node_id();
        let own = state.nodes.get(&local);
        own.is_some_and(|own| own.addresses.peer == (self.peer_address)())
            && state
                .member_nodes()
                .all(|(id, _)| id == local || self.forwarder.is_directly_connected(id.0))
    }

    /// Calls every known address, and then the further addresses that the responses name.
    async fn search(&self, mut known: BTreeSet<String>) -> Responses {
        known.extend(self.resolve_seeds().await);
        let state = self.control.latest();
        known.extend(state.member_nodes().map(|(_, node)| node.addresses.peer.clone()));
        known.extend(self.forwarder.shared.directory.addresses());
        known.remove(&(self.peer_address)());
        let mut responses = self.probe_all(&known).await;
        let named = responses.values().flat_map(|response| {
            std::iter::once(&response.peer_address).chain(&response.other_addresses)
        });
        let named: BTreeSet<String> = named
            .filter(|address| !known.contains(*address) && **address != (self.peer_address)())
            .take(ADDRESSES_MAX)
            .cloned()
            .collect();
        responses.extend(self.probe_all(&named).await);
        responses
    }

    /// Returns all addresses of the seeds. One name can stand for every node, and dialing the name
    /// might reach the same node each time.
    async fn resolve_seeds(&self) -> Vec<String> {
        let network = &self.forwarder.shared.env.network;
        let lookups = self.seeds.iter();
        let lookups = lookups.map(|seed| timeout(PROBE_TIMEOUT, network.resolve(seed)));
        let mut addresses = Vec::new();
        for found in join_all(lookups).await {
            if let Ok(Ok(found)) = found {
                addresses.extend(found);
            }
        }
        addresses.truncate(ADDRESSES_MAX);
        addresses
    }

    async fn probe_all(&self, addresses: &BTreeSet<String>) -> Responses {
        let responses = join_all(addresses.iter().map(|address| self.probe(address))).await;
        let pairs = addresses.iter().cloned().zip(responses);
        pairs.filter_map(|(address, response)| Some((address, response?))).collect()
    }

    /// Calls `Discover` at `address`. Returns `None` unless a node of this cluster responds in time.
    async fn probe(&self, address: &str) -> Option<DiscoverResponse> {
        let shared = &self.forwarder.shared;
        let request = DiscoverRequest {
            cluster_id: shared.identity.cluster_id.clone(),
            peer_address: (self.peer_address)(),
        };
        let call = async {
            let channel = link::channel(shared.env.network.clone(), address.to_owned()).await;
            let mut client = ForwardServiceClient::new(channel.ok()?);
            Some(client.discover(request).await.ok()?.into_inner())
        };
        timeout(PROBE_TIMEOUT, call).await.ok()?
    }

    /// Updates the directory for each peer that has moved. Returns true if there was one.
    fn adopt(&self, responses: &Responses) -> bool {
        let (directory, state) = (&self.forwarder.shared.directory, self.control.latest());
        let mut has_changed = false;
        for (address, response) in responses {
            let peer = response.node_id;
            let record = state.nodes.get(&NodeId(peer));
            let current = directory.address(peer);
            let at_current = current.and_then(|current| responses.get(&current));
            let has_moved = *address == response.peer_address
                && NodeId(peer) != self.forwarder.local_node_id()
                && record.is_none_or(|record| record.removed_wall_ms.is_none())
                && !self.forwarder.is_directly_connected(peer)
                && at_current.is_none_or(|there| there.node_id != peer);
            if has_moved {
                tracing::info!(peer, address, "found a peer at a new address");
                directory.set_discovered(peer, address.clone());
                has_changed = true;
            }
        }
        has_changed
    }
}

impl Forwarder {
    /// Responds to a `Discover` call from a node of this cluster at `caller`. If that address is
    /// new, the next search checks it.
    pub(crate) fn respond_to_discovery(
        &self,
        own_address: &str,
        caller: String,
    ) -> DiscoverResponse {
        let other_addresses = self.shared.directory.addresses();
        let is_new = caller != own_address && !other_addresses.contains(&caller);
        let mut callers = self.shared.unknown_callers.lock();
        if is_new && caller.len() <= ADDRESS_BYTES_MAX && callers.len() < ADDRESSES_MAX {
            callers.insert(caller);
        }
        DiscoverResponse {
            node_id: self.shared.identity.node_id,
            peer_address: own_address.to_owned(),
            other_addresses,
        }
    }
}
