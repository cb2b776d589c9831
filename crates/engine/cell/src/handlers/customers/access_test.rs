//! Tests in which one visitor attacks another, and of what a visitor sees of the staff.

use ports::requests::validate;
use proto_api::v1::agent_session_response::Response as AgentResponse;
use proto_api::v1::stream_conversation_response::Response as CustomerResponse;
use proto_api::v1::*;

use crate::handlers::test_cell::TestCell;
use crate::handlers::test_clients::*;
use crate::requests::acd_refusal;

fn visitor(name: &str) -> Option<Principal> {
    Some(Principal {
        role: Role::Customer.into(),
        account: "web-cn".into(),
        name: name.into(),
        ..Principal::default()
    })
}

fn an_open(request_id: &str, text: &str) -> OpenRequest {
    OpenRequest { request_id: request_id.into(), text: text.into(), ..OpenRequest::default() }
}

async fn open_as(node: &TestCell, name: &str) -> String {
    let opened = node.call_as(visitor(name), an_open("o1", "hello")).await;
    opened.expect("opened").conversation_id
}

fn a_read(id: &str, after_sequence: u64) -> GetTranscriptRequest {
    GetTranscriptRequest {
        conversation_id: id.into(),
        after_sequence,
        page_size: 0,
        ..Default::default()
    }
}

fn a_close(id: &str) -> CloseRequest {
    CloseRequest { conversation_id: id.into(), request_id: "c1".into(), ..CloseRequest::default() }
}

/// Tries every call and the stream on a conversation, and returns the refusals.
async fn attack(node: &TestCell, who: Option<Principal>, id: &str) -> Vec<Refusal> {
    let indicator =
        SendIndicatorRequest { conversation_id: id.into(), typing: true, read_sequence: 1 };
    let rate = RateRequest {
        conversation_id: id.into(),
        request_id: "r1".into(),
        score: 1,
        ..RateRequest::default()
    };
    let results = [
        // The victim's first message has this ID and text.
        node.call_as(who.clone(), a_send(id, "o1", "hello")).await.err(),
        node.call_as(who.clone(), a_send(id, "m1", "forged")).await.err(),
        node.call_as(who.clone(), indicator).await.err(),
        node.call_as(who.clone(), a_read(id, 0)).await.err(),
        node.call_as(who.clone(), a_read(id, 9_999)).await.err(),
        node.call_as(who.clone(), rate).await.err(),
        node.call_as(who.clone(), a_close(id)).await.err(),
        attach_as(node, who.clone(), id, 0).await.err(),
        attach_as(node, who, id, 9_999).await.err(),
    ];
    results.map(|result| result.expect("refused")).to_vec()
}

async fn assert_not_found(node: &TestCell, who: Option<Principal>, id: &str) {
    let conversation = validate::conversation(id).expect("a valid ID");
    let missing =
        acd_refusal(&acd::command::refusal::Refusal::ConversationNotFound { conversation });
    for refusal in attack(node, who, id).await {
        assert_eq!(refusal, missing);
    }
}

#[tokio::test(start_paused = true)]
async fn another_customers_conversation_looks_like_one_that_does_not_exist() {
    let node = TestCell::start().await;
    let (ann, eve) = (open_as(&node, "ann").await, open_as(&node, "eve").await);
    assert_ne!(ann, eve, "request IDs are scoped to the customer");
    let before = node.call_as(visitor("ann"), a_read(&ann, 0)).await.unwrap();

    assert_not_found(&node, visitor("eve"), "c1-9999").await;
    assert_not_found(&node, visitor("eve"), &ann).await;
    assert_not_found(&node, visitor("ann"), &eve).await;
    let namesake = visitor("ann").map(|ann| Principal { account: "web-us".into(), ..ann });
    assert_not_found(&node, namesake, &ann).await;
    let after = node.call_as(visitor("ann"), a_read(&ann, 0)).await.unwrap();
    assert_eq!(after.items, before.items);

    node.call_as(visitor("ann"), a_close(&ann)).await.unwrap();
    assert_not_found(&node, visitor("eve"), &ann).await;
}

#[tokio::test(start_paused = true)]
async fn former_leader_does_not_reveal_which_conversations_exist() {
    let node = TestCell::start().await;
    let ann = open_as(&node, "ann").await;
    node.step_down();
    while node.leader.handle.is_serving() {
        tokio::task::yield_now().await;
    }
    assert_eq!(
        attack(&node, visitor("eve"), &ann).await,
        attack(&node, visitor("eve"), "c1-9999").await
    );
}

#[tokio::test(start_paused = true)]
async fn visitor_cannot_join_a_conversation_by_naming_its_customer() {
    let node = TestCell::start().await;
    open_as(&node, "ann").await;
    let open = OpenRequest { customer: "ann".into(), ..an_open("o2", "forged") };
    let refused = node.call_as(visitor("eve"), open).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::PermissionDenied);
}

#[tokio::test(start_paused = true)]
async fn call_without_a_principal_is_refused() {
    let node = TestCell::start().await;
    let ann = open_as(&node, "ann").await;
    let mut refusals = attack(&node, None, &ann).await;
    refusals.push(node.call_as(None, an_open("o2", "")).await.unwrap_err());
    for refusal in refusals {
        assert_eq!(refusal.reason(), ErrorReason::Unauthenticated);
    }
}

#[tokio::test(start_paused = true)]
async fn customer_sees_display_names_but_no_logins_or_queues() {
    let node = TestCell::start().await;
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    let id = open_as(&node, "li").await;
    let mut stream = attach_as(&node, visitor("li"), &id, 0).await.unwrap();
    let offer = until!(ana.next(), AgentResponse::Offer(offer) => offer);
    ana.accept("a1", &offer);
    until!(ana.next(), AgentResponse::Conversation(_));
    let end = EndConversationRequest {
        conversation_id: id.clone(),
        request_id: "e1".into(),
        supervisor: "mia".into(),
        reason: "rude".into(),
        unless_unread_after: None,
    };
    node.call(end).await.unwrap();

    let read = node.call_as(visitor("li"), a_read(&id, 0)).await.unwrap();
    let mut shown = format!("{read:?}");
    let last = read.items.last().expect("an item").sequence;
    loop {
        let response = next_response(&mut stream).await;
        shown += &format!("{response:?}");
        if matches!(response, CustomerResponse::Item(item) if item.sequence == last) {
            break;
        }
    }
    let staff = SupervisorServiceGetTranscriptRequest { conversation_id: id, ..Default::default() };
    let staff = format!("{:?}", node.call(staff).await.unwrap());
    assert!(shown.contains("\"ANA\""), "{shown}");
    for internal in ["ana", "help", "fra", "rude"] {
        let quoted = format!("{internal:?}");
        assert!(staff.contains(&quoted), "{internal} is not in {staff}");
        assert!(!shown.contains(&quoted), "{internal} is in {shown}");
    }
    assert!(!shown.contains("\"mia\""), "{shown}");
}
