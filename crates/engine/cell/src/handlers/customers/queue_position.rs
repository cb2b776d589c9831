//! Gives customers their queue positions and estimated wait times (EWT), and measures the accuracy of
//! the estimates.
//!
//! Both cover all cells, from the reports that the router fetches each second. `router` computes them,
//! and `customers::stream` sends them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use acd::State;
use acd::conversation::{Closed, Conversation, Ending, Exclusivity, Phase};
use platform::telemetry::metrics::{IntCounter, MetricDesc, MetricKind};
use proto_api::v1::{ConversationSummary, WaitEstimate};
use types::ids::{CellId, CellTime, ConversationId, QueueId};

use crate::handlers::convert::{self, StateAt};
use router::ewt::WaitDistribution;
use router::ewt_estimator::{EwtEstimator, Place, QueuePace, Quote, met};
use router::reports::CellReport;

/// Interval between searches for waits that have ended unnoticed, in milliseconds.
const SWEEP_INTERVAL_MS: u64 = 1_000;
/// Maximum mean rate of that search, in conversations per millisecond.
const SWEPT_PER_MS_MAX: u64 = 100;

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

/// The positions and wait estimates of a cell's customers.
#[derive(Default)]
pub(crate) struct QueuePositions {
    quotes: Mutex<Quotes>,
    /// Locked after `quotes`, if both are needed.
    estimator: Mutex<EwtEstimator>,
    accuracy: Arc<EwtAccuracy>,
    /// When a follower last gave the estimator the reports of all other cells. Locked first.
    pub(crate) learned_at: parking_lot::Mutex<Option<tokio::time::Instant>>,
}

/// The first estimate that each waiting customer was given.
#[derive(Default)]
struct Quotes {
    given: BTreeMap<ConversationId, GivenQuote>,
    swept_at: CellTime,
}

struct GivenQuote {
    queue: QueueId,
    given_at: CellTime,
    quote: Quote,
}

impl QueuePositions {
    /// Returns the accuracy counters of the wait estimates.
    pub(crate) fn accuracy(&self) -> Arc<EwtAccuracy> {
        self.accuracy.clone()
    }

    pub(crate) fn estimator(&self) -> MutexGuard<'_, EwtEstimator> {
        self.estimator.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a conversation's position and wait estimate, or `None` if it does not wait in line. A
    /// deferred match already has a free agent.
    pub(crate) fn place(&self, state: StateAt<'_>, found: &Conversation) -> Option<PositionUpdate> {
        if !is_in_line(found) || state.is_match_deferred(found.id) {
            return None;
        }
        let Place { position, wait } = self.estimator().place(&state, state.now(), found);

        // The model says nothing about the wait for one particular agent.
        let takes_anyone = matches!(&found.phase, Phase::Queued(waiting) if waiting.exclusivity == Exclusivity::No);
        Some(PositionUpdate {
            position: u32::try_from(position).unwrap_or(u32::MAX),
            wait: wait.filter(|_| takes_anyone).map(wait_estimate),
        })
    }

    /// Returns the summary of a conversation, with its position and wait estimate.
    pub(crate) fn summary(&self, state: StateAt<'_>, found: &Conversation) -> ConversationSummary {
        let PositionUpdate { position, wait } = self.place(state, found).unwrap_or_default();
        let summary = convert::summary_at(state, found, position.into());
        ConversationSummary { wait_estimate: wait, ..summary }
    }

    /// Returns the summaries of several conversations for staff, in the given order and without wait
    /// estimates.
    pub(crate) fn summaries(
        &self,
        state: StateAt<'_>,
        ids: &[ConversationId],
    ) -> Vec<ConversationSummary> {
        let summaries = ids.iter().filter_map(|id| state.conversation(*id)).map(|found| {
            let place =
                is_in_line(found).then(|| self.estimator().place(&state, state.now(), found));
            convert::summary_at(state, found, place.map_or(0, |place| place.position))
        });
        summaries.collect()
    }

    /// Records that a customer was given an estimate. Only the first of each wait is judged.
    pub(crate) fn record_quote(
        &self,
        state: StateAt<'_>,
        found: &Conversation,
        wait: WaitEstimate,
    ) {
        let now = state.now();
        let mut quotes = self.quotes();
        self.sweep(&mut quotes, state);
        if quotes.given.get(&found.id).is_none_or(|quote| !quote.is_for(found)) {
            let quote = self.estimator().quote(&found.queue, wait.p80_ms);
            let given = GivenQuote { queue: found.queue.clone(), given_at: now, quote };
            quotes.given.insert(found.id, given);
        }
    }

    /// Records whether the first estimate was accurate, for a conversation that has left the queue.
    pub(crate) fn record_outcome(&self, found: &Conversation) {
        let mut quotes = self.quotes();
        if quotes.given.get(&found.id).is_some_and(|quote| self.settle(quote, found)) {
            quotes.given.remove(&found.id);
        }
    }

    /// Settles the quotes of the customers who left the queue without a stream on this node noticing.
    fn sweep(&self, quotes: &mut Quotes, state: StateAt<'_>) {
        let interval_ms = SWEEP_INTERVAL_MS.max(quotes.given.len() as u64 / SWEPT_PER_MS_MAX);
        if state.now().since_ms(quotes.swept_at) >= interval_ms {
            quotes.swept_at = state.now();
            quotes.given.retain(|id, quote| {
                state.conversation(*id).is_some_and(|found| !self.settle(quote, found))
            });
        }
    }

    /// Judges a quote if its wait has ended. Returns false while the wait goes on.
    fn settle(&self, given: &GivenQuote, found: &Conversation) -> bool {
        let (ended_at, was_served) = match wait_outcome(found).filter(|_| given.is_for(found)) {
            Some(WaitOutcome::NotYet) => return false,
            Some(WaitOutcome::At(at, was_served)) => (at, was_served),
            None => return true,
        };

        let waited_ms = ended_at.since_ms(given.given_at);
        self.estimator().record_outcome(&given.queue, given.quote, waited_ms, was_served);
        if let Some(is_met) = met(waited_ms <= given.quote.p80_ms, was_served) {
            let EwtAccuracy { within_p80, beyond_p80 } = &*self.accuracy;
            let counter = if is_met { within_p80 } else { beyond_p80 };
            counter.inc();
        }
        true
    }

    fn quotes(&self) -> MutexGuard<'_, Quotes> {
        self.quotes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl GivenQuote {
    /// Returns false if the conversation has since been transferred or requeued, and so waits anew.
    fn is_for(&self, found: &Conversation) -> bool {
        self.queue == found.queue && self.given_at >= found.returned_at
    }
}

pub(crate) fn is_in_line(found: &Conversation) -> bool {
    found.is_waiting() && !found.is_behind_live_chats()
}

pub(crate) fn wait_estimate(wait: WaitDistribution) -> WaitEstimate {
    WaitEstimate { p50_ms: wait.p50_ms(), p80_ms: wait.p80_ms() }
}

impl crate::router_task::EwtSource for QueuePositions {
    fn rates(&self, state: &State, now: CellTime, queue: &QueueId) -> QueuePace {
        self.estimator().pace(state, now, queue)
    }

    fn record_report(&self, cell: CellId, read_at: CellTime, report: CellReport) {
        self.estimator().record_report(cell, read_at, report);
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
