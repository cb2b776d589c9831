//! Tests of drills, in which a site is isolated on purpose.

use pb::api::v1::{EndDrillRequest, GetStatusResponse, Health, SiteState, WithdrawSiteRequest};
use runtime::{Env, memory};
use tokio::time::{Duration, timeout};

use super::Dev;
use super::cells_test::with_a_cell_each;
use super::dev_test::{status, status_until};
use super::sites_test::state;
use super::stubs_test::Stubs;
use super::talk_test::{WAIT, client_of, opened, texts};

fn leader(status: &GetStatusResponse, cell: &str) -> String {
    let mut groups = status.groups.iter();
    let found = groups.find(|group| group.group == cell);
    found.map_or_else(String::new, |group| group.leader.clone())
}

/// Starts a cluster and, from the first site, starts a drill that isolates Frankfurt for the
/// maximum of eight minutes.
async fn withdrawn(env: &Env) -> (Dev, Stubs) {
    let dev = with_a_cell_each(env).await;
    let near = &dev.nodes()[0];
    let well = |status: &GetStatusResponse| status.health() == Health::Ok;
    status_until(env, near, well).await;
    let mut operator = Stubs::at(env, near).await;
    let withdraw = WithdrawSiteRequest {
        site: "fra".to_owned(),
        for_ms: 480_000,
        staff: "mia".to_owned(),
    };
    operator.cluster.withdraw_site(withdraw).await.unwrap();
    let is_away = |status: &GetStatusResponse| state(status, "fra") == SiteState::Down;
    status_until(env, near, is_away).await;
    (dev, operator)
}

/// Returns why Frankfurt's drill ended early, once the site is reachable again.
fn ended_early(status: &GetStatusResponse) -> Option<&str> {
    let mut nodes = status.nodes.iter();
    let there = nodes.find(|node| node.site == "fra" && node.reachable)?;
    Some(&there.drill.as_ref()?.ended_early)
}

#[tokio::test(start_paused = true)]
async fn drill_ends_when_another_site_really_fails() {
    let env = memory::env(96);
    let (dev, _operator) = withdrawn(&env).await;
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
    let (dev, _operator) = withdrawn(&env).await;
    let mut other = Stubs::at(&env, &dev.nodes()[2]).await;
    let end = EndDrillRequest {
        site: "fra".to_owned(),
        staff: "mia".to_owned(),
    };
    other.cluster.end_drill(end.clone()).await.unwrap();
    let is_back = |status: &GetStatusResponse| ended_early(status).is_some();
    let status = status_until(&env, &dev.nodes()[0], is_back).await;
    assert_eq!(ended_early(&status), Some("ended by mia"));
    let nowhere = EndDrillRequest {
        site: "rome".to_owned(),
        ..end
    };
    assert!(other.cluster.end_drill(nowhere).await.is_err());
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn drilled_site_fails_over_and_returns_automatically() {
    let env = memory::env(95);
    let dev = with_a_cell_each(&env).await;
    let near = &dev.nodes()[0];
    let mut addresses = dev.api_addresses();
    addresses.rotate_left(1);
    let customers = client_of(&env, &addresses);
    let id = opened(&customers).await;
    let well = |status: &GetStatusResponse| status.health() == Health::Ok;
    let healthy = status_until(&env, near, well).await;
    let groups = healthy.groups.iter();
    let homes = groups.filter(|group| id.starts_with(&format!("c{}-", group.cell)));
    assert_eq!(homes.count(), 1, "the ID {id} must start with its cell number");

    let mut operator = Stubs::at(&env, near).await;
    let withdraw = WithdrawSiteRequest {
        site: "fra".to_owned(),
        for_ms: 60_000,
        staff: "op".to_owned(),
    };
    let asked = operator.cluster.withdraw_site(withdraw).await.unwrap();
    assert_eq!(asked.into_inner().nodes, ["fra-n1"]);
    let others_lead = |status: &GetStatusResponse| {
        let leader = leader(status, "fra-c1");
        state(status, "fra") == SiteState::Down && !leader.is_empty() && leader != "fra-n1"
    };
    status_until(&env, near, others_lead).await;
    let conversation = customers.customer().attach(&id, 0);
    let said = conversation.send("is anybody there?");
    timeout(WAIT, said).await.expect("the message is acknowledged").unwrap();

    let is_back = |status: &GetStatusResponse| {
        let mut nodes = status.nodes.iter();
        nodes.all(|node| node.reachable) && state(status, "fra") == SiteState::Up
    };
    // Wait for the one-minute drill, plus the 30 s for which the site must be healthy.
    tokio::time::sleep(Duration::from_secs(90)).await;
    status_until(&env, near, is_back).await;
    let there = status(&env, &dev.nodes()[1]).await;
    assert_eq!(there.answered_by, "fra-n1");
    let readers = client_of(&env, &addresses[..1]);
    assert_eq!(texts(&readers, &id).await, ["hello", "is anybody there?"]);
    dev.shutdown().await;
}
