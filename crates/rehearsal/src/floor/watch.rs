//! Monitors routing quality during a run: agents who are idle while work waits, and conversations
//! served out of order.
//!
//! It reads only the cell states, after each entry. Customer outcomes are in `metrics`.

use domain::cell::event::OfferMade;
use domain::ids::{ChannelId, ConversationId, QueueId};
use serde::Serialize;

use super::Rules;
use super::cells::Seat;

/// Routing quality statistics collected during a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct Seen {
    /// The number of entries after which a state machine invariant was violated, such as those on
    /// idle agents, ordering, capacity and ownership.
    pub broken_rules: u64,
    /// The number of entries after which an agent was idle while eligible work waited in the same
    /// cell.
    pub idle_beside_own: u64,
    /// The longest time that an agent was idle while one eligible conversation waited in another
    /// cell, in milliseconds.
    pub idle_beside_other_ms_max: u64,
    /// The number of offers made.
    pub offers: u64,
    /// The number of offers made while an older conversation waited in the same queue of another
    /// cell.
    pub overtakes: u64,
    /// The largest age difference among those out-of-order offers, in milliseconds.
    pub overtaken_ms_max: u64,
    /// The fraction of customers who were answered within their 80th-percentile wait estimate.
    pub p80_hit_rate: f64,
}

/// The state of one queue and channel in one cell.
#[derive(Clone, Copy, Default)]
struct Spot {
    /// Whether an eligible agent is idle.
    idle: bool,
    /// The conversation at the head of the queue.
    head: Option<ConversationId>,
    /// When that conversation started waiting while an agent in another cell was idle.
    since_ms: Option<u64>,
}

pub(super) struct Watching {
    kinds: Vec<(QueueId, ChannelId)>,
    /// The state of each queue and channel, indexed by cell and then by position in `kinds`.
    spots: Vec<Vec<Spot>>,
    seen: Seen,
}

impl Watching {
    pub(super) fn new(rules: &Rules) -> Self {
        let queues = rules.plan.queues.keys();
        let kinds = queues.flat_map(|queue| {
            let channels = rules.plan.channels.keys();
            channels.map(|channel| (queue.clone(), channel.clone()))
        });
        let kinds: Vec<_> = kinds.collect();
        Self {
            spots: vec![vec![Spot::default(); kinds.len()]; rules.cells],
            kinds,
            seen: Seen::default(),
        }
    }

    pub(super) fn seen(&self) -> Seen {
        self.seen
    }

    /// Updates the statistics after a cell has applied an entry and finished matching.
    pub(super) fn changed(&mut self, cells: &[Seat], cell: usize, now_ms: u64) {
        let state = cells[cell].cell.state();
        for (at, (queue, channel)) in self.kinds.iter().enumerate() {
            let spot = &mut self.spots[cell][at];
            spot.idle = state.is_idle_for(queue, channel, 0);
            let head = state.line(queue).next();
            if head != spot.head {
                (spot.head, spot.since_ms) = (head, None);
            }
            self.seen.idle_beside_own += u64::from(spot.idle && head.is_some());
        }
        for kind in 0..self.kinds.len() {
            self.compare(kind, now_ms);
        }
    }

    /// Tracks how long each queue's head has waited while an agent in another cell was idle.
    fn compare(&mut self, kind: usize, now_ms: u64) {
        let idle = self.spots.iter().filter(|spots| spots[kind].idle).count();
        for cell in &mut self.spots {
            let spot = &mut cell[kind];
            let elsewhere = idle > usize::from(spot.idle);
            let since_ms = spot.since_ms.unwrap_or(now_ms);
            let longest = &mut self.seen.idle_beside_other_ms_max;
            if spot.since_ms.is_some() {
                *longest = (*longest).max(now_ms - since_ms);
            }
            spot.since_ms = (elsewhere && spot.head.is_some()).then_some(since_ms);
        }
    }

    /// Records an offer and checks whether it overtook the head of the same queue in another cell.
    pub(super) fn offered(&mut self, cells: &[Seat], made: &OfferMade) {
        self.seen.offers += 1;
        let own = cells[super::cells::place(made.conversation.cell)]
            .cell
            .state();
        let Some(own) = own.conversation(made.conversation) else {
            return;
        };
        let heads = cells.iter().filter_map(|seat| {
            let state = seat.cell.state();
            let head = state.conversation(state.line(&made.queue).next()?)?;
            Some(own.aged_from.since_ms(head.aged_from))
        });
        let older_ms = heads.max().unwrap_or(0);
        if older_ms > 0 {
            self.seen.overtakes += 1;
            self.seen.overtaken_ms_max = self.seen.overtaken_ms_max.max(older_ms);
        }
    }
}
