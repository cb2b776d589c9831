//! The abstraction for an on-disk index managed by a library with its own files and threads.
//!
//! An index holds only derived data and can always be rebuilt from the node's files. The production
//! implementation is in `storage`, and an in-memory one is in `memory`.

use std::io;
use std::path::Path;

use crate::Compute;

/// A key and its new value, or `None` to remove the key.
pub type IndexChange = (Vec<u8>, Option<Vec<u8>>);

/// A key and its value.
pub type IndexEntry = (Vec<u8>, Vec<u8>);

/// An index failure. Every kind of failure is handled by moving the index aside and rebuilding it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IndexError {
    /// The index library returned an error.
    #[error("the index returned an error: {0}")]
    Failed(String),
    /// The index library panicked.
    #[error("the index panicked")]
    Panicked,
    /// A call to the index library did not return in time.
    #[error("an index call timed out")]
    Hung,
    /// An index page is missing or corrupt, or the indexed file changed during the lookup.
    #[error("{what}")]
    Page {
        /// The number of the file that the page indexes.
        file: u64,
        /// A description of the problem.
        what: String,
    },
}

impl From<IndexError> for io::Error {
    fn from(fault: IndexError) -> Self {
        Self::other(fault)
    }
}

/// An ordered map with byte keys and values. Every method may block.
pub trait Index: Send {
    /// Returns the pair with the greatest key in `low..=high`.
    fn last_within(&self, low: &[u8], high: &[u8]) -> Result<Option<IndexEntry>, IndexError>;

    /// Calls `visit` for every pair whose key starts with `prefix`, in key order.
    fn scan_prefix(
        &self,
        prefix: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), IndexError>;

    /// Applies all of `changes` atomically.
    fn write(&mut self, changes: Vec<IndexChange>) -> Result<(), IndexError>;

    /// Writes buffered changes to disk, so that less needs to be rebuilt after a restart.
    fn flush(&mut self) -> Result<(), IndexError>;

    /// Copies some entries to new files, which hold nothing that was removed before the first step.
    /// Returns true once they have replaced the old files, including any that were set aside. Other
    /// calls may come between the steps.
    fn compact_step(&mut self, _is_first: bool) -> Result<bool, IndexError> {
        Ok(true)
    }

    /// Verifies that the index's files still exist.
    fn check(&self) -> Result<(), IndexError>;

    /// Returns the index's size on disk in bytes.
    fn bytes(&self) -> u64;
}

/// Opens indexes of one implementation.
pub trait IndexFactory: Send + Sync + 'static {
    /// Opens the index in `dir`, creating it if necessary.
    fn open(&self, dir: &Path) -> Result<Box<dyn Index>, IndexError>;

    /// Moves a broken index in `dir` out of the way so that it can be rebuilt, if there is one, and
    /// deletes any that were moved aside earlier.
    fn set_aside(&self, dir: &Path) -> Result<(), IndexError>;

    /// Returns the minimum free disk space, in bytes, required for writing to an index.
    fn min_free_bytes(&self) -> u64 {
        0
    }

    /// Returns a pool for an index's blocking calls. Each index gets its own, so a hung index
    /// blocks nothing else.
    fn compute(&self) -> io::Result<Compute>;
}
