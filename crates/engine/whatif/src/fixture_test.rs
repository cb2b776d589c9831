//! Generates a synthetic workload for a company with four sites.
//!
//! A given seed always produces the same customers, however they are routed. Each site is staffed
//! by standard WFM practice for each weekday's forecast, and actual volume differs from day to day.
//! `simulator` and `reference` run the workload.

pub mod arrival_profile;
pub mod reference;
mod schedule;

use std::ops::RangeInclusive;
use std::sync::Arc;

use platform::Random;
use types::time_units::DAY_MS;

use crate::distributions::{exponential_ms, log_normal_ms, uniform_ms, weighted_index};
use crate::scenario::{Eligibility, SITES, SimulationSetup, build_routing_config, name};
use crate::workload::{ContactProfile, SimulatedAgent, SimulatedCustomer, Workload};
use arrival_profile::{ArrivalProfile, DAYS_PER_WEEK};
use schedule::StaffingSchedule;

/// The number of sites, which is also the number of languages.
const SITE_COUNT: usize = SITES.len();
/// The UTC offset of each of `SITES`, in minutes. It shifts the site's peak hours.
const OFFSETS_MIN: [i64; SITE_COUNT] = [-300, 60, 330, 480];
/// The fraction of a site's customers who use its local language. The rest are split evenly among
/// the other languages.
const LOCAL_LANGUAGE_SHARE: f64 = 0.8;
/// The mean duration of a conversation, in milliseconds. `WRAP_UP_MS` is the mean duration of its
/// wrap-up.
const HANDLE_MS: f64 = 540_000.0;
const WRAP_UP_MS: f64 = 60_000.0;
/// The coefficient of variation (standard deviation divided by mean) of conversation and wrap-up
/// durations.
const SPREAD: f64 = 0.8;
/// The mean time that customers wait before abandoning, in milliseconds.
const PATIENCE_MS: f64 = 300_000.0;
/// The range of times that an agent takes to accept an offer, in milliseconds.
const ACCEPT_MS: RangeInclusive<u64> = 1_000..=5_000;
/// Concurrent chats per agent. This matches the routing configuration's default.
const CONCURRENT_CHATS: usize = 4;
/// How many weeks apart the sites start in the table of daily arrival counts, so that each site
/// sees different volumes on the same day.
const WEEKS_APART: usize = 6;

/// The parameters of a synthetic workload.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// The total number of agents across all sites. Must be a multiple of four.
    pub agents: usize,
    /// The number of days to simulate.
    pub days: usize,
    /// The seed for all random values.
    pub seed: u64,
    /// The cost of being served by another site, expressed in milliseconds of waiting.
    pub local_wait_ms: u64,
}

impl Scenario {
    /// Generates the customers, agents and schedules from an arrival profile.
    pub fn generate(&self, days: &ArrivalProfile) -> SimulationSetup {
        let agents_per_site = self.agents / SITE_COUNT;
        let schedule = StaffingSchedule::new(days, agents_per_site, self.days);
        let random = Random::from_seed(self.seed);
        let mut workload = Workload::default();
        let mut eligibility = Eligibility { slots: CONCURRENT_CHATS, ..Eligibility::default() };
        for (at, site) in SITES.iter().enumerate() {
            for (kind, spoken) in SITES.iter().enumerate() {
                eligibility.kinds.push(kind);
                workload.contacts.push(ContactProfile {
                    cell: at,
                    account: name(site.name),
                    site: name(site.name),
                    queue: Some(name(spoken.language)),
                    language: Some(name(spoken.language)),
                    topics: Vec::new(),
                    attributes: Vec::new(),
                    hook_decision: None,
                    matching_rules: Vec::new(),
                });
            }
            for nth in 0..agents_per_site {
                workload.agents.push(SimulatedAgent {
                    name: name(&format!("{}-{nth:03}", site.name)),
                    cell: at,
                    site: name(site.name),
                });
                eligibility.agents.push(agent_languages(at, nth));
            }
            let arrivals = ArrivalGenerator {
                days,
                scale: schedule.scale(),
                site: at,
                end_ms: self.days as u64 * DAY_MS,
            };
            workload.customers.extend(arrivals.customers(&random.fork()));
        }
        workload.duty_changes = schedule.duty_changes();
        workload.customers.sort_by_key(|customer| customer.at_ms);
        let mut routing_config = build_routing_config(&workload, &eligibility);
        let queues = routing_config.queues.values_mut();
        queues.for_each(|queue| queue.local_wait_ms = self.local_wait_ms);
        let routing_config = Arc::new(routing_config);
        SimulationSetup { workload, eligibility, routing_config }
    }
}

/// Returns an agent's languages: the site's language and one other.
fn agent_languages(site: usize, nth: usize) -> Vec<usize> {
    let other = (site + 1 + nth % (SITE_COUNT - 1)) % SITE_COUNT;
    vec![site, other]
}

/// Converts a simulation time to a site's day in the arrival profile and the milliseconds since its
/// local midnight.
fn local_time(site: usize, at_ms: u64) -> (usize, u64) {
    // Add a week so that negative UTC offsets do not precede the first day.
    let ahead_ms =
        (DAYS_PER_WEEK as u64 * DAY_MS).saturating_add_signed(OFFSETS_MIN[site] * 60_000);
    let local_ms = at_ms + ahead_ms;
    let day = (local_ms / DAY_MS) as usize + DAYS_PER_WEEK * WEEKS_APART * site;
    (day, local_ms % DAY_MS)
}

/// Generates the customer arrivals of one site.
struct ArrivalGenerator<'d> {
    days: &'d ArrivalProfile,
    scale: f64,
    site: usize,
    end_ms: u64,
}

impl ArrivalGenerator<'_> {
    fn customers(&self, random: &Random) -> Vec<SimulatedCustomer> {
        let interval_ms = DAY_MS / self.days.intervals_per_day() as u64;
        let mut customers = Vec::new();
        let mut start_ms = 0;
        while start_ms < self.end_ms {
            let (day, since_ms) = local_time(self.site, start_ms);
            // The first interval is shortened if it began before the start of the run.
            let duration_ms = interval_ms - since_ms % interval_ms;
            let count = self.days.count(day, (since_ms / interval_ms) as usize) * self.scale;
            let gap_ms = || exponential_ms(random, interval_ms as f64 / count);
            let mut at_ms = gap_ms();
            while at_ms < duration_ms as f64 {
                customers.push(self.customer(random, start_ms + at_ms as u64));
                at_ms += gap_ms();
            }
            start_ms += duration_ms;
        }
        customers
    }

    fn customer(&self, random: &Random, at_ms: u64) -> SimulatedCustomer {
        let mut languages = [(1.0 - LOCAL_LANGUAGE_SHARE) / (SITE_COUNT - 1) as f64; SITE_COUNT];
        languages[self.site] = LOCAL_LANGUAGE_SHARE;
        SimulatedCustomer {
            at_ms,
            contact: self.site * SITE_COUNT + weighted_index(random, &languages),
            patience_ms: exponential_ms(random, PATIENCE_MS) as u64,
            accept_ms: uniform_ms(random, ACCEPT_MS),
            handle_ms: log_normal_ms(random, HANDLE_MS, SPREAD) as u64,
            wrap_up_ms: log_normal_ms(random, WRAP_UP_MS, SPREAD) as u64,
        }
    }
}
