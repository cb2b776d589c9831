//! Compares the replicas of each Raft group with each other and with an independent replay of the
//! log.
//!
//! The main invariants are election safety, immutability of committed entries, leader completeness
//! and deterministic state. The observations come from `observer`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use acd::conversation::transcript::ItemKind;
use acd::event::Event;
use acd::invariants::ViolationSubject;
use acd::state::indexes::Gauges;
use acd::{Cell, State};
use kit::Address;
use server::{RuleViolation, Verifier};
use storage::{ChainHash, LogRecord};
use topology::ControlState;
use types::ids::CellId;

use super::ViolationReport;
use super::ticket_log::TicketLog;
use crate::invariants::consensus::committed_immutable::{AppliedEntries, EntryFingerprint};
use crate::invariants::consensus::committed_on_quorum::{CommitTracker, LeaderReport};
use crate::invariants::consensus::deterministic_state::{self, StateHashes};
use crate::invariants::consensus::election_safety::{Incarnation, LeadersByTerm};
use crate::invariants::consensus::leader_completeness::LastAppliedByTerm;
use crate::invariants::consensus::log_matching::LogChains;
use crate::invariants::consensus::no_gap;
use crate::invariants::consensus::restart_durability::AppliedWatermarks;
use crate::invariants::requests_answered::StoredMessages;
use crate::invariants::routing::cell_time::{CellTimeChecker, ClockSample};
use crate::invariants::routing::remote_capacity_reserved::MissingReservations;
use crate::invariants::routing::remote_requests_kept::OpenRemoteRequests;
use crate::invariants::routing::stats_match_state::{
    self, AgentUnits, CellHistory, CellStats, QueueCounts, StatsHistory,
};
use crate::invariants::routing::{handover_list_complete, single_cell};
use crate::invariants::{self, CheckResult, no_panics};

/// Raft group ID of the control group.
pub(super) const CONTROL: u32 = 0;

/// Maximum number of statistics responses that span several cells and wait for the checker's own
/// replay of the logs to catch up.
const PENDING_MERGED_MAX: usize = 256;
/// Time after which every edge is assumed to know about a new cell, in milliseconds. Faults do not
/// delay that any longer.
const CELL_DISCOVERY_MS: u64 = 30_000;

/// Checks the invariants of all Raft groups.
#[derive(Default)]
pub struct GroupChecker {
    groups: BTreeMap<u32, GroupTracker>,
    /// Statistics responses that span several cells and cannot be checked until the checker's own
    /// replay of each cell's log has caught up.
    pending_merged: VecDeque<MergedStats>,
    /// The running cells according to the control group's log, and the simulated time at which that
    /// set last changed.
    running_cells: (BTreeSet<u32>, u64),
    /// Current simulated time, in milliseconds.
    now_ms: u64,
    watermarks: AppliedWatermarks,
    /// The applied index of each cell at the last cross-cell check.
    swept: AppliedIndexes,
    missing_reservations: MissingReservations,
    /// IDs of all messages that were stored in a conversation.
    messages: BTreeSet<String>,
    /// Routing traffic between cells so far.
    pub cross_cell: CrossCellTraffic,
    /// Number of log entries that stored more than one message.
    pub batches: u64,
}

/// Counts the routing traffic between cells, as logged by the requesting cells.
#[derive(Debug, Clone, Copy, Default)]
pub struct CrossCellTraffic {
    /// Number of requests for an agent of another cell.
    pub requests: u64,
    /// Number of agents that other cells reserved in response.
    pub reservations: u64,
}

impl CrossCellTraffic {
    fn record_events(&mut self, events: &[Event]) {
        for event in events {
            match event {
                Event::RemoteRequestStarted { .. } => self.requests += 1,
                Event::RemoteAgentReserved { .. } => self.reservations += 1,
                _ => {}
            }
        }
    }
}

/// Statistics from several cells, as returned to a client in one response.
struct MergedStats {
    /// The applied index of each cell when the call started.
    from: AppliedIndexes,
    /// The sum of the cells' applied indexes, as given in the response.
    sum: u64,
    stats: CellStats,
}

/// The last applied index of each cell.
pub type AppliedIndexes = BTreeMap<u32, u64>;

/// The checker's state for one Raft group, built from the observations of all its replicas.
struct GroupTracker {
    applied: AppliedEntries,
    next: u64,
    leaders: LeadersByTerm,
    last_applied: LastAppliedByTerm,
    chains: LogChains,
    /// The running hash of all log entries before index `next`.
    chain: ChainHash,
    committed: CommitTracker,
    verifier: Verifier,
    states: StateHashes,
    clock: CellTimeChecker,
    stats_history: StatsHistory,
    open_requests: OpenRemoteRequests,
    stored_messages: StoredMessages,
    tickets: TicketLog,
}

impl GroupTracker {
    fn new(group: u32) -> Self {
        let skips: Arc<BTreeSet<u64>> = Arc::default();
        let verifier = match group {
            CONTROL => Verifier::control(None, skips),
            cell => Verifier::cell(CellId(cell), None, skips),
        };
        Self {
            applied: AppliedEntries::default(),
            next: 0,
            leaders: LeadersByTerm::default(),
            last_applied: LastAppliedByTerm::default(),
            chains: LogChains::default(),
            chain: ChainHash::default(),
            committed: CommitTracker::default(),
            verifier,
            states: StateHashes::default(),
            clock: CellTimeChecker::default(),
            stats_history: StatsHistory::default(),
            open_requests: OpenRemoteRequests::default(),
            stored_messages: StoredMessages::default(),
            tickets: TicketLog::default(),
        }
    }

    /// Checks that the state from the checker's replay of the log still has every request for
    /// another cell's agent that was not released.
    fn check_remote_requests(&self) -> CheckResult {
        let across = self.verifier.state().map(|cell| cell.state().cross_cell());
        (self.open_requests)
            .check(|offer| across.is_some_and(|all| all.remote_request(offer).is_some()))
    }

    /// Records the state hash and statistics that the checker's replay of the log has at its
    /// current index.
    fn record_state(&mut self) -> CheckResult {
        let state = self.verifier.state();
        let (Some(cell), Some(applied)) = (state, self.verifier.applied()) else {
            return Ok(());
        };
        let state = cell.state();
        self.states.record(applied, state.meta().chain.0);
        let last = self.stats_history.last().filter(|last| stats_match(state, last));
        let stats = last.cloned();
        let stats = stats.unwrap_or_else(|| Arc::new(stats_of(state)));
        self.stats_history.expected(cell.applied().0, stats)
    }
}

/// Returns the conversation counts of each queue in a cell, by name.
fn queues_of(state: &State) -> impl Iterator<Item = (&str, QueueCounts)> {
    state.queues().map(move |queue| {
        let gauges = state.gauges(&queue.name).map(|(_, gauges)| gauges);
        let all = gauges.fold(Gauges::default(), |sum, site| sum.plus(site));
        let asynchronous = all.waiting_asynchronous;
        let numbers =
            [all.waiting, asynchronous, all.offered, all.active, all.on_hold, all.wrap_up];
        (queue.name.as_str(), numbers)
    })
}

/// Returns the used and total capacity units of each agent, by name.
fn agents_of(state: &State) -> impl Iterator<Item = (&str, AgentUnits)> {
    state.agents().map(move |agent| {
        let used = u64::from(state.units_used(&agent.name));
        let capacity = u64::from(agent.profile.capacity);
        (agent.name.as_str(), (used, capacity))
    })
}

/// Returns the statistics that clients should see for `state`.
fn stats_of(state: &State) -> CellStats {
    let queues = queues_of(state).map(|(name, numbers)| (name.to_owned(), numbers));
    let agents = agents_of(state).map(|(name, units)| (name.to_owned(), units));
    CellStats { queues: queues.collect(), agents: agents.collect() }
}

/// Returns true if `stats` matches `state`, without allocating. Relies on both being sorted by
/// name.
fn stats_match(state: &State, stats: &CellStats) -> bool {
    let queues = stats.queues.iter();
    let agents = stats.agents.iter();
    queues.map(|(name, numbers)| (name.as_str(), *numbers)).eq(queues_of(state))
        && agents.map(|(name, units)| (name.as_str(), *units)).eq(agents_of(state))
}

/// Returns the IDs of the messages that `events` added.
fn messages(events: &[Event]) -> impl Iterator<Item = String> {
    events.iter().filter_map(|event| match event {
        Event::ItemAdded { item, .. } => match &item.kind {
            ItemKind::Message(message) => Some(message.id.to_string()),
            _ => None,
        },
        _ => None,
    })
}

fn payload_hash(record: &LogRecord) -> [u8; 16] {
    let mut payload_hash = [0; 16];
    payload_hash.copy_from_slice(&blake3::hash(&record.payload).as_bytes()[..16]);
    payload_hash
}

/// Returns a function that converts a failed check into a violation report about `subject`.
fn violation_of(
    subject: impl FnOnce() -> String,
) -> impl FnOnce(invariants::CheckFailure) -> ViolationReport {
    move |(rule, detail)| ViolationReport::new(rule, subject(), detail)
}

/// Converts a failed state machine invariant into a violation report.
fn state_machine_violation(subject: String, failure: RuleViolation) -> ViolationReport {
    let subject = match &failure.subject {
        Some(about) => format!("{} at {subject}", about.name),
        None => subject,
    };
    let before = failure.recent_entries().to_vec();
    let mut violation = ViolationReport::new("state machine invariants", subject, failure.detail);
    violation.context.push(format!("rule: {}", failure.rule));
    violation.context.extend(before);
    violation
}

impl GroupChecker {
    fn group_mut(&mut self, group: u32) -> &mut GroupTracker {
        self.groups.entry(group).or_insert_with(|| GroupTracker::new(group))
    }

    /// Records that a process claims to lead `group` in `term`.
    ///
    /// # Errors
    /// Fails if another process led in that term.
    pub fn record_leader(
        &mut self,
        incarnation: Incarnation,
        group: u32,
        term: u64,
    ) -> Result<(), ViolationReport> {
        let leads = self.group_mut(group).leaders.record(incarnation, term);
        leads.map_err(violation_of(|| format!("group {group} in term {term}")))
    }

    /// Checks a node that was elected in `term` with a log ending at `last_index`.
    ///
    /// # Errors
    /// Fails if its log lacks an entry applied in an earlier term.
    pub fn check_elected(
        &mut self,
        node: usize,
        group: u32,
        term: u64,
        last_index: u64,
    ) -> Result<(), ViolationReport> {
        let complete = self.group_mut(group).last_applied.check_elected(node, term, last_index);
        complete.map_err(violation_of(|| format!("group {group} in term {term}")))
    }

    /// Records a leader's report. Returns the newly committed index that must now be on a quorum,
    /// if any.
    pub fn observe_leader(&mut self, group: u32, report: &LeaderReport) -> Option<u64> {
        self.group_mut(group).committed.observe(report)
    }

    /// Returns the first log index of Raft group `group` that no node has reported as applied yet.
    pub fn next_index(&mut self, group: u32) -> u64 {
        self.group_mut(group).next
    }

    /// Records that `node` applied an entry. If it is the first node to do so, applies the entry to
    /// the checker's own state machine and returns true.
    ///
    /// # Errors
    /// Fails if another node has a different entry or running log hash at that index, or if
    /// applying the entry violates an invariant.
    pub fn record_applied(
        &mut self,
        node: usize,
        group: u32,
        record: &LogRecord,
        chain: Option<ChainHash>,
    ) -> Result<bool, ViolationReport> {
        let mut cross_cell = self.cross_cell;
        let tracker = self.group_mut(group);
        let index = record.index;
        let entry = EntryFingerprint {
            term: record.term,
            leader: record.leader_node,
            content: payload_hash(record),
        };
        let subject = || format!("entry {index} of group {group}");
        let is_forgotten = index < tracker.next && !tracker.applied.contains(index);
        if is_forgotten {
            return Ok(false);
        }
        no_gap::check(tracker.next, index).map_err(violation_of(subject))?;
        let before = tracker.applied.record(node, index, entry);
        let before = before.map_err(violation_of(subject))?;
        if let Some(chain) = chain {
            let shown = tracker.chains.check(node, index, chain.0);
            shown.map_err(violation_of(subject))?;
        }
        if before {
            return Ok(false);
        }
        tracker.last_applied.record(index, record.term);
        tracker.next += 1;
        // Recompute the chain hash, because a node reports none if it purged the entry after
        // reading it.
        let expected = tracker.chain.next(record.term, index, &record.payload);
        tracker.chain = expected;
        let fits = tracker.chains.check(node, index, expected.0);
        fits.map_err(violation_of(subject))?;
        let (mut sound, mut stored) = (Ok(()), Vec::new());
        let taken =
            tracker.verifier.replay_with_observer(record, expected, &mut |cell, entry, applied| {
                sound = no_panics::check(&applied.events)
                    .and_then(|()| tracker.tickets.record(cell.state(), entry, &applied.events));
                stored.extend(messages(&applied.events));
                tracker.open_requests.record_events(&applied.events);
                tracker.stored_messages.record_events(&applied.events);
                cross_cell.record_events(&applied.events);
            });
        let shown = tracker.record_state().and_then(|()| tracker.check_remote_requests());
        self.batches += u64::from(stored.len() > 1);
        self.messages.extend(stored);
        self.cross_cell = cross_cell;
        match taken {
            Ok(()) => sound.and(shown).map(|()| true).map_err(violation_of(subject)),
            Err(failure) => Err(state_machine_violation(subject(), failure)),
        }
    }

    /// Returns true if the message was ever stored in a conversation, including one that has since
    /// been moved to the archive.
    pub fn has_message(&self, id: &str) -> bool {
        self.messages.contains(id)
    }

    /// Returns the IDs of the conversations that their customers have ended, in all cells.
    pub fn ended_by_customers(&self) -> impl Iterator<Item = String> {
        self.groups
            .values()
            .flat_map(|tracker| &tracker.stored_messages.ended_by_customers)
            .cloned()
    }

    /// Returns the text and the customer of every message that needs a ticket, in all cells.
    pub fn stored_messages(&self) -> Vec<(String, Address)> {
        let all = self.groups.values().flat_map(|tracker| &tracker.stored_messages.messages);
        all.map(|(text, customer)| (text.clone(), customer.clone())).collect()
    }

    /// Returns what the log of each cell with an entry has shown of its tickets.
    pub fn ticket_logs(&self) -> impl Iterator<Item = &TicketLog> {
        self.groups.values().map(|tracker| &tracker.tickets).filter(|log| log.wall_ms != 0)
    }

    /// Checks a node's state hash for a cell at `index`.
    ///
    /// # Errors
    /// Fails if it differs from the hash that the checker computed by replaying the log.
    pub fn check_state_hash(
        &mut self,
        node: usize,
        group: u32,
        index: u64,
        chain: [u8; 16],
    ) -> Result<(), ViolationReport> {
        let shown = self.group_mut(group).states.check(index, chain);
        shown.map_err(violation_of(|| format!("node {node} of group {group}")))
    }

    /// Compares a node's full cell state with the state that the checker computed by replaying the
    /// log. Returns false if they are at different indexes.
    ///
    /// # Errors
    /// Fails if the states differ.
    pub fn check_full_state(
        &self,
        node: usize,
        group: u32,
        cell: &Cell,
        index: u64,
    ) -> Result<bool, ViolationReport> {
        let tracker = self.groups.get(&group).filter(|tracker| tracker.next == index + 1);
        let Some(ours) = tracker.and_then(|tracker| tracker.verifier.state()) else {
            return Ok(false);
        };
        // Like a query, this reads the node's table, so it can meet an injected fault.
        let compare = || deterministic_state::check_full_state(index, ours, cell);
        let Ok(compared) = records::try_read(compare) else {
            return Ok(false);
        };
        compared.map_err(violation_of(|| format!("node {node} of group {group}")))?;
        Ok(true)
    }

    /// Compares a node's control group state with the state that the checker computed by replaying
    /// the log. Returns false if they are at different indexes.
    ///
    /// # Errors
    /// Fails if the states differ.
    pub fn check_control_state(
        &self,
        node: usize,
        shown: &ControlState,
    ) -> Result<bool, ViolationReport> {
        let tracker = self.groups.get(&CONTROL);
        let ours = tracker.and_then(|tracker| tracker.verifier.control_state());
        // Compare the state machines' own indexes, because entries without a command do not advance
        // them.
        let Some(ours) = ours.filter(|ours| ours.state().applied == shown.applied) else {
            return Ok(false);
        };
        deterministic_state::check_full_state(shown.applied.0, ours.state(), shown)
            .map_err(violation_of(|| format!("node {node} of the control group")))?;
        Ok(true)
    }

    /// Checks a cell's clock at simulated time `now_ms`.
    ///
    /// # Errors
    /// Fails if cell time diverges from simulated time.
    pub fn check_clock(&mut self, group: u32, now_ms: u64) -> Result<(), ViolationReport> {
        self.now_ms = now_ms;
        if group == CONTROL {
            self.refresh_running_cells();
        }
        let Some(tracker) = self.groups.get_mut(&group) else {
            return Ok(());
        };
        let Some(cell) = tracker.verifier.state() else {
            return Ok(());
        };
        let shown = ClockSample {
            index: cell.applied().0,
            starts: cell.state().meta().leader.starts,
            cell_ms: cell.state().now().0,
            moved_ms: tracker.verifier.stats.moved_ms,
        };
        let result = tracker.clock.check(shown, now_ms);
        result.map_err(violation_of(|| format!("group {group}")))
    }

    /// Checks a node's `progress` in a group: the last index that it has written and applied, and
    /// the end of its log.
    ///
    /// # Errors
    /// Fails if the log ends before an entry that the node applied earlier.
    pub fn check_durability(
        &mut self,
        node: usize,
        group: u32,
        applied: u64,
        last_log: u64,
    ) -> Result<(), ViolationReport> {
        let held = self.watermarks.check(node, group, applied, last_log);
        held.map_err(violation_of(|| format!("node {node} of group {group}")))
    }

    /// Records that `node` lost its unsynced writes, which may include entries that other nodes
    /// committed.
    pub fn record_power_loss(&mut self, node: usize) {
        self.watermarks.record_power_loss(node);
    }

    /// Records that `node` is no longer a member of a cell.
    pub fn record_departure(&mut self, node: usize, group: u32) {
        self.watermarks.record_departure(node, group);
    }

    /// Returns the index in each running cell that any read starting now must reflect.
    pub fn applied_indexes(&self) -> AppliedIndexes {
        let cells = self.cells();
        let cells = cells.filter(|(group, _)| self.running_cells.0.contains(group));
        cells.map(|(group, cell)| (group, cell.applied().0)).collect()
    }

    /// Returns the number of running cells according to the control group's log.
    pub fn running_cell_count(&self) -> usize {
        self.running_cells.0.len()
    }

    fn refresh_running_cells(&mut self) {
        let tracker = self.groups.get(&CONTROL);
        let Some(control) = tracker.and_then(|tracker| tracker.verifier.control_state()) else {
            return;
        };
        let cells = control.state().cells.iter();
        let running = cells.filter(|(_, cell)| cell.running).map(|(id, _)| id.0);
        // This runs many times per second and the set rarely changes, so compare before allocating.
        if !running.clone().eq(self.running_cells.0.iter().copied()) {
            self.running_cells = (running.collect(), self.now_ms);
        }
    }

    /// Returns true if the agent was ever moved between cells. A lagging edge may still query the
    /// old cell.
    pub fn has_moved(&self, agent: &str) -> bool {
        let tracker = self.groups.get(&CONTROL);
        let control = tracker.and_then(|tracker| tracker.verifier.control_state());
        control.is_some_and(|control| {
            let mut seats = control.state().agent_placements.keys();
            seats.any(|moved| moved.as_str() == agent)
        })
    }

    /// Checks statistics returned to a client. `from` holds the applied indexes when the call
    /// started, and `sum` is the response's index, summed over all cells.
    ///
    /// # Errors
    /// Fails if the statistics differ from the replayed state.
    pub fn check_stats(
        &mut self,
        from: AppliedIndexes,
        sum: u64,
        stats: CellStats,
    ) -> Result<(), ViolationReport> {
        let mut cells = self.groups.iter_mut().filter(|(group, _)| **group > 0);
        match (cells.next(), cells.next()) {
            (Some((group, tracker)), None) => {
                let shown = tracker.stats_history.check(sum, stats);
                shown.map_err(violation_of(|| format!("group {group}")))
            }
            // The edge that served the call may not know about a new cell yet.
            _ if self.running_cells.1 + CELL_DISCOVERY_MS > self.now_ms => Ok(()),
            _ => {
                if self.pending_merged.len() == PENDING_MERGED_MAX {
                    self.pending_merged.pop_front();
                }
                self.pending_merged.push_back(MergedStats { from, sum, stats });
                Ok(())
            }
        }
    }

    /// Checks the pending statistics responses that span several cells, once the checker's replay
    /// of each cell's log has caught up with them.
    fn check_merged_stats(&mut self) -> Result<(), ViolationReport> {
        for shown in std::mem::take(&mut self.pending_merged) {
            // Skip the response if a cell has started since, because it may or may not be included.
            if !shown.from.keys().eq(self.running_cells.0.iter()) {
                continue;
            }
            let part =
                |(group, from): (&u32, &u64)| Some((&self.groups.get(group)?.stats_history, *from));
            let all: Vec<CellHistory<'_>> = shown.from.iter().filter_map(part).collect();
            if !stats_match_state::can_check(&all, shown.sum) {
                self.pending_merged.push_back(shown);
                continue;
            }
            let result = stats_match_state::check_sum(&all, shown.sum, &shown.stats);
            result.map_err(violation_of(|| "all cells".to_owned()))?;
        }
        Ok(())
    }

    /// Checks the invariants over the entire state of every cell that has applied entries since the
    /// last call.
    ///
    /// # Errors
    /// Returns the first violation found.
    pub fn sweep(&mut self) -> Result<(), ViolationReport> {
        for (group, tracker) in &mut self.groups {
            tracker.verifier.finish().map_err(|failure| {
                let subject = format!("group {group} at entry {}", failure.index);
                state_machine_violation(subject, failure)
            })?;
        }
        self.check_merged_stats()?;
        let cells = self.cells();
        let applied: AppliedIndexes =
            cells.map(|(group, cell)| (group, cell.applied().0)).collect();
        if applied == self.swept {
            return Ok(());
        }
        let cells = self.groups.values().filter_map(|tracker| tracker.verifier.state());
        let states: Vec<&State> = cells.map(Cell::state).collect();
        single_cell::check(states.iter().copied())
            .and_then(|()| self.missing_reservations.check(&states))
            .and_then(|()| states.iter().copied().try_for_each(handover_list_complete::check))
            .map_err(|(who, (rule, detail))| ViolationReport::new(rule, who.to_string(), detail))?;
        self.swept = applied;
        Ok(())
    }

    /// Returns the recent entries that affected `about`, oldest first, from the given cell or from
    /// all cells.
    pub fn recent(&self, about: &ViolationSubject, cell: Option<u32>) -> Vec<String> {
        let is_selected = |group: u32| cell.is_none_or(|cell| cell == group);
        let cells = self.groups.iter().filter(|(group, _)| is_selected(**group));
        let recent = cells.flat_map(|(group, tracker)| {
            let entries = tracker.verifier.recent(about).into_iter();
            entries.map(move |entry| format!("cell {group}, {entry}"))
        });
        recent.collect()
    }

    /// Returns every observed cell with the state that the checker computed by replaying its log.
    pub fn cells(&self) -> impl Iterator<Item = (u32, &Cell)> {
        self.groups.iter().filter_map(|(group, tracker)| Some((*group, tracker.verifier.state()?)))
    }

    /// Returns the total number of entries applied across all Raft groups.
    pub fn entries(&self) -> u64 {
        self.groups.values().map(|tracker| tracker.next).sum()
    }

    /// Returns the total number of terms that had a leader, across all Raft groups.
    pub fn elections(&self) -> u64 {
        self.groups.values().map(|tracker| tracker.leaders.terms()).sum()
    }
}

#[cfg(test)]
mod groups_test;
