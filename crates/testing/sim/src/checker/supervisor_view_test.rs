//! Tests of the agent session and queue pause checks, using handwritten histories.

use std::ops::Range;

use serde_json::{Value, json};

use super::conversation::{Completeness, check_history};
use super::history::{Call, History, Outcome};

const ORDER: &str = "linearizability";

/// Builds a history of one agent and one supervisor. Times are in seconds.
#[derive(Default)]
struct SessionHistoryBuilder(History);

impl SessionHistoryBuilder {
    fn call(mut self, op: &'static str, args: Value, times: Range<u64>, value: Value) -> Self {
        self.0.add(call(op, args, times, Outcome::Ok, value));
        self
    }

    /// Adds a call with an unknown outcome.
    fn call_unknown(mut self, op: &'static str, args: Value, from: u64) -> Self {
        self.0.add(call(op, args, from..from, Outcome::Unknown, Value::Null));
        self
    }

    fn log_in(self, times: Range<u64>, session: u64) -> Self {
        let value = json!({ "session": session });
        self.call("login", json!({ "ready": true }), times, value)
    }

    fn log_out(self, times: Range<u64>, session: u64) -> Self {
        self.call("logout", json!({ "session": session }), times, Value::Null)
    }

    fn set_status(self, times: Range<u64>, session: u64, ready: bool) -> Self {
        let args = json!({ "session": session, "ready": ready });
        self.call("capacity", args, times, Value::Null)
    }

    /// Adds an agent list that shows this session and status.
    fn listed(self, times: Range<u64>, session: u64, ready: bool) -> Self {
        let ana = json!({ "session": session, "ready": ready });
        let value = json!({ "agents": { "ana": ana }, "missing": [] });
        self.call("agents", Value::Null, times, value)
    }

    fn pause(self, op: &'static str, times: Range<u64>) -> Self {
        self.call(op, json!({ "queue": "desk" }), times, Value::Null)
    }

    /// Adds a queue list that shows this paused state.
    fn queue(self, times: Range<u64>, paused: bool) -> Self {
        let value = json!({ "paused": { "desk": paused }, "missing": [] });
        self.call("queues", Value::Null, times, value)
    }

    fn assert_valid(&self) {
        assert_eq!(check_history(self.0.calls(), Completeness::Complete).violations, []);
    }

    /// Asserts that the history has a violation. Returns the invariant's name and the number of
    /// calls in the report.
    fn violated_rule(&self) -> (&'static str, usize) {
        let report = check_history(self.0.calls(), Completeness::Complete);
        let found = report.violations.first().expect("expected a violation");
        (found.rule, found.context.len())
    }
}

fn call(op: &'static str, args: Value, times: Range<u64>, outcome: Outcome, value: Value) -> Call {
    let is_supervisor = matches!(op, "agents" | "queues" | "pause" | "resume queue");
    Call {
        id: 0,
        client: if is_supervisor { "staff" } else { "ana" }.to_owned(),
        op: op.into(),
        conversation: String::new(),
        args,
        call_ns: times.start * 1_000_000_000,
        return_ns: Some(times.end * 1_000_000_000),
        outcome,
        value,
    }
}

#[test]
fn agent_is_listed_as_logged_in_until_logout() {
    let builder = SessionHistoryBuilder::default()
        .listed(0..1, 0, false)
        .log_in(2..10, 7)
        .listed(3..4, 0, false)
        .listed(11..12, 7, true)
        // A second browser window joins the session.
        .log_in(13..14, 7)
        .log_out(15..20, 7)
        .listed(16..17, 7, true)
        .listed(21..22, 0, true)
        .log_in(23..24, 9)
        .listed(25..26, 9, true);
    builder.assert_valid();
    assert_eq!(check_history(builder.0.calls(), Completeness::Complete).agents, 1);
}

#[test]
fn detects_lost_login() {
    let not_shown = SessionHistoryBuilder::default().log_in(0..1, 7).listed(2..3, 0, true);
    assert_eq!(not_shown.violated_rule(), (ORDER, 2));
    let new_session = SessionHistoryBuilder::default().log_in(0..1, 7).log_in(2..3, 9);
    assert_eq!(new_session.violated_rule(), (ORDER, 2));
    let another = SessionHistoryBuilder::default().log_in(0..1, 7).listed(2..3, 9, true);
    assert_eq!(another.violated_rule(), (ORDER, 1));
}

#[test]
fn detects_session_that_outlives_logout() {
    let shown =
        SessionHistoryBuilder::default().log_in(0..1, 7).log_out(2..3, 7).listed(4..5, 7, true);
    assert_eq!(shown.violated_rule().0, ORDER);
    let actions = SessionHistoryBuilder::default().log_in(0..1, 7).log_out(2..3, 7).set_status(
        4..5,
        7,
        false,
    );
    assert_eq!(actions.violated_rule().0, ORDER);
    let never_logged_in = SessionHistoryBuilder::default().listed(4..5, 7, true);
    assert_eq!(never_logged_in.violated_rule(), (ORDER, 1));
}

#[test]
fn second_login_keeps_agent_status() {
    let away = || {
        let builder = SessionHistoryBuilder::default().log_in(0..1, 7);
        builder.set_status(2..3, 7, false).log_in(4..5, 7)
    };
    away().listed(6..7, 7, false).assert_valid();
    assert_eq!(away().listed(6..7, 7, true).violated_rule().0, ORDER);
}

#[test]
fn login_with_unknown_outcome_may_or_may_not_take_effect() {
    let lost =
        || SessionHistoryBuilder::default().call_unknown("login", json!({ "ready": true }), 0);
    lost().listed(1..2, 0, true).listed(3..4, 7, true).assert_valid();
    lost().listed(1..2, 0, true).log_in(3..4, 9).assert_valid();
    let two = lost().listed(1..2, 7, true).listed(3..4, 9, true);
    assert_eq!(two.violated_rule().0, ORDER);
    let left = SessionHistoryBuilder::default().log_in(0..1, 7);
    let left = left.call_unknown("logout", json!({ "session": 7 }), 2);
    left.listed(3..4, 7, true).listed(5..6, 0, true).assert_valid();
}

#[test]
fn idle_session_may_expire_after_twelve_hours() {
    let day = 24 * 3_600;
    let builder = || SessionHistoryBuilder::default().log_in(0..1, 7);
    builder().listed(day..day + 1, 0, true).assert_valid();
    let login = builder().listed(day..day + 1, 0, true);
    login.log_in(day + 2..day + 3, 9).assert_valid();
    let early = builder().listed(3_600..3_601, 0, true);
    assert_eq!(early.violated_rule().0, ORDER);
}

#[test]
fn queue_list_reflects_last_acknowledged_pause_or_resume() {
    SessionHistoryBuilder::default()
        .queue(0..1, false)
        .pause("pause", 2..10)
        .queue(3..4, true)
        .queue(5..6, false)
        .queue(11..12, true)
        .pause("resume queue", 13..20)
        .queue(21..22, false)
        .assert_valid();
    let forgotten = SessionHistoryBuilder::default().pause("pause", 2..10).queue(11..12, false);
    let rule = "queue lists reflect acknowledged pauses";
    assert_eq!(forgotten.violated_rule(), (rule, 2));
    let still_paused = SessionHistoryBuilder::default()
        .pause("pause", 2..10)
        .pause("resume queue", 13..20)
        .queue(21..22, true);
    assert_eq!(still_paused.violated_rule(), (rule, 2));
    assert_eq!(SessionHistoryBuilder::default().queue(0..1, true).violated_rule(), (rule, 1));
    SessionHistoryBuilder::default()
        .call_unknown("pause", json!({ "queue": "desk" }), 0)
        .queue(1..2, true)
        .queue(3..4, false)
        .queue(5..6, true)
        .assert_valid();
}
