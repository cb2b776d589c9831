//! Tracks which of a cell's conversations and offers an agent's client has received.
//!
//! After a reconnect, the cell sends a new snapshot of the agent's work. If it omits something that
//! the client has, the removal is reported exactly once. Used by `fan_in`.

use std::collections::{BTreeMap, BTreeSet};

use proto_api::v1::agent_session_response::Response;
use proto_api::v1::{ConversationRemoved, OfferEnded, offer_ended};

/// The conversations and offers that were delivered to the client and not yet removed.
#[derive(Default)]
pub(crate) struct DeliveredWork {
    assigned: BTreeSet<String>,
    /// Maps each offer ID to its conversation ID.
    offers: BTreeMap<String, String>,
    /// The IDs in `assigned` and `offers` that the current snapshot has listed. Between snapshots,
    /// it also collects IDs, which `begin_snapshot` discards.
    in_snapshot: BTreeSet<String>,
}

impl DeliveredWork {
    pub(crate) fn is_empty(&self) -> bool {
        self.assigned.is_empty() && self.offers.is_empty()
    }

    /// Starts tracking a new snapshot, in which the cell lists all of the agent's conversations and
    /// offers.
    pub(crate) fn begin_snapshot(&mut self) {
        self.in_snapshot.clear();
    }

    /// Records a response that is being delivered to the client.
    pub(crate) fn record(&mut self, response: &Response) {
        match response {
            Response::Conversation(assigned) => {
                if let Some(summary) = &assigned.conversation {
                    self.assigned.insert(summary.conversation_id.clone());
                    self.in_snapshot.insert(summary.conversation_id.clone());
                }
            }
            Response::Offer(offer) => {
                let conversation = offer.conversation.as_ref();
                let id = conversation.map(|summary| summary.conversation_id.clone());
                self.offers.insert(offer.offer_id.clone(), id.unwrap_or_default());
                self.in_snapshot.insert(offer.offer_id.clone());
            }
            Response::OfferEnded(ended) => {
                self.offers.remove(&ended.offer_id);
                self.in_snapshot.remove(&ended.offer_id);
            }
            Response::Removed(gone) => {
                self.assigned.remove(&gone.conversation_id);
                self.in_snapshot.remove(&gone.conversation_id);
            }
            _ => {}
        }
    }

    /// Finishes the cell's snapshot of the agent's work. Returns a removal message for each
    /// conversation and offer that the client has but the snapshot omitted.
    pub(crate) fn finish_snapshot(&mut self) -> Vec<Response> {
        let in_snapshot = std::mem::take(&mut self.in_snapshot);
        let (assigned, gone) =
            std::mem::take(&mut self.assigned).into_iter().partition(|id| in_snapshot.contains(id));
        self.assigned = assigned;
        let (offers, ended) = std::mem::take(&mut self.offers)
            .into_iter()
            .partition(|(id, _)| in_snapshot.contains(id));
        self.offers = offers;
        let gone: BTreeSet<String> = gone;
        let ended: BTreeMap<String, String> = ended;
        let gone = gone.into_iter().map(|conversation_id| {
            Response::Removed(ConversationRemoved {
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
    use proto_api::v1::{AssignedConversation, ConversationSummary, Offer};

    use super::*;

    fn summary(id: &str) -> Option<ConversationSummary> {
        Some(ConversationSummary {
            conversation_id: id.to_owned(),
            ..ConversationSummary::default()
        })
    }

    fn assigned(id: &str) -> Response {
        Response::Conversation(AssignedConversation {
            conversation: summary(id),
            ..AssignedConversation::default()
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
    fn finished_work_is_forgotten() {
        let ended = OfferEnded { offer_id: "o".to_owned(), ..OfferEnded::default() };
        let gone = ConversationRemoved { conversation_id: "a".to_owned(), reason: String::new() };
        let mut delivered = DeliveredWork::default();
        delivered.record(&offer("o", "a"));
        delivered.record(&Response::OfferEnded(ended));
        delivered.record(&assigned("a"));
        delivered.record(&Response::Removed(gone));
        assert!(delivered.is_empty());
        assert_eq!(delivered.in_snapshot, BTreeSet::new());
    }

    #[test]
    fn items_missing_from_new_snapshot_are_removed_once() {
        let mut delivered = DeliveredWork::default();
        delivered.begin_snapshot();
        for response in [assigned("a"), assigned("b"), offer("o", "c")] {
            delivered.record(&response);
        }
        assert_eq!(delivered.finish_snapshot(), []);
        delivered.begin_snapshot();
        delivered.record(&assigned("b"));
        let removals = delivered.finish_snapshot();
        assert!(
            matches!(&removals[..], [Response::Removed(gone), Response::OfferEnded(ended)]
                if gone.conversation_id == "a" && ended.conversation_id == "c"),
            "{removals:?}"
        );
        assert!(!delivered.is_empty());
        delivered.begin_snapshot();
        assert_eq!(delivered.finish_snapshot().len(), 1, "only b remained");
        assert!(delivered.is_empty());
    }
}
