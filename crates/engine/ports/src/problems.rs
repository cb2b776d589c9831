//! The problems that a node's services and background tasks report to `antiphon status`.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// The share of a quota, in percent, from which it is a problem.
const QUOTA_WARNING_PERCENT: u64 = 80;

/// How much of a bounded store is used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quota {
    /// The stable name in metrics and messages, such as `records`.
    pub name: &'static str,
    /// The group or the channel account that it applies to. Empty for a quota of the node.
    pub scope: String,
    /// The amount in use, in the unit of `limit`.
    pub used: u64,
    /// The amount at which the quota is full. 0 means that the store is turned off.
    pub limit: u64,
    /// What happens when the quota is full, and what the operator should do.
    pub advice: &'static str,
}

impl Quota {
    /// Returns the share in use. It exceeds 1 while a reserve is used.
    pub fn used_ratio(&self) -> f64 {
        match self.limit {
            0 => 0.0,
            limit => self.used as f64 / limit as f64,
        }
    }

    fn problem(&self) -> Option<String> {
        let Self { name, advice, .. } = self;
        let percent = self.used.saturating_mul(100).checked_div(self.limit)?;
        let scope = match self.scope.as_str() {
            "" => String::new(),
            scope => format!(" of {scope}"),
        };
        (percent >= QUOTA_WARNING_PERCENT)
            .then(|| format!("the {name} quota{scope} is {percent}% full; {advice}"))
    }
}

/// A component that is asked for its state whenever the status or the metrics are read, so that the
/// answer is never stale. Its methods must be fast. Only a group's leader answers for the group.
pub trait ProblemSource: Send + Sync + 'static {
    /// Returns what is wrong, and what the operator should do.
    fn problems(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the component's quotas. Each is a metric, and a problem once it is 80% full.
    fn quotas(&self) -> Vec<Quota> {
        Vec::new()
    }

    /// Returns true if its problems and quotas are [service problems](Problems::set_for_service).
    fn is_service(&self) -> bool {
        false
    }
}

/// The problem of one topic.
struct Problem {
    message: String,
    is_service: bool,
}

/// The current problems of one node, at most one for each topic. While there is any, the cluster
/// is degraded. Cheap to clone.
///
/// A problem is logged when it begins and when it ends.
#[derive(Clone, Default)]
pub struct Problems {
    topics: Arc<Mutex<BTreeMap<String, Problem>>>,
    sources: Arc<Mutex<Vec<Weak<dyn ProblemSource>>>>,
}

impl Problems {
    /// Replaces the problem of `topic`, or clears it with `None`. The message says what is wrong
    /// and what the operator should do.
    ///
    /// A task that runs only on a leader must clear its topics when it stops leading.
    pub fn set(&self, topic: &str, problem: Option<String>) {
        self.replace(topic, problem.map(|message| Problem { message, is_service: false }));
    }

    /// Like [`Self::set`], for a problem of channels, backups or webhooks. It needs attention too, but
    /// is no reason to put off the restart of a node.
    pub fn set_for_service(&self, topic: &str, problem: Option<String>) {
        self.replace(topic, problem.map(|message| Problem { message, is_service: true }));
    }

    fn replace(&self, topic: &str, problem: Option<Problem>) {
        let mut problems = self.topics.lock();
        match problem {
            Some(problem) => {
                if !problems.contains_key(topic) {
                    tracing::warn!(topic, problem = problem.message, "a problem needs attention");
                }
                problems.insert(topic.to_owned(), problem);
            }
            None => {
                if problems.remove(topic).is_some() {
                    tracing::info!(topic, "the problem has ended");
                }
            }
        }
    }

    /// Returns the topics that have a problem, in order.
    pub fn topics(&self) -> Vec<String> {
        self.topics.lock().keys().cloned().collect()
    }

    /// Adds a source. The reference is weak, so the caller keeps the source alive.
    pub fn add_source<S: ProblemSource>(&self, source: &Arc<S>) {
        let source: Weak<S> = Arc::downgrade(source);
        self.sources.lock().push(source);
    }

    fn sources(&self) -> Vec<Arc<dyn ProblemSource>> {
        self.sources.lock().iter().flat_map(Weak::upgrade).collect()
    }

    /// Returns the quotas of all sources.
    pub fn quotas(&self) -> Vec<Quota> {
        let sources = self.sources();
        sources.iter().flat_map(|source| source.quotas()).collect()
    }

    /// Returns all messages, with those of the services last.
    pub fn list(&self) -> Vec<String> {
        [self.of_node(), self.of_services()].concat()
    }

    /// Returns the messages that are not service problems.
    pub fn of_node(&self) -> Vec<String> {
        self.select(false)
    }

    /// Returns the messages of the [service problems](Self::set_for_service).
    pub fn of_services(&self) -> Vec<String> {
        self.select(true)
    }

    /// Returns the messages of the topics in order, and then those of the sources.
    fn select(&self, is_service: bool) -> Vec<String> {
        let message =
            |problem: &Problem| (problem.is_service == is_service).then(|| problem.message.clone());
        let mut problems = Vec::from_iter(self.topics.lock().values().filter_map(message));

        let mut sources = self.sources();
        sources.retain(|source| source.is_service() == is_service);
        problems.extend(sources.iter().flat_map(|source| source.problems()));
        let quotas = sources.iter().flat_map(|source| source.quotas());
        problems.extend(quotas.filter_map(|quota| quota.problem()));
        problems
    }
}
