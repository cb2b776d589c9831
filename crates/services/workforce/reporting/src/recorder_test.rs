//! Tests that the feed's events give each queue, agent and ticket its own figures.

use ports::RecordReplica as _;
use service_kit::{DAY_MS, HOUR_MS, MINUTE_MS};

use crate::service_test::Fixture;
use crate::v1::{ReportGrouping as By, ReportQuery};

const CHAT: &str = "region=fra channel=web thresholdMs=20000 definition=4";
const MAIL: &str =
    "queue=account-de region=fra channel=email asynchronous=true thresholdMs=30000 definition=4";

impl Fixture {
    fn segment(&self, id: &str, index: u32, facts: &str) {
        self.emit(1, "segment.updated", id, &format!("segment={index} {facts}"));
    }

    fn ticket(&self, kind: &str, id: &str, created_ms: u64, facts: &str) {
        self.emit(1, kind, id, &format!("account=mail-de createdWallMs={created_ms} {facts}"));
    }

    /// Returns a measure of one group.
    async fn of(&self, by: By, key: &str, measure: &str) -> Option<f64> {
        let query = ReportQuery { group_by: by.into(), ..ReportQuery::default() };
        let rows = self.report(query).await.rows;
        rows.iter().find(|row| row.key == key)?.values.get(measure).copied()
    }

    async fn in_calendar_time(&self, measure: &str) -> Option<f64> {
        let query = ReportQuery { calendar_time: true, ..ReportQuery::default() };
        self.report(query).await.total?.values.get(measure).copied()
    }
}

#[tokio::test(start_paused = true)]
async fn late_first_reply_misses_the_ticket_sla_even_if_its_policy_is_met() {
    let fixture = Fixture::start(64);
    let created_ms = fixture.context.now_ms();
    let emit = |kind: &str, id: &str, facts: &str| {
        fixture.ticket(kind, id, created_ms, &format!("firstReplyTargetMs={HOUR_MS} {facts}"));
    };
    let resolve = |id: &str| {
        let reply = format!("staffReplied=true firstReplyWallMs={}", fixture.context.now_ms());
        emit("ticket.resolved", id, &format!("status=resolved sla=met {reply}"));
    };
    for id in ["T1-1", "T1-2"] {
        emit("ticket.created", id, "status=new sla=running awaitsFirstReply=true");
    }
    resolve("T1-1");
    fixture.pass(7 * DAY_MS).await;
    let query = ReportQuery { from_wall_ms: created_ms - DAY_MS, ..ReportQuery::default() };
    let ticket_sla =
        async || fixture.report(query.clone()).await.total.unwrap().values["ticket_sla"];
    assert_eq!(Some(ticket_sla().await), Some(0.5));
    resolve("T1-2");
    fixture.pass(MINUTE_MS).await;
    assert_eq!(Some(ticket_sla().await), Some(0.5));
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
    let now_ms = fixture.context.now_ms();
    fixture.segment("c1-1", 1, &format!("{CHAT} queue=triage agent=bob outcome=closed handleMs=9"));
    fixture.emit(1, "survey.scored", "c1-1", "score=1 queue=triage");
    fixture.ticket("ticket.resolved", "T1-1", now_ms, "status=resolved assignee=bob");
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
    let schema = include_str!("../../../../../proto/antiphon/bots/store/v1/bots.proto");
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
async fn mail_that_is_answered_from_its_ticket_as_the_queue_opens_is_in_time() {
    let fixture = Fixture::start(64);
    // The queue is closed from 2027-12-24 at 13:00 UTC until the next day at 23:00.
    fixture.pass(368 * DAY_MS + 2 * HOUR_MS).await;
    let created_ms = fixture.context.now_ms();
    fixture.segment("c1-1", 1, &format!("{MAIL} origin=opened"));
    fixture.ticket("ticket.created", "T1-1", created_ms, "status=new awaitsFirstReply=true");
    let waited_ms = 33 * HOUR_MS + MINUTE_MS;
    fixture.pass(waited_ms).await;
    let replied_ms = created_ms + waited_ms;
    let reply =
        format!("queue=account-de replier=ann conversation=c1-1 firstReplyWallMs={replied_ms}");
    fixture.ticket("ticket.commented", "T1-1", created_ms, &format!("status=pending {reply}"));
    fixture.segment("c1-1", 1, &format!("{MAIL} outcome=closed durationMs={waited_ms}"));
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.total("service_level").await, Some(1.0));
    assert_eq!(fixture.in_calendar_time("service_level").await, Some(0.0));
    assert_eq!(fixture.total("first_reply_time").await, Some(60.0));
    assert_eq!(fixture.of(By::Agent, "ann", "handled").await, Some(1.0));
}

#[tokio::test(start_paused = true)]
async fn late_mail_counts_while_it_waits_and_closing_it_hides_no_miss() {
    let fixture = Fixture::start(64);
    for number in 1..=5 {
        fixture.segment(&format!("c1-{number}"), 1, &format!("{MAIL} origin=opened"));
    }
    fixture.segment("c1-1", 1, &format!("{MAIL} agent=ann waitMs=0 replyMs=9 responseMs=9"));
    // The ticket is resolved in time, and later returns without a new message.
    fixture.segment("c1-2", 1, &format!("{MAIL} outcome=closed durationMs=9"));
    fixture.segment("c1-6", 1, &format!("{MAIL} origin=opened noReplyDue=true"));
    fixture.pass(2 * DAY_MS).await;
    fixture.segment("c1-3", 1, &format!("{MAIL} outcome=closed durationMs={}", 2 * DAY_MS));
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.total("service_level").await, Some(0.25));
    assert_eq!(fixture.total("overdue").await, Some(2.0));
    assert_eq!(fixture.total("conversations").await, Some(5.0));
}

#[tokio::test(start_paused = true)]
async fn reply_from_the_ticket_after_a_snooze_is_handled_and_has_no_target() {
    let fixture = Fixture::start(64);
    let created_ms = fixture.context.now_ms();
    fixture.segment("c1-1", 1, &format!("{MAIL} origin=opened noReplyDue=true"));
    fixture.ticket("ticket.commented", "T1-1", created_ms, "replier=ann conversation=c1-1");
    fixture.segment("c1-1", 1, &format!("{MAIL} outcome=closed durationMs=9"));
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.of(By::Agent, "ann", "handled").await, Some(1.0));
    assert_eq!(fixture.total("service_level").await, None);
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
async fn ticket_that_a_bot_resolved_is_timed_from_its_reopening() {
    let fixture = Fixture::start(64);
    let created_ms = fixture.context.now_ms();
    fixture.ticket("ticket.resolved", "T1-1", created_ms, "status=resolved conversation=c1-1");
    fixture.pass(2 * DAY_MS).await;
    let handoff_ms = fixture.context.now_ms();
    let reopened = format!("status=open handoffWallMs={handoff_ms} awaitsFirstReply=true");
    fixture.ticket("ticket.queued", "T1-1", created_ms, &reopened);
    fixture.pass(10 * MINUTE_MS).await;
    let replied_ms = fixture.context.now_ms();
    let times = format!("handoffWallMs={handoff_ms} firstReplyWallMs={replied_ms}");
    let resolved = format!("status=resolved staffReplied=true {times}");
    fixture.ticket("ticket.resolved", "T1-1", created_ms, &resolved);
    fixture.pass(MINUTE_MS).await;
    for (measure, value) in [
        ("tickets", 1.0),
        ("tickets_reopened", 1.0),
        ("first_reply_time", 600.0),
        ("resolution_time", 600.0),
        ("backlog", 0.0),
    ] {
        assert_eq!(fixture.total(measure).await, Some(value), "{measure}");
    }
}

#[tokio::test(start_paused = true)]
async fn erased_ticket_leaves_the_backlog() {
    let fixture = Fixture::start(64);
    let created_ms = fixture.context.now_ms();
    for id in ["T1-1", "T1-2"] {
        fixture.ticket("ticket.created", id, created_ms, "status=new");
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
    fixture.ticket("report.ticket_restated", "T1-1", created_ms, "status=open imported=true");
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.total("backlog").await, Some(1.0));
    assert_eq!(fixture.total("tickets").await, Some(0.0));
    assert!(fixture.total("backlog_age").await.unwrap() > 2.0 * 86_400.0);
}

#[tokio::test(start_paused = true)]
async fn tickets_that_are_restated_after_a_gap_count_again_with_their_mail() {
    let fixture = Fixture::start(64);
    let created_ms = fixture.context.now_ms();
    fixture.segment("c1-1", 1, &format!("{MAIL} origin=opened"));
    for id in ["T1-1", "T1-2"] {
        fixture.ticket("ticket.created", id, created_ms, "status=new");
    }
    fixture.pass(MINUTE_MS).await;
    fixture.ticket("ticket.resolved", "T1-2", created_ms, "status=resolved");
    let group = &fixture.memory.groups[1];
    let lost = *group.records().feed_range().end();
    fixture.emit(1, "agent.status_changed", "ann", "status=offline");
    group.drop_events(lost);
    fixture.pass(MINUTE_MS).await;
    let events = Vec::from_iter(group.records().events_after(0));
    assert!(events.iter().any(|entry| entry.event.kind == "report.events_lost"));

    let waiting = "status=new waitingConversation=c1-1";
    fixture.ticket("report.ticket_restated", "T1-1", created_ms, waiting);
    fixture.ticket("report.ticket_restated", "T1-2", created_ms, "status=resolved");
    fixture.pass(5 * DAY_MS).await;
    for measure in ["backlog", "tickets_resolved", "overdue"] {
        assert_eq!(fixture.total(measure).await, Some(1.0), "{measure}");
    }
}

#[tokio::test(start_paused = true)]
async fn first_reply_goes_to_its_author_and_the_ticket_stays_with_its_assignee() {
    let fixture = Fixture::start(64);
    let created_ms = fixture.context.now_ms();
    let waiting = "status=open assignee=bob awaitsFirstReply=true";
    fixture.ticket("ticket.created", "T1-1", created_ms, waiting);
    fixture.pass(5 * DAY_MS).await;
    assert_eq!(fixture.of(By::Agent, "bob", "first_reply_in_time").await, Some(0.0));

    let reply = format!("firstReplier=ann firstReplyWallMs={}", fixture.context.now_ms());
    let answered = format!("status=open assignee=bob {reply}");
    fixture.ticket("ticket.commented", "T1-1", created_ms, &answered);
    fixture.pass(MINUTE_MS).await;
    for (agent, measure, value) in [
        ("ann", "first_reply_in_time", Some(0.0)),
        ("ann", "backlog", Some(0.0)),
        ("ann", "tickets_reopened", Some(0.0)),
        ("bob", "first_reply_time", None),
        ("bob", "backlog", Some(1.0)),
        ("bob", "tickets", Some(1.0)),
    ] {
        assert_eq!(fixture.of(By::Agent, agent, measure).await, value, "{measure} of {agent}");
    }

    fixture.ticket("report.reply_undone", "T1-1", created_ms, waiting);
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.of(By::Agent, "ann", "first_reply_time").await, None);
    assert_eq!(fixture.of(By::Agent, "bob", "first_reply_in_time").await, Some(0.0));
}

#[tokio::test(start_paused = true)]
async fn late_first_reply_has_its_time_although_the_ticket_was_resolved_without_it() {
    let fixture = Fixture::start(64);
    let created_ms = fixture.context.now_ms();
    let emit = |kind: &str, id: &str, facts: &str| {
        fixture.ticket(kind, id, created_ms, &format!("firstReplyTargetMs={HOUR_MS} {facts}"));
    };
    let reply = |id: &str| {
        let facts = format!("status=open firstReplyWallMs={}", fixture.context.now_ms());
        emit("ticket.commented", id, &facts);
    };
    for id in ["T1-1", "T1-2"] {
        emit("ticket.created", id, "status=new awaitsFirstReply=true");
    }
    reply("T1-1");
    fixture.pass(2 * HOUR_MS).await;
    emit("ticket.resolved", "T1-2", "status=resolved");
    fixture.pass(2 * HOUR_MS).await;
    emit("ticket.updated", "T1-2", "status=open changed=status awaitsFirstReply=true");
    reply("T1-2");
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.in_calendar_time("first_reply_time").await, Some(7_200.0));
    assert_eq!(fixture.in_calendar_time("first_reply_in_time").await, Some(0.5));
}

#[tokio::test(start_paused = true)]
async fn undone_reply_leaves_its_segment_until_another_replaces_it() {
    let fixture = Fixture::start(64);
    let now_ms = fixture.context.now_ms();
    let replied = format!("{MAIL} agent=ann waitMs=0 replyMs=0 responseMs=0 firstResponseMs=0");
    let ticket = "status=open conversation=c1-1";
    let undo = format!("{ticket} repliedWallMs={now_ms}");
    fixture.segment("c1-1", 1, &replied);
    // An earlier reply in the same segment stands.
    let second = format!("{undo} previousReplyWallMs={now_ms}");
    fixture.ticket("report.reply_undone", "T1-1", now_ms, &second);
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.total("service_level").await, Some(1.0));

    fixture.ticket("report.reply_undone", "T1-1", now_ms, &undo);
    fixture.segment("c1-1", 1, &format!("{replied} outcome=closed durationMs={MINUTE_MS}"));
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.total("service_level").await, None);
    assert_eq!(fixture.total("handled").await, Some(0.0));

    fixture.ticket("ticket.commented", "T1-1", now_ms, &format!("{ticket} replier=ann"));
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.total("service_level").await, Some(1.0));
    assert_eq!(fixture.of(By::Agent, "ann", "handled").await, Some(1.0));
}

#[tokio::test(start_paused = true)]
async fn snoozed_mail_keeps_its_target_until_it_is_answered_or_needs_no_reply() {
    let fixture = Fixture::start(64);
    let wait = |number: u32, wait: &str| {
        let facts = format!("unanswered=c1-{number} wait={wait}");
        fixture.emit(1, "report.wait_changed", &format!("T1-{number}"), &facts);
    };
    for number in 1..=5 {
        let closed = format!("{MAIL} origin=opened outcome=closed durationMs=9");
        fixture.segment(&format!("c1-{number}"), 1, &closed);
        wait(number, "open");
    }
    fixture.pass(HOUR_MS).await;
    assert_eq!(fixture.total("service_level").await, None);

    wait(1, "answered");
    wait(2, "dropped");
    fixture.pass(2 * DAY_MS).await;
    assert_eq!(fixture.total("service_level").await, Some(0.25));
    assert_eq!(fixture.total("overdue").await, Some(3.0));

    wait(3, "answered");
    wait(4, "dropped");
    fixture.emit(1, "ticket.deleted", "T1-5", "unanswered=c1-5");
    fixture.pass(MINUTE_MS).await;
    assert_eq!(fixture.total("service_level").await, Some(0.25));
    assert_eq!(fixture.total("overdue").await, Some(0.0));
}

#[tokio::test(start_paused = true)]
async fn undone_resolution_is_neither_a_resolution_nor_a_reopening() {
    let fixture = Fixture::start(64);
    let now_ms = fixture.context.now_ms();
    fixture.ticket("ticket.resolved", "T1-1", now_ms, "status=resolved staffReplied=true");
    fixture.pass(5_000).await;
    fixture.ticket("report.reply_undone", "T1-1", now_ms, "status=open undoesResolution=true");
    fixture.ticket("ticket.updated", "T1-1", now_ms, "status=open changed=status");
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
async fn mail_has_the_target_of_the_sla_policy_unless_its_queue_has_one() {
    let fixture = Fixture::start(64);
    fixture.tickets.0.lock().sla_reply_ms = Some(HOUR_MS);
    let patient = MAIL.replace("thresholdMs=30000", &format!("thresholdMs={}", 8 * HOUR_MS));
    fixture.segment("c1-1", 1, &format!("{MAIL} origin=opened"));
    fixture.segment("c1-2", 1, &format!("{patient} origin=opened"));
    fixture.pass(2 * HOUR_MS).await;
    assert_eq!(fixture.in_calendar_time("overdue").await, Some(1.0));
}

#[tokio::test(start_paused = true)]
async fn reply_from_the_ticket_is_handled_although_an_assignment_has_ended_its_conversation() {
    let fixture = Fixture::start(64);
    let now_ms = fixture.context.now_ms();
    for (number, replier) in [(1, "noah"), (2, "system:dev")] {
        let (id, ticket) = (format!("c1-{number}"), format!("T1-{number}"));
        fixture.segment(&id, 1, &format!("{MAIL} origin=opened outcome=closed durationMs=9"));
        fixture.emit(1, "report.wait_changed", &ticket, &format!("unanswered={id} wait=open"));
        let reply = format!("replier={replier} conversation={id}");
        fixture.ticket("ticket.commented", &ticket, now_ms, &reply);
        fixture.emit(1, "report.wait_changed", &ticket, &format!("unanswered={id} wait=answered"));
    }
    fixture.pass(MINUTE_MS).await;
    for (agent, measure, value) in [
        ("noah", "handled", Some(1.0)),
        ("noah", "received", Some(1.0)),
        ("system:dev", "handled", None),
        ("", "handled", Some(1.0)),
        ("", "service_level", None),
    ] {
        assert_eq!(fixture.of(By::Agent, agent, measure).await, value, "{measure} of {agent}");
    }
    assert_eq!(fixture.total("service_level").await, Some(1.0));
}

#[tokio::test(start_paused = true)]
async fn late_ticket_stays_late_in_a_closed_queue_with_a_longer_target() {
    let fixture = Fixture::start(64);
    // The queue `account-de` is closed from 2027-12-24 at 13:00 UTC until the next day at 23:00.
    fixture.pass(368 * DAY_MS + 2 * HOUR_MS).await;
    let created_ms = fixture.context.now_ms();
    let waiting = "status=new awaitsFirstReply=true";
    let in_triage = format!("{waiting} queue=triage firstReplyTargetMs={HOUR_MS}");
    fixture.ticket("ticket.created", "T1-1", created_ms, &in_triage);
    fixture.pass(2 * HOUR_MS).await;
    let moved = format!("{waiting} queue=account-de changed=queue moved=true previousQueue=triage");
    fixture.ticket("ticket.updated", "T1-1", created_ms, &moved);
    fixture.pass(HOUR_MS).await;
    assert_eq!(fixture.total("first_reply_in_time").await, Some(0.0));

    let reply = format!("staffReplied=true firstReplyWallMs={}", fixture.context.now_ms());
    let resolved = format!("status=resolved queue=account-de {reply}");
    fixture.ticket("ticket.resolved", "T1-1", created_ms, &resolved);
    fixture.pass(MINUTE_MS).await;
    for (measure, value) in
        [("first_reply_in_time", 0.0), ("first_reply_time", 7_200.0), ("resolution_time", 7_200.0)]
    {
        assert_eq!(fixture.total(measure).await, Some(value), "{measure}");
    }
}
