//! An index of the number of agents on duty for each queue, by site, channel and overflow step. It gives
//! the state machine the answers of [`State::may_serve`] without a scan.
//!
//! The counts are updated in the same step as the agent records, and query time does not grow with
//! the number of agents. Agents are counted once per distinct set of requirements, so an update does
//! not grow with the number of queues that overflow to the same agents.
//!
//! See `routing_classes` for which agents have free capacity.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use types::ids::{ChannelId, QueueId, SiteId};
use types::routing_config::{QueueConfig, Requirement, Residency};

use super::Agent;
use super::capacity::is_eligible;
use crate::conversation::Conversation;
use crate::state::State;

/// The work whose staffing is queried: a queue, the number of overflow steps that relax its
/// requirements, and the sites that may serve it.
#[derive(Clone, Copy)]
struct StaffingQuery<'w> {
    queue: &'w QueueId,
    step: u8,
    residency: &'w Residency,
    /// The channel that the agents must take, or `None` for the queue as a whole.
    channel: Option<&'w ChannelId>,
}

/// Where an agent works, and which channels they never take.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Post {
    site: SiteId,
    barred_channels: Arc<[ChannelId]>,
}

impl Post {
    fn suits(&self, work: StaffingQuery<'_>) -> bool {
        work.residency.allows(&self.site)
            && work.channel.is_none_or(|channel| !self.barred_channels.contains(channel))
    }
}

/// The agents on duty at each post, for each key. Zero counts are omitted.
type Counts<K> = BTreeMap<K, BTreeMap<Post, StaffingCount>>;

/// The degree to which an agent is available for more work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum DutyLevel {
    /// The agent is signed out, unresponsive for too long, or off shift.
    #[default]
    Absent,
    /// The agent is on duty.
    Present,
    /// The agent is on duty and accepts work, now or after their current work.
    Ready,
}

/// One agent's contribution to the staffing index.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct StaffingEntry {
    duty_level: DutyLevel,
    /// The agent's post, or `None` before it is first computed.
    post: Option<Post>,
    /// The sets of requirements that the agent meets.
    meets: Vec<Arc<[Requirement]>>,
    /// The queues and overflow steps whose requirements the agent meets, but of which they are no
    /// member.
    excluded: Vec<(QueueId, u8)>,
    /// The value of the `StaffingIndex`'s configuration change counter when the entry was computed,
    /// used to detect that it is stale.
    computed_at: Option<u64>,
}

/// The number of agents on duty for each queue.
#[derive(Debug, Clone, Default)]
pub(crate) struct StaffingIndex {
    /// The agents who meet each set of requirements.
    counts: Counts<Arc<[Requirement]>>,
    /// The agents in `counts` who are no members of a queue, by overflow step.
    excluded: Counts<(QueueId, u8)>,
    /// The distinct sets of requirements in the active routing configuration, once computed.
    requirement_sets: Option<Vec<Arc<[Requirement]>>>,
    /// A counter that increases whenever the routing configuration changes.
    generation: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct StaffingCount {
    present: usize,
    ready: usize,
}

/// Compares only the agent counts, not the configuration change counter (`generation`).
impl PartialEq for StaffingIndex {
    fn eq(&self, other: &Self) -> bool {
        self.counts == other.counts && self.excluded == other.excluded
    }
}

impl DutyLevel {
    fn from_agent(agent: &Agent) -> Self {
        match (agent.is_present(), agent.takes_work()) {
            (_, true) => Self::Ready,
            (true, false) => Self::Present,
            (false, false) => Self::Absent,
        }
    }
}

impl StaffingIndex {
    /// Records that the routing configuration changed, so that every agent is recounted.
    pub(crate) fn config_changed(&mut self) {
        self.generation += 1;
        self.requirement_sets = None;
    }

    /// Returns a counter that changes whenever the routing configuration does.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn insert(&mut self, entry: &StaffingEntry) {
        if let Some(post) = entry.post_on_duty() {
            add(&mut self.counts, &entry.meets, post, entry.duty_level);
            add(&mut self.excluded, &entry.excluded, post, entry.duty_level);
        }
    }

    pub(crate) fn remove(&mut self, entry: &StaffingEntry) {
        if let Some(post) = entry.post_on_duty() {
            subtract(&mut self.counts, &entry.meets, post, entry.duty_level);
            subtract(&mut self.excluded, &entry.excluded, post, entry.duty_level);
        }
    }

    fn count(&self, rules: &QueueConfig, work: StaffingQuery<'_>, duty_level: DutyLevel) -> usize {
        let StaffingQuery { queue, step, .. } = work;
        let sum = |by_post: Option<&BTreeMap<Post, StaffingCount>>| -> usize {
            let allowed = by_post.into_iter().flatten().filter(|(post, _)| post.suits(work));
            let counts = allowed.map(|(_, count)| match duty_level {
                DutyLevel::Ready => count.ready,
                DutyLevel::Absent | DutyLevel::Present => count.present,
            });
            counts.sum()
        };
        let eligible = sum(self.counts.get(rules.requirements_at(step.into())));
        eligible.saturating_sub(sum(self.excluded.get(&(queue.clone(), step))))
    }
}

fn add<K: Ord + Clone>(counts: &mut Counts<K>, keys: &[K], post: &Post, duty_level: DutyLevel) {
    for key in keys {
        let count = counts.entry(key.clone()).or_default().entry(post.clone()).or_default();
        count.present += 1;
        count.ready += usize::from(duty_level == DutyLevel::Ready);
    }
}

fn subtract<K: Ord>(counts: &mut Counts<K>, keys: &[K], post: &Post, duty_level: DutyLevel) {
    for key in keys {
        let Some(by_post) = counts.get_mut(key) else {
            continue;
        };
        if let Some(count) = by_post.get_mut(post) {
            count.present = count.present.saturating_sub(1);
            count.ready = count.ready.saturating_sub(usize::from(duty_level == DutyLevel::Ready));
            if count.present == 0 {
                by_post.remove(post);
            }
        }
        if by_post.is_empty() {
            counts.remove(key);
        }
    }
}

impl StaffingEntry {
    /// Records that the agent's profile has changed, so that the next update recounts the agent.
    pub(crate) fn invalidate(&mut self) {
        self.computed_at = None;
    }

    /// Returns a key that is equal for agents on duty who may serve the same customers.
    pub(crate) fn eligibility(&self) -> impl Ord + '_ {
        (&self.post, &self.meets, &self.excluded)
    }

    /// Returns the post under which the agent is counted, or `None` if the agent is absent.
    fn post_on_duty(&self) -> Option<&Post> {
        self.post.as_ref().filter(|_| self.duty_level != DutyLevel::Absent)
    }
}

impl State {
    /// Returns true if an agent on duty may serve a conversation at some overflow step. Format 10
    /// ignored the channel.
    pub(crate) fn is_staffed(&self, conversation: &Conversation) -> bool {
        let work = StaffingQuery {
            queue: &conversation.queue,
            step: u8::MAX,
            residency: self.residency_of(&conversation.account),
            channel: (!self.has_format_10_rules()).then_some(&conversation.channel),
        };
        self.count_on_duty(work, DutyLevel::Present) > 0
    }

    /// Returns the fewest overflow steps at which a local agent at an allowed site is signed in and
    /// eligible for a queue, or `None` if there is no such agent at any step.
    pub fn staffed_from(&self, queue: &QueueId, residency: &Residency) -> Option<u8> {
        self.first_staffed_step(queue, residency, DutyLevel::Present)
    }

    /// Like `staffed_from`, but counts only ready agents, even if busy, so that conversations do
    /// not wait for agents on a break.
    pub fn served_from(&self, queue: &QueueId, residency: &Residency) -> Option<u8> {
        self.first_staffed_step(queue, residency, DutyLevel::Ready)
    }

    fn first_staffed_step(
        &self,
        queue: &QueueId,
        residency: &Residency,
        duty_level: DutyLevel,
    ) -> Option<u8> {
        let rules = self.routing_config()?.queues.get(queue)?;
        let mut steps = 0..=last_step(rules.overflow.len());
        let staffing = &self.indexes.staffing;
        steps.find(|&step| {
            staffing.count(
                rules,
                StaffingQuery { queue, step, residency, channel: None },
                duty_level,
            ) > 0
        })
    }

    /// Returns true if a ready agent, even a busy one, is eligible for a queue on any channel.
    pub(crate) fn has_ready_agent(&self, queue: &QueueId, step: u8, residency: &Residency) -> bool {
        let work = StaffingQuery { queue, step, residency, channel: None };
        self.count_on_duty(work, DutyLevel::Ready) > 0
    }

    /// Returns the number of agents who are eligible for the work, at `duty_level` or above.
    fn count_on_duty(&self, work: StaffingQuery<'_>, duty_level: DutyLevel) -> usize {
        let rules = self.routing_config().and_then(|config| config.queues.get(work.queue));
        let Some(rules) = rules else { return 0 };
        let step = work.step.min(last_step(rules.overflow.len()));
        self.indexes.staffing.count(rules, StaffingQuery { step, ..work }, duty_level)
    }

    /// Returns the number of agents who are eligible for the work and on duty, but not ready.
    pub(crate) fn agents_not_ready(&self, queue: &QueueId, step: u8, residency: &Residency) -> u32 {
        let work = StaffingQuery { queue, step, residency, channel: None };
        let count = |duty_level| self.count_on_duty(work, duty_level);
        let not_ready = count(DutyLevel::Present).saturating_sub(count(DutyLevel::Ready));
        u32::try_from(not_ready).unwrap_or(u32::MAX)
    }

    /// Updates an agent's contribution to the index from their current record.
    pub(crate) fn update_staffing(&mut self, agent: &Agent, entry: &mut StaffingEntry) {
        let (duty_level, generation) =
            (DutyLevel::from_agent(agent), self.indexes.staffing.generation);
        let is_known = duty_level == DutyLevel::Absent || entry.computed_at == Some(generation);
        if duty_level == entry.duty_level && is_known {
            return;
        }
        self.indexes.staffing.remove(entry);
        entry.duty_level = duty_level;
        if !is_known {
            entry.post = Some(self.post_of(agent));
            let sets = self.requirement_sets().iter();
            entry.meets = sets.filter(|set| is_eligible(agent, set)).cloned().collect();
            entry.excluded = self.excluded_work(agent);
            entry.computed_at = Some(generation);
        }
        self.indexes.staffing.insert(entry);
    }

    fn post_of(&self, agent: &Agent) -> Post {
        let channels = self.routing_config().into_iter().flat_map(|config| &config.channels);
        let barred = channels.filter(|(name, rules)| !agent.profile.takes_channel(name, rules));
        Post {
            site: agent.profile.site.clone(),
            barred_channels: barred.map(|(name, _)| name.clone()).collect(),
        }
    }

    /// Returns the distinct sets of requirements of all queues and overflow steps in the active
    /// routing configuration.
    fn requirement_sets(&mut self) -> &[Arc<[Requirement]>] {
        let config = self.routing_configs.get(&self.meta.config_version);
        self.indexes.staffing.requirement_sets.get_or_insert_with(|| {
            let mut sets: BTreeSet<&[Requirement]> = BTreeSet::new();
            for rules in config.into_iter().flat_map(|config| config.queues.values()) {
                sets.extend((0..=rules.overflow.len()).map(|step| rules.requirements_at(step)));
            }
            sets.into_iter().map(Arc::<[Requirement]>::from).collect()
        })
    }

    /// Returns every queue and overflow step whose requirements an agent meets, but of which they are
    /// no member.
    fn excluded_work(&self, agent: &Agent) -> Vec<(QueueId, u8)> {
        let mut work = Vec::new();
        let queues = self.routing_config().into_iter().flat_map(|config| &config.queues);
        for (queue, rules) in queues {
            if self.is_member(&agent.name, queue) {
                continue;
            }
            let steps = 0..=last_step(rules.overflow.len());
            let met =
                steps.filter(|step| is_eligible(agent, rules.requirements_at((*step).into())));
            work.extend(met.map(|step| (queue.clone(), step)));
        }
        work
    }
}

fn last_step(steps: usize) -> u8 {
    u8::try_from(steps).unwrap_or(u8::MAX)
}
