//! The shadow state: what the invariant checker remembers about a cell between entries.
//!
//! It is built from events and the records that they affect, never from the state machine's
//! indexes, so that it exposes bugs in those indexes. Its size is proportional to the number of
//! conversations and independent of the log length. Data that only one invariant needs is kept in
//! that invariant's file.

use std::collections::{BTreeMap, BTreeSet};

use super::leaders::Leaders;
use super::plain::{self, Work};
use crate::cell::across::Slot;
use crate::cell::conversation::{Conversation, Held, Phase};
use crate::cell::event::Event;
use crate::cell::state::State;
use crate::ids::{
    AgentId, CellTime, ChannelId, ConversationId, LogIndex, OfferId, OwnerEpoch, QueueId,
};

/// The sort key of a queue position: priority, boosted arrival time and log index.
pub(super) type Place = (u8, i128, LogIndex);

/// Capacity that a conversation uses: the agent, the channel and the number of units.
pub(super) type Taken = (AgentId, ChannelId, u32);

/// The checker's copy of one conversation's relevant fields.
pub(super) struct Seen {
    pub(super) epoch: OwnerEpoch,
    pub(super) owner: Option<AgentId>,
    pub(super) items: usize,
    pub(super) queue: QueueId,
    pub(super) rank: i64,
    pub(super) waiting: bool,
    /// The queue position, if the conversation can be offered to any agent.
    pub(super) place: Option<Place>,
    pub(super) taken: Vec<Taken>,
    /// The open offers, each with the owner epoch that it carries.
    pub(super) offers: Vec<Open>,
    /// When the offers were made, and their timeout in milliseconds.
    pub(super) offered: Option<(CellTime, u64)>,
    pub(super) aged_from: CellTime,
}

/// An open offer: its ID, its agent and the owner epoch that it carries.
pub(super) type Open = (OfferId, AgentId, OwnerEpoch);

fn place_of(found: &Conversation) -> Option<Place> {
    let offerable = match &found.phase {
        Phase::Queued(waiting) => waiting.held == Held::No && found.quarantined.is_none(),
        _ => false,
    };
    offerable.then(|| plain::place(found))
}

fn taken_of(found: &Conversation, phase: &Phase) -> Vec<Taken> {
    let taken = phase.taken();
    let taken = taken.map(|(agent, units)| (agent.clone(), found.channel.clone(), units));
    taken.collect()
}

impl Seen {
    fn of(found: &Conversation) -> Self {
        let open = match &found.phase {
            Phase::Offered(offer) => Some(offer),
            _ => None,
        };
        let offers = open.iter().flat_map(|open| &open.to);
        let offers = offers.map(|offer| (offer.id, offer.agent.clone(), found.owner_epoch));
        Self {
            epoch: found.owner_epoch,
            owner: found.phase.owner().cloned(),
            items: found.items.len(),
            queue: found.queue.clone(),
            rank: found.rank(),
            waiting: found.is_waiting(),
            place: place_of(found),
            taken: taken_of(found, &found.phase),
            offers: offers.collect(),
            offered: open.map(|offer| (offer.made_at, offer.period_ms)),
            aged_from: found.aged_from,
        }
    }
}

/// The checker's independent model of a cell.
pub(super) struct Known {
    seen: BTreeMap<LogIndex, Seen>,
    /// The conversations that can be offered to any agent, in service order.
    pub(super) line: BTreeSet<Place>,
    work: BTreeMap<AgentId, BTreeMap<LogIndex, (ChannelId, u32)>>,
    /// The agent of each conversation on hold. The next field is the reverse index.
    on_hold: BTreeMap<LogIndex, AgentId>,
    kept: BTreeMap<AgentId, BTreeSet<LogIndex>>,
    /// The agent of each reservation held for another cell.
    slots: BTreeMap<OfferId, AgentId>,
    /// The reservations of each agent, with their channel and units.
    slot_work: BTreeMap<AgentId, BTreeMap<OfferId, (ChannelId, u32)>>,
    /// The cell time after the last processed entry.
    pub(super) now: CellTime,
    /// The history of leader changes.
    pub(super) leaders: Leaders,
}

impl Known {
    /// Builds the shadow state from a cell state.
    pub(super) fn of(state: &State) -> Self {
        let mut known = Self {
            seen: BTreeMap::new(),
            line: BTreeSet::new(),
            work: BTreeMap::new(),
            on_hold: BTreeMap::new(),
            kept: BTreeMap::new(),
            slots: BTreeMap::new(),
            slot_work: BTreeMap::new(),
            now: state.now(),
            leaders: Leaders::of(state),
        };
        for found in state.conversations() {
            known.put(found);
        }
        for (offer, slot) in state.across.all_slots(state.meta.cell) {
            known.take_slot(offer, slot);
        }
        known
    }

    /// Returns the shadow copy of a conversation.
    pub(super) fn seen(&self, index: LogIndex) -> Option<&Seen> {
        self.seen.get(&index)
    }

    /// Returns the capacity that an agent has in use, including reservations for other cells.
    pub(super) fn held(&self, agent: &AgentId) -> Work {
        let held = self.work.get(agent).into_iter().flat_map(BTreeMap::values);
        let slots = self.slot_work.get(agent).into_iter();
        held.chain(slots.flat_map(BTreeMap::values))
            .cloned()
            .collect()
    }

    /// Returns the agent of a reservation held for another cell.
    pub(super) fn slot(&self, offer: OfferId) -> Option<&AgentId> {
        self.slots.get(&offer)
    }

    /// Returns the conversations that use an agent's capacity or that the agent has on hold.
    pub(super) fn work_of(&self, agent: &AgentId) -> impl Iterator<Item = LogIndex> {
        let work = self.work.get(agent).into_iter();
        let kept = self.kept.get(agent).into_iter();
        work.flat_map(|work| work.keys().copied())
            .chain(kept.flat_map(|kept| kept.iter().copied()))
    }

    /// Updates the on-hold indexes for a conversation that enters `phase`.
    fn hold(&mut self, index: LogIndex, phase: &Phase) {
        if let Some(before) = self.on_hold.remove(&index)
            && let Some(kept) = self.kept.get_mut(&before)
        {
            kept.remove(&index);
        }
        if let Phase::OnHold(hold) = phase {
            self.on_hold.insert(index, hold.agent.clone());
            let kept = self.kept.entry(hold.agent.clone()).or_default();
            kept.insert(index);
        }
    }

    /// Stores a shadow copy of the conversation's current record.
    pub(super) fn put(&mut self, found: &Conversation) {
        let (index, seen) = (found.id.index, Seen::of(found));
        self.stand(index, seen.place, seen.taken.clone());
        self.hold(index, &found.phase);
        self.seen.insert(index, seen);
    }

    /// Updates a conversation's queue position and the capacity that it uses.
    fn stand(&mut self, index: LogIndex, place: Option<Place>, taken: Vec<Taken>) {
        if let Some(seen) = self.seen.get_mut(&index) {
            if let Some(old) = seen.place.take() {
                self.line.remove(&old);
            }
            for (agent, ..) in std::mem::take(&mut seen.taken) {
                if let Some(work) = self.work.get_mut(&agent) {
                    work.remove(&index);
                }
            }
            seen.place = place;
            seen.taken = taken.clone();
        }
        self.line.extend(place);
        for (agent, channel, units) in taken {
            let work = self.work.entry(agent).or_default();
            work.insert(index, (channel, units));
        }
    }

    /// Applies one event, so that the next event is checked against the state at that point.
    pub(super) fn follow(&mut self, state: &State, event: &Event) {
        match event {
            Event::LeaderStarted { .. } => self.leaders.follow(event, self.now),
            Event::Opened { conversation } => self.put(conversation),
            Event::OfferMade(made) => {
                let now = self.now;
                if let Some(seen) = self.seen.get_mut(&made.conversation.index) {
                    let open = (made.offer, made.agent.clone(), made.owner_epoch);
                    seen.offers.push(open);
                    seen.offered = Some((now, made.expires_at.since_ms(now)));
                }
            }
            Event::OfferEnded {
                conversation,
                offer,
                ..
            } => {
                if let Some(seen) = self.seen.get_mut(&conversation.index) {
                    seen.offers.retain(|(open, ..)| open != offer);
                }
            }
            Event::PhaseChanged {
                conversation,
                phase,
                ..
            } => self.phase_changed(state, *conversation, phase),
            Event::SlotAnswered {
                offer,
                slot: Some(slot),
                ..
            } => self.take_slot(*offer, slot),
            Event::SlotFreed { offer, .. } => self.free_slot(*offer),
            // A change of priority or boost changes the queue position.
            Event::Described { conversation } => {
                let index = conversation.id.index;
                let stands = self.seen(index).is_some_and(|seen| seen.place.is_some());
                if let Some(found) = state.conversation(conversation.id).filter(|_| stands) {
                    self.stand(index, Some(plain::place(found)), Vec::new());
                }
            }
            // A quarantined conversation is in no queue for the rest of the entry.
            Event::Quarantined { conversation, .. } => {
                self.stand(conversation.index, None, Vec::new());
            }
            _ => {}
        }
    }

    fn take_slot(&mut self, offer: OfferId, slot: &Slot) {
        self.free_slot(offer);
        self.slots.insert(offer, slot.agent.clone());
        let work = self.slot_work.entry(slot.agent.clone()).or_default();
        work.insert(offer, (slot.channel.clone(), slot.units));
    }

    fn free_slot(&mut self, offer: OfferId) {
        let holder = self.slots.remove(&offer);
        if let Some(work) = holder.and_then(|agent| self.slot_work.get_mut(&agent)) {
            work.remove(&offer);
        }
    }

    fn phase_changed(&mut self, state: &State, id: ConversationId, phase: &Phase) {
        let Some(found) = state.conversation(id) else {
            return;
        };
        // The fields that determine the position are final before matching reads the queue, so the
        // record after the entry can be used.
        let place = match phase {
            Phase::Queued(waiting) if waiting.held == Held::No => {
                found.quarantined.is_none().then(|| plain::place(found))
            }
            _ => None,
        };
        self.stand(id.index, place, taken_of(found, phase));
        self.hold(id.index, phase);
    }

    /// Drops conversations that are no longer in the state.
    pub(super) fn prune(&mut self, state: &State) {
        let gone = |index: &LogIndex| state.conversations.get(index).is_none();
        let gone: Vec<LogIndex> = self.seen.keys().copied().filter(gone).collect();
        for index in gone {
            self.stand(index, None, Vec::new());
            self.seen.remove(&index);
        }
    }
}
