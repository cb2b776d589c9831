//! Fakes of the links through which services read the history and store assets.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use kit::{
    Address, AssetKind, Dimension, History, HistoryRows, KeptFiles, MeasureQuery, MeasureRow,
    QueueDemand, RegionWaits, StatusPeriod, hex,
};
use parking_lot::Mutex;
use ports::requests::errors::{internal, not_found};
use proto_api::v1::{Attachment, Principal, Refusal};

type Rows<T> = Result<HistoryRows<T>, Refusal>;

/// A history that returns the test's rows for any period.
#[derive(Default)]
pub struct MemoryHistory {
    /// The demand of all queues.
    pub demand: Mutex<HistoryRows<QueueDemand>>,
    /// The waits of all regions.
    pub waits: Mutex<HistoryRows<RegionWaits>>,
    /// The status periods, which are returned for any agent.
    pub statuses: Mutex<HistoryRows<StatusPeriod>>,
    /// Each row of measures, with the grouping that returns it.
    pub rows: Mutex<Vec<(Vec<Dimension>, MeasureRow)>>,
    /// The sites that are missing from the measures.
    pub missing_sites: Mutex<Vec<String>>,
    /// If set, a query for measures never returns.
    pub is_silent: AtomicBool,
    /// The queries for measures that were answered.
    pub asked: Mutex<Vec<MeasureQuery>>,
}

impl MemoryHistory {
    fn grouped(&self, group_by: &[Dimension]) -> HistoryRows<MeasureRow> {
        let all = self.rows.lock().clone();
        let grouped = all.into_iter().filter(|(dimensions, _)| dimensions == group_by);
        HistoryRows { rows: grouped.map(|(_, row)| row).collect(), ..HistoryRows::default() }
    }
}

#[async_trait::async_trait]
impl History for MemoryHistory {
    async fn demand(&self, queue: &str, _: Range<u64>) -> Rows<QueueDemand> {
        let mut found = self.demand.lock().clone();
        found.rows.retain(|row| row.queue == queue);
        Ok(found)
    }

    async fn waits(&self, _: Range<u64>) -> Rows<RegionWaits> {
        Ok(self.waits.lock().clone())
    }

    async fn measures(&self, query: &MeasureQuery) -> Rows<MeasureRow> {
        if self.is_silent.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
        self.asked.lock().push(query.clone());
        let missing_sites = self.missing_sites.lock().clone();
        Ok(HistoryRows { missing_sites, ..self.grouped(&query.group_by) })
    }

    async fn overdue(&self, group_by: &[Dimension]) -> Rows<MeasureRow> {
        Ok(self.grouped(group_by))
    }

    async fn statuses(&self, _: Option<&str>, _: Range<u64>) -> Rows<StatusPeriod> {
        Ok(self.statuses.lock().clone())
    }
}

/// A store of assets, such as images and sounds.
#[derive(Default)]
pub struct MemoryAssets {
    /// The contents, by their SHA-256 hash.
    pub stored: Mutex<BTreeMap<String, Bytes>>,
    /// If set, reading an asset never returns.
    pub is_stuck: AtomicBool,
}

#[async_trait::async_trait]
impl KeptFiles for MemoryAssets {
    async fn keep(&self, _: &Address, _: &str, _: &str) -> Result<Attachment, Refusal> {
        Err(internal("the fake stores only assets"))
    }

    async fn check_access(&self, _: &Principal, _: &Address, _: &str) -> Result<(), Refusal> {
        Err(internal("the fake stores only assets"))
    }

    async fn release(&self, _: &Address, _: &str, _: &str) -> Result<(), Refusal> {
        Err(internal("the fake stores only assets"))
    }

    async fn put_asset(&self, _: AssetKind, bytes: Bytes) -> Result<Attachment, Refusal> {
        let id = hex(ring::digest::digest(&ring::digest::SHA256, &bytes).as_ref());
        self.stored.lock().insert(id, bytes);
        Ok(Attachment::default())
    }

    async fn get_asset(&self, _: AssetKind, id: &str) -> Result<(Attachment, Bytes), Refusal> {
        if self.is_stuck.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
        let bytes = self.stored.lock().get(id).cloned();
        Ok((Attachment::default(), bytes.ok_or_else(|| not_found("file", id))?))
    }

    async fn delete_asset(&self, _: AssetKind, id: &str) -> Result<(), Refusal> {
        self.stored.lock().remove(id);
        Ok(())
    }
}
