//! What the desks, the probes and the dismissed admins have observed. A node is named by its index.

use std::fmt::Display;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use sim::checker::Checker;

/// Something that a desk does again and again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Task {
    /// Lists the tickets of all cells.
    List,
    /// Runs a report over all sites.
    Report,
    /// Creates a ticket in the cell of this site.
    Ticket(usize),
    /// Opens a chat in the cell of this site.
    Chat(usize),
    /// Uploads a file, and downloads the latest file of every desk.
    Files,
}

/// One attempt at a task.
#[derive(Debug, Clone)]
pub(crate) struct Attempt {
    pub(crate) node: usize,
    pub(crate) task: Task,
    pub(crate) began_us: u64,
    pub(crate) ended_us: u64,
    /// Why it failed, if it did.
    pub(crate) error: Option<String>,
}

/// What a node says about itself or the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Claim {
    Ready,
    NotReady(String),
    Status { is_healthy: bool, problems: Vec<String> },
}

/// A node's answer to a probe.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    pub(crate) node: usize,
    pub(crate) asked_us: u64,
    pub(crate) answered_us: u64,
    pub(crate) claim: Claim,
}

/// The observations so far.
#[derive(Default)]
pub(crate) struct Observations {
    pub(crate) attempts: Vec<Attempt>,
    pub(crate) answers: Vec<Answer>,
    /// Each failure and each change of a claim, for `desks.log`.
    pub(crate) text: String,
}

/// A shared handle to the observations, and their clock.
#[derive(Clone)]
pub(crate) struct Log {
    clock: Checker,
    /// The name of each node.
    pub(crate) nodes: Vec<String>,
    observations: Arc<Mutex<Observations>>,
}

impl Task {
    /// Returns the tasks of one desk in a cluster with this many sites.
    pub(crate) fn all(sites: usize) -> Vec<Self> {
        let writes = (0..sites).flat_map(|site| [Self::Ticket(site), Self::Chat(site)]);
        [Self::List, Self::Report, Self::Files].into_iter().chain(writes).collect()
    }

    pub(crate) fn is_write(self) -> bool {
        matches!(self, Self::Ticket(_) | Self::Chat(_))
    }
}

impl Log {
    pub(crate) fn new(clock: &Checker, nodes: Vec<String>) -> Self {
        Self { clock: clock.clone(), nodes, observations: Arc::default() }
    }

    pub(crate) fn now_us(&self) -> u64 {
        self.clock.now_us()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Observations> {
        self.observations.lock()
    }

    /// Adds a line to the text.
    pub(crate) fn note(&self, what: impl Display) {
        let line = format!("{:9.3} {what}\n", self.now_us() as f64 / 1e6);
        self.lock().text.push_str(&line);
    }
}
