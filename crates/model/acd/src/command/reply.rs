//! The replies that the state machine returns to the proposer of a command.
//!
//! The same command in the same state produces the same reply on every replica. See `event` for the
//! events that a command produces.

use std::sync::Arc;

use serde::Serialize;
use types::ids::{CellTime, ConversationId, OwnerEpoch, QueueId, Sequence, Session};

use super::refusal::Refusal;
use crate::cross_cell::ReservationReply;

/// The reply to one command.
pub type Reply = Result<CommandResult, Refusal>;

/// The result of a successful command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum CommandResult {
    /// The command succeeded and has no result.
    Nothing,
    /// The customer has an open conversation.
    Opened(Opened),
    /// The message was stored.
    Sent(Sent),
    /// The agent is signed in.
    LoggedIn(LoggedIn),
    /// The agent now owns the conversation.
    Owned(Owned),
    /// Due deadlines were fired.
    Ticked(Ticked),
    /// The reply to another cell's remote agent request.
    Reservation(ReservationReply),
    /// The result of a record transaction, which may have been refused.
    Txn(Box<records::TxnResult>),
    /// The replies to the parts of a `Command::SendBatch` or `Command::Batch`, in order. The hash chain
    /// serializes them separately, because it covers only the code of a refusal.
    Batch(#[serde(skip)] Vec<Reply>),
}

/// The result of opening a conversation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Opened {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The conversation's queue.
    pub queue: QueueId,
    /// The sequence number of the first message, if the request had one.
    pub sequence: Option<Sequence>,
    /// Whether the conversation was already open before this request.
    pub existing: bool,
    /// The text to show to the customer: the greeting, or a notice that no agents are signed in.
    pub text: Arc<str>,
}

/// The result of storing a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Sent {
    /// The conversation that stores the message.
    pub conversation: ConversationId,
    /// The message's sequence number in the transcript.
    pub sequence: Sequence,
    /// When the message was stored, in cell time.
    pub at: CellTime,
    /// When the message was stored, on the leader's wall clock in Unix milliseconds.
    pub wall_ms: u64,
}

/// The result of signing in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct LoggedIn {
    /// The agent's session.
    pub session: Session,
    /// Whether an existing session was resumed.
    pub resumed: bool,
}

/// The result of an agent taking ownership of a conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Owned {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The conversation's fencing token (owner epoch), which the agent must send with later
    /// actions.
    pub owner_epoch: OwnerEpoch,
}

/// The result of a `Tick` command, which fires the timers that are due.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Ticked {
    /// The number of deadlines fired, including those that were only rescheduled.
    pub fired: u32,
    /// Whether more deadlines are due at the current cell time.
    pub more_due: bool,
}
