//! Tests for intake: opening hours, and intake rules that match on message text, language and
//! customer attributes.

use acd::command::refusal::Refusal;
use acd::command::reply::CommandResult;
use acd::command::{Command, IntakeMatches, Open, OutOfHours, RoutingHookResult};
use acd::testing::*;
use types::expression::Expression;
use types::ids::{AttributeId, LanguageId, RoutingConfigVersion};
use types::routing_config::{
    AttributeConfig, AttributeType, CustomerAttribute, IntakeCriteria, IntakeRule, Priority,
    RoutingConfig,
};

/// Builds an open command in which the leader has marked `sales` as outside its opening hours.
fn open_after_hours(acd: &mut TestAcd, customer: &str) -> Open {
    Open {
        closed: Some(Box::new(OutOfHours {
            queue: queue("sales"),
            opens_wall_ms: 7_000,
            opens_local: None,
        })),
        ..acd.open_command(customer)
    }
}

#[test]
fn closed_queue_refuses_new_conversations_with_opening_time() {
    let mut acd = TestAcd::new();
    let open = open_after_hours(&mut acd, "zoe");
    assert_eq!(acd.state().queue_for(&open), Some(queue("sales")));
    let refused =
        Refusal::QueueClosed { queue: queue("sales"), opens_wall_ms: 7_000, text: "Closed".into() };
    assert_eq!(acd.submit(Command::Open(open)), Err(refused));
}

#[test]
fn existing_and_bot_conversations_ignore_opening_hours() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    let open = open_after_hours(&mut acd, "zoe");
    assert!(matches!(
        acd.submit(Command::Open(open)),
        Ok(CommandResult::Opened(opened)) if opened.conversation == id && opened.existing
    ));
    let mut open = open_after_hours(&mut acd, "yan");
    open.bot_first = true;
    assert!(acd.submit(Command::Open(open)).is_ok());
}

#[test]
fn opening_hours_of_other_queue_are_ignored() {
    let mut acd = TestAcd::new();
    let mut open = open_after_hours(&mut acd, "zoe");
    open.queue = Some(queue("billing"));
    assert!(acd.submit(Command::Open(open)).is_ok());
}

#[test]
fn keyword_rule_requires_matching_channel_and_config_version() {
    let mut acd = TestAcd::with(|config_version| {
        let words =
            IntakeCriteria { keywords: vec!["invoice".into()], ..IntakeCriteria::default() };
        config_version.intake = vec![IntakeRule {
            channel: Some(channel("web")),
            criteria: Some(Box::new(words)),
            ..IntakeRule::catch_all(queue("billing"))
        }];
    });
    let mut routed_to = |account: &str, matched: Option<(u64, Vec<u32>)>| {
        let mut open = acd.open_command(&format!("{account} {matched:?}"));
        open.account = account.parse().unwrap();
        open.intake_matches = matched.map(|(config_version, rows)| {
            let config_version = RoutingConfigVersion(config_version);
            Box::new(IntakeMatches { config_version, rows })
        });
        acd.opened(open).queue.to_string()
    };
    assert_eq!(routed_to("web", Some((1, vec![0]))), "billing");
    assert_eq!(routed_to("web", None), "sales");
    assert_eq!(routed_to("web", Some((1, vec![1]))), "sales");
    assert_eq!(
        routed_to("web", Some((7, vec![0]))),
        "sales",
        "the match is for another configuration version"
    );
    assert_eq!(routed_to("app", Some((1, vec![0]))), "sales", "the rule is for another channel");
}

/// Returns a cell that routes gold customers in Frankfurt with at least three orders to `billing`.
fn with_gold_customer_rule() -> TestAcd {
    TestAcd::with(|config| {
        let levels = ["gold", "silver"].map(str::to_owned).into();
        let declared = [
            ("level", AttributeConfig::Listed(levels)),
            ("orders", AttributeConfig::Any(AttributeType::Number)),
        ];
        let declared = declared.map(|(name, values)| (AttributeId::new(name).unwrap(), values));
        config.attributes = declared.into();
        let required = [("level", "gold"), ("orders", "3.."), ("region", "fra")];
        let required = required.map(|(name, value)| (name.to_owned(), vec![value.to_owned()]));
        let words = IntakeCriteria { attributes: required.into(), ..IntakeCriteria::default() };
        config.intake = vec![IntakeRule {
            criteria: Some(Box::new(words)),
            ..IntakeRule::catch_all(queue("billing"))
        }];
    })
}

fn attribute(name: &str, value: &str) -> CustomerAttribute {
    CustomerAttribute { name: AttributeId::new(name).unwrap(), value: value.into() }
}

#[test]
fn intake_rule_can_combine_conditions() {
    let mut acd = TestAcd::with(|config| {
        let declared = [
            ("level", AttributeConfig::Listed(vec!["gold".to_owned()])),
            ("orders", AttributeConfig::Any(AttributeType::Number)),
        ];
        let declared = declared.map(|(name, values)| (AttributeId::new(name).unwrap(), values));
        config.attributes = declared.into();
        config.languages = [(LanguageId::new("en").unwrap(), "English".to_owned())].into();
        let source = "language == \"en\" and not topics has \"survey\" \
                      and (customer.level has \"gold\" or number.orders >= 3)";
        let words = IntakeCriteria {
            condition: Some(Expression::compile(source).unwrap()),
            ..IntakeCriteria::default()
        };
        config.intake = vec![IntakeRule {
            criteria: Some(Box::new(words)),
            ..IntakeRule::catch_all(queue("billing"))
        }];
    });
    for (language, topic, (name, value), routed_to) in [
        ("en-US", "invoice", ("level", "gold"), "billing"),
        ("en", "invoice", ("orders", "3"), "billing"),
        ("en", "invoice", ("orders", "2"), "sales"),
        ("en", "survey", ("level", "gold"), "sales"),
        ("de", "invoice", ("level", "gold"), "sales"),
        // The routing configuration does not list this level.
        ("en", "invoice", ("level", "silver"), "sales"),
    ] {
        let mut open = acd.open_command(&format!("{language} {topic} {value}"));
        open.language = Some(LanguageId::new(language).unwrap());
        open.topics = vec![topic.to_owned()];
        open.attributes = vec![attribute(name, value)];
        let found = acd.opened(open).queue;
        assert_eq!(found, queue(routed_to), "{language} {topic} {name} {value}");
    }
}

#[test]
fn customer_attributes_select_queue_and_are_stored() {
    let mut acd = with_gold_customer_rule();
    for (level, orders, routed_to) in
        [("gold", "3", "billing"), ("gold", "2", "sales"), ("silver", "7", "sales")]
    {
        let attributes = vec![attribute("level", level), attribute("orders", orders)];
        let mut open = acd.open_command(&format!("{level} {orders}"));
        open.attributes = attributes.clone();
        let opened = acd.opened(open);
        assert_eq!(opened.queue, queue(routed_to), "{level}, {orders}");
        assert_eq!(*acd.conversation(opened.conversation).attributes, *attributes);
    }
}

#[test]
fn undeclared_attribute_is_dropped_and_noted_in_routing_decision() {
    let mut acd = with_gold_customer_rule();
    for (name, value) in [("levle", "gold"), ("level", "golden"), ("orders", "many")] {
        let mut open = acd.open_command(&format!("{name} {value}"));
        open.attributes = vec![attribute(name, value), attribute("orders", "7")];
        let id = acd.opened(open.clone()).conversation;
        let found = acd.conversation(id);
        assert_eq!(*found.attributes, [attribute("orders", "7")]);
        let directive = found.routing_decisions.iter().find_map(|one| one.directive.as_ref());
        assert_eq!(*directive.unwrap().reason, *format!("{name} = {value}"));
        // A retry is still recognized after a new configuration declares the attribute.
        let mut config = RoutingConfig::clone(acd.state().routing_config().unwrap());
        let any = AttributeConfig::Any(AttributeType::Text);
        config.attributes.insert(AttributeId::new(name).unwrap(), any);
        config.intake.clear();
        let next = acd.state().meta().config_version.0 + 1;
        acd.activate_config(next, config);
        let again = acd.opened(open);
        assert_eq!((again.conversation, again.existing), (id, false));
        acd = with_gold_customer_rule();
    }
}

#[test]
fn oversized_customer_attribute_is_refused() {
    let mut acd = with_gold_customer_rule();
    let mut open = acd.open_command("zoe");
    open.attributes = vec![attribute("level", &"x".repeat(129))];
    let refused = acd.submit(Command::Open(open));
    assert!(matches!(refused, Err(Refusal::FieldTooLong { .. })), "{refused:?}");
}

#[test]
fn routing_hook_overrides_only_the_fields_it_sets() {
    let mut acd = TestAcd::with(|config| {
        config.intake = vec![IntakeRule {
            priority: Some(Priority::Low),
            boost_ms: 10_000,
            ..IntakeRule::catch_all(queue("billing"))
        }];
    });
    let mut route = |named: Option<&str>, hook_result: RoutingHookResult| {
        let mut open = acd.open_command(&format!("{named:?} {hook_result:?}"));
        open.queue = named.map(queue);
        open.hook_result = Some(Box::new(hook_result));
        let id = acd.opened(open).conversation;
        let found = acd.conversation(id);
        (found.queue.to_string(), found.priority, found.boost_ms)
    };
    let matched = |name: Option<&str>, priority: Option<Priority>, boost_ms: u64| {
        RoutingHookResult { queue: name.map(queue), priority, boost_ms }
    };
    let (normal, urgent) = (Priority::Normal, Priority::Urgent);
    let sales = |priority, boost_ms| ("sales".to_owned(), priority, boost_ms);
    let billing = |priority, boost_ms| ("billing".to_owned(), priority, boost_ms);
    assert_eq!(route(None, matched(Some("sales"), None, 0)), sales(normal, 0));
    assert_eq!(
        route(Some("billing"), matched(Some("sales"), Some(urgent), 5_000)),
        sales(urgent, 5_000)
    );
    assert_eq!(route(None, matched(None, None, 0)), billing(Priority::Low, 10_000));
    assert_eq!(route(None, matched(None, Some(urgent), 5_000)), billing(urgent, 15_000));
    assert_eq!(
        route(None, matched(Some("billing"), None, 5_000)),
        billing(Priority::Low, 15_000),
        "the rule's priority and boost apply when the hook picks the same queue"
    );
    assert_eq!(
        route(None, matched(Some("closed down"), None, 0)),
        billing(Priority::Low, 10_000),
        "a queue that is not configured is ignored"
    );
}

#[test]
fn language_rule_matches_regional_variants() {
    let english = |text: &str| LanguageId::new(text).unwrap();
    let mut acd = TestAcd::with(|config| {
        config.intake = vec![IntakeRule {
            language: Some(english("en")),
            ..IntakeRule::catch_all(queue("billing"))
        }];
    });
    for (tag, routed_to) in [
        ("en", "billing"),
        ("en-US", "billing"),
        ("EN-gb", "billing"),
        ("eng", "sales"),
        ("e", "sales"),
    ] {
        let mut open = acd.open_command(tag);
        open.language = Some(english(tag));
        assert_eq!(acd.opened(open).queue, queue(routed_to), "{tag}");
    }
}
