//! Tests for remote agents whose cell is unreachable, and for reconciling two cells after one has
//! lost part of its log.

use super::across_random_test::{Run, play};
use super::pair::{Pair, WEST};
use super::support::*;
use crate::cell::conversation::Phase;
use crate::cell::refusal::Refusal;
use crate::cell::{Cell, FrozenCell};
use crate::ids::*;
use crate::plan::OnAgentLost;

const CASES: u32 = 60;
/// Number of log losses simulated in each test case.
const LOSSES: usize = 32;

/// Returns an active conversation of the east cell that ana in the west cell owns.
fn served() -> (Pair, ConversationId) {
    let mut pair = Pair::new();
    pair.west.log_in("ana");
    let id = pair.active("ann");
    pair.east.agent_says(id, "good day");
    (pair, id)
}

#[test]
fn conversation_is_requeued_after_lost_timeout_when_agents_cell_is_unreachable() {
    let (mut pair, id) = served();
    let late = pair.east.owner_actor(id);
    pair.west_silent_for(59_999);
    assert_eq!(pair.east.owner(id).as_deref(), Some("ana"));
    pair.west_silent_for(60_000);
    pair.east.log_in("cem");
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("cem"));
    pair.east.accept(id);
    let refused = pair.east.try_send(id, late, "where were we?");
    assert!(
        matches!(refused, Err(Refusal::StaleSession { .. })),
        "{refused:?}"
    );
    assert_eq!(pair.west.used("ana"), 25, "ana's cell has not received the release yet");
    pair.talk();
    assert_eq!(pair.west.used("ana"), 0);
    assert!(pair.is_settled());
    let ana = pair.west.state().agent(&agent("ana")).unwrap();
    assert!(ana.channels.is_empty(), "no missed offer is counted against ana");
}

#[test]
fn active_agent_keeps_conversation_while_their_cell_is_unreachable() {
    let (mut pair, id) = served();
    let heard_at = pair.east.state().now();
    let silent = |pair: &Pair| {
        let state = pair.east.state();
        state.due_with_silent(WEST, heard_at, state.now()).len()
    };
    pair.east.wait_ms(59_000);
    pair.east.agent_says(id, "I am looking for it");
    pair.east.wait_ms(59_999);
    pair.east.customer_says(id, "have you found it?");
    assert_eq!(silent(&pair), 0);
    pair.east.wait_ms(1);
    pair.east.customer_says(id, "hello?");
    assert_eq!(silent(&pair), 1);
}

#[test]
fn offer_is_rescinded_without_a_miss_when_agents_cell_is_unreachable() {
    let mut pair = Pair::new();
    pair.west.log_in("ana");
    let id = pair.offered("ann");
    pair.west_silent_for(15_000);
    assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    pair.talk();
    let ana = pair.west.state().agent(&agent("ana")).unwrap();
    assert!(ana.channels.is_empty() && pair.west.used("ana") == 0);
}

#[test]
fn held_work_resumes_when_unreachable_cell_returns() {
    let mut pair = Pair::with(|plan| {
        for queue in plan.queues.values_mut() {
            queue.on_agent_lost = OnAgentLost::Hold;
        }
    });
    pair.west.log_in("ana");
    let id = pair.active("ann");
    pair.west_silent_for(60_000);
    assert!(matches!(pair.east.phase(id), Phase::OnHold(_)));
    for _ in 0..3 {
        pair.talk();
    }
    assert_eq!(pair.east.owner(id).as_deref(), Some("ana"));
    assert!(matches!(pair.east.phase(id), Phase::Active(_)));
}

/// Returns a conversation of the east cell that ana in the west cell has put on hold. The last
/// message is hers if `answered` is true, and the customer's otherwise.
fn on_hold(mut pair: Pair, answered: bool) -> (Pair, ConversationId) {
    pair.west.log_in("ana");
    let id = pair.active("ann");
    if answered {
        pair.east.agent_says(id, "please look for the number");
    }
    pair.east.hold(id).unwrap();
    for _ in 0..2 {
        pair.talk();
    }
    assert_eq!(pair.west.used("ana"), 0);
    (pair, id)
}

#[test]
fn held_conversation_awaiting_reply_is_requeued_when_agents_cell_is_unreachable() {
    let (mut pair, id) = on_hold(Pair::new(), false);
    let state = pair.east.state();
    assert!(state.in_common_with(WEST).is_empty() && state.waits_for(WEST));
    pair.west_silent_for(59_999);
    assert!(matches!(pair.east.phase(id), Phase::OnHold(_)));
    pair.west_silent_for(60_000);
    pair.east.log_in("cem");
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("cem"));
}

#[test]
fn hold_persists_while_cell_is_unreachable_if_awaiting_customer_or_by_policy()
{
    let keeps = Pair::with(|plan| {
        for queue in plan.queues.values_mut() {
            queue.on_agent_lost = OnAgentLost::Hold;
        }
    });
    for (pair, answered) in [(Pair::new(), true), (keeps, false)] {
        let (mut pair, id) = on_hold(pair, answered);
        pair.west_silent_for(600_000);
        assert!(matches!(pair.east.phase(id), Phase::OnHold(_)));
    }
}

/// Rolls a cell back to an earlier snapshot and starts a new leader.
fn go_back(floor: &mut Floor, then: &FrozenCell) {
    floor.cell = Cell::from_parts(then.parts()).unwrap();
    floor.index = floor.state().meta().applied.0;
    let agents = floor.state().agents();
    let sessions = agents.filter_map(|agent| Some((agent.name.clone(), agent.session?)));
    floor.sessions = sessions.collect();
    floor.wait_ms(1);
    floor.leader_starts(1_000);
}

#[test]
fn conversation_is_requeued_when_agents_cell_lost_the_reservation() {
    let mut pair = Pair::new();
    pair.west.log_in("ana");
    let before = pair.west.state().freeze();
    let id = pair.active("ann");
    pair.differs = true;
    go_back(&mut pair.west, &before);
    assert_eq!(pair.west.used("ana"), 0, "the rollback dropped the reservation, so ana could be overbooked");
    pair.compare();
    assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    pair.talk();
    pair.differs = false;
    pair.check();
    assert!(pair.is_settled());
}

#[test]
fn orphaned_reservation_is_released_even_if_request_numbers_restart() {
    for compares in [true, false] {
        let mut pair = Pair::new();
        pair.west.log_in("ana");
        let before = pair.east.state().freeze();
        pair.active("ann");
        pair.differs = true;
        go_back(&mut pair.east, &before);
        assert_eq!(pair.west.used("ana"), 25);
        if compares {
            pair.compare();
            assert_eq!(pair.west.used("ana"), 0);
        }
        let id = pair.east.open_on("bob", "voice");
        for _ in 0..2 {
            pair.claim(id).unwrap();
            pair.talk();
        }
        assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
        assert_eq!(pair.west.used("ana"), 100);
        pair.differs = false;
        pair.check();
    }
}

/// Runs random steps, repeatedly rolls both cells back to different points and reconciles them,
/// then runs the steps again. Returns the number of entries that reconciliation wrote.
fn lose_parts(steps: &[(u8, u8, u8)]) -> usize {
    let mut run = Run::new();
    let mut moments = Vec::new();
    for step in steps {
        run.step(*step);
        let (east, west) = (run.pair.east.state(), run.pair.west.state());
        moments.push((east.freeze(), west.freeze()));
    }
    run.under_way.clear();
    let last = moments.len() - 1;
    for (_, at, apart) in steps.iter().take(LOSSES) {
        let east = usize::from(*at) % moments.len();
        let west = (east + usize::from(*apart % 64)).saturating_sub(32);
        run.pair.differs = true;
        go_back(&mut run.pair.east, &moments[east].0);
        go_back(&mut run.pair.west, &moments[west.min(last)].1);
        for _ in 0..4 {
            run.pair.talk();
            run.pair.compare();
        }
        run.pair.differs = false;
        run.pair.check();
    }
    let mended = std::mem::take(&mut run.pair.mended);
    run.pair.know_guests();
    for step in steps {
        run.step(*step);
    }
    run.settle();
    run.pair.compare();
    assert_eq!(run.pair.mended, 0, "the cells should be consistent again");
    mended
}

#[test]
fn cells_reconcile_after_losing_different_log_suffixes() {
    let mended = play(CASES, 60..160, |steps| lose_parts(&steps));
    assert!(mended > CASES as usize, "too few reconciliation entries across all runs: {mended}");
}
