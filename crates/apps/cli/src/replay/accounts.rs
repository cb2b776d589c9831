//! Chooses the channel account (such as a chat widget) that a replayed customer contacts, based on
//! the customer's language.
//!
//! An account whose queue requires the language is preferred. Otherwise, the first account of the
//! routing configuration is used. The configuration's intake rules still decide which queue the
//! conversation enters.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail};

/// The channel accounts of a routing configuration: the chat widgets, mailboxes and phone numbers
/// that customers contact.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ChannelAccounts {
    /// Each account's name, with the languages that its default queue requires.
    accounts: Vec<(String, BTreeSet<String>)>,
}

impl ChannelAccounts {
    /// Reads the accounts from a routing configuration in TOML. Fails if there are none.
    pub fn from_routing_config(text: &str) -> anyhow::Result<Self> {
        let config: toml::Table =
            text.parse().context("the routing configuration is not valid TOML")?;
        let mut accounts = Vec::new();
        for (name, account) in table(&config, "channel_account") {
            let queue = account.get("queue").and_then(toml::Value::as_str);
            accounts.push((name.clone(), languages(&config, queue.unwrap_or_default())));
        }
        if accounts.is_empty() {
            bail!("the routing configuration has no channel accounts; add one to replay dialogues");
        }
        Ok(Self { accounts })
    }

    /// Returns the account for customers that speak `language`.
    pub fn for_language(&self, language: &str) -> &str {
        let fits = self.accounts.iter().find(|(_, known)| known.contains(language));
        let chosen = fits.or_else(|| self.accounts.first());
        chosen.map_or("", |(name, _)| name)
    }
}

/// Returns the subtables of the top-level table `name`.
fn table<'a>(
    config: &'a toml::Table,
    name: &str,
) -> impl Iterator<Item = (&'a String, &'a toml::Table)> {
    let entries = config.get(name).and_then(toml::Value::as_table);
    let entries = entries.into_iter().flatten();
    entries.filter_map(|(name, value)| value.as_table().map(|value| (name, value)))
}

/// Returns the languages that `queue` requires.
fn languages(config: &toml::Table, queue: &str) -> BTreeSet<String> {
    let found = table(config, "queue").find(|(name, _)| *name == queue);
    let required = found.and_then(|(_, queue)| queue.get("languages")?.as_table());
    required.into_iter().flatten().map(|(name, _)| name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUTING_CONFIG: &str = r#"
        [channel_account.web-eu]
        queue = "orders-en"
        [channel_account.web-cn]
        queue = "orders-zh"
        [queue.orders-en]
        languages = { en = 3 }
        [queue.orders-zh]
        languages = { zh = 3 }
    "#;

    #[test]
    fn selects_account_by_queue_language() {
        let accounts = ChannelAccounts::from_routing_config(ROUTING_CONFIG).unwrap();
        assert_eq!(accounts.for_language("zh"), "web-cn");
        assert_eq!(accounts.for_language("en"), "web-eu");
        assert_eq!(accounts.for_language("fi"), "web-cn");
    }

    #[test]
    fn rejects_config_without_accounts() {
        assert!(ChannelAccounts::from_routing_config("[queue.a]").is_err());
    }
}
