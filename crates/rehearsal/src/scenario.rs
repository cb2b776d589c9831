//! Generates a synthetic workload for a company with four sites.
//!
//! A given seed always produces the same customers, however they are routed. Each site is staffed
//! by standard WFM practice for each weekday's forecast, and actual volume differs from day to day.
//! `simulator` and `reference` run the workload.

mod plan;
mod rota;

use std::str::FromStr;
use std::sync::Arc;

use domain::plan::FloorPlan;
use runtime::Random;

use crate::draw::{between_ms, exponential_ms, log_normal_ms, weighted};
use crate::people::{Agent, Contact, Customer, People};
use crate::profile::{DAY_MS, Days, WEEK};
use crate::reference::Serves;
pub(crate) use plan::plan;
use rota::Rota;

/// A site with its language and UTC offset.
pub(crate) struct Site {
    pub(crate) name: &'static str,
    time_zone: &'static str,
    offset_min: i64,
    pub(crate) language: &'static str,
}

/// The four sites. Their peak hours differ because of their time zones.
pub(crate) const SITES: [Site; 4] = [
    Site {
        name: "iad",
        time_zone: "America/New_York",
        offset_min: -300,
        language: "en",
    },
    Site {
        name: "fra",
        time_zone: "Europe/Berlin",
        offset_min: 60,
        language: "de",
    },
    Site {
        name: "blr",
        time_zone: "Asia/Kolkata",
        offset_min: 330,
        language: "hi",
    },
    Site {
        name: "sha",
        time_zone: "Asia/Shanghai",
        offset_min: 480,
        language: "zh",
    },
];
/// The number of sites, which is also the number of languages.
pub const SITE_COUNT: usize = SITES.len();
/// The fraction of a site's customers who use its local language. The rest are split evenly among
/// the other languages.
const OWN_LANGUAGE: f64 = 0.8;
/// The mean duration of a conversation, in milliseconds. `WRAP_UP_MS` is the mean duration of its
/// wrap-up.
const HANDLE_MS: f64 = 540_000.0;
const WRAP_UP_MS: f64 = 60_000.0;
/// The coefficient of variation (standard deviation divided by mean) of both durations.
const SPREAD: f64 = 0.8;
/// The mean time that customers wait before abandoning, in milliseconds.
const PATIENCE_MS: f64 = 300_000.0;
/// The range of times that an agent takes to accept an offer, in milliseconds.
const ACCEPT_MS: (u64, u64) = (1_000, 5_000);
/// Concurrent chats per agent. This matches the routing configuration's default.
const SLOTS: usize = 4;
/// The offset between sites in the arrival profile, in weeks, so that each site sees different
/// volumes on the same day.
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
    pub elsewhere_ms: u64,
}

/// A generated workload with its matching eligibility rules and routing configuration.
pub struct Cast {
    /// The customers and agents.
    pub people: People,
    /// Which agents can serve which customers, for the reference model.
    pub serves: Serves,
    /// The same eligibility rules as a routing configuration.
    pub plan: Arc<FloorPlan>,
}

impl Scenario {
    /// Generates the customers, agents and schedules from an arrival profile.
    pub fn cast(&self, days: &Days) -> Cast {
        let of_site = self.agents / SITE_COUNT;
        let rota = Rota::new(days, of_site, self.days);
        let random = Random::from_seed(self.seed);
        let mut people = People::default();
        let mut serves = Serves {
            slots: SLOTS,
            ..Serves::default()
        };
        for (at, site) in SITES.iter().enumerate() {
            for (kind, spoken) in SITES.iter().enumerate() {
                serves.kinds.push(kind);
                people.contacts.push(Contact {
                    cell: at,
                    account: name(site.name),
                    site: name(site.name),
                    queue: Some(name(spoken.language)),
                    language: Some(name(spoken.language)),
                    topics: Vec::new(),
                    attributes: Vec::new(),
                    decided: None,
                    fitting: Vec::new(),
                });
            }
            for nth in 0..of_site {
                people.agents.push(Agent {
                    name: name(&format!("{}-{nth:03}", site.name)),
                    cell: at,
                    site: name(site.name),
                });
                serves.agents.push(speaks(at, nth));
            }
            let coming = Coming {
                days,
                scale: rota.scale(),
                site: at,
                end_ms: self.days as u64 * DAY_MS,
            };
            people.customers.extend(coming.customers(&random.fork()));
        }
        people.duties = rota.duties();
        people.customers.sort_by_key(|customer| customer.at_ms);
        let mut plan = plan(&people, &serves);
        let queues = plan.queues.values_mut();
        queues.for_each(|queue| queue.elsewhere_ms = self.elsewhere_ms);
        let plan = Arc::new(plan);
        Cast {
            people,
            serves,
            plan,
        }
    }
}

impl Cast {
    /// Returns a copy in which one site's agents never log in. Its customers keep arriving.
    #[must_use]
    pub fn without(&self, site: usize) -> Cast {
        let mut people = self.people.clone();
        let agents = &self.people.agents;
        people.duties.retain(|duty| agents[duty.agent].cell != site);
        Cast {
            people,
            serves: self.serves.clone(),
            plan: self.plan.clone(),
        }
    }
}

/// Returns an agent's languages: the site's language and one other.
fn speaks(site: usize, nth: usize) -> Vec<usize> {
    let other = (site + 1 + nth % (SITE_COUNT - 1)) % SITE_COUNT;
    vec![site, other]
}

/// Converts a simulation time to a site's day in the arrival profile and the milliseconds since its
/// local midnight.
fn local(site: usize, at_ms: u64) -> (usize, u64) {
    // Add a week so that negative UTC offsets do not precede the first day.
    let ahead_ms = (WEEK as u64 * DAY_MS).saturating_add_signed(SITES[site].offset_min * 60_000);
    let local_ms = at_ms + ahead_ms;
    let day = (local_ms / DAY_MS) as usize + WEEK * WEEKS_APART * site;
    (day, local_ms % DAY_MS)
}

/// Generates the customer arrivals of one site.
struct Coming<'d> {
    days: &'d Days,
    scale: f64,
    site: usize,
    end_ms: u64,
}

impl Coming<'_> {
    fn customers(&self, random: &Random) -> Vec<Customer> {
        let part_ms = DAY_MS / self.days.parts() as u64;
        let mut customers = Vec::new();
        let mut begins_ms = 0;
        while begins_ms < self.end_ms {
            let (day, since_ms) = local(self.site, begins_ms);
            // The first interval is shortened if it began before the start of the run.
            let lasts_ms = part_ms - since_ms % part_ms;
            let count = self.days.count(day, (since_ms / part_ms) as usize) * self.scale;
            let gap_ms = || exponential_ms(random, part_ms as f64 / count);
            let mut at_ms = gap_ms();
            while at_ms < lasts_ms as f64 {
                customers.push(self.customer(random, begins_ms + at_ms as u64));
                at_ms += gap_ms();
            }
            begins_ms += lasts_ms;
        }
        customers
    }

    fn customer(&self, random: &Random, at_ms: u64) -> Customer {
        let mut languages = [(1.0 - OWN_LANGUAGE) / (SITE_COUNT - 1) as f64; SITE_COUNT];
        languages[self.site] = OWN_LANGUAGE;
        Customer {
            at_ms,
            contact: self.site * SITE_COUNT + weighted(random, &languages),
            patience_ms: exponential_ms(random, PATIENCE_MS) as u64,
            accept_ms: between_ms(random, ACCEPT_MS),
            handle_ms: log_normal_ms(random, HANDLE_MS, SPREAD) as u64,
            wrap_up_ms: log_normal_ms(random, WRAP_UP_MS, SPREAD) as u64,
        }
    }
}

pub(crate) fn name<T: FromStr>(text: &str) -> T
where
    T::Err: std::fmt::Debug,
{
    text.parse().expect("scenario names are valid")
}
