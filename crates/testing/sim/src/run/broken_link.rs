//! Checks that one broken link between two sites changes nothing for clients, after a short time.
//!
//! The trial runs once the cluster has recovered from the other faults, so the link is its only fault.

use std::sync::Arc;

use parking_lot::Mutex;
use platform::Random;
use platform::memory::MemoryDisk;

use super::{Simulation, Violated};
use crate::checker::ViolationReport;
use crate::load::SITES;
use crate::load::probe::probe_nodes;
use crate::world::{HostId, Termination};

/// The name of this check in violation reports.
const RULE: &str = "one broken link changes nothing for clients";
/// The time that the nodes have to route around the link, in milliseconds.
const REROUTE_MS: u64 = 15_000;
/// The number of probes after that time. A later one finds a route that works only briefly.
const PROBES: usize = 3;
/// The pause between two probes, in milliseconds.
const PAUSE_MS: u64 = 2_000;
/// Time limit for a probe to pass before the link breaks, in milliseconds.
const RECOVERY_TIMEOUT_MS: u64 = 300_000;

/// How the link from one site to another is broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Break {
    /// No packet passes in either direction.
    BothWays,
    /// No packet passes in this direction.
    OneWay,
    /// The first site can open no connection to the second. The second's connections work.
    Firewall,
}

#[derive(Clone, Copy)]
struct BrokenLink {
    from: usize,
    to: usize,
    how: Break,
}

impl Simulation {
    /// Returns true for a quarter of the seeds. None of them has the trial of a site's loss.
    pub(super) fn has_broken_link_trial(&self) -> bool {
        self.params.seed % 4 == 1
    }

    /// Runs the trial, and repairs the link.
    pub(super) fn try_broken_link(&mut self) -> Result<(), Violated> {
        let host = self.world.add_host("prober");
        self.wait_until_probe_passes(host)?;

        let link = self.draw_broken_link();
        let BrokenLink { from, to, how } = link;
        let event = format!("the link from {} to {} breaks: {how:?}", SITES[from], SITES[to]);
        self.checker.record_event(|| event.clone());
        self.set_broken(link, true);
        self.run_for(REROUTE_MS)?;

        for _ in 0..PROBES {
            if let Err(failure) = self.probe(host)? {
                return Err(self.fail_trial(event, &failure));
            }
            self.run_for(PAUSE_MS)?;
        }
        self.set_broken(link, false);
        self.has_survived_broken_link = true;
        Ok(())
    }

    /// Waits for the end of the earlier faults' effects, which must not be blamed on the link.
    fn wait_until_probe_passes(&mut self, host: HostId) -> Result<(), Violated> {
        let deadline_ms = self.world.now_ms() + RECOVERY_TIMEOUT_MS;
        while let Err(failure) = self.probe(host)? {
            if self.world.now_ms() >= deadline_ms {
                return Err(self.fail_trial("before the link breaks".to_owned(), &failure));
            }
            self.run_for(PAUSE_MS)?;
        }
        Ok(())
    }

    fn draw_broken_link(&self) -> BrokenLink {
        let random = Random::from_seed(self.params.seed ^ 0x11cc);
        let sites = self.params.sites.len() as u64;
        let from = random.below(sites);
        let to = (from + 1 + random.below(sites - 1)) % sites;
        // Consecutive trials take the kinds in turn, so that a few seeds cover all of them.
        let kinds = [Break::BothWays, Break::OneWay, Break::Firewall];
        let how = kinds[(self.params.seed / 4) as usize % kinds.len()];
        BrokenLink { from: from as usize, to: to as usize, how }
    }

    /// Breaks or repairs the link for every pair of nodes at its two sites.
    fn set_broken(&self, broken: BrokenLink, is_broken: bool) {
        let nodes = self.cluster.nodes();
        let hosts = |site: usize| nodes.iter().filter(move |it| it.site == site).map(|it| it.host);
        let net = self.world.net();
        let count = u32::from(is_broken);
        for from in hosts(broken.from) {
            for to in hosts(broken.to) {
                match broken.how {
                    Break::Firewall => net.link(from, to, |link| link.firewalls = count),
                    Break::OneWay => net.link(from, to, |link| link.cuts = count),
                    Break::BothWays => {
                        net.link(from, to, |link| link.cuts = count);
                        net.link(to, from, |link| link.cuts = count);
                    }
                }
            }
        }
    }

    /// Probes every node from `host`, and returns the first failure.
    fn probe(&mut self, host: HostId) -> Result<Result<(), String>, Violated> {
        let nodes = self.cluster.nodes().iter();
        let addresses = Vec::from_iter(nodes.map(|node| self.cluster.api_address(node.host)));
        let sites = &SITES[..self.params.sites.len()];
        let shared = self.shared.clone();
        let outcome = Arc::new(Mutex::new(None));
        let slot = outcome.clone();
        self.world.terminate(host, Termination::Killed);
        self.world.start(host, MemoryDisk::default(), move |env| async move {
            let result = probe_nodes(&env, &shared, &addresses, sites).await;
            *slot.lock() = Some(result);
        });

        // Every call of the probe has a time limit, so this ends.
        loop {
            if let Some(result) = outcome.lock().take() {
                return Ok(result);
            }
            self.step()?;
        }
    }

    fn run_for(&mut self, duration_ms: u64) -> Result<(), Violated> {
        let until_ms = self.world.now_ms() + duration_ms;
        while self.world.now_ms() < until_ms {
            self.step()?;
        }
        Ok(())
    }

    fn fail_trial(&self, subject: String, failure: &str) -> Violated {
        let detail = format!("{failure}: {}", self.cluster_status());
        self.checker.report(ViolationReport::new(RULE, subject, detail));
        Violated
    }
}
