//! How much a cell's records may grow before the disks of its replicas are full.
//!
//! Each node stores one record per replica in the control group. Every node derives a cell's quota
//! from those, so the quota follows the disks without any configuration.

use prost::Message as _;
use records::{Order, Query, Records, Scan};

/// The kind of a [`DiskRoom`]. Its ID is `CELL/NODE`.
pub const DISK_ROOM: &str = "disk_room";
/// The capacity of a cell whose replicas have not reported yet.
const UNKNOWN_CAPACITY_BYTES: u64 = 1 << 40;
/// The largest step of the headroom above a quota.
const STEP_BYTES_MAX: u64 = 1 << 30;
/// The number of steps of headroom above a quota.
pub const HEADROOM_STEPS: u64 = 3;

/// What one node's disk can hold of one cell.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DiskRoom {
    /// The cell's number.
    #[prost(uint32, tag = "1")]
    pub cell: u32,
    /// The node's name.
    #[prost(string, tag = "2")]
    pub node: String,
    /// The size to which the records can grow, as they count against the quota.
    #[prost(uint64, tag = "3")]
    pub capacity_bytes: u64,
    /// The largest size that the records have had. The table reuses the space of deleted ones.
    #[prost(uint64, tag = "4")]
    pub peak_bytes: u64,
    /// When the node reported this, in Unix milliseconds.
    #[prost(uint64, tag = "5")]
    pub wall_ms: u64,
    /// The least part of the quota that is not for anonymous visitors.
    #[prost(uint64, tag = "6")]
    pub staff_bytes: u64,
}

impl DiskRoom {
    /// Returns the capacity without the headroom.
    fn quota_bytes(&self) -> u64 {
        let step_bytes = (self.capacity_bytes / (8 + HEADROOM_STEPS)).min(STEP_BYTES_MAX);
        self.capacity_bytes - HEADROOM_STEPS * step_bytes
    }
}

/// Returns the size of one step of the headroom above a quota: an eighth, and at most 1 GiB.
pub fn headroom_step_bytes(quota_bytes: u64) -> u64 {
    (quota_bytes / 8).min(STEP_BYTES_MAX)
}

/// Returns the quota at which a cell, with all of its headroom, fits on a majority of its replicas.
/// `control` are the records of the control group.
pub fn disk_quota_bytes(control: &Records, cell: u32) -> u64 {
    limit_on_majority(control, cell, DiskRoom::quota_bytes)
}

/// Returns the size of a cell's records from which anonymous visitors are refused. It is at least
/// one step below [`disk_quota_bytes`], so that staff can still add data.
pub fn anonymous_quota_bytes(control: &Records, cell: u32) -> u64 {
    limit_on_majority(control, cell, |room| {
        let quota_bytes = room.quota_bytes();
        quota_bytes.saturating_sub(headroom_step_bytes(quota_bytes).max(room.staff_bytes))
    })
}

/// Returns the highest `limit` that a majority of a cell's replicas reach.
fn limit_on_majority(control: &Records, cell: u32, limit: fn(&DiskRoom) -> u64) -> u64 {
    let scan = Scan::prefix(DISK_ROOM, Order::Id, &format!("{cell}/"));
    let stored = control.query(&Query::Scan(scan)).records;
    let rooms = stored.iter().filter_map(|record| DiskRoom::decode(&*record.value).ok());
    let mut limits = Vec::from_iter(rooms.map(|room| limit(&room)));
    limits.sort_unstable();
    let median = limits.get(limits.len().saturating_sub(1) / 2);
    let unknown = DiskRoom { capacity_bytes: UNKNOWN_CAPACITY_BYTES, ..DiskRoom::default() };
    median.copied().unwrap_or_else(|| limit(&unknown))
}

#[cfg(test)]
mod tests {
    use records::{Key, Record, Time, Txn};

    use super::*;

    fn quota_of(capacities: &[u64]) -> u64 {
        let record = |(node, capacity_bytes): (usize, &u64)| {
            let room = DiskRoom { capacity_bytes: *capacity_bytes, ..DiskRoom::default() };
            Record::new(Key::new(DISK_ROOM, &format!("1/n{node}")), room.encode_to_vec())
        };
        let puts = capacities.iter().enumerate().map(record).collect();
        let mut control = Records::default();
        control
            .apply(&Txn { puts, quota_bytes: u64::MAX, ..Txn::default() }, Time::default())
            .unwrap();
        disk_quota_bytes(&control, 1)
    }

    #[test]
    fn quota_and_headroom_fit_on_a_majority_of_the_disks() {
        assert_eq!(quota_of(&[0, 11_000, 22_000]), 8_000);
        assert_eq!(quota_of(&[0, 0, 22_000]), 0);
        assert_eq!(quota_of(&[11_000, 22_000]), 8_000);
        assert_eq!(quota_of(&[100 << 30]), 97 << 30);
    }
}
