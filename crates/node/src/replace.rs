//! Automatic replacement of a node whose data is corrupt, enabled by `node.replace_damaged`. The
//! node rejoins under a new ID, takes over the votes of its former identity, and has that identity
//! removed.
//!
//! The old ID never votes again, and the new ID starts with an empty log. Corrupt data is moved
//! aside and never deleted. An interrupted replacement resumes at the next start. A second
//! corruption on the same disk requires an operator. The `storage` crate detects corruption, the
//! `topology` crate assigns IDs and votes, and the `members` and `archive` modules bring the new
//! replica up to date.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use domain::control::ControlParts;
use domain::control::state::Node;
use domain::ids::{NodeId, RequestId};
use pb::api::v1::{NodeView, Refusal, RemoveNodeRequest};
use pb::raft::v1::{ForwardCall, forward_call};
use ports::Door;
use runtime::Env;
use serde::{Deserialize, Serialize};
use store::{DataDir, GroupId, Identity, OpenError, SnapshotError};

use crate::config::Config;
use crate::control::reconcile::SYSTEM;
use crate::control::{CONTROL_GROUP, StateWatch};
use crate::doors::{Doors, millis};
use crate::error::NodeError;
use crate::files;
use crate::join::{self, Advertised};
use crate::marks;
use crate::start::Running;

/// The file that lists the peers' addresses, one per line, so that a node with a corrupt log can
/// still find its cluster.
const PEERS_FILE: &str = "peers";
/// The file that records this node's former identity until that identity is removed from the
/// cluster.
const FORMER_FILE: &str = "former.toml";
/// The name prefix of the directory that holds corrupt data. The former node ID follows it.
const ASIDE: &str = "damaged-";
/// The subdirectories that are moved aside. The archive stays because its ranges are verified by
/// hash, and the spool stays because its messages still have to be delivered.
const FOLDERS: [&str; 3] = ["log", "snapshots", "journal"];
/// The separator between the configured node name and the former node ID in a replacement's name.
const WAS: &str = "-r";
/// Timeout for one node removal request.
const ASK_WAIT: Duration = Duration::from_secs(5);
/// Delay between node removal attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// The identity that this node had before it was replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Former {
    id: u64,
    name: String,
    /// True once all of the former identity's data has been moved aside.
    is_aside: bool,
}

impl Former {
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

/// Returns true if a startup error is caused by corrupt data.
///
/// A missing log does not count, because its disk may only be unmounted. A read error does not
/// count either, because it may be transient.
pub(crate) fn is_damage(error: &NodeError) -> bool {
    matches!(
        error,
        NodeError::Log(OpenError::Damaged { .. })
            | NodeError::Snapshots(SnapshotError::Damaged { .. })
    )
}

/// Returns true if the stored node name is a replacement name derived from the configured name.
pub(crate) fn came_back_as(configured: &str, kept: &str) -> bool {
    let rest = kept.strip_prefix(configured);
    let former = rest.and_then(|rest| rest.strip_prefix(WAS));
    former.is_some_and(|id| id.parse::<u64>().is_ok())
}

/// Rejoins the cluster under a new identity because of `damage`. Returns that identity and the
/// initial list of members.
///
/// # Errors
/// Fails on a disk error, or if the cluster does not accept the node. In the latter case the node's
/// data is left unchanged.
pub(crate) async fn join_anew(
    (config, env): (&Config, &Env),
    data: &mut DataDir,
    former: Identity,
    advertised: &Advertised,
    damage: NodeError,
) -> Result<(Identity, Vec<NodeView>), NodeError> {
    let dir = data.path().to_owned();
    let aside = aside(&dir, former.node_id);
    check_first(env, &dir, &aside, &damage).await?;
    let mut asked = config.clone();
    asked.node.name = name_after(config, &former);
    asked.cluster.join.extend(peers(env, &dir).await?);
    if asked.cluster.join.is_empty() {
        return Err(damage);
    }
    tracing::error!(
        at_node = former.node_name,
        %damage,
        "this node's data is corrupt; rejoining the cluster under a new node ID"
    );
    // Store the old identity with the corrupt data, so that it can be inspected as a data
    // directory. The join request ID is stored there too, so that a retry gets the same node ID.
    let mut kept = DataDir::open(env, &aside).await?;
    // The log is moved there later, or never if the join fails. Write a marker so that a node
    // cannot be started on that directory and vote twice.
    marks::leave(env, &aside, GroupId(CONTROL_GROUP)).await?;
    kept.claim(former.clone()).await?;
    let (identity, members) = join::join(&asked, env, &aside, advertised).await?;
    let former = Former {
        id: former.node_id,
        name: former.node_name,
        is_aside: false,
    };
    former.write(env, &dir).await?;
    // The old ID is never used after this point.
    data.succeed(identity.clone()).await?;
    set_aside(env, data).await?;
    Ok((identity, members))
}

/// Moves the former identity's data aside, if that is still pending. Must complete before the new
/// identity writes any data.
///
/// # Errors
/// Fails on a disk error.
pub(crate) async fn set_aside(env: &Env, data: &DataDir) -> io::Result<()> {
    let dir = data.path();
    let Some(former) = Former::load(env, dir).await? else {
        return Ok(());
    };
    // If the join never completed, the node still has its old identity and nothing must be moved.
    let is_other = data.identity().is_some_and(|us| us.node_id != former.id);
    if former.is_aside || !is_other {
        return Ok(());
    }
    let aside = aside(dir, former.id);
    for folder in FOLDERS {
        move_files(env, (&dir.join(folder), &aside.join(folder)), |_| true).await?;
    }
    move_files(env, (dir, &aside), marks::is_mark).await?;
    let former = Former {
        is_aside: true,
        ..former
    };
    former.write(env, dir).await
}

/// Spawns the tasks that save the peer addresses for a future replacement, and that finish or
/// cancel a replacement in progress.
pub(crate) fn follow(env: &Env, dir: PathBuf, node: &Running) {
    let (us, control) = (node.identity.clone(), node.cluster.follow());
    let here = (env.clone(), dir);
    let keeping = keep_peers(here.clone(), us.node_id, control.clone());
    let calling = call_off(
        here.clone(),
        us.node_id,
        control.clone(),
        node.doors.clone(),
    );
    let ending = take_out(here, us, control, node.doors.clone());
    let stop = node.stop.token();
    let following = async move {
        let all = futures::future::join3(keeping, calling, ending);
        stop.unless(all).await;
    };
    env.edge.spawn("replacement", following).detach();
}

/// Keeps the file of peer addresses in sync with the control state.
async fn keep_peers((env, dir): (Env, PathBuf), us: u64, mut control: StateWatch) {
    let mut kept = String::new();
    loop {
        let peers = {
            let parts = control.seen();
            let others = parts.living_nodes().filter(|(id, _)| id.0 != us);
            let others = others.map(|(_, node)| node.addresses.peer.as_str());
            others.collect::<Vec<_>>().join("\n")
        };
        if peers != kept {
            match files::write(&env, &dir, PEERS_FILE, peers.clone().into()).await {
                Ok(()) => kept = peers,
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
async fn take_out((env, dir): (Env, PathBuf), us: Identity, mut control: StateWatch, doors: Doors) {
    let former = match Former::load(&env, &dir).await {
        Ok(Some(former)) if former.id != us.node_id => former,
        Ok(_) => return,
        Err(error) => {
            tracing::warn!(%error, "failed to read this node's former identity");
            return;
        }
    };
    let look = |parts: &ControlParts| {
        let stays = |id| parts.nodes.get(&NodeId(id)).is_some_and(Node::stays);
        match (stays(us.node_id), stays(former.id)) {
            (true, false) => Leaving::Gone,
            (true, true) => Leaving::Ask {
                request_id: format!("damaged-{}", former.id),
                node: former.name.clone(),
                successor: us.node_name.clone(),
            },
            (false, _) => Leaving::Wait,
        }
    };
    if !until_gone(&env, &mut control, &doors, look).await {
        return;
    }
    let folder = aside(&dir, former.id).display().to_string();
    tracing::warn!(
        at_node = us.node_name,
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
async fn call_off((env, dir): (Env, PathBuf), us: u64, mut control: StateWatch, doors: Doors) {
    let aside = aside(&dir, us);
    let asked = match join::asked(&env, &aside).await {
        Ok(Some(asked)) => asked,
        Ok(None) => return,
        Err(error) => {
            tracing::warn!(%error, "failed to check for an unfinished replacement of this node");
            return;
        }
    };
    let look = |parts: &ControlParts| match made_by(parts, &asked) {
        // Keep the request ID until the removal is complete, because until then the same request
        // would return the same node.
        Some((_, node)) if node.removed_wall_ms.is_some() => Leaving::Gone,
        Some((id, node)) if node.stays() => Leaving::Ask {
            request_id: format!("undamaged-{id}"),
            node: node.name.to_string(),
            successor: String::new(),
        },
        _ => Leaving::Wait,
    };
    if !until_gone(&env, &mut control, &doors, look).await {
        return;
    }
    if let Err(error) = join::forget(&env, &aside).await {
        tracing::warn!(%error, "failed to delete the join request of an unused replacement; will retry at the next start");
    }
}

/// The progress of a node's removal from the cluster.
enum Leaving {
    /// The node has been removed.
    Gone,
    /// The removal must be requested. The node's votes go to `successor`, or to any eligible node
    /// if that is empty.
    Ask {
        request_id: String,
        node: String,
        successor: String,
    },
    /// The control state must change before the removal can proceed.
    Wait,
}

/// Requests a node's removal until it is gone, logging a refusal only when its reason changes.
/// Returns false if this node shuts down first.
async fn until_gone(
    env: &Env,
    control: &mut StateWatch,
    doors: &Doors,
    look: impl Fn(&ControlParts) -> Leaving,
) -> bool {
    let mut told = String::new();
    loop {
        let leaving = look(&control.seen());
        match leaving {
            Leaving::Gone => return true,
            Leaving::Ask {
                request_id,
                node,
                successor,
            } => {
                let answer = ask(doors, request_id, (&node, &successor)).await;
                if let Err(refusal) = answer
                    && told != refusal.message
                {
                    let reason = &refusal.message;
                    tracing::warn!(node, reason, "cannot remove a node yet; retrying");
                    told = refusal.message;
                }
                tokio::time::sleep(env.random.jitter(PAUSE, 0.5)).await;
            }
            Leaving::Wait => {
                if control.changed().await.is_err() {
                    return false;
                }
            }
        }
    }
}

/// Finds the node that was created by the given join request.
fn made_by<'a>(parts: &'a ControlParts, request: &str) -> Option<(&'a NodeId, &'a Node)> {
    let request = RequestId::new(request).ok()?;
    let is_it = |node: &Node| node.request_id.as_ref() == Some(&request);
    parts.nodes.iter().find(|(_, node)| is_it(node))
}

/// Sends one node removal request to the control group.
async fn ask(
    doors: &Doors,
    request_id: String,
    (node, successor): (&str, &str),
) -> Result<(), Refusal> {
    let request = RemoveNodeRequest {
        request_id,
        node: node.to_owned(),
        successor: successor.to_owned(),
        staff: SYSTEM.to_owned(),
    };
    let call = ForwardCall {
        group: CONTROL_GROUP,
        deadline_ms: millis(ASK_WAIT),
        request: Some(forward_call::Request::RemoveNode(request)),
        ..ForwardCall::default()
    };
    doors.call(call).await.map(drop)
}

/// Fails if this disk already holds data from an earlier corruption. Repeated corruption needs an
/// operator's attention.
async fn check_first(
    env: &Env,
    dir: &Path,
    aside: &Path,
    damage: &NodeError,
) -> Result<(), NodeError> {
    let folders = env.disk.list_dirs(dir).await?.into_iter();
    let earlier = folders.filter(|name| name.starts_with(ASIDE));
    let mut earlier = earlier.map(|name| dir.join(name));
    match earlier.find(|folder| folder != aside) {
        Some(folder) => Err(NodeError::DamagedAgain {
            damage: damage.to_string(),
            folder: folder.display().to_string(),
        }),
        None => Ok(()),
    }
}

/// Returns the directory that holds the corrupt data of a former node ID.
fn aside(dir: &Path, node: u64) -> PathBuf {
    dir.join(format!("{ASIDE}{node}"))
}

/// Returns the name for the replacement node. Node names must be unique, and the configuration
/// still has the original name.
fn name_after(config: &Config, former: &Identity) -> String {
    let first = match config.node.name.as_str() {
        "" => former.node_name.as_str(),
        name => name,
    };
    format!("{first}{WAS}{}", former.node_id)
}

async fn peers(env: &Env, dir: &Path) -> io::Result<Vec<String>> {
    let kept = files::read(env, &dir.join(PEERS_FILE)).await?;
    let kept = kept.unwrap_or_default();
    let kept = String::from_utf8_lossy(&kept);
    Ok(kept.lines().map(str::to_owned).collect())
}

async fn move_files(
    env: &Env,
    (from, to): (&Path, &Path),
    which: fn(&str) -> bool,
) -> io::Result<()> {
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
    use runtime::memory;

    use super::*;

    fn identity(node_id: u64) -> Identity {
        Identity {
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
        let former = Former {
            id: 2,
            name: "fra-n1".to_owned(),
            is_aside: false,
        };
        former.write(&env, dir).await.unwrap();
        let mark = dir.join(MARK);
        set_aside(&env, &data).await.unwrap();
        let unanswered = files::read(&env, &mark).await.unwrap();
        assert!(unanswered.is_some(), "nothing moves until the node has a new identity");

        data.succeed(identity(4)).await.unwrap();
        set_aside(&env, &data).await.unwrap();
        assert_eq!(files::read(&env, &mark).await.unwrap(), None);
        let kept = dir.join("damaged-2/log").join(SEGMENT);
        let kept = files::read(&env, &kept).await.unwrap();
        assert_eq!(kept.as_deref(), Some(&b"old"[..]));

        let new = files::write(&env, &log, SEGMENT, "new".into());
        new.await.unwrap();
        set_aside(&env, &data).await.unwrap();
        assert_eq!(env.disk.list(&log).await.unwrap(), [SEGMENT]);
    }

    #[test]
    fn replacement_name_is_the_configured_name_plus_the_former_id() {
        let was = |kept| came_back_as("fra-n1", kept);
        assert!(was("fra-n1-r2"));
        assert!(!was("fra-n1") && !was("fra-n12") && !was("fra-n1-rest"));
    }
}
