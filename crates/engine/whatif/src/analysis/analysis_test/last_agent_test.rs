//! Tests for returning customers, routing by first message, and bot conversations.

use acd::Cell;
use acd::command::{Command, Open};
use types::ids::{Body, CellId};
use types::routing_config::{RecentContacts, StickyCondition, StickyRouting};

use super::*;
use crate::workload::PreviousAgent;

#[test]
fn last_agent_routing_is_reproduced() {
    let setup = overloaded_queue(|setup, config| {
        let queue = setup.workload.contacts[0].queue.clone().unwrap();
        config.queues.get_mut(&queue).unwrap().sticky = Some(StickyRouting {
            within_ms: 24 * HOUR_MS,
            wait_ms: 600_000,
            only_if: StickyCondition::Ready,
        });
        let customers = 0..setup.workload.customers.len();
        let scripts = customers.map(|_| ConversationScript {
            previous_agent: Some(PreviousAgent {
                agent: setup.workload.agents[0].name.clone(),
                ago_ms: HOUR_MS,
            }),
            ..ConversationScript::default()
        });
        setup.workload.scripts = scripts.collect();
    });
    let mut without_sticky = (*setup.routing_config).clone();
    for queue in without_sticky.queues.values_mut() {
        queue.sticky = None;
    }
    let report = analyze(&record_workload(&setup, 1), without_sticky, LATENCY).unwrap();
    assert_eq!(report.baseline, report.actual);
    assert!(report.actual.fairness < report.changed.fairness, "{report:?}");
}

/// Records a workload after modifying each open command with `change`.
fn record_modified(setup: &SimulationSetup, change: impl Fn(&mut Open)) -> Recorder {
    record_modified_into(Recorder::new(HOUR_MS..48 * HOUR_MS), setup, change)
}

fn record_modified_into(
    mut recorder: Recorder,
    setup: &SimulationSetup,
    change: impl Fn(&mut Open),
) -> Recorder {
    let mut entries = Vec::new();
    simulate_observed(&setup.workload, &config(setup, 1), &mut |cell, entry, _| {
        entries.push((cell.applied(), entry.clone()));
    });
    let mut cell = Cell::new(CellId(1));
    for (index, mut entry) in entries {
        if let Command::Open(open) = &mut entry.command {
            change(open);
        }
        let applied = cell.apply(index, &entry);
        recorder.observe(&cell, &entry, &applied);
    }
    recorder
}

/// Records one customer who returns every half hour and never requests a queue.
fn record_returning_customer() -> Recorder {
    let model = QueueModel { arrivals_per_hour: 2.0, handle_s: 180.0, agents: 2 };
    let mut setup = model.generate(80, None, 5);
    // Space the arrivals so that each conversation ends before the next one starts.
    let times = (1..).map(|nth| nth * HOUR_MS / 2);
    for (one, at_ms) in setup.workload.customers.iter_mut().zip(times) {
        one.at_ms = at_ms;
    }
    setup.workload.contacts[0].queue = None;
    record_modified(&setup, |open| open.customer = name("zoe"))
}

#[test]
fn previous_agent_is_recorded_without_last_agent_routing() {
    let recorder = record_returning_customer();
    let scripts = recorder.recording(None, SEED).workload.scripts;
    let known = scripts.iter().filter(|one| one.previous_agent.is_some());
    assert!(scripts.len() > 40, "{}", scripts.len());
    assert!(known.count() * 2 > scripts.len());
}

/// Returns a copy of the routing configuration with an intake rule that sends matching customers to
/// the German queue.
fn with_intake_rule(config: &RoutingConfig, words: IntakeCriteria) -> RoutingConfig {
    let mut config = config.clone();
    config
        .intake
        .push(IntakeRule { criteria: Some(Box::new(words)), ..IntakeRule::catch_all(name("de")) });
    config
}

/// Returns the number of arrivals in the German queue under a routing configuration, and the total
/// number of arrivals.
fn german_arrivals(recorder: &Recorder, config: RoutingConfig) -> (u64, u64) {
    let report = analyze(recorder, config, LATENCY).unwrap();
    let arrivals = report.changed.queues.get("de").map(|queue| queue.arrived);
    (arrivals.unwrap_or(0), report.customers)
}

#[test]
fn changed_intake_rules_match_first_messages() {
    let setup = overloaded_queue(|setup, _| setup.workload.contacts[0].queue = None);
    let recorder = record_modified(&setup, |open| {
        let nth: usize = open.customer.as_str().parse().unwrap();
        let messages = ["I want a refund", "where is my parcel", "hello", "我要退款"];
        open.body = Some(Body::plaintext(messages[nth % 4]));
    });
    let share = |keywords: &[&str]| {
        let words = IntakeCriteria {
            keywords: keywords.iter().map(ToString::to_string).collect(),
            ..IntakeCriteria::default()
        };
        let (arrivals, all) =
            german_arrivals(&recorder, with_intake_rule(&setup.routing_config, words));
        (4 * arrivals + all / 2) / all
    };
    assert_eq!(share(&["refund*"]), 1, "measured in quarters of all customers");
    assert_eq!(share(&["refund*", "退款"]), 2);
    assert_eq!(share(&["invoice"]), 0);
}

#[test]
fn changed_intake_rules_see_contact_history() {
    let recorder = record_returning_customer();
    let config = recorder.routing_config().unwrap();
    let with = |count_min, within_ms| {
        let recent = RecentContacts { count_min, within_ms, topic: None };
        let words = IntakeCriteria { recent: Some(recent), ..IntakeCriteria::default() };
        with_intake_rule(config, words)
    };
    let (arrivals, all) = german_arrivals(&recorder, with(3, 2 * HOUR_MS));
    assert!(arrivals + 3 >= all && arrivals < all, "{arrivals} of {all}");
    assert_eq!(german_arrivals(&recorder, with(3, HOUR_MS)).0, 0);
    let is_history_truncated =
        |config| analyze(&recorder, config, LATENCY).unwrap().history_truncated;
    assert!(is_history_truncated(with(3, 30 * 24 * HOUR_MS)));
    assert!(!is_history_truncated(with(3, HOUR_MS)));
}

#[test]
fn bot_only_conversations_are_counted_but_not_queued() {
    let recorder = record_modified(&overloaded_queue(|_, _| {}), |open| open.bot_first = true);
    assert!(recorder.bot_only_count() > 20, "{}", recorder.bot_only_count());
    assert!(recorder.recording(None, SEED).workload.customers.is_empty());
}

#[test]
fn synthetic_conversations_are_recorded_only_on_request() {
    let setup = overloaded_queue(|_, _| {});
    let customers = |include| {
        let recorder = Recorder::new(HOUR_MS..48 * HOUR_MS).include_synthetic(include);
        let recorder = record_modified_into(recorder, &setup, |open| open.synthetic = true);
        recorder.recording(None, SEED).workload.customers.len()
    };
    assert_eq!(customers(false), 0);
    assert!(customers(true) > 20);
}
