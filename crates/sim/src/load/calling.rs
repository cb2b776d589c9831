//! Tracks in-flight calls and adds each one to the history when it completes.
//!
//! A call that is canceled, or still in flight when the run ends, is recorded with an unknown
//! outcome. The history format is in `checker::history`.

use client::CallError;
use serde_json::Value;

use super::customers::why;
use super::outcome_of;
use crate::judge::Judge;
use crate::judge::history::{Call, Outcome};

/// An in-flight call. Dropping it records an unknown outcome.
pub struct Calling {
    judge: Judge,
    /// The history record, or `None` once the call has completed.
    call: Option<Call>,
}

impl Calling {
    pub(super) fn new(judge: &Judge, call: Call) -> Self {
        Self {
            judge: judge.clone(),
            call: Some(call),
        }
    }

    /// Completes the call with the given outcome and response.
    pub fn ended(mut self, end: (Outcome, Value)) {
        self.end(end);
    }

    /// Completes the call from a result, recording only success or the error.
    pub fn told<T>(self, done: Result<T, &CallError>) {
        self.ended(match done {
            Ok(_) => (Outcome::Ok, Value::Null),
            Err(error) => (outcome_of(error), why(error)),
        });
    }

    fn end(&mut self, (outcome, value): (Outcome, Value)) {
        let Some(call) = self.call.take() else {
            return;
        };
        let now_us = self.judge.now_us();
        self.judge.note(|| {
            let Call {
                client,
                op,
                conversation,
                args,
                ..
            } = &call;
            format!("{client} {op} {conversation} {args} {outcome:?} {value}")
        });
        let call = Call {
            return_ns: Some(now_us * 1_000),
            outcome,
            value,
            ..call
        };
        self.judge.history(|history| history.add(call));
    }
}

impl Drop for Calling {
    fn drop(&mut self) {
        self.end((Outcome::Unknown, Value::Null));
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
        let judge = Judge::new(crate::trace::Trace::default());
        judge.set_now_us(5);
        drop(Calling::new(&judge, call("read")));
        Calling::new(&judge, call("login")).ended((Outcome::Ok, Value::Null));
        let calls = judge.history(|history| history.calls().to_vec());
        let ends = calls
            .iter()
            .map(|call| (&*call.op, call.outcome, call.return_ns));
        let ends: Vec<_> = ends.collect();
        assert_eq!(
            ends,
            [
                ("read", Outcome::Unknown, None),
                ("login", Outcome::Ok, Some(5_000))
            ]
        );
    }
}
