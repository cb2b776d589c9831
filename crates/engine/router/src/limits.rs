//! Keeps each agent's limits and earned skills in the ACD equal to their plan.
//!
//! The ACD has no calendar, so this module also ends a concurrency cap when it is due and starts each
//! day of a daily load limit. `plans` reads the records, and `acd::agent::limits` enforces the result.

use std::collections::BTreeMap;

use acd::agent::limits::{Limits, SetLimits};
use opening_hours::Zone;
use proto_internal::store::v1::AgentDevelopment;
use types::ids::{SiteId, SkillId};
use types::routing_config::{Level, RoutingConfig};

use crate::step::RouterInputs;

/// Interval between checks, in milliseconds.
const CHECK_INTERVAL_MS: u64 = 1_000;
/// Maximum number of changes proposed per check.
const CHANGES_MAX: usize = 64;

/// Compares the agents' limits with their plans.
#[derive(Debug, Default)]
pub(crate) struct LimitTracker {
    next_check_ms: u64,
}

impl LimitTracker {
    /// Returns the changes to propose.
    pub(crate) fn poll(&mut self, inputs: &RouterInputs<'_>) -> Vec<SetLimits> {
        let (state, wall_ms) = (inputs.state, inputs.wall_ms);
        let (Some(config), Some(plans)) = (state.routing_config(), inputs.plans) else {
            return Vec::new();
        };
        if inputs.now_ms < self.next_check_ms {
            return Vec::new();
        }
        self.next_check_ms = inputs.now_ms.saturating_add(CHECK_INTERVAL_MS);
        let mut days = BTreeMap::new();
        let changes = state.agents().filter_map(|agent| {
            let site = &agent.profile.site;
            let today = || *days.entry(site).or_insert_with(|| day(config, site, wall_ms));
            let plan = plans.development(&agent.name);
            let limits = plan.map_or_else(Limits::default, |plan| limits(plan, wall_ms, today));
            (!agent.has_limits(&limits)).then(|| SetLimits { agent: agent.name.clone(), limits })
        });
        changes.take(CHANGES_MAX).collect()
    }
}

fn limits(plan: &AgentDevelopment, wall_ms: u64, today: impl FnOnce() -> u32) -> Limits {
    let until_ms = plan.concurrent_until_wall_ms;
    let is_capped = plan.concurrent_max > 0 && (until_ms == 0 || wall_ms < until_ms);
    let daily_max = (plan.daily_max > 0).then_some(plan.daily_max);
    let skills = plan.skills.iter().filter_map(|earned| {
        let level = u8::try_from(earned.level).ok()?;
        let skill = SkillId::new(&earned.skill).ok()?;
        (1..=5).contains(&level).then_some((skill, Level(level)))
    });
    Limits {
        concurrent_max: is_capped.then_some(plan.concurrent_max),
        daily_max,
        day: daily_max.map_or(0, |_| today()),
        skills: skills.collect(),
    }
}

/// Returns the date at a site as the number `YYYYMMDD`. An unknown time zone counts as UTC.
fn day(config: &RoutingConfig, site: &SiteId, wall_ms: u64) -> u32 {
    let name = config.sites.get(site).map_or("UTC", |site| &site.time_zone);
    let zone = Zone::named(name).or_else(|_| Zone::named("UTC"));
    zone.map_or(0, |zone| {
        let local = zone.local(wall_ms);
        let year = u32::from(local.year.unsigned_abs());
        year * 10_000 + u32::from(local.month) * 100 + u32::from(local.day)
    })
}
