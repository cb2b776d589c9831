//! Decides the command that removes erased customers and redacted text. See [`crate::archive::purge`].

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::archive::purge::{PURGE_BATCH_MAX, Purge};
use crate::command::reply::CommandResult;
use crate::conversation::Phase;
use crate::decide::handling::end_wrap_up;
use crate::event::Event;
use crate::event::batch::EventBatch;

pub(crate) fn purge(batch: &mut EventBatch<'_>, purge: &Purge) -> CommandResult {
    let state = batch.state;
    let index = batch.index();
    let conversations = BTreeSet::from_iter(purge.conversations.iter().take(PURGE_BATCH_MAX));
    let mut wrapping_up = None;
    for conversation in conversations.into_iter().filter_map(|id| state.conversations.get(id)) {
        match &conversation.phase {
            Phase::WrapUp(_) => wrapping_up = wrapping_up.or(Some(conversation)),
            Phase::Closed(closed) if closed.sealed.is_none() => {
                batch.push(Event::Sealed { conversation: conversation.id, index });
            }
            _ => {}
        }
    }
    // A second one would be decided from the state of its agent before the first.
    if let Some(conversation) = wrapping_up {
        end_wrap_up(batch, conversation);
    }
    for &key_hash in purge.customers.iter().take(PURGE_BATCH_MAX) {
        if state.idle_customer(key_hash).is_some() {
            batch.push(Event::CustomerPurged { key_hash });
        }
    }
    if let Some(redaction) = &purge.redaction
        && let Some(found) = state.conversations.get(&redaction.conversation)
        && !found.is_sealed()
    {
        batch.push(Event::Redacted { conversation: found.id, redaction: redaction.clone() });
    }
    if let Some(rewrite) = &purge.rewrite
        && state.meta.archive.accepts(rewrite)
    {
        batch.push(Event::ArchiveRewritten(Arc::new(rewrite.clone())));
    }
    CommandResult::Nothing
}
