//! Benchmark setup: the data directory, the cluster and the routing configuration.
//!
//! Data is always stored on a disk, never on an in-memory file system. The routing configuration is
//! the cluster's own, with only its limits changed. Processes are managed in `testkit`, and load is
//! generated in `load`.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use client::{Client, Options, api};
use testkit::cluster::{ClusterSetup, LocalCluster, SITES};

use crate::harness::usage;

/// Selects the limits that the routing configuration enforces during a benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BenchLimits {
    /// Neither customer rate limits nor queue size limits apply, so the benchmark measures raw
    /// capacity.
    Lifted,
    /// Like `Lifted`, and no timer abandons a waiting conversation or moves it to an overflow step.
    LiftedWithoutTimers,
    /// The default customer rate limit applies, but queue size limits do not.
    CustomerRateLimit,
}

/// The directory that holds the nodes' data.
pub enum BenchDir {
    /// A directory named by the user. It is kept after the benchmark.
    Persistent(PathBuf),
    /// A temporary directory. It is removed on drop.
    Temporary(tempfile::TempDir),
}

impl BenchDir {
    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        match self {
            Self::Persistent(path) => path,
            Self::Temporary(dir) => dir.path(),
        }
    }
}

/// Returns the requested directory, creating it if necessary, or a new temporary directory. Fails
/// if the directory is not empty or not on a disk.
pub fn data_dir(requested: Option<&Path>) -> anyhow::Result<BenchDir> {
    if let Some(path) = requested {
        std::fs::create_dir_all(path).with_context(|| format!("cannot use {}", path.display()))?;
        if std::fs::read_dir(path)?.next().is_some() {
            bail!("{} is not empty; name a new directory with --data", path.display());
        }
        if !usage::is_on_disk(path) {
            bail!(
                "{} is on an in-memory file system, so fsync timings would be meaningless",
                path.display()
            );
        }
        return Ok(BenchDir::Persistent(path.to_owned()));
    }
    let candidates = [std::env::temp_dir(), std::env::current_dir()?];
    let on_disk = candidates.iter().find(|dir| usage::is_on_disk(dir));
    let on_disk = on_disk.context("found no directory on a disk; specify one with --data")?;
    let created = tempfile::Builder::new().prefix("antiphon-bench-").tempdir_in(on_disk);
    Ok(BenchDir::Temporary(created.context("cannot create a temporary directory")?))
}

/// Returns the path of the server binary: the requested one, or the `antiphon` in the directory of
/// the current executable. Fails if the file does not exist.
pub fn server_binary(requested: Option<PathBuf>) -> anyhow::Result<PathBuf> {
    let binary = match requested {
        Some(path) => path,
        None => std::env::current_exe()?.with_file_name("antiphon"),
    };
    binary.canonicalize().with_context(|| {
        format!(
            "cannot find {}; build it with `cargo build --release -p cli`, or name it with --antiphon",
            binary.display()
        )
    })
}

/// Starts a cluster of `binary` processes with its data in `dir` and runs `measure` on it.
/// Errors include the nodes' logs.
pub async fn with_cluster<T>(
    binary: &Path,
    dir: &Path,
    measure: impl AsyncFnOnce(&mut LocalCluster) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    eprintln!("starting three nodes in {}", dir.display());
    let mut cluster = LocalCluster::start(binary, dir, &ClusterSetup::default()).await?;
    let measured = measure(&mut cluster).await;
    measured.with_context(|| format!("node logs:\n{}", cluster.logs()))
}

/// Returns an admin client for one node. Unlike [`LocalCluster::client`], it waits and retries as
/// the SDK does by default.
pub fn admin_client(cluster: &LocalCluster, node: usize) -> anyhow::Result<Client> {
    let options = Options { learn_endpoints: false, ..Options::default() };
    let address = cluster.nodes[node].api.clone();
    Ok(Client::connect([address], options)?.with_token(&cluster.token)?)
}

/// Applies `limits` to the cluster's routing configuration. Returns a channel account whose
/// conversations start in the first cell.
pub async fn apply_limits(cluster: &LocalCluster, limits: BenchLimits) -> anyhow::Result<String> {
    let client = client::Client::connect(cluster.addresses(), client::Options::default())?;
    let operator = client.with_token(&cluster.token)?.operator();
    let config = operator.get_routing_config(api::GetRoutingConfigRequest { version: 0 }).await?;
    let (toml, account) = with_limits(&config.toml, limits)?;
    let request = api::ApplyRoutingConfigRequest {
        toml,
        expected_version: config.version,
        requested_by: "bench".to_owned(),
        ..Default::default()
    };
    let applied = operator.apply_routing_config(request).await?;
    if let Some(fault) = applied.errors.first() {
        bail!("the routing configuration with benchmark limits was refused: {}", fault.message);
    }
    Ok(account)
}

fn with_limits(text: &str, limits: BenchLimits) -> anyhow::Result<(String, String)> {
    let mut config: toml::Table =
        text.parse().context("the routing configuration is not valid TOML")?;
    let policy = config.entry("policy").or_insert_with(|| toml::Value::Table(toml::Table::new()));
    if let Some(policy) = policy.as_table_mut() {
        match limits {
            BenchLimits::Lifted | BenchLimits::LiftedWithoutTimers => {
                policy.insert("customer_commands_max".to_owned(), 0.into())
            }
            BenchLimits::CustomerRateLimit => policy.remove("customer_commands_max"),
        };
    }
    let queues = config.get_mut("queue").and_then(toml::Value::as_table_mut);
    for (_, queue) in queues.into_iter().flatten() {
        if let Some(queue) = queue.as_table_mut() {
            queue.insert("waiting_max".to_owned(), 1_000_000.into());
        }
    }
    if limits == BenchLimits::LiftedWithoutTimers {
        lift_timers(&mut config);
    }
    let [(first, _), ..] = SITES;
    let accounts = config.get("channel_account").and_then(toml::Value::as_table);
    let mut accounts = accounts.into_iter().flatten();
    let at_first_site = accounts
        .find(|(_, account)| account.get("site").and_then(toml::Value::as_str) == Some(first));
    let account = at_first_site.map(|(name, _)| name.clone());
    let account = account.with_context(|| {
        format!("the routing configuration has no channel account at site {first}")
    })?;
    Ok((toml::to_string(&config)?, account))
}

/// Sets the abandon timeouts to their maximum, and delays each overflow step by an hour more than
/// the previous one. A queue without its steps would be invalid.
fn lift_timers(config: &mut toml::Table) {
    for channel in tables_in(config, "channel") {
        for key in ["abandon_timeout", "abandon_timeout_outage"] {
            channel.insert(key.to_owned(), "7d".into());
        }
    }
    for queue in tables_in(config, "queue") {
        let steps = queue.get_mut("overflow").and_then(toml::Value::as_array_mut);
        let steps = steps.into_iter().flatten();
        for (hours, step) in (1..).zip(steps.filter_map(toml::Value::as_table_mut)) {
            step.insert("after".to_owned(), format!("{hours}h").into());
        }
    }
}

fn tables_in<'a>(config: &'a mut toml::Table, section: &str) -> Vec<&'a mut toml::Table> {
    let section = config.get_mut(section).and_then(toml::Value::as_table_mut);
    let entries = section.into_iter().flatten();
    entries.filter_map(|(_, it)| it.as_table_mut()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn used_data_directory_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("fra-n1")).unwrap();
        let error = data_dir(Some(dir.path())).err().unwrap();
        assert!(error.to_string().contains("is not empty"), "{error}");
    }

    #[test]
    fn sample_configuration_stays_valid_with_any_limits() {
        for limits in
            [BenchLimits::Lifted, BenchLimits::LiftedWithoutTimers, BenchLimits::CustomerRateLimit]
        {
            let (lifted, _) = with_limits(codec::routing_toml::SAMPLE, limits).unwrap();
            codec::routing_toml::parse(&lifted).unwrap();
        }
    }

    #[test]
    fn lifts_customer_and_queue_limits() {
        let text = "[channel_account.app]\nsite = \"sha\"\n[channel_account.web]\nsite = \"fra\"\n[queue.a]\nwaiting_max = 5\n";
        let (lifted, account) = with_limits(text, BenchLimits::Lifted).unwrap();
        let config: toml::Table = lifted.parse().unwrap();
        assert_eq!(account, "web");
        assert_eq!(config["policy"]["customer_commands_max"].as_integer(), Some(0));
        assert_eq!(config["queue"]["a"]["waiting_max"].as_integer(), Some(1_000_000));
    }
}
