//! Agents who are away from work of other cells.
//! Promise: whoever holds units is told of by the agent's cell; whoever keeps work on hold takes none, and is asked about
//! by the conversation's cell, for as long as coming or going would change something. So is who was lost and has the work still.
//! Not here: what becomes of the work (`decide::across`).

use std::collections::{BTreeMap, BTreeSet};

use super::Slot;
use crate::cell::command::{AgentAway, LeaseState};
use crate::cell::conversation::Phase;
use crate::cell::state::State;
use crate::cell::transcript::HoldReason;
use crate::ids::{AgentId, CellId, CellTime, LogIndex, OfferId, Session};
use crate::plan::OnAgentLost;

/// Agents whom one question names: more than a site has at work.
pub const ASKED_MAX: usize = 1_024;

/// An agent of another cell for whom work is on hold, or who keeps it though lost.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AskAgent {
    /// Who.
    pub agent: AgentId,
    /// The login with which the agent has the work.
    pub session: Session,
}

impl State {
    /// Agents of this cell who hold slots of others and are silent, logged out, logged in anew or off their shift, for each
    /// of those cells.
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

    /// What this cell has to say of one of its agents; one who is there is alive. Silence lasts while nothing is logged, so the
    /// time is that of the leader's clock.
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

    /// The slots that other cells hold of an agent.
    pub(crate) fn slots_of(&self, name: &AgentId) -> impl Iterator<Item = OfferId> {
        let index = self.derived.agents.get(name);
        index.into_iter().flat_map(|index| &index.slots).copied()
    }

    /// Whether an agent is away from any of these slots.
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

    /// Agents of other cells for whom work is on hold that goes on when they come back, or goes to others when they leave; and
    /// those who have kept their work though they were lost, which is told of again when they are lost another time.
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

    /// Whether a queue only tells of lost agents, by a plan that conversations may name. Few do, and then nobody is looked at.
    fn only_tells_of_lost(&self) -> bool {
        let mut queues = self.plans.values().flat_map(|plan| plan.queues.values());
        queues.any(|queue| queue.on_agent_lost == OnAgentLost::Notify)
    }

    /// Whether somebody was told that the owner is lost.
    fn has_lost_guest(&self, index: LogIndex) -> bool {
        let found = self.conversations.get(&index);
        found.is_some_and(
            |found| matches!(&found.phase, Phase::Active(active) if active.lost_handled),
        )
    }

    /// Whether a conversation on hold is not the customer's to go on with. One for which the agent's units are asked for hears
    /// of the agent by the answer.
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
