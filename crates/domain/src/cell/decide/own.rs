//! Actions during the handling of a conversation: hold, resume, remarks and finishing wrap-up. Also
//! handles customer presence and release from quarantine.
//!
//! Invariants: a hold frees the agent's capacity units. A resume either reserves them again in the
//! same entry or is refused. For a remote agent, the resume completes once their cell grants a
//! reservation. Transfers are in `transfer`, and closing is in `close`.

use super::across::ask_to_resume;
use super::send::with_room;
use super::{
    author_of, check_body, check_length, check_remark_fits, check_session, check_sound,
    check_unsealed, check_voice, copy_of, find, find_last, heal, request, staff, wrong_state,
};
use crate::cell::capacity::{Load, units_free};
use crate::cell::command::{Actor, CustomerPresence, Note, OwnerAct, Release};
use crate::cell::conversation::{Active, Closed, Conversation, Ending, Gone, OnHold, Phase};
use crate::cell::deadlines::first_reply_spent_ms;
use crate::cell::draft::Draft;
use crate::cell::event::{Event, Tally};
use crate::cell::fingerprint::Fingerprint;
use crate::cell::receipts::{Exclusion, Found};
use crate::cell::refusal::Refusal;
use crate::cell::reply::{Done, Owned};
use crate::cell::state::State;
use crate::cell::transcript::{Author, HoldReason, Item, ItemKind};
use crate::ids::{AgentId, ChannelId};
use crate::plan::WrapUpMode;

pub(super) fn presence(
    draft: &mut Draft<'_>,
    presence: &CustomerPresence,
) -> Result<Done, Refusal> {
    let conversation = find_last(draft.state, presence.conversation)?;
    if conversation.phase.is_over() {
        return Ok(Done::Nothing);
    }
    let gone = match (presence.attached, conversation.gone) {
        (true, _) => None,
        // After a server-side outage, the grace period starts at the latest report, when the
        // customer can reconnect.
        (false, _) if presence.our_fault => Some(Gone {
            at: draft.now(),
            our_fault: true,
        }),
        (false, Some(gone)) => Some(gone),
        (false, None) => Some(Gone {
            at: draft.now(),
            our_fault: false,
        }),
    };
    if gone != conversation.gone || !conversation.attached_once {
        draft.push(Event::CustomerPresence {
            conversation: conversation.id,
            gone,
        });
    }
    Ok(Done::Nothing)
}

pub(super) fn note(draft: &mut Draft<'_>, note: &Note) -> Result<Done, Refusal> {
    let conversation = find_last(draft.state, note.conversation)?;
    let hash = Fingerprint::of("note").body(Some(&note.body)).hash();
    if let Some(done) = copy_of(conversation, &note.author, &note.request_id, hash)? {
        return Ok(done);
    }
    match &note.author {
        Actor::Customer => {
            return Err(Refusal::NotAllowed {
                actor: "customer",
                act: "add a remark",
            });
        }
        Actor::Agent { agent, session, .. } => {
            check_session(draft.state, agent, *session)?;
            heal(draft, agent);
        }
        Actor::Bot { .. } => check_voice(draft.state, conversation, &note.author)?,
        Actor::Staff { .. } => {}
    }
    check_unsealed(conversation)?;
    check_sound(conversation)?;
    check_body(&note.body)?;
    check_remark_fits(conversation, &note.body)?;
    draft.remark(conversation, author_of(&note.author), note.body.clone());
    let done = Done::Nothing;
    draft.remember(
        request(conversation, &note.author, &note.request_id, hash),
        &done,
    )?;
    Ok(done)
}

pub(super) fn hold(draft: &mut Draft<'_>, act: &OwnerAct) -> Result<Done, Refusal> {
    let conversation = find_last(draft.state, act.conversation)?;
    let hash = Fingerprint::of("hold").hash();
    if let Some(done) = copy_of(conversation, &act.by, &act.request_id, hash)? {
        return Ok(done);
    }
    check_sound(conversation)?;
    check_owner(draft, conversation, act)?;
    let conversation = &*with_room(draft, conversation);
    let Phase::Active(active) = &conversation.phase else {
        return Err(wrong_state(conversation));
    };
    put_on_hold(draft, conversation, active, HoldReason::ByAgent);
    let done = Done::Nothing;
    draft.remember(request(conversation, &act.by, &act.request_id, hash), &done)?;
    Ok(done)
}

/// Checks that the caller is the conversation's owner or a supervisor.
fn check_owner(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    act: &OwnerAct,
) -> Result<(), Refusal> {
    match &act.by {
        Actor::Agent { agent, .. } => {
            check_voice(draft.state, conversation, &act.by)?;
            heal(draft, agent);
            Ok(())
        }
        Actor::Staff { .. } => Ok(()),
        Actor::Customer => Err(Refusal::NotAllowed {
            actor: "customer",
            act: "act as the owner",
        }),
        Actor::Bot { .. } => Err(Refusal::NotAllowed {
            actor: "bot",
            act: "act as the owner",
        }),
    }
}

/// Puts a conversation on hold and frees its capacity units. The owner and the owner epoch do not
/// change.
pub(super) fn put_on_hold(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    active: &Active,
    reason: HoldReason,
) {
    draft.end_work(conversation);
    draft.item(conversation, ItemKind::Held { reason });
    let hold = OnHold {
        agent: active.agent.clone(),
        since: draft.now(),
        reason,
        replied: active.replied,
        first_reply_spent_ms: first_reply_spent_ms(&draft.state.meta.leader, active, draft.now()),
        first_reply_warned: active.first_reply_warned,
    };
    draft.phase(conversation, Phase::OnHold(hold), conversation.owner_epoch);
    draft.agent_done(conversation, &active.agent, false);
}

pub(super) fn resume(draft: &mut Draft<'_>, act: &OwnerAct) -> Result<Done, Refusal> {
    let conversation = find_last(draft.state, act.conversation)?;
    let hash = Fingerprint::of("resume").hash();
    if let Some(done) = copy_of(conversation, &act.by, &act.request_id, hash)? {
        return Ok(done);
    }
    check_sound(conversation)?;
    check_owner(draft, conversation, act)?;
    let conversation = &*with_room(draft, conversation);
    let Phase::OnHold(hold) = &conversation.phase else {
        return Err(wrong_state(conversation));
    };
    match draft.state.guest_of(conversation) {
        Some(guest) => ask_to_resume(draft, conversation, guest)?,
        None => {
            let units = units_for(draft, conversation, hold)?;
            take_up(draft, conversation, hold, units);
        }
    }
    let done = Done::Owned(Owned {
        conversation: conversation.id,
        owner_epoch: conversation.owner_epoch,
    });
    draft.remember(request(conversation, &act.by, &act.request_id, hash), &done)?;
    Ok(done)
}

/// Returns the capacity units needed to resume a conversation on hold, or a refusal if the owner is
/// unreachable or at capacity.
pub(super) fn units_for(
    draft: &Draft<'_>,
    conversation: &Conversation,
    hold: &OnHold,
) -> Result<u32, Refusal> {
    units_beside(draft, conversation, hold, &draft.load(&hold.agent))
}

/// Returns the capacity units needed to resume a conversation on hold on top of `load`, or a
/// refusal if the owner is unreachable or at capacity.
pub(super) fn units_beside(
    draft: &Draft<'_>,
    conversation: &Conversation,
    hold: &OnHold,
    load: &Load,
) -> Result<u32, Refusal> {
    let name = &hold.agent;
    let agent = draft
        .agent_now(name)
        .ok_or_else(|| Refusal::AgentNotFound {
            agent: name.clone(),
        })?;
    if !agent.is_reachable() {
        return Err(Refusal::AgentUnreachable {
            agent: name.clone(),
        });
    }
    units_free(draft.state, agent, load, &conversation.channel)
        .map_err(|_: Exclusion| at_capacity(draft.state, name, &conversation.channel))
}

/// Builds the refusal for an agent who cannot take more work, either because of the outsourcer
/// contract limit or because they are at capacity.
pub(super) fn at_capacity(state: &State, agent: &AgentId, channel: &ChannelId) -> Refusal {
    let by_contract = state.refused_by_contract(agent);
    by_contract.unwrap_or_else(|| without_units(state, agent, channel))
}

/// Builds the refusal for an agent who has too few free capacity units.
pub(super) fn without_units(state: &State, agent: &AgentId, channel: &ChannelId) -> Refusal {
    let capacity = state.agents.get(agent);
    let capacity = capacity.map_or(0, |found| found.profile.capacity);
    Refusal::AgentAtCapacity {
        agent: agent.clone(),
        free: capacity.saturating_sub(state.load_of(agent).used),
        needed: state.channel(channel).cost,
    }
}

/// Makes a conversation on hold active again and reserves its owner's capacity units in the same
/// step.
pub(super) fn take_up(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    hold: &OnHold,
    units: u32,
) {
    draft.item(conversation, ItemKind::Resumed);
    let awaiting_customer = awaits_customer(draft, conversation).then(|| draft.now());
    let active = Active {
        agent: hold.agent.clone(),
        since: draft.now(),
        units,
        replied: hold.replied,
        awaiting_customer,
        first_reply_spent_ms: hold.first_reply_spent_ms,
        first_reply_warned: hold.first_reply_warned,
        silence_warned: false,
        lost_handled: false,
    };
    draft.phase(
        conversation,
        Phase::Active(active),
        conversation.owner_epoch,
    );
}

/// Returns true if the last message, including any added in this step, is not from the customer.
/// The customer idle timers run only in that case.
pub(super) fn awaits_customer(draft: &Draft<'_>, conversation: &Conversation) -> bool {
    let by_us = |item: &Item| Some(item.message()?.author != Author::Customer);
    let mut of_this_step = draft.events.iter().rev();
    let last = of_this_step.find_map(|event| match event {
        Event::ItemAdded {
            conversation: id,
            item,
        } if *id == conversation.id => by_us(item),
        _ => None,
    });
    let before = || Some(conversation.last_author()? != Author::Customer);
    last.or_else(before).unwrap_or(false)
}

pub(super) fn finish_wrap_up(draft: &mut Draft<'_>, act: &OwnerAct) -> Result<Done, Refusal> {
    let conversation = find(draft.state, act.conversation)?;
    let hash = Fingerprint::of("finish").hash();
    if let Some(done) = copy_of(conversation, &act.by, &act.request_id, hash)? {
        return Ok(done);
    }
    let Phase::WrapUp(wrap_up) = &conversation.phase else {
        return Err(wrong_state(conversation));
    };
    let by_agent = match &act.by {
        // Closing already raised the epoch and the owner can no longer change, so checking the
        // session is enough.
        Actor::Agent { agent, session, .. } => {
            check_session(draft.state, agent, *session)?;
            if *agent != wrap_up.agent {
                return Err(Refusal::NotOwner {
                    agent: agent.clone(),
                    owner: Some(wrap_up.agent.clone()),
                });
            }
            heal(draft, agent);
            true
        }
        Actor::Staff { .. } => false,
        Actor::Customer | Actor::Bot { .. } => {
            return Err(Refusal::NotAllowed {
                actor: "customer",
                act: "finish wrap-up",
            });
        }
    };
    let remaining_ms = wrap_up
        .since
        .plus_ms(wrap_up.limit_ms)
        .since_ms(draft.now());
    if by_agent && wrap_up.mode == WrapUpMode::TimeBoxedWithoutExit && remaining_ms > 0 {
        return Err(Refusal::WrapUpNotOver {
            conversation: conversation.id,
            remaining_ms,
        });
    }
    end_wrap_up(draft, conversation);
    let done = Done::Nothing;
    draft.remember(request(conversation, &act.by, &act.request_id, hash), &done)?;
    Ok(done)
}

/// Ends wrap-up, which frees the agent's capacity units and starts their idle time.
pub(super) fn end_wrap_up(draft: &mut Draft<'_>, conversation: &Conversation) {
    let Phase::WrapUp(wrap_up) = &conversation.phase else {
        return;
    };
    draft.end_work(conversation);
    let closed = Closed {
        at: wrap_up.since,
        how: Ending::Closed,
        by: closed_by(conversation),
        agent: Some(wrap_up.agent.clone()),
        sealed: None,
    };
    draft.phase(
        conversation,
        Phase::Closed(closed),
        conversation.owner_epoch,
    );
    draft.count(conversation, Tally::Handled);
    draft.agent_done(conversation, &wrap_up.agent, true);
    draft.push(Event::Ended {
        conversation: conversation.id,
        how: Ending::Closed,
    });
}

/// Returns who closed the conversation, according to the transcript.
fn closed_by(conversation: &Conversation) -> Author {
    let mut newest_first = conversation.items.iter().rev();
    let ends = newest_first.find_map(|item| match item.kind {
        ItemKind::Closed { by, .. } => Some(by),
        _ => None,
    });
    ends.unwrap_or(Author::Machine)
}

pub(super) fn release(draft: &mut Draft<'_>, release: &Release) -> Result<Done, Refusal> {
    let conversation = find(draft.state, release.conversation)?;
    let hash = Fingerprint::of("release").text(&release.reason).hash();
    let actor = Actor::Staff {
        staff: release.staff.clone(),
    };
    if let Some(done) = copy_of(conversation, &actor, &release.request_id, hash)? {
        return Ok(done);
    }
    check_length("reason", release.reason.len(), staff::WHY_BYTES_MAX)?;
    if conversation.quarantined.is_none() || conversation.is_sealed() {
        return Err(wrong_state(conversation));
    }
    staff::write_down(draft, conversation, &release.staff, &release.reason);
    draft.push(Event::Released {
        conversation: conversation.id,
    });
    let ordered = staff::order(&release.staff, &release.reason, None);
    draft.decided(conversation, Found::Released, None, ordered);
    let done = Done::Nothing;
    draft.remember(
        request(conversation, &actor, &release.request_id, hash),
        &done,
    )?;
    Ok(done)
}
