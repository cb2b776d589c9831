//! The edge: accepts client calls on any node, validates them and forwards them to the right
//! leader.
//!
//! The edge keeps no conversation state. A request that the edge itself rejects was not applied.
//! `ports::LeaderClient` finds the leader, and the handlers are in `leader`.

mod agent;
mod agent_fan_in;
mod agent_stream;
mod calls;
mod cluster;
mod customer;
mod customer_stream;
mod delivered;
mod explain_agent;
mod inbound;
pub mod merge_pages;
mod registry;
mod stats_stream;
mod stream;
mod supervisor;

use std::sync::Arc;

use acd::Cell;
use futures::future::{BoxFuture, ready};
use platform::{Tracer, WallClock};
use ports::{ClusterAdmin, ClusterInfo, LeaderClient, NodeAdmin};
use proto_api::v1::{RealtimeStats, Refusal};
use tokio::sync::watch;
use topology::RoutingValidationError;
use topology::home::AgentPlacement;
use types::ids::{CellId, LogIndex};
use types::routing_config::RoutingConfig;

use crate::convert::StateAt;
use crate::leader::{EwtAccuracy, QueuePositions};
use crate::metrics::RpcMetrics;

pub use agent::AgentApi;
pub(crate) use agent_stream::refused;
pub use calls::is_read;
pub use cluster::ClusterApi;
pub use customer::ConversationApi;
pub use registry::StreamRegistry;
pub use supervisor::SupervisorApi;

/// Maps customers and agents to cells, so that requests can be routed.
pub trait CellLocator: Send + Sync + 'static {
    /// Returns the cell in which a customer's new conversations are created, according to the
    /// bucket map.
    ///
    /// # Errors
    ///
    /// Returns a refusal with a retry hint while no cell can be determined.
    fn cell_for_customer(&self, account: &str, customer: &str) -> Result<CellId, Refusal>;
    /// Returns the agent's home cell, which manages the agent's capacity. This is the cell of the
    /// agent's site, or the previous cell until that one has released the agent.
    fn cell_for_agent(&self, agent: &str) -> CellId;
    /// Returns the agent's home cell together with the log index that authorizes a login there.
    fn agent_placement(&self, agent: &str) -> AgentPlacement {
        AgentPlacement {
            cell: self.cell_for_agent(agent),
            since: LogIndex(0),
        }
    }
    /// Returns the default cell for listing queues, agents and conversations.
    fn default_cell(&self) -> CellId;
    /// Returns all running cells, in order.
    fn cells(&self) -> Vec<CellId>;
    /// Returns all running cells and those about to start, in order. Customers may already be
    /// routed to a starting cell, so cluster-wide actions must reach it.
    fn all_cells(&self) -> Vec<CellId> {
        self.cells()
    }
    /// Returns the display name of a cell.
    fn cell_name(&self, cell: CellId) -> String;
    /// Waits, with a timeout, until this node knows all cells. A node that has just started may not
    /// know them yet.
    fn wait_until_synced(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }
    /// Returns a validation error for each case in which the current cell placement would store
    /// data outside the sites that the routing configuration allows.
    fn placement_errors(&self, _plan: &RoutingConfig) -> Vec<RoutingValidationError> {
        Vec::new()
    }
    /// Returns the name of the group that has not yet supplied the list of cells, or `None` if the
    /// list is known.
    fn unsynced_source(&self) -> Option<String> {
        None
    }
}

/// A `CellLocator` that routes everything to one cell.
#[derive(Debug, Clone, Copy)]
pub struct SingleCell(pub CellId);

impl CellLocator for SingleCell {
    fn cell_for_customer(&self, _account: &str, _customer: &str) -> Result<CellId, Refusal> {
        Ok(self.0)
    }

    fn cell_for_agent(&self, _agent: &str) -> CellId {
        self.0
    }

    fn default_cell(&self) -> CellId {
        self.0
    }

    fn cells(&self) -> Vec<CellId> {
        vec![self.0]
    }

    fn cell_name(&self, cell: CellId) -> String {
        cell.to_string()
    }
}

/// The level of detail in real-time statistics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatsDetail {
    /// Totals for queues, sites and cells.
    Totals,
    /// The totals plus a row for every logged-in agent.
    Agents,
}

impl StatsDetail {
    /// Returns `Agents` if `agents` is true, otherwise `Totals`.
    pub fn from_agents_flag(agents: bool) -> Self {
        match agents {
            true => Self::Agents,
            false => Self::Totals,
        }
    }
}

/// Provides real-time statistics from a possibly stale cell replica, on this node if it has one and
/// otherwise on another node.
#[tonic::async_trait]
pub trait StatsSource: Send + Sync + 'static {
    /// Returns the statistics and the applied index that they reflect, with the endpoints left
    /// empty.
    ///
    /// Waits at most one second for other nodes. Returns `None` if no node with a replica responds.
    async fn realtime_stats(&self, detail: StatsDetail) -> Option<RealtimeStats>;
    /// Returns the routing configuration that the cell has adopted, if any.
    fn routing_config(&self) -> Option<types::routing_config::VersionedRoutingConfig>;
    /// Subscribes to the applied index. Returns `None` if this node has no replica.
    fn applied(&self) -> Option<watch::Receiver<u64>>;
}

/// A `StatsSource` backed by this node's replica of one cell.
pub struct LocalStats {
    /// The display name of the cell, such as `main`.
    pub(crate) cell_name: String,
    /// Read access to the replica.
    pub(crate) view: actors::ReplicaView,
    /// Provides wait estimates for the cell's queues.
    pub(crate) positions: Arc<QueuePositions>,
}

impl LocalStats {
    /// Returns this cell's statistics and the applied index that they reflect, with the endpoints
    /// left empty.
    ///
    /// Agent rows cover all agents in the cell's routing configuration and must be merged with the
    /// rows from other cells.
    pub fn cell_stats(&self, detail: StatsDetail) -> RealtimeStats {
        let read = |cell: &Cell, applied: LogIndex| {
            let moment = StateAt::new(cell.state(), self.view.now_with_state(cell));
            let agents = match detail {
                StatsDetail::Totals => Vec::new(),
                StatsDetail::Agents => crate::convert::agent_stats_rows(moment),
            };
            let name = (&*self.cell_name, applied);
            RealtimeStats {
                agents,
                ..crate::convert::realtime_stats(moment, &*self.positions, name)
            }
        };
        self.view.with(read)
    }

    /// Returns the accuracy counters for the wait estimates given to customers while this node led
    /// the cell.
    pub fn ewt_accuracy(&self) -> Arc<EwtAccuracy> {
        self.positions.accuracy()
    }
}

#[tonic::async_trait]
impl StatsSource for LocalStats {
    async fn realtime_stats(&self, detail: StatsDetail) -> Option<RealtimeStats> {
        Some(crate::convert::merge_stats(vec![self.cell_stats(detail)]))
    }

    fn routing_config(&self) -> Option<types::routing_config::VersionedRoutingConfig> {
        self.view.with(|cell, _| {
            let state = cell.state();
            let plan = state.routing_config()?.clone();
            Some(types::routing_config::VersionedRoutingConfig {
                version: state.meta().config_version,
                plan,
            })
        })
    }

    fn applied(&self) -> Option<watch::Receiver<u64>> {
        Some(self.view.applied())
    }
}

/// The dependencies of an `Edge`.
pub struct EdgeDeps {
    /// Forwards requests to the leader of each Raft group.
    pub leader_client: Arc<dyn LeaderClient>,
    /// Provides the cluster information that clients receive, such as endpoints.
    pub cluster: Arc<dyn ClusterInfo>,
    /// Handles cluster-wide operator requests.
    pub cluster_admin: Arc<dyn ClusterAdmin>,
    /// Handles operator requests that target a single node.
    pub node_admin: Arc<dyn NodeAdmin>,
    /// Provides real-time statistics.
    pub stats_source: Arc<dyn StatsSource>,
    /// Maps customers and agents to cells.
    pub locator: Arc<dyn CellLocator>,
    /// The registry of this node's open client streams.
    pub streams: StreamRegistry,
    /// The RPC metrics of this node.
    pub rpc: Arc<RpcMetrics>,
    /// Creates spans for traced calls.
    pub tracer: Tracer,
    /// The wall clock.
    pub clock: Arc<dyn WallClock>,
}

/// The shared state of a node's public gRPC services. Cheap to clone.
#[derive(Clone)]
pub struct Edge(Arc<EdgeDeps>);

impl Edge {
    /// Creates an edge from its dependencies.
    pub fn new(deps: EdgeDeps) -> Self {
        Self(Arc::new(deps))
    }

    pub(crate) fn leader_client(&self) -> &dyn LeaderClient {
        &*self.0.leader_client
    }

    pub(crate) fn cluster(&self) -> &dyn ClusterInfo {
        &*self.0.cluster
    }

    pub(crate) fn cluster_admin(&self) -> &dyn ClusterAdmin {
        &*self.0.cluster_admin
    }

    pub(crate) fn node_admin(&self) -> &dyn NodeAdmin {
        &*self.0.node_admin
    }

    pub(crate) fn stats_source(&self) -> &Arc<dyn StatsSource> {
        &self.0.stats_source
    }

    pub(crate) fn locator(&self) -> &dyn CellLocator {
        &*self.0.locator
    }

    pub(crate) fn tracer(&self) -> &Tracer {
        &self.0.tracer
    }

    pub(crate) fn clock(&self) -> &dyn WallClock {
        &*self.0.clock
    }

    pub(crate) fn rpc(&self) -> &Arc<RpcMetrics> {
        &self.0.rpc
    }

    pub(crate) fn streams(&self) -> &StreamRegistry {
        &self.0.streams
    }
}

#[cfg(test)]
mod edge_test;
#[cfg(test)]
pub(crate) mod fake;
