//! Tests for the admin HTTP endpoints.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Empty};
use hyper_util::rt::TokioIo;
use platform::memory::{MemoryDisk, SyncFault};
use platform::{Env, memory};
use server::dev::{DevOptions, config};
use server::metrics_table as table;
use tokio::time::timeout;

use crate::archives::archiving::{message, send_and_close};
use crate::engine::conversations::{
    addresses_leader_last, client_of, formed, open_conversation, open_conversation_as,
};
use crate::faults::divergence::CHECKPOINT_INTERVAL;
use crate::recovery::recover::start_and_wait_ready;
use crate::time::fast_forward;

/// Sends a GET request to a node's admin port and returns the status and body.
pub(crate) async fn http_get(env: &Env, address: &str, path: &str) -> (u16, String) {
    let connection = env.network.dial(address).await.unwrap();
    let (mut sender, driving) =
        hyper::client::conn::http1::handshake::<_, Empty<bytes::Bytes>>(TokioIo::new(connection))
            .await
            .unwrap();
    let driving = async { drop(driving.await) };
    env.edge.spawn("http", driving).detach();
    let request = http::Request::get(path).header("host", address);
    let request = request.body(Empty::new()).unwrap();
    let response = sender.send_request(request).await.unwrap();
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

/// Parses a metrics page into values keyed by metric name and labels.
fn samples(page: &str) -> BTreeMap<&str, f64> {
    let lines = page.lines().filter(|line| !line.starts_with('#'));
    lines
        .map(|line| {
            let (name, value) = line.rsplit_once(' ').unwrap();
            (name, value.parse().unwrap())
        })
        .collect()
}

#[tokio::test(start_paused = true)]
async fn page_has_each_declared_metric_exactly_once() {
    let env = memory::env(41);
    let dev = formed(&env, false).await;
    let address = dev.nodes()[0].addresses().admin.unwrap().to_string();
    let (status, page) = http_get(&env, &address, "/metrics").await;
    assert_eq!(status, 200);
    let types = page.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let shown: Vec<String> = types.map(str::to_owned).collect();
    let mut declared: Vec<String> =
        table().iter().map(|series| format!("{} {}", series.name, series.kind)).collect();
    declared.sort();
    assert_eq!(shown, declared);
    let helps = page.lines().filter(|line| line.starts_with("# HELP "));
    assert_eq!(helps.count(), declared.len());
    for line in page.lines().filter(|line| !line.starts_with('#')) {
        let name = line.split(['{', ' ']).next().unwrap();
        let known = table().iter().any(|series| {
            let rest = name.strip_prefix(series.name);
            rest.is_some_and(|rest| ["", "_bucket", "_sum", "_count"].contains(&rest))
        });
        assert!(known, "{line}");
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn joined_node_reports_the_name_of_the_cluster() {
    let env = memory::env(41);
    let dev = formed(&env, false).await;
    let machine = Env { disk: Arc::new(MemoryDisk::default()), ..env.clone() };
    let options = DevOptions { port: 0, ..DevOptions::default() };
    let mut config = config(&options, 0);
    config.node.name = "spare".to_owned();
    config.cluster.name = "default".to_owned();
    config.cluster.join = vec![dev.nodes()[1].addresses().peer.to_string()];
    config.cluster.join_token = dev.nodes()[1].join_token(&config.site.name);
    let joined = start_and_wait_ready(&machine, config).await.unwrap();
    let address = joined.addresses().admin.unwrap().to_string();
    let (_, page) = http_get(&env, &address, "/metrics").await;
    assert!(page.contains("cluster=\"dev\""), "{page}");
    joined.shutdown().await;
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn only_leader_reports_queue_metrics_and_each_node_reports_its_rpcs() {
    let env = memory::env(42);
    let dev = formed(&env, false).await;
    let (order, leader) = addresses_leader_last(&dev).await;
    let customers = client_of(&env, &order[..1]);
    open_conversation(&customers).await;
    let ends = open_conversation_as(&customers, "bob").await;
    send_and_close(&customers, &message(&ends, "the-message", "bye")).await;
    let edge = dev.api_addresses().iter().position(|at| *at == order[0]);
    let offered = "antiphon_conversations_offered_total{";
    let calls = "antiphon_rpc_requests_total{code=\"OK\",method=\"Open\",\
                 service=\"antiphon.api.v1.ConversationService\"}";
    for (at, node) in dev.nodes().iter().enumerate() {
        let address = node.addresses().admin.unwrap().to_string();
        let (_, page) = http_get(&env, &address, "/metrics").await;
        let samples = samples(&page);
        let sum_of = |prefix: &str| -> f64 {
            let found = samples.iter().filter(|(name, _)| name.starts_with(prefix));
            found.map(|(_, value)| value).sum()
        };
        let leads = f64::from(u8::from(at == leader));
        assert_eq!(sum_of(offered), leads * 2.0, "{page}");
        assert_eq!(sum_of("antiphon_queue_waiting{"), leads, "{page}");
        assert_eq!(samples["antiphon_raft_is_leader{group=\"c1\"}"], leads);
        assert_eq!(samples["antiphon_raft_has_quorum{group=\"c1\"}"], leads);
        assert_eq!(samples["antiphon_raft_has_leader{group=\"c1\"}"], 1.0);
        assert_eq!(sum_of("antiphon_raft_voters{group=\"c1\"}"), leads * 3.0);
        assert_eq!(sum_of("antiphon_raft_voters_reachable{group=\"c1\"}"), leads * 3.0);
        let opens = f64::from(u8::from(Some(at) == edge)) * 2.0;
        assert_eq!(sum_of(calls), opens, "{page}");
        assert!(samples["antiphon_raft_elections_total{group=\"c1\"}"] >= 1.0);
        assert!(samples["antiphon_store_fsync_seconds_count"] > 0.0);
        assert_eq!(samples["antiphon_node_ready"], 1.0);
        let sample_name = "antiphon_archive_backlog{cell=\"c1\"}";
        assert_eq!(samples.get(sample_name).copied(), (at == leader).then_some(1.0));
        assert_eq!(samples["antiphon_archive_complete"], 1.0);
        let appended = samples["antiphon_raft_append_seconds_count{group=\"c1\"}"];
        assert_eq!(appended > 0.0, at == leader);
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn longest_wait_grows_while_cell_is_idle() {
    let env = memory::env(43);
    let dev = formed(&env, false).await;
    let (order, leader) = addresses_leader_last(&dev).await;
    open_conversation(&client_of(&env, &order[..1])).await;
    let address = dev.nodes()[leader].addresses().admin.unwrap().to_string();
    let oldest = async || {
        let (_, page) = http_get(&env, &address, "/metrics").await;
        let samples = samples(&page);
        let found =
            samples.iter().filter(|(name, _)| name.starts_with("antiphon_queue_oldest_seconds{"));
        found.map(|(_, value)| *value).sum::<f64>()
    };
    let before = oldest().await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let after = oldest().await;
    assert!((4.9..6.0).contains(&(after - before)), "{before} {after}");
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn admin_port_serves_health_and_rejects_other_paths() {
    let env = memory::env(44);
    let dev = formed(&env, false).await;
    let address = dev.nodes()[0].addresses().admin.unwrap().to_string();
    let get = async |path: &str| http_get(&env, &address, path).await;
    assert_eq!(get("/healthz").await, (200, "ok\n".to_owned()));
    assert_eq!(get("/readyz").await, (200, "ready\n".to_owned()));
    assert_eq!(get("/").await.0, 404);
    assert_eq!(get("/antiphon.api.v1.ClusterService/GetStatus").await.0, 404);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn node_with_a_failed_log_fails_its_liveness_check() {
    let (mut env, disk) = (memory::env(45), MemoryDisk::default());
    env.disk = Arc::new(disk.clone());
    let node = crate::operations::startup::bootstrapped(&env).await;
    let address = node.addresses().admin.unwrap().to_string();
    assert_eq!(http_get(&env, &address, "/healthz").await.0, 200);
    // The node has yet to commit the entries that create its cluster.
    disk.faults(|faults| faults.sync = Some(SyncFault::Forever));
    tokio::time::sleep(Duration::from_secs(5)).await;
    let (status, body) = http_get(&env, &address, "/healthz").await;
    assert_eq!(status, 503);
    assert!(body.contains("the write-ahead log has failed"), "{body}");
    node.kill().await;
}

/// Polls `/readyz` on a node until it returns `status`.
async fn wait_for_readyz(env: &Env, address: &str, status: u16) {
    let polling = async {
        while http_get(env, address, "/readyz").await.0 != status {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let result = timeout(Duration::from_secs(30), polling).await;
    assert!(result.is_ok(), "/readyz never returned {status}");
}

#[tokio::test(start_paused = true)]
async fn node_without_quorum_is_not_ready_and_reports_isolation() {
    // A surviving leader still considers itself the leader, and a surviving follower still
    // remembers its last leader.
    for survivor_leads in [true, false] {
        let env = memory::env(45 + u64::from(survivor_leads));
        let dev = formed(&env, false).await;
        let (_, leader) = addresses_leader_last(&dev).await;
        let survivor = if survivor_leads { leader } else { (leader + 1) % 3 };
        let address = dev.nodes()[survivor].addresses().admin.unwrap().to_string();
        wait_for_readyz(&env, &address, 200).await;
        for (_, node) in dev.nodes().iter().enumerate().filter(|(at, _)| *at != survivor) {
            node.kill().await;
        }
        wait_for_readyz(&env, &address, 503).await;
        // Each group detects the loss of quorum at a slightly different time.
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(http_get(&env, &address, "/healthz").await.0, 200, "a restart would not help");
        let (_, page) = http_get(&env, &address, "/metrics").await;
        let samples = samples(&page);
        assert_eq!(samples["antiphon_node_ready"], 0.0);
        for group in ["c1", "control"] {
            let quorum = format!("antiphon_raft_has_quorum{{group=\"{group}\"}}");
            assert_eq!(samples[quorum.as_str()], 0.0, "{page}");
        }
        let site = &dev.nodes()[survivor].identity().site;
        let isolated = format!("antiphon_site_state{{site=\"{site}\",state=\"isolated\"}}");
        assert_eq!(samples[isolated.as_str()], 1.0, "{page}");
        let leads = samples["antiphon_raft_is_leader{group=\"c1\"}"];
        assert_eq!(leads, f64::from(u8::from(survivor_leads)));
        dev.nodes()[survivor].kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_node_with_halted_replica_is_not_ready() {
    let env = memory::env(47);
    let dev = formed(&env, false).await;
    let (order, leader) = addresses_leader_last(&dev).await;
    let client = client_of(&env, &order[..1]);
    let corrupted = (leader + 1) % 3;
    crate::faults::divergence::wait_for_hash_chain(&dev).await;
    crate::faults::divergence::cell(&dev, corrupted).view.corrupt_state_hash(1);
    open_conversation(&client).await;
    fast_forward(&env, CHECKPOINT_INTERVAL).await;
    crate::faults::divergence::halted(&dev, corrupted).await;
    for (at, node) in dev.nodes().iter().enumerate() {
        let address = node.addresses().admin.unwrap().to_string();
        let status = if at == corrupted { 503 } else { 200 };
        wait_for_readyz(&env, &address, status).await;
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn one_halted_cell_of_three_is_reported_and_node_stays_ready() {
    let env = memory::env(48);
    let dev = crate::engine::multi_cell::start_with_cell_per_site(&env).await;
    let client = client_of(&env, &dev.api_addresses());
    let opened: types::ids::ConversationId = open_conversation(&client).await.parse().unwrap();
    let corrupted = &dev.nodes()[0];
    let address = corrupted.addresses().admin.unwrap().to_string();
    wait_for_readyz(&env, &address, 200).await;
    let cell = corrupted.cells().get(opened.cell).expect("the node has a replica of the cell");
    let chain = || cell.view.with(|cell, _| cell.state().meta().chain);
    while chain() == Default::default() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    cell.view.corrupt_state_hash(1);
    crate::faults::divergence::message(&client, &opened.to_string(), "one").await;
    fast_forward(&env, CHECKPOINT_INTERVAL).await;
    let mut halted = cell.group.halted();
    let halts = halted.wait_for(Option::is_some);
    let halts = timeout(Duration::from_secs(120), halts).await;
    drop(halts.expect("the diverged replica halts"));
    let expected = format!("ready\nthe local replica of {} is halted\n", cell.name);
    let result = async {
        while http_get(&env, &address, "/readyz").await != (200, expected.clone()) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let result = timeout(Duration::from_secs(5), result).await;
    assert!(result.is_ok(), "{:?}", http_get(&env, &address, "/readyz").await);
    dev.shutdown().await;
}
