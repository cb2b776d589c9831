//! The records, the limits and the default thresholds.

use proto_api::v1::Refusal;
use requests::errors::field_invalid;
use service_kit::{Entity, Scan, Snapshot, Stored};

use crate::store::v1::{Sample, Sampling, Settings, Tally};
use crate::v1::{Figures, NamedFigures, Thresholds};

pub(crate) const MINUTE_MS: u64 = 60_000;
pub(crate) const HOUR_MS: u64 = 60 * MINUTE_MS;
/// The time between samples.
pub(crate) const SAMPLE_INTERVAL_MS: u64 = 15_000;
/// How long a sample is kept.
pub(crate) const SAMPLE_RETENTION_MS: u64 = 4 * HOUR_MS;
/// Maximum number of queues in a sample. With typical names, all samples then take under 12 MiB.
pub(crate) const SAMPLE_QUEUES_MAX: usize = 200;
/// The period of one tally.
pub(crate) const SLICE_MS: u64 = 5 * MINUTE_MS;
/// The period of CSAT and overflow, including the current slice. It equals that of `RecentStats`.
pub(crate) const WINDOW_MS: u64 = 6 * SLICE_MS;
/// The ID of a record of which a group has only one.
pub(crate) const SINGLETON: &str = "wallboard";

const DEFAULT_THRESHOLDS: Thresholds = Thresholds {
    waiting: 20,
    longest_wait_ms: 3 * MINUTE_MS,
    service_level_basis_points: 8_000,
    asa_ms: 30_000,
    abandonment_basis_points: 500,
    occupancy_basis_points: 9_000,
    csat_hundredths: 400,
    drift_horizon_ms: 5 * MINUTE_MS,
    sample_size: 5,
};

/// Returns the start of the period of length `period_ms` that contains `wall_ms`.
pub(crate) fn period_start(wall_ms: u64, period_ms: u64) -> u64 {
    wall_ms - wall_ms % period_ms
}

/// Formats a time so that IDs sort chronologically.
pub(crate) fn time_key(wall_ms: u64) -> String {
    format!("{wall_ms:016}")
}

/// Creates a scan of the samples or tallies from `wall_ms` on, oldest first.
pub(crate) fn scan_since<E: Entity>(wall_ms: u64) -> Scan {
    Scan { kind: E::KIND.to_owned(), start: time_key(wall_ms), ..Scan::default() }
}

/// Returns the samples from `wall_ms` on, oldest first.
pub(crate) fn samples_since(control: &Snapshot, wall_ms: u64) -> Result<Vec<Sample>, Refusal> {
    let mut scan = scan_since::<Sample>(wall_ms);
    let mut samples = Vec::new();
    loop {
        let page = control.scan::<Sample>(scan.clone())?;
        samples.extend(page.items.into_iter().map(|stored| stored.value));
        if page.next_cursor.is_empty() {
            return Ok(samples);
        }
        scan.cursor = page.next_cursor;
    }
}

/// Returns the figures of a site or queue. One that is not listed had no activity.
pub(crate) fn figures_of(rows: &[NamedFigures], name: &str) -> Figures {
    let row = rows.iter().find(|row| row.name == name);
    row.and_then(|row| row.figures).unwrap_or_default()
}

/// Returns the active thresholds and their version.
pub(crate) fn thresholds(stored: Option<&Stored<Settings>>) -> (Thresholds, u64) {
    let settings = stored.map(|stored| stored.value).unwrap_or_default();
    let thresholds = settings.thresholds.unwrap_or(DEFAULT_THRESHOLDS);
    (thresholds, settings.version)
}

/// Checks that every threshold is within its range.
pub(crate) fn validate(new: &Thresholds) -> Result<(), Refusal> {
    let at_most = |name: &str, value: u64, max: u64| match value <= max {
        true => Ok(()),
        false => {
            Err(field_invalid(&format!("thresholds.{name}"), format_args!("must be at most {max}")))
        }
    };
    let share = |name, value: u32| at_most(name, value.into(), 10_000);
    let week_ms = 7 * 24 * HOUR_MS;
    at_most("waiting", new.waiting.into(), 1_000_000)?;
    at_most("longest_wait_ms", new.longest_wait_ms, week_ms)?;
    share("service_level_basis_points", new.service_level_basis_points)?;
    at_most("asa_ms", new.asa_ms, week_ms)?;
    share("abandonment_basis_points", new.abandonment_basis_points)?;
    share("occupancy_basis_points", new.occupancy_basis_points)?;
    at_most("csat_hundredths", new.csat_hundredths.into(), 500)?;
    at_most("drift_horizon_ms", new.drift_horizon_ms, 30 * MINUTE_MS)?;
    at_most("sample_size", new.sample_size.into(), 1_000_000)
}

impl Entity for Settings {
    const KIND: &'static str = "wallboard_settings";

    fn id(&self) -> String {
        SINGLETON.to_owned()
    }
}

impl Entity for Sample {
    const KIND: &'static str = "wallboard_sample";

    fn id(&self) -> String {
        time_key(self.wall_ms)
    }

    fn expires_at_ms(&self) -> u64 {
        self.wall_ms + SAMPLE_RETENTION_MS
    }
}

// The worker's records are few and may use the reserve, so a full store does not stall its cursor.
impl Entity for Sampling {
    const KIND: &'static str = "wallboard_sampling";
    const RESERVED: bool = true;

    fn id(&self) -> String {
        SINGLETON.to_owned()
    }

    fn due_at_ms(&self) -> u64 {
        self.due_wall_ms
    }
}

impl Entity for Tally {
    const KIND: &'static str = "wallboard_tally";
    const RESERVED: bool = true;

    fn id(&self) -> String {
        // The length separates the names, whichever characters they contain.
        let slice = time_key(self.slice_wall_ms);
        let length = self.site.len();
        format!("{slice}/{length}/{}/{}", self.site, self.queue)
    }

    fn expires_at_ms(&self) -> u64 {
        self.slice_wall_ms + WINDOW_MS
    }
}
