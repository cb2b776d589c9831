//! A linearizability checker for a single object.
//!
//! A history is rejected only after every order has been ruled out, and accepted only when a valid
//! order is found. A search that reaches its state limit is reported as inconclusive. The
//! conversation model is in `conversation`.
//!
//! The algorithm is from Wing and Gong ("Testing and verifying concurrent objects", 1993), with
//! memoization from Lowe ("Testing for linearizability", 2017): each pair of linearized calls and
//! resulting state is visited once. Objects are checked separately, because a history is
//! linearizable if the history of each object is (Horn and Kroening, "Faster linearizability
//! checking via P-compositionality", 2015).

use std::collections::HashSet;
use std::hash::Hash;

/// The sequential specification of an object.
pub trait SequentialModel {
    /// An operation on the object, including the observed response.
    type Op;
    /// The state of the object.
    type State: Clone + Eq + Hash;

    /// Returns the initial state.
    fn initial_state(&self) -> Self::State;

    /// Returns the state after `op`, or `None` if its response is impossible in `state`.
    fn step(&self, state: &Self::State, op: &Self::Op) -> Option<Self::State>;
}

/// An operation with its invocation and return times.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimedOp<A> {
    /// The operation and its response.
    pub op: A,
    /// Invocation time.
    pub called: u64,
    /// Return time. If `None`, the operation may take effect at most once, at any time after its
    /// invocation.
    pub returned: Option<u64>,
}

/// The result of a linearizability search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// A valid order exists.
    Linearizable,
    /// No valid order exists.
    NotLinearizable,
    /// The search reached its state limit.
    Inconclusive,
}

/// The set of linearized calls, as a bitset. `all_before` is the length of its leading run of set
/// bits.
#[derive(Clone, PartialEq, Eq, Hash)]
struct LinearizedSet {
    all_before: usize,
    words: Box<[u64]>,
}

impl LinearizedSet {
    fn empty(calls: usize) -> Self {
        Self { all_before: 0, words: vec![0; calls.div_ceil(64)].into() }
    }

    fn contains(&self, index: usize) -> bool {
        self.words[index / 64] >> (index % 64) & 1 == 1
    }

    fn with(&self, index: usize) -> Self {
        let mut more = self.clone();
        more.words[index / 64] |= 1 << (index % 64);
        while more.all_before < more.words.len() * 64 && more.contains(more.all_before) {
            more.all_before += 1;
        }
        more
    }
}

/// Searches for an order in which every call takes effect between its invocation and its return.
///
/// A call that starts at the instant another returns is treated as concurrent with it. At most
/// `states_max` states are visited.
pub fn linearize<O: SequentialModel>(
    model: &O,
    calls: &[TimedOp<O::Op>],
    states_max: usize,
) -> Verdict {
    let mut calls: Vec<&TimedOp<O::Op>> = calls.iter().collect();
    calls.sort_by_key(|call| (call.called, call.returned.unwrap_or(u64::MAX)));
    let first = (LinearizedSet::empty(calls.len()), model.initial_state());
    let mut visited = HashSet::from([first.clone()]);
    let mut stack = vec![first];
    while let Some((done, state)) = stack.pop() {
        let open = (done.all_before..calls.len()).filter(|index| !done.contains(*index));
        let ends = open.clone().filter_map(|index| calls[index].returned).min();
        let Some(ends) = ends else {
            // The remaining calls never returned, so they need not take effect.
            return Verdict::Linearizable;
        };
        // Push in reverse so that the earliest call is tried first.
        let candidates: Vec<usize> =
            open.take_while(|index| calls[*index].called <= ends).collect();
        for index in candidates.into_iter().rev() {
            let Some(next) = model.step(&state, &calls[index].op) else {
                continue;
            };
            // A call that never returned and changes nothing can be treated as never taking effect.
            if calls[index].returned.is_none() && next == state {
                continue;
            }
            let found = (done.with(index), next);
            if visited.contains(&found) {
                continue;
            }
            if visited.len() >= states_max {
                return Verdict::Inconclusive;
            }
            visited.insert(found.clone());
            stack.push(found);
        }
    }
    Verdict::NotLinearizable
}

/// Greedily reduces a non-linearizable history. Returns the indexes of the calls whose responses
/// are needed for the violation, in invocation order.
///
/// `weaken` returns a call without the constraints of its response: either with a later return
/// time, or `None` to drop it. `calls` must be provably non-linearizable within `states_max`
/// states, and that limit applies to each search.
pub fn minimize_violation<O: SequentialModel>(
    model: &O,
    calls: &[TimedOp<O::Op>],
    states_max: usize,
    weaken: impl Fn(&TimedOp<O::Op>) -> Option<TimedOp<O::Op>>,
) -> Vec<usize>
where
    O::Op: Clone,
{
    let none = |kept: &[Option<TimedOp<O::Op>>]| {
        let kept: Vec<TimedOp<O::Op>> = kept.iter().flatten().cloned().collect();
        linearize(model, &kept, states_max) == Verdict::NotLinearizable
    };
    let until = |end: u64| -> Vec<Option<TimedOp<O::Op>>> {
        let by_then = |call: &TimedOp<O::Op>| call.returned.is_some_and(|index| index <= end);
        let kept = |call: &TimedOp<O::Op>| {
            if call.called > end {
                return None;
            }
            if by_then(call) { Some(call.clone()) } else { weaken(call) }
        };
        calls.iter().map(kept).collect()
    };
    // Once a prefix is not linearizable, no longer prefix is, so binary search for the shortest
    // one.
    let mut ends: Vec<u64> = calls.iter().filter_map(|call| call.returned).collect();
    ends.sort_unstable();
    let first = ends.partition_point(|end| !none(&until(*end)));
    let Some(end) = ends.get(first) else {
        return Vec::new();
    };
    let mut kept = until(*end);
    let mut needed = Vec::new();
    for index in (0..kept.len()).rev() {
        let Some(call) = kept[index].take() else {
            continue;
        };
        kept[index] = weaken(&call);
        let returned = call.returned.is_some();
        if !none(&kept) {
            kept[index] = Some(call);
            if returned {
                needed.push(index);
            }
        }
    }
    needed.sort_by_key(|index| (calls[*index].called, calls[*index].returned));
    needed
}
