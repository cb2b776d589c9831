//! The real store of files in memory, for the tests of the services that depend on it.

use std::sync::Arc;

use bytes::Bytes;
use kit::testing::{MemoryStore, as_neighbor};
use kit::{Registry, ServiceContext, Snapshot};
use proto_api::v1::Principal;

use crate::stored::{File, Grant};
use crate::{AssetKind, Files};

/// The start of a PNG file, which is enough to be stored as an image.
pub const PNG: &[u8] = b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR";

/// Registers the service [as a neighbor](as_neighbor).
pub fn start(context: &ServiceContext, registry: &mut Registry) -> Arc<Files> {
    as_neighbor(context, registry, crate::register)
}

/// Stores an asset as an upload to [`Files::asset_upload_path`] does, and returns its ID.
///
/// # Panics
/// Panics if the content is refused.
pub async fn upload_asset(
    files: &Files,
    kind: AssetKind,
    bytes: &'static [u8],
    uploader: &Principal,
) -> String {
    let grant = Grant {
        name: "file".to_owned(),
        is_unclaimed: true,
        is_draft: true,
        uploader: uploader.label(),
        ..files.asset_grant(kind).expect("the cluster has a cell")
    };
    files.store(&grant, Bytes::from_static(bytes)).await.expect("the file is allowed").id
}

fn complete_files(memory: &MemoryStore) -> Vec<File> {
    let mut files = Vec::new();
    for group in &memory.groups {
        let stored = Snapshot(group.capture()).all::<File>().unwrap_or_default();
        files.extend(stored.into_iter().map(|stored| stored.value));
    }
    files.retain(|file| file.is_complete);
    files.sort_by(|one, other| one.sha256.cmp(&other.sha256));
    files
}

/// Returns the IDs of all files, sorted.
pub fn stored(memory: &MemoryStore) -> Vec<String> {
    complete_files(memory).into_iter().map(|file| file.sha256).collect()
}

/// Returns the IDs of the assets, sorted.
pub fn assets(memory: &MemoryStore) -> Vec<String> {
    let assets = complete_files(memory).into_iter().filter(File::is_asset);
    assets.map(|file| file.sha256).collect()
}

/// Returns `TICKET_ID/FILE_ID` for each hold that a ticket has on a file, sorted.
pub fn kept(memory: &MemoryStore) -> Vec<String> {
    let mut holds = Vec::new();
    for file in complete_files(memory) {
        holds.extend(file.ticket_ids.iter().map(|ticket| format!("{ticket}/{}", file.sha256)));
    }
    holds.sort();
    holds
}
