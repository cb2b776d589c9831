//! Invariant: an open offer carries the conversation's current fencing token (owner epoch) and
//! targets an agent with a live session.

use types::ids::ConversationId;

use crate::command::LeaseState;
use crate::conversation::{Conversation, Offer, Phase};
use crate::invariants::InvariantKind;
use crate::invariants::framework::{
    AppliedEntry, CheckResult, FullState, Invariant, ViolationSubject, violated,
};
use crate::invariants::shadow::ShadowState;
use crate::state::State;

#[derive(Default)]
pub(crate) struct OffersMatchEpoch;

impl Invariant for OffersMatchEpoch {
    fn check_state(&self, whole: &FullState<'_>) -> CheckResult {
        let all = whole.state.conversations();
        let mut open = all.flat_map(|found| open(found).iter().map(move |offer| (found, offer)));
        open.try_for_each(|(found, offer)| {
            let agent = whole.state.agents.get(&offer.agent);
            let alive = agent.is_some_and(|agent| agent.lease == LeaseState::Alive);
            let is_local = offer.id.agent_cell == whole.state.meta.cell;
            if has_valid_session(whole.state, found, offer) && (alive || !is_local) {
                Ok(())
            } else {
                fail_absent_agent(found.id, offer)
            }
        })
    }

    fn on_conversation_touched(
        &mut self,
        known: &ShadowState,
        at: &AppliedEntry<'_>,
        is: &Conversation,
    ) -> CheckResult {
        let Some(was) = known.tracked(is.id.index) else {
            return Ok(());
        };
        open(is).iter().try_for_each(|offer| {
            let named = was.offers.iter().find(|(open, ..)| *open == offer.id);
            if named.is_none_or(|(.., epoch)| *epoch != is.owner_epoch) {
                let what = format!(
                    "offer {} of conversation {} does not carry the current owner epoch",
                    offer.id, is.id
                );
                let about = ViolationSubject::ConversationAndAgent(is.id, offer.agent.clone());
                return violated(InvariantKind::OffersMatchEpoch, about, what);
            }
            if has_valid_session(at.state, is, offer) {
                Ok(())
            } else {
                fail_absent_agent(is.id, offer)
            }
        })
    }
}

/// Returns the open offers of a conversation.
fn open(found: &Conversation) -> &[Offer] {
    match &found.phase {
        Phase::Offered(offered) => &offered.to,
        _ => &[],
    }
}

/// Returns true if the offer targets the agent's current session or, for a remote agent, the
/// session for which the reservation was granted.
fn has_valid_session(state: &State, found: &Conversation, offer: &Offer) -> bool {
    if offer.id.agent_cell == state.meta.cell {
        let agent = state.agents.get(&offer.agent);
        return agent.is_some_and(|agent| agent.session == Some(offer.session));
    }
    let guest = state.cross_cell.remote_agents.get(&found.id.index);
    guest.is_some_and(|guest| {
        (guest.cell, guest.request_number, guest.session)
            == (offer.id.agent_cell, Some(offer.id.n), offer.session)
    })
}

fn fail_absent_agent(id: ConversationId, offer: &Offer) -> CheckResult {
    let what = format!(
        "offer {} targets an agent who is unreachable or has a different session",
        offer.id
    );
    let about = ViolationSubject::ConversationAndAgent(id, offer.agent.clone());
    violated(InvariantKind::OffersMatchEpoch, about, what)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::*;

    #[test]
    fn detects_offer_with_stale_epoch() {
        let (acd, ann) = cell_with_open_offer();
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.touch(ann);
        assert_eq!(fixture.check_all(), Ok(()));
        fixture.after(ann).owner_epoch.0 += 1;
        assert_eq!(fixture.violated_rule(), InvariantKind::OffersMatchEpoch);
    }

    #[test]
    fn detects_offer_to_absent_agent() {
        let (acd, ann) = cell_with_open_offer();
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.touch(ann);
        agent_mut(&mut fixture.after, "ana").session = None;
        assert_eq!(fixture.violated_rule(), InvariantKind::OffersMatchEpoch);
        let mut state = acd.state().clone();
        assert_eq!(check_state(&OffersMatchEpoch, &state), Ok(()));
        agent_mut(&mut state, "ana").lease = LeaseState::Lost;
        let found = check_state(&OffersMatchEpoch, &state);
        assert_eq!(rule_of(found), Some(InvariantKind::OffersMatchEpoch));
    }
}
