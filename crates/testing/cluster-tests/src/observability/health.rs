//! Tests that a healthy status is true: a site can be lost, each node can restart, and the next
//! backup and the next purge can run.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use platform::Env;
use platform::config::{Config, ConfigError, ConfigLoader, LayeredConfig};
use platform::memory::{self, MemoryDisk};
use proto_api::v1::{GetStatusResponse, Health};
use server::{InitOptions, Node, ProcessHandles};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::engine::conversations::client_of;
use crate::engine::disk_records::store_on_disk;
use crate::operations::dev_cluster::status;
use crate::recovery::backups::{back_up, join, node_config};
use crate::recovery::recover::{is_fully_replicated, start_and_wait_ready};

/// How long the status may take to notice a fault, or its end.
const NOTICE_TIME: Duration = Duration::from_secs(90);

/// A node with a disk of its own.
pub(crate) struct Machine {
    pub(crate) env: Env,
    pub(crate) disk: MemoryDisk,
    pub(crate) node: Node,
}

fn with_new_disk(env: &Env) -> (Env, MemoryDisk) {
    let disk = MemoryDisk::default();
    (Env { disk: Arc::new(disk.clone()), ..env.clone() }, disk)
}

impl Machine {
    pub(crate) async fn first(seed: u64) -> Self {
        let (env, disk) = with_new_disk(&memory::env(seed));
        let options = InitOptions {
            single_node: true,
            one_cell: true,
            routing_config: Some(codec::routing_toml::SAMPLE.to_owned()),
            ..InitOptions::default()
        };
        server::init(&node_config(0, "sha"), &env, options).await.unwrap();
        let node = start_and_wait_ready(&env, node_config(0, "sha")).await.unwrap();
        store_on_disk(std::slice::from_ref(&node), 1).await;
        let machine = Self { env, disk, node };
        machine.expect_healthy().await;
        machine
    }

    pub(crate) async fn add(&self, at: usize, site: &str) -> Self {
        let (env, disk) = with_new_disk(&self.env);
        let node = join(&env, &self.node, at, site).await.unwrap();
        Self { env, disk, node }
    }

    pub(crate) async fn expect(&self, what: &str, is_wanted: impl Fn(&GetStatusResponse) -> bool) {
        let deadline = Instant::now() + NOTICE_TIME;
        loop {
            let status = status(&self.env, &self.node).await;
            if is_wanted(&status) {
                return;
            }
            assert!(Instant::now() < deadline, "expected {what}: {:?}", status.problems);
            sleep(Duration::from_secs(1)).await;
        }
    }

    pub(crate) async fn expect_healthy(&self) {
        self.expect("no problem", |status| status.health() == Health::Ok).await;
    }

    async fn expect_problem(&self, text: &str) {
        let is_wanted = |problem: &String| problem.contains(text);
        self.expect(text, |status| status.problems.iter().any(is_wanted)).await;
    }

    fn file(&self, suffix: &str) -> PathBuf {
        let mut paths = self.disk.paths().into_iter();
        paths.find(|path| path.to_string_lossy().ends_with(suffix)).expect(suffix)
    }

    fn leave_free(&self, free_bytes: u64) {
        let used_bytes: u64 = self.disk.sizes().iter().map(|(_, bytes)| bytes).sum();
        self.disk.faults(|faults| faults.capacity_bytes = Some(used_bytes + free_bytes));
    }
}

#[tokio::test(start_paused = true)]
async fn replica_that_cannot_catch_up_neither_counts_nor_becomes_ready() {
    let sha = Machine::first(701).await;
    let fra = sha.add(1, "fra").await;
    let iad = sha.add(2, "iad").await;
    sha.expect("three voters", is_fully_replicated).await;
    iad.node.kill().await;
    let others = [sha.node.clone(), fra.node.clone()];
    store_on_disk(&others, 10).await;
    for node in &others {
        node.cells().all()[0].group.purge_log().await.unwrap();
    }

    // The node lacks only a few entries, but has no room for the snapshot that replaces them.
    iad.leave_free(100 << 10);
    let mut config = node_config(2, "iad");
    config.cluster.join = vec![sha.node.addresses().peer.to_string()];
    let env = Env { random: iad.env.random.fork(), ..iad.env.clone() };
    let restarted = server::run(config, env).await.unwrap();
    let mut ready = restarted.ready();
    let was_ready = timeout(Duration::from_secs(30), ready.wait_for(|ready| *ready)).await.is_ok();
    let stuck = status(&sha.env, &sha.node).await;
    assert!(stuck.nodes.iter().all(|node| node.reachable), "{:?}", stuck.problems);
    assert_eq!(stuck.groups[1].tolerated_node_failures, 0, "{:?}", stuck.problems);
    assert!(!was_ready, "a rolling restart would now stop the next node");

    iad.disk.faults(|faults| faults.capacity_bytes = None);
    sha.expect("three voters", is_fully_replicated).await;
    timeout(NOTICE_TIME, ready.wait_for(|ready| *ready)).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn missing_file_is_reported_before_the_restart_that_needs_it() {
    let machine = Machine::first(702).await;
    let aside = Path::new("/aside");
    for suffix in [".snap", ".records", ".wal", "/identity", "/format", "/cluster.key", "/node.key"]
    {
        let path = machine.file(suffix);
        machine.env.disk.rename(&path, aside).await.unwrap();
        machine.expect_problem("could not start again").await;
        machine.env.disk.rename(aside, &path).await.unwrap();
        machine.expect_healthy().await;
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_file_is_reported_before_the_restart_that_reads_it() {
    let machine = Machine::first(703).await;
    for suffix in [".snap", ".wal"] {
        let path = machine.file(suffix);
        let content = machine.disk.content(&path).unwrap();
        let middle = (platform::written_len(&content) - 1) as u64 / 2;
        machine.disk.corrupt(&path, middle, &[1]);
        machine.expect_problem(&path.to_string_lossy()).await;
        machine.disk.corrupt(&path, middle, &[1]);
        machine.expect_healthy().await;
    }
}

struct ConfigFile(watch::Receiver<Config>);

impl ConfigLoader for ConfigFile {
    fn read(&self) -> Result<LayeredConfig, Vec<ConfigError>> {
        Ok(LayeredConfig::from_program(self.0.borrow().clone()))
    }
}

#[tokio::test(start_paused = true)]
async fn edited_configuration_is_reported_if_the_node_could_not_start_with_it() {
    let mut machine = Machine::first(704).await;
    machine.node.kill().await;
    let file = watch::Sender::new(node_config(0, "sha"));
    let loader = Arc::new(ConfigFile(file.subscribe()));
    let layered = loader.read().unwrap();
    let process = ProcessHandles { settings: Some(loader), logs: None };
    let env = Env { random: machine.env.random.fork(), ..machine.env.clone() };
    machine.node = server::run_in_process(layered, env, process).await.unwrap();
    machine.node.ready().wait_for(|ready| *ready).await.unwrap();
    let _taken = machine.env.network.listen(([127, 0, 0, 1], 80).into()).await.unwrap();
    let edits: [fn(&mut Config); 5] = [
        |config| config.listen.api.set_port(80),
        |config| config.site.name = "fra".to_owned(),
        |config| config.node.data_dir = "/elsewhere".to_owned(),
        |config| config.listen.advertise_peer = "0.0.0.0:7401".to_owned(),
        |config| {
            config.tls.cert_file = "/missing.crt".to_owned();
            config.tls.key_file = "/missing.key".to_owned();
        },
    ];
    for edit in edits {
        file.send_modify(edit);
        machine.expect_problem("could not start again").await;
        file.send_replace(node_config(0, "sha"));
        machine.expect_healthy().await;
    }
}

#[tokio::test(start_paused = true)]
async fn read_only_or_full_destination_is_reported_before_the_next_backup() {
    let machine = Machine::first(705).await;
    back_up(&client_of(&machine.env, &[machine.node.addresses().api.to_string()])).await;
    machine.disk.faults(|faults| faults.read_only_dir = Some("backups"));
    machine.expect_problem("the next backup would fail").await;
    machine.disk.faults(|faults| faults.read_only_dir = None);
    machine.expect_healthy().await;
    machine.leave_free(100 << 10);
    machine.expect_problem("the next backup would fail").await;
}

#[tokio::test(start_paused = true)]
async fn lack_of_space_for_a_purge_is_reported_before_any_erasure() {
    let machine = Machine::first(706).await;
    machine.leave_free(200 << 10);
    machine.expect_problem("a purge").await;
    machine.disk.faults(|faults| faults.capacity_bytes = None);
    machine.expect_healthy().await;
}
