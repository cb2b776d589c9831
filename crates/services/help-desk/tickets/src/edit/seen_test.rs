//! Tests that no request ends unread, and that colleagues do not work past each other.

use proto_api::v1::author::Kind as By;
use proto_api::v1::{ErrorReason, Principal, Role};

use crate::conversation::engine_test::author;
use crate::conversation::sync_test::{answer, ask};
use crate::edit::service_test::{DAY, changes};
use crate::fixture_test::{FELIX, Fixture, GRACE, MESSENGER, staff};
use crate::reply::mail_test::{ANN, deliver, mail};
use crate::rules::rules_test::{after_days, condition, replying, rule};
use crate::v1::{NotificationKind as Kind, RuleTrigger as Trigger, TicketStatus as Status, *};

async fn write(fixture: &Fixture, text: &str) -> String {
    deliver(fixture, ANN, "mail:a", mail(ANN, text, |_| {})).await
}

#[tokio::test(start_paused = true)]
async fn no_general_rule_puts_an_unread_message_aside() {
    for status in [Status::Pending, Status::Resolved] {
        let act = || replying("Goodbye", status);
        for general in [
            rule("New", Trigger::Created, &[], act()),
            rule("Message", Trigger::CustomerWrote, &[], act()),
            after_days(3, rule("Old", Trigger::Unresolved, &[], act())),
            after_days(3, rule("Late", Trigger::StaffSilent, &[], act())),
        ] {
            let fixture = Fixture::start();
            let name = general.name.clone();
            fixture.set_rules(vec![general]).await.unwrap();
            let id = write(&fixture, "cancel").await;
            fixture.pass(10 * DAY).await;
            assert!(fixture.ticket(&id).await.is_workable(), "{name}, {status:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn rule_for_a_message_resolves_only_if_no_other_is_unread() {
    let fixture = Fixture::start();
    let thanks = condition(ConditionField::Text, Comparison::Contains, &["thanks"]);
    let close = rule("Thanks", Trigger::CustomerWrote, &[thanks], replying("", Status::Resolved));
    fixture.set_rules(vec![close]).await.unwrap();
    let id = write(&fixture, "cancel").await;
    write(&fixture, "thanks").await;
    assert!(fixture.ticket(&id).await.is_workable());
    fixture.call(GRACE, answer(&id, Status::Open)).await.unwrap();
    write(&fixture, "thanks-again").await;
    assert_eq!(fixture.ticket(&id).await.status(), Status::Resolved);
}

#[tokio::test(start_paused = true)]
async fn rule_for_a_tag_resolves_an_unread_message_only_if_a_person_has_added_it() {
    let program =
        Principal { role: Role::Integration.into(), name: "erp".to_owned(), ..Default::default() };
    for (caller, stays_open) in [(staff("root"), false), (program, true)] {
        let fixture = Fixture::start();
        let tagged = condition(ConditionField::Tags, Comparison::Is, &["shipped"]);
        let close = rule("Shipped", Trigger::Matched, &[tagged], replying("", Status::Resolved));
        fixture.set_rules(vec![close]).await.unwrap();
        let id = write(&fixture, "cancel").await;
        let request = UpdateTicketRequest {
            ticket_id: id.clone(),
            revision: fixture.ticket(&id).await.revision,
            changes: changes(|changes| changes.add_tags = vec!["shipped".to_owned()]),
            ..Default::default()
        };
        fixture.call_as(caller, request).await.unwrap();
        assert_eq!(fixture.ticket(&id).await.is_workable(), stays_open);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_after_a_reply_does_not_resolve_the_message_that_crossed_it() {
    let fixture = Fixture::start();
    let close = rule("Done", Trigger::StaffReplied, &[], replying("", Status::Resolved));
    fixture.set_rules(vec![close]).await.unwrap();
    let (conversation, id) = ask(&fixture, MESSENGER).await;
    let seen_sequence = fixture.ticket(&id).await.last_sequence;
    fixture.engine.say(&conversation, By::Customer, "ann", "No-cancel!");
    let reply = ReplyToTicketRequest { seen_sequence, ..answer(&id, Status::Resolved) };
    fixture.call(GRACE, reply).await.unwrap();
    fixture.pass(10 * DAY).await;
    assert!(fixture.ticket(&id).await.awaits_reply);
    assert_eq!(fixture.events("ticket.resolved"), 0);
}

#[tokio::test(start_paused = true)]
async fn update_does_not_resolve_a_message_that_is_not_copied_yet() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, MESSENGER).await;
    fixture.engine.say(&conversation, By::Customer, "ann", "No-cancel!");
    assert!(fixture.move_to(&id, Status::Resolved).await.is_workable());
}

#[tokio::test(start_paused = true)]
async fn problem_does_not_resolve_a_message_that_came_after_the_link() {
    for has_written in [false, true] {
        let fixture = Fixture::start();
        let problem = fixture.create(|request| {
            request.problem = true;
            request.account.clear();
            request.customer.clear();
        });
        let problem = problem.await;
        let id = write(&fixture, "outage").await;
        let link = changes(|changes| changes.problem_id = Some(problem.clone()));
        fixture.update(&id, |request| request.changes = link).await.unwrap();
        if has_written {
            write(&fixture, "cancel").await;
        }
        fixture.move_to(&problem, Status::Resolved).await;
        fixture.pass(DAY).await;
        assert_eq!(fixture.ticket(&id).await.is_workable(), has_written);
    }
}

#[tokio::test(start_paused = true)]
async fn second_of_two_simultaneous_replies_is_refused_until_its_author_has_read_the_first() {
    let fixture = Fixture::start();
    let mailed = write(&fixture, "refund").await;
    let (_, messaged) = ask(&fixture, MESSENGER).await;
    fixture.pass(1).await;
    let (_, chatted) = ask(&fixture, "web-us").await;
    for id in [mailed, messaged, chatted] {
        let reply =
            |seen_sequence| ReplyToTicketRequest { seen_sequence, ..answer(&id, Status::Open) };
        let read = fixture.ticket(&id).await.last_sequence;
        let (sam, sue) =
            futures::join!(fixture.call("sam", reply(read)), fixture.call("sue", reply(read)));
        let (first, second) = if sam.is_ok() { ("sam", "sue") } else { ("sue", "sam") };
        assert_eq!(sam.and(sue), Err(ErrorReason::AlreadyAnswered));
        assert_eq!(fixture.texts(&id).await.iter().filter(|text| *text == "Tonight").count(), 1);
        fixture.call(first, reply(read)).await.unwrap();
        let read_again = fixture.ticket(&id).await.last_sequence;
        fixture.call(second, reply(read_again)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn assignee_learns_what_colleagues_do_to_their_ticket() {
    let fixture = Fixture::start();
    let id = write(&fixture, "refund").await;
    fixture.call(GRACE, answer(&id, Status::Open)).await.unwrap();
    assert_eq!(fixture.unread(GRACE).await, []);
    fixture.call("sam", answer(&id, Status::Open)).await.unwrap();
    fixture.move_to(&id, Status::Resolved).await;
    let moved = changes(|changes| changes.queue = Some("travel-en".to_owned()));
    fixture.update(&id, |request| request.changes = moved).await.unwrap();
    let assigned = changes(|changes| changes.assignee = Some(FELIX.to_owned()));
    let into_ticket_id = fixture.create(|request| request.changes = assigned).await;
    let merge = MergeTicketsRequest { ticket_id: id, into_ticket_id, ..Default::default() };
    fixture.call("root", merge).await.unwrap();
    let expected = [Kind::Merged, Kind::StatusChanged, Kind::Moved, Kind::Answered];
    assert_eq!(fixture.unread(GRACE).await, expected);
    assert_eq!(fixture.unread(FELIX).await, [Kind::Assigned, Kind::Merged]);
}

#[tokio::test(start_paused = true)]
async fn without_a_read_position_nothing_resolves_a_message_that_has_just_arrived() {
    let fixture = Fixture::start();
    let id = write(&fixture, "order").await;
    let revision = fixture.ticket(&id).await.revision;
    write(&fixture, "cancel").await;
    let bulk = BulkUpdateTicketsRequest {
        tickets: vec![TicketRevision { ticket_id: id.clone(), revision, seen_sequence: 0 }],
        changes: changes(|changes| changes.set_status(Status::Resolved)),
        ..Default::default()
    };
    assert_eq!(fixture.call("root", bulk).await.unwrap().updated, 0);
    let reply =
        || ReplyToTicketRequest { seen_conversation_sequence: 0, ..answer(&id, Status::Resolved) };
    assert!(fixture.call(GRACE, reply()).await.unwrap().ticket.unwrap().awaits_reply);
    fixture.pass(1).await;
    fixture.call(GRACE, reply()).await.unwrap();
    assert_eq!(fixture.ticket(&id).await.status(), Status::Resolved);
}

#[tokio::test(start_paused = true)]
async fn reply_in_the_conversation_does_not_answer_the_message_that_crossed_it() {
    for is_crossed in [true, false] {
        let fixture = Fixture::start();
        let (conversation, id) = ask(&fixture, MESSENGER).await;
        fixture.engine.pick(&conversation, GRACE).unwrap();
        fixture.engine.say(&conversation, By::Customer, "ann", "No-cancel!");
        if !is_crossed {
            fixture.pass(1).await;
        }
        fixture.engine.say(&conversation, By::Agent, GRACE, "Tonight");
        fixture.pass(2 * DAY).await;
        assert_eq!(fixture.ticket(&id).await.awaits_reply, is_crossed);
    }
}

#[tokio::test(start_paused = true)]
async fn close_that_has_read_the_last_message_resolves_at_once() {
    for (account, replies) in
        [("web-us", false), ("web-us", true), (MESSENGER, false), (MESSENGER, true)]
    {
        let fixture = Fixture::start();
        let engine = &fixture.engine;
        let (conversation, id) = ask(&fixture, account).await;
        engine.pick(&conversation, GRACE).unwrap();
        let read = engine.say(&conversation, By::Customer, "ann", "Booking-17");
        if replies {
            engine.say(&conversation, By::Agent, GRACE, "Changed");
        }
        engine.close_having_read(&conversation, author(By::Agent, GRACE), "", Some(read)).unwrap();
        fixture.pass(1).await;
        let ticket = fixture.ticket(&id).await;
        assert_eq!(ticket.status(), Status::Resolved, "{account}, {replies}");
        assert!(!ticket.awaits_reply);
        assert_eq!(engine.list(false), []);
    }
}

#[tokio::test(start_paused = true)]
async fn close_that_has_not_read_the_last_message_keeps_the_ticket_open_however_old_it_is() {
    for (account, replies) in
        [("web-us", false), ("web-us", true), (MESSENGER, false), (MESSENGER, true)]
    {
        let fixture = Fixture::start();
        let engine = &fixture.engine;
        let (conversation, id) = ask(&fixture, account).await;
        engine.pick(&conversation, GRACE).unwrap();
        let read = engine.say(&conversation, By::Customer, "ann", "No-cancel!") - 1;
        fixture.pass(1).await;
        if replies {
            engine.say(&conversation, By::Agent, GRACE, "Changed");
        }
        engine.close_having_read(&conversation, author(By::Agent, GRACE), "", Some(read)).unwrap();
        fixture.pass(1).await;
        let ticket = fixture.ticket(&id).await;
        assert!(ticket.is_workable() && ticket.awaits_reply, "{account}, {replies}");
        assert_eq!(engine.list(false).len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn close_without_a_read_position_resolves_only_what_its_author_had_time_to_read() {
    for has_time in [false, true] {
        let fixture = Fixture::start();
        let (conversation, id) = ask(&fixture, "web-us").await;
        fixture.engine.pick(&conversation, GRACE).unwrap();
        fixture.engine.say(&conversation, By::Customer, "ann", "No-cancel!");
        if has_time {
            fixture.pass(1).await;
        }
        fixture.engine.close(&conversation, author(By::Agent, GRACE), "").unwrap();
        fixture.pass(1).await;
        assert_eq!(fixture.ticket(&id).await.status() == Status::Resolved, has_time);
    }
}

#[tokio::test(start_paused = true)]
async fn parting_message_is_resolved_by_the_agents_wrap_up_but_not_by_its_timer() {
    for (principal, is_resolved) in [(format!("agent:{GRACE}"), true), ("system".to_owned(), false)]
    {
        let fixture = Fixture::start();
        let (conversation, id) = ask(&fixture, "web-us").await;
        fixture.call(GRACE, answer(&id, Status::Open)).await.unwrap();
        fixture.engine.say(&conversation, By::Customer, "ann", "Thanks");
        fixture.engine.close(&conversation, author(By::Customer, "ann"), "").unwrap();
        fixture.pass(1).await;
        let event = kit::Event {
            kind: "segment.wrapped_up".to_owned(),
            subject: conversation,
            principal,
            data: std::iter::once(("agent".to_owned(), GRACE.to_owned())).collect(),
        };
        fixture.memory.groups[1].append_event(event, fixture.service.context.now_ms());
        fixture.pass(2 * DAY).await;
        assert_eq!(fixture.ticket(&id).await.status() == Status::Resolved, is_resolved);
        assert_eq!(fixture.engine.list(false), []);
    }
}
