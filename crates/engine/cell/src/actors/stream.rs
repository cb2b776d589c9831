//! The event streams that the leader provides to customers and agents.
//!
//! A conversation stream delivers its backlog and then live items in order, without gaps or
//! duplicates. Buffers are bounded: a stream whose reader falls behind is ended with a reason. The
//! `api` crate converts events to their wire format.

use std::sync::{Arc, OnceLock};

use acd::conversation::Conversation;
use acd::conversation::transcript::Item;
use acd::event::Event;
use platform::tasks::mailbox;
use types::ids::{AgentId, ConversationId, Sequence};

use crate::actors::actor::ActorMessage;
use crate::actors::dispatcher::{ActorRef, Dispatcher};
use crate::actors::error::CellActionError;

/// Buffer size of a conversation stream, in events of 24 bytes. It holds a burst from one
/// conversation.
pub(crate) const CONVERSATION_STREAM_CAPACITY: usize = 256;
/// Buffer size of an agent stream, in events. It holds a burst from ten conversations.
pub(crate) const AGENT_STREAM_CAPACITY: usize = 1_024;

/// The reason that a stream ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamEndReason {
    /// This node is no longer the cell's leader.
    NotLeader,
    /// The leader has been without a quorum for too long.
    QuorumLost,
    /// The reader fell behind. It can resume from its cursor.
    SlowConsumer,
    /// The conversation's actor failed. The reader can resume from its cursor.
    Failed,
}

/// The sender of a typing or read indicator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IndicatorSender {
    /// The customer.
    Customer,
    /// The agent who owns the conversation.
    Agent(AgentId),
}

/// An event on a conversation stream.
#[derive(Debug, Clone)]
pub enum ConversationStreamEvent {
    /// The next transcript item.
    Item(Arc<Item>),
    /// A typing or read indicator.
    Indicator {
        /// The participant who sent the indicator.
        from: IndicatorSender,
        /// True while the participant is typing.
        typing: bool,
        /// The sequence number up to which the participant has read, or 0 if not reported.
        read: Sequence,
    },
    /// The conversation's phase, owner or queue position changed, so the summary must be reloaded.
    Changed,
    /// The leader has no quorum, so nothing can be committed until `Resumed` is sent.
    Interrupted {
        /// Milliseconds since a quorum last confirmed the leader.
        since_ms: u64,
    },
    /// The leader has a quorum again.
    Resumed,
}

/// A stream attached to a conversation. Dropping it detaches the stream.
pub struct ConversationSubscription {
    /// The items after the cursor that existed when the stream was attached.
    pub backlog: Vec<Arc<Item>>,
    /// The live events that follow the backlog. When the channel closes,
    /// [`ConversationSubscription::end_reason`] returns the reason.
    pub events: mailbox::Receiver<ConversationStreamEvent>,
    /// The conversation's record if it is archived, in which case no events follow the backlog.
    pub archived: Option<Arc<Conversation>>,
    pub(crate) guard: SubscriptionGuard,
    pub(crate) end_reason: Arc<OnceLock<StreamEndReason>>,
}

/// Keeps a conversation stream open.
pub(crate) enum SubscriptionGuard {
    /// The stream is registered with the conversation's actor.
    Live(DetachGuard),
    /// The conversation is archived. The stream has no events and stays open until the reader drops
    /// it.
    Archived { _sender: mailbox::Sender<ConversationStreamEvent> },
}

impl ConversationSubscription {
    /// Creates a stream for an archived conversation.
    ///
    /// # Errors
    /// Returns a refusal if the cursor is beyond the end of the transcript.
    pub(crate) fn for_archived(
        archived: Arc<Conversation>,
        cursor: Sequence,
    ) -> Result<Self, CellActionError> {
        archived.check_cursor(cursor)?;
        let (sender, events) = mailbox::bounded("attached", 1);
        Ok(Self {
            backlog: archived.items_after(cursor, usize::MAX).map(Arc::new).collect(),
            events,
            archived: Some(archived),
            guard: SubscriptionGuard::Archived { _sender: sender },
            end_reason: Arc::default(),
        })
    }

    /// Returns the reason that the event channel closed.
    pub fn end_reason(&self) -> StreamEndReason {
        self.end_reason.get().copied().unwrap_or(StreamEndReason::Failed)
    }

    /// Sets whether a later detach is attributed to a fault on our side. If so, the customer gets a
    /// longer grace period to reconnect.
    pub fn set_our_fault(&mut self, our_fault: bool) {
        if let SubscriptionGuard::Live(detach) = &mut self.guard {
            detach.our_fault = our_fault;
        }
    }
}

/// A guard that notifies the actor when a stream is dropped.
pub(crate) struct DetachGuard {
    pub(crate) actor: ActorRef,
    pub(crate) key: u64,
    pub(crate) our_fault: bool,
}

impl Drop for DetachGuard {
    fn drop(&mut self) {
        // It is safe to drop the message if the mailbox is full, because the actor periodically
        // removes closed streams.
        let _ = self
            .actor
            .mailbox
            .try_send(ActorMessage::Detach { key: self.key, our_fault: self.our_fault });
    }
}

/// An event on an agent stream.
#[derive(Debug, Clone)]
pub enum AgentStreamEvent {
    /// A state machine event that affects this agent.
    Event(Arc<Event>),
    /// A typing or read indicator in one of the agent's conversations.
    Indicator {
        /// The conversation that the indicator belongs to.
        conversation: ConversationId,
        /// The participant who sent the indicator.
        from: IndicatorSender,
        /// True while the participant is typing.
        typing: bool,
        /// The sequence number up to which the participant has read, or 0 if not reported.
        read: Sequence,
    },
    /// The leader has no quorum, so nothing can be committed until `Resumed` is sent.
    Interrupted {
        /// Milliseconds since a quorum last confirmed the leader.
        since_ms: u64,
    },
    /// The leader has a quorum again.
    Resumed,
}

/// The event stream for one of an agent's devices.
pub struct AgentSubscription {
    /// The agent's events. When the channel closes, [`AgentSubscription::end_reason`] returns the
    /// reason.
    pub events: mailbox::Receiver<AgentStreamEvent>,
    pub(crate) end_reason: Arc<OnceLock<StreamEndReason>>,
    pub(crate) dispatcher: Arc<Dispatcher>,
    pub(crate) agent: AgentId,
    pub(crate) key: u64,
}

impl AgentSubscription {
    /// Returns the reason that the event channel closed.
    pub fn end_reason(&self) -> StreamEndReason {
        self.end_reason.get().copied().unwrap_or(StreamEndReason::Failed)
    }
}

impl Drop for AgentSubscription {
    fn drop(&mut self) {
        self.dispatcher.remove_agent_stream(&self.agent, self.key);
    }
}

/// The sending half of a stream, held by the leader.
pub(crate) struct EventSink<E> {
    pub(crate) sender: mailbox::Sender<E>,
    pub(crate) end_reason: Arc<OnceLock<StreamEndReason>>,
}

impl<E> EventSink<E> {
    /// Sends an event without blocking. Returns false if the reader has disconnected or fallen
    /// behind, in which case the caller must drop the sink.
    pub(crate) fn send(&self, event: E) -> bool {
        match self.sender.try_send(event) {
            Ok(()) => true,
            Err(mailbox::SendError::Full(_)) => {
                let _ = self.end_reason.set(StreamEndReason::SlowConsumer);
                false
            }
            Err(mailbox::SendError::Closed(_)) => false,
        }
    }

    /// Records the reason for ending the stream. The stream ends when the sink is dropped.
    pub(crate) fn set_end_reason(&self, end_reason: StreamEndReason) {
        let _ = self.end_reason.set(end_reason);
    }
}
