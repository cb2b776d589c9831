//! Transfers a conversation to another queue, where it keeps its age, or to a specific agent.
//!
//! Invariant: after every step, the conversation has exactly one owner or is in exactly one queue.
//! Remote agent requests are in `cross_cell`.

use super::intake::{check_not_full, check_queue, rules_in_force};
use super::send::with_room;
use super::{
    RETRY_MS, author_of, check_body, check_length, check_remark_fits, check_session, check_sound,
    check_voice, copy_of, find_last, heal, request, staff, wrong_state,
};
use crate::cell::agent::{Agent, Shift};
use crate::cell::capacity::{can_ever_hold, can_take, is_eligible};
use crate::cell::command::{Actor, AgentTarget, Command, Target, Transfer};
use crate::cell::conversation::{Conversation, Held, Phase, Waiting};
use crate::cell::draft::{Draft, next_epoch};
use crate::cell::event::{Event, Tally};
use crate::cell::fingerprint::{of_assign, of_transfer};
use crate::cell::floor::OfferOutcome;
use crate::cell::matching::{Asked, Match};
use crate::cell::receipts::{Exclusion, Found, Order, Others};
use crate::cell::refusal::Refusal;
use crate::cell::reply::Done;
use crate::cell::state::State;
use crate::cell::transcript::ItemKind;
use crate::ids::{AgentId, ChannelId, QueueId};

/// Time in milliseconds that a conversation transferred to an available remote agent waits for the
/// reservation. This is the timeout of a remote agent request plus a margin.
const CLAIM_WAIT_MS: u64 = 5_000;

pub(super) fn transfer(draft: &mut Draft<'_>, transfer: &Transfer) -> Result<Done, Refusal> {
    let conversation = find_last(draft.state, transfer.conversation)?;
    let hash = of_transfer(transfer);
    if let Some(done) = copy_of(conversation, &transfer.by, &transfer.request_id, hash)? {
        return Ok(done);
    }
    check_sound(conversation)?;
    check_may_pass_on(draft, conversation, &transfer.by)?;
    let ordered = order_of(transfer)?;
    let conversation = &*with_room(draft, conversation);
    match (&transfer.note, &transfer.by) {
        (_, Actor::Staff { staff }) => staff::write_down(draft, conversation, staff, &ordered.why),
        (Some(body), _) => {
            check_body(body)?;
            check_remark_fits(conversation, body)?;
            draft.remark(conversation, author_of(&transfer.by), body.clone());
        }
        (None, _) => {}
    }
    match &transfer.target {
        Target::Queue(queue) => {
            let why = (Found::ToQueue, ordered);
            to_queue(draft, conversation, (queue, Waiting::FOR_ANYBODY), why)?;
        }
        Target::Agent(to) => to_agent(draft, conversation, to, ordered)?,
    }
    draft.count(conversation, Tally::Transferred);
    let done = Done::Nothing;
    draft.remember(
        request(conversation, &transfer.by, &transfer.request_id, hash),
        &done,
    )?;
    Ok(done)
}

/// Builds the record of who made a transfer. For a supervisor, the transfer note is the reason.
fn order_of(transfer: &Transfer) -> Result<Box<Order>, Refusal> {
    let to = match &transfer.target {
        Target::Queue(queue) => Some(queue.clone()),
        Target::Agent(_) => None,
    };
    let why = match (&transfer.by, &transfer.note) {
        (Actor::Staff { .. }, Some(body)) => {
            check_length("reason", body.bytes.len(), staff::WHY_BYTES_MAX)?;
            String::from_utf8_lossy(&body.bytes)
        }
        _ => "".into(),
    };
    Ok(Box::new(Order {
        by: author_of(&transfer.by),
        why: why.into(),
        to,
    }))
}

fn check_may_pass_on(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    by: &Actor,
) -> Result<(), Refusal> {
    if conversation.phase.is_over() || conversation.phase == Phase::Bot {
        return Err(wrong_state(conversation));
    }
    match by {
        Actor::Agent { agent, session, .. } => {
            check_session(draft.state, agent, *session)?;
            check_voice(draft.state, conversation, by)?;
            heal(draft, agent);
            Ok(())
        }
        Actor::Staff { .. } => Ok(()),
        Actor::Customer => Err(Refusal::NotAllowed {
            actor: "customer",
            act: "transfer",
        }),
        Actor::Bot { .. } => Err(Refusal::NotAllowed {
            actor: "bot",
            act: "transfer",
        }),
    }
}

/// Ends the conversation's current offers or handling. The caller must set the next phase.
pub(super) fn take_away(draft: &mut Draft<'_>, conversation: &Conversation) {
    draft.end_work(conversation);
    match &conversation.phase {
        Phase::Offered(offered) => {
            draft.end_offers(conversation, offered, OfferOutcome::Rescinded);
        }
        Phase::Active(active) => draft.agent_done(conversation, &active.agent, true),
        _ => {}
    }
}

/// Moves a conversation from its current agent or queue into `queue`, keeping its age.
pub(super) fn to_queue(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    (queue, waiting): (&QueueId, Waiting),
    (found, ordered): (Found, Box<Order>),
) -> Result<(), Refusal> {
    let state = draft.state;
    let plan = state.plan().ok_or(Refusal::PlanBehind {
        version: 0,
        retry_after_ms: RETRY_MS,
    })?;
    let waits_there = conversation.is_waiting() && conversation.queue == *queue;
    let rules = if waits_there {
        plan.queues
            .get(queue)
            .ok_or_else(|| Refusal::QueueNotFound {
                queue: queue.clone(),
            })?
    } else {
        check_queue(state, plan, queue)?
    };
    let epoch = next_epoch(conversation.owner_epoch);
    take_away(draft, conversation);
    draft.item(
        conversation,
        ItemKind::TransferredToQueue {
            queue: queue.clone(),
        },
    );
    draft.phase(conversation, Phase::Queued(waiting), epoch);
    draft.push(Event::QueueEntered {
        conversation: conversation.id,
        queue: queue.clone(),
        pinned: state.meta.plan,
        urgency: conversation.urgency_in(rules),
        boost_ms: conversation.boost_asked_ms.min(rules.boost_ms_max),
        first: false,
        at: draft.now(),
    });
    draft.owner(conversation, None, epoch);
    draft.push(Event::Counted {
        queue: queue.clone(),
        site: conversation.site.clone(),
        tally: Tally::Entered,
    });
    draft.decided(conversation, found, None, ordered);
    Ok(())
}

/// Transfers a conversation to a specific agent: offers it immediately, or makes it wait for that
/// agent.
fn to_agent(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    to: &AgentTarget,
    ordered: Box<Order>,
) -> Result<(), Refusal> {
    let name = &to.agent;
    let item = ItemKind::TransferredToAgent {
        agent: name.clone(),
    };
    let epoch = next_epoch(conversation.owner_epoch);
    match for_named(draft, conversation, to)? {
        ForNamed::Offer { units } => {
            let found = named(draft, name, units, (Found::Named, ordered))?;
            take_away(draft, conversation);
            draft.item(conversation, item);
            draft.owner(conversation, None, epoch);
            draft.offer(conversation, epoch, found);
        }
        ForNamed::Wait(held) => {
            check_room(draft, conversation)?;
            take_away(draft, conversation);
            draft.item(conversation, item);
            wait_for(draft, conversation, name, held);
            draft.owner(conversation, None, epoch);
            draft.decided(conversation, Found::ToOwnLine, Some(name.clone()), ordered);
        }
    }
    Ok(())
}

/// How a conversation reaches the agent named in a transfer or assignment.
pub(super) enum ForNamed {
    /// The agent gets an offer immediately.
    Offer {
        /// The capacity units that the offer reserves.
        units: u32,
    },
    /// The conversation waits for the agent.
    Wait(Held),
}

/// Decides whether a named agent gets an offer immediately or the conversation waits for them.
///
/// A remote agent is reached through a remote agent request. Their cell has already reported free
/// capacity. If that is no longer true, any agent may get the conversation.
///
/// # Errors
/// Returns a refusal if the agent cannot take the conversation, and waiting was not requested or
/// would not help.
pub(super) fn for_named(
    draft: &Draft<'_>,
    conversation: &Conversation,
    to: &AgentTarget,
) -> Result<ForNamed, Refusal> {
    let state = draft.state;
    // Conversations never wait for an agent whose shift is ending or over.
    let goes_home = state
        .agents
        .get(&to.agent)
        .is_some_and(|agent| agent.shift != Shift::On);
    let free = staff::check_not_paused(state, conversation, to)
        .and_then(|()| check_target(draft, conversation, to));
    let held = match free {
        Ok(_) if to.is_elsewhere(state.meta.cell) && !to.wait => Held::For {
            since: draft.now(),
            ms: CLAIM_WAIT_MS,
        },
        Ok(_) if to.is_elsewhere(state.meta.cell) => Held::OwnLine,
        Ok(units) => return Ok(ForNamed::Offer { units }),
        Err(refusal) if to.wait && can_wait(&refusal) && !goes_home => Held::OwnLine,
        Err(refusal) => return Err(refusal),
    };
    check_ever(draft, conversation, &to.agent)?;
    Ok(ForNamed::Wait(held))
}

/// Queues a conversation exclusively for one agent and raises the owner epoch.
pub(super) fn wait_for(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    name: &AgentId,
    held: Held,
) {
    let waiting = Waiting {
        prefer: Some(name.clone()),
        held,
    };
    let epoch = next_epoch(conversation.owner_epoch);
    draft.phase(conversation, Phase::Queued(waiting), epoch);
}

/// Builds the match that offers a conversation to a named agent.
pub(super) fn named(
    draft: &Draft<'_>,
    name: &AgentId,
    units: u32,
    (found, ordered): (Found, Box<Order>),
) -> Result<Match, Refusal> {
    let session = draft.state.agents.get(name).and_then(|agent| agent.session);
    let session = session.ok_or_else(|| Refusal::AgentNotLoggedIn {
        agent: name.clone(),
    })?;
    Ok(Match {
        asked: Asked {
            agent: name.clone(),
            session,
            units,
        },
        beside: Vec::new(),
        found,
        others: Others::alone(),
        ordered: Some(ordered),
        claim: None,
        choice: None,
    })
}

/// Refuses a conversation that the agent could not take even with no other work.
fn check_ever(
    draft: &Draft<'_>,
    conversation: &Conversation,
    name: &AgentId,
) -> Result<(), Refusal> {
    let channel = draft.state.channel(&conversation.channel);
    let ever = draft
        .agent_now(name)
        .is_some_and(|agent| can_ever_hold(channel, &agent.profile, &conversation.channel));
    if ever {
        Ok(())
    } else {
        Err(super::own::without_units(
            draft.state,
            name,
            &conversation.channel,
        ))
    }
}

/// Refuses if the conversation would enter a full queue. An agent's personal queue counts toward
/// the queue's limit.
fn check_room(draft: &Draft<'_>, conversation: &Conversation) -> Result<(), Refusal> {
    let rules = rules_in_force(draft.state, &conversation.queue)?;
    if conversation.is_waiting() {
        return Ok(());
    }
    check_not_full(draft.state, &conversation.queue, rules)
}

/// Returns true if the refusal is temporary, so that waiting for the agent may help. An unknown or
/// ineligible agent is always refused.
fn can_wait(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::AgentAtCapacity { .. }
            | Refusal::ContractFull { .. }
            | Refusal::AgentNotReady { .. }
            | Refusal::AgentUnreachable { .. }
            | Refusal::QueuePaused { .. }
    )
}

/// Checks that the target agent may serve the conversation. The agent must exist, not already have
/// it, satisfy residency and, if local, be logged in with the required skills.
pub(super) fn check_may_serve(
    state: &State,
    conversation: &Conversation,
    to: &AgentTarget,
) -> Result<(), Refusal> {
    let name = &to.agent;
    let agent = known(state, name)?;
    let holds = match &conversation.phase {
        Phase::Offered(offered) => offered.to_agent(name).is_some(),
        Phase::Active(active) => active.agent == *name,
        _ => false,
    };
    if holds {
        return Err(Refusal::NotAllowed {
            actor: "transfer",
            act: "name the agent who has the conversation",
        });
    }
    let site = &agent.profile.site;
    if !state.may_serve_at(site, conversation) {
        return Err(Refusal::AgentOutside {
            agent: name.clone(),
            site: site.clone(),
            residency: state.residency_of(&conversation.account).clone(),
        });
    }
    check_able(
        state,
        agent,
        &conversation.queue,
        to.is_elsewhere(state.meta.cell),
    )
}

fn known<'s>(state: &'s State, name: &AgentId) -> Result<&'s Agent, Refusal> {
    let agent = state.agents.get(name).filter(|agent| !agent.retired);
    agent
        .map(|agent| &**agent)
        .ok_or_else(|| Refusal::AgentNotFound {
            agent: name.clone(),
        })
}

/// Checks that an agent is logged in and has the skills for a queue. Remote agents are skipped:
/// their own cell has checked them, and a supervisor may have reassigned them there.
fn check_able(
    state: &State,
    agent: &Agent,
    queue: &QueueId,
    is_elsewhere: bool,
) -> Result<(), Refusal> {
    if is_elsewhere {
        return Ok(());
    }
    if agent.session.is_none() {
        return Err(Refusal::AgentNotLoggedIn {
            agent: agent.name.clone(),
        });
    }
    let rules = state.queue_plan(state.meta.plan, queue);
    let requires = rules.map_or(&[][..], |rules| rules.requires_at_last());
    if is_eligible(agent, requires) {
        Ok(())
    } else {
        Err(Refusal::AgentNotSkilled {
            agent: agent.name.clone(),
            queue: queue.clone(),
        })
    }
}

/// Returns the capacity units that the conversation needs from the target agent, or the reason for
/// refusing the transfer. Returns 0 for a remote agent, whose capacity is unknown here.
fn check_target(
    draft: &Draft<'_>,
    conversation: &Conversation,
    to: &AgentTarget,
) -> Result<u32, Refusal> {
    let state = draft.state;
    check_may_serve(state, conversation, to)?;
    if to.is_elsewhere(state.meta.cell) {
        return Ok(0);
    }
    let (agent, channel) = (known(state, &to.agent)?, &conversation.channel);
    match can_take(state, agent, &state.load_of(&agent.name), channel) {
        Err(Exclusion::Contract) if state.is_by_contract_of(agent, conversation) => {
            Ok(state.channel(channel).cost)
        }
        _ => room(state, agent, channel),
    }
}

/// Returns the capacity units that one more conversation on `channel` needs, or a refusal if the
/// local agent cannot take it.
fn room(state: &State, agent: &Agent, channel: &ChannelId) -> Result<u32, Refusal> {
    let name = &agent.name;
    let load = state.load_of(name);
    can_take(state, agent, &load, channel).map_err(|reason| match reason {
        Exclusion::AtCapacity | Exclusion::Contract => {
            super::own::at_capacity(state, name, channel)
        }
        Exclusion::Unreachable => Refusal::AgentUnreachable {
            agent: name.clone(),
        },
        _ => Refusal::AgentNotReady {
            agent: name.clone(),
        },
    })
}

impl State {
    /// Returns true if the request ID of this transfer or assignment was already processed, even
    /// with a different payload.
    pub fn was_asked(&self, command: &Command) -> bool {
        let (id, by, request_id, hash) = match command {
            Command::Transfer(act) => {
                let by = act.by.clone();
                (act.conversation, by, &act.request_id, of_transfer(act))
            }
            Command::Assign(act) => {
                let staff = act.staff.clone();
                let by = Actor::Staff { staff };
                (act.conversation, by, &act.request_id, of_assign(act))
            }
            _ => return false,
        };
        let found = find_last(self, id);
        found.is_ok_and(|found| !matches!(copy_of(found, &by, request_id, hash), Ok(None)))
    }

    /// Returns the capacity units that a local agent would use for a conversation of `queue` on
    /// `channel`.
    ///
    /// # Errors
    /// Returns the reason why the agent cannot take the conversation.
    pub fn free_for(
        &self,
        name: &AgentId,
        queue: &QueueId,
        channel: &ChannelId,
    ) -> Result<u32, Refusal> {
        let agent = known(self, name)?;
        check_able(self, agent, queue, false)?;
        room(self, agent, channel)
    }

    /// Checks whether another cell may transfer a conversation to an agent of this cell.
    ///
    /// # Errors
    /// Returns a refusal if the agent cannot take the conversation, and waiting was not requested
    /// or would not help.
    pub fn check_may_pass_to(
        &self,
        to: &AgentTarget,
        queue: &QueueId,
        channel: &ChannelId,
    ) -> Result<(), Refusal> {
        match self.free_for(&to.agent, queue, channel) {
            Err(refusal) if !to.wait || !can_wait(&refusal) => Err(refusal),
            _ => Ok(()),
        }
    }
}
