//! Generates the routing configuration of the soak benchmark.
//!
//! There is one queue. Each site has a third of the agents, a plain channel account and one with a
//! bot. Limits and idle timers are lifted, so that they do not depend on the message rate.

use testkit::cluster::SITES;

/// The prefix of the channel accounts that have a bot.
const BOT_ACCOUNT_PREFIX: &str = "bot-";

const COMMON: &str = r#"[policy]
customer_commands_max = 0
[channel.web]
cost = 1
[queue.support]
waiting_max = 1000000
[queue.support.timers]
max_missed_offers = 1000
first_reply_warn = "1h"
first_reply_reclaim = "2h"
customer_idle_warning = "1h"
customer_idle_hold = "2h"
"#;

/// Returns the site of the customer slot or the agent with this index.
fn site(index: usize) -> &'static str {
    SITES[index % SITES.len()].0
}

/// Returns the name of a channel account at the site of `index`.
pub fn account(index: usize, has_bot: bool) -> String {
    let prefix = if has_bot { BOT_ACCOUNT_PREFIX } else { "web-" };
    format!("{prefix}{}", site(index))
}

/// Returns the ID of the agent with this index.
pub fn agent_id(index: usize) -> String {
    format!("a{index}")
}

/// Returns an agent's capacity in conversations: enough for each site to serve its own customers,
/// and two more for wrap-up.
pub fn capacity(customers: usize, agents: usize) -> usize {
    let site_customers = customers.div_ceil(SITES.len());
    site_customers.div_ceil(agents / SITES.len()) + 2
}

/// Returns the text of the configuration.
pub fn generate(customers: usize, agents: usize) -> String {
    let mut text = COMMON.to_owned();
    for (index, (site, _)) in SITES.into_iter().enumerate() {
        text += &format!("[site.{site}]\nname = \"{site}\"\ntime_zone = \"Europe/Berlin\"\n");
        for name in [account(index, false), account(index, true)] {
            text += &format!(
                "[channel_account.{name}]\nchannel = \"web\"\nsite = \"{site}\"\nqueue = \"support\"\n"
            );
        }
    }
    let capacity = capacity(customers, agents);
    for index in 0..agents {
        let (id, site) = (agent_id(index), site(index));
        text += &format!("[agent.{id}]\nname=\"A\"\nsite=\"{site}\"\ncapacity={capacity}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use ports::requests::limits::ROUTING_CONFIG_BYTES_MAX;

    use super::*;

    #[test]
    fn default_configuration_is_valid() {
        let config = codec::routing_toml::parse(&generate(50_000, 5_000)).unwrap();
        assert_eq!(config.agents.len(), 5_000);
    }

    #[test]
    fn largest_configuration_fits_the_size_limit() {
        assert!(generate(45_000, 15_000).len() < ROUTING_CONFIG_BYTES_MAX);
    }
}
