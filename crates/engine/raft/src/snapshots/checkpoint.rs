//! Keeps a replica's records on disk: checkpoints, reads before `apply`, and the table's upkeep.
//!
//! A checkpoint has four steps, and a crash between any two of them changes nothing:
//!
//! 1. The state machine seals its recent writes.
//! 2. A snapshot that includes them becomes durable.
//! 3. They are merged into the table, in one transaction.
//! 4. The state machine gets a view of the new table, and drops them.
//!
//! `records` defines the rows, and `storage` the files.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ports::LogPosition;
use records::Sealed;
use storage::{Table, TableView};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use crate::host::Host;
use crate::recovery::read_retry::ReadConsumer;
use crate::replica::{CapturedState, Replica, ReplicaContext, ReplicaShared};
use crate::transport::serve::RaftInstance;

/// How often the table is checked for a failure, and how often a scrub continues.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);
/// How much a scrub reads in each interval. A table of 100 GiB takes about four hours.
const SCRUB_STEP_BYTES: usize = 8 << 20;
/// The pause between two scrubs of a table.
const SCRUB_PAUSE: Duration = Duration::from_secs(24 * 3_600);

/// The writes that a snapshot's table is to receive.
pub(crate) struct Checkpoint {
    table: Table,
    sealed: Sealed,
    merging: OwnedMutexGuard<()>,
}

impl Checkpoint {
    /// Returns at least the size of the writes in the snapshot, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.sealed.bytes()
    }

    /// Merges the writes if `current` names their table, and frees their memory.
    pub(crate) async fn complete(
        self,
        current: &storage::Snapshot,
        raft: &RaftInstance,
        context: &ReplicaContext,
        shared: &ReplicaShared,
    ) -> io::Result<()> {
        let named = current.table().await.map_err(io::Error::other)?;
        if !named.is_some_and(|named| named.is(&self.table)) {
            // A snapshot from the leader has replaced the state.
            return Ok(());
        }
        let merged = shared.table_copy.merge(&self.table, &self.sealed).await;
        drop(self.merging);
        // After a failed merge, this makes the records readable again.
        let refreshed = refresh(raft, shared).await;
        context.compute.run(move || drop(self.sealed)).await;
        merged.map_err(io::Error::other).and(refreshed)
    }
}

async fn refresh(raft: &RaftInstance, shared: &ReplicaShared) -> io::Result<()> {
    let refreshing = raft.with_state_machine(|replica| Box::pin(replica.refresh_table()));
    shared.unless_blocked_on_disk(refreshing).await?.map_err(io::Error::other)?
}

impl Replica {
    /// Captures the state for a snapshot, and begins a checkpoint if the records belong on disk.
    pub(crate) async fn capture(&mut self) -> io::Result<(CapturedState, Option<Checkpoint>)> {
        let halted = || io::Error::other("the replica is halted");
        let is_on_disk =
            self.call_unless_halted("freeze", 0, |machine| machine.on_disk().is_some());
        if !is_on_disk.ok_or_else(halted)? {
            return Ok((self.freeze().ok_or_else(halted)?, None));
        }
        let table = match self.shared.table() {
            Some(table) => table,
            None => self.create_table().await?,
        };
        let merging = self.merging.clone().lock_owned().await;
        let sealed = self.call("freeze", 0, |machine| Some(machine.on_disk()?.seal()));
        let sealed = sealed.flatten().ok_or_else(halted)?;
        Ok((self.freeze().ok_or_else(halted)?, Some(Checkpoint { table, sealed, merging })))
    }

    async fn create_table(&mut self) -> io::Result<Table> {
        let created = self.context.store.create_table(self.context.group).await;
        let table = created.map_err(io::Error::other)?;
        table.initialize().await.map_err(io::Error::other)?;
        self.attach(table.view().await.map_err(io::Error::other)?)?;
        Ok(table)
    }

    /// Makes the state machine use `copy` instead of `source`, which must have the same rows.
    pub(crate) async fn switch_table(&mut self, source: Table, copy: Table) -> io::Result<()> {
        if !self.shared.table().is_some_and(|table| table.is(&source)) {
            return Err(io::Error::other("a snapshot from the leader has replaced the records"));
        }
        self.attach(copy.view().await.map_err(io::Error::other)?)
    }

    /// Gives the state machine the latest view of its table.
    async fn refresh_table(&mut self) -> io::Result<()> {
        match self.shared.table() {
            Some(table) => self.attach(table.view().await.map_err(io::Error::other)?),
            None => Ok(()),
        }
    }

    fn attach(&mut self, view: TableView) -> io::Result<()> {
        let table = Arc::new(view.clone());
        let attached = self.call("attach", 0, |machine| Some(machine.on_disk()?.set_table(table)));
        let attached =
            attached.flatten().ok_or_else(|| io::Error::other("the replica is halted"))?;
        attached.map_err(io::Error::other)?;
        *self.shared.rows.lock() = Some(view);
        self.publish_unmerged_bytes();
        Ok(())
    }

    pub(crate) fn publish_unmerged_bytes(&mut self) {
        let bytes = self.call("flush", 0, |machine| Some(machine.on_disk()?.unmerged_bytes()));
        self.shared.unmerged_bytes.store(bytes.flatten().unwrap_or(0), Ordering::Relaxed);
    }

    /// Reads what the state machine needs to apply an entry, and waits for as long as that fails.
    /// Returns false if the replica has halted, because its table is damaged.
    pub(crate) async fn prefetch(&mut self, at: LogPosition, command: &[u8]) -> io::Result<bool> {
        loop {
            let job = self.call("prefetch", at.index, |machine| machine.prefetch(at, command));
            let read = match job.flatten() {
                Some(job) => self.context.prefetch_pool.run(job).await,
                None => Ok(()),
            };
            let Err(error) = read else {
                self.shared.clear_apply_read_failure();
                return Ok(true);
            };
            if let Some(table) = self.shared.table()
                && self.halt_if_damaged(&table).await
            {
                return Ok(false);
            }
            self.shared.wait_for_disk(ReadConsumer::StateMachine, io::Error::other(error)).await?;
            // tidy: allow(dropped-error) if this fails, so does the next read
            drop(self.refresh_table().await);
        }
    }
}

impl ReplicaShared {
    pub(crate) fn table(&self) -> Option<Table> {
        self.rows.lock().as_ref().map(TableView::table)
    }
}

/// Reopens the table after a failure, and reads all of it once a day to verify its checksums.
/// Halts the replica if any reader has found damage.
pub(crate) async fn run_upkeep(
    raft: RaftInstance,
    shared: Arc<ReplicaShared>,
    context: ReplicaContext,
    host: Host,
) {
    let mut scrub_from = Vec::new();
    let mut scrub_at = Instant::now();
    loop {
        host.transport.env.timer_clock.wait_for_poll(UPKEEP_INTERVAL).await;
        // The file may belong to another replica by now.
        if shared.is_shutting_down.load(Ordering::Relaxed) {
            return;
        }
        let Some(view) = shared.rows.lock().clone() else {
            continue;
        };
        let table = view.table();
        if table.damage().is_some() {
            if raft.with_state_machine(|replica| Box::pin(replica.check_table())).await.is_err() {
                return;
            }
            // The table that replaces this one is on the same disk.
            scrub_from.clear();
            scrub_at = Instant::now();
        } else if table.has_failed() {
            // tidy: allow(dropped-error) the failure is known, and the next round tries again
            drop(refresh(&raft, &shared).await);
        } else if Instant::now() >= scrub_at {
            let start = scrub_from.clone();
            match context.compute.run(move || scrub(&view, start)).await {
                Ok(Some(next)) => scrub_from = next,
                Ok(None) => {
                    scrub_from.clear();
                    scrub_at = Instant::now() + SCRUB_PAUSE;
                }
                // The next round handles the failure.
                Err(_) => {}
            }
        }
    }
}

/// Reads the next rows of a table, and returns the key at which to continue.
fn scrub(view: &TableView, start: Vec<u8>) -> Result<Option<Vec<u8>>, records::ReadError> {
    let mut chunks = view.chunks(start);
    let mut bytes = 0;
    while bytes < SCRUB_STEP_BYTES
        && let Some(chunk) = chunks.next()
    {
        bytes += chunk?.len();
    }
    Ok(chunks.position())
}
