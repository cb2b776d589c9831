//! Gives a cell's customers their positions and estimated wait times (EWT), from its state and the
//! other cells' reports.
//!
//! `staff` says who may serve a customer, `lineup` what those agents take first, and `ewt` how much the
//! wait varies. Handle time and patience cover the last 30 to 60 minutes of each queue, or its whole
//! history if there is less recent data.
//!
//! The model cannot predict that urgent customers will arrive, or when lunch
//! starts. The outcome of each prediction therefore adjusts the next ones: up by four steps
//! if it was exceeded, and down by one if it was met. This converges when four in five are met (H.
//! Robbins, S. Monro: "A Stochastic Approximation Method", 1951; I. Gibbs, E. Candes: "Adaptive
//! Conformal Inference Under Distribution Shift", 2021).

use std::collections::BTreeMap;

use acd::conversation::Conversation;
use acd::{KindOfWork, State};
use types::ids::{CellId, CellTime, ChannelId, LogIndex, QueueId};
use types::routing_config::Residency;

use crate::ewt::{QueueRates, WaitDistribution, WaitTotals};
use crate::lineup::{Lineup, Turn};
use crate::reports::{CellReport, QueueReport, RemoteQueues, WorkCategory};
use crate::staff::Group;

/// Interval between samples of the queue's totals, in milliseconds. The estimate covers between one
/// and two intervals.
const SAMPLE_INTERVAL_MS: u64 = 30 * 60 * 1_000;
/// Amount by which the logarithm of the correction factor (actual wait / modeled wait) falls each
/// time a customer's wait stays within the estimate.
const CALIBRATION_STEP: f64 = 0.01;
/// Bound on the logarithm of the factor that corrects modeled waits toward actual ones. It
/// corresponds to a factor of about 16.
const LOG_CORRECTION_MAX: f64 = 2.8;
/// How long a lineup is used while neither the state nor a report changes, in milliseconds.
const LINEUP_TTL_MS: u64 = 1_000;
/// A lineup is used for at least a millisecond for each so many steps that it took. A small one is
/// therefore always current, and a large one takes only a few percent of a core.
const STEPS_PER_MS: u64 = 50;
/// How long the first customer in line gets no estimate if other cells have ready agents, in
/// milliseconds. One of them may be free, and would be offered the conversation by then.
const REMOTE_OFFER_MS: u64 = 1_500;

/// The customers of a queue whom the same agents may serve.
#[derive(Debug, Clone, Copy)]
pub struct QueuePart<'s> {
    /// Their queue.
    pub queue: &'s QueueId,
    /// Their channel.
    pub channel: &'s ChannelId,
    /// The sites that may serve them.
    pub residency: &'s Residency,
}

impl<'s> QueuePart<'s> {
    fn after(self, overflow_steps: u8) -> KindOfWork<'s> {
        let Self { queue, channel, residency } = self;
        KindOfWork { queue, channel, overflow_steps, residency }
    }
}

/// How fast a queue advances.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct QueuePace {
    /// The rates with this cell's agents alone, or `None` if none of them is serving the queue.
    pub own: Option<QueueRates>,
    /// The wait of the next customer without further overflow, or `None` if the queue is paused or no agent is serving it.
    pub next_wait: Option<WaitDistribution>,
}

/// What a waiting customer is told.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Place {
    /// 1 for the customer whom their agents take next.
    pub position: u64,
    /// The remaining wait, or `None` if no ready agent may serve the customer.
    pub wait: Option<WaitDistribution>,
}

/// An 80th percentile that a customer was told.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Quote {
    /// The wait that was quoted, in milliseconds.
    pub p80_ms: u64,
    /// The queue's correction at the time.
    log_correction: f64,
}

/// The positions and wait estimates of one cell's customers.
#[derive(Debug, Default)]
pub struct EwtEstimator {
    remote: RemoteQueues,
    histories: BTreeMap<QueueId, QueueHistory>,
    lineup: Lineup,
    /// When `lineup` was computed.
    lined_up_at: Option<CellTime>,
    /// The log index that `lineup` reflects, or `None` if a report has arrived since.
    lined_up_index: Option<LogIndex>,
    /// How long `lineup` is used whatever changes, in milliseconds.
    lineup_age_min_ms: u64,
}

/// The sampled totals and the calibration of one queue.
#[derive(Debug, Clone, Default)]
struct QueueHistory {
    /// The two most recent samples of the queue's totals in each cell, oldest first.
    samples: BTreeMap<CellId, [Option<(CellTime, WaitTotals)>; 2]>,
    /// The recent totals of all cells, and when they were added up.
    recent: Option<(CellTime, WaitTotals)>,
    /// The natural logarithm of the correction factor: the ratio of actual to modeled wait.
    log_correction: f64,
}

impl EwtEstimator {
    /// Replaces a cell's report, which it read at `read_at` on this cell's clock.
    pub fn record_report(&mut self, cell: CellId, read_at: CellTime, report: CellReport) {
        self.remote.update(cell, read_at, report);
        self.lined_up_index = None;
    }

    /// Returns what `record_outcome` needs to know about a wait that a customer is told now.
    pub fn quote(&self, queue: &QueueId, p80_ms: u64) -> Quote {
        let history = self.histories.get(queue);
        Quote { p80_ms, log_correction: history.map_or(0.0, |history| history.log_correction) }
    }

    /// Updates a queue's calibration after a customer has waited `waited_ms` from a quote.
    pub fn record_outcome(
        &mut self,
        queue: &QueueId,
        quote: Quote,
        waited_ms: u64,
        was_served: bool,
    ) {
        let history = self.histories.entry(queue.clone()).or_default();
        history.record_outcome(quote, waited_ms, was_served);
    }

    /// Returns the number of live chats that wait in a queue in other cells.
    pub fn waiting_elsewhere(&self, now: CellTime, queue: &QueueId) -> u64 {
        self.remote.waiting(queue, now)
    }

    /// Returns true if another cell has an agent on duty who may serve a customer at some overflow step.
    pub fn is_staffed_elsewhere(
        &mut self,
        state: &State,
        now: CellTime,
        part: QueuePart<'_>,
    ) -> bool {
        self.refresh(state, now);
        let mut groups = self.lineup.staff.serving(state, part.after(u8::MAX));
        groups.any(|(_, group)| !group.is_local())
    }

    /// Returns true if a ready agent, even a busy one, is known who may serve a customer at some
    /// overflow step. Each cell knows its own agents, so all cells together miss no one.
    pub fn knows_ready_agent(&mut self, state: &State, now: CellTime, part: QueuePart<'_>) -> bool {
        self.refresh(state, now);
        let mut groups = self.lineup.staff.serving(state, part.after(u8::MAX));
        groups.any(|(_, group)| match group {
            Group::Local(_) | Group::Remote(_) => group.capacity(part.channel).is_some(),
            Group::Undescribed { .. } => false,
        })
    }

    /// Returns the position and the remaining wait of a waiting live chat. One that has arrived since
    /// the lineup was computed counts as the last.
    pub fn place(&mut self, state: &State, now: CellTime, found: &Conversation) -> Place {
        self.refresh(state, now);
        let kind = state.kind_of_work(found);
        let turn = {
            let mut handle_ms = handle_times(&mut self.histories, state, &self.remote, now);
            self.lineup.turn_of(state, found, &mut handle_ms)
        };

        let is_remote_and_ready = |(_, group): &(usize, &Group)| {
            !group.is_local() && group.capacity(kind.channel).is_some()
        };
        let may_get_remote_offer = turn.position == 1
            && now.since_ms(found.entered_at) < REMOTE_OFFER_MS
            && self.lineup.staff.awaited_by(state, kind).iter().any(is_remote_and_ready);

        let wait = self.wait_for(state, now, &found.queue, turn);
        let (work, waited_ms) = (WorkCategory::new(kind), now.since_ms(found.entered_at));
        let wait = self.with_overflow(
            state,
            now,
            work,
            Place { position: turn.position, wait },
            waited_ms,
        );
        Place { position: turn.position, wait: wait.filter(|_| !may_get_remote_offer) }
    }

    /// Returns the wait of a queue's next customer without a residency restriction, on its usual channel.
    pub fn usual_wait(
        &mut self,
        state: &State,
        now: CellTime,
        queue: &QueueId,
    ) -> Option<WaitDistribution> {
        let WorkCategory { channel, residency, .. } = WorkCategory::usual(state, queue)?;
        self.next_wait(state, now, QueuePart { queue, channel: &channel, residency: &residency })
    }

    /// Returns the wait of the next customer, which is zero if an agent is free.
    pub fn next_wait(
        &mut self,
        state: &State,
        now: CellTime,
        part: QueuePart<'_>,
    ) -> Option<WaitDistribution> {
        self.refresh(state, now);
        let steps = state.queue(part.queue).map_or(0, |record| record.overflow_steps);
        let work = WorkCategory::new(part.after(steps));
        let place = self.place_behind_all(state, now, &work, 1);
        self.with_overflow(state, now, work, place, 0)
    }

    /// Returns the wait at `place`, or a shorter one for the agents whom a later overflow step adds.
    fn with_overflow(
        &mut self,
        state: &State,
        now: CellTime,
        mut work: WorkCategory,
        place: Place,
        waited_ms: u64,
    ) -> Option<WaitDistribution> {
        let steps = state.queue(&work.queue).map_or(&[][..], |queue| &queue.config.overflow[..]);
        let later = (1..=u8::MAX).zip(steps).skip(usize::from(work.overflow_level));

        let mut shortest = place.wait;
        for (level, step) in later {
            let due_ms = step.after_ms.saturating_sub(waited_ms);
            if shortest.is_some_and(|wait| wait.p80_ms() <= due_ms) {
                break;
            }

            // Those ahead reach the step first, so they are ahead for its agents too.
            work.overflow_level = level;
            let count = u32::try_from(place.position).unwrap_or(u32::MAX);
            let widened = self.place_behind_all(state, now, &work, count).wait;
            let widened = widened.map(|wait| wait.offered_from(due_ms));
            shortest = shortest.into_iter().chain(widened).min_by_key(|wait| wait.p80_ms());
        }
        shortest
    }

    /// Returns the place of the last of `count` further customers. Their wait is zero if agents are free.
    fn place_behind_all(
        &mut self,
        state: &State,
        now: CellTime,
        work: &WorkCategory,
        count: u32,
    ) -> Place {
        let turn = self.turn_after(state, now, work, count);
        let wait = self.wait_for(state, now, &work.queue, turn);

        let groups = self.lineup.staff.awaited_by(state, work.kind()).into_iter();
        let free = groups.filter_map(|(_, group)| Some(group.capacity(&work.channel)?.free));
        let is_free = free.map(u64::from).sum::<u64>() >= turn.position;
        let wait = wait.map(|wait| if is_free { WaitDistribution::default() } else { wait });
        Place { position: turn.position, wait }
    }

    /// Returns how fast a queue advances for customers without a residency restriction.
    pub fn pace(&mut self, state: &State, now: CellTime, queue: &QueueId) -> QueuePace {
        self.refresh(state, now);
        let Some(work) = WorkCategory::usual(state, queue).filter(|_| !state.is_paused(queue))
        else {
            return QueuePace::default();
        };
        let groups = self.lineup.staff.serving(state, work.kind());
        let local = groups.filter(|(_, group)| group.is_local());
        let capacities = local.filter_map(|(_, group)| group.capacity(&work.channel));
        let concurrency: u64 = capacities.map(|capacity| u64::from(capacity.total)).sum();

        let (totals, correction) = self.history(state, now, queue);
        let own = QueueRates::new(concurrency, totals).scale_waits(correction);
        let turn = self.turn_after(state, now, &work, 1);
        QueuePace {
            own: (concurrency > 0).then_some(own),
            next_wait: self.wait_for(state, now, queue, turn),
        }
    }

    /// Computes the lineup again, unless it is current or was too costly to repeat yet.
    fn refresh(&mut self, state: &State, now: CellTime) {
        let index = Some(state.meta().applied);
        let ttl_ms = if self.lined_up_index == index { LINEUP_TTL_MS } else { 0 };
        if self
            .lined_up_at
            .is_some_and(|at| now.0.abs_diff(at.0) < ttl_ms.max(self.lineup_age_min_ms))
        {
            return;
        }
        let Self { remote, histories, .. } = self;
        let mut handle_ms = handle_times(histories, state, remote, now);
        self.lineup = Lineup::new(state, remote, now, &mut handle_ms);
        (self.lined_up_at, self.lined_up_index) = (Some(now), index);
        self.lineup_age_min_ms = self.lineup.steps / STEPS_PER_MS;
    }

    fn turn_after(
        &mut self,
        state: &State,
        now: CellTime,
        work: &WorkCategory,
        count: u32,
    ) -> Turn {
        let mut handle_ms = handle_times(&mut self.histories, state, &self.remote, now);
        self.lineup.turn_after(state, work, count, &mut handle_ms)
    }

    /// Returns the calibrated wait until an agent accepts the customer who has this turn.
    fn wait_for(
        &mut self,
        state: &State,
        now: CellTime,
        queue: &QueueId,
        turn: Turn,
    ) -> Option<WaitDistribution> {
        let chats_per_ms = turn.position as f64 / turn.after_ms?;
        let (totals, correction) = self.history(state, now, queue);
        let rates = QueueRates::with_service_rate(chats_per_ms, totals);
        Some(rates.wait_at(turn.position).until_accepted().times(correction))
    }

    /// Returns a queue's recent totals and its correction factor.
    fn history(&mut self, state: &State, now: CellTime, queue: &QueueId) -> (WaitTotals, f64) {
        let history = self.histories.entry(queue.clone()).or_default();
        (history.recent_totals(state, &self.remote, now, queue), history.log_correction.exp())
    }
}

/// Returns a function that gives a queue's recent mean handle time, in milliseconds.
fn handle_times(
    histories: &mut BTreeMap<QueueId, QueueHistory>,
    state: &State,
    remote: &RemoteQueues,
    now: CellTime,
) -> impl FnMut(&QueueId) -> f64 {
    move |queue| {
        let history = histories.entry(queue.clone()).or_default();
        history.recent_totals(state, remote, now, queue).mean_handle_ms()
    }
}

impl QueueHistory {
    fn record_outcome(&mut self, quote: Quote, waited_ms: u64, was_served: bool) {
        // A long queue has hundreds of quotes outstanding, which all share one error. Each is judged as
        // the present correction would have made it, or the error would be corrected hundreds of times.
        let p80_ms = quote.p80_ms as f64 * (self.log_correction - quote.log_correction).exp();
        let Some(is_met) = met(waited_ms as f64 <= p80_ms, was_served) else {
            return;
        };
        let step = if is_met { -CALIBRATION_STEP } else { 4.0 * CALIBRATION_STEP };
        self.log_correction =
            (self.log_correction + step).clamp(-LOG_CORRECTION_MAX, LOG_CORRECTION_MAX);
    }

    /// Returns the queue's totals over the recent window in all cells.
    fn recent_totals(
        &mut self,
        state: &State,
        remote: &RemoteQueues,
        now: CellTime,
        queue: &QueueId,
    ) -> WaitTotals {
        if let Some((_, totals)) = self.recent.filter(|(at, _)| now.since_ms(*at) < LINEUP_TTL_MS) {
            return totals;
        }
        let own = QueueReport::without_line(state, queue, now);
        let mut totals = self.growth(state.meta().cell, now, &own);
        for (cell, _, report) in remote.of(queue, now) {
            totals = totals.plus(self.growth(cell, now, report));
        }
        self.recent = Some((now, totals));
        totals
    }

    /// Returns the growth of a cell's totals over the recent window, with its current waits. Takes a
    /// new sample if one is due.
    fn growth(&mut self, cell: CellId, now: CellTime, report: &QueueReport) -> WaitTotals {
        let samples = self.samples.entry(cell).or_default();
        let [older, newer] = *samples;
        if newer.is_none_or(|(at, _)| now.since_ms(at) >= SAMPLE_INTERVAL_MS) {
            *samples = [newer, Some((now, report.totals))];
        }
        let recent = older.map_or(report.totals, |(_, before)| report.totals.since(before));
        recent.plus(WaitTotals { waited_ms: report.waiting_ms, ..WaitTotals::default() })
    }
}

/// Returns whether a prediction was met once the customer's wait has ended. Returns `None` if the
/// customer abandoned before the predicted time, because the outcome is then unknown.
pub fn met(in_time: bool, was_served: bool) -> Option<bool> {
    (!in_time || was_served).then_some(in_time)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Waits are uniform between 0 and 100 s, and the model predicts 20 s. Returns the quotes in
    /// milliseconds, if each wait ends after `outstanding` further customers have been quoted.
    fn quotes_ms(outstanding: usize) -> Vec<u64> {
        let (mut history, mut quotes) = (QueueHistory::default(), Vec::new());
        for nth in 0..5_000_usize {
            let log_correction = history.log_correction;
            quotes.push(Quote { p80_ms: (20_000.0 * log_correction.exp()) as u64, log_correction });
            if let Some(ended) = nth.checked_sub(outstanding) {
                history.record_outcome(quotes[ended], ended as u64 * 37 % 100 * 1_000, true);
            }
        }
        quotes.iter().map(|quote| quote.p80_ms).collect()
    }

    #[test]
    fn calibration_converges_to_the_80th_percentile_however_late_the_outcomes_are() {
        for outstanding in [0, 300] {
            let settled = quotes_ms(outstanding).split_off(1_000);
            let off = settled.iter().find(|quote_ms| !(70_000..90_000).contains(*quote_ms));
            assert_eq!(off, None, "with {outstanding} outstanding");
        }
    }
}
