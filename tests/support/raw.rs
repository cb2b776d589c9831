//! Streams built directly on the generated gRPC stubs, for simulating misbehaving clients.
//!
//! Unlike the SDK in the `client` crate, these streams read only when the test does, and never
//! reconnect.

use anyhow::Context as _;
use client::api::{self, attach_request, attach_response, work_request, work_response};
use rpc::api::v1::agent_service_client::AgentServiceClient;
use rpc::api::v1::conversation_service_client::ConversationServiceClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Status, Streaming};

use super::within;

/// The default HTTP/2 window size. A small window limits how much data is in flight to a client
/// that does not read.
const WINDOW_BYTES: u32 = 65_535;

/// Connects to one node.
pub async fn connect(address: &str) -> anyhow::Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES);
    Ok(endpoint.connect().await?)
}

/// A raw conversation stream.
pub struct Attached {
    /// Sends requests to the server.
    pub up: mpsc::Sender<api::AttachRequest>,
    /// Receives responses from the server.
    pub down: Streaming<api::AttachResponse>,
}

impl Attached {
    /// Opens a stream and sends `first` as its first message, without reading a response.
    pub async fn open(channel: Channel, first: attach_request::Request) -> Result<Self, Status> {
        let (up, ups) = mpsc::channel(8);
        let request = Some(first);
        // The channel is empty, so this send cannot fail.
        up.try_send(api::AttachRequest { request }).ok();
        let mut stub = ConversationServiceClient::new(channel);
        let down = stub.attach(ReceiverStream::new(ups)).await?.into_inner();
        Ok(Self { up, down })
    }

    /// Observes a conversation from its beginning, and reads the welcome.
    pub async fn observe(channel: Channel, conversation_id: &str) -> anyhow::Result<Self> {
        let mut attached = Self::open(channel, begin(conversation_id, 0, true)).await?;
        let first = attached.next().await?.context("the stream ended")?;
        anyhow::ensure!(
            matches!(first, attach_response::Response::Welcome(_)),
            "expected a welcome, got {first:?}"
        );
        Ok(attached)
    }

    /// Returns the next response, or `None` at the end of the stream.
    pub async fn next(&mut self) -> anyhow::Result<Option<attach_response::Response>> {
        let message = within("a stream message", self.down.message()).await??;
        Ok(message.and_then(|message| message.response))
    }

    /// Reads until the server ends the stream, and returns the end message.
    pub async fn ended(&mut self) -> anyhow::Result<api::StreamEnded> {
        loop {
            let message = self.next().await?.context("the stream closed without an end message")?;
            if let attach_response::Response::Ended(ended) = message {
                return Ok(ended);
            }
        }
    }
}

/// Builds a valid first message for a conversation stream.
pub fn begin(conversation_id: &str, cursor: u64, observe: bool) -> attach_request::Request {
    attach_request::Request::Begin(api::AttachBegin {
        conversation_id: conversation_id.to_owned(),
        cursor,
        observe,
    })
}

/// A raw agent session stream.
pub struct Desk {
    _up: mpsc::Sender<api::WorkRequest>,
    down: Streaming<api::WorkResponse>,
}

impl Desk {
    /// Connects an additional device for an agent that is signed in, and reads only the welcome.
    pub async fn open(channel: Channel, agent: &str, device: &str) -> anyhow::Result<Self> {
        let (up, ups) = mpsc::channel(8);
        let hello = work_request::Request::Hello(api::LogInRequest {
            agent: agent.to_owned(),
            device_id: device.to_owned(),
            request_id: format!("{device}-hello"),
            ..Default::default()
        });
        let request = Some(hello);
        up.try_send(api::WorkRequest { request })?;
        let mut stub = AgentServiceClient::new(channel);
        let mut down = stub.work(ReceiverStream::new(ups)).await?.into_inner();
        let first = within("the welcome", down.message()).await??;
        let first = first.and_then(|first| first.response);
        anyhow::ensure!(
            matches!(first, Some(work_response::Response::Welcome(_))),
            "expected a welcome, got {first:?}"
        );
        Ok(Self { _up: up, down })
    }

    /// Reads until the server ends the stream, and returns the end message.
    pub async fn ended(&mut self) -> anyhow::Result<api::StreamEnded> {
        loop {
            let message = within("an agent session message", self.down.message()).await??;
            let message = message.context("the stream closed without an end message")?;
            if let Some(work_response::Response::Ended(ended)) = message.response {
                return Ok(ended);
            }
        }
    }
}
