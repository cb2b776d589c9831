//! Caches queue positions and estimated wait times (EWT), and measures the accuracy of the
//! estimates.
//!
//! Each queue is scanned at most once per second, regardless of the number of readers. The estimate
//! shown to a customer increases only if the previous one has elapsed, the queue had no agents, or
//! the leader changed. `router` computes the estimates and `customer` sends them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use domain::cell::State;
use domain::cell::conversation::{Closed, Conversation, Ending, Held, Phase};
use domain::ids::{CellTime, ConversationId, LogIndex, QueueId};
use pb::api::v1::WaitEstimate;
use router::line::{Recent, kept};
use router::wait::Pace;
use runtime::measure::{Counter, Kind, Series};

use crate::convert::Moment;

/// How long the result of a queue scan is cached, in milliseconds.
const WALK_MS: u64 = 1_000;

/// Counter of wait estimates given to customers, by whether they turned out to be accurate.
pub const WAIT_QUOTES: Series = Series {
    name: "antiphon_ewt_predictions_total",
    kind: Kind::Counter,
    help: "Completed waits for which the customer was given an estimate, by whether the wait was \
     within the estimated 80th percentile. With good calibration, 75% to 85% are.",
    labels: &["cell", "within_p80"],
};

/// Counts how often the first wait estimate given to a customer was accurate.
#[derive(Debug, Default)]
pub struct Quotes {
    /// Waits that ended within the estimated 80th percentile.
    pub kept: Counter,
    /// Waits that exceeded the estimated 80th percentile.
    pub missed: Counter,
}

/// The cached positions and wait estimates of all queues in a cell.
#[derive(Default)]
pub(crate) struct Lines {
    walked: Mutex<BTreeMap<QueueId, Line>>,
    quotes: Arc<Quotes>,
}

/// The cached result of the last scan of one queue.
#[derive(Default)]
struct Line {
    at: Option<CellTime>,
    /// The 1-based position of each waiting conversation, sorted by conversation index.
    places: Vec<(LogIndex, u32)>,
    /// The wait estimate for each position, starting at the head. Empty if no agent serves the
    /// queue.
    waits: Vec<WaitEstimate>,
    /// The rate at which the queue advances.
    pace: Option<Pace>,
    recent: Recent,
    /// The estimates given to waiting customers, by conversation index.
    told: BTreeMap<LogIndex, Quote>,
}

impl Lines {
    /// Returns the accuracy counters of the wait estimates.
    pub(crate) fn quotes(&self) -> Arc<Quotes> {
        self.quotes.clone()
    }

    /// Returns a waiting conversation's queue position as of the last scan.
    pub(super) fn place(&self, state: Moment<'_>, found: &Conversation) -> Option<u32> {
        self.with(state, &found.queue, |line| {
            let places = &line.places;
            let at = places.binary_search_by_key(&found.id.index, |(index, _)| *index);
            Some(places[at.ok()?].1)
        })
    }

    /// Returns the remaining wait that the customer at `position` would be shown, without recording
    /// it.
    pub(super) fn wait(
        &self,
        state: Moment<'_>,
        found: &Conversation,
        place: u32,
    ) -> Option<WaitEstimate> {
        // Most conversations that are read are not waiting. Avoid a queue scan for them.
        if !matches!(&found.phase, Phase::Queued(waiting) if waiting.held == Held::No) {
            return None;
        }
        self.with(state, &found.queue, |line| {
            let wait = line.estimate(place)?;
            let index = &found.id.index;
            // An estimate given before the conversation was requeued belongs to an earlier wait.
            let told = line.told.get(index);
            if told.is_some_and(|quote| quote.since < found.returned_at) {
                line.told.remove(index);
            }
            let told = line.told.get(index);
            Some(told.map_or(wait, |quote| quote.next(state.now(), wait)))
        })
    }

    /// Returns the remaining wait and records it as given to the customer.
    pub(super) fn tell(
        &self,
        state: Moment<'_>,
        found: &Conversation,
        place: u32,
    ) -> Option<WaitEstimate> {
        let wait = self.wait(state, found, place)?;
        self.with(state, &found.queue, |line| {
            let quote = line.told.entry(found.id.index);
            quote
                .or_insert_with(|| Quote::new(state.now(), wait))
                .tell(state.now(), wait);
        });
        Some(wait)
    }

    /// Records whether the first estimate was accurate, for a conversation that has left the queue.
    pub(super) fn settle(&self, found: &Conversation) {
        let Some(Ended::At(at, is_served)) = ended(found) else {
            return;
        };
        let mut walked = self.walked();
        let Some(line) = walked.get_mut(&found.queue) else {
            return;
        };
        if let Some(quote) = line.told.remove(&found.id.index) {
            let kept = self.quotes.count(quote, at, is_served);
            kept.into_iter().for_each(|kept| line.recent.learn(kept));
        }
    }

    fn walked(&self) -> MutexGuard<'_, BTreeMap<QueueId, Line>> {
        self.walked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `read` with the cached data of a queue, rescanning the queue first if the data is
    /// stale.
    fn with<T>(&self, state: Moment<'_>, queue: &QueueId, look: impl FnOnce(&mut Line) -> T) -> T {
        let mut walked = self.walked();
        let line = walked.entry(queue.clone()).or_default();
        let now = state.now();
        if line.at.is_none_or(|at| now.since_ms(at) >= WALK_MS) {
            line.at = Some(now);
            line.walk(state, queue);
            line.settle(state, queue, &self.quotes);
        }
        look(line)
    }
}

impl router::Waits for Lines {
    fn pace(&self, state: &State, now: CellTime, queue: &QueueId) -> Option<Pace> {
        self.with(Moment::new(state, now), queue, |line| line.pace)
    }
}

impl Line {
    fn walk(&mut self, state: Moment<'_>, queue: &QueueId) {
        let places = (1..).zip(state.line(queue));
        self.places = places.map(|(place, id)| (id.index, place)).collect();
        self.places.sort_unstable();
        self.waits.clear();
        self.pace = self.recent.pace(&state, state.now(), queue);
        let Some(pace) = self.pace else {
            return;
        };
        // Include one extra position for the next customer to arrive.
        let waits = pace.line().take(self.places.len() + 1);
        self.waits.extend(waits.map(|wait| WaitEstimate {
            p50_ms: wait.p50_ms(),
            p80_ms: wait.p80_ms(),
        }));
    }

    /// Records the accuracy of estimates for conversations that left the queue unobserved, because
    /// they had no stream or went through another node.
    fn settle(&mut self, state: Moment<'_>, queue: &QueueId, quotes: &Quotes) {
        let waits = |index| {
            self.places
                .binary_search_by_key(&index, |(at, _)| *at)
                .is_ok()
        };
        self.told.retain(|index, quote| {
            if waits(*index) {
                return true;
            }
            let cell = state.meta().cell;
            let id = ConversationId {
                cell,
                index: *index,
            };
            let found = state.conversation(id).filter(|found| found.queue == *queue);
            match found.and_then(|found| ended(found)) {
                Some(Ended::NotYet) => true,
                Some(Ended::At(at, is_served)) => {
                    let kept = quotes.count(*quote, at, is_served);
                    kept.into_iter().for_each(|kept| self.recent.learn(kept));
                    false
                }
                None => false,
            }
        });
    }

    fn estimate(&self, place: u32) -> Option<WaitEstimate> {
        // A conversation that arrived after the scan is treated as last in the queue.
        let at = (place as usize).min(self.waits.len()).checked_sub(1)?;
        Some(self.waits[at])
    }
}

/// Whether and how a customer's wait has ended.
enum Ended {
    /// The conversation is still queued, or has an offer that may be declined.
    NotYet,
    /// The wait ended at this time. The flag is true if an agent answered and false if the customer
    /// abandoned.
    At(CellTime, bool),
}

/// Returns how a conversation's wait ended, or `None` if that can no longer be determined.
fn ended(found: &Conversation) -> Option<Ended> {
    match &found.phase {
        Phase::Queued(_) | Phase::Offered(_) => Some(Ended::NotYet),
        Phase::Active(active) => Some(Ended::At(active.since, true)),
        Phase::Closed(Closed {
            at,
            how: Ending::Abandoned { .. },
            ..
        }) => Some(Ended::At(*at, false)),
        _ => None,
    }
}

/// The wait estimate given to one customer.
#[derive(Clone, Copy)]
pub(super) struct Quote {
    wait: WaitEstimate,
    /// When the current estimate was given.
    since: CellTime,
    /// The latest time at which the wait can end for the first estimate to count as accurate.
    until: CellTime,
}

impl Quote {
    pub(super) fn new(now: CellTime, wait: WaitEstimate) -> Self {
        Self {
            wait,
            since: now,
            until: now.plus_ms(wait.p80_ms),
        }
    }

    /// Returns the estimate to show, given the fresh estimate `wait`. It is no higher than the
    /// previous one unless that has elapsed.
    pub(super) fn next(&self, now: CellTime, wait: WaitEstimate) -> WaitEstimate {
        if now > self.since.plus_ms(self.wait.p80_ms) {
            return wait;
        }
        WaitEstimate {
            p50_ms: self.wait.p50_ms.min(wait.p50_ms),
            p80_ms: self.wait.p80_ms.min(wait.p80_ms),
        }
    }

    fn tell(&mut self, now: CellTime, wait: WaitEstimate) {
        if wait != self.wait {
            (self.wait, self.since) = (wait, now);
        }
    }
}

impl Quotes {
    /// Counts a finished wait and returns whether its estimate was accurate, or `None` if that
    /// cannot be determined.
    fn count(&self, quote: Quote, ended: CellTime, is_served: bool) -> Option<bool> {
        let kept = kept(ended <= quote.until, is_served)?;
        let counter = if kept { &self.kept } else { &self.missed };
        counter.count();
        Some(kept)
    }
}

/// The queue position and wait estimate sent to a customer.
#[derive(Clone, Copy, Default)]
pub(super) struct Said {
    pub(super) place: u32,
    pub(super) wait: Option<WaitEstimate>,
}

impl Said {
    /// Returns true if the position or wait estimate in `now` differs by at least 10%. The
    /// threshold avoids an update for every step in a long queue.
    pub(super) fn is_stale(self, now: Self) -> bool {
        let moved = |from: u64, to: u64| from != to && from.abs_diff(to) * 10 >= from;
        moved(self.place.into(), now.place.into())
            || match (self.wait, now.wait) {
                (Some(said), Some(now)) => moved(said.p80_ms, now.p80_ms),
                (said, now) => said.is_some() != now.is_some(),
            }
    }
}
