//! Draws the plots of `docs/performance.md` from the JSON reports of the other benchmarks.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use testkit::chart::{self, Axis, Chart, Series, Style};

use crate::args::BenchPlotArgs;

type Plot = fn(&[Value]) -> anyhow::Result<Chart>;

/// The plots, by the names of their files.
const PLOTS: [(&str, Plot); 3] = [("balance", balance), ("peers", peers), ("memory", memory)];

/// Draws each plot whose reports exist.
pub fn run(args: &BenchPlotArgs) -> anyhow::Result<()> {
    let mut has_drawn = false;
    for (name, plot) in PLOTS {
        let source = args.reports.join(format!("{name}.jsonl"));
        if !source.exists() {
            continue;
        }
        let text = std::fs::read_to_string(&source)?;
        let chart = parse(&text).and_then(|reports| plot(&reports));
        let chart = chart.with_context(|| format!("cannot plot {}", source.display()))?;
        let image = args.out.join(format!("{name}.svg"));
        let written = std::fs::write(&image, chart::svg(&[chart]));
        written.with_context(|| format!("cannot write {}", image.display()))?;
        has_drawn = true;
    }
    ensure!(has_drawn, "{} has no reports", args.reports.display());
    Ok(())
}

fn parse(text: &str) -> anyhow::Result<Vec<Value>> {
    let reports: Vec<Value> = text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    ensure!(!reports.is_empty(), "the file is empty");
    Ok(reports)
}

fn number(report: &Value, pointer: &str) -> anyhow::Result<f64> {
    let found = report.pointer(pointer).and_then(Value::as_f64);
    found.with_context(|| format!("a report has no number at {pointer}"))
}

fn list<'a>(report: &'a Value, name: &str) -> anyhow::Result<&'a [Value]> {
    let found = report[name].as_array().map(Vec::as_slice);
    found.with_context(|| format!("a report has no list named {name}"))
}

/// Returns a point for each report, from the numbers at two JSON pointers.
fn points(reports: &[Value], x: &str, y: &str) -> anyhow::Result<Vec<(f64, f64)>> {
    reports.iter().map(|report| Ok((number(report, x)?, number(report, y)?))).collect()
}

fn titled(title: &str, x: Axis, y: Axis, series: Vec<Series>) -> Chart {
    Chart { title: title.to_owned(), x, y, series, events: Vec::new() }
}

/// Plots a report of `balance`. Each point is one region in one case.
fn balance(reports: &[Value]) -> anyhow::Result<Chart> {
    let mut by_size: BTreeMap<u64, Vec<(f64, f64)>> = BTreeMap::new();
    for run in list(&reports[0], "runs")? {
        let waits_ms = points(list(run, "waits")?, "/single_ms", "/sites_ms")?;
        let waits_s = waits_ms.into_iter().map(|(single, sites)| (single / 1e3, sites / 1e3));
        by_size.entry(number(run, "/agents")? as u64).or_default().extend(waits_s);
    }
    let longest_s = by_size.values().flatten().map(|(single, _)| *single).fold(1.0, f64::max);
    let mut series = Vec::new();
    for (agents, waits_s) in by_size {
        series.push(Series::new(&format!("{agents} agents"), Style::Dots, waits_s));
    }
    let diagonal = vec![(1.0, 1.0), (longest_s, longest_s)];
    series.push(Series::new("The same wait", Style::Reference, diagonal));
    let x = Axis::Logarithmic("With one central queue, in seconds");
    let y = Axis::Logarithmic("With distant sites, in seconds");
    Ok(titled("Mean wait of each region's customers", x, y, series))
}

/// Plots reports of `messages`, and those of other systems, which also have the field `system`. Of
/// several runs with as many messages in flight, it shows the one with the median throughput.
fn peers(reports: &[Value]) -> anyhow::Result<Chart> {
    let mut systems: BTreeMap<&str, BTreeMap<u64, Vec<Value>>> = BTreeMap::new();
    for report in reports {
        let loads = systems.entry(report["system"].as_str().unwrap_or("Antiphon")).or_default();
        loads.entry(number(report, "/in_flight")? as u64).or_default().push(report.clone());
    }
    let mut series = Vec::new();
    for (system, loads) in systems {
        let mut medians = Vec::new();
        for runs in loads.values() {
            let mut results = points(runs, "/acked_per_s", "/ack_ms/p99")?;
            results.sort_by(|first, second| first.0.total_cmp(&second.0));
            medians.push(results[results.len() / 2]);
        }
        series.push(Series::new(system, Style::Line, medians));
    }
    let x = Axis::Linear("Acknowledged messages per second");
    let y = Axis::Linear("p99, in milliseconds");
    Ok(titled("Latency against throughput, with three replicas", x, y, series))
}

/// Plots a report of `soak` or `company`.
fn memory(reports: &[Value]) -> anyhow::Result<Chart> {
    let minutes = list(&reports[0], "minutes")?;
    let mut series = Vec::new();
    for node in 0..3 {
        let samples = points(minutes, "/end_s", &format!("/rss_anon_mib/{node}"))?;
        let by_minute = samples.into_iter().map(|(end_s, mib)| (end_s / 60.0, mib)).collect();
        series.push(Series::new(&format!("Node {}", node + 1), Style::Line, by_minute));
    }
    let title = "Resident memory without mapped files";
    Ok(titled(title, Axis::Linear("Minutes"), Axis::Linear("MiB"), series))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn median_run_is_drawn_at_its_place_between_the_axes() {
        let run = |per_s: u32| json!({"in_flight": 1, "acked_per_s": per_s, "ack_ms": {"p99": 40}});
        let image = chart::svg(&[peers(&[run(9_000), run(100), run(600)]).unwrap()]);
        // The axes end at the only point, which is therefore in the top right corner.
        assert!(image.contains(r#"<circle cx="730.0" cy="64.0""#), "{image}");
        assert!(image.contains(">600</text>") && !image.contains(">700</text>"), "{image}");
    }

    #[test]
    fn missing_figure_is_an_error_instead_of_a_zero() {
        let error = peers(&[json!({"in_flight": 1})]).unwrap_err();
        assert_eq!(error.to_string(), "a report has no number at /acked_per_s");
    }
}
