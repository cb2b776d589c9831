//! What would have been with another floor plan: recorded customers and agents, played again by the real machines.
//! Promise: the same people, days and seed for both plans; how near a rehearsal comes to what was is told beside it.
//! Not here: who took part (`recorded`).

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

/// Of what nobody can know.
const SEED: u64 = 1;
/// Longer than any time that is played: ten years.
const NEVER_MS: u64 = 3_650 * DAY_MS;

/// What became of those who came to one queue.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct QueueTold {
    /// Customers who came.
    pub came: u64,
    /// Of these: served.
    pub served: u64,
    /// Of these: left while waiting.
    pub left: u64,
    /// Their service level, in hundredths of a percent; `None` for none. All three floors are measured by the new plan's
    /// objective for the queue.
    pub service_level: Option<u32>,
    /// Served within this time counts as in, in milliseconds.
    pub within_ms: u64,
    /// Which of the six definitions it is, as the manual numbers them; 0 where no plan has the queue.
    pub definition: u32,
    /// The mean wait, that of those who left included, in milliseconds.
    pub mean_wait_ms: u64,
}

/// What became of everybody.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Told {
    /// Served.
    pub served: u64,
    /// Left while waiting.
    pub left: u64,
    /// Not let in: their queue was full, paused or closed, or there is no such account. Who came again is counted once.
    pub refused: u64,
    /// The mean wait, that of those who left included, in milliseconds.
    pub mean_wait_ms: u64,
    /// Four in five waited no longer, in milliseconds.
    pub p80_wait_ms: u64,
    /// Who waited while somebody was served who had come to the same queue later.
    pub overtaken: u64,
    /// Served by an agent whom another site's cell answers for.
    pub elsewhere: u64,
    /// Jain's index of agents' loads: 1 where all are equal.
    pub fairness: f64,
    /// By queue.
    pub queues: BTreeMap<String, QueueTold>,
}

/// Three floors side by side.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Answer {
    /// Customers who came in the time that was asked for.
    pub customers: u64,
    /// Agents who took work.
    pub agents: usize,
    /// As it was.
    pub was: Told,
    /// Played again with the plan that was in force: how near a rehearsal comes.
    pub again: Told,
    /// With the changed plan.
    pub changed: Told,
    /// Queues were found anew, by an intake table that asks for older conversations of a customer than are known here: those that
    /// ended more than a week before.
    pub without_older: bool,
    /// Conversations that a bot had alone. They came to no line, so that no plan changes them; they are in no other figure.
    pub by_bots: u64,
    /// How many other floor plans came into force in that time: all of it was played again with the last one.
    pub plan_changes: usize,
    /// Agents whom the changed plan alone has, without a shift that says when they would have been there: they serve nobody.
    pub never_there: Vec<String>,
}

/// Why there is no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoAnswer {
    /// A part of the floor is missing, so that every figure would be wrong.
    #[error(transparent)]
    NotWhole(#[from] NotWhole),
    /// Nobody came then.
    #[error("no customer came to a line in that time")]
    Nobody,
    /// The changed plan cannot be applied.
    #[error("the floor plan has faults")]
    Faulty {
        /// `line:column: what is wrong`, in order.
        faults: Vec<String>,
    },
}

/// Reads the changed plan.
///
/// # Errors
/// Every fault with its place.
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

/// Plays what was recorded with the plan that was in force and with the changed one.
///
/// # Errors
/// When nobody came, or a cell was not read.
pub fn ask(recorder: &Recorder, changed: FloorPlan, links: Links) -> Result<Answer, NoAnswer> {
    ask_telling(recorder, changed, (links, &|_| {}))
}

/// The same, with word of how far it is: it takes minutes for each day of a hundred agents. Each floor has a thread of its own.
///
/// # Errors
/// As [`ask`].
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

/// Who plays.
struct Players {
    same: Recording,
    /// With the changed plan, where that finds queues anew or has agents whom nobody knew.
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

/// A plan for people whose acts are known. Not every word of a customer is played, so nobody is taken for silent or gone who
/// is not said to be.
fn for_recorded(plan: &FloorPlan) -> FloorPlan {
    let mut plan = plan.clone();
    for queue in plan.queues.values_mut() {
        (queue.timers.silent_warn_ms, queue.timers.silent_hold_ms) = (NEVER_MS, NEVER_MS);
    }
    for channel in plan.channels.values_mut() {
        // The time for customers whose clients were never seen, as nobody's is here.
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

/// By what queues are measured, on all three floors alike: two objectives would make two numbers of one floor.
#[derive(Clone, Copy)]
struct Measure<'p> {
    /// Its objectives count.
    changed: &'p FloorPlan,
    /// And those of this one for what the changed plan lacks.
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

    /// Who left an account sooner has hardly waited, in milliseconds.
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

/// What is summed up of one queue.
#[derive(Default)]
struct Sums {
    totals: Totals,
    waited_ms: u64,
    /// In the order of coming, the end of each wait and the agent's accept.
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

/// The figures of those who came in the time that counts.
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

/// Four in five of these waits are no longer.
fn four_in_five_ms(mut waits: Vec<u64>) -> u64 {
    waits.sort_unstable();
    let count = (waits.len() * 4).div_ceil(5);
    let last = count.checked_sub(1).and_then(|last| waits.get(last));
    last.copied().unwrap_or(0)
}

/// Of a line in the order of coming, each with the end of the wait and the agent's accept: for how many somebody was served
/// earlier who came later.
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
