//! Tests of conversations that were evicted from the state machine to the archive, on a three-node
//! in-process cluster.

use std::sync::Arc;
use std::time::Duration;

use client::api::{
    ErrorReason, GetConversationRequest, OpenRequest, SearchArchiveRequest, SendRequest,
};
use client::{Client, ConversationEvent};
use cluster::archive::CellArchive;
use platform::{DiskFile, Env, memory};
use server::dev::DevCluster;
use tokio::time::{sleep, timeout};
use types::ids::{CellId, ConversationId};

use crate::engine::conversations::{
    WAIT, client_of, formed, formed_with, open_conversation, resolve, slow_heartbeat_options, texts,
};
use crate::time::{Deadline, fast_forward};

/// Time until a closed conversation becomes immutable (ten minutes), plus a margin for archiving
/// it.
pub(crate) const SEAL_WAIT: Duration = Duration::from_secs(660);

pub(crate) fn archive_of(node: &server::Node) -> CellArchive {
    let cell = node.cells().get(CellId(1)).expect("the node has a replica of the cell");
    cell.archive.clone()
}

pub(crate) fn archives(dev: &DevCluster) -> Vec<CellArchive> {
    dev.nodes().iter().map(archive_of).collect()
}

pub(crate) fn is_in_state(archive: &CellArchive, id: ConversationId) -> bool {
    let view = &archive.shared.view;
    view.with(|cell, _| cell.conversation(id).is_some())
}

/// Interval between closing conversations, so that they are evicted one at a time.
pub(crate) const CLOSE_INTERVAL: Duration = Duration::from_secs(60);

/// Closes one conversation per text at intervals, and returns their IDs half an interval after the
/// first is sealed. After each further [`CLOSE_INTERVAL`], one more is sealed.
pub(crate) async fn close_at_intervals<const N: usize>(
    env: &Env,
    client: &Client,
    texts: [&str; N],
) -> Vec<String> {
    let deadline = Deadline::after(env, SEAL_WAIT - CLOSE_INTERVAL / 2);
    let mut ids = Vec::new();
    for text in texts {
        if !ids.is_empty() {
            fast_forward(env, CLOSE_INTERVAL).await;
        }
        let id = open_conversation(client).await;
        send_and_close(client, &message(&id, text, text)).await;
        ids.push(id);
    }
    fast_forward(env, deadline.remaining()).await;
    ids
}

/// Waits until every replica has evicted the conversation.
pub(crate) async fn evicted(dev: &DevCluster, id: &str) -> ConversationId {
    let id: ConversationId = id.parse().unwrap();
    let gone = async {
        while archives(dev).iter().any(|archive| is_in_state(archive, id)) {
            sleep(Duration::from_secs(1)).await;
        }
    };
    timeout(WAIT, gone).await.expect("every replica evicts the conversation");
    id
}

/// Waits until an archive contains every evicted conversation.
pub(crate) async fn until_complete(archive: &CellArchive) {
    let until_complete = async {
        while !archive.is_complete() {
            sleep(Duration::from_secs(1)).await;
        }
    };
    timeout(WAIT, until_complete).await.expect("missing records are repaired");
}

/// Sends a last message, lets staff end the conversation, and returns the message's sequence number.
pub(crate) async fn send_and_close(client: &Client, first: &SendRequest) -> u64 {
    let sent = client.customer().send(first.clone()).await.unwrap();
    resolve(client, &first.conversation_id).await;
    sent.sequence
}

pub(crate) fn message(conversation: &str, request_id: &str, text: &str) -> SendRequest {
    SendRequest {
        conversation_id: conversation.to_owned(),
        request_id: request_id.to_owned(),
        text: text.to_owned(),
        ..SendRequest::default()
    }
}

/// Returns a client that only connects to one node.
pub(crate) fn at(env: &Env, dev: &DevCluster, node: usize) -> Client {
    client_of(env, &dev.api_addresses()[node..=node])
}

/// Opens a conversation with a first message.
async fn open_as_ann(client: &Client) -> String {
    let request = OpenRequest {
        account: "web-us".to_owned(),
        customer: "ann".to_owned(),
        language: "en".to_owned(),
        text: "hello".to_owned(),
        ..OpenRequest::default()
    };
    let opened = client.customer().open(request).await.unwrap();
    opened.conversation_id
}

/// This test skips no time and uses the default settings, unlike the other tests of the archive.
#[tokio::test(start_paused = true)]
async fn archived_conversation_is_readable_searchable_and_repairable() {
    let env = memory::env(41);
    let dev = formed(&env, false).await;
    let client = client_of(&env, &dev.api_addresses());
    let id = open_as_ann(&client).await;
    // Only a conversation that was served has a survey.
    let reply = client::api::BargeRequest {
        conversation_id: id.clone(),
        text: "welcome".to_owned(),
        ..Default::default()
    };
    client.call(reply).await.unwrap();
    let sent = message(&id, "the-message", "where is my order?");
    let sequence = send_and_close(&client, &sent).await;
    assert_searchable_during_eviction(&client, &id).await;
    let left = evicted(&dev, &id).await;
    crate::help_desk::search_stories::until_found(&client, "orders", &id).await;
    assert_readable_and_idempotent(&env, &dev, &id, &sent, sequence).await;
    assert_linked_and_searchable(&env, &dev, &id).await;
    assert_corrupt_record_found_on_peer(&env, &dev, &id).await;
    assert_repaired(&dev, left).await;
    crate::help_desk::surveys_stories::assert_accepts_late_additions(&client, &id).await;
    dev.shutdown().await;
}

/// Asserts that every search finds the closed conversation exactly once while it moves to the
/// archive.
async fn assert_searchable_during_eviction(client: &Client, id: &str) {
    for _ in 0..SEAL_WAIT.as_secs() / 5 {
        let found = client.supervisor();
        let found = found.search_archive(SearchArchiveRequest::default());
        let found = found.await.unwrap().conversations;
        let found: Vec<_> = found.iter().map(|one| one.conversation_id.as_str()).collect();
        assert_eq!(found, [id]);
        sleep(Duration::from_secs(5)).await;
    }
}

/// Selects a block of an archive segment.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Block {
    First,
    Last,
    /// The block that ends at this offset.
    Before(u64),
}

/// An offset from the end of a block that lies inside that block.
const IN_LAST_BLOCK: u64 = 40;

/// Opens the segment files of the archive at a site.
pub(crate) async fn segments(archive: &CellArchive, at: usize) -> Vec<Arc<dyn DiskFile>> {
    let disk = &archive.shared.node_archive.env.disk;
    let dir = std::path::Path::new("/memory").join(server::dev::SITES[at].0);
    let dir = dir.join("archive/1");
    let mut segments = Vec::new();
    for name in disk.list(&dir).await.unwrap() {
        let open = platform::OpenFileOptions {
            create: platform::CreateMode::Never,
            queue: platform::DiskQueue::Bulk,
        };
        segments.push(disk.open(&dir.join(name), open).await.unwrap());
    }
    segments
}

/// Corrupts one block in each segment of the archive at a site.
pub(crate) async fn damage(archive: &CellArchive, at: usize, block: Block) {
    for file in segments(archive, at).await {
        let end = match block {
            // Skip the file and frame headers.
            Block::First => 200 + IN_LAST_BLOCK,
            Block::Last => file.len().await.unwrap(),
            Block::Before(end) => end,
        };
        let noise = bytes::Bytes::from_static(&[0xa5; 32]);
        let offset = end.saturating_sub(IN_LAST_BLOCK);
        file.write_at(offset, noise).await.unwrap();
    }
}

/// Asserts that a record that is corrupt on the searching node is found on a peer and repaired from
/// it.
async fn assert_corrupt_record_found_on_peer(env: &Env, dev: &DevCluster, id: &str) {
    let leader = dev.nodes().iter().position(server::Node::leads_a_cell);
    let leader = leader.expect("a node leads the cell");
    let archive = &archives(dev)[leader];
    damage(archive, leader, Block::First).await;
    let supervisor = at(env, dev, leader).supervisor();
    let found = supervisor.search_archive(SearchArchiveRequest::default());
    let found = found.await.unwrap();
    assert_eq!((found.conversations.len(), found.damaged), (1, 0));
    assert_eq!(found.conversations[0].conversation_id, id);
    let id: ConversationId = id.parse().unwrap();
    let repaired = async {
        while archive.shared.node_archive.store.get(1, id.index.0).await.is_err() {
            sleep(Duration::from_secs(1)).await;
        }
    };
    timeout(WAIT, repaired).await.expect("the record is fetched from a peer");
}

/// Asserts that every node serves the transcript and answers retried requests idempotently.
async fn assert_readable_and_idempotent(
    env: &Env,
    dev: &DevCluster,
    id: &str,
    sent: &SendRequest,
    sequence: u64,
) {
    for node in 0..3 {
        let client = at(env, dev, node);
        let customer = client.customer();
        let read = texts(&client, id).await;
        assert_eq!(read, ["hello", "welcome", "where is my order?"]);
        let again = client.customer().send(sent.clone()).await.unwrap();
        assert_eq!(again.sequence, sequence, "a retry returns the original response");
        let other = customer.send(message(id, "another", "hello?"));
        let refused = other.await.expect_err("the conversation is closed");
        assert_eq!(refused.reason, ErrorReason::ConversationClosed);
        let rate = client::api::RateRequest {
            conversation_id: id.to_string(),
            score: 5,
            ..Default::default()
        };
        let refused = customer.rate(rate).await.expect_err("the rating is late");
        assert!(refused.message.contains("AnswerSurvey"), "{refused}");
        let changed = customer.send(message(id, "the-message", "other"));
        let refused = changed.await.expect_err("the request ID was already used");
        assert_eq!(refused.reason, ErrorReason::RequestIdReused);
    }
    let client = at(env, dev, 0);
    let mut attached = client.customer().stream_conversation(id, 0);
    let first = timeout(WAIT, attached.next()).await.expect("the stream responds");
    assert!(first.is_some_and(|event| !matches!(event, ConversationEvent::Ended(_))));
}

/// Asserts that a returning customer is linked to their archived conversation, and that every node
/// finds it.
async fn assert_linked_and_searchable(env: &Env, dev: &DevCluster, id: &str) {
    let client = client_of(env, &dev.api_addresses());
    let next = open_conversation(&client).await;
    assert_ne!(next, id);
    let found = client.call(GetConversationRequest { conversation_id: next }).await.unwrap();
    assert_eq!(found.conversation.unwrap().previous_conversation_id, id);
    for node in 0..3 {
        let search = SearchArchiveRequest {
            account: "web-us".to_owned(),
            customer: "ann".to_owned(),
            ..SearchArchiveRequest::default()
        };
        let supervisor = at(env, dev, node).supervisor();
        let found = supervisor.search_archive(search).await.unwrap();
        assert_eq!(found.conversations.len(), 1);
        assert_eq!(found.conversations[0].conversation_id, id);
    }
}

/// Asserts that a missing or wrong record in one archive is repaired from a peer.
async fn assert_repaired(dev: &DevCluster, evicted: ConversationId) {
    for archive in archives(dev) {
        let store = &archive.shared.node_archive.store;
        let record = store.get(1, evicted.index.0).await.unwrap();
        let mut record = record.expect("every archive has the record");
        let at = record.seal_position();
        // The first archive loses the record. The others get different content under its ID.
        store.discard(1, at, at).await.unwrap();
        record.blob = codec::archive::encode(&{
            let mut other = codec::archive::decode(&record.blob).unwrap();
            other.handled_ms += 1;
            other
        })
        .into();
        let is_first = archive.shared.node_archive.node == 1;
        if !is_first {
            store.append(vec![record]).await.unwrap();
        }
        archive.invalidate();
        until_complete(&archive).await;
        let repaired = store.get(1, evicted.index.0).await.unwrap();
        let repaired = repaired.expect("the record was repaired");
        let read = codec::archive::decode(&repaired.blob).unwrap();
        assert_eq!(read.handled_ms, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn conversation_is_not_evicted_while_only_one_site_has_archived_it() {
    let env = memory::env(44);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let id = open_conversation(&client).await;
    send_and_close(&client, &message(&id, "the-message", "bye")).await;
    let id: ConversationId = id.parse().unwrap();
    let leader = dev.nodes().iter().position(server::Node::leads_a_cell);
    let leader = leader.expect("a node leads the cell");
    // The other nodes keep running, but their archives no longer accept writes.
    for (at, archive) in archives(&dev).iter().enumerate() {
        if at != leader {
            archive.shared.node_archive.store.close().await;
        }
    }
    fast_forward(&env, SEAL_WAIT).await;
    sleep(WAIT).await;
    let archive = &archives(&dev)[leader];
    assert!(
        archive
            .shared
            .view
            .with(|cell, _| { cell.conversation(id).is_some_and(|found| found.is_sealed()) })
    );
    assert!(is_in_state(archive, id), "the conversation is sealed but not evicted");
    dev.shutdown().await;
}
