//! Judges what was observed during one fault. All functions are pure.

use std::ops::Range;
use std::time::Duration;

use super::Breakage;
use super::log::{Answer, Attempt, Claim, Observations, Task};

/// The time within which the status must name a fault, and a node with a hung disk must not be ready.
pub(crate) const FAULT_GRACE: Duration = Duration::from_secs(30);
/// How long a node may stay ready without work. It waits for 30 s, and the rest allows for the
/// intervals of its checks and of ours.
pub(crate) const WORK_GRACE: Duration = Duration::from_secs(35);
/// The words between the two nodes' names with which the status reports a broken direction.
const CANNOT_CONNECT: &str = "cannot connect to";

/// One fault and its observations.
pub(crate) struct Trial<'a> {
    pub(crate) breakage: Breakage,
    /// From the fault until its repair.
    pub(crate) period_us: Range<u64>,
    pub(crate) nodes: &'a [String],
    pub(crate) observations: &'a Observations,
}

/// How one task of one desk has recovered.
#[derive(Debug, PartialEq)]
pub(crate) struct Recovery {
    /// The time from the fault until it worked for good, or `None` if it did not before the repair.
    pub(crate) after_ms: Option<f64>,
    /// The desk, the task and its last error.
    pub(crate) description: String,
}

/// Returns true if a node's latest answers since `since_us` say that it is ready, and name no broken link.
pub(crate) fn has_recovered(answers: &[Answer], node: usize, since_us: u64) -> bool {
    let answers = answers.iter().filter(|it| it.node == node && it.asked_us >= since_us);
    let mut is_ready = false;
    let mut is_direct = false;
    for answer in answers {
        match &answer.claim {
            Claim::Ready => is_ready = true,
            Claim::NotReady(_) => is_ready = false,
            Claim::Status { problems, .. } => {
                is_direct = !problems.iter().any(|problem| problem.contains(CANNOT_CONNECT));
            }
        }
    }
    is_ready && is_direct
}

impl Trial<'_> {
    fn sound_nodes(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| self.breakage.spares(*node))
    }

    /// Returns the attempts at a node that began and ended during the fault.
    fn attempts_at(&self, node: usize) -> impl Iterator<Item = &Attempt> + Clone {
        let Range { start, end } = self.period_us;
        let attempts = self.observations.attempts.iter();
        attempts.filter(move |it| it.node == node && it.began_us >= start && it.ended_us <= end)
    }

    /// Returns the answers from the time at which the nodes must know of the fault until its repair.
    fn late_answers(&self) -> impl Iterator<Item = &Answer> {
        let known_us = self.period_us.start + FAULT_GRACE.as_micros() as u64;
        let answers = self.observations.answers.iter();
        answers.filter(move |it| it.asked_us >= known_us && it.answered_us <= self.period_us.end)
    }

    /// Returns the recovery of each task at each sound node.
    pub(crate) fn recoveries(&self) -> Vec<Recovery> {
        let tasks = Task::all(self.nodes.len());
        let of_node = |node| tasks.iter().map(move |task| self.recovery(node, *task));
        self.sound_nodes().flat_map(of_node).collect()
    }

    /// A success counts only if no later attempt fails, because a path may break with a delay, or flap.
    fn recovery(&self, node: usize, task: Task) -> Recovery {
        let attempts = self.attempts_at(node).filter(|it| it.task == task);
        let failures = attempts.clone().filter(|it| it.error.is_some());
        let last_failure = failures.max_by_key(|it| it.began_us);
        let later =
            attempts.filter(|it| last_failure.is_none_or(|last| it.began_us > last.began_us));
        let served_us = later.map(|it| it.ended_us).min();

        let error = last_failure.and_then(|it| it.error.as_deref()).unwrap_or("no failure");
        Recovery {
            after_ms: served_us.map(|at_us| (at_us - self.period_us.start) as f64 / 1e3),
            description: format!("{task:?} at {} ({error})", self.nodes[node]),
        }
    }

    /// Describes each answer that hides the fault.
    pub(crate) fn false_claims(&self) -> Vec<String> {
        let describe = |answer: &Answer| {
            let falsehood = match &answer.claim {
                Claim::Ready => self.reason_not_to_be_ready(answer)?.to_owned(),
                Claim::NotReady(_) => return None,
                Claim::Status { is_healthy: true, .. } => "calls the cluster healthy".to_owned(),
                // A node that is cut off cannot know which side is at fault.
                Claim::Status { .. } if !self.breakage.spares(answer.node) => return None,
                Claim::Status { problems, .. } => self.flaw_in(problems)?,
            };
            Some(format!("{} {falsehood}", self.nodes[answer.node]))
        };
        self.late_answers().filter_map(describe).collect()
    }

    fn reason_not_to_be_ready(&self, answer: &Answer) -> Option<&'static str> {
        if self.breakage == Breakage::Disk(answer.node) {
            return Some("is ready although its disk hangs");
        }
        let since_us = answer.asked_us.checked_sub(WORK_GRACE.as_micros() as u64)?;
        let is_recent_write = |it: &Attempt| {
            it.node == answer.node
                && it.task.is_write()
                && it.error.is_none()
                && it.ended_us >= since_us
                && it.began_us <= answer.answered_us
                && it.ended_us <= self.period_us.end
        };
        let works = self.observations.attempts.iter().any(is_recent_write);
        (!works).then_some("is ready although it serves no write")
    }

    /// Returns what is wrong with a status that has these problems, if anything.
    fn flaw_in(&self, problems: &[String]) -> Option<String> {
        if let Breakage::Disk(node) = self.breakage {
            let name = &self.nodes[node];
            let is_named = problems.iter().any(|it| it.contains(name) && it.contains("disk"));
            return (!is_named).then(|| format!("does not name the disk of {name}"));
        }
        let count = self.nodes.len();
        let mut pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        pairs.find_map(|(from, to)| {
            let text = format!("{} {CANNOT_CONNECT} {}", self.nodes[from], self.nodes[to]);
            let is_named = problems.iter().any(|problem| problem.contains(&text));
            let verb = if is_named { "wrongly says" } else { "does not say" };
            (is_named != self.breakage.blocks(from, to)).then(|| format!("{verb} that {text}"))
        })
    }

    /// Describes each node that gives no status, and each sound one that turns its clients away.
    pub(crate) fn violations(&self) -> Vec<String> {
        let mut violations = Vec::new();
        for (node, name) in self.nodes.iter().enumerate() {
            let answers = self.late_answers().filter(|answer| answer.node == node);
            let claims = Vec::from_iter(answers.map(|answer| &answer.claim));
            if !claims.iter().any(|claim| matches!(claim, Claim::Status { .. })) {
                violations.push(format!("{name} gives no status"));
            }
            let refusal = claims.iter().find(|claim| matches!(claim, Claim::NotReady(_)));
            if let Some(Claim::NotReady(reason)) = refusal.filter(|_| self.breakage.spares(node)) {
                violations.push(format!("{name} is sound, but not ready: {}", reason.trim()));
            }
        }
        violations
    }
}
