//! The worker that turns a group's events into deliveries.
//!
//! Invariant: an endpoint that is down never stalls the worker or fills the group's quota. When its
//! backlog is full, new deliveries go to its failure list. When that is full too, they are dropped.
//! If the store itself is full, the events wait in the feed.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use platform::Throttle;
use proto_api::v1::Refusal;
use service_kit::{
    Entity, FeedEvent, Headroom, ProblemSource, Quota, ServiceContext, Snapshot, Transaction,
    Worker, group_name,
};

use crate::event::{self, ITEM_EVENTS};
use crate::metrics::Metrics;
use crate::model::State;
use crate::stored::{Delivery, Endpoint};

/// Maximum number of pending deliveries in a group, which the endpoints share equally. The runner
/// examines 10,000 due timers at a time, so no backlog can hide another endpoint's deliveries.
const PENDING_MAX: u64 = 8_000;
/// The part of a group's quota that allows one more pending and one more failed delivery per
/// endpoint. With deliveries of 1 KiB, 16 endpoints then use an eighth of the quota.
const QUOTA_BYTES_PER_DELIVERY: u64 = 256 * 1024;
/// The number of deliveries per endpoint and state that even a small quota allows.
const DELIVERIES_MIN: u64 = 100;
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The numbers of deliveries by index key, in one snapshot of a group and the batch written from it.
#[derive(Default)]
struct Counts {
    revision: u64,
    /// The last event that was counted. An earlier one means that the batch is being repeated.
    sequence: u64,
    by_index_key: BTreeMap<String, u64>,
}

impl Counts {
    /// Counts one more delivery with this index key, unless there are `limit` already.
    fn reserve(&mut self, records: &Snapshot, index_key: String, limit: u64) -> bool {
        let stored = |key: &String| records.0.find(Delivery::KIND, key).count() as u64;
        let count = self.by_index_key.entry(index_key).or_insert_with_key(stored);
        let has_room = *count < limit;
        *count += u64::from(has_room);
        has_room
    }
}

/// Writes a delivery for each endpoint that wants an event.
pub(crate) struct Dispatcher {
    context: ServiceContext,
    metrics: Metrics,
    counts: Mutex<BTreeMap<u32, Counts>>,
    log: Throttle,
}

impl Dispatcher {
    pub(crate) fn new(context: ServiceContext, metrics: Metrics) -> Self {
        Self { context, metrics, counts: Mutex::default(), log: Throttle::default() }
    }

    /// Returns the most failed deliveries that one endpoint may have in a group.
    fn failed_max(&self, group: u32) -> u64 {
        (self.context.store.quota_bytes(group) / QUOTA_BYTES_PER_DELIVERY).max(DELIVERIES_MIN)
    }

    fn report_drop(&self, group: u32, endpoint: &Endpoint) {
        self.metrics.dropped.inc();
        if self.log.is_due(LOG_INTERVAL) {
            tracing::error!(
                group = %group_name(group),
                webhook = %endpoint.id,
                "dropped a webhook delivery, because the failure list is full"
            );
        }
    }
}

impl ProblemSource for Dispatcher {
    fn quotas(&self) -> Vec<Quota> {
        let endpoints = self.context.store.local_control().all::<Endpoint>();
        let endpoints = endpoints.unwrap_or_default();
        let quota = |(group, records): (u32, Snapshot)| {
            let keys = (endpoints.iter()).map(|stored| State::Failed.index_key(&stored.value.id));
            let failed = keys.map(|key| records.0.find(Delivery::KIND, &key).count());
            Some(Quota {
                name: "webhook_failures",
                scope: group_name(group),
                used: failed.max()? as u64,
                limit: self.failed_max(group),
                advice: "at 100%, a webhook's events are dropped; see `antiphon webhook list`, and \
                         replay its failures or remove it",
            })
        };
        let led = self.context.store.led_groups();
        led.into_iter().filter_map(quota).collect()
    }
}

impl Worker for Dispatcher {
    fn name(&self) -> &'static str {
        "webhooks"
    }

    fn wants_message_events(&self) -> bool {
        let endpoints = self.context.store.local_control().all::<Endpoint>();
        let mut endpoints = endpoints.unwrap_or_default().into_iter();
        endpoints.any(|endpoint| {
            let selects = |kind| event::selects(&endpoint.value.event_types, kind);
            ITEM_EVENTS.into_iter().any(selects)
        })
    }

    fn handle(
        &self,
        group: u32,
        records: &Snapshot,
        entry: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let endpoints = self.context.store.local_control().all::<Endpoint>()?;
        if endpoints.is_empty() {
            return Ok(());
        }
        let failed_max = self.failed_max(group);
        let pending_max = failed_max.min(PENDING_MAX / endpoints.len() as u64);
        let now_ms = self.context.now_ms();
        let event = event::to_api(&self.context.cluster_id, group, entry);

        let mut counts = self.counts.lock();
        let counts = counts.entry(group).or_default();
        if counts.revision != records.0.revision() || counts.sequence >= entry.sequence {
            counts.by_index_key.clear();
        }
        (counts.revision, counts.sequence) = (records.0.revision(), entry.sequence);

        for endpoint in endpoints.iter().map(|stored| &stored.value) {
            if entry.wall_ms < endpoint.created_wall_ms
                || !event::selects(&endpoint.event_types, &event.r#type)
            {
                continue;
            }
            let delivery = Delivery {
                endpoint_id: endpoint.id.clone(),
                event_id: event.id.clone(),
                event_type: event.r#type.clone(),
                body: event::cloud_event(&event).to_string(),
                ..Delivery::default()
            };
            writes.use_headroom(Headroom::Traffic);
            let mut reserve = |state: State, limit: u64| {
                counts.reserve(records, state.index_key(&endpoint.id), limit)
            };
            if reserve(State::Pending, pending_max) {
                writes.put(&delivery.scheduled(now_ms));
            } else if reserve(State::Failed, failed_max) {
                self.metrics.overflowed.inc();
                writes.put(&delivery.failed("the backlog was full".to_owned(), now_ms));
            } else {
                self.report_drop(group, endpoint);
            }
        }
        Ok(())
    }
}
