//! The backup metrics, which every node computes from its replica of the catalog when it is scraped.

use prometheus::IntGauge;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use service_kit::{ServiceContext, Store};
use telemetry::metrics::{MetricDesc, MetricKind, Registry};

use crate::model::{self, SINGLETON};
use crate::stored::{CatalogEntry, Settings};

const fn gauge(name: &'static str, help: &'static str) -> MetricDesc {
    let (kind, labels) = (MetricKind::Gauge, &[]);
    MetricDesc {
        name,
        kind,
        help,
        labels,
    }
}

/// The metrics that the service adds to the node's registry.
pub const METRICS: &[MetricDesc] = &[
    gauge(
        "antiphon_backup_last_success_timestamp_seconds",
        "When the newest complete backup started. Without one, when backups were first configured, or 0.",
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
        "antiphon_outbound_paused",
        "1 while channels, webhooks and scheduled backups are paused after a restore.",
    ),
];

#[derive(Clone)]
struct Gauges {
    store: Store,
    cluster_id: String,
    /// In the order of [`METRICS`].
    gauges: Vec<IntGauge>,
}

pub(crate) fn register(context: &ServiceContext, registry: &Registry) {
    let new = |desc: &MetricDesc| IntGauge::new(desc.name, desc.help).expect("the name is valid");
    let gauges = Gauges {
        store: context.store.clone(),
        cluster_id: context.cluster_id.clone(),
        gauges: METRICS.iter().map(new).collect(),
    };
    telemetry::metrics::register(registry, &gauges);
}

impl Collector for Gauges {
    fn desc(&self) -> Vec<&Desc> {
        self.gauges.iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let records = self.store.local_control();
        let stored = records.get::<Settings>(SINGLETON).ok().flatten();
        let stored = stored.map(|it| it.value).unwrap_or_default();
        let mut finished = records.all::<CatalogEntry>().unwrap_or_default();
        finished.retain(|it| it.value.cluster_id == self.cluster_id && !it.value.is_running());
        let success = finished.iter().rfind(|it| it.value.is_complete());
        let newest = finished.last().map(|it| it.value.facts());
        let damaged =
            model::unresolved_damage(&Vec::from_iter(finished.iter().map(|it| &it.value)));
        let has_failed = newest.is_some_and(|it| !it.error.is_empty()) || !damaged.is_empty();
        let values = [
            success.map_or(stored.since_wall_ms, |it| it.value.facts().started_wall_ms) / 1_000,
            stored.settings.map_or(0, |it| it.interval_ms) / 1_000,
            has_failed.into(),
            self.store.is_outbound_paused().into(),
        ];
        let sample = |(gauge, value): (&IntGauge, u64)| {
            gauge.set(value.cast_signed());
            gauge.collect()
        };
        self.gauges.iter().zip(values).flat_map(sample).collect()
    }
}
