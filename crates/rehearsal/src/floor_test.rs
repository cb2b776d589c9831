//! Tests that the simulator agrees with the Erlang formulas and the reference queue, and violates
//! no invariants.

use crate::erlang::Line;
use crate::figures::Played;
use crate::floor::{self, Links, Rules};
use crate::people::People;
use crate::profile::Days;
use crate::reference::{self, Lines};
use crate::routing::compare;
use crate::scenario::{Cast, Scenario};

const CHATS: Line = Line {
    per_hour: 200.0,
    handle_s: 180.0,
    agents: 14,
};
const LINKS: Links = Links {
    round_trip_ms: 100,
    commit_ms: 100,
};

/// Asserts that every customer has the same wait and the same agent in both runs.
fn assert_same(one: &Played, other: &Played) {
    let mut both = one.outcomes.iter().zip(&other.outcomes).enumerate();
    let differs = both.find(|(_, (one, other))| one != other);
    assert_eq!(differs, None, "first customer whose outcome differs");
}

/// Returns a configuration with cross-cell routing disabled.
fn left_alone(cast: &Cast, cells: usize) -> Rules {
    Rules {
        plan: cast.plan.clone(),
        cells,
        links: None,
        seed: 1,
        begins_wall_ms: 0,
    }
}

fn alone(cast: &Cast, cells: usize) -> Played {
    floor::play(&cast.people, &left_alone(cast, cells))
}

/// Returns the percentage of customers whose wait and abandonment flag match the predicate.
fn percent(people: &People, played: &Played, is_so: impl Fn(u64, bool) -> bool) -> f64 {
    let so = played.outcomes.iter();
    let so = so.filter(|outcome| is_so(outcome.waited_ms, outcome.agent.is_none()));
    100.0 * so.count() as f64 / people.customers.len() as f64
}

#[test]
fn reference_queue_matches_erlang_formulas() {
    let cast = CHATS.cast(2_000_000, None, 1);
    let played = reference::play(&cast.people, &cast.serves, Lines::Pooled);
    let within = percent(&cast.people, &played, |waited_ms, _| waited_ms <= 20_000);
    assert!((within - 88.8).abs() < 0.3, "{within}");
    let fewer = Line {
        agents: 12,
        ..CHATS
    };
    let cast = fewer.cast(2_000_000, Some(120.0), 2);
    let played = reference::play(&cast.people, &cast.serves, Lines::Pooled);
    let left = percent(&cast.people, &played, |_, left| left);
    assert!((left - 6.2).abs() < 0.2, "{left}");
    let late = percent(&cast.people, &played, |waited_ms, _| waited_ms > 20_000);
    let said = 100.0 * fewer.impatient(120.0, 20.0).late;
    assert!((late - said).abs() < 0.3, "simulated {late}, predicted {said}");
}

#[test]
fn single_cell_matches_reference_queue() {
    let cast = Line {
        agents: 12,
        ..CHATS
    }
    .cast(3_000, Some(120.0), 3);
    let plain = reference::play(&cast.people, &cast.serves, Lines::Pooled);
    assert_same(&alone(&cast, 1), &plain);
}

#[test]
fn monitoring_does_not_change_outcomes() {
    let cast = CHATS.cast(500, Some(120.0), 4);
    let rules = left_alone(&cast, 1);
    let (watched, seen) = floor::play_watched(&cast.people, &rules, &mut |_, _, _| {});
    assert_same(&watched, &alone(&cast, 1));
    assert!(seen.offers > 0, "{seen:?}");
}

#[test]
fn isolated_sites_match_reference_and_linked_sites_approach_pooled_queue() {
    let scenario = Scenario {
        agents: 40,
        days: 1,
        seed: 1,
        elsewhere_ms: 0,
    };
    let cast = scenario.cast(&Days::built_in());
    let apart = reference::play(&cast.people, &cast.serves, Lines::Apart);
    assert_same(&alone(&cast, 4), &apart);
    let compared = compare(&cast, (LINKS, 1), &mut |_, _, _| {});
    let efficiency = compared.pooling_efficiency;
    assert!(efficiency.mean_wait > 0.95, "{compared:?}");
    assert_eq!(compared.seen.broken_rules, 0);
    assert_eq!(compared.seen.idle_beside_own, 0);
    let idle_ms = compared.seen.idle_beside_other_ms_max;
    assert!(idle_ms <= 1_200, "{idle_ms} ms");
}
