//! Converts a sealed conversation into an archive record.
//!
//! Every indexed value is derived from the record's own bytes, so a copy fetched from a peer gets
//! the same index entries. Serialization is in the `codec` crate.

use std::collections::BTreeSet;

use bytes::Bytes;
use conversation::archive_key;
use domain::cell::conversation::{Conversation, Ending, Phase};
use store::archive::{
    Dimension, Facts, Hash16, LABELS_MAX, Label, NAME_BYTES_MAX, Record, blob_hash,
};

/// Builds the archive record of a conversation. Returns `None` if the conversation is not sealed.
pub(super) fn record(conversation: &Conversation, blob: Bytes) -> Option<Record> {
    let Phase::Closed(closed) = &conversation.phase else {
        return None;
    };
    let (came, wait_ms) = conversation.last_line();
    // A customer who was answered in this queue and left later, for example after the agent
    // disconnected, does not count as abandoned. This matches the queue's counters.
    let abandoned = wait_ms.is_none() && matches!(closed.how, Ending::Abandoned { .. });
    let is_short = matches!(closed.how, Ending::Abandoned { short: true });
    let waited_ms = conversation.left_at(closed.at).since_ms(came);
    let agents = conversation.took_part();
    Some(Record {
        cell: conversation.id.cell.0,
        sealed: closed.sealed?.0,
        conversation: conversation.id.index.0,
        customer: archive_key(&conversation.account, &conversation.customer),
        agents: agents
            .iter()
            .take(store::archive::AGENTS_MAX)
            .map(ToString::to_string)
            .collect(),
        labels: labels(conversation),
        opened_wall_ms: conversation.created_wall_ms,
        closed_wall_ms: conversation.last_wall_ms(),
        facts: Facts {
            answered: wait_ms.is_some(),
            abandoned,
            abandoned_short: abandoned && is_short,
            wait_ms: wait_ms.unwrap_or(waited_ms),
            rating: conversation.rating.as_ref().map(|rating| rating.score),
        },
        blob,
    })
}

/// Returns the labels that reports group this conversation by. Overlong names are truncated.
fn labels(conversation: &Conversation) -> Vec<Label> {
    let handle_ms = conversation.handled_ms;
    let mut labels = vec![
        Label::new(Dimension::Queue, conversation.queue.as_str(), handle_ms),
        Label::new(Dimension::Site, conversation.site.as_str(), handle_ms),
        Label::new(Dimension::Channel, conversation.channel.as_str(), handle_ms),
    ];
    let topics: BTreeSet<&str> = conversation.topics.iter().map(|topic| &**topic).collect();
    let topics = topics.into_iter().filter(|topic| !topic.is_empty());
    labels.extend(topics.map(|topic| Label::new(Dimension::Topic, cut(topic), handle_ms)));
    let known = conversation.attributes.iter();
    let known = known.map(|known| format!("{}={}", known.name, known.value));
    // Count duplicate attributes only once.
    let known: BTreeSet<String> = known.map(|known| cut(&known).to_owned()).collect();
    let known = known.into_iter();
    labels.extend(known.map(|known| Label::new(Dimension::Attribute, known, handle_ms)));
    let work = conversation.work_by_agent().into_iter();
    let work = work.map(|(agent, ms)| Label::new(Dimension::Agent, agent.as_str(), ms));
    labels.extend(work);
    labels.truncate(LABELS_MAX);
    labels
}

/// Truncates a name to the archive's maximum length, at a character boundary.
fn cut(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// Returns the hash of a conversation's archive record, which is the same on every replica.
pub(super) fn hash_of(conversation: &Conversation) -> Hash16 {
    blob_hash(&wire::archive::encode(conversation))
}

/// Decodes a record received from a peer. Returns `None` if the bytes are not a sealed
/// conversation.
pub(super) fn of_bytes(blob: Bytes) -> Option<Record> {
    let conversation = wire::archive::decode(&blob).ok()?;
    record(&conversation, blob)
}
