//! Drives one run: bootstrap the cluster, serve clients under faults, heal all faults, then verify
//! that all open work completes, and that no request or reply was lost on its way through the inbox.
//!
//! Every phase has a time limit, and the first violation ends the run. The inputs come from
//! `params` and `faults`, and the invariants are evaluated by `checker`.

mod broken_link;
mod site_loss;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use acd::command::idempotency::IDEMPOTENCY_TTL_MS;
use acd::conversation::Conversation;
use kit::Purges;
use platform::memory::{MemoryDisk, Unsynced};
use types::ids::{CellId, ConversationId};

use crate::checker::conversation::HistoryReport;
use crate::checker::groups::CrossCellTraffic;
use crate::checker::history::Outcome;
use crate::checker::{Checker, ViolationReport};
use crate::cluster::{Cluster, ExitReason, check_fatal_error};
use crate::faults::{Fault, FaultInjector, FaultKind};
use crate::invariants::messages::spool_delivered;
use crate::invariants::requests_answered::TicketCoverage;
use crate::invariants::routing::due_deadlines_fire::{self, DueDeadlines};
use crate::load::{self, SimOperator, WorkloadState};
use crate::params::RunParams;
use crate::trace::Trace;
use crate::world::{NetworkStats, Termination, World};

/// Time limit for the cluster to bootstrap, in simulated milliseconds.
const BOOTSTRAP_TIMEOUT_MS: u64 = 180_000;
/// Time limit for every node to become ready after all faults are healed.
const READY_TIMEOUT_MS: u64 = 120_000;
/// Time limit for removing lost nodes and promoting their replacements to voters.
const REPLACE_TIMEOUT_MS: u64 = 300_000;
/// Time limit for firing the deadlines that are due once every node is ready. That takes at most an
/// election and a few log entries.
const DEADLINES_TIMEOUT_MS: u64 = 120_000;
/// Time limit for every node to complete a purge. Slow nodes fetch their tables, and copy them in turn.
const PURGE_TIMEOUT_MS: u64 = 600_000;
/// Time limit for serving all open conversations.
const DRAIN_TIMEOUT_MS: u64 = 3_600_000;
/// Time limit for the inbox's audit. It reports a violation by itself after half an hour, plus the time
/// of its last reading.
const AUDIT_TIMEOUT_MS: u64 = 7_200_000;
/// Time limit for all requests for other cells' agents, and the capacity reserved for them, to be
/// released. It also limits the wait for log compaction.
const RELEASE_TIMEOUT_MS: u64 = 120_000;
/// Time limit for delivering the messages that isolated sites stored. A cell remembers only a
/// limited number of a customer's requests to open a conversation, so a delivery may first have to
/// wait for the oldest one to expire.
const SPOOL_TIMEOUT_MS: u64 = IDEMPOTENCY_TTL_MS + RELEASE_TIMEOUT_MS;
/// Time limit for in-flight sends to complete: three attempts of 60 s or six of 15 s, plus the
/// pauses between them.
const SENDS_TIMEOUT_MS: u64 = 400_000;
/// Base time limit for the final reads on every node. [`READ_MS`] is added per conversation.
const READS_TIMEOUT_MS: u64 = 600_000;
/// Time allowed per conversation in the final reads. Reads are sequential and take two round trips
/// of up to 260 ms each.
const READ_MS: u64 = 600;
/// Maximum time step while no packet is due, in milliseconds. This is comparable to one tick in
/// seeds with long ticks.
const IDLE_STEP_MS: u64 = 5;
/// Interval between full-state checks, which also run at the end. After each entry, only the state
/// that it touched is checked.
const SWEEP_MS: u64 = 1_000;
/// Delay before restarting a process that exited by itself.
const RESTART_DELAY_MS: u64 = 2_000;
/// Minimum traffic for a run to count as a test: during the fault phase, at least one message must
/// be acknowledged per this many of a client's mean pauses between actions.
const PAUSES_PER_MESSAGE_MAX: u64 = 4;
/// If at least this many faults are scheduled, at least one must be injected, or the run fails
/// because it tested nothing.
const FAULTS_FOR_ONE_INJECTION: usize = 5;

/// The statistics and violations of a completed run.
#[derive(Debug, Default)]
pub struct RunReport {
    /// Total simulated time, in milliseconds.
    pub ran_ms: u64,
    /// Number of log entries applied across all Raft groups.
    pub entries: u64,
    /// Number of terms that had a leader.
    pub elections: u64,
    /// Number of running cells.
    pub cells: usize,
    /// Routing traffic between cells.
    pub cross_cell: CrossCellTraffic,
    /// Number of log entries that stored more than one message.
    pub batches: u64,
    /// What the invariants about tickets have checked.
    pub tickets: TicketCoverage,
    /// The size of each table of records at the end of the run, in bytes.
    pub table_sizes: Vec<u64>,
    /// Number of faults injected, by kind.
    pub faults: BTreeMap<FaultKind, u64>,
    /// Whether the status claimed that a site could be lost, so that one was.
    pub has_lost_site: bool,
    /// Whether every node served its clients while a link between two sites was broken.
    pub has_survived_broken_link: bool,
    /// Number of processes that exited by themselves, by reason.
    pub exits: BTreeMap<String, u64>,
    /// Number of conversations that clients observed.
    pub conversations: usize,
    /// Number of acknowledged messages.
    pub messages: usize,
    /// Number of calls by outcome: succeeded, refused and unknown.
    pub calls: [usize; 3],
    /// Network traffic counters.
    pub network: NetworkStats,
    /// The result of the linearizability check.
    pub linearizability: HistoryReport,
    /// The violations found.
    pub violations: Vec<ViolationReport>,
}

/// A simulation run in progress.
pub struct Simulation {
    params: RunParams,
    world: World,
    cluster: Cluster,
    checker: Checker,
    shared: WorkloadState,
    faults: FaultInjector,
    exits: BTreeMap<String, u64>,
    down_since: BTreeMap<usize, u64>,
    swept_ms: u64,
    has_lost_site: bool,
    has_survived_broken_link: bool,
}

/// Signals that a phase ended early because of a violation.
struct Violated;

/// Rejects a run with too few messages or no injected faults, because it tested nothing. Log
/// entries do not count, since elections and the control group produce them without any clients.
fn check_coverage(
    params: &RunParams,
    planned: usize,
    report: &RunReport,
) -> Result<(), ViolationReport> {
    let messages_min = 1 + params.fault_phase_ms / (PAUSES_PER_MESSAGE_MAX * params.pace_ms);
    let detail = match (report.messages as u64, planned) {
        (messages, _) if messages < messages_min => {
            format!("only {messages} messages were acknowledged")
        }
        (_, planned) if planned >= FAULTS_FOR_ONE_INJECTION && report.faults.is_empty() => {
            format!("none of the {planned} scheduled faults could be injected")
        }
        _ => return Ok(()),
    };
    Err(ViolationReport::new("every run exercises the cluster", "the run", detail))
}

impl Simulation {
    /// Sets up a run without starting any node.
    pub fn new(params: &RunParams, trace: Trace) -> Self {
        let checker = Checker::new(trace.clone());
        let mut world = World::new(params.seed, params.tick_ms, params.window, trace);
        let cluster = Cluster::new(&mut world, params, &checker);
        let shared = WorkloadState::new(&checker, params.pace_ms);
        Self {
            faults: FaultInjector::new(&shared),
            shared,
            params: params.clone(),
            world,
            cluster,
            checker,
            exits: BTreeMap::new(),
            down_since: BTreeMap::new(),
            swept_ms: 0,
            has_lost_site: false,
            has_survived_broken_link: false,
        }
    }

    /// Executes the run with the given fault schedule and returns its report.
    pub fn execute(mut self, schedule: &[Fault]) -> RunReport {
        // The error can be ignored because the checker has already recorded the violation.
        drop(self.phases(schedule));
        let params = self.params.clone();
        let mut report = self.report();
        if report.violations.is_empty() {
            let coverage = check_coverage(&params, schedule.len(), &report);
            report.violations.extend(coverage.err());
        }
        report
    }

    fn phases(&mut self, schedule: &[Fault]) -> Result<(), Violated> {
        self.bootstrap()?;
        if self.params.has_old_records {
            self.store_old_records()?;
            self.start_erasures();
        }
        let token = self.cluster.admin_token();
        self.shared.authenticate(token.expect("the nodes are running"));
        load::start(&mut self.world, &self.cluster, &self.params, &self.shared);
        self.set_links();
        self.fault_phase(schedule)?;
        if !schedule.is_empty() && self.has_site_loss_trial() {
            self.try_site_loss()?;
        }
        self.heal_all();
        self.liveness_phase()?;
        self.run_until(SENDS_TIMEOUT_MS, "every send completes", |run| {
            run.shared.all_sends_recorded()
        })?;
        self.wait_for_workers()?;
        self.final_reads()?;
        self.sweep();
        self.check_spool_delivered();
        Ok(())
    }

    /// Returns false if any disk was damaged or lost. It may have held a spooled message's only copy.
    fn are_disks_intact(&self) -> bool {
        !self.faults.has_damaged() && self.cluster.lost_nodes().is_empty()
    }

    /// Checks that all messages that isolated sites stored for later delivery were delivered.
    fn check_spool_delivered(&self) {
        if !self.are_disks_intact() {
            return;
        }
        let spooled = self.checker.guarantees(|guarantees| guarantees.spooled.clone());
        let found = self
            .checker
            .groups(|groups| spool_delivered::check(&spooled, |id| groups.has_message(id)));
        let found = found.map_err(|(rule, detail)| ViolationReport::new(rule, "the sites", detail));
        self.checker.check(found);
    }

    /// Sets the latency of every link: random between sites, and low within a site.
    fn set_links(&mut self) {
        let sites = self.params.sites.len();
        let nodes = self.cluster.nodes();
        let site = |host: usize| match nodes.get(host) {
            Some(node) => node.site,
            None => (host - nodes.len()) % sites,
        };
        let (min, max) = self.params.delay_us;
        let random = platform::Random::from_seed(self.params.seed ^ 0xd157);
        let mut distance = BTreeMap::new();
        for from in 0..sites {
            for to in from..sites {
                let far = min + random.below(max - min + 1);
                distance.insert((from, to), if from == to { 150 } else { far });
            }
        }
        for from in 0..self.world.hosts() {
            for to in 0..self.world.hosts() {
                let pair = (site(from).min(site(to)), site(from).max(site(to)));
                self.world.net().link(from, to, |link| {
                    link.delay_us = distance[&pair];
                    link.jitter_us = self.params.jitter_us;
                });
            }
        }
    }

    fn bootstrap(&mut self) -> Result<(), Violated> {
        self.set_links();
        let first = self.cluster.initial_nodes();
        for index in &first {
            self.cluster.start(&mut self.world, *index, &self.params);
        }
        let is_bootstrapped = |run: &Self| {
            first.iter().all(|index| run.cluster.is_ready(*index))
                && run.checker.groups(|groups| groups.running_cell_count())
                    >= run.params.initial_cells
        };
        self.run_until(BOOTSTRAP_TIMEOUT_MS, "the cluster bootstraps", is_bootstrapped)
    }

    /// Fills the first cell, and waits for the purge after which only the tables have those records.
    fn store_old_records(&mut self) -> Result<(), Violated> {
        self.cluster.spawn_on(0, load::purges::store_old_records);
        self.run_until(PURGE_TIMEOUT_MS, "the old records are stored and purged", |run| {
            run.purges().any(|purges| purges.completed > 0)
        })
    }

    /// Has every running node erase customers during the faults.
    fn start_erasures(&self) {
        for index in self.node_indexes() {
            let checker = self.checker.clone();
            self.cluster.spawn_on(index, |context| load::erasures::run(context, checker));
        }
    }

    /// Returns what each running node knows of the purges.
    fn purges(&self) -> impl Iterator<Item = Purges> {
        let contexts = self.node_indexes().filter_map(|index| self.cluster.service_context(index));
        contexts.map(|context| load::purges::known_to(&context))
    }

    fn fault_phase(&mut self, schedule: &[Fault]) -> Result<(), Violated> {
        let began_ms = self.world.now_ms();
        let mut next = schedule.iter().peekable();
        let mut next_poll_ms = began_ms;
        while self.world.now_ms() - began_ms < self.params.fault_phase_ms {
            let now_ms = self.world.now_ms();
            while let Some(fault) = next.next_if(|fault| began_ms + fault.at_ms <= now_ms) {
                let until_ms = now_ms + fault.duration_ms;
                let injected = self.faults.inject(
                    &mut self.world,
                    &mut self.cluster,
                    &self.params,
                    fault,
                    until_ms,
                );
                if injected {
                    self.checker.record_event(|| fault.to_string());
                } else {
                    self.checker.trace(|| format!("{fault} (skipped)"));
                }
            }
            self.heal_expired(now_ms);
            if now_ms >= next_poll_ms {
                next_poll_ms = now_ms + self.params.poll_ms;
                self.faults.repair(&mut self.world, &mut self.cluster, &self.params);
            }
            self.step()?;
        }
        Ok(())
    }

    fn heal_expired(&mut self, now_ms: u64) {
        let over =
            self.faults.heal_expired(&mut self.world, &mut self.cluster, &self.params, now_ms);
        for fault in over {
            let (number, kind) = (fault.number, fault.kind);
            self.checker.record_event(|| format!("end of fault {number}: {kind}"));
        }
    }

    fn heal_all(&mut self) {
        self.heal_expired(u64::MAX);
        self.cluster.clear_failures();
        for index in 0..self.cluster.nodes().len() {
            if self.cluster.has_failed_log(index) {
                self.cluster.terminate(
                    &mut self.world,
                    index,
                    Termination::Killed,
                    &Unsynced::Kept,
                );
            }
            if !self.world.is_up(self.cluster.nodes()[index].host) {
                self.cluster.start(&mut self.world, index, &self.params);
            }
        }
    }

    /// Waits until every node is ready, replacing any node that fails because its disk is damaged.
    fn wait_until_ready(&mut self) -> Result<(), Violated> {
        let all_ready = |run: &Self| run.node_indexes().all(|index| run.cluster.is_ready(index));
        loop {
            self.run_until(READY_TIMEOUT_MS, "every node becomes ready after faults end", |run| {
                run.cluster.failed_node().is_some() || all_ready(run)
            })?;
            let Some(index) = self.cluster.failed_node() else {
                return Ok(());
            };
            self.checker.record_event(|| format!("node {index} is replaced with an empty disk"));
            self.down_since.remove(&index);
            self.cluster.replace(&mut self.world, index, &self.params);
        }
    }

    /// Replaces each permanently lost node and has an operator remove the old one from the cluster.
    fn replace_lost(&mut self) -> Result<(), Violated> {
        self.cluster.replace_lost(&mut self.world, &self.params);
        self.wait_until_ready()?;
        let lost = self.cluster.lost_nodes();
        let mut operator = SimOperator::new("operator", &self.shared);
        let is_removed =
            operator.spawn(&mut self.world, &self.cluster, |ctx| load::remove_nodes(ctx, lost));
        let replaced = |run: &Self| {
            let cluster = &run.cluster;
            let is_done =
                |index| cluster.runs_assigned_voters(index) && cluster.has_forgotten_removed(index);
            is_removed.load(Ordering::Relaxed) && run.node_indexes().all(is_done)
        };
        self.run_until(REPLACE_TIMEOUT_MS, "lost nodes are replaced", replaced)
    }

    fn liveness_phase(&mut self) -> Result<(), Violated> {
        self.shared.wind_down();
        self.replace_lost()?;
        self.wait_for_due_deadlines()?;
        self.serve_live_chats()?;
        if self.has_broken_link_trial() {
            self.try_broken_link()?;
        }
        let spool_empty = |run: &Self| {
            let kept = run.node_indexes().filter_map(|index| run.cluster.inspector(index));
            kept.map(|inspector| inspector.spooled_messages()).sum::<usize>() == 0
        };
        self.run_until(SPOOL_TIMEOUT_MS, "spooled messages are delivered", spool_empty)?;
        self.audit_inbox()?;
        self.shared.clear_inbox();
        let drained = |run: &Self| {
            run.checker
                .groups(|groups| groups.cells().all(|(_, cell)| cell.state().meta().open == 0))
        };
        self.run_until_done(
            DRAIN_TIMEOUT_MS,
            "all open conversations are served after faults end",
            drained,
            |run| run.any_open_conversation(|_| true),
        )?;
        self.run_until_done(
            RELEASE_TIMEOUT_MS,
            "every remote agent request is released",
            |run| run.any_remote_request().is_none(),
            Self::any_remote_request,
        )?;
        // A node completes a purge only after all of its replicas have caught up.
        self.run_until(PURGE_TIMEOUT_MS, "every purge completes", |run| {
            run.purges().all(|purges| purges.completed >= purges.started)
        })?;
        let bounded =
            |run: &Self| run.node_indexes().all(|index| run.cluster.logs_are_bounded(index));
        self.run_until(RELEASE_TIMEOUT_MS, "every log is compacted", bounded)
    }

    /// Waits until every deadline that is due now has fired.
    fn wait_for_due_deadlines(&mut self) -> Result<(), Violated> {
        let due = self.checker.groups(|groups| DueDeadlines::new(groups.cells()));
        self.run_until(DEADLINES_TIMEOUT_MS, due_deadlines_fire::RULE, |run| {
            run.checker.groups(|groups| due.have_fired(groups.cells()))
        })
    }

    /// Waits until every live chat has ended, or has become a message that its customer left.
    fn serve_live_chats(&mut self) -> Result<(), Violated> {
        let live_chat = |run: &Self| run.any_open_conversation(|found| !found.asynchronous);
        // An unserved chat also stops being live once its customer leaves, so check the waiting
        // customers too.
        let served = |run: &Self| run.shared.all_served() && live_chat(run).is_none();
        self.run_until_done(
            DRAIN_TIMEOUT_MS,
            "all live chats are served after faults end",
            served,
            live_chat,
        )
    }

    /// Checks the tickets and their replies, while some of them still wait for staff.
    fn audit_inbox(&mut self) -> Result<(), Violated> {
        let are_disks_intact = self.are_disks_intact();
        let had_faults = !self.faults.counts.is_empty();
        let audit = move |ctx| load::audit_inbox(ctx, had_faults, are_disks_intact);
        let mut auditor = SimOperator::new("auditor", &self.shared);
        let is_done = auditor.spawn(&mut self.world, &self.cluster, audit);
        self.run_until(AUDIT_TIMEOUT_MS, "the inbox can be read", |_| {
            is_done.load(Ordering::Relaxed)
        })
    }

    /// Returns any conversation that has not ended and that `is_wanted`.
    fn any_open_conversation(
        &self,
        is_wanted: fn(&Conversation) -> bool,
    ) -> Option<ConversationId> {
        self.checker.groups(|groups| {
            let all = groups.cells().flat_map(|(_, cell)| cell.state().conversations());
            all.filter(|one| !one.phase.is_over() && is_wanted(one)).map(|one| one.id).next()
        })
    }

    /// Returns any conversation for which a request for another cell's agent, or capacity reserved
    /// for it, is still outstanding.
    fn any_remote_request(&self) -> Option<ConversationId> {
        self.checker.groups(|groups| {
            let mut cells = groups.cells();
            cells.find_map(|(group, cell)| {
                let (across, cell) = (cell.state().cross_cell(), CellId(group));
                let claim = across
                    .all_remote_requests(cell)
                    .next()
                    .map(|(_, claim)| ConversationId { cell, index: claim.conversation });
                let slot =
                    || across.all_reservations(cell).next().map(|(_, slot)| slot.conversation);
                claim.or_else(slot)
            })
        })
    }

    /// Returns the indexes of all nodes. Each must be ready once all faults are healed.
    fn node_indexes(&self) -> std::ops::Range<usize> {
        0..self.cluster.nodes().len()
    }

    /// Waits until the workers have seen every event that is in a cell's feed now.
    fn wait_for_workers(&mut self) -> Result<(), Violated> {
        let ends: Vec<(u32, u64)> = self.checker.groups(|groups| {
            let cells = groups.cells();
            cells.map(|(group, cell)| (group, *cell.state().records().feed_range().end())).collect()
        });
        self.run_until(RELEASE_TIMEOUT_MS, "workers see every event", |run| {
            run.checker.records(|facts| ends.iter().all(|(group, end)| facts.seen(*group) >= *end))
        })
    }

    /// Reads every conversation through every node.
    fn final_reads(&mut self) -> Result<(), Violated> {
        let nodes = self.cluster.nodes().iter();
        let addresses: Vec<String> =
            nodes.map(|node| self.cluster.api_address(node.host)).collect();
        let remaining = Arc::new(AtomicUsize::new(addresses.len()));
        for (index, address) in addresses.into_iter().enumerate() {
            let host = self.world.add_host(&format!("reader-{index}"));
            let (shared, remaining) = (self.shared.clone(), remaining.clone());
            self.world.start(host, MemoryDisk::default(), move |env| async move {
                let done = move || {
                    remaining.fetch_sub(1, Ordering::Relaxed);
                };
                load::read_everything(env, shared, address, done).await;
            });
        }
        let count = self.checker.guarantees(|known| known.conversations().len());
        let within_ms = READS_TIMEOUT_MS + count as u64 * READ_MS;
        self.run_until(within_ms, "every node reads every conversation", |_| {
            remaining.load(Ordering::Relaxed) == 0
        })
    }

    fn run_until(
        &mut self,
        within_ms: u64,
        what: &'static str,
        condition: impl Fn(&Self) -> bool,
    ) -> Result<(), Violated> {
        self.run_until_done(within_ms, what, condition, |_| None)
    }

    /// Steps the simulation until `condition` is true. After `within_ms`, reports a liveness
    /// violation about the conversation that `remaining` returns, if any.
    fn run_until_done(
        &mut self,
        within_ms: u64,
        what: &'static str,
        condition: impl Fn(&Self) -> bool,
        remaining: impl Fn(&Self) -> Option<ConversationId>,
    ) -> Result<(), Violated> {
        let began_ms = self.world.now_ms();
        let mut next_poll_ms = began_ms;
        loop {
            let now_ms = self.world.now_ms();
            // Evaluate the condition only at the poll interval, because it may scan every entry on
            // every node.
            if now_ms >= next_poll_ms {
                next_poll_ms = now_ms + self.params.poll_ms;
                if condition(self) {
                    return Ok(());
                }
            }
            if now_ms - began_ms > within_ms {
                let subject = remaining(self).map(|id| format!("conversation {id}"));
                let subject = subject.unwrap_or_else(|| "the cluster".to_owned());
                let (within_s, cluster_status) = (within_ms / 1_000, self.cluster_status());
                let detail = format!("timed out after {within_s} s: {cluster_status}");
                let mut violation = ViolationReport::new("liveness", &*subject, detail);
                violation.context.push(format!("rule: {what}"));
                violation.context.extend(self.checker.recent_events(&subject));
                self.checker.report(violation);
                return Err(Violated);
            }
            self.step()?;
        }
    }

    /// Describes the status and Raft progress of every node, for liveness violation reports.
    fn cluster_status(&self) -> String {
        let node = |index: usize| {
            let up = self.world.is_up(self.cluster.nodes()[index].host);
            let (ready, ended) = (self.cluster.is_ready(index), self.cluster.exit_reason(index));
            let status = self.cluster.inspector(index).map(|inspector| {
                let groups = inspector.groups();
                let status = |group: &u32| {
                    let status = inspector.status(*group).unwrap_or_default();
                    format!(
                        "group {group}: term {} leader {:?} applied {} of {}",
                        status.term, status.leader, status.applied, status.last_log
                    )
                };
                groups.iter().map(status).collect::<Vec<_>>().join("; ")
            });
            format!("node {index} up {up} ready {ready} exit {ended:?} {status:?}")
        };
        let nodes: Vec<String> = (0..self.cluster.nodes().len()).map(node).collect();
        nodes.join(" | ")
    }

    fn step(&mut self) -> Result<(), Violated> {
        self.world.advance(IDLE_STEP_MS);
        self.faults.apply_power_cuts(&mut self.world, &mut self.cluster);
        self.faults.isolate_partial_leaders(&self.world, &self.cluster);
        let now_ms = self.world.now_ms();
        self.checker.set_now_us(now_ms * 1_000);
        self.supervise_processes(now_ms);
        if now_ms >= self.swept_ms + SWEEP_MS {
            self.swept_ms = now_ms;
            self.sweep();
        }
        if self.checker.is_violated() { Err(Violated) } else { Ok(()) }
    }

    /// Runs the full-state and disk usage checks.
    fn sweep(&self) {
        let swept = self.checker.groups(|groups| groups.sweep());
        self.checker.check(swept);
        self.checker.check_files(self.cluster.nodes().len());
    }

    /// Restarts processes that exited by themselves, and checks that each fatal error was caused by
    /// a disk failure.
    fn supervise_processes(&mut self, now_ms: u64) {
        for index in 0..self.cluster.nodes().len() {
            let Some(ended) = self.cluster.exit_reason(index) else {
                continue;
            };
            let node = &self.cluster.nodes()[index];
            if self.world.is_up(node.host) {
                self.checker.record_event(|| format!("node {index} exited: {ended}"));
                if let ExitReason::Fatal(error) = &ended {
                    self.checker.check(check_fatal_error(index, &node.disk, error));
                }
                *self.exits.entry(ended.to_string()).or_default() += 1;
                self.cluster.terminate(
                    &mut self.world,
                    index,
                    Termination::Killed,
                    &Unsynced::Kept,
                );
                self.down_since.insert(index, now_ms);
            }
        }
        let again: Vec<usize> = self
            .down_since
            .iter()
            .filter(|(_, since)| now_ms >= **since + RESTART_DELAY_MS)
            .map(|(index, _)| *index)
            .collect();
        for index in again {
            self.down_since.remove(&index);
            if !self.world.is_up(self.cluster.nodes()[index].host) {
                self.cluster.start(&mut self.world, index, &self.params);
            }
        }
    }

    fn report(self) -> RunReport {
        let checker = &self.checker;
        let (ran_ms, network) = (self.world.now_ms(), self.world.net().stats());
        // Dropping the world cancels in-flight calls, which adds them to the history.
        drop(self.world);
        let linearizability = checker.check_history();
        let count = |outcome| checker.history(|history| history.count(outcome));
        RunReport {
            ran_ms,
            entries: checker.groups(|groups| groups.entries()),
            elections: checker.groups(|groups| groups.elections()),
            cells: checker.groups(|groups| groups.running_cell_count()),
            cross_cell: checker.groups(|groups| groups.cross_cell),
            batches: checker.groups(|groups| groups.batches),
            tickets: checker.inbox(|facts| facts.coverage),
            table_sizes: self.cluster.table_sizes(),
            faults: self.faults.counts.clone(),
            has_lost_site: self.has_lost_site,
            has_survived_broken_link: self.has_survived_broken_link,
            exits: self.exits.clone(),
            conversations: checker.guarantees(|guarantees| guarantees.conversations().len()),
            messages: checker.guarantees(|guarantees| guarantees.messages()),
            calls: [count(Outcome::Ok), count(Outcome::Refused), count(Outcome::Unknown)],
            network,
            linearizability,
            violations: checker.violations(),
        }
    }

    /// Returns a handle to the checker, which remains usable after the run.
    pub fn checker(&self) -> Checker {
        self.checker.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::params::RunOptions;

    #[test]
    fn rejects_run_without_messages_or_injected_faults() {
        let params = RunParams {
            fault_phase_ms: 90_000,
            pace_ms: 20_000,
            ..RunParams::draw(&RunOptions { seed: 1, hours: 0.1, sites: None })
        };
        let coverage = |messages, planned, injected: Option<FaultKind>| {
            let report = RunReport {
                messages,
                faults: injected.into_iter().map(|kind| (kind, 1)).collect(),
                entries: 100,
                ..RunReport::default()
            };
            check_coverage(&params, planned, &report).is_ok()
        };
        assert!(coverage(2, 9, Some(FaultKind::Crash)));
        assert!(coverage(2, 1, None), "a single scheduled fault may be skipped");
        assert!(!coverage(1, 9, Some(FaultKind::Crash)));
        assert!(!coverage(2, 9, None));
    }
}
