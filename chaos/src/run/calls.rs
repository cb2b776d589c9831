//! Adds Asterisk and its calls to the cluster of a voice scenario.

use std::path::Path;

use anyhow::{Context as _, ensure};
use testkit::cluster::START_TIMEOUT;
use workload::admin::Admin;

use super::ScenarioRun;
use crate::voice::{Asterisk, VoiceLoad};

impl ScenarioRun<'_> {
    /// Configures Asterisk below `dir` and places the calls, in a voice scenario.
    pub(super) async fn place_calls(&mut self, dir: &Path) -> anyhow::Result<()> {
        let scenario = self.scenario;
        let Some(settings) = &scenario.voice else {
            return Ok(());
        };
        let installation = self.options.asterisk.as_deref();
        let installation = installation.context("this scenario requires --asterisk")?;
        let asterisk = Asterisk::new(self.network, installation, dir)?;
        let cluster = &self.injector.cluster;
        let mut admin = Admin::new(self.network.observer.env(), cluster).await?;
        // `Admin` would wait for a frozen node, where the console and the SDKs change to another.
        admin.nodes.remove(cluster.leader_of(Some(&scenario.cell()), START_TIMEOUT).await?);
        let (mut voice, mut options) = VoiceLoad::new(settings, asterisk, admin).await?;
        let nodes = (0..scenario.node_count()).map(|at| self.network.node_ip(at));
        let mut nodes = Vec::from_iter(nodes.map(|ip| format!("--node={ip}")));
        nodes.dedup();
        options.append(&mut nodes);
        let mut args = vec!["voice", "config", scenario.sites[0].as_str()];
        args.extend(options.iter().map(String::as_str));
        let output = self.command_output(&args).await?;
        let printed = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "`antiphon voice config` failed: {printed}");
        let placed = voice.ramp_up(scenario, self.load.shared()).await;
        placed.with_context(|| format!("{}\n{}", cluster.logs(), voice.asterisk_log()))?;
        self.voice = Some(voice);
        self.record_event("all callers are talking or waiting".to_owned());
        Ok(())
    }

    /// Serves every caller and reports the results, in a voice scenario. Returns Asterisk's log.
    pub(super) async fn audit_calls(&mut self) -> Option<(String, String)> {
        let mut voice = self.voice.take()?;
        if let Err(error) = voice.audit(&mut self.report).await {
            self.report.violation_details.push(format!("the calls were not audited: {error:#}"));
        }
        self.record_event("all calls have ended".to_owned());
        Some(("asterisk".to_owned(), voice.asterisk_log()))
    }
}
