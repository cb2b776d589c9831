//! The client's record of messages that an isolated site has spooled, used to preserve message
//! order.
//!
//! A customer's next opening request waits for their spooled opening message, so the conversation
//! starts with what they wrote first. Spooled messages in an existing conversation are handed to
//! the next stream opened for it. Resending is done in `customer` and `conversation_stream`.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;
use pb::api::v1::{ErrorReason, OpenRequest, SendRequest};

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

/// Spooled opening messages of customers who may still send more.
#[derive(Default)]
pub(crate) struct StoredOpenings(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// The sequence number of the most recent entry.
    last: u64,
    /// Each customer's opening message and its sequence number, keyed by channel account and
    /// customer.
    first: BTreeMap<(String, String), (u64, OpenRequest)>,
}

impl StoredOpenings {
    /// Returns the same customer's spooled opening message that must be delivered before `next`, if
    /// any.
    pub(crate) fn before(&self, next: &OpenRequest) -> Option<OpenRequest> {
        let stored = self.0.lock();
        let (_, first) = stored.first.get(&customer_of(next))?;
        (first.request_id != next.request_id).then(|| first.clone())
    }

    /// Records the outcome of an opening request.
    pub(crate) fn note(&self, opening: OpenRequest, failed: Option<&CallError>) {
        let customer = customer_of(&opening);
        let mut stored = self.0.lock();
        match failed {
            Some(error) if error.reason == ErrorReason::StoredHere => {
                stored.keep(customer, opening);
            }
            // The outcome is not final: the spooling site retries when the queue accepts customers
            // again.
            Some(error) if error.is_retryable() || error.is_of_shut_queue() => {}
            _ => {
                let known = stored.first.get(&customer);
                if known.is_some_and(|(_, first)| first.request_id == opening.request_id) {
                    stored.first.remove(&customer);
                }
            }
        }
    }
}

impl Known {
    /// Records a customer's opening message, unless one is already recorded.
    fn keep(&mut self, customer: (String, String), opening: OpenRequest) {
        if self.first.contains_key(&customer) {
            return;
        }
        if self.first.len() >= CUSTOMERS_MAX {
            let oldest = self.first.iter().min_by_key(|(_, (number, _))| *number);
            if let Some(oldest) = oldest.map(|(customer, _)| customer.clone()) {
                self.first.remove(&oldest);
            }
        }
        self.last += 1;
        self.first.insert(customer, (self.last, opening));
    }
}

/// Spooled messages in existing conversations, in spool order, each with its conversation ID.
#[derive(Default)]
pub(crate) struct StoredMessages(Mutex<VecDeque<(String, SendRequest)>>);

impl StoredMessages {
    /// Returns the unacknowledged spooled messages of a conversation.
    pub(crate) fn of(&self, conversation: &str) -> Vec<SendRequest> {
        let stored = self.0.lock();
        let stored = stored.iter().filter(|(id, _)| id == conversation);
        stored.map(|(_, message)| message.clone()).collect()
    }

    /// Returns true if the message with this request ID is spooled.
    pub(crate) fn has(&self, request_id: &str) -> bool {
        let stored = self.0.lock();
        let mut stored = stored.iter();
        stored.any(|(_, message)| message.request_id == request_id)
    }

    /// Records that a site spooled a message.
    pub(crate) fn keep(&self, conversation: &str, message: &SendRequest) {
        if self.has(&message.request_id) {
            return;
        }
        let mut stored = self.0.lock();
        if stored.len() >= MESSAGES_MAX {
            stored.pop_front();
        }
        stored.push_back((conversation.to_owned(), message.clone()));
    }

    /// Removes a message that was delivered or has failed permanently.
    pub(crate) fn forget(&self, request_id: &str) {
        let mut stored = self.0.lock();
        stored.retain(|(_, message)| message.request_id != request_id);
    }
}

fn customer_of(opening: &OpenRequest) -> (String, String) {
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
        let stored = StoredOpenings::default();
        let error = CallError::from_reason(ErrorReason::StoredHere, 0, "the site is isolated");
        for customer in 0..=CUSTOMERS_MAX {
            stored.note(opening(customer, "first"), Some(&error));
        }
        let before = |customer| stored.before(&opening(customer, "next"));
        assert_eq!(before(CUSTOMERS_MAX), Some(opening(CUSTOMERS_MAX, "first")));
        assert_eq!(before(1), Some(opening(1, "first")));
        assert_eq!(before(0), None, "the oldest entry is evicted");
    }

    #[test]
    fn spooled_message_is_tracked_once_until_delivered() {
        let stored = StoredMessages::default();
        let said = |id: usize| SendRequest {
            request_id: id.to_string(),
            ..SendRequest::default()
        };
        for id in [1, 2, 1] {
            stored.keep("c1-7", &said(id));
        }
        stored.keep("c1-8", &said(3));
        assert_eq!(stored.of("c1-7"), [said(1), said(2)]);
        stored.forget("1");
        assert_eq!(stored.of("c1-7"), [said(2)]);
        assert!(stored.has("3") && !stored.has("1"));
    }
}
