//! The sample company: who works when, and how many customers write to each queue.
//!
//! The company follows from a routing configuration. The sample history is generated from it, and
//! `antiphon dev` also takes its schedules and its live traffic from it, so their figures agree.
//!
//! Invariant: the volume follows the staff. Each ready agent is busy for the hour's share of their
//! capacity, so the shifts cover the forecast, and every period has about the same occupancy.

use std::collections::BTreeMap;

use kit::MINUTE_MS;
use platform::Random;
use proto_api::v1::Refusal;
use types::ids::{AccountId, QueueId, SiteId};
use types::routing_config::{AgentProfile, ChannelAccountConfig, Pool, QueueConfig, RoutingConfig};

use crate::reporting::calendar::{Calendar, WALL_MS_MAX};

/// The period within which neither the volume nor an agent's activity changes.
pub const STEP_MS: u64 = 15 * MINUTE_MS;
/// The mean handle time of a chat, including the wrap-up.
pub const HANDLE_MS: u64 = 8 * MINUTE_MS;
/// The mean wrap-up time.
pub const WRAP_UP_MS: u64 = 30_000;
/// The share of the customers who answer the survey, in percent.
pub const SURVEY_PERCENT: u64 = 10;
/// The name and the local start of each shift, in minutes after midnight.
pub const SHIFTS: [(&str, u32); 2] = [("early", 8 * 60), ("late", 11 * 60 + 30)];
/// The length of a shift, including its breaks.
pub const SHIFT_MINUTES: u32 = 510;
/// The number of groups in which the agents of a shift take their breaks.
pub const BREAK_TURNS: u32 = 4;
/// The first of an agent's two rest days, where 0 is Monday. The agents of a shift get them in turn.
const FIRST_REST_DAYS: [u32; 7] = [5, 0, 2, 3, 6, 4, 1];
/// The mean patience of the customers at each site, in turn.
const PATIENCE_MS: [u64; 3] = [420_000, 240_000, 130_000];

/// Returns the share of a ready agent's capacity that is in use in a local hour.
fn occupancy(hour: i8) -> f64 {
    match hour {
        8..12 => 0.36,
        12..16 => 0.48,
        16..20 => 0.32,
        _ => 0.0,
    }
}

/// Returns the start and the length of each break of a turn, in minutes into the shift.
pub fn breaks(turn: u32) -> [(u32, u32); 3] {
    let delay = 30 * turn;
    [(90 + delay, 15), (210 + delay, 30), (360 + delay, 15)]
}

/// Maps a uniformly distributed number in `0..100` to a satisfaction score. The mean is 4.4 of 5.
pub fn score(roll: u64) -> u32 {
    match roll {
        0..2 => 1,
        2..5 => 2,
        5..13 => 3,
        13..40 => 4,
        _ => 5,
    }
}

/// What an agent does at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// The agent is outside their shift.
    Off,
    /// The agent takes chats.
    Ready,
    /// The agent is on a break.
    Break,
}

/// An agent, and the week that they repeat.
pub struct Member {
    /// The agent's ID.
    pub agent: String,
    /// The agent's entry in the routing configuration.
    pub profile: AgentProfile,
    /// The agent's entry in [`SHIFTS`].
    pub shift: (&'static str, u32),
    /// The turn in which the agent takes their [`breaks`].
    pub break_turn: u32,
    first_rest_day: u32,
    calendar: Calendar,
}

impl Member {
    /// Returns true if the agent has a shift on a weekday, where 0 is Monday.
    pub fn works_on(&self, weekday: u32) -> bool {
        (weekday + 7 - self.first_rest_day) % 7 >= 2
    }

    /// Returns what the agent does at a time, in milliseconds since the Unix epoch.
    pub fn activity(&self, wall_ms: u64) -> Activity {
        let local = self.calendar.at(wall_ms);
        let weekday = local.weekday().to_monday_zero_offset() as u32;
        let minute_of_day = local.hour() as u32 * 60 + local.minute() as u32;
        let minute = minute_of_day.checked_sub(self.shift.1);
        let minute = minute.filter(|minute| *minute < SHIFT_MINUTES && self.works_on(weekday));
        let Some(minute) = minute else {
            return Activity::Off;
        };
        let is_now = |(start, minutes): (u32, u32)| (start..start + minutes).contains(&minute);
        if breaks(self.break_turn).into_iter().any(is_now) {
            Activity::Break
        } else {
            Activity::Ready
        }
    }

    fn is_reserve(&self) -> bool {
        self.profile.pool == Pool::Reserve
    }
}

/// The chats of one queue. All of its customers are in one region.
pub struct Flow {
    /// The queue's ID.
    pub queue: QueueId,
    /// The site of the customers' accounts, which is their region.
    pub site: SiteId,
    /// The channel accounts that the customers write to. There is at least one.
    pub accounts: Vec<AccountId>,
    /// How long a customer waits on average before giving up.
    pub patience_ms: u64,
    /// The capacity units that one chat takes.
    cost: u32,
    /// The index of each member who serves the queue, and the concurrent chats that they can give it.
    team: Vec<(usize, f64)>,
    calendar: Calendar,
}

impl Flow {
    /// Returns the instant at which the company has been open for `duration_ms` since `from_ms`.
    pub(crate) fn after_business_time(&self, from_ms: u64, duration_ms: u64) -> u64 {
        let mut at_ms = from_ms;
        let mut rest_ms = duration_ms;
        while at_ms < WALL_MS_MAX {
            let step_ms = STEP_MS - at_ms % STEP_MS;
            if occupancy(self.calendar.at(at_ms).hour()) > 0.0 {
                if rest_ms < step_ms {
                    return at_ms + rest_ms;
                }
                rest_ms -= step_ms;
            }
            at_ms += step_ms;
        }
        at_ms
    }
}

/// The agents and the customers of a routing configuration.
pub struct Company {
    /// The agents who serve one of the flows, ordered by ID.
    pub members: Vec<Member>,
    /// The queues that take chats, ordered by ID.
    pub flows: Vec<Flow>,
}

fn serves(agent: &AgentProfile, queue: &QueueConfig) -> bool {
    queue.requires.iter().all(|requirement| requirement.is_met_by(agent))
}

fn calendar(config: &RoutingConfig, site: &SiteId) -> Result<Calendar, Refusal> {
    Calendar::named(config.sites.get(site).map_or("", |site| &site.time_zone))
}

/// Returns the accounts that a queue's customers chat on: those that fall back to the queue, or else
/// those of the site that has most of its agents.
fn chat_accounts<'a>(
    config: &'a RoutingConfig,
    id: &QueueId,
    queue: &QueueConfig,
) -> Vec<(&'a AccountId, &'a ChannelAccountConfig)> {
    let all = config.channel_accounts.iter();
    let mut accounts = Vec::from_iter(all.clone().filter(|(_, account)| account.queue == *id));
    if accounts.is_empty() {
        let staff = |site: &&SiteId| {
            let local = config.agents.values().filter(|agent| agent.site == **site);
            local.filter(|agent| serves(agent, queue)).count()
        };
        let site = config.sites.keys().max_by_key(staff);
        accounts.extend(all.filter(|(_, account)| Some(&account.site) == site));
        // An intake rule for an account's channel would take the chats to another queue.
        accounts.retain(|(_, account)| {
            let mut others = config.intake.iter().filter(|rule| rule.queue != *id);
            others.all(|rule| rule.channel.as_ref() != Some(&account.channel))
        });
    }
    accounts.retain(|(_, account)| {
        let channel = config.channels.get(&account.channel);
        channel.is_some_and(|channel| !channel.exclusive && !channel.interruptible)
    });
    accounts
}

/// Returns the flows, without their teams. A queue that lists its members gets no sample traffic.
fn flows(config: &RoutingConfig) -> Result<Vec<Flow>, Refusal> {
    let mut flows = Vec::new();
    for (id, queue) in config.queues.iter().filter(|(_, queue)| !queue.staff.is_restricted()) {
        let accounts = chat_accounts(config, id, queue);
        let Some(&(_, first)) = accounts.first() else {
            continue;
        };
        let local = accounts.iter().filter(|(_, account)| account.site == first.site);
        let site_number = config.sites.keys().position(|site| *site == first.site).unwrap_or(0);
        flows.push(Flow {
            queue: id.clone(),
            site: first.site.clone(),
            accounts: local.map(|&(account, _)| account.clone()).collect(),
            patience_ms: PATIENCE_MS[site_number % PATIENCE_MS.len()],
            cost: config.channels.get(&first.channel).map_or(1, |channel| channel.cost.max(1)),
            team: Vec::new(),
            calendar: calendar(config, &first.site)?,
        });
    }
    Ok(flows)
}

impl Company {
    /// Derives the company from a routing configuration.
    ///
    /// The agents of a site alternate between the two shifts. Reserve agents work early from Monday
    /// to Friday. An agent's capacity is divided evenly between their queues, which are those of their
    /// own site if there are any.
    ///
    /// # Errors
    /// Fails if a site has an unknown time zone.
    pub fn new(config: &RoutingConfig) -> Result<Self, Refusal> {
        let mut flows = flows(config)?;
        let mut members = Vec::new();
        let mut headcounts = BTreeMap::new();
        for (id, profile) in &config.agents {
            let is_served = |flow: &&mut Flow| {
                config.queues.get(&flow.queue).is_some_and(|queue| serves(profile, queue))
            };
            let mut own = Vec::from_iter(flows.iter_mut().filter(is_served));
            if own.is_empty() {
                continue;
            }
            if own.iter().any(|flow| flow.site == profile.site) {
                own.retain(|flow| flow.site == profile.site);
            }
            let is_reserve = profile.pool == Pool::Reserve;
            // Reserve agents spend half of their time on other work.
            let parts = own.len() * if is_reserve { 2 } else { 1 };
            for flow in own {
                let chats = f64::from(profile.capacity) / f64::from(flow.cost);
                flow.team.push((members.len(), chats / parts as f64));
            }
            let group = (!is_reserve).then_some(&profile.site);
            let headcount = headcounts.entry(group).or_insert(0_usize);
            let number = *headcount;
            *headcount += 1;
            let position = if is_reserve { number } else { number / SHIFTS.len() };
            members.push(Member {
                agent: id.to_string(),
                profile: profile.clone(),
                shift: SHIFTS[if is_reserve { 0 } else { number % SHIFTS.len() }],
                break_turn: position as u32 % BREAK_TURNS,
                first_rest_day: FIRST_REST_DAYS[if is_reserve { 0 } else { position % 7 }],
                calendar: calendar(config, &profile.site)?,
            });
        }
        Ok(Self { members, flows })
    }

    /// Returns the members who serve a flow at a time, by index, each with the mean number of its
    /// chats that they have open.
    pub fn loads(&self, flow: &Flow, wall_ms: u64) -> Vec<(usize, f64)> {
        let occupancy = occupancy(flow.calendar.at(wall_ms).hour());
        if occupancy == 0.0 {
            return Vec::new();
        }
        let activity = |index: usize| self.members[index].activity(wall_ms);
        // A reserve agent gets chats only while a colleague can cover their breaks.
        let has_cover = || {
            let on_shift = flow.team.iter().filter(|(index, _)| activity(*index) != Activity::Off);
            on_shift.count() > 1
        };
        let serving = flow.team.iter().filter(|(index, _)| {
            activity(*index) == Activity::Ready
                && (!self.members[*index].is_reserve() || has_cover())
        });
        serving.map(|&(index, chats)| (index, chats * occupancy)).collect()
    }
}

/// Draws the number of chats that begin in one [`STEP_MS`] in which `load` are open on average.
///
/// The mean follows from Little's law. The number varies by up to 35%, which is less than random
/// arrivals would at this volume, and gives forecasts the error of a larger center.
pub fn arrivals(load: f64, random: &Random) -> u64 {
    let mean = load * STEP_MS as f64 / HANDLE_MS as f64;
    let factor = 0.65 + random.below(701) as f64 / 1_000.0;
    let rounding = random.below(1_000) as f64 / 1_000.0;
    (mean * factor + rounding) as u64
}
