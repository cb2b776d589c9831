//! Sending on what was kept, once the site reaches the others.
//! Promise: one message of a customer at a time, in the order of keeping; one that is not acknowledged stays and holds
//! back only what the same customer has said since.
//! Not here: keeping (`spool`).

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

/// Pause before what was not taken is sent on again, and before a site that has just come back is asked at all.
const AGAIN: Duration = Duration::from_secs(1);
/// The same for a customer of whom a message was refused with a plain no, as by a queue that is closed or an account that is gone.
const REFUSED_AGAIN: Duration = Duration::from_secs(30);
/// Customers at a time: 10,000 messages over 200 ms take a minute.
const AT_ONCE: usize = 32;

/// A message that its owner does not take for now, whoever is asked. What its customer says next is told the same, or gets through.
pub(super) struct Refused {
    number: u64,
    /// It is sent again after this.
    again: Duration,
}

impl Spool {
    /// Sends on what is kept until the node stops.
    pub(super) async fn run(self, stop: Stop) {
        stop.unless(self.send_on()).await;
    }

    async fn send_on(&self) {
        let mut waiting = self.0.shelf.follow();
        // Messages that their owners do not take for now, and until when their customers rest. Nobody else waits for that.
        let mut refused = BTreeMap::<u64, Instant>::new();
        while waiting.wait_for(|count| *count > 0).await.is_ok() {
            let now = Instant::now();
            refused.retain(|_, until| *until > now);
            let rests = |messages: &[(u64, Arc<SpooledMessage>)]| {
                let first = messages.first();
                first.is_some_and(|(number, _)| refused.contains_key(number))
            };
            // Those of a cell out of reach would keep the others waiting.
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
        // What names no cell is refused on its way.
        cell.is_none_or(|cell| self.has_way(cell))
    }

    /// Whether it is worth sending something on to a cell. A way to its leader through a third node says nothing of a majority, so
    /// that what is new is still kept where it does not get through.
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

    /// Sends the messages of one customer, up to the first one that is not taken; that one, if it was refused with a plain no or
    /// for a full queue.
    pub(super) async fn send_all(
        &self,
        messages: Vec<(u64, Arc<SpooledMessage>)>,
    ) -> Option<Refused> {
        for (number, kept) in messages {
            if !self.0.shelf.has(number) {
                // An operator has let go of it while those before it were on their way.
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
                // Its client has said something else under this id since: that is the message.
                Err(refusal) if refusal.reason() == ErrorReason::RequestIdReused => {}
                Err(refusal) if refusal.retry_after_ms > 0 => {
                    let reason = api::errors::reason_text(refusal.reason());
                    tracing::debug!(reason, "a kept message has to wait");
                    let again = Duration::from_millis(refusal.retry_after_ms);
                    let is_full = refusal.reason() == ErrorReason::QueueFull;
                    return is_full.then_some(Refused { number, again });
                }
                Err(refusal) => {
                    let reason = api::errors::reason_text(refusal.reason());
                    tracing::warn!(
                        reason,
                        "a kept message of a customer was refused; it stays and is sent again"
                    );
                    self.0.shelf.note_refused(number, reason);
                    let again = REFUSED_AGAIN;
                    return Some(Refused { number, again });
                }
            }
            if let Err(error) = self.0.shelf.forget(number).await {
                // It is sent again under its id, which does no harm.
                tracing::warn!(%error, "a kept message was sent on and could not be forgotten");
                return None;
            }
        }
        None
    }

    /// Sends one message, or begins another conversation with it when its own has ended.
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

    /// Begins a conversation, or goes on with the one that the customer has begun elsewhere meanwhile.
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
