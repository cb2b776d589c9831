//! Determines the agent requirements of a waiting conversation, including across routing
//! configuration changes.
//!
//! A new configuration never excludes an agent who was already eligible for a waiting conversation,
//! and never admits an agent earlier than its own overflow steps allow. See `deadlines` for when a
//! step starts and `routing_classes` for which agents are available.

use std::sync::Arc;

use types::ids::RoutingConfigVersion;
use types::routing_config::{QueueConfig, Requirement, are_implied};

use crate::conversation::Conversation;
use crate::state::State;

/// How far a waiting conversation's agent requirements have been relaxed: the number of overflow
/// steps, and any requirements carried over from an earlier routing configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OverflowLevel {
    steps: u8,
    carried_requirements: Option<Arc<[Requirement]>>,
}

impl OverflowLevel {
    /// Creates the level at `steps` for a conversation whose previous requirements were `before`.
    ///
    /// Those requirements are carried over until a step admits every agent that they admit. The
    /// last step always replaces them, so that a conversation never waits for agents who are no
    /// longer configured.
    fn new(rules: &QueueConfig, steps: usize, before: &[Requirement]) -> Self {
        let is_last = steps >= rules.overflow.len();
        let is_carried = !is_last && !are_implied(rules.requirements_at(steps), before);
        Self {
            steps: u8::try_from(steps).unwrap_or(u8::MAX),
            carried_requirements: is_carried.then(|| before.into()),
        }
    }
}

impl Conversation {
    /// Makes the conversation take its agent requirements from another routing configuration
    /// version, at the given overflow level.
    pub(crate) fn set_class_config(&mut self, version: RoutingConfigVersion, level: OverflowLevel) {
        self.class_config_version = version;
        self.set_overflow_level(level);
    }

    pub(crate) fn set_overflow_level(&mut self, level: OverflowLevel) {
        self.overflow_steps = level.steps;
        self.carried_requirements = level.carried_requirements;
    }
}

impl State {
    /// Returns the requirements that an agent must currently meet to serve a conversation.
    pub(crate) fn requirements_of<'s>(
        &'s self,
        conversation: &'s Conversation,
    ) -> &'s [Requirement] {
        if let Some(carried_requirements) = &conversation.carried_requirements {
            return carried_requirements;
        }
        let rules = self.queue_config(conversation.class_config_version, &conversation.queue);
        rules.map_or(&[][..], |rules| rules.requirements_at(conversation.overflow_steps.into()))
    }

    /// Translates a conversation's overflow level to another routing configuration version, whose
    /// steps may be numbered differently.
    pub(crate) fn overflow_level_under(
        &self,
        config_version: RoutingConfigVersion,
        conversation: &Conversation,
    ) -> OverflowLevel {
        let rules_at = |version| self.routing_config_at(version)?.queues.get(&conversation.queue);
        let rules = rules_at(config_version)
            .filter(|_| config_version != conversation.class_config_version);
        let Some(rules) = rules else {
            // A queue that was removed from the configuration keeps its last rules.
            return OverflowLevel {
                steps: conversation.overflow_steps,
                carried_requirements: conversation.carried_requirements.clone(),
            };
        };
        // Configurations are retained for waiting conversations. One that was with an agent in the
        // meantime uses the rules under which it entered the queue.
        let before = match rules_at(conversation.class_config_version) {
            None if conversation.carried_requirements.is_none() => {
                let entered = self.rules(conversation);
                entered.map_or(&[][..], |entered| &entered.requires)
            }
            _ => self.requirements_of(conversation),
        };
        OverflowLevel::new(rules, rules.step_within(before), before)
    }

    /// Returns a conversation's overflow level after `steps` steps.
    pub(crate) fn overflow_level_after(
        &self,
        steps: u8,
        conversation: &Conversation,
    ) -> OverflowLevel {
        let rules = self.queue_config(conversation.class_config_version, &conversation.queue);
        match (rules, &conversation.carried_requirements) {
            (Some(rules), Some(before)) => OverflowLevel::new(rules, steps.into(), before),
            _ => OverflowLevel { steps, carried_requirements: None },
        }
    }
}
