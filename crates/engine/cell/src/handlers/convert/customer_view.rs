//! Builds the messages that customers receive.
//!
//! The customer types have no fields for login names, queues, notes or attributes. Every field is
//! copied by name, so a new field of a staff type stays private.

use proto_api::v1::author::Kind;
use proto_api::v1::conversation_change::Kind as ChangeKind;
use proto_api::v1::{
    Author, ConversationSummary, CustomerAuthor, CustomerConversationChange,
    CustomerConversationSummary, CustomerMessage, CustomerTranscriptItem, TranscriptItem,
    customer_transcript_item, transcript_item,
};

/// The name under which customers see an agent who has no display name.
const UNNAMED_AGENT: &str = "Agent";

/// Returns a participant as the customer sees them.
pub(crate) fn customer_author(author: Author) -> CustomerAuthor {
    let kind = author.kind();
    // The staff view uses the login name in place of a missing display name.
    let is_unnamed = author.display_name.is_empty() || author.display_name == author.name;
    let display_name = match kind {
        Kind::Agent if is_unnamed => UNNAMED_AGENT.to_owned(),
        Kind::Agent | Kind::Customer => author.display_name,
        Kind::Bot | Kind::Supervisor | Kind::System | Kind::Unspecified => String::new(),
    };
    CustomerAuthor { kind: kind.into(), display_name }
}

/// Returns a transcript item as the customer sees it.
pub(crate) fn customer_item(item: TranscriptItem) -> CustomerTranscriptItem {
    use customer_transcript_item::Content;
    let content = item.content.map(|content| match content {
        transcript_item::Content::Message(message) => Content::Message(CustomerMessage {
            request_id: message.request_id,
            author: message.author.map(customer_author),
            text: message.text,
            sent_ms: message.sent_ms,
            attachments: message.attachments,
        }),
        transcript_item::Content::Change(change) => {
            // The text of any other change is a queue, an agent or an internal reason.
            let text = match change.kind() {
                ChangeKind::Notice => change.text,
                _ => String::new(),
            };
            Content::Change(CustomerConversationChange {
                kind: change.kind,
                by: change.by.map(customer_author),
                text,
            })
        }
    });
    CustomerTranscriptItem {
        sequence: item.sequence,
        at_ms: item.at_ms,
        wall_ms: item.wall_ms,
        content,
    }
}

/// Returns a conversation's summary as the customer sees it.
pub(crate) fn customer_summary(summary: ConversationSummary) -> CustomerConversationSummary {
    CustomerConversationSummary {
        conversation_id: summary.conversation_id,
        state: summary.state,
        account: summary.account,
        customer: summary.customer,
        customer_display_name: summary.customer_display_name,
        language: summary.language,
        topics: summary.topics,
        age_ms: summary.age_ms,
        waited_ms: summary.waited_ms,
        position: summary.position,
        last_sequence: summary.last_sequence,
        score: summary.score,
        previous_conversation_id: summary.previous_conversation_id,
        opened_wall_ms: summary.opened_wall_ms,
        ended_wall_ms: summary.ended_wall_ms,
        wait_estimate: summary.wait_estimate,
        rating_comment: summary.rating_comment,
        callback_offered: summary.callback_offered,
        asynchronous: summary.asynchronous,
        redactions: summary.redactions,
    }
}

#[cfg(test)]
mod tests {
    use proto_api::v1::ConversationChange;

    use super::*;

    #[test]
    fn login_names_are_never_shown() {
        for (kind, display_name, shown) in [
            (Kind::Agent, "Ana Silva", "Ana Silva"),
            (Kind::Agent, "", "Agent"),
            (Kind::Agent, "login", "Agent"),
            (Kind::Supervisor, "login", ""),
        ] {
            let author = Author {
                kind: kind.into(),
                name: "login".into(),
                display_name: display_name.into(),
            };
            assert_eq!(customer_author(author).display_name, shown);
        }
    }

    #[test]
    fn only_a_notice_keeps_its_text() {
        use ChangeKind::{Held, Notice, Requeued, Transferred};
        for kind in [Held, Notice, Requeued, Transferred] {
            let change = ConversationChange {
                kind: kind.into(),
                text: "marker".into(),
                ..Default::default()
            };
            let item = customer_item(TranscriptItem {
                content: Some(transcript_item::Content::Change(change)),
                ..TranscriptItem::default()
            });
            assert_eq!(format!("{item:?}").contains("marker"), kind == Notice);
        }
    }
}
