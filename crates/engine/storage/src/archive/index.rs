//! A wrapper that guards against an index that may fail, panic or hang on any call.
//!
//! The caller always gets a result or an [`IndexError`] within [`CALL_TIMEOUT`]. The index
//! interface is in `platform::disk::index`, the stored format is in `pages`, and fault recovery is in
//! `index::builder`.

pub(crate) mod builder;
pub(crate) mod entries;
pub(crate) mod lookup;
pub(crate) mod pages;
pub(crate) mod sled_index;

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use platform::Compute;
use platform::disk::index::{Index, IndexError, IndexFactory};

/// Time after which a call counts as hung. It is a thousand times the duration of the largest
/// batch, which indexes a whole file.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// How long to wait for a broken index to close before abandoning its thread.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// An open index and the thread that runs its calls. Cheap to clone.
///
/// Index calls have a dedicated pool. They block on disk I/O, which the shared `Compute` pool must
/// not do, and on the disk thread a write of several megabytes would delay every reader.
#[derive(Clone)]
pub struct IndexHandle {
    compute: Compute,
    index: Arc<Mutex<Option<Box<dyn Index>>>>,
    /// Distinguishes this index from the ones that it replaced.
    pub generation: u64,
}

impl IndexHandle {
    /// Opens the index in `dir`.
    pub async fn open(
        opener: &Arc<dyn IndexFactory>,
        dir: &Path,
        generation: u64,
    ) -> Result<Self, IndexError> {
        let failed = |error: io::Error| IndexError::Failed(error.to_string());
        let opened =
            Self { compute: opener.compute().map_err(failed)?, index: Arc::default(), generation };
        let (opener, dir, slot) = (opener.clone(), dir.to_owned(), opened.index.clone());
        opened
            .guarded(CALL_TIMEOUT, move || {
                *slot.lock() = Some(opener.open(&dir)?);
                Ok(())
            })
            .await?;
        Ok(opened)
    }

    /// Moves the broken index in `dir` out of the way and opens an empty one.
    pub async fn replace(
        opener: &Arc<dyn IndexFactory>,
        dir: &Path,
        generation: u64,
    ) -> Result<Self, IndexError> {
        let failed = |error: io::Error| IndexError::Failed(error.to_string());
        let mover =
            Self { compute: opener.compute().map_err(failed)?, index: Arc::default(), generation };
        let (moving, index_dir) = (opener.clone(), dir.to_owned());
        let moved = mover.guarded(CALL_TIMEOUT, move || moving.set_aside(&index_dir));
        moved.await?;
        Self::open(opener, dir, generation).await
    }

    /// Runs `job` on the index's thread.
    pub async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut dyn Index) -> Result<T, IndexError> + Send + 'static,
    ) -> Result<T, IndexError> {
        let index = self.index.clone();
        self.guarded(CALL_TIMEOUT, move || match index.lock().as_mut() {
            Some(index) => job(index.as_mut()),
            None => Err(IndexError::Failed("the index is closed".to_owned())),
        })
        .await
    }

    /// Closes the index. If closing hangs, the index's thread is abandoned.
    pub async fn close(&self) -> Result<(), IndexError> {
        let index = self.index.clone();
        self.guarded(CLOSE_TIMEOUT, move || {
            let open = index.lock().take();
            drop(open);
            Ok(())
        })
        .await
    }

    async fn guarded<T: Send + 'static>(
        &self,
        timeout: Duration,
        job: impl FnOnce() -> Result<T, IndexError> + Send + 'static,
    ) -> Result<T, IndexError> {
        let guarded = move || catch_unwind(AssertUnwindSafe(job));
        match tokio::time::timeout(timeout, self.compute.run(guarded)).await {
            Err(_) => Err(IndexError::Hung),
            Ok(Ok(outcome)) => outcome,
            // Drop the panic message, because it may contain a customer key.
            Ok(Err(_panic_payload)) => Err(IndexError::Panicked),
        }
    }
}
