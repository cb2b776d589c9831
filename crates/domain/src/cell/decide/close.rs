//! Closing, abandoning and rating conversations.
//!
//! Invariant: ending a conversation leaves no open offer, reserved capacity or owner behind,
//! regardless of its phase and of who ends it. Wrap-up is completed in `handling`.

use mutants::{Mutant, planted};

use super::{
    author_of, check_length, check_sound, check_unsealed, check_voice, copy_of, find_last, heal,
    request, staff, wrong_state,
};
use crate::cell::command::{Actor, Close, Rate};
use crate::cell::conversation::{
    Active, Closed, Conversation, Ending, OnHold, Phase, Rating, WrapUp,
};
use crate::cell::draft::{Draft, next_epoch};
use crate::cell::event::{Event, Tally};
use crate::cell::fingerprint;
use crate::cell::floor::OfferOutcome;
use crate::cell::receipts::Found;
use crate::cell::refusal::Refusal;
use crate::cell::reply::Done;
use crate::cell::transcript::{Author, ItemKind};
use crate::ids::CellTime;
use crate::plan::WrapUpMode;

/// Maximum length in bytes of a close reason.
const REASON_BYTES_MAX: usize = 1_024;
/// Maximum length in bytes of a rating comment.
const COMMENT_BYTES_MAX: usize = 4_096;

pub(super) fn close(draft: &mut Draft<'_>, close: &Close) -> Result<Done, Refusal> {
    let conversation = find_last(draft.state, close.conversation)?;
    let hash = fingerprint::of_close(close);
    if let Some(done) = copy_of(conversation, &close.by, &close.request_id, hash)? {
        return Ok(done);
    }
    if conversation.phase.is_over() {
        return Err(wrong_state(conversation));
    }
    if !matches!(close.by, Actor::Staff { .. }) {
        check_sound(conversation)?;
    }
    check_voice(draft.state, conversation, &close.by)?;
    check_length("reason", close.reason.len(), REASON_BYTES_MAX)?;
    if let Actor::Agent { agent, .. } = &close.by {
        heal(draft, agent);
    }
    let by = author_of(&close.by);
    let reason = Some(close.reason.as_str()).filter(|reason| !reason.is_empty());
    match &conversation.phase {
        Phase::Queued(_) | Phase::Offered(_) if by == Author::Customer => {
            let left_at = conversation.gone.map_or(draft.now(), |gone| gone.at);
            abandon_saying(draft, conversation, left_at, reason);
        }
        Phase::Active(active) => {
            let asked = close.wrap_up && !matches!(close.by, Actor::Customer);
            end_active(draft, conversation, active, (by, reason), asked)?;
        }
        _ => end_saying(draft, conversation, Ending::Closed, (by, reason)),
    }
    if let Actor::Staff { staff } = &close.by {
        let ordered = staff::order(staff, &close.reason, None);
        draft.decided(conversation, Found::Ended, None, ordered);
    }
    let done = Done::Nothing;
    draft.remember(
        request(conversation, &close.by, &close.request_id, hash),
        &done,
    )?;
    Ok(done)
}

/// Ends a waiting conversation as abandoned and counts it in the queue's statistics, with short
/// abandons counted separately.
///
/// If the customer disconnected without closing, `left_at` is the time of the disconnect, not the
/// time at which the timeout expired.
pub(super) fn abandon(draft: &mut Draft<'_>, conversation: &Conversation, left_at: CellTime) {
    abandon_saying(draft, conversation, left_at, None);
}

fn abandon_saying(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    left_at: CellTime,
    reason: Option<&str>,
) {
    let plan = draft
        .state
        .plan_at(conversation.pinned)
        .and_then(|plan| plan.channels.get(&conversation.channel));
    let channel = plan.unwrap_or_else(|| draft.state.channel(&conversation.channel));
    let wait_ms = left_at.since_ms(conversation.entered_at);
    let short = left_at.since_ms(conversation.aged_from) < channel.short_abandon_ms;
    let threshold_ms = draft
        .state
        .rules(conversation)
        .map_or(0, |rules| rules.service_level.threshold_ms);
    if !conversation.answered {
        draft.count(
            conversation,
            Tally::Abandoned {
                wait_ms,
                within: wait_ms <= threshold_ms,
                short,
            },
        );
    }
    end_saying(
        draft,
        conversation,
        Ending::Abandoned { short },
        (Author::Customer, reason),
    );
}

/// Ends a conversation without wrap-up.
pub(super) fn end(draft: &mut Draft<'_>, conversation: &Conversation, how: Ending, by: Author) {
    end_saying(draft, conversation, how, (by, None));
}

/// Builds the transcript item that records who closed a conversation and why.
fn closed_item(by: Author, reason: Option<&str>) -> ItemKind {
    ItemKind::Closed {
        by,
        reason: reason.map(Box::from),
    }
}

fn end_saying(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    how: Ending,
    (by, reason): (Author, Option<&str>),
) {
    let epoch = next_epoch(conversation.owner_epoch);
    if let Phase::Offered(offered) = &conversation.phase {
        let customer_left = by == Author::Customer;
        let outcome = if customer_left {
            OfferOutcome::Cancelled
        } else {
            OfferOutcome::Rescinded
        };
        draft.end_offers(conversation, offered, outcome);
    }
    draft.end_work(conversation);
    draft.item(conversation, closed_item(by.clone(), reason));
    let agent = conversation.phase.owner().cloned();
    let by_owner = matches!((&by, &agent), (Author::Agent(by), Some(owner)) if by == owner);
    let closed = Closed {
        at: draft.now(),
        how,
        by,
        agent: agent.clone(),
        sealed: None,
    };
    draft.phase(conversation, Phase::Closed(closed), epoch);
    if agent.is_some() {
        draft.owner(conversation, None, epoch);
        draft.count(conversation, Tally::Handled);
    }
    match &conversation.phase {
        Phase::Active(active) => draft.agent_done(conversation, &active.agent, true),
        // A conversation on hold has no reservation of its remote agent, so there is nothing to
        // report to that cell.
        Phase::OnHold(_) if draft.state.guest_of(conversation).is_some() => {}
        Phase::OnHold(hold) => handled_on_hold(draft, hold, by_owner),
        _ => {}
    }
    draft.push(Event::Ended {
        conversation: conversation.id,
        how,
    });
}

/// Counts a conversation that ends while on hold as handled, and updates the agent's idle time. No
/// capacity is freed, because the hold already freed it.
///
/// If the agent ends it, their idle time starts now. If another party or the hold timeout ends it
/// and the agent had replied, their idle time starts at the beginning of the hold, unless they have
/// handled other work since.
fn handled_on_hold(draft: &mut Draft<'_>, hold: &OnHold, by_owner: bool) {
    let now = draft.now();
    let by_hour = draft.state.is_counted_by_hour(&hold.agent);
    if let Some(agent) = draft.agent(&hold.agent) {
        if by_owner {
            agent.idle_since = now;
        } else if hold.replied {
            agent.idle_since = agent.idle_since.max(hold.since);
        }
        agent.handled += 1;
        if by_hour {
            agent.count_lately(now);
        }
    }
}

/// Ends an active conversation. It closes for the customer, and the agent enters wrap-up if the
/// queue's wrap-up mode calls for it.
fn end_active(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    active: &Active,
    (by, reason): (Author, Option<&str>),
    asked: bool,
) -> Result<(), Refusal> {
    let rules = draft.rules(conversation)?;
    let wanted = match rules.wrap_up {
        WrapUpMode::OnRequest => asked,
        WrapUpMode::Mandatory => true,
        _ => rules.timers.wrap_up_ms > 0,
    };
    // An agent who is logged out skips wrap-up.
    let there = draft.state.held_claim(conversation).is_some()
        || draft
            .agent_now(&active.agent)
            .is_some_and(|agent| agent.session.is_some());
    if !wanted || !there {
        end_saying(draft, conversation, Ending::Closed, (by, reason));
        return Ok(());
    }
    let epoch = next_epoch(conversation.owner_epoch);
    draft.end_work(conversation);
    draft.item(conversation, closed_item(by, reason));
    let wrap_up = WrapUp {
        agent: active.agent.clone(),
        since: draft.now(),
        units: match planted(Mutant::WrapUpWithoutUnits) {
            true => 0,
            false => active.units,
        },
        mode: rules.wrap_up,
        limit_ms: rules.timers.wrap_up_ms,
    };
    draft.phase(conversation, Phase::WrapUp(wrap_up), epoch);
    draft.owner(conversation, Some(active.agent.clone()), epoch);
    Ok(())
}

pub(super) fn rate(draft: &mut Draft<'_>, rate: &Rate) -> Result<Done, Refusal> {
    let conversation = find_last(draft.state, rate.conversation)?;
    let hash = fingerprint::of_rate(rate);
    if let Some(done) = copy_of(conversation, &Actor::Customer, &rate.request_id, hash)? {
        return Ok(done);
    }
    if !(1..=5).contains(&rate.score) {
        return Err(Refusal::ScoreOutOfRange { score: rate.score });
    }
    check_length("comment", rate.comment.len(), COMMENT_BYTES_MAX)?;
    if !conversation.phase.is_over() {
        return Err(wrong_state(conversation));
    }
    check_unsealed(conversation)?;
    if conversation.rating.is_some() {
        return Err(Refusal::NotAllowed {
            actor: "customer",
            act: "rate twice",
        });
    }
    let rating = Rating {
        score: rate.score,
        comment: rate.comment.as_str().into(),
        at: draft.now(),
    };
    draft.push(Event::Rated {
        conversation: conversation.id,
        rating: Box::new(rating),
    });
    draft.count(conversation, Tally::Rated { score: rate.score });
    let done = Done::Nothing;
    draft.remember(
        request(conversation, &Actor::Customer, &rate.request_id, hash),
        &done,
    )?;
    Ok(done)
}
