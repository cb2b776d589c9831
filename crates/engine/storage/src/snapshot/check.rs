//! Checks that a running replica could load its snapshot again.

use std::io;

use platform::{CreateMode, DiskQueue, OpenFileOptions};

use super::{SnapshotError, SnapshotStore};
use crate::files::{CheckDepth, pace_check};
use crate::table::TableDisk;
use crate::{GroupId, Table};

impl SnapshotStore {
    /// Checks the current snapshot of a group that has taken one, and that its table opens. The
    /// replica verifies the table's pages by itself.
    ///
    /// # Errors
    /// Fails if a file is missing, unreadable or damaged.
    pub async fn check_files(
        &self,
        group: GroupId,
        depth: CheckDepth,
    ) -> Result<(), SnapshotError> {
        let inner = &self.inner;
        let finish_guard = inner.finish_lock.lock().await;
        let Some(snapshot) = inner.current(group).await? else {
            let file = inner.dir.join(format!("{:010}-*.snap", group.0));
            return Err(io::Error::other(format!("{} is missing", file.display())).into());
        };
        if let Some(number) = snapshot.contents.name.table {
            let options = OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk };
            inner.disk.open(&inner.table_path(group, number), options).await?;
        }
        drop(finish_guard);
        if depth == CheckDepth::Content {
            let name = snapshot.contents.name;
            if let Some(number) = name.table {
                // The replica's own handle and cache hide a file that was truncated or replaced.
                let disk = TableDisk { is_read_only: true, ..inner.table_disk.clone() };
                let path = inner.table_path(group, number);
                Table::open(&disk, path, number, name.table_revision).await?;
            }
            let mut reader = snapshot.reader();
            while let Some(chunk) = reader.next_chunk().await? {
                pace_check(chunk.len()).await;
            }
        }
        Ok(())
    }
}
