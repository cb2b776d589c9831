//! Validates sites and agent profiles: references, levels and capacities.
//!
//! A valid agent has capacity for at least one conversation. `queues` checks that each queue has
//! eligible agents.

use super::{ErrorCollector, LABEL_BYTES_MAX, RoutingKeyPath, UNITS_MAX, ValidationProblem};
use types::ids::{HoursId, LanguageId, SiteId, SkillId};
use types::routing_config::{AgentProfile, LEVEL_MAX, Level, RoutingConfig, TIER_MAX};

/// Maximum length of a time zone name, in bytes. The longest name in the tz database has 32.
const TIME_ZONE_BYTES_MAX: usize = 64;

/// Maximum number of tags per agent.
const TAGS_MAX: u64 = 32;

pub(super) fn check(config: &RoutingConfig, errors: &mut ErrorCollector) {
    for (id, site) in &config.sites {
        let path = RoutingKeyPath::keys(["site", id.as_str()]);
        errors.require_text(path.key("name"), &site.display_name, 1, LABEL_BYTES_MAX);
        if !has_time_zone_form(&site.time_zone) {
            let problem = ValidationProblem::BadTimeZone { zone: site.time_zone.clone() };
            errors.add(path.key("time_zone"), problem);
        }
        for (key, limit) in [
            ("outsourced_max", site.outsourced_max),
            ("outsourced_per_hour", site.outsourced_per_hour),
        ] {
            if let Some(count) = limit {
                errors.require_range(path.key(key), count.into(), 1, u32::MAX.into());
            }
        }
    }
    for (id, agent) in &config.agents {
        check_agent(config, &RoutingKeyPath::keys(["agent", id.as_str()]), agent, errors);
    }
}

fn check_agent(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    agent: &AgentProfile,
    errors: &mut ErrorCollector,
) {
    errors.require_text(path.key("name"), &agent.display_name, 1, LABEL_BYTES_MAX);
    errors.require_text(path.key("team"), &agent.team, 0, LABEL_BYTES_MAX);
    errors.require_known(
        path.key("site"),
        "site",
        agent.site.as_str(),
        config.sites.keys().map(SiteId::as_str),
    );
    if let Some(shift) = &agent.shift {
        let known = config.hours.keys().map(HoursId::as_str);
        errors.require_known(path.key("shift"), "hours", shift.as_str(), known);
    }
    for (skill, level) in &agent.skills {
        let entry_path = path.key("skills").key(skill.as_str());
        require_skill(config, &entry_path, skill, *level, errors);
    }
    for (language, level) in &agent.languages {
        let entry_path = path.key("languages").key(language.as_str());
        require_language(config, &entry_path, language, *level, errors);
    }
    for (channel, count) in &agent.count_max {
        let entry_path = path.key("count_max").key(channel.as_str());
        let known = config.channels.keys().map(types::ids::ChannelId::as_str);
        errors.require_known(entry_path.clone(), "channel", channel.as_str(), known);
        errors.require_range(entry_path, (*count).into(), 0, UNITS_MAX.into());
    }
    errors.require_range(path.key("tier"), agent.tier.into(), 1, TIER_MAX.into());
    let tags = path.key("tags");
    errors.require_range(tags.clone(), agent.tags.len() as u64, 0, TAGS_MAX);
    for tag in &agent.tags {
        errors.require_text(tags.clone(), tag, 1, LABEL_BYTES_MAX);
    }
    check_capacity(config, path, agent, errors);
}

fn check_capacity(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    agent: &AgentProfile,
    errors: &mut ErrorCollector,
) {
    let path = path.key("capacity");
    errors.require_range(path.clone(), agent.capacity.into(), 1, UNITS_MAX.into());
    let costs = config.channels.iter().filter(|(id, _)| agent.count_max.get(*id) != Some(&0));
    let Some(cheapest) = costs.map(|(_, channel)| channel.cost).min() else {
        return;
    };
    if agent.capacity < cheapest {
        errors
            .add(path, ValidationProblem::CapacityTooSmall { capacity: agent.capacity, cheapest });
    }
}

pub(super) fn require_skill(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    skill: &SkillId,
    level: Level,
    errors: &mut ErrorCollector,
) {
    if !config.skills.contains_key(skill) {
        let known = config.skills.keys().map(SkillId::as_str);
        errors.require_known(path.clone(), "skill", skill.as_str(), known);
    }
    require_level(path, level, errors);
}

pub(super) fn require_language(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    language: &LanguageId,
    level: Level,
    errors: &mut ErrorCollector,
) {
    let known = config.languages.keys().map(LanguageId::as_str);
    errors.require_known(path.clone(), "language", language.as_str(), known);
    require_level(path, level, errors);
}

fn require_level(path: &RoutingKeyPath, level: Level, errors: &mut ErrorCollector) {
    if !(1..=LEVEL_MAX.0).contains(&level.0) {
        errors.add(path.clone(), ValidationProblem::LevelOutOfRange { level: level.0 });
    }
}

/// Returns true if `zone` has the form of `Europe/Berlin` or `UTC`. Code with access to the tz
/// database checks that the zone exists.
fn has_time_zone_form(zone: &str) -> bool {
    let part = |part: &str| {
        part.starts_with(|first: char| first.is_ascii_alphabetic())
            && part.chars().all(|letter| letter.is_ascii_alphanumeric() || "_-+".contains(letter))
    };
    zone.len() <= TIME_ZONE_BYTES_MAX
        && (zone == "UTC" || zone.contains('/'))
        && zone.split('/').all(part)
}
