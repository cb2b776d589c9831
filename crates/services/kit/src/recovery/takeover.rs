//! Lets a restored or recovered cluster take over the external storage of its original.
//!
//! Each bucket or backup destination has a record in the control group that names its owner. A copy of
//! a cluster leaves them alone until it is set up to use one of them.

use proto_api::v1::Refusal;

use crate::{CONTROL_GROUP, Entity, Order, Scan, ServiceContext, Transaction};

impl ServiceContext {
    /// If another cluster owns the record `id`, takes over all of that cluster's records of this kind.
    /// `owner` returns the field with the owner's cluster ID.
    ///
    /// # Errors
    /// Returns a failure to reach the control group.
    pub async fn take_over<E: Entity>(
        &self,
        id: &str,
        owner: fn(&mut E) -> &mut String,
    ) -> Result<(), Refusal> {
        let known = self.store.local_control().get::<E>(id)?;
        let former = known.map(|mut known| owner(&mut known.value).clone());
        let Some(former) = former.filter(|former| *former != self.cluster_id) else {
            return Ok(());
        };
        let scan = Scan::prefix(E::KIND, Order::Id, "");
        let mut writes = Transaction::default();
        for stored in self.store.scan_all::<E>(CONTROL_GROUP, scan).await? {
            let mut value = stored.value.clone();
            if *owner(&mut value) == former {
                owner(&mut value).clone_from(&self.cluster_id);
                writes.update(&stored, &value);
            }
        }
        writes.use_reserve();
        // After a conflict, another node has done the same, or the next use tries again.
        self.store.commit(CONTROL_GROUP, writes).await.map(drop)
    }
}
