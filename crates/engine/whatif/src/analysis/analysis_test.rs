//! Tests for what-if analysis. The recordings come from the simulator, so every log entry is known.

use std::ops::Range;
use std::sync::{Mutex, OnceLock};

use acd::command::{AgentAssignment, Entry, RoutingHookResult};
use erlang::QueueModel;
use types::ids::AttributeId;
use types::routing_config::{
    AttributeConfig, CustomerAttribute, HoursConfig, IntakeCriteria, IntakeRule, Level,
    OverflowStep, OverflowTrigger, Pool, Priority, QueueTimers, Requirement, RoutingConfig,
};
use types::time_units::HOUR_MS;

use super::*;
use crate::SteadyState as _;
use crate::fixture_test::Scenario;
use crate::fixture_test::arrival_profile::ArrivalProfile;
use crate::scenario::{SimulationSetup, name};
use crate::simulator::simulate_observed;
use crate::workload::{
    ConversationScript, DutyChange, DutyStatus, OfferResponseKind, QueuePauseChange, Reassignment,
    ScriptedAction, ScriptedActionKind, ScriptedOfferResponse,
};

mod accuracy_test;
mod deadlines_test;
mod last_agent_test;
mod nodes_test;

const LATENCY: CellLatency = CellLatency { round_trip_ms: 100, commit_ms: 100 };

/// Returns one day at four sites, recorded from the second hour on. All tests share this recording.
fn shared_recording() -> &'static (SimulationSetup, Recorder) {
    static RECORDED: OnceLock<(SimulationSetup, Recorder)> = OnceLock::new();
    RECORDED.get_or_init(record)
}

/// Returns the analysis of the shared recording under its own routing configuration.
fn shared_report() -> &'static WhatIfReport {
    static REPORT: OnceLock<WhatIfReport> = OnceLock::new();
    REPORT.get_or_init(|| {
        let (setup, recorder) = shared_recording();
        analyze(recorder, (*setup.routing_config).clone(), LATENCY).unwrap()
    })
}

/// Analyzes the shared recording under `changed`, without replaying its baseline again.
fn analyze_shared(changed: &RoutingConfig) -> WhatIfReport {
    let (setup, recorder) = shared_recording();
    let before = &*setup.routing_config;
    let workloads = ReplayWorkloads::new(recorder, before, changed);
    let recording = workloads.changed.as_ref().unwrap_or(&workloads.baseline);
    let objectives = ServiceObjectives { changed, before };
    let ignore_progress = |_: u64| {};
    let progress = ProgressTracker::new(0, &ignore_progress);
    let replayed = replay(recording, changed, LATENCY, objectives, &progress, 1);
    WhatIfReport { changed: replayed, ..shared_report().clone() }
}

fn record() -> (SimulationSetup, Recorder) {
    let scenario = Scenario { agents: 16, days: 1, seed: 3, local_wait_ms: 0 };
    let setup = scenario.generate(&ArrivalProfile::built_in());
    let recorder = record_workload(&setup, 4);
    (setup, recorder)
}

/// Simulates a workload and records its log entries.
fn record_workload(setup: &SimulationSetup, cells: usize) -> Recorder {
    record_period(HOUR_MS..48 * HOUR_MS, setup, cells)
}

fn record_period(period: Range<u64>, setup: &SimulationSetup, cells: usize) -> Recorder {
    let mut recorder = Recorder::new(period);
    simulate_observed(&setup.workload, &config(setup, cells), &mut |cell, entry, applied| {
        recorder.observe(cell, entry, applied);
    });
    recorder
}

fn config(setup: &SimulationSetup, cells: usize) -> SimulationConfig {
    SimulationConfig {
        routing_config: setup.routing_config.clone(),
        cells,
        latency: Some(LATENCY),
        real_timing: false,
        seed: SEED,
        start_wall_ms: 0,
    }
}

/// Returns an overloaded site with two agents who each handle one conversation at a time.
fn overloaded_queue(
    change: impl FnOnce(&mut SimulationSetup, &mut RoutingConfig),
) -> SimulationSetup {
    let line = QueueModel { arrivals_per_hour: 50.0, handle_s: 180.0, agents: 2 };
    let mut setup = line.generate(400, Some(600.0), 5);
    let mut config = (*setup.routing_config).clone();
    change(&mut setup, &mut config);
    setup.routing_config = Arc::new(config);
    setup
}

/// Gives every third customer a modified copy of the first contact profile (routing inputs such as
/// account, language and topics).
fn vary_every_third_contact(
    setup: &mut SimulationSetup,
    change: impl FnOnce(&mut crate::workload::ContactProfile),
) {
    let mut other = setup.workload.contacts[0].clone();
    change(&mut other);
    setup.workload.contacts.push(other);
    let customers = setup.workload.customers.iter_mut();
    customers.step_by(3).for_each(|one| one.contact = 1);
}

/// Returns a copy of the routing configuration in which half of the agents speak only one language.
fn with_fewer_languages(config: &RoutingConfig) -> RoutingConfig {
    let mut config = config.clone();
    for agent in config.agents.values_mut().step_by(2) {
        let best = agent.languages.values().copied().max().unwrap_or(Level(5));
        let mut kept = false;
        agent.languages.retain(|_, level| {
            let keep = *level == best && !kept;
            kept |= keep;
            keep
        });
    }
    config
}

fn analyze(
    recorder: &Recorder,
    changed: RoutingConfig,
    latency: CellLatency,
) -> Result<WhatIfReport, WhatIfError> {
    analyze_with_progress(recorder, changed, latency, &|_| {})
}

#[test]
fn unchanged_config_reproduces_actual_outcomes() {
    let (_, recorder) = shared_recording();
    let report = shared_report();
    assert!(report.customers > 500, "{}", report.customers);
    assert!(
        report.actual.abandoned > 0 && report.actual.served_remotely > 0,
        "{:?}",
        report.actual
    );
    assert_eq!(report.baseline, report.actual);
    assert_eq!(report.changed, report.actual);
    assert_eq!(report.warnings, [""; 0]);
    let slices = report.actual.timeline.iter();
    assert_eq!(slices.map(|it| it.arrived).sum::<u64>(), report.customers);
    assert!(recorder.recomputed_offers() >= report.actual.served);
}

#[test]
fn sites_add_up_to_the_whole_run() {
    let actual = &shared_report().actual;
    let sites = || actual.sites.values();
    assert_eq!(sites().map(|site| site.arrived).sum::<u64>(), shared_report().customers);
    assert_eq!(sites().flat_map(|site| site.served_by.values()).sum::<u64>(), actual.served);
    let served_locally = actual.sites.iter().filter_map(|(id, site)| site.served_by.get(id));
    assert_eq!(actual.served - served_locally.sum::<u64>(), actual.served_remotely);
}

#[test]
fn work_for_another_site_is_in_the_occupancy_of_the_agents_site() {
    let setup = overloaded_queue(|_, _| {});
    let mut recording = record_period(HOUR_MS..7 * HOUR_MS, &setup, 1).recording(None, SEED);
    let by_site = |recording: &Recording| {
        results_by_site(recording, &recording.actual_visits, &setup.routing_config)
    };
    let (region, local) = by_site(&recording).pop_first().unwrap();
    assert!(local.occupancy > Some(7_000), "{local:?}");

    recording.workload.agents.iter_mut().for_each(|agent| agent.site = "far".parse().unwrap());
    let sites = by_site(&recording);
    assert_eq!((sites["far"].occupancy, sites["far"].arrived), (local.occupancy, 0));
    assert_eq!((sites[&region].occupancy, sites[&region].mean_wait_ms), (None, local.mean_wait_ms));
    assert_eq!(sites[&region].served_by["far"], local.served_by[&region]);
}

#[test]
fn chat_that_is_still_open_occupies_its_agent_until_the_period_ends() {
    let setup = overloaded_queue(|_, _| {});
    let recording = record_workload(&setup, 1).recording(None, SEED);
    let mut visits = recording.actual_visits.clone();
    for visit in visits.iter_mut().flatten() {
        visit.handle_ms = 0;
        visit.is_ongoing = true;
    }
    let (_, site) =
        results_by_site(&recording, &visits, &setup.routing_config).pop_first().unwrap();
    assert_eq!(site.occupancy, Some(10_000));
}

#[test]
fn analysis_reports_progress() {
    let setup = overloaded_queue(|_, _| {});
    let percents = Mutex::new(Vec::new());
    let on_progress = |done: u64| percents.lock().unwrap().push(done);
    let report = analyze_with_progress(
        &record_workload(&setup, 1),
        (*setup.routing_config).clone(),
        LATENCY,
        &on_progress,
    );
    report.unwrap();
    let reported = percents.into_inner().unwrap();
    assert!(reported.len() > 50, "{reported:?}");
    assert_eq!(reported.iter().max(), Some(&100));
}

#[test]
fn priority_from_intake_rule_or_hook_is_reproduced() {
    let by_service = overloaded_queue(|setup, _| {
        vary_every_third_contact(setup, |contact| {
            contact.hook_decision = Some(RoutingHookResult {
                queue: None,
                priority: Some(Priority::Urgent),
                boost_ms: 0,
            });
        });
    });
    let by_rule = overloaded_queue(|setup, routing_config| {
        let queue = setup.workload.contacts[0].queue.clone().unwrap();
        let config = routing_config.queues.get_mut(&queue).unwrap();
        config.boost_max_ms = 300_000;
        routing_config.intake.push(IntakeRule {
            language: None,
            channel: None,
            criteria: None,
            topic: Some("gold".to_owned()),
            queue,
            boost_ms: 300_000,
            priority: None,
        });
        vary_every_third_contact(setup, |contact| {
            contact.queue = None;
            contact.topics = vec!["gold".to_owned()];
        });
    });
    for setup in [by_service, by_rule] {
        let report =
            analyze(&record_workload(&setup, 1), (*setup.routing_config).clone(), LATENCY).unwrap();
        assert!(report.actual.overtaken > 20, "{:?}", report.actual);
        assert_eq!(report.baseline, report.actual);
    }
}

#[test]
fn new_priority_rule_uses_recorded_customer_attributes() {
    let level = || AttributeId::new("level").unwrap();
    let gold = || vec!["gold".to_owned()];
    let line = overloaded_queue(|setup, config| {
        config.attributes.insert(level(), AttributeConfig::Listed(gold()));
        let queue = setup.workload.contacts[0].queue.clone().unwrap();
        config.queues.get_mut(&queue).unwrap().boost_max_ms = 300_000;
        vary_every_third_contact(setup, |contact| {
            contact.queue = None;
            contact.attributes = vec![CustomerAttribute { name: level(), value: "gold".into() }];
        });
    });
    let mut changed = (*line.routing_config).clone();
    let words = IntakeCriteria {
        attributes: [("level".to_owned(), gold())].into(),
        ..IntakeCriteria::default()
    };
    changed.intake.push(IntakeRule {
        criteria: Some(Box::new(words)),
        boost_ms: 300_000,
        ..IntakeRule::catch_all(line.workload.contacts[0].queue.clone().unwrap())
    });
    let report = analyze(&record_workload(&line, 1), changed, LATENCY).unwrap();
    assert!(report.changed.overtaken > report.actual.overtaken + 20, "{report:?}");
}

#[test]
fn new_agent_works_shift_or_is_reported_as_unscheduled() {
    let setup = overloaded_queue(|_, _| {});
    // Move the recording three days later. No shift starts before 1970, so one already running at
    // the epoch would be missed.
    let mut recorder = Recorder::new(73 * HOUR_MS..120 * HOUR_MS);
    simulate_observed(&setup.workload, &config(&setup, 1), &mut |cell, entry, applied| {
        let later = Entry { wall_ms: entry.wall_ms + 72 * HOUR_MS, ..entry.clone() };
        recorder.observe(cell, &later, applied);
    });
    let with = |shift| {
        let mut changed = (*setup.routing_config).clone();
        let always = HoursConfig {
            time_zone: "Europe/Berlin".to_owned(),
            open: vec!["daily 00:00-24:00".to_owned()],
        };
        changed.hours.insert(name("always"), always);
        let mut ana = changed.agents.values().next().unwrap().clone();
        ana.shift = shift;
        changed.agents.insert(name("ana"), ana);
        analyze(&recorder, changed, LATENCY).unwrap()
    };
    let without = with(None);
    assert_eq!(without.agents_without_shift, ["ana"]);
    assert_eq!(without.changed, without.baseline, "an agent without a shift handles nothing");
    let hired = with(Some(name("always")));
    assert!(hired.agents_without_shift.is_empty());
    assert_eq!(hired.baseline, without.baseline);
    assert!(hired.changed.abandoned < hired.baseline.abandoned, "{hired:?}");
}

#[test]
fn agent_logout_is_reproduced() {
    let late = overloaded_queue(|setup, routing_config| {
        let queue = setup.workload.contacts[0].queue.clone().unwrap();
        let config = routing_config.queues.get_mut(&queue).unwrap();
        // The second agent takes customers after a long wait, or immediately if the first agent is
        // logged out.
        config.requires.push(Requirement::Tier(1));
        config.overflow = vec![OverflowStep {
            after_ms: HOUR_MS,
            trigger: OverflowTrigger::default(),
            requires: vec![Requirement::Tier(2)],
            callback: false,
        }];
        routing_config.agents.values_mut().nth(1).unwrap().tier = 2;
        setup.workload.duty_changes.push(DutyChange {
            at_ms: 3 * HOUR_MS,
            agent: 0,
            status: DutyStatus::LogOut,
        });
    });
    let report =
        analyze(&record_workload(&late, 1), (*late.routing_config).clone(), LATENCY).unwrap();
    assert!(report.actual.served > 80, "{:?}", report.actual);
    assert_eq!(report.baseline, report.actual);
}

#[test]
fn customer_served_after_period_is_not_abandoned() {
    let setup = overloaded_queue(|setup, _| {
        let customers = setup.workload.customers.iter_mut();
        customers.for_each(|one| one.patience_ms = 48 * HOUR_MS);
        setup.workload.duty_changes[1].at_ms = 5 * HOUR_MS;
    });
    let recorder = record_period(HOUR_MS..3 * HOUR_MS, &setup, 1);
    let report = analyze(&recorder, (*setup.routing_config).clone(), LATENCY).unwrap();
    assert_eq!(report.actual.abandoned, 0);
}

#[test]
fn customers_waiting_at_period_end_compete_with_later_arrivals() {
    let setup = overloaded_queue(|_, _| {});
    let recorder = record_period(HOUR_MS..3 * HOUR_MS, &setup, 1);
    let report = analyze(&recorder, (*setup.routing_config).clone(), LATENCY).unwrap();
    assert!((50..200).contains(&report.customers), "{report:?}");
    // Fairness also includes agent load during the warm-up and cool-down.
    let fairness = report.actual.fairness;
    let baseline = RunSummary { fairness, ..report.baseline };
    assert_eq!(baseline, report.actual);
}

#[test]
fn refused_customers_are_counted_and_replayed() {
    let full = overloaded_queue(|setup, config| {
        let queue = setup.workload.contacts[0].queue.clone().unwrap();
        config.queues.get_mut(&queue).unwrap().waiting_max = 2;
    });
    let mut roomy = (*full.routing_config).clone();
    for queue in roomy.queues.values_mut() {
        queue.waiting_max = 1_000;
    }
    let report = analyze(&record_workload(&full, 1), roomy, LATENCY).unwrap();
    assert!(report.actual.refused > 20, "{:?}", report.actual);
    assert_eq!(report.baseline.refused, report.actual.refused);
    assert_eq!(report.changed.refused, 0);
    let all = report.changed.served + report.changed.abandoned;
    assert_eq!(all, report.customers);
}

#[test]
fn queue_pause_is_reproduced() {
    let paused = overloaded_queue(|setup, _| {
        let queue = setup.workload.contacts[0].queue.clone().unwrap();
        let pause = |(hour, begins)| QueuePauseChange {
            at_ms: hour * HOUR_MS,
            cell: 0,
            queue: queue.clone(),
            paused: begins,
        };
        setup.workload.pauses = [(2, true), (3, false)].map(pause).to_vec();
    });
    let report =
        analyze(&record_workload(&paused, 1), (*paused.routing_config).clone(), LATENCY).unwrap();
    assert!(report.actual.refused > 20, "{:?}", report.actual);
    assert_eq!(report.baseline, report.actual);
}

#[test]
fn agent_reassignment_is_reproduced() {
    let helped = overloaded_queue(|setup, routing_config| {
        let queue = setup.workload.contacts[0].queue.clone().unwrap();
        let config = routing_config.queues.get_mut(&queue).unwrap();
        config.requires.push(Requirement::Pools([Pool::Frontline].into()));
        // The second agent works in the back office and helps out for two hours.
        routing_config.agents.values_mut().nth(1).unwrap().pool = Pool::BackOffice;
        let put = |(hour, pool)| Reassignment {
            at_ms: hour * HOUR_MS,
            agent: 1,
            assignment: AgentAssignment { pool, ..AgentAssignment::default() },
        };
        setup.workload.reassignments = [(2, Some(Pool::Frontline)), (4, None)].map(put).to_vec();
    });
    let report =
        analyze(&record_workload(&helped, 1), (*helped.routing_config).clone(), LATENCY).unwrap();
    assert!(report.actual.fairness > 0.55, "one agent alone would give 0.5: {report:?}");
    assert_eq!(report.baseline, report.actual);
}

/// Builds the scripted actions of one segment of a conversation (a wait, or the time with one
/// agent) from delays in seconds since its start.
fn actions<const N: usize>(steps: [(u64, ScriptedActionKind); N]) -> Vec<ScriptedAction> {
    let actions = steps.map(|(after_s, kind)| ScriptedAction { after_ms: after_s * 1_000, kind });
    actions.to_vec()
}

/// Returns a script in which the first agent performs these actions.
fn first_agent_script(steps: Vec<ScriptedAction>) -> ConversationScript {
    ConversationScript { segments: vec![Vec::new(), steps], ..ConversationScript::default() }
}

/// Returns a script in which the first offer gets the given response.
fn offer_response_script(response: OfferResponseKind) -> ConversationScript {
    let after_ms = 5_000;
    ConversationScript {
        offer_responses: vec![ScriptedOfferResponse { after_ms, response }],
        ..ConversationScript::default()
    }
}

#[test]
fn declines_missed_offers_holds_and_transfers_are_reproduced() {
    let second = || name::<QueueId>("second");
    let agent = || name("agent-001");
    let scripts = [
        offer_response_script(OfferResponseKind::Decline),
        offer_response_script(OfferResponseKind::NoAnswer),
        first_agent_script(actions([
            (0, ScriptedActionKind::AgentReply),
            (20, ScriptedActionKind::Hold),
            (80, ScriptedActionKind::CustomerMessage),
            (150, ScriptedActionKind::AgentClose),
        ])),
        first_agent_script(actions([(30, ScriptedActionKind::TransferToQueue(second()))])),
        first_agent_script(actions([(
            30,
            ScriptedActionKind::TransferToAgent { agent: agent(), wait: true },
        )])),
        first_agent_script(actions([(30, ScriptedActionKind::Requeue)])),
        ConversationScript::default(),
    ];
    for (nth, script) in scripts.iter().enumerate() {
        let setup = overloaded_queue(|setup, routing_config| {
            let first = setup.workload.contacts[0].queue.clone().unwrap();
            let config = routing_config.queues[&first].clone();
            routing_config.queues.insert(second(), config);
            let customers = 0..setup.workload.customers.len();
            let every_third = customers.map(|at| match at % 3 {
                0 => script.clone(),
                _ => ConversationScript::default(),
            });
            setup.workload.scripts = every_third.collect();
        });
        let report =
            analyze(&record_workload(&setup, 1), (*setup.routing_config).clone(), LATENCY).unwrap();
        assert!(report.actual.served > 100, "script {nth}: {:?}", report.actual);
        assert_eq!(report.baseline, report.actual, "script {nth}");
    }
}

#[test]
fn transfer_is_demand_in_both_queues_with_its_own_wait_and_handle_time() {
    let billing = || name::<QueueId>("billing");
    let setup = overloaded_queue(|setup, routing_config| {
        let triage = setup.workload.contacts[0].queue.clone().unwrap();
        let config = routing_config.queues[&triage].clone();
        routing_config.queues.insert(billing(), config);
        let accept =
            |after_ms| ScriptedOfferResponse { after_ms, response: OfferResponseKind::Accept };
        let ann = [
            (1, ScriptedActionKind::AgentReply),
            (10, ScriptedActionKind::TransferToQueue(billing())),
        ];
        let bob = [(2, ScriptedActionKind::AgentClose)];
        setup.workload.customers.truncate(1);
        setup.workload.customers[0].at_ms = 2 * HOUR_MS;
        setup.workload.customers[0].patience_ms = HOUR_MS;
        setup.workload.scripts = vec![ConversationScript {
            offer_responses: vec![accept(3_000), accept(7_000)],
            segments: vec![Vec::new(), actions(ann), Vec::new(), actions(bob)],
            ..ConversationScript::default()
        }];
    });
    let recorder = record_workload(&setup, 1);
    assert_eq!(recorder.recording(None, SEED).workload.customers[0].handle_ms, 10_000);
    let report = analyze(&recorder, (*setup.routing_config).clone(), LATENCY).unwrap();
    let triage = setup.workload.contacts[0].queue.clone().unwrap();
    let figures = |queue: &str| {
        let results = &report.actual.queues[queue];
        (results.arrived, results.served, results.mean_wait_ms)
    };
    assert_eq!([figures(triage.as_str()), figures("billing")], [(1, 1, 3_000), (1, 1, 7_000)]);
    assert_eq!(report.customers, 1);
    assert_eq!(report.baseline.queues, report.actual.queues);
}

#[test]
fn immediate_not_ready_returns_offers_in_replay() {
    let setup = overloaded_queue(|setup, _| {
        let customers = setup.workload.customers.iter_mut();
        customers.for_each(|one| one.accept_ms = 15_000);
        let minutes = (60..480).step_by(5).zip([0, 1].into_iter().cycle());
        let pauses = minutes.flat_map(|(minute, agent)| {
            [(minute, DutyStatus::NotReadyNow), (minute + 1, DutyStatus::Ready)]
                .map(|(minute, status)| DutyChange { at_ms: minute * 60_000, agent, status })
        });
        setup.workload.duty_changes.extend(pauses);
    });
    let report =
        analyze(&record_workload(&setup, 1), (*setup.routing_config).clone(), LATENCY).unwrap();
    assert!(report.actual.served > 100, "{:?}", report.actual);
    assert_eq!(report.baseline, report.actual);
}

#[test]
fn agent_return_after_missed_offers_is_reproduced() {
    let setup = overloaded_queue(|setup, _| {
        let scripts = setup.workload.customers.iter().map(|one| {
            // No agent answers offers for twenty minutes.
            let is_missed = (60..80).contains(&(one.at_ms / 60_000));
            let answers = usize::from(is_missed) * 20;
            let missed =
                ScriptedOfferResponse { after_ms: 0, response: OfferResponseKind::NoAnswer };
            ConversationScript {
                offer_responses: vec![missed; answers],
                ..ConversationScript::default()
            }
        });
        setup.workload.scripts = scripts.collect();
        let back =
            [0, 1].map(|agent| DutyChange { at_ms: 3 * HOUR_MS, agent, status: DutyStatus::Ready });
        setup.workload.duty_changes.extend(back);
    });
    let report =
        analyze(&record_workload(&setup, 1), (*setup.routing_config).clone(), LATENCY).unwrap();
    assert!(report.actual.served > 100, "{:?}", report.actual);
    assert_eq!(report.baseline, report.actual);
}

#[test]
fn default_timers_reclaim_same_conversations_in_replay() {
    let setup = overloaded_queue(|setup, config| {
        for queue in config.queues.values_mut() {
            queue.timers = QueueTimers::default();
        }
        for channel in config.channels.values_mut() {
            channel.abandon_timeout_ms = 120_000;
        }
        let customers = 0..setup.workload.customers.len();
        let scripts = customers.map(|at| ConversationScript {
            // For every fifth customer, the first agent never replies.
            segments: match at % 5 {
                0 => vec![Vec::new(), actions([(900, ScriptedActionKind::AgentClose)])],
                _ => Vec::new(),
            },
            abandons_silently: true,
            ..ConversationScript::default()
        });
        setup.workload.scripts = scripts.collect();
    });
    let report =
        analyze(&record_workload(&setup, 1), (*setup.routing_config).clone(), LATENCY).unwrap();
    assert!(report.actual.abandoned > 20, "{:?}", report.actual);
    assert_eq!(report.baseline, report.actual);
}

#[test]
fn fewer_eligible_agents_gives_worse_results() {
    let (setup, _) = shared_recording();
    let report = analyze_shared(&with_fewer_languages(&setup.routing_config));
    let (actual, changed) = (&report.actual, &report.changed);
    assert!(
        changed.abandoned > actual.abandoned && changed.mean_wait_ms > actual.mean_wait_ms,
        "{report:?}"
    );
    assert_eq!(changed.served + changed.abandoned, actual.served + actual.abandoned);
}

#[test]
fn refused_customers_are_neither_served_nor_abandoned() {
    let (setup, _) = shared_recording();
    let mut closed = (*setup.routing_config).clone();
    let day = HoursConfig {
        time_zone: "Europe/Berlin".to_owned(),
        open: vec!["daily 08:00-16:00".to_owned()],
    };
    closed.hours.insert("day".parse().unwrap(), day);
    let mut queues = closed.queues.values_mut();
    queues.next().unwrap().paused = true;
    queues.next().unwrap().hours = Some("day".parse().unwrap());
    let report = analyze_shared(&closed);
    let (actual, changed) = (&report.actual.queues, &report.changed);
    let mut arrivals =
        actual.keys().map(|queue| changed.queues.get(queue).map_or(0, |reported| reported.arrived));
    assert_eq!(arrivals.next(), Some(0), "paused");
    let by_day = arrivals.next().unwrap();
    let all_day = actual.values().nth(1).unwrap().arrived;
    assert!(0 < by_day && by_day < all_day, "{by_day} of {all_day}");
    let all = changed.refused + changed.served + changed.abandoned;
    assert_eq!(all, report.customers);
}

#[test]
fn changed_objective_applies_to_all_runs() {
    let setup = overloaded_queue(|_, _| {});
    let mut changed = (*setup.routing_config).clone();
    for queue in changed.queues.values_mut() {
        queue.service_level.threshold_ms = 600_000;
    }
    let report = analyze(&record_workload(&setup, 1), changed, LATENCY).unwrap();
    assert_eq!(report.changed, report.actual);
    let mut queues = report.actual.queues.values();
    assert_eq!(queues.next().unwrap().threshold_ms, 600_000);
}

#[test]
fn p80_of_five_waits_is_fourth() {
    assert_eq!(p80_ms(vec![50, 10, 40, 20, 30]), 40);
    assert_eq!([vec![7], vec![]].map(p80_ms), [7, 0]);
}

#[test]
fn period_without_customers_is_an_error() {
    let recorder = Recorder::new(0..1);
    let config = routing_config(codec::routing_toml::SAMPLE).unwrap();
    assert_eq!(analyze(&recorder, config, LATENCY), Err(WhatIfError::NoCustomers));
}

#[test]
fn counts_customers_overtaken_by_later_arrivals() {
    let served = |ms| (ms, Some(ms));
    let abandoned = |ms| (ms, None);
    assert_eq!(count_overtaken(&[served(10), served(20), served(30)]), 0);
    assert_eq!(count_overtaken(&[served(25), served(20), abandoned(15), served(30)]), 1);
    assert_eq!(count_overtaken(&[abandoned(50), served(60)]), 0);
    assert_eq!(count_overtaken(&[abandoned(50), abandoned(55), served(40)]), 2);
}

#[test]
fn invalid_business_hours_are_rejected() {
    let text = codec::routing_toml::SAMPLE.replacen("daily 00:00", "dayly 00:00", 1);
    let Err(WhatIfError::InvalidConfig { errors }) = routing_config(&text) else {
        panic!("the invalid configuration was accepted");
    };
    assert!(errors[0].contains("hours.germany.open"), "{errors:?}");
}
