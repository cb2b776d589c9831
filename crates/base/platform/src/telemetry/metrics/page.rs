//! Assembles the metrics page from a node's registry and from values that are read at scrape time.
//!
//! Each metric appears once, in the order of names. The `prometheus` crate encodes the samples and
//! escapes label values, so a name from the routing configuration cannot inject a line break.

use std::collections::BTreeMap;

use num_traits::AsPrimitive;
use prometheus::core::Metric as _;
use prometheus::proto::{self, LabelPair, Metric, MetricFamily, MetricType};
use prometheus::{Histogram, Registry, TextEncoder};

use super::{MetricDesc, MetricKind};

/// A metrics page under construction.
#[derive(Debug, Default)]
pub struct MetricsPage {
    families: BTreeMap<String, MetricFamily>,
}

impl MetricsPage {
    /// Starts a page with the current values of the instruments in `registry`.
    pub fn gather(registry: &Registry) -> Self {
        let families = registry.gather().into_iter();
        let named = families.map(|family| (family.name().to_owned(), family));
        Self { families: named.collect() }
    }

    /// Lists a metric on the page, even if it gets no samples, and returns a writer for its samples.
    pub fn metric(&mut self, desc: &MetricDesc) -> SampleWriter<'_> {
        let family = self.families.entry(desc.name.to_owned()).or_default();
        family.set_name(desc.name.to_owned());
        family.set_help(desc.help.to_owned());
        family.set_field_type(match desc.kind {
            MetricKind::Counter => MetricType::COUNTER,
            MetricKind::Gauge => MetricType::GAUGE,
            MetricKind::Histogram => MetricType::HISTOGRAM,
            MetricKind::Summary => MetricType::SUMMARY,
        });
        SampleWriter { samples: family.mut_metric(), desc: *desc }
    }

    /// Adds a metric that has a single sample and no labels.
    pub fn single(&mut self, desc: &MetricDesc, value: impl AsPrimitive<f64>) {
        self.metric(desc).sample(&[], value);
    }

    /// Encodes the page in the Prometheus text format, version 0.0.4.
    pub fn into_text(self) -> String {
        let encode = |(name, family): (String, MetricFamily)| {
            let encoded = TextEncoder.encode_to_string(std::slice::from_ref(&family));
            // The encoder refuses only a metric without samples.
            encoded.unwrap_or_else(|_| {
                let kind = format!("{:?}", family.get_field_type()).to_lowercase();
                format!("# HELP {name} {}\n# TYPE {name} {kind}\n", family.help())
            })
        };
        self.families.into_iter().map(encode).collect()
    }
}

/// Adds the samples of one metric. Label values are given in the order of the metric's labels.
pub struct SampleWriter<'p> {
    samples: &'p mut Vec<Metric>,
    desc: MetricDesc,
}

impl SampleWriter<'_> {
    /// Adds a counter or gauge sample.
    pub fn sample(&mut self, values: &[&str], value: impl AsPrimitive<f64>) {
        let mut sample = Metric::default();
        if self.desc.kind == MetricKind::Counter {
            let mut counter = proto::Counter::default();
            counter.set_value(value.as_());
            sample.set_counter(counter);
        } else {
            debug_assert_eq!(self.desc.kind, MetricKind::Gauge);
            let mut gauge = proto::Gauge::default();
            gauge.set_value(value.as_());
            sample.set_gauge(gauge);
        }
        self.push(values, sample);
    }

    /// Adds the sum and count of a summary. The sum is divided by the given divisor, for example
    /// 1,000 to convert milliseconds to seconds.
    pub fn summary(&mut self, values: &[&str], sum: u64, divisor: f64, count: u64) {
        debug_assert_eq!(self.desc.kind, MetricKind::Summary);
        let mut summary = proto::Summary::default();
        summary.set_sample_sum(sum as f64 / divisor);
        summary.set_sample_count(count);
        let mut sample = Metric::default();
        sample.set_summary(summary);
        self.push(values, sample);
    }

    /// Adds the buckets, sum and count of a histogram.
    pub fn histogram(&mut self, values: &[&str], histogram: &Histogram) {
        debug_assert_eq!(self.desc.kind, MetricKind::Histogram);
        self.push(values, histogram.metric());
    }

    fn push(&mut self, values: &[&str], mut sample: Metric) {
        debug_assert_eq!(values.len(), self.desc.labels.len());
        let labels = self.desc.labels.iter().zip(values).map(|(name, value)| {
            let mut label = LabelPair::default();
            label.set_name((*name).to_owned());
            label.set_value((*value).to_owned());
            label
        });
        sample.set_label(labels.collect());
        self.samples.push(sample);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(kind: MetricKind, labels: &'static [&'static str]) -> MetricDesc {
        MetricDesc { name: "a_seconds", kind, help: "One\\two\nthree.", labels }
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
        let shown = series(MetricKind::Histogram, &["group"]);
        let histogram = shown.histogram(&[0.0005, 1.0]);
        for seconds in [0.0004, 0.0006, 2.0] {
            histogram.observe(seconds);
        }
        let mut page = MetricsPage::default();
        page.metric(&shown).histogram(&["main"], &histogram);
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
        page.metric(&series(MetricKind::Summary, &[])).summary(&[], 1_500, 1_000.0, 2);
        let text = page.into_text();
        assert!(text.ends_with("summary\na_seconds_sum 1.5\na_seconds_count 2\n"), "{text}");
    }
}
