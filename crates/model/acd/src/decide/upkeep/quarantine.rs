//! Quarantines a conversation that caused a state machine panic, which freezes it until a
//! supervisor releases it, and notifies the agents involved.
//!
//! The `Quarantined` event alone makes the state consistent. The other events only notify clients
//! and update counters. Panics are caught in `apply`.

use crate::conversation::{Conversation, Ending, Phase};
use crate::event::batch::EventBatch;
use crate::event::{CounterDelta, Event};
use crate::state::queue_stats::OfferOutcome;

/// Takes a conversation that caused a panic away from its agents and freezes it until a supervisor
/// releases it.
pub(crate) fn quarantine(batch: &mut EventBatch<'_>, conversation: &Conversation) {
    let (id, index) = (conversation.id, batch.index());
    batch.end_work(conversation);
    if let Phase::Offered(offered) = &conversation.phase {
        batch.end_offers(conversation, offered, OfferOutcome::Rescinded);
    }
    batch.push(Event::Quarantined { conversation: id, index });
    if conversation.phase.owner().is_some() {
        batch.set_owner(conversation, None, batch.state.next_epoch(conversation));
    }
    match &conversation.phase {
        Phase::Active(active) => batch.agent_done(conversation, &active.agent, true),
        Phase::WrapUp(wrap_up) => {
            batch.count(conversation, CounterDelta::Handled);
            batch.agent_done(conversation, &wrap_up.agent, true);
            batch.push(Event::Ended { conversation: id, how: Ending::Closed });
        }
        Phase::Bot | Phase::Queued(_) | Phase::Offered(_) | Phase::OnHold(_) | Phase::Closed(_) => {
        }
    }
}
