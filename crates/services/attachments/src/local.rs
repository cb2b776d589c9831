//! The files on this node's disk, in the directory `attachments`.
//!
//! A file arrives as `BLOB.TRANSFER` and is renamed to `BLOB` once it is verified and durable. The
//! name contains the size, so a listing of the directory is enough to enforce the quota.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use platform::{CreateMode, DiskQueue, Env, OpenFileOptions};
use service_kit::ServiceContext;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::MIB;
use crate::model::{content_hash, parse_blob};
use crate::stored::{ReadChunk, WriteChunk};

/// The name of the directory.
pub(crate) const DIRECTORY: &str = "attachments";
/// The size of the parts in which files are copied between nodes.
pub(crate) const CHUNK_BYTES: usize = 512 * 1024;
/// The age at which an unfinished transfer is deleted.
const TRANSFER_AGE_MAX: Duration = Duration::from_secs(5 * 60);
/// The number of log segments that must still fit on the disk. With less space, the node would
/// start to delete its audit journal.
const RESERVED_SEGMENTS: u64 = 64;
/// The free space that must remain in addition to those segments.
const RESERVED_MIB: u64 = 256;
/// The least that a file counts against the quota. This bounds the number of files.
const FILE_BYTES_MIN: u64 = 32 * 1024;

/// The names in the directory, with the time at which each was first seen.
#[derive(Default)]
struct Listing {
    names: BTreeMap<String, Instant>,
    used_bytes: u64,
}

/// Returns what a finished or unfinished file counts against the quota.
fn cost(name: &str) -> Option<u64> {
    let (_, size) = parse_blob(name.split('.').next()?)?;
    Some(size.max(FILE_BYTES_MIN))
}

impl Listing {
    fn insert(&mut self, name: &str) {
        if let Some(bytes) = cost(name)
            && self.names.insert(name.to_owned(), Instant::now()).is_none()
        {
            self.used_bytes += bytes;
        }
    }

    fn remove(&mut self, name: &str) {
        if self.names.remove(name).is_some() {
            self.used_bytes -= cost(name).unwrap_or_default();
        }
    }
}

pub(crate) struct LocalFiles {
    env: Env,
    dir: PathBuf,
    pub(crate) quota_bytes: u64,
    reserved_bytes: u64,
    listing: OnceCell<Mutex<Listing>>,
    /// The number of files that were found damaged or missing.
    lost_files: AtomicU64,
    /// True from the refusal of a file for lack of disk space until there is space again.
    lacks_disk_space: AtomicBool,
}

fn size_of_blob(blob: &str) -> io::Result<u64> {
    let (_, size) = parse_blob(blob).ok_or(io::ErrorKind::InvalidInput)?;
    Ok(size)
}

fn options(create: CreateMode) -> OpenFileOptions {
    let queue = DiskQueue::Bulk;
    OpenFileOptions { create, queue }
}

impl LocalFiles {
    pub(crate) fn new(context: &ServiceContext) -> Self {
        let config = context.config.borrow();
        let segments_mib = RESERVED_SEGMENTS * u64::from(config.limits.log_segment_mib);
        Self {
            env: context.env.clone(),
            dir: context.data_dir.join(DIRECTORY),
            quota_bytes: u64::from(config.attachments.local_quota_mib) * MIB,
            reserved_bytes: (segments_mib + RESERVED_MIB) * MIB,
            listing: OnceCell::new(),
            lost_files: AtomicU64::new(0),
            lacks_disk_space: AtomicBool::new(false),
        }
    }

    /// Returns what the files count against the quota, or 0 before the directory was first listed.
    pub(crate) fn used_bytes(&self) -> u64 {
        let listing = self.listing.get();
        listing.map_or(0, |listing| listing.lock().used_bytes)
    }

    pub(crate) fn lost_files(&self) -> u64 {
        self.lost_files.load(Ordering::Relaxed)
    }

    pub(crate) fn lacks_disk_space(&self) -> bool {
        self.lacks_disk_space.load(Ordering::Relaxed)
    }

    /// Returns true if a file fits on the disk and leaves the reserve free.
    pub(crate) async fn check_disk_space(&self, size: u64) -> io::Result<bool> {
        let fits = self.env.disk.free_space(&self.dir).await? >= self.reserved_bytes + size;
        self.lacks_disk_space.store(!fits, Ordering::Relaxed);
        Ok(fits)
    }

    async fn listing(&self) -> io::Result<&Mutex<Listing>> {
        let load = || async {
            let mut listing = Listing::default();
            match self.env.disk.list(&self.dir).await {
                Ok(names) => names.iter().for_each(|name| listing.insert(name)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
            Ok(Mutex::new(listing))
        };
        self.listing.get_or_try_init(load).await
    }

    /// Returns the names of the finished files.
    pub(crate) async fn blobs(&self) -> io::Result<Vec<String>> {
        let listing = self.listing().await?.lock();
        let finished = listing.names.keys().filter(|name| !name.contains('.'));
        Ok(finished.cloned().collect())
    }

    /// Returns the names that are not those of finished files.
    pub(crate) async fn missing(&self, mut blobs: Vec<String>) -> io::Result<Vec<String>> {
        let listing = self.listing().await?.lock();
        blobs.retain(|blob| !listing.names.contains_key(blob));
        Ok(blobs)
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
        let path = self.dir.join(name);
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
        if end < size {
            return Ok(());
        }
        let content = file.read_at(0, size as usize).await?;
        if content_hash(&self.env, &content).await != chunk.sha256 {
            return Err(io::ErrorKind::InvalidData.into());
        }
        file.sync().await?;
        disk.rename(&path, &self.dir.join(&chunk.blob)).await?;
        {
            let mut listing = self.listing().await?.lock();
            listing.remove(name);
            listing.insert(&chunk.blob);
        }
        disk.sync_dir(&self.dir).await
    }

    /// Counts a new file against the quota, if it fits and leaves the reserve free.
    async fn admit(&self, name: &str, size: u64, is_anonymous: bool) -> io::Result<()> {
        let full = |why: &str| Err(io::Error::new(io::ErrorKind::StorageFull, why));
        self.env.disk.create_dir_all(&self.dir).await?;
        if !self.check_disk_space(size).await? {
            return full("the remaining disk space is reserved for the log");
        }
        let mut listing = self.listing().await?.lock();
        if listing.used_bytes + size > self.quota_bytes {
            return full("the files have reached attachments.local_quota_mib");
        }
        if is_anonymous && listing.used_bytes + size > self.quota_bytes / 4 * 3 {
            return full(
                "the last quarter of attachments.local_quota_mib is not for anonymous visitors",
            );
        }
        listing.insert(name);
        Ok(())
    }

    /// Returns a whole file. A damaged file is deleted, so that another holder replaces it.
    pub(crate) async fn read(&self, blob: &str, sha256: &str) -> io::Result<Bytes> {
        let size = size_of_blob(blob)? as usize;
        let read = self.env.disk.read(&self.dir.join(blob), size).await;
        let error = match read {
            Ok(content) if content_hash(&self.env, &content).await == sha256 => return Ok(content),
            Ok(_) => io::Error::new(io::ErrorKind::InvalidData, "the file is damaged"),
            Err(error) if error.kind() == io::ErrorKind::NotFound => error,
            Err(error) => return Err(error),
        };
        let was_listed = self.listing().await?.lock().names.contains_key(blob);
        self.remove_name(blob).await?;
        (self.lost_files).fetch_add(was_listed.into(), Ordering::Relaxed);
        Err(error)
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
        let path = self.dir.join(&chunk.blob);
        let file = self.env.disk.open(&path, options(CreateMode::Never));
        file.await?.read_at(chunk.offset, CHUNK_BYTES).await
    }

    /// Deletes a file if it exists. If a crash undoes this, the next sweep repeats it.
    pub(crate) async fn remove(&self, blob: &str) -> io::Result<()> {
        size_of_blob(blob)?;
        self.remove_name(blob).await
    }

    async fn remove_name(&self, name: &str) -> io::Result<()> {
        let listing = self.listing().await?;
        match self.env.disk.remove(&self.dir.join(name)).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => listing.lock().remove(name),
        }
        Ok(())
    }

    /// Deletes the remains of transfers that did not finish.
    pub(crate) async fn remove_unfinished(&self) -> io::Result<()> {
        let stale: Vec<String> = (self.listing().await?.lock().names.iter())
            .filter(|(name, since)| name.contains('.') && since.elapsed() >= TRANSFER_AGE_MAX)
            .map(|(name, _)| name.clone())
            .collect();
        for name in stale {
            self.remove_name(&name).await?;
        }
        Ok(())
    }
}
