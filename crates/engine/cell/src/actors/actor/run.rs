//! The event loop of a conversation actor.
//!
//! Every request taken from the mailbox gets a reply, even if the actor is passivated or the node
//! loses leadership. The synchronous decision logic is in `step` and in the state machine.

use std::future::{Ready, ready};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use acd::command::refusal::Refusal;
use acd::command::reply::CommandResult;
use acd::command::{Actor, Command, CustomerPresence};
use acd::event::Event;
use futures::future::{self, Join};
use futures::stream::{FuturesUnordered, StreamExt};
use mutants::mutant;
use platform::supervise;
use platform::tasks::mailbox;
use platform::trace::TraceContext;
use tokio::sync::Notify;
use tokio::time::{Instant, Sleep, sleep};
use types::ids::{ConversationId, Sequence};

use super::step::{AttachOptions, PresenceTracker, Streams};
use super::{ActorMessage, IDLE_MS, MAILBOX_MAX, PROPOSALS_MAX, ReplySender};
use crate::actors::action::CellActionFuture;
use crate::actors::dispatcher::{ActorRef, ActorShared, ServingState};
use crate::actors::error::{BACKPRESSURE_RETRY_MS, CellActionError};
use crate::actors::event_targets;
use crate::actors::handle::CellCore;
use crate::actors::leader::ClientEdge;
use crate::actors::proposer::{self, Proposal};
use crate::actors::stream::{
    AgentStreamEvent, ConversationStreamEvent, ConversationSubscription, DetachGuard,
    IndicatorSender, StreamEndReason, SubscriptionGuard,
};

type Outcome = Result<CommandResult, CellActionError>;
type PendingProposal = Join<Ready<ProposalOrigin>, CellActionFuture>;

/// Delay before retrying a failed proposal that records the customer as connected or disconnected.
const PRESENCE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The recipient of a proposal's outcome.
enum ProposalOrigin {
    /// The caller that submitted the command.
    Caller(ReplySender<CommandResult>),
    /// The actor itself, which proposed that the customer connected or disconnected.
    Presence,
}

struct ConversationActor {
    id: ConversationId,
    core: Arc<CellCore>,
    self_ref: ActorRef,
    term: u64,
    generation: u64,
    streams: Streams,
    presence: PresenceTracker,
    proposals: FuturesUnordered<PendingProposal>,
    /// True if the conversation just ended and the idle timeout that stops this actor has not been
    /// shortened yet.
    ended: bool,
    /// This node's leadership and quorum status, as last observed by this actor.
    serving: ServingState,
}

/// Starts the actor for a conversation in `term`.
pub(crate) fn activate(core: &Arc<CellCore>, id: ConversationId, term: u64) -> ActorRef {
    let (sender, receiver) = mailbox::bounded("conversation", MAILBOX_MAX);
    let me = Arc::new(ActorShared {
        mailbox: sender,
        missed_events: AtomicBool::new(false),
        customer_attached: AtomicBool::new(false),
        wakeup: Notify::new(),
    });
    // Boxed because an async function reserves space for its arguments twice, for before and after
    // the first poll.
    let actor = Box::new(ConversationActor {
        id,
        core: core.clone(),
        self_ref: me.clone(),
        term,
        generation: core.view.shared.dispatcher.generation(),
        streams: Streams::new(core.view.shared.mono_ms()),
        presence: PresenceTracker::default(),
        proposals: FuturesUnordered::new(),
        ended: false,
        serving: ServingState::Active { term, interrupted_ms: None },
    });
    let (panicked, failed) = (core.clone(), me.clone());
    let task = supervise(&core.env.edge, "conversation", actor.run(receiver), move || {
        let dispatcher = &panicked.view.shared.dispatcher;
        dispatcher.remove_actor(id, &failed);
        dispatcher.panics.fetch_add(1, Ordering::Relaxed);
        if failed.customer_attached.load(Ordering::Acquire) {
            propose_customer_disconnected(&panicked, id, term);
        }
    });
    task.detach();
    me
}

/// Proposes that the customer was disconnected by a server-side fault, which gives them longer to
/// reconnect. Called after an actor panics, because its streams have ended and no other actor knows
/// about them.
fn propose_customer_disconnected(core: &Arc<CellCore>, conversation: ConversationId, term: u64) {
    let command = Command::CustomerPresence(CustomerPresence {
        conversation,
        attached: false,
        our_fault: true,
    });
    let proposal = Proposal { term, command, txn: None, trace: None };
    // If this fails, the next leader's presence sweep corrects the state.
    drop(proposer::submit(core, proposal));
}

enum LoopEvent {
    Proposed(ProposalOrigin, Outcome),
    Message(Option<ActorMessage>),
    Timer,
}

impl ConversationActor {
    async fn run(mut self: Box<Self>, mut receiver: mailbox::Receiver<ActorMessage>) {
        let mut check = pin!(sleep(Duration::from_millis(IDLE_MS)));
        while self.check_serving() {
            let mut retry_presence = false;
            match self.next_wake(&mut receiver, check.as_mut()).await {
                LoopEvent::Proposed(origin, outcome) => {
                    retry_presence = self.on_proposal_done(origin, outcome)
                }
                LoopEvent::Message(Some(message)) => self.handle_message(message),
                LoopEvent::Message(None) => break,
                LoopEvent::Timer => {
                    check.as_mut().reset(Instant::now() + self.idle_timeout());
                    self.streams.remove_closed();
                    self.presence.request_check();
                    self.reconcile_presence();
                    if self.should_passivate(&receiver) {
                        break;
                    }
                }
            }
            if self.passivates_before_reporting() {
                break;
            }
            self.catch_up_streams();
            self.reconcile_presence();
            let ended = std::mem::take(&mut self.ended);
            let wake_within = if retry_presence {
                Some(PRESENCE_RETRY_DELAY)
            } else {
                ended.then(|| self.idle_timeout())
            };
            if let Some(soon) = wake_within.map(|within| Instant::now() + within)
                && soon < check.deadline()
            {
                check.as_mut().reset(soon);
            }
        }
        self.close(&mut receiver).await;
    }

    fn idle_timeout(&self) -> Duration {
        Duration::from_millis(self.streams.idle_timeout_ms())
    }

    async fn next_wake(
        &mut self,
        receiver: &mut mailbox::Receiver<ActorMessage>,
        check: Pin<&mut Sleep>,
    ) -> LoopEvent {
        let has_capacity = self.proposals.len() < PROPOSALS_MAX;
        // Every branch that is not ready registers a waker, so the busiest branches come first.
        tokio::select! {
            biased;
            Some((origin, outcome)) = self.proposals.next() => LoopEvent::Proposed(origin, outcome),
            message = receiver.recv(), if has_capacity => LoopEvent::Message(message),
            () = self.self_ref.wakeup.notified(), if !has_capacity => LoopEvent::Message(Some(ActorMessage::Wake)),
            () = check => LoopEvent::Timer,
        }
    }

    /// Returns true if the node still leads the cell in this actor's term, and forwards quorum
    /// interruptions to the streams. The dispatcher wakes every actor after a change. Checking on
    /// every iteration also catches a change when other work was ready at the same time.
    fn check_serving(&mut self) -> bool {
        let now = self.core.view.shared.dispatcher.serving();
        if self.end_if_stale_generation(now) {
            return false;
        }
        let changed = now != self.serving;
        self.serving = now;
        !changed || !self.on_serving_changed(now)
    }

    /// Returns true, and ends this actor's streams, if the dispatcher has ended all of the cell's
    /// streams (which increments its generation) since this actor started.
    fn end_if_stale_generation(&mut self, now: ServingState) -> bool {
        if self.generation == self.core.view.shared.dispatcher.generation() {
            return false;
        }
        self.streams.end(match now {
            ServingState::QuorumLost { .. } => StreamEndReason::QuorumLost,
            _ => StreamEndReason::NotLeader,
        });
        true
    }

    /// Handles a change of the serving state. If the node no longer serves in this actor's term,
    /// ends all streams and returns true. Otherwise notifies the streams of the interruption or
    /// resumption.
    fn on_serving_changed(&mut self, now: ServingState) -> bool {
        match now {
            ServingState::Active { term, interrupted_ms } if term == self.term => {
                let event = match interrupted_ms {
                    Some(since_ms) => ConversationStreamEvent::Interrupted { since_ms },
                    None => ConversationStreamEvent::Resumed,
                };
                self.streams.broadcast(&event);
                false
            }
            ServingState::QuorumLost { .. } => {
                self.streams.end(StreamEndReason::QuorumLost);
                true
            }
            _ => {
                self.streams.end(StreamEndReason::NotLeader);
                true
            }
        }
    }

    fn handle_message(&mut self, message: ActorMessage) {
        match message {
            ActorMessage::Execute { read_sequence: Some(read), answer, .. }
                if self.may_have_unread(read) =>
            {
                drop(answer.send(Err(CellActionError::Overtaken)))
            }
            ActorMessage::Execute { command, txn, trace, answer, .. } => {
                self.execute(*command, txn, trace, answer)
            }
            ActorMessage::Attach { cursor, observe, edge, answer } => {
                let reader = AttachOptions { observe, edge };
                self.attach(cursor, reader, answer);
            }
            ActorMessage::Detach { key, our_fault } => {
                if self.streams.detach(key) {
                    self.presence.on_detach(our_fault);
                }
            }
            ActorMessage::Indicator { from, typing, read } => {
                self.relay_indicator(from, typing, read)
            }
            ActorMessage::Applied(event) => self.on_applied(&event),
            // The loop checks for missed events after every message.
            ActorMessage::Wake => {}
            #[cfg(test)]
            ActorMessage::Panic => panic!("injected panic"),
        }
    }

    /// Returns true if a customer's message may follow the item `read`. This actor proposes all of
    /// them, so the state is complete when it has no proposal in flight.
    fn may_have_unread(&self, read: Sequence) -> bool {
        let (view, id) = (&self.core.view, self.id);
        !self.proposals.is_empty()
            || view.with(|cell, _| event_targets::has_customer_message_after(cell, id, read))
    }

    fn execute(
        &mut self,
        command: Command,
        txn: Option<Arc<records::Txn>>,
        trace: Option<Box<TraceContext>>,
        answer: ReplySender<CommandResult>,
    ) {
        let now_ms = self.core.view.shared.mono_ms();
        self.streams.record_activity(now_ms);
        if is_customer_command(&command) {
            let (max, window_ms) = self.core.customer_rate_limit();
            if let Err(retry_after_ms) = self.streams.window.try_acquire(now_ms, max, window_ms) {
                let refusal = Refusal::TooManyRequests { retry_after_ms };
                let _ = answer.send(Err(CellActionError::Refused(refusal)));
                return;
            }
        }
        self.propose(command, txn, trace, ProposalOrigin::Caller(answer));
    }

    fn propose(
        &mut self,
        command: Command,
        txn: Option<Arc<records::Txn>>,
        trace: Option<Box<TraceContext>>,
        origin: ProposalOrigin,
    ) {
        let proposal = Proposal { term: self.term, command, txn, trace };
        let outcome = proposer::submit(&self.core, proposal);
        self.proposals.push(future::join(ready(origin), outcome));
    }

    /// Delivers a proposal's outcome. Returns true if a proposal to record the customer as
    /// connected or disconnected failed and must be retried later.
    fn on_proposal_done(&mut self, origin: ProposalOrigin, outcome: Outcome) -> bool {
        match origin {
            ProposalOrigin::Caller(answer) => {
                // Sending fails if the caller's deadline has passed. The outcome is still recorded
                // in the log.
                let _ = answer.send(outcome);
                false
            }
            ProposalOrigin::Presence => {
                let failed = outcome.is_err();
                self.presence.on_proposal_done(failed);
                failed
            }
        }
    }

    /// Compares the attached customer streams with the presence in the state machine, and proposes
    /// an update if they differ.
    fn reconcile_presence(&mut self) {
        let connected = self.streams.customer_streams() > 0;
        self.self_ref.customer_attached.store(connected, Ordering::Release);
        self.presence.observe_connected(connected);
        if !self.presence.should_check() {
            return;
        }
        let id = self.id;
        let recorded = self.core.view.with(|cell, _| event_targets::recorded_presence(cell, id));
        let Some(recorded) = recorded else {
            return self.presence.skip_check();
        };
        if !connected && self.is_edge_unreachable() {
            self.presence.mark_edge_unreachable();
        }
        let Some(presence) = self.presence.reconcile(connected, recorded) else {
            return;
        };
        let command = Command::CustomerPresence(CustomerPresence {
            conversation: self.id,
            attached: presence.attached,
            our_fault: presence.our_fault,
        });
        self.propose(command, None, None, ProposalOrigin::Presence);
    }

    /// Returns true if the edge of the customer's most recent stream is unreachable.
    fn is_edge_unreachable(&self) -> bool {
        let edge = self.streams.edge.map(ClientEdge::Node);
        edge.is_some_and(|edge| self.core.faults.is_edge_unreachable(&edge))
    }

    fn attach(
        &mut self,
        cursor: Sequence,
        new: AttachOptions,
        answer: ReplySender<ConversationSubscription>,
    ) {
        self.streams.record_activity(self.core.view.shared.mono_ms());
        if !self.streams.has_capacity() {
            let _ = answer
                .send(Err(CellActionError::Exhausted { retry_after_ms: BACKPRESSURE_RETRY_MS }));
            return;
        }
        let id = self.id;
        let found = self.core.view.with(|cell, _| cell.conversation(id).cloned());
        let Some(read) = found.map(|found| event_targets::items_after(&found, cursor)) else {
            let _ = answer.send(Err(Refusal::ConversationNotFound { conversation: id }.into()));
            return;
        };
        if cursor > read.last {
            let refusal = Refusal::CursorFromTheFuture { given: cursor, last: read.last };
            let _ = answer.send(Err(refusal.into()));
            return;
        }
        let key = self.core.view.shared.dispatcher.next_key();
        let reader = self.streams.attach(key, new, read.last);
        let leave = DetachGuard { actor: self.self_ref.clone(), key, our_fault: false };
        let attachment = ConversationSubscription {
            backlog: read.items,
            events: reader.events,
            archived: None,
            guard: SubscriptionGuard::Live(leave),
            end_reason: reader.end_reason,
        };
        if answer.send(Ok(attachment)).is_err() {
            self.streams.detach(key);
            return;
        }
        if let ServingState::Active { interrupted_ms: Some(since_ms), .. } = self.serving {
            self.streams.send_to(key, ConversationStreamEvent::Interrupted { since_ms });
        }
        if !new.observe {
            self.presence.on_attach();
        }
    }

    fn relay_indicator(&mut self, from: IndicatorSender, typing: bool, read: Sequence) {
        self.streams.record_activity(self.core.view.shared.mono_ms());
        if !self.streams.allow_indicator(&from, self.core.view.shared.mono_ms()) {
            return;
        }
        self.streams.send_indicator(&from, typing, read);
        if from == IndicatorSender::Customer {
            let id = self.id;
            let owner = self.core.view.with(|cell, _| event_targets::owner(cell, id));
            if let Some(agent) = owner {
                let event = AgentStreamEvent::Indicator { conversation: id, from, typing, read };
                self.core.view.shared.dispatcher.send_indicator_to_agent(&agent, &event);
            }
        }
    }

    fn on_applied(&mut self, event: &Event) {
        match event {
            Event::CustomerPresence { .. } => self.presence.request_check(),
            Event::Ended { .. } => {
                self.streams.on_conversation_ended(self.core.customer_rate_limit().1);
                self.ended = true;
            }
            _ => {}
        }
        match event_targets::item(event) {
            Some(item) => {
                if !self.streams.send_item(item) {
                    self.self_ref.missed_events.store(true, Ordering::Release);
                }
            }
            None => {
                if event_targets::changes_summary(event) {
                    self.streams.broadcast(&ConversationStreamEvent::Changed);
                }
            }
        }
    }

    /// Catches the streams up from the state after events were dropped because the mailbox was
    /// full.
    fn catch_up_streams(&mut self) {
        if !self.self_ref.missed_events.swap(false, Ordering::AcqRel) {
            return;
        }
        let Some(from) = self.streams.min_delivered() else {
            return;
        };
        let id = self.id;
        let found = self.core.view.with(|cell, _| cell.conversation(id).cloned());
        let read = found.map(|found| event_targets::items_after(&found, from));
        for item in read.iter().flat_map(|read| &read.items) {
            self.streams.send_item(item);
        }
        self.streams.broadcast(&ConversationStreamEvent::Changed);
    }

    fn should_passivate(&self, receiver: &mailbox::Receiver<ActorMessage>) -> bool {
        self.proposals.is_empty()
            && receiver.is_empty()
            && self.presence.is_in_sync()
            && self.streams.may_passivate(self.core.view.shared.mono_ms())
    }

    /// Implements `PassivateWithUnsentOutput`, a deliberate bug that tests the simulation by
    /// stopping the actor too early. Returns true if the customer's last stream has closed and the
    /// disconnect has not been proposed yet.
    fn passivates_before_reporting(&self) -> bool {
        mutant!(PassivateWithUnsentOutput)
            && self.self_ref.customer_attached.load(Ordering::Acquire)
            && self.streams.customer_streams() == 0
    }

    /// Removes the actor from the actor table, then replies to all outstanding requests.
    async fn close(&mut self, receiver: &mut mailbox::Receiver<ActorMessage>) {
        self.core.view.shared.dispatcher.remove_actor(self.id, &self.self_ref);
        receiver.close();
        let leader = match self.core.view.shared.dispatcher.serving() {
            ServingState::Inactive { leader } => leader,
            ServingState::Active { .. } | ServingState::QuorumLost { .. } => None,
        };
        while let Some(message) = receiver.try_recv() {
            match message {
                ActorMessage::Execute { answer, .. } => {
                    drop(answer.send(Err(CellActionError::NotLeader { leader })))
                }
                ActorMessage::Attach { answer, .. } => {
                    drop(answer.send(Err(CellActionError::NotLeader { leader })))
                }
                _ => {}
            }
        }
        while let Some((origin, outcome)) = self.proposals.next().await {
            self.on_proposal_done(origin, outcome);
        }
    }
}

/// Returns true if the command counts against the customer's rate limit.
fn is_customer_command(command: &Command) -> bool {
    match command {
        Command::Send(send) => send.author == Actor::Customer,
        Command::Close(close) => close.by == Actor::Customer,
        Command::Rate(_) => true,
        _ => false,
    }
}
