//! Invariant: every remote agent request belongs to one conversation, and every reservation to one
//! request. A conversation uses a remote agent's capacity exactly while its request is held, and a
//! released reservation uses none.
//!
//! That every request is eventually released is checked by tests that observe two cells together.

use std::collections::{BTreeMap, BTreeSet};

use super::Rule;
use super::frame::{About, Found, Invariant, Whole, broken};
use crate::cell::across::{CLAIMS_MAX, IN_LINE_MAX, RANGES_MAX, SlotsFor, Stage};
use crate::cell::conversation::Phase;
use crate::cell::state::State;

#[derive(Default)]
pub(super) struct ClaimsSettle;

impl Invariant for ClaimsSettle {
    fn whole(&self, whole: &Whole<'_>) -> Found {
        check_claims(whole.state)?;
        check_guests(whole.state)?;
        check_slots(whole.state)
    }
}

fn fails(about: impl Into<About>, what: impl Into<String>) -> Found {
    broken(Rule::ClaimsSettle, about, what)
}

fn check_claims(state: &State) -> Found {
    let mut wanted = BTreeSet::new();
    for (offer, claim) in state.across.all_claims(state.meta.cell) {
        let index = claim.conversation;
        let counted = state.across.claims.get(&offer.agent_cell);
        if offer.agent_cell == state.meta.cell
            || counted
                .is_none_or(|of_cell| of_cell.last < offer.n || of_cell.live.len() > CLAIMS_MAX)
        {
            return fails(About::Cell, format!("remote agent request {offer} targets its own cell, or exceeds the request counter or limit"));
        }
        let guest = state.across.guests.get(&index);
        let held = guest
            .is_some_and(|guest| (guest.cell, guest.claim) == (offer.agent_cell, Some(offer.n)));
        let holds = claim.stage == Stage::Held;
        if held != holds {
            return fails(
                About::Cell,
                format!("remote agent request {offer} is inconsistent with its conversation's remote agent"),
            );
        }
        let live = !matches!(claim.stage, Stage::Settling(_));
        if live && !wanted.insert(index) {
            return fails(
                About::Cell,
                format!("remote agent request {offer} is a second open request for the conversation at index {}", index.0),
            );
        }
    }
    Ok(())
}

fn check_guests(state: &State) -> Found {
    for found in state.conversations() {
        let remote = match &found.phase {
            Phase::Offered(offered) => {
                let mut open = offered.to.iter();
                open.any(|offer| offer.id.agent_cell != state.meta.cell)
            }
            _ => false,
        };
        let guest = state.across.guests.get(&found.id.index);
        let takes = found.phase.taken().next().map(|(agent, _)| agent);
        let agrees = match guest {
            None => !remote,
            Some(guest) => {
                let holder = takes.or_else(|| found.phase.owner());
                holder == Some(&guest.agent) && takes.is_some() == guest.claim.is_some()
            }
        };
        if !agrees {
            let what = format!(
                "conversation {} is inconsistent with its remote agent record",
                found.id
            );
            return fails(found.id, what);
        }
    }
    let mut gone = state.across.guests.keys();
    match gone.find(|index| state.conversations.get(index).is_none()) {
        None => Ok(()),
        Some(index) => fails(
            About::Cell,
            format!("the conversation at index {} has a remote agent but no longer exists", index.0),
        ),
    }
}

fn check_slots(state: &State) -> Found {
    for (offer, slot) in state.across.all_slots(state.meta.cell) {
        let of_cell = state.across.slots.get(&offer.cell);
        if offer.cell == state.meta.cell || of_cell.is_none_or(|all| all.is_settled(offer.n)) {
            return fails(&slot.agent, format!("reservation {offer} is both held and released"));
        }
    }
    for (offer, place) in state.across.all_in_line(state.meta.cell) {
        let of_cell = state.across.slots.get(&offer.cell);
        let is_over = |all: &SlotsFor| all.is_settled(offer.n) || all.live.contains_key(&offer.n);
        if place.plan != state.meta.plan || of_cell.is_none_or(is_over) {
            return fails(About::Cell, format!("remote agent request {offer} is still queued although it is answered or outdated"));
        }
    }
    let mut all = state.across.slots.values();
    let is_too_much = |of_cell: &&SlotsFor| {
        of_cell.live.len() > CLAIMS_MAX
            || of_cell.settled.len() > RANGES_MAX
            || in_one_line(of_cell) > IN_LINE_MAX
    };
    match all.find(is_too_much) {
        None => Ok(()),
        Some(_) => fails(
            About::Cell,
            "the state kept for another cell's remote agent requests exceeds its limit",
        ),
    }
}

/// Returns the largest number of another cell's requests that wait for the same queue and target
/// agent.
fn in_one_line(of_cell: &SlotsFor) -> usize {
    let mut by_line = BTreeMap::new();
    for place in of_cell.in_line.values() {
        *by_line.entry((&place.queue, &place.only)).or_default() += 1;
    }
    by_line.into_values().max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::super::made::*;
    use super::*;
    use crate::cell::across::{Claim, Guest, SlotEnd};
    use crate::cell::tests::support::agent;
    use crate::ids::{CellId, CellTime, Session};

    const THEIRS: CellId = CellId(2);

    /// Builds a state in which a remote agent owns Ann's conversation.
    fn shared() -> State {
        let (floor, ann, _) = busy();
        let mut state = floor.state().clone();
        let agent = state.conversation(ann).unwrap().phase.holder().unwrap();
        let guest = Guest {
            cell: THEIRS,
            agent: agent.clone(),
            session: Session(7),
            claim: Some(1),
        };
        let claim = Claim {
            conversation: ann.index,
            since: CellTime(0),
            stage: Stage::Held,
        };
        let across = state.across_mut();
        across.guests.insert(ann.index, guest);
        let of_cell = across.claims.entry(THEIRS).or_default();
        of_cell.last = 1;
        of_cell.live.insert(1, claim);
        state
    }

    fn seen(change: impl FnOnce(&mut State)) -> Option<Rule> {
        let mut state = shared();
        change(&mut state);
        rule_of(whole(&ClaimsSettle, &state))
    }

    fn claim(state: &mut State) -> &mut Claim {
        let of_cell = state.across_mut().claims.get_mut(&THEIRS).unwrap();
        of_cell.live.get_mut(&1).unwrap()
    }

    #[test]
    fn detects_mismatch_between_request_and_remote_agent() {
        assert_eq!(seen(|_| {}), None);
        let settling = Stage::Settling(SlotEnd::Released);
        for change in [
            (|state| {
                claim(state).stage = Stage::Asked {
                    only: None,
                    in_line: false,
                    choice: None,
                };
            }) as fn(&mut State),
            |state| state.across_mut().guests.clear(),
            |state| state.across_mut().claims.get_mut(&THEIRS).unwrap().last = 0,
            |state| {
                let again = claim(state).clone();
                let of_cell = state.across_mut().claims.get_mut(&THEIRS).unwrap();
                of_cell.last = 2;
                of_cell.live.insert(2, again);
            },
            |state| {
                let mut guests = state.across_mut().guests.values_mut();
                guests.next().unwrap().agent = agent("cem");
            },
            |state| {
                let mut guests = state.across_mut().guests.values_mut();
                guests.next().unwrap().claim = None;
            },
        ] {
            assert_eq!(seen(change), Some(Rule::ClaimsSettle));
        }
        assert_eq!(
            seen(|state| claim(state).stage = settling),
            Some(Rule::ClaimsSettle)
        );
    }
}
