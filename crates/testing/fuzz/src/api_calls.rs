//! Fuzzes client requests, both at the edge and after forwarding between nodes.
//!
//! The leader must be able to convert every request that passes edge validation, and the resulting
//! log entry must round-trip. Applying commands is fuzzed in `state_machines`.

use acd::command::{AgentStatus, Command, Entry};
use cell::handlers::convert;
use platform::trace::TraceContext;
use ports::requests::methods::{Dispatch, MethodTable};
use ports::requests::validate;
use prost::Message;
use proto_api::rpc::Rpc as _;
use proto_api::v1::*;
use proto_internal::raft::v1::{
    AgentActionRequest, ForwardCall, ForwardRequest, ForwardResponse, ForwardStreamRequest,
    JoinRequest, JoinResponse, forward_request, forward_stream_request,
};
use types::ids::{CellTime, Session};

/// The site of the edge that receives every call.
const SITE: &str = "fra";
/// Maximum size of a log entry beyond its request's content: numbers, tags, lengths and the site
/// name.
const ENTRY_OVERHEAD_BYTES: usize = 1_024;

/// Fuzzes a unary call or one stream action. The input is a `ForwardCall`, whose envelope selects
/// the request type.
pub fn api_request(data: &[u8]) {
    let Ok(call) = ForwardCall::decode(data) else {
        return;
    };

    let Some(command) = convert_at_leader(&call) else {
        return;
    };
    match command {
        Ok(command) => assert_entry_round_trip(command, data.len()),
        Err(refusal) => {
            assert!(!refusal.message.is_empty(), "a refusal must have a message");
            assert!(
                matches!(validate_at_edge(&call), Some(Err(_))),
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
    let Some(frame) = ForwardRequest::decode(bytes).ok().and_then(|frame| frame.frame) else {
        return;
    };
    match frame {
        Frame::Unary(call) => {
            if let Some(trace) = TraceContext::parse_sampled(&call.traceparent) {
                assert_eq!(TraceContext::parse_sampled(&trace.to_string()), Some(trace));
            }
            if let Some(Ok(command)) = convert_at_leader(&call) {
                assert_entry_round_trip(command, bytes.len());
            }
        }
        Frame::StreamRequest(up) => stream(up, bytes.len()),
        Frame::Hello(_)
        | Frame::Heartbeat(_)
        | Frame::Stop(_)
        | Frame::WindowUpdate(_)
        | Frame::Discard(_) => {}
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
        Some(forward_stream_request::Request::AgentSession(work)) => match action_command(work) {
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

/// Runs the edge's validation. Returns `None` if the request is malformed or is not a command.
fn validate_at_edge(call: &ForwardCall) -> Option<Result<(), Refusal>> {
    Some(match call.method.as_str() {
        OpenRequest::PATH => validate::open(&call.request()?),
        AgentActionRequest::PATH => {
            let action = call.request::<AgentActionRequest>()?.action?.request?;
            let agent = validate::action_fields(&action).agent;
            validate::action(&action).and_then(|()| validate::name("agent", agent))
        }
        PauseQueueRequest::PATH => validate::supervisor::pause(&call.request()?),
        ResumeQueueRequest::PATH => validate::supervisor::resume(&call.request()?),
        path => {
            let mut methods = MethodTable::default();
            methods.add_routed(&cell::handlers::HANDLERS);
            match &methods.get(path)?.dispatch {
                Dispatch::Forward(route) => route(call).map(drop),
                Dispatch::Local(_) => return None,
            }
        }
    })
}

/// Runs the leader's conversion to a command. Returns `None` for requests that are not commands.
fn convert_at_leader(call: &ForwardCall) -> Option<Result<Command, Refusal>> {
    Some(match call.method.as_str() {
        OpenRequest::PATH => convert::open(call.request()?, SITE).map(Command::Open),
        SendRequest::PATH => {
            let send: SendRequest = call.request()?;
            validate::conversation(&send.conversation_id)
                .and_then(|conversation| convert::send(&send, conversation))
        }
        CloseRequest::PATH => convert::close(call.request()?),
        RateRequest::PATH => convert::rate(call.request()?),
        AgentActionRequest::PATH => {
            return action_command(call.request::<AgentActionRequest>()?.action?);
        }
        EndConversationRequest::PATH => convert::end(call.request()?),
        SupervisorServiceTransferConversationRequest::PATH => {
            use supervisor_service_transfer_conversation_request::Target;
            let mut transfer: SupervisorServiceTransferConversationRequest = call.request()?;
            // The leader replaces a site with an agent. Both names have the same syntax.
            if let Some(Target::ToSite(site)) = &transfer.target {
                transfer.target = Some(Target::ToAgent(site.clone()));
            }
            convert::transfer(transfer)
        }
        RequeueConversationRequest::PATH => convert::requeue(call.request()?),
        AssignConversationRequest::PATH => convert::assign(call.request()?),
        UnquarantineConversationRequest::PATH => convert::unquarantine(call.request()?),
        SetAgentStatusRequest::PATH => convert::set_agent_status(call.request()?),
        SignOutAgentRequest::PATH => convert::sign_out_agent(call.request()?),
        ReassignAgentRequest::PATH => convert::reassign_agent(call.request()?),
        PauseQueueRequest::PATH => convert::pause(call.request()?),
        ResumeQueueRequest::PATH => convert::resume(call.request()?),
        SearchArchiveRequest::PATH => {
            let search: SearchArchiveRequest = call.request()?;
            if let Ok(query) = cell::handlers::archive_query(&search) {
                assert!(query.size <= ports::requests::limits::ARCHIVE_PAGE.max);
            }
            return None;
        }
        ListConversationsRequest::PATH => {
            let list: ListConversationsRequest = call.request()?;
            drop(cell::handlers::PageCursor::parse(&list.page_token));
            return None;
        }
        _ => return None,
    })
}

fn action_command(work: AgentSessionRequest) -> Option<Result<Command, Refusal>> {
    use transfer_conversation_request::Target;
    let mut request = work.request?;
    // The leader replaces a site with an agent. Both names have the same syntax.
    if let agent_session_request::Request::Transfer(transfer) = &mut request
        && let Some(Target::ToSite(site)) = &transfer.target
    {
        transfer.target = Some(Target::ToAgent(site.clone()));
    }
    if let agent_session_request::Request::Hello(hello) = &request {
        return Some(convert::log_in(hello, SITE).map(Command::LogIn));
    }
    let agent = match convert::agent_name(validate::action_fields(&request).agent) {
        Ok(agent) => agent,
        Err(refusal) => return Some(Err(refusal)),
    };
    let caller = convert::AgentIdentity { agent, session: Session(1) };
    convert::action(&request, &caller, || AgentStatus::Ready).transpose()
}

/// Asserts that a log entry with this command round-trips and that its size is bounded by the size
/// of the request.
fn assert_entry_round_trip(command: Command, request_bytes: usize) {
    let entry = Entry { at: CellTime(1), wall_ms: 1, command, txn: None };
    let bytes = codec::cell::encode_entry(&entry);
    assert!(
        bytes.len() <= 2 * request_bytes + ENTRY_OVERHEAD_BYTES,
        "an entry of {} bytes for a request of {request_bytes}",
        bytes.len()
    );
    assert_eq!(codec::cell::decode_entry(&bytes), Ok(entry));
}
