//! Decodes a routing configuration from its protobuf form.
//!
//! Decoding rejects malformed IDs and duplicate keys, but does not validate the configuration as a
//! whole. The reverse conversion is in `to_wire`.

use std::collections::BTreeMap;
use std::fmt::Display;

use ::pb::store::v1 as pb;
use domain::expression::Expression;
use domain::ids::SiteId;
use domain::plan::{
    AccountPlan, AgentCost, AgentPlan, AttributePlan, AttributeType, ChannelPlan, Crowd, Early,
    FloorPlan, FloorPolicy, HoursPlan, IntakeRule, Level, LongWait, OnAgentLost, Pool, QueuePlan,
    QueueTexts, Recent, Requirement, ServiceLevel, ServiceLevelDefinition, SitePlan, Sticky,
    StickyIf, Strategy, Timers, Urgency, Weights, WhenIsolated, Widening, WordRule, WrapUpMode,
};

use super::check_plan_format;
use crate::error::WireError;
use crate::ids::{bad_enum, name, need, optional_name, small};

type Read<T> = Result<T, WireError>;

pub(crate) fn plan(stored: &pb::FloorPlan) -> Read<FloorPlan> {
    check_plan_format(stored)?;
    Ok(FloorPlan {
        tenant: name(&stored.tenant, "config.tenant")?,
        sites: table("config.sites", &stored.sites, |row| {
            let (display_name, time_zone) = (row.display_name.clone(), row.time_zone.clone());
            Ok((
                name(&row.id, "config.sites")?,
                SitePlan {
                    display_name,
                    time_zone,
                    outsourced_max: row.outsourced_max,
                    outsourced_per_hour: row.outsourced_per_hour,
                },
            ))
        })?,
        skills: table("config.skills", &stored.skills, |row| {
            Ok((name(&row.id, "config.skills")?, row.text.clone()))
        })?,
        languages: table("config.languages", &stored.languages, |row| {
            Ok((name(&row.id, "config.languages")?, row.text.clone()))
        })?,
        channels: table("config.channels", &stored.channels, |row| {
            Ok((name(&row.id, "config.channels")?, channel(row)))
        })?,
        accounts: table("config.accounts", &stored.accounts, |row| {
            Ok((name(&row.id, "config.accounts")?, account(row)?))
        })?,
        attributes: table("config.attributes", &stored.attributes, |row| {
            Ok((name(&row.id, "config.attributes")?, attribute(row)?))
        })?,
        intake: stored.intake.iter().map(rule).collect::<Read<_>>()?,
        intents: table("config.intents", &stored.intents, |row| {
            Ok((name(&row.id, "config.intents")?, row.phrases.clone()))
        })?,
        hours: table("config.hours", &stored.hours, |row| {
            let (time_zone, open) = (row.time_zone.clone(), row.open.clone());
            Ok((name(&row.id, "config.hours")?, HoursPlan { time_zone, open }))
        })?,
        queues: table("config.queues", &stored.queues, |row| {
            Ok((name(&row.id, "config.queues")?, queue(row)?))
        })?,
        agents: table("config.agents", &stored.agents, |row| {
            Ok((name(&row.id, "config.agents")?, agent(row)?))
        })?,
        policy: policy(need(stored.policy.as_ref(), "config.policy")?),
    })
}

/// Decodes repeated rows into a map, rejecting duplicate keys.
fn table<R, K: Ord + Display, V>(
    field: &'static str,
    rows: &[R],
    read: impl Fn(&R) -> Read<(K, V)>,
) -> Read<BTreeMap<K, V>> {
    let mut table = BTreeMap::new();
    for row in rows {
        let (key, value) = read(row)?;
        let text = key.to_string();
        if table.insert(key, value).is_some() {
            return Err(WireError::Repeated { field, key: text });
        }
    }
    Ok(table)
}

fn channel(stored: &pb::ChannelPlan) -> ChannelPlan {
    ChannelPlan {
        cost: stored.cost,
        count_max: stored.count_max,
        exclusive: stored.exclusive,
        gone_ms: stored.gone_ms,
        gone_our_fault_ms: stored.gone_our_fault_ms,
        short_abandon_ms: stored.short_abandon_ms,
    }
}

fn account(stored: &pb::AccountPlan) -> Read<AccountPlan> {
    Ok(AccountPlan {
        channel: name(&stored.channel, "account.channel")?,
        site: name(&stored.site, "account.site")?,
        queue: name(&stored.queue, "account.queue")?,
        boost_ms: stored.boost_ms,
        residency: super::residency(&stored.residency)?,
    })
}

fn attribute(stored: &pb::AttributePlan) -> Read<AttributePlan> {
    let of_type = match pb::AttributeType::try_from(stored.kind) {
        Ok(pb::AttributeType::Unspecified) => {
            return Ok(AttributePlan::Listed(stored.values.clone()));
        }
        Ok(pb::AttributeType::Number) => AttributeType::Number,
        Ok(pb::AttributeType::Flag) => AttributeType::Flag,
        Ok(pb::AttributeType::Text) => AttributeType::Text,
        Err(_) => return Err(bad_enum("attribute.kind", stored.kind)),
    };
    Ok(AttributePlan::Any(of_type))
}

fn rule(stored: &pb::IntakeRule) -> Read<IntakeRule> {
    Ok(IntakeRule {
        language: optional_name(stored.language.as_ref(), "intake.language")?,
        topic: stored.topic.clone(),
        queue: name(&stored.queue, "intake.queue")?,
        boost_ms: stored.boost_ms,
        channel: optional_name(stored.channel.as_ref(), "intake.channel")?,
        words: stored.words.as_ref().map(words).transpose()?,
        urgency: maybe_urgency(stored.urgency)?,
    })
}

fn words(stored: &pb::WordRule) -> Read<Box<WordRule>> {
    let (field, value) = ("intake.min_confidence", stored.sure_permille.into());
    let sure = u16::try_from(stored.sure_permille);
    let intents = stored.intents.iter();
    let condition = stored.when.as_ref().map(|source| {
        let field = "intake.when";
        Expression::compile(source).map_err(|problem| WireError::BadCondition { field, problem })
    });
    Ok(Box::new(WordRule {
        condition: condition.transpose()?,
        keywords: stored.keywords.clone(),
        pattern: stored.pattern.clone(),
        intents: intents
            .map(|intent| name(intent, "intake.intents"))
            .collect::<Read<_>>()?,
        sure_permille: sure.map_err(|_| WireError::BadValue { field, value })?,
        attributes: (stored.attributes.iter())
            .map(|known| (known.name.clone(), known.values.clone()))
            .collect(),
        recent: stored.recent.as_ref().map(|recent| Recent {
            count_min: recent.count_min,
            within_ms: recent.within_ms,
            topic: recent.topic.clone(),
        }),
    }))
}

fn level(field: &'static str, stored: u32) -> Read<Level> {
    small(stored, field).map(Level)
}

fn requirement(stored: &pb::Requirement) -> Read<Requirement> {
    use pb::requirement::Attribute;
    let level = level("requirement.level", stored.level)?;
    Ok(
        match need(stored.attribute.as_ref(), "requirement.attribute")? {
            Attribute::Skill(skill) => Requirement::Skill(name(skill, "requirement.skill")?, level),
            Attribute::Language(language) => {
                Requirement::Language(name(language, "requirement.language")?, level)
            }
            Attribute::Sites(found) => {
                let sites = found.sites.iter();
                let sites = sites.map(|site| name(site, "requirement.sites"));
                Requirement::Sites(sites.collect::<Read<_>>()?)
            }
            Attribute::Tier(tier) => Requirement::Tier(small(*tier, "requirement.tier")?),
            Attribute::Pools(found) => {
                let pools = found.pools.iter().map(|stored| pool(*stored));
                Requirement::Pools(pools.collect::<Read<_>>()?)
            }
            Attribute::Condition(source) => {
                let field = "requirement.condition";
                let condition = Expression::compile(source);
                Requirement::Condition(
                    condition.map_err(|problem| WireError::BadCondition { field, problem })?,
                )
            }
        },
    )
}

pub(crate) fn pool(stored: i32) -> Read<Pool> {
    match pb::Pool::try_from(stored) {
        Ok(pb::Pool::Unspecified | pb::Pool::Floor) => Ok(Pool::Floor),
        Ok(pb::Pool::Reserve) => Ok(Pool::Reserve),
        Ok(pb::Pool::BackOffice) => Ok(Pool::BackOffice),
        Ok(pb::Pool::Outsourcer) => Ok(Pool::Outsourcer),
        Err(_) => Err(bad_enum("pool", stored)),
    }
}

pub(crate) fn requirements(stored: &[pb::Requirement]) -> Read<Vec<Requirement>> {
    stored.iter().map(requirement).collect()
}

fn widening(stored: &pb::Widening) -> Read<Widening> {
    Ok(Widening {
        after_ms: stored.after_ms,
        requires: requirements(&stored.requires)?,
        early: Early {
            crowd: stored.crowd.map(|crowd| Crowd {
                waiting: crowd.waiting,
                until: crowd.until,
            }),
            long_wait: stored.long_wait.map(|long| LongWait {
                from_ms: long.from_ms,
                until_ms: long.until_ms,
            }),
            below_target: stored.below_target,
            site_ails: stored.site_ails,
        },
    })
}

fn sticky(stored: pb::Sticky) -> Read<Sticky> {
    let only_if = match stored.only_if() {
        pb::StickyIf::Free => StickyIf::Free,
        pb::StickyIf::Ready => StickyIf::Ready,
        pb::StickyIf::LoggedIn => StickyIf::LoggedIn,
        pb::StickyIf::Unspecified => return Err(bad_enum("sticky.only_if", stored.only_if)),
    };
    Ok(Sticky {
        within_ms: stored.within_ms,
        wait_ms: stored.wait_ms,
        only_if,
    })
}

fn weights(stored: Option<&pb::Weights>) -> Weights {
    stored.map_or_else(Weights::default, |stored| Weights {
        load_ms: stored.load_ms,
        skill_ms: stored.skill_ms,
        tier_ms: stored.tier_ms,
    })
}

fn site_cost(stored: &pb::SiteCost) -> Read<(SiteId, u64)> {
    Ok((name(&stored.site, "queue.local_wait_by_site.site")?, stored.ms))
}

fn agent_cost(stored: &pb::AgentCost) -> Read<AgentCost> {
    let field = "queue.costs.agents";
    let agents = Expression::compile(&stored.agents);
    Ok(AgentCost {
        agents: agents.map_err(|problem| WireError::BadCondition { field, problem })?,
        ms: stored.ms,
    })
}

pub(crate) fn queue(stored: &pb::QueuePlan) -> Read<QueuePlan> {
    let texts = need(stored.texts.as_ref(), "queue.texts")?;
    Ok(QueuePlan {
        requires: requirements(&stored.requires)?,
        widen: stored.widen.iter().map(widening).collect::<Read<_>>()?,
        weights: weights(stored.weights.as_ref()),
        urgency: urgency(stored.urgency)?,
        strategy: strategy(stored)?,
        waiting_max: stored.waiting_max,
        paused: stored.paused,
        hours: optional_name(stored.hours.as_ref(), "queue.hours")?,
        sticky: stored.sticky.map(sticky).transpose()?,
        on_agent_lost: on_agent_lost(stored)?,
        when_isolated: when_isolated(stored)?,
        wrap_up: wrap_up(stored.wrap_up)?,
        timers: timers(need(stored.timers.as_ref(), "queue.timers")?),
        service_level: service_level(need(stored.service_level.as_ref(), "queue.service_level")?)?,
        boost_ms_max: stored.boost_ms_max,
        elsewhere_ms: stored.elsewhere_ms,
        elsewhere_at_ms: stored
            .elsewhere_at
            .iter()
            .map(site_cost)
            .collect::<Read<_>>()?,
        costs: stored.costs.iter().map(agent_cost).collect::<Read<_>>()?,
        offer_to: small(stored.offer_to.max(1), "queue.simultaneous_offers")?,
        texts: QueueTexts {
            greeting: texts.greeting.as_str().into(),
            full: texts.full.as_str().into(),
            paused: texts.paused.as_str().into(),
            nobody_staffed: texts.nobody_staffed.as_str().into(),
            closed: texts.closed.as_str().into(),
        },
    })
}

pub(crate) fn urgency(stored: i32) -> Read<Urgency> {
    match pb::Urgency::try_from(stored) {
        Ok(pb::Urgency::Emergency) => Ok(Urgency::Emergency),
        Ok(pb::Urgency::Normal) => Ok(Urgency::Normal),
        Ok(pb::Urgency::Background) => Ok(Urgency::Background),
        Ok(pb::Urgency::Unspecified) | Err(_) => Err(bad_enum("priority", stored)),
    }
}

/// Decodes an optional priority class. `None` means that the queue's priority applies.
pub(crate) fn maybe_urgency(stored: i32) -> Read<Option<Urgency>> {
    match stored {
        0 => Ok(None),
        given => urgency(given).map(Some),
    }
}

fn strategy(stored: &pb::QueuePlan) -> Read<Strategy> {
    match stored.strategy() {
        pb::Strategy::LongestIdle => Ok(Strategy::LongestIdle),
        pb::Strategy::LeastLoad => Ok(Strategy::LeastLoad),
        pb::Strategy::RoundRobin => Ok(Strategy::RoundRobin),
        pb::Strategy::BestSkill => Ok(Strategy::BestSkill),
        pb::Strategy::TierOrder => Ok(Strategy::TierOrder),
        pb::Strategy::Weighted => Ok(Strategy::Weighted),
        pb::Strategy::Unspecified => Err(bad_enum("queue.strategy", stored.strategy)),
    }
}

fn on_agent_lost(stored: &pb::QueuePlan) -> Read<OnAgentLost> {
    match stored.on_agent_lost() {
        pb::OnAgentLost::Hold => Ok(OnAgentLost::Hold),
        pb::OnAgentLost::Requeue => Ok(OnAgentLost::Requeue),
        pb::OnAgentLost::Notify => Ok(OnAgentLost::Notify),
        pb::OnAgentLost::Unspecified => Err(bad_enum("queue.on_agent_lost", stored.on_agent_lost)),
    }
}

fn when_isolated(stored: &pb::QueuePlan) -> Read<WhenIsolated> {
    match pb::WhenIsolated::try_from(stored.when_isolated) {
        Ok(pb::WhenIsolated::Unspecified | pb::WhenIsolated::Refuse) => Ok(WhenIsolated::Refuse),
        Ok(pb::WhenIsolated::Store) => Ok(WhenIsolated::Store),
        Err(_) => Err(bad_enum("queue.when_isolated", stored.when_isolated)),
    }
}

pub(crate) fn wrap_up(stored: i32) -> Read<WrapUpMode> {
    match pb::WrapUpMode::try_from(stored) {
        Ok(pb::WrapUpMode::Optional) => Ok(WrapUpMode::Optional),
        Ok(pb::WrapUpMode::Mandatory) => Ok(WrapUpMode::Mandatory),
        Ok(pb::WrapUpMode::TimeBoxed) => Ok(WrapUpMode::TimeBoxed),
        Ok(pb::WrapUpMode::TimeBoxedWithoutExit) => Ok(WrapUpMode::TimeBoxedWithoutExit),
        Ok(pb::WrapUpMode::OnRequest) => Ok(WrapUpMode::OnRequest),
        Ok(pb::WrapUpMode::Unspecified) | Err(_) => Err(bad_enum("wrap_up", stored)),
    }
}

fn timers(stored: &pb::Timers) -> Timers {
    Timers {
        offer_ms: stored.offer_ms,
        misses_max: stored.misses_max,
        back_off_ms: stored.back_off_ms,
        back_off_ms_max: stored.back_off_ms_max,
        first_reply_warn_ms: stored.first_reply_warn_ms,
        first_reply_reclaim_ms: stored.first_reply_reclaim_ms,
        silent_warn_ms: stored.silent_warn_ms,
        silent_hold_ms: stored.silent_hold_ms,
        agent_lost_ms: stored.agent_lost_ms,
        prefer_ms: stored.prefer_ms,
        wrap_up_ms: stored.wrap_up_ms,
        hold_close_ms: stored.hold_close_ms,
    }
}

fn service_level(stored: &pb::ServiceLevel) -> Read<ServiceLevel> {
    use pb::ServiceLevelDefinition as Stored;
    let definition = match stored.definition() {
        Stored::AbandonedInCount => ServiceLevelDefinition::AbandonedInCount,
        Stored::AnsweredOnly => ServiceLevelDefinition::AnsweredOnly,
        Stored::AllAbandonedAgainst => ServiceLevelDefinition::AllAbandonedAgainst,
        Stored::LateAbandonedAgainst => ServiceLevelDefinition::LateAbandonedAgainst,
        Stored::ShortAbandonedFor => ServiceLevelDefinition::ShortAbandonedFor,
        Stored::ShortAbandonedOut => ServiceLevelDefinition::ShortAbandonedOut,
        Stored::Unspecified => {
            return Err(bad_enum(
                "queue.service_level.definition",
                stored.definition,
            ));
        }
    };
    let (threshold_ms, target_permille) = (stored.threshold_ms, stored.target_permille);
    Ok(ServiceLevel {
        threshold_ms,
        target_permille,
        definition,
    })
}

pub(crate) fn agent(stored: &pb::AgentPlan) -> Read<AgentPlan> {
    Ok(AgentPlan {
        display_name: stored.display_name.clone(),
        site: name(&stored.site, "agent.site")?,
        capacity: stored.capacity,
        skills: table("agent.skills", &stored.skills, |row| {
            Ok((
                name(&row.id, "agent.skills")?,
                level("agent.skills", row.count)?,
            ))
        })?,
        languages: table("agent.languages", &stored.languages, |row| {
            Ok((
                name(&row.id, "agent.languages")?,
                level("agent.languages", row.count)?,
            ))
        })?,
        count_max: table("agent.count_max", &stored.count_max, |row| {
            Ok((name(&row.id, "agent.count_max")?, row.count))
        })?,
        team: stored.team.clone(),
        tier: small(stored.tier.max(1), "agent.tier")?,
        pool: pool(stored.pool)?,
        tags: stored.tags.iter().cloned().collect(),
        shift: optional_name(stored.shift.as_ref(), "agent.shift")?,
    })
}

fn policy(stored: &pb::FloorPolicy) -> FloorPolicy {
    FloorPolicy {
        heartbeat_ms: stored.heartbeat_ms,
        suspect_ms: stored.suspect_ms,
        lost_ms: stored.lost_ms,
        lost_site_down_ms: stored.lost_site_down_ms,
        customer_commands_max: stored.customer_commands_max,
        customer_window_ms: stored.customer_window_ms,
        expiry_spike_min: stored.expiry_spike_min,
        expiry_spike_permille: stored.expiry_spike_permille,
        failback_ms: stored.failback_ms,
        ramp_ms: stored.ramp_ms,
    }
}
