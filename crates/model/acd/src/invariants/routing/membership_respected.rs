//! Invariant: only the members of its queue are offered a conversation, or own it. This holds for
//! remote agents too, and through every change of the queue or the routing configuration. Only a call
//! in progress stays with an agent who is no longer a member.

use crate::conversation::{Conversation, Phase};
use crate::event::Event;
use crate::invariants::framework::{
    AppliedEntry, CheckResult, Invariant, ViolationSubject, violated,
};
use crate::invariants::shadow::ShadowState;
use crate::invariants::{InvariantKind, reference};
use crate::state::State;

#[derive(Default)]
pub(crate) struct MembershipRespected;

impl Invariant for MembershipRespected {
    fn on_event(&mut self, _: &ShadowState, at: &AppliedEntry<'_>, event: &Event) -> CheckResult {
        let state = at.state;
        let id = match event {
            Event::OfferMade(made) => made.conversation,
            Event::PhaseChanged { conversation, .. }
            | Event::QueueEntered { conversation, .. }
            | Event::Routed { conversation, .. } => *conversation,
            Event::RoutingConfigActivated { .. } => {
                return state.conversations().try_for_each(|found| check(state, found));
            }
            _ => return Ok(()),
        };
        state.conversation(id).map_or(Ok(()), |found| check(state, found))
    }
}

fn check(state: &State, found: &Conversation) -> CheckResult {
    let agents = match &found.phase {
        _ if found.quarantined.is_some() => Vec::new(),
        Phase::Offered(offered) => offered.to.iter().map(|offer| &offer.agent).collect(),
        Phase::Active(active) if !found.is_call() => vec![&active.agent],
        Phase::OnHold(hold) => vec![&hold.agent],
        _ => Vec::new(),
    };
    let queue = &found.queue;
    let Some(agent) = agents.into_iter().find(|agent| !reference::is_member(state, agent, queue))
    else {
        return Ok(());
    };
    let what = format!("agent {agent} has conversation {}, but is no member of {queue}", found.id);
    let subject = ViolationSubject::ConversationAndAgent(found.id, agent.clone());
    violated(InvariantKind::MembershipRespected, subject, what)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::invariants::fixtures::*;
    use crate::testing::TestAcd;

    #[test]
    fn detects_offer_to_an_agent_who_is_no_member() {
        let mut acd = TestAcd::new();
        acd.open("ann");
        acd.log_in("ana");
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.events.clone_from(&acd.last_events);
        assert_eq!(fixture.check_with(MembershipRespected), Ok(()));
        for record in Arc::make_mut(&mut fixture.after.queues).values_mut() {
            Arc::make_mut(&mut Arc::make_mut(record).config).staff.private = true;
        }
        let found = fixture.check_with(MembershipRespected);
        assert_eq!(rule_of(found), Some(InvariantKind::MembershipRespected));
    }
}
