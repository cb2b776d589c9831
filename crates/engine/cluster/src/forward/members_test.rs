//! Tests for which group member is tried, and for how long, when no leader is known.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ports::LeaderClient;
use proto_api::v1::ErrorReason;
use tokio::time::Instant;

use super::forwarder_test::{ForwardFixture, attach_request, indicator_call};

#[tokio::test(start_paused = true)]
async fn member_without_a_leader_hint_is_not_retried_forever() {
    let mut fixture = ForwardFixture::new();
    // The first member's log has failed. It still responds but knows of no leader.
    let (failed, leader) = (fixture.handler(false, None), fixture.handler(true, None));
    let forwarder = fixture.node(1, "c", None).await;
    fixture.node(2, "c", Some(failed)).await;
    fixture.node(3, "c", Some(leader.clone())).await;
    assert!(forwarder.call(indicator_call()).await.is_ok());
    assert_eq!(leader.call_count.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn stream_waits_for_a_leader_only_if_a_majority_is_reachable() {
    let mut fixture = ForwardFixture::new();
    let follower = fixture.handler(false, None);
    let forwarder = fixture.node(1, "c", Some(follower.clone())).await;
    let started = Instant::now();
    let refused = forwarder.open(attach_request()).await.map(drop).unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    let alone = started.elapsed();
    assert!(alone < Duration::from_millis(1_200), "{alone:?}");

    fixture.node(2, "c", Some(follower)).await;
    let started = Instant::now();
    let refused = forwarder.open(attach_request()).await.map(drop).unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    let waited = started.elapsed();
    assert!(waited > Duration::from_secs(9), "{waited:?}");
}
