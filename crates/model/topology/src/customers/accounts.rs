//! The history of each channel account: the cells that may store its data.
//!
//! The routing configuration decides only where new data goes. Stored data never moves, so readers
//! use this history.
//!
//! Invariant: a cell enters an account's history in the log entry that lets it serve the account,
//! whatever that entry's command is. It leaves only when it is abandoned. The history outlives the
//! account's removal from the configuration.

use std::collections::BTreeMap;

use types::buckets::Bucket;
use types::ids::{AccountId, CellId, RoutingConfigVersion};
use types::routing_config::Residency;

use crate::state::ControlState;

/// What the cluster remembers about a channel account that it has served.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AccountHistory {
    /// The cells that have served the account, starting with the latest.
    pub cells: Vec<CellId>,
    /// The residency in the last configuration that had the account.
    pub residency: Residency,
    /// The last configuration that gave the account another cell, if any has. Unlike the move of a
    /// region, such an edit hands over no list of open conversations.
    pub reassigned_in: Option<RoutingConfigVersion>,
}

impl ControlState {
    /// Returns the cells that have served an account, starting with the latest.
    pub fn account_cells(&self, account: &AccountId) -> &[CellId] {
        self.accounts.get(account).map_or(&[], |history| &history.cells)
    }

    /// Returns the residency of every account. One that was removed keeps its last.
    pub fn residencies(&self) -> BTreeMap<AccountId, Residency> {
        let last = self.accounts.iter().map(|(id, history)| (id, &history.residency));
        let active = self.routing_configs.last().into_iter();
        let accounts = active.flat_map(|stored| &stored.config.channel_accounts);
        let all = last.chain(accounts.map(|(id, account)| (id, &account.residency)));
        all.map(|(id, residency)| (id.clone(), residency.clone())).collect()
    }

    /// Gives a history to the configured accounts that lack one, as in a snapshot that was written
    /// without histories. Any cell may have served them.
    pub(crate) fn assume_missing_histories(&mut self) {
        let Some(active) = self.routing_configs.last() else {
            return;
        };
        for (account, config) in &active.config.channel_accounts {
            self.accounts.entry(account.clone()).or_insert_with(|| AccountHistory {
                cells: self.cells.keys().copied().collect(),
                residency: config.residency.clone(),
                reassigned_in: None,
            });
        }
    }

    /// Returns the cells in which to look for an account's data, starting with the latest. Without a
    /// history, as on a replica that has yet to learn of the account, these are all running cells.
    pub fn cells_to_search(&self, account: &str) -> Vec<CellId> {
        let known = AccountId::new(account).map(|account| self.account_cells(&account));
        let mut cells = known.unwrap_or_default().to_vec();
        if cells.is_empty() {
            cells.extend(self.cells.iter().filter(|(_, cell)| cell.running).map(|(id, _)| *id));
        }
        cells
    }

    /// Brings the histories up to date after a change to the state. `earlier_version` is the version
    /// of the routing configuration before that change.
    pub(crate) fn record_account_cells(&mut self, earlier_version: RoutingConfigVersion) {
        for history in self.accounts.values_mut() {
            history.cells.retain(|cell| self.cells.contains_key(cell));
        }
        let Some(active) = self.routing_configs.last().cloned() else {
            return;
        };
        for (account, config) in &active.config.channel_accounts {
            // All buckets of a region move together.
            let home = self.home_of_bucket(&active.config, account, Bucket::FIRST);
            let history = self.accounts.entry(account.clone()).or_default();
            history.residency = config.residency.clone();
            let Some(home) = home.ok().filter(|home| history.cells.first() != Some(home)) else {
                continue;
            };
            if active.version != earlier_version && !history.cells.is_empty() {
                history.reassigned_in = Some(active.version);
            }
            history.cells.retain(|cell| *cell != home);
            history.cells.insert(0, home);
        }
    }
}
