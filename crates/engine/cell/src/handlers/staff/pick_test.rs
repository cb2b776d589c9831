//! Tests for picking a conversation and replying to it without naming a session.

use proto_api::v1::agent_session_request::Request;
use proto_api::v1::agent_session_response::Response as AgentResponse;
use proto_api::v1::{AgentSessionRequest, PickConversationRequest, ReplyRequest};
use proto_internal::raft::v1::AgentActionRequest;

use crate::handlers::test_cell::TestCell;
use crate::handlers::test_clients::*;

#[tokio::test(start_paused = true)]
async fn agent_sees_the_question_and_picks_and_replies_in_their_current_session() {
    let node = TestCell::start().await;
    let mut ana = TestAgent::log_in(&node, "ana", "device-ana").await;
    let opened = open_conversation(&node, "o1", "li", &"ä".repeat(200)).await;
    let offer = until!(ana.next(), AgentResponse::Offer(offer) => offer);
    assert_eq!(offer.question, "ä".repeat(150));

    let pick = PickConversationRequest {
        agent: "ana".into(),
        session: 0,
        request_id: "p1".into(),
        conversation_id: opened.conversation_id.clone(),
    };
    let picked = node.call(pick).await.expect("the conversation waits");
    let reply = ReplyRequest {
        agent: "ana".into(),
        request_id: "r1".into(),
        conversation_id: opened.conversation_id,
        owner_epoch: picked.owner_epoch,
        text: "Hello".into(),
        ..ReplyRequest::default()
    };
    let action = Some(AgentSessionRequest { request: Some(Request::Reply(reply)) });
    node.call(AgentActionRequest { action }).await.expect("ana has the conversation");
}
