//! Caches what the router needs from the cell's state on each poll: the waiting conversations and
//! the pending remote agent requests.
//!
//! The cache is rebuilt only after an entry is applied or when the set of queues with idle remote
//! agents changes. Values that depend only on time are updated on every poll. `cell_selection`
//! picks a cell for each conversation.

use std::collections::{BTreeMap, BTreeSet};

use domain::cell::State;
use domain::cell::across::{Due, IN_LINE_MAX};
use domain::cell::derived::LineKey;
use domain::ids::{CellId, CellTime, LogIndex, OfferId, QueueId};
use domain::plan::{Residency, Urgency};

use crate::choice::{Kind, Report, Work};
use crate::step::{Facts, UNDER_WAY_MAX, WAITING_MAX};
use crate::widen::matters;

/// The cached view of a cell's waiting conversations.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    /// The applied index at which the cache was built.
    read_at: Option<LogIndex>,
    /// The queues for which another cell reported an idle agent.
    idle: Vec<QueueId>,
    /// The conversations waiting for any eligible agent, in service order.
    work: Vec<Work>,
    /// The queue position data for each element of `work`, used to update its cost budget.
    places: Vec<Place>,
    /// The categories that occur in `work`.
    kinds: BTreeSet<Kind>,
    /// The pending requests that keep their conversation from trying another cell, with their start
    /// times.
    claims: Vec<(OfferId, CellTime)>,
}

#[derive(Debug, Clone, Copy)]
struct Place {
    key: LineKey,
    entered_at: CellTime,
    /// The number of conversations ahead in the same queue. It is `None` if the cost budget is not
    /// needed: the conversation is not an emergency, and either no remote agent is idle or remote
    /// agents cost nothing.
    ahead: Option<usize>,
}

impl Waiting {
    /// Brings the cache up to date with the state and the current time.
    pub(crate) fn look(&mut self, facts: &Facts<'_>, reports: &BTreeMap<CellId, Report>) {
        let fresh = reports.values().filter(|told| told.is_fresh(facts.now_ms));
        let idle = fresh.flat_map(|told| told.idle.iter().filter(|(_, slots)| **slots > 0));
        let idle: BTreeSet<&QueueId> = idle.map(|(kind, _)| &kind.queue).collect();
        let applied = Some(facts.state.meta().applied);
        if self.read_at != applied {
            self.claims = facts.state.claims_asked().collect();
        }
        if self.read_at != applied || !self.idle.iter().eq(idle.iter().copied()) {
            self.read(facts.state, &idle);
            self.idle = idle.into_iter().cloned().collect();
            self.read_at = applied;
        }
        for (work, place) in self.work.iter_mut().zip(&self.places) {
            work.waited_ms = place.key.waited_ms(facts.cell_now);
            if let Some(ahead) = place.ahead {
                work.worth_ms = worth_ms(facts, &work.kind.queue, (place.entered_at, ahead));
            }
        }
    }

    /// Returns the conversations waiting for any eligible agent, in service order.
    pub(crate) fn work(&self) -> &[Work] {
        &self.work
    }

    /// Returns true if another cell recently reported an idle agent for any work.
    pub(crate) fn is_anybody_idle(&self) -> bool {
        !self.idle.is_empty()
    }

    /// Returns true if every waiting conversation is also queued in another cell.
    pub(crate) fn stands_elsewhere(&self) -> bool {
        self.work.iter().all(|work| work.in_line)
    }

    /// Returns the requests that have been pending since `then` or earlier.
    pub(crate) fn asked_before(&self, then: CellTime) -> impl Iterator<Item = OfferId> {
        let old = self.claims.iter().filter(move |(_, since)| *since <= then);
        old.map(|(offer, _)| *offer)
    }

    /// Rebuilds the cache from the first conversations of each category. If another cell has an
    /// idle agent for the queue, it reads as many as may be requested in one poll. Otherwise it
    /// reads as many as may be queued remotely.
    fn read(&mut self, state: &State, idle: &BTreeSet<&QueueId>) {
        let lines: Vec<_> = state.claimable().collect();
        let hopeful = lines.iter().filter(|((queue, ..), _)| idle.contains(queue));
        let hopeful = hopeful.count();
        let share = |kinds: usize, most| (UNDER_WAY_MAX / kinds.max(1)).clamp(1, most);
        let of_hopeful = share(hopeful, WAITING_MAX);
        let of_others = share(lines.len() - hopeful, IN_LINE_MAX);
        let mut found = Vec::new();
        for (kind, line) in lines {
            let is_hopeful = idle.contains(kind.0);
            let mut left = if is_hopeful { of_hopeful } else { of_others };
            for (place, conversation) in line {
                let in_line = state.is_in_line_elsewhere(conversation);
                found.push((place, conversation, in_line, is_hopeful));
                left -= usize::from(!in_line);
                if left == 0 {
                    break;
                }
            }
        }
        found.sort_unstable_by_key(|(place, ..)| *place);
        let mut ahead = BTreeMap::new();
        (self.work, self.places) = found
            .into_iter()
            .map(|(key, found, in_line, is_hopeful)| {
                let ahead = ahead.entry(&found.queue).or_insert(0);
                *ahead += 1;
                let work = Work {
                    conversation: found.id,
                    kind: Kind {
                        queue: found.queue.clone(),
                        channel: found.channel.clone(),
                        widened: found.widened,
                        residency: state.residency_of(&found.account).clone(),
                    },
                    urgency: found.urgency,
                    worth_ms: u64::MAX,
                    waited_ms: 0,
                    in_line,
                };
                // Only compute the estimate if a decision depends on it: queuing an emergency
                // remotely, or requesting an idle agent that has a cost.
                let goes_by_it = found.urgency == Urgency::Emergency
                    || (is_hopeful && costs(state, &found.queue));
                let place = Place {
                    key,
                    entered_at: found.entered_at,
                    ahead: goes_by_it.then(|| *ahead - 1),
                };
                (work, place)
            })
            .unzip();
        self.kinds.clear();
        for work in &self.work {
            if !self.kinds.contains(&work.kind) {
                self.kinds.insert(work.kind.clone());
            }
        }
    }

    /// Returns the categories to include in load queries. These cover the waiting conversations and
    /// those with pending requests, which may still be refused.
    pub(crate) fn kinds(&self, facts: &Facts<'_>) -> Vec<Kind> {
        let mut kinds = self.kinds.clone();
        for due in facts.due {
            if let Due::Reserve(asked) = due {
                kinds.insert(Kind::of(&asked.needs));
            }
        }
        let widened = widened(facts.state, &kinds);
        kinds.into_iter().chain(widened).collect()
    }
}

/// Returns true if serving `queue` from another cell has a routing cost.
fn costs(state: &State, queue: &QueueId) -> bool {
    let rules = state.plan().and_then(|plan| plan.queues.get(queue));
    rules.is_some_and(|rules| rules.has_costs())
}

/// Returns the cost budget of a conversation in milliseconds: its estimated wait for a local agent,
/// or its wait so far if that is longer. This bounds the delay caused by a wrong estimate. Without
/// an estimate the budget is unlimited.
fn worth_ms(facts: &Facts<'_>, queue: &QueueId, (entered_at, ahead): (CellTime, usize)) -> u64 {
    let wait = (facts.pace)(queue).and_then(|pace| pace.line().nth(ahead));
    let waited_ms = facts.cell_now.since_ms(entered_at);
    wait.map_or(u64::MAX, |wait| wait.mean_ms().max(waited_ms))
}

/// Returns categories for the queues with overflow steps that are not yet included. Overflow
/// depends on a queue's total length across all cells, so these are queried regardless of their
/// conversations' positions.
fn widened(state: &State, kinds: &BTreeSet<Kind>) -> Vec<Kind> {
    let asked: BTreeSet<&QueueId> = kinds.iter().map(|kind| &kind.queue).collect();
    let Some((plan, channel)) = state
        .plan()
        .and_then(|plan| Some((plan, plan.channels.keys().next()?)))
    else {
        return Vec::new();
    };
    let queues = plan.queues.iter();
    let queues =
        queues.filter(|(queue, rules)| matters(state, queue, rules) && !asked.contains(queue));
    let kinds = queues.map(|(queue, _)| Kind {
        queue: queue.clone(),
        channel: channel.clone(),
        widened: 0,
        residency: Residency::default(),
    });
    kinds.collect()
}

/// A cache of the messages that are due to other cells, valid until the next entry is applied.
#[derive(Debug, Default)]
pub struct Errands {
    read_at: Option<LogIndex>,
    due: Vec<Due>,
}

impl Errands {
    /// Returns the messages that are due at index `applied`, calling `read` if the cache is stale.
    /// Agent absence messages depend on the current time, so the cache is bypassed while there are
    /// any.
    pub fn after(&mut self, applied: LogIndex, read: impl FnOnce() -> Vec<Due>) -> &[Due] {
        let mut due = self.due.iter();
        if self.read_at != Some(applied) || due.any(|due| matches!(due, Due::Away(..))) {
            self.due = read();
            self.read_at = Some(applied);
        }
        &self.due
    }
}
