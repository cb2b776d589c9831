//! Caches queue positions and estimated wait times (EWT), and measures the accuracy of the
//! estimates.
//!
//! Positions and estimates cover all cells, from the reports that the router fetches each second.
//! Each queue is scanned at most once per second, regardless of the number of readers. The estimate
//! shown to a customer increases only if the previous one has elapsed, the queue had no agents, the leader
//! changed, or it was given before other cells had reported their arrivals.
//! `router` computes the estimates and `customers::stream` sends them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use acd::State;
use acd::conversation::{Closed, Conversation, Ending, Exclusivity, Phase};
use acd::state::indexes::QueueSortKey;
use platform::telemetry::metrics::{IntCounter, MetricDesc, MetricKind};
use proto_api::v1::{ConversationSummary, WaitEstimate};
use types::ids::{CellId, CellTime, ConversationId, LogIndex, QueueId};

use crate::handlers::convert::{self, StateAt};
use router::ewt_estimator::{EwtEstimator, QueuePace, met};
use router::reports::{QueueReports, RemoteQueues};

/// How long the result of a queue scan is cached, in milliseconds.
const SCAN_INTERVAL_MS: u64 = 1_000;
/// Maximum mean scan rate of one queue, in conversations per millisecond. A queue of more than
/// 100,000 conversations is therefore scanned less than once per second.
const SCANNED_PER_MS_MAX: u64 = 100;
/// Number of conversations at the head of a queue whose positions are counted for each request.
pub(crate) const EXACT_POSITIONS_MAX: usize = 512;
/// Maximum number of other cells' waiting chats for whose positions a scan estimates the wait.
const REMOTE_WAITING_MAX: u64 = 100_000;
/// How long after their arrival a customer's estimate may rise if chats wait in other cells, in
/// milliseconds. It covers the first two updates of their stream.
const FIRST_ESTIMATE_MS: u64 = 12_000;
/// Number of positions behind the last for which a scan estimates the wait, for the customers who arrive
/// before the next scan.
const ARRIVALS_PER_SCAN_MAX: usize = 128;
/// How long a new customer gets no estimate if other cells have ready agents, in milliseconds. One of
/// them may be free, and would be offered the conversation by then.
const REMOTE_OFFER_MS: u64 = 1_500;

/// Counter of wait estimates given to customers, by whether they turned out to be accurate.
pub const EWT_PREDICTIONS: MetricDesc = MetricDesc {
    name: "antiphon_ewt_predictions_total",
    kind: MetricKind::Counter,
    help: "Completed waits for which the customer was given an estimate, by whether the wait was \
     within the estimated 80th percentile. With good calibration, 75% to 85% are.",
    labels: &["cell", "within_p80"],
};

/// Counts how often the first wait estimate given to a customer was accurate.
#[derive(Debug)]
pub struct EwtAccuracy {
    /// Waits that ended within the estimated 80th percentile.
    pub within_p80: IntCounter,
    /// Waits that exceeded the estimated 80th percentile.
    pub beyond_p80: IntCounter,
}

impl Default for EwtAccuracy {
    fn default() -> Self {
        Self { within_p80: EWT_PREDICTIONS.counter(), beyond_p80: EWT_PREDICTIONS.counter() }
    }
}

/// The cached positions and wait estimates of all queues in a cell.
#[derive(Default)]
pub(crate) struct QueuePositions {
    scans: Mutex<BTreeMap<QueueId, QueueScan>>,
    /// Locked after `scans`, if both are needed.
    remote: Mutex<RemoteQueues>,
    accuracy: Arc<EwtAccuracy>,
}

/// The cached result of the last scan of one queue.
#[derive(Default)]
struct QueueScan {
    at: Option<CellTime>,
    /// The 1-based position of each waiting conversation among this cell's, sorted by the log index
    /// in its ID.
    positions: Vec<(LogIndex, u32)>,
    /// The wait estimate for each position, starting at the head. Empty if no agent serves the
    /// queue.
    waits: Vec<WaitEstimate>,
    /// The rate at which the queue advances.
    pace: QueuePace,
    recent: EwtEstimator,
    /// The wait estimates given to waiting customers, keyed by the log index in the conversation's
    /// ID.
    given: BTreeMap<LogIndex, GivenEstimate>,
}

impl QueuePositions {
    /// Returns the accuracy counters of the wait estimates.
    pub(crate) fn accuracy(&self) -> Arc<EwtAccuracy> {
        self.accuracy.clone()
    }

    /// Returns the summary of a conversation, without a wait estimate.
    ///
    /// The position is exact near the head of the queue, and otherwise comes from the last scan. A
    /// conversation that arrived after that scan counts as the last. Counting every position would
    /// take quadratic time when all waiting customers reconnect.
    pub(crate) fn summary(&self, state: StateAt<'_>, found: &Conversation) -> ConversationSummary {
        let position = has_position(state, found).then(|| {
            let head = state.queued_live_chats(&found.queue);
            let mut head = (1..).zip(head.take(EXACT_POSITIONS_MAX));
            let local = head
                .find_map(|(position, id)| (id == found.id).then_some(position))
                .or_else(|| self.scanned_position(state, found).map(u64::from))
                .unwrap_or_else(|| state.waiting(&found.queue));
            local + self.ahead_elsewhere(state, found)
        });
        convert::summary_at(state, found, position.unwrap_or(0))
    }

    /// Returns the summaries of several conversations for staff, in the given order.
    pub(crate) fn summaries(
        &self,
        state: StateAt<'_>,
        ids: &[ConversationId],
    ) -> Vec<ConversationSummary> {
        convert::conversation_summaries(state, ids, &|found| self.ahead_elsewhere(state, found))
    }

    /// Returns a waiting conversation's queue position as of the last scan.
    pub(crate) fn position(&self, state: StateAt<'_>, found: &Conversation) -> Option<u32> {
        let local = self.scanned_position(state, found).filter(|_| has_position(state, found))?;
        u32::try_from(u64::from(local) + self.ahead_elsewhere(state, found)).ok()
    }

    fn scanned_position(&self, state: StateAt<'_>, found: &Conversation) -> Option<u32> {
        self.with(state, &found.queue, |scan| {
            let positions = &scan.positions;
            let at = positions.binary_search_by_key(&found.id.index, |(index, _)| *index);
            Some(positions[at.ok()?].1)
        })
    }

    /// Returns the number of live chats in other cells that are served before a conversation.
    fn ahead_elsewhere(&self, state: StateAt<'_>, found: &Conversation) -> u64 {
        let key = QueueSortKey::from_conversation(found);
        self.remote().ahead_of(&found.queue, &key, state.now())
    }

    /// Returns the remaining wait that the customer at `position` would be shown, without recording
    /// it as an estimate given to the customer.
    pub(crate) fn wait(
        &self,
        state: StateAt<'_>,
        found: &Conversation,
        position: u32,
    ) -> Option<WaitEstimate> {
        // Most conversations that are read are not waiting. Avoid a queue scan for them.
        if !matches!(&found.phase, Phase::Queued(waiting) if waiting.exclusivity == Exclusivity::No)
            || found.is_behind_live_chats()
        {
            return None;
        }
        let is_new = state.now().since_ms(found.entered_at) < REMOTE_OFFER_MS;
        if is_new && position <= 1 && self.remote().has_ready_agent(&found.queue, state.now()) {
            return None;
        }
        // The first estimate can miss chats that had just arrived in other cells.
        let may_rise = state.now().since_ms(found.entered_at) < FIRST_ESTIMATE_MS
            && self.remote().waiting(&found.queue, state.now()) > 0;
        self.with(state, &found.queue, |scan| {
            let wait = scan.estimate(position)?;
            let index = &found.id.index;
            // An estimate given before the conversation was requeued belongs to an earlier wait.
            let given = scan.given.get(index);
            if given.is_some_and(|quote| quote.since < found.returned_at) {
                scan.given.remove(index);
            }
            let given = scan.given.get(index).filter(|_| !may_rise);
            Some(given.map_or(wait, |quote| quote.next(state.now(), wait)))
        })
    }

    /// Returns the remaining wait and records it as given to the customer.
    pub(crate) fn give_estimate(
        &self,
        state: StateAt<'_>,
        found: &Conversation,
        position: u32,
    ) -> Option<WaitEstimate> {
        let wait = self.wait(state, found, position)?;
        self.with(state, &found.queue, |scan| {
            let quote = scan.given.entry(found.id.index);
            quote
                .or_insert_with(|| GivenEstimate::new(state.now(), wait))
                .update(state.now(), wait);
        });
        Some(wait)
    }

    /// Records whether the first estimate was accurate, for a conversation that has left the queue.
    pub(crate) fn record_outcome(&self, found: &Conversation) {
        let Some(WaitOutcome::At(at, was_served)) = wait_outcome(found) else {
            return;
        };
        let mut scans = self.scans();
        let Some(scan) = scans.get_mut(&found.queue) else {
            return;
        };
        if let Some(quote) = scan.given.remove(&found.id.index) {
            let within_estimate = self.accuracy.count(quote, at, was_served);
            within_estimate
                .into_iter()
                .for_each(|within_estimate| scan.recent.record_outcome(within_estimate));
        }
    }

    fn scans(&self) -> MutexGuard<'_, BTreeMap<QueueId, QueueScan>> {
        self.scans.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn remote(&self) -> MutexGuard<'_, RemoteQueues> {
        self.remote.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `read` with the cached data of a queue, rescanning the queue first if the data is
    /// stale.
    fn with<T>(
        &self,
        state: StateAt<'_>,
        queue: &QueueId,
        read: impl FnOnce(&mut QueueScan) -> T,
    ) -> T {
        let mut scans = self.scans();
        let scan = scans.entry(queue.clone()).or_default();
        let now = state.now();
        let interval_ms = SCAN_INTERVAL_MS.max(scan.positions.len() as u64 / SCANNED_PER_MS_MAX);
        if scan.at.is_none_or(|at| now.since_ms(at) >= interval_ms) {
            scan.at = Some(now);
            scan.rescan(state, &self.remote(), queue);
            scan.record_outcome(state, queue, &self.accuracy);
        }
        read(scan)
    }
}

/// Returns true if a customer receives a position. A deferred match already has a free agent.
fn has_position(state: StateAt<'_>, found: &Conversation) -> bool {
    found.is_waiting() && !found.is_behind_live_chats() && !state.is_match_deferred(found.id)
}

impl crate::router_task::EwtSource for QueuePositions {
    fn rates(&self, state: &State, now: CellTime, queue: &QueueId) -> QueuePace {
        self.with(StateAt::new(state, now), queue, |scan| scan.pace)
    }

    fn waiting_elsewhere(&self, now: CellTime, queue: &QueueId) -> u64 {
        self.remote().waiting(queue, now).min(REMOTE_WAITING_MAX)
    }

    fn record_queues(&self, cell: CellId, read_at: CellTime, reports: QueueReports) {
        self.remote().update(cell, read_at, reports);
    }
}

impl QueueScan {
    fn rescan(&mut self, state: StateAt<'_>, remote: &RemoteQueues, queue: &QueueId) {
        let positions = (1..).zip(state.queued_live_chats(queue));
        self.positions = positions.map(|(position, id)| (id.index, position)).collect();
        self.positions.sort_unstable();
        self.waits.clear();
        self.pace = self.recent.rates(&state, remote, state.now(), queue);
        let Some(pace) = self.pace.all else {
            return;
        };
        let elsewhere = remote.waiting(queue, state.now()).min(REMOTE_WAITING_MAX) as usize;
        let waits =
            pace.waits_by_position().take(self.positions.len() + elsewhere + ARRIVALS_PER_SCAN_MAX);
        self.waits.extend(
            waits.map(|wait| WaitEstimate { p50_ms: wait.p50_ms(), p80_ms: wait.p80_ms() }),
        );
    }

    /// Records the accuracy of wait estimates for conversations that left the queue without a
    /// customer stream on this node noticing, because they had no stream or went through another
    /// node.
    fn record_outcome(&mut self, state: StateAt<'_>, queue: &QueueId, accuracy: &EwtAccuracy) {
        let waits = |index| self.positions.binary_search_by_key(&index, |(at, _)| *at).is_ok();
        self.given.retain(|index, quote| {
            if waits(*index) {
                return true;
            }
            let cell = state.meta().cell;
            let id = ConversationId { cell, index: *index };
            let found = state.conversation(id).filter(|found| found.queue == *queue);
            match found.and_then(|found| wait_outcome(found)) {
                Some(WaitOutcome::NotYet) => true,
                Some(WaitOutcome::At(at, was_served)) => {
                    let within_estimate = accuracy.count(*quote, at, was_served);
                    within_estimate
                        .into_iter()
                        .for_each(|within_estimate| self.recent.record_outcome(within_estimate));
                    false
                }
                None => false,
            }
        });
    }

    fn estimate(&self, position: u32) -> Option<WaitEstimate> {
        // A position beyond those of the scan gets the longest estimate.
        let at = (position as usize).min(self.waits.len()).checked_sub(1)?;
        Some(self.waits[at])
    }
}

/// Whether and how a customer's wait has ended.
enum WaitOutcome {
    /// The conversation is still queued, or has an offer that may be declined.
    NotYet,
    /// The wait ended at this time. The flag is true if an agent answered and false if the customer
    /// abandoned.
    At(CellTime, bool),
}

/// Returns how a conversation's wait ended, or `None` if that can no longer be determined.
fn wait_outcome(found: &Conversation) -> Option<WaitOutcome> {
    match &found.phase {
        // The customer stopped waiting, and the estimate was never meant for a later answer.
        _ if found.left_message => None,
        Phase::Queued(_) | Phase::Offered(_) => Some(WaitOutcome::NotYet),
        Phase::Active(active) => Some(WaitOutcome::At(active.since, true)),
        Phase::Closed(Closed { at, how: Ending::Abandoned { .. }, .. }) => {
            Some(WaitOutcome::At(*at, false))
        }
        _ => None,
    }
}

/// The wait estimate given to one customer.
#[derive(Clone, Copy)]
pub(crate) struct GivenEstimate {
    wait: WaitEstimate,
    /// When the current estimate was given.
    since: CellTime,
    /// The latest time at which the wait can end for the first estimate to count as accurate.
    until: CellTime,
}

impl GivenEstimate {
    pub(crate) fn new(now: CellTime, wait: WaitEstimate) -> Self {
        Self { wait, since: now, until: now.plus_ms(wait.p80_ms) }
    }

    /// Returns the wait estimate to show the customer, given the newly computed `wait`. It is
    /// capped at the previous estimate, unless the customer has already waited longer than that.
    pub(crate) fn next(&self, now: CellTime, wait: WaitEstimate) -> WaitEstimate {
        if now > self.since.plus_ms(self.wait.p80_ms) {
            return wait;
        }
        WaitEstimate {
            p50_ms: self.wait.p50_ms.min(wait.p50_ms),
            p80_ms: self.wait.p80_ms.min(wait.p80_ms),
        }
    }

    fn update(&mut self, now: CellTime, wait: WaitEstimate) {
        if wait != self.wait {
            (self.wait, self.since) = (wait, now);
        }
    }
}

impl EwtAccuracy {
    /// Counts a finished wait and returns whether its estimate was accurate, or `None` if that
    /// cannot be determined.
    fn count(&self, quote: GivenEstimate, ended_at: CellTime, was_served: bool) -> Option<bool> {
        let within_estimate = met(ended_at <= quote.until, was_served)?;
        let counter = if within_estimate { &self.within_p80 } else { &self.beyond_p80 };
        counter.inc();
        Some(within_estimate)
    }
}

/// The queue position and wait estimate sent to a customer.
#[derive(Clone, Copy, Default)]
pub(crate) struct PositionUpdate {
    pub(crate) position: u32,
    pub(crate) wait: Option<WaitEstimate>,
}

impl PositionUpdate {
    /// Returns true if the position or wait estimate in `now` differs by at least 10%. The
    /// threshold avoids an update for every step in a long queue.
    pub(crate) fn is_stale(self, now: Self) -> bool {
        let moved = |from: u64, to: u64| from != to && from.abs_diff(to) * 10 >= from;
        moved(self.position.into(), now.position.into())
            || match (self.wait, now.wait) {
                (Some(previous), Some(now)) => moved(previous.p80_ms, now.p80_ms),
                (previous, now) => previous.is_some() != now.is_some(),
            }
    }
}
