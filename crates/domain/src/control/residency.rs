//! Data residency for cells: customer data is stored only at the sites that its channel account
//! allows.
//!
//! Invariant: a cell that serves a restricted account never gets a voter at another site, however
//! few allowed sites remain. If no cell satisfies the restriction, the account's customers cannot
//! start conversations. `validate` checks the restrictions themselves, and the `acd` crate
//! restricts which agents serve these customers.

use std::collections::BTreeSet;

use super::check::{PlanFault, PlanPath, PlanProblem};
use super::placement::{VOTING_SITES_MIN, cell_members};
use super::reply::ControlRefusal;
use super::state::{Cell, ControlParts};
use crate::ids::{AccountId, CellId, SiteId};
use crate::plan::{FloorPlan, Residency};

impl Cell {
    /// Returns true if `residency` allows the sites of all of the cell's voters.
    pub(super) fn is_within(&self, residency: &Residency) -> bool {
        self.members.keys().all(|site| residency.allows(site))
    }
}

impl ControlParts {
    /// Returns the sites where a cell may have voters: the intersection of the residencies of all
    /// accounts that use or have used the cell. An account whose residency the cell already
    /// violates has no customers there and is ignored.
    pub fn residency_of(&self, id: CellId) -> Residency {
        let Some((cell, stored)) = self.cells.get(&id).zip(self.plans.last()) else {
            return Residency::default();
        };
        let accounts = stored.plan.accounts.iter();
        let bound = accounts.filter(|(_, found)| !found.residency.is_anywhere());
        let here = bound.filter(|(account, found)| {
            found.site == cell.home || self.cells_of(account, &stored.plan).contains(&id)
        });
        // The cell still stores the data of accounts that were removed from the configuration.
        let left = self.left_behind.get(&id).into_iter().flatten();
        let gone = left.filter(|account| !stored.plan.accounts.contains_key(*account));
        let gone = gone.filter_map(|account| {
            let mut plans = self.plans.iter().rev();
            plans.find_map(|stored| stored.plan.accounts.get(account))
        });
        let bounds = here.map(|(_, found)| found).chain(gone);
        let bounds = bounds.map(|found| &found.residency);
        let bounds = bounds.filter(|residency| cell.is_within(residency));
        bounds.fold(Residency::default(), |all, one| all.and(one))
    }

    /// Returns the sites where a future cell of `home` may have voters.
    pub fn residency_at(&self, home: &SiteId) -> Residency {
        let accounts = self.plans.last().into_iter();
        let accounts = accounts.flat_map(|stored| stored.plan.accounts.values());
        let here = accounts.filter(|account| account.site == *home);
        here.fold(Residency::default(), |all, one| all.and(&one.residency))
    }

    /// Returns the cell in which an account's conversations start under `plan`, and the cells in
    /// which they started before.
    fn cells_of(&self, account: &AccountId, plan: &FloorPlan) -> BTreeSet<CellId> {
        let found = plan.accounts.get(account);
        let now = found.and_then(|found| self.cell_for(&found.site));
        let before = self.left_behind.iter();
        let before = before.filter(|(_, accounts)| accounts.contains(account));
        before.map(|(cell, _)| *cell).chain(now).collect()
    }

    /// Returns the residency restrictions in `plan` that the current placement violates, each with
    /// a suggested fix. Unchanged accounts are skipped, so that the loss of a cell does not block
    /// unrelated changes.
    pub fn misplaced(&self, plan: &FloorPlan) -> Vec<PlanFault> {
        let in_force = self.plans.last().map(|stored| &stored.plan.accounts);
        let accounts = plan.accounts.iter().filter(|(account, found)| {
            let was = in_force.and_then(|accounts| accounts.get(*account));
            was.is_none_or(|was| (&was.site, &was.residency) != (&found.site, &found.residency))
        });
        let bound = accounts.filter(|(_, found)| !found.residency.is_anywhere());
        let faults = bound.filter_map(|(account, found)| {
            let mut cells = self.cells_of(account, plan);
            // Existing data is in the cell of the account's previous site.
            if let Some(stored) = self.plans.last() {
                cells.extend(self.cells_of(account, &stored.plan));
            }
            let votes = cells.iter().flat_map(|id| {
                let cell = self.cells.get(id);
                let members = cell.into_iter().flat_map(|cell| cell.members.keys());
                let staged = self.layouts.votes().get(id).filter(|_| cell.is_some());
                let sites = members.chain(staged.into_iter().flatten());
                sites.map(move |site| (*id, site))
            });
            let mut outside = votes.filter(|(_, site)| !found.residency.allows(site));
            let (cell, site) = outside.next()?;
            Some(PlanFault {
                path: PlanPath::keys(["channel_account", account.as_str(), "residency"]),
                problem: PlanProblem::KeptOutside {
                    cell: self.cell_name(cell),
                    site: site.to_string(),
                    next: self.to_move_there(cell, &found.residency),
                },
                suggestion: None,
            })
        });
        faults.collect()
    }

    /// Returns instructions for moving a cell's voters to sites that `residency` allows.
    fn to_move_there(&self, id: CellId, residency: &Residency) -> String {
        let there = cell_members(self);
        let home = self.cells.get(&id).map(|cell| &cell.home);
        let mut sites: Vec<&SiteId> = residency
            .sites()
            .filter(|site| there.contains_key(*site))
            .collect();
        // Sort the home site first so that it remains a voter site.
        sites.sort_by_key(|site| Some(*site) != home);
        let can_stay = home.is_none_or(|home| residency.allows(home));
        match (can_stay, sites.get(..VOTING_SITES_MIN)) {
            (true, Some(sites)) => {
                let name = self.cell_name(id);
                let sites: Vec<&str> = sites.iter().map(|site| site.as_str()).collect();
                let sites = sites.join(" --site ");
                format!(
                    "run `antiphon layout assign {name} --site {sites}` and `antiphon layout \
                     apply`, then retry after the cell has moved"
                )
            }
            (true, None) => format!(
                "only {} of the allowed sites have nodes, but {VOTING_SITES_MIN} are needed: run \
                 `antiphon join` on a machine at another allowed site",
                sites.len()
            ),
            (false, _) => {
                let lacks = "the channel account's site has no cell of its own yet";
                format!("{lacks}: run `antiphon status` to see what is missing")
            }
        }
    }

    /// Records the cells that restricted accounts have moved away from, because those cells still
    /// store the accounts' data.
    pub(super) fn keep_left_behind(&mut self, before: &Self) {
        if let Some(stored) = before.plans.last() {
            let accounts = stored.plan.accounts.iter();
            for (account, found) in accounts.filter(|(_, found)| !found.residency.is_anywhere()) {
                let from = before.buckets.cell_of_region(&found.site);
                let Some(from) = from.filter(|from| !self.begin_in(account, *from)) else {
                    continue;
                };
                let cell = before.cells.get(&from);
                if cell.is_some_and(|cell| cell.running && cell.is_within(&found.residency)) {
                    let left = self.left_behind.entry(from).or_default();
                    left.insert(account.clone());
                }
            }
        }
        let (cells, plans) = (&self.cells, &self.plans);
        self.left_behind.retain(|cell, accounts| {
            accounts.retain(|account| {
                let mut kept = plans.iter();
                kept.any(|stored| stored.plan.accounts.contains_key(account))
            });
            cells.contains_key(cell) && !accounts.is_empty()
        });
    }

    /// Returns true if the account's conversations currently start in `cell`.
    fn begin_in(&self, account: &AccountId, cell: CellId) -> bool {
        let stored = self.plans.last();
        let found = stored.and_then(|stored| stored.plan.accounts.get(account));
        found.is_some_and(|found| self.buckets.cell_of_region(&found.site) == Some(cell))
    }

    /// Returns the accounts whose customers cannot start conversations because their cell violates
    /// their residency.
    pub fn without_home(&self) -> impl Iterator<Item = (&AccountId, &Residency)> {
        let accounts = self.plans.last().into_iter();
        let accounts = accounts.flat_map(|stored| &stored.plan.accounts);
        let lost = accounts.filter(|(_, found)| {
            let cell = self
                .cell_for(&found.site)
                .and_then(|id| self.cells.get(&id));
            cell.is_some_and(|cell| !cell.is_within(&found.residency))
        });
        lost.map(|(account, found)| (account, &found.residency))
    }
}

/// Checks that the cell's residency allows a voter at each of `sites`.
pub(super) fn check_sites<'s>(
    parts: &ControlParts,
    id: CellId,
    sites: impl IntoIterator<Item = &'s SiteId>,
) -> Result<(), ControlRefusal> {
    check_within(&parts.cell_name(id), &parts.residency_of(id), sites)
}

pub(super) fn check_within<'s>(
    cell: &str,
    residency: &Residency,
    sites: impl IntoIterator<Item = &'s SiteId>,
) -> Result<(), ControlRefusal> {
    let mut sites = sites.into_iter();
    match sites.find(|site| !residency.allows(site)) {
        None => Ok(()),
        Some(site) => Err(ControlRefusal::OutsideResidency {
            cell: cell.to_owned(),
            site: site.clone(),
            residency: residency.clone(),
        }),
    }
}
