//! Stores the files of conversations, and serves them at signed paths.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `handlers`, `settings` | The RPCs and their access checks. |
//! | `grant`, `routes` | Signed paths, and `PUT` and `GET` under `/files/`. |
//! | `upload_check` | A test upload that stores nothing. |
//! | `content` | Type detection, programs and file names. |
//! | `model`, `files` | The records in the owner's cell, and storing, reading and erasing files. |
//! | `sent` | What a message may say about its files. |
//! | `kept` | The files of tickets and canned replies, the images of articles and the sounds of phone menus. |
//! | `assets` | Which of those images, sounds and files are in use, and the deletion of the others. |
//! | `copies`, `local`, `bucket` | The bytes: on other nodes, on this node and in S3. |
//! | `backup` | The files that a backup copies. |
//! | `timers`, `sweep` | Retention, deletion of leftover bytes, and repair of lost copies. |
//! | `lost` | The files that have no copy left. |
//! | `health` | The files that have too few copies, and the quota. |
//!
//! Invariant: a file's record is committed before its bytes are written, and the name of the bytes
//! is never reused. Bytes are deleted when a `Removal` names them. If their record is merely missing,
//! as after a recovery, only a purge deletes them.

pub mod assets;
mod content;
mod files;
mod grant;
mod handlers;
mod inline;
mod kept;
mod model;
mod routes;
mod sent;
#[cfg(test)]
mod service_test;
mod settings;
mod storage;
mod timers;
mod upload_check;

use std::sync::Arc;

use kit::{Files, KeptFiles, PeerHandler, PersonalData, Registry, ServiceContext, StoredFiles};

pub use content::{INLINE_TYPES, media_types};
pub use storage::copies::{files_to_copy, has_handed_over};
pub use storage::health::METRICS;
pub use storage::lost::{ACCEPTED_FILES_MAX, missing_paths};

kit::include_messages!("antiphon.attachments", stored);

/// The upper bound of the configurable size limit of a file.
pub const SIZE_BYTES_MAX: u64 = kit::FILE_BYTES_MAX as u64;
/// The largest mail, which is also the largest file that can be stored.
const MAIL_BYTES_MAX: u64 = kit::MAIL_BYTES_MAX as u64;
const MIB: u64 = 1 << 20;
/// The least bandwidth between two nodes at which file copies do not time out.
pub const LINK_BYTES_PER_S_MIN: u64 = 128 * 1024;

/// The service's state on one node.
struct Attachments {
    context: ServiceContext,
    local: storage::local::LocalFiles,
    chunks: storage::copies::ChunksInFlight,
    bucket: storage::bucket::Bucket,
    transfers: routes::Transfers,
    health: storage::health::Health,
}

/// Adds the service to a node. Returns what a leader asks about the files of a message.
pub fn register(
    context: &ServiceContext,
    registry: &mut Registry,
) -> Arc<dyn ports::FileDescriptions> {
    kit::use_links!(registry, context.links, [file_keepers]);
    start(context, registry)
}

fn start(context: &ServiceContext, registry: &mut Registry) -> Arc<Attachments> {
    let service = Arc::new(Attachments {
        context: context.clone(),
        local: storage::local::LocalFiles::new(context),
        chunks: storage::copies::ChunksInFlight::default(),
        bucket: storage::bucket::Bucket::new(context),
        transfers: routes::Transfers::new(context),
        health: storage::health::Health::new(&registry.metrics),
    });
    context.problems.add_source(&service);
    let links = &context.links;
    links.files.set(&(service.clone() as Arc<dyn Files>));
    links.stored_files.set(&(service.clone() as Arc<dyn StoredFiles>));
    (links.kept_files).set(&(service.clone() as Arc<dyn KeptFiles>));
    let personal_data: Arc<dyn PersonalData> = service.clone();
    (links.personal_data.lock()).push(Arc::downgrade(&personal_data));
    let copies: Arc<dyn kit::LocalCopies> = service.clone();
    links.local_copies.lock().push(Arc::downgrade(&copies));
    let peer_handler: Arc<dyn PeerHandler> = service.clone();
    context.peers.serve(storage::copies::METHOD, &peer_handler);

    registry.serve(
        &v1::SCHEMA,
        &[handlers::declare, storage::lost::declare, settings::declare],
        service.clone(),
    );
    registry.routes.push(routes::router(service.clone()));
    timers::register(&service, registry);
    storage::sweep::spawn(&service);
    service
}
