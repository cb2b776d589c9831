//! Tests for supervisor actions and explanations on the leader of a cell.

use std::time::Duration;

use proto_api::v1::agent_session_request::Request as Action;
use proto_api::v1::agent_session_response::Response as AgentResponse;
use proto_api::v1::*;

use crate::handlers::test_cell::TestCell;
use crate::handlers::test_clients::*;

/// Logs in `agent` and accepts a new conversation. Returns the agent, the conversation ID and the
/// owner epoch (the fencing token for the agent's actions).
async fn agent_with_conversation(node: &TestCell, agent: &str) -> (TestAgent, String, u64) {
    let mut test_agent = TestAgent::log_in(node, agent, &format!("device-{agent}")).await;
    let opened = open_conversation(node, "o1", "li", "hello").await;
    let offer = until!(test_agent.next(), AgentResponse::Offer(offer) => offer);
    test_agent.accept("a1", &offer);
    let assigned = until!(test_agent.next(), AgentResponse::Conversation(assigned) => assigned);
    let owner_epoch = assigned.conversation.expect("a summary").owner_epoch;
    (test_agent, opened.conversation_id, owner_epoch)
}

fn requeue(id: &str, request_id: &str) -> RequeueConversationRequest {
    RequeueConversationRequest {
        conversation_id: id.into(),
        request_id: request_id.into(),
        supervisor: "mia".into(),
        reason: "too slow".into(),
    }
}

fn pause(request_id: &str) -> PauseQueueRequest {
    PauseQueueRequest {
        queue: "help".into(),
        request_id: request_id.into(),
        supervisor: "mia".into(),
        reason: "maintenance".into(),
    }
}

fn resume(request_id: &str) -> ResumeQueueRequest {
    ResumeQueueRequest {
        queue: "help".into(),
        request_id: request_id.into(),
        supervisor: "mia".into(),
        reason: "done".into(),
    }
}

async fn explained(node: &TestCell, id: &str) -> ExplainConversationResponse {
    let query = ExplainConversationRequest { conversation_id: id.into() };
    match node.call(query).await {
        Ok(explained) => explained,
        other => panic!("not explained: {other:?}"),
    }
}

async fn explained_agent(node: &TestCell, agent: &str) -> ExplainAgentResponse {
    let query = ExplainAgentRequest { agent: agent.into() };
    match node.call(query).await {
        Ok(explained) => explained,
        other => panic!("not explained: {other:?}"),
    }
}

fn wait_kinds(explained: &ExplainConversationResponse) -> Vec<wait_cause::Kind> {
    explained.causes.iter().map(WaitCause::kind).collect()
}

fn idle_kinds(explained: &ExplainAgentResponse) -> Vec<idle_cause::Kind> {
    explained.causes.iter().map(IdleCause::kind).collect()
}

/// Returns the wait of the only conversation, as reported in four different response fields.
async fn waits_ms(node: &TestCell, id: &str) -> [u64; 4] {
    let Ok(queues) = node.call(ListQueuesRequest {}).await else {
        panic!("no queues");
    };
    let listed = ListConversationsRequest::default();
    let Ok(listed) = node.call(listed).await else {
        panic!("no conversations");
    };
    let explained = explained(node, id).await;
    [
        queues.queues[0].longest_wait_ms,
        listed.conversations[0].waited_ms,
        listed.conversations[0].age_ms,
        explained.time_in_state_ms,
    ]
}

#[tokio::test(start_paused = true)]
async fn wait_times_grow_without_new_log_entries() {
    let node = TestCell::start().await;
    let id = open_conversation(&node, "o1", "li", "hello").await.conversation_id;
    tokio::time::sleep(Duration::from_secs(45)).await;
    for waited_ms in waits_ms(&node, &id).await {
        assert!((45_000..46_000).contains(&waited_ms), "{waited_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn requeue_notifies_agent_and_returns_refused_draft() {
    let node = TestCell::start().await;
    let (mut ana, id, owner_epoch) = agent_with_conversation(&node, "ana").await;
    let done = node.call(requeue(&id, "s1")).await;
    assert!(done.is_ok(), "{done:?}");
    let gone = until!(ana.next(), AgentResponse::Removed(gone) => gone);
    assert_eq!(gone.conversation_id, id);
    assert_eq!(gone.reason, "requeued: by supervisor mia, too slow");
    ana.reply("r1", &id, owner_epoch, "one moment");
    let (reason, refused) = ana.refused().await;
    assert_eq!(reason, ErrorReason::StaleOwnerEpoch);
    assert_eq!(refused.draft, "one moment");
    let explained = explained(&node, &id).await;
    assert_eq!(wait_kinds(&explained), [wait_cause::Kind::NoAgentsAvailable]);
    assert_eq!((explained.eligible, explained.logged_in, explained.queue_depth), (2, 1, 1));
    let verdict = &explained.agents[0];
    assert_eq!(
        (verdict.ineligible_reason(), verdict.ends_in_ms > 0),
        (IneligibleReason::Declined, true)
    );
    let reported: Vec<_> = explained
        .routing_decisions
        .iter()
        .map(|one| (one.decision.as_str(), one.outcome.as_str(), one.reason.as_str()))
        .collect();
    let offered = ("offered", "accepted", "");
    assert_eq!(reported, [offered, ("requeued", "", "too slow")]);
    let by = explained.routing_decisions[1].by.as_ref().expect("an author");
    assert_eq!((by.kind(), by.name.as_str()), (author::Kind::Supervisor, "mia"));
    let kinds = explained.changes.iter().map(|item| match &item.content {
        Some(transcript_item::Content::Change(change)) => change.kind(),
        other => panic!("not a change: {other:?}"),
    });
    use conversation_change::Kind;
    assert_eq!(kinds.collect::<Vec<_>>(), [Kind::Notice, Kind::Joined, Kind::Requeued]);
}

#[tokio::test(start_paused = true)]
async fn transfer_reason_names_queue_even_if_already_offered() {
    let sales = types::ids::QueueId::new("sales").expect("valid name");
    let node = TestCell::start_with(|config| {
        let help = config.queues.values().next().expect("a queue").clone();
        config.queues.insert(sales, help);
    })
    .await;
    let (mut ana, id, _) = agent_with_conversation(&node, "ana").await;
    let _bo = TestAgent::log_in(&node, "bo", "d2").await;
    let request = SupervisorServiceTransferConversationRequest {
        conversation_id: id,
        request_id: "s1".into(),
        supervisor: "mia".into(),
        reason: "a sale".into(),
        target: Some(supervisor_service_transfer_conversation_request::Target::ToQueue(
            "sales".into(),
        )),
        wait: false,
    };
    let done = node.call(request).await;
    assert!(done.is_ok(), "{done:?}");
    let gone = until!(ana.next(), AgentResponse::Removed(gone) => gone);
    assert_eq!(gone.reason, "transferred to queue sales: by supervisor mia, a sale");
}

#[tokio::test(start_paused = true)]
async fn transfer_to_closed_queue_requires_wait_flag() {
    let node = TestCell::start_with(|config| {
        let hours = types::routing_config::HoursConfig {
            time_zone: "Asia/Shanghai".into(),
            open: vec!["daily 09:00-18:00".into()],
        };
        config.hours.insert("day".parse().expect("valid name"), hours);
        let mut sales = config.queues.values().next().expect("a queue").clone();
        sales.hours = Some("day".parse().expect("valid name"));
        config.queues.insert("sales".parse().expect("valid name"), sales);
    })
    .await;
    // It is 08:00 in Shanghai, so the queue is closed.
    let (mut ana, id, owner_epoch) = agent_with_conversation(&node, "ana").await;
    let transfer = |request_id: &str, wait| {
        use supervisor_service_transfer_conversation_request::Target;
        SupervisorServiceTransferConversationRequest {
            conversation_id: id.clone(),
            request_id: request_id.into(),
            supervisor: "mia".into(),
            reason: "a sale".into(),
            target: Some(Target::ToQueue("sales".into())),
            wait,
        }
    };
    let refused = node.call(transfer("s1", false)).await;
    let refused = refused.expect_err("the queue is closed");
    assert_eq!(refused.reason(), ErrorReason::QueueClosed);
    assert_eq!(refused.metadata["opensWallMs"], "1767229200000");
    ana.send_action(Action::Transfer(TransferConversationRequest {
        request_id: "t1".into(),
        conversation_id: id.clone(),
        owner_epoch,
        target: Some(transfer_conversation_request::Target::ToQueue("sales".into())),
        ..TransferConversationRequest::default()
    }));
    assert_eq!(ana.refused().await.0, ErrorReason::QueueClosed);
    assert!(node.call(transfer("s2", true)).await.is_ok());
    // A retry of a processed request gets the original result.
    assert!(node.call(transfer("s2", false)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn paused_queue_reports_supervisor_and_reason_everywhere() {
    let node = TestCell::start().await;
    let id = open_conversation(&node, "o1", "li", "hello").await.conversation_id;
    let unstaffed = explained(&node, &id).await;
    assert_eq!(wait_kinds(&unstaffed), [wait_cause::Kind::NoAgentsLoggedIn]);
    let done = node.call(pause("s1")).await;
    assert!(done.is_ok(), "{done:?}");
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    let paused = explained(&node, &id).await;
    assert_eq!(wait_kinds(&paused), [wait_cause::Kind::PausedBySupervisor]);
    let cause = &paused.causes[0];
    assert_eq!((cause.supervisor.as_str(), cause.reason.as_str()), ("mia", "maintenance"));
    let shown = node.call(GetQueueRequest { queue: "help".into() }).await;
    let Ok(shown) = shown else { panic!("not shown") };
    let queue = shown.queue.expect("a queue");
    let steered = queue.supervisor_override.expect("a queue override");
    assert!(queue.paused && !queue.paused_by_config && steered.paused);
    assert_eq!((steered.supervisor.as_str(), steered.reason.as_str()), ("mia", "maintenance"));
    let idle = explained_agent(&node, "ana").await;
    assert_eq!(idle_kinds(&idle), []);
    assert_eq!(
        (idle.work[0].ineligible_reason(), idle.work[0].waiting),
        (IneligibleReason::QueuePaused, 1)
    );
    let twice = node.call(pause("s2")).await.expect_err("the queue is already paused");
    assert_eq!(twice.reason(), ErrorReason::QueuePaused);
    assert_eq!(
        (twice.metadata["by"].as_str(), twice.metadata["why"].as_str()),
        ("mia", "maintenance")
    );
    assert!(node.call(resume("s3")).await.is_ok());
    until!(ana.next(), AgentResponse::Offer(_));
    let again = node.call(resume("s4")).await.expect_err("the queue is not paused");
    assert_eq!(again.reason(), ErrorReason::QueueNotPaused);
    assert_eq!(again.metadata["byRoutingConfig"], "false");
}

#[tokio::test(start_paused = true)]
async fn explain_agent_reports_status_overrides_and_declined_offers() {
    let node = TestCell::start().await;
    let off = explained_agent(&node, "bo").await;
    use idle_cause::Kind;
    assert_eq!(idle_kinds(&off), [Kind::LoggedOut, Kind::NoWaitingWork]);
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    let set = SetAgentStatusRequest {
        agent: "ana".into(),
        request_id: "s1".into(),
        supervisor: "mia".into(),
        status: Some(AgentStatus { ready: false, reason: "training".into() }),
        reason: "new product".into(),
    };
    assert!(node.call(set).await.is_ok());
    let reported = until!(ana.next(), AgentResponse::Agent(reported) => reported);
    assert_eq!(
        (reported.status_set_by.as_str(), reported.status_set_reason.as_str()),
        ("mia", "new product")
    );
    let id = open_conversation(&node, "o1", "li", "hello").await.conversation_id;
    let idle = explained_agent(&node, "ana").await;
    assert_eq!(idle_kinds(&idle), [Kind::NotReady]);
    let cause = &idle.causes[0];
    let fields =
        (cause.reason.as_str(), cause.supervisor.as_str(), cause.supervisor_reason.as_str());
    assert_eq!(fields, ("training", "mia", "new product"));
    assert_eq!(
        (idle.work[0].ineligible_reason(), &idle.work[0].conversation_id),
        (IneligibleReason::NotReady, &id)
    );
    let mut bo = TestAgent::log_in(&node, "bo", "d2").await;
    let offer = until!(bo.next(), AgentResponse::Offer(offer) => offer);
    bo.send_action(Action::Decline(DeclineOfferRequest {
        request_id: "d1".into(),
        offer_id: offer.offer_id,
        reason: "in a call".into(),
        ..Default::default()
    }));
    until!(bo.next(), AgentResponse::OfferEnded(_));
    let idle = explained_agent(&node, "ana").await;
    let excluded = idle.routing_decisions[0].decision.clone().expect("a routing decision");
    assert_eq!((excluded.agent.as_str(), excluded.decline_reason.as_str()), ("bo", "in a call"));
    assert_eq!(excluded.excluded[0].reason, "not ready");
    let idle = explained_agent(&node, "bo").await;
    assert_eq!(idle.work[0].ineligible_reason(), IneligibleReason::Declined);
    assert!(idle.work[0].ends_in_ms > 0);
    assert_eq!(idle.routing_decisions[0].conversation_id, id);
}

#[tokio::test(start_paused = true)]
async fn explain_refuses_unknown_agent_and_conversation() {
    let node = TestCell::start().await;
    let query = ExplainAgentRequest { agent: "nobody".into() };
    let refused = node.call(query).await.expect_err("unknown");
    assert_eq!(refused.reason(), ErrorReason::AgentNotFound);
    let query = ExplainConversationRequest { conversation_id: "c1-999".into() };
    let refused = node.call(query).await;
    let refused = refused.expect_err("unknown");
    assert_eq!(refused.reason(), ErrorReason::ConversationNotFound);
}
