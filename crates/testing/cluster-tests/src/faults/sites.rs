//! Tests of site state detection: up, degraded, down and isolated.

use futures::future::join_all;
use platform::memory;
use proto_api::v1::{GetStatusResponse, SiteState};
use tokio::time::{Duration, Instant};

use crate::engine::conversations::{
    addresses_leader_last, client_of, formed as formed_with, open_conversation_as,
};
use crate::error_reasons::formed;
use crate::operations::dev_cluster::{join_second_node, status_until};

pub(crate) fn site_state(status: &GetStatusResponse, site: &str) -> SiteState {
    let mut sites = status.stats.iter().flat_map(|stats| &stats.sites);
    let found = sites.find(|view| view.site == site);
    found.map_or(SiteState::Unspecified, |view| view.state())
}

#[tokio::test(start_paused = true)]
async fn failed_site_is_down_and_site_without_quorum_is_isolated() {
    let (env, dev) = formed(81).await;
    let [sha, fra, iad] = dev.nodes() else {
        panic!("expected three nodes");
    };
    let all_up = |status: &GetStatusResponse| {
        ["sha", "fra", "iad"].map(|site| site_state(status, site)) == [SiteState::Up; 3]
    };
    status_until(&env, sha, all_up).await;
    iad.kill().await;
    let lost = |status: &GetStatusResponse| site_state(status, "iad") == SiteState::Down;
    let seen = status_until(&env, fra, lost).await;
    assert_eq!(site_state(&seen, "sha"), SiteState::Up);
    assert!(seen.problems.iter().any(|problem| problem.contains("site iad is down")));
    fra.kill().await;
    let is_isolated = |status: &GetStatusResponse| site_state(status, "sha") == SiteState::Isolated;
    status_until(&env, sha, is_isolated).await;
    sha.kill().await;
}

#[tokio::test(start_paused = true)]
async fn wan_failover_takes_one_lease_plus_a_few_round_trips() {
    let env = memory::env(83);
    let dev = formed_with(&env, true).await;
    let (addresses, leader) = addresses_leader_last(&dev).await;
    let client = client_of(&env, &addresses[..2]);
    let names = (0..300).map(|number| format!("customer-{number}"));
    let opening = names.map(|name| {
        let client = client.clone();
        async move { open_conversation_as(&client, &name).await }
    });
    let opened = join_all(opening).await;
    let conversation = client.customer().stream_conversation(&opened[0], 0);
    conversation.send("is anyone there?").await.unwrap();
    dev.nodes()[leader].kill().await;
    let lost = Instant::now();
    conversation.send("still there?").await.unwrap();
    let waited = lost.elapsed();
    // 1.75 s until the next candidate starts an election, plus eight round trips of 220 ms.
    assert!(waited < Duration::from_millis(3_600), "{waited:?}");
    for at in (0..3).filter(|at| *at != leader) {
        dev.nodes()[at].kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn site_is_degraded_instead_of_down_after_one_node_is_up_for_30_seconds() {
    let (env, dev) = formed(82).await;
    let near = &dev.nodes()[1];
    dev.nodes()[0].kill().await;
    let is = |wanted| move |status: &GetStatusResponse| site_state(status, "sha") == wanted;
    status_until(&env, near, is(SiteState::Down)).await;
    let new = join_second_node(&env, &dev).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    status_until(&env, near, is(SiteState::Degraded)).await;
    new.kill().await;
    dev.nodes()[2].kill().await;
    near.kill().await;
}
