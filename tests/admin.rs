//! Tests administration of running nodes: log levels, configuration reloads and support bundles.
//!
//! A change applies only to the named node, and no output contains customer text or secrets.
//! `operator` covers the routing configuration and exit codes. The `server` crate tests the
//! individual configuration keys.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use client::api;
use testkit::cluster::ClusterSetup;

use crate::support::{CommandOutput, TestCluster, run, temp_dir, wait_until};

/// Customer text that must not appear anywhere outside the conversation.
const CUSTOMER_TEXT: &str = "canary-said-4711";
/// A secret that must not appear in any output.
const SECRET: &str = "canary-secret-4712";

/// Leaves one node down.
pub async fn log_level_is_set_through_any_node_and_expires(
    cluster: &mut TestCluster,
) -> anyhow::Result<()> {
    let addr = cluster.addresses()[0].clone();
    let level = async |more: &[&str]| {
        let args = ["log", "level", "--addr", addr.as_str(), "--output", "json"];
        run(&[&args[..], more].concat()).await
    };
    let parse_level = |ended: &CommandOutput| -> anyhow::Result<(String, String)> {
        let answer: serde_json::Value = serde_json::from_str(&ended.stdout)?;
        let text = |key: &str| answer["level"][key].as_str().unwrap_or_default().to_owned();
        Ok((text("node"), text("filter")))
    };
    let expected = |node: &str, filter: &str| (node.to_owned(), filter.to_owned());

    let first = level(&["debug", "--node", "sha-n1", "--for", "2s"]).await?;
    ensure!(parse_level(&first)? == expected("sha-n1", "debug"), "{first:?}");
    // Generate log output: the node logs the outcome of each call.
    run(&["status", "--addr", &cluster.addresses()[1]]).await?;
    // The node at `--addr` is a different one, so its level is unchanged.
    ensure!(parse_level(&level(&[]).await?)? == expected("fra-n1", "warn"));
    wait_until("the log filter to revert", || async {
        let now = level(&["--node", "sha-n1"]).await;
        now.and_then(|now| parse_level(&now)).is_ok_and(|now| now == expected("sha-n1", "warn"))
    })
    .await?;
    ensure!(cluster.log_output(1).contains("\"level\":\"DEBUG\""), "no debug line was logged");

    let here = level(&["info,raft=debug"]).await?;
    ensure!(parse_level(&here)? == expected("fra-n1", "info,raft=debug"), "{here:?}");
    let reset = level(&["--reset"]).await?;
    ensure!(parse_level(&reset)? == expected("fra-n1", "warn"), "{reset:?}");

    let wrong = level(&["info,raft=debgu"]).await?;
    ensure!(wrong.code == Some(5), "{wrong:?}");
    wrong.ensure_stderr("`debgu` is not a valid level; did you mean debug?")?;
    wrong.ensure_stderr("reason: FIELD_INVALID\ntry: ")?;
    let unknown_node = level(&["--node", "mars-n1"]).await?;
    ensure!(unknown_node.code == Some(5), "{unknown_node:?}");
    unknown_node.ensure_stderr("reason: NODE_NOT_FOUND\ntry: antiphon status")?;
    cluster.kill(2).await?;
    let unreachable_node = level(&["--node", "iad-n1"]).await?;
    ensure!(unreachable_node.code == Some(4), "{unreachable_node:?}");
    unreachable_node.ensure_stderr("reason: NODE_UNREACHABLE\n")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reload_applies_live_keys_and_rejects_invalid_file() -> anyhow::Result<()> {
    let cluster = TestCluster::start_exactly(ClusterSetup::default()).await?;
    let (addr, file) = (cluster.addresses()[1].clone(), &cluster.nodes[1].config);
    let before = std::fs::read_to_string(file)?;
    let at_level = |level: &str| before.replace("level = \"warn", &format!("level = \"{level}"));
    let reload = async || run(&["config", "reload", "--addr", &addr]).await;

    // Reload through the API, with one live key and one that needs a restart.
    std::fs::write(file, format!("{}\n[limits]\nlog_segment_mib = 32\n", at_level("debug")))?;
    let first = reload().await?;
    ensure!(first.code == Some(0), "{first:?}");
    let line = "reloaded: log.level \"warn\" -> \"debug\"\n";
    ensure!(first.stdout.contains(line), "{first:?}");
    ensure!(
        first.stdout.contains("requires restart: limits.log_segment_mib 64 -> 32\n"),
        "{first:?}"
    );
    let level = run(&["log", "level", "--addr", &addr]).await?;
    ensure!(level.stdout == "debug\n", "{level:?}");

    // Reload by SIGHUP: an invalid file changes nothing, and the error is logged.
    std::fs::write(file, at_level("trace\"\nlevle = \"x"))?;
    cluster.send_sighup(1).await?;
    wait_until("the configuration error in the log", || async {
        cluster.log_output(1).contains("unknown key levle in [log]")
    })
    .await?;
    let invalid = reload().await?;
    ensure!(invalid.code == Some(5), "{invalid:?}");
    invalid.ensure_stderr("did you mean level?")?;
    invalid.ensure_stderr("reason: CONFIG_INVALID\ntry: ")?;
    let level = run(&["log", "level", "--addr", &addr]).await?;
    ensure!(level.stdout == "debug\n", "{level:?}");

    // Reload by SIGHUP: a valid file is applied. It allows one connection, which this client takes.
    std::fs::write(file, format!("{}\n[limits]\nconnections = 1\n", at_level("info")))?;
    cluster.send_sighup(1).await?;
    wait_until("the new limit", || async {
        cluster.log_output(1).contains("\"key\":\"limits.connections\"")
    })
    .await?;
    let client = cluster.client(&[1])?;
    wait_until("a client to take the only connection", || async {
        let status = client.operator().get_status(Default::default()).await;
        status.is_ok()
    })
    .await?;
    let refused = run(&["status", "--addr", &addr]).await?;
    ensure!(refused.code == Some(4) || refused.code == Some(6), "{refused:?}");
    drop(client);
    Ok(())
}

/// Returns the contents of every file in a support bundle, by path.
fn unpack_bundle(file: &std::path::Path) -> anyhow::Result<BTreeMap<String, Vec<u8>>> {
    use std::io::Read as _;
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(std::fs::File::open(file)?));
    let mut files = BTreeMap::new();
    for entry in archive.entries()? {
        let mut entry = entry?;
        let name = entry.path()?.display().to_string();
        let mut content = Vec::new();
        entry.read_to_end(&mut content)?;
        files.insert(name, content);
    }
    Ok(files)
}

/// Opens a conversation that contains `CUSTOMER_TEXT` twice, so that tests can check that it does
/// not leak. Returns the conversation ID.
async fn open_canary_conversation(cluster: &TestCluster) -> anyhow::Result<String> {
    let customer = cluster.client_at(1)?.customer();
    let open = api::OpenRequest {
        account: "web-cn".into(),
        customer: "li".into(),
        text: CUSTOMER_TEXT.into(),
        ..Default::default()
    };
    let conversation_id = customer.open(open).await?.conversation_id;
    let send = api::SendRequest {
        conversation_id: conversation_id.clone(),
        text: CUSTOMER_TEXT.into(),
        ..Default::default()
    };
    customer.send(send).await?;
    Ok(conversation_id)
}

/// Asserts that a support bundle has all expected files and that none of them leaks `CUSTOMER_TEXT`
/// or `SECRET`.
fn check_bundle(files: &BTreeMap<String, Vec<u8>>) -> anyhow::Result<()> {
    for name in [
        "meta.json",
        "status.json",
        "routing.toml",
        "routing-history.json",
        "SHA256SUMS",
        "nodes/fra-n1/node.json",
        "nodes/fra-n1/config.json",
        "nodes/fra-n1/disk.json",
        "nodes/fra-n1/log.txt",
        "nodes/fra-n1/metrics.txt",
        "nodes/sha-n1/log.txt",
        "nodes/sha-n1/metrics.txt",
    ] {
        let content = files.get(&format!("antiphon-support/{name}"));
        ensure!(content.is_some_and(|content| !content.is_empty()), "{name} is missing or empty");
    }
    let log = String::from_utf8_lossy(&files["antiphon-support/nodes/fra-n1/log.txt"]);
    ensure!(log.contains("overriding the log filter"), "{log}");
    ensure!(log.contains("telemetry.otlp: must not contain a user name"), "{log}");
    let config: serde_json::Value =
        serde_json::from_slice(&files["antiphon-support/nodes/sha-n1/config.json"])?;
    ensure!(config["site.name"]["value"] == "\"sha\"", "{config}");
    for (name, content) in files {
        for canary in [CUSTOMER_TEXT, SECRET] {
            let found = content.windows(canary.len()).any(|window| window == canary.as_bytes());
            ensure!(!found, "{canary} is in {name}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn support_bundle_excludes_customer_text_and_secrets() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start().await?;
    let addr = cluster.addresses().join(",");
    // Use the most verbose log level while the customer writes.
    for node in ["fra-n1", "sha-n1", "iad-n1"] {
        let args = ["log", "level", "trace", "--node", node, "--addr", &addr];
        ensure!(run(&args).await?.code == Some(0));
    }
    let conversation = open_canary_conversation(&cluster).await?;
    // Put a secret where a user might plausibly put one. The URL is rejected and never displayed.
    let mut settings = std::fs::read_to_string(&cluster.nodes[0].config)?;
    settings.push_str(&format!("\n[telemetry]\notlp = \"http://me:{SECRET}@127.0.0.1:4317\"\n"));
    std::fs::write(&cluster.nodes[0].config, settings)?;
    let reload = ["config", "reload", "--node", "fra-n1", "--addr", &addr];
    let refused = run(&reload).await?;
    ensure!(refused.code == Some(5), "{refused:?}");
    refused.ensure_stderr("telemetry.otlp: must not contain a user name")?;
    ensure!(!format!("{refused:?}").contains(SECRET), "{refused:?}");
    cluster.kill(2).await?;

    let dir = temp_dir()?;
    let file = dir.path().join("report.tar.gz");
    let path = file.to_str().context("a path")?;
    let saved = run(&["support-bundle", path, "--addr", &addr]).await?;
    ensure!(saved.code == Some(3), "a node is missing: {saved:?}");
    ensure!(saved.stdout.trim() == path, "{saved:?}");
    saved.ensure_stderr("missing: node iad-n1 (NODE_UNREACHABLE")?;

    check_bundle(&unpack_bundle(&file)?)?;
    // Positive control: the transcript contains the canary, so the search above could have found
    // it.
    let shown = run(&["conversation", "show", &conversation, "--addr", &addr]).await?;
    ensure!(shown.stdout.contains(CUSTOMER_TEXT), "{shown:?}");

    let again = run(&["support-bundle", path, "--addr", &addr]).await?;
    ensure!(again.code == Some(5), "{again:?}");
    again.ensure_stderr("reason: FILE_EXISTS\ntry: ")?;

    // A purge also names the missing node.
    let erase =
        ["customer", "erase", "web-cn:li", "--reason", "asked", "--yes", "--wait", "--addr", &addr];
    let erased = run(&erase).await?;
    ensure!(erased.code == Some(3), "{erased:?}");
    erased.ensure_stderr("cannot reach iad-n1")?;
    Ok(())
}
