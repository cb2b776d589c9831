//! Tests of nodes whose data directory was restored from an old copy, or copied and started twice.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use node::bootstrap::NodeError;
use platform::Env;
use platform::config::Config;
use platform::memory::{self, MemoryDisk};
use proto_api::v1::{GetStatusResponse, Health, IdentityConflict};
use server::Node;
use server::dev::{DevOptions, config};
use storage::files;
use tokio::time::{sleep, timeout};

use crate::engine::conversations::{client_of, formed_with, open_conversation_as, texts};
use crate::observability::metrics::http_get;
use crate::operations::dev_cluster::status_until;
use crate::recovery::recover::start_and_wait_ready;

/// The time within which the cluster must notice a conflict.
const DETECTION_TIME: Duration = Duration::from_secs(10);
/// Long enough for every node to report its log position and to save those of its peers.
const WATERMARK_EXCHANGE: Duration = Duration::from_secs(3);

/// The files of a data directory, by relative path.
type Copy = Vec<(PathBuf, Vec<u8>)>;

/// Three nodes that share one in-memory disk and keep their addresses across restarts.
struct Fixture {
    env: Env,
    disk: MemoryDisk,
    nodes: Vec<Node>,
    configs: Vec<Config>,
}

impl Fixture {
    async fn new(seed: u64) -> Self {
        let disk = MemoryDisk::default();
        let env = Env { disk: Arc::new(disk.clone()), ..memory::env(seed) };
        let options =
            DevOptions { port: 0, data: Some(PathBuf::from("/cluster")), ..DevOptions::default() };
        let nodes = formed_with(&env, options.clone()).await.nodes().to_vec();
        let config_of = |(at, node): (usize, &Node)| {
            let mut config = config(&options, at);
            config.node.name = node.identity().node_name.clone();
            config.listen.peer = node.addresses().peer;
            config.listen.api = node.addresses().api;
            config.listen.admin = node.addresses().admin.unwrap().to_string();
            config
        };
        let configs = nodes.iter().enumerate().map(config_of).collect();
        let fixture = Self { env, disk, nodes, configs };
        fixture.status(0, |it| it.health() == Health::Ok).await;
        fixture
    }

    fn copy(&self, at: usize) -> Copy {
        let dir = &self.configs[at].node.data_dir;
        let file = |path: PathBuf| {
            let relative = path.strip_prefix(dir).ok()?.to_owned();
            Some((relative, self.disk.content(&path)?))
        };
        self.disk.paths().into_iter().filter_map(file).collect()
    }

    /// Replaces the contents of `dir` with `copy`.
    async fn restore(&self, dir: &str, copy: &Copy) {
        for path in self.disk.paths().iter().filter(|it| it.starts_with(dir)) {
            self.env.disk.remove(path).await.unwrap();
        }
        for (relative, content) in copy {
            let path = Path::new(dir).join(relative);
            let name = path.file_name().unwrap().to_str().unwrap();
            let written =
                files::write(&self.env, path.parent().unwrap(), name, content.clone().into());
            written.await.unwrap();
        }
    }

    async fn kill(&self, at: usize) {
        self.nodes[at].kill().await;
        // On paused time, this lets the aborted listeners release their ports.
        sleep(Duration::from_millis(10)).await;
    }

    async fn roll_back(&self, at: usize, copy: &Copy) {
        self.kill(at).await;
        self.restore(&self.configs[at].node.data_dir, copy).await;
    }

    async fn run(&self, config: &Config) -> Result<Node, NodeError> {
        let env = Env { random: self.env.random.fork(), ..self.env.clone() };
        server::run(config.clone(), env).await
    }

    async fn start(&mut self, at: usize) {
        self.nodes[at] = self.run(&self.configs[at]).await.unwrap();
    }

    /// Opens a conversation through the node at index `at` and returns its ID.
    async fn write(&self, at: usize, customer: &str) -> String {
        let client = client_of(&self.env, &[self.nodes[at].addresses().api.to_string()]);
        open_conversation_as(&client, customer).await
    }

    async fn status(
        &self,
        at: usize,
        wanted: impl Fn(&GetStatusResponse) -> bool,
    ) -> GetStatusResponse {
        status_until(&self.env, &self.nodes[at], wanted).await
    }
}

/// Returns the error with which `node` stops, and checks that it never became ready.
async fn refusal(node: &Node) -> Arc<NodeError> {
    let mut ready = node.ready();
    let stopped = async {
        tokio::select! {
            biased;
            _ = ready.wait_for(|ready| *ready) => panic!("the node must not become ready"),
            error = node.failure() => error,
        }
    };
    let stopped = timeout(DETECTION_TIME, stopped).await;
    stopped.expect("the conflict must be detected")
}

async fn assert_stops_as_rolled_back(node: &Node) {
    let error = refusal(node).await;
    assert!(matches!(*error, NodeError::RolledBack { .. }), "{error}");
}

fn conflicts(status: &GetStatusResponse) -> Vec<(&str, IdentityConflict)> {
    let nodes = status.nodes.iter();
    let all = nodes.map(|node| (node.node.as_str(), node.identity_conflict()));
    all.filter(|(_, it)| *it != IdentityConflict::Unspecified).collect()
}

#[tokio::test(start_paused = true)]
async fn restored_follower_is_refused_reported_and_rebuilt() {
    let mut cluster = Fixture::new(201).await;
    cluster.kill(1).await;
    let copy = cluster.copy(1);
    cluster.start(1).await;
    let id = cluster.write(1, "ann").await;
    sleep(WATERMARK_EXCHANGE).await;
    cluster.roll_back(1, &copy).await;
    cluster.start(1).await;
    assert_stops_as_rolled_back(&cluster.nodes[1]).await;

    // The node still responds here, so only the conflict can lower the fault tolerance.
    let status = cluster.status(0, |_| true).await;
    assert_eq!(conflicts(&status), [("fra-n1", IdentityConflict::RolledBack)]);
    assert_eq!(status.health(), Health::Degraded);
    assert!(status.problems[0].starts_with("node fra-n1 was rolled back"));
    assert!(status.next_steps[0].contains("node.replace_damaged=true"));
    let groups = status.groups.iter();
    assert_eq!(groups.map(|it| it.tolerated_node_failures).max(), Some(0));
    let admin = cluster.nodes[0].addresses().admin.unwrap().to_string();
    let (_, page) = http_get(&cluster.env, &admin, "/metrics").await;
    let named = |line: &&str| line.contains("peer=\"fra-n1\"") && line.contains("rolled_back");
    assert_eq!(page.lines().filter(named).count(), 1, "{page}");

    cluster.kill(1).await;
    let again = cluster.run(&cluster.configs[1]).await.map(drop);
    assert!(matches!(again, Err(NodeError::RolledBack { .. })));

    cluster.configs[1].node.replace_damaged = true;
    let rebuilt = start_and_wait_ready(&cluster.env, cluster.configs[1].clone());
    let rebuilt = rebuilt.await.unwrap();
    let is_whole = |it: &GetStatusResponse| it.health() == Health::Ok && it.nodes.len() == 3;
    cluster.status(0, is_whole).await;
    cluster.kill(0).await;
    let client = client_of(&cluster.env, &[rebuilt.addresses().api.to_string()]);
    assert_eq!(texts(&client, &id).await, ["hello"]);
}

#[tokio::test(start_paused = true)]
async fn leader_restored_from_a_snapshot_of_its_running_disk_is_refused() {
    let mut cluster = Fixture::new(202).await;
    let leader = cluster.nodes.iter().position(Node::leads_a_cell).unwrap();
    let copy = cluster.copy(leader);
    let id = cluster.write(leader, "ann").await;
    sleep(Duration::from_millis(200)).await;
    cluster.roll_back(leader, &copy).await;
    cluster.start(leader).await;
    assert_stops_as_rolled_back(&cluster.nodes[leader]).await;
    let other = cluster.nodes[(leader + 1) % 3].addresses().api.to_string();
    let client = client_of(&cluster.env, &[other]);
    assert_eq!(texts(&client, &id).await, ["hello"]);
}

#[tokio::test(start_paused = true)]
async fn follower_notices_a_rollback_after_a_full_restart_without_the_leader() {
    let mut cluster = Fixture::new(203).await;
    let leader = cluster.nodes.iter().position(Node::leads_a_cell).unwrap();
    let (restored, witness) = ((leader + 1) % 3, (leader + 2) % 3);
    let copy = cluster.copy(restored);
    cluster.write(leader, "ann").await;
    sleep(WATERMARK_EXCHANGE).await;
    cluster.kill(leader).await;
    cluster.kill(witness).await;
    cluster.roll_back(restored, &copy).await;
    cluster.start(restored).await;
    cluster.start(witness).await;
    assert_stops_as_rolled_back(&cluster.nodes[restored]).await;
}

#[tokio::test(start_paused = true)]
async fn rolled_back_majority_is_reported_as_data_loss() {
    let mut cluster = Fixture::new(204).await;
    let copies = [(1, cluster.copy(1)), (2, cluster.copy(2))];
    cluster.write(0, "ann").await;
    sleep(WATERMARK_EXCHANGE).await;
    for (at, copy) in &copies {
        cluster.roll_back(*at, copy).await;
    }
    for at in [1, 2] {
        cluster.start(at).await;
    }
    for at in [1, 2] {
        assert_stops_as_rolled_back(&cluster.nodes[at]).await;
    }
    let status = cluster.status(0, |_| true).await;
    assert_eq!(status.health(), Health::Down);
    assert!(status.problems[0].starts_with("DATA LOSS"), "{status:#?}");
    assert!(status.next_steps[0].starts_with("antiphon recover"));
}

#[tokio::test(start_paused = true)]
async fn rollback_without_a_witness_is_reported_as_data_loss_when_the_witness_returns() {
    let mut cluster = Fixture::new(206).await;
    cluster.kill(2).await;
    sleep(WATERMARK_EXCHANGE).await;
    let copy = cluster.copy(1);
    cluster.write(0, "ann").await;
    sleep(WATERMARK_EXCHANGE).await;
    cluster.kill(0).await;
    cluster.roll_back(1, &copy).await;
    cluster.start(1).await;
    cluster.start(2).await;
    cluster.write(2, "bob").await;

    cluster.start(0).await;
    let error = timeout(DETECTION_TIME, cluster.nodes[0].failure()).await;
    let error = error.expect("the divergence must be detected");
    assert!(matches!(*error, NodeError::Diverged { .. }), "{error}");
    let is_lost = |problem: &String| problem.starts_with("DATA LOSS: node sha-n1");
    cluster.status(2, |it| it.problems.iter().any(is_lost)).await;
    let recorded = server::check_recorded_conflict(&cluster.configs[0], &cluster.env).await;
    assert!(matches!(recorded, Err(NodeError::Diverged { .. })));
}

#[tokio::test(start_paused = true)]
async fn second_process_on_a_copy_stops_and_leaves_the_original_alone() {
    let cluster = Fixture::new(205).await;
    cluster.restore("/copy", &cluster.copy(1)).await;
    let mut config = cluster.configs[1].clone();
    config.node.data_dir = "/copy".to_owned();
    config.node.replace_damaged = true;
    config.listen.peer.set_port(0);
    config.listen.api.set_port(0);
    config.listen.admin = String::new();
    let applied = cluster.nodes[0].control().latest().applied;
    let second = cluster.run(&config).await.unwrap();
    let error = refusal(&second).await;
    assert!(matches!(*error, NodeError::DuplicateProcess { .. }), "{error}");

    let status = cluster.status(0, |_| true).await;
    let expected = [("fra-n1", IdentityConflict::DuplicateProcess)];
    assert_eq!(conflicts(&status), expected);
    let groups = status.groups.iter();
    assert_eq!(groups.map(|it| it.tolerated_node_failures).min(), Some(1));
    let now_applied = cluster.nodes[0].control().latest().applied;
    assert_eq!(now_applied, applied, "the copy must not register its address");
    second.kill().await;
    cluster.kill(0).await;
    cluster.write(1, "ann").await;
}
