//! Tests for last-agent routing on the leader of a cell.

use std::time::Duration;

use proto_api::v1::agent_session_response::Response as AgentResponse;
use proto_api::v1::{EndConversationRequest, Offer};
use types::ids::QueueId;
use types::routing_config::{
    IntakeCriteria, IntakeRule, RoutingConfig, StickyCondition, StickyRouting, WrapUpMode,
};

use crate::handlers::test_cell::TestCell;
use crate::handlers::test_clients::*;

/// A customer who returns within an hour waits up to 30 seconds for their last agent.
const STICKY: StickyRouting =
    StickyRouting { within_ms: 3_600_000, wait_ms: 30_000, only_if: StickyCondition::Ready };

fn id_of(offer: Offer) -> String {
    offer.conversation.expect("a summary").conversation_id
}

/// Sets up a cell in which agent `ana` has served customer `li`, and agent `bo` has been idle
/// longer than `ana`.
async fn served_by_ana(node: &TestCell) -> (TestAgent, TestAgent) {
    let mut ana = TestAgent::log_in(node, "ana", "device-ana").await;
    let first = open_conversation(node, "o1", "li", "hello").await;
    let offer = until!(ana.next(), AgentResponse::Offer(offer) => offer);
    ana.accept("a1", &offer);
    until!(ana.next(), AgentResponse::Conversation(held) => held);
    let bo = TestAgent::log_in(node, "bo", "device-bo").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let end = EndConversationRequest {
        conversation_id: first.conversation_id,
        request_id: "e1".into(),
        supervisor: "mia".into(),
        reason: "solved".into(),
        unless_unread_after: None,
    };
    node.call(end).await.expect("the conversation is open");
    (ana, bo)
}

#[tokio::test(start_paused = true)]
async fn returning_customer_is_routed_to_last_agent() {
    let node = TestCell::start_with(|config| {
        for queue in config.queues.values_mut() {
            queue.wrap_up = WrapUpMode::OnRequest;
            queue.sticky = Some(STICKY);
        }
    })
    .await;
    let (mut ana, mut bo) = served_by_ana(&node).await;
    let again = open_conversation(&node, "o2", "li", "one more thing").await;
    let offer = until!(ana.next(), AgentResponse::Offer(offer) => offer);
    assert_eq!(id_of(offer), again.conversation_id);

    // Bo has been idle longer, so bo gets the new customer.
    let new = open_conversation(&node, "o3", "max", "hello").await;
    let offer = until!(bo.next(), AgentResponse::Offer(offer) => offer);
    assert_eq!(id_of(offer), new.conversation_id);
}

/// Routes messages about refunds to a separate queue, the only one with last-agent routing.
fn sticky_refunds_queue(config: &mut RoutingConfig) {
    let help = config.queues.values_mut().next().expect("exists");
    help.wrap_up = WrapUpMode::OnRequest;
    let mut rules = help.clone();
    rules.sticky = Some(STICKY);
    let refunds: QueueId = "refunds".parse().expect("valid name");
    config.queues.insert(refunds.clone(), rules);
    let words = IntakeCriteria { keywords: vec!["refund*".into()], ..IntakeCriteria::default() };
    config.intake =
        vec![IntakeRule { criteria: Some(Box::new(words)), ..IntakeRule::catch_all(refunds) }];
}

#[tokio::test(start_paused = true)]
async fn reclassified_conversation_is_routed_to_last_agent() {
    let node = TestCell::start_with(sticky_refunds_queue).await;
    let (mut ana, mut bo) = served_by_ana(&node).await;
    let again = open_conversation(&node, "o2", "li", "").await;
    let offer = until!(bo.next(), AgentResponse::Offer(offer) => offer);
    assert_eq!(id_of(offer), again.conversation_id);
    send_unary(&node, &again.conversation_id, "m1", "I want a refund")
        .await
        .expect("the conversation is open");
    let offer = until!(ana.next(), AgentResponse::Offer(offer) => offer);
    assert_eq!(id_of(offer), again.conversation_id);
}
