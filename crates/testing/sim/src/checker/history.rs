//! The history of client calls, in a JSON Lines format that external checkers can also read.
//!
//! There is one line per call, in order of completion. A call with an unknown outcome has no return
//! time. The checks are in `guarantees`, `conversation` and `supervisor_view`.

use std::borrow::Cow;
use std::io::{self, BufRead, Write};

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The outcome of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// The call succeeded.
    Ok,
    /// The call definitely had no effect.
    Refused,
    /// The call may or may not have taken effect.
    Unknown,
}

/// One client call with its arguments, timing and result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Call {
    /// Position of the call in the history, starting at 1.
    pub id: u64,
    /// Name of the calling client.
    pub client: String,
    /// Name of the operation.
    pub op: Cow<'static, str>,
    /// ID of the conversation, or empty if the call does not concern one.
    #[serde(default)]
    pub conversation: String,
    /// The arguments, as a JSON object with these keys where they apply:
    ///
    /// - `id`: the message or request ID.
    /// - `epoch`: the owner epoch of an agent's action.
    /// - `to`: the conversation that was addressed, which may differ from the one that stored the
    ///   message.
    /// - `session` and `ready`: for `login`, `logout` and `capacity`, the session number if the
    ///   client knows it, and the agent's status.
    /// - `queue`: the target of `pause` and `resume queue`.
    #[serde(default)]
    pub args: Value,
    /// Start time, in nanoseconds on a clock shared by all clients.
    pub call_ns: u64,
    /// Return time on the same clock, or `None` if the outcome is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub return_ns: Option<u64>,
    /// Whether the call succeeded, was refused or has an unknown outcome.
    pub outcome: Outcome,
    /// The response, as a JSON object whose keys depend on the operation:
    ///
    /// - A stored message has its `sequence`, an accept its `epoch`, a login its `session`, and a
    ///   refusal its `reason`.
    /// - A read has `messages` as (sequence number, ID) pairs, the `last` sequence number, the
    ///   owner `epoch`, and the flag `ended`.
    /// - `queues` has each queue's `paused` state, and `agents` has each agent's `session` (0 if
    ///   logged out) and `ready` status. Both list unreachable cells in `missing`.
    /// - `list` has `conversations`, each with `ended` and `epoch`. `whole` is true if it includes
    ///   every open conversation.
    #[serde(default)]
    pub value: Value,
}

/// All calls of a run, in order of completion.
#[derive(Debug, Default)]
pub struct History {
    calls: Vec<Call>,
}

impl History {
    /// Appends a completed call and assigns its ID.
    pub fn add(&mut self, mut call: Call) {
        call.id = self.calls.len() as u64 + 1;
        if call.outcome == Outcome::Unknown {
            call.return_ns = None;
        }
        self.calls.push(call);
    }

    /// Returns all calls in order of completion.
    pub fn calls(&self) -> &[Call] {
        &self.calls
    }

    /// Counts the `op` calls that `client` made to `conversation`.
    pub fn count_calls(&self, client: &str, op: &str, conversation: &str) -> usize {
        let is_match = |call: &&Call| {
            call.client == client && call.op == op && call.conversation == conversation
        };
        self.calls.iter().filter(is_match).count()
    }

    /// Counts the calls with the given outcome.
    pub fn count(&self, outcome: Outcome) -> usize {
        let is_match = |call: &&Call| call.outcome == outcome;
        self.calls.iter().filter(is_match).count()
    }

    /// Parses a history with one JSON object per line, skipping blank lines.
    ///
    /// # Errors
    /// Fails on an I/O error or an invalid line. A parse error includes the line number.
    pub fn read(from: impl BufRead) -> io::Result<Self> {
        let mut calls = Vec::new();
        for (line, number) in from.lines().zip(1_u64..) {
            let line = line?;
            if line.trim().is_empty() {
                continue;
            }
            let call = serde_json::from_str(&line).map_err(|error| {
                io::Error::new(io::ErrorKind::InvalidData, format!("line {number}: {error}"))
            })?;
            calls.push(call);
        }
        Ok(Self { calls })
    }

    /// Writes the history as one JSON object per line.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn write(&self, to: &mut impl Write) -> io::Result<()> {
        for call in &self.calls {
            serde_json::to_writer(&mut *to, call)?;
            to.write_all(b"\n")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: a very large number used to be rounded to an adjacent float on a round
    /// trip.
    #[test]
    fn very_large_numbers_round_trip() {
        let number = "5".repeat(77);
        let line = format!(
            r#"{{"id":1,"client":"reader","op":"read","conversation":"c1-5","args":{{}},"call_ns":1,"return_ns":2,"outcome":"ok","value":{{"last":1{number}}}}}"#
        );
        let history = History::read(line.as_bytes()).unwrap();
        let mut written = Vec::new();
        history.write(&mut written).unwrap();
        let again = History::read(&written[..]).unwrap();
        assert_eq!(again.calls(), history.calls());
    }
}
