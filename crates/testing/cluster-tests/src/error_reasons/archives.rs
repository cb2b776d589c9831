//! Refusals caused by archive failures: archived conversations become unreadable, and eventually
//! new conversations are refused.

use acd::archive::ENDED_BYTES_MAX;
use acd::conversation::CUSTOMER_LIMIT;
use futures::StreamExt;
use grpc::api::v1::conversation_service_client::ConversationServiceClient;
use platform::{Env, memory};
use proto_api::v1::{
    CloseRequest, ErrorReason as R, GetTranscriptRequest, OpenRequest, SendRequest, SendResponse,
};
use server::dev::{DevCluster, DevOptions};
use testkit::bearer::AuthChannel;

use super::{ObservedReasons, ROUTING_CONFIG};
use crate::archives::archiving::{Block, SEAL_WAIT, archives, damage, evicted, until_complete};
use crate::engine::conversations::{formed_with, slow_heartbeat_options};
use crate::stubs::{Stubs, opening};
use crate::time::fast_forward;

/// The maximum message size.
const TEXT_BYTES: usize = 64 * 1024;
/// The number of maximum-size messages that fit in a conversation after a short first one.
const TEXTS: usize = CUSTOMER_LIMIT.bytes as usize / TEXT_BYTES - 1;
/// Number of concurrent sends.
const CONCURRENCY: usize = 16;

pub(super) async fn trigger_reasons() -> ObservedReasons {
    let env = memory::env(67);
    // Disable the customer rate limit.
    let routing_config =
        ROUTING_CONFIG.replace("customer_commands_max = 40", "customer_commands_max = 0");
    let options = DevOptions { routing_config: Some(routing_config), ..slow_heartbeat_options() };
    let dev = formed_with(&env, options).await;
    let mut observed = ObservedReasons::default();
    let mut node = Stubs::at(&env, &dev.nodes()[0]).await;
    let lost = archived_conversation(&env, &mut node, &dev, "ann").await;
    for (site, archive) in archives(&dev).iter().enumerate() {
        damage(archive, site, Block::Last).await;
        archive.invalidate();
    }
    for archive in archives(&dev) {
        until_complete(&archive).await;
    }
    observed.expect_refusal(R::ConversationLost, read(&mut node, &lost).await);
    let id = archived_conversation(&env, &mut node, &dev, "dan").await;
    read(&mut node, &id).await.unwrap();
    for archive in archives(&dev) {
        archive.shared.node_archive.store.close().await;
    }
    observed.expect_refusal(R::ArchiveUnreachable, read(&mut node, &id).await);

    fill_archive_backlog(&mut node, &mut observed).await;
    let request = OpenRequest { request_id: node.id(), ..opening("eve") };
    let metadata =
        observed.expect_refusal(R::ArchiveBacklogFull, node.customers.open(request).await);
    assert_ne!(metadata["waiting"], "0");
    dev.shutdown().await;
    observed
}

/// Opens and closes a conversation, then waits until it is evicted to the archive.
async fn archived_conversation(
    env: &Env,
    node: &mut Stubs,
    dev: &DevCluster,
    customer: &str,
) -> String {
    let id = node.open_conversation(customer).await;
    close(node, &id).await;
    fast_forward(env, SEAL_WAIT).await;
    evicted(dev, &id).await;
    id
}

async fn close(node: &mut Stubs, id: &str) {
    let close = CloseRequest {
        conversation_id: id.to_owned(),
        request_id: node.id(),
        ..CloseRequest::default()
    };
    node.customers.close(close).await.unwrap();
}

async fn read(
    node: &mut Stubs,
    id: &str,
) -> Result<tonic::Response<proto_api::v1::GetTranscriptResponse>, tonic::Status> {
    let request =
        GetTranscriptRequest { conversation_id: id.to_owned(), ..GetTranscriptRequest::default() };
    node.customers.get_transcript(request).await
}

/// Fills and closes conversations until they exceed the size of the archive backlog.
async fn fill_archive_backlog(node: &mut Stubs, observed: &mut ObservedReasons) {
    for number in 0..ENDED_BYTES_MAX.div_ceil((TEXTS * TEXT_BYTES) as u64) {
        // Test traffic has no ticket, which would store every message a second time.
        let open = OpenRequest {
            request_id: node.id(),
            synthetic: true,
            ..opening(&format!("bob{number}"))
        };
        let id = node.customers.open(open).await.unwrap().into_inner().conversation_id;
        fill_conversation(&node.channel, &id).await;
        let one_more = SendRequest {
            conversation_id: id.clone(),
            request_id: node.id(),
            text: "x".repeat(TEXT_BYTES),
            ..SendRequest::default()
        };
        observed.expect_refusal(R::ConversationFull, node.customers.send(one_more).await);
        close(node, &id).await;
    }
}

async fn fill_conversation(channel: &AuthChannel, id: &str) {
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
    let mut sending = futures::stream::iter(sending).buffer_unordered(CONCURRENCY);
    while let Some(sent) = sending.next().await {
        let sent: SendResponse = sent.unwrap().into_inner();
        assert!(sent.sequence > 0);
    }
}
