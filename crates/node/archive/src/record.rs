//! Converts a sealed conversation into an archive record.
//!
//! Every indexed value is derived from the record's own bytes, so a copy fetched from a peer gets
//! the same index entries. Serialization is in the `codec` crate.

use std::collections::BTreeSet;

use acd::conversation::{Conversation, Ending, Phase};
use actors::archive_key;
use bytes::Bytes;
use storage::archive::{
    ArchiveRecord, Dimension, Hash16, LABELS_MAX, NAME_BYTES_MAX, ReportFacts, ReportLabel,
    blob_hash,
};

/// Builds the archive record of a conversation. Returns `None` if the conversation is not sealed
/// (ended and immutable).
pub(super) fn record(conversation: &Conversation, blob: Bytes) -> Option<ArchiveRecord> {
    let Phase::Closed(closed) = &conversation.phase else {
        return None;
    };
    let (queued_at, wait_ms) = conversation.last_queue_wait();
    // A customer who was answered in this queue and left later, for example after the agent
    // disconnected, does not count as abandoned. This matches the queue's counters.
    let is_live = !conversation.asynchronous;
    let abandoned = is_live && wait_ms.is_none() && matches!(closed.how, Ending::Abandoned { .. });
    let is_short = matches!(closed.how, Ending::Abandoned { short: true });
    let waited_ms = conversation.abandoned_at(closed.at).since_ms(queued_at);
    let agents = conversation.participants();
    Some(ArchiveRecord {
        cell: conversation.id.cell.0,
        sealed: closed.sealed?.0,
        conversation: conversation.id.index.0,
        customer: archive_key(&conversation.account, &conversation.customer),
        agents: agents.iter().take(storage::archive::AGENTS_MAX).map(ToString::to_string).collect(),
        labels: labels(conversation),
        opened_wall_ms: conversation.created_wall_ms,
        closed_wall_ms: conversation.last_wall_ms(),
        facts: ReportFacts {
            answered: is_live && wait_ms.is_some(),
            abandoned,
            abandoned_short: abandoned && is_short,
            left_message: conversation.left_message,
            wait_ms: wait_ms.unwrap_or(waited_ms),
            rating: conversation.rating.as_ref().map(|rating| rating.score),
            synthetic: conversation.synthetic,
        },
        blob,
    })
}

/// Returns the labels that reports group this conversation by. Overlong names are truncated.
fn labels(conversation: &Conversation) -> Vec<ReportLabel> {
    // Like the queue's counters, the totals have only the handle time of live chats.
    let if_live = |ms: u64| if conversation.asynchronous { 0 } else { ms };
    let handle_ms = if_live(conversation.handled_ms);
    let mut labels = vec![
        ReportLabel::new(Dimension::Queue, conversation.queue.as_str(), handle_ms),
        ReportLabel::new(Dimension::Site, conversation.site.as_str(), handle_ms),
        ReportLabel::new(Dimension::Channel, conversation.channel.as_str(), handle_ms),
    ];
    let topics: BTreeSet<&str> = conversation.topics.iter().map(|topic| &**topic).collect();
    let topics = topics.into_iter().filter(|topic| !topic.is_empty());
    labels.extend(
        topics.map(|topic| ReportLabel::new(Dimension::Topic, truncate_name(topic), handle_ms)),
    );
    let attributes = conversation.attributes.iter();
    let attributes = attributes.map(|attribute| format!("{}={}", attribute.name, attribute.value));
    // Count duplicate attributes only once.
    let attributes: BTreeSet<String> =
        attributes.map(|attribute| truncate_name(&attribute).to_owned()).collect();
    let attributes = attributes.into_iter();
    labels.extend(
        attributes.map(|attribute| ReportLabel::new(Dimension::Attribute, attribute, handle_ms)),
    );
    let work = conversation.handle_time_by_agent().into_iter();
    let work =
        work.map(|(agent, ms)| ReportLabel::new(Dimension::Agent, agent.as_str(), if_live(ms)));
    labels.extend(work);
    labels.truncate(LABELS_MAX);
    labels
}

/// Truncates a name to the archive's maximum length, at a character boundary.
fn truncate_name(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// Returns the hash of a conversation's archive record, which is the same on every replica.
pub(super) fn record_hash(conversation: &Conversation) -> Hash16 {
    blob_hash(&codec::archive::encode(conversation))
}

/// Decodes an archive record received from a peer. Returns `None` if the bytes are not a sealed
/// (ended and immutable) conversation.
pub(super) fn decode_record(blob: Bytes) -> Option<ArchiveRecord> {
    let conversation = codec::archive::decode(&blob).ok()?;
    record(&conversation, blob)
}
