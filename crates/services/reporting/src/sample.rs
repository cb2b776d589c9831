//! Generates and deletes sample history, with which the reports and the forecasts can be tried out.
//!
//! Each agent works five shifts a week. Each queue's volume is in proportion to its agents, and
//! follows the day and the week in the region of each of their sites. The random numbers are seeded
//! by the date, so a day has the same history whenever it is generated.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use jiff::ToSpan as _;
use jiff::civil::Date;
use platform::Random;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use records::{Query, limits};
use requests::errors::no_routing_config;
use requests::validate;
use service_kit::{DAY_MS, Entity, HOUR_MS, MINUTE_MS, Order, Scan, Transaction};
use types::ids::SiteId;
use types::routing_config::{AgentProfile, ChannelAccountConfig, Pool, QueueConfig, RoutingConfig};

use crate::calendar::Calendar;
use crate::facts::{BLOCK_FACTS_MAX, Entry, Names, SAMPLE_PREFIX, Series};
use crate::recorder::{is_interruptible, load_permille};
use crate::stored::{Fact, FactBlock, Presence, StatusDay};
use crate::{Reporting, v1};

const DEFAULT_DAYS: u32 = 63;
/// The conversations per agent and calendar day, unless that would exceed [`CONVERSATIONS_MAX`].
const AGENT_DAILY: f64 = 24.0;
const CONVERSATIONS_MAX: f64 = 200_000.0;
/// The share of a day's conversations in each local hour, in thousandths.
const HOURLY: [u32; 24] =
    [4, 2, 2, 2, 2, 3, 8, 22, 50, 82, 96, 90, 70, 74, 86, 84, 76, 66, 54, 46, 36, 24, 14, 7];
/// The volume on each weekday from Monday, relative to the mean.
const WEEKLY: [f64; 7] = [1.25, 1.12, 1.06, 1.04, 1.08, 0.78, 0.67];
/// The local hours at which the agents' shifts start, in turn.
const SHIFT_STARTS: [u32; 8] = [7, 14, 9, 8, 15, 10, 7, 23];
/// The minutes into a shift at which the status changes.
const SHIFT: [(u64, Presence); 6] = [
    (0, Presence::Ready),
    (120, Presence::NotReady),
    (135, Presence::Ready),
    (255, Presence::NotReady),
    (285, Presence::Ready),
    (480, Presence::Unspecified),
];
/// The mean patience of the customers in each region, in turn.
const PATIENCE_MS: [f64; 3] = [420_000.0, 240_000.0, 130_000.0];
const TOPICS: [&str; 8] =
    ["booking", "booking", "booking", "refund", "refund", "billing", "login", "complaint"];
/// The topic that grows during the last [`RISING_DAYS`].
const RISING_TOPIC: &str = "payment-failed";
const RISING_DAYS: f64 = 10.0;
const DISPOSITIONS: [&str; 6] =
    ["resolved", "resolved", "resolved", "resolved", "follow-up", "escalated"];

service_kit::declare_handlers!(|service: &Arc<Reporting>, request, call| {
    v1::CreateSampleHistoryRequest => create(service, request, call).await,
    v1::DeleteSampleHistoryRequest => {
        let cell = clear(service, &request.request_id).await?;
        let done = || async { Ok((Transaction::default(), v1::DeleteSampleHistoryResponse {})) };
        (service.context.store.write(call, (cell, &request.request_id), done)).await
    },
});

/// Deletes the sample history, and returns its cell.
async fn clear(service: &Reporting, request_id: &str) -> Result<u32, Refusal> {
    async fn delete<E: Entity>(service: &Reporting, cell: u32) -> Result<(), Refusal> {
        let store = &service.context.store;
        loop {
            let scan = Query::Scan(Scan::prefix(E::KIND, Order::Id, SAMPLE_PREFIX));
            let mut writes = Transaction::default();
            for record in store.query(cell, scan, None).await?.records {
                writes.delete::<E>(record.key.id());
            }
            if writes.is_empty() {
                return Ok(());
            }
            store.commit(cell, writes).await?;
        }
    }
    validate::request_id(request_id)?;
    let cell = (service.context.cluster.first_cell()).ok_or_else(no_routing_config)?;
    delete::<FactBlock>(service, cell).await?;
    delete::<StatusDay>(service, cell).await?;
    Ok(cell)
}

async fn create(
    service: &Reporting,
    request: &v1::CreateSampleHistoryRequest,
    call: &ForwardCall,
) -> Result<v1::CreateSampleHistoryResponse, Refusal> {
    let days = if request.days == 0 { DEFAULT_DAYS } else { request.days };
    let context = &service.context;
    let now_ms = service.context.now_ms();
    let config = context.routing_config()?;
    let period = now_ms.saturating_sub(u64::from(days) * DAY_MS)..now_ms;
    // The rule does not run for a repeated request.
    let cell = context.cluster.first_cell().ok_or_else(no_routing_config)?;
    let rule = || async {
        let config = config.clone();
        let period = period.clone();
        let generating = context.env.compute.run(move || generate(&config, &period));
        let (batches, conversations) = generating.await?;
        clear(service, &request.request_id).await?;
        for writes in batches {
            context.store.commit(cell, writes).await?;
        }
        let response = v1::CreateSampleHistoryResponse { conversations };
        Ok((Transaction::default(), response))
    };
    (context.store.write(call, (cell, &request.request_id), rule)).await
}

struct Dice(Random);

impl Dice {
    /// Returns a number from 0 to 1, excluding both.
    fn unit(&self) -> f64 {
        (self.0.below(1 << 32) as f64 + 0.5) / (1_u64 << 32) as f64
    }

    fn chance(&self, probability: f64) -> bool {
        self.unit() < probability
    }

    fn exponential(&self, mean: f64) -> f64 {
        -mean * self.unit().ln()
    }

    fn pick<T: Copy>(&self, items: &[T]) -> Option<T> {
        let index = self.0.below(items.len().max(1) as u64);
        items.get(index as usize).copied()
    }
}

struct Agent<'a> {
    id: &'a str,
    profile: &'a AgentProfile,
    /// How well the agent does, from 0 to 1.
    talent: f64,
    /// The changes of status, oldest first.
    changes: Vec<(u64, Presence)>,
}

impl Agent<'_> {
    fn is_ready(&self, wall_ms: u64) -> bool {
        let next = self.changes.partition_point(|change| change.0 <= wall_ms);
        next > 0 && self.changes[next - 1].1 == Presence::Ready
    }

    fn serves(&self, queue: &QueueConfig) -> bool {
        queue.requires.iter().all(|requirement| requirement.is_met_by(self.profile))
    }
}

/// The conversations of one queue from one region.
struct Stream<'a> {
    config: &'a RoutingConfig,
    queue: (&'a str, &'a QueueConfig),
    region: &'a str,
    patience_ms: f64,
    handle_ms: f64,
    agents: &'a [&'a Agent<'a>],
    accounts: Vec<&'a ChannelAccountConfig>,
}

/// Returns the local dates that overlap a period.
fn dates(calendar: &Calendar, period: &Range<u64>) -> impl Iterator<Item = Date> + use<> {
    let [first, last] = [period.start, period.end].map(|wall_ms| calendar.at(wall_ms).date());
    first.series(1.day()).take_while(move |date| *date <= last)
}

fn dice(date: Date, stream: usize) -> Dice {
    let day = date.year() as u64 * 366 + date.day_of_year() as u64;
    Dice(Random::from_seed(day << 32 | stream as u64))
}

fn calendar(config: &RoutingConfig, site: &SiteId) -> Result<Calendar, Refusal> {
    Calendar::named(config.sites.get(site).map_or("", |site| &site.time_zone))
}

/// Returns an agent's changes of status. The last one signs the agent out.
fn shifts(calendar: &Calendar, period: &Range<u64>, number: usize) -> Vec<(u64, Presence)> {
    let mut changes = Vec::new();
    for date in dates(calendar, period) {
        let dice = dice(date, number);
        let rests = (date.weekday().to_monday_zero_offset() as usize + number * 3) % 7 < 2;
        let start_ms = calendar.start(date, SHIFT_STARTS[number % SHIFT_STARTS.len()]);
        for (minutes, presence) in SHIFT.into_iter().filter(|_| !rests) {
            let late_ms = dice.0.below(6 * MINUTE_MS);
            changes.push((start_ms + minutes * MINUTE_MS + late_ms, presence));
        }
    }
    changes.retain(|change| period.contains(&change.0));
    changes.push((period.end, Presence::Unspecified));
    changes
}

impl<'a> Stream<'a> {
    /// Generates a conversation. `load` is the volume at that time relative to the mean.
    fn conversation(&self, dice: &Dice, wall_ms: u64, load: f64, age_days: f64) -> Entry<'a> {
        let channel = dice.pick(&self.accounts).map_or("web", |account| account.channel.as_str());
        let is_rising = dice.chance(0.01 + 0.16 * (1.0 - age_days / RISING_DAYS).max(0.0));
        let topic = dice.pick(&TOPICS).filter(|_| !is_rising);
        let topic = topic.unwrap_or(RISING_TOPIC);
        let (queue, rules) = self.queue;
        let mut names = [queue, self.region, "", "", channel, topic, "", self.region];
        let is_asynchronous = channel.starts_with("email");
        let mut fact = Fact {
            opened_wall_ms: wall_ms,
            is_asynchronous,
            is_interruptible: is_interruptible(self.config, channel),
            is_contained: (!is_asynchronous && dice.chance(0.3)).then(|| dice.chance(0.42)),
            ..Fact::default()
        };
        fact.is_offered = fact.is_contained != Some(true);
        let is_delayed = dice.chance(0.1 + 0.09 * load);
        let wait_ms = dice.exponential(if is_delayed { 55_000.0 } else { 4_000.0 });
        let patience_ms = dice.exponential(self.patience_ms);
        fact.is_abandoned = fact.is_offered && !is_asynchronous && patience_ms < wait_ms;
        let ready = self.agents.iter().filter(|agent| agent.is_ready(wall_ms));
        let ready = Vec::from_iter(ready.copied());
        let agent = dice.pick(&ready).or_else(|| dice.pick(self.agents));
        if fact.is_abandoned {
            fact.wait_ms = patience_ms as u32;
        } else if let Some(agent) = agent.filter(|_| fact.is_offered) {
            fact.wait_ms = wait_ms as u32;
            self.answer(dice, agent, &mut fact);
            fact.load_permille = load_permille(self.config, agent.id, channel).unwrap_or(250);
            (names[1], names[2]) = (agent.profile.site.as_str(), agent.id);
            names[3] = &agent.profile.team;
            names[6] = dice.pick(&DISPOSITIONS).unwrap_or_default();
        }
        let level = (rules.service_level.threshold_ms, rules.service_level.definition);
        fact.met_service_level = fact.meets(level, fact.is_abandoned && fact.wait_ms < 10_000);
        let names = Names(names);
        Entry { fact, names }
    }

    fn answer(&self, dice: &Dice, agent: &Agent<'_>, fact: &mut Fact) {
        let pace = 1.2 - 0.4 * agent.talent;
        let reply_ms = 5_000 + dice.exponential(18_000.0 * pace) as u32;
        let talk_ms = self.handle_ms * pace * (0.5 + dice.exponential(0.5));
        fact.is_answered = true;
        (fact.reply_ms, fact.response_ms) = (Some(reply_ms), Some(fact.wait_ms + reply_ms));
        fact.wrap_up_ms = 10_000 + dice.0.below(50_000) as u32;
        fact.handle_ms = talk_ms as u32 + fact.wrap_up_ms;
        fact.is_transferred = dice.chance(0.11 - 0.07 * agent.talent);
        fact.is_repeated = dice.chance(0.17 - 0.09 * agent.talent);
        let is_slow = fact.wait_ms > 60_000;
        let is_satisfied =
            dice.chance(0.8 + 0.16 * agent.talent - 0.15 * f64::from(u8::from(is_slow)));
        let scores = if is_satisfied { [4, 5, 5] } else { [1, 2, 3] };
        fact.score = (dice.pick(&scores).filter(|_| dice.chance(0.3))).unwrap_or(0);
    }
}

/// Returns the conversations of all queues and regions, and their tickets.
fn traffic<'a>(
    config: &'a RoutingConfig,
    period: &Range<u64>,
    teams: &'a [Vec<&'a Agent<'a>>],
) -> Result<[Vec<Entry<'a>>; 2], Refusal> {
    let days = (period.end - period.start) as f64 / DAY_MS as f64;
    let agent_daily = AGENT_DAILY.min(CONVERSATIONS_MAX / days / config.agents.len() as f64);
    let mut conversations = Vec::new();
    let mut tickets = Vec::new();
    for (number, ((queue, rules), agents)) in config.queues.iter().zip(teams).enumerate() {
        for (site_number, site) in config.sites.keys().enumerate() {
            // Reserve agents have a third of the work, and each agent's queues share it evenly.
            let share = |agent: &&Agent<'_>| {
                let queues = config.queues.values().filter(|queue| agent.serves(queue)).count();
                let is_reserve = agent.profile.pool == Pool::Reserve;
                agent_daily / (queues * if is_reserve { 3 } else { 1 }) as f64
            };
            let daily: f64 =
                agents.iter().filter(|agent| agent.profile.site == *site).map(share).sum();
            let is_related = |account: &&ChannelAccountConfig| {
                let default = config.queues.get(&account.queue);
                account.site == *site
                    && default.is_some_and(|q| agents.iter().any(|agent| agent.serves(q)))
            };
            let stream = Stream {
                config,
                queue: (queue.as_str(), rules),
                region: site.as_str(),
                patience_ms: PATIENCE_MS[site_number % PATIENCE_MS.len()],
                handle_ms: 300_000.0 + 40_000.0 * (number % 4) as f64,
                agents,
                accounts: config.channel_accounts.values().filter(is_related).collect(),
            };
            let calendar = calendar(config, site)?;
            for date in dates(&calendar, period).filter(|_| daily > 0.0) {
                let dice = dice(date, (number + 1) << 20 | site_number);
                let weekday = date.weekday().to_monday_zero_offset() as usize;
                let volume = WEEKLY[weekday] * (0.93 + 0.14 * dice.unit());
                for (hour, permille) in (0..).zip(HOURLY) {
                    let load = volume * f64::from(permille) * 24.0 / 1_000.0;
                    // The arrivals within an hour are a Poisson process.
                    let gap_ms = || dice.exponential(DAY_MS as f64 / (daily * load)) as u64;
                    let start_ms = calendar.start(date, hour);
                    let times = std::iter::successors(Some(start_ms + gap_ms()), |wall_ms| {
                        Some(wall_ms + gap_ms())
                    });
                    for wall_ms in times.take_while(|wall_ms| *wall_ms < start_ms + HOUR_MS) {
                        let age_days = period.end.saturating_sub(wall_ms) as f64 / DAY_MS as f64;
                        let entry = stream.conversation(&dice, wall_ms, load, age_days);
                        tickets.extend(ticket(&dice, &entry));
                        conversations.push(entry);
                    }
                }
            }
        }
    }
    Ok([conversations, tickets])
}

/// Returns the ticket of a conversation that was not abandoned. One in 20 answered conversations does
/// not resolve its ticket, which then takes hours.
fn ticket<'a>(dice: &Dice, conversation: &Entry<'a>) -> Option<Entry<'a>> {
    let meets_sla = dice.chance(0.91);
    let is_lengthy = conversation.fact.is_answered && dice.chance(0.05);
    let fact = Fact {
        opened_wall_ms: conversation.fact.opened_wall_ms,
        is_request: true,
        is_resolved: true,
        met_sla: is_lengthy.then_some(meets_sla),
        resolution_s: is_lengthy.then_some(conversation.fact.handle_ms / 20),
        ..Fact::default()
    };
    let names = conversation.names;
    (!conversation.fact.is_abandoned).then_some(Entry { fact, names })
}

/// Adds a record to the last transaction, or to a new one if that is half full.
fn put(batches: &mut Vec<(Transaction, usize)>, entity: &impl Entity) {
    let bytes = entity.encoded_len() + 2 * limits::OVERHEAD_BYTES as usize;
    if batches.last().is_none_or(|batch| batch.1 > limits::TXN_BYTES_MAX as usize / 2) {
        batches.push(Default::default());
    }
    if let Some((writes, used)) = batches.last_mut() {
        writes.put(entity);
        *used += bytes;
    }
}

/// Returns the transactions that store the history of a period, and its number of conversations.
fn generate(
    config: &RoutingConfig,
    period: &Range<u64>,
) -> Result<(Vec<Transaction>, u32), Refusal> {
    let mut agents = Vec::new();
    let mut batches = Vec::new();
    for (number, (id, profile)) in config.agents.iter().enumerate() {
        let changes = shifts(&calendar(config, &profile.site)?, period, number);
        let mut days = BTreeMap::new();
        for (wall_ms, presence) in &changes {
            let day = (wall_ms / DAY_MS) as u32;
            let empty = || StatusDay {
                agent: id.to_string(),
                day,
                is_sample: true,
                site: profile.site.to_string(),
                team: profile.team.clone(),
                changes: Vec::new(),
            };
            days.entry(day).or_insert_with(empty).push(*wall_ms, *presence);
        }
        days.values().for_each(|day| put(&mut batches, day));
        agents.push(Agent {
            id: id.as_str(),
            profile,
            talent: (number * 7 % 11) as f64 / 10.0,
            changes,
        });
    }
    let team = |queue| Vec::from_iter(agents.iter().filter(|agent| agent.serves(queue)));
    let teams = Vec::from_iter(config.queues.values().map(team));
    let mut all = traffic(config, period, &teams)?;
    for (series, entries) in
        [Series::SampleConversations, Series::SampleTickets].iter().zip(&mut all)
    {
        entries.retain(|entry| period.contains(&entry.fact.opened_wall_ms));
        entries.sort_by_key(|entry| entry.fact.opened_wall_ms);
        (1..).zip(entries.iter_mut()).for_each(|(number, entry)| entry.fact.number = number);
        for block in entries.chunks(BLOCK_FACTS_MAX) {
            let id = series.block_id(block[0].fact.number, 0);
            put(&mut batches, &FactBlock::pack(id, block, period.end));
        }
    }
    let batches = batches.into_iter().map(|batch| batch.0).collect();
    Ok((batches, all[0].len() as u32))
}
