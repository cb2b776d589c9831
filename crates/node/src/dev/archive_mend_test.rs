//! Tests of archives that diverge, lack records or cannot be written, on a three-node in-process
//! cluster.

use std::time::Duration;

use bytes::Bytes;
use client::Client;
use client::api::OpenRequest;
use conversation::archive_key;
use domain::ids::{AccountId, ConversationId, CustomerKey};
use pb::raft::v1::{ArchiveHoldsRequest, forward_answer, forward_call};
use ports::{Archive as _, ArchiveBy, ArchiveError, ArchiveQuery};
use runtime::memory;
use store::archive::{Facts, Record};
use tokio::time::{Instant, sleep, timeout};

use super::Dev;
use super::archive_test::{
    Block, RESTED, archives, at, damage, ended, ended_apart, has, left, message, whole,
};
use super::proof_test::{cell, chained, halted};
use super::talk_test::{WAIT, by_role, client_of, formed_with, opened, patient, texts};
use crate::archive::{CellArchive, answer};

/// Creates a conversation whose last message is `text`, closes it and waits until it is sealed.
/// Returns its ID.
pub(crate) async fn sealed(client: &Client, text: &str) -> String {
    ended_apart(client, [text]).await.remove(0)
}

pub(crate) async fn record(archive: &CellArchive, id: ConversationId) -> Option<Record> {
    let store = &archive.shared.of.store;
    store.get(1, id.index.0).await.unwrap()
}

async fn lose(archive: &CellArchive, id: ConversationId) -> Record {
    let found = record(archive, id).await.expect("the conversation is archived");
    let (store, at) = (&archive.shared.of.store, found.sealing());
    store.discard(1, at, at).await.unwrap();
    found
}

/// Replaces an archived conversation with different content under the same ID.
async fn falsify(archive: &CellArchive, id: ConversationId) {
    let mut found = lose(archive, id).await;
    let mut other = wire::archive::decode(&found.blob).unwrap();
    other.handled_ms += 1;
    found.blob = wire::archive::encode(&other).into();
    archive.shared.of.store.append(vec![found]).await.unwrap();
}

fn left_upto(archive: &CellArchive) -> u64 {
    let view = &archive.shared.view;
    view.with(|cell, _| cell.state().meta().archive.upto.0)
}

/// Returns the archive of the cell's leader and those of the other nodes.
async fn leader_first(dev: &Dev) -> (CellArchive, Vec<CellArchive>) {
    let (_, leader) = by_role(dev).await;
    let mut archives = archives(dev);
    (archives.remove(leader), archives)
}

#[tokio::test(start_paused = true)]
async fn divergent_peer_supplies_valid_records_and_does_not_block_eviction() {
    let env = memory::env(51);
    let dev = formed_with(&env, patient()).await;
    let client = client_of(&env, &dev.api_addresses());
    let ids = ended_apart(&client, ["x", "y"]).await;
    let (x, y) = (left(&dev, &ids[0]).await, left(&dev, &ids[1]).await);
    let (ours, others) = leader_first(&dev).await;
    let good = record(&ours, x).await.expect("the conversation is archived");
    falsify(&others[0], x).await;
    let odd = record(&others[0], x).await;
    let lost = lose(&others[1], y).await;
    lose(&ours, y).await;
    ours.doubt();
    // The only remaining copy of `y` is in the archive that has the wrong `x`.
    whole(&ours).await;
    assert_eq!(record(&ours, x).await, Some(good), "our valid copy must be kept");
    assert_eq!(record(&ours, y).await, Some(lost));
    assert_eq!(record(&others[0], x).await, odd, "the peer has not checked its own copy");
    left(&dev, &sealed(&client, "z").await).await;
    whole(&ours).await;
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn not_found_from_halted_replica_is_not_trusted() {
    let env = memory::env(52);
    let dev = formed_with(&env, patient()).await;
    chained(&dev).await;
    let client = client_of(&env, &dev.api_addresses());
    left(&dev, &sealed(&client, "early").await).await;
    let (_, leader) = by_role(&dev).await;
    // Choose the peer that is queried first.
    let odd = (0..3).find(|at| *at != leader).unwrap();
    cell(&dev, odd).view.spoil(1);
    opened(&client).await;
    halted(&dev, odd).await;
    let id = sealed(&client_of(&env, &dev.api_addresses()), "late").await;
    let ours = archives(&dev).remove(leader);
    let late: ConversationId = id.parse().unwrap();
    let gone = async {
        while has(&ours, late) {
            sleep(Duration::from_secs(1)).await;
        }
    };
    timeout(WAIT, gone).await.expect("the conversation is evicted");
    lose(&ours, late).await;
    ours.doubt();
    assert_eq!(
        texts(&at(&env, &dev, leader), &id).await.last().unwrap(),
        "late"
    );
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn unknown_conversation_is_not_found_immediately_during_eviction() {
    let env = memory::env(53);
    let dev = formed_with(&env, patient()).await;
    let client = client_of(&env, &dev.api_addresses());
    let ids = ended_apart(&client, ["1", "2", "3", "4", "5", "6"]).await;
    left(&dev, &ids[0]).await;
    let (ours, _) = leader_first(&dev).await;
    whole(&ours).await;
    let mut applied = ours.shared.view.applied();
    for _ in &ids[1..] {
        let before = left_upto(&ours);
        let watch = async {
            while left_upto(&ours) == before {
                applied.changed().await.unwrap();
            }
            ours.conversation(1, 2).await
        };
        let found = timeout(2 * WAIT, watch).await.expect("a conversation is evicted");
        assert_eq!(found, Ok(None));
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn failed_archive_on_leader_does_not_block_eviction() {
    let env = memory::env(54);
    let dev = formed_with(&env, patient()).await;
    let client = client_of(&env, &dev.api_addresses());
    let (ours, _) = leader_first(&dev).await;
    ours.shared.of.store.close().await;
    let id = sealed(&client, "bye").await;
    left(&dev, &id).await;
    for node in 0..3 {
        let read = texts(&at(&env, &dev, node), &id).await;
        assert_eq!(read.last().unwrap(), "bye");
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn unsealed_records_are_discarded_before_range_is_evicted() {
    let env = memory::env(55);
    let dev = formed_with(&env, patient()).await;
    let client = client_of(&env, &dev.api_addresses());
    left(&dev, &sealed(&client, "first").await).await;
    for archive in archives(&dev) {
        let odd = Record {
            cell: 1,
            sealed: left_upto(&archive) + 1,
            conversation: 3,
            customer: Bytes::from_static(b"web\0nobody"),
            agents: Vec::new(),
            labels: Vec::new(),
            opened_wall_ms: 0,
            closed_wall_ms: 0,
            facts: Facts::default(),
            blob: Bytes::from_static(b"of another history"),
        };
        archive.shared.of.store.append(vec![odd]).await.unwrap();
    }
    left(&dev, &sealed(&client, "second").await).await;
    for archive in archives(&dev) {
        whole(&archive).await;
        assert_eq!(archive.shared.of.store.get(1, 3).await, Ok(None));
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn unresponsive_peer_does_not_delay_read_from_another_peer() {
    let env = memory::env(60);
    let dev = formed_with(&env, patient()).await;
    let client = client_of(&env, &dev.api_addresses());
    let x = left(&dev, &sealed(&client, "x").await).await;
    let (_, leader) = by_role(&dev).await;
    let all = archives(&dev);
    for archive in &all {
        whole(archive).await;
    }
    let ours = &all[leader];
    // Choose the first peer in the list.
    let first = ours.peers()[0];
    let silent = all.iter().position(|one| one.shared.of.node == first);
    dev.nodes()[silent.unwrap()].shutdown().await;
    let lost = lose(ours, x).await;
    ours.doubt();
    let begun = Instant::now();
    assert_eq!(ours.conversation(1, x.index.0).await, Ok(Some(lost.blob)));
    assert_eq!(ours.find(1, of_ann()).await.unwrap().records.len(), 1);
    assert!(begun.elapsed() < Duration::from_millis(200), "the read waited for the unresponsive peer");
    dev.shutdown().await;
}

pub(crate) fn of_ann() -> ArchiveQuery {
    let (account, customer) = (AccountId::new("web-us"), CustomerKey::new("ann"));
    ArchiveQuery {
        by: ArchiveBy::Customer(archive_key(&account.unwrap(), &customer.unwrap())),
        from_ms: 0,
        to_ms: u64::MAX,
        after: None,
        size: 10,
    }
}

#[tokio::test(start_paused = true)]
async fn search_on_incomplete_archive_is_answered_by_peer_or_refused() {
    let env = memory::env(57);
    let dev = formed_with(&env, patient()).await;
    let client = client_of(&env, &dev.api_addresses());
    let x = left(&dev, &sealed(&client, "x").await).await;
    let (ours, others) = leader_first(&dev).await;
    let whole_page = ours.find(1, of_ann()).await.unwrap();
    assert_eq!(whole_page.records.len(), 1);
    lose(&ours, x).await;
    ours.doubt();
    assert_eq!(ours.find(1, of_ann()).await, Ok(whole_page));
    others.iter().for_each(CellArchive::doubt);
    let refused = ours.find(1, of_ann()).await;
    assert!(
        matches!(refused, Err(ArchiveError::Unreachable { .. })),
        "no archive is known to be complete: {refused:?}"
    );
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn retried_open_returns_original_archived_conversation() {
    let env = memory::env(58);
    let dev = formed_with(&env, patient()).await;
    let client = client_of(&env, &dev.api_addresses());
    let open = |request_id: &str| OpenRequest {
        request_id: request_id.to_owned(),
        account: "web-us".to_owned(),
        customer: "ann".to_owned(),
        language: "en".to_owned(),
        text: request_id.to_owned(),
        ..OpenRequest::default()
    };
    let first = client.customer().open(open("first")).await.unwrap();
    ended(&client, &message(&first.conversation_id, "bye", "bye")).await;
    sleep(RESTED).await;
    left(&dev, &first.conversation_id).await;
    let second = client.customer().open(open("second")).await.unwrap();
    assert_ne!(second.conversation_id, first.conversation_id);
    let again = client.customer().open(open("first")).await.unwrap();
    assert_eq!(again.conversation_id, first.conversation_id);
    assert!(again.existing);
    assert_eq!(texts(&client, &second.conversation_id).await, ["second"]);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn mismatched_archive_holds_request_changes_nothing() {
    let env = memory::env(56);
    let dev = formed_with(&env, patient()).await;
    let client = client_of(&env, &dev.api_addresses());
    let x = left(&dev, &sealed(&client, "x").await).await;
    let (ours, _) = leader_first(&dev).await;
    let before = record(&ours, x).await;
    let asked = forward_call::Request::ArchiveHolds(ArchiveHoldsRequest {
        after: 0,
        upto: left_upto(&ours),
        count: 7,
        digest: vec![9; 16].into(),
    });
    let said = answer(&ours, &asked).await;
    let Some(forward_answer::Response::ArchiveHolds(said)) = said else {
        panic!("expected an ArchiveHolds response");
    };
    assert!(!said.written);
    sleep(WAIT).await;
    assert_eq!(record(&ours, x).await, before);
    assert!(ours.is_complete());
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn page_corrupt_on_every_node_merges_all_readable_records() {
    let env = memory::env(61);
    let dev = formed_with(&env, patient()).await;
    let client = client_of(&env, &dev.api_addresses());
    for id in ended_apart(&client, ["x", "y", "z"]).await {
        left(&dev, &id).await;
    }
    let archives = archives(&dev);
    for archive in &archives {
        whole(archive).await;
    }
    let whole_page = archives[0].find(1, of_ann()).await.unwrap();
    assert_eq!(whole_page.records.len(), 3);
    damage(&archives[0], 0, Block::First).await;
    damage(&archives[1], 1, Block::Last).await;
    damage(&archives[2], 2, Block::First).await;
    damage(&archives[2], 2, Block::Last).await;
    let ours = &archives[0];
    assert_eq!(ours.find(1, of_ann()).await, Ok(whole_page.clone()));
    damage(&archives[1], 1, Block::First).await;
    let page = ours.find(1, of_ann()).await.unwrap();
    assert_eq!(page.records, whole_page.records[..2], "the two newest records");
    assert_eq!(page.damaged, 1, "the oldest record is corrupt on every node");
    dev.shutdown().await;
}
