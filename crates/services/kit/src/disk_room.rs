//! Reports how much of each cell this node's disk can hold. See [`ports::requests::disk_room`].

use std::time::Duration;

use platform::DiskSpace;
use ports::TABLE_SPACE_PERCENT;
use ports::requests::CONTROL_GROUP;
use ports::requests::disk_room::{DISK_ROOM, DiskRoom};
use proto_api::v1::Refusal;

use crate::{DAY_MS, Entity as _, ServiceContext, Transaction};

/// How often the node looks at its disk.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long the report of a node that has left counts.
const LIFETIME_MS: u64 = DAY_MS;
/// The largest change of a capacity that is not reported. It must be well below a step of the
/// headroom, or the quota would fall by several steps at once.
const UNREPORTED_BYTES_MAX: u64 = 128 << 20;
/// The topic of the problem of a disk that is nearly full.
const TOPIC: &str = "disk";

crate::entity!(|room| DiskRoom {
    kind: DISK_ROOM,
    id: format!("{}/{}", room.cell, room.node),
    expires_at_ms: room.wall_ms + LIFETIME_MS,
});

/// Returns the free space that is left to the log, so that a cell can still serve and delete.
fn reserved_bytes(space: DiskSpace) -> u64 {
    (space.total_bytes / 20).min(1 << 30)
}

/// Returns the free space that records may take.
pub fn spare_disk_bytes(space: DiskSpace) -> u64 {
    space.free_bytes.saturating_sub(reserved_bytes(space))
}

/// Returns the disk space of a table whose records count as `quota_bytes`.
pub fn table_disk_bytes(quota_bytes: u64) -> u64 {
    quota_bytes.saturating_mul(TABLE_SPACE_PERCENT) / 100
}

/// Returns the least space that staff can still fill once anonymous visitors are refused. On a disk
/// of ordinary size, it exceeds what the log and the snapshots take and release again.
fn staff_bytes(space: DiskSpace) -> u64 {
    (space.total_bytes / 50).min(1 << 30)
}

fn problem(space: DiskSpace) -> Option<String> {
    let free_mib = space.free_bytes >> 20;
    (space.free_bytes < (space.total_bytes / 10).min(5 << 30)).then(|| {
        format!(
            "the disk has only {free_mib} MiB free; when it is full, anonymous visitors are \
             refused first, and then all new data; enlarge the disk or shorten the retention"
        )
    })
}

/// Reports the room on this node's disk, from which the cells' quotas follow, until the node stops.
pub fn report_disk_room(context: &ServiceContext) {
    let task = context.stop.clone().run_until_cancelled_owned(run(context.clone()));
    context.env.edge.spawn("disk room", task).detach();
}

async fn run(context: ServiceContext) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Ok(space) = context.env.disk.space(&context.data_dir).await {
            context.problems.set(TOPIC, problem(space));
            // Without a control leader, the quotas stay as they are.
            context.tolerate("report the free disk space", report(&context, space).await);
        }
    }
}

async fn report(context: &ServiceContext, space: DiskSpace) -> Result<(), Refusal> {
    let store = &context.store;
    let used = |cell| Some((cell, store.replica(cell)?.records().usage().bytes));
    let cells = Vec::from_iter(store.cells().into_iter().filter_map(used));
    let spare_bytes = spare_disk_bytes(space);
    let share_of = |disk_bytes: u64| disk_bytes / cells.len() as u64 / TABLE_SPACE_PERCENT * 100;
    let control = store.local_control();
    let mut writes = Transaction::default();
    for (cell, used_bytes) in &cells {
        let mut room = DiskRoom {
            cell: *cell,
            node: context.node_name.clone(),
            wall_ms: context.now_ms(),
            staff_bytes: share_of(staff_bytes(space)),
            ..DiskRoom::default()
        };
        let last = control.get::<DiskRoom>(&room.id())?.map(|stored| stored.value);
        let last = last.unwrap_or_default();
        room.peak_bytes = last.peak_bytes.max(*used_bytes);
        room.capacity_bytes = room.peak_bytes + share_of(spare_bytes);
        let unreported_bytes = (last.capacity_bytes / 200).min(UNREPORTED_BYTES_MAX);
        let has_changed = room.capacity_bytes.abs_diff(last.capacity_bytes) > unreported_bytes;
        if has_changed || room.wall_ms.abs_diff(last.wall_ms) > LIFETIME_MS / 2 {
            writes.put(&room).use_reserve();
        }
    }
    if !writes.is_empty() {
        store.commit(CONTROL_GROUP, writes).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ports::requests::disk_room::anonymous_quota_bytes;

    use super::*;
    use crate::testing;

    const GIB: u64 = 1 << 30;

    #[tokio::test(start_paused = true)]
    async fn quota_follows_the_free_space() {
        let (context, _) =
            testing::context(platform::memory::env(1), platform::config::Config::default());
        let quota_gib = async |free_gib| {
            let space = DiskSpace { free_bytes: free_gib * GIB + 1_000, total_bytes: 500 * GIB };
            report(&context, space).await.unwrap();
            context.store.quota_bytes(1) / GIB
        };
        // Two cells share the disk.
        assert_eq!(quota_gib(301).await, 97);
        assert_eq!(quota_gib(1).await, 0);
        assert_eq!(quota_gib(61).await, 17);
    }

    #[tokio::test(start_paused = true)]
    async fn quota_of_a_large_disk_falls_in_small_steps() {
        let (context, _) =
            testing::context(platform::memory::env(1), platform::config::Config::default());
        let quota_bytes = async |free_gib: u64| {
            let space = DiskSpace { free_bytes: free_gib * GIB, total_bytes: 2_000 * GIB };
            report(&context, space).await.unwrap();
            context.store.quota_bytes(1)
        };
        let before = quota_bytes(1_900).await;
        assert!(quota_bytes(1_899).await < before);
    }

    #[tokio::test(start_paused = true)]
    async fn anonymous_visitors_are_refused_while_staff_have_room() {
        let (context, _) =
            testing::context(platform::memory::env(1), platform::config::Config::default());
        let anonymous_bytes = async |free_gib: u64| {
            let space = DiskSpace { free_bytes: free_gib * GIB, total_bytes: 50 * GIB };
            report(&context, space).await.unwrap();
            anonymous_quota_bytes(&context.store.local_control().0, 1)
        };
        assert_eq!(anonymous_bytes(40).await + GIB, context.store.quota_bytes(1));
        assert_eq!(anonymous_bytes(2).await, 0);
        assert!(context.store.quota_bytes(1) > 200 << 20);
    }

    #[test]
    fn nearly_full_disk_is_a_problem() {
        let space = |free_gib| DiskSpace { free_bytes: free_gib * GIB, total_bytes: 100 * GIB };
        assert!(problem(space(6)).is_none());
        assert!(problem(space(4)).unwrap().contains("4096 MiB"));
    }
}
