//! Tests of the conversation checker, using handwritten histories in the JSON Lines format.

use std::fmt::Write as _;
use std::ops::Range;

use super::conversation::{Completeness, HistoryReport, check_history};
use super::history::History;

/// Builds a history with one call per line. Times are in milliseconds.
#[derive(Default)]
struct HistoryBuilder {
    lines: String,
    count: u64,
    conversation: Option<&'static str>,
}

impl HistoryBuilder {
    fn call(mut self, op: &str, args: &str, from: u64, to: Option<u64>, end: &str) -> Self {
        self.count += 1;
        let returned = to.map_or(String::new(), |to| format!("\"return_ns\":{},", to * 1_000_000));
        writeln!(
            self.lines,
            "{{\"id\":{},\"client\":\"c{}\",\"op\":\"{op}\",\"conversation\":\"{}\",\"args\":{args},\"call_ns\":{},{returned}{end}}}",
            self.count,
            self.count,
            self.conversation.unwrap_or("c"),
            from * 1_000_000
        )
        .unwrap();
        self
    }

    /// Directs subsequent calls to `conversation`.
    fn in_conversation(mut self, conversation: &'static str) -> Self {
        self.conversation = Some(conversation);
        self
    }

    /// Adds a send that was acknowledged at `sequence`.
    fn send(self, id: &str, times: Range<u64>, sequence: u64) -> Self {
        let args = format!("{{\"id\":\"{id}\"}}");
        let end = format!("\"outcome\":\"ok\",\"value\":{{\"sequence\":{sequence}}}");
        self.call("send", &args, times.start, Some(times.end), &end)
    }

    /// Adds a send with an unknown outcome.
    fn send_unknown(self, id: &str, from: u64) -> Self {
        let args = format!("{{\"id\":\"{id}\"}}");
        self.call("send", &args, from, None, "\"outcome\":\"unknown\"")
    }

    /// Adds a read that returned `messages` and items up to `last`.
    fn read(self, times: Range<u64>, last: u64, messages: &[(u64, &str)]) -> Self {
        let messages = serde_json::to_string(messages).unwrap();
        let value = format!("{{\"last\":{last},\"messages\":{messages},\"ended\":false}}");
        self.read_as(times, &value)
    }

    fn read_as(self, times: Range<u64>, value: &str) -> Self {
        let end = format!("\"outcome\":\"ok\",\"value\":{value}");
        self.call("read", "null", times.start, Some(times.end), &end)
    }

    fn refused(self, op: &str, args: &str, times: Range<u64>, reason: &str) -> Self {
        let end = format!("\"outcome\":\"refused\",\"value\":{{\"reason\":\"{reason}\"}}");
        self.call(op, args, times.start, Some(times.end), &end)
    }

    fn accept(self, times: Range<u64>, epoch: u64) -> Self {
        let end = format!("\"outcome\":\"ok\",\"value\":{{\"epoch\":{epoch}}}");
        self.call("accept", "{}", times.start, Some(times.end), &end)
    }

    /// Adds a successful agent action that used `epoch` as the conversation's fencing token.
    fn action(self, op: &str, times: Range<u64>, epoch: u64) -> Self {
        let args = format!("{{\"epoch\":{epoch}}}");
        self.call(op, &args, times.start, Some(times.end), "\"outcome\":\"ok\"")
    }

    /// Adds a complete list of open conversations, containing `conversations` and one unrelated
    /// conversation.
    fn list(self, times: Range<u64>, conversations: &str) -> Self {
        let unrelated = r#""c-1":{"ended":false,"epoch":0}"#;
        let shown = format!("{{{unrelated}{conversations}}}");
        let value = format!("{{\"whole\":true,\"conversations\":{shown}}}");
        let end = format!("\"outcome\":\"ok\",\"value\":{value}");
        self.call("list", "null", times.start, Some(times.end), &end)
    }

    fn report(&self) -> HistoryReport {
        let history = History::read(self.lines.as_bytes()).expect("the history should parse");
        check_history(history.calls(), Completeness::Complete)
    }

    fn assert_valid(&self) {
        let report = self.report();
        assert_eq!(report.violations, []);
        assert_eq!(report.undecided, [""; 0]);
        assert_eq!(report.conversations, 1);
    }

    /// Asserts that the history has a violation and returns the name of the invariant.
    fn violated_rule(&self) -> &'static str {
        let report = self.report();
        let found = report.violations.first().expect("expected a violation");
        assert!(!found.context.is_empty(), "{found}");
        assert!(found.subject.contains("conversation c"), "{found}");
        found.rule
    }
}

const ORDER: &str = "linearizability";

#[test]
fn accepts_linearizable_history() {
    HistoryBuilder::default()
        .send("a", 0..10, 2)
        .read(11..12, 2, &[(2, "a")])
        .send("b", 13..30, 4)
        .read(14..20, 3, &[(2, "a")])
        .read(21..29, 5, &[(2, "a"), (4, "b")])
        .read(31..40, 5, &[(2, "a"), (4, "b")])
        .assert_valid();
}

#[test]
fn detects_lost_update() {
    let builder = HistoryBuilder::default().send("a", 0..10, 2).send("b", 11..20, 4).read(
        21..30,
        4,
        &[(2, "a")],
    );
    let report = builder.report();
    assert_eq!(builder.violated_rule(), ORDER);
    let shown = &report.violations[0].context;
    assert_eq!(shown.len(), 2, "expected the send and the read that misses it: {shown:?}");
}

#[test]
fn detects_stale_read() {
    let stale = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .send("b", 11..50, 4)
        .read(12..20, 4, &[(2, "a"), (4, "b")])
        .read(21..30, 2, &[(2, "a")]);
    assert_eq!(stale.violated_rule(), ORDER);
    let sequence_regresses = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .read(12..20, 5, &[(2, "a")])
        .read(21..30, 4, &[(2, "a")]);
    assert_eq!(sequence_regresses.violated_rule(), ORDER);
}

#[test]
fn detects_duplicate_after_unknown_outcome() {
    let builder = HistoryBuilder::default().send("x", 0..1, 2).send_unknown("a", 2).read(
        11..12,
        4,
        &[(2, "x"), (3, "a"), (4, "a")],
    );
    let report = builder.report();
    assert_eq!(report.violations[0].rule, "requests are idempotent");
}

#[test]
fn detects_order_that_contradicts_acknowledgments() {
    let builder = HistoryBuilder::default().send("a", 0..10, 7).send("b", 11..20, 4).read(
        0..40,
        7,
        &[(4, "b"), (7, "a")],
    );
    assert_eq!(builder.violated_rule(), ORDER);
    let by_reads = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .send_unknown("b", 11)
        .send_unknown("c", 12)
        .read(20..21, 4, &[(2, "a"), (4, "b")])
        .read(22..23, 4, &[(2, "a"), (3, "c"), (4, "b")]);
    assert_eq!(by_reads.violated_rule(), ORDER);
}

#[test]
fn unknown_outcome_may_take_effect_late_or_never() {
    HistoryBuilder::default()
        .send("a", 0..10, 2)
        .send_unknown("b", 11)
        .send_unknown("never", 12)
        .read(20..21, 2, &[(2, "a")])
        .send("c", 22..30, 3)
        .read(31..32, 9, &[(2, "a"), (3, "c"), (9, "b")])
        .assert_valid();
    let before_its_call = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .read(11..12, 3, &[(2, "a"), (3, "b")])
        .send_unknown("b", 20);
    assert_eq!(before_its_call.violated_rule(), ORDER);
}

#[test]
fn retry_keeps_sequence_number_even_after_close() {
    let again = HistoryBuilder::default().send("a", 0..10, 2).action("close", 11..20, 3).send(
        "a",
        21..30,
        2,
    );
    again.assert_valid();
    let another = HistoryBuilder::default().send("a", 0..10, 2).send("a", 21..30, 3);
    let report = another.report();
    assert_eq!(report.violations[0].rule, "requests are idempotent");
}

#[test]
fn detects_writes_after_conversation_ends() {
    let after_close = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .action("close", 11..20, 3)
        .send("b", 21..30, 4);
    assert_eq!(after_close.violated_rule(), ORDER);
    let after_refusal = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .refused("close", "{}", 11..20, "CONVERSATION_CLOSED")
        .send("b", 21..30, 4);
    assert_eq!(after_refusal.violated_rule(), ORDER);
    let closed_twice = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .action("close", 11..20, 3)
        .action("close", 21..30, 4);
    assert_eq!(closed_twice.violated_rule(), ORDER);
    let ended = r#"{"last":4,"messages":[[2,"a"]],"ended":true,"epoch":4}"#;
    let grows = r#"{"last":5,"messages":[[2,"a"]],"ended":true,"epoch":4}"#;
    let builder = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .action("close", 11..20, 3)
        .read_as(21..22, ended)
        .read_as(23..24, ended);
    builder.assert_valid();
    assert_eq!(builder.read_as(25..26, grows).violated_rule(), ORDER);
    HistoryBuilder::default()
        .send("a", 0..10, 2)
        .action("close", 11..40, 3)
        .send("b", 12..30, 3)
        .assert_valid();
}

#[test]
fn detects_action_in_stale_epoch() {
    let late = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .accept(11..20, 2)
        .accept(21..30, 4)
        .action("hold", 31..40, 2);
    assert_eq!(late.violated_rule(), ORDER);
    let twice = HistoryBuilder::default().send("a", 0..10, 2).accept(11..20, 2).accept(21..30, 2);
    assert_eq!(twice.violated_rule(), ORDER);
    let transferred = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .accept(11..20, 2)
        .action("transfer", 21..30, 2)
        .action("hold", 31..40, 2);
    assert_eq!(transferred.violated_rule(), ORDER);
    HistoryBuilder::default()
        .send("a", 0..10, 2)
        .accept(11..20, 2)
        .action("hold", 21..30, 2)
        .action("resume", 31..40, 2)
        .action("transfer", 41..50, 2)
        .accept(51..60, 4)
        .action("close", 61..70, 4)
        .assert_valid();
}

#[test]
fn detects_refused_or_unsent_message_in_read() {
    let refused = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .refused("send", r#"{"id":"b"}"#, 11..20, "RATE_LIMITED")
        .read(30..31, 3, &[(2, "a"), (3, "b")]);
    assert_eq!(refused.violated_rule(), "a refusal is final");
    let phantom =
        HistoryBuilder::default().send("a", 0..10, 2).read(30..31, 3, &[(2, "a"), (3, "b")]);
    assert_eq!(phantom.violated_rule(), "every message was sent by a client");
    let history = History::read(phantom.lines.as_bytes()).unwrap();
    let cut = check_history(history.calls(), Completeness::Truncated);
    assert_eq!(cut.violations, []);
    assert_eq!(cut.undecided, ["c"]);
}

#[test]
fn message_refused_by_closed_conversation_may_only_open_the_next() {
    let refused = || {
        let args = r#"{"id":"b"}"#;
        let sent = HistoryBuilder::default().send("a", 0..10, 2);
        sent.refused("send", args, 11..20, "CONVERSATION_CLOSED")
    };
    let next = refused().in_conversation("d").read(30..31, 1, &[(1, "b")]);
    assert_eq!(next.report().violations, []);
    let itself = refused().read(30..31, 3, &[(2, "a"), (3, "b")]);
    assert_eq!(itself.violated_rule(), "a refusal is final");
}

#[test]
fn message_refused_by_unavailable_queue_may_open_conversation_later() {
    let begun = |reason| {
        let builder = HistoryBuilder::default().in_conversation("").refused(
            "open",
            r#"{"id":"b"}"#,
            0..10,
            reason,
        );
        builder.in_conversation("c").read(30..31, 1, &[(1, "b")])
    };
    begun("QUEUE_PAUSED").assert_valid();
    begun("QUEUE_CLOSED").assert_valid();
    assert_eq!(begun("ACCOUNT_NOT_FOUND").violated_rule(), "a refusal is final");
}

#[test]
fn acknowledged_conversation_is_always_found() {
    let gone = HistoryBuilder::default().send("a", 0..10, 2).refused(
        "read",
        "null",
        11..12,
        "CONVERSATION_NOT_FOUND",
    );
    assert_eq!(gone.violated_rule(), ORDER);
    HistoryBuilder::default()
        .refused("read", "null", 0..1, "CONVERSATION_NOT_FOUND")
        .send("a", 2..10, 2)
        .assert_valid();
}

#[test]
fn supervisor_list_reflects_acknowledged_calls() {
    let shown = |ended: bool, epoch: u64| format!(",\"c\":{{\"ended\":{ended},\"epoch\":{epoch}}}");
    HistoryBuilder::default()
        .list(0..1, "")
        .send("a", 2..10, 2)
        .list(11..12, &shown(false, 0))
        .accept(13..20, 2)
        .list(14..30, &shown(false, 0))
        .list(31..32, &shown(false, 2))
        .action("close", 33..40, 2)
        .list(41..42, &shown(true, 3))
        .list(43..44, "")
        .assert_valid();
    let omits_open_conversation =
        HistoryBuilder::default().send("a", 0..10, 2).list(11..12, "").send("b", 13..20, 3);
    assert_eq!(omits_open_conversation.violated_rule(), ORDER);
    let earlier_epoch = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .accept(11..20, 2)
        .list(21..22, &shown(false, 1));
    assert_eq!(earlier_epoch.violated_rule(), ORDER);
    let open_again = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .action("close", 11..20, 2)
        .list(21..22, &shown(false, 3));
    assert_eq!(open_again.violated_rule(), ORDER);
}

#[test]
fn list_missing_a_whole_cell_is_ignored_for_that_cell() {
    let builder = HistoryBuilder::default().in_conversation("d-7").send("a", 0..10, 2);
    let builder = builder.list(11..12, "").send("b", 13..20, 3);
    assert_eq!(builder.report().violations, []);
}

#[test]
fn accepts_external_history_with_fewer_fields() {
    HistoryBuilder::default()
        .send("a", 0..10, 1)
        .read_as(11..12, r#"[[1,"a"]]"#)
        .send("b", 13..20, 2)
        .read_as(21..22, r#"[[1,"a"],[2,"b"]]"#)
        .assert_valid();
    let stale = HistoryBuilder::default()
        .send("a", 0..10, 1)
        .send("b", 13..20, 2)
        .read_as(21..22, r#"[[1,"a"]]"#);
    assert_eq!(stale.violated_rule(), ORDER);
    let error = History::read("\n{\"id\":1}\n".as_bytes()).unwrap_err();
    assert!(error.to_string().starts_with("line 2: "), "{error}");
}

#[test]
fn history_round_trips_and_concurrent_calls_are_counted() {
    let builder = HistoryBuilder::default()
        .send("a", 0..10, 2)
        .send("b", 5..20, 3)
        .send_unknown("c", 30)
        .read(40..41, 3, &[(2, "a"), (3, "b")]);
    let history = History::read(builder.lines.as_bytes()).unwrap();
    let mut written = Vec::new();
    history.write(&mut written).unwrap();
    assert_eq!(History::read(&written[..]).unwrap().calls(), history.calls());
    let report = builder.report();
    assert_eq!(report.calls, 3, "message c was never observed, so it is omitted");
    assert_eq!(report.concurrent_calls, 1);
}
