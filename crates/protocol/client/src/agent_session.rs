//! The agent session stream, which logs in, sends heartbeats and resumes automatically.
//!
//! An action keeps one request ID across all attempts and completes exactly once. Actions on the
//! same conversation run in order. Refused text is returned as a draft. After a reconnect, the
//! caller receives only changes, never a duplicate item or offer.
//!
//! The protocol logic is in `state`, the event loop in `stream_driver`, and reconnection in
//! `reconnect`.

mod actions;
mod open;
mod state;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use proto_api::v1::{self as api, agent_session_request};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::call::ClientCore;
use crate::error::{CallError, CallErrorKind};
use crate::stream_driver;

/// Capacity of the event channel. When it is full, the client stops reading the stream.
const EVENT_CHANNEL_CAPACITY: usize = 1_024;
/// Capacity of the channel that carries commands from callers to the session's task.
const COMMAND_CHANNEL_CAPACITY: usize = 256;

/// Login parameters for an agent session.
#[derive(Clone, Debug, Default)]
pub struct AgentLogin {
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
pub enum AgentSessionEvent {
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
    Assigned(api::AssignedConversation),
    /// One of the agent's conversations has a new transcript item.
    Item {
        /// The ID of the conversation.
        conversation_id: String,
        /// The new item.
        item: api::TranscriptItem,
    },
    /// One of the agent's conversations has a new internal note.
    Note(api::ConversationNote),
    /// One of the agent's conversations changed state.
    Summary(api::ConversationSummary),
    /// A conversation is no longer assigned to the agent.
    Removed(api::ConversationRemoved),
    /// A timer on one of the agent's conversations is about to expire.
    TimerWarning(api::ConversationWarning),
    /// The agent's own state changed.
    Agent(api::AgentSummary),
    /// A typing indicator or read receipt from a participant.
    Indicator(api::ConversationIndicator),
    /// Service is interrupted. Actions are not acknowledged until it recovers.
    Interrupted {
        /// Milliseconds since a quorum last confirmed the cell's leader, or 0 if the client's
        /// connection broke.
        since_ms: u64,
    },
    /// The session stream ended permanently. This is the last event.
    Ended(CallError),
}

/// An agent action that failed, or whose outcome is unknown.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("the action failed: {error}")]
pub struct ActionError {
    /// The reason that the action failed.
    pub error: CallError,
    /// The request ID of the action. Retrying with the same ID is idempotent.
    pub request_id: String,
    /// The text of the reply or note that was not sent, if the action had any.
    pub draft: Option<String>,
}

/// The destination of a transfer.
#[derive(Clone, Debug)]
pub enum TransferDestination {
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
    /// Transfers to an available agent at a site. Refused if there is none.
    Site(String),
}

pub(crate) type ActionResponder = oneshot::Sender<Result<api::ActionDone, ActionError>>;

pub(crate) enum SessionCommand {
    Perform {
        request: agent_session_request::Request,
        answer: ActionResponder,
        deadline: Instant,
    },
    /// A best-effort request. The server does not respond, and it is dropped if the stream is down.
    SendBestEffort(agent_session_request::Request),
}

/// An agent's live session. Dropping it closes the stream but leaves the agent logged in; call
/// [`AgentSessionHandle::log_out`] to end the session.
pub struct AgentSession {
    handle: AgentSessionHandle,
    events: mpsc::Receiver<AgentSessionEvent>,
}

/// The half of an [`AgentSession`] that performs actions. Cheap to clone.
#[derive(Clone)]
pub struct AgentSessionHandle {
    core: Arc<ClientCore>,
    commands: mpsc::Sender<SessionCommand>,
    /// The last item that [`AgentSession::next`] has returned, for each assigned conversation.
    read_sequences: Arc<Mutex<BTreeMap<String, u64>>>,
}

impl AgentSession {
    pub(crate) fn start(core: Arc<ClientCore>, mut login: AgentLogin) -> Self {
        if login.device_id.is_empty() {
            login.device_id = core.request_id();
        }
        let (events, event_rx) = mpsc::channel(EVENT_CHANNEL_CAPACITY);
        let (commands, command_rx) = mpsc::channel(COMMAND_CHANNEL_CAPACITY);
        let spawn = core.deps.spawn.clone();
        let state = state::AgentSessionState::new(&core, login);
        let work = stream_driver::run_stream(core.clone(), state, command_rx, events);
        spawn.spawn("desk", Box::pin(work));
        let handle = AgentSessionHandle { core, commands, read_sequences: Arc::default() };
        Self { handle, events: event_rx }
    }

    /// Waits for the next event. Returns `None` after [`AgentSessionEvent::Ended`].
    pub async fn next(&mut self) -> Option<AgentSessionEvent> {
        let event = self.events.recv().await?;
        self.advance_read_position(&event);
        Some(event)
    }

    fn advance_read_position(&self, event: &AgentSessionEvent) {
        let mut read_sequences = self.handle.read_sequences.lock();
        match event {
            AgentSessionEvent::Assigned(assigned) => {
                if let (Some(summary), Some(last)) = (&assigned.conversation, assigned.items.last())
                {
                    read_sequences.insert(summary.conversation_id.clone(), last.sequence);
                }
            }
            AgentSessionEvent::Item { conversation_id, item } => {
                read_sequences.insert(conversation_id.clone(), item.sequence);
            }
            AgentSessionEvent::Removed(removed) => {
                read_sequences.remove(&removed.conversation_id);
            }
            _ => {}
        }
    }

    /// Returns a handle, so that one task can perform actions while another reads events.
    pub fn handle(&self) -> AgentSessionHandle {
        self.handle.clone()
    }
}

impl std::ops::Deref for AgentSession {
    type Target = AgentSessionHandle;

    fn deref(&self) -> &AgentSessionHandle {
        &self.handle
    }
}

impl AgentSessionHandle {
    /// Accepts an offer. The response carries the owner epoch, a fencing token that later actions
    /// on the conversation must pass.
    pub async fn accept(&self, offer: &api::Offer) -> Result<api::ActionDone, ActionError> {
        let accept = api::AcceptOfferRequest {
            offer_id: offer.offer_id.clone(),
            owner_epoch: offer.owner_epoch,
            ..Default::default()
        };
        self.perform(agent_session_request::Request::Accept(accept)).await
    }

    /// Declines an offer.
    pub async fn decline(
        &self,
        offer_id: &str,
        reason: &str,
    ) -> Result<api::ActionDone, ActionError> {
        let decline = api::DeclineOfferRequest {
            offer_id: offer_id.to_owned(),
            reason: reason.to_owned(),
            ..Default::default()
        };
        self.perform(agent_session_request::Request::Decline(decline)).await
    }

    /// Sends a reply to the customer.
    pub async fn reply(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
        text: &str,
    ) -> Result<api::ActionDone, ActionError> {
        let reply = api::ReplyRequest {
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            text: text.to_owned(),
            ..Default::default()
        };
        self.perform(agent_session_request::Request::Reply(reply)).await
    }

    /// Adds an internal note, which customers never see.
    pub async fn note(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
        text: &str,
    ) -> Result<api::ActionDone, ActionError> {
        let note = api::AddNoteRequest {
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            text: text.to_owned(),
            ..Default::default()
        };
        self.perform(agent_session_request::Request::Note(note)).await
    }

    /// Puts the conversation on hold.
    pub async fn hold(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
    ) -> Result<api::ActionDone, ActionError> {
        let hold = api::HoldConversationRequest {
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            ..Default::default()
        };
        self.perform(agent_session_request::Request::Hold(hold)).await
    }

    /// Resumes a conversation that is on hold. The response carries the owner epoch, a fencing
    /// token that later actions on the conversation must pass.
    pub async fn resume(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
    ) -> Result<api::ActionDone, ActionError> {
        let resume = api::ResumeConversationRequest {
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            ..Default::default()
        };
        self.perform(agent_session_request::Request::Resume(resume)).await
    }

    /// Transfers a conversation, with a note for the receiving agent. The note may be empty.
    pub async fn transfer(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
        to: TransferDestination,
        note: &str,
    ) -> Result<api::ActionDone, ActionError> {
        use api::transfer_conversation_request::Target;
        let (target, wait) = match to {
            TransferDestination::Agent { name, wait } => (Target::ToAgent(name), wait),
            TransferDestination::Queue(name) => (Target::ToQueue(name), false),
            TransferDestination::QueueOrWait(name) => (Target::ToQueue(name), true),
            TransferDestination::Site(name) => (Target::ToSite(name), false),
        };
        let transfer = api::TransferConversationRequest {
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            target: Some(target),
            wait,
            note: note.to_owned(),
            ..Default::default()
        };
        self.perform(agent_session_request::Request::Transfer(transfer)).await
    }

    /// Closes a conversation. Whether wrap-up follows depends on the queue's configuration.
    ///
    /// The items that [`AgentSession::next`] has returned count as read. A later message from the
    /// customer keeps the ticket open.
    pub async fn close(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
        reason: &str,
    ) -> Result<api::ActionDone, ActionError> {
        let close = self.close_request(conversation_id, owner_epoch, reason);
        self.perform(agent_session_request::Request::Close(close)).await
    }

    /// Closes a conversation and requests wrap-up, for queues where wrap-up is optional.
    pub async fn close_into_wrap_up(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
        reason: &str,
    ) -> Result<api::ActionDone, ActionError> {
        let close = api::CloseConversationRequest {
            wrap_up: true,
            ..self.close_request(conversation_id, owner_epoch, reason)
        };
        self.perform(agent_session_request::Request::Close(close)).await
    }

    /// Ends wrap-up (after-contact work).
    pub async fn finish_wrap_up(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
    ) -> Result<api::ActionDone, ActionError> {
        let finish = api::FinishWrapUpRequest {
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            ..Default::default()
        };
        self.perform(agent_session_request::Request::FinishWrapUp(finish)).await
    }

    /// Sets the agent's status to ready, or to not ready with a reason.
    pub async fn set_status(
        &self,
        status: api::AgentStatus,
    ) -> Result<api::ActionDone, ActionError> {
        let set = api::SetStatusRequest { status: Some(status), ..Default::default() };
        self.perform(agent_session_request::Request::SetStatus(set)).await
    }

    /// Sets the status that takes effect when the agent's current work ends. `None` cancels a
    /// pending change.
    pub async fn set_next_status(
        &self,
        status: Option<api::AgentStatus>,
    ) -> Result<api::ActionDone, ActionError> {
        let set = api::SetNextStatusRequest { status, ..Default::default() };
        self.perform(agent_session_request::Request::SetNextStatus(set)).await
    }

    /// Ends the session on all devices.
    pub async fn log_out(&self) -> Result<api::ActionDone, ActionError> {
        self.perform(agent_session_request::Request::LogOut(api::LogOutRequest::default())).await
    }

    /// Performs an action and waits until it succeeds, it is refused, or the time allowed for
    /// retries (`Options::call_budget`) runs out. The request's agent, session and request ID may
    /// be left empty.
    pub async fn perform(
        &self,
        request: agent_session_request::Request,
    ) -> Result<api::ActionDone, ActionError> {
        let mut request = request;
        let request_id = actions::ensure_request_id(&mut request, &self.core);
        let draft = actions::draft(&request);
        let stream_ended_error = |kind| ActionError {
            error: CallError::local(kind, "the agent session stream has ended"),
            request_id,
            draft,
        };
        let (answer, result_rx) = oneshot::channel();
        let deadline = Instant::now() + self.core.options.call_budget;
        let command = SessionCommand::Perform { request, answer, deadline };
        match tokio::time::timeout_at(deadline, self.commands.send(command)).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) | Err(_) => return Err(stream_ended_error(CallErrorKind::Unreachable)),
        }
        match result_rx.await {
            Ok(result) => result,
            Err(_) => Err(stream_ended_error(CallErrorKind::OutcomeUnknown)),
        }
    }

    /// Acknowledges that an offer is displayed on the agent's screen. Dropped if the stream is
    /// down.
    pub fn ack_offer(&self, offer_id: &str) {
        let shown = api::AckOfferRequest { offer_id: offer_id.to_owned(), ..Default::default() };
        self.send_best_effort(agent_session_request::Request::AckOffer(shown));
    }

    /// Sends the agent's typing indicator and read receipt. A `read_sequence` of 0 means no read
    /// receipt. The indicator is dropped if the stream is down.
    pub fn send_indicator(&self, conversation_id: &str, typing: bool, read_sequence: u64) {
        let mark = api::AgentServiceSendIndicatorRequest {
            conversation_id: conversation_id.to_owned(),
            typing,
            read_sequence,
            ..Default::default()
        };
        self.send_best_effort(agent_session_request::Request::Indicator(mark));
    }

    fn send_best_effort(&self, request: agent_session_request::Request) {
        if self.commands.try_send(SessionCommand::SendBestEffort(request)).is_err() {
            tracing::debug!("dropped an indicator: the agent session is busy or has ended");
        }
    }

    fn close_request(
        &self,
        conversation_id: &str,
        owner_epoch: u64,
        reason: &str,
    ) -> api::CloseConversationRequest {
        api::CloseConversationRequest {
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            reason: reason.to_owned(),
            read_sequence: self.read_sequences.lock().get(conversation_id).copied(),
            ..Default::default()
        }
    }
}
