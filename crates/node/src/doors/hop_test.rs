//! Tests for backpressure on forwarded streams: slow clients, slow leaders, and isolation between
//! streams.

use std::sync::Arc;
use std::time::Duration;

use api::errors::slow_consumer;
use pb::api::v1::{
    AttachRequest, AttachResponse, ErrorReason, Item, Refusal, ReloadConfigRequest, SendRequest,
    SetLogLevelRequest, attach_request, attach_response,
};
use pb::raft::v1::{
    ForwardCall, ForwardUp, forward_answer, forward_call, forward_down, forward_up,
};
use ports::{CallAnswer, Door, Opened, StreamDown, StreamUp};
use runtime::Lane;
use runtime::mailbox::{self, SendError};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use super::Doors;
use super::credit::WINDOW;
use super::doors_test::{Bench, Client, MAIN, owned};
use crate::refuse;

/// Capacity of the test leader's queue in each direction, in messages.
const OWN_BOUND: usize = 40;
/// With the clock paused, this delay elapses only once all tasks are idle.
const QUIET: Duration = Duration::from_millis(1);

/// The leader's ends of one stream.
struct Ends {
    down: mailbox::Sender<StreamDown>,
    ups: mailbox::Receiver<StreamUp>,
}

/// A handler that passes the leader's ends of each stream to the test.
struct Handing(mpsc::Sender<Ends>, Lane);

#[async_trait::async_trait]
impl Door for Handing {
    async fn call(&self, _call: ForwardCall) -> CallAnswer {
        Err(refuse::not_leader(None))
    }

    async fn open(&self, _first: ForwardUp) -> Result<Opened, Refusal> {
        let (up, ups) = mailbox::bounded("test.up", OWN_BOUND);
        let (downs, down) = mailbox::bounded("test.down", OWN_BOUND);
        // The first response opens the stream.
        assert!(downs.try_send(item(0)).is_ok());
        let ends = Ends { down: downs, ups };
        assert!(self.0.send(ends).await.is_ok());
        Ok(owned(up, down, &self.1))
    }
}

struct Hop {
    bench: Bench,
    edge: Doors,
    ends: mpsc::Receiver<Ends>,
}

impl Hop {
    async fn new() -> Self {
        let mut bench = Bench::new();
        let (hand, ends) = mpsc::channel(8);
        let edge = bench.node_with(1, "c", None).await;
        let owner: Arc<dyn Door> = Arc::new(Handing(hand, bench.env.edge.clone()));
        bench.node_with(2, "c", Some((true, owner))).await;
        Self { bench, edge, ends }
    }

    /// Opens a forwarded stream and reads its first response. Returns the client's end and the
    /// leader's ends.
    async fn stream(&mut self) -> (Client, Ends) {
        let request = Some(forward_up::Request::Attach(AttachRequest::default()));
        let first = ForwardUp {
            group: MAIN,
            request,
            ..ForwardUp::default()
        };
        let deadline = Instant::now() + QUIET * 1_000;
        let opening = self.edge.open_at(2, &first, deadline);
        let opened = opening.await.unwrap();
        let mut stream = Client::of(opened, &self.bench.env.edge);
        assert_eq!(number_of(stream.down.recv().await), Some(0));
        (stream, self.ends.recv().await.unwrap())
    }
}

fn item(sequence: u64) -> StreamDown {
    let item = Item {
        sequence,
        ..Item::default()
    };
    let response = Some(attach_response::Response::Item(item));
    StreamDown::Message(Box::new(forward_down::Response::Attach(AttachResponse {
        response,
    })))
}

fn number_of(message: Option<StreamDown>) -> Option<u64> {
    let Some(StreamDown::Message(message)) = message else {
        return None;
    };
    match *message {
        forward_down::Response::Attach(AttachResponse {
            response: Some(attach_response::Response::Item(item)),
        }) => Some(item.sequence),
        _ => None,
    }
}

fn send(number: usize) -> StreamUp {
    let send = SendRequest {
        request_id: number.to_string(),
        ..SendRequest::default()
    };
    let request = Some(attach_request::Request::Send(send));
    StreamUp::Message(Box::new(forward_up::Request::Attach(AttachRequest {
        request,
    })))
}

fn sent(message: Option<StreamUp>) -> Option<usize> {
    let Some(StreamUp::Message(message)) = message else {
        return None;
    };
    match *message {
        forward_up::Request::Attach(AttachRequest {
            request: Some(attach_request::Request::Send(send)),
        }) => send.request_id.parse().ok(),
        _ => None,
    }
}

/// Sends numbered items until the leader's queue stays full with all tasks idle. Returns the number
/// sent.
async fn say_until_full(down: &mailbox::Sender<StreamDown>, make: fn(u64) -> StreamDown) -> u64 {
    for number in 1.. {
        let Err(SendError::Full(message)) = down.try_send(make(number)) else {
            continue;
        };
        sleep(QUIET).await;
        if down.try_send(message).is_err() {
            return number - 1;
        }
    }
    unreachable!("the loop is unbounded")
}

/// Asserts that messages flow through the stream in both directions.
async fn goes_on(stream: &mut Client, ends: &mut Ends) {
    for number in 1..=3 * u64::from(WINDOW.messages) {
        assert!(ends.down.try_send(item(number)).is_ok());
        let heard = timeout(QUIET, stream.down.recv()).await.unwrap();
        assert_eq!(number_of(heard), Some(number));
        let number = usize::try_from(number).unwrap();
        stream.up.send(send(number)).await.unwrap();
        let heard = timeout(QUIET, ends.ups.recv()).await.unwrap();
        assert_eq!(sent(heard), Some(number));
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_client_buffers_one_window_and_gets_the_slow_consumer_error_last() {
    let mut hop = Hop::new().await;
    let (mut stream, ends) = hop.stream().await;
    let (mut other, mut others) = hop.stream().await;
    let said = say_until_full(&ends.down, item).await;
    // The first response was read, but its credit has not been granted back yet.
    let at_edge = u64::from(WINDOW.messages) - 1;
    assert_eq!(said, at_edge + OWN_BOUND as u64);
    goes_on(&mut other, &mut others).await;
    for number in 1..=said {
        if number == said {
            let slow = StreamDown::Failed(Box::new(slow_consumer()));
            ends.down.try_send(slow).unwrap();
        }
        let heard = timeout(QUIET, stream.down.recv()).await.unwrap();
        assert_eq!(number_of(heard), Some(number));
    }
    match timeout(QUIET, stream.down.recv()).await.unwrap() {
        Some(StreamDown::Failed(refusal)) => {
            assert_eq!(refusal.reason(), ErrorReason::SlowConsumer);
        }
        another => panic!("{another:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn unread_large_messages_are_bounded_by_the_byte_window() {
    fn large(sequence: u64) -> StreamDown {
        let mut item = Item {
            sequence,
            ..Item::default()
        };
        let message = pb::api::v1::Message {
            text: "x".repeat(60_000),
            ..Default::default()
        };
        item.content = Some(pb::api::v1::item::Content::Message(message));
        let response = Some(attach_response::Response::Item(item));
        StreamDown::Message(Box::new(forward_down::Response::Attach(AttachResponse {
            response,
        })))
    }
    let mut hop = Hop::new().await;
    let (mut stream, ends) = hop.stream().await;
    let said = say_until_full(&ends.down, large).await;
    assert_eq!(
        said,
        5 + OWN_BOUND as u64,
        "expected 256 KiB, the message that crossed that limit, and the leader's queue"
    );
    for number in 1..=said {
        let heard = timeout(QUIET, stream.down.recv()).await.unwrap();
        assert_eq!(number_of(heard), Some(number));
    }
}

#[tokio::test(start_paused = true)]
async fn slow_leader_blocks_the_client_and_receives_everything_in_order() {
    let mut hop = Hop::new().await;
    let (stream, mut ends) = hop.stream().await;
    let (mut other, mut others) = hop.stream().await;
    // One full window, plus one message buffered by the client's connection.
    let on_the_way = usize::try_from(WINDOW.messages).unwrap() + 1;
    for number in 0..on_the_way {
        timeout(QUIET, stream.up.send(send(number)))
            .await
            .unwrap()
            .unwrap();
    }
    let one_more = timeout(QUIET, stream.up.send(send(on_the_way))).await;
    assert!(one_more.is_err(), "the client should be blocked");
    assert_eq!(ends.ups.len(), OWN_BOUND);
    goes_on(&mut other, &mut others).await;
    let total = 3 * on_the_way;
    let sending = async {
        for number in on_the_way..total {
            stream.up.send(send(number)).await.unwrap();
        }
    };
    let reading = async {
        for number in 0..total {
            assert_eq!(sent(ends.ups.recv().await), Some(number));
        }
    };
    timeout(QUIET, async { tokio::join!(sending, reading) })
        .await
        .unwrap();
    drop(stream);
    let stop = timeout(QUIET, ends.ups.recv()).await.unwrap();
    assert!(matches!(stop, Some(StreamUp::Stop { our_fault: false })));
}

#[tokio::test(start_paused = true)]
async fn dropping_a_full_stream_frees_it_at_the_leader() {
    let mut hop = Hop::new().await;
    let (stream, mut ends) = hop.stream().await;
    say_until_full(&ends.down, item).await;
    drop(stream);
    sleep(QUIET).await;
    let taken = ends.down.try_send(item(0));
    assert!(taken.is_ok(), "messages without a reader should be dropped");
    let stop = timeout(QUIET, ends.ups.recv()).await.unwrap();
    assert!(matches!(stop, Some(StreamUp::Stop { our_fault: false })));
}

#[tokio::test(start_paused = true)]
async fn abandoned_open_ends_at_the_leader_as_a_server_fault() {
    let mut hop = Hop::new().await;
    let first = ForwardUp {
        group: MAIN,
        request: Some(forward_up::Request::Attach(AttachRequest::default())),
        ..ForwardUp::default()
    };
    let deadline = Instant::now() + QUIET * 1_000;
    let opened = hop.edge.open_at(2, &first, deadline).await.unwrap();
    let mut ends = hop.ends.recv().await.unwrap();
    drop(opened);
    let stop = timeout(QUIET, ends.ups.recv()).await.unwrap();
    assert!(matches!(stop, Some(StreamUp::Stop { our_fault: true })));
}

#[tokio::test(start_paused = true)]
async fn messages_sent_before_a_disconnect_reach_a_slow_leader() {
    let mut hop = Hop::new().await;
    let (mut stream, mut ends) = hop.stream().await;
    for number in 0..2 * OWN_BOUND {
        stream.up.send(send(number)).await.unwrap();
    }
    sleep(QUIET).await;
    hop.bench.servers[1].cut();
    assert!(stream.down.recv().await.is_none(), "the stream should end when the connection breaks");
    for number in 0..2 * OWN_BOUND {
        let heard = timeout(QUIET, ends.ups.recv()).await.unwrap();
        assert_eq!(sent(heard), Some(number));
    }
    let stop = timeout(QUIET, ends.ups.recv()).await.unwrap();
    assert!(matches!(stop, Some(StreamUp::Stop { our_fault: true })));
}

#[tokio::test(start_paused = true)]
async fn node_admin_call_runs_on_the_target_node_and_returns_its_refusal() {
    let hop = Hop::new().await;
    let wait = Duration::from_secs(2);
    let act = |node, request| hop.edge.node_act(node, request, wait);
    let reload = forward_call::Request::ReloadConfig(ReloadConfigRequest::default());
    let done = act(2, reload.clone()).await;
    assert!(matches!(
        done,
        Some(Ok(forward_answer::Response::ReloadConfig(_)))
    ));
    let set = forward_call::Request::SetLogLevel(SetLogLevelRequest::default());
    let refused = act(2, set).await.unwrap().unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::FieldInvalid);
    // Node 3 is not listening.
    let start = Instant::now();
    assert!(act(3, reload).await.is_none());
    assert_eq!(start.elapsed(), Duration::from_secs(1));
}
