//! Tests operator commands against real processes: their output, exit codes and effects.
//!
//! Every documented exit code is produced by the real binary. The `codec` and `acd` crates test the
//! rules of the routing configuration, and the `cli` crate tests output formatting.

use anyhow::{Context as _, ensure};

use crate::support::{TestCluster, run, temp_dir, wait_until};

/// Returns the active routing configuration as TOML, in a form that produces an empty diff.
async fn active_routing_config(addr: &str) -> anyhow::Result<String> {
    let shown = run(&["routing", "show", "--addr", addr]).await?;
    ensure!(shown.code == Some(0), "{shown:?}");
    Ok(shown.stdout)
}

#[tokio::test]
async fn intent_phrases_are_evaluated_without_a_cluster() -> anyhow::Result<()> {
    let dir = temp_dir()?;
    let file = dir.path().join("phrases.csv");
    let path = file.to_str().context("a path")?;
    let rows = (0..10).map(|order| {
        format!(
            "my money back for order {order},refund\n\"hello, where is parcel {order}\",parcel\n"
        )
    });
    std::fs::write(&file, rows.collect::<String>())?;
    let output =
        run(&["routing", "intents", "evaluate", "--phrases", path, "--output", "json"]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    let evaluation: serde_json::Value = serde_json::from_str(&output.stdout)?;
    ensure!(evaluation["tested"] == 4, "{output:?}");
    Ok(())
}

/// Needs the sample routing configuration, and changes it.
pub async fn routing_diff_suggests_a_working_apply_command(
    cluster: &TestCluster,
) -> anyhow::Result<()> {
    let addr = cluster.addresses().join(",");
    let dir = temp_dir()?;
    let file = dir.path().join("routing.toml");
    let path = file.to_str().context("a path")?;
    let before = active_routing_config(&addr).await?;
    std::fs::write(&file, &before)?;
    let same = run(&["routing", "diff", path, "--addr", &addr]).await?;
    ensure!((same.code, same.stdout.as_str()) == (Some(0), ""), "{same:?}");

    ensure!(before == include_str!("../deploy/routing.toml"), "{before}");
    std::fs::write(&file, format!("{before}# Reviewed.\n"))?;
    let commented = run(&["routing", "diff", path, "--addr", &addr]).await?;
    ensure!(commented.code == Some(0), "{commented:?}");
    commented.ensure_stderr("only comments or layout differ")?;

    let after = before.replacen("heartbeat = \"5s\"", "heartbeat = \"4s\"", 1);
    std::fs::write(&file, after)?;
    let other = run(&["routing", "diff", path, "--addr", &addr]).await?;
    ensure!(other.code == Some(3), "{other:?}");
    let output = "~ [policy]\n  ~ heartbeat = \"5s\" -> \"4s\"\n";
    ensure!(other.stdout == output, "{other:?}");

    // The last line suggests the command that applies the change.
    let next = other.stderr.lines().last().unwrap_or_default();
    let next = next.strip_prefix("try: antiphon ").context("a suggested command")?;
    let mut args: Vec<&str> = next.split(' ').collect();
    args.extend(["--yes", "--addr", &addr]);
    let applied = run(&args).await?;
    ensure!(applied.code == Some(0), "{applied:?}");
    let same = run(&["routing", "diff", path, "--addr", &addr]).await?;
    ensure!(same.code == Some(0), "{same:?}");

    // Repeating the command fails, because the version that it expects is now stale.
    let stale = run(&args).await?;
    ensure!(stale.code == Some(5), "{stale:?}");
    stale.ensure_stderr("reason: ROUTING_CONFIG_VERSION_STALE\ntry: ")?;
    Ok(())
}

/// Kills all nodes and starts them again.
async fn restart(cluster: &mut TestCluster) -> anyhow::Result<()> {
    for at in 0..3 {
        cluster.kill(at).await?;
    }
    for at in 0..3 {
        cluster.serve(at)?;
    }
    let addr = cluster.addresses().join(",");
    wait_until("the cluster to recover from a restart", || async {
        let listed = run(&["routing", "history", "--addr", &addr]).await;
        listed.is_ok_and(|listed| listed.code == Some(0))
    })
    .await
}

/// Needs the first version of the routing configuration, and restarts every node.
pub async fn revert_restores_earlier_content_as_new_version(
    cluster: &mut TestCluster,
) -> anyhow::Result<()> {
    let addr = cluster.addresses().join(",");
    let routing = async |args: &[&str]| {
        run(&[&["routing"][..], args, &["--addr", addr.as_str()]].concat()).await
    };
    let no_history = routing(&["revert", "--yes"]).await?;
    ensure!(no_history.code == Some(5), "{no_history:?}");
    no_history.ensure_stderr("reason: NO_EARLIER_VERSION\ntry: ")?;

    let before = active_routing_config(&addr).await?;
    let dir = temp_dir()?;
    let file = dir.path().join("routing.toml");
    let path = file.to_str().context("a path")?;
    std::fs::write(&file, before.replacen("heartbeat = \"5s\"", "heartbeat = \"4s\"", 1))?;
    ensure!(routing(&["apply", path, "--yes"]).await?.code == Some(0));
    ensure!(active_routing_config(&addr).await? != before);

    // There is no terminal to confirm on.
    let unconfirmed = routing(&["revert"]).await?;
    ensure!(unconfirmed.code == Some(2), "{unconfirmed:?}");
    unconfirmed.ensure_stderr("~ heartbeat = \"4s\" -> \"5s\"")?;
    let shown = routing(&["revert", "--dry-run"]).await?;
    ensure!(shown.code == Some(0), "{shown:?}");
    ensure!(shown.stdout.contains("~ heartbeat = \"4s\" -> \"5s\""), "{shown:?}");
    let stale = routing(&["revert", "--to", "1", "--expect", "1", "--yes"]).await?;
    ensure!(stale.code == Some(5), "{stale:?}");
    stale.ensure_stderr("reason: ROUTING_CONFIG_VERSION_STALE")?;

    let reverted = routing(&["revert", "--to", "1", "--yes"]).await?;
    ensure!(reverted.code == Some(0), "{reverted:?}");
    reverted.ensure_stderr("version 3 is active, with the content of version 1")?;
    ensure!(active_routing_config(&addr).await? == before);

    // The version history survives a restart.
    restart(cluster).await?;
    let listed = routing(&["history", "--output", "json"]).await?;
    let history: serde_json::Value = serde_json::from_str(&listed.stdout)?;
    let versions = history["versions"].as_array().context("versions")?;
    let numbers = versions.iter().filter_map(|one| one["version"].as_str());
    ensure!(numbers.eq(["3", "2", "1"]), "{history}");
    let changes = &versions[1]["changes"];
    ensure!(changes[0] == "policy: heartbeat \"5s\" -> \"4s\"", "{history}");
    Ok(())
}

#[tokio::test]
async fn completion_and_manual_need_no_cluster() -> anyhow::Result<()> {
    let script = run(&["completion", "bash"]).await?;
    ensure!(script.code == Some(0) && script.stdout.contains("antiphon"), "{script:?}");
    let unknown = run(&["completion", "tcl"]).await?;
    ensure!(unknown.code == Some(2), "{unknown:?}");
    let page = run(&["man"]).await?;
    ensure!(page.stdout.contains(".SH SYNOPSIS"), "{page:?}");
    let dir = temp_dir()?;
    let path = dir.path().to_str().context("a path")?;
    let written = run(&["man", "--dir", path]).await?;
    ensure!(written.code == Some(0), "{written:?}");
    ensure!(dir.path().join("antiphon-routing-diff.1").exists(), "{written:?}");
    Ok(())
}

#[tokio::test]
async fn config_show_reports_source_of_each_value() -> anyhow::Result<()> {
    let dir = temp_dir()?;
    let file = dir.path().join("antiphon.toml");
    let path = file.to_str().context("a path")?;
    std::fs::write(&file, "[site]\nname = \"fra\"\n\n[limits]\nconnections = 7\n")?;
    let shown = run(&["config", "show", "--config", path, "--output", "json"]).await?;
    let keys: serde_json::Value = serde_json::from_str(&shown.stdout)?;
    let key = &keys["limits.connections"];
    ensure!(key["value"] == "7" && key["live"] == true, "{key}");
    ensure!(key["origin"] == format!("{path}:5"), "{key}");
    ensure!(keys["log.level"]["origin"] == "default", "{keys}");
    let schema = run(&["config", "schema"]).await?;
    let schema: serde_json::Value = serde_json::from_str(&schema.stdout)?;
    ensure!(schema["properties"]["limits"]["properties"]["connections"]["default"] == 0);
    std::fs::write(&file, "[site]\nnmae = \"fra\"\n")?;
    let wrong = run(&["config", "check", "--config", path]).await?;
    ensure!(wrong.code == Some(1), "{wrong:?}");
    ensure!(wrong.stderr.contains(&format!("{path}:2:1: unknown key nmae")), "{wrong:?}");
    wrong.ensure_stderr("reason: CONFIG_INVALID\ntry: ")?;
    Ok(())
}

/// Returns true if `stderr` ends with the `error:`, `reason:` and `try:` lines of a failure.
fn ends_with_error_lines(stderr: &str) -> bool {
    let last: Vec<&str> = stderr.lines().rev().take(3).collect();
    let begins = ["try: ", "reason: ", "error: "];
    last.len() == 3 && last.iter().zip(begins).all(|(line, begin)| line.starts_with(begin))
}

/// Runs a command and checks its exit code. Also checks that the three error lines are printed only
/// for a failure.
async fn expect_exit(code: i32, args: &[&str]) -> anyhow::Result<()> {
    let ended = run(args).await?;
    ensure!(ended.code == Some(code), "{args:?}: {ended:?}");
    let failed = !matches!(code, 0 | 3);
    ensure!(ends_with_error_lines(&ended.stderr) == failed, "{args:?}: {ended:?}");
    Ok(())
}

#[tokio::test]
async fn local_usage_and_connection_errors_exit_with_1_2_and_4() -> anyhow::Result<()> {
    expect_exit(0, &["version"]).await?;
    // Local errors exit with 1.
    expect_exit(1, &["routing", "diff", "/nonexistent/routing.toml"]).await?;
    expect_exit(1, &["config", "check", "--set", "limits.connections=x"]).await?;
    // Usage errors exit with 2, whether clap or our own validation detects them.
    for args in [
        &["routing", "show", "--verson", "3"][..],
        &["routing", "dif", "x"],
        &["routing", "diff"],
        &["log", "level", "debug", "--for", "1d"],
        &["routing", "diff", "/dev/null"],
        &["conversation", "list", "--limit", "0"],
    ] {
        expect_exit(2, args).await?;
    }
    // An unreachable cluster exits with 4.
    for args in [
        &["status"][..],
        &["queue", "list"],
        &["routing", "history"],
        &["log", "level"],
        &["support-bundle"],
    ] {
        expect_exit(4, &[args, &["--addr", "127.0.0.1:1"]].concat()).await?;
    }
    Ok(())
}

/// Leaves one node down.
pub async fn refused_degraded_and_timed_out_commands_exit_with_5_3_and_6(
    cluster: &mut TestCluster,
) -> anyhow::Result<()> {
    let addr = cluster.addresses()[0].clone();
    let at = |args: &[&str]| {
        let args = args.iter().copied().chain(["--addr", &addr]);
        args.map(str::to_owned).collect::<Vec<String>>()
    };
    let expect_cluster_exit = async |code: i32, args: &[&str]| {
        let args = at(args);
        expect_exit(code, &args.iter().map(String::as_str).collect::<Vec<_>>()).await
    };
    let dir = temp_dir()?;
    let config_path = dir.path().join("routing.toml");
    std::fs::write(&config_path, active_routing_config(&addr).await?)?;
    let config_path = config_path.to_str().context("a path")?;
    expect_cluster_exit(0, &["status", "--wait", "healthy"]).await?;
    expect_cluster_exit(0, &["status"]).await?;
    // There is no terminal to confirm on.
    expect_cluster_exit(2, &["routing", "apply", config_path]).await?;
    // Refused because a precondition fails.
    expect_cluster_exit(5, &["routing", "apply", config_path, "--expect", "7", "--yes"]).await?;
    expect_cluster_exit(5, &["conversation", "show", "c1-zzz"]).await?;
    expect_cluster_exit(5, &["routing", "show", "--version", "99"]).await?;
    // The cluster responds, but one site is down.
    cluster.kill(2).await?;
    wait_until("a degraded status", || async {
        let status = run(&["status", "--addr", &addr]).await;
        status.is_ok_and(|status| status.code == Some(3))
    })
    .await?;
    expect_cluster_exit(3, &["status"]).await?;
    expect_cluster_exit(6, &["status", "--wait", "healthy", "--timeout", "1s"]).await?;
    // The node accepts connections but never responds.
    cluster.freeze(0).await?;
    expect_cluster_exit(6, &["status"]).await?;
    cluster.thaw(0).await
}
