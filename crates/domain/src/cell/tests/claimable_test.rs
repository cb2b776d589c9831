//! Tests for the view of a cell that the cross-cell router uses: waiting conversations and idle
//! capacity.

use std::sync::Arc;

use super::pair::{Pair, WEST};
use super::support::*;
use crate::cell::agent::Shift;
use crate::cell::choice::{Sight, Wish};
use crate::cell::command::*;
use crate::cell::receipts::Exclusion;
use crate::ids::*;
use crate::plan::{Residency, Urgency};

#[test]
fn remote_candidates_are_in_service_order_and_requested_once() {
    let mut pair = Pair::new();
    let mut urgent = plan();
    urgent.queues.get_mut(&queue("billing")).unwrap().urgency = Urgency::Emergency;
    pair.east.adopt(2, urgent);
    let (first, second) = (pair.east.open("ann"), pair.east.open("bob"));
    let sooner = pair.east.open_in("cat", "billing");
    assert_eq!(pair.claimable(), [sooner, first, second]);
    pair.claim(sooner).unwrap();
    assert_eq!(pair.claimable(), [first, second]);
}

#[test]
fn exclusive_or_paused_work_is_not_a_remote_candidate() {
    let mut pair = Pair::new();
    pair.east.log_in("ana");
    let kept = pair.east.active("ann");
    let to_ana = Target::Agent(AgentTarget::new(agent("ben"), true));
    pair.east.log_in("ben");
    pair.east.not_ready("ben");
    let by = pair.east.owner_actor(kept);
    pair.east.transfer(kept, by, to_ana).unwrap();
    pair.east.not_ready("ana");
    let paused = pair.east.open_in("bob", "billing");
    let request_id = pair.east.fresh();
    pair.east
        .ask(Command::PauseQueue(QueueAct {
            queue: queue("billing"),
            request_id,
            staff: staff(),
            reason: String::new(),
        }))
        .unwrap();
    assert_eq!(pair.claimable(), []);
    let again = pair.east.ask(Command::StartClaim(StartClaim {
        conversation: paused,
        agent_cell: WEST,
        in_line: false,
        choice: None,
    }));
    assert!(again.is_err());
}

#[test]
fn idle_slots_match_spare_agent_capacity() {
    let mut pair = Pair::new();
    let slots = |pair: &Pair, name: &str| {
        let state = pair.west.state();
        state.idle_slots(&queue("sales"), &channel(name), 0)
    };
    assert_eq!(slots(&pair, "web"), 0);
    pair.west.log_in("ana");
    assert_eq!((slots(&pair, "web"), slots(&pair, "voice")), (4, 1));
    pair.offered("ann");
    assert_eq!((slots(&pair, "web"), slots(&pair, "voice")), (3, 0));
    pair.west.log_in("ben");
    assert_eq!(slots(&pair, "web"), 7);
    pair.west.not_ready("ben");
    assert_eq!(slots(&pair, "web"), 3);
    assert_eq!(
        pair.west
            .state()
            .idle_slots(&queue("none"), &channel("web"), 0),
        0
    );
}

#[test]
fn idle_slots_respect_channel_and_agent_limits() {
    let mut pair = Pair::with(|plan| {
        plan.channels.get_mut(&channel("web")).unwrap().count_max = Some(3);
        let ben = plan.agents.get_mut(&agent("ben")).unwrap();
        ben.count_max = [(channel("web"), 1)].into();
    });
    let slots = |pair: &Pair| {
        let state = pair.west.state();
        state.idle_slots(&queue("sales"), &channel("web"), 0)
    };
    pair.west.log_in("ana");
    assert_eq!(slots(&pair), 3);
    pair.west.log_in("ben");
    assert_eq!(slots(&pair), 4);
    pair.offered("ann");
    assert_eq!(slots(&pair), 3);
}

#[test]
fn agent_short_on_shift_time_is_not_reported_for_queue() {
    let mut pair = Pair::new();
    pair.west.log_in("ana");
    pair.offered("ann");
    pair.west.log_in("ben");
    let told = |pair: &Pair| {
        ["sales", "billing"].map(|name| {
            let (state, queue, channel) = (pair.west.state(), queue(name), channel("web"));
            let room = state.room_for((&queue, &channel, 0, Residency::ANYWHERE), state.now());
            (room.idle, room.served_from)
        })
    };
    assert_eq!(told(&pair), [(7, Some(0)); 2]);
    for (name, left) in [("ben", (3, Some(0))), ("ana", (0, None))] {
        let set = SetShift {
            agent: agent(name),
            shift: Shift::On,
            too_long: vec![queue("sales")],
        };
        pair.west.ask(Command::SetShift(set)).unwrap();
        assert_eq!(told(&pair), [left, (7, Some(0))]);
    }
}

#[test]
fn request_age_uses_cell_time() {
    let mut pair = Pair::new();
    let id = pair.east.open("ann");
    pair.claim(id).unwrap();
    let began = pair.east.at;
    pair.east.wait_ms(5_000);
    let older = |pair: &Pair, then| {
        let state = pair.east.state();
        let asked = state.claims_asked();
        asked.filter(|(_, since)| *since <= CellTime(then)).count()
    };
    assert_eq!((older(&pair, began - 1), older(&pair, began)), (0, 1));
}

#[test]
fn remote_routing_decision_records_cell_selection_and_alternatives() {
    let mut pair = Pair::new();
    for name in ["ana", "ben", "cem"] {
        pair.west.log_in(name);
    }
    pair.west.not_ready("cem");
    let id = pair.east.open("ann");
    let wish = Wish {
        own: CELL,
        in_line: false,
        urgency: Urgency::Normal,
        worth_ms: 0,
        waited_ms: 0,
    };
    let choice = Arc::new(wish.choice(vec![Sight {
        cell: WEST,
        age_ms: Some(40),
        idle: 8,
        cost_ms: 0,
        rests: false,
        outside: false,
        line: None,
    }]));
    let start = StartClaim {
        conversation: id,
        agent_cell: WEST,
        in_line: false,
        choice: Some(choice.clone()),
    };
    pair.east.ask(Command::StartClaim(start)).unwrap();
    pair.talk();
    let receipt = pair.east.conversation(id).receipts.last().unwrap().clone();
    assert_eq!(receipt.choice, Some(choice));
    assert_eq!(receipt.candidates, 2);
    assert_eq!(receipt.excluded, [(agent("cem"), Exclusion::NotReady)]);
}
