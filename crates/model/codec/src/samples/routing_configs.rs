//! Proptest strategies for routing configurations.
//!
//! They generate every optional field and every keyword, with requirements in sorted order. The
//! configurations are not necessarily valid. `deploy/routing.toml` is a valid example.

use std::collections::BTreeMap;

use proptest::collection::{btree_map, btree_set, vec};
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;
use types::expression::Expression;
use types::routing_config::{
    AgentAttribute, AgentCost, AgentProfile, AttributeConfig, AttributeType, ChannelAccountConfig,
    ChannelConfig, ContactAttribute, Distribution, ExpectedWaitTrigger, HoursConfig,
    IntakeCriteria, IntakeRule, Level, OnAgentLost, OverflowStep, OverflowTrigger, Pool, Priority,
    QueueConfig, QueueDepthTrigger, QueueStaff, QueueTexts, QueueTimers, RecentContacts,
    Requirement, Residency, RoutingConfig, RoutingPolicy, ServiceLevel, ServiceLevelDefinition,
    SiteRoutingConfig, StickyCondition, StickyRouting, Strategy as Pick, StrategyWeights,
    WhenIsolated, WrapUpMode,
};

use super::{names, texts};

/// Generates tags and topics in the normalized form that the parser returns.
fn tags() -> impl Strategy<Value = String> {
    texts().prop_map(|text| types::text::normalize_tag(&text))
}

fn levels() -> impl Strategy<Value = Level> {
    any::<u8>().prop_map(Level)
}

/// Generates nonzero skill or language levels, because level 0 means no requirement in TOML.
fn required_levels() -> impl Strategy<Value = Level> {
    (1..=u8::MAX).prop_map(Level)
}

pub(super) fn pools() -> impl Strategy<Value = Pool> {
    select(Pool::NAMES.map(|(_, pool)| pool).to_vec())
}

fn conditions() -> impl Strategy<Value = Expression<AgentAttribute>> {
    let conditions = [
        "tier <= 2",
        "site in ['fra', \"iad\"] and not tags has \"a, b\"",
        "skill.\"two words\" >= 3 or language.zh == 5",
    ];
    select(conditions.to_vec())
        .prop_map(|source| Expression::compile(source).expect("the expression compiles"))
}

fn requirements() -> impl Strategy<Value = Vec<Requirement>> {
    (
        btree_map(names(), required_levels(), 0..3),
        btree_map(names(), required_levels(), 0..3),
        of(btree_set(names(), 0..3)),
        of(any::<u8>()),
        btree_set(pools(), 0..4),
        of(conditions()),
    )
        .prop_map(|(skills, languages, sites, tier, pools, condition)| {
            let skills = skills.into_iter();
            let mut all: Vec<_> =
                skills.map(|(skill, level)| Requirement::Skill(skill, level)).collect();
            let languages = languages.into_iter();
            all.extend(languages.map(|(language, level)| Requirement::Language(language, level)));
            all.extend(sites.map(Requirement::Sites));
            all.extend(tier.map(Requirement::Tier));
            all.push(Requirement::Pools(pools));
            all.extend(condition.map(Requirement::Condition));
            all
        })
}

/// An overflow step's delay, its triggers, and a number that selects the requirement to relax.
type Step = (u64, OverflowTrigger, usize);

fn trigger() -> impl Strategy<Value = OverflowTrigger> {
    let crowd = any::<Option<(u32, u32)>>();
    let long_wait = proptest::option::of((milliseconds(), milliseconds()));
    (crowd, long_wait, any::<bool>(), any::<bool>()).prop_map(
        |(crowd, long_wait, below_target, site_degraded)| OverflowTrigger {
            queue_depth: crowd.map(|(waiting, until)| QueueDepthTrigger { waiting, until }),
            expected_wait: long_wait
                .map(|(from_ms, until_ms)| ExpectedWaitTrigger { from_ms, until_ms }),
            below_target,
            site_degraded,
        },
    )
}

/// Generates overflow steps that each relax one requirement.
fn steps() -> impl Strategy<Value = Vec<Step>> {
    vec((milliseconds(), trigger(), any::<usize>()), 0..4)
}

fn overflow_steps(first: &[Requirement], steps: Vec<Step>) -> Vec<OverflowStep> {
    let mut requires = first.to_vec();
    let steps = steps.into_iter().map(|(after_ms, trigger, pick)| {
        let at = pick % requires.len();
        match &mut requires[at] {
            Requirement::Skill(_, level) | Requirement::Language(_, level) if level.0 > 1 => {
                level.0 /= 2;
            }
            Requirement::Skill(..) | Requirement::Language(..) => drop(requires.remove(at)),
            Requirement::Sites(sites) if pick % 3 > 0 => {
                sites.insert("further".parse().expect("the site ID is valid"));
            }
            Requirement::Sites(_) => drop(requires.remove(at)),
            Requirement::Tier(tier) => *tier = tier.saturating_add(1),
            Requirement::Pools(pools) => drop(pools.insert(Pool::Outsourcer)),
            Requirement::Condition(_) => drop(requires.remove(at)),
        }
        OverflowStep { after_ms, trigger, requires: requires.clone(), callback: pick % 2 == 0 }
    });
    steps.collect()
}

fn timers() -> impl Strategy<Value = QueueTimers> {
    (proptest::array::uniform11(0_u64..=i64::MAX as u64), any::<u32>()).prop_map(
        |(ms, max_missed_offers)| QueueTimers {
            offer_ms: ms[0],
            max_missed_offers,
            missed_offer_backoff_ms: ms[1],
            missed_offer_backoff_max_ms: ms[2],
            first_reply_warn_ms: ms[3],
            first_reply_reclaim_ms: ms[4],
            customer_idle_warning_ms: ms[5],
            customer_idle_hold_ms: ms[6],
            agent_lost_ms: ms[7],
            preferred_agent_wait_ms: ms[8],
            wrap_up_ms: ms[9],
            hold_close_ms: ms[10],
        },
    )
}

fn service_levels() -> impl Strategy<Value = ServiceLevel> {
    use ServiceLevelDefinition as Definition;
    let definitions = prop_oneof![
        Just(Definition::EarlyAbandonsPositive),
        Just(Definition::AnsweredOnly),
        Just(Definition::AllAbandonsNegative),
        Just(Definition::LateAbandonsNegative),
        Just(Definition::ShortAbandonsPositive),
        Just(Definition::ShortAbandonsExcluded),
    ];
    (milliseconds(), 0_u32..2_000, definitions).prop_map(
        |(threshold_ms, target_permille, definition)| ServiceLevel {
            threshold_ms,
            target_permille,
            definition,
        },
    )
}

/// Generates durations that fit in TOML's signed 64-bit integers.
fn milliseconds() -> impl Strategy<Value = u64> {
    prop_oneof![0_u64..200_000, 0_u64..=i64::MAX as u64, (0_u64..1_000).prop_map(|n| n * 60_000)]
}

fn sticky() -> impl Strategy<Value = StickyRouting> {
    let only_if =
        select(vec![StickyCondition::Free, StickyCondition::Ready, StickyCondition::LoggedIn]);
    (milliseconds(), milliseconds(), only_if)
        .prop_map(|(within_ms, wait_ms, only_if)| StickyRouting { within_ms, wait_ms, only_if })
}

pub(super) fn priorities() -> impl Strategy<Value = Priority> {
    select(vec![Priority::Urgent, Priority::High, Priority::Normal, Priority::Low])
}

fn wrap_ups() -> impl Strategy<Value = WrapUpMode> {
    select(vec![
        WrapUpMode::Optional,
        WrapUpMode::Mandatory,
        WrapUpMode::TimeBoxed,
        WrapUpMode::TimeBoxedWithoutExit,
        WrapUpMode::OnRequest,
    ])
}

fn agent_costs() -> impl Strategy<Value = Vec<AgentCost>> {
    let cost = (conditions(), milliseconds());
    vec(cost.prop_map(|(agents, ms)| AgentCost { agents, ms }), 0..3)
}

fn queues() -> impl Strategy<Value = QueueConfig> {
    let strategy = select(vec![
        Pick::LongestIdle,
        Pick::LeastLoad,
        Pick::RoundRobin,
        Pick::BestSkill,
        Pick::TierOrder,
        Pick::Weighted,
    ]);
    let weights = [(); 3].map(|()| milliseconds());
    let lost_policy = select(vec![OnAgentLost::Hold, OnAgentLost::Requeue, OnAgentLost::Notify]);
    let behavior = (
        priorities(),
        strategy,
        lost_policy,
        wrap_ups(),
        any::<u32>(),
        any::<bool>(),
        prop_oneof![Just(WhenIsolated::Refuse), Just(WhenIsolated::Spool)],
        (weights, steps(), of(names()), of(sticky())),
        select(vec![Distribution::Push, Distribution::Pick, Distribution::Both]),
    );
    let objective = (
        requirements(),
        timers(),
        service_levels(),
        milliseconds(),
        btree_map(names(), milliseconds(), 0..3),
        agent_costs(),
        queue_staffs(),
    );
    (behavior, objective, [(); 5].map(|()| texts())).prop_map(|(behavior, objective, texts)| {
        let [load_ms, skill_ms, tier_ms] = behavior.7.0;
        let [greeting, full, paused, no_agents, closed] = texts;
        QueueConfig {
            overflow: overflow_steps(&objective.0, behavior.7.1),
            requires: objective.0,
            weights: StrategyWeights { load_ms, skill_ms, tier_ms },
            priority: behavior.0,
            strategy: behavior.1,
            waiting_max: behavior.4,
            paused: behavior.5,
            hours: behavior.7.2,
            sticky: behavior.7.3,
            on_agent_lost: behavior.2,
            when_isolated: behavior.6,
            distribution: behavior.8,
            wrap_up: behavior.3,
            timers: objective.1,
            service_level: objective.2,
            boost_max_ms: objective.3,
            local_wait_ms: objective.3 / 2,
            local_wait_by_site_ms: objective.4,
            costs: objective.5,
            staff: objective.6,
            simultaneous_offers: 1 + (behavior.4 % 5) as u8,
            texts: QueueTexts {
                greeting: greeting.into(),
                full: full.into(),
                paused: paused.into(),
                no_agents: no_agents.into(),
                closed: closed.into(),
            },
        }
    })
}

fn queue_staffs() -> impl Strategy<Value = QueueStaff> {
    let people = || btree_set(texts(), 0..2);
    (people(), people(), any::<bool>(), [people(), people(), people()])
        .prop_map(|(members, teams, private, tiers)| QueueStaff { members, teams, private, tiers })
}

fn agents() -> impl Strategy<Value = AgentProfile> {
    let tables = (
        btree_map(names(), levels(), 0..3),
        btree_map(names(), levels(), 0..3),
        btree_map(names(), any::<u32>(), 0..2),
    );
    let traits = (any::<u8>(), pools(), btree_set(tags(), 0..3), of(names()));
    (texts(), names(), any::<u32>(), tables, (texts(), traits)).prop_map(
        |(display_name, site, capacity, tables, (team, (tier, pool, tags, shift)))| AgentProfile {
            display_name,
            site,
            capacity,
            skills: tables.0,
            languages: tables.1,
            count_max: tables.2,
            team,
            tier: tier.max(1),
            pool,
            tags,
            shift,
        },
    )
}

fn hours() -> impl Strategy<Value = HoursConfig> {
    (texts(), vec(texts(), 0..3)).prop_map(|(time_zone, open)| HoursConfig { time_zone, open })
}

fn attributes() -> impl Strategy<Value = AttributeConfig> {
    let types = [AttributeType::Number, AttributeType::Flag, AttributeType::Text];
    prop_oneof![
        vec(texts(), 0..3).prop_map(AttributeConfig::Listed),
        select(types.to_vec()).prop_map(AttributeConfig::Any),
    ]
}

/// Generates intake criteria with at least one keyword, because empty criteria would parse back as
/// `None`.
fn criteria() -> impl Strategy<Value = IntakeCriteria> {
    let intents = btree_set(names(), 0..3);
    let attributes = btree_map(texts(), vec(texts(), 1..3), 0..3);
    let message_criteria = (vec(texts(), 1..3), of(texts()), intents, 0_u16..2_000);
    (message_criteria, attributes, of(intake_conditions()), of(recent())).prop_map(
        |((keywords, pattern, intents, min_confidence_permille), attributes, condition, recent)| {
            IntakeCriteria {
                keywords,
                pattern,
                intents: intents.into_iter().collect(),
                min_confidence_permille,
                attributes,
                condition,
                recent,
            }
        },
    )
}

/// Generates `when` conditions for intake rules.
fn intake_conditions() -> impl Strategy<Value = Expression<ContactAttribute>> {
    let conditions = [
        "language == \"en\" and not channel in ['voice', \"app\"]",
        "customer.\"two words\" has 'gold' or number.orders >= 3",
    ];
    select(conditions.to_vec())
        .prop_map(|source| Expression::compile(source).expect("the expression compiles"))
}

fn recent() -> impl Strategy<Value = RecentContacts> {
    (1_u32..9, 0_u64..1_000_000, of(tags())).prop_map(|(count_min, seconds, topic)| {
        RecentContacts { count_min, within_ms: seconds * 1_000, topic }
    })
}

fn channels() -> impl Strategy<Value = ChannelConfig> {
    (
        any::<u32>(),
        any::<Option<u32>>(),
        any::<bool>(),
        [milliseconds(), milliseconds(), milliseconds()],
    )
        .prop_map(
            |(
                cost,
                count_max,
                exclusive,
                [abandon_timeout_ms, abandon_timeout_outage_ms, short_abandon_ms],
            )| {
                ChannelConfig {
                    cost,
                    count_max,
                    exclusive,
                    abandon_timeout_ms,
                    abandon_timeout_outage_ms,
                    short_abandon_ms,
                    interruptible: cost % 3 == 0,
                    anonymous_visitors: cost % 2 == 0,
                }
            },
        )
}

fn policies() -> impl Strategy<Value = RoutingPolicy> {
    (proptest::array::uniform7(0_u64..=i64::MAX as u64), any::<u32>(), any::<u32>(), 0_u32..2_000)
        .prop_map(|(ms, customer_commands_max, expiry_spike_min, expiry_spike_permille)| {
            RoutingPolicy {
                heartbeat_ms: ms[0],
                agent_suspect_timeout_ms: ms[1],
                agent_lost_timeout_ms: ms[2],
                agent_lost_site_down_timeout_ms: ms[3],
                customer_commands_max,
                customer_window_ms: ms[4],
                expiry_spike_min,
                expiry_spike_permille,
                failback_ms: ms[5],
                login_ramp_up_ms: ms[6],
            }
        })
}

fn rules() -> impl Strategy<Value = IntakeRule> {
    (
        (of(names()), of(names())),
        of(tags()),
        of(criteria()),
        names(),
        (milliseconds(), of(priorities())),
    )
        .prop_map(|((language, channel), topic, words, queue, (boost_ms, priority))| {
            IntakeRule {
                language,
                channel,
                criteria: words.map(Box::new),
                topic,
                queue,
                boost_ms,
                priority,
            }
        })
}

pub(super) fn residencies() -> impl Strategy<Value = Residency> {
    btree_set(names(), 0..3).prop_map(Residency::restricted_to)
}

/// Generates routing configurations that may be invalid but have sorted requirements.
pub(crate) fn routing_configs() -> impl Strategy<Value = RoutingConfig> {
    let sites = btree_map(
        names(),
        (texts(), texts(), any::<[Option<u32>; 2]>()).prop_map(
            |(display_name, time_zone, [outsourced_max, outsourced_per_hour])| SiteRoutingConfig {
                display_name,
                time_zone,
                outsourced_max,
                outsourced_per_hour,
            },
        ),
        0..3,
    );
    let accounts = btree_map(
        names(),
        (names(), names(), names(), milliseconds(), residencies()).prop_map(
            |(channel, site, queue, boost_ms, residency)| ChannelAccountConfig {
                channel,
                site,
                queue,
                boost_ms,
                residency,
            },
        ),
        0..3,
    );
    let criteria = (names(), btree_map(names(), texts(), 0..3), btree_map(names(), texts(), 0..3));
    let routes = (
        sites,
        btree_map(names(), channels(), 0..3),
        accounts,
        vec(rules(), 0..3),
        btree_map(names(), vec(texts(), 0..3), 0..3),
        btree_map(names(), attributes(), 0..3),
    );
    (
        criteria,
        routes,
        (btree_map(names(), hours(), 0..3), btree_map(names(), queues(), 0..3)),
        btree_map(names(), agents(), 0..3),
        policies(),
    )
        .prop_map(|(criteria, routes, (hours, queues), agents, policy)| RoutingConfig {
            hours,
            tenant: criteria.0,
            former_sites: BTreeMap::new(),
            sites: routes.0,
            skills: criteria.1,
            languages: criteria.2,
            channels: routes.1,
            channel_accounts: routes.2,
            intents: routes.4,
            attributes: routes.5,
            intake: routes.3,
            queues,
            agents,
            policy,
        })
}

/// Returns an empty routing configuration, for states and entries that need one.
pub(crate) fn empty_routing_config() -> RoutingConfig {
    RoutingConfig {
        hours: BTreeMap::new(),
        attributes: BTreeMap::new(),
        intents: BTreeMap::new(),
        tenant: "default".parse().expect("well formed"),
        former_sites: BTreeMap::new(),
        sites: BTreeMap::new(),
        skills: BTreeMap::new(),
        languages: BTreeMap::new(),
        channels: BTreeMap::new(),
        channel_accounts: BTreeMap::new(),
        intake: Vec::new(),
        queues: BTreeMap::new(),
        agents: BTreeMap::new(),
        policy: RoutingPolicy::default(),
    }
}
