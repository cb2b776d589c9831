//! Compares this node's files with the records. It deletes the files that have no record, and
//! restores the other copy of the rest if that was lost. A node without files does nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use proto_api::v1::{ErrorReason, Refusal};
use service_kit::{Entity, Order, Scan, Stored, Transaction};
use tokio::time::sleep;

use crate::Attachments;
use crate::copies::{allows, sites_required, unavailable};
use crate::model::parse_blob;
use crate::stored::peer_request::Operation;
use crate::stored::{Blobs, File};

const FIRST_DELAY: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_secs(10 * 60);

/// The copies that are known to be lost, as pairs of a node and a blob.
type Lost = BTreeSet<(String, String)>;

pub(crate) fn spawn(service: &Arc<Attachments>) {
    let (weak, stop) = (Arc::downgrade(service), service.context.stop.clone());
    let sweeping = async move {
        sleep(FIRST_DELAY).await;
        while let Some(service) = weak.upgrade() {
            if let Err(error) = service.sweep().await {
                tracing::warn!(%error, "cannot sweep the attachments");
            }
            drop(service);
            sleep(INTERVAL).await;
        }
    };
    let task = async move { stop.run_until_cancelled(sweeping).await };
    let edge = &service.context.env.edge;
    edge.spawn("attachment sweep", task).detach();
}

impl Attachments {
    pub(crate) async fn sweep(&self) -> io::Result<()> {
        self.local.remove_unfinished().await?;
        let mut cells = BTreeMap::<u32, BTreeSet<String>>::new();
        for blob in self.local.blobs().await? {
            if let Some((cell, _)) = parse_blob(&blob) {
                cells.entry(cell).or_default().insert(blob);
            }
        }
        for (cell, mut unneeded) in cells {
            match self.sweep_cell(cell, &mut unneeded).await {
                Ok(()) => {}
                // The cell was abandoned with all of its records.
                Err(refused) if refused.reason() == ErrorReason::ConversationLost => {}
                Err(Refusal { message, .. }) => {
                    tracing::warn!(cell, error = message, "cannot sweep a cell's attachments");
                    continue;
                }
            }
            for blob in unneeded {
                self.local.remove(&blob).await?;
            }
        }
        Ok(())
    }

    /// Removes from `unneeded` the files that this node must keep, and repairs those.
    async fn sweep_cell(&self, cell: u32, unneeded: &mut BTreeSet<String>) -> Result<(), Refusal> {
        let (own, site) = (&self.context.node_name, &self.context.site);
        let mut scan = Scan::prefix(File::KIND, Order::Id, "");
        loop {
            let page = self.context.store.scan::<File>(cell, scan.clone()).await?;
            let mut held = Vec::new();
            for file in page.items {
                let residency = self.residency(&file.value.account)?;
                let is_allowed = residency.is_none_or(|residency| allows(&residency, site));
                // A copy outside the residency stays until a repair has replaced it.
                let is_needed = is_allowed || file.value.holders.contains(own);
                if is_needed && unneeded.remove(&file.value.blob) && file.value.is_complete {
                    held.push(file);
                }
            }
            let lost = self.lost_copies(&held).await;
            let mut failures = Vec::new();
            for file in &held {
                failures.extend(self.repair(cell, file, &lost).await.err());
            }
            if let Some(Refusal { message, .. }) = failures.first() {
                let files = failures.len();
                tracing::warn!(files, error = message, "cannot restore attachment copies");
            }
            if page.next_cursor.is_empty() {
                return Ok(());
            }
            scan.cursor = page.next_cursor;
        }
    }

    /// Asks the other holders which files they lack, for example after a disk was replaced.
    async fn lost_copies(&self, files: &[Stored<File>]) -> Lost {
        let mut lost = Lost::new();
        for node in self.context.cluster.nodes() {
            let theirs = (files.iter()).filter(|file| file.value.holders.contains(&node.name));
            let names = Vec::from_iter(theirs.map(|file| file.value.blob.clone()));
            if names.is_empty() || !node.is_reachable {
                continue;
            }
            let asked = self.call(&node.name, Operation::Missing(Blobs { names }));
            let missing = Blobs::decode(asked.await.unwrap_or_default()).unwrap_or_default();
            lost.extend((missing.names.into_iter()).map(|blob| (node.name.clone(), blob)));
        }
        lost
    }

    /// Replaces the holders that have left the cluster or the residency, or have lost the file.
    async fn repair(&self, cell: u32, found: &Stored<File>, lost: &Lost) -> Result<(), Refusal> {
        let mut file = found.value.clone();
        // The residency of a removed account is unknown, so its files stay where they are.
        let Some(residency) = self.residency(&file.account)? else {
            return Ok(());
        };
        let mut kept = self.nodes_within(&residency);
        let required = sites_required(&kept);
        kept.retain(|node| {
            let copy = (node.name.clone(), file.blob.clone());
            file.holders.contains(&node.name) && !lost.contains(&copy)
        });
        if !kept.is_empty() && sites_required(&kept) == required {
            if kept.len() == file.holders.len() {
                return Ok(());
            }
            file.holders = kept.into_iter().map(|node| node.name).collect();
        } else {
            let bytes = self.local.read(&file.blob, &file.sha256).await;
            let bytes = bytes.map_err(|error| unavailable(&error.to_string()))?;
            file.holders = self
                .replicate(&file, &residency, (&bytes, false), &kept)
                .await?;
        }
        // Only a restore puts a bucket's file on a disk. The object remains until the file is deleted.
        file.was_in_bucket |= std::mem::take(&mut file.in_bucket);
        let mut writes = Transaction::default();
        writes.update(found, &file).use_reserve();
        self.context.store.commit(cell, writes).await.map(drop)
    }
}
