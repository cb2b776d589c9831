//! Repairs a replica whose table or snapshot is damaged.
//!
//! The replica halts, but its log is intact, so it keeps storing entries and voting. Its node asks
//! the leader for a snapshot, which arrives like any other. The replica restores it, applies the
//! later entries from its own log, and resumes.
//!
//! Invariant: a repair drops no log entry, and the damaged files stay until their replacements are
//! durable. An interrupted repair therefore leaves the replica as it was.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::network::RPCOption;
use openraft::raft::SnapshotResponse;
use openraft::{RaftNetworkFactory as _, RaftNetworkV2 as _};
use parking_lot::Mutex;
use platform::AbortOnDrop;
use ports::HaltRemedy;
use storage::{EntryId, GroupId, SnapshotError, SnapshotStore, SnapshotWriter, Table};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::maintenance::GroupMaintenance;
use crate::replica::{
    Replica, ReplicaContext, ReplicaShared, SnapshotBody, Stored, snapshot_index,
};
use crate::transport::serve::RaftInstance;
use crate::transport::{PeerClientFactory, Transport};
use crate::types::{Member, Types, Vote};

/// How often a node repeats its request while one of its replicas needs a repair.
pub const REPAIR_REQUEST_INTERVAL: Duration = Duration::from_secs(1);
/// The time without a request after which a leader gives up. It also ignores requests for this long
/// after a repair, because they may have been sent before its end.
const REQUEST_TIMEOUT: Duration = REPAIR_REQUEST_INTERVAL.saturating_mul(5);

/// Checks, without writing, that a group has a snapshot that covers the `purged` part of its log.
/// Without one, a replica would not even know its group's members.
///
/// # Errors
/// Fails if the snapshot is missing or too old, or if its metadata cannot be read.
pub async fn check_snapshot(
    store: &SnapshotStore,
    group: GroupId,
    purged: Option<EntryId>,
) -> Result<(), SnapshotError> {
    let covered = store.current(group).await?.and_then(|file| snapshot_index(file.meta()));
    match purged {
        Some(EntryId { index, .. }) if covered < Some(index) => {
            Err(SnapshotError::Missing { dir: store.dir().to_owned(), group, index })
        }
        _ => Ok(()),
    }
}

impl ReplicaShared {
    /// Returns true if the replica is halted until it gets a snapshot from its leader.
    pub(crate) fn needs_repair(&self) -> bool {
        self.halted().is_some_and(|halt| halt.remedy == HaltRemedy::Repair)
    }
}

/// Installs a snapshot from the leader. openraft would ignore one that repairs a replica, because
/// it counts a halted replica's entries as applied.
pub(crate) async fn install_snapshot(
    raft: &RaftInstance,
    vote: Vote,
    snapshot: Stored,
) -> io::Result<SnapshotResponse<Types>> {
    let metrics = raft.metrics().borrow_watched().clone();
    let last = snapshot.meta.last_log_id;
    match snapshot.snapshot {
        SnapshotBody::Received(writer) if vote == metrics.vote && last <= metrics.last_applied => {
            let index = last.map(|id| id.index);
            let repair =
                raft.with_state_machine(move |replica| Box::pin(replica.repair(*writer, index)));
            repair.await.map_err(io::Error::other)??;
            Ok(SnapshotResponse::new(vote))
        }
        _ => raft.install_full_snapshot(vote, snapshot).await.map_err(io::Error::other),
    }
}

impl Replica {
    /// Halts the replica until it is repaired.
    pub(crate) fn halt_for_repair(&self, damage: &SnapshotError) {
        let reason = format!(
            "{damage}; it fetches the data again from an intact replica. If there is none, see \
             \"Damaged records file\" in the runbook"
        );
        let group = &*self.context.name;
        tracing::error!(parent: &self.context.span, group, reason, "the replica is halted");
        self.shared.clear_apply_read_failure();
        self.halt_at(self.applied.map_or(0, |id| id.index), &reason, HaltRemedy::Repair);
    }

    /// Returns true if a read has found damage in `table`. The replica is then halted, also after a
    /// restart.
    pub(crate) async fn halt_if_damaged(&self, table: &Table) -> bool {
        let Some(damage) = table.damage() else {
            return false;
        };
        if let Err(error) = table.record_damage().await {
            tracing::warn!(parent: &self.context.span, %error, "failed to record that a table is damaged");
        }
        self.halt_for_repair(&damage);
        true
    }

    /// Halts the replica if its current table is damaged.
    pub(crate) async fn check_table(&mut self) {
        if let Some(table) = self.shared.table()
            && self.shared.halted().is_none()
        {
            self.halt_if_damaged(&table).await;
        }
    }

    /// Replaces damaged data with a received snapshot that ends at the committed entry `index`.
    async fn repair(&mut self, received: SnapshotWriter, index: Option<u64>) -> io::Result<()> {
        if !self.shared.needs_repair() {
            return Ok(());
        }
        // The log may no longer have the entries after an older snapshot.
        let finished = received.finish_unless(|own| snapshot_index(own) > index).await;
        let file = finished.map_err(io::Error::other)?;
        self.current = Some(file.clone());
        if self.restore(&file).await? && self.replay_after(snapshot_index(file.meta())).await? {
            self.shared.halted.send_replace(None);
            self.publish();
            let group = &*self.context.name;
            tracing::info!(parent: &self.context.span, group, "the replica is repaired");
        }
        Ok(())
    }
}

/// What a leader needs to send a snapshot to a damaged replica. Cheap to clone.
#[derive(Clone)]
pub(crate) struct RepairSource {
    pub(crate) raft: RaftInstance,
    pub(crate) shared: Arc<ReplicaShared>,
    pub(crate) context: ReplicaContext,
    pub(crate) transport: Transport,
    pub(crate) maintenance: GroupMaintenance,
}

/// A leader's repair of one member.
struct Repair {
    /// The log index in the member's latest request.
    requests: watch::Sender<u64>,
    _task: AbortOnDrop<()>,
}

/// The repairs that a leader runs, at most one for each member.
#[derive(Default)]
pub(crate) struct Repairs(Mutex<BTreeMap<u64, Repair>>);

impl Repairs {
    /// Starts the repair of `node`, or passes its request to the running one.
    pub(crate) fn request(&self, source: RepairSource, node: u64, member: Member, reached: u64) {
        let mut running = self.0.lock();
        running.retain(|_, repair| !repair.requests.is_closed());
        let repair = running.entry(node).or_insert_with(|| {
            let (requests, mut received) = watch::channel(reached);
            let executor = source.transport.env.raft.clone();
            let task = async move {
                if let Err(error) = source.send(node, &member, &mut received).await {
                    let group = &*source.context.name;
                    tracing::warn!(group, node, %error, "failed to repair a replica; will retry");
                }
                sleep(REQUEST_TIMEOUT).await;
            };
            Repair { requests, _task: executor.spawn("raft-repair", task).abort_on_drop() }
        });
        repair.requests.send_replace(reached);
    }

    /// Ends all repairs.
    pub(crate) fn cancel(&self) {
        self.0.lock().clear();
    }
}

impl RepairSource {
    /// Sends snapshots to `node` until it has one or stops asking.
    async fn send(
        &self,
        node: u64,
        member: &Member,
        requests: &mut watch::Receiver<u64>,
    ) -> io::Result<()> {
        // After a new entry, the snapshot is later than the one that the member has.
        self.raft.write_blank().await.map_err(io::Error::other)?;
        self.maintenance.snapshot().await?;
        let clients = PeerClientFactory::new(self.transport.clone(), self.context.group.0);
        let mut clients = clients.with_log(self.context.log.clone(), &self.shared);
        let mut client = clients.new_client(node, member).await;
        while let Ok(Ok(())) = timeout(REQUEST_TIMEOUT, requests.changed()).await {
            let snapshot = self.raft.get_snapshot().await.map_err(io::Error::other)?;
            let snapshot = snapshot.ok_or_else(|| io::Error::other("the snapshot is missing"))?;
            let metrics = self.raft.metrics().borrow_watched().clone();
            if !metrics.state.is_leader() {
                break;
            }
            // A member that is behind first gets the entries, or a snapshot, from openraft.
            if snapshot.meta.last_log_id.is_some_and(|last| last.index > *requests.borrow()) {
                continue;
            }
            let option = RPCOption::new(REQUEST_TIMEOUT);
            let sending =
                client.full_snapshot(metrics.vote, snapshot, std::future::pending(), option);
            // The transfer logs and counts its own failures.
            if sending.await.is_ok() {
                break;
            }
        }
        Ok(())
    }
}
