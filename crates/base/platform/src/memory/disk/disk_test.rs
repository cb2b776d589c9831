//! Tests for the in-memory disk.

use super::*;
use crate::DiskQueue;

const OPEN: OpenFileOptions =
    OpenFileOptions { create: CreateMode::IfMissing, queue: DiskQueue::Commit };

fn path() -> &'static Path {
    Path::new("/data/file")
}

async fn synced_file(disk: &MemoryDisk, content: &'static [u8]) -> Arc<dyn DiskFile> {
    let file = disk.open(path(), OPEN).await.unwrap();
    file.write_at(0, Bytes::from_static(content)).await.unwrap();
    file.sync().await.unwrap();
    disk.sync_dir(Path::new("/data")).await.unwrap();
    file
}

#[tokio::test]
async fn power_loss_discards_only_unsynced_writes() {
    let disk = MemoryDisk::default();
    let file = synced_file(&disk, b"synced").await;
    file.write_at(3, Bytes::from_static(b"-unsynced")).await.unwrap();
    file.truncate(2).await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    assert_eq!(disk.content(path()).unwrap(), b"synced");
}

#[tokio::test]
async fn unsynced_writes_survive_a_process_kill_but_not_a_power_loss() {
    let disk = MemoryDisk::default();
    let file = synced_file(&disk, b"synced").await;
    file.write_at(6, Bytes::from_static(b"+")).await.unwrap();
    let disk = disk.crash(&Unsynced::Kept);
    assert_eq!(disk.content(path()).unwrap(), b"synced+");
    let disk = disk.crash(&Unsynced::Lost);
    assert_eq!(disk.content(path()).unwrap(), b"synced");
}

#[tokio::test]
async fn a_file_whose_directory_was_not_synced_is_gone_after_a_crash() {
    let disk = MemoryDisk::default();
    let file = disk.open(path(), OPEN).await.unwrap();
    file.write_at(0, Bytes::from_static(b"x")).await.unwrap();
    file.sync().await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    assert_eq!(disk.content(path()), None);
}

#[tokio::test]
async fn a_rename_is_undone_unless_its_directory_was_synced() {
    let disk = MemoryDisk::default();
    synced_file(&disk, b"x").await;
    disk.rename(path(), Path::new("/data/other")).await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    assert_eq!(disk.paths(), [path()]);
}

#[tokio::test]
async fn a_torn_write_keeps_some_sectors() {
    let disk = MemoryDisk::default();
    let file = synced_file(&disk, b"").await;
    file.write_at(0, Bytes::from(vec![7; 512 * 64])).await.unwrap();
    let disk = disk.crash(&Unsynced::Torn(Random::from_seed(5)));
    let content = disk.content(path()).unwrap();
    let kept = content.chunks(512).filter(|sector| sector.iter().all(|byte| *byte == 7)).count();
    let lost = content.chunks(512).filter(|sector| sector.iter().all(|byte| *byte == 0)).count();
    assert!(kept > 0 && lost > 0);
}

#[tokio::test]
async fn data_from_a_failed_sync_never_becomes_durable() {
    let disk = MemoryDisk::default();
    let file = synced_file(&disk, b"aaaa").await;
    disk.faults(|faults| faults.sync = Some(SyncFault::Once));
    file.write_at(0, Bytes::from_static(b"bb")).await.unwrap();
    assert!(file.sync().await.is_err());
    file.write_at(3, Bytes::from_static(b"c")).await.unwrap();
    file.sync().await.unwrap();
    assert_eq!(disk.content(path()).unwrap(), b"bbac");
    let disk = disk.crash(&Unsynced::Lost);
    assert_eq!(disk.content(path()).unwrap(), b"aaac");
}

#[tokio::test]
async fn permanent_sync_failure_persists_across_restarts() {
    let disk = MemoryDisk::default();
    let file = synced_file(&disk, b"a").await;
    disk.faults(|faults| faults.sync = Some(SyncFault::Forever));
    assert!(file.sync().await.is_err());
    assert!(file.sync().await.is_err());
    let disk = disk.crash(&Unsynced::Kept);
    let file = disk.open(path(), OPEN).await.unwrap();
    assert!(file.sync().await.is_err());
    disk.faults(|faults| faults.sync = None);
    assert_eq!(file.sync().await.ok(), Some(()));
}

#[tokio::test]
async fn full_disk_rejects_growth_but_allows_overwrites() {
    let disk = MemoryDisk::default();
    let file = synced_file(&disk, b"aaaa").await;
    disk.faults(|faults| faults.capacity_bytes = Some(5));
    assert_eq!(disk.free_space(path()).await.unwrap(), 1);
    file.write_at(0, Bytes::from_static(b"bbbb")).await.unwrap();
    let error = file.write_at(4, Bytes::from_static(b"cc")).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
}

#[tokio::test]
async fn all_operations_fail_after_power_loss() {
    let disk = MemoryDisk::default();
    let file = synced_file(&disk, b"a").await;
    disk.faults(|faults| faults.power_lost_after = Some(1));
    file.write_at(0, Bytes::from_static(b"b")).await.unwrap();
    assert!(file.sync().await.is_err());
    assert!(file.sync().await.is_err());
    let disk = disk.crash(&Unsynced::Lost);
    assert_eq!(disk.content(path()).unwrap(), b"a");
}

#[tokio::test]
async fn crashed_process_cannot_write() {
    let disk = MemoryDisk::default();
    let file = synced_file(&disk, b"a").await;
    let restarted = disk.crash(&Unsynced::Kept);
    assert!(file.write_at(0, Bytes::from_static(b"b")).await.is_err());
    assert!(disk.remove(path()).await.is_err());
    assert_eq!(restarted.content(path()).unwrap(), b"a");
}

#[tokio::test]
async fn lock_is_released_by_drop_or_crash() {
    let disk = MemoryDisk::default();
    let first = disk.lock(path()).await.unwrap();
    assert!(disk.lock(path()).await.is_err());
    let disk = disk.crash(&Unsynced::Kept);
    let second = disk.lock(path()).await.unwrap();
    drop(first);
    assert!(disk.lock(path()).await.is_err());
    drop(second);
    assert!(disk.lock(path()).await.is_ok());
}

#[tokio::test]
async fn synced_returns_only_ranges_that_survive_power_loss() {
    let disk = MemoryDisk::default();
    let file = synced_file(&disk, b"synced").await;
    assert_eq!(disk.synced(path(), 2, 4).unwrap(), b"nced");
    assert_eq!(disk.synced(path(), 2, 5), None, "the range exceeds the file");
    file.write_at(4, Bytes::from_static(b"-loose")).await.unwrap();
    assert_eq!(disk.synced(path(), 0, 4).unwrap(), b"sync");
    assert_eq!(disk.synced(path(), 0, 5), None, "the end of the range is not synced");
    file.sync().await.unwrap();
    assert_eq!(disk.synced(path(), 0, 10).unwrap(), b"sync-loose");
    let other = Path::new("/data/other");
    let nameless = disk.open(other, OPEN).await.unwrap();
    nameless.write_at(0, Bytes::from_static(b"x")).await.unwrap();
    nameless.sync().await.unwrap();
    assert_eq!(disk.synced(other, 0, 1), None, "the directory entry is not synced");
    assert_eq!(disk.sizes(), [(path().to_owned(), 10), (other.to_owned(), 1)]);
}

#[tokio::test]
async fn read_only_volume_does_not_affect_other_volumes() {
    let disk = MemoryDisk::default();
    let file = synced_file(&disk, b"a").await;
    let archived = Path::new("/data/archive/1");
    let archived = disk.open(archived, OPEN).await.unwrap();
    disk.faults(|faults| faults.read_only_dir = Some("archive"));
    file.write_at(0, Bytes::from_static(b"b")).await.unwrap();
    let refused = archived.write_at(0, Bytes::from_static(b"b")).await;
    let refused = refused.unwrap_err().kind();
    assert_eq!(refused, io::ErrorKind::ReadOnlyFilesystem);
}

#[tokio::test]
async fn reads_fail_at_the_configured_rate_without_data_loss() {
    let disk = MemoryDisk::default();
    let file = synced_file(&disk, b"synced").await;
    disk.faults(|faults| faults.fail_every_nth_read = 2);
    let mut read = Vec::new();
    for _ in 0..4 {
        read.push(file.read_at(0, 6).await.is_ok());
    }
    assert_eq!(read, [true, false, true, false]);
    assert!(disk.has_failed());
    disk.faults(|faults| faults.fail_every_nth_read = 0);
    assert_eq!(file.read_at(0, 6).await.unwrap(), &b"synced"[..]);
    assert!(!disk.crash(&Unsynced::Kept).has_failed());
}

#[tokio::test]
async fn has_failed_resets_on_restart_unless_data_was_corrupted() {
    let disk = MemoryDisk::default();
    let file = synced_file(&disk, b"synced").await;
    let disk = disk.crash(&Unsynced::Lost);
    assert!(!disk.has_failed(), "a power loss is not a disk failure");
    assert!(file.write_at(0, Bytes::new()).await.is_err());
    assert!(!disk.has_failed(), "a write by a crashed process is not a disk failure");
    disk.faults(|faults| faults.capacity_bytes = Some(6));
    let file = disk.open(path(), OPEN).await.unwrap();
    let full = file.write_at(6, Bytes::from_static(b"+")).await;
    assert!(full.is_err() && disk.has_failed());
    let disk = disk.crash(&Unsynced::Kept);
    assert!(!disk.has_failed());
    disk.corrupt(path(), 0, &[1]);
    assert!(disk.crash(&Unsynced::Kept).has_failed());
}
