//! Unsynced directory changes on an in-memory disk. The `disk` module decides which of them survive
//! a crash.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// A change to a directory entry. `file` is an index into the disk's list of files.
#[derive(Clone)]
pub(super) enum DirEntryChange {
    Created { path: PathBuf, file: usize },
    Removed { path: PathBuf },
    Renamed { from: PathBuf, to: PathBuf, file: usize },
}

impl DirEntryChange {
    /// Returns true if syncing `dir` makes this change durable.
    pub(super) fn is_in(&self, dir: &Path) -> bool {
        let (Self::Created { path, .. } | Self::Removed { path } | Self::Renamed { to: path, .. }) =
            self;
        path.parent() == Some(dir)
    }

    /// Applies this change to a map from paths to files.
    pub(super) fn apply(&self, names: &mut BTreeMap<PathBuf, usize>) {
        match self {
            Self::Created { path, file } => drop(names.insert(path.clone(), *file)),
            Self::Removed { path } => drop(names.remove(path)),
            Self::Renamed { from, to, file } => {
                names.remove(from);
                names.insert(to.clone(), *file);
            }
        }
    }
}
