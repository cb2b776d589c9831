//! A cell's records on disk: an ordered map in redb. The `records` crate defines the rows.
//!
//! A table belongs to the snapshots that name it. A snapshot has the rows that changed since some
//! revision of the table, and only after the snapshot is durable are they [merged](Table::merge).
//!
//! A table is never closed cleanly. Every commit saves what redb needs to reopen it at once, so a
//! restart, a crash and the recovery from a full disk take the same path.

mod chunks;
mod incoming;
mod pages;
#[cfg(test)]
mod table_test;

use std::io;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use mutants::mutant;
use parking_lot::Mutex;
use platform::{BlockingFile, Compute, CreateMode, Disk, DiskQueue, MemoryBudget, OpenFileOptions};
use records::{ReadError, Row, Sealed};
use redb::{Database, Durability, ReadableDatabase as _, ReadableTable as _, TableDefinition};

use crate::SnapshotError;
pub use chunks::TableChunks;
pub use incoming::{ChunkDigest, ChunkInfo, IncomingTable, table_digest};
use pages::{FileHealth, PageFile, cache_only};

type Raw = &'static [u8];
type RowReader = redb::ReadOnlyTable<Raw, Raw>;
type RowWriter<'a> = redb::Table<'a, Raw, Raw>;

const ROWS: TableDefinition<Raw, Raw> = TableDefinition::new("rows");
/// The row that holds the revision. It sorts last, so an incomplete copy of a table has none.
const REVISION_KEY: &[u8] = &[u8::MAX];
/// The full size of each table's page cache. The operating system caches the rest.
const CACHE_BYTES: usize = 64 << 20;
/// An import commits durably after this many chunks, because redb keeps a list of the pages that are
/// not durable in memory.
const CHUNKS_PER_COMMIT: u64 = 512;
/// The extension of a file that records that the table with the same name is damaged.
const DAMAGE_EXTENSION: &str = "damaged";

/// The disk and the threads of all tables in a directory.
#[derive(Clone)]
pub(crate) struct TableDisk {
    pub(crate) disk: Arc<dyn Disk>,
    /// Runs everything but lookups.
    pub(crate) pool: Compute,
    pub(crate) is_read_only: bool,
    pub(crate) memory: MemoryBudget,
}

/// The records of one replica. Cheap to clone.
#[derive(Clone)]
pub struct Table(pub(crate) Arc<TableFile>);

pub(crate) struct TableFile {
    pub(crate) number: u64,
    path: PathBuf,
    disk: TableDisk,
    file: Arc<dyn BlockingFile>,
    /// Held while the table is written or opened again.
    writing: Mutex<()>,
    opened: Mutex<Option<Arc<Opened>>>,
    health: Mutex<Arc<FileHealth>>,
    imported_chunks: AtomicU64,
    /// The highest revision that a view has had. The file has lost a write if it has a lower one.
    pub(crate) revision: AtomicU64,
}

/// A database, which is usable until its file's first failure.
struct Opened {
    database: Database,
    health: Arc<FileHealth>,
}

impl Drop for Opened {
    /// Keeps redb from committing, which would block the thread that drops the last view.
    fn drop(&mut self) {
        self.health.is_closed.store(true, Relaxed);
    }
}

impl Table {
    /// Creates a table without rows or revision.
    pub(crate) async fn create(
        disk: &TableDisk,
        path: PathBuf,
        number: u64,
    ) -> Result<Self, SnapshotError> {
        let table = Self::open_file(disk, path, number, CreateMode::New).await?;
        table.run(|table| table.database().map(drop)).await?;
        Ok(table)
    }

    /// Opens a table that a snapshot names. It is damaged if it is older than `revision_min`.
    pub(crate) async fn open(
        disk: &TableDisk,
        path: PathBuf,
        number: u64,
        revision_min: u64,
    ) -> Result<Self, SnapshotError> {
        let damaged = |offset, what| SnapshotError::Damaged { file: path.clone(), offset, what };
        match disk.disk.read(&damage_marker(&path), 8).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            marker => {
                let offset = marker?[..].try_into().map_or(0, u64::from_le_bytes);
                return Err(damaged(offset, "a page does not match its checksum"));
            }
        }
        let table = match Self::open_file(disk, path.clone(), number, CreateMode::Never).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(damaged(0, "the file is missing"));
            }
            opened => opened?,
        };
        if table.view().await?.0.revision < revision_min {
            return Err(damaged(0, "the file is older than its snapshot"));
        }
        Ok(table)
    }

    async fn open_file(
        disk: &TableDisk,
        path: PathBuf,
        number: u64,
        create: CreateMode,
    ) -> io::Result<Self> {
        let options = OpenFileOptions { create, queue: DiskQueue::Bulk };
        let current_path = match create {
            CreateMode::Never => path.clone(),
            _ => crate::snapshot::unfinished_path(&path),
        };
        let file = disk.disk.open(&current_path, options).await?.blocking();
        Ok(Self(Arc::new(TableFile {
            number,
            path,
            disk: disk.clone(),
            file,
            writing: Mutex::default(),
            opened: Mutex::default(),
            health: Mutex::default(),
            imported_chunks: AtomicU64::new(0),
            revision: AtomicU64::new(0),
        })))
    }

    /// Returns the path that the file has once a snapshot names it.
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    /// Returns true if both values are the same table.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns true if a read or a write has failed. The existing views then fail too, and must be
    /// replaced.
    pub fn has_failed(&self) -> bool {
        self.0.health.lock().is_closed.load(Relaxed)
    }

    /// Returns the damage that a read has found. The table is then permanently unusable.
    pub fn damage(&self) -> Option<SnapshotError> {
        self.0.damage()
    }

    /// Durably records the [damage](Self::damage), so that the table is refused after a restart.
    pub async fn record_damage(&self) -> io::Result<()> {
        let Some(SnapshotError::Damaged { offset, .. }) = self.damage() else {
            return Ok(());
        };
        let disk = &self.0.disk.disk;
        let options = OpenFileOptions { create: CreateMode::IfMissing, queue: DiskQueue::Bulk };
        let marker = disk.open(&damage_marker(&self.0.path), options).await?;
        disk.sync_dir(self.0.path.parent().unwrap_or(Path::new("."))).await?;
        marker.write_at(0, Bytes::copy_from_slice(&offset.to_le_bytes())).await?;
        marker.sync().await
    }

    /// Returns a view of the latest commit. After a failure, this first opens the table again.
    pub async fn view(&self) -> Result<TableView, SnapshotError> {
        let owner = self.clone();
        self.run(|table| {
            let opened = table.database()?;
            let rows = opened.database.begin_read()?.open_table(ROWS)?;
            let stored = rows.get(REVISION_KEY)?.and_then(|row| row.value().try_into().ok());
            let stored = stored.ok_or_else(|| redb::Error::Corrupted(String::new()))?;
            let revision = u64::from_le_bytes(stored);
            if revision < table.revision.fetch_max(revision, Relaxed) {
                return Err(redb::Error::Corrupted(String::new()));
            }
            Ok(TableView(Arc::new(View { rows, revision, _opened: opened, table: owner })))
        })
        .await
    }

    /// Makes a new table the empty one of revision 0.
    pub async fn initialize(&self) -> Result<(), SnapshotError> {
        let write = |rows: &mut RowWriter<'_>| set_revision(rows, 0);
        self.run(move |table| table.write(Durability::Immediate, write)).await
    }

    /// Atomically and durably applies the writes of a checkpoint. Repeating this is harmless.
    pub async fn merge(&self, sealed: Sealed) -> Result<(), SnapshotError> {
        let Some(revision) = sealed.revision() else {
            return Ok(());
        };
        let write = move |rows: &mut RowWriter<'_>| {
            for (key, value) in sealed.changes() {
                match value {
                    Some(value) => rows.insert(&*key, &*value)?,
                    None => rows.remove(&*key)?,
                };
            }
            set_revision(rows, revision)
        };
        let durability =
            if mutant!(TableNotSynced) { Durability::None } else { Durability::Immediate };
        self.run(move |table| table.write(durability, write)).await
    }

    /// Adds one of the [`TableChunks`] of another table to a new table. The copy is durable and has
    /// a [view](Self::view) after the last chunk.
    pub async fn import(&self, chunk: Bytes) -> Result<(), SnapshotError> {
        self.run(move |table| {
            let imported = chunks::decode(&chunk).ok_or_else(chunks::malformed)?;
            table.write(table.import_durability(&imported), |rows| {
                imported.iter().try_for_each(|(key, value)| rows.insert(key, value).map(drop))
            })
        })
        .await
    }

    /// Runs a job that may open or write the database.
    async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&TableFile) -> Result<T, redb::Error> + Send + 'static,
    ) -> Result<T, SnapshotError> {
        let table = self.0.clone();
        let job = move || {
            let _writing = table.writing.lock();
            if let Some(damage) = table.damage() {
                return Err(damage);
            }
            // With intact checksums, redb panics only if the disk has lost a write.
            let panicked = || Err(redb::Error::Corrupted(String::new()));
            let result = catch_unwind(AssertUnwindSafe(|| job(&table)));
            result.unwrap_or_else(|_| panicked()).map_err(|error| table.explain(error))
        };
        self.0.disk.pool.run(job).await
    }
}

impl TableFile {
    fn database(&self) -> Result<Arc<Opened>, redb::Error> {
        let mut current = self.opened.lock();
        if let Some(opened) = current.as_ref().filter(|open| !open.health.is_closed.load(Relaxed)) {
            return Ok(opened.clone());
        }
        // The failed database may live on in views, but its file refuses every operation.
        *current = None;
        let health = Arc::new(FileHealth::default());
        *self.health.lock() = health.clone();
        let file = PageFile::new(self.file.clone(), health.clone(), self.disk.is_read_only);
        let cache_bytes = self.disk.memory.scale(CACHE_BYTES);
        let database = Database::builder().set_cache_size(cache_bytes).create_with_backend(file);
        let database = database.inspect_err(|_| health.is_closed.store(true, Relaxed))?;
        Ok(current.insert(Arc::new(Opened { database, health })).clone())
    }

    /// Counts an imported chunk, and returns the durability of its commit.
    fn import_durability(&self, rows: &[(&[u8], &[u8])]) -> Durability {
        let count = self.imported_chunks.fetch_add(1, Relaxed) + 1;
        match rows.last() {
            Some((REVISION_KEY, _)) => Durability::Immediate,
            _ if count.is_multiple_of(CHUNKS_PER_COMMIT) => Durability::Immediate,
            _ => Durability::None,
        }
    }

    fn write(
        &self,
        durability: Durability,
        write: impl FnOnce(&mut RowWriter<'_>) -> redb::Result,
    ) -> Result<(), redb::Error> {
        let opened = self.database()?;
        let mut transaction = opened.database.begin_write()?;
        transaction.set_quick_repair(matches!(durability, Durability::Immediate));
        transaction.set_durability(durability)?;
        write(&mut transaction.open_table(ROWS)?)?;
        Ok(transaction.commit()?)
    }

    fn damage(&self) -> Option<SnapshotError> {
        let offset = *self.health.lock().damaged_at.get()?;
        let what = "a page is missing or does not match its checksum";
        Some(SnapshotError::Damaged { file: self.path.clone(), offset, what })
    }

    /// Tells damage from a failure of the disk. redb's own messages can contain keys.
    fn explain(&self, error: redb::Error) -> SnapshotError {
        let health = self.health.lock().clone();
        let error = match error {
            redb::Error::Io(error) => error,
            redb::Error::Corrupted(_) | redb::Error::TableDoesNotExist(_) => {
                health.damaged_at.get_or_init(|| 0);
                health.is_closed.store(true, Relaxed);
                io::ErrorKind::InvalidData.into()
            }
            _ => io::Error::other(format!("cannot use {} after a failure", self.path.display())),
        };
        self.damage().unwrap_or(SnapshotError::Io(error))
    }
}

fn set_revision(rows: &mut RowWriter<'_>, revision: u64) -> redb::Result {
    rows.insert(REVISION_KEY, &revision.to_le_bytes()[..]).map(drop)
}

pub(crate) fn damage_marker(table: &Path) -> PathBuf {
    table.with_extension(DAMAGE_EXTENSION)
}

/// A table at one revision. Cheap to clone. While it exists, the file cannot reuse its pages.
#[derive(Clone)]
pub struct TableView(Arc<View>);

struct View {
    rows: RowReader,
    revision: u64,
    _opened: Arc<Opened>,
    /// Keeps the file from being opened a second time.
    table: Table,
}

impl TableView {
    /// Returns the table that this is a view of.
    pub fn table(&self) -> Table {
        self.0.table.clone()
    }

    /// Returns the rows from the key `start` on, as chunks for [`Table::import`].
    pub fn chunks(&self, start: Vec<u8>) -> TableChunks {
        TableChunks::new(self.clone(), start)
    }

    fn read<T>(&self, read: impl FnOnce(&RowReader) -> redb::Result<T>) -> Result<T, ReadError> {
        read(&self.0.rows).map_err(|error| match error {
            redb::StorageError::Io(error) => ReadError(error.to_string()),
            _ => ReadError("its table has failed".to_owned()),
        })
    }
}

impl records::Table for TableView {
    fn revision(&self) -> u64 {
        self.0.revision
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        self.read(|rows| Ok(rows.get(key)?.map(|value| value.value().to_vec())))
    }

    fn range(
        &self,
        keys: Range<&[u8]>,
        reverse: bool,
        limit: usize,
    ) -> Result<Vec<Row>, ReadError> {
        self.read(|rows| {
            let mut range = rows.range(keys)?;
            let ordered =
                std::iter::from_fn(|| if reverse { range.next_back() } else { range.next() });
            let mut found = Vec::new();
            for row in ordered.take(limit) {
                let (key, value) = row?;
                found.push((key.value().to_vec(), value.value().to_vec()));
            }
            Ok(found)
        })
    }

    fn cached(&self) -> Option<Arc<dyn records::Table>> {
        Some(Arc::new(CachedRows(self.clone())))
    }
}

/// The rows of a view, as far as their pages are in the cache.
struct CachedRows(TableView);

impl records::Table for CachedRows {
    fn revision(&self) -> u64 {
        self.0.revision()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        cache_only(|| self.0.get(key))
    }

    fn range(
        &self,
        keys: Range<&[u8]>,
        reverse: bool,
        limit: usize,
    ) -> Result<Vec<Row>, ReadError> {
        cache_only(|| self.0.range(keys, reverse, limit))
    }
}
