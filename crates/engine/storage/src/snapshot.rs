//! Raft snapshot storage: one file per snapshot, divided into checksummed chunks.
//!
//! A snapshot becomes visible atomically, and a damaged chunk results in an error, never in bad
//! data. The most recently finished snapshot of a group is its current one, and older ones are
//! removed once it is durable. The `raft` crate decides when to take snapshots and what the chunks
//! contain.
//!
//! A snapshot's file name may include the number of a [`Table`], which holds the rest of its state.
//! One rename therefore replaces both. The name also has the revision that the table had reached,
//! so that an older copy of the table is detected.
//!
//! Invariant: a file is removed only if its own name marks it as unfinished, or if a later snapshot
//! of its group is durable. A table that no snapshot names stays, because its snapshot may only be
//! misplaced.
//!
//! A file consists of a header, a metadata part, the chunks, a copy of the metadata and a footer.
//! Each part is stored as `length u32 | crc32c u32 | bytes`. The checksum is seeded with the part's
//! sequence number, so reordered parts are detected. All numbers are little-endian.
//!
//! A replica needs the metadata to start and to ask for a repair, so a damaged file still opens if
//! either of its ends is intact. Its reader reports the damage.

mod check;
#[cfg(test)]
mod snapshot_test;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use mutants::mutant;
use parking_lot::Mutex;
use platform::{Compute, CreateMode, Disk, DiskFile, DiskQueue, Env, OpenFileOptions};

use crate::table::{TableDisk, TableFile, damage_marker};
use crate::{GroupId, Table, TableView};

/// Maximum size of a chunk in bytes. It is twice what a state machine produces, which leaves space
/// for framing.
pub const CHUNK_BYTES_MAX: usize = 2 << 20;
/// Maximum size of a snapshot's metadata, in bytes.
pub const META_BYTES_MAX: usize = 1 << 20;
/// Number of bytes written between intermediate syncs, so that one large final sync does not delay
/// the write-ahead log's syncs.
const SYNC_EVERY_BYTES: u64 = 16 << 20;
const FORMAT: u8 = 1;
const FILE_MAGIC: &[u8; 8] = b"antisnap";
/// Size of the file header: `magic 8 | version u8 | 3 zeros | group u32`.
const HEADER_BYTES: u64 = 16;
const PART_HEADER_BYTES: u64 = 8;
/// Size of the footer: `chunks u64 | content bytes u64 | digest 32 | crc32c u32 | copy bytes u32`.
const FOOTER_BYTES: u64 = 56;
const TEMP_SUFFIX: &str = ".new";
const TABLE_SUFFIX: &str = ".records";
/// The number of tables that can be written at the same time, so that receiving one does not delay
/// the checkpoints of the others.
const TABLE_THREADS: usize = 2;

/// An error from writing or reading a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// A disk operation failed.
    #[error("snapshot I/O failed: {0}")]
    Io(#[from] io::Error),
    /// A snapshot or its table failed validation.
    #[error("the file {} is damaged at byte {offset}: {what}", file.display())]
    Damaged {
        /// The path of the file.
        file: PathBuf,
        /// The byte offset of the damage.
        offset: u64,
        /// A description of the damage.
        what: &'static str,
    },
    /// A group's log was compacted, but the snapshot that replaced its entries is not there.
    #[error(
        "{} has no snapshot of {group} that covers its log up to index {index}; if a file \
         {:010}-*.snap was moved, put it back",
        dir.display(),
        group.0
    )]
    Missing {
        /// The directory of the snapshots.
        dir: PathBuf,
        /// The group.
        group: GroupId,
        /// The last index that the log has dropped.
        index: u64,
    },
    /// The snapshot was written in a newer format version.
    #[error(
        "the snapshot {} uses format version {found}, but this binary supports only up to \
         version {FORMAT}: run the version of antiphon that wrote it, or a later one",
        file.display()
    )]
    NewerFormat {
        /// The path of the snapshot file.
        file: PathBuf,
        /// The format version of the file.
        found: u8,
    },
    /// A chunk or the metadata exceeds its size limit. This is a bug in the caller.
    #[error("a snapshot part of {bytes} bytes exceeds the limit of {bytes_max} bytes")]
    TooLarge {
        /// The size of the part, in bytes.
        bytes: usize,
        /// The size limit, in bytes.
        bytes_max: usize,
    },
}

/// Stores the snapshots of all Raft groups on a node. Cheap to clone.
#[derive(Clone)]
pub struct SnapshotStore {
    inner: Arc<Inner>,
}

struct Inner {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The next sequence number, taken whenever a snapshot is started or finished. A group's
    /// highest-numbered snapshot is its current one.
    next_sequence: AtomicU64,
    /// Names of the temporary files that have an active writer.
    writing: Mutex<BTreeSet<String>>,
    /// Held while a snapshot is being made current.
    finish_lock: tokio::sync::Mutex<()>,
    /// The sequence number and metadata of the newest snapshot of each group that this process has
    /// written or read.
    newest: Mutex<BTreeMap<GroupId, (u64, Bytes)>>,
    table_disk: TableDisk,
    /// The tables that are in use, by number. Held while a table is opened, created or removed.
    tables: tokio::sync::Mutex<BTreeMap<u64, Weak<TableFile>>>,
}

impl SnapshotStore {
    /// Opens the snapshot store in `dir`, creating the directory if needed, and removes unfinished
    /// snapshots.
    pub async fn open(env: &Env, dir: &Path) -> Result<Self, SnapshotError> {
        env.disk.create_dir_all(dir).await?;
        let names = env.disk.list(dir).await?;
        let snapshots = names.iter().filter_map(|name| SnapshotName::parse(name));
        let tables = names.iter().filter_map(|name| parse_table_name(name));
        let numbers = snapshots.map(|name| name.number).chain(tables.map(|(_, number)| number));
        // The clock keeps a misplaced snapshot that is put back from superseding a later one.
        let newest = numbers.fold(env.clock.now_ms(), u64::max);
        let pool = env.compute.sibling(TABLE_THREADS)?;
        let inner = Inner {
            disk: env.disk.clone(),
            dir: dir.to_owned(),
            next_sequence: AtomicU64::new(newest + 1),
            writing: Mutex::default(),
            finish_lock: tokio::sync::Mutex::default(),
            newest: Mutex::default(),
            table_disk: TableDisk {
                disk: env.disk.clone(),
                pool,
                is_read_only: false,
                memory: env.memory,
            },
            tables: tokio::sync::Mutex::default(),
        };
        // A killed process may have renamed a snapshot without syncing the directory.
        env.disk.sync_dir(dir).await?;
        inner.remove_unfinished().await?;
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Opens the snapshots in `dir` for reading only. Nothing is created, removed or synced.
    pub fn open_read_only(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        let inner = Inner {
            table_disk: TableDisk {
                disk: disk.clone(),
                pool: Compute::inline(),
                is_read_only: true,
                memory: platform::MemoryBudget::SMALLEST,
            },
            tables: tokio::sync::Mutex::default(),
            disk,
            dir: dir.to_owned(),
            next_sequence: AtomicU64::new(1),
            writing: Mutex::default(),
            finish_lock: tokio::sync::Mutex::default(),
            newest: Mutex::default(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Returns the directory of the files.
    pub fn dir(&self) -> &Path {
        &self.inner.dir
    }

    /// Starts writing a snapshot of `group`, either taken locally or received from the leader.
    /// `meta` is opaque metadata.
    pub async fn begin(
        &self,
        group: GroupId,
        meta: Bytes,
    ) -> Result<SnapshotWriter, SnapshotError> {
        self.inner.remove_unfinished().await?;
        let name = SnapshotName::new(group, self.inner.take_sequence());
        let name = format!("{name}{TEMP_SUFFIX}");
        let guard = WriterGuard { inner: self.inner.clone(), name };
        self.inner.writing.lock().insert(guard.name.clone());
        let open = OpenFileOptions { create: CreateMode::New, queue: DiskQueue::Bulk };
        let file = self.inner.disk.open(&self.inner.dir.join(&guard.name), open).await?;
        let mut header = BytesMut::with_capacity(HEADER_BYTES as usize);
        header.put_slice(FILE_MAGIC);
        header.put_slice(&[FORMAT, 0, 0, 0]);
        header.put_u32_le(group.0);
        file.write_at(0, header.freeze()).await?;
        let mut writer = SnapshotWriter {
            guard,
            group,
            table: None,
            meta: meta.clone(),
            file,
            offset: HEADER_BYTES,
            synced: 0,
            parts: 0,
            content_bytes: 0,
            hasher: blake3::Hasher::new(),
        };
        writer.hasher.update(&(meta.len() as u64).to_le_bytes());
        writer.write_part(meta, META_BYTES_MAX).await?;
        Ok(writer)
    }

    /// Creates a table for a snapshot of `group`. It is removed unless a snapshot that names it is
    /// finished before it is dropped.
    pub async fn create_table(&self, group: GroupId) -> Result<Table, SnapshotError> {
        let inner = &self.inner;
        // On a full disk, every attempt would otherwise leave a file behind.
        inner.remove_unfinished().await?;
        let mut tables = inner.tables.lock().await;
        let number = inner.take_sequence();
        let table =
            Table::create(&inner.table_disk, inner.table_path(group, number), number).await?;
        tables.insert(number, Arc::downgrade(&table.0));
        inner.disk.sync_dir(&inner.dir).await?;
        Ok(table)
    }

    /// Returns the groups that have a finished snapshot or table.
    ///
    /// # Errors
    /// Fails if the directory cannot be listed.
    pub async fn groups(&self) -> Result<BTreeSet<GroupId>, SnapshotError> {
        let names = self.inner.list().await?;
        let found = names.iter().filter_map(|name| SnapshotName::parse(name));
        let tables = names.iter().filter_map(|name| parse_table_name(name));
        Ok(found.map(|name| name.group).chain(tables.map(|(group, _)| group)).collect())
    }

    /// Removes the snapshots and the table of a group that is no longer needed.
    ///
    /// # Errors
    /// Fails if a disk operation fails. The next call removes the remaining files.
    pub async fn remove_group(&self, group: GroupId) -> io::Result<()> {
        let _finish_guard = self.inner.finish_lock.lock().await;
        self.inner.remove_older(SnapshotName::new(group, u64::MAX)).await
    }

    /// Durably removes the files that no current snapshot needs: those of interrupted transfers,
    /// and older snapshots and tables that a crash has left.
    ///
    /// # Errors
    /// Fails if a disk operation fails, or if such a file is still in use.
    pub async fn remove_unused(&self) -> io::Result<()> {
        let inner = &self.inner;
        let _finish_guard = inner.finish_lock.lock().await;
        let mut named = BTreeSet::new();
        for group in self.groups().await.map_err(io::Error::other)? {
            if let Some(current) = inner.current_name(group).await? {
                inner.remove_older(current).await?;
                named.extend(current.table);
            }
        }
        inner.remove_unfinished().await?;
        inner.disk.sync_dir(&inner.dir).await?;
        let is_unfinished = |name: &String| {
            name.ends_with(TEMP_SUFFIX)
                || parse_table_name(name).is_some_and(|(_, number)| !named.contains(&number))
        };
        match inner.disk.list(&inner.dir).await?.into_iter().find(is_unfinished) {
            Some(name) => Err(io::Error::other(format!("{name} is in no finished snapshot"))),
            None => Ok(()),
        }
    }

    /// [Verifies](Self::verify) the current snapshot of every group.
    ///
    /// # Errors
    /// Fails at the first damaged snapshot or disk error.
    pub async fn verify_all(&self) -> Result<(), SnapshotError> {
        for group in self.groups().await? {
            self.verify(group).await?;
        }
        Ok(())
    }

    /// Verifies the current snapshot of `group`, if any, by reading it completely. Its table is only
    /// opened, which finds an outdated file and the damage that has already been detected.
    ///
    /// # Errors
    /// Fails on damage or a disk error.
    pub async fn verify(&self, group: GroupId) -> Result<(), SnapshotError> {
        if let Some(current) = self.current(group).await? {
            current.rows().await?;
            let mut reader = current.reader();
            while reader.next_chunk().await?.is_some() {}
        }
        Ok(())
    }

    /// Returns the free space on the store's volume, in bytes.
    pub async fn free_space(&self) -> io::Result<u64> {
        self.inner.disk.free_space(&self.inner.dir).await
    }

    /// Removes the files of snapshots and new tables that were dropped unfinished.
    pub async fn remove_unfinished(&self) -> io::Result<()> {
        self.inner.remove_unfinished().await
    }

    /// Returns the newest finished snapshot of `group`, if any. Its chunks are verified only when
    /// they are read.
    pub async fn current(&self, group: GroupId) -> Result<Option<Snapshot>, SnapshotError> {
        self.inner.current(group).await
    }
}

impl Inner {
    async fn current(self: &Arc<Self>, group: GroupId) -> Result<Option<Snapshot>, SnapshotError> {
        match self.current_name(group).await? {
            Some(name) => Ok(Some(self.open_snapshot(name).await?)),
            None => Ok(None),
        }
    }

    /// Lists the directory, which a read-only store does not create.
    async fn list(&self) -> io::Result<Vec<String>> {
        match self.disk.list(&self.dir).await {
            Err(error)
                if error.kind() == io::ErrorKind::NotFound && self.table_disk.is_read_only =>
            {
                Ok(Vec::new())
            }
            names => names,
        }
    }

    async fn current_name(&self, group: GroupId) -> io::Result<Option<SnapshotName>> {
        let names = self.list().await?;
        let names = names.iter().filter_map(|name| SnapshotName::parse(name));
        Ok(names.filter(|name| name.group == group).max_by_key(|name| name.number))
    }

    fn table_path(&self, group: GroupId, number: u64) -> PathBuf {
        self.dir.join(format!("{:010}-{number:016}{TABLE_SUFFIX}", group.0))
    }

    async fn remove_if_present(&self, path: &Path) -> io::Result<()> {
        match self.disk.remove(path).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    async fn remove_table(&self, group: GroupId, number: u64) -> io::Result<()> {
        let path = self.table_path(group, number);
        self.remove_if_present(&damage_marker(&path)).await?;
        self.remove_if_present(&path).await
    }

    /// Durably gives a table its final name, before a snapshot refers to it.
    async fn finish_table(&self, group: GroupId, number: u64) -> io::Result<()> {
        let path = self.table_path(group, number);
        match self.disk.rename(&unfinished_path(&path), &path).await {
            // An earlier snapshot has renamed it, but may have failed before the sync.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed?,
        }
        self.disk.sync_dir(&self.dir).await
    }

    fn take_sequence(&self) -> u64 {
        self.next_sequence.fetch_add(1, Ordering::Relaxed)
    }

    /// Caches the metadata of a group's current snapshot, for use when the file cannot be read.
    fn cache_metadata(&self, group: GroupId, number: u64, meta: &Bytes) {
        let mut newest = self.newest.lock();
        let known = newest.entry(group).or_default();
        if known.0 <= number {
            *known = (number, meta.clone());
        }
    }

    /// Removes the files of writers that were dropped or were interrupted by a crash.
    async fn remove_unfinished(&self) -> io::Result<()> {
        let mut tables = self.tables.lock().await;
        // A table that is no longer in use cannot be named after the directory has been listed.
        tables.retain(|_, table| table.strong_count() > 0);
        for name in self.disk.list(&self.dir).await? {
            let Some(final_name) = name.strip_suffix(TEMP_SUFFIX) else {
                continue;
            };
            if let Some((group, number)) = parse_table_name(final_name) {
                if !tables.contains_key(&number) {
                    self.remove_if_present(&damage_marker(&self.table_path(group, number))).await?;
                    self.remove_if_present(&self.dir.join(name)).await?;
                }
            } else if !self.writing.lock().contains(&name) {
                // Since the directory was listed, the file may have been finished.
                self.remove_if_present(&self.dir.join(name)).await?;
            }
        }
        Ok(())
    }

    /// Removes what `newest` replaces: its group's earlier snapshots, and then the earlier tables.
    async fn remove_older(&self, newest: SnapshotName) -> io::Result<()> {
        let is_older = |group, number| group == newest.group && number < newest.number;
        let names = self.disk.list(&self.dir).await?;
        for name in names.iter().filter_map(|name| SnapshotName::parse(name)) {
            if is_older(name.group, name.number) {
                self.disk.remove(&self.dir.join(name.to_string())).await?;
            }
        }
        self.disk.sync_dir(&self.dir).await?;
        for (group, number) in names.iter().filter_map(|name| parse_table_name(name)) {
            if is_older(group, number) && Some(number) != newest.table {
                self.remove_table(group, number).await?;
                self.disk.sync_dir(&self.dir).await?;
            }
        }
        Ok(())
    }

    /// Opens a finished snapshot file and reads its metadata.
    async fn open_snapshot(
        self: &Arc<Self>,
        name: SnapshotName,
    ) -> Result<Snapshot, SnapshotError> {
        let SnapshotName { group, number, .. } = name;
        let path = self.dir.join(name.to_string());
        let file = self
            .disk
            .open(&path, OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk })
            .await?;
        let content_end = file.len().await?;
        let mut body =
            SnapshotFile { store: self.clone(), name, file, path, content_end, damage: None };
        let footer = body.read_footer().await?;
        let first = if body.has_header().await? {
            body.read_part(HEADER_BYTES, 0).await
        } else {
            Err(body.damaged(0, "the header is unreadable"))
        };
        let meta = match (first, &footer) {
            (Err(SnapshotError::Damaged { offset, what, .. }), Some(footer)) => {
                body.damage = Some((offset, what));
                body.read_part(footer.content_end, (footer.chunks as u32).wrapping_add(1)).await?
            }
            (first, _) => first?,
        };
        if footer.is_none() {
            body.damage =
                Some((content_end.saturating_sub(FOOTER_BYTES), "the footer is unreadable"));
        }
        let Footer { chunks, content_bytes, digest, content_end } = footer.unwrap_or_default();
        body.content_end = content_end;
        self.cache_metadata(group, number, &meta);
        Ok(Snapshot { contents: Arc::new(body), meta, chunks, content_bytes, digest })
    }
}

/// Marks a temporary file as having an active writer until this guard is dropped.
struct WriterGuard {
    inner: Arc<Inner>,
    name: String,
}

impl Drop for WriterGuard {
    fn drop(&mut self) {
        self.inner.writing.lock().remove(&self.name);
    }
}

/// A snapshot that is being written. If it is dropped unfinished, its file is removed when the next
/// snapshot starts.
pub struct SnapshotWriter {
    guard: WriterGuard,
    group: GroupId,
    table: Option<Table>,
    meta: Bytes,
    file: Arc<dyn DiskFile>,
    offset: u64,
    synced: u64,
    parts: u32,
    content_bytes: u64,
    hasher: blake3::Hasher,
}

impl SnapshotWriter {
    /// Makes the snapshot name a table, which must be durable before the snapshot is finished.
    #[must_use]
    pub fn with_table(self, table: Option<Table>) -> Self {
        Self { table, ..self }
    }

    /// Appends a chunk of at most [`CHUNK_BYTES_MAX`] bytes.
    pub async fn write(&mut self, chunk: Bytes) -> Result<(), SnapshotError> {
        self.content_bytes += chunk.len() as u64;
        self.write_part(chunk, CHUNK_BYTES_MAX).await
    }

    /// Makes the snapshot durable and current, and removes the group's older snapshots.
    pub async fn finish(self) -> Result<Snapshot, SnapshotError> {
        self.finish_inner(None::<fn(&Bytes) -> bool>).await
    }

    /// Finishes the snapshot like `finish`, unless a more advanced one has become current in the
    /// meantime.
    ///
    /// `is_ahead` is called with the current snapshot's metadata. If it returns true, that snapshot
    /// is kept and returned instead.
    pub async fn finish_unless(
        self,
        is_ahead: impl Fn(&Bytes) -> bool + Send,
    ) -> Result<Snapshot, SnapshotError> {
        self.finish_inner(Some(is_ahead)).await
    }

    async fn finish_inner(
        mut self,
        is_ahead: Option<impl Fn(&Bytes) -> bool + Send>,
    ) -> Result<Snapshot, SnapshotError> {
        let (chunks, digest) = (u64::from(self.parts - 1), *self.hasher.finalize().as_bytes());
        let content_end = self.offset;
        self.write_part(self.meta.clone(), META_BYTES_MAX).await?;
        let inner = &self.guard.inner;
        let mut footer = BytesMut::with_capacity(FOOTER_BYTES as usize);
        footer.put_u64_le(chunks);
        footer.put_u64_le(self.content_bytes);
        footer.put_slice(&digest);
        footer.put_u32_le(crc32c::crc32c(&footer));
        footer.put_u32_le((self.offset - content_end) as u32);
        self.file.write_at(self.offset, footer.freeze()).await?;
        if !mutant!(SnapshotNotSynced) {
            self.file.sync().await?;
        }
        let _finish_guard = inner.finish_lock.lock().await;
        if let Some(is_ahead) = is_ahead {
            let current = match inner.current(self.group).await {
                // The read error may be transient, and the log may already be purged up to that
                // snapshot. Replace it only if its cached metadata shows that it is not ahead.
                // Without that exception, a permanently unreadable snapshot would block all new
                // ones.
                Err(SnapshotError::Io(error)) => {
                    let known = inner.newest.lock().get(&self.group).cloned();
                    if known.is_none_or(|(_, meta)| is_ahead(&meta)) {
                        return Err(error.into());
                    }
                    None
                }
                // A snapshot without intact metadata is treated as absent.
                current => current.ok().flatten(),
            };
            if let Some(current) = current.filter(|current| is_ahead(current.meta())) {
                return Ok(current);
            }
        }
        let number = inner.take_sequence();
        let table = self.table.as_ref().map(|table| table.0.number);
        if let Some(table) = table {
            inner.finish_table(self.group, table).await?;
        }
        let table_revision =
            self.table.as_ref().map_or(0, |table| table.0.revision.load(Ordering::Relaxed));
        let name = SnapshotName { group: self.group, number, table, table_revision };
        let path = inner.dir.join(name.to_string());
        inner.disk.rename(&inner.dir.join(&self.guard.name), &path).await?;
        inner.disk.sync_dir(&inner.dir).await?;
        inner.cache_metadata(self.group, number, &self.meta);
        inner.remove_older(name).await?;
        // Build the result without reading the file, so that finishing succeeds even when disk
        // reads fail.
        let contents = SnapshotFile {
            store: inner.clone(),
            name,
            file: self.file.clone(),
            path,
            content_end,
            damage: None,
        };
        Ok(Snapshot {
            contents: Arc::new(contents),
            meta: self.meta.clone(),
            chunks,
            content_bytes: self.content_bytes,
            digest,
        })
    }

    async fn write_part(&mut self, part: Bytes, bytes_max: usize) -> Result<(), SnapshotError> {
        if part.len() > bytes_max {
            return Err(SnapshotError::TooLarge { bytes: part.len(), bytes_max });
        }
        self.hasher.update(&part);
        let mut framed = BytesMut::with_capacity(part.len() + PART_HEADER_BYTES as usize);
        framed.put_u32_le(part.len() as u32);
        framed.put_u32_le(crc32c::crc32c_append(self.parts, &part));
        framed.put_slice(&part);
        let bytes = framed.len() as u64;
        self.file.write_at(self.offset, framed.freeze()).await?;
        self.offset += bytes;
        self.parts += 1;
        if self.offset - self.synced >= SYNC_EVERY_BYTES {
            self.file.sync().await?;
            self.synced = self.offset;
        }
        Ok(())
    }
}

/// A finished snapshot. It stays readable for as long as this value exists, even after a newer
/// snapshot replaces it.
#[derive(Clone)]
pub struct Snapshot {
    contents: Arc<SnapshotFile>,
    meta: Bytes,
    chunks: u64,
    content_bytes: u64,
    digest: [u8; 32],
}

impl Snapshot {
    /// Returns the metadata that was passed to `begin`.
    pub fn meta(&self) -> &Bytes {
        &self.meta
    }

    /// Returns the total size of all chunks, in bytes.
    pub fn content_bytes(&self) -> u64 {
        self.content_bytes
    }

    /// Returns the number of chunks.
    pub fn chunks(&self) -> u64 {
        self.chunks
    }

    /// Returns the BLAKE3 hash of the metadata length (`u64`), the metadata and all chunks.
    pub fn digest(&self) -> [u8; 32] {
        self.digest
    }

    /// Opens the table that the snapshot names, if any.
    pub async fn table(&self) -> Result<Option<Table>, SnapshotError> {
        let SnapshotFile { store, name, .. } = &*self.contents;
        let Some(number) = name.table else {
            return Ok(None);
        };
        let mut tables = store.tables.lock().await;
        if let Some(table) = tables.get(&number).and_then(Weak::upgrade) {
            return Ok(Some(Table(table)));
        }
        self.check_current().await?;
        let path = store.table_path(name.group, number);
        let table = Table::open(&store.table_disk, path, number, name.table_revision).await?;
        tables.insert(number, Arc::downgrade(&table.0));
        Ok(Some(table))
    }

    /// Returns a view of the snapshot's table, if it names one.
    ///
    /// # Errors
    /// Fails if the snapshot is no longer current, because the table may then be ahead of it.
    pub async fn rows(&self) -> Result<Option<TableView>, SnapshotError> {
        let Some(table) = self.table().await? else {
            return Ok(None);
        };
        let view = table.view().await?;
        self.check_current().await?;
        Ok(Some(view))
    }

    /// Fails if a newer snapshot has replaced this one, or if the directory cannot be listed.
    pub async fn check_current(&self) -> io::Result<()> {
        let SnapshotFile { store, name, .. } = &*self.contents;
        if store.current_name(name.group).await? != Some(*name) {
            return Err(io::Error::other("the snapshot has been replaced by a newer one"));
        }
        Ok(())
    }

    /// Returns a reader positioned at the first chunk.
    pub fn reader(&self) -> SnapshotReader {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&(self.meta.len() as u64).to_le_bytes()).update(&self.meta);
        let offset = HEADER_BYTES + PART_HEADER_BYTES + self.meta.len() as u64;
        SnapshotReader { snapshot: self.clone(), offset, read: 0, hasher }
    }
}

/// Reads the chunks of a snapshot in order and verifies each checksum.
pub struct SnapshotReader {
    snapshot: Snapshot,
    offset: u64,
    read: u64,
    hasher: blake3::Hasher,
}

impl SnapshotReader {
    /// Returns the next chunk. After the last chunk, verifies the digest of the whole snapshot and
    /// returns `None`.
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>, SnapshotError> {
        let contents = &self.snapshot.contents;
        if let Some((offset, what)) = contents.damage {
            return Err(contents.damaged(offset, what));
        }
        if self.read == self.snapshot.chunks {
            let matches_digest = self.offset == contents.content_end
                && *self.hasher.finalize().as_bytes() == self.snapshot.digest;
            return if matches_digest {
                Ok(None)
            } else {
                Err(contents.damaged(self.offset, "the chunks do not match the digest"))
            };
        }
        let chunk = contents.read_part(self.offset, self.read as u32 + 1).await?;
        self.hasher.update(&chunk);
        self.offset += PART_HEADER_BYTES + chunk.len() as u64;
        self.read += 1;
        Ok(Some(chunk))
    }
}

struct SnapshotFile {
    store: Arc<Inner>,
    name: SnapshotName,
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    /// The offset after the last chunk. While the file is being opened, this is its length.
    content_end: u64,
    /// The offset and description of the damage that was found when the file was opened.
    damage: Option<(u64, &'static str)>,
}

#[derive(Default)]
struct Footer {
    chunks: u64,
    content_bytes: u64,
    digest: [u8; 32],
    content_end: u64,
}

impl SnapshotFile {
    /// Returns false if the header is unreadable. Fails if it names another format or group.
    async fn has_header(&self) -> Result<bool, SnapshotError> {
        let mut header = self.file.read_at(0, HEADER_BYTES as usize).await?;
        if header.len() < HEADER_BYTES as usize || !header.starts_with(FILE_MAGIC) {
            return Ok(false);
        }
        header.advance(FILE_MAGIC.len());
        let found = header.get_u8();
        if found > FORMAT {
            return Err(SnapshotError::NewerFormat { file: self.path.clone(), found });
        }
        header.advance(3);
        if header.get_u32_le() != self.name.group.0 {
            return Err(self.damaged(0, "the file belongs to a different group"));
        }
        Ok(true)
    }

    /// Returns `None` if the footer is cut off or does not match its checksum.
    async fn read_footer(&self) -> io::Result<Option<Footer>> {
        let Some(offset) = self.content_end.checked_sub(FOOTER_BYTES) else {
            return Ok(None);
        };
        let mut footer = self.file.read_at(offset, FOOTER_BYTES as usize).await?;
        let crc = crc32c::crc32c(&footer[..48]);
        let chunks = footer.get_u64_le();
        let content_bytes = footer.get_u64_le();
        let mut digest = [0; 32];
        footer.copy_to_slice(&mut digest);
        let is_intact = footer.get_u32_le() == crc;
        let content_end = offset.saturating_sub(footer.get_u32_le().into());
        Ok(is_intact.then_some(Footer { chunks, content_bytes, digest, content_end }))
    }

    async fn read_part(&self, offset: u64, number: u32) -> Result<Bytes, SnapshotError> {
        let mut header = self.file.read_at(offset, PART_HEADER_BYTES as usize).await?;
        let start = offset + PART_HEADER_BYTES;
        if start > self.content_end || header.len() < PART_HEADER_BYTES as usize {
            return Err(self.damaged(offset, "a part is missing"));
        }
        let (len, crc) = (header.get_u32_le(), header.get_u32_le());
        if start + u64::from(len) > self.content_end {
            return Err(self.damaged(offset, "the length of a part is unreadable"));
        }
        let part = self.file.read_at(start, len as usize).await?;
        if part.len() < len as usize || crc32c::crc32c_append(number, &part) != crc {
            return Err(self.damaged(offset, "checksum mismatch"));
        }
        Ok(part)
    }

    fn damaged(&self, offset: u64, what: &'static str) -> SnapshotError {
        SnapshotError::Damaged { file: self.path.clone(), offset, what }
    }
}

/// The name of a finished snapshot's file: `GROUP-NUMBER[-TABLE[-REVISION]].snap`.
#[derive(Clone, Copy, PartialEq, Eq)]
struct SnapshotName {
    group: GroupId,
    number: u64,
    table: Option<u64>,
    /// The lowest revision that the table may have. The name omits it if it is 0.
    table_revision: u64,
}

impl SnapshotName {
    fn new(group: GroupId, number: u64) -> Self {
        Self { group, number, table: None, table_revision: 0 }
    }

    fn parse(name: &str) -> Option<Self> {
        let mut parts = name.strip_suffix(".snap")?.splitn(4, '-');
        Some(Self {
            group: GroupId(parts.next()?.parse().ok()?),
            number: parts.next()?.parse().ok()?,
            table: parts.next().map(str::parse).transpose().ok()?,
            table_revision: parts.next().map_or(Ok(0), str::parse).ok()?,
        })
    }
}

impl std::fmt::Display for SnapshotName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:010}-{:016}", self.group.0, self.number)?;
        if let Some(table) = self.table {
            write!(f, "-{table:016}")?;
        }
        if self.table_revision > 0 {
            write!(f, "-{}", self.table_revision)?;
        }
        f.write_str(".snap")
    }
}

/// Returns the path that a table has until its first snapshot.
pub(crate) fn unfinished_path(table: &Path) -> PathBuf {
    let mut path = table.as_os_str().to_owned();
    path.push(TEMP_SUFFIX);
    path.into()
}

fn parse_table_name(name: &str) -> Option<(GroupId, u64)> {
    let (group, number) = name.strip_suffix(TABLE_SUFFIX)?.split_once('-')?;
    Some((GroupId(group.parse().ok()?), number.parse().ok()?))
}
