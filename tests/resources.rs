//! Tests a node whose process runs short of file descriptors, or whose output is not read.

use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Stdio;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use testkit::cluster::free_port;
use tokio::process::{Child, Command};

use crate::metrics::http_get;
use crate::support::{binary, run, temp_dir, wait_until, with_timeout};

/// The first node of a cluster, on its own.
struct SingleNode {
    child: Child,
    /// The API, peer and admin addresses.
    addresses: [String; 3],
    _dir: TempDir,
}

impl SingleNode {
    /// Starts a node that writes to `output`, after running the shell command `limits`. Waits until
    /// it is live.
    async fn start(limits: &str, output: OwnedFd) -> anyhow::Result<Self> {
        let dir = temp_dir()?;
        let addresses = [free_port()?, free_port()?, free_port()?];
        let addresses = addresses.map(|address| address.to_string());
        let [api, peer, admin] = &addresses;
        let (config, data) = (dir.path().join("antiphon.toml"), dir.path().join("data"));
        let text = format!(
            "[site]\nname = 'fra'\n[node]\ndata_dir = {data:?}\n[limits]\nlog_segment_mib = 0\n\
             [listen]\napi = '{api}'\npeer = '{peer}'\nadmin = '{admin}'\n"
        );
        std::fs::write(&config, text)?;
        let config = config.to_str().context("the path is not UTF-8")?;
        let initialized = run(&["init", "--profile", "lan", "--config", config]).await?;
        ensure!(initialized.code == Some(0), "{initialized:?}");
        let child = Command::new("sh")
            .args(["-c", &format!("{limits} && exec \"$0\" \"$@\"")])
            .arg(binary())
            .args(["serve", "--config", config])
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .kill_on_drop(true)
            .spawn()?;
        wait_until("the node to be live", || async { http_get(admin, "/healthz").await.is_ok() })
            .await?;
        Ok(Self { child, addresses, _dir: dir })
    }

    async fn metric(&self, name: &str) -> anyhow::Result<f64> {
        let page = http_get(&self.addresses[2], "/metrics").await?;
        let value = page.lines().find_map(|line| line.strip_prefix(name));
        Ok(value.context("the metric is missing")?.trim().parse()?)
    }

    /// Sends SIGTERM and checks that the node exits successfully.
    async fn terminate(mut self) -> anyhow::Result<()> {
        let pid = self.child.id().context("the node has exited")?;
        Command::new("kill").arg(pid.to_string()).status().await?;
        let status = with_timeout("the node to exit", self.child.wait()).await??;
        ensure!(status.success(), "{status}");
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_stops_without_a_warning_about_leadership() -> anyhow::Result<()> {
    let dir = temp_dir()?;
    let path = dir.path().join("log");
    let node = SingleNode::start("true", std::fs::File::create(&path)?.into()).await?;
    wait_until("the node to lead", || async {
        let leads = node.metric("antiphon_raft_is_leader{group=\"control\"}").await;
        leads.is_ok_and(|value| value > 0.0)
    })
    .await?;
    node.terminate().await?;
    let log = std::fs::read_to_string(path)?;
    ensure!(!log.contains("take over leadership"), "{log}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn node_starts_and_stops_while_its_output_is_stalled() -> anyhow::Result<()> {
    let (_reader, mut writer) = UnixStream::pair()?;
    writer.set_nonblocking(true)?;
    while writer.write(&[b'\n'; 1_024]).is_ok() {}
    writer.set_nonblocking(false)?;
    let node = SingleNode::start("true", writer.into()).await?;
    node.terminate().await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_closed_output_runs_and_counts_dropped_lines() -> anyhow::Result<()> {
    let (reader, writer) = std::io::pipe()?;
    drop(reader);
    let node = SingleNode::start("true", writer.into()).await?;
    wait_until("a dropped line", || async {
        let dropped = node.metric("antiphon_log_lines_dropped_total").await;
        dropped.is_ok_and(|lines| lines > 0.0)
    })
    .await?;
    node.terminate().await
}

#[tokio::test(flavor = "multi_thread")]
#[allow(clippy::disallowed_types, reason = "simulates clients that only connect")]
async fn idle_connections_on_every_port_leave_descriptors_free() -> anyhow::Result<()> {
    let limits = "ulimit -Sn 128 && ulimit -Hn 256";
    let node = SingleNode::start(limits, tempfile::tempfile()?.into()).await?;
    let mut idle = Vec::new();
    for address in &node.addresses {
        for _ in 0..200 {
            idle.push(tokio::net::TcpStream::connect(address).await?);
        }
    }
    assert_eq!(node.metric("process_max_fds").await?, 256.0);
    assert!(node.metric("process_open_fds").await? < 200.0);
    node.terminate().await
}
