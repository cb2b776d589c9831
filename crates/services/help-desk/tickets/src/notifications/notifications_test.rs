//! Tests of the notifications that leave the console.

use kit::{CONTROL_GROUP, OutboundPause, Transaction};
use proto_api::v1::ErrorReason::{FieldInvalid, NotAllowed, PermissionDenied};

use crate::ChatMention;
use crate::fixture_test::{FELIX, Fixture, GRACE};
use crate::v1::*;

async fn assign(fixture: &Fixture, id: &str, user: &str) {
    let changes = TicketChanges { assignee: Some(user.to_owned()), ..Default::default() };
    fixture.update(id, |request| request.changes = Some(changes)).await.unwrap();
}

async fn create_for(fixture: &Fixture, user: &str) -> String {
    let id = fixture.create(|_| {}).await;
    assign(fixture, &id, user).await;
    id
}

/// Lets the notifications be collected and sent, and returns the subjects of all mails to staff.
async fn subjects_after(fixture: &Fixture, minutes: u64) -> Vec<String> {
    fixture.pass(1).await;
    fixture.pass(minutes).await;
    let mut subjects = Vec::from_iter(fixture.staff_mail().into_iter().map(|m| m.mail.subject));
    subjects.sort();
    subjects
}

fn device(endpoint: &str) -> AddPushDeviceRequest {
    AddPushDeviceRequest {
        name: "Phone".to_owned(),
        endpoint: endpoint.to_owned(),
        p256dh: "BCVxsr7N_eNgVRqvHtD0zTZsEc6-VV-JvLexhqUzORcx\
                 aOzi6-AYWXvTBHm4bjyPjs7Vd8pZGH6SRpkNtoIAiw4"
            .to_owned(),
        auth: "BTBZMqHH6r4Tts7J_aSIgg".to_owned(),
        ..Default::default()
    }
}

#[tokio::test(start_paused = true)]
async fn assignment_is_mailed_in_the_users_language_without_the_customers_words() {
    let fixture = Fixture::start();
    let language = "de-AT".to_owned();
    let german = UpdateNotificationSettingsRequest { language, ..Default::default() };
    fixture.call(FELIX, german).await.unwrap();
    let id = create_for(&fixture, FELIX).await;
    assert_eq!(subjects_after(&fixture, 1).await, [format!("Ticket {id} wurde Ihnen zugewiesen")]);
    let mail = fixture.staff_mail().remove(0);
    assert!(mail.recipient.unwrap().customer.starts_with(FELIX));
    assert!(mail.text.contains(&format!("/inbox/notifications/{id}")), "{}", mail.text);
    assert!(!mail.text.contains("Lost bag") && !mail.text.contains(" ann"), "{}", mail.text);
}

#[tokio::test(start_paused = true)]
async fn restored_cluster_sends_no_notification() {
    let fixture = Fixture::start();
    let mut pause = Transaction::default();
    pause.put(&OutboundPause::default());
    fixture.service.context.store.commit(CONTROL_GROUP, pause).await.unwrap();
    create_for(&fixture, FELIX).await;
    assert_eq!(subjects_after(&fixture, 5).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn bulk_action_is_one_mail_and_the_next_one_waits() {
    let fixture = Fixture::start();
    for _ in 0..60 {
        create_for(&fixture, GRACE).await;
    }
    assert_eq!(subjects_after(&fixture, 1).await, ["More than 50 new notifications"]);
    create_for(&fixture, GRACE).await;
    assert_eq!(subjects_after(&fixture, 1).await.len(), 1);
    assert_eq!(subjects_after(&fixture, 2).await.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn own_read_overtaken_and_unwanted_notifications_are_not_sent() {
    let fixture = Fixture::start();
    let topic = NotificationTopic::Assignments.into();
    let choices = vec![NotificationChoice { topic, email: false, push: true }];
    let request = UpdateNotificationSettingsRequest { choices, ..Default::default() };
    fixture.call(FELIX, request).await.unwrap();
    create_for(&fixture, "root").await;
    let moved = create_for(&fixture, "sam").await;
    let ticket_id = create_for(&fixture, GRACE).await;
    fixture.pass(1).await;
    assign(&fixture, &moved, FELIX).await;
    fixture.call(GRACE, MarkTicketNotificationsReadRequest { ticket_id }).await.unwrap();
    let reassigned = format!("Ticket {moved} is no longer assigned to you");
    assert_eq!(subjects_after(&fixture, 5).await, [reassigned]);
}

#[tokio::test(start_paused = true)]
async fn mention_in_a_chat_is_mailed_unless_it_is_read_or_residency_hides_it() {
    let fixture = Fixture::start();
    let service = &fixture.service;
    let mut writes = Transaction::default();
    // Only Felix works at the site of `mail-de`.
    for (conversation_id, user) in [("c2-1", GRACE), ("c2-1", FELIX), ("c2-2", FELIX)] {
        let mention = ChatMention { conversation_id, account: "mail-de", user, author_name: "Sam" };
        service.announce_mention(&mut writes, &mention);
    }
    service.context.store.commit(2, writes).await.unwrap();
    assert!(fixture.unread(FELIX).await.is_empty());
    let mut writes = Transaction::default();
    service.withdraw_mention(&mut writes, "c2-2", FELIX);
    service.context.store.commit(2, writes).await.unwrap();
    assert_eq!(subjects_after(&fixture, 1).await, ["You were mentioned in a chat"]);
    assert!(fixture.staff_mail()[0].text.contains("/inbox/mentions/c2-1"));
}

#[tokio::test(start_paused = true)]
async fn device_needs_a_public_https_endpoint_and_valid_keys() {
    let fixture = Fixture::start();
    for endpoint in ["http://1.1.1.1/a", "https://127.0.0.1/a", "https://169.254.169.254/a"] {
        assert_eq!(fixture.call(GRACE, device(endpoint)).await, Err(FieldInvalid), "{endpoint}");
    }
    let private = AddPushDeviceRequest { allow_private_host: true, ..device("http://10.0.0.1/a") };
    assert_eq!(fixture.call(GRACE, private).await, Err(PermissionDenied));
    let keyless = AddPushDeviceRequest { auth: String::new(), ..device("https://1.1.1.1/a") };
    assert_eq!(fixture.call(GRACE, keyless).await, Err(FieldInvalid));

    for number in (0..10).chain([0]) {
        fixture.call(GRACE, device(&format!("https://1.1.1.1/{number}"))).await.unwrap();
    }
    assert_eq!(fixture.call(GRACE, device("https://1.1.1.1/10")).await, Err(NotAllowed));
    let own = fixture.call(GRACE, GetNotificationSettingsRequest {}).await.unwrap();
    let other = fixture.call(FELIX, GetNotificationSettingsRequest {}).await.unwrap();
    assert_eq!((own.devices.len(), other.devices.len()), (10, 0));
    assert_eq!(own.push_key, other.push_key);
}

#[tokio::test(start_paused = true)]
async fn device_ends_with_the_password_that_added_it() {
    let fixture = Fixture::start();
    let control = || fixture.service.context.store.local_control();
    let reached = || {
        let found = crate::notifications::digest::Recipient::find(
            &*fixture.service.staff,
            &control(),
            GRACE,
        );
        found.unwrap().unwrap().profile.devices.len()
    };
    fixture.call(GRACE, device("https://1.1.1.1/a")).await.unwrap();
    assert_eq!(reached(), 1);
    fixture.reset_password(GRACE).await;
    assert_eq!(reached(), 0);
    let shown = fixture.call(GRACE, GetNotificationSettingsRequest {}).await.unwrap();
    assert!(shown.devices.is_empty());
}
