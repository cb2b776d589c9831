//! Tests of inbound messages and files that cannot be stored when they arrive.

use channel_adapter::{Event, FileContent, InboundFile, InboundMessage};
use kit::{DataSubject, Headroom, testing};
use ports::requests::errors::{RefusalExt as _, refusal};
use proto_api::v1::ErrorReason;

use crate::fixture_test::{CHAT, Fixture, MAIL, image, mail, wait, written};
use crate::model::identity;
use crate::v1::{ChannelHealth, GetChannelRequest, TestChannelRequest};

fn fill_queue(node: &Fixture) {
    let full = refusal(ErrorReason::QueueFull, "the queue is full").retry(5_000);
    *node.world.queue_refusal.lock() = Some(full);
}

/// Returns a message in the thread that began with the text `first`.
fn following(account: &str, sender: &str, first: &str, text: &str) -> InboundMessage {
    if account == CHAT {
        return written(sender, text);
    }
    let mut message = mail(sender, "", text);
    message.mail.as_mut().unwrap().references.push(first.to_owned());
    message
}

async fn health(node: &Fixture, account: &str) -> ChannelHealth {
    let account = account.to_owned();
    let found = node.call(GetChannelRequest { account }).await.unwrap();
    found.channel.unwrap().health()
}

#[tokio::test(start_paused = true)]
async fn full_queue_holds_new_messages_in_order_and_lets_follow_ups_through() {
    for (account, cell) in [(MAIL, "c2"), (CHAT, "c1")] {
        let node = Fixture::start().await;
        node.write(account, "ann", "hello").await;
        fill_queue(&node);
        node.write(account, "bob", "one").await;
        for text in ["two", "one", "three"] {
            node.receive(account, following(account, "bob", "one", text)).await;
        }
        node.receive(account, following(account, "ann", "hello", "more")).await;
        assert_eq!(node.texts(&format!("{cell}-1")), ["hello", "more"]);
        wait(1).await;
        assert_eq!(health(&node, account).await, ChannelHealth::Degraded);
        let test = TestChannelRequest {
            request_id: node.id(),
            account: account.to_owned(),
            address: String::new(),
        };
        let error = "3 inbound messages or files are held: the queue is full";
        assert_eq!(node.call(test).await.unwrap().channel.unwrap().inbound_error, error);
        assert!(node.context.problems.list()[0].ends_with(error));

        *node.world.queue_refusal.lock() = None;
        node.receive(account, following(account, "bob", "one", "four")).await;
        wait(30).await;
        let expected = ["one", "two", "three", "four"];
        assert_eq!(node.texts(&format!("{cell}-2")), expected);
        assert_eq!(health(&node, account).await, ChannelHealth::Up);
        assert!(node.context.problems.list().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn former_leader_does_not_report_held_messages() {
    let node = Fixture::start().await;
    fill_queue(&node);
    node.write(MAIL, "bob", "one").await;
    wait(2).await;
    assert!(node.context.problems.list()[0].contains("is held"));
    for cell in [1, 2] {
        node.world.group(cell).set_quorum(false);
    }
    assert!(!node.context.problems.list().join("\n").contains("is held"));
}

#[tokio::test(start_paused = true)]
async fn file_without_space_delays_no_message_and_follows_later() {
    let inline = || FileContent::Inline(image(&vec![7; 300_000]));
    // The held messages have room for the file, but not ample room.
    let mut config = platform::config::Config::default();
    config.records.cell_quota_mib = 4;
    for (account, id, content, files_reference) in [
        (MAIL, "c2-1", inline(), "1/7"),
        (CHAT, "c1-1", inline(), ""),
        (CHAT, "c1-1", FileContent::Remote("file".to_owned()), ""),
    ] {
        let node = Fixture::with(config.clone()).await;
        let full = refusal(ErrorReason::NodeUnreachable, "no space").retry(2_000);
        *node.world.file_refusal.lock() = Some(full);
        let name = "a.png".to_owned();
        let message = InboundMessage {
            files: vec![InboundFile { name, content, content_id: String::new() }],
            files_reference: files_reference.to_owned(),
            ..following(account, "ann", "look", "look")
        };
        node.deliver(account, Event::Message(message)).await;
        node.receive(account, following(account, "ann", "look", "more")).await;
        let delayed = "look\n[The file a.png is delayed and will follow.]";
        assert_eq!(node.texts(id), [delayed, "more"]);
        wait(1).await;
        assert_eq!(health(&node, account).await, ChannelHealth::Degraded);

        wait(60).await;
        *node.world.file_refusal.lock() = None;
        wait(90).await;
        let late = "[The file a.png belongs to an earlier message.]";
        assert_eq!(node.world.messages(id)[2..], [(late.to_owned(), 1)]);
        assert_eq!(health(&node, account).await, ChannelHealth::Up);
    }
}

#[tokio::test(start_paused = true)]
async fn full_store_holds_new_mail_and_still_exchanges_messages_of_open_conversations() {
    let mut config = platform::config::Config::default();
    config.records.cell_quota_mib = 1;
    let node = Fixture::with(config).await;
    node.write(MAIL, "ann", "hello").await;
    testing::fill(&node.context.store, 2, Headroom::Traffic).await;
    node.write(MAIL, "bob", "new").await;
    node.receive(MAIL, following(MAIL, "ann", "hello", "more")).await;
    assert_eq!(node.texts("c2-1"), ["hello", "more"]);
    assert_eq!(node.world.conversations.lock().len(), 1);

    testing::fill(&node.context.store, 2, Headroom::Upkeep).await;
    node.reply("T2-1", "answer").await;
    node.write(MAIL, "eve", "new").await;
    wait(5).await;
    assert_eq!(node.sent(MAIL), ["answer"]);
    let problems = node.context.problems.list().join("\n");
    assert!(problems.contains("new messages are left at the provider"));
    let cursor = node.world.provider(MAIL, |provider| provider.cursor_max);
    assert!(cursor <= 3, "the cursor must stay before the fourth mail");
}

#[tokio::test(start_paused = true)]
async fn held_message_is_exported_and_erased_with_its_sender() {
    let node = Fixture::start().await;
    fill_queue(&node);
    node.write(MAIL, "ann", "secret").await;
    let data = node.context.extensions.personal_data.lock()[0].upgrade();
    let data = data.unwrap();
    let subject = DataSubject { identity: identity(MAIL, "ann"), conversation_ids: Vec::new() };
    assert_eq!(data.export(&subject).await.unwrap()[0].1["text"], "secret");
    data.erase(&subject).await.unwrap();
    *node.world.queue_refusal.lock() = None;
    wait(30).await;
    assert!(node.world.conversations.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn held_mail_keeps_its_envelope_and_its_late_original_follows_in_its_thread() {
    let node = Fixture::start().await;
    fill_queue(&node);
    *node.world.file_refusal.lock() = Some(refusal(ErrorReason::NodeUnreachable, "no space"));
    let mut message = mail("ann", "Parcel", "where is it?");
    // A smaller one would be stored with its message.
    message.mail.as_mut().unwrap().original = "original".repeat(5_000).into();
    node.receive(MAIL, message).await;
    wait(5).await;
    *node.world.queue_refusal.lock() = None;
    wait(60).await;
    assert_eq!(node.last_envelope().mail.unwrap().subject, "Parcel");

    *node.world.file_refusal.lock() = None;
    wait(120).await;
    assert_eq!(node.texts("c2-1")[1], "[The file mail.eml belongs to an earlier message.]");
}
