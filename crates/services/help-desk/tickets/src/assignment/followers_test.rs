//! Tests of following a ticket.

use kit::Entity as _;
use proto_api::v1::ErrorReason;
use proto_api::v1::author::Kind as By;

use crate::conversation::sync_test::{answer, ask};
use crate::edit::service_test::{changes, comment};
use crate::fixture_test::{FELIX, Fixture, GRACE};
use crate::reply::mail_test::{ANN, deliver, mail};
use crate::stored::Followers;
use crate::v1::{NotificationKind as Kind, TicketStatus as Status, *};
use crate::views::node_test::private;

async fn write(fixture: &Fixture, thread: &str, text: &str) -> String {
    deliver(fixture, ANN, &format!("mail:{thread}"), mail(ANN, text, |_| {})).await
}

async fn follow(fixture: &Fixture, user: &str, id: &str, is_on: bool) -> Result<(), ErrorReason> {
    let ticket_id = id.to_owned();
    let request = SetTicketFollowingRequest { ticket_id, following: is_on, ..Default::default() };
    fixture.call(user, request).await.map(drop)
}

/// Returns a user's unread notifications, and marks them as read.
async fn news(fixture: &Fixture, user: &str) -> Vec<Kind> {
    fixture.pass(0).await;
    let unread = fixture.unread(user).await;
    fixture.call(user, MarkTicketNotificationsReadRequest::default()).await.unwrap();
    unread
}

async fn followed(fixture: &Fixture, user: &str) -> Vec<String> {
    let request = ListTicketsRequest { view_id: "following".to_owned(), ..Default::default() };
    let tickets = fixture.call(user, request).await.unwrap().tickets;
    tickets.into_iter().map(|ticket| ticket.ticket_id).collect()
}

async fn note(fixture: &Fixture, id: &str, text: &str) {
    fixture.update(id, |request| request.comment = comment(text, false)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn follower_hears_once_of_each_act_but_their_own() {
    let fixture = Fixture::start();
    let id = write(&fixture, "a", "Where is my bag?").await;
    for user in [GRACE, GRACE, "root"] {
        follow(&fixture, user, &id, true).await.unwrap();
    }
    assert_eq!(fixture.ticket(&id).await.followers, [GRACE, "root"]);
    assert_eq!(followed(&fixture, GRACE).await, [id.as_str()]);

    note(&fixture, &id, "Asked the airline").await;
    assert_eq!(news(&fixture, GRACE).await, [Kind::FollowedNote]);
    note(&fixture, &id, &format!("@{GRACE} look")).await;
    assert_eq!(news(&fixture, GRACE).await, [Kind::Mention]);
    fixture.call("root", answer(&id, Status::Pending)).await.unwrap();
    assert_eq!(news(&fixture, GRACE).await, [Kind::FollowedReply]);
    fixture.move_to(&id, Status::Resolved).await;
    assert_eq!(news(&fixture, GRACE).await, [Kind::FollowedStatus]);
    assert_eq!(news(&fixture, "root").await, []);
    assert!(followed(&fixture, GRACE).await.is_empty());
    assert_eq!(fixture.records(1).0.of_kind(Followers::KIND).count(), 0);

    write(&fixture, "a", "It is still missing").await;
    assert_eq!(news(&fixture, GRACE).await, [Kind::FollowedMessage]);
    assert_eq!(followed(&fixture, GRACE).await, [id.as_str()]);
    follow(&fixture, GRACE, &id, false).await.unwrap();
    note(&fixture, &id, "Asked again").await;
    assert_eq!(news(&fixture, GRACE).await, []);
    assert!(followed(&fixture, GRACE).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn following_gives_no_access() {
    let fixture = Fixture::start();
    let id = write(&fixture, "a", "My salary").await;
    for user in [GRACE, FELIX] {
        follow(&fixture, user, &id, true).await.unwrap();
    }
    fixture.set_queue_staff("hr", private(&[FELIX]));
    let moved = changes(|changes| changes.queue = Some("hr".to_owned()));
    let ticket = fixture.update(&id, |request| request.changes = moved).await.unwrap();
    assert_eq!(ticket.followers, [FELIX]);
    assert_eq!(follow(&fixture, GRACE, &id, true).await, Err(ErrorReason::NotFound));

    fixture.set_queue_staff("hr", private(&["sam"]));
    note(&fixture, &id, "Secret").await;
    assert!(followed(&fixture, FELIX).await.is_empty());
    fixture.set_queue_staff("hr", private(&[FELIX]));
    assert_eq!(news(&fixture, FELIX).await, []);
    assert_eq!(news(&fixture, GRACE).await, []);
}

#[tokio::test(start_paused = true)]
async fn followers_move_with_a_merge() {
    let fixture = Fixture::start();
    let ended = write(&fixture, "a", "Question").await;
    let remaining = write(&fixture, "b", "Reminder").await;
    follow(&fixture, GRACE, &ended, true).await.unwrap();
    let merge = MergeTicketsRequest {
        ticket_id: ended.clone(),
        into_ticket_id: remaining.clone(),
        ..Default::default()
    };
    fixture.call("root", merge).await.unwrap();
    assert_eq!(news(&fixture, GRACE).await, [Kind::FollowedMerge]);
    assert_eq!(followed(&fixture, GRACE).await, [remaining.as_str()]);
    assert_eq!(follow(&fixture, FELIX, &ended, true).await, Err(ErrorReason::NotAllowed));
    note(&fixture, &remaining, "On it").await;
    assert_eq!(news(&fixture, GRACE).await, [Kind::FollowedNote]);
}

#[tokio::test(start_paused = true)]
async fn lines_of_a_live_chat_renew_one_notification() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, "web-us").await;
    fixture.engine.pick(&conversation, GRACE).unwrap();
    fixture.pass(1).await;
    follow(&fixture, "root", &id, true).await.unwrap();
    for round in 0..2 {
        for line in 0..3 {
            fixture.engine.say(&conversation, By::Customer, "ann", &format!("{round}-{line}"));
            fixture.pass(1).await;
            // Reading the ticket copies the line into it.
            fixture.ticket(&id).await;
        }
        assert_eq!(news(&fixture, "root").await, [Kind::FollowedMessage]);
    }
}
