//! Writes one group's part from this node's replica.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use platform::{CreateMode, DiskQueue, OpenFileOptions};
use prost::Message as _;
use service_kit::{CONTROL_GROUP, Snapshot, StoredFile, Transaction, group_name};

use crate::format::{CONCURRENT_REQUESTS, Objects};
use crate::storage::or_default_if_missing;
use crate::stored::{Barrier, File, Object, Part, PartIndex, WritePart};
use crate::{BackupError, Result, Service, v1};

/// The size of the pieces of an archive file. A file that has grown repeats only its last piece.
const PIECE_BYTES: usize = 1 << 20;
/// The bytes at the start of an archive segment that include its random salt.
const HEADER_BYTES: usize = 64;
/// How long the local replica may take to catch up with its leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of unreadable attachments at which a backup fails instead of leaving them out.
const MISSING_FILES_MAX: u32 = 100;

struct PartWriter<'a> {
    service: &'a Service,
    group: u32,
    backup_id: &'a str,
    objects: Objects,
    /// The previous backup's files by path, if all of their pieces still exist.
    previous: BTreeMap<String, File>,
    next_number: AtomicU64,
    uploaded_bytes: AtomicU64,
}

impl Service {
    pub(crate) async fn write_part(
        &self,
        group: u32,
        job: &WritePart,
        objects: Objects,
    ) -> Result<Part> {
        objects.storage.create().await?;
        // Listing first also reports an unusable destination before any work is done.
        let existing = BTreeSet::from_iter(objects.storage.list().await?.files);
        // If the previous index is unreadable, everything is uploaded again.
        let mut previous = objects.index(job.parent.as_ref()).await.unwrap_or_default().files;
        previous.retain(|file| file.pieces.iter().all(|piece| existing.contains(&piece.name)));
        let writer = PartWriter {
            service: self,
            group,
            backup_id: &job.backup_id,
            objects,
            previous: previous.into_iter().map(|file| (file.path.clone(), file)).collect(),
            next_number: AtomicU64::new(0),
            uploaded_bytes: AtomicU64::new(0),
        };
        writer.write().await
    }
}

impl PartWriter<'_> {
    async fn write(&self) -> Result<Part> {
        let records = self.catch_up().await?;
        let state = self.service.replicas.export(self.group).await?;
        let records = Snapshot(records.records());
        let mut chunks = state.chunks;
        let mut index = PartIndex::default();
        loop {
            let step = move || (chunks.next_chunk(), chunks);
            let (Some(chunk), rest) = self.objects.pacer.run(step).await else {
                break;
            };
            index.snapshot.push(self.store(chunk.into(), None).await?);
            chunks = rest;
        }
        let mut missing_files = 0;
        if self.group != CONTROL_GROUP {
            index.files = self.copy_archive().await?;
            missing_files = self.copy_attachments(records, &mut index.files).await?;
        }
        let stored = self.store(index.encode_to_vec().into(), None).await?;
        self.objects.storage.sync().await?;
        Ok(Part {
            group: self.group,
            index: Some(stored),
            summary: Some(v1::BackupPart {
                group: group_name(self.group),
                url: String::new(),
                node: self.service.context.node_name.clone(),
                log_index: state.index,
                size_bytes: index.objects().map(|object| object.size_bytes).sum(),
                uploaded_bytes: self.uploaded_bytes.load(Relaxed),
                files: index.files.len() as u64,
            }),
            missing_files,
            mark: String::new(),
            dropped_upto: self.service.replicas.dropped_upto(self.group),
        })
    }

    /// Waits until the local replica has every write that was acknowledged before this call.
    async fn catch_up(&self) -> Result<std::sync::Arc<dyn ports::RecordReplica>> {
        let store = &self.service.context.store;
        let mut writes = Transaction::default();
        let behind = || BackupError::Cluster("the replica is not up to date".to_owned());
        let replica = store.replica(self.group).ok_or_else(behind)?;
        writes.put(&Barrier {});
        let revision = store.commit(self.group, writes).await?.ok_or_else(behind)?;
        let mut revisions = replica.revisions();
        let reached = async { revisions.wait_for(|applied| *applied >= revision).await.is_ok() };
        match tokio::time::timeout(CATCH_UP_TIMEOUT, reached).await {
            Ok(true) => Ok(replica),
            _ => Err(behind()),
        }
    }

    /// Stores data as a new object, unless `previous` has the same content.
    async fn store(&self, data: Bytes, previous: Option<&Object>) -> Result<Object> {
        let hash = self.objects.hash(data.clone()).await;
        let size_bytes = data.len() as u64;
        if let Some(same) = previous.filter(|previous| previous.hash == hash) {
            return Ok(same.clone());
        }
        let name = format!("{}.{}", self.backup_id, self.next_number.fetch_add(1, Relaxed));
        let sent = self.objects.put(&name, data).await?;
        self.uploaded_bytes.fetch_add(sent, Relaxed);
        Ok(Object { name, hash, size_bytes })
    }

    async fn copy_archive(&self) -> Result<Vec<File>> {
        let context = &self.service.context;
        let dir = format!("archive/{}", self.group);
        let listed = context.env.disk.list(&context.data_dir.join(&dir)).await;
        let mut names = or_default_if_missing(listed)?;
        // The list of discarded records refers to the segments, and sorts after them.
        names.retain(|name| name.ends_with(".seg") || name == "discards");
        names.sort();
        let mut files = Vec::new();
        for name in names {
            files.extend(self.copy_archive_file(format!("{dir}/{name}")).await?);
        }
        Ok(files)
    }

    /// Returns `None` if the file has expired since it was listed.
    async fn copy_archive_file(&self, path: String) -> Result<Option<File>> {
        let context = &self.service.context;
        let options = OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk };
        let file = match context.env.disk.open(&context.data_dir.join(&path), options).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let size = file.len().await?;
        let header = file.read_at(0, HEADER_BYTES).await?;
        let previous = self.previous.get(&path);
        // Segments are append-only, so one with the same salt and size need not be read.
        let is_same = |previous: &&File| {
            let previous_size: u64 = previous.pieces.iter().map(|piece| piece.size_bytes).sum();
            path.ends_with(".seg") && previous.header == header && previous_size == size
        };
        if let Some(same) = previous.filter(is_same) {
            return Ok(Some(same.clone()));
        }
        let mut pieces = Vec::new();
        for offset in (0..size).step_by(PIECE_BYTES) {
            let length = usize::try_from(size - offset).unwrap_or(usize::MAX);
            let data = file.read_at(offset, length.min(PIECE_BYTES)).await?;
            let earlier = previous.and_then(|previous| previous.pieces.get(pieces.len()));
            pieces.push(self.store(data, earlier).await?);
        }
        Ok(Some(File { path, pieces, header }))
    }

    /// Adds the attachments to `files`, and returns how many are unreadable. A few lost ones must
    /// not prevent every later backup.
    async fn copy_attachments(&self, records: Snapshot, files: &mut Vec<File>) -> Result<u32> {
        let source = self.service.context.links.stored_files.get()?;
        let listed = self.objects.pacer.run(move || source.list(&records)).await?;
        let copies = stream::iter(listed).map(|file| self.copy_attachment(file));
        let mut copies = copies.buffered(CONCURRENT_REQUESTS);
        let mut missing = 0;
        while let Some(copied) = copies.next().await {
            match copied {
                Err(BackupError::Cluster(_)) if missing < MISSING_FILES_MAX => missing += 1,
                copied => files.extend(copied?),
            }
        }
        Ok(missing)
    }

    async fn copy_attachment(&self, file: StoredFile) -> Result<Option<File>> {
        if let Some(same) = self.previous.get(&file.path) {
            return Ok(Some(same.clone()));
        }
        let source = self.service.context.links.stored_files.get()?;
        let Some(data) = source.read(self.group, &file.id).await? else {
            return Ok(None);
        };
        Ok(Some(File {
            path: file.path,
            pieces: vec![self.store(data, None).await?],
            header: Bytes::new(),
        }))
    }
}
