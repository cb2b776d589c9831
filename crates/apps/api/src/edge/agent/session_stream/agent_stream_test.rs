//! Tests for agent streams at the edge. The test acts as both the client and the leader.

use ports::requests::limits;
use proto_api::v1::agent_session_request::Request as Action;
use proto_api::v1::agent_session_response::Response as AgentResponse;
use proto_api::v1::{AgentSessionWelcome, HeartbeatRequest, LogInRequest, ReplyRequest};

use super::*;
use crate::edge::fake::{client, edge, remote_endpoint};
use crate::edge::stream::{Responses, start};

fn action(request: Action) -> AgentSessionRequest {
    AgentSessionRequest { request: Some(request) }
}

fn hello() -> AgentSessionRequest {
    action(Action::Hello(LogInRequest {
        agent: "ana".into(),
        request_id: "r0".into(),
        device_id: "d1".into(),
        ..LogInRequest::default()
    }))
}

async fn next_refused(
    responses: &mut Responses<AgentSessionResponse>,
) -> (u64, proto_api::v1::ActionRefused) {
    let response = responses.next().await.expect("a message");
    match numbered(response.expect("no error status")) {
        (number, AgentResponse::Refused(refused)) => (number, refused),
        other => panic!("not a refusal: {other:?}"),
    }
}

fn numbered(response: AgentSessionResponse) -> (u64, AgentResponse) {
    (response.number, response.response.expect("a response"))
}

#[tokio::test]
async fn responses_are_numbered_and_refused_text_is_returned_as_draft() {
    let (edge, fake) = edge();
    let (client, sent) = client();
    let mut responses =
        start::<AgentStreamKind>(&edge, sent, None, ports::Caller::default()).expect("a stream");
    client.send(hello());
    let text = "x".repeat(limits::TEXT_BYTES_MAX + 1);
    let reply = ReplyRequest {
        request_id: "r1".into(),
        conversation_id: "c1-7".into(),
        text: text.clone(),
        ..ReplyRequest::default()
    };
    client.send(action(Action::Reply(reply)));
    client.send(action(Action::Heartbeat(HeartbeatRequest { agent: "bo".into(), session: 0 })));
    let (number, refused) = next_refused(&mut responses).await;
    assert_eq!((number, refused.draft, refused.conversation_id.as_str()), (1, text, "c1-7"));
    let (number, refused) = next_refused(&mut responses).await;
    assert_eq!(
        (number, refused.refusal.expect("has error details").metadata["field"].as_str()),
        (2, "agent")
    );
    let leader = fake.opened.lock().expect("lock is not poisoned").pop_front().expect("opened");
    let welcome = AgentSessionResponse {
        number: 0,
        response: Some(AgentResponse::Welcome(AgentSessionWelcome::default())),
    };
    leader
        .down
        .try_send(StreamResponse::Message(Box::new(
            forward_stream_response::Response::AgentSession(welcome),
        )))
        .expect("has capacity");
    let (number, welcome) =
        numbered(responses.next().await.expect("a message").expect("no error status"));
    let AgentResponse::Welcome(welcome) = welcome else { panic!("not a welcome") };
    assert_eq!((number, welcome.endpoints), (3, vec![remote_endpoint()]));
}

#[tokio::test]
async fn agent_cannot_act_as_another_on_a_stream() {
    let (edge, _fake) = edge();
    let user = |agent: &str| Principal {
        role: proto_api::v1::Role::Agent.into(),
        agent: agent.into(),
        ..Principal::default()
    };
    let denied = proto_api::v1::ErrorReason::PermissionDenied;
    let began = AgentStreamKind::begin(&edge, hello(), Some(&user("bo")));
    assert_eq!(began.err().map(|refused| refused.reason()), Some(denied));

    let (client, sent) = client();
    let caller = ports::Caller { principal: Some(user("ana")), address: None };
    let responses = start::<AgentStreamKind>(&edge, sent, None, caller);
    let mut responses = responses.expect("a stream");
    client.send(hello());
    client.send(action(Action::Heartbeat(HeartbeatRequest { agent: "bo".into(), session: 0 })));
    let (_, refused) = next_refused(&mut responses).await;
    assert_eq!(refused.refusal.expect("has error details").reason(), denied);
}
