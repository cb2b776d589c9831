//! Tests which mailbox sends a mail with a credential, and what becomes of the answers to it.

use bytes::Bytes;
use channel_adapter::{Bounce, DeliveryReport, DeliveryStatus, Event, InboundMessage};
use kit::{CONTROL_GROUP, Credential};
use ports::requests::errors::{RefusalExt as _, refusal};
use proto_api::v1::{ErrorReason, Principal, Role};

use crate::fixture_test::{CHAT, Fixture, MAIL, SALES, WEB, rejection, wait, written};
use crate::model::identity;
use crate::{CONFIRMATION_THREAD_PREFIX, OutboxMessage, Purpose, STAFF_THREAD_PREFIX, v1};

const ANN: &str = "ann@example.com";

/// Enqueues a password link for Ann.
async fn mail_link(node: &Fixture) -> Credential {
    let thread = format!("{STAFF_THREAD_PREFIX}{}", node.id());
    let credential = Credential::new(CONTROL_GROUP, &[&thread]);
    let message = OutboxMessage {
        thread,
        sequence: 1,
        customer: identity(MAIL, ANN),
        recipient: Some(identity(MAIL, ANN)),
        text: "SECRET".to_owned(),
        credential: Some(credential.clone()),
        ..OutboxMessage::default()
    };
    node.enqueue(message).await;
    wait(1).await;
    credential
}

#[tokio::test(start_paused = true)]
async fn confirmation_link_that_is_refused_or_bounces_is_reported() {
    let node = Fixture::start().await;
    let send_link = async |name: &str| {
        let thread = format!("{CONFIRMATION_THREAD_PREFIX}{name}");
        let message = OutboxMessage {
            thread: thread.clone(),
            sequence: 1,
            customer: identity(WEB, "eve"),
            recipient: Some(identity(MAIL, ANN)),
            purpose: Purpose::Announcement,
            text: name.to_owned(),
            ..OutboxMessage::default()
        };
        node.enqueue(message).await;
        wait(4).await;
        thread
    };
    let has_failed = |thread: &String| node.world.failed_links.lock().contains(thread);

    node.world.provider(MAIL, |provider| provider.errors.push(rejection("550 no such user")));
    assert!(has_failed(&send_link("refused").await));

    let thread = send_link("bounced").await;
    assert!(!has_failed(&thread));
    let bounce = Bounce { recipients: Vec::new(), error: rejection("552 full") };
    let status = DeliveryStatus::Bounced(bounce);
    node.deliver(MAIL, Event::Report(DeliveryReport { provider_id: "bounced".into(), status }))
        .await;
    wait(4).await;
    assert!(has_failed(&thread));
}

/// Returns a mail whose last header, `headers`, names the mail that was sent last.
fn answer(node: &Fixture, headers: &str, body: &str) -> Event {
    let sent = node.last_sent(MAIL);
    let id = format!("<antiphon.{}.{}@acme.example>", sent.idempotency_key, sent.reply_token);
    let raw = format!("From: {ANN}\nSubject: Re: Link\n{headers}: {id}\n\n{body}");
    channel_mail::read_mail(&Bytes::from(raw), "help@acme.example").unwrap()
}

async fn choose(node: &Fixture, account: &str) -> Result<(), ErrorReason> {
    let request = v1::SetStaffMailboxRequest { request_id: node.id(), account: account.to_owned() };
    node.call(request).await.map(drop).map_err(|refused| refused.reason())
}

#[tokio::test(start_paused = true)]
async fn staff_mail_never_fails_over_and_follows_the_admins_choice() {
    let node = Fixture::start().await;
    node.call(node.setting(SALES, &[])).await.unwrap();
    node.configure(MAIL, |settings| settings.fallback_accounts.push(SALES.to_owned())).await;
    node.set_down(MAIL, true);
    wait(15).await;
    mail_link(&node).await;
    wait(15).await;
    assert!(node.sent(SALES).is_empty());
    choose(&node, SALES).await.unwrap();
    node.set_down(MAIL, false);
    wait(120).await;
    assert_eq!((node.sent(MAIL).len(), node.sent(SALES).len()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn mailbox_of_an_api_key_sends_no_staff_mail_until_an_admin_connects_it() {
    let node = Fixture::start().await;
    let delete = v1::DeleteChannelRequest { request_id: node.id(), account: MAIL.to_owned() };
    node.call(delete).await.unwrap();
    let key = Principal { role: Role::Integration.into(), ..Principal::default() };
    node.call_as(key, node.setting(MAIL, &[])).await.unwrap();
    mail_link(&node).await;
    assert!(node.sent(MAIL).is_empty());
    node.configure(MAIL, |settings| settings.hotline.clear()).await;
    assert_eq!(choose(&node, MAIL).await, Err(ErrorReason::NotAllowed));
    let secret = [("token".to_owned(), "new".to_owned())];
    node.configure(MAIL, |settings| settings.options.extend(secret)).await;
    choose(&node, MAIL).await.unwrap();
    for account in [CHAT, WEB] {
        assert_eq!(choose(&node, account).await, Err(ErrorReason::FieldInvalid));
    }
}

#[tokio::test(start_paused = true)]
async fn automatic_mail_is_not_kept_and_revokes_only_what_it_exposes() {
    let node = Fixture::start().await;
    let away = "Auto-Submitted: auto-replied\nIn-Reply-To";
    let bounce = "X-Failed-Recipients: ann@example.com\nIn-Reply-To";
    for (headers, quotes, revokes) in [
        (away, false, false),
        (away, true, true),
        (bounce, false, true),
        ("Message-ID", true, false),
    ] {
        let credential = mail_link(&node).await;
        let body = if quotes { node.last_sent(MAIL).text } else { "Away".to_owned() };
        node.deliver(MAIL, answer(&node, headers, &body)).await;
        assert_eq!(node.context.is_revoked(&credential).await, Ok(revokes), "{headers}");
    }
    let list = v1::ListSuspendedMessagesRequest { automatic: true, ..Default::default() };
    let entries = node.call(list).await.unwrap().messages;
    assert_eq!(entries.len(), 3);
    for entry in entries {
        let kept = node.call(v1::GetSuspendedMessageRequest { id: entry.id }).await.unwrap();
        assert!(kept.raw.is_empty() && kept.text.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn answer_to_a_resume_link_revokes_it_and_keeps_only_the_customers_words() {
    let node = Fixture::start().await;
    node.link("ann", MAIL, ANN);
    node.write(CHAT, "ann", "hello").await;
    node.set_down(CHAT, true);
    wait(15).await;
    let text = node.last_sent(MAIL).text;
    let token = text.split_once('#').unwrap().1.lines().next().unwrap().to_owned();
    let body = format!("Still there?\n\n> {}\n> {}", &token[..30], &token[30..]);
    node.deliver(MAIL, answer(&node, "In-Reply-To", &body)).await;
    assert_eq!(node.texts("c1-1"), ["hello", "Still there?"]);
    assert!(files::testing::stored(&node.memory).is_empty());
    let redeem = v1::RedeemResumeLinkRequest { request_id: node.id(), token };
    assert_eq!(node.call(redeem).await.unwrap_err().reason(), ErrorReason::Unauthenticated);
}

#[tokio::test(start_paused = true)]
async fn reference_survives_a_key_rotation_and_cannot_be_forged() {
    let context = Fixture::start().await.context.clone();
    let credential = Credential::new(1, &["link"]);
    let reference = context.credential_reference(&credential);
    context.keyring.rotate(&context.env.random);
    assert_eq!(context.credentials_in(&format!("ref见{reference}{reference}")), [credential]);
    let forged = format!("ref{}{}", "a".repeat(25), &reference[28..]);
    assert_eq!(context.credentials_in(&forged), []);
}

/// Sets the messenger's secret as a caller with this role.
async fn set_secret(node: &Fixture, role: Role) {
    let read = node.call(v1::GetChannelRequest { account: CHAT.to_owned() }).await.unwrap();
    let set = v1::SetChannelRequest { revision: read.revision, ..node.setting(CHAT, &[]) };
    let caller = Principal { role: role.into(), ..Principal::default() };
    node.call_as(caller, set).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn messenger_proves_no_sender_after_an_api_key_has_set_its_secret() {
    let node = Fixture::start().await;
    set_secret(&node, Role::Integration).await;
    node.write(CHAT, "ann", "refund my order").await;
    assert!(!node.world.summary("c1-1").verified);
}

/// Makes the messenger's provider sign its messages, or stop signing them.
async fn set_signing(node: &Fixture, is_signed: bool) {
    let read = node.call(v1::GetChannelRequest { account: CHAT.to_owned() }).await.unwrap();
    let mut set = v1::SetChannelRequest { revision: read.revision, ..node.setting(CHAT, &[]) };
    let value = if is_signed { "" } else { "true" };
    set.settings.as_mut().unwrap().options.insert("unsigned".to_owned(), value.to_owned());
    node.call(set).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn unsigned_message_proves_no_sender() {
    let node = Fixture::start().await;
    let info = || node.service.info(CHAT).unwrap();
    set_signing(&node, false).await;
    node.write(CHAT, "ann", "where is my order?").await;
    assert!(!node.world.summary("c1-1").verified);
    assert!(info().has_forgeable_senders, "this keeps orders and codes locked");

    set_signing(&node, true).await;
    node.write(CHAT, "bob", "where is my order?").await;
    assert!(node.world.summary("c1-2").verified);
    assert!(info().doubts(&node.world.summary("c1-1")));
}

#[tokio::test(start_paused = true)]
async fn held_forgery_stays_unverified_after_an_admin_replaces_the_secret() {
    let node = Fixture::start().await;
    set_secret(&node, Role::Integration).await;
    let full = refusal(ErrorReason::QueueFull, "the queue is full").retry(5_000);
    *node.world.queue_refusal.lock() = Some(full);
    node.write(CHAT, "ann", "refund my order").await;
    set_secret(&node, Role::Admin).await;
    *node.world.queue_refusal.lock() = None;
    wait(60).await;
    assert!(!node.world.summary("c1-1").verified);
}

#[tokio::test(start_paused = true)]
async fn forged_alias_lapses_when_an_admin_replaces_the_secret() {
    let node = Fixture::start().await;
    set_secret(&node, Role::Integration).await;
    let forged = InboundMessage { sender_alias: "eve".into(), ..written("ann", "hello") };
    node.receive(CHAT, forged).await;
    node.world.close("c1-1");
    set_secret(&node, Role::Admin).await;
    node.write(CHAT, "eve", "refund my order").await;
    assert_eq!(node.world.summary("c1-2").customer, "eve");
}

#[tokio::test(start_paused = true)]
async fn api_key_cannot_hide_a_forgery_by_deleting_the_channel() {
    let node = Fixture::start().await;
    set_secret(&node, Role::Integration).await;
    let key = Principal { role: Role::Integration.into(), ..Principal::default() };
    let delete = v1::DeleteChannelRequest { request_id: node.id(), account: CHAT.to_owned() };
    let refused = node.call_as(key, delete.clone()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::PermissionDenied);
    node.call(delete).await.unwrap();
}
