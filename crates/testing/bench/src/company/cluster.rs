//! Starts the company's three nodes with their tickets, and configures them.
//!
//! A directory from `--data` keeps the nodes' data as it was directly after the load. Every run starts
//! from a copy, so it inherits no chats, users or mail. The data names the nodes' peer addresses, which
//! are therefore fixed.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use client::api;
use platform::Executor;
use testkit::cluster::{ClusterSetup, LocalCluster, NodeLocation, SITES, admin_token};
use tickets::v1::{ListTicketsRequest, TicketFilter};
use tokio::process::Command;
use tokio::time::{Instant, sleep};
use workload::mail::MAILBOX;

use super::wan::Wan;
use crate::args::BenchCompanyArgs;
use crate::harness::setup::{self, BenchDir};
use crate::history::{self, data};
use crate::soak::{chats, routing_config};

/// The initial routing configuration's file, which also marks a directory of this benchmark.
const ROUTING_FILE: &str = "company-routing.toml";
/// How long the nodes may take to start, and to index the loaded tickets.
const START_TIMEOUT: Duration = Duration::from_secs(1_800);

/// Returns the directory of an earlier run, or a new one.
pub fn data_dir(args: &BenchCompanyArgs) -> anyhow::Result<BenchDir> {
    match args.data.as_deref() {
        Some(path) if path.join(ROUTING_FILE).exists() => Ok(BenchDir::Persistent(path.to_owned())),
        requested => setup::data_dir(requested),
    }
}

/// Starts a healthy cluster in `dir` that holds the tickets. It needs the [`Wan`] while it runs.
pub async fn start(
    binary: &Path,
    dir: &BenchDir,
    args: &BenchCompanyArgs,
    executor: &Executor,
) -> anyhow::Result<(LocalCluster, Wan)> {
    let (root, tickets) = (dir.path().canonicalize()?, args.tickets);
    let is_wan = args.round_trip_ms > 0;
    let suffix = if is_wan { "-wan" } else { "" };
    let (running, saved) = (root.join("run"), root.join(format!("loaded-{tickets}{suffix}")));
    let routing = root.join(ROUTING_FILE);
    std::fs::write(&routing, routing_toml(SITES.len(), SITES.len()))?;
    if running.exists() {
        std::fs::remove_dir_all(&running)?;
    }
    let mut wan = Wan::new();
    let mut locations = Vec::new();
    for ((site, region), host) in SITES.into_iter().zip(1..) {
        let ip = Ipv4Addr::new(127, 0, 74, host).into();
        let relay = if is_wan { wan.add_relay(ip, executor).await? } else { String::new() };
        locations.push(NodeLocation { advertise_peer: relay, ..location(site, region, ip) });
    }
    let cluster_setup = ClusterSetup {
        locations,
        profile: is_wan.then(|| "global".to_owned()),
        routing_config: Some(routing),
        overrides: chats::overrides(),
        ..ClusterSetup::default()
    };
    eprintln!("starting three nodes in {}", running.display());
    let mut cluster = LocalCluster::start(binary, &running, &cluster_setup).await?;
    if saved.exists() {
        eprintln!("copying the tickets from {}", saved.display());
        kill_all(&mut cluster).await?;
        std::fs::remove_dir_all(&running)?;
        copy(&saved, &running).await?;
        cluster.token = admin_token(binary, &cluster.nodes[0].data).await?;
    } else {
        cluster.kill(0).await?;
        let loaded = history::load(&cluster, tickets).await;
        loaded.with_context(|| format!("node logs:\n{}", cluster.logs()))?;
        cluster.serve(0)?;
        wait_until_searchable(&cluster, tickets).await?;
        kill_all(&mut cluster).await?;
        if matches!(dir, BenchDir::Persistent(_)) {
            // An interrupted copy must not be taken for a complete one.
            let partial = root.join("partial");
            std::fs::remove_dir_all(&partial).ok();
            copy(&running, &partial).await?;
            std::fs::rename(&partial, &saved)?;
        }
    }
    wan.start_delay(Duration::from_millis(args.round_trip_ms));
    for node in 0..cluster.nodes.len() {
        cluster.serve(node)?;
    }
    wait_until_searchable(&cluster, tickets).await?;
    Ok((cluster, wan))
}

fn location(site: &str, region: &str, ip: IpAddr) -> NodeLocation {
    NodeLocation {
        site: site.to_owned(),
        region: region.to_owned(),
        node: format!("{site}-n1"),
        ip: Some(ip),
        ..NodeLocation::default()
    }
}

async fn kill_all(cluster: &mut LocalCluster) -> anyhow::Result<()> {
    for node in 0..cluster.nodes.len() {
        cluster.kill(node).await?;
    }
    Ok(())
}

/// Copies a directory, and flushes the copy so that writing it does not slow down the run.
async fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status().await?;
    ensure!(copied.success(), "cannot copy {} to {}", from.display(), to.display());
    let flushed = Command::new("sync").arg("-f").arg(to).status().await?;
    ensure!(flushed.success(), "cannot flush {}", to.display());
    Ok(())
}

/// Waits until the cluster is healthy, and a search at each node finds the last loaded ticket.
async fn wait_until_searchable(cluster: &LocalCluster, tickets: u32) -> anyhow::Result<()> {
    cluster.wait_until_healthy(START_TIMEOUT).await?;
    let query = data::order_number(u64::from(tickets) - 1);
    let filter = Some(TicketFilter { query, ..TicketFilter::default() });
    let search = ListTicketsRequest { filter, ..ListTicketsRequest::default() };
    let deadline = Instant::now() + START_TIMEOUT;
    for node in 0..cluster.nodes.len() {
        let client = cluster.client(&[node])?;
        while !client.call(search.clone()).await.is_ok_and(|page| !page.tickets.is_empty()) {
            ensure!(Instant::now() < deadline, "no search finds the tickets\n{}", cluster.logs());
            sleep(Duration::from_secs(1)).await;
        }
    }
    Ok(())
}

/// Returns the soak benchmark's routing configuration, with the mailbox and the loaded tickets' account.
pub fn routing_toml(chats: usize, desks: usize) -> String {
    let [(site, _), ..] = SITES;
    let account = |name: &str, channel: &str, queue: &str| {
        format!(
            "[channel_account.{name}]\nchannel = \"{channel}\"\nsite = \"{site}\"\nqueue = \"{queue}\"\n"
        )
    };
    // The loaded tickets that are active stay waiting. If they were offered, they would fill the desks.
    let takes_no_backlog =
        |index| format!("[agent.{}.count_max]\nbacklog = 0\n", routing_config::agent_id(index));
    [
        routing_config::generate(chats, desks),
        // A channel needs an agent who could serve it. This one never signs in.
        format!("[channel.backlog]\ncost = 1\n[agent.absent]\nname = \"A\"\nsite = \"{site}\"\n"),
        (0..desks).map(takes_no_backlog).collect(),
        "[channel.email]\ncost = 1\n[queue.mail]\ndistribution = \"pick\"\nwaiting_max = 1000000\n"
            .to_owned(),
        account(data::ACCOUNT, "backlog", "support"),
        account(MAILBOX, "email", "mail"),
    ]
    .concat()
}

/// Applies the routing configuration for the size of this run.
pub async fn configure(cluster: &LocalCluster, chats: usize, desks: usize) -> anyhow::Result<()> {
    let operator = setup::admin_client(cluster, 0)?.operator();
    let current = operator.get_routing_config(api::GetRoutingConfigRequest { version: 0 }).await?;
    let request = api::ApplyRoutingConfigRequest {
        toml: routing_toml(chats, desks),
        expected_version: current.version,
        requested_by: "bench".to_owned(),
        ..Default::default()
    };
    if let Some(fault) = operator.apply_routing_config(request).await?.errors.first() {
        bail!("the company's routing configuration was refused: {}", fault.message);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_configuration_is_valid() {
        let config = codec::routing_toml::parse(&routing_toml(2_000, 1_000)).unwrap();
        assert_eq!(config.agents.len(), 1_001);
    }
}
