//! Fuzzes spool files, which store customer messages while a site is isolated.
//!
//! No file may prevent a node from starting, and decoded messages must round-trip. Delivered
//! messages are ordinary requests, which are fuzzed in `api_calls`.

use std::path::{Path, PathBuf};

use platform::memory::MemoryDisk;
use proto_api::v1::{OpenRequest, SendRequest};
use proto_internal::raft::v1::SpoolRecord;
use server::SpoolStore;

use crate::sandbox::{block_on, env, write_file};
use crate::storage::checksums;

fn dir() -> &'static Path {
    Path::new("/node")
}

/// Returns the path of the first file in the spool, where an isolated site stores customer
/// messages.
fn first_message_path() -> PathBuf {
    dir().join("spool/00000000000000000001.message")
}

/// Fuzzes a spooled message file. Its checksum is repaired if the first byte is odd.
pub fn kept_message(data: &[u8]) {
    let Some((mode, file)) = data.split_first() else {
        return;
    };
    let mut file = file.to_vec();
    if mode % 2 == 1 {
        checksums::message(&mut file);
    }
    block_on(async {
        let disk = MemoryDisk::default();
        write_file(&disk, &first_message_path(), &file).await;
        let found = load_spool(&disk).await;
        assert_eq!(
            disk.content(&first_message_path()),
            Some(file),
            "the file must not be modified"
        );
        for message in found {
            let other = MemoryDisk::default();
            let spool = SpoolStore::open(&env(&other), dir()).await;
            let spool = spool.expect("an empty spool must open");
            let again = spool.insert(message.clone()).await;
            again.expect("a decoded message must be storable again");
            assert_eq!(load_spool(&other).await, [message]);
        }
    });
}

/// Returns the messages that a node would load from the spool on this disk.
async fn load_spool(disk: &MemoryDisk) -> Vec<SpoolRecord> {
    let spool = SpoolStore::open(&env(disk), dir()).await;
    let spool = spool.expect("no spool file may prevent a node from starting");
    let customers = spool.by_customer().into_iter().flatten();
    customers.map(|(_, message)| SpoolRecord::clone(&message)).collect()
}

/// Returns spool files for a message that opens a conversation and for a message in an existing
/// one.
pub fn seeds() -> Vec<Vec<u8>> {
    let opening = OpenRequest {
        request_id: "7".to_owned(),
        account: "acme".to_owned(),
        customer: "ann".to_owned(),
        text: "hello".to_owned(),
        topics: vec!["refunds".to_owned()],
        sent_ms: 1_767_225_600_000,
        ..OpenRequest::default()
    };
    let sent = SendRequest {
        conversation_id: "c1-1234".to_owned(),
        request_id: "8".to_owned(),
        text: "is anyone there?".to_owned(),
        ..SendRequest::default()
    };
    let messages = [None, Some(sent)].map(|message| SpoolRecord {
        message,
        open: Some(opening.clone()),
        ..SpoolRecord::default()
    });
    messages.map(written).to_vec()
}

fn written(message: SpoolRecord) -> Vec<u8> {
    let file = block_on(async {
        let disk = MemoryDisk::default();
        let spool = SpoolStore::open(&env(&disk), dir()).await.ok()?;
        spool.insert(message).await.ok()?;
        disk.content(&first_message_path())
    });
    let file = file.expect("writing a message to an in-memory disk cannot fail");
    [&[1], &file[..]].concat()
}
