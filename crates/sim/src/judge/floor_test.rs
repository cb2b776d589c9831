//! Tests of the agent session and queue pause checks, using handwritten histories.

use serde_json::{Value, json};

use super::conversation::{Extent, judge};
use super::history::{Call, History, Outcome};

const ORDER: &str = "linearizability";

/// Builds a history of one agent and one supervisor. Times are in seconds.
#[derive(Default)]
struct Told(History);

impl Told {
    fn call(mut self, op: &'static str, args: Value, times: (u64, u64), value: Value) -> Self {
        self.0.add(call(op, args, times, (Outcome::Ok, value)));
        self
    }

    /// Adds a call with an unknown outcome.
    fn lost(mut self, op: &'static str, args: Value, from: u64) -> Self {
        let end = (Outcome::Unknown, Value::Null);
        self.0.add(call(op, args, (from, from), end));
        self
    }

    fn log_in(self, times: (u64, u64), session: u64) -> Self {
        let value = json!({ "session": session });
        self.call("login", json!({ "ready": true }), times, value)
    }

    fn log_out(self, times: (u64, u64), session: u64) -> Self {
        self.call("logout", json!({ "session": session }), times, Value::Null)
    }

    fn choose(self, times: (u64, u64), session: u64, ready: bool) -> Self {
        let args = json!({ "session": session, "ready": ready });
        self.call("capacity", args, times, Value::Null)
    }

    /// Adds an agent list that shows this session and status.
    fn shown(self, times: (u64, u64), session: u64, ready: bool) -> Self {
        let ana = json!({ "session": session, "ready": ready });
        let value = json!({ "agents": { "ana": ana }, "missing": [] });
        self.call("agents", Value::Null, times, value)
    }

    fn pause(self, op: &'static str, times: (u64, u64)) -> Self {
        self.call(op, json!({ "queue": "desk" }), times, Value::Null)
    }

    /// Adds a queue list that shows this paused state.
    fn queue(self, times: (u64, u64), paused: bool) -> Self {
        let value = json!({ "paused": { "desk": paused }, "missing": [] });
        self.call("queues", Value::Null, times, value)
    }

    fn holds(&self) {
        assert_eq!(judge(self.0.calls(), Extent::Whole).violations, []);
    }

    /// Asserts that the history has a violation. Returns the invariant's name and the number of
    /// calls in the report.
    fn breaks(&self) -> (&'static str, usize) {
        let judged = judge(self.0.calls(), Extent::Whole);
        let found = judged.violations.first().expect("expected a violation");
        (found.rule, found.before.len())
    }
}

fn call(
    op: &'static str,
    args: Value,
    (from, to): (u64, u64),
    (outcome, value): (Outcome, Value),
) -> Call {
    let is_staff = matches!(op, "agents" | "queues" | "pause" | "resume queue");
    Call {
        id: 0,
        client: if is_staff { "staff" } else { "ana" }.to_owned(),
        op: op.into(),
        conversation: String::new(),
        args,
        call_ns: from * 1_000_000_000,
        return_ns: Some(to * 1_000_000_000),
        outcome,
        value,
    }
}

#[test]
fn agent_is_listed_as_logged_in_until_logout() {
    let told = Told::default()
        .shown((0, 1), 0, false)
        .log_in((2, 10), 7)
        .shown((3, 4), 0, false)
        .shown((11, 12), 7, true)
        // A second browser window joins the session.
        .log_in((13, 14), 7)
        .log_out((15, 20), 7)
        .shown((16, 17), 7, true)
        .shown((21, 22), 0, true)
        .log_in((23, 24), 9)
        .shown((25, 26), 9, true);
    told.holds();
    assert_eq!(judge(told.0.calls(), Extent::Whole).agents, 1);
}

#[test]
fn detects_lost_login() {
    let not_shown = Told::default().log_in((0, 1), 7).shown((2, 3), 0, true);
    assert_eq!(not_shown.breaks(), (ORDER, 2));
    let began_anew = Told::default().log_in((0, 1), 7).log_in((2, 3), 9);
    assert_eq!(began_anew.breaks(), (ORDER, 2));
    let another = Told::default().log_in((0, 1), 7).shown((2, 3), 9, true);
    assert_eq!(another.breaks(), (ORDER, 1));
}

#[test]
fn detects_session_that_outlives_logout() {
    let shown = Told::default()
        .log_in((0, 1), 7)
        .log_out((2, 3), 7)
        .shown((4, 5), 7, true);
    assert_eq!(shown.breaks().0, ORDER);
    let acts = Told::default()
        .log_in((0, 1), 7)
        .log_out((2, 3), 7)
        .choose((4, 5), 7, false);
    assert_eq!(acts.breaks().0, ORDER);
    let nobody = Told::default().shown((4, 5), 7, true);
    assert_eq!(nobody.breaks(), (ORDER, 1));
}

#[test]
fn second_login_keeps_agent_status() {
    let away = || {
        let told = Told::default().log_in((0, 1), 7);
        told.choose((2, 3), 7, false).log_in((4, 5), 7)
    };
    away().shown((6, 7), 7, false).holds();
    assert_eq!(away().shown((6, 7), 7, true).breaks().0, ORDER);
}

#[test]
fn login_with_unknown_outcome_may_or_may_not_take_effect() {
    let lost = || Told::default().lost("login", json!({ "ready": true }), 0);
    lost().shown((1, 2), 0, true).shown((3, 4), 7, true).holds();
    lost().shown((1, 2), 0, true).log_in((3, 4), 9).holds();
    let two = lost().shown((1, 2), 7, true).shown((3, 4), 9, true);
    assert_eq!(two.breaks().0, ORDER);
    let left = Told::default().log_in((0, 1), 7);
    let left = left.lost("logout", json!({ "session": 7 }), 2);
    left.shown((3, 4), 7, true).shown((5, 6), 0, true).holds();
}

#[test]
fn idle_session_may_expire_after_twelve_hours() {
    let day = 24 * 3_600;
    let told = || Told::default().log_in((0, 1), 7);
    told().shown((day, day + 1), 0, true).holds();
    let login = told().shown((day, day + 1), 0, true);
    login.log_in((day + 2, day + 3), 9).holds();
    let early = told().shown((3_600, 3_601), 0, true);
    assert_eq!(early.breaks().0, ORDER);
}

#[test]
fn queue_list_reflects_last_acknowledged_pause_or_resume() {
    Told::default()
        .queue((0, 1), false)
        .pause("pause", (2, 10))
        .queue((3, 4), true)
        .queue((5, 6), false)
        .queue((11, 12), true)
        .pause("resume queue", (13, 20))
        .queue((21, 22), false)
        .holds();
    let forgotten = Told::default()
        .pause("pause", (2, 10))
        .queue((11, 12), false);
    let rule = "queue lists reflect acknowledged pauses";
    assert_eq!(forgotten.breaks(), (rule, 2));
    let goes_on = Told::default()
        .pause("pause", (2, 10))
        .pause("resume queue", (13, 20))
        .queue((21, 22), true);
    assert_eq!(goes_on.breaks(), (rule, 2));
    assert_eq!(Told::default().queue((0, 1), true).breaks(), (rule, 1));
    Told::default()
        .lost("pause", json!({ "queue": "desk" }), 0)
        .queue((1, 2), true)
        .queue((3, 4), false)
        .queue((5, 6), true)
        .holds();
}
