//! Checks supervisors' agent and queue lists against acknowledged logins, status changes and queue
//! pauses.
//!
//! Each agent is checked for linearizability. Queues are not linearizable, because a pause reaches
//! one cell at a time. A list may show either state while a pause is in flight or has an unknown
//! outcome, but otherwise it must match the last pause or resume.
//!
//! Queue and agent statistics are checked in `invariants::stats_match_state`, and conversation
//! lists in `conversation`.

use std::collections::BTreeMap;

use super::ViolationReport;
use super::conversation::{check_linearizable, format_call};
use super::history::{Call, Outcome};
use super::linear::{SequentialModel, TimedOp};

/// Inactivity after which a session may have expired, in nanoseconds. Sessions expire after 12
/// hours, and this leaves a margin for fast clocks.
const SESSION_EXPIRY_NS: u64 = 11 * 3_600 * 1_000_000_000;
/// The name of the invariant on queue lists.
const PAUSE_RULE: &str = "queue lists reflect acknowledged pauses";

/// Checks all agents and queues in a history. Returns the number of agents and the violations
/// found.
pub fn check(calls: &[Call]) -> (usize, Vec<ViolationReport>) {
    let agents = agents(calls);
    let count = agents.len();
    let orders = agents.into_iter().filter_map(|(name, calls)| {
        check_linearizable(&SessionModel, &format!("agent {name}"), calls, weaken)
    });
    let queues = queues(calls);
    let pauses = queues.iter().filter_map(|(name, queue)| queue.find_stale_list(name));
    (count, orders.chain(pauses).collect())
}

/// An operation on an agent's session, or an observation of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SessionOp {
    /// The agent logged in. `session` is set if known, and `ready` is the initial status of a new
    /// session.
    LogIn { session: Option<u64>, ready: bool },
    /// The agent logged out.
    LogOut { session: u64 },
    /// The agent changed status to ready or not ready.
    SetStatus { session: u64, ready: bool },
    /// The session expired through inactivity.
    Expire,
    /// An agent list showed this state. Session 0 means logged out.
    Listed { session: u64, ready: bool },
}

/// The state of an agent in the sequential model.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum SessionModelState {
    /// The agent is logged out.
    LoggedOut,
    /// The agent is logged in. `session` is set once any client has observed it.
    LoggedIn { session: Option<u64>, ready: bool },
}

/// The sequential model of an agent's session.
struct SessionModel;

impl SequentialModel for SessionModel {
    type Op = SessionOp;
    type State = SessionModelState;

    fn initial_state(&self) -> SessionModelState {
        SessionModelState::LoggedOut
    }

    fn step(&self, state: &SessionModelState, op: &SessionOp) -> Option<SessionModelState> {
        // An action carries session 0 until the agent's client learns its session number.
        let current_session = |session: u64| match *state {
            SessionModelState::LoggedOut => None,
            SessionModelState::LoggedIn { session: had, ready } => match had {
                Some(had) => (session == 0 || session == had).then_some((had, ready)),
                None => Some((session, ready)),
            },
        };
        let known = |session: u64| Some(session).filter(|session| *session > 0);
        match (*op, *state) {
            (SessionOp::LogIn { session, ready }, SessionModelState::LoggedOut) => {
                Some(SessionModelState::LoggedIn { session, ready })
            }
            // A second device joins the existing session without changing the agent's status.
            (SessionOp::LogIn { session, .. }, SessionModelState::LoggedIn { .. }) => {
                let (session, ready) = current_session(session.unwrap_or(0))?;
                Some(SessionModelState::LoggedIn { session: known(session), ready })
            }
            (SessionOp::LogOut { session }, _) => {
                current_session(session).map(|_| SessionModelState::LoggedOut)
            }
            (SessionOp::SetStatus { session, ready }, _) => {
                current_session(session).map(|(session, _)| {
                    let session = known(session);
                    SessionModelState::LoggedIn { session, ready }
                })
            }
            (SessionOp::Expire, _) => Some(SessionModelState::LoggedOut),
            (SessionOp::Listed { session: 0, .. }, SessionModelState::LoggedOut) => Some(*state),
            (SessionOp::Listed { session: 0, .. }, SessionModelState::LoggedIn { .. }) => None,
            (SessionOp::Listed { session, ready }, _) => {
                current_session(session).filter(|(_, had)| *had == ready).map(|(session, ready)| {
                    SessionModelState::LoggedIn { session: known(session), ready }
                })
            }
        }
    }
}

/// Strips the response from a call, to test whether a violation depends on it. An action may then
/// take effect at any later time, and a list is dropped.
fn weaken(call: &TimedOp<SessionOp>) -> Option<TimedOp<SessionOp>> {
    (!matches!(call.op, SessionOp::Listed { .. }))
        .then(|| TimedOp { returned: None, ..call.clone() })
}

/// Groups the history by agent: each agent's own calls and the lists that include the agent.
fn agents(calls: &[Call]) -> BTreeMap<&str, Vec<(&Call, TimedOp<SessionOp>)>> {
    let mut agents = BTreeMap::<&str, Vec<(&Call, TimedOp<SessionOp>)>>::new();
    for call in calls.iter().filter(|call| call.outcome != Outcome::Refused) {
        if let Some(listed) = op(call) {
            let timed = TimedOp { op: listed, called: call.call_ns, returned: call.return_ns };
            agents.entry(&call.client).or_default().push((call, timed));
        }
    }
    for own in agents.values_mut() {
        own.sort_by_key(|(call, _)| (call.call_ns, call.id));
        let next = own.iter().skip(1).map(|(call, _)| call.call_ns);
        let next: Vec<u64> = next.chain([u64::MAX]).collect();
        let expirations = own.iter().zip(next).filter_map(|((call, _), next)| {
            let called = call.call_ns.saturating_add(SESSION_EXPIRY_NS);
            let expiry = TimedOp { op: SessionOp::Expire, called, returned: None };
            (called < next).then_some((*call, expiry))
        });
        let expirations: Vec<_> = expirations.collect();
        own.extend(expirations);
    }
    let lists = calls.iter().filter(|call| call.op == "agents");
    for call in lists.filter(|call| call.outcome == Outcome::Ok) {
        for (name, shown) in call.value["agents"].as_object().into_iter().flatten() {
            let listed = SessionOp::Listed {
                session: shown["session"].as_u64().unwrap_or(0),
                ready: shown["ready"] == true,
            };
            let timed = TimedOp { op: listed, called: call.call_ns, returned: call.return_ns };
            agents.entry(name).or_default().push((call, timed));
        }
    }
    agents
}

/// Converts an agent's call that was not refused to a model operation.
fn op(call: &Call) -> Option<SessionOp> {
    let session = call.args["session"].as_u64().unwrap_or(0);
    let ready = call.args["ready"] == true;
    match &*call.op {
        "login" => Some(SessionOp::LogIn { session: call.value["session"].as_u64(), ready }),
        "logout" => Some(SessionOp::LogOut { session }),
        "capacity" => Some(SessionOp::SetStatus { session, ready }),
        _ => None,
    }
}

/// The calls that changed or observed one queue's paused state.
#[derive(Default)]
struct QueueCalls<'h> {
    /// Pause (true) and resume (false) calls that were not refused.
    changes: Vec<(bool, &'h Call)>,
    /// Queue list calls, each with the paused state that it returned.
    lists: Vec<(bool, &'h Call)>,
}

fn queues(calls: &[Call]) -> BTreeMap<&str, QueueCalls<'_>> {
    let mut queues = BTreeMap::<&str, QueueCalls<'_>>::new();
    for call in calls.iter().filter(|call| call.outcome != Outcome::Refused) {
        match (&*call.op, call.args["queue"].as_str()) {
            ("pause" | "resume queue", Some(name)) => {
                let changes = &mut queues.entry(name).or_default().changes;
                changes.push((call.op == "pause", call));
            }
            ("queues", _) if call.outcome == Outcome::Ok => {
                let is_whole = call.value["missing"].as_array().is_none_or(Vec::is_empty);
                let shown = call.value["paused"].as_object().filter(|_| is_whole);
                for (name, paused) in shown.into_iter().flatten() {
                    let lists = &mut queues.entry(name).or_default().lists;
                    lists.push((*paused == true, call));
                }
            }
            _ => {}
        }
    }
    queues
}

impl QueueCalls<'_> {
    /// Returns a violation if a list contradicts the last acknowledged pause or resume and no other
    /// call explains it.
    fn find_stale_list(&self, name: &str) -> Option<ViolationReport> {
        self.lists.iter().find_map(|(shown, list)| {
            let came_before = |call: &Call| call.return_ns.is_some_and(|at| at < list.call_ns);
            let against = self.changes.iter().filter(|(paused, _)| paused != shown);
            let last = against
                .map(|(_, call)| *call)
                .filter(|call| came_before(call))
                .max_by_key(|call| call.call_ns);
            // Queues start out unpaused.
            let since = match (last, shown) {
                (None, false) => return None,
                (None, true) => 0,
                (Some(last), _) => last.call_ns,
            };
            let until = list.return_ns.unwrap_or(u64::MAX);
            let explains = |(paused, call): &(bool, &Call)| {
                let ended = call.return_ns.unwrap_or(u64::MAX);
                paused == shown && call.call_ns <= until && ended >= since
            };
            if self.changes.iter().any(explains) {
                return None;
            }
            let detail = if *shown {
                "the queue is listed as paused, but no pause call explains that"
            } else {
                "the queue is listed as not paused, but it was paused and never resumed"
            };
            let mut violation = ViolationReport::new(PAUSE_RULE, format!("queue {name}"), detail);
            violation.context = last.into_iter().chain([*list]).map(format_call).collect();
            Some(violation)
        })
    }
}
