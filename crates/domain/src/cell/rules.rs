//! Determines the agent requirements of a waiting conversation, including across routing
//! configuration changes.
//!
//! A new configuration never excludes an agent who was already eligible for a waiting conversation,
//! and never admits an agent earlier than its own overflow steps allow. See `deadlines` for when a
//! step starts and `routing_classes` for which agents are available.

use std::sync::Arc;

use super::conversation::Conversation;
use super::state::State;
use crate::ids::PlanVersion;
use crate::plan::{QueuePlan, Requirement, are_implied};

/// How far a conversation has overflowed: the number of steps, and any requirements carried over
/// from an earlier routing configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Reach {
    steps: u8,
    let_in: Option<Arc<[Requirement]>>,
}

impl Reach {
    /// Creates the level at `steps` for a conversation whose previous requirements were `before`.
    ///
    /// Those requirements are carried over until a step admits every agent that they admit. The
    /// last step always replaces them, so that a conversation never waits for agents who are no
    /// longer configured.
    fn new(rules: &QueuePlan, steps: usize, before: &[Requirement]) -> Self {
        let is_last = steps >= rules.widen.len();
        let goes_on = !is_last && !are_implied(rules.requires_at(steps), before);
        Self {
            steps: u8::try_from(steps).unwrap_or(u8::MAX),
            let_in: goes_on.then(|| before.into()),
        }
    }
}

impl Conversation {
    /// Classifies the conversation under another routing configuration version, at the given
    /// overflow level.
    pub(crate) fn stand_by(&mut self, plan: PlanVersion, reach: Reach) {
        self.classed_by = plan;
        self.widen(reach);
    }

    pub(crate) fn widen(&mut self, reach: Reach) {
        self.widened = reach.steps;
        self.let_in = reach.let_in;
    }
}

impl State {
    /// Returns the requirements that an agent must currently meet to serve a conversation.
    pub(crate) fn requires<'s>(&'s self, found: &'s Conversation) -> &'s [Requirement] {
        if let Some(let_in) = &found.let_in {
            return let_in;
        }
        let rules = self.queue_plan(found.classed_by, &found.queue);
        rules.map_or(&[][..], |rules| rules.requires_at(found.widened.into()))
    }

    /// Translates a conversation's overflow level to another routing configuration version, whose
    /// steps may be numbered differently.
    pub(crate) fn reach_by(&self, plan: PlanVersion, found: &Conversation) -> Reach {
        let of = |version| self.plan_at(version)?.queues.get(&found.queue);
        let rules = of(plan).filter(|_| plan != found.classed_by);
        let Some(rules) = rules else {
            // A queue that was removed from the configuration keeps its last rules.
            return Reach {
                steps: found.widened,
                let_in: found.let_in.clone(),
            };
        };
        // Configurations are retained for waiting conversations. One that was with an agent in the
        // meantime uses the rules under which it entered the queue.
        let before = match of(found.classed_by) {
            None if found.let_in.is_none() => {
                let entered = self.rules(found);
                entered.map_or(&[][..], |entered| &entered.requires)
            }
            _ => self.requires(found),
        };
        Reach::new(rules, rules.step_within(before), before)
    }

    /// Returns a conversation's overflow level after `steps` steps.
    pub(crate) fn reach_after(&self, steps: u8, found: &Conversation) -> Reach {
        let rules = self.queue_plan(found.classed_by, &found.queue);
        match (rules, &found.let_in) {
            (Some(rules), Some(before)) => Reach::new(rules, steps.into(), before),
            _ => Reach {
                steps,
                let_in: None,
            },
        }
    }
}
