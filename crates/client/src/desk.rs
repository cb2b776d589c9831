//! The agent session stream, which logs in, sends heartbeats and resumes automatically.
//!
//! An action keeps one request ID across all attempts and completes exactly once. Actions on the
//! same conversation run in order. Refused text is returned as a draft. After a reconnect, the
//! caller receives only changes, never a duplicate item or offer.
//!
//! The protocol logic is in `state`, the event loop in `stream_driver`, and reconnection in
//! `reconnect`.

mod acts;
mod open;
mod step;

use std::sync::Arc;

use pb::api::v1::{self as api, work_request};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::call::Core;
use crate::error::{CallError, Kind};
use crate::follow;

/// Capacity of the event channel. When it is full, the client stops reading the stream.
const EVENTS_BOUND: usize = 1_024;
/// Capacity of the channel that carries commands from callers to the session's task.
const COMMANDS_BOUND: usize = 256;

/// Login parameters for an agent session.
#[derive(Clone, Debug, Default)]
pub struct DeskLogin {
    /// The agent's name in the routing configuration.
    pub agent: String,
    /// A random ID for this device. If empty, one is generated.
    pub device_id: String,
    /// The ID of the session to resume, or 0 for a first login.
    pub session: u64,
    /// Whether the agent starts in the ready status. An existing session keeps its current status.
    pub ready: bool,
}

/// An event on an agent session.
#[derive(Clone, Debug, PartialEq)]
pub enum DeskEvent {
    /// The session connected or reconnected. Subsequent events are changes relative to those
    /// already delivered.
    Resumed {
        /// The session ID.
        session: u64,
        /// The address of the endpoint, as `host:port`.
        address: String,
    },
    /// The initial snapshot of the agent's offers and conversations is complete.
    Ready,
    /// A conversation is offered to the agent. Call [`AgentSessionHandle::ack_offer`] once the
    /// offer is displayed.
    Offer(api::Offer),
    /// An offer ended. Its `outcome` is unspecified if it ended while the stream was down.
    OfferEnded(api::OfferEnded),
    /// A conversation is assigned to the agent. Includes the transcript so far.
    Held(api::HeldConversation),
    /// One of the agent's conversations has a new transcript item.
    Item {
        /// The ID of the conversation.
        conversation_id: String,
        /// The new item.
        item: api::Item,
    },
    /// One of the agent's conversations has a new internal note.
    Note(api::WorkNote),
    /// One of the agent's conversations changed state.
    Summary(api::ConversationSummary),
    /// A conversation is no longer assigned to the agent.
    Gone(api::ConversationGone),
    /// A timer on one of the agent's conversations is about to expire.
    Warned(api::WorkWarned),
    /// The agent's own state changed.
    Agent(api::AgentSummary),
    /// A typing indicator or read receipt from a participant.
    Marker(api::WorkMarker),
    /// Service is interrupted. Actions are not acknowledged until it recovers.
    Interrupted {
        /// Milliseconds since the last confirmation, or 0 if the connection broke.
        since_ms: u64,
    },
    /// The session stream ended permanently. This is the last event.
    Ended(CallError),
}

/// An agent action that failed, or whose outcome is unknown.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("the action failed: {error}")]
pub struct ActFailed {
    /// The reason that the action failed.
    pub error: CallError,
    /// The request ID of the action. Retrying with the same ID is idempotent.
    pub request_id: String,
    /// The text of the reply or note that was not sent, if the action had any.
    pub draft: Option<String>,
}

/// The destination of a transfer.
#[derive(Clone, Debug)]
pub enum Transfer {
    /// Transfers to a specific agent.
    Agent {
        /// The agent's name in the routing configuration.
        name: String,
        /// If the agent is unavailable, wait in their personal queue instead of refusing the
        /// transfer.
        wait: bool,
    },
    /// Transfers to a queue, keeping the conversation's age. Refused if the queue is closed.
    Queue(String),
    /// Transfers to a queue, keeping the conversation's age. If the queue is closed, the
    /// conversation waits until it opens.
    QueueOrWait(String),
}

pub(crate) type ActAnswer = oneshot::Sender<Result<api::WorkDone, ActFailed>>;

pub(crate) enum Command {
    Act {
        request: work_request::Request,
        answer: ActAnswer,
        deadline: Instant,
    },
    /// A best-effort request. The server does not respond, and it is dropped if the stream is down.
    Say(work_request::Request),
}

/// An agent's live session. Dropping it closes the stream but leaves the agent logged in; call
/// [`AgentSessionHandle::log_out`] to end the session.
pub struct AgentDesk {
    hand: DeskHand,
    events: mpsc::Receiver<DeskEvent>,
}

/// The half of an [`AgentSession`] that performs actions. Cheap to clone.
#[derive(Clone)]
pub struct DeskHand {
    core: Arc<Core>,
    commands: mpsc::Sender<Command>,
}

impl AgentDesk {
    pub(crate) fn start(core: Arc<Core>, mut login: DeskLogin) -> Self {
        if login.device_id.is_empty() {
            login.device_id = core.request_id();
        }
        let (events, read) = mpsc::channel(EVENTS_BOUND);
        let (commands, asked) = mpsc::channel(COMMANDS_BOUND);
        let spawn = core.seams.spawn.clone();
        let state = step::State::new(&core, login);
        let work = follow::follow(core.clone(), state, asked, events);
        spawn.spawn("desk", Box::pin(work));
        Self {
            hand: DeskHand { core, commands },
            events: read,
        }
    }

    /// Waits for the next event. Returns `None` after [`AgentSessionEvent::Ended`].
    pub async fn next(&mut self) -> Option<DeskEvent> {
        self.events.recv().await
    }

    /// Returns a handle, so that one task can perform actions while another reads events.
    pub fn hand(&self) -> DeskHand {
        self.hand.clone()
    }
}

impl std::ops::Deref for AgentDesk {
    type Target = DeskHand;

    fn deref(&self) -> &DeskHand {
        &self.hand
    }
}

impl DeskHand {
    /// Accepts an offer. The response carries the owner epoch to pass to later actions on the
    /// conversation.
    pub async fn accept(&self, offer: &api::Offer) -> Result<api::WorkDone, ActFailed> {
        let accept = api::AcceptOfferRequest {
            offer_id: offer.offer_id.clone(),
            owner_epoch: offer.owner_epoch,
            ..Default::default()
        };
        self.act(work_request::Request::Accept(accept)).await
    }

    /// Declines an offer.
    pub async fn decline(&self, offer_id: &str, reason: &str) -> Result<api::WorkDone, ActFailed> {
        let decline = api::DeclineOfferRequest {
            offer_id: offer_id.to_owned(),
            reason: reason.to_owned(),
            ..Default::default()
        };
        self.act(work_request::Request::Decline(decline)).await
    }

    /// Sends a reply to the customer.
    pub async fn reply(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
        text: &str,
    ) -> Result<api::WorkDone, ActFailed> {
        let reply = api::ReplyRequest {
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            text: text.to_owned(),
            ..Default::default()
        };
        self.act(work_request::Request::Reply(reply)).await
    }

    /// Adds an internal note, which customers never see.
    pub async fn note(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
        text: &str,
    ) -> Result<api::WorkDone, ActFailed> {
        let note = api::AddNoteRequest {
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            text: text.to_owned(),
            ..Default::default()
        };
        self.act(work_request::Request::Note(note)).await
    }

    /// Puts the conversation on hold.
    pub async fn hold(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
    ) -> Result<api::WorkDone, ActFailed> {
        let hold = api::HoldConversationRequest {
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            ..Default::default()
        };
        self.act(work_request::Request::Hold(hold)).await
    }

    /// Resumes a conversation that is on hold. The response carries the owner epoch to pass to
    /// later actions.
    pub async fn resume(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
    ) -> Result<api::WorkDone, ActFailed> {
        let resume = api::ResumeConversationRequest {
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            ..Default::default()
        };
        self.act(work_request::Request::Resume(resume)).await
    }

    /// Transfers a conversation, with a note for the receiving agent. The note may be empty.
    pub async fn transfer(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
        to: Transfer,
        note: &str,
    ) -> Result<api::WorkDone, ActFailed> {
        use api::transfer_conversation_request::Target;
        let (target, wait) = match to {
            Transfer::Agent { name, wait } => (Target::ToAgent(name), wait),
            Transfer::Queue(name) => (Target::ToQueue(name), false),
            Transfer::QueueOrWait(name) => (Target::ToQueue(name), true),
        };
        let transfer = api::TransferConversationRequest {
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            target: Some(target),
            wait,
            note: note.to_owned(),
            ..Default::default()
        };
        self.act(work_request::Request::Transfer(transfer)).await
    }

    /// Closes a conversation. Whether wrap-up follows depends on the queue's configuration.
    pub async fn close(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
        reason: &str,
    ) -> Result<api::WorkDone, ActFailed> {
        let close = closing(conversation_id, owner_epoch, reason);
        self.act(work_request::Request::Close(close)).await
    }

    /// Closes a conversation and requests wrap-up, for queues where wrap-up is optional.
    pub async fn close_into_wrap_up(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
        reason: &str,
    ) -> Result<api::WorkDone, ActFailed> {
        let close = api::CloseConversationRequest {
            wrap_up: true,
            ..closing(conversation_id, owner_epoch, reason)
        };
        self.act(work_request::Request::Close(close)).await
    }

    /// Ends wrap-up (after-contact work).
    pub async fn finish_wrap_up(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
    ) -> Result<api::WorkDone, ActFailed> {
        let finish = api::FinishWrapUpRequest {
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            ..Default::default()
        };
        self.act(work_request::Request::FinishWrapUp(finish)).await
    }

    /// Sets the agent's status to ready, or to not ready with a reason.
    pub async fn set_intent(&self, intent: api::Intent) -> Result<api::WorkDone, ActFailed> {
        let set = api::SetIntentRequest {
            intent: Some(intent),
            ..Default::default()
        };
        self.act(work_request::Request::SetIntent(set)).await
    }

    /// Sets the status that takes effect when the agent's current work ends. `None` cancels a
    /// pending change.
    pub async fn set_next_status(
        &self,
        intent: Option<api::Intent>,
    ) -> Result<api::WorkDone, ActFailed> {
        let set = api::SetNextStatusRequest {
            intent,
            ..Default::default()
        };
        self.act(work_request::Request::SetNextStatus(set)).await
    }

    /// Ends the session on all devices.
    pub async fn log_out(&self) -> Result<api::WorkDone, ActFailed> {
        self.act(work_request::Request::LogOut(api::LogOutRequest::default()))
            .await
    }

    /// Performs an action and waits until it succeeds, it is refused, or the call budget runs out.
    /// The request's agent, session and request ID may be left empty.
    pub async fn act(&self, request: work_request::Request) -> Result<api::WorkDone, ActFailed> {
        let mut request = request;
        let request_id = acts::identify(&mut request, &self.core);
        let draft = acts::draft(&request);
        let gone = |kind| ActFailed {
            error: CallError::local(kind, "the agent session stream has ended"),
            request_id,
            draft,
        };
        let (answer, answered) = oneshot::channel();
        let deadline = Instant::now() + self.core.options.call_budget;
        let command = Command::Act {
            request,
            answer,
            deadline,
        };
        match tokio::time::timeout_at(deadline, self.commands.send(command)).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) | Err(_) => return Err(gone(Kind::Unreachable)),
        }
        match answered.await {
            Ok(settled) => settled,
            Err(_) => Err(gone(Kind::OutcomeUnknown)),
        }
    }

    /// Acknowledges that an offer is displayed on the agent's screen. Dropped if the stream is
    /// down.
    pub fn offer_shown(&self, offer_id: &str) {
        let shown = api::ShowOfferRequest {
            offer_id: offer_id.to_owned(),
            ..Default::default()
        };
        self.say(work_request::Request::OfferShown(shown));
    }

    /// Sends the agent's typing indicator and read receipt. A `read_sequence` of 0 means no read
    /// receipt. The indicator is dropped if the stream is down.
    pub fn mark(&self, conversation_id: &str, typing: bool, read_sequence: u64) {
        let mark = api::MarkConversationRequest {
            conversation_id: conversation_id.to_owned(),
            typing,
            read_sequence,
            ..Default::default()
        };
        self.say(work_request::Request::Mark(mark));
    }

    fn say(&self, request: work_request::Request) {
        if self.commands.try_send(Command::Say(request)).is_err() {
            tracing::debug!("dropped an indicator: the agent session is busy or has ended");
        }
    }
}

fn closing(conversation_id: &str, owner_epoch: u64, reason: &str) -> api::CloseConversationRequest {
    api::CloseConversationRequest {
        conversation_id: conversation_id.to_owned(),
        owner_epoch,
        reason: reason.to_owned(),
        ..Default::default()
    }
}
