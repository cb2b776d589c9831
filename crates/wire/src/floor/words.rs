//! The keywords for enum values in `routing.toml`.
//!
//! The parser and the renderer share these tables, so they cannot disagree.

use domain::plan::{
    AttributeType, OnAgentLost, ServiceLevelDefinition, StickyIf, Strategy, Urgency, WhenIsolated,
    WrapUpMode,
};

pub(super) const URGENCY: &[(&str, Urgency)] = &[
    ("emergency", Urgency::Emergency),
    ("normal", Urgency::Normal),
    ("background", Urgency::Background),
];

pub(super) const ATTRIBUTE_TYPE: &[(&str, AttributeType)] = &[
    ("number", AttributeType::Number),
    ("flag", AttributeType::Flag),
    ("text", AttributeType::Text),
];

pub(super) const STRATEGY: &[(&str, Strategy)] = &[
    ("longest-idle", Strategy::LongestIdle),
    ("least-load", Strategy::LeastLoad),
    ("round-robin", Strategy::RoundRobin),
    ("best-skill", Strategy::BestSkill),
    ("tier-order", Strategy::TierOrder),
    ("weighted", Strategy::Weighted),
];

pub(super) const STICKY_IF: &[(&str, StickyIf)] = &[
    ("free", StickyIf::Free),
    ("ready", StickyIf::Ready),
    ("logged-in", StickyIf::LoggedIn),
];

pub(super) const ON_AGENT_LOST: &[(&str, OnAgentLost)] = &[
    ("hold", OnAgentLost::Hold),
    ("requeue", OnAgentLost::Requeue),
    ("notify", OnAgentLost::Notify),
];

pub(super) const WHEN_ISOLATED: &[(&str, WhenIsolated)] = &[
    ("refuse", WhenIsolated::Refuse),
    ("spool", WhenIsolated::Store),
];

pub(super) const WRAP_UP: &[(&str, WrapUpMode)] = &[
    ("optional", WrapUpMode::Optional),
    ("mandatory", WrapUpMode::Mandatory),
    ("time-boxed", WrapUpMode::TimeBoxed),
    ("time-boxed-without-exit", WrapUpMode::TimeBoxedWithoutExit),
    ("on-request", WrapUpMode::OnRequest),
];

pub(super) const DEFINITION: &[(&str, ServiceLevelDefinition)] = &[
    (
        "early-abandons-positive",
        ServiceLevelDefinition::AbandonedInCount,
    ),
    ("answered-only", ServiceLevelDefinition::AnsweredOnly),
    (
        "all-abandons-negative",
        ServiceLevelDefinition::AllAbandonedAgainst,
    ),
    (
        "late-abandons-negative",
        ServiceLevelDefinition::LateAbandonedAgainst,
    ),
    (
        "short-abandons-positive",
        ServiceLevelDefinition::ShortAbandonedFor,
    ),
    (
        "short-abandons-excluded",
        ServiceLevelDefinition::ShortAbandonedOut,
    ),
];

/// Returns the keyword for `value`.
pub(super) fn word_of<T: PartialEq>(words: &[(&'static str, T)], value: &T) -> &'static str {
    words
        .iter()
        .find(|(_, known)| known == value)
        .map_or("", |(word, _)| *word)
}
