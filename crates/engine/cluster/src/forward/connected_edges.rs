//! Tracks which edges have a forwarding connection to this node.
//!
//! One function, `is_server_fault`, decides whether a client's silence could be caused by an outage
//! in the cluster. `cell::actors` acts on the result. The leader balancer learns here that other
//! nodes cannot reach this one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cell::actors::ClientEdge;
use parking_lot::Mutex;
use tokio::time::Instant;
use types::ids::{NodeId, SiteId};

/// Time that an edge must be disconnected from this node before its clients' silence is attributed
/// to a server outage and not to the clients.
const SERVER_FAULT_AFTER: Duration = Duration::from_secs(2);

/// Tracks inbound connections from the edges of other nodes. Cheap to clone.
#[derive(Clone)]
pub struct ConnectedEdges {
    inner: Arc<Inner>,
}

struct Inner {
    local: EdgeLocation,
    /// One entry for each node that has ever connected or been queried.
    edges: Mutex<BTreeMap<NodeId, EdgeState>>,
    /// For each site from which no edge has ever connected, when `is_server_fault` was first asked
    /// about it. The site counts as disconnected since then.
    unseen: Mutex<BTreeMap<SiteId, Instant>>,
}

/// A node and the site that it runs in.
#[derive(Debug, Clone)]
pub struct EdgeLocation {
    /// The node that runs the edge.
    pub node: NodeId,
    /// The site of that node.
    pub site: SiteId,
}

struct EdgeState {
    /// The edge's site, or `None` until it first connects.
    site: Option<SiteId>,
    open_connections: u32,
    last_seen: Instant,
}

impl EdgeState {
    fn never_connected() -> Self {
        Self { site: None, open_connections: 0, last_seen: Instant::now() }
    }

    fn is_gone_for(&self, duration: Duration) -> bool {
        self.open_connections == 0 && self.last_seen.elapsed() >= duration
    }
}

impl ConnectedEdges {
    /// Creates a registry that contains only this node's own edge, `local`.
    pub fn new(local: EdgeLocation) -> Self {
        Self { inner: Arc::new(Inner { local, edges: Mutex::default(), unseen: Mutex::default() }) }
    }

    /// Registers a connection from an edge until the returned guard is dropped.
    pub fn connected(&self, edge: &EdgeLocation) -> EdgeConnectionGuard {
        let mut edges = self.inner.edges.lock();
        let state = edges.entry(edge.node).or_insert_with(EdgeState::never_connected);
        state.site = Some(edge.site.clone());
        state.open_connections += 1;
        EdgeConnectionGuard { tracker: self.clone(), node: edge.node }
    }

    /// Returns true if a client's silence should be attributed to a server outage, because this
    /// node has had no connection from the client's edge for two seconds. For an edge that has
    /// never connected, the time counts from the first call that asked about it.
    pub fn is_server_fault(&self, edge: &ClientEdge) -> bool {
        match edge {
            ClientEdge::Node(node) => self.is_gone_for(*node, SERVER_FAULT_AFTER),
            ClientEdge::AnyOf(site) => self.is_site_lost(site),
        }
    }

    /// Returns the nodes that have a connection to this one.
    pub fn nodes(&self) -> Vec<NodeId> {
        let edges = self.inner.edges.lock();
        let connected = edges.iter().filter(|(_, state)| state.open_connections > 0);
        connected.map(|(node, _)| *node).collect()
    }

    /// Returns true if another node has had no connection to this one for `duration`. If it has
    /// never connected, the time counts from the first call that asked about it.
    pub fn is_gone_for(&self, node: NodeId, duration: Duration) -> bool {
        let mut edges = self.inner.edges.lock();
        node != self.inner.local.node
            && edges.entry(node).or_insert_with(EdgeState::never_connected).is_gone_for(duration)
    }

    fn is_site_lost(&self, site: &SiteId) -> bool {
        if *site == self.inner.local.site {
            return false;
        }
        let edges = self.inner.edges.lock();
        let mut known = edges.values().filter(|state| state.site.as_ref() == Some(site)).peekable();
        if known.peek().is_some() {
            return known.all(|state| state.is_gone_for(SERVER_FAULT_AFTER));
        }
        drop(known);
        drop(edges);
        let mut unseen = self.inner.unseen.lock();
        let since = *unseen.entry(site.clone()).or_insert_with(Instant::now);
        since.elapsed() >= SERVER_FAULT_AFTER
    }
}

/// Guard that keeps an edge's connection registered until it is dropped.
pub struct EdgeConnectionGuard {
    tracker: ConnectedEdges,
    node: NodeId,
}

impl Drop for EdgeConnectionGuard {
    fn drop(&mut self) {
        let mut edges = self.tracker.inner.edges.lock();
        if let Some(state) = edges.get_mut(&self.node) {
            state.open_connections = state.open_connections.saturating_sub(1);
            state.last_seen = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(node: u64, site: &str) -> EdgeLocation {
        EdgeLocation { node: NodeId(node), site: SiteId::new(site).unwrap() }
    }

    fn tracker() -> ConnectedEdges {
        ConnectedEdges::new(location(1, "fra"))
    }

    fn node(id: u64) -> ClientEdge {
        ClientEdge::Node(NodeId(id))
    }

    fn any_of(site: &str) -> ClientEdge {
        ClientEdge::AnyOf(SiteId::new(site).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn edge_disconnected_for_two_seconds_is_a_server_fault() {
        let presence = tracker();
        let first = presence.connected(&location(2, "sha"));
        let second = presence.connected(&location(2, "sha"));
        drop(first);
        tokio::time::advance(Duration::from_secs(60)).await;
        assert!(!presence.is_server_fault(&node(2)));
        drop(second);
        tokio::time::advance(Duration::from_millis(1_999)).await;
        assert!(!presence.is_server_fault(&node(2)));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(presence.is_server_fault(&node(2)));
        let _again = presence.connected(&location(2, "sha"));
        assert!(!presence.is_server_fault(&node(2)));
    }

    #[tokio::test(start_paused = true)]
    async fn edge_is_lost_even_if_another_edge_in_its_site_is_connected() {
        let presence = tracker();
        drop(presence.connected(&location(2, "sha")));
        let other = presence.connected(&location(3, "sha"));
        tokio::time::advance(Duration::from_secs(2)).await;
        assert!(presence.is_server_fault(&node(2)));
        assert!(!presence.is_server_fault(&node(3)));
        assert!(
            !presence.is_server_fault(&any_of("sha")),
            "a client with an unknown edge can reconnect through the other edge"
        );
        drop(other);
        tokio::time::advance(Duration::from_secs(2)).await;
        assert!(presence.is_server_fault(&any_of("sha")));
    }

    #[tokio::test(start_paused = true)]
    async fn local_edge_is_never_lost_but_another_in_the_same_site_can_be() {
        let presence = tracker();
        drop(presence.connected(&location(4, "fra")));
        tokio::time::advance(Duration::from_secs(60)).await;
        assert!(!presence.is_server_fault(&node(1)));
        assert!(!presence.is_server_fault(&any_of("fra")));
        assert!(presence.is_server_fault(&node(4)));
    }

    #[tokio::test(start_paused = true)]
    async fn never_connected_edge_is_timed_from_the_first_query() {
        let presence = tracker();
        tokio::time::advance(Duration::from_secs(60)).await;
        assert!(!presence.is_server_fault(&node(5)));
        assert!(!presence.is_server_fault(&any_of("iad")));
        tokio::time::advance(Duration::from_secs(2)).await;
        assert!(presence.is_server_fault(&node(5)));
        assert!(presence.is_server_fault(&any_of("iad")));
    }
}
