//! Builds the routing configuration for a synthetic scenario.
//!
//! Every agent gets the scenario's capacity. Timers are effectively disabled, so that only
//! simulated participants end conversations.

use std::collections::{BTreeMap, BTreeSet};

use domain::plan::{
    AccountPlan, AgentPlan, ChannelPlan, FloorPlan, FloorPolicy, Level, Pool, QueuePlan,
    Requirement, SitePlan, Strategy, Timers, WrapUpMode,
};

use super::{SITES, Site, name};
use crate::people::People;
use crate::profile::DAY_MS;
use crate::reference::Serves;

/// A timeout longer than any run.
const NEVER_MS: u64 = 3_650 * DAY_MS;

/// Returns the routing configuration for a workload and its eligibility rules.
pub(crate) fn plan(people: &People, serves: &Serves) -> FloorPlan {
    let chat = ChannelPlan {
        cost: 1,
        gone_ms: NEVER_MS,
        gone_our_fault_ms: NEVER_MS,
        ..ChannelPlan::WEB
    };
    let agents = people.agents.iter().zip(&serves.agents);
    let agents = agents.map(|(agent, spoken)| {
        let spoken = spoken
            .iter()
            .map(|at| (name(SITES[*at].language), Level(5)));
        let profile = AgentPlan {
            display_name: agent.name.to_string(),
            site: agent.site.clone(),
            capacity: serves.slots as u32,
            skills: BTreeMap::new(),
            languages: spoken.collect(),
            count_max: BTreeMap::new(),
            team: String::new(),
            tier: 1,
            pool: Pool::Floor,
            tags: BTreeSet::new(),
            shift: None,
        };
        (agent.name.clone(), profile)
    });
    let sites = SITES.iter();
    FloorPlan {
        tenant: name("default"),
        sites: sites
            .clone()
            .map(|site| (name(site.name), site.plan()))
            .collect(),
        skills: BTreeMap::new(),
        languages: sites
            .clone()
            .map(|site| (name(site.language), site.language.to_owned()))
            .collect(),
        channels: BTreeMap::from([(name("web"), chat)]),
        accounts: sites
            .clone()
            .map(|site| (name(site.name), site.account()))
            .collect(),
        attributes: BTreeMap::new(),
        intents: BTreeMap::new(),
        intake: Vec::new(),
        hours: BTreeMap::new(),
        queues: sites
            .map(|site| (name(site.language), queue(site.language)))
            .collect(),
        agents: agents.collect(),
        policy: FloorPolicy {
            customer_commands_max: 0,
            ..FloorPolicy::default()
        },
    }
}

fn queue(language: &str) -> QueuePlan {
    QueuePlan {
        requires: vec![Requirement::Language(name(language), Level(3))],
        strategy: Strategy::LeastLoad,
        waiting_max: 1_000_000,
        wrap_up: WrapUpMode::Mandatory,
        timers: Timers {
            first_reply_warn_ms: NEVER_MS,
            first_reply_reclaim_ms: NEVER_MS,
            silent_warn_ms: NEVER_MS,
            silent_hold_ms: NEVER_MS,
            ..Timers::default()
        },
        ..QueuePlan::default()
    }
}

impl Site {
    fn plan(&self) -> SitePlan {
        SitePlan {
            display_name: self.name.to_owned(),
            time_zone: self.time_zone.to_owned(),
            outsourced_max: None,
            outsourced_per_hour: None,
        }
    }

    fn account(&self) -> AccountPlan {
        AccountPlan {
            channel: name("web"),
            site: name(self.name),
            queue: name(self.language),
            boost_ms: 0,
            residency: domain::plan::Residency::default(),
        }
    }
}
