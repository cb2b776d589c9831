//! Tests that the simulator agrees with the Erlang formulas and the reference queue, and violates
//! no invariants.

use crate::SteadyState as _;
use crate::fixture_test::Scenario;
use crate::fixture_test::arrival_profile::ArrivalProfile;
use crate::fixture_test::reference::{self, PoolingMode};
use crate::metrics::RunResult;
use crate::scenario::SimulationSetup;
use crate::simulator::{self, SimulationConfig};
use crate::workload::Workload;
use erlang::QueueModel;

const CHATS: QueueModel = QueueModel { arrivals_per_hour: 200.0, handle_s: 180.0, agents: 14 };

/// Asserts that every customer has the same wait and the same agent in both runs.
fn assert_same(one: &RunResult, other: &RunResult) {
    let mut both = one.outcomes.iter().zip(&other.outcomes).enumerate();
    let differs = both.find(|(_, (one, other))| one != other);
    assert_eq!(differs, None, "first customer whose outcome differs");
}

/// Returns a configuration with cross-cell routing disabled.
fn isolated_config(setup: &SimulationSetup, cells: usize) -> SimulationConfig {
    SimulationConfig {
        routing_config: setup.routing_config.clone(),
        cells,
        latency: None,
        real_timing: false,
        seed: 1,
        start_wall_ms: 0,
    }
}

fn run_isolated(setup: &SimulationSetup, cells: usize) -> RunResult {
    simulator::simulate(&setup.workload, &isolated_config(setup, cells))
}

/// Returns the percentage of customers whose wait and abandonment flag match the predicate.
fn percent(workload: &Workload, run: &RunResult, predicate: impl Fn(u64, bool) -> bool) -> f64 {
    let matching = run.outcomes.iter();
    let matching = matching.filter(|outcome| predicate(outcome.waited_ms, outcome.agent.is_none()));
    100.0 * matching.count() as f64 / workload.customers.len() as f64
}

#[test]
fn reference_queue_matches_erlang_formulas() {
    let setup = CHATS.generate(2_000_000, None, 1);
    let run = reference::simulate(&setup.workload, &setup.eligibility, PoolingMode::Pooled);
    let within = percent(&setup.workload, &run, |waited_ms, _| waited_ms <= 20_000);
    assert!((within - 88.8).abs() < 0.3, "{within}");
    let fewer = QueueModel { agents: 12, ..CHATS };
    let setup = fewer.generate(2_000_000, Some(120.0), 2);
    let run = reference::simulate(&setup.workload, &setup.eligibility, PoolingMode::Pooled);
    let left = percent(&setup.workload, &run, |_, left| left);
    assert!((left - 6.2).abs() < 0.2, "{left}");
    let late = percent(&setup.workload, &run, |waited_ms, _| waited_ms > 20_000);
    let predicted = 100.0 * fewer.erlang_a(120.0, 20.0).late;
    assert!((late - predicted).abs() < 0.3, "simulated {late}, predicted {predicted}");
}

#[test]
fn single_cell_matches_reference_queue() {
    let setup = QueueModel { agents: 12, ..CHATS }.generate(3_000, Some(120.0), 3);
    let plain = reference::simulate(&setup.workload, &setup.eligibility, PoolingMode::Pooled);
    assert_same(&run_isolated(&setup, 1), &plain);
}

#[test]
fn monitoring_does_not_change_outcomes() {
    let setup = CHATS.generate(500, Some(120.0), 4);
    let config = isolated_config(&setup, 1);
    let (watched, stats) = simulator::simulate_monitored(&setup.workload, &config, true);
    assert_same(&watched, &run_isolated(&setup, 1));
    assert!(stats.offers > 0, "{stats:?}");
}

#[test]
fn isolated_sites_match_reference() {
    let scenario = Scenario { agents: 40, days: 1, seed: 1, local_wait_ms: 0 };
    let setup = scenario.generate(&ArrivalProfile::built_in());
    let apart = reference::simulate(&setup.workload, &setup.eligibility, PoolingMode::Isolated);
    assert_same(&run_isolated(&setup, 4), &apart);
}
