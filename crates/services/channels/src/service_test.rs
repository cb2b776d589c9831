//! Tests for settings, inbound messages and the outbox.

use std::time::Duration;

use channel_adapter::{
    DeliveryReport, DeliveryStatus, Event, FileContent, InboundFile, InboundMessage, ProviderError,
    Rejected,
};
use proto_api::v1::{ConversationState, ErrorReason, OpenRequest, Principal, Role};
use requests::errors::{RefusalExt as _, quorum_lost, refusal};
use service_kit::{CONTROL_GROUP, DataSubject, HOUR_MS, OutboundPause, Transaction};

use crate::fixture_test::{CHAT, Fixture, MAIL, WEB, wait, written};
use crate::model::identity;
use crate::v1::*;

async fn rejected(node: &Fixture) -> ListRejectedMessagesResponse {
    node.call(ListRejectedMessagesRequest::default()).await.unwrap()
}

async fn states(node: &Fixture, id: &str) -> Vec<(u64, DeliveryState)> {
    let statuses = node.delivery(id).await.statuses;
    statuses.iter().map(|status| (status.sequence, status.state())).collect()
}

#[tokio::test(start_paused = true)]
async fn secrets_are_kept_but_never_returned_and_bad_settings_change_nothing() {
    let node = Fixture::start().await;
    let get = || node.call(GetChannelRequest { account: CHAT.into() });
    let read = get().await.unwrap();
    assert!(!format!("{read:?}").contains("hunter2"));
    assert_eq!(read.webhook_urls[1], "https://iad.example.com/channels/app-cn");
    let stale = node.call(node.setting(CHAT, &[])).await.unwrap_err();
    assert_eq!(stale.reason(), ErrorReason::Conflict);
    for fallback in [CHAT, "unknown"] {
        let request =
            SetChannelRequest { revision: read.revision, ..node.setting(CHAT, &[fallback]) };
        assert_eq!(node.call(request).await.unwrap_err().reason(), ErrorReason::FieldInvalid);
    }
    let unchanged = SetChannelRequest {
        settings: read.settings,
        revision: read.revision,
        ..node.setting(CHAT, &[])
    };
    node.call(unchanged).await.unwrap();
    assert_eq!(get().await.unwrap().secret_options_set, ["token"]);

    let test =
        TestChannelRequest { request_id: node.id(), account: CHAT.into(), address: "ann".into() };
    let tested = node.call(test).await.unwrap();
    assert!(tested.sent && tested.probes.len() == 2);
    node.call(DeleteChannelRequest { request_id: node.id(), account: CHAT.into() }).await.unwrap();
    assert_eq!(node.context.vault.get("channel/app-cn"), Ok(None));
    assert_eq!(node.post(CHAT, "signed", vec![]).await, 404);
}

#[tokio::test(start_paused = true)]
async fn webhook_is_acknowledged_only_after_commit_and_redelivery_is_ignored() {
    let node = Fixture::start().await;
    let hello = || vec![Event::Message(written("ann", "hello"))];
    assert_eq!(node.post(CHAT, "forged", hello()).await, 401);
    node.world.group(1).set_quorum(false);
    assert_eq!(node.post(CHAT, "signed", hello()).await, 503);
    node.world.group(1).set_quorum(true);
    assert_eq!(node.post(CHAT, "signed", hello()).await, 200);
    node.world.close("c1-1");
    assert_eq!(node.post(CHAT, "signed", hello()).await, 200);
    assert_eq!(node.world.conversations.lock().len(), 1);
    assert_eq!(node.world.messages("c1-1").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn provider_must_retry_its_webhook_until_a_restored_cluster_is_resumed() {
    let node = Fixture::start().await;
    let hello = || vec![Event::Message(written("ann", "hello"))];
    let mut pause = Transaction::default();
    let mut resume = Transaction::default();
    pause.put(&OutboundPause::default());
    resume.delete::<OutboundPause>(OutboundPause::ID);
    for (writes, status, conversations) in [(pause, 503, 0), (resume, 200, 1)] {
        let store = &node.context.store;
        store.commit(CONTROL_GROUP, writes).await.unwrap();
        assert_eq!(node.post(CHAT, "signed", hello()).await, status);
        assert_eq!(node.world.conversations.lock().len(), conversations);
    }
}

#[tokio::test(start_paused = true)]
async fn senders_of_one_batch_are_stored_concurrently_and_each_in_order() {
    let node = Fixture::start().await;
    let messages_of = |sender| {
        let file = InboundFile {
            name: "slow.png".to_owned(),
            content: FileContent::Remote(String::new()),
        };
        let slow = InboundMessage { files: vec![file], ..written(sender, "first") };
        [slow, written(sender, "second")].map(Event::Message)
    };
    let events = ["ann", "bob", "eve"].into_iter().flat_map(messages_of);
    let started = tokio::time::Instant::now();
    assert_eq!(node.post(CHAT, "signed", events.collect()).await, 200);
    assert!(started.elapsed() < Duration::from_secs(2));
    for id in ["c1-1", "c1-2", "c1-3"] {
        let expected = [("first".to_owned(), 1), ("second".to_owned(), 0)];
        assert_eq!(node.world.messages(id), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn large_message_is_split_and_a_refused_file_becomes_a_line() {
    let node = Fixture::start().await;
    let file = |name: String| InboundFile { name, content: FileContent::Remote(String::new()) };
    let names = (0..11).map(|number| format!("{number}.png")).chain(["a.exe".to_owned()]);
    let message = InboundMessage {
        files: names.map(file).collect(),
        quoted: "one\ntwo".to_owned(),
        ..written("ann", &"x".repeat(64 * 1024 + 1))
    };
    node.deliver(CHAT, Event::Message(message)).await;
    let rest = "x\n[The file a.exe was not accepted: the type is not allowed]\n> one\n> two";
    assert_eq!(node.world.messages("c1-1"), [("x".repeat(64 * 1024), 10), (rest.to_owned(), 1)]);
}

#[tokio::test(start_paused = true)]
async fn unacceptable_mail_is_kept_within_a_bound_and_blocks_nothing() {
    let node = Fixture::start().await;
    let junk = |index: usize| {
        Event::Rejected(Rejected { raw: index.to_string().into(), ..Rejected::default() })
    };
    node.world.provider(MAIL, |provider| {
        provider.inbox.extend((0..crate::rejected::ENTRIES_MAX).map(junk))
    });
    wait(1).await;
    node.write(MAIL, "bad\u{1}sender", "lost?").await;
    node.write(MAIL, "ann@example.com", "hello").await;
    assert_eq!(node.world.messages("c2-1").len(), 1);
    let first = rejected(&node).await;
    let id = first.messages[0].id.clone();
    assert_eq!(node.call(GetRejectedMessageRequest { id }).await.unwrap().raw, "lost?");
    let next =
        ListRejectedMessagesRequest { account: MAIL.into(), page_token: first.next_page_token };
    let second = node.call(next).await.unwrap();
    assert_eq!((second.messages.len(), &*second.next_page_token), (100, ""));
    let forged = ListRejectedMessagesRequest { account: MAIL.into(), page_token: "zzz".into() };
    assert!(node.call(forged).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn automatic_mail_opens_nothing_and_notices_are_limited_per_day() {
    let node = Fixture::start().await;
    let away = |text| {
        Event::Message(InboundMessage { is_automatic: true, ..written("ann@example.com", text) })
    };
    node.deliver(MAIL, away("away 1")).await;
    assert!(node.world.conversations.lock().is_empty());
    assert_eq!(rejected(&node).await.messages.len(), 1);
    node.write(MAIL, "ann@example.com", "hello").await;
    node.deliver(MAIL, away("away 2")).await;
    assert_eq!(node.world.messages("c2-1").len(), 2);
    (0..7).for_each(|_| node.world.notice("c2-1", "notice"));
    wait(1).await;
    assert_eq!(node.sent(MAIL).len(), 5);
}

#[tokio::test(start_paused = true)]
async fn replies_keep_their_order_through_errors_and_stop_at_the_quota() {
    let node = Fixture::start().await;
    node.write(CHAT, "ann", "hello").await;
    let errors = [
        ProviderError::Unavailable("500".into()),
        ProviderError::RetryAfter(Duration::from_secs(1)),
    ];
    node.world.provider(CHAT, |provider| provider.errors.extend(errors));
    node.world.notice("c1-1", "welcome");
    node.world.notice("c1-1", "still waiting");
    for text in ["a reply that needs two messages", "3", "4", "5"] {
        node.world.reply("c1-1", text);
    }
    wait(4).await;
    assert_eq!(node.sent(CHAT), ["welcome", "a reply that needs ", "two messages", "3", "4"]);
    assert_eq!(
        states(&node, "c1-1").await,
        [(3, DeliveryState::Skipped), (7, DeliveryState::Failed)]
    );
    assert_eq!(node.events(1), ["message.failed"]);
    assert_eq!(node.delivery("c1-1").await.replies_left, Some(0));
    node.write(CHAT, "ann", "more").await;
    assert_eq!(node.delivery("c1-1").await.replies_left, Some(5));
}

#[tokio::test(start_paused = true)]
async fn outside_the_window_only_a_template_is_sent() {
    let node = Fixture::start().await;
    let start = StartConversationRequest {
        request_id: node.id(),
        account: CHAT.into(),
        address: "ann".into(),
        agent: "grace".into(),
        ..Default::default()
    };
    let stranger =
        Principal { role: Role::Agent.into(), agent: "eve".into(), ..Default::default() };
    let denied = node.call_as(stranger.clone(), start.clone()).await.unwrap_err();
    assert_eq!(denied.reason(), ErrorReason::PermissionDenied);
    let conversation_id = node.call(start).await.unwrap().conversation_id;
    node.world.reply(&conversation_id, "hello");
    let template = SendTemplateRequest {
        request_id: node.id(),
        conversation_id,
        name: "order".into(),
        language: "en".into(),
        parameters: vec!["42".into()],
    };
    let denied = node.call_as(stranger, template.clone()).await.unwrap_err();
    assert_eq!(denied.reason(), ErrorReason::PermissionDenied);
    node.call(template).await.unwrap();
    wait(1).await;
    assert_eq!(node.sent(CHAT), ["Order 42"]);
    assert!(node.world.provider(CHAT, |provider| provider.sent[0].1.template.is_some()));
    assert!(node.delivery("c1-1").await.statuses[0].reason.contains("window"));
}

#[tokio::test(start_paused = true)]
async fn early_and_reordered_reports_never_move_a_status_backward() {
    let node = Fixture::start().await;
    let report = |status| Event::Report(DeliveryReport { provider_id: "hi".into(), status });
    node.write(CHAT, "ann", "hello").await;
    node.deliver(CHAT, report(DeliveryStatus::Read)).await;
    node.world.reply("c1-1", "hi");
    wait(4).await;
    node.deliver(CHAT, report(DeliveryStatus::Delivered)).await;
    assert_eq!(states(&node, "c1-1").await, [(2, DeliveryState::Read)]);
}

#[tokio::test(start_paused = true)]
async fn left_message_is_answered_by_mail_and_only_a_genuine_token_returns() {
    let node = Fixture::start().await;
    let open = OpenRequest {
        account: WEB.into(),
        customer: "visitor".into(),
        text: "hi".into(),
        ..Default::default()
    };
    node.world.open(&open, &Default::default()).await.unwrap();
    node.world.reply("c1-1", "seen in the widget");
    let channels = node.context.links.channels.get().unwrap();
    channels.reply_at("c1-1", &identity(MAIL, "ann@example.com")).await.unwrap();
    node.world.reply("c1-1", "later");
    node.world.close("c1-1");
    wait(1).await;
    assert_eq!(node.sent(MAIL), ["later"]);

    let token = node.world.provider(MAIL, |provider| provider.sent[0].1.reply_token.clone());
    let answer = |sender, token: String| {
        Event::Message(InboundMessage { reply_tokens: vec![token], ..written(sender, "thanks") })
    };
    node.deliver(MAIL, answer("ann@example.com", token.clone())).await;
    assert_eq!(node.world.summary("c1-2").customer, "visitor");
    node.deliver(MAIL, answer("eve@example.com", token.replacen("c1-1", "c1-2", 1))).await;
    assert_eq!(node.world.summary("c2-3").customer, "eve@example.com");
    node.deliver(MAIL, answer("colleague@example.com", token)).await;
    assert_eq!(node.world.messages("c1-2")[1].0, "thanks\n[Sent from colleague@example.com]");
    assert_eq!(node.delivery("c1-2").await.route.unwrap().address, "ann@example.com");
}

#[tokio::test(start_paused = true)]
async fn waiting_conversation_closes_after_the_window_without_the_time_of_an_outage() {
    let node = Fixture::start().await;
    node.write(CHAT, "ann", "hello").await;
    node.set_down(CHAT, true);
    wait(5).await;
    node.skip(2 * HOUR_MS).await;
    node.set_down(CHAT, false);
    wait(4).await;
    assert_eq!(node.world.summary("c1-1").state(), ConversationState::Queued);
    node.skip(HOUR_MS).await;
    assert_eq!(node.world.summary("c1-1").state(), ConversationState::Closed);
}

#[tokio::test(start_paused = true)]
async fn reply_whose_event_left_the_feed_is_still_sent() {
    let node = Fixture::start().await;
    node.write(CHAT, "ann", "hello").await;
    node.world.reply("c1-1", "hi");
    let cell = node.world.group(1);
    let last = *ports::RecordReplica::records(cell).feed_range().end();
    cell.append_event(service_kit::Event::default(), 0);
    let trim = records::Txn { trim_feed_through: last, ..Default::default() };
    let memory = node.world.memory.get().unwrap();
    ports::RecordStore::commit(&**memory, 1, trim).await.unwrap().unwrap();
    wait(1).await;
    assert_eq!(node.sent(CHAT), ["hi"]);
}

#[tokio::test(start_paused = true)]
async fn message_outside_a_conversation_is_sent_once_and_erasure_leaves_no_address() {
    let node = Fixture::start().await;
    let ann = identity(MAIL, "ann@example.com");
    node.write(MAIL, &ann.customer, "hello").await;
    node.world.close("c2-1");
    let channels = node.context.links.channels.get().unwrap();
    for _ in 0..2 {
        channels.send(&ann, "key", "sorry").await.unwrap();
    }
    assert_eq!(node.sent(MAIL), ["sorry"]);
    wait(1).await;
    let data = node.context.links.personal_data.lock()[0].upgrade().unwrap();
    let subject = DataSubject { identity: ann, conversation_ids: vec!["c2-1".into()] };
    assert_eq!(data.export(&subject).await.unwrap().len(), 2);
    data.erase(&subject).await.unwrap();
    assert_eq!(data.export(&subject).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn secrets_are_required_again_when_the_server_changes() {
    let node = Fixture::start().await;
    let get = GetChannelRequest { account: CHAT.into() };
    let revision = node.call(get).await.unwrap().revision;
    for gives_secret in [false, true] {
        let mut request = SetChannelRequest { revision, ..node.setting(CHAT, &[]) };
        let options = &mut request.settings.as_mut().unwrap().options;
        options.retain(|_, _| gives_secret);
        options.insert("api_url".into(), "https://other.example.com".into());
        let refused = node.call(request).await.err().map(|refusal| refusal.reason());
        assert_eq!(refused, (!gives_secret).then_some(ErrorReason::FieldInvalid));
    }
}

#[tokio::test(start_paused = true)]
async fn webhook_at_an_isolated_site_is_acknowledged_after_spooling() {
    let node = Fixture::start().await;
    let hello = || vec![Event::Message(written("ann", "hello"))];
    *node.world.refusals.lock() = vec![refusal(ErrorReason::Spooled, ""), quorum_lost()];
    assert_eq!(node.post(CHAT, "signed", hello()).await, 200);
    // If a leader appears between the two calls, the records follow the message.
    *node.world.refusals.lock() = vec![quorum_lost()];
    for _ in 0..2 {
        assert_eq!(node.post(CHAT, "signed", hello()).await, 200);
    }
    assert_eq!(node.world.messages("c1-1").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn mail_for_a_quarantined_conversation_is_kept_and_does_not_block_the_mailbox() {
    let node = Fixture::start().await;
    let fault = refusal(ErrorReason::StateMachineFault, "quarantined").retry(1_000);
    // Both nodes of the fixture poll.
    *node.world.refusals.lock() = vec![fault; 64];
    node.write(MAIL, "ann@example.com", "hello").await;
    wait(20).await;
    node.world.refusals.lock().clear();
    node.write(MAIL, "bob@example.com", "hello").await;
    assert_eq!(node.world.summary("c2-1").customer, "bob@example.com");
    wait(20).await;
    assert_eq!(node.world.summary("c2-2").customer, "ann@example.com");
}

#[tokio::test(start_paused = true)]
async fn mail_that_joins_a_widget_conversation_does_not_receive_its_earlier_replies() {
    let node = Fixture::start().await;
    let open =
        OpenRequest { account: WEB.into(), customer: "visitor".into(), ..Default::default() };
    node.world.open(&open, &Default::default()).await.unwrap();
    let channels = node.context.links.channels.get().unwrap();
    channels.reply_at("c1-1", &identity(MAIL, "ann@example.com")).await.unwrap();
    node.world.close("c1-1");
    node.world.open(&open, &Default::default()).await.unwrap();
    node.world.reply("c1-2", "seen in the widget");
    node.skip(60_000).await;
    let answer = InboundMessage {
        reply_tokens: vec![crate::tokens::reply_token(&node.context, MAIL, "c1-1")],
        ..written("ann@example.com", "thanks")
    };
    node.deliver(MAIL, Event::Message(answer)).await;
    node.world.reply("c1-2", "later");
    wait(1).await;
    assert_eq!(node.sent(MAIL), ["later"]);
}

#[tokio::test(start_paused = true)]
async fn erasure_drops_pending_replies_and_the_route_does_not_come_back() {
    let node = Fixture::start().await;
    node.write(CHAT, "ann", "hello").await;
    node.world.reply("c1-1", "pending");
    node.world.close("c1-1");
    let data = node.context.links.personal_data.lock()[0].upgrade().unwrap();
    let subject =
        DataSubject { identity: identity(CHAT, "ann"), conversation_ids: vec!["c1-1".into()] };
    data.erase(&subject).await.unwrap();
    wait(2).await;
    assert_eq!(data.export(&subject).await.unwrap(), []);
    assert!(node.sent(CHAT).is_empty());
}
