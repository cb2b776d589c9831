//! Tests that the reports add up the tickets' clocks, and decide nothing themselves.

use kit::{DAY_MS, HOUR_MS, MINUTE_MS};
use ports::RecordReplica as _;
use ticket_clock::{Elapsed, ReplyWait, TicketClock, WaitState};

use crate::reporting::personal_data::TOPIC_ERASED;
use crate::reporting::service_test::Fixture;
use crate::reporting::v1::ReportGrouping as By;

const OPEN: &str = "account=mail-de status=open";

impl Fixture {
    /// Returns a wait that begins now, with a target of an hour.
    fn begin_wait(&self, number: u32) -> ReplyWait {
        let since_wall_ms = self.context.now_ms();
        ReplyWait {
            number,
            is_first: number == 1,
            since_wall_ms,
            target_ms: HOUR_MS,
            due_wall_ms: since_wall_ms + HOUR_MS,
            ..ReplyWait::default()
        }
    }

    /// Returns a wait as it is after a reply now, in a queue that is always open.
    fn answered(&self, wait: &ReplyWait, replier: &str) -> ReplyWait {
        let ended_wall_ms = self.context.now_ms();
        let ms = ended_wall_ms - wait.since_wall_ms;
        ReplyWait {
            state: WaitState::Answered,
            is_breached: ended_wall_ms > wait.due_wall_ms,
            ended_wall_ms,
            waited: Elapsed { calendar_ms: ms, business_ms: ms },
            replier: replier.to_owned(),
            ..wait.clone()
        }
    }

    fn wait(&self, id: &str, facts: &str, wait: &ReplyWait) {
        let met_sla = wait.is_breached.then_some(false);
        let clock = TicketClock { waits: vec![wait.clone()], met_sla, ..TicketClock::default() };
        self.ticket(id, facts, &clock);
    }

    async fn assert_totals(&self, expected: &[(&str, f64)]) {
        self.pass(MINUTE_MS).await;
        for (measure, value) in expected {
            assert_eq!(self.total(measure).await, Some(*value), "{measure}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn mail_that_waits_over_a_closed_weekend_has_the_deadline_and_the_time_of_its_ticket() {
    let fixture = Fixture::start(64);
    let mut wait = fixture.begin_wait(1);
    wait.due_wall_ms += 2 * DAY_MS;
    fixture.wait("T1-1", OPEN, &wait);
    fixture.pass(2 * DAY_MS).await;
    fixture.assert_totals(&[("overdue", 0.0)]).await;

    let mut answered = fixture.answered(&wait, "ann");
    answered.waited.business_ms = MINUTE_MS;
    fixture.wait("T1-1", OPEN, &answered);
    fixture.assert_totals(&[("service_level", 1.0), ("first_reply_time", 60.0)]).await;
    assert_eq!(fixture.in_calendar_time("service_level").await, Some(1.0));
    assert!(fixture.in_calendar_time("first_reply_time").await > Some(172_800.0));
}

#[tokio::test(start_paused = true)]
async fn merge_into_a_reminder_keeps_the_older_wait_and_counts_it_once() {
    let fixture = Fixture::start(64);
    let older = fixture.begin_wait(1);
    fixture.wait("T1-1", OPEN, &older);
    fixture.pass(2 * DAY_MS).await;
    fixture.wait("T1-2", OPEN, &fixture.begin_wait(1));
    let retracted = ReplyWait { state: WaitState::Retracted, ..older.clone() };
    fixture.wait("T1-1", "account=mail-de status=merged", &retracted);
    fixture.wait("T1-2", OPEN, &fixture.answered(&older, "ann"));
    let expected = [
        ("received", 1.0),
        ("overdue", 0.0),
        ("first_reply_time", 172_800.0),
        ("first_reply_in_time", 0.0),
        ("ticket_sla", 0.0),
    ];
    fixture.assert_totals(&expected).await;
}

#[tokio::test(start_paused = true)]
async fn second_question_is_overdue_in_its_present_queue_and_leaves_the_first_reply_alone() {
    let fixture = Fixture::start(64);
    let first = fixture.answered(&fixture.begin_wait(1), "ann");
    fixture.wait("T1-1", &format!("{OPEN} queue=triage"), &first);
    let in_billing = format!("{OPEN} queue=billing");
    fixture.wait("T1-1", &in_billing, &first);
    let second = fixture.begin_wait(2);
    fixture.wait("T1-1", &format!("{OPEN} queue=triage"), &second);
    fixture.pass(2 * DAY_MS).await;
    fixture.wait("T1-1", &in_billing, &second);
    fixture.assert_totals(&[("received", 2.0), ("first_reply_in_time", 1.0)]).await;
    assert_eq!(fixture.of(By::Queue, "billing", "overdue").await, Some(1.0));
    assert_eq!(fixture.of(By::Queue, "triage", "service_level").await, Some(1.0));
}

#[tokio::test(start_paused = true)]
async fn ending_a_wait_without_a_reply_hides_no_miss() {
    let fixture = Fixture::start(64);
    let wait = fixture.begin_wait(1);
    let stopped = |state, is_breached| ReplyWait { state, is_breached, ..wait.clone() };
    for number in 1..=6 {
        fixture.wait(&format!("T1-{number}"), OPEN, &wait);
    }
    fixture.wait("T1-1", OPEN, &fixture.answered(&wait, "ann"));
    fixture.wait("T1-2", OPEN, &stopped(WaitState::Dropped, false));
    fixture.wait("T1-3", OPEN, &stopped(WaitState::Paused, false));
    fixture.pass(2 * DAY_MS).await;
    fixture.assert_totals(&[("service_level", 0.25), ("overdue", 3.0)]).await;

    fixture.wait("T1-4", OPEN, &stopped(WaitState::Dropped, true));
    fixture.wait("T1-5", OPEN, &stopped(WaitState::Paused, true));
    fixture.emit(1, "ticket.deleted", "T1-6", "");
    fixture.assert_totals(&[("service_level", 0.25), ("overdue", 0.0)]).await;
}

#[tokio::test(start_paused = true)]
async fn reply_belongs_to_its_author_until_it_is_undone() {
    let fixture = Fixture::start(64);
    let facts = format!("{OPEN} assignee=bob");
    let wait = fixture.begin_wait(1);
    fixture.wait("T1-1", &facts, &fixture.answered(&wait, "ann"));
    fixture.assert_totals(&[("service_level", 1.0)]).await;
    assert_eq!(fixture.of(By::Agent, "ann", "handled").await, Some(1.0));
    assert_eq!(fixture.of(By::Agent, "bob", "backlog").await, Some(1.0));

    fixture.wait("T1-1", &facts, &wait);
    fixture.pass(2 * DAY_MS).await;
    fixture.assert_totals(&[("handled", 0.0)]).await;
    assert_eq!(fixture.of(By::Agent, "ann", "first_reply_time").await, None);
    assert_eq!(fixture.of(By::Agent, "bob", "first_reply_in_time").await, Some(0.0));
}

#[tokio::test(start_paused = true)]
async fn turns_of_one_conversation_are_handled_once_by_each_author_without_an_accept() {
    let fixture = Fixture::start(64);
    fixture.emit(1, "segment.updated", "c1-1", "segment=1 asynchronous=true origin=opened");
    for (number, replier) in (1..).zip(["ann", "ann", "sue", "system:dev"]) {
        let wait = ReplyWait { conversation_id: "c1-1".to_owned(), ..fixture.begin_wait(number) };
        fixture.wait("T1-1", "account=web-de status=open", &fixture.answered(&wait, replier));
    }
    fixture.assert_totals(&[("received", 1.0)]).await;
    for agent in ["ann", "sue", ""] {
        assert_eq!(fixture.of(By::Agent, agent, "handled").await, Some(1.0), "{agent}");
    }
}

#[tokio::test(start_paused = true)]
async fn wait_counts_again_when_it_is_restated_after_a_gap_but_not_as_spam() {
    let fixture = Fixture::start(64);
    let wait = fixture.begin_wait(1);
    for id in ["T1-1", "T1-2"] {
        fixture.wait(id, OPEN, &wait);
    }
    fixture.pass(MINUTE_MS).await;
    fixture.resolve("T1-2", "");
    let group = &fixture.memory.groups[1];
    let lost = *group.records().feed_range().end();
    fixture.emit(1, "agent.status_changed", "ann", "status=offline");
    group.drop_events(lost);
    fixture.pass(MINUTE_MS).await;
    let events = Vec::from_iter(group.records().events_after(0));
    assert!(events.iter().any(|entry| entry.event.kind == "report.events_lost"));

    fixture.wait("T1-1", OPEN, &wait);
    fixture.resolve("T1-2", "");
    fixture.pass(5 * DAY_MS).await;
    fixture.assert_totals(&[("backlog", 1.0), ("tickets_resolved", 1.0), ("overdue", 1.0)]).await;
    fixture.emit(1, "ticket.updated", "T1-1", "changed=spam spam=true");
    fixture.assert_totals(&[("overdue", 0.0)]).await;
}

#[tokio::test(start_paused = true)]
async fn wait_has_the_topic_and_the_disposition_of_its_conversation_until_an_erasure() {
    let fixture = Fixture::start(64);
    for (number, topic) in (1..).zip(["refund", "parcel"]) {
        let conversation_id = format!("c1-{number}");
        let facts = format!("segment=1 asynchronous=true origin=opened topic={topic}");
        fixture.emit(1, "segment.updated", &conversation_id, &facts);
        let wait = ReplyWait { conversation_id, ..fixture.begin_wait(number) };
        fixture.wait("T1-7", OPEN, &fixture.answered(&wait, "ann"));
    }
    fixture.emit(1, "conversation.disposition_set", "c1-1", "disposition=paid");
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.of(By::Topic, "refund", "handled").await, Some(1.0));

    fixture.emit(1, TOPIC_ERASED, "c1-1", "");
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.of(By::Topic, "refund", "handled").await, None);
    assert_eq!(fixture.of(By::Topic, "parcel", "handled").await, Some(1.0));
    assert_eq!(fixture.of(By::Disposition, "paid", "handled").await, Some(1.0));
}
