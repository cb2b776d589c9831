//! What-if analysis: replays recorded customers and agents through the real state machines under a
//! changed routing configuration.
//!
//! The original and changed configurations are replayed with the same workload and seed. The actual
//! results are reported too, which shows how accurate the replay is. The workload comes from
//! `recording`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread;

use domain::cell::floor::Totals;
use domain::cell::service_level::share_bp;
use domain::ids::{AccountId, AgentId, QueueId};
use domain::plan::{FloorPlan, ServiceLevel};
use serde::Serialize;

use crate::figures::{Outcome, Played, fairness, on_duty_ms};
use crate::floor::{Links, Rules, play_heard};
use crate::hired::hire;
use crate::profile::DAY_MS;
use crate::progress::{Progress, Tell};
use crate::recorded::{KNOWN_MS, NotWhole, Recorder, Recording};
use crate::routing::end;

/// The seed for sampling values that the journal does not contain.
const SEED: u64 = 1;
/// A timeout longer than any replay (ten years).
const NEVER_MS: u64 = 3_650 * DAY_MS;

/// The results for one queue.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct QueueTold {
    /// The number of customers who entered the queue.
    pub came: u64,
    /// The number of customers who were answered.
    pub served: u64,
    /// The number of customers who abandoned while waiting.
    pub left: u64,
    /// The service level in hundredths of a percent, or `None` if it is undefined. All three result
    /// sets use the queue's objective from the changed routing configuration.
    pub service_level: Option<u32>,
    /// The service level threshold, in milliseconds.
    pub within_ms: u64,
    /// Which of the six service level definitions applies, as numbered in the manual. 0 if neither
    /// routing configuration has the queue.
    pub definition: u32,
    /// The mean wait in milliseconds, including customers who abandoned.
    pub mean_wait_ms: u64,
}

/// The results for all customers in one actual or simulated run.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Told {
    /// The number of customers who were answered.
    pub served: u64,
    /// The number of customers who abandoned while waiting.
    pub left: u64,
    /// The number of customers refused because their queue was full, paused or closed, or the
    /// channel account does not exist. A customer who retried counts once.
    pub refused: u64,
    /// The mean wait in milliseconds, including customers who abandoned.
    pub mean_wait_ms: u64,
    /// The 80th-percentile wait, in milliseconds.
    pub p80_wait_ms: u64,
    /// The number of customers who were still waiting when a later arrival in the same queue was
    /// answered.
    pub overtaken: u64,
    /// The number of customers served by an agent in another site's cell.
    pub elsewhere: u64,
    /// Jain's fairness index of agent load, where 1 means equal load.
    pub fairness: f64,
    /// The results for each queue, by name.
    pub queues: BTreeMap<String, QueueTold>,
}

/// The result of a what-if analysis: the actual run, a baseline replay, and a replay with the
/// changed routing configuration.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Answer {
    /// The number of customers who arrived in the requested period.
    pub customers: u64,
    /// The number of agents who were on duty.
    pub agents: usize,
    /// The actual results.
    pub was: Told,
    /// The results of a replay with the original routing configuration. Compare them with `was` to
    /// see how accurate the replay is.
    pub again: Told,
    /// The results of a replay with the changed routing configuration.
    pub changed: Told,
    /// True if queues were selected again by intake rules that look further back than the one week
    /// of customer history that is available.
    pub without_older: bool,
    /// The number of conversations that a bot handled without an agent. They never entered a queue,
    /// so routing does not affect them and no other metric includes them.
    pub by_bots: u64,
    /// How many times the routing configuration changed during the period. The baseline replay uses
    /// the last version throughout.
    pub plan_changes: usize,
    /// Agents who exist only in the changed routing configuration and have no shift. They handle no
    /// conversations in the replay.
    pub never_there: Vec<String>,
}

/// An error from a what-if analysis.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoAnswer {
    /// The journals do not cover the whole cluster, so every metric would be wrong.
    #[error(transparent)]
    NotWhole(#[from] NotWhole),
    /// No customers arrived in the requested period.
    #[error("no customers entered a queue in the requested period")]
    Nobody,
    /// The changed routing configuration is invalid.
    #[error("the routing configuration is invalid")]
    Faulty {
        /// The validation errors in order, each formatted as `line:column: message`.
        faults: Vec<String>,
    },
}

/// Parses and validates the changed routing configuration.
///
/// # Errors
/// Returns every validation error with its line and column.
pub fn plan(text: &str) -> Result<FloorPlan, NoAnswer> {
    wire::floor::parse_with(text, router::check_plan).map_err(|faults| {
        let told = faults.iter().map(|fault| {
            let meant = fault.suggestion.as_ref();
            let meant = meant.map_or(String::new(), |meant| {
                format!("; did you mean \"{meant}\"?")
            });
            format!("{}:{}: {}{meant}", fault.line, fault.column, fault.message)
        });
        NoAnswer::Faulty {
            faults: told.collect(),
        }
    })
}

/// Replays the recording with both the original and the changed routing configuration.
///
/// # Errors
/// Fails if no customers arrived or a cell was not read.
pub fn ask(recorder: &Recorder, changed: FloorPlan, links: Links) -> Result<Answer, NoAnswer> {
    ask_telling(recorder, changed, (links, &|_| {}))
}

/// Like [`analyze`], but reports progress. A replay takes minutes per simulated day with 100
/// agents. The two replays run on separate threads.
///
/// # Errors
/// The same as for [`analyze`].
pub fn ask_telling(
    recorder: &Recorder,
    changed: FloorPlan,
    (links, tell): (Links, Tell<'_>),
) -> Result<Answer, NoAnswer> {
    recorder.check_whole()?;
    let before = recorder.plan().cloned().ok_or(NoAnswer::Nobody)?;
    let players = Players::of(recorder, &before, &changed);
    let measure = Measure {
        changed: &changed,
        before: &before,
    };
    let same = &players.same;
    let was = told(same, &same.then, measure);
    let customers = was.served + was.left + was.refused;
    if customers == 0 {
        return Err(NoAnswer::Nobody);
    }
    let last = same.people.customers.last();
    let progress = Progress::new(last.map_or(0, |last| last.at_ms), tell);
    let in_force = (&*before, links);
    let (again, changed) = thread::scope(|threads| {
        let again = threads.spawn(|| played(same, in_force, (measure, &progress, 0)));
        let other = players.other.as_ref().unwrap_or(same);
        let changed = played(other, (&changed, links), (measure, &progress, 1));
        (end(again), changed)
    });
    let hours_ms = on_duty_ms(&same.people);
    Ok(Answer {
        customers,
        agents: hours_ms.iter().filter(|ms| **ms > 0).count(),
        was,
        again,
        changed,
        without_older: players.without_older,
        by_bots: recorder.by_bots(),
        plan_changes: recorder.plan_changes(),
        never_there: players.never_there,
    })
}

/// The workloads for the two replays.
struct Players {
    same: Recording,
    /// A separate workload for the changed routing configuration, if it selects queues differently
    /// or adds agents.
    other: Option<Recording>,
    without_older: bool,
    never_there: Vec<String>,
}

impl Players {
    fn of(recorder: &Recorder, before: &FloorPlan, changed: &FloorPlan) -> Self {
        let anew = before.intake != changed.intake
            || before.accounts != changed.accounts
            || before.attributes != changed.attributes
            || before.intents != changed.intents;
        let same = recorder.recording(None, SEED);
        let there: BTreeSet<&AgentId> = same.people.agents.iter().map(|one| &one.name).collect();
        let others = changed.agents.iter().filter(|(name, _)| {
            let is_known = before.agents.contains_key(*name) || there.contains(name);
            !is_known
        });
        let (hired, never_there): (Vec<_>, Vec<_>) =
            others.partition(|(_, profile)| profile.shift.is_some());
        let hired: Vec<&AgentId> = hired.into_iter().map(|(name, _)| name).collect();
        let other = (anew || !hired.is_empty()).then(|| {
            let mut other = recorder.recording(anew.then_some(changed), SEED);
            hire(&mut other, changed, &hired);
            other
        });
        let asking = changed.intake.iter().filter_map(|row| row.words.as_deref());
        let mut recent = asking.filter_map(|words| words.recent.as_ref());
        let never_there = never_there.iter().map(|(name, _)| name.to_string());
        Self {
            other,
            without_older: anew && recent.any(|recent| recent.within_ms > KNOWN_MS),
            never_there: never_there.collect(),
            same,
        }
    }
}

/// Returns a copy of the routing configuration with idle timers disabled. Not every customer
/// message is replayed, so customers must not time out as idle or disconnected unless the recording
/// says so.
fn for_recorded(plan: &FloorPlan) -> FloorPlan {
    let mut plan = plan.clone();
    for queue in plan.queues.values_mut() {
        (queue.timers.silent_warn_ms, queue.timers.silent_hold_ms) = (NEVER_MS, NEVER_MS);
    }
    for channel in plan.channels.values_mut() {
        // This timeout applies to customers whose client never connected, which is true of all
        // simulated customers.
        channel.gone_our_fault_ms = NEVER_MS;
    }
    plan
}

fn played(
    recording: &Recording,
    (plan, links): (&FloorPlan, Links),
    (measure, progress, floor): (Measure<'_>, &Progress<'_>, usize),
) -> Told {
    let rules = Rules {
        plan: Arc::new(for_recorded(plan)),
        cells: recording.cells,
        links: Some(links),
        seed: SEED,
        begins_wall_ms: recording.begins_wall_ms,
    };
    let played = play_heard(&recording.people, &rules, &mut |_, entry, _| {
        progress.reached(floor, entry.at.0);
    });
    told(recording, &played, measure)
}

/// Selects the service level objectives. All three result sets use the same ones, so that they are
/// comparable.
#[derive(Clone, Copy)]
struct Measure<'p> {
    /// The changed routing configuration, whose objectives take precedence.
    changed: &'p FloorPlan,
    /// The original routing configuration, used for anything that the changed one lacks.
    before: &'p FloorPlan,
}

impl<'p> Measure<'p> {
    fn plans(self) -> impl Iterator<Item = &'p FloorPlan> {
        [self.changed, self.before].into_iter()
    }

    fn objective(self, queue: &QueueId) -> Option<&'p ServiceLevel> {
        let mut rules = self.plans().filter_map(|plan| plan.queues.get(queue));
        rules.next().map(|rules| &rules.service_level)
    }

    /// Returns the short-abandon threshold of a channel account, in milliseconds.
    fn short_ms(self, account: &AccountId) -> u64 {
        let mut channels = self.plans().filter_map(|plan| {
            let account = plan.accounts.get(account)?;
            plan.channels.get(&account.channel)
        });
        channels
            .next()
            .map_or(0, |channel| channel.short_abandon_ms)
    }
}

/// Running totals for one queue.
#[derive(Default)]
struct Sums {
    totals: Totals,
    waited_ms: u64,
    /// For each customer in arrival order, when the wait ended and when an agent accepted, if one
    /// did.
    line: Vec<(u64, Option<u64>)>,
}

impl Sums {
    fn add(&mut self, at_ms: u64, outcome: &Outcome, (within, short): (bool, bool)) {
        let over_ms = at_ms + outcome.waited_ms;
        let taken_ms = outcome.agent.map(|_| over_ms);
        self.line.push((over_ms, taken_ms));
        self.waited_ms += outcome.waited_ms;
        let totals = &mut self.totals;
        if outcome.agent.is_some() {
            totals.answered += 1;
            totals.answered_in += u64::from(within);
        } else {
            totals.abandoned += 1;
            totals.abandoned_in += u64::from(within);
            totals.abandoned_short += u64::from(short);
        }
    }

    fn told(&self, objective: Option<&ServiceLevel>) -> QueueTold {
        let came = self.totals.answered + self.totals.abandoned;
        QueueTold {
            came,
            served: self.totals.answered,
            left: self.totals.abandoned,
            service_level: objective.and_then(|level| share_bp(&self.totals, level.definition)),
            within_ms: objective.map_or(0, |level| level.threshold_ms),
            definition: objective.map_or(0, |level| level.definition.number()),
            mean_wait_ms: self.waited_ms.checked_div(came).unwrap_or(0),
        }
    }
}

/// Computes the results for customers who arrived in the measured period.
fn told(recording: &Recording, played: &Played, measure: Measure<'_>) -> Told {
    let people = &recording.people;
    let mut told = Told {
        fairness: fairness(&on_duty_ms(people), played),
        ..Told::default()
    };
    let mut queues: BTreeMap<&QueueId, Sums> = BTreeMap::new();
    let mut waits = Vec::new();
    let all = people
        .customers
        .iter()
        .zip(&played.outcomes)
        .zip(&played.queues);
    for ((customer, outcome), queue) in
        all.filter(|((one, _), _)| recording.counts.contains(&one.at_ms))
    {
        let Some(queue) = queue else {
            told.refused += 1;
            continue;
        };
        let contact = &people.contacts[customer.contact];
        let objective = measure.objective(queue);
        let within = objective.is_some_and(|level| outcome.waited_ms <= level.threshold_ms);
        let short = outcome.waited_ms < measure.short_ms(&contact.account);
        let sums = queues.entry(queue).or_default();
        sums.add(customer.at_ms, outcome, (within, short));
        waits.push(outcome.waited_ms);
        match outcome.agent {
            Some(agent) => {
                told.served += 1;
                told.elsewhere += u64::from(people.agents[agent].cell != contact.cell);
            }
            None => told.left += 1,
        }
    }
    told.overtaken = queues.values().map(|sums| overtaken(&sums.line)).sum();
    let waited_ms: u64 = waits.iter().sum();
    told.mean_wait_ms = waited_ms.checked_div(waits.len() as u64).unwrap_or(0);
    told.p80_wait_ms = four_in_five_ms(waits);
    let rows = queues.into_iter();
    let rows = rows.map(|(queue, sums)| (queue.to_string(), sums.told(measure.objective(queue))));
    told.queues = rows.collect();
    told
}

/// Returns the 80th percentile of the waits, or 0 if there are none.
fn four_in_five_ms(mut waits: Vec<u64>) -> u64 {
    waits.sort_unstable();
    let count = (waits.len() * 4).div_ceil(5);
    let last = count.checked_sub(1).and_then(|last| waits.get(last));
    last.copied().unwrap_or(0)
}

/// Counts the customers who were still waiting when a later arrival was answered. The input is in
/// arrival order, with each customer's end of wait and accept time.
fn overtaken(line: &[(u64, Option<u64>)]) -> u64 {
    let mut earliest_ms = u64::MAX;
    let mut count = 0;
    for (over_ms, taken_ms) in line.iter().rev() {
        count += u64::from(earliest_ms < *over_ms);
        earliest_ms = earliest_ms.min(taken_ms.unwrap_or(u64::MAX));
    }
    count
}

#[cfg(test)]
#[path = "whatif_test.rs"]
mod tests;
