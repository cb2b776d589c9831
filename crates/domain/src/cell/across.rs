//! Cross-cell routing state: this cell's requests for agents of other cells, and the reservations
//! that other cells hold on this cell's agents.
//!
//! The conversation's cell drives the protocol and the agent's cell replies. A remote agent request
//! is resent until it is answered, and stays open while the agent's capacity is reserved. Its
//! release is then resent until the agent's cell confirms it. Every outgoing message is derived
//! from the state (`State::pending_cross_cell_messages`), so a new leader resumes where the
//! previous one stopped.
//!
//! Invariants: requests are numbered without gaps for each pair of cells. Only a release frees a
//! reservation, and a released request stays released even if messages arrive late or twice.
//!
//! The `router` crate chooses which cell to send a request to, and the leader sends the messages.

mod away;
mod gone;
mod ranges;
mod shared;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mutants::{Mutant, planted};

use super::choice::Choice;
use super::claimable::KindOfWork;
use super::classes::WorkKind;
use super::command::{AgentAway, Reserve, Settle};
use super::conversation::{Conversation, Phase};
use super::costs::Worth;
use super::derived::LineKey;
use super::receipts::Others;
use super::staff::There;
use super::state::State;
use crate::ids::{
    AgentId, CellId, CellTime, ChannelId, ConversationId, LogIndex, OfferId, PlanVersion, QueueId,
    Session,
};
use crate::plan::{Residency, Urgency};

pub use away::{ASKED_MAX, AskAgent};
pub use ranges::Ranges;
pub use shared::{InCommon, Unknown};

/// Maximum number of open remote agent requests from one cell to another.
pub const CLAIMS_MAX: usize = 4_096;
/// Maximum number of ranges of released request numbers stored per cell. Only open requests
/// separate the ranges, so there is at most one more range than open requests.
pub const RANGES_MAX: usize = CLAIMS_MAX + 1;

/// Maximum number of requests from one cell that may wait in one queue, or in one agent's personal
/// queue, of another cell. Sharing the head of a long queue is enough.
pub const IN_LINE_MAX: usize = 4;
/// Time in milliseconds after which a queued remote request that was not refreshed is no longer
/// matched. The requesting cell may be down, and would then never release the reserved capacity.
pub const IN_LINE_HEARD_MS: u64 = 30_000;

/// The state of the work that a cell shares with other cells.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Across {
    /// This cell's requests for remote agents, keyed by the agents' cell.
    pub claims: BTreeMap<CellId, ClaimsOn>,
    /// Reservations on this cell's agents, keyed by the cell that holds them.
    pub slots: BTreeMap<CellId, SlotsFor>,
    /// Remote agents who are offered, are handling or have put on hold a conversation of this cell,
    /// keyed by the conversation's log index.
    pub guests: BTreeMap<LogIndex, Guest>,
}

/// This cell's remote agent requests to one other cell.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClaimsOn {
    /// The number of the most recent request.
    pub last: u64,
    /// The requests that have not been released yet, keyed by number.
    pub live: BTreeMap<u64, Claim>,
}

/// A request to another cell for an agent to handle a conversation of this cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The log index of the conversation that needs an agent.
    pub conversation: LogIndex,
    /// The time at which the request was made.
    pub since: CellTime,
    /// The current stage of the request.
    pub stage: Stage,
}

/// The stage of a remote agent request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stage {
    /// The request is waiting for the agent's cell to reserve an agent.
    Asked {
        /// The specific agent that the conversation is waiting for, or `None` for any eligible
        /// agent.
        only: Option<AgentId>,
        /// Whether the request waits in the other cell's queue if no agent is available.
        in_line: bool,
        /// Why that cell was selected. Copied into the routing decision of the resulting offer.
        choice: Option<Arc<Choice>>,
    },
    /// The agent's cell has reserved capacity for the request.
    Held,
    /// The reservation is no longer needed, and the agent's cell has not confirmed the release yet.
    Settling(SlotEnd),
}

/// How a reservation ended. The agent's cell uses this to update the agent's record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SlotEnd {
    /// The reservation was not used, through no fault of the agent.
    Released,
    /// The agent let the offer expire.
    Missed,
    /// The agent responded to the offer or worked on the conversation.
    Answered {
        /// Whether the agent handled the conversation, which restarts their idle time.
        handled: bool,
    },
}

/// An agent of another cell who is involved in a conversation of this cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guest {
    /// The cell that the agent belongs to.
    pub cell: CellId,
    /// The ID of the agent.
    pub agent: AgentId,
    /// The agent session for which the reservation was made.
    pub session: Session,
    /// The number of the request that reserves the agent's capacity, or `None` while the
    /// conversation is on hold.
    pub claim: Option<u64>,
}

/// The reservations that one other cell holds on this cell's agents.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SlotsFor {
    /// Every request with a number lower than this has been released.
    pub settled_below: u64,
    /// The active reservations, keyed by request number.
    pub live: BTreeMap<u64, Slot>,
    /// The request numbers at or above `released_below` that were refused or released.
    pub settled: Ranges,
    /// The requests that wait for an agent in this cell's queues, keyed by number.
    pub in_line: BTreeMap<u64, InLine>,
}

/// A conversation of another cell that waits in a queue of this cell for an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InLine {
    /// The ID of the waiting conversation.
    pub conversation: ConversationId,
    /// The conversation's queue.
    pub queue: QueueId,
    /// The conversation's channel.
    pub channel: ChannelId,
    /// The version of this cell's routing configuration whose requirements apply to the request.
    pub plan: PlanVersion,
    /// The number of overflow steps that apply to the conversation.
    pub widened: u8,
    /// The sites whose agents may serve the conversation.
    pub residency: Residency,
    /// The agent in whose personal queue the request waits, or `None` for any eligible agent.
    pub only: Option<AgentId>,
    /// Agents who must not be offered the conversation.
    pub passed_over: Vec<AgentId>,
    /// The request's sort key in the queue. Its index is that of the log entry that queued the
    /// request.
    pub key: LineKey,
    /// When the other cell last refreshed the request, in this cell's time. A refresh within half
    /// of `QUEUED_REQUEST_TTL_MS` is not written to the log.
    pub heard_at: CellTime,
}

/// Capacity of a local agent that is reserved for a conversation of another cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Slot {
    /// The agent whose capacity is reserved.
    pub agent: AgentId,
    /// The agent's session at the time of the reservation.
    pub session: Session,
    /// The conversation for which the capacity is reserved.
    pub conversation: ConversationId,
    /// The conversation's queue, whose rules apply if the agent misses the offer.
    pub queue: QueueId,
    /// The conversation's channel.
    pub channel: ChannelId,
    /// The number of capacity units reserved.
    pub units: u32,
    /// When the reservation was made, in this cell's time.
    pub since: CellTime,
    /// The other agents of this cell that were considered.
    pub others: Arc<Others>,
}

/// The criteria that a remote agent must meet to serve a conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Needs {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The conversation's queue, which defines the agent requirements.
    pub queue: QueueId,
    /// The conversation's channel, which determines how many capacity units it takes.
    pub channel: ChannelId,
    /// The routing configuration version under which the conversation is queued.
    pub plan: PlanVersion,
    /// The number of overflow steps that apply to the conversation.
    pub widened: u8,
    /// The sites whose agents may serve the conversation. Sent explicitly because the agent's cell
    /// may not have that configuration version.
    pub residency: Residency,
    /// Which agents may be reserved.
    pub who: Who,
    /// The conversation's previous agent, who is preferred over other available agents.
    pub prefer: Option<AgentId>,
    /// Agents who must not be offered the conversation, at most 16.
    pub passed_over: Vec<AgentId>,
    /// The conversation's priority in the other cell's queue, if it should wait there when no agent
    /// is available.
    pub place: Option<Place>,
    /// The estimated wait in the conversation's own cell, in milliseconds. Agents with a higher
    /// routing cost are not reserved. `None` means no limit.
    pub worth_ms: Option<u64>,
}

impl Needs {
    /// Returns the kind of work that is requested.
    pub(crate) fn kind(&self) -> KindOfWork<'_> {
        (&self.queue, &self.channel, self.widened, &self.residency)
    }

    /// Returns the highest routing cost that is acceptable for an agent.
    pub(crate) fn worth(&self) -> Worth {
        match self.place {
            Some(place) => Worth::InLine(place.waited_ms),
            None => Worth::Wait(self.worth_ms),
        }
    }

    /// Returns the agent in whose personal queue the request should wait, if any.
    pub(crate) fn only(&self) -> Option<&AgentId> {
        match &self.who {
            Who::Named(agent) => Some(agent),
            Who::Anybody | Who::Owner(_) => None,
        }
    }
}

/// The values that determine a conversation's position in another cell's queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// The conversation's priority class.
    pub urgency: Urgency,
    /// The time waited plus the boost, in milliseconds. The router subtracts the cost of being
    /// served remotely.
    pub waited_ms: u64,
}

/// Selects which agents may be reserved for a conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Who {
    /// Any available, eligible agent.
    Anybody,
    /// The specific agent that the conversation is waiting for.
    Named(AgentId),
    /// The agent who owns the conversation and is resuming it from hold.
    Owner(AgentId),
}

/// The reply of the agent's cell to a remote agent request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClaimAnswer {
    /// Capacity was reserved for the request.
    Reserved {
        /// The reserved agent.
        agent: AgentId,
        /// The agent's current session.
        session: Session,
        /// The number of capacity units reserved.
        units: u32,
        /// The other agents that the cell considered.
        others: Arc<Others>,
    },
    /// No agent is available. The request counts as released.
    NobodyFree,
    /// The requested agent is signed out or lost, so waiting would not help. The request counts as
    /// released.
    NotThere,
    /// The request was already released.
    Settled,
    /// No agent is available, and the request waits in the other cell's queue. The requesting cell
    /// logs nothing and sends the request again.
    InLine,
}

impl Slot {
    /// Returns the reply to send to the requesting cell.
    pub(crate) fn answer(&self) -> ClaimAnswer {
        ClaimAnswer::Reserved {
            agent: self.agent.clone(),
            session: self.session,
            units: self.units,
            others: self.others.clone(),
        }
    }
}

impl InLine {
    pub(crate) fn kind(&self) -> WorkKind {
        WorkKind {
            queue: self.queue.clone(),
            channel: self.channel.clone(),
            plan: self.plan,
            widened: self.widened,
            let_in: None,
            residency: self.residency.clone(),
        }
    }

    /// Returns true if a repeated request has the same criteria as this queued one.
    pub(crate) fn is_for(&self, needs: &Needs) -> bool {
        let urgency = needs.place.map(|place| place.urgency);
        (self.conversation, &self.queue, self.widened)
            == (needs.conversation, &needs.queue, needs.widened)
            && self.residency == needs.residency
            && Some(self.key.urgency) == urgency
            && self.only.as_ref() == needs.only()
            && self.passed_over == needs.passed_over
    }

    /// Returns true if the requesting cell refreshed the request within the last `within_ms`
    /// milliseconds.
    pub(crate) fn is_heard(&self, now: CellTime, within_ms: u64) -> bool {
        now.since_ms(self.heard_at) <= within_ms
    }
}

/// A message that this cell needs to send to another cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Due {
    /// Requests an agent. Sent to the agent's cell.
    Reserve(Reserve),
    /// Releases a reservation. Sent to the agent's cell.
    Settle(Settle),
    /// Reports that a reserved agent is absent. Sent to the conversation's cell.
    Away(CellId, AgentAway),
    /// Queries the presence of agents who have conversations on hold here. Sent to the agents'
    /// cell.
    Ask(CellId, Vec<AskAgent>),
}

impl ClaimsOn {
    /// Returns the number below which every request has been released.
    pub fn settled_below(&self) -> u64 {
        let lowest = self.live.keys().next().copied();
        lowest.unwrap_or(self.last.saturating_add(1))
    }
}

impl SlotsFor {
    /// Returns true if request number `n` was refused or released.
    pub fn is_settled(&self, n: u64) -> bool {
        n < self.settled_below || self.settled.contains(n)
    }
}

impl Across {
    /// Returns the open remote agent request with this ID, if any.
    pub fn claim(&self, offer: OfferId) -> Option<&Claim> {
        self.claims.get(&offer.agent_cell)?.live.get(&offer.n)
    }

    /// Returns the active reservation with this ID, if any.
    pub fn slot(&self, offer: OfferId) -> Option<&Slot> {
        self.slots.get(&offer.cell)?.live.get(&offer.n)
    }

    /// Returns all requests of other cells that wait in this cell's queues.
    pub(crate) fn all_in_line(
        &self,
        agent_cell: CellId,
    ) -> impl Iterator<Item = (OfferId, &InLine)> {
        self.by_claim(agent_cell, |of_cell| &of_cell.in_line)
    }

    /// Iterates over one of the per-cell maps of inbound requests, pairing each value with its
    /// request ID.
    fn by_claim<'a, T: 'a>(
        &'a self,
        agent_cell: CellId,
        kept: impl Fn(&'a SlotsFor) -> &'a BTreeMap<u64, T>,
    ) -> impl Iterator<Item = (OfferId, &'a T)> {
        self.slots.iter().flat_map(move |(cell, of_cell)| {
            kept(of_cell).iter().map(move |(n, found)| {
                let offer = OfferId {
                    cell: *cell,
                    agent_cell,
                    n: *n,
                };
                (offer, found)
            })
        })
    }

    /// Returns all of this cell's open remote agent requests.
    pub fn all_claims(&self, cell: CellId) -> impl Iterator<Item = (OfferId, &Claim)> {
        self.claims.iter().flat_map(move |(agent_cell, of_cell)| {
            of_cell.live.iter().map(move |(n, claim)| {
                let offer = OfferId {
                    cell,
                    agent_cell: *agent_cell,
                    n: *n,
                };
                (offer, claim)
            })
        })
    }

    /// Returns all active reservations on this cell's agents.
    pub fn all_slots(&self, agent_cell: CellId) -> impl Iterator<Item = (OfferId, &Slot)> {
        self.by_claim(agent_cell, |of_cell| &of_cell.live)
    }
}

impl State {
    /// Returns the state of the work shared with other cells.
    pub fn across(&self) -> &Across {
        &self.across
    }

    pub(crate) fn across_mut(&mut self) -> &mut Across {
        Arc::make_mut(&mut self.across)
    }

    /// Returns the cells that hold a reservation on a local agent.
    pub fn cells_with_slots_of(&self, agent: &AgentId) -> BTreeSet<CellId> {
        let index = self.derived.agents.get(agent);
        let slots = index.into_iter().flat_map(|index| &index.slots);
        slots.map(|offer| offer.cell).collect()
    }

    /// Returns the remote agent involved in a conversation, if any.
    pub(crate) fn guest(&self, index: LogIndex) -> Option<&Guest> {
        self.across.guests.get(&index)
    }

    /// Like `remote_agent`, but also works for a continuation conversation that the current log
    /// entry opened.
    pub(crate) fn guest_of(&self, conversation: &Conversation) -> Option<&Guest> {
        let index = conversation.id.index;
        let before = conversation.previous.filter(|_| index == self.meta.applied);
        let of_episode_before = || self.guest(before?.index);
        self.guest(index).or_else(of_episode_before)
    }

    /// Returns the ID of the request that reserves a remote agent's capacity for a conversation.
    pub(crate) fn held_claim(&self, conversation: &Conversation) -> Option<OfferId> {
        let guest = self.guest_of(conversation)?;
        Some(OfferId {
            cell: self.meta.cell,
            agent_cell: guest.cell,
            n: guest.claim?,
        })
    }

    /// Returns true if `session` is a valid session of a remote agent for a conversation here.
    ///
    /// As with local agents, a conversation on hold still belongs to the agent after they sign in
    /// again. A later session always has a higher number.
    pub(crate) fn is_guest_session(&self, agent: &AgentId, session: Session) -> bool {
        let index = self.derived.agents.get(agent);
        let mut held = index.into_iter().flat_map(|found| &found.conversations);
        held.any(|conversation| {
            let guest = self.guest(*conversation);
            guest.is_some_and(|guest| {
                let later = guest.claim.is_none() && guest.session < session;
                guest.agent == *agent && (guest.session == session || later)
            })
        })
    }

    /// Returns true if a remote agent may be requested for a conversation. The conversation must be
    /// waiting, and have either no pending request or only one that is queued in another cell.
    pub fn may_claim(&self, conversation: &Conversation) -> bool {
        let is_asked =
            self.is_claimed(conversation.id.index) && !self.is_in_line_elsewhere(conversation);
        self.is_claimable(conversation, conversation.kept_for())
            && (!is_asked || planted(Mutant::ClaimedTwice))
    }

    /// Returns true if a conversation waits, or is about to wait, in another cell's queue.
    pub fn is_in_line_elsewhere(&self, conversation: &Conversation) -> bool {
        self.claim_in_line(conversation).is_some()
    }

    /// Returns the ID of the request through which a conversation waits in another cell's queue.
    pub(crate) fn claim_in_line(&self, conversation: &Conversation) -> Option<OfferId> {
        let offer = *self.derived.asked.get(&conversation.id.index)?;
        let stage = &self.across.claim(offer)?.stage;
        matches!(stage, Stage::Asked { in_line: true, .. }).then_some(offer)
    }

    /// Returns true if a conversation has a pending remote agent request.
    pub(crate) fn is_claimed(&self, index: LogIndex) -> bool {
        self.derived.asked.contains_key(&index)
    }

    /// Returns true if a conversation still needs the agent `only`, or any agent if `only` is
    /// `None`.
    pub(crate) fn is_claimable(&self, conversation: &Conversation, only: Option<&AgentId>) -> bool {
        let guest = self.guest(conversation.id.index);
        match (&conversation.phase, only) {
            (Phase::Queued(waiting), only) => {
                conversation.quarantined.is_none()
                    && waiting.kept_for() == only
                    && !self.is_paused(&conversation.queue)
            }
            (Phase::OnHold(hold), Some(agent)) => {
                hold.agent == *agent && guest.is_some_and(|guest| guest.agent == *agent)
            }
            _ => false,
        }
    }

    /// Returns all messages to send to other cells, in a deterministic order.
    ///
    /// `now` may be later than the time of the last log entry. A message stays pending until a log
    /// entry records its reply.
    pub fn due_across(&self, now: CellTime) -> Vec<Due> {
        let mut due = Vec::new();
        for offer in &self.derived.due {
            let Some(claim) = self.across.claim(*offer) else {
                continue;
            };
            let offer = *offer;
            match &claim.stage {
                Stage::Asked { only, in_line, .. } => {
                    let asked = self.reserve((offer, claim), only.as_ref(), in_line.then_some(now));
                    due.extend(asked.map(Due::Reserve));
                }
                Stage::Held => {}
                Stage::Settling(end) => due.push(Due::Settle(Settle { offer, end: *end })),
            }
        }
        due.extend(self.away(now).map(|(cell, away)| Due::Away(cell, away)));
        due.extend(
            self.asked_about()
                .map(|(cell, asked)| Due::Ask(cell, asked)),
        );
        due
    }

    /// Returns the reply to a repeated request if it needs no new log entry: the request already
    /// has a reservation, or is already queued with the same criteria.
    pub fn answered_claim(&self, asked: &Reserve, now: CellTime) -> Option<ClaimAnswer> {
        if let Some(slot) = self.across.slot(asked.offer) {
            return slot.is_for(&asked.needs).then(|| slot.answer());
        }
        let of_cell = self.across.slots.get(&asked.offer.cell)?;
        let in_line = of_cell.in_line.get(&asked.offer.n)?;
        let stands = in_line.is_for(&asked.needs)
            && in_line.is_heard(now, IN_LINE_HEARD_MS / 2)
            && self.may_come_free(&asked.needs);
        stands.then_some(ClaimAnswer::InLine)
    }

    /// Returns true if a local agent could serve the request now or after finishing other work.
    ///
    /// As with local conversations, a request for a specific agent waits only while that agent is
    /// present.
    pub(crate) fn may_come_free(&self, needs: &Needs) -> bool {
        if let Some(name) = needs.only() {
            let agent = self.agents.get(name);
            return agent.is_some_and(|agent| {
                agent.is_present() && needs.residency.allows(&agent.profile.site)
            });
        }
        let work = (&needs.queue, needs.widened, &needs.residency);
        self.is_anybody_there(work, There::Serves, &needs.passed_over)
    }

    fn reserve(
        &self,
        (offer, claim): (OfferId, &Claim),
        only: Option<&AgentId>,
        in_line: Option<CellTime>,
    ) -> Option<Reserve> {
        let conversation = self.conversations.get(&claim.conversation)?;
        let who = match (only, conversation.is_waiting()) {
            (None, _) => Who::Anybody,
            (Some(agent), true) => Who::Named(agent.clone()),
            (Some(agent), false) => Who::Owner(agent.clone()),
        };
        let prefer = match &conversation.phase {
            Phase::Queued(waiting) => waiting.prefer.clone(),
            _ => None,
        };
        let wish = match &claim.stage {
            Stage::Asked { choice, .. } => choice.as_ref().map(|choice| choice.wish),
            Stage::Held | Stage::Settling(_) => None,
        };
        let passed = conversation.passed_over.iter();
        Some(Reserve {
            offer,
            settled_below: self.across.claims.get(&offer.agent_cell)?.settled_below(),
            needs: Needs {
                conversation: conversation.id,
                queue: conversation.queue.clone(),
                channel: conversation.channel.clone(),
                plan: conversation.classed_by,
                widened: conversation.widened,
                residency: self.residency_of(&conversation.account).clone(),
                who,
                prefer,
                passed_over: passed.map(|passed| passed.agent.clone()).collect(),
                place: in_line.map(|now| Place {
                    urgency: conversation.urgency,
                    waited_ms: self.waited_ms(conversation, now),
                }),
                worth_ms: wish.filter(|wish| !wish.in_line).map(|wish| wish.worth_ms),
            },
        })
    }
}
