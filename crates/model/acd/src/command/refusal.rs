//! The typed reasons for which the ACD state machine refuses a command.
//!
//! Each cause has its own variant, whose fields hold every value in its message. Infrastructure
//! failures are errors rather than refusals, and are defined in the `ports` crate.

use types::ids::{
    AgentId, CellId, ConversationId, LogIndex, OfferId, OwnerEpoch, QueueId, RequestId, Sequence,
    Session, SiteId, StaffId,
};
use types::routing_config::Residency;

/// The reason that a command was refused. A refusal is a normal reply, not a malfunction.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The conversation does not exist in this cell.
    #[error("conversation {conversation} does not exist")]
    ConversationNotFound {
        /// The requested conversation ID.
        conversation: ConversationId,
    },
    /// The conversation has ended.
    #[error("conversation {conversation} is closed")]
    ConversationClosed {
        /// The ID of the conversation.
        conversation: ConversationId,
    },
    /// The command is not allowed in the conversation's current phase.
    #[error("this action is not allowed while conversation {conversation} is {state}")]
    WrongState {
        /// The ID of the conversation.
        conversation: ConversationId,
        /// The name of the current phase.
        state: &'static str,
    },
    /// The message has no content.
    #[error("the message is empty")]
    MessageEmpty,
    /// The message exceeds the size limit.
    #[error("the message is {bytes} bytes; the limit is {limit}")]
    MessageTooLarge {
        /// The size of the message in bytes.
        bytes: u64,
        /// The limit in bytes.
        limit: u64,
    },
    /// The rating score is not between 1 and 5.
    #[error("score {score} is not between 1 and 5")]
    ScoreOutOfRange {
        /// The score that was given.
        score: u32,
    },
    /// The queue is not in the routing configuration, or was removed from it.
    #[error("queue {queue} does not exist")]
    QueueNotFound {
        /// The requested queue ID.
        queue: QueueId,
    },
    /// The queue is paused and accepts no new conversations.
    #[error("queue {queue} is paused")]
    QueuePaused {
        /// The ID of the queue.
        queue: QueueId,
        /// The text to show to the customer.
        text: String,
        /// Whether only the routing configuration pauses the queue, in which case a supervisor
        /// cannot resume it.
        by_config: bool,
    },
    /// The queue accepts no new conversations outside its opening hours.
    #[error("queue {queue} is closed at this hour")]
    QueueClosed {
        /// The ID of the queue.
        queue: QueueId,
        /// When the queue next opens, in Unix milliseconds, or 0 if it does not open within a year.
        opens_wall_ms: u64,
        /// The text to show to the customer.
        text: String,
    },
    /// A supervisor has already paused the queue.
    #[error("queue {queue} is already paused by {by}")]
    QueueAlreadyPaused {
        /// The ID of the queue.
        queue: QueueId,
        /// The supervisor who paused the queue.
        by: StaffId,
        /// That supervisor's reason.
        reason: String,
    },
    /// No supervisor has paused the queue.
    #[error("queue {queue} is not paused by a supervisor")]
    QueueNotPaused {
        /// The ID of the queue.
        queue: QueueId,
        /// Whether the routing configuration pauses the queue.
        by_config: bool,
    },
    /// The queue has reached its maximum length.
    #[error("queue {queue} is full ({limit} conversations waiting)")]
    QueueFull {
        /// The ID of the queue.
        queue: QueueId,
        /// The maximum number of waiting conversations.
        limit: u32,
        /// The text to show to the customer.
        text: String,
        /// Retry after this many milliseconds.
        retry_after_ms: u64,
    },
    /// The channel account is not in the routing configuration.
    #[error("channel account {account} does not exist")]
    AccountNotFound {
        /// The requested account ID.
        account: String,
    },
    /// A reassignment refers to a team or skill that is not in the routing configuration.
    #[error("the routing configuration has no {kind} \"{name}\"{}", did_you_mean(.suggestion.as_deref()))]
    TeamOrSkillNotFound {
        /// Either `team` or `skill`.
        kind: &'static str,
        /// The requested name.
        name: String,
        /// A similar name that exists, if any.
        suggestion: Option<String>,
    },
    /// The agent is not in the routing configuration, or was removed from it.
    #[error("agent {agent} does not exist")]
    AgentNotFound {
        /// The requested agent ID.
        agent: AgentId,
    },
    /// The agent is not logged in.
    #[error("agent {agent} is not logged in")]
    AgentNotLoggedIn {
        /// The ID of the agent.
        agent: AgentId,
    },
    /// The agent's status is not ready.
    #[error("agent {agent} is not ready")]
    AgentNotReady {
        /// The ID of the agent.
        agent: AgentId,
    },
    /// The agent's client has stopped responding.
    #[error("agent {agent} is unreachable")]
    AgentUnreachable {
        /// The ID of the agent.
        agent: AgentId,
    },
    /// The agent does not have enough free capacity for the conversation.
    #[error("agent {agent} has {free} free capacity units, but {needed} are needed")]
    AgentAtCapacity {
        /// The ID of the agent.
        agent: AgentId,
        /// The number of free capacity units.
        free: u32,
        /// The number of capacity units needed.
        needed: u32,
    },
    /// The agent is not a member of the queue, or does not meet its requirements.
    #[error("agent {agent} is not a member of queue {queue}, or does not meet its requirements")]
    AgentNotSkilled {
        /// The ID of the agent.
        agent: AgentId,
        /// The ID of the queue.
        queue: QueueId,
    },
    /// Data residency rules do not allow the agent's site to serve the customer.
    #[error("agent {agent} works at {site}, but this customer may only be served at {residency}")]
    AgentOutsideResidency {
        /// The ID of the agent.
        agent: AgentId,
        /// The agent's site.
        site: SiteId,
        /// The sites that may serve the customer.
        residency: Residency,
    },
    /// The agent is outsourced, and their site has reached its contract limit.
    #[error(
        "agent {agent} cannot take another conversation: outsourced agents at {site} have \
         reached their contract limit ({limit})"
    )]
    ContractFull {
        /// The ID of the agent.
        agent: AgentId,
        /// The agent's site.
        site: SiteId,
        /// The concurrent or hourly limit that was reached.
        limit: u32,
    },
    /// The command's session is no longer the agent's current session.
    #[error("session {session} of agent {agent} has ended; the current session is {current}")]
    StaleSession {
        /// The ID of the agent.
        agent: AgentId,
        /// The session in the command.
        session: Session,
        /// The agent's current session, or 0 if there is none.
        current: Session,
    },
    /// The command's owner epoch is stale, because the conversation has changed owner.
    #[error("owner epoch {given} is stale; the current epoch is {current}")]
    StaleOwnerEpoch {
        /// The owner epoch (the conversation's fencing token) in the command.
        given: OwnerEpoch,
        /// The conversation's current owner epoch, which increases whenever it changes hands.
        current: OwnerEpoch,
        /// The agent who now owns the conversation, if any.
        owner: Option<AgentId>,
    },
    /// The offer does not exist.
    #[error("offer {offer} does not exist")]
    OfferNotFound {
        /// The requested offer ID.
        offer: OfferId,
    },
    /// The offer ended before the agent's response arrived.
    #[error("offer {offer} was {outcome} before the response arrived")]
    OfferEnded {
        /// The ID of the offer.
        offer: OfferId,
        /// One of `accepted`, `declined`, `expired`, `rescinded` or `cancelled`.
        outcome: &'static str,
        /// The agent who accepted the offer or now owns the conversation, if any.
        by: Option<AgentId>,
        /// If the offer expired, how many milliseconds late the response was.
        late_ms: u64,
    },
    /// The offer was made to a different agent.
    #[error("offer {offer} was not made to agent {agent}")]
    OfferNotYours {
        /// The ID of the offer.
        offer: OfferId,
        /// The agent who responded.
        agent: AgentId,
    },
    /// The request ID was already used with a different payload.
    #[error("request ID {request_id} was already used with different content")]
    RequestIdReused {
        /// The reused request ID.
        request_id: RequestId,
    },
    /// The table that remembers recent request IDs, so that retries are idempotent, is full.
    #[error("too many requests in a short time")]
    TooManyRequests {
        /// Retry with the same request ID after this many milliseconds.
        retry_after_ms: u64,
    },
    /// The client's cursor (the sequence number of the last item that it received) is past the end
    /// of the transcript.
    #[error("cursor {given} is past the last transcript item ({last})")]
    CursorFromTheFuture {
        /// The sequence number of the last transcript item that the client claims to have received.
        given: Sequence,
        /// The sequence number of the last item.
        last: Sequence,
    },
    /// The command made the state machine panic, or its conversation is frozen (quarantined) after
    /// an earlier panic.
    #[error("quarantined after a state machine defect at log index {index}")]
    MachineDefect {
        /// The conversation that was frozen because of the panic, if the panic concerns one.
        conversation: Option<ConversationId>,
        /// The log index of the entry that caused the panic.
        index: LogIndex,
        /// Retry with the same request ID after this many milliseconds.
        retry_after_ms: u64,
    },
    /// The cell has not yet activated the routing configuration that the command depends on.
    #[error("the cell is still on routing configuration version {version}")]
    RoutingConfigBehind {
        /// The active version, or 0 if there is none.
        version: u64,
        /// Retry with the same request ID after this many milliseconds.
        retry_after_ms: u64,
    },
    /// The customer or agent belongs to another cell.
    #[error("this customer or agent belongs to another cell")]
    WrongCell {
        /// Retry with the same request ID after this many milliseconds.
        retry_after_ms: u64,
    },
    /// The cell holds the maximum number of conversations.
    #[error("the cell is full ({limit} conversations)")]
    CellFull {
        /// The maximum number of conversations.
        limit: u64,
        /// Retry with the same request ID after this many milliseconds.
        retry_after_ms: u64,
    },
    /// The maximum number of remote agent requests are open between two cells.
    #[error("too many remote agent requests are open between this cell and cell c{cell}")]
    TooManyRemoteRequests {
        /// The other cell.
        cell: CellId,
        /// Retry after this many milliseconds.
        retry_after_ms: u64,
    },
    /// The backlog of ended conversations waiting to be archived is full.
    #[error(
        "the archive backlog is full: {waiting} ended conversations ({bytes} bytes) are waiting"
    )]
    ArchiveBehind {
        /// The number of conversations in the backlog.
        waiting: u64,
        /// The estimated size of the backlog in bytes.
        bytes: u64,
        /// Retry with the same request ID after this many milliseconds.
        retry_after_ms: u64,
    },
    /// The conversation was, or may have been, archived while the command was in flight. A retry is
    /// answered from the archive.
    #[error("conversation {conversation} was just archived; retry the request")]
    JustArchived {
        /// The requested conversation ID.
        conversation: ConversationId,
        /// Retry with the same request ID after this many milliseconds.
        retry_after_ms: u64,
    },
    /// The leader's report of archived conversations does not match those that were sealed (made
    /// immutable for archiving). Clients never see this refusal.
    #[error(
        "{count} conversations were sealed up to log index {upto}, but {reported} were reported as archived"
    )]
    ArchiveMismatch {
        /// The log index in the report.
        upto: LogIndex,
        /// The number of conversations that were sealed (made immutable for archiving).
        count: u64,
        /// The number of conversations that were reported as archived.
        reported: u64,
    },
    /// The queue does not allow wrap-up to end early.
    #[error("wrap-up of conversation {conversation} cannot end early; {remaining_ms} ms remain")]
    WrapUpNotOver {
        /// The ID of the conversation.
        conversation: ConversationId,
        /// The remaining wrap-up time in milliseconds.
        remaining_ms: u64,
    },
    /// The command's fencing token (owner epoch) is current, but the agent does not own the
    /// conversation.
    #[error("agent {agent} does not own the conversation")]
    NotOwner {
        /// The agent who sent the command.
        agent: AgentId,
        /// The agent who owns the conversation, if any.
        owner: Option<AgentId>,
    },
    /// The caller's role is not allowed to perform this action.
    #[error("a {actor} may not {action}")]
    NotAllowed {
        /// The caller's role: `customer`, `bot` or `supervisor`.
        actor: &'static str,
        /// The action that was attempted.
        action: &'static str,
    },
    /// An agent's presence lease cannot expire this soon after a leader change, because the new
    /// leader has not had time to receive heartbeats.
    #[error("the leader started too recently to expire an agent's lease")]
    LeaseTooEarly {
        /// Retry after this many milliseconds.
        retry_after_ms: u64,
    },
    /// A field exceeds its length limit.
    #[error("{field} exceeds the limit of {limit} bytes or entries")]
    FieldTooLong {
        /// The name of the field.
        field: &'static str,
        /// The maximum number of bytes or entries.
        limit: u64,
    },
    /// The request would exceed the size limit of a conversation.
    #[error(
        "conversation {conversation} is full: the limit is {limit_entries} items and notes, or {limit_bytes} bytes of text"
    )]
    ConversationFull {
        /// The ID of the conversation.
        conversation: ConversationId,
        /// The maximum number of transcript items and notes for this kind of request.
        limit_entries: u64,
        /// The maximum total size of the messages and notes for this kind of request, in bytes.
        limit_bytes: u64,
    },
    /// The record transaction that the command carries cannot be applied.
    #[error(transparent)]
    Txn(#[from] records::TxnError),
}

fn did_you_mean(suggestion: Option<&str>) -> String {
    suggestion.map_or_else(String::new, |suggestion| format!("; did you mean \"{suggestion}\"?"))
}
