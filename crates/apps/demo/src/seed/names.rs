//! The names of the demo's queues, skills, channel accounts and opening hours.

use client::Client;
use futures::future::try_join_all;
use web_console::v1::{NameKind, SetNameRequest};

/// The kind, the ID and the name of each entry.
const NAMES: &[(NameKind, &str, &str)] = &[
    (NameKind::Queue, "concierge", "Concierge"),
    (NameKind::Queue, "customer-care", "Customer care"),
    (NameKind::Queue, "billing", "Billing"),
    (NameKind::Queue, "baggage", "Baggage services"),
    (NameKind::Queue, "travel-en", "Travel (English)"),
    (NameKind::Queue, "travel-zh", "Travel (Chinese)"),
    (NameKind::Queue, "city-zh", "City guide (Chinese)"),
    (NameKind::Queue, "leisure-en", "Leisure (English)"),
    (NameKind::Queue, "account-en", "Accounts (English)"),
    (NameKind::Queue, "account-de", "Support (German)"),
    (NameKind::Skill, "travel", "Travel"),
    (NameKind::Skill, "city", "City guide"),
    (NameKind::Skill, "leisure", "Leisure"),
    (NameKind::Skill, "account", "Customer accounts"),
    (NameKind::Account, "demo", "Website chat"),
    (NameKind::Account, "demo-bot", "Website chat with bot"),
    (NameKind::Account, "demo-wechat", "WeChat"),
    (NameKind::Account, "demo-mail", "Support mailbox"),
    (NameKind::Account, "demo-cn", "Concierge chat China"),
    (NameKind::Account, "demo-us", "Concierge chat US"),
    (NameKind::Account, "demo-wechat-cn", "WeChat China"),
    (NameKind::Account, "demo-mail-cn", "Support mailbox China"),
    (NameKind::Account, "demo-mail-us", "Support mailbox US"),
    (NameKind::Account, "web-cn", "Website China"),
    (NameKind::Account, "app-cn", "App China"),
    (NameKind::Account, "web-de", "Website Germany"),
    (NameKind::Account, "mail-de", "Mailbox Germany"),
    (NameKind::Account, "web-us", "Website US"),
    (NameKind::Account, "app-us", "App US"),
    (NameKind::Account, "mail-us", "Mailbox US"),
    (NameKind::Account, "phone-us", "Hotline US"),
    (NameKind::Hours, "back-office", "Back office"),
    (NameKind::Hours, "germany", "Germany"),
    (NameKind::Hours, "hotline-us", "Hotline US"),
];

/// Stores the names.
pub async fn store(admin: &Client) -> anyhow::Result<()> {
    let calls = NAMES.iter().map(|&(kind, id, name)| {
        admin.call(SetNameRequest {
            kind: kind.into(),
            id: id.to_owned(),
            name: name.to_owned(),
            ..Default::default()
        })
    });
    try_join_all(calls).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routing::routing_config;

    #[test]
    fn every_entry_of_the_demo_has_a_name() {
        let config: toml::Table = routing_config().parse().unwrap();
        for (kind, section) in [
            (NameKind::Queue, "queue"),
            (NameKind::Skill, "skill"),
            (NameKind::Account, "channel_account"),
            (NameKind::Hours, "hours"),
        ] {
            for id in config[section].as_table().unwrap().keys() {
                let is_named = NAMES.iter().any(|entry| entry.0 == kind && entry.1 == id.as_str());
                assert!(is_named, "{section} {id}");
            }
        }
    }
}
