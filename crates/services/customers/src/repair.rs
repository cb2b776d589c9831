//! Completes the changes of profiles that a restore or a recovery has kept only in one cell.
//!
//! A change takes effect on one profile, so that profile decides. The pointers of its identities and
//! the profiles that it has merged can be in cells that were captured before the change.

use std::sync::Arc;

use kit::recovery::erasures::RestoredErasures;
use kit::{CONTROL_GROUP, Entity as _, Job, Next, Order, Scan, Snapshot, Stored, Transaction};
use proto_api::v1::Refusal;

use crate::Customers;
use crate::model::cell_of;
use crate::stored::{Member, Profile, ProfileRepair};

kit::entity!(|repair| ProfileRepair {
    kind: "customer_repair",
    reserved: true,
    id: Self::KIND.to_owned(),
    due_at_ms: 1,
});

/// Starts the repair of a cell's profiles, or in the control group the repeat of the latest erasures.
pub(crate) fn schedule(
    group: u32,
    records: &Snapshot,
    writes: &mut Transaction,
) -> Result<(), Refusal> {
    if group == CONTROL_GROUP {
        let id = format!("era/{}", records.0.era().number());
        writes.overwrite(&RestoredErasures { id, tombstones: Vec::new() });
        return Ok(());
    }
    let unfinished = writes.latest::<ProfileRepair>(records, ProfileRepair::KIND)?;
    let earlier_ms = unfinished.map_or(u64::MAX, |earlier| earlier.since_wall_ms);
    let since_wall_ms = records.cells_differ_since_ms().min(earlier_ms);
    writes.overwrite(&ProfileRepair { since_wall_ms });
    Ok(())
}

/// The job of [`ProfileRepair`]. After a failure, it starts again with the first profile.
pub(crate) struct RepairJob(pub(crate) Arc<Customers>);

#[dyn_async::dyn_async]
impl Job for RepairJob {
    type Record = ProfileRepair;

    async fn run(
        &self,
        cell: u32,
        due: &Stored<ProfileRepair>,
        _writes: &mut Transaction,
    ) -> Result<Next<ProfileRepair>, Refusal> {
        let store = &self.0.context.store;
        let mut pages = store.pages(cell, Scan::prefix(Profile::KIND, Order::Id, ""));
        while let Some(page) = pages.next_page::<Profile>().await? {
            for found in page {
                if found.value.updated_wall_ms >= due.value.since_wall_ms {
                    self.0.complete_merges(&found.value).await?;
                    self.0.repeat_pointer_update(cell, &found.value).await?;
                }
            }
        }
        Ok(Next::Done)
    }
}

impl Customers {
    /// Makes the profiles that `profile` has merged point to it, unless they have changed since.
    async fn complete_merges(&self, profile: &Profile) -> Result<(), Refusal> {
        for merged in &profile.merged {
            if let Some(other) = self.resolve(&merged.id).await?
                && other.value.id == merged.id
                && other.value.updated_wall_ms <= merged.wall_ms
            {
                self.commit(cell_of(&merged.id)?, self.lock(&other, &profile.id)?).await?;
            }
        }
        Ok(())
    }

    /// Has the pointers of a profile updated, if one of them belongs in another cell.
    async fn repeat_pointer_update(&self, cell: u32, profile: &Profile) -> Result<(), Refusal> {
        let is_local = |member: &Member| self.home_cell(&member.identity()).ok() == Some(cell);
        if profile.members.iter().all(is_local) {
            return Ok(());
        }
        let mut writes = Transaction::default();
        writes.put(&self.pointer_update(&profile.id, profile.members.clone()));
        self.commit(cell, writes).await
    }
}
