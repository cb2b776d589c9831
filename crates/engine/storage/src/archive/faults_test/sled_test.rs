//! Tests of the archive on a real disk while sled's files are deleted and overwritten.
//!
//! Every response must be either correct or `Rebuilding`, no record may be lost, and the archive
//! must recover without intervention.

use std::fs;
use std::os::unix::fs::FileExt;

use platform::real::RealDisk;
use platform::{Compute, Env, Random, memory};
use tempfile::TempDir;

use crate::archive::archive_test::{CELL, SMALL, chain, expected_digest, record, records};
use crate::archive::*;

fn env() -> Env {
    Env {
        disk: Arc::new(RealDisk::start().unwrap()),
        compute: Compute::threads(1).unwrap(),
        ..memory::env(1)
    }
}

async fn open(dir: &TempDir) -> Archive {
    let opened = Archive::open(&env(), dir.path(), Arc::new(SledIndexes), SMALL).await;
    opened.unwrap().0
}

/// An error that may indicate that the index is being rebuilt.
trait Rebuilding {
    fn is_rebuilding(&self) -> bool;
}

impl Rebuilding for ArchiveError {
    fn is_rebuilding(&self) -> bool {
        matches!(self, Self::Rebuilding { .. })
    }
}

impl Rebuilding for ChainError {
    fn is_rebuilding(&self) -> bool {
        matches!(self, Self::Archive(error) if error.is_rebuilding())
    }
}

/// Retries a call until the index rebuild has finished. Each attempt already waits for the rebuild,
/// so no delay is needed.
async fn retry_while_rebuilding<T, E: Rebuilding>(
    call: impl AsyncFn() -> Result<T, E>,
) -> Result<T, E> {
    for _ in 0..100 {
        match call().await {
            Err(error) if error.is_rebuilding() => {}
            result => return result,
        }
    }
    panic!("the index rebuild did not finish");
}

/// Overwrites random parts of sled's data file with random bytes.
fn corrupt_index(dir: &TempDir, random: &Random) {
    let Ok(file) = fs::OpenOptions::new().write(true).open(dir.path().join("index/db")) else {
        return;
    };
    let len = file.metadata().unwrap().len();
    for _ in 0..1 + random.below(20) {
        let mut bytes = vec![0; 1 + random.below(200) as usize];
        random.fill(&mut bytes);
        file.write_at(&bytes, random.below(len.max(1))).unwrap();
    }
}

fn delete_index(dir: &TempDir) {
    drop(fs::remove_dir_all(dir.path().join("index")));
}

#[tokio::test]
async fn archive_survives_deleted_or_overwritten_index_files() {
    let dir = TempDir::new().unwrap();
    let random = Random::from_seed(7);
    let mut archive = open(&dir).await;
    let mut upto = 1;
    for round in 0..60 {
        let next = upto + 1 + random.below(12);
        retry_while_rebuilding(async || archive.append(records(upto..next)).await).await.unwrap();
        upto = next;
        match random.below(6) {
            0 => delete_index(&dir),
            1 | 2 => corrupt_index(&dir, &random),
            fault @ (3 | 4) => {
                if random.below(2) == 0 {
                    archive.close().await;
                }
                drop(archive);
                if fault == 3 {
                    delete_index(&dir);
                } else {
                    corrupt_index(&dir, &random);
                }
                archive = open(&dir).await;
            }
            _ => {}
        }
        let all = records(1..upto);
        let chained = retry_while_rebuilding(async || chain(&archive).await).await;
        assert_eq!(chained, Ok(expected_digest(&all)), "round {round}");
        let n = 1 + random.below(upto - 1);
        let got = retry_while_rebuilding(async || archive.get(CELL, n).await).await;
        assert_eq!(got, Ok(Some(record(n))), "round {round}");
        let page = PageRequest { after: None, records_max: 3 };
        let (of, any) = (b"web/customer-1", SearchScope::default());
        let found =
            retry_while_rebuilding(async || archive.by_customer(of, any.clone(), page).await).await;
        let matching = all.iter().filter(|record| record.conversation % 5 == 1);
        let wanted = matching.rev().take(3);
        assert!(found.unwrap().records.iter().eq(wanted), "round {round}");
    }
    // This call detects missing sled files, in case the last fault deleted them.
    archive.status().await;
    assert_eq!(retry_while_rebuilding(async || archive.get(CELL, upto).await).await, Ok(None));
    let status = archive.status().await;
    assert_eq!((status.records, status.damages), (upto - 1, 0));
    assert!(damaged_indexes(&dir) <= 2);
    archive.close().await;
}

/// Counts the damaged indexes that the archive has set aside.
fn damaged_indexes(dir: &TempDir) -> usize {
    let kept = fs::read_dir(dir.path()).unwrap().filter(|entry| {
        let name = entry.as_ref().unwrap().file_name();
        name.to_str().unwrap().starts_with("index.damaged-")
    });
    kept.count()
}

#[tokio::test]
async fn cleanly_closed_index_is_reused_without_rebuild() {
    let dir = TempDir::new().unwrap();
    let archive = open(&dir).await;
    archive.append(records(1..50)).await.unwrap();
    archive.close().await;
    let env = env();
    let opened = Archive::open(&env, dir.path(), Arc::new(SledIndexes), SMALL).await;
    let (archive, report) = opened.unwrap();
    assert_eq!((report.rebuilding, report.notices), (false, Vec::new()));
    assert_eq!(archive.status().await.index_resets, 0);
    assert_eq!(chain(&archive).await.unwrap(), expected_digest(&records(1..50)));
    archive.close().await;
}

/// Returns true if any file under `dir` contains `text`.
fn contains(dir: &Path, text: &[u8]) -> bool {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            contains(&path, text)
        } else {
            fs::read(path).unwrap().windows(text.len()).any(|window| window == text)
        }
    })
}

#[tokio::test]
async fn compaction_leaves_no_hash_of_an_erased_customer_in_any_index() {
    const CUSTOMER: &[u8] = b"web/erased";
    let hash = crate::archive::index::entries::customer_hash(CUSTOMER);
    let dir = TempDir::new().unwrap();
    let archive = open(&dir).await;
    let erased = ArchiveRecord { customer: CUSTOMER.into(), ..record(2) };
    archive.append(vec![record(1), erased]).await.unwrap();
    archive.erase(CELL, [2].into()).await.unwrap();
    assert!(contains(&dir.path().join("index"), &hash));
    let set_aside = dir.path().join("index.damaged-1");
    fs::create_dir(&set_aside).unwrap();
    fs::write(set_aside.join("db"), hash).unwrap();
    archive.compact_index().await.unwrap();
    assert_eq!(chain(&archive).await, Ok(expected_digest(&records(1..2))));
    archive.close().await;
    assert!(!contains(dir.path(), &hash));
}
