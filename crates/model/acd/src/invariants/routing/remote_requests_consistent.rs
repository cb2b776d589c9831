//! Invariant: every remote agent request belongs to one conversation, and every reservation to one
//! request. A conversation uses a remote agent's capacity exactly while its request is held, and a
//! released reservation uses none.
//!
//! That every request is eventually released is checked by tests that observe two cells together.

use std::collections::{BTreeMap, BTreeSet};

use types::ids::CellId;

use crate::conversation::Phase;
use crate::cross_cell::{InboundReservations, RANGES_MAX, REMOTE_REQUESTS_MAX, RemoteRequestStage};
use crate::invariants::InvariantKind;
use crate::invariants::framework::{CheckResult, FullState, Invariant, ViolationSubject, violated};
use crate::state::State;

#[derive(Default)]
pub(crate) struct RemoteRequestsConsistent;

impl Invariant for RemoteRequestsConsistent {
    fn check_state(&self, whole: &FullState<'_>) -> CheckResult {
        check_requests(whole.state)?;
        check_remote_agents(whole.state)?;
        check_wrap_ups(whole.state)?;
        check_reservations(whole.state)
    }
}

fn fail(about: impl Into<ViolationSubject>, what: impl Into<String>) -> CheckResult {
    violated(InvariantKind::RemoteRequestsConsistent, about, what)
}

fn check_requests(state: &State) -> CheckResult {
    let mut wanted = BTreeMap::new();
    for (offer, claim) in state.cross_cell.all_remote_requests(state.meta.cell) {
        let index = claim.conversation;
        let counted = state.cross_cell.remote_requests.get(&offer.agent_cell);
        if offer.agent_cell == state.meta.cell
            || counted.is_none_or(|of_cell| {
                of_cell.last_number < offer.n || of_cell.live.len() > REMOTE_REQUESTS_MAX
            })
        {
            return fail(
                ViolationSubject::Cell,
                format!(
                    "remote agent request {offer} targets its own cell, or exceeds the request counter or limit"
                ),
            );
        }
        let guest = state.cross_cell.remote_agents.get(&index);
        let held = guest.is_some_and(|guest| {
            (guest.cell, guest.request_number) == (offer.agent_cell, Some(offer.n))
        });
        let holds = claim.stage == RemoteRequestStage::Reserved;
        if held != holds {
            return fail(
                ViolationSubject::Cell,
                format!(
                    "remote agent request {offer} is inconsistent with its conversation's remote agent"
                ),
            );
        }
        // Only a conversation that waits for any agent may ask several cells.
        let is_shared = match &claim.stage {
            RemoteRequestStage::Pending { only_agent, .. } => only_agent.is_none(),
            RemoteRequestStage::Reserved => false,
            RemoteRequestStage::Releasing(_) | RemoteRequestStage::WrapUp { .. } => continue,
        };
        let others: &mut Vec<(CellId, bool)> = wanted.entry(index).or_default();
        let collides =
            |other: &(CellId, bool)| other.0 == offer.agent_cell || !other.1 || !is_shared;
        let is_second = others.iter().any(collides);
        others.push((offer.agent_cell, is_shared));
        if is_second {
            return fail(
                ViolationSubject::Cell,
                format!(
                    "remote agent request {offer} is a second open request for the conversation at index {}",
                    index.0
                ),
            );
        }
    }
    Ok(())
}

fn check_remote_agents(state: &State) -> CheckResult {
    for found in state.conversations() {
        let remote = match &found.phase {
            Phase::Offered(offered) => {
                let mut open = offered.to.iter();
                open.any(|offer| offer.id.agent_cell != state.meta.cell)
            }
            _ => false,
        };
        let guest = state.cross_cell.remote_agents.get(&found.id.index);
        let takes = found.phase.capacity_users().next().map(|(agent, _)| agent);
        let agrees = match guest {
            None => !remote,
            Some(guest) => {
                let holder = takes.or_else(|| found.phase.owner());
                holder == Some(&guest.agent) && takes.is_some() == guest.request_number.is_some()
            }
        };
        if !agrees {
            let what =
                format!("conversation {} is inconsistent with its remote agent record", found.id);
            return fail(found.id, what);
        }
    }
    let mut gone = state.cross_cell.remote_agents.keys();
    match gone.find(|index| state.conversations.get(index).is_none()) {
        None => Ok(()),
        Some(index) => fail(
            ViolationSubject::Cell,
            format!(
                "the conversation at index {} has a remote agent but no longer exists",
                index.0
            ),
        ),
    }
}

/// Checks that each detached wrap-up of a remote agent has its own request, and the reverse.
fn check_wrap_ups(state: &State) -> CheckResult {
    let requests = state.cross_cell.all_remote_requests(state.meta.cell);
    let requested = requests.filter_map(|(offer, request)| match &request.stage {
        RemoteRequestStage::WrapUp { agent, .. } => Some((offer, agent)),
        _ => None,
    });
    let stored = state.agents().flat_map(|agent| {
        let all = agent.wrap_ups.iter();
        all.filter_map(move |one| Some((one.request()?, &agent.name)))
    });
    if requested.collect::<BTreeSet<_>>() != stored.collect() {
        return fail(
            ViolationSubject::Cell,
            "the wrap-ups of remote agents do not match their requests",
        );
    }
    Ok(())
}

fn check_reservations(state: &State) -> CheckResult {
    for (offer, slot) in state.cross_cell.all_reservations(state.meta.cell) {
        let of_cell = state.cross_cell.reservations.get(&offer.cell);
        if offer.cell == state.meta.cell || of_cell.is_none_or(|all| all.is_released(offer.n)) {
            return fail(&slot.agent, format!("reservation {offer} is both held and released"));
        }
    }
    for (offer, position) in state.cross_cell.all_queued_requests(state.meta.cell) {
        let of_cell = state.cross_cell.reservations.get(&offer.cell);
        let is_over =
            |all: &InboundReservations| all.is_released(offer.n) || all.live.contains_key(&offer.n);
        if position.config_version != state.meta.config_version || of_cell.is_none_or(is_over) {
            return fail(
                ViolationSubject::Cell,
                format!(
                    "remote agent request {offer} is still queued although it is answered or outdated"
                ),
            );
        }
    }
    let mut all = state.cross_cell.reservations.values();
    let is_too_much = |of_cell: &&InboundReservations| {
        of_cell.live.len() + of_cell.queued.len() > REMOTE_REQUESTS_MAX
            || of_cell.released.len() > RANGES_MAX
    };
    match all.find(is_too_much) {
        None => Ok(()),
        Some(_) => fail(
            ViolationSubject::Cell,
            "the state kept for another cell's remote agent requests exceeds its limit",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cross_cell::{RemoteAgent, RemoteAgentRequest, ReservationOutcome};
    use crate::invariants::fixtures::*;
    use crate::testing::agent;
    use types::ids::{CellTime, Session};

    const REMOTE_CELL: CellId = CellId(2);

    /// Builds a state in which a remote agent owns Ann's conversation.
    fn state_with_remote_agent() -> State {
        let (acd, ann, _) = cell_with_busy_agent();
        let mut state = acd.state().clone();
        let agent = state.conversation(ann).unwrap().phase.holder().unwrap();
        let guest = RemoteAgent {
            cell: REMOTE_CELL,
            agent: agent.clone(),
            session: Session(7),
            request_number: Some(1),
        };
        let claim = RemoteAgentRequest {
            conversation: ann.index,
            since: CellTime(0),
            stage: RemoteRequestStage::Reserved,
        };
        let across = state.cross_cell_mut();
        across.remote_agents.insert(ann.index, guest);
        let of_cell = across.remote_requests.entry(REMOTE_CELL).or_default();
        of_cell.last_number = 1;
        of_cell.live.insert(1, claim);
        state
    }

    fn violation_after(change: impl FnOnce(&mut State)) -> Option<InvariantKind> {
        let mut state = state_with_remote_agent();
        change(&mut state);
        rule_of(check_state(&RemoteRequestsConsistent, &state))
    }

    fn claim(state: &mut State) -> &mut RemoteAgentRequest {
        let of_cell = state.cross_cell_mut().remote_requests.get_mut(&REMOTE_CELL).unwrap();
        of_cell.live.get_mut(&1).unwrap()
    }

    #[test]
    fn detects_mismatch_between_request_and_remote_agent() {
        assert_eq!(violation_after(|_| {}), None);
        let settling = RemoteRequestStage::Releasing(ReservationOutcome::Released);
        for change in [
            (|state| {
                claim(state).stage = RemoteRequestStage::Pending {
                    only_agent: None,
                    queued: false,
                    selection: None,
                };
            }) as fn(&mut State),
            |state| state.cross_cell_mut().remote_agents.clear(),
            |state| {
                state.cross_cell_mut().remote_requests.get_mut(&REMOTE_CELL).unwrap().last_number =
                    0
            },
            |state| {
                let again = claim(state).clone();
                let of_cell = state.cross_cell_mut().remote_requests.get_mut(&REMOTE_CELL).unwrap();
                of_cell.last_number = 2;
                of_cell.live.insert(2, again);
            },
            |state| {
                let mut guests = state.cross_cell_mut().remote_agents.values_mut();
                guests.next().unwrap().agent = agent("cem");
            },
            |state| {
                let mut guests = state.cross_cell_mut().remote_agents.values_mut();
                guests.next().unwrap().request_number = None;
            },
        ] {
            assert_eq!(violation_after(change), Some(InvariantKind::RemoteRequestsConsistent));
        }
        assert_eq!(
            violation_after(|state| claim(state).stage = settling),
            Some(InvariantKind::RemoteRequestsConsistent)
        );
    }
}
