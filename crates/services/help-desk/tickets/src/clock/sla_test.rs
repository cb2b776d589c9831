//! Tests of the clock under the default settings, as the ticket and the reports see it.

use channels::{Delivery, Threads as _};
use kit::{DAY_MS, HOUR_MS};
use proto_api::v1::author::Kind as By;
use proto_api::v1::{ConversationState, Priority};
use ticket_clock::WaitState;
use types::ids::HoursId;
use types::routing_config::QueueConfig;

use crate::conversation::engine_test::author;
use crate::conversation::sync_test::{answer, ask, message};
use crate::edit::service_test::{DAY, changes};
use crate::fixture_test::Fixture;
use crate::reply::mail_test::{ANN, deliver, mail};
use crate::v1::{TicketStatus as Status, *};

const HOUR: u64 = 60;

async fn write(fixture: &Fixture, thread: &str, text: &str) -> String {
    deliver(fixture, ANN, &format!("mail:{thread}"), mail(ANN, text, |_| {})).await
}

async fn change_queues(fixture: &Fixture, change: fn(&mut QueueConfig)) {
    fixture.edit_routing(|routing| routing.queues.values_mut().for_each(change));
    fixture.pass(0).await;
}

/// Returns the hours from the start of the wait to its deadline, on which the reports agree.
async fn hours_to_reply(fixture: &Fixture, id: &str) -> u64 {
    let ticket = fixture.ticket(id).await;
    let mut waits = fixture.waits(id);
    waits.retain(|wait| wait.state == WaitState::Waiting);
    let reported = Vec::from_iter(waits.iter().map(|wait| (wait.since_wall_ms, wait.due_wall_ms)));
    assert_eq!(reported, [(ticket.waiting_since_wall_ms, ticket.reply_due_ms())]);
    (ticket.reply_due_ms() - ticket.waiting_since_wall_ms) / HOUR_MS
}

fn results(fixture: &Fixture, id: &str) -> Vec<Option<bool>> {
    fixture.waits(id).iter().map(ticket_clock::ReplyWait::is_met).collect()
}

#[tokio::test(start_paused = true)]
async fn weekend_in_a_closed_queue_does_not_count() {
    let fixture = Fixture::start();
    change_queues(&fixture, |queue| queue.hours = HoursId::new("office").ok()).await;
    fixture.pass(DAY + 18 * HOUR).await;
    let id = write(&fixture, "a", "Friday").await;
    fixture.pass(2 * DAY + 16 * HOUR).await;
    fixture.call("root", answer(&id, Status::Resolved)).await.unwrap();
    let ticket = fixture.ticket(&id).await;
    assert!(!ticket.is_breached() && !ticket.is_escalated());
    assert_eq!(results(&fixture, &id), [Some(true)]);
    let waited = fixture.waits(&id)[0].waited;
    assert_eq!((waited.business_ms, waited.calendar_ms), (HOUR_MS, 64 * HOUR_MS));
}

#[tokio::test(start_paused = true)]
async fn merge_into_a_reminder_keeps_the_older_wait_and_its_breach() {
    let fixture = Fixture::start();
    let late = write(&fixture, "a", "question").await;
    fixture.pass(3 * DAY).await;
    let reminder = write(&fixture, "b", "reminder").await;
    let merge = MergeTicketsRequest {
        ticket_id: late.clone(),
        into_ticket_id: reminder.clone(),
        ..Default::default()
    };
    fixture.call("root", merge).await.unwrap();
    fixture.pass(0).await;
    assert_eq!(hours_to_reply(&fixture, &reminder).await, 24);
    fixture.call("root", answer(&reminder, Status::Resolved)).await.unwrap();
    assert!(fixture.ticket(&reminder).await.is_breached());
    assert_eq!(results(&fixture, &late), [None]);
    assert_eq!(results(&fixture, &reminder), [Some(false)]);
    assert_eq!(fixture.waits(&reminder)[0].waited.business_ms, 3 * DAY_MS);
}

#[tokio::test(start_paused = true)]
async fn second_question_has_a_deadline_that_a_reminder_does_not_move() {
    let fixture = Fixture::start();
    let id = write(&fixture, "a", "one").await;
    fixture.call("root", answer(&id, Status::Pending)).await.unwrap();
    fixture.pass(7 * DAY).await;
    write(&fixture, "a", "two").await;
    fixture.pass(23 * HOUR).await;
    write(&fixture, "a", "three").await;
    assert_eq!(results(&fixture, &id), [Some(true), None]);
    fixture.pass(HOUR).await;
    assert_eq!(results(&fixture, &id), [Some(true), Some(false)]);
    let sla = fixture.ticket(&id).await.sla.unwrap();
    let states = [sla.first_response, sla.next_response].map(|target| target.unwrap().state());
    assert_eq!(states, [SlaState::Met, SlaState::Breached]);
}

#[tokio::test(start_paused = true)]
async fn mails_that_miss_the_target_of_their_queue_are_listed() {
    let fixture = Fixture::start();
    change_queues(&fixture, |queue| queue.service_level.threshold_ms = 2 * HOUR_MS).await;
    for text in ["one", "two", "three"] {
        write(&fixture, text, text).await;
    }
    fixture.pass(2 * HOUR).await;
    let missed = ListTicketsRequest { view_id: "breached".to_owned(), ..Default::default() };
    assert_eq!(fixture.call("root", missed).await.unwrap().tickets.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn deadline_follows_the_queue_the_priority_the_policy_and_the_hours_until_it_is_missed() {
    let fixture = Fixture::start();
    let id = write(&fixture, "a", "one").await;
    assert_eq!(hours_to_reply(&fixture, &id).await, 24);
    change_queues(&fixture, |queue| queue.service_level.threshold_ms = 2 * DAY_MS).await;
    assert_eq!(hours_to_reply(&fixture, &id).await, 48);
    let urgent = changes(|changes| changes.set_priority(Priority::Urgent));
    fixture.update(&id, |request| request.changes = urgent).await.unwrap();
    assert_eq!(hours_to_reply(&fixture, &id).await, 1);
    let relax = fixture.configure(|settings| settings.sla_policies[0].first_response_minutes = 180);
    relax.await.unwrap();
    fixture.pass(0).await;
    assert_eq!(hours_to_reply(&fixture, &id).await, 3);

    // One hour is used, and the other two begin at 09:00.
    fixture.pass(HOUR).await;
    change_queues(&fixture, |queue| queue.hours = HoursId::new("office").ok()).await;
    assert_eq!(hours_to_reply(&fixture, &id).await, 11);
    fixture.pass(11 * HOUR).await;
    let low = changes(|changes| changes.set_priority(Priority::Low));
    fixture.update(&id, |request| request.changes = low).await.unwrap();
    assert_eq!(hours_to_reply(&fixture, &id).await, 11);
    assert_eq!(results(&fixture, &id), [Some(false)]);
}

#[tokio::test(start_paused = true)]
async fn late_bounce_restores_the_first_wait_and_retracts_the_next() {
    let fixture = Fixture::start();
    let id = write(&fixture, "a", "one").await;
    let since_ms = fixture.ticket(&id).await.waiting_since_wall_ms;
    let reply = fixture.call("root", answer(&id, Status::Resolved)).await.unwrap().entry.unwrap();
    fixture.pass(2 * DAY).await;
    write(&fixture, "a", "two").await;
    let bounce = Delivery::Failed("mailbox full".to_owned());
    fixture.service.report_delivery(&id, reply.sequence, &bounce, None).await.unwrap();
    fixture.pass(0).await;
    assert_eq!(fixture.ticket(&id).await.waiting_since_wall_ms, since_ms);
    assert_eq!(hours_to_reply(&fixture, &id).await, 24);
    assert_eq!(results(&fixture, &id), [Some(false), None]);
}

#[tokio::test(start_paused = true)]
async fn chat_has_no_deadline_until_it_becomes_a_left_message() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, "web-us").await;
    let live = fixture.ticket(&id).await;
    assert!(live.awaits_reply && live.deadline_ms() == 0 && fixture.waits(&id).is_empty());
    fixture.pass(10).await;
    fixture.engine.edit(&conversation, |found| found.summary.asynchronous = true);
    fixture.happen("conversation.made_asynchronous", &conversation, &[]).await;
    assert_eq!(fixture.ticket(&id).await.waiting_since_wall_ms, live.waiting_since_wall_ms);
    assert_eq!(hours_to_reply(&fixture, &id).await, 24);
}

#[tokio::test(start_paused = true)]
async fn short_target_applies_to_mail_unless_chats_can_enter_the_queue() {
    let fixture = Fixture::start();
    change_queues(&fixture, |queue| queue.service_level.threshold_ms = 60_000).await;
    let id = write(&fixture, "a", "one").await;
    assert_eq!(hours_to_reply(&fixture, &id).await, 24);
    let moved = changes(|changes| changes.queue = Some("leisure-en".to_owned()));
    fixture.update(&id, |request| request.changes = moved).await.unwrap();
    assert_eq!(hours_to_reply(&fixture, &id).await, 24);
    fixture.edit_routing(|routing| routing.intake.clear());
    fixture.pass(0).await;
    fixture.pass(1).await;
    assert_eq!(results(&fixture, &id), [Some(false)]);
}

#[tokio::test(start_paused = true)]
async fn late_first_reply_stays_late_after_a_resolution_without_it() {
    let fixture = Fixture::start();
    let id = write(&fixture, "a", "one").await;
    fixture.pass(2 * DAY).await;
    fixture.move_to(&id, Status::Resolved).await;
    fixture.pass(DAY).await;
    fixture.move_to(&id, Status::Open).await;
    fixture.call("root", answer(&id, Status::Resolved)).await.unwrap();
    assert_eq!(results(&fixture, &id), [Some(false)]);
    let waited = fixture.waits(&id)[0].waited;
    assert_eq!((waited.business_ms, waited.calendar_ms), (2 * DAY_MS, 3 * DAY_MS));
    assert_eq!(fixture.clocks(&id).pop().unwrap().met_sla, Some(false));
}

#[tokio::test(start_paused = true)]
async fn ticket_that_a_bot_resolved_is_timed_from_its_reopening() {
    let fixture = Fixture::start();
    let conversation = fixture.engine.open_in(1, &message("web-us", "Hello"));
    fixture.engine.edit(&conversation, |found| found.summary.set_state(ConversationState::Bot));
    fixture.pass(1).await;
    fixture.engine.say(&conversation, By::Bot, "", "Goodbye");
    fixture.engine.close(&conversation, author(By::Bot, ""), "").unwrap();
    fixture.pass(2 * DAY).await;
    let id = fixture.ticket_of(&conversation).await;
    assert_eq!(fixture.ticket(&id).await.status(), Status::Resolved);
    fixture.move_to(&id, Status::Open).await;
    fixture.pass(HOUR).await;
    fixture.call("root", answer(&id, Status::Resolved)).await.unwrap();
    assert!(fixture.waits(&id).is_empty());
    let resolution = fixture.clocks(&id).pop().unwrap().resolution.unwrap();
    assert_eq!(resolution.calendar_ms, HOUR_MS);
}
