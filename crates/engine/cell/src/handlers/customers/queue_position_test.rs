//! Tests for the queue positions and wait estimates that customers receive.

use ports::requests::StatsDetail;
use proto_api::v1::agent_session_request::Request as Action;
use proto_api::v1::agent_session_response::Response as AgentResponse;
use proto_api::v1::stream_conversation_response::Response as CustomerResponse;
use proto_api::v1::*;

use super::queue_position::PositionUpdate;
use crate::handlers::test_cell::TestCell;
use crate::handlers::test_clients::*;

/// Starts a cell in which each agent has capacity for one conversation.
async fn node() -> TestCell {
    TestCell::start_with(|config| {
        for agent in config.agents.values_mut() {
            agent.capacity = 25;
        }
    })
    .await
}

/// Returns the next queue position and wait estimate on a customer stream.
async fn next_position(stream: &mut TestStream) -> (u32, Option<WaitEstimate>) {
    let summary = until!(next_response(stream), CustomerResponse::Summary(summary) => summary);
    (summary.position, summary.wait_estimate)
}

/// Accepts the agent's next offer and returns the conversation.
async fn accept_next(ana: &mut TestAgent, request_id: &str) -> ConversationSummary {
    let offer = until!(ana.next(), AgentResponse::Offer(offer) => offer);
    ana.accept(request_id, &offer);
    let held = until!(ana.next(), AgentResponse::Conversation(held) => held);
    held.conversation.expect("a summary")
}

/// Closes a conversation and finishes its wrap-up.
fn end(agent: &TestAgent, work: &ConversationSummary) {
    let (conversation_id, owner_epoch) = (work.conversation_id.clone(), work.owner_epoch);
    agent.send_action(Action::Close(CloseConversationRequest {
        request_id: "c1".into(),
        conversation_id: conversation_id.clone(),
        owner_epoch,
        ..Default::default()
    }));
    agent.send_action(Action::FinishWrapUp(FinishWrapUpRequest {
        request_id: "f1".into(),
        conversation_id,
        owner_epoch,
        ..Default::default()
    }));
}

#[tokio::test(start_paused = true)]
async fn customer_receives_position_and_wait_as_queue_advances() {
    let node = node().await;
    open_conversation(&node, "o1", "li", "hello").await;
    let wei = open_conversation(&node, "o2", "wei", "hello").await.conversation_id;
    let bob = open_conversation(&node, "o3", "bob", "hello").await.conversation_id;
    let mut wei = attach(&node, &wei, 0).await.expect("attached");
    let mut bob = attach(&node, &bob, 0).await.expect("attached");
    let CustomerResponse::Welcome(welcome) = next_response(&mut wei).await else {
        panic!("not a welcome")
    };
    let summary = welcome.conversation.expect("a summary");
    assert_eq!(summary.position, 2);
    assert_eq!(summary.wait_estimate, None, "no agent serves the queue");

    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    let first = accept_next(&mut ana, "a1").await;
    let (position, wait) = next_position(&mut wei).await;
    let wait = wait.expect("an agent serves the queue");
    assert_eq!(position, 1);
    assert!(wait.p50_ms < wait.p80_ms, "{wait:?}");
    let (position, behind) = next_position(&mut bob).await;
    let behind = behind.expect("an agent serves the queue");
    assert_eq!(position, 2);
    assert!(behind.p50_ms > wait.p50_ms, "{behind:?} behind {wait:?}");

    end(&ana, &first);
    accept_next(&mut ana, "a2").await;
    let (position, nearer) = next_position(&mut bob).await;
    assert_eq!(position, 1);
    let nearer = nearer.expect("an agent serves the queue");
    assert!(nearer.p80_ms < behind.p80_ms, "{nearer:?} after {behind:?}");

    until!(next_response(&mut wei), CustomerResponse::Summary(summary) if summary.state() == ConversationState::Active);
    let quotes = node.leader.local_stats("main").ewt_accuracy();
    assert_eq!((quotes.within_p80.get(), quotes.beyond_p80.get()), (1, 0));
}

fn range(p50_ms: u64, p80_ms: u64) -> WaitEstimate {
    WaitEstimate { p50_ms, p80_ms }
}

#[test]
fn position_update_requires_ten_percent_change() {
    let update = |position, wait| PositionUpdate { position, wait };
    let far = update(200, Some(range(100_000, 200_000)));
    assert!(!far.is_stale(update(181, Some(range(90_000, 181_000)))));
    assert!(far.is_stale(update(180, far.wait)));
    assert!(far.is_stale(update(200, Some(range(90_000, 180_000)))));
    assert!(far.is_stale(update(200, None)), "the estimate is no longer available");
    assert!(update(3, None).is_stale(update(2, None)));
    assert!(!update(3, None).is_stale(update(3, None)));
}

#[tokio::test(start_paused = true)]
async fn estimate_rises_when_an_agent_leaves_and_supervisor_sees_the_same() {
    let node = node().await;
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    let mut bo = TestAgent::log_in(&node, "bo", "d2").await;
    open_conversation(&node, "o1", "li", "hello").await;
    accept_next(&mut ana, "a1").await;
    open_conversation(&node, "o2", "lu", "hello").await;
    let work = accept_next(&mut bo, "b1").await;
    let wei = open_conversation(&node, "o3", "wei", "hello").await.conversation_id;
    let first = welcome_estimate(&node, &wei).await.expect("two agents serve the queue");

    // One of the two agents goes to lunch, which doubles the expected wait.
    bo.send_action(Action::SetNextStatus(SetNextStatusRequest {
        request_id: "n1".into(),
        status: Some(AgentStatus { ready: false, reason: "lunch".into() }),
        ..Default::default()
    }));
    end(&bo, &work);
    until!(bo.next(), AgentResponse::Removed(_));
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    let second = welcome_estimate(&node, &wei).await.expect("one agent serves the queue");
    assert!(second.p80_ms > first.p80_ms * 3 / 2, "{second:?} after {first:?}");
    let ask = GetConversationRequest { conversation_id: wei.clone() };
    let Ok(shown) = node.call(ask).await else { panic!("not shown") };
    assert_eq!(shown.conversation.unwrap().wait_estimate, Some(second));
    let next = open_conversation(&node, "o4", "bob", "hello").await.conversation_id;
    let next = welcome_estimate(&node, &next).await.expect("one agent serves the queue");
    assert!(next.p50_ms > first.p50_ms * 3, "{next:?} behind {first:?}");
}

#[tokio::test(start_paused = true)]
async fn site_and_cell_report_the_longest_queue_wait() {
    let node = node().await;
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    open_conversation(&node, "o1", "li", "hello").await;
    accept_next(&mut ana, "a1").await;
    open_conversation(&node, "o2", "wei", "hello").await;
    // A queue scan is cached for one second.
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;

    let stats = node.leader.local_stats("main").cell_stats(StatsDetail::Totals);
    let estimate = stats.queues[0].estimated_wait;
    assert!(estimate.is_some_and(|wait| wait.p80_ms > 0), "{estimate:?}");
    let figures = [&stats.sites[0].kpis, &stats.cells[0].kpis];
    let estimated_wait = figures.map(|figures| figures.as_ref()?.estimated_wait);
    assert_eq!(estimated_wait, [estimate; 2]);
}

/// Opens a customer stream and returns the wait estimate from its welcome message.
async fn welcome_estimate(node: &TestCell, id: &str) -> Option<WaitEstimate> {
    let mut stream = attach(node, id, 0).await.expect("attached");
    let CustomerResponse::Welcome(welcome) = next_response(&mut stream).await else {
        panic!("not a welcome")
    };
    welcome.conversation.expect("a summary").wait_estimate
}

/// Opens a chat on an account, and returns the position and the estimate that staff see for it.
async fn open_on(node: &TestCell, account: &str, customer: &str) -> (u32, Option<WaitEstimate>) {
    let open = OpenRequest {
        request_id: format!("open-{customer}"),
        account: account.into(),
        customer: customer.into(),
        text: "hello".into(),
        ..OpenRequest::default()
    };
    let conversation_id = node.call(open).await.unwrap().conversation_id;
    tokio::time::sleep(std::time::Duration::from_millis(1_100)).await;
    let shown = node.call(GetConversationRequest { conversation_id }).await.unwrap();
    let summary = shown.conversation.unwrap();
    (summary.position, summary.wait_estimate)
}

#[tokio::test(start_paused = true)]
async fn older_chats_of_a_shared_agents_other_queue_are_ahead() {
    let node = TestCell::start_with(|config| {
        config.agents.values_mut().for_each(|agent| agent.capacity = 25);
        let help = config.queues.values().next().unwrap().clone();
        config.queues.insert("sales".parse().unwrap(), help);
        let mut account = config.channel_accounts.values().next().unwrap().clone();
        account.queue = "sales".parse().unwrap();
        config.channel_accounts.insert("shop".parse().unwrap(), account);
    })
    .await;
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    open_conversation(&node, "o1", "li", "hello").await;
    accept_next(&mut ana, "a1").await;
    for n in 0..10 {
        open_on(&node, "web-cn", &format!("older-{n}")).await;
    }

    let (position, wait) = open_on(&node, "shop", "new").await;

    assert_eq!(position, 11);
    assert!(wait.unwrap().p50_ms > 2_900_000, "{wait:?}");
}

#[tokio::test(start_paused = true)]
async fn chat_that_no_agent_may_serve_gets_no_estimate() {
    let node = TestCell::start_with(|config| {
        config.agents.values_mut().for_each(|agent| agent.site = "iad".parse().unwrap());
        let account = config.channel_accounts.values_mut().next().unwrap();
        let sites = [account.site.clone()].into();
        account.residency = types::routing_config::Residency::restricted_to(sites);
    })
    .await;
    let _ana = TestAgent::log_in(&node, "ana", "d1").await;

    assert_eq!(open_on(&node, "web-cn", "li").await, (1, None));
    let stats = node.leader.local_stats("main").cell_stats(StatsDetail::Totals);
    assert_eq!(stats.queues[0].unserved().waiting, 1);
    assert_eq!(stats.queues[0].parts[0].estimated_wait, None);
}

#[tokio::test(start_paused = true)]
async fn chat_is_unserved_until_an_agent_who_takes_chats_is_ready() {
    let node = TestCell::start_with(|config| {
        let ana = config.agents.values_mut().next().unwrap();
        ana.count_max.insert("web".parse().unwrap(), 0);
    })
    .await;
    let queue = || node.leader.local_stats("main").cell_stats(StatsDetail::Totals).queues.remove(0);
    let _ana = TestAgent::log_in(&node, "ana", "d1").await;

    assert_eq!(open_on(&node, "web-cn", "li").await, (1, None));
    assert_eq!((queue().unserved().waiting, queue().parts[0].has_ready_agent), (1, false));

    let _bo = TestAgent::log_in(&node, "bo", "d2").await;
    assert!(queue().parts[0].has_ready_agent);
}
