//! The checker: collects observations from all replicas and clients and verifies the system's
//! invariants.
//!
//! Each violation report names the invariant, its subject and the recent events that involved the
//! subject. The code under test is unaware of the checker. Invariants within one cell are defined
//! in `domain::cell::invariants` and evaluated by `node::Verifier`.

pub mod conversation;
#[cfg(test)]
mod conversation_test;
mod floor;
#[cfg(test)]
mod floor_test;
pub mod groups;
pub mod history;
pub mod linear;
#[cfg(test)]
mod linear_test;
mod lists;
pub mod promises;
mod replicas;
mod witness;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use domain::cell::invariants::About;
use domain::ids::ConversationId;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::invariants::nothing_breaks;
use crate::trace::Trace;
use conversation::{Extent, Judgement};
use groups::Groups;
use history::History;
use promises::Promises;
use replicas::Replicas;
pub use witness::Witness;

/// Maximum number of violations kept. The first is the important one, and later ones may add
/// context.
const VIOLATIONS_MAX: usize = 16;
/// Number of recent cluster events, such as faults, attached to the first violation.
const DEEDS_MAX: usize = 12;

/// A report of a violated invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The name of the invariant.
    pub rule: &'static str,
    /// The conversation, agent, log entry or node concerned.
    pub subject: String,
    /// A description of what was observed.
    pub seen: String,
    /// Recent events that involved the subject, one per line.
    pub before: Vec<String>,
}

impl Violation {
    /// Creates a report with no context lines.
    pub fn new(rule: &'static str, subject: impl Into<String>, seen: impl Into<String>) -> Self {
        Self {
            rule,
            subject: subject.into(),
            seen: seen.into(),
            before: Vec::new(),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "violation: {}", self.rule)?;
        writeln!(f, "  {}: {}", self.subject, self.seen)?;
        for line in &self.before {
            writeln!(f, "    {line}")?;
        }
        Ok(())
    }
}

/// A handle to the checker of one run. Clones share the same state.
#[derive(Clone)]
pub struct Judge {
    shared: Arc<Shared>,
}

/// The checker's time source.
enum Clock {
    /// Simulated time in microseconds, set by the simulation driver.
    World(AtomicU64),
    /// Real monotonic time since the given instant.
    Machine(Instant),
}

struct Shared {
    clock: Clock,
    /// Number of node processes observed so far.
    lives: AtomicU64,
    groups: Mutex<Groups>,
    replicas: Mutex<Replicas>,
    promises: Mutex<Promises>,
    history: Mutex<History>,
    violations: Mutex<Vec<Violation>>,
    deeds: Mutex<VecDeque<String>>,
    trace: Trace,
}

impl Judge {
    /// Creates a checker that runs on simulated time.
    pub fn new(trace: Trace) -> Self {
        Self::with(Clock::World(AtomicU64::new(0)), trace)
    }

    /// Creates a checker for a real cluster. Its clock starts now and follows real time.
    pub fn of_machine() -> Self {
        Self::with(Clock::Machine(Instant::now()), Trace::default())
    }

    fn with(clock: Clock, trace: Trace) -> Self {
        Self {
            shared: Arc::new(Shared {
                clock,
                lives: AtomicU64::new(0),
                groups: Mutex::default(),
                replicas: Mutex::default(),
                promises: Mutex::default(),
                history: Mutex::default(),
                violations: Mutex::default(),
                deeds: Mutex::default(),
                trace,
            }),
        }
    }

    /// Sets the simulated time that all clients share. Has no effect on a real-time checker.
    pub fn set_now_us(&self, now_us: u64) {
        if let Clock::World(world) = &self.shared.clock {
            world.store(now_us, Ordering::Relaxed);
        }
    }

    /// Returns the time since the start of the run, in microseconds.
    pub fn now_us(&self) -> u64 {
        match &self.shared.clock {
            Clock::World(world) => world.load(Ordering::Relaxed),
            Clock::Machine(began) => u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX),
        }
    }

    /// Creates an observer for a newly started process of `node`.
    pub fn witness(&self, node: usize) -> Witness {
        let life = self.shared.lives.fetch_add(1, Ordering::Relaxed);
        Witness::new(self.clone(), node, life)
    }

    /// Calls `f` with the registry of node logs and disks.
    pub fn replicas<T>(&self, look: impl FnOnce(&mut Replicas) -> T) -> T {
        look(&mut self.shared.replicas.lock())
    }

    /// Checks that the disk usage of every node is within bounds.
    pub fn check_files(&self, nodes: usize) {
        for node in 0..nodes {
            let found = self.replicas(|replicas| replicas.check_files(node));
            if let Err((rule, seen)) = found {
                self.accuse(Violation::new(rule, format!("node {node}"), seen));
            }
        }
    }

    /// Calls `f` with the Raft group checker.
    pub fn groups<T>(&self, look: impl FnOnce(&mut Groups) -> T) -> T {
        look(&mut self.shared.groups.lock())
    }

    /// Calls `f` with the checker for client-visible guarantees.
    pub fn promises<T>(&self, look: impl FnOnce(&mut Promises) -> T) -> T {
        look(&mut self.shared.promises.lock())
    }

    /// Calls `f` with the history of client calls.
    pub fn history<T>(&self, look: impl FnOnce(&mut History) -> T) -> T {
        look(&mut self.shared.history.lock())
    }

    /// Adds a line to the trace.
    pub fn note(&self, what: impl FnOnce() -> String) {
        self.shared.trace.note(self.now_us(), what);
    }

    /// Traces a cluster event, such as the start or end of a fault. The most recent ones are
    /// attached to the first violation.
    pub fn did(&self, what: impl FnOnce() -> String) {
        let what = what();
        let line = format!("{:>10.3} s {what}", self.now_us() as f64 / 1e6);
        let mut deeds = self.shared.deeds.lock();
        if deeds.len() == DEEDS_MAX {
            deeds.pop_front();
        }
        deeds.push_back(line);
        drop(deeds);
        self.note(|| what);
    }

    /// Returns recent log entries and client observations for the conversation, agent or group
    /// named in `subject`.
    pub fn past(&self, subject: &str) -> Vec<String> {
        let words: Vec<&str> = subject.split(' ').collect();
        let after = |word| {
            let at = words.iter().position(|found| *found == word);
            at.and_then(|at| words.get(at + 1).copied())
        };
        let recent = |about: &About, cell| self.groups(|groups| groups.recent(about, cell));
        if let Some(id) = after("conversation") {
            let entries = id.parse::<ConversationId>().map(|id| {
                let cell = Some(id.cell.0);
                recent(&About::Conversation(id), cell)
            });
            let mut past = entries.unwrap_or_default();
            past.extend(self.promises(|promises| promises.events(id)));
            return past;
        }
        if let Some(Ok(name)) = after("agent").map(str::parse) {
            return recent(&About::Agent(name), None);
        }
        let group = after("group").and_then(|group| group.parse().ok());
        group.map_or_else(Vec::new, |group| recent(&About::Cell, Some(group)))
    }

    /// Records a violation. If it has no context, attaches the recent events of its subject.
    pub fn accuse(&self, mut violation: Violation) {
        if violation.before.is_empty() {
            violation.before = self.past(&violation.subject);
        }
        self.keep(violation);
    }

    fn keep(&self, mut violation: Violation) {
        self.note(|| format!("violation {} {}", violation.rule, violation.subject));
        let mut violations = self.shared.violations.lock();
        if violations.is_empty() {
            let deeds = self.shared.deeds.lock();
            violation.before.extend(deeds.iter().cloned());
        }
        if violations.len() < VIOLATIONS_MAX {
            violations.push(violation);
        }
    }

    /// Installs a process-wide panic hook that records every panic as a violation, even if the
    /// panic is caught.
    pub fn hear_panics(&self) {
        let (judge, tell) = (self.clone(), std::panic::take_hook());
        std::panic::set_hook(Box::new(move |panic| {
            tell(panic);
            let place = panic.location().map(ToString::to_string);
            let said = panic.payload_as_str().unwrap_or("(no message)");
            let (rule, seen) = nothing_breaks::panicked(said);
            // Skip the context lookup, because the panicking code may hold the lock on the groups.
            judge.keep(Violation::new(rule, place.unwrap_or_default(), seen));
        }));
    }

    /// Records the violation if `result` is an error.
    pub fn check(&self, found: Result<(), Violation>) {
        if let Err(violation) = found {
            self.accuse(violation);
        }
    }

    /// Checks the history for linearizability at the end of the run. If a violation stopped the run
    /// early, the history is treated as truncated.
    pub fn conclude(&self) -> Judgement {
        let extent = match self.is_violated() {
            true => Extent::Cut,
            false => Extent::Whole,
        };
        let judgement = self.history(|history| conversation::judge(history.calls(), extent));
        for violation in &judgement.violations {
            self.accuse(violation.clone());
        }
        judgement
    }

    /// Returns the violations recorded so far.
    pub fn violations(&self) -> Vec<Violation> {
        self.shared.violations.lock().clone()
    }

    /// Returns true if any violation has been recorded.
    pub fn is_violated(&self) -> bool {
        !self.shared.violations.lock().is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caught_panic_is_a_violation() {
        let judge = Judge::new(Trace::default());
        judge.hear_panics();
        let caught = std::panic::catch_unwind(|| panic!("out of {}", "order"));
        assert!(caught.is_err());
        // Other tests in this process may panic concurrently.
        let found = judge.violations();
        let ours = found
            .iter()
            .find(|found| found.seen.ends_with("out of order"));
        let ours = ours.expect("the panic should be recorded");
        assert_eq!(ours.rule, nothing_breaks::RULE);
        assert!(ours.subject.contains(concat!(file!(), ":")), "{ours}");
    }

    #[test]
    fn violation_includes_recent_events_of_its_conversation() {
        let judge = Judge::new(Trace::default());
        let told = judge.promises(|promises| promises.acknowledged(7, "c1-5", (2, "a")));
        assert_eq!(told, Ok(()));
        for subject in ["conversation c1-5", "conversation c1-6", "node 1"] {
            judge.accuse(Violation::new("a rule", subject, "it is broken"));
        }
        let before = judge.violations().into_iter().map(|found| found.before);
        let before: Vec<Vec<String>> = before.collect();
        assert!(before[0][0].ends_with("a acknowledged at sequence 2"), "{before:?}");
        assert!(before[1..].iter().all(Vec::is_empty), "{before:?}");
    }

    #[test]
    fn first_violation_includes_recent_cluster_events() {
        let judge = Judge::new(Trace::default());
        (0..=DEEDS_MAX).for_each(|number| judge.did(|| format!("fault {number}")));
        for seen in ["it is broken", "and more is"] {
            judge.accuse(Violation::new("a rule", "node 1", seen));
        }
        let found = judge.violations();
        assert_eq!(found[0].before.len(), DEEDS_MAX);
        assert!(found[0].before[0].ends_with(" s fault 1"), "{}", found[0]);
        assert!(found[1].before.is_empty());
    }
}
