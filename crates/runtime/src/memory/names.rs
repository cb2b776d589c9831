//! Unsynced directory changes on an in-memory disk. The `disk` module decides which of them survive
//! a crash.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// A change to a directory entry. `file` is an index into the disk's list of files.
#[derive(Clone)]
pub(super) enum NameChange {
    Set {
        path: PathBuf,
        file: usize,
    },
    Gone {
        path: PathBuf,
    },
    Moved {
        from: PathBuf,
        to: PathBuf,
        file: usize,
    },
}

impl NameChange {
    /// Returns true if syncing `dir` makes this change durable.
    pub(super) fn is_in(&self, dir: &Path) -> bool {
        let (Self::Set { path, .. } | Self::Gone { path } | Self::Moved { to: path, .. }) = self;
        path.parent() == Some(dir)
    }

    /// Applies this change to a map from paths to files.
    pub(super) fn apply(&self, names: &mut BTreeMap<PathBuf, usize>) {
        match self {
            Self::Set { path, file } => drop(names.insert(path.clone(), *file)),
            Self::Gone { path } => drop(names.remove(path)),
            Self::Moved { from, to, file } => {
                names.remove(from);
                names.insert(to.clone(), *file);
            }
        }
    }
}
