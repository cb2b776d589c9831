//! Home cells: determines where a customer's conversations are created, which cell an agent belongs
//! to, and which regions and agents need to move.
//!
//! Invariants: edges with the same bucket map and routing configuration resolve the same cell, and
//! an agent belongs to one cell at a time. The `api` crate forwards requests to that cell, and the
//! `acd` crate checks ownership again when it applies them.

use std::collections::BTreeMap;

use types::buckets::Bucket;
use types::ids::{AccountId, AgentId, CellId, CustomerKey, LogIndex, SiteId};
use types::routing_config::RoutingConfig;

use crate::state::{CellRecord, ControlState};

/// Maximum number of agents per cell in one batch of moves.
const AGENT_MOVE_BATCH_MAX: usize = 1_024;

/// The assignment of an agent to a cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AgentPlacement {
    /// The cell that the agent belongs to.
    pub cell: CellId,
    /// The index of the control entry that made the assignment, or 0 if it follows from the agent's
    /// site alone. It is a fencing token: the cell refuses logins with an older one.
    pub since: LogIndex,
}

/// The reason why no cell can be named to create a customer's conversations. All reasons are
/// temporary, so the caller can retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HomeCellError {
    /// There is no routing configuration yet, or the customer's cell has not been determined yet.
    #[error("the first cell has not formed yet")]
    Forming,
    /// No cell that could accept the customer keeps its data within the sites that the channel
    /// account's data residency allows.
    #[error("no cell is located entirely at the sites where this customer's data may be stored")]
    OutsideResidency,
    /// The map from customers to cells refers to a cell that this node does not know.
    #[error("cell c{cell}, which owns this customer, is not known to this node yet")]
    UnknownCell {
        /// The ID of the unknown cell.
        cell: CellId,
    },
}

impl ControlState {
    /// Returns the cell in which a customer's conversations are created: the owner of the
    /// customer's hash bucket in the channel account's region (its site's customers). An unknown
    /// account has no region and resolves to the default cell, which refuses it.
    ///
    /// # Errors
    /// Returns `Forming` while no cell is running and the region's own cell has yet to be created,
    /// because that cell will get the region without a handover. Returns `UnknownCell` if the
    /// bucket map refers to a cell that is not in this state, and `OutsideResidency` if the cell
    /// violates the account's residency.
    pub fn home_cell(
        &self,
        account: &AccountId,
        customer: &CustomerKey,
    ) -> Result<CellId, HomeCellError> {
        let config = &self.routing_configs.last().ok_or(HomeCellError::Forming)?.config;
        self.home_of_bucket(
            config,
            account,
            Bucket::for_customer(&config.tenant, account, customer),
        )
    }

    /// Like [`Self::home_cell`], for the customers in one hash bucket.
    pub(crate) fn home_of_bucket(
        &self,
        config: &RoutingConfig,
        account: &AccountId,
        bucket: Bucket,
    ) -> Result<CellId, HomeCellError> {
        let cell = match config.channel_accounts.get(account) {
            Some(found) => self.buckets.cell_of(&found.site, bucket),
            None => self.buckets.default_cell,
        };
        let region = config.channel_accounts.get(account).map(|found| &found.site);
        let cell = self.effective_cell(region, cell.ok_or(HomeCellError::Forming)?);
        let cell = cell.ok_or(HomeCellError::Forming)?;
        match self.cells.get(&cell) {
            Some(found) if self.is_forming() && !self.is_final_owner(found, region) => {
                Err(HomeCellError::Forming)
            }
            Some(found) if found.is_within(config.residency_of(account)) => Ok(cell),
            Some(_) => Err(HomeCellError::OutsideResidency),
            None => Err(HomeCellError::UnknownCell { cell }),
        }
    }

    /// Returns true if `cell` will keep the region (one site's customers), because no other cell
    /// will be created for it. Those customers then need not wait for a cell to start running,
    /// which needs all of its members and so could be blocked by one failed node.
    fn is_final_owner(&self, cell: &CellRecord, region: Option<&SiteId>) -> bool {
        let cluster = self.cluster.as_ref();
        cluster.is_some_and(|cluster| cluster.one_cell) || region == Some(&cell.home)
    }

    /// Returns true if cells exist but none of them has started running.
    pub(crate) fn is_forming(&self) -> bool {
        !self.cells.is_empty() && self.cells.values().all(|cell| !cell.running)
    }

    /// Returns the cell that an agent belongs to: the one that serves their site, or their previous
    /// cell until that cell releases them. Returns `None` if no cell exists or the agent is not in
    /// the routing configuration.
    pub fn agent_placement(&self, agent: &AgentId) -> Option<AgentPlacement> {
        self.agent_placements.get(agent).copied().or_else(|| {
            let since = LogIndex(0);
            self.cell_by_site(agent).map(|cell| AgentPlacement { cell, since })
        })
    }

    /// Returns true if a new cell may still take over the agent without a release by their current
    /// cell, which happens while no cell is running. The agent must not sign in until then, because
    /// nothing would end the session in the first cell.
    pub fn is_agent_placement_provisional(&self, agent: &AgentId) -> bool {
        let placement = self.agent_placement(agent);
        let cell = placement.and_then(|placement| self.cells.get(&placement.cell));
        self.is_forming()
            && cell.is_some_and(|cell| !self.is_final_owner(cell, self.agent_site(agent)))
    }

    /// Returns the agent's site in the newest configuration that contains the agent.
    fn agent_site(&self, agent: &AgentId) -> Option<&SiteId> {
        let mut configs = self.routing_configs.iter().rev();
        let profile = configs.find_map(|stored| stored.config.agents.get(agent))?;
        Some(&profile.site)
    }

    /// Returns the cell for the agent's site. Never returns a cell that was given up permanently.
    fn cell_by_site(&self, agent: &AgentId) -> Option<CellId> {
        self.cell_for(self.agent_site(agent)?)
    }

    /// Returns the cell that serves a region (one site's customers) or, if that cell was given up
    /// permanently, the one chosen to take over.
    pub(crate) fn cell_for(&self, region: &SiteId) -> Option<CellId> {
        self.effective_cell(Some(region), self.buckets.cell_of_region(region)?)
    }

    /// Returns `cell` or, if it was given up permanently, the cell chosen to take over the region
    /// (one site's customers).
    fn effective_cell(&self, region: Option<&SiteId>, cell: CellId) -> Option<CellId> {
        match (self.is_abandoned(cell), region) {
            (true, Some(region)) => self.assigned_successor(region),
            (true, None) => self.fallback_cell(),
            (false, _) => Some(cell),
        }
    }

    /// Returns the next region (one site's customers) that must move between cells, as `(region,
    /// from, to)`. A region must move if its site has a running cell that does not own it yet, or
    /// if its cell was abandoned.
    pub fn region_to_move(&self) -> Option<(SiteId, CellId, CellId)> {
        self.regions_to_move().next()
    }

    /// Returns every region (one site's customers) that must move between cells, as `(region, from,
    /// to)`.
    pub(crate) fn regions_to_move(&self) -> impl Iterator<Item = (SiteId, CellId, CellId)> + '_ {
        self.buckets.regions.keys().filter_map(|region| {
            let from = self.buckets.cell_of_region(region)?;
            let mut cells = self.cells.iter();
            let own = cells.find(|(_, cell)| cell.running && cell.home == *region);
            let own = own.map(|(id, _)| *id);
            let to = match self.cells.get(&from) {
                Some(owner) => own.filter(|_| owner.running && owner.home != *region),
                // The region goes to the successor first. That cell may have owned the region
                // before and knows which customers have open conversations, and it hands that list
                // to the site's next cell.
                None => self.assigned_successor(region).filter(|_| self.is_abandoned(from)).or(own),
            };
            to.map(|to| (region.clone(), from, to))
        })
    }

    /// Returns the agents whose cell differs from their site's cell, grouped by the cell that must
    /// release them. Each agent is listed with the log index that assigned them to their current
    /// cell.
    pub fn agents_to_move(&self) -> BTreeMap<CellId, Vec<(AgentId, LogIndex)>> {
        let mut found = BTreeMap::<CellId, Vec<_>>::new();
        for (agent, placement) in &self.agent_placements {
            if self.cell_by_site(agent).is_none_or(|cell| cell == placement.cell) {
                continue;
            }
            let of_cell = found.entry(placement.cell).or_default();
            if of_cell.len() < AGENT_MOVE_BATCH_MAX {
                of_cell.push((agent.clone(), placement.since));
            }
        }
        found
    }

    /// Updates agent placements after a change to the cells of their sites. An agent stays in the
    /// current cell until that cell releases them.
    pub(crate) fn update_agent_placements(&mut self, before: &Self) {
        let mut agents: Vec<AgentId> = self.agent_placements.keys().cloned().collect();
        if let Some(stored) = self.routing_configs.last() {
            agents.extend(stored.config.agents.keys().cloned());
        }
        for agent in agents {
            let (was, now) = (before.agent_placement(&agent), self.cell_by_site(&agent));
            let (Some(placement), Some(now)) = (was, now) else {
                // No retained configuration version contains the agent.
                if now.is_none() {
                    self.agent_placements.remove(&agent);
                }
                continue;
            };
            let moves = placement.cell != now;
            if moves && !self.is_abandoned(placement.cell) {
                self.agent_placements.insert(agent, placement);
            } else if moves || before.cell_by_site(&agent) != Some(now) {
                // Either the previous cell was abandoned and cannot release the agent, or a pending
                // move was reverted and the cell may have released the agent already. Both cases
                // need a new placement.
                let since = self.applied;
                self.agent_placements.insert(agent, AgentPlacement { cell: now, since });
            }
        }
    }

    /// Assigns agents to the cells of their sites after their previous cells have released them.
    pub(crate) fn move_agents(&mut self, agents: &[AgentId]) {
        for agent in agents {
            if let Some(cell) = self.cell_by_site(agent) {
                let since = self.applied;
                self.agent_placements.insert(agent.clone(), AgentPlacement { cell, since });
            }
        }
    }
}
