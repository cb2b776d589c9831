//! Tests of a three-node group in one process: elections, node failures, catch-up and proposal
//! outcomes.
//!
//! Every wait is bounded in paused Tokio time, which advances only when all tasks are idle. Tests
//! of individual streams are in `transport_test`.

use std::time::Duration;

use bytes::Bytes;
use ports::{Group, Halt, HaltRemedy, ProposeError, ReadError, TransferLeadershipError};
use tokio::time::Instant;

use crate::testing::{Cluster, GROUP, POISON, TEST_TIMEOUT, wait_for_leadership};
use crate::{GroupOptions, MembershipError, Profile, SkipMarker};

fn commands(from: &[&'static [u8]]) -> Vec<Bytes> {
    from.iter().map(|command| Bytes::from_static(command)).collect()
}

#[tokio::test(start_paused = true)]
async fn three_nodes_form_a_group_and_apply_the_same_entries() {
    let cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let last = cluster.commit(b"two").await;
    for id in 1..=3 {
        cluster.wait_for_applied(id, last).await;
        assert_eq!(cluster.commands(id), commands(&[b"one", b"two"]));
    }
    let (leader, term) = cluster.leader().await;
    let status = cluster.nodes[&leader].group.status();
    assert_eq!(status.voters, vec![1, 2, 3]);
    assert_eq!((status.leader, status.term), (Some(leader), term));
    assert_eq!(status.followers.len(), 2);
    assert!(status.quorum_ok);
    assert_eq!(cluster.nodes[&leader].group.linearize().await, Ok(last));
}

#[tokio::test(start_paused = true)]
async fn replica_progress_matches_group_status() {
    let cluster = Cluster::three_voters().await;
    let last = cluster.commit(b"one").await;
    for id in 1..=3 {
        cluster.wait_for_applied(id, last).await;
        let group = &cluster.nodes[&id].group;
        let (progress, status) = (group.progress(), group.status());
        assert_eq!((progress.applied, status.applied), (last, last));
        let reported = (progress.last_log, progress.committed);
        assert_eq!(reported, (status.last_log, status.committed));
        assert_eq!(progress.leadership, *group.leadership().borrow());
        assert!(!progress.is_halted);
    }
}

#[tokio::test(start_paused = true)]
async fn group_cannot_be_initialized_twice() {
    let cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let again = cluster.nodes[&2].group.initialize(cluster.nodes[&2].group.members()).await;
    assert_eq!(again, Err(MembershipError::AlreadyInitialized));
}

#[tokio::test(start_paused = true)]
async fn failover_preserves_acknowledged_entries() {
    let mut cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    cluster.commit(b"two").await;
    let (first, term) = cluster.leader().await;
    cluster.kill(first).await;
    let (second, later) = cluster.leader().await;
    assert!(second != first && later > term);
    let last = cluster.commit(b"three").await;
    for id in cluster.nodes.keys() {
        cluster.wait_for_applied(*id, last).await;
        assert_eq!(cluster.commands(*id), commands(&[b"one", b"two", b"three"]));
    }
}

#[tokio::test(start_paused = true)]
async fn highest_priority_voter_is_elected_before_the_election_timeout() {
    let mut cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    for _ in 0..3 {
        let (lost, _) = cluster.leader().await;
        tokio::time::sleep(Profile::Dedicated.election_max() * 2).await;
        let began = Instant::now();
        cluster.kill(lost).await;
        let (next, _) = cluster.leader().await;
        assert_eq!(next, lost % 3 + 1);
        let waited = began.elapsed();
        assert!(waited < Profile::Dedicated.campaign_delay(1), "{waited:?}");
        cluster.start(lost).await;
        let last = cluster.commit(b"two").await;
        for id in 1..=3 {
            cluster.wait_for_applied(id, last).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn pause_of_one_second_causes_no_election() {
    for profile in [Profile::Lan, Profile::Regional, Profile::Global] {
        let cluster = Cluster::three_voters().await;
        cluster.set_profile(profile);
        cluster.commit(b"one").await;
        let before = cluster.leader().await;
        for round in 0..20 {
            // The pause begins at a different point of the heartbeat interval in each round.
            tokio::time::sleep(Duration::from_millis(2_000 + 13 * round)).await;
            tokio::time::advance(Duration::from_secs(1)).await;
            assert!(cluster.nodes[&before.0].group.has_quorum(), "{profile:?}");
        }
        cluster.commit(b"two").await;
        assert_eq!(cluster.leader().await, before, "{profile:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn leader_keeps_its_term_when_all_nodes_pause_for_longer_than_the_lease() {
    let cluster = Cluster::three_voters().await;
    cluster.set_profile(Profile::Lan);
    cluster.commit(b"one").await;
    let before = cluster.leader().await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    tokio::time::advance(Duration::from_millis(2_200)).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(cluster.leader().await, before);
}

#[tokio::test(start_paused = true)]
async fn changed_profile_applies_to_the_next_failover() {
    let mut cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    for profile in [Profile::Lan, Profile::Dedicated, Profile::Lan] {
        cluster.set_profile(profile);
        tokio::time::sleep(Duration::from_secs(5)).await;
        let (lost, _) = cluster.leader().await;
        let began = Instant::now();
        cluster.kill(lost).await;
        cluster.leader().await;
        let expected = profile.election_max() - profile.heartbeat()..profile.campaign_delay(1);
        let waited = began.elapsed();
        assert!(expected.contains(&waited), "{profile:?}: {waited:?}");
        cluster.start(lost).await;
    }
}

#[tokio::test(start_paused = true)]
async fn required_voter_with_longer_log_campaigns_immediately() {
    let mut cluster = Cluster::three_voters().await;
    let last = cluster.commit(b"one").await;
    for id in 1..=3 {
        cluster.wait_for_applied(id, last).await;
    }
    let (lost, term) = cluster.leader().await;
    tokio::time::sleep(Profile::Dedicated.election_max() * 2).await;
    cluster.kill(lost).await;
    let (first, second) = (lost % 3 + 1, (lost + 1) % 3 + 1);
    let requests = async {
        // Keep sending pre-votes until the highest-priority voter would have campaigned.
        for _ in 0..200 {
            cluster.pre_vote_with_empty_log(second, first, term + 1).await;
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    let (next, ()) = tokio::join!(cluster.leader(), requests);
    assert_eq!(next.0, second);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_catches_up_from_the_log() {
    let mut cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let (leader, _) = cluster.leader().await;
    let follower = leader % 3 + 1;
    cluster.kill(follower).await;
    cluster.commit(b"two").await;
    cluster.start(follower).await;
    let last = cluster.commit(b"three").await;
    cluster.nodes[&follower].group.wait_for_recovery(TEST_TIMEOUT).await.unwrap();
    cluster.wait_for_applied(follower, last).await;
    assert_eq!(cluster.commands(follower), commands(&[b"one", b"two", b"three"]));
    assert_eq!(cluster.nodes[&follower].group.status().snapshot, 0);
}

#[tokio::test(start_paused = true)]
async fn acknowledged_entries_survive_power_loss_on_all_nodes() {
    let mut cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    cluster.commit(b"two").await;
    for id in 1..=3 {
        cluster.kill(id).await;
    }
    for id in 1..=3 {
        cluster.start(id).await;
    }
    let last = cluster.commit(b"three").await;
    for id in 1..=3 {
        cluster.wait_for_applied(id, last).await;
        assert_eq!(cluster.commands(id), commands(&[b"one", b"two", b"three"]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_behind_the_purged_log_catches_up_by_snapshot() {
    let options = GroupOptions { trailing_entries: 0, ..GroupOptions::default() };
    let mut cluster = Cluster::three_voters_with(options).await;
    cluster.commit(b"one").await;
    let (leader, _) = cluster.leader().await;
    let follower = leader % 3 + 1;
    cluster.kill(follower).await;
    cluster.commit(b"two").await;
    cluster.commit(b"three").await;
    let (leader, _) = cluster.leader().await;
    cluster.nodes[&leader].group.snapshot().await.unwrap();
    let snapshot = cluster.nodes[&leader].group.status().snapshot;
    cluster.wait_for_purge(leader, snapshot).await;
    cluster.start(follower).await;
    let last = cluster.commit(b"four").await;
    cluster.wait_for_applied(follower, last).await;
    assert_eq!(cluster.commands(follower), commands(&[b"one", b"two", b"three", b"four"]));
    assert!(cluster.nodes[&follower].group.status().snapshot > 0);
    cluster.kill(follower).await;
    cluster.start(follower).await;
    cluster.wait_for_applied(follower, last).await;
    assert_eq!(cluster.commands(follower), commands(&[b"one", b"two", b"three", b"four"]));
}

#[tokio::test(start_paused = true)]
async fn snapshot_is_taken_automatically_after_many_small_entries() {
    let options = GroupOptions { snapshot_log_bytes: 8 * 1024, ..GroupOptions::default() };
    let cluster = Cluster::three_voters_with(options).await;
    for _ in 0..8 {
        cluster.commit(b"a command").await;
    }
    let group = &cluster.nodes[&1].group;
    let taken = async {
        while group.status().snapshot == 0 {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, taken).await.expect("no snapshot was taken");
}

#[tokio::test(start_paused = true)]
async fn other_tasks_run_while_a_backlog_is_applied() {
    let cluster = Cluster::three_voters().await;
    let first = cluster.commit(b"one").await;
    let (leader, term) = cluster.leader().await;
    let group = &cluster.nodes[&leader].group;
    let mut applied = group.applied();
    let observer = async {
        let (mut seen, mut step_max) = (first, 0);
        while seen < first + 32 {
            let now = *applied.wait_for(|index| *index > seen).await.unwrap();
            (seen, step_max) = (now, step_max.max(now - seen));
        }
        step_max
    };
    let command = Bytes::from(vec![b'x'; 16 * 1024]);
    let proposals = (0..32).map(|_| group.propose(term, command.clone()));
    let (step_max, committed) = tokio::join!(observer, futures::future::try_join_all(proposals));
    committed.unwrap();
    // A slice has four of these entries, and the observer may miss the end of one slice.
    assert!(step_max <= 8, "{step_max} entries without a yield");
}

#[tokio::test(start_paused = true)]
async fn follower_rejects_requests_and_reports_the_leader() {
    let cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let (leader, term) = cluster.leader().await;
    let follower = &cluster.nodes[&(leader % 3 + 1)].group;
    wait_for_leadership(follower, |state| state.leader == Some(leader)).await;
    let refused = follower.propose(term, Bytes::from_static(b"two")).await;
    assert_eq!(refused.unwrap_err(), ProposeError::NotLeader { leader: Some(leader) });
    let read_result = follower.linearize().await;
    assert_eq!(read_result, Err(ReadError::NotLeader { leader: Some(leader) }));
}

#[tokio::test(start_paused = true)]
async fn a_proposal_of_an_earlier_term_is_not_appended() {
    let cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let (leader, term) = cluster.leader().await;
    let group = &cluster.nodes[&leader].group;
    let before = group.status().last_log;
    let refused = group.propose(term - 1, Bytes::from_static(b"two")).await;
    assert_eq!(refused.unwrap_err(), ProposeError::NotLeader { leader: Some(leader) });
    assert_eq!(group.status().last_log, before);
}

#[tokio::test(start_paused = true)]
async fn proposal_without_quorum_keeps_its_permit_and_has_unknown_outcome() {
    let options = GroupOptions { proposals_max: 1, ..GroupOptions::default() };
    let mut cluster = Cluster::three_voters_with(options).await;
    cluster.commit(b"one").await;
    let (leader, term) = cluster.leader().await;
    for id in 1..=3 {
        if id != leader {
            cluster.kill(id).await;
        }
    }
    let group = cluster.nodes[&leader].group.clone();
    let executor = platform::Executor::new("caller", tokio::runtime::Handle::current());
    let first = executor.spawn("first", {
        let group = group.clone();
        async move { group.propose(term, Bytes::from_static(b"two")).await }
    });
    let appended = async {
        while group.status().last_log < 3 {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, appended).await.expect("the proposal was not appended");
    let second = group.propose(term, Bytes::from_static(b"three")).await;
    assert_eq!(second.unwrap_err(), ProposeError::Busy);
    group.shutdown().await;
    assert_eq!(first.await.unwrap().unwrap_err(), ProposeError::OutcomeUnknown);
    let after = group.propose(term, Bytes::from_static(b"four")).await;
    assert!(matches!(after, Err(ProposeError::Stopped { .. })));
}

#[tokio::test(start_paused = true)]
async fn leadership_transfers_to_another_voter() {
    let cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let (leader, _) = cluster.leader().await;
    let group = &cluster.nodes[&leader].group;
    group.transfer_leadership().await.unwrap();
    let state =
        wait_for_leadership(group, |state| state.leader.is_some_and(|now| now != leader)).await;
    assert!(!state.is_self);
    cluster.commit(b"two").await;
}

#[tokio::test(start_paused = true)]
async fn leadership_transfers_to_the_requested_voter() {
    let cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    for _ in 0..2 {
        let (leader, _) = cluster.leader().await;
        let named = leader % 3 + 1;
        let group = &cluster.nodes[&leader].group;
        group.transfer_leadership_to(named).await.unwrap();
        wait_for_leadership(group, |state| state.leader == Some(named)).await;
        cluster.commit(b"two").await;
        let refused = group.transfer_leadership_to(leader).await;
        let leader = Some(named);
        assert_eq!(refused, Err(TransferLeadershipError::NotLeader { leader }));
    }
}

#[tokio::test(start_paused = true)]
async fn responsive_voters_are_transfer_targets_despite_a_backlog() {
    let cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let (leader, term) = cluster.leader().await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    let delay = |id: u64, delay| cluster.disk(id).faults(|faults| faults.sync_delay = delay);
    for id in &others {
        delay(*id, Duration::from_millis(20));
    }
    let group = &cluster.nodes[&leader].group;
    let proposals = (0..1_000).map(|_| group.propose(term, Bytes::from_static(b"two")));
    let requests = async {
        while group.status().last_log < 1_000 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let seen = group.status();
        let mut followers = seen.followers.iter();
        assert!(followers.all(|one| seen.last_log - one.matched > 500));
        let mut targets = group.transfer_targets().await;
        targets.sort_unstable();
        assert_eq!(targets, others);
    };
    tokio::join!(futures::future::join_all(proposals), requests);

    delay(others[0], TEST_TIMEOUT);
    cluster.commit(b"three").await;
    assert_eq!(
        group.transfer_targets().await,
        others[1..],
        "the voter with the slow disk should be excluded"
    );
}

#[tokio::test(start_paused = true)]
async fn transfer_fails_when_no_voter_is_reachable() {
    let mut cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let (leader, _) = cluster.leader().await;
    for node in [1, 2, 3] {
        if node != leader {
            cluster.kill(node).await;
        }
    }
    // Wait longer than the lease, so that no voter has responded recently. The node still considers
    // itself the leader.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let refused = cluster.nodes[&leader].group.transfer_leadership().await;
    assert_eq!(refused, Err(TransferLeadershipError::NoTarget));
}

#[tokio::test(start_paused = true)]
async fn a_learner_catches_up_and_becomes_a_voter() {
    let mut cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    cluster.start(4).await;
    let (leader, _) = cluster.leader().await;
    let group = cluster.nodes[&leader].group.clone();
    group.add_learner(4, crate::testing::member(4)).await.unwrap();
    let gone = if leader == 3 { 2 } else { 3 };
    let voters = (1..=4).filter(|id| *id != gone).collect();
    group.set_voters(voters).await.unwrap();
    let last = cluster.commit(b"two").await;
    cluster.wait_for_applied(4, last).await;
    assert_eq!(cluster.commands(4), commands(&[b"one", b"two"]));
    assert!(!group.status().voters.contains(&gone));
    assert_eq!(group.members()[&4].name, "n4");
}

#[tokio::test(start_paused = true)]
async fn state_machine_panic_halts_the_replica_but_not_its_log() {
    let cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let (leader, term) = cluster.leader().await;
    let group = &cluster.nodes[&leader].group;
    let poisoned = group.propose(term, Bytes::from_static(POISON)).await;
    assert_eq!(poisoned.unwrap_err(), ProposeError::OutcomeUnknown);
    for node in cluster.nodes.values() {
        let mut halted = node.group.halted();
        let waiting = halted.wait_for(Option::is_some);
        let state = tokio::time::timeout(TEST_TIMEOUT, waiting)
            .await
            .expect("the replica did not halt")
            .unwrap();
        let reason = state.as_ref().unwrap().reason.clone();
        assert!(reason.contains("panicked in apply at "), "{reason}");
        assert!(!reason.contains("poisoned"), "the halt reason leaks the panic message: {reason}");
    }
    let refused = group.propose(term, Bytes::from_static(b"two")).await;
    assert!(matches!(refused, Err(ProposeError::Stopped { .. })));
    assert_eq!(cluster.commands(leader), commands(&[b"one"]));
    assert!(group.status().leader.is_some());
    assert!(!wait_for_leadership(group, |state| !state.is_self).await.is_self);
}

#[tokio::test(start_paused = true)]
async fn recovery_completes_only_after_all_committed_entries_are_applied() {
    let mut cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let last = cluster.commit(b"two").await;
    for id in 1..=3 {
        cluster.wait_for_applied(id, last).await;
    }
    for id in 1..=3 {
        cluster.kill(id).await;
    }
    cluster.start(1).await;
    // Without a quorum, the node cannot know which of its entries were committed.
    let alone = cluster.nodes[&1].group.wait_for_recovery(Profile::Dedicated.election_max() * 10);
    assert_eq!(alone.await, Err(ReadError::QuorumLost));
    cluster.start(2).await;
    cluster.nodes[&1].group.wait_for_recovery(TEST_TIMEOUT).await.unwrap();
    assert_eq!(cluster.commands(1), commands(&[b"one", b"two"]));
}

#[tokio::test(start_paused = true)]
async fn oversized_command_is_rejected_and_not_appended() {
    let cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let (leader, term) = cluster.leader().await;
    let group = &cluster.nodes[&leader].group;
    let before = group.status().last_log;
    let command = |bytes: usize| Bytes::from(vec![b'x'; bytes]);
    let limit = crate::group::COMMAND_BYTES_MAX;
    assert_eq!(
        group.propose(term, command(limit + 1)).await.unwrap_err(),
        ProposeError::TooLarge { bytes: limit as u64 + 1, limit: limit as u64 }
    );
    assert_eq!(group.status().last_log, before);
    assert!(group.propose(term, command(limit)).await.is_ok());
}

/// Proposes a command that makes the state machine panic, waits until every replica stops applying
/// entries, and returns the entry's index.
async fn poisoned(cluster: &Cluster) -> u64 {
    let (leader, term) = cluster.leader().await;
    let group = &cluster.nodes[&leader].group;
    let poisoned = group.propose(term, Bytes::from_static(POISON)).await;
    assert_eq!(poisoned.unwrap_err(), ProposeError::OutcomeUnknown);
    let index = group.status().last_log;
    for id in cluster.nodes.keys() {
        assert_eq!(wait_until_halted(cluster, *id).await.index, index);
    }
    index
}

async fn wait_until_halted(cluster: &Cluster, id: u64) -> Halt {
    let mut halted = cluster.nodes[&id].group.halted();
    let waiting = halted.wait_for(Option::is_some);
    let state = tokio::time::timeout(TEST_TIMEOUT, waiting)
        .await
        .expect("the replica did not halt")
        .unwrap();
    Halt::clone(state.as_ref().unwrap())
}

async fn wait_until_resumed(cluster: &Cluster, id: u64) {
    let mut halted = cluster.nodes[&id].group.halted();
    let waiting = halted.wait_for(Option::is_none);
    let resumed = tokio::time::timeout(TEST_TIMEOUT, waiting).await;
    resumed.expect("the replica did not resume").unwrap();
}

fn skip_marker(index: u64) -> SkipMarker {
    SkipMarker {
        index,
        by: "ops".to_owned(),
        reason: "the entry halts every replica".to_owned(),
        wall_ms: 1,
    }
}

/// Commits a marker that tells replicas to skip the entry at `index`. It goes through the current
/// leader, even though all replicas have stopped applying entries.
async fn skip(cluster: &Cluster, index: u64) {
    let trying = async {
        loop {
            for node in cluster.nodes.values() {
                if node.group.skip(skip_marker(index)).await.is_ok() {
                    return;
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, trying).await.expect("no node accepted the skip marker");
}

#[tokio::test(start_paused = true)]
async fn skipping_a_poison_entry_resumes_all_replicas() {
    let cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let index = poisoned(&cluster).await;
    skip(&cluster, index).await;
    for id in 1..=3 {
        wait_until_resumed(&cluster, id).await;
    }
    let last = cluster.commit(b"two").await;
    for id in 1..=3 {
        cluster.wait_for_applied(id, last).await;
        assert_eq!(cluster.commands(id), commands(&[b"one", b"two"]));
    }
}

#[tokio::test(start_paused = true)]
async fn skipped_entry_stays_skipped_after_restarts_and_snapshots() {
    let mut cluster = Cluster::three_voters().await;
    cluster.commit(b"one").await;
    let index = poisoned(&cluster).await;
    // One node is down when the skip marker commits, and another restarts afterward.
    cluster.kill(3).await;
    skip(&cluster, index).await;
    wait_until_resumed(&cluster, 1).await;
    let last = cluster.commit(b"two").await;
    cluster.kill(2).await;
    cluster.start(2).await;
    cluster.start(3).await;
    for id in 1..=3 {
        cluster.wait_for_applied(id, last).await;
        wait_until_resumed(&cluster, id).await;
        assert_eq!(cluster.commands(id), commands(&[b"one", b"two"]));
    }
    // Restart from a snapshot that includes the marker, followed by the rest of the log.
    for id in 1..=3 {
        cluster.nodes[&id].group.snapshot().await.unwrap();
    }
    let last = cluster.commit(b"three").await;
    for id in 1..=3 {
        cluster.kill(id).await;
    }
    for id in 1..=3 {
        cluster.start(id).await;
    }
    for id in 1..=3 {
        cluster.wait_for_applied(id, last).await;
        assert_eq!(cluster.commands(id), commands(&[b"one", b"two", b"three"]));
    }
}

#[tokio::test(start_paused = true)]
async fn replica_that_applied_a_skipped_entry_rebuilds_or_halts_permanently() {
    let cluster = Cluster::three_voters().await;
    let first = cluster.commit(b"one").await;
    let second = cluster.commit(b"two").await;
    for id in 1..=3 {
        cluster.wait_for_applied(id, second).await;
    }
    // This bypasses the check of whether the entry may be skipped, to test how each replica reacts.
    let (odd, others) = (3, [1, 2]);
    cluster.nodes[&odd].group.snapshot().await.unwrap();
    skip(&cluster, first).await;
    let last = cluster.nodes[&1].group.status().last_log;
    for id in others {
        cluster.wait_for_applied(id, last).await;
        wait_until_resumed(&cluster, id).await;
        assert_eq!(cluster.commands(id), commands(&[b"two"]));
    }
    let halt = wait_until_halted(&cluster, odd).await;
    assert_eq!((halt.index, halt.remedy), (first, HaltRemedy::Replace));
    assert!(halt.reason.contains("its snapshot includes"), "{}", halt.reason);
}

/// Stops node `id` and clears its log. The cluster's options then have the end of that log.
async fn kill_and_clear_log(cluster: &mut Cluster, id: u64) {
    let node = &cluster.nodes[&id];
    node.group.shutdown().await;
    let log = node.wal.group(GROUP);
    cluster.options.cleared_log_end = log.last();
    log.clear().await.unwrap();
    cluster.kill(id).await;
}

#[tokio::test(start_paused = true)]
async fn node_with_a_cleared_log_elects_no_candidate_that_lacks_its_entries() {
    let mut cluster = Cluster::three_voters().await;
    let first = cluster.commit(b"one").await;
    let (leader, _) = cluster.leader().await;
    let (stale, cleared) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.wait_for_applied(stale, first).await;
    cluster.kill(stale).await;
    cluster.commit(b"two").await;
    cluster.kill(leader).await;
    kill_and_clear_log(&mut cluster, cleared).await;
    cluster.start(cleared).await;
    cluster.options.cleared_log_end = None;
    cluster.start(stale).await;

    // The two are a majority, but neither has the second entry.
    let elected = tokio::time::timeout(TEST_TIMEOUT / 2, cluster.leader()).await;
    assert!(elected.is_err(), "{elected:?}");

    cluster.start(leader).await;
    let last = cluster.commit(b"three").await;
    for id in 1..=3 {
        cluster.wait_for_applied(id, last).await;
        assert_eq!(cluster.commands(id), commands(&[b"one", b"two", b"three"]));
    }
}

#[tokio::test(start_paused = true)]
async fn only_voter_of_an_old_membership_does_not_elect_itself_after_clearing_its_log() {
    let mut cluster = Cluster::with_voters(1, GroupOptions::default()).await;
    cluster.commit(b"one").await;
    let end = cluster.nodes[&1].wal.group(GROUP).last().unwrap();
    cluster.kill(1).await;
    // The log stands for the part that the node has received again.
    cluster.options.cleared_log_end = Some(storage::EntryId { index: end.index + 1, ..end });
    cluster.start(1).await;
    let elected = tokio::time::timeout(TEST_TIMEOUT / 2, cluster.leader()).await;
    assert!(elected.is_err(), "{elected:?}");
}
