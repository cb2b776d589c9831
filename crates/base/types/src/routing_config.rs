//! The routing configuration: queues, skills, agent profiles, channels and policies.
//!
//! A cell can adopt any configuration that passes the topology's `validate` function. The `codec`
//! crate reads and writes the TOML form, and the `acd` crate handles adoption.

pub mod customer;
pub mod requirement;
pub mod staff;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde::Serialize;

use crate::expression::{Attribute, Expression, ValueType};
use crate::ids::{
    AccountId, AgentId, AttributeId, ChannelId, HoursId, IntentId, LanguageId, QueueId,
    RoutingConfigVersion, SiteId, SkillId, TenantId,
};
use crate::time_units::DAY_MS;

pub use customer::{
    ATTRIBUTES_MAX, AttributeConfig, AttributeError, AttributeType, BUILT_IN_ATTRIBUTES,
    CustomerAttribute, IntakeCriteria, RecentContacts,
};
pub use customer::{FLAGS, parse_range};
pub use requirement::{
    AgentAttribute, ExpectedWaitTrigger, LEVEL_MAX, OverflowStep, OverflowTrigger, Pool,
    QUEUE_REINFORCEMENT, QueueDepthTrigger, Requirement, TIER_MAX, are_implied,
};
pub use staff::{QueueStaff, TIER_KEYS};

/// A skill or language proficiency, from 1 (basic) to 5 (expert or native).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct Level(pub u8);

/// A strict priority class. Conversations in a lower class wait for those in a higher one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub enum Priority {
    /// Served before all other conversations.
    Urgent,
    /// Served before normal conversations.
    High,
    /// The default priority.
    Normal,
    /// Served only when nothing else is waiting.
    Low,
}

/// How a queue selects among the available eligible agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub enum Strategy {
    /// Selects the agent with the fewest current conversations. Ties go to the agent whose last
    /// conversation ended longest ago.
    LongestIdle,
    /// Selects the agent with the lowest share of capacity in use. Ties go to the longest idle.
    LeastLoad,
    /// Selects the agent whose last offer was longest ago.
    RoundRobin,
    /// Selects the agent with the highest levels in the queue's initial requirements. Ties go to
    /// the longest idle.
    BestSkill,
    /// Selects agents by the tier number in their profile: tier 1 first, then tier 2, then tier 3.
    /// Ties go to the longest idle.
    TierOrder,
    /// Selects the agent with the longest idle time, adjusted for load, skill and tier.
    Weighted,
}

/// The adjustments that `Strategy::Weighted` makes to an agent's idle time, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct StrategyWeights {
    /// Subtracted in proportion to the agent's load. The full amount applies at full capacity.
    pub load_ms: u64,
    /// Added for each level of a required skill or language.
    pub skill_ms: u64,
    /// Subtracted for each tier above tier 1.
    pub tier_ms: u64,
}

/// What happens to an active conversation when its agent is lost (disconnected for too long).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnAgentLost {
    /// Keeps the conversation with the agent until they reconnect.
    Hold,
    /// Requeues the conversation with its original age, preferring the same agent if they reconnect
    /// in time. This also applies to a conversation that is on hold while the customer awaits a
    /// reply.
    Requeue,
    /// Notifies the customer and the supervisor, but does not reassign the conversation.
    Notify,
}

/// What a site that cannot reach a quorum does with a customer's message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WhenIsolated {
    /// Refuses the message.
    Refuse,
    /// Stores the message on the node's disk, tells the customer that it is spooled (not yet
    /// delivered), and forwards it once the site reconnects.
    Spool,
}

/// How a queue's conversations reach agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Distribution {
    /// The queue makes offers, and agents cannot pick from it.
    Push,
    /// Agents pick. Only a conversation that waits for a specific agent is offered.
    Pick,
    /// The queue makes offers, and agents may also pick.
    Both,
}

/// How wrap-up (after-contact work) ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum WrapUpMode {
    /// The agent can finish immediately. Wrap-up ends automatically at the time limit.
    Optional,
    /// Only the agent can end wrap-up.
    Mandatory,
    /// Wrap-up ends at the time limit, or earlier if the agent finishes.
    TimeBoxed,
    /// Wrap-up ends at the time limit and cannot be ended earlier.
    TimeBoxedWithoutExit,
    /// There is wrap-up only if the agent requests it.
    OnRequest,
}

/// The formula for a queue's service level, one of six that are common in the industry. "In time"
/// means within the threshold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceLevelDefinition {
    /// (answered in time + abandoned in time) / (answered + abandoned).
    EarlyAbandonsPositive,
    /// Answered in time / answered.
    AnsweredOnly,
    /// Answered in time / (answered + abandoned).
    AllAbandonsNegative,
    /// Answered in time / (answered + abandoned after the threshold). This is the default.
    LateAbandonsNegative,
    /// (answered in time + short abandons) / (answered + abandoned).
    ShortAbandonsPositive,
    /// Answered in time / (answered + abandoned - short abandons).
    ShortAbandonsExcluded,
}

impl ServiceLevelDefinition {
    /// All definitions, in the order in which `docs/reference/routing.md` numbers them from 1.
    pub const ALL: [Self; 6] = [
        Self::EarlyAbandonsPositive,
        Self::AnsweredOnly,
        Self::AllAbandonsNegative,
        Self::LateAbandonsNegative,
        Self::ShortAbandonsPositive,
        Self::ShortAbandonsExcluded,
    ];

    /// Returns the definition's number in `docs/reference/routing.md`, from 1 to 6.
    pub fn number(self) -> u32 {
        let found = (1..).zip(Self::ALL).find(|(_, one)| *one == self);
        found.map_or(0, |(number, _)| number)
    }
}

/// The timers of a queue. All durations are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueTimers {
    /// How long an agent has to accept an offer before it expires.
    pub offer_ms: u64,
    /// The number of consecutive missed offers after which an agent is marked as not responding on
    /// the channel (RONA).
    pub max_missed_offers: u32,
    /// The initial pause in offers to an agent after a missed offer. It doubles with each further
    /// miss.
    pub missed_offer_backoff_ms: u64,
    /// The maximum pause after missed offers.
    pub missed_offer_backoff_max_ms: u64,
    /// How long an agent can take for the first reply before a warning.
    pub first_reply_warn_ms: u64,
    /// How long an agent can take for the first reply before the conversation is requeued at its
    /// original position.
    pub first_reply_reclaim_ms: u64,
    /// How long the customer can be idle in an active conversation before a warning.
    pub customer_idle_warning_ms: u64,
    /// How long the customer can be idle in an active conversation before it is put on hold.
    pub customer_idle_hold_ms: u64,
    /// How long an agent with a conversation from this queue can miss heartbeats before being
    /// marked as lost, which triggers the queue's `on_agent_lost` action.
    pub agent_lost_ms: u64,
    /// How long a requeued or resumed conversation waits for the agent who had it before other
    /// agents can take it.
    pub preferred_agent_wait_ms: u64,
    /// The time limit for wrap-up (after-contact work).
    pub wrap_up_ms: u64,
    /// How long a conversation can stay on hold before it is closed.
    pub hold_close_ms: u64,
}

/// A queue's service level objective.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceLevel {
    /// The longest wait that counts as answered in time, in milliseconds.
    pub threshold_ms: u64,
    /// The target share of conversations answered in time, in thousandths.
    pub target_permille: u32,
    /// The formula that computes the service level.
    pub definition: ServiceLevelDefinition,
}

/// A queue's customer-facing messages. The strings are reference-counted, so showing one does not
/// copy it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct QueueTexts {
    /// Shown when the conversation enters the queue.
    pub greeting: Arc<str>,
    /// Shown when the queue is full.
    pub full: Arc<str>,
    /// Shown when the queue is paused.
    pub paused: Arc<str>,
    /// Shown when no eligible agent is signed in.
    pub no_agents: Arc<str>,
    /// Shown outside the opening hours. `{opens}` is replaced by the next opening time in the
    /// customer's time zone.
    pub closed: Arc<str>,
}

/// Last-agent routing: a returning customer waits for a limited time for the agent who served them
/// last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StickyRouting {
    /// Applies only if the previous conversation ended within this many milliseconds.
    pub within_ms: u64,
    /// The maximum wait for that agent, in milliseconds. After that any eligible agent can be
    /// assigned, and the conversation keeps its queue position.
    pub wait_ms: u64,
    /// How available the customer's last agent must be for the customer to wait for them.
    pub only_if: StickyCondition,
}

/// The availability that the last agent must have for a returning customer to wait. An agent in
/// another cell is tried only once, immediately.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StickyCondition {
    /// The agent can take the conversation right now.
    Free,
    /// The agent is accepting work but may be busy.
    Ready,
    /// The agent is signed in and connected but may be on a break.
    LoggedIn,
}

/// Maximum number of agents that one conversation is offered to at once. Each offer adds a routing
/// decision to the conversation's history, which retains only eight.
pub const SIMULTANEOUS_OFFERS_MAX: u8 = 5;

/// The configuration of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueConfig {
    /// The members, the privacy and the escalation tiers. No overflow step relaxes membership.
    pub staff: QueueStaff,
    /// The requirements that an agent must meet, sorted and without duplicates.
    pub requires: Vec<Requirement>,
    /// The overflow steps, which make more agents eligible as a conversation waits. Ordered by
    /// delay.
    pub overflow: Vec<OverflowStep>,
    /// The priority class of the queue's conversations.
    pub priority: Priority,
    /// How an agent is selected.
    pub strategy: Strategy,
    /// The weights for `Strategy::Weighted`. They must be zero for other strategies.
    pub weights: StrategyWeights,
    /// How many agents are offered a conversation at the same time, from 1 to
    /// `SIMULTANEOUS_OFFERS_MAX`. The first to accept gets it. Additional offers go only to agents
    /// that no other waiting conversation could use.
    pub simultaneous_offers: u8,
    /// Whether the queue makes offers, lets agents pick, or both.
    pub distribution: Distribution,
    /// The maximum number of waiting conversations. Beyond it, the queue is full.
    pub waiting_max: u32,
    /// Whether the queue is paused. A paused queue neither accepts nor assigns conversations.
    pub paused: bool,
    /// The opening hours for new conversations, or `None` if the queue is always open.
    /// Conversations that are already waiting are still served after closing time.
    pub hours: Option<HoursId>,
    /// The settings for last-agent routing, or `None` to disable it.
    pub sticky: Option<StickyRouting>,
    /// What happens to an active conversation when its agent is lost (disconnected for too long).
    pub on_agent_lost: OnAgentLost,
    /// What a site that cannot reach a quorum does with customers' messages.
    pub when_isolated: WhenIsolated,
    /// How wrap-up ends.
    pub wrap_up: WrapUpMode,
    /// The queue's timers.
    pub timers: QueueTimers,
    /// The queue's service level objective.
    pub service_level: ServiceLevel,
    /// The maximum boost of a conversation in this queue. A boost is a head start in the queue, in
    /// milliseconds of waiting time.
    pub boost_max_ms: u64,
    /// The cost of using an agent at another site, expressed in milliseconds of waiting. A
    /// conversation that is likely to be served locally within this time waits up to this long for
    /// a local agent.
    pub local_wait_ms: u64,
    /// Overrides `local_wait_ms` for agents at specific sites.
    pub local_wait_by_site_ms: BTreeMap<SiteId, u64>,
    /// Additional costs, in milliseconds of waiting, for using agents at other sites who match a
    /// condition.
    pub costs: Vec<AgentCost>,
    /// The queue's customer-facing messages.
    pub texts: QueueTexts,
}

/// Opening hours, as written in `routing.toml`. The cell's leader evaluates them, because the state
/// machine has no clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HoursConfig {
    /// The IANA time zone in which the times are given.
    pub time_zone: String,
    /// The days and their hours, such as `mon-fri 08:00-20:00` or `2026-12-25 closed`.
    pub open: Vec<String>,
}

/// The configuration of a channel type, including how much agent capacity it uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChannelConfig {
    /// The capacity units that one conversation uses.
    pub cost: u32,
    /// The maximum number of concurrent conversations on this channel per agent, or `None` if only
    /// capacity limits them.
    pub count_max: Option<u32>,
    /// Whether a conversation on this channel blocks all other work for the agent.
    pub exclusive: bool,
    /// Whether an agent can put such work aside. Its load is ignored when work on a channel that is
    /// not interruptible is admitted.
    pub interruptible: bool,
    /// How long a waiting customer can be disconnected before the conversation counts as abandoned,
    /// in milliseconds.
    pub abandon_timeout_ms: u64,
    /// The abandon timeout that applies if an outage on our side disconnected the customer, in
    /// milliseconds.
    pub abandon_timeout_outage_ms: u64,
    /// A conversation that is abandoned within this many milliseconds counts as a short abandon,
    /// which some service level formulas do not count against the queue.
    pub short_abandon_ms: u64,
    /// Whether a visitor whose identity is not verified may open a conversation.
    pub anonymous_visitors: bool,
}

/// The configuration of a channel account: one mailbox, widget or messaging account that customers
/// write to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChannelAccountConfig {
    /// The account's channel type.
    pub channel: ChannelId,
    /// The account's home site. Its customers are hashed into that site's buckets, the partitions
    /// that decide which cell serves a customer.
    pub site: SiteId,
    /// The fallback queue for conversations that match no intake rule.
    pub queue: QueueId,
    /// A head start in the queue for every conversation on this account, such as a VIP account, in
    /// milliseconds of waiting time. It is capped at the queue's `boost_max_ms`.
    pub boost_ms: u64,
    /// The sites where the account's customer data may be stored and its customers served.
    pub residency: Residency,
}

/// A rule that selects the queue for a new conversation. The first matching rule applies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IntakeRule {
    /// The language to match, or `None` for any language.
    pub language: Option<LanguageId>,
    /// The channel to match, or `None` for any channel.
    pub channel: Option<ChannelId>,
    /// Criteria for the first message and the customer, or `None` to match all.
    pub criteria: Option<Box<IntakeCriteria>>,
    /// A topic that the conversation must have, or `None` for any topic.
    pub topic: Option<String>,
    /// The queue for matching conversations.
    pub queue: QueueId,
    /// A head start in the queue, in milliseconds of waiting time. It is added to the channel
    /// account's, and the sum is capped at the queue's `boost_max_ms`.
    pub boost_ms: u64,
    /// A priority class that overrides the queue's own in every queue that the conversation enters.
    pub priority: Option<Priority>,
}

/// An agent's profile.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AgentProfile {
    /// The name that customers see.
    pub display_name: String,
    /// The site where the agent works.
    pub site: SiteId,
    /// The agent's total capacity, in units.
    pub capacity: u32,
    /// The agent's skills and their levels.
    pub skills: BTreeMap<SkillId, Level>,
    /// The agent's languages and their levels.
    pub languages: BTreeMap<LanguageId, Level>,
    /// The maximum number of concurrent conversations per channel, where it is lower than the
    /// channel's own limit.
    pub count_max: BTreeMap<ChannelId, u32>,
    /// A free-form team name, used for grouping.
    pub team: String,
    /// The agent's tier, from 1 to 3. Queues that route by tier try tier 1 first.
    pub tier: u8,
    /// The workforce pool that the agent belongs to.
    pub pool: Pool,
    /// Labels that conditions can test, such as completed trainings.
    pub tags: BTreeSet<String>,
    /// The agent's working hours, or `None` if the agent can work at any time.
    pub shift: Option<HoursId>,
}

impl AgentProfile {
    /// Returns true if the agent could take a conversation on a channel if they had no other work. If
    /// not, waiting for the agent is pointless.
    pub fn takes_channel(&self, name: &ChannelId, channel: &ChannelConfig) -> bool {
        let limits = [channel.count_max, self.count_max.get(name).copied()];
        channel.cost <= self.capacity && !limits.contains(&Some(0))
    }
}

/// Agent heartbeat timeouts and other limits that apply to the whole contact center. Durations are
/// in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoutingPolicy {
    /// The interval at which agents' clients send heartbeats.
    pub heartbeat_ms: u64,
    /// How long an agent can miss heartbeats before being marked as suspect, which stops new offers
    /// to them.
    pub agent_suspect_timeout_ms: u64,
    /// How long an agent can miss heartbeats before being marked as lost (disconnected for too
    /// long), unless the queue of one of their conversations overrides it.
    pub agent_lost_timeout_ms: u64,
    /// How long an agent can miss heartbeats before being marked as lost while the agent's site is
    /// down.
    pub agent_lost_site_down_timeout_ms: u64,
    /// The maximum number of commands per customer within `customer_window_ms`. Further commands
    /// are refused. 0 disables the limit.
    pub customer_commands_max: u32,
    /// The window of the per-customer rate limit.
    pub customer_window_ms: u64,
    /// The minimum number of a queue's offers that must expire within 60 s to count as an expiry
    /// spike. During a spike, missed offers do not change agents' states, such as marking them as
    /// not responding.
    pub expiry_spike_min: u32,
    /// The share of a queue's offers, in thousandths, that must expire for an expiry spike, during
    /// which missed offers do not change agents' states. The share must be exceeded.
    pub expiry_spike_permille: u32,
    /// How long a recovered site must be healthy before it fails back. 0 selects the default.
    pub failback_ms: u64,
    /// The interval between offers to an agent who has just signed in, until their load matches
    /// that of the other agents. 0 disables the ramp-up.
    pub login_ramp_up_ms: u64,
}

/// A complete routing configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoutingConfig {
    /// The tenant. It is `default` in a single-tenant cluster.
    pub tenant: TenantId,
    /// The sites, by ID.
    pub sites: BTreeMap<SiteId, SiteRoutingConfig>,
    /// The present ID of each renamed site, by the former ID that older data still has. The control
    /// group carries this from version to version, and it is not part of the text.
    pub former_sites: BTreeMap<SiteId, SiteId>,
    /// The defined skills and their descriptions.
    pub skills: BTreeMap<SkillId, String>,
    /// The defined languages and their display names.
    pub languages: BTreeMap<LanguageId, String>,
    /// The channel types, by name.
    pub channels: BTreeMap<ChannelId, ChannelConfig>,
    /// The channel accounts, by name.
    pub channel_accounts: BTreeMap<AccountId, ChannelAccountConfig>,
    /// The customer attributes that clients can set, with their allowed values.
    pub attributes: BTreeMap<AttributeId, AttributeConfig>,
    /// The intents that messages are classified into, each with example phrases.
    pub intents: BTreeMap<IntentId, Vec<String>>,
    /// The intake rules, in evaluation order.
    pub intake: Vec<IntakeRule>,
    /// The named opening hours that queues and agent shifts refer to.
    pub hours: BTreeMap<HoursId, HoursConfig>,
    /// The queues, by name.
    pub queues: BTreeMap<QueueId, QueueConfig>,
    /// The agent profiles, by agent ID.
    pub agents: BTreeMap<AgentId, AgentProfile>,
    /// The timeouts and limits for the whole contact center.
    pub policy: RoutingPolicy,
}

/// A routing configuration with its version number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VersionedRoutingConfig {
    /// The version number, which only increases.
    pub version: RoutingConfigVersion,
    /// The routing configuration.
    pub config: std::sync::Arc<RoutingConfig>,
}

impl IntakeRule {
    /// Returns an intake rule that routes every conversation to `queue`, with no head start in that
    /// queue.
    pub fn catch_all(queue: QueueId) -> Self {
        Self {
            language: None,
            channel: None,
            criteria: None,
            topic: None,
            queue,
            boost_ms: 0,
            priority: None,
        }
    }
}

impl QueueConfig {
    /// Returns the requirements after the last overflow step, which are the least strict.
    pub fn final_requirements(&self) -> &[Requirement] {
        self.requirements_at(self.overflow.len())
    }

    /// Returns true if the agent meets this queue's requirements, at the latest after the last
    /// overflow step. See [`RoutingConfig::is_member`] for membership.
    pub fn is_eligible(&self, agent: &AgentProfile) -> bool {
        let mut requires = self.final_requirements().iter();
        requires.all(|requirement| requirement.is_met_by(agent))
    }

    /// Returns what the queue requires of agents after `step` overflow steps, each of which relaxes
    /// the requirements. A larger number than there are steps selects the last step.
    pub fn requirements_at(&self, step: usize) -> &[Requirement] {
        let last = step.min(self.overflow.len()).checked_sub(1);
        let overflow_step = last.and_then(|last| self.overflow.get(last));
        overflow_step.map_or(&self.requires, |overflow_step| &overflow_step.requires)
    }
}

impl ChannelConfig {
    /// The defaults for web chat, which also apply to channels without defaults of their own.
    pub const WEB: Self = Self {
        cost: 25,
        count_max: None,
        exclusive: false,
        interruptible: false,
        abandon_timeout_ms: 120_000,
        abandon_timeout_outage_ms: 600_000,
        short_abandon_ms: 10_000,
        anonymous_visitors: true,
    };

    /// Returns the defaults for a channel name. `app` has its own, and so do `voice` and `email`
    /// with their variants, such as `email-sales`. All other channels use those of `web`. Only `web`,
    /// `app` and their variants admit anonymous visitors.
    pub fn defaults_for(name: &str) -> Self {
        let family = name.split('-').next();
        let defaults = match name {
            // A phone loses its connection more often than a browser does.
            "app" => Self { abandon_timeout_ms: 600_000, ..Self::WEB },
            _ if family == Some("voice") => {
                Self { cost: 100, exclusive: true, short_abandon_ms: 5_000, ..Self::WEB }
            }
            // An email sender is never connected while waiting, so use the longest allowed timeout.
            _ if family == Some("email") => Self {
                cost: 10,
                count_max: Some(3),
                interruptible: true,
                abandon_timeout_ms: 604_800_000,
                abandon_timeout_outage_ms: 604_800_000,
                ..Self::WEB
            },
            _ => Self::WEB,
        };
        Self { anonymous_visitors: matches!(family, Some("web" | "app")), ..defaults }
    }
}

impl QueueConfig {
    /// Returns the cost of using an agent at the remote `site`, in milliseconds of waiting.
    pub fn site_cost_ms(&self, site: Option<&SiteId>) -> u64 {
        let of_site = site.and_then(|site| self.local_wait_by_site_ms.get(site));
        of_site.copied().unwrap_or(self.local_wait_ms)
    }
}

impl Default for QueueConfig {
    /// Returns the settings for keys that the configuration omits. Any agent is eligible.
    fn default() -> Self {
        Self {
            staff: QueueStaff::default(),
            requires: Vec::new(),
            overflow: Vec::new(),
            priority: Priority::Normal,
            strategy: Strategy::LongestIdle,
            weights: StrategyWeights::default(),
            simultaneous_offers: 1,
            distribution: Distribution::Both,
            waiting_max: 1_000,
            paused: false,
            hours: None,
            sticky: None,
            on_agent_lost: OnAgentLost::Requeue,
            when_isolated: WhenIsolated::Refuse,
            wrap_up: WrapUpMode::Optional,
            timers: QueueTimers::default(),
            service_level: ServiceLevel::default(),
            boost_max_ms: 0,
            local_wait_ms: 0,
            local_wait_by_site_ms: BTreeMap::new(),
            costs: Vec::new(),
            texts: QueueTexts::default(),
        }
    }
}

impl Default for QueueTimers {
    /// Returns the default timers.
    fn default() -> Self {
        Self {
            offer_ms: 20_000,
            max_missed_offers: 2,
            missed_offer_backoff_ms: 10_000,
            missed_offer_backoff_max_ms: 60_000,
            first_reply_warn_ms: 60_000,
            first_reply_reclaim_ms: 120_000,
            customer_idle_warning_ms: 180_000,
            customer_idle_hold_ms: 600_000,
            agent_lost_ms: 60_000,
            preferred_agent_wait_ms: 30_000,
            wrap_up_ms: 60_000,
            hold_close_ms: DAY_MS,
        }
    }
}

impl Default for RoutingPolicy {
    /// Returns the default timeouts and limits.
    fn default() -> Self {
        Self {
            heartbeat_ms: 5_000,
            agent_suspect_timeout_ms: 15_000,
            agent_lost_timeout_ms: 60_000,
            agent_lost_site_down_timeout_ms: 15_000,
            customer_commands_max: 16,
            customer_window_ms: 10_000,
            expiry_spike_min: 10,
            expiry_spike_permille: 300,
            failback_ms: 0,
            login_ramp_up_ms: 0,
        }
    }
}

impl Default for ServiceLevel {
    /// Returns 80% within 20 s, using the default definition.
    fn default() -> Self {
        Self {
            threshold_ms: 20_000,
            target_permille: 800,
            definition: ServiceLevelDefinition::LateAbandonsNegative,
        }
    }
}

/// A site's settings in the routing configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteRoutingConfig {
    /// The site's display name.
    pub display_name: String,
    /// The site's IANA time zone.
    pub time_zone: String,
    /// The contractual limit on concurrent conversations for the site's agents in the `outsourcer`
    /// pool, or `None` for no limit.
    pub outsourced_max: Option<u32>,
    /// The limit on conversations per hour for the site's outsourced agents, including current
    /// conversations, or `None` for no limit.
    pub outsourced_per_hour: Option<u32>,
}

/// A set of allowed sites, or no restriction. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize)]
pub struct Residency(Option<Arc<BTreeSet<SiteId>>>);

impl Residency {
    /// No restriction: every site is allowed.
    pub const ANYWHERE: &'static Self = &Self(None);

    /// Creates a restriction to `sites`. An empty set means no restriction.
    pub fn restricted_to(sites: BTreeSet<SiteId>) -> Self {
        Self((!sites.is_empty()).then(|| Arc::new(sites)))
    }

    /// Returns true if `site` is allowed.
    pub fn allows(&self, site: &SiteId) -> bool {
        self.0.as_ref().is_none_or(|sites| sites.contains(site))
    }

    /// Returns the allowed sites in order, or nothing if there is no restriction.
    pub fn sites(&self) -> impl Iterator<Item = &SiteId> {
        self.0.iter().flat_map(|sites| sites.iter())
    }

    /// Returns true if there is no restriction.
    pub fn is_anywhere(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the sites that both residencies allow, which may be none.
    #[must_use]
    pub fn intersect(&self, other: &Self) -> Self {
        match (&self.0, &other.0) {
            (Some(one), Some(other)) => Self(Some(Arc::new(&**one & &**other))),
            (None, _) => other.clone(),
            (_, None) => self.clone(),
        }
    }
}

/// Formats as `fra, muc`, as `anywhere` if there is no restriction, or as `nowhere` if no site is
/// allowed.
impl fmt::Display for Residency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sites: Vec<&str> = self.sites().map(SiteId::as_str).collect();
        match (self.is_anywhere(), sites.is_empty()) {
            (true, _) => f.write_str("anywhere"),
            (_, true) => f.write_str("nowhere"),
            _ => f.write_str(&sites.join(", ")),
        }
    }
}

impl RoutingConfig {
    /// Returns the present ID of a site that stored data names.
    pub fn current_site<'a>(&'a self, stored: &'a str) -> &'a str {
        let renamed = self.former_sites.iter().find(|(former, _)| former.as_str() == stored);
        renamed.map_or(stored, |(_, present)| present.as_str())
    }

    /// Returns the residency of a channel account. An unknown account has no restriction.
    pub fn residency_of(&self, account: &AccountId) -> &Residency {
        let account = self.channel_accounts.get(account);
        account.map_or(Residency::ANYWHERE, |account| &account.residency)
    }
}

/// Maximum number of `AgentCost` rules per queue. Each is evaluated for every agent when a new
/// routing configuration is adopted.
pub const COSTS_MAX: usize = 16;

/// A cost for certain remote agents in addition to their site's cost, for example because they are
/// less fluent in the language or unfamiliar with the region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentCost {
    /// The condition that selects the agents.
    pub agents: Expression<AgentAttribute>,
    /// The additional cost, in milliseconds of waiting.
    pub ms: u64,
}

impl QueueConfig {
    /// Returns the sum of this queue's `AgentCost` rules that match an agent at another site, in
    /// milliseconds of waiting. It excludes the site's cost.
    pub fn agent_penalty_ms(&self, agent: &AgentProfile) -> u64 {
        let costs = self.costs.iter().filter(|cost| cost.agents.evaluate(agent));
        costs.fold(0, |sum, cost| sum.saturating_add(cost.ms))
    }

    /// Returns the total cost of a remote agent, including the site's cost, in milliseconds of
    /// waiting.
    pub fn cost_ms(&self, agent: &AgentProfile) -> u64 {
        let site_ms = self.site_cost_ms(Some(&agent.site));
        site_ms.saturating_add(self.agent_penalty_ms(agent))
    }

    /// Returns true if the cost can differ between agents.
    pub fn has_per_agent_costs(&self) -> bool {
        !self.costs.is_empty() || !self.local_wait_by_site_ms.is_empty()
    }

    /// Returns true if using a remote agent can have any cost.
    pub fn has_costs(&self) -> bool {
        self.local_wait_ms > 0
            || self.local_wait_by_site_ms.values().any(|ms| *ms > 0)
            || !self.costs.is_empty()
    }
}

impl RoutingConfig {
    /// Returns the queues in which the cost of using a remote agent can differ between agents of
    /// one site, in name order.
    fn queues_with_agent_costs(&self) -> impl Iterator<Item = (&QueueId, &QueueConfig)> {
        let queues = self.queues.iter();
        queues.filter(|(_, rules)| rules.has_per_agent_costs())
    }

    /// Precomputes an agent's cost for each queue with per-agent costs, so that it is not evaluated
    /// for every offer. Returns `None` if there is no such queue.
    pub fn agent_costs(&self, agent: &AgentProfile) -> Option<Arc<[u64]>> {
        let costs = self.queues_with_agent_costs().map(|(_, rules)| rules.cost_ms(agent));
        let per_queue: Arc<[u64]> = costs.collect();
        (!per_queue.is_empty()).then_some(per_queue)
    }

    /// Returns a queue's index in the result of `agent_costs`, or `None` if all agents cost the
    /// same in that queue.
    pub fn cost_index(&self, queue: &QueueId) -> Option<usize> {
        self.queues_with_agent_costs().position(|(priced, _)| priced == queue)
    }
}

/// An attribute of a conversation that a condition can test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ContactAttribute {
    /// `language`: the configured language that best matches the customer's, such as `en` for
    /// `en-US`. Empty if none matches.
    Language,
    /// `channel`: the conversation's channel type.
    Channel,
    /// `region`: the site of the channel account.
    Region,
    /// `site`: the site that received the request.
    Site,
    /// `topics`: the topics that the client supplied.
    Topics,
    /// `customer.level`: the values of a customer attribute. It is a set because an attribute, such
    /// as a tag, can have several values.
    Customer(AttributeId),
    /// `number.orders`: the largest value of a numeric customer attribute, or 0 if it is not set.
    Number(AttributeId),
}

impl Attribute for ContactAttribute {
    const NAMES: &'static [&'static str] =
        &["language", "channel", "region", "site", "topics", "customer.", "number."];

    fn lookup(name: &str, member: Option<&str>) -> Option<(Self, ValueType)> {
        let found = match (name, member) {
            ("language", None) => (Self::Language, ValueType::Text),
            ("channel", None) => (Self::Channel, ValueType::Text),
            ("region", None) => (Self::Region, ValueType::Text),
            ("site", None) => (Self::Site, ValueType::Text),
            ("topics", None) => (Self::Topics, ValueType::TextSet),
            ("customer", Some(of)) => {
                (Self::Customer(AttributeId::new(of).ok()?), ValueType::TextSet)
            }
            ("number", Some(of)) => (Self::Number(AttributeId::new(of).ok()?), ValueType::Number),
            _ => return None,
        };
        Some(found)
    }

    fn normalize(&self, literal: &str) -> Box<str> {
        match (self, LanguageId::new(literal)) {
            (Self::Topics, _) => crate::text::normalize_tag(literal).into(),
            (Self::Language, Ok(language)) => language.as_str().into(),
            _ => literal.into(),
        }
    }
}
