//! The metrics of backups and of the data export, which every node computes from its replica of the
//! control group when it is scraped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kit::{Store, Stored};
use platform::telemetry::metrics::{MetricDesc, MetricKind, Registry};
use prometheus::IntGauge;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;

use crate::backup::model::SETTINGS_ID;
use crate::backup::stored::{CatalogEntry, Settings};
use crate::backup::watch::settings_in;
use crate::backup::{Service, data_export, model};

const fn gauge(name: &'static str, help: &'static str) -> MetricDesc {
    let kind = MetricKind::Gauge;
    let labels = &[];
    MetricDesc { name, kind, help, labels }
}

/// The metrics that the service adds to the node's registry.
pub const METRICS: &[MetricDesc] = &[
    gauge(
        "antiphon_backup_last_success_timestamp_seconds",
        "When the newest complete backup started. Without one, when backups were first configured, or 0. Times in the future are ignored.",
    ),
    gauge(
        "antiphon_backup_interval_seconds",
        "The time between scheduled backups, or 0 if there is no schedule.",
    ),
    gauge(
        "antiphon_backup_failed",
        "1 if the newest finished backup failed or lacks data, or if a verification has failed since the newest complete one started.",
    ),
    gauge(
        "antiphon_backup_missing",
        "1 if there is a destination, but no complete backup from the last two intervals and 15 minutes. Without a schedule, the limit is eight days.",
    ),
    gauge(
        "antiphon_outbound_paused",
        "1 while channels, webhooks and scheduled backups are paused after a restore.",
    ),
    gauge(
        "antiphon_backup_destination_missing",
        "1 while this node does not find the mark of a backup destination, for example because the volume is not mounted.",
    ),
    gauge(
        "antiphon_data_export_complete_timestamp_seconds",
        "The time up to which the data export has the data of every cell, or 0 if it lacks a cell altogether.",
    ),
    gauge(
        "antiphon_data_export_interval_seconds",
        "The time between scheduled data exports, or 0 if there is no schedule.",
    ),
    gauge(
        "antiphon_data_export_failed",
        "1 if the data export is scheduled, and its latest run failed for any cell.",
    ),
];

#[derive(Clone)]
struct Gauges {
    store: Store,
    env: platform::Env,
    lacks_destination: Arc<AtomicBool>,
    cluster_id: String,
    /// In the order of [`METRICS`].
    gauges: Vec<IntGauge>,
}

pub(crate) fn register(service: &Service, registry: &Registry) {
    let context = &service.context;
    let new = |desc: &MetricDesc| IntGauge::new(desc.name, desc.help).expect("the name is valid");
    let gauges = Gauges {
        store: context.store.clone(),
        env: context.env.clone(),
        lacks_destination: service.lacks_destination.clone(),
        cluster_id: context.cluster_id.clone(),
        gauges: METRICS.iter().map(new).collect(),
    };
    platform::telemetry::metrics::register(registry, &gauges);
}

/// Returns this cluster's finished backups, oldest first.
pub(crate) fn finished_backups(store: &Store, cluster_id: &str) -> Vec<Stored<CatalogEntry>> {
    let mut finished = store.local_control().all::<CatalogEntry>().unwrap_or_default();
    finished.retain(|entry| entry.value.cluster_id == cluster_id && !entry.value.is_running());
    finished
}

/// Says why the newest backups cannot be relied on, if they cannot.
pub(crate) fn failure(finished: &[Stored<CatalogEntry>]) -> Option<String> {
    let error = finished.last()?.value.facts().error.clone();
    if !error.is_empty() {
        return Some(format!("the newest backup failed: {error}"));
    }
    let entries = Vec::from_iter(finished.iter().map(|entry| &entry.value));
    let is_damaged = !model::unresolved_damage(&entries).is_empty();
    is_damaged.then(|| "a backup has failed its verification".to_owned())
}

/// Says that a backup is missing or stale, unless the cluster is not meant to make any.
pub(crate) fn gap(store: &Store, finished: &[Stored<CatalogEntry>], now_ms: u64) -> Option<String> {
    let settings = settings_in(&store.local_control());
    if settings.destination.is_none() || store.is_outbound_paused() {
        return None;
    }
    let entries = Vec::from_iter(finished.iter().map(|entry| &entry.value));
    model::gap(&entries, settings.interval_ms, now_ms)
}

impl Collector for Gauges {
    fn desc(&self) -> Vec<&Desc> {
        self.gauges.iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let stored = self.store.local_settings::<Settings>(SETTINGS_ID).unwrap_or_default();
        let finished = finished_backups(&self.store, &self.cluster_id);
        let complete = finished.iter().filter(|entry| entry.value.is_complete());
        let successes = complete.map(|entry| entry.value.facts().started_wall_ms);
        let now_ms = self.env.clock.now_ms();
        let success_ms = std::iter::once(stored.since_wall_ms)
            .chain(successes)
            .rfind(|wall_ms| !model::is_ahead(*wall_ms, now_ms));
        let control = self.store.local_control();
        let values = [
            success_ms.map_or(0, |wall_ms| wall_ms.min(now_ms)) / 1_000,
            settings_in(&control).interval_ms / 1_000,
            failure(&finished).is_some().into(),
            gap(&self.store, &finished, now_ms).is_some().into(),
            self.store.is_outbound_paused().into(),
            self.lacks_destination.load(Ordering::Relaxed).into(),
            data_export::complete_wall_ms(&control) / 1_000,
            data_export::interval_ms(&self.store) / 1_000,
            data_export::failure(&control).is_some().into(),
        ];
        let sample = |(gauge, value): (&IntGauge, u64)| {
            gauge.set(value.cast_signed());
            gauge.collect()
        };
        self.gauges.iter().zip(values).flat_map(sample).collect()
    }
}
