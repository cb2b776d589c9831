//! The in-memory index of one source's records in one cell.
//!
//! It follows the store's list of recent changes. If that list no longer reaches back to the last
//! update, it compares the two snapshots.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fulltext::{Document, Index, Writer};
use parking_lot::Mutex;
use platform::Compute;
use records::{Key, Query, Record, Records};
use service_kit::{SearchSource, Snapshot};
use tokio_util::sync::CancellationToken;

use crate::indexes::{Failure, Indexer, blocking};
use crate::model::View;

pub(crate) struct RecordIndex(Arc<Mutex<State>>);

struct State {
    source: Arc<dyn SearchSource>,
    stop: CancellationToken,
    open: Option<(Index, Writer)>,
    /// The snapshot that the index reflects.
    indexed: Snapshot,
}

impl RecordIndex {
    pub(crate) fn new(source: Arc<dyn SearchSource>, stop: CancellationToken) -> Self {
        Self(Arc::new(Mutex::new(State { source, stop, open: None, indexed: Snapshot::default() })))
    }
}

#[async_trait::async_trait]
impl Indexer for RecordIndex {
    const INTERVAL: Duration = Duration::from_secs(1);
    const PATIENCE: Duration = Duration::from_millis(20);

    async fn update(
        &mut self,
        pool: &Compute,
        records: Records,
        _is_searched: bool,
    ) -> Result<Option<View>, Failure> {
        let state = self.0.clone();
        blocking(pool, move || state.lock().update(Snapshot(records)).map(Some)).await
    }

    fn discard(self) {}
}

impl State {
    fn update(&mut self, records: Snapshot) -> Result<View, Failure> {
        let (index, writer) = match &mut self.open {
            Some(open) => open,
            closed => closed.insert(in_memory()?),
        };
        let source = &self.source;
        let mut is_changed = false;
        for key in changed_keys(&self.indexed.0, &records.0, source.kind()) {
            if self.stop.is_cancelled() {
                return Err(Failure::Unavailable);
            }
            let document = |records: &Snapshot| source.document(records, records.0.get(&key)?);
            let old = document(&self.indexed);
            let new = document(&records);
            if old == new {
                continue;
            }
            is_changed = true;
            if old.is_some() {
                writer.delete(key.id());
            }
            if let Some(new) = new {
                writer.add(&Document {
                    id: key.id(),
                    title: &new.title,
                    text: &new.text,
                    filters: &new.filters,
                })?;
            }
        }
        if is_changed {
            writer.commit("")?;
        }
        self.indexed = records;
        Ok(View::of(index.clone()))
    }
}

/// Creates an empty index in memory, with its writer.
pub(crate) fn in_memory() -> Result<(Index, Writer), Failure> {
    let index = Index::in_memory()?;
    let writer = index.writer()?;
    Ok((index, writer))
}

/// Returns the keys of a kind whose records differ between two snapshots.
fn changed_keys(old: &Records, new: &Records, kind: &str) -> BTreeSet<Key> {
    let changes = new.query(&Query::Changes { kind: kind.to_owned(), after: old.revision() });
    if !changes.truncated && old.revision() <= new.revision() {
        return changes.changed.into_iter().collect();
    }
    let mut before = old.of_kind(kind).peekable();
    let mut keys = Vec::new();
    for record in new.of_kind(kind) {
        while let Some(deleted) = before.next_if(|earlier| earlier.key < record.key) {
            keys.push(deleted.key.clone());
        }
        let is_same = |earlier: &Arc<Record>| earlier.revision == record.revision;
        let earlier = before.next_if(|earlier| earlier.key == record.key);
        if !earlier.is_some_and(is_same) {
            keys.push(record.key.clone());
        }
    }
    keys.extend(before.map(|deleted| deleted.key.clone()));
    keys.into_iter().collect()
}
