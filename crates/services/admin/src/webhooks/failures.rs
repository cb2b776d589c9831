//! Reports the webhooks that have failed deliveries, in `antiphon status` and as a metric.
//!
//! A failed delivery is an event that another system lacks, and it stays until a person decides about
//! it. So a single one is a problem.

use std::collections::BTreeMap;
use std::sync::Arc;

use kit::{Entity as _, ProblemSource, Snapshot, Store, Stored};
use parking_lot::Mutex;
use prometheus::IntGauge;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;

use crate::webhooks::metrics::FAILING;
use crate::webhooks::model::{State, loss_key};
use crate::webhooks::stored::{Delivery, Endpoint};

/// The webhooks with failed deliveries in the groups that this node leads.
pub(crate) struct FailureReport {
    store: Store,
    /// For each group, the IDs of the webhooks, each with the number of its dropped deliveries.
    by_group: Mutex<BTreeMap<u32, BTreeMap<String, u64>>>,
}

impl FailureReport {
    pub(crate) fn new(store: Store) -> Self {
        Self { store, by_group: Mutex::default() }
    }

    /// Notes which webhooks have failed deliveries. It counts none, because the lists can be long.
    pub(crate) fn observe(&self, group: u32, records: &Snapshot) {
        let endpoints = self.store.local_control().all::<Endpoint>().unwrap_or_default();
        let has_failures = |id: &String| {
            records.0.find(Delivery::KIND, &State::Failed.index_key(id)).next().is_some()
        };
        let with_losses = |id: String| {
            let index_key = loss_key(&id);
            let counting = records.0.find(Delivery::KIND, &index_key);
            let counting = counting.filter_map(|record| Stored::<Delivery>::decode(&record).ok());
            let dropped: u64 = counting.map(|stored| stored.value.dropped_before).sum();
            (id, dropped)
        };

        let ids = endpoints.into_iter().map(|stored| stored.value.id);
        let failing = ids.filter(has_failures).map(with_losses).collect();
        self.by_group.lock().insert(group, failing);
    }

    fn failing(&self) -> BTreeMap<String, u64> {
        let led = self.store.led_groups();
        let mut by_group = self.by_group.lock();
        by_group.retain(|group, _| led.iter().any(|(led_group, _)| led_group == group));

        let mut failing = BTreeMap::<String, u64>::new();
        for (id, dropped) in by_group.values().flatten() {
            *failing.entry(id.clone()).or_default() += dropped;
        }
        failing
    }
}

impl ProblemSource for FailureReport {
    fn problems(&self) -> Vec<String> {
        let describe = |(id, dropped): (String, u64)| {
            let loss = match dropped {
                0 => String::new(),
                _ => format!(", and has lost its {dropped} oldest because the store lacks room"),
            };
            format!(
                "the webhook {id} has failed deliveries{loss}; repair its endpoint and run \
                 `antiphon webhook replay {id}`, or run `antiphon webhook discard {id}`"
            )
        };
        self.failing().into_iter().map(describe).collect()
    }

    fn is_service(&self) -> bool {
        true
    }
}

/// The metric [`FAILING`], which is computed when it is scraped.
#[derive(Clone)]
pub(crate) struct FailingGauge {
    report: Arc<FailureReport>,
    gauge: IntGauge,
}

impl FailingGauge {
    pub(crate) fn new(report: Arc<FailureReport>) -> Self {
        let gauge = IntGauge::new(FAILING.name, FAILING.help).expect("the name is valid");
        Self { report, gauge }
    }
}

impl Collector for FailingGauge {
    fn desc(&self) -> Vec<&Desc> {
        self.gauge.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        self.gauge.set(self.report.failing().len() as i64);
        self.gauge.collect()
    }
}
