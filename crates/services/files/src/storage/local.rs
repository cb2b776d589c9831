//! The files on this node's disk, in the directories `attachments/CELL/SHARD`. Files whose names have
//! no shard are directly in `attachments`.
//!
//! A file arrives as `BLOB.TRANSFER` and is renamed to `BLOB` once it is verified and durable. The
//! name contains the size, so listing the directories is enough to enforce the quota. Only one total
//! per directory stays in memory, and every sweep corrects it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kit::ServiceContext;
use parking_lot::Mutex;
use platform::{CreateMode, DiskQueue, Env, OpenFileOptions};
use tokio::time::Instant;

use crate::model::{Blob, content_hash, is_hex, parse_blob};
use crate::stored::{ReadChunk, WriteChunk};
use crate::{MIB, SIZE_BYTES_MAX};

/// The name of the directory.
const DIRECTORY: &str = "attachments";
/// The size of the parts in which files are copied between nodes.
pub(crate) const CHUNK_BYTES: usize = 512 * 1024;
const _: () = assert!(CHUNK_BYTES < kit::PEER_PAYLOAD_BYTES_MAX);
/// The time without a chunk after which an unfinished transfer is deleted.
pub(crate) const TRANSFER_AGE_MAX: Duration = Duration::from_secs(5 * 60);
/// How often a purge checks whether the unfinished transfers are gone.
const TRANSFER_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The number of log segments that must still fit on the disk. With less space, the node would
/// start to delete its audit journal.
const RESERVED_SEGMENTS: u64 = 64;
/// The free space that must remain in addition to those segments.
const RESERVED_MIB: u64 = 256;
/// The reserve is at most the size of the disk divided by this.
const RESERVED_SHARE_DIVISOR: u64 = 10;
/// The least that a file counts against the quota. This bounds the number of files.
const FILE_BYTES_MIN: u64 = 32 * 1024;

/// Returns the blob of a finished or unfinished file.
fn blob_of(name: &str) -> Option<Blob<'_>> {
    parse_blob(name.split('.').next()?)
}

/// Returns what a finished or unfinished file counts against the quota.
fn cost(name: &str) -> u64 {
    blob_of(name).map_or(0, |blob| blob.size_bytes.max(FILE_BYTES_MIN))
}

fn shard_directory(cell: u32, shard: &str) -> String {
    format!("{DIRECTORY}/{cell}/{shard}")
}

/// Returns the directory of a finished or unfinished file, relative to the data directory.
fn directory_of(name: &str) -> String {
    match blob_of(name) {
        Some(Blob { cell, shard: Some(shard), .. }) => shard_directory(cell, shard),
        _ => DIRECTORY.to_owned(),
    }
}

/// Returns the path of a finished file, relative to the data directory.
pub(crate) fn path_of(blob: &str) -> String {
    format!("{}/{blob}", directory_of(blob))
}

/// Returns the names that are not those of finished files in a data directory.
async fn absent_blobs(env: &Env, data_dir: &Path, blobs: Vec<String>) -> io::Result<Vec<String>> {
    let mut by_dir = BTreeMap::<String, Vec<String>>::new();
    for blob in blobs {
        by_dir.entry(directory_of(&blob)).or_default().push(blob);
    }
    let mut absent = Vec::new();
    for (dir, blobs) in by_dir {
        let names = unless_absent(env.disk.list(&data_dir.join(dir)).await)?;
        absent.extend(blobs.into_iter().filter(|blob| names.binary_search(blob).is_err()));
    }
    Ok(absent)
}

/// What the finished files count against the quota, by directory.
type Totals = BTreeMap<PathBuf, u64>;

pub(crate) struct LocalFiles {
    env: Env,
    data_dir: PathBuf,
    /// The configured quota, or 0 if it follows the disk.
    configured_bytes: u64,
    /// The free space beyond the reserve, when it was last checked.
    spare_bytes: AtomicU64,
    /// The free space that files leave on a large disk.
    reserved_bytes_max: u64,
    /// Locked while a directory is counted or loses or gains a finished file.
    totals: tokio::sync::Mutex<Totals>,
    /// The sum of the totals.
    finished_bytes: AtomicU64,
    /// True once every directory has been counted.
    is_counted: AtomicBool,
    /// The names of the unfinished files, with the time at which each counts as abandoned.
    transfers: Mutex<BTreeMap<String, Instant>>,
    /// The files that did not match their hash when they were last read. They count as missing.
    damaged: Mutex<BTreeSet<String>>,
    /// How often a sweep has been requested since the node started.
    sweep_requests: AtomicU64,
}

fn size_of_blob(blob: &str) -> io::Result<u64> {
    Ok(parse_blob(blob).ok_or(io::ErrorKind::InvalidInput)?.size_bytes)
}

/// Replaces the error for a file or directory that does not exist with the default value.
fn unless_absent<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        result => result,
    }
}

fn options(create: CreateMode) -> OpenFileOptions {
    OpenFileOptions { create, queue: DiskQueue::Parallel }
}

impl LocalFiles {
    pub(crate) fn new(context: &ServiceContext) -> Self {
        let config = context.config.borrow();
        let segments_mib = RESERVED_SEGMENTS * u64::from(config.limits.log_segment_mib);
        Self {
            env: context.env.clone(),
            data_dir: context.data_dir.clone(),
            configured_bytes: u64::from(config.attachments.local_quota_mib) * MIB,
            spare_bytes: AtomicU64::new(u64::MAX),
            reserved_bytes_max: (segments_mib + RESERVED_MIB) * MIB,
            totals: tokio::sync::Mutex::default(),
            finished_bytes: AtomicU64::new(0),
            is_counted: AtomicBool::new(false),
            transfers: Mutex::default(),
            damaged: Mutex::default(),
            sweep_requests: AtomicU64::new(0),
        }
    }

    /// Returns what the files count against the quota. It is too low until [`Self::count`] returns.
    pub(crate) fn used_bytes(&self) -> u64 {
        let unfinished_bytes: u64 = self.transfers.lock().keys().map(|name| cost(name)).sum();
        self.finished_bytes.load(Ordering::Relaxed) + unfinished_bytes
    }

    /// Returns true if the node is known to have no files.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_counted.load(Ordering::Relaxed) && self.used_bytes() == 0
    }

    /// Returns the quota while the files take `used_bytes`. Unless one is configured, a fifth of the
    /// space that the files could take is left for the growth of the records and the archive.
    pub(crate) fn quota_bytes(&self, used_bytes: u64) -> u64 {
        match self.configured_bytes {
            0 => used_bytes.saturating_add(self.spare_bytes.load(Ordering::Relaxed)) / 5 * 4,
            configured_bytes => configured_bytes,
        }
    }

    pub(crate) fn sweep_requests(&self) -> u64 {
        self.sweep_requests.load(Ordering::Relaxed)
    }

    pub(crate) fn request_sweep(&self) {
        self.sweep_requests.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns true if a file of the largest size did not fit when the disk was last measured.
    pub(crate) fn lacks_disk_space(&self) -> bool {
        self.spare_bytes.load(Ordering::Relaxed) < SIZE_BYTES_MAX
    }

    /// Returns the free space beyond the reserve in bytes, and adapts the quota to it.
    pub(crate) async fn measure_disk(&self) -> io::Result<u64> {
        let disk = &self.env.disk;
        // The directory may be on a disk of its own. Otherwise, the first file creates it.
        let space = match disk.space(&self.data_dir.join(DIRECTORY)).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                disk.space(&self.data_dir).await?
            }
            measured => measured?,
        };
        let share_bytes = space.total_bytes / RESERVED_SHARE_DIVISOR;
        let spare_bytes = space.free_bytes.saturating_sub(self.reserved_bytes_max.min(share_bytes));
        self.spare_bytes.store(spare_bytes, Ordering::Relaxed);
        Ok(spare_bytes)
    }

    fn dir_of(&self, name: &str) -> PathBuf {
        self.data_dir.join(directory_of(name))
    }

    fn change_total(&self, totals: &mut Totals, dir: &Path, change: impl FnOnce(u64) -> u64) {
        let total = totals.entry(dir.to_owned()).or_default();
        let others = self.finished_bytes.load(Ordering::Relaxed) - *total;
        *total = change(*total);
        self.finished_bytes.store(others + *total, Ordering::Relaxed);
    }

    /// Counts all files and logs the quota, unless that has been done. Uploads do not wait for it.
    pub(crate) async fn count(&self) -> io::Result<()> {
        if self.is_counted.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.unsharded_blobs().await?;
        for cell in self.cells().await? {
            for shard in self.shards(cell).await? {
                self.blobs(cell, &shard).await?;
            }
        }
        self.measure_disk().await?;
        let used_bytes = self.used_bytes();
        tracing::info!(
            quota_mib = self.quota_bytes(used_bytes) / MIB,
            used_mib = used_bytes / MIB,
            "the effective attachment quota"
        );
        self.is_counted.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the cells that have a directory.
    pub(crate) async fn cells(&self) -> io::Result<Vec<u32>> {
        let names = unless_absent(self.env.disk.list_dirs(&self.data_dir.join(DIRECTORY)).await)?;
        Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// Returns a cell's shards that have or had a directory, in order.
    pub(crate) async fn shards(&self, cell: u32) -> io::Result<Vec<String>> {
        let dir = self.data_dir.join(DIRECTORY).join(cell.to_string());
        let mut names = unless_absent(self.env.disk.list_dirs(&dir).await)?;
        // The sweep takes each name for the bound of a range of IDs.
        names.retain(|name| name.len() == 2 && is_hex(name));
        // The total of a directory that has vanished must be corrected too.
        let totals = self.totals.lock().await;
        let counted = totals.keys().filter(|counted| counted.parent() == Some(dir.as_path()));
        names.extend(counted.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())));
        names.sort();
        names.dedup();
        Ok(names)
    }

    /// Returns the names of the finished files of a shard.
    pub(crate) async fn blobs(&self, cell: u32, shard: &str) -> io::Result<Vec<String>> {
        self.count_directory(&shard_directory(cell, shard)).await
    }

    /// Returns the names of the finished files that have no shard.
    pub(crate) async fn unsharded_blobs(&self) -> io::Result<Vec<String>> {
        self.count_directory(DIRECTORY).await
    }

    /// Counts the files that belong in a directory, and returns the names of the finished ones.
    async fn count_directory(&self, directory: &str) -> io::Result<Vec<String>> {
        let dir = self.data_dir.join(directory);
        let mut totals = self.totals.lock().await;
        let mut names = unless_absent(self.env.disk.list(&dir).await)?;
        let expected = directory.to_owned();
        let sort_out = move || {
            names.retain(|name| cost(name) > 0 && directory_of(name) == expected);
            let unfinished = Vec::from_iter(names.extract_if(.., |name| name.contains('.')));
            let bytes: u64 = names.iter().map(|name| cost(name)).sum();
            (names, unfinished, bytes)
        };
        let (finished, unfinished, bytes) = self.env.compute.run(sort_out).await;
        self.change_total(&mut totals, &dir, |_| bytes);
        for name in unfinished {
            // A file that this process is not writing is left from before a restart.
            self.transfers.lock().entry(name).or_insert_with(Instant::now);
        }
        Ok(finished)
    }

    /// Returns the names of the files that are absent or are known to be damaged.
    pub(crate) async fn missing(&self, mut blobs: Vec<String>) -> io::Result<Vec<String>> {
        let mut missing =
            Vec::from_iter(blobs.extract_if(.., |blob| self.damaged.lock().contains(blob)));
        missing.extend(absent_blobs(&self.env, &self.data_dir, blobs).await?);
        Ok(missing)
    }

    /// Stores a part of a file. The parts must arrive in order.
    pub(crate) async fn write(&self, chunk: WriteChunk) -> io::Result<()> {
        let size = size_of_blob(&chunk.blob)?;
        let name = format!("{}.{:x}", chunk.blob, chunk.transfer);
        let written = self.write_part(&name, size, chunk).await;
        if written.is_err() {
            self.remove_name(&name).await?;
        }
        written
    }

    async fn write_part(&self, name: &str, size: u64, chunk: WriteChunk) -> io::Result<()> {
        let disk = &self.env.disk;
        let dir = self.dir_of(name);
        let path = dir.join(name);
        let end = chunk.offset.saturating_add(chunk.data.len() as u64);
        if end > size {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let mut create = CreateMode::Never;
        if chunk.offset == 0 {
            self.admit(name, size, chunk.is_anonymous).await?;
            create = CreateMode::IfMissing;
        }
        let file = disk.open(&path, options(create)).await?;
        file.write_at(chunk.offset, chunk.data).await?;
        if let Some(abandoned_at) = self.transfers.lock().get_mut(name) {
            *abandoned_at = Instant::now() + TRANSFER_AGE_MAX;
        }
        if end < size {
            return Ok(());
        }
        let content = file.read_at(0, size as usize).await?;
        if content_hash(&self.env, &content).await != chunk.sha256 {
            return Err(io::ErrorKind::InvalidData.into());
        }
        file.sync().await?;
        let finished = dir.join(&chunk.blob);
        let mut totals = self.totals.lock().await;
        let is_new = disk.open(&finished, options(CreateMode::Never)).await.is_err();
        disk.rename(&path, &finished).await?;
        self.damaged.lock().remove(&chunk.blob);
        if is_new {
            self.change_total(&mut totals, &dir, |total| total + cost(name));
        }
        self.transfers.lock().remove(name);
        drop(totals);
        disk.sync_dir(&dir).await
    }

    /// Counts a new file against the quota, if it fits and leaves the reserve free.
    async fn admit(&self, name: &str, size: u64, is_anonymous: bool) -> io::Result<()> {
        let full = |why: &str| Err(io::Error::new(io::ErrorKind::StorageFull, why));
        self.env.disk.create_dir_all(&self.dir_of(name)).await?;
        if self.measure_disk().await? < size {
            return full("the remaining disk space is reserved for the log");
        }
        let _totals = self.totals.lock().await;
        let used_bytes = self.used_bytes();
        let quota_bytes = self.quota_bytes(used_bytes);
        if used_bytes + size > quota_bytes {
            return full("the files have reached their quota");
        }
        if is_anonymous && used_bytes + size > quota_bytes / 5 * 4 {
            return full(
                "the last fifth of the quota for files is for staff and signed-in customers",
            );
        }
        self.transfers.lock().insert(name.to_owned(), Instant::now() + TRANSFER_AGE_MAX);
        Ok(())
    }

    /// Returns a whole file. A damaged file stays until a copy replaces it, as there may be none.
    pub(crate) async fn read(&self, blob: &str, sha256: &str) -> io::Result<Bytes> {
        let size = size_of_blob(blob)? as usize;
        let content = self.env.disk.read(&self.dir_of(blob).join(blob), size).await?;
        if content_hash(&self.env, &content).await == sha256 {
            self.damaged.lock().remove(blob);
            return Ok(content);
        }
        if self.damaged.lock().insert(blob.to_owned()) {
            tracing::warn!(blob, "an attachment is damaged");
            self.request_sweep();
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, "the file is damaged"))
    }

    /// Returns a part of a file. A request for the first part verifies the whole file.
    pub(crate) async fn read_chunk(&self, chunk: &ReadChunk) -> io::Result<Bytes> {
        if chunk.offset >= size_of_blob(&chunk.blob)? {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        if chunk.offset == 0 {
            let content = self.read(&chunk.blob, &chunk.sha256).await?;
            return Ok(content.slice(..content.len().min(CHUNK_BYTES)));
        }
        let path = self.dir_of(&chunk.blob).join(&chunk.blob);
        let file = self.env.disk.open(&path, options(CreateMode::Never));
        file.await?.read_at(chunk.offset, CHUNK_BYTES).await
    }

    /// Durably deletes a file if it exists.
    pub(crate) async fn remove(&self, blob: &str) -> io::Result<()> {
        size_of_blob(blob)?;
        self.remove_name(blob).await
    }

    async fn remove_name(&self, name: &str) -> io::Result<()> {
        let dir = self.dir_of(name);
        let mut totals = self.totals.lock().await;
        let existed = unless_absent(self.env.disk.remove(&dir.join(name)).await.map(|()| true))?;
        if name.contains('.') {
            self.transfers.lock().remove(name);
        } else if existed {
            self.change_total(&mut totals, &dir, |total| total.saturating_sub(cost(name)));
            drop(totals);
            self.damaged.lock().remove(name);
            self.env.disk.sync_dir(&dir).await?;
        }
        Ok(())
    }

    /// Waits until the transfers that exist now have finished, or are old enough to be deleted.
    pub(crate) async fn wait_for_transfers(&self) -> io::Result<()> {
        let names = Vec::from_iter(self.transfers.lock().keys().cloned());
        loop {
            self.remove_unfinished().await?;
            if !names.iter().any(|name| self.transfers.lock().contains_key(name)) {
                return Ok(());
            }
            tokio::time::sleep(TRANSFER_POLL_INTERVAL).await;
        }
    }

    /// Deletes the remains of transfers that did not finish.
    pub(crate) async fn remove_unfinished(&self) -> io::Result<()> {
        let stale: Vec<String> = (self.transfers.lock().iter())
            .filter(|(_, abandoned_at)| **abandoned_at <= Instant::now())
            .map(|(name, _)| name.clone())
            .collect();
        for name in stale {
            self.remove_name(&name).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn quota_follows_the_disk() {
        let env = platform::memory::env(1);
        let (context, _) = kit::testing::context(env, platform::config::Config::default());
        let local = LocalFiles::new(&context);
        local.admit("none", 1, false).await.unwrap();
        // The disk has 1,024 GiB, of which 4.25 GiB are reserved.
        assert_eq!(local.quota_bytes(0) >> 30, 815);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_transfer_is_kept_while_its_chunks_arrive() {
        let env = platform::memory::env(1);
        let (context, _) = kit::testing::context(env.clone(), platform::config::Config::default());
        let local = LocalFiles::new(&context);
        let chunk = WriteChunk {
            blob: "1-ab-0-0-3".to_owned(),
            data: Bytes::from("a"),
            sha256: content_hash(&env, &Bytes::from("aaa")).await,
            ..WriteChunk::default()
        };
        for offset in 0..3 {
            local.write(WriteChunk { offset, ..chunk.clone() }).await.unwrap();
            tokio::time::sleep(TRANSFER_AGE_MAX / 2).await;
            local.remove_unfinished().await.unwrap();
        }
        assert_eq!(local.read(&chunk.blob, &chunk.sha256).await.unwrap(), "aaa");
    }

    #[tokio::test(start_paused = true)]
    async fn each_file_counts_once_also_after_a_restart() {
        let env = platform::memory::env(1);
        let (context, _) = kit::testing::context(env.clone(), platform::config::Config::default());
        let local = LocalFiles::new(&context);
        let data = Bytes::from("a");
        let sha256 = content_hash(&env, &data).await;
        // The last name has no shard, and the one before it never gets its second byte.
        for blob in ["1-ab-0-0-1", "1-ab-0-0-1", "2-cd-0-0-1", "1-ab-0-1-2", "1-0-0-1"] {
            let chunk = WriteChunk {
                blob: blob.to_owned(),
                data: data.clone(),
                sha256: sha256.clone(),
                ..WriteChunk::default()
            };
            local.write(chunk).await.unwrap();
        }
        assert_eq!(local.used_bytes(), 4 * FILE_BYTES_MIN);

        let restarted = LocalFiles::new(&context);
        assert!(!restarted.is_empty());
        restarted.count().await.unwrap();
        assert_eq!(restarted.used_bytes(), 4 * FILE_BYTES_MIN);
        assert_eq!(restarted.quota_bytes(0) >> 30, 815);
        assert_eq!(restarted.unsharded_blobs().await.unwrap(), ["1-0-0-1"]);
        // A purge does not wait for a transfer that the restart has ended.
        let purging_at = Instant::now();
        restarted.wait_for_transfers().await.unwrap();
        assert!(purging_at.elapsed() < TRANSFER_POLL_INTERVAL);
        restarted.remove("2-cd-0-0-1").await.unwrap();
        restarted.remove("2-cd-0-0-1").await.unwrap();
        assert_eq!(restarted.used_bytes(), 2 * FILE_BYTES_MIN);
    }
}
