//! Keeps a node whose disk was rolled back, or a second process with its ID, out of every Raft
//! group.
//!
//! Both sides of a peer connection exchange an `Attestation` in the handshake, and every later frame
//! carries its sender's log position. The rules are in `incarnation`.
//!
//! Invariant: a node processes a Raft frame only from a peer whose history contains the node's
//! watermark for it. A node that learns of its own rollback records it, and never starts again
//! under that ID.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use platform::Env;
use prost::Message;
use proto_internal::raft::v1 as pb;
use storage::{NodeIdentity, SyncPosition, files};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::recovery::incarnation::{
    self, IdentityConflict, PeerRecord, REFUSALS_TO_STOP, Refusals,
};

/// The file that stores this node's incarnations. It is written at startup.
const INCARNATIONS_FILE: &str = "incarnations";
/// The file that stores the peers' watermarks. It is rewritten while they advance.
const WATERMARKS_FILE: &str = "watermarks";
/// Interval for saving the watermarks, and for sending this node's log position to idle peers.
pub(crate) const WATERMARK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a node keeps running after it learns of its conflict, so that its peers learn of it too.
const NOTICE_PERIOD: Duration = Duration::from_millis(2_500);
const _: () = assert!(2 * WATERMARK_INTERVAL.as_millis() < NOTICE_PERIOD.as_millis());
/// Maximum number of peers that are tracked. It is far above the size of a cluster.
const PEERS_MAX: usize = 4_096;

/// Checks peers, and this node, for rolled-back data and duplicate processes. Cheap to clone.
#[derive(Clone)]
pub struct RollbackGuard {
    shared: Arc<Shared>,
}

struct Shared {
    /// This node's incarnations, oldest first.
    history: Vec<pb::Incarnation>,
    position: SyncPosition,
    peers: Mutex<BTreeMap<u64, PeerRecord>>,
    /// This node's own conflict, once a peer has revealed it.
    own_conflict: watch::Sender<Option<IdentityConflict>>,
    /// Where the state is stored, or `None` if it is kept only in memory.
    files: Option<GuardFiles>,
}

impl RollbackGuard {
    /// Creates a guard that stores nothing and always presents the same incarnation, for tests and
    /// benchmarks that run a group without a data directory. It never detects a rollback.
    #[must_use]
    pub fn disabled() -> Self {
        let history = vec![pb::Incarnation::default()];
        Self::new(history, SyncPosition::default(), BTreeMap::new(), None)
    }

    /// Returns the conflict that an earlier run recorded in the data directory `dir`. A node must not
    /// start if there is one.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub async fn recorded_conflict(
        env: &Env,
        dir: &Path,
        identity: &NodeIdentity,
    ) -> io::Result<Option<IdentityConflict>> {
        let stored = GuardFiles::new(env, dir, identity).read(INCARNATIONS_FILE).await?;
        Ok(IdentityConflict::from_wire(stored.conflict()))
    }

    /// Loads the state from the data directory `dir` and begins a new incarnation, whose log is at
    /// `position`. Check [`Self::recorded_conflict`] first.
    ///
    /// # Errors
    /// Fails if the files cannot be read or written. A full disk is not an error: the node then
    /// continues its previous incarnation.
    pub async fn open(
        env: &Env,
        dir: &Path,
        identity: &NodeIdentity,
        position: SyncPosition,
    ) -> io::Result<Self> {
        let files = GuardFiles::new(env, dir, identity);
        let stored = files.read(INCARNATIONS_FILE).await?;
        let mut next = stored.clone();
        incarnation::begin(&mut next.history, env.random.next_u64(), position.get());
        let history = match files.write(INCARNATIONS_FILE, next.clone()).await {
            Ok(()) => next.history,
            Err(error) if is_full(&error) && !stored.history.is_empty() => stored.history,
            Err(error) => return Err(error),
        };
        let peers = files.read(WATERMARKS_FILE).await?.peers.into_iter();
        let peers = peers.map(|it| (it.node, PeerRecord::stored(it.watermark, it.conflict())));
        Ok(Self::new(history, position, peers.collect(), Some(files)))
    }

    fn new(
        history: Vec<pb::Incarnation>,
        position: SyncPosition,
        peers: BTreeMap<u64, PeerRecord>,
        files: Option<GuardFiles>,
    ) -> Self {
        let shared = Arc::new(Shared {
            history,
            position,
            peers: Mutex::new(peers),
            own_conflict: watch::Sender::new(None),
            files,
        });
        Self { shared }
    }

    /// Returns the peers that this node refuses, keyed by node ID.
    #[must_use]
    pub fn peer_conflicts(&self) -> BTreeMap<u64, IdentityConflict> {
        let (peers, now) = (self.shared.peers.lock(), Instant::now());
        let conflict = |(node, peer): (&u64, &PeerRecord)| Some((*node, peer.conflict(now)?));
        peers.iter().filter_map(conflict).collect()
    }

    /// Waits until a peer reveals that this process must stop, and returns the reason. A conflict that
    /// concerns the data is recorded on disk first.
    pub async fn own_conflict(&self) -> IdentityConflict {
        let mut own = self.shared.own_conflict.subscribe();
        let conflict = loop {
            if let Some(conflict) = *own.borrow_and_update() {
                break conflict;
            }
            platform::changed(&mut own).await;
        };
        if let Some(files) = &self.shared.files
            && conflict != IdentityConflict::DuplicateProcess
        {
            let stored = pb::RollbackGuardFile {
                history: self.shared.history.clone(),
                conflict: IdentityConflict::to_wire(Some(conflict)),
                ..Default::default()
            };
            // Without the record, the peers reveal the conflict again at the next start.
            if let Err(error) = files.write(INCARNATIONS_FILE, stored).await {
                tracing::warn!(%error, "failed to record that this node must not start again");
            }
        }
        sleep(NOTICE_PERIOD).await;
        conflict
    }

    /// Returns this node's log position, to send with a frame.
    pub(crate) fn position(&self) -> u64 {
        self.shared.position.get()
    }

    /// Builds this node's part of a handshake with `peer`.
    pub(crate) fn attest(&self, peer: u64) -> pb::Attestation {
        let own_conflict = *self.shared.own_conflict.borrow();
        let peers = self.shared.peers.lock();
        let peer = peers.get(&peer);
        pb::Attestation {
            history: self.shared.history.clone(),
            conflict: IdentityConflict::to_wire(own_conflict),
            watermark: peer.and_then(|peer| peer.watermark),
            watermark_is_running: peer.is_some_and(|peer| peer.is_running(Instant::now())),
        }
    }

    /// Checks the attestation of `peer`, which may reveal a conflict on either side.
    ///
    /// # Errors
    /// Returns the reason, for the log, if the connection must not be used.
    pub(crate) fn admit(
        &self,
        peer: u64,
        remote: &pb::Attestation,
    ) -> Result<AdmittedPeer, &'static str> {
        let (mut peers, now) = (self.shared.peers.lock(), Instant::now());
        if peers.len() >= PEERS_MAX && !peers.contains_key(&peer) {
            return Err("too many peers");
        }
        let record = peers.entry(peer).or_default();
        self.check_self(remote, &mut record.refusals_received, now)?;
        if let Some(conflict) = IdentityConflict::from_wire(remote.conflict()) {
            record.data_conflict = Some(conflict);
            return Err("the peer must not vote with its data");
        }
        match record.admit(&remote.history, now) {
            Ok(nonce) => Ok(AdmittedPeer { guard: self.clone(), peer, nonce }),
            Err(IdentityConflict::DuplicateProcess) => {
                Err("another process with the peer's node ID is still connected")
            }
            Err(_) => Err("the peer's data was rolled back"),
        }
    }

    /// Compares this node's history with a peer's watermark for it.
    fn check_self(
        &self,
        remote: &pb::Attestation,
        refusals: &mut Refusals,
        now: Instant,
    ) -> Result<(), &'static str> {
        let history = &self.shared.history;
        if let Some(known) = &remote.watermark {
            let is_current = history.last().is_some_and(|own| own.nonce == known.nonce);
            // A copy is not treated as a rollback while the original runs, because rebuilding the
            // copy would remove the original from the cluster.
            if !is_current && remote.watermark_is_running {
                if refusals.record(now) >= REFUSALS_TO_STOP {
                    self.set_own_conflict(IdentityConflict::DuplicateProcess);
                }
                return Err("the peer is still connected to another process with this node's ID");
            }
            *refusals = Refusals::default();
            if !incarnation::contains(history, self.position(), known) {
                self.set_own_conflict(IdentityConflict::RolledBack);
            }
        }
        match *self.shared.own_conflict.borrow() {
            None => Ok(()),
            Some(IdentityConflict::RolledBack) => Err("this node's data was rolled back"),
            Some(IdentityConflict::DuplicateProcess) => Err("this process is a duplicate"),
            Some(IdentityConflict::Diverged) => Err("this node's log has diverged"),
        }
    }

    /// Records that this process must stop. Only the first conflict is kept.
    pub(crate) fn set_own_conflict(&self, conflict: IdentityConflict) {
        self.shared.own_conflict.send_if_modified(|own| {
            let is_first = own.is_none();
            own.get_or_insert(conflict);
            is_first
        });
    }

    /// Saves the watermarks whenever they have changed, and forgets removed peers. Never returns.
    pub(crate) async fn save_watermarks(&self, is_removed: impl Fn(u64) -> bool) {
        let Some(files) = &self.shared.files else {
            return std::future::pending().await;
        };
        let (mut saved, mut is_failing) = (Vec::new(), false);
        loop {
            sleep(WATERMARK_INTERVAL).await;
            let peers: Vec<pb::StoredPeer> = {
                let mut peers = self.shared.peers.lock();
                peers.retain(|node, _| !is_removed(*node));
                let stored = |(node, peer): (&u64, &PeerRecord)| pb::StoredPeer {
                    node: *node,
                    watermark: peer.watermark,
                    conflict: IdentityConflict::to_wire(peer.data_conflict),
                };
                peers.iter().map(stored).collect()
            };
            if peers == saved {
                continue;
            }
            let stored = pb::RollbackGuardFile { peers: peers.clone(), ..Default::default() };
            match files.write(WATERMARKS_FILE, stored).await {
                Ok(()) => (saved, is_failing) = (peers, false),
                Err(error) if !std::mem::replace(&mut is_failing, true) => {
                    tracing::warn!(%error, "failed to save the peers' watermarks; retrying");
                }
                Err(_) => {}
            }
        }
    }
}

/// One open connection with a peer process that passed the handshake.
pub(crate) struct AdmittedPeer {
    guard: RollbackGuard,
    peer: u64,
    nonce: u64,
}

impl AdmittedPeer {
    /// Records the log position in a received frame. Returns false if the frame must be ignored and
    /// the connection closed, because the peer has restarted or this node has a conflict.
    pub(crate) fn observe(&self, position: u64) -> bool {
        let shared = &self.guard.shared;
        if shared.own_conflict.borrow().is_some() {
            return false;
        }
        let mut peers = shared.peers.lock();
        let record = peers.get_mut(&self.peer);
        record.is_some_and(|record| record.observe(self.nonce, position, Instant::now()))
    }
}

impl Drop for AdmittedPeer {
    fn drop(&mut self) {
        if let Some(record) = self.guard.shared.peers.lock().get_mut(&self.peer) {
            record.disconnect(self.nonce);
        }
    }
}

/// The guard's files. Each is a CRC32C checksum followed by a `RollbackGuardFile`.
struct GuardFiles {
    env: Env,
    dir: PathBuf,
    owner: String,
}

impl GuardFiles {
    fn new(env: &Env, dir: &Path, identity: &NodeIdentity) -> Self {
        Self {
            env: env.clone(),
            dir: dir.to_owned(),
            owner: format!("{}/{}", identity.cluster_id, identity.node_id),
        }
    }

    /// Reads a file. The result is empty if the file is missing or corrupt, or if it was written
    /// under an earlier cluster ID or node ID. Peers treat a lost history as a rollback.
    async fn read(&self, name: &str) -> io::Result<pb::RollbackGuardFile> {
        let Some(content) = files::read(&self.env, &self.dir.join(name)).await? else {
            return Ok(Default::default());
        };
        let stored = decode(content);
        if stored.is_none() {
            tracing::warn!(file = name, "ignoring a corrupt file in the data directory");
        }
        Ok((stored.filter(|it| it.owner == self.owner)).unwrap_or_default())
    }

    async fn write(&self, name: &str, mut stored: pb::RollbackGuardFile) -> io::Result<()> {
        stored.owner.clone_from(&self.owner);
        let body = stored.encode_to_vec();
        let content = [&crc32c::crc32c(&body).to_le_bytes()[..], &body].concat();
        files::write(&self.env, &self.dir, name, content.into()).await
    }
}

fn decode(mut content: Bytes) -> Option<pb::RollbackGuardFile> {
    let checksum = content.try_get_u32_le().ok()?;
    let is_intact = checksum == crc32c::crc32c(&content);
    is_intact.then(|| Message::decode(content).ok()).flatten()
}

fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded)
}
