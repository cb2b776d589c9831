//! Monitors routing quality during a run: agents who are idle while work waits, and conversations
//! served out of order.
//!
//! It reads only the cell states, after each entry. Customer outcomes are in `metrics`.

use acd::event::OfferMade;
use serde::Serialize;
use types::ids::{ChannelId, ConversationId, QueueId};

use super::SimulationConfig;
use super::cells::SimulatedCell;

/// Routing quality statistics collected during a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct RoutingStats {
    /// The number of log entries that left a state machine invariant violated, such as those on
    /// idle agents, ordering, capacity and ownership.
    pub broken_rules: u64,
    /// The number of log entries that left an agent idle while eligible work waited in the same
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
    /// Among offers that overtook an older conversation in another cell, the largest difference in
    /// waiting time, in milliseconds.
    pub overtaken_ms_max: u64,
    /// The fraction of customers who were answered within their 80th-percentile wait estimate.
    pub p80_hit_rate: f64,
}

/// The state of one queue and channel in one cell.
#[derive(Clone, Copy, Default)]
struct QueueObservation {
    /// Whether an eligible agent is idle.
    idle: bool,
    /// The conversation at the head of the queue.
    head: Option<ConversationId>,
    /// Since when the head of the queue has been waiting while an agent in another cell was idle.
    since_ms: Option<u64>,
}

pub(super) struct RoutingMonitor {
    kinds: Vec<(QueueId, ChannelId)>,
    /// The state of each queue and channel, indexed by cell and then by position in `kinds`.
    observations: Vec<Vec<QueueObservation>>,
    stats: RoutingStats,
}

impl RoutingMonitor {
    pub(super) fn new(config: &SimulationConfig) -> Self {
        let queues = config.routing_config.queues.keys();
        let kinds = queues.flat_map(|queue| {
            let channels = config.routing_config.channels.keys();
            channels.map(|channel| (queue.clone(), channel.clone()))
        });
        let kinds: Vec<_> = kinds.collect();
        Self {
            observations: vec![vec![QueueObservation::default(); kinds.len()]; config.cells],
            kinds,
            stats: RoutingStats::default(),
        }
    }

    pub(super) fn stats(&self) -> RoutingStats {
        self.stats
    }

    /// Updates the statistics after a cell has applied an entry and finished matching.
    pub(super) fn on_cell_changed(&mut self, cells: &[SimulatedCell], cell: usize, now_ms: u64) {
        let state = cells[cell].cell.state();
        for (at, (queue, channel)) in self.kinds.iter().enumerate() {
            let observation = &mut self.observations[cell][at];
            observation.idle = state.is_idle_for(queue, channel, 0);
            let head = state.queued_conversations(queue).next();
            if head != observation.head {
                (observation.head, observation.since_ms) = (head, None);
            }
            self.stats.idle_beside_own += u64::from(observation.idle && head.is_some());
        }
        for kind in 0..self.kinds.len() {
            self.track_remote_idle(kind, now_ms);
        }
    }

    /// Tracks how long each queue's head has waited while an agent in another cell was idle.
    fn track_remote_idle(&mut self, kind: usize, now_ms: u64) {
        let idle = self.observations.iter().filter(|observations| observations[kind].idle).count();
        for cell in &mut self.observations {
            let observation = &mut cell[kind];
            let idle_elsewhere = idle > usize::from(observation.idle);
            let since_ms = observation.since_ms.unwrap_or(now_ms);
            let longest = &mut self.stats.idle_beside_other_ms_max;
            if observation.since_ms.is_some() {
                *longest = (*longest).max(now_ms - since_ms);
            }
            observation.since_ms =
                (idle_elsewhere && observation.head.is_some()).then_some(since_ms);
        }
    }

    /// Records an offer and checks whether it overtook the head of the same queue in another cell.
    pub(super) fn on_offer(&mut self, cells: &[SimulatedCell], made: &OfferMade) {
        self.stats.offers += 1;
        let own = cells[super::cells::cell_index(made.conversation.cell)].cell.state();
        let Some(own) = own.conversation(made.conversation) else {
            return;
        };
        let heads = cells.iter().filter_map(|cell_entry| {
            let state = cell_entry.cell.state();
            let head = state.conversation(state.queued_conversations(&made.queue).next()?)?;
            Some(own.first_queued_at.since_ms(head.first_queued_at))
        });
        let older_ms = heads.max().unwrap_or(0);
        if older_ms > 0 {
            self.stats.overtakes += 1;
            self.stats.overtaken_ms_max = self.stats.overtaken_ms_max.max(older_ms);
        }
    }
}
