//! Tests the first commands on a new machine: `start`, `init`, `join`, `serve` and `cluster bootstrap-secret`.
//!
//! A failed command explains the mistake and leaves nothing behind that makes the corrected command
//! fail. The files of a node are private to its user.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::ensure;
use testkit::cluster::free_port;

use crate::support::machine::Machine;
use crate::support::{TestCluster, with_timeout};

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
    let corrected = format!("{init} --config data/antiphon.toml");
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
    for (seed, expected) in
        [(&first.api, "client port"), (&first.admin, "admin port"), (&second.peer, "own address")]
    {
        let preflight = format!("preflight {flags} --set cluster.join={seed}");
        let checked = second.run(&preflight).await?;
        ensure!(checked.code == Some(1), "{checked:?}");
        ensure!(checked.stdout.contains(expected), "{checked:?}");
        let refused = second.run(&format!("join {seed} {flags} --token {token}")).await?;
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
    let shown = second.run(&format!("config show --set cluster.join_token={token}")).await?;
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

#[tokio::test]
async fn nodes_that_run_the_same_command_form_a_cluster() -> anyhow::Result<()> {
    let machines = [Machine::new()?, Machine::new()?, Machine::new()?];
    let generate = "cluster bootstrap-secret --site fra --site sha --site iad --format file";
    let secret = machines[0].run(generate).await?;
    secret.ensure_stderr("recovery key: antr_")?;
    let peers = machines.each_ref().map(|it| it.peer.as_str()).join(",");
    let shared = format!("--set cluster.bootstrap_file=bootstrap.toml --set cluster.join={peers}");
    let mut nodes = Vec::new();
    for (machine, site) in machines.iter().zip(["fra", "sha", "iad"]) {
        fs::write(machine.path("bootstrap.toml"), &secret.stdout)?;
        nodes.push(machine.spawn(&format!("{shared} {}", machine.flags(site)))?);
    }
    let flags = format!("{shared} {}", machines[0].flags("fra"));
    machines[0].succeed(&format!("init --profile lan {flags}")).await?;
    for node in &mut nodes {
        node.wait_until_serving().await?;
    }
    let members = ["fra-n1", "sha-n1", "iad-n1"];
    nodes[2].ensure_prints("node list", &members).await?;

    // The first node loses its volume. It must not create a second cluster.
    nodes.remove(0).kill().await?;
    fs::remove_dir_all(machines[0].path("data"))?;
    machines[0].run(&format!("init {flags}")).await?.ensure_stderr("a cluster already exists")?;
    let _replacement = machines[0].serve(&flags).await?;
    nodes[0].ensure_prints("node list", &["fra-n1-r1"]).await
}

#[tokio::test]
async fn service_without_its_volume_creates_no_cluster() -> anyhow::Result<()> {
    let machine = Machine::new()?;
    for line in ["start --data data", "serve --config data/antiphon.toml --data data"] {
        let mut service = machine.command(line);
        service.env("SYSTEMD_EXEC_PID", std::process::id().to_string());
        let ended = with_timeout(line, service.output()).await??;
        ensure!(!ended.status.success(), "{ended:?}");
        ensure!(String::from_utf8(ended.stderr)?.contains("volume"), "{line}");
        ensure!(machine.files()?.is_empty(), "{line}");
    }
    let secret = machine.succeed("cluster bootstrap-secret --site fra --format file").await?;
    fs::write(machine.path("bootstrap.toml"), secret)?;
    let serve =
        format!("serve {} --set cluster.bootstrap_file=bootstrap.toml", machine.flags("fra"));
    let _waiting = machine.start_until(&serve, "mount its volume").await?;
    ensure!(!machine.path("data/identity").exists());
    Ok(())
}

/// Needs a cluster that has just started.
pub fn three_nodes_start_without_a_warning(cluster: &TestCluster) -> anyhow::Result<()> {
    let logs = Vec::from_iter((0..3).map(|at| cluster.log_output(at))).concat();
    // These report a busy machine, which is a fault that the test cannot rule out.
    let is_about_load = |line: &&str| line.contains("stalled") || line.contains("not ready yet");
    let warnings = logs.lines().filter(|line| line.contains("WARN"));
    let warnings = warnings.filter(|line| !line.contains("this is a debug build"));
    let warnings = Vec::from_iter(warnings.filter(|line| !is_about_load(line)));
    ensure!(warnings.is_empty(), "{warnings:#?}");
    Ok(())
}

#[tokio::test]
async fn start_prints_the_setup_link_until_there_is_an_admin() -> anyhow::Result<()> {
    let machine = Machine::new()?;
    let Machine { api, peer, admin, .. } = &machine;
    let first = format!(
        "start --data data --set listen.api={api} --set listen.peer={peer} --set listen.admin={admin}"
    );
    let link = format!("http://{api}/setup#ants_").replace("127.0.0.1:", "localhost:");
    machine.start_until(&first, &link).await?.kill().await?;

    // The addresses were saved.
    let mut node = machine.start_until("start --data data", &link).await?;
    let token = machine.succeed("token admin --data data").await?;
    let as_admin = format!("--addr {api} --token {}", token.trim());
    let invited = machine
        .succeed(&format!("user invite ada@example.com --role admin --answers {as_admin}"))
        .await?;
    ensure!(invited.contains(&link.replace("/setup#ants_", "/welcome#")), "{invited}");
    machine.succeed(&format!("user add bo --role admin --generate-password {as_admin}")).await?;
    node.kill().await?;

    let _node = machine.start_until("start --data data", "Sign in at").await?;
    let routing = machine.succeed(&format!("routing show {as_admin}")).await?;
    ensure!(routing.contains("[queue.support]") && routing.contains("[agent.ada]"), "{routing}");
    Ok(())
}
