//! The client's record of messages that an isolated site has spooled, used to preserve message
//! order.
//!
//! A customer's next opening request waits for their spooled opening message, so the conversation
//! starts with what they wrote first. Spooled messages in an existing conversation are handed to
//! the next stream opened for it. Resending is done in `customer` and `conversation_stream`.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;
use proto_api::v1::{ErrorReason, OpenRequest, SendRequest};

use crate::error::CallError;

/// Maximum number of customers whose spooled opening message is tracked: about an hour of traffic
/// for a program that serves a site's web page.
///
/// Beyond that, the oldest entry is evicted. That customer has long since left, and the spooling
/// site preserves the order by itself.
const CUSTOMERS_MAX: usize = 1_024;
/// Maximum number of spooled messages tracked in existing conversations. Beyond that, the oldest is
/// evicted.
const MESSAGES_MAX: usize = 1_024;

/// Opening messages that an isolated site has stored for later delivery. They are tracked so that a
/// customer's next message cannot overtake them.
#[derive(Default)]
pub(crate) struct SpooledOpenings(Mutex<OpeningsByCustomer>);

#[derive(Default)]
struct OpeningsByCustomer {
    /// The sequence number of the most recent entry.
    last_number: u64,
    /// Each customer's opening message and its sequence number, keyed by channel account and
    /// customer.
    openings: BTreeMap<(String, String), (u64, OpenRequest)>,
}

impl SpooledOpenings {
    /// Returns the same customer's spooled opening message that must be delivered before `next`, if
    /// any.
    pub(crate) fn predecessor(&self, next: &OpenRequest) -> Option<OpenRequest> {
        let spooled = self.0.lock();
        let (_, first) = spooled.openings.get(&customer_key(next))?;
        (first.request_id != next.request_id).then(|| first.clone())
    }

    /// Records the outcome of a request to open a conversation, to track whether an isolated site
    /// still stores it for later delivery.
    pub(crate) fn record_outcome(&self, opening: OpenRequest, failed: Option<&CallError>) {
        let customer = customer_key(&opening);
        let mut spooled = self.0.lock();
        match failed {
            Some(error) if error.reason == ErrorReason::Spooled => {
                spooled.insert(customer, opening);
            }
            // The outcome is not final: the spooling site retries when the queue accepts customers
            // again.
            Some(error) if error.is_retryable() || error.is_queue_unavailable() => {}
            _ => {
                let known = spooled.openings.get(&customer);
                if known.is_some_and(|(_, first)| first.request_id == opening.request_id) {
                    spooled.openings.remove(&customer);
                }
            }
        }
    }
}

impl OpeningsByCustomer {
    /// Records a customer's opening message, unless one is already recorded.
    fn insert(&mut self, customer: (String, String), opening: OpenRequest) {
        if self.openings.contains_key(&customer) {
            return;
        }
        if self.openings.len() >= CUSTOMERS_MAX {
            let oldest = self.openings.iter().min_by_key(|(_, (number, _))| *number);
            if let Some(oldest) = oldest.map(|(customer, _)| customer.clone()) {
                self.openings.remove(&oldest);
            }
        }
        self.last_number += 1;
        self.openings.insert(customer, (self.last_number, opening));
    }
}

/// Spooled messages in existing conversations, in spool order, each with its conversation ID.
#[derive(Default)]
pub(crate) struct SpooledMessages(Mutex<VecDeque<(String, SendRequest)>>);

impl SpooledMessages {
    /// Returns the unacknowledged spooled messages of a conversation.
    pub(crate) fn for_conversation(&self, conversation: &str) -> Vec<SendRequest> {
        let spooled = self.0.lock();
        let spooled = spooled.iter().filter(|(id, _)| id == conversation);
        spooled.map(|(_, message)| message.clone()).collect()
    }

    /// Returns true if an isolated site has stored the message with this request ID for later
    /// delivery.
    pub(crate) fn contains(&self, request_id: &str) -> bool {
        let spooled = self.0.lock();
        let mut spooled = spooled.iter();
        spooled.any(|(_, message)| message.request_id == request_id)
    }

    /// Records that an isolated site stored a message for later delivery.
    pub(crate) fn insert(&self, conversation: &str, message: &SendRequest) {
        if self.contains(&message.request_id) {
            return;
        }
        let mut spooled = self.0.lock();
        if spooled.len() >= MESSAGES_MAX {
            spooled.pop_front();
        }
        spooled.push_back((conversation.to_owned(), message.clone()));
    }

    /// Removes a message that was delivered or has failed permanently.
    pub(crate) fn remove(&self, request_id: &str) {
        let mut spooled = self.0.lock();
        spooled.retain(|(_, message)| message.request_id != request_id);
    }
}

fn customer_key(opening: &OpenRequest) -> (String, String) {
    (opening.account.clone(), opening.customer.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opening(customer: usize, id: &str) -> OpenRequest {
        OpenRequest {
            customer: customer.to_string(),
            request_id: id.to_owned(),
            ..OpenRequest::default()
        }
    }

    #[test]
    fn oldest_spooled_opening_is_evicted_at_capacity() {
        let spooled = SpooledOpenings::default();
        let error = CallError::from_reason(ErrorReason::Spooled, 0, "the site is isolated");
        for customer in 0..=CUSTOMERS_MAX {
            spooled.record_outcome(opening(customer, "first"), Some(&error));
        }
        let before = |customer| spooled.predecessor(&opening(customer, "next"));
        assert_eq!(before(CUSTOMERS_MAX), Some(opening(CUSTOMERS_MAX, "first")));
        assert_eq!(before(1), Some(opening(1, "first")));
        assert_eq!(before(0), None, "the oldest entry is evicted");
    }

    #[test]
    fn spooled_message_is_tracked_once_until_delivered() {
        let spooled = SpooledMessages::default();
        let request =
            |id: usize| SendRequest { request_id: id.to_string(), ..SendRequest::default() };
        for id in [1, 2, 1] {
            spooled.insert("c1-7", &request(id));
        }
        spooled.insert("c1-8", &request(3));
        assert_eq!(spooled.for_conversation("c1-7"), [request(1), request(2)]);
        spooled.remove("1");
        assert_eq!(spooled.for_conversation("c1-7"), [request(2)]);
        assert!(spooled.contains("3") && !spooled.contains("1"));
    }
}
