//! The edge: accepts client calls on any node, validates them and forwards them to the right
//! leader.
//!
//! The edge keeps no conversation state. A request that the edge itself rejects was not applied.
//! `ports::LeaderClient` finds the leader, and the handlers are in `leader`.

mod agent;
mod attach;
mod calls;
mod cluster;
mod customer;
mod explained;
mod floor;
mod joined;
pub mod merged;
mod seen;
mod stream;
mod streams;
mod ups;
mod watching;
mod work;

use std::sync::Arc;

use domain::cell::Cell;
use domain::control::PlanFault;
use domain::control::home::Seat;
use domain::ids::{CellId, LogIndex};
use domain::plan::FloorPlan;
use futures::future::{BoxFuture, ready};
use pb::api::v1::{FloorView, Refusal};
use ports::{Cluster, Door, Hands, Operator};
use runtime::{Tracer, WallClock};
use tokio::sync::watch;

use crate::convert::Moment;
use crate::metrics::RpcMetrics;
use crate::owner::{Lines, Quotes};

pub use agent::Agents;
pub(crate) use calls::CONTROL_GROUP;
pub use calls::is_read;
pub use cluster::Clusters;
pub use customer::Conversations;
pub use floor::Floors;
pub use streams::Streams;
pub(crate) use work::refused;

/// Maps customers and agents to cells, so that requests can be routed.
pub trait Homes: Send + Sync + 'static {
    /// Returns the cell in which a customer's new conversations are created, according to the
    /// bucket map.
    ///
    /// # Errors
    ///
    /// Returns a refusal with a retry hint while no cell can be determined.
    fn of_customer(&self, account: &str, customer: &str) -> Result<CellId, Refusal>;
    /// Returns the agent's home cell, which manages the agent's capacity. This is the cell of the
    /// agent's site, or the previous cell until that one has released the agent.
    fn of_agent(&self, agent: &str) -> CellId;
    /// Returns the agent's home cell together with the log index that authorizes a login there.
    fn seat_of(&self, agent: &str) -> Seat {
        Seat {
            cell: self.of_agent(agent),
            since: LogIndex(0),
        }
    }
    /// Returns the default cell for listing queues, agents and conversations.
    fn of_floor(&self) -> CellId;
    /// Returns all running cells, in order.
    fn cells(&self) -> Vec<CellId>;
    /// Returns all running cells and those about to start, in order. Customers may already be
    /// routed to a starting cell, so cluster-wide actions must reach it.
    fn all_cells(&self) -> Vec<CellId> {
        self.cells()
    }
    /// Returns the display name of a cell.
    fn name_of(&self, cell: CellId) -> String;
    /// Waits, with a timeout, until this node knows all cells. A node that has just started may not
    /// know them yet.
    fn settled(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }
    /// Returns a validation error for each case in which the current cell placement would store
    /// data outside the sites that the routing configuration allows.
    fn misplaced(&self, _plan: &FloorPlan) -> Vec<PlanFault> {
        Vec::new()
    }
    /// Returns the name of the group that has not yet supplied the list of cells, or `None` if the
    /// list is known.
    fn untold(&self) -> Option<String> {
        None
    }
}

/// A `CellLocator` that routes everything to one cell.
#[derive(Debug, Clone, Copy)]
pub struct OneCell(pub CellId);

impl Homes for OneCell {
    fn of_customer(&self, _account: &str, _customer: &str) -> Result<CellId, Refusal> {
        Ok(self.0)
    }

    fn of_agent(&self, _agent: &str) -> CellId {
        self.0
    }

    fn of_floor(&self) -> CellId {
        self.0
    }

    fn cells(&self) -> Vec<CellId> {
        vec![self.0]
    }

    fn name_of(&self, cell: CellId) -> String {
        cell.to_string()
    }
}

/// The level of detail in real-time statistics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FloorDetail {
    /// Totals for queues, sites and cells.
    Sums,
    /// The totals plus a row for every logged-in agent.
    Agents,
}

impl FloorDetail {
    /// Returns `Agents` if `agents` is true, otherwise `Totals`.
    pub fn of(agents: bool) -> Self {
        match agents {
            true => Self::Agents,
            false => Self::Sums,
        }
    }
}

/// Provides real-time statistics from a possibly stale cell replica, on this node if it has one and
/// otherwise on another node.
#[tonic::async_trait]
pub trait Floor: Send + Sync + 'static {
    /// Returns the statistics and the applied index that they reflect, with the endpoints left
    /// empty.
    ///
    /// Waits at most one second for other nodes. Returns `None` if no node with a replica responds.
    async fn floor(&self, detail: FloorDetail) -> Option<FloorView>;
    /// Returns the routing configuration that the cell has adopted, if any.
    fn plan(&self) -> Option<domain::plan::VersionedPlan>;
    /// Subscribes to the applied index. Returns `None` if this node has no replica.
    fn applied(&self) -> Option<watch::Receiver<u64>>;
}

/// A `StatsSource` backed by this node's replica of one cell.
pub struct LocalFloor {
    /// The display name of the cell, such as `main`.
    pub(crate) cell_name: String,
    /// Read access to the replica.
    pub(crate) view: conversation::View,
    /// Provides wait estimates for the cell's queues.
    pub(crate) lines: Arc<Lines>,
}

impl LocalFloor {
    /// Returns this cell's statistics and the applied index that they reflect, with the endpoints
    /// left empty.
    ///
    /// Agent rows cover all agents in the cell's routing configuration and must be merged with the
    /// rows from other cells.
    pub fn counted(&self, detail: FloorDetail) -> FloorView {
        let read = |cell: &Cell, applied: LogIndex| {
            let moment = Moment::new(cell.state(), self.view.now_beside(cell));
            let agents = match detail {
                FloorDetail::Sums => Vec::new(),
                FloorDetail::Agents => crate::convert::agent_floors(moment),
            };
            let name = (&*self.cell_name, applied);
            FloorView {
                agents,
                ..crate::convert::floor_view(moment, &*self.lines, name)
            }
        };
        self.view.with(read)
    }

    /// Returns the accuracy counters for the wait estimates given to customers while this node led
    /// the cell.
    pub fn quotes(&self) -> Arc<Quotes> {
        self.lines.quotes()
    }
}

#[tonic::async_trait]
impl Floor for LocalFloor {
    async fn floor(&self, detail: FloorDetail) -> Option<FloorView> {
        Some(crate::convert::merged_floors(vec![self.counted(detail)]))
    }

    fn plan(&self) -> Option<domain::plan::VersionedPlan> {
        self.view.with(|cell, _| {
            let state = cell.state();
            let plan = state.plan()?.clone();
            Some(domain::plan::VersionedPlan {
                version: state.meta().plan,
                plan,
            })
        })
    }

    fn applied(&self) -> Option<watch::Receiver<u64>> {
        Some(self.view.applied())
    }
}

/// The dependencies of an `Edge`.
pub struct EdgeParts {
    /// Forwards requests to the leader of each Raft group.
    pub door: Arc<dyn Door>,
    /// Provides the cluster information that clients receive, such as endpoints.
    pub cluster: Arc<dyn Cluster>,
    /// Handles cluster-wide operator requests.
    pub operator: Arc<dyn Operator>,
    /// Handles operator requests that target a single node.
    pub hands: Arc<dyn Hands>,
    /// Provides real-time statistics.
    pub floor: Arc<dyn Floor>,
    /// Maps customers and agents to cells.
    pub homes: Arc<dyn Homes>,
    /// The registry of this node's open client streams.
    pub streams: Streams,
    /// The RPC metrics of this node.
    pub rpc: Arc<RpcMetrics>,
    /// Creates spans for traced calls.
    pub tracer: Tracer,
    /// The wall clock.
    pub clock: Arc<dyn WallClock>,
}

/// The shared state of a node's public gRPC services. Cheap to clone.
#[derive(Clone)]
pub struct Edge(Arc<EdgeParts>);

impl Edge {
    /// Creates an edge from its dependencies.
    pub fn new(parts: EdgeParts) -> Self {
        Self(Arc::new(parts))
    }

    pub(crate) fn door(&self) -> &dyn Door {
        &*self.0.door
    }

    pub(crate) fn cluster(&self) -> &dyn Cluster {
        &*self.0.cluster
    }

    pub(crate) fn operator(&self) -> &dyn Operator {
        &*self.0.operator
    }

    pub(crate) fn hands(&self) -> &dyn Hands {
        &*self.0.hands
    }

    pub(crate) fn floor(&self) -> &Arc<dyn Floor> {
        &self.0.floor
    }

    pub(crate) fn homes(&self) -> &dyn Homes {
        &*self.0.homes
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

    pub(crate) fn streams(&self) -> &Streams {
        &self.0.streams
    }
}

#[cfg(test)]
mod edge_test;
#[cfg(test)]
pub(crate) mod fake;
