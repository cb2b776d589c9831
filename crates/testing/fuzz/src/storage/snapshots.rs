//! Fuzzes snapshot files.
//!
//! A snapshot that is read without error must have all its chunks. The contents of the chunks are
//! fuzzed in `state_machines`.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use platform::memory::MemoryDisk;
use storage::{GroupId, SnapshotStore};

use crate::fixtures;
use crate::sandbox::{block_on, env, write_file};
use crate::storage::checksums;

const GROUP: GroupId = GroupId(1);

fn dir() -> &'static Path {
    Path::new("/snapshots")
}

/// Fuzzes a snapshot file. Checksums are repaired if the first byte is odd.
pub fn snapshot_file(data: &[u8]) {
    let Some((mode, file)) = data.split_first() else {
        return;
    };
    let mut file = file.to_vec();
    if mode % 2 == 1 {
        checksums::snapshot(&mut file);
    }
    block_on(read(&file));
}

async fn read(file: &[u8]) {
    let disk = MemoryDisk::default();
    write_file(&disk, &dir().join("0000000001-0000000000000001.snap"), file).await;
    let store = SnapshotStore::open_read_only(Arc::new(disk), dir());
    let Ok(current) = store.current(GROUP).await else {
        return;
    };
    let snapshot = current.expect("the directory contains a snapshot of the group");
    let mut reader = snapshot.reader();
    let (mut chunks, mut bytes) = (0, snapshot.meta().len());
    while let Ok(chunk) = reader.next_chunk().await {
        let Some(chunk) = chunk else {
            assert_eq!(chunks, snapshot.chunks(), "a complete snapshot must have all its chunks");
            return;
        };
        chunks += 1;
        bytes += chunk.len();
        assert!(bytes < file.len(), "chunks must not be larger than their file");
    }
}

/// Returns a small snapshot file written by `storage`.
pub fn seeds() -> Vec<Vec<u8>> {
    let written = block_on(async {
        let disk = MemoryDisk::default();
        let store = SnapshotStore::open(&env(&disk), dir()).await?;
        for chunks in [vec![], vec![Bytes::from_static(b"one"), fixtures::blob(40)]] {
            let mut writer = store.begin(GROUP, Bytes::from_static(b"header")).await?;
            for chunk in chunks {
                writer.write(chunk).await?;
            }
            writer.finish().await?;
        }
        let path = disk.paths().pop();
        Ok::<_, storage::SnapshotError>(path.and_then(|path| disk.content(&path)))
    });
    let file = written.ok().flatten().expect("writing a snapshot to an in-memory disk cannot fail");
    vec![[&[1], &file[..]].concat()]
}
