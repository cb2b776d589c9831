//! Shows the replies of a ticket's timeline in the transcript of the conversation that they answer.
//!
//! A mail is sent from its ticket, so its conversation has only the customer's side.

use proto_api::v1::author::Kind as AuthorKind;
use proto_api::v1::transcript_item::Content;
use proto_api::v1::{Attachment, Author, ConversationSummary, Message, TranscriptItem};

use crate::v1::{ActorKind, EntryKind, TicketEntry};

/// Added to an entry's sequence number, so that it differs from those of the transcript's own items.
const SEQUENCE_OFFSET: u64 = 1 << 52;
/// The most replies that are added. With 64 KiB each, they stay far below a response's limit.
const REPLIES_MAX: usize = 20;

/// Inserts the staff's replies from the conversation's start until the customer writes in a later one.
///
/// `agent_of` returns the agent of a user, or an empty string.
pub fn add_replies<'a>(
    conversation: &ConversationSummary,
    timeline: impl Iterator<Item = &'a TicketEntry>,
    agent_of: impl Fn(&str) -> String,
    items: &mut Vec<TranscriptItem>,
) {
    let id = conversation.conversation_id.as_str();
    let messages = timeline.filter(|entry| entry.kind() == EntryKind::Comment && entry.public);
    let is_later = |entry: &TicketEntry| {
        !["", id].contains(&entry.conversation_id.as_str())
            && (1..=entry.wall_ms).contains(&conversation.ended_wall_ms)
    };
    let replies = messages
        .filter(|entry| entry.wall_ms >= conversation.opened_wall_ms)
        .take_while(|entry| !is_later(entry))
        .filter(|entry| entry.actor_kind() == ActorKind::Staff && entry.conversation_id.is_empty());
    for reply in replies.take(REPLIES_MAX) {
        let position = items.partition_point(|item| item.wall_ms <= reply.wall_ms);
        items.insert(position, to_item(reply, agent_of(&reply.actor)));
    }
}

fn to_item(reply: &TicketEntry, agent: String) -> TranscriptItem {
    let mut author = Author { display_name: reply.actor_name.clone(), ..Author::default() };
    if agent.is_empty() {
        author.set_kind(AuthorKind::Supervisor);
        author.name.clone_from(&reply.actor);
    } else {
        author.set_kind(AuthorKind::Agent);
        author.name = agent;
    }
    let attachments = reply.attachments.iter().map(|file| Attachment {
        id: file.id.clone(),
        name: file.name.clone(),
        content_type: file.content_type.clone(),
        size_bytes: file.size_bytes,
    });
    let message = Message {
        request_id: reply.message_id.clone(),
        author: Some(author),
        text: reply.text.clone(),
        attachments: attachments.collect(),
        ..Message::default()
    };
    TranscriptItem {
        sequence: SEQUENCE_OFFSET + u64::from(reply.sequence),
        wall_ms: reply.wall_ms,
        content: Some(Content::Message(message)),
        ..TranscriptItem::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversation_gets_its_own_public_replies() {
        let entry = |wall_ms: u64, kind: ActorKind, conversation_id: &str| TicketEntry {
            kind: EntryKind::Comment.into(),
            actor_kind: kind.into(),
            public: true,
            wall_ms,
            conversation_id: conversation_id.to_owned(),
            ..TicketEntry::default()
        };
        let timeline = [
            entry(1, ActorKind::Staff, ""),
            entry(2, ActorKind::Customer, "c1-2"),
            TicketEntry { public: false, ..entry(3, ActorKind::Staff, "") },
            entry(4, ActorKind::Staff, ""),
            entry(6, ActorKind::Customer, "c1-3"),
            entry(7, ActorKind::Staff, ""),
        ];
        let conversation = ConversationSummary {
            conversation_id: "c1-2".to_owned(),
            opened_wall_ms: 2,
            ended_wall_ms: 5,
            ..ConversationSummary::default()
        };
        let item = |wall_ms| TranscriptItem { wall_ms, ..TranscriptItem::default() };
        let mut items = vec![item(2), item(5)];
        add_replies(&conversation, timeline.iter(), str::to_owned, &mut items);
        assert_eq!(Vec::from_iter(items.iter().map(|item| item.wall_ms)), [2, 4, 5]);
    }
}
