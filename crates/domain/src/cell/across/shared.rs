//! Reconciles the work that two cells share, and handles agents whose cell is unreachable.
//!
//! While both cells agree, reconciliation produces no commands, however late a reply arrives. If
//! one cell has lost part of its log, the other ends the affected work with the commands that would
//! normally end it. The `router` crate sends the queries and tracks how long a cell has been
//! unreachable.

use std::collections::BTreeMap;

use super::{AskAgent, Needs, Slot, SlotEnd, SlotsFor, Stage};
use crate::cell::command::{AgentAway, Command, LeaseState, Settle};
use crate::cell::conversation::{Conversation, Phase};
use crate::cell::state::State;
use crate::cell::transcript::{Author, HoldReason};
use crate::ids::{AgentId, CellId, CellTime, OfferId};

/// The work that a cell shares with one other cell, as request numbers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct InCommon {
    /// This cell's requests that have a reservation, grouped by the reserved remote agent.
    pub claims: BTreeMap<AskAgent, Vec<u64>>,
    /// The other cell's requests that have a reservation here or wait in a queue here.
    pub slots: Vec<u64>,
}

/// The part of a `SharedWork` list that the other cell has no record of.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Unknown {
    /// Requests for which the other cell has no reservation on the given agent.
    pub claims: Vec<u64>,
    /// Reservations and queued requests for which the other cell has no open request.
    pub slots: Vec<u64>,
}

impl InCommon {
    /// Returns true if there is nothing to reconcile.
    pub fn is_empty(&self) -> bool {
        self.claims.is_empty() && self.slots.is_empty()
    }
}

impl SlotsFor {
    /// Returns the lowest number among the other cell's reservations and queued requests.
    pub(crate) fn first_held(&self) -> Option<u64> {
        let taken = self.live.keys().next();
        taken
            .into_iter()
            .chain(self.in_line.keys().next())
            .min()
            .copied()
    }
}

impl Slot {
    /// Returns true if the reservation was made for these criteria. The request number alone is not
    /// enough, because a cell that lost part of its log reuses numbers.
    pub(super) fn is_for(&self, needs: &Needs) -> bool {
        (self.conversation, &self.channel) == (needs.conversation, &needs.channel)
    }
}

impl State {
    /// Returns the work that this cell shares with `other`.
    pub fn in_common_with(&self, other: CellId) -> InCommon {
        let slots = self.across.slots.get(&other).into_iter();
        let slots = slots.flat_map(|of_cell| of_cell.live.keys().chain(of_cell.in_line.keys()));
        InCommon {
            claims: self.held_on(other),
            slots: slots.copied().collect(),
        }
    }

    /// Returns the part of another cell's shared work that this cell has no record of.
    ///
    /// A stale state would report recent work as unknown, so call this only on a leader that a
    /// quorum has just confirmed.
    pub fn unknown_of(&self, asking: CellId, asked: &InCommon) -> Unknown {
        let slots = self.across.slots.get(&asking);
        let claims = self.across.claims.get(&asking);
        let has_slot = |whose: &AskAgent, n: u64| {
            let slot = slots.and_then(|of_cell| of_cell.live.get(&n));
            slot.is_some_and(|slot| (&slot.agent, slot.session) == (&whose.agent, whose.session))
        };
        let has_claim = |n: u64| claims.is_some_and(|of_cell| of_cell.live.contains_key(&n));
        let held = asked.claims.iter();
        let held = held.flat_map(|(whose, held)| held.iter().map(move |n| (whose, *n)));
        let slots = asked.slots.iter().copied();
        Unknown {
            claims: held
                .filter(|(whose, n)| !has_slot(whose, *n))
                .map(|(_, n)| n)
                .collect(),
            slots: slots.filter(|n| !has_claim(*n)).collect(),
        }
    }

    /// Returns the commands that end work that `other` has no record of. Conversations whose remote
    /// agent has no reservation are requeued, and reservations without a request are released.
    pub fn due_without(&self, other: CellId, unknown: &Unknown) -> Vec<Command> {
        let ours = self.meta.cell;
        let InCommon { claims, slots } = self.in_common_with(other);
        let lost = claims.into_iter().filter_map(|(whose, mut held)| {
            held.retain(|n| unknown.claims.contains(n));
            let offers = numbered((ours, other), &held);
            // An agent who lost no reservation also keeps their conversations on hold.
            (!offers.is_empty()).then(|| self.has_left(&whose.agent, whose.session, offers))?
        });
        let freed = slots.into_iter().filter(|n| unknown.slots.contains(n));
        let freed: Vec<u64> = freed.collect();
        let freed = numbered((other, ours), &freed).into_iter().map(|offer| {
            let end = SlotEnd::Released;
            Command::Settle(Settle { offer, end })
        });
        lost.chain(freed).collect()
    }

    /// Returns true if this cell must poll the presence of any agent of `other`, for example for a
    /// conversation on hold.
    pub fn waits_for(&self, other: CellId) -> bool {
        !self.kept_on(other).is_empty()
    }

    /// Returns the agents of `other` whose presence this cell must poll.
    fn kept_on(&self, other: CellId) -> Vec<AskAgent> {
        let mut kept = self.asked_about();
        let of_cell = kept.find(|(cell, _)| *cell == other);
        of_cell.map(|(_, whose)| whose).unwrap_or_default()
    }

    /// Returns the commands that mark the agents of an unreachable cell as lost, since that cell
    /// cannot report it.
    ///
    /// An agent's silence is measured from the last contact with their cell, or from their last
    /// accept, message or hold here if that is later. Each queue's normal timeout applies, and the
    /// loss is not counted against the agent or their site.
    pub fn due_with_silent(
        &self,
        silent: CellId,
        heard_at: CellTime,
        now: CellTime,
    ) -> Vec<Command> {
        let mut work = self.held_on(silent);
        for whose in self.kept_on(silent) {
            work.entry(whose).or_default();
        }
        let lost = work.into_iter().map(|(whose, held)| {
            let since = heard_at.max(self.guest_acted_at(&whose));
            AgentAway {
                agent: whose.agent,
                session: whose.session,
                offers: numbered((self.meta.cell, silent), &held),
                state: LeaseState::Lost,
                silent_ms: self.meta.leader.elapsed_ms(since, now),
                our_fault: false,
                off_shift: false,
            }
        });
        let lost = lost.filter(|away| self.away_matters(away));
        lost.map(Command::AgentAway).collect()
    }

    /// Returns the time of a remote agent's last action in this cell within the given session.
    fn guest_acted_at(&self, whose: &AskAgent) -> CellTime {
        let index = self.derived.agents.get(&whose.agent).into_iter();
        let has = index.flat_map(|found| &found.conversations);
        let of_login = has.filter(|index| {
            let guest = self.guest(**index);
            guest.is_some_and(|guest| guest.session == whose.session)
        });
        let found = of_login.filter_map(|index| self.conversations.get(index));
        let acted_at = found.map(|found| acted_at(found, &whose.agent)).max();
        acted_at.unwrap_or_default()
    }

    /// Returns the numbers of the requests that have a reservation in `other`, grouped by agent.
    fn held_on(&self, other: CellId) -> BTreeMap<AskAgent, Vec<u64>> {
        let mut by_guest = BTreeMap::<AskAgent, Vec<u64>>::new();
        let claims = self.across.claims.get(&other).into_iter();
        let live = claims.flat_map(|of_cell| &of_cell.live);
        for (n, claim) in live.filter(|(_, claim)| claim.stage == Stage::Held) {
            if let Some(guest) = self.guest(claim.conversation) {
                let whose = AskAgent {
                    agent: guest.agent.clone(),
                    session: guest.session,
                };
                by_guest.entry(whose).or_default().push(*n);
            }
        }
        by_guest
    }
}

/// Builds the IDs of one cell's requests to another from their numbers.
fn numbered((cell, agent_cell): (CellId, CellId), numbers: &[u64]) -> Vec<OfferId> {
    let offer = |n: &u64| OfferId {
        cell,
        agent_cell,
        n: *n,
    };
    numbers.iter().map(offer).collect()
}

/// Returns the last time that an agent accepted a conversation, put it on hold or wrote in it.
fn acted_at(conversation: &Conversation, agent: &AgentId) -> CellTime {
    let taken_at = match &conversation.phase {
        Phase::Active(active) => active.since,
        Phase::OnHold(hold) if hold.reason == HoldReason::ByAgent => hold.since,
        _ => CellTime(0),
    };
    let by = Author::Agent(agent.clone());
    let mut newest_first = conversation.items.iter().rev();
    let wrote = newest_first.find(|item| item.message().is_some_and(|said| said.author == by));
    wrote.map_or(taken_at, |item| item.at.max(taken_at))
}
