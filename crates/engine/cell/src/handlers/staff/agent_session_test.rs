//! Tests for agent streams on the leader of a cell.

use std::sync::Arc;
use std::time::Duration;

use acd::command::Command;
use ports::requests::shared_records::customer_records::{TOMBSTONE, Tombstone, identity_id};
use ports::{StreamRequest, StreamResponse};
use proto_api::v1::agent_session_request::Request as Action;
use proto_api::v1::agent_session_response::Response as AgentResponse;
use proto_api::v1::stream_conversation_response::Response as CustomerResponse;
use proto_api::v1::*;
use proto_internal::raft::v1::AgentActionRequest;
use records::{Key, Record, Txn};
use tokio::time::timeout;
use types::routing_config::{RoutingConfig, WrapUpMode};

use crate::handlers::test_cell::TestCell;
use crate::handlers::test_clients::*;

#[tokio::test(start_paused = true)]
async fn agent_accepts_offer_replies_and_closes() {
    let node = TestCell::start().await;
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    assert!(matches!(ana.next().await, AgentResponse::SnapshotComplete(_)));
    let id = open_conversation(&node, "o1", "li", "hello").await.conversation_id;
    let mut customer = attach(&node, &id, 0).await.expect("attached");
    let offer = until!(ana.next(), AgentResponse::Offer(offer) => offer);
    assert_eq!(offer.conversation.as_ref().expect("a summary").conversation_id, id);
    assert!(offer.expires_in_ms > 0);
    ana.accept("a1", &offer);
    let assigned = until!(ana.next(), AgentResponse::Conversation(assigned) => assigned);
    let texts: Vec<_> = assigned.items.iter().filter_map(|item| item.content.clone()).collect();
    assert!(
        texts
            .iter()
            .any(|content| matches!(content, transcript_item::Content::Message(message) if message.text == "hello"))
    );
    let owner_epoch = assigned.conversation.expect("a summary").owner_epoch;
    ana.reply("m1", &id, owner_epoch, "good day");
    let message = until!(next_response(&mut customer), CustomerResponse::Item(CustomerTranscriptItem { content: Some(customer_transcript_item::Content::Message(message)), .. })
        if message.text == "good day" => message);
    assert_eq!(message.author.expect("an author").display_name, "ANA");
    let done = until!(ana.next(), AgentResponse::Done(done) if done.request_id == "m1" => done);
    assert!(done.sequence > 0);
    ana.send_action(Action::Close(CloseConversationRequest {
        request_id: "c1".into(),
        conversation_id: id.clone(),
        owner_epoch,
        ..Default::default()
    }));
    until!(ana.next(), AgentResponse::Summary(summary) if summary.state() == ConversationState::WrapUp);
    ana.send_action(Action::FinishWrapUp(FinishWrapUpRequest {
        request_id: "f1".into(),
        conversation_id: id.clone(),
        owner_epoch,
        ..Default::default()
    }));
    let gone = until!(ana.next(), AgentResponse::Removed(gone) => gone);
    assert_eq!((gone.conversation_id, gone.reason.as_str()), (id, "closed"));
}

#[tokio::test(start_paused = true)]
async fn wrap_up_does_not_name_an_erased_customer() {
    let node = TestCell::start().await;
    let (mut ana, id, owner_epoch) = agent_with_conversation(&node, "ana").await;
    ana.send_action(close("c1", &id, owner_epoch, true));
    until!(ana.next(), AgentResponse::Summary(summary) if summary.state() == ConversationState::WrapUp);
    let key = Key::new(TOMBSTONE, &identity_id("web-cn", "li-ana"));
    let tombstone = prost::Message::encode_to_vec(&Tombstone { erased_wall_ms: u64::MAX });
    let puts = vec![Record::new(key, tombstone)];
    let txn = Txn { puts, quota_bytes: 1 << 30, ..Txn::default() };
    node.leader.commit(Command::Txn(Arc::new(txn))).await.unwrap();

    let mut reloaded = TestAgent::log_in(&node, "ana", "device-ana").await;
    let assigned = until!(reloaded.next(), AgentResponse::Conversation(assigned) => assigned);
    let shown = assigned.conversation.expect("a summary");
    assert_eq!(shown.state(), ConversationState::WrapUp);
    assert_eq!((shown.customer.as_str(), shown.customer_display_name.as_str()), ("", ""));
}

#[tokio::test(start_paused = true)]
async fn transferred_conversation_stays_in_wrap_up_without_later_messages() {
    let node = TestCell::start_with(|config| {
        for queue in config.queues.values_mut() {
            queue.wrap_up = WrapUpMode::Mandatory;
        }
    })
    .await;
    let (mut ana, id, owner_epoch) = agent_with_conversation(&node, "ana").await;
    let _bo = TestAgent::log_in(&node, "bo", "device-bo").await;
    ana.send_action(Action::Transfer(TransferConversationRequest {
        request_id: "t1".into(),
        conversation_id: id.clone(),
        owner_epoch,
        target: Some(transfer_conversation_request::Target::ToAgent("bo".into())),
        ..Default::default()
    }));
    until!(ana.next(), AgentResponse::Summary(summary) if summary.state() == ConversationState::WrapUp);
    let agent = "ana".to_owned();
    let shown = node.call(GetAgentRequest { agent }).await.expect("found");
    let listed = shown.conversations.iter();
    let listed: Vec<_> = listed.map(|one| (&one.conversation_id, one.state())).collect();
    assert_eq!(listed, [(&id, ConversationState::WrapUp)], "supervisors see it too");
    let sent = node.call(a_send(&id, "m1", "for bo")).await.expect("stored");
    let mut phone = TestAgent::log_in(&node, "ana", "phone").await;
    let assigned = until!(phone.next(), AgentResponse::Conversation(assigned) => assigned);
    let summary = assigned.conversation.expect("a summary");
    assert_eq!(summary.state(), ConversationState::WrapUp);
    assert!(assigned.items.last().expect("a transcript").sequence < sent.sequence);
    phone.send_action(Action::FinishWrapUp(FinishWrapUpRequest {
        request_id: "f1".into(),
        conversation_id: id.clone(),
        owner_epoch,
        ..Default::default()
    }));
    let gone = until!(ana.next(), AgentResponse::Removed(gone) => gone);
    assert_eq!(gone.conversation_id, id);
}

#[tokio::test(start_paused = true)]
async fn supervisor_signs_agent_out_and_the_reason_is_shown() {
    let node = TestCell::start().await;
    let _ana = TestAgent::log_in(&node, "ana", "d1").await;
    let sign_out = SignOutAgentRequest {
        agent: "ana".into(),
        request_id: "s1".into(),
        supervisor: "mia".into(),
        reason: "left the desk".into(),
    };
    node.call(sign_out).await.expect("signed out");
    let listed = node.call(ListAgentsRequest::default()).await;
    let agents = listed.expect("listed").agents;
    let ana = agents.iter().find(|one| one.agent == "ana").expect("ana");
    assert_eq!((ana.session, &*ana.status_set_reason), (0, "left the desk"));
}

#[tokio::test(start_paused = true)]
async fn stale_actions_are_refused_and_return_the_draft() {
    let node = TestCell::start().await;
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    let id = open_conversation(&node, "o1", "li", "hello").await.conversation_id;
    let offer = until!(ana.next(), AgentResponse::Offer(offer) => offer);
    ana.accept("a1", &offer);
    let assigned = until!(ana.next(), AgentResponse::Conversation(assigned) => assigned);
    let owner_epoch = assigned.conversation.expect("a summary").owner_epoch;
    ana.accept("a2", &offer);
    let (reason, refused) = ana.refused().await;
    assert_eq!(reason, ErrorReason::OfferEnded);
    assert_eq!(refused.refusal.expect("has error details").metadata["outcome"], "accepted");
    ana.reply("m1", &id, owner_epoch - 1, "too late");
    let (reason, refused) = ana.refused().await;
    assert_eq!((reason, refused.draft.as_str()), (ErrorReason::StaleOwnerEpoch, "too late"));
    ana.send_action(Action::Reply(ReplyRequest {
        session: ana.session + 1,
        request_id: "m2".into(),
        conversation_id: id,
        owner_epoch,
        text: "from another login".into(),
        ..ReplyRequest::default()
    }));
    let (reason, refused) = ana.refused().await;
    assert_eq!((reason, refused.draft.as_str()), (ErrorReason::StaleSession, "from another login"));
}

#[tokio::test(start_paused = true)]
async fn reconnect_sends_assigned_conversations_before_ready() {
    let node = TestCell::start().await;
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    let id = open_conversation(&node, "o1", "li", "hello").await.conversation_id;
    let offer = until!(ana.next(), AgentResponse::Offer(offer) => offer);
    ana.accept("a1", &offer);
    until!(ana.next(), AgentResponse::Conversation(_));
    drop(ana);
    open_conversation(&node, "o2", "wu", "me too").await;
    let mut again = TestAgent::log_in(&node, "ana", "d1").await;
    let AgentResponse::Conversation(assigned) = again.next().await else {
        panic!("expected the assigned conversation")
    };
    assert_eq!(assigned.conversation.expect("a summary").conversation_id, id);
    assert!(matches!(again.next().await, AgentResponse::Offer(_)));
    assert!(matches!(again.next().await, AgentResponse::SnapshotComplete(_)));
}

#[tokio::test(start_paused = true)]
async fn logout_ends_the_sessions_stream() {
    let node = TestCell::start().await;
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    let log_out = LogOutRequest {
        agent: "ana".into(),
        request_id: "x1".into(),
        session: ana.session,
        device_id: String::new(),
    };
    let out = node
        .call(AgentActionRequest {
            action: Some(AgentSessionRequest { request: Some(Action::LogOut(log_out)) }),
        })
        .await;
    assert!(out.is_ok(), "{out:?}");
    let refusal = loop {
        match timeout(TIMEOUT, ana.stream.down.recv()).await.expect("no timeout").expect("a reason")
        {
            StreamResponse::Failed(refusal) => break refusal,
            StreamResponse::Message(_) => {}
        }
    };
    assert_eq!(refusal.reason(), ErrorReason::StaleSession);
}

#[tokio::test(start_paused = true)]
async fn queues_agents_and_routing_decisions_can_be_read() {
    let node = TestCell::start().await;
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    let id = open_conversation(&node, "o1", "li", "hello").await.conversation_id;
    until!(ana.next(), AgentResponse::Offer(_));
    let Ok(queues) = node.call(ListQueuesRequest {}).await else {
        panic!("no queues");
    };
    assert_eq!((queues.queues[0].queue.as_str(), queues.queues[0].offered), ("help", 1));
    let Ok(agents) = node.call(ListAgentsRequest::default()).await else {
        panic!("no agents");
    };
    let names: Vec<_> =
        agents.agents.iter().map(|agent| (agent.agent.as_str(), agent.used_units)).collect();
    assert_eq!(names, [("ana", 25), ("bo", 0)]);
    let ask = GetConversationRequest { conversation_id: id };
    let Ok(shown) = node.call(ask).await else { panic!("not shown") };
    assert_eq!(
        (shown.routing_decisions[0].decision.as_str(), shown.routing_decisions[0].agent.as_str()),
        ("offered", "ana")
    );
}

/// Logs in `agent` and accepts a new conversation. Returns the agent, the conversation ID and the
/// owner epoch (the fencing token for the agent's actions).
async fn agent_with_conversation(node: &TestCell, agent: &str) -> (TestAgent, String, u64) {
    let mut test_agent = TestAgent::log_in(node, agent, &format!("device-{agent}")).await;
    let opened =
        open_conversation(node, &format!("o-{agent}"), &format!("li-{agent}"), "hello").await;
    let offer = until!(test_agent.next(), AgentResponse::Offer(offer) => offer);
    test_agent.accept("a1", &offer);
    let assigned = until!(test_agent.next(), AgentResponse::Conversation(assigned) => assigned);
    let owner_epoch = assigned.conversation.expect("a summary").owner_epoch;
    (test_agent, opened.conversation_id, owner_epoch)
}

fn close(request_id: &str, id: &str, owner_epoch: u64, wrap_up: bool) -> Action {
    Action::Close(CloseConversationRequest {
        request_id: request_id.into(),
        conversation_id: id.into(),
        owner_epoch,
        wrap_up,
        ..Default::default()
    })
}

fn wrap_up_on_request(config: &mut RoutingConfig) {
    for queue in config.queues.values_mut() {
        queue.wrap_up = WrapUpMode::OnRequest;
    }
}

#[tokio::test(start_paused = true)]
async fn optional_wrap_up_starts_only_when_requested() {
    let node = TestCell::start_with(wrap_up_on_request).await;
    let (mut ana, id, owner_epoch) = agent_with_conversation(&node, "ana").await;
    ana.send_action(close("c1", &id, owner_epoch, true));
    until!(ana.next(), AgentResponse::Summary(summary) if summary.state() == ConversationState::WrapUp);
    let node = TestCell::start_with(wrap_up_on_request).await;
    let (mut ana, id, owner_epoch) = agent_with_conversation(&node, "ana").await;
    ana.send_action(close("c1", &id, owner_epoch, false));
    let gone = until!(ana.next(), AgentResponse::Removed(gone) => gone);
    assert_eq!((gone.conversation_id, gone.reason.as_str()), (id, "closed"));
}

#[tokio::test(start_paused = true)]
async fn unary_close_can_request_wrap_up() {
    let node = TestCell::start_with(wrap_up_on_request).await;
    let (mut ana, id, owner_epoch) = agent_with_conversation(&node, "ana").await;
    let Action::Close(mut close_request) = close("c1", &id, owner_epoch, true) else {
        panic!("not a close")
    };
    (close_request.agent, close_request.session) = ("ana".into(), ana.session);
    let request = Some(Action::Close(close_request));
    let done =
        node.call(AgentActionRequest { action: Some(AgentSessionRequest { request }) }).await;
    assert!(done.is_ok(), "{done:?}");
    until!(ana.next(), AgentResponse::Summary(summary) if summary.state() == ConversationState::WrapUp);
}

/// Returns the used units and the number of conversations in the next agent summary.
async fn next_load(ana: &mut TestAgent) -> (u32, u32) {
    until!(ana.next(), AgentResponse::Agent(agent) => (agent.used_units, agent.conversations))
}

#[tokio::test(start_paused = true)]
async fn agent_summary_follows_offer_hold_and_resume() {
    let node = TestCell::start().await;
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    until!(ana.next(), AgentResponse::SnapshotComplete(_));
    let opened = open_conversation(&node, "o1", "li", "hello").await;
    let offer = until!(ana.next(), AgentResponse::Offer(offer) => offer);
    let busy = next_load(&mut ana).await;
    assert!(busy.0 > 0 && busy.1 == 1, "{busy:?}");
    ana.accept("a1", &offer);
    let assigned = until!(ana.next(), AgentResponse::Conversation(assigned) => assigned);
    let owner_epoch = assigned.conversation.expect("a summary").owner_epoch;
    ana.send_action(Action::Hold(HoldConversationRequest {
        request_id: "h1".into(),
        conversation_id: opened.conversation_id.clone(),
        owner_epoch,
        ..Default::default()
    }));
    let held = until!(ana.next(), AgentResponse::Summary(summary)
        if summary.state() == ConversationState::OnHold => summary);
    assert_eq!(next_load(&mut ana).await.0, 0);
    ana.send_action(Action::Resume(ResumeConversationRequest {
        request_id: "r1".into(),
        conversation_id: opened.conversation_id,
        owner_epoch: held.owner_epoch,
        ..Default::default()
    }));
    assert_eq!(next_load(&mut ana).await, busy);
}

/// Sets or clears the status that takes effect after the agent's current conversations, and returns
/// the next agent summary on the stream.
async fn set_next_status(
    ana: &mut TestAgent,
    status: Option<AgentStatus>,
    request_id: &str,
) -> AgentSummary {
    ana.send_action(Action::SetNextStatus(SetNextStatusRequest {
        request_id: request_id.into(),
        status,
        ..Default::default()
    }));
    until!(ana.next(), AgentResponse::Agent(agent) => agent)
}

#[tokio::test(start_paused = true)]
async fn clearing_next_status_keeps_current_status() {
    let node = TestCell::start().await;
    let (mut ana, ..) = agent_with_conversation(&node, "ana").await;
    let lunch = AgentStatus { ready: false, reason: "lunch".into() };
    let later = await_next_status(&mut ana, &lunch).await;
    assert!(later.status.expect("a status").ready);
    let back = set_next_status(&mut ana, None, "n2").await;
    assert_eq!(back.next_status, None);
    assert!(back.status.expect("a status").ready);
}

/// Sets the status that takes effect after the agent's current conversations, and waits until the
/// stream reports it as pending.
async fn await_next_status(ana: &mut TestAgent, next: &AgentStatus) -> AgentSummary {
    let mut shown = set_next_status(ana, Some(next.clone()), "n1").await;
    while shown.next_status.as_ref() != Some(next) {
        shown = until!(ana.next(), AgentResponse::Agent(agent) => agent);
    }
    shown
}

#[tokio::test(start_paused = true)]
async fn agent_is_warned_about_missing_first_response() {
    let node = TestCell::start().await;
    let (mut ana, id, _) = agent_with_conversation(&node, "ana").await;
    let warned = loop {
        // Keep the lease alive, so that only the reply is missing.
        ana.send_action(Action::Heartbeat(HeartbeatRequest::default()));
        tokio::time::advance(Duration::from_secs(1)).await;
        match ana.next_within(Duration::from_millis(100)).await {
            Some(AgentResponse::Warning(warned)) => break warned,
            Some(AgentResponse::Removed(gone)) => panic!("gone without a warning: {gone:?}"),
            _ => {}
        }
    };
    assert_eq!(
        (warned.warning(), warned.conversation_id),
        (conversation_warning::Warning::FirstReply, id)
    );
}

#[tokio::test(start_paused = true)]
async fn not_owner_and_not_allowed_are_distinct_reasons() {
    let node = TestCell::start().await;
    let (mut ana, id, owner_epoch) = agent_with_conversation(&node, "ana").await;
    let bo = TestAgent::log_in(&node, "bo", "device-bo").await;
    let hold = Action::Hold(HoldConversationRequest {
        agent: "bo".into(),
        session: bo.session,
        request_id: "h1".into(),
        conversation_id: id.clone(),
        owner_epoch,
    });
    let request = Some(hold);
    let refused =
        node.call(AgentActionRequest { action: Some(AgentSessionRequest { request }) }).await;
    let refused = refused.expect_err("the conversation is assigned to ana");
    assert_eq!(refused.reason(), ErrorReason::NotOwner);
    assert_eq!(refused.metadata["owner"], "ana");
    assert!(refused.message.contains("transfer"), "{}", refused.message);
    ana.send_action(close("c1", &id, owner_epoch, false));
    until!(ana.next(), AgentResponse::Summary(summary) if summary.state() == ConversationState::WrapUp);
    let rate = |request_id: &str| RateRequest {
        conversation_id: id.clone(),
        request_id: request_id.into(),
        score: 5,
        ..Default::default()
    };
    node.call(rate("s1")).await.expect("the first rating");
    let refused = node.call(rate("s2")).await.expect_err("a second rating is refused");
    assert_eq!(refused.reason(), ErrorReason::NotAllowed);
    assert_eq!(refused.metadata["action"], "rate twice");
}

#[tokio::test(start_paused = true)]
async fn agent_summary_is_sent_only_on_change() {
    let node = TestCell::start().await;
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    assert!(matches!(ana.next().await, AgentResponse::SnapshotComplete(_)));
    let ready = |request_id: &str, reason: &str| {
        Action::SetStatus(SetStatusRequest {
            request_id: request_id.into(),
            status: Some(AgentStatus { ready: reason.is_empty(), reason: reason.into() }),
            ..Default::default()
        })
    };
    // The first action leaves the status unchanged, so only the second is reported.
    ana.send_action(ready("i1", ""));
    ana.send_action(ready("i2", "lunch"));
    let agent = until!(ana.next(), AgentResponse::Agent(agent) => agent);
    assert_eq!(agent.status.expect("a status").reason, "lunch");
    let again = TestAgent::log_in(&node, "ana", "d2").await;
    assert_eq!(again.session, ana.session, "a second device joins the same session");
}

#[tokio::test(start_paused = true)]
async fn half_closed_agent_stream_gets_responses_then_ends_cleanly() {
    let node = TestCell::start().await;
    let (mut ana, id, owner_epoch) = agent_with_conversation(&node, "ana").await;
    ana.reply("m1", &id, owner_epoch, "last words");
    let stop = StreamRequest::Stop { server_caused: false };
    ana.stream.up.try_send(stop).expect("has capacity");
    until!(ana.next(), AgentResponse::Done(done) if done.request_id == "m1");
    until!(ana.next(), AgentResponse::Ended(ended) if ended.reason() == ErrorReason::Unspecified);
    assert!(ana.stream.down.recv().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn refused_indicator_names_the_owner() {
    let node = TestCell::start().await;
    let (_ana, id, _) = agent_with_conversation(&node, "ana").await;
    let bo = TestAgent::log_in(&node, "bo", "device-bo").await;
    let refusal = async |conversation_id: &str| {
        let request = Some(Action::Indicator(AgentServiceSendIndicatorRequest {
            agent: "bo".into(),
            session: bo.session,
            conversation_id: conversation_id.into(),
            ..Default::default()
        }));
        let action = Some(AgentSessionRequest { request });
        node.call(AgentActionRequest { action }).await.unwrap_err()
    };
    assert_eq!(refusal(&id).await.metadata["owner"], "ana");
    let unknown = refusal(&format!("{id}999")).await;
    assert_eq!(unknown.reason(), ErrorReason::ConversationNotFound);
}

#[tokio::test(start_paused = true)]
async fn abandoned_conversation_ends_with_an_abandoned_change() {
    let kind = |item: &CustomerTranscriptItem| match &item.content {
        Some(customer_transcript_item::Content::Change(change)) => Some(change.kind()),
        _ => None,
    };
    let node = TestCell::start().await;
    let id = open_conversation(&node, "o1", "li", "hello").await.conversation_id;
    let read = GetTranscriptRequest { conversation_id: id.clone(), ..Default::default() };
    let cursor = node.call(read.clone()).await.unwrap().items.len() as u64;
    let mut stream = attach(&node, &id, cursor).await.unwrap();
    let close = CloseRequest { conversation_id: id, request_id: "c1".into(), ..Default::default() };
    node.call(close).await.unwrap();
    let live = loop {
        if let CustomerResponse::Item(item) = next_response(&mut stream).await {
            break item;
        }
    };
    assert_eq!(kind(&live), Some(conversation_change::Kind::Abandoned));
    assert_eq!(node.call(read).await.unwrap().items.last(), Some(&live));
}

#[tokio::test(start_paused = true)]
async fn note_by_agent_who_is_not_signed_in_is_refused() {
    let node = TestCell::start().await;
    let (_ana, id, _) = agent_with_conversation(&node, "ana").await;
    let request = Some(Action::Note(AddNoteRequest {
        agent: "bo".into(),
        session: 7,
        request_id: "n1".into(),
        conversation_id: id,
        owner_epoch: 0,
        text: "hello".into(),
    }));
    let action = Some(AgentSessionRequest { request });
    let refused = node.call(AgentActionRequest { action }).await;
    let refused = refused.expect_err("bo has no session");
    assert_eq!(refused.reason(), ErrorReason::StaleSession);
}

#[tokio::test(start_paused = true)]
async fn logout_does_not_overtake_an_earlier_reply() {
    let node = TestCell::start().await;
    let mut ana = TestAgent::log_in(&node, "ana", "d1").await;
    let opened = open_conversation(&node, "o1", "li", "hello").await;
    let offer = until!(ana.next(), AgentResponse::Offer(offer) => offer);
    ana.accept("a1", &offer);
    let done = until!(ana.next(), AgentResponse::Done(done) => done);
    ana.reply("m1", &opened.conversation_id, done.owner_epoch, "goodbye");
    ana.send_action(Action::LogOut(LogOutRequest {
        request_id: "out".into(),
        ..Default::default()
    }));
    for id in ["m1", "out"] {
        let done = until!(ana.next(), AgentResponse::Done(done) => done);
        assert_eq!(done.request_id, id);
    }
}
