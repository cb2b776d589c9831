//! The demo of `antiphon dev`: sample data, and simulated customers and agents that keep the contact
//! center busy.
//!
//! The demo uses only the public API. Unlike `replay`, it does not mark its traffic as synthetic,
//! because its purpose is to fill the statistics of a development cluster.
//!
//! `routing` extends the sample routing configuration, `seed` stores the sample data, and `model`
//! describes the one company that the history, the schedules and the live traffic are derived from.
//! `customer` and `agent` play the dialogues in `sample`, and `supervisor` follows up on their bad
//! ratings. `shop` is the company's own system, which the sample procedures call. `surge` calls agents
//! in when a newcomer starts a surge.
//!
//! `scripted` has the customers and agents that `antiphon replay`, benchmarks and fault tests use too.

#[macro_use]
extern crate cli_services;

mod agent;
mod customer;
mod model;
#[cfg(test)]
mod model_test;
mod routing;
mod sample;
pub mod scripted;
mod seed;
mod shop;
mod supervisor;
mod surge;

use std::time::Duration;

use client::{CallError, Client, Options};
use futures::StreamExt as _;
use futures::future::{join_all, join4};
use futures::stream::FuturesUnordered;
use platform::real::SystemClock;
use platform::{Random, WallClock as _};
use reports::reporting::sample::company::Company;
use server::dev::SITES;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

pub use routing::routing_config;
pub use seed::{prepare, store_workforce};
pub use shop::Shop;

/// The channel account of the widget on the demo page.
const VISITOR_ACCOUNT: &str = "demo";
/// The channel account of the simulated messenger.
const MESSENGER_ACCOUNT: &str = "demo-wechat";
/// The channel account of the simulated mailbox.
const MAIL_ACCOUNT: &str = "demo-mail";
/// The simulated messenger of the sample customers in China.
const CHINA_MESSENGER_ACCOUNT: &str = "demo-wechat-cn";
/// The simulated mailbox of the sample customers in the United States.
const US_MAIL_ACCOUNT: &str = "demo-mail-us";
/// The queue in which the sample requests wait until a person takes them.
const CARE_QUEUE: &str = "customer-care";
/// How long a simulated person retries a call. It outlasts a failover.
const CALL_BUDGET: Duration = Duration::from_secs(60);

/// Runs the simulated agents and customers until the future is dropped. `addresses` are the API
/// addresses in the order of [`SITES`].
pub async fn play(addresses: Vec<String>, random: Random) {
    let clients = (0..SITES.len()).map(|site| site_client(&addresses, site));
    let clients: Vec<Client> = match clients.collect() {
        Ok(clients) => clients,
        Err(error) => return tracing::error!(%error, "cannot start the demo"),
    };
    let company = match model::company() {
        Ok(company) => company,
        Err(error) => return tracing::error!(%error, "cannot start the demo"),
    };
    let (surge_sender, is_surging) = watch::channel(false);
    let on_call = surge::agents_on_call();
    let mut agents = Vec::new();
    for member in company.members.iter().filter(|member| model::is_simulated(member)) {
        let is_on_call = on_call.contains(&member.agent);
        let duty = agent::Duty { member, is_on_call, is_surging: is_surging.clone() };
        agents.push(agent::work(nearest(&clients, member.profile.site.as_str()), duty, &random));
    }
    let customers = admit_customers(&clients, &company, &random);
    let surges = surge::detect(&clients[0], surge_sender);
    join4(join_all(agents), customers, supervisor::work(&clients[0]), surges).await;
}

/// Returns a client that prefers one site and fails over to the others.
fn site_client(addresses: &[String], site: usize) -> Result<Client, CallError> {
    let options = Options { call_budget: CALL_BUDGET, ..Options::default() };
    let nearest_first = addresses.iter().cycle().skip(site).take(addresses.len());
    Client::connect(nearest_first, options)?.with_token(auth::DEV_TOKEN)
}

/// Returns the client that prefers a site. `clients` are in the order of [`SITES`].
fn nearest<'a>(clients: &'a [Client], site: &str) -> &'a Client {
    &clients[SITES.iter().position(|(name, _)| *name == site).unwrap_or(0)]
}

/// Starts customers as the arrival model dictates. The model bounds their number.
async fn admit_customers(clients: &[Client], company: &Company, random: &Random) {
    let mut present = vec![0_u64; company.flows.len()];
    let mut arrived = vec![0_usize; company.flows.len()];
    let mut visits = FuturesUnordered::new();
    let mut seconds = interval(Duration::from_secs(1));
    seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            Some(index) = visits.next() => {
                let index: usize = index;
                present[index] -= 1;
            }
            _ = seconds.tick() => {
                let now_ms = SystemClock.now_ms();
                for (index, count) in present.iter_mut().enumerate() {
                    let expected = model::customers(company, &company.flows[index], now_ms);
                    if random.below(100) < model::arrival_percent(expected, *count) {
                        *count += 1;
                        visits.push(visit(clients, company, index, arrived[index], random));
                        arrived[index] += 1;
                    }
                }
            }
        }
    }
}

/// Plays the customer `number` of the flow at `index`, and returns that index.
async fn visit(
    clients: &[Client],
    company: &Company,
    index: usize,
    number: usize,
    random: &Random,
) -> usize {
    let flow = &company.flows[index];
    let client = nearest(clients, flow.site.as_str());
    if let Err(error) = customer::visit(client, flow, number, random).await {
        tracing::info!(%error, "a simulated customer left early");
    }
    index
}

/// Returns a random element, or `None` if there is none.
fn choose<T: Copy>(items: &[T], random: &Random) -> Option<T> {
    let index = usize::try_from(random.below(items.len() as u64)).ok()?;
    items.get(index).copied()
}
