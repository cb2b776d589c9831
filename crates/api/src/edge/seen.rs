//! Tracks which of a cell's conversations and offers an agent's client has received.
//!
//! When a new snapshot omits something that the client has, its removal is reported exactly once.
//! Used by `agent_fan_in`.

use std::collections::{BTreeMap, BTreeSet};

use pb::api::v1::work_response::Response;
use pb::api::v1::{ConversationGone, OfferEnded, offer_ended};

/// The conversations and offers that were delivered to the client and not yet removed.
#[derive(Default)]
pub(super) struct Seen {
    held: BTreeSet<String>,
    /// Maps each offer ID to its conversation ID.
    offers: BTreeMap<String, String>,
    /// The conversation and offer IDs in the snapshot that is being received.
    named: BTreeSet<String>,
}

impl Seen {
    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.offers.is_empty()
    }

    /// Starts a new snapshot.
    pub(super) fn begin(&mut self) {
        self.named.clear();
    }

    /// Records a response that is being delivered to the client.
    pub(super) fn note(&mut self, response: &Response) {
        match response {
            Response::Conversation(held) => {
                if let Some(summary) = &held.conversation {
                    self.held.insert(summary.conversation_id.clone());
                    self.named.insert(summary.conversation_id.clone());
                }
            }
            Response::Offer(offer) => {
                let conversation = offer.conversation.as_ref();
                let id = conversation.map(|summary| summary.conversation_id.clone());
                self.offers
                    .insert(offer.offer_id.clone(), id.unwrap_or_default());
                self.named.insert(offer.offer_id.clone());
            }
            Response::OfferEnded(ended) => drop(self.offers.remove(&ended.offer_id)),
            Response::Gone(gone) => drop(self.held.remove(&gone.conversation_id)),
            _ => {}
        }
    }

    /// Finishes the snapshot and returns a removal message for each conversation and offer that it
    /// omitted.
    pub(super) fn complete(&mut self) -> Vec<Response> {
        let named = std::mem::take(&mut self.named);
        let (held, gone) = std::mem::take(&mut self.held)
            .into_iter()
            .partition(|id| named.contains(id));
        self.held = held;
        let (offers, ended) = std::mem::take(&mut self.offers)
            .into_iter()
            .partition(|(id, _)| named.contains(id));
        self.offers = offers;
        let gone: BTreeSet<String> = gone;
        let ended: BTreeMap<String, String> = ended;
        let gone = gone.into_iter().map(|conversation_id| {
            Response::Gone(ConversationGone {
                conversation_id,
                reason: "ended or was reassigned while its site was unreachable".to_owned(),
            })
        });
        let ended = ended.into_iter().map(|(offer_id, conversation_id)| {
            Response::OfferEnded(OfferEnded {
                offer_id,
                conversation_id,
                outcome: offer_ended::Outcome::Unspecified.into(),
            })
        });
        gone.chain(ended).collect()
    }
}

#[cfg(test)]
mod tests {
    use pb::api::v1::{ConversationSummary, HeldConversation, Offer};

    use super::*;

    fn summary(id: &str) -> Option<ConversationSummary> {
        Some(ConversationSummary {
            conversation_id: id.to_owned(),
            ..ConversationSummary::default()
        })
    }

    fn held(id: &str) -> Response {
        Response::Conversation(HeldConversation {
            conversation: summary(id),
            ..HeldConversation::default()
        })
    }

    fn offer(id: &str, conversation: &str) -> Response {
        Response::Offer(Offer {
            offer_id: id.to_owned(),
            conversation: summary(conversation),
            ..Offer::default()
        })
    }

    #[test]
    fn items_missing_from_new_snapshot_are_removed_once() {
        let mut seen = Seen::default();
        seen.begin();
        for response in [held("a"), held("b"), offer("o", "c")] {
            seen.note(&response);
        }
        assert_eq!(seen.complete(), []);
        seen.begin();
        seen.note(&held("b"));
        let said = seen.complete();
        assert!(
            matches!(&said[..], [Response::Gone(gone), Response::OfferEnded(ended)]
                if gone.conversation_id == "a" && ended.conversation_id == "c"),
            "{said:?}"
        );
        assert!(!seen.is_empty());
        seen.begin();
        assert_eq!(seen.complete().len(), 1, "only b remained");
        assert!(seen.is_empty());
    }
}
