//! Automatic replacement of a node whose data is corrupt or was rolled back, enabled by
//! `node.replace_damaged`. The node rejoins under a new ID, takes over the votes of its former
//! identity, and has that identity removed.
//!
//! The old ID never votes again, and the new ID starts with an empty log. Corrupt data is moved
//! aside, and deleted only by a purge. An interrupted replacement resumes at the next start. A
//! second corruption on the same disk requires an operator. The `storage` crate detects corruption,
//! the `topology` crate assigns IDs and votes, and `cluster::cells` and `cluster::archive` bring the
//! new replica up to date.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::cells::group_markers;
use cluster::control_state::{CONTROL_GROUP, ControlStateWatch};
use cluster::forward::{Forwarder, millis};
use control_plane::reconcile::SYSTEM_AUTHOR;
use control_plane::watcher::AdvertisedAddresses;
use platform::Env;
use platform::config::Config;
use ports::LeaderClient;
use proto_api::v1::{NodeView, Refusal, RemoveNodeRequest};
use proto_internal::raft::v1::ForwardCall;
use serde::{Deserialize, Serialize};
use storage::{DataDir, GroupId, NodeIdentity, SnapshotError, WalOpenError, files};
use tokio_util::sync::CancellationToken;
use topology::ControlState;
use topology::state::NodeRecord;
use types::ids::{NodeId, RequestId};

use crate::bootstrap::{NodeError, join};

/// The file that lists the peers' addresses, one per line, so that a node with a corrupt log can
/// still find its cluster.
pub const PEERS_FILE: &str = "peers";
/// The file that records the node ID that this node used before its data was found corrupt, until
/// that ID is removed from the cluster.
const FORMER_FILE: &str = "former.toml";
/// The name prefix of the directory that holds corrupt data. The former node ID follows it.
const DAMAGED_DIR_PREFIX: &str = "damaged-";
/// The subdirectories that are moved aside when a node with corrupt data rejoins under a new ID.
/// The archive stays because its contents are verified by hash, and the spool (customer messages
/// stored during an outage) stays because they still have to be delivered.
const MOVED_FOLDERS: [&str; 3] = ["log", "snapshots", "journal"];
/// The separator between the configured node name and the former node ID in a replacement's name.
pub(crate) const REPLACEMENT_SEPARATOR: &str = "-r";
/// Timeout for one node removal request.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay between node removal attempts.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The identity that this node had before it found its data corrupt and rejoined under a new ID.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct FormerIdentity {
    id: u64,
    name: String,
    /// True once all of the former identity's data has been moved aside.
    is_aside: bool,
}

impl FormerIdentity {
    async fn load(env: &Env, dir: &Path) -> io::Result<Option<Self>> {
        let Some(content) = files::read(env, &dir.join(FORMER_FILE)).await? else {
            return Ok(None);
        };
        let text = String::from_utf8_lossy(&content);
        toml::from_str(&text).map(Some).map_err(io::Error::other)
    }

    async fn write(&self, env: &Env, dir: &Path) -> io::Result<()> {
        let text = toml::to_string(self).map_err(io::Error::other)?;
        files::write(env, dir, FORMER_FILE, text.into()).await
    }
}

/// Returns true if a startup error is caused by corrupt or rolled-back data.
///
/// A missing log does not count, because its disk may only be unmounted. A read error does not
/// count either, because it may be transient.
pub fn is_corruption(error: &NodeError) -> bool {
    matches!(
        error,
        NodeError::Log(WalOpenError::Damaged { .. })
            | NodeError::Snapshots(SnapshotError::Damaged { .. } | SnapshotError::Missing { .. })
            | NodeError::RolledBack { .. }
    )
}

/// Returns true if the stored node name is a replacement name derived from the configured name.
pub(crate) fn is_replacement_name(configured: &str, stored: &str) -> bool {
    let rest = stored.strip_prefix(configured);
    let former = rest.and_then(|rest| rest.strip_prefix(REPLACEMENT_SEPARATOR));
    former.is_some_and(|id| id.parse::<u64>().is_ok())
}

/// Rejoins the cluster under a new identity because of `damage`. Returns that identity and the
/// initial list of members.
///
/// # Errors
/// Fails on a disk error, or if the cluster does not accept the node. In the latter case the node's
/// data is left unchanged.
pub async fn rejoin_with_new_id(
    config: &Config,
    env: &Env,
    data: &mut DataDir,
    former: NodeIdentity,
    advertised: &AdvertisedAddresses,
    damage: NodeError,
) -> Result<(NodeIdentity, Vec<NodeView>), NodeError> {
    let dir = data.path().to_owned();
    let aside = damaged_dir(&dir, former.node_id);
    check_first_corruption(env, &dir, &aside, &damage).await?;
    let mut join_attempt = config.clone();
    join_attempt.node.name = replacement_name(config, &former);
    // The cluster's profile may have been changed since this node first joined.
    join_attempt.cluster.profile.clear();
    join_attempt.cluster.join.extend(peers(env, &dir).await?);
    if join_attempt.cluster.join.is_empty() {
        return Err(damage);
    }
    tracing::error!(
        at_node = former.node_name,
        %damage,
        "this node's data is damaged; rejoining the cluster under a new node ID"
    );
    // Store the old identity with the corrupt data, so that it can be inspected as a data
    // directory. The join request ID is stored there too, so that a retry gets the same node ID.
    let mut stored = DataDir::open(env, &aside).await?;
    crate::bootstrap::data_format::initialize(env, &aside).await?;
    // The log is moved there later, or never if the join fails. Write a marker so that a node
    // cannot be started on that directory and vote twice.
    group_markers::write_marker(env, &aside, GroupId(CONTROL_GROUP)).await?;
    stored.claim(former.clone()).await?;
    // A saved peer address may have been reassigned to a node of another cluster.
    let joining = join::join_cluster(&join_attempt, env, &aside, advertised, Some(&former));
    let (identity, members) = joining.await?;
    let former = FormerIdentity { id: former.node_id, name: former.node_name, is_aside: false };
    former.write(env, &dir).await?;
    // The old ID is never used after this point.
    data.replace_identity(identity.clone()).await?;
    move_former_data_aside(env, data).await?;
    Ok((identity, members))
}

/// Moves the former identity's data aside, if that is still pending. Must complete before the new
/// identity writes any data.
///
/// # Errors
/// Fails on a disk error.
pub async fn move_former_data_aside(env: &Env, data: &DataDir) -> io::Result<()> {
    let dir = data.path();
    let Some(former) = FormerIdentity::load(env, dir).await? else {
        return Ok(());
    };
    // If the join never completed, the node still has its old identity and nothing must be moved.
    let is_other = data.identity().is_some_and(|local| local.node_id != former.id);
    if former.is_aside || !is_other {
        return Ok(());
    }
    let aside = damaged_dir(dir, former.id);
    for folder in MOVED_FOLDERS {
        move_files(env, &dir.join(folder), &aside.join(folder), |_| true).await?;
    }
    move_files(env, dir, &aside, group_markers::is_marker).await?;
    let former = FormerIdentity { is_aside: true, ..former };
    former.write(env, dir).await
}

/// Deletes the corrupt data that replacements have moved aside, because it can hold erased bytes.
/// Its directory stays, so a second corruption still requires an operator.
///
/// # Errors
/// Fails on a disk error, or while a replacement is in progress.
pub async fn delete_former_data(env: &Env, dir: &Path) -> io::Result<()> {
    let names = env.disk.list_dirs(dir).await?;
    for name in names.iter().filter(|name| name.starts_with(DAMAGED_DIR_PREFIX)) {
        for folder in MOVED_FOLDERS {
            let folder = dir.join(name).join(folder);
            let files = match env.disk.list(&folder).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                listed => listed?,
            };
            if !files.is_empty() && FormerIdentity::load(env, dir).await?.is_some() {
                return Err(io::Error::other("the node is still replacing its former identity"));
            }
            for file in files {
                env.disk.remove(&folder.join(file)).await?;
            }
            env.disk.sync_dir(&folder).await?;
        }
    }
    Ok(())
}

/// Spawns the tasks that save the peer addresses for a future replacement, and that finish or
/// cancel a replacement in progress.
pub fn spawn_tasks(
    env: &Env,
    dir: PathBuf,
    local: NodeIdentity,
    control: ControlStateWatch,
    forwarder: Forwarder,
    stop: CancellationToken,
) {
    let save_peers = save_peer_addresses(env.clone(), dir.clone(), local.node_id, control.clone());
    let remove_unused = remove_unused_replacement(
        env.clone(),
        dir.clone(),
        local.node_id,
        control.clone(),
        forwarder.clone(),
    );
    let remove_former = remove_former_identity(env.clone(), dir, local, control, forwarder);
    let following = async move {
        let all = futures::future::join3(save_peers, remove_unused, remove_former);
        stop.run_until_cancelled(all).await;
    };
    env.edge.spawn("replacement", following).detach();
}

/// Keeps the file of peer addresses in sync with the control state.
async fn save_peer_addresses(env: Env, dir: PathBuf, local: u64, mut control: ControlStateWatch) {
    let mut stored = String::new();
    loop {
        let peers = {
            let state = control.latest_and_mark_seen();
            let others = state.member_nodes().filter(|(id, _)| id.0 != local);
            let others = others.map(|(_, node)| node.addresses.peer.as_str());
            others.collect::<Vec<_>>().join("\n")
        };
        if peers != stored {
            match files::write(&env, &dir, PEERS_FILE, peers.clone().into()).await {
                Ok(()) => stored = peers,
                Err(error) => {
                    tracing::warn!(%error, "failed to save the peer addresses");
                }
            }
        }
        if control.changed().await.is_err() {
            return;
        }
    }
}

/// Asks the cluster to remove this node's former identity and to transfer its votes to the current
/// one.
async fn remove_former_identity(
    env: Env,
    dir: PathBuf,
    local: NodeIdentity,
    mut control: ControlStateWatch,
    forwarder: Forwarder,
) {
    let former = match FormerIdentity::load(&env, &dir).await {
        Ok(Some(former)) if former.id != local.node_id => former,
        Ok(_) => return,
        Err(error) => {
            tracing::warn!(%error, "failed to read this node's former identity");
            return;
        }
    };
    let removal_state = |state: &ControlState| {
        let stays = |id| state.nodes.get(&NodeId(id)).is_some_and(NodeRecord::is_active);
        match (stays(local.node_id), stays(former.id)) {
            (true, false) => RemovalState::Removed,
            (true, true) => RemovalState::Request {
                request_id: format!("damaged-{}", former.id),
                node: former.name.clone(),
                successor: local.node_name.clone(),
            },
            (false, _) => RemovalState::Wait,
        }
    };
    if !request_until_removed(&env, &mut control, &forwarder, removal_state).await {
        return;
    }
    let folder = damaged_dir(&dir, former.id).display().to_string();
    tracing::warn!(
        at_node = local.node_name,
        former = former.name,
        folder,
        "this node has replaced its former identity; the directory with the corrupt data can be deleted"
    );
    if let Err(error) = files::remove(&env, &dir, FORMER_FILE).await {
        tracing::warn!(%error, "failed to delete the record of the former identity; will retry at the next start");
    }
}

/// Asks the cluster to remove a replacement identity that will never be used.
///
/// This happens when the replacement's join succeeded but the response was lost, and this node's
/// data has since become readable again.
async fn remove_unused_replacement(
    env: Env,
    dir: PathBuf,
    local: u64,
    mut control: ControlStateWatch,
    forwarder: Forwarder,
) {
    let aside = damaged_dir(&dir, local);
    let join_attempt = match join::pending_request(&env, &aside).await {
        Ok(Some(join_attempt)) => join_attempt,
        Ok(None) => return,
        Err(error) => {
            tracing::warn!(%error, "failed to check for an unfinished replacement of this node");
            return;
        }
    };
    let removal_state = |state: &ControlState| match node_created_by(state, &join_attempt) {
        // Keep the request ID until the removal is complete, because until then the same request
        // would return the same node.
        Some((_, node)) if node.removed_wall_ms.is_some() => RemovalState::Removed,
        Some((id, node)) if node.is_active() => RemovalState::Request {
            request_id: format!("undamaged-{id}"),
            node: node.name.to_string(),
            successor: String::new(),
        },
        _ => RemovalState::Wait,
    };
    if !request_until_removed(&env, &mut control, &forwarder, removal_state).await {
        return;
    }
    if let Err(error) = join::clear_pending_request(&env, &aside).await {
        tracing::warn!(%error, "failed to delete the join request of an unused replacement; will retry at the next start");
    }
}

/// The progress of a node's removal from the cluster.
enum RemovalState {
    /// The node has been removed.
    Removed,
    /// The removal must be requested. The node's voter roles go to `successor`, or to any eligible
    /// node if that is empty.
    Request { request_id: String, node: String, successor: String },
    /// The control state must change before the removal can proceed.
    Wait,
}

/// Requests a node's removal until it is gone, logging a refusal only when its reason changes.
/// Returns false if this node shuts down first.
async fn request_until_removed(
    env: &Env,
    control: &mut ControlStateWatch,
    forwarder: &Forwarder,
    removal_state: impl Fn(&ControlState) -> RemovalState,
) -> bool {
    let mut last_logged = String::new();
    loop {
        let removal = removal_state(&control.latest_and_mark_seen());
        match removal {
            RemovalState::Removed => return true,
            RemovalState::Request { request_id, node, successor } => {
                let answer = request_removal(forwarder, request_id, &node, &successor).await;
                if let Err(refusal) = answer
                    && last_logged != refusal.message
                {
                    let reason = &refusal.message;
                    tracing::warn!(node, reason, "cannot remove a node yet; retrying");
                    last_logged = refusal.message;
                }
                tokio::time::sleep(env.random.jitter(RETRY_DELAY, 0.5)).await;
            }
            RemovalState::Wait => {
                if control.changed().await.is_err() {
                    return false;
                }
            }
        }
    }
}

/// Finds the node that was created by the given join request.
fn node_created_by<'a>(
    state: &'a ControlState,
    request: &str,
) -> Option<(&'a NodeId, &'a NodeRecord)> {
    let request = RequestId::new(request).ok()?;
    let is_it = |node: &NodeRecord| node.request_id.as_ref() == Some(&request);
    state.nodes.iter().find(|(_, node)| is_it(node))
}

/// Sends one node removal request to the control group.
async fn request_removal(
    forwarder: &Forwarder,
    request_id: String,
    node: &str,
    successor: &str,
) -> Result<(), Refusal> {
    let request = RemoveNodeRequest {
        request_id,
        node: node.to_owned(),
        successor: successor.to_owned(),
        requested_by: SYSTEM_AUTHOR.to_owned(),
        accept_data_loss: false,
    };
    let call = ForwardCall {
        group: CONTROL_GROUP,
        deadline_ms: millis(REMOVE_TIMEOUT),
        ..ForwardCall::new(&request)
    };
    forwarder.call(call).await.map(drop)
}

/// Fails if this disk already holds data from an earlier corruption. Repeated corruption needs an
/// operator's attention.
async fn check_first_corruption(
    env: &Env,
    dir: &Path,
    damaged_dir: &Path,
    damage: &NodeError,
) -> Result<(), NodeError> {
    let folders = env.disk.list_dirs(dir).await?.into_iter();
    let earlier = folders.filter(|name| name.starts_with(DAMAGED_DIR_PREFIX));
    let mut earlier = earlier.map(|name| dir.join(name));
    match earlier.find(|folder| folder != damaged_dir) {
        Some(folder) => Err(NodeError::RepeatedCorruption {
            damage: damage.to_string(),
            folder: folder.display().to_string(),
        }),
        None => Ok(()),
    }
}

/// Returns the directory that holds the corrupt data of a former node ID.
fn damaged_dir(dir: &Path, node: u64) -> PathBuf {
    dir.join(format!("{DAMAGED_DIR_PREFIX}{node}"))
}

/// Returns the name for the replacement node. Node names must be unique, and the configuration
/// still has the original name.
fn replacement_name(config: &Config, former: &NodeIdentity) -> String {
    let first = match config.node.name.as_str() {
        "" => former.node_name.as_str(),
        name => name,
    };
    format!("{first}{REPLACEMENT_SEPARATOR}{}", former.node_id)
}

async fn peers(env: &Env, dir: &Path) -> io::Result<Vec<String>> {
    let stored = files::read(env, &dir.join(PEERS_FILE)).await?;
    let stored = stored.unwrap_or_default();
    let stored = String::from_utf8_lossy(&stored);
    Ok(stored.lines().map(str::to_owned).collect())
}

async fn move_files(env: &Env, from: &Path, to: &Path, which: fn(&str) -> bool) -> io::Result<()> {
    let names = match env.disk.list(from).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        listed => listed?,
    };
    env.disk.create_dir_all(to).await?;
    for name in names.iter().filter(|name| which(name)) {
        env.disk.rename(&from.join(name), &to.join(name)).await?;
    }
    // Sync the destination first. If only the removal from the source were durable, a crash would
    // lose the files.
    env.disk.sync_dir(to).await?;
    env.disk.sync_dir(from).await
}

#[cfg(test)]
mod tests {
    use platform::memory;

    use super::*;

    fn identity(node_id: u64) -> NodeIdentity {
        NodeIdentity {
            cluster_id: "c-1".to_owned(),
            node_id,
            node_name: "fra-n1".to_owned(),
            site: "fra".to_owned(),
            region: "eu".to_owned(),
            profile: "lan".to_owned(),
        }
    }

    #[tokio::test]
    async fn former_data_is_moved_aside_once_and_only_after_the_identity_changes() {
        const SEGMENT: &str = "0000000001.wal";
        const MARK: &str = "started-0";
        let env = memory::env(1);
        let dir = Path::new("/data");
        let log = dir.join("log");
        let mut data = DataDir::open(&env, dir).await.unwrap();
        data.claim(identity(2)).await.unwrap();
        let mark = files::write(&env, dir, MARK, "old".into());
        mark.await.unwrap();
        let old = files::write(&env, &log, SEGMENT, "old".into());
        old.await.unwrap();
        let former = FormerIdentity { id: 2, name: "fra-n1".to_owned(), is_aside: false };
        former.write(&env, dir).await.unwrap();
        let mark = dir.join(MARK);
        move_former_data_aside(&env, &data).await.unwrap();
        let unanswered = files::read(&env, &mark).await.unwrap();
        assert!(unanswered.is_some(), "nothing moves until the node has a new identity");

        data.replace_identity(identity(4)).await.unwrap();
        move_former_data_aside(&env, &data).await.unwrap();
        assert_eq!(files::read(&env, &mark).await.unwrap(), None);
        let stored = dir.join("damaged-2/log").join(SEGMENT);
        let stored = files::read(&env, &stored).await.unwrap();
        assert_eq!(stored.as_deref(), Some(&b"old"[..]));

        let new = files::write(&env, &log, SEGMENT, "new".into());
        new.await.unwrap();
        move_former_data_aside(&env, &data).await.unwrap();
        assert_eq!(env.disk.list(&log).await.unwrap(), [SEGMENT]);

        assert!(delete_former_data(&env, dir).await.is_err(), "the replacement is in progress");
        files::remove(&env, dir, FORMER_FILE).await.unwrap();
        delete_former_data(&env, dir).await.unwrap();
        let stored = dir.join("damaged-2/log").join(SEGMENT);
        assert_eq!(files::read(&env, &stored).await.unwrap(), None);
    }

    #[test]
    fn replacement_name_is_the_configured_name_plus_the_former_id() {
        let was = |stored| is_replacement_name("fra-n1", stored);
        assert!(was("fra-n1-r2"));
        assert!(!was("fra-n1") && !was("fra-n12") && !was("fra-n1-rest"));
    }
}
