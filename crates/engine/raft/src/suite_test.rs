//! Runs openraft's storage test suite against `Log` and `Replica` on an in-memory disk.
//!
//! Multi-node tests are in `cluster_test`.

use std::path::Path;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use storage::{SnapshotStore, Wal, WalOptions};

use crate::erased::ErasedMachine;
use crate::log::Log;
use crate::replica::{Replica, ReplicaContext, ReplicaShared};
use crate::testing::{GROUP, RecordingMachine};
use crate::types::Types;

struct OnMemoryDisk;

impl StoreBuilder<Types, Log, Replica, Wal> for OnMemoryDisk {
    async fn build(&self) -> Result<(Wal, Log, Replica), StorageError<Types>> {
        let env = platform::memory::env(1);
        let (wal, _) = Wal::open(&env, Path::new("/log"), WalOptions::small()).await.unwrap();
        let snapshots = SnapshotStore::open(&env, Path::new("/snapshots")).await.unwrap();
        let shared = ReplicaShared::new();
        let context = ReplicaContext {
            group: GROUP,
            name: "ledger".into(),
            span: env.raft.span().clone(),
            store: snapshots,
            log: wal.group(GROUP),
            compute: env.compute.clone(),
            prefetch_pool: env.compute.clone(),
        };
        let log = Log::new(wal.group(GROUP), shared.clone());
        let replica =
            Replica::new(Box::new(ErasedMachine(RecordingMachine::default())), context, shared);
        Ok((wal, log, replica))
    }
}

#[tokio::test]
async fn log_and_replica_pass_the_storage_suite_of_openraft() {
    Suite::test_all(OnMemoryDisk).await.unwrap();
}
