//! Tests that three distant cells decide as one would, in single situations with default settings.

use std::sync::Arc;

use types::routing_config::{Priority, Strategy};
use types::time_units::{DAY_MS, HOUR_MS, MINUTE_MS};

use crate::analysis::{replay_config, routing_config};
use crate::metrics::RunResult;
use crate::scenario::name;
use crate::simulator::{CellLatency, SimulationConfig, simulate_observed};
use crate::workload::{
    ContactProfile, ConversationScript, DutyChange, DutyStatus, SimulatedAgent, SimulatedCustomer,
    TicketRoute, Workload,
};

const SITES: [&str; 3] = ["fra", "iad", "sha"];
const FRA: usize = 0;
const IAD: usize = 1;
const SHA: usize = 2;
const STRATEGIES: [Strategy; 6] = [
    Strategy::LongestIdle,
    Strategy::LeastLoad,
    Strategy::RoundRobin,
    Strategy::BestSkill,
    Strategy::TierOrder,
    Strategy::Weighted,
];
/// When the first customer arrives. The agents sign in at the start.
const START_MS: u64 = MINUTE_MS;

/// A contact center with three sites, and the traffic that it gets.
#[derive(Default)]
struct Center {
    workload: Workload,
    agents: String,
    /// Further keys of the queue `support`.
    queue: String,
    strategy: Option<Strategy>,
}

impl Center {
    /// Returns a center with one agent at each site.
    fn with_three_agents() -> Self {
        let mut center = Self::default();
        for site in [FRA, IAD, SHA] {
            center.agent(site, "languages = { en = 3 }");
        }
        center
    }

    /// Adds an agent with the given keys of the routing configuration.
    fn agent(&mut self, cell: usize, keys: &str) {
        let agent = self.workload.agents.len();
        let site = SITES[cell];
        self.agents += &format!("[agent.a{agent}]\nname = \"A\"\nsite = \"{site}\"\n{keys}\n");
        let name_of_agent = name(&format!("a{agent}"));
        self.workload.agents.push(SimulatedAgent { name: name_of_agent, cell, site: name(site) });
        self.workload.duty_changes.push(DutyChange { at_ms: 0, agent, status: DutyStatus::Ready });
    }

    /// Adds a customer whose conversation lasts an hour. Customers must be added in order of arrival.
    fn customer(&mut self, after_ms: u64, cell: usize, channel: &str, queue: &str) -> usize {
        let workload = &mut self.workload;
        workload.customers.push(SimulatedCustomer {
            at_ms: START_MS + after_ms,
            contact: workload.contacts.len(),
            patience_ms: DAY_MS,
            accept_ms: 0,
            handle_ms: HOUR_MS,
            wrap_up_ms: 0,
        });
        workload.contacts.push(ContactProfile {
            cell,
            account: name(&format!("{channel}-{}", SITES[cell])),
            site: name(SITES[cell]),
            queue: Some(name(queue)),
            language: None,
            topics: Vec::new(),
            attributes: Vec::new(),
            hook_decision: None,
            matching_rules: Vec::new(),
        });
        let ticket = (channel == "email").then(TicketRoute::default);
        workload.scripts.push(ConversationScript { ticket, ..ConversationScript::default() });
        workload.customers.len() - 1
    }

    fn chat(&mut self, after_ms: u64, cell: usize) -> usize {
        self.customer(after_ms, cell, "web", "support")
    }

    /// Runs the traffic, and returns its result and the times of all log entries.
    fn run_with_entries(&self) -> (RunResult, Vec<u64>) {
        let mut text = format!("{CONFIG}{}\n{}", self.queue, self.agents);
        for site in SITES {
            text += &format!("[site.{site}]\nname = \"{site}\"\ntime_zone = \"UTC\"\n");
            for channel in ["web", "email"] {
                text += &format!("[channel_account.{channel}-{site}]\nchannel = \"{channel}\"\n");
                text += &format!("site = \"{site}\"\nqueue = \"support\"\n");
            }
        }
        let mut config = replay_config(&routing_config(&text).unwrap());
        for queue in config.queues.values_mut() {
            queue.strategy = self.strategy.unwrap_or(queue.strategy);
            queue.weights.load_ms = MINUTE_MS;
        }
        let config = SimulationConfig {
            routing_config: Arc::new(config),
            cells: SITES.len(),
            latency: Some(CellLatency { round_trip_ms: 200, commit_ms: 200 }),
            real_timing: true,
            seed: 1,
            start_wall_ms: 0,
        };
        let mut entries = Vec::new();
        let run = simulate_observed(&self.workload, &config, &mut |_, entry, _| {
            entries.push(entry.wall_ms);
        });
        (run, entries)
    }

    /// Returns the agent of each customer.
    fn agents_of_customers(&self) -> Vec<usize> {
        let outcomes = self.run_with_entries().0.outcomes;
        outcomes.iter().map(|outcome| outcome.agent.unwrap()).collect()
    }

    /// Returns when each customer was answered, counted from the first arrival.
    fn answered_ms(&self) -> Vec<u64> {
        let outcomes = self.run_with_entries().0.outcomes;
        let both = self.workload.customers.iter().zip(outcomes);
        both.map(|(customer, outcome)| customer.at_ms - START_MS + outcome.waited_ms).collect()
    }
}

const CONFIG: &str = r#"
[language]
en = "English"
is = "Icelandic"
[hours.until-one]
time_zone = "UTC"
open = ["daily 00:00-01:00"]
[channel.web]
[channel.email]
[queue.emergency]
priority = "urgent"
[queue.support]
languages = { en = 1 }
"#;

fn count_of(agents: &[usize], agent: usize) -> usize {
    agents.iter().filter(|served_by| **served_by == agent).count()
}

#[test]
fn six_conversations_on_one_website_give_each_site_two() {
    for strategy in STRATEGIES {
        for channel in ["web", "email"] {
            for gap_ms in [0, 150, 450, 5_000] {
                let mut center = Center { strategy: Some(strategy), ..Center::with_three_agents() };
                for n in 0..6 {
                    center.customer(n * gap_ms, FRA, channel, "support");
                }
                let agents = center.agents_of_customers();
                let counts = [FRA, IAD, SHA].map(|agent| count_of(&agents, agent));
                assert_eq!(counts, [2; 3], "{strategy:?} on {channel}, {gap_ms} ms apart");
            }
        }
    }
}

#[test]
fn better_remote_agent_goes_before_a_free_local_one() {
    for strategy in [Strategy::BestSkill, Strategy::TierOrder] {
        let mut center = Center { strategy: Some(strategy), ..Center::default() };
        center.agent(FRA, "languages = { en = 1 }\ntier = 2");
        center.agent(SHA, "languages = { en = 5 }");
        center.chat(0, FRA);
        assert_eq!(center.agents_of_customers(), [1], "{strategy:?}");
    }
}

#[test]
fn queue_that_prefers_the_customers_site_uses_it_until_it_is_full() {
    let mut center = Center { queue: "local_wait = \"10s\"".into(), ..Center::with_three_agents() };
    for n in 0..5 {
        center.chat(n * 5_000, FRA);
    }
    let agents = center.agents_of_customers();
    assert_eq!(agents[..4], [FRA; 4]);
    assert_ne!(agents[4], FRA);
}

#[test]
fn remote_agent_with_a_cost_gets_no_work_while_a_local_one_is_free() {
    let costs = "costs = [{ agents = \"site == 'sha'\", wait = \"20s\" }]".replace('\'', "\\\"");
    let mut center = Center { queue: costs, ..Center::with_three_agents() };
    for n in 0..6 {
        center.chat(n * 5_000, FRA);
    }
    let agents = center.agents_of_customers();
    assert_eq!([FRA, IAD, SHA].map(|agent| count_of(&agents, agent)), [3, 3, 0]);
}

#[test]
fn ordinary_chats_leave_room_for_a_rare_language() {
    let mut center = Center::default();
    center.agent(FRA, "languages = { en = 3, is = 5 }");
    center.agent(IAD, "languages = { en = 3 }");
    center.agent(SHA, "languages = { en = 3 }");
    center.queue = "[queue.icelandic]\nlanguages = { is = 1 }".into();
    for n in 0..4 {
        center.chat(n * 1_000, FRA);
    }
    let rare = center.customer(10_000, FRA, "web", "icelandic");
    assert!(center.answered_ms()[rare] < 12_000);
}

/// Fills every agent on a channel. Shanghai's agent is the first to become free, after ten minutes.
fn all_busy(channel: &str) -> Center {
    let mut center = Center::with_three_agents();
    let slots = if channel == "web" { 12 } else { 9 };
    for n in 0..slots {
        center.customer(n * 3_000, FRA, channel, "support");
    }
    let agents = center.agents_of_customers();
    let first = agents.iter().position(|agent| *agent == SHA).unwrap();
    center.workload.customers[first].handle_ms = 10 * MINUTE_MS;
    center
}

#[test]
fn emergency_gets_the_next_free_agent_anywhere() {
    let mut center = all_busy("web");
    for n in 0..5 {
        center.chat(MINUTE_MS + n, SHA);
    }
    let emergency = center.customer(9 * MINUTE_MS, FRA, "web", "emergency");
    assert!(center.answered_ms()[emergency] < 11 * MINUTE_MS);
}

#[test]
fn oldest_conversation_gets_the_next_free_agent_anywhere() {
    for channel in ["web", "email"] {
        let mut center = all_busy(channel);
        let oldest = center.customer(MINUTE_MS, FRA, channel, "support");
        for n in 1..=5 {
            center.customer(MINUTE_MS + n * 500, SHA, channel, "support");
        }
        assert!(center.answered_ms()[oldest] < 11 * MINUTE_MS, "{channel}");
    }
}

#[test]
fn urgent_mail_behind_a_backlog_gets_the_next_free_agent_anywhere() {
    let mut center = all_busy("email");
    for n in 0..300 {
        center.customer(MINUTE_MS + n * 100, [FRA, SHA][n as usize % 2], "email", "support");
        center.workload.customers.last_mut().unwrap().patience_ms = 20 * MINUTE_MS;
    }
    let urgent = center.customer(9 * MINUTE_MS, FRA, "email", "support");
    let ticket = TicketRoute { priority: Some(Priority::Urgent), ..TicketRoute::default() };
    center.workload.scripts[urgent].ticket = Some(ticket);
    assert!(center.answered_ms()[urgent] < 11 * MINUTE_MS);
}

#[test]
fn waiting_chats_do_not_shut_mail_out_of_other_cells() {
    let mut center = Center::default();
    center.agent(SHA, "languages = { en = 3 }\ncount_max = { web = 1 }");
    for n in 0..30 {
        center.chat(n * 100, FRA);
        center.workload.customers.last_mut().unwrap().patience_ms = MINUTE_MS;
    }
    let mail = center.customer(10_000, FRA, "email", "support");
    assert!(center.answered_ms()[mail] < 13_000);
}

#[test]
fn backlog_in_which_nothing_happens_writes_no_entries() {
    let mut center = all_busy("email");
    for n in 0..40 {
        center.customer(MINUTE_MS + n, FRA, "email", "support");
        center.workload.customers.last_mut().unwrap().patience_ms = 15 * MINUTE_MS;
    }
    let (_, entries) = center.run_with_entries();
    let quiet = START_MS + 2 * MINUTE_MS..START_MS + 10 * MINUTE_MS;
    assert_eq!(entries.iter().filter(|at_ms| quiet.contains(at_ms)).count(), 0);
}

#[test]
fn agent_near_the_end_of_their_shift_ranks_last_but_still_serves() {
    let mut center = Center::default();
    center.agent(FRA, "languages = { en = 3 }\nshift = \"until-one\"");
    center.agent(IAD, "languages = { en = 3 }\ncount_max = { web = 1 }");
    let last_ms = HOUR_MS - 154_000 - START_MS;
    // A first customer wakes the simulated router, which then notices the shift's end.
    center.customer(last_ms - 10_000, FRA, "email", "support");
    let chats = [center.chat(last_ms, FRA), center.chat(last_ms + 5_000, FRA)];
    let agents = center.agents_of_customers();
    assert_eq!(chats.map(|chat| agents[chat]), [1, 0]);
    assert!(center.answered_ms()[chats[1]] < last_ms + 7_000);
}
