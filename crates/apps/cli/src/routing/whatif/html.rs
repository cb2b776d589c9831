//! The HTML report of `antiphon routing whatif`: one file with inline styles and SVG, and no scripts.
//!
//! Invariant: all text that comes from the data or the configuration passes through `escape`.

use std::collections::BTreeSet;

use cli_services::support::date::format_timestamp;
use cli_services::support::table::{format_clock, format_number, format_percent};
use whatif::analysis::{RunSummary, TimeSlice, WhatIfReport};

use super::{SUMMARY_ROWS, UNRELIABLE, UNRELIABLE_HINT, format_mean_wait, site_rows};

const STYLE: &str = "
:root { color-scheme: light dark; font: 15px/1.45 system-ui, sans-serif; }
body { max-width: 72rem; margin: 2rem auto; padding: 0 1rem; }
h2 { margin: 2rem 0 .5rem; font-size: 1.1rem; }
table { width: 100%; border-collapse: collapse; font-variant-numeric: tabular-nums; }
th, td { padding: .3rem .6rem; border-bottom: 1px solid #8884; text-align: right; }
th:first-child { text-align: left; }
.warning { padding: .1rem 1rem; border-left: 4px solid #d97706; background: #d9770622; }
.charts { display: grid; grid-template-columns: repeat(3, 1fr); gap: 1.5rem; }
figure { margin: 0; }
svg text { fill: currentColor; font-size: 11px; }
svg line { stroke: #8886; }
";
/// The name and the color of each run.
const RUNS: [(&str, &str); 3] =
    [("Actual", "#6b7280"), ("Baseline", "#3b82f6"), ("New configuration", "#0d9488")];
/// The plot area of a chart, in SVG units. The axis labels are to its left and below it.
const LEFT: f64 = 52.0;
const WIDTH: f64 = 300.0;
const HEIGHT: f64 = 110.0;

/// A measure that is charted over time.
struct Measure {
    title: &'static str,
    value: fn(&TimeSlice) -> u64,
    format: fn(u64) -> String,
}

const MEASURES: [Measure; 3] = [
    Measure { title: "Mean wait", value: |slice| slice.mean_wait_ms, format: format_clock },
    Measure {
        title: "Not answered within the service-level threshold",
        value: |slice| slice.late,
        format: format_number,
    },
    Measure { title: "Abandoned", value: |slice| slice.abandoned, format: format_number },
];

/// Renders the report, with `notes` about what it covers.
pub(super) fn render(report: &WhatIfReport, notes: &[String]) -> String {
    let runs = [&report.actual, &report.baseline, &report.changed];
    let mut body = "<h1>What-if report</h1>".to_owned();
    if !report.warnings.is_empty() {
        let warnings = list(&report.warnings);
        body += &format!(
            "<div class=\"warning\" role=\"alert\"><p><strong>Warning:</strong> {UNRELIABLE}.</p>{warnings}<p>Try {UNRELIABLE_HINT}.</p></div>"
        );
    }
    body += &list(notes);
    let rows = SUMMARY_ROWS.map(|(name, cell)| (name, runs.map(cell)));
    body += &table("All queues", rows);
    let sites = site_rows(runs);
    body += &table("By site", sites.iter().map(|(name, cells)| (name.as_str(), cells.clone())));
    for measure in &MEASURES {
        let slices = runs.iter().flat_map(|run| &run.timeline);
        let max = slices.map(measure.value).max().unwrap_or(0);
        let charts =
            runs.iter().zip(RUNS).map(|(run, (name, color))| chart(run, name, color, measure, max));
        let (title, charts) = (measure.title, charts.collect::<String>());
        body +=
            &format!("<h2>{title}, by arrival time (UTC)</h2><div class=\"charts\">{charts}</div>");
    }
    let names: BTreeSet<_> = runs.iter().flat_map(|run| run.queues.keys()).collect();
    let queues = names.iter().map(|&name| {
        (name.as_str(), runs.map(|run| run.queues.get(name).cloned().unwrap_or_default()))
    });
    let levels = queues
        .clone()
        .map(|(name, runs)| (name, runs.map(|queue| format_percent(queue.service_level))));
    body += &table("Service level by queue", levels);
    let waits = queues.map(|(name, runs)| (name, runs.each_ref().map(format_mean_wait)));
    body += &table("Mean wait by queue", waits);
    format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">\
         <title>What-if report</title><style>{STYLE}</style></head><body>{body}</body></html>\n"
    )
}

/// Escapes text for use in an element.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

fn list(items: &[String]) -> String {
    let items = items.iter().map(|item| format!("<li>{}</li>", escape(item)));
    format!("<ul>{}</ul>", items.collect::<String>())
}

fn table<'a>(title: &str, rows: impl IntoIterator<Item = (&'a str, [String; 3])>) -> String {
    let head = RUNS.map(|(name, _)| format!("<th width=\"24%\">{name}</th>")).concat();
    let rows = rows.into_iter().map(|(name, cells)| {
        let cells = cells.map(|cell| format!("<td>{}</td>", escape(&cell))).concat();
        format!("<tr><th scope=\"row\">{}</th>{cells}</tr>", escape(name))
    });
    format!("<h2>{title}</h2><table><tr><td></td>{head}</tr>{}</table>", rows.collect::<String>())
}

/// Draws one run's bars. The charts of a row share `max`, so their heights are comparable.
fn chart(run: &RunSummary, name: &str, color: &str, measure: &Measure, max: u64) -> String {
    let step = WIDTH / run.timeline.len().max(1) as f64;
    let bars = run.timeline.iter().enumerate().map(|(at, slice)| {
        let value = (measure.value)(slice);
        let height = HEIGHT * value as f64 / max.max(1) as f64;
        let (x, y, width) = (LEFT + at as f64 * step, HEIGHT - height, step * 0.85);
        let (time, value) = (format_timestamp(slice.start_wall_ms), (measure.format)(value));
        format!("<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{height:.1}\"><title>{time}: {value}</title></rect>")
    });
    let time = |slice: Option<&TimeSlice>| {
        slice.map(|slice| format_timestamp(slice.start_wall_ms)).unwrap_or_default()
    };
    let (first, last) = (time(run.timeline.first()), time(run.timeline.last()));
    let (top, title) = ((measure.format)(max), measure.title);
    let (bars, right, label_x, label_y) =
        (bars.collect::<String>(), LEFT + WIDTH, LEFT - 6.0, HEIGHT + 16.0);
    format!(
        "<figure><figcaption>{name}</figcaption>\
         <svg viewBox=\"0 -10 {right} 142\" role=\"img\" aria-label=\"{title}: {name}\">\
         <line x1=\"{LEFT}\" x2=\"{right}\"/><line x1=\"{LEFT}\" x2=\"{right}\" y1=\"{HEIGHT}\" y2=\"{HEIGHT}\"/>\
         <g fill=\"{color}\">{bars}</g><text x=\"{LEFT}\" y=\"{label_y}\">{first}</text><g text-anchor=\"end\">\
         <text x=\"{label_x}\" y=\"4\">{top}</text><text x=\"{label_x}\" y=\"{HEIGHT}\">0</text>\
         <text x=\"{right}\" y=\"{label_y}\">{last}</text></g></svg></figure>"
    )
}
