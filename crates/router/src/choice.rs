//! Decides which cell to request a remote agent from for each waiting conversation.
//!
//! The functions are pure. Conversations are considered in queue order, and a cell never gets more
//! requests for idle agents than it has idle slots. `acd::cell_selection` has the rule that
//! compares cells, `step` schedules the router's other actions, and `run` sends the requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use domain::cell::across::Needs;
use domain::cell::choice::{Against, Ahead, Choice, Sight, Wish};
use domain::cell::command::StartClaim;
use domain::ids::{CellId, ChannelId, ConversationId, QueueId, SiteId};
use domain::plan::{Residency, Urgency};

use crate::widen::Line;

/// Age after which a cell's load report is ignored, in milliseconds.
pub(crate) const FRESH_MS: u64 = 5_000;

/// A category of work that the same agents can serve at the same cost.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kind {
    /// The queue that the work waits in.
    pub queue: QueueId,
    /// The channel that the work arrived on.
    pub channel: ChannelId,
    /// The number of the queue's overflow steps that apply to the work.
    pub widened: u8,
    /// The sites that are allowed to serve the work.
    pub residency: Residency,
}

impl Kind {
    /// Returns the category of work that a remote agent request is for.
    pub(crate) fn of(needs: &Needs) -> Self {
        Self {
            queue: needs.queue.clone(),
            channel: needs.channel.clone(),
            widened: needs.widened,
            residency: needs.residency.clone(),
        }
    }
}

/// A conversation that is waiting for any eligible agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Work {
    pub(crate) conversation: ConversationId,
    pub(crate) kind: Kind,
    /// The conversation's priority.
    pub(crate) urgency: Urgency,
    /// The larger of the time already waited and the estimated wait for a local agent, in
    /// milliseconds. Cells with a higher routing cost are not considered.
    pub(crate) worth_ms: u64,
    /// The time waited so far, including any boost, in milliseconds.
    pub(crate) waited_ms: u64,
    /// True if the conversation is also queued in another cell. A request for an idle agent removes
    /// it from that queue.
    pub(crate) in_line: bool,
}

/// The number of this cell's requests that are queued remotely, by cell, queue and priority.
pub(crate) type LinesJoined<'q> = BTreeMap<(CellId, &'q QueueId, Urgency), usize>;

/// Another cell's report of its idle slots and queues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Report {
    /// When the report arrived, in milliseconds on this node's monotonic clock.
    pub(crate) at_ms: u64,
    pub(crate) idle: BTreeMap<Kind, u32>,
    /// The routing cost of the cheapest idle agent, in milliseconds of waiting. It is only present
    /// if costs vary by agent.
    pub(crate) costs_ms: BTreeMap<Kind, u64>,
    /// The reported state of each queue, by residency restriction.
    pub(crate) lines: BTreeMap<(QueueId, Residency), Line>,
}

impl Report {
    /// Returns the reported state of a queue, preferring the entry for customers without a
    /// residency restriction.
    pub(crate) fn line(&self, queue: &QueueId) -> Option<Line> {
        let from = (queue.clone(), Residency::default());
        let first = self.lines.range(from..).next();
        first.and_then(|((of, _), line)| (of == queue).then_some(*line))
    }

    /// Returns true if the report is recent enough to use.
    pub(crate) fn is_fresh(&self, now_ms: u64) -> bool {
        self.at_ms.saturating_add(FRESH_MS) > now_ms
    }
}

/// Backoff state for a cell that refused requests after reporting idle agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Rest {
    /// The number of consecutive refusals.
    pub(crate) refused: u32,
    /// The monotonic time until which the cell gets no requests, in milliseconds.
    pub(crate) until_ms: u64,
}

/// The inputs for selecting cells in one pass of the router.
pub(crate) struct Seen<'s> {
    /// The local cell, which owns the waiting conversations.
    pub(crate) own: CellId,
    /// All other active cells.
    pub(crate) cells: &'s [CellId],
    /// This node's monotonic time in milliseconds.
    pub(crate) now_ms: u64,
    /// The waiting conversations, in service order.
    pub(crate) waiting: &'s [Work],
    /// The requests that are queued in other cells.
    pub(crate) in_line: LinesJoined<'s>,
    /// The number of pending requests for idle agents, by cell. They are not split by category,
    /// because one agent may be idle for several categories and any request may take that slot.
    pub(crate) asked: BTreeMap<CellId, u32>,
    pub(crate) reports: &'s BTreeMap<CellId, Report>,
    /// Backoff state for each cell and category of work that the cell has refused.
    pub(crate) resting: &'s BTreeMap<(CellId, Kind), Rest>,
    /// Returns the routing cost of serving a queue from a cell, in milliseconds of waiting.
    pub(crate) cost_ms: &'s dyn Fn(&QueueId, CellId) -> u64,
    /// Returns a cell's home site.
    pub(crate) site_of: &'s dyn Fn(CellId) -> Option<SiteId>,
    /// Cached load samples of all cells for each category of work. Even long queues have few
    /// categories.
    pub(crate) told: BTreeMap<&'s Kind, Vec<Sight>>,
}

impl<'s> Seen<'s> {
    /// Builds the agent query for a conversation.
    fn wish(&self, work: &Work, in_line: bool) -> Wish {
        Wish {
            own: self.own,
            in_line,
            urgency: work.urgency,
            worth_ms: work.worth_ms,
            waited_ms: work.waited_ms,
        }
    }

    /// Returns a load sample for each candidate cell, adjusted for this cell's pending requests.
    fn sights(&mut self, work: &'s Work) -> Vec<Sight> {
        if !self.told.contains_key(&work.kind) {
            let cells = self.cells.iter();
            let told = cells.map(|cell| self.sight(*cell, &work.kind)).collect();
            self.told.insert(&work.kind, told);
        }
        let queue = &work.kind.queue;
        let told = self.told.get(&work.kind).into_iter().flatten();
        let sights = told.map(|told| {
            let asked = self.asked.get(&told.cell).copied().unwrap_or(0);
            // Requests with a lower priority give way, so they are not counted.
            let standing = || {
                let until = |urgency| (told.cell, queue, urgency);
                let classes = until(Urgency::Emergency)..=until(work.urgency);
                let standing = self.in_line.range(classes).map(|(_, claims)| claims);
                standing.sum::<usize>() as u32
            };
            Sight {
                idle: told.idle.saturating_sub(asked),
                line: told.line.map(|line| Ahead {
                    standing: standing(),
                    ..line
                }),
                ..*told
            }
        });
        sights.collect()
    }

    /// Returns a cell's load sample for one category of work, before pending requests are
    /// subtracted.
    fn sight(&self, cell: CellId, kind: &Kind) -> Sight {
        let report = self.reports.get(&cell);
        let report = report.filter(|report| report.is_fresh(self.now_ms));
        let idle = report.and_then(|report| report.idle.get(kind)).copied();
        let told_ms = report.and_then(|report| report.costs_ms.get(kind)).copied();
        let rests = self.resting.get(&(cell, kind.clone()));
        let line = report.and_then(|report| {
            report
                .lines
                .get(&(kind.queue.clone(), kind.residency.clone()))
        });
        let served = line.filter(|line| line.served_from.is_some_and(|from| from <= kind.widened));
        // A cell may have agents at sites other than its home site, so its report takes precedence.
        let has_somebody = idle.unwrap_or(0) > 0 || served.is_some();
        let is_outside = || {
            let home = (self.site_of)(cell);
            home.is_some_and(|home| !kind.residency.allows(&home))
        };
        Sight {
            cell,
            age_ms: report.map(|report| self.now_ms.saturating_sub(report.at_ms)),
            idle: idle.unwrap_or(0),
            cost_ms: told_ms.unwrap_or_else(|| (self.cost_ms)(&kind.queue, cell)),
            rests: rests.is_some_and(|rest| rest.until_ms > self.now_ms),
            outside: !kind.residency.is_anywhere() && !has_somebody && is_outside(),
            line: served.map(|line| Ahead {
                standing: 0,
                urgency: line.urgency,
                waited_ms: line.waited_ms,
            }),
        }
    }
}

fn start(work: &Work, agent_cell: CellId, choice: Choice) -> StartClaim {
    StartClaim {
        conversation: work.conversation,
        agent_cell,
        in_line: choice.wish.in_line,
        choice: Some(Arc::new(choice)),
    }
}

/// Returns the requests to create for idle remote agents, each with the data that the selection was
/// based on.
pub(crate) fn claims(seen: &mut Seen<'_>) -> Vec<StartClaim> {
    let mut found = Vec::new();
    // Categories for which no idle agent is left. Most conversations in a long queue are skipped
    // this way.
    let mut dry = BTreeSet::new();
    for work in seen.waiting {
        if dry.contains(&work.kind) {
            continue;
        }
        let (wish, sights) = (seen.wish(work, false), seen.sights(work));
        if let Some(cell) = wish.best(&sights) {
            *seen.asked.entry(cell).or_default() += 1;
            found.push(start(work, cell, wish.choice(sights)));
            continue;
        }
        // A cell that is too expensive for this conversation may be acceptable for a later one with
        // a longer wait.
        let mut against = sights.iter().map(|sight| wish.against(sight));
        if against.all(|why| why != Some(Against::TooDear)) {
            dry.insert(&work.kind);
        }
    }
    found
}

/// Returns the requests to queue in other cells when no agent is idle anywhere.
///
/// A conversation is queued in a cell if it has waited longer than the head of that cell's queue by
/// more than the routing cost. As a result, agents in all cells serve the longest-waiting customers
/// first.
pub(crate) fn claims_in_line(seen: &mut Seen<'_>, started: &[StartClaim]) -> Vec<StartClaim> {
    let mut found = Vec::new();
    // Priorities and categories for which no cell is faster. Later conversations have waited no
    // longer, so they can be skipped. Emergencies are the exception: they use the estimated
    // remaining wait, which grows with queue position.
    let mut dry = BTreeSet::new();
    let is_started = |work: &Work| {
        let mut started = started.iter();
        started.any(|start| start.conversation == work.conversation)
    };
    let waiting = seen.waiting.iter();
    for work in waiting.filter(|work| !work.in_line && !is_started(work)) {
        if dry.contains(&(work.urgency, &work.kind)) {
            continue;
        }
        let (wish, sights) = (seen.wish(work, true), seen.sights(work));
        if let Some(cell) = wish.best(&sights) {
            let line = (cell, &work.kind.queue, work.urgency);
            *seen.in_line.entry(line).or_default() += 1;
            found.push(start(work, cell, wish.choice(sights)));
        } else if work.urgency != Urgency::Emergency {
            dry.insert((work.urgency, &work.kind));
        }
    }
    found
}

#[cfg(test)]
#[path = "choice_test.rs"]
mod tests;
