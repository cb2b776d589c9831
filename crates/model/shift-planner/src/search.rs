//! The local search, which replans a few days of one agent at a time.
//!
//! A shift is worth the shortfall that it removes, at a price per pool and interval, minus its cost
//! and the strain that it adds. Prices rise where a shortfall persists, until a shift or a break moves
//! there. After each round they fall, and the least useful shifts are dropped. This is the breakout
//! method of Morris (1993).
//!
//! Invariant: the current weeks break no rule except the weekly minimum.

use std::ops::Range;

use crate::deferred::Job;
use crate::exchange::Stage;
use crate::presence;
use crate::roster::{Candidate, Roster};
use crate::staffing::{LIVE_WEIGHT, Network, Room, Staffing};
use crate::strain::Strain;
use crate::{Activity, Shift};

/// The price of a missing minute at the start, in paid minutes.
const PRICE_START: f64 = 2.0;
/// The bounds of a price. The highest justifies a whole shift to cover one break.
const PRICE_MIN: f64 = 0.7;
const PRICE_MAX: f64 = 400.0;
/// The highest price of live work that competes with deferred work, which pays at most [`PRICE_MAX`].
const LIVE_PRICE_MAX: f64 = PRICE_MAX * LIVE_WEIGHT as f64;
/// The factor by which a price rises after each search iteration that leaves a shortfall.
const PRICE_RISE: f64 = 1.15;
/// The factor by which all prices fall after each round.
const PRICE_FALL: f64 = 0.7;
/// The price of a minute below a weekly minimum, which outweighs any shortfall.
const CONTRACT_PRICE: f64 = 1_000_000.0;
/// The most passes with rising prices in a round.
const PASSES: usize = 60;
/// The passes at the highest price that end a round.
const REPAIR_PASSES: usize = 8;
/// The share of the shifts that are last to get deferred work at the start of a round, in percent.
const LAST_PERCENT: u32 = 15;
/// The exchanges that are tried for each agent in a round.
const SWEEPS: u32 = 150;
/// The part of the strain that counts against paid time. Exchanges, which are free, remove the rest.
pub(crate) const STRAIN_SHARE: f64 = 0.22;
/// The price of moving the breaks of a published shift, in paid minutes.
const MOVED_BREAKS: f64 = 30.0;

/// A candidate with the position of each break.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Choice {
    pub candidate: usize,
    pub breaks: [u32; 8],
}

/// One agent's shifts.
#[derive(Clone, Default)]
pub(crate) struct Week {
    pub choices: Vec<Choice>,
    /// Training, with the candidate that holds it. The search does not change these shifts.
    pub training: Vec<(usize, Activity)>,
}

impl Week {
    pub fn planned(&self) -> Vec<usize> {
        self.choices.iter().map(|choice| choice.candidate).collect()
    }
}

/// The minutes below weekly minimums, the weighted shortfalls of live work and of all work, and the
/// cost with the strain. Lower is better.
type Score = (u64, [f64; 2], f64);

pub(crate) struct Search<'a> {
    pub roster: &'a Roster<'a>,
    pub staffing: Staffing<'a>,
    pub weeks: Vec<Week>,
    pub strain: Strain,
    /// True for each agent who may work although it is their turn to have the weekend off.
    pub is_released: Vec<bool>,
    pub needs: Vec<Vec<u32>>,
    jobs: Vec<Job>,
    /// The price of a missing minute, for each pool and interval.
    prices: Vec<Vec<f64>>,
    /// What the agent being replanned could usefully do in each interval.
    room: Vec<Room>,
    /// The state of the generator that varies the moves. It always starts from the same value.
    random: u64,
}

impl<'a> Search<'a> {
    pub fn new(roster: &'a Roster<'a>, network: &'a Network) -> Self {
        let needs = roster.needs();
        let staffing = Staffing::new(roster.problem, network, &needs, &[]);
        let intervals = staffing.flows.len();
        let strain = Strain::new(roster);
        let catches_up =
            |at: usize| roster.members[at].can_postpone && strain.is_behind_on_weekends(at);
        Self {
            roster,
            weeks: vec![Week::default(); roster.members.len()],
            prices: vec![vec![PRICE_START; intervals]; staffing.network.pools.len()],
            room: vec![Room::default(); intervals],
            random: 0,
            is_released: (0..roster.members.len()).map(catches_up).collect(),
            strain,
            jobs: roster.jobs(),
            needs,
            staffing,
        }
    }

    /// Returns a number below `limit`, from a linear congruential generator with Knuth's constants.
    pub fn below(&mut self, limit: u32) -> u32 {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (((self.random >> 32) * u64::from(limit)) >> 32) as u32
    }

    pub fn pool(&self, agent: usize) -> usize {
        self.staffing.network.pool_of[agent]
    }

    /// Returns true if an agent who works `planned` may have a further shift.
    pub fn may_add(&self, agent: usize, planned: &[usize], candidate: &Candidate) -> bool {
        if self.is_released[agent] {
            self.roster.broken_rule(agent, planned, candidate).is_none()
        } else {
            self.roster.obstacle(agent, planned, candidate).is_none()
        }
    }

    /// Returns a candidate with its published breaks, if it is one of the agent's published shifts.
    pub fn published_choice(&self, agent: usize, candidate: usize) -> Option<Choice> {
        let days = self.roster.members[agent].published.as_ref()?;
        days[self.roster.candidates[candidate].day].filter(|choice| choice.candidate == candidate)
    }

    /// Adds a shift to the staffing (`sign` 1), or removes it (`sign` -1). Returns the shortfall that
    /// this adds.
    pub fn staff(&mut self, agent: usize, choice: &Choice, sign: i64) -> i64 {
        let (pool, candidate) = (self.pool(agent), &self.roster.candidates[choice.candidate]);
        let mut from = candidate.period.start;
        let mut added = 0;
        for (rule, &position) in candidate.template.breaks.iter().zip(&choice.breaks) {
            let pause = rule.period(candidate.period.start, position);
            added += self.staffing.change(pool, &(from..pause.start), sign);
            from = pause.end;
        }
        added + self.staffing.change(pool, &(from..candidate.period.end), sign)
    }

    fn staff_all(&mut self, agent: usize, choices: &[Choice], sign: i64) {
        for choice in choices {
            self.staff(agent, choice, sign);
        }
    }

    /// Returns a choice as a shift, with its breaks and training.
    pub fn shift(&self, agent: usize, choice: &Choice) -> Shift {
        let Candidate { template, period, .. } = &self.roster.candidates[choice.candidate];
        let breaks = template.breaks.iter().zip(choice.breaks);
        let breaks = breaks.map(|(rule, position)| rule.activity(period.start, position));
        let training = self.weeks[agent].training.iter().filter(|(at, _)| *at == choice.candidate);
        let mut activities: Vec<_> = breaks.chain(training.map(|(_, a)| a.clone())).collect();
        activities.sort_by_key(|activity| activity.start_wall_ms);
        Shift {
            agent,
            template: template.name.clone(),
            start_wall_ms: period.start,
            end_wall_ms: period.end,
            activities,
        }
    }

    /// Places the deferred work again, in the spare time of the current shifts.
    ///
    /// A random `last_percent` of the shifts get only the work that the others have no time for. If
    /// such a shift is not needed, it is then left without work, and the search drops it.
    fn place_deferred(&mut self, last_percent: u32) {
        if self.jobs.is_empty() {
            return;
        }
        let mut shifts = Vec::new();
        for (agent, week) in self.weeks.iter().enumerate() {
            shifts.extend(week.choices.iter().map(|choice| self.shift(agent, choice)));
        }
        let (last, first): (Vec<_>, Vec<_>) =
            shifts.into_iter().partition(|_| self.below(100) < last_percent);
        let network = self.staffing.network;
        self.staffing = Staffing::new(self.roster.problem, network, &self.needs, &first);
        let mut jobs = self.jobs.clone();
        if !last.is_empty() {
            jobs.iter_mut().for_each(|job| job.seconds = self.staffing.use_spare_time(job));
        }
        for shift in &last {
            self.staffing.change_shift(self.pool(shift.agent), shift, 1);
        }
        self.staffing.defer(&jobs);
    }

    /// Searches for `rounds` rounds and keeps the best weeks. Returns false if it was stopped.
    pub fn improve(&mut self, rounds: usize, should_stop: &dyn Fn() -> bool) -> bool {
        self.place_deferred(0);
        let mut best = (self.score(), self.weeks.clone());
        let mut is_complete = true;
        for _ in 0..rounds {
            if is_complete {
                self.place_deferred(LAST_PERCENT);
            }
            for _ in 0..PASSES {
                is_complete = is_complete && self.pass(&mut best, should_stop);
                if !is_complete || !self.raise_prices() {
                    break;
                }
            }
            // At the highest price, every gap that can be closed is closed.
            let highest = vec![vec![self.highest_price(); self.room.len()]; self.prices.len()];
            let learned = std::mem::replace(&mut self.prices, highest);
            for pass in 0..REPAIR_PASSES {
                if is_complete && pass == REPAIR_PASSES / 2 {
                    is_complete = self.exchange(SWEEPS, Stage::Search, should_stop);
                    self.place_deferred(0);
                }
                is_complete = is_complete && self.pass(&mut best, should_stop);
            }
            self.prices = learned;
            for price in self.prices.iter_mut().flatten() {
                *price = (*price * PRICE_FALL).max(PRICE_MIN);
            }
        }
        self.restore(best.1);
        is_complete
    }

    /// Returns to earlier weeks, which have the same training as the current ones.
    pub fn restore(&mut self, weeks: Vec<Week>) {
        for (agent, week) in weeks.into_iter().enumerate() {
            self.staff_all(agent, &week.choices, 1);
            let old = std::mem::replace(&mut self.weeks[agent], week);
            self.staff_all(agent, &old.choices, -1);
        }
        self.place_deferred(0);
    }

    /// Replans every agent once and updates `best`. Returns false if it was stopped.
    fn pass(&mut self, best: &mut (Score, Vec<Week>), should_stop: &dyn Fn() -> bool) -> bool {
        let is_complete = (0..self.weeks.len()).all(|agent| {
            self.replan(agent);
            agent % 64 != 0 || !should_stop()
        });
        let score = self.score();
        if score < best.0 {
            *best = (score, self.weeks.clone());
        }
        is_complete
    }

    fn highest_price(&self) -> f64 {
        if self.jobs.is_empty() { PRICE_MAX } else { LIVE_PRICE_MAX }
    }

    /// Raises the prices wherever a pool could reduce a shortfall. Returns true if any rose.
    fn raise_prices(&mut self) -> bool {
        let mut has_risen = false;
        let highest = self.highest_price();
        for (pool, prices) in self.prices.iter_mut().enumerate() {
            for (interval, price) in prices.iter_mut().enumerate() {
                let room = self.staffing.room(pool, interval);
                let is_live = room.live_seconds > 0 || room.unattended != 0;
                if (is_live && *price < highest) || (room.seconds > 0 && *price < PRICE_MAX) {
                    *price *= PRICE_RISE;
                    has_risen = true;
                }
            }
        }
        has_risen
    }

    fn score(&self) -> Score {
        let (mut below_minimum, mut cost) = (0, 0.0);
        for (agent, week) in self.weeks.iter().enumerate() {
            let candidates = week.planned();
            below_minimum += u64::from(self.missing_minutes(agent, &candidates));
            let costs = candidates.iter().map(|&at| self.roster.candidates[at].cost());
            cost += costs.sum::<f64>() + self.strain_cost(agent, &candidates);
            for choice in &week.choices {
                if self.published_choice(agent, choice.candidate).is_some_and(|old| old != *choice)
                {
                    cost += MOVED_BREAKS;
                }
            }
        }
        // The square prefers several small gaps to one deep gap.
        let weigh = |seconds: i64| seconds as f64 * (1.0 + seconds as f64 / 36_000.0);
        let live = (0..self.room.len()).map(|at| weigh(self.staffing.live_shortfall(at)));
        let all = self.staffing.flows.iter().map(|flow| weigh(flow.shortfall));
        (below_minimum, [live.sum(), all.sum()], cost)
    }

    fn strain_cost(&self, agent: usize, planned: &[usize]) -> f64 {
        STRAIN_SHARE * self.strain.of(self.roster, agent, planned)
    }

    pub fn missing_minutes(&self, agent: usize, planned: &[usize]) -> u32 {
        let member = &self.roster.members[agent];
        let paid: u32 = planned.iter().map(|&at| self.roster.candidates[at].paid_minutes).sum();
        member.min_minutes.saturating_sub(member.fixed.minutes).saturating_sub(paid)
    }

    /// Clears some of an agent's days and refills them greedily, unless the result is worse.
    fn replan(&mut self, agent: usize) {
        let roster = self.roster;
        let mut days = [self.below(8) == 0; 7];
        for _ in 0..3 {
            days[self.below(7) as usize] = true;
        }
        for (at, _) in &self.weeks[agent].training {
            days[roster.candidates[*at].day] = false;
        }
        let all = std::mem::take(&mut self.weeks[agent].choices).into_iter();
        let (old, mut kept): (Vec<_>, Vec<_>) =
            all.partition(|c| days[roster.candidates[c.candidate].day]);
        self.staff_all(agent, &old, -1);
        let mut planned: Vec<_> = kept.iter().chain(&old).map(|choice| choice.candidate).collect();
        let old_missing = self.missing_minutes(agent, &planned);
        let old_strain = self.strain_cost(agent, &planned);
        planned.truncate(kept.len());
        let needs_hours = self.missing_minutes(agent, &planned) > 0;
        let mut options = Vec::new();
        for day in (0..7).filter(|&day| days[day]) {
            self.rate_day(agent, day, needs_hours, &mut options);
        }
        let old_value: f64 = old.iter().map(|choice| self.value(agent, choice)).sum();
        let (new, new_value) = self.fill(agent, &mut planned, options);
        let fewer_missing =
            f64::from(old_missing) - f64::from(self.missing_minutes(agent, &planned));
        let relief = old_strain - self.strain_cost(agent, &planned);
        let is_accepted = new_value + relief + CONTRACT_PRICE * fewer_missing >= old_value - 1e-6;
        for choice in if is_accepted { new } else { old } {
            self.staff(agent, &choice, 1);
            kept.push(choice);
        }
        self.weeks[agent].choices = kept;
    }

    /// Adds a day's shifts to `options` with their best breaks and their values. Shifts that cost
    /// more than they are worth are left out, unless they are published or the agent needs hours.
    fn rate_day(
        &mut self,
        agent: usize,
        day: usize,
        needs_hours: bool,
        options: &mut Vec<(f64, Choice)>,
    ) {
        let (roster, network, pool) = (self.roster, self.staffing.network, self.pool(agent));
        let mut known_until = 0;
        for &at in &roster.members[agent].options[day] {
            let candidate = &roster.candidates[at];
            let span = network.span(&candidate.period);
            for interval in span.start.max(known_until)..span.end {
                self.room[interval] = self.staffing.room(pool, interval);
            }
            known_until = known_until.max(span.end);
            let mut value = self.gain(pool, &candidate.period) - candidate.cost();
            let published = self.published_choice(agent, at);
            if value <= 0.0 && !needs_hours && published.is_none() {
                continue;
            }
            let mut choice = published.unwrap_or(Choice { candidate: at, breaks: [0; 8] });
            for (rule, best) in candidate.template.breaks.iter().zip(&mut choice.breaks) {
                let (positions, mut least) = (rule.positions(), f64::INFINITY);
                let first = if published.is_some() { *best } else { self.below(positions) };
                for position in (first..positions).chain(0..first) {
                    let pause = rule.period(candidate.period.start, position);
                    let loss = self.loss(pool, &candidate.period, &pause);
                    if loss < least {
                        (least, *best) = (loss, position);
                    }
                    if loss == 0.0 {
                        break;
                    }
                }
                value -= least;
            }
            options.push((value, choice));
        }
    }

    /// Adds the most valuable options that the rules allow to `planned`. Returns them with their value.
    fn fill(
        &mut self,
        agent: usize,
        planned: &mut Vec<usize>,
        mut options: Vec<(f64, Choice)>,
    ) -> (Vec<Choice>, f64) {
        let roster = self.roster;
        // Contract hours are paid anyway. Sometimes they come first, which favors long shifts.
        let refund = if self.below(2) == 0 { 1.0 } else { CONTRACT_PRICE };
        // Shuffling breaks ties.
        for at in 1..options.len() {
            let other = self.below(at as u32 + 1) as usize;
            options.swap(at, other);
        }
        let (mut chosen, mut total) = (Vec::new(), 0.0);
        loop {
            let missing = self.missing_minutes(agent, planned);
            let (mut best, mut highest) = (None, if missing > 0 { f64::NEG_INFINITY } else { 0.0 });
            let strain = self.strain_cost(agent, planned);
            for option in &options {
                let candidate = &roster.candidates[option.1.candidate];
                let rank = option.0 + refund * f64::from(missing.min(candidate.paid_minutes));
                // For speed, a new shift is skipped if it could win only by lowering the strain.
                if rank <= highest && self.published_choice(agent, option.1.candidate).is_none() {
                    continue;
                }
                planned.push(option.1.candidate);
                let rank = rank + strain - self.strain_cost(agent, planned);
                planned.pop();
                if rank > highest && self.may_add(agent, planned, candidate) {
                    (best, highest) = (Some(*option), rank);
                }
            }
            let Some((value, choice)) = best else {
                return (chosen, total);
            };
            let day = roster.candidates[choice.candidate].day;
            options.retain(|option| roster.candidates[option.1.candidate].day != day);
            planned.push(choice.candidate);
            chosen.push(choice);
            total += value;
        }
    }

    fn value(&self, agent: usize, choice: &Choice) -> f64 {
        let (pool, candidate) = (self.pool(agent), &self.roster.candidates[choice.candidate]);
        let period = &candidate.period;
        let breaks = candidate.template.breaks.iter().zip(choice.breaks);
        let losses =
            breaks.map(|(rule, at)| self.loss(pool, period, &rule.period(period.start, at)));
        self.gain(pool, period) - candidate.cost() - losses.sum::<f64>()
    }

    /// Returns the price of the shortfall that an agent removes from an interval by being on duty for
    /// some of its seconds and moments, in paid minutes.
    fn worth(&self, pool: usize, interval: usize, seconds: i64, moments: u8) -> f64 {
        let room = &self.room[interval];
        let price = self.prices[pool][interval];
        let live = room.live_seconds.min(seconds).max(presence::seconds(room.unattended & moments));
        let deferred = (room.seconds.min(seconds) - live).max(0);
        (price * live as f64 + price.min(PRICE_MAX) * deferred as f64) / 60.0
    }

    /// Returns the intervals of a period in which the agent being replanned is of use.
    fn useful(&self, period: &Range<u64>) -> impl Iterator<Item = usize> {
        let intervals = self.staffing.network.span(period);
        intervals.filter(|&at| self.room[at].seconds > 0 || self.room[at].unattended != 0)
    }

    /// Returns the price of the shortfall that a shift without breaks removes, in paid minutes.
    fn gain(&self, pool: usize, shift: &Range<u64>) -> f64 {
        let network = self.staffing.network;
        let worth =
            |at| self.worth(pool, at, network.seconds(shift, at), network.moments(shift, at));
        self.useful(shift).map(worth).sum()
    }

    /// Returns the part of a shift's [`Self::gain`] that a break takes away.
    fn loss(&self, pool: usize, shift: &Range<u64>, pause: &Range<u64>) -> f64 {
        let network = self.staffing.network;
        let mut sum = 0.0;
        for at in self.useful(pause) {
            let seconds = network.seconds(shift, at);
            let moments = network.moments(shift, at);
            let seconds_left = seconds - network.seconds(pause, at);
            let moments_left = moments & !network.moments(pause, at);
            sum += self.worth(pool, at, seconds, moments)
                - self.worth(pool, at, seconds_left, moments_left);
        }
        sum
    }
}
