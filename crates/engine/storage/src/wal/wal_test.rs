//! Tests of the write-ahead log.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use platform::Env;
use platform::memory::{self, MemoryDisk, SyncFault, Unsynced};

use super::*;

pub(super) const GROUP: GroupId = GroupId(1);
/// Options with segments so small that a few entries cause a roll to the next segment.
pub(super) const OPTIONS: WalOptions =
    WalOptions { segment_bytes: 4_096, cache_bytes: 1 << 20, queue_bytes: 1 << 20, journal: None };
/// Options that evict entries from the cache as soon as they are durable.
pub(super) const NO_CACHE: WalOptions = WalOptions { cache_bytes: 0, ..OPTIONS };

pub(super) fn dir() -> &'static Path {
    Path::new("/data/log")
}

pub(super) fn segment(number: u32) -> PathBuf {
    segment::segment_path(dir(), number)
}

pub(super) async fn try_open(
    disk: &MemoryDisk,
    options: WalOptions,
) -> Result<(Wal, Vec<WalNotice>), WalOpenError> {
    let env = Env { disk: Arc::new(disk.clone()), ..memory::env(1) };
    Wal::open(&env, dir(), options).await
}

pub(super) async fn open(disk: &MemoryDisk) -> Wal {
    let (wal, notices) = try_open(disk, OPTIONS).await.unwrap();
    assert_eq!(notices, []);
    wal
}

pub(super) fn entry(index: u64, payload: &str) -> LogRecord {
    LogRecord {
        term: 1,
        leader_node: 7,
        index,
        payload: Bytes::copy_from_slice(payload.as_bytes()),
    }
}

pub(super) fn id(index: u64) -> EntryId {
    entry(index, "").id()
}

/// Appends `records` and waits until they are durable.
pub(super) async fn append_durably(
    log: &GroupLog,
    records: Vec<LogRecord>,
) -> Result<(), WalError> {
    let (reply, answer) = oneshot::channel();
    log.append(records, |outcome| drop(reply.send(outcome))).await?;
    answer.await.unwrap()
}

pub(super) async fn append_many(log: &GroupLog, indexes: Range<u64>) {
    for index in indexes {
        append_durably(log, vec![entry(index, &"x".repeat(500))]).await.unwrap();
    }
}

pub(super) async fn indexes(log: &GroupLog) -> Vec<u64> {
    let records = log.read(0..u64::MAX, usize::MAX).await.unwrap();
    records.iter().map(|record| record.index).collect()
}

#[tokio::test]
async fn durable_entries_votes_and_purges_survive_a_crash() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    append_durably(&log, vec![entry(1, "a"), entry(2, "b"), entry(3, "c")]).await.unwrap();
    log.save_vote(Bytes::from("vote")).await.unwrap();
    log.truncate_after(Some(2)).await.unwrap();
    log.purge(id(1), None).await.unwrap();
    let chain = log.chain(2);
    let disk = disk.crash(&Unsynced::Lost);
    let wal = open(&disk).await;
    let log = wal.group(GROUP);
    assert_eq!(log.read(0..10, 1 << 20).await.unwrap(), [entry(2, "b")]);
    assert_eq!((log.purged(), log.last()), (Some(id(1)), Some(id(2))));
    assert_eq!(log.vote(), Some(Bytes::from("vote")));
    assert!(log.chain(2).is_some() && log.chain(2) == chain);
    assert_eq!(wal.groups(), [GROUP]);
}

#[tokio::test]
async fn entries_can_be_read_before_they_are_durable() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    disk.faults(|faults| faults.sync_delay = Duration::from_secs(3_600));
    log.append(vec![entry(0, "a"), entry(1, "b")], |_| ()).await.unwrap();
    assert_eq!(log.read(0..2, 1 << 20).await.unwrap(), [entry(0, "a"), entry(1, "b")]);
}

#[tokio::test(start_paused = true)]
async fn queued_entry_is_always_readable_from_the_cache() {
    let disk = MemoryDisk::default();
    let (wal, _) = try_open(&disk, NO_CACHE).await.unwrap();
    let log = wal.group(GROUP);
    run_pending_tasks().await;
    disk.faults(|faults| faults.sync_delay = Duration::from_millis(10));
    let (reader, (reply, answer)) = (log.clone(), oneshot::channel());
    // This callback runs on the writer task, after the first batch is durable and before the second
    // is written.
    let read_immediately = move |_| {
        let read = std::pin::pin!(reader.read(2..4, 100));
        let polled = read.poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
        drop(reply.send(polled));
    };
    log.append(vec![entry(1, "a")], read_immediately).await.unwrap();
    run_pending_tasks().await;
    log.append(vec![entry(2, "b"), entry(3, "c")], |_| ()).await.unwrap();
    let read = answer.await.unwrap();
    assert_eq!(read, std::task::Poll::Ready(Ok(vec![entry(2, "b"), entry(3, "c")])));
}

#[tokio::test]
async fn read_respects_byte_limit_but_returns_at_least_one_entry() {
    let disk = MemoryDisk::default();
    for options in [OPTIONS, NO_CACHE] {
        let (wal, _) = try_open(&disk, options).await.unwrap();
        let log = wal.group(GroupId(options.cache_bytes as u32));
        append_durably(&log, (1..=9).map(|index| entry(index, "0123456789")).collect())
            .await
            .unwrap();
        assert_eq!(log.read(3..9, 25).await.unwrap().len(), 2);
        assert_eq!(log.read(3..9, 20).await.unwrap().len(), 2);
        assert_eq!(log.read(3..9, 1).await.unwrap(), [entry(3, "0123456789")]);
        assert_eq!(log.read(3..6, 1 << 20).await.unwrap().len(), 3);
        assert_eq!(log.read(10..20, 1 << 20).await.unwrap(), []);
        wal.close().await;
    }
}

#[tokio::test]
async fn append_with_a_gap_is_rejected_and_changes_nothing() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    append_durably(&log, vec![entry(1, "a")]).await.unwrap();
    let refused = append_durably(&log, vec![entry(3, "c")]).await;
    assert!(matches!(refused, Err(WalError::InvalidAppend { index: 3, .. })), "{refused:?}");
    append_durably(&log, vec![entry(2, "b")]).await.unwrap();
    assert_eq!(indexes(&log).await, [1, 2]);
}

#[tokio::test]
async fn many_groups_share_one_sync() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    let before = disk.syncs();
    let done = Arc::new(Mutex::new(0));
    for group in 0..50 {
        let done = done.clone();
        let log = wal.group(GroupId(group));
        log.append(vec![entry(1, "a")], move |outcome| *done.lock() += u32::from(outcome.is_ok()))
            .await
            .unwrap();
    }
    wal.close().await;
    assert_eq!(*done.lock(), 50);
    // One sync for the batch, and one for the segment that is preallocated concurrently.
    assert!(disk.syncs() - before <= 2, "{} syncs", disk.syncs() - before);
}

#[tokio::test]
async fn log_rolls_and_reads_across_segments() {
    let disk = MemoryDisk::default();
    for options in [OPTIONS, NO_CACHE] {
        let (wal, _) = try_open(&disk, options).await.unwrap();
        let log = wal.group(GroupId(options.cache_bytes as u32));
        append_many(&log, 1..41).await;
        assert!(wal.segments() > 5);
        assert_eq!(indexes(&log).await, (1..41).collect::<Vec<_>>());
        wal.close().await;
    }
    let disk = disk.crash(&Unsynced::Lost);
    let wal = open(&disk).await;
    assert_eq!(indexes(&wal.group(GroupId(0))).await, (1..41).collect::<Vec<_>>());
}

#[tokio::test]
async fn entry_larger_than_a_segment_is_stored() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    let large = entry(1, &"y".repeat(100_000));
    append_durably(&log, vec![large.clone()]).await.unwrap();
    append_durably(&log, vec![entry(2, "b")]).await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    let log = open(&disk).await.group(GROUP);
    assert_eq!(log.read(1..3, 1 << 20).await.unwrap(), [large, entry(2, "b")]);
}

#[tokio::test]
async fn purged_segments_are_removed_and_votes_are_kept() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    let (busy, quiet) = (wal.group(GROUP), wal.group(GroupId(2)));
    quiet.save_vote(Bytes::from("quiet vote")).await.unwrap();
    append_many(&busy, 1..41).await;
    busy.purge(id(40), None).await.unwrap();
    wal.close().await;
    drop((wal, busy, quiet));
    run_pending_tasks().await;
    assert!(disk.content(&segment(1)).is_none());
    let disk = disk.crash(&Unsynced::Lost);
    let wal = open(&disk).await;
    assert_eq!(wal.group(GroupId(2)).vote(), Some(Bytes::from("quiet vote")));
    assert_eq!(wal.group(GROUP).last(), Some(id(40)));
    assert_eq!(wal.group(GROUP).purged(), Some(id(40)));
    append_durably(&wal.group(GROUP), vec![entry(41, "next")]).await.unwrap();
}

/// Yields repeatedly so that every runnable task can make progress.
pub(super) async fn run_pending_tasks() {
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn group_pinning_the_oldest_segment_is_reported_as_lagging() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    append_durably(&wal.group(GroupId(2)), vec![entry(1, "old"), entry(2, "old")]).await.unwrap();
    append_many(&wal.group(GROUP), 1..41).await;
    wal.group(GROUP).purge(id(39), None).await.unwrap();
    let segments = wal.segments();
    assert_eq!(wal.lagging_groups(3), [LaggingGroup { group: GroupId(2), segments, purge_to: 2 }]);
    wal.group(GroupId(2)).purge(id(2), None).await.unwrap();
    run_pending_tasks().await;
    assert!(wal.segments() <= 2);
    assert_eq!(wal.lagging_groups(3), []);
}

#[tokio::test]
async fn idle_group_is_relocated_so_old_segments_can_be_removed() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    let left = wal.group(GroupId(2));
    append_durably(&left, vec![entry(1, "a"), entry(2, "b"), entry(3, "c")]).await.unwrap();
    left.purge(id(1), None).await.unwrap();
    let (held, chain) = (left.read(0..9, usize::MAX).await.unwrap(), left.chain(3));
    append_many(&wal.group(GROUP), 1..41).await;
    wal.group(GROUP).purge(id(40), None).await.unwrap();
    assert!(wal.segments() > 3);
    wal.relocate_lagging_groups(3, 1).await.unwrap();
    assert!(wal.segments() > 3, "the group should be too large to relocate");
    wal.relocate_lagging_groups(3, 1 << 10).await.unwrap();
    run_pending_tasks().await;
    assert!(wal.segments() <= 2);
    assert_eq!(left.read(0..9, usize::MAX).await.unwrap(), held);
    let wal = open(&disk.crash(&Unsynced::Lost)).await;
    let left = wal.group(GroupId(2));
    assert_eq!(left.read(0..9, usize::MAX).await.unwrap(), held);
    assert_eq!((left.purged(), left.chain(3)), (Some(id(1)), chain));
    append_durably(&left, vec![entry(4, "d")]).await.unwrap();
}

#[tokio::test]
async fn purge_beyond_the_log_adopts_the_snapshot_chain_hash() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    append_durably(&log, vec![entry(1, "a")]).await.unwrap();
    log.purge(id(100), Some(ChainHash([9; 16]))).await.unwrap();
    assert_eq!((log.last(), log.chain(100)), (Some(id(100)), Some(ChainHash([9; 16]))));
    append_durably(&log, vec![entry(101, "b")]).await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    let log = open(&disk).await.group(GROUP);
    assert_eq!(log.chain(101), Some(ChainHash([9; 16]).next(1, 101, b"b")));
}

#[tokio::test]
async fn equal_logs_have_equal_chain_hashes_despite_truncations() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    let (one, two) = (wal.group(GroupId(1)), wal.group(GroupId(2)));
    append_durably(&one, vec![entry(1, "a"), entry(2, "b")]).await.unwrap();
    append_durably(&two, vec![entry(1, "a"), entry(2, "lost"), entry(3, "lost")]).await.unwrap();
    two.truncate_after(Some(1)).await.unwrap();
    append_durably(&two, vec![entry(2, "b")]).await.unwrap();
    assert!(one.chain(2).is_some());
    assert_eq!(one.chain(2), two.chain(2));
}

#[tokio::test]
async fn failed_sync_permanently_fails_the_log() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    let log = wal.group(GROUP);
    append_durably(&log, vec![entry(1, "a")]).await.unwrap();
    run_pending_tasks().await;
    disk.faults(|faults| faults.sync = Some(SyncFault::Once));
    assert!(matches!(
        append_durably(&log, vec![entry(2, "b")]).await,
        Err(WalError::Failed { .. })
    ));
    // The disk would accept writes again, but the log stays failed.
    assert!(matches!(
        append_durably(&log, vec![entry(3, "c")]).await,
        Err(WalError::Failed { .. })
    ));
    assert!(matches!(log.save_vote(Bytes::from("v")).await, Err(WalError::Failed { .. })));
    assert!(matches!(log.truncate_after(None).await, Err(WalError::Failed { .. })));
    assert!(matches!(log.purge(id(1), None).await, Err(WalError::Failed { .. })));
    assert!(matches!(log.read(1..2, 100).await, Err(WalError::Failed { .. })));
    assert!(matches!(&*wal.health().borrow(), WalHealth::Failed { .. }));
    let disk = disk.crash(&Unsynced::Lost);
    assert_eq!(indexes(&open(&disk).await.group(GROUP)).await, [1]);
}

#[tokio::test]
async fn appends_roll_across_segments_while_disk_reads_fail() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    let log = wal.group(GROUP);
    disk.faults(|faults| faults.fail_every_nth_read = 1);
    append_many(&log, 1..40).await;
    assert_eq!(*wal.health().borrow(), WalHealth::Healthy);
    disk.faults(|faults| faults.fail_every_nth_read = 0);
    assert_eq!(indexes(&log).await, (1..40).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn full_disk_blocks_appends_until_space_is_freed() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    let log = wal.group(GROUP);
    run_pending_tasks().await;
    disk.faults(|faults| faults.capacity_bytes = Some(3 * 4_096));
    let filling = append_many(&log, 1..40);
    let health = &mut wal.health();
    let full = health.wait_for(|health| matches!(health, WalHealth::NoSpace { .. }));
    tokio::select! { biased; () = filling => panic!("the disk was never full"), observed = full => drop(observed) }
    let waiting = log.last().unwrap().index;
    disk.faults(|faults| faults.capacity_bytes = None);
    health.wait_for(|health| *health == WalHealth::Healthy).await.unwrap();
    append_durably(&log, vec![entry(waiting + 1, "after")]).await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    assert_eq!(
        indexes(&open(&disk).await.group(GROUP)).await,
        (1..waiting + 2).collect::<Vec<_>>()
    );
}

#[tokio::test(start_paused = true)]
async fn batch_larger_than_a_segment_waits_for_disk_space() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    let log = wal.group(GROUP);
    append_durably(&log, vec![entry(1, "a")]).await.unwrap();
    run_pending_tasks().await;
    // Leave space only for the segment after the next one.
    disk.faults(|faults| faults.capacity_bytes = Some(3 * 4_096));
    let large = entry(2, &"y".repeat(100_000));
    let (reply, answer) = oneshot::channel();
    log.append(vec![large.clone()], |outcome| drop(reply.send(outcome))).await.unwrap();
    let mut health = wal.health();
    let observed = health.wait_for(|health| *health != WalHealth::Healthy).await;
    let observed = observed.unwrap().clone();
    assert!(matches!(observed, WalHealth::NoSpace { .. }), "{observed:?}");
    disk.faults(|faults| faults.capacity_bytes = None);
    assert_eq!(answer.await.unwrap(), Ok(()));
    assert_eq!(*wal.health().borrow(), WalHealth::Healthy);
    let log = open(&disk.crash(&Unsynced::Lost)).await.group(GROUP);
    assert_eq!(log.read(2..3, 1 << 20).await.unwrap(), [large]);
}

#[tokio::test(start_paused = true)]
async fn commit_position_is_written_in_the_background_when_idle() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    log.save_committed(Bytes::from("7"));
    assert_eq!(log.committed(), Some(Bytes::from("7")));
    tokio::time::sleep(Duration::from_secs(1)).await;
    let disk = disk.crash(&Unsynced::Lost);
    assert_eq!(open(&disk).await.group(GROUP).committed(), Some(Bytes::from("7")));
}

#[tokio::test]
async fn commit_position_is_made_durable_by_another_groups_purge() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    let (one, other) = (wal.group(GROUP), wal.group(GroupId(2)));
    append_durably(&one, vec![entry(1, "a")]).await.unwrap();
    append_durably(&other, vec![entry(1, "a")]).await.unwrap();
    one.save_committed(Bytes::from("1"));
    other.purge(id(1), None).await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    let committed = open(&disk).await.group(GROUP).committed();
    assert_eq!(committed, Some(Bytes::from("1")));
}

#[tokio::test]
async fn close_flushes_pending_writes_and_rejects_new_ones() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    let log = wal.group(GROUP);
    log.append(vec![entry(1, "a")], |_| ()).await.unwrap();
    log.save_committed(Bytes::from("1"));
    wal.close().await;
    assert_eq!(append_durably(&log, vec![entry(2, "b")]).await, Err(WalError::Closed));
    let disk = disk.crash(&Unsynced::Lost);
    let log = open(&disk).await.group(GROUP);
    assert_eq!((log.last(), log.committed()), (Some(id(1)), Some(Bytes::from("1"))));
}

#[tokio::test]
async fn log_survives_restarts_on_a_real_disk() {
    let parent = tempfile::tempdir().unwrap();
    let disk: Arc<dyn platform::Disk> = Arc::new(platform::real::RealDisk::start().unwrap());
    let env = Env { disk, ..memory::env(1) };
    for round in 0..3 {
        let (wal, notices) = Wal::open(&env, parent.path(), OPTIONS).await.unwrap();
        assert_eq!(notices, []);
        let log = wal.group(GROUP);
        assert_eq!(indexes(&log).await, (0..round * 20).collect::<Vec<_>>());
        append_many(&log, round * 20..round * 20 + 20).await;
        wal.close().await;
    }
}

#[tokio::test]
async fn entry_storage_reports_location_and_chain_hash() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    let log = wal.group(GROUP);
    assert_eq!(log.entry_storage(1), EntryStorage::Missing);
    append_many(&log, 1..4).await;
    let EntryStorage::Stored { file, offset, bytes, chain } = log.entry_storage(2) else {
        panic!("entry 2 should be stored")
    };
    assert_eq!(Some(chain), log.chain(2));
    let record = disk.synced(&file, offset, bytes).expect("the entry should be durable");
    assert!(record.windows(16).any(|part| part == chain.0));
    log.purge(id(2), None).await.unwrap();
    assert_eq!(log.entry_storage(2), EntryStorage::Purged);
    assert!(matches!(log.entry_storage(3), EntryStorage::Stored { .. }));
    assert_eq!(log.entry_storage(4), EntryStorage::Missing);
}

#[tokio::test]
async fn entry_with_the_highest_valid_index_is_read_from_disk() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    append_durably(&log, vec![entry(u64::MAX - 1, "last")]).await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    assert_eq!(indexes(&open(&disk).await.group(GROUP)).await, [u64::MAX - 1]);
}
