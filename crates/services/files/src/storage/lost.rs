//! Finds the files that have no copy left, and lets an admin accept their loss.
//!
//! Invariant: accepting a loss deletes nothing. A sweep revives a file whose bytes reappear.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use futures::future::try_join_all;
use kit::{Entity as _, Order, Scan, Snapshot, Stored, Transaction, contended};
use platform::Env;
use ports::requests::errors::field_invalid;
use ports::requests::limits::PageLimits;
use proto_api::v1::Refusal;
use records::Records;

use crate::model::{content_hash, parse_blob};
use crate::storage::local::path_of;
use crate::stored::File;
use crate::stored::peer_request::Operation;
use crate::{Files, v1};

/// The number of files that one `ListLostFiles` call checks.
const PAGE_FILES: u32 = 500;
/// The most files that one `AcceptFileLoss` call takes.
pub const ACCEPTED_FILES_MAX: usize = 100;

kit::declare_handlers!(|service: &Arc<Files>, request, _call| {
    v1::ListLostFilesRequest => service.list_lost(request).await,
    v1::AcceptFileLossRequest => service.accept_loss(request).await,
});

fn page_of_files() -> Scan {
    Scan { limit: PAGE_FILES, ..Scan::prefix(File::KIND, Order::Id, "") }
}

impl File {
    pub(crate) fn belongs_on_disks(&self) -> bool {
        self.is_complete && !self.in_bucket && !self.is_inline
    }

    fn into_lost(self) -> v1::LostFile {
        v1::LostFile {
            cell: parse_blob(&self.blob).map_or(0, |blob| blob.cell),
            file_id: self.id(),
            path: path_of(&self.blob),
            size_bytes: self.size_bytes,
            created_wall_ms: self.created_wall_ms,
            ticket_ids: self.ticket_ids,
            accepted: self.is_lost,
        }
    }
}

/// Returns the paths of the files in a cell's `records` that are neither intact in `data_dir` nor in
/// a bucket. This reads every file, and needs no running node.
///
/// # Errors
/// Fails if the records or the directory cannot be read.
pub async fn missing_paths(
    env: &Env,
    data_dir: &Path,
    records: &Records,
) -> io::Result<BTreeSet<String>> {
    let mut missing = BTreeSet::new();
    let mut cursor = String::new();
    loop {
        let records = records.clone();
        let scan = Scan { cursor, ..page_of_files() };
        let read = move || records.read(|records| Snapshot(records).scan::<File>(scan));
        let page = env.compute.run(read).await.map_err(io::Error::other)?;
        let page = page.map_err(|refused| io::Error::other(refused.message))?;
        let files = page.items.into_iter().map(|found| found.value);
        for file in files.filter(File::belongs_on_disks) {
            let path = path_of(&file.blob);
            let is_intact =
                match env.disk.read(&data_dir.join(&path), file.size_bytes as usize).await {
                    Ok(content) => content_hash(env, &content).await == file.sha256,
                    Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                        return Err(error);
                    }
                    // A bad sector must not prevent the recovery.
                    Err(_) => false,
                };
            if !is_intact {
                missing.insert(path);
            }
        }
        if page.next_cursor.is_empty() {
            return Ok(missing);
        }
        cursor = page.next_cursor;
    }
}

impl Files {
    /// Returns the lost ones among `files`. All nodes are asked, because the records do not name the
    /// node that got a file from a backup.
    async fn select_lost(
        &self,
        mut files: Vec<Stored<File>>,
    ) -> Result<Vec<Stored<File>>, Refusal> {
        files.retain(|file| file.value.belongs_on_disks());
        let (reachable, silent): (Vec<_>, Vec<_>) =
            self.context.cluster.nodes().into_iter().partition(|node| node.is_reachable);
        files.retain(|file| silent.iter().all(|node| !file.value.holders.contains(&node.name)));
        if files.is_empty() {
            return Ok(files);
        }

        let blobs = Vec::from_iter(files.iter().map(|file| file.value.blob.clone()));
        let asks =
            Vec::from_iter(reachable.iter().map(|node| self.missing_on(&node.name, blobs.clone())));
        for missing in try_join_all(asks).await? {
            files.retain(|file| missing.contains(&file.value.blob));
        }
        Ok(files)
    }

    async fn list_lost(
        &self,
        request: &v1::ListLostFilesRequest,
    ) -> Result<v1::ListLostFilesResponse, Refusal> {
        let store = &self.context.store;
        let limits = PageLimits { default: PAGE_FILES as usize, max: PAGE_FILES as usize };
        let scan = Scan { limit: limits.size(request.page_size) as u32, ..page_of_files() };
        let scanned = store.scan_in_turn(store.cells(), scan, &request.page_token);
        let (page, missing_cells) = scanned.await?;
        let lost = self.select_lost(page.items).await?;
        Ok(v1::ListLostFilesResponse {
            files: lost.into_iter().map(|found| found.value.into_lost()).collect(),
            next_page_token: page.next_cursor,
            missing_cells,
        })
    }

    async fn accept_loss(
        &self,
        request: &v1::AcceptFileLossRequest,
    ) -> Result<v1::AcceptFileLossResponse, Refusal> {
        let store = &self.context.store;
        if !store.cells().contains(&request.cell) {
            return Err(field_invalid("cell", "is not a running cell"));
        }
        let ids = BTreeSet::from_iter(&request.file_ids);
        let found =
            try_join_all(ids.into_iter().map(|id| store.get::<File>(request.cell, id))).await?;
        let lost = self.select_lost(found.into_iter().flatten().collect()).await?;
        let mut writes = Transaction::default();
        for found in &lost {
            let file = File { is_lost: true, holders: Vec::new(), ..found.value.clone() };
            writes.update(found, &file).use_reserve();
        }
        if !writes.is_empty() {
            store.commit(request.cell, writes).await?.ok_or_else(contended)?;
            // A node that misses this call corrects its status in its next sweep.
            self.call_all(Operation::Sweep(true)).await;
        }
        Ok(v1::AcceptFileLossResponse { accepted: lost.len() as u32 })
    }
}
