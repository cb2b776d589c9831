//! Invariant: an open offer carries the current owner epoch and targets an agent with a live
//! session.

use super::Rule;
use super::frame::{About, At, Found, Invariant, Whole, broken};
use super::known::Known;
use crate::cell::command::LeaseState;
use crate::cell::conversation::{Conversation, Offer, Phase};
use crate::cell::state::State;
use crate::ids::ConversationId;

#[derive(Default)]
pub(super) struct OffersNameTheEpoch;

impl Invariant for OffersNameTheEpoch {
    fn whole(&self, whole: &Whole<'_>) -> Found {
        let all = whole.state.conversations();
        let mut open = all.flat_map(|found| open(found).iter().map(move |offer| (found, offer)));
        open.try_for_each(|(found, offer)| {
            let agent = whole.state.agents.get(&offer.agent);
            let alive = agent.is_some_and(|agent| agent.lease == LeaseState::Alive);
            let ours = offer.id.agent_cell == whole.state.meta.cell;
            match is_there(whole.state, found, offer) && (alive || !ours) {
                true => Ok(()),
                false => to_nobody(found.id, offer),
            }
        })
    }

    fn touched(&mut self, known: &Known, at: &At<'_>, is: &Conversation) -> Found {
        let Some(was) = known.seen(is.id.index) else {
            return Ok(());
        };
        open(is).iter().try_for_each(|offer| {
            let named = was.offers.iter().find(|(open, ..)| *open == offer.id);
            if named.is_none_or(|(.., epoch)| *epoch != is.owner_epoch) {
                let what = format!("offer {} of conversation {} does not carry the current owner epoch", offer.id, is.id);
                let about = About::Both(is.id, offer.agent.clone());
                return broken(Rule::OffersNameTheEpoch, about, what);
            }
            match is_there(at.state, is, offer) {
                true => Ok(()),
                false => to_nobody(is.id, offer),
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
fn is_there(state: &State, found: &Conversation, offer: &Offer) -> bool {
    if offer.id.agent_cell == state.meta.cell {
        let agent = state.agents.get(&offer.agent);
        return agent.is_some_and(|agent| agent.session == Some(offer.session));
    }
    let guest = state.across.guests.get(&found.id.index);
    guest.is_some_and(|guest| {
        (guest.cell, guest.claim, guest.session)
            == (offer.id.agent_cell, Some(offer.id.n), offer.session)
    })
}

fn to_nobody(id: ConversationId, offer: &Offer) -> Found {
    let what = format!(
        "offer {} targets an agent who is unreachable or has a different session",
        offer.id
    );
    let about = About::Both(id, offer.agent.clone());
    broken(Rule::OffersNameTheEpoch, about, what)
}

#[cfg(test)]
mod tests {
    use super::super::made::*;
    use super::*;

    #[test]
    fn detects_offer_with_stale_epoch() {
        let (floor, ann) = asked();
        let mut made = Made::of(&floor);
        made.touch(ann);
        assert_eq!(made.judged(), Ok(()));
        made.after(ann).owner_epoch.0 += 1;
        assert_eq!(made.breaks(), Rule::OffersNameTheEpoch);
    }

    #[test]
    fn detects_offer_to_absent_agent() {
        let (floor, ann) = asked();
        let mut made = Made::of(&floor);
        made.touch(ann);
        person(&mut made.after, "ana").session = None;
        assert_eq!(made.breaks(), Rule::OffersNameTheEpoch);
        let mut state = floor.state().clone();
        assert_eq!(whole(&OffersNameTheEpoch, &state), Ok(()));
        person(&mut state, "ana").lease = LeaseState::Lost;
        let found = whole(&OffersNameTheEpoch, &state);
        assert_eq!(rule_of(found), Some(Rule::OffersNameTheEpoch));
    }
}
