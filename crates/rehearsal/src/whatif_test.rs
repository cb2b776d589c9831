//! Tests for what-if analysis. The recordings come from the simulator, so every log entry is known.

use std::ops::Range;
use std::sync::{Mutex, OnceLock};

use domain::cell::command::{Decided, Entry, Group};
use domain::ids::AttributeId;
use domain::plan::{
    AttributePlan, CustomerAttribute, Early, FloorPlan, HoursPlan, IntakeRule, Level, Pool,
    Requirement, Timers, Urgency, Widening, WordRule,
};

use super::*;
use crate::erlang::Line;
use crate::floor::play_heard;
use crate::people::{Act, Answer, Course, Deed, Duty, Grouped, Pause, Says, Turn};
use crate::profile::Days;
use crate::scenario::{Cast, Scenario, name};

#[path = "whatif_nodes_test.rs"]
mod nodes;
#[path = "whatif_returning_test.rs"]
mod returning;

const LINKS: Links = Links {
    round_trip_ms: 100,
    commit_ms: 100,
};
const HOUR_MS: u64 = 3_600_000;

/// Returns one day at four sites, recorded from the second hour on. All tests share this recording.
fn recorded() -> &'static (Cast, Recorder) {
    static RECORDED: OnceLock<(Cast, Recorder)> = OnceLock::new();
    RECORDED.get_or_init(record)
}

fn record() -> (Cast, Recorder) {
    let scenario = Scenario {
        agents: 16,
        days: 1,
        seed: 3,
        elsewhere_ms: 0,
    };
    let cast = scenario.cast(&Days::built_in());
    let recorder = heard(&cast, 4);
    (cast, recorder)
}

/// Simulates a workload and records its log entries.
fn heard(cast: &Cast, cells: usize) -> Recorder {
    heard_of(HOUR_MS..48 * HOUR_MS, cast, cells)
}

fn heard_of(asked: Range<u64>, cast: &Cast, cells: usize) -> Recorder {
    let mut recorder = Recorder::new(asked);
    play_heard(
        &cast.people,
        &rules(cast, cells),
        &mut |cell, entry, applied| {
            recorder.hear(cell, entry, applied);
        },
    );
    recorder
}

fn rules(cast: &Cast, cells: usize) -> Rules {
    Rules {
        plan: cast.plan.clone(),
        cells,
        links: Some(LINKS),
        seed: SEED,
        begins_wall_ms: 0,
    }
}

/// Returns an overloaded site with two agents who each handle one conversation at a time.
fn busy_line(change: impl FnOnce(&mut Cast, &mut FloorPlan)) -> Cast {
    let line = Line {
        per_hour: 50.0,
        handle_s: 180.0,
        agents: 2,
    };
    let mut cast = line.cast(400, Some(600.0), 5);
    let mut plan = (*cast.plan).clone();
    change(&mut cast, &mut plan);
    cast.plan = Arc::new(plan);
    cast
}

/// Gives every third customer a modified copy of the first contact profile.
fn every_third_comes_otherwise(cast: &mut Cast, change: impl FnOnce(&mut crate::people::Contact)) {
    let mut other = cast.people.contacts[0].clone();
    change(&mut other);
    cast.people.contacts.push(other);
    let customers = cast.people.customers.iter_mut();
    customers.step_by(3).for_each(|one| one.contact = 1);
}

/// Returns a copy of the routing configuration in which half of the agents speak only one language.
fn poorer(plan: &FloorPlan) -> FloorPlan {
    let mut plan = plan.clone();
    for agent in plan.agents.values_mut().step_by(2) {
        let best = agent.languages.values().copied().max().unwrap_or(Level(5));
        let mut kept = false;
        agent.languages.retain(|_, level| {
            let keep = *level == best && !kept;
            kept |= keep;
            keep
        });
    }
    plan
}

#[test]
fn unchanged_config_reproduces_actual_outcomes() {
    let (cast, recorder) = recorded();
    let answer = ask(recorder, (*cast.plan).clone(), LINKS).unwrap();
    assert!(answer.customers > 500, "{}", answer.customers);
    assert!(
        answer.was.left > 0 && answer.was.elsewhere > 0,
        "{:?}",
        answer.was
    );
    assert_eq!(answer.again, answer.was);
    assert_eq!(answer.changed, answer.was);
    let decisions = recorder.decisions();
    assert!(decisions.choices > 0);
    assert_eq!(
        decisions.choices_otherwise, 0,
        "each request logs the inputs of its decision"
    );
}

#[test]
fn analysis_reports_progress() {
    let cast = busy_line(|_, _| {});
    let percents = Mutex::new(Vec::new());
    let tell = |done: u64| percents.lock().unwrap().push(done);
    let answer = ask_telling(&heard(&cast, 1), (*cast.plan).clone(), (LINKS, &tell));
    answer.unwrap();
    let told = percents.into_inner().unwrap();
    assert!(told.len() > 50, "{told:?}");
    assert_eq!(told.iter().max(), Some(&100));
}

#[test]
fn priority_from_intake_rule_or_hook_is_reproduced() {
    let by_service = busy_line(|cast, _| {
        every_third_comes_otherwise(cast, |contact| {
            contact.decided = Some(Decided {
                queue: None,
                urgency: Some(Urgency::Emergency),
                boost_ms: 0,
            });
        });
    });
    let by_rule = busy_line(|cast, plan| {
        let queue = cast.people.contacts[0].queue.clone().unwrap();
        let rules = plan.queues.get_mut(&queue).unwrap();
        rules.boost_ms_max = 300_000;
        plan.intake.push(IntakeRule {
            language: None,
            channel: None,
            words: None,
            topic: Some("gold".to_owned()),
            queue,
            boost_ms: 300_000,
            urgency: None,
        });
        every_third_comes_otherwise(cast, |contact| {
            contact.queue = None;
            contact.topics = vec!["gold".to_owned()];
        });
    });
    for cast in [by_service, by_rule] {
        let answer = ask(&heard(&cast, 1), (*cast.plan).clone(), LINKS).unwrap();
        assert!(answer.was.overtaken > 20, "{:?}", answer.was);
        assert_eq!(answer.again, answer.was);
    }
}

#[test]
fn new_priority_rule_uses_recorded_customer_attributes() {
    let level = || AttributeId::new("level").unwrap();
    let gold = || vec!["gold".to_owned()];
    let line = busy_line(|cast, plan| {
        plan.attributes
            .insert(level(), AttributePlan::Listed(gold()));
        let queue = cast.people.contacts[0].queue.clone().unwrap();
        plan.queues.get_mut(&queue).unwrap().boost_ms_max = 300_000;
        every_third_comes_otherwise(cast, |contact| {
            contact.queue = None;
            contact.attributes = vec![CustomerAttribute {
                name: level(),
                value: "gold".into(),
            }];
        });
    });
    let mut changed = (*line.plan).clone();
    let words = WordRule {
        attributes: [("level".to_owned(), gold())].into(),
        ..WordRule::default()
    };
    changed.intake.push(IntakeRule {
        words: Some(Box::new(words)),
        boost_ms: 300_000,
        ..IntakeRule::to(line.people.contacts[0].queue.clone().unwrap())
    });
    let answer = ask(&heard(&line, 1), changed, LINKS).unwrap();
    assert!(
        answer.changed.overtaken > answer.was.overtaken + 20,
        "{answer:?}"
    );
}

#[test]
fn new_agent_works_shift_or_is_reported_as_unscheduled() {
    let cast = busy_line(|_, _| {});
    // Move the recording three days later. No shift starts before 1970, so one already running at
    // the epoch would be missed.
    let mut recorder = Recorder::new(73 * HOUR_MS..120 * HOUR_MS);
    play_heard(
        &cast.people,
        &rules(&cast, 1),
        &mut |cell, entry, applied| {
            let later = Entry {
                wall_ms: entry.wall_ms + 72 * HOUR_MS,
                ..entry.clone()
            };
            recorder.hear(cell, &later, applied);
        },
    );
    let with = |shift| {
        let mut changed = (*cast.plan).clone();
        let always = HoursPlan {
            time_zone: "Europe/Berlin".to_owned(),
            open: vec!["daily 00:00-24:00".to_owned()],
        };
        changed.hours.insert(name("always"), always);
        let mut ana = changed.agents.values().next().unwrap().clone();
        ana.shift = shift;
        changed.agents.insert(name("ana"), ana);
        ask(&recorder, changed, LINKS).unwrap()
    };
    let without = with(None);
    assert_eq!(without.never_there, ["ana"]);
    assert_eq!(without.changed, without.again, "an agent without a shift handles nothing");
    let hired = with(Some(name("always")));
    assert!(hired.never_there.is_empty());
    assert_eq!(hired.again, without.again);
    assert!(hired.changed.left < hired.again.left, "{hired:?}");
}

#[test]
fn agent_logout_is_reproduced() {
    let late = busy_line(|cast, plan| {
        let queue = cast.people.contacts[0].queue.clone().unwrap();
        let rules = plan.queues.get_mut(&queue).unwrap();
        // The second agent takes customers after a long wait, or immediately if the first agent is
        // logged out.
        rules.requires.push(Requirement::Tier(1));
        rules.widen = vec![Widening {
            after_ms: HOUR_MS,
            early: Early::default(),
            requires: vec![Requirement::Tier(2)],
        }];
        plan.agents.values_mut().nth(1).unwrap().tier = 2;
        cast.people.duties.push(Duty {
            at_ms: 3 * HOUR_MS,
            agent: 0,
            turn: Turn::Leaves,
        });
    });
    let answer = ask(&heard(&late, 1), (*late.plan).clone(), LINKS).unwrap();
    assert!(answer.was.served > 80, "{:?}", answer.was);
    assert_eq!(answer.again, answer.was);
}

#[test]
fn customer_served_after_period_is_not_abandoned() {
    let cast = busy_line(|cast, _| {
        let customers = cast.people.customers.iter_mut();
        customers.for_each(|one| one.patience_ms = 48 * HOUR_MS);
        cast.people.duties[1].at_ms = 5 * HOUR_MS;
    });
    let recorder = heard_of(HOUR_MS..3 * HOUR_MS, &cast, 1);
    let answer = ask(&recorder, (*cast.plan).clone(), LINKS).unwrap();
    assert_eq!(answer.was.left, 0);
}

#[test]
fn customers_waiting_at_period_end_compete_with_later_arrivals() {
    let cast = busy_line(|_, _| {});
    let recorder = heard_of(HOUR_MS..3 * HOUR_MS, &cast, 1);
    let answer = ask(&recorder, (*cast.plan).clone(), LINKS).unwrap();
    assert!((50..200).contains(&answer.customers), "{answer:?}");
    // Fairness also includes agent load during the warm-up and cool-down.
    let fairness = answer.was.fairness;
    let again = Told {
        fairness,
        ..answer.again
    };
    assert_eq!(again, answer.was);
}

#[test]
fn refused_customers_are_counted_and_replayed() {
    let full = busy_line(|cast, plan| {
        let queue = cast.people.contacts[0].queue.clone().unwrap();
        plan.queues.get_mut(&queue).unwrap().waiting_max = 2;
    });
    let mut roomy = (*full.plan).clone();
    for queue in roomy.queues.values_mut() {
        queue.waiting_max = 1_000;
    }
    let answer = ask(&heard(&full, 1), roomy, LINKS).unwrap();
    assert!(answer.was.refused > 20, "{:?}", answer.was);
    assert_eq!(answer.again.refused, answer.was.refused);
    assert_eq!(answer.changed.refused, 0);
    let all = answer.changed.served + answer.changed.left;
    assert_eq!(all, answer.customers);
}

#[test]
fn queue_pause_is_reproduced() {
    let paused = busy_line(|cast, _| {
        let queue = cast.people.contacts[0].queue.clone().unwrap();
        let pause = |(hour, begins)| Pause {
            at_ms: hour * HOUR_MS,
            cell: 0,
            queue: queue.clone(),
            begins,
        };
        cast.people.pauses = [(2, true), (3, false)].map(pause).to_vec();
    });
    let answer = ask(&heard(&paused, 1), (*paused.plan).clone(), LINKS).unwrap();
    assert!(answer.was.refused > 20, "{:?}", answer.was);
    assert_eq!(answer.again, answer.was);
}

#[test]
fn agent_reassignment_is_reproduced() {
    let helped = busy_line(|cast, plan| {
        let queue = cast.people.contacts[0].queue.clone().unwrap();
        let rules = plan.queues.get_mut(&queue).unwrap();
        rules
            .requires
            .push(Requirement::Pools([Pool::Floor].into()));
        // The second agent works in the back office and helps out for two hours.
        plan.agents.values_mut().nth(1).unwrap().pool = Pool::BackOffice;
        let put = |(hour, pool)| Grouped {
            at_ms: hour * HOUR_MS,
            agent: 1,
            group: Group {
                pool,
                ..Group::default()
            },
        };
        cast.people.groups = [(2, Some(Pool::Floor)), (4, None)].map(put).to_vec();
    });
    let answer = ask(&heard(&helped, 1), (*helped.plan).clone(), LINKS).unwrap();
    assert!(answer.was.fairness > 0.55, "one agent alone would give 0.5: {answer:?}");
    assert_eq!(answer.again, answer.was);
}

/// Builds the actions of one segment from delays in seconds since its start.
fn acts<const N: usize>(deeds: [(u64, Deed); N]) -> Vec<Act> {
    let acts = deeds.map(|(after_s, deed)| Act {
        after_ms: after_s * 1_000,
        deed,
    });
    acts.to_vec()
}

/// Returns a script in which the first agent performs these actions.
fn had(deeds: Vec<Act>) -> Course {
    Course {
        stretches: vec![Vec::new(), deeds],
        ..Course::default()
    }
}

/// Returns a script in which the first offer gets the given response.
fn answered(says: Says) -> Course {
    let after_ms = 5_000;
    Course {
        answers: vec![Answer { after_ms, says }],
        ..Course::default()
    }
}

#[test]
fn declines_missed_offers_holds_and_transfers_are_reproduced() {
    let second = || name::<QueueId>("second");
    let agent = || name("agent-001");
    let courses = [
        answered(Says::Declines),
        answered(Says::Nothing),
        had(acts([
            (0, Deed::Replies),
            (20, Deed::Holds),
            (80, Deed::Writes),
            (150, Deed::Ends),
        ])),
        had(acts([(30, Deed::ToQueue(second()))])),
        had(acts([(
            30,
            Deed::ToAgent {
                agent: agent(),
                waits: true,
            },
        )])),
        had(acts([(30, Deed::BackToLine)])),
        Course::default(),
    ];
    for (nth, course) in courses.iter().enumerate() {
        let cast = busy_line(|cast, plan| {
            let first = cast.people.contacts[0].queue.clone().unwrap();
            let rules = plan.queues[&first].clone();
            plan.queues.insert(second(), rules);
            let customers = 0..cast.people.customers.len();
            let every_third = customers.map(|at| match at % 3 {
                0 => course.clone(),
                _ => Course::default(),
            });
            cast.people.courses = every_third.collect();
        });
        let answer = ask(&heard(&cast, 1), (*cast.plan).clone(), LINKS).unwrap();
        assert!(answer.was.served > 100, "script {nth}: {:?}", answer.was);
        assert_eq!(answer.again, answer.was, "script {nth}");
    }
}

#[test]
fn immediate_not_ready_returns_offers_in_replay() {
    let cast = busy_line(|cast, _| {
        let customers = cast.people.customers.iter_mut();
        customers.for_each(|one| one.accept_ms = 15_000);
        let minutes = (60..480).step_by(5).zip([0, 1].into_iter().cycle());
        let pauses = minutes.flat_map(|(minute, agent)| {
            [(minute, Turn::Stops), (minute + 1, Turn::Begins)].map(|(minute, turn)| Duty {
                at_ms: minute * 60_000,
                agent,
                turn,
            })
        });
        cast.people.duties.extend(pauses);
    });
    let answer = ask(&heard(&cast, 1), (*cast.plan).clone(), LINKS).unwrap();
    assert!(answer.was.served > 100, "{:?}", answer.was);
    assert_eq!(answer.again, answer.was);
}

#[test]
fn agent_return_after_missed_offers_is_reproduced() {
    let cast = busy_line(|cast, _| {
        let courses = cast.people.customers.iter().map(|one| {
            // No agent answers offers for twenty minutes.
            let is_missed = (60..80).contains(&(one.at_ms / 60_000));
            let answers = usize::from(is_missed) * 20;
            let missed = Answer {
                after_ms: 0,
                says: Says::Nothing,
            };
            Course {
                answers: vec![missed; answers],
                ..Course::default()
            }
        });
        cast.people.courses = courses.collect();
        let back = [0, 1].map(|agent| Duty {
            at_ms: 3 * HOUR_MS,
            agent,
            turn: Turn::Begins,
        });
        cast.people.duties.extend(back);
    });
    let answer = ask(&heard(&cast, 1), (*cast.plan).clone(), LINKS).unwrap();
    assert!(answer.was.served > 100, "{:?}", answer.was);
    assert_eq!(answer.again, answer.was);
}

#[test]
fn default_timers_reclaim_same_conversations_in_replay() {
    let cast = busy_line(|cast, plan| {
        for queue in plan.queues.values_mut() {
            queue.timers = Timers::default();
        }
        for channel in plan.channels.values_mut() {
            channel.gone_ms = 120_000;
        }
        let customers = 0..cast.people.customers.len();
        let courses = customers.map(|at| Course {
            // For every fifth customer, the first agent never replies.
            stretches: match at % 5 {
                0 => vec![Vec::new(), acts([(900, Deed::Ends)])],
                _ => Vec::new(),
            },
            leaves_silently: true,
            ..Course::default()
        });
        cast.people.courses = courses.collect();
    });
    let answer = ask(&heard(&cast, 1), (*cast.plan).clone(), LINKS).unwrap();
    assert!(answer.was.left > 20, "{:?}", answer.was);
    assert_eq!(answer.again, answer.was);
}

#[test]
fn fewer_eligible_agents_gives_worse_results() {
    let (cast, recorder) = recorded();
    let answer = ask(recorder, poorer(&cast.plan), LINKS).unwrap();
    let (was, changed) = (&answer.was, &answer.changed);
    assert!(
        changed.left > was.left && changed.mean_wait_ms > was.mean_wait_ms,
        "{answer:?}"
    );
    assert_eq!(changed.served + changed.left, was.served + was.left);
}

#[test]
fn refused_customers_are_neither_served_nor_abandoned() {
    let (cast, recorder) = recorded();
    let mut closed = (*cast.plan).clone();
    let day = HoursPlan {
        time_zone: "Europe/Berlin".to_owned(),
        open: vec!["daily 08:00-16:00".to_owned()],
    };
    closed.hours.insert("day".parse().unwrap(), day);
    let mut queues = closed.queues.values_mut();
    queues.next().unwrap().paused = true;
    queues.next().unwrap().hours = Some("day".parse().unwrap());
    let answer = ask(recorder, closed, LINKS).unwrap();
    let (was, changed) = (&answer.was.queues, &answer.changed);
    let mut came = was
        .keys()
        .map(|queue| changed.queues.get(queue).map_or(0, |told| told.came));
    assert_eq!(came.next(), Some(0), "paused");
    let by_day = came.next().unwrap();
    let all_day = was.values().nth(1).unwrap().came;
    assert!(0 < by_day && by_day < all_day, "{by_day} of {all_day}");
    let all = changed.refused + changed.served + changed.left;
    assert_eq!(all, answer.customers);
}

#[test]
fn changed_objective_applies_to_all_runs() {
    let cast = busy_line(|_, _| {});
    let mut changed = (*cast.plan).clone();
    for queue in changed.queues.values_mut() {
        queue.service_level.threshold_ms = 600_000;
    }
    let answer = ask(&heard(&cast, 1), changed, LINKS).unwrap();
    assert_eq!(answer.changed, answer.was);
    let mut queues = answer.was.queues.values();
    assert_eq!(queues.next().unwrap().within_ms, 600_000);
}

#[test]
fn p80_of_five_waits_is_fourth() {
    assert_eq!(four_in_five_ms(vec![50, 10, 40, 20, 30]), 40);
    assert_eq!([vec![7], vec![]].map(four_in_five_ms), [7, 0]);
}

#[test]
fn period_without_customers_is_an_error() {
    let recorder = Recorder::new(0..1);
    let plan = plan(wire::floor::SAMPLE).unwrap();
    assert_eq!(ask(&recorder, plan, LINKS), Err(NoAnswer::Nobody));
}

#[test]
fn counts_customers_overtaken_by_later_arrivals() {
    let served = |ms| (ms, Some(ms));
    let left = |ms| (ms, None);
    assert_eq!(overtaken(&[served(10), served(20), served(30)]), 0);
    assert_eq!(
        overtaken(&[served(25), served(20), left(15), served(30)]),
        1
    );
    assert_eq!(overtaken(&[left(50), served(60)]), 0);
    assert_eq!(overtaken(&[left(50), left(55), served(40)]), 2);
}

#[test]
fn invalid_business_hours_are_rejected() {
    let text = wire::floor::SAMPLE.replacen("daily 00:00", "dayly 00:00", 1);
    let Err(NoAnswer::Faulty { faults }) = plan(&text) else {
        panic!("the invalid configuration was accepted");
    };
    assert!(faults[0].contains("hours.germany.open"), "{faults:?}");
}
