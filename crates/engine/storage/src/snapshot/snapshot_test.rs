//! Tests of the snapshot store.

use super::*;
use platform::memory::{self, ManualClock, MemoryDisk, Unsynced};

const GROUP: GroupId = GroupId(3);

fn dir() -> &'static Path {
    Path::new("/data/snapshots")
}

fn env_with_disk(disk: &MemoryDisk) -> Env {
    Env { disk: Arc::new(disk.clone()), ..memory::env(1) }
}

async fn write_snapshot(
    store: &SnapshotStore,
    meta: &'static str,
    chunks: &[&'static str],
) -> Snapshot {
    let mut writer = store.begin(GROUP, Bytes::from(meta)).await.unwrap();
    for chunk in chunks {
        writer.write(Bytes::from(*chunk)).await.unwrap();
    }
    writer.finish().await.unwrap()
}

async fn read(snapshot: &Snapshot) -> Result<Vec<Bytes>, SnapshotError> {
    let (mut reader, mut chunks) = (snapshot.reader(), Vec::new());
    while let Some(chunk) = reader.next_chunk().await? {
        chunks.push(chunk);
    }
    Ok(chunks)
}

#[tokio::test]
async fn finished_snapshot_survives_a_crash() {
    let disk = MemoryDisk::default();
    let store = SnapshotStore::open(&env_with_disk(&disk), dir()).await.unwrap();
    let taken = write_snapshot(&store, "at 7", &["one", "", "three"]).await;
    let disk = disk.crash(&Unsynced::Lost);
    let store = SnapshotStore::open(&env_with_disk(&disk), dir()).await.unwrap();
    let found = store.current(GROUP).await.unwrap().unwrap();
    assert_eq!(found.meta(), "at 7");
    assert_eq!((found.chunks(), found.content_bytes()), (3, 8));
    assert_eq!(found.digest(), taken.digest());
    assert_eq!(read(&found).await.unwrap(), ["one", "", "three"]);
    assert!(store.current(GroupId(4)).await.unwrap().is_none());
}

#[tokio::test]
async fn unfinished_snapshot_is_not_current_and_is_cleaned_up() {
    let disk = MemoryDisk::default();
    let store = SnapshotStore::open(&env_with_disk(&disk), dir()).await.unwrap();
    let mut writer = store.begin(GROUP, Bytes::new()).await.unwrap();
    writer.write(Bytes::from("half")).await.unwrap();
    drop(writer);
    assert!(store.current(GROUP).await.unwrap().is_none());
    let kept = store.begin(GroupId(4), Bytes::new()).await.unwrap();
    assert_eq!(disk.paths().len(), 1);
    kept.finish().await.unwrap();
    assert_eq!(disk.paths().len(), 1);
}

#[tokio::test]
async fn concurrent_begins_do_not_conflict_during_cleanup() {
    let parent = tempfile::tempdir().unwrap();
    let env = Env { disk: Arc::new(platform::real::RealDisk::start().unwrap()), ..memory::env(1) };
    let store = SnapshotStore::open(&env, parent.path()).await.unwrap();
    let begin = |group| store.begin(GroupId(group), Bytes::new());
    // Each iteration leaves unfinished files for the next one to clean up.
    for _ in 0..10 {
        tokio::try_join!(begin(1), begin(2)).unwrap();
    }
}

#[tokio::test]
async fn replaced_snapshot_stays_readable_through_open_handles() {
    let disk = MemoryDisk::default();
    let store = SnapshotStore::open(&env_with_disk(&disk), dir()).await.unwrap();
    let old = write_snapshot(&store, "old", &["a"]).await;
    write_snapshot(&store, "new", &["b"]).await;
    assert_eq!(disk.paths().len(), 1);
    assert_eq!(store.current(GROUP).await.unwrap().unwrap().meta(), "new");
    assert_eq!(read(&old).await.unwrap(), ["a"]);
}

#[tokio::test]
async fn removing_a_group_deletes_only_its_snapshots() {
    let disk = MemoryDisk::default();
    let store = SnapshotStore::open(&env_with_disk(&disk), dir()).await.unwrap();
    write_snapshot(&store, "gone", &["a"]).await;
    let other = store.begin(GroupId(4), Bytes::from("here")).await.unwrap();
    other.finish().await.unwrap();
    store.remove_group(GROUP).await.unwrap();
    assert!(store.current(GROUP).await.unwrap().is_none());
    assert!(store.current(GroupId(4)).await.unwrap().is_some());
    assert_eq!(disk.paths().len(), 1);
}

#[tokio::test]
async fn stale_snapshot_does_not_replace_the_current_one() {
    let disk = MemoryDisk::default();
    let store = SnapshotStore::open(&env_with_disk(&disk), dir()).await.unwrap();
    let slow = store.begin(GROUP, Bytes::from("1")).await.unwrap();
    write_snapshot(&store, "2", &["received"]).await;
    let is_ahead = |current: &Bytes| current > &Bytes::from("1");
    let kept = slow.finish_unless(is_ahead).await.unwrap();
    assert_eq!(kept.meta(), "2");
    let current = store.current(GROUP).await.unwrap().unwrap();
    assert_eq!(read(&current).await.unwrap(), ["received"]);
}

#[tokio::test]
async fn every_flipped_bit_is_detected_and_leaves_the_metadata_readable() {
    let disk = MemoryDisk::default();
    let store = SnapshotStore::open(&env_with_disk(&disk), dir()).await.unwrap();
    write_snapshot(&store, "meta", &["first chunk", "second chunk"]).await;
    let path = disk.paths().remove(0);
    let bytes = disk.content(&path).unwrap().len() as u64;
    // The three bytes after the version are unused, and so is the copy of intact metadata.
    let footer = bytes - FOOTER_BYTES;
    let copy = footer - PART_HEADER_BYTES - 4..footer;
    for at in (0..bytes).filter(|at| !(9..12).contains(at) && !copy.contains(at)) {
        disk.corrupt(&path, at, &[0x10]);
        assert!(store.verify_all().await.is_err(), "byte {at}");
        // A file that names another format or group is not trusted.
        if !(8..HEADER_BYTES).contains(&at) {
            assert_eq!(store.current(GROUP).await.unwrap().unwrap().meta(), "meta", "byte {at}");
        }
        disk.corrupt(&path, at, &[0x10]);
    }
    store.verify_all().await.unwrap();

    disk.truncate_file(&path, bytes / 2);
    let truncated = store.current(GROUP).await.unwrap().unwrap();
    assert_eq!(truncated.meta(), "meta");
    assert!(matches!(read(&truncated).await, Err(SnapshotError::Damaged { .. })));
}

#[tokio::test]
async fn snapshot_that_is_put_back_does_not_supersede_a_later_one() {
    let disk = MemoryDisk::default();
    let clock = ManualClock::default();
    let env = Env { clock: Arc::new(clock.clone()), ..env_with_disk(&disk) };
    let store = SnapshotStore::open(&env, dir()).await.unwrap();
    write_snapshot(&store, "first", &[]).await;
    write_snapshot(&store, "second", &[]).await;
    let path = disk.paths().remove(0);
    let aside = dir().join("aside");
    env.disk.rename(&path, &aside).await.unwrap();

    clock.advance_ms(1_000);
    let store = SnapshotStore::open(&env, dir()).await.unwrap();
    write_snapshot(&store, "third", &[]).await;
    env.disk.rename(&aside, &path).await.unwrap();
    store.remove_unused().await.unwrap();
    assert_eq!(store.current(GROUP).await.unwrap().unwrap().meta(), "third");
}

#[tokio::test]
async fn snapshot_can_be_finished_while_disk_reads_fail() {
    let disk = MemoryDisk::default();
    let store = SnapshotStore::open(&env_with_disk(&disk), dir()).await.unwrap();
    let mut writer = store.begin(GROUP, Bytes::from("meta")).await.unwrap();
    writer.write(Bytes::from("chunk")).await.unwrap();
    disk.faults(|faults| faults.fail_every_nth_read = 1);
    let snapshot = writer.finish().await.unwrap();
    assert!(matches!(read(&snapshot).await, Err(SnapshotError::Io(_))));
    disk.faults(|faults| faults.fail_every_nth_read = 0);
    assert_eq!(read(&snapshot).await.unwrap(), ["chunk"]);
    let current = store.current(GROUP).await.unwrap().unwrap();
    assert_eq!(current.meta(), snapshot.meta());
    assert_eq!(
        (current.chunks(), current.content_bytes(), current.digest()),
        (snapshot.chunks(), snapshot.content_bytes(), snapshot.digest())
    );
}

#[tokio::test]
async fn unreadable_snapshot_is_not_replaced_by_a_stale_one() {
    let disk = MemoryDisk::default();
    let store = SnapshotStore::open(&env_with_disk(&disk), dir()).await.unwrap();
    let slow = store.begin(GROUP, Bytes::from("at 5")).await.unwrap();
    write_snapshot(&store, "at 7", &["seven"]).await;
    disk.faults(|faults| faults.fail_every_nth_read = 1);
    let ended = slow.finish_unless(|current| current == "at 7").await;
    assert!(matches!(ended, Err(SnapshotError::Io(_))));
    disk.faults(|faults| faults.fail_every_nth_read = 0);
    let current = store.current(GROUP).await.unwrap().unwrap();
    assert_eq!(current.meta(), "at 7");
}

#[tokio::test]
async fn unreadable_snapshot_is_replaced_by_a_newer_one() {
    let disk = MemoryDisk::default();
    let store = SnapshotStore::open(&env_with_disk(&disk), dir()).await.unwrap();
    write_snapshot(&store, "at 5", &["five"]).await;
    let disk = disk.crash(&Unsynced::Lost);
    let store = SnapshotStore::open(&env_with_disk(&disk), dir()).await.unwrap();
    store.current(GROUP).await.unwrap();
    disk.faults(|faults| faults.fail_every_nth_read = 1);
    let next = store.begin(GROUP, Bytes::from("at 7")).await.unwrap();
    let ended = next.finish_unless(|current| current == "at 9").await;
    assert_eq!(ended.unwrap().meta(), "at 7");
    assert_eq!(disk.paths().len(), 1);
}

#[tokio::test]
async fn full_disk_fails_the_new_snapshot_and_keeps_the_old_one() {
    let disk = MemoryDisk::default();
    let store = SnapshotStore::open(&env_with_disk(&disk), dir()).await.unwrap();
    write_snapshot(&store, "old", &["a"]).await;
    disk.faults(|faults| faults.capacity_bytes = Some(300));
    let mut writer = store.begin(GROUP, Bytes::from("new")).await.unwrap();
    assert!(writer.write(Bytes::from(vec![1; 1_000])).await.is_err());
    drop(writer);
    assert_eq!(store.current(GROUP).await.unwrap().unwrap().meta(), "old");
}
