//! Tests for intake: opening hours, and intake rules that match on message text, language and
//! customer attributes.

use super::support::*;
use crate::cell::command::{Command, Decided, Open, OutOfHours, Says};
use crate::cell::refusal::Refusal;
use crate::cell::reply::Done;
use crate::expression::Expression;
use crate::ids::{AttributeId, LanguageId, PlanVersion};
use crate::plan::{
    AttributePlan, AttributeType, CustomerAttribute, FloorPlan, IntakeRule, Urgency, WordRule,
};

/// Builds an open command in which the leader has marked `sales` as outside its opening hours.
fn at_night(floor: &mut Floor, customer: &str) -> Open {
    Open {
        closed: Some(Box::new(OutOfHours {
            queue: queue("sales"),
            opens_wall_ms: 7_000,
        })),
        ..floor.open_command(customer)
    }
}

#[test]
fn closed_queue_refuses_new_conversations_with_opening_time() {
    let mut floor = Floor::new();
    let open = at_night(&mut floor, "zoe");
    assert_eq!(floor.state().queue_for(&open), Some(queue("sales")));
    let refused = Refusal::QueueClosed {
        queue: queue("sales"),
        opens_wall_ms: 7_000,
        text: "Closed".into(),
    };
    assert_eq!(floor.ask(Command::Open(open)), Err(refused));
}

#[test]
fn existing_and_bot_conversations_ignore_opening_hours() {
    let mut floor = Floor::new();
    let id = floor.open("zoe");
    let open = at_night(&mut floor, "zoe");
    assert!(matches!(
        floor.ask(Command::Open(open)),
        Ok(Done::Opened(opened)) if opened.conversation == id && opened.existing
    ));
    let mut open = at_night(&mut floor, "yan");
    open.bot_first = true;
    assert!(floor.ask(Command::Open(open)).is_ok());
}

#[test]
fn opening_hours_of_other_queue_are_ignored() {
    let mut floor = Floor::new();
    let mut open = at_night(&mut floor, "zoe");
    open.queue = Some(queue("billing"));
    assert!(floor.ask(Command::Open(open)).is_ok());
}

#[test]
fn keyword_rule_requires_matching_channel_and_config_version() {
    let mut floor = Floor::with(|plan| {
        let words = WordRule {
            keywords: vec!["invoice".into()],
            ..WordRule::default()
        };
        plan.intake = vec![IntakeRule {
            channel: Some(channel("web")),
            words: Some(Box::new(words)),
            ..IntakeRule::to(queue("billing"))
        }];
    });
    let mut goes_to = |account: &str, says: Option<(u64, Vec<u32>)>| {
        let mut open = floor.open_command(&format!("{account} {says:?}"));
        open.account = account.parse().unwrap();
        open.says = says.map(|(plan, rows)| {
            let plan = PlanVersion(plan);
            Box::new(Says { plan, rows })
        });
        floor.opened(open).queue.to_string()
    };
    assert_eq!(goes_to("web", Some((1, vec![0]))), "billing");
    assert_eq!(goes_to("web", None), "sales");
    assert_eq!(goes_to("web", Some((1, vec![1]))), "sales");
    assert_eq!(
        goes_to("web", Some((7, vec![0]))),
        "sales",
        "the match is for another configuration version"
    );
    assert_eq!(
        goes_to("app", Some((1, vec![0]))),
        "sales",
        "the rule is for another channel"
    );
}

/// Returns a cell that routes gold customers in Frankfurt with at least three orders to `billing`.
fn for_good_customers() -> Floor {
    Floor::with(|plan| {
        let levels = ["gold", "silver"].map(str::to_owned).into();
        let declared = [
            ("level", AttributePlan::Listed(levels)),
            ("orders", AttributePlan::Any(AttributeType::Number)),
        ];
        let declared = declared.map(|(name, values)| (AttributeId::new(name).unwrap(), values));
        plan.attributes = declared.into();
        let asked = [("level", "gold"), ("orders", "3.."), ("region", "fra")];
        let asked = asked.map(|(name, value)| (name.to_owned(), vec![value.to_owned()]));
        let words = WordRule {
            attributes: asked.into(),
            ..WordRule::default()
        };
        plan.intake = vec![IntakeRule {
            words: Some(Box::new(words)),
            ..IntakeRule::to(queue("billing"))
        }];
    })
}

fn known(name: &str, value: &str) -> CustomerAttribute {
    CustomerAttribute {
        name: AttributeId::new(name).unwrap(),
        value: value.into(),
    }
}

#[test]
fn intake_rule_can_combine_conditions() {
    let mut floor = Floor::with(|plan| {
        let declared = [
            ("level", AttributePlan::Listed(vec!["gold".to_owned()])),
            ("orders", AttributePlan::Any(AttributeType::Number)),
        ];
        let declared = declared.map(|(name, values)| (AttributeId::new(name).unwrap(), values));
        plan.attributes = declared.into();
        plan.languages = [(LanguageId::new("en").unwrap(), "English".to_owned())].into();
        let source = "language == \"en\" and not topics has \"survey\" \
                      and (customer.level has \"gold\" or number.orders >= 3)";
        let words = WordRule {
            condition: Some(Expression::compile(source).unwrap()),
            ..WordRule::default()
        };
        plan.intake = vec![IntakeRule {
            words: Some(Box::new(words)),
            ..IntakeRule::to(queue("billing"))
        }];
    });
    for (language, topic, (name, value), goes_to) in [
        ("en-US", "invoice", ("level", "gold"), "billing"),
        ("en", "invoice", ("orders", "3"), "billing"),
        ("en", "invoice", ("orders", "2"), "sales"),
        ("en", "survey", ("level", "gold"), "sales"),
        ("de", "invoice", ("level", "gold"), "sales"),
        // The routing configuration does not list this level.
        ("en", "invoice", ("level", "silver"), "sales"),
    ] {
        let mut open = floor.open_command(&format!("{language} {topic} {value}"));
        open.language = Some(LanguageId::new(language).unwrap());
        open.topics = vec![topic.to_owned()];
        open.attributes = vec![known(name, value)];
        let found = floor.opened(open).queue;
        assert_eq!(found, queue(goes_to), "{language} {topic} {name} {value}");
    }
}

#[test]
fn customer_attributes_select_queue_and_are_stored() {
    let mut floor = for_good_customers();
    for (level, orders, goes_to) in [
        ("gold", "3", "billing"),
        ("gold", "2", "sales"),
        ("silver", "7", "sales"),
    ] {
        let said = vec![known("level", level), known("orders", orders)];
        let mut open = floor.open_command(&format!("{level} {orders}"));
        open.attributes = said.clone();
        let opened = floor.opened(open);
        assert_eq!(opened.queue, queue(goes_to), "{level}, {orders}");
        assert_eq!(*floor.conversation(opened.conversation).attributes, *said);
    }
}

#[test]
fn undeclared_attribute_is_dropped_and_noted_in_routing_decision() {
    let mut floor = for_good_customers();
    for (name, value) in [("levle", "gold"), ("level", "golden"), ("orders", "many")] {
        let mut open = floor.open_command(&format!("{name} {value}"));
        open.attributes = vec![known(name, value), known("orders", "7")];
        let id = floor.opened(open.clone()).conversation;
        let found = floor.conversation(id);
        assert_eq!(*found.attributes, [known("orders", "7")]);
        let told = found.receipts.iter().find_map(|one| one.ordered.as_ref());
        assert_eq!(*told.unwrap().why, *format!("{name} = {value}"));
        // A retry is still recognized after a new configuration declares the attribute.
        let mut plan = FloorPlan::clone(floor.state().plan().unwrap());
        let any = AttributePlan::Any(AttributeType::Text);
        plan.attributes.insert(AttributeId::new(name).unwrap(), any);
        plan.intake.clear();
        let next = floor.state().meta().plan.0 + 1;
        floor.adopt(next, plan);
        let again = floor.opened(open);
        assert_eq!((again.conversation, again.existing), (id, false));
        floor = for_good_customers();
    }
}

#[test]
fn oversized_customer_attribute_is_refused() {
    let mut floor = for_good_customers();
    let mut open = floor.open_command("zoe");
    open.attributes = vec![known("level", &"x".repeat(129))];
    let refused = floor.ask(Command::Open(open));
    assert!(
        matches!(refused, Err(Refusal::FieldTooLong { .. })),
        "{refused:?}"
    );
}

#[test]
fn routing_hook_overrides_only_the_fields_it_sets() {
    let mut floor = Floor::with(|plan| {
        plan.intake = vec![IntakeRule {
            urgency: Some(Urgency::Background),
            boost_ms: 10_000,
            ..IntakeRule::to(queue("billing"))
        }];
    });
    let mut goes = |named: Option<&str>, decided: Decided| {
        let mut open = floor.open_command(&format!("{named:?} {decided:?}"));
        open.queue = named.map(queue);
        open.decided = Some(Box::new(decided));
        let id = floor.opened(open).conversation;
        let found = floor.conversation(id);
        (found.queue.to_string(), found.urgency, found.boost_ms)
    };
    let says = |name: Option<&str>, urgency: Option<Urgency>, boost_ms: u64| Decided {
        queue: name.map(queue),
        urgency,
        boost_ms,
    };
    let (normal, urgent) = (Urgency::Normal, Urgency::Emergency);
    let sales = |urgency, boost_ms| ("sales".to_owned(), urgency, boost_ms);
    let billing = |urgency, boost_ms| ("billing".to_owned(), urgency, boost_ms);
    assert_eq!(goes(None, says(Some("sales"), None, 0)), sales(normal, 0));
    assert_eq!(
        goes(Some("billing"), says(Some("sales"), Some(urgent), 5_000)),
        sales(urgent, 5_000)
    );
    assert_eq!(
        goes(None, says(None, None, 0)),
        billing(Urgency::Background, 10_000)
    );
    assert_eq!(
        goes(None, says(None, Some(urgent), 5_000)),
        billing(urgent, 15_000)
    );
    assert_eq!(
        goes(None, says(Some("billing"), None, 5_000)),
        billing(Urgency::Background, 15_000),
        "the rule's priority and boost apply when the hook picks the same queue"
    );
    assert_eq!(
        goes(None, says(Some("closed down"), None, 0)),
        billing(Urgency::Background, 10_000),
        "a queue that is not configured is ignored"
    );
}

#[test]
fn language_rule_matches_regional_variants() {
    let english = |text: &str| LanguageId::new(text).unwrap();
    let mut floor = Floor::with(|plan| {
        plan.intake = vec![IntakeRule {
            language: Some(english("en")),
            ..IntakeRule::to(queue("billing"))
        }];
    });
    for (tag, goes_to) in [
        ("en", "billing"),
        ("en-US", "billing"),
        ("EN-gb", "billing"),
        ("eng", "sales"),
        ("e", "sales"),
    ] {
        let mut open = floor.open_command(tag);
        open.language = Some(english(tag));
        assert_eq!(floor.opened(open).queue, queue(goes_to), "{tag}");
    }
}
