//! Tests for metric declarations and the metrics reference.

use std::collections::BTreeSet;
use std::path::Path;

use platform::telemetry::metrics::MetricKind;

use super::{reference, table};

#[test]
fn metrics_reference_is_up_to_date() {
    let checked_in =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/metrics.md");
    let checked_in = std::fs::read_to_string(checked_in).unwrap();
    assert!(
        checked_in == reference(),
        "docs/reference/metrics.md is stale: cargo run -p server --example metrics_reference > docs/reference/metrics.md"
    );
}

#[test]
fn metric_names_are_unique_and_follow_conventions() {
    let mut names = BTreeSet::new();
    for series in table() {
        let name = series.name;
        assert!(names.insert(name), "{name} is declared twice");
        assert_eq!(name.ends_with("_total"), series.kind == MetricKind::Counter, "{name}");
        assert!(name.starts_with("antiphon_") || name.starts_with("process_"), "{name}");
        assert!(series.help.ends_with('.'), "{name}: {}", series.help);
        for unit in ["_ms", "_us", "_mib", "_percent"] {
            assert!(!name.contains(unit), "{name}");
        }
        for label in series.labels {
            assert!(!["conversation", "customer", "agent"].contains(label), "{name}");
        }
    }
}
