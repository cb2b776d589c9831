//! Tracks in-flight calls and adds each one to the history when it completes.
//!
//! A call that is canceled, or still in flight when the run ends, is recorded with an unknown
//! outcome. The history format is in `checker::history`.

use client::CallError;
use serde_json::Value;

use super::customers::error_value;
use super::outcome_of;
use crate::checker::Checker;
use crate::checker::history::{Call, Outcome};

/// An in-flight call. Dropping it records an unknown outcome.
pub struct PendingCall {
    checker: Checker,
    /// The history record, or `None` once the call has completed.
    call: Option<Call>,
}

impl PendingCall {
    pub(super) fn new(checker: &Checker, call: Call) -> Self {
        Self { checker: checker.clone(), call: Some(call) }
    }

    /// Completes the call with the given outcome and response.
    pub fn finish(mut self, outcome: Outcome, value: Value) {
        self.record(outcome, value);
    }

    /// Completes the call from a result, recording only success or the error.
    pub fn finish_with<T>(self, done: Result<T, &CallError>) {
        match done {
            Ok(_) => self.finish(Outcome::Ok, Value::Null),
            Err(error) => self.finish(outcome_of(error), error_value(error)),
        }
    }

    fn record(&mut self, outcome: Outcome, value: Value) {
        let Some(call) = self.call.take() else {
            return;
        };
        let now_us = self.checker.now_us();
        self.checker.trace(|| {
            let Call { client, op, conversation, args, .. } = &call;
            format!("{client} {op} {conversation} {args} {outcome:?} {value}")
        });
        let call = Call { return_ns: Some(now_us * 1_000), outcome, value, ..call };
        self.checker.history(|history| history.add(call));
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        self.record(Outcome::Unknown, Value::Null);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(op: &'static str) -> Call {
        Call {
            id: 0,
            client: "ana".to_owned(),
            op: op.into(),
            conversation: String::new(),
            args: Value::Null,
            call_ns: 1_000,
            return_ns: None,
            outcome: Outcome::Unknown,
            value: Value::Null,
        }
    }

    #[test]
    fn dropped_call_is_recorded_with_unknown_outcome() {
        let checker = Checker::new(crate::trace::Trace::default());
        checker.set_now_us(5);
        drop(PendingCall::new(&checker, call("read")));
        PendingCall::new(&checker, call("login")).finish(Outcome::Ok, Value::Null);
        let calls = checker.history(|history| history.calls().to_vec());
        let ends = calls.iter().map(|call| (&*call.op, call.outcome, call.return_ns));
        let ends: Vec<_> = ends.collect();
        assert_eq!(ends, [("read", Outcome::Unknown, None), ("login", Outcome::Ok, Some(5_000))]);
    }
}
