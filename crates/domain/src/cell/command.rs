//! What can be asked of a cell: one closed enum.
//! Promise: a command holds everything that its decision needs beside the state.
//! Not here: the decisions.

mod across;
mod group;
mod moves;
mod open;
mod pass_on;
mod shift;
mod widen;

use std::fmt;
use std::sync::Arc;

use super::archive::ArchivedUpto;
use super::checkpoint::Mark;
use super::homes::HeldBuckets;
use crate::ids::{
    AgentId, Body, CellTime, ConversationId, DeviceId, LogIndex, MachineVersion, OfferId,
    OwnerEpoch, QueueId, RequestId, Session, SiteId, StaffId,
};
use crate::plan::VersionedPlan;

pub use across::{AgentAway, ClaimAnswered, Reserve, Settle, StartClaim};
pub use group::{GROUP_SKILLS_MAX, Group, SetGroup};
pub use moves::{CUSTOMERS_MAX, GiveAgents, TakeRegion};
pub use open::{Decided, Open, OutOfHours, Says, Sort};
pub use pass_on::{AgentTarget, Assign, Requeue, Target, Transfer};
pub use shift::SetShift;
pub use widen::WidenQueue;

/// One entry of a cell's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The leader's cell time at proposing; `apply` takes max(now, at).
    pub at: CellTime,
    /// The leader's wall clock in Unix milliseconds, for display alone.
    pub wall_ms: u64,
    /// What is asked.
    pub command: Command,
}

/// A command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// A leader's first entry in its term: the barrier. Proposed by the leader.
    LeaderStarted(LeaderStarted),
    /// Fires at most 256 due deadlines. Proposed by the leader.
    Tick(Tick),
    /// Goes on matching where `more_due` is set. Proposed by the leader.
    MatchMore,
    /// Raises the machine version in force; a lower one changes nothing. Proposed by the leader when
    /// every voter's program knows it.
    RaiseVersion(MachineVersion),
    /// The cell holds these buckets of regions of which it was told nothing yet. Proposed by the leader, from the control
    /// group.
    HoldBuckets(Arc<HeldBuckets>),
    /// Brings a floor plan into force. Proposed by the leader.
    AdoptPlan(VersionedPlan),
    /// Opens a conversation, or finds the customer's open one (rule 7).
    Open(Open),
    /// The first words of a conversation that was opened without any find its queue. Proposed by the leader.
    Sort(Sort),
    /// Stores a message.
    Send(Send),
    /// The customer's client came or went. Proposed by the leader on a change.
    CustomerPresence(CustomerPresence),
    /// Ends a conversation.
    Close(Close),
    /// Rates a closed or closing conversation.
    Rate(Rate),
    /// A bot gives the conversation to people.
    HandOff(HandOff),
    /// An agent logs in, or a device joins or resumes the session.
    LogIn(LogIn),
    /// An agent logs out, or one device leaves the session.
    LogOut(LogOut),
    /// What the agent chose.
    SetIntent(SetIntent),
    /// What becomes the intent when the present work has ended.
    SetNextStatus(SetIntent),
    /// A supervisor puts an agent into another group for now.
    SetGroup(SetGroup),
    /// The lease of an agent changed. Proposed by the leader.
    Lease(Lease),
    /// The agent's client shows an offer.
    OfferShown(OfferRef),
    /// The agent takes an offer.
    Accept(Accept),
    /// The agent passes an offer by.
    Decline(Decline),
    /// A remark that customers never see.
    Note(Note),
    /// The agent puts a conversation on hold; its units are freed.
    Hold(OwnerAct),
    /// The agent takes it up again.
    Resume(OwnerAct),
    /// The agent or a supervisor passes it on.
    Transfer(Transfer),
    /// The agent has finished after-contact work.
    FinishWrapUp(OwnerAct),
    /// A supervisor puts a quarantined conversation back in its line at its old place.
    Release(Release),
    /// What was sealed up to an entry leaves the state. Proposed by the leader when a majority of the
    /// voters' archives, on two sites at least, hold it.
    ArchivedUpto(ArchivedUpto),
    /// What a majority of the voters had at one index. Proposed by the leader.
    Checkpoint(Mark),
    /// A supervisor takes a conversation from its agent, back to its line at its old place.
    Requeue(Requeue),
    /// A supervisor names the agent who is asked for waiting work.
    Assign(Assign),
    /// A supervisor stops a queue: it takes nothing new and offers nothing.
    PauseQueue(QueueAct),
    /// A supervisor lets a queue go on that a supervisor has stopped.
    ResumeQueue(QueueAct),
    /// An agent's shift ends soon, is over or has begun. Proposed by the leader.
    SetShift(SetShift),
    /// Steps of a queue's widening hold for everybody who waits in it. Proposed by the leader.
    WidenQueue(WidenQueue),
    /// An agent of another cell is wanted for waiting work. Proposed by the leader.
    StartClaim(StartClaim),
    /// What the agent's cell said to a claim. Proposed by the leader.
    ClaimAnswered(ClaimAnswered),
    /// A claim took too long: another one may start. Proposed by the leader.
    AbandonClaim(OfferId),
    /// The agent's cell has logged that a claim is settled. Proposed by the leader.
    ClaimSettled(OfferId),
    /// Another cell wants an agent of this one. Proposed by the leader when that cell asks.
    Reserve(Reserve),
    /// Another cell no longer holds an agent of this one. Proposed by the leader when that cell says so.
    Settle(Settle),
    /// An agent of another cell is silent or gone. Proposed by the leader when that cell says so.
    AgentAway(AgentAway),
    /// Customers of a region begin their conversations in another cell from now on; what is open here stays. Proposed by
    /// the leader when the control group asks.
    GiveRegion(SiteId),
    /// Customers of a region begin their conversations here. Proposed by the leader when the cell that had them says so.
    TakeRegion(Arc<TakeRegion>),
    /// Agents belong to another cell, if they are logged out and have no work. Proposed by the leader when the control
    /// group asks.
    GiveAgents(GiveAgents),
}

/// A leader's first entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderStarted {
    /// The leader's wall clock, Unix milliseconds.
    pub wall_ms: u64,
    /// How long the leader saw no leader before itself, in milliseconds.
    pub without_leader_ms: u64,
    /// Whether all voters had restarted, so that the wall clock may move cell time (24 h at most).
    pub after_restart_of_all: bool,
}

/// The one list of commands that name a conversation by its id, for reading it and for writing it.
/// Without a wildcard, so that a new command is missed by the compiler and not by those who ask.
macro_rules! named {
    ($command:expr, $($how:tt)+) => {
        match $command {
            Self::Send(act) => Some($($how)+ act.conversation),
            Self::Sort(act) => Some($($how)+ act.conversation),
            Self::CustomerPresence(act) => Some($($how)+ act.conversation),
            Self::Close(act) => Some($($how)+ act.conversation),
            Self::Rate(act) => Some($($how)+ act.conversation),
            Self::HandOff(act) => Some($($how)+ act.conversation),
            Self::Note(act) => Some($($how)+ act.conversation),
            Self::Hold(act) | Self::Resume(act) | Self::FinishWrapUp(act) => {
                Some($($how)+ act.conversation)
            }
            Self::Transfer(act) => Some($($how)+ act.conversation),
            Self::Release(act) => Some($($how)+ act.conversation),
            Self::Requeue(act) => Some($($how)+ act.conversation),
            Self::Assign(act) => Some($($how)+ act.conversation),
            Self::StartClaim(act) => Some($($how)+ act.conversation),
            Self::LeaderStarted(_)
            | Self::Tick(_)
            | Self::MatchMore
            | Self::RaiseVersion(_)
            | Self::HoldBuckets(_)
            | Self::AdoptPlan(_)
            | Self::Open(_)
            | Self::LogIn(_)
            | Self::LogOut(_)
            | Self::SetIntent(_)
            | Self::SetNextStatus(_)
            | Self::SetGroup(_)
            | Self::Lease(_)
            | Self::OfferShown(_)
            | Self::Accept(_)
            | Self::Decline(_)
            | Self::ArchivedUpto(_)
            | Self::Checkpoint(_)
            | Self::PauseQueue(_)
            | Self::ResumeQueue(_)
            | Self::SetShift(_)
            | Self::WidenQueue(_)
            | Self::ClaimAnswered(_)
            | Self::AbandonClaim(_)
            | Self::ClaimSettled(_)
            | Self::Reserve(_)
            | Self::Settle(_)
            | Self::AgentAway(_)
            | Self::GiveRegion(_)
            | Self::TakeRegion(_)
            | Self::GiveAgents(_) => None,
        }
    };
}

impl Command {
    /// The conversation that it names by its id; one that answers an offer names none.
    pub fn conversation(&self) -> Option<ConversationId> {
        named!(self, &).copied()
    }

    /// The same command for the conversation in which the named one goes on; `None` where it names none.
    #[must_use]
    pub fn for_episode(mut self, next: ConversationId) -> Option<Self> {
        *named!(&mut self, &mut)? = next;
        Some(self)
    }

    /// A tick that finds every agent within reach.
    pub fn tick() -> Self {
        Self::Tick(Tick::default())
    }
}

/// Fires what is due.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tick {
    /// Agents whose clients' edges the leader cannot reach, or whose site is degraded: an offer that lapses was not missed.
    pub unreachable: Vec<AgentId>,
}

/// Who speaks or acts in a conversation, with what fences it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Actor {
    /// The conversation's customer.
    Customer,
    /// The agent who owns it.
    Agent {
        /// Who.
        agent: AgentId,
        /// The login.
        session: Session,
        /// The epoch in which the agent speaks.
        owner_epoch: OwnerEpoch,
    },
    /// A bot.
    Bot {
        /// The epoch in which the bot speaks.
        owner_epoch: OwnerEpoch,
    },
    /// A supervisor or operator.
    Staff {
        /// Who.
        staff: StaffId,
    },
}

/// The client that made a message and its own counter: order is promised per instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance {
    /// The device.
    pub device: DeviceId,
    /// Counts the device's messages from 1.
    pub counter: u64,
}

/// Stores a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Send {
    /// The conversation.
    pub conversation: ConversationId,
    /// The message's id.
    pub request_id: RequestId,
    /// Who wrote it.
    pub author: Actor,
    /// The message.
    pub body: Body,
    /// When the client says that it was written, Unix milliseconds, 0 for unknown.
    pub sent_ms: u64,
    /// Which client made it.
    pub instance: Option<Instance>,
}

/// Whether a customer's client can be reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CustomerPresence {
    /// The conversation.
    pub conversation: ConversationId,
    /// Whether a client is attached.
    pub attached: bool,
    /// Gone by our fault: the longer grace holds.
    pub our_fault: bool,
}

/// Ends a conversation.
#[derive(Clone, PartialEq, Eq)]
pub struct Close {
    /// The conversation.
    pub conversation: ConversationId,
    /// Id of the request.
    pub request_id: RequestId,
    /// Who ends it.
    pub by: Actor,
    /// Why, for the record; at most 1 KiB.
    pub reason: String,
    /// The agent asks for after-contact work; matters only where the queue's mode is on request.
    pub wrap_up: bool,
}

/// Without the words of the reason.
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

/// Rates a conversation.
#[derive(Clone, PartialEq, Eq)]
pub struct Rate {
    /// The conversation.
    pub conversation: ConversationId,
    /// Id of the request.
    pub request_id: RequestId,
    /// 1 to 5.
    pub score: u32,
    /// Free words, at most 4 KiB.
    pub comment: String,
}

/// Without the words of the comment.
impl fmt::Debug for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rate")
            .field("conversation", &self.conversation)
            .field("request_id", &self.request_id)
            .field("score", &self.score)
            .finish_non_exhaustive()
    }
}

/// A bot gives the conversation to people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandOff {
    /// The conversation.
    pub conversation: ConversationId,
    /// Id of the request.
    pub request_id: RequestId,
    /// The epoch in which the bot spoke.
    pub owner_epoch: OwnerEpoch,
}

/// What an agent chose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Intent {
    /// Takes work.
    Ready,
    /// Takes none, for a reason.
    NotReady {
        /// The reason, at most 128 bytes.
        reason: String,
    },
}

/// An agent's device asks for a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogIn {
    /// Who.
    pub agent: AgentId,
    /// Id of the request.
    pub request_id: RequestId,
    /// The device.
    pub device: DeviceId,
    /// The session that the device believes in; `None` at a first login.
    pub session: Option<Session>,
    /// The intent of a new session; an existing one keeps its own.
    pub intent: Intent,
    /// The site of the edge that took the call.
    pub site: SiteId,
    /// The agent's seat in this cell: the entry of the control group that gave it, 0 where the site alone says it.
    pub seat: LogIndex,
}

/// A device or the whole agent leaves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogOut {
    /// Who.
    pub agent: AgentId,
    /// Id of the request.
    pub request_id: RequestId,
    /// The session.
    pub session: Session,
    /// Only this device; `None` ends the session.
    pub device: Option<DeviceId>,
}

/// An agent's or a supervisor's choice for an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetIntent {
    /// Who.
    pub agent: AgentId,
    /// Id of the request.
    pub request_id: RequestId,
    /// The session; `None` when a supervisor sets it.
    pub session: Option<Session>,
    /// The supervisor, if one sets it.
    pub staff: Option<StaffId>,
    /// The choice.
    pub intent: Intent,
    /// Why a supervisor sets it, for the record; at most 1 KiB, empty where the agent sets it.
    pub why: String,
}

/// A change of an agent's lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lease {
    /// Who.
    pub agent: AgentId,
    /// The session that it speaks of; another one makes it void.
    pub session: Session,
    /// The new state.
    pub state: LeaseState,
    /// Silent by our fault (no connection to the client's edge): counts against nobody.
    pub our_fault: bool,
}

/// Whether an agent's client is alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseState {
    /// Heard from in time.
    Alive,
    /// Silent for a while: no new offers, open ones are rescinded.
    Suspect,
    /// Silent for long: the policy of each conversation's queue decides; `our_fault` counts against nobody.
    Lost,
    /// Logged out by silence: the session ends.
    Gone,
}

/// An offer, as its agent names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OfferRef {
    /// The offer.
    pub offer: OfferId,
    /// Who.
    pub agent: AgentId,
    /// The login.
    pub session: Session,
}

/// Takes an offer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Accept {
    /// Id of the request.
    pub request_id: RequestId,
    /// The offer, agent and login.
    pub offer: OfferRef,
    /// The conversation's epoch that the offer named.
    pub owner_epoch: OwnerEpoch,
}

/// Passes an offer by.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decline {
    /// Id of the request.
    pub request_id: RequestId,
    /// The offer, agent and login.
    pub offer: OfferRef,
    /// Why, at most 128 bytes.
    pub reason: String,
}

/// A remark that customers never see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Note {
    /// The conversation.
    pub conversation: ConversationId,
    /// Id of the request.
    pub request_id: RequestId,
    /// Who wrote it; never the customer.
    pub author: Actor,
    /// The remark.
    pub body: Body,
}

/// An act of the owner in a conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnerAct {
    /// The conversation.
    pub conversation: ConversationId,
    /// Id of the request.
    pub request_id: RequestId,
    /// Who acts.
    pub by: Actor,
}

/// Puts a quarantined conversation back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    /// The conversation.
    pub conversation: ConversationId,
    /// Id of the request.
    pub request_id: RequestId,
    /// Who did it.
    pub staff: StaffId,
    /// Why, for the record; at most 1 KiB.
    pub reason: String,
}

/// Stops a queue, or lets it go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueAct {
    /// The queue.
    pub queue: QueueId,
    /// Id of the request.
    pub request_id: RequestId,
    /// Who does it.
    pub staff: StaffId,
    /// Why, for the record; at most 1 KiB.
    pub reason: String,
}
