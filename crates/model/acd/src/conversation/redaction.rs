//! Redaction: removes a secret, such as a card number, from a conversation.
//!
//! A conversation that is not sealed is changed by a command. An archived one has its redactions in
//! records of [`RECORD_KIND`], which every read applies, and the next purge writes them into the
//! archive's files.
//!
//! Invariant: a redaction names positions and never the secret, because it stays in the log.
//!
//! Invariant: no text changes its length, so redactions can be repeated and applied in any order.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Serialize;
use types::ids::{Body, LogIndex, Sequence};

use super::Conversation;
use super::transcript::{Item, ItemKind};
use crate::state::State;

/// The kind of the records with the redactions of archived conversations.
pub const RECORD_KIND: &str = "conversation_redaction";
/// Replaces each redacted byte of a body. It is not valid UTF-8, so no one can send it.
pub const MASK_BYTE: u8 = 0xff;
/// Replaces each redacted byte of a notice or a reason, which must stay valid UTF-8.
const MASK_ASCII: u8 = b'#';
/// Maximum number of spans in one redaction, which then takes about 4 KiB.
pub const SPANS_MAX: usize = 256;

/// What to remove from one conversation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Redaction {
    /// The log index that opened the conversation.
    pub conversation: LogIndex,
    /// The bytes to overwrite.
    pub spans: Vec<Span>,
    /// The IDs of the files that its messages lose.
    pub removed_files: BTreeSet<String>,
    /// The IDs of the files that lose their names.
    pub unnamed_files: BTreeSet<String>,
}

/// A run of bytes in one text. It is ignored if the text does not have them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Span {
    /// The text.
    pub place: Place,
    /// The offset of the first byte.
    pub start: u32,
    /// The offset after the last byte.
    pub end: u32,
}

/// One text of a conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Place {
    /// A message or a notice.
    Item(Sequence),
    /// The note with this number.
    Note(u64),
    /// The reason of the routing decision that was made at this log index. It repeats the note of a
    /// supervisor's transfer.
    Reason(LogIndex),
}

/// Returns the start of the IDs of a conversation's records of [`RECORD_KIND`].
pub fn record_prefix(conversation: LogIndex) -> String {
    format!("{:020}/", conversation.0)
}

impl Redaction {
    /// Applies the redaction to its conversation, and returns true if that has changed anything.
    pub fn apply(&self, conversation: &mut Conversation) -> bool {
        let mut is_changed = false;
        let mut items = Vec::from_iter(conversation.items.iter());
        for item in &mut items {
            is_changed |= self.apply_to_item(item);
        }
        for note in &mut conversation.remarks {
            if let Some(masked) = self.mask(Place::Note(note.number), &note.body.bytes, MASK_BYTE) {
                Arc::make_mut(note).body.bytes = masked.into();
                is_changed = true;
            }
        }
        for decision in &mut conversation.routing_decisions {
            let place = Place::Reason(decision.index);
            let reason = decision.directive.as_ref().map_or("", |directive| &directive.reason);
            if let Some(masked) = self.mask_text(place, reason)
                && let Some(directive) = &mut Arc::make_mut(decision).directive
            {
                directive.reason = masked.into();
                is_changed = true;
            }
        }
        if is_changed {
            let item_bytes: usize = items.iter().map(Item::size_bytes).sum();
            let notes = conversation.remarks.iter();
            let note_bytes: usize = notes.map(|note| note.body.bytes.len()).sum();
            conversation.message_bytes = (item_bytes + note_bytes) as u64;
            conversation.items = items.into_iter().collect();
            conversation.redactions = conversation.redactions.max(1);
        }
        is_changed
    }

    fn apply_to_item(&self, item: &mut Item) -> bool {
        let place = Place::Item(item.sequence);
        match &mut item.kind {
            ItemKind::Message(message) => {
                let body = self.redacted_body(place, &message.body);
                let is_changed = body != message.body;
                message.body = body;
                is_changed
            }
            ItemKind::Notice { text, .. } => {
                let Some(masked) = self.mask_text(place, text) else {
                    return false;
                };
                *text = masked.into();
                true
            }
            _ => false,
        }
    }

    fn redacted_body(&self, place: Place, body: &Body) -> Body {
        let mut files = body.attachments.to_vec();
        files.retain(|file| !self.removed_files.contains(&*file.id));
        for file in &mut files {
            if self.unnamed_files.contains(&*file.id) {
                file.name = Box::default();
            }
        }
        let bytes = match self.mask(place, &body.bytes, MASK_BYTE) {
            Some(masked) => masked.into(),
            // A message is never empty.
            None if body.bytes.is_empty() && files.is_empty() => Arc::from([MASK_BYTE]),
            None => body.bytes.clone(),
        };
        Body { key_id: body.key_id, bytes, attachments: files.into() }
    }

    /// Returns `bytes` with the spans of `place` overwritten, or `None` if that changes nothing.
    fn mask(&self, place: Place, bytes: &[u8], mask: u8) -> Option<Vec<u8>> {
        let mut spans = self.spans.iter().filter(|span| span.place == place).peekable();
        spans.peek()?;
        let mut masked = bytes.to_vec();
        for span in spans {
            if let Some(run) = masked.get_mut(span.start as usize..span.end as usize) {
                run.fill(mask);
            }
        }
        (masked != bytes).then_some(masked)
    }

    fn mask_text(&self, place: Place, text: &str) -> Option<String> {
        String::from_utf8(self.mask(place, text.as_bytes(), MASK_ASCII)?).ok()
    }
}

impl State {
    pub(crate) fn redact(&mut self, redaction: &Redaction) {
        self.update_conversation(redaction.conversation, |record| {
            record.redactions = record.redactions.saturating_add(1);
            redaction.apply(record);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::purge::Purge;
    use crate::command::Command;
    use crate::testing::*;
    use types::ids::ConversationId;

    /// Masks the first byte of a conversation's first message.
    fn redact_first_byte(acd: &mut TestAcd, id: ConversationId) {
        let first = acd.conversation(id).first_customer_message().unwrap();
        let spans = vec![Span { place: Place::Item(first.sequence), start: 0, end: 1 }];
        let redaction = Redaction { conversation: id.index, spans, ..Redaction::default() };
        let purge = Purge { redaction: Some(redaction.into()), ..Purge::default() };
        acd.submit(Command::Purge(purge.into())).unwrap();
    }

    fn open_with_message(acd: &mut TestAcd) -> (ConversationId, Command) {
        let mut open = acd.open_command("ann");
        open.body = Some(Body::plaintext("4111"));
        let command = Command::Open(open);
        acd.submit(command.clone()).unwrap();
        (acd.state().conversations().next().unwrap().id, command)
    }

    fn first_bytes(acd: &TestAcd, id: ConversationId) -> Vec<u8> {
        let first = acd.conversation(id).first_customer_message().unwrap();
        first.message().unwrap().body.bytes.to_vec()
    }

    #[test]
    fn retry_of_a_redacted_message_is_acknowledged_and_restores_nothing() {
        let mut acd = TestAcd::new();
        let (ann, open) = open_with_message(&mut acd);
        redact_first_byte(&mut acd, ann);
        acd.submit(open).unwrap();
        assert_eq!(first_bytes(&acd, ann), b"\xff111");
        assert_eq!(acd.conversation(ann).messages, 1);
    }

    #[test]
    fn sealed_conversation_is_not_changed() {
        let mut acd = TestAcd::new();
        let (ann, _) = open_with_message(&mut acd);
        acd.close_by(ann, supervisor()).unwrap();
        acd.wait_ms(crate::command::idempotency::IDEMPOTENCY_TTL_MS * 2);
        redact_first_byte(&mut acd, ann);
        assert_eq!(first_bytes(&acd, ann), b"4111");
    }
}
