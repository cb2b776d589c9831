//! Invariant: a local agent gets an offer, or a conversation back from hold that they did not ask
//! for, only while they are configured, ready, on shift and skilled. An agent who takes a
//! conversation over need only be configured and on shift. A hold that ends with the agent's call
//! counts as resumed by them.
//!
//! No agent of any cell has, or is offered, a conversation whose ticket excludes them.
//!
//! Presence, capacity, residency and contracts have their own invariants.

use types::ids::ConversationId;

use crate::agent::{Agent, Shift};
use crate::command::{Actor, Command, Transfer, TransferTarget};
use crate::conversation::ticket_routing::Assignee;
use crate::conversation::transcript::HoldReason;
use crate::conversation::{Conversation, Phase};
use crate::event::Event;
use crate::invariants::framework::{
    AppliedEntry, CheckResult, Invariant, ViolationSubject, violated,
};
use crate::invariants::shadow::ShadowState;
use crate::invariants::{InvariantKind, reference};
use crate::state::State;

#[derive(Default)]
pub(crate) struct OnlyEligibleGetWork;

impl Invariant for OnlyEligibleGetWork {
    fn on_conversation_touched(
        &mut self,
        _: &ShadowState,
        _: &AppliedEntry<'_>,
        found: &Conversation,
    ) -> CheckResult {
        let routing = &found.routing;
        let is_assigned = found.is_correspondence() && routing.assignee != Assignee::Anyone;
        let users = found.phase.capacity_users().map(|(agent, _)| agent);
        for name in users.chain(found.phase.owner()) {
            if routing.unrouted || (is_assigned && routing.assignee.agent() != Some(name)) {
                let what = format!("the ticket of conversation {} excludes agent {name}", found.id);
                let about = ViolationSubject::ConversationAndAgent(found.id, name.clone());
                return violated(InvariantKind::OnlyEligibleGetWork, about, what);
            }
        }
        Ok(())
    }

    fn on_event(
        &mut self,
        known: &ShadowState,
        at: &AppliedEntry<'_>,
        event: &Event,
    ) -> CheckResult {
        let by_owner = matches!(
            &at.entry.command,
            Command::Resume(action) if matches!(action.by, Actor::Agent { .. })
        ) || matches!(at.entry.command, Command::Pick(_));
        let (id, name) = match event {
            Event::OfferMade(made) => (made.conversation, &made.agent),
            Event::PhaseChanged { conversation, phase: Phase::Active(active), .. }
                if !by_owner
                    && known.is_on_hold(conversation.index)
                    && !follows_call(at, *conversation) =>
            {
                (*conversation, &active.agent)
            }
            _ => return Ok(()),
        };
        let state = at.state;
        let found = state.conversation(id);
        let local = found.filter(|found| state.remote_agent_of(found).is_none());
        let takes_over = matches!(
            &at.entry.command,
            Command::Transfer(Transfer { conversation, target: TransferTarget::Agent(to), .. })
                if to.take_over && to.agent == *name && *conversation == id
        );
        match local.zip(state.agents.get(name)) {
            Some((_, agent)) if takes_over && !agent.retired && !agent.is_off_shift() => Ok(()),
            Some((found, agent)) if !is_eligible(state, agent, found) => {
                let what =
                    format!("conversation {id} was given to agent {name}, who may not take it");
                let about = ViolationSubject::ConversationAndAgent(id, name.clone());
                violated(InvariantKind::OnlyEligibleGetWork, about, what)
            }
            _ => Ok(()),
        }
    }
}

/// Returns true if this entry found that the call during which a conversation was held is over.
fn follows_call(at: &AppliedEntry<'_>, id: ConversationId) -> bool {
    at.applied.events.iter().any(|event| {
        matches!(event, Event::PhaseChanged { conversation, phase: Phase::OnHold(hold), .. }
            if *conversation == id && hold.reason == HoldReason::ByAgent && !hold.during_call)
    })
}

fn is_eligible(state: &State, agent: &Agent, found: &Conversation) -> bool {
    let rules = reference::rules(state, found.class_config_version, found);
    let is_skilled = reference::is_skilled(state, agent, found)
        || reference::meets_requirements(agent, reference::requires(rules, found));
    !agent.retired && agent.wants_work() && agent.shift == Shift::On && is_skilled
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::AgentStatus;
    use crate::invariants::fixtures::*;

    #[test]
    fn detects_resume_for_agent_who_is_not_ready() {
        let mut acd = crate::testing::TestAcd::new();
        acd.log_in("ana");
        let id = acd.open_and_accept("ann");
        acd.hold(id).unwrap();
        let send = acd.send_command(id, Actor::Customer, "hello?");
        let mut fixture = EntryFixture::apply(&mut acd, Command::Send(send));
        assert_eq!(fixture.check_with(OnlyEligibleGetWork), Ok(()));
        let reason = "lunch".to_owned();
        agent_mut(&mut fixture.after, "ana").status = AgentStatus::NotReady { reason };
        let found = fixture.check_with(OnlyEligibleGetWork);
        assert_eq!(rule_of(found), Some(InvariantKind::OnlyEligibleGetWork));
    }
}
