//! Tests for agent streams at the edge. The test acts as both the client and the leader.

use futures::StreamExt;
use pb::api::v1::work_request::Request as Act;
use pb::api::v1::work_response::Response as Worked;
use pb::api::v1::{HeartbeatRequest, LogInRequest, ReplyRequest, WorkWelcome};
use ports::StreamDown;

use super::super::fake::{client, edge, elsewhere};
use super::super::stream::{Responses, start};
use super::*;
use crate::limits;

fn act(request: Act) -> WorkRequest {
    WorkRequest {
        request: Some(request),
    }
}

fn hello() -> WorkRequest {
    act(Act::Hello(LogInRequest {
        agent: "ana".into(),
        request_id: "r0".into(),
        device_id: "d1".into(),
        ..LogInRequest::default()
    }))
}

async fn next_refused(responses: &mut Responses<WorkResponse>) -> (u64, pb::api::v1::WorkRefused) {
    let response = responses.next().await.expect("a message");
    match worked(response.expect("no error status")) {
        (number, Worked::Refused(refused)) => (number, refused),
        other => panic!("not a refusal: {other:?}"),
    }
}

fn worked(response: WorkResponse) -> (u64, Worked) {
    (response.number, response.response.expect("a response"))
}

#[tokio::test]
async fn responses_are_numbered_and_refused_text_is_returned_as_draft() {
    let (edge, fake) = edge();
    let (client, sent) = client();
    let mut responses = start::<WorkKind>(&edge, sent, None).expect("a stream");
    client.send(hello());
    let text = "x".repeat(limits::TEXT_BYTES_MAX + 1);
    let reply = ReplyRequest {
        request_id: "r1".into(),
        conversation_id: "c1-7".into(),
        text: text.clone(),
        ..ReplyRequest::default()
    };
    client.send(act(Act::Reply(reply)));
    client.send(act(Act::Heartbeat(HeartbeatRequest {
        agent: "bo".into(),
        session: 0,
    })));
    let (number, refused) = next_refused(&mut responses).await;
    assert_eq!(
        (number, refused.draft, refused.conversation_id.as_str()),
        (1, text, "c1-7")
    );
    let (number, refused) = next_refused(&mut responses).await;
    assert_eq!(
        (
            number,
            refused.refusal.expect("has error details").metadata["field"].as_str()
        ),
        (2, "agent")
    );
    let owner = fake
        .opened
        .lock()
        .expect("lock is not poisoned")
        .pop_front()
        .expect("opened");
    let welcome = WorkResponse {
        number: 0,
        response: Some(Worked::Welcome(WorkWelcome::default())),
    };
    owner
        .down
        .try_send(StreamDown::Message(Box::new(forward_down::Response::Work(
            welcome,
        ))))
        .expect("has capacity");
    let (number, welcome) = worked(
        responses
            .next()
            .await
            .expect("a message")
            .expect("no error status"),
    );
    let Worked::Welcome(welcome) = welcome else {
        panic!("not a welcome")
    };
    assert_eq!((number, welcome.endpoints), (3, vec![elsewhere()]));
}
