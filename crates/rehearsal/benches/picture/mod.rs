//! Draws the results of the `decision` benchmark as an SVG chart.
//!
//! Both count axes are logarithmic, so logarithmic growth appears as a straight line and anything
//! faster curves upward.

use std::collections::BTreeMap;
use std::time::Duration;

/// The target time per offer with 1,000 agents and 10,000 waiting customers, in microseconds.
const GOAL_US: f64 = 20.0;
/// The output path of the chart, in Cargo's target directory.
const FILE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/decision.svg");
/// The width and height of one panel.
const SIZE: (f64, f64) = (600.0, 420.0);
const MARGIN: f64 = 60.0;
const COLOURS: [&str; 4] = ["#0969da", "#2a9d4a", "#e16f24", "#8250df"];

/// The measured time per offer for one cell size.
#[derive(Debug, Clone, Copy)]
pub struct Cost {
    /// The number of logged-in agents.
    pub agents: u64,
    /// The number of waiting customers.
    pub waiting: u64,
    /// The time per offer, in microseconds.
    pub us: f64,
}

impl Cost {
    /// Computes the median time per offer from the durations of batches of `batch` offers each.
    /// Returns `None` if there are no measurements.
    pub fn of(
        (agents, waiting): (u64, u64),
        mut took: Vec<Duration>,
        batch: usize,
    ) -> Option<Self> {
        took.sort_unstable();
        let median = took.get(took.len() / 2)?;
        Some(Self {
            agents,
            waiting,
            us: median.as_secs_f64() * 1e6 / batch as f64,
        })
    }
}

/// Writes the chart and prints its path.
pub fn draw(costs: &[Cost]) {
    std::fs::write(FILE, svg(costs, GOAL_US)).expect("Cargo's target directory is writable");
    println!("wrote the offer latency chart to {FILE}");
}

/// One panel of the chart.
struct Half<'t> {
    left: f64,
    title: &'t str,
    /// The unit shown in each series label.
    each: &'t str,
    /// The maximum of the y-axis, in microseconds.
    most_us: f64,
    /// The points (count, microseconds) of each series.
    lines: BTreeMap<u64, Vec<(u64, f64)>>,
}

/// Renders two panels, time per offer by queue length and by number of agents, each with a line at
/// the target.
fn svg(costs: &[Cost], goal_us: f64) -> String {
    let most_us = 1.1 * costs.iter().map(|cost| cost.us).fold(goal_us, f64::max);
    let mut halves = [
        Half {
            left: 0.0,
            title: "by waiting customers",
            each: "agents",
            most_us,
            lines: BTreeMap::new(),
        },
        Half {
            left: SIZE.0,
            title: "by logged-in agents",
            each: "waiting",
            most_us,
            lines: BTreeMap::new(),
        },
    ];
    for cost in costs {
        let [by_waiting, by_agents] = &mut halves;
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
    lines.extend(halves.iter().flat_map(|half| half.drawn(goal_us)));
    lines.push("</svg>\n".to_owned());
    lines.join("\n")
}

impl Half<'_> {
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
        SIZE.1 - MARGIN - (SIZE.1 - 2.0 * MARGIN) * us / self.most_us
    }

    fn drawn(&self, goal_us: f64) -> Vec<String> {
        let (from, to) = (self.left + MARGIN, self.left + SIZE.0 - MARGIN);
        let goal = self.y(goal_us);
        let mut drawn = vec![
            text((from, 24.0), &format!("time per offer in us, {}", self.title)),
            format!(
                "<line x1=\"{from:.1}\" x2=\"{to:.1}\" y1=\"{goal:.1}\" y2=\"{goal:.1}\" stroke=\"#d1242f\" stroke-dasharray=\"4,4\"/>"
            ),
            text((from, goal - 4.0), &format!("goal {goal_us} us")),
        ];
        let most = self.most_us as usize;
        let steps = (0..=most).step_by((most / 5).max(1));
        drawn.extend(steps.map(|us| text((from - 30.0, self.y(us as f64)), &us.to_string())));
        for ((of, points), colour) in self.lines.iter().zip(COLOURS.iter().cycle()) {
            let places = points
                .iter()
                .map(|(count, us)| (self.x(*count), self.y(*us)));
            let places: Vec<(f64, f64)> = places.collect();
            let path = places.iter().map(|(x, y)| format!("{x:.1},{y:.1}"));
            let path = path.collect::<Vec<_>>().join(" ");
            drawn.push(format!(
                "<polyline points=\"{path}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\"/>"
            ));
            let name = places.last().map(|(x, y)| (x + 4.0, y + 4.0));
            drawn.extend(name.map(|at| text(at, &format!("{of} {}", self.each))));
        }
        let counts = self.lines.values().next().into_iter().flatten();
        drawn.extend(counts.map(|(count, _)| {
            let at = (self.x(*count), SIZE.1 - MARGIN + 18.0);
            text(at, &count.to_string())
        }));
        drawn
    }
}

fn text((x, y): (f64, f64), words: &str) -> String {
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\">{words}</text>")
}
