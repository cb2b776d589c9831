//! Routing benchmark: simulates four sites with the real state machines and routers, and compares
//! the result with isolated sites and with a single pooled queue.
//!
//! The benchmark starts no nodes and never waits in real time. The same seed always produces the
//! same report. The scenario and its metrics are defined in the `whatif` crate.

use anyhow::Context as _;
use rehearsal::figures::Figures;
use rehearsal::floor::Links;
use rehearsal::goals::Goal;
use rehearsal::profile::Days;
use rehearsal::routing::{Beside, ClosedForms, Compared, Report, Settings};
use rehearsal::scenario::{SITE_COUNT, Scenario};

use crate::args::RoutingArgs;
use crate::progress::Progress;
use crate::terminal::Terminal;

/// Runs the routing benchmark.
pub fn run(args: &RoutingArgs, terminal: Terminal) -> anyhow::Result<Report> {
    let days = match &args.arrivals {
        Some(file) => {
            let text = std::fs::read_to_string(file);
            let text = text.with_context(|| format!("cannot read {}", file.display()))?;
            Days::read(&text).with_context(|| file.display().to_string())?
        }
        None => Days::built_in(),
    };
    let round_trip_ms = args.round_trip_ms.into();
    let settings = Settings {
        scenario: Scenario {
            agents: args.agents as usize / SITE_COUNT * SITE_COUNT,
            days: args.days as usize,
            seed: args.seed,
            elsewhere_ms: args.elsewhere_ms.into(),
        },
        links: Links {
            round_trip_ms,
            // An entry commits once another site has it, which takes one round trip.
            commit_ms: round_trip_ms,
        },
    };
    let progress = Progress::new(terminal);
    let tell = |done| {
        progress.tell(done, || {
            format!("simulating with all sites and with one site lost: {done}%")
        })
    };
    Ok(rehearsal::routing::run(&settings, &days, &tell))
}

/// Formats the report as lines of text.
pub fn lines(report: &Report) -> Vec<String> {
    let Report {
        agents,
        days,
        customers,
        round_trip_ms,
        ..
    } = report;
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
fn closed_forms(forms: &ClosedForms) -> Vec<String> {
    let one_line = &forms.one_line;
    let beside = |Beside { formula, served }: Beside| {
        format!(
            "{:.1}% predicted, {:.1}% simulated",
            100.0 * formula,
            100.0 * served
        )
    };
    vec![
        format!(
            "pooled queue per half hour, if all agents spoke all languages: Erlang A: {:.1}% \
             abandoned, {:.1}% over 20 s; Erlang C (no abandonment): {:.1}% over 20 s",
            100.0 * one_line.abandoned,
            100.0 * one_line.over_20_s,
            100.0 * one_line.patient_over_20_s
        ),
        format!(
            "steady-state queue: answered within 20 s {}; abandoned {}",
            beside(forms.erlang_c_within_20_s),
            beside(forms.erlang_a_abandoned)
        ),
    ]
}

/// Formats a goal as one line: `met` or `missed`, the metric, its value and its bounds.
fn goal(goal: &Goal) -> String {
    let number = |number: f64| match number.fract() == 0.0 {
        true => format!("{number}"),
        false => format!("{number:.3}"),
    };
    let bounds = [("at least", goal.at_least), ("at most", goal.at_most)];
    let bounds = bounds.into_iter().filter_map(|(words, bound)| {
        let bound = bound?;
        Some(format!(", {words} {}", number(bound)))
    });
    format!(
        "  {:<6}  {:<48}  {}{}",
        if goal.met { "met" } else { "missed" },
        goal.figure,
        number(goal.is),
        bounds.collect::<String>()
    )
}

fn compared(compared: &Compared) -> Vec<String> {
    let of = |name: &str, figures: &Figures| {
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
        of("isolated", &compared.isolated),
        of("pooled", &compared.pooled),
        of("antiphon", &compared.ours),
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
        let told = |is, at_most| {
            let told = goal(&Goal {
                figure: "a share",
                is,
                at_least: Some(0.75),
                at_most,
                met: is >= 0.75,
            });
            told.split_whitespace().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            told(0.8, Some(0.85)),
            "met a share 0.800, at least 0.750, at most 0.850"
        );
        assert_eq!(told(0.0, None), "missed a share 0, at least 0.750");
    }
}
