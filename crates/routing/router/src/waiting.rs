//! Caches what the router needs from the cell's state on each poll: the waiting conversations and
//! the pending remote agent requests.
//!
//! The cache is rebuilt only after an entry is applied or when the set of queues with idle remote
//! agents changes. Values that depend only on time are updated on every poll. `cell_selection`
//! picks a cell for each conversation.

use std::collections::{BTreeMap, BTreeSet};

use acd::State;
use acd::conversation::Conversation;
use acd::cross_cell::{CrossCellMessage, QUEUED_REQUESTS_MAX};
use acd::indexes::QueueSortKey;
use types::ids::{CellId, CellTime, LogIndex, OfferId, QueueId};
use types::routing_config::{Priority, Residency};

use crate::cell_selection::{LoadReport, RoutingCandidate, WorkCategory};
use crate::overflow::needs_overflow_check;
use crate::step::{IN_FLIGHT_MAX, RouterInputs, WAITING_MAX};

/// The cached view of a cell's waiting conversations.
#[derive(Debug, Default)]
pub(crate) struct WaitingCache {
    /// The applied index at which the cache was built.
    read_at: Option<LogIndex>,
    /// The queues for which another cell reported an idle agent.
    idle: Vec<QueueId>,
    /// The conversations waiting for any eligible agent, in service order.
    work: Vec<RoutingCandidate>,
    /// The queue position data for each element of `work`, used to update how costly a remote agent
    /// it may use (see `cost_budget_ms`).
    entries: Vec<QueueEntry>,
    /// The work categories (queue, channel, overflow level and residency) that occur in `work`.
    kinds: BTreeSet<WorkCategory>,
    /// The pending requests that keep their conversation from trying another cell, with their start
    /// times.
    requests: Vec<(OfferId, CellTime)>,
}

#[derive(Debug, Clone, Copy)]
struct QueueEntry {
    key: QueueSortKey,
    entered_at: CellTime,
    /// The number of conversations ahead in the same queue, used to estimate the wait for a local
    /// agent. It is `None` if no estimate is needed: the conversation is not urgent, and
    /// either no remote agent is idle or remote agents cost nothing.
    ahead: Option<usize>,
}

impl WaitingCache {
    /// Brings the cache up to date with the state and the current time.
    pub(crate) fn refresh(
        &mut self,
        inputs: &RouterInputs<'_>,
        reports: &BTreeMap<CellId, LoadReport>,
    ) {
        let fresh = reports.values().filter(|report| report.is_fresh(inputs.now_ms));
        let idle = fresh.flat_map(|report| report.idle.iter().filter(|(_, slots)| **slots > 0));
        let idle: BTreeSet<&QueueId> = idle.map(|(kind, _)| &kind.queue).collect();
        let applied = Some(inputs.state.meta().applied);
        if self.read_at != applied {
            self.requests = inputs.state.redirectable_requests().collect();
        }
        if self.read_at != applied || !self.idle.iter().eq(idle.iter().copied()) {
            self.rebuild(inputs.state, &idle);
            self.idle = idle.into_iter().cloned().collect();
            self.read_at = applied;
        }
        for (work, entry) in self.work.iter_mut().zip(&self.entries) {
            work.waited_ms = entry.key.waited_ms(inputs.cell_now);
            if let Some(ahead) = entry.ahead {
                work.cost_budget_ms =
                    cost_budget_ms(inputs, &work.kind.queue, entry.entered_at, ahead);
            }
        }
    }

    /// Returns the conversations waiting for any eligible agent, in service order.
    pub(crate) fn work(&self) -> &[RoutingCandidate] {
        &self.work
    }

    /// Returns true if another cell recently reported an idle agent for any work.
    pub(crate) fn any_remote_idle(&self) -> bool {
        !self.idle.is_empty()
    }

    /// Returns true if every waiting conversation is also queued in another cell.
    pub(crate) fn all_queued_remotely(&self) -> bool {
        self.work.iter().all(|work| work.queued_remotely)
    }

    /// Returns the requests that have been pending since `then` or earlier.
    pub(crate) fn requests_pending_since(&self, then: CellTime) -> impl Iterator<Item = OfferId> {
        let old = self.requests.iter().filter(move |(_, since)| *since <= then);
        old.map(|(offer, _)| *offer)
    }

    /// Rebuilds the cache from the first conversations of each category. If another cell has an
    /// idle agent for the queue, it reads as many as may be requested in one poll. Otherwise it
    /// reads as many as may be queued remotely.
    fn rebuild(&mut self, state: &State, idle: &BTreeSet<&QueueId>) {
        let lines: Vec<_> = state.remote_candidates().collect();
        let with_idle = lines.iter().filter(|(kind, _)| idle.contains(kind.queue));
        let with_idle = with_idle.count();
        let share = |kinds: usize, most| (IN_FLIGHT_MAX / kinds.max(1)).clamp(1, most);
        let limit_with_idle = share(with_idle, WAITING_MAX);
        let limit_without_idle = share(lines.len() - with_idle, QUEUED_REQUESTS_MAX);
        let mut found = Vec::new();
        for (kind, line) in lines {
            let has_idle = idle.contains(kind.queue);
            let mut remaining = if has_idle { limit_with_idle } else { limit_without_idle };
            for (entry, conversation) in line {
                let queued_remotely = state.is_queued_remotely(conversation);
                found.push((entry, conversation, queued_remotely, has_idle));
                remaining -= usize::from(!queued_remotely);
                if remaining == 0 {
                    break;
                }
            }
        }
        found.sort_unstable_by_key(|(entry, ..)| *entry);
        let mut ahead = BTreeMap::new();
        (self.work, self.entries) = found
            .into_iter()
            .map(|(key, found, queued_remotely, has_idle)| {
                let ahead = ahead.entry(&found.queue).or_insert(0);
                *ahead += 1;
                let work = RoutingCandidate {
                    conversation: found.id,
                    kind: WorkCategory {
                        queue: found.queue.clone(),
                        channel: found.channel.clone(),
                        overflow_level: found.overflow_steps,
                        residency: state.residency_of(&found.account).clone(),
                    },
                    asynchronous: key.asynchronous,
                    priority: found.priority,
                    cost_budget_ms: u64::MAX,
                    waited_ms: 0,
                    // A backlog that local agents work on takes only idle agents of other cells.
                    queued_remotely: queued_remotely
                        || (key.asynchronous && is_served(state, found)),
                };
                // Only compute the estimate if a decision depends on it: queuing urgent work
                // remotely, or requesting an idle agent that has a cost.
                let needs_estimate = work.remote_priority() == Priority::Urgent
                    || (has_idle && has_remote_cost(state, &found.queue));
                let entry = QueueEntry {
                    key,
                    entered_at: found.entered_at,
                    ahead: needs_estimate.then(|| *ahead - 1),
                };
                (work, entry)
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
    pub(crate) fn kinds(&self, inputs: &RouterInputs<'_>) -> Vec<WorkCategory> {
        let mut kinds = self.kinds.clone();
        for due in inputs.due {
            if let CrossCellMessage::Reserve(requested) = due {
                kinds.insert(WorkCategory::from_criteria(&requested.criteria));
            }
        }
        let widened = overflow_categories(inputs.state, &kinds);
        kinds.into_iter().chain(widened).collect()
    }
}

/// Returns true if a local agent who is ready, even if busy, is eligible for a conversation.
fn is_served(state: &State, found: &Conversation) -> bool {
    let served_from = state.served_from(&found.queue, state.residency_of(&found.account));
    served_from.is_some_and(|steps| steps <= found.overflow_steps)
}

/// Returns true if serving `queue` from another cell has a routing cost.
fn has_remote_cost(state: &State, queue: &QueueId) -> bool {
    let rules = state.routing_config().and_then(|config| config.queues.get(queue));
    rules.is_some_and(|rules| rules.has_costs())
}

/// Returns the highest cost that a conversation accepts for an agent of another cell, in
/// milliseconds of waiting: its estimated wait for a local agent, or its wait so far if that is
/// longer. This bounds the delay caused by a wrong estimate. Without an estimate, any cost is
/// accepted.
fn cost_budget_ms(
    inputs: &RouterInputs<'_>,
    queue: &QueueId,
    entered_at: CellTime,
    ahead: usize,
) -> u64 {
    let wait = (inputs.rates)(queue).and_then(|rates| rates.waits_by_position().nth(ahead));
    let waited_ms = inputs.cell_now.since_ms(entered_at);
    wait.map_or(u64::MAX, |wait| wait.mean_ms().max(waited_ms))
}

/// Returns categories for the queues with overflow steps that are not yet included. Overflow
/// depends on a queue's total length across all cells, so these are queried regardless of their
/// conversations' positions.
fn overflow_categories(state: &State, kinds: &BTreeSet<WorkCategory>) -> Vec<WorkCategory> {
    let requested: BTreeSet<&QueueId> = kinds.iter().map(|kind| &kind.queue).collect();
    let Some((config, channel)) =
        state.routing_config().and_then(|config| Some((config, config.channels.keys().next()?)))
    else {
        return Vec::new();
    };
    let queues = config.queues.iter();
    let queues = queues.filter(|(queue, rules)| {
        needs_overflow_check(state, queue, rules) && !requested.contains(queue)
    });
    let kinds = queues.map(|(queue, _)| WorkCategory {
        queue: queue.clone(),
        channel: channel.clone(),
        overflow_level: 0,
        residency: Residency::default(),
    });
    kinds.collect()
}

/// A cache of the messages that are due to other cells, valid until the next entry is applied.
#[derive(Debug, Default)]
pub struct OutboxCache {
    read_at: Option<LogIndex>,
    due: Vec<CrossCellMessage>,
}

impl OutboxCache {
    /// Returns the messages that are due at index `applied`, calling `read` if the cache is stale.
    /// Agent absence messages depend on the current time, so the cache is bypassed while there are
    /// any.
    pub fn due_at(
        &mut self,
        applied: LogIndex,
        read: impl FnOnce() -> Vec<CrossCellMessage>,
    ) -> &[CrossCellMessage] {
        let mut due = self.due.iter();
        if self.read_at != Some(applied)
            || due.any(|due| matches!(due, CrossCellMessage::PresenceReport(..)))
        {
            self.due = read();
            self.read_at = Some(applied);
        }
        &self.due
    }
}
