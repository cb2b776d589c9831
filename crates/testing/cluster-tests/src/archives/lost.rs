//! Tests of archives that are corrupt on every node, on a three-node in-process cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use acd::archive::ArchivedRange;
use admin::cluster_keys::v1::RotateKeyRequest;
use client::api::{ErrorReason, GetStatusRequest, GetStatusResponse, SearchArchiveRequest};
use cluster::archive::CellArchive;
use platform::{Env, memory};
use ports::{Archive as _, ArchiveError, ArchiveFilter, ArchiveQuery};
use server::dev::{DevCluster, DevOptions};
use storage::archive::ArchiveRecord;
use tokio::time::{Instant, sleep, timeout};
use types::ids::ConversationId;

use crate::archives::archiving::{
    Block, CLOSE_INTERVAL, archives, at, close_at_intervals, damage, evicted, segments,
    until_complete,
};
use crate::archives::repair::{query_for_ann, record, sealed_conversation};
use crate::engine::conversations::{WAIT, client_of, formed_with, slow_heartbeat_options, texts};
use crate::operations::dev_cluster::{join_second_node, status_until, status_within};
use crate::operations::membership::{remove, voters};
use crate::stubs::Stubs;
use crate::time::{Deadline, fast_forward, fast_forward_in_stages};

/// Time after which a node searches its peers for lost records again.
const LOST_RETRY_INTERVAL: Duration = Duration::from_secs(700);

/// Three nodes whose archives each hold three conversations, in three compressed blocks of one
/// segment file.
struct ArchivedCluster {
    env: Env,
    dev: DevCluster,
    ids: Vec<ConversationId>,
    records: Vec<ArchiveRecord>,
    /// The end offset of each block, by archive.
    ends: [Vec<u64>; 3],
}

fn ranges(archive: &CellArchive) -> Vec<ArchivedRange> {
    let view = &archive.shared.view;
    view.with(|cell, _| cell.state().meta().archive.ranges.clone())
}

async fn cluster(seed: u64) -> ArchivedCluster {
    archived_cluster_with(seed, slow_heartbeat_options()).await
}

async fn archived_cluster_with(seed: u64, options: DevOptions) -> ArchivedCluster {
    let env = memory::env(seed);
    let dev = formed_with(&env, options).await;
    let client = client_of(&env, &dev.api_addresses());
    let mut ids = Vec::new();
    let mut ends: [Vec<u64>; 3] = Default::default();
    for id in close_at_intervals(&env, &client, ["x", "y", "z"]).await {
        if !ids.is_empty() {
            fast_forward(&env, CLOSE_INTERVAL).await;
        }
        let gone = timeout(CLOSE_INTERVAL / 2, evicted(&dev, &id)).await;
        ids.push(gone.expect("it is evicted before the next is sealed"));
        for (site, archive) in archives(&dev).iter().enumerate() {
            until_complete(archive).await;
            let segments = segments(archive, site).await;
            assert_eq!(segments.len(), 1);
            ends[site].push(segments[0].len().await.unwrap());
        }
    }
    let archives = archives(&dev);
    assert_eq!(ranges(&archives[0]).len(), 1, "all were archived on the same day");
    let mut records = Vec::new();
    for id in &ids {
        records.push(record(&archives[0], *id).await.expect("the conversation is archived"));
    }
    ArchivedCluster { env, dev, ids, records, ends }
}

impl ArchivedCluster {
    /// Corrupts one record in the archive at one site.
    async fn damage(&self, archive: &CellArchive, site: usize, which: usize) {
        damage(archive, site, Block::Before(self.ends[site][which])).await;
        let found = archive.shared.node_archive.store.get(1, self.ids[which].index.0).await;
        assert!(matches!(found, Err(storage::archive::ArchiveError::Damaged { .. })), "{found:?}");
    }

    /// Waits until an archive has every conversation, then checks each record and the digest over
    /// all of them.
    async fn assert_complete(&self, archive: &CellArchive) {
        until_complete(archive).await;
        for (id, expected) in self.ids.iter().zip(&self.records) {
            assert_eq!(record(archive, *id).await.as_ref(), Some(expected));
        }
        let range = ranges(archive)[0];
        let store = &archive.shared.node_archive.store;
        let chained = store.chain(1, range.after.0, range.upto.0, [0; 16]).await;
        assert_eq!(chained.unwrap().digest, range.digest.0);
    }

    async fn problems(&self) -> Vec<String> {
        let client = client_of(&self.env, &self.dev.api_addresses());
        let operator = client.operator();
        let status = operator.get_status(GetStatusRequest::default()).await;
        status.unwrap().problems
    }
}

#[tokio::test(start_paused = true)]
async fn range_corrupt_in_different_blocks_on_each_node_is_repaired_everywhere() {
    let three = cluster(63).await;
    let archives = archives(&three.dev);
    for (site, archive) in archives.iter().enumerate() {
        three.damage(archive, site, site).await;
    }
    archives.iter().for_each(CellArchive::invalidate);
    for archive in &archives {
        three.assert_complete(archive).await;
    }
    assert_eq!(three.problems().await, Vec::<String>::new());
    three.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn record_corrupt_on_every_node_is_reported_lost_and_others_are_served() {
    let three = cluster(64).await;
    let all = archives(&three.dev);
    for (site, archive) in all.iter().enumerate() {
        three.damage(archive, site, 1).await;
    }
    // Also corrupt a record that another node still has.
    three.damage(&all[0], 0, 2).await;
    all.iter().for_each(CellArchive::invalidate);
    let [x, y, z] = [&three.records[0], &three.records[1], &three.records[2]];
    // The first node needs its peers to confirm the records that are missing from its rebuilt
    // index.
    for archive in &all {
        until_complete(archive).await;
    }
    for archive in &all {
        until_complete(archive).await;
        let read = async |of: &ArchiveRecord| archive.conversation(1, of.conversation).await;
        assert_eq!(read(x).await, Ok(Some(x.blob.clone())));
        assert_eq!(read(y).await, Err(ArchiveError::Lost));
        assert_eq!(record(archive, three.ids[2]).await.as_ref(), Some(z));
        assert_eq!(archive.conversation(1, 1).await, Ok(None), "this conversation never existed");
        let page = archive.find(1, query_for_ann()).await.unwrap();
        assert_eq!(page.records, [z.blob.clone(), x.blob.clone()]);
        assert_eq!((page.damaged, page.lost), (0, vec![y.conversation]));
    }
    is_reported(&three).await;
    // Later conversations are still archived and found.
    let client = client_of(&three.env, &three.dev.api_addresses());
    let next = evicted(&three.dev, &sealed_conversation(&three.env, &client, "next").await).await;
    for archive in &all {
        until_complete(archive).await;
        assert!(record(archive, next).await.is_some());
    }
    // Restore the lost record on one node, as if from an older copy of its archive.
    let store = &all[2].shared.node_archive.store;
    store.append(vec![y.clone()]).await.unwrap();
    fast_forward(&three.env, LOST_RETRY_INTERVAL).await;
    for archive in &all {
        three.assert_complete(archive).await;
    }
    assert_eq!(three.problems().await, Vec::<String>::new());
    three.dev.shutdown().await;
}

/// Asserts that the second conversation is reported as lost, both to clients and in the cluster
/// status.
async fn is_reported(cluster: &ArchivedCluster) {
    let lost = cluster.ids[1].to_string();
    for node in 0..3 {
        let client = at(&cluster.env, &cluster.dev, node);
        let earlier = cluster.ids[0].to_string();
        assert_eq!(texts(&client, &earlier).await.last().unwrap(), "x");
        let customer = client.customer();
        let refused = customer.transcript(&lost).await;
        let refused = refused.expect_err("no node has the conversation");
        assert_eq!(refused.reason, ErrorReason::ConversationLost);
        let search = client.supervisor();
        let found = search.search_archive(SearchArchiveRequest::default());
        let found = found.await.unwrap();
        assert_eq!((found.conversations.len(), found.damaged), (2, 0));
        assert_eq!(found.lost, std::slice::from_ref(&lost));
    }
    let problems = cluster.problems().await;
    assert_eq!(problems.len(), 1, "{problems:?}");
    let problem =
        format!("1 archived conversation is lost (corrupt in every node's archive): {lost}; ");
    assert!(problems[0].starts_with(&problem), "{problems:?}");
}

#[tokio::test(start_paused = true)]
async fn unrelated_search_is_not_delayed_by_lost_record() {
    let wan_options = DevOptions { wan: true, ..DevOptions::default() };
    let cluster = archived_cluster_with(67, wan_options).await;
    let all = archives(&cluster.dev);
    for (site, archive) in all.iter().enumerate() {
        cluster.damage(archive, site, 1).await;
    }
    // Let the nodes detect the corruption, query their peers and declare the record lost.
    sleep(WAIT).await;
    for archive in &all {
        until_complete(archive).await;
    }
    let lost = all[0].conversation(1, cluster.records[1].conversation).await;
    assert_eq!(lost, Err(ArchiveError::Lost));
    let of_bob = ArchiveQuery { by: ArchiveFilter::Customer("bob".into()), ..query_for_ann() };
    let begun = Instant::now();
    let page = all[0].find(1, of_bob).await.unwrap();
    assert_eq!((page.records.len(), page.damaged), (0, 0));
    assert!(begun.elapsed() < Duration::from_millis(320));
    cluster.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn record_is_not_declared_lost_until_every_member_responds() {
    let three = cluster(65).await;
    let all = archives(&three.dev);
    for (site, archive) in all.iter().enumerate().take(2) {
        three.damage(archive, site, 1).await;
    }
    three.dev.nodes()[2].shutdown().await;
    let ours = &all[0];
    ours.invalidate();
    let settled = async {
        while !ours.is_complete() {
            sleep(Duration::from_secs(1)).await;
        }
    };
    // Each stage is longer than the backoff after a failed repair.
    tokio::select! {
        biased;
        () = settled => panic!("the third node may still have the record"),
        () = fast_forward_in_stages(&three.env, LOST_RETRY_INTERVAL, 16) => {}
    }
    let read = ours.conversation(1, three.records[1].conversation).await;
    assert!(matches!(read, Err(ArchiveError::Unreachable { .. })), "{read:?}");
    three.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn dead_node_with_only_copy_keeps_its_vote_until_removed() {
    let three = cluster(68).await;
    let all = archives(&three.dev);
    for (site, archive) in all.iter().enumerate().skip(1) {
        three.damage(archive, site, 1).await;
    }
    three.dev.nodes()[0].kill().await;
    all[1..].iter().for_each(CellArchive::invalidate);
    let new = join_second_node(&three.env, &three.dev).await;
    sleep(WAIT).await;
    let near = &three.dev.nodes()[1];
    let remove_command = "antiphon node remove sha-n1 ";
    let is_reported = |status: &GetStatusResponse| {
        let mut next = status.next_steps.iter();
        next.any(|command| command.starts_with(remove_command))
    };
    let before = status_until(&three.env, near, is_reported).await;
    let lost = three.ids[1].to_string();
    let names =
        |status: &GetStatusResponse| status.problems.iter().any(|problem| problem.contains(&lost));
    assert!(!names(&before), "the dead node may still return with the record");

    let mut operator = Stubs::at(&three.env, near).await;
    let request = remove(&mut operator);
    operator.cluster.remove_node(request).await.unwrap();
    let wanted = BTreeSet::from(["sha-n2", "fra-n1", "iad-n1"].map(str::to_owned));
    let votes = |status: &GetStatusResponse| voters(status, "c1") == wanted;
    // A failed range repair is retried after a delay.
    let is_settled = |status: &GetStatusResponse| votes(status) && names(status);
    let deadline = Deadline::after(&three.env, 2 * WAIT);
    status_within(&three.env, near, 2 * WAIT, is_settled).await;
    fast_forward(&three.env, deadline.remaining()).await;
    let after = status_until(&three.env, near, votes).await;
    assert!(
        names(&after),
        "the record that only the removed node had must be reported: {:?}",
        after.problems
    );
    new.kill().await;
    three.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn decommissioning_waits_for_live_node_whose_only_copy_is_unreadable() {
    let three = cluster(69).await;
    let all = archives(&three.dev);
    for (site, archive) in all.iter().enumerate().skip(1) {
        three.damage(archive, site, 1).await;
    }
    let new = join_second_node(&three.env, &three.dev).await;
    // The node answers no archive requests, as if it were rebuilding its index.
    all[0].shared.node_archive.store.close().await;
    let mut operator = Stubs::at(&three.env, &three.dev.nodes()[1]).await;
    let request = remove(&mut operator);
    operator.cluster.remove_node(request).await.unwrap();
    all[1..].iter().for_each(CellArchive::invalidate);
    sleep(2 * WAIT).await;
    let read = all[1].conversation(1, three.records[1].conversation).await;
    assert!(matches!(read, Err(ArchiveError::Unreachable { .. })), "{read:?}");
    let admin = client_of(&three.env, &three.dev.api_addresses()[1..]);
    let refused = admin.call(RotateKeyRequest::default()).await.unwrap_err();
    assert!(refused.to_string().contains("node sha-n1 is being removed"), "{refused}");
    new.kill().await;
    for node in three.dev.nodes() {
        node.kill().await;
    }
}
