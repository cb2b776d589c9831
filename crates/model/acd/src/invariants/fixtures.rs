//! Test fixtures for the invariants: valid states and entries that tests corrupt by hand to trigger
//! each violation.
//!
//! An unmodified fixture passes all checks. There are no fixtures for remote agent requests here.

use types::ids::*;

use super::framework::{AppliedEntry, CheckResult, FullState, Invariant, TouchedRecords};
use super::shadow::ShadowState;
use super::{InvariantChecker, InvariantKind, InvariantViolation, check_invariants};
use crate::agent::Agent;
use crate::command::reply::{CommandResult, Reply};
use crate::command::{Command, Entry};
use crate::conversation::{Conversation, Phase};
use crate::event::Event;
use crate::testing::*;
use crate::{Applied, State};

/// A log entry with the states before and after it, for a test to modify. By default the entry has
/// no effect.
pub(super) struct EntryFixture {
    pub(super) before: State,
    pub(super) after: State,
    pub(super) events: Vec<Event>,
    pub(super) command: Command,
    pub(super) reply: Reply,
}

impl EntryFixture {
    pub(super) fn no_op(acd: &TestAcd) -> Self {
        Self {
            before: acd.state().clone(),
            after: acd.state().clone(),
            events: Vec::new(),
            command: Command::tick(),
            reply: Ok(CommandResult::Nothing),
        }
    }

    /// Applies a command to the test cell and captures the entry for modification.
    pub(super) fn apply(acd: &mut TestAcd, command: Command) -> Self {
        let before = acd.state().clone();
        let applied = acd.apply(command.clone());
        Self {
            before,
            after: acd.state().clone(),
            events: applied.events,
            command,
            reply: applied.reply,
        }
    }

    fn entry(&self) -> (Entry, Applied) {
        let entry =
            Entry { at: self.after.now(), wall_ms: 0, command: self.command.clone(), txn: None };
        let applied = Applied { reply: self.reply.clone(), events: self.events.clone() };
        (entry, applied)
    }

    /// Checks the entry against all invariants.
    pub(super) fn check_all(&self) -> CheckResult {
        let (entry, applied) = self.entry();
        InvariantChecker::new(&self.before).check(&self.after, &entry, &applied)
    }

    /// Returns the invariant that the entry violates. Panics if there is none.
    pub(super) fn violated_rule(&self) -> InvariantKind {
        self.check_all().expect_err("an invariant should be violated").rule
    }

    /// Checks the entry against a single invariant.
    pub(super) fn check_with(&self, mut rule: impl Invariant) -> CheckResult {
        let (entry, applied) = self.entry();
        let (state, mut known) = (&self.after, ShadowState::from_state(&self.before));
        let at = AppliedEntry { state, entry: &entry, applied: &applied };
        rule.on_entry_start(&known, &at)?;
        known.now = state.now();
        for event in &applied.events {
            rule.on_event(&known, &at, event)?;
            known.apply_event(state, event);
        }
        let touched = TouchedRecords::from_events(&applied.events);
        for index in &touched.conversations {
            if let Some(found) = state.conversations.get(index) {
                rule.on_conversation_touched(&known, &at, found)?;
                known.track(found);
            }
        }
        rule.on_entry_end(&known, &at, &touched)
    }

    /// Adds an event with no effect of its own, so that the checker treats the conversation as
    /// affected by the entry and examines it.
    pub(super) fn touch(&mut self, conversation: ConversationId) {
        self.events.push(Event::CustomerPresence { conversation, disconnect: None });
    }

    /// Returns a mutable reference to a conversation in the state after the entry.
    pub(super) fn after(&mut self, id: ConversationId) -> &mut Conversation {
        self.after.conversations.get_mut(&id.index).unwrap()
    }
}

/// Returns a mutable reference to a conversation's record.
pub(super) fn conversation_mut(state: &mut State, id: ConversationId) -> &mut Conversation {
    state.conversations.get_mut(&id.index).unwrap()
}

/// Returns a mutable reference to an agent's record.
pub(super) fn agent_mut<'s>(state: &'s mut State, name: &str) -> &'s mut Agent {
    state.agent_mut(&agent(name)).unwrap()
}

/// Returns the invariant that a state violates. Panics if there is none.
pub(super) fn violated_rule(state: &State) -> InvariantKind {
    check_invariants(state).expect_err("an invariant should be violated").rule
}

/// Checks a state against a single invariant.
pub(super) fn check_state(rule: &impl Invariant, state: &State) -> CheckResult {
    rule.check_state(&FullState::new(state))
}

/// Checks a transition between two states against a single invariant.
pub(super) fn check_transition(
    rule: &impl Invariant,
    before: &State,
    after: &State,
) -> CheckResult {
    rule.check_transition(&FullState::new(before), &FullState::new(after))
}

/// Returns the violated invariant, or `None` if the check passed.
pub(super) fn rule_of(found: CheckResult) -> Option<InvariantKind> {
    found.err().map(|violation: InvariantViolation| violation.rule)
}

/// Builds a test cell in which agent Ana has accepted Ann's conversation and Bob is waiting.
pub(super) fn cell_with_busy_agent() -> (TestAcd, ConversationId, ConversationId) {
    let mut acd = TestAcd::with(|config| {
        for agent in config.agents.values_mut() {
            agent.capacity = 25;
        }
    });
    acd.log_in("ana");
    let ann = acd.open("ann");
    acd.accept(ann);
    let bob = acd.open("bob");
    (acd, ann, bob)
}

/// Builds a test cell in which agent Ana has an offer for Ann's conversation.
pub(super) fn cell_with_open_offer() -> (TestAcd, ConversationId) {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let ann = acd.open("ann");
    assert!(matches!(acd.phase(ann), Phase::Offered(_)));
    (acd, ann)
}
