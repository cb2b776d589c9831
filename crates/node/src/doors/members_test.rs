//! Tests for which group member is tried, and for how long, when no leader is known.

use std::sync::atomic::Ordering;
use std::time::Duration;

use pb::api::v1::ErrorReason;
use ports::Door;
use tokio::time::Instant;

use super::doors_test::{Bench, attach, mark};

#[tokio::test(start_paused = true)]
async fn member_without_a_leader_hint_is_not_retried_forever() {
    let mut bench = Bench::new();
    // The first member's log has failed. It still responds but knows of no leader.
    let (sick, leader) = (bench.owner(false, None), bench.owner(true, None));
    let doors = bench.node(1, "c", None).await;
    bench.node(2, "c", Some(sick)).await;
    bench.node(3, "c", Some(leader.clone())).await;
    assert!(doors.call(mark()).await.is_ok());
    assert_eq!(leader.asked.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn stream_waits_for_a_leader_only_if_a_majority_is_reachable() {
    let mut bench = Bench::new();
    let follower = bench.owner(false, None);
    let doors = bench.node(1, "c", Some(follower.clone())).await;
    let begun = Instant::now();
    let refused = doors.open(attach()).await.map(drop).unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    let alone = begun.elapsed();
    assert!(alone < Duration::from_millis(1_200), "{alone:?}");

    bench.node(2, "c", Some(follower)).await;
    let begun = Instant::now();
    let refused = doors.open(attach()).await.map(drop).unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    let waited = begun.elapsed();
    assert!(waited > Duration::from_secs(9), "{waited:?}");
}
