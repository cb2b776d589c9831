//! Read-only queries for cross-cell routing: which waiting conversations a remote agent could
//! serve, and how much idle capacity this cell has.
//!
//! Conversations are returned in service order. The `router` crate chooses the target cell. See
//! `cross_cell` for the request protocol.

use super::agent::Agent;
use super::capacity::{may_serve, room};
use super::classes::{Class, ClassId};
use super::conversation::{Conversation, Held, Phase};
use super::derived::LineKey;
use super::staff::There;
use super::state::State;
use crate::ids::{AgentId, CellTime, ChannelId, ConversationId, LogIndex, OfferId, QueueId};
use crate::plan::{Residency, Urgency};

/// Maximum number of queue positions that one search scans. A search may have to skip conversations
/// that wait for a specific agent or already have a pending request.
const LOOKED_MAX: usize = 1_024;

/// A kind of work: the queue, channel, number of overflow steps and residency restriction.
pub type KindOfWork<'s> = (&'s QueueId, &'s ChannelId, u8, &'s Residency);

/// A waiting conversation and its queue sort key.
pub type Waits<'s> = (LineKey, &'s Conversation);

/// The load that a cell reports to other cells for one kind of work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Room {
    /// How many more conversations the cell's agents could take now.
    pub idle: u32,
    /// The number of conversations waiting in the queue in this cell.
    pub waiting: u32,
    /// The fewest overflow steps at which an eligible agent is signed in, or `None` if there is no
    /// such agent.
    pub staffed_from: Option<u8>,
    /// The fewest overflow steps at which an eligible agent is ready, even if busy, or `None` if
    /// there is no such agent.
    pub served_from: Option<u8>,
    /// The priority of the conversation at the head of the queue, or `None` if the queue is empty.
    pub urgency: Option<Urgency>,
    /// The wait of the conversation at the head of the queue, including its boost, in milliseconds.
    /// 0 if the queue is empty.
    pub waited_ms: u64,
    /// The routing cost of the cheapest idle agent, in milliseconds of waiting. `None` if all
    /// agents have the cost that the queue sets for their site.
    pub cost_ms: Option<u64>,
}

impl State {
    /// Returns the load to report to other cells for a kind of work.
    pub fn room_for(&self, kind: KindOfWork<'_>, now: CellTime) -> Room {
        let (queue, _, _, residency) = kind;
        let (head, idle) = (self.head(queue), self.idle_for(kind));
        Room {
            idle,
            waiting: u32::try_from(self.waiting(queue)).unwrap_or(u32::MAX),
            staffed_from: self.staffed_from(queue, residency),
            served_from: self.served_from(queue, residency),
            urgency: head.map(|head| head.urgency),
            waited_ms: head.map_or(0, |head| head.waited_ms(now)),
            cost_ms: self.least_cost_ms(kind).filter(|_| idle > 0),
        }
    }

    /// Returns a conversation's wait, including its boost, in milliseconds.
    pub fn waited_ms(&self, conversation: &Conversation, now: CellTime) -> u64 {
        LineKey::of(conversation).waited_ms(now)
    }

    /// Returns the sort key of the first conversation in a queue that is not waiting for a specific
    /// agent.
    pub fn head(&self, queue: &QueueId) -> Option<LineKey> {
        let index = self.derived.queues.get(queue);
        let line = index.into_iter().flat_map(|index| &index.line);
        let mut line = line.take(LOOKED_MAX);
        let head = line.find(|key| {
            let found = self.conversations.get(&key.index);
            found.is_some_and(|found| found.kept_for().is_none())
        });
        head.copied()
    }

    /// Returns the waiting conversations for which a remote agent may be requested, grouped by kind
    /// of work and in service order.
    ///
    /// Grouping keeps an unstaffed kind of work from blocking the others. Returns nothing while
    /// local matching is still in progress, because it may find a local agent.
    pub fn claimable(
        &self,
    ) -> impl Iterator<Item = (KindOfWork<'_>, impl Iterator<Item = Waits<'_>>)> {
        let classes = self.derived.classes.iter();
        let classes = classes.filter(move |_| !self.meta.more_due);
        classes.flat_map(move |(_, class)| {
            let kinds = class.kinds.iter();
            kinds.map(move |((queue, widened), line)| {
                let waiting = line.iter().take(LOOKED_MAX).filter_map(move |key| {
                    let found = self.conversations.get(&key.index)?;
                    let for_anybody = found.kept_for().is_none() && self.may_claim(found);
                    for_anybody.then_some((*key, &**found))
                });
                (
                    (queue, &class.key.channel, *widened, &class.key.residency),
                    waiting,
                )
            })
        })
    }

    /// Returns up to `limit` conversations that wait for a specific agent who is not signed in here
    /// and have no pending request, each with that agent.
    ///
    /// The agent may be signed in to another cell. Only the head of each personal queue is
    /// returned, so that later conversations cannot overtake it.
    pub fn claimable_by_name(&self, limit: usize) -> Vec<(ConversationId, AgentId)> {
        let kept = self.derived.own_lines.iter().filter(|name| {
            let agent = self.agents.get(*name);
            agent.is_none_or(|agent| agent.session.is_none())
        });
        let kept = kept.filter_map(|name| Some((name, self.derived.agents.get(name)?)));
        let heads = kept.filter_map(|(name, index)| {
            let mut line = index.own_line.iter();
            let first = line.find_map(|key| {
                let conversation = self.conversations.get(&key.index)?;
                let waits = self.is_claimable(conversation, Some(name));
                waits.then_some(conversation.id)
            })?;
            (!self.is_claimed(first.index)).then(|| (first, name.clone()))
        });
        heads.take(limit).collect()
    }

    /// Returns how many more conversations of a queue and channel this cell's agents could take
    /// now, at the given overflow step and with no residency restriction.
    pub fn idle_slots(&self, queue: &QueueId, channel: &ChannelId, widened: u8) -> u32 {
        self.idle_for((queue, channel, widened, Residency::ANYWHERE))
    }

    fn idle_for(&self, kind: KindOfWork<'_>) -> u32 {
        let (queue, ..) = kind;
        if !self.gives_work(queue) {
            return 0;
        }
        let Some((id, class)) = self.known_class(kind) else {
            return self.within_contracts(self.rooms(kind));
        };
        self.room_in(id, class, queue)
    }

    /// Returns true if any local agent could take another conversation of a queue and channel at
    /// the given overflow step.
    pub fn is_idle_for(&self, queue: &QueueId, channel: &ChannelId, widened: u8) -> bool {
        let kind = (queue, channel, widened, Residency::ANYWHERE);
        let is_idle = || match self.known_class(kind) {
            Some((_, class)) => {
                let mut free = self.derived.classes.free_for(class, queue);
                free.next().is_some()
            }
            None => self.rooms(kind).any(|(_, room)| room > 0),
        };
        self.gives_work(queue) && is_idle()
    }

    /// Returns true if idle capacity for a queue can be reported reliably: the queue is in the
    /// routing configuration and no matching is in progress.
    fn gives_work(&self, queue: &QueueId) -> bool {
        let plan = self.plan().filter(|_| !self.meta.more_due);
        plan.is_some_and(|plan| plan.queues.contains_key(queue))
    }

    /// Returns each eligible agent's spare capacity for a kind of work by scanning all agents. Used
    /// when the work has no routing class yet.
    pub(crate) fn rooms<'s>(
        &'s self,
        kind: KindOfWork<'s>,
    ) -> impl Iterator<Item = (&'s Agent, u32)> + 's {
        let (queue, channel, widened, residency) = kind;
        let rules = self.plan().and_then(|plan| plan.queues.get(queue));
        let work = (queue, widened, residency);
        let rules = rules.filter(|_| self.is_anybody_there(work, There::Serves, &[]));
        rules.into_iter().flat_map(move |rules| {
            let requires = rules.requires_at(widened.into());
            let able = self.agents.values().filter(move |agent| {
                residency.allows(&agent.profile.site) && may_serve(agent, queue, requires)
            });
            able.map(move |agent| {
                let room = room(self, agent, &self.load_of(&agent.name), channel);
                (&**agent, room)
            })
        })
    }

    /// Returns the routing class for a kind of work under the active routing configuration, if one
    /// exists.
    pub(crate) fn known_class(&self, kind: KindOfWork<'_>) -> Option<(ClassId, &Class)> {
        let classes = &self.derived.classes;
        let id = classes.find(self.meta.plan, kind, None)?;
        Some((id, classes.get(id)?))
    }

    /// Returns the pending remote agent requests that could be redirected to another cell, with
    /// their start times.
    ///
    /// Requests for conversations in a personal queue are omitted, because they would only be sent
    /// to the same agent again.
    pub fn claims_asked(&self) -> impl Iterator<Item = (OfferId, CellTime)> {
        let asked = self.derived.asked.iter();
        let others = asked.filter(|(index, _)| !self.waits_in_own_line(**index));
        others.filter_map(|(_, offer)| Some((*offer, self.across.claim(*offer)?.since)))
    }

    /// Returns true if a transfer or assignment put a conversation in an agent's personal queue,
    /// where it waits until that agent is available.
    pub fn waits_in_own_line(&self, index: LogIndex) -> bool {
        let found = self.conversations.get(&index);
        found.is_some_and(
            |found| matches!(&found.phase, Phase::Queued(waiting) if waiting.held == Held::OwnLine),
        )
    }
}
