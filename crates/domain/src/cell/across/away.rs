//! Presence tracking for agents who work on conversations of other cells.
//!
//! While an agent has a reservation, the agent's cell reports their absence. A conversation on hold
//! has no reservation, so the conversation's cell polls for the agent's presence instead, for as
//! long as a change would affect the conversation. It also polls for lost agents who were allowed
//! to keep their conversations. `decide::cross_cell` decides what happens to the conversations.

use std::collections::{BTreeMap, BTreeSet};

use super::Slot;
use crate::cell::command::{AgentAway, LeaseState};
use crate::cell::conversation::Phase;
use crate::cell::state::State;
use crate::cell::transcript::HoldReason;
use crate::ids::{AgentId, CellId, CellTime, LogIndex, OfferId, Session};
use crate::plan::OnAgentLost;

/// Maximum number of agents in one presence query. This exceeds the number of agents on duty at a
/// site.
pub const ASKED_MAX: usize = 1_024;

/// Identifies a remote agent and the session in which they own a conversation of this cell.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AskAgent {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The session in which the agent owns the conversation.
    pub session: Session,
}

impl State {
    /// Returns a presence report for each reserved local agent who is unresponsive, signed out, in
    /// a newer session or off shift, paired with the cell that holds the reservations.
    pub(super) fn away(&self, now: CellTime) -> impl Iterator<Item = (CellId, AgentAway)> {
        let mut told = BTreeMap::<(CellId, AskAgent), Vec<OfferId>>::new();
        for offer in self
            .derived
            .away
            .iter()
            .flat_map(|name| self.slots_of(name))
        {
            if let Some(slot) = self.across.slot(offer)
                && self.is_away(slot)
            {
                let whose = AskAgent {
                    agent: slot.agent.clone(),
                    session: slot.session,
                };
                told.entry((offer.cell, whose)).or_default().push(offer);
            }
        }
        told.into_iter().map(move |((cell, whose), offers)| {
            let away = AgentAway {
                offers,
                ..self.whereabouts(whose, now)
            };
            (cell, away)
        })
    }

    /// Returns the presence report for a local agent. An agent who is present is reported as
    /// `Alive`.
    ///
    /// `now` comes from the leader's clock, because the agent's silence grows even while nothing is
    /// logged.
    pub fn whereabouts(&self, asked: AskAgent, now: CellTime) -> AgentAway {
        let AskAgent { agent, session } = asked;
        let record = self.agents.get(&agent);
        let there = record.filter(|record| record.session == Some(session));
        let silent_since = there.map_or(now, |record| record.silent_since);
        AgentAway {
            state: match there {
                Some(record) if !record.is_off() => record.lease,
                _ => LeaseState::Gone,
            },
            silent_ms: self.meta.leader.elapsed_ms(silent_since, now),
            agent,
            session,
            offers: Vec::new(),
            our_fault: false,
            off_shift: there.is_some_and(|record| record.is_off()),
        }
    }

    /// Returns the IDs of the reservations that other cells hold on an agent.
    pub(crate) fn slots_of(&self, name: &AgentId) -> impl Iterator<Item = OfferId> {
        let index = self.derived.agents.get(name);
        index.into_iter().flat_map(|index| &index.slots).copied()
    }

    /// Returns true if the agent of any of these reservations is absent.
    pub(crate) fn is_away_from(&self, slots: &BTreeSet<OfferId>) -> bool {
        let mut slots = slots.iter().filter_map(|offer| self.across.slot(*offer));
        slots.any(|slot| self.is_away(slot))
    }

    fn is_away(&self, slot: &Slot) -> bool {
        let record = self.agents.get(&slot.agent);
        record.is_none_or(|record| {
            let is_alive = record.lease == LeaseState::Alive && !record.is_off();
            record.session != Some(slot.session) || !is_alive
        })
    }

    /// Returns the remote agents whose presence this cell must poll, grouped by cell.
    ///
    /// These are agents with a conversation on hold that resumes when they return or is requeued
    /// when they leave. Lost agents who kept their conversations are included too, so that a second
    /// loss is reported again.
    pub(super) fn asked_about(&self) -> impl Iterator<Item = (CellId, Vec<AskAgent>)> {
        let mut asked = BTreeMap::<CellId, BTreeSet<AskAgent>>::new();
        let only_tells = self.only_tells_of_lost();
        let guests = self.across.guests.iter();
        let away = guests.filter(|(index, guest)| match guest.claim {
            None => self.waits_for_guest(**index),
            Some(_) => only_tells && self.has_lost_guest(**index),
        });
        for (_, guest) in away {
            asked.entry(guest.cell).or_default().insert(AskAgent {
                agent: guest.agent.clone(),
                session: guest.session,
            });
        }
        let all = asked.into_iter();
        all.map(|(cell, asked)| (cell, asked.into_iter().take(ASKED_MAX).collect()))
    }

    /// Returns true if any queue in a retained routing configuration only notifies when an agent is
    /// lost. Few queues do, so this check usually avoids scanning the agents.
    fn only_tells_of_lost(&self) -> bool {
        let mut queues = self.plans.values().flat_map(|plan| plan.queues.values());
        queues.any(|queue| queue.on_agent_lost == OnAgentLost::Notify)
    }

    /// Returns true if a conversation's owner has already been reported as lost.
    fn has_lost_guest(&self, index: LogIndex) -> bool {
        let found = self.conversations.get(&index);
        found.is_some_and(
            |found| matches!(&found.phase, Phase::Active(active) if active.lost_handled),
        )
    }

    /// Returns true if a conversation on hold is waiting for its remote agent rather than for the
    /// customer.
    ///
    /// Returns false while a request for the agent is pending, because its reply reports the
    /// agent's presence.
    fn waits_for_guest(&self, index: LogIndex) -> bool {
        let Some(found) = self.conversations.get(&index) else {
            return false;
        };
        let Phase::OnHold(hold) = &found.phase else {
            return false;
        };
        let waits = hold.reason == HoldReason::AgentLost || found.is_owed_an_answer();
        waits && !self.is_claimed(index)
    }
}
