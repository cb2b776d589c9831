//! Tests for the queue positions and wait estimates that customers receive.

use domain::ids::CellTime;
use pb::api::v1::attach_response::Response as Told;
use pb::api::v1::work_request::Request as Act;
use pb::api::v1::work_response::Response as Worked;
use pb::api::v1::*;
use pb::raft::v1::forward_answer::Response as Answer;
use pb::raft::v1::forward_call::Request as Call;

use super::clients::*;
use super::lines::{Quote, Said};
use super::one_node::Node;
use crate::edge::FloorDetail;

/// Starts a cell in which each agent has capacity for one conversation.
async fn node() -> Node {
    Node::start_with(|plan| {
        for agent in plan.agents.values_mut() {
            agent.capacity = 25;
        }
    })
    .await
}

/// Returns the next queue position and wait estimate on a customer stream.
async fn heard(stream: &mut Joined) -> (u32, Option<WaitEstimate>) {
    let summary = until!(told(stream), Told::Summary(summary) => summary);
    (summary.position, summary.wait_estimate)
}

/// Accepts the agent's next offer and returns the conversation.
async fn takes(ana: &mut Seat, request_id: &str) -> ConversationSummary {
    let offer = until!(ana.next(), Worked::Offer(offer) => offer);
    ana.accept(request_id, &offer);
    let held = until!(ana.next(), Worked::Conversation(held) => held);
    held.conversation.expect("a summary")
}

/// Closes a conversation and finishes its wrap-up.
fn end(agent: &Seat, work: &ConversationSummary) {
    let (conversation_id, owner_epoch) = (work.conversation_id.clone(), work.owner_epoch);
    agent.act(Act::Close(CloseConversationRequest {
        request_id: "c1".into(),
        conversation_id: conversation_id.clone(),
        owner_epoch,
        ..Default::default()
    }));
    agent.act(Act::FinishWrapUp(FinishWrapUpRequest {
        request_id: "f1".into(),
        conversation_id,
        owner_epoch,
        ..Default::default()
    }));
}

#[tokio::test(start_paused = true)]
async fn customer_receives_position_and_wait_as_queue_advances() {
    let node = node().await;
    opened(&node, "o1", "li", "hello").await;
    let wei = opened(&node, "o2", "wei", "hello").await.conversation_id;
    let bob = opened(&node, "o3", "bob", "hello").await.conversation_id;
    let mut wei = attach(&node, &wei, 0).await.expect("attached");
    let mut bob = attach(&node, &bob, 0).await.expect("attached");
    let Told::Welcome(welcome) = told(&mut wei).await else {
        panic!("not a welcome")
    };
    let summary = welcome.conversation.expect("a summary");
    assert_eq!(summary.position, 2);
    assert_eq!(summary.wait_estimate, None, "no agent serves the queue");

    let mut ana = Seat::take(&node, "ana", "d1").await;
    let first = takes(&mut ana, "a1").await;
    let (place, wait) = heard(&mut wei).await;
    let wait = wait.expect("an agent serves the queue");
    assert_eq!(place, 1);
    assert!(wait.p50_ms < wait.p80_ms, "{wait:?}");
    let (place, behind) = heard(&mut bob).await;
    let behind = behind.expect("an agent serves the queue");
    assert_eq!(place, 2);
    assert!(behind.p50_ms > wait.p50_ms, "{behind:?} behind {wait:?}");

    end(&ana, &first);
    takes(&mut ana, "a2").await;
    let (place, nearer) = heard(&mut bob).await;
    assert_eq!(place, 1);
    let nearer = nearer.expect("an agent serves the queue");
    assert!(nearer.p80_ms < behind.p80_ms, "{nearer:?} after {behind:?}");

    until!(told(&mut wei), Told::Summary(summary) if summary.state() == ConversationState::Active);
    let quotes = node.owner.floor("main").quotes();
    assert_eq!((quotes.kept.get(), quotes.missed.get()), (1, 0));
}

fn range(p50_ms: u64, p80_ms: u64) -> WaitEstimate {
    WaitEstimate { p50_ms, p80_ms }
}

#[test]
fn estimate_increases_only_after_it_has_elapsed() {
    let quote = Quote::new(CellTime(1_000), range(300, 500));
    let slower = range(900, 1_500);
    assert_eq!(quote.next(CellTime(1_500), slower), range(300, 500));
    assert_eq!(quote.next(CellTime(1_501), slower), slower);
    assert_eq!(
        quote.next(CellTime(1_100), range(200, 600)),
        range(200, 500)
    );
}

#[test]
fn position_update_requires_ten_percent_change() {
    let said = |place, wait| Said { place, wait };
    let far = said(200, Some(range(100_000, 200_000)));
    assert!(!far.is_stale(said(181, Some(range(90_000, 181_000)))));
    assert!(far.is_stale(said(180, far.wait)));
    assert!(far.is_stale(said(200, Some(range(90_000, 180_000)))));
    assert!(far.is_stale(said(200, None)), "the estimate is no longer available");
    assert!(said(3, None).is_stale(said(2, None)));
    assert!(!said(3, None).is_stale(said(3, None)));
}

#[tokio::test(start_paused = true)]
async fn reconnect_does_not_raise_estimate_and_supervisor_sees_the_same() {
    let node = node().await;
    let mut ana = Seat::take(&node, "ana", "d1").await;
    let mut bo = Seat::take(&node, "bo", "d2").await;
    opened(&node, "o1", "li", "hello").await;
    takes(&mut ana, "a1").await;
    opened(&node, "o2", "lu", "hello").await;
    let work = takes(&mut bo, "b1").await;
    let wei = opened(&node, "o3", "wei", "hello").await.conversation_id;
    let first = welcomed(&node, &wei).await.expect("two agents serve the queue");

    // One of the two agents goes to lunch, which doubles the expected wait.
    bo.act(Act::SetNextStatus(SetNextStatusRequest {
        request_id: "n1".into(),
        intent: Some(Intent {
            ready: false,
            reason: "lunch".into(),
        }),
        ..Default::default()
    }));
    end(&bo, &work);
    until!(bo.next(), Worked::Gone(_));
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    assert_eq!(welcomed(&node, &wei).await, Some(first));
    let ask = GetConversationRequest {
        conversation_id: wei.clone(),
    };
    let Ok(Answer::GetConversation(shown)) = node.ask(Call::GetConversation(ask)).await else {
        panic!("not shown")
    };
    assert_eq!(shown.conversation.unwrap().wait_estimate, Some(first));
    let next = opened(&node, "o4", "bob", "hello").await.conversation_id;
    let next = welcomed(&node, &next).await.expect("one agent serves the queue");
    assert!(next.p50_ms > first.p50_ms * 3, "{next:?} behind {first:?}");
}

#[tokio::test(start_paused = true)]
async fn site_and_cell_report_the_longest_queue_wait() {
    let node = node().await;
    let mut ana = Seat::take(&node, "ana", "d1").await;
    opened(&node, "o1", "li", "hello").await;
    takes(&mut ana, "a1").await;
    opened(&node, "o2", "wei", "hello").await;
    // A queue scan is cached for one second.
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;

    let floor = node.owner.floor("main").counted(FloorDetail::Sums);
    let of_line = floor.queues[0].next_wait;
    assert!(of_line.is_some_and(|wait| wait.p80_ms > 0), "{of_line:?}");
    let figures = [&floor.sites[0].figures, &floor.cells[0].figures];
    let told = figures.map(|figures| figures.as_ref()?.next_wait);
    assert_eq!(told, [of_line; 2]);
}

/// Opens a customer stream and returns the wait estimate from its welcome message.
async fn welcomed(node: &Node, id: &str) -> Option<WaitEstimate> {
    let mut stream = attach(node, id, 0).await.expect("attached");
    let Told::Welcome(welcome) = told(&mut stream).await else {
        panic!("not a welcome")
    };
    welcome.conversation.expect("a summary").wait_estimate
}
