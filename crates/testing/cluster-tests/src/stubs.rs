//! Raw gRPC stubs for one in-process node, for tests that need a misbehaving client.
//!
//! The stubs never retry or resume, and only read when the test does. Tests that use the real SDK
//! are in `conversations`.

use std::sync::Arc;

use bytes::{Buf, BufMut};
use futures::Stream;
use grpc::api::v1::agent_service_client::AgentServiceClient;
use grpc::api::v1::cluster_service_client::ClusterServiceClient;
use grpc::api::v1::conversation_service_client::ConversationServiceClient;
use grpc::api::v1::supervisor_service_client::SupervisorServiceClient;
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use platform::Env;
use proto_api::v1::{
    ConversationStreamStart, OpenRequest, StreamConversationRequest, StreamConversationResponse,
    stream_conversation_request, stream_conversation_response,
};
use server::Node;
use testkit::bearer::{AuthChannel, with_token};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Request, Status, Streaming};

use crate::credentials::admin_token;
use crate::engine::conversations::WAIT;

/// The default HTTP/2 window size, which limits the data in flight to a client that does not read.
const WINDOW_BYTES: u32 = 65_535;
/// Capacity of the outgoing message buffer of a test stream.
const SEND_BUFFER: usize = 8;

/// Admin clients for every service of one node, sharing one connection.
pub(super) struct Stubs {
    pub(super) customers: ConversationServiceClient<AuthChannel>,
    pub(super) agents: AgentServiceClient<AuthChannel>,
    pub(super) supervisor: SupervisorServiceClient<AuthChannel>,
    pub(super) cluster: ClusterServiceClient<AuthChannel>,
    pub(super) channel: AuthChannel,
    name: String,
    request_count: u32,
}

impl Stubs {
    pub(super) async fn at(env: &Env, node: &Node) -> Self {
        let channel = connect(env, node).await;
        Self {
            customers: ConversationServiceClient::new(channel.clone()),
            agents: AgentServiceClient::new(channel.clone()),
            supervisor: SupervisorServiceClient::new(channel.clone()),
            cluster: ClusterServiceClient::new(channel.clone()),
            channel,
            name: node.identity().node_name.clone(),
            request_count: 0,
        }
    }

    /// Returns a new, unique request ID.
    pub(super) fn id(&mut self) -> String {
        self.request_count += 1;
        format!("{}-{}", self.name, self.request_count)
    }

    /// Opens a conversation on the `web` channel account, in its default queue.
    pub(super) async fn open_conversation(&mut self, customer: &str) -> String {
        self.open_in_queue(customer, "").await
    }

    /// Opens a conversation on the `web` channel account, in the given queue.
    pub(super) async fn open_in_queue(&mut self, customer: &str, queue: &str) -> String {
        let request =
            OpenRequest { request_id: self.id(), queue: queue.to_owned(), ..opening(customer) };
        let opened = self.customers.open(request).await.unwrap();
        opened.into_inner().conversation_id
    }
}

/// Returns an open request without a request ID.
pub(super) fn opening(customer: &str) -> OpenRequest {
    OpenRequest {
        account: "web".to_owned(),
        customer: customer.to_owned(),
        language: "de".to_owned(),
        text: "Guten Tag".to_owned(),
        ..OpenRequest::default()
    }
}

/// Opens a client connection to a node, as an admin.
pub(super) async fn connect(env: &Env, node: &Node) -> AuthChannel {
    with_token(connect_anonymously(env, node).await, &admin_token(node))
}

/// Opens a client connection to a node, without a credential.
pub(super) async fn connect_anonymously(env: &Env, node: &Node) -> Channel {
    let (network, address) = (Arc::clone(&env.network), node.addresses().api.to_string());
    let dial = tower::service_fn(move |_: Uri| {
        let (network, address) = (Arc::clone(&network), address.clone());
        async move { network.dial(&address).await.map(TokioIo::new) }
    });
    let endpoint = Endpoint::from_static("http://node")
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES);
    endpoint.connect_with_connector(dial).await.unwrap()
}

/// One conversation stream.
pub(super) struct ConversationStream {
    pub(super) up: mpsc::Sender<StreamConversationRequest>,
    pub(super) down: Streaming<StreamConversationResponse>,
}

impl ConversationStream {
    /// Opens a stream whose first message is `first`.
    pub(super) async fn open(
        channel: AuthChannel,
        first: stream_conversation_request::Request,
    ) -> Result<Self, Status> {
        let (up, ups) = mpsc::channel(SEND_BUFFER);
        let request = Some(first);
        up.try_send(StreamConversationRequest { request }).unwrap();
        let mut stub = ConversationServiceClient::new(channel);
        let down = stub.stream_conversation(ReceiverStream::new(ups)).await?.into_inner();
        Ok(Self { up, down })
    }

    /// Opens a customer stream at `cursor` without reading from it.
    pub(super) async fn begin(channel: AuthChannel, id: &str, cursor: u64) -> Result<Self, Status> {
        let begin =
            ConversationStreamStart { conversation_id: id.to_owned(), cursor, observe: false };
        Self::open(channel, stream_conversation_request::Request::Start(begin)).await
    }

    /// Returns the next message, or `None` at the end of the stream.
    pub(super) async fn next(
        &mut self,
    ) -> Result<Option<stream_conversation_response::Response>, Status> {
        let past_heartbeats = async {
            while let Some(message) = self.down.message().await? {
                if message.response.is_some() {
                    return Ok(message.response);
                }
            }
            Ok(None)
        };
        timeout(WAIT, past_heartbeats).await.expect("a message arrives in time")
    }
}

/// A client that sends and receives messages as raw bytes.
#[derive(Clone)]
pub(super) struct RawClient(pub(super) AuthChannel);

impl RawClient {
    async fn ready(&self) -> Grpc<AuthChannel> {
        let mut grpc = Grpc::new(self.0.clone()).max_decoding_message_size(32 << 20);
        grpc.ready().await.expect("the connection is open");
        grpc
    }

    /// Calls a unary method.
    pub(super) async fn call(&self, path: &str, message: Vec<u8>) -> Result<Vec<u8>, Status> {
        let path: PathAndQuery = path.parse().unwrap();
        let mut grpc = self.ready().await;
        let answered = grpc.unary(Request::new(message), path, BytesCodec).await;
        answered.map(tonic::Response::into_inner)
    }

    /// Opens a stream of any kind.
    pub(super) async fn stream(
        &self,
        path: &str,
        messages: impl Stream<Item = Vec<u8>> + Send + 'static,
    ) -> Result<Streaming<Vec<u8>>, Status> {
        let path: PathAndQuery = path.parse().unwrap();
        let mut grpc = self.ready().await;
        let opened = grpc.streaming(Request::new(messages), path, BytesCodec);
        opened.await.map(tonic::Response::into_inner)
    }
}

/// A codec that passes bytes through unchanged.
#[derive(Clone, Copy)]
struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BytesCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&item);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        let mut bytes = vec![0; from.remaining()];
        from.copy_to_slice(&mut bytes);
        Ok(Some(bytes))
    }
}
