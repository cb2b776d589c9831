//! Marks, which tell a destination from the empty directory that is left when its volume is
//! unmounted, and from a bucket or a volume that was swapped.
//!
//! A mark is a file with a random ID. The first backup writes it, or accepts that of another
//! cluster, and the control group remembers it. Every job checks it on the node that does the job.

use std::io;

use kit::{CONTROL_GROUP, Transaction};

use crate::backup::jobs::Target;
use crate::backup::storage::Storage;
use crate::backup::stored::job_request::Job;
use crate::backup::stored::{Inspect, Mark};
use crate::backup::v1::{BackupSettings, Destination};
use crate::backup::{BackupError, Result, Service};

/// The name of the file, at the top of the destination.
pub(crate) const MARK_FILE: &str = "antiphon-backups.id";
const MARK_BYTES_MAX: usize = 64;

kit::entity!(|mark| Mark { kind: "backup_mark", reserved: true, id: mark.destination_id.clone() });

/// Returns the ID of a destination's [`Mark`]. One path on two nodes is two destinations.
pub(crate) fn destination_id(destination: &Destination) -> String {
    let url = destination.url.trim_end_matches('/');
    let node = if destination.shared || crate::backup::storage::is_bucket(destination) {
        ""
    } else {
        &destination.node
    };
    let place = [url, &destination.endpoint, node].join("\0");
    blake3::hash(place.as_bytes()).to_string()
}

/// Returns the mark of a destination, or an empty string if it has none.
pub(crate) async fn read(root: &Storage) -> io::Result<String> {
    let content =
        crate::backup::storage::or_default_if_missing(root.get(MARK_FILE, MARK_BYTES_MAX).await)?;
    Ok(String::from_utf8_lossy(&content).trim().to_owned())
}

/// Fails unless `root`, which is the opened destination of `target`, has the target's mark.
pub(crate) async fn check(root: &Storage, target: &Target) -> Result<()> {
    if read(root).await? != target.mark {
        return Err(BackupError::Unmarked(target.destination.url.clone()));
    }
    Ok(())
}

impl Service {
    /// Returns the mark of a destination, after writing one if it has none.
    pub(crate) async fn read_or_write_mark(&self, root: &Storage) -> io::Result<String> {
        let found = read(root).await?;
        if !found.is_empty() {
            return Ok(found);
        }
        let mark = self.context.env.random.uuid();
        root.create().await?;
        root.put(MARK_FILE, format!("{mark}\n").into()).await?;
        root.sync().await?;
        Ok(mark)
    }

    /// Returns a group's configured destination. Its mark is empty if it has never been used.
    pub(crate) async fn target(&self, group: u32, settings: &BackupSettings) -> Result<Target> {
        let destination = settings.destination_of(group).cloned().unwrap_or_default();
        let id = destination_id(&destination);
        let known = self.context.store.get::<Mark>(CONTROL_GROUP, &id).await?;
        Ok(Target {
            group,
            destination,
            mark: known.map(|known| known.value.mark).unwrap_or_default(),
        })
    }

    /// Like [`Self::target`], but marks a destination that is new or is at `adopt_url`.
    pub(crate) async fn marked_target(
        &self,
        group: u32,
        settings: &BackupSettings,
        adopt_url: &str,
    ) -> Result<Target> {
        let mut target = self.target(group, settings).await?;
        if !target.mark.is_empty() {
            // If any node still sees the mark, the volume is merely not mounted on the others.
            let is_replaced = target.destination.url == adopt_url
                && matches!(self.choose_node(&target, "").await, Err(BackupError::Unmarked(_)));
            if !is_replaced {
                let id = destination_id(&target.destination);
                self.context.take_over::<Mark>(&id, |mark| &mut mark.cluster_id).await?;
                return Ok(target);
            }
        }
        let mut marked = Err(BackupError::Unmarked(target.destination.url.clone()));
        for node in self.candidates(&target, "")? {
            let job = Job::Inspect(Inspect { marks: true });
            marked = self.run_job(&node, &target, job).await;
            if marked.is_ok() {
                break;
            }
        }
        target.mark = marked?.mark;
        let mut writes = Transaction::default();
        writes.put(&Mark {
            destination_id: destination_id(&target.destination),
            mark: target.mark.clone(),
            destination: Some(target.destination.clone()),
            cluster_id: self.context.cluster_id.clone(),
        });
        writes.use_reserve();
        self.context.store.commit(CONTROL_GROUP, writes).await?;
        Ok(target)
    }
}
