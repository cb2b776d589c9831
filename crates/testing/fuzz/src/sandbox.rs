//! The environment for targets that decode files: a Tokio runtime with paused time and an in-memory
//! disk.
//!
//! The host is never accessed, and timers fire immediately. Each target provides its own disk
//! contents.

use std::cell::RefCell;
use std::future::Future;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use platform::memory::{self, MemoryDisk};
use platform::{CreateMode, Disk, DiskQueue, Env, OpenFileOptions};
use tokio::runtime::{Builder, Runtime};

thread_local! {
    static RUNTIME: RefCell<Runtime> = RefCell::new(
        Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("building a single-threaded runtime cannot fail"),
    );
}

/// Runs a future to completion. Time advances automatically when all tasks are idle.
pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    RUNTIME.with_borrow_mut(|runtime| runtime.block_on(work))
}

/// Yields so that spawned tasks can run until they block.
pub async fn run_pending_tasks() {
    for _ in 0..64 {
        tokio::task::yield_now().await;
    }
}

/// Creates an environment that uses `disk`. Must be called inside [`block_on`].
pub fn env(disk: &MemoryDisk) -> Env {
    Env { disk: Arc::new(disk.clone()), ..memory::env(1) }
}

/// Writes a file to the disk.
pub async fn write_file(disk: &MemoryDisk, path: &Path, content: &[u8]) {
    let open = OpenFileOptions { create: CreateMode::IfMissing, queue: DiskQueue::Bulk };
    let written = async {
        if let Some(dir) = path.parent() {
            disk.create_dir_all(dir).await?;
        }
        let file = disk.open(path, open).await?;
        file.write_at(0, Bytes::copy_from_slice(content)).await
    };
    written.await.expect("an in-memory disk cannot fail");
}
