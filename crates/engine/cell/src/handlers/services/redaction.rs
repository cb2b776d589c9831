//! Redacts a conversation for its ticket. See [`acd::conversation::redaction`].
//!
//! The leader turns the secrets into positions, so they never enter the log.

use std::ops::Range;
use std::sync::Arc;

use acd::archive::purge::Purge;
use acd::command::Command;
use acd::conversation::Conversation;
use acd::conversation::redaction::{Place, RECORD_KIND, Redaction, SPANS_MAX, Span, record_prefix};
use acd::conversation::transcript::ItemKind;
use ports::requests::errors::{exhausted, txn_refusal};
use ports::requests::redaction::{Secrets, characters};
use ports::requests::shared_records::retention::DataClass;
use ports::requests::validate;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::{RedactConversationRequest, RedactConversationResponse};
use records::{Key, Record, Txn};
use types::time_units::DAY_MS;

use crate::handlers::LeaderHandler;
use crate::requests::acd_refusal;

/// The redactions that one call commits. The caller repeats a call that needs more.
const ROUNDS_MAX: usize = 8;
/// How long a redaction's record outlasts the archive's retention, which counts in whole days.
const RETENTION_MARGIN_MS: u64 = 14 * DAY_MS;
/// The retry hint while a conversation moves to the archive, in milliseconds.
const SEALED_RETRY_MS: u64 = 500;

/// Returns the part of a note that is neither at the start nor at the end of its new text.
fn dropped_part(former: &[u8], text: &str) -> Range<usize> {
    let same = former.iter().zip(text.bytes()).take_while(|(old, new)| *old == new);
    let start = text.floor_char_boundary(same.count());
    let rest = &text[start..];
    let from_end = former[start..].iter().rev().zip(rest.bytes().rev());
    let same_at_end = from_end.take_while(|(old, new)| *old == new).count();
    let kept_bytes = rest.len() - rest.ceil_char_boundary(rest.len() - same_at_end);
    start..former.len() - kept_bytes
}

/// Returns what a conversation still has of what a request removes, or `None` if it has nothing.
fn remaining(found: &Conversation, request: &RedactConversationRequest) -> Option<Redaction> {
    let secrets = Secrets::new(&request.texts);
    let mut redaction = Redaction { conversation: found.id.index, ..Redaction::default() };
    let mut add = |place: Place, bytes: &[u8], dropped: Option<Range<usize>>| {
        for range in secrets.find(characters(bytes)).into_iter().chain(dropped) {
            redaction.spans.push(Span { place, start: range.start as u32, end: range.end as u32 });
        }
    };
    let mut files = Vec::new();
    for item in &found.items {
        let place = Place::Item(item.sequence);
        match item.kind {
            ItemKind::Message(message) => {
                add(place, &message.body.bytes, None);
                files.extend(message.body.attachments);
            }
            ItemKind::Notice { text, .. } => add(place, text.as_bytes(), None),
            _ => {}
        }
    }
    let changed_note = found.remarks.iter().find(|note| note.number == request.note);
    let former = changed_note.map(|note| &*note.body.bytes);
    let dropped = former.map(|former| dropped_part(former, &request.note_text));
    for note in &found.remarks {
        let dropped = dropped.clone().filter(|_| note.number == request.note);
        add(Place::Note(note.number), &note.body.bytes, dropped);
    }
    for decision in &found.routing_decisions {
        if let Some(directive) = &decision.directive {
            let reason = directive.reason.as_bytes();
            let dropped = dropped.clone().filter(|_| former == Some(reason));
            add(Place::Reason(decision.index), reason, dropped);
        }
    }
    for file in files {
        if request.file_ids.iter().any(|id| **id == *file.id) {
            redaction.removed_files.insert(file.id.into());
        } else if secrets.occur_in(&file.name) && redaction.unnamed_files.len() < SPANS_MAX {
            redaction.unnamed_files.insert(file.id.into());
        }
    }
    redaction.spans.truncate(SPANS_MAX);
    redaction.apply(&mut found.clone()).then_some(redaction)
}

impl LeaderHandler {
    /// Succeeds once a read of the conversation finds nothing more to remove.
    pub(crate) async fn redact_conversation(
        &self,
        request: &RedactConversationRequest,
    ) -> Result<RedactConversationResponse, Refusal> {
        let id = validate::conversation(&request.conversation_id)?;
        for _ in 0..ROUNDS_MAX {
            let found = self.find(id).await?;
            let is_sealed = found.is_sealed();
            let wanted = request.clone();
            let search = move || remaining(&found, &wanted);
            let Some(redaction) = self.handle.env().compute.run(search).await else {
                return Ok(RedactConversationResponse {});
            };
            if !is_sealed {
                let purge = Purge { redaction: Some(Arc::new(redaction)), ..Purge::default() };
                self.commit(Command::Purge(purge.into())).await?;
            } else if self.handle.view().with(|cell, _| cell.conversation(id).is_none()) {
                self.store_redaction(&redaction).await?;
            } else {
                // Only reads from the archive apply the record, and it is about to move there.
                let retry_after_ms = SEALED_RETRY_MS;
                let moving = acd::command::refusal::Refusal::JustArchived {
                    conversation: id,
                    retry_after_ms,
                };
                return Err(acd_refusal(&moving));
            }
        }
        Err(exhausted("places to redact in one call", ROUNDS_MAX * SPANS_MAX))
    }

    /// Stores the redaction of an archived conversation, even if the store is full.
    async fn store_redaction(&self, redaction: &Redaction) -> Result<(), Refusal> {
        let env = self.handle.env();
        let id = record_prefix(redaction.conversation) + &env.random.uuid();
        let value = codec::cell::purge::encode_redaction(redaction);
        let record = Record {
            expires_at_ms: DataClass::Tickets.expiry(env.clock.now_ms() + RETENTION_MARGIN_MS),
            ..Record::new(Key::new(RECORD_KIND, &id), value)
        };
        let txn = Txn { puts: vec![record], quota_bytes: u64::MAX, ..Txn::default() };
        let result = self.commit_shared(Arc::new(txn), false).await?;
        result.map(drop).map_err(|error| txn_refusal(&error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edited_note_loses_only_whole_characters_that_it_no_longer_has() {
        let dropped = |former: &'static str, text| &former[dropped_part(former.as_bytes(), text)];
        assert_eq!(dropped("Ann is rude today", "Ann is upset today"), "rude");
        assert_eq!(dropped("Call her", "Call her at ten"), "");
        assert_eq!(dropped("Call her", ""), "Call her");
        assert_eq!(dropped("Bär", "Bör"), "ä");
        assert_eq!(dropped("aä", "aĤ"), "ä");
    }
}
