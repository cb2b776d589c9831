//! Validates the data residency of channel accounts: the sites must exist, be enough for a cell's
//! voters, and have eligible agents.
//!
//! A valid account can be stored and served within its allowed sites. The topology's own
//! `residency` module checks where the cluster currently stores the data.

use std::collections::BTreeMap;

use super::reachability::ReachableQueues;
use super::{ErrorCollector, RoutingKeyPath, ValidationProblem};
use crate::placement::VOTING_SITES_MIN;
use types::ids::SiteId;
use types::routing_config::{ChannelAccountConfig, Residency, RoutingConfig};

pub(super) fn check(
    config: &RoutingConfig,
    reach: &ReachableQueues<'_>,
    errors: &mut ErrorCollector,
) {
    let mut common = BTreeMap::<&SiteId, Residency>::new();
    for (id, account) in &config.channel_accounts {
        if account.residency.is_anywhere() {
            continue;
        }
        let path = RoutingKeyPath::keys(["channel_account", id.as_str(), "residency"]);
        check_account(config, reach, &path, account, errors);
        // All channel accounts of a site share one cell.
        let common = common.entry(&account.site).or_default();
        let before = common.clone();
        *common = before.intersect(&account.residency);
        let (count, least) = (common.sites().count(), VOTING_SITES_MIN);
        let own_count = account.residency.sites().count();
        if !before.is_anywhere() && count < least && own_count >= least {
            let site = account.site.to_string();
            errors.add(path, ValidationProblem::ResidencyOverlapTooSmall { site, count, least });
        }
    }
}

fn check_account(
    config: &RoutingConfig,
    reach: &ReachableQueues<'_>,
    path: &RoutingKeyPath,
    account: &ChannelAccountConfig,
    errors: &mut ErrorCollector,
) {
    let residency = &account.residency;
    for site in residency.sites() {
        let known = config.sites.keys().map(SiteId::as_str);
        errors.require_known(path.clone(), "site", site.as_str(), known);
    }
    let (count, least) = (residency.sites().count(), VOTING_SITES_MIN);
    if count < least {
        let problem = ValidationProblem::ResidencyTooSmall { count, least };
        errors.add(path.clone(), problem);
    }
    if !residency.allows(&account.site) {
        let site = account.site.to_string();
        errors.add(path.clone(), ValidationProblem::ResidencyWithoutHome { site });
    }
    for queue in reach.queues(account) {
        let Some(rules) = config.queues.get(queue) else {
            continue;
        };
        let mut eligible = config.eligible_agents(rules);
        // A queue without any eligible agent is reported separately.
        let has_any = eligible.clone().next().is_some();
        if has_any && !eligible.any(|agent| residency.allows(&agent.site)) {
            let problem = ValidationProblem::NoAgentWithinResidency {
                queue: queue.to_string(),
                residency: residency.clone(),
            };
            errors.add(path.clone(), problem);
        }
    }
}
