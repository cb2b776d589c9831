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

use super::Violation;
use super::conversation::{out_of_order, told};
use super::history::{Call, Outcome};
use super::linear::{Object, Timed};

/// Inactivity after which a session may have expired, in nanoseconds. Sessions expire after 12
/// hours, and this leaves a margin for fast clocks.
const LEFT_ALONE_NS: u64 = 11 * 3_600 * 1_000_000_000;
/// The name of the invariant on queue lists.
const PAUSES: &str = "queue lists reflect acknowledged pauses";

/// Checks all agents and queues in a history. Returns the number of agents and the violations
/// found.
pub fn judge(calls: &[Call]) -> (usize, Vec<Violation>) {
    let agents = agents(calls);
    let count = agents.len();
    let orders = agents
        .into_iter()
        .filter_map(|(name, calls)| out_of_order(&Agent, &format!("agent {name}"), calls, soften));
    let queues = queues(calls);
    let pauses = queues
        .iter()
        .filter_map(|(name, queue)| queue.forgotten(name));
    (count, orders.chain(pauses).collect())
}

/// An operation on an agent's session, or an observation of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Act {
    /// The agent logged in. `session` is set if known, and `ready` is the initial status of a new
    /// session.
    LogIn { session: Option<u64>, ready: bool },
    /// The agent logged out.
    LogOut { session: u64 },
    /// The agent changed status to ready or not ready.
    Choose { session: u64, ready: bool },
    /// The session expired through inactivity.
    Lapse,
    /// An agent list showed this state. Session 0 means logged out.
    Shown { session: u64, ready: bool },
}

/// The state of an agent in the sequential model.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Seat {
    /// The agent is logged out.
    Empty,
    /// The agent is logged in. `session` is set once any client has observed it.
    Taken { session: Option<u64>, ready: bool },
}

/// The sequential model of an agent's session.
struct Agent;

impl Object for Agent {
    type Act = Act;
    type State = Seat;

    fn begin(&self) -> Seat {
        Seat::Empty
    }

    fn step(&self, state: &Seat, act: &Act) -> Option<Seat> {
        // An action carries session 0 until the agent's client learns its session number.
        let in_force = |session: u64| match *state {
            Seat::Empty => None,
            Seat::Taken {
                session: had,
                ready,
            } => match had {
                Some(had) => (session == 0 || session == had).then_some((had, ready)),
                None => Some((session, ready)),
            },
        };
        let known = |session: u64| Some(session).filter(|session| *session > 0);
        match (*act, *state) {
            (Act::LogIn { session, ready }, Seat::Empty) => Some(Seat::Taken { session, ready }),
            // A second device joins the existing session without changing the agent's status.
            (Act::LogIn { session, .. }, Seat::Taken { .. }) => {
                let (session, ready) = in_force(session.unwrap_or(0))?;
                Some(Seat::Taken {
                    session: known(session),
                    ready,
                })
            }
            (Act::LogOut { session }, _) => in_force(session).map(|_| Seat::Empty),
            (Act::Choose { session, ready }, _) => in_force(session).map(|(session, _)| {
                let session = known(session);
                Seat::Taken { session, ready }
            }),
            (Act::Lapse, _) => Some(Seat::Empty),
            (Act::Shown { session: 0, .. }, Seat::Empty) => Some(*state),
            (Act::Shown { session: 0, .. }, Seat::Taken { .. }) => None,
            (Act::Shown { session, ready }, _) => in_force(session)
                .filter(|(_, had)| *had == ready)
                .map(|(session, ready)| Seat::Taken {
                    session: known(session),
                    ready,
                }),
        }
    }
}

/// Strips the response from a call. An action may then take effect at any later time, and a list is
/// dropped.
fn soften(call: &Timed<Act>) -> Option<Timed<Act>> {
    (!matches!(call.act, Act::Shown { .. })).then(|| Timed {
        returned: None,
        ..call.clone()
    })
}

/// Groups the history by agent: each agent's own calls and the lists that include the agent.
fn agents(calls: &[Call]) -> BTreeMap<&str, Vec<(&Call, Timed<Act>)>> {
    let mut agents = BTreeMap::<&str, Vec<(&Call, Timed<Act>)>>::new();
    for call in calls.iter().filter(|call| call.outcome != Outcome::Refused) {
        if let Some(act) = act(call) {
            let timed = Timed {
                act,
                called: call.call_ns,
                returned: call.return_ns,
            };
            agents.entry(&call.client).or_default().push((call, timed));
        }
    }
    for own in agents.values_mut() {
        own.sort_by_key(|(call, _)| (call.call_ns, call.id));
        let next = own.iter().skip(1).map(|(call, _)| call.call_ns);
        let next: Vec<u64> = next.chain([u64::MAX]).collect();
        let alone = own.iter().zip(next).filter_map(|((call, _), next)| {
            let called = call.call_ns.saturating_add(LEFT_ALONE_NS);
            let lapse = Timed {
                act: Act::Lapse,
                called,
                returned: None,
            };
            (called < next).then_some((*call, lapse))
        });
        let alone: Vec<_> = alone.collect();
        own.extend(alone);
    }
    let lists = calls.iter().filter(|call| call.op == "agents");
    for call in lists.filter(|call| call.outcome == Outcome::Ok) {
        for (name, shown) in call.value["agents"].as_object().into_iter().flatten() {
            let act = Act::Shown {
                session: shown["session"].as_u64().unwrap_or(0),
                ready: shown["ready"] == true,
            };
            let timed = Timed {
                act,
                called: call.call_ns,
                returned: call.return_ns,
            };
            agents.entry(name).or_default().push((call, timed));
        }
    }
    agents
}

/// Converts an agent's call that was not refused to a model operation.
fn act(call: &Call) -> Option<Act> {
    let session = call.args["session"].as_u64().unwrap_or(0);
    let ready = call.args["ready"] == true;
    match &*call.op {
        "login" => Some(Act::LogIn {
            session: call.value["session"].as_u64(),
            ready,
        }),
        "logout" => Some(Act::LogOut { session }),
        "capacity" => Some(Act::Choose { session, ready }),
        _ => None,
    }
}

/// The calls that changed or observed one queue's paused state.
#[derive(Default)]
struct Queue<'h> {
    /// Pause (true) and resume (false) calls that were not refused.
    acts: Vec<(bool, &'h Call)>,
    /// Queue list calls, each with the paused state that it returned.
    lists: Vec<(bool, &'h Call)>,
}

fn queues(calls: &[Call]) -> BTreeMap<&str, Queue<'_>> {
    let mut queues = BTreeMap::<&str, Queue<'_>>::new();
    for call in calls.iter().filter(|call| call.outcome != Outcome::Refused) {
        match (&*call.op, call.args["queue"].as_str()) {
            ("pause" | "resume queue", Some(name)) => {
                let acts = &mut queues.entry(name).or_default().acts;
                acts.push((call.op == "pause", call));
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

impl Queue<'_> {
    /// Returns a violation if a list contradicts the last acknowledged pause or resume and no other
    /// call explains it.
    fn forgotten(&self, name: &str) -> Option<Violation> {
        self.lists.iter().find_map(|(shown, list)| {
            let came_before = |call: &Call| call.return_ns.is_some_and(|at| at < list.call_ns);
            let against = self.acts.iter().filter(|(paused, _)| paused != shown);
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
            if self.acts.iter().any(explains) {
                return None;
            }
            let seen = match shown {
                true => "the queue is listed as paused, but no pause call explains that",
                false => "the queue is listed as not paused, but it was paused and never resumed",
            };
            let mut violation = Violation::new(PAUSES, format!("queue {name}"), seen);
            violation.before = last.into_iter().chain([*list]).map(told).collect();
            Some(violation)
        })
    }
}
