//! Final checks of a run: reads every conversation from every node and verifies every replica.
//!
//! The checker in `sim` validates the results of the reads.

use std::process::Stdio;
use std::time::Duration;

use sim::load::read_everything;
use tokio::time::timeout;

use super::Play;
use crate::cluster::Place;

/// Timeout for reading all conversations from all nodes.
const READ_PATIENCE: Duration = Duration::from_secs(120);
/// Timeout for one `antiphon verify` command.
const PROOF_PATIENCE: Duration = Duration::from_secs(120);

impl Play<'_> {
    /// Reads every conversation from every node.
    pub(super) async fn read_back(&mut self) {
        let watch = &self.ground.watch;
        let nodes = self.stage.alive();
        let reads: Vec<_> = nodes
            .into_iter()
            .map(|at| {
                let node = &self.stage.cluster.nodes[at];
                let (env, shared) = (watch.env().clone(), self.crowd.shared().clone());
                let read = read_everything(env, shared, node.api.clone(), || {});
                watch.lane().spawn("reader", read)
            })
            .collect();
        let all = futures::future::join_all(reads);
        match timeout(READ_PATIENCE, all).await {
            Ok(_) => self.mark("all conversations read from every node".to_owned()),
            Err(_) => {
                let seen = format!("the final reads did not finish within {READ_PATIENCE:?}");
                self.row.violations_seen.push(seen);
            }
        }
    }

    /// Verifies every replica, first online and then offline from its files.
    pub(super) async fn prove(&mut self) {
        let alive = self.stage.alive();
        let api = |at: &usize| self.stage.cluster.nodes[*at].api.clone();
        let addresses = alive.iter().map(api).collect::<Vec<_>>().join(",");
        let place = self.ground.watch_place();
        let words = ["verify", "--addr", &addresses];
        // Online verification requires all replicas to be running.
        if alive.len() == self.stage.cluster.nodes.len() {
            self.proof(&place, "all running replicas of the cell", &words)
                .await;
        }
        for at in alive {
            if let Err(error) = self.stage.cluster.kill(at).await {
                self.row
                    .violations_seen
                    .push(format!("failed to stop a node: {error:#}"));
            }
            let data = self.stage.cluster.nodes[at].data.display().to_string();
            let what = format!("the files of {}", self.stage.cluster.nodes[at].name);
            self.proof(&Place::default(), &what, &["verify", "--data", &data])
                .await;
        }
    }

    async fn proof(&mut self, place: &Place, what: &str, words: &[&str]) {
        let mut command = place.run(&self.options.antiphon);
        command.args(words).stdin(Stdio::null()).kill_on_drop(true);
        match timeout(PROOF_PATIENCE, command.output()).await {
            Ok(Ok(out)) if out.status.success() => self.row.proofs.push(format!("verified: {what}")),
            Ok(Ok(out)) => {
                let said = [out.stdout, out.stderr].concat();
                let said = String::from_utf8_lossy(&said).trim().to_owned();
                self.row
                    .violations_seen
                    .push(format!("verification failed: {what}: {said}"));
            }
            Ok(Err(error)) => self
                .row
                .violations_seen
                .push(format!("verification failed: {what}: {error}")),
            Err(_) => self
                .row
                .violations_seen
                .push(format!("verification timed out: {what}")),
        }
    }
}
