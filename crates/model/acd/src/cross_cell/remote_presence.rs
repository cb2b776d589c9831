//! Presence tracking for agents who work on conversations of other cells.
//!
//! While an agent has a reservation, the agent's cell reports their absence. A conversation on hold
//! has no reservation, so the conversation's cell polls for the agent's presence instead, for as
//! long as a change would affect the conversation. It also polls for lost agents who were allowed
//! to keep their conversations. `decide::cross_cell` decides what happens to the conversations.

use std::collections::{BTreeMap, BTreeSet};

use types::ids::{AgentId, CellId, CellTime, LogIndex, OfferId, Session};
use types::routing_config::OnAgentLost;

use super::Reservation;
use crate::command::{AgentStatus, LeaseState, RemoteAgentPresence};
use crate::conversation::Phase;
use crate::conversation::transcript::HoldReason;
use crate::state::State;

/// Maximum number of agents in one presence query. This exceeds the number of agents on duty at a
/// site.
pub const PRESENCE_QUERY_MAX: usize = 1_024;

/// Identifies a remote agent and the session in which they own a conversation of this cell.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemoteAgentSession {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The session in which the agent owns the conversation.
    pub session: Session,
}

impl State {
    /// Returns a presence report for each reserved local agent who is unresponsive, signed out, in
    /// a newer session or off shift, paired with the cell that holds the reservations.
    ///
    /// An agent who is present but may no longer be offered a conversation is reported as
    /// `Suspect` for it, which rescinds an open offer and leaves accepted work alone.
    pub(super) fn absence_reports(
        &self,
        now: CellTime,
    ) -> impl Iterator<Item = (CellId, RemoteAgentPresence)> {
        let mut by_session = BTreeMap::<(CellId, RemoteAgentSession), Vec<OfferId>>::new();
        for offer in self.indexes.absent_agents.iter().flat_map(|name| self.reservations_of(name)) {
            if let Some(slot) = self.cross_cell.reservation(offer)
                && self.is_agent_absent(slot)
            {
                let agent_session =
                    RemoteAgentSession { agent: slot.agent.clone(), session: slot.session };
                by_session.entry((offer.cell, agent_session)).or_default().push(offer);
            }
        }
        by_session.into_iter().map(move |((cell, agent_session), offers)| {
            let mut away =
                RemoteAgentPresence { offers, ..self.presence_report(agent_session, now) };
            if away.state == LeaseState::Alive {
                away.state = LeaseState::Suspect;
            }
            (cell, away)
        })
    }

    /// Returns the presence report for a local agent. An agent who is present is reported as
    /// `Alive`.
    ///
    /// `now` comes from the leader's clock, because the agent's silence grows even while nothing is
    /// logged.
    pub fn presence_report(
        &self,
        polled: RemoteAgentSession,
        now: CellTime,
    ) -> RemoteAgentPresence {
        let RemoteAgentSession { agent, session } = polled;
        let record = self.agents.get(&agent);
        let signed_in = record.filter(|record| record.session == Some(session));
        let silent_since = signed_in.map_or(now, |record| record.silent_since);
        RemoteAgentPresence {
            state: match signed_in {
                Some(record) if !record.is_off_shift() => record.lease,
                _ => LeaseState::Gone,
            },
            silent_ms: self.meta.leader.elapsed_ms(silent_since, now),
            agent,
            session,
            offers: Vec::new(),
            our_fault: false,
            off_shift: signed_in.is_some_and(|record| record.is_off_shift()),
        }
    }

    /// Returns the IDs of the reservations that other cells hold on an agent.
    pub(crate) fn reservations_of(&self, name: &AgentId) -> impl Iterator<Item = OfferId> {
        let index = self.indexes.agents.get(name);
        index.into_iter().flat_map(|index| &index.reservations).copied()
    }

    /// Returns true if any local agent who is reserved for another cell by one of these
    /// reservations is absent.
    pub(crate) fn is_absent_for_any(&self, slots: &BTreeSet<OfferId>) -> bool {
        let mut slots = slots.iter().filter_map(|offer| self.cross_cell.reservation(*offer));
        slots.any(|slot| self.is_agent_absent(slot))
    }

    fn is_agent_absent(&self, slot: &Reservation) -> bool {
        let record = self.agents.get(&slot.agent);
        record.is_none_or(|record| {
            let is_alive = record.lease == LeaseState::Alive && !record.is_off_shift();
            let is_eligible = record.status == AgentStatus::Ready
                && self.is_skilled_for(&record.profile, &slot.queue);
            let may_be_offered = !record.retired && (is_eligible || slot.for_take_over);
            record.session != Some(slot.session) || !is_alive || !may_be_offered
        })
    }

    /// Returns the remote agents whose presence this cell must poll, grouped by cell.
    ///
    /// These are agents with a conversation on hold that resumes when they return or is requeued
    /// when they leave. Lost agents who kept their conversations are included too, so that a second
    /// loss is reported again.
    pub(super) fn agents_to_poll(&self) -> impl Iterator<Item = (CellId, Vec<RemoteAgentSession>)> {
        let mut polled = BTreeMap::<CellId, BTreeSet<RemoteAgentSession>>::new();
        let notify_only = self.has_notify_only_queue();
        let remote_agents = self.cross_cell.remote_agents.iter();
        let away =
            remote_agents.filter(|(index, remote_agent)| match remote_agent.request_number {
                None => self.waits_for_remote_agent(**index),
                Some(_) => notify_only && self.has_lost_remote_agent(**index),
            });
        for (_, remote_agent) in away {
            polled.entry(remote_agent.cell).or_default().insert(RemoteAgentSession {
                agent: remote_agent.agent.clone(),
                session: remote_agent.session,
            });
        }
        let all = polled.into_iter();
        all.map(|(cell, polled)| (cell, polled.into_iter().take(PRESENCE_QUERY_MAX).collect()))
    }

    /// Returns true if any queue in a retained routing configuration only sends a notification,
    /// instead of moving the conversation, when its agent stops responding. Few queues do, so this
    /// check usually avoids scanning the agents.
    fn has_notify_only_queue(&self) -> bool {
        let mut queues = self.routing_configs.values().flat_map(|config| config.queues.values());
        queues.any(|queue| queue.on_agent_lost == OnAgentLost::Notify)
    }

    /// Returns true if a conversation's agent in another cell has already been reported as lost
    /// (unresponsive for too long).
    fn has_lost_remote_agent(&self, index: LogIndex) -> bool {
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
    fn waits_for_remote_agent(&self, index: LogIndex) -> bool {
        let Some(found) = self.conversations.get(&index) else {
            return false;
        };
        let Phase::OnHold(hold) = &found.phase else {
            return false;
        };
        let waits = hold.reason == HoldReason::AgentLost
            || found.is_held_indefinitely()
            || found.is_held_awaiting_reply();
        waits && !self.has_pending_request(index)
    }
}
