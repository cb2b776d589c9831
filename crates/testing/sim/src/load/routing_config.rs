//! Generates the routing configuration for a run and the variations that operators apply under
//! load.
//!
//! Every generated configuration is valid, and restoring the initial one makes every customer
//! servable again. `config_changes` applies the configurations.

use platform::Random;

use super::SITES;
use crate::invariants::owners_kept::ABSENTEE;
use crate::params::RunParams;
use crate::provider::{MAILBOX, MESSENGER};

/// Number of agents per site.
pub(super) const AGENTS: usize = 2;
/// Names of the queues.
pub(super) const QUEUES: [&str; 2] = ["desk", "fast"];
/// Number of clerks, who work in the inbox. They are at the first sites, one at each.
pub(super) const CLERKS: usize = 2;
/// Name of the mailbox's queue, which makes no offers.
pub(super) const MAIL_QUEUE: &str = "mail";
/// Capacity units that one conversation uses.
const COST: usize = 25;
/// Concurrent conversations per agent in a crowded run, which has far more customers than agents.
/// Two agents can then take every waiting customer of a site.
const CROWDED_CONVERSATIONS_PER_AGENT: usize = 100;
/// Offer timeout in the initial configuration, in seconds.
const OFFER_S: u64 = 30;
/// How long a disconnected customer keeps their queue position.
const ABANDON_TIMEOUT: &str = "2m";
/// Longest wrap-up timeout, in seconds.
const WRAP_UP_S_MAX: u64 = 60;
/// Offer timeouts that later configurations choose from, in seconds.
const OFFERS_S: [u64; 3] = [10, 20, OFFER_S];
/// Contractual limit on concurrent conversations for a site's outsourced agents. It is below the
/// capacity of two agents.
const OUTSOURCED_MAX: usize = 2;
/// Number of sites in which a cell has voters. A data residency rule must allow at least this many.
const VOTING_SITES: usize = 3;

/// The parameters of a generated routing configuration.
#[derive(Debug, Clone, Copy)]
pub struct RoutingParams<'a> {
    /// Names of the sites.
    pub sites: &'a [&'a str],
    /// Offer timeout, in seconds.
    pub offer_s: u64,
    /// Wrap-up timeout, in seconds.
    pub wrap_up_s: u64,
    /// Number of agents per site.
    pub agents: usize,
    /// Capacity units of even-numbered and odd-numbered agents. A conversation uses 25.
    pub capacity: [usize; 2],
    /// Maximum number of conversations waiting in a queue.
    pub waiting_max: usize,
    /// How long a disconnected customer keeps their queue position, as a duration string such as
    /// `2m`.
    pub abandon_timeout: &'a str,
}

/// Changes that an operator makes to the routing configuration under load. Site indexes start at 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct RoutingChanges {
    /// Reduces every agent's capacity to one conversation, regardless of current assignments.
    single_capacity: bool,
    /// Removes the `fast` queue, even if conversations are waiting in it.
    one_queue: bool,
    /// Removes the skill from odd-numbered agents.
    untrained: bool,
    /// Moves the first agent of this site to the next site.
    moved_from: Option<usize>,
    /// Restricts the customer data of this site to three sites.
    pub(super) residency_site: Option<usize>,
    /// Moves all agents of this site to the outsourcer pool.
    outsourced: Option<usize>,
    /// Grants wrap-up only to agents that request it.
    wrap_up_on_request: bool,
}

impl RoutingChanges {
    /// Picks a random set of changes for a cluster with `sites` sites.
    pub(super) fn draw(random: &Random, sites: usize) -> Self {
        let one_of = || {
            Some(random.below(2 * sites as u64) as usize).filter(|site_index| *site_index < sites)
        };
        Self {
            single_capacity: random.below(3) == 0,
            one_queue: random.below(3) == 0,
            untrained: random.below(3) == 0,
            moved_from: one_of(),
            residency_site: one_of(),
            outsourced: one_of(),
            wrap_up_on_request: random.below(3) == 0,
        }
    }

    /// Picks another set of changes with different agent capacities, so that its effect is always
    /// distinguishable from this one.
    pub(super) fn draw_different(&self, random: &Random, sites: usize) -> Self {
        Self { single_capacity: !self.single_capacity, ..Self::draw(random, sites) }
    }
}

/// Returns the configuration parameters for a run.
pub(super) fn routing_params(params: &RunParams) -> RoutingParams<'static> {
    let (capacity, waiting_max) = if params.is_crowded {
        ([CROWDED_CONVERSATIONS_PER_AGENT * COST; 2], 1_000)
    } else {
        ([3 * COST, COST], 200)
    };
    let fault_phase_s = params.fault_phase_ms.div_ceil(1_000);
    RoutingParams {
        sites: &SITES[..params.sites.len()],
        offer_s: OFFER_S,
        // Agents leave every wrap-up to its timer. A short run gets a short timer, which then fires
        // during the faults, and does not keep an idle cluster running after them.
        wrap_up_s: (fault_phase_s / 2).clamp(1, WRAP_UP_S_MAX),
        agents: AGENTS,
        capacity,
        waiting_max,
        abandon_timeout: ABANDON_TIMEOUT,
    }
}

/// Picks a random offer timeout, in seconds.
pub(super) fn offer_s(random: &Random) -> u64 {
    OFFERS_S[random.below(OFFERS_S.len() as u64) as usize]
}

/// Returns the name of agent `number` at `site`.
pub fn agent_name(site: &str, number: usize) -> String {
    format!("{site}-{number}")
}

/// Returns the name of clerk `number`, both as an agent and as a user.
pub(super) fn clerk_name(number: usize) -> String {
    format!("clerk-{number}")
}

/// Renders a routing configuration with only web chat as TOML.
pub fn render_routing_config(params: &RoutingParams<'_>) -> String {
    render_chat(params, &RoutingChanges::default())
}

/// Renders the simulation's routing configuration as TOML, with `changes` applied.
pub(super) fn render_with_changes(params: &RoutingParams<'_>, changes: &RoutingChanges) -> String {
    render_chat(params, changes) + &render_inbox(params.sites)
}

/// Renders the provider's channel accounts, the clerks and the absent agent. The messenger is
/// at the last site, whose customers move to another cell if it joins late. Its queue spools.
fn render_inbox(sites: &[&str]) -> String {
    let mut members = vec![clerk_name(0)];
    members.extend(sites.iter().map(|site| agent_name(site, 0)));
    let mut toml = include_str!("inbox.toml").replace("MEMBERS", &format!("{members:?}"));
    for (account, channel, site, queue) in [
        (MAILBOX, "email", sites[0], MAIL_QUEUE),
        (MESSENGER, "messenger", sites[sites.len() - 1], QUEUES[0]),
    ] {
        toml.push_str(&format!(
            "\n[channel_account.{account}]\nchannel = \"{channel}\"\nsite = \"{site}\"\n\
             queue = \"{queue}\"\n",
        ));
    }
    let names = (0..CLERKS).map(clerk_name).chain([ABSENTEE.to_owned()]);
    for (name, site) in names.zip(sites.iter().cycle()) {
        toml.push_str(&format!(
            "\n[agent.{name}]\nname = \"{name}\"\nsite = \"{site}\"\ncapacity = 100\n\
             skills = {{ help = 3 }}\nlanguages = {{ de = 5 }}\nteam = \"tests\"\n",
        ));
    }
    toml
}

fn render_chat(params: &RoutingParams<'_>, changes: &RoutingChanges) -> String {
    let mut toml = String::from(include_str!("routing.toml"));
    if !changes.one_queue {
        toml.push_str(include_str!("fast.toml"));
    }
    for (site_index, site) in params.sites.iter().enumerate() {
        let queue = if changes.one_queue { QUEUES[0] } else { QUEUES[site_index % QUEUES.len()] };
        toml.push_str(&format!(
            "\n[site.{site}]\nname = \"{site}\"\ntime_zone = \"Europe/Berlin\"\noutsourced_max = {OUTSOURCED_MAX}\n\n\
             [channel_account.web-{site}]\nchannel = \"web\"\n\
             site = \"{site}\"\nqueue = \"{queue}\"\n",
        ));
        if changes.residency_site == Some(site_index) {
            let near = params.sites.iter().cycle().skip(site_index).take(VOTING_SITES);
            toml.push_str(&format!("residency = {:?}\n", near.collect::<Vec<_>>()));
        }
        for number in 0..params.agents {
            toml.push_str(&agent(params, changes, site_index, number));
        }
    }
    if changes.wrap_up_on_request {
        toml = toml.replace("\"optional\"", "\"on-request\"");
    }
    toml.replace("GONE", params.abandon_timeout)
        .replace("OFFER", &params.offer_s.to_string())
        .replace("WRAP_UP", &params.wrap_up_s.to_string())
        .replace("WAITING", &params.waiting_max.to_string())
}

fn agent(
    params: &RoutingParams<'_>,
    changes: &RoutingChanges,
    site_index: usize,
    number: usize,
) -> String {
    let moves = number == 0 && changes.moved_from == Some(site_index);
    let works_at = params.sites[(site_index + usize::from(moves)) % params.sites.len()];
    let capacity = if changes.single_capacity { COST } else { params.capacity[number % 2] };
    let skills = if changes.untrained && number % 2 == 1 { "" } else { "help = 3" };
    let pool = if changes.outsourced == Some(site_index) { "outsourcer" } else { "frontline" };
    let (site, de) = (params.sites[site_index], 5 - number % 2);
    format!(
        "\n[agent.{}]\nname = \"{site} {number}\"\nsite = \"{works_at}\"\ncapacity = {capacity}\n\
         skills = {{ {skills} }}\nlanguages = {{ de = {de} }}\nteam = \"tests\"\npool = \"{pool}\"\n",
        agent_name(site, number),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_generated_configuration_is_valid() {
        let random = Random::from_seed(1);
        for sites in VOTING_SITES..=SITES.len() {
            let params = RoutingParams {
                sites: &SITES[..sites],
                offer_s: offer_s(&random),
                wrap_up_s: WRAP_UP_S_MAX,
                agents: AGENTS,
                capacity: [75, 25],
                waiting_max: 200,
                abandon_timeout: ABANDON_TIMEOUT,
            };
            let mut changes = RoutingChanges::draw(&random, sites);
            let mut previous = None;
            for _ in 0..=200 {
                let parsed = codec::routing_toml::parse(&render_with_changes(&params, &changes));
                let config = parsed.unwrap_or_else(|faults| panic!("{changes:?}: {faults:?}"));
                assert_ne!(previous.as_ref(), Some(&config), "the next configuration must differ");
                previous = Some(config);
                changes = changes.draw_different(&random, sites);
            }
        }
    }
}
