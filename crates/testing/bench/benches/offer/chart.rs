//! Draws the results of the `offer` benchmark as an SVG chart.
//!
//! Both count axes are logarithmic, so logarithmic growth appears as a straight line and anything
//! faster curves upward.

use std::collections::BTreeMap;
use std::time::Duration;

/// The target time per offer with 1,000 agents and 10,000 waiting customers, in microseconds.
const GOAL_US: f64 = 20.0;
/// The output path of the chart, in Cargo's target directory.
const FILE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/offer.svg");
/// The width and height of one panel.
const SIZE: (f64, f64) = (600.0, 420.0);
const MARGIN: f64 = 60.0;
const COLORS: [&str; 4] = ["#0969da", "#2a9d4a", "#e16f24", "#8250df"];

/// The measured time per offer for one cell size.
#[derive(Debug, Clone, Copy)]
pub struct OfferTiming {
    /// The number of logged-in agents.
    pub agents: u64,
    /// The number of waiting customers.
    pub waiting: u64,
    /// The time per offer, in microseconds.
    pub us: f64,
}

impl OfferTiming {
    /// Computes the median time per offer from the durations of batches of `batch` offers each.
    /// Returns `None` if there are no measurements.
    pub fn from_durations(
        agents: u64,
        waiting: u64,
        mut durations: Vec<Duration>,
        batch: usize,
    ) -> Option<Self> {
        durations.sort_unstable();
        let median = durations.get(durations.len() / 2)?;
        Some(Self { agents, waiting, us: median.as_secs_f64() * 1e6 / batch as f64 })
    }
}

/// Writes the chart and prints its path.
pub fn draw(costs: &[OfferTiming]) {
    std::fs::write(FILE, svg(costs, GOAL_US)).expect("Cargo's target directory is writable");
    println!("wrote the offer latency chart to {FILE}");
}

/// One panel of the chart.
struct ChartPanel<'t> {
    left: f64,
    title: &'t str,
    /// The unit shown in each series label.
    series_unit: &'t str,
    /// The maximum of the y-axis, in microseconds.
    max_us: f64,
    /// The points (count, microseconds) of each series.
    lines: BTreeMap<u64, Vec<(u64, f64)>>,
}

/// Renders two panels, time per offer by queue length and by number of agents, each with a line at
/// the target.
fn svg(costs: &[OfferTiming], goal_us: f64) -> String {
    let max_us = 1.1 * costs.iter().map(|cost| cost.us).fold(goal_us, f64::max);
    let mut panels = [
        ChartPanel {
            left: 0.0,
            title: "by waiting customers",
            series_unit: "agents",
            max_us,
            lines: BTreeMap::new(),
        },
        ChartPanel {
            left: SIZE.0,
            title: "by logged-in agents",
            series_unit: "waiting",
            max_us,
            lines: BTreeMap::new(),
        },
    ];
    for cost in costs {
        let [by_waiting, by_agents] = &mut panels;
        let line = by_waiting.lines.entry(cost.agents).or_default();
        line.push((cost.waiting, cost.us));
        let line = by_agents.lines.entry(cost.waiting).or_default();
        line.push((cost.agents, cost.us));
    }
    let (width, height) = (2.0 * SIZE.0, SIZE.1);
    let mut lines = vec![
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" font-family=\"sans-serif\" font-size=\"12\">"
        ),
        "<rect width=\"100%\" height=\"100%\" fill=\"#fff\"/>".to_owned(),
    ];
    lines.extend(panels.iter().flat_map(|panel| panel.render(goal_us)));
    lines.push("</svg>\n".to_owned());
    lines.join("\n")
}

impl ChartPanel<'_> {
    fn x(&self, count: u64) -> f64 {
        let decades = |count: u64| (count.max(1) as f64).log10();
        let counts = || self.lines.values().flatten().map(|(count, _)| *count);
        let least = decades(counts().min().unwrap_or(1));
        let most = decades(counts().max().unwrap_or(1)).max(least + 1.0);
        let share = (decades(count) - least) / (most - least);
        // Leave room for the series labels at the right end of each line.
        self.left + MARGIN + (SIZE.0 - 2.5 * MARGIN) * share
    }

    fn y(&self, us: f64) -> f64 {
        SIZE.1 - MARGIN - (SIZE.1 - 2.0 * MARGIN) * us / self.max_us
    }

    fn render(&self, goal_us: f64) -> Vec<String> {
        let (from, to) = (self.left + MARGIN, self.left + SIZE.0 - MARGIN);
        let goal = self.y(goal_us);
        let mut elements = vec![
            text(from, 24.0, &format!("time per offer in us, {}", self.title)),
            format!(
                "<line x1=\"{from:.1}\" x2=\"{to:.1}\" y1=\"{goal:.1}\" y2=\"{goal:.1}\" stroke=\"#d1242f\" stroke-dasharray=\"4,4\"/>"
            ),
            text(from, goal - 4.0, &format!("goal {goal_us} us")),
        ];
        let most = self.max_us as usize;
        let steps = (0..=most).step_by((most / 5).max(1));
        elements.extend(steps.map(|us| text(from - 30.0, self.y(us as f64), &us.to_string())));
        for ((of, points), color) in self.lines.iter().zip(COLORS.iter().cycle()) {
            let positions = points.iter().map(|(count, us)| (self.x(*count), self.y(*us)));
            let positions: Vec<(f64, f64)> = positions.collect();
            let path = positions.iter().map(|(x, y)| format!("{x:.1},{y:.1}"));
            let path = path.collect::<Vec<_>>().join(" ");
            elements.push(format!(
                "<polyline points=\"{path}\" fill=\"none\" stroke=\"{color}\" stroke-width=\"2\"/>"
            ));
            let name = positions.last().map(|(x, y)| (x + 4.0, y + 4.0));
            elements.extend(name.map(|(x, y)| text(x, y, &format!("{of} {}", self.series_unit))));
        }
        let counts = self.lines.values().next().into_iter().flatten();
        elements
            .extend(counts.map(|(count, _)| {
                text(self.x(*count), SIZE.1 - MARGIN + 18.0, &count.to_string())
            }));
        elements
    }
}

fn text(x: f64, y: f64, label: &str) -> String {
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\">{label}</text>")
}
