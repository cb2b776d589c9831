//! Fuzzes the SDK's handling of server responses: errors, transcript pages, conversation streams
//! and agent session streams.
//!
//! The real SDK makes the calls over an in-memory connection. For any response, it must end each
//! stream with a reason, deliver each event once and in order, return unsent drafts to the caller,
//! and report a refusal only if the server sent one. Client requests are fuzzed in `api_calls`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use client::{
    AgentLogin, AgentSessionEvent, BoxIo, CallError, CallErrorKind, Client, ClientDeps,
    ConversationEvent, Options,
};
use futures::stream;
use http_body_util::StreamBody;
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use platform::memory::MemoryDisk;
use prost::Message;
use proto_api::v1::{
    ActionDone, ActionRefused, AgentSessionResponse, AgentSessionWelcome, AssignedConversation,
    ConversationItem, ConversationRemoved, ConversationStreamRefusal, ConversationStreamWelcome,
    ConversationSummary, CustomerConversationSummary, CustomerIndicator, CustomerMessage,
    CustomerTranscriptItem, Endpoint, ErrorReason, Interrupted, Message as ApiMessage, Offer,
    OfferEnded, ReplyRequest, SendRequest, SendResponse, SnapshotComplete,
    StreamConversationResponse, StreamEnded, SupervisorServiceGetTranscriptResponse,
    TranscriptItem, agent_session_request, agent_session_response, customer_transcript_item,
    stream_conversation_response, transcript_item,
};
use tonic::{Code, Status};

use crate::sandbox::{block_on, env, run_pending_tasks};

/// Buffer size of the in-memory connection, enough for one input and its framing.
const PIPE_BYTES: usize = 64 * 1024;
/// Number of gRPC status codes, including `OK`.
const CODES: u8 = 17;
/// The ID of the conversation that the client requests.
const CONVERSATION: &str = "c1-9";
/// The request ID of the message that the client sends.
const REQUEST_ID: &str = "r-1";
/// The text of the message that the client sends.
const TEXT: &str = "hello";

/// Fuzzes a server response. The input is one byte for the kind of call, one byte for the final
/// status code, and length-prefixed parts: first the status details, then the response messages.
pub fn server_answer(data: &[u8]) {
    let Some((&[kind, code], rest)) = data.split_first_chunk::<2>() else {
        return;
    };
    let mut parts = parts(rest).into_iter();
    let details = Bytes::copy_from_slice(parts.next().unwrap_or_default());
    let code = Code::from_i32(i32::from(code % CODES));
    let end = Status::with_details(code, "a sentence", details);
    check_error(&CallError::from_status(&end));
    let messages: Vec<Vec<u8>> = parts.map(<[u8]>::to_vec).collect();
    block_on(async {
        match kind % 4 {
            0 => {
                let pages = messages.into_iter().map(|page| vec![page]).collect();
                transcript(connect(pages, end)).await;
            }
            1 => conversation(connect(vec![messages], end)).await,
            2 => agent_session(connect(vec![messages], end)).await,
            _ => agent_session(connect(vec![numbered(messages)], end)).await,
        }
        run_pending_tasks().await;
    });
}

/// Splits an input into parts, each prefixed with a two-byte length. The last part may be
/// truncated.
fn parts(mut rest: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    while let Some((len, tail)) = rest.split_first_chunk::<2>() {
        let len = usize::from(u16::from_le_bytes(*len)).min(tail.len());
        let (part, tail) = tail.split_at(len);
        parts.push(part);
        rest = tail;
    }
    parts
}

/// Gives agent session messages consecutive sequence numbers, so that mutations get past the
/// sequence check.
fn numbered(messages: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let mut numbered = Vec::new();
    for (message, number) in messages.into_iter().zip(1..) {
        numbered.push(match AgentSessionResponse::decode(&message[..]) {
            Ok(response) => AgentSessionResponse { number, ..response }.encode_to_vec(),
            Err(_) => message,
        });
    }
    numbered
}

/// A scripted server with one list of response messages per call. Any further call fails with a
/// non-retryable error.
struct ScriptedServer {
    responses: Mutex<VecDeque<Vec<Vec<u8>>>>,
    /// The status that ends each response.
    end: Status,
}

/// An infallible HTTP body frame.
type BodyFrame = Result<Frame<Bytes>, Infallible>;

impl ScriptedServer {
    fn respond(&self) -> Response<StreamBody<stream::Iter<std::vec::IntoIter<BodyFrame>>>> {
        let mut answers = self.responses.lock().expect("the lock is not poisoned");
        let (messages, end) = match answers.pop_front() {
            Some(messages) => (messages, self.end.clone()),
            None => (Vec::new(), Status::new(Code::NotFound, "no more")),
        };
        let mut pieces: Vec<BodyFrame> = Vec::new();
        for message in &messages {
            pieces.push(Ok(Frame::data(framed(message))));
        }
        let mut trailers = HeaderMap::new();
        end.add_header(&mut trailers).expect("a status can be encoded as headers");
        pieces.push(Ok(Frame::trailers(trailers)));
        Response::new(StreamBody::new(stream::iter(pieces)))
    }
}

/// Frames a message for gRPC: an uncompressed flag, the length, and the message.
fn framed(message: &[u8]) -> Bytes {
    let len = (message.len() as u32).to_be_bytes();
    let mut frame = vec![0];
    frame.extend_from_slice(&len);
    frame.extend_from_slice(message);
    Bytes::from(frame)
}

/// Connects the SDK to a scripted server that sends the given responses.
fn connect(answers: Vec<Vec<Vec<u8>>>, end: Status) -> Client {
    let env = env(&MemoryDisk::default());
    let script = Arc::new(ScriptedServer { responses: Mutex::new(answers.into()), end });
    let (servers, executor, random) = (env.edge.clone(), env.edge.clone(), env.random.fork());
    let seams = ClientDeps {
        dial: Arc::new(move |_address: String| {
            let (near, far) = tokio::io::duplex(PIPE_BYTES);
            let script = script.clone();
            let service = service_fn(move |_request: Request<Incoming>| {
                let answer = script.respond();
                async move { Ok::<_, Infallible>(answer) }
            });
            let server = http2::Builder::new(TokioExecutor::new());
            let serving = server.serve_connection(TokioIo::new(far), service);
            servers.spawn("server", serving).detach();
            async move { Ok::<_, std::io::Error>(Box::new(near) as BoxIo) }
        }),
        random: Arc::new(move || random.next_u64()),
        spawn: Arc::new(move |name: &'static str, task| executor.spawn(name, task).detach()),
    };
    Client::connect_with(["server:1"], Options::default(), seams).expect("the address is valid")
}

/// Asserts the invariants of every `CallError`.
fn check_error(error: &CallError) {
    assert!(!error.reason_name().is_empty());
    if error.kind == CallErrorKind::Refused {
        let reason = error.reason;
        assert_ne!(
            reason,
            ErrorReason::Unspecified,
            "a refusal must have a reason from the server"
        );
    }
}

async fn transcript(client: Client) {
    match client.supervisor().transcript(CONVERSATION).await {
        Ok(read) => {
            let numbers = read.items.iter().map(|item| item.sequence);
            assert!(numbers.eq(1..=read.items.len() as u64), "gap or duplicate in the sequence");
        }
        Err(error) => check_error(&error),
    }
}

async fn conversation(client: Client) {
    let mut followed = client.customer().stream_conversation(CONVERSATION, 0);
    let writer = followed.writer();
    let draft = SendRequest {
        request_id: REQUEST_ID.to_owned(),
        text: TEXT.to_owned(),
        ..SendRequest::default()
    };
    let reading = async {
        let (mut last, mut is_over) = (0, false);
        while let Some(event) = followed.next().await {
            assert!(!is_over, "event after the end of the stream: {event:?}");
            match event {
                ConversationEvent::Item(item) => {
                    assert_eq!(item.sequence, last + 1, "gap or duplicate in the sequence");
                    last = item.sequence;
                }
                ConversationEvent::Ended(error) => {
                    check_error(&error);
                    is_over = true;
                }
                _ => {}
            }
        }
        assert!(is_over, "the stream must end with a reason");
    };
    let (sent, ()) = tokio::join!(writer.resend(draft.clone()), reading);
    match sent {
        Ok(sent) => assert_eq!(sent.request_id, REQUEST_ID),
        Err(unsent) => {
            check_error(&unsent.error);
            assert_eq!(unsent.draft, draft);
        }
    }
}

async fn agent_session(client: Client) {
    let mut agent_session = client.agent().start_session(AgentLogin {
        agent: "ana".to_owned(),
        device_id: "phone".to_owned(),
        ..AgentLogin::default()
    });
    let handle = agent_session.handle();
    let reply = agent_session_request::Request::Reply(ReplyRequest {
        request_id: REQUEST_ID.to_owned(),
        conversation_id: CONVERSATION.to_owned(),
        text: TEXT.to_owned(),
        ..ReplyRequest::default()
    });
    let reading = async {
        let mut screen = Screen::default();
        while let Some(event) = agent_session.next().await {
            assert!(!screen.is_over, "event after the end of the session: {event:?}");
            screen.show(event);
        }
        assert!(screen.is_over, "the session must end with a reason");
    };
    let (done, ()) = tokio::join!(handle.perform(reply), reading);
    match done {
        Ok(done) => assert_eq!(done.request_id, REQUEST_ID),
        Err(failed) => {
            check_error(&failed.error);
            assert_eq!(failed.draft.as_deref(), Some(TEXT));
        }
    }
}

/// A model of the agent's screen, used to check the order of events.
#[derive(Default)]
struct Screen {
    /// The last sequence number of each assigned conversation.
    assigned: BTreeMap<String, u64>,
    offers: BTreeSet<String>,
    is_over: bool,
}

impl Screen {
    fn show(&mut self, event: AgentSessionEvent) {
        match event {
            AgentSessionEvent::Assigned(held) => {
                let last = held.items.last().map_or(0, |item| item.sequence);
                let id = held.conversation.unwrap_or_default().conversation_id;
                let known = self.assigned.insert(id, last);
                assert_eq!(known, None, "a conversation was delivered twice");
            }
            AgentSessionEvent::Item { conversation_id, item } => {
                if let Some(last) = self.assigned.get_mut(&conversation_id) {
                    assert_eq!(
                        Some(item.sequence),
                        last.checked_add(1),
                        "gap or duplicate in the sequence"
                    );
                    *last = item.sequence;
                }
            }
            AgentSessionEvent::Removed(gone) => {
                self.assigned.remove(&gone.conversation_id);
            }
            AgentSessionEvent::Offer(offer) => {
                let is_new = self.offers.insert(offer.offer_id);
                assert!(is_new, "an offer was delivered twice");
            }
            AgentSessionEvent::OfferEnded(ended) => {
                self.offers.remove(&ended.offer_id);
            }
            AgentSessionEvent::Ended(error) => {
                check_error(&error);
                self.is_over = true;
            }
            _ => {}
        }
    }
}

/// Returns a response for each kind of call, plus refusals as the API encodes them.
pub fn seeds() -> Vec<Vec<u8>> {
    let ok = Status::new(Code::Ok, "");
    let mut seeds = vec![
        seed(0, &ok, &pages()),
        seed(1, &ok, &customer_responses()),
        seed(2, &ok, &agent_responses()),
        seed(3, &ok, &agent_responses()),
    ];
    let refusals = [
        ports::requests::errors::not_leader(Some(1)),
        ports::requests::errors::quorum_lost(),
        ports::requests::errors::outcome_unknown(),
        ports::requests::errors::node_draining("fra-n1"),
        ports::requests::errors::message_empty(),
    ];
    for (refusal, kind) in refusals.into_iter().zip([0, 1, 2, 0, 1]) {
        seeds.push(seed(kind, &ports::requests::errors::status(refusal), &[]));
    }
    seeds
}

fn seed(kind: u8, end: &Status, messages: &[Vec<u8>]) -> Vec<u8> {
    let mut seed = vec![kind, end.code() as u8];
    let mut add = |part: &[u8]| {
        seed.extend_from_slice(&(part.len() as u16).to_le_bytes());
        seed.extend_from_slice(part);
    };
    add(end.details());
    for message in messages {
        add(message);
    }
    seed
}

fn item(sequence: u64) -> TranscriptItem {
    let payload = ApiMessage {
        request_id: format!("m-{sequence}"),
        text: "你好".to_owned(),
        ..ApiMessage::default()
    };
    TranscriptItem {
        sequence,
        content: Some(transcript_item::Content::Message(payload)),
        ..TranscriptItem::default()
    }
}

fn customer_item(sequence: u64) -> CustomerTranscriptItem {
    let payload = CustomerMessage {
        request_id: format!("m-{sequence}"),
        text: "你好".to_owned(),
        ..CustomerMessage::default()
    };
    CustomerTranscriptItem {
        sequence,
        content: Some(customer_transcript_item::Content::Message(payload)),
        ..CustomerTranscriptItem::default()
    }
}

fn customer_summary() -> CustomerConversationSummary {
    CustomerConversationSummary {
        conversation_id: CONVERSATION.to_owned(),
        ..CustomerConversationSummary::default()
    }
}

fn summary() -> ConversationSummary {
    ConversationSummary {
        conversation_id: CONVERSATION.to_owned(),
        queue: "web".to_owned(),
        ..ConversationSummary::default()
    }
}

fn endpoints() -> Vec<Endpoint> {
    vec![Endpoint {
        site: "fra".to_owned(),
        node: "fra-n1".to_owned(),
        address: "fra-n1:7400".to_owned(),
    }]
}

fn pages() -> Vec<Vec<u8>> {
    let page = |items: Vec<TranscriptItem>, token: &str| SupervisorServiceGetTranscriptResponse {
        conversation: Some(summary()),
        items,
        next_page_token: token.to_owned(),
        ..SupervisorServiceGetTranscriptResponse::default()
    };
    let pages = [page(vec![item(1), item(2)], "next"), page(vec![item(3)], "")];
    pages.map(|page| page.encode_to_vec()).to_vec()
}

fn customer_responses() -> Vec<Vec<u8>> {
    use stream_conversation_response::Response;
    let payload = [
        Response::Welcome(ConversationStreamWelcome {
            conversation: Some(customer_summary()),
            endpoints: endpoints(),
        }),
        Response::Item(customer_item(1)),
        Response::Refused(ConversationStreamRefusal {
            request_id: REQUEST_ID.to_owned(),
            refusal: Some(ports::requests::errors::outcome_unknown()),
        }),
        Response::Sent(SendResponse {
            request_id: REQUEST_ID.to_owned(),
            sequence: 2,
            ..SendResponse::default()
        }),
        Response::Item(customer_item(2)),
        Response::Indicator(CustomerIndicator::default()),
        Response::Summary(customer_summary()),
        Response::Interrupted(Interrupted { since_ms: 500 }),
        Response::Ended(ended()),
    ];
    let message = |response| StreamConversationResponse { response: Some(response) };
    payload.map(|response| message(response).encode_to_vec()).to_vec()
}

fn ended() -> StreamEnded {
    StreamEnded {
        reason: ErrorReason::NotLeader.into(),
        endpoints: endpoints(),
        cursor: 2,
        retry_after_ms: 150,
    }
}

fn agent_responses() -> Vec<Vec<u8>> {
    use agent_session_response::Response;
    let payload = [
        Response::Welcome(AgentSessionWelcome {
            session: 7,
            heartbeat_ms: 5_000,
            endpoints: endpoints(),
            ..AgentSessionWelcome::default()
        }),
        Response::Conversation(AssignedConversation {
            conversation: Some(summary()),
            items: vec![item(1), item(2)],
            notes: Vec::new(),
        }),
        Response::Offer(Offer {
            offer_id: "o1-1-3".to_owned(),
            conversation: Some(summary()),
            owner_epoch: 1,
            expires_in_ms: 20_000,
            question: "Where is my parcel?".to_owned(),
        }),
        Response::SnapshotComplete(SnapshotComplete::default()),
        Response::Item(ConversationItem {
            conversation_id: CONVERSATION.to_owned(),
            item: Some(item(3)),
        }),
        Response::Refused(ActionRefused {
            request_id: REQUEST_ID.to_owned(),
            refusal: Some(ports::requests::errors::quorum_lost()),
            ..ActionRefused::default()
        }),
        Response::Done(ActionDone {
            request_id: REQUEST_ID.to_owned(),
            sequence: 4,
            ..ActionDone::default()
        }),
        Response::OfferEnded(OfferEnded { offer_id: "o1-1-3".to_owned(), ..OfferEnded::default() }),
        Response::Removed(ConversationRemoved {
            conversation_id: CONVERSATION.to_owned(),
            reason: "closed".to_owned(),
        }),
        Response::Ended(ended()),
    ];
    let mut messages = Vec::new();
    for (response, number) in payload.into_iter().zip(1..) {
        let response = Some(response);
        messages.push(AgentSessionResponse { number, response }.encode_to_vec());
    }
    messages
}
