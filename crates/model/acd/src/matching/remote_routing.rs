//! Read-only queries for cross-cell routing: which waiting conversations a remote agent could
//! serve, and how much idle capacity this cell has.
//!
//! Conversations are returned in service order. `router` chooses the target cell. See
//! `cross_cell` for the request protocol.

use std::collections::BTreeSet;

use types::ids::{AgentId, CellTime, ChannelId, ConversationId, LogIndex, QueueId};
use types::routing_config::{Residency, StickyCondition};

use super::is_skipped;
use super::routing_classes::{ClassId, ClassKey, RoutingClass};
use super::routing_decisions::{RankedCandidate, RoutingMethod};
use crate::agent::Agent;
use crate::agent::capacity::{AgentRank, is_eligible, spare_capacity};
use crate::conversation::{Conversation, Exclusivity, Phase};
use crate::state::State;
use crate::state::indexes::QueueSortKey;

/// Maximum number of queue positions that one search scans. A search may have to skip conversations
/// that wait for a specific agent or already have a pending request.
const SCAN_MAX: usize = 1_024;
/// Maximum number of free agents that a cell reports for one kind of work. That is more than take work
/// between two reports.
pub const FREE_AGENTS_MAX: usize = 32;
/// Maximum number of waiting conversations that a cell reports for one kind of work, and of recent
/// reservations for each other cell.
pub const CONTENDERS_MAX: usize = FREE_AGENTS_MAX;
/// How long a reservation is reported, in milliseconds. By then, its own cell reports it as served.
const JUST_RESERVED_MS: u64 = 2_000;

/// A kind of work: the queue, channel, number of overflow steps and residency restriction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KindOfWork<'s> {
    /// The queue in which the work waits.
    pub queue: &'s QueueId,
    /// The channel on which it arrived.
    pub channel: &'s ChannelId,
    /// The number of overflow steps that relax the queue's requirements.
    pub overflow_steps: u8,
    /// The sites that may serve it.
    pub residency: &'s Residency,
}

/// A waiting conversation and its queue sort key.
pub type WaitingConversation<'s> = (QueueSortKey, &'s Conversation);

/// An agent who could take a conversation now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FreeAgent {
    /// The values by which the queue's strategy ranks the agent.
    pub rank: RankedCandidate,
    /// How many more such conversations the agent could take.
    pub spare: u32,
    /// The agent's total capacity in units.
    pub capacity: u32,
}

/// The load that a cell reports to other cells for one kind of work.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CellLoad {
    /// How many more conversations the cell's agents could take now.
    pub idle: u32,
    /// The number of live chats waiting in the queue in this cell.
    pub waiting: u32,
    /// The fewest overflow steps (relaxations of the queue's requirements) at which an eligible
    /// agent is signed in, or `None` if there is no such agent.
    pub staffed_from: Option<u8>,
    /// True if the work is a call, and an agent could be kept free for it.
    pub can_keep_agent: bool,
    /// The lowest configured penalty (routing cost) for giving another cell's conversation to an
    /// idle agent here, in milliseconds of waiting. `None` if all agents have the cost that the
    /// queue sets for their site.
    pub cost_ms: Option<u64>,
    /// The best free agents among those with that cost, in offer order.
    pub free: Vec<FreeAgent>,
    /// The [pooled keys](Conversation::pooled_key) of the cell's first conversations that wait for the
    /// same agents.
    pub contenders: Vec<QueueSortKey>,
    /// The other cells' conversations for which an agent has just been reserved, and which those cells
    /// may still report as contenders.
    pub just_reserved: Vec<ConversationId>,
    /// The number of eligible agents who are signed in but not ready.
    pub agents_not_ready: u32,
}

impl Conversation {
    /// Returns the queue position with its rank in Unix milliseconds, so that all cells sort the
    /// conversations of all cells alike.
    pub fn pooled_key(&self) -> QueueSortKey {
        let key = QueueSortKey::from_conversation(self);
        let since_created_ms = key.rank.saturating_sub_unsigned(self.created_at.0);
        QueueSortKey { rank: since_created_ms.saturating_add_unsigned(self.created_wall_ms), ..key }
    }
}

impl State {
    /// Returns the load to report to other cells for a kind of work.
    pub fn cell_load_for(&self, kind: KindOfWork<'_>, now: CellTime) -> CellLoad {
        let KindOfWork { queue, residency, .. } = kind;
        let idle = self.idle_for(kind);
        let cost_ms = self.least_cost_ms(kind).filter(|_| idle > 0);
        CellLoad {
            idle,
            waiting: u32::try_from(self.waiting(queue)).unwrap_or(u32::MAX),
            staffed_from: self.staffed_from(queue, residency),
            can_keep_agent: self.can_keep_agent(kind),
            cost_ms,
            free: if idle > 0 { self.free_agents(kind, cost_ms, now) } else { Vec::new() },
            contenders: self.contenders(kind),
            just_reserved: self.just_reserved(kind.channel, now),
            agents_not_ready: self.agents_not_ready(queue, kind.overflow_steps, residency),
        }
    }

    /// Returns the load for this cell's own conversations, for which no agent has a cost.
    pub fn own_load_for(&self, kind: KindOfWork<'_>, now: CellTime) -> CellLoad {
        let free = self.free_agents(kind, None, now);
        let just_reserved = self.just_reserved(kind.channel, now);
        CellLoad { idle: self.idle_for(kind), free, just_reserved, ..CellLoad::default() }
    }

    /// Returns the first conversations that would take any free agent for a kind of work, at any site.
    fn contenders(&self, kind: KindOfWork<'_>) -> Vec<QueueSortKey> {
        let line = self.existing_class(kind).into_iter().flat_map(|(_, class)| &class.waiting);
        let own = line.take(SCAN_MAX).filter_map(|key| self.conversations.get(&key.index));
        let take_anyone = own.filter(|found| {
            found.skipped_agents.is_empty()
                && self.rules(found).is_some_and(|rules| !rules.has_costs())
        });
        take_anyone.take(CONTENDERS_MAX).map(|found| found.pooled_key()).collect()
    }

    fn just_reserved(&self, channel: &ChannelId, now: CellTime) -> Vec<ConversationId> {
        let cells = self.cross_cell.reservations.values();
        let latest = cells.flat_map(|of_cell| of_cell.live.values().rev().take(CONTENDERS_MAX));
        let recent = latest
            .filter(|slot| slot.channel == *channel && now.since_ms(slot.since) < JUST_RESERVED_MS);
        recent.map(|slot| slot.conversation).collect()
    }

    /// Returns the first [`FREE_AGENTS_MAX`] agents in offer order who cost at most `max_cost_ms`.
    fn free_agents(
        &self,
        kind: KindOfWork<'_>,
        max_cost_ms: Option<u64>,
        now: CellTime,
    ) -> Vec<FreeAgent> {
        let Some(rules) = self.routing_config().and_then(|config| config.queues.get(kind.queue))
        else {
            return Vec::new();
        };
        let describe = |rank: &AgentRank| {
            let agent = self.agents.get(&rank.agent)?;
            let load = &self.indexes.agents.get(&rank.agent)?.load;
            max_cost_ms.is_none_or(|ms| rules.cost_ms(&agent.profile) <= ms).then(|| FreeAgent {
                rank: rank.to_candidate(rules.strategy, agent, kind.queue, now),
                spare: spare_capacity(self, agent, load, kind.channel),
                capacity: agent.profile.capacity,
            })
        };
        if let Some((_, class)) = self.existing_class(kind) {
            let ranks = self.indexes.classes.ranked_for(class, kind.queue);
            return ranks.filter_map(describe).take(FREE_AGENTS_MAX).collect();
        }
        let class = ClassKey::for_queue(kind.queue, rules, kind.channel, kind.overflow_steps);
        let free = self.spare_capacities(kind).filter(|(_, spare)| *spare > 0);
        let mut ranks = Vec::from_iter(free.map(|(agent, _)| {
            let rank = AgentRank::new(&class, agent, &self.load_of(&agent.name));
            (agent.no_time_queues.contains(kind.queue), rank)
        }));
        ranks.sort_unstable();
        ranks.iter().filter_map(|(_, rank)| describe(rank)).take(FREE_AGENTS_MAX).collect()
    }

    /// Returns a conversation's wait, including any head start (boost) credited to it, in
    /// milliseconds.
    pub fn waited_ms(&self, conversation: &Conversation, now: CellTime) -> u64 {
        QueueSortKey::from_conversation(conversation).waited_ms(now)
    }

    /// Returns the conversations that wait for any agent, grouped by kind of work and in service order.
    ///
    /// Grouping keeps an unstaffed kind of work from blocking the others. Returns nothing while
    /// local matching is still in progress, because it may find a local agent.
    pub fn remote_candidates(
        &self,
    ) -> impl Iterator<Item = (KindOfWork<'_>, impl Iterator<Item = WaitingConversation<'_>>)> {
        let classes = self.indexes.classes.with_waiting();
        let classes = classes.filter(move |_| !self.meta.more_due);
        classes.flat_map(move |(_, class)| {
            let kinds = class.kinds.iter();
            kinds.map(move |((queue, overflow_steps), line)| {
                let waiting = line.iter().take(SCAN_MAX).filter_map(move |key| {
                    let found = self.conversations.get(&key.index)?;
                    self.needs_agent(found, None).then_some((*key, &**found))
                });
                let kind = KindOfWork {
                    queue,
                    channel: &class.key.channel,
                    overflow_steps: *overflow_steps,
                    residency: &class.key.residency,
                };
                (kind, waiting)
            })
        })
    }

    /// Returns up to `limit` conversations that wait for a specific agent who is not signed in here
    /// and have no pending request, each with that agent.
    ///
    /// The agent may be signed in to another cell. Only the head of each personal queue is
    /// returned, so that later conversations cannot overtake it. A take-over goes first, because
    /// the head may be waiting for the agent to become ready. An assignee's work has one head for
    /// each queue and channel, because what they cannot take would block the rest without limit.
    pub fn remote_candidates_by_agent(&self, limit: usize) -> Vec<(ConversationId, AgentId)> {
        let kept = self.indexes.personal_queues.iter().filter(|name| {
            let agent = self.agents.get(*name);
            agent.is_none_or(|agent| agent.session.is_none())
        });
        let kept = kept.filter_map(|name| Some((name, self.indexes.agents.get(name)?)));
        let heads = kept.filter_map(|(name, index)| {
            let line = index.personal_queue.iter();
            let line = line.filter_map(|key| self.conversations.get(&key.index));
            let line =
                line.filter(|found| !(found.waits_for_assignee() && is_skipped(found, name)));
            let line = line.filter(|found| self.needs_agent(found, Some(name)));
            let mut kinds = BTreeSet::new();
            let mut line = line.take(SCAN_MAX).filter(|&found| {
                !found.waits_for_assignee()
                    || (kinds.insert((&found.queue, &found.channel))
                        && !self.has_pending_request(found.id.index))
            });
            let head = line.next()?;
            let take_over = line.find(|found| found.pending_take_over().is_some());
            let first = take_over.unwrap_or(head).id;
            (!self.has_pending_request(first.index)).then(|| (first, name.clone()))
        });
        heads.take(limit).collect()
    }

    /// Returns how many more conversations of a queue and channel this cell's agents could take
    /// now, at the given overflow step and with no residency restriction.
    pub fn idle_slots(&self, queue: &QueueId, channel: &ChannelId, overflow_steps: u8) -> u32 {
        self.idle_for(KindOfWork { queue, channel, overflow_steps, residency: Residency::ANYWHERE })
    }

    fn idle_for(&self, kind: KindOfWork<'_>) -> u32 {
        let queue = kind.queue;
        if !self.can_report_idle_capacity(queue) {
            return 0;
        }
        let Some((_, class)) = self.existing_class(kind) else {
            return self.sum_within_contracts(self.spare_capacities(kind));
        };
        self.class_spare_capacity(class)
    }

    /// Returns true if any local agent could take another conversation of a queue and channel at
    /// the given overflow step.
    pub fn is_idle_for(&self, queue: &QueueId, channel: &ChannelId, overflow_steps: u8) -> bool {
        let kind = KindOfWork { queue, channel, overflow_steps, residency: Residency::ANYWHERE };
        let is_idle = || match self.existing_class(kind) {
            Some((_, class)) => {
                let mut free = self.indexes.classes.available_for(class, queue);
                free.next().is_some()
            }
            None => self.spare_capacities(kind).any(|(_, spare)| spare > 0),
        };
        self.can_report_idle_capacity(queue) && is_idle()
    }

    /// Returns true if idle capacity for a queue can be reported reliably: the queue is in the
    /// routing configuration and no matching is in progress.
    fn can_report_idle_capacity(&self, queue: &QueueId) -> bool {
        let config = self.routing_config().filter(|_| !self.meta.more_due);
        config.is_some_and(|config| config.queues.contains_key(queue))
    }

    /// Returns each eligible agent's spare capacity for a kind of work by scanning all agents. Used
    /// when the available agents for such work are not indexed in a routing class yet.
    pub(crate) fn spare_capacities<'s>(
        &'s self,
        kind: KindOfWork<'s>,
    ) -> impl Iterator<Item = (&'s Agent, u32)> + 's {
        let KindOfWork { queue, channel, overflow_steps, residency } = kind;
        let rules = self.routing_config().and_then(|config| config.queues.get(queue));
        let rules = rules.filter(|_| self.has_ready_agent(queue, overflow_steps, residency));
        rules.into_iter().flat_map(move |rules| {
            let requires = rules.requirements_at(overflow_steps.into());
            let eligible = self.agents.values().filter(move |agent| {
                residency.allows(&agent.profile.site)
                    && is_eligible(agent, requires)
                    && self.is_member(&agent.name, queue)
            });
            eligible.map(move |agent| {
                let spare = spare_capacity(self, agent, &self.load_of(&agent.name), channel);
                (&**agent, spare)
            })
        })
    }

    /// Returns the routing class (the shared waiting list and set of available agents) for a kind
    /// of work under the active routing configuration, if one exists.
    pub(crate) fn existing_class(&self, kind: KindOfWork<'_>) -> Option<(ClassId, &RoutingClass)> {
        let classes = &self.indexes.classes;
        let id = classes.find(self.meta.config_version, kind, None)?;
        Some((id, classes.get(id)?))
    }

    /// Returns true if a conversation that waits for one agent of another cell does so in that cell's
    /// queue while the agent is busy.
    pub fn waits_for_busy_agent(&self, index: LogIndex) -> bool {
        let found = self.conversations.get(&index);
        found.is_some_and(|found| self.waits_for_agent_if(found) != StickyCondition::Free)
    }

    /// Returns the condition under which a conversation goes on waiting for its one agent. Only the
    /// agent's cell can test it.
    pub(crate) fn waits_for_agent_if(&self, conversation: &Conversation) -> StickyCondition {
        let Phase::Queued(waiting) = &conversation.phase else {
            return StickyCondition::Free;
        };
        let since = match waiting.exclusivity {
            Exclusivity::PersonalQueue => return StickyCondition::LoggedIn,
            Exclusivity::For { since, .. } if !self.has_format_10_rules() => since,
            _ => return StickyCondition::Free,
        };

        // A pick, or a transfer that should not wait, only allows for the time to ask the cell.
        let latest = conversation.routing_decisions.last();
        if latest.is_some_and(|it| it.method == RoutingMethod::ToPersonalQueue && it.at == since) {
            return StickyCondition::Free;
        }

        let is_assignee = conversation.routing.assignee.agent() == waiting.prefer.as_ref();
        let is_regular = !conversation.answered && conversation.last_agent == waiting.prefer;
        match self.rules(conversation).and_then(|rules| rules.sticky.as_ref()) {
            _ if is_assignee => StickyCondition::LoggedIn,
            Some(sticky) if is_regular && sticky.wait_ms == 0 => StickyCondition::Free,
            Some(sticky) if is_regular => sticky.only_if,
            _ => StickyCondition::Ready,
        }
    }

    /// Returns true if a transfer or assignment put a conversation in an agent's personal queue,
    /// where it waits until that agent is available.
    pub fn waits_in_personal_queue(&self, index: LogIndex) -> bool {
        let found = self.conversations.get(&index);
        found.is_some_and(
            |found| matches!(&found.phase, Phase::Queued(waiting) if waiting.exclusivity == Exclusivity::PersonalQueue),
        )
    }
}
