//! Operator actions during a run: draining and resuming nodes and replacing dead sites, using the
//! CLI under test.
//!
//! Every drained node is resumed before the results are checked. The scenario schedules these
//! actions.

use std::process::Output;
use std::time::Duration;

use workload::print_event;

use super::ScenarioRun;
use crate::cli::Cli;
use crate::faults::Roles;
use crate::metrics::DrainOutcome;
use crate::scenario::FaultAction;

/// The period over which a draining node's clients are moved to other nodes.
const DRAIN_SPREAD: &str = "2s";
/// How long the drain command waits for the node to be drained.
const DRAIN_WAIT: &str = "10s";
/// The time that a command gets for its first response, beyond its own wait.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

impl ScenarioRun<'_> {
    /// Runs the operator command for a drain, resume or site replacement step. Other steps are
    /// ignored.
    pub(super) async fn operate(&mut self, action: &FaultAction, roles: Roles) {
        match action {
            FaultAction::Drain { node } => {
                for name in self.names(self.injector.nodes(node, roles)) {
                    self.drain(name).await;
                }
            }
            FaultAction::Resume { node } => {
                for name in self.names(self.injector.nodes(node, roles)) {
                    self.resume(&name).await;
                }
            }
            FaultAction::ReplaceSite { node } => {
                let scenario = self.scenario;
                for at in self.injector.nodes(node, roles) {
                    self.replace_site(scenario.site_of(at)).await;
                }
            }
            _ => {}
        }
    }

    /// Replaces a dead site through the CLI. Records an invariant violation if one command does not
    /// complete the replacement.
    async fn replace_site(&mut self, site: &str) {
        let wait = format!("{}s", self.data_timeout().as_secs());
        let args = ["site", "replace", site, "--yes", "--wait", &wait];
        match self.require_command(&args).await {
            Ok(()) => self.record_event(format!("`antiphon site replace {site}` succeeded")),
            Err(error) => {
                let violation = format!("a single command did not replace {site}: {error:#}");
                self.record_event(violation.clone());
                self.report.violation_details.push(violation);
            }
        }
    }

    /// Resumes every node that may still be drained.
    pub(super) async fn resume_all(&mut self) {
        for name in self.drained.clone() {
            if !self.resume(&name).await {
                let violation = format!("{name} was drained and could not be resumed");
                self.report.violation_details.push(violation);
            }
        }
    }

    fn names(&self, nodes: Vec<usize>) -> Vec<String> {
        let name = |at: usize| self.injector.cluster.nodes[at].name.clone();
        nodes.into_iter().map(name).collect()
    }

    async fn drain(&mut self, name: String) {
        let args =
            ["node", "drain", &name, "--yes", "--spread", DRAIN_SPREAD, "--wait", DRAIN_WAIT];
        let output = self.command_output(&args).await.ok();
        let code = output.as_ref().and_then(|output| output.status.code());
        let outcome = DrainOutcome::from_exit_code(code);
        self.record_event(format!("drain of {name}: {outcome:?}"));
        if let Some(failed) = output.filter(|_| outcome != DrainOutcome::Done) {
            print_event(self.checker.now_us(), String::from_utf8_lossy(&failed.stderr).trim());
        }
        self.timeline.drains.push(outcome);
        if outcome != DrainOutcome::Refused {
            self.drained.insert(name);
        }
    }

    /// Resumes a node. Returns true if the cluster accepted the request.
    async fn resume(&mut self, name: &str) -> bool {
        let is_done = self.command(&["node", "resume", name]).await == Some(0);
        if is_done {
            self.drained.remove(name);
        }
        is_done
    }

    /// Runs an `antiphon` command against all nodes and returns its exit code, or `None` if it did
    /// not finish.
    async fn command(&self, args: &[&str]) -> Option<i32> {
        self.command_output(args).await.ok()?.status.code()
    }

    /// Runs an `antiphon` command that must succeed.
    pub(super) async fn require_command(&self, args: &[&str]) -> anyhow::Result<()> {
        self.cli().require(args).await
    }

    /// Runs an `antiphon` command against all nodes and returns its output.
    pub(super) async fn command_output(&self, args: &[&str]) -> anyhow::Result<Output> {
        self.cli().output(args).await
    }

    fn cli(&self) -> Cli {
        let limit = self.data_timeout() + RESPONSE_TIMEOUT;
        Cli::new(&self.options.antiphon, self.network, &self.injector.cluster, limit)
    }
}
