//! Invariant: no entry that reserves capacity units takes an agent over their capacity. The units
//! equal the channel's cost at the time of reservation and stay the same until the agent is done.
//!
//! Capacity and cost come from the agent's own cell, which is checked when it creates a
//! reservation. The conversation's cell may be on an older or newer routing configuration when it
//! receives the response.

use std::collections::BTreeMap;

use super::Rule;
use super::frame::{About, At, Found, Invariant, Touched, Whole, broken};
use super::known::{Known, Taken};
use super::plain;
use crate::cell::conversation::Phase;
use crate::cell::event::Event;
use crate::cell::state::State;
use crate::ids::{AgentId, ConversationId};

#[derive(Default)]
pub(super) struct CapacityHolds {
    /// The units that each agent had in use before the current entry reserved more.
    had: BTreeMap<AgentId, u64>,
}

impl Invariant for CapacityHolds {
    fn step(&self, before: &Whole<'_>, after: &Whole<'_>) -> Found {
        let guests = &after.state.across.guests;
        let is_guest = |name: &AgentId| guests.values().any(|guest| guest.agent == *name);
        let mut ours = after.work.iter().filter(|(name, _)| !is_guest(name));
        ours.try_for_each(|(name, work)| {
            let had = before.work.get(name).map_or(0, plain::units);
            check_capacity(after.state, name, (had, plain::units(work)))
        })
    }

    fn begins(&mut self, _: &Known, _: &At<'_>) -> Found {
        self.had.clear();
        Ok(())
    }

    fn event(&mut self, known: &Known, at: &At<'_>, event: &Event) -> Found {
        if let Event::SlotAnswered {
            slot: Some(slot), ..
        } = event
        {
            self.note(known, &slot.agent);
        }
        let Event::PhaseChanged {
            conversation,
            phase,
            ..
        } = event
        else {
            return Ok(());
        };
        let seen = known.seen(conversation.index);
        let taken = seen.map_or(&[][..], |seen| &seen.taken);
        check_units(at.state, *conversation, taken, phase)?;
        let found = at.state.conversation(*conversation);
        if found.is_some_and(|found| at.state.guest_of(found).is_none()) {
            phase.taken().for_each(|(agent, _)| self.note(known, agent));
        }
        Ok(())
    }

    fn ends(&mut self, known: &Known, at: &At<'_>, _: &Touched<'_>) -> Found {
        self.had.iter().try_for_each(|(agent, had)| {
            let used = plain::units(&known.held(agent));
            check_capacity(at.state, agent, (*had, used))
        })
    }
}

impl CapacityHolds {
    /// Records the units that an agent had in use before this entry.
    fn note(&mut self, known: &Known, agent: &AgentId) {
        if !self.had.contains_key(agent) {
            let had = plain::units(&known.held(agent));
            self.had.insert(agent.clone(), had);
        }
    }
}

fn check_capacity(state: &State, name: &AgentId, (had, used): (u64, u64)) -> Found {
    let agent = state.agents.get(name);
    let capacity = agent.map_or(0, |agent| agent.profile.capacity);
    if used <= had || used <= u64::from(capacity) {
        return Ok(());
    }
    let what = format!("agent {name} has {used} units in use but a capacity of {capacity}");
    broken(Rule::CapacityHolds, name, what)
}

fn check_units(state: &State, id: ConversationId, before: &[Taken], phase: &Phase) -> Found {
    let Some(found) = state.conversation(id) else {
        return Ok(());
    };
    phase.taken().try_for_each(|(agent, units)| {
        let kept = before.iter().find(|(holder, ..)| holder == agent);
        let due = match kept {
            Some((_, _, kept)) => *kept,
            None if state.guest_of(found).is_some() => return Ok(()),
            None => state.channel(&found.channel).cost,
        };
        if units == due {
            return Ok(());
        }
        let what = format!("conversation {id} uses {units} units of agent {agent}, expected {due}");
        let about = About::Both(id, agent.clone());
        broken(Rule::CapacityHolds, about, what)
    })
}

#[cfg(test)]
mod tests {
    use super::super::made::*;
    use super::*;
    use crate::cell::conversation::Active;
    use crate::cell::tests::support::agent;
    use crate::ids::OwnerEpoch;

    /// Builds an entry in which agent Ana, who has the given capacity, takes Ann's conversation.
    fn taken_of(capacity: u32) -> Made {
        let (floor, ann, _) = busy();
        let mut made = Made::of(&floor);
        let phase = made.after(ann).phase.clone();
        let owner_epoch = made.after(ann).owner_epoch;
        record(&mut made.before, ann).phase = Phase::Bot;
        let ana = person(&mut made.after, "ana");
        let mut profile = (*ana.profile).clone();
        profile.capacity = capacity;
        ana.profile = profile.into();
        made.events = vec![Event::PhaseChanged {
            conversation: ann,
            phase,
            owner_epoch,
        }];
        made.after.meta.more_due = true;
        // Raise the epoch too. Otherwise the change of owner within one epoch would be reported
        // first.
        made.after(ann).owner_epoch = OwnerEpoch(owner_epoch.0 + 1);
        made
    }

    #[test]
    fn detects_entry_that_exceeds_capacity() {
        let enough = taken_of(25);
        assert_eq!(enough.judged_by(CapacityHolds::default()), Ok(()));
        let made = taken_of(10);
        assert_eq!(made.breaks(), Rule::CapacityHolds);
        let found = step(&CapacityHolds::default(), &made.before, &made.after);
        assert_eq!(rule_of(found), Some(Rule::CapacityHolds));
    }

    #[test]
    fn allows_capacity_reduced_below_current_usage() {
        let mut made = taken_of(10);
        made.before = made.after.clone();
        made.events.clear();
        assert_eq!(made.judged_by(CapacityHolds::default()), Ok(()));
        let found = step(&CapacityHolds::default(), &made.before, &made.after);
        assert_eq!(found, Ok(()));
    }

    #[test]
    fn detects_units_that_differ_from_channel_cost_or_change() {
        let (floor, ann, _) = busy();
        let found = floor.state().conversation(ann).unwrap();
        let Phase::Active(active) = &found.phase else {
            panic!("ana should own the conversation")
        };
        let changed = |agent: AgentId, units| Event::PhaseChanged {
            conversation: ann,
            phase: Phase::Active(Active {
                agent,
                units,
                ..active.clone()
            }),
            owner_epoch: found.owner_epoch,
        };
        let mut made = Made::of(&floor);
        made.events = vec![changed(active.agent.clone(), 0)];
        assert_eq!(made.breaks(), Rule::CapacityHolds, "ana had more units reserved");
        let mut made = Made::of(&floor);
        made.events = vec![changed(agent("ben"), 1)];
        assert_eq!(made.breaks(), Rule::CapacityHolds, "the web channel costs 25 units");
    }
}
