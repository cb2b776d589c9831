//! Measures the order and the delay of offers, across all cells.
//!
//! The monitor keeps one queue of its own, in simulated time, so it shares neither the cells' clocks
//! nor their ordering code. Customer outcomes are in `metrics`.

use std::collections::{BTreeMap, BTreeSet};

use acd::conversation::{Conversation, Exclusivity, Phase};
use acd::event::{Event, OfferMade};
use types::ids::{ChannelId, ConversationId, QueueId};
use types::routing_config::{Priority, RoutingConfig};

use super::cells::{SimulatedCell, cell_index};

/// How long a conversation must have waited for an offer to count as passing it, in milliseconds.
const KNOWN_AFTER_MS: u64 = 2_000;

/// What the monitor has measured in a run.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RoutingStats {
    /// The number of log entries in all cells.
    pub entries: u64,
    /// The number of entries that left a state machine invariant violated, if they were checked.
    pub broken_rules: u64,
    /// The number of offers made.
    pub offers: u64,
    /// The number of offers that passed a better-ranked conversation of the same channel, which had
    /// waited two seconds and which the agent could have served. A conversation for which an agent is
    /// already reserved cannot be passed.
    pub offers_out_of_order: u64,
    /// The milliseconds from arrival to the committed offer, for each conversation that arrived while
    /// there was a free slot for it and for all others in its queue.
    pub offer_delays_ms: Vec<u64>,
    /// The fraction of customers who were answered within their 80th-percentile wait estimate, or
    /// `None` if few were given one.
    pub p80_hit_rate: Option<f64>,
}

/// The order in which one queue would serve conversations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    priority: Priority,
    due_wall_ms: Option<u64>,
    arrived_ms: u64,
}

/// A conversation that has had no offer yet.
struct Waiter {
    rank: Rank,
    /// Whether a slot was free for it when it arrived.
    had_slot: bool,
}

type Line = BTreeSet<(Rank, ConversationId)>;

#[derive(Default)]
pub(super) struct RoutingMonitor {
    waiters: BTreeMap<ConversationId, Waiter>,
    /// The waiters that have no reserved agent, by channel and queue.
    lines: BTreeMap<(ChannelId, QueueId), Line>,
    pub(super) stats: RoutingStats,
}

/// When an entry was proposed and committed, in simulated milliseconds.
#[derive(Debug, Clone, Copy)]
pub(super) struct EntryTimes {
    pub(super) proposed_ms: u64,
    pub(super) committed_ms: u64,
}

impl RoutingMonitor {
    /// Follows the events of an entry that one of the cells has just applied.
    pub(super) fn on_entry(
        &mut self,
        cells: &[SimulatedCell],
        config: &RoutingConfig,
        events: &[Event],
        times: EntryTimes,
    ) {
        self.stats.entries += 1;
        let find = |id: ConversationId| cells[cell_index(id.cell)].cell.state().conversation(id);
        for event in events {
            let id = match event {
                Event::Opened { conversation } => conversation.id,
                Event::PhaseChanged { conversation, .. } => *conversation,
                Event::OfferMade(made) => made.conversation,
                Event::ReservationAnswered { reservation: Some(slot), .. } => slot.conversation,
                _ => continue,
            };
            let Some(found) = find(id) else {
                continue;
            };
            match event {
                Event::Opened { conversation } if is_offerable(&conversation.phase) => {
                    self.on_arrival(cells, found, times);
                }
                Event::PhaseChanged { phase, .. } if is_offerable(phase) => {
                    self.on_arrival(cells, found, times);
                }
                Event::PhaseChanged { .. } => {
                    self.leave_line(found);
                    self.waiters.remove(&id);
                }
                Event::OfferMade(made) => self.on_offer(config, found, made, times),
                _ => self.leave_line(found),
            }
        }
    }

    fn on_arrival(&mut self, cells: &[SimulatedCell], found: &Conversation, times: EntryTimes) {
        if self.waiters.contains_key(&found.id) {
            return;
        }
        let rank = Rank {
            priority: found.priority,
            due_wall_ms: found.routing.due_wall_ms,
            arrived_ms: times.proposed_ms,
        };
        let line = self.lines.entry((found.channel.clone(), found.queue.clone())).or_default();
        let states = cells.iter().map(|cell| cell.cell.state());
        let free: u32 = states.map(|state| state.idle_slots(&found.queue, &found.channel, 0)).sum();
        let had_slot = !found.is_waiting() || free as usize > line.len();
        line.insert((rank, found.id));
        self.waiters.insert(found.id, Waiter { rank, had_slot });
    }

    fn leave_line(&mut self, found: &Conversation) {
        let line = self.lines.get_mut(&(found.channel.clone(), found.queue.clone()));
        if let Some((line, waiter)) = line.zip(self.waiters.get(&found.id)) {
            line.remove(&(waiter.rank, found.id));
        }
    }

    fn on_offer(
        &mut self,
        config: &RoutingConfig,
        found: &Conversation,
        made: &OfferMade,
        times: EntryTimes,
    ) {
        let Some((waiter, profile)) =
            self.waiters.get(&found.id).zip(config.agents.get(&made.agent))
        else {
            return;
        };
        let is_passed = self.lines.iter().any(|((channel, queue), line)| {
            let rules = config.queues.get(queue);
            let mut ahead = line.iter().take_while(|(rank, _)| *rank < waiter.rank);
            *channel == found.channel
                && rules.is_some_and(|rules| rules.is_eligible(profile))
                && ahead.any(|(rank, _)| rank.arrived_ms + KNOWN_AFTER_MS <= times.committed_ms)
        });
        self.stats.offers += 1;
        self.stats.offers_out_of_order += u64::from(is_passed);
        if waiter.had_slot {
            self.stats.offer_delays_ms.push(times.committed_ms - waiter.rank.arrived_ms);
        }
    }
}

fn is_offerable(phase: &Phase) -> bool {
    let Phase::Queued(waiting) = phase else {
        return false;
    };
    waiting.exclusivity == Exclusivity::No
}
