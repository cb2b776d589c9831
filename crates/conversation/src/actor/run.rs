//! The event loop of a conversation actor.
//!
//! Every request taken from the mailbox gets a reply, even if the actor is passivated or the node
//! loses leadership. The synchronous decision logic is in `step` and in the state machine.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use domain::cell::command::{Actor, Command, CustomerPresence};
use domain::cell::event::Event;
use domain::cell::refusal::Refusal;
use domain::cell::reply::{Done, Reply};
use domain::ids::{ConversationId, Sequence};
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use mutants::{Mutant, planted};
use ports::{Committed, ProposeError};
use runtime::trace::Trace;
use runtime::{mailbox, supervise};
use tokio::sync::Notify;
use tokio::time::{Instant, Sleep, sleep};

use super::step::{NewReader, PresenceWatch, Streams};
use super::{Answer, IDLE_MS, MAILBOX_MAX, PROPOSALS_MAX, ToActor};
use crate::concern;
use crate::error::{ActError, RETRY_FULL_MS};
use crate::handle::Core;
use crate::hub::{ActorEnd, ActorRef, Serving};
use crate::leader::Edge;
use crate::stream::{AttachEvent, Attachment, DeskEvent, EndReason, Held, Leave, MarkFrom};

type Outcome = Result<Committed<Reply>, ProposeError>;
type Proposal = BoxFuture<'static, (For, Outcome)>;

/// Delay before a failed customer presence proposal is retried.
const PRESENCE_AGAIN: Duration = Duration::from_secs(1);

/// The recipient of a proposal's outcome.
enum For {
    /// The caller that submitted the command.
    Caller(Answer<Done>),
    /// The actor itself, which proposed that the customer connected or disconnected.
    Presence,
}

struct ConversationActor {
    id: ConversationId,
    core: Arc<Core>,
    me: ActorRef,
    term: u64,
    generation: u64,
    streams: Streams,
    presence: PresenceWatch,
    proposals: FuturesUnordered<Proposal>,
    /// True if `proposals` contains a proposal that has not been polled yet.
    fresh: bool,
    /// True if the conversation just ended and the passivation timer has not been shortened yet.
    ended: bool,
    /// The last serving state that this actor observed.
    serving: Serving,
}

/// Starts the actor for a conversation in `term`.
pub(crate) fn activate(core: &Arc<Core>, id: ConversationId, term: u64) -> ActorRef {
    let (sender, receiver) = mailbox::bounded("conversation", MAILBOX_MAX);
    let me = Arc::new(ActorEnd {
        mailbox: sender,
        missed: AtomicBool::new(false),
        customer: AtomicBool::new(false),
        woken: Notify::new(),
    });
    // Boxed because an async function reserves space for its arguments twice, for before and after
    // the first poll.
    let actor = Box::new(ConversationActor {
        id,
        core: core.clone(),
        me: me.clone(),
        term,
        generation: core.view.shared.hub.generation(),
        streams: Streams::new(core.view.shared.mono_ms()),
        presence: PresenceWatch::default(),
        proposals: FuturesUnordered::new(),
        fresh: false,
        ended: false,
        serving: Serving::Yes {
            term,
            interrupted_ms: None,
        },
    });
    let (panicked, failed) = (core.clone(), me.clone());
    let task = supervise(
        &core.env.edge,
        "conversation",
        actor.run(receiver),
        move || {
            let hub = &panicked.view.shared.hub;
            hub.forget(id, &failed);
            hub.panics.fetch_add(1, Ordering::Relaxed);
            if failed.customer.load(Ordering::Acquire) {
                tell_gone(&panicked, id, term);
            }
        },
    );
    task.detach();
    me
}

/// Proposes that the customer was disconnected by our fault. Called after an actor panics, because
/// its streams have ended and no other actor knows about them.
fn tell_gone(core: &Arc<Core>, conversation: ConversationId, term: u64) {
    let payload = core.stamp(Command::CustomerPresence(CustomerPresence {
        conversation,
        attached: false,
        our_fault: true,
    }));
    let group = core.group.clone();
    core.env
        .edge
        .spawn("conversation-gone", async move {
            // If this fails, the next leader's presence sweep corrects the state.
            let _ = group.propose(term, payload).await;
        })
        .detach();
}

enum Wake {
    Proposed(For, Outcome),
    Message(Option<ToActor>),
    Timer,
}

impl ConversationActor {
    async fn run(mut self: Box<Self>, mut receiver: mailbox::Receiver<ToActor>) {
        let mut check = pin!(sleep(Duration::from_millis(IDLE_MS)));
        while self.serves() {
            let mut again = false;
            match self.wake(&mut receiver, check.as_mut()).await {
                Wake::Proposed(asker, outcome) => again = self.proposed(asker, outcome),
                Wake::Message(Some(message)) => self.message(message),
                Wake::Message(None) => break,
                Wake::Timer => {
                    check.as_mut().reset(Instant::now() + self.rests_after());
                    self.streams.sweep();
                    self.presence.look_again();
                    self.reconcile_presence();
                    if self.rests(&receiver) {
                        break;
                    }
                }
            }
            if self.rests_untold() {
                break;
            }
            self.read_what_was_missed();
            self.reconcile_presence();
            again |= self.start_proposals().await;
            let ended = std::mem::take(&mut self.ended);
            let sooner = match again {
                true => Some(PRESENCE_AGAIN),
                false => ended.then(|| self.rests_after()),
            };
            if let Some(soon) = sooner.map(|within| Instant::now() + within)
                && soon < check.deadline()
            {
                check.as_mut().reset(soon);
            }
        }
        self.close(&mut receiver).await;
    }

    fn rests_after(&self) -> Duration {
        Duration::from_millis(self.streams.rests_after_ms())
    }

    async fn wake(
        &mut self,
        receiver: &mut mailbox::Receiver<ToActor>,
        check: Pin<&mut Sleep>,
    ) -> Wake {
        let room = self.proposals.len() < PROPOSALS_MAX;
        // Every branch that is not ready registers a waker, so the busiest branches come first.
        tokio::select! {
            biased;
            Some((asker, outcome)) = self.proposals.next() => Wake::Proposed(asker, outcome),
            message = receiver.recv(), if room => Wake::Message(message),
            () = self.me.woken.notified(), if !room => Wake::Message(Some(ToActor::Look)),
            () = check => Wake::Timer,
        }
    }

    /// Returns true if the node still serves in this actor's term, and forwards interruptions to
    /// the streams. The dispatcher wakes every actor after a change. Checking on every iteration
    /// also catches a change when other work was ready at the same time.
    fn serves(&mut self) -> bool {
        let now = self.core.view.shared.hub.serving();
        if self.outlived(now) {
            return false;
        }
        let changed = now != self.serving;
        self.serving = now;
        !changed || !self.left(now)
    }

    /// Returns true, and ends all streams, if the dispatcher's generation has changed since this
    /// actor started.
    fn outlived(&mut self, now: Serving) -> bool {
        if self.generation == self.core.view.shared.hub.generation() {
            return false;
        }
        self.streams.end(match now {
            Serving::Lapsed { .. } => EndReason::QuorumLost,
            _ => EndReason::NotLeader,
        });
        true
    }

    /// Handles a change of the serving state. If the node no longer serves in this actor's term,
    /// ends all streams and returns true. Otherwise notifies the streams of the interruption or
    /// resumption.
    fn left(&mut self, now: Serving) -> bool {
        match now {
            Serving::Yes {
                term,
                interrupted_ms,
            } if term == self.term => {
                let event = match interrupted_ms {
                    Some(since_ms) => AttachEvent::Interrupted { since_ms },
                    None => AttachEvent::Resumed,
                };
                self.streams.tell(&event);
                false
            }
            Serving::Lapsed { .. } => {
                self.streams.end(EndReason::QuorumLost);
                true
            }
            _ => {
                self.streams.end(EndReason::NotLeader);
                true
            }
        }
    }

    fn message(&mut self, message: ToActor) {
        match message {
            ToActor::Act {
                command,
                trace,
                answer,
            } => self.act(*command, trace, answer),
            ToActor::Attach {
                cursor,
                observe,
                edge,
                answer,
            } => {
                let reader = NewReader { observe, edge };
                self.attach(cursor, reader, answer);
            }
            ToActor::Leave { key, our_fault } => {
                if self.streams.leave(key) {
                    self.presence.left(our_fault);
                }
            }
            ToActor::Mark { from, typing, read } => self.mark(from, typing, read),
            ToActor::Applied(event) => self.applied(&event),
            // The loop checks for missed events after every message.
            ToActor::Look => {}
            #[cfg(test)]
            ToActor::Panic => panic!("injected panic"),
        }
    }

    fn act(&mut self, command: Command, trace: Option<Box<Trace>>, answer: Answer<Done>) {
        let now_ms = self.core.view.shared.mono_ms();
        self.streams.worked(now_ms);
        if is_customers(&command) {
            let (max, window_ms) = self.core.customer_limit();
            if let Err(retry_after_ms) = self.streams.window.take(now_ms, max, window_ms) {
                let refusal = Refusal::TooManyRequests { retry_after_ms };
                let _ = answer.send(Err(ActError::Refused(refusal)));
                return;
            }
        }
        let payload = self.core.stamp_traced(command, trace.as_deref());
        self.propose(payload, For::Caller(answer));
    }

    fn propose(&mut self, payload: Bytes, asker: For) {
        let group = self.core.group.clone();
        let term = self.term;
        self.fresh = true;
        self.proposals
            .push(async move { (asker, group.propose(term, payload).await) }.boxed());
    }

    /// Polls new proposals once so that they enter the log in submission order.
    async fn start_proposals(&mut self) -> bool {
        if !std::mem::take(&mut self.fresh) {
            return false;
        }
        let ready = poll_fn(|context| match self.proposals.poll_next_unpin(context) {
            Poll::Ready(done) => Poll::Ready(done),
            Poll::Pending => Poll::Ready(None),
        })
        .await;
        ready.is_some_and(|(asker, outcome)| self.proposed(asker, outcome))
    }

    /// Delivers a proposal's outcome. Returns true if a presence proposal failed and must be
    /// retried later.
    fn proposed(&mut self, asker: For, outcome: Outcome) -> bool {
        match asker {
            For::Caller(answer) => {
                answer_proposal(answer, outcome);
                false
            }
            For::Presence => {
                let failed = outcome.is_err();
                self.presence.settled(failed);
                failed
            }
        }
    }

    /// Compares the attached customer streams with the presence in the state machine, and proposes
    /// an update if they differ.
    fn reconcile_presence(&mut self) {
        let here = self.streams.customer_streams() > 0;
        self.me.customer.store(here, Ordering::Release);
        self.presence.notice(here);
        if !self.presence.may_look() {
            return;
        }
        let id = self.id;
        let believed = self
            .core
            .view
            .with(|cell, _| concern::believed_here(cell, id));
        // If the conversation continues in a successor with an attached customer, the successor's
        // actor reports presence. If the customer never attached to the successor, this actor must
        // report the disconnect, because no other actor has seen the customer.
        let hub = &self.core.view.shared.hub;
        let speaks = |last| last == id || (!here && !hub.has_customer(last));
        let Some((_, believed)) = believed.filter(|(last, _)| speaks(*last)) else {
            return self.presence.over();
        };
        if !here && self.is_cut_off() {
            self.presence.cut_off();
        }
        let Some(presence) = self.presence.differs(here, believed) else {
            return;
        };
        let command = Command::CustomerPresence(CustomerPresence {
            conversation: self.id,
            attached: presence.attached,
            our_fault: presence.our_fault,
        });
        let payload = self.core.stamp(command);
        self.propose(payload, For::Presence);
    }

    /// Returns true if the edge of the customer's most recent stream is unreachable.
    fn is_cut_off(&self) -> bool {
        let edge = self.streams.edge.map(Edge::Node);
        edge.is_some_and(|edge| self.core.faults.our_fault(&edge))
    }

    fn attach(&mut self, cursor: Sequence, new: NewReader, answer: Answer<Attachment>) {
        self.streams.worked(self.core.view.shared.mono_ms());
        if !self.streams.has_room() {
            let _ = answer.send(Err(ActError::Exhausted {
                retry_after_ms: RETRY_FULL_MS,
            }));
            return;
        }
        let id = self.id;
        let found = self
            .core
            .view
            .with(|cell, _| cell.conversation(id).cloned());
        let Some(read) = found.map(|found| concern::items_after(&found, cursor)) else {
            let _ = answer.send(Err(
                Refusal::ConversationNotFound { conversation: id }.into()
            ));
            return;
        };
        if cursor > read.last {
            let refusal = Refusal::CursorFromTheFuture {
                given: cursor,
                last: read.last,
            };
            let _ = answer.send(Err(refusal.into()));
            return;
        }
        let key = self.core.view.shared.hub.next_key();
        let reader = self.streams.attach(key, new, read.last);
        let leave = Leave {
            actor: self.me.clone(),
            key,
            our_fault: false,
        };
        let attachment = Attachment {
            backlog: read.items,
            events: reader.events,
            left: None,
            held: Held::ByActor(leave),
            why: reader.why,
        };
        if answer.send(Ok(attachment)).is_err() {
            self.streams.leave(key);
            return;
        }
        if let Serving::Yes {
            interrupted_ms: Some(since_ms),
            ..
        } = self.serving
        {
            self.streams
                .tell_one(key, AttachEvent::Interrupted { since_ms });
        }
        if !new.observe {
            self.presence.came();
        }
    }

    fn mark(&mut self, from: MarkFrom, typing: bool, read: Sequence) {
        self.streams.worked(self.core.view.shared.mono_ms());
        if !self
            .streams
            .may_mark(&from, self.core.view.shared.mono_ms())
        {
            return;
        }
        self.streams.mark(&from, typing, read);
        if from == MarkFrom::Customer {
            let id = self.id;
            let owner = self.core.view.with(|cell, _| concern::owner(cell, id));
            if let Some(agent) = owner {
                let event = DeskEvent::Marker {
                    conversation: id,
                    from,
                    typing,
                    read,
                };
                self.core.view.shared.hub.mark_agent(&agent, &event);
            }
        }
    }

    fn applied(&mut self, event: &Event) {
        match event {
            Event::CustomerPresence { .. } => self.presence.look_again(),
            Event::Ended { .. } => {
                self.streams.is_over(self.core.customer_limit().1);
                self.ended = true;
            }
            _ => {}
        }
        match concern::item(event) {
            Some(item) => {
                if !self.streams.item(item) {
                    self.me.missed.store(true, Ordering::Release);
                }
            }
            None => {
                if concern::changes_summary(event) {
                    self.streams.tell(&AttachEvent::Changed);
                }
            }
        }
    }

    /// Catches the streams up from the state after events were dropped because the mailbox was
    /// full.
    fn read_what_was_missed(&mut self) {
        if !self.me.missed.swap(false, Ordering::AcqRel) {
            return;
        }
        let Some(from) = self.streams.complete_to() else {
            return;
        };
        let id = self.id;
        let found = self
            .core
            .view
            .with(|cell, _| cell.conversation(id).cloned());
        let read = found.map(|found| concern::items_after(&found, from));
        for item in read.iter().flat_map(|read| &read.items) {
            self.streams.item(item);
        }
        self.streams.tell(&AttachEvent::Changed);
    }

    fn rests(&self, receiver: &mailbox::Receiver<ToActor>) -> bool {
        self.proposals.is_empty()
            && receiver.is_empty()
            && self.presence.is_settled()
            && self.streams.may_rest(self.core.view.shared.mono_ms())
    }

    /// Implements the `PassivateWithUnsentOutput` mutant: returns true if the customer's last
    /// stream has closed and the disconnect has not been proposed yet.
    fn rests_untold(&self) -> bool {
        planted(Mutant::PassivateWithUnsentOutput)
            && self.me.customer.load(Ordering::Acquire)
            && self.streams.customer_streams() == 0
    }

    /// Removes the actor from the actor table, then replies to all outstanding requests.
    async fn close(&mut self, receiver: &mut mailbox::Receiver<ToActor>) {
        self.core.view.shared.hub.forget(self.id, &self.me);
        receiver.close();
        let leader = match self.core.view.shared.hub.serving() {
            Serving::No { leader } => leader,
            Serving::Yes { .. } | Serving::Lapsed { .. } => None,
        };
        while let Some(message) = receiver.try_recv() {
            match message {
                ToActor::Act { answer, .. } => {
                    drop(answer.send(Err(ActError::NotLeader { leader })))
                }
                ToActor::Attach { answer, .. } => {
                    drop(answer.send(Err(ActError::NotLeader { leader })))
                }
                _ => {}
            }
        }
        while let Some((asker, outcome)) = self.proposals.next().await {
            self.proposed(asker, outcome);
        }
    }
}

fn answer_proposal(answer: Answer<Done>, outcome: Outcome) {
    let reply = match outcome {
        Ok(committed) => committed.reply.map_err(ActError::Refused),
        Err(error) => Err(error.into()),
    };
    // Sending fails if the caller's deadline has passed. The outcome is still recorded in the log.
    let _ = answer.send(reply);
}

/// Returns true if the command counts against the customer's rate limit.
fn is_customers(command: &Command) -> bool {
    match command {
        Command::Send(send) => send.author == Actor::Customer,
        Command::Close(close) => close.by == Actor::Customer,
        Command::Rate(_) => true,
        _ => false,
    }
}
