//! Invariant: an agent who declines a conversation is excluded from it for a limited time.

use std::collections::BTreeMap;

use super::Rule;
use super::frame::{About, At, Found, Invariant, broken};
use super::known::Known;
use crate::cell::conversation::PASSED_OVER_MAX;
use crate::cell::event::{Event, OfferMade};
use crate::cell::state::State;
use crate::ids::{AgentId, CellTime, LogIndex};

/// Tracks which agents are excluded from each conversation, and until when.
#[derive(Default)]
pub(super) struct PassesHold {
    until: BTreeMap<LogIndex, BTreeMap<AgentId, CellTime>>,
}

impl Invariant for PassesHold {
    fn event(&mut self, _: &Known, _: &At<'_>, event: &Event) -> Found {
        match event {
            Event::PassedOver {
                conversation,
                passed,
                ..
            } => {
                let of_this = self.until.entry(conversation.index).or_default();
                of_this.insert(passed.agent.clone(), passed.until);
            }
            Event::PassesLapsed { conversation, upto } => {
                if let Some(of_this) = self.until.get_mut(&conversation.index) {
                    of_this.retain(|_, until| *until > *upto);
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
        self.until
            .retain(|index, _| state.conversations.get(index).is_some());
    }
}

impl PassesHold {
    /// Checks that an excluded agent is not offered the conversation, unless a transfer or
    /// assignment names them.
    fn check(&self, made: &OfferMade) -> Found {
        let of_this = self.until.get(&made.conversation.index);
        // At the size limit, the state machine drops the oldest exclusion.
        let of_this = of_this.filter(|passes| passes.len() < PASSED_OVER_MAX);
        if made.receipt.found.is_by_name()
            || of_this.is_none_or(|passes| !passes.contains_key(&made.agent))
        {
            return Ok(());
        }
        let what = format!("conversation {} was offered again to excluded agent {}", made.conversation, made.agent);
        let about = About::Both(made.conversation, made.agent.clone());
        broken(Rule::PassesHold, about, what)
    }
}

#[cfg(test)]
mod tests {
    use super::super::made::*;
    use super::*;
    use crate::cell::command::{Command, Decline};
    use crate::ids::ConversationId;

    /// Builds an entry in which Ana declines an offer and then gets the same offer again.
    fn again() -> (Made, ConversationId) {
        let (mut floor, ann) = asked();
        let offered = floor
            .last
            .iter()
            .find(|event| matches!(event, Event::OfferMade(_)));
        let offered = offered.expect("ana should have an offer").clone();
        let decline = Decline {
            request_id: floor.fresh(),
            offer: floor.offer_ref(ann),
            reason: "busy".into(),
        };
        let mut made = Made::apply(&mut floor, Command::Decline(decline));
        assert_eq!(made.judged(), Ok(()));
        made.events.push(offered);
        (made, ann)
    }

    #[test]
    fn detects_offer_to_agent_who_just_declined() {
        let (made, _) = again();
        let found = made.judged_by(PassesHold::default());
        assert_eq!(rule_of(found), Some(Rule::PassesHold));
    }

    #[test]
    fn allows_offer_after_exclusion_expires() {
        let (mut made, ann) = again();
        let lapsed = Event::PassesLapsed {
            conversation: ann,
            upto: CellTime(u64::MAX),
        };
        let last = made.events.len() - 1;
        made.events.insert(last, lapsed);
        assert_eq!(made.judged_by(PassesHold::default()), Ok(()));
    }
}
