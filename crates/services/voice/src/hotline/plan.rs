//! A hotline's settings in parsed form, and the weighted choice among its PBXs.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ipnet::IpNet;
use kit::{ClusterNode, queue_hours};
use opening_hours::Hours;
use types::routing_config::RoutingConfig;

use crate::hotline::{sip, v1};

/// How the calls to one number are distributed.
pub(crate) struct Plan {
    pub(crate) account: String,
    pub(crate) settings: v1::HotlineSettings,
    sources: Vec<IpNet>,
    pub(crate) targets: Vec<Target>,
}

/// One PBX of a hotline.
pub(crate) struct Target {
    pub(crate) site: String,
    pub(crate) uri: Arc<str>,
    pub(crate) address: SocketAddr,
    weight: i64,
    hours: Option<Hours>,
    /// The PBX with the most credit receives the next call.
    credit: i64,
    pub(crate) redirects: u64,
}

/// Parses an IP address or a CIDR range.
pub(crate) fn parse_source(text: &str) -> Option<IpNet> {
    let address = || text.parse::<IpAddr>().ok().map(|ip| ip.to_canonical());
    text.parse().ok().or_else(|| address().map(IpNet::from))
}

impl Target {
    /// Returns true within the opening hours, unless every node of the site is drained.
    pub(crate) fn is_open(&self, now_ms: u64, nodes: &[ClusterNode]) -> bool {
        let of_site = || nodes.iter().filter(|node| node.site == self.site);
        let is_drained = of_site().next().is_some() && of_site().all(|node| node.is_drained);
        !is_drained && self.hours.as_ref().is_none_or(|hours| hours.at(now_ms).is_open())
    }
}

impl Plan {
    /// Parses valid settings. The counts continue from the account's `previous` plan.
    pub(crate) fn new(
        account: String,
        settings: v1::HotlineSettings,
        config: Option<&RoutingConfig>,
        previous: Option<&Self>,
    ) -> Self {
        let is_unchanged = previous.is_some_and(|previous| previous.settings == settings);
        let target = |given: &v1::HotlineTarget| {
            let mut earlier = previous.into_iter().flat_map(|plan| &plan.targets);
            let earlier = earlier.find(|target| *target.uri == *given.uri);
            Some(Target {
                site: given.site.clone(),
                uri: given.uri.as_str().into(),
                address: sip::pbx_address(&given.uri)?,
                weight: given.weight.into(),
                hours: config.and_then(|config| queue_hours(config, &given.queue)),
                credit: earlier.filter(|_| is_unchanged).map_or(0, |earlier| earlier.credit),
                redirects: earlier.map_or(0, |earlier| earlier.redirects),
            })
        };
        Self {
            account,
            sources: Vec::from_iter(
                settings.sources.iter().filter_map(|source| parse_source(source)),
            ),
            targets: settings.targets.iter().filter_map(target).collect(),
            settings,
        }
    }

    /// Returns true if this address may send calls.
    pub(crate) fn admits(&self, source: IpAddr) -> bool {
        self.sources.iter().any(|range| range.contains(&source))
    }

    /// Counts a call, and returns the URIs of the available PBXs in the order in which to try them.
    /// The first is chosen by smooth weighted round robin, which interleaves the PBXs.
    pub(crate) fn distribute(&mut self, is_available: impl Fn(&Target) -> bool) -> Vec<Arc<str>> {
        let mut available =
            Vec::from_iter(self.targets.iter_mut().filter(|target| is_available(target)));
        let total: i64 = available.iter().map(|target| target.weight).sum();
        for target in &mut available {
            target.credit += target.weight;
        }
        available.sort_by_key(|target| -target.credit);
        if let Some(first) = available.first_mut() {
            first.credit -= total;
            first.redirects += 1;
        }
        available.iter().map(|target| target.uri.clone()).collect()
    }
}
