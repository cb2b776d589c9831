//! Test customers and agents that call a cell through `LeaderClient`, as an edge would.
//!
//! Every wait is bounded by `TIMEOUT`. The cell itself is set up in `test_cell`.

use std::time::Duration;

use futures::StreamExt;
use platform::tasks::mailbox;
use platform::{AbortOnDrop, Executor};
use ports::{LeaderClient, OpenedStream, StreamRequest, StreamResponse};
use proto_api::v1::agent_session_request::Request as Action;
use proto_api::v1::agent_session_response::Response as AgentResponse;
use proto_api::v1::stream_conversation_request::Request as CustomerRequest;
use proto_api::v1::stream_conversation_response::Response as CustomerResponse;
use proto_api::v1::*;
use proto_internal::raft::v1::{
    ForwardStreamRequest, forward_stream_request, forward_stream_response,
};
use tokio::time::timeout;

use super::test_cell::{CELL, TestCell, admin};

/// The timeout for test waits. Longer than the interval between queue position updates.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// Both directions of an open test stream.
pub(super) struct TestStream {
    pub(super) up: mailbox::Sender<StreamRequest>,
    pub(super) down: TestResponses,
}

/// The responses on a test stream, read ahead by a task that simulates the connection.
pub(super) struct TestResponses {
    read: mailbox::Receiver<StreamResponse>,
    _connection: AbortOnDrop<()>,
}

impl TestResponses {
    pub(super) async fn recv(&mut self) -> Option<StreamResponse> {
        self.read.recv().await
    }
}

fn connect(opened: OpenedStream) -> TestStream {
    let (up, ups) = mailbox::bounded("test.up", 1_024);
    let mut downs = opened.join(Box::pin(ups));
    // Simulates the connection's read-ahead buffer.
    let (give, read) = mailbox::bounded("test.down", 64);
    let reading = async move {
        while let Some(message) = downs.next().await
            && give.send(message).await.is_ok()
        {}
    };
    let executor = Executor::new("edge", tokio::runtime::Handle::current());
    let _connection = executor.spawn("connection", reading).abort_on_drop();
    TestStream { up, down: TestResponses { read, _connection } }
}

pub(super) async fn open_conversation(
    node: &TestCell,
    request_id: &str,
    customer: &str,
    text: &str,
) -> OpenResponse {
    let open = OpenRequest {
        request_id: request_id.into(),
        account: "web-cn".into(),
        customer: customer.into(),
        display_name: "Li".into(),
        text: text.into(),
        ..OpenRequest::default()
    };
    match node.call(open).await {
        Ok(opened) => opened,
        other => panic!("not opened: {other:?}"),
    }
}

/// Returns the current queue of an opened conversation, which only staff can see.
pub(super) async fn staff_queue(node: &TestCell, opened: &OpenResponse) -> String {
    let request = GetConversationRequest { conversation_id: opened.conversation_id.clone() };
    let shown = node.call(request).await.expect("the conversation exists");
    shown.conversation.expect("a summary").queue
}

pub(super) fn a_send(id: &str, request_id: &str, text: &str) -> SendRequest {
    SendRequest {
        conversation_id: id.into(),
        request_id: request_id.into(),
        text: text.into(),
        ..SendRequest::default()
    }
}

pub(super) async fn send_unary(
    node: &TestCell,
    id: &str,
    request_id: &str,
    text: &str,
) -> Result<SendResponse, ErrorReason> {
    let sent = node.call(a_send(id, request_id, text)).await;
    sent.map_err(|refusal| refusal.reason())
}

pub(super) async fn attach(node: &TestCell, id: &str, cursor: u64) -> Result<TestStream, Refusal> {
    attach_as(node, Some(admin()), id, cursor).await
}

pub(super) async fn attach_as(
    node: &TestCell,
    principal: Option<Principal>,
    id: &str,
    cursor: u64,
) -> Result<TestStream, Refusal> {
    let begin = ConversationStreamStart { conversation_id: id.into(), cursor, observe: false };
    let first = StreamConversationRequest { request: Some(CustomerRequest::Start(begin)) };
    let request = Some(forward_stream_request::Request::Conversation(first));
    node.leader
        .open(ForwardStreamRequest {
            principal: principal.map(Box::new),
            group: CELL.0,
            site: "fra".into(),
            request,
            ..ForwardStreamRequest::default()
        })
        .await
        .map(connect)
}

fn content(message: StreamResponse) -> forward_stream_response::Response {
    match message {
        StreamResponse::Message(content) => *content,
        failed => panic!("not a message: {failed:?}"),
    }
}

pub(super) async fn next_response(stream: &mut TestStream) -> CustomerResponse {
    let message =
        timeout(TIMEOUT, stream.down.recv()).await.expect("no timeout").expect("not closed");
    match content(message) {
        forward_stream_response::Response::Conversation(response) => {
            response.response.expect("a response")
        }
        other => panic!("not a customer's message: {other:?}"),
    }
}

/// Waits for the next message that matches a pattern, skipping all others.
macro_rules! until {
    ($next:expr, $pattern:pat $(if $guard:expr)?) => {
        while !matches!($next.await, $pattern $(if $guard)?) {}
    };
    ($next:expr, $pattern:pat $(if $guard:expr)? => $value:expr) => {
        loop {
            match $next.await {
                $pattern $(if $guard)? => break $value,
                _ => {}
            }
        }
    };
}

pub(super) use until;

pub(super) fn send_on_stream(stream: &TestStream, request_id: &str, text: &str) {
    let request = Some(CustomerRequest::Send(a_send("", request_id, text)));
    let message = StreamRequest::Message(Box::new(forward_stream_request::Request::Conversation(
        StreamConversationRequest { request },
    )));
    stream.up.try_send(message).expect("has capacity");
}

pub(super) struct TestAgent {
    pub(super) stream: TestStream,
    pub(super) session: u64,
}

impl TestAgent {
    pub(super) async fn log_in(node: &TestCell, agent: &str, device: &str) -> Self {
        let hello = LogInRequest {
            agent: agent.into(),
            request_id: format!("login-{device}"),
            device_id: device.into(),
            session: 0,
            status: Some(AgentStatus { ready: true, reason: String::new() }),
        };
        let first = AgentSessionRequest { request: Some(Action::Hello(hello)) };
        let request = Some(forward_stream_request::Request::AgentSession(first));
        let opened = node
            .leader
            .open(ForwardStreamRequest {
                principal: Some(Box::new(admin())),
                group: CELL.0,
                site: "fra".into(),
                request,
                ..ForwardStreamRequest::default()
            })
            .await;
        let mut test_agent =
            Self { stream: opened.map(connect).expect("the agent stream opens"), session: 0 };
        let AgentResponse::Welcome(welcome) = test_agent.next().await else {
            panic!("not a welcome")
        };
        test_agent.session = welcome.session;
        test_agent
    }

    pub(super) async fn next(&mut self) -> AgentResponse {
        let message = timeout(TIMEOUT, self.stream.down.recv())
            .await
            .expect("no timeout")
            .expect("not closed");
        match content(message) {
            forward_stream_response::Response::AgentSession(response) => {
                response.response.expect("a response")
            }
            other => panic!("not an agent's message: {other:?}"),
        }
    }

    /// Returns the next message, or `None` if none arrives within `wait`.
    pub(super) async fn next_within(&mut self, wait: Duration) -> Option<AgentResponse> {
        timeout(wait, self.next()).await.ok()
    }

    pub(super) fn send_action(&self, action: Action) {
        let message =
            StreamRequest::Message(Box::new(forward_stream_request::Request::AgentSession(
                AgentSessionRequest { request: Some(action) },
            )));
        self.stream.up.try_send(message).expect("has capacity");
    }

    pub(super) fn accept(&self, request_id: &str, offer: &Offer) {
        self.send_action(Action::Accept(AcceptOfferRequest {
            request_id: request_id.into(),
            offer_id: offer.offer_id.clone(),
            owner_epoch: offer.owner_epoch,
            ..AcceptOfferRequest::default()
        }));
    }

    pub(super) fn reply(&self, request_id: &str, id: &str, owner_epoch: u64, text: &str) {
        self.send_action(Action::Reply(ReplyRequest {
            request_id: request_id.into(),
            conversation_id: id.into(),
            owner_epoch,
            text: text.into(),
            ..ReplyRequest::default()
        }));
    }

    pub(super) async fn refused(&mut self) -> (ErrorReason, ActionRefused) {
        let refused = until!(self.next(), AgentResponse::Refused(refused) => refused);
        (refused.refusal.as_ref().expect("has error details").reason(), refused)
    }
}
