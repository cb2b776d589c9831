//! Builds the data directory of a new single-node cluster from the states in a backup.
//!
//! The cluster gets a new ID, CA and cluster key, so the old cluster's nodes and tokens are
//! refused. It also begins an [`era`](crate::bootstrap::era), so it issues no number that the old
//! cluster has issued. The identity is written last, so a directory whose restore was interrupted
//! never starts. The cells' states are from slightly different moments, and reconcile their shared
//! work like those of a recovered cluster. `admin::backup` reads and verifies the backup.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use cluster::cells::group_markers;
use cluster::control_state::CONTROL_GROUP;
use codec::snapshot::{decode_cell_with, decode_control};
use futures::{Stream, TryStreamExt as _};
use platform::Env;
use platform::config::Config;
use platform::keyring::Keyring;
use storage::archive::{ArchiveOptions, SealPosition};
use storage::{DataDir, GroupId, NodeIdentity, SnapshotStore, TableView, Wal};
use topology::command::{ClusterId, NodeAddresses, NodeCredential};
use topology::state::NodeRecord;
use topology::{ControlCommand, ControlEntry, ControlStateMachine};
use types::ids::{CellId, NodeName, SiteId};
use types::version::NEWEST_VERSION;

use crate::bootstrap::era::{self, EraWriter};
use crate::bootstrap::{certificates, cluster_key, wal_options};

/// The entries of a data directory that show that a node or a restore has used it.
const NODE_DATA: [&str; 6] =
    ["identity", "cluster.key", "log", "snapshots", "archive", "attachments"];

/// A Raft group's state, as `raft::ExportedState` describes it.
pub struct GroupState {
    /// The index of the last entry that the state contains.
    pub index: u64,
    /// The snapshot's chunks.
    pub chunks: Vec<Bytes>,
}

/// Checks that the configured data directory holds no node's data. It need not exist.
///
/// # Errors
/// Fails with `AlreadyExists` if it does, or if it cannot be listed.
pub async fn check_empty(config: &Config, env: &Env) -> io::Result<()> {
    let dir = Path::new(&config.node.data_dir);
    let names = match futures::try_join!(env.disk.list(dir), env.disk.list_dirs(dir)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        listed => <[_; 2]>::from(listed?).concat(),
    };
    match names.iter().find(|name| NODE_DATA.contains(&name.as_str())) {
        None => Ok(()),
        Some(name) => Err(io::Error::new(
            io::ErrorKind::AlreadyExists,
            format!("{} already holds a node's data ({name})", dir.display()),
        )),
    }
}

/// A restore that has been checked against the backup's control state, and has written nothing.
pub struct RestorePlan {
    control: ControlStateMachine,
    site: SiteId,
    cells: BTreeSet<CellId>,
}

impl RestorePlan {
    /// Checks that the configured node may hold `cells`.
    ///
    /// # Errors
    /// Fails with `InvalidInput` if the node's site or timing profile is not the cluster's, or if a
    /// cell's data residency excludes the site.
    pub fn new(config: &Config, control: GroupState, cells: &[u32]) -> io::Result<Self> {
        let refuse = |message: String| Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        let machine = decode_control(&control.chunks).map_err(io::Error::other)?;
        let (state, name) = (machine.state(), &config.site.name);
        let Some(site) = state.sites.keys().find(|site| site.as_str() == name) else {
            let sites = Vec::from_iter(state.sites.keys().map(SiteId::as_str)).join(", ");
            return refuse(format!("the cluster has no site {name}; its sites are {sites}"));
        };
        let profile = state.cluster.as_ref().map(|it| it.profile.to_string());
        let profile = profile.unwrap_or_default();
        if ![profile.as_str(), ""].contains(&config.cluster.profile.as_str()) {
            return refuse(format!("cluster.profile must be {profile}, as in the backup"));
        }
        let cells = cells.iter().copied().map(CellId);
        let cells = BTreeSet::from_iter(cells.filter(|cell| state.cells.contains_key(cell)));
        if cells.is_empty() {
            return refuse("there is no cell to restore".to_owned());
        }
        if let Some(cell) = cells.iter().find(|it| !state.residency_of(**it).allows(site)) {
            return refuse(format!(
                "the data residency of cell {} excludes site {site}; restore at another site, or \
                 select other cells with --cell",
                state.cell_name(*cell)
            ));
        }
        Ok(Self { site: site.clone(), control: machine, cells })
    }

    /// Returns the cells to restore.
    pub fn cells(&self) -> Vec<u32> {
        self.cells.iter().map(|cell| cell.0).collect()
    }

    /// Returns the records of the backup's control group.
    pub fn records(&self) -> records::Records {
        self.control.records().clone()
    }

    /// Returns the API addresses that the backup's nodes advertise.
    pub fn api_addresses(&self) -> impl Iterator<Item = &str> {
        self.control.state().member_nodes().map(|(_, node)| node.addresses.api.as_str())
    }

    /// Returns the names of the cluster's other cells, which the restore abandons.
    pub fn abandoned_cells(&self) -> Vec<String> {
        let cells = self.control.state().cells.iter();
        let others = cells.filter(|(id, _)| !self.cells.contains(id));
        others.map(|(_, cell)| cell.name.clone()).collect()
    }

    /// Writes the keys and the control group. `keyring` is the backup's cluster key,
    /// `backup_ms` is when it began and ended, and `txns` are applied to the control group's records.
    ///
    /// # Errors
    /// Fails if the directory is in use, holds a node's data or cannot be written.
    pub async fn begin(
        mut self,
        config: &Config,
        env: &Env,
        keyring: &Keyring,
        backup_ms: Range<u64>,
        txns: Vec<records::Txn>,
    ) -> io::Result<Restore> {
        let dir = Path::new(&config.node.data_dir);
        let data = DataDir::open(env, dir).await.map_err(io::Error::other)?;
        check_empty(config, env).await?;
        keyring.rotate_for_restore(&env.random);
        cluster_key::save(env, dir, keyring).await?;
        cluster::node_admin::clock::save_stop_time(env, dir, backup_ms.end).await?;
        let public_key = certificates::ensure_node_key(env, dir).await?.public();
        let (cluster_id, node) = (env.random.uuid(), self.node(config, public_key)?);
        let cluster = ClusterId::new(&cluster_id).map_err(io::Error::other)?;
        let era = era::choose(env, &self.control, backup_ms.end);
        let wall_ms = env.clock.now_ms();
        let cells = Vec::from_iter(self.cells.iter().copied());
        self.control.begin_era(era, &cluster_id, wall_ms, backup_ms.start);
        let node_id = self.control.restore_to(cluster, node, self.cells).0;
        let state = self.control.state().clone();
        for txn in txns {
            let command = ControlCommand::Txn(Arc::new(txn));
            let entry = ControlEntry { at: state.now, wall_ms, command };
            let applied = self.control.apply(state.applied, &entry).reply;
            if !matches!(applied, Ok(topology::reply::ControlOutcome::Txn(Ok(_)))) {
                return Err(io::Error::other("cannot write the restored cluster's first records"));
            }
        }
        let authority = certificates::generate_authority(env, &cluster_id)?;
        certificates::found_cluster(env, dir, &authority, keyring, node_id, state.next_node.0)
            .await?;
        let snapshots = SnapshotStore::open(env, &data.snapshot_dir()).await;
        let wal = Wal::open(env, &data.log_dir(), wal_options(config, env).await).await;
        let writer = EraWriter {
            era,
            wall_ms,
            until_ms: backup_ms.start,
            cells,
            snapshots: snapshots.map_err(io::Error::other)?,
            wal: wal.map_err(io::Error::other)?.0,
            identity: NodeIdentity {
                cluster_id,
                node_id,
                node_name: config.node_name(),
                site: config.site.name.clone(),
                region: config.site.region.clone(),
                profile: state.cluster.map(|it| it.profile.to_string()).unwrap_or_default(),
            },
        };
        writer.write_control(&self.control).await?;
        crate::bootstrap::data_format::write(env, dir, state.cluster_version).await?;
        group_markers::write_marker(env, dir, GroupId(CONTROL_GROUP)).await?;
        Ok(Restore { env: env.clone(), data, writer, indexes: Vec::new() })
    }

    /// Returns the new node's record. The node corrects its addresses when it starts.
    fn node(&self, config: &Config, public_key: [u8; 32]) -> io::Result<NodeRecord> {
        Ok(NodeRecord {
            name: NodeName::new(&config.node_name()).map_err(io::Error::other)?,
            site: self.site.clone(),
            addresses: NodeAddresses {
                peer: config.listen.peer.to_string(),
                api: config.listen.api.to_string(),
            },
            software_version: cluster::control_state::VERSION.to_owned(),
            machine_version: NEWEST_VERSION,
            request_id: None,
            fingerprint: 0,
            credential: NodeCredential { public_key, token_id: 0 },
            decommissioning: None,
            drained: None,
            absent: false,
            removed_wall_ms: None,
        })
    }
}

/// A data directory that is being restored.
pub struct Restore {
    env: Env,
    data: DataDir,
    writer: EraWriter,
    /// The last log index of each restored cell.
    indexes: Vec<(u32, u64)>,
}

impl Restore {
    /// Writes a cell's state, and the chunks of its table. The caller copies its archive files and
    /// attachments.
    ///
    /// # Errors
    /// Fails if `rows` does, or if a file cannot be written.
    pub async fn add_cell(
        &mut self,
        cell: u32,
        state: GroupState,
        mut rows: impl Stream<Item = io::Result<Bytes>> + Unpin,
    ) -> io::Result<()> {
        self.indexes.push((cell, state.index));
        let mut next = rows.try_next().await?;
        let mut view = None;
        if next.is_some() {
            let created = self.writer.snapshots.create_table(GroupId(cell)).await;
            let table = created.map_err(io::Error::other)?;
            while let Some(chunk) = next {
                table.import(chunk).await.map_err(io::Error::other)?;
                next = rows.try_next().await?;
            }
            view = Some(table.view().await.map_err(io::Error::other)?);
        }
        let table = view.as_ref().map(TableView::table);
        let view = view.map(|view| Arc::new(view) as Arc<dyn records::Table>);
        let decoded = decode_cell_with(&state.chunks, view).map_err(io::Error::other)?;
        drop(state);
        self.writer.write_cell(decoded, table).await?;
        group_markers::write_marker(&self.env, self.data.path(), GroupId(cell)).await
    }

    /// Makes the directory ready to serve, and returns the node's identity.
    ///
    /// # Errors
    /// Fails if the archive cannot be opened, or if a file cannot be written.
    pub async fn finish(mut self, options: ArchiveOptions) -> io::Result<NodeIdentity> {
        self.writer.wal.close().await;
        let archive = cluster::archive::open(&self.env, self.data.path(), options).await?;
        // The files were copied after the state. They can have conversations that it lacks.
        for (cell, index) in self.indexes {
            let from = SealPosition { sealed: index + 1, conversation: 0 };
            let discarded = archive.discard(cell, from, SealPosition::last_of(u64::MAX));
            discarded.await.map_err(io::Error::other)?;
        }
        archive.close().await;
        let identity = self.writer.identity;
        let claimed = self.data.claim(identity.clone()).await;
        claimed.map(|()| identity).map_err(io::Error::other)
    }
}
