//! Background tasks of a cell's leader: committing the first entry of its term, firing timers,
//! matching conversations to agents, updating the routing configuration, and tracking whether
//! agents and customers are connected.
//!
//! The tasks are level-triggered, so a lost or repeated proposal is harmless. Client requests are
//! handled in `actor`.

mod checkpoint;
mod leader_contact;
mod run;
mod step;

use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use types::buckets::OwnedBuckets;
use types::ids::{CellId, MachineVersion, NodeId, SiteId};
use types::routing_config::VersionedRoutingConfig;

pub(crate) use checkpoint::NoVoters;
pub use checkpoint::{ReplicaHashes, VoterClient};
pub(crate) use run::run;

use crate::actors::archived::EvictableRange;
use crate::actors::handle::CellCore;

/// The edge node through which a client was last connected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientEdge {
    /// A specific edge node.
    Node(NodeId),
    /// Any edge of the site where the client last signed in. Used until the client contacts the
    /// current leader.
    AnyOf(SiteId),
}

/// Decides whether a client's silence is caused by an outage on our side. All such decisions use
/// this trait.
pub trait FaultAttribution: Send + Sync + 'static {
    /// Returns true if this node has had no connection to the client's edge for two seconds.
    fn is_edge_unreachable(&self, edge: &ClientEdge) -> bool;
    /// Returns true if a site is declared degraded or down. Its agents may have missed an offer
    /// even though their edges are reachable.
    fn is_degraded(&self, site: &SiteId) -> bool;
}

/// The control group's information about a cell, which the leader copies into the cell's log.
pub trait CellRegistry: Send + Sync + 'static {
    /// Returns the newest state machine version that a node's binary supports and that an
    /// operator has finalized, or `None` if the node is unknown.
    fn machine_version(&self, node: u64) -> Option<MachineVersion>;
    /// Returns the customer hash buckets (the partitions that decide which cell serves a customer)
    /// that the control group assigns to a cell, or `None` if its shard map has no cells.
    fn buckets(&self, cell: CellId) -> Option<OwnedBuckets>;
}

/// An empty registry for a cell without a control group.
pub(crate) struct EmptyRegistry;

impl CellRegistry for EmptyRegistry {
    fn machine_version(&self, _node: u64) -> Option<MachineVersion> {
        None
    }

    fn buckets(&self, _cell: CellId) -> Option<OwnedBuckets> {
        None
    }
}

/// The dependencies of the leader tasks.
pub(crate) struct LeaderDeps {
    pub(crate) core: Arc<CellCore>,
    pub(crate) routing_config: watch::Receiver<Option<VersionedRoutingConfig>>,
    pub(crate) archived: watch::Receiver<Option<EvictableRange>>,
    pub(crate) registry: Arc<dyn CellRegistry>,
    pub(crate) voters: Arc<dyn VoterClient>,
    pub(crate) cell: CellId,
    pub(crate) stop: CancellationToken,
}
