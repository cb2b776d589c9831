//! The gRPC calls behind a conversation stream: opening it, and the unary fallback.
//!
//! The request buffer holds everything that the state machine can send in one burst. The event loop
//! is in `stream_driver` and the protocol logic is in `state`.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use grpc::api::v1::conversation_service_client::ConversationServiceClient;
use proto_api::v1 as api;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use tonic::transport::Channel;

use super::state::ConversationStreamState;
use super::{ConversationCommand, FallbackSend};
use crate::call::{CallEffect, CallPolicy, ClientCore};
use crate::reconnect::Opening;
use crate::stream_driver::StreamTransport;

impl StreamTransport for ConversationStreamState {
    /// Room for the opening request, one in-flight message and a few indicators.
    const SEND_BUFFER_CAPACITY: usize = 16;

    fn open(
        channel: Channel,
        requests: Request<ReceiverStream<api::StreamConversationRequest>>,
    ) -> Opening<api::StreamConversationResponse> {
        async move { ConversationServiceClient::new(channel).stream_conversation(requests).await }
            .boxed()
    }

    fn fallback(
        core: Arc<ClientCore>,
        aside: FallbackSend,
    ) -> BoxFuture<'static, ConversationCommand> {
        async move {
            let request_id = aside.message.request_id.clone();
            let default_policy = core.policy(CallEffect::Changes);
            let (core, policy) = match aside.spool_endpoint {
                Some(endpoint) => {
                    let once = CallPolicy { attempts: 1, ..default_policy };
                    (Arc::new(core.with_preferred_endpoint(endpoint)), once)
                }
                None => (core, default_policy),
            };
            let answer = crate::unary::call(&core, policy, aside.message).await;
            let at = Instant::now();
            ConversationCommand::FallbackCompleted { request_id, answer, at }
        }
        .boxed()
    }
}
