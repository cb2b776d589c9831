//! State shared by all Raft groups on a node: its identity, peer connections and gRPC service.
//!
//! All groups share three connections per peer, and only one group serializes a snapshot at a time.
//! Individual groups are in `group`. The node owns the listening socket.

use std::sync::Arc;

use grpc::raft::v1::raft_service_server::RaftServiceServer;
use platform::{Compute, Env};
use storage::{GroupId, Wal};
use tokio::sync::Semaphore;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::election::profile::Profile;
use crate::election::ticks::TickSchedule;
use crate::error::StartError;
use crate::log::write_initial_vote;
use crate::recovery::rollback_guard::RollbackGuard;
use crate::transport::directory::Directory;
use crate::transport::{Identity, Inbox, RECEIVE_BYTES_MAX, Transport};

/// The number of replicas that can wait for the disk at the same time.
const PREFETCH_THREADS: usize = 2;

/// Hosts the Raft groups of one node. Cheap to clone.
#[derive(Clone)]
pub struct Host {
    pub(crate) transport: Transport,
    /// A single permit that a Raft group holds while it serializes a snapshot, so that only one
    /// group on the node does so at a time.
    pub(crate) snapshot_permit: Arc<Semaphore>,
    /// Aligns the periodic openraft timer ticks of this node's replicas, so that one wakeup serves
    /// all of them.
    pub(crate) tick_schedule: TickSchedule,
    /// See `ReplicaContext::prefetch_pool`.
    pub(crate) prefetch_pool: Compute,
    stop: Arc<DropGuard>,
}

impl Host {
    /// Creates a host with no groups. Peer addresses come from `directory`, which may change at any
    /// time. `guard` decides which peer processes are admitted.
    #[must_use]
    pub fn new(env: Env, identity: Identity, directory: Directory, guard: RollbackGuard) -> Self {
        let stop = Arc::new(CancellationToken::new().drop_guard());
        let tick_schedule = TickSchedule::with_random_phase(&env.random);
        // Without threads of its own, `apply` shares those of the queries.
        let prefetch_pool = env.disk_reads.sibling(PREFETCH_THREADS);
        let prefetch_pool = prefetch_pool.unwrap_or_else(|_| env.disk_reads.clone());
        let transport = Transport::new(env, identity, directory, guard, stop.token().clone());
        let exchange = transport.clone().exchange_watermarks();
        transport.env.raft.spawn("raft-watermarks", exchange).detach();
        Self {
            transport,
            snapshot_permit: Arc::new(Semaphore::new(1)),
            tick_schedule,
            prefetch_pool,
            stop,
        }
    }

    /// Returns the directory of the peers.
    #[must_use]
    pub fn directory(&self) -> &Directory {
        &self.transport.directory
    }

    /// Returns the timing profile that the groups use.
    #[must_use]
    pub fn profile(&self) -> Profile {
        self.transport.profile()
    }

    /// Changes the timing profile of all groups, while they run.
    pub fn set_profile(&self, profile: Profile) {
        self.transport.profile.set(profile);
    }

    /// Returns the gRPC service to mount on the peer listener. Configure the server with
    /// [`crate::configure_server`].
    #[must_use]
    pub fn service(&self) -> RaftServiceServer<Inbox> {
        RaftServiceServer::new(Inbox::new(self.transport.clone()))
            .max_decoding_message_size(RECEIVE_BYTES_MAX)
            .max_encoding_message_size(RECEIVE_BYTES_MAX)
    }

    /// Durably initializes the log of a group that has never run on this node.
    ///
    /// This writes a vote for term 0, which is what openraft assumes when no vote is stored. A log
    /// that already has a vote or entries is unchanged. Afterward, an empty log indicates data
    /// loss.
    ///
    /// # Errors
    /// Fails if the vote cannot be written.
    pub async fn initialize_log(&self, wal: &Wal, group: GroupId) -> Result<(), StartError> {
        let log = wal.group(group);
        if log.vote().is_some() || log.last().is_some() {
            return Ok(());
        }
        let written = write_initial_vote(&log, self.transport.identity.node_id).await;
        written.map_err(|error| StartError::Storage { group, reason: error.to_string() })
    }

    /// Closes all connections to and from peers. Shut down each group before calling this.
    pub fn stop(&self) {
        self.stop.token().cancel();
    }
}
