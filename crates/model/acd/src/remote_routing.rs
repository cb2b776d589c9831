//! Read-only queries for cross-cell routing: which waiting conversations a remote agent could
//! serve, and how much idle capacity this cell has.
//!
//! Conversations are returned in service order. The `router` crate chooses the target cell. See
//! `cross_cell` for the request protocol.

use std::collections::BTreeSet;

use super::agent::Agent;
use super::capacity::{may_serve, spare_capacity};
use super::conversation::{Conversation, Exclusivity, Phase};
use super::indexes::{QueueIndex, QueueSortKey};
use super::matching::is_skipped;
use super::routing_classes::{ClassId, RoutingClass};
use super::staffing_index::DutyLevel;
use super::state::State;
use types::ids::{AgentId, CellTime, ChannelId, ConversationId, LogIndex, OfferId, QueueId};
use types::routing_config::{Priority, Residency};

/// Maximum number of queue positions that one search scans. A search may have to skip conversations
/// that wait for a specific agent or already have a pending request.
const SCAN_MAX: usize = 1_024;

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

/// The load that a cell reports to other cells for one kind of work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CellLoad {
    /// How many more conversations the cell's agents could take now.
    pub idle: u32,
    /// The number of live chats waiting in the queue in this cell.
    pub waiting: u32,
    /// The fewest overflow steps (relaxations of the queue's requirements) at which an eligible
    /// agent is signed in, or `None` if there is no such agent.
    pub staffed_from: Option<u8>,
    /// The fewest overflow steps (relaxations of the queue's requirements) at which an eligible
    /// agent is ready, even if busy, or `None` if there is no such agent.
    pub served_from: Option<u8>,
    /// The priority of the live chat at the head of the queue, or `None` if none waits.
    pub priority: Option<Priority>,
    /// The wait of the conversation at the head of the queue, including any head start (boost)
    /// credited to it, in milliseconds. 0 if the queue is empty.
    pub waited_ms: u64,
    /// The lowest configured penalty (routing cost) for giving another cell's conversation to an
    /// idle agent here, in milliseconds of waiting. `None` if all agents have the cost that the
    /// queue sets for their site.
    pub cost_ms: Option<u64>,
}

impl State {
    /// Returns the load to report to other cells for a kind of work.
    pub fn cell_load_for(&self, kind: KindOfWork<'_>, now: CellTime) -> CellLoad {
        let KindOfWork { queue, residency, .. } = kind;
        let (head, idle) = (self.queue_head(queue), self.idle_for(kind));
        CellLoad {
            idle,
            waiting: u32::try_from(self.waiting(queue)).unwrap_or(u32::MAX),
            staffed_from: self.staffed_from(queue, residency),
            served_from: self.served_from(queue, residency),
            priority: head.map(|head| head.priority),
            waited_ms: head.map_or(0, |head| head.waited_ms(now)),
            cost_ms: self.least_cost_ms(kind).filter(|_| idle > 0),
        }
    }

    /// Returns a conversation's wait, including any head start (boost) credited to it, in
    /// milliseconds.
    pub fn waited_ms(&self, conversation: &Conversation, now: CellTime) -> u64 {
        QueueSortKey::from_conversation(conversation).waited_ms(now)
    }

    /// Returns the sort key of the first live chat in a queue that is not waiting for a specific
    /// agent.
    pub fn queue_head(&self, queue: &QueueId) -> Option<QueueSortKey> {
        let index = self.indexes.queues.get(queue);
        let line = index.into_iter().flat_map(QueueIndex::live);
        let mut line = line.take(SCAN_MAX);
        let head = line.find(|key| {
            let found = self.conversations.get(&key.index);
            found.is_some_and(|found| found.exclusive_agent().is_none())
        });
        head.copied()
    }

    /// Returns the waiting conversations for which a remote agent may be requested, grouped by kind
    /// of work and in service order.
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
                    let for_any_agent =
                        found.exclusive_agent().is_none() && self.may_request_remote_agent(found);
                    for_any_agent.then_some((*key, &**found))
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
        let Some((id, class)) = self.existing_class(kind) else {
            return self.sum_within_contracts(self.spare_capacities(kind));
        };
        self.class_spare_capacity(id, class, queue)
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
        let rules = rules.filter(|_| {
            self.has_agent_on_duty(queue, overflow_steps, residency, DutyLevel::Ready, &[])
        });
        rules.into_iter().flat_map(move |rules| {
            let requires = rules.requirements_at(overflow_steps.into());
            let eligible = self.agents.values().filter(move |agent| {
                residency.allows(&agent.profile.site)
                    && may_serve(agent, queue, requires)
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

    /// Returns the pending remote agent requests that could be redirected to another cell, with
    /// their start times.
    ///
    /// Requests for conversations in a personal queue are omitted, because they would only be sent
    /// to the same agent again.
    pub fn redirectable_requests(&self) -> impl Iterator<Item = (OfferId, CellTime)> {
        let pending = self.indexes.pending_requests.iter();
        let others = pending.filter(|(index, _)| !self.waits_in_personal_queue(**index));
        others
            .filter_map(|(_, offer)| Some((*offer, self.cross_cell.remote_request(*offer)?.since)))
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
