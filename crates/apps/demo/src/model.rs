//! What the demo adds to the sample company: where its customers live, and its live traffic.
//!
//! The shifts, the volumes and the handle time are in [`reports::reporting::sample::company`], from which the
//! history is generated too. All rules are pure.
//!
//! Customers arrive while their queue has fewer than the company's load at that time. That fills an
//! empty center within seconds, and it bounds the load however slow the machine is.

use anyhow::anyhow;
use reports::reporting::sample::company::{Company, Flow, Member};

use super::routing::routing_config;
use super::{MAIL_ACCOUNT, US_MAIL_ACCOUNT, VISITOR_ACCOUNT};

/// The chance of an arrival per second and missing customer, in percent.
const PERCENT_PER_MISSING_CUSTOMER: u64 = 20;

/// Where customers live. They write to the accounts of its site, which is their region.
pub struct Place {
    pub site: &'static str,
    pub language: &'static str,
    /// The ISO 3166 code of the country.
    pub country: &'static str,
    pub time_zone: &'static str,
    /// The web chat account whose requests the sample users can see and answer.
    pub concierge_account: &'static str,
    /// The simulated mailbox.
    pub mailbox: &'static str,
}

pub const CHINA: Place = Place {
    site: "sha",
    language: "zh",
    country: "CN",
    time_zone: "Asia/Shanghai",
    concierge_account: "demo-cn",
    mailbox: "demo-mail-cn",
};
pub const GERMANY: Place = Place {
    site: "fra",
    language: "de",
    country: "DE",
    time_zone: "Europe/Berlin",
    concierge_account: VISITOR_ACCOUNT,
    mailbox: MAIL_ACCOUNT,
};
pub const UNITED_STATES: Place = Place {
    site: "iad",
    language: "en",
    country: "US",
    time_zone: "America/New_York",
    concierge_account: "demo-us",
    mailbox: US_MAIL_ACCOUNT,
};
pub const PLACES: [Place; 3] = [CHINA, GERMANY, UNITED_STATES];

/// Returns the company of the demo's routing configuration.
pub fn company() -> anyhow::Result<Company> {
    let config = codec::routing_toml::parse(&routing_config());
    let config = config.map_err(|_| anyhow!("the demo's routing configuration is invalid"))?;
    Company::new(&config).map_err(|refusal| anyhow!(refusal.message))
}

/// Returns false for the agents of the sample users, which are left to the people who sign in.
pub fn is_simulated(member: &Member) -> bool {
    auth::SAMPLE_USERS.iter().all(|user| user.agent != member.agent)
}

/// Returns the number of a flow's customers that the simulated agents serve at a time.
pub fn customers(company: &Company, flow: &Flow, wall_ms: u64) -> u64 {
    let loads = company.loads(flow, wall_ms).into_iter();
    let simulated = loads.filter(|(index, _)| is_simulated(&company.members[*index]));
    simulated.map(|(_, load)| load).sum::<f64>().round() as u64
}

/// Returns the chance, in percent, that a customer arrives within the next second, given that
/// `present` of the `expected` customers are waiting or being served.
pub fn arrival_percent(expected: u64, present: u64) -> u64 {
    expected.saturating_sub(present) * PERCENT_PER_MISSING_CUSTOMER
}
