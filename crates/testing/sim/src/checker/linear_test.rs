//! Tests the search on register histories from the literature and against a brute-force search.

use platform::Random;

use super::linear::{SequentialModel, TimedOp, Verdict, linearize, minimize_violation};

/// A state limit that is ample for all of these histories.
const STATES_MAX: usize = 10_000;

/// An integer register with initial value 0.
struct Register;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RegisterOp {
    Write(u64),
    Read(u64),
}

impl SequentialModel for Register {
    type Op = RegisterOp;
    type State = u64;

    fn initial_state(&self) -> u64 {
        0
    }

    fn step(&self, state: &u64, op: &RegisterOp) -> Option<u64> {
        match op {
            RegisterOp::Write(value) => Some(*value),
            RegisterOp::Read(value) => (value == state).then_some(*state),
        }
    }
}

fn call(op: RegisterOp, called: u64, returned: u64) -> TimedOp<RegisterOp> {
    TimedOp { op, called, returned: Some(returned) }
}

fn unknown(op: RegisterOp, called: u64) -> TimedOp<RegisterOp> {
    TimedOp { op, called, returned: None }
}

fn verdict(calls: &[TimedOp<RegisterOp>]) -> Verdict {
    linearize(&Register, calls, STATES_MAX)
}

#[test]
fn sequential_calls_keep_real_time_order() {
    use RegisterOp::{Read, Write};
    assert_eq!(verdict(&[]), Verdict::Linearizable);
    let fine = [call(Write(1), 0, 1), call(Read(1), 2, 3)];
    assert_eq!(verdict(&fine), Verdict::Linearizable);
    let stale = [call(Write(1), 0, 1), call(Read(0), 2, 3)];
    assert_eq!(verdict(&stale), Verdict::NotLinearizable);
    let concurrent_calls = [call(Write(1), 0, 2), call(Read(0), 2, 3)];
    assert_eq!(
        verdict(&concurrent_calls),
        Verdict::Linearizable,
        "calls that touch are concurrent"
    );
}

#[test]
fn reads_see_concurrent_writes_in_any_order_without_reverting() {
    use RegisterOp::{Read, Write};
    let writes = [call(Write(1), 0, 20), call(Write(2), 0, 20), call(Write(3), 0, 20)];
    let reads = |values: [u64; 3]| -> Vec<TimedOp<RegisterOp>> {
        let times = [(1, 2), (4, 5), (7, 8)];
        let reads = values.into_iter().zip(times);
        let reads = reads.map(|(value, (called, returned))| call(Read(value), called, returned));
        writes.iter().cloned().chain(reads).collect()
    };
    assert_eq!(verdict(&reads([3, 2, 1])), Verdict::Linearizable);
    assert_eq!(verdict(&reads([1, 2, 3])), Verdict::Linearizable);
    assert_eq!(
        verdict(&reads([1, 2, 1])),
        Verdict::NotLinearizable,
        "each value is written only once"
    );
}

#[test]
fn unknown_outcome_takes_effect_at_most_once_after_invocation() {
    use RegisterOp::{Read, Write};
    let never = [unknown(Write(1), 0), call(Read(0), 90, 91)];
    assert_eq!(verdict(&never), Verdict::Linearizable);
    let late = [
        unknown(Write(1), 0),
        call(Read(0), 1, 2),
        call(Write(2), 3, 4),
        call(Read(2), 5, 6),
        call(Read(1), 70, 71),
    ];
    assert_eq!(verdict(&late), Verdict::Linearizable);
    let twice =
        [unknown(Write(1), 0), call(Read(1), 1, 2), call(Write(2), 3, 4), call(Read(1), 5, 6)];
    assert_eq!(verdict(&twice), Verdict::NotLinearizable);
    let early = [call(Read(1), 1, 2), unknown(Write(1), 3)];
    assert_eq!(verdict(&early), Verdict::NotLinearizable);
}

#[test]
fn search_is_inconclusive_at_state_limit() {
    use RegisterOp::{Read, Write};
    let mut calls: Vec<_> = (1..=12).map(|value| call(Write(value), 0, 100)).collect();
    calls.push(call(Read(99), 0, 100));
    assert_eq!(linearize(&Register, &calls, 1_000), Verdict::Inconclusive);
    // Each nonempty subset of the 12 writes with a choice of last write, plus the empty set: 12 *
    // 2^11 + 1 states.
    assert_eq!(linearize(&Register, &calls, 24_577), Verdict::NotLinearizable);
    assert_eq!(linearize(&Register, &calls, 24_576), Verdict::Inconclusive);
}

/// Decides linearizability by trying every order. Only calls that never returned may be omitted.
fn brute_force(calls: &[TimedOp<RegisterOp>], done: &mut Vec<usize>, state: u64) -> bool {
    let left = (0..calls.len()).filter(|at| !done.contains(at));
    let left: Vec<usize> = left.collect();
    if left.iter().all(|at| calls[*at].returned.is_none()) {
        return true;
    }
    left.iter().any(|at| {
        let after_all = left.iter().all(|other| {
            let returned = calls[*other].returned;
            returned.is_none_or(|returned| returned >= calls[*at].called)
        });
        let next = Register.step(&state, &calls[*at].op);
        match next.filter(|_| after_all) {
            Some(next) => {
                done.push(*at);
                let is_linearizable = brute_force(calls, done, next);
                done.pop();
                is_linearizable
            }
            None => false,
        }
    })
}

#[test]
fn search_agrees_with_brute_force() {
    let random = Random::from_seed(5);
    let mut counts = [0, 0];
    for _ in 0..3_000 {
        let calls: Vec<_> = (0..6)
            .map(|_| {
                let op = match random.below(2) {
                    0 => RegisterOp::Write(random.below(3)),
                    _ => RegisterOp::Read(random.below(3)),
                };
                let called = random.below(12);
                TimedOp {
                    op,
                    called,
                    returned: (random.below(4) > 0).then(|| called + random.below(6)),
                }
            })
            .collect();
        let is_linearizable = brute_force(&calls, &mut Vec::new(), 0);
        counts[usize::from(is_linearizable)] += 1;
        let expected =
            if is_linearizable { Verdict::Linearizable } else { Verdict::NotLinearizable };
        assert_eq!(verdict(&calls), expected, "{calls:?}");
    }
    assert!(counts.iter().all(|count| *count > 300), "{counts:?}");
}

#[test]
fn minimization_keeps_only_necessary_calls() {
    use RegisterOp::{Read, Write};
    let calls = [
        call(Write(5), 0, 1),
        call(Read(5), 2, 3),
        call(Write(6), 4, 5),
        call(Read(6), 6, 7),
        call(Read(5), 8, 9),
        call(Read(6), 10, 11),
        call(Read(77), 12, 13),
    ];
    let weaken = |call: &TimedOp<RegisterOp>| match call.op {
        RegisterOp::Write(_) => Some(TimedOp { returned: None, ..call.clone() }),
        RegisterOp::Read(_) => None,
    };
    let needed = minimize_violation(&Register, &calls, STATES_MAX, weaken);
    // The writes of 5 and 6 and the later read of 5 are enough. The other reads are not needed.
    assert_eq!(needed, [0, 2, 4]);
    assert_eq!(
        minimize_violation(&Register, &calls[..4], STATES_MAX, weaken),
        [0; 0],
        "this prefix is linearizable"
    );
}
