//! Tests that the feed's events give each queue, agent and ticket its own figures.

use kit::{DAY_MS, HOUR_MS, MINUTE_MS};
use ports::RecordReplica as _;
use ticket_clock::TicketClock;

use crate::reporting::service_test::Fixture;
use crate::reporting::v1::{ReportGrouping as By, ReportQuery};

const CHAT: &str = "region=fra channel=web thresholdMs=20000 definition=4";
const MAIL: &str =
    "queue=account-de region=fra channel=email asynchronous=true thresholdMs=30000 definition=4";

impl Fixture {
    fn segment(&self, id: &str, index: u32, facts: &str) {
        self.emit(1, "segment.updated", id, &format!("segment={index} {facts}"));
    }

    /// Returns a measure of one group.
    pub(crate) async fn of(&self, by: By, key: &str, measure: &str) -> Option<f64> {
        let query = ReportQuery { group_by: by.into(), ..ReportQuery::default() };
        let rows = self.report(query).await.rows;
        rows.iter().find(|row| row.key == key)?.values.get(measure).copied()
    }

    pub(crate) async fn in_calendar_time(&self, measure: &str) -> Option<f64> {
        let query = ReportQuery { calendar_time: true, ..ReportQuery::default() };
        self.report(query).await.total?.values.get(measure).copied()
    }
}

#[tokio::test(start_paused = true)]
async fn transfer_leaves_the_wait_the_time_and_the_rating_with_the_first_queue_and_agent() {
    let fixture = Fixture::start(64);
    let ann = format!("{CHAT} queue=triage agent=ann waitMs=30000 replyMs=1000");
    let bob = format!("{CHAT} queue=billing agent=bob waitMs=2000");
    fixture.segment("c1-1", 1, &format!("{CHAT} queue=triage origin=opened"));
    fixture.pass(40_000).await;
    let transfer = format!("{ann} outcome=transferred durationMs=40000 handleMs=10000");
    fixture.segment("c1-1", 1, &transfer);
    fixture.segment("c1-1", 2, &format!("{CHAT} queue=billing origin=transferred"));
    fixture.pass(5_000).await;
    fixture.segment("c1-1", 2, &format!("{bob} outcome=closed last=true handleMs=3000"));
    fixture.emit(1, "segment.wrapped_up", "c1-1", "agent=ann wrapUpMs=5000");
    fixture.emit(1, "survey.scored", "c1-1", "score=1 agent=ann");
    fixture.pass(MINUTE_MS).await;
    for (by, key, measure, value) in [
        (By::Agent, "ann", "aht", Some(15.0)),
        (By::Agent, "bob", "aht", None),
        (By::Agent, "ann", "csat", Some(0.0)),
        (By::Agent, "bob", "csat", None),
        (By::Queue, "triage", "asa", Some(30.0)),
        (By::Queue, "triage", "service_level", Some(0.0)),
        (By::Queue, "billing", "service_level", Some(1.0)),
    ] {
        assert_eq!(fixture.of(by, key, measure).await, value, "{measure} of {key}");
    }
    assert_eq!(fixture.total("conversations").await, Some(1.0));
    assert_eq!(fixture.total("offered").await, Some(2.0));
}

#[tokio::test(start_paused = true)]
async fn chat_without_a_reply_gets_its_rating_and_no_resolution_or_handle_time() {
    let fixture = Fixture::start(64);
    fixture.segment("c1-1", 1, &format!("{CHAT} queue=triage agent=bob outcome=closed handleMs=9"));
    fixture.emit(1, "survey.scored", "c1-1", "score=1 queue=triage");
    fixture.resolve("T1-1", "assignee=bob");
    fixture.emit(1, "survey.scored", "T1-1", "score=5 account=mail-de agent=ann");
    fixture.pass(MINUTE_MS).await;
    for (measure, value) in [("csat", Some(0.0)), ("fcr", Some(0.0)), ("aht", None)] {
        assert_eq!(fixture.of(By::Agent, "bob", measure).await, value, "{measure}");
    }
    assert_eq!(fixture.of(By::Agent, "ann", "csat").await, Some(1.0));
    assert_eq!(fixture.of(By::Queue, "triage", "csat").await, Some(0.0));
    assert_eq!(fixture.total("tickets_reopened").await, Some(0.0));
}

#[tokio::test(start_paused = true)]
async fn calls_are_handled_without_a_message_and_an_outgoing_one_has_no_service_level() {
    let fixture = Fixture::start(64);
    let call = "region=fra channel=voice call=true thresholdMs=20000 definition=4 queue=triage \
                origin=opened outcome=closed last=true";
    let inbound = "agent=ann waitMs=30000 responseMs=30000 handleMs=60000";
    let outgoing = "agent=bob asynchronous=true noReplyDue=true responseMs=0 handleMs=9000";
    fixture.segment("c1-1", 1, &format!("{call} {inbound}"));
    fixture.segment("c1-2", 1, &format!("{call} {outgoing}"));
    fixture.pass(MINUTE_MS).await;
    for (by, key, measure, value) in [
        (By::Agent, "ann", "aht", 60.0),
        (By::Agent, "ann", "fcr", 1.0),
        (By::Agent, "bob", "aht", 9.0),
        (By::Queue, "triage", "offered", 1.0),
        (By::Queue, "triage", "service_level", 0.0),
    ] {
        assert_eq!(fixture.of(by, key, measure).await, Some(value), "{measure} of {key}");
    }
}

#[tokio::test(start_paused = true)]
async fn bot_conversation_has_exactly_one_outcome_and_leaving_is_no_resolution() {
    let fixture = Fixture::start(64);
    let closed = "outcome=closed last=true";
    let conversations = [
        (closed, Some(("bot.resolved", ""))),
        (closed, None),
        (closed, None),
        ("outcome=abandoned last=true", None),
        (closed, Some(("bot.handed_off", "reason=low_confidence ticket=T1-5"))),
        ("outcome=handed_off", Some(("bot.handed_off", "reason=requested"))),
        ("outcome=handed_off", None),
        ("", None),
    ];
    for (number, (end, reported)) in (1..).zip(conversations) {
        let id = format!("c1-{number}");
        fixture.segment(&id, 0, "region=fra origin=opened");
        fixture.segment(&id, 0, &format!("region=fra {end}"));
        if let Some((kind, facts)) = reported {
            fixture.emit(1, kind, &id, facts);
        }
    }
    fixture.pass(1_000).await;
    for (measure, value) in [
        ("bot_conversations", 8.0),
        ("bot_resolved", 1.0),
        ("bot_left", 3.0),
        ("bot_handoffs", 3.0),
        ("bot_open", 1.0),
        ("bot_resolved_rate", 0.125),
        ("bot_left_rate", 0.375),
        ("bot_handoff_rate", 0.375),
        ("bot_open_rate", 0.125),
        ("handoffs_requested", 1.0),
        ("handoffs_low_confidence", 1.0),
        ("handoffs_unexplained", 1.0),
    ] {
        assert_eq!(fixture.total(measure).await, Some(value), "{measure}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_reason_of_the_bot_has_its_own_measure() {
    let fixture = Fixture::start(64);
    let schema = include_str!("../../../../../proto/internal/antiphon/bots/store/v1/bots.proto");
    let names = schema.split_whitespace().filter_map(|word| word.strip_prefix("REASON_"));
    let names = names.filter(|name| !["UNSPECIFIED", "RESOLVED", "IDLE"].contains(name));
    let reasons = Vec::from_iter(names.map(str::to_ascii_lowercase));
    assert!(!reasons.is_empty());
    for (number, reason) in (1..).zip(&reasons) {
        let id = format!("c1-{number}");
        fixture.segment(&id, 0, "region=fra origin=opened outcome=handed_off");
        fixture.emit(1, "bot.handed_off", &id, &format!("reason={reason}"));
    }
    fixture.pass(1_000).await;
    for reason in reasons {
        assert_eq!(fixture.total(&format!("handoffs_{reason}")).await, Some(1.0), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn queue_that_the_first_message_corrects_is_not_visited() {
    let fixture = Fixture::start(64);
    let moved = "origin=opened outcome=classified waitMs=60000 durationMs=60000";
    fixture.segment("c1-1", 1, &format!("{CHAT} queue=triage {moved}"));
    fixture.segment("c1-1", 2, &format!("{CHAT} queue=billing origin=classified"));
    fixture.segment("c1-1", 2, &format!("{CHAT} queue=billing agent=bob waitMs=1000"));
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.of(By::Queue, "billing", "conversations").await, Some(1.0));
    for measure in ["conversations", "offered", "service_level"] {
        assert_eq!(fixture.total(measure).await, Some(1.0), "{measure}");
    }
}

#[tokio::test(start_paused = true)]
async fn segment_whose_end_is_lost_ends_with_the_start_of_the_next() {
    let fixture = Fixture::start(64);
    fixture.segment("c1-1", 1, &format!("{CHAT} queue=triage origin=opened"));
    fixture.segment("c1-1", 2, &format!("{CHAT} queue=billing agent=bob waitMs=0"));
    fixture.pass(HOUR_MS).await;
    assert_eq!(fixture.total("overdue").await, Some(0.0));
}

#[tokio::test(start_paused = true)]
async fn gap_in_the_feed_leaves_nothing_waiting_for_ever() {
    let fixture = Fixture::start(64);
    for id in ["c1-1", "c1-2"] {
        fixture.segment(id, 1, &format!("{CHAT} queue=triage origin=opened"));
    }
    fixture.pass(MINUTE_MS).await;
    fixture.segment("c1-1", 1, &format!("{CHAT} queue=triage agent=ann outcome=closed"));
    let group = &fixture.memory.groups[1];
    let lost = *group.records().feed_range().end();
    fixture.segment("c1-2", 1, &format!("{CHAT} queue=triage agent=ann waitMs=60000"));
    group.drop_events(lost);
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.total("overdue").await, Some(0.0));
    assert_eq!(fixture.total("service_level").await, Some(0.0));
}

#[tokio::test(start_paused = true)]
async fn erased_ticket_leaves_the_backlog() {
    let fixture = Fixture::start(64);
    for id in ["T1-1", "T1-2"] {
        fixture.ticket(id, "status=new", &TicketClock::default());
    }
    fixture.emit(1, "ticket.deleted", "T1-1", "");
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.total("backlog").await, Some(1.0));
}

#[tokio::test(start_paused = true)]
async fn imported_ticket_joins_the_backlog_with_its_age_and_is_not_new() {
    let fixture = Fixture::start(64);
    let created_ms = fixture.context.now_ms();
    fixture.pass(2 * DAY_MS).await;
    let facts = format!("status=open imported=true createdWallMs={created_ms}");
    fixture.ticket("T1-1", &facts, &TicketClock::default());
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.total("backlog").await, Some(1.0));
    assert_eq!(fixture.total("tickets").await, Some(0.0));
    assert!(fixture.total("backlog_age").await.unwrap() > 2.0 * 86_400.0);
}

#[tokio::test(start_paused = true)]
async fn undone_resolution_is_neither_a_resolution_nor_a_reopening() {
    let fixture = Fixture::start(64);
    fixture.resolve("T1-1", "");
    fixture.pass(5_000).await;
    let undone = TicketClock { undoes_resolution: true, ..TicketClock::default() };
    fixture.ticket("T1-1", "status=open", &undone);
    fixture.pass(MINUTE_MS).await;
    for (measure, value) in [
        ("tickets_resolved", Some(0.0)),
        ("tickets_reopened", Some(0.0)),
        ("resolution_time", None),
        ("backlog", Some(1.0)),
    ] {
        assert_eq!(fixture.total(measure).await, value, "{measure}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_resolution_keeps_its_rating() {
    let fixture = Fixture::start(64);
    for rating in ["score=1 agent=ann", "score=5 agent=bob earlierSurveys=1"] {
        fixture.resolve("T1-1", "");
        fixture.emit(1, "survey.scored", "T1-1", rating);
        fixture.pass(DAY_MS).await;
    }
    assert_eq!(fixture.total("tickets_resolved").await, Some(2.0));
    assert_eq!(fixture.of(By::Agent, "ann", "csat").await, Some(0.0));
    assert_eq!(fixture.of(By::Agent, "bob", "csat").await, Some(1.0));
}

#[tokio::test(start_paused = true)]
async fn conversations_that_a_ticket_moves_opens_and_ends_add_to_no_figure() {
    let fixture = Fixture::start(64);
    fixture.segment("c1-1", 1, &format!("{MAIL} origin=opened outcome=routed durationMs=9"));
    let moved = format!("queue=billing {MAIL} origin=routed agent=ann outcome=routed");
    fixture.segment("c1-1", 2, &moved);
    fixture.segment("c1-1", 3, &format!("{MAIL} origin=routed outcome=closed"));
    fixture.segment("c1-2", 1, &format!("{MAIL} origin=opened noReplyDue=true"));
    fixture.pass(2 * DAY_MS).await;
    assert_eq!(fixture.total("conversations").await, Some(1.0));
    assert_eq!(fixture.of(By::Queue, "billing", "conversations").await, Some(1.0));
    for measure in ["received", "handled", "transfers", "abandoned", "overdue"] {
        assert_eq!(fixture.total(measure).await, Some(0.0), "{measure}");
    }
}

#[tokio::test(start_paused = true)]
async fn chat_that_a_supervisor_answers_is_not_abandoned_and_has_no_handle_time() {
    let fixture = Fixture::start(64);
    let replied = "waitMs=5000 replyMs=0 responseMs=5000 firstResponseMs=5000 outcome=closed";
    fixture.segment("c1-1", 1, &format!("{CHAT} queue=triage origin=opened {replied}"));
    fixture.pass(MINUTE_MS).await;
    for measure in ["answered", "handled", "service_level"] {
        assert_eq!(fixture.total(measure).await, Some(1.0), "{measure}");
    }
    assert_eq!(fixture.total("abandoned").await, Some(0.0));
    assert_eq!(fixture.total("aht").await, None);
}
