//! Test fixtures: a recording state machine and a cluster of nodes on an in-memory network.
//!
//! Every wait is bounded and uses Tokio time. The tests themselves are in `cluster_test`,
//! `suite_test` and `transport_test`.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use futures::Stream;
use parking_lot::Mutex;
use platform::memory::{MemoryDisk, MemoryNetwork, Unsynced};
use platform::{BoxConn, ConnPurpose, Env, Listener, Task};
use ports::{Group, Leadership, LogPosition, RestoreError, SnapshotView, StateMachine};
use proto_internal::raft::v1 as pb;
use storage::{GroupId, SnapshotStore, Wal, WalOptions};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;
use tonic::transport::server::Connected;

use crate::transport::PeerChannel;
use crate::{Directory, GroupHandle, GroupOptions, GroupSpec, Host, Identity, Member, Profile};

/// The ID of the group that the tests run.
pub(crate) const GROUP: GroupId = GroupId(7);
/// The timeout for every wait in the tests, in Tokio time.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A state machine that records every command and panics on `POISON`.
#[derive(Default)]
pub(crate) struct RecordingMachine {
    pub(crate) commands: Arc<Mutex<Vec<Bytes>>>,
}

/// The command that makes a `RecordingMachine` panic.
pub(crate) const POISON: &[u8] = b"poison";

impl StateMachine for RecordingMachine {
    type Reply = u64;

    fn apply(&mut self, _at: LogPosition, payload: &[u8]) -> u64 {
        assert!(payload != POISON, "poisoned");
        let mut commands = self.commands.lock();
        commands.push(Bytes::copy_from_slice(payload));
        commands.len() as u64
    }

    fn flush(&mut self) {}

    fn freeze(&mut self) -> Box<dyn SnapshotView> {
        Box::new(RecordedSnapshot { remaining: self.commands.lock().clone() })
    }

    fn reset(&mut self) {
        self.commands.lock().clear();
    }

    fn restore(
        &mut self,
        chunks: Vec<Bytes>,
        _: Option<std::sync::Arc<dyn records::Table>>,
    ) -> Result<(), RestoreError> {
        let mut commands = Vec::new();
        for mut chunk in chunks {
            while chunk.has_remaining() {
                let length = chunk.get_u32() as usize;
                commands.push(chunk.split_to(length));
            }
        }
        *self.commands.lock() = commands;
        Ok(())
    }
}

struct RecordedSnapshot {
    remaining: Vec<Bytes>,
}

impl SnapshotView for RecordedSnapshot {
    fn next_chunk(&mut self) -> Option<Vec<u8>> {
        if self.remaining.is_empty() {
            return None;
        }
        let rest = self.remaining.split_off(self.remaining.len().min(2));
        let mut chunk = Vec::new();
        for command in std::mem::replace(&mut self.remaining, rest) {
            chunk.put_u32(u32::try_from(command.len()).unwrap());
            chunk.put_slice(&command);
        }
        Some(chunk)
    }
}

/// Adapts an accepted connection for tonic's server.
pub(crate) struct Accepted(BoxConn);

impl Connected for Accepted {
    type ConnectInfo = ();
    fn connect_info(&self) {}
}

impl AsyncRead for Accepted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

async fn accept_peer(listener: &mut dyn Listener) -> io::Result<Accepted> {
    let (mut conn, _) = listener.accept().await?;
    let purpose = ConnPurpose::read_from(&mut conn).await.map_err(io::Error::other)?;
    assert_eq!(purpose, ConnPurpose::Consensus);
    Ok(Accepted(conn))
}

fn connections(listener: Box<dyn Listener>) -> impl Stream<Item = io::Result<Accepted>> {
    futures::stream::unfold(listener, |mut listener| async move {
        let accepted = accept_peer(&mut *listener).await;
        Some((accepted, listener))
    })
}

/// Listens on `port` and serves the host's Raft service.
pub(crate) async fn listen(host: &Host, port: u16) -> Task<()> {
    let network = &host.transport.env.network;
    let listening = network.listen(([127, 0, 0, 1], port).into());
    serve(host, listening.await.unwrap())
}

/// Serves the host's Raft service on an existing listener.
pub(crate) fn serve(host: &Host, listener: Box<dyn Listener>) -> Task<()> {
    let service = host.service();
    let serving = async move {
        let mut server = crate::configure_server(tonic::transport::Server::builder());
        let served = server.add_service(service).serve_with_incoming(connections(listener));
        served.await.unwrap();
    };
    host.transport.env.raft.spawn("test-server", serving)
}

pub(crate) fn identity(node_id: u64) -> Identity {
    Identity { cluster_id: "test".to_owned(), node_id, profile: Profile::Dedicated }
}

pub(crate) fn port(node: u64) -> u16 {
    9_000 + u16::try_from(node).unwrap()
}

/// A test node that runs one group.
pub(crate) struct Node {
    pub(crate) group: GroupHandle<RecordingMachine>,
    pub(crate) commands: Arc<Mutex<Vec<Bytes>>>,
    host: Host,
    pub(crate) wal: Wal,
    pub(crate) snapshots: SnapshotStore,
    server: Task<()>,
}

/// Test nodes that share a network. Each node's disk persists across restarts.
pub(crate) struct Cluster {
    pub(crate) nodes: BTreeMap<u64, Node>,
    pub(crate) options: GroupOptions,
    directory: Directory,
    network: MemoryNetwork,
    disks: BTreeMap<u64, Arc<MemoryDisk>>,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self {
            nodes: BTreeMap::new(),
            options: GroupOptions::default(),
            directory: Directory::new(),
            network: MemoryNetwork::default(),
            disks: BTreeMap::new(),
        }
    }

    /// Starts a cluster of three voters.
    pub(crate) async fn three_voters() -> Self {
        Self::three_voters_with(GroupOptions::default()).await
    }

    pub(crate) async fn three_voters_with(options: GroupOptions) -> Self {
        Self::with_voters(3, options).await
    }

    /// Starts a cluster with the given number of voters.
    pub(crate) async fn with_voters(voters: u64, options: GroupOptions) -> Self {
        let mut cluster = Self::new();
        cluster.options = options;
        for id in 1..=voters {
            cluster.start(id).await;
        }
        let members = (1..=voters).map(|id| (id, member(id))).collect();
        cluster.nodes[&1].group.initialize(members).await.unwrap();
        cluster
    }

    fn env(&mut self, id: u64) -> Env {
        let disk = self.disks.entry(id).or_default();
        Env {
            network: Arc::new(self.network.clone()),
            disk: Arc::clone(disk) as Arc<dyn platform::Disk>,
            ..platform::memory::env(id)
        }
    }

    /// Starts node `id` from the contents of its disk.
    pub(crate) async fn start(&mut self, id: u64) {
        let env = self.env(id);
        self.directory.set(id, format!("127.0.0.1:{}", port(id)));
        let (wal, _) = Wal::open(&env, Path::new("/log"), WalOptions::small()).await.unwrap();
        let snapshots = SnapshotStore::open(&env, Path::new("/snapshots")).await.unwrap();
        let host =
            Host::new(env, identity(id), self.directory.clone(), crate::RollbackGuard::disabled());
        let server = listen(&host, port(id)).await;
        let machine = RecordingMachine::default();
        let commands = Arc::clone(&machine.commands);
        let spec = GroupSpec {
            group: GROUP,
            name: "ledger".into(),
            wal: wal.clone(),
            snapshots: snapshots.clone(),
            options: self.options.clone(),
        };
        let group = host.start_group(spec, machine).await.unwrap();
        let node = Node { group, commands, host, wal, snapshots, server };
        self.nodes.insert(id, node);
    }

    /// Simulates a power loss on node `id`, discarding unsynced writes.
    pub(crate) async fn kill(&mut self, id: u64) {
        let node = self.nodes.remove(&id).unwrap();
        let survivor = self.disks[&id].crash(&Unsynced::Lost);
        self.disks.insert(id, Arc::new(survivor));
        node.host.stop();
        node.group.shutdown().await;
        node.server.abort();
        // The port is released once the task has exited.
        // tidy: allow(dropped-error) the task was aborted
        let _ = node.server.await;
    }

    pub(crate) fn set_profile(&self, profile: Profile) {
        for node in self.nodes.values() {
            node.host.set_profile(profile);
        }
    }

    pub(crate) fn break_snapshot_connection(&self, from: u64, to: u64) {
        self.nodes[&from].host.transport.link(to, PeerChannel::Snapshot).disconnect("a test");
    }

    /// Returns true if node `from` already has a connection for sending vote requests to node `to`.
    pub(crate) async fn is_connected(&self, from: u64, to: u64) -> bool {
        let link = self.nodes[&from].host.transport.link(to, PeerChannel::Signal);
        link.conn(Instant::now()).await.is_ok()
    }

    /// Sends node `id` a pre-vote from a candidate with an empty log.
    pub(crate) async fn pre_vote_with_empty_log(&self, id: u64, candidate: u64, term: u64) {
        let transport = &self.nodes[&id].host.transport;
        let group = transport.group(GROUP.0).expect("the group is registered");
        let vote = pb::Vote { term, node: candidate, committed: false };
        let call =
            pb::VoteRequest { vote: Some(vote), last_log_id: None, leadership_transfer: false };
        group.pre_vote(call).await;
    }

    /// Waits for a leader and returns its node ID and term.
    pub(crate) async fn leader(&self) -> (u64, u64) {
        let waiting = self.nodes.iter().map(|(id, node)| {
            let mut leadership = node.group.leadership();
            Box::pin(async move {
                let state = leadership.wait_for(|state| state.is_self).await.unwrap();
                (*id, state.term)
            })
        });
        let first = futures::future::select_all(waiting);
        tokio::time::timeout(TEST_TIMEOUT, first).await.expect("no leader was elected").0
    }

    /// Proposes `command` to the current leader, retrying until it commits, and returns its index.
    pub(crate) async fn commit(&self, command: &'static [u8]) -> u64 {
        let trying = async {
            loop {
                let (id, term) = self.leader().await;
                let group = &self.nodes[&id].group;
                match group.propose(term, Bytes::from_static(command)).await {
                    Ok(committed) => return committed.index,
                    Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
        };
        tokio::time::timeout(TEST_TIMEOUT, trying).await.expect("the command did not commit")
    }

    /// Waits until node `id` has purged its log up to `index`.
    pub(crate) async fn wait_for_purge(&self, id: u64, index: u64) {
        let log = self.nodes[&id].wal.group(GROUP);
        let waiting = async {
            while log.purged().is_none_or(|purged| purged.index < index) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(TEST_TIMEOUT, waiting).await.expect("the log was not purged");
    }

    /// Waits until node `id` has applied `index`.
    pub(crate) async fn wait_for_applied(&self, id: u64, index: u64) {
        let mut applied = self.nodes[&id].group.applied();
        let waiting = applied.wait_for(|applied| *applied >= index);
        let _ = tokio::time::timeout(TEST_TIMEOUT, waiting)
            .await
            .expect("the entry was not applied")
            .unwrap();
    }

    pub(crate) fn disk(&self, id: u64) -> &MemoryDisk {
        &self.disks[&id]
    }

    pub(crate) fn commands(&self, id: u64) -> Vec<Bytes> {
        self.nodes[&id].commands.lock().clone()
    }
}

pub(crate) fn member(id: u64) -> Member {
    Member { name: format!("n{id}"), site: "here".to_owned() }
}

/// Waits until the group's leadership satisfies `predicate`.
pub(crate) async fn wait_for_leadership(
    group: &GroupHandle<RecordingMachine>,
    predicate: impl FnMut(&Leadership) -> bool,
) -> Leadership {
    let mut leadership = group.leadership();
    let waiting = leadership.wait_for(predicate);
    *tokio::time::timeout(TEST_TIMEOUT, waiting)
        .await
        .expect("leadership did not reach the expected state")
        .unwrap()
}
