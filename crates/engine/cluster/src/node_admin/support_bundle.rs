//! Collects this node's part of a support bundle.
//!
//! Collection is bounded in size and time, and every missing file is listed with a reason. The
//! result contains no message text or secrets: it consists of the node's metrics, its configuration
//! (which holds no secrets) and its log lines (which never include conversation text). The CLI adds
//! the cluster-wide data and assembles the bundle.

use std::future::Future;
use std::path::Path;
use std::time::Duration;

use platform::config::Config;
use proto_api::v1::{BundleFile, GetSupportBundleResponse, MissingBundleFile};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{NodeAdminDeps, metrics_scrape};
use crate::forward::millis;

/// Timeout for the free space query, so that a hung disk does not block the rest of the bundle.
const DISK_TIMEOUT: Duration = Duration::from_secs(2);

/// Collects this node's files for a support bundle and lists those that could not be collected.
pub(super) async fn collect(deps: &NodeAdminDeps) -> GetSupportBundleResponse {
    let mut files =
        vec![json_file("node.json", &node(deps)), json_file("config.json", &config(deps))];
    let mut missing = Vec::new();
    let mut take = |name: &str, content: Result<Vec<u8>, String>| match content {
        Ok(content) => files.push(BundleFile { name: name.to_owned(), content: content.into() }),
        Err(reason) => missing.push(MissingBundleFile { name: name.to_owned(), reason }),
    };
    let (disk, metrics) = tokio::join!(disk(deps), metrics(deps));
    take("disk.json", disk);
    take("log.txt", log(deps));
    take("metrics.txt", metrics);
    GetSupportBundleResponse { node: deps.identity.node_name.clone(), files, missing }
}

fn log(deps: &NodeAdminDeps) -> Result<Vec<u8>, String> {
    let logs = deps.logs.as_ref();
    let logs = logs.ok_or("this node does not control the process's logging")?;
    let (lines, dropped) = logs.ring.text();
    Ok(format!("# {dropped} earlier lines were dropped\n{lines}").into_bytes())
}

async fn metrics(deps: &NodeAdminDeps) -> Result<Vec<u8>, String> {
    // Use the bound address, because the configuration may request an ephemeral port.
    let address = deps.addresses.admin;
    let address = address.ok_or("the admin port (listen.admin) is disabled")?;
    metrics_scrape::metrics(&*deps.env.network, &address.to_string()).await
}

fn pretty_json(content: &Value) -> Vec<u8> {
    format!("{content:#}\n").into_bytes()
}

fn json_file(name: &str, content: &Value) -> BundleFile {
    BundleFile { name: name.to_owned(), content: pretty_json(content).into() }
}

fn node(deps: &NodeAdminDeps) -> Value {
    let identity = &deps.identity;
    let level = deps.logs.as_ref().map(|logs| logs.levels.status());
    json!({
        "node": identity.node_name,
        "nodeId": identity.node_id,
        "site": identity.site,
        "clusterId": identity.cluster_id,
        "profile": deps.control.latest().cluster.as_ref().map(|cluster| cluster.profile.as_str()),
        "api": deps.addresses.api.to_string(),
        "peer": deps.addresses.peer.to_string(),
        "version": crate::control_state::VERSION,
        "machine": types::version::NEWEST_VERSION.0,
        "build": if cfg!(debug_assertions) { "debug" } else { "release" },
        "os": std::env::consts::OS,
        "arch": std::env::consts::ARCH,
        "upMs": millis(deps.started.elapsed()),
        "wallMs": deps.env.clock.now_ms(),
        "machineWallMs": deps.clock.machine_ms(),
        "logFilter": level.map(|level| level.filter),
    })
}

/// Returns every configuration key with its value, its source and whether it can be reloaded.
fn config(deps: &NodeAdminDeps) -> Value {
    let key = |(key, value, origin): (String, String, platform::config::ConfigOrigin)| {
        let live = Config::is_live(&key);
        let entry = json!({"value": value, "origin": origin.to_string(), "live": live});
        (key, entry)
    };
    let layered = deps.live.layered();
    Value::Object(layered.values().into_iter().map(key).collect())
}

async fn disk(deps: &NodeAdminDeps) -> Result<Vec<u8>, String> {
    let dir = deps.live.layered().config.node.data_dir;
    let free_space = deps.env.disk.free_space(Path::new(&dir));
    disk_report(&dir, free_space).await
}

async fn disk_report(
    dir: &str,
    free_space: impl Future<Output = std::io::Result<u64>>,
) -> Result<Vec<u8>, String> {
    match timeout(DISK_TIMEOUT, free_space).await {
        Ok(Ok(free)) => Ok(pretty_json(&json!({"dataDir": dir, "freeBytes": free}))),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("the disk did not respond within {DISK_TIMEOUT:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn hung_disk_times_out_and_is_reported() {
        let started = tokio::time::Instant::now();
        let stuck = disk_report("/data", std::future::pending()).await;
        assert_eq!(started.elapsed(), DISK_TIMEOUT);
        let why = stuck.unwrap_err();
        assert!(why.contains("did not respond within 2s"), "{why}");
        let answered = disk_report("/data", std::future::ready(Ok(7))).await.unwrap();
        assert!(String::from_utf8(answered).unwrap().contains("\"freeBytes\": 7"));
    }
}
