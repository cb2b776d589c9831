//! Limits and earned skills that apply to one agent in addition to the routing configuration.
//!
//! The leader derives them from control group records and proposes [`SetLimits`]. They restrict only
//! new work, so an agent may always resume their own conversation. Every cell holds every agent's
//! limits, because it needs the skills of remote agents. Only the agent's own cell counts their
//! conversations.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Serialize;
use types::ids::{AgentId, ChannelId, SkillId};
use types::routing_config::{AgentProfile, Level};

use crate::agent::Agent;
use crate::agent::capacity::Load;
use crate::state::State;

/// The limits and earned skills of one agent. The default changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Limits {
    /// The most conversations at once, on all channels together. A call may interrupt deferred work.
    pub concurrent_max: Option<u32>,
    /// The most conversations on `day`, whether finished or in progress.
    pub daily_max: Option<u32>,
    /// The current date at the agent's site as the number `YYYYMMDD`, or 0 without a daily limit.
    /// The count restarts when it increases.
    pub day: u32,
    /// The lowest level of each skill. A higher configured level takes precedence.
    pub skills: BTreeMap<SkillId, Level>,
}

/// The limits that are active for an agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ActiveLimits {
    /// The limits.
    pub limits: Limits,
    /// The value of [`Agent::handled`] when the day's count started.
    pub handled_before: u64,
}

/// The command that replaces an agent's limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetLimits {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The new limits.
    pub limits: Limits,
}

impl Agent {
    /// Returns true if exactly these limits are active.
    pub fn has_limits(&self, limits: &Limits) -> bool {
        match &self.limits {
            Some(active) => active.limits == *limits,
            None => *limits == Limits::default(),
        }
    }

    /// Returns true if the agent has finished as many conversations today as they may.
    pub fn has_reached_daily_limit(&self) -> bool {
        self.left_today() == Some(0)
    }

    /// Returns how many more conversations the agent may finish today, if they have a daily limit.
    pub(crate) fn left_today(&self) -> Option<u32> {
        let active = self.limits.as_ref()?;
        let today = self.handled.saturating_sub(active.handled_before);
        let today = u32::try_from(today).unwrap_or(u32::MAX);
        Some(active.limits.daily_max?.saturating_sub(today))
    }

    /// Returns how many more conversations the concurrency cap allows beside `count`, if there is one.
    pub(crate) fn room_within_cap(&self, count: u32) -> Option<u32> {
        Some(self.limits.as_ref()?.limits.concurrent_max?.saturating_sub(count))
    }

    /// Returns how many conversations on `channel` the limits allow in addition to `load`. Work that
    /// a call interrupts does not count toward the concurrency cap for that call.
    pub(crate) fn room_within_limits(
        &self,
        state: &State,
        load: &Load,
        channel: &ChannelId,
    ) -> u32 {
        let at_once =
            if channel.is_voice() { load.competing_with(state, channel).count } else { load.count };
        let today = self.left_today().map(|left| left.saturating_sub(load.count));
        self.room_within_cap(at_once).into_iter().chain(today).min().unwrap_or(u32::MAX)
    }

    /// Replaces the limits, and restarts the count of conversations on a new day.
    pub(crate) fn set_limits(&mut self, limits: &Limits) {
        let same_day = self.limits.take().filter(|it| it.limits.day >= limits.day);
        let active = ActiveLimits {
            limits: limits.clone(),
            handled_before: same_day.map_or(self.handled, |it| it.handled_before),
        };
        self.limits = (*limits != Limits::default()).then(|| Box::new(active));
    }

    /// Returns the skills that the agent has earned, with their levels.
    pub(crate) fn earned_skills(&self) -> impl Iterator<Item = (&SkillId, &Level)> {
        self.limits.iter().flat_map(|active| &active.limits.skills)
    }

    /// Returns a configured profile with the agent's earned skills.
    pub(crate) fn with_earned_skills<'p>(
        &self,
        profile: &'p AgentProfile,
    ) -> Cow<'p, AgentProfile> {
        let mut profile = Cow::Borrowed(profile);
        for (skill, level) in self.earned_skills() {
            if profile.skills.get(skill) < Some(level) {
                profile.to_mut().skills.insert(skill.clone(), *level);
            }
        }
        profile
    }

    /// Returns a configured profile with the earned skills, and then a supervisor's reassignment.
    pub(crate) fn profile_from<'p>(&self, configured: &'p AgentProfile) -> Cow<'p, AgentProfile> {
        let earned = self.with_earned_skills(configured);
        match &self.assignment_override {
            Some(moved) => Cow::Owned(moved.assignment.apply_to(&earned)),
            None => earned,
        }
    }
}
