//! Remembers which records were deleted, and forgets that after [`KEPT_MS`].
//!
//! Invariant: the transaction that drops deletions also records the last revision among them. A
//! cursor therefore expires exactly if it lacks one of them, whatever the clocks show.

use std::marker::PhantomData;

use proto_api::v1::Refusal;

use crate::integration::{Deletion, Horizon, Mirrored};
use crate::{DAY_MS, Entity, Job, Next, Scan, ServiceContext, Store, Stored, Transaction};

/// For how long a deletion is kept, and so for how long a client can pause.
pub const KEPT_MS: u64 = 90 * DAY_MS;
/// The number of deletions that one transaction drops.
const DROPPED_PER_COMMIT: u32 = 1_000;

/// Makes `writes` delete a record, and leave its deletion for the list of changes.
///
/// # Errors
/// Returns a failure to reach the cell.
pub async fn delete<M: Mirrored>(
    context: &ServiceContext,
    cell: u32,
    id: &str,
    writes: &mut Transaction,
) -> Result<(), Refusal> {
    writes.delete::<M>(id);
    list_as_deleted::<M>(context, cell, id, writes).await
}

/// Like [`delete`], for a record that a job deletes, or that remains without
/// [`REVISION_INDEX`](crate::REVISION_INDEX).
///
/// # Errors
/// Returns a failure to reach the cell.
pub async fn list_as_deleted<M: Mirrored>(
    context: &ServiceContext,
    cell: u32,
    id: &str,
    writes: &mut Transaction,
) -> Result<(), Refusal> {
    let wall_ms = context.now_ms();
    let first = <M::Horizon as Horizon>::new(0, wall_ms + KEPT_MS);
    let horizon_id = first.id();
    if context.store.get::<M::Horizon>(cell, &horizon_id).await?.is_none() {
        // There is no precondition, so that a cell's first deletions do not conflict.
        writes.overwrite(&first);
    }
    writes.put(&<M::Deletion as Deletion>::new(id.to_owned(), wall_ms));
    Ok(())
}

/// Returns the revision of the latest deletion that a cell has dropped, or 0.
pub(crate) async fn dropped_revision<M: Mirrored>(
    store: &Store,
    cell: u32,
) -> Result<u64, Refusal> {
    let id = <M::Horizon as Default>::default().id();
    let horizon = store.get::<M::Horizon>(cell, &id).await?;
    Ok(horizon.map_or(0, |horizon| horizon.value.dropped_revision()))
}

/// The job of a kind's [`Horizon`].
pub struct Pruner<M> {
    context: ServiceContext,
    kind: PhantomData<fn() -> M>,
}

impl<M> Pruner<M> {
    /// Creates the job, which a service adds to its registry.
    pub fn new(context: &ServiceContext) -> Self {
        Self { context: context.clone(), kind: PhantomData }
    }
}

#[dyn_async::dyn_async]
impl<M: Mirrored> Job for Pruner<M> {
    type Record = M::Horizon;

    fn deletes(_due: &M::Horizon) -> bool {
        true
    }

    async fn run(
        &self,
        cell: u32,
        due: &Stored<M::Horizon>,
        writes: &mut Transaction,
    ) -> Result<Next<M::Horizon>, Refusal> {
        let now_ms = self.context.now_ms();
        let all = Scan::written_from(<M::Deletion as Entity>::KIND, 0, "");
        let scan = Scan { limit: DROPPED_PER_COMMIT, ..all };
        let oldest = self.context.store.scan::<M::Deletion>(cell, scan).await?;

        let mut due_wall_ms = if oldest.next_cursor.is_empty() { now_ms + KEPT_MS } else { now_ms };
        let mut revision = due.value.dropped_revision();
        for found in oldest.items {
            let kept_until_ms = found.value.deleted_wall_ms() + KEPT_MS;
            if now_ms < kept_until_ms {
                due_wall_ms = kept_until_ms.max(now_ms + DAY_MS);
                break;
            }
            revision = found.revision;
            writes.delete::<M::Deletion>(&found.value.id());
        }
        Ok(Next::Again(<M::Horizon as Horizon>::new(revision, due_wall_ms)))
    }
}
