//! Tests backpressure on a client that floods its stream and never reads.
//!
//! The number of messages that it can send is bounded, and other clients are still served. Clients
//! that only subscribe and never read are covered by the black-box tests in `tests/streams.rs`, and
//! throughput by `bench`.

use std::time::Duration;

use platform::memory;
use proto_api::v1::{
    GetTranscriptRequest, OpenRequest, SendRequest, StreamConversationRequest,
    stream_conversation_request,
};
use server::dev::DevOptions;
use tokio::time::{Instant, timeout};

use crate::engine::conversations::{addresses_leader_last, formed_with};
use crate::stubs::{ConversationStream, Stubs, opening};

/// Number of messages that the flooding client tries to send.
const FLOOD: usize = 40_000;
/// Size of each message. Small messages ensure that it is the responses that fill the buffers.
const TEXT_BYTES: usize = 1_024;
/// Maximum number of messages that the client can send before backpressure stops it.
///
/// Each stored message sends at least 1 KiB back (the response and the echo), so 64 fill the
/// client's receive window. By then, 128 more are being proposed and 960 (1 MiB) are in the node's
/// receive window. The two queues in between, of 256 and 1,024 messages, are counted as full.
const ACCEPTED_MAX: usize = 64 + 128 + 960 + 256 + 1_024;
/// The client counts as blocked when a send does not complete within this time.
const BLOCKED_AFTER: Duration = Duration::from_secs(30);
/// Maximum time for serving another client during the flood.
const OTHERS_WAIT: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn flooding_client_is_blocked_and_others_are_served() {
    let env = memory::env(75);
    let routing_config = include_str!("../error_reasons/routing.toml");
    // Disable the customer rate limit, which is the harder case.
    let routing_config =
        routing_config.replace("customer_commands_max = 40", "customer_commands_max = 0");
    let options = DevOptions { routing_config: Some(routing_config), ..DevOptions::default() };
    let dev = formed_with(&env, options).await;
    let (_, leader) = addresses_leader_last(&dev).await;
    // Test on the leader and on a node that forwards to it.
    for at in [leader, (leader + 1) % 3] {
        let mut node = Stubs::at(&env, &dev.nodes()[at]).await;
        let id = node.open_conversation(&format!("flood-{at}")).await;
        let flooder = Stubs::at(&env, &dev.nodes()[at]).await;
        let stream = ConversationStream::begin(flooder.channel, &id, 0).await.unwrap();
        let accepted = flood(&stream, &id).await;
        assert!(accepted <= ACCEPTED_MAX, "{accepted} messages were accepted");
        let others = Instant::now();
        let request = OpenRequest { request_id: node.id(), ..opening(&format!("other-{at}")) };
        let opened = node.customers.open(request).await.unwrap().into_inner();
        let request = SendRequest {
            conversation_id: opened.conversation_id,
            request_id: node.id(),
            text: "and I?".to_owned(),
            ..SendRequest::default()
        };
        node.customers.send(request).await.unwrap();
        assert!(others.elapsed() <= OTHERS_WAIT, "{:?}", others.elapsed());
        // The accepted messages are stored and readable.
        let request =
            GetTranscriptRequest { conversation_id: id, ..GetTranscriptRequest::default() };
        let read = node.customers.get_transcript(request).await.unwrap();
        assert!(!read.into_inner().items.is_empty());
    }
    dev.shutdown().await;
}

/// Sends until the stream blocks. Returns the number of messages that were accepted.
async fn flood(stream: &ConversationStream, id: &str) -> usize {
    let text = "x".repeat(TEXT_BYTES);
    for number in 0..FLOOD {
        let request = Some(stream_conversation_request::Request::Send(SendRequest {
            conversation_id: id.to_owned(),
            request_id: format!("flood-{number}"),
            text: text.clone(),
            ..SendRequest::default()
        }));
        let sending = stream.up.send(StreamConversationRequest { request });
        if timeout(BLOCKED_AFTER, sending).await.is_err() {
            return number;
        }
    }
    FLOOD
}
