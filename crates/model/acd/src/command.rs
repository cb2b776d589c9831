//! The commands that a cell accepts, as one closed enum.
//!
//! A command carries every input that its decision needs other than the state. The decisions are in
//! `decide`.

mod assignment;
mod cross_cell;
mod migration;
mod open;
mod overflow;
mod shift;
mod transfer;

use std::fmt;
use std::sync::Arc;

use serde::Serialize;

use super::archive::ArchivedUpto;
use super::checkpoint::ChainHashes;
use types::buckets::OwnedBuckets;
use types::ids::{
    AgentId, Body, CellTime, ConversationId, DeviceId, LogIndex, MachineVersion, OfferId,
    OwnerEpoch, QueueId, RequestId, Session, SiteId, StaffId,
};
use types::routing_config::VersionedRoutingConfig;

pub use assignment::{ASSIGNMENT_SKILLS_MAX, AgentAssignment, ReassignAgent};
pub use cross_cell::{
    ReleaseReservation, RemoteAgentPresence, RemoteRequestAnswered, RequestRemoteAgent, Reserve,
};
pub use migration::{CUSTOMERS_MAX, GiveAgents, TakeRegion};
pub use open::{Classify, IntakeMatches, Open, OutOfHours, RoutingHookResult};
pub use overflow::OverflowQueue;
pub use shift::SetShift;
pub use transfer::{AgentTarget, Assign, Requeue, Transfer, TransferTarget};

/// One entry in a cell's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The leader's cell time when it proposed the entry. `apply` uses the later of this and the
    /// current cell time.
    pub at: CellTime,
    /// The leader's wall clock in Unix milliseconds, used only for display.
    pub wall_ms: u64,
    /// The command to apply.
    pub command: Command,
}

/// A command for the ACD state machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// A leader's first entry in its term, which acts as a barrier. Proposed by the leader.
    LeaderStarted(LeaderStarted),
    /// Fires at most 256 due deadlines. Proposed by the leader.
    Tick(Tick),
    /// Continues matching while `more_due` is set. Proposed by the leader.
    MatchMore,
    /// Raises the active machine version; a lower version is ignored. Proposed by the leader once
    /// every voter's binary supports it.
    RaiseVersion(MachineVersion),
    /// Assigns customer buckets to the cell, for regions that it has no assignment for yet.
    /// Proposed by the leader from the control group's state.
    AssignBuckets(Arc<OwnedBuckets>),
    /// Activates a routing configuration. Proposed by the leader.
    ActivateRoutingConfig(VersionedRoutingConfig),
    /// Opens a conversation, or returns the customer's open conversation if there is one (rule 7).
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
    /// Changes an agent's lease state. Proposed by the leader.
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
    /// Returns a quarantined conversation to its previous queue position. Sent by a supervisor.
    Unquarantine(Unquarantine),
    /// Removes the conversations sealed up to a log index from the state. Proposed by the leader
    /// once the archives of a majority of voters, on at least two sites, have stored them.
    ArchivedUpto(ArchivedUpto),
    /// Records the hashes that a majority of voters had at one log index. Proposed by the leader.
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
    /// Applies overflow steps to all conversations waiting in a queue. Proposed by the leader.
    OverflowQueue(OverflowQueue),
    /// Starts a remote agent request for a waiting conversation. Proposed by the leader.
    RequestRemoteAgent(RequestRemoteAgent),
    /// Records the other cell's reply to a remote agent request. Proposed by the leader.
    RemoteRequestAnswered(RemoteRequestAnswered),
    /// Cancels a remote agent request that timed out, so that another can start. Proposed by the
    /// leader.
    CancelRemoteRequest(OfferId),
    /// Records that the agent's cell has committed the release of a reservation. Proposed by the
    /// leader.
    RemoteRequestReleased(OfferId),
    /// Reserves a local agent for another cell. Proposed by the leader at that cell's request.
    Reserve(Reserve),
    /// Releases another cell's reservation on a local agent. Proposed by the leader at that cell's
    /// request.
    ReleaseReservation(ReleaseReservation),
    /// Records that a remote agent is unresponsive, gone or back. Proposed by the leader when the
    /// agent's cell reports it.
    RemoteAgentPresence(RemoteAgentPresence),
    /// Hands a region to another cell, where its customers start new conversations from now on.
    /// Open conversations stay here. Proposed by the leader at the control group's request.
    GiveRegion(SiteId),
    /// Takes over a region, so that its customers start new conversations here. Proposed by the
    /// leader at the previous cell's request.
    TakeRegion(Arc<TakeRegion>),
    /// Hands agents to another cell if they are signed out and have no work. Proposed by the leader
    /// at the control group's request.
    GiveAgents(GiveAgents),
}

/// The first entry of a leader's term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderStarted {
    /// The leader's wall clock, in Unix milliseconds.
    pub wall_ms: u64,
    /// How long the cell had no leader before this one, as observed by the new leader, in
    /// milliseconds.
    pub without_leader_ms: u64,
    /// Whether all voters restarted. If so, cell time may advance by the elapsed wall clock time,
    /// up to 24 hours.
    pub after_restart_of_all: bool,
}

/// Borrows the conversation ID of a command, either shared or mutably. The match has no wildcard,
/// so adding a command causes a compile error here.
macro_rules! named {
    ($command:expr, $($how:tt)+) => {
        match $command {
            Self::Send(act) => Some($($how)+ act.conversation),
            Self::Classify(act) => Some($($how)+ act.conversation),
            Self::CustomerPresence(act) => Some($($how)+ act.conversation),
            Self::Close(act) => Some($($how)+ act.conversation),
            Self::Rate(act) => Some($($how)+ act.conversation),
            Self::HandOff(act) => Some($($how)+ act.conversation),
            Self::Note(act) => Some($($how)+ act.conversation),
            Self::Hold(act) | Self::Resume(act) | Self::FinishWrapUp(act) => {
                Some($($how)+ act.conversation)
            }
            Self::Transfer(act) => Some($($how)+ act.conversation),
            Self::Unquarantine(act) => Some($($how)+ act.conversation),
            Self::Requeue(act) => Some($($how)+ act.conversation),
            Self::Assign(act) => Some($($how)+ act.conversation),
            Self::RequestRemoteAgent(act) => Some($($how)+ act.conversation),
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
            | Self::Lease(_)
            | Self::AckOffer(_)
            | Self::Accept(_)
            | Self::Decline(_)
            | Self::ArchivedUpto(_)
            | Self::Checkpoint(_)
            | Self::PauseQueue(_)
            | Self::ResumeQueue(_)
            | Self::SetShift(_)
            | Self::OverflowQueue(_)
            | Self::RemoteRequestAnswered(_)
            | Self::CancelRemoteRequest(_)
            | Self::RemoteRequestReleased(_)
            | Self::Reserve(_)
            | Self::ReleaseReservation(_)
            | Self::RemoteAgentPresence(_)
            | Self::GiveRegion(_)
            | Self::TakeRegion(_)
            | Self::GiveAgents(_) => None,
        }
    };
}

impl Command {
    /// Returns the ID of the conversation that the command targets. Returns `None` for other
    /// commands, including responses to offers.
    pub fn conversation(&self) -> Option<ConversationId> {
        named!(self, &).copied()
    }

    /// Redirects the command to the continuation conversation `next`. Returns `None` if the command
    /// does not target a conversation.
    #[must_use]
    pub fn for_continuation(mut self, next: ConversationId) -> Option<Self> {
        *named!(&mut self, &mut)? = next;
        Some(self)
    }

    /// Returns a tick that treats every agent as reachable.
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
        /// The owner epoch that fences the agent's action.
        owner_epoch: OwnerEpoch,
    },
    /// A bot.
    Bot {
        /// The owner epoch that fences the bot's action.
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
    /// Whether an outage on our side caused the disconnect, in which case the longer abandon
    /// timeout applies.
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
}

/// Omits the reason text.
impl fmt::Debug for Close {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Close")
            .field("conversation", &self.conversation)
            .field("request_id", &self.request_id)
            .field("by", &self.by)
            .field("wrap_up", &self.wrap_up)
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
    /// The owner epoch that fences the bot's action.
    pub owner_epoch: OwnerEpoch,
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

/// The command that changes an agent's lease state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lease {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The session that the change applies to. The command has no effect on any other session.
    pub session: Session,
    /// The new lease state.
    pub state: LeaseState,
    /// Whether an outage on our side (no connection to the client's edge) caused the silence. If
    /// so, it is not counted against the agent.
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
    /// The conversation's owner epoch, as given in the offer.
    pub owner_epoch: OwnerEpoch,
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

/// The command that returns a quarantined conversation to its queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unquarantine {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The supervisor who lifts the quarantine.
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
