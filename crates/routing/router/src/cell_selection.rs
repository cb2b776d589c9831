//! Decides which cell to request a remote agent from for each waiting conversation.
//!
//! The functions are pure. Conversations are considered in queue order, and a cell never gets more
//! requests for idle agents than it has idle slots. `acd::cell_selection` has the rule that
//! compares cells, `step` schedules the router's other actions, and `run` sends the requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use acd::cell_selection::{
    AgentQuery, CellLoadSample, CellSelection, RemoteQueueState, SkipReason,
};
use acd::command::RequestRemoteAgent;
use acd::cross_cell::RemoteAgentCriteria;
use types::ids::{CellId, ChannelId, ConversationId, QueueId, SiteId};
use types::routing_config::{Priority, Residency};

use crate::overflow::QueueLoad;

/// Age after which a cell's load report is ignored, in milliseconds.
pub(crate) const REPORT_TTL_MS: u64 = 5_000;

/// A category of work that the same agents can serve at the same cost.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct WorkCategory {
    /// The queue that the work waits in.
    pub queue: QueueId,
    /// The channel that the work arrived on.
    pub channel: ChannelId,
    /// The number of the queue's overflow steps, each of which makes more agents eligible, that
    /// apply to the work.
    pub overflow_level: u8,
    /// The sites that are allowed to serve the work.
    pub residency: Residency,
}

impl WorkCategory {
    /// Returns the category of work that a remote agent request is for.
    pub(crate) fn from_criteria(needs: &RemoteAgentCriteria) -> Self {
        Self {
            queue: needs.queue.clone(),
            channel: needs.channel.clone(),
            overflow_level: needs.overflow_steps,
            residency: needs.residency.clone(),
        }
    }
}

/// A conversation that is waiting for any eligible agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RoutingCandidate {
    pub(crate) conversation: ConversationId,
    pub(crate) kind: WorkCategory,
    /// Whether the conversation is served after all live chats.
    pub(crate) asynchronous: bool,
    /// The conversation's priority.
    pub(crate) priority: Priority,
    /// The larger of the time already waited and the estimated wait for a local agent, in
    /// milliseconds. A cell is not considered if the configured cost of using its agents, also
    /// expressed as waiting time, is higher.
    pub(crate) cost_budget_ms: u64,
    /// The time waited so far, including any head start in the queue, in milliseconds.
    pub(crate) waited_ms: u64,
    /// Whether it needs no place in another cell's queue: it has one, or it is asynchronous work
    /// that local agents serve.
    pub(crate) queued_remotely: bool,
}

impl RoutingCandidate {
    /// Returns the priority with which it competes with another cell's own conversations.
    /// Asynchronous work gives way to live chats.
    pub(crate) fn remote_priority(&self) -> Priority {
        if self.asynchronous { Priority::Low } else { self.priority }
    }
}

/// The number of this cell's requests for agents that are waiting in other cells' queues, by cell,
/// queue, whether they are asynchronous, and priority.
pub(crate) type RemoteQueueCounts<'q> = BTreeMap<(CellId, &'q QueueId, bool, Priority), usize>;

/// Another cell's report of its queues and its idle slots (how many more conversations its agents
/// can take).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LoadReport {
    /// When the report arrived, in milliseconds on this node's monotonic clock.
    pub(crate) at_ms: u64,
    pub(crate) idle: BTreeMap<WorkCategory, u32>,
    /// The cost of using that cell's cheapest idle agent for each category of work, in milliseconds
    /// of waiting. It is only present if costs vary by agent.
    pub(crate) costs_ms: BTreeMap<WorkCategory, u64>,
    /// The reported state of each queue, by data residency restriction (the sites that may serve
    /// the customer).
    pub(crate) queues: BTreeMap<(QueueId, Residency), QueueLoad>,
}

impl LoadReport {
    /// Returns the reported state of a queue, preferring the entry for customers without a
    /// residency restriction.
    pub(crate) fn queue_load(&self, queue: &QueueId) -> Option<QueueLoad> {
        let from = (queue.clone(), Residency::default());
        let first = self.queues.range(from..).next();
        first.and_then(|((of, _), line)| (of == queue).then_some(*line))
    }

    /// Returns true if the report is recent enough to use.
    pub(crate) fn is_fresh(&self, now_ms: u64) -> bool {
        self.at_ms.saturating_add(REPORT_TTL_MS) > now_ms
    }
}

/// Backoff state for a cell that refused requests after reporting idle agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct RefusalBackoff {
    /// The number of consecutive refusals.
    pub(crate) refusals: u32,
    /// The monotonic time until which the cell gets no requests, in milliseconds.
    pub(crate) until_ms: u64,
}

/// The inputs for selecting cells in one pass of the router.
pub(crate) struct SelectionContext<'s> {
    /// The local cell, which owns the waiting conversations.
    pub(crate) local_cell: CellId,
    /// All other active cells.
    pub(crate) cells: &'s [CellId],
    /// This node's monotonic time in milliseconds.
    pub(crate) now_ms: u64,
    /// The waiting conversations, in service order.
    pub(crate) waiting: &'s [RoutingCandidate],
    /// The counts of this cell's requests for agents that are waiting in other cells' queues.
    pub(crate) queued_remotely: RemoteQueueCounts<'s>,
    /// The number of pending requests for idle agents, by cell. They are not split by category,
    /// because one agent may be idle for several categories and any request may take that slot.
    pub(crate) pending: BTreeMap<CellId, u32>,
    pub(crate) reports: &'s BTreeMap<CellId, LoadReport>,
    /// Backoff state for each cell and category of work that the cell has refused.
    pub(crate) backoffs: &'s BTreeMap<(CellId, WorkCategory), RefusalBackoff>,
    /// Returns the routing cost of serving a queue from a cell, in milliseconds of waiting.
    pub(crate) cost_ms: &'s dyn Fn(&QueueId, CellId) -> u64,
    /// Returns a cell's home site.
    pub(crate) site_of: &'s dyn Fn(CellId) -> Option<SiteId>,
    /// Cached load samples of all cells for each category of work. Even long queues have few
    /// categories.
    pub(crate) cached_samples: BTreeMap<&'s WorkCategory, Vec<CellLoadSample>>,
}

impl<'s> SelectionContext<'s> {
    /// Describes a waiting conversation in the form that the rule for choosing another cell takes
    /// as input.
    fn agent_query(&self, work: &RoutingCandidate, queued_remotely: bool) -> AgentQuery {
        AgentQuery {
            own_cell: self.local_cell,
            queued: queued_remotely,
            priority: work.remote_priority(),
            max_cost_ms: work.cost_budget_ms,
            waited_ms: work.waited_ms,
        }
    }

    /// Returns a load sample for each candidate cell, adjusted for this cell's pending requests.
    fn load_samples(&mut self, work: &'s RoutingCandidate) -> Vec<CellLoadSample> {
        if !self.cached_samples.contains_key(&work.kind) {
            let cells = self.cells.iter();
            let cached_samples = cells.map(|cell| self.load_sample(*cell, &work.kind)).collect();
            self.cached_samples.insert(&work.kind, cached_samples);
        }
        let queue = &work.kind.queue;
        let cached_samples = self.cached_samples.get(&work.kind).into_iter().flatten();
        let samples = cached_samples.map(|sample| {
            let pending = self.pending.get(&sample.cell).copied().unwrap_or(0);
            // Requests with a lower priority give way, so they are not counted.
            let queued_ahead = || {
                let first = (sample.cell, queue, false, Priority::Urgent);
                let classes = first..=(sample.cell, queue, work.asynchronous, work.priority);
                let queued_ahead = self
                    .queued_remotely
                    .range(classes)
                    .map(|(_, idle_agent_requests)| idle_agent_requests);
                queued_ahead.sum::<usize>() as u32
            };
            CellLoadSample {
                idle: sample.idle.saturating_sub(pending),
                queue: sample
                    .queue
                    .map(|line| RemoteQueueState { own_queued: queued_ahead(), ..line }),
                ..*sample
            }
        });
        samples.collect()
    }

    /// Returns a cell's idle capacity and cost for one category of work, before this cell's pending
    /// requests are subtracted.
    fn load_sample(&self, cell: CellId, kind: &WorkCategory) -> CellLoadSample {
        let report = self.reports.get(&cell);
        let report = report.filter(|report| report.is_fresh(self.now_ms));
        let idle = report.and_then(|report| report.idle.get(kind)).copied();
        let quoted_wait_ms = report.and_then(|report| report.costs_ms.get(kind)).copied();
        let backoff = self.backoffs.get(&(cell, kind.clone()));
        let line = report
            .and_then(|report| report.queues.get(&(kind.queue.clone(), kind.residency.clone())));
        let served =
            line.filter(|line| line.served_from.is_some_and(|from| from <= kind.overflow_level));
        // A cell may have agents at sites other than its home site, so its report takes precedence.
        let has_agents = idle.unwrap_or(0) > 0 || served.is_some();
        let violates_residency = || {
            let home = (self.site_of)(cell);
            home.is_some_and(|home| !kind.residency.allows(&home))
        };
        CellLoadSample {
            cell,
            age_ms: report.map(|report| self.now_ms.saturating_sub(report.at_ms)),
            idle: idle.unwrap_or(0),
            cost_ms: quoted_wait_ms.unwrap_or_else(|| (self.cost_ms)(&kind.queue, cell)),
            backing_off: backoff.is_some_and(|state| state.until_ms > self.now_ms),
            outside_residency: !kind.residency.is_anywhere() && !has_agents && violates_residency(),
            queue: served.map(|line| RemoteQueueState {
                own_queued: 0,
                priority: line.priority,
                waited_ms: line.waited_ms,
            }),
        }
    }
}

fn start(work: &RoutingCandidate, agent_cell: CellId, choice: CellSelection) -> RequestRemoteAgent {
    RequestRemoteAgent {
        conversation: work.conversation,
        agent_cell,
        queued: choice.query.queued,
        selection: Some(Arc::new(choice)),
    }
}

/// Returns the requests to create for idle remote agents, each with the data that the selection was
/// based on.
pub(crate) fn idle_agent_requests(context: &mut SelectionContext<'_>) -> Vec<RequestRemoteAgent> {
    let mut found = Vec::new();
    // Categories for which no idle agent is left. Most conversations in a long queue are skipped
    // this way.
    let mut exhausted = BTreeSet::new();
    for work in context.waiting {
        if exhausted.contains(&work.kind) {
            continue;
        }
        let (query, samples) = (context.agent_query(work, false), context.load_samples(work));
        if let Some(cell) = query.best(&samples) {
            *context.pending.entry(cell).or_default() += 1;
            found.push(start(work, cell, query.selection(samples)));
            continue;
        }
        // A cell that is too expensive for this conversation may be acceptable for a later one with
        // a longer wait.
        let mut skip_reasons = samples.iter().map(|sample| query.skip_reason(sample));
        if skip_reasons.all(|why| why != Some(SkipReason::TooCostly)) {
            exhausted.insert(&work.kind);
        }
    }
    found
}

/// Returns the requests to queue in other cells when no agent is idle anywhere.
///
/// A conversation is queued in a cell if it has waited longer than the head of that cell's queue by
/// more than the routing cost. As a result, agents in all cells serve the longest-waiting customers
/// first.
pub(crate) fn queued_requests(
    context: &mut SelectionContext<'_>,
    started: &[RequestRemoteAgent],
) -> Vec<RequestRemoteAgent> {
    let mut found = Vec::new();
    // Priorities and categories for which no cell is faster. Later conversations have waited no
    // longer, so they can be skipped. Urgent ones are the exception: they use the estimated
    // remaining wait, which grows with queue position.
    let mut exhausted = BTreeSet::new();
    let is_started = |work: &RoutingCandidate| {
        let mut started = started.iter();
        started.any(|start| start.conversation == work.conversation)
    };
    let waiting = context.waiting.iter();
    for work in waiting.filter(|work| !work.queued_remotely && !is_started(work)) {
        if exhausted.contains(&(work.asynchronous, work.priority, &work.kind)) {
            continue;
        }
        let (query, samples) = (context.agent_query(work, true), context.load_samples(work));
        if let Some(cell) = query.best(&samples) {
            let line = (cell, &work.kind.queue, work.asynchronous, work.priority);
            *context.queued_remotely.entry(line).or_default() += 1;
            found.push(start(work, cell, query.selection(samples)));
        } else if work.priority != Priority::Urgent {
            exhausted.insert((work.asynchronous, work.priority, &work.kind));
        }
    }
    found
}

#[cfg(test)]
mod cell_selection_test;
