//! Keeps agents free of new chats while calls wait for them.
//!
//! A call needs an agent without live work, which a busy chat agent never becomes by chance. Each
//! waiting call therefore keeps one agent, who gets no new chat until the call is served.
//!
//! Invariant: between entries, the kept agents are a function of the stored state. `capacity` applies
//! them to every path that gives out work, including the requests of other cells.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use types::ids::{AgentId, ChannelId, LogIndex, QueueId};
use types::routing_config::Priority;

use super::is_skipped;
use super::remote_routing::KindOfWork;
use super::routing_classes::{ClassId, RoutingClass, WorkKind};
use crate::agent::Agent;
use crate::agent::capacity::{Load, check_accepts_work};
use crate::conversation::transcript::{HoldReason, ItemKind};
use crate::conversation::{Conversation, Phase};
use crate::cross_cell::QueuedRemoteRequest;
use crate::state::State;
use crate::state::indexes::QueueSortKey;

/// Maximum number of waiting calls that keep an agent, in service order.
const CALLS_MAX: usize = 1_024;
/// Number of a customer's newest conversations that are searched for a consultation.
const CONSULTATION_SCAN_MAX: usize = 16;

/// The kind of call that an agent is kept for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeptFor {
    /// A call that any eligible agent may take.
    SharedCall,
    /// A call in the agent's personal queue, which also goes before other calls.
    OwnCall,
}

type KeptAgents = BTreeMap<AgentId, KeptFor>;

/// A call that waits in this cell.
#[derive(Clone, Copy)]
enum WaitingCall<'s> {
    Local(&'s Conversation),
    /// Another cell's call, which keeps no agent anywhere else.
    Remote(&'s QueuedRemoteRequest),
}

impl<'s> WaitingCall<'s> {
    fn only_agent(self) -> Option<&'s AgentId> {
        match self {
            Self::Local(found) => found.exclusive_agent(),
            Self::Remote(request) => request.only_agent.as_ref(),
        }
    }

    fn queue_and_channel(self) -> (&'s QueueId, &'s ChannelId) {
        match self {
            Self::Local(found) => (&found.queue, &found.channel),
            Self::Remote(request) => (&request.queue, &request.channel),
        }
    }

    fn kind(self, state: &State) -> WorkKind {
        match self {
            Self::Local(found) => WorkKind::from_conversation(state, found),
            Self::Remote(request) => request.kind(),
        }
    }

    /// Returns true if an eligible agent could be offered this call from its shared queue.
    fn admits(self, state: &State, agent: &Agent) -> bool {
        match self {
            Self::Local(found) => {
                !is_skipped(found, &agent.name)
                    && state.check_admitted(agent, state.work_of(found)).is_ok()
            }
            Self::Remote(request) => {
                let rules = state.queue_config(state.meta.config_version, &request.queue);
                let cost_ms = rules.map_or(0, |rules| rules.cost_ms(&agent.profile));
                !request.skipped_agents.contains(&agent.name)
                    && request.max_cost_ms.is_none_or(|max_ms| cost_ms <= max_ms)
            }
        }
    }
}

/// An agent who could take a call after their current chats.
struct Candidate<'s> {
    agent: &'s Agent,
    /// The highest priority among the waiting live chats that the agent is eligible for.
    chat_priority: Option<Priority>,
}

impl State {
    /// Returns the kind of call that an agent is kept for, if any.
    pub(crate) fn kept_for(&self, name: &AgentId) -> Option<KeptFor> {
        self.indexes.kept_for_calls.get(name).copied()
    }

    /// Recomputes the kept agents if the state has changed, and updates their availability.
    pub(crate) fn refresh_kept_agents(&mut self) {
        if !std::mem::take(&mut self.indexes.is_kept_stale) {
            return;
        }
        let (after, calls) = self.agents_to_keep();
        self.indexes.calls_with_kept_agent = calls;
        let before = std::mem::replace(&mut self.indexes.kept_for_calls, after.clone());
        for name in before.keys().chain(after.keys()) {
            if before.get(name) != after.get(name) {
                self.reindex_agent(name);
            }
        }
    }

    /// Chooses an agent for each waiting call. Calls for a specific agent go first. Also returns this
    /// cell's calls for any agent that keep one.
    fn agents_to_keep(&self) -> (KeptAgents, BTreeSet<LogIndex>) {
        let keys = self.indexes.waiting_calls.iter().take(CALLS_MAX);
        let calls = keys.filter_map(|key| Some((key.priority, self.waiting_call(key)?)));
        let (own, shared): (Vec<_>, Vec<_>) =
            calls.partition(|(_, call)| call.only_agent().is_some());
        let mut kept = KeptAgents::new();
        for (_, call) in own {
            let (queue, channel) = call.queue_and_channel();
            if let Some(agent) = call.only_agent().and_then(|name| self.agents.get(name))
                && could_take_when_free(self, agent, channel)
                && self.is_skilled_for(&agent.profile, queue)
                && self.is_member(&agent.name, queue)
            {
                kept.insert(agent.name.clone(), KeptFor::OwnCall);
            }
        }
        let mut served = BTreeSet::new();
        let mut lines = BTreeMap::<ClassId, VecDeque<Candidate<'_>>>::new();
        for (priority, call) in shared {
            let classes = &self.indexes.classes;
            let id = classes.cached(&call.kind(self));
            let Some((id, class)) = id.and_then(|id| Some((id, classes.get(id)?))) else {
                continue;
            };
            let line = lines.entry(id).or_insert_with(|| self.candidates_in(class));
            let chosen = line.iter().position(|Candidate { agent, chat_priority }| {
                !kept.contains_key(&agent.name)
                    && chat_priority.is_none_or(|chat| priority <= chat)
                    && call.admits(self, agent)
            });
            if let Some(candidate) = chosen.and_then(|at| line.remove(at)) {
                kept.insert(candidate.agent.name.clone(), KeptFor::SharedCall);
                if let WaitingCall::Local(found) = call {
                    served.insert(found.id.index);
                }
            }
        }
        (kept, served)
    }

    /// Returns true if a waiting call of this kind could keep an agent here.
    pub(crate) fn can_keep_agent(&self, kind: KindOfWork<'_>) -> bool {
        let class = self.existing_class(kind).filter(|_| kind.channel.is_voice());
        class.is_some_and(|(_, class)| !self.candidates_in(class).is_empty())
    }

    /// Returns the call at a queue position, unless it cannot be offered now.
    fn waiting_call(&self, key: &QueueSortKey) -> Option<WaitingCall<'_>> {
        let Some(offer) = self.indexes.queued_requests.get(&key.index) else {
            let found = self.conversations.get(&key.index)?;
            return (!self.is_paused(&found.queue)).then_some(WaitingCall::Local(found));
        };
        let request = self.cross_cell.reservations.get(&offer.cell)?.queued.get(&offer.n)?;
        Some(WaitingCall::Remote(request))
    }

    /// Returns the agents that a call of this class may keep, those with the fewest live chats
    /// first, and those whose shift is ending last. An agent who is on a call is left out, because that
    /// call may be long.
    fn candidates_in(&self, class: &RoutingClass) -> VecDeque<Candidate<'_>> {
        let available = class.available.sets().flat_map(|(_, group)| &group.keys);
        let names = available.map(|rank| &rank.agent).chain(&class.busy);
        let chats = self.waiting_chat_priorities();
        let mut ranked = Vec::new();
        for name in names {
            let (Some(agent), Some(index)) = (self.agents.get(name), self.indexes.agents.get(name))
            else {
                continue;
            };
            if index.load.channels.iter().any(|part| part.channel.is_voice())
                || !class.key.residency.allows(&agent.profile.site)
                || !could_take_when_free(self, agent, &class.key.channel)
            {
                continue;
            }
            let eligible = chats.iter().filter(|(id, _)| index.class_memberships.contains_key(id));
            let chat_priority = eligible.map(|(_, priority)| *priority).min();
            let work = index.load.competing_with(self, &class.key.channel);
            let is_leaving = !agent.no_time_queues.is_empty();
            ranked.push((
                (is_leaving, work.count, work.used, name),
                Candidate { agent, chat_priority },
            ));
        }
        ranked.sort_unstable_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, candidate)| candidate).collect()
    }

    /// Returns the classes in which a live chat waits, with the priority of the first one.
    fn waiting_chat_priorities(&self) -> Vec<(ClassId, Priority)> {
        let classes = self.indexes.classes.with_waiting();
        let chats = classes.filter(|(_, class)| self.delays_calls(&class.key.channel));
        let heads = chats.filter_map(|(id, class)| Some((id, class.waiting.first()?)));
        heads.filter(|(_, head)| !head.asynchronous).map(|(id, head)| (id, head.priority)).collect()
    }

    /// Returns true for the channels on which a kept agent gets no new work.
    pub(crate) fn delays_calls(&self, channel: &ChannelId) -> bool {
        !channel.is_voice() && !self.channel(channel).interruptible
    }

    /// Returns true if a call waits for a local agent, is offered to them, is active or is in wrap-up.
    pub(crate) fn has_call(&self, name: &AgentId) -> bool {
        self.indexes.agents.get(name).is_some_and(|index| {
            index.load.channels.iter().any(|part| part.channel.is_voice())
                || index.personal_queue.iter().any(|key| self.indexes.waiting_calls.contains(key))
        })
    }

    /// Returns true if a hold does not yet reflect that its local agent's call has begun or ended.
    pub(crate) fn is_hold_outdated(&self, conversation: &Conversation) -> bool {
        matches!(&conversation.phase, Phase::OnHold(hold)
            if hold.reason == HoldReason::ByAgent
                && hold.during_call != self.has_call(&hold.agent)
                && self.remote_agent_of(conversation).is_none())
    }

    /// Returns the oldest outdated hold of the first agent who has one.
    pub(crate) fn next_outdated_hold(&mut self) -> Option<LogIndex> {
        while let Some(name) = self.indexes.holds_to_check.first() {
            let owned = self.indexes.agents.get(name).into_iter().flat_map(|it| &it.conversations);
            let mut owned = owned.filter_map(|index| self.conversations.get(index));
            if let Some(found) = owned.find(|found| self.is_hold_outdated(found)) {
                return Some(found.id.index);
            }
            self.indexes.holds_to_check.pop_first();
        }
        None
    }

    /// Returns the consultation about a call that an agent has accepted, if any.
    pub fn consultation<'s>(
        &'s self,
        call: &'s Conversation,
        agent: &AgentId,
    ) -> Option<&'s Conversation> {
        let newest = self.customer_conversations(&call.account, &call.customer);
        let mut newest = newest.take(CONSULTATION_SCAN_MAX).map(|found| &**found);
        newest.find(|found| {
            found.is_consultation() && !found.phase.is_over() && found.phase.owner() == Some(agent)
        })
    }
}

/// Returns true if only their current work keeps an agent from a call on `channel`.
fn could_take_when_free(state: &State, agent: &Agent, channel: &ChannelId) -> bool {
    check_accepts_work(state, agent, &Load::default(), channel).is_ok()
        && agent.profile.takes_channel(channel, state.channel(channel))
}

impl Conversation {
    /// Returns true for a phone call, including one whose caller waits to be called back.
    pub fn is_call(&self) -> bool {
        self.channel.is_voice()
    }

    /// Returns true for the call with which an agent consults a colleague.
    pub(crate) fn is_consultation(&self) -> bool {
        self.outgoing_call && self.synthetic
    }

    /// Returns true if only the agent that the call was opened for may take it. An outgoing call
    /// that they have taken may have a customer on the line, and is routed like any other.
    pub(crate) fn is_bound_to_agent(&self) -> bool {
        self.is_consultation() || (self.outgoing_call && self.last_speaker().is_none())
    }

    /// Returns the last agent who took a call.
    pub fn last_speaker(&self) -> Option<AgentId> {
        if !self.is_call() {
            return None;
        }
        self.items.iter().rev().find_map(|item| match item.kind {
            ItemKind::Joined { agent, .. } => Some(agent),
            _ => None,
        })
    }
}
