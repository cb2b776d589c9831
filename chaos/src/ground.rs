//! The network that a scenario runs in: either separate network namespaces joined by a simulated
//! WAN, or loopback.
//!
//! Each node has a namespace, the clients of each site share one, and the observer has one that no
//! fault affects. Everything is removed when the `TestNetwork` is dropped. Processes are managed by
//! `cluster` and faults by `faults`.

use std::net::{IpAddr, Ipv4Addr};

use crate::cluster::Place;
use crate::outlet::Outlet;
use crate::scenario::Scenario;
use crate::wan::{Counts, End, Link, Namespace, Switch};

/// Host number of the clients in each site's subnet.
const CLIENTS: u8 = 200;
/// Subnet number of the observer.
const WATCH: u8 = 250;

/// The network of one scenario run. Field order matters: threads in a namespace must be dropped
/// before the namespace.
pub struct Ground {
    /// The client runtime of each site.
    pub outlets: Vec<Outlet>,
    /// The observer's runtime, which is used for monitoring and final reads.
    pub watch: Outlet,
    wide: Option<Wide>,
}

/// The network namespaces and the switch that connects them.
struct Wide {
    switch: Switch,
    nodes: Vec<Namespace>,
    clients: Vec<Namespace>,
    watch: Namespace,
    links: Vec<((End, End), Link)>,
}

impl Ground {
    /// Creates namespaces connected by the links that the scenario describes.
    ///
    /// # Errors
    /// Fails without root, network namespaces or TUN devices.
    pub fn wide(scenario: &Scenario) -> anyhow::Result<Self> {
        let wide = Wide::make(scenario)?;
        let outlet = |namespace: &Namespace, seed| Outlet::start(Some(namespace.path()), seed);
        let clients = wide.clients.iter().zip(scenario.seed + 1..);
        let outlets: anyhow::Result<_> = clients.map(|(space, seed)| outlet(space, seed)).collect();
        Ok(Self {
            outlets: outlets?,
            watch: outlet(&wide.watch, scenario.seed)?,
            wide: Some(wide),
        })
    }

    /// Runs everything on the loopback interface.
    ///
    /// # Errors
    /// Fails if a thread cannot be started.
    pub fn narrow(scenario: &Scenario) -> anyhow::Result<Self> {
        let seeds = scenario.seed + 1..;
        let outlets = scenario.sites.iter().zip(seeds);
        let outlets: anyhow::Result<_> =
            outlets.map(|(_, seed)| Outlet::start(None, seed)).collect();
        Ok(Self {
            outlets: outlets?,
            watch: Outlet::start(None, scenario.seed)?,
            wide: None,
        })
    }

    /// Returns the placement of each node, in node index order.
    pub fn places(&self, scenario: &Scenario) -> Vec<Place> {
        let place = |at: usize| {
            let namespace = self.wide.as_ref().map(|wide| &wide.nodes[at]);
            Place {
                site: scenario.site_of(at).to_owned(),
                region: scenario.site_of(at).to_owned(),
                node: scenario.node_name(at),
                ip: namespace.map(|space| IpAddr::V4(space.address())),
                ports_above: 0,
                command: namespace.map(Namespace::command).unwrap_or_default(),
                env: Vec::new(),
                seams: Some(self.watch.seams()),
            }
        };
        (0..scenario.node_count()).map(place).collect()
    }

    /// Returns the placement for commands that must reach all nodes.
    pub fn watch_place(&self) -> Place {
        let wide = self.wide.as_ref();
        Place {
            command: wide.map(|wide| wide.watch.command()).unwrap_or_default(),
            ..Place::default()
        }
    }

    /// Returns the packet counters of the switch, or `None` on loopback.
    pub fn counts(&self) -> Option<Counts> {
        self.wide.as_ref().map(|wide| wide.switch.counts())
    }

    /// Applies `change` to the link of each given pair of endpoints.
    fn change(&self, pairs: impl Iterator<Item = (End, End)>, change: impl Fn(&mut Link)) {
        let Some(wide) = &self.wide else { return };
        for (from, to) in pairs {
            let mut link = wide.switch.get(from, to);
            change(&mut link);
            wide.switch.set(from, to, link);
        }
    }

    /// Changes the link from one node to another. The reverse direction is not affected.
    pub fn change_link(&self, from: usize, to: usize, change: impl Fn(&mut Link)) {
        let Some(wide) = &self.wide else { return };
        let pair = (wide.node_end(from), wide.node_end(to));
        self.change(std::iter::once(pair), change);
    }

    /// Cuts all links between the node's site, including its clients, and the other sites.
    pub fn isolate(&self, node: usize) {
        let Some(wide) = &self.wide else { return };
        self.cut_off(&wide.site_ends(node));
    }

    /// Cuts all links of one node, so that not even a connection reset reaches its peers.
    pub fn silence(&self, node: usize) {
        let Some(wide) = &self.wide else { return };
        self.cut_off(&[wide.node_end(node)]);
    }

    /// Restores a node's links to the scenario's settings.
    pub fn connect(&self, node: usize) {
        let Some(wide) = &self.wide else { return };
        for (pair, link) in wide.around(&[wide.node_end(node)]) {
            self.change(std::iter::once(pair), |now| *now = link);
        }
    }

    fn cut_off(&self, inside: &[End]) {
        let Some(wide) = &self.wide else { return };
        let links = wide.around(inside);
        self.change(links.map(|(pair, _)| pair), |link| link.is_cut = true);
    }

    /// Restores all links to the scenario's settings.
    pub fn mend(&self) {
        let Some(wide) = &self.wide else { return };
        for ((from, to), link) in &wide.links {
            wide.switch.set(*from, *to, *link);
        }
    }

    /// Removes all delay, loss and cuts from every link, so that the final reads are fast.
    pub fn calm(&self) {
        let Some(wide) = &self.wide else { return };
        for ((from, to), _) in &wide.links {
            wide.switch.set(*from, *to, Link::default());
        }
    }
}

impl Wide {
    fn make(scenario: &Scenario) -> anyhow::Result<Self> {
        let mut machines = Vec::new();
        let mut make = |label: String, network: u8, host: u8| -> anyhow::Result<Namespace> {
            let address = Ipv4Addr::new(10, 77, network, host);
            let (namespace, device) = Namespace::make(&label, address)?;
            machines.push((address, device));
            Ok(namespace)
        };
        let (mut nodes, mut clients) = (Vec::new(), Vec::new());
        for host in 1..=scenario.nodes {
            for (_, network) in scenario.sites.iter().zip(1..) {
                nodes.push(make(scenario.node_name(nodes.len()), network, host)?);
            }
        }
        for (site, network) in scenario.sites.iter().zip(1..) {
            clients.push(make(format!("{site}-clients"), network, CLIENTS)?);
        }
        let watch = make("watch".to_owned(), WATCH, 1)?;
        let switch = Switch::start(scenario.seed, machines)?;
        let mut wide = Self {
            switch,
            nodes,
            clients,
            watch,
            links: Vec::new(),
        };
        wide.connect(scenario);
        Ok(wide)
    }

    fn connect(&mut self, scenario: &Scenario) {
        let sites = scenario.sites.len();
        let watch = self.watch_end();
        for from in self.switch.ends() {
            for to in self.switch.ends() {
                let is_watched = [from, to].contains(&&watch);
                let (one, other) = (from.0 % sites, to.0 % sites);
                let link = match is_watched {
                    true => Link::default(),
                    false => Link {
                        delay_us: scenario.delay_us(one, other),
                        rate_kbit: scenario.rate_kbit(one, other),
                        ..Link::default()
                    },
                };
                self.links.push(((*from, *to), link));
                self.switch.set(*from, *to, link);
            }
        }
    }

    /// Returns the scenario's settings for the links between `inside` and all other endpoints
    /// except the observer.
    fn around(&self, inside: &[End]) -> impl Iterator<Item = ((End, End), Link)> {
        let watch = self.watch_end();
        let links = self.links.iter().copied();
        links.filter(move |((from, to), _)| {
            let crosses = inside.contains(from) != inside.contains(to);
            crosses && ![*from, *to].contains(&watch)
        })
    }

    fn node_end(&self, node: usize) -> End {
        self.switch.ends()[node]
    }

    /// Returns the endpoints of all nodes and clients at the node's site. Every site has one client
    /// endpoint, and nodes are assigned to sites round-robin.
    fn site_ends(&self, node: usize) -> Vec<End> {
        let (sites, watch) = (self.clients.len(), self.watch_end());
        let ends = self.switch.ends().iter().copied();
        ends.filter(|end| *end != watch && end.0 % sites == node % sites)
            .collect()
    }

    fn watch_end(&self) -> End {
        self.switch.ends()[self.nodes.len() + self.clients.len()]
    }
}
