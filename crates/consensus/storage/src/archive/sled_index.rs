//! The archive index backed by sled 0.34, which is treated as unreliable.
//!
//! An error, panic or missing file in sled results only in an index fault. `index_builder` recovers
//! from faults.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use platform::Compute;
use platform::index::{Index, IndexChange, IndexEntry, IndexError, IndexFactory};

/// Name of the index directory inside the archive directory. It cannot collide with a cell
/// directory, whose name is a number.
const DIR: &str = "index";
/// Number of broken indexes kept on disk for debugging.
const SET_ASIDE_MAX: usize = 2;
/// Size of sled's page cache. Regardless of this setting, sled 0.34 uses about 105 MB with
/// 4,000-byte pages at 1.5 million conversations, and no more at 4 million.
const CACHE_BYTES: u64 = 16 << 20;

/// Free disk space required before writing to the index. It allows for twice the 12 MB of entries
/// of a full segment, plus the 8 MiB internal segments that sled copies as it writes.
const REQUIRED_FREE_BYTES: u64 = 64 << 20;

/// Opens archive indexes that are stored in sled.
#[derive(Clone, Copy, Debug, Default)]
pub struct SledIndexes;

struct SledIndex {
    /// Declared before `database` so that it is dropped first: a tree must not outlive its
    /// database.
    tree: sled::Tree,
    database: sled::Db,
    dir: PathBuf,
}

impl IndexFactory for SledIndexes {
    fn open(&self, dir: &Path) -> Result<Box<dyn Index>, IndexError> {
        let dir = dir.join(DIR);
        let config = sled::Config::new()
            .path(&dir)
            .cache_capacity(CACHE_BYTES)
            // No background flush is needed, because the index is flushed after each file's entries
            // are written.
            .flush_every_ms(None);
        let database = config.open().map_err(failed)?;
        let tree = database.open_tree("archive").map_err(failed)?;
        Ok(Box::new(SledIndex { tree, database, dir }))
    }

    fn set_aside(&self, dir: &Path) -> Result<(), IndexError> {
        set_aside(dir).map_err(|error| IndexError::Failed(error.to_string()))
    }

    fn min_free_bytes(&self) -> u64 {
        REQUIRED_FREE_BYTES
    }

    fn compute(&self) -> io::Result<Compute> {
        Compute::threads(1)
    }
}

fn failed(error: sled::Error) -> IndexError {
    IndexError::Failed(error.to_string())
}

/// Renames the index to `index.damaged-N` with the next unused N, and deletes all but the newest
/// such directories.
fn set_aside(dir: &Path) -> io::Result<()> {
    let mut before: Vec<u64> = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let number: Option<u64> =
            name.to_str().and_then(|name| name.strip_prefix("index.damaged-")?.parse().ok());
        before.extend(number);
    }
    before.sort_unstable();
    let damaged_path = |number: u64| dir.join(format!("{DIR}.damaged-{number}"));
    let next = before.last().map_or(1, |last| last + 1);
    match fs::rename(dir.join(DIR), damaged_path(next)) {
        Ok(()) => before.push(next),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    for &number in before.iter().rev().skip(SET_ASIDE_MAX) {
        fs::remove_dir_all(damaged_path(number))?;
    }
    Ok(())
}

impl Index for SledIndex {
    fn last_within(&self, low: &[u8], high: &[u8]) -> Result<Option<IndexEntry>, IndexError> {
        let found = self.tree.range(low..=high).next_back();
        let found = found.transpose().map_err(failed)?;
        Ok(found.map(|(key, value)| (key.to_vec(), value.to_vec())))
    }

    fn scan_prefix(
        &self,
        prefix: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), IndexError> {
        for pair in self.tree.scan_prefix(prefix) {
            let (key, value) = pair.map_err(failed)?;
            visit(&key, &value);
        }
        Ok(())
    }

    fn write(&mut self, changes: Vec<IndexChange>) -> Result<(), IndexError> {
        let mut batch = sled::Batch::default();
        for (key, value) in changes {
            match value {
                Some(value) => batch.insert(key, value),
                None => batch.remove(key),
            }
        }
        self.tree.apply_batch(batch).map_err(failed)
    }

    fn flush(&mut self) -> Result<(), IndexError> {
        self.database.flush().map(drop).map_err(failed)
    }

    fn check(&self) -> Result<(), IndexError> {
        let metadata = fs::metadata(self.dir.join("db"));
        metadata.map(drop).map_err(|error| {
            IndexError::Failed(format!(
                "the index file is missing from {}: {error}",
                self.dir.display()
            ))
        })
    }

    fn bytes(&self) -> u64 {
        self.database.size_on_disk().unwrap_or(0)
    }
}
