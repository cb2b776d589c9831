//! Real-time statistics, which any replica of a cell can provide.

use std::sync::Arc;

use acd::Cell;
use ports::requests::StatsDetail;
use proto_api::v1::RealtimeStats;
use tokio::sync::watch;
use types::ids::LogIndex;

use crate::handlers::convert::StateAt;
use crate::handlers::{EwtAccuracy, LeaderHandler};

/// Provides real-time statistics from a possibly stale cell replica, on this node if it has one and
/// otherwise on another node.
#[dyn_async::dyn_async]
pub trait StatsSource: Send + Sync + 'static {
    /// Returns the statistics and the applied index that they reflect, with the endpoints left
    /// empty.
    ///
    /// Waits at most one second for other nodes. Returns `None` if no node with a replica responds.
    async fn realtime_stats(&self, detail: StatsDetail) -> Option<RealtimeStats>;
    /// Returns the routing configuration that the cell has adopted, if any.
    fn routing_config(&self) -> Option<types::routing_config::VersionedRoutingConfig>;
    /// Returns the control group's records, which hold the published schedules. A source for a
    /// single cell has none.
    fn control_records(&self) -> records::Records {
        records::Records::default()
    }
    /// Subscribes to the applied index. Returns `None` if this node has no replica.
    fn applied(&self) -> Option<watch::Receiver<u64>>;
}

/// The statistics of this node's replica of one cell.
pub struct LocalStats {
    /// The display name of the cell, such as `main`.
    pub(crate) cell_name: String,
    /// Read access to the replica.
    pub view: crate::actors::ReplicaView,
    /// Provides wait estimates for the cell's queues.
    pub(crate) handler: LeaderHandler,
}

impl LocalStats {
    /// Returns this cell's statistics and the applied index that they reflect, with the endpoints
    /// left empty.
    ///
    /// Agent rows cover all agents in the cell's routing configuration and must be merged with the
    /// rows from other cells.
    pub fn cell_stats(&self, detail: StatsDetail) -> RealtimeStats {
        // Without a replica of every cell, the estimates count only those that this node has.
        self.handler.learn_of_other_cells().ok();

        let read = |cell: &Cell, applied: LogIndex| {
            let moment = StateAt::new(cell.state(), self.view.now_with_state(cell));
            let agents = match detail {
                StatsDetail::Totals => Vec::new(),
                StatsDetail::Agents => crate::handlers::convert::agent_stats_rows(moment),
            };
            RealtimeStats {
                agents,
                ..crate::handlers::convert::realtime_stats(
                    moment,
                    &self.handler.positions,
                    &self.cell_name,
                    applied,
                )
            }
        };
        self.view.with(read)
    }

    /// Returns the accuracy counters for the wait estimates given to customers while this node led
    /// the cell.
    pub fn ewt_accuracy(&self) -> Arc<EwtAccuracy> {
        self.handler.positions.accuracy()
    }

    /// Returns the routing configuration that the cell has adopted, if any.
    pub fn routing_config(&self) -> Option<types::routing_config::VersionedRoutingConfig> {
        self.view.with(|cell, _| {
            let state = cell.state();
            let config = state.routing_config()?.clone();
            Some(types::routing_config::VersionedRoutingConfig {
                version: state.meta().config_version,
                config,
            })
        })
    }
}
