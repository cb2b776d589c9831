//! Tests of site state detection: up, degraded, down and isolated.

use futures::future::join_all;
use pb::api::v1::{GetStatusResponse, SiteState};
use runtime::memory;
use tokio::time::{Duration, Instant};

use super::dev_test::{joined, status_until};
use super::reasons_test::formed;
use super::talk_test::{by_role, client_of, formed as formed_with, opened_as};

pub(super) fn state(status: &GetStatusResponse, site: &str) -> SiteState {
    let mut sites = status.floor.iter().flat_map(|floor| &floor.sites);
    let found = sites.find(|view| view.site == site);
    found.map_or(SiteState::Unspecified, |view| view.state())
}

#[tokio::test(start_paused = true)]
async fn failed_site_is_down_and_site_without_quorum_is_isolated() {
    let (env, dev) = formed(81).await;
    let [sha, fra, iad] = dev.nodes() else {
        panic!("expected three nodes");
    };
    let well = |status: &GetStatusResponse| {
        ["sha", "fra", "iad"].map(|site| state(status, site)) == [SiteState::Up; 3]
    };
    status_until(&env, sha, well).await;
    iad.kill().await;
    let lost = |status: &GetStatusResponse| state(status, "iad") == SiteState::Down;
    let seen = status_until(&env, fra, lost).await;
    assert_eq!(state(&seen, "sha"), SiteState::Up);
    assert!(
        seen.problems
            .iter()
            .any(|said| said.contains("site iad is down"))
    );
    fra.kill().await;
    let cut = |status: &GetStatusResponse| state(status, "sha") == SiteState::Isolated;
    status_until(&env, sha, cut).await;
    sha.kill().await;
}

#[tokio::test(start_paused = true)]
async fn wan_failover_takes_one_lease_plus_a_few_round_trips() {
    let env = memory::env(83);
    let dev = formed_with(&env, true).await;
    let (addresses, leader) = by_role(&dev).await;
    let client = client_of(&env, &addresses[..2]);
    let names = (0..300).map(|number| format!("customer-{number}"));
    let opening = names.map(|name| {
        let client = client.clone();
        async move { opened_as(&client, &name).await }
    });
    let opened = join_all(opening).await;
    let conversation = client.customer().attach(&opened[0], 0);
    conversation.send("is anybody there?").await.unwrap();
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
    let is = |wanted| move |status: &GetStatusResponse| state(status, "sha") == wanted;
    status_until(&env, near, is(SiteState::Down)).await;
    let new = joined(&env, &dev).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    status_until(&env, near, is(SiteState::Degraded)).await;
    new.kill().await;
    dev.nodes()[2].kill().await;
    near.kill().await;
}
