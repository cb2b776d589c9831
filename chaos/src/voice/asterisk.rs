//! The Asterisk of the voice scenarios, which runs with the files of `antiphon voice config`.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use testkit::cluster::{NodeLocation, free_port};
use tokio::process::Child;
use workload::admin::{Admin, items, settle};

use crate::testbed::network::TestNetwork;

const SCRIPT: &str = include_str!("../../../tests/interop/voice/asterisk.sh");

/// An Asterisk in the observer's network namespace. It is killed when this is dropped.
pub struct Asterisk {
    pub(super) sip: SocketAddr,
    ari: SocketAddr,
    location: NodeLocation,
    installation: PathBuf,
    /// The directory of its configuration and its log.
    instance: PathBuf,
    process: Option<Child>,
}

impl Asterisk {
    /// Chooses the addresses of an Asterisk from `installation`, whose files go below `dir`.
    pub(crate) fn new(
        network: &TestNetwork,
        installation: &Path,
        dir: &Path,
    ) -> anyhow::Result<Self> {
        let ip = network.observer_ip();
        Ok(Self {
            sip: SocketAddr::new(ip, free_port()?.port()),
            ari: SocketAddr::new(ip, free_port()?.port()),
            location: network.observer_placement(),
            installation: installation.to_owned(),
            instance: dir.join("asterisk"),
            process: None,
        })
    }

    /// Returns the options of `antiphon voice config` that describe this Asterisk.
    pub(super) fn config_options(&self) -> Vec<String> {
        vec![
            format!("--dir={}", self.instance.join("etc").display()),
            format!("--address={}", self.sip.ip()),
            format!("--sip-port={}", self.sip.port()),
            format!("--sip-address={}", self.sip),
            format!("--ari-port={}", self.ari.port()),
            format!("--ari-url=http://{}", self.ari),
        ]
    }

    /// Starts the process unless it is running, and waits until it has loaded its modules.
    pub(super) async fn start(&mut self) -> anyhow::Result<()> {
        if self.process.is_some() {
            return Ok(());
        }
        let logged_bytes = self.log().len();
        let log = File::options().create(true).append(true).open(self.instance.join("output"))?;
        let mut command = self.location.run(Path::new("bash"));
        command.args(["-c", SCRIPT, "asterisk.sh", "run"]);
        command.arg(&self.installation).arg(&self.instance);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.process = Some(command.kill_on_drop(true).spawn()?);
        let is_ready = async || anyhow::Ok(self.log()[logged_bytes..].contains("Asterisk Ready"));
        ensure!(settle(is_ready, |is_ready| *is_ready).await?, "Asterisk did not start");
        Ok(())
    }

    /// Kills the process, so that no phone is notified.
    pub(super) async fn kill(&mut self) -> anyhow::Result<()> {
        let mut process = self.process.take().context("Asterisk is not running")?;
        Ok(process.kill().await?)
    }

    /// Returns the IDs of its `channels` or its `bridges`.
    pub(super) async fn list(&self, admin: &Admin, kind: &str) -> anyhow::Result<Vec<String>> {
        let config = fs::read_to_string(self.instance.join("etc/ari.conf"))?;
        let mut settings = config.lines().filter_map(|line| line.split_once('='));
        let password = settings.find(|(key, _)| key.trim() == "password");
        let (_, password) = password.context("ari.conf has no password")?;
        let request = admin.http.get(format!("http://{}/ari/{kind}", self.ari));
        let body = admin.send(request.basic_auth("antiphon", Some(password.trim()))).await?;
        let listed: Value = serde_json::from_slice(&body)?;
        Ok(items(&listed).map(|item| item["id"].to_string()).collect())
    }

    /// Returns what it has printed.
    pub(super) fn log(&self) -> String {
        let output = fs::read(self.instance.join("output")).unwrap_or_default();
        String::from_utf8_lossy(&output).into_owned()
    }
}
