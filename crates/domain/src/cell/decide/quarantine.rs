//! Quarantines a conversation after a state machine defect, and notifies the agents involved.
//!
//! The `Quarantined` event alone makes the state consistent. The other events only notify clients
//! and update counters. Defects are caught in `apply`.

use crate::cell::conversation::{Conversation, Ending, Phase};
use crate::cell::draft::{Draft, next_epoch};
use crate::cell::event::{Event, Tally};
use crate::cell::floor::OfferOutcome;

/// Takes a conversation away from its agents and quarantines it.
pub(crate) fn quarantine(draft: &mut Draft<'_>, conversation: &Conversation) {
    let (id, index) = (conversation.id, draft.index());
    draft.end_work(conversation);
    if let Phase::Offered(offered) = &conversation.phase {
        draft.end_offers(conversation, offered, OfferOutcome::Rescinded);
    }
    draft.push(Event::Quarantined {
        conversation: id,
        index,
    });
    if conversation.phase.owner().is_some() {
        draft.owner(conversation, None, next_epoch(conversation.owner_epoch));
    }
    match &conversation.phase {
        Phase::Active(active) => draft.agent_done(conversation, &active.agent, true),
        Phase::WrapUp(wrap_up) => {
            draft.count(conversation, Tally::Handled);
            draft.agent_done(conversation, &wrap_up.agent, true);
            draft.push(Event::Ended {
                conversation: id,
                how: Ending::Closed,
            });
        }
        Phase::Bot | Phase::Queued(_) | Phase::Offered(_) | Phase::OnHold(_) | Phase::Closed(_) => {
        }
    }
}
