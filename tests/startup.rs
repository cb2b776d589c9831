//! Tests the first commands on a new machine: `init`, `join` and `serve` with wrong arguments.
//!
//! A failed command explains the mistake and leaves nothing behind that makes the corrected command
//! fail. The files of a node are private to its user.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{bail, ensure};
use tempfile::TempDir;
use testkit::cluster::free_port;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::support::{CommandOutput, TIMEOUT, binary, isolate, temp_dir};

/// An empty working directory and free ports.
struct Machine {
    dir: TempDir,
    api: String,
    peer: String,
    admin: String,
}

impl Machine {
    fn new() -> anyhow::Result<Self> {
        Ok(Self {
            dir: temp_dir()?,
            api: free_port()?.to_string(),
            peer: free_port()?.to_string(),
            admin: free_port()?.to_string(),
        })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the flags that describe a node of `site` on this machine.
    fn flags(&self, site: &str) -> String {
        let (api, peer, admin) = (&self.api, &self.peer, &self.admin);
        format!("--site {site} --data data --api {api} --peer {peer} --set listen.admin={admin}")
    }

    /// Builds a command that inherits a umask with which every file would be public.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("sh");
        isolate(&mut command);
        command.args(["-c", "umask 0 && exec \"$0\" \"$@\""]);
        command.arg(binary()).args(line.split_whitespace());
        command.current_dir(self.dir.path()).stdin(Stdio::null());
        command.kill_on_drop(true);
        command
    }

    async fn run(&self, line: &str) -> anyhow::Result<CommandOutput> {
        let ended = timeout(TIMEOUT, self.command(line).output()).await??;
        Ok(CommandOutput {
            code: ended.status.code(),
            stdout: String::from_utf8(ended.stdout)?,
            stderr: String::from_utf8(ended.stderr)?,
        })
    }

    /// Starts a command and waits until a line of its stderr contains `text`.
    async fn start_until(&self, line: &str, text: &str) -> anyhow::Result<Child> {
        let mut child = self.command(line).stderr(Stdio::piped()).spawn()?;
        let mut seen = String::new();
        if let Some(stderr) = child.stderr.as_mut() {
            let mut lines = BufReader::new(stderr).lines();
            while let Some(next) = timeout(TIMEOUT, lines.next_line()).await?? {
                if next.contains(text) {
                    return Ok(child);
                }
                seen += &next;
            }
        }
        bail!("`antiphon {line}` ended without printing {text:?}: {seen}")
    }

    /// Creates a cluster and runs its first node.
    async fn bootstrap(&self) -> anyhow::Result<Child> {
        let initialized = self.run(&format!("init {}", self.flags("fra"))).await?;
        ensure!(initialized.code == Some(0), "{initialized:?}");
        self.start_until("serve", "ready api=").await
    }
}

#[tokio::test]
async fn failed_init_does_not_prevent_the_corrected_command() -> anyhow::Result<()> {
    let machine = Machine::new()?;
    fs::write(machine.path("bad.toml"), "[nonsense]\n")?;
    std::os::unix::fs::symlink("missing/file", machine.path("link.toml"))?;
    let init = format!("init {}", machine.flags("fra"));
    for mistake in [
        "--config missing/antiphon.toml",
        "--config /proc/antiphon.toml",
        "--config link.toml",
        "--config new/",
        "--routing bad.toml",
        "--set listen.advertise_peer=0.0.0.0:7401",
        "--profile lan --set cluster.profile=global",
    ] {
        let failed = machine.run(&format!("{init} {mistake}")).await?;
        ensure!(failed.code != Some(0), "{mistake}: {failed:?}");
        ensure!(fs::read_dir(machine.dir.path())?.count() == 2, "{mistake}");
    }
    let corrected = format!("{init} --config data/antiphon.toml --set cluster.profile=global");
    let corrected = machine.run(&corrected).await?;
    ensure!(corrected.code == Some(0), "{corrected:?}");
    corrected.ensure_stderr("profile global")
}

#[tokio::test]
async fn missing_configuration_file_is_named() -> anyhow::Result<()> {
    let machine = Machine::new()?;
    for line in [
        "serve",
        "recover",
        "preflight",
        "config check",
        "serve --config typo.toml --site fra --data data",
    ] {
        let failed = machine.run(line).await?;
        failed.ensure_stderr(".toml does not exist")?;
        failed.ensure_stderr("antiphon init")?;
    }
    Ok(())
}

#[tokio::test]
async fn wrong_port_is_explained_and_not_saved() -> anyhow::Result<()> {
    let (first, second) = (Machine::new()?, Machine::new()?);
    let _node = first.bootstrap().await?;
    let token = first.run("token join --site sha --data data").await?.stdout;
    let token = token.trim();
    let flags = second.flags("sha");
    for (seed, expected) in [
        (&first.api, "client port"),
        (&first.admin, "admin port"),
        (&second.peer, "own address"),
    ] {
        let preflight = format!("preflight {flags} --set cluster.join={seed}");
        let checked = second.run(&preflight).await?;
        ensure!(checked.code == Some(1), "{checked:?}");
        ensure!(checked.stdout.contains(expected), "{checked:?}");
        let refused = second
            .run(&format!("join {seed} {flags} --token {token}"))
            .await?;
        refused.ensure_stderr(expected)?;
        refused.ensure_stderr("reason: WRONG_PORT")?;
    }
    for (address, expected) in [(&first.peer, "peer port"), (&first.admin, "admin port")] {
        let failed = second.run(&format!("queue list --addr {address}")).await?;
        failed.ensure_stderr(expected)?;
    }
    let unreachable = format!("join {} {flags} --token {token}", free_port()?);
    let mut interrupted = second.start_until(&unreachable, "retrying").await?;
    interrupted.kill().await?;
    ensure!(!second.path("antiphon.toml").exists());

    let preflight = format!("preflight {flags} --set cluster.join={}", first.peer);
    let checked = second.run(&preflight).await?;
    ensure!(checked.code == Some(0), "{checked:?}");
    ensure!(checked.stdout.contains("round-trip time"), "{checked:?}");
    let join = format!("join {} {flags} --token {token}", first.peer);
    let _joined = second.start_until(&join, "ready api=").await?;
    ensure!(fs::read_to_string(second.path("antiphon.toml"))?.contains(&first.peer));
    ensure!(!fs::read_to_string(second.path("antiphon.toml"))?.contains("token"));
    let shown = second
        .run(&format!("config show --set cluster.join_token={token}"))
        .await?;
    ensure!(shown.stdout.contains("(hidden)") && !shown.stdout.contains(token));
    Ok(())
}

#[tokio::test]
async fn data_is_private_despite_the_umask_and_an_existing_directory() -> anyhow::Result<()> {
    let machine = Machine::new()?;
    let data = machine.path("data");
    fs::create_dir(&data)?;
    fs::set_permissions(&data, Permissions::from_mode(0o755))?;
    machine.bootstrap().await?.kill().await?;
    ensure!(data.join("archive/index/db").exists());
    ensure_private(&data)?;
    // A directory that was restored with wider permissions is restricted at the next start.
    fs::set_permissions(&data, Permissions::from_mode(0o755))?;
    let mut node = machine.start_until("serve", "ready api=").await?;
    node.kill().await?;
    ensure_private(&data)
}

fn ensure_private(path: &Path) -> anyhow::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode() & 0o777;
    let expected = if path.is_dir() { 0o700 } else { 0o600 };
    ensure!(mode == expected, "{} has mode {mode:o}", path.display());
    let mut children = fs::read_dir(path).into_iter().flatten();
    children.try_for_each(|child| ensure_private(&child?.path()))
}
