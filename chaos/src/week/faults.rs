//! What happens to the servers during the week, and what the operator does about it.

use std::time::Duration;

use sim::checker::Checker;
use tokio::time::sleep;
use workload::admin::POLL_INTERVAL;
use workload::ledger::Subject;

use super::Week;
use super::parties::PublicName;
use super::plan::Fault;
use crate::faults::{FaultInjector, Roles};
use crate::monitor::ClusterMonitor;
use crate::scenario::{FaultAction, NodeSelector};
use crate::testbed::network::TestNetwork;
use crate::testbed::wan::Link;

/// What a slow site adds to each packet to or from another site's node, and to each write to its disk.
const SLOW_DELAY_US: u64 = 100_000;
const SLOW_LOSS_PPM: u32 = 10_000;
const SLOW_SYNC_MS: f64 = 50.0;
/// The time that the nodes have to route around a broken link.
const REROUTE_TIME: Duration = Duration::from_secs(15);
/// Twice the default of `drain.deadline_ms`.
const STOP_TIMEOUT: Duration = Duration::from_secs(16);
/// The time in which a killed process has certainly exited.
const KILL_TIME: Duration = Duration::from_secs(3);

/// The nodes, and the network around them.
pub(super) struct Servers<'a> {
    pub(super) injector: FaultInjector<'a>,
    pub(super) network: &'a TestNetwork,
    pub(super) name: &'a PublicName,
    pub(super) clock: Checker,
}

impl Servers<'_> {
    async fn apply(&mut self, action: FaultAction) -> anyhow::Result<()> {
        // The week names its sites, so the roles select nothing.
        self.injector.apply(&action, Roles::new(0, 1)).await
    }
}

impl Week<'_> {
    /// Inflicts a fault, and returns when it has been repaired.
    pub(super) async fn inflict(
        &self,
        fault: Fault,
        servers: &mut Servers<'_>,
    ) -> anyhow::Result<()> {
        self.operator.set_site_in_trouble(true);
        let repaired = match fault {
            Fault::BrokenLink { from, to, is_one_way } => {
                self.break_link(from, to, is_one_way, servers).await
            }
            Fault::SlowSite(site) => self.slow_down(site, servers).await,
            Fault::LostSite { site, is_silent } => self.lose(site, is_silent, servers).await,
            Fault::RollingRestart(first) => self.restart_all(first, servers).await,
        };
        self.operator.set_site_in_trouble(false);
        repaired
    }

    fn selector(&self, site: usize) -> NodeSelector {
        NodeSelector::Site(self.scenario.sites[site].clone())
    }

    async fn break_link(
        &self,
        from: usize,
        to: usize,
        is_one_way: bool,
        servers: &mut Servers<'_>,
    ) -> anyhow::Result<()> {
        let ledger = self.ledger();
        ledger.event_began("broken link");
        servers.network.change_link(from, to, |link| link.is_cut = true);
        servers.network.change_link(to, from, |link| link.is_cut = !is_one_way);
        let broken_us = ledger.now_us();

        // Once the nodes have routed around the link, it excuses no failed command.
        sleep(REROUTE_TIME).await;
        self.operator.set_site_in_trouble(false);
        sleep(self.fault_duration().saturating_sub(REROUTE_TIME)).await;

        ledger.broken(Subject::Cluster, broken_us..ledger.now_us());
        servers.injector.heal()?;
        ledger.event_ended("broken link");
        Ok(())
    }

    async fn slow_down(&self, site: usize, servers: &mut Servers<'_>) -> anyhow::Result<()> {
        self.ledger().event_began("slow site");
        let slow = |link: &mut Link| {
            link.delay_us += SLOW_DELAY_US;
            link.loss_ppm = SLOW_LOSS_PPM;
        };
        for other in (0..self.scenario.sites.len()).filter(|other| *other != site) {
            servers.network.change_link(site, other, slow);
            servers.network.change_link(other, site, slow);
        }
        let node = self.selector(site);
        servers.apply(FaultAction::SlowSync { node, by_ms: SLOW_SYNC_MS }).await?;
        sleep(self.fault_duration()).await;
        servers.injector.heal()?;
        self.ledger().event_ended("slow site");
        Ok(())
    }

    async fn lose(
        &self,
        site: usize,
        is_silent: bool,
        servers: &mut Servers<'_>,
    ) -> anyhow::Result<()> {
        let ledger = self.ledger();
        let cell = self.scenario.cell();
        let monitor = ClusterMonitor::new(servers.network.observer.env(), &servers.clock, &cell);
        let applied = monitor.applied(&servers.injector.cluster.nodes[site].admin).await?;
        let node = self.selector(site);
        ledger.event_began("killed site");
        if is_silent {
            servers.apply(FaultAction::PowerOff { node: node.clone() }).await?;
        } else {
            servers.apply(FaultAction::Kill { node: node.clone() }).await?;
        }
        let killed_us = ledger.now_us();
        sleep(self.fault_duration()).await;
        ledger.event_ended("killed site");

        ledger.event_began("site replacement");
        let joining = async {
            servers.name.move_site(servers.network, &mut servers.injector.cluster, site)?;
            servers.apply(FaultAction::ReplaceSite { node }).await
        };
        let joined = joining.await;
        self.operator.update(servers.network, &servers.injector.cluster);
        // The cluster cannot lose another site for as long as the new node lacks the old one's data.
        let mut lacking_us = ledger.now_us();
        let watching = async {
            loop {
                let asked_us = ledger.now_us();
                let replica = monitor.replica(&servers.injector.cluster.nodes[site].admin).await;
                if replica.is_some_and(|replica| replica.applied < applied) {
                    lacking_us = asked_us;
                }
                sleep(5 * POLL_INTERVAL).await;
            }
        };
        let replacing = async {
            joined?;
            self.announce("the new node has joined");
            let replace = ["site", "replace", &self.scenario.sites[site], "--yes"];
            self.operator.repair(&replace).await?;
            self.announce("the site is replaced");
            self.operator.wait_until_healthy().await
        };
        let replaced = tokio::select! {
            biased;
            replaced = replacing => replaced,
            never = watching => never,
        };
        ledger.broken(Subject::Cluster, killed_us..lacking_us);
        ledger.event_ended("site replacement");
        replaced
    }

    async fn restart_all(&self, first: usize, servers: &mut Servers<'_>) -> anyhow::Result<()> {
        self.ledger().event_began("rolling restart");
        let cluster = &mut servers.injector.cluster;
        let count = cluster.nodes.len();
        for node in (first..first + count).map(|node| node % count) {
            self.announce(&format!("restarting {}", cluster.nodes[node].name));
            let stopped = cluster.terminate(node, STOP_TIMEOUT).await;
            match self.checked("a graceful shutdown", stopped) {
                Some(status) if status.success() => {}
                Some(status) => self.office().violation(format!("a shutdown ended with {status}")),
                // The node has been killed, and must first release its data directory.
                None => sleep(KILL_TIME).await,
            }
            cluster.serve(node)?;
            self.operator.wait_until_healthy().await?;
        }
        self.ledger().event_ended("rolling restart");
        Ok(())
    }
}
