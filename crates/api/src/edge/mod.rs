//! The edge: where clients' calls enter, at any node.
//! Promise: keeps no state of a conversation; what it refuses was certainly not done.
//! Not here: who leads (`ports::Door`), what a call does (`owner`).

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

/// Which cell is asked.
pub trait Homes: Send + Sync + 'static {
    /// The cell in which a customer's conversations are born: by the bucket map.
    ///
    /// # Errors
    /// A refusal with a retry hint while no cell can be named.
    fn of_customer(&self, account: &str, customer: &str) -> Result<CellId, Refusal>;
    /// The cell that decides an agent's capacity: that of the agent's site, or the one before until that has let the agent
    /// go.
    fn of_agent(&self, agent: &str) -> CellId;
    /// The same cell with what lets the agent in there.
    fn seat_of(&self, agent: &str) -> Seat {
        Seat {
            cell: self.of_agent(agent),
            since: LogIndex(0),
        }
    }
    /// The cell whose queues, agents and conversations are listed.
    fn of_floor(&self) -> CellId;
    /// All cells that run, in order.
    fn cells(&self) -> Vec<CellId>;
    /// Also those that are about to run, in order: customers may be sent to them already, so that what is to hold
    /// everywhere has to reach them.
    fn all_cells(&self) -> Vec<CellId> {
        self.cells()
    }
    /// What people call a cell.
    fn name_of(&self, cell: CellId) -> String;
    /// Resolves when all cells are known here, or were waited for long enough: a node that has just started may lack some.
    fn settled(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }
    /// What a plan would have kept elsewhere than it says.
    fn misplaced(&self, _plan: &FloorPlan) -> Vec<PlanFault> {
        Vec::new()
    }
    /// Who has not said yet which cells there are, by name.
    fn untold(&self) -> Option<String> {
        None
    }
}

/// Everything lives in one cell.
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

/// What a view of the floor shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FloorDetail {
    /// Queues, sites and cells.
    Sums,
    /// And every agent who is logged in.
    Agents,
}

impl FloorDetail {
    /// What was asked for.
    pub fn of(agents: bool) -> Self {
        match agents {
            true => Self::Agents,
            false => Self::Sums,
        }
    }
}

/// A replica of a cell, possibly stale, for floor streams: the node's own, else another node's.
#[tonic::async_trait]
pub trait Floor: Send + Sync + 'static {
    /// The counters and the index that they hold for; endpoints are left empty. `None` when no node with a
    /// replica answers. Bounded: it waits no longer than a second for other nodes.
    async fn floor(&self, detail: FloorDetail) -> Option<FloorView>;
    /// The adopted floor plan.
    fn plan(&self) -> Option<domain::plan::VersionedPlan>;
    /// Follows the applied index; `None` where this node has no replica that could be followed.
    fn applied(&self) -> Option<watch::Receiver<u64>>;
}

/// A replica of a cell with the name that people read.
pub struct LocalFloor {
    /// `main`.
    pub(crate) cell_name: String,
    /// The replica's reader.
    pub(crate) view: conversation::View,
    /// How fast its lines move.
    pub(crate) lines: Arc<Lines>,
}

impl LocalFloor {
    /// The counters and the index that they hold for; endpoints are left empty. Agents are those of the cell's plan, to be merged
    /// with what other cells say of them.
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

    /// What came of the waits that customers were told while this node led the cell.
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

/// What an edge is made of.
pub struct EdgeParts {
    /// The way to the owners of the groups.
    pub door: Arc<dyn Door>,
    /// What clients are told about the cluster.
    pub cluster: Arc<dyn Cluster>,
    /// What operators ask the node.
    pub operator: Arc<dyn Operator>,
    /// What operators do with one node.
    pub hands: Arc<dyn Hands>,
    /// The node's own replica, for floor streams.
    pub floor: Arc<dyn Floor>,
    /// Which cell is asked.
    pub homes: Arc<dyn Homes>,
    /// The client streams of the node.
    pub streams: Streams,
    /// What is counted of its calls.
    pub rpc: Arc<RpcMetrics>,
    /// Makes the spans of those that are traced.
    pub tracer: Tracer,
    /// The wall clock.
    pub clock: Arc<dyn WallClock>,
}

/// The edge of a node. Cheap to clone.
#[derive(Clone)]
pub struct Edge(Arc<EdgeParts>);

impl Edge {
    /// An edge over its parts.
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
