//! Invariant: an agent who declines a conversation is excluded from it for a limited time.

use std::collections::BTreeMap;

use types::ids::{AgentId, CellTime, LogIndex};

use crate::conversation::SKIPPED_AGENTS_MAX;
use crate::event::{Event, OfferMade};
use crate::invariants::InvariantKind;
use crate::invariants::framework::{
    AppliedEntry, CheckResult, Invariant, ViolationSubject, violated,
};
use crate::invariants::shadow::ShadowState;
use crate::matching::routing_decisions::RoutingMethod;
use crate::state::State;

/// Tracks which agents are excluded from each conversation, and until when.
#[derive(Default)]
pub(crate) struct DeclinesRespected {
    until: BTreeMap<LogIndex, BTreeMap<AgentId, CellTime>>,
}

impl Invariant for DeclinesRespected {
    fn on_event(&mut self, _: &ShadowState, _: &AppliedEntry<'_>, event: &Event) -> CheckResult {
        match event {
            Event::AgentSkipped { conversation, skipped, .. } => {
                let exclusions = self.until.entry(conversation.index).or_default();
                exclusions.insert(skipped.agent.clone(), skipped.until);
            }
            Event::SkipsExpired { conversation, upto } => {
                if let Some(exclusions) = self.until.get_mut(&conversation.index) {
                    exclusions.retain(|_, until| *until > *upto);
                }
            }
            // The offer that follows has another method if the named agent is in another cell.
            Event::RoutingDecided { conversation, decision }
                if decision.method == RoutingMethod::ToPersonalQueue =>
            {
                if let Some(exclusions) = self.until.get_mut(&conversation.index) {
                    exclusions.retain(|agent, _| Some(agent) != decision.chosen.as_ref());
                }
            }
            Event::QueueEntered { conversation, .. } | Event::Ended { conversation, .. } => {
                self.until.remove(&conversation.index);
            }
            Event::OfferMade(made) => return self.check(made),
            _ => {}
        }
        Ok(())
    }

    fn prune(&mut self, state: &State) {
        self.until.retain(|index, _| state.conversations.get(index).is_some());
    }
}

impl DeclinesRespected {
    /// Checks that an excluded agent is not offered the conversation, unless a transfer or
    /// assignment names them.
    fn check(&self, made: &OfferMade) -> CheckResult {
        let exclusions = self.until.get(&made.conversation.index);
        // At the size limit, the state machine drops the oldest exclusion.
        let exclusions = exclusions.filter(|passes| passes.len() < SKIPPED_AGENTS_MAX);
        if made.decision.method.is_by_name()
            || exclusions.is_none_or(|passes| !passes.contains_key(&made.agent))
        {
            return Ok(());
        }
        let what = format!(
            "conversation {} was offered again to excluded agent {}",
            made.conversation, made.agent
        );
        let about = ViolationSubject::ConversationAndAgent(made.conversation, made.agent.clone());
        violated(InvariantKind::DeclinesRespected, about, what)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, Decline};
    use crate::invariants::fixtures::*;
    use types::ids::ConversationId;

    /// Builds an entry in which Ana declines an offer and then gets the same offer again.
    fn reoffer_after_decline() -> (EntryFixture, ConversationId) {
        let (mut acd, ann) = cell_with_open_offer();
        let offered = acd.last_events.iter().find(|event| matches!(event, Event::OfferMade(_)));
        let offered = offered.expect("ana should have an offer").clone();
        let decline = Decline {
            request_id: acd.next_request_id(),
            offer: acd.offer_ref(ann),
            reason: "busy".into(),
        };
        let mut made = EntryFixture::apply(&mut acd, Command::Decline(decline));
        assert_eq!(made.check_all(), Ok(()));
        made.events.push(offered);
        (made, ann)
    }

    #[test]
    fn detects_offer_to_agent_who_just_declined() {
        let (made, _) = reoffer_after_decline();
        let found = made.check_with(DeclinesRespected::default());
        assert_eq!(rule_of(found), Some(InvariantKind::DeclinesRespected));
    }

    #[test]
    fn allows_offer_after_exclusion_expires() {
        let (mut made, ann) = reoffer_after_decline();
        let lapsed = Event::SkipsExpired { conversation: ann, upto: CellTime(u64::MAX) };
        let last = made.events.len() - 1;
        made.events.insert(last, lapsed);
        assert_eq!(made.check_with(DeclinesRespected::default()), Ok(()));
    }
}
