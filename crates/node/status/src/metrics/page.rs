//! A writer for the Prometheus text exposition format, version 0.0.4.
//!
//! Each metric is written once, with its `HELP` and `TYPE` lines before its samples. Label values
//! and help text are escaped, so a name from the routing configuration cannot inject a line break.
//! The parent module lists the metrics.

use std::fmt::{Display, Write as _};

use platform::metrics::{HistogramSnapshot, MetricDesc, MetricKind};

/// Microseconds per second.
const SECOND_US: f64 = 1_000_000.0;

/// A metrics page under construction.
#[derive(Debug, Default)]
pub(super) struct MetricsPage {
    text: String,
}

impl MetricsPage {
    /// Writes the `HELP` and `TYPE` lines of a metric and returns a writer for its samples.
    pub(super) fn metric(&mut self, series: &MetricDesc) -> SampleWriter<'_> {
        let MetricDesc {
            name, kind, help, ..
        } = series;
        let help = help.replace('\\', "\\\\").replace('\n', "\\n");
        append_line(&mut self.text, format_args!("# HELP {name} {help}"));
        append_line(&mut self.text, format_args!("# TYPE {name} {kind}"));
        SampleWriter {
            text: &mut self.text,
            desc: *series,
        }
    }

    /// Writes a metric that has a single sample and no labels.
    pub(super) fn single(&mut self, series: &MetricDesc, value: impl Display) {
        self.metric(series).sample(&[], value);
    }

    pub(super) fn into_text(self) -> String {
        self.text
    }
}

/// Writes the samples of one metric.
pub(super) struct SampleWriter<'p> {
    text: &'p mut String,
    desc: MetricDesc,
}

impl SampleWriter<'_> {
    /// Writes a counter or gauge sample. `values` are the label values, in the order of the
    /// metric's labels.
    pub(super) fn sample(&mut self, values: &[&str], value: impl Display) {
        debug_assert!(
            matches!(self.desc.kind, MetricKind::Counter | MetricKind::Gauge),
            "the metric must be a counter or a gauge"
        );
        self.write("", values, None, value);
    }

    /// Writes the sum and count of a summary. The sum is divided by the given divisor, for example
    /// 1,000 to convert milliseconds to seconds.
    pub(super) fn summary(&mut self, values: &[&str], (sum, divisor): (u64, f64), count: u64) {
        debug_assert_eq!(
            self.desc.kind,
            MetricKind::Summary,
            "the metric must be a summary"
        );
        self.write("_sum", values, None, sum as f64 / divisor);
        self.write("_count", values, None, count);
    }

    /// Writes the cumulative buckets, sum and count of a histogram, in seconds.
    pub(super) fn histogram(&mut self, values: &[&str], snapshot: &HistogramSnapshot) {
        debug_assert_eq!(
            self.desc.kind,
            MetricKind::Histogram,
            "the metric must be a histogram"
        );
        let mut cumulative = 0;
        for (at, count) in snapshot.counts.iter().enumerate() {
            cumulative += count;
            let bound = match snapshot.bounds_us.get(at) {
                Some(us) => (*us as f64 / SECOND_US).to_string(),
                None => "+Inf".to_owned(),
            };
            self.write("_bucket", values, Some(&bound), cumulative);
        }
        self.write("_sum", values, None, snapshot.sum_us as f64 / SECOND_US);
        self.write("_count", values, None, cumulative);
    }

    fn write(&mut self, suffix: &str, values: &[&str], bound: Option<&str>, value: impl Display) {
        debug_assert_eq!(
            values.len(),
            self.desc.labels.len(),
            "every label needs exactly one value"
        );
        self.text.push_str(self.desc.name);
        self.text.push_str(suffix);
        let labels = self.desc.labels.iter().copied().zip(values.iter().copied());
        let labels = labels.chain(bound.map(|bound| ("le", bound)));
        let mut separator = '{';
        for (label, value) in labels {
            let value = value
                .replace('\\', "\\\\")
                .replace('"', "\\\"")
                .replace('\n', "\\n");
            self.text.push(separator);
            append(self.text, format_args!("{label}=\"{value}\""));
            separator = ',';
        }
        if separator == ',' {
            self.text.push('}');
        }
        append_line(self.text, format_args!(" {value}"));
    }
}

fn append(text: &mut String, args: std::fmt::Arguments<'_>) {
    // Writing to a string cannot fail.
    let _ = text.write_fmt(args);
}

fn append_line(text: &mut String, args: std::fmt::Arguments<'_>) {
    append(text, args);
    text.push('\n');
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use platform::metrics::Histogram;

    use super::*;

    fn series(kind: MetricKind, labels: &'static [&'static str]) -> MetricDesc {
        MetricDesc {
            name: "a_seconds",
            kind,
            help: "One\\two\nthree.",
            labels,
        }
    }

    #[test]
    fn label_values_and_help_are_escaped() {
        let mut page = MetricsPage::default();
        let gauge = series(MetricKind::Gauge, &["queue", "site"]);
        page.metric(&gauge).sample(&["a\"b\\c\nd", "fra"], 7);
        assert_eq!(
            page.into_text(),
            "# HELP a_seconds One\\\\two\\nthree.\n# TYPE a_seconds gauge\n\
             a_seconds{queue=\"a\\\"b\\\\c\\nd\",site=\"fra\"} 7\n"
        );
    }

    #[test]
    fn histogram_is_cumulative_and_in_seconds() {
        let histogram = Histogram::new(&[500, 1_000_000]);
        for us in [400, 600, 2_000_000] {
            histogram.observe(Duration::from_micros(us));
        }
        let mut page = MetricsPage::default();
        let shown = series(MetricKind::Histogram, &["group"]);
        page.metric(&shown)
            .histogram(&["main"], &histogram.snapshot());
        let text = page.into_text();
        let samples: Vec<&str> = text.lines().skip(2).collect();
        assert_eq!(
            samples,
            [
                "a_seconds_bucket{group=\"main\",le=\"0.0005\"} 1",
                "a_seconds_bucket{group=\"main\",le=\"1\"} 2",
                "a_seconds_bucket{group=\"main\",le=\"+Inf\"} 3",
                "a_seconds_sum{group=\"main\"} 2.001",
                "a_seconds_count{group=\"main\"} 3",
            ]
        );
    }

    #[test]
    fn summary_has_sum_and_count() {
        let mut page = MetricsPage::default();
        page.metric(&series(MetricKind::Summary, &[]))
            .summary(&[], (1_500, 1_000.0), 2);
        let text = page.into_text();
        assert!(
            text.ends_with("summary\na_seconds_sum 1.5\na_seconds_count 2\n"),
            "{text}"
        );
    }
}
