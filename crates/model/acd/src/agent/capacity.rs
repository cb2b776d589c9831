//! Agent capacity and ranking.
//!
//! Capacity is measured in whole units, which are taken when an offer is made and held until
//! wrap-up ends. Checking whether an agent can take another conversation is therefore an integer
//! comparison. See `matching` for how one of several available agents is chosen.

use std::cmp::Ordering;

use mutants::mutant;
use types::ids::{AccountId, AgentId, CellTime, ChannelId, QueueId, RoutingConfigVersion, SiteId};
use types::routing_config::{AgentProfile, ChannelConfig, Requirement, Residency, Strategy};

use super::{Agent, Shift, Turn};
use crate::conversation::Conversation;
use crate::matching::calls::KeptFor;
use crate::matching::routing_classes::ClassKey;
use crate::matching::routing_decisions::{Exclusion, RankMetric, RankedCandidate};
use crate::state::State;

/// Upper bound on the number of additional conversations counted for one agent.
const SPARE_CAPACITY_MAX: u32 = 64;
/// The channel in whose conversations an agent's capacity is shown to people.
const WEB_CHANNEL: &str = "web";

/// The capacity that an agent's conversations use. Derived from the conversations.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Load {
    /// The number of capacity units in use.
    pub used: u32,
    /// The number of conversations that use capacity: offered, active or in wrap-up.
    pub count: u32,
    /// The part of each channel, ordered by name. Channels without conversations are omitted.
    pub channels: Vec<ChannelLoad>,
}

/// The capacity that an agent's conversations on one channel use.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChannelLoad {
    /// The channel.
    pub channel: ChannelId,
    /// The number of capacity units in use.
    pub used: u32,
    /// The number of conversations.
    pub count: u32,
    /// The part of `used` for which no customer waits live, and which a call may interrupt.
    pub(crate) deferred_used: u32,
    /// The part of `count` that a call may interrupt.
    pub(crate) deferred_count: u32,
}

impl Load {
    /// Returns the number of conversations on `channel`.
    pub fn count_for_channel(&self, channel: &ChannelId) -> u32 {
        self.channels.iter().find(|part| part.channel == *channel).map_or(0, |part| part.count)
    }

    pub(crate) fn take(&mut self, channel: &ChannelId, units: u32, is_deferred: bool) {
        if self.count_for_channel(channel) == 0 {
            let channel = channel.clone();
            let empty =
                ChannelLoad { channel, used: 0, count: 0, deferred_used: 0, deferred_count: 0 };
            self.channels.push(empty);
            self.channels.sort();
        }
        self.update(channel, units, is_deferred, u32::saturating_add);
    }

    pub(crate) fn free(&mut self, channel: &ChannelId, units: u32, is_deferred: bool) {
        self.update(channel, units, is_deferred, u32::saturating_sub);
        self.channels.retain(|part| part.count > 0);
    }

    fn update(
        &mut self,
        channel: &ChannelId,
        units: u32,
        is_deferred: bool,
        change: fn(u32, u32) -> u32,
    ) {
        self.used = change(self.used, units);
        self.count = change(self.count, 1);
        if let Some(part) = self.channels.iter_mut().find(|part| part.channel == *channel) {
            part.used = change(part.used, units);
            part.count = change(part.count, 1);
            if is_deferred {
                part.deferred_used = change(part.deferred_used, units);
                part.deferred_count = change(part.deferred_count, 1);
            }
        }
    }

    /// Returns the capacity units that a new chat cannot use, which leaves out interruptible work.
    pub(crate) fn live_units(&self, state: &State) -> u32 {
        let live = self.channels.iter().filter(|part| !state.channel(&part.channel).interruptible);
        live.map(|part| part.used).fold(0, u32::saturating_add)
    }

    /// Returns the load that new work on `admitted` must fit beside. Interruptible work counts only
    /// against other interruptible work, and deferred work does not count against a call.
    pub(crate) fn competing_with(&self, state: &State, admitted: &ChannelId) -> CompetingLoad {
        let (is_interruptible, is_call) =
            (state.channel(admitted).interruptible, admitted.is_voice());
        let mut competing = CompetingLoad::default();
        for part in &self.channels {
            let held = state.channel(&part.channel);
            let (used, count) = if is_call {
                (
                    part.used.saturating_sub(part.deferred_used),
                    part.count.saturating_sub(part.deferred_count),
                )
            } else {
                (part.used, part.count)
            };
            if count > 0 && (is_interruptible || !held.interruptible) {
                competing.used = competing.used.saturating_add(used);
                competing.count += count;
                competing.has_exclusive |= held.exclusive;
            }
        }
        competing
    }
}

/// The part of an agent's load that limits new work on a channel.
#[derive(Default)]
pub(crate) struct CompetingLoad {
    pub(crate) used: u32,
    pub(crate) count: u32,
    has_exclusive: bool,
}

/// The ratio of used to total capacity, compared exactly without floating point.
#[derive(Debug, Clone, Copy)]
pub struct LoadRatio {
    /// The number of capacity units in use.
    pub used: u32,
    /// The total number of capacity units. A capacity of 0 compares as fully loaded.
    pub capacity: u32,
}

impl LoadRatio {
    /// The ratio of an agent with no load.
    pub const NONE: Self = Self { used: 0, capacity: 1 };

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

impl Ord for LoadRatio {
    fn cmp(&self, other: &Self) -> Ordering {
        let (mine, theirs) = self.products(*other);
        mine.cmp(&theirs)
    }
}

impl PartialOrd for LoadRatio {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for LoadRatio {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for LoadRatio {}

/// An agent's rank among the available agents. The lowest rank gets the next offer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AgentRank {
    /// The agent's load if the strategy compares load, otherwise 0.
    pub load: LoadRatio,
    /// A strategy-specific score, lower first, or 0 if the strategy has none.
    pub score: i64,
    /// The number of current conversations if the strategy prefers idle agents, otherwise 0.
    pub count: u32,
    /// When the agent last finished handling a conversation. The longest idle agent ranks first.
    pub idle_since: CellTime,
    /// The agent ID, as the final tiebreaker.
    pub agent: AgentId,
}

impl AgentRank {
    /// Computes an agent's rank for the next offer within a routing class (a group of conversations
    /// with identical routing requirements).
    pub fn new(class: &ClassKey, agent: &Agent, load: &Load) -> Self {
        let count = match class.strategy {
            Strategy::LongestIdle | Strategy::BestSkill | Strategy::TierOrder => load.count,
            Strategy::LeastLoad | Strategy::RoundRobin | Strategy::Weighted => 0,
        };
        let load = LoadRatio { used: load.used, capacity: agent.profile.capacity };
        let (load, score) = match class.strategy {
            Strategy::LongestIdle => (LoadRatio::NONE, 0),
            Strategy::LeastLoad => (load, 0),
            Strategy::RoundRobin => (LoadRatio::NONE, signed(agent.last_offer.index.0)),
            Strategy::BestSkill => (LoadRatio::NONE, -signed(level_sum(class, agent))),
            Strategy::TierOrder => (LoadRatio::NONE, agent.profile.tier.into()),
            Strategy::Weighted => (LoadRatio::NONE, weighted_score(class, agent, load)),
        };
        Self { load, score, count, idle_since: agent.idle_since, agent: agent.name.clone() }
    }

    /// Returns true if two ranks are identical and not merely equal in order. A load of 0 out of
    /// 100 units ranks the same as 0 out of 80, but is reported differently.
    pub(crate) fn is_identical(&self, other: &Self) -> bool {
        let units = |key: &Self| (key.load.used, key.load.capacity);
        self == other && units(self) == units(other)
    }

    /// Converts an agent's rank to the form that routing decisions record and that cells compare.
    pub(crate) fn to_candidate(
        &self,
        strategy: Strategy,
        agent: &Agent,
        queue: &QueueId,
        now: CellTime,
    ) -> RankedCandidate {
        let small = u32::try_from(self.score.unsigned_abs()).unwrap_or(u32::MAX);
        let metric = match strategy {
            Strategy::LongestIdle => RankMetric::Idle,
            Strategy::LeastLoad => {
                RankMetric::Load { used: self.load.used, capacity: self.load.capacity }
            }
            Strategy::RoundRobin => {
                let had_offer = agent.last_offer != Turn::default();
                RankMetric::SinceOffer(had_offer.then(|| now.since_ms(agent.last_offer.at)))
            }
            Strategy::BestSkill => RankMetric::Levels(small),
            Strategy::TierOrder => RankMetric::Tier(u8::try_from(small).unwrap_or(u8::MAX)),
            Strategy::Weighted => RankMetric::Weighted(signed(now.0).saturating_sub(self.score)),
        };
        RankedCandidate {
            agent: self.agent.clone(),
            metric,
            count: self.count,
            idle_ms: now.since_ms(self.idle_since),
            is_short_on_time: agent.no_time_queues.contains(queue),
        }
    }
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Returns the sum of an agent's proficiency levels in the skills and languages by which `class`
/// ranks agents.
fn level_sum(class: &ClassKey, agent: &Agent) -> u64 {
    let level_sum = class.compares.iter().map(|requirement| match requirement {
        Requirement::Skill(skill, _) => agent.profile.skills.get(skill),
        Requirement::Language(language, _) => agent.profile.languages.get(language),
        _ => None,
    });
    level_sum.flatten().map(|level| u64::from(level.0)).sum()
}

/// Returns an agent's score under the weighted strategy, lowest first: the time at which they
/// became idle, moved later for load and tier and earlier for skill. The passage of time does not
/// change the resulting order.
fn weighted_score(class: &ClassKey, agent: &Agent, load: LoadRatio) -> i64 {
    let weights = &class.weights;
    let share = u64::from(load.used) * 1_000 / u64::from(load.capacity.max(1));
    let tiers = u64::from(agent.profile.tier.saturating_sub(1));
    let taken =
        [weights.load_ms.saturating_mul(share) / 1_000, weights.tier_ms.saturating_mul(tiers)];
    let taken = taken.into_iter().fold(0, u64::saturating_add);
    let added = weights.skill_ms.saturating_mul(level_sum(class, agent));
    signed(agent.idle_since.0).saturating_add(signed(taken)).saturating_sub(signed(added))
}

/// Returns true if an agent meets all of the requirements.
pub fn is_eligible(agent: &Agent, requires: &[Requirement]) -> bool {
    let mut requires = requires.iter();
    requires.all(|requirement| requirement.is_met_by(&agent.profile))
}

impl State {
    /// Returns the sites that may serve customers of an account under the active routing
    /// configuration.
    pub fn residency_of(&self, account: &AccountId) -> &Residency {
        self.residency_at_version(self.meta.config_version, account)
    }

    /// Returns the sites that may serve a channel account's customers (its data residency) under a
    /// given routing configuration version. If that version removed the account, conversations that
    /// were already open keep their restriction.
    pub(crate) fn residency_at_version(
        &self,
        version: RoutingConfigVersion,
        account: &AccountId,
    ) -> &Residency {
        let config = self.routing_config_at(version);
        let found = config.and_then(|config| config.channel_accounts.get(account));
        let retained = || self.meta.retained_residency.get(&version)?.get(account);
        let bound = found.map(|found| &found.residency).or_else(retained);
        bound.unwrap_or(Residency::ANYWHERE)
    }

    /// Returns true if an agent is a member of a queue under the active routing configuration. A
    /// removed queue keeps its last members, and an unknown one has none.
    pub fn is_member(&self, agent: &AgentId, queue: &QueueId) -> bool {
        let known = self.routing_config().zip(self.queue_config(self.meta.config_version, queue));
        known.is_some_and(|(config, rules)| config.is_member(agent, rules))
    }

    /// Returns true if an agent has the skills and the membership that a routing class requires.
    pub(crate) fn belongs_to_class(&self, agent: &Agent, class: &ClassKey) -> bool {
        is_eligible(agent, &class.requires)
            && class.members_of.as_ref().is_none_or(|queue| self.is_member(&agent.name, queue))
    }

    /// Returns how many chats an agent has, and how many they can have at a time if all further
    /// ones are web chats. Calls and interruptible work are no chats.
    pub fn chat_load(&self, agent: &Agent) -> (u32, u32) {
        let parts = self.indexes.agents.get(&agent.name).map(|index| &index.load.channels);
        let mut count = 0_u32;
        let mut web_count = 0;
        let mut free_units = agent.profile.capacity;
        for part in parts.into_iter().flatten() {
            if !self.channel(&part.channel).interruptible && !part.channel.is_voice() {
                count = count.saturating_add(part.count);
                free_units = free_units.saturating_sub(part.used);
            }
            if part.channel.as_str() == WEB_CHANNEL {
                web_count = part.count;
            }
        }
        let Ok(name) = ChannelId::new(WEB_CHANNEL) else {
            return (count, count);
        };
        let configured = self.routing_config().and_then(|config| config.channels.get(&name));
        let web = configured.unwrap_or(&ChannelConfig::WEB);
        let by_units = free_units.checked_div(web.cost).unwrap_or(SPARE_CAPACITY_MAX);
        let limit = if web.exclusive { Some(1) } else { count_max(web, &agent.profile, &name) };
        let by_count = limit.map_or(by_units, |limit| limit.saturating_sub(web_count));
        (count, count.saturating_add(by_units.min(by_count)))
    }

    /// Returns true if agents at `site` may serve a conversation.
    pub(crate) fn may_serve_at(&self, site: &SiteId, conversation: &Conversation) -> bool {
        self.residency_of(&conversation.account).allows(site)
    }
}

/// Returns how many conversations on a channel a ready agent handles at once if they do nothing else.
pub(crate) fn concurrency_max(state: &State, agent: &Agent, load: &Load, name: &ChannelId) -> u32 {
    if agent.backoff(name).is_some_and(|backoff| backoff.not_responding) {
        return 0;
    }
    let channel = state.channel(name);
    let by_units = agent.profile.capacity.checked_div(channel.cost).unwrap_or(SPARE_CAPACITY_MAX);
    let limits = [
        count_max(channel, &agent.profile, name),
        channel.exclusive.then_some(1),
        Some(agent.room_within_limits(state, &Load::default(), name)),
        // At its limit, a contract only lets the agent replace a conversation that ends.
        state.is_contract_full(agent).then_some(load.count),
    ];
    limits.into_iter().flatten().fold(by_units.min(SPARE_CAPACITY_MAX), u32::min)
}

/// Returns the lower of the channel's and the agent's limit on concurrent conversations.
fn count_max(channel: &ChannelConfig, profile: &AgentProfile, name: &ChannelId) -> Option<u32> {
    match (channel.count_max, profile.count_max.get(name)) {
        (Some(channels), Some(own)) => Some(channels.min(*own)),
        (limit, own) => limit.or(own.copied()),
    }
}

/// Returns the capacity units that another conversation on `channel` would use, or why the agent
/// has no capacity for it. Ignores the agent's status.
pub(crate) fn check_capacity(
    state: &State,
    agent: &Agent,
    load: &Load,
    channel: &ChannelId,
) -> Result<u32, Exclusion> {
    let cost = check_own_capacity(state, agent, load, channel)?;
    if state.is_contract_full_at_load(agent, load) { Err(Exclusion::Contract) } else { Ok(cost) }
}

/// Like `check_capacity`, but ignores outsourcer contract limits.
fn check_own_capacity(
    state: &State,
    agent: &Agent,
    load: &Load,
    channel: &ChannelId,
) -> Result<u32, Exclusion> {
    let channel_config = state.channel(channel);
    let count = load.count_for_channel(channel);
    let count_max = count_max(channel_config, &agent.profile, channel);
    let competing = load.competing_with(state, channel);
    let fits = competing.used.saturating_add(channel_config.cost) <= agent.profile.capacity
        || mutant!(CapacityIgnored);
    let alone = !channel_config.exclusive || competing.count == 0;
    if !fits || !alone || competing.has_exclusive || count_max.is_some_and(|limit| count >= limit) {
        return Err(Exclusion::AtCapacity);
    }
    Ok(channel_config.cost)
}

/// Returns how many more conversations on `channel` an agent can take now, up to
/// `SPARE_CAPACITY_MAX`.
pub(crate) fn spare_capacity(
    state: &State,
    agent: &Agent,
    load: &Load,
    channel: &ChannelId,
) -> u32 {
    if state.is_contract_full(agent) { 0 } else { own_spare_capacity(state, agent, load, channel) }
}

/// Like `spare_capacity`, but ignores outsourcer contract limits.
pub(crate) fn own_spare_capacity(
    state: &State,
    agent: &Agent,
    load: &Load,
    channel: &ChannelId,
) -> u32 {
    let cost = check_accepts_work(state, agent, load, channel)
        .and_then(|()| check_own_capacity(state, agent, load, channel));
    let Ok(cost) = cost else {
        return 0;
    };
    if is_kept_from_shared_work(state, agent, channel) {
        return 0;
    }
    let channel_config = state.channel(channel);
    if channel_config.exclusive {
        return 1;
    }
    let left = agent.profile.capacity.saturating_sub(load.competing_with(state, channel).used);
    let by_units = left.checked_div(cost).unwrap_or(SPARE_CAPACITY_MAX);
    let by_count = count_max(channel_config, &agent.profile, channel)
        .map_or(SPARE_CAPACITY_MAX, |limit| limit.saturating_sub(load.count_for_channel(channel)));
    let by_count = by_count.min(agent.room_within_limits(state, load, channel));
    if mutant!(CapacityIgnored) {
        by_count.min(SPARE_CAPACITY_MAX)
    } else {
        by_units.min(by_count).min(SPARE_CAPACITY_MAX)
    }
}

/// Returns true if a waiting call keeps an agent from the shared queues of `channel`.
pub(crate) fn is_kept_from_shared_work(state: &State, agent: &Agent, channel: &ChannelId) -> bool {
    state.kept_for(&agent.name).is_some_and(|call| {
        state.delays_calls(channel) || (call == KeptFor::OwnCall && channel.is_voice())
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
    let units = can_take_back(state, agent, load, channel)?;
    if state.kept_for(&agent.name).is_some() && state.delays_calls(channel) {
        Err(Exclusion::KeptForCall)
    } else {
        Ok(units)
    }
}

/// Like `can_take`, for a conversation that the agent has on hold. It is not a new chat, so a
/// waiting call does not keep it from them.
pub(crate) fn can_take_back(
    state: &State,
    agent: &Agent,
    load: &Load,
    channel: &ChannelId,
) -> Result<u32, Exclusion> {
    check_accepts_work(state, agent, load, channel)?;
    check_capacity(state, agent, load, channel)
}

/// Checks the conditions for taking new work on `channel`, other than the agent's capacity.
pub(crate) fn check_accepts_work(
    state: &State,
    agent: &Agent,
    load: &Load,
    channel: &ChannelId,
) -> Result<(), Exclusion> {
    if agent.retired {
        return Err(Exclusion::Retired);
    }
    if !agent.is_reachable() && !mutant!(OfferToLost) {
        return Err(Exclusion::Unreachable);
    }
    if !agent.wants_work() {
        return Err(Exclusion::NotReady);
    }
    if agent.shift != Shift::On {
        return Err(Exclusion::OffShift);
    }
    if let Some(pause) = agent.backoff(channel) {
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
    if agent.room_within_limits(state, load, channel) == 0 {
        return Err(Exclusion::AtCapacity);
    }
    Ok(())
}
