//! Dispatches committed events to conversation actors and agent streams.
//!
//! Dispatching never blocks. If an actor's mailbox is full, the actor is flagged to catch up from
//! the state. See `actor` for how actors handle events.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Waker;

use acd::event::Event;
use parking_lot::Mutex;
use platform::tasks::mailbox;
use tokio::sync::{Notify, watch};
use types::ids::{AgentId, ConversationId};

use crate::actors::actor::ActorMessage;
use crate::actors::event_targets;
use crate::actors::metrics::MailboxStats;
use crate::actors::replica::AssigneeLookup;
use crate::actors::stream::{AGENT_STREAM_CAPACITY, AgentStreamEvent, EventSink, StreamEndReason};

/// Number of shards in the actor table. Sharding reduces lock contention between the apply loop and
/// callers.
const SHARDS: usize = 64;

/// Whether this node is serving the cell, and the state of its quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServingState {
    /// The node is not the leader, or has not yet applied the first entry of its term.
    Inactive {
        /// The leader's node ID, if known.
        leader: Option<u64>,
    },
    /// The node is serving the cell as its leader.
    Active {
        /// The term in which the node proposes entries.
        term: u64,
        /// Milliseconds since a quorum last confirmed the leader, or `None` if the confirmation is
        /// recent.
        interrupted_ms: Option<u64>,
    },
    /// The node is the leader, but has not reached a quorum for an election timeout.
    QuorumLost {
        /// The term in which the node was serving.
        term: u64,
    },
}

impl ServingState {
    /// Returns true if the node is serving and a quorum has recently confirmed its leadership.
    pub(crate) fn is_confirmed(self) -> bool {
        matches!(self, Self::Active { interrupted_ms: None, .. })
    }
}

/// A shared reference to a running actor.
pub(crate) type ActorRef = Arc<ActorShared>;

/// The state that an actor shares with the tasks that send messages to it.
pub(crate) struct ActorShared {
    pub(crate) mailbox: mailbox::Sender<ActorMessage>,
    /// Set when an event could not be delivered, so that the actor catches up from the state.
    pub(crate) missed_events: AtomicBool,
    /// True while a customer stream is attached.
    pub(crate) customer_attached: AtomicBool,
    /// Wakes an actor that has stopped reading its mailbox because it has too many proposals in
    /// flight.
    pub(crate) wakeup: Notify,
}

impl ActorShared {
    /// Puts a committed event into the mailbox. Returns the actor's waker if it must be woken.
    fn deliver(&self, event: Arc<Event>) -> Option<Waker> {
        let sent = self.mailbox.try_send_without_waking(ActorMessage::Applied(event));
        sent.unwrap_or_else(|_| {
            self.missed_events.store(true, Ordering::Release);
            // If the actor drained its mailbox in the meantime, nothing else would wake it.
            let _ = self.mailbox.try_send(ActorMessage::Wake);
            None
        })
    }

    /// Makes the actor check this node's leadership and quorum status, even if it is waiting for
    /// proposals and not reading its mailbox.
    fn wake(&self) {
        // If the mailbox is full, an actor that reads it wakes anyway. An actor that does not is
        // woken by the notification.
        let _ = self.mailbox.try_send(ActorMessage::Wake);
        self.wakeup.notify_one();
    }
}

type AgentSinks = Vec<(u64, EventSink<AgentStreamEvent>)>;

/// The table of running actors and open agent streams for one cell on this node.
pub(crate) struct Dispatcher {
    actors: Vec<Mutex<BTreeMap<ConversationId, ActorRef>>>,
    agent_streams: Mutex<BTreeMap<AgentId, AgentSinks>>,
    next_stream_key: AtomicU64,
    serving: watch::Sender<ServingState>,
    /// Incremented whenever all streams are ended. Actors and agent streams from an older
    /// generation shut down.
    generation: AtomicU64,
    /// The number of actor panics since startup.
    pub(crate) panics: AtomicU64,
    /// The wakers of actors that have received events. The proposer wakes them from their own
    /// executor, so a batch costs one wake-up across threads, and an actor handles a message's event
    /// and its acknowledgment together.
    deferred_wakers: Mutex<Vec<Waker>>,
    /// Notified when `deferred_wakers` has grown.
    pub(crate) has_deferred_wakers: Notify,
}

impl Dispatcher {
    pub(crate) fn new() -> Self {
        Self {
            actors: (0..SHARDS).map(|_| Mutex::new(BTreeMap::new())).collect(),
            agent_streams: Mutex::new(BTreeMap::new()),
            next_stream_key: AtomicU64::new(1),
            serving: watch::Sender::new(ServingState::Inactive { leader: None }),
            generation: AtomicU64::new(0),
            panics: AtomicU64::new(0),
            deferred_wakers: Mutex::default(),
            has_deferred_wakers: Notify::new(),
        }
    }

    pub(crate) fn serving(&self) -> ServingState {
        *self.serving.borrow()
    }

    /// Updates this node's leadership and quorum status and notifies actors and agent streams.
    pub(crate) fn set_serving(&self, next: ServingState) {
        let mut before = next;
        self.serving.send_if_modified(|now| {
            before = std::mem::replace(now, next);
            before != next
        });
        match (before, next) {
            (ServingState::Active { term, .. }, ServingState::Active { term: now, .. })
                if term != now =>
            {
                self.end_all(StreamEndReason::NotLeader);
            }
            (ServingState::Active { .. }, ServingState::Inactive { .. }) => {
                self.end_all(StreamEndReason::NotLeader)
            }
            (ServingState::Active { .. }, ServingState::QuorumLost { .. }) => {
                self.end_all(StreamEndReason::QuorumLost)
            }
            (
                ServingState::Inactive { .. } | ServingState::QuorumLost { .. },
                ServingState::Active { .. },
            ) => {
                self.end_all(StreamEndReason::NotLeader);
            }
            (
                ServingState::Active { interrupted_ms: None, .. },
                ServingState::Active { interrupted_ms: Some(since_ms), .. },
            ) => {
                self.wake_actors();
                self.broadcast_to_agents(&AgentStreamEvent::Interrupted { since_ms });
            }
            (
                ServingState::Active { interrupted_ms: Some(_), .. },
                ServingState::Active { interrupted_ms: None, .. },
            ) => {
                self.wake_actors();
                self.broadcast_to_agents(&AgentStreamEvent::Resumed);
            }
            _ => {}
        }
    }

    /// Removes every actor and ends every agent stream. The actors are woken so that they observe
    /// the new serving state.
    fn end_all(&self, reason: StreamEndReason) {
        // Increment before and after clearing the table, so that an actor created in between has a
        // stale generation too. All actors are woken after the second increment so that they
        // notice.
        self.generation.fetch_add(1, Ordering::AcqRel);
        let mut ended = Vec::new();
        for shard in &self.actors {
            ended.extend(std::mem::take(&mut *shard.lock()).into_values());
        }
        self.generation.fetch_add(1, Ordering::AcqRel);
        ended.iter().for_each(|actor| actor.wake());
        self.wake_actors();
        self.end_agent_streams(reason);
    }

    /// Makes every actor check this node's leadership and quorum status. Actors do not watch it
    /// themselves, because each message would then add and remove a waiter in a list shared by all
    /// actors.
    fn wake_actors(&self) {
        for shard in &self.actors {
            shard.lock().values().for_each(|actor| actor.wake());
        }
    }

    /// Ends every agent stream with the given reason.
    pub(crate) fn end_agent_streams(&self, reason: StreamEndReason) {
        let agent_streams = std::mem::take(&mut *self.agent_streams.lock());
        for (_, sink) in agent_streams.values().flatten() {
            sink.set_end_reason(reason);
        }
    }

    pub(crate) fn next_key(&self) -> u64 {
        self.next_stream_key.fetch_add(1, Ordering::Relaxed)
    }

    fn shard(&self, id: ConversationId) -> &Mutex<BTreeMap<ConversationId, ActorRef>> {
        let at = usize::try_from(id.index.0 % SHARDS as u64).unwrap_or(0);
        &self.actors[at]
    }

    /// Returns the actor of a conversation, creating it with `make` if there is none.
    pub(crate) fn get_or_start_actor(
        &self,
        id: ConversationId,
        make: impl FnOnce() -> ActorRef,
    ) -> ActorRef {
        self.shard(id).lock().entry(id).or_insert_with(make).clone()
    }

    /// Returns the actor of a conversation if it is running.
    pub(crate) fn running_actor(&self, id: ConversationId) -> Option<ActorRef> {
        self.shard(id).lock().get(&id).cloned()
    }

    /// Returns true if the conversation's customer has a stream attached on this node.
    pub(crate) fn has_customer(&self, id: ConversationId) -> bool {
        self.running_actor(id).is_some_and(|actor| actor.customer_attached.load(Ordering::Acquire))
    }

    /// Removes `actor` from the table, unless another actor has already replaced it.
    pub(crate) fn remove_actor(&self, id: ConversationId, actor: &ActorRef) {
        let mut shard = self.shard(id).lock();
        if shard.get(&id).is_some_and(|known| Arc::ptr_eq(known, actor)) {
            shard.remove(&id);
        }
    }

    /// Returns the current depth of the actors' mailboxes.
    pub(crate) fn mailbox_stats(&self) -> MailboxStats {
        let mut waiting = MailboxStats::default();
        for shard in &self.actors {
            for actor in shard.lock().values() {
                let depth = actor.mailbox.len();
                waiting.sum += depth;
                waiting.max = waiting.max.max(depth);
                waiting.actors += 1;
                waiting.busy += usize::from(depth > 0);
            }
        }
        waiting
    }

    /// Returns the number of running actors.
    pub(crate) fn actors(&self) -> usize {
        self.actors.iter().map(|shard| shard.lock().len()).sum()
    }

    /// Returns the current generation, which changes whenever all streams are ended.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Registers an agent stream. Returns false if all streams were ended since the caller read the
    /// `generation` counter.
    pub(crate) fn add_agent_stream(
        &self,
        agent: &AgentId,
        key: u64,
        sink: EventSink<AgentStreamEvent>,
        generation: u64,
    ) -> bool {
        let mut agent_streams = self.agent_streams.lock();
        if self.generation() != generation {
            return false;
        }
        agent_streams.entry(agent.clone()).or_default().push((key, sink));
        true
    }

    pub(crate) fn remove_agent_stream(&self, agent: &AgentId, key: u64) {
        let mut agent_streams = self.agent_streams.lock();
        if let Some(sinks) = agent_streams.get_mut(agent) {
            sinks.retain(|(known, _)| *known != key);
            if sinks.is_empty() {
                agent_streams.remove(agent);
            }
        }
    }

    fn broadcast_to_agents(&self, event: &AgentStreamEvent) {
        let mut agent_streams = self.agent_streams.lock();
        for sinks in agent_streams.values_mut() {
            sinks.retain(|(_, sink)| sink.send(event.clone()));
        }
    }

    /// Sends an indicator to those streams of an agent whose buffer is less than half full. A late
    /// indicator is useless, and a flood of them must not end the stream.
    pub(crate) fn send_indicator_to_agent(&self, agent: &AgentId, event: &AgentStreamEvent) {
        let mut agent_streams = self.agent_streams.lock();
        for (_, sink) in agent_streams.get_mut(agent).into_iter().flatten() {
            if sink.sender.len() < AGENT_STREAM_CAPACITY / 2 {
                sink.send(event.clone());
            }
        }
    }

    /// Sends an event to all streams of one agent.
    pub(crate) fn send_to_agent(&self, agent: &AgentId, event: &AgentStreamEvent) {
        let mut agent_streams = self.agent_streams.lock();
        if let Some(sinks) = agent_streams.get_mut(agent) {
            sinks.retain(|(_, sink)| sink.send(event.clone()));
        }
    }

    /// Delivers committed events to the affected actors and agent streams.
    pub(crate) fn publish(&self, events: Vec<Event>, owners: &impl AssigneeLookup) {
        if !matches!(self.serving(), ServingState::Active { .. }) {
            return;
        }
        let mut wakers = Vec::new();
        for event in events {
            let event = Arc::new(event);
            let conversation = event_targets::conversation(&event);
            if let Some(actor) = conversation.and_then(|id| self.running_actor(id)) {
                wakers.extend(actor.deliver(event.clone()));
            }
            let owner = conversation.and_then(|id| owners.owner(id));
            for agent in event_targets::agents(&event, owner) {
                self.send_to_agent(&agent, &AgentStreamEvent::Event(event.clone()));
            }
        }
        if !wakers.is_empty() {
            self.deferred_wakers.lock().append(&mut wakers);
            self.has_deferred_wakers.notify_one();
        }
    }

    /// Removes and returns the wakers of the actors that have received events since the last call.
    pub(crate) fn take_deferred_wakers(&self) -> std::vec::IntoIter<Waker> {
        std::mem::take(&mut *self.deferred_wakers.lock()).into_iter()
    }
}
