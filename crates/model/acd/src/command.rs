//! The commands that a cell accepts, as one closed enum.
//!
//! A command carries every input that its decision needs other than the state. The decisions are in
//! `decide`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use records::Txn;
use serde::Serialize;
use types::buckets::OwnedBuckets;
pub use types::ids::ASSIGNMENT_SKILLS_MAX;
use types::ids::{
    AccountId, AgentId, Body, CellId, CellTime, ConversationId, CustomerKey, DeviceId, LanguageId,
    LogIndex, MachineVersion, OfferId, OwnerEpoch, QueueId, RequestId, RoutingConfigVersion,
    Sequence, Session, SiteId, SkillId, StaffId, ThreadId,
};
use types::routing_config::{
    AgentProfile, CustomerAttribute, Level, Pool, Priority, Residency, VersionedRoutingConfig,
};

use crate::agent::Shift;
use crate::agent::limits::SetLimits;
use crate::archive::ArchivedUpto;
use crate::archive::purge::Purge;
use crate::state::checkpoint::ChainHashes;

pub mod asynchronous;
pub mod cross_cell;
pub mod fingerprint;
pub mod idempotency;
pub mod migration;
pub mod refusal;
pub mod reply;
pub mod ticket;

pub use asynchronous::{KeepWaiting, OutOfHours, PostNotice};
pub use cross_cell::{
    MatchLocally, ReleaseReservation, RemoteRequestAnswered, RequestRemoteAgent, Reserve,
};
pub use migration::{CUSTOMERS_MAX, CustomerThread, GiveAgents, TakeRegion};
pub use ticket::{Answer, Route};

/// One entry in a cell's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The cell's monotonic clock as the leader read it when proposing the entry. `apply` uses the
    /// later of this and the state's current time.
    pub at: CellTime,
    /// The leader's wall clock in Unix milliseconds, used only for display.
    pub wall_ms: u64,
    /// The command to apply.
    pub command: Command,
    /// A record transaction that is applied only if the command takes effect. If the transaction
    /// cannot be applied, the command is refused. A repeated request writes nothing.
    pub txn: Option<Arc<Txn>>,
}

/// A command for the ACD state machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// A leader's first entry in its term, which acts as a barrier. Proposed by the leader.
    LeaderStarted(LeaderStarted),
    /// Fires at most 256 due deadlines. Proposed by the leader.
    Tick(Tick),
    /// Continues matching conversations to agents when an earlier entry reached its work limit and
    /// set `more_due`. Proposed by the leader.
    MatchMore,
    /// Raises the active version of the state machine's rules; a lower version is ignored. Proposed
    /// by the leader once every voter's binary supports it.
    RaiseVersion(MachineVersion),
    /// Gives the cell its customer hash buckets (the partitions that decide which cell serves a
    /// customer), for regions that it has no assignment for yet. Proposed by the leader from the
    /// control group's state.
    AssignBuckets(Arc<OwnedBuckets>),
    /// Activates a routing configuration. Proposed by the leader.
    ActivateRoutingConfig(VersionedRoutingConfig),
    /// Opens a conversation, or returns the one that is open in the customer's thread.
    Open(Open),
    /// Classifies a conversation that was opened without a message, using the customer's first
    /// message. Proposed by the leader.
    Classify(Classify),
    /// Adds a message to a conversation.
    Send(Send),
    /// Records that the customer's client connected or disconnected. Proposed by the leader.
    CustomerPresence(CustomerPresence),
    /// Ends a conversation.
    Close(Close),
    /// Records the customer's rating of a conversation that is closed or in wrap-up.
    Rate(Rate),
    /// Hands a conversation from a bot to human agents.
    HandOff(HandOff),
    /// Makes a conversation asynchronous, so that it is never abandoned for lack of a stream.
    KeepWaiting(KeepWaiting),
    /// Adds a system notice to a conversation.
    PostNotice(PostNotice),
    /// Makes a conversation follow its ticket.
    Route(Route),
    /// Records a staff author's reply.
    Answer(Answer),
    /// Signs an agent in, or adds or reconnects a device to their session.
    LogIn(LogIn),
    /// Signs an agent out, or removes one device from their session.
    LogOut(LogOut),
    /// Sets an agent's status.
    SetStatus(SetStatus),
    /// Sets the status that takes effect when an agent's current work ends.
    SetNextStatus(SetStatus),
    /// Temporarily changes an agent's team, pool or skills. Sent by a supervisor.
    ReassignAgent(ReassignAgent),
    /// Ends an agent's session on behalf of a supervisor.
    SignOutAgent(SignOutAgent),
    /// Changes the recorded liveness of an agent's client (the presence lease). Proposed by the
    /// leader.
    Lease(Lease),
    /// Acknowledges that the agent's client is displaying an offer.
    AckOffer(OfferRef),
    /// Accepts an offer.
    Accept(Accept),
    /// Declines an offer.
    Decline(Decline),
    /// Adds an internal note, which customers never see.
    Note(Note),
    /// Puts a conversation on hold and frees the agent's capacity.
    Hold(OwnerAction),
    /// Resumes a conversation that is on hold.
    Resume(OwnerAction),
    /// Transfers a conversation. Sent by its agent or a supervisor.
    Transfer(Transfer),
    /// Ends the agent's wrap-up (after-contact work).
    FinishWrapUp(OwnerAction),
    /// Returns a conversation that was quarantined (frozen after it caused a panic) to its previous
    /// queue position. Sent by a supervisor.
    Unquarantine(Unquarantine),
    /// Removes the ended conversations that were sealed (made immutable) up to a log index from the
    /// state. Proposed by the leader once the archives of a majority of voters, on at least two
    /// sites, have stored them.
    ArchivedUpto(ArchivedUpto),
    /// Records the log and state machine hashes that a majority of voters had at one log index, so
    /// that a diverged replica can be detected. Proposed by the leader.
    Checkpoint(ChainHashes),
    /// Takes a conversation from its agent and returns it to its previous queue position. Sent by a
    /// supervisor.
    Requeue(Requeue),
    /// Directs a waiting conversation to a specific agent. Sent by a supervisor.
    Assign(Assign),
    /// Pauses a queue, so that it accepts no new conversations and makes no offers. Sent by a
    /// supervisor.
    PauseQueue(QueueAction),
    /// Resumes a queue that a supervisor paused. Sent by a supervisor.
    ResumeQueue(QueueAction),
    /// Records that an agent's shift has started, ends soon or has ended. Proposed by the leader.
    SetShift(SetShift),
    /// Applies overflow steps, which make more agents eligible, to all conversations waiting in a
    /// queue. Proposed by the leader.
    OverflowQueue(OverflowQueue),
    /// Starts a request to another cell for an agent to serve a waiting conversation. Proposed by
    /// the leader.
    RequestRemoteAgent(RequestRemoteAgent),
    /// Records the other cell's reply to a remote agent request. Proposed by the leader.
    RemoteRequestAnswered(RemoteRequestAnswered),
    /// Cancels a remote agent request that has timed out or is no longer useful. Proposed by the
    /// leader.
    CancelRemoteRequest(OfferId),
    /// Records that another cell has committed the release of the agent capacity that it had
    /// reserved for this cell. Proposed by the leader.
    RemoteRequestReleased(OfferId),
    /// Reserves a local agent for another cell. Proposed by the leader at that cell's request.
    Reserve(Reserve),
    /// Releases another cell's reservation on a local agent. Proposed by the leader at that cell's
    /// request.
    ReleaseReservation(ReleaseReservation),
    /// Records that a remote agent is unresponsive, gone or back. Proposed by the leader when the
    /// agent's cell reports it.
    RemoteAgentPresence(RemoteAgentPresence),
    /// Hands a region (the customers of one site's channel accounts) to another cell, where they
    /// start new conversations from now on. Open conversations stay here. Proposed by the leader at
    /// the control group's request.
    GiveRegion(SiteId),
    /// Takes over a region (the customers of one site's channel accounts), so that they start new
    /// conversations here. Proposed by the leader at the previous cell's request.
    TakeRegion(Arc<TakeRegion>),
    /// Hands agents to another cell if they are signed out and have no work. Proposed by the leader
    /// at the control group's request.
    GiveAgents(GiveAgents),
    /// Changes the cell's records. Sent by a service.
    Txn(Arc<Txn>),
    /// Replaces an agent's limits and earned skills. Proposed by the leader.
    SetLimits(SetLimits),
    /// Applies several [`Command::Send`] commands in order. Each is accepted or refused on its own,
    /// and the result is a `CommandResult::Batch`. Proposed by the leader.
    SendBatch(Vec<Send>),
    /// Gives a conversation to the agent who asks for it, without an offer.
    Pick(Pick),
    /// Removes erased customers from the state and from the archive's digests. Proposed by the
    /// leader at the request of a replica's archive.
    Purge(Arc<Purge>),
    /// Names the queues for which other cells have agents. Proposed by the leader.
    ShareQueues(BTreeSet<QueueId>),
    /// Ends the deferral of a conversation's match, because no other cell has a better agent.
    /// Proposed by the leader.
    MatchLocally(MatchLocally),
    /// Removes the requests of an unreachable cell from this cell's queues, because it could not
    /// release an agent. That cell sends them again when it returns. Proposed by the leader.
    DequeueRemoteRequests(CellId),
    /// Records how many live chats wait in other cells, for the queues that are near their
    /// `waiting_max`. Proposed by the leader.
    CountWaitingElsewhere(BTreeMap<QueueId, u64>),
    /// Stops counting the reservations of an unreachable cell against their agents' capacity, except
    /// for calls. Proposed by the leader.
    DiscountReservations(CellId),
    /// Counts the reservations of a cell again, because it has answered. Proposed by the leader.
    RecountReservations(CellId),
    /// Applies several commands that [may be batched](Command::may_be_batched), in order. Each is
    /// accepted or refused on its own, and the result is a `CommandResult::Batch`. Proposed by the
    /// leader.
    Batch(Vec<Command>),
}

/// The first entry of a leader's term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderStarted {
    /// The leader's wall clock, in Unix milliseconds.
    pub wall_ms: u64,
    /// How long the cell had no leader before this one, as observed by the new leader, in
    /// milliseconds.
    pub without_leader_ms: u64,
    /// Whether all voters restarted. If so, the cell's own clock may advance by the elapsed wall
    /// clock time, up to 24 hours.
    pub after_restart_of_all: bool,
}

impl Command {
    /// Returns the commands of a [`Command::Batch`], or else this command alone.
    pub fn parts(&self) -> &[Self] {
        match self {
            Self::Batch(commands) => commands,
            command => std::slice::from_ref(command),
        }
    }

    /// Returns true for the commands of cross-cell routing that a [`Command::Batch`] may contain.
    pub fn may_be_batched(&self) -> bool {
        matches!(
            self,
            Self::RequestRemoteAgent(_)
                | Self::RemoteRequestAnswered(_)
                | Self::CancelRemoteRequest(_)
                | Self::RemoteRequestReleased(_)
                | Self::Reserve(_)
                | Self::ReleaseReservation(_)
                | Self::ShareQueues(_)
                | Self::MatchLocally(_)
                | Self::DequeueRemoteRequests(_)
                | Self::CountWaitingElsewhere(_)
        )
    }

    /// Returns the ID of the conversation that the command targets. Returns `None` for other
    /// commands, including responses to offers.
    pub fn conversation(&self) -> Option<ConversationId> {
        match self {
            Self::Send(action) => Some(action.conversation),
            Self::Classify(action) => Some(action.conversation),
            Self::CustomerPresence(action) => Some(action.conversation),
            Self::Close(action) => Some(action.conversation),
            Self::Rate(action) => Some(action.conversation),
            Self::HandOff(action) => Some(action.conversation),
            Self::KeepWaiting(action) => Some(action.conversation),
            Self::PostNotice(action) => Some(action.conversation),
            Self::Route(action) => Some(action.conversation),
            Self::Answer(action) => Some(action.conversation),
            Self::Note(action) => Some(action.conversation),
            Self::Hold(action) | Self::Resume(action) | Self::FinishWrapUp(action) => {
                Some(action.conversation)
            }
            Self::Transfer(action) => Some(action.conversation),
            Self::Unquarantine(action) => Some(action.conversation),
            Self::Requeue(action) => Some(action.conversation),
            Self::Assign(action) => Some(action.conversation),
            Self::Pick(action) => Some(action.conversation),
            Self::RequestRemoteAgent(action) => Some(action.conversation),
            Self::MatchLocally(action) => Some(action.conversation),
            Self::LeaderStarted(_)
            | Self::Tick(_)
            | Self::MatchMore
            | Self::RaiseVersion(_)
            | Self::AssignBuckets(_)
            | Self::ActivateRoutingConfig(_)
            | Self::Open(_)
            | Self::LogIn(_)
            | Self::LogOut(_)
            | Self::SetStatus(_)
            | Self::SetNextStatus(_)
            | Self::ReassignAgent(_)
            | Self::SignOutAgent(_)
            | Self::Lease(_)
            | Self::AckOffer(_)
            | Self::Accept(_)
            | Self::Decline(_)
            | Self::ArchivedUpto(_)
            | Self::Purge(_)
            | Self::Checkpoint(_)
            | Self::PauseQueue(_)
            | Self::ResumeQueue(_)
            | Self::SetShift(_)
            | Self::SetLimits(_)
            | Self::SendBatch(_)
            | Self::Batch(_)
            | Self::ShareQueues(_)
            | Self::DequeueRemoteRequests(_)
            | Self::CountWaitingElsewhere(_)
            | Self::DiscountReservations(_)
            | Self::RecountReservations(_)
            | Self::OverflowQueue(_)
            | Self::RemoteRequestAnswered(_)
            | Self::CancelRemoteRequest(_)
            | Self::RemoteRequestReleased(_)
            | Self::Reserve(_)
            | Self::ReleaseReservation(_)
            | Self::RemoteAgentPresence(_)
            | Self::GiveRegion(_)
            | Self::TakeRegion(_)
            | Self::GiveAgents(_)
            | Self::Txn(_) => None,
        }
    }

    /// Returns a `Tick` command, which fires due timers, that treats every agent as reachable.
    pub fn tick() -> Self {
        Self::Tick(Tick::default())
    }
}

/// The command that fires due deadlines.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tick {
    /// Agents whose edge the leader cannot reach, or whose site is degraded. Their expired offers
    /// do not count as missed.
    pub unreachable: Vec<AgentId>,
}

/// The party that acts in a conversation, with its fencing tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Actor {
    /// The conversation's customer.
    Customer,
    /// The agent who owns the conversation.
    Agent {
        /// The ID of the agent.
        agent: AgentId,
        /// The agent's session.
        session: Session,
        /// The conversation's owner epoch as the agent knows it. The action is refused if the
        /// conversation has changed hands since.
        owner_epoch: OwnerEpoch,
    },
    /// A bot.
    Bot {
        /// The conversation's owner epoch as the bot knows it. The action is refused if the
        /// conversation has changed hands since.
        owner_epoch: OwnerEpoch,
    },
    /// A supervisor or operator.
    Supervisor {
        /// The ID of the supervisor or operator.
        supervisor: StaffId,
    },
}

/// The client device that sent a message, with its message counter. Message order is guaranteed per
/// device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClientInstance {
    /// The ID of the device.
    pub device: DeviceId,
    /// The device's message counter, starting at 1.
    pub counter: u64,
}

/// The command that adds a message to a conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Send {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key, which is also the ID of the message.
    pub request_id: RequestId,
    /// The author of the message.
    pub author: Actor,
    /// The message content.
    pub body: Body,
    /// When the message was written according to the client, in Unix milliseconds, or 0 if unknown.
    pub sent_ms: u64,
    /// The client device that sent the message.
    pub instance: Option<ClientInstance>,
}

/// The command that records whether a customer's client is connected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CustomerPresence {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// Whether a client is connected.
    pub attached: bool,
    /// Whether a server-side outage caused the disconnect, in which case the customer gets longer
    /// to reconnect before the conversation counts as abandoned.
    pub our_fault: bool,
}

/// The command that ends a conversation.
#[derive(Clone, PartialEq, Eq)]
pub struct Close {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The party that ends the conversation.
    pub by: Actor,
    /// The reason to record, at most 1 KiB.
    pub reason: String,
    /// Whether the agent requests wrap-up time. Only used if the queue's wrap-up mode is on
    /// request.
    pub wrap_up: bool,
    /// The last item that the party has read, if they state it. The closing item records it.
    pub read_sequence: Option<Sequence>,
}

/// Omits the reason text.
impl fmt::Debug for Close {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Close")
            .field("conversation", &self.conversation)
            .field("request_id", &self.request_id)
            .field("by", &self.by)
            .field("wrap_up", &self.wrap_up)
            .field("read_sequence", &self.read_sequence)
            .finish_non_exhaustive()
    }
}

/// The command that rates a conversation.
#[derive(Clone, PartialEq, Eq)]
pub struct Rate {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The score, from 1 to 5.
    pub score: u32,
    /// A free-text comment, at most 4 KiB.
    pub comment: String,
}

/// Omits the comment text.
impl fmt::Debug for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rate")
            .field("conversation", &self.conversation)
            .field("request_id", &self.request_id)
            .field("score", &self.score)
            .finish_non_exhaustive()
    }
}

/// The command that hands a conversation from a bot to human agents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandOff {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The conversation's owner epoch as the bot knows it. The action is refused if the
    /// conversation has changed hands since.
    pub owner_epoch: OwnerEpoch,
    /// The `Open` command as it would be with all that the customer has written, but without the text.
    /// It chooses the queue and the greeting. `None` in format 10.
    pub intake: Option<Box<Open>>,
}

/// An agent's status: whether they accept new work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum AgentStatus {
    /// The agent accepts new work.
    Ready,
    /// The agent does not accept new work.
    NotReady {
        /// The reason, at most 128 bytes.
        reason: String,
    },
}

/// The command that signs in an agent's device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogIn {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The device that is signing in.
    pub device: DeviceId,
    /// The session that the device wants to resume, or `None` on a first sign-in.
    pub session: Option<Session>,
    /// The initial status for a new session. An existing session keeps its status.
    pub status: AgentStatus,
    /// The site of the edge that received the request.
    pub site: SiteId,
    /// The agent's placement in this cell: the index of the control group entry that assigned it,
    /// or 0 if it follows from the agent's site.
    pub placement: LogIndex,
}

/// The command that signs out one device or ends an agent's session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogOut {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The agent's session.
    pub session: Session,
    /// The device to sign out, or `None` to end the whole session.
    pub device: Option<DeviceId>,
}

/// The command with which a supervisor ends an agent's session on all devices.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignOutAgent {
    /// The agent to sign out, who must be signed in.
    pub agent: AgentId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The supervisor who signs the agent out.
    pub supervisor: StaffId,
    /// The reason to record, at most 1 KiB.
    pub reason: String,
}

/// The command that sets an agent's status. Sent by the agent or a supervisor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetStatus {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The agent's session, or `None` if a supervisor sets the status.
    pub session: Option<Session>,
    /// The supervisor who sets the status, if any.
    pub supervisor: Option<StaffId>,
    /// The new status.
    pub status: AgentStatus,
    /// The supervisor's reason, at most 1 KiB. Empty if the agent sets the status.
    pub reason: String,
}

/// The command that changes an agent's presence lease, which records whether their client is still
/// sending heartbeats.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lease {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The session that the change applies to. The command has no effect on any other session.
    pub session: Session,
    /// The new liveness state of the agent's client.
    pub state: LeaseState,
    /// Whether a server-side outage (no connection to the client's edge) caused the missing
    /// heartbeats. If so, it is not counted against the agent.
    pub our_fault: bool,
}

/// The liveness of an agent's client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum LeaseState {
    /// The client's heartbeats arrive on time.
    Alive,
    /// The client has been silent briefly. The agent gets no new offers, and open offers are
    /// rescinded.
    Suspect,
    /// The client has been silent for a long time. Each conversation is handled by its queue's
    /// `on_agent_lost` policy. The agent is not penalized if `our_fault` is set.
    Lost,
    /// The client has been silent for so long that the session ends.
    Gone,
}

/// Identifies an offer and the agent session that responds to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OfferRef {
    /// The ID of the offer.
    pub offer: OfferId,
    /// The ID of the agent.
    pub agent: AgentId,
    /// The agent's session.
    pub session: Session,
}

/// The command that accepts an offer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Accept {
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The offer and the responding agent session.
    pub offer: OfferRef,
    /// The conversation's owner epoch (the fencing token that increases when it changes hands), as
    /// given in the offer.
    pub owner_epoch: OwnerEpoch,
}

/// The command that gives a conversation to the agent who asks for it.
///
/// The result is `CommandResult::Owned`, or `CommandResult::Nothing` if the agent's own cell must
/// first reserve their capacity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pick {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The ID of the agent.
    pub agent: AgentId,
    /// The agent's session, or `None` for their current one.
    pub session: Option<Session>,
    /// The agent's cell, if the agent is remote. That cell has checked their session and skills.
    pub cell: Option<CellId>,
}

/// The command that declines an offer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decline {
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The offer and the responding agent session.
    pub offer: OfferRef,
    /// The reason for declining, at most 128 bytes.
    pub reason: String,
}

/// The command that adds an internal note, which customers never see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Note {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The author of the note. Never the customer.
    pub author: Actor,
    /// The note content.
    pub body: Body,
}

/// An action by a conversation's owner: hold, resume or finish wrap-up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnerAction {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The party that performs the action.
    pub by: Actor,
}

/// The command that returns a quarantined conversation (one frozen after it caused a panic) to its
/// queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unquarantine {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The supervisor who releases the frozen (quarantined) conversation.
    pub supervisor: StaffId,
    /// The reason to record, at most 1 KiB.
    pub reason: String,
}

/// The command that pauses or resumes a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueAction {
    /// The ID of the queue.
    pub queue: QueueId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The supervisor who pauses or resumes the queue.
    pub supervisor: StaffId,
    /// The reason to record, at most 1 KiB.
    pub reason: String,
}

/// The command that opens a conversation.
#[derive(Clone, PartialEq, Eq)]
pub struct Open {
    /// The idempotency key of the request. Also the ID of the first message, if there is one.
    pub request_id: RequestId,
    /// The channel account that the customer contacted.
    pub account: AccountId,
    /// The customer's key on that account.
    pub customer: CustomerKey,
    /// The thread, which separates this request from the customer's others.
    pub thread: Option<ThreadId>,
    /// The customer's name as shown to agents. May be empty.
    pub display_name: String,
    /// The site of the edge that received the request.
    pub site: SiteId,
    /// The requested queue, or `None` to use the intake table of the routing configuration.
    pub queue: Option<QueueId>,
    /// The customer's language.
    pub language: Option<LanguageId>,
    /// The conversation's topics, at most 16.
    pub topics: Vec<String>,
    /// Customer attributes supplied by the client, at most 16.
    pub attributes: Vec<CustomerAttribute>,
    /// How many of the last `attributes` the leader added from the customer's profile. They can
    /// differ between attempts, so they are not part of the request's fingerprint.
    pub profile_attributes: u32,
    /// A head start in the queue, in milliseconds of waiting time, added to any from the routing
    /// configuration. The queue's `boost_max_ms` caps the total.
    pub boost_ms: u64,
    /// Whether a bot handles the conversation first.
    pub bot_first: bool,
    /// Whether the conversation is test traffic. Ignored if the customer has an open conversation.
    pub synthetic: bool,
    /// Whether the customer does not stay connected. Also applies to an open conversation.
    pub asynchronous: bool,
    /// The agent in whose personal queue a new conversation waits, if any.
    pub agent: Option<Box<AgentTarget>>,
    /// The customer's first message, if any.
    pub body: Option<Body>,
    /// When the message was written according to the client, in Unix milliseconds, or 0 if unknown.
    pub sent_ms: u64,
    /// The client device that sent the message.
    pub instance: Option<ClientInstance>,
    /// The customer's last conversation according to the archive, for a customer who has no record
    /// in the state.
    pub previous: Option<ConversationId>,
    /// The cell that served the customer before a migration, if it has confirmed that the customer
    /// has no open conversation there.
    pub cleared_by_cell: Option<CellId>,
    /// The earliest time at which a new conversation counts as opened, in Unix milliseconds. It
    /// follows the customer's last erasure, whose cutoff can be ahead of this leader's clock.
    pub earliest_wall_ms: u64,
    /// Set if the target queue is outside its opening hours according to the leader's clock.
    pub closed: Option<Box<OutOfHours>>,
    /// The intake (queue selection) rules that the first message matches, as classified by the
    /// leader.
    pub intake_matches: Option<Box<IntakeMatches>>,
    /// The result of the external routing hook, if one was called.
    pub hook_result: Option<Box<RoutingHookResult>>,
    /// The customer's last agent, if the queue uses last-agent routing for returning customers.
    pub last_agent: Option<AgentId>,
    /// Whether an agent who may serve the customer is on duty in another cell.
    pub staffed_elsewhere: bool,
    /// Whether the leader has admitted the request only into the thread's open conversation. If that
    /// has ended since, the command is refused.
    pub joins_only: bool,
    /// Whether a new conversation gets a ticket. If it is asynchronous and written, it then waits
    /// for a `Route` command.
    pub gets_ticket: bool,
    /// Whether a new conversation on a voice channel is a call that `agent` places or is consulted in.
    pub outgoing_call: bool,
    /// Whether the customer has proved their identity.
    pub verified: bool,
}

impl Open {
    /// Creates the command with no first message and no routing preferences.
    pub fn new(
        request_id: RequestId,
        account: AccountId,
        customer: CustomerKey,
        site: SiteId,
    ) -> Self {
        Self {
            request_id,
            account,
            customer,
            thread: None,
            display_name: String::new(),
            site,
            queue: None,
            language: None,
            topics: Vec::new(),
            attributes: Vec::new(),
            profile_attributes: 0,
            boost_ms: 0,
            bot_first: false,
            synthetic: false,
            asynchronous: false,
            agent: None,
            body: None,
            sent_ms: 0,
            instance: None,
            previous: None,
            cleared_by_cell: None,
            earliest_wall_ms: 0,
            closed: None,
            intake_matches: None,
            hook_result: None,
            last_agent: None,
            staffed_elsewhere: false,
            joins_only: false,
            gets_ticket: false,
            outgoing_call: false,
            verified: false,
        }
    }
}

/// The command that routes a conversation by its first message, if it was opened without one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Classify {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The `Open` command as it would be built now, with the leader's routing inputs. It omits the
    /// message, which is already stored.
    pub open: Box<Open>,
}

/// The rules of an intake table that a first message matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IntakeMatches {
    /// The routing configuration version that the table belongs to. The matches do not apply to any
    /// other version.
    pub config_version: RoutingConfigVersion,
    /// The zero-based indexes of the matching rows, in ascending order.
    pub rows: Vec<u32>,
}

/// The queue and priority that the company's external routing hook chose for a new conversation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoutingHookResult {
    /// The queue, which overrides any requested queue. `None` leaves the queue unchanged.
    pub queue: Option<QueueId>,
    /// The priority class. `None` leaves it unchanged.
    pub priority: Option<Priority>,
    /// A queue boost in milliseconds, added to all other boosts.
    pub boost_ms: u64,
}

/// Omits the customer's key and name.
impl fmt::Debug for Open {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Open")
            .field("request_id", &self.request_id)
            .field("account", &self.account)
            .field("site", &self.site)
            .field("queue", &self.queue)
            .field("body", &self.body)
            .finish_non_exhaustive()
    }
}

/// The destination of a transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransferTarget {
    /// A specific agent.
    Agent(AgentTarget),
    /// Another queue. The conversation keeps its accumulated wait time.
    Queue(QueueId),
}

/// The agent that a transfer or assignment targets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentTarget {
    /// The ID of the agent. Unless `wait` is set, the command is refused if the agent is at
    /// capacity, not ready or lost.
    pub agent: AgentId,
    /// Whether the conversation waits in the agent's personal queue until they are available.
    pub wait: bool,
    /// The agent's cell, if the agent is remote. Except in an `Open`, that cell has confirmed that
    /// the agent can take the conversation.
    pub cell: Option<CellId>,
    /// Whether a supervisor is taking the conversation over for their own agent, who then need not
    /// be ready or skilled. Set only on a transfer that does not wait.
    pub take_over: bool,
}

impl AgentTarget {
    /// Creates a target for an agent in the conversation's own cell.
    pub fn new(agent: AgentId, wait: bool) -> Self {
        Self { agent, wait, cell: None, take_over: false }
    }

    /// Returns true if the agent belongs to a cell other than `here`.
    pub fn is_remote(&self, here: CellId) -> bool {
        self.cell.is_some_and(|cell| cell != here)
    }
}

/// The command that transfers a conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transfer {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The party that transfers the conversation.
    pub by: Actor,
    /// The destination of the transfer.
    pub target: TransferTarget,
    /// An internal note for the receiving agent.
    pub note: Option<Body>,
}

/// The command that takes a conversation from its agent and returns it to its queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requeue {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The supervisor who requeues the conversation.
    pub supervisor: StaffId,
    /// The reason to record, at most 1 KiB.
    pub reason: String,
}

/// The command that directs a waiting conversation to a specific agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assign {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The supervisor who assigns the conversation.
    pub supervisor: StaffId,
    /// The agent to assign the conversation to.
    pub to: AgentTarget,
    /// The reason to record, at most 1 KiB.
    pub reason: String,
}

/// An agent's team, pool and skills, where they differ from the routing configuration. Languages,
/// site, capacity and outsourcer status cannot be overridden.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct AgentAssignment {
    /// The team. An empty string keeps the configured team.
    pub team: String,
    /// The pool. `None` keeps the configured pool.
    pub pool: Option<Pool>,
    /// The skill levels to override, where 0 removes the skill. Other skills keep their configured
    /// level.
    pub skills: BTreeMap<SkillId, Level>,
}

impl AgentAssignment {
    /// Merges this assignment over an earlier one. Fields that it leaves unset keep their earlier
    /// values.
    #[must_use]
    pub(crate) fn merged_over(self, earlier: &Self) -> Self {
        let mut skills = earlier.skills.clone();
        skills.extend(self.skills);
        Self {
            team: if self.team.is_empty() { earlier.team.clone() } else { self.team },
            pool: self.pool.or(earlier.pool),
            skills,
        }
    }

    /// Returns an agent's profile with this assignment applied.
    #[must_use]
    pub fn apply_to(&self, configured: &AgentProfile) -> AgentProfile {
        let mut profile = configured.clone();
        if !self.team.is_empty() {
            profile.team.clone_from(&self.team);
        }
        profile.pool = self.pool.unwrap_or(profile.pool);
        for (skill, level) in &self.skills {
            profile.skills.insert(skill.clone(), *level);
        }
        profile.skills.retain(|_, level| level.0 > 0);
        profile
    }
}

/// The command that reassigns an agent until their session ends or a routing configuration changes
/// the agent. An assignment that changes nothing restores the configured profile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReassignAgent {
    /// The agent to reassign, who must be signed in.
    pub agent: AgentId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The supervisor who reassigns the agent.
    pub supervisor: StaffId,
    /// The new assignment. Fields that it leaves unset keep their values from any earlier
    /// reassignment.
    pub assignment: AgentAssignment,
    /// The reason to record, at most 1 KiB.
    pub reason: String,
}

/// The command that records a change in the state of an agent's shift.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetShift {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The new state of the shift.
    pub shift: Shift,
    /// Queues whose conversations would probably not finish before the shift ends, although those
    /// of other queues would.
    pub no_time_queues: Vec<QueueId>,
}

/// The command that applies overflow steps to a queue's current and future conversations, or to a
/// subset of those waiting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverflowQueue {
    /// The ID of the queue.
    pub queue: QueueId,
    /// The routing configuration version that defines the steps. The command has no effect if
    /// another version is active.
    pub config_version: RoutingConfigVersion,
    /// The number of steps to apply. With 0, overflow depends only on each conversation's wait.
    /// Agents who are already eligible for a waiting conversation stay eligible.
    pub steps: u8,
    /// Limits the command to waiting conversations that may be served only at these sites. If
    /// unrestricted, the command applies to all conversations.
    pub within: Residency,
}

/// A presence report for a remote agent who is reserved for conversations of this cell or has some
/// on hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteAgentPresence {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The agent's login session for which their capacity was reserved. The agent may have a newer
    /// session by now.
    pub session: Session,
    /// The IDs of the affected remote agent requests. Conversations on hold have none.
    pub offers: Vec<OfferId>,
    /// The liveness of the agent's client. `Gone` means that the agent signed out or started a new
    /// session, and `Alive` that they are present.
    pub state: LeaseState,
    /// How long the agent has been silent, in milliseconds, excluding the grace time granted after
    /// leader changes.
    pub silent_ms: u64,
    /// Whether a server-side outage (no connection to the client's edge) caused the missing
    /// heartbeats. If so, it is not counted against the agent.
    pub our_fault: bool,
    /// Whether the agent is gone because their shift ended.
    pub off_shift: bool,
}
