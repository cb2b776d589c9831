//! Tests of archives that diverge, lack records or cannot be written, on a three-node in-process
//! cluster.

use std::time::Duration;

use bytes::Bytes;
use cell::actors::archive_key;
use client::Client;
use client::api::OpenRequest;
use cluster::archive::CellArchive;
use futures::future::join;
use platform::{Env, memory};
use ports::{Archive as _, ArchiveError, ArchiveFilter, ArchiveQuery};
use proto_api::rpc::decode_response;
use proto_internal::raft::v1::{ArchiveDigestRequest, ArchiveDigestResponse, ForwardCall};
use server::dev::DevCluster;
use storage::archive::ArchiveRecord;
use tokio::time::{Instant, sleep, timeout};
use types::ids::{AccountId, ConversationId, CustomerKey};

use crate::archives::archiving::{
    Block, CLOSE_INTERVAL, SEAL_WAIT, archives, at, close_at_intervals, damage, evicted,
    is_in_state, message, send_and_close, until_complete,
};
use crate::engine::conversations::{
    WAIT, addresses_leader_last, client_of, formed_with, open_conversation, slow_heartbeat_options,
    texts,
};
use crate::faults::divergence::{CHECKPOINT_INTERVAL, cell, halted, wait_for_hash_chain};
use crate::time::{fast_forward, fast_forward_in_stages};

/// Creates a conversation whose last message is `text`, closes it and waits until it is sealed
/// (immutable and ready to archive). Returns its ID.
pub(crate) async fn sealed_conversation(env: &Env, client: &Client, text: &str) -> String {
    close_at_intervals(env, client, [text]).await.remove(0)
}

pub(crate) async fn record(archive: &CellArchive, id: ConversationId) -> Option<ArchiveRecord> {
    let store = &archive.shared.node_archive.store;
    store.get(1, id.index.0).await.unwrap()
}

pub(crate) async fn discard_record(archive: &CellArchive, id: ConversationId) -> ArchiveRecord {
    let found = record(archive, id).await.expect("the conversation is archived");
    let (store, at) = (&archive.shared.node_archive.store, found.seal_position());
    store.discard(1, at, at).await.unwrap();
    found
}

/// Replaces an archived conversation with different content under the same ID.
async fn replace_with_wrong_record(archive: &CellArchive, id: ConversationId) {
    let mut found = discard_record(archive, id).await;
    let mut other = codec::archive::decode(&found.blob).unwrap();
    other.handled_ms += 1;
    found.blob = codec::archive::encode(&other).into();
    archive.shared.node_archive.store.append(vec![found]).await.unwrap();
}

fn evicted_upto(archive: &CellArchive) -> u64 {
    let view = &archive.shared.view;
    view.with(|cell, _| cell.state().meta().archive.upto.0)
}

/// Returns the archive of the cell's leader and those of the other nodes.
async fn leader_first(dev: &DevCluster) -> (CellArchive, Vec<CellArchive>) {
    let (_, leader) = addresses_leader_last(dev).await;
    let mut archives = archives(dev);
    (archives.remove(leader), archives)
}

#[tokio::test(start_paused = true)]
async fn divergent_peer_supplies_valid_records_and_does_not_block_eviction() {
    let env = memory::env(51);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let ids = close_at_intervals(&env, &client, ["x", "y"]).await;
    fast_forward(&env, CLOSE_INTERVAL).await;
    let (x, y) = (evicted(&dev, &ids[0]).await, evicted(&dev, &ids[1]).await);
    let (ours, others) = leader_first(&dev).await;
    let good = record(&ours, x).await.expect("the conversation is archived");
    replace_with_wrong_record(&others[0], x).await;
    let divergent = record(&others[0], x).await;
    let lost = discard_record(&others[1], y).await;
    discard_record(&ours, y).await;
    ours.invalidate();
    // The only remaining copy of `y` is in the archive that has the wrong `x`.
    until_complete(&ours).await;
    assert_eq!(record(&ours, x).await, Some(good), "our valid copy must be kept");
    assert_eq!(record(&ours, y).await, Some(lost));
    assert_eq!(record(&others[0], x).await, divergent, "the peer has not checked its own copy");
    evicted(&dev, &sealed_conversation(&env, &client, "z").await).await;
    until_complete(&ours).await;
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn not_found_from_halted_replica_is_not_trusted() {
    let env = memory::env(52);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    wait_for_hash_chain(&dev).await;
    let client = client_of(&env, &dev.api_addresses());
    evicted(&dev, &sealed_conversation(&env, &client, "early").await).await;
    let (_, leader) = addresses_leader_last(&dev).await;
    // Choose the peer that is queried first.
    let divergent = (0..3).find(|at| *at != leader).unwrap();
    cell(&dev, divergent).view.corrupt_state_hash(1);
    open_conversation(&client).await;
    fast_forward(&env, CHECKPOINT_INTERVAL).await;
    halted(&dev, divergent).await;
    let id = sealed_conversation(&env, &client_of(&env, &dev.api_addresses()), "late").await;
    let ours = archives(&dev).remove(leader);
    let late: ConversationId = id.parse().unwrap();
    let gone = async {
        while is_in_state(&ours, late) {
            sleep(Duration::from_secs(1)).await;
        }
    };
    timeout(WAIT, gone).await.expect("the conversation is evicted");
    discard_record(&ours, late).await;
    ours.invalidate();
    assert_eq!(texts(&at(&env, &dev, leader), &id).await.last().unwrap(), "late");
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn unknown_conversation_is_not_found_immediately_during_eviction() {
    let env = memory::env(53);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let ids = close_at_intervals(&env, &client, ["1", "2", "3", "4", "5", "6"]).await;
    evicted(&dev, &ids[0]).await;
    let (ours, _) = leader_first(&dev).await;
    until_complete(&ours).await;
    let mut applied = ours.shared.view.applied();
    for _ in &ids[1..] {
        let before = evicted_upto(&ours);
        let watch = async {
            while evicted_upto(&ours) == before {
                applied.changed().await.unwrap();
            }
            ours.conversation(1, 2).await
        };
        let (found, ()) = join(timeout(WAIT, watch), fast_forward(&env, CLOSE_INTERVAL)).await;
        assert_eq!(found.expect("a conversation is evicted"), Ok(None));
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn failed_archive_on_leader_does_not_block_eviction() {
    let env = memory::env(54);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let (ours, _) = leader_first(&dev).await;
    ours.shared.node_archive.store.close().await;
    let id = sealed_conversation(&env, &client, "bye").await;
    evicted(&dev, &id).await;
    for node in 0..3 {
        let read = texts(&at(&env, &dev, node), &id).await;
        assert_eq!(read.last().unwrap(), "bye");
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn unsealed_records_are_discarded_before_range_is_evicted() {
    let env = memory::env(55);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    evicted(&dev, &sealed_conversation(&env, &client, "first").await).await;
    for archive in archives(&dev) {
        let divergent = ArchiveRecord {
            cell: 1,
            sealed: evicted_upto(&archive) + 1,
            conversation: 3,
            customer: Bytes::from_static(b"web\0nobody"),
            agents: Vec::new(),
            opened_wall_ms: 0,
            closed_wall_ms: 0,
            blob: Bytes::from_static(b"of another history"),
        };
        archive.shared.node_archive.store.append(vec![divergent]).await.unwrap();
    }
    evicted(&dev, &sealed_conversation(&env, &client, "second").await).await;
    for archive in archives(&dev) {
        until_complete(&archive).await;
        assert_eq!(archive.shared.node_archive.store.get(1, 3).await, Ok(None));
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn unresponsive_peer_does_not_delay_read_from_another_peer() {
    let env = memory::env(60);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let x = evicted(&dev, &sealed_conversation(&env, &client, "x").await).await;
    let (_, leader) = addresses_leader_last(&dev).await;
    let all = archives(&dev);
    for archive in &all {
        until_complete(archive).await;
    }
    let ours = &all[leader];
    // Choose the first peer in the list.
    let first = ours.peers()[0];
    let silent = all.iter().position(|one| one.shared.node_archive.node == first);
    dev.nodes()[silent.unwrap()].shutdown().await;
    let lost = discard_record(ours, x).await;
    ours.invalidate();
    let begun = Instant::now();
    assert_eq!(ours.conversation(1, x.index.0).await, Ok(Some(lost.blob)));
    assert_eq!(ours.find(1, query_for_ann()).await.unwrap().records.len(), 1);
    assert!(
        begun.elapsed() < Duration::from_millis(200),
        "the read waited for the unresponsive peer"
    );
    let until_asked_last = async {
        while ours.peers().last() != Some(&first) {
            sleep(Duration::from_secs(1)).await;
        }
    };
    timeout(WAIT, until_asked_last).await.expect("a repair asks the connected peer first");
    dev.shutdown().await;
}

pub(crate) fn query_for_ann() -> ArchiveQuery {
    let (account, customer) = (AccountId::new("web-us"), CustomerKey::new("ann"));
    ArchiveQuery {
        by: ArchiveFilter::Customer(archive_key(&account.unwrap(), &customer.unwrap())),
        from_ms: 0,
        to_ms: u64::MAX,
        after: None,
        size: 10,
    }
}

#[tokio::test(start_paused = true)]
async fn search_on_incomplete_archive_is_answered_by_peer_or_refused() {
    let env = memory::env(57);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let x = evicted(&dev, &sealed_conversation(&env, &client, "x").await).await;
    let (ours, others) = leader_first(&dev).await;
    let whole_page = ours.find(1, query_for_ann()).await.unwrap();
    assert_eq!(whole_page.records.len(), 1);
    discard_record(&ours, x).await;
    ours.invalidate();
    assert_eq!(ours.find(1, query_for_ann()).await, Ok(whole_page));
    others.iter().for_each(CellArchive::invalidate);
    let refused = ours.find(1, query_for_ann()).await;
    assert!(
        matches!(refused, Err(ArchiveError::Unreachable { .. })),
        "no archive is known to be complete: {refused:?}"
    );
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn retried_open_returns_original_archived_conversation() {
    let env = memory::env(58);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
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
    send_and_close(&client, &message(&first.conversation_id, "bye", "bye")).await;
    fast_forward(&env, SEAL_WAIT).await;
    evicted(&dev, &first.conversation_id).await;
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
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let x = evicted(&dev, &sealed_conversation(&env, &client, "x").await).await;
    let (ours, _) = leader_first(&dev).await;
    let before = record(&ours, x).await;
    let request = ArchiveDigestRequest {
        after: 0,
        upto: evicted_upto(&ours),
        count: 7,
        digest: vec![9; 16].into(),
    };
    let response = cluster::archive::HANDLERS.call(&ours, &ForwardCall::new(&request)).await;
    let response: ArchiveDigestResponse = decode_response(response).expect("a digest");
    assert!(!response.written);
    fast_forward_in_stages(&env, WAIT, 4).await;
    assert_eq!(record(&ours, x).await, before);
    assert!(ours.is_complete());
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn page_corrupt_on_every_node_merges_all_readable_records() {
    let env = memory::env(61);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    for id in close_at_intervals(&env, &client, ["x", "y", "z"]).await {
        let gone = timeout(CLOSE_INTERVAL / 2, evicted(&dev, &id)).await;
        gone.expect("it is evicted before the next is sealed");
        fast_forward(&env, CLOSE_INTERVAL).await;
    }
    let archives = archives(&dev);
    for archive in &archives {
        until_complete(archive).await;
    }
    let whole_page = archives[0].find(1, query_for_ann()).await.unwrap();
    assert_eq!(whole_page.records.len(), 3);
    damage(&archives[0], 0, Block::First).await;
    damage(&archives[1], 1, Block::Last).await;
    damage(&archives[2], 2, Block::First).await;
    damage(&archives[2], 2, Block::Last).await;
    let ours = &archives[0];
    assert_eq!(ours.find(1, query_for_ann()).await, Ok(whole_page.clone()));
    damage(&archives[1], 1, Block::First).await;
    let page = ours.find(1, query_for_ann()).await.unwrap();
    assert_eq!(page.records, whole_page.records[..2], "the two newest records");
    assert_eq!(page.damaged, 1, "the oldest record is corrupt on every node");
    dev.shutdown().await;
}
