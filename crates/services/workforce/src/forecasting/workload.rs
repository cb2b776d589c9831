//! One queue's live and deferred work together.
//!
//! Live work needs its agents in the half hour in which it arrives. Deferred work, such as mail, needs
//! them at some time before its deadline, which is counted in the queue's opening hours.

use std::ops::Range;

use erlang::{Capacity, StaffingModel, place_deferred, reply_windows};
use kit::DAY_MS;

use crate::forecasting::outlook::Outlook;
use crate::forecasting::series::{self, SLOT_MS};
use crate::forecasting::v1::{ForecastInterval, GetForecastResponse};
use crate::forecasting::{DeferredWork, IntervalNeed, QueueNeed};

/// How far a plan looks beyond both ends of a range, because work crosses them.
const MARGIN_MS: u64 = 7 * DAY_MS;
const SLOT_S: f64 = SLOT_MS as f64 / 1e3;
/// The local hours in which a queue without opening hours does work that can wait overnight.
const OFFICE_HOURS: Range<i8> = 9..17;
/// The shortest target that reaches from the end of those hours to their start.
const OVERNIGHT_S: f64 = 17.0 * 3_600.0;

/// Everything that one queue's staffing depends on.
pub(crate) struct Workload {
    /// The live work, or the deferred work if the queue has no other.
    pub main: Outlook,
    /// The deferred work of a queue that also has live work.
    pub mail: Option<Outlook>,
    /// The business time within which deferred work is to be answered.
    pub reply_within_s: f64,
    /// The number of deferred conversations that await a reply.
    pub backlog: u32,
}

/// A queue's work in consecutive half hours. Amounts are agents for one half hour.
pub(crate) struct Timeline {
    start_wall_ms: u64,
    /// The agents that the live work requires.
    capacity: Vec<Capacity>,
    /// The deferred conversations that arrive, and their work. Both include the backlog.
    contacts: Vec<f64>,
    work: Vec<f64>,
    /// The reply target, in open half hours.
    target: usize,
}

/// Returns the range that a [`Timeline`] needs in order to plan `wall_ms`.
fn with_margins(wall_ms: &Range<u64>) -> Range<u64> {
    wall_ms.start.saturating_sub(MARGIN_MS)..wall_ms.end + MARGIN_MS
}

fn expected(interval: &ForecastInterval) -> f64 {
    interval.reforecast.unwrap_or(interval.contacts)
}

fn busy_agents(model: &StaffingModel, contacts: f64, interval: &ForecastInterval) -> f64 {
    model.busy_agents(2.0 * contacts, interval.handle_s)
}

impl Timeline {
    fn wall_ms(&self, at: usize) -> u64 {
        self.start_wall_ms + at as u64 * SLOT_MS
    }

    /// Returns the index of the half hour that contains a time.
    fn index(&self, wall_ms: u64) -> Option<usize> {
        let at = (wall_ms.checked_sub(self.start_wall_ms)? / SLOT_MS) as usize;
        (at < self.capacity.len()).then_some(at)
    }

    fn windows(&self) -> Vec<Range<usize>> {
        let is_open: Vec<bool> = self.capacity.iter().map(|interval| interval.is_open).collect();
        reply_windows(&is_open, self.target)
    }

    /// Returns the earlier conversations that a steady pace would leave for `now` and later.
    fn expected_backlog(&self, now: usize) -> f64 {
        let open = |range: Range<usize>| {
            self.capacity[range].iter().filter(|interval| interval.is_open).count() as f64
        };
        let left = |(window, contacts): (Range<usize>, &f64)| {
            let rest = now.clamp(window.start, window.end)..window.end;
            contacts * open(rest) / open(window).max(1.0)
        };
        self.windows().into_iter().zip(&self.contacts).take(now).map(left).sum()
    }

    /// Returns the deferred work whose window overlaps a range.
    fn deferred_work(&self, wall_ms: &Range<u64>) -> Vec<DeferredWork> {
        let windows = self.windows().into_iter().enumerate();
        let windows = windows.filter(|(at, window)| !window.is_empty() && self.work[*at] > 0.0);
        let all = windows.map(|(at, window)| DeferredWork {
            wall_ms: self.wall_ms(window.start)..self.wall_ms(window.end),
            contacts: self.contacts[at],
            agent_seconds: self.work[at] * SLOT_S,
        });
        all.filter(|work| work.wall_ms.start < wall_ms.end && wall_ms.start < work.wall_ms.end)
            .collect()
    }

    fn closed_periods(&self) -> Vec<Range<u64>> {
        let mut periods: Vec<Range<u64>> = Vec::new();
        for at in (0..self.capacity.len()).filter(|at| !self.capacity[*at].is_open) {
            match periods.last_mut() {
                Some(period) if period.end == self.wall_ms(at) => period.end += SLOT_MS,
                _ => periods.push(self.wall_ms(at)..self.wall_ms(at + 1)),
            }
        }
        periods
    }

    /// Places the deferred work, and adds it to the intervals of the queue's forecast.
    ///
    /// `others` are the same half hours of other queues, each with the share of its agents who also
    /// serve this one. Their idle time is available, after their own work that is more urgent.
    pub(crate) fn place(&self, others: &[(f64, Timeline)], intervals: &mut [ForecastInterval]) {
        let mut pool = self.capacity.clone();
        for (share, other) in others {
            for (sum, interval) in pool.iter_mut().zip(&other.capacity) {
                sum.agents += share * interval.agents;
                sum.idle += share * interval.idle;
            }
        }
        for (share, other) in others.iter().filter(|(_, other)| other.target <= self.target) {
            let work: Vec<f64> = other.work.iter().map(|work| share * work).collect();
            let before = pool.clone();
            place_deferred(&work, other.target, &mut pool);
            // The agents that it adds are in its own forecast, and this one cannot rely on them.
            for (interval, earlier) in pool.iter_mut().zip(before) {
                interval.idle = (interval.idle - (interval.agents - earlier.agents)).max(0.0);
            }
        }
        let placed = place_deferred(&self.work, self.target, &mut pool);
        for interval in intervals {
            if let Some(at) = self.index(interval.start_wall_ms) {
                interval.deferred_contacts = self.contacts[at];
                interval.deferred_work = placed[at].work;
                interval.deferred_agents = placed[at].added;
                interval.agents = interval.agents.saturating_add(placed[at].added);
            }
        }
    }
}

impl Workload {
    fn live(&self) -> Option<&Outlook> {
        (!self.main.is_deferred).then_some(&self.main)
    }

    fn deferred(&self) -> Option<&Outlook> {
        self.mail.as_ref().or(self.main.is_deferred.then_some(&self.main))
    }

    /// Forecasts both kinds of work in a range that starts and ends on half hours.
    pub(crate) fn timeline(&self, wall_ms: Range<u64>) -> Timeline {
        let waits_overnight = self.main.hours.0.is_none() && self.reply_within_s >= OVERNIGHT_S;
        let unstaffed = |start_ms: u64| Capacity {
            is_open: self.main.hours.between(start_ms, start_ms + SLOT_MS) > 0,
            is_off_hours: waits_overnight
                && !OFFICE_HOURS.contains(&series::local_time(&self.main.zone, start_ms).hour()),
            ..Capacity::default()
        };
        let capacity: Vec<_> = wall_ms.clone().step_by(SLOT_MS as usize).map(unstaffed).collect();
        let mut timeline = Timeline {
            start_wall_ms: wall_ms.start,
            contacts: vec![0.0; capacity.len()],
            work: vec![0.0; capacity.len()],
            capacity,
            target: (self.reply_within_s / SLOT_S) as usize,
        };
        if let Some(live) = self.live() {
            let intervals = live.forecast(wall_ms.clone()).intervals;
            for (capacity, interval) in timeline.capacity.iter_mut().zip(&intervals) {
                let busy = busy_agents(&live.staffing, expected(interval), interval);
                capacity.agents = interval.agents.into();
                capacity.idle = (capacity.agents - busy).max(0.0);
            }
        }
        if let Some(deferred) = self.deferred() {
            let intervals = deferred.forecast(wall_ms).intervals;
            for (contacts, interval) in timeline.contacts.iter_mut().zip(&intervals) {
                *contacts = expected(interval);
            }
            if let Some(now) = timeline.index(deferred.now_ms) {
                let excess = f64::from(self.backlog) - timeline.expected_backlog(now);
                timeline.contacts[now] += excess.max(0.0);
            }
            for (at, interval) in intervals.iter().enumerate() {
                timeline.work[at] =
                    busy_agents(&deferred.staffing, timeline.contacts[at], interval);
            }
        }
        timeline
    }

    /// Forecasts whole days. If the queue has deferred work, this also returns the timeline that
    /// has yet to be placed in the forecast, and its range.
    pub(crate) fn report(
        &self,
        days: Range<series::Day>,
    ) -> (GetForecastResponse, Option<(Timeline, Range<u64>)>) {
        let start = |day| series::start_wall_ms(&self.main.zone, day);
        let wall_ms = with_margins(&(start(days.start)..start(days.end)));
        let mut response = self.main.report(days);
        if self.deferred().is_none() || response.intervals.is_empty() {
            return (response, None);
        }
        response.deferred_only = self.main.is_deferred;
        response.reply_within_s = Some(self.reply_within_s);
        response.backlog = self.backlog;
        (response, Some((self.timeline(wall_ms.clone()), wall_ms)))
    }

    /// Returns what a schedule must provide in a range that starts on a half hour.
    pub(crate) fn need(&self, queue: String, wall_ms: Range<u64>) -> QueueNeed {
        let forecast = self.main.forecast(wall_ms.clone());
        let live = |interval: &ForecastInterval| IntervalNeed {
            start_wall_ms: interval.start_wall_ms,
            contacts: if self.main.is_deferred { 0.0 } else { expected(interval) },
            handle_s: interval.handle_s,
            agents: interval.agents,
        };
        let timeline = self.deferred().map(|_| self.timeline(with_margins(&wall_ms)));
        QueueNeed {
            queue,
            intervals: forecast.intervals.iter().map(live).collect(),
            deferred: timeline.iter().flat_map(|found| found.deferred_work(&wall_ms)).collect(),
            closed: timeline.iter().flat_map(Timeline::closed_periods).collect(),
            model: self.main.staffing,
            is_rough: forecast.rough,
            has_sample: forecast.has_sample,
        }
    }
}
