//! Converts transcript items and internal notes into API messages.
//!
//! Every item is returned, even if its text cannot be decoded. `leader` determines the delivery
//! order.

use std::collections::BTreeMap;

use acd::conversation::Conversation;
use acd::conversation::redaction::MASK_BYTE;
use acd::conversation::transcript::{
    Author as By, HoldReason, Item, ItemKind, Message, RemarkItem, RequeueReason,
};
use ports::requests::redaction::MARK;
use proto_api::v1::author::Kind;
use proto_api::v1::conversation_change::Kind as ChangeKind;
use proto_api::v1::{self as api, Author, ConversationChange, InternalNote};
use types::ids::{AgentId, Attachment, Body, Sequence};

/// Upper estimate of the encoded size of an item or note without its text, in bytes. It covers the
/// author's names, the request ID and the timestamps.
const ENTRY_BYTES: usize = 640;

/// Returns the transcript items after `cursor` that fit in `budget` bytes. The budget must have
/// room for the largest message.
pub(crate) fn items_within(
    conversation: &Conversation,
    cursor: u64,
    budget: usize,
) -> impl Iterator<Item = Item> + '_ {
    let items = conversation.items_after(Sequence(cursor), usize::MAX);
    take_bytes(items, budget, Item::size_bytes)
}

/// Returns the notes after note number `cursor` that fit in `budget` bytes. The budget must have
/// room for the largest note.
pub(crate) fn notes_within(
    conversation: &Conversation,
    cursor: u64,
    budget: usize,
) -> impl Iterator<Item = &RemarkItem> {
    let seen = conversation.remarks.partition_point(|note| note.number <= cursor);
    let notes = conversation.remarks.iter().skip(seen).map(|note| &**note);
    take_bytes(notes, budget, |note| note.body.bytes.len())
}

fn take_bytes<T>(
    entries: impl Iterator<Item = T>,
    budget: usize,
    text_bytes: impl Fn(&T) -> usize,
) -> impl Iterator<Item = T> {
    let mut used = 0;
    entries.take_while(move |entry| {
        used += ENTRY_BYTES + text_bytes(entry);
        used <= budget
    })
}

/// Caches the display names of a conversation's authors for one stream or listing.
#[derive(Default)]
pub(crate) struct AuthorCache {
    customer: Author,
    agents: BTreeMap<AgentId, String>,
    /// Whether the conversation ended because the customer left while waiting.
    abandoned: bool,
}

impl AuthorCache {
    /// Creates a cache that contains the conversation's customer.
    pub(crate) fn for_conversation(conversation: &Conversation) -> Self {
        let customer = Author {
            kind: Kind::Customer.into(),
            name: conversation.customer.to_string(),
            display_name: conversation.display_name.to_string(),
        };
        Self { customer, agents: BTreeMap::new(), abandoned: is_abandoned(conversation) }
    }

    /// Records how the conversation ended, if it did so after the cache was created.
    pub(crate) fn record_ending(&mut self, conversation: &Conversation) {
        self.abandoned = is_abandoned(conversation);
    }

    /// Converts an author. `look_up` is called once per agent to get the display name.
    pub(crate) fn author(&mut self, by: &By, look_up: impl FnOnce(&AgentId) -> String) -> Author {
        match by {
            By::Customer => self.customer.clone(),
            By::Agent(agent) => {
                let display_name = match self.agents.get(agent) {
                    Some(name) => name.clone(),
                    None => {
                        self.agents.entry(agent.clone()).or_insert_with(|| look_up(agent)).clone()
                    }
                };
                Author { kind: Kind::Agent.into(), name: agent.to_string(), display_name }
            }
            By::Bot => Author { kind: Kind::Bot.into(), ..Author::default() },
            By::Supervisor(supervisor) => Author {
                kind: Kind::Supervisor.into(),
                name: supervisor.to_string(),
                display_name: supervisor.to_string(),
            },
            By::System => Author { kind: Kind::System.into(), ..Author::default() },
        }
    }
}

fn is_abandoned(conversation: &Conversation) -> bool {
    super::summaries::conversation_state(&conversation.phase) == api::ConversationState::Abandoned
}

/// Converts a transcript item into its API form.
pub(crate) fn item(
    item: &Item,
    speakers: &mut AuthorCache,
    look_up: impl FnOnce(&AgentId) -> String,
) -> api::TranscriptItem {
    use api::transcript_item::Content;
    let content = match &item.kind {
        ItemKind::Message(message) => Content::Message(self::message(message, speakers, look_up)),
        kind => Content::Change(change(kind, speakers, look_up)),
    };
    api::TranscriptItem {
        sequence: item.sequence.0,
        at_ms: item.at.0,
        wall_ms: item.wall_ms,
        content: Some(content),
    }
}

fn message(
    message: &Message,
    speakers: &mut AuthorCache,
    look_up: impl FnOnce(&AgentId) -> String,
) -> api::Message {
    api::Message {
        request_id: message.id.to_string(),
        author: Some(speakers.author(&message.author, look_up)),
        text: text(&message.body),
        sent_ms: message.sent_ms,
        attachments: message.body.attachments.iter().map(attachment).collect(),
    }
}

fn attachment(file: &Attachment) -> api::Attachment {
    api::Attachment {
        id: file.id.to_string(),
        name: file.name.to_string(),
        content_type: file.content_type.to_string(),
        size_bytes: file.size_bytes,
    }
}

fn change(
    kind: &ItemKind,
    speakers: &mut AuthorCache,
    look_up: impl FnOnce(&AgentId) -> String,
) -> ConversationChange {
    let change = |kind: ChangeKind, text: String| ConversationChange {
        kind: kind.into(),
        text,
        ..ConversationChange::default()
    };
    match kind {
        // Unreachable: `item` handles messages itself.
        ItemKind::Message(_) => ConversationChange::default(),
        ItemKind::Joined { agent, display_name } => {
            let by = Author {
                kind: Kind::Agent.into(),
                name: agent.to_string(),
                display_name: display_name.to_string(),
            };
            ConversationChange { by: Some(by), ..change(ChangeKind::Joined, String::new()) }
        }
        ItemKind::Requeued { reason } => {
            change(ChangeKind::Requeued, requeue_reason_text(*reason).to_owned())
        }
        ItemKind::Held { reason } => change(ChangeKind::Held, hold_reason_text(*reason).to_owned()),
        ItemKind::Resumed => change(ChangeKind::Resumed, String::new()),
        ItemKind::TransferredToQueue { queue } => {
            change(ChangeKind::Transferred, queue.to_string())
        }
        ItemKind::TransferredToAgent { agent } => {
            let by = speakers.author(&By::Agent(agent.clone()), look_up);
            ConversationChange {
                to_agent: by.name,
                ..change(ChangeKind::Transferred, by.display_name)
            }
        }
        ItemKind::Notice { text, .. } => change(ChangeKind::Notice, text.to_string()),
        ItemKind::Closed { by, read_sequence, .. } => ConversationChange {
            read_sequence: read_sequence.map(|read| read.0),
            by: Some(speakers.author(by, look_up)),
            ..if speakers.abandoned {
                change(ChangeKind::Abandoned, String::new())
            } else {
                change(ChangeKind::Closed, String::new())
            }
        },
    }
}

/// Converts an internal note, which only agents and supervisors see, into its API form.
pub(crate) fn note(
    note: &RemarkItem,
    speakers: &mut AuthorCache,
    look_up: impl FnOnce(&AgentId) -> String,
) -> InternalNote {
    InternalNote {
        number: note.number,
        after_sequence: note.after.0,
        at_ms: note.at.0,
        wall_ms: note.wall_ms,
        author: Some(speakers.author(&note.author, look_up)),
        text: text(&note.body),
    }
}

/// Decodes a message body. Bytes that are not valid UTF-8 (for example, because the encryption key
/// is gone) become replacement characters.
fn text(body: &Body) -> String {
    if let Ok(text) = str::from_utf8(&body.bytes) {
        return text.to_owned();
    }
    let mut text = String::new();
    for run in body.bytes.chunk_by(|one, next| (*one == MASK_BYTE) == (*next == MASK_BYTE)) {
        if run.starts_with(&[MASK_BYTE]) {
            text.push_str(MARK);
        } else {
            text.push_str(&String::from_utf8_lossy(run));
        }
    }
    text
}

fn requeue_reason_text(reason: RequeueReason) -> &'static str {
    match reason {
        RequeueReason::AgentLost => "agent disconnected",
        RequeueReason::AgentLeft => "agent logged out",
        RequeueReason::NoFirstReply => "no first response",
        RequeueReason::AgentBusy => "agent busy",
        RequeueReason::Quarantined => "quarantined",
        RequeueReason::BySupervisor => "by a supervisor",
    }
}

fn hold_reason_text(reason: HoldReason) -> &'static str {
    match reason {
        HoldReason::ByAgent => "by the agent",
        HoldReason::CustomerSilent => "customer idle",
        HoldReason::AgentLost => "agent disconnected",
    }
}
