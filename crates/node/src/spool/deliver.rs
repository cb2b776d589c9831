//! Delivers spooled messages once the site can reach the rest of the cluster again.
//!
//! Each customer's messages are delivered one at a time, in the order they were spooled. A message
//! stays in the spool until it is acknowledged, and it blocks only later messages from the same
//! customer. The parent module decides what to spool.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use domain::ids::CellId;
use futures::StreamExt as _;
use futures::stream;
use pb::api::v1::{ErrorReason, OpenRequest, Refusal, SendRequest};
use pb::raft::v1::{ForwardCall, SpooledMessage, forward_call};
use ports::Door as _;
use runtime::Stop;
use tokio::time::{Instant, sleep};

use super::Spool;
use crate::homes::ControlHomes;

/// Interval between delivery passes. It is both the retry delay and the longest wait before
/// delivery starts after the site reconnects.
const AGAIN: Duration = Duration::from_secs(1);
/// Retry delay for a customer whose message got a non-retryable refusal, for example because the
/// queue is closed or the channel account was deleted.
const REFUSED_AGAIN: Duration = Duration::from_secs(30);
/// Number of customers whose messages are delivered concurrently. At 200 ms each, 10,000 messages
/// take a minute.
const AT_ONCE: usize = 32;

/// A spooled message that the cell currently refuses, regardless of which node sends it. The
/// customer's next message either gets the same refusal or succeeds.
pub(super) struct Refused {
    number: u64,
    /// Delay before the next delivery attempt.
    again: Duration,
}

impl Spool {
    /// Delivers spooled messages until the node stops.
    pub(super) async fn run(self, stop: Stop) {
        stop.unless(self.send_on()).await;
    }

    async fn send_on(&self) {
        let mut waiting = self.0.shelf.follow();
        // Refused messages, with the time until which their customers are skipped. Other customers
        // are not delayed.
        let mut refused = BTreeMap::<u64, Instant>::new();
        while waiting.wait_for(|count| *count > 0).await.is_ok() {
            let now = Instant::now();
            refused.retain(|_, until| *until > now);
            let rests = |messages: &[(u64, Arc<SpooledMessage>)]| {
                let first = messages.first();
                first.is_some_and(|(number, _)| refused.contains_key(number))
            };
            // Skip customers whose cell is unreachable, because they would delay the others.
            let mut customers = self.0.shelf.by_customer();
            customers.retain(|messages| !rests(messages) && self.can_send(messages));
            let sending = stream::iter(customers).map(|messages| self.send_all(messages));
            let ended: Vec<Option<Refused>> = sending.buffer_unordered(AT_ONCE).collect().await;
            let now = Instant::now();
            let rest = ended.into_iter().flatten();
            refused.extend(rest.map(|Refused { number, again }| (number, now + again)));
            sleep(AGAIN).await;
        }
    }

    fn can_send(&self, messages: &[(u64, Arc<SpooledMessage>)]) -> bool {
        let first = messages.first();
        let cell = first.and_then(|(_, kept)| self.cell_of(kept));
        // If the message has no valid cell, try it anyway so that it gets refused.
        cell.is_none_or(|cell| self.has_way(cell))
    }

    /// Returns true if delivery to a cell is worth attempting, either directly or through a relay.
    /// A relay path to the leader does not imply a quorum, so new messages are still spooled if
    /// they cannot be delivered.
    pub(super) fn has_way(&self, cell: CellId) -> bool {
        self.0.touch.reaches(cell) || self.0.doors.has_detour(cell.0)
    }

    fn cell_of(&self, kept: &SpooledMessage) -> Option<CellId> {
        match (&kept.message, &kept.otherwise) {
            (Some(message), _) => {
                let id = api::check::conversation(&message.conversation_id);
                id.ok().map(|id| id.cell)
            }
            (None, Some(opening)) => self.home_of(opening).ok(),
            (None, None) => None,
        }
    }

    /// Delivers one customer's messages in order and stops at the first failure. Returns that
    /// message if its refusal is non-retryable or the queue is full.
    pub(super) async fn send_all(
        &self,
        messages: Vec<(u64, Arc<SpooledMessage>)>,
    ) -> Option<Refused> {
        for (number, kept) in messages {
            if !self.0.shelf.has(number) {
                // An operator dropped this message while earlier ones were being delivered.
                continue;
            }
            let SpooledMessage { message, otherwise } = (*kept).clone();
            let opening = otherwise.unwrap_or_default();
            let sent = match message {
                Some(message) => self.send(message, opening).await,
                None => self.begin(opening).await,
            };
            match sent {
                Ok(()) => {}
                // The client has since sent different content with this request ID, and that
                // message wins.
                Err(refusal) if refusal.reason() == ErrorReason::RequestIdReused => {}
                Err(refusal) if refusal.retry_after_ms > 0 => {
                    let reason = api::errors::reason_text(refusal.reason());
                    tracing::debug!(reason, "delivery of a spooled message is delayed");
                    let again = Duration::from_millis(refusal.retry_after_ms);
                    let is_full = refusal.reason() == ErrorReason::QueueFull;
                    return is_full.then_some(Refused { number, again });
                }
                Err(refusal) => {
                    let reason = api::errors::reason_text(refusal.reason());
                    tracing::warn!(
                        reason,
                        "a spooled customer message was refused; it stays in the spool and will be retried"
                    );
                    self.0.shelf.note_refused(number, reason);
                    let again = REFUSED_AGAIN;
                    return Some(Refused { number, again });
                }
            }
            if let Err(error) = self.0.shelf.forget(number).await {
                // The message will be sent again with the same request ID, which is idempotent.
                tracing::warn!(%error, "failed to remove a delivered message from the spool");
                return None;
            }
        }
        None
    }

    /// Delivers one message. If its conversation has ended, opens a new conversation with the
    /// message instead.
    async fn send(&self, message: SendRequest, otherwise: OpenRequest) -> Result<(), Refusal> {
        let conversation = api::check::conversation(&message.conversation_id)?;
        let opening = OpenRequest {
            text: message.text.clone(),
            sent_ms: message.sent_ms,
            device_id: message.device_id.clone(),
            device_counter: message.device_counter,
            ..otherwise
        };
        let sending = forward_call::Request::Send(message);
        let refusal = match self.ask(conversation.cell.0, sending).await {
            Ok(()) => return Ok(()),
            Err(refusal) => refusal,
        };
        let ended = matches!(
            refusal.reason(),
            ErrorReason::ConversationClosed
                | ErrorReason::ConversationNotFound
                | ErrorReason::ConversationLost
        );
        if !ended {
            return Err(refusal);
        }
        self.begin(opening).await
    }

    /// Opens a conversation, or continues the one that the customer has opened elsewhere in the
    /// meantime.
    async fn begin(&self, opening: OpenRequest) -> Result<(), Refusal> {
        let home = self.home_of(&opening)?;
        self.ask(home.0, forward_call::Request::Open(opening)).await
    }

    fn home_of(&self, opening: &OpenRequest) -> Result<CellId, Refusal> {
        let homes = ControlHomes::new(self.0.control.clone());
        api::Homes::of_customer(&homes, &opening.account, &opening.customer)
    }

    async fn ask(&self, group: u32, request: forward_call::Request) -> Result<(), Refusal> {
        let call = ForwardCall {
            group,
            site: self.0.site.clone(),
            request: Some(request),
            ..ForwardCall::default()
        };
        self.0.doors.call(call).await.map(|_| ())
    }
}
