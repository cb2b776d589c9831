//! Fuzzes client requests, both at the edge and after forwarding between nodes.
//!
//! The leader must be able to convert every request that passes edge validation, and the resulting
//! log entry must round-trip. Applying commands is fuzzed in `state_machines`.

use acd::command::{AgentStatus, Command, Entry};
use cell_handlers::convert;
use platform::trace::TraceContext;
use prost::Message;
use proto_api::v1::{AgentSessionRequest, Refusal, agent_session_request};
use proto_internal::raft::v1::forward_call::Request;
use proto_internal::raft::v1::{
    ForwardCall, ForwardRequest, ForwardResponse, forward_request, forward_stream_request,
};
use proto_internal::raft::v1::{ForwardStreamRequest, JoinRequest, JoinResponse};
use requests::validate;
use types::ids::{CellTime, Session};

/// The site of the edge that receives every call.
const SITE: &str = "fra";
/// Maximum size of a log entry beyond its request's content: numbers, tags, lengths and the site
/// name.
const ENTRY_OVERHEAD_BYTES: usize = 1_024;

/// Fuzzes a unary call or one stream action. The input is a `ForwardCall`, whose envelope selects
/// the request type.
pub fn api_request(data: &[u8]) {
    let Some(request) = ForwardCall::decode(data).ok().and_then(|call| call.request) else {
        return;
    };
    let validation = validate_at_edge(&request);
    let Some(command) = convert_at_leader(request) else {
        return;
    };
    match command {
        Ok(command) => assert_entry_round_trip(command, data.len()),
        Err(refusal) => {
            assert!(!refusal.message.is_empty(), "a refusal must have a message");
            assert!(
                validation.is_err(),
                "the edge accepted a request that the leader refuses: {refusal:?}"
            );
        }
    }
}

/// Fuzzes a frame between nodes. The first byte selects one of four message types.
pub fn forward_frame(data: &[u8]) {
    let Some((kind, bytes)) = data.split_first() else {
        return;
    };
    match kind % 4 {
        0 => request_frame(bytes),
        1 => assert_round_trip::<ForwardResponse>(bytes),
        2 => assert_round_trip::<JoinRequest>(bytes),
        _ => assert_round_trip::<JoinResponse>(bytes),
    }
}

fn request_frame(bytes: &[u8]) {
    use forward_request::Frame;
    assert_round_trip::<ForwardRequest>(bytes);
    let Some(frame) = ForwardRequest::decode(bytes)
        .ok()
        .and_then(|frame| frame.frame)
    else {
        return;
    };
    match frame {
        Frame::Unary(call) => {
            if let Some(trace) = TraceContext::parse_sampled(&call.traceparent) {
                assert_eq!(TraceContext::parse_sampled(&trace.to_string()), Some(trace));
            }
            if let Some(Ok(command)) = call.request.and_then(convert_at_leader) {
                assert_entry_round_trip(command, bytes.len());
            }
        }
        Frame::StreamRequest(up) => stream(up, bytes.len()),
        Frame::Hello(_) | Frame::Stop(_) | Frame::WindowUpdate(_) | Frame::Discard(_) => {}
    }
}

/// Decodes one stream message the way the leader does.
fn stream(up: ForwardStreamRequest, bytes: usize) {
    use proto_api::v1::stream_conversation_request::Request as Up;
    let command = match up.request {
        Some(forward_stream_request::Request::Conversation(attach)) => match attach.request {
            Some(Up::Send(send)) => validate::conversation(&send.conversation_id)
                .and_then(|conversation| convert::send(&send, conversation)),
            _ => return,
        },
        Some(forward_stream_request::Request::AgentSession(work)) => match act(work) {
            Some(command) => command,
            None => return,
        },
        Some(forward_stream_request::Request::RemoteAgent(_)) | None => return,
    };
    if let Ok(command) = command {
        assert_entry_round_trip(command, bytes);
    }
}

/// Asserts that a decoded message can be encoded and decoded again with the same length.
fn assert_round_trip<M: Message + Default + PartialEq>(bytes: &[u8]) {
    if let Ok(read) = M::decode(bytes) {
        let written = read.encode_to_vec();
        let again = M::decode(&written[..]).expect("encoded output must decode");
        assert_eq!(again.encoded_len(), written.len());
    }
}

/// Runs the edge's validation.
fn validate_at_edge(request: &Request) -> Result<(), Refusal> {
    match request {
        Request::Open(open) => validate::open(open),
        Request::Send(send) => {
            validate::conversation(&send.conversation_id)?;
            validate::send(send)
        }
        Request::Close(close) => {
            validate::conversation(&close.conversation_id)?;
            validate::close(close)
        }
        Request::Rate(rate) => {
            validate::conversation(&rate.conversation_id)?;
            validate::rate(rate)
        }
        Request::AgentAction(work) => match &work.request {
            Some(act) => {
                validate::action(act)?;
                validate::name("agent", validate::action_fields(act).agent)
            }
            None => Ok(()),
        },
        Request::EndConversation(end) => validate::supervisor::end(end).map(drop),
        Request::TransferConversation(transfer) => {
            validate::supervisor::transfer(transfer).map(drop)
        }
        Request::RequeueConversation(requeue) => validate::supervisor::requeue(requeue).map(drop),
        Request::AssignConversation(assign) => validate::supervisor::assign(assign).map(drop),
        Request::UnquarantineConversation(release) => {
            validate::supervisor::unquarantine(release).map(drop)
        }
        Request::SetAgentStatus(intent) => validate::supervisor::set_agent_status(intent),
        Request::ReassignAgent(group) => validate::supervisor::reassign_agent(group),
        Request::PauseQueue(pause) => validate::supervisor::pause(pause),
        Request::ResumeQueue(resume) => validate::supervisor::resume(resume),
        // Other requests contain no names to check here, and are validated by their handlers.
        _ => Ok(()),
    }
}

/// Runs the leader's conversion to a command. Returns `None` for requests that are not commands.
fn convert_at_leader(request: Request) -> Option<Result<Command, Refusal>> {
    Some(match request {
        Request::Open(open) => convert::open(open, SITE).map(Command::Open),
        Request::Send(send) => validate::conversation(&send.conversation_id)
            .and_then(|conversation| convert::send(&send, conversation)),
        Request::Close(close) => convert::close(close),
        Request::Rate(rate) => convert::rate(rate),
        Request::AgentAction(work) => return act(work),
        Request::EndConversation(end) => convert::end(end),
        Request::TransferConversation(transfer) => convert::transfer(transfer),
        Request::RequeueConversation(requeue) => convert::requeue(requeue),
        Request::AssignConversation(assign) => convert::assign(assign),
        Request::UnquarantineConversation(release) => convert::unquarantine(release),
        Request::SetAgentStatus(intent) => convert::set_agent_status(intent),
        Request::ReassignAgent(group) => convert::reassign_agent(group),
        Request::PauseQueue(pause) => convert::pause(pause),
        Request::ResumeQueue(resume) => convert::resume(resume),
        Request::SearchArchive(search) => {
            if let Ok(query) = cell_handlers::archive_query(&search) {
                assert!(query.size <= requests::limits::ARCHIVE_PAGE.max);
            }
            return None;
        }
        Request::ListConversations(list) => {
            drop(cell_handlers::PageCursor::parse(&list.page_token));
            return None;
        }
        _ => return None,
    })
}

fn act(work: AgentSessionRequest) -> Option<Result<Command, Refusal>> {
    let request = work.request?;
    if let agent_session_request::Request::Hello(hello) = &request {
        return Some(convert::log_in(hello, SITE).map(Command::LogIn));
    }
    let agent = match convert::agent_name(validate::action_fields(&request).agent) {
        Ok(agent) => agent,
        Err(refusal) => return Some(Err(refusal)),
    };
    let caller = convert::AgentIdentity {
        agent,
        session: Session(1),
    };
    convert::action(&request, &caller, || AgentStatus::Ready).transpose()
}

/// Asserts that a log entry with this command round-trips and that its size is bounded by the size
/// of the request.
fn assert_entry_round_trip(command: Command, request_bytes: usize) {
    let entry = Entry {
        at: CellTime(1),
        wall_ms: 1,
        command,
    };
    let bytes = codec::cell::encode_entry(&entry);
    assert!(
        bytes.len() <= 2 * request_bytes + ENTRY_OVERHEAD_BYTES,
        "an entry of {} bytes for a request of {request_bytes}",
        bytes.len()
    );
    assert_eq!(codec::cell::decode_entry(&bytes), Ok(entry));
}
