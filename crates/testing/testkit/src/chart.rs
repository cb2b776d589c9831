//! Draws line and scatter charts as SVG, for the chaos runs and the manual's performance page.
//!
//! An image has its own background, and follows the reader's light or dark color scheme.

const WIDTH: f64 = 760.0;
/// The height of one chart, with its title, legend and axes.
const HEIGHT: f64 = 340.0;
/// The edges of the area that has the data.
const LEFT: f64 = 70.0;
const RIGHT: f64 = WIDTH - 30.0;
const TOP: f64 = 64.0;
const BOTTOM: f64 = HEIGHT - 50.0;
/// A line with more points than this shows no dots.
const DOTS_MAX: usize = 12;
/// The labels of events are spread over this many rows, so that neighbors do not overlap.
const EVENT_ROWS: usize = 8;
/// The colors of the series, which are legible on both backgrounds.
const COLORS: [&str; 5] = ["#3d7eea", "#e0700f", "#1a9e77", "#b565d8", "#d6455d"];
const GRAY: &str = "#848d97";
const STYLE: &str = "<style>rect{fill:#fff}text{fill:#1f2328}.grid{stroke:#d8dee4}\
                     @media(prefers-color-scheme:dark){rect{fill:#0d1117}text{fill:#e6edf3}\
                     .grid{stroke:#30363d}}</style>";

/// How an axis spaces its values, with its title.
#[derive(Clone, Copy, Debug)]
pub enum Axis {
    /// Evenly, starting at zero.
    Linear(&'static str),
    /// By powers of ten. Values below 1 are drawn at 1.
    Logarithmic(&'static str),
}

/// How the points of a series are drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Connected in their order.
    Line,
    /// Not connected.
    Dots,
    /// As a dashed gray line, for a target.
    Reference,
}

/// One entry of the legend, with its data.
#[derive(Clone, Debug)]
pub struct Series {
    name: String,
    style: Style,
    points: Vec<(f64, f64)>,
}

impl Series {
    /// Creates a series from points of the form `(x, y)`.
    pub fn new(name: &str, style: Style, points: Vec<(f64, f64)>) -> Self {
        Self { name: name.to_owned(), style, points }
    }
}

/// A pair of axes, and what is drawn between them.
#[derive(Clone, Debug)]
pub struct Chart {
    /// The heading.
    pub title: String,
    /// The horizontal axis.
    pub x: Axis,
    /// The vertical axis.
    pub y: Axis,
    /// The data. The axes cover all of it.
    pub series: Vec<Series>,
    /// Vertical lines, each with its horizontal position and its label.
    pub events: Vec<(f64, String)>,
}

/// Renders the charts below each other, as one image.
pub fn svg(charts: &[Chart]) -> String {
    let height = HEIGHT * charts.len() as f64;
    let mut elements = vec![
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
             viewBox=\"0 0 {WIDTH} {height}\" font-family=\"sans-serif\" font-size=\"12\">"
        ),
        STYLE.to_owned(),
        "<rect width=\"100%\" height=\"100%\"/>".to_owned(),
    ];
    for (index, chart) in charts.iter().enumerate() {
        elements.push(format!("<g transform=\"translate(0 {})\">", HEIGHT * index as f64));
        elements.extend(chart.elements());
        elements.push("</g>".to_owned());
    }
    elements.push("</svg>\n".to_owned());
    elements.join("\n")
}

/// An axis, fitted to its values.
struct Scale {
    axis: Axis,
    /// The labeled values. There are at least two, and the outer ones are the ends of the axis.
    ticks: Vec<f64>,
}

impl Scale {
    fn new(axis: Axis, values: &[f64]) -> Self {
        let largest = values.iter().copied().fold(1.0, f64::max);
        let ticks = match axis {
            Axis::Linear(_) => {
                let power = 10_f64.powf((largest / 6.0).log10().floor());
                let mut steps = [1.0, 2.0, 5.0].into_iter().map(|factor| factor * power);
                let step = steps.find(|step| largest / step <= 8.0).unwrap_or(10.0 * power);
                let count = (largest / step).ceil() as u32;
                (0..=count).map(|index| f64::from(index) * step).collect()
            }
            Axis::Logarithmic(_) => {
                let smallest = values.iter().copied().fold(largest, f64::min).max(1.0);
                let first = smallest.log10().floor() as i32;
                let last = (largest.log10().ceil() as i32).max(first + 1);
                (first..=last).map(|exponent| 10_f64.powi(exponent)).collect()
            }
        };
        Self { axis, ticks }
    }

    fn title(&self) -> &'static str {
        let (Axis::Linear(title) | Axis::Logarithmic(title)) = self.axis;
        title
    }

    /// Returns the coordinate of a value, on an axis that runs from `start` to `end`.
    fn position(&self, value: f64, start: f64, end: f64) -> f64 {
        let spaced = |value: f64| match self.axis {
            Axis::Linear(_) => value,
            Axis::Logarithmic(_) => value.max(1.0).log10(),
        };
        let lowest = spaced(self.ticks[0]);
        let highest = spaced(self.ticks[self.ticks.len() - 1]);
        start + (end - start) * (spaced(value) - lowest) / (highest - lowest)
    }
}

impl Chart {
    fn elements(&self) -> Vec<String> {
        let points = self.series.iter().flat_map(|series| series.points.iter().copied());
        let (mut xs, ys): (Vec<f64>, Vec<f64>) = points.unzip();
        xs.extend(self.events.iter().map(|(at, _)| *at));
        let horizontal = Scale::new(self.x, &xs);
        let vertical = Scale::new(self.y, &ys);
        let mut elements = vec![text(LEFT, 24.0, "font-size=\"15\"", &self.title)];
        elements.extend(axes(&horizontal, &vertical));

        for (index, (at, label)) in self.events.iter().enumerate() {
            let x = horizontal.position(*at, LEFT, RIGHT);
            elements.push(line(&[(x, TOP), (x, BOTTOM)], &stroke(Style::Reference, GRAY)));
            let y = TOP + 12.0 + 13.0 * (index % EVENT_ROWS) as f64;
            elements.push(text(x + 3.0, y, "", label));
        }

        let mut legend_x = LEFT;
        for (series, color) in self.series.iter().zip(COLORS.into_iter().cycle()) {
            let positions = series.points.iter().map(|(x, y)| {
                (horizontal.position(*x, LEFT, RIGHT), vertical.position(*y, BOTTOM, TOP))
            });
            elements.extend(marks(series.style, color, &Vec::from_iter(positions)));
            let sample = [(legend_x, 44.0), (legend_x + 14.0, 44.0)];
            elements.extend(marks(series.style, color, &sample));
            elements.push(text(legend_x + 22.0, 48.0, "", &series.name));
            // A character is at most about seven pixels wide.
            legend_x += 36.0 + 7.0 * series.name.chars().count() as f64;
        }
        elements
    }
}

/// Draws the grid, its labels and the titles of both axes.
fn axes(horizontal: &Scale, vertical: &Scale) -> Vec<String> {
    const CENTERED: &str = "text-anchor=\"middle\"";
    const GRID: &str = "class=\"grid\"";
    // Rounding turns 0.30000000000000004 into 0.3.
    let label = |tick: f64| ((tick * 100.0).round() / 100.0).to_string();
    let rotated = format!("{CENTERED} transform=\"rotate(-90)\"");
    let mut elements = vec![
        text((LEFT + RIGHT) / 2.0, BOTTOM + 38.0, CENTERED, horizontal.title()),
        text(-(TOP + BOTTOM) / 2.0, 20.0, &rotated, vertical.title()),
    ];
    for &tick in &horizontal.ticks {
        let x = horizontal.position(tick, LEFT, RIGHT);
        elements.push(line(&[(x, TOP), (x, BOTTOM)], GRID));
        elements.push(text(x, BOTTOM + 18.0, CENTERED, &label(tick)));
    }
    for &tick in &vertical.ticks {
        let y = vertical.position(tick, BOTTOM, TOP);
        elements.push(line(&[(LEFT, y), (RIGHT, y)], GRID));
        elements.push(text(LEFT - 8.0, y + 4.0, "text-anchor=\"end\"", &label(tick)));
    }
    elements
}

/// Draws the line and the dots of a series.
fn marks(style: Style, color: &str, positions: &[(f64, f64)]) -> Vec<String> {
    let mut elements = Vec::new();
    if style != Style::Dots {
        elements.push(line(positions, &stroke(style, color)));
    }
    if style == Style::Dots || (style == Style::Line && positions.len() <= DOTS_MAX) {
        for (x, y) in positions {
            elements
                .push(format!("<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3\" fill=\"{color}\"/>"));
        }
    }
    elements
}

fn stroke(style: Style, color: &str) -> String {
    if style == Style::Reference {
        format!("stroke=\"{GRAY}\" stroke-dasharray=\"4 4\"")
    } else {
        format!("stroke=\"{color}\" stroke-width=\"2\"")
    }
}

fn line(positions: &[(f64, f64)], attributes: &str) -> String {
    let points = Vec::from_iter(positions.iter().map(|(x, y)| format!("{x:.1},{y:.1}")));
    format!("<polyline points=\"{}\" fill=\"none\" {attributes}/>", points.join(" "))
}

fn text(x: f64, y: f64, attributes: &str, content: &str) -> String {
    let content = content.replace('&', "&amp;").replace('<', "&lt;");
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\" {attributes}>{content}</text>")
}
