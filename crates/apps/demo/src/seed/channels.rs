//! The demo's simulated channels, customer profiles, playbooks and past incident.

use anyhow::Context as _;
use channels::v1::{ChannelSettings, SetChannelRequest, SetStaffMailboxRequest};
use client::Client;
use contact::incidents::v1::{IncidentDetails, IncidentKind, IncidentScope, Playbook, Severity};
use customers::v1::{CreateCustomerRequest, CustomerDetails, Identity};
use futures::future::{join4, try_join_all};
use platform::WallClock as _;
use platform::real::SystemClock;

use crate::model::{CHINA, GERMANY, Place, UNITED_STATES};
use crate::{
    CHINA_MESSENGER_ACCOUNT, MAIL_ACCOUNT, MESSENGER_ACCOUNT, US_MAIL_ACCOUNT, VISITOR_ACCOUNT,
};

/// A number from the range that is reserved for fiction.
pub(crate) const HOTLINE: &str = "+1 202 555 0142";
/// How long the past incident lasted.
const INCIDENT_MS: u64 = 47 * 60_000;
const REPLY_WINDOW_MS: u64 = 48 * 3_600_000;

struct Profile {
    name: &'static str,
    place: Place,
    level: &'static str,
    tags: &'static [&'static str],
    /// The account and the address of each verified identity.
    identities: &'static [(&'static str, &'static str)],
}

const PROFILES: [Profile; 4] = [
    // The customer of the demo page, whose accounts are in Frankfurt and whose story is in English.
    Profile {
        name: "Li Wei",
        place: Place { language: "en", ..GERMANY },
        level: "gold",
        tags: &["frequent-flyer"],
        identities: &[(MESSENGER_ACCOUNT, "li-wei"), (MAIL_ACCOUNT, "li.wei@example.com")],
    },
    Profile {
        name: "Katrin Brandt",
        place: GERMANY,
        level: "silver",
        tags: &["business"],
        identities: &[(MAIL_ACCOUNT, "katrin.brandt@example.com")],
    },
    Profile {
        name: "Dana Okafor",
        place: UNITED_STATES,
        level: "platinum",
        tags: &["business", "vip"],
        identities: &[(US_MAIL_ACCOUNT, "dana.okafor@example.com")],
    },
    Profile {
        name: "陈晓梅",
        place: CHINA,
        level: "",
        tags: &[],
        identities: &[(CHINA_MESSENGER_ACCOUNT, "chen-xiaomei")],
    },
];

/// Stores the sample data, and returns what failed.
pub async fn store(admin: &Client) -> Vec<anyhow::Error> {
    let (accounts, profiles, playbooks, incident) = join4(
        connect_accounts(admin),
        try_join_all(PROFILES.iter().map(|profile| admin.call(profile.request()))),
        store_playbooks(admin),
        record_incident(admin),
    )
    .await;
    let results = [
        accounts.context("cannot connect the simulated channels"),
        (profiles.map(drop)).context("cannot store the sample customers"),
        playbooks.context("cannot store the sample playbooks"),
        incident.context("cannot store the sample incident"),
    ];
    results.into_iter().filter_map(Result::err).collect()
}

async fn connect_accounts(admin: &Client) -> anyhow::Result<()> {
    let connect = |account: &str, kind: &str, settings: ChannelSettings| {
        admin.call(SetChannelRequest {
            account: account.to_owned(),
            settings: Some(ChannelSettings {
                adapter: channel_simulator::ADAPTER.to_owned(),
                options: [("kind".to_owned(), kind.to_owned())].into(),
                ..settings
            }),
            ..Default::default()
        })
    };
    let messenger = ChannelSettings {
        display_name: "WeChat".to_owned(),
        fallback_accounts: vec![MAIL_ACCOUNT.to_owned(), VISITOR_ACCOUNT.to_owned()],
        hotline: HOTLINE.to_owned(),
        reply_window_ms: REPLY_WINDOW_MS,
        reply_quota: 5,
        ..Default::default()
    };
    let mailbox = ChannelSettings {
        display_name: "Email".to_owned(),
        public_address: "help@example.com".to_owned(),
        ..Default::default()
    };
    let china = ChannelSettings { fallback_accounts: Vec::new(), ..messenger.clone() };
    try_join_all([
        connect(MESSENGER_ACCOUNT, "messenger", messenger),
        connect(CHINA_MESSENGER_ACCOUNT, "messenger", china),
        connect(MAIL_ACCOUNT, "mailbox", mailbox.clone()),
        connect(CHINA.mailbox, "mailbox", mailbox.clone()),
        connect(US_MAIL_ACCOUNT, "mailbox", mailbox),
    ])
    .await?;
    let account = MAIL_ACCOUNT.to_owned();
    admin.call(SetStaffMailboxRequest { account, ..Default::default() }).await?;
    choose_mailboxes(admin).await?;
    offer_callbacks(admin).await
}

/// Lets each place's mailbox send the answers to its chats.
async fn choose_mailboxes(admin: &Client) -> anyhow::Result<()> {
    for place in crate::model::PLACES {
        let account = place.concierge_account.to_owned();
        let read = contact::widget::v1::GetWidgetSettingsRequest { account: account.clone() };
        let found = admin.call(read).await?;
        let settings = contact::widget::v1::WidgetSettings {
            enabled: true,
            mailbox: place.mailbox.to_owned(),
            ..found.settings.unwrap_or_default()
        };
        let request = contact::widget::v1::SetWidgetSettingsRequest {
            account,
            settings: Some(settings),
            revision: found.revision,
            ..Default::default()
        };
        admin.call(request).await?;
    }
    Ok(())
}

/// Lets visitors ask for a call.
async fn offer_callbacks(admin: &Client) -> anyhow::Result<()> {
    let offer = contact::callbacks::v1::SetCallbackSettingsRequest {
        account: VISITOR_ACCOUNT.to_owned(),
        settings: Some(contact::callbacks::v1::CallbackSettings { phone: true }),
        ..Default::default()
    };
    admin.call(offer).await?;
    Ok(())
}

/// Stores the profile of a chat customer with a verified email address, at which replies reach them
/// after they have left.
pub(crate) async fn store_chat_customer(
    admin: &Client,
    place: &Place,
    customer: &str,
    name: &str,
) -> anyhow::Result<()> {
    let identity = |account: &str, address: String| Identity {
        account: account.to_owned(),
        address,
        verified: true,
    };
    let request = CreateCustomerRequest {
        details: Some(place.details_of(name)),
        identities: vec![
            identity(place.concierge_account, customer.to_owned()),
            identity(place.mailbox, format!("{}@example.net", customer.replace('-', "."))),
        ],
        ..Default::default()
    };
    admin.call(request).await?;
    Ok(())
}

impl Place {
    fn details_of(&self, name: &str) -> CustomerDetails {
        CustomerDetails {
            name: name.to_owned(),
            language: self.language.to_owned(),
            region: self.country.to_owned(),
            time_zone: self.time_zone.to_owned(),
            ..Default::default()
        }
    }
}

impl Profile {
    fn request(&self) -> CreateCustomerRequest {
        let identity = |&(account, address): &(&str, &str)| Identity {
            account: account.to_owned(),
            address: address.to_owned(),
            verified: true,
        };
        CreateCustomerRequest {
            details: Some(CustomerDetails {
                level: self.level.to_owned(),
                tags: self.tags.iter().copied().map(str::to_owned).collect(),
                ..self.place.details_of(self.name)
            }),
            identities: self.identities.iter().map(identity).collect(),
            ..Default::default()
        }
    }
}

async fn store_playbooks(admin: &Client) -> anyhow::Result<()> {
    let outage = Playbook {
        name: "booking-outage".to_owned(),
        description: "Offers callbacks, and asks customers to come back later.".to_owned(),
        offer_callbacks: true,
        ask_to_return_later: true,
        ..Default::default()
    };
    let peak = Playbook {
        name: "sales-peak".to_owned(),
        description: "Pauses the leisure queue to free its agents, and offers callbacks."
            .to_owned(),
        pause_queues: vec!["leisure-en".to_owned()],
        offer_callbacks: true,
        ..Default::default()
    };
    for playbook in [outage, peak] {
        let set = contact::incidents::v1::SetPlaybookRequest {
            playbook: Some(playbook),
            ..Default::default()
        };
        admin.call(set).await?;
    }
    Ok(())
}

async fn record_incident(admin: &Client) -> anyhow::Result<()> {
    let text = "Some card payments failed during booking.";
    let open = contact::incidents::v1::OpenIncidentRequest {
        details: Some(IncidentDetails {
            title: "Card payments fail during booking".to_owned(),
            description: "The payment provider declined valid cards.".to_owned(),
            kind: IncidentKind::TechnicalFault.into(),
            severity: Severity::Minor.into(),
            starts_wall_ms: SystemClock.now_ms() - INCIDENT_MS,
            scope: Some(IncidentScope {
                accounts: vec!["web-us".to_owned(), "app-us".to_owned()],
                ..Default::default()
            }),
            notice: Some(contact::incidents::v1::Notice {
                texts: [("en".to_owned(), text.to_owned())].into(),
                ..Default::default()
            }),
            ..Default::default()
        }),
        ..Default::default()
    };
    let resolve = contact::incidents::v1::ResolveIncidentRequest {
        incident_id: admin.call(open).await?.incident_id,
        resolution: "The payment provider reverted a faulty release.".to_owned(),
        ..Default::default()
    };
    admin.call(resolve).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_customer_writes_to_the_site_of_their_place() {
        let config: toml::Table = crate::routing_config().parse().unwrap();
        for profile in PROFILES {
            for (account, _) in profile.identities {
                let site = config["channel_account"][*account]["site"].as_str();
                assert_eq!(site, Some(profile.place.site), "{}", profile.name);
            }
        }
    }
}
