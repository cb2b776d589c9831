//! The check that decides whether a specific agent may be given a conversation.
//!
//! Invariant: every path that picks an agent by name uses `State::check_can_take`: transfers,
//! assignments, personal queues, last-agent routing, returns from hold and reconnects, in this cell
//! and on behalf of others. Shared queues apply the same conditions through the index of available
//! agents. Only an agent who asks for the conversation is exempt; see `check_can_resume` and
//! `check_can_take_over`.

use types::ids::{AgentId, ChannelId, QueueId};
use types::routing_config::{AgentProfile, QueueConfig, Residency};

use crate::agent::Agent;
use crate::agent::capacity::{Load, can_take, can_take_back, check_capacity};
use crate::command::refusal::Refusal;
use crate::conversation::Conversation;
use crate::cross_cell::RemoteAgentCriteria;
use crate::decide::handling::capacity_refusal;
use crate::matching::routing_decisions::Exclusion;
use crate::state::State;

/// The properties of a conversation that determine which agents may take it.
#[derive(Clone, Copy)]
pub(crate) struct Work<'a> {
    pub(crate) queue: &'a QueueId,
    pub(crate) channel: &'a ChannelId,
    pub(crate) residency: &'a Residency,
}

impl RemoteAgentCriteria {
    pub(crate) fn work(&self) -> Work<'_> {
        Work { queue: &self.queue, channel: &self.channel, residency: &self.residency }
    }
}

/// Returns true if a profile meets the requirements of a queue's last overflow step, which admits
/// the most agents.
pub(crate) fn is_skilled(profile: &AgentProfile, rules: Option<&QueueConfig>) -> bool {
    let requires = rules.map_or(&[][..], |rules| rules.final_requirements());
    requires.iter().all(|one| one.is_met_by(profile))
}

impl State {
    /// Checks what no path to an agent relaxes: data residency and membership of the queue.
    pub(crate) fn check_admitted(&self, agent: &Agent, work: Work<'_>) -> Result<(), Refusal> {
        if !work.residency.allows(&agent.profile.site) {
            return Err(Refusal::AgentOutsideResidency {
                agent: agent.name.clone(),
                site: agent.profile.site.clone(),
                residency: work.residency.clone(),
            });
        }
        if !self.is_member(&agent.name, work.queue) {
            return Err(Refusal::AgentNotSkilled {
                agent: agent.name.clone(),
                queue: work.queue.clone(),
            });
        }
        Ok(())
    }

    /// Refuses a local agent unless they are configured, admitted and signed in.
    pub(crate) fn check_signed_in(&self, agent: &Agent, work: Work<'_>) -> Result<(), Refusal> {
        let name = || agent.name.clone();
        if agent.retired {
            return Err(Refusal::AgentNotFound { agent: name() });
        }
        self.check_admitted(agent, work)?;
        if agent.session.is_none() {
            return Err(Refusal::AgentNotLoggedIn { agent: name() });
        }
        Ok(())
    }

    /// Describes a conversation of this cell for the checks in this module.
    pub(crate) fn work_of<'a>(&'a self, conversation: &'a Conversation) -> Work<'a> {
        Work {
            queue: &conversation.queue,
            channel: &conversation.channel,
            residency: self.residency_of(&conversation.account),
        }
    }

    /// Returns true if a profile may serve `queue` under the active routing configuration.
    pub(crate) fn is_skilled_for(&self, profile: &AgentProfile, queue: &QueueId) -> bool {
        is_skilled(profile, self.queue_config(self.meta.config_version, queue))
    }

    /// Checks the conditions that waiting for a local agent does not change: they are configured,
    /// admitted, signed in and skilled.
    pub(crate) fn check_qualified(&self, agent: &Agent, work: Work<'_>) -> Result<(), Refusal> {
        self.check_signed_in(agent, work)?;
        if !self.is_skilled_for(&agent.profile, work.queue) {
            return Err(Refusal::AgentNotSkilled {
                agent: agent.name.clone(),
                queue: work.queue.clone(),
            });
        }
        Ok(())
    }

    /// Returns the capacity units that a local agent would use for the work on top of `load`, or
    /// the reason why they may not be given it now.
    pub(crate) fn check_can_take(
        &self,
        agent: &Agent,
        load: &Load,
        work: Work<'_>,
    ) -> Result<u32, Refusal> {
        self.check_eligible(agent, work, can_take(self, agent, load, work.channel))
    }

    /// Like `check_can_take`, for a conversation that returns from hold.
    pub(crate) fn check_can_take_back(
        &self,
        agent: &Agent,
        load: &Load,
        work: Work<'_>,
    ) -> Result<u32, Refusal> {
        self.check_eligible(agent, work, can_take_back(self, agent, load, work.channel))
    }

    /// Returns `units` if the agent is also qualified for the work.
    fn check_eligible(
        &self,
        agent: &Agent,
        work: Work<'_>,
        units: Result<u32, Exclusion>,
    ) -> Result<u32, Refusal> {
        self.check_qualified(agent, work)?;
        units.map_err(|reason| self.exclusion_refusal(&agent.name, work.channel, reason))
    }

    /// Like `check_can_take`, for an agent who asks to resume their own conversation. This is not
    /// new work, so their status and skills do not matter.
    pub(crate) fn check_can_resume(&self, agent: &Agent, work: Work<'_>) -> Result<u32, Refusal> {
        self.check_admitted(agent, work)?;
        let units = if !agent.is_reachable() {
            Err(Exclusion::Unreachable)
        } else if agent.is_off_shift() {
            Err(Exclusion::OffShift)
        } else {
            check_capacity(self, agent, &self.load_of(&agent.name), work.channel)
        };
        units.map_err(|reason| self.exclusion_refusal(&agent.name, work.channel, reason))
    }

    /// Like `check_can_take`, for a supervisor's own agent who takes a conversation over. They asked
    /// for it, so their status and skills do not matter. Neither does their capacity if the work is
    /// deferred, which means that no customer waits live.
    pub(crate) fn check_can_take_over(
        &self,
        agent: &Agent,
        work: Work<'_>,
        is_deferred: bool,
    ) -> Result<u32, Refusal> {
        self.check_signed_in(agent, work)?;
        match self.check_can_resume(agent, work) {
            Err(Refusal::AgentAtCapacity { .. })
                if is_deferred && !self.is_contract_full(agent) =>
            {
                Ok(self.channel(work.channel).cost)
            }
            units => units,
        }
    }

    /// Returns true if a local agent could take the work later in their current session, so that
    /// it may wait for them.
    pub(crate) fn may_wait_for(&self, agent: &Agent, work: Work<'_>) -> bool {
        agent.is_present() && self.check_qualified(agent, work).is_ok()
    }

    fn exclusion_refusal(&self, name: &AgentId, channel: &ChannelId, reason: Exclusion) -> Refusal {
        let agent = name.clone();
        match reason {
            Exclusion::AtCapacity | Exclusion::Contract => capacity_refusal(self, name, channel),
            Exclusion::Unreachable => Refusal::AgentUnreachable { agent },
            _ => Refusal::AgentNotReady { agent },
        }
    }
}
