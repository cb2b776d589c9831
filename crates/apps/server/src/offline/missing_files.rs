//! Supplies attachments from a backup, to a recovery or to a cluster that has lost them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use admin::backup::{BackupError, StoredBackup};
use files::v1::LostFile;
use node::bootstrap::recover::Survivor;
use platform::Env;

/// The paths of the files that the records name and no disk has, by cell. Only these are ever taken
/// from a backup, so the files of customers who were erased since do not return.
#[derive(Debug, Default)]
pub struct MissingFiles(BTreeMap<u32, BTreeSet<String>>);

impl MissingFiles {
    /// Finds the files that a recovery from the node in `data_dir` would lose.
    ///
    /// # Errors
    /// Fails if the records or the directory cannot be read.
    pub async fn of_survivor(env: &Env, data_dir: &Path, survivor: &Survivor) -> io::Result<Self> {
        let mut cells = BTreeMap::new();
        for (cell, records) in &survivor.records {
            cells.insert(*cell, files::missing_paths(env, data_dir, records).await?);
        }
        cells.retain(|_, paths| !paths.is_empty());
        Ok(Self(cells))
    }

    /// Collects the files that a running cluster has listed as lost.
    pub fn of_cluster(lost: Vec<LostFile>) -> Self {
        let mut missing = Self::default();
        for file in lost {
            missing.0.entry(file.cell).or_default().insert(file.path);
        }
        missing
    }

    /// Returns the number of files.
    pub fn count(&self) -> usize {
        self.0.values().map(BTreeSet::len).sum()
    }

    /// Returns how many of the files a backup has.
    ///
    /// # Errors
    /// Fails if a part of the backup is missing or damaged.
    pub async fn count_in(&self, backup: &StoredBackup) -> Result<usize, BackupError> {
        let mut count = 0;
        for (cell, paths) in &self.0 {
            count += backup.count_attachments(*cell, paths).await?;
        }
        Ok(count)
    }

    /// Copies the files that a backup has into `data_dir`, and returns their number.
    ///
    /// # Errors
    /// Fails if a part of the backup is missing or damaged, or if a file cannot be written. The
    /// call can be repeated.
    pub async fn restore(
        &self,
        backup: &StoredBackup,
        data_dir: &Path,
    ) -> Result<usize, BackupError> {
        let mut count = 0;
        for (cell, paths) in &self.0 {
            count += backup.extract_attachments(*cell, paths, data_dir).await?;
        }
        Ok(count)
    }
}
