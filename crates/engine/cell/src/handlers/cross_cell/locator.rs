//! The interface that maps customers and agents to cells.

use std::collections::BTreeMap;

use futures::future::{BoxFuture, ready};
use proto_api::v1::Refusal;
use topology::RoutingValidationError;
use topology::customers::accounts::AccountHistory;
use topology::customers::home::AgentPlacement;
use types::ids::{AccountId, AgentId, CellId, LogIndex, SiteId};
use types::routing_config::{Residency, RoutingConfig};

/// Maps customers and agents to cells, so that requests can be routed.
pub trait CellLocator: Send + Sync + 'static {
    /// Returns the cell in which a customer's new conversations are created, according to the
    /// bucket map.
    ///
    /// # Errors
    ///
    /// Returns a refusal with a retry hint while no cell can be determined.
    fn cell_for_customer(&self, account: &str, customer: &str) -> Result<CellId, Refusal>;
    /// Returns the cells that have served a channel account, if it is known.
    fn account_history(&self, _account: &AccountId) -> Option<AccountHistory> {
        None
    }
    /// Returns the residency of every account. One that was removed keeps its last.
    fn residencies(&self) -> BTreeMap<AccountId, Residency> {
        BTreeMap::new()
    }
    /// Returns the agent's home cell, which manages the agent's capacity. This is the cell of the
    /// agent's site, or the previous cell until that one has released the agent.
    fn cell_for_agent(&self, agent: &str) -> CellId;
    /// Returns the agent's home cell together with the log index that authorizes a login there.
    fn agent_placement(&self, agent: &str) -> AgentPlacement {
        AgentPlacement { cell: self.cell_for_agent(agent), since: LogIndex(0) }
    }
    /// Returns true while the cluster is forming and another cell may still take over the agent.
    fn is_agent_placement_provisional(&self, _agent: &AgentId) -> bool {
        false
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
    fn placement_errors(&self, _config: &RoutingConfig) -> Vec<RoutingValidationError> {
        Vec::new()
    }
    /// Returns true if a member of the cluster is at this site.
    fn has_node_at(&self, _site: &SiteId) -> bool {
        true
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
