//! Picking: an agent takes a waiting conversation without an offer.
//!
//! A pick is a take-over that the agent asks for, so they need the queue's skills but need not be
//! ready. The conversation of a remote agent waits until their cell has reserved the capacity, and
//! then becomes active at once. Picking a conversation that one already has changes nothing.

use types::ids::{AgentId, CellId, ChannelId, ConversationId, QueueId, Session};
use types::routing_config::{Distribution, Residency};

use super::eligibility::Work;
use super::offer::{accept_offer, end_earlier_wrap_up, start_handling};
use super::transfer::{
    DirectRouting, check_not_bound, detach_from_agents, find_agent, route_to_named_agent,
    wait_for_agent,
};
use crate::command::fingerprint::Fingerprint;
use crate::command::refusal::Refusal;
use crate::command::reply::{CommandResult, Owned};
use crate::command::{Actor, AgentTarget, Pick};
use crate::conversation::transcript::Author;
use crate::conversation::{Conversation, Phase};
use crate::decide::handling::{capacity_refusal, resume_on_request};
use crate::decide::{
    cached_result, check_not_quarantined, check_session, check_session_if_known,
    clear_missed_offers, find, request, wrong_state,
};
use crate::event::batch::EventBatch;
use crate::matching::OfferTarget;
use crate::matching::routing_decisions::{RoutingDirective, RoutingMethod};
use crate::state::State;

pub(crate) fn pick(batch: &mut EventBatch<'_>, pick: &Pick) -> Result<CommandResult, Refusal> {
    let state = batch.state;
    let conversation = find(state, pick.conversation)?;
    let by = actor(pick, conversation);
    if let Some(done) = cached_result(conversation, &by, &pick.request_id, fingerprint())? {
        return Ok(done);
    }
    check_not_quarantined(conversation)?;
    if conversation.phase.is_over() || conversation.phase == Phase::Bot {
        return Err(wrong_state(conversation));
    }
    super::route::check_routed(conversation)?;
    if let Some(session) = pick.session {
        check_session_if_known(state, &pick.agent, session)?;
    }
    check_unclaimed(conversation, &pick.agent)?;
    let owned = Owned { conversation: conversation.id, owner_epoch: conversation.owner_epoch };
    let done = match &conversation.phase {
        Phase::Active(_) => return Ok(CommandResult::Owned(owned)),
        Phase::OnHold(hold) => {
            conversation.check_room_for_change()?;
            resume_on_request(batch, conversation, hold, &by)?;
            match state.remote_agent_of(conversation) {
                Some(_) => CommandResult::Nothing,
                None => CommandResult::Owned(owned),
            }
        }
        Phase::Offered(offered) => match offered.to_agent(&pick.agent) {
            Some(offer) => CommandResult::Owned(accept_offer(batch, conversation, offered, offer)),
            None => take_waiting(batch, conversation, pick)?,
        },
        _ => take_waiting(batch, conversation, pick)?,
    };
    batch.record_reply(request(conversation, &by, &pick.request_id, fingerprint()), &done)?;
    Ok(done)
}

fn actor(pick: &Pick, conversation: &Conversation) -> Actor {
    Actor::Agent {
        agent: pick.agent.clone(),
        session: pick.session.unwrap_or_default(),
        owner_epoch: conversation.owner_epoch,
    }
}

fn fingerprint() -> u64 {
    Fingerprint::new("pick").hash()
}

/// Returns the agent who is taking a conversation over or picking it, if any.
fn claimant(conversation: &Conversation) -> Option<&AgentId> {
    conversation.pending_take_over()?;
    conversation.exclusive_agent().or_else(|| conversation.phase.holder())
}

/// Refuses a conversation that another agent has, or has already asked for.
fn check_unclaimed(conversation: &Conversation, agent: &AgentId) -> Result<(), Refusal> {
    match conversation.phase.owner().or_else(|| claimant(conversation)) {
        Some(other) if other != agent => {
            Err(Refusal::NotOwner { agent: agent.clone(), owner: Some(other.clone()) })
        }
        _ => Ok(()),
    }
}

/// Gives the agent a conversation that is queued, or offered to other agents.
fn take_waiting(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    pick: &Pick,
) -> Result<CommandResult, Refusal> {
    let state = batch.state;
    let name = &pick.agent;
    check_pickable(state, conversation, name)?;
    conversation.check_room_for_change()?;
    let to =
        AgentTarget { cell: pick.cell, take_over: true, ..AgentTarget::new(name.clone(), false) };
    if !to.is_remote(state.meta.cell) {
        let is_deferred = conversation.is_behind_live_chats();
        state.check_qualified_to_pick(name, state.work_of(conversation), is_deferred)?;
    }
    let routing = route_to_named_agent(batch, conversation, &to)?;
    clear_missed_offers(batch, name);
    detach_from_agents(batch, conversation);
    let (method, done) = match routing {
        DirectRouting::Offer { units } => {
            end_earlier_wrap_up(batch, conversation, name);
            let owned = start_handling(batch, conversation, name, units);
            (RoutingMethod::Assigned, CommandResult::Owned(owned))
        }
        DirectRouting::Wait(held) => {
            wait_for_agent(batch, conversation, name, held);
            (RoutingMethod::ToPersonalQueue, CommandResult::Nothing)
        }
    };
    batch.record_decision(conversation, method, Some(name.clone()), directive(name));
    Ok(done)
}

/// Refuses a pick from a queue that only makes offers, unless the conversation prefers the agent.
fn check_pickable(
    state: &State,
    conversation: &Conversation,
    agent: &AgentId,
) -> Result<(), Refusal> {
    let preferred = match &conversation.phase {
        Phase::Queued(waiting) => waiting.prefer.as_ref(),
        _ => None,
    };
    if preferred == Some(agent) {
        return Ok(());
    }
    check_not_bound(conversation)?;
    if state.distribution(state.meta.config_version, &conversation.queue) != Distribution::Push {
        return Ok(());
    }
    Err(Refusal::NotAllowed {
        actor: "staff member",
        action: "pick from a queue that only makes offers",
    })
}

fn directive(agent: &AgentId) -> Box<RoutingDirective> {
    Box::new(RoutingDirective {
        by: Author::Agent(agent.clone()),
        reason: "".into(),
        to: None,
        take_over: true,
    })
}

/// Returns true if a conversation waits for the reservation of a remote agent who has picked it.
pub(crate) fn is_picked(conversation: &Conversation) -> bool {
    let directive = conversation.pending_take_over();
    directive.is_some_and(|directive| matches!(directive.by, Author::Agent(_)))
}

/// Gives a picked conversation to its remote agent, whose capacity `cell` has reserved.
pub(crate) fn complete(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    target: &OfferTarget,
    cell: CellId,
) {
    let name = &target.agent;
    end_earlier_wrap_up(batch, conversation, name);
    start_handling(batch, conversation, name, target.units);
    let method = RoutingMethod::RemoteCell(cell);
    batch.record_decision(conversation, method, Some(name.clone()), directive(name));
}

impl State {
    /// Checks what a pick requires beyond a take-over: the queue's skills, and room within the
    /// agent's limits on new work, unless no customer waits live.
    fn check_qualified_to_pick(
        &self,
        name: &AgentId,
        work: Work<'_>,
        is_deferred: bool,
    ) -> Result<(), Refusal> {
        let agent = find_agent(self, name)?;
        self.check_qualified(agent, work)?;
        match agent.room_within_limits(self, &self.load_of(name), work.channel) {
            0 if !is_deferred => Err(capacity_refusal(self, name, work.channel)),
            _ => Ok(()),
        }
    }

    /// Checks the session and the skills of a local agent who picks another cell's conversation.
    /// `None` stands for their current session. See also `check_may_transfer_to`.
    ///
    /// # Errors
    /// Returns the reason why the agent may not pick the conversation.
    pub fn check_may_pick(
        &self,
        name: &AgentId,
        session: Option<Session>,
        queue: &QueueId,
        channel: &ChannelId,
        is_deferred: bool,
    ) -> Result<(), Refusal> {
        if let Some(session) = session {
            check_session(self, name, session)?;
        }
        let work = Work { queue, channel, residency: Residency::ANYWHERE };
        self.check_qualified_to_pick(name, work, is_deferred)
    }

    /// Returns the conversation of a pick if a remote agent's cell must approve it first. That is
    /// not so for a retry, or unless the conversation waits without an offer to the agent.
    pub fn needs_approval(&self, pick: &Pick) -> Option<&Conversation> {
        let conversation: &Conversation = self.conversation(pick.conversation)?;
        let is_new_work = match &conversation.phase {
            Phase::Queued(_) => claimant(conversation) != Some(&pick.agent),
            Phase::Offered(offered) => offered.to_agent(&pick.agent).is_none(),
            _ => false,
        };
        let by = actor(pick, conversation);
        let earlier = cached_result(conversation, &by, &pick.request_id, fingerprint());
        (is_new_work && matches!(earlier, Ok(None))).then_some(conversation)
    }

    /// Returns true while an agent's pick waits for their cell to reserve the capacity.
    pub fn is_pick_pending(&self, conversation: &Conversation, agent: &AgentId) -> bool {
        match &conversation.phase {
            Phase::OnHold(hold) => {
                hold.agent == *agent && self.has_pending_request(conversation.id.index)
            }
            _ => claimant(conversation) == Some(agent),
        }
    }

    /// Returns the session in which an agent currently acts on a conversation, as far as this cell
    /// knows it.
    pub fn current_session(&self, agent: &AgentId, id: ConversationId) -> Option<Session> {
        let remote = self.remote_agent(id.index).filter(|remote| remote.agent == *agent);
        remote.map(|remote| remote.session).or_else(|| self.agents.get(agent)?.session)
    }
}
