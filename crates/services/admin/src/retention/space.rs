//! The disk space that a purge needs, and the warning before there is too little.
//!
//! A purge copies files before it deletes them, so it can lack space on a disk that is far from full.

use std::time::Duration;

use kit::spare_disk_bytes;
use platform::DiskSpace;

use crate::retention::Service;

/// How often the space is checked.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The share of the available space, in percent, that a purge may need without a warning.
const WARNING_PERCENT: u64 = 80;
const TOPIC: &str = "purge space";

/// The disk space for the temporary files of a purge.
#[derive(Debug, Clone, Copy)]
pub struct PurgeSpace {
    /// The most that they take at one time.
    pub needed_bytes: u64,
    /// The space that they may take.
    pub available_bytes: u64,
}

impl PurgeSpace {
    /// Returns the space for a copy of `needed_bytes` on `disk`. The copy is temporary, so it may
    /// borrow from the log's reserve, as long as it leaves half of the free space.
    pub fn new(needed_bytes: u64, disk: DiskSpace) -> Self {
        Self { needed_bytes, available_bytes: spare_disk_bytes(disk).max(disk.free_bytes / 2) }
    }

    /// Returns what is missing, if the copy does not fit.
    pub fn shortage(self) -> Option<String> {
        (self.needed_bytes > self.available_bytes).then(|| self.describe())
    }

    fn describe(self) -> String {
        format!(
            "it needs {} MiB for a temporary copy, and {} MiB are available; enlarge the disk",
            self.needed_bytes.div_ceil(1 << 20),
            self.available_bytes >> 20
        )
    }

    fn problem(self) -> Option<String> {
        if let Some(shortage) = self.shortage() {
            return Some(format!("a purge of erased customers cannot run: {shortage}"));
        }
        (self.needed_bytes > self.available_bytes / 100 * WARNING_PERCENT).then(|| {
            format!("a purge of erased customers will soon lack space: {}", self.describe())
        })
    }
}

impl Service {
    /// Fails with what is missing unless the disk has room for every step of a purge.
    pub(crate) async fn require_space(&self) -> Result<(), String> {
        let space = self.storage.space().await.map_err(|error| error.to_string())?;
        space.shortage().map_or(Ok(()), |shortage| Err(format!("cannot start: {shortage}")))
    }

    /// Reports whether a purge has enough space. No copy may be in progress, or it would count twice.
    pub(crate) async fn check_space(&self) {
        let problem = match self.storage.space().await {
            Ok(space) => space.problem(),
            Err(error) => Some(format!("a purge of erased customers cannot run: {error}")),
        };
        self.context.problems.set(TOPIC, problem);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_copy_fits_on_a_nearly_full_disk() {
        let disk = DiskSpace { free_bytes: 800 << 20, total_bytes: 100 << 30 };
        assert_eq!(PurgeSpace::new(100 << 20, disk).problem(), None);
        assert!(PurgeSpace::new(500 << 20, disk).shortage().is_some());
    }

    #[test]
    fn warning_comes_before_the_refusal() {
        let space = |needed_bytes| PurgeSpace { needed_bytes, available_bytes: 1_000 };
        assert_eq!(space(800).problem(), None);
        assert!(space(801).problem().unwrap().contains("will soon"));
        assert_eq!(space(1_000).shortage(), None);
        assert!(space(1_001).problem().unwrap().contains("cannot run"));
    }
}
