//! Removes every byte of a cell that this node has left, because no erasure, retention period or
//! residency reaches that data any longer.
//!
//! All groups share the log's segments and the journal, so this takes the last steps of a purge, on
//! this node alone. Attachments need no step: they follow their account's residency, not its cell.
//!
//! Invariant: before a replica is deleted, an empty file in the data directory marks each [`Part`] of
//! its cell. The mark goes last, so a restart resumes the removal.

use std::io;
use std::path::PathBuf;

use platform::{CreateMode, DiskQueue, OpenFileOptions};
use tokio::time::Instant;

use crate::retention::Service;
use crate::retention::node::{RETRY, STUCK_AFTER};

const TOPIC: &str = "former cells";
/// The start of a mark's file name, which continues with the cell's number and the part.
const MARK_PREFIX: &str = "left-";

/// The parts of a cell's data. Each is removed without waiting for the other.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// The log, the snapshots, the records, and what the services derive from them.
    Replica,
    /// The archive, which stays until the cell's members have verified theirs.
    Archive,
}

impl Part {
    const ALL: [Self; 2] = [Self::Replica, Self::Archive];

    fn extension(self) -> &'static str {
        match self {
            Self::Replica => "replica",
            Self::Archive => "archive",
        }
    }
}

/// The attempts since the last success.
#[derive(Default)]
pub(crate) struct Removal {
    failures: u32,
    failing_since: Option<Instant>,
    retry_at: Option<Instant>,
    /// See [`crate::retention::NodeStorage::purge_logs`].
    new_segment: Option<u32>,
}

fn unmarkable(error: io::Error) -> String {
    format!("cannot record the progress in the data directory: {error}")
}

impl Service {
    /// Makes one attempt unless the previous one failed just now, and reports a lasting failure.
    pub(crate) async fn remove_former_cells(&self, removal: &mut Removal) {
        if removal.retry_at.is_some_and(|at| Instant::now() < at) {
            return;
        }
        let Err(reason) = self.attempt_removal(&mut removal.new_segment).await else {
            *removal = Removal::default();
            self.context.problems.set(TOPIC, None);
            return;
        };

        removal.failures = removal.failures.saturating_add(1);
        removal.retry_at = Some(Instant::now() + RETRY.delay(removal.failures));
        if removal.failing_since.get_or_insert_with(Instant::now).elapsed() >= STUCK_AFTER {
            let problem = format!("the node still has data of a cell that it has left: {reason}");
            self.context.problems.set(TOPIC, Some(problem));
        }
    }

    async fn attempt_removal(&self, new_segment: &mut Option<u32>) -> Result<(), String> {
        let Some(former_cells) = self.storage.former_cells() else {
            return Ok(());
        };
        for cell in former_cells {
            self.mark_as_left(cell).await.map_err(unmarkable)?;
        }

        // A disk that cannot be listed is reported elsewhere, and the next attempt finds the marks.
        let names = self.context.env.disk.list(&self.context.data_dir).await.unwrap_or_default();
        let own_cells = self.own_cells();
        let mut replicas = Vec::new();
        let mut archives = Vec::new();
        for (cell, part) in names.iter().filter_map(|name| parse_mark(name)) {
            match part {
                // The node has joined the cell again.
                _ if own_cells.contains(&cell) => self.unmark(cell, part).await?,
                Part::Replica => replicas.push(cell),
                Part::Archive => archives.push(cell),
            }
        }

        let mut result = self.remove_replicas(&replicas, new_segment).await;
        for cell in archives {
            result = result.and(self.remove_archive(cell).await);
        }
        result
    }

    async fn remove_replicas(
        &self,
        cells: &[u32],
        new_segment: &mut Option<u32>,
    ) -> Result<(), String> {
        if cells.is_empty() {
            return Ok(());
        }
        for service in self.local_copies() {
            for cell in cells {
                service.remove_cell(*cell).await?;
            }
        }

        self.storage.purge_logs(new_segment).await?;
        for cell in cells {
            self.unmark(*cell, Part::Replica).await?;
        }
        Ok(())
    }

    async fn remove_archive(&self, cell: u32) -> Result<(), String> {
        self.storage.purge_former_archive(cell).await?;
        self.unmark(cell, Part::Archive).await
    }

    async fn mark_as_left(&self, cell: u32) -> io::Result<()> {
        let disk = &self.context.env.disk;
        for part in Part::ALL {
            let options = OpenFileOptions { create: CreateMode::IfMissing, queue: DiskQueue::Bulk };
            disk.open(&self.mark_path(cell, part), options).await?;
        }
        disk.sync_dir(&self.context.data_dir).await
    }

    async fn unmark(&self, cell: u32, part: Part) -> Result<(), String> {
        self.context.env.disk.remove(&self.mark_path(cell, part)).await.map_err(unmarkable)
    }

    fn mark_path(&self, cell: u32, part: Part) -> PathBuf {
        self.context.data_dir.join(format!("{MARK_PREFIX}{cell}.{}", part.extension()))
    }
}

fn parse_mark(name: &str) -> Option<(u32, Part)> {
    let (cell, extension) = name.strip_prefix(MARK_PREFIX)?.split_once('.')?;
    let part = Part::ALL.into_iter().find(|part| part.extension() == extension)?;
    Some((cell.parse().ok()?, part))
}
