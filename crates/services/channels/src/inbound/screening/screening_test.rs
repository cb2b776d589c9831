//! Tests of blocked senders, and of senders who write too much.

use std::time::Duration;

use channel_adapter::{Event, FileContent, InboundFile, InboundMessage, Mailbox, SenderCheck};
use kit::HOUR_MS;
use kit::block_list::{BLOCK_KIND, Blocked};
use records::{Key, Record, Txn};

use crate::fixture_test::{CHAT, Fixture, MAIL, mail, wait, written};
use crate::inbound::screening::budget::REQUESTS_PER_SENDER;
use crate::v1::*;

const EVE: &str = "eve@spam.example";
const FORM: &str = "form@example.com";

pub(crate) fn block(node: &Fixture, blocked: Blocked<'_>) {
    let entry = Record::new(Key::new(BLOCK_KIND, &blocked.id()), Vec::new());
    node.world.group(0).apply(&Txn { puts: vec![entry], quota_bytes: u64::MAX, ..Txn::default() });
}

async fn suspended(node: &Fixture) -> Vec<SuspendedMessage> {
    node.call(ListSuspendedMessagesRequest::default()).await.unwrap().messages
}

fn ticket_count(node: &Fixture) -> usize {
    node.world.tickets.lock().len()
}

/// Returns a mail whose original the fake adapter can read again.
fn whole_mail(sender: &str, text: &str) -> InboundMessage {
    let mut message = mail(sender, "Offer", text);
    message.mail.as_mut().unwrap().original = format!("{sender}\n{text}").into();
    message
}

#[tokio::test(start_paused = true)]
async fn blocked_messages_are_suspended_and_can_be_released() {
    let node = Fixture::start().await;
    block(&node, Blocked::Domain("spam.example"));
    block(&node, Blocked::Phone("+49691234567"));
    node.receive(MAIL, whole_mail(EVE, "buy")).await;
    node.write(CHAT, "49691234567", "buy now").await;
    let entries = suspended(&node).await;
    assert_eq!((entries.len(), ticket_count(&node)), (2, 0));
    for entry in entries {
        assert_eq!(entry.cause(), SuspensionCause::Blocked);
        let request = ReleaseSuspendedMessageRequest {
            request_id: node.id(),
            id: entry.id,
            always_allow: false,
        };
        node.call(request).await.unwrap();
    }
    wait(2).await;
    assert_eq!((suspended(&node).await.len(), ticket_count(&node)), (0, 2));

    node.configure(MAIL, |settings| settings.allowed_senders.push(EVE.to_owned())).await;
    node.receive(MAIL, whole_mail(EVE, "allowed")).await;
    assert_eq!(ticket_count(&node), 3);
}

#[tokio::test(start_paused = true)]
async fn mail_over_its_senders_budget_is_suspended_unless_it_is_a_listed_form() {
    let node = Fixture::start().await;
    node.configure(MAIL, |settings| settings.form_senders.push(FORM.to_owned())).await;
    let mut events = Vec::new();
    for number in 0..=REQUESTS_PER_SENDER {
        let alias = format!("eve+{number}@spam.example");
        events.push(Event::Message(mail(&alias, "Offer", &format!("offer {number}"))));
        let mut entered = mail(FORM, "Contact", &format!("question {number}"));
        entered.mail.as_mut().unwrap().reply_to =
            Some(Mailbox { address: "ann@example.com".to_owned(), name: String::new() });
        events.push(Event::Message(entered));
    }
    // Each of the fixture's nodes has its own budget, so the mails arrive at one, between two polls.
    tokio::time::sleep(Duration::from_millis(30)).await;
    assert_eq!(node.post(MAIL, "signed", events).await, 200);
    let causes = Vec::from_iter(suspended(&node).await.iter().map(SuspendedMessage::cause));
    assert_eq!(causes, [SuspensionCause::OverBudget]);
    assert_eq!(ticket_count(&node), 2 * REQUESTS_PER_SENDER + 1);
}

#[tokio::test(start_paused = true)]
async fn strangers_leave_the_last_room_on_the_disks_to_known_customers() {
    let node = Fixture::start().await;
    let ann = "ann@example.com";
    node.receive(MAIL, whole_mail(ann, "first")).await;
    for cell in node.context.store.cells() {
        kit::testing::leave_room_for_staff_only(&node.context.store, cell).await;
    }
    let mut forged = whole_mail(ann, "forged");
    forged.mail.as_mut().unwrap().sender_check = SenderCheck::Inconclusive;
    for message in [whole_mail(EVE, "buy"), forged, whole_mail(ann, "second")] {
        node.receive(MAIL, message).await;
    }
    assert_eq!((suspended(&node).await.len(), ticket_count(&node)), (2, 2));
}

#[tokio::test(start_paused = true)]
async fn backlog_of_a_weekend_is_no_flood() {
    let node = Fixture::start().await;
    let mut events = Vec::new();
    for age_hours in (1..=2 * REQUESTS_PER_SENDER as u64).rev() {
        let mut message = mail("ann@example.com", "Order", &format!("order {age_hours}"));
        message.mail.as_mut().unwrap().received_ms = node.context.now_ms() - age_hours * HOUR_MS;
        events.push(Event::Message(message));
    }
    node.world.provider(MAIL, |provider| provider.inbox = events);
    wait(5).await;
    assert_eq!((suspended(&node).await.len(), ticket_count(&node)), (0, 2 * REQUESTS_PER_SENDER));
}

#[tokio::test(start_paused = true)]
async fn flood_is_only_listed_when_room_is_short_and_then_stays_in_the_mailbox() {
    let mut config = platform::config::Config::default();
    config.records.cell_quota_mib = 1;
    let node = Fixture::with(config).await;
    block(&node, Blocked::Email(EVE));
    let large = |number: u32, reference: &str| {
        let mut message = mail(EVE, "Offer", &format!("offer {number}"));
        let original = format!("{EVE}\n{number}{}", "x".repeat(70_000));
        message.mail.as_mut().unwrap().original = original.into();
        InboundMessage { files_reference: reference.to_owned(), ..message }
    };
    for number in 0..5 {
        node.receive(MAIL, large(number, "on-the-server")).await;
    }
    node.write(MAIL, "ann@example.com", "honest").await;
    assert_eq!((suspended(&node).await.len(), ticket_count(&node)), (5, 1));

    // The first of these fills the quota.
    for number in 5..9 {
        node.receive(MAIL, large(number, "")).await;
    }
    node.write(MAIL, "bob@example.com", "still honest").await;
    let entries = suspended(&node).await;
    assert_eq!((entries.len(), ticket_count(&node)), (7, 2));
    assert!(entries.iter().any(|entry| entry.subject.contains("only in the mailbox")));
}

#[tokio::test(start_paused = true)]
async fn suspended_mail_becomes_no_ticket_when_it_is_delivered_again_without_an_objection() {
    let node = Fixture::start().await;
    block(&node, Blocked::Email(EVE));
    let messages = [whole_mail(EVE, "buy"), mail(EVE, "Offer", "buy more")];
    for message in messages.clone() {
        node.receive(MAIL, message).await;
    }
    node.configure(MAIL, |settings| settings.allowed_senders.push(EVE.to_owned())).await;
    for message in messages {
        node.receive(MAIL, message).await;
    }
    assert_eq!((suspended(&node).await.len(), ticket_count(&node)), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn files_of_a_suspended_message_stay_at_the_provider_when_room_is_short() {
    let mut config = platform::config::Config::default();
    config.records.cell_quota_mib = 1;
    let node = Fixture::with(config).await;
    block(&node, Blocked::Phone("+49691234567"));
    for number in 0..5 {
        node.write(CHAT, "49691234567", &format!("{number}{}", "x".repeat(14_000))).await;
    }
    let post = async |text: &str, content| {
        let file = InboundFile { name: "a.png".to_owned(), content, content_id: String::new() };
        let message = InboundMessage { files: vec![file], ..written("49691234567", text) };
        node.post(CHAT, "signed", vec![Event::Message(message)]).await
    };

    assert_eq!(post("look", FileContent::Remote("m1".to_owned())).await, 200);
    assert_eq!(node.world.provider(CHAT, |provider| provider.downloads), 0);
    let id = suspended(&node).await.into_iter().find(|entry| entry.size_bytes == 4).unwrap().id;
    let release = ReleaseSuspendedMessageRequest { request_id: node.id(), id, always_allow: false };
    node.call(release).await.unwrap();
    wait(5).await;
    let files = Vec::from_iter(node.world.messages("c1-1").into_iter().map(|message| message.1));
    assert_eq!(files, [0, 1]);

    // A file that came with its message cannot be fetched, so the provider must deliver both again.
    assert_ne!(post("and this", FileContent::Inline("png".into())).await, 200);
    assert_eq!(suspended(&node).await.len(), 5);
}

#[tokio::test(start_paused = true)]
async fn file_that_was_left_at_the_provider_is_reported_and_fetched_once_there_is_room() {
    let mut config = platform::config::Config::default();
    config.records.cell_quota_mib = 1;
    let node = Fixture::with(config).await;
    block(&node, Blocked::Phone("+49691234567"));
    for number in 0..5 {
        node.write(CHAT, "49691234567", &format!("{number}{}", "x".repeat(14_000))).await;
    }
    let content = FileContent::Remote("m1".to_owned());
    let file = InboundFile { name: "a.png".to_owned(), content, content_id: String::new() };
    let message = InboundMessage { files: vec![file], ..written("49691234567", "look") };
    assert_eq!(node.post(CHAT, "signed", vec![Event::Message(message)]).await, 200);
    let downloads = || node.world.provider(CHAT, |provider| provider.downloads);
    let is_reported = || node.context.problems.list().concat().contains("only at their messenger");
    wait(70).await;
    assert_eq!((downloads(), is_reported()), (0, true));

    for entry in suspended(&node).await.into_iter().filter(|entry| entry.size_bytes > 4) {
        let delete = DeleteSuspendedMessageRequest { request_id: node.id(), id: entry.id };
        node.call(delete).await.unwrap();
    }
    wait(70).await;
    assert_eq!((downloads(), is_reported()), (1, false));

    let id = suspended(&node).await.remove(0).id;
    let release = ReleaseSuspendedMessageRequest { request_id: node.id(), id, always_allow: false };
    node.call(release).await.unwrap();
    wait(5).await;
    let files = Vec::from_iter(node.world.messages("c1-1").into_iter().map(|message| message.1));
    assert_eq!((files, downloads()), (vec![1], 1));
}

#[tokio::test(start_paused = true)]
async fn deletion_of_a_suspended_message_is_listed_for_restores() {
    let node = Fixture::start().await;
    block(&node, Blocked::Phone("+49691234567"));
    node.write(CHAT, "49691234567", "my card is 4111").await;
    let id = suspended(&node).await.remove(0).id;
    let delete = DeleteSuspendedMessageRequest { request_id: node.id(), id: id.clone() };
    node.call(delete).await.unwrap();

    let cell = id.split_once('-').unwrap().0.parse().unwrap();
    for kind in ["suspended_message", "suspended_body"] {
        let id = format!("{kind}/{id}");
        let ending = node.context.store.get::<kit::recovery::endings::Ending>(cell, &id).await;
        assert_eq!(ending.unwrap().map(|ending| ending.value.value), Some(None), "{kind}");
    }
}
