//! The per-conversation actor that runs on the cell's leader.
//!
//! A conversation's actions are proposed in the order in which they arrive, and a panic in one
//! actor affects no other conversation. The state machine authorizes actions, and `dispatcher`
//! manages agent streams.

#[cfg(test)]
mod actor_test;
mod run;
mod step;

use std::sync::Arc;

use acd::command::Command;
use acd::command::reply::CommandResult;
use acd::event::Event;
use platform::trace::TraceContext;
use tokio::sync::oneshot;
use types::ids::{NodeId, Sequence};

pub(crate) use run::activate;

use crate::actors::error::CellActionError;
use crate::actors::stream::{ConversationSubscription, IndicatorSender};

/// Capacity of an actor's mailbox, which is shared by actions from both parties, stream requests
/// and committed events.
pub(crate) const MAILBOX_MAX: usize = 256;
/// Maximum number of in-flight proposals per conversation.
pub(crate) const PROPOSALS_MAX: usize = 32;
/// Maximum number of streams attached to one conversation, counting the customer's devices and
/// read-only observers.
pub(crate) const STREAMS_MAX: usize = 64;
/// Time after which an actor with no work and no streams is passivated (stopped until it is needed
/// again), in milliseconds.
pub(crate) const IDLE_MS: u64 = 30_000;

/// The channel on which an actor replies to a request.
pub(crate) type ReplySender<T> = oneshot::Sender<Result<T, CellActionError>>;

/// A message in an actor's mailbox.
pub(crate) enum ActorMessage {
    /// Proposes a command and replies with its result.
    Execute {
        command: Box<Command>,
        /// The record transaction that the command carries, if any.
        txn: Option<Arc<records::Txn>>,
        /// If set, the command is refused if a customer's message may follow this item.
        read_sequence: Option<Sequence>,
        /// The trace that the command belongs to, if it is traced.
        trace: Option<Box<TraceContext>>,
        answer: ReplySender<CommandResult>,
    },
    /// Attaches a stream to the conversation.
    Attach {
        cursor: Sequence,
        observe: bool,
        edge: NodeId,
        answer: ReplySender<ConversationSubscription>,
    },
    /// Reports that a stream was closed.
    Detach { key: u64, our_fault: bool },
    /// Relays a typing or read indicator.
    Indicator { from: IndicatorSender, typing: bool, read: Sequence },
    /// Delivers a committed event of this conversation.
    Applied(Arc<Event>),
    /// Wakes the actor after an event was dropped from its full mailbox, or after this node's
    /// leadership or quorum status changed.
    Wake,
    /// Makes the actor panic, to test that other actors are unaffected.
    #[cfg(test)]
    Panic,
}
