//! Validates the data residency of channel accounts: the sites must exist, be enough for a cell's
//! voters, and have eligible agents.
//!
//! A valid account can be stored and served within its allowed sites. The topology's own
//! `residency` module checks where the cluster currently stores the data.

use std::collections::BTreeMap;

use super::reach::Reach;
use super::{Faults, PlanPath, PlanProblem};
use crate::control::placement::VOTING_SITES_MIN;
use crate::ids::SiteId;
use crate::plan::{AccountPlan, FloorPlan, Residency};

pub(super) fn check(plan: &FloorPlan, reach: &Reach<'_>, faults: &mut Faults) {
    let mut common = BTreeMap::<&SiteId, Residency>::new();
    for (id, account) in &plan.accounts {
        if account.residency.is_anywhere() {
            continue;
        }
        let path = PlanPath::keys(["channel_account", id.as_str(), "residency"]);
        check_account((plan, reach), &path, account, faults);
        // All channel accounts of a site share one cell.
        let common = common.entry(&account.site).or_default();
        let before = common.clone();
        *common = before.and(&account.residency);
        let (count, least) = (common.sites().count(), VOTING_SITES_MIN);
        let alone = account.residency.sites().count();
        if !before.is_anywhere() && count < least && alone >= least {
            let site = account.site.to_string();
            faults.add(path, PlanProblem::ResidenciesApart { site, count, least });
        }
    }
}

fn check_account(
    (plan, reach): (&FloorPlan, &Reach<'_>),
    path: &PlanPath,
    account: &AccountPlan,
    faults: &mut Faults,
) {
    let residency = &account.residency;
    for site in residency.sites() {
        let known = plan.sites.keys().map(SiteId::as_str);
        faults.require_known(path.clone(), ("site", site.as_str()), known);
    }
    let (count, least) = (residency.sites().count(), VOTING_SITES_MIN);
    if count < least {
        let problem = PlanProblem::ResidencyTooSmall { count, least };
        faults.add(path.clone(), problem);
    }
    if !residency.allows(&account.site) {
        let site = account.site.to_string();
        faults.add(path.clone(), PlanProblem::ResidencyWithoutHome { site });
    }
    for queue in reach.queues(account) {
        let Some(rules) = plan.queues.get(queue) else {
            continue;
        };
        let mut able = plan
            .agents
            .values()
            .filter(|agent| rules.is_served_by(agent));
        // A queue without any eligible agent is reported separately.
        let has_any = able.clone().next().is_some();
        if has_any && !able.any(|agent| residency.allows(&agent.site)) {
            let problem = PlanProblem::NobodyWithin {
                queue: queue.to_string(),
                residency: residency.clone(),
            };
            faults.add(path.clone(), problem);
        }
    }
}
