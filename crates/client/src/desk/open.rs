//! The gRPC call that opens an agent session stream.
//!
//! The request buffer holds everything that the state machine can send in one burst. The event loop
//! is in `stream_driver` and the protocol logic is in `state`.

use std::convert::Infallible;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use pb::api::v1 as api;
use rpc::api::v1::agent_service_client::AgentServiceClient;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use tonic::transport::Channel;

use super::Command;
use super::step::{ACTS_MAX, State};
use crate::call::Core;
use crate::follow::Followed;
use crate::link::Opening;

/// Maximum size of a response message. A snapshot has up to 100 conversations of up to 1 MiB each,
/// sent one per message.
const MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;

impl Followed for State {
    /// Room for all pending actions, plus the hello message, heartbeats and indicators.
    const UP_BOUND: usize = ACTS_MAX + 64;

    fn open(
        channel: Channel,
        up: Request<ReceiverStream<api::WorkRequest>>,
    ) -> Opening<api::WorkResponse> {
        async move {
            AgentServiceClient::new(channel)
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .work(up)
                .await
        }
        .boxed()
    }

    fn aside(_core: Arc<Core>, never: Infallible) -> BoxFuture<'static, Command> {
        match never {}
    }
}
