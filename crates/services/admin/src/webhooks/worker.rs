//! The worker that turns a group's events into deliveries.
//!
//! Invariant: an endpoint that is down never stalls the worker, and loses no new event. When its
//! backlog is full, new deliveries go to its failure list, which `room` bounds. If other data has
//! filled the store, the events wait in the feed.
//!
//! After a stall, the worker would outrun any endpoint. It then waits for those that respond, as
//! long as they keep up with the events.

use std::collections::BTreeMap;
use std::sync::Arc;

use kit::{Entity, FeedEvent, Headroom, MINUTE_MS, ServiceContext, Snapshot, Transaction, Worker};
use parking_lot::Mutex;
use ports::requests::errors::exhausted;
use proto_api::v1::Refusal;

use crate::webhooks::event::{self, ITEM_EVENTS};
use crate::webhooks::failures::FailureReport;
use crate::webhooks::metrics::Metrics;
use crate::webhooks::model::State;
use crate::webhooks::stored::{Delivery, Endpoint};

/// Maximum number of pending deliveries in a group, which the endpoints share equally. The runner
/// examines 10,000 due timers at a time, so no backlog can hide another endpoint's deliveries.
const PENDING_MAX: u64 = 8_000;
/// The part of a group's quota that allows one more pending delivery per endpoint. With deliveries
/// of 1 KiB, 16 endpoints then use a sixteenth of the quota.
const QUOTA_BYTES_PER_DELIVERY: u64 = 256 * 1024;
/// The number of pending deliveries per endpoint that even a small quota allows.
const DELIVERIES_MIN: u64 = 100;
/// The age of an event from which the worker is catching up after a stall.
const LATE_MS: u64 = 5 * MINUTE_MS;
/// The consecutive failed attempts after which the worker no longer waits for an endpoint.
const FAILURES_MAX: u32 = 16;
/// How far an endpoint may let the events fall further behind before the worker no longer waits.
const LAG_GROWTH_MS_MAX: u64 = 30 * MINUTE_MS;
/// The time without a wait for an endpoint after which its [`Pace`] is forgotten.
const PACE_IDLE_MS: u64 = 2 * MINUTE_MS;

/// The numbers of deliveries by index key, in one snapshot of a group and the batch written from it.
#[derive(Default)]
struct Counts {
    revision: u64,
    /// The last event that was counted. An earlier one means that the batch is being repeated.
    sequence: u64,
    by_index_key: BTreeMap<String, u64>,
    /// The most pending deliveries during this batch, by endpoint.
    pending_limits: BTreeMap<String, u64>,
}

impl Counts {
    /// Counts one more delivery with this index key, unless there are `limit` already.
    fn reserve(&mut self, records: &Snapshot, index_key: String, limit: u64) -> bool {
        let stored = |key: &String| records.0.count(Delivery::KIND, key) as u64;
        let count = self.by_index_key.entry(index_key).or_insert_with_key(stored);
        let has_room = *count < limit;
        *count += u64::from(has_room);
        has_room
    }
}

/// Whether an endpoint with a full backlog keeps up while the worker is catching up.
struct Pace {
    checked_wall_ms: u64,
    /// The lowest age of an event that has waited for the endpoint.
    least_lag_ms: u64,
    is_too_slow: bool,
}

/// Writes a delivery for each endpoint that wants an event.
pub(crate) struct Dispatcher {
    context: ServiceContext,
    metrics: Metrics,
    counts: Mutex<BTreeMap<u32, Counts>>,
    report: Arc<FailureReport>,
    /// The failed attempts on this node since the last successful one, by endpoint.
    failures: Mutex<BTreeMap<String, u32>>,
    /// The endpoints that late events are waiting for, by group and endpoint.
    paces: Mutex<BTreeMap<(u32, String), Pace>>,
}

impl Dispatcher {
    pub(crate) fn new(
        context: ServiceContext,
        metrics: Metrics,
        report: Arc<FailureReport>,
    ) -> Self {
        Self {
            context,
            metrics,
            counts: Mutex::default(),
            report,
            failures: Mutex::default(),
            paces: Mutex::default(),
        }
    }

    /// Returns the most pending deliveries that each of some endpoints may normally have in a group.
    fn share(&self, group: u32, endpoints: usize) -> u64 {
        let allowed = self.context.store.quota_bytes(group) / QUOTA_BYTES_PER_DELIVERY;
        allowed.max(DELIVERIES_MIN).min(PENDING_MAX / endpoints as u64)
    }

    /// Notes whether an attempt to deliver to an endpoint has succeeded.
    pub(crate) fn note_attempt(&self, endpoint_id: &str, is_delivered: bool) {
        let mut failures = self.failures.lock();
        let earlier = failures.remove(endpoint_id).unwrap_or_default();
        if !is_delivered {
            failures.insert(endpoint_id.to_owned(), earlier.saturating_add(1));
        }
    }

    /// Returns the most pending deliveries that an endpoint may have during the batch in which
    /// `first` is its first event. That is normally its `share`.
    ///
    /// # Errors
    /// Returns `RESOURCE_EXHAUSTED` if the event is late and must wait for the endpoint.
    fn pending_limit(
        &self,
        group: u32,
        records: &Snapshot,
        first: &FeedEvent,
        endpoint_id: &str,
        share: u64,
    ) -> Result<u64, Refusal> {
        let now_ms = self.context.now_ms();
        let failures = self.failures.lock().get(endpoint_id).copied().unwrap_or_default();
        if now_ms < first.wall_ms + LATE_MS || failures >= FAILURES_MAX {
            return Ok(share);
        }
        // The other half is for this batch, and for the events that are not late.
        let half = (share / 2) as usize;
        if records.0.count(Delivery::KIND, &State::Pending.index_key(endpoint_id)) < half {
            return Ok(u64::MAX);
        }
        // Without a due delivery, waiting would not make room.
        let next = records.0.timers(Delivery::KIND).next();
        let has_due = next.is_some_and(|delivery| delivery.due_at_ms <= now_ms);
        if has_due && self.keeps_up(group, endpoint_id, now_ms - first.wall_ms) {
            return Err(exhausted("pending deliveries", half));
        }
        Ok(share)
    }

    /// Notes that an event of the age `lag_ms` would wait for an endpoint. Returns false, for the
    /// rest of the catch-up, once the endpoint has proved slower than the events arrive. Waiting for
    /// it would delay the other endpoints forever.
    fn keeps_up(&self, group: u32, endpoint_id: &str, lag_ms: u64) -> bool {
        if self.context.store.is_outbound_paused() {
            return true;
        }
        let now_ms = self.context.now_ms();
        let mut paces = self.paces.lock();
        paces.retain(|_, pace| now_ms.abs_diff(pace.checked_wall_ms) <= PACE_IDLE_MS);
        let new = Pace { checked_wall_ms: now_ms, least_lag_ms: lag_ms, is_too_slow: false };
        let pace = paces.entry((group, endpoint_id.to_owned())).or_insert(new);
        pace.checked_wall_ms = now_ms;
        pace.least_lag_ms = pace.least_lag_ms.min(lag_ms);
        pace.is_too_slow |= lag_ms - pace.least_lag_ms > LAG_GROWTH_MS_MAX;
        !pace.is_too_slow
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

    fn observe(&self, group: u32, records: &Snapshot) {
        self.report.observe(group, records);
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
        let share = self.share(group, endpoints.len());
        let now_ms = self.context.now_ms();
        let event = event::to_api(&self.context.cluster_id, group, entry);

        let mut counts = self.counts.lock();
        let counts = counts.entry(group).or_default();
        if counts.revision != records.0.revision() || counts.sequence >= entry.sequence {
            *counts = Counts::default();
        }
        (counts.revision, counts.sequence) = (records.0.revision(), entry.sequence);

        for endpoint in endpoints.iter().map(|stored| &stored.value) {
            if entry.wall_ms < endpoint.created_wall_ms
                || !event::receives(&endpoint.id, &endpoint.event_types, &entry.event)
            {
                continue;
            }
            let pending_max = match counts.pending_limits.get(&endpoint.id).copied() {
                Some(limit) => limit,
                None => self.pending_limit(group, records, entry, &endpoint.id, share)?,
            };
            counts.pending_limits.insert(endpoint.id.clone(), pending_max);
            let delivery = Delivery {
                endpoint_id: endpoint.id.clone(),
                event_id: event.id.clone(),
                event_type: event.r#type.clone(),
                body: event::cloud_event(&event).to_string(),
                ..Delivery::default()
            };
            writes.use_headroom(Headroom::Traffic);
            if counts.reserve(records, State::Pending.index_key(&endpoint.id), pending_max) {
                writes.put(&delivery.scheduled(now_ms));
            } else {
                self.metrics.overflowed.inc();
                writes.put(&delivery.failed("the backlog was full".to_owned(), now_ms));
            }
        }
        Ok(())
    }
}
