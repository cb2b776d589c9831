//! The interface that the API uses to execute commands, read state and open streams on a cell.
//!
//! Every call returns a result that states whether the action was applied, and every queue is
//! bounded. The leader's background tasks are in `leader`.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use domain::cell::Cell;
use domain::cell::command::{Command, Entry, Open};
use domain::cell::refusal::Refusal;
use domain::cell::reply::{Done, Reply};
use domain::ids::{AgentId, CellId, ConversationId, LogIndex, NodeId, Sequence, Session};
use domain::plan::VersionedPlan;
use futures::FutureExt;
use mutants::{Mutant, planted};
use parking_lot::Mutex;
use ports::{Archive, Group};
use runtime::trace::Trace;
use runtime::{Env, Stop, Task, Tracer, mailbox};
use tokio::sync::{SemaphorePermit, oneshot, watch};

use crate::act::{Act, Acting, Answered};
use crate::actor::{ToActor, activate};
use crate::concern;
use crate::error::{ActError, RETRY_FULL_MS};
use crate::hub::{ActorRef, Serving};
use crate::leader;
use crate::leases::Leases;
use crate::left::{Archives, Asked, EARLIER_LOOKS_MAX, LEFT_MAX};
use crate::limits::Openers;
use crate::replica::View;
use crate::stream::{Attachment, DESK_EVENTS_MAX, Desk, MarkFrom, Outlet};

/// Maximum number of attempts to deliver a request when the actor is passivated concurrently.
const ACTOR_TRIES: usize = 4;
/// Retry delay for a command that an operator skipped, in milliseconds. It is long because the
/// command can only succeed after the bug is fixed.
const PASSED_OVER_RETRY_MS: u64 = 30_000;
/// Epoch of the wall clock used by the `WallClockStamps` mutant: 2026-01-01 in Unix milliseconds.
const WALL_CLOCK_FROM_MS: u64 = 1_767_225_600_000;
/// Maximum number of in-flight actions per cell on this node that have no conversation actor, such
/// as sign-ins, opens and status changes.
const DIRECT_MAX: usize = 4_096;

/// The dependencies that a node provides to a cell.
pub struct CellParts {
    /// The ID of the cell.
    pub cell: CellId,
    /// The node's platform services, such as executors, the clock and tracing.
    pub env: Env,
    /// The cell's Raft group.
    pub group: Arc<dyn Group<Reply>>,
    /// Read access to the local replica.
    pub view: View,
    /// The latest routing configuration from the control group.
    pub plan: watch::Receiver<Option<VersionedPlan>>,
    /// Determines whether an outage on our side caused a client to disconnect.
    pub faults: Arc<dyn leader::Faults>,
    /// Time without a quorum after which streams are ended, in milliseconds. It equals one election
    /// timeout, and streams are marked as interrupted until then.
    pub interrupted_after_ms: u64,
    /// The archives that store conversations evicted from the state.
    pub archives: Archives,
    /// Cancels the cell's tasks.
    pub stop: Stop,
}

/// State shared by actors, leader tasks and callers.
pub(crate) struct Core {
    pub(crate) env: Env,
    pub(crate) group: Arc<dyn Group<Reply>>,
    pub(crate) view: View,
    pub(crate) leases: Mutex<Leases>,
    pub(crate) faults: Arc<dyn leader::Faults>,
    pub(crate) archive: Arc<dyn Archive>,
    openers: Mutex<Openers>,
    direct: tokio::sync::Semaphore,
    /// Rate limits, per conversation, for actions on conversations that are not in the state.
    pub(crate) left_windows: Mutex<Openers>,
    /// Limits the number of concurrent archive reads.
    pub(crate) left: tokio::sync::Semaphore,
    /// Limits the number of concurrent lookups of a customer's earlier conversations.
    pub(crate) looks: tokio::sync::Semaphore,
}

impl Core {
    /// Stamps a command with the cell time and encodes it as a log entry. The caller must have
    /// checked that the active state machine version supports the command. That check stays valid
    /// because the version only increases.
    pub(crate) fn stamp(&self, command: Command) -> Bytes {
        self.stamp_traced(command, None)
    }

    /// Like `stamp`, but also records the request's trace context, if there is one.
    pub(crate) fn stamp_traced(&self, command: Command, trace: Option<&Trace>) -> Bytes {
        debug_assert!(
            self.view
                .with(|cell, _| cell.check_version(&command).is_ok()),
            "a command newer than the active machine version must not be proposed"
        );
        let shared = &self.view.shared;
        let at = match planted(Mutant::WallClockStamps) {
            true => {
                domain::ids::CellTime(self.env.clock.now_ms().saturating_sub(WALL_CLOCK_FROM_MS))
            }
            false => shared.clock.lock().stamp(shared.mono_ms()),
        };
        let entry = Entry {
            at,
            wall_ms: self.env.clock.now_ms(),
            command,
        };
        Bytes::from(match trace {
            None => wire::cell::encode_entry(&entry),
            Some(trace) => wire::cell::encode_traced(&entry, trace.to_string()),
        })
    }

    /// Returns this replica's log hash and state machine hash at `index`.
    pub(crate) fn seen(&self, index: LogIndex) -> leader::Seen {
        self.view.seen(index, self.group.chain(index.0))
    }

    /// Returns the active customer rate limit as the maximum number of commands and the window in
    /// milliseconds.
    pub(crate) fn customer_limit(&self) -> (u32, u64) {
        self.view.with(|cell, _| concern::customer_limit(cell))
    }

    async fn propose(&self, term: u64, payload: Bytes) -> Result<Done, ActError> {
        let committed = self.group.propose(term, payload).await?;
        Ok(committed.reply?)
    }
}

/// A handle to a cell on this node. It is cheap to clone.
#[derive(Clone)]
pub struct CellHandle {
    pub(crate) core: Arc<Core>,
    /// The trace that actions submitted through this handle belong to, if any.
    trace: Option<Box<Trace>>,
}

/// Starts the leader tasks of a cell that has no control group. Its state machine version and
/// buckets never change, and it never queries other replicas.
pub fn start(parts: CellParts) -> (CellHandle, Task<()>) {
    start_known(
        parts,
        Arc::new(leader::Unregistered),
        Arc::new(leader::NoVoters),
    )
}

/// Starts a cell's leader tasks on this node. The returned task runs until `stop` is canceled.
pub fn start_known(
    parts: CellParts,
    registry: Arc<dyn leader::Registry>,
    voters: Arc<dyn leader::Voters>,
) -> (CellHandle, Task<()>) {
    let core = Arc::new(Core {
        env: parts.env,
        group: parts.group,
        view: parts.view,
        leases: Mutex::new(Leases::default()),
        faults: parts.faults,
        archive: parts.archives.kept,
        openers: Mutex::new(Openers::default()),
        direct: tokio::sync::Semaphore::new(DIRECT_MAX),
        left_windows: Mutex::new(Openers::default()),
        left: tokio::sync::Semaphore::new(LEFT_MAX),
        looks: tokio::sync::Semaphore::new(EARLIER_LOOKS_MAX),
    });
    let duties = leader::Duties {
        core: core.clone(),
        plan: parts.plan,
        archived: parts.archives.safe,
        registry,
        voters,
        cell: parts.cell,
        interrupted_after_ms: parts.interrupted_after_ms,
        stop: parts.stop,
    };
    let task = core.env.raft.spawn("leader", leader::run(duties));
    let handle = CellHandle { core, trace: None };
    (handle, task)
}

impl CellHandle {
    /// Returns a handle whose actions belong to `trace`.
    #[must_use]
    pub fn within(&self, trace: Trace) -> Self {
        Self {
            core: self.core.clone(),
            trace: Some(Box::new(trace)),
        }
    }

    /// Returns this node's tracer.
    pub fn tracer(&self) -> &Tracer {
        &self.core.env.tracer
    }

    /// Returns a view of the local replica, which may be stale.
    pub fn view(&self) -> View {
        self.core.view.clone()
    }

    /// Returns the cell's Raft group.
    pub fn group(&self) -> Arc<dyn Group<Reply>> {
        self.core.group.clone()
    }

    /// Returns the node's platform services.
    pub fn env(&self) -> &Env {
        &self.core.env
    }

    /// Returns true if this node is the cell's leader and has applied the first entry of its term.
    pub fn serves(&self) -> bool {
        matches!(self.core.view.shared.hub.serving(), Serving::Yes { .. })
    }

    fn term(&self) -> Result<u64, ActError> {
        match self.core.view.shared.hub.serving() {
            Serving::Yes { term, .. } => Ok(term),
            Serving::No { .. } | Serving::Lapsed { .. } if planted(Mutant::ForwardUnfenced) => {
                Ok(self.core.group.status().term)
            }
            Serving::No { leader } => Err(ActError::NotLeader { leader }),
            // The quorum is checked both here and in the Raft group, so the mutant must bypass
            // both.
            Serving::Lapsed { .. } if planted(Mutant::ReadWithoutQuorum) => {
                Ok(self.core.group.status().term)
            }
            Serving::Lapsed { .. } => Err(ActError::QuorumLost),
        }
    }

    /// Proposes a command and returns the state machine's reply.
    ///
    /// # Errors
    /// See [`ActError`].
    pub async fn act(&self, command: Command) -> Result<Done, ActError> {
        self.begin(command).await
    }

    /// Submits an action and returns a future for its result.
    ///
    /// If the conversation's actor is running, which it always is while a stream is attached, the
    /// action is in its mailbox when this returns. Otherwise actions are enqueued in the order in
    /// which their futures are first polled.
    pub fn begin(&self, command: Command) -> Act {
        match self.hand_over(command) {
            Ok(answer) => Act(Acting::Handed(answer)),
            Err(NotHanded::Failed(error)) => Act(Acting::Over(Some(Err(error)))),
            Err(NotHanded::NoActor { command, .. }) => {
                let handle = self.clone();
                let acting = async move { handle.act_from_nothing(*command).await };
                Act(Acting::Long(acting.boxed()))
            }
        }
    }

    /// Enqueues an action without waiting, if its conversation is in the local state.
    fn hand_over(&self, command: Command) -> Result<Answered, NotHanded> {
        let (term, subject) = self.judge(&command)?;
        let command = Box::new(command);
        let here = subject.filter(|subject| subject.is_here);
        match here.and_then(|subject| self.known_actor(subject.id, term)) {
            Some(actor) => self.give(&actor, command),
            None => Err(NotHanded::NoActor {
                command,
                gone: None,
            }),
        }
    }

    /// Checks that the command may be proposed. Returns the current term and the conversation whose
    /// actor handles the command.
    fn judge(&self, command: &Command) -> Result<(u64, Option<Subject>), ActError> {
        let term = self.term()?;
        let (allowed, subject) = self.core.view.with(|cell, _| {
            let allowed = cell.check_version(command);
            let subject = concern::subject(cell, command).map(|id| Subject {
                id,
                is_here: concern::exists(cell, id),
            });
            (allowed, subject)
        });
        allowed?;
        if let Some(index) = self.core.view.shared.passed_over(command) {
            return Err(ActError::Refused(Refusal::MachineDefect {
                conversation: subject.map(|subject| subject.id),
                index,
                retry_after_ms: PASSED_OVER_RETRY_MS,
            }));
        }
        Ok((term, subject))
    }

    /// Executes an action whose conversation has no actor yet, or that belongs to no conversation.
    async fn act_from_nothing(&self, mut command: Command) -> Result<Done, ActError> {
        let (term, subject) = self.judge(&command)?;
        if let Command::Open(open) = &mut command {
            self.admit(open)?;
            if let Some(done) = self.look_for_earlier(open).await? {
                return Ok(done);
            }
        }
        let Some(subject) = subject else {
            let _permit = self.permit_for_open()?;
            let payload = self.core.stamp_traced(command, self.trace.as_deref());
            return self.core.propose(term, payload).await;
        };
        let (conversation, command) = match subject.is_here {
            true => (subject.id, command),
            false => match self.ask_archive(subject.id, command).await? {
                Asked::Answered(done) => return Ok(done),
                Asked::GoesOn(next, command) => (next, *command),
            },
        };
        let mut command = Box::new(command);
        for _ in 0..ACTOR_TRIES {
            let actor = self.actor(conversation, term).await?;
            match self.give(&actor, command) {
                Ok(answer) => return Act(Acting::Handed(answer)).await,
                Err(NotHanded::Failed(error)) => return Err(error),
                Err(NotHanded::NoActor {
                    command: back,
                    gone,
                }) => {
                    if let Some(gone) = gone {
                        self.core.view.shared.hub.forget(conversation, &gone);
                    }
                    command = back;
                }
            }
        }
        Err(ActError::Exhausted {
            retry_after_ms: RETRY_FULL_MS,
        })
    }

    /// Acquires a permit for an action that has no conversation actor.
    fn permit_for_open(&self) -> Result<SemaphorePermit<'_>, ActError> {
        let permit = self.core.direct.try_acquire();
        permit.map_err(|_| ActError::Exhausted {
            retry_after_ms: RETRY_FULL_MS,
        })
    }

    /// Puts an action into an actor's mailbox.
    fn give(&self, actor: &ActorRef, command: Box<Command>) -> Result<Answered, NotHanded> {
        let (answer, answered) = oneshot::channel();
        let act = ToActor::Act {
            command,
            trace: self.trace.clone(),
            answer,
        };
        match actor.mailbox.try_send(act) {
            Ok(()) => Ok(answered),
            Err(mailbox::SendError::Closed(ToActor::Act { command, .. })) => {
                Err(NotHanded::NoActor {
                    command,
                    gone: Some(actor.clone()),
                })
            }
            Err(mailbox::SendError::Full(_) | mailbox::SendError::Closed(_)) => {
                Err(NotHanded::Failed(ActError::Exhausted {
                    retry_after_ms: RETRY_FULL_MS,
                }))
            }
        }
    }

    /// Returns true if the customer's rate limit allows another open. Callers use this to refuse a
    /// request before doing any lookups for it.
    pub fn admits(&self, open: &Open) -> bool {
        let customer = (open.account.as_str(), open.customer.as_str());
        let now_ms = self.core.view.shared.mono_ms();
        let openers = self.core.openers.lock();
        openers.has_room(customer, now_ms, self.core.customer_limit())
    }

    /// Applies the customer rate limit to an open, which has no actor yet to enforce it.
    fn admit(&self, open: &Open) -> Result<(), ActError> {
        let limit = self.core.customer_limit();
        let now_ms = self.core.view.shared.mono_ms();
        let taken = self.core.openers.lock().take(
            open.account.as_str(),
            open.customer.as_str(),
            now_ms,
            limit,
        );
        taken.map_err(|retry_after_ms| Refusal::TooManyRequests { retry_after_ms }.into())
    }

    async fn actor(&self, id: ConversationId, term: u64) -> Result<ActorRef, ActError> {
        if let Some(actor) = self.known_actor(id, term) {
            return Ok(actor);
        }
        // Confirm leadership first. A stale leader must not report that an existing conversation is
        // missing.
        self.core.group.linearize().await?;
        let missing = Refusal::ConversationNotFound { conversation: id };
        self.known_actor(id, term).ok_or_else(|| missing.into())
    }

    /// Returns the actor of a conversation, starting it if necessary. Returns `None` if the
    /// conversation is not in the local state.
    fn known_actor(&self, id: ConversationId, term: u64) -> Option<ActorRef> {
        let hub = &self.core.view.shared.hub;
        if let Some(actor) = hub.live(id) {
            return Some(actor);
        }
        let exists = self.core.view.with(|cell, _| concern::exists(cell, id));
        exists.then(|| hub.actor(id, || activate(&self.core, id, term)))
    }

    /// Performs a linearizable read of the state. Only the leader can serve it.
    ///
    /// # Errors
    /// See [`ActError`]; never `OutcomeUnknown`.
    pub async fn read<T: Send>(&self, read: impl FnOnce(&Cell) -> T + Send) -> Result<T, ActError> {
        if !planted(Mutant::ReadAtFollower) {
            self.term()?;
            self.core.group.linearize().await?;
        }
        Ok(self.core.view.with(|cell, _| read(cell)))
    }

    /// Attaches a stream, connected through `edge`, that receives a conversation's items after
    /// `cursor`. If `observe` is true, the stream does not count toward customer presence.
    ///
    /// # Errors
    /// See [`ActError`]. A cursor beyond the end of the transcript is refused.
    pub async fn attach(
        &self,
        conversation: ConversationId,
        cursor: Sequence,
        observe: bool,
        edge: NodeId,
    ) -> Result<Attachment, ActError> {
        let term = self.term()?;
        let last = || {
            let view = &self.core.view;
            view.with(|cell, _| concern::last_sequence(cell, conversation))
        };
        if last().is_none_or(|last| cursor > last) {
            // Confirm leadership first. A stale leader must not reject a valid cursor.
            self.core.group.linearize().await?;
            if last().is_none() {
                let left = self.left(conversation).await?;
                return Attachment::of_left(left, cursor);
            }
        }
        for _ in 0..ACTOR_TRIES {
            let actor = self.actor(conversation, term).await?;
            let (answer, answered) = oneshot::channel();
            match actor.mailbox.try_send(ToActor::Attach {
                cursor,
                observe,
                edge,
                answer,
            }) {
                Ok(()) => {
                    if let Ok(attached) = answered.await {
                        return attached;
                    }
                }
                Err(mailbox::SendError::Full(_)) => {
                    return Err(ActError::Exhausted {
                        retry_after_ms: RETRY_FULL_MS,
                    });
                }
                Err(mailbox::SendError::Closed(_)) => {}
            }
            self.core.view.shared.hub.forget(conversation, &actor);
        }
        Err(ActError::Exhausted {
            retry_after_ms: RETRY_FULL_MS,
        })
    }

    /// Opens the event stream for an agent's device, connected through `edge`. This also counts as
    /// a heartbeat.
    ///
    /// # Errors
    /// Returns a refusal if `session` is not the agent's current session.
    pub fn desk(&self, agent: &AgentId, session: Session, edge: NodeId) -> Result<Desk, ActError> {
        let generation = self.core.view.shared.hub.generation();
        self.heartbeat(agent, session, edge)?;
        self.open_desk(agent, generation)
    }

    /// Opens the event stream for the work that a remote agent, who is signed in to another cell,
    /// has in this cell.
    ///
    /// # Errors
    /// Returns `NotLeader` if this node is not serving the cell.
    pub fn guest_desk(&self, agent: &AgentId) -> Result<Desk, ActError> {
        let generation = self.core.view.shared.hub.generation();
        self.term()?;
        self.open_desk(agent, generation)
    }

    fn open_desk(&self, agent: &AgentId, generation: u64) -> Result<Desk, ActError> {
        let (sender, events) = mailbox::bounded("desk", DESK_EVENTS_MAX);
        let why = Arc::new(OnceLock::new());
        let hub = self.core.view.shared.hub.clone();
        let key = hub.next_key();
        let outlet = Outlet {
            sender,
            why: why.clone(),
        };
        if !hub.add_desk(agent, key, outlet, generation) {
            return Err(ActError::NotLeader { leader: None });
        }
        Ok(Desk {
            events,
            why,
            hub,
            agent: agent.clone(),
            key,
        })
    }

    /// Records a heartbeat from an agent's client, connected through `edge`.
    ///
    /// # Errors
    /// Returns a refusal if `session` is not the agent's current session.
    pub fn heartbeat(
        &self,
        agent: &AgentId,
        session: Session,
        edge: NodeId,
    ) -> Result<(), ActError> {
        self.term()?;
        let current = self.core.view.with(|cell, _| concern::session(cell, agent));
        let refusal = match current {
            Some(current) if current == session => {
                let now_ms = self.core.view.shared.mono_ms();
                let mut leases = self.core.leases.lock();
                leases.hear(agent, session, edge, now_ms);
                return Ok(());
            }
            Some(current) => Refusal::StaleSession {
                agent: agent.clone(),
                session,
                current,
            },
            None => Refusal::AgentNotLoggedIn {
                agent: agent.clone(),
            },
        };
        Err(refusal.into())
    }

    /// Relays a typing or read indicator to the connected participants. It succeeds even if none
    /// are connected.
    ///
    /// # Errors
    /// Returns `NotLeader` if this node is not serving the cell.
    pub fn mark(
        &self,
        conversation: ConversationId,
        from: MarkFrom,
        typing: bool,
        read: Sequence,
    ) -> Result<(), ActError> {
        let term = self.term()?;
        let missing = Refusal::ConversationNotFound { conversation };
        let actor = self.known_actor(conversation, term).ok_or(missing)?;
        // A late indicator is useless, so it is dropped if the mailbox is full.
        let _ = actor.mailbox.try_send(ToActor::Mark { from, typing, read });
        Ok(())
    }
}

/// The conversation that a command targets.
#[derive(Clone, Copy)]
struct Subject {
    id: ConversationId,
    /// True if the conversation is in the local state.
    is_here: bool,
}

/// The reason that an action was not put into a mailbox.
enum NotHanded {
    /// The action failed and was not applied.
    Failed(ActError),
    /// There is no actor, or it was just passivated.
    NoActor {
        command: Box<Command>,
        gone: Option<ActorRef>,
    },
}

impl From<ActError> for NotHanded {
    fn from(error: ActError) -> Self {
        Self::Failed(error)
    }
}
