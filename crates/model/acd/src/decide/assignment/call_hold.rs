//! Keeps the conversations that an agent has put on hold with them while they have a call.
//!
//! Invariant: between entries, a local agent's hold has `during_call` exactly if they asked for it
//! and have a call. A remote agent's cell reports their call when it is asked to resume the hold.

use crate::conversation::transcript::{Author, RequeueReason};
use crate::conversation::{Conversation, OnHold, Phase};
use crate::decide::cross_cell::request_resume;
use crate::decide::handling::resume_handling;
use crate::event::batch::EventBatch;
use crate::state::deadlines::FirstReplyTimer;

/// Updates a hold whose local agent's call has begun or ended. Afterward, a conversation in which
/// there were messages continues, whatever the agent's status, as if they had resumed it.
pub(crate) fn follow_call(batch: &mut EventBatch<'_>, conversation: &Conversation) {
    let Phase::OnHold(before) = &conversation.phase else {
        return;
    };
    let hold = set_during_call(batch, conversation, before, !before.during_call);
    if hold.during_call || !conversation.is_due_to_resume() {
        return;
    }
    let (state, agent) = (batch.state, batch.pending_agent(&hold.agent));
    let work = state.work_of(conversation);
    if let Some(units) = agent.and_then(|agent| state.check_can_resume(agent, work).ok()) {
        resume_handling(batch, conversation, &hold, units);
    } else if conversation.last_author() == Some(Author::Customer) {
        let waiting = batch.preference_for(conversation, &hold.agent);
        batch.requeue(conversation, RequeueReason::AgentBusy, waiting);
    }
}

/// Asks a remote agent's cell to resume the conversation, which it does once their call is over.
pub(crate) fn poll_remote_agent(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    hold: &OnHold,
) {
    set_during_call(batch, conversation, hold, true);
    if let Some(guest) = batch.state.remote_agent_of(conversation) {
        // If the request limit is reached, the next poll tries again.
        drop(request_resume(batch, conversation, guest));
    }
}

/// Pauses or continues the timers of a hold, and returns the new hold.
pub(crate) fn set_during_call(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    hold: &OnHold,
    during_call: bool,
) -> OnHold {
    let since = batch.now();
    let first_reply_spent_ms = FirstReplyTimer::of_hold(hold)
        .map_or(hold.first_reply_spent_ms, |timer| timer.spent_ms(&batch.state.meta.leader, since));
    let hold = OnHold { since, first_reply_spent_ms, during_call, ..hold.clone() };
    batch.set_phase(conversation, Phase::OnHold(hold.clone()), conversation.owner_epoch);
    hold
}
