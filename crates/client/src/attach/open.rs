//! The gRPC calls behind a conversation stream: opening it, and the unary fallback.
//!
//! The request buffer holds everything that the state machine can send in one burst. The event loop
//! is in `stream_driver` and the protocol logic is in `state`.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use pb::api::v1 as api;
use rpc::api::v1::conversation_service_client::ConversationServiceClient;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use tonic::transport::Channel;

use super::step::State;
use super::{Aside, Command};
use crate::call::{Core, Effect, Shape};
use crate::follow::Followed;
use crate::link::Opening;

impl Followed for State {
    /// Room for the opening request, one in-flight message and a few indicators.
    const UP_BOUND: usize = 16;

    fn open(
        channel: Channel,
        up: Request<ReceiverStream<api::AttachRequest>>,
    ) -> Opening<api::AttachResponse> {
        async move { ConversationServiceClient::new(channel).attach(up).await }.boxed()
    }

    fn aside(core: Arc<Core>, aside: Aside) -> BoxFuture<'static, Command> {
        async move {
            let request_id = aside.message.request_id.clone();
            let usual = core.shape(Effect::Changes);
            let (core, shape) = match aside.follows_stored {
                Some(endpoint) => {
                    let once = Shape {
                        attempts: 1,
                        ..usual
                    };
                    (Arc::new(core.first_at(endpoint)), once)
                }
                None => (core, usual),
            };
            let sending = core.call(shape, aside.message, |channel, request| async move {
                ConversationServiceClient::new(channel).send(request).await
            });
            let answer = sending.await;
            let at = Instant::now();
            Command::SentAside {
                request_id,
                answer,
                at,
            }
        }
        .boxed()
    }
}
