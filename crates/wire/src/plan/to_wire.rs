//! Encodes a routing configuration into its protobuf form.
//!
//! Maps are written in key order. The reverse conversion is in `from_wire`.

use std::collections::BTreeMap;
use std::fmt::Display;

use ::pb::store::v1 as pb;
use domain::ids::SiteId;
use domain::plan::{
    AgentCost, AgentPlan, AttributePlan, AttributeType, ChannelPlan, FloorPlan, FloorPolicy,
    IntakeRule, Level, OnAgentLost, Pool, QueuePlan, Requirement, ServiceLevel,
    ServiceLevelDefinition, Sticky, StickyIf, Strategy, Timers, Urgency, WhenIsolated, Widening,
    WrapUpMode,
};

use super::{PLAN_FORMAT, residency_to_wire};

pub(crate) fn plan(plan: &FloorPlan) -> pb::FloorPlan {
    pb::FloorPlan {
        format: PLAN_FORMAT,
        tenant: plan.tenant.to_string(),
        sites: rows(&plan.sites, |id, site| pb::SitePlan {
            id,
            display_name: site.display_name.clone(),
            time_zone: site.time_zone.clone(),
            outsourced_max: site.outsourced_max,
            outsourced_per_hour: site.outsourced_per_hour,
        }),
        skills: rows(&plan.skills, |id, text| pb::Label {
            id,
            text: text.clone(),
        }),
        languages: rows(&plan.languages, |id, text| pb::Label {
            id,
            text: text.clone(),
        }),
        channels: rows(&plan.channels, channel),
        accounts: rows(&plan.accounts, |id, account| pb::AccountPlan {
            id,
            channel: account.channel.to_string(),
            site: account.site.to_string(),
            queue: account.queue.to_string(),
            boost_ms: account.boost_ms,
            residency: residency_to_wire(&account.residency),
        }),
        intake: plan.intake.iter().map(rule).collect(),
        attributes: rows(&plan.attributes, attribute),
        intents: rows(&plan.intents, |id, phrases| pb::IntentPhrases {
            id,
            phrases: phrases.clone(),
        }),
        hours: rows(&plan.hours, |id, hours| pb::HoursPlan {
            id,
            time_zone: hours.time_zone.clone(),
            open: hours.open.clone(),
        }),
        queues: rows(&plan.queues, queue),
        agents: rows(&plan.agents, agent),
        policy: Some(policy(&plan.policy)),
    }
}

fn rows<K: Display, V, R>(table: &BTreeMap<K, V>, row: impl Fn(String, &V) -> R) -> Vec<R> {
    table
        .iter()
        .map(|(key, value)| row(key.to_string(), value))
        .collect()
}

fn channel(id: String, channel: &ChannelPlan) -> pb::ChannelPlan {
    pb::ChannelPlan {
        id,
        cost: channel.cost,
        count_max: channel.count_max,
        exclusive: channel.exclusive,
        gone_ms: channel.gone_ms,
        gone_our_fault_ms: channel.gone_our_fault_ms,
        short_abandon_ms: channel.short_abandon_ms,
    }
}

fn attribute(id: String, attribute: &AttributePlan) -> pb::AttributePlan {
    let (kind, values) = match attribute {
        AttributePlan::Listed(values) => (pb::AttributeType::Unspecified, values.clone()),
        AttributePlan::Any(AttributeType::Number) => (pb::AttributeType::Number, Vec::new()),
        AttributePlan::Any(AttributeType::Flag) => (pb::AttributeType::Flag, Vec::new()),
        AttributePlan::Any(AttributeType::Text) => (pb::AttributeType::Text, Vec::new()),
    };
    pb::AttributePlan {
        id,
        kind: kind.into(),
        values,
    }
}

fn rule(rule: &IntakeRule) -> pb::IntakeRule {
    pb::IntakeRule {
        language: rule.language.as_ref().map(ToString::to_string),
        topic: rule.topic.clone(),
        queue: rule.queue.to_string(),
        boost_ms: rule.boost_ms,
        channel: rule.channel.as_ref().map(ToString::to_string),
        words: rule.words.as_ref().map(|words| pb::WordRule {
            keywords: words.keywords.clone(),
            pattern: words.pattern.clone(),
            intents: words.intents.iter().map(ToString::to_string).collect(),
            sure_permille: words.sure_permille.into(),
            attributes: (words.attributes.iter())
                .map(|(name, values)| pb::KnownRule {
                    name: name.clone(),
                    values: values.clone(),
                })
                .collect(),
            recent: words.recent.as_ref().map(|recent| pb::RecentRule {
                count_min: recent.count_min,
                within_ms: recent.within_ms,
                topic: recent.topic.clone(),
            }),
            when: (words.condition.as_ref()).map(|condition| condition.source().to_owned()),
        }),
        urgency: maybe_urgency(rule.urgency).into(),
    }
}

pub(crate) fn requirements(requires: &[Requirement]) -> Vec<pb::Requirement> {
    requires.iter().map(requirement).collect()
}

fn requirement(requirement: &Requirement) -> pb::Requirement {
    use pb::requirement::Attribute;
    let (attribute, level) = match requirement {
        Requirement::Skill(skill, level) => (Attribute::Skill(skill.to_string()), level.0),
        Requirement::Language(language, level) => {
            (Attribute::Language(language.to_string()), level.0)
        }
        Requirement::Sites(sites) => {
            let sites = sites.iter().map(ToString::to_string).collect();
            (Attribute::Sites(pb::SiteSet { sites }), 0)
        }
        Requirement::Tier(tier) => (Attribute::Tier((*tier).into()), 0),
        Requirement::Pools(pools) => {
            let pools = pools.iter().map(|of| pool(*of).into()).collect();
            (Attribute::Pools(pb::PoolSet { pools }), 0)
        }
        Requirement::Condition(condition) => {
            (Attribute::Condition(condition.source().to_owned()), 0)
        }
    };
    pb::Requirement {
        attribute: Some(attribute),
        level: level.into(),
    }
}

pub(crate) fn pool(pool: Pool) -> pb::Pool {
    match pool {
        Pool::Floor => pb::Pool::Floor,
        Pool::Reserve => pb::Pool::Reserve,
        Pool::BackOffice => pb::Pool::BackOffice,
        Pool::Outsourcer => pb::Pool::Outsourcer,
    }
}

fn widening(step: &Widening) -> pb::Widening {
    let early = step.early;
    pb::Widening {
        after_ms: step.after_ms,
        requires: requirements(&step.requires),
        crowd: early.crowd.map(|crowd| pb::Crowd {
            waiting: crowd.waiting,
            until: crowd.until,
        }),
        long_wait: early.long_wait.map(|long| pb::LongWait {
            from_ms: long.from_ms,
            until_ms: long.until_ms,
        }),
        below_target: early.below_target,
        site_ails: early.site_ails,
    }
}

fn sticky(sticky: Sticky) -> pb::Sticky {
    let only_if = match sticky.only_if {
        StickyIf::Free => pb::StickyIf::Free,
        StickyIf::Ready => pb::StickyIf::Ready,
        StickyIf::LoggedIn => pb::StickyIf::LoggedIn,
    };
    pb::Sticky {
        within_ms: sticky.within_ms,
        wait_ms: sticky.wait_ms,
        only_if: only_if.into(),
    }
}

fn site_cost((site, ms): (&SiteId, &u64)) -> pb::SiteCost {
    pb::SiteCost {
        site: site.to_string(),
        ms: *ms,
    }
}

fn agent_cost(cost: &AgentCost) -> pb::AgentCost {
    pb::AgentCost {
        agents: cost.agents.source().to_owned(),
        ms: cost.ms,
    }
}

pub(crate) fn queue(id: String, queue: &QueuePlan) -> pb::QueuePlan {
    pb::QueuePlan {
        id,
        requires: requirements(&queue.requires),
        widen: queue.widen.iter().map(widening).collect(),
        weights: Some(pb::Weights {
            load_ms: queue.weights.load_ms,
            skill_ms: queue.weights.skill_ms,
            tier_ms: queue.weights.tier_ms,
        }),
        urgency: urgency(queue.urgency).into(),
        strategy: strategy(queue.strategy).into(),
        waiting_max: queue.waiting_max,
        paused: queue.paused,
        hours: queue.hours.as_ref().map(ToString::to_string),
        sticky: queue.sticky.map(sticky),
        on_agent_lost: on_agent_lost(queue.on_agent_lost).into(),
        when_isolated: when_isolated(queue.when_isolated).into(),
        wrap_up: wrap_up(queue.wrap_up).into(),
        timers: Some(timers(&queue.timers)),
        service_level: Some(service_level(&queue.service_level)),
        boost_ms_max: queue.boost_ms_max,
        elsewhere_ms: queue.elsewhere_ms,
        elsewhere_at: queue.elsewhere_at_ms.iter().map(site_cost).collect(),
        costs: queue.costs.iter().map(agent_cost).collect(),
        offer_to: queue.offer_to.into(),
        texts: Some(pb::QueueTexts {
            greeting: queue.texts.greeting.to_string(),
            full: queue.texts.full.to_string(),
            paused: queue.texts.paused.to_string(),
            nobody_staffed: queue.texts.nobody_staffed.to_string(),
            closed: queue.texts.closed.to_string(),
        }),
    }
}

pub(crate) fn urgency(urgency: Urgency) -> pb::Urgency {
    match urgency {
        Urgency::Emergency => pb::Urgency::Emergency,
        Urgency::Normal => pb::Urgency::Normal,
        Urgency::Background => pb::Urgency::Background,
    }
}

pub(crate) fn maybe_urgency(given: Option<Urgency>) -> pb::Urgency {
    given.map_or(pb::Urgency::Unspecified, urgency)
}

fn strategy(strategy: Strategy) -> pb::Strategy {
    match strategy {
        Strategy::LongestIdle => pb::Strategy::LongestIdle,
        Strategy::LeastLoad => pb::Strategy::LeastLoad,
        Strategy::RoundRobin => pb::Strategy::RoundRobin,
        Strategy::BestSkill => pb::Strategy::BestSkill,
        Strategy::TierOrder => pb::Strategy::TierOrder,
        Strategy::Weighted => pb::Strategy::Weighted,
    }
}

fn on_agent_lost(policy: OnAgentLost) -> pb::OnAgentLost {
    match policy {
        OnAgentLost::Hold => pb::OnAgentLost::Hold,
        OnAgentLost::Requeue => pb::OnAgentLost::Requeue,
        OnAgentLost::Notify => pb::OnAgentLost::Notify,
    }
}

fn when_isolated(policy: WhenIsolated) -> pb::WhenIsolated {
    match policy {
        WhenIsolated::Refuse => pb::WhenIsolated::Refuse,
        WhenIsolated::Store => pb::WhenIsolated::Store,
    }
}

pub(crate) fn wrap_up(mode: WrapUpMode) -> pb::WrapUpMode {
    match mode {
        WrapUpMode::Optional => pb::WrapUpMode::Optional,
        WrapUpMode::Mandatory => pb::WrapUpMode::Mandatory,
        WrapUpMode::TimeBoxed => pb::WrapUpMode::TimeBoxed,
        WrapUpMode::TimeBoxedWithoutExit => pb::WrapUpMode::TimeBoxedWithoutExit,
        WrapUpMode::OnRequest => pb::WrapUpMode::OnRequest,
    }
}

fn timers(timers: &Timers) -> pb::Timers {
    pb::Timers {
        offer_ms: timers.offer_ms,
        misses_max: timers.misses_max,
        back_off_ms: timers.back_off_ms,
        back_off_ms_max: timers.back_off_ms_max,
        first_reply_warn_ms: timers.first_reply_warn_ms,
        first_reply_reclaim_ms: timers.first_reply_reclaim_ms,
        silent_warn_ms: timers.silent_warn_ms,
        silent_hold_ms: timers.silent_hold_ms,
        agent_lost_ms: timers.agent_lost_ms,
        prefer_ms: timers.prefer_ms,
        wrap_up_ms: timers.wrap_up_ms,
        hold_close_ms: timers.hold_close_ms,
    }
}

fn service_level(level: &ServiceLevel) -> pb::ServiceLevel {
    use pb::ServiceLevelDefinition as Stored;
    let definition = match level.definition {
        ServiceLevelDefinition::AbandonedInCount => Stored::AbandonedInCount,
        ServiceLevelDefinition::AnsweredOnly => Stored::AnsweredOnly,
        ServiceLevelDefinition::AllAbandonedAgainst => Stored::AllAbandonedAgainst,
        ServiceLevelDefinition::LateAbandonedAgainst => Stored::LateAbandonedAgainst,
        ServiceLevelDefinition::ShortAbandonedFor => Stored::ShortAbandonedFor,
        ServiceLevelDefinition::ShortAbandonedOut => Stored::ShortAbandonedOut,
    };
    pb::ServiceLevel {
        threshold_ms: level.threshold_ms,
        target_permille: level.target_permille,
        definition: definition.into(),
    }
}

pub(crate) fn agent(id: String, agent: &AgentPlan) -> pb::AgentPlan {
    let level = |id: String, level: &Level| pb::Count {
        id,
        count: u32::from(level.0),
    };
    pb::AgentPlan {
        id,
        display_name: agent.display_name.clone(),
        site: agent.site.to_string(),
        capacity: agent.capacity,
        skills: rows(&agent.skills, level),
        languages: rows(&agent.languages, level),
        count_max: rows(&agent.count_max, |id, count| pb::Count {
            id,
            count: *count,
        }),
        team: agent.team.clone(),
        tier: agent.tier.into(),
        pool: pool(agent.pool).into(),
        tags: agent.tags.iter().cloned().collect(),
        shift: agent.shift.as_ref().map(ToString::to_string),
    }
}

fn policy(policy: &FloorPolicy) -> pb::FloorPolicy {
    pb::FloorPolicy {
        heartbeat_ms: policy.heartbeat_ms,
        suspect_ms: policy.suspect_ms,
        lost_ms: policy.lost_ms,
        lost_site_down_ms: policy.lost_site_down_ms,
        customer_commands_max: policy.customer_commands_max,
        customer_window_ms: policy.customer_window_ms,
        expiry_spike_min: policy.expiry_spike_min,
        expiry_spike_permille: policy.expiry_spike_permille,
        failback_ms: policy.failback_ms,
        ramp_ms: policy.ramp_ms,
    }
}
