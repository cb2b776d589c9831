//! Stream refusals and end reasons: protocol violations, a cursor beyond the last item, too many
//! streams, and a draining node.

use platform::Env;
use proto_api::v1::{
    ConversationStreamStart, ErrorReason as R, SendRequest, StreamConversationRequest,
    stream_conversation_request, stream_conversation_response,
};
use server::dev::DevCluster;
use testkit::bearer::AuthChannel;
use tonic::Status;

use super::{ObservedReasons, formed};
use crate::engine::conversations::addresses_leader_last;
use crate::stubs::{ConversationStream, Stubs};

/// Maximum number of streams per conversation.
const STREAMS_MAX: usize = 64;

pub(super) async fn trigger_reasons() -> ObservedReasons {
    let (env, dev) = formed(64).await;
    let mut observed = ObservedReasons::default();
    let mut node = Stubs::at(&env, &dev.nodes()[0]).await;
    let id = node.open_conversation("ann").await;
    begin_refusals(&node, &mut observed, &id).await;
    message_refusals(&node, &mut observed, &id).await;
    stream_limit(&node, &mut observed, &id).await;
    drain(&env, &dev, &mut observed, &id).await;
    dev.shutdown().await;
    observed
}

/// Opens a stream with the given first message and returns its first response.
async fn first(
    channel: &AuthChannel,
    first: stream_conversation_request::Request,
) -> Result<Option<stream_conversation_response::Response>, Status> {
    ConversationStream::open(channel.clone(), first).await?.next().await
}

fn begin(id: &str, cursor: u64) -> stream_conversation_request::Request {
    stream_conversation_request::Request::Start(ConversationStreamStart {
        conversation_id: id.to_owned(),
        cursor,
        observe: false,
    })
}

fn send(id: &str, text: &str) -> stream_conversation_request::Request {
    stream_conversation_request::Request::Send(SendRequest {
        conversation_id: id.to_owned(),
        request_id: format!("{}-{}", text.len(), id),
        text: text.to_owned(),
        ..SendRequest::default()
    })
}

async fn begin_refusals(node: &Stubs, observed: &mut ObservedReasons, id: &str) {
    let early = first(&node.channel, send(id, "too early")).await;
    observed.expect_refusal(R::StreamProtocol, early);
    let future = first(&node.channel, begin(id, 999)).await;
    let response = observed.expect_refusal(R::CursorOutOfRange, future);
    assert!(response.contains_key("lastSequence"), "{response:?}");
}

/// Checks that a refused message leaves the stream open, and that a second `Start` ends it.
async fn message_refusals(node: &Stubs, observed: &mut ObservedReasons, id: &str) {
    use stream_conversation_response::Response;
    let stream = ConversationStream::begin(node.channel.clone(), id, 0).await;
    let mut stream = stream.unwrap();
    let up = stream.up.clone();
    let push = async |request| {
        let request = Some(request);
        up.send(StreamConversationRequest { request }).await.unwrap();
    };
    push(send(id, "")).await;
    push(send(id, "heard")).await;
    let (mut refused, mut sent) = (0, 0);
    while refused + sent < 2 {
        match stream.next().await.unwrap().expect("the stream stays open") {
            Response::Refused(empty) => {
                let reason = empty.refusal.unwrap_or_default().reason();
                assert_eq!(reason, R::MessageEmpty);
                refused += 1;
            }
            Response::Sent(_) => sent += 1,
            _ => {}
        }
    }
    assert_eq!((refused, sent), (1, 1));
    push(begin(id, 0)).await;
    let ended = loop {
        match stream.next().await {
            Ok(Some(_)) => {}
            ended => break ended,
        }
    };
    observed.expect_refusal(R::StreamProtocol, ended);
}

async fn stream_limit(node: &Stubs, observed: &mut ObservedReasons, id: &str) {
    let mut held = Vec::new();
    for _ in 0..STREAMS_MAX {
        let stream = ConversationStream::begin(node.channel.clone(), id, 0).await;
        let mut stream = stream.unwrap();
        stream.next().await.unwrap().expect("the welcome message arrives");
        held.push(stream);
    }
    observed.expect_refusal(R::ResourceExhausted, first(&node.channel, begin(id, 0)).await);
}

/// Drains the leader. Its open streams end with a reason, and new streams are refused.
async fn drain(env: &Env, dev: &DevCluster, observed: &mut ObservedReasons, id: &str) {
    let (_, leader) = addresses_leader_last(dev).await;
    let draining = &dev.nodes()[leader];
    let node = Stubs::at(env, draining).await;
    let stream = ConversationStream::begin(node.channel.clone(), id, 0).await;
    let mut stream = stream.unwrap();
    stream.next().await.unwrap().expect("the welcome message arrives");
    let (_, refused) = tokio::join!(draining.shutdown(), first(&node.channel, begin(id, 0)));
    observed.expect_refusal(R::NodeDraining, refused);
    loop {
        let response = stream.next().await.unwrap().expect("the stream ends with a reason");
        if let stream_conversation_response::Response::Ended(ended) = response {
            observed.expect_stream_end(R::NodeDraining, &ended);
            assert!(ended.cursor > 0 && !ended.endpoints.is_empty(), "{ended:?}");
            return;
        }
    }
}
