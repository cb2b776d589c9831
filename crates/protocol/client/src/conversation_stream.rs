//! The customer's conversation stream, which reconnects and resumes automatically.
//!
//! Transcript items arrive in order, without gaps or duplicates, even across endpoints. Only one
//! message is in flight at a time. An unacknowledged message is retried with the same request ID,
//! and is returned to the caller unchanged if it fails.
//!
//! While the stream is down, messages are sent in order as unary calls, which an isolated site may
//! spool. The next stream that the same client opens for the conversation resends the spooled
//! messages first.
//!
//! The protocol logic is in `state`, the event loop in `stream_driver`, and reconnection in
//! `reconnect`.

mod open;
mod state;

use std::sync::Arc;

use proto_api::v1 as api;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::call::ClientCore;
use crate::error::{CallError, CallErrorKind};
use crate::stream_driver;

/// Capacity of the event channel. When it is full, the client stops reading the stream. The server
/// then drops the stream, and the client resumes from its cursor.
const EVENT_CHANNEL_CAPACITY: usize = 256;
/// Capacity of the channel that carries commands from callers to the stream's task.
const COMMAND_CHANNEL_CAPACITY: usize = 64;

/// The conversation that a stream reads, and the sequence number of the transcript item after which
/// it starts.
#[derive(Clone, Debug)]
pub(crate) struct StreamStart {
    pub(crate) conversation_id: String,
    pub(crate) cursor: u64,
    pub(crate) observe: bool,
}

/// An event on a conversation stream.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "events are short-lived")]
pub enum ConversationEvent {
    /// The next transcript item.
    Item(api::CustomerTranscriptItem),
    /// A message passed to [`Conversation::submit`] was stored durably.
    Acked(api::SendResponse),
    /// A message passed to [`Conversation::submit`] was not stored. The draft is returned
    /// unchanged.
    Refused(UnsentMessage),
    /// The site that this client is connected to is isolated and has spooled the message to disk.
    /// Both the site and this client resend it when connectivity returns, and
    /// [`ConversationEvent::Acked`] follows. The message is not visible to anyone until then.
    Spooled {
        /// The request ID of the message.
        request_id: String,
        /// The name of the site that stored the message for later delivery.
        site: String,
    },
    /// A typing indicator or read receipt from a participant.
    Indicator(api::CustomerIndicator),
    /// The conversation's state, assigned agent or queue position changed.
    Summary(api::CustomerConversationSummary),
    /// Service is interrupted. Messages are not acknowledged until it recovers.
    Interrupted {
        /// Milliseconds since a quorum last confirmed the cell's leader, as reported by the server,
        /// or 0 if the client's connection broke.
        since_ms: u64,
    },
    /// The stream connected or reconnected.
    Resumed {
        /// The address of the endpoint, as `host:port`.
        address: String,
        /// The sequence number of the last item received. The stream continues after it.
        cursor: u64,
    },
    /// The stream ended permanently. This is the last event.
    Ended(CallError),
}

/// A message that was not stored, or whose outcome is unknown.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("the message was not acknowledged: {error}")]
pub struct UnsentMessage {
    /// The reason that the message was not acknowledged.
    pub error: CallError,
    /// The original message, including its request ID. Pass it to [`Conversation::resend`] to
    /// retry.
    ///
    /// If you change the text, use a new request ID. If the conversation has ended, open a new one
    /// with the same text and request ID. An isolated site may already have done so, and the ID
    /// ensures that the message is stored only once.
    pub draft: api::SendRequest,
}

pub(crate) type SendResponder = oneshot::Sender<Result<api::SendResponse, UnsentMessage>>;

/// A message to send as a unary call because the stream is down.
#[derive(Debug)]
pub(crate) struct FallbackSend {
    pub(crate) message: api::SendRequest,
    /// The endpoint of the isolated site that spooled the previous message (stored it for later
    /// delivery), if any. This message is then sent to that endpoint in a single attempt. A retry
    /// could reach another site, which would store it ahead of the previous message.
    pub(crate) spool_endpoint: Option<String>,
}

pub(crate) enum ConversationCommand {
    Send {
        request: api::SendRequest,
        /// Receives the result. If `None`, the result is delivered as an event.
        answer: Option<SendResponder>,
        deadline: Instant,
    },
    SendIndicator(api::SendIndicatorRequest),
    /// The result of a message that was sent as a unary call while the stream was down.
    FallbackCompleted {
        request_id: String,
        answer: Result<api::SendResponse, CallError>,
        at: Instant,
    },
}

/// A live stream of one conversation. Dropping it closes the stream.
///
/// The caller must keep reading events, or message acknowledgments stall too.
pub struct Conversation {
    conversation_id: String,
    writer: ConversationWriter,
    events: mpsc::Receiver<ConversationEvent>,
}

/// The write half of a [`Conversation`]. Cheap to clone.
#[derive(Clone)]
pub struct ConversationWriter {
    core: Arc<ClientCore>,
    commands: mpsc::Sender<ConversationCommand>,
}

impl Conversation {
    pub(crate) fn start(core: Arc<ClientCore>, begin: StreamStart) -> Self {
        let (events, event_rx) = mpsc::channel(EVENT_CHANNEL_CAPACITY);
        let (commands, command_rx) = mpsc::channel(COMMAND_CHANNEL_CAPACITY);
        let conversation_id = begin.conversation_id.clone();
        let spawn = core.deps.spawn.clone();
        let state = state::ConversationStreamState::new(&core, begin, Instant::now());
        let follow = stream_driver::run_stream(core.clone(), state, command_rx, events);
        spawn.spawn("conversation", Box::pin(follow));
        Self { conversation_id, writer: ConversationWriter { core, commands }, events: event_rx }
    }

    /// Returns the conversation ID that the stream was opened with.
    pub fn conversation_id(&self) -> &str {
        &self.conversation_id
    }

    /// Waits for the next event. Returns `None` after [`ConversationEvent::Ended`].
    pub async fn next(&mut self) -> Option<ConversationEvent> {
        self.events.recv().await
    }

    /// Returns a write handle, so that one task can send while another reads events.
    pub fn writer(&self) -> ConversationWriter {
        self.writer.clone()
    }

    /// See [`ConversationWriter::send`].
    pub async fn send(&self, text: &str) -> Result<api::SendResponse, UnsentMessage> {
        self.writer.send(text).await
    }

    /// See [`ConversationWriter::submit`].
    pub async fn submit(&self, text: &str) -> Result<String, UnsentMessage> {
        self.writer.submit(text).await
    }

    /// See [`ConversationWriter::resend`].
    pub async fn resend(
        &self,
        draft: api::SendRequest,
    ) -> Result<api::SendResponse, UnsentMessage> {
        self.writer.resend(draft).await
    }

    /// See [`ConversationWriter::send_indicator`].
    pub fn send_indicator(&self, typing: bool, read_sequence: u64) {
        self.writer.send_indicator(typing, read_sequence);
    }
}

impl ConversationWriter {
    /// Sends a message and waits until it is durable, it is refused, or the time allowed for
    /// retries (`Options::call_budget`) runs out.
    pub async fn send(&self, text: &str) -> Result<api::SendResponse, UnsentMessage> {
        self.resend(self.draft(text)).await
    }

    /// Sends a message under its existing request ID. Never reuse an ID with different text.
    pub async fn resend(
        &self,
        draft: api::SendRequest,
    ) -> Result<api::SendResponse, UnsentMessage> {
        let (answer, result_rx) = oneshot::channel();
        let copy = draft.clone();
        self.enqueue(draft, Some(answer)).await?;
        match result_rx.await {
            Ok(result) => result,
            Err(_) => Err(stream_ended_error(copy, CallErrorKind::OutcomeUnknown)),
        }
    }

    /// Queues a message and returns its request ID. The result arrives as
    /// [`ConversationEvent::Acked`] or [`ConversationEvent::Refused`]. Waits if 64 messages are
    /// already queued.
    pub async fn submit(&self, text: &str) -> Result<String, UnsentMessage> {
        let draft = self.draft(text);
        let id = draft.request_id.clone();
        self.enqueue(draft, None).await?;
        Ok(id)
    }

    /// Sends the customer's typing indicator and read receipt. A `read_sequence` of 0 means no read
    /// receipt. The indicator is dropped if the stream is down.
    pub fn send_indicator(&self, typing: bool, read_sequence: u64) {
        let mark =
            api::SendIndicatorRequest { conversation_id: String::new(), typing, read_sequence };
        if self.commands.try_send(ConversationCommand::SendIndicator(mark)).is_err() {
            tracing::debug!("dropped an indicator: the stream is busy or has ended");
        }
    }

    fn draft(&self, text: &str) -> api::SendRequest {
        api::SendRequest {
            request_id: self.core.request_id(),
            text: text.to_owned(),
            ..Default::default()
        }
    }

    async fn enqueue(
        &self,
        request: api::SendRequest,
        answer: Option<SendResponder>,
    ) -> Result<(), UnsentMessage> {
        let deadline = Instant::now() + self.core.options.call_budget;
        let command = ConversationCommand::Send { request: request.clone(), answer, deadline };
        match tokio::time::timeout_at(deadline, self.commands.send(command)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(stream_ended_error(request, CallErrorKind::Unreachable)),
        }
    }
}

fn stream_ended_error(draft: api::SendRequest, kind: CallErrorKind) -> UnsentMessage {
    UnsentMessage { error: CallError::local(kind, "the conversation stream has ended"), draft }
}
