//! Tests `antiphon api` and `antiphon settings` against a node.

use std::fs;
use std::process::Stdio;

use anyhow::{Context as _, ensure};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use crate::support::machine::{Machine, Node};
use crate::support::{data, with_timeout};

#[tokio::test]
async fn api_and_settings_work_with_a_node() -> anyhow::Result<()> {
    let machine = Machine::new()?;
    fs::copy(data("routing.toml"), machine.path("routing.toml"))?;
    let flags = machine.flags("fra");
    machine.succeed(&format!("init --single-node --routing routing.toml {flags}")).await?;
    let node = machine.serve("").await?;
    incident_is_opened_once_and_shown_with_one_row_per_line(&node).await?;
    set_keeps_other_fields_and_refuses_a_stale_file(&node).await?;
    list_is_read_page_by_page(&node).await?;
    bulk_deletion_needs_a_confirmation_that_has_the_count(&node).await?;
    stream_prints_a_line_for_each_response(&machine, &node).await
}

#[tokio::test]
async fn stream_without_a_node_fails_after_the_timeout() -> anyhow::Result<()> {
    let machine = Machine::new()?;
    let mut command = machine.command("api WatchInbox --addr 127.0.0.1:1 --timeout 1s");
    let output = with_timeout("the command to fail", command.output()).await??;
    ensure!(output.status.code() == Some(4), "{output:?}");
    Ok(())
}

fn has_row(table: &str, cells: [&str; 2]) -> bool {
    table.lines().any(|line| line.split_whitespace().eq(cells))
}

async fn incident_is_opened_once_and_shown_with_one_row_per_line(
    node: &Node<'_>,
) -> anyhow::Result<()> {
    let open = "api OpenIncident details.title=Outage details.kind=technical_fault \
                details.severity=major details.notice.texts.en=Down --print incident_id";
    let refused = node.run(&format!("{open} details.notice.texts.zh=你好"), "").await?;
    ensure!(refused.code == Some(5), "{refused:?}");
    refused.ensure_stderr("zh-Hans")?;

    let open = format!("{open} details.notice.texts.de=Störung --request-id outage");
    let id = node.succeed(&open).await?;
    // Each command encodes the two texts in a random order.
    for _ in 0..8 {
        ensure!(node.succeed(&open).await? == id, "the request ID was ignored");
    }
    node.succeed(&format!("settings set incident {id} title=Fire")).await?;
    let shown = node.succeed(&format!("api GetIncident incident_id={id}")).await?;
    ensure!(has_row(&shown, ["incident.details.title", "Fire"]), "{shown}");
    ensure!(has_row(&shown, ["incident.details.notice.texts.de", "Störung"]), "{shown}");
    Ok(())
}

async fn bulk_deletion_needs_a_confirmation_that_has_the_count(
    node: &Node<'_>,
) -> anyhow::Result<()> {
    let set_macros = async |fields: &str| {
        let revision = node.succeed("api ListMacros --print revision").await?;
        node.run(&format!("api SetMacros revision={} {fields}", revision.trim()), "").await
    };
    let two = "macros.0.name=A macros.0.actions.note=A macros.1.name=B macros.1.actions.note=B";
    set_macros(&format!("{two} --yes")).await?.into_stdout(two)?;
    set_macros("").await?.ensure_stderr("Delete 2 of the 2 macros?")?;
    node.ensure_prints("api ListMacros", &["A", "B"]).await?;
    set_macros("--yes").await?.into_stdout("SetMacros --yes")?;

    for line in ["retention set --tickets 30", "api SetRetentionSettings settings.ticket_days=30"] {
        let refused = node.run(line, "").await?;
        refused.ensure_stderr("tickets older than 30 days (records: 0)")?;
        refused.ensure_stderr("NOT_CONFIRMED")?;
    }
    Ok(())
}

async fn set_keeps_other_fields_and_refuses_a_stale_file(node: &Node<'_>) -> anyhow::Result<()> {
    let file = node.succeed("settings set wallboard waiting=42 --output json").await?;
    let replace = "settings set wallboard --input - sample_size=7";
    node.run(replace, &file).await?.into_stdout(replace)?;
    node.run("settings set wallboard --input -", &file).await?.ensure_stderr("reason: CONFLICT")?;
    let change = "settings set wallboard asa_ms=9000 --request-id asa";
    node.succeed(change).await?;
    node.run(change, "").await?.ensure_stderr("has already been saved")?;
    let shown = node.succeed("settings get wallboard").await?;
    for row in [["waiting", "42"], ["sample_size", "7"], ["asa_ms", "9000"]] {
        ensure!(has_row(&shown, row), "{shown}");
    }
    Ok(())
}

async fn list_is_read_page_by_page(node: &Node<'_>) -> anyhow::Result<()> {
    let first = node.run("api ListAgents page_size=1", "").await?;
    first.ensure_stderr("--paginate")?;
    let count = async |line: &str| -> anyhow::Result<usize> {
        let listed: serde_json::Value = serde_json::from_str(&node.succeed(line).await?)?;
        Ok(listed["agents"].as_array().context("no agents")?.len())
    };
    let joined = count("api ListAgents page_size=1 --paginate --output json").await?;
    ensure!(joined > 1 && joined == count("agent list --output json").await?, "{joined} agents");
    Ok(())
}

async fn stream_prints_a_line_for_each_response(
    machine: &Machine,
    node: &Node<'_>,
) -> anyhow::Result<()> {
    let mut command = machine.command("api WatchRealtimeStats interval_ms=250 --output json");
    command.args(["--addr", &machine.api, "--token", &node.token]);
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(child.stdout.take().context("no stdout")?).lines();
    for _ in 0..2 {
        let line =
            with_timeout("a response", lines.next_line()).await??.context("the stream ended")?;
        let response: serde_json::Value = serde_json::from_str(&line)?;
        ensure!(response["stats"].is_object(), "{line}");
    }
    Ok(child.kill().await?)
}
