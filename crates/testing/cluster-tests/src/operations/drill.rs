//! Tests of drills, in which a site is isolated on purpose.

use platform::{Env, memory};
use proto_api::v1::{EndDrillRequest, GetStatusResponse, Health, SiteState, StartDrillRequest};
use server::dev::DevCluster;
use tokio::time::{Duration, timeout};

use crate::engine::conversations::{WAIT, client_of, open_conversation, texts};
use crate::engine::multi_cell::start_with_cell_per_site;
use crate::faults::sites::site_state;
use crate::operations::dev_cluster::{cell_with_home, status, status_until};
use crate::stubs::Stubs;
use crate::time::{Deadline, fast_forward_in_stages};

fn leader(status: &GetStatusResponse, cell: &str) -> String {
    let mut groups = status.groups.iter();
    let found = groups.find(|group| group.group == cell);
    found.map_or_else(String::new, |group| group.leader.clone())
}

/// Starts a cluster and, from the first site, starts a drill that isolates Frankfurt for the
/// maximum of eight minutes.
async fn start_cluster_in_drill(env: &Env) -> (DevCluster, Stubs) {
    let dev = start_with_cell_per_site(env).await;
    let near = &dev.nodes()[0];
    let is_healthy = |status: &GetStatusResponse| status.health() == Health::Ok;
    status_until(env, near, is_healthy).await;
    let mut operator = Stubs::at(env, near).await;
    let withdraw = StartDrillRequest {
        site: "fra".to_owned(),
        duration_ms: 480_000,
        requested_by: "mia".to_owned(),
    };
    operator.cluster.start_drill(withdraw).await.unwrap();
    let is_site_down = |status: &GetStatusResponse| site_state(status, "fra") == SiteState::Down;
    status_until(env, near, is_site_down).await;
    (dev, operator)
}

/// Returns why the simulated outage of the Frankfurt site ended early, once the site is reachable
/// again.
fn ended_early(status: &GetStatusResponse) -> Option<&str> {
    let mut nodes = status.nodes.iter();
    let there = nodes.find(|node| node.site == "fra" && node.reachable)?;
    Some(&there.drill.as_ref()?.early_end_reason)
}

#[tokio::test(start_paused = true)]
async fn drill_ends_when_another_site_really_fails() {
    let env = memory::env(96);
    let (dev, _operator) = start_cluster_in_drill(&env).await;
    dev.nodes()[2].kill().await;
    let serves = |status: &GetStatusResponse| {
        let mut leaders = status.groups.iter().map(|group| &group.leader);
        ended_early(status).is_some() && leaders.all(|leader| !["", "iad-n1"].contains(&&**leader))
    };
    let status = status_until(&env, &dev.nodes()[0], serves).await;
    let why = ended_early(&status).unwrap();
    assert_eq!(why, "control had no quorum without fra");
    for at in [0, 1] {
        dev.nodes()[at].kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn operator_can_end_drill_from_any_other_node() {
    let env = memory::env(97);
    let (dev, _operator) = start_cluster_in_drill(&env).await;
    let mut other = Stubs::at(&env, &dev.nodes()[2]).await;
    let end = EndDrillRequest { site: "fra".to_owned(), requested_by: "mia".to_owned() };
    other.cluster.end_drill(end.clone()).await.unwrap();
    let is_back = |status: &GetStatusResponse| ended_early(status).is_some();
    let status = status_until(&env, &dev.nodes()[0], is_back).await;
    assert_eq!(ended_early(&status), Some("ended by system:recovery"));
    let nowhere = EndDrillRequest { site: "rome".to_owned(), ..end };
    assert!(other.cluster.end_drill(nowhere).await.is_err());
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn drilled_site_fails_over_and_returns_automatically() {
    let env = memory::env(95);
    let dev = start_with_cell_per_site(&env).await;
    let near = &dev.nodes()[0];
    let mut addresses = dev.api_addresses();
    addresses.rotate_left(1);
    let customers = client_of(&env, &addresses);
    let id = open_conversation(&customers).await;
    let is_healthy = |status: &GetStatusResponse| status.health() == Health::Ok;
    let healthy = status_until(&env, near, is_healthy).await;
    let groups = healthy.groups.iter();
    let homes = groups.filter(|group| id.starts_with(&format!("c{}-", group.cell)));
    assert_eq!(homes.count(), 1, "the ID {id} must start with its cell number");

    let mut operator = Stubs::at(&env, near).await;
    let withdraw = StartDrillRequest {
        site: "fra".to_owned(),
        duration_ms: 60_000,
        requested_by: "op".to_owned(),
    };
    let started = operator.cluster.start_drill(withdraw).await.unwrap();
    assert_eq!(started.into_inner().nodes, ["fra-n1"]);
    let others_lead = |status: &GetStatusResponse| {
        let leader = leader(status, &cell_with_home(near, "fra"));
        site_state(status, "fra") == SiteState::Down && !leader.is_empty() && leader != "fra-n1"
    };
    status_until(&env, near, others_lead).await;
    let conversation = customers.customer().stream_conversation(&id, 0);
    let sending = conversation.send("is anyone there?");
    timeout(WAIT, sending).await.expect("the message is acknowledged").unwrap();

    let is_back = |status: &GetStatusResponse| {
        let mut nodes = status.nodes.iter();
        nodes.all(|node| node.reachable) && site_state(status, "fra") == SiteState::Up
    };
    // Wait for the one-minute drill, plus the 30 s for which the site must be healthy.
    let deadline = Deadline::after(&env, Duration::from_secs(90));
    tokio::time::sleep(Duration::from_secs(60)).await;
    status_until(&env, near, |status| status.nodes.iter().all(|node| node.reachable)).await;
    fast_forward_in_stages(&env, deadline.remaining(), 2).await;
    status_until(&env, near, is_back).await;
    let there = status(&env, &dev.nodes()[1]).await;
    assert_eq!(there.answered_by, "fra-n1");
    let readers = client_of(&env, &addresses[..1]);
    assert_eq!(texts(&readers, &id).await, ["hello", "is anyone there?"]);
    dev.shutdown().await;
}
