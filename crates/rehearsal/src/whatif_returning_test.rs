//! Tests for returning customers, routing by first message, and bot conversations.

use domain::cell::Cell;
use domain::cell::command::{Command, Open};
use domain::ids::{Body, CellId};
use domain::plan::{Recent, Sticky, StickyIf};

use super::*;
use crate::people::ServedBefore;

#[test]
fn last_agent_routing_is_reproduced() {
    let cast = busy_line(|cast, plan| {
        let queue = cast.people.contacts[0].queue.clone().unwrap();
        plan.queues.get_mut(&queue).unwrap().sticky = Some(Sticky {
            within_ms: 24 * HOUR_MS,
            wait_ms: 600_000,
            only_if: StickyIf::Ready,
        });
        let customers = 0..cast.people.customers.len();
        let courses = customers.map(|_| Course {
            served_before: Some(ServedBefore {
                agent: cast.people.agents[0].name.clone(),
                ago_ms: HOUR_MS,
            }),
            ..Course::default()
        });
        cast.people.courses = courses.collect();
    });
    let mut anybody = (*cast.plan).clone();
    for queue in anybody.queues.values_mut() {
        queue.sticky = None;
    }
    let answer = ask(&heard(&cast, 1), anybody, LINKS).unwrap();
    assert_eq!(answer.again, answer.was);
    assert!(answer.was.fairness < answer.changed.fairness, "{answer:?}");
}

/// Records a workload after modifying each open command with `change`.
fn heard_otherwise(cast: &Cast, change: impl Fn(&mut Open)) -> Recorder {
    let mut entries = Vec::new();
    play_heard(&cast.people, &rules(cast, 1), &mut |cell, entry, _| {
        entries.push((cell.applied(), entry.clone()));
    });
    let mut cell = Cell::new(CellId(1));
    let mut recorder = Recorder::new(HOUR_MS..48 * HOUR_MS);
    for (index, mut entry) in entries {
        if let Command::Open(open) = &mut entry.command {
            change(open);
        }
        let applied = cell.apply(index, &entry);
        recorder.hear(&cell, &entry, &applied);
    }
    recorder
}

/// Records one customer who returns every half hour and never requests a queue.
fn zoe_comes_each_half_hour() -> Recorder {
    let line = Line {
        per_hour: 2.0,
        handle_s: 180.0,
        agents: 2,
    };
    let mut cast = line.cast(80, None, 5);
    // Space the arrivals so that each conversation ends before the next one starts.
    let times = (1..).map(|nth| nth * HOUR_MS / 2);
    for (one, at_ms) in cast.people.customers.iter_mut().zip(times) {
        one.at_ms = at_ms;
    }
    cast.people.contacts[0].queue = None;
    heard_otherwise(&cast, |open| open.customer = name("zoe"))
}

#[test]
fn previous_agent_is_recorded_without_last_agent_routing() {
    let recorder = zoe_comes_each_half_hour();
    let courses = recorder.recording(None, SEED).people.courses;
    let known = courses.iter().filter(|one| one.served_before.is_some());
    assert!(courses.len() > 40, "{}", courses.len());
    assert!(known.count() * 2 > courses.len());
}

/// Returns a copy of the routing configuration with an intake rule that sends matching customers to
/// the German queue.
fn with_row(plan: &FloorPlan, words: WordRule) -> FloorPlan {
    let mut plan = plan.clone();
    plan.intake.push(IntakeRule {
        words: Some(Box::new(words)),
        ..IntakeRule::to(name("de"))
    });
    plan
}

/// Returns the number of arrivals in the German queue under a routing configuration, and the total
/// number of arrivals.
fn german(recorder: &Recorder, plan: FloorPlan) -> (u64, u64) {
    let answer = ask(recorder, plan, LINKS).unwrap();
    let came = answer.changed.queues.get("de").map(|queue| queue.came);
    (came.unwrap_or(0), answer.customers)
}

#[test]
fn changed_intake_rules_match_first_messages() {
    let cast = busy_line(|cast, _| cast.people.contacts[0].queue = None);
    let recorder = heard_otherwise(&cast, |open| {
        let nth: usize = open.customer.as_str().parse().unwrap();
        let said = ["I want a refund", "where is my parcel", "hello", "我要退款"];
        open.body = Some(Body::clear(said[nth % 4]));
    });
    let share = |keywords: &[&str]| {
        let words = WordRule {
            keywords: keywords.iter().map(ToString::to_string).collect(),
            ..WordRule::default()
        };
        let (came, all) = german(&recorder, with_row(&cast.plan, words));
        (4 * came + all / 2) / all
    };
    assert_eq!(share(&["refund*"]), 1, "measured in quarters of all customers");
    assert_eq!(share(&["refund*", "退款"]), 2);
    assert_eq!(share(&["invoice"]), 0);
}

#[test]
fn changed_intake_rules_see_contact_history() {
    let recorder = zoe_comes_each_half_hour();
    let plan = recorder.plan().unwrap();
    let with = |count_min, within_ms| {
        let recent = Recent {
            count_min,
            within_ms,
            topic: None,
        };
        let words = WordRule {
            recent: Some(recent),
            ..WordRule::default()
        };
        with_row(plan, words)
    };
    let (came, all) = german(&recorder, with(3, 2 * HOUR_MS));
    assert!(came + 3 >= all && came < all, "{came} of {all}");
    assert_eq!(german(&recorder, with(3, HOUR_MS)).0, 0);
    let is_told = |plan| ask(&recorder, plan, LINKS).unwrap().without_older;
    assert!(is_told(with(3, 30 * 24 * HOUR_MS)));
    assert!(!is_told(with(3, HOUR_MS)));
}

#[test]
fn bot_only_conversations_are_counted_but_not_queued() {
    let recorder = heard_otherwise(&busy_line(|_, _| {}), |open| open.bot_first = true);
    assert!(recorder.by_bots() > 20, "{}", recorder.by_bots());
    assert!(recorder.recording(None, SEED).people.customers.is_empty());
}
