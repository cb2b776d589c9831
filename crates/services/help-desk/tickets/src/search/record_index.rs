//! The index of one source's records in one cell, in a directory with a checkpoint.
//!
//! A new index first reads all records in the order of their IDs. It then follows the store's list
//! of recent changes, or the records' revisions if that list does not reach back far enough. Each
//! update reads one batch from a new snapshot, so that no snapshot keeps disk pages in use for long.
//!
//! A commit is costly, so changes first stay *pending*: only their IDs are kept, and a search makes
//! them searchable in memory. After a restart, the index reads them from the store again.
//!
//! Invariant: an index without pending changes that has caught up has one document for each record,
//! even if the source leaves the record out. Any further documents therefore belong to records whose
//! deletion the index has missed, and it checks its IDs against the store until the numbers agree.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fulltext::{Document, Index, Recent, Writer};
use kit::{ServiceContext, Snapshot, group_name};
use parking_lot::Mutex;
use platform::{Compute, Env};
use records::{Key, Query, Record, Records, Scan};
use tokio_util::sync::CancellationToken;

use crate::search::directory::{self, Opened};
use crate::search::indexes::{Demand, Failure, Indexer, blocking};
use crate::search::model::View;
use crate::search::query::{SearchDocument, SearchSource};

/// Changing this rebuilds every directory. It must change with the terms of any source's documents.
const FORMAT: u32 = 6;
/// The number of records after which an update commits and ends. They take about a second.
const BATCH_RECORDS: usize = 4_096;
/// The number of IDs that one update checks against the store.
const SWEEP_IDS: usize = 10_000;
/// The number of pending records at which an update commits. Each search examines all of them.
const PENDING_RECORDS_MAX: usize = 1_000;
/// The amount of text, read for searches, at which an update commits. It bounds their memory.
const PENDING_TEXT_BYTES_MAX: usize = 8 << 20;
/// The number of changed documents whose fingerprints are kept. They take about 400 KiB.
const FINGERPRINTS_MAX: usize = 5_000;

/// Returns the name of an index's directory.
pub(crate) fn directory_name(cell: u32, source: &dyn SearchSource) -> String {
    format!("{}.{}", group_name(cell), source.index())
}

/// How far the index has got. It is committed together with the documents.
struct Checkpoint {
    /// The format and the cluster's ID.
    origin: String,
    /// The store's era, which changes with a restore.
    era: u64,
    /// During the first pass, the last ID that it has read. Empty before the first record.
    after_id: Option<String>,
    /// After the first pass, every record that was last written up to this revision is indexed, or
    /// is pending.
    revision: u64,
    /// The revision of the newest snapshot that the index has read.
    newest_revision: u64,
}

impl Checkpoint {
    fn encode(&self) -> String {
        let Self { origin, era, after_id, revision, newest_revision } = self;
        serde_json::json!([origin, era, after_id, revision, newest_revision]).to_string()
    }

    fn decode(text: &str) -> Option<Self> {
        let (origin, era, after_id, revision, newest_revision) = serde_json::from_str(text).ok()?;
        Some(Self { origin, era, after_id, revision, newest_revision })
    }
}

/// The changes up to the checkpoint's revision that the writer has not seen.
#[derive(Default)]
struct Pending {
    ids: BTreeSet<String>,
    /// The IDs whose newest version `recent` lacks.
    unread: BTreeSet<String>,
    recent: Arc<Recent>,
    text_bytes: usize,
}

fn document<'a>(id: &'a str, content: &'a SearchDocument) -> Document<'a> {
    let SearchDocument { title, text, filters, position } = content;
    Document { id, title, text, filters, position: *position }
}

fn fingerprint(content: &SearchDocument) -> u64 {
    let SearchDocument { title, text, filters, position } = content;
    let mut hasher = DefaultHasher::new();
    (title, text, filters, position).hash(&mut hasher);
    hasher.finish()
}

/// An open index. An update can be abandoned at any read, and the next one continues its work.
struct State {
    source: Arc<dyn SearchSource>,
    stop: CancellationToken,
    index: Index,
    writer: Writer,
    checkpoint: Checkpoint,
    pending: Pending,
    /// The fingerprints of the documents that the writer has lately replaced, by ID. Many changes to
    /// a record, such as the delivery of a reply, leave its document as it is.
    written: BTreeMap<String, u64>,
    has_uncommitted: bool,
    /// False while the disk is nearly full.
    has_room: bool,
    /// The last ID that was checked against the store.
    swept_id: String,
}

impl State {
    fn open(
        directory: Option<&Path>,
        memory: platform::MemoryBudget,
        origin: String,
        source: Arc<dyn SearchSource>,
        stop: CancellationToken,
        records: &Records,
    ) -> Result<Self, Failure> {
        let is_usable =
            |text: &str| Checkpoint::decode(text).is_some_and(|found| found.origin == origin);
        let Opened { index, writer, checkpoint } = directory::open(directory, memory, &is_usable)?;
        let checkpoint = Checkpoint::decode(&checkpoint).unwrap_or(Checkpoint {
            origin,
            era: records.era().number(),
            after_id: Some(String::new()),
            revision: records.revision(),
            newest_revision: records.revision(),
        });
        Ok(Self {
            source,
            stop,
            index,
            writer,
            checkpoint,
            pending: Pending::default(),
            written: BTreeMap::new(),
            has_uncommitted: false,
            has_room: true,
            swept_id: String::new(),
        })
    }

    /// Processes one batch of changes. Writes nothing while the disk is nearly full.
    fn update(&mut self, records: Records, demand: Demand) -> Result<View, Failure> {
        // After a restart, the replica may still be applying entries that the index has seen.
        if records.revision() < self.checkpoint.newest_revision {
            return Err(Failure::Unavailable);
        }
        if records.era().number() != self.checkpoint.era {
            return Err(Failure::Damaged);
        }
        self.checkpoint.newest_revision = records.revision();
        self.index.maintain()?;
        if !self.has_room {
            let recent = self.pending.recent.clone();
            let is_built = self.checkpoint.after_id.is_none();
            let view = View::of(self.index.clone()).with_recent(recent, false).outdated();
            return is_built.then_some(view).ok_or(Failure::DiskFull);
        }
        let updated = records.read(|records| {
            let records = Snapshot(records);
            if self.defer(&records, demand) { Ok(()) } else { self.catch_up(&records) }
        });
        updated.map_err(|_| Failure::Unavailable)??;
        let Pending { recent, unread, .. } = &self.pending;
        Ok(View::of(self.index.clone()).with_recent(recent.clone(), !unread.is_empty()))
    }

    /// Adds the newest changes to the pending ones. Returns true if their commit can wait.
    fn defer(&mut self, records: &Snapshot, demand: Demand) -> bool {
        let kind = self.source.kind();
        let after = self.checkpoint.revision;
        let changes = records.0.query(&Query::Changes { kind: kind.to_owned(), after });
        if changes.truncated || self.checkpoint.after_id.is_some() {
            return false;
        }
        let pending = &mut self.pending;
        for key in &changes.changed {
            pending.ids.insert(key.id().to_owned());
            pending.unread.insert(key.id().to_owned());
        }
        self.checkpoint.revision = records.0.revision();
        let has_other_work = self.has_uncommitted || !self.swept_id.is_empty();
        if demand == Demand::Commit || has_other_work || pending.ids.len() > PENDING_RECORDS_MAX {
            return false;
        }
        demand == Demand::Note || self.read_pending(records)
    }

    /// Makes the pending changes searchable in memory. Returns false if they are too large.
    fn read_pending(&mut self, records: &Snapshot) -> bool {
        let pending = &mut self.pending;
        while let Some(id) = pending.unread.first() {
            if pending.text_bytes > PENDING_TEXT_BYTES_MAX {
                return false;
            }
            if let Some(record) = records.0.get(&Key::new(self.source.kind(), id)) {
                let content = self.source.document(records, &record).unwrap_or_default();
                pending.text_bytes += content.text.len();
                Arc::make_mut(&mut pending.recent).put(&document(id, &content));
            } else {
                Arc::make_mut(&mut pending.recent).delete(id);
            }
            pending.unread.pop_first();
        }
        true
    }

    /// Passes the pending changes to the writer.
    fn write_pending(&mut self, records: &Snapshot) -> Result<(), Failure> {
        while let Some(id) = self.pending.ids.first().cloned() {
            match records.0.get(&Key::new(self.source.kind(), &id)) {
                Some(record) => self.put(records, &record)?,
                None => self.delete(&id),
            }
            self.pending.ids.pop_first();
        }
        self.pending = Pending::default();
        Ok(())
    }

    /// Indexes and commits the pending changes and one batch.
    fn catch_up(&mut self, records: &Snapshot) -> Result<(), Failure> {
        self.write_pending(records)?;
        let has_caught_up = self.read_by_id(records)? && self.read_changes(records)?;
        self.commit()?;
        if !has_caught_up {
            return Err(Failure::Behind);
        }
        let expected = records.0.usage_of(self.source.kind()).records;
        match self.index.documents().cmp(&expected) {
            std::cmp::Ordering::Equal => self.swept_id.clear(),
            std::cmp::Ordering::Greater => self.sweep(&records.0)?,
            // Only a new first pass finds the missing records.
            std::cmp::Ordering::Less => return Err(Failure::Damaged),
        }
        Ok(())
    }

    /// Continues the first pass. Returns true if it is complete.
    fn read_by_id(&mut self, records: &Snapshot) -> Result<bool, Failure> {
        let mut count = 0;
        while let Some(cursor) = self.checkpoint.after_id.clone() {
            if count >= BATCH_RECORDS {
                return Ok(false);
            }
            let scan = Scan { kind: self.source.kind().to_owned(), cursor, ..Scan::default() };
            let page = records.0.query(&Query::Scan(scan));
            for record in &page.records {
                self.put(records, record)?;
                self.checkpoint.after_id = Some(record.key.id().to_owned());
            }
            count += page.records.len();
            if page.next_cursor.is_empty() {
                self.checkpoint.after_id = None;
            }
        }
        Ok(true)
    }

    /// Applies what was written after the checkpoint. Returns true if nothing is left.
    fn read_changes(&mut self, records: &Snapshot) -> Result<bool, Failure> {
        let kind = self.source.kind();
        let after = self.checkpoint.revision;
        let changes = records.0.query(&Query::Changes { kind: kind.to_owned(), after });
        let mut deleted = Vec::new();
        if changes.truncated {
            let mut last_revision = after;
            for (count, record) in records.0.written_after(kind, after).enumerate() {
                // A checkpoint is never between two records of one transaction.
                if count >= BATCH_RECORDS && record.revision > last_revision {
                    self.checkpoint.revision = last_revision;
                    return Ok(false);
                }
                self.put(records, &record)?;
                last_revision = record.revision;
            }
        }
        for key in BTreeSet::from_iter(changes.changed) {
            match records.0.get(&key) {
                Some(record) if !changes.truncated => self.put(records, &record)?,
                Some(_) => {}
                None => deleted.push(key),
            }
        }
        deleted.iter().for_each(|key| self.delete(key.id()));
        self.checkpoint.revision = records.0.revision();
        Ok(true)
    }

    /// Removes the documents of deleted records among the next IDs.
    fn sweep(&mut self, records: &Records) -> Result<(), Failure> {
        let mut ids = self.index.ids_after(&self.swept_id, SWEEP_IDS)?;
        for id in &ids {
            if records.get(&Key::new(self.source.kind(), id)).is_none() {
                self.delete(id);
            }
        }
        let has_more = ids.len() == SWEEP_IDS;
        self.swept_id = ids.pop().filter(|_| has_more).unwrap_or_default();
        self.commit()
    }

    fn put(&mut self, records: &Snapshot, record: &Record) -> Result<(), Failure> {
        if self.stop.is_cancelled() {
            return Err(Failure::Unavailable);
        }
        let content = self.source.document(records, record).unwrap_or_default();
        let id = record.key.id();
        // The first pass reads each ID once, and a deletion costs a lookup in every segment.
        if self.checkpoint.after_id.is_none() {
            if self.written.len() >= FINGERPRINTS_MAX {
                self.written.clear();
            }
            let fingerprint = fingerprint(&content);
            if self.written.insert(id.to_owned(), fingerprint) == Some(fingerprint) {
                return Ok(());
            }
            self.writer.delete(id);
        }
        self.has_uncommitted = true;
        Ok(self.writer.add(&document(id, &content))?)
    }

    fn delete(&mut self, id: &str) {
        self.written.remove(id);
        self.writer.delete(id);
        self.has_uncommitted = true;
    }

    fn commit(&mut self) -> Result<(), Failure> {
        if std::mem::take(&mut self.has_uncommitted) {
            self.writer.commit(&self.checkpoint.encode())?;
        }
        Ok(())
    }
}

pub(crate) struct RecordIndex {
    env: Env,
    source: Arc<dyn SearchSource>,
    stop: CancellationToken,
    origin: String,
    directory: Option<PathBuf>,
    state: Option<Arc<Mutex<State>>>,
}

impl RecordIndex {
    pub(crate) fn new(context: &ServiceContext, source: Arc<dyn SearchSource>, cell: u32) -> Self {
        let name = directory_name(cell, &*source);
        Self {
            env: context.env.clone(),
            source,
            stop: context.stop.clone(),
            origin: format!("{FORMAT}/{}", context.cluster_id),
            directory: directory::root(context).map(|root| root.join(name)),
            state: None,
        }
    }

    async fn open(
        &mut self,
        pool: &Compute,
        records: Records,
    ) -> Result<Arc<Mutex<State>>, Failure> {
        if let Some(state) = &self.state {
            return Ok(state.clone());
        }
        let directory = self.directory.clone();
        let origin = self.origin.clone();
        let source = self.source.clone();
        let stop = self.stop.clone();
        let memory = self.env.memory;
        let open =
            move || State::open(directory.as_deref(), memory, origin, source, stop, &records);
        let state = blocking(pool, open).await?;
        Ok(self.state.insert(Arc::new(Mutex::new(state))).clone())
    }
}

#[dyn_async::dyn_async]
impl Indexer for RecordIndex {
    async fn update(
        &mut self,
        pool: &Compute,
        records: Records,
        demand: Demand,
    ) -> Result<View, Failure> {
        let state = self.open(pool, records.clone()).await?;
        let has_room = directory::has_room(&self.env, self.directory.as_deref()).await;
        let update = move || {
            let mut state = state.lock();
            state.has_room = has_room;
            state.update(records, demand)
        };
        blocking(pool, update).await
    }

    async fn purge(&mut self, pool: &Compute, records: Records) -> Result<(), Failure> {
        let expected = records.usage_of(self.source.kind()).records;
        // Further documents belong to deleted records that the sweep has yet to find.
        let is_swept = |state: &mut Arc<Mutex<State>>| state.lock().index.documents() == expected;
        let state = self.state.take_if(is_swept).and_then(Arc::into_inner);
        let state = state.ok_or(Failure::Behind)?.into_inner();
        // The next update opens the index again.
        blocking(pool, move || Ok(state.writer.expunge()?)).await
    }

    fn discard(self) {
        drop(self.state);
        if let Some(path) = &self.directory {
            directory::remove(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use records::{Era, Time, Txn};

    use super::*;
    use crate::search::service_test::Notes;

    fn open(directory: &Path, origin: &str, records: &Records) -> State {
        let source = Arc::<Notes>::default();
        let memory = platform::MemoryBudget::SMALLEST;
        State::open(
            Some(directory),
            memory,
            origin.to_owned(),
            source,
            CancellationToken::new(),
            records,
        )
        .unwrap()
    }

    /// Writes notes without the index key for revisions.
    fn write(records: &mut Records, ids: std::ops::Range<u32>) {
        let note = |id: u32| Record::new(Key::new("note", &id.to_string()), b"bag".to_vec());
        let txn = Txn { puts: ids.map(note).collect(), quota_bytes: u64::MAX, ..Txn::default() };
        records.apply(&txn, Time::default()).unwrap();
    }

    #[test]
    fn first_pass_is_not_searched_and_continues_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let mut records = Records::default();
        for start in [0, 2_000, 4_000] {
            write(&mut records, start..start + 2_000);
        }
        let updated = open(directory.path(), "a", &records).update(records.clone(), Demand::Commit);
        assert_eq!(updated.err(), Some(Failure::Behind));
        let mut state = open(directory.path(), "a", &records);
        state.has_room = false;
        assert_eq!(state.update(records.clone(), Demand::Commit).err(), Some(Failure::DiskFull));
        state.has_room = true;
        assert!(state.update(records, Demand::Commit).is_ok());
        assert_eq!(state.index.documents(), 6_000);
    }

    #[test]
    fn unchanged_document_is_not_written_again_unless_it_was_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let mut records = Records::default();
        let mut state = open(directory.path(), "a", &records);
        state.update(records.clone(), Demand::Commit).unwrap();
        write(&mut records, 0..1);
        state.update(records.clone(), Demand::Commit).unwrap();

        let note = records.get(&Key::new("note", "0")).unwrap();
        let is_written = |state: &mut State, note: &Record| {
            state.put(&Snapshot(records.clone()), note).unwrap();
            std::mem::take(&mut state.has_uncommitted)
        };
        assert!(!is_written(&mut state, &note));
        assert!(is_written(&mut state, &Record::new(note.key.clone(), b"coat".to_vec())));
        assert!(is_written(&mut state, &note));

        state.delete("0");
        state.commit().unwrap();
        assert!(is_written(&mut state, &note));
    }

    #[test]
    fn index_waits_for_its_replica_but_is_rebuilt_for_a_restore_or_another_cluster() {
        let directory = tempfile::tempdir().unwrap();
        let mut records = Records::default();
        write(&mut records, 0..1);
        let replaying = records.clone();
        write(&mut records, 1..2);
        assert!(
            open(directory.path(), "a", &records).update(records.clone(), Demand::Commit).is_ok()
        );

        let mut state = open(directory.path(), "a", &replaying);
        assert_eq!(state.update(replaying, Demand::Commit).err(), Some(Failure::Unavailable));
        assert_eq!(state.index.documents(), 2);
        assert!(state.update(records.clone(), Demand::Commit).is_ok());
        records.begin_era(Era::above(9), "a", 0, 0);
        assert_eq!(state.update(records.clone(), Demand::Commit).err(), Some(Failure::Damaged));
        drop(state);
        assert_eq!(open(directory.path(), "b", &records).index.documents(), 0);
    }
}
