//! Tests for the view of a cell that the cross-cell router uses: waiting conversations and idle
//! capacity.

use std::sync::Arc;

use acd::agent::Shift;
use acd::command::*;
use acd::matching::cell_selection::CellSelection;
use acd::matching::routing_decisions::Exclusion;
use acd::testing::*;
use types::ids::*;
use types::routing_config::{Priority, Residency};

use crate::pair::{CellPair, WEST};

#[test]
fn remote_candidates_are_in_service_order_and_ask_each_cell_once() {
    let mut pair = CellPair::new();
    let mut urgent = test_config();
    urgent.queues.get_mut(&queue("billing")).unwrap().priority = Priority::Urgent;
    pair.east.activate_config(2, urgent);
    let (first, second) = (pair.east.open("ann"), pair.east.open("bob"));
    let sooner = pair.east.open_in("cat", "billing");
    assert_eq!(pair.remote_candidates(), [sooner, first, second]);
    pair.request_agent(sooner).unwrap();
    assert!(pair.request_agent(sooner).is_err());
    let waiting = pair.east.conversation(sooner);
    assert!(pair.east.state().may_request_remote_agent(waiting, CellId(3)));
}

#[test]
fn exclusive_or_paused_work_is_not_a_remote_candidate() {
    let mut pair = CellPair::new();
    pair.east.log_in("ana");
    let exclusive = pair.east.open_and_accept("ann");
    let to_ana = TransferTarget::Agent(AgentTarget::new(agent("ben"), true));
    pair.east.log_in("ben");
    pair.east.not_ready("ben");
    let by = pair.east.owner_actor(exclusive);
    pair.east.transfer(exclusive, by, to_ana).unwrap();
    pair.east.not_ready("ana");
    let paused = pair.east.open_in("bob", "billing");
    let request_id = pair.east.next_request_id();
    pair.east
        .submit(Command::PauseQueue(QueueAction {
            queue: queue("billing"),
            request_id,
            supervisor: supervisor_id(),
            reason: String::new(),
        }))
        .unwrap();
    assert_eq!(pair.remote_candidates(), []);
    let again = pair.east.submit(Command::RequestRemoteAgent(RequestRemoteAgent {
        conversation: paused,
        agent_cell: WEST,
        queued: false,
        selection: None,
    }));
    assert!(again.is_err());
}

#[test]
fn idle_slots_match_spare_agent_capacity() {
    let mut pair = CellPair::new();
    let slots = |pair: &CellPair, name: &str| {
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
    assert_eq!(pair.west.state().idle_slots(&queue("none"), &channel("web"), 0), 0);
}

#[test]
fn idle_slots_respect_channel_and_agent_limits() {
    let mut pair = CellPair::with(|config| {
        config.channels.get_mut(&channel("web")).unwrap().count_max = Some(3);
        let ben = config.agents.get_mut(&agent("ben")).unwrap();
        ben.count_max = [(channel("web"), 1)].into();
    });
    let slots = |pair: &CellPair| {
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
    let mut pair = CellPair::new();
    pair.west.log_in("ana");
    pair.offered("ann");
    pair.west.log_in("ben");
    let reported = |pair: &CellPair| {
        ["sales", "billing"].map(|name| {
            let (state, queue, channel) = (pair.west.state(), queue(name), channel("web"));
            let kind = acd::KindOfWork {
                queue: &queue,
                channel: &channel,
                overflow_steps: 0,
                residency: Residency::ANYWHERE,
            };
            let load = state.cell_load_for(kind, state.now());
            (load.idle, state.served_from(&queue, Residency::ANYWHERE))
        })
    };
    assert_eq!(reported(&pair), [(7, Some(0)); 2]);
    let set =
        SetShift { agent: agent("ben"), shift: Shift::On, no_time_queues: vec![queue("sales")] };
    pair.west.submit(Command::SetShift(set)).unwrap();
    assert_eq!(reported(&pair), [(7, Some(0)); 2]);
}

#[test]
fn remote_routing_decision_records_cell_selection_and_alternatives() {
    let mut pair = CellPair::new();
    for name in ["ana", "ben", "cem"] {
        pair.west.log_in(name);
    }
    pair.west.not_ready("cem");
    let id = pair.east.open("ann");
    let selection = Arc::new(CellSelection::new(0, Vec::new()));
    let start = RequestRemoteAgent {
        conversation: id,
        agent_cell: WEST,
        queued: false,
        selection: Some(selection.clone()),
    };
    pair.east.submit(Command::RequestRemoteAgent(start)).unwrap();
    pair.exchange();
    let decision = pair.east.conversation(id).routing_decisions.last().unwrap().clone();
    assert_eq!(decision.selection, Some(selection));
    assert_eq!(decision.candidates, 2);
    assert_eq!(decision.excluded, [(agent("cem"), Exclusion::NotReady)]);
}
