//! In-process access to a node's replicas, for simulators and test harnesses that run several nodes
//! and check invariants.
//!
//! Inspection has no side effects and does not wait on the node's executors, so results may be
//! slightly stale. `inject_call` and `propose_late` simulate delayed messages, which have no effect
//! on a correct node. Operators and clients use `node::status` and `api` instead.

use std::sync::Arc;

use acd::Cell;
use acd::command::{Command, Entry};
use bytes::Bytes;
use cluster::control_state::CONTROL_GROUP;
use ports::{Group, GroupStatus, Halt, Leadership};
use proto_internal::raft::v1::ForwardCall;
use raft::{ReplicaProgress, decode_command};
use storage::{ChainHash, EntryStorage, GroupId, LogRecord, Wal, WalError, WalHealth};
use topology::ControlState;
use types::ids::{CellId, ConversationId, LogIndex, NodeId};

use crate::start::RunningNode;

/// A point-in-time observation of one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaObservation {
    /// The Raft group ID: 0 for the control group, otherwise a cell ID.
    pub group: u32,
    /// The replica's log progress and its view of the leader.
    pub status: ReplicaProgress,
    /// For a cell, the last applied index and the state machine's running hash at that index.
    /// `None` for the control group.
    pub state: Option<(u64, [u8; 16])>,
}

/// Inspects the replicas of one running node.
#[derive(Clone)]
pub struct NodeInspector {
    running: Arc<RunningNode>,
}

impl NodeInspector {
    pub(crate) fn new(running: Arc<RunningNode>) -> Self {
        Self { running }
    }

    /// Returns the IDs of the groups that have a replica on this node, in order. 0 is the control
    /// group and the rest are cells.
    #[must_use]
    pub fn groups(&self) -> Vec<u32> {
        let cells = self.running.cells.all();
        let cells = cells.iter().map(|cell| cell.id.0);
        std::iter::once(CONTROL_GROUP).chain(cells).collect()
    }

    /// Observes each replica, in the same order as `groups`. Cheap enough to call repeatedly.
    #[must_use]
    pub fn observe(&self) -> Vec<ReplicaObservation> {
        let control = ReplicaObservation {
            group: CONTROL_GROUP,
            status: self.running.control.progress(),
            state: None,
        };
        let cells = self.running.cells.all();
        let cells = cells.iter().map(|local| {
            let read = |cell: &Cell, index: LogIndex| (index.0, cell.state().meta().chain.0);
            ReplicaObservation {
                group: local.id.0,
                status: local.group.progress(),
                state: Some(local.view.with(read)),
            }
        });
        std::iter::once(control).chain(cells).collect()
    }

    /// Subscribes to changes of the applied index of a cell's local replica.
    pub fn applied(&self, cell: CellId) -> Option<tokio::sync::watch::Receiver<u64>> {
        Some(self.running.cells.get(cell)?.view.applied())
    }

    /// Returns the Raft status of the group's local replica, if there is one.
    #[must_use]
    pub fn status(&self, group: u32) -> Option<GroupStatus> {
        if group == CONTROL_GROUP {
            return Some(self.running.control.status());
        }
        let cell = self.running.cells.get(CellId(group))?;
        Some(cell.group.status())
    }

    /// Returns the node ID.
    #[must_use]
    pub fn node_id(&self) -> u64 {
        self.running.identity.node_id
    }

    /// Returns the number of batches that the write-ahead log has synced.
    #[must_use]
    pub fn log_position(&self) -> u64 {
        self.running.wal.position().get()
    }

    /// Returns the cell's log index up to which all ended conversations have been written to the
    /// local archive, or 0 if none have.
    #[must_use]
    pub fn archived_index(&self, cell: CellId) -> u64 {
        let cell = self.running.cells.get(cell);
        cell.map_or(0, |cell| cell.archive.written_upto())
    }

    /// Returns the number of customer messages that this node stored while isolated and has not
    /// delivered yet.
    #[must_use]
    pub fn spooled_messages(&self) -> usize {
        self.running.spool.pending_count()
    }

    /// Returns the index of the last entry in the group's local log, or 0 if the log is empty.
    #[must_use]
    pub fn last_log(&self, group: u32) -> u64 {
        let last = self.running.wal.group(GroupId(group)).last();
        last.map_or(0, |last| last.index)
    }

    /// Returns true if the entry at `index` has been written to the group's local log and not
    /// purged.
    ///
    /// A node can apply an entry that its peers committed before writing it locally, and a full
    /// disk prevents the write.
    #[must_use]
    pub fn is_written(&self, group: u32, index: u64) -> bool {
        self.running.wal.group(GroupId(group)).chain(index).is_some()
    }

    /// Returns the index of the last entry purged from the group's local log, or 0 if none was
    /// purged.
    #[must_use]
    pub fn purged(&self, group: u32) -> u64 {
        let purged = self.running.wal.group(GroupId(group)).purged();
        purged.map_or(0, |purged| purged.index)
    }

    /// Returns the failure reason if the write-ahead log has failed and no longer acknowledges
    /// writes.
    #[must_use]
    pub fn log_failure(&self) -> Option<Arc<str>> {
        match &*self.running.wal.health().borrow() {
            WalHealth::Failed { reason } => Some(reason.clone()),
            WalHealth::Healthy | WalHealth::NoSpace { .. } => None,
        }
    }

    /// Returns what the group's local log holds for an entry, whether or not it is durable yet.
    #[must_use]
    pub fn log_entry_state(&self, group: u32, index: u64) -> EntryStorage {
        self.running.wal.group(GroupId(group)).entry_storage(index)
    }

    /// Returns the local replica's view of the group's leadership.
    #[must_use]
    pub fn leadership(&self, group: u32) -> Option<Leadership> {
        if group == CONTROL_GROUP {
            return Some(*self.running.control.leadership().borrow());
        }
        let cell = self.running.cells.get(CellId(group))?;
        Some(*cell.group.leadership().borrow())
    }

    /// Returns the reason that the cell's local replica stopped applying entries, if it has.
    #[must_use]
    pub fn halted(&self, cell: CellId) -> Option<Arc<Halt>> {
        let cell = self.running.cells.get(cell)?;
        let halted = cell.group.halted();
        halted.borrow().clone()
    }

    /// Calls `read` with a cell's state and its last applied index. `read` must return quickly,
    /// because it blocks new entries from being applied.
    pub fn with_cell<T>(&self, cell: CellId, read: impl FnOnce(&Cell, LogIndex) -> T) -> Option<T> {
        let cell = self.running.cells.get(cell)?;
        Some(cell.view.with(read))
    }

    /// Returns the conversations whose customer is recorded as connected but has no open stream.
    /// Also returns a counter that increases each time the cell closes all of its streams.
    ///
    /// Returns `None` if this node is not serving the cell.
    #[must_use]
    pub fn unattended(&self, cell: CellId) -> Option<(u64, Vec<ConversationId>)> {
        self.running.cells.get(cell)?.view.customers_without_streams()
    }

    /// Returns the local control state, which includes its last applied index.
    #[must_use]
    pub fn control(&self) -> Arc<ControlState> {
        self.running.cluster.control()
    }

    /// Decodes the commands in a cell's local log, starting at index `from` and reading at most
    /// `max_bytes`. Returns an empty list if the entries are not available.
    pub async fn commands(&self, cell: CellId, from: u64, max_bytes: usize) -> Vec<Command> {
        let to = self.last_log(cell.0) + 1;
        let entries = self.entries(cell.0, from, to, max_bytes).await;
        let records = entries.unwrap_or_default().into_iter();
        let entry =
            |record: LogRecord| codec::cell::decode_entry(decode_command(&record.payload)?).ok();
        records.filter_map(|(record, _)| Some(entry(record)?.command)).collect()
    }

    /// Delivers a call to the local replica of a cell, simulating a delayed or duplicated message
    /// from another cell. The response is discarded.
    pub async fn inject_call(&self, call: ForwardCall) {
        let edge = NodeId(self.running.identity.node_id);
        // tidy: allow(dropped-error) the sender of a duplicate expects no answer
        drop(self.running.forwarder.call_local(edge, call).await);
    }

    /// Proposes a no-op command to a cell in `term`, simulating a thread that stalled since that
    /// term. Returns the entry's index if it was committed.
    pub async fn propose_late(&self, cell: CellId, term: u64) -> Option<u64> {
        let cell = self.running.cells.get(cell)?;
        let wall_ms = cell.view.with(|cell, _| cell.state().meta().wall_ms);
        let entry = Entry { at: cell.view.now(), wall_ms, command: Command::MatchMore, txn: None };
        let payload = Bytes::from(codec::cell::encode_entry(&entry));
        let proposed = cell.group.propose(term, payload).await;
        proposed.ok().map(|committed| committed.index)
    }

    /// Reads entries `from..to` of the group's local log, up to `max_bytes` of payload, each with
    /// its hash chain value.
    ///
    /// Returns an empty list if the entries are not available. An entry that has not been written
    /// yet has no chain value.
    ///
    /// # Errors
    /// Fails if the write-ahead log has failed.
    pub async fn entries(
        &self,
        group: u32,
        from: u64,
        to: u64,
        max_bytes: usize,
    ) -> Result<Vec<(LogRecord, Option<ChainHash>)>, WalError> {
        let wal: &Wal = &self.running.wal;
        let log = wal.group(GroupId(group));
        let records = log.read(from..to, max_bytes).await?;
        let with_chain = |record: LogRecord| {
            let chain = log.chain(record.index);
            (record, chain)
        };
        Ok(records.into_iter().map(with_chain).collect())
    }
}
