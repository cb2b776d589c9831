//! Reports a problem while the next backup would fail.
//!
//! The control group's leader takes a backup's first steps: it loads the key, checks each group's
//! residency and chooses the node that would write. That node then writes a small file.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use kit::{CONTROL_GROUP, Stored};

use crate::backup::coordinator::describe;
use crate::backup::jobs::Target;
use crate::backup::storage::{Storage, is_bucket};
use crate::backup::stored::job_request::Job;
use crate::backup::stored::{CatalogEntry, LocatedPart, Probe};
use crate::backup::v1::BackupSettings;
use crate::backup::watch::settings_in;
use crate::backup::{BackupError, Result, Service, mark, model};

const INTERVAL: Duration = Duration::from_secs(30);
/// Writes to a bucket cost money and can leave versions behind. A bucket that works is therefore
/// written only once in this many rounds, and is read in the others.
const BUCKET_WRITE_ROUNDS: u64 = 20;
/// How long each group's part may take. A destination that hangs would also hold up a backup.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before a failed rehearsal is repeated, so that an election is not reported.
const CONFIRMATION_DELAY: Duration = Duration::from_secs(5);
/// The least free space that a directory must have for each part.
const PART_BYTES_MIN: u64 = 1 << 20;
const TOPIC: &str = "next backup";

impl Service {
    pub(crate) async fn watch_next_backup(&self) {
        let store = &self.context.store;
        // The settings of the last rehearsal, if it succeeded.
        let mut proven = None;
        for round in 0_u64.. {
            tokio::time::sleep(INTERVAL).await;
            let settings = settings_in(&store.local_control());
            let is_leader = store.replica(CONTROL_GROUP).is_some_and(|replica| replica.is_leader());
            if !is_leader || settings.destination.is_none() || store.is_outbound_paused() {
                self.context.problems.set_for_service(TOPIC, None);
                continue;
            }
            let writes_buckets =
                round.is_multiple_of(BUCKET_WRITE_ROUNDS) || proven.as_ref() != Some(&settings);
            let mut result = self.rehearse(&settings, writes_buckets).await;
            if result.is_err() {
                tokio::time::sleep(CONFIRMATION_DELAY).await;
                result = self.rehearse(&settings, true).await;
            }
            proven = result.is_ok().then_some(settings);
            let problem = match result {
                // Each node reports a missing mark by itself.
                Ok(()) | Err(BackupError::Unmarked(_)) => None,
                Err(error) => Some(format!("the next backup would fail: {}", describe(&error))),
            };
            self.context.problems.set_for_service(TOPIC, problem);
        }
    }

    async fn rehearse(&self, settings: &BackupSettings, writes_buckets: bool) -> Result<()> {
        let catalog = self.catalog().await?;
        // A running backup has taken some of the space already. The other checks continue, because
        // a backup whose destination hangs never ends.
        let is_running = catalog.iter().any(|entry| entry.value.is_running());
        self.key(&self.current_key_id().await?).await?;
        let mut needed_by_destination: BTreeMap<String, u64> = BTreeMap::new();
        for group in self.context.store.groups() {
            let target = self.target(group, settings).await?;
            let destination = &target.destination;
            let residency = self.replicas.residency(group);
            if let Some(problem) = model::residency_problem(group, &residency, destination) {
                return Err(BackupError::Cluster(problem));
            }
            let parts = last_two_parts(&catalog, &target);
            let needed =
                needed_by_destination.entry(mark::destination_id(destination)).or_default();
            if !is_running {
                *needed += expected_bytes(&parts);
            }
            let previous = parts.first().map_or("", |part| part.node());
            let writes = writes_buckets || !is_bucket(destination);
            let part = self.rehearse_part(&target, previous, writes.then_some(*needed));
            tokio::time::timeout(TIMEOUT, part).await.map_err(|_| {
                BackupError::Cluster(format!("{} does not respond", destination.url))
            })??;
        }
        Ok(())
    }

    /// Chooses the node that would write a part. With `needed_bytes`, that node also writes a probe.
    async fn rehearse_part(
        &self,
        target: &Target,
        previous: &str,
        needed_bytes: Option<u64>,
    ) -> Result<()> {
        let nodes = if target.mark.is_empty() {
            self.candidates(target, "")?
        } else {
            vec![self.choose_node(target, previous).await?]
        };
        let Some(needed_bytes) = needed_bytes else {
            return Ok(());
        };
        let mut result = Ok(());
        for node in &nodes {
            result = self.run_job(node, target, Job::Probe(Probe { needed_bytes })).await.map(drop);
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Checks that this node can write to a destination, and that `needed_bytes` are free there.
    pub(crate) async fn probe(&self, root: &Storage, needed_bytes: u64) -> io::Result<()> {
        let name = format!("{}.probe", self.context.cluster_id);
        root.create().await?;
        root.put(&name, Bytes::from_static(b"probe\n")).await?;
        if let Err(error) = root.delete(&name).await {
            // A backup succeeds without the permission to delete.
            tracing::debug!(%error, "cannot delete the probe from the backup destination");
        }
        let free_bytes = root.free_bytes().await?;
        if free_bytes < needed_bytes {
            return Err(io::Error::other(format!(
                "the destination has {} MiB free, but needs at least {} MiB",
                free_bytes >> 20,
                needed_bytes.div_ceil(1 << 20)
            )));
        }
        Ok(())
    }
}

/// Returns the target's parts of the last two complete backups, newest first.
fn last_two_parts<'a>(
    catalog: &'a [Stored<CatalogEntry>],
    target: &Target,
) -> Vec<&'a LocatedPart> {
    let complete = catalog.iter().filter(|entry| entry.value.is_complete()).take(2);
    complete.filter_map(|entry| entry.value.part_in(target.group, &target.destination)).collect()
}

/// Estimates the least that the next part uploads. One earlier upload may have been a full one, so
/// only the smaller of two is a guide.
fn expected_bytes(parts: &[&LocatedPart]) -> u64 {
    match parts {
        [last, before] => uploaded_bytes(last).min(uploaded_bytes(before)).max(PART_BYTES_MIN),
        _ => PART_BYTES_MIN,
    }
}

fn uploaded_bytes(located: &LocatedPart) -> u64 {
    let summary = located.part.as_ref().and_then(|part| part.summary.as_ref());
    summary.map_or(0, |summary| summary.uploaded_bytes)
}
