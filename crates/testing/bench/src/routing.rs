//! Routing benchmark: simulates four sites with the real state machines and routers, and compares
//! the result with isolated sites and with a single pooled queue.
//!
//! The benchmark starts no nodes and never waits in real time. The same seed always produces the
//! same report. The scenario and its metrics are defined in the `whatif` crate.

use std::io::IsTerminal as _;

use anyhow::Context as _;
use cli_core::progress::ProgressLine;
use whatif::arrival_profile::ArrivalProfile;
use whatif::benchmark::{
    BenchmarkReport, BenchmarkSettings, ErlangChecks, FormulaCheck, RoutingComparison,
};
use whatif::goals::BenchmarkGoal;
use whatif::metrics::RunMetrics;
use whatif::scenario::{SITE_COUNT, Scenario};
use whatif::simulator::CellLatency;

use crate::args::BenchRoutingArgs;

/// Runs the routing benchmark.
pub fn run(args: &BenchRoutingArgs) -> anyhow::Result<BenchmarkReport> {
    let days = match &args.arrivals {
        Some(file) => {
            let text = std::fs::read_to_string(file);
            let text = text.with_context(|| format!("cannot read {}", file.display()))?;
            ArrivalProfile::parse(&text).with_context(|| file.display().to_string())?
        }
        None => ArrivalProfile::built_in(),
    };
    let round_trip_ms = args.round_trip_ms.into();
    let settings = BenchmarkSettings {
        scenario: Scenario {
            agents: args.agents as usize / SITE_COUNT * SITE_COUNT,
            days: args.days as usize,
            seed: args.seed,
            local_wait_ms: args.elsewhere_ms.into(),
        },
        latency: CellLatency {
            round_trip_ms,
            // An entry commits once another site has it, which takes one round trip.
            commit_ms: round_trip_ms,
        },
    };
    let progress = ProgressLine::new(std::io::stderr().is_terminal());
    let report_progress = |done| {
        progress
            .update(done, || format!("simulating with all sites and with one site lost: {done}%"))
    };
    Ok(whatif::benchmark::run(&settings, &days, &report_progress))
}

/// Formats the report as lines of text.
pub fn lines(report: &BenchmarkReport) -> Vec<String> {
    let BenchmarkReport { agents, days, customers, round_trip_ms, .. } = report;
    let mut lines = vec![format!(
        "{customers} customers in {days} days, {agents} agents at four sites, round-trip time \
         {round_trip_ms} ms"
    )];
    lines.extend(compared(&report.compared));
    lines.push("one site without agents:".to_owned());
    lines.extend(compared(&report.site_lost));
    lines.extend(closed_forms(&report.closed_forms));
    lines.push("goals:".to_owned());
    lines.extend(report.goals.iter().map(goal));
    lines
}

/// Formats the Erlang formula predictions and the corresponding simulated results.
fn closed_forms(forms: &ErlangChecks) -> Vec<String> {
    let pooled = &forms.one_line;
    let format_comparison = |FormulaCheck { formula, served }: FormulaCheck| {
        format!("{:.1}% predicted, {:.1}% simulated", 100.0 * formula, 100.0 * served)
    };
    vec![
        format!(
            "pooled queue per half hour, if all agents spoke all languages: Erlang A: {:.1}% \
             abandoned, {:.1}% over 20 s; Erlang C (no abandonment): {:.1}% over 20 s",
            100.0 * pooled.abandoned,
            100.0 * pooled.over_20_s,
            100.0 * pooled.patient_over_20_s
        ),
        format!(
            "steady-state queue: answered within 20 s {}; abandoned {}",
            format_comparison(forms.erlang_c_within_20_s),
            format_comparison(forms.erlang_a_abandoned)
        ),
    ]
}

/// Formats a goal as one line: `met` or `missed`, the metric, its value and its bounds.
fn goal(goal: &BenchmarkGoal) -> String {
    let number = |number: f64| {
        if number.fract() == 0.0 { format!("{number}") } else { format!("{number:.3}") }
    };
    let bounds = [("at least", goal.at_least), ("at most", goal.at_most)];
    let bounds = bounds.into_iter().filter_map(|(label, bound)| {
        let bound = bound?;
        Some(format!(", {label} {}", number(bound)))
    });
    format!(
        "  {:<6}  {:<48}  {}{}",
        if goal.met { "met" } else { "missed" },
        goal.figure,
        number(goal.is),
        bounds.collect::<String>()
    )
}

fn compared(compared: &RoutingComparison) -> Vec<String> {
    let format_row = |name: &str, figures: &RunMetrics| {
        format!(
            "  {name:<11} {:5.1}% abandoned   {:6.1} s mean wait   {:5.1}% over 20 s   {:5.1}% \
             served remotely",
            100.0 * figures.abandoned,
            figures.mean_wait_s,
            100.0 * figures.over_20_s,
            100.0 * figures.remote_share
        )
    };
    let efficiency = &compared.pooling_efficiency;
    vec![
        format_row("isolated", &compared.isolated),
        format_row("pooled", &compared.pooled),
        format_row("antiphon", &compared.ours),
        format!(
            "  pooling efficiency: {:.3} for abandonment, {:.3} for mean wait, {:.3} for waits over 20 s",
            efficiency.abandoned, efficiency.mean_wait, efficiency.over_20_s
        ),
        format!(
            "  served remotely: {:.1}% fewer than in a pooled queue without a preference for \
             local agents, which serves {:.1}% remotely",
            100.0 * compared.fewer_remote,
            100.0 * compared.blind_remote_share
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goal_line_shows_outcome_value_and_bounds() {
        let text = |is, at_most| {
            let text = goal(&BenchmarkGoal {
                figure: "a share",
                is,
                at_least: Some(0.75),
                at_most,
                met: is >= 0.75,
            });
            text.split_whitespace().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(text(0.8, Some(0.85)), "met a share 0.800, at least 0.750, at most 0.850");
        assert_eq!(text(0.0, None), "missed a share 0, at least 0.750");
    }
}
