//! The checker: collects observations from all replicas and clients and verifies the system's
//! invariants.
//!
//! Each violation report names the invariant, its subject and the recent events that involved the
//! subject. The code under test is unaware of the checker. Invariants within one cell are defined
//! in `acd::invariants` and evaluated by `node::Verifier`.

pub mod conversation;
#[cfg(test)]
mod conversation_test;
pub mod groups;
pub mod guarantees;
pub mod history;
pub mod linear;
#[cfg(test)]
mod linear_test;
mod lists;
mod observer;
mod replicas;
mod supervisor_view;
#[cfg(test)]
mod supervisor_view_test;
pub mod ticket_log;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use acd::invariants::ViolationSubject;
use parking_lot::Mutex;
use tokio::time::Instant;
use types::ids::ConversationId;

use crate::invariants::no_panics;
use crate::invariants::records_consistent::RecordFacts;
use crate::invariants::requests_answered::InboxFacts;
use crate::invariants::site_loss_survived::SiteLossFacts;
use crate::trace::Trace;
use conversation::{Completeness, HistoryReport};
use groups::GroupChecker;
use guarantees::GuaranteeChecker;
use history::History;
pub use observer::NodeObserver;
use replicas::ReplicaRegistry;

/// Maximum number of violations kept. The first is the important one, and later ones may add
/// context.
const VIOLATIONS_MAX: usize = 16;
/// Number of recent cluster events, such as faults, attached to the first violation.
const CLUSTER_EVENTS_MAX: usize = 12;

/// A report of a violated invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViolationReport {
    /// The name of the invariant.
    pub rule: &'static str,
    /// The conversation, agent, log entry or node concerned.
    pub subject: String,
    /// A description of what was observed.
    pub detail: String,
    /// Recent events that involved the subject, one per line.
    pub context: Vec<String>,
}

impl ViolationReport {
    /// Creates a report with no context lines.
    pub fn new(rule: &'static str, subject: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { rule, subject: subject.into(), detail: detail.into(), context: Vec::new() }
    }
}

impl fmt::Display for ViolationReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "violation: {}", self.rule)?;
        writeln!(f, "  {}: {}", self.subject, self.detail)?;
        for line in &self.context {
            writeln!(f, "    {line}")?;
        }
        Ok(())
    }
}

/// A handle to the checker of one run. Clones share the same state.
#[derive(Clone)]
pub struct Checker {
    shared: Arc<CheckerState>,
}

/// The checker's time source.
enum TimeSource {
    /// Simulated time in microseconds, set by the simulation driver.
    Simulated(AtomicU64),
    /// Real monotonic time since the given instant.
    Real(Instant),
}

struct CheckerState {
    clock: TimeSource,
    /// Number of node processes observed so far.
    incarnations: AtomicU64,
    groups: Mutex<GroupChecker>,
    replicas: Mutex<ReplicaRegistry>,
    guarantees: Mutex<GuaranteeChecker>,
    history: Mutex<History>,
    records: Mutex<RecordFacts>,
    inbox: Mutex<InboxFacts>,
    site_loss: Mutex<SiteLossFacts>,
    violations: Mutex<Vec<ViolationReport>>,
    cluster_events: Mutex<VecDeque<String>>,
    trace: Trace,
}

impl Checker {
    /// Creates a checker that runs on simulated time.
    pub fn new(trace: Trace) -> Self {
        Self::with(TimeSource::Simulated(AtomicU64::new(0)), trace)
    }

    /// Creates a checker for a real cluster. Its clock starts now and follows real time.
    pub fn real_time() -> Self {
        Self::with(TimeSource::Real(Instant::now()), Trace::default())
    }

    fn with(clock: TimeSource, trace: Trace) -> Self {
        Self {
            shared: Arc::new(CheckerState {
                clock,
                incarnations: AtomicU64::new(0),
                groups: Mutex::default(),
                replicas: Mutex::default(),
                guarantees: Mutex::default(),
                history: Mutex::default(),
                records: Mutex::default(),
                inbox: Mutex::default(),
                site_loss: Mutex::default(),
                violations: Mutex::default(),
                cluster_events: Mutex::default(),
                trace,
            }),
        }
    }

    /// Sets the simulated time that all clients share. Has no effect on a real-time checker.
    pub fn set_now_us(&self, now_us: u64) {
        if let TimeSource::Simulated(world) = &self.shared.clock {
            world.store(now_us, Ordering::Relaxed);
        }
    }

    /// Returns the time since the start of the run, in microseconds.
    pub fn now_us(&self) -> u64 {
        match &self.shared.clock {
            TimeSource::Simulated(world) => world.load(Ordering::Relaxed),
            TimeSource::Real(began) => {
                u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX)
            }
        }
    }

    /// Creates the poller that reports the replica state of a newly started process of `node` to
    /// this checker.
    pub fn observer(&self, node: usize) -> NodeObserver {
        let incarnation = self.shared.incarnations.fetch_add(1, Ordering::Relaxed);
        NodeObserver::new(self.clone(), node, incarnation)
    }

    /// Calls `f` with the registry of node logs and disks.
    pub fn replicas<T>(&self, f: impl FnOnce(&mut ReplicaRegistry) -> T) -> T {
        f(&mut self.shared.replicas.lock())
    }

    /// Calls `f` with the observations of the record stores.
    pub fn records<T>(&self, f: impl FnOnce(&mut RecordFacts) -> T) -> T {
        f(&mut self.shared.records.lock())
    }

    /// Calls `f` with what was observed during the current trial of a site's loss.
    pub fn site_loss<T>(&self, f: impl FnOnce(&mut SiteLossFacts) -> T) -> T {
        f(&mut self.shared.site_loss.lock())
    }

    /// Calls `f` with what the inbox's customers, its staff and the provider have done.
    pub fn inbox<T>(&self, f: impl FnOnce(&mut InboxFacts) -> T) -> T {
        f(&mut self.shared.inbox.lock())
    }

    /// Checks that the disk usage of every node is within bounds.
    pub fn check_files(&self, nodes: usize) {
        for node in 0..nodes {
            let result = self.replicas(|replicas| replicas.check_files(node));
            if let Err((rule, detail)) = result {
                self.report(ViolationReport::new(rule, format!("node {node}"), detail));
            }
        }
    }

    /// Calls `f` with the Raft group checker.
    pub fn groups<T>(&self, f: impl FnOnce(&mut GroupChecker) -> T) -> T {
        f(&mut self.shared.groups.lock())
    }

    /// Calls `f` with the checker for client-visible guarantees.
    pub fn guarantees<T>(&self, f: impl FnOnce(&mut GuaranteeChecker) -> T) -> T {
        f(&mut self.shared.guarantees.lock())
    }

    /// Calls `f` with the history of client calls.
    pub fn history<T>(&self, f: impl FnOnce(&mut History) -> T) -> T {
        f(&mut self.shared.history.lock())
    }

    /// Adds a line to the trace.
    pub fn trace(&self, what: impl FnOnce() -> String) {
        self.shared.trace.record(self.now_us(), what);
    }

    /// Traces a cluster event, such as the start or end of a fault. The most recent ones are
    /// attached to the first violation.
    pub fn record_event(&self, what: impl FnOnce() -> String) {
        let what = what();
        let line = format!("{:>10.3} s {what}", self.now_us() as f64 / 1e6);
        let mut cluster_events = self.shared.cluster_events.lock();
        if cluster_events.len() == CLUSTER_EVENTS_MAX {
            cluster_events.pop_front();
        }
        cluster_events.push_back(line);
        drop(cluster_events);
        self.trace(|| what);
    }

    /// Returns recent log entries and client observations for the conversation, agent or Raft group
    /// named in `subject`.
    pub fn recent_events(&self, subject: &str) -> Vec<String> {
        let words: Vec<&str> = subject.split(' ').collect();
        let after = |word| {
            let at = words.iter().position(|result| *result == word);
            at.and_then(|at| words.get(at + 1).copied())
        };
        let recent =
            |about: &ViolationSubject, cell| self.groups(|groups| groups.recent(about, cell));
        if let Some(id) = after("conversation") {
            let entries = id.parse::<ConversationId>().map(|id| {
                let cell = Some(id.cell.0);
                recent(&ViolationSubject::Conversation(id), cell)
            });
            let mut recent_events = entries.unwrap_or_default();
            recent_events.extend(self.guarantees(|guarantees| guarantees.events(id)));
            return recent_events;
        }
        if let Some(Ok(name)) = after("agent").map(str::parse) {
            return recent(&ViolationSubject::Agent(name), None);
        }
        let group = after("group").and_then(|group| group.parse().ok());
        group.map_or_else(Vec::new, |group| recent(&ViolationSubject::Cell, Some(group)))
    }

    /// Records a violation. If it has no context, attaches the recent events of its subject.
    pub fn report(&self, mut violation: ViolationReport) {
        if violation.context.is_empty() {
            violation.context = self.recent_events(&violation.subject);
        }
        self.store(violation);
    }

    fn store(&self, mut violation: ViolationReport) {
        self.trace(|| format!("violation {} {}", violation.rule, violation.subject));
        let mut violations = self.shared.violations.lock();
        if violations.is_empty() {
            let cluster_events = self.shared.cluster_events.lock();
            violation.context.extend(cluster_events.iter().cloned());
        }
        if violations.len() < VIOLATIONS_MAX {
            violations.push(violation);
        }
    }

    /// Installs a process-wide panic hook that records every panic as a violation, even if the
    /// panic is caught.
    pub fn install_panic_hook(&self) {
        let (checker, previous_hook) = (self.clone(), std::panic::take_hook());
        std::panic::set_hook(Box::new(move |panic| {
            previous_hook(panic);
            // redb asserts that its file is complete. The node reports that as damage, which is a
            // violation unless a fault explains it.
            if panic.location().is_some_and(|location| location.file().contains("/redb-")) {
                return;
            }
            let location = panic.location().map(ToString::to_string);
            let message = panic.payload_as_str().unwrap_or("(no message)");
            let (rule, detail) = no_panics::panicked(message);
            // Skip the context lookup, because the panicking code may hold the lock on the groups.
            checker.store(ViolationReport::new(rule, location.unwrap_or_default(), detail));
        }));
    }

    /// Records the violation if `result` is an error.
    pub fn check(&self, result: Result<(), ViolationReport>) {
        if let Err(violation) = result {
            self.report(violation);
        }
    }

    /// Checks the history for linearizability at the end of the run. If a violation stopped the run
    /// early, the history is treated as truncated.
    pub fn check_history(&self) -> HistoryReport {
        let completeness =
            if self.is_violated() { Completeness::Truncated } else { Completeness::Complete };
        let report =
            self.history(|history| conversation::check_history(history.calls(), completeness));
        for violation in &report.violations {
            self.report(violation.clone());
        }
        report
    }

    /// Returns the violations recorded so far.
    pub fn violations(&self) -> Vec<ViolationReport> {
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
        let checker = Checker::new(Trace::default());
        checker.install_panic_hook();
        let caught = std::panic::catch_unwind(|| panic!("out of {}", "order"));
        assert!(caught.is_err());
        // Other tests in this process may panic concurrently.
        let result = checker.violations();
        let ours = result.iter().find(|result| result.detail.ends_with("out of order"));
        let ours = ours.expect("the panic should be recorded");
        assert_eq!(ours.rule, no_panics::RULE);
        assert!(ours.subject.contains(concat!(file!(), ":")), "{ours}");
    }

    #[test]
    fn violation_includes_recent_events_of_its_conversation() {
        let checker = Checker::new(Trace::default());
        let acknowledged =
            checker.guarantees(|guarantees| guarantees.acknowledged(7, "c1-5", 2, "a"));
        assert_eq!(acknowledged, Ok(()));
        for subject in ["conversation c1-5", "conversation c1-6", "node 1"] {
            checker.report(ViolationReport::new("a rule", subject, "it is broken"));
        }
        let before = checker.violations().into_iter().map(|result| result.context);
        let before: Vec<Vec<String>> = before.collect();
        assert!(before[0][0].ends_with("a acknowledged at sequence 2"), "{before:?}");
        assert!(before[1..].iter().all(Vec::is_empty), "{before:?}");
    }

    #[test]
    fn first_violation_includes_recent_cluster_events() {
        let checker = Checker::new(Trace::default());
        (0..=CLUSTER_EVENTS_MAX)
            .for_each(|number| checker.record_event(|| format!("fault {number}")));
        for detail in ["it is broken", "and more is"] {
            checker.report(ViolationReport::new("a rule", "node 1", detail));
        }
        let result = checker.violations();
        assert_eq!(result[0].context.len(), CLUSTER_EVENTS_MAX);
        assert!(result[0].context[0].ends_with(" s fault 1"), "{}", result[0]);
        assert!(result[1].context.is_empty());
    }
}
