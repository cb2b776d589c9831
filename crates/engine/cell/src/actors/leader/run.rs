//! The main loop of a cell's leader, which proposes due tasks and monitors agents' heartbeats and
//! the quorum.
//!
//! The node serves nothing until the first entry of its term (the barrier) is applied, and nothing
//! after the term ends. The decision logic is in `step` and `leases`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use acd::command::reply::{CommandResult, Reply};
use acd::command::{Command, CustomerPresence, LeaderStarted, Lease, LeaseState, Tick};
use acd::state::meta::Meta;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use mutants::mutant;
use ports::{Committed, Leadership, ProposeError};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use types::buckets::OwnedBuckets;
use types::ids::{AgentId, CellTime, ConversationId, MachineVersion, RoutingConfigVersion, SiteId};
use types::routing_config::VersionedRoutingConfig;
use types::version::NO_VERSION;

use super::checkpoint::Checkpointer;
use super::leader_contact::LeaderContact;
use super::step::{
    LeaderInputs, LeaderTask, QuorumState, common_version, due, quorum_state, sleep_ms,
};
use super::{ClientEdge, LeaderDeps};
use crate::actors::archived::EvictableRange;
use crate::actors::dispatcher::ServingState;
use crate::actors::event_targets;
use crate::actors::leases::LeaseTracker;

/// Interval of the periodic round that checks agents' heartbeats, the quorum and leader tasks even
/// when the cell is idle, in milliseconds.
const ROUND_MS: u64 = 100;
/// Expected maximum delay between timestamping a tick (the log entry that fires timers) and
/// applying it, in milliseconds. A tick also considers offers that expire within this margin.
const TICK_APPLY_MARGIN_MS: u64 = 1_000;
/// Number of `ROUND_MS` rounds between checks for agents whose heartbeats have stopped or resumed.
const LEASE_ROUNDS: u64 = 5;
/// Maximum number of in-flight proposals that change an agent's presence lease, for example to
/// suspect or lost.
const LEASE_PROPOSALS_MAX: usize = 256;
/// Minimum interval between state inspections while entries are being applied, in milliseconds.
const POLL_INTERVAL_MS: u64 = 2;
/// Time that a new leader gives customers to reconnect before it starts marking those without a
/// stream as disconnected, in milliseconds.
const RECONNECT_GRACE_MS: u64 = 15_000;
/// Maximum number of conversations checked per round for customers who did not reconnect after a
/// leader change.
const SWEEP_BATCH_SIZE: usize = 256;
/// Maximum number of partitions of the cell's conversations scanned per round for customers who did
/// not reconnect after a leader change.
const PARTITIONS_PER_ROUND: usize = 32;
/// Delay before retrying the barrier, the entry that a leader must commit before it serves, in
/// milliseconds.
const BARRIER_RETRY_MS: u64 = 20;
/// How often, `ROUND_MS` apart, the first leader after a restart of all voters checks whether its
/// clock has been compared with the others.
const CLOCK_CHECKS_MAX: u32 = 20;

/// Waits briefly for the node to compare its wall clock with its peers', and returns true if it has.
/// Otherwise the time that the cell was down must not count, because it could end conversations.
async fn is_clock_checked(env: &platform::Env) -> bool {
    for _ in 0..CLOCK_CHECKS_MAX {
        if env.clock.is_settled() {
            return true;
        }
        tokio::time::sleep(Duration::from_millis(ROUND_MS)).await;
    }
    false
}

type Outcome = Result<Committed<Reply>, ProposeError>;
type Proposal = BoxFuture<'static, (ProposalKind, Outcome)>;

/// The purpose of a proposal made by the leader.
enum ProposalKind {
    /// An entry that the leader proposes on its own, such as a timer tick.
    Task(LeaderTask),
    /// A change to an agent's presence lease, caused by missed or resumed heartbeats. It needs no
    /// retry because heartbeats are checked periodically.
    Lease,
    /// A disconnect for a customer who did not reconnect.
    CustomerDisconnected(ConversationId),
    /// A checkpoint with the hashes that a majority of the voters reported.
    Checkpoint,
}

/// Watches leadership changes and runs the leader tasks in each term that this node leads, until
/// the cell is stopped.
pub(crate) async fn run(deps: LeaderDeps) {
    let mut leadership = deps.core.group.leadership();
    let mut contact = LeaderContact::default();
    loop {
        let now = *leadership.borrow_and_update();
        contact.observe(&deps.core.group.status());
        if now.is_self {
            // End the streams of any earlier term. Nothing is served until the barrier is applied.
            let dispatcher = &deps.core.view.shared.dispatcher;
            dispatcher.set_serving(ServingState::Inactive { leader: None });
            deps.core.view.shared.alarms.set_leader_term(now.term);
            LeaderTerm::new(&deps, now.term).serve(&mut leadership, &contact).await;
            if !deps.stop.is_cancelled() && *leadership.borrow() != now {
                continue;
            }
        }
        // Only the leader reports a checkpoint alarm. The next leader collects the hashes again.
        deps.core.view.shared.checkpoint_alarm.lock().take();
        let leader = now.leader.filter(|_| !now.is_self);
        deps.core.view.shared.dispatcher.set_serving(ServingState::Inactive { leader });
        if deps.stop.is_cancelled() {
            break;
        }
        tokio::select! {
            biased;
            () = deps.stop.cancelled() => break,
            changed = leadership.changed() => if changed.is_err() { break },
        }
    }
    deps.core.view.shared.dispatcher.set_serving(ServingState::Inactive { leader: None });
}

/// The reason that the leader must commit a barrier entry before serving.
#[derive(Debug, Clone, Copy)]
enum Barrier {
    /// A new term has started.
    NewTerm {
        /// True if this process has had no contact with a leader since it started.
        after_restart_of_all: bool,
    },
    /// The quorum was restored within the same term.
    QuorumRestored,
}

/// The state of the leader tasks during one term.
struct LeaderTerm<'a> {
    deps: &'a LeaderDeps,
    term: u64,
    proposals: FuturesUnordered<Proposal>,
    in_flight: Vec<LeaderTask>,
    /// Tasks that failed and are not retried until the next round, which prevents a busy loop while
    /// the quorum is lost.
    deferred: Vec<LeaderTask>,
    rounds: u64,
    started: Instant,
    quorum_ok_at: Instant,
    /// Conversations that have yet to be checked for a customer who did not reconnect after a
    /// leader change.
    sweep_queue: Vec<ConversationId>,
    /// The next partition of the cell's conversations to scan for customers who did not reconnect.
    /// It is reset whenever all streams were ended.
    next_partition: usize,
    /// The newest state machine version that every voter supports.
    supported_version: MachineVersion,
    /// The customer hash buckets (the partitions that decide which cell serves a customer) that the
    /// control group assigns to the cell, if its state does not reflect them yet.
    buckets: Option<Arc<OwnedBuckets>>,
    checkpoints: Checkpointer,
}

impl<'a> LeaderTerm<'a> {
    fn new(deps: &'a LeaderDeps, term: u64) -> Self {
        let now = Instant::now();
        Self {
            deps,
            term,
            proposals: FuturesUnordered::new(),
            in_flight: Vec::new(),
            deferred: Vec::new(),
            rounds: 0,
            started: now,
            quorum_ok_at: now,
            sweep_queue: Vec::new(),
            next_partition: 0,
            supported_version: NO_VERSION,
            buckets: None,
            checkpoints: Checkpointer::new(),
        }
    }

    async fn serve(
        mut self,
        leadership: &mut watch::Receiver<Leadership>,
        contact: &LeaderContact,
    ) {
        if !self.begin(leadership, contact).await {
            return;
        }
        self.read_registry();
        let mut applied = self.deps.core.view.applied();
        let mut config_watch = self.deps.routing_config.clone();
        let mut round_at = self.next_round();
        let mut last_round_at = Instant::now();
        loop {
            let inputs = self.read_inputs(&mut config_watch);
            last_round_at = last_round_at.max(Instant::now());
            self.propose_due(inputs, &config_watch);
            let wake_at = self.wake_at(inputs, round_at);
            let poll_at = last_round_at + Duration::from_millis(POLL_INTERVAL_MS);
            tokio::select! {
                biased;
                () = self.deps.stop.cancelled() => return,
                changed = leadership.changed() => {
                    let now = *leadership.borrow_and_update();
                    if changed.is_err() || !now.is_self || now.term != self.term {
                        return;
                    }
                }
                Some((kind, outcome)) = self.proposals.next() => self.on_proposal_done(kind, &outcome),
                () = platform::changed(&mut config_watch) => {}
                collected = self.checkpoints.next() => {
                    if let Some(mark) = self.checkpoints.on_collected(self.deps, collected) {
                        self.propose(ProposalKind::Checkpoint, Command::Checkpoint(mark));
                    }
                }
                () = changed_after(&mut applied, poll_at) => last_round_at = Instant::now(),
                () = sleep_until(wake_at) => {
                    if Instant::now() >= round_at {
                        if self.is_quorum_restored() && !self.resume(leadership).await {
                            return;
                        }
                        round_at = self.next_round();
                        self.run_round();
                    }
                }
            }
        }
    }

    fn next_round(&self) -> Instant {
        self.deps.core.env.timer_clock.next_poll(Duration::from_millis(ROUND_MS))
    }

    /// Commits the first entry of a new term (the barrier) and starts serving. Returns false if the
    /// term ended first.
    async fn begin(
        &mut self,
        leadership: &mut watch::Receiver<Leadership>,
        contact: &LeaderContact,
    ) -> bool {
        let view = &self.deps.core.view;
        let shared = &view.shared;
        let (now, applied) = view.with(|cell, applied| (cell.now(), applied.0));
        shared.clock.lock().become_leader(now, shared.timer_ms());
        let after_restart_of_all =
            !contact.has_seen_leader(applied) && is_clock_checked(&self.deps.core.env).await;
        let barrier = Barrier::NewTerm { after_restart_of_all };
        if mutant!(ServeBeforeBarrier) {
            self.start_serving();
            return true;
        }
        if !self.commit_barrier(barrier, leadership).await {
            return false;
        }
        // After a restart of all voters, the barrier advances cell time by the wall clock, so
        // anchor the clock again.
        let now = view.with(|cell, _| cell.now());
        shared.clock.lock().become_leader(now, shared.timer_ms());
        self.start_serving();
        true
    }

    /// Commits a barrier entry after the quorum is restored and resumes serving. Returns false if
    /// the term ended first. Clients could not be served during the outage, so every agent's
    /// heartbeat timeout and every offer's timeout restarts in full.
    async fn resume(&mut self, leadership: &mut watch::Receiver<Leadership>) -> bool {
        let committed = self.commit_barrier(Barrier::QuorumRestored, leadership).await;
        if committed {
            self.start_serving();
        }
        committed
    }

    /// Starts serving. All streams were ended, so this restarts the tracking of agent heartbeats
    /// and the scan for customers who do not reconnect.
    fn start_serving(&mut self) {
        let core = &self.deps.core;
        *core.leases.lock() = LeaseTracker::default();
        self.started = Instant::now();
        self.quorum_ok_at = self.started;
        self.sweep_queue.clear();
        self.next_partition = 0;
        core.view
            .shared
            .dispatcher
            .set_serving(ServingState::Active { term: self.term, interrupted_ms: None });
    }

    /// Returns true if the quorum is back after its loss ended all streams.
    fn is_quorum_restored(&self) -> bool {
        let core = &self.deps.core;
        let lapsed =
            matches!(core.view.shared.dispatcher.serving(), ServingState::QuorumLost { .. });
        lapsed && core.group.has_quorum()
    }

    /// Returns true if a quorum currently confirms this leader. Timeouts may only fire while this
    /// is true.
    fn is_confirmed(&self) -> bool {
        let core = &self.deps.core;
        core.view.shared.dispatcher.serving().is_confirmed() && core.group.has_quorum()
    }

    /// Returns the milliseconds since a quorum last confirmed this leader.
    fn unconfirmed_ms(&self) -> u64 {
        u64::try_from(self.quorum_ok_at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn barrier_entry(&self, barrier: Barrier) -> LeaderStarted {
        let core = &self.deps.core;
        let shared = &core.view.shared;
        let wall_ms = core.env.clock.now_ms();
        match barrier {
            Barrier::NewTerm { after_restart_of_all } => {
                // The last entry is the latest time at which the previous leader is known to have
                // been alive.
                let last = core.view.with(|cell, _| cell.now());
                let now = shared.clock.lock().stamp(shared.timer_ms());
                LeaderStarted {
                    wall_ms,
                    without_leader_ms: now.since_ms(last),
                    after_restart_of_all,
                }
            }
            Barrier::QuorumRestored => LeaderStarted {
                wall_ms,
                without_leader_ms: self.unconfirmed_ms(),
                after_restart_of_all: false,
            },
        }
    }

    /// Proposes the entry that a leader must commit before serving, retrying until it is applied.
    /// Returns false if the term ended first.
    async fn commit_barrier(
        &mut self,
        barrier: Barrier,
        leadership: &mut watch::Receiver<Leadership>,
    ) -> bool {
        let (deps, term) = (self.deps, self.term);
        loop {
            let entry = self.barrier_entry(barrier);
            let payload = deps.core.stamp(Command::LeaderStarted(entry));
            // Without the barrier, a cell whose disks are full could serve no read and no backup.
            let outcome = tokio::select! {
                biased;
                () = deps.stop.cancelled() => return false,
                () = term_ended(leadership, term) => return false,
                outcome = deps.core.group.propose_in_reserve(term, payload) => outcome,
            };
            match outcome {
                Ok(_) => return true,
                Err(ProposeError::Stopped { .. }) => return false,
                // An expired leader lease also returns `NotLeader`, so only the leadership watch
                // shows whether the term has ended.
                Err(_) => {}
            }
            let current = *leadership.borrow_and_update();
            if !current.is_self || current.term != term || deps.stop.is_cancelled() {
                return false;
            }
            sleep(Duration::from_millis(BARRIER_RETRY_MS)).await;
        }
    }

    /// Returns when to wake up if nothing else happens: at the next deadline or the next round.
    fn wake_at(&self, inputs: LeaderInputs, round_at: Instant) -> Instant {
        let blocked =
            self.in_flight.contains(&LeaderTask::Tick) || self.deferred.contains(&LeaderTask::Tick);
        match sleep_ms(inputs) {
            Some(ms) if !blocked => round_at.min(Instant::now() + Duration::from_millis(ms.max(1))),
            _ => round_at,
        }
    }

    fn read_inputs(
        &self,
        config_watch: &mut watch::Receiver<Option<VersionedRoutingConfig>>,
    ) -> LeaderInputs {
        let shared = &self.deps.core.view.shared;
        let now = shared.clock.lock().stamp(shared.timer_ms());
        let latest_config = config_watch
            .borrow_and_update()
            .as_ref()
            .map_or(RoutingConfigVersion(0), |latest| latest.version);
        let archived = self.archived();
        self.deps.core.view.with(|cell, _| LeaderInputs {
            now,
            deadline: cell.next_deadline(),
            more_due: cell.more_due(),
            active_config: cell.state().meta().config_version,
            latest_config,
            version: cell.version(),
            supported_version: self.supported_version,
            buckets_due: self.buckets.is_some(),
            eviction_due: archived.is_some_and(|safe| {
                let archive = &cell.state().meta().archive;
                safe.after == archive.upto && safe.next.rewrites == archive.rewrites
            }),
        })
    }

    /// Returns the range of ended conversations that may be evicted from memory, if enough replicas
    /// confirmed in this term that they have archived it.
    fn archived(&self) -> Option<EvictableRange> {
        let confirmed = *self.deps.archived.borrow();
        confirmed.filter(|safe| safe.term == self.term)
    }

    fn propose_due(
        &mut self,
        inputs: LeaderInputs,
        config_watch: &watch::Receiver<Option<VersionedRoutingConfig>>,
    ) {
        let blocked: Vec<LeaderTask> =
            self.in_flight.iter().chain(&self.deferred).copied().collect();
        for task in due(inputs, &blocked) {
            if task == LeaderTask::Tick && !self.is_confirmed() {
                self.deferred.push(task);
                continue;
            }
            let command = match task {
                LeaderTask::MatchMore => Command::MatchMore,
                LeaderTask::Tick => Command::Tick(self.build_tick(inputs.now)),
                LeaderTask::RaiseVersion => Command::RaiseVersion(self.supported_version),
                LeaderTask::HoldBuckets => match self.buckets.clone() {
                    Some(buckets) => Command::AssignBuckets(buckets),
                    None => continue,
                },
                LeaderTask::AdoptConfig => match config_watch.borrow().clone() {
                    Some(newest) => Command::ActivateRoutingConfig(newest),
                    None => continue,
                },
                LeaderTask::EvictArchived => match self.archived() {
                    Some(safe) => Command::ArchivedUpto(safe.next),
                    None => continue,
                },
            };
            let view = &self.deps.core.view;
            if view.with(|cell, _| cell.check_version(&command).is_err()) {
                self.deferred.push(task);
                continue;
            }
            self.in_flight.push(task);
            self.propose(ProposalKind::Task(task), command);
        }
    }

    /// Builds a tick, the log entry that fires timers. It lists the agents whose expiring offers
    /// must not count as missed, because their edge is unreachable or their site is degraded.
    fn build_tick(&self, now: CellTime) -> Tick {
        let by = now.plus_ms(TICK_APPLY_MARGIN_MS);
        let core = &self.deps.core;
        let due = core.view.with(|cell, _| event_targets::agents_with_expiring_offers(cell, by));
        let (degraded, others): (Vec<_>, Vec<_>) =
            due.into_iter().partition(|(_, site)| core.faults.is_degraded(site));
        let mut excused = self.unreachable_agents(others);
        excused.extend(degraded.into_iter().map(|(agent, _)| agent));
        Tick { unreachable: excused.into_iter().collect() }
    }

    /// Returns the given agents whose edge this node cannot reach.
    fn unreachable_agents(&self, agents: Vec<(AgentId, SiteId)>) -> BTreeSet<AgentId> {
        let core = &self.deps.core;
        let leases = core.leases.lock();
        let lost = |(agent, site): (AgentId, SiteId)| {
            let edge = leases.edge(&agent);
            let edge = edge.map_or(ClientEdge::AnyOf(site), ClientEdge::Node);
            core.faults.is_edge_unreachable(&edge).then_some(agent)
        };
        agents.into_iter().filter_map(lost).collect()
    }

    fn propose(&mut self, kind: ProposalKind, command: Command) {
        let payload = self.deps.core.stamp(command);
        let group = self.deps.core.group.clone();
        let term = self.term;
        self.proposals.push(async move { (kind, group.propose(term, payload).await) }.boxed());
    }

    fn on_proposal_done(&mut self, kind: ProposalKind, outcome: &Outcome) {
        match kind {
            ProposalKind::Task(task) => {
                self.in_flight.retain(|in_flight| *in_flight != task);
                if task == LeaderTask::HoldBuckets {
                    self.read_registry();
                }
                // A task that failed or was refused is retried in the next round, not immediately.
                if !matches!(outcome, Ok(Committed { reply: Ok(_), .. })) {
                    self.deferred.push(task);
                }
            }
            ProposalKind::CustomerDisconnected(conversation) if outcome.is_err() => {
                self.sweep_queue.push(conversation);
            }
            ProposalKind::Checkpoint => self.checkpoints.on_proposal_done(outcome.is_err()),
            ProposalKind::CustomerDisconnected(_) | ProposalKind::Lease => {}
        }
        if let Ok(Committed { reply: Err(refusal), index }) = outcome {
            tracing::debug!(index, %refusal, "a leader task was refused");
        }
        if let Ok(Committed { reply: Ok(CommandResult::Ticked(ticked)), index }) = outcome {
            tracing::trace!(index, fired = ticked.fired, "deadlines fired");
        }
    }

    fn run_round(&mut self) {
        self.rounds += 1;
        self.deferred.clear();
        self.watch_quorum();
        let confirmed = self.is_confirmed();
        if confirmed {
            self.checkpoints.start_if_due(self.deps);
        }
        if self.rounds.is_multiple_of(LEASE_ROUNDS) {
            if confirmed {
                self.check_leases();
            }
            self.read_registry();
        }
        if confirmed && self.started.elapsed() >= Duration::from_millis(RECONNECT_GRACE_MS) {
            self.sweep_customer_presence();
        }
    }

    /// Reads from the control group the state machine version that the voters support and the
    /// customer hash buckets assigned to this cell, and compares the buckets with the cell's state.
    fn read_registry(&mut self) {
        let LeaderDeps { registry, core, .. } = self.deps;
        let voters = core.group.status().voters;
        self.supported_version =
            common_version(voters.iter().map(|voter| registry.machine_version(*voter)));
        let due = registry.buckets(self.deps.cell).filter(|due| {
            let held = |meta: &Meta| meta.buckets.as_ref().is_some_and(|held| held.covers(due));
            !core.view.with(|cell, _| held(cell.state().meta()))
        });
        self.buckets = due.map(Arc::new);
    }

    fn watch_quorum(&mut self) {
        let core = &self.deps.core;
        let dispatcher = &core.view.shared.dispatcher;
        if matches!(dispatcher.serving(), ServingState::QuorumLost { .. }) {
            return;
        }
        let ok = core.group.has_quorum();
        if ok {
            self.quorum_ok_at = Instant::now();
        }
        let since_ms = self.unconfirmed_ms();
        // Streams are marked as interrupted for one more lease, and then ended.
        let limit_ms = u64::try_from(core.group.leader_lease().as_millis()).unwrap_or(u64::MAX);
        let next = match quorum_state(ok, 0, since_ms, limit_ms) {
            QuorumState::Held => ServingState::Active { term: self.term, interrupted_ms: None },
            QuorumState::Interrupted { since_ms } => {
                ServingState::Active { term: self.term, interrupted_ms: Some(since_ms) }
            }
            QuorumState::Lost => ServingState::QuorumLost { term: self.term },
        };
        dispatcher.set_serving(next);
    }

    fn check_leases(&mut self) {
        let core = &self.deps.core;
        let capacity = LEASE_PROPOSALS_MAX.saturating_sub(self.proposals.len());
        let lost =
            self.unreachable_agents(core.view.with(|cell, _| event_targets::agent_sites(cell)));
        let now_ms = core.view.shared.mono_ms();
        let now = core.view.shared.clock.lock().stamp(core.view.shared.timer_ms());
        let changes = core.view.with(|cell, _| {
            let sessions = event_targets::sessions(cell, &lost, now);
            let lost_ms =
                |agent: &AgentId| cell.state().lost_timeout_ms(agent, lost.contains(agent));
            core.leases.lock().changes(&sessions, now_ms, lost_ms)
        });
        for (agent, session, state) in changes.into_iter().take(capacity) {
            let our_fault = state != LeaseState::Alive && lost.contains(&agent);
            self.propose(
                ProposalKind::Lease,
                Command::Lease(Lease { agent, session, state, our_fault }),
            );
        }
    }

    /// Checks the next batch of conversations after a leader change. Customers who have not
    /// reconnected are marked as disconnected by a server-side fault.
    fn sweep_customer_presence(&mut self) {
        let view = &self.deps.core.view;
        let shard_count = view.with(|cell, _| cell.state().conversation_shard_count());
        let until = shard_count.min(self.next_partition + PARTITIONS_PER_ROUND);
        while self.next_partition < until && self.sweep_queue.len() < SWEEP_BATCH_SIZE {
            // Read one partition per lock acquisition, because readers block the apply loop.
            let part = self.next_partition;
            let connected = view.with(|cell, _| event_targets::recorded_as_connected(cell, part));
            self.sweep_queue.extend(connected);
            self.next_partition += 1;
        }
        let batch = self.sweep_queue.len().min(SWEEP_BATCH_SIZE);
        let waiting: Vec<ConversationId> = self.sweep_queue.drain(..batch).collect();
        for conversation in waiting {
            if !self.deps.core.view.shared.dispatcher.has_customer(conversation) {
                self.propose(
                    ProposalKind::CustomerDisconnected(conversation),
                    customer_disconnected(conversation),
                );
            }
        }
    }
}

/// Resolves when this node is no longer the leader in `term`.
async fn term_ended(leadership: &mut watch::Receiver<Leadership>, term: u64) {
    loop {
        let now = *leadership.borrow_and_update();
        if !now.is_self || now.term != term || leadership.changed().await.is_err() {
            return;
        }
    }
}

fn customer_disconnected(conversation: ConversationId) -> Command {
    Command::CustomerPresence(CustomerPresence { conversation, attached: false, our_fault: true })
}

/// Resolves when the applied index has changed, but not before `poll_at`.
async fn changed_after(applied: &mut watch::Receiver<u64>, poll_at: Instant) {
    // An idle cell needs no timer. The clone leaves the change unseen, in case this is canceled.
    platform::changed(&mut applied.clone()).await;
    sleep_until(poll_at).await;
    platform::changed(applied).await;
}
