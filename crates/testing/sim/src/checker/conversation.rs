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
use super::linear::{SequentialModel, TimedOp, Verdict, linearize, minimize_violation};
use super::lists::{ListIndex, Listing};
use super::{ViolationReport, supervisor_view};
use crate::invariants::messages::{idempotent_requests, refusal_final, same_transcripts};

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
const QUEUE_UNAVAILABLE: [&str; 2] = ["QUEUE_PAUSED", "QUEUE_CLOSED"];

/// The result of checking a history.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HistoryReport {
    /// Number of conversations checked.
    pub conversations: usize,
    /// Number of calls to those conversations.
    pub calls: usize,
    /// Number of calls that started while another call to the same conversation was in flight.
    pub concurrent_calls: usize,
    /// IDs of conversations that could not be checked because a call is missing from the history.
    pub undecided: Vec<String>,
    /// Number of agents whose sessions were checked.
    pub agents: usize,
    /// The violations found.
    pub violations: Vec<ViolationReport>,
}

/// Whether a history contains every call that was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Completeness {
    /// All calls are present, so a message without a matching send is a violation.
    Complete,
    /// Calls that were in flight when the history ended are missing.
    Truncated,
}

/// Checks every conversation, agent session and queue pause in a history.
pub fn check_history(calls: &[Call], completeness: Completeness) -> HistoryReport {
    let (agents, violations) = supervisor_view::check(calls);
    let mut report = HistoryReport { agents, violations, ..HistoryReport::default() };
    let sequences = match SequenceIndex::build(calls) {
        Ok(sequences) => sequences,
        Err(violation) => {
            report.violations.push(violation);
            return report;
        }
    };
    let mut conversations = BTreeMap::<&str, Vec<(&Call, TimedOp<ConversationOp>)>>::new();
    for call in calls {
        match sequences.to_op(call) {
            Ok(Some((conversation, timed))) => {
                let of_it = conversations.entry(conversation).or_default();
                of_it.push((call, timed));
            }
            Ok(None) => {}
            Err(violation) => report.violations.push(violation),
        }
    }
    let lists = ListIndex::build(calls);
    for (id, calls) in conversations {
        match (sequences.find_phantom_message(id, &calls), completeness) {
            (None, _) => check_conversation(id, calls, &lists, &mut report),
            (Some(violation), Completeness::Complete) => report.violations.push(violation),
            // The send was still in flight when the history ended, so its start time is unknown.
            (Some(_), Completeness::Truncated) => report.undecided.push(id.to_owned()),
        }
    }
    report
}

fn check_conversation<'h>(
    id: &str,
    mut calls: Vec<(&'h Call, TimedOp<ConversationOp>)>,
    lists: &ListIndex<'h>,
    report: &mut HistoryReport,
) {
    report.conversations += 1;
    report.calls += calls.len();
    report.concurrent_calls += concurrent_calls(&calls);
    let own: Vec<&Call> = calls.iter().map(|(call, _)| *call).collect();
    let shown = lists.observations(id, &own).into_iter();
    calls.extend(shown.map(|(call, shown)| {
        let timed = TimedOp {
            op: ConversationOp::Listing(shown),
            called: call.call_ns,
            returned: call.return_ns,
        };
        (call, timed)
    }));
    let subject = format!("conversation {id}");
    let found = check_linearizable(&ConversationModel, &subject, calls, weaken);
    report.violations.extend(found);
}

/// Returns a violation if the calls to `object` are not linearizable or the search exceeds its
/// limit.
///
/// `weaken` strips the response from a call, as described for `minimize_violation`.
pub(super) fn check_linearizable<O: SequentialModel>(
    object: &O,
    subject: &str,
    mut calls: Vec<(&Call, TimedOp<O::Op>)>,
    weaken: impl Fn(&TimedOp<O::Op>) -> Option<TimedOp<O::Op>>,
) -> Option<ViolationReport>
where
    O::Op: Clone,
{
    calls.sort_by_key(|(call, timed)| (timed.called, call.id));
    let timed: Vec<TimedOp<O::Op>> = calls.iter().map(|(_, timed)| timed.clone()).collect();
    let detail = match linearize(object, &timed, STATES_MAX) {
        Verdict::Linearizable => return None,
        // An inconclusive search counts as a failure.
        Verdict::Inconclusive => format!(
            "the search over {} calls was inconclusive after {STATES_MAX} states",
            calls.len()
        ),
        Verdict::NotLinearizable => {
            let needed = minimize_violation(object, &timed, STATES_MAX, weaken);
            let detail = format!("{} of {} calls cannot be linearized", needed.len(), calls.len());
            let mut violation = ViolationReport::new("linearizability", subject, detail);
            let shown = needed.iter().take(SHOWN_MAX);
            violation.context = shown.map(|at| format_call(calls[*at].0)).collect();
            return Some(violation);
        }
    };
    Some(ViolationReport::new("linearizability", subject, detail))
}

/// Counts the calls that started before an earlier call returned.
fn concurrent_calls(calls: &[(&Call, TimedOp<ConversationOp>)]) -> usize {
    let mut timed: Vec<&TimedOp<ConversationOp>> = calls.iter().map(|(_, timed)| timed).collect();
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
pub(super) fn format_call(call: &Call) -> String {
    let at = |ns: u64| format!("{:.3}", ns as f64 / 1e9);
    let returned = call.return_ns.map_or_else(|| "never".to_owned(), |ns| format!("{} s", at(ns)));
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

/// Strips the response from a call, to test whether a violation depends on it. A send may then take
/// effect at any later time, and any other call is dropped.
fn weaken(call: &TimedOp<ConversationOp>) -> Option<TimedOp<ConversationOp>> {
    matches!(call.op, ConversationOp::Store { .. })
        .then(|| TimedOp { returned: None, ..call.clone() })
}

/// An operation on a conversation, including its response.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ConversationOp {
    /// A message was stored at `sequence` as message number `rank`, counting from 0. If an agent
    /// sent it, `epoch` is the owner epoch (the conversation's fencing token) that they used.
    Store { rank: usize, sequence: u64, epoch: Option<u64> },
    /// A read returned `stored` messages and items up to `last`, optionally with the ended flag and
    /// the owner epoch (the conversation's fencing token).
    Read { stored: usize, last: u64, ended: Option<bool>, epoch: Option<u64> },
    /// An agent accepted the conversation, which started this owner epoch (a fencing token that
    /// increases whenever the conversation changes hands).
    Accept { epoch: u64 },
    /// The assigned agent acted with the fencing token `epoch`. `transfers` is true if the action
    /// gave up ownership.
    AgentAction { epoch: u64, transfers: bool },
    /// The conversation was ended. If its agent ended it, `epoch` is the fencing token that they
    /// used.
    End { epoch: Option<u64> },
    /// A call was refused because the conversation had ended.
    Ended,
    /// A call was refused because the conversation did not exist.
    Missing,
    /// A supervisor's conversation list included or omitted the conversation.
    Listing(Listing),
}

/// The state of a conversation in the sequential model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct ConversationModelState {
    /// Number of stored messages.
    stored: usize,
    /// Highest sequence number known to be used. The server may add items at any time.
    last: u64,
    /// Highest owner epoch (a fencing token that increases whenever the conversation changes hands)
    /// known to have started. The server may start new epochs at any time.
    epoch: u64,
    end: EndState,
}

/// Whether the conversation has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum EndState {
    Open,
    /// It has ended, but its final sequence number has not been observed.
    Ended,
    /// It has ended with this final sequence number.
    EndedAt(u64),
}

/// The sequential model of a conversation.
struct ConversationModel;

impl SequentialModel for ConversationModel {
    type Op = ConversationOp;
    type State = ConversationModelState;

    fn initial_state(&self) -> ConversationModelState {
        ConversationModelState { stored: 0, last: 0, epoch: 0, end: EndState::Open }
    }

    fn step(&self, state: &Self::State, op: &ConversationOp) -> Option<Self::State> {
        let open = state.end == EndState::Open;
        let is_current = |epoch: u64| epoch >= state.epoch;
        let at_epoch = |epoch| Self::State { epoch, ..state.clone() };
        match *op {
            // A retry with the same request ID gets the original response, whatever has happened
            // since.
            ConversationOp::Store { rank, .. } if rank < state.stored => Some(state.clone()),
            ConversationOp::Store { rank, sequence, epoch } => {
                let fits = open && rank == state.stored && sequence > state.last;
                (fits && epoch.is_none_or(is_current)).then(|| Self::State {
                    stored: rank + 1,
                    last: sequence,
                    epoch: epoch.unwrap_or(state.epoch),
                    end: EndState::Open,
                })
            }
            ConversationOp::Read { stored, last, ended, epoch } => {
                let end = end_as_read(state, last, ended)?;
                (stored == state.stored && epoch.is_none_or(is_current)).then(|| Self::State {
                    stored,
                    last,
                    epoch: epoch.unwrap_or(state.epoch),
                    end,
                })
            }
            ConversationOp::Accept { epoch } => {
                (open && epoch > state.epoch).then(|| at_epoch(epoch))
            }
            ConversationOp::AgentAction { epoch, transfers } => {
                (open && is_current(epoch)).then(|| at_epoch(epoch + u64::from(transfers)))
            }
            ConversationOp::End { epoch } => {
                (open && epoch.is_none_or(is_current)).then(|| Self::State {
                    epoch: epoch.unwrap_or(state.epoch) + 1,
                    end: EndState::Ended,
                    ..state.clone()
                })
            }
            ConversationOp::Ended => Some(Self::State {
                end: if open { EndState::Ended } else { state.end },
                ..state.clone()
            }),
            ConversationOp::Missing => (*state == self.initial_state()).then(|| state.clone()),
            ConversationOp::Listing(Listing::Absent) if *state == self.initial_state() => {
                Some(state.clone())
            }
            ConversationOp::Listing(Listing::Absent) => self.step(state, &ConversationOp::Ended),
            ConversationOp::Listing(Listing::Listed { ended, epoch }) => {
                let state = if ended {
                    self.step(state, &ConversationOp::Ended)?
                } else {
                    open.then(|| state.clone())?
                };
                let epoch = epoch.unwrap_or(state.epoch);
                is_current(epoch).then_some(Self::State { epoch, ..state })
            }
        }
    }
}

/// Returns the end state implied by a read, or `None` if the read is impossible. The item that ends
/// a conversation is always its last.
fn end_as_read(state: &ConversationModelState, last: u64, ended: Option<bool>) -> Option<EndState> {
    match (state.end, ended) {
        (EndState::Open, None | Some(false)) => (last >= state.last).then_some(EndState::Open),
        (EndState::Open, Some(true)) | (EndState::Ended, None | Some(true)) => {
            (last > state.last).then_some(EndState::EndedAt(last))
        }
        (EndState::EndedAt(at), None | Some(true)) => (last == at).then_some(state.end),
        (EndState::Ended | EndState::EndedAt(_), Some(false)) => None,
    }
}

/// The conversation and sequence number of every message that a client observed.
#[derive(Default)]
struct SequenceIndex<'h> {
    by_id: BTreeMap<&'h str, (&'h str, u64)>,
    by_sequence: BTreeMap<&'h str, BTreeMap<u64, &'h str>>,
}

/// Returns the client-generated message ID of a `send` or `open` call.
fn message_id(call: &Call) -> Option<&str> {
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

impl<'h> SequenceIndex<'h> {
    fn build(calls: &'h [Call]) -> Result<Self, ViolationReport> {
        let mut sequences = Self::default();
        for call in calls.iter().filter(|call| call.outcome == Outcome::Ok) {
            let at = call.value["sequence"].as_u64().filter(|sequence| *sequence > 0);
            if let (Some(id), Some(sequence)) = (message_id(call), at) {
                sequences.insert(&call.conversation, sequence, id)?;
            }
            if call.op == "read" {
                for (sequence, id) in shown(call) {
                    sequences.insert(&call.conversation, sequence, id)?;
                }
            }
        }
        Ok(sequences)
    }

    fn insert(
        &mut self,
        conversation: &'h str,
        sequence: u64,
        id: &'h str,
    ) -> Result<(), ViolationReport> {
        let subject = || format!("conversation {conversation}");
        let first = self.by_id.entry(id).or_insert((conversation, sequence));
        if *first != (conversation, sequence) {
            let (other, at) = *first;
            let detail = format!(
                "message {id} appears at sequence {sequence} and also at sequence {at} of conversation {other}"
            );
            return Err(ViolationReport::new(idempotent_requests::RULE, subject(), detail));
        }
        let there = self.by_sequence.entry(conversation).or_default();
        let first = there.entry(sequence).or_insert(id);
        if *first != id {
            let detail = format!(
                "message {id} appears at sequence {sequence}, where message {first} was seen earlier"
            );
            return Err(ViolationReport::new(same_transcripts::RULE, subject(), detail));
        }
        Ok(())
    }

    /// Returns the number of messages that precede `sequence`.
    fn rank(&self, conversation: &str, sequence: u64) -> usize {
        let there = self.by_sequence.get(conversation);
        there.map_or(0, |there| there.range(..sequence).count())
    }

    /// Converts a call to a model operation and its conversation ID. Returns `None` if the response
    /// carries no information.
    fn to_op(
        &self,
        call: &'h Call,
    ) -> Result<Option<(&'h str, TimedOp<ConversationOp>)>, ViolationReport> {
        let location = message_id(call).and_then(|id| self.by_id.get(id));
        let timed = |conversation, op| {
            let returned = match call.outcome {
                Outcome::Unknown => None,
                Outcome::Refused if location.is_some() => None,
                Outcome::Ok | Outcome::Refused => call.return_ns,
            };
            let called = call.call_ns;
            let timed = TimedOp { op, called, returned };
            Ok(Some((conversation, timed)))
        };
        let reason = call.value["reason"].as_str();
        let has_ended = matches!(reason, Some(CLOSED | NOT_FOUND));
        let begins_later =
            has_ended || reason.is_some_and(|reason| QUEUE_UNAVAILABLE.contains(&reason));
        // An isolated site may have spooled the message although that response was lost. The
        // message then opens the customer's next conversation.
        let is_next = |conversation: &str| begins_later && *conversation != *call.conversation;
        match (location, call.outcome) {
            (Some((conversation, sequence)), Outcome::Refused) if !is_next(conversation) => {
                let detail = format!(
                    "message {} was refused, but it appears at sequence {sequence}",
                    call.args["id"]
                );
                let subject = format!("conversation {conversation}");
                let mut violation = ViolationReport::new(refusal_final::RULE, subject, detail);
                violation.context.push(format_call(call));
                return Err(violation);
            }
            (Some((conversation, sequence)), _) => {
                let (rank, sequence) = (self.rank(conversation, *sequence), *sequence);
                let epoch = call.args["epoch"].as_u64();
                return timed(*conversation, ConversationOp::Store { rank, sequence, epoch });
            }
            (None, _) => {}
        }
        match self.to_non_message_op(call).filter(|_| !call.conversation.is_empty()) {
            Some(op) => timed(&call.conversation, op),
            None => Ok(None),
        }
    }

    /// Converts a call that stored no message to a model operation.
    fn to_non_message_op(&self, call: &Call) -> Option<ConversationOp> {
        let epoch = call.args["epoch"].as_u64();
        match (&*call.op, call.outcome) {
            (_, Outcome::Unknown) => None,
            (_, Outcome::Refused) => match call.value["reason"].as_str() {
                Some(CLOSED) => Some(ConversationOp::Ended),
                Some(NOT_FOUND) => Some(ConversationOp::Missing),
                _ => None,
            },
            ("read", Outcome::Ok) => {
                let last = shown(call).last().map_or(0, |(sequence, _)| sequence);
                Some(ConversationOp::Read {
                    stored: shown(call).count(),
                    last: call.value["last"].as_u64().unwrap_or(last),
                    ended: call.value["ended"].as_bool(),
                    epoch: call.value["epoch"].as_u64(),
                })
            }
            ("accept", Outcome::Ok) => {
                Some(ConversationOp::Accept { epoch: call.value["epoch"].as_u64()? })
            }
            ("hold" | "resume", Outcome::Ok) => {
                Some(ConversationOp::AgentAction { epoch: epoch?, transfers: false })
            }
            ("transfer", Outcome::Ok) => {
                Some(ConversationOp::AgentAction { epoch: epoch?, transfers: true })
            }
            ("close" | "end", Outcome::Ok) => Some(ConversationOp::End { epoch }),
            _ => None,
        }
    }

    /// Returns a violation if a client read a message that no client sent.
    fn find_phantom_message(
        &self,
        id: &str,
        calls: &[(&Call, TimedOp<ConversationOp>)],
    ) -> Option<ViolationReport> {
        let sent: BTreeSet<&str> = calls.iter().filter_map(|(call, _)| message_id(call)).collect();
        let there = self.by_sequence.get(id)?;
        let (sequence, message) = there.iter().find(|(_, message)| !sent.contains(**message))?;
        let detail =
            format!("message {message} appears at sequence {sequence}, but no client sent it");
        let mut violation = ViolationReport::new(
            "every message was sent by a client",
            format!("conversation {id}"),
            detail,
        );
        let reads = calls.iter().filter(|(call, _)| {
            call.op == "read" && shown(call).any(|(_, shown)| shown == *message)
        });
        violation.context = reads.take(1).map(|(call, _)| format_call(call)).collect();
        Some(violation)
    }
}
