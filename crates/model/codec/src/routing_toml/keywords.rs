//! The keywords for enum values in `routing.toml`.
//!
//! The parser and the renderer share these tables, so they cannot disagree.

use types::routing_config::{
    AttributeType, Distribution, OnAgentLost, Priority, ServiceLevelDefinition, StickyCondition,
    Strategy, WhenIsolated, WrapUpMode,
};

/// The keywords for a queue's priority.
pub const PRIORITY: &[(&str, Priority)] = &[
    ("urgent", Priority::Urgent),
    ("high", Priority::High),
    ("normal", Priority::Normal),
    ("low", Priority::Low),
];

pub(super) const ATTRIBUTE_TYPE: &[(&str, AttributeType)] = &[
    ("number", AttributeType::Number),
    ("flag", AttributeType::Flag),
    ("text", AttributeType::Text),
];

/// The keywords for a queue's strategy.
pub const STRATEGY: &[(&str, Strategy)] = &[
    ("longest-idle", Strategy::LongestIdle),
    ("least-load", Strategy::LeastLoad),
    ("round-robin", Strategy::RoundRobin),
    ("best-skill", Strategy::BestSkill),
    ("tier-order", Strategy::TierOrder),
    ("weighted", Strategy::Weighted),
];

pub(super) const STICKY_CONDITION: &[(&str, StickyCondition)] = &[
    ("free", StickyCondition::Free),
    ("ready", StickyCondition::Ready),
    ("logged-in", StickyCondition::LoggedIn),
];

pub(super) const ON_AGENT_LOST: &[(&str, OnAgentLost)] = &[
    ("hold", OnAgentLost::Hold),
    ("requeue", OnAgentLost::Requeue),
    ("notify", OnAgentLost::Notify),
];

/// The keywords for a queue's distribution.
pub const DISTRIBUTION: &[(&str, Distribution)] =
    &[("push", Distribution::Push), ("pick", Distribution::Pick), ("both", Distribution::Both)];

pub(super) const WHEN_ISOLATED: &[(&str, WhenIsolated)] =
    &[("refuse", WhenIsolated::Refuse), ("spool", WhenIsolated::Spool)];

/// The keywords for a queue's wrap-up mode.
pub const WRAP_UP: &[(&str, WrapUpMode)] = &[
    ("optional", WrapUpMode::Optional),
    ("mandatory", WrapUpMode::Mandatory),
    ("time-boxed", WrapUpMode::TimeBoxed),
    ("time-boxed-without-exit", WrapUpMode::TimeBoxedWithoutExit),
    ("on-request", WrapUpMode::OnRequest),
];

pub(super) const SERVICE_LEVEL_DEFINITION: &[(&str, ServiceLevelDefinition)] = &[
    ("early-abandons-positive", ServiceLevelDefinition::EarlyAbandonsPositive),
    ("answered-only", ServiceLevelDefinition::AnsweredOnly),
    ("all-abandons-negative", ServiceLevelDefinition::AllAbandonsNegative),
    ("late-abandons-negative", ServiceLevelDefinition::LateAbandonsNegative),
    ("short-abandons-positive", ServiceLevelDefinition::ShortAbandonsPositive),
    ("short-abandons-excluded", ServiceLevelDefinition::ShortAbandonsExcluded),
];

/// Returns the keyword for `value`.
pub(super) fn keyword_for<T: PartialEq>(keywords: &[(&'static str, T)], value: &T) -> &'static str {
    keywords.iter().find(|(_, known)| known == value).map_or("", |(keyword, _)| *keyword)
}
