//! Keeps failed deliveries from taking the room that customers' work needs.
//!
//! Deliveries may use half of the room that all other data leaves in a group. Beyond that, the oldest
//! failed ones are dropped. The other half also protects the files and the other cells on the disk.
//!
//! Invariant: no loss is silent. The oldest remaining failure counts the dropped ones, so the report
//! lasts until a person replays or discards it.

use std::time::Duration;

use kit::{Entity as _, ServiceContext, Snapshot, Stored, Transaction};
use ports::requests::disk_room::anonymous_quota_bytes;
use proto_api::v1::Refusal;

use crate::webhooks::metrics::Metrics;
use crate::webhooks::model::State;
use crate::webhooks::stored::{Delivery, Endpoint};

const INTERVAL: Duration = Duration::from_secs(5);
/// The failed deliveries that a webhook keeps in a group, however full that is. Dropping so few would
/// free next to nothing.
const KEPT_MIN: usize = 1_000;
/// Maximum number of deliveries that one transaction drops.
const BATCH_MAX: usize = 250;

/// Makes room in the groups that this node leads. Never returns.
pub(crate) async fn run(context: ServiceContext, metrics: Metrics) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let endpoints = context.store.local_control().all::<Endpoint>().unwrap_or_default();
        for (group, _) in context.store.led_groups() {
            for endpoint in &endpoints {
                let made = make_room(&context, &metrics, group, &endpoint.value.id).await;
                context.tolerate("drop the oldest failed deliveries", made);
            }
        }
    }
}

/// Returns true if a group's deliveries use more bytes than remain until a customer is refused.
fn is_short(context: &ServiceContext, group: u32) -> bool {
    let store = &context.store;
    let Some(records) = store.replica(group).map(|replica| replica.records()) else {
        return false;
    };
    let anonymous_bytes = anonymous_quota_bytes(&store.local_control().0, group);
    let limit_bytes = store.quota_bytes(group).min(anonymous_bytes);
    records.usage_of(Delivery::KIND).bytes > limit_bytes.saturating_sub(records.usage().bytes)
}

async fn make_room(
    context: &ServiceContext,
    metrics: &Metrics,
    group: u32,
    endpoint_id: &str,
) -> Result<(), Refusal> {
    while is_short(context, group) {
        let id = endpoint_id.to_owned();
        let plan = move |records: &Snapshot| drop_oldest(records, &id);
        let Some((writes, count)) = context.store.read_local(group, plan).await? else {
            break;
        };
        if context.store.commit(group, writes).await?.is_none() {
            break;
        }
        metrics.dropped.inc_by(count as u64);
        tracing::error!(group, endpoint_id, count, "dropped failed deliveries for lack of room");
    }
    Ok(())
}

/// Returns the writes that drop some of an endpoint's oldest failed deliveries, and their number.
fn drop_oldest(
    records: &Snapshot,
    endpoint_id: &str,
) -> Result<Option<(Transaction, usize)>, Refusal> {
    let index_key = State::Failed.index_key(endpoint_id);
    let oldest = records.0.find(Delivery::KIND, &index_key).take(BATCH_MAX + KEPT_MIN);
    let oldest = Vec::from_iter(oldest);
    let count = oldest.len().saturating_sub(KEPT_MIN);
    if count == 0 {
        return Ok(None);
    }

    let mut writes = Transaction::default();
    let remaining = Stored::<Delivery>::decode(&oldest[count])?;
    let mut counting = remaining.value.clone();
    for record in &oldest[..count] {
        let dropped = Stored::<Delivery>::decode(record)?;
        counting.dropped_before += 1 + dropped.value.dropped_before;
        writes.require_unchanged(&dropped).delete::<Delivery>(&dropped.value.id());
    }
    writes.update(&remaining, &counting).use_reserve();
    Ok(Some((writes, count)))
}
