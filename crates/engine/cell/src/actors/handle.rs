//! The interface that the API uses to execute commands, read state and open streams on a cell.
//!
//! Every call returns a result that states whether the action was applied, and every queue is
//! bounded. The leader's background tasks are in `leader`.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use acd::Cell;
use acd::command::refusal::Refusal;
use acd::command::reply::{CommandResult, Reply};
use acd::command::{Command, Entry, Open};
use bytes::Bytes;
use futures::FutureExt;
use mutants::mutant;
use parking_lot::Mutex;
use platform::tasks::mailbox;
use platform::trace::TraceContext;
use platform::{Env, Task, Tracer};
use ports::{Archive, Group};
use records::Txn;
use tokio::sync::{SemaphorePermit, oneshot, watch};
use tokio_util::sync::CancellationToken;
use types::ids::{AgentId, CellId, ConversationId, LogIndex, NodeId, Sequence, Session};
use types::routing_config::VersionedRoutingConfig;

use crate::actors::action::{ActionState, CellActionFuture, ReplyReceiver};
use crate::actors::actor::{ActorMessage, activate};
use crate::actors::archived::{ARCHIVE_READS_MAX, Archives, HISTORY_LOOKUPS_MAX};
use crate::actors::backlog::OVERLOAD_HOLD_MS;
use crate::actors::dispatcher::{ActorRef, ServingState};
use crate::actors::error::{BACKPRESSURE_RETRY_MS, CellActionError};
use crate::actors::leases::LeaseTracker;
use crate::actors::rate_limit::CustomerRateLimiter;
use crate::actors::replica::ReplicaView;
use crate::actors::stream::{
    AGENT_STREAM_CAPACITY, AgentSubscription, ConversationSubscription, EventSink, IndicatorSender,
};
use crate::actors::{event_targets, leader, proposer};

/// Maximum number of attempts to deliver a request to a conversation's actor, which may stop for
/// idleness at the same moment.
const ENQUEUE_ATTEMPTS_MAX: usize = 4;
/// Retry delay, in milliseconds, for a command whose log entry an operator skipped because it
/// halted the replicas. It is long because the command can only succeed after the bug is fixed.
const SKIPPED_COMMAND_RETRY_MS: u64 = 30_000;
/// Epoch of the wall clock used by `WallClockStamps`, a deliberate bug that tests the simulation:
/// 2026-01-01 in Unix milliseconds.
const MUTANT_WALL_CLOCK_EPOCH_MS: u64 = 1_767_225_600_000;
/// Maximum number of in-flight actions per cell on this node that have no conversation actor, such
/// as sign-ins, opens and status changes.
const DIRECT_PROPOSALS_MAX: usize = 4_096;

/// The dependencies that a node provides to a cell.
pub struct CellDeps {
    /// The ID of the cell.
    pub cell: CellId,
    /// The node's platform services, such as executors, the clock and tracing.
    pub env: Env,
    /// The cell's Raft group.
    pub group: Arc<dyn Group<Reply>>,
    /// Read access to the local replica.
    pub view: ReplicaView,
    /// The latest routing configuration from the control group.
    pub routing_config: watch::Receiver<Option<VersionedRoutingConfig>>,
    /// Determines whether an outage on our side caused a client to disconnect.
    pub faults: Arc<dyn leader::FaultAttribution>,
    /// The archives that store conversations evicted from the state.
    pub archives: Archives,
    /// Cancels the cell's tasks.
    pub stop: CancellationToken,
}

/// State shared by actors, leader tasks and callers.
pub(crate) struct CellCore {
    pub(crate) env: Env,
    pub(crate) group: Arc<dyn Group<Reply>>,
    pub(crate) view: ReplicaView,
    pub(crate) leases: Mutex<LeaseTracker>,
    pub(crate) faults: Arc<dyn leader::FaultAttribution>,
    pub(crate) archive: Arc<dyn Archive>,
    /// The queue of the task that proposes the actors' commands.
    pub(crate) proposals: mailbox::Sender<proposer::Submission>,
    open_limiter: Mutex<CustomerRateLimiter>,
    direct_permits: tokio::sync::Semaphore,
    /// Rate limits, per conversation, for actions on conversations that are not in memory, such as
    /// archived ones, and so have no actor.
    pub(crate) archived_limiter: Mutex<CustomerRateLimiter>,
    /// Limits the number of concurrent archive reads.
    pub(crate) archive_permits: tokio::sync::Semaphore,
    /// Limits the number of concurrent lookups of a customer's earlier conversations.
    pub(crate) history_permits: tokio::sync::Semaphore,
}

impl CellCore {
    /// Stamps a command with the cell time and encodes it as a log entry. The caller must have
    /// checked that the active state machine version supports the command. That check stays valid
    /// because the version only increases.
    pub(crate) fn stamp(&self, command: Command) -> Bytes {
        self.stamp_request(command, None, None)
    }

    /// Like `stamp`, but also records the request's transaction and trace context, if it has them.
    pub(crate) fn stamp_request(
        &self,
        command: Command,
        txn: Option<Arc<Txn>>,
        trace: Option<&TraceContext>,
    ) -> Bytes {
        debug_assert!(
            self.view.with(|cell, _| cell.check_version(&command).is_ok()),
            "a command newer than the active machine version must not be proposed"
        );
        let shared = &self.view.shared;
        let at = if mutant!(WallClockStamps) {
            types::ids::CellTime(self.env.clock.now_ms().saturating_sub(MUTANT_WALL_CLOCK_EPOCH_MS))
        } else {
            shared.clock.lock().stamp(shared.timer_ms())
        };
        let entry = Entry { at, wall_ms: self.env.clock.now_ms(), command, txn };
        Bytes::from(match trace {
            None => codec::cell::encode_entry(&entry),
            Some(trace) => codec::cell::encode_traced(&entry, trace.to_string()),
        })
    }

    /// Returns this replica's running hashes of the log and of the state machine at `index`, which
    /// are compared between replicas to detect divergence.
    pub(crate) fn hashes_at(&self, index: LogIndex) -> leader::ReplicaHashes {
        self.view.hashes_at(index, self.group.chain(index.0))
    }

    /// Returns the active customer rate limit as the maximum number of commands and the window in
    /// milliseconds.
    pub(crate) fn customer_rate_limit(&self) -> (u32, u64) {
        self.view.with(|cell, _| event_targets::customer_rate_limit(cell))
    }

    /// Proposes an encoded entry and returns the state machine's reply.
    pub(crate) async fn propose(
        &self,
        term: u64,
        payload: Bytes,
    ) -> Result<CommandResult, CellActionError> {
        let committed = self.group.propose(term, payload).await?;
        Ok(committed.reply?)
    }
}

/// A handle to a cell on this node. It is cheap to clone.
#[derive(Clone)]
pub struct CellHandle {
    pub(crate) core: Arc<CellCore>,
    /// The trace that actions submitted through this handle belong to, if any.
    trace: Option<Box<TraceContext>>,
    /// The transaction that actions submitted through this handle carry, if any.
    txn: Option<Arc<Txn>>,
    /// The condition of [`Self::unless_unread_after`], if any.
    read_sequence: Option<Sequence>,
    /// The condition of [`Self::in_term`], if any.
    term: Option<u64>,
    /// See [`Self::reading_replica`].
    pub(crate) reads_replica: bool,
}

/// Starts the leader tasks of a cell that has no control group. Its state machine version and its
/// share of customers (hash buckets) never change, and it never queries other replicas.
pub fn start_standalone(deps: CellDeps) -> (CellHandle, Task<()>) {
    start_cell(deps, Arc::new(leader::EmptyRegistry), Arc::new(leader::NoVoters))
}

/// Starts a cell's leader tasks on this node. The returned task runs until `stop` is canceled.
pub fn start_cell(
    deps: CellDeps,
    registry: Arc<dyn leader::CellRegistry>,
    voters: Arc<dyn leader::VoterClient>,
) -> (CellHandle, Task<()>) {
    let (proposals, queue) = proposer::queue();
    let core = Arc::new(CellCore {
        env: deps.env,
        group: deps.group,
        view: deps.view,
        leases: Mutex::new(LeaseTracker::default()),
        faults: deps.faults,
        archive: deps.archives.store,
        proposals,
        open_limiter: Mutex::new(CustomerRateLimiter::default()),
        direct_permits: tokio::sync::Semaphore::new(DIRECT_PROPOSALS_MAX),
        archived_limiter: Mutex::new(CustomerRateLimiter::default()),
        archive_permits: tokio::sync::Semaphore::new(ARCHIVE_READS_MAX),
        history_permits: tokio::sync::Semaphore::new(HISTORY_LOOKUPS_MAX),
    });
    let proposing = proposer::run(core.clone(), queue, deps.stop.clone());
    core.env.edge.spawn("proposer", proposing).detach();
    let leader_deps = leader::LeaderDeps {
        core: core.clone(),
        routing_config: deps.routing_config,
        archived: deps.archives.evictable,
        registry,
        voters,
        cell: deps.cell,
        stop: deps.stop,
    };
    let task = core.env.raft.spawn("leader", leader::run(leader_deps));
    let handle = CellHandle {
        core,
        trace: None,
        txn: None,
        read_sequence: None,
        term: None,
        reads_replica: false,
    };
    (handle, task)
}

impl CellHandle {
    /// Returns a handle whose actions belong to `trace`.
    #[must_use]
    pub fn with_trace(&self, trace: TraceContext) -> Self {
        Self { trace: Some(Box::new(trace)), ..self.clone() }
    }

    /// Returns a handle whose actions and reads fail with [`CellActionError::NotLeader`] in any
    /// other term.
    #[must_use]
    pub fn in_term(&self, term: u64) -> Self {
        Self { term: Some(term), ..self.clone() }
    }

    /// Returns a handle whose reads take no barrier, and also work on a follower. The caller must
    /// know that the replica is recent enough.
    #[must_use]
    pub fn reading_replica(&self) -> Self {
        Self { reads_replica: true, ..self.clone() }
    }

    /// Returns a handle whose actions on a conversation fail with [`CellActionError::Overtaken`] if
    /// a customer's message follows the item `read_sequence`, or if another action is in flight.
    #[must_use]
    pub fn unless_unread_after(&self, read_sequence: Sequence) -> Self {
        Self { read_sequence: Some(read_sequence), ..self.clone() }
    }

    /// Like [`Self::execute`], but commits `txn` in the same log entry if the command takes effect.
    ///
    /// # Errors
    /// See [`CellActionError`]. The command is refused if the transaction cannot be applied.
    pub async fn execute_with_txn(
        &self,
        command: Command,
        txn: Arc<Txn>,
    ) -> Result<CommandResult, CellActionError> {
        let handle = Self { txn: Some(txn), ..self.clone() };
        handle.submit(command).await
    }

    /// Returns the traces behind what the cell's recent entries have caused.
    pub fn causes(&self) -> &ports::Causes {
        self.core.view.causes()
    }

    /// Returns this node's tracer.
    pub fn tracer(&self) -> &Tracer {
        &self.core.env.tracer
    }

    /// Returns a view of the local replica, which may be stale.
    pub fn view(&self) -> ReplicaView {
        self.core.view.clone()
    }

    /// Returns the node's platform services.
    pub fn env(&self) -> &Env {
        &self.core.env
    }

    /// Returns true if this node is the cell's leader and has applied the first entry of its term.
    pub fn is_serving(&self) -> bool {
        self.core.view.is_serving()
    }

    /// Returns the term in which this node serves the cell.
    ///
    /// # Errors
    /// Returns `NotLeader` or `QuorumLost` if it does not.
    pub fn serving_term(&self) -> Result<u64, CellActionError> {
        match self.core.view.shared.dispatcher.serving() {
            ServingState::Active { term, .. } if self.term.is_some_and(|own| own != term) => {
                Err(CellActionError::NotLeader { leader: None })
            }
            ServingState::Active { term, .. } => Ok(term),
            ServingState::Inactive { .. } | ServingState::QuorumLost { .. }
                if mutant!(ForwardUnfenced) =>
            {
                Ok(self.core.group.status().term)
            }
            ServingState::Inactive { leader } => Err(CellActionError::NotLeader { leader }),
            // The quorum is checked both here and in the Raft group, so the mutant must bypass
            // both.
            ServingState::QuorumLost { .. } if mutant!(ReadWithoutQuorum) => {
                Ok(self.core.group.status().term)
            }
            ServingState::QuorumLost { .. } => Err(CellActionError::QuorumLost),
        }
    }

    /// Proposes a command and returns the state machine's reply.
    ///
    /// # Errors
    /// See [`CellActionError`].
    pub async fn execute(&self, command: Command) -> Result<CommandResult, CellActionError> {
        self.submit(command).await
    }

    /// Submits an action and returns a future for its result.
    ///
    /// If the conversation's actor is running, which it always is while a stream is attached, the
    /// action is in its mailbox when this returns. Otherwise actions are enqueued in the order in
    /// which their futures are first polled.
    pub fn submit(&self, command: Command) -> CellActionFuture {
        match self.try_enqueue(command) {
            Ok(answer) => CellActionFuture(ActionState::Enqueued(answer)),
            Err(EnqueueError::Failed(error)) => {
                CellActionFuture(ActionState::Ready(Some(Err(error))))
            }
            Err(EnqueueError::NoActor { command, .. }) => {
                let handle = self.clone();
                let future = async move { handle.execute_slow_path(*command).await };
                CellActionFuture(ActionState::SlowPath(future.boxed()))
            }
        }
    }

    /// Enqueues an action without waiting, if its conversation is in the local state.
    fn try_enqueue(&self, command: Command) -> Result<ReplyReceiver, EnqueueError> {
        let (term, target) = self.precheck(&command)?;
        let command = Box::new(command);
        let in_state = target.filter(|target| target.is_in_state);
        match in_state.and_then(|target| self.local_actor(target.id, term)) {
            Some(actor) => self.enqueue(&actor, command),
            None => Err(EnqueueError::NoActor { command, stale_actor: None }),
        }
    }

    /// Checks that the command may be proposed. Returns the current term and the conversation whose
    /// actor handles the command.
    fn precheck(
        &self,
        command: &Command,
    ) -> Result<(u64, Option<TargetConversation>), CellActionError> {
        let term = self.serving_term()?;
        let (allowed, target) = self.core.view.with(|cell, _| {
            let allowed = cell.check_version(command);
            let target = event_targets::target_conversation(cell, command)
                .map(|id| TargetConversation { id, is_in_state: event_targets::exists(cell, id) });
            (allowed, target)
        });
        allowed?;

        if let Some(index) = self.core.view.shared.skipped_commands(command) {
            return Err(CellActionError::Refused(Refusal::MachineDefect {
                conversation: target.map(|target| target.id),
                index,
                retry_after_ms: SKIPPED_COMMAND_RETRY_MS,
            }));
        }
        Ok((term, target))
    }

    /// Executes an action whose conversation has no actor yet, or that belongs to no conversation.
    async fn execute_slow_path(
        &self,
        mut command: Command,
    ) -> Result<CommandResult, CellActionError> {
        let (term, target) = self.precheck(&command)?;
        if let Command::Open(open) = &mut command {
            self.rate_limit_open(open)?;
            if let Some(done) = self.check_customer_history(open).await? {
                return Ok(done);
            }
        }

        // Without a conversation, as for a customer's first `Open`, there is no actor to order the
        // command, so it goes straight into the log.
        let Some(target) = target else {
            let _permit = self.acquire_direct_permit()?;
            let payload = self.core.stamp_request(command, self.txn.clone(), self.trace.as_deref());
            return self.core.propose(term, payload).await;
        };

        let conversation = target.id;
        if !target.is_in_state
            && let Some(done) = self.answer_from_archive(conversation, &command).await?
        {
            return Ok(done);
        }

        // An actor can stop between the lookup and the send. It is then replaced.
        let mut command = Box::new(command);
        for _ in 0..ENQUEUE_ATTEMPTS_MAX {
            let actor = self.actor(conversation, term).await?;
            // The actor may be that of a later term.
            self.serving_term()?;
            match self.enqueue(&actor, command) {
                Ok(answer) => return CellActionFuture(ActionState::Enqueued(answer)).await,
                Err(EnqueueError::Failed(error)) => return Err(error),
                Err(EnqueueError::NoActor { command: back, stale_actor }) => {
                    if let Some(stale_actor) = stale_actor {
                        self.core.view.shared.dispatcher.remove_actor(conversation, &stale_actor);
                    }
                    command = back;
                }
            }
        }
        Err(CellActionError::Exhausted { retry_after_ms: BACKPRESSURE_RETRY_MS })
    }

    /// Acquires a permit of the semaphore that limits in-flight actions without a conversation
    /// actor, such as sign-ins.
    fn acquire_direct_permit(&self) -> Result<SemaphorePermit<'_>, CellActionError> {
        let permit = self.core.direct_permits.try_acquire();
        permit.map_err(|_| CellActionError::Exhausted { retry_after_ms: BACKPRESSURE_RETRY_MS })
    }

    /// Puts an action into an actor's mailbox.
    fn enqueue(
        &self,
        actor: &ActorRef,
        command: Box<Command>,
    ) -> Result<ReplyReceiver, EnqueueError> {
        let (answer, receiver) = oneshot::channel();
        let message = ActorMessage::Execute {
            command,
            txn: self.txn.clone(),
            read_sequence: self.read_sequence,
            trace: self.trace.clone(),
            answer,
        };
        match actor.mailbox.try_send(message) {
            Ok(()) => Ok(receiver),
            Err(mailbox::SendError::Closed(ActorMessage::Execute { command, .. })) => {
                Err(EnqueueError::NoActor { command, stale_actor: Some(actor.clone()) })
            }
            Err(mailbox::SendError::Full(_) | mailbox::SendError::Closed(_)) => {
                Err(EnqueueError::Failed(CellActionError::Exhausted {
                    retry_after_ms: BACKPRESSURE_RETRY_MS,
                }))
            }
        }
    }

    /// Returns true if more commands are waiting to commit than the cell can handle promptly.
    pub fn is_overloaded(&self) -> bool {
        let shared = &self.core.view.shared;
        shared.backlog.is_overloaded(shared.mono_ms())
    }

    /// Refuses a request that would start a new conversation while the cell is overloaded. A
    /// customer who has an open conversation is never refused.
    ///
    /// # Errors
    /// Returns `Exhausted` with a retry hint.
    pub fn shed_open(&self, open: &Open) -> Result<(), CellActionError> {
        let is_new = |cell: &Cell, _| cell.state().joined_by(open).is_none();
        if self.is_overloaded() && self.core.view.with(is_new) {
            self.core.view.shared.opens_shed.fetch_add(1, Ordering::Relaxed);
            return Err(CellActionError::Exhausted { retry_after_ms: OVERLOAD_HOLD_MS });
        }
        Ok(())
    }

    /// Returns true if the customer's rate limit allows another request to open a conversation.
    /// Callers use this to refuse a request before doing any lookups for it.
    pub fn allows_open(&self, open: &Open) -> bool {
        let sender = rate_limited_sender(open);
        let now_ms = self.core.view.shared.mono_ms();
        let (max, window_ms) = self.core.customer_rate_limit();
        let open_limiter = self.core.open_limiter.lock();
        open_limiter.has_capacity(open.account.as_str(), sender.as_str(), now_ms, max, window_ms)
    }

    /// Applies the customer rate limit to a request to open a conversation, which has no actor yet
    /// to enforce it.
    fn rate_limit_open(&self, open: &Open) -> Result<(), CellActionError> {
        let (max, window_ms) = self.core.customer_rate_limit();
        let now_ms = self.core.view.shared.mono_ms();
        let taken = self.core.open_limiter.lock().try_acquire(
            open.account.as_str(),
            &rate_limited_sender(open),
            now_ms,
            max,
            window_ms,
        );
        taken.map_err(|retry_after_ms| Refusal::TooManyRequests { retry_after_ms }.into())
    }

    async fn actor(&self, id: ConversationId, term: u64) -> Result<ActorRef, CellActionError> {
        if let Some(actor) = self.local_actor(id, term) {
            return Ok(actor);
        }
        // Confirm leadership first. A stale leader must not report that an existing conversation is
        // missing.
        self.core.group.linearize().await?;
        let missing = Refusal::ConversationNotFound { conversation: id };
        self.local_actor(id, term).ok_or_else(|| missing.into())
    }

    /// Returns the actor of a conversation, starting it if necessary. Returns `None` if the
    /// conversation is not in the local state.
    fn local_actor(&self, id: ConversationId, term: u64) -> Option<ActorRef> {
        let dispatcher = &self.core.view.shared.dispatcher;
        if let Some(actor) = dispatcher.running_actor(id) {
            return Some(actor);
        }
        let exists = self.core.view.with(|cell, _| event_targets::exists(cell, id));
        exists.then(|| dispatcher.get_or_start_actor(id, || activate(&self.core, id, term)))
    }

    /// Reads the state. Unless the handle is [`Self::reading_replica`], the read is linearizable,
    /// and only the leader can serve it.
    ///
    /// # Errors
    /// See [`CellActionError`]; never `OutcomeUnknown`.
    pub async fn read<T: Send>(
        &self,
        read: impl FnOnce(&Cell) -> T + Send,
    ) -> Result<T, CellActionError> {
        if !self.reads_replica {
            self.serving_term()?;
            self.core.group.linearize().await?;
            if self.term.is_some() {
                self.serving_term()?;
            }
        }
        Ok(self.core.view.with(|cell, _| read(cell)))
    }

    /// Attaches a stream, connected through `edge`, that receives a conversation's items after
    /// `cursor`. If `observe` is true, the stream does not count toward customer presence.
    ///
    /// # Errors
    /// See [`CellActionError`]. A cursor beyond the end of the transcript is refused.
    pub async fn attach(
        &self,
        conversation: ConversationId,
        cursor: Sequence,
        observe: bool,
        edge: NodeId,
    ) -> Result<ConversationSubscription, CellActionError> {
        let term = self.serving_term()?;
        let last = || {
            let view = &self.core.view;
            view.with(|cell, _| event_targets::last_sequence(cell, conversation))
        };
        if last().is_none_or(|last| cursor > last) {
            // Confirm leadership first. A stale leader must not reject a valid cursor.
            self.core.group.linearize().await?;
            if last().is_none() {
                let left = self.load_archived(conversation).await?;
                return ConversationSubscription::for_archived(left, cursor);
            }
        }
        for _ in 0..ENQUEUE_ATTEMPTS_MAX {
            let actor = self.actor(conversation, term).await?;
            let (answer, receiver) = oneshot::channel();
            match actor.mailbox.try_send(ActorMessage::Attach { cursor, observe, edge, answer }) {
                Ok(()) => {
                    if let Ok(attached) = receiver.await {
                        return attached;
                    }
                }
                Err(mailbox::SendError::Full(_)) => {
                    return Err(CellActionError::Exhausted {
                        retry_after_ms: BACKPRESSURE_RETRY_MS,
                    });
                }
                Err(mailbox::SendError::Closed(_)) => {}
            }
            self.core.view.shared.dispatcher.remove_actor(conversation, &actor);
        }
        Err(CellActionError::Exhausted { retry_after_ms: BACKPRESSURE_RETRY_MS })
    }

    /// Opens the event stream for an agent's device, connected through `edge`. This also counts as
    /// a heartbeat.
    ///
    /// # Errors
    /// Returns a refusal if `session` is not the agent's current session.
    pub fn subscribe_agent(
        &self,
        agent: &AgentId,
        session: Session,
        edge: NodeId,
    ) -> Result<AgentSubscription, CellActionError> {
        let generation = self.core.view.shared.dispatcher.generation();
        self.heartbeat(agent, session, edge)?;
        self.open_agent_stream(agent, generation)
    }

    /// Opens the event stream for the work that a remote agent, who is signed in to another cell,
    /// has in this cell.
    ///
    /// # Errors
    /// Returns `NotLeader` if this node is not serving the cell.
    pub fn subscribe_remote_agent(
        &self,
        agent: &AgentId,
    ) -> Result<AgentSubscription, CellActionError> {
        let generation = self.core.view.shared.dispatcher.generation();
        self.serving_term()?;
        self.open_agent_stream(agent, generation)
    }

    fn open_agent_stream(
        &self,
        agent: &AgentId,
        generation: u64,
    ) -> Result<AgentSubscription, CellActionError> {
        let (sender, events) = mailbox::bounded("desk", AGENT_STREAM_CAPACITY);
        let end_reason = Arc::new(OnceLock::new());
        let dispatcher = self.core.view.shared.dispatcher.clone();
        let key = dispatcher.next_key();
        let sink = EventSink { sender, end_reason: end_reason.clone() };
        if !dispatcher.add_agent_stream(agent, key, sink, generation) {
            return Err(CellActionError::NotLeader { leader: None });
        }
        Ok(AgentSubscription { events, end_reason, dispatcher, agent: agent.clone(), key })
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
    ) -> Result<(), CellActionError> {
        self.serving_term()?;
        let current = self.core.view.with(|cell, _| event_targets::session(cell, agent));
        let refusal = match current {
            Some(current) if current == session => {
                let now_ms = self.core.view.shared.mono_ms();
                let mut leases = self.core.leases.lock();
                leases.record_heartbeat(agent, session, edge, now_ms);
                return Ok(());
            }
            Some(current) => Refusal::StaleSession { agent: agent.clone(), session, current },
            None => Refusal::AgentNotLoggedIn { agent: agent.clone() },
        };
        Err(refusal.into())
    }

    /// Relays a typing or read indicator to the connected participants. It succeeds even if none
    /// are connected.
    ///
    /// # Errors
    /// Returns `NotLeader` if this node is not serving the cell.
    pub fn send_indicator(
        &self,
        conversation: ConversationId,
        from: IndicatorSender,
        typing: bool,
        read: Sequence,
    ) -> Result<(), CellActionError> {
        let term = self.serving_term()?;
        let missing = Refusal::ConversationNotFound { conversation };
        let actor = self.local_actor(conversation, term).ok_or(missing)?;
        // A late indicator is useless, so it is dropped if the mailbox is full.
        let _ = actor.mailbox.try_send(ActorMessage::Indicator { from, typing, read });
        Ok(())
    }
}

/// The conversation that a command targets.
#[derive(Clone, Copy)]
struct TargetConversation {
    id: ConversationId,
    /// True if the conversation is in the local state.
    is_in_state: bool,
}

/// The reason that an action was not put into a mailbox.
enum EnqueueError {
    /// The action failed and was not applied.
    Failed(CellActionError),
    /// The conversation has no actor, or its actor just stopped for idleness.
    NoActor { command: Box<Command>, stale_actor: Option<ActorRef> },
}

impl From<CellActionError> for EnqueueError {
    fn from(error: CellActionError) -> Self {
        Self::Failed(error)
    }
}

/// Returns the name under which an `Open` is rate limited. Each thread has its own limit, because one
/// sender, such as a contact form, may speak for many people.
fn rate_limited_sender(open: &Open) -> String {
    match &open.thread {
        // A customer key has no control characters, so the name is unambiguous.
        Some(thread) => format!("{}\n{thread}", open.customer.as_str()),
        None => open.customer.as_str().to_owned(),
    }
}
