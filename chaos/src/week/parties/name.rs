//! The public name, at a DNS provider with health checks, as in "Fail over with DNS" in
//! `docs/how-to/deploy.md`.
//!
//! The public name has the addresses of the healthy sites, nearest first. Each site's own name always
//! has that site's address. Programs ask a dnsmasq in their site's namespace, and simulated clients
//! use a [`Resolver`]. A failed site is therefore still dialed for up to a minute.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use client::ClientDeps;
use futures::future::join_all;
use parking_lot::Mutex;
use platform::AbortOnDrop;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use testkit::cluster::{LocalCluster, NodeLocation};
use tokio::process::{Child, Command};
use tokio::time::{Instant, interval};
use workload::admin::Admin;

use crate::scenario::Scenario;
use crate::testbed::network::TestNetwork;

/// The public name with the API port.
pub(crate) const PUBLIC_ADDRESS: &str = "support.example.com:7400";
/// The cluster's public address.
pub(crate) const PUBLIC_URL: &str = "http://support.example.com:7400";
const PUBLIC_HOST: &str = "support.example.com";
const API_PORT: u16 = 7400;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const CHECK_TIMEOUT: Duration = Duration::from_secs(4);
/// A site leaves the public name after this many failed checks in a row.
const FAILED_CHECKS_MAX: u32 = 3;
const TTL: Duration = Duration::from_secs(30);

/// Runs the arguments after the first with the first as their `/etc/resolv.conf`.
const WITH_RESOLV_CONF: &str = r#"mount --bind "$0" /etc/resolv.conf && exec "$@""#;

#[derive(Clone)]
struct Site {
    name: String,
    host: String,
    ip: IpAddr,
    failed_checks: u32,
    /// The indexes of all sites, by their distance from this one.
    nearest_first: Vec<usize>,
}

/// The provider's records.
#[derive(Clone)]
struct Zone {
    sites: Vec<Site>,
}

impl Zone {
    /// Returns each name and address in the order of the answers to a client at the site `from`.
    fn records(&self, from: usize) -> Vec<(&str, IpAddr)> {
        let sites = self.sites[from].nearest_first.iter().map(|at| &self.sites[*at]);
        let is_healthy = |site: &Site| site.failed_checks < FAILED_CHECKS_MAX;
        // A provider ignores its checks while all of them fail.
        let is_any_healthy = self.sites.iter().any(is_healthy);
        let public = sites.clone().filter(|site| is_healthy(site) || !is_any_healthy);
        let public = public.map(|site| (PUBLIC_HOST, site.ip));
        public.chain(sites.map(|site| (site.host.as_str(), site.ip))).collect()
    }
}

/// The dnsmasq of one site's clients.
struct DnsServer {
    hosts_file: PathBuf,
    process: Child,
}

/// The zone, and the servers that publish it.
struct Provider {
    zone: Mutex<Zone>,
    servers: Vec<DnsServer>,
}

impl Provider {
    /// Changes the zone, and has every server read it again.
    fn change(&self, change: impl FnOnce(&mut Zone)) -> anyhow::Result<()> {
        let mut zone = self.zone.lock();
        change(&mut zone);
        for (site, server) in self.servers.iter().enumerate() {
            write_hosts(&server.hosts_file, &zone, site)?;
            let pid = server.process.id().and_then(|pid| Pid::from_raw(pid.cast_signed()));
            kill_process(pid.context("dnsmasq has exited")?, Signal::HUP)?;
        }
        Ok(())
    }

    /// Checks every site's `/readyz` until the task is dropped.
    async fn check_health(self: Arc<Self>, http: reqwest::Client) {
        let mut ticks = interval(CHECK_INTERVAL);
        // The first tick is immediate, and a signal would end a dnsmasq that is still starting.
        ticks.tick().await;
        loop {
            ticks.tick().await;
            let sites = self.zone.lock().sites.clone();
            let results = join_all(sites.iter().map(|site| is_ready(&http, site.ip))).await;
            let published = self.change(|zone| {
                for (site, has_passed) in zone.sites.iter_mut().zip(results) {
                    site.failed_checks = if has_passed { 0 } else { site.failed_checks + 1 };
                }
            });
            if let Err(error) = published {
                eprintln!("cannot publish the DNS records: {error:#}");
            }
        }
    }
}

async fn is_ready(http: &reqwest::Client, ip: IpAddr) -> bool {
    let request = http.get(format!("http://{ip}:{API_PORT}/readyz")).timeout(CHECK_TIMEOUT);
    request.send().await.is_ok_and(|response| response.status().is_success())
}

fn write_hosts(path: &Path, zone: &Zone, site: usize) -> std::io::Result<()> {
    let lines = zone.records(site).into_iter().map(|(host, ip)| format!("{ip} {host}\n"));
    std::fs::write(path, String::from_iter(lines))
}

impl DnsServer {
    fn start(location: &NodeLocation, hosts_file: PathBuf) -> anyhow::Result<Self> {
        let mut command = location.run(Path::new("dnsmasq"));
        command.args(["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts"]);
        command.args(["--local=/#/", "--no-round-robin"]);
        command.arg(format!("--local-ttl={}", TTL.as_secs()));
        command.arg(format!("--addn-hosts={}", hosts_file.display()));
        command.stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
        Ok(Self { hosts_file, process: command.spawn().context("cannot start dnsmasq")? })
    }
}

/// The DNS provider. It stops when this and its resolvers are dropped.
pub(crate) struct PublicName {
    provider: Arc<Provider>,
    /// The location and the resolver of each site's clients.
    clients: Vec<(NodeLocation, Resolver)>,
    resolv_conf: PathBuf,
    _checking: AbortOnDrop<()>,
}

impl PublicName {
    /// Publishes the names, and makes them the cluster's addresses. Its files go into `dir`.
    pub(crate) async fn start(
        network: &TestNetwork,
        admin: &Admin,
        scenario: &Scenario,
        dir: &Path,
    ) -> anyhow::Result<Self> {
        let service = "addresses.v1.AddressService";
        admin.change(&format!("{service}/SetPublicAddress"), json!({"url": PUBLIC_URL})).await?;
        let indexes = 0..scenario.sites.len();
        let mut zone = Zone { sites: Vec::new() };
        for (at, name) in scenario.sites.iter().enumerate() {
            let host = format!("{name}.example.com");
            let request = json!({"site": name, "url": format!("http://{host}:{API_PORT}")});
            admin.change(&format!("{service}/SetSiteAddress"), request).await?;
            let mut nearest_first = Vec::from_iter(indexes.clone());
            nearest_first.sort_by_key(|other| scenario.delay_us(at, *other));
            let ip = network.node_ip(at);
            zone.sites.push(Site { name: name.clone(), host, ip, failed_checks: 0, nearest_first });
        }
        let mut servers = Vec::new();
        for site in indexes.clone() {
            let hosts_file = dir.join(format!("{}.hosts", scenario.sites[site]));
            write_hosts(&hosts_file, &zone, site)?;
            servers.push(DnsServer::start(&network.client_placement(site), hosts_file)?);
        }
        let resolv_conf = dir.join("resolv.conf");
        std::fs::write(&resolv_conf, "nameserver 127.0.0.1\n")?;

        let provider = Arc::new(Provider { zone: Mutex::new(zone), servers });
        let clients = indexes.map(|site| {
            let deps = network.client_runtimes[site].client_deps();
            let resolver =
                Resolver { provider: provider.clone(), site, deps, cache: Arc::default() };
            (network.client_placement(site), resolver)
        });
        let clients = Vec::from_iter(clients);
        let checks = provider.clone().check_health(admin.http.clone());
        let checking = network.observer.executor().spawn("health checks", checks);
        Ok(Self { provider, clients, resolv_conf, _checking: checking.abort_on_drop() })
    }

    /// Returns the resolver that the simulated clients at a site share.
    pub(crate) fn resolver(&self, site: usize) -> Resolver {
        self.clients[site].1.clone()
    }

    /// Gives the replacement of a site's dead node a new IP address, and points the site's name to it.
    pub(crate) fn move_site(
        &self,
        network: &TestNetwork,
        cluster: &mut LocalCluster,
        site: usize,
    ) -> anyhow::Result<()> {
        let ip = network.move_node(site)?;
        cluster.set_replacement_ip(site, ip);
        self.provider.change(|zone| zone.sites[site].ip = ip)
    }

    /// Returns the name of the site with this index.
    pub(super) fn site_name(&self, site: usize) -> String {
        self.provider.zone.lock().sites[site].name.clone()
    }

    /// Builds a command that runs `program` as a client at a site, with that site's DNS server.
    pub(super) fn command(&self, site: usize, program: &str) -> Command {
        let mut command = self.clients[site].0.run(Path::new("unshare"));
        command.args(["--mount", "sh", "-c", WITH_RESOLV_CONF]);
        command.arg(&self.resolv_conf).arg(program);
        command
    }
}

/// A caching resolver whose clients use only the first address of a name.
#[derive(Clone)]
pub(crate) struct Resolver {
    provider: Arc<Provider>,
    site: usize,
    deps: ClientDeps,
    /// The zone as it was last read, and when that was.
    cache: Arc<Mutex<Option<(Instant, Zone)>>>,
}

impl Resolver {
    /// Replaces the name in `host:port` with its IP address. Any other address stays as it is.
    pub(crate) fn address(&self, address: &str) -> String {
        let mut cache = self.cache.lock();
        cache.take_if(|(read_at, _)| read_at.elapsed() >= TTL);
        let (_, zone) =
            cache.get_or_insert_with(|| (Instant::now(), self.provider.zone.lock().clone()));
        let resolved = address.split_once(':').and_then(|(host, port)| {
            let (_, ip) = zone.records(self.site).into_iter().find(|(name, _)| *name == host)?;
            Some(format!("{ip}:{port}"))
        });
        resolved.unwrap_or_else(|| address.to_owned())
    }

    /// Returns the sites' own addresses as `host:port`, nearest first.
    pub(crate) fn site_addresses(&self) -> Vec<String> {
        let zone = self.provider.zone.lock();
        let sites = zone.sites[self.site].nearest_first.iter();
        sites.map(|at| format!("{}:{API_PORT}", zone.sites[*at].host)).collect()
    }

    /// Returns client dependencies that resolve names, and connect from this site's namespace.
    pub(crate) fn client_deps(&self) -> ClientDeps {
        let resolver = self.clone();
        let dial = move |address: String| resolver.deps.dial.dial(resolver.address(&address));
        ClientDeps { dial: Arc::new(dial), ..self.deps.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the sites in the public name, for a client who is nearest to site 1 and then to site 0.
    fn public_sites(failed_checks: [u32; 3]) -> Vec<u8> {
        let ip = |at: u8| IpAddr::from([10, 0, 0, at]);
        let site = |at: u8| Site {
            name: format!("site-{at}"),
            host: format!("site-{at}.example.com"),
            ip: ip(at),
            failed_checks: failed_checks[usize::from(at)],
            nearest_first: vec![1, 0, 2],
        };
        let zone = Zone { sites: (0..3).map(site).collect() };
        let public = zone.records(1).into_iter().filter(|(host, _)| *host == PUBLIC_HOST);
        public.filter_map(|(_, address)| (0..3).find(|at| ip(*at) == address)).collect()
    }

    #[test]
    fn site_leaves_the_public_name_after_three_failed_checks_unless_all_do() {
        assert_eq!(public_sites([0, 2, 0]), [1, 0, 2]);
        assert_eq!(public_sites([0, 3, 0]), [0, 2]);
        assert_eq!(public_sites([3, 3, 3]), [1, 0, 2]);
    }
}
