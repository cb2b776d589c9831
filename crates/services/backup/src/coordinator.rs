//! Schedules, runs and verifies backups on the control group's leader.

use std::sync::Arc;

use futures::future::{join_all, try_join_all};
use proto_api::v1::{ErrorReason, Refusal};
use records::Record;
use requests::errors::refusal;
use service_kit::{
    CONTROL_GROUP, Entity as _, Order, Registry, Scan, Stored, Timer, Transaction, group_name,
};
use types::version::first_release;

use crate::model::{self, MINUTE_MS, SINGLETON};
use crate::stored::job_request::Job;
use crate::stored::{
    CatalogEntry, Inspect, LocatedPart, Manifest, Prune, Schedule, Settings, WritePart,
};
use crate::v1::{Backup, BackupSettings, BackupState, Destination, VerificationState};
use crate::{BackupError, Result, Service};

/// How soon a scheduled backup follows one that failed, or that was in its way.
const RETRY_MS: u64 = 5 * MINUTE_MS;
const ERROR_BYTES_MAX: usize = 1_024;

pub(crate) fn register(service: &Arc<Service>, registry: &mut Registry) {
    registry.timers.push(Arc::new(Scheduler(service.clone())));
    registry.timers.push(Arc::new(Runner(service.clone())));
}

struct Scheduler(Arc<Service>);

#[async_trait::async_trait]
impl Timer for Scheduler {
    fn kind(&self) -> &'static str {
        Schedule::KIND
    }

    fn is_outbound(&self) -> bool {
        true
    }

    async fn fire(&self, group: u32, due: &Record) -> Result<(), Refusal> {
        let (service, due) = (&*self.0, Stored::<Schedule>::decode(due)?);
        let interval_ms = service.settings().await?.interval_ms;
        let (mut writes, delay_ms) = match service.start("", false).await {
            Ok((writes, _)) => (writes, interval_ms),
            Err(refused) if refused.reason() == ErrorReason::WrongState => {
                (Transaction::default(), interval_ms.min(RETRY_MS))
            }
            Err(refused) => return Err(refused),
        };
        let due_wall_ms = service.now_ms() + delay_ms;
        writes.update(&due, &Schedule { due_wall_ms });
        service.context.store.commit(group, writes).await.map(drop)
    }
}

struct Runner(Arc<Service>);

#[async_trait::async_trait]
impl Timer for Runner {
    fn kind(&self) -> &'static str {
        CatalogEntry::KIND
    }

    async fn fire(&self, group: u32, due: &Record) -> Result<(), Refusal> {
        let (service, due) = (&*self.0, Stored::<CatalogEntry>::decode(due)?);
        let (store, mut writes) = (&service.context.store, Transaction::default());
        if due.value.cluster_id != service.context.cluster_id {
            writes.delete::<CatalogEntry>(&due.value.id());
        } else if due.value.is_running() {
            return service.run(due).await;
        } else {
            writes.update(&due, &service.verify(due.value.clone()).await?);
        }
        store.commit(group, writes).await.map(drop)
    }
}

fn describe(error: &BackupError) -> String {
    let mut text = error.to_string();
    text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
    text
}

impl Service {
    /// Returns the settings, which are empty until backups are configured.
    pub(crate) async fn settings(&self) -> Result<BackupSettings, Refusal> {
        let found = self
            .context
            .store
            .get::<Settings>(CONTROL_GROUP, SINGLETON)
            .await?;
        Ok(found
            .and_then(|found| found.value.settings)
            .unwrap_or_default())
    }

    /// Returns the catalog from newest to oldest, including the entries of a previous cluster.
    async fn whole_catalog(&self) -> Result<Vec<Stored<CatalogEntry>>, Refusal> {
        let (mut scan, mut entries) = (Scan::prefix(CatalogEntry::KIND, Order::Id, ""), Vec::new());
        loop {
            let page = self.context.store.scan(CONTROL_GROUP, scan.clone()).await?;
            entries.extend(page.items);
            if page.next_cursor.is_empty() {
                entries.reverse();
                return Ok(entries);
            }
            scan.cursor = page.next_cursor;
        }
    }

    /// Returns this cluster's backups from newest to oldest.
    pub(crate) async fn catalog(&self) -> Result<Vec<Stored<CatalogEntry>>, Refusal> {
        let mut entries = self.whole_catalog().await?;
        entries.retain(|it| it.value.cluster_id == self.context.cluster_id);
        Ok(entries)
    }

    /// Returns the transaction that starts a backup, and the backup's ID.
    pub(crate) async fn start(
        &self,
        requested_by: &str,
        full: bool,
    ) -> Result<(Transaction, String), Refusal> {
        let (settings, catalog) = futures::try_join!(self.settings(), self.whole_catalog())?;
        let cluster_id = self.context.cluster_id.clone();
        if settings.destination.is_none() {
            let message =
                "backups have no destination; set one with `antiphon backup configure --to DIR`";
            return Err(refusal(ErrorReason::WrongState, message));
        }
        let mut entries = catalog.iter().map(|it| &it.value);
        if let Some(running) = entries.find(|it| it.is_running() && it.cluster_id == cluster_id) {
            let message = format!("backup {} is still running", running.id());
            return Err(refusal(ErrorReason::WrongState, message));
        }
        let latest = catalog.first().map(|it| it.value.id());
        let entry = CatalogEntry {
            backup: Some(Backup {
                backup_id: model::next_id(self.now_ms(), latest.as_deref()),
                state: BackupState::Running.into(),
                started_wall_ms: self.now_ms(),
                requested_by: requested_by.to_owned(),
                encrypted: settings.encrypt,
                recovery_key_id: self.current_key_id().await?,
                ..Backup::default()
            }),
            cluster_id,
            full,
            ..CatalogEntry::default()
        };
        let mut writes = Transaction::default();
        writes.create(&entry);
        Ok((writes, entry.id()))
    }

    /// Writes a backup, records the result, and deletes what is no longer retained.
    async fn run(&self, mut entry: Stored<CatalogEntry>) -> Result<(), Refusal> {
        let (store, settings) = (&self.context.store, self.settings().await?);
        let result = match std::mem::replace(&mut entry.value.claimed, true) {
            true => Err(BackupError::Cluster(
                "a failover interrupted the backup".to_owned(),
            )),
            false => {
                let mut claim = Transaction::default();
                claim.update(&entry, &entry.value);
                let Some(revision) = store.commit(CONTROL_GROUP, claim).await? else {
                    return Ok(());
                };
                entry.revision = revision;
                self.write(&entry.value, &settings).await
            }
        };
        let (mut finished, mut writes) = (entry.value.clone(), Transaction::default());
        let backup = finished.backup.get_or_insert_default();
        backup.finished_wall_ms = self.now_ms();
        match result {
            Ok(parts) => {
                backup.error = model::missing_data_note(parts.iter().flat_map(|it| &it.part));
                backup.set_state(BackupState::Complete);
                finished.parts = parts;
            }
            Err(error) => {
                tracing::error!(backup = backup.backup_id, %error, "the backup failed");
                backup.set_state(BackupState::Failed);
                backup.error = describe(&error);
                let due_wall_ms = self.now_ms() + RETRY_MS;
                let next = store.get::<Schedule>(CONTROL_GROUP, SINGLETON).await?;
                if next.is_some_and(|next| next.value.due_wall_ms > due_wall_ms) {
                    writes.put(&Schedule { due_wall_ms });
                }
            }
        }
        writes.update(&entry, &finished);
        if store.commit(CONTROL_GROUP, writes).await?.is_some()
            && let Err(error) = self.prune(&finished.id(), &settings).await
        {
            tracing::warn!(%error, "cannot delete old backups; the next backup tries again");
        }
        Ok(())
    }

    async fn write(
        &self,
        entry: &CatalogEntry,
        settings: &BackupSettings,
    ) -> Result<Vec<LocatedPart>> {
        let (backup, catalog) = (entry.facts(), self.catalog().await?);
        let catalog = Vec::from_iter(catalog.iter().map(|it| &it.value));
        let is_reusable = |it: &&CatalogEntry| {
            let facts = it.facts();
            !entry.full
                && model::unresolved_damage(&catalog).is_empty()
                && (facts.encrypted, &facts.recovery_key_id)
                    == (backup.encrypted, &backup.recovery_key_id)
        };
        let mut complete = catalog.iter().copied().filter(|it| it.is_complete());
        let parent = complete.next().filter(is_reusable);
        let write = |group| self.write_group(group, &backup, settings, parent);
        let cells = self.cells();
        if cells.is_empty() {
            return Err(BackupError::Cluster(
                "the cluster has no running cell yet".to_owned(),
            ));
        }
        let mut parts = try_join_all(cells.into_iter().map(write)).await?;
        // The control state is captured last, so no cell is ahead of it, as in a running cluster.
        let control = write(CONTROL_GROUP).await?;
        parts.push(control.clone());
        let version = self.replicas.cluster_version();
        let manifest = Manifest {
            backup_id: backup.backup_id.clone(),
            cluster_id: entry.cluster_id.clone(),
            started_wall_ms: backup.started_wall_ms,
            finished_wall_ms: self.now_ms(),
            machine_version: version.0,
            oldest_software_version: first_release(version).unwrap_or_default().to_owned(),
            recovery_key_id: backup.recovery_key_id.clone(),
            encrypted: backup.encrypted,
            cluster_key: bytes::Bytes::new(),
            parts: parts.iter().filter_map(|it| it.part.clone()).collect(),
        };
        let place = (
            CONTROL_GROUP,
            &control.destination.clone().unwrap_or_default(),
        );
        self.run_job(control.node(), place, Job::Publish(manifest))
            .await?;
        Ok(parts)
    }

    async fn write_group(
        &self,
        group: u32,
        backup: &Backup,
        settings: &BackupSettings,
        parent: Option<&CatalogEntry>,
    ) -> Result<LocatedPart> {
        let destination = settings.destination_of(group).cloned().unwrap_or_default();
        if let Some(problem) =
            model::residency_problem(group, &self.replicas.residency(group), &destination)
        {
            return Err(BackupError::Cluster(problem));
        }
        let parent = parent.and_then(|parent| parent.part_in(group, &destination));
        let node = self
            .choose_writer(group, &destination, parent.map_or("", LocatedPart::node))
            .await?;
        let job = Job::Write(WritePart {
            backup_id: backup.backup_id.clone(),
            recovery_key_id: backup.recovery_key_id.clone(),
            encrypted: backup.encrypted,
            parent: parent.and_then(|it| it.part.clone()?.index),
        });
        let mut part = self.run_job(&node, (group, &destination), job).await?;
        part.summary
            .get_or_insert_default()
            .url
            .clone_from(&destination.url);
        Ok(LocatedPart {
            part: Some(part),
            destination: Some(destination),
        })
    }

    pub(crate) fn cells(&self) -> Vec<u32> {
        let mut groups = self.context.store.groups();
        groups.retain(|group| *group != CONTROL_GROUP);
        groups
    }

    /// Chooses the first candidate among those that have dropped the least of the group's archive.
    async fn choose_writer(
        &self,
        group: u32,
        destination: &Destination,
        previous: &str,
    ) -> Result<String> {
        let nodes = self.candidates(group, destination, previous)?;
        let mut best = (u64::MAX, &nodes[0]);
        for node in &nodes {
            if best.0 == 0 || nodes.len() == 1 {
                break;
            }
            let asked = self.run_job(node, (group, destination), Job::Inspect(Inspect {}));
            if let Ok(part) = asked.await
                && part.dropped_upto < best.0
            {
                best = (part.dropped_upto, node);
            }
        }
        Ok(best.1.clone())
    }

    fn choose_node(&self, group: u32, destination: &Destination, previous: &str) -> Result<String> {
        Ok(self.candidates(group, destination, previous)?.remove(0))
    }

    /// Returns the nodes that have a replica of the group and may use the destination, or fails if
    /// there are none. The `previous` one is first, because another node's archive files would have
    /// to be uploaded again.
    fn candidates(
        &self,
        group: u32,
        destination: &Destination,
        previous: &str,
    ) -> Result<Vec<String>> {
        let (members, mut nodes) = (self.replicas.members(group), self.context.cluster.nodes());
        let (only, name) = (destination.node.as_str(), group_name(group));
        nodes.retain(|node| {
            node.is_reachable && members.contains(&node.name) && [&*node.name, ""].contains(&only)
        });
        nodes.sort_by_key(|node| {
            let is_far = !destination.sites.contains(&node.site);
            (
                node.name != previous,
                is_far,
                node.name != self.context.node_name,
            )
        });
        let names = Vec::from_iter(nodes.into_iter().map(|node| node.name));
        Some(names).filter(|it| !it.is_empty()).ok_or_else(|| {
            BackupError::Cluster(match only {
                "" => format!("no replica of {name} is reachable"),
                _ => format!(
                    "the destination's node {only} is unreachable or has no replica of {name}"
                ),
            })
        })
    }

    /// Removes the backups that are no longer retained from the catalog, and then their files.
    async fn prune(&self, through: &str, settings: &BackupSettings) -> Result<()> {
        let (catalog, mut writes) = (self.whole_catalog().await?, Transaction::default());
        let mut own = Vec::from_iter(catalog.iter().map(|it| &it.value));
        own.retain(|it| it.cluster_id == self.context.cluster_id);
        let kept = model::retained(&own, settings);
        for expired in catalog
            .iter()
            .map(|it| it.value.id())
            .filter(|id| !kept.contains(id))
        {
            writes.delete::<CatalogEntry>(&expired);
        }
        if !writes.is_empty() {
            self.context.store.commit(CONTROL_GROUP, writes).await?;
        }
        own.retain(|it| kept.contains(&it.id()));
        // The manifests go first, so that no backup is listed without its parts.
        self.prune_group(CONTROL_GROUP, (through, &own), settings)
            .await?;
        let cells = self.cells().into_iter();
        let pruned = join_all(cells.map(|cell| self.prune_group(cell, (through, &own), settings)));
        pruned.await.into_iter().collect()
    }

    async fn prune_group(
        &self,
        group: u32,
        (through, kept): (&str, &[&CatalogEntry]),
        settings: &BackupSettings,
    ) -> Result<()> {
        let destination = settings.destination_of(group).cloned().unwrap_or_default();
        // Two URLs can name one directory, so parts that were written elsewhere also count.
        let retained = kept.iter().filter_map(|entry| {
            Some(entry.reference(entry.parts.iter().find(|it| it.group() == group)?))
        });
        let job = Job::Prune(Prune {
            through_backup_id: through.to_owned(),
            retained: retained.collect(),
        });
        let node = self.choose_node(group, &destination, "")?;
        self.run_job(&node, (group, &destination), job)
            .await
            .map(drop)
    }

    /// Reads a backup back, and returns its entry with the result.
    async fn verify(&self, mut entry: CatalogEntry) -> Result<CatalogEntry, Refusal> {
        let reads = entry.parts.iter().map(async |located| {
            let (group, destination) = (
                located.group(),
                located.destination.clone().unwrap_or_default(),
            );
            let node = self.choose_node(group, &destination, located.node())?;
            self.run_job(
                &node,
                (group, &destination),
                Job::Verify(entry.reference(located)),
            )
            .await
        });
        let result = try_join_all(reads).await;
        let backup = entry.backup.get_or_insert_default();
        backup.verified_wall_ms = self.now_ms();
        backup.set_verification(VerificationState::Passed);
        backup.error = model::missing_data_note(entry.parts.iter().flat_map(|it| &it.part));
        entry.suspect_through.clear();
        if let Err(error) = result {
            backup.set_verification(VerificationState::Failed);
            backup.error = describe(&error);
            let catalog = self.catalog().await?;
            entry.suspect_through = catalog.first().map(|it| it.value.id()).unwrap_or_default();
        }
        Ok(entry)
    }
}
