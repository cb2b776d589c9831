//! Runs the `antiphon` command under test against a cluster, as an operator whose network works.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use testkit::cluster::{LocalCluster, NodeLocation};
use tokio::time::timeout;

use crate::testbed::network::TestNetwork;

/// An operator's shell.
#[derive(Clone)]
pub(crate) struct Cli {
    binary: PathBuf,
    placement: NodeLocation,
    urls: String,
    token: String,
    /// The time that a command may take.
    limit: Duration,
}

impl Cli {
    /// Creates a shell that knows the cluster's current nodes.
    pub(crate) fn new(
        binary: &Path,
        network: &TestNetwork,
        cluster: &LocalCluster,
        limit: Duration,
    ) -> Self {
        Self {
            binary: binary.to_owned(),
            placement: network.observer_placement(),
            urls: cluster.urls(),
            token: cluster.token.clone(),
            limit,
        }
    }

    /// Runs a command that must succeed.
    pub(crate) async fn require(&self, args: &[&str]) -> anyhow::Result<()> {
        let Output { status, stdout, stderr } = self.output(args).await?;
        let printed = String::from_utf8_lossy(if stderr.is_empty() { &stdout } else { &stderr });
        ensure!(status.success(), "`antiphon {}` failed: {printed}", args.join(" "));
        Ok(())
    }

    /// Runs a command and returns its output.
    pub(crate) async fn output(&self, args: &[&str]) -> anyhow::Result<Output> {
        let mut command = self.placement.run(&self.binary);
        command.args(args).args(["--addr", &self.urls]).env("ANTIPHON_TOKEN", &self.token);
        command.stdin(Stdio::null()).kill_on_drop(true);
        let ended = timeout(self.limit, command.output()).await;
        Ok(ended.with_context(|| format!("`antiphon {}` timed out", args.join(" ")))??)
    }
}
