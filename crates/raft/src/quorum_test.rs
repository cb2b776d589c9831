//! What a leader and its followers know of their quorum while nodes or disks fail.
//! Promise: every wait is bounded, in tokio's time.
//! Not here: elections and losses (`cluster_test`).

use std::time::Duration;

use bytes::Bytes;
use ports::{Group, ProposeError, ReadError};
use store::{GroupId, Record};
use tokio::time::Instant;

use crate::testing::{Cluster, GROUP, PATIENCE};
use crate::{GroupOptions, Profile};

/// Two of them are more than a log keeps in memory here.
const LARGE: &[u8] = &[7; 700 * 1024];

#[tokio::test(start_paused = true)]
async fn a_leader_whose_disk_fails_to_read_leads_on_and_sends_what_a_follower_lacks_once_it_reads()
{
    let mut cluster = Cluster::of_three().await;
    cluster.commit(b"one").await;
    let (leader, _) = cluster.leader().await;
    let late = leader % 3 + 1;
    cluster.kill(late).await;
    for _ in 0..3 {
        cluster.commit(LARGE).await;
    }
    let led = cluster.leader().await;
    let disk = cluster.disk(led.0).clone();
    disk.faults(|faults| faults.reads_fail_each = 1);
    cluster.start(late).await;
    until_unread(&cluster, led.0, true).await;
    let last = cluster.commit(b"two").await;
    assert_eq!(cluster.leader().await, led);
    disk.faults(|faults| faults.reads_fail_each = 0);
    cluster.applied(late, last).await;
    until_unread(&cluster, led.0, false).await;
}

/// Waits until a node says that its disk does not give what is asked for, or says so no more.
async fn until_unread(cluster: &Cluster, id: u64, is_unread: bool) {
    let group = &cluster.nodes[&id].group;
    let waiting = async {
        while group.unread().is_some() != is_unread {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, waiting)
        .await
        .expect("it says nothing else");
}

/// Three nodes, their leader, and one that is down and lacks what the leader has purged.
async fn behind_a_snapshot() -> (Cluster, u64, u64) {
    let options = GroupOptions {
        keep_entries: 0,
        ..GroupOptions::default()
    };
    let mut cluster = Cluster::of_three_with(options).await;
    cluster.commit(b"one").await;
    let (leader, _) = cluster.leader().await;
    let late = leader % 3 + 1;
    cluster.kill(late).await;
    cluster.commit(b"two").await;
    let (leader, _) = cluster.leader().await;
    cluster.nodes[&leader].group.snapshot().await.unwrap();
    let snapshot = cluster.nodes[&leader].group.status().snapshot;
    cluster.purged(leader, snapshot).await;
    (cluster, leader, late)
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_disk_fails_to_read_has_the_state_of_a_snapshot_once_it_reads() {
    let (mut cluster, leader, late) = behind_a_snapshot().await;
    cluster.start(late).await;
    let disk = cluster.disk(late).clone();
    disk.faults(|faults| faults.reads_fail_each = 1);
    until_unread(&cluster, late, true).await;
    disk.faults(|faults| faults.reads_fail_each = 0);
    let last = cluster.commit(b"three").await;
    cluster.applied(late, last).await;
    assert_eq!(cluster.kept(late), cluster.kept(leader));
}

#[tokio::test(start_paused = true)]
async fn snapshots_that_their_sender_gave_up_do_not_pile_up_and_keep_no_later_one_out() {
    let (mut cluster, leader, late) = behind_a_snapshot().await;
    let disk = cluster.disk(leader).clone();
    disk.faults(|faults| faults.reads_fail_each = 1);
    cluster.start(late).await;
    // Each attempt begins and fails at its first piece: far more of them than a stream takes at a time.
    tokio::time::sleep(100 * Profile::Lan.append_deadline()).await;
    let paths = cluster.disk(late).paths();
    let begun = paths.iter().filter(|path| path.starts_with("/snapshots"));
    assert!(begun.count() <= 1, "{paths:?}");
    disk.faults(|faults| faults.reads_fail_each = 0);
    let last = cluster.commit(b"three").await;
    cluster.applied(late, last).await;
    assert_eq!(cluster.kept(late), cluster.kept(leader));
}

/// Of three nodes a follower whose machine waits for its disk: what it is to apply has left the memory of its log.
async fn waits_for_its_disk(cluster: &Cluster) -> u64 {
    cluster.commit(b"one").await;
    let (leader, term) = cluster.leader().await;
    let late = leader % 3 + 1;
    let others_sync_in = |delay: Duration| {
        for id in (1..=3).filter(|id| *id != late) {
            cluster.disk(id).faults(|faults| faults.sync_delay = delay);
        }
    };
    let disk = cluster.disk(late);
    disk.faults(|faults| faults.reads_fail_each = 1);
    // It has all three before the first one is committed.
    others_sync_in(Profile::Lan.heartbeat() / 2);
    let group = &cluster.nodes[&leader].group;
    let large = || group.propose(term, Bytes::from_static(LARGE));
    let proposed = tokio::join!(large(), large(), large());
    assert!(matches!(proposed, (Ok(_), Ok(_), Ok(_))));
    others_sync_in(Duration::ZERO);
    until_unread(cluster, late, true).await;
    let behind = &cluster.nodes[&late].group;
    assert!(behind.waits_for_disk());
    assert!(behind.in_touch(PATIENCE) && !behind.is_current(PATIENCE));
    assert!(group.is_current(PATIENCE));
    late
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_waits_for_its_disk_votes_on_however_much_is_committed_meanwhile() {
    let mut cluster = Cluster::of_three().await;
    let late = waits_for_its_disk(&cluster).await;
    let (leader, _) = cluster.leader().await;
    let third = (1..=3).find(|id| *id != late && *id != leader);
    cluster.kill(third.unwrap()).await;
    let mut last = 0;
    // More than openraft's core leaves to a machine by default before it waits for it.
    for _ in 0..1_100 {
        last = cluster.commit(b"two").await;
    }
    assert!(cluster.nodes[&late].group.unread().is_some());
    let disk = cluster.disk(late);
    disk.faults(|faults| faults.reads_fail_each = 0);
    cluster.applied(late, last).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_waits_for_its_disk_leaves_the_right_to_encode_to_other_groups() {
    let cluster = Cluster::of_three().await;
    let late = waits_for_its_disk(&cluster).await;
    let group = &cluster.nodes[&late].group;
    let taken = tokio::time::timeout(PATIENCE, group.snapshot()).await;
    assert!(taken.expect("it keeps the right").is_err());
    let disk = cluster.disk(late);
    disk.faults(|faults| faults.reads_fail_each = 0);
    let last = cluster.commit(b"two").await;
    cluster.applied(late, last).await;
    group.snapshot().await.expect("it is taken");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_lost_its_followers_says_so_within_two_election_time_outs() {
    let mut cluster = Cluster::of_three().await;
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
    tokio::time::timeout(PATIENCE, lapsed)
        .await
        .expect("it goes on as if it had a quorum");
    assert!(lost.elapsed() <= Profile::Lan.election_max() * 2);
    let read = tokio::time::timeout(PATIENCE, read).await.expect("in time");
    assert!(
        matches!(
            read,
            Err(ReadError::QuorumLost | ReadError::NotLeader { .. })
        ),
        "{read:?}"
    );
    assert_eq!(
        group.leadership().borrow().term,
        term,
        "nobody else was elected"
    );
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_followers_wait_for_their_disks_keeps_its_quorum_and_reads() {
    stalls(3, 2).await;
    // One of the others keeps up: it could lead, and could commit nothing either.
    stalls(5, 3).await;
}

/// The disks of so many followers take nothing for a while.
async fn stalls(voters: u64, slow: usize) {
    let cluster = Cluster::of(voters, GroupOptions::default()).await;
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
            tokio::time::sleep(Profile::Lan.election_max() / 4).await;
            assert!(group.status().quorum_ok);
            group.linearize().await.expect("it reads");
        }
    };
    let (proposed, ()) = tokio::join!(proposed, reading);
    proposed.expect("it is committed once the disks have it");
    assert_eq!(group.leadership().borrow().term, term);
}

#[tokio::test(start_paused = true)]
async fn while_all_disks_are_full_whoever_proposes_is_told_and_does_not_wait() {
    let cluster = Cluster::of_three().await;
    cluster.commit(b"one").await;
    leave(&cluster, &[1, 2, 3], Some(0));
    assert_eq!(until_refused(&cluster).await, ProposeError::NoRoom);
    let (leader, _) = cluster.leader().await;
    let group = &cluster.nodes[&leader].group;
    group.linearize().await.expect("it reads");

    leave(&cluster, &[1, 2, 3], None);
    cluster.commit(b"two").await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_full_disk_leads_on_where_one_disk_alone_has_room() {
    let cluster = Cluster::of_three().await;
    cluster.commit(b"one").await;
    let led = cluster.leader().await;
    let full = [led.0, led.0 % 3 + 1];
    leave(&cluster, &full, Some(0));
    assert_eq!(until_refused(&cluster).await, ProposeError::NoRoom);
    let group = &cluster.nodes[&led.0].group;
    for _ in 0..50 {
        tokio::time::sleep(Profile::Lan.election_max() / 4).await;
        let read = tokio::time::timeout(PATIENCE, group.linearize()).await;
        read.expect("in time").expect("it reads");
    }
    assert_eq!(cluster.leader().await, led);

    leave(&cluster, &full, None);
    cluster.commit(b"two").await;
}

#[tokio::test(start_paused = true)]
async fn a_quiet_group_refuses_its_first_entry_where_another_one_has_filled_most_logs() {
    for is_own_log_full in [true, false] {
        let cluster = Cluster::of_three().await;
        cluster.commit(b"one").await;
        let (leader, term) = cluster.leader().await;
        let (one, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        let full = [one, if is_own_log_full { leader } else { other }];
        for id in 1..=3 {
            // Two are more than the present segment takes, four more than the next one as well.
            let records = if full.contains(&id) { 4 } else { 2 };
            fill_by_another_group(&cluster, id, records).await;
            let log = cluster.nodes[&id].wal.group(GROUP);
            assert_eq!(log.is_full(), full.contains(&id));
        }
        let group = &cluster.nodes[&leader].group;
        let proposing = group.propose(term, Bytes::from_static(b"two"));
        let refused = tokio::time::timeout(PATIENCE, proposing).await;
        assert_eq!(refused.expect("in time").err(), Some(ProposeError::NoRoom));
        leave(&cluster, &[1, 2, 3], None);
        cluster.commit(b"three").await;
    }
}

/// Appends so many large entries to the log of a node whose disk has no more room, and waits until its leader can know.
async fn fill_by_another_group(cluster: &Cluster, node: u64, records: u64) {
    leave(cluster, &[node], Some(0));
    let log = cluster.nodes[&node].wal.group(GroupId(8));
    for index in 0..records {
        let record = Record {
            term: 1,
            leader_node: 1,
            index,
            payload: Bytes::from_static(LARGE),
        };
        log.append(vec![record], drop).await.expect("it is taken");
        tokio::time::sleep(Profile::Lan.election_max() * 2).await;
    }
}

/// The disks of these nodes have so much room.
fn leave(cluster: &Cluster, nodes: &[u64], bytes: Option<u64>) {
    for id in nodes {
        cluster
            .disk(*id)
            .faults(|faults| faults.capacity_bytes = bytes);
    }
}

/// Proposes to the leader until it refuses: the segments that are there take some.
async fn until_refused(cluster: &Cluster) -> ProposeError {
    let (leader, term) = cluster.leader().await;
    let group = cluster.nodes[&leader].group.clone();
    let large = Bytes::from(vec![0_u8; 256 * 1024]);
    let refused = async {
        loop {
            let proposing = group.propose(term, large.clone());
            match tokio::time::timeout(Profile::Lan.election_max(), proposing).await {
                // It was taken, or is one of those that wait.
                Ok(Ok(_)) | Err(_) => {}
                Ok(Err(error)) => return error,
            }
        }
    };
    let refused = tokio::time::timeout(PATIENCE, refused).await;
    refused.expect("nobody is told")
}

#[tokio::test(start_paused = true)]
async fn who_hears_only_a_leader_without_a_quorum_is_not_in_touch() {
    let mut cluster = Cluster::of(5, GroupOptions::default()).await;
    cluster.commit(b"one").await;
    let (leader, _) = cluster.leader().await;
    let mut others = (1..=5).filter(|id| *id != leader);
    let beside = others.next().unwrap();
    let follower = cluster.nodes[&beside].group.clone();
    // A leader has heard from a quorum one heartbeat later.
    tokio::time::sleep(Profile::Lan.heartbeat() * 2).await;
    let silent = Profile::Lan.election_max() * 3;
    assert!(follower.in_touch(silent));
    for id in others {
        cluster.kill(id).await;
    }
    tokio::time::sleep(silent * 2).await;
    assert_eq!(
        follower.status().leader,
        Some(leader),
        "it hears its leader"
    );
    assert!(!follower.in_touch(silent));
}
