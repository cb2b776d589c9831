//! Opens conversations and attaches the writer and observer streams that carry benchmark load.
//!
//! Each connection carries 100 streams. Each stream has one task, which only that stream's messages
//! wake. Setup finishes before any measurement starts. `closed_loop` decides when each message is
//! sent.
//!
//! This module uses the generated gRPC stubs directly. The SDK keeps a task, three queues and a
//! timer per conversation, which would take CPU time away from the servers under test.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use client::api::{
    self, customer_transcript_item, stream_conversation_request, stream_conversation_response,
};
use futures::{StreamExt as _, TryStreamExt as _};
use grpc::api::v1::conversation_service_client::ConversationServiceClient;
use hyper_util::rt::TokioIo;
use platform::real::Tcp;
use platform::{AbortOnDrop, Executor, Network as _};
use testkit::bearer::{AuthChannel, with_token};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::{Endpoint, Uri};

use crate::harness::closed_loop::ClosedLoop;

/// Streams per connection. The server allows up to 256.
pub const STREAMS_PER_CONNECTION: usize = 100;
/// Capacity of a stream's request channel: one message plus a little headroom.
const REQUEST_CHANNEL_CAPACITY: usize = 4;
/// Maximum number of concurrent open or attach calls during setup.
const SETUP_CONCURRENCY: usize = 128;
/// Timeout for one open or attach call during setup.
const SETUP_TIMEOUT: Duration = Duration::from_secs(30);

/// A `ConversationService` client on a single connection.
pub type ConversationStub = ConversationServiceClient<AuthChannel>;

/// A conversation opened for the benchmark.
#[derive(Clone, Debug)]
pub struct OpenedConversation {
    /// The ID of the conversation.
    pub conversation_id: String,
    /// The sequence number of the last item that the conversation's streams have seen.
    pub cursor: u64,
}

/// An established conversation stream.
pub struct AttachedStream {
    /// Sends requests to the server.
    pub requests: mpsc::Sender<api::StreamConversationRequest>,
    /// Receives responses from the server.
    pub responses: Streaming<api::StreamConversationResponse>,
}

/// The tasks that read the streams. Dropping them closes the streams.
pub type ReaderTasks = Vec<AbortOnDrop<()>>;

/// Opens `count` conversations without an initial message, for customers numbered from `first`.
pub async fn open(
    address: &str,
    token: &str,
    account: &str,
    first: usize,
    count: usize,
) -> anyhow::Result<Vec<OpenedConversation>> {
    let channels = Arc::new(connect(address, token, count.div_ceil(2_500)).await?);
    let opening = (first..first + count).map(|at| {
        let mut stub = ConversationStub::new(channels[at % channels.len()].clone());
        let request = open_request(account, at);
        async move {
            let opened = timeout(SETUP_TIMEOUT, stub.open(request)).await;
            let opened = opened.context("timed out opening a conversation")??.into_inner();
            anyhow::Ok(OpenedConversation { conversation_id: opened.conversation_id, cursor: 0 })
        }
    });
    let opening = futures::stream::iter(opening).buffered(SETUP_CONCURRENCY);
    opening.try_collect().await.context("opening conversations")
}

/// Builds the request that opens a conversation without a message for the customer `number`.
pub fn open_request(account: &str, number: usize) -> api::OpenRequest {
    api::OpenRequest {
        request_id: format!("open-{number:016x}"),
        account: account.to_owned(),
        customer: format!("bench-{number}"),
        synthetic: true,
        ..Default::default()
    }
}

/// Attaches one stream to each conversation.
pub async fn attach(
    address: &str,
    token: &str,
    conversations: Vec<OpenedConversation>,
    observe: bool,
) -> anyhow::Result<Vec<AttachedStream>> {
    let connections = conversations.len().div_ceil(STREAMS_PER_CONNECTION);
    let channels = Arc::new(connect(address, token, connections).await?);
    let attaching = conversations.into_iter().enumerate().map(|(at, opened)| {
        let stub = ConversationStub::new(channels[at / STREAMS_PER_CONNECTION].clone());
        async move {
            let attached = timeout(SETUP_TIMEOUT, attach_one(stub, opened, observe)).await;
            attached.context("timed out attaching a stream")?
        }
    });
    let attaching = futures::stream::iter(attaching).buffered(SETUP_CONCURRENCY);
    attaching.try_collect().await.context("attaching streams")
}

/// Opens `connections` connections (at least one) with the same TCP transport that the servers use,
/// as a gateway in front of them would. Every request carries `token`.
pub async fn connect(
    address: &str,
    token: &str,
    connections: usize,
) -> anyhow::Result<Vec<AuthChannel>> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    let mut channels = Vec::new();
    for _ in 0..connections.max(1) {
        let address = address.to_owned();
        let connector = tower::service_fn(move |_: Uri| {
            let address = address.clone();
            async move { Tcp.dial(&address).await.map(TokioIo::new) }
        });
        channels.push(with_token(endpoint.connect_with_connector(connector).await?, token));
    }
    Ok(channels)
}

async fn attach_one(
    mut stub: ConversationStub,
    opened: OpenedConversation,
    observe: bool,
) -> anyhow::Result<AttachedStream> {
    let (requests, request_queue) = mpsc::channel(REQUEST_CHANNEL_CAPACITY);
    let begin = api::ConversationStreamStart {
        conversation_id: opened.conversation_id,
        cursor: opened.cursor,
        observe,
    };
    let request = Some(stream_conversation_request::Request::Start(begin));
    requests.try_send(api::StreamConversationRequest { request })?;
    let mut responses =
        stub.stream_conversation(ReceiverStream::new(request_queue)).await?.into_inner();
    match responses.message().await?.and_then(|first| first.response) {
        Some(stream_conversation_response::Response::Welcome(_)) => {
            Ok(AttachedStream { requests, responses })
        }
        other => bail!("expected a welcome as the first stream response, got {other:?}"),
    }
}

/// Builds a closed-loop load (each acknowledgment triggers the next message) that writes to the
/// streams, and spawns a response reader for each. A stream's index is also its conversation's
/// index in the load.
pub fn spawn_writers(
    executor: &Executor,
    attached: Vec<AttachedStream>,
    cursors: &[u64],
    first: u64,
) -> (ClosedLoop, ReaderTasks) {
    let (request_queue, response_streams): (Vec<_>, Vec<_>) = attached
        .into_iter()
        .zip(cursors)
        .map(|(attached, cursor)| ((attached.requests, *cursor), attached.responses))
        .unzip();
    let closed_loop = ClosedLoop::new(request_queue, first);
    let readers = response_streams.into_iter().enumerate().map(|(index, responses)| {
        let reading = read_responses(closed_loop.clone(), index, responses);
        executor.spawn("writer", reading).abort_on_drop()
    });
    let readers = readers.collect();
    (closed_loop, readers)
}

/// Spawns a task per read-only stream to record when messages are delivered. `conversation_index`
/// maps a stream's index to its conversation's index in the `ClosedLoop`.
pub fn observe(
    executor: &Executor,
    attached: Vec<AttachedStream>,
    closed_loop: &ClosedLoop,
    conversation_index: impl Fn(usize) -> usize,
) -> ReaderTasks {
    let readers = attached.into_iter().enumerate().map(|(at, attached)| {
        let reading = read_items(closed_loop.clone(), conversation_index(at), attached);
        executor.spawn("observer", reading).abort_on_drop()
    });
    readers.collect()
}

async fn read_responses(
    closed_loop: ClosedLoop,
    index: usize,
    mut responses: Streaming<api::StreamConversationResponse>,
) {
    use stream_conversation_response::Response;
    loop {
        let response = match responses.message().await {
            Ok(Some(message)) => message.response,
            Ok(None) => return closed_loop.fail("a stream closed unexpectedly".to_owned()),
            Err(status) => return closed_loop.fail(format!("a stream failed: {status}")),
        };
        match response {
            Some(Response::Sent(sent)) => closed_loop.on_ack(index, &sent),
            Some(Response::Refused(refused)) => {
                let refusal = refused.refusal.unwrap_or_default();
                return closed_loop.fail(format!("a message was refused: {}", refusal.message));
            }
            Some(Response::Interrupted(_)) => {
                closed_loop.fail("the leader lost its quorum".to_owned())
            }
            Some(Response::Ended(ended)) => {
                return closed_loop
                    .fail(format!("the server ended a stream: {:?}", ended.reason()));
            }
            _ => {}
        }
    }
}

async fn read_items(closed_loop: ClosedLoop, index: usize, mut attached: AttachedStream) {
    while let Ok(Some(message)) = attached.responses.message().await {
        if let Some(stream_conversation_response::Response::Item(api::CustomerTranscriptItem {
            content: Some(customer_transcript_item::Content::Message(message)),
            ..
        })) = message.response
        {
            closed_loop.on_delivery(index, &message.request_id);
        }
    }
    closed_loop.fail("an observer stream closed unexpectedly".to_owned());
}
