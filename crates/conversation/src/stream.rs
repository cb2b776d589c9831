//! The event streams that the leader provides to customers and agents.
//!
//! A conversation stream delivers its backlog and then live items in order, without gaps or
//! duplicates. Buffers are bounded: a stream whose reader falls behind is ended with a reason. The
//! `api` crate converts events to their wire format.

use std::sync::{Arc, OnceLock};

use domain::cell::conversation::Conversation;
use domain::cell::event::Event;
use domain::cell::transcript::Item;
use domain::ids::{AgentId, ConversationId, Sequence};
use runtime::mailbox;

use crate::actor::ToActor;
use crate::error::ActError;
use crate::hub::{ActorRef, Hub};

/// Buffer size of a conversation stream, in events of 24 bytes. It holds a burst from one
/// conversation.
pub(crate) const ATTACH_EVENTS_MAX: usize = 256;
/// Buffer size of an agent stream, in events. It holds a burst from ten conversations.
pub(crate) const DESK_EVENTS_MAX: usize = 1_024;

/// The reason that a stream ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EndReason {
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
pub enum MarkFrom {
    /// The customer.
    Customer,
    /// The agent who owns the conversation.
    Agent(AgentId),
}

/// An event on a conversation stream.
#[derive(Debug, Clone)]
pub enum AttachEvent {
    /// The next transcript item.
    Item(Arc<Item>),
    /// A typing or read indicator.
    Marker {
        /// The participant who sent the indicator.
        from: MarkFrom,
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
pub struct Attachment {
    /// The items after the cursor that existed when the stream was attached.
    pub backlog: Vec<Arc<Item>>,
    /// The live events that follow the backlog. When the channel closes, [`Attachment::why`]
    /// returns the reason.
    pub events: mailbox::Receiver<AttachEvent>,
    /// The conversation's record if it is archived, in which case no events follow the backlog.
    pub left: Option<Arc<Conversation>>,
    pub(crate) held: Held,
    pub(crate) why: Arc<OnceLock<EndReason>>,
}

/// Keeps a conversation stream open.
pub(crate) enum Held {
    /// The stream is registered with the conversation's actor.
    ByActor(Leave),
    /// The conversation is archived. The stream has no events and stays open until the reader drops
    /// it.
    Open {
        _sender: mailbox::Sender<AttachEvent>,
    },
}

impl Attachment {
    /// Creates a stream for an archived conversation.
    ///
    /// # Errors
    /// Returns a refusal if the cursor is beyond the end of the transcript.
    pub(crate) fn of_left(left: Arc<Conversation>, cursor: Sequence) -> Result<Self, ActError> {
        left.check_cursor(cursor)?;
        let (sender, events) = mailbox::bounded("attached", 1);
        Ok(Self {
            backlog: left.items_after(cursor, usize::MAX).map(Arc::new).collect(),
            events,
            left: Some(left),
            held: Held::Open { _sender: sender },
            why: Arc::default(),
        })
    }

    /// Returns the reason that the event channel closed.
    pub fn why(&self) -> EndReason {
        self.why.get().copied().unwrap_or(EndReason::Failed)
    }

    /// Sets whether a later detach is attributed to a fault on our side. If so, the customer gets a
    /// longer grace period to reconnect.
    pub fn blame(&mut self, our_fault: bool) {
        if let Held::ByActor(leave) = &mut self.held {
            leave.our_fault = our_fault;
        }
    }
}

/// A guard that notifies the actor when a stream is dropped.
pub(crate) struct Leave {
    pub(crate) actor: ActorRef,
    pub(crate) key: u64,
    pub(crate) our_fault: bool,
}

impl Drop for Leave {
    fn drop(&mut self) {
        // It is safe to drop the message if the mailbox is full, because the actor periodically
        // removes closed streams.
        let _ = self.actor.mailbox.try_send(ToActor::Leave {
            key: self.key,
            our_fault: self.our_fault,
        });
    }
}

/// An event on an agent stream.
#[derive(Debug, Clone)]
pub enum DeskEvent {
    /// A state machine event that affects this agent.
    Event(Arc<Event>),
    /// A typing or read indicator in one of the agent's conversations.
    Marker {
        /// The conversation that the indicator belongs to.
        conversation: ConversationId,
        /// The participant who sent the indicator.
        from: MarkFrom,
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
pub struct Desk {
    /// The agent's events. When the channel closes, [`Desk::why`] returns the reason.
    pub events: mailbox::Receiver<DeskEvent>,
    pub(crate) why: Arc<OnceLock<EndReason>>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) agent: AgentId,
    pub(crate) key: u64,
}

impl Desk {
    /// Returns the reason that the event channel closed.
    pub fn why(&self) -> EndReason {
        self.why.get().copied().unwrap_or(EndReason::Failed)
    }
}

impl Drop for Desk {
    fn drop(&mut self) {
        self.hub.forget_desk(&self.agent, self.key);
    }
}

/// The sending half of a stream, held by the leader.
pub(crate) struct Outlet<E> {
    pub(crate) sender: mailbox::Sender<E>,
    pub(crate) why: Arc<OnceLock<EndReason>>,
}

impl<E> Outlet<E> {
    /// Sends an event without blocking. Returns false if the reader has disconnected or fallen
    /// behind, in which case the caller must drop the sink.
    pub(crate) fn give(&self, event: E) -> bool {
        match self.sender.try_send(event) {
            Ok(()) => true,
            Err(mailbox::SendError::Full(_)) => {
                let _ = self.why.set(EndReason::SlowConsumer);
                false
            }
            Err(mailbox::SendError::Closed(_)) => false,
        }
    }

    /// Records the reason for ending the stream. The stream ends when the sink is dropped.
    pub(crate) fn end(&self, why: EndReason) {
        let _ = self.why.set(why);
    }
}
