//! The routing benchmark. It serves one workload with isolated sites, with an ideal pooled queue,
//! and with the real state machines and routers.
//!
//! All three runs see the same arrivals, patience and handle times, and a given seed always
//! produces the same report. The `cli` crate prints it.

use std::panic::resume_unwind;
use std::thread::{self, ScopedJoinHandle};

use serde::Serialize;

use crate::erlang::Line;
use crate::expected::Expected;
use crate::figures::Figures;
use crate::floor::{self, Hear, Links, Rules, Seen};
use crate::goals::{Goal, goals};
use crate::profile::{DAY_MS, Days};
use crate::progress::{Progress, Tell};
use crate::reference::{self, Lines};
use crate::scenario::{Cast, SITE_COUNT, Scenario};

/// The index of the site that loses its agents. Few agents at other sites speak its language.
const LOST: usize = 1;
/// Number of customers in the steady-state runs that are compared with the Erlang formulas. This
/// gives results within one percentage point.
const STEADY: usize = 100_000;
/// The queue used for the steady-state runs.
const CHATS: Line = Line {
    per_hour: 200.0,
    handle_s: 180.0,
    agents: 14,
};

/// The parameters of the benchmark.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    /// The scenario that generates the workload.
    pub scenario: Scenario,
    /// The latencies between sites.
    pub links: Links,
}

/// The fraction of the benefit of pooling that the real router achieves: (isolated - ours) /
/// (isolated - pooled).
///
/// A value of 1 means the full benefit. It is also 1 if pooling has no benefit.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Efficiency {
    /// The efficiency for the abandonment rate.
    pub abandoned: f64,
    /// The efficiency for the mean wait.
    pub mean_wait: f64,
    /// The efficiency for the fraction of waits over 20 s.
    pub over_20_s: f64,
}

/// The results of serving one workload in three ways.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Compared {
    /// The results when each site serves only its own customers.
    pub isolated: Figures,
    /// The results of one ideal pooled queue, which is the upper bound.
    pub pooled: Figures,
    /// The results of the real state machines and routers.
    pub ours: Figures,
    /// How close the real router comes to the pooled queue.
    pub pooling_efficiency: Efficiency,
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
    pub seen: Seen,
}

impl Efficiency {
    fn of(isolated: &Figures, pooled: &Figures, ours: &Figures) -> Self {
        let share = |of: fn(&Figures) -> f64| {
            let gain = of(isolated) - of(pooled);
            if gain > 0.0 {
                (of(isolated) - of(ours)) / gain
            } else {
                1.0
            }
        };
        Self {
            abandoned: share(|figures| figures.abandoned),
            mean_wait: share(|figures| figures.mean_wait_s),
            over_20_s: share(|figures| figures.over_20_s),
        }
    }
}

/// Runs a workload in all three ways. `observer` receives each entry that the real state machines
/// apply.
pub fn compare(cast: &Cast, (links, seed): (Links, u64), hear: Hear<'_>) -> Compared {
    let figures = |played| Figures::of(&cast.people, played, |_| true);
    let isolated = reference::play(&cast.people, &cast.serves, Lines::Apart);
    let isolated = figures(&isolated);
    let one_line = reference::play(&cast.people, &cast.serves, Lines::Pooled);
    let pooled = figures(&one_line);
    let blind = reference::play(&cast.people, &cast.serves, Lines::Blind);
    let blind_remote_share = figures(&blind).remote_share;
    let rules = Rules {
        plan: cast.plan.clone(),
        cells: SITE_COUNT,
        links: Some(links),
        seed,
        begins_wall_ms: 0,
    };
    let (played, seen) = floor::play_watched(&cast.people, &rules, hear);
    let ours = figures(&played);
    let left = |site: usize| {
        [&one_line, &played].map(|played| {
            let of_site = |contact: usize| cast.people.contacts[contact].cell == site;
            Figures::of(&cast.people, played, of_site).abandoned
        })
    };
    Compared {
        isolated,
        pooled,
        ours,
        pooling_efficiency: Efficiency::of(&isolated, &pooled, &ours),
        fewer_remote: 1.0 - ours.remote_share / blind_remote_share,
        blind_remote_share,
        abandoned_by_site: (0..SITE_COUNT).map(left).collect(),
        seen,
    }
}

/// The full results of the routing benchmark.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Report {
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
    pub compared: Compared,
    /// The fraction of answered customers that the real router sent to an agent in another cell.
    pub remote_share: f64,
    /// The fraction of customers who were answered within their 80th-percentile wait estimate, with
    /// the real router.
    pub p80_hit_rate: f64,
    /// Jain's fairness index of agent load, with the real router.
    pub jain: f64,
    /// The results when one site has no agents but its customers keep arriving.
    pub site_lost: Compared,
    /// Erlang predictions, and their comparison with a single real cell.
    pub closed_forms: ClosedForms,
    /// The benchmark's targets and whether each was met.
    pub goals: Vec<Goal>,
}

/// A fraction as predicted by a formula and as measured on a real cell.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Beside {
    /// The predicted value.
    pub formula: f64,
    /// The measured value.
    pub served: f64,
}

/// Erlang predictions for the benchmark's workload in one pooled queue, and for a steady-state
/// queue where they are exact (200 chats per hour, AHT of 180 s).
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct ClosedForms {
    /// The predictions for all customers in one queue that every agent can serve.
    pub one_line: Expected,
    /// The service level within 20 s for 14 agents, by Erlang C.
    pub erlang_c_within_20_s: Beside,
    /// The abandonment rate for 12 agents and a mean patience of 120 s, by Erlang A.
    pub erlang_a_abandoned: Beside,
}

/// Runs the benchmark, with independent runs on separate threads. This takes minutes per simulated
/// day with 100 agents, so it reports progress through the callback.
pub fn run(settings: &Settings, days: &Days, tell: Tell<'_>) -> Report {
    let Settings { scenario, links } = *settings;
    let progress = Progress::new(scenario.days as u64 * DAY_MS, tell);
    let play = |cast: &Cast, floor| {
        compare(cast, (links, scenario.seed), &mut |_, entry, _| {
            progress.reached(floor, entry.at.0);
        })
    };
    let (people, compared, site_lost, closed_forms) = thread::scope(|threads| {
        // Generate the workload again for this thread. Sharing names between threads would cause
        // contention on their reference counts.
        let site_lost = threads.spawn(|| play(&scenario.cast(days).without(LOST), 1));
        let patient = threads.spawn(|| erlang_c(scenario.seed));
        let impatient = threads.spawn(|| erlang_a(scenario.seed));
        let cast = scenario.cast(days);
        let compared = play(&cast, 0);
        let closed_forms = ClosedForms {
            one_line: Expected::of(&cast.people, cast.serves.slots),
            erlang_c_within_20_s: end(patient),
            erlang_a_abandoned: end(impatient),
        };
        (cast.people, compared, end(site_lost), closed_forms)
    });
    let agents = people.agents.len();
    Report {
        agents,
        days: scenario.days,
        customers: people.customers.len(),
        round_trip_ms: links.round_trip_ms,
        remote_share: compared.ours.remote_share,
        p80_hit_rate: compared.seen.p80_hit_rate,
        jain: compared.ours.jain,
        goals: goals(&compared, &site_lost, (agents, links.round_trip_ms)),
        compared,
        site_lost,
        closed_forms,
    }
}

/// Joins a thread and returns its result, propagating any panic.
pub(crate) fn end<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| resume_unwind(panic))
}

fn erlang_c(seed: u64) -> Beside {
    Beside {
        formula: CHATS.within(20.0),
        served: 1.0 - served(CHATS, None, seed).over_20_s,
    }
}

fn erlang_a(seed: u64) -> Beside {
    let fewer = Line {
        agents: 12,
        ..CHATS
    };
    Beside {
        formula: fewer.impatient(120.0, 20.0).leaves,
        served: served(fewer, Some(120.0), seed).abandoned,
    }
}

/// Simulates a steady-state queue on one real cell and returns its metrics.
fn served(line: Line, patience_s: Option<f64>, seed: u64) -> Figures {
    let cast = line.cast(STEADY, patience_s, seed);
    let rules = Rules {
        plan: cast.plan.clone(),
        cells: 1,
        links: None,
        seed,
        begins_wall_ms: 0,
    };
    let played = floor::play(&cast.people, &rules);
    Figures::of(&cast.people, &played, |_| true)
}
