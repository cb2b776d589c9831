//! Tests for the solver. `Plan::violations` comes from the independent checker.

use std::cell::Cell;
use std::ops::Range;

use jiff::civil::date;
use jiff::tz::TimeZone;

use crate::check_test::{shift, week};
use crate::shift::{local_time, to_ms};
use crate::*;

/// Returns a week that needs `need` agents during the given hours of every day.
fn daily(agents: usize, hours: Range<usize>, need: u32) -> Problem {
    let mut problem = week(agents);
    for (interval, agents) in problem.queues[0].agents.iter_mut().enumerate() {
        *agents = need * u32::from(hours.contains(&(interval % 48 / 2)));
    }
    problem
}

fn plan(problem: &Problem) -> Plan {
    solve(problem, &|| false).unwrap()
}

#[test]
fn feasible_week_is_covered_close_to_the_lower_bound() {
    let problem = daily(20, 7..21, 5);
    let plan = plan(&problem);
    assert_eq!((plan.gaps, plan.violations), (vec![], vec![]));
    let hours = f64::from(plan.shifts.iter().map(Shift::paid_minutes).sum::<u32>()) / 60.0;
    let bound = lower_bound(&problem).unwrap().unwrap();
    assert!(490.0 <= bound && bound <= hours && hours <= 1.1 * bound, "{hours} h, bound {bound} h");
}

#[test]
fn overloaded_week_breaks_no_rule_and_names_the_obstacle() {
    let mut problem = daily(4, 0..24, 2);
    problem.first_day = date(2027, 3, 22);
    problem.start_wall_ms = local_time(&problem.agents[0].time_zone, problem.first_day, 0).unwrap();
    problem.agents[0].other_shifts = (-6..0).map(|day| shift(&problem, "night", day)).collect();
    problem.agents[1].other_shifts =
        [-15, -9, -1, 7].map(|day| shift(&problem, "early", day)).into();
    problem.agents[2].time_off.push(0..problem.start_wall_ms + to_ms(4 * 1_440));
    problem.agents[3].templates = vec!["part-time".to_owned()];
    let first = plan(&problem);
    assert_eq!(first.violations, []);
    assert!(first.shifts.len() >= 17, "{}", first.shifts.len());
    assert_eq!(first.gaps[0].cause, GapCause::PreviousWeek);
    assert!(
        first.gaps.iter().any(|gap| matches!(gap.cause, GapCause::Rule(_))),
        "{:?}",
        first.gaps
    );
    assert_eq!(lower_bound(&problem), Ok(None));
    assert_eq!(first, plan(&problem), "the solver is deterministic");
}

#[test]
fn unmeetable_contract_and_unserved_queue_are_reported() {
    let mut problem = daily(1, 9..10, 1);
    problem.agents[0].queues.clear();
    problem.agents[0].min_weekly_minutes = 2_400;
    assert_eq!(plan(&problem).violations, []);
    problem.agents[0].templates = vec!["part-time".to_owned()];
    let plan = plan(&problem);
    assert_eq!((plan.shifts.len(), plan.violations[0].rule), (5, Rule::MinWeeklyHours));
    assert_eq!(plan.gaps[0].cause, GapCause::NoEligibleAgent);
}

#[test]
fn daytime_at_another_site_covers_the_night() {
    let mut problem = daily(8, 1..6, 1);
    for agent in &mut problem.agents[4..] {
        agent.time_zone = TimeZone::get("Asia/Shanghai").unwrap();
    }
    let plan = plan(&problem);
    assert_eq!(plan.gaps, []);
    assert!(plan.shifts.iter().all(|shift| shift.agent >= 4));
}

#[test]
fn nights_pass_to_agents_who_had_none() {
    let mut problem = week(2);
    problem.queues[0].agents[3 * 48] = 1;
    for had_nights in 0..2 {
        let mut problem = problem.clone();
        problem.agents[had_nights].other_shifts = vec![shift(&problem, "night", -5)];
        assert_eq!(
            Vec::from_iter(plan(&problem).shifts.iter().map(|shift| shift.agent)),
            [1 - had_nights]
        );
    }
}

#[test]
fn hours_that_the_next_week_can_serve_are_left_to_it() {
    let mut problem = week(2);
    problem.queues[0].agents.resize(8 * 48, 0);
    problem.queues[0].agents[7 * 48 + 2] = 1;
    problem.queues[0].agents[7 * 48 + 12..].fill(1);
    let plan = plan(&problem);
    assert_eq!((plan.shifts.len(), plan.gaps), (1, vec![]));
}

#[test]
fn training_takes_quiet_time_and_never_leaves_a_gap() {
    let mut problem = daily(3, 9..13, 1);
    let training = |id: &str, minutes| Training { id: id.to_owned(), minutes };
    problem.agents[0].training = vec![training("refunds", 90), training("too long", 900)];
    let plan = plan(&problem);
    assert_eq!((plan.gaps, plan.violations), (vec![], vec![]));
    assert_eq!(plan.unplaced_training, [(0, "too long".to_owned())]);
    let activities = plan.shifts.iter().flat_map(|shift| &shift.activities);
    let sessions = activities.filter(|activity| activity.label == "refunds");
    assert_eq!(
        sessions.map(|session| session.end_wall_ms - session.start_wall_ms).sum::<u64>(),
        to_ms(90)
    );
}

#[test]
fn stopped_search_returns_a_valid_plan_at_once() {
    let polls = Cell::new(0);
    let plan = solve(&daily(8, 7..21, 2), &|| polls.replace(polls.get() + 1) >= 1).unwrap();
    assert!(plan.was_stopped && !plan.shifts.is_empty() && polls.get() == 2);
    assert_eq!(plan.violations, []);
}

#[test]
fn malformed_problems_are_refused() {
    let changes: [fn(&mut Problem); 5] = [
        |problem| problem.agents[0].queues = vec![7],
        |problem| problem.templates[0].minutes = u32::MAX,
        |problem| problem.templates[0].breaks.reverse(),
        |problem| problem.queues.push(QueueDemand::default()),
        |problem| problem.start_wall_ms = u64::MAX,
    ];
    for change in changes {
        let mut problem = week(1);
        change(&mut problem);
        assert!(solve(&problem, &|| false).is_err());
    }
}
