//! The interface to the part of a store that is on disk.
//!
//! A failed read unwinds to the enclosing [`try_read`]. Lookups and iterators therefore have the same
//! signatures in memory and on disk, and no caller can mistake a failure for a missing record.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

/// The key and the value of a row.
pub type Row = (Vec<u8>, Vec<u8>);

/// A failure to read a [`Table`]. It contains no stored data.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot read the record store: {0}")]
pub struct ReadError(pub String);

/// An immutable view of an ordered map on disk. Every read may block.
pub trait Table: Send + Sync + 'static {
    /// Returns the revision of the store whose rows this is.
    fn revision(&self) -> u64;

    /// Returns the value of a row.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError>;

    /// Returns the first `limit` rows of a range, or the last ones in descending order.
    fn range(&self, keys: Range<&[u8]>, reverse: bool, limit: usize)
    -> Result<Vec<Row>, ReadError>;

    /// Returns a view of the same rows that never blocks, if the table has a cache. It calls
    /// [`abandon_read`] for a row that is only on disk.
    fn cached(&self) -> Option<Arc<dyn Table>> {
        None
    }
}

/// Stands in for the table of a restored snapshot until the real one is attached.
pub(crate) struct Detached {
    pub(crate) revision: u64,
}

impl Table for Detached {
    fn revision(&self) -> u64 {
        self.revision
    }

    fn get(&self, _: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        Err(ReadError("its table is not open".to_owned()))
    }

    fn range(&self, _: Range<&[u8]>, _: bool, _: usize) -> Result<Vec<Row>, ReadError> {
        Err(ReadError("its table is not open".to_owned()))
    }
}

/// Runs a function that reads records.
///
/// # Errors
/// Returns the first failure to read a [`Table`], at which the function was abandoned.
pub fn try_read<T>(read: impl FnOnce() -> T) -> Result<T, ReadError> {
    catch_unwind(AssertUnwindSafe(read)).map_err(|payload| match payload.downcast() {
        Ok(error) => *error,
        Err(panic) => resume_unwind(panic),
    })
}

/// Abandons the enclosing [`try_read`].
pub(crate) fn fail(error: ReadError) -> ! {
    resume_unwind(Box::new(error))
}

/// Abandons the enclosing [`Records::read_at_once`](crate::Records::read_at_once).
pub fn abandon_read() -> ! {
    fail(ReadError("the rows cannot be read at once".to_owned()))
}

/// Abandons the enclosing [`try_read`] because of a row that the store cannot have written.
pub(crate) fn malformed() -> ! {
    fail(ReadError("a row is malformed".to_owned()))
}
