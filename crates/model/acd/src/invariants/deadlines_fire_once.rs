//! Invariant: every deadline either fires exactly once, when it is due, or is canceled by an event.
//!
//! The check tracks all timers of each conversation. After an entry, each earlier timer must still
//! be set, have fired, or have been canceled by an event that applies to its kind. During a tick,
//! only a due timer may change a conversation, and a timer that fired must no longer be set. After
//! a tick that finishes its work, no timer may be overdue. The same applies to agents' backoffs.

use std::collections::{BTreeMap, BTreeSet};

use types::ids::{AgentId, CellTime, ChannelId, ConversationId, LogIndex};

use super::InvariantKind;
use super::framework::{
    AppliedEntry, CheckResult, FullState, Invariant, TouchedRecords, ViolationSubject, violated,
};
use super::leader_history::LeaderHistory;
use super::shadow::ShadowState;
use super::timers::{ArmedTimer, armed};
use crate::command::Command;
use crate::command::reply::CommandResult;
use crate::conversation::{Conversation, Phase};
use crate::event::{DeadlineSubject, Event, IdempotencyScope};
use crate::state::deadlines::{Timer, first_due};
use crate::state::queue_stats::OfferOutcome;
use crate::state::{CustomerRecordKey, State};

mod causes;
#[cfg(test)]
mod deadlines_fire_once_test;

use causes::{TimerEffects, cancels_timer, triggering_timers};

#[derive(Default)]
pub(super) struct DeadlinesFireOnce {
    armed: BTreeMap<LogIndex, Vec<ArmedTimer>>,
    by_due: BTreeSet<(CellTime, LogIndex)>,
    pauses: BTreeMap<AgentId, Vec<(ChannelId, CellTime)>>,
    /// The timer-related effects of the current entry on each conversation.
    entry_effects: BTreeMap<LogIndex, TimerEffects>,
    /// Whether all timers must be recomputed, for example because the routing configuration or the
    /// leader changed.
    needs_rebuild: bool,
}

impl DeadlinesFireOnce {
    /// Starts tracking timers from the given state.
    pub(super) fn from_state(state: &State) -> Self {
        let mut rule = Self::default();
        rule.rebuild(state, &LeaderHistory::from_state(state));
        for name in state.agents.keys() {
            rule.track_backoffs(state, name);
        }
        rule
    }

    fn rebuild(&mut self, state: &State, leaders: &LeaderHistory) {
        self.armed.clear();
        self.by_due.clear();
        for found in state.conversations() {
            self.set_timers(found.id.index, armed(state, leaders, found));
        }
    }

    fn set_timers(&mut self, index: LogIndex, all: Vec<ArmedTimer>) {
        let first = |all: &[ArmedTimer]| all.iter().map(|armed| armed.due).min();
        if let Some(due) = self.armed.get(&index).and_then(|old| first(old)) {
            self.by_due.remove(&(due, index));
        }
        match first(&all) {
            Some(due) => {
                self.by_due.insert((due, index));
                self.armed.insert(index, all);
            }
            None => drop(self.armed.remove(&index)),
        }
    }

    fn track_backoffs(&mut self, state: &State, name: &AgentId) {
        let agent = state.agents.get(name);
        let pauses = agent.into_iter().flat_map(|agent| &agent.backoffs);
        let running = pauses.filter(|pause| pause.until > CellTime(0));
        let running: Vec<_> = running.map(|pause| (pause.channel.clone(), pause.until)).collect();
        if running.is_empty() {
            self.pauses.remove(name);
        } else {
            self.pauses.insert(name.clone(), running);
        }
    }

    fn effects_mut(&mut self, index: LogIndex) -> &mut TimerEffects {
        self.entry_effects.entry(index).or_default()
    }
}

fn fail(id: ConversationId, what: impl Into<String>) -> CheckResult {
    violated(InvariantKind::DeadlinesFireOnce, id, what)
}

impl Invariant for DeadlinesFireOnce {
    fn check_state(&self, whole: &FullState<'_>) -> CheckResult {
        whole.state.conversations().try_for_each(|found| {
            if whole.state.is_hold_outdated(found) {
                let what = format!(
                    "the hold of conversation {} does not match its agent's calls",
                    found.id
                );
                return fail(found.id, what);
            }
            let due = first_due(whole.state, found).map(|(at, _)| at);
            if due.is_none_or(|due| found.deadline.is_some_and(|at| at <= due)) {
                return Ok(());
            }
            let id = found.id;
            let what = format!(
                "the deadline of conversation {id} is missing or later than its first timer"
            );
            fail(id, what)
        })
    }

    fn on_entry_start(&mut self, _: &ShadowState, _: &AppliedEntry<'_>) -> CheckResult {
        self.entry_effects.clear();
        self.needs_rebuild = false;
        Ok(())
    }

    fn on_event(
        &mut self,
        known: &ShadowState,
        at: &AppliedEntry<'_>,
        event: &Event,
    ) -> CheckResult {
        let found = self.check_event(known, at, event);
        self.record_effects(known, at.state, event);
        found
    }

    fn on_entry_end(
        &mut self,
        known: &ShadowState,
        at: &AppliedEntry<'_>,
        touched: &TouchedRecords<'_>,
    ) -> CheckResult {
        if self.needs_rebuild {
            self.rebuild(at.state, &known.leaders);
        } else {
            let mut indexes = touched.conversations.clone();
            indexes.extend(self.entry_effects.keys().copied());
            for index in indexes {
                let found = at.state.conversations.get(&index);
                let after =
                    found.map_or(Vec::new(), |found| armed(at.state, &known.leaders, found));
                if let Some(found) = found {
                    self.check(found, &after)?;
                }
                self.set_timers(index, after);
            }
        }
        for name in &touched.freed {
            self.track_backoffs(at.state, name);
        }
        match &at.applied.reply {
            Ok(CommandResult::Ticked(ticked)) if !ticked.more_due => self.check_none_due(at.state),
            _ => Ok(()),
        }
    }

    fn prune(&mut self, state: &State) {
        let gone = |index: &LogIndex| state.conversations.get(index).is_none();
        let gone: Vec<LogIndex> = self.armed.keys().copied().filter(gone).collect();
        gone.into_iter().for_each(|index| self.set_timers(index, Vec::new()));
    }
}

fn is_tick(at: &AppliedEntry<'_>) -> bool {
    matches!(at.entry.command, Command::Tick(_))
}

impl DeadlinesFireOnce {
    fn check_event(
        &mut self,
        known: &ShadowState,
        at: &AppliedEntry<'_>,
        event: &Event,
    ) -> CheckResult {
        match event {
            Event::OfferEnded { offer, conversation, outcome, .. } => {
                let seen = known.tracked(conversation.index);
                let mut open = seen.into_iter().flat_map(|seen| &seen.offers);
                if seen.is_some() && !open.any(|(open, ..)| open == offer) {
                    let what = format!(
                        "offer {offer} of conversation {conversation} ended but was not open"
                    );
                    return fail(*conversation, what);
                }
                match outcome {
                    OfferOutcome::Expired => {
                        self.check_fired_by(known, at, *conversation, &[Timer::OfferExpiry])
                    }
                    _ => Ok(()),
                }
            }
            Event::AgentChanged { agent } if is_tick(at) => {
                self.check_backoff_not_early(known, &agent.name, event)
            }
            // A hold follows its agent's call, which another conversation's timer can begin or end.
            Event::PhaseChanged { conversation, phase: Phase::OnHold(_), .. }
                if known.is_on_hold(conversation.index) =>
            {
                Ok(())
            }
            _ if is_tick(at) => match triggering_timers(event) {
                Some((id, by)) => self.check_fired_by(known, at, id, by),
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }

    /// Records which conversations' timers an event affects.
    fn record_effects(&mut self, known: &ShadowState, state: &State, event: &Event) {
        match event {
            Event::LeaderStarted { .. }
            | Event::RoutingConfigActivated { .. }
            | Event::Archived(_) => {
                self.needs_rebuild = true;
            }
            Event::Repinned { conversations, .. }
            | Event::RoutingClassesUpdated { conversations, .. } => {
                for id in conversations {
                    self.effects_mut(id.index).add(event);
                }
            }
            Event::AgentChanged { agent } => {
                for index in known.conversations_of(&agent.name) {
                    self.effects_mut(index).add(event);
                }
            }
            Event::DeadlineDropped { subject: DeadlineSubject::Agent(name) } => {
                self.pauses.remove(name);
            }
            Event::ReplyRecorded { object, .. } => {
                let of = match object {
                    IdempotencyScope::Conversation(id) => Some(*id),
                    IdempotencyScope::Customer(thread) => {
                        let record = state.customers.get(&CustomerRecordKey::named(thread));
                        record.and_then(|record| record.last)
                    }
                    IdempotencyScope::Agent(_) | IdempotencyScope::Queue(_) => None,
                };
                if let Some(id) = of {
                    self.effects_mut(id.index).add(event);
                }
            }
            _ => {
                if let Some(id) = causes::conversation_of(event) {
                    self.effects_mut(id.index).add(event);
                }
            }
        }
    }

    /// Checks that one of the timers in `by` was set and due when the conversation changed, and
    /// marks it as fired.
    fn check_fired_by(
        &mut self,
        known: &ShadowState,
        at: &AppliedEntry<'_>,
        id: ConversationId,
        by: &[Timer],
    ) -> CheckResult {
        let causes = self.entry_effects.entry(id.index).or_default();
        let set = self.armed.get(&id.index).map_or(&[][..], Vec::as_slice);
        let mut set = set.iter().filter(|armed| by.contains(&armed.timer));
        if let Some(due) = set.clone().find(|armed| armed.due <= known.now) {
            causes.fired.push(*due);
            return Ok(());
        }
        // A timer set in this entry may also be due in it, and a defect can quarantine a
        // conversation at any time.
        let is_quarantine = |event: &Event| matches!(event, Event::Quarantined { conversation, .. } if *conversation == id);
        if causes.has_changed_phase() || at.applied.events.iter().any(is_quarantine) {
            return Ok(());
        }
        match set.next() {
            Some(early) => fail(
                id,
                format!(
                    "timer {:?} of conversation {id} fired at {} but is due at {}",
                    early.timer, known.now.0, early.due.0
                ),
            ),
            None => fail(
                id,
                format!("one of the timers {by:?} of conversation {id} fired but none was set"),
            ),
        }
    }

    /// Checks that each timer that was set before the entry is still set, has fired or was
    /// canceled.
    fn check(&self, is: &Conversation, after: &[ArmedTimer]) -> CheckResult {
        let none = TimerEffects::default();
        let causes = self.entry_effects.get(&is.id.index).unwrap_or(&none);
        let before = self.armed.get(&is.id.index).map_or(&[][..], Vec::as_slice);
        for was in before {
            let still = after.iter().any(|armed| armed.is_same_timer(was));
            let fired = causes.fired.iter().any(|fired| fired.is_same_timer(was));
            if still && fired {
                let what = format!(
                    "timer {:?} of conversation {} fired but is still set",
                    was.timer, is.id
                );
                return fail(is.id, what);
            }
            // The customer's activity in other conversations can move the seal timer. It only has
            // to remain set.
            let seals =
                was.timer == Timer::Seal && after.iter().any(|armed| armed.timer == Timer::Seal);
            if !still && !fired && !seals && !cancels_timer(causes, was.timer) {
                let what = format!(
                    "timer {:?} of conversation {} disappeared without being canceled",
                    was.timer, is.id
                );
                return fail(is.id, what);
            }
        }
        Ok(())
    }

    /// Checks that no conversation timer, and no agent's pause after a missed offer, is overdue.
    fn check_none_due(&self, state: &State) -> CheckResult {
        let now = state.now();
        if let Some((due, index)) = self.by_due.first().filter(|(due, _)| *due <= now) {
            let id = ConversationId { cell: state.meta.cell, index: *index };
            let set = self.armed.get(index).map(|all| all.iter().min_by_key(|armed| armed.due));
            let timer = set.flatten().map(|armed| armed.timer);
            let what = format!(
                "timer {timer:?} of conversation {id} was due at {} but has not fired",
                due.0
            );
            return fail(id, what);
        }
        let exists = |name: &&AgentId| state.agents.contains_key(*name);
        for (name, running) in self.pauses.iter().filter(|(name, _)| exists(name)) {
            if let Some((channel, until)) = running.iter().find(|(_, until)| *until <= now) {
                let what = format!(
                    "the backoff of agent {name} on {channel} should have ended at {}",
                    until.0
                );
                return violated(InvariantKind::DeadlinesFireOnce, name, what);
            }
        }
        Ok(())
    }

    /// Checks that a `Tick` command does not end an agent's pause after a missed offer early.
    fn check_backoff_not_early(
        &self,
        known: &ShadowState,
        name: &AgentId,
        event: &Event,
    ) -> CheckResult {
        let (Some(running), Event::AgentChanged { agent }) = (self.pauses.get(name), event) else {
            return Ok(());
        };
        let early = running.iter().find(|(channel, until)| {
            let is = agent.backoff(channel);
            *until > known.now && is.is_some_and(|pause| pause.until == CellTime(0))
        });
        match early {
            None => Ok(()),
            Some((channel, until)) => {
                let what = format!(
                    "the backoff of agent {name} on {channel} ended before it was due at {}",
                    until.0
                );
                violated(
                    InvariantKind::DeadlinesFireOnce,
                    ViolationSubject::Agent(name.clone()),
                    what,
                )
            }
        }
    }
}
