//! Tests for routing configuration validation.

use std::collections::{BTreeMap, BTreeSet};

use types::expression::Expression;
use types::ids::{AccountId, AgentId, ChannelId, LanguageId, QueueId, SiteId, SkillId, TenantId};
use types::routing_config::{
    AgentProfile, ChannelAccountConfig, ChannelConfig, IntakeRule, Level, OverflowStep,
    OverflowTrigger, Pool, QueueConfig, Requirement, Residency, RoutingConfig, RoutingPolicy,
    SiteRoutingConfig, Strategy,
};

use super::{ValidationProblem, validate};

fn skill(name: &str) -> SkillId {
    SkillId::new(name).expect("well formed")
}

fn language(name: &str) -> LanguageId {
    LanguageId::new(name).expect("well formed")
}

fn queue(name: &str) -> QueueId {
    QueueId::new(name).expect("well formed")
}

fn web() -> ChannelId {
    ChannelId::new("web").expect("well formed")
}

fn ana() -> AgentId {
    AgentId::new("ana").expect("well formed")
}

/// Returns a configuration with one site, one queue that requires the skill `orders` at level 2 and
/// German at level 3, and one agent who meets both.
pub(crate) fn small_config() -> RoutingConfig {
    let site = SiteId::new("fra").expect("well formed");
    let agent = AgentProfile {
        display_name: "Ana".to_owned(),
        site: site.clone(),
        capacity: 100,
        skills: BTreeMap::from([(skill("orders"), Level(3))]),
        languages: BTreeMap::from([(language("de"), Level(5))]),
        count_max: BTreeMap::new(),
        team: String::new(),
        tier: 1,
        pool: Pool::Frontline,
        tags: BTreeSet::new(),
        shift: None,
    };
    let account = ChannelAccountConfig {
        channel: web(),
        site: site.clone(),
        queue: queue("orders"),
        boost_ms: 0,
        residency: Residency::default(),
    };
    RoutingConfig {
        tenant: TenantId::new("default").expect("well formed"),
        former_sites: BTreeMap::new(),
        sites: BTreeMap::from([(
            site,
            SiteRoutingConfig {
                display_name: "Frankfurt".to_owned(),
                time_zone: "Europe/Berlin".to_owned(),
                outsourced_max: None,
                outsourced_per_hour: None,
            },
        )]),
        skills: BTreeMap::from([(skill("orders"), "Orders".to_owned())]),
        languages: BTreeMap::from([(language("de"), "German".to_owned())]),
        channels: BTreeMap::from([(web(), channel(25))]),
        channel_accounts: BTreeMap::from([(
            AccountId::new("web-de").expect("well formed"),
            account,
        )]),
        intake: vec![IntakeRule {
            language: Some(language("de")),
            ..IntakeRule::catch_all(queue("orders"))
        }],
        hours: BTreeMap::new(),
        attributes: BTreeMap::new(),
        intents: BTreeMap::new(),
        queues: BTreeMap::from([(queue("orders"), orders_queue())]),
        agents: BTreeMap::from([(ana(), agent)]),
        policy: RoutingPolicy::default(),
    }
}

fn channel(cost: u32) -> ChannelConfig {
    ChannelConfig {
        cost,
        count_max: None,
        exclusive: false,
        interruptible: false,
        abandon_timeout_ms: 120_000,
        abandon_timeout_outage_ms: 600_000,
        short_abandon_ms: 10_000,
        anonymous_visitors: true,
    }
}

fn orders_queue() -> QueueConfig {
    QueueConfig {
        requires: vec![
            Requirement::Skill(skill("orders"), Level(2)),
            Requirement::Language(language("de"), Level(3)),
        ],
        waiting_max: 100,
        boost_max_ms: 60_000,
        ..QueueConfig::default()
    }
}

/// Applies `change` to the small configuration and returns its validation errors as text.
fn errors_after(change: impl FnOnce(&mut RoutingConfig)) -> Vec<String> {
    let mut config = small_config();
    change(&mut config);
    validate(&config).iter().map(ToString::to_string).collect()
}

fn orders(config: &mut RoutingConfig) -> &mut QueueConfig {
    config.queues.get_mut(&queue("orders")).expect("the queue exists")
}

fn agent(config: &mut RoutingConfig) -> &mut AgentProfile {
    config.agents.get_mut(&ana()).expect("the agent exists")
}

#[test]
fn valid_config_has_no_errors() {
    assert_eq!(validate(&small_config()), []);
}

#[test]
fn queue_without_eligible_agent_reports_closest_match() {
    let errors = errors_after(|config| {
        orders(config).requires[1] = Requirement::Language(language("de"), Level(5))
    });
    assert_eq!(errors, Vec::<String>::new());
    let errors = errors_after(|config| {
        orders(config).requires[0] = Requirement::Skill(skill("orders"), Level(4))
    });
    assert_eq!(
        errors,
        ["queue.orders: no agent can serve this queue: the closest match, ana, has skill \
             orders at level 3, but 4 is required"]
    );
}

#[test]
fn rejects_channel_cost_above_every_eligible_agents_capacity() {
    let errors = errors_after(|config| {
        config.channels.insert(ChannelId::new("voice").expect("well formed"), channel(100));
        agent(config).capacity = 50;
        let account = ChannelAccountConfig {
            channel: ChannelId::new("voice").expect("well formed"),
            site: SiteId::new("fra").expect("well formed"),
            queue: queue("orders"),
            boost_ms: 0,
            residency: Residency::default(),
        };
        config.channel_accounts.insert(AccountId::new("phone").expect("well formed"), account);
    });
    assert_eq!(
        errors,
        ["queue.orders: channel voice routes to this queue, but no eligible agent has \
             capacity for its cost of 100 units"]
    );
}

#[test]
fn rejects_capacity_too_small_for_any_channel() {
    let errors = errors_after(|config| agent(config).capacity = 24);
    let expected = "agent.ana.capacity: a capacity of 24 units is too small for any channel; the lowest \
         channel cost is 25";
    assert_eq!(errors[0], expected);
}

#[test]
fn rejects_unknown_names_with_suggestion() {
    let mut config = small_config();
    agent(&mut config).skills.insert(skill("ordres"), Level(1));
    config.intake[0].queue = queue("order");
    let errors = validate(&config);
    let reported: Vec<_> =
        errors.iter().map(|fault| (fault.to_string(), fault.suggestion.as_deref())).collect();
    assert_eq!(
        reported,
        [
            ("agent.ana.skills.ordres: unknown skill \"ordres\"".to_owned(), Some("orders")),
            ("intake[0].queue: unknown queue \"order\"".to_owned(), Some("orders")),
        ]
    );
}

#[test]
fn every_reference_is_checked() {
    let nowhere = || SiteId::new("xyz").expect("well formed");
    let account = |config: &mut RoutingConfig, change: fn(&mut ChannelAccountConfig)| {
        config.channel_accounts.values_mut().for_each(change)
    };
    let at = |errors: Vec<String>| {
        errors.first().map(|fault| fault.split(':').next().unwrap_or("").to_owned())
    };
    assert_eq!(
        at(errors_after(|config| agent(config).site = nowhere())).as_deref(),
        Some("agent.ana.site")
    );
    let errors = errors_after(|config| {
        account(config, |account| account.site = SiteId::new("x").expect("well formed"))
    });
    assert_eq!(at(errors).as_deref(), Some("channel_account.web-de.site"));
    let errors = errors_after(|config| account(config, |account| account.queue = queue("nothing")));
    assert_eq!(at(errors).as_deref(), Some("channel_account.web-de.queue"));
    let errors = errors_after(|config| {
        account(config, |account| account.channel = ChannelId::new("fax").expect("well formed"));
    });
    assert_eq!(at(errors).as_deref(), Some("channel_account.web-de.channel"));
    let errors = errors_after(|config| config.intake[0].language = Some(language("fr")));
    assert_eq!(at(errors).as_deref(), Some("intake[0].language"));
    let errors = errors_after(|config| {
        agent(config).count_max.insert(ChannelId::new("fax").expect("well formed"), 1);
    });
    assert_eq!(at(errors).as_deref(), Some("agent.ana.count_max.fax"));
}

#[test]
fn rejects_level_outside_one_to_five() {
    let errors = errors_after(|config| {
        agent(config).languages.insert(language("de"), Level(6));
    });
    assert_eq!(errors, ["agent.ana.languages.de: level 6 is out of range (1 to 5)"]);
    let errors = errors_after(|config| {
        orders(config).requires[0] = Requirement::Skill(skill("orders"), Level(0))
    });
    assert_eq!(errors, ["queue.orders.skills.orders: level 0 is out of range (1 to 5)"]);
}

#[test]
fn rejects_duplicate_requirement() {
    let errors = errors_after(|config| {
        orders(config).requires.insert(0, Requirement::Skill(skill("orders"), Level(1)));
    });
    assert_eq!(
        errors,
        ["queue.orders: requirements must be sorted and list each skill and language only once"]
    );
}

fn condition(source: &str) -> Requirement {
    Requirement::Condition(Expression::compile(source).expect("it compiles"))
}

#[test]
fn rejects_unknown_names_in_conditions() {
    let errors = |source: &str| {
        let required = condition(source);
        errors_after(|config| orders(config).requires.push(required))
    };
    assert_eq!(errors("skill.orders >= 2 and site == \"fra\""), [""; 0]);
    assert_eq!(errors("skill.ordres >= 2")[0], "queue.orders.agents: unknown skill \"ordres\"");
    assert_eq!(
        errors("not (site in [\"fra\", \"xyz\"])")[0],
        "queue.orders.agents: unknown site \"xyz\""
    );
    assert_eq!(errors("tags has \"refunds\"")[0], "queue.orders.agents: unknown tag \"refunds\"");
}

#[test]
fn overflow_steps_must_be_ordered_and_relax_requirements() {
    let step = |after_ms, level| OverflowStep {
        after_ms,
        trigger: OverflowTrigger::default(),
        requires: vec![
            Requirement::Skill(skill("orders"), Level(level)),
            Requirement::Language(language("de"), Level(3)),
        ],
        callback: false,
    };
    let errors =
        |overflow: Vec<OverflowStep>| errors_after(|config| orders(config).overflow = overflow);
    assert_eq!(errors(vec![step(30_000, 1)]), [""; 0]);
    assert_eq!(
        errors(vec![step(30_000, 3)]),
        ["queue.orders.overflow[0]: an overflow step can only relax requirements, but this one \
             adds or tightens a requirement"]
    );
    assert_eq!(
        errors(vec![step(30_000, 2)]),
        ["queue.orders.overflow[0]: this overflow step makes no additional agents eligible"]
    );
    let mut last = step(30_000, 1);
    last.requires.remove(1);
    assert_eq!(
        errors(vec![step(30_000, 1), last]),
        ["queue.orders.overflow[1].after: 30000 ms is out of range (30001 ms to 604800000 ms)"]
    );
}

#[test]
fn rejects_queue_without_catch_all_step_and_suggests_one() {
    let with_ben = |change: fn(&mut AgentProfile), overflow: Vec<OverflowStep>| {
        errors_after(|config| {
            let mut ben = agent(config).clone();
            change(&mut ben);
            config.agents.insert(AgentId::new("ben").expect("well formed"), ben);
            orders(config).overflow = overflow;
        })
    };
    let step = |after_ms, requires| OverflowStep {
        after_ms,
        trigger: OverflowTrigger::default(),
        requires,
        callback: false,
    };
    let german = || Requirement::Language(language("de"), Level(3));
    let unskilled = |ben: &mut AgentProfile| ben.skills.clear();
    assert_eq!(
        with_ben(unskilled, Vec::new()),
        ["queue.orders.overflow: customers could wait indefinitely: agent ben lacks skill orders \
             and can never serve this queue; end `overflow` with \
             { after = \"10m\", any_agent = true } so that every frontline agent who speaks the \
             language eventually becomes eligible"]
    );
    let lower = vec![Requirement::Skill(skill("orders"), Level(1)), german()];
    let errors = with_ben(unskilled, vec![step(1_200_000, lower)]);
    assert!(errors[0].contains("after = \"40m\""), "{errors:?}");
    let open = || vec![step(600_000, vec![german()])];
    assert_eq!(with_ben(unskilled, open()), [""; 0]);
    // The last step does not have to admit reserve agents or agents who do not speak the language.
    let foreign = |ben: &mut AgentProfile| ben.languages.clear();
    assert_eq!(with_ben(foreign, Vec::new()), [""; 0]);
    let reserve = |ben: &mut AgentProfile| {
        ben.skills.clear();
        ben.pool = Pool::Reserve;
    };
    assert_eq!(with_ben(reserve, Vec::new()), [""; 0]);
}

fn config_with_32_channels() -> RoutingConfig {
    let mut config = small_config();
    for n in 1..32 {
        let id = ChannelId::new(&format!("channel-{n}")).expect("well formed");
        config.channels.insert(id, ChannelConfig::WEB);
    }
    config
}

const TOO_MANY_CLASSES: ValidationProblem =
    ValidationProblem::TooManyClasses { sets: 257, channels: 32, classes: 8_224, limit: 8_192 };

#[test]
fn rejects_too_many_work_classes() {
    let mut config = config_with_32_channels();
    for n in 0..256 {
        let name = format!("skill-{n}");
        config.skills.insert(skill(&name), name.clone());
        agent(&mut config).skills.insert(skill(&name), Level(5));
        let requires = vec![Requirement::Skill(skill(&name), Level(1))];
        config.queues.insert(queue(&name), QueueConfig { requires, ..orders_queue() });
    }
    let problems: Vec<_> = validate(&config).into_iter().map(|fault| fault.problem).collect();
    assert_eq!(problems, [TOO_MANY_CLASSES]);
}

#[test]
fn rejects_timers_out_of_range_or_order() {
    let errors = errors_after(|config| orders(config).timers.offer_ms = 0);
    assert_eq!(errors, ["queue.orders.timers.offer: 0 ms is out of range (1 ms to 604800000 ms)"]);
    let errors = errors_after(|config| config.policy.agent_suspect_timeout_ms = 5_000);
    assert_eq!(
        errors,
        ["policy.agent_suspect_timeout: 5000 ms must be longer than heartbeat, which is 5000 ms"]
    );
    let errors = errors_after(|config| orders(config).timers.first_reply_reclaim_ms = 60_000);
    assert_eq!(
        errors,
        [
            "queue.orders.timers.first_reply_reclaim: 60000 ms must be longer than first_reply_warn, which is 60000 ms"
        ]
    );
    let errors = errors_after(|config| orders(config).timers.agent_lost_ms = 10_000);
    assert_eq!(
        errors,
        ["queue.orders.timers.agent_lost: 10000 ms is out of range (15000 ms to 120000 ms)"]
    );
}

#[test]
fn rejects_unreachable_rule() {
    let errors = errors_after(|config| {
        let rule = IntakeRule { topic: Some("refund".to_owned()), ..config.intake[0].clone() };
        config.intake.push(rule);
    });
    assert_eq!(
        errors,
        ["intake[1]: this rule is unreachable: rule 1 matches everything that it matches"]
    );
}

#[test]
fn rejects_boost_that_no_queue_allows() {
    let boosted = |config: &mut RoutingConfig| {
        config.intake[0].boost_ms = 30_000;
        for account in config.channel_accounts.values_mut() {
            account.boost_ms = 10_000;
        }
    };
    assert_eq!(errors_after(boosted), Vec::<String>::new());
    let errors = errors_after(|config| {
        boosted(config);
        orders(config).boost_max_ms = 0;
    });
    assert_eq!(
        errors,
        [
            "channel_account.web-de.boost: no queue that this channel account routes to allows a boost: \
             boost_max is 0 in all of them",
            "intake[0].boost: queue \"orders\" does not allow a boost: its boost_max is 0",
        ]
    );
}

#[test]
fn rejects_boost_longer_than_a_day() {
    let errors = errors_after(|config| config.intake[0].boost_ms = 86_400_001);
    assert_eq!(errors, ["intake[0].boost: 86400001 ms is out of range (0 ms to 86400000 ms)"]);
}

#[test]
fn rejects_channel_account_without_queue() {
    let errors = errors_after(|config| {
        config.intake.clear();
        config.queues.clear();
    });
    assert_eq!(
        errors,
        [
            "channel_account.web-de.queue: there is no fallback queue for conversations that match no intake rule"
        ]
    );
}

#[test]
fn rejects_out_of_range_numbers_and_texts() {
    let errors = errors_after(|config| orders(config).waiting_max = 0);
    assert_eq!(errors, ["queue.orders.waiting_max: 0 is out of range (1 to 1000000)"]);
    let errors = errors_after(|config| orders(config).texts.full = "x".repeat(4_097).into());
    assert_eq!(
        errors,
        ["queue.orders.texts.full: the text is 4097 bytes long; it must be 0 to 4096 bytes"]
    );
    let errors = errors_after(|config| {
        config.sites.values_mut().for_each(|site| "Berlin".clone_into(&mut site.time_zone))
    });
    assert_eq!(
        errors,
        ["site.fra.time_zone: \"Berlin\" is not an IANA time zone name such as \"Europe/Berlin\""]
    );
}

#[test]
fn requirement_set_counts_once_per_strategy() {
    let mut config = config_with_32_channels();
    for n in 0..128 {
        let name = format!("skill-{n}");
        config.skills.insert(skill(&name), name.clone());
        agent(&mut config).skills.insert(skill(&name), Level(5));
        for strategy in [Strategy::LongestIdle, Strategy::LeastLoad] {
            let requires = vec![Requirement::Skill(skill(&name), Level(1))];
            config.queues.insert(
                queue(&format!("{name}-{strategy:?}").to_lowercase()),
                QueueConfig { requires, strategy, ..orders_queue() },
            );
        }
    }
    let problems: Vec<_> = validate(&config).into_iter().map(|fault| fault.problem).collect();
    assert_eq!(problems, [TOO_MANY_CLASSES]);
}
