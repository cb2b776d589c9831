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
pub trait Object {
    /// An operation on the object, including the observed response.
    type Act;
    /// The state of the object.
    type State: Clone + Eq + Hash;

    /// Returns the initial state.
    fn begin(&self) -> Self::State;

    /// Returns the state after `op`, or `None` if its response is impossible in `state`.
    fn step(&self, state: &Self::State, act: &Self::Act) -> Option<Self::State>;
}

/// An operation with its invocation and return times.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timed<A> {
    /// The operation and its response.
    pub act: A,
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
    Ordered,
    /// No valid order exists.
    NoOrder,
    /// The search reached its state limit.
    NotDecided,
}

/// The set of linearized calls, as a bitset. `all_before` is the length of its leading run of set
/// bits.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Done {
    all_before: usize,
    words: Box<[u64]>,
}

impl Done {
    fn none(calls: usize) -> Self {
        Self {
            all_before: 0,
            words: vec![0; calls.div_ceil(64)].into(),
        }
    }

    fn has(&self, at: usize) -> bool {
        self.words[at / 64] >> (at % 64) & 1 == 1
    }

    fn with(&self, at: usize) -> Self {
        let mut more = self.clone();
        more.words[at / 64] |= 1 << (at % 64);
        while more.all_before < more.words.len() * 64 && more.has(more.all_before) {
            more.all_before += 1;
        }
        more
    }
}

/// Searches for an order in which every call takes effect between its invocation and its return.
///
/// A call that starts at the instant another returns is treated as concurrent with it. At most
/// `states_max` states are visited.
pub fn order<O: Object>(object: &O, calls: &[Timed<O::Act>], states_max: usize) -> Verdict {
    let mut calls: Vec<&Timed<O::Act>> = calls.iter().collect();
    calls.sort_by_key(|call| (call.called, call.returned.unwrap_or(u64::MAX)));
    let first = (Done::none(calls.len()), object.begin());
    let mut seen = HashSet::from([first.clone()]);
    let mut left = vec![first];
    while let Some((done, state)) = left.pop() {
        let open = (done.all_before..calls.len()).filter(|at| !done.has(*at));
        let ends = open.clone().filter_map(|at| calls[at].returned).min();
        let Some(ends) = ends else {
            // The remaining calls never returned, so they need not take effect.
            return Verdict::Ordered;
        };
        // Push in reverse so that the earliest call is tried first.
        let may_come: Vec<usize> = open.take_while(|at| calls[*at].called <= ends).collect();
        for at in may_come.into_iter().rev() {
            let Some(next) = object.step(&state, &calls[at].act) else {
                continue;
            };
            // A call that never returned and changes nothing can be treated as never taking effect.
            if calls[at].returned.is_none() && next == state {
                continue;
            }
            let found = (done.with(at), next);
            if seen.contains(&found) {
                continue;
            }
            if seen.len() >= states_max {
                return Verdict::NotDecided;
            }
            seen.insert(found.clone());
            left.push(found);
        }
    }
    Verdict::NoOrder
}

/// Greedily reduces a non-linearizable history. Returns the indexes of the calls whose responses
/// are needed for the violation, in invocation order.
///
/// `weaken` returns a call without the constraints of its response: either with a later return
/// time, or `None` to drop it. `calls` must be provably non-linearizable within `states_max`
/// states, and that limit applies to each search.
pub fn cannot_be_ordered<O: Object>(
    object: &O,
    calls: &[Timed<O::Act>],
    states_max: usize,
    soften: impl Fn(&Timed<O::Act>) -> Option<Timed<O::Act>>,
) -> Vec<usize>
where
    O::Act: Clone,
{
    let none = |kept: &[Option<Timed<O::Act>>]| {
        let kept: Vec<Timed<O::Act>> = kept.iter().flatten().cloned().collect();
        order(object, &kept, states_max) == Verdict::NoOrder
    };
    let until = |end: u64| -> Vec<Option<Timed<O::Act>>> {
        let by_then = |call: &Timed<O::Act>| call.returned.is_some_and(|at| at <= end);
        let kept = |call: &Timed<O::Act>| match call.called <= end {
            true if by_then(call) => Some(call.clone()),
            true => soften(call),
            false => None,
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
    for at in (0..kept.len()).rev() {
        let Some(call) = kept[at].take() else {
            continue;
        };
        kept[at] = soften(&call);
        let returned = call.returned.is_some();
        if !none(&kept) {
            kept[at] = Some(call);
            if returned {
                needed.push(at);
            }
        }
    }
    needed.sort_by_key(|at| (calls[*at].called, calls[*at].returned));
    needed
}
