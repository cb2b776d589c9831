//! The gRPC call that opens an agent session stream.
//!
//! The request buffer holds everything that the state machine can send in one burst. The event loop
//! is in `stream_driver` and the protocol logic is in `state`.

use std::convert::Infallible;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use grpc::api::v1::agent_service_client::AgentServiceClient;
use proto_api::v1 as api;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use tonic::transport::Channel;

use super::SessionCommand;
use super::state::{AgentSessionState, PENDING_ACTIONS_MAX};
use crate::call::ClientCore;
use crate::reconnect::Opening;
use crate::stream_driver::StreamTransport;

/// Maximum size of a response message. The largest is an assigned conversation, at under 4 MiB.
const MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;

impl StreamTransport for AgentSessionState {
    /// Room for all pending actions, plus the hello message, heartbeats and indicators.
    const SEND_BUFFER_CAPACITY: usize = PENDING_ACTIONS_MAX + 64;

    fn open(
        channel: Channel,
        requests: Request<ReceiverStream<api::AgentSessionRequest>>,
    ) -> Opening<api::AgentSessionResponse> {
        async move {
            AgentServiceClient::new(channel)
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .agent_session(requests)
                .await
        }
        .boxed()
    }

    fn fallback(_core: Arc<ClientCore>, never: Infallible) -> BoxFuture<'static, SessionCommand> {
        match never {}
    }
}
