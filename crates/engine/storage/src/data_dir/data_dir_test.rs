//! Tests of data directory locking and identity checks.

use super::*;
use platform::memory::{self, MemoryDisk, Unsynced};

fn dir() -> &'static Path {
    Path::new("/data")
}

fn env_with_disk(disk: &MemoryDisk) -> Env {
    Env { disk: Arc::new(disk.clone()), ..memory::env(1) }
}

fn test_identity() -> NodeIdentity {
    NodeIdentity {
        cluster_id: "c-1".to_owned(),
        node_id: 3,
        node_name: "fra-n1".to_owned(),
        site: "fra".to_owned(),
        region: "eu".to_owned(),
        profile: "lan".to_owned(),
    }
}

async fn claim_directory(disk: &MemoryDisk) {
    DataDir::open(&env_with_disk(disk), dir()).await.unwrap().claim(test_identity()).await.unwrap();
}

async fn claim_error(disk: &MemoryDisk, identity: NodeIdentity) -> String {
    let mut opened = DataDir::open(&env_with_disk(disk), dir()).await.unwrap();
    opened.claim(identity).await.unwrap_err().to_string()
}

#[tokio::test]
async fn identity_survives_a_crash() {
    let disk = MemoryDisk::default();
    claim_directory(&disk).await;
    let disk = disk.crash(&Unsynced::Lost);
    let mut opened = DataDir::open(&env_with_disk(&disk), dir()).await.unwrap();
    assert_eq!(opened.identity(), Some(&test_identity()));
    opened.claim(test_identity()).await.unwrap();
}

#[tokio::test]
async fn second_process_is_rejected_while_the_lock_is_held() {
    let disk = MemoryDisk::default();
    let first = DataDir::open(&env_with_disk(&disk), dir()).await.unwrap();
    let error = DataDir::open(&env_with_disk(&disk), dir()).await.err().unwrap();
    assert!(matches!(error, DataDirError::InUse { .. }), "{error}");
    drop(first);
    DataDir::open(&env_with_disk(&disk), dir()).await.unwrap();
}

#[tokio::test]
async fn mismatched_cluster_or_node_is_named_in_the_error() {
    let disk = MemoryDisk::default();
    claim_directory(&disk).await;
    let other =
        claim_error(&disk, NodeIdentity { cluster_id: "c-2".to_owned(), ..test_identity() }).await;
    assert!(other.contains("cluster c-1") && other.contains("cluster c-2"), "{other}");
    let other = claim_error(
        &disk,
        NodeIdentity { node_id: 4, node_name: "fra-n2".to_owned(), ..test_identity() },
    )
    .await;
    assert!(other.contains("node 3 (fra-n1)") && other.contains("node 4 (fra-n2)"), "{other}");
}

#[tokio::test]
async fn identity_can_be_replaced_only_within_the_same_cluster() {
    let disk = MemoryDisk::default();
    claim_directory(&disk).await;
    let next = NodeIdentity { node_id: 4, node_name: "fra-n1-r3".to_owned(), ..test_identity() };
    let other_cluster = NodeIdentity { cluster_id: "c-2".to_owned(), ..next.clone() };
    let mut opened = DataDir::open(&env_with_disk(&disk), dir()).await.unwrap();
    let error = opened.replace_identity(other_cluster).await.unwrap_err();
    assert!(matches!(error, DataDirError::IdentityMismatch { .. }), "{error}");
    assert_eq!(opened.identity(), Some(&test_identity()));
    opened.replace_identity(next.clone()).await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    let opened = DataDir::open(&env_with_disk(&disk), dir()).await.unwrap();
    assert_eq!(opened.identity(), Some(&next));
}

#[tokio::test]
async fn changed_profile_is_rejected() {
    let disk = MemoryDisk::default();
    claim_directory(&disk).await;
    let error =
        claim_error(&disk, NodeIdentity { profile: "global".to_owned(), ..test_identity() }).await;
    assert!(error.contains("profile \"lan\"") && error.contains("profile \"global\""), "{error}");
}

#[tokio::test]
async fn corrupt_identity_file_is_rejected() {
    let disk = MemoryDisk::default();
    claim_directory(&disk).await;
    disk.corrupt(&dir().join("identity"), 50, &[1]);
    let error = DataDir::open(&env_with_disk(&disk), dir()).await.err().unwrap();
    assert!(matches!(error, DataDirError::IdentityLost { .. }), "{error}");
}

#[tokio::test]
async fn log_without_identity_is_rejected() {
    let disk = MemoryDisk::default();
    let open = OpenFileOptions { create: CreateMode::New, queue: DiskQueue::Bulk };
    disk.open(Path::new("/data/log/0000000001.wal"), open).await.unwrap();
    let error = DataDir::open(&env_with_disk(&disk), dir()).await.err().unwrap();
    assert!(matches!(error, DataDirError::IdentityLost { .. }), "{error}");
}

#[tokio::test]
async fn error_names_a_path_that_is_not_a_directory() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path().join("taken");
    std::fs::write(&path, "x").unwrap();
    let disk: Arc<dyn Disk> = Arc::new(platform::real::RealDisk::start().unwrap());
    let error = DataDir::open(&Env { disk, ..memory::env(1) }, &path).await.err().unwrap();
    assert!(error.to_string().contains("taken"), "{error}");
}
