//! The traffic of the balance benchmark.
//!
//! No case staffs a site for its own demand. Routing uses the default settings, except that no timer
//! ends a conversation. Arrivals are Poisson, and their rate follows from the number of agents.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use platform::Random;
use types::routing_config::{Priority, RoutingConfig};
use types::time_units::{DAY_MS, HOUR_MS, MINUTE_MS};

use super::Size;
use crate::analysis::{replay_config, routing_config};
use crate::distributions::{exponential_ms, log_normal_ms, uniform_ms, weighted_index};
use crate::scenario::name;
use crate::workload::{
    ContactProfile, ConversationScript, DutyChange, DutyStatus, SimulatedAgent, SimulatedCustomer,
    TicketRoute, Workload,
};

const SITES: [&str; 5] = ["fra", "iad", "sha", "blr", "gru"];
/// The mean time that an agent spends on a conversation, and its coefficient of variation.
const HANDLE_MS: f64 = 300_000.0;
const HANDLE_SPREAD: f64 = 0.8;
/// The mean time for which a customer waits in a chat.
const PATIENCE_MS: f64 = 300_000.0;
const ACCEPT_MS: RangeInclusive<u64> = 1_000..=5_000;
const BOT_MS: RangeInclusive<u64> = 10_000..=60_000;
/// The first customer arrives after this time, during which the first agents sign in.
const START_MS: u64 = MINUTE_MS;
/// The priorities of mail, each with its share and its reply target.
const MAIL_PRIORITIES: [(Priority, f64, u64); 4] = [
    (Priority::Urgent, 0.05, HOUR_MS),
    (Priority::High, 0.15, 2 * HOUR_MS),
    (Priority::Normal, 0.6, 8 * HOUR_MS),
    (Priority::Low, 0.2, DAY_MS),
];

/// A situation in which sites have to share work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    /// All customers use one site's website, and the load is light.
    OneWebsite,
    /// The site with the fewest agents has the most customers.
    UnequalSites,
    /// One region's demand more than triples for a while.
    Surge,
    /// There is a quarter more work than the agents can do.
    Overload,
    /// One agent in nine speaks a language in which some customers of every region write.
    RareLanguage,
    /// Mail of four priorities arrives faster than it is answered, beside chats.
    MailBacklog,
    /// Every customer of one website talks to a bot first.
    Bots,
    /// The sites work one after another, while customers write from everywhere.
    FollowTheSun,
    /// Five sites with unequal demand are almost fully loaded.
    FiveSites,
}

/// What customers ask for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Work {
    Chat,
    RareChat,
    BotChat,
    Mail,
}

/// One stream of customers.
struct Demand {
    work: Work,
    /// The offered load, as a share of all agents' slots for the channel.
    load: f64,
    /// The relative demand of each site.
    shares: &'static [f64],
    /// The part of the run in which they arrive, from 0 to 1.
    period: Range<f64>,
}

impl Case {
    /// Every case, in the order of the report.
    pub const ALL: [Self; 9] = [
        Self::OneWebsite,
        Self::UnequalSites,
        Self::Surge,
        Self::Overload,
        Self::RareLanguage,
        Self::MailBacklog,
        Self::Bots,
        Self::FollowTheSun,
        Self::FiveSites,
    ];

    /// Returns the name in the report.
    pub fn name(self) -> &'static str {
        match self {
            Self::OneWebsite => "one-website",
            Self::UnequalSites => "unequal-sites",
            Self::Surge => "surge",
            Self::Overload => "overload",
            Self::RareLanguage => "rare-language",
            Self::MailBacklog => "mail-backlog",
            Self::Bots => "bots",
            Self::FollowTheSun => "follow-the-sun",
            Self::FiveSites => "five-sites",
        }
    }

    pub(super) fn sites(self) -> usize {
        if self == Self::FiveSites { 5 } else { 3 }
    }

    fn demands(self) -> Vec<Demand> {
        const EVEN: &[f64] = &[1.0, 1.0, 1.0];
        const FIRST: &[f64] = &[1.0];
        const UNEVEN: &[f64] = &[6.0, 3.0, 1.0];
        let steady = |work, load, shares| Demand { work, load, shares, period: 0.0..1.0 };
        match self {
            Self::OneWebsite => vec![steady(Work::Chat, 0.25, FIRST)],
            Self::UnequalSites => vec![steady(Work::Chat, 0.8, &[1.0, 3.0, 5.0])],
            Self::Surge => vec![
                steady(Work::Chat, 0.6, EVEN),
                Demand { period: 0.3..0.7, ..steady(Work::Chat, 0.5, FIRST) },
            ],
            Self::Overload => vec![steady(Work::Chat, 1.25, UNEVEN)],
            Self::RareLanguage => {
                vec![steady(Work::Chat, 0.6, UNEVEN), steady(Work::RareChat, 0.04, EVEN)]
            }
            Self::MailBacklog => vec![
                steady(Work::Chat, 0.2, EVEN),
                Demand { period: 0.0..0.5, ..steady(Work::Mail, 1.6, UNEVEN) },
            ],
            Self::Bots => vec![steady(Work::BotChat, 0.7, FIRST)],
            Self::FollowTheSun => vec![steady(Work::Chat, 0.3, EVEN)],
            Self::FiveSites => vec![steady(Work::Chat, 0.95, &[5.0, 4.0, 3.0, 2.0, 1.0])],
        }
    }

    /// Returns the index of the site at which an agent works.
    fn site_of(self, agent: usize) -> usize {
        match self {
            Self::UnequalSites => [0, 0, 0, 0, 0, 1, 1, 1, 2][agent % 9],
            _ => agent % self.sites(),
        }
    }

    /// Generates the customers, the agents and the routing configuration.
    pub(super) fn generate(self, size: Size, seed: u64) -> (Workload, Arc<RoutingConfig>) {
        let random = Random::from_seed(seed);
        let mut workload = Workload::default();
        for agent in 0..size.agents {
            let cell = self.site_of(agent);
            let agent_name = name(&format!("agent-{agent:03}"));
            workload.agents.push(SimulatedAgent {
                name: agent_name,
                cell,
                site: name(SITES[cell]),
            });
            workload.duty_changes.extend(self.shift(agent, size, &random));
        }
        workload.duty_changes.sort_by_key(|change| change.at_ms);
        let mut arrivals = Vec::new();
        for demand in self.demands() {
            arrivals.extend(demand.arrivals(size, workload.contacts.len(), &random));
            workload.contacts.extend((0..demand.shares.len()).map(|site| demand.contact(site)));
        }
        arrivals.sort_by_key(|(customer, _)| customer.at_ms);
        (workload.customers, workload.scripts) = arrivals.into_iter().unzip();
        let config = Arc::new(self.routing_config(&workload));
        (workload, config)
    }

    /// Returns when an agent starts and stops working. Colleagues never do so at the same moment.
    fn shift(self, agent: usize, size: Size, random: &Random) -> Vec<DutyChange> {
        let change = |from_ms: u64, status| DutyChange {
            at_ms: from_ms + random.below(START_MS),
            agent,
            status,
        };
        if self != Self::FollowTheSun {
            return vec![change(0, DutyStatus::Ready)];
        }
        let site = self.site_of(agent) as u64;
        let shift_ms = size.duration_ms / 3;
        let mut changes = vec![change(site * shift_ms, DutyStatus::Ready)];
        if site < 2 {
            changes.push(change((site + 1) * shift_ms, DutyStatus::LogOut));
        }
        changes
    }

    fn routing_config(self, workload: &Workload) -> RoutingConfig {
        let mut text = String::from(CONFIG);
        for site in &SITES[..self.sites()] {
            text += &format!("[site.{site}]\nname = \"{site}\"\ntime_zone = \"UTC\"\n");
        }
        for (index, agent) in workload.agents.iter().enumerate() {
            let languages = if index % 9 == 0 { "{ en = 5, is = 5 }" } else { "{ en = 5 }" };
            let SimulatedAgent { name, site, .. } = agent;
            text += &format!("[agent.{name}]\nname = \"{name}\"\nsite = \"{site}\"\n");
            text += &format!("languages = {languages}\n");
        }
        let accounts = workload.contacts.iter().map(|contact| (&contact.account, &contact.site));
        for (account, site) in BTreeSet::from_iter(accounts) {
            let (channel, _) = account.as_str().split_once('-').unwrap_or_default();
            text += &format!("[channel_account.{account}]\nchannel = \"{channel}\"\n");
            text += &format!("site = \"{site}\"\nqueue = \"support\"\n");
        }
        let mut config = replay_config(&routing_config(&text).expect("the configuration is valid"));
        config.queues.values_mut().for_each(|queue| queue.waiting_max = u32::MAX);
        config
    }
}

/// The part of the routing configuration that all cases share.
const CONFIG: &str = r#"
[language]
en = "English"
is = "Icelandic"
[channel.web]
[channel.email]
[queue.support]
languages = { en = 1 }
[queue.icelandic]
languages = { is = 1 }
"#;

impl Demand {
    fn contact(&self, site: usize) -> ContactProfile {
        let channel = if self.work == Work::Mail { "email" } else { "web" };
        ContactProfile {
            cell: site,
            account: name(&format!("{channel}-{}", SITES[site])),
            site: name(SITES[site]),
            queue: Some(name(if self.work == Work::RareChat { "icelandic" } else { "support" })),
            language: None,
            topics: Vec::new(),
            attributes: Vec::new(),
            hook_decision: None,
            matching_rules: Vec::new(),
        }
    }

    /// Generates the customers. `first_contact` is the index of the first site's contact profile.
    fn arrivals(
        &self,
        size: Size,
        first_contact: usize,
        random: &Random,
    ) -> Vec<(SimulatedCustomer, ConversationScript)> {
        // By default, an agent takes three mails or four chats at once.
        let slots = size.agents * if self.work == Work::Mail { 3 } else { 4 };
        let gap_ms = HANDLE_MS / (self.load * slots as f64);
        let time_ms = |share: f64| START_MS as f64 + share * size.duration_ms as f64;
        let mut arrivals = Vec::new();
        let mut at_ms = time_ms(self.period.start) + exponential_ms(random, gap_ms);
        while at_ms < time_ms(self.period.end) {
            let contact = first_contact + weighted_index(random, self.shares);
            arrivals.push(self.customer(at_ms as u64, contact, random));
            at_ms += exponential_ms(random, gap_ms);
        }
        arrivals
    }

    fn customer(
        &self,
        at_ms: u64,
        contact: usize,
        random: &Random,
    ) -> (SimulatedCustomer, ConversationScript) {
        let mut customer = SimulatedCustomer {
            at_ms,
            contact,
            patience_ms: exponential_ms(random, PATIENCE_MS) as u64,
            accept_ms: uniform_ms(random, ACCEPT_MS),
            handle_ms: log_normal_ms(random, HANDLE_MS, HANDLE_SPREAD) as u64,
            wrap_up_ms: 0,
        };
        let mut script = ConversationScript::default();
        match self.work {
            Work::Chat | Work::RareChat => {}
            Work::BotChat => script.bot_ms = uniform_ms(random, BOT_MS),
            Work::Mail => {
                let shares = MAIL_PRIORITIES.map(|(_, share, _)| share);
                let (priority, _, target_ms) = MAIL_PRIORITIES[weighted_index(random, &shares)];
                customer.patience_ms = 7 * DAY_MS;
                script.ticket = Some(TicketRoute {
                    priority: Some(priority),
                    due_wall_ms: Some(at_ms + target_ms),
                    assignee: None,
                });
            }
        }
        (customer, script)
    }
}
