//! Checks each conversation in a history for linearizability against a sequential model.
//!
//! Converting calls to model operations neither rules out a valid order nor admits an invalid one,
//! given the responses. Conversations that cannot be decided are reported by ID. The search is in
//! `linear`, and the checks made during the run are in `guarantees`.
//!
//! Sequence numbers keep the search short. Every observed message has exactly one, so the order of
//! messages is known in advance. A send with an unknown outcome gets its sequence number from other
//! clients' reads. If no client saw it, it is omitted, which cannot invalidate an order.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::history::{Call, Outcome};
use super::linear::{Object, Timed, Verdict, cannot_be_ordered, order};
use super::lists::{Lists, Shown};
use super::{Violation, floor};
use crate::invariants::{answered_once, refusal_final, same_transcripts};

/// Maximum number of search states per conversation. With 64 calls, a state takes about 100 bytes
/// and is stored twice, so this allows 40 MB and a few seconds.
const STATES_MAX: usize = 200_000;
/// Maximum number of calls listed in a violation report.
const SHOWN_MAX: usize = 12;
/// Error reason returned for a conversation that has ended.
const CLOSED: &str = "CONVERSATION_CLOSED";
/// Error reason returned for a conversation that does not exist.
const NOT_FOUND: &str = "CONVERSATION_NOT_FOUND";
/// Error reasons returned when a queue is temporarily not accepting conversations.
const SHUT: [&str; 2] = ["QUEUE_PAUSED", "QUEUE_CLOSED"];

/// The result of checking a history.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Judgement {
    /// Number of conversations checked.
    pub conversations: usize,
    /// Number of calls to those conversations.
    pub calls: usize,
    /// Number of calls that started while another call to the same conversation was in flight.
    pub side_by_side: usize,
    /// IDs of conversations that could not be checked because a call is missing from the history.
    pub not_decided: Vec<String>,
    /// Number of agents whose sessions were checked.
    pub agents: usize,
    /// The violations found.
    pub violations: Vec<Violation>,
}

/// Whether a history contains every call that was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// All calls are present, so a message without a matching send is a violation.
    Whole,
    /// Calls that were in flight when the history ended are missing.
    Cut,
}

/// Checks every conversation, agent session and queue pause in a history.
pub fn judge(calls: &[Call], extent: Extent) -> Judgement {
    let (agents, violations) = floor::judge(calls);
    let mut judgement = Judgement {
        agents,
        violations,
        ..Judgement::default()
    };
    let places = match Places::of(calls) {
        Ok(places) => places,
        Err(violation) => {
            judgement.violations.push(violation);
            return judgement;
        }
    };
    let mut conversations = BTreeMap::<&str, Vec<(&Call, Timed<Act>)>>::new();
    for call in calls {
        match places.act(call) {
            Ok(Some((conversation, timed))) => {
                let of_it = conversations.entry(conversation).or_default();
                of_it.push((call, timed));
            }
            Ok(None) => {}
            Err(violation) => judgement.violations.push(violation),
        }
    }
    let lists = Lists::of(calls);
    for (id, calls) in conversations {
        match (places.nobody_sent(id, &calls), extent) {
            (None, _) => judge_one(id, calls, &lists, &mut judgement),
            (Some(violation), Extent::Whole) => judgement.violations.push(violation),
            // The send was still in flight when the history ended, so its start time is unknown.
            (Some(_), Extent::Cut) => judgement.not_decided.push(id.to_owned()),
        }
    }
    judgement
}

fn judge_one<'h>(
    id: &str,
    mut calls: Vec<(&'h Call, Timed<Act>)>,
    lists: &Lists<'h>,
    judgement: &mut Judgement,
) {
    judgement.conversations += 1;
    judgement.calls += calls.len();
    judgement.side_by_side += side_by_side(&calls);
    let own: Vec<&Call> = calls.iter().map(|(call, _)| *call).collect();
    let shown = lists.about(id, &own).into_iter();
    calls.extend(shown.map(|(call, shown)| {
        let timed = Timed {
            act: Act::Shown(shown),
            called: call.call_ns,
            returned: call.return_ns,
        };
        (call, timed)
    }));
    let subject = format!("conversation {id}");
    let found = out_of_order(&Conversation, &subject, calls, soften);
    judgement.violations.extend(found);
}

/// Returns a violation if the calls to `object` are not linearizable or the search exceeds its
/// limit.
///
/// `weaken` strips the response from a call, as described for `minimize_violation`.
pub(super) fn out_of_order<O: Object>(
    object: &O,
    subject: &str,
    mut calls: Vec<(&Call, Timed<O::Act>)>,
    soften: impl Fn(&Timed<O::Act>) -> Option<Timed<O::Act>>,
) -> Option<Violation>
where
    O::Act: Clone,
{
    calls.sort_by_key(|(call, timed)| (timed.called, call.id));
    let timed: Vec<Timed<O::Act>> = calls.iter().map(|(_, timed)| timed.clone()).collect();
    let seen = match order(object, &timed, STATES_MAX) {
        Verdict::Ordered => return None,
        // An inconclusive search counts as a failure.
        Verdict::NotDecided => format!(
            "the search over {} calls was inconclusive after {STATES_MAX} states",
            calls.len()
        ),
        Verdict::NoOrder => {
            let needed = cannot_be_ordered(object, &timed, STATES_MAX, soften);
            let seen = format!(
                "{} of {} calls cannot be linearized",
                needed.len(),
                calls.len()
            );
            let mut violation = Violation::new("linearizability", subject, seen);
            let shown = needed.iter().take(SHOWN_MAX);
            violation.before = shown.map(|at| told(calls[*at].0)).collect();
            return Some(violation);
        }
    };
    Some(Violation::new("linearizability", subject, seen))
}

/// Counts the calls that started before an earlier call returned.
fn side_by_side(calls: &[(&Call, Timed<Act>)]) -> usize {
    let mut timed: Vec<&Timed<Act>> = calls.iter().map(|(_, timed)| timed).collect();
    timed.sort_by_key(|call| call.called);
    let mut latest = None;
    let mut count = 0;
    for call in timed {
        count += usize::from(latest.is_some_and(|latest| call.called <= latest));
        latest = latest.max(Some(call.returned.unwrap_or(u64::MAX)));
    }
    count
}

/// Formats a call as one line of a violation report.
pub(super) fn told(call: &Call) -> String {
    let at = |ns: u64| format!("{:.3}", ns as f64 / 1e9);
    let returned = call
        .return_ns
        .map_or_else(|| "never".to_owned(), |ns| format!("{} s", at(ns)));
    format!(
        "{:>10} s to {returned}: {} {} {} {:?} {}",
        at(call.call_ns),
        call.client,
        call.op,
        call.args,
        call.outcome,
        call.value
    )
}

/// Strips the response from a call. A send may then take effect at any later time, and any other
/// call is dropped.
fn soften(call: &Timed<Act>) -> Option<Timed<Act>> {
    matches!(call.act, Act::Store { .. }).then(|| Timed {
        returned: None,
        ..call.clone()
    })
}

/// An operation on a conversation, including its response.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Act {
    /// A message was stored at `sequence` as message number `rank`, counting from 0. `epoch` is set
    /// if an agent sent it.
    Store {
        rank: usize,
        place: u64,
        epoch: Option<u64>,
    },
    /// A read returned `stored` messages and items up to `last`, optionally with the ended flag and
    /// the owner epoch.
    Read {
        stored: usize,
        last: u64,
        ended: Option<bool>,
        epoch: Option<u64>,
    },
    /// An agent accepted the conversation, which started this owner epoch.
    Accept { epoch: u64 },
    /// The assigned agent acted in `epoch`. `transfers` is true if the action gave up ownership.
    Own { epoch: u64, gives_away: bool },
    /// The conversation was ended. `epoch` is set if its agent ended it.
    End { epoch: Option<u64> },
    /// A call was refused because the conversation had ended.
    Ended,
    /// A call was refused because the conversation did not exist.
    Missing,
    /// A supervisor's conversation list included or omitted the conversation.
    Shown(Shown),
}

/// The state of a conversation in the sequential model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Stands {
    /// Number of stored messages.
    stored: usize,
    /// Highest sequence number known to be used. The server may add items at any time.
    last: u64,
    /// Highest owner epoch known to have started. The server may start new epochs at any time.
    epoch: u64,
    end: End,
}

/// Whether the conversation has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum End {
    No,
    /// It has ended, but its final sequence number has not been observed.
    Somewhere,
    /// It has ended with this final sequence number.
    At(u64),
}

/// The sequential model of a conversation.
struct Conversation;

impl Object for Conversation {
    type Act = Act;
    type State = Stands;

    fn begin(&self) -> Stands {
        Stands {
            stored: 0,
            last: 0,
            epoch: 0,
            end: End::No,
        }
    }

    fn step(&self, state: &Stands, act: &Act) -> Option<Stands> {
        let open = state.end == End::No;
        let in_force = |epoch: u64| epoch >= state.epoch;
        match *act {
            // A retry with the same request ID gets the original response, whatever has happened
            // since.
            Act::Store { rank, .. } if rank < state.stored => Some(state.clone()),
            Act::Store { rank, place, epoch } => {
                let fits = open && rank == state.stored && place > state.last;
                (fits && epoch.is_none_or(in_force)).then(|| Stands {
                    stored: rank + 1,
                    last: place,
                    epoch: epoch.unwrap_or(state.epoch),
                    end: End::No,
                })
            }
            Act::Read {
                stored,
                last,
                ended,
                epoch,
            } => {
                let end = end_as_read(state, last, ended)?;
                (stored == state.stored && epoch.is_none_or(in_force)).then(|| Stands {
                    stored,
                    last,
                    epoch: epoch.unwrap_or(state.epoch),
                    end,
                })
            }
            Act::Accept { epoch } => (open && epoch > state.epoch).then(|| Stands {
                epoch,
                ..state.clone()
            }),
            Act::Own { epoch, gives_away } => (open && in_force(epoch)).then(|| Stands {
                epoch: epoch + u64::from(gives_away),
                ..state.clone()
            }),
            Act::End { epoch } => (open && epoch.is_none_or(in_force)).then(|| Stands {
                epoch: epoch.unwrap_or(state.epoch) + 1,
                end: End::Somewhere,
                ..state.clone()
            }),
            Act::Ended => Some(Stands {
                end: if open { End::Somewhere } else { state.end },
                ..state.clone()
            }),
            Act::Missing => (*state == self.begin()).then(|| state.clone()),
            Act::Shown(Shown::Absent) if *state == self.begin() => Some(state.clone()),
            Act::Shown(Shown::Absent) => self.step(state, &Act::Ended),
            Act::Shown(Shown::Listed {
                ended: false,
                epoch,
            }) => (open && epoch.is_none_or(in_force)).then(|| Stands {
                epoch: epoch.unwrap_or(state.epoch),
                ..state.clone()
            }),
            Act::Shown(Shown::Listed { ended: true, epoch }) => {
                let state = self.step(state, &Act::Ended)?;
                epoch.is_none_or(in_force).then(|| Stands {
                    epoch: epoch.unwrap_or(state.epoch),
                    ..state
                })
            }
        }
    }
}

/// Returns the end state implied by a read, or `None` if the read is impossible. The item that ends
/// a conversation is always its last.
fn end_as_read(state: &Stands, last: u64, ended: Option<bool>) -> Option<End> {
    match (state.end, ended) {
        (End::No, None | Some(false)) => (last >= state.last).then_some(End::No),
        (End::No, Some(true)) | (End::Somewhere, None | Some(true)) => {
            (last > state.last).then_some(End::At(last))
        }
        (End::At(at), None | Some(true)) => (last == at).then_some(state.end),
        (End::Somewhere | End::At(_), Some(false)) => None,
    }
}

/// The conversation and sequence number of every message that a client observed.
#[derive(Default)]
struct Places<'h> {
    by_id: BTreeMap<&'h str, (&'h str, u64)>,
    by_place: BTreeMap<&'h str, BTreeMap<u64, &'h str>>,
    /// Conversations that continue under a new ID. A close request for one of them may have ended
    /// its continuation instead.
    go_on: BTreeSet<&'h str>,
}

/// Returns the client-generated message ID of a `send` or `open` call.
fn message_of(call: &Call) -> Option<&str> {
    matches!(&*call.op, "send" | "open").then(|| call.args["id"].as_str())?
}

/// Returns the (sequence number, ID) pairs of the messages in a read.
fn shown(call: &Call) -> impl Iterator<Item = (u64, &str)> {
    let messages = match &call.value {
        Value::Array(messages) => Some(messages),
        value => value["messages"].as_array(),
    };
    let messages = messages.map_or(&[][..], Vec::as_slice).iter();
    messages.filter_map(|message| Some((message[0].as_u64()?, message[1].as_str()?)))
}

impl<'h> Places<'h> {
    fn of(calls: &'h [Call]) -> Result<Self, Violation> {
        let mut places = Self::default();
        for call in calls.iter().filter(|call| call.outcome == Outcome::Ok) {
            let at = call.value["sequence"].as_u64().filter(|place| *place > 0);
            if let (Some(id), Some(place)) = (message_of(call), at) {
                places.put(&call.conversation, place, id)?;
            }
            if call.op == "read" {
                for (place, id) in shown(call) {
                    places.put(&call.conversation, place, id)?;
                }
                if call.value["goes_on"] == true {
                    places.go_on.insert(&call.conversation);
                }
            }
            if let Some(named) = call.args["to"]
                .as_str()
                .filter(|to| *to != call.conversation)
            {
                places.go_on.insert(named);
            }
        }
        Ok(places)
    }

    fn put(&mut self, conversation: &'h str, place: u64, id: &'h str) -> Result<(), Violation> {
        let subject = || format!("conversation {conversation}");
        let first = self.by_id.entry(id).or_insert((conversation, place));
        if *first != (conversation, place) {
            let (other, at) = *first;
            let seen = format!("message {id} appears at sequence {place} and also at sequence {at} of conversation {other}");
            return Err(Violation::new(answered_once::RULE, subject(), seen));
        }
        let there = self.by_place.entry(conversation).or_default();
        let first = there.entry(place).or_insert(id);
        if *first != id {
            let seen = format!("message {id} appears at sequence {place}, where message {first} was seen earlier");
            return Err(Violation::new(same_transcripts::RULE, subject(), seen));
        }
        Ok(())
    }

    /// Returns the number of messages that precede `sequence`.
    fn rank(&self, conversation: &str, place: u64) -> usize {
        let there = self.by_place.get(conversation);
        there.map_or(0, |there| there.range(..place).count())
    }

    /// Converts a call to a model operation and its conversation ID. Returns `None` if the response
    /// carries no information.
    fn act(&self, call: &'h Call) -> Result<Option<(&'h str, Timed<Act>)>, Violation> {
        let placed = message_of(call).and_then(|id| self.by_id.get(id));
        let timed = |conversation, act| {
            let returned = match call.outcome {
                Outcome::Unknown => None,
                Outcome::Refused if placed.is_some() => None,
                Outcome::Ok | Outcome::Refused => call.return_ns,
            };
            let called = call.call_ns;
            let timed = Timed {
                act,
                called,
                returned,
            };
            Ok(Some((conversation, timed)))
        };
        let reason = call.value["reason"].as_str();
        let has_ended = matches!(reason, Some(CLOSED | NOT_FOUND));
        let begins_later = has_ended || reason.is_some_and(|reason| SHUT.contains(&reason));
        // An isolated site may have spooled the message although that response was lost. The
        // message then opens the customer's next conversation.
        let is_next = |conversation: &str| begins_later && *conversation != *call.conversation;
        match (placed, call.outcome) {
            (Some((conversation, place)), Outcome::Refused) if !is_next(conversation) => {
                let seen = format!("message {} was refused, but it appears at sequence {place}", call.args["id"]);
                let subject = format!("conversation {conversation}");
                let mut violation = Violation::new(refusal_final::RULE, subject, seen);
                violation.before.push(told(call));
                return Err(violation);
            }
            (Some((conversation, place)), _) => {
                let (rank, place) = (self.rank(conversation, *place), *place);
                let epoch = call.args["epoch"].as_u64();
                return timed(*conversation, Act::Store { rank, place, epoch });
            }
            (None, _) => {}
        }
        match self.other(call).filter(|_| !call.conversation.is_empty()) {
            Some(act) => timed(&call.conversation, act),
            None => Ok(None),
        }
    }

    /// Converts a call that stored no message to a model operation.
    fn other(&self, call: &Call) -> Option<Act> {
        let epoch = call.args["epoch"].as_u64();
        match (&*call.op, call.outcome) {
            (_, Outcome::Unknown) => None,
            (_, Outcome::Refused) => match call.value["reason"].as_str() {
                Some(CLOSED) => Some(Act::Ended),
                Some(NOT_FOUND) => Some(Act::Missing),
                _ => None,
            },
            ("read", Outcome::Ok) => {
                let last = shown(call).last().map_or(0, |(place, _)| place);
                Some(Act::Read {
                    stored: shown(call).count(),
                    last: call.value["last"].as_u64().unwrap_or(last),
                    ended: call.value["ended"].as_bool(),
                    epoch: call.value["epoch"].as_u64(),
                })
            }
            ("accept", Outcome::Ok) => Some(Act::Accept {
                epoch: call.value["epoch"].as_u64()?,
            }),
            ("hold" | "resume", Outcome::Ok) => Some(Act::Own {
                epoch: epoch?,
                gives_away: false,
            }),
            ("transfer", Outcome::Ok) => Some(Act::Own {
                epoch: epoch?,
                gives_away: true,
            }),
            ("close" | "end", Outcome::Ok) if !self.go_on.contains(&*call.conversation) => {
                Some(Act::End { epoch })
            }
            ("close" | "end", Outcome::Ok) => Some(Act::Ended),
            _ => None,
        }
    }

    /// Returns a violation if a client read a message that no client sent.
    fn nobody_sent(&self, id: &str, calls: &[(&Call, Timed<Act>)]) -> Option<Violation> {
        let sent: BTreeSet<&str> = calls
            .iter()
            .filter_map(|(call, _)| message_of(call))
            .collect();
        let there = self.by_place.get(id)?;
        let (place, message) = there
            .iter()
            .find(|(_, message)| !sent.contains(**message))?;
        let seen = format!("message {message} appears at sequence {place}, but no client sent it");
        let mut violation = Violation::new(
            "every message was sent by a client",
            format!("conversation {id}"),
            seen,
        );
        let reads = calls.iter().filter(|(call, _)| {
            call.op == "read" && shown(call).any(|(_, shown)| shown == *message)
        });
        violation.before = reads.take(1).map(|(call, _)| told(call)).collect();
        Some(violation)
    }
}
