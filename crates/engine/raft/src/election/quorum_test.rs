//! Tests of quorum tracking on leaders and followers while nodes or disks fail.
//!
//! Every wait is bounded in paused Tokio time. Election and failover tests are in `cluster_test`.

use std::time::Duration;

use bytes::Bytes;
use ports::{Group, ProposeError, ReadError};
use storage::{GroupId, LogRecord};
use tokio::time::Instant;

use crate::testing::{Cluster, GROUP, TEST_TIMEOUT};
use crate::{GroupOptions, Profile};

/// A command large enough that two of them exceed the test log's in-memory cache.
const LARGE: &[u8] = &[7; 700 * 1024];

#[tokio::test(start_paused = true)]
async fn leader_survives_read_errors_and_catches_up_follower_afterward() {
    let mut cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let (leader, _) = cluster.leader().await;
    let lagging = leader % 3 + 1;
    cluster.kill(lagging).await;
    for _ in 0..3 {
        cluster.commit(LARGE).await;
    }
    let led = cluster.leader().await;
    let disk = cluster.disk(led.0).clone();
    disk.faults(|faults| faults.fail_every_nth_read = 1);
    cluster.start(lagging).await;
    wait_for_read_error(&cluster, led.0, true).await;
    let last = cluster.commit(b"two").await;
    assert_eq!(cluster.leader().await, led);
    disk.faults(|faults| faults.fail_every_nth_read = 0);
    cluster.wait_for_applied(lagging, last).await;
    wait_for_read_error(&cluster, led.0, false).await;
}

/// Waits until a node starts or stops reporting a disk read error.
async fn wait_for_read_error(cluster: &Cluster, id: u64, has_error: bool) {
    let group = &cluster.nodes[&id].group;
    let waiting = async {
        while group.disk_read_error().is_some() != has_error {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, waiting)
        .await
        .expect("the disk read error status did not change");
}

/// Returns a three-node cluster, its leader, and a stopped follower that lacks entries the leader
/// has purged.
async fn cluster_with_follower_behind_snapshot() -> (Cluster, u64, u64) {
    let options = GroupOptions { trailing_entries: 0, ..GroupOptions::default() };
    let mut cluster = Cluster::three_voters_with(options).await;
    cluster.commit(b"one").await;
    let (leader, _) = cluster.leader().await;
    let lagging = leader % 3 + 1;
    cluster.kill(lagging).await;
    cluster.commit(b"two").await;
    let (leader, _) = cluster.leader().await;
    cluster.nodes[&leader].group.snapshot().await.unwrap();
    let snapshot = cluster.nodes[&leader].group.status().snapshot;
    cluster.wait_for_purge(leader, snapshot).await;
    (cluster, leader, lagging)
}

#[tokio::test(start_paused = true)]
async fn follower_installs_snapshot_after_read_errors_end() {
    let (mut cluster, leader, lagging) = cluster_with_follower_behind_snapshot().await;
    cluster.start(lagging).await;
    let disk = cluster.disk(lagging).clone();
    disk.faults(|faults| faults.fail_every_nth_read = 1);
    wait_for_read_error(&cluster, lagging, true).await;
    disk.faults(|faults| faults.fail_every_nth_read = 0);
    let last = cluster.commit(b"three").await;
    cluster.wait_for_applied(lagging, last).await;
    assert_eq!(cluster.commands(lagging), cluster.commands(leader));
}

#[tokio::test(start_paused = true)]
async fn abandoned_snapshots_do_not_accumulate_or_block_later_ones() {
    let (mut cluster, leader, lagging) = cluster_with_follower_behind_snapshot().await;
    let disk = cluster.disk(leader).clone();
    disk.faults(|faults| faults.fail_every_nth_read = 1);
    cluster.start(lagging).await;
    // Each attempt fails at its first chunk. Allow far more attempts than a stream accepts
    // concurrently.
    tokio::time::sleep(100 * Profile::Dedicated.append_deadline()).await;
    let paths = cluster.disk(lagging).paths();
    let begun = paths.iter().filter(|path| path.starts_with("/snapshots"));
    assert!(begun.count() <= 1, "{paths:?}");
    disk.faults(|faults| faults.fail_every_nth_read = 0);
    let last = cluster.commit(b"three").await;
    cluster.wait_for_applied(lagging, last).await;
    assert_eq!(cluster.commands(lagging), cluster.commands(leader));
}

/// Blocks one follower's state machine on failing reads of entries that are no longer cached, and
/// returns its node ID.
async fn block_follower_on_disk(cluster: &Cluster) -> u64 {
    cluster.commit(b"one").await;
    let (leader, term) = cluster.leader().await;
    let lagging = leader % 3 + 1;
    let others_sync_in = |delay: Duration| {
        for id in (1..=3).filter(|id| *id != lagging) {
            cluster.disk(id).faults(|faults| faults.sync_delay = delay);
        }
    };
    let disk = cluster.disk(lagging);
    disk.faults(|faults| faults.fail_every_nth_read = 1);
    // Slow down the others so that the follower receives all three entries before the first
    // commits.
    others_sync_in(Profile::Dedicated.heartbeat() / 2);
    let group = &cluster.nodes[&leader].group;
    let large = || group.propose(term, Bytes::from_static(LARGE));
    let proposed = tokio::join!(large(), large(), large());
    assert!(matches!(proposed, (Ok(_), Ok(_), Ok(_))));
    others_sync_in(Duration::ZERO);
    wait_for_read_error(cluster, lagging, true).await;
    let behind = &cluster.nodes[&lagging].group;
    assert!(behind.is_blocked_on_disk());
    assert!(behind.has_quorum_contact(TEST_TIMEOUT) && !behind.is_up_to_date(TEST_TIMEOUT));
    assert!(group.is_up_to_date(TEST_TIMEOUT));
    lagging
}

#[tokio::test(start_paused = true)]
async fn follower_blocked_on_disk_keeps_voting_under_a_large_backlog() {
    let mut cluster = Cluster::three_voters().await;
    let lagging = block_follower_on_disk(&cluster).await;
    let (leader, _) = cluster.leader().await;
    let third = (1..=3).find(|id| *id != lagging && *id != leader);
    cluster.kill(third.unwrap()).await;
    let mut last = 0;
    // Commit more entries than openraft queues for a state machine by default before blocking.
    for _ in 0..1_100 {
        last = cluster.commit(b"two").await;
    }
    assert!(cluster.nodes[&lagging].group.disk_read_error().is_some());
    let disk = cluster.disk(lagging);
    disk.faults(|faults| faults.fail_every_nth_read = 0);
    cluster.wait_for_applied(lagging, last).await;
}

#[tokio::test(start_paused = true)]
async fn replica_blocked_on_disk_releases_the_snapshot_permit() {
    let cluster = Cluster::three_voters().await;
    let lagging = block_follower_on_disk(&cluster).await;
    let group = &cluster.nodes[&lagging].group;
    let taken = tokio::time::timeout(TEST_TIMEOUT, group.snapshot()).await;
    assert!(taken.expect("the replica did not release the snapshot permit").is_err());
    let disk = cluster.disk(lagging);
    disk.faults(|faults| faults.fail_every_nth_read = 0);
    let last = cluster.commit(b"two").await;
    cluster.wait_for_applied(lagging, last).await;
    group.snapshot().await.expect("the snapshot should succeed");
}

#[tokio::test(start_paused = true)]
async fn leader_reports_quorum_loss_within_two_election_timeouts() {
    let mut cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let (leader, term) = cluster.leader().await;
    for id in (1..=3).filter(|id| *id != leader) {
        cluster.kill(id).await;
    }
    let group = cluster.nodes[&leader].group.clone();
    let lost = Instant::now();
    let read = group.linearize();
    let lapsed = async {
        while group.status().quorum_ok {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, lapsed).await.expect("the leader still reports a quorum");
    assert!(lost.elapsed() <= Profile::Dedicated.election_max() * 2);
    let read = tokio::time::timeout(TEST_TIMEOUT, read).await.expect("the read timed out");
    assert!(matches!(read, Err(ReadError::QuorumLost | ReadError::NotLeader { .. })), "{read:?}");
    assert_eq!(group.leadership().borrow().term, term, "no other leader should have been elected");
}

#[tokio::test(start_paused = true)]
async fn leader_keeps_quorum_and_serves_reads_while_follower_disks_stall() {
    check_stalled_followers(3, 2).await;
    // One follower is healthy and could become leader, but it could not commit anything either.
    check_stalled_followers(5, 3).await;
}

/// Stalls the disks of `slow` followers and checks that the leader keeps its quorum.
async fn check_stalled_followers(voters: u64, slow: usize) {
    let cluster = Cluster::with_voters(voters, GroupOptions::default()).await;
    cluster.commit(b"one").await;
    let (leader, term) = cluster.leader().await;
    let stall = Duration::from_secs(20);
    for id in (1..=voters).filter(|id| *id != leader).take(slow) {
        cluster.disk(id).faults(|faults| faults.sync_delay = stall);
    }
    let group = cluster.nodes[&leader].group.clone();
    let proposed = group.propose(term, Bytes::from_static(b"two"));
    let reading = async {
        for _ in 0..50 {
            tokio::time::sleep(Profile::Dedicated.election_max() / 4).await;
            assert!(group.status().quorum_ok);
            group.linearize().await.expect("the read should succeed");
        }
    };
    let (proposed, ()) = tokio::join!(proposed, reading);
    proposed.expect("the entry should commit after the disks recover");
    assert_eq!(group.leadership().borrow().term, term);
}

#[tokio::test(start_paused = true)]
async fn proposals_fail_fast_while_all_disks_are_full() {
    let cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    set_disk_capacity(&cluster, &[1, 2, 3], Some(0));
    assert_eq!(propose_until_rejected(&cluster).await, ProposeError::DiskFull);
    let (leader, _) = cluster.leader().await;
    let group = &cluster.nodes[&leader].group;
    group.linearize().await.expect("the read should succeed");

    set_disk_capacity(&cluster, &[1, 2, 3], None);
    cluster.commit(b"two").await;
}

#[tokio::test(start_paused = true)]
async fn no_proposal_is_left_in_doubt_when_most_disks_fill_up() {
    for is_leader_full in [true, false] {
        let cluster = Cluster::three_voters().await;
        cluster.commit(b"one").await;
        let (leader, term) = cluster.leader().await;
        let full = [1, 2, 3].into_iter();
        let full = Vec::from_iter(full.filter(|node| is_leader_full || *node != leader));
        set_disk_capacity(&cluster, &full, Some(0));
        let refused = loop {
            let group = &cluster.nodes[&leader].group;
            let proposing = group.propose(term, vec![0_u8; 4 * 1024].into());
            let outcome = tokio::time::timeout(TEST_TIMEOUT, proposing).await;
            if let Err(refused) = outcome.expect("a proposal is waiting for disk space") {
                break refused;
            }
            tokio::time::sleep(Profile::Dedicated.heartbeat()).await;
        };
        assert_eq!(refused, ProposeError::DiskFull);
    }
}

#[tokio::test(start_paused = true)]
async fn leader_with_full_disk_stays_leader_when_only_one_disk_has_space() {
    let cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let led = cluster.leader().await;
    let full = [led.0, led.0 % 3 + 1];
    set_disk_capacity(&cluster, &full, Some(0));
    assert_eq!(propose_until_rejected(&cluster).await, ProposeError::DiskFull);
    let group = &cluster.nodes[&led.0].group;
    for _ in 0..50 {
        tokio::time::sleep(Profile::Dedicated.election_max() / 4).await;
        let read = tokio::time::timeout(TEST_TIMEOUT, group.linearize()).await;
        read.expect("the read timed out").expect("the read should succeed");
    }
    assert_eq!(cluster.leader().await, led);

    set_disk_capacity(&cluster, &full, None);
    cluster.commit(b"two").await;
}

#[tokio::test(start_paused = true)]
async fn idle_group_rejects_first_proposal_when_another_group_filled_most_logs() {
    for is_own_log_full in [true, false] {
        let cluster = Cluster::three_voters().await;
        cluster.commit(b"one").await;
        let (leader, term) = cluster.leader().await;
        let (one, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        let full = [one, if is_own_log_full { leader } else { other }];
        for id in 1..=3 {
            // Two records overflow the current segment, and four also overflow the next one.
            let records = if full.contains(&id) { 4 } else { 2 };
            fill_by_another_group(&cluster, id, records).await;
            let log = cluster.nodes[&id].wal.group(GROUP);
            assert_eq!(log.is_full(), full.contains(&id));
        }
        let group = &cluster.nodes[&leader].group;
        let proposing = group.propose(term, Bytes::from_static(b"two"));
        let refused = tokio::time::timeout(TEST_TIMEOUT, proposing).await;
        assert_eq!(refused.expect("the proposal timed out").err(), Some(ProposeError::DiskFull));
        set_disk_capacity(&cluster, &[1, 2, 3], None);
        cluster.commit(b"three").await;
    }
}

/// Fills a node's disk, appends `records` large entries for another group, and waits long enough
/// for the leader to notice.
async fn fill_by_another_group(cluster: &Cluster, node: u64, records: u64) {
    set_disk_capacity(cluster, &[node], Some(0));
    let log = cluster.nodes[&node].wal.group(GroupId(8));
    for index in 0..records {
        let record =
            LogRecord { term: 1, leader_node: 1, index, payload: Bytes::from_static(LARGE) };
        log.append(vec![record], drop).await.expect("the append should be accepted");
        tokio::time::sleep(Profile::Dedicated.election_max() * 2).await;
    }
}

/// Sets the disk capacity of the given nodes.
fn set_disk_capacity(cluster: &Cluster, nodes: &[u64], bytes: Option<u64>) {
    for id in nodes {
        cluster.disk(*id).faults(|faults| faults.capacity_bytes = bytes);
    }
}

/// Proposes entries until the leader rejects one. The existing segments have space for a few.
async fn propose_until_rejected(cluster: &Cluster) -> ProposeError {
    let (leader, term) = cluster.leader().await;
    let group = cluster.nodes[&leader].group.clone();
    let large = Bytes::from(vec![0_u8; 256 * 1024]);
    let refused = async {
        loop {
            let proposing = group.propose(term, large.clone());
            match tokio::time::timeout(Profile::Dedicated.election_max(), proposing).await {
                // The proposal either committed or is waiting for disk space.
                Ok(Ok(_)) | Err(_) => {}
                Ok(Err(error)) => return error,
            }
        }
    };
    let refused = tokio::time::timeout(TEST_TIMEOUT, refused).await;
    refused.expect("no proposal was rejected")
}

#[tokio::test(start_paused = true)]
async fn follower_of_a_leader_without_quorum_has_no_quorum_contact() {
    let mut cluster = Cluster::with_voters(5, GroupOptions::default()).await;
    cluster.commit(b"one").await;
    let (leader, _) = cluster.leader().await;
    let mut others = (1..=5).filter(|id| *id != leader);
    let survivor = others.next().unwrap();
    let follower = cluster.nodes[&survivor].group.clone();
    // A new leader receives its first quorum acknowledgment one heartbeat later.
    tokio::time::sleep(Profile::Dedicated.heartbeat() * 2).await;
    let silent = Profile::Dedicated.election_max() * 3;
    assert!(follower.has_quorum_contact(silent));
    for id in others {
        cluster.kill(id).await;
    }
    tokio::time::sleep(silent * 2).await;
    assert_eq!(follower.status().leader, Some(leader), "the follower should still know its leader");
    assert!(!follower.has_quorum_contact(silent));
}
