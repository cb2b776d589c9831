//! Tests of the budgets for the conversations of anonymous visitors.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use ports::LeaderClient as _;
use ports::requests::shared_records::bot_records::BOT_ACCOUNT;
use proto_api::rpc::{Rpc, decode_response};
use proto_api::v1::{
    CloseRequest, ErrorReason, OpenRequest, OpenResponse, Principal, RateRequest, Refusal, Role,
};
use proto_internal::raft::v1::bot_action_request::Action;
use proto_internal::raft::v1::{BotActionRequest, ForwardCall};
use records::{Key, Record, Records, Time, Txn};

use crate::handlers::test_cell::{CELL, TestCell};
use crate::handlers::{AnonymousLimits, convert};

const DEFAULTS: AnonymousLimits =
    AnonymousLimits { conversations_per_day: 500, open_conversations: 250, total_factor: 100 };

async fn start(limits: AnonymousLimits, waiting_max: u32) -> TestCell {
    let mut node = TestCell::start_with(|config| {
        for queue in config.queues.values_mut() {
            queue.waiting_max = waiting_max;
        }
    })
    .await;
    node.leader = node.leader.clone().with_anonymous_limits(limits);
    node
}

/// A customer at an address.
struct Customer<'a> {
    node: &'a TestCell,
    address: &'a str,
    principal: Principal,
}

fn visitor<'a>(node: &'a TestCell, address: &'a str, number: usize) -> Customer<'a> {
    let principal = Principal {
        role: Role::Customer.into(),
        account: "web-cn".into(),
        name: format!("visitor-{address}-{number}"),
        ..Principal::default()
    };
    Customer { node, address, principal }
}

impl Customer<'_> {
    async fn call<R: Rpc>(&self, request: R) -> Result<R::Response, Refusal> {
        let call = ForwardCall {
            principal: Some(Box::new(self.principal.clone())),
            client_address: self.address.to_owned(),
            group: CELL.0,
            site: "fra".into(),
            ..ForwardCall::new(&request)
        };
        decode_response(self.node.leader.call(call).await)
    }

    async fn open(&self, asynchronous: bool) -> Result<OpenResponse, Refusal> {
        let request = OpenRequest {
            request_id: format!("open-{asynchronous}"),
            text: "hello".into(),
            asynchronous,
            ..OpenRequest::default()
        };
        self.call(request).await
    }

    async fn open_and_close(&self) -> Result<String, Refusal> {
        let conversation_id = self.open(false).await?.conversation_id;
        let close = CloseRequest {
            conversation_id: conversation_id.clone(),
            request_id: "close".into(),
            ..CloseRequest::default()
        };
        self.call(close).await?;
        Ok(conversation_id)
    }
}

/// Lets `count` visitors at one address open a conversation at once, and returns how many succeed.
async fn flood(node: &TestCell, address: &str, count: usize, asynchronous: bool) -> usize {
    let visitors = Vec::from_iter((0..count).map(|number| visitor(node, address, number)));
    let results = join_all(visitors.iter().map(|visitor| visitor.open(asynchronous))).await;
    results.iter().filter(|result| result.is_ok()).count()
}

#[tokio::test(start_paused = true)]
async fn floods_leave_room_in_a_queue_for_other_addresses_and_for_verified_customers() {
    let node = start(DEFAULTS, 10).await;
    assert_eq!(flood(&node, "2001:db8::1", 20, false).await, 5);
    assert_eq!(flood(&node, "2001:db8::2", 20, false).await, 0, "the prefix is the same");
    assert_eq!(flood(&node, "192.0.2.1", 20, false).await, 3);
    let late = visitor(&node, "192.0.2.2", 0);
    assert_eq!(late.open(false).await.unwrap_err().reason(), ErrorReason::QueueFull);
    late.open(true).await.unwrap();
    let mut verified = visitor(&node, "2001:db8::1", 99);
    verified.principal.verified = true;
    verified.open(false).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn bot_hand_offs_from_many_addresses_leave_room_for_verified_customers() {
    let mut node = start(DEFAULTS, 10).await;
    let bot = Record::new(Key::new(BOT_ACCOUNT, "web-cn"), Vec::new());
    let mut control = Records::default();
    control.write(&Txn { puts: vec![bot], ..Txn::default() }, Time::default(), None);
    node.leader = node.leader.clone().with_control_records(Arc::new(move || control.clone()));

    let mut with_bot = Vec::new();
    for host in 1..=12 {
        let address = format!("192.0.2.{host}");
        let customer = visitor(&node, &address, 0);
        match customer.open(false).await {
            Ok(opened) => with_bot.push(opened.conversation_id),
            Err(refused) => {
                assert_eq!(refused.reason(), ErrorReason::QueueFull);
                customer.open(true).await.unwrap();
            }
        }
    }
    assert_eq!(with_bot.len(), 8);
    for conversation_id in with_bot {
        let request = BotActionRequest {
            conversation_id,
            request_id: "hand-off".into(),
            owner_epoch: 1,
            action: Some(Action::HandOff(true)),
            read_sequence: 0,
        };
        node.leader.handle.execute(convert::bot_action(&request).unwrap()).await.unwrap();
    }
    let mut verified = visitor(&node, "192.0.2.99", 0);
    verified.principal.verified = true;
    verified.open(false).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn office_of_200_is_served_but_left_messages_are_limited() {
    let node = start(DEFAULTS, 1_000).await;
    for number in 100..300 {
        visitor(&node, "192.0.2.1", number).open(false).await.unwrap();
    }
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(flood(&node, "192.0.2.1", 60, true).await, 50);
    let refused = visitor(&node, "192.0.2.1", 99).open(true).await.unwrap_err();
    assert_eq!(refused.metadata["budget"], "open conversations");
    let mut verified = visitor(&node, "192.0.2.1", 98);
    verified.principal.verified = true;
    verified.open(true).await.unwrap();
    assert!(visitor(&node, "192.0.2.1", 100).open(true).await.unwrap().existing);
    assert_eq!(flood(&node, "192.0.2.2", 1, true).await, 1);
}

#[tokio::test(start_paused = true)]
async fn closing_frees_a_place_but_not_the_budget_for_new_conversations() {
    let limits = AnonymousLimits { conversations_per_day: 3, open_conversations: 1, ..DEFAULTS };
    let node = start(limits, 10).await;
    for number in 0..3 {
        visitor(&node, "192.0.2.1", number).open_and_close().await.unwrap();
    }
    let refused = visitor(&node, "192.0.2.1", 3).open(false).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::RateLimited);
    assert_eq!(refused.metadata["budget"], "new conversations");
}

#[tokio::test(start_paused = true)]
async fn customer_cannot_rate_a_conversation_that_no_one_served() {
    let node = start(DEFAULTS, 10).await;
    let eve = visitor(&node, "192.0.2.1", 0);
    let rate = RateRequest {
        conversation_id: eve.open_and_close().await.unwrap(),
        request_id: "rate".into(),
        score: 1,
        ..RateRequest::default()
    };
    assert_eq!(eve.call(rate).await.unwrap_err().reason(), ErrorReason::NotAllowed);
}

#[tokio::test(start_paused = true)]
async fn open_that_a_close_overtakes_does_not_skip_the_budget() {
    let node = start(AnonymousLimits { conversations_per_day: 1, ..DEFAULTS }, 10).await;
    let eve = visitor(&node, "192.0.2.1", 0);
    let close = CloseRequest {
        conversation_id: eve.open(false).await.unwrap().conversation_id,
        request_id: "close".into(),
        ..CloseRequest::default()
    };
    let (closed, opened) = futures::join!(eve.call(close), eve.open(true));
    closed.unwrap();
    match opened {
        Ok(opened) => assert!(opened.existing),
        Err(refused) => assert_eq!(refused.reason(), ErrorReason::RateLimited),
    }
}
