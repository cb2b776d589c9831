//! Handles conversations whose remote agent is lost, has logged out or has returned.
//!
//! The rules are the same as for local agents (see `lease`), and a repeated report has no effect.
//! Remote agent requests and reservations are in `cross_cell`.

use super::assignment::offer::rescind;
use super::cross_cell::request_resume;
use super::lease::{
    add_shift_end_remark, handle_owner_lost, handle_owner_lost_on_hold, requeue_held,
};
use crate::command::reply::CommandResult;
use crate::command::{LeaseState, RemoteAgentPresence};
use crate::conversation::transcript::{HoldReason, RequeueReason};
use crate::conversation::{Active, Conversation, Exclusivity, Phase, Waiting};
use crate::event::batch::EventBatch;
use crate::state::State;

pub(super) fn away(batch: &mut EventBatch<'_>, away: &RemoteAgentPresence) -> CommandResult {
    let state = batch.state;
    for offer in &away.offers {
        let request = state.cross_cell.remote_request(*offer);
        let found = request.and_then(|request| state.conversations.get(&request.conversation));
        if let Some(conversation) = found
            && state.reserved_request(conversation) == Some(*offer)
            && state
                .remote_agent(conversation.id.index)
                .is_some_and(|guest| guest.session == away.session)
        {
            update_reserved_conversation(batch, conversation, away);
        }
    }
    update_kept_conversations(batch, away);
    if away.state == LeaseState::Gone {
        super::wrap_up::end_detached(batch, &away.agent, |one| {
            one.request().is_some_and(|offer| away.offers.contains(&offer))
        });
    }
    CommandResult::Nothing
}

/// Applies a change in the presence of another cell's agent to the conversations that were kept for
/// them, following the same rules as for a local agent.
fn update_kept_conversations(batch: &mut EventBatch<'_>, away: &RemoteAgentPresence) {
    let state = batch.state;
    let index = state.indexes.agents.get(&away.agent);
    for index in index.into_iter().flat_map(|found| &found.conversations) {
        let (Some(conversation), Some(guest)) =
            (state.conversations.get(index), state.remote_agent(*index))
        else {
            continue;
        };
        if (&guest.agent, guest.session) != (&away.agent, away.session) {
            continue;
        }
        match (&conversation.phase, away.state) {
            (Phase::OnHold(hold), LeaseState::Alive) if hold.reason == HoldReason::AgentLost => {
                // If the request limit is reached, the conversation stays on hold and the agent's
                // state is polled again.
                drop(request_resume(batch, conversation, guest));
            }
            (Phase::OnHold(hold), LeaseState::Gone) => requeue_held(batch, conversation, hold),
            (Phase::OnHold(hold), LeaseState::Lost)
                if away.silent_ms >= lost_timeout_ms(state, conversation, away) =>
            {
                handle_owner_lost_on_hold(batch, conversation, hold);
            }
            // Reset the flag so that the queue's policy applies again if the agent is lost again.
            (Phase::Active(active), LeaseState::Alive) if active.lost_handled => {
                let back = Active { lost_handled: false, ..active.clone() };
                batch.set_phase(conversation, Phase::Active(back), conversation.owner_epoch);
            }
            _ => {}
        }
    }
}

/// Applies a change in the presence of another cell's agent to a conversation for which their
/// capacity is reserved, following the same rules as for a local agent.
fn update_reserved_conversation(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    away: &RemoteAgentPresence,
) {
    match (&conversation.phase, away.state) {
        (_, LeaseState::Alive) => {}
        (Phase::Offered(offered), _) => rescind(batch, conversation, offered, &[&away.agent]),
        (Phase::Active(active), LeaseState::Lost)
            if !active.lost_handled
                && away.silent_ms >= lost_timeout_ms(batch.state, conversation, away) =>
        {
            handle_owner_lost(batch, conversation, active);
        }
        (Phase::Active(_), LeaseState::Gone) => {
            let waiting = Waiting { prefer: None, exclusivity: Exclusivity::No };
            if away.off_shift {
                add_shift_end_remark(batch, conversation, &away.agent);
            }
            batch.requeue(conversation, RequeueReason::AgentLeft, waiting);
        }
        (Phase::WrapUp(_), LeaseState::Gone) => super::handling::end_wrap_up(batch, conversation),
        _ => {}
    }
}

/// Returns how long, in milliseconds, the owner may be silent before the queue's `on_agent_lost`
/// policy applies.
fn lost_timeout_ms(state: &State, conversation: &Conversation, away: &RemoteAgentPresence) -> u64 {
    let rules = state.rules(conversation);
    let usual_ms = rules.map_or(0, |rules| rules.timers.agent_lost_ms);
    let policy = state.routing_config().map(|config| &config.policy);
    match policy {
        Some(policy) if away.our_fault => usual_ms.min(policy.agent_lost_site_down_timeout_ms),
        _ => usual_ms,
    }
}

impl State {
    /// Returns true if this report about a remote agent would produce any events. The leader uses
    /// this to avoid logging repeated reports.
    pub fn remote_lease_report_has_effect(&self, report: &RemoteAgentPresence) -> bool {
        let mut batch = EventBatch::new(self);
        away(&mut batch, report);
        !batch.finish().is_empty()
    }
}
