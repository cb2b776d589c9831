//! Tests for the leader's stream driver.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};

use futures::stream::repeat_with;
use ports::ClientStream;
use proto_api::v1::{
    ErrorReason, SendIndicatorRequest, StreamConversationRequest, StreamConversationResponse,
    stream_conversation_request,
};
use proto_internal::raft::v1::forward_stream_response;

use super::super::test_cell::TestCell;
use super::*;

/// A handler that sends no responses and counts the requests that it receives.
#[derive(Default)]
struct CountingHandler {
    asked: usize,
    ended: bool,
    server_fault: Arc<Mutex<Option<bool>>>,
    /// How many more parts of its initial backlog the handler has to emit before live events.
    parts: usize,
}

impl StreamHandler for CountingHandler {
    type Tag = ();
    type Event = ();

    fn backlog(&mut self, out: &mut Outbox) -> bool {
        let left = self.parts > 0;
        if left {
            self.parts -= 1;
            out.push_back(welcome());
        }
        left
    }

    fn poll_event(&mut self, _context: &mut Context<'_>) -> Poll<Option<()>> {
        if self.ended { Poll::Ready(None) } else { Poll::Pending }
    }

    fn on_event(&mut self, (): (), _out: &mut Outbox) -> Result<(), Refusal> {
        Ok(())
    }

    fn look_up_files(
        &self,
        _message: &forward_stream_request::Request,
    ) -> Option<BoxFuture<'static, Described>> {
        None
    }

    fn on_request(
        &mut self,
        _message: forward_stream_request::Request,
        _actions: &mut InFlightActions<()>,
        _out: &mut Outbox,
    ) {
        self.asked += 1;
    }

    fn on_completed(&mut self, _tag: (), _outcome: ActionResult, _out: &mut Outbox) {}

    fn set_server_fault(&mut self, our_fault: bool) {
        *self.server_fault.lock().expect("lock is not poisoned") = Some(our_fault);
    }

    fn end_reason(&self) -> Refusal {
        ports::requests::errors::slow_consumer()
    }

    fn clean_end() -> StreamResponse {
        welcome()
    }
}

fn welcome() -> StreamResponse {
    StreamResponse::Message(Box::new(forward_stream_response::Response::Conversation(
        StreamConversationResponse::default(),
    )))
}

fn server_fault(server_fault: &Mutex<Option<bool>>) -> Option<bool> {
    *server_fault.lock().expect("lock is not poisoned")
}

fn indicator() -> StreamRequest {
    let request =
        Some(stream_conversation_request::Request::Indicator(SendIndicatorRequest::default()));
    StreamRequest::Message(Box::new(forward_stream_request::Request::Conversation(
        StreamConversationRequest { request },
    )))
}

/// A fake client request stream that reports that the server, not the client, caused its
/// disconnection.
struct Client<S>(S);

impl<S: Stream<Item = StreamRequest> + Unpin> Stream for Client<S> {
    type Item = StreamRequest;

    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<StreamRequest>> {
        self.0.poll_next_unpin(context)
    }
}

impl<S: Stream<Item = StreamRequest> + Unpin + Send> ClientStream for Client<S> {
    fn server_caused(&self) -> bool {
        true
    }
}

async fn driver(
    handler: CountingHandler,
    ups: impl Stream<Item = StreamRequest> + Unpin + Send + 'static,
) -> StreamDriver<CountingHandler> {
    let node = TestCell::start().await;
    let actions = InFlightActions::new(node.leader.handle.clone());
    let mut driver = StreamDriver::new(handler, actions, [welcome()], Box::pin(Client(ups)));
    assert!(matches!(driver.next().await, Some(StreamResponse::Message(_))));
    driver
}

#[tokio::test(start_paused = true)]
async fn flood_without_responses_yields_to_other_tasks() {
    let mut served = driver(CountingHandler::default(), repeat_with(indicator)).await;
    let polled = poll_fn(|context| Poll::Ready(served.poll_next_unpin(context))).await;
    assert!(polled.is_pending());
    assert_eq!(served.handler.asked, POLL_BUDGET);
}

#[tokio::test(start_paused = true)]
async fn stream_ended_by_leader_sends_reason_last_and_is_a_server_fault() {
    let handler = CountingHandler { ended: true, ..CountingHandler::default() };
    let mut served = driver(handler, futures::stream::pending()).await;
    let Some(StreamResponse::Failed(refusal)) = served.next().await else {
        panic!("expected the end reason")
    };
    assert_eq!(refusal.reason(), ErrorReason::SlowConsumer);
    assert_eq!(server_fault(&served.handler.server_fault), Some(true));
    assert!(served.next().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn client_closing_its_side_is_not_a_server_fault() {
    let mut served = driver(CountingHandler::default(), futures::stream::empty()).await;
    assert!(matches!(served.next().await, Some(StreamResponse::Message(_))));
    assert_eq!(server_fault(&served.handler.server_fault), Some(false));
    assert!(served.next().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn dropped_stream_takes_fault_from_request_stream() {
    let handler = CountingHandler::default();
    let recorded = handler.server_fault.clone();
    drop(driver(handler, futures::stream::pending()).await);
    assert_eq!(server_fault(&recorded), Some(true));
}

#[tokio::test(start_paused = true)]
async fn requests_are_read_between_backlog_parts() {
    let handler = CountingHandler { parts: 3, ..CountingHandler::default() };
    let mut served = driver(handler, repeat_with(indicator)).await;
    for expected in 1..=3 {
        assert!(matches!(served.next().await, Some(StreamResponse::Message(_))));
        assert_eq!(served.handler.asked, expected);
    }
}
