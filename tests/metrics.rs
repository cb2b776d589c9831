//! Tests the metrics page of a real process, and checks that neither metrics nor logs contain user
//! data.
//!
//! The page must be valid for a scraper, with names, help texts, types, and values that reflect the
//! activity. The `server` crate tests individual metrics, and `.ci/run` runs `promtool`.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use client::api::{OpenRequest, RateRequest, SetLogLevelRequest};
use testkit::canaries::{CANARIES, find_canaries};
use testkit::cluster::ClusterSetup;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::support::{TestCluster, data, people, wait_until, with_timeout};

/// Fetches `path` from the admin port with a plain HTTP GET and returns the response body.
#[allow(
    clippy::disallowed_types,
    reason = "simulates a scraper, which does not use the network abstraction"
)]
pub async fn http_get(address: &str, path: &str) -> anyhow::Result<String> {
    let request_future = async {
        let mut stream = tokio::net::TcpStream::connect(address).await?;
        let request =
            format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        anyhow::Ok(response)
    };
    let response = with_timeout("the admin port", request_future).await??;
    let (head, body) = response.split_once("\r\n\r\n").context("no body")?;
    ensure!(head.starts_with("HTTP/1.1 200"), "{head}");
    Ok(body.to_owned())
}

/// Returns the type of each metric on the page, by name. Fails unless each metric has exactly one
/// `HELP` line.
fn metric_types(page: &str) -> anyhow::Result<BTreeMap<&str, &str>> {
    let mut metric_types = BTreeMap::new();
    for line in page.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let (name, kind) =
            line.split_once(' ').context("a TYPE line must have a name and a type")?;
        ensure!(metric_types.insert(name, kind).is_none(), "{name} is declared twice");
        let help = format!("# HELP {name} ");
        ensure!(page.matches(&help).count() == 1, "{name} must have exactly one HELP line");
    }
    Ok(metric_types)
}

/// Returns the sum of the samples of metric `name` that have all of `labels`.
fn sum(page: &str, name: &str, labels: &[&str]) -> f64 {
    let samples = page.lines().filter(|line| {
        let rest = line.strip_prefix(name);
        rest.is_some_and(|rest| rest.starts_with(['{', ' ']))
            && labels.iter().all(|label| line.contains(label))
    });
    let values = samples.filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok());
    values.sum()
}

/// Needs a cluster without conversations, and leaves one waiting.
pub async fn metrics_of_every_type_reflect_activity(cluster: &TestCluster) -> anyhow::Result<()> {
    let client = cluster.client_at(1)?;
    people::open(&client, "measured", "Hallo").await?;
    let leader = cluster.leader(crate::support::TIMEOUT).await?;
    let leader_page = http_get(&cluster.nodes[leader].admin, "/metrics").await?;
    let kinds = metric_types(&leader_page)?;
    for (name, kind) in [
        ("antiphon_build_info", "gauge"),
        ("antiphon_rpc_requests_total", "counter"),
        ("antiphon_rpc_duration_seconds", "histogram"),
        ("antiphon_store_fsync_seconds", "histogram"),
        ("antiphon_disk_free_bytes", "gauge"),
        ("antiphon_raft_follower_lag_entries", "gauge"),
        ("antiphon_queue_wait_seconds", "summary"),
        ("antiphon_agents", "gauge"),
        ("process_resident_memory_bytes", "gauge"),
    ] {
        ensure!(kinds.get(name) == Some(&kind), "{name}: {:?}", kinds.get(name));
    }
    ensure!(sum(&leader_page, "antiphon_conversations_offered_total", &[]) == 1.0);
    let status = cluster.status(leader).await?;
    let cell = format!("group=\"{}\"", status.groups[1].group);
    ensure!(sum(&leader_page, "antiphon_raft_voters", &[&cell]) == 3.0);
    ensure!(sum(&leader_page, "antiphon_store_fsync_seconds_count", &[]) > 0.0);
    ensure!(sum(&leader_page, "process_open_fds", &[]) > 0.0);
    let edge_page = http_get(&cluster.nodes[1].admin, "/metrics").await?;
    let opens = ["method=\"Open\"", "code=\"OK\""];
    ensure!(sum(&edge_page, "antiphon_rpc_requests_total", &opens) == 1.0);
    ensure!(sum(&edge_page, "antiphon_rpc_duration_seconds_count", &opens[..1]) == 1.0);
    let name = format!("node=\"{}\"", cluster.nodes[1].name);
    ensure!(sum(&edge_page, "antiphon_build_info", &[&name]) == 1.0);
    // A node reports ready once it knows that it has fully recovered, one heartbeat after it starts
    // serving.
    wait_until("the node to become ready", || async {
        let page = http_get(&cluster.nodes[0].admin, "/readyz").await;
        page.is_ok_and(|page| page == "ready\n")
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_and_logs_contain_no_user_data() -> anyhow::Result<()> {
    // The override reaches the joining processes, so at least two of the three nodes log at trace
    // level.
    let setup = ClusterSetup {
        routing_config: Some(data("routing.toml")),
        overrides: vec!["log.level=trace".to_owned()],
        // That much logging delays heartbeats beyond what the `lan` profile tolerates.
        profile: Some("global".to_owned()),
        ..ClusterSetup::default()
    };
    let cluster = TestCluster::start_with(setup).await?;
    let (customers, agents) = (cluster.client_at(1)?, cluster.client_at(2)?);
    // Tracing the transport takes so much CPU time that three such nodes can lose their quorum. This
    // node has every message, as the customer's edge and as a replica.
    let filter = "trace,h2=trace,hyper=trace,tonic=trace,tower=trace".to_owned();
    customers.call(SetLogLevelRequest { filter, ..SetLogLevelRequest::default() }).await?;
    let [key, name, first, customer_text, agent_text, note, reason, comment, ..] = CANARIES;
    let (mut session, _) = people::sign_in(&agents, "ana").await?;
    let open = OpenRequest { display_name: name.to_owned(), ..people::opening(key, first) };
    let opened = customers.customer().open(open).await?;
    let id = opened.conversation_id;
    let offered = people::offer(&mut session).await?;
    let epoch = session.accept(&offered).await?.owner_epoch;
    session.reply(&id, epoch, agent_text).await?;
    let customer = customers.customer();
    customer.send(people::message(&id, customer_text)).await?;
    session.note(&id, epoch, note).await?;
    session.close(&id, epoch, reason).await?;
    let rating = RateRequest {
        conversation_id: id.clone(),
        score: 4,
        comment: comment.to_owned(),
        ..RateRequest::default()
    };
    customer.rate(rating).await?;
    let read = customers.supervisor().transcript(&id).await?;
    ensure!(read.items.len() >= 3, "{read:?}");
    wait_until("trace output in the logs", || async {
        cluster.log_output(1).contains("\"target\":\"h2::")
            && cluster.log_output(2).contains("\"level\":\"DEBUG\"")
    })
    .await?;
    for at in 0..3 {
        let log = cluster.log_output(at);
        let found = find_canaries(&log);
        ensure!(found.is_empty(), "{found:#?}");
        let page = http_get(&cluster.nodes[at].admin, "/metrics").await?;
        let found = find_canaries(&page);
        ensure!(found.is_empty(), "{found:#?}");
    }
    Ok(())
}
