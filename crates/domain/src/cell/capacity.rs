//! Agent capacity and ranking.
//!
//! Capacity is measured in whole units, which are taken when an offer is made and held until
//! wrap-up ends. Checking whether an agent can take another conversation is therefore an integer
//! comparison. See `matching` for how one of several available agents is chosen.

use std::cmp::Ordering;

use mutants::{Mutant, planted};

use super::agent::{Agent, Shift};
use super::classes::ClassKey;
use super::conversation::Conversation;
use super::receipts::{Considered, Exclusion, Measure};
use super::state::State;
use crate::ids::{AccountId, AgentId, CellTime, ChannelId, LogIndex, PlanVersion, QueueId, SiteId};
use crate::plan::{AgentPlan, ChannelPlan, FloorPlan, Requirement, Residency, Strategy};

/// Upper bound on the number of additional conversations counted for one agent.
const SLOTS_MAX: u32 = 64;

/// The capacity that an agent's conversations use. Derived from the conversations.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Load {
    /// The number of capacity units in use.
    pub used: u32,
    /// The number of conversations that use capacity: offered, active or in wrap-up.
    pub count: u32,
    /// The number of those conversations per channel. Channels with none are omitted.
    pub channels: Vec<(ChannelId, u32)>,
}

impl Load {
    /// Returns the number of conversations on `channel`.
    pub fn of_channel(&self, channel: &ChannelId) -> u32 {
        self.channels
            .iter()
            .find(|(name, _)| name == channel)
            .map_or(0, |(_, count)| *count)
    }

    pub(crate) fn take(&mut self, channel: &ChannelId, units: u32) {
        self.used = self.used.saturating_add(units);
        self.count += 1;
        match self.channels.iter_mut().find(|(name, _)| name == channel) {
            Some((_, count)) => *count += 1,
            None => {
                self.channels.push((channel.clone(), 1));
                self.channels.sort();
            }
        }
    }

    pub(crate) fn free(&mut self, channel: &ChannelId, units: u32) {
        self.used = self.used.saturating_sub(units);
        self.count = self.count.saturating_sub(1);
        if let Some((_, count)) = self.channels.iter_mut().find(|(name, _)| name == channel) {
            *count = count.saturating_sub(1);
        }
        self.channels.retain(|(_, count)| *count > 0);
    }
}

/// The ratio of used to total capacity, compared exactly without floating point.
#[derive(Debug, Clone, Copy)]
pub struct Ratio {
    /// The number of capacity units in use.
    pub used: u32,
    /// The total number of capacity units. A capacity of 0 compares as fully loaded.
    pub capacity: u32,
}

impl Ratio {
    /// The ratio of an agent with no load.
    pub const NONE: Self = Self {
        used: 0,
        capacity: 1,
    };

    fn products(self, other: Self) -> (u64, u64) {
        let mine = if self.capacity == 0 {
            (1, 1)
        } else {
            (u64::from(self.used), u64::from(self.capacity))
        };
        let theirs = if other.capacity == 0 {
            (1, 1)
        } else {
            (u64::from(other.used), u64::from(other.capacity))
        };
        (mine.0 * theirs.1, theirs.0 * mine.1)
    }
}

impl Ord for Ratio {
    fn cmp(&self, other: &Self) -> Ordering {
        let (mine, theirs) = self.products(*other);
        mine.cmp(&theirs)
    }
}

impl PartialOrd for Ratio {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ratio {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Ratio {}

/// An agent's rank among the available agents. The lowest rank gets the next offer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct FreeKey {
    /// The agent's load if the strategy compares load, otherwise 0.
    pub load: Ratio,
    /// A strategy-specific score, lower first, or 0 if the strategy has none.
    pub score: i64,
    /// The number of current conversations if the strategy prefers idle agents, otherwise 0.
    pub count: u32,
    /// When the agent last finished handling a conversation. The longest idle agent ranks first.
    pub idle_since: CellTime,
    /// The agent ID, as the final tiebreaker.
    pub agent: AgentId,
}

impl FreeKey {
    /// Computes an agent's rank within a routing class.
    pub fn new(class: &ClassKey, agent: &Agent, load: &Load) -> Self {
        let count = match class.strategy {
            Strategy::LongestIdle | Strategy::BestSkill | Strategy::TierOrder => load.count,
            Strategy::LeastLoad | Strategy::RoundRobin | Strategy::Weighted => 0,
        };
        let load = Ratio {
            used: load.used,
            capacity: agent.profile.capacity,
        };
        let (load, score) = match class.strategy {
            Strategy::LongestIdle => (Ratio::NONE, 0),
            Strategy::LeastLoad => (load, 0),
            Strategy::RoundRobin => (Ratio::NONE, signed(agent.asked_at.0)),
            Strategy::BestSkill => (Ratio::NONE, -signed(levels(class, agent))),
            Strategy::TierOrder => (Ratio::NONE, agent.profile.tier.into()),
            Strategy::Weighted => (Ratio::NONE, weighted(class, agent, load)),
        };
        Self {
            load,
            score,
            count,
            idle_since: agent.idle_since,
            agent: agent.name.clone(),
        }
    }

    /// Returns true if two ranks are identical and not merely equal in order. A load of 0 out of
    /// 100 units ranks the same as 0 out of 80, but is reported differently.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let units = |key: &Self| (key.load.used, key.load.capacity);
        self == other && units(self) == units(other)
    }

    /// Converts the rank to the form that a routing decision records for `strategy`.
    pub(crate) fn considered(&self, strategy: Strategy) -> Considered {
        let score = self.score.unsigned_abs();
        let small = u32::try_from(score).unwrap_or(u32::MAX);
        let by = match strategy {
            Strategy::LongestIdle => Measure::Idle,
            Strategy::LeastLoad => Measure::Load {
                used: self.load.used,
                capacity: self.load.capacity,
            },
            Strategy::RoundRobin => Measure::Asked(LogIndex(score)),
            Strategy::BestSkill => Measure::Levels(small),
            Strategy::TierOrder => Measure::Tier(u8::try_from(small).unwrap_or(u8::MAX)),
            Strategy::Weighted => Measure::Weighed(self.score),
        };
        Considered {
            agent: self.agent.clone(),
            by,
            count: self.count,
            idle_since: self.idle_since,
        }
    }
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Returns the sum of an agent's levels in the skills and languages that a routing class compares.
fn levels(class: &ClassKey, agent: &Agent) -> u64 {
    let levels = class.compares.iter().map(|requirement| match requirement {
        Requirement::Skill(skill, _) => agent.profile.skills.get(skill),
        Requirement::Language(language, _) => agent.profile.languages.get(language),
        _ => None,
    });
    levels.flatten().map(|level| u64::from(level.0)).sum()
}

/// Returns an agent's idle-since time, adjusted by converting load, skill and tier to time. The
/// passage of time does not change the resulting order.
fn weighted(class: &ClassKey, agent: &Agent, load: Ratio) -> i64 {
    let weights = &class.weights;
    let share = u64::from(load.used) * 1_000 / u64::from(load.capacity.max(1));
    let tiers = u64::from(agent.profile.tier.saturating_sub(1));
    let taken = [
        weights.load_ms.saturating_mul(share) / 1_000,
        weights.tier_ms.saturating_mul(tiers),
    ];
    let taken = taken.into_iter().fold(0, u64::saturating_add);
    let added = weights.skill_ms.saturating_mul(levels(class, agent));
    signed(agent.idle_since.0)
        .saturating_add(signed(taken))
        .saturating_sub(signed(added))
}

/// Returns true if an agent meets all of the requirements.
pub fn is_eligible(agent: &Agent, requires: &[Requirement]) -> bool {
    let mut requires = requires.iter();
    requires.all(|requirement| requirement.is_met_by(&agent.profile))
}

/// Returns true if an agent meets the requirements and has enough time left in their shift for a
/// conversation from `queue`.
pub(crate) fn may_serve(agent: &Agent, queue: &QueueId, requires: &[Requirement]) -> bool {
    is_eligible(agent, requires) && agent.has_time_for(queue)
}

impl State {
    /// Returns the sites that may serve customers of an account under the active routing
    /// configuration.
    pub fn residency_of(&self, account: &AccountId) -> &Residency {
        self.residency_by(self.meta.plan, account)
    }

    /// Returns an account's residency under a given routing configuration version. If that version
    /// removed the account, conversations that were already open keep their restriction.
    pub(crate) fn residency_by(&self, version: PlanVersion, account: &AccountId) -> &Residency {
        let plan = self.plan_at(version);
        let found = plan.and_then(|plan| plan.accounts.get(account));
        let kept = || self.meta.bounds.get(&version)?.get(account);
        let bound = found.map(|found| &found.residency).or_else(kept);
        bound.unwrap_or(Residency::ANYWHERE)
    }

    /// Returns true if agents at `site` may serve a conversation.
    pub(crate) fn may_serve_at(&self, site: &SiteId, conversation: &Conversation) -> bool {
        self.residency_of(&conversation.account).allows(site)
    }
}

/// Returns true if an agent with no other work could take a conversation on a channel. If not,
/// waiting for the agent is pointless.
pub(crate) fn can_ever_hold(channel: &ChannelPlan, profile: &AgentPlan, name: &ChannelId) -> bool {
    channel.cost <= profile.capacity && count_max(channel, profile, name) != Some(0)
}

/// Returns the lower of the channel's and the agent's limit on concurrent conversations.
fn count_max(channel: &ChannelPlan, profile: &AgentPlan, name: &ChannelId) -> Option<u32> {
    match (channel.count_max, profile.count_max.get(name)) {
        (Some(channels), Some(own)) => Some(channels.min(*own)),
        (limit, own) => limit.or(own.copied()),
    }
}

/// Returns the capacity units that another conversation on `channel` would use, or why the agent
/// has no capacity for it. Ignores the agent's status.
pub(crate) fn units_free(
    state: &State,
    agent: &Agent,
    load: &Load,
    channel: &ChannelId,
) -> Result<u32, Exclusion> {
    let cost = own_units(state, agent, load, channel)?;
    match state.is_contract_full_beside(agent, load) {
        true => Err(Exclusion::Contract),
        false => Ok(cost),
    }
}

/// Like `check_capacity`, but ignores outsourcer contract limits.
fn own_units(
    state: &State,
    agent: &Agent,
    load: &Load,
    channel: &ChannelId,
) -> Result<u32, Exclusion> {
    let plan = state.channel(channel);
    let count = load.of_channel(channel);
    let count_max = count_max(plan, &agent.profile, channel);
    let fits = load.used.saturating_add(plan.cost) <= agent.profile.capacity
        || planted(Mutant::CapacityIgnored);
    let alone = !plan.exclusive || load.count == 0;
    let excluded = state
        .plan()
        .is_some_and(|floor| holds_exclusive(floor, load));
    if !fits || !alone || excluded || count_max.is_some_and(|limit| count >= limit) {
        return Err(Exclusion::AtCapacity);
    }
    Ok(plan.cost)
}

/// Returns how many more conversations on `channel` an agent can take now, up to
/// `SPARE_CAPACITY_MAX`.
pub(crate) fn room(state: &State, agent: &Agent, load: &Load, channel: &ChannelId) -> u32 {
    match state.is_contract_full(agent) {
        true => 0,
        false => own_room(state, agent, load, channel),
    }
}

/// Like `spare_capacity`, but ignores outsourcer contract limits.
pub(crate) fn own_room(state: &State, agent: &Agent, load: &Load, channel: &ChannelId) -> u32 {
    let cost = check_takes(agent, channel).and_then(|()| own_units(state, agent, load, channel));
    let Ok(cost) = cost else {
        return 0;
    };
    let plan = state.channel(channel);
    if plan.exclusive {
        return 1;
    }
    let left = agent.profile.capacity.saturating_sub(load.used);
    let by_units = left.checked_div(cost).unwrap_or(SLOTS_MAX);
    let by_count = count_max(plan, &agent.profile, channel).map_or(SLOTS_MAX, |limit| {
        limit.saturating_sub(load.of_channel(channel))
    });
    match planted(Mutant::CapacityIgnored) {
        true => by_count.min(SLOTS_MAX),
        false => by_units.min(by_count).min(SLOTS_MAX),
    }
}

fn holds_exclusive(floor: &FloorPlan, load: &Load) -> bool {
    load.channels.iter().any(|(name, _)| {
        floor
            .channels
            .get(name)
            .is_some_and(|channel| channel.exclusive)
    })
}

/// Checks whether an agent can take a conversation on `channel` now. Returns the capacity units it
/// would use, or why the agent is excluded.
pub(crate) fn can_take(
    state: &State,
    agent: &Agent,
    load: &Load,
    channel: &ChannelId,
) -> Result<u32, Exclusion> {
    check_takes(agent, channel)?;
    units_free(state, agent, load, channel)
}

/// Checks the conditions for taking work on `channel` that do not depend on the agent's load.
fn check_takes(agent: &Agent, channel: &ChannelId) -> Result<(), Exclusion> {
    if agent.retired {
        return Err(Exclusion::Retired);
    }
    if !agent.is_reachable() && !planted(Mutant::OfferToLost) {
        return Err(Exclusion::Unreachable);
    }
    if !agent.wants_work() {
        return Err(Exclusion::NotReady);
    }
    if agent.shift != Shift::On {
        return Err(Exclusion::OffShift);
    }
    if let Some(pause) = agent.pause(channel) {
        if pause.not_responding {
            return Err(Exclusion::NotResponding);
        }
        if pause.until > CellTime(0) {
            return Err(Exclusion::BackOff);
        }
    }
    if agent.ramp.is_some_and(|until| until > CellTime(0)) {
        return Err(Exclusion::Ramp);
    }
    Ok(())
}
