//! Operator actions during a run: draining and resuming nodes and replacing dead sites, using the
//! CLI under test.
//!
//! Every drained node is resumed before the results are checked. The scenario schedules these
//! actions.

use std::process::Stdio;
use std::time::Duration;

use tokio::time::timeout;

use super::Play;
use crate::faults::Cast;
use crate::figures::Emptied;
use crate::scenario::What;

/// The period over which a draining node's clients are moved to other nodes.
const SPREAD: &str = "2s";
/// How long the drain command waits for the node to be drained.
const WAIT: &str = "10s";
/// How long the replace command waits for a dead site to be replaced.
const REPLACE_WAIT: &str = "40s";
/// Timeout for any command. It covers the command's own wait plus the wait for its first response.
const COMMAND_PATIENCE: Duration = Duration::from_secs(60);

impl Play<'_> {
    /// Runs the operator command for a drain, resume or site replacement step. Other steps are
    /// ignored.
    pub(super) async fn operate(&mut self, what: &What, cast: Cast) {
        match what {
            What::Drain { node } => {
                for name in self.names(self.stage.nodes(node, cast)) {
                    self.drain(name).await;
                }
            }
            What::Resume { node } => {
                for name in self.names(self.stage.nodes(node, cast)) {
                    self.resume(&name).await;
                }
            }
            What::ReplaceSite { node } => {
                let scenario = self.scenario;
                for at in self.stage.nodes(node, cast) {
                    self.replace_site(scenario.site_of(at)).await;
                }
            }
            _ => {}
        }
    }

    /// Replaces a site. It is a violation if a single command is not enough.
    async fn replace_site(&mut self, site: &str) {
        let words = ["site", "replace", site, "--yes", "--wait", REPLACE_WAIT];
        let ended = self.command(&words).await;
        self.mark(format!("`antiphon site replace {site}` exit code: {ended:?}"));
        if ended != Some(0) {
            let seen = format!("a single command did not replace {site}, exit code: {ended:?}");
            self.row.violations_seen.push(seen);
        }
    }

    /// Resumes every node that may still be drained.
    pub(super) async fn resume_all(&mut self) {
        for name in self.drained.clone() {
            if !self.resume(&name).await {
                let seen = format!("{name} was drained and could not be resumed");
                self.row.violations_seen.push(seen);
            }
        }
    }

    fn names(&self, nodes: Vec<usize>) -> Vec<String> {
        let name = |at: usize| self.stage.cluster.nodes[at].name.clone();
        nodes.into_iter().map(name).collect()
    }

    async fn drain(&mut self, name: String) {
        let words = [
            "node", "drain", &name, "--yes", "--spread", SPREAD, "--wait", WAIT,
        ];
        let emptied = Emptied::by(self.command(&words).await);
        self.mark(format!("drain of {name}: {emptied:?}"));
        self.course.emptied.push(emptied);
        if emptied != Emptied::Refused {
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
    async fn command(&self, words: &[&str]) -> Option<i32> {
        let addresses = self.stage.cluster.addresses().join(",");
        let mut command = self.ground.watch_place().run(&self.options.antiphon);
        command.args(words).args(["--addr", &addresses]);
        command.stdin(Stdio::null()).kill_on_drop(true);
        let ended = timeout(COMMAND_PATIENCE, command.output()).await;
        ended.ok()?.ok()?.status.code()
    }
}
