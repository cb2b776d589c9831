//! Copies a replica's table into a new file, because the free pages of the old one still hold
//! deleted rows.
//!
//! The replica keeps applying entries and taking checkpoints. Rows are copied in key order from the
//! latest view, and each checkpoint is merged into both tables, so they are equal after the last
//! chunk. The state machine then switches to the copy, and the next snapshot names it.
//!
//! Invariant: the old table and its snapshot are complete until that snapshot's rename. A crash
//! before it leaves a table that no snapshot names, which the next start deletes.

use std::io;

use bytes::Bytes;
use platform::Compute;
use records::Sealed;
use storage::{SnapshotError, Table};
use tokio::sync::Mutex;

use crate::replica::ReplicaContext;

/// A copy in progress.
struct Copying {
    source: Table,
    target: Table,
}

/// The copy of a replica's table, if one is being made.
///
/// An operation takes the copy out and puts it back when it has succeeded. One that fails or is
/// canceled therefore abandons the copy.
#[derive(Default)]
pub(crate) struct TableCopy(Mutex<Option<Copying>>);

fn abandoned() -> io::Error {
    io::Error::other("the copy of the record store was interrupted")
}

impl TableCopy {
    /// Merges a checkpoint's writes into `table`, and into its copy.
    pub(crate) async fn merge(&self, table: &Table, sealed: &Sealed) -> Result<(), SnapshotError> {
        let mut slot = self.0.lock().await;
        let copying = slot.take().filter(|copying| copying.source.is(table));
        table.merge(sealed.clone()).await?;
        if let Some(copying) = copying
            && copying.target.merge(sealed.clone()).await.is_ok()
        {
            *slot = Some(copying);
        }
        Ok(())
    }

    /// Copies every row of `source` into a new table.
    pub(crate) async fn fill(&self, context: &ReplicaContext, source: Table) -> io::Result<()> {
        let target = context.store.create_table(context.group).await.map_err(io::Error::other)?;
        *self.0.lock().await = Some(Copying { source, target });
        let mut next = Some(Vec::new());
        while let Some(start) = next {
            next = self.copy_chunk(&context.compute, start).await?;
        }
        Ok(())
    }

    /// Copies the chunk at the key `start`, and returns the key of the next one.
    async fn copy_chunk(&self, compute: &Compute, start: Vec<u8>) -> io::Result<Option<Vec<u8>>> {
        let mut slot = self.0.lock().await;
        let copying = slot.take().ok_or_else(abandoned)?;
        let view = copying.source.view().await.map_err(io::Error::other)?;
        let read = move || {
            let mut chunks = view.chunks(start);
            let chunk = chunks.next();
            (chunk, chunks.position())
        };
        let (chunk, position) = compute.run(read).await;
        if let Some(chunk) = chunk {
            let chunk = Bytes::from(chunk.map_err(io::Error::other)?);
            copying.target.import(chunk).await.map_err(io::Error::other)?;
        }
        *slot = Some(copying);
        Ok(position)
    }

    /// Ends the copy that [`Self::fill`] has completed, and returns the new table. No checkpoint
    /// may run until the state machine uses it.
    pub(crate) async fn finish(&self) -> io::Result<Table> {
        let copying = self.0.lock().await.take();
        copying.map(|copying| copying.target).ok_or_else(abandoned)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use platform::Env;
    use platform::memory::{MemoryDisk, Unsynced};
    use records::{Key, Record, Records, Time, Txn};
    use storage::SnapshotStore;

    use super::*;
    use crate::testing::GROUP;

    /// Enough records of 4,000 bytes for at least two chunks.
    const RECORDS: u32 = 250;

    async fn open(disk: &MemoryDisk) -> SnapshotStore {
        let env = Env { disk: Arc::new(disk.clone()), ..platform::memory::env(1) };
        SnapshotStore::open(&env, Path::new("/snapshots")).await.unwrap()
    }

    async fn make_current(store: &SnapshotStore, table: &Table) {
        let writer = store.begin(GROUP, Bytes::new()).await.unwrap();
        writer.with_table(Some(table.clone())).finish().await.unwrap();
    }

    async fn rows(table: &Table) -> Vec<Vec<u8>> {
        table.view().await.unwrap().chunks(Vec::new()).map(Result::unwrap).collect()
    }

    fn key(id: u32) -> Key {
        Key::new("ticket", &format!("{id:06}"))
    }

    fn write(records: &mut Records, id: u32, fill: u8, deletes: Vec<Key>) {
        let puts = vec![Record::new(key(id), vec![fill; 4_000])];
        let txn = Txn { puts, deletes, quota_bytes: u64::MAX, ..Txn::default() };
        records.apply(&txn, Time::default()).unwrap();
    }

    async fn checkpoint(copy: &TableCopy, table: &Table, records: &mut Records) {
        copy.merge(table, &records.seal()).await.unwrap();
        records.set_table(Arc::new(table.view().await.unwrap())).unwrap();
    }

    /// Copies a table, with a checkpoint after each chunk that changes rows on both sides of it.
    /// Returns the store, the old table and the copy.
    async fn copy_with_checkpoints(disk: &MemoryDisk) -> (SnapshotStore, Table, Table) {
        let store = open(disk).await;
        let source = store.create_table(GROUP).await.unwrap();
        source.initialize().await.unwrap();
        make_current(&store, &source).await;
        let mut records = Records::default();
        records.set_table(Arc::new(source.view().await.unwrap())).unwrap();
        for id in 0..RECORDS {
            write(&mut records, id, 1, Vec::new());
        }
        let copy = TableCopy::default();
        checkpoint(&copy, &source, &mut records).await;

        let target = store.create_table(GROUP).await.unwrap();
        *copy.0.lock().await = Some(Copying { source: source.clone(), target });
        let mut next = Some(Vec::new());
        let mut round = 0;
        while let Some(start) = next {
            next = copy.copy_chunk(&Compute::inline(), start).await.unwrap();
            round += 1;
            write(&mut records, 0, 1 + u8::try_from(round).unwrap(), vec![key(round)]);
            write(&mut records, RECORDS + round, 2, vec![key(RECORDS - round)]);
            checkpoint(&copy, &source, &mut records).await;
        }
        assert!(round > 1);
        (store, source, copy.finish().await.unwrap())
    }

    #[tokio::test]
    async fn checkpoints_during_a_copy_survive_a_power_loss_before_and_after_the_switch() {
        for is_switched in [false, true] {
            let disk = MemoryDisk::default();
            let (store, source, target) = copy_with_checkpoints(&disk).await;
            let expected = rows(&source).await;
            assert!(rows(&target).await == expected);
            if is_switched {
                make_current(&store, &target).await;
            }

            let disk = disk.crash(&Unsynced::Lost);
            let snapshot = open(&disk).await.current(GROUP).await.unwrap().unwrap();
            let table = snapshot.table().await.unwrap().unwrap();
            assert!(rows(&table).await == expected, "switched: {is_switched}");
            let mut tables = disk.paths();
            tables.retain(|path| path.extension().is_some_and(|end| end == "records"));
            assert_eq!(tables.len(), 1, "switched: {is_switched}");
        }
    }
}
