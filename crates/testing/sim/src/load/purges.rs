//! Purges, and the old records that make the transfers after them long. Both run inside a node.
//!
//! A purge empties the logs, so a replica that misses it, or is added later, must fetch the whole table.

use std::time::Duration;

use admin::retention::v1::StartPurgeRequest;
use bytes::Bytes;
use kit::{Entity, Purges, ServiceContext, Transaction};
use proto_api::v1::Refusal;
use tokio::time::sleep;

use crate::cluster::FIRST_CELL;

/// The size of an old record.
const RECORD_BYTES: usize = 120 << 10;
/// The number of old records. Their 12 MiB are about 48 chunks of a transfer.
const RECORDS: usize = 104;
const RECORDS_PER_TRANSACTION: usize = 4;
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A large record that never changes. The checker compares it with every replica's copy.
#[derive(Clone, PartialEq, prost::Message)]
struct OldRecord {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(bytes = "bytes", tag = "2")]
    content: Bytes,
}

impl Entity for OldRecord {
    const KIND: &'static str = "old_record";

    fn id(&self) -> String {
        self.id.clone()
    }
}

kit::record_kind!(OldRecord);

/// Fills the first cell with old records, and then starts a purge.
pub async fn store_old_records(context: ServiceContext) {
    for first in (0..RECORDS).step_by(RECORDS_PER_TRANSACTION) {
        let mut writes = Transaction::default();
        for number in first..first + RECORDS_PER_TRANSACTION {
            let mut content = vec![0; RECORD_BYTES];
            context.env.random.fill(&mut content);
            writes.put(&OldRecord { id: number.to_string(), content: content.into() });
        }
        while let Err(refused) = context.store.commit(FIRST_CELL, writes.clone()).await {
            pause_after(&refused).await;
        }
    }
    start(context).await;
}

/// Starts a purge, as after an erasure. It tries until it succeeds or the node stops.
pub async fn start(context: ServiceContext) {
    while let Err(refused) = context.store.request_purge(context.now_ms()).await {
        pause_after(&refused).await;
    }
    let request = StartPurgeRequest { request_id: context.env.random.uuid() };
    while let Err(refused) = context.api.call_as_system(&request).await {
        pause_after(&refused).await;
    }
}

async fn pause_after(refused: &Refusal) {
    tracing::info!(reason = refused.message, "a step before a purge was refused");
    sleep(RETRY_DELAY).await;
}

/// Returns the numbers of started and completed purges that a node knows.
///
/// # Panics
/// Panics if their record is malformed.
pub fn known_to(context: &ServiceContext) -> Purges {
    let stored = context.store.local_control().get::<Purges>(Purges::ID);
    stored.expect("the record should decode").map(|stored| stored.value).unwrap_or_default()
}
