//! Delivers spooled messages once the site can reach the rest of the cluster again.
//!
//! Each customer's messages are delivered one at a time, in the order they were spooled. A message
//! stays in the spool until it is acknowledged, and it blocks only later messages from the same
//! customer. The parent module decides what to spool.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use ports::LeaderClient as _;
use proto_api::rpc::Rpc;
use proto_api::v1::{ErrorReason, OpenRequest, Principal, Refusal, SendRequest};
use proto_internal::raft::v1::{ForwardCall, SpoolRecord};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use types::ids::CellId;

use super::Spool;
use crate::cells::shard_map::ControlShardMap;

/// Interval between delivery passes. It is both the retry delay and the longest wait before
/// delivery starts after the site reconnects.
const DELIVERY_INTERVAL: Duration = Duration::from_secs(1);
/// Retry delay for a customer whose message got a non-retryable refusal, for example because the
/// queue is closed or the channel account was deleted.
const REFUSED_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Number of customers whose messages are delivered concurrently. At 200 ms for a message and
/// 200 ms for its customer's tombstone, 10,000 messages take a minute.
const DELIVERY_CONCURRENCY: usize = 64;

/// A spooled message that the cell currently refuses, regardless of which node sends it. The
/// customer's next message either gets the same refusal or succeeds.
pub(super) struct RefusedDelivery {
    number: u64,
    /// Delay before the next delivery attempt.
    retry_after: Duration,
}

impl Spool {
    /// Delivers spooled messages until the node stops.
    pub(super) async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.delivery_loop()).await;
    }

    async fn delivery_loop(&self) {
        let mut waiting = self.0.store.watch_count();
        // Refused messages, with the time until which their customers are skipped. Other customers
        // are not delayed.
        let mut refused = BTreeMap::<u64, Instant>::new();
        while waiting.wait_for(|count| *count > 0).await.is_ok() {
            let now = Instant::now();
            refused.retain(|_, until| *until > now);
            let is_backing_off = |messages: &[(u64, Arc<SpoolRecord>)]| {
                let first = messages.first();
                first.is_some_and(|(number, _)| refused.contains_key(number))
            };
            // Skip customers whose cell is unreachable, because they would delay the others.
            let mut customers = self.0.store.by_customer();
            customers.retain(|messages| !is_backing_off(messages) && self.can_send(messages));
            let sending = stream::iter(customers).map(|messages| self.deliver_in_order(messages));
            let ended: Vec<Option<RefusedDelivery>> =
                sending.buffer_unordered(DELIVERY_CONCURRENCY).collect().await;
            let now = Instant::now();
            let rest = ended.into_iter().flatten();
            refused.extend(
                rest.map(|RefusedDelivery { number, retry_after }| (number, now + retry_after)),
            );
            sleep(DELIVERY_INTERVAL).await;
        }
    }

    fn can_send(&self, messages: &[(u64, Arc<SpoolRecord>)]) -> bool {
        let first = messages.first();
        let cell = first.and_then(|(_, spooled)| self.cell_of(spooled));
        // If the message has no valid cell, try it anyway so that it gets refused.
        cell.is_none_or(|cell| self.0.quorum_probe.reaches_cell_quorum(cell))
    }

    fn cell_of(&self, spooled: &SpoolRecord) -> Option<CellId> {
        match (&spooled.message, &spooled.open) {
            (Some(message), _) => {
                let id = ports::requests::validate::conversation(&message.conversation_id);
                id.ok().map(|id| id.cell)
            }
            (None, Some(opening)) => self.home_cell(opening).ok(),
            (None, None) => None,
        }
    }

    /// Delivers one customer's spooled messages in order and stops at the first failure. Returns
    /// the failed message if its refusal is non-retryable or the contact center queue is full.
    pub(super) async fn deliver_in_order(
        &self,
        messages: Vec<(u64, Arc<SpoolRecord>)>,
    ) -> Option<RefusedDelivery> {
        // Delivery would bring an erased customer back, and even a refused message enters the log.
        // One read covers all of the customer's messages. If it fails, none is sent.
        self.drop_erased(&messages).await.ok()?;
        for (number, spooled) in messages {
            if !self.0.store.contains(number) {
                // The message was erased, or an operator dropped it during the delivery.
                continue;
            }
            let SpoolRecord { message, open, principal, .. } = (*spooled).clone();
            let sender = principal.as_ref();
            let opening = open.unwrap_or_default();
            let sent = match message {
                Some(message) => self.deliver_one(message, opening, sender).await,
                None => self.open_conversation(opening, sender).await,
            };
            match sent {
                Ok(()) => {}
                // The client has since sent different content with this request ID, and that
                // message wins.
                Err(refusal) if refusal.reason() == ErrorReason::RequestIdReused => {}
                Err(refusal) if refusal.retry_after_ms > 0 => {
                    let reason = ports::requests::errors::reason_text(refusal.reason());
                    tracing::debug!(reason, "delivery of a spooled message is delayed");
                    let retry_after = Duration::from_millis(refusal.retry_after_ms);
                    let is_full = refusal.reason() == ErrorReason::QueueFull;
                    return is_full.then_some(RefusedDelivery { number, retry_after });
                }
                Err(refusal) => {
                    let reason = ports::requests::errors::reason_text(refusal.reason());
                    tracing::warn!(
                        reason,
                        "a spooled customer message was refused; it stays in the spool and will be retried"
                    );
                    self.0.store.mark_refused(number, reason);
                    let retry_after = REFUSED_RETRY_DELAY;
                    return Some(RefusedDelivery { number, retry_after });
                }
            }
            if let Err(error) = self.0.store.remove(number).await {
                // The message will be sent again with the same request ID, which is idempotent.
                tracing::warn!(%error, "failed to remove a delivered message from the spool");
                return None;
            }
        }
        None
    }

    /// Delivers one message. If its conversation has ended, opens a new conversation with the
    /// message instead.
    async fn deliver_one(
        &self,
        message: SendRequest,
        otherwise: OpenRequest,
        sender: Option<&Principal>,
    ) -> Result<(), Refusal> {
        let conversation = ports::requests::validate::conversation(&message.conversation_id)?;
        let opening = OpenRequest {
            text: message.text.clone(),
            attachments: message.attachments.clone(),
            sent_ms: message.sent_ms,
            device_id: message.device_id.clone(),
            device_counter: message.device_counter,
            ..otherwise
        };

        let refusal = match self.call_leader(conversation.cell.0, message, sender).await {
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
        self.open_conversation(opening, sender).await
    }

    /// Opens a conversation, or continues the one that the customer has opened elsewhere in the
    /// meantime.
    async fn open_conversation(
        &self,
        opening: OpenRequest,
        sender: Option<&Principal>,
    ) -> Result<(), Refusal> {
        let home = self.home_cell(&opening)?;
        self.call_leader(home.0, opening, sender).await
    }

    fn home_cell(&self, opening: &OpenRequest) -> Result<CellId, Refusal> {
        let shard_map = ControlShardMap::new(self.0.control.clone());
        cell::handlers::CellLocator::cell_for_customer(
            &shard_map,
            &opening.account,
            &opening.customer,
        )
    }

    async fn call_leader(
        &self,
        group: u32,
        request: impl Rpc,
        sender: Option<&Principal>,
    ) -> Result<(), Refusal> {
        let call = ForwardCall {
            group,
            site: self.0.site.clone(),
            principal: sender.cloned().map(Box::new),
            ..ForwardCall::new(&request)
        };
        self.0.forwarder.call(call).await.map(|_| ())
    }
}
