//! The routing benchmark. It serves one workload with isolated sites, with an ideal pooled queue,
//! and with the real state machines and routers.
//!
//! All three runs see the same arrivals, patience and handle times, and a given seed always
//! produces the same report. The `cli` crate prints it.

use std::panic::resume_unwind;
use std::thread::{self, ScopedJoinHandle};

use serde::Serialize;
use time_units::DAY_MS;

use crate::SteadyState as _;
use crate::analytic::ErlangEstimate;
use crate::arrival_profile::ArrivalProfile;
use crate::goals::{BenchmarkGoal, evaluate_goals};
use crate::metrics::RunMetrics;
use crate::progress::{ProgressCallback, ProgressTracker};
use crate::reference::{self, PoolingMode};
use crate::scenario::{SITE_COUNT, Scenario, SimulationSetup};
use crate::simulator::{self, CellLatency, EntryObserver, RoutingStats, SimulationConfig};
use erlang::QueueModel;

/// The index of the site that has no agents in the site-loss run. Few agents at other sites speak
/// its language.
const LOST_SITE: usize = 1;
/// Number of customers in the steady-state runs that are compared with the Erlang formulas. This
/// gives results within one percentage point.
const STEADY_STATE_CUSTOMERS: usize = 100_000;
/// The single chat queue that is simulated for comparison with the Erlang formulas.
const CHATS: QueueModel = QueueModel { arrivals_per_hour: 200.0, handle_s: 180.0, agents: 14 };

/// The parameters of the benchmark.
#[derive(Debug, Clone, Copy)]
pub struct BenchmarkSettings {
    /// The scenario that generates the workload.
    pub scenario: Scenario,
    /// The latencies between sites.
    pub latency: CellLatency,
}

/// The fraction of the benefit of pooling that the real router achieves: (isolated - ours) /
/// (isolated - pooled).
///
/// A value of 1 means the full benefit. It is also 1 if pooling has no benefit.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct PoolingEfficiency {
    /// The fraction of a pooled queue's improvement in abandonment rate over isolated sites that
    /// the real router achieves.
    pub abandoned: f64,
    /// The fraction of a pooled queue's improvement in mean wait over isolated sites that the real
    /// router achieves.
    pub mean_wait: f64,
    /// The fraction of a pooled queue's reduction in waits over 20 s, relative to isolated sites,
    /// that the real router achieves.
    pub over_20_s: f64,
}

/// The results of serving one workload with isolated sites, with an ideal pooled queue and with the
/// real router.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct RoutingComparison {
    /// The results when each site serves only its own customers.
    pub isolated: RunMetrics,
    /// The results of one ideal pooled queue, which is the upper bound.
    pub pooled: RunMetrics,
    /// The results of the real state machines and routers.
    pub ours: RunMetrics,
    /// How close the real router comes to the pooled queue.
    pub pooling_efficiency: PoolingEfficiency,
    /// The relative reduction in remote handling compared with a location-blind pooled queue.
    ///
    /// The pooled queue already serves locally whenever a local agent is available. Any further
    /// reduction would leave remote agents idle while customers wait.
    pub fewer_remote: f64,
    /// The fraction of answered customers that a location-blind pooled queue routes to an agent in
    /// another cell.
    pub blind_remote_share: f64,
    /// The abandonment rate of each site's customers, as `[pooled, ours]`.
    pub abandoned_by_site: Vec<[f64; 2]>,
    /// Routing statistics from the run with the real router.
    pub seen: RoutingStats,
}

impl PoolingEfficiency {
    fn from_metrics(isolated: &RunMetrics, pooled: &RunMetrics, ours: &RunMetrics) -> Self {
        let share = |of: fn(&RunMetrics) -> f64| {
            let gain = of(isolated) - of(pooled);
            if gain > 0.0 { (of(isolated) - of(ours)) / gain } else { 1.0 }
        };
        Self {
            abandoned: share(|figures| figures.abandoned),
            mean_wait: share(|figures| figures.mean_wait_s),
            over_20_s: share(|figures| figures.over_20_s),
        }
    }
}

/// Runs a workload with isolated sites, with an ideal pooled queue and with the real router.
/// `observer` receives each entry that the real state machines apply.
pub fn compare(
    setup: &SimulationSetup,
    latency: CellLatency,
    seed: u64,
    observer: EntryObserver<'_>,
) -> RoutingComparison {
    let figures = |run_result| RunMetrics::from_run(&setup.workload, run_result, |_| true);
    let isolated = reference::simulate(&setup.workload, &setup.eligibility, PoolingMode::Isolated);
    let isolated = figures(&isolated);
    let pooled_run = reference::simulate(&setup.workload, &setup.eligibility, PoolingMode::Pooled);
    let pooled = figures(&pooled_run);
    let blind =
        reference::simulate(&setup.workload, &setup.eligibility, PoolingMode::LocationBlind);
    let blind_remote_share = figures(&blind).remote_share;
    let config = SimulationConfig {
        routing_config: setup.routing_config.clone(),
        cells: SITE_COUNT,
        latency: Some(latency),
        seed,
        start_wall_ms: 0,
    };
    let (run_result, stats) = simulator::simulate_monitored(&setup.workload, &config, observer);
    let ours = figures(&run_result);
    let site_abandonment = |site: usize| {
        [&pooled_run, &run_result].map(|run_result| {
            let of_site = |contact: usize| setup.workload.contacts[contact].cell == site;
            RunMetrics::from_run(&setup.workload, run_result, of_site).abandoned
        })
    };
    RoutingComparison {
        isolated,
        pooled,
        ours,
        pooling_efficiency: PoolingEfficiency::from_metrics(&isolated, &pooled, &ours),
        fewer_remote: 1.0 - ours.remote_share / blind_remote_share,
        blind_remote_share,
        abandoned_by_site: (0..SITE_COUNT).map(site_abandonment).collect(),
        seen: stats,
    }
}

/// The full results of the routing benchmark.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct BenchmarkReport {
    /// The total number of agents across all sites.
    pub agents: usize,
    /// The number of simulated days.
    pub days: usize,
    /// The total number of customers.
    pub customers: usize,
    /// The round-trip time between any two sites, in milliseconds.
    pub round_trip_ms: u64,
    /// The results with all sites staffed.
    #[serde(flatten)]
    pub compared: RoutingComparison,
    /// The fraction of answered customers that the real router sent to an agent in another cell.
    pub remote_share: f64,
    /// The fraction of customers who were answered within their 80th-percentile wait estimate, with
    /// the real router.
    pub p80_hit_rate: f64,
    /// Jain's fairness index of agent load, with the real router.
    pub jain: f64,
    /// The results when one site has no agents but its customers keep arriving.
    pub site_lost: RoutingComparison,
    /// Erlang predictions, and their comparison with a single real cell.
    pub closed_forms: ErlangChecks,
    /// The benchmark's targets and whether each was met.
    pub goals: Vec<BenchmarkGoal>,
}

/// A fraction as predicted by a formula and as measured on a real cell.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct FormulaCheck {
    /// The predicted value.
    pub formula: f64,
    /// The measured value.
    pub served: f64,
}

/// Erlang predictions for the benchmark's workload in one pooled queue, and for a steady-state
/// queue where they are exact (200 chats per hour, AHT of 180 s).
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct ErlangChecks {
    /// The predictions for all customers in one queue that every agent can serve.
    pub one_line: ErlangEstimate,
    /// The service level within 20 s for 14 agents, by Erlang C.
    pub erlang_c_within_20_s: FormulaCheck,
    /// The abandonment rate for 12 agents and a mean patience of 120 s, by Erlang A.
    pub erlang_a_abandoned: FormulaCheck,
}

/// Runs the benchmark, with independent runs on separate threads. This takes minutes per simulated
/// day with 100 agents, so it reports progress through the callback.
pub fn run(
    settings: &BenchmarkSettings,
    days: &ArrivalProfile,
    on_progress: ProgressCallback<'_>,
) -> BenchmarkReport {
    let BenchmarkSettings { scenario, latency } = *settings;
    let progress = ProgressTracker::new(scenario.days as u64 * DAY_MS, on_progress);
    let run_comparison = |setup: &SimulationSetup, run_index| {
        compare(setup, latency, scenario.seed, &mut |_, entry, _| {
            progress.reached(run_index, entry.at.0);
        })
    };
    let (workload, compared, site_lost, closed_forms) = thread::scope(|threads| {
        // Generate the workload again for this thread. Sharing names between threads would cause
        // contention on their reference counts.
        let site_lost = threads
            .spawn(|| run_comparison(&scenario.generate(days).without_site_agents(LOST_SITE), 1));
        let patient = threads.spawn(|| erlang_c(scenario.seed));
        let impatient = threads.spawn(|| erlang_a(scenario.seed));
        let setup = scenario.generate(days);
        let compared = run_comparison(&setup, 0);
        let closed_forms = ErlangChecks {
            one_line: ErlangEstimate::for_workload(&setup.workload, setup.eligibility.slots),
            erlang_c_within_20_s: join_thread(patient),
            erlang_a_abandoned: join_thread(impatient),
        };
        (setup.workload, compared, join_thread(site_lost), closed_forms)
    });
    let agents = workload.agents.len();
    BenchmarkReport {
        agents,
        days: scenario.days,
        customers: workload.customers.len(),
        round_trip_ms: latency.round_trip_ms,
        remote_share: compared.ours.remote_share,
        p80_hit_rate: compared.seen.p80_hit_rate,
        jain: compared.ours.jain,
        goals: evaluate_goals(&compared, &site_lost, agents, latency.round_trip_ms),
        compared,
        site_lost,
        closed_forms,
    }
}

/// Joins a thread and returns its result, propagating any panic.
pub(crate) fn join_thread<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| resume_unwind(panic))
}

fn erlang_c(seed: u64) -> FormulaCheck {
    FormulaCheck {
        formula: CHATS.service_level(20.0),
        served: 1.0 - simulate_steady_state(CHATS, None, seed).over_20_s,
    }
}

fn erlang_a(seed: u64) -> FormulaCheck {
    let fewer = QueueModel { agents: 12, ..CHATS };
    FormulaCheck {
        formula: fewer.erlang_a(120.0, 20.0).abandoned,
        served: simulate_steady_state(fewer, Some(120.0), seed).abandoned,
    }
}

/// Simulates a steady-state queue on one real cell and returns its metrics.
fn simulate_steady_state(model: QueueModel, patience_s: Option<f64>, seed: u64) -> RunMetrics {
    let setup = model.generate(STEADY_STATE_CUSTOMERS, patience_s, seed);
    let config = SimulationConfig {
        routing_config: setup.routing_config.clone(),
        cells: 1,
        latency: None,
        seed,
        start_wall_ms: 0,
    };
    let run_result = simulator::simulate(&setup.workload, &config);
    RunMetrics::from_run(&setup.workload, &run_result, |_| true)
}
