//! What a restore leaves for the services: the switch that keeps the cluster from acting on the
//! outside world, and the era.

use records::{Era, Key, Txn};

use crate::{Entity as _, MINUTE_MS, Snapshot, Store, Transaction};

/// How long a change can take to reach the other cells, including the clocks' difference.
const SPREAD_MS: u64 = 5 * MINUTE_MS;

/// While this record exists in the control group, channels are not polled or probed, and
/// [outbound jobs](crate::Job::IS_OUTBOUND) do not run.
#[derive(Clone, PartialEq, prost::Message)]
pub struct OutboundPause {
    /// The backup that the cluster was restored from.
    #[prost(string, tag = "1")]
    pub backup_id: String,
    /// The origins of the cluster that made the backup. This one may be a test copy beside it, so it
    /// points no link and no client at them.
    #[prost(string, repeated, tag = "2")]
    pub original_addresses: Vec<String>,
}

impl OutboundPause {
    /// The ID of the only record.
    pub const ID: &str = "restore";

    /// Returns a transaction that writes this record, whatever the quota.
    pub fn to_txn(&self) -> Txn {
        let mut writes = Transaction::default();
        writes.put(self);
        Txn { quota_bytes: u64::MAX, ..writes.txn }
    }
}

crate::entity!(|pause| OutboundPause { kind: "outbound_pause", id: Self::ID.to_owned() });

impl Snapshot {
    /// Returns the time since which the cells can disagree after the latest restore or recovery, in
    /// Unix milliseconds. Each has a different part of the later changes, so one can have a job marked
    /// as done although another lacks its result. The job's service must then repeat it.
    pub fn cells_differ_since_ms(&self) -> u64 {
        self.0.restored_until_ms().saturating_sub(SPREAD_MS)
    }
}

impl Store {
    /// Returns the cluster's era. Every counter whose values clients see must advance with it.
    pub fn era(&self) -> Era {
        self.local_control().0.era()
    }

    /// Returns true if the local replica of the control group has an [`OutboundPause`].
    pub fn is_outbound_paused(&self) -> bool {
        let key = Key::new(OutboundPause::KIND, OutboundPause::ID);
        self.local_control().0.get(&key).is_some()
    }
}
