//! The records, the limits and the default thresholds.

use std::ops::Range;

use kit::{Entity as _, HOUR_MS, MINUTE_MS, Scan, Snapshot};
use proto_api::v1::Refusal;

use crate::wallboard::stored::{Sample, Sampling, Settings};
use crate::wallboard::v1::{Figures, NamedFigures, Thresholds};

/// The time between samples.
pub(crate) const SAMPLE_INTERVAL_MS: u64 = 15_000;
/// How long a sample is kept.
pub(crate) const SAMPLE_RETENTION_MS: u64 = 4 * HOUR_MS;
/// Maximum number of queues in a sample. With typical names, all samples then take under 12 MiB.
pub(crate) const SAMPLE_QUEUES_MAX: usize = 200;
/// The step by which the window advances. Reads within a step can share a scan of the history.
const STEP_MS: u64 = 5 * MINUTE_MS;
/// The period that the measures cover, including the current step.
const WINDOW_MS: u64 = 6 * STEP_MS;
/// The ID of a record of which a group has only one.
pub(crate) const SINGLETON: &str = "wallboard";

pub(crate) const DEFAULT_THRESHOLDS: Thresholds = Thresholds {
    waiting: 20,
    longest_wait_ms: 3 * MINUTE_MS,
    service_level_basis_points: 8_000,
    asa_ms: 30_000,
    abandonment_basis_points: 500,
    occupancy_basis_points: 9_000,
    csat_basis_points: 8_000,
    drift_horizon_ms: 5 * MINUTE_MS,
    sample_size: 5,
};

/// Returns the start of the period of length `period_ms` that contains `wall_ms`.
pub(crate) fn period_start(wall_ms: u64, period_ms: u64) -> u64 {
    wall_ms - wall_ms % period_ms
}

/// Returns the period that the measures cover at `now_ms`. It ends with the current step.
pub(crate) fn window(now_ms: u64) -> Range<u64> {
    let end_ms = period_start(now_ms, STEP_MS) + STEP_MS;
    end_ms.saturating_sub(WINDOW_MS)..end_ms
}

/// Formats a time so that IDs sort chronologically.
pub(crate) fn time_key(wall_ms: u64) -> String {
    format!("{wall_ms:016}")
}

/// Returns the samples from `wall_ms` on, oldest first.
pub(crate) fn samples_since(control: &Snapshot, wall_ms: u64) -> Result<Vec<Sample>, Refusal> {
    let scan = Scan { kind: Sample::KIND.to_owned(), start: time_key(wall_ms), ..Scan::default() };
    control.scan_values(scan)
}

/// Returns the figures of a site or queue. One that is not listed had no activity.
pub(crate) fn figures_of(rows: &[NamedFigures], name: &str) -> Figures {
    let row = rows.iter().find(|row| row.name == name);
    row.and_then(|row| row.figures).unwrap_or_default()
}

pub(crate) const SETTINGS_ID: &str = "wallboard";

impl kit::Settings for Settings {
    const KIND: &'static str = "wallboard_settings";

    fn scope(&self) -> &str {
        SETTINGS_ID
    }

    fn defaults() -> Self {
        Self { thresholds: Some(DEFAULT_THRESHOLDS) }
    }
}

kit::record_kind!(Settings);

kit::entity!(|sample| Sample {
    kind: "wallboard_sample",
    id: time_key(sample.wall_ms),
    expires_at_ms: sample.wall_ms + SAMPLE_RETENTION_MS,
});

// The worker's one record may use the reserve, so a full store does not stall its cursor.
kit::entity!(|sampling| Sampling {
    kind: "wallboard_sampling",
    reserved: true,
    id: SINGLETON.to_owned(),
    due_at_ms: sampling.due_wall_ms,
});
