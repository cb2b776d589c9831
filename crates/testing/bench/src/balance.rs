//! Balance benchmark: plays the same traffic through one cell per site and through a single cell.
//!
//! It starts no nodes and never waits in real time. The cases and figures are defined in
//! `whatif::balance`.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use serde::Serialize;
use types::time_units::HOUR_MS;
use whatif::balance::{Case, Comparison, Figures, LIMITS, Size, compare};

use crate::args::BenchBalanceArgs;

/// The small center needs more hours for its means to settle.
const SIZES: [Size; 2] = [
    Size { agents: 9, duration_ms: 8 * HOUR_MS, checks_invariants: false },
    Size { agents: 300, duration_ms: HOUR_MS, checks_invariants: false },
];

/// The worst value of each figure, and the runs.
#[derive(Debug, Serialize)]
pub struct BalanceReport {
    #[serde(flatten)]
    pub worst: Figures,
    limits: Figures,
    runs: Vec<Comparison>,
}

/// Runs every case at both sizes, on all cores.
pub fn run(args: &BenchBalanceArgs) -> BalanceReport {
    let trials = Vec::from_iter(Case::ALL.iter().flat_map(|case| SIZES.map(|size| (*case, size))));
    let next = AtomicUsize::new(0);
    let work = || {
        let mut done = Vec::new();
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some((case, size)) = trials.get(index) else {
                return done;
            };
            done.push((index, compare(*case, *size, args.seed)));
        }
    };
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let mut done: Vec<(usize, Comparison)> = thread::scope(|threads| {
        let workers = Vec::from_iter((0..cores).map(|_| threads.spawn(work)));
        workers.into_iter().flat_map(|worker| worker.join().expect("a run panicked")).collect()
    });
    done.sort_by_key(|(index, _)| *index);
    let runs = Vec::from_iter(done.into_iter().map(|(_, run)| run));
    let worst = runs.iter().map(|run| run.figures).reduce(Figures::worst).unwrap_or(LIMITS);
    BalanceReport { worst, limits: LIMITS, runs }
}

/// Formats the report as a table.
pub fn lines(report: &BalanceReport) -> Vec<String> {
    let row = |label: String, figures: &Figures| {
        let Figures { jain_gap, wait_gap, in_order, offer_p95_ms, extra_entries } = figures;
        format!(
            "{label:<22}{jain_gap:>9.3}{wait_gap:>10.2}{in_order:>10.4}{offer_p95_ms:>14}\
             {extra_entries:>15.1}"
        )
    };
    let heading =
        "case            agents jain_gap  wait_gap  in_order  offer_p95_ms  extra_entries";
    let runs = report.runs.iter();
    let runs = runs.map(|run| row(format!("{:<16}{:>6}", run.case, run.agents), &run.figures));
    let summary = [row("worst".to_owned(), &report.worst), row("limit".to_owned(), &report.limits)];
    std::iter::once(heading.to_owned()).chain(runs).chain(summary).collect()
}
