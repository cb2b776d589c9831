//! Handles conversations whose remote agent is lost, has logged out or has returned.
//!
//! The rules are the same as for local agents (see `lease`), and a repeated report has no effect.
//! Remote agent requests and reservations are in `cross_cell`.

use super::across::ask_to_resume;
use super::lease::{holder_lost, owner_lost, pass_on_held, say_off_shift};
use super::offer::rescind;
use crate::cell::command::{AgentAway, LeaseState};
use crate::cell::conversation::{Active, Conversation, Held, Phase, Waiting};
use crate::cell::draft::Draft;
use crate::cell::reply::Done;
use crate::cell::state::State;
use crate::cell::transcript::{HoldReason, RequeueReason};

pub(super) fn away(draft: &mut Draft<'_>, away: &AgentAway) -> Done {
    let state = draft.state;
    for offer in &away.offers {
        let claim = state.across.claim(*offer);
        let found = claim.and_then(|claim| state.conversations.get(&claim.conversation));
        if let Some(conversation) = found
            && state.held_claim(conversation) == Some(*offer)
            && state
                .guest(conversation.id.index)
                .is_some_and(|guest| guest.session == away.session)
        {
            lose(draft, conversation, away);
        }
    }
    hear_of_kept(draft, away);
    Done::Nothing
}

/// Applies a remote agent's lease change to the conversations that were kept for them, following
/// the same rules as for a local agent.
fn hear_of_kept(draft: &mut Draft<'_>, away: &AgentAway) {
    let state = draft.state;
    let index = state.derived.agents.get(&away.agent);
    for index in index.into_iter().flat_map(|found| &found.conversations) {
        let (Some(conversation), Some(guest)) =
            (state.conversations.get(index), state.guest(*index))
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
                drop(ask_to_resume(draft, conversation, guest));
            }
            (Phase::OnHold(hold), LeaseState::Gone) => pass_on_held(draft, conversation, hold),
            (Phase::OnHold(hold), LeaseState::Lost)
                if away.silent_ms >= lost_ms(state, conversation, away) =>
            {
                holder_lost(draft, conversation, hold);
            }
            // Reset the flag so that the queue's policy applies again if the agent is lost again.
            (Phase::Active(active), LeaseState::Alive) if active.lost_handled => {
                let back = Active {
                    lost_handled: false,
                    ..active.clone()
                };
                draft.phase(conversation, Phase::Active(back), conversation.owner_epoch);
            }
            _ => {}
        }
    }
}

/// Applies a remote agent's lease change to a conversation that holds a reservation of that agent,
/// following the same rules as for a local agent.
fn lose(draft: &mut Draft<'_>, conversation: &Conversation, away: &AgentAway) {
    match (&conversation.phase, away.state) {
        (_, LeaseState::Alive) => {}
        (Phase::Offered(offered), _) => rescind(draft, conversation, offered, &[&away.agent]),
        (Phase::Active(active), LeaseState::Lost)
            if !active.lost_handled
                && away.silent_ms >= lost_ms(draft.state, conversation, away) =>
        {
            owner_lost(draft, conversation, active);
        }
        (Phase::Active(_), LeaseState::Gone) => {
            let waiting = Waiting {
                prefer: None,
                held: Held::No,
            };
            if away.off_shift {
                say_off_shift(draft, conversation, &away.agent);
            }
            draft.requeue(conversation, RequeueReason::AgentLeft, waiting);
        }
        (Phase::WrapUp(_), LeaseState::Gone) => super::own::end_wrap_up(draft, conversation),
        _ => {}
    }
}

/// Returns how long, in milliseconds, the owner may be silent before the queue's `on_agent_lost`
/// policy applies.
fn lost_ms(state: &State, conversation: &Conversation, away: &AgentAway) -> u64 {
    let rules = state.rules(conversation);
    let usual_ms = rules.map_or(0, |rules| rules.timers.agent_lost_ms);
    let policy = state.plan().map(|plan| &plan.policy);
    match policy {
        Some(policy) if away.our_fault => usual_ms.min(policy.lost_site_down_ms),
        _ => usual_ms,
    }
}

impl State {
    /// Returns true if this report about a remote agent would produce any events. The leader uses
    /// this to avoid logging repeated reports.
    pub fn away_matters(&self, said: &AgentAway) -> bool {
        let mut draft = Draft::new(self);
        away(&mut draft, said);
        !draft.finish().is_empty()
    }
}
