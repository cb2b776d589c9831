//! Tests that a conversation of the maximum size remains one conversation in the API and the
//! archive.

use acd::conversation::transcript::{Author, Item, ItemKind, Message};
use acd::conversation::{CUSTOMER_LIMIT, ENTRIES_MAX, STAFF_LIMIT};
use client::api::SearchArchiveRequest;
use platform::memory;
use types::ids::{AgentId, Body, CellId, CellTime, DeviceId, RequestId, Sequence};

use crate::archives::archiving::{SEAL_WAIT, archives, evicted, message, send_and_close};
use crate::engine::conversations::{
    client_of, formed_with, open_conversation, slow_heartbeat_options,
};
use crate::time::fast_forward;

const TEXT_BYTES: usize = 64 * 1024;
/// Room in an archive record for everything except the transcript and notes, in bytes.
const METADATA_BYTES: usize = 512 * 1024;

#[tokio::test(start_paused = true)]
async fn full_conversation_is_archived_and_read_as_one() {
    let env = memory::env(43);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let id = open_conversation(&client).await;
    let text = "x".repeat(TEXT_BYTES);
    for n in 2..CUSTOMER_LIMIT.bytes as usize / TEXT_BYTES {
        let sent = client.customer().send(message(&id, &format!("m{n}"), &text)).await;
        assert_eq!(sent.unwrap().conversation_id, id);
    }
    let last = send_and_close(&client, &message(&id, "last", &text)).await;
    fast_forward(&env, SEAL_WAIT).await;
    let archived = evicted(&dev, &id).await;

    let transcript = client.customer().transcript(&id).await.unwrap();
    assert_eq!(transcript.items.len() as u64, last + 1);
    let supervisor = client.supervisor();
    let found = supervisor.search_archive(SearchArchiveRequest::default());
    assert_eq!(found.await.unwrap().conversations.len(), 1);

    let store = archives(&dev)[0].shared.node_archive.store.clone();
    let record = store.get(CellId(1).0, archived.index.0).await.unwrap();
    assert_worst_case_fits(&record.unwrap().blob);
    dev.shutdown().await;
}

/// Asserts that the conversation in `record` still fits in an archive record with the most items,
/// the most text and the longest names.
fn assert_worst_case_fits(record: &[u8]) {
    let name = "n".repeat(types::ids::NAME_BYTES_MAX);
    let message = Message {
        id: RequestId::new(&"r".repeat(types::ids::REQUEST_ID_BYTES_MAX)).unwrap(),
        author: Author::Agent(AgentId::new(&name).unwrap()),
        body: Body::plaintext(&"x".repeat((STAFF_LIMIT.bytes as usize).div_ceil(ENTRIES_MAX))),
        sent_ms: u64::MAX,
        instance: Some(Box::new(acd::command::ClientInstance {
            device: DeviceId::new(&name).unwrap(),
            counter: u64::MAX,
        })),
    };
    let item = |sequence| Item {
        sequence: Sequence(sequence),
        at: CellTime(1 << 48),
        wall_ms: 1 << 48,
        kind: ItemKind::Message(message.clone()),
    };
    let mut largest = codec::archive::decode(record).unwrap();
    largest.items = (1..=ENTRIES_MAX as u64 + 2).map(item).collect();
    let bytes = codec::archive::encode(&largest).len() + METADATA_BYTES;
    assert!(bytes <= storage::archive::BLOB_BYTES_MAX, "{bytes} bytes");
}
