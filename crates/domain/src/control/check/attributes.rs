//! Validates sites and agent profiles: references, levels and capacities.
//!
//! A valid agent has capacity for at least one conversation. `queues` checks that each queue has
//! eligible agents.

use super::{Faults, LABEL_BYTES_MAX, PlanPath, PlanProblem, UNITS_MAX};
use crate::ids::{HoursId, LanguageId, SiteId, SkillId};
use crate::plan::{AgentPlan, FloorPlan, LEVEL_MAX, Level, TIER_MAX};

/// Maximum length of a time zone name, in bytes. The longest name in the tz database has 32.
const TIME_ZONE_BYTES_MAX: usize = 64;

/// Maximum number of tags per agent.
const TAGS_MAX: u64 = 32;

pub(super) fn check(plan: &FloorPlan, faults: &mut Faults) {
    for (id, site) in &plan.sites {
        let path = PlanPath::keys(["site", id.as_str()]);
        faults.require_text(path.key("name"), &site.display_name, (1, LABEL_BYTES_MAX));
        if !has_time_zone_form(&site.time_zone) {
            let problem = PlanProblem::BadTimeZone {
                zone: site.time_zone.clone(),
            };
            faults.add(path.key("time_zone"), problem);
        }
        for (key, limit) in [
            ("outsourced_max", site.outsourced_max),
            ("outsourced_per_hour", site.outsourced_per_hour),
        ] {
            if let Some(count) = limit {
                faults.require_range(path.key(key), count.into(), (1, u32::MAX.into()));
            }
        }
    }
    for (id, agent) in &plan.agents {
        check_agent(plan, &PlanPath::keys(["agent", id.as_str()]), agent, faults);
    }
}

fn check_agent(plan: &FloorPlan, path: &PlanPath, agent: &AgentPlan, faults: &mut Faults) {
    faults.require_text(path.key("name"), &agent.display_name, (1, LABEL_BYTES_MAX));
    faults.require_text(path.key("team"), &agent.team, (0, LABEL_BYTES_MAX));
    let site = ("site", agent.site.as_str());
    faults.require_known(
        path.key("site"),
        site,
        plan.sites.keys().map(SiteId::as_str),
    );
    if let Some(shift) = &agent.shift {
        let known = plan.hours.keys().map(HoursId::as_str);
        faults.require_known(path.key("shift"), ("hours", shift.as_str()), known);
    }
    for (skill, level) in &agent.skills {
        let place = path.key("skills").key(skill.as_str());
        require_skill(plan, (&place, skill, *level), faults);
    }
    for (language, level) in &agent.languages {
        let place = path.key("languages").key(language.as_str());
        require_language(plan, (&place, language, *level), faults);
    }
    for (channel, count) in &agent.count_max {
        let place = path.key("count_max").key(channel.as_str());
        let known = plan.channels.keys().map(crate::ids::ChannelId::as_str);
        faults.require_known(place.clone(), ("channel", channel.as_str()), known);
        faults.require_range(place, (*count).into(), (0, UNITS_MAX.into()));
    }
    faults.require_range(path.key("tier"), agent.tier.into(), (1, TIER_MAX.into()));
    let tags = path.key("tags");
    faults.require_range(tags.clone(), agent.tags.len() as u64, (0, TAGS_MAX));
    for tag in &agent.tags {
        faults.require_text(tags.clone(), tag, (1, LABEL_BYTES_MAX));
    }
    check_capacity(plan, path, agent, faults);
}

fn check_capacity(plan: &FloorPlan, path: &PlanPath, agent: &AgentPlan, faults: &mut Faults) {
    let path = path.key("capacity");
    faults.require_range(path.clone(), agent.capacity.into(), (1, UNITS_MAX.into()));
    let costs = plan
        .channels
        .iter()
        .filter(|(id, _)| agent.count_max.get(*id) != Some(&0));
    let Some(cheapest) = costs.map(|(_, channel)| channel.cost).min() else {
        return;
    };
    if agent.capacity < cheapest {
        faults.add(
            path,
            PlanProblem::CapacityServesNothing {
                capacity: agent.capacity,
                cheapest,
            },
        );
    }
}

pub(super) fn require_skill(
    plan: &FloorPlan,
    (path, skill, level): (&PlanPath, &SkillId, Level),
    faults: &mut Faults,
) {
    faults.require_known(
        path.clone(),
        ("skill", skill.as_str()),
        plan.skills.keys().map(SkillId::as_str),
    );
    require_level(path, level, faults);
}

pub(super) fn require_language(
    plan: &FloorPlan,
    (path, language, level): (&PlanPath, &LanguageId, Level),
    faults: &mut Faults,
) {
    let known = plan.languages.keys().map(LanguageId::as_str);
    faults.require_known(path.clone(), ("language", language.as_str()), known);
    require_level(path, level, faults);
}

fn require_level(path: &PlanPath, level: Level, faults: &mut Faults) {
    if !(1..=LEVEL_MAX.0).contains(&level.0) {
        faults.add(
            path.clone(),
            PlanProblem::LevelOutOfRange { level: level.0 },
        );
    }
}

/// Returns true if `zone` has the form of `Europe/Berlin` or `UTC`. Code with access to the tz
/// database checks that the zone exists.
fn has_time_zone_form(zone: &str) -> bool {
    let part = |part: &str| {
        part.starts_with(|first: char| first.is_ascii_alphabetic())
            && part
                .chars()
                .all(|letter| letter.is_ascii_alphanumeric() || "_-+".contains(letter))
    };
    zone.len() <= TIME_ZONE_BYTES_MAX
        && (zone == "UTC" || zone.contains('/'))
        && zone.split('/').all(part)
}
