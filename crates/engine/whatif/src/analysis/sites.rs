//! The results of a run by site: its agents' occupancy, its customers' waits, and who served them.
//!
//! As on the wallboard, work belongs to the site of its agent, and a wait belongs to the site of the
//! customer's channel account.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::Serialize;
use types::ids::{AgentId, SiteId};
use types::routing_config::{AgentProfile, ChannelConfig, RoutingConfig};

use crate::recording::Recording;
use crate::visits::{Visit, WaitEnd};
use crate::workload::DutyStatus;

/// The results for one site.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SiteResults {
    /// The site's display name.
    pub name: String,
    /// The occupancy of the site's agents in hundredths of a percent, including their work for the
    /// customers of other sites. `None` if no agent was ready.
    pub occupancy: Option<u32>,
    /// The number of visits to queues by the site's customers.
    pub arrived: u64,
    /// Their mean wait in milliseconds, including customers who abandoned.
    pub mean_wait_ms: u64,
    /// How many of these visits the agents of each site answered, by site ID.
    pub served_by: BTreeMap<String, u64>,
}

/// Running totals for one site, within the measured period.
#[derive(Default)]
struct SiteTotals {
    ready_ms: u64,
    /// The handle time, weighted by the share of the agent's capacity that it took.
    busy_ms: u64,
    arrived: u64,
    waited_ms: u64,
    served_by: BTreeMap<String, u64>,
}

impl SiteTotals {
    fn results(self, name: String) -> SiteResults {
        // Work can outlast the time that an agent is ready.
        let occupancy = (10_000 * self.busy_ms.min(self.ready_ms)).checked_div(self.ready_ms);
        SiteResults {
            name,
            occupancy: occupancy.map(|share| share as u32),
            arrived: self.arrived,
            mean_wait_ms: self.waited_ms.checked_div(self.arrived).unwrap_or(0),
            served_by: self.served_by,
        }
    }
}

/// Computes the results of a run under `config`, by site ID. `customer_visits` has each customer's
/// visits.
pub(super) fn results_by_site(
    recording: &Recording,
    customer_visits: &[Vec<Visit>],
    config: &RoutingConfig,
) -> BTreeMap<String, SiteResults> {
    let workload = &recording.workload;
    let period = &recording.measured_period;
    let (end_ms, occupied) = (recording.end_ms(), occupied_period(recording));
    let mut sites = BTreeMap::<&SiteId, SiteTotals>::new();
    for (agent, ready_ms) in workload.agents.iter().zip(ready_ms(recording)) {
        sites.entry(&agent.site).or_default().ready_ms += ready_ms;
    }
    let homes: BTreeMap<&AgentId, &SiteId> =
        workload.agents.iter().map(|agent| (&agent.name, &agent.site)).collect();
    for (at, customer) in workload.customers.iter().enumerate() {
        let contact = &workload.contacts[customer.contact];
        let account = config.channel_accounts.get(&contact.account);
        let region = account.map_or(&contact.site, |account| &account.site);
        let channel = account.and_then(|account| config.channels.get(&account.channel));
        // The reports leave mail out of occupancy.
        let channel = channel.filter(|channel| !channel.interruptible);
        let visits = &customer_visits[at];
        for (number, visit) in (1..).zip(visits) {
            let queued_ms = customer.at_ms + visit.after_ms;
            let home = visit.agent().and_then(|agent| homes.get(agent)).copied();
            if let Some(home) = home {
                let wrap_up_ms = if number == visits.len() { customer.wrap_up_ms } else { 0 };
                let accepted_ms = queued_ms + visit.waited_ms;
                let finished_ms = accepted_ms + visit.handle_ms + wrap_up_ms;
                let work = accepted_ms..if visit.is_ongoing { period.end } else { finished_ms };
                let profile = visit.agent().and_then(|agent| config.agents.get(agent));
                let load = channel
                    .zip(profile)
                    .map_or(0, |(channel, agent)| load_permille(channel, agent));
                sites.entry(home).or_default().busy_ms +=
                    overlap_ms(&work, &occupied) * load / 1_000;
            }
            if period.contains(&customer.at_ms) {
                let totals = sites.entry(region).or_default();
                totals.arrived += 1;
                totals.waited_ms += if visit.end == WaitEnd::Abandoned {
                    visit.waited_ms.min(end_ms.saturating_sub(queued_ms))
                } else {
                    visit.waited_ms
                };
                if let Some(home) = home {
                    *totals.served_by.entry(home.to_string()).or_default() += 1;
                }
            }
        }
    }
    let results = sites.into_iter().map(|(id, totals)| {
        let name = config.sites.get(id).map(|site| site.display_name.clone());
        let name = name.filter(|name| !name.is_empty()).unwrap_or_else(|| id.to_string());
        (id.to_string(), totals.results(name))
    });
    results.collect()
}

/// Returns the share of an agent's capacity that a conversation on a channel takes.
fn load_permille(channel: &ChannelConfig, agent: &AgentProfile) -> u64 {
    if channel.exclusive {
        return 1_000;
    }
    (1_000 * u64::from(channel.cost) / u64::from(agent.capacity.max(1))).min(1_000)
}

/// Returns how long each agent was ready within the measured period.
fn ready_ms(recording: &Recording) -> Vec<u64> {
    let workload = &recording.workload;
    let period = &occupied_period(recording);
    let mut ready_ms = vec![0; workload.agents.len()];
    let mut ready_since = BTreeMap::new();
    for duty in &workload.duty_changes {
        if duty.status == DutyStatus::Ready {
            ready_since.entry(duty.agent).or_insert(duty.at_ms);
        } else if let Some(since_ms) = ready_since.remove(&duty.agent) {
            ready_ms[duty.agent] += overlap_ms(&(since_ms..duty.at_ms), period);
        }
    }
    for (agent, since_ms) in ready_since {
        ready_ms[agent] += overlap_ms(&(since_ms..period.end), period);
    }
    ready_ms
}

/// Returns the part of the measured period for which the recording shows who was ready.
fn occupied_period(recording: &Recording) -> Range<u64> {
    let period = &recording.measured_period;
    period.start..period.end.min(recording.end_ms())
}

fn overlap_ms(one: &Range<u64>, other: &Range<u64>) -> u64 {
    one.end.min(other.end).saturating_sub(one.start.max(other.start))
}
