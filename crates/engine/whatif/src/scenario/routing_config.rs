//! Builds the routing configuration for a synthetic scenario.
//!
//! Every agent gets the scenario's capacity. Timers are effectively disabled, so that only
//! simulated participants end conversations.

use std::collections::{BTreeMap, BTreeSet};

use types::routing_config::{
    AgentProfile, ChannelAccountConfig, ChannelConfig, Level, Pool, QueueConfig, QueueTimers,
    Requirement, RoutingConfig, RoutingPolicy, SiteRoutingConfig, Strategy, WrapUpMode,
};
use types::time_units::DAY_MS;

use super::{Eligibility, SITES, ScenarioSite, name};
use crate::workload::Workload;

/// A timeout longer than any run.
const NEVER_MS: u64 = 3_650 * DAY_MS;

/// Returns the routing configuration for a workload and its eligibility rules.
pub(crate) fn build_routing_config(
    workload: &Workload,
    eligibility: &Eligibility,
) -> RoutingConfig {
    let chat = ChannelConfig {
        cost: 1,
        abandon_timeout_ms: NEVER_MS,
        abandon_timeout_outage_ms: NEVER_MS,
        ..ChannelConfig::WEB
    };
    let agents = workload.agents.iter().zip(&eligibility.agents);
    let agents = agents.map(|(agent, spoken)| {
        let spoken = spoken.iter().map(|at| (name(SITES[*at].language), Level(5)));
        let profile = AgentProfile {
            display_name: agent.name.to_string(),
            site: agent.site.clone(),
            capacity: eligibility.slots as u32,
            skills: BTreeMap::new(),
            languages: spoken.collect(),
            count_max: BTreeMap::new(),
            team: String::new(),
            tier: 1,
            pool: Pool::Frontline,
            tags: BTreeSet::new(),
            shift: None,
        };
        (agent.name.clone(), profile)
    });
    let sites = SITES.iter();
    RoutingConfig {
        tenant: name("default"),
        former_sites: BTreeMap::new(),
        sites: sites.clone().map(|site| (name(site.name), site.site_config())).collect(),
        skills: BTreeMap::new(),
        languages: sites
            .clone()
            .map(|site| (name(site.language), site.language.to_owned()))
            .collect(),
        channels: BTreeMap::from([(name("web"), chat)]),
        channel_accounts: sites
            .clone()
            .map(|site| (name(site.name), site.account_config()))
            .collect(),
        attributes: BTreeMap::new(),
        intents: BTreeMap::new(),
        intake: Vec::new(),
        hours: BTreeMap::new(),
        queues: sites.map(|site| (name(site.language), queue(site.language))).collect(),
        agents: agents.collect(),
        policy: RoutingPolicy { customer_commands_max: 0, ..RoutingPolicy::default() },
    }
}

fn queue(language: &str) -> QueueConfig {
    QueueConfig {
        requires: vec![Requirement::Language(name(language), Level(3))],
        strategy: Strategy::LeastLoad,
        waiting_max: 1_000_000,
        wrap_up: WrapUpMode::Mandatory,
        timers: QueueTimers {
            first_reply_warn_ms: NEVER_MS,
            first_reply_reclaim_ms: NEVER_MS,
            customer_idle_warning_ms: NEVER_MS,
            customer_idle_hold_ms: NEVER_MS,
            ..QueueTimers::default()
        },
        ..QueueConfig::default()
    }
}

impl ScenarioSite {
    fn site_config(&self) -> SiteRoutingConfig {
        SiteRoutingConfig {
            display_name: self.name.to_owned(),
            time_zone: self.time_zone.to_owned(),
            outsourced_max: None,
            outsourced_per_hour: None,
        }
    }

    fn account_config(&self) -> ChannelAccountConfig {
        ChannelAccountConfig {
            channel: name("web"),
            site: name(self.name),
            queue: name(self.language),
            boost_ms: 0,
            residency: types::routing_config::Residency::default(),
        }
    }
}
