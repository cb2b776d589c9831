//! Plays a planned week through the what-if simulator, with one cell for each site.
//!
//! Agents follow the plan exactly, and finish their conversation before a break. Customers arrive at
//! random and wait up to an hour, so abandonment does not flatter the service level.

use std::fmt::Write as _;
use std::sync::Arc;

use platform::Random;
use serde::Serialize;
use shift_planner::{INTERVAL_MS, Problem, Shift};
use types::time_units::DAY_MS;
use whatif::distributions::{exponential_ms, log_normal_ms};
use whatif::simulator::{CellLatency, SimulationConfig, simulate};
use whatif::workload::{
    ContactProfile, DutyChange, DutyStatus, SimulatedAgent, SimulatedCustomer, Workload,
};

use super::company::{ENGLISH, HANDLE_S, SITES, Stream, TARGET, Week};

const PATIENCE_MS: u64 = 3_600_000;
/// The part of the handle time that passes before an agent accepts an offer.
const ACCEPT_MS: u64 = 2_000;
/// The coefficient of variation of the handle time.
const HANDLE_SPREAD: f64 = 0.8;
const LATENCY: CellLatency = CellLatency { round_trip_ms: 150, commit_ms: 150 };

/// The share of a queue's customers who were answered in time, for each 24 hours from its opening.
#[derive(Debug, Serialize)]
pub struct QueueLevels {
    pub queue: String,
    pub days: [f64; 7],
}

/// Returns the number of customers and the service levels that `shifts` give them.
pub fn play(week: &Week, shifts: &[Shift], seed: u64) -> anyhow::Result<(usize, Vec<QueueLevels>)> {
    let (problem, workload) = (&week.problem, workload(week, shifts, seed)?);
    let routing_config = whatif::analysis::routing_config(&routing_toml(problem)?);
    let config = SimulationConfig {
        routing_config: Arc::new(routing_config.map_err(|error| anyhow::anyhow!("{error:?}"))?),
        cells: SITES.len(),
        latency: Some(LATENCY),
        real_timing: false,
        seed,
        start_wall_ms: problem.start_wall_ms,
    };
    let outcomes = simulate(&workload, &config).outcomes;
    let levels = problem.queues.iter().enumerate().map(|(index, queue)| {
        let opens_ms =
            queue.agents.iter().take_while(|&&need| need == 0).count() as u64 * INTERVAL_MS;
        let mut days = [(0.0, 0.0); 7];
        let all = workload.customers.iter().zip(&outcomes);
        for (customer, outcome) in all.filter(|(one, _)| week.streams[one.contact].queue == index) {
            let (in_time, offered) = &mut days[((customer.at_ms - opens_ms) / DAY_MS) as usize];
            let is_quick = outcome.waited_ms as f64 <= TARGET.within_s * 1_000.0;
            *in_time += f64::from(outcome.agent.is_some() && is_quick);
            *offered += 1.0;
        }
        QueueLevels {
            queue: queue.name.clone(),
            days: days.map(|(in_time, offered)| in_time / offered),
        }
    });
    Ok((workload.customers.len(), levels.collect()))
}

fn workload(week: &Week, shifts: &[Shift], seed: u64) -> anyhow::Result<Workload> {
    let (problem, random) = (&week.problem, Random::from_seed(seed));
    let mut workload = Workload::default();
    for (contact, stream) in week.streams.iter().enumerate() {
        let (site, language) = (SITES[stream.site].0, &problem.queues[stream.queue].name);
        workload.contacts.push(ContactProfile {
            cell: stream.site,
            account: site.parse()?,
            site: site.parse()?,
            queue: Some(language.parse()?),
            language: Some(language.parse()?),
            topics: Vec::new(),
            attributes: Vec::new(),
            hook_decision: None,
            matching_rules: Vec::new(),
        });
        add_customers(&mut workload.customers, contact, stream, &random);
    }
    for agent in &problem.agents {
        workload.agents.push(SimulatedAgent {
            name: agent.name.parse()?,
            cell: SITES.iter().take_while(|site| site.0 != agent.site).count(),
            site: agent.site.parse()?,
        });
    }
    for shift in shifts {
        let change = |wall_ms: u64, status| DutyChange {
            at_ms: wall_ms - problem.start_wall_ms,
            agent: shift.agent,
            status,
        };
        for period in shift.duty_periods() {
            let is_last = period.end == shift.end_wall_ms;
            let after = if is_last { DutyStatus::LogOut } else { DutyStatus::NotReadyAfterWork };
            workload
                .duty_changes
                .extend([change(period.start, DutyStatus::Ready), change(period.end, after)]);
        }
    }
    workload.customers.sort_by_key(|customer| customer.at_ms);
    workload.duty_changes.sort_by_key(|change| change.at_ms);
    Ok(workload)
}

/// Adds a stream's Poisson arrivals.
fn add_customers(
    customers: &mut Vec<SimulatedCustomer>,
    contact: usize,
    stream: &Stream,
    random: &Random,
) {
    let handle_ms = HANDLE_S * 1_000.0 - ACCEPT_MS as f64;
    for (interval, per_hour) in (0_u64..).zip(&stream.per_hour).filter(|(_, rate)| **rate > 0.0) {
        let gap_ms = || exponential_ms(random, 3_600_000.0 / per_hour) as u64;
        let mut offset_ms = gap_ms();
        while offset_ms < INTERVAL_MS {
            customers.push(SimulatedCustomer {
                at_ms: interval * INTERVAL_MS + offset_ms,
                contact,
                patience_ms: PATIENCE_MS,
                accept_ms: ACCEPT_MS,
                handle_ms: log_normal_ms(random, handle_ms, HANDLE_SPREAD) as u64,
                wrap_up_ms: 0,
            });
            offset_ms += gap_ms();
        }
    }
}

/// Returns the company's routing configuration. Simulated people send no messages, so the timers for
/// replies are too long to fire.
fn routing_toml(problem: &Problem) -> Result<String, std::fmt::Error> {
    let mut text = "[channel.web]\ncost = 100\nabandon_timeout_outage = '7d'\n".to_owned();
    for (site, zone, language) in SITES {
        writeln!(text, "[site.{site}]\nname = '{site}'\ntime_zone = '{zone}'")?;
        writeln!(
            text,
            "[channel_account.{site}]\nchannel = 'web'\nsite = '{site}'\nqueue = '{language}'"
        )?;
    }
    let languages = problem.queues.iter().map(|queue| &queue.name);
    writeln!(text, "[language]")?;
    for language in languages.clone() {
        writeln!(text, "{language} = '{language}'")?;
    }
    for language in languages {
        writeln!(
            text,
            "[queue.{language}]\nlanguages = {{ {language} = 3 }}\n[queue.{language}.timers]"
        )?;
        writeln!(text, "first_reply_warn = '6d'\nfirst_reply_reclaim = '7d'")?;
        writeln!(text, "customer_idle_warning = '6d'\ncustomer_idle_hold = '7d'")?;
    }
    for agent in &problem.agents {
        let (name, site, local) = (&agent.name, &agent.site, &problem.queues[agent.queues[0]].name);
        writeln!(text, "[agent.{name}]\nname = '{name}'\nsite = '{site}'")?;
        writeln!(text, "languages = {{ {local} = 5, {ENGLISH} = 5 }}")?;
    }
    Ok(text)
}
