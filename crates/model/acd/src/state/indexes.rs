//! In-memory indexes over the stored state: queue order, deadlines, available agents, per-agent
//! work and gauges.
//!
//! The indexes are not part of a snapshot, and rebuilding them from the stored state gives the same
//! result. `matching` uses them to choose offers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;
use types::ids::{
    AccountId, AgentId, CellTime, ChannelId, LogIndex, OfferId, QueueId, RoutingConfigVersion,
    SiteId,
};
use types::routing_config::{AgentProfile, Distribution, Pool, Priority};

use super::{OfferKey, State, customer_hash, offer_key};
use crate::agent::Agent;
use crate::agent::available::{AgentCosts, AvailableAgent};
use crate::agent::capacity::{AgentRank, Load, own_spare_capacity};
use crate::agent::staffing_index::{StaffingEntry, StaffingIndex};
use crate::archive::{ArchiveBacklog, BacklogEntry};
use crate::conversation::ticket_routing::NO_DEADLINE;
use crate::conversation::{Conversation, Exclusivity, Offer, Phase};
use crate::matching::calls::KeptFor;
use crate::matching::cell_selection::CellSelection;
use crate::matching::routing_classes::{ClassId, ClassKey, RoutingClasses, WorkKind};

/// A conversation's sort key in a queue: live chats before asynchronous work, then priority, then
/// deadline, then age including any head start (boost), then opening order. Waiting does not change
/// it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct QueueSortKey {
    /// Whether the conversation is served after all live chats.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub asynchronous: bool,
    /// The strict priority class.
    pub priority: Priority,
    /// The deadline of asynchronous work in Unix milliseconds, which all cells can compare, or
    /// [`NO_DEADLINE`].
    #[serde(skip_serializing_if = "is_no_deadline")]
    pub due_wall_ms: u64,
    /// When the conversation first entered a queue, minus its head start (boost), in milliseconds.
    /// Lower is served first.
    pub rank: i64,
    /// The log index of the conversation. Another cell's request has a number above all log indexes.
    pub index: LogIndex,
}

fn is_no_deadline(due_wall_ms: &u64) -> bool {
    *due_wall_ms == NO_DEADLINE
}

impl QueueSortKey {
    /// A key that sorts before all others.
    pub const FIRST: Self = Self {
        asynchronous: false,
        priority: Priority::Urgent,
        due_wall_ms: 0,
        rank: i64::MIN,
        index: LogIndex(0),
    };

    /// Returns the wait of the conversation with this key, including any head start (boost)
    /// credited to it, in milliseconds.
    pub fn waited_ms(&self, now: CellTime) -> u64 {
        let now = i64::try_from(now.0).unwrap_or(i64::MAX);
        u64::try_from(now.saturating_sub(self.rank)).unwrap_or(0)
    }

    /// Returns the key of a conversation of this cell.
    pub fn from_conversation(conversation: &Conversation) -> Self {
        Self {
            asynchronous: conversation.is_behind_live_chats(),
            priority: conversation.priority,
            due_wall_ms: conversation.sort_deadline_ms(),
            rank: conversation.rank(),
            index: conversation.id.index,
        }
    }
}

/// The current number of conversations in each phase, for one queue and customer site.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Gauges {
    /// Conversations that a bot is handling.
    pub with_bot: u64,
    /// Live chats that are waiting in the queue.
    pub waiting: u64,
    /// Asynchronous conversations that are waiting in the queue, including callbacks.
    pub waiting_asynchronous: u64,
    /// Conversations that are offered to an agent.
    pub offered: u64,
    /// Conversations that an agent is handling.
    pub active: u64,
    /// Conversations that are on hold.
    pub on_hold: u64,
    /// Conversations that are in wrap-up.
    pub wrap_up: u64,
    /// Conversations that are frozen because they caused a state machine panic.
    pub quarantined: u64,
    /// The part of `offered`, `active` and `wrap_up` that is asynchronous work.
    pub busy_asynchronous: u64,
}

/// The waiting conversations and gauges of one queue.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct QueueIndex {
    /// All waiting conversations in service order, including those that wait for a specific agent.
    pub waiting: BTreeSet<QueueSortKey>,
    /// The waiting live chats ordered by when they entered this queue. This differs from service
    /// order because a transferred conversation keeps its age.
    pub entered: BTreeSet<(CellTime, LogIndex)>,
    /// The sum of the times in `entered`, in milliseconds.
    pub(crate) entered_ms: u64,
    /// The gauges for each customer site.
    pub gauges: BTreeMap<SiteId, Gauges>,
    /// The gauges of the waiting conversations alone, by account, the site that received them, and
    /// channel. A callback's channel is not its account's.
    pub(crate) waiting_by_origin: BTreeMap<(AccountId, SiteId, ChannelId), Gauges>,
    /// The live chats that are queued or offered, by account and site, and then by the start of their
    /// wait. Only figures use this, because a customer still waits while an offer rings.
    pub(crate) unanswered: BTreeMap<(AccountId, SiteId), BTreeSet<(CellTime, LogIndex)>>,
}

impl QueueIndex {
    /// Returns the waiting live chats in service order, without visiting asynchronous work.
    pub(crate) fn live(&self) -> impl Iterator<Item = &QueueSortKey> {
        self.waiting.iter().take_while(|key| !key.asynchronous)
    }

    /// Applies `change` to the count in `waiting_by_origin` of a conversation, if it is waiting.
    fn count_origin(&mut self, entries: &ConversationEntries, change: fn(u64) -> u64) {
        if entries.gauge != Some(Gauge::Waiting) {
            return;
        }
        let origin = (entries.account.clone(), entries.site.clone(), entries.kind.channel.clone());
        let gauges = self.waiting_by_origin.entry(origin.clone()).or_default();
        gauges.update(Gauge::Waiting, entries.is_backlog, change);
        if *gauges == Gauges::default() {
            self.waiting_by_origin.remove(&origin);
        }
    }

    fn add_unanswered(&mut self, entries: &ConversationEntries) {
        if let Some(since) = entries.unanswered_since {
            let origin = (entries.account.clone(), entries.site.clone());
            self.unanswered.entry(origin).or_default().insert((since, entries.key.index));
        }
    }

    fn remove_unanswered(&mut self, entries: &ConversationEntries) {
        let Some(since) = entries.unanswered_since else {
            return;
        };
        let origin = (entries.account.clone(), entries.site.clone());
        if let Some(chats) = self.unanswered.get_mut(&origin) {
            chats.remove(&(since, entries.key.index));
            if chats.is_empty() {
                self.unanswered.remove(&origin);
            }
        }
    }
}

/// An agent's current work, and the routing classes (groups of conversations with identical routing
/// requirements) that they can serve.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AgentIndex {
    /// The capacity in use.
    pub load: Load,
    /// The reservations that other cells hold on the agent.
    pub reservations: BTreeSet<OfferId>,
    /// The conversations of this cell that are offered to or owned by the agent.
    pub conversations: BTreeSet<LogIndex>,
    /// The agent's personal queue: conversations that wait only for this agent.
    pub personal_queue: BTreeSet<QueueSortKey>,
    /// The routing classes (groups of conversations with identical routing requirements) that the
    /// signed-in agent is eligible for. The value is `None` if the agent is busy for that class.
    pub(crate) class_memberships: BTreeMap<ClassId, Option<AvailableAgent>>,
    /// The profile from which `class_memberships`, `staffing_entry` and `costs` were computed, or
    /// `None` if the agent was signed out. It is compared by address.
    pub(crate) profile: Option<Arc<AgentProfile>>,
    /// The queues under which the routing classes list the agent as short on time.
    pub(crate) no_time_queues: Vec<QueueId>,
    /// What the agent contributes to the counts of agents on duty for each queue.
    pub(crate) staffing_entry: StaffingEntry,
    /// For an outsourced agent, their site and the number of current conversations counted toward
    /// its contract.
    pub(crate) outsourced: Option<(SiteId, u32)>,
    /// For an outsourced agent, their site and the number of conversations handled in the last
    /// hour.
    pub(crate) outsourced_last_hour: Option<(SiteId, u32)>,
    /// The configured penalties for giving this agent a conversation of another cell, cached as of
    /// `costs_generation`.
    pub(crate) costs: AgentCosts,
    /// The value of the staffing index's configuration change counter when `costs` was computed,
    /// used to detect that it is stale.
    pub(crate) costs_generation: Option<u64>,
}

impl AgentIndex {
    /// Returns true if the agent has no conversations, no reservations and an empty personal queue.
    pub(crate) fn is_idle(&self) -> bool {
        self.conversations.is_empty()
            && self.personal_queue.is_empty()
            && self.reservations.is_empty()
    }
}

/// All indexes that are derived from a cell's stored state.
#[derive(Debug, Clone, Default)]
pub struct CellIndexes {
    pub(crate) deadlines: BTreeSet<(CellTime, LogIndex)>,
    pub(crate) agent_deadlines: BTreeSet<(CellTime, AgentId)>,
    pub(crate) offers: BTreeMap<OfferKey, LogIndex>,
    /// The conversations with an open offer that prefer an agent, ordered by that agent.
    pub(crate) offered_preferring: BTreeSet<(AgentId, LogIndex)>,
    /// All conversations, ordered by a hash of their customer and then by when they were opened.
    pub(crate) by_customer: BTreeSet<(u64, LogIndex)>,
    pub(crate) queues: BTreeMap<QueueId, QueueIndex>,
    pub(crate) agents: BTreeMap<AgentId, AgentIndex>,
    pub(crate) classes: RoutingClasses,
    /// Waiting conversations, ordered by the routing configuration version that determines their
    /// agent requirements.
    pub(crate) by_class_config: BTreeSet<(RoutingConfigVersion, LogIndex)>,
    /// Conversations that are not closed, ordered by the routing configuration version that was
    /// active when they entered their queue.
    pub(crate) pinned: BTreeSet<(RoutingConfigVersion, LogIndex)>,
    /// The agents whose personal queue is not empty.
    pub(crate) personal_queues: BTreeSet<AgentId>,
    /// The agents whose personal queue has changed and may have a match.
    pub(crate) dirty_personal_queues: BTreeSet<AgentId>,
    /// The queued conversations that wait to be routed, ordered by when they entered their queue.
    pub(crate) unrouted: BTreeSet<(CellTime, LogIndex)>,
    /// The ended conversations that have not been archived yet.
    pub(crate) ended: ArchiveBacklog,
    /// The pending remote agent requests, keyed by conversation. It has at most one to each cell.
    pub(crate) pending_requests: BTreeMap<LogIndex, BTreeSet<OfferId>>,
    /// Why the current entry has ended each deferred match, for the offer that follows. Empty between
    /// entries.
    pub(crate) resumed_matches: BTreeMap<LogIndex, Arc<CellSelection>>,
    /// The conversations that the current entry has put into a shared waiting list, or moved within
    /// one, and that it has yet to consider for a deferral.
    pub(crate) entered_lines: BTreeSet<LogIndex>,
    /// The remote agent requests that are pending or being released, and so need a message to the
    /// other cell.
    pub(crate) requests_to_send: BTreeSet<OfferId>,
    /// The local agents who are absent while another cell holds a reservation on them.
    pub(crate) absent_agents: BTreeSet<AgentId>,
    /// The number of agents on duty for each queue.
    pub(crate) staffing: StaffingIndex,
    /// The current number of conversations with outsourced agents, per site. Sites with none are
    /// omitted.
    pub(crate) outsourced: BTreeMap<SiteId, u32>,
    /// The number of conversations that outsourced agents handled in the last hour, per site with
    /// an hourly limit. Sites with none are omitted.
    pub(crate) outsourced_last_hour: BTreeMap<SiteId, u32>,
    /// The requests of other cells that wait in this cell's queues, keyed by the index in their
    /// sort key.
    pub(crate) queued_requests: BTreeMap<LogIndex, OfferId>,
    /// The queues whose conversations still need to be excluded from matching, or restored to it,
    /// after a supervisor paused or resumed them.
    pub(crate) queues_to_park: BTreeSet<QueueId>,
    /// The calls that wait for an offer, including the queued requests of other cells.
    pub(crate) waiting_calls: BTreeSet<QueueSortKey>,
    /// The agents who get no new chat because a waiting call needs them.
    pub(crate) kept_for_calls: BTreeMap<AgentId, KeptFor>,
    /// The calls of this cell that keep one of those agents.
    pub(crate) calls_with_kept_agent: BTreeSet<LogIndex>,
    /// Whether the state has changed since `kept_for_calls` was computed.
    pub(crate) is_kept_stale: bool,
    /// The agents whose work has changed since their holds were last compared with their calls.
    pub(crate) holds_to_check: BTreeSet<AgentId>,
}

/// Returns a conversation's entry in `CellIndexes::by_customer`.
pub(crate) fn by_customer_key(conversation: &Conversation) -> (u64, LogIndex) {
    (customer_hash(&conversation.account, &conversation.customer), conversation.id.index)
}

/// The list that a waiting conversation is indexed in.
#[derive(Debug, Clone, PartialEq, Eq)]
enum WaitList {
    Shared,
    PersonalQueue(AgentId),
    Parked,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Gauge {
    WithBot,
    Waiting,
    Offered,
    Active,
    OnHold,
    WrapUp,
    Quarantined,
}

/// All index entries of one conversation.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ConversationEntries {
    kind: WorkKind,
    account: AccountId,
    site: SiteId,
    gauge: Option<Gauge>,
    wait_list: Option<WaitList>,
    key: QueueSortKey,
    /// Whether it counts as asynchronous work. A callback does, although it keeps its position.
    is_backlog: bool,
    is_unrouted: bool,
    entered_at: CellTime,
    /// When the wait began, for a live chat that is queued or offered.
    unanswered_since: Option<CellTime>,
    pinned: Option<RoutingConfigVersion>,
    holder: Option<Holder>,
    /// Additional agents who have a simultaneous offer.
    other_holders: Vec<Holder>,
    /// The preferred agent, while the conversation has an open offer.
    offered_preferring: Option<AgentId>,
    backlog_entry: Option<BacklogEntry>,
}

/// An agent who owns a conversation or has an offer for it.
#[derive(Debug, PartialEq, Eq)]
struct Holder {
    agent: AgentId,
    /// The capacity units in use, or `None` while the conversation is on hold.
    units: Option<u32>,
    offer: Option<OfferKey>,
}

impl Holder {
    fn from_offer(offer: &Offer) -> Self {
        Self {
            agent: offer.agent.clone(),
            units: Some(offer.units),
            offer: Some(offer_key(offer.id)),
        }
    }

    /// Returns the owner or first offered agent, and any other agents with a simultaneous offer.
    fn all(phase: &Phase) -> (Option<Self>, Vec<Self>) {
        if let Phase::Offered(offered) = phase {
            let mut request = offered.to.iter().map(Self::from_offer);
            return (request.next(), request.collect());
        }
        let owner = phase.owner().map(|agent| Self {
            agent: agent.clone(),
            units: phase.capacity_users().next().map(|(_, units)| units),
            offer: None,
        });
        (owner, Vec::new())
    }
}

impl ConversationEntries {
    /// Computes the index entries of a conversation.
    pub(crate) fn from_conversation(state: &State, conversation: &Conversation) -> Self {
        let wait_list = match &conversation.phase {
            Phase::Queued(waiting) if conversation.quarantined.is_none() => {
                Some(match (&waiting.prefer, waiting.exclusivity) {
                    (Some(agent), Exclusivity::For { .. } | Exclusivity::PersonalQueue) => {
                        WaitList::PersonalQueue(agent.clone())
                    }
                    _ if is_parked(state, conversation) => WaitList::Parked,
                    _ => WaitList::Shared,
                })
            }
            _ => None,
        };
        let (holder, other_holders) = Holder::all(&conversation.phase);
        let closed = matches!(conversation.phase, Phase::Closed(_));
        let gauge = gauge(conversation);
        let is_backlog = conversation.is_behind_live_chats()
            || (conversation.is_call() && conversation.asynchronous);
        let is_unanswered = !is_backlog && matches!(gauge, Some(Gauge::Waiting | Gauge::Offered));
        Self {
            kind: WorkKind::from_conversation(state, conversation),
            account: conversation.account.clone(),
            site: conversation.site.clone(),
            gauge,
            wait_list,
            key: QueueSortKey::from_conversation(conversation),
            is_backlog,
            is_unrouted: conversation.routing.unrouted,
            entered_at: conversation.entered_at,
            unanswered_since: is_unanswered.then(|| conversation.wait_started_at()),
            pinned: if closed { None } else { Some(conversation.pinned) },
            holder,
            other_holders,
            offered_preferring: match &conversation.phase {
                Phase::Offered(offered) => offered.prefer.clone(),
                _ => None,
            },
            backlog_entry: BacklogEntry::from_conversation(conversation),
        }
    }

    fn holders(&self) -> impl Iterator<Item = &Holder> {
        self.holder.iter().chain(&self.other_holders)
    }
}

/// Returns true if matching must not see a conversation, because its queue is paused or makes no
/// offers, or because it is withheld or is a call for one agent only.
fn is_parked(state: &State, conversation: &Conversation) -> bool {
    let config = state.routing_config_at(conversation.class_config_version);
    let is_parked_by_config = config
        .and_then(|config| config.queues.get(&conversation.queue))
        .is_some_and(|queue| queue.paused || queue.distribution == Distribution::Pick);
    let record = state.queues.get(&conversation.queue);
    is_parked_by_config
        || conversation.is_withheld()
        || conversation.is_bound_to_agent()
        || record
            .is_some_and(|record| record.is_parked(QueueSortKey::from_conversation(conversation)))
}

fn gauge(conversation: &Conversation) -> Option<Gauge> {
    if conversation.quarantined.is_some() && !conversation.phase.is_over() {
        return Some(Gauge::Quarantined);
    }
    match conversation.phase {
        Phase::Bot => Some(Gauge::WithBot),
        // It has had its reply, and is kept only in case the customer writes again.
        Phase::Queued(_) if conversation.routing.answered_at.is_some() => Some(Gauge::OnHold),
        Phase::Queued(_) => Some(Gauge::Waiting),
        Phase::Offered(_) => Some(Gauge::Offered),
        Phase::Active(_) => Some(Gauge::Active),
        Phase::OnHold(_) => Some(Gauge::OnHold),
        Phase::WrapUp(_) => Some(Gauge::WrapUp),
        Phase::Closed(_) => None,
    }
}

impl Gauges {
    /// Applies `change` to each count that includes a conversation in this phase.
    fn update(&mut self, gauge: Gauge, is_asynchronous: bool, change: fn(u64) -> u64) {
        let slot = match gauge {
            Gauge::WithBot => &mut self.with_bot,
            Gauge::Waiting if is_asynchronous => &mut self.waiting_asynchronous,
            Gauge::Waiting => &mut self.waiting,
            Gauge::Offered => &mut self.offered,
            Gauge::Active => &mut self.active,
            Gauge::OnHold => &mut self.on_hold,
            Gauge::WrapUp => &mut self.wrap_up,
            Gauge::Quarantined => &mut self.quarantined,
        };
        *slot = change(*slot);
        if is_asynchronous && matches!(gauge, Gauge::Offered | Gauge::Active | Gauge::WrapUp) {
            self.busy_asynchronous = change(self.busy_asynchronous);
        }
    }

    /// Returns the sum of two sets of gauges.
    pub fn plus(&self, other: &Self) -> Self {
        Self {
            with_bot: self.with_bot + other.with_bot,
            waiting: self.waiting + other.waiting,
            waiting_asynchronous: self.waiting_asynchronous + other.waiting_asynchronous,
            offered: self.offered + other.offered,
            active: self.active + other.active,
            on_hold: self.on_hold + other.on_hold,
            wrap_up: self.wrap_up + other.wrap_up,
            quarantined: self.quarantined + other.quarantined,
            busy_asynchronous: self.busy_asynchronous + other.busy_asynchronous,
        }
    }
}

impl State {
    /// Updates the indexes after a conversation's record has changed.
    pub(crate) fn reindex_conversation(
        &mut self,
        before: Option<ConversationEntries>,
        after: Option<ConversationEntries>,
    ) {
        if before == after {
            return;
        }
        let mut touched: Vec<&AgentId> = Vec::new();
        if let Some(entries) = &before {
            self.unindex_entries(entries);
        }
        if let Some(entries) = &after {
            self.index_entries(entries);
            if entries.wait_list == Some(WaitList::Shared) {
                self.indexes.entered_lines.insert(entries.key.index);
            }
        }
        for holder in before.iter().chain(&after).flat_map(ConversationEntries::holders) {
            if holder.units.is_some() && !touched.contains(&&holder.agent) {
                touched.push(&holder.agent);
            }
        }
        for agent in touched {
            self.reindex_agent(agent);
        }
    }

    fn unindex_entries(&mut self, entries: &ConversationEntries) {
        if let Some(queue) = self.indexes.queues.get_mut(&entries.kind.queue) {
            if let (Some(gauge), Some(gauges)) =
                (entries.gauge, queue.gauges.get_mut(&entries.site))
            {
                gauges.update(gauge, entries.is_backlog, |count| count.saturating_sub(1));
            }
            queue.count_origin(entries, |count| count.saturating_sub(1));
            queue.remove_unanswered(entries);
            if entries.wait_list.is_some() {
                queue.waiting.remove(&entries.key);
                if queue.entered.remove(&(entries.entered_at, entries.key.index)) {
                    queue.entered_ms -= entries.entered_at.0;
                }
            }
        }
        if let Some(wait_list) = &entries.wait_list {
            self.indexes.by_class_config.remove(&(entries.kind.config_version, entries.key.index));
            self.indexes.waiting_calls.remove(&entries.key);
            self.indexes.unrouted.remove(&(entries.entered_at, entries.key.index));
            match wait_list {
                WaitList::Shared => {
                    let class = self.class_for(&entries.kind);
                    self.indexes.classes.leave(class, &entries.kind, &entries.key);
                }
                WaitList::PersonalQueue(agent) => self.leave_personal_queue(agent, &entries.key),
                WaitList::Parked => {}
            }
        }
        if let Some(version) = entries.pinned {
            self.indexes.pinned.remove(&(version, entries.key.index));
        }
        if let Some(backlog_entry) = &entries.backlog_entry {
            self.indexes.ended.remove(entries.key.index, backlog_entry);
        }
        if let Some(agent) = entries.offered_preferring.clone() {
            let key = (agent, entries.key.index);
            self.indexes.offered_preferring.remove(&key);
        }
        for holder in entries.holders() {
            if let Some(offer) = &holder.offer {
                self.indexes.offers.remove(offer);
            }
            if let Some(index) = self.indexes.agents.get_mut(&holder.agent) {
                index.conversations.remove(&entries.key.index);
                if let Some(units) = holder.units {
                    index.load.free(&entries.kind.channel, units, entries.key.asynchronous);
                }
            }
        }
    }

    fn index_entries(&mut self, entries: &ConversationEntries) {
        if entries.gauge.is_some() || entries.wait_list.is_some() {
            let queue = entry(&mut self.indexes.queues, &entries.kind.queue);
            if let Some(gauge) = entries.gauge {
                let gauges = entry(&mut queue.gauges, &entries.site);
                gauges.update(gauge, entries.is_backlog, |count| count + 1);
            }
            queue.count_origin(entries, |count| count + 1);
            queue.add_unanswered(entries);
            if entries.wait_list.is_some() {
                queue.waiting.insert(entries.key);
                if !entries.is_backlog
                    && queue.entered.insert((entries.entered_at, entries.key.index))
                {
                    queue.entered_ms += entries.entered_at.0;
                }
            }
        }
        if let Some(wait_list) = &entries.wait_list {
            self.indexes.by_class_config.insert((entries.kind.config_version, entries.key.index));
            if entries.is_unrouted {
                self.indexes.unrouted.insert((entries.entered_at, entries.key.index));
            }
            if entries.kind.channel.is_voice() && *wait_list != WaitList::Parked {
                self.indexes.waiting_calls.insert(entries.key);
            }
            match wait_list {
                WaitList::Shared => {
                    let class = self.class_for(&entries.kind);
                    self.indexes.classes.join(class, &entries.kind, entries.key);
                }
                WaitList::PersonalQueue(agent) => self.enter_personal_queue(agent, entries.key),
                WaitList::Parked => {}
            }
        }
        if let Some(version) = entries.pinned {
            self.indexes.pinned.insert((version, entries.key.index));
        }
        if let Some(backlog_entry) = &entries.backlog_entry {
            self.indexes.ended.insert(entries.key.index, backlog_entry);
        }
        if let Some(agent) = entries.offered_preferring.clone() {
            let key = (agent, entries.key.index);
            self.indexes.offered_preferring.insert(key);
        }
        for holder in entries.holders() {
            if let Some(offer) = holder.offer {
                self.indexes.offers.insert(offer, entries.key.index);
            }
            let index = entry(&mut self.indexes.agents, &holder.agent);
            index.conversations.insert(entries.key.index);
            if let Some(units) = holder.units {
                index.load.take(&entries.kind.channel, units, entries.key.asynchronous);
            }
        }
    }

    /// Adds a conversation to an agent's personal queue.
    pub(crate) fn enter_personal_queue(&mut self, agent: &AgentId, key: QueueSortKey) {
        let index = entry(&mut self.indexes.agents, agent);
        index.personal_queue.insert(key);
        self.indexes.holds_to_check.insert(agent.clone());
        self.indexes.personal_queues.insert(agent.clone());
        self.indexes.dirty_personal_queues.insert(agent.clone());
    }

    /// Removes a conversation from an agent's personal queue.
    pub(crate) fn leave_personal_queue(&mut self, agent: &AgentId, key: &QueueSortKey) {
        if let Some(index) = self.indexes.agents.get_mut(agent) {
            index.personal_queue.remove(key);
            self.indexes.holds_to_check.insert(agent.clone());
            if index.personal_queue.is_empty() {
                self.indexes.personal_queues.remove(agent);
            }
        }
    }

    /// Updates an agent's entries in all routing classes and indexes from their record and load.
    pub(crate) fn reindex_agent(&mut self, name: &AgentId) {
        let Some(agent) = self.agents.get(name).cloned() else {
            self.unindex_agent(name);
            return;
        };
        let mut index = self.indexes.agents.remove(name).unwrap_or_default();
        if index.no_time_queues != agent.no_time_queues {
            self.indexes.classes.set_short_on_time(name, &agent.no_time_queues);
            index.no_time_queues.clone_from(&agent.no_time_queues);
        }
        let eligible = self.refresh_profile(&agent, &mut index);
        self.count_outsourced(&agent, &mut index);
        self.refresh_agent_costs(&agent, &mut index);
        let wanted = self.memberships_of(&agent, &index, &eligible);
        let classes = &mut self.indexes.classes;
        for (class, free) in &index.class_memberships {
            let stays = match (free, wanted.get(class)) {
                (Some(free), Some(Some(now))) => free.has_same_position(now),
                (None, Some(None)) => true,
                _ => false,
            };
            if !stays {
                classes.remove_agent(*class, name, free.as_ref());
            }
        }
        for (class, free) in &wanted {
            classes.count_update(*class, self.agents.len());
            match (index.class_memberships.get(class), free) {
                (Some(None), None) => {}
                (Some(Some(before)), Some(now)) if before.has_same_position(now) => {
                    classes.update_spare_capacity(*class, before, now);
                }
                _ => classes.add_agent(*class, name, free.clone()),
            }
        }
        index.class_memberships = wanted;
        self.indexes.holds_to_check.insert(name.clone());
        self.update_staffing(&agent, &mut index.staffing_entry);
        if self.is_absent_for_any(&index.reservations) {
            self.indexes.absent_agents.insert(name.clone())
        } else {
            self.indexes.absent_agents.remove(name)
        };
        if !index.personal_queue.is_empty() {
            self.indexes.dirty_personal_queues.insert(name.clone());
        }
        self.indexes.agents.insert(name.clone(), index);
    }

    /// Reindexes an agent under a new routing configuration, which can change their queues without
    /// changing their profile.
    pub(crate) fn reclassify_agent(&mut self, name: &AgentId) {
        if let Some(index) = self.indexes.agents.get_mut(name) {
            index.profile = None;
        }
        self.reindex_agent(name);
    }

    /// Returns the routing classes that a signed-in agent is eligible for. All classes are examined
    /// only after a sign-in, or a change of the profile or the routing configuration.
    fn refresh_profile(&self, agent: &Agent, index: &mut AgentIndex) -> Vec<ClassId> {
        if agent.session.is_none() {
            index.profile = None;
            return Vec::new();
        }
        if index.profile.as_ref().is_some_and(|profile| Arc::ptr_eq(profile, &agent.profile)) {
            return index.class_memberships.keys().copied().collect();
        }
        index.profile = Some(agent.profile.clone());
        index.costs_generation = None;
        index.staffing_entry.invalidate();
        let classes = self.indexes.classes.iter();
        let eligible = classes.filter(|(_, class)| self.belongs_to_class(agent, &class.key));
        eligible.map(|(id, _)| id).collect()
    }

    /// Adds the signed-in, eligible agents to a new routing class.
    pub(crate) fn populate_class(&mut self, id: ClassId) {
        let Some(key) = self.indexes.classes.get(id).map(|class| class.key.clone()) else {
            return;
        };
        let agents = Arc::clone(&self.agents);
        for agent in agents.values() {
            if agent.session.is_none() || !self.belongs_to_class(agent, &key) {
                continue;
            }
            let Some(index) = self.indexes.agents.get(&agent.name) else {
                continue;
            };
            let spare = own_spare_capacity(self, agent, &index.load, &key.channel);
            let free = availability(&key, agent, index, spare);
            self.indexes.classes.add_agent(id, &agent.name, free.clone());
            entry(&mut self.indexes.agents, &agent.name).class_memberships.insert(id, free);
        }
    }

    fn unindex_agent(&mut self, name: &AgentId) {
        let mut index = self.indexes.agents.remove(name).unwrap_or_default();
        self.remove_outsourced_usage(&mut index);
        for (class, free) in std::mem::take(&mut index.class_memberships) {
            self.indexes.classes.remove_agent(class, name, free.as_ref());
        }
        self.indexes.staffing.remove(&std::mem::take(&mut index.staffing_entry));
        self.indexes.absent_agents.remove(name);
        self.indexes.classes.set_short_on_time(name, &[]);
        index.no_time_queues.clear();
        index.profile = None;
        if index.is_idle() {
            self.indexes.personal_queues.remove(name);
            self.indexes.dirty_personal_queues.remove(name);
        } else {
            // A remote agent may have work here before this cell has a routing configuration that
            // lists them.
            self.indexes.agents.insert(name.clone(), index);
        }
    }

    /// Computes an agent's availability in each of the `eligible` routing classes.
    fn memberships_of(
        &self,
        agent: &Agent,
        index: &AgentIndex,
        eligible: &[ClassId],
    ) -> BTreeMap<ClassId, Option<AvailableAgent>> {
        let mut memberships = BTreeMap::new();
        let mut channels: Vec<(&ChannelId, u32)> = Vec::new();
        for id in eligible {
            let Some(class) = self.indexes.classes.get(*id) else {
                continue;
            };
            let channel = &class.key.channel;
            let spare = match channels.iter().find(|(name, _)| *name == channel) {
                Some((_, spare)) => *spare,
                None => {
                    let spare = own_spare_capacity(self, agent, &index.load, channel);
                    channels.push((channel, spare));
                    spare
                }
            };
            memberships.insert(*id, availability(&class.key, agent, index, spare));
        }
        memberships
    }

    /// Rebuilds all indexes from the stored state.
    pub(crate) fn rebuild(&mut self) {
        self.indexes = CellIndexes::default();
        let agents: Vec<Arc<Agent>> = self.agents.values().cloned().collect();
        for agent in &agents {
            let mut index = AgentIndex::default();
            for wrap_up in &agent.wrap_ups {
                index.load.take(&wrap_up.channel, wrap_up.units, false);
            }
            self.indexes.agents.insert(agent.name.clone(), index);
            if let Some(at) = agent.deadline {
                self.indexes.agent_deadlines.insert((at, agent.name.clone()));
            }
        }
        let conversations: Vec<Arc<Conversation>> = self.conversations().cloned().collect();
        for conversation in &conversations {
            if let Some(at) = conversation.deadline {
                self.indexes.deadlines.insert((at, conversation.id.index));
            }
            self.indexes.by_customer.insert(by_customer_key(conversation));
            let entries = ConversationEntries::from_conversation(self, conversation);
            self.index_entries(&entries);
        }
        let customers: Vec<_> = self.customers.iter().map(|(at, _)| at.clone()).collect();
        for at in customers {
            self.schedule_customer_eviction(at);
        }
        self.rebuild_cross_cell_indexes();
        for agent in &agents {
            self.reindex_agent(&agent.name);
        }
        self.refresh_contracts();
        let overridden =
            self.queues.values().filter(|record| record.parked_from != record.target_parked_from());
        self.indexes.queues_to_park = overridden.map(|record| record.name.clone()).collect();
        self.indexes.is_kept_stale = true;
        self.refresh_kept_agents();
    }
}

/// Returns an agent's entry among the available agents of a class, or `None` if the agent is busy.
///
/// An agent outside the allowed sites is never available for the class, but stays listed so that
/// the exclusion can be explained.
fn availability(
    class: &ClassKey,
    agent: &Agent,
    index: &AgentIndex,
    spare_capacity: u32,
) -> Option<AvailableAgent> {
    let profile = &agent.profile;
    let is_available = spare_capacity > 0 && class.residency.allows(&profile.site);
    is_available.then(|| AvailableAgent {
        key: AgentRank::new(class, agent, &index.load),
        spare_capacity,
        contract: (profile.pool == Pool::Outsourcer).then(|| profile.site.clone()),
        costs: index.costs.clone(),
    })
}

/// Returns the value for a key, inserting a default if it is missing. Clones the key only when
/// inserting.
fn entry<'a, K: Ord + Clone, V: Default>(map: &'a mut BTreeMap<K, V>, key: &K) -> &'a mut V {
    if !map.contains_key(key) {
        map.insert(key.clone(), V::default());
    }
    map.get_mut(key).expect("the key was just inserted if it was missing")
}
