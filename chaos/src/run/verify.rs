//! Final checks of a run: reads every conversation from every node and verifies every replica.
//!
//! The checker in `sim` validates the results of the reads.

use std::process::Stdio;
use std::time::Duration;

use sim::load::read_everything;
use testkit::cluster::NodeLocation;
use tokio::time::timeout;

use super::ScenarioRun;

/// Timeout for reading all conversations from all nodes.
const READ_TIMEOUT: Duration = Duration::from_secs(120);
/// The additional time to verify each mail of a backlog, which takes several log entries.
const VERIFY_MS_PER_MAIL: u64 = 10;

impl ScenarioRun<'_> {
    /// Reads every conversation from every node.
    pub(super) async fn read_back(&mut self) {
        let watch = &self.network.observer;
        let nodes = self.injector.alive();
        let reads: Vec<_> = nodes
            .into_iter()
            .map(|at| {
                let node = &self.injector.cluster.nodes[at];
                let (env, shared) = (watch.env().clone(), self.load.shared().clone());
                let read = read_everything(env, shared, node.api.clone(), || {});
                watch.executor().spawn("reader", read)
            })
            .collect();
        let all = futures::future::join_all(reads);
        match timeout(READ_TIMEOUT, all).await {
            Ok(_) => self.record_event("all conversations read from every node".to_owned()),
            Err(_) => {
                let violation = format!("the final reads did not finish within {READ_TIMEOUT:?}");
                self.report.violation_details.push(violation);
            }
        }
    }

    /// Verifies every replica, first online and then offline from its files.
    pub(super) async fn verify_replicas(&mut self) {
        let alive = self.injector.alive();
        let addresses = self.injector.cluster.urls();
        let placement = self.network.observer_placement();
        let args = ["verify", "--addr", &addresses];
        // Online verification requires all replicas to be running.
        if alive.len() == self.injector.cluster.nodes.len() {
            self.run_verify(&placement, "all running replicas of the cell", &args).await;
        }
        for at in alive {
            if let Err(error) = self.injector.cluster.kill(at).await {
                self.report.violation_details.push(format!("failed to stop a node: {error:#}"));
            }
            let data = self.injector.cluster.nodes[at].data.display().to_string();
            let what = format!("the files of {}", self.injector.cluster.nodes[at].name);
            self.run_verify(&NodeLocation::default(), &what, &["verify", "--data", &data]).await;
        }
    }

    async fn run_verify(&mut self, placement: &NodeLocation, what: &str, args: &[&str]) {
        let mut command = placement.run(&self.options.antiphon);
        command.env("ANTIPHON_TOKEN", &self.injector.cluster.token);
        command.args(args).stdin(Stdio::null()).kill_on_drop(true);
        let mails = self.scenario.inbox.as_ref().map_or(0, |inbox| inbox.backlog.get() as u64);
        let limit = self.data_timeout() + Duration::from_millis(mails * VERIFY_MS_PER_MAIL);
        match timeout(limit, command.output()).await {
            Ok(Ok(out)) if out.status.success() => {
                self.report.checks_passed.push(format!("verified: {what}"))
            }
            Ok(Ok(out)) => {
                let output = [out.stdout, out.stderr].concat();
                let output = String::from_utf8_lossy(&output).trim().to_owned();
                self.report
                    .violation_details
                    .push(format!("verification failed: {what}: {output}"));
            }
            Ok(Err(error)) => {
                self.report.violation_details.push(format!("verification failed: {what}: {error}"))
            }
            Err(_) => self.report.violation_details.push(format!("verification timed out: {what}")),
        }
    }
}
