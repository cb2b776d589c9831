//! Refusals caused by archive failures: archived conversations become unreadable, and eventually
//! new conversations are refused.

use futures::StreamExt;
use pb::api::v1::{
    CloseRequest, ErrorReason as R, GetTranscriptRequest, OpenRequest, SendRequest, SendResponse,
};
use rpc::api::v1::conversation_service_client::ConversationServiceClient;
use runtime::memory;
use tokio::time::sleep;
use tonic::transport::Channel;

use super::{FLOOR, Heard};
use crate::dev::archive_test::{Block, RESTED, archives, damage, left, whole};
use crate::dev::stubs_test::{Stubs, opening};
use crate::dev::talk_test::{formed_with, patient};
use crate::dev::{Dev, DevOptions};

/// The maximum message size.
const TEXT_BYTES: usize = 64 * 1024;
/// Enough messages to exceed the 64 MiB limit on closed conversations that await archiving. A
/// conversation holds 1 MiB and then continues in a new one.
const TEXTS: usize = 1_100;
/// Number of concurrent sends.
const AT_ONCE: usize = 16;

pub(super) async fn play() -> Heard {
    let env = memory::env(67);
    // Disable the customer rate limit.
    let floor = FLOOR.replace("customer_commands_max = 40", "customer_commands_max = 0");
    let options = DevOptions {
        floor: Some(floor),
        ..patient()
    };
    let dev = formed_with(&env, options).await;
    let mut heard = Heard::default();
    let mut node = Stubs::at(&env, &dev.nodes()[0]).await;
    let lost = ended(&mut node, &dev, "ann").await;
    for (site, archive) in archives(&dev).iter().enumerate() {
        damage(archive, site, Block::Last).await;
        archive.doubt();
    }
    for archive in archives(&dev) {
        whole(&archive).await;
    }
    heard.call(R::ConversationLost, read(&mut node, &lost).await);
    let id = ended(&mut node, &dev, "dan").await;
    read(&mut node, &id).await.unwrap();
    for archive in archives(&dev) {
        archive.shared.of.store.close().await;
    }
    heard.call(R::ArchiveUnreachable, read(&mut node, &id).await);

    let talks = node.opened("bob").await;
    talk(&node.channel, &talks).await;
    let request = OpenRequest {
        request_id: node.id(),
        ..opening("eve")
    };
    let said = heard.call(R::ArchiveBehind, node.customers.open(request).await);
    assert_ne!(said["waiting"], "0");
    dev.shutdown().await;
    heard
}

/// Opens and closes a conversation, then waits until it is evicted to the archive.
async fn ended(node: &mut Stubs, dev: &Dev, customer: &str) -> String {
    let id = node.opened(customer).await;
    let close = CloseRequest {
        conversation_id: id.clone(),
        request_id: node.id(),
        ..CloseRequest::default()
    };
    node.customers.close(close).await.unwrap();
    // tidy: allow(sleep) the calling test runs with a paused clock
    sleep(RESTED).await;
    left(dev, &id).await;
    id
}

async fn read(
    node: &mut Stubs,
    id: &str,
) -> Result<tonic::Response<pb::api::v1::GetTranscriptResponse>, tonic::Status> {
    let request = GetTranscriptRequest {
        conversation_id: id.to_owned(),
        ..GetTranscriptRequest::default()
    };
    node.customers.get_transcript(request).await
}

/// Sends more data from one customer than the archive backlog allows.
async fn talk(channel: &Channel, id: &str) {
    let text = "x".repeat(TEXT_BYTES);
    let sending = (0..TEXTS).map(|number| {
        let request = SendRequest {
            conversation_id: id.to_owned(),
            request_id: format!("long-{number}"),
            text: text.clone(),
            ..SendRequest::default()
        };
        let mut stub = ConversationServiceClient::new(channel.clone());
        async move { stub.send(request).await }
    });
    let mut sending = futures::stream::iter(sending).buffer_unordered(AT_ONCE);
    while let Some(sent) = sending.next().await {
        let sent: SendResponse = sent.unwrap().into_inner();
        assert!(sent.sequence > 0);
    }
}
