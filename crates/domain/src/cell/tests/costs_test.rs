//! Tests for agent costs when a cell selects an agent for another cell's conversation.

use std::sync::Arc;

use super::pair::{Message, Pair, WEST};
use super::support::*;
use crate::cell::Cell;
use crate::cell::across::{ClaimAnswer, Due, Place};
use crate::cell::choice::{Sight, Wish};
use crate::cell::command::*;
use crate::cell::reply::Done;
use crate::expression::Expression;
use crate::ids::{CellTime, LogIndex};
use crate::plan::{AgentCost, Pool, Residency, Urgency};

/// Returns a cell pair in which using the west cell costs 1 s and ana costs another 20 s. Signs ana
/// in first, then `others`.
fn with_ana(others: &[&str]) -> Pair {
    let mut pair = Pair::with(|plan| {
        plan.agents.get_mut(&agent("ana")).unwrap().tier = 2;
        let sales = plan.queues.get_mut(&queue("sales")).unwrap();
        sales.elsewhere_ms = 1_000;
        sales.costs = vec![AgentCost {
            agents: Expression::compile("tier == 2").unwrap(),
            ms: 20_000,
        }];
    });
    pair.west.log_in("ana");
    for name in others {
        pair.west.log_in(name);
    }
    pair
}

/// Returns the reserve request that the west cell receives for a new conversation with the given
/// cost budget.
fn asked(pair: &mut Pair, worth_ms: u64) -> Reserve {
    let conversation = pair.east.open("ann");
    let wish = Wish {
        own: CELL,
        in_line: false,
        urgency: Urgency::Normal,
        worth_ms,
        waited_ms: 0,
    };
    let sight = Sight {
        cell: WEST,
        age_ms: Some(0),
        idle: 1,
        cost_ms: 1_000,
        rests: false,
        outside: false,
        line: None,
    };
    let start = StartClaim {
        conversation,
        agent_cell: WEST,
        in_line: false,
        choice: Some(Arc::new(wish.choice(vec![sight]))),
    };
    pair.east.ask(Command::StartClaim(start)).unwrap();
    match pair.due().pop() {
        Some(Message::Due(Due::Reserve(asked))) => asked,
        other => panic!("{other:?}"),
    }
}

/// Returns a normal priority for waiting in the other cell's queue, with `waited_ms` already
/// credited.
fn place(waited_ms: u64) -> Option<Place> {
    Some(Place {
        urgency: Urgency::Normal,
        waited_ms,
    })
}

/// Submits the request to the west cell and returns the reserved agent, if any.
fn given(pair: &mut Pair, asked: Reserve) -> Option<String> {
    match pair.west.ask(Command::Reserve(asked)).unwrap() {
        Done::Claimed(ClaimAnswer::Reserved { agent, .. }) => Some(agent.to_string()),
        Done::Claimed(_) => None,
        other => panic!("{other:?}"),
    }
}

#[test]
fn remote_request_gets_cheapest_agent_within_budget() {
    let given = |worth_ms, others: &[&str]| {
        let mut pair = with_ana(others);
        let asked = asked(&mut pair, worth_ms);
        given(&mut pair, asked)
    };
    assert_eq!(given(30_000, &["ben"]).as_deref(), Some("ben"));
    assert_eq!(given(21_000, &[]).as_deref(), Some("ana"));
    assert_eq!(given(20_999, &[]), None);
}

#[test]
fn cost_ties_go_to_first_agent_who_is_not_excluded() {
    let given = |passed_over: &[&str]| {
        let mut pair = with_ana(&["cem"]);
        pair.west.at += 1_000;
        pair.west.log_in("ben");
        let mut asked = asked(&mut pair, 30_000);
        asked.needs.passed_over = passed_over.iter().map(|name| agent(name)).collect();
        given(&mut pair, asked)
    };
    assert_eq!(given(&[]).as_deref(), Some("cem"));
    assert_eq!(given(&["cem"]).as_deref(), Some("ben"));
    assert_eq!(given(&["ben", "cem"]).as_deref(), Some("ana"));
}

#[test]
fn queued_remote_request_gets_agent_once_wait_covers_cost() {
    let mut pair = with_ana(&[]);
    let mut asked = asked(&mut pair, 30_000);
    asked.needs.place = place(5_000);
    assert_eq!(given(&mut pair, asked.clone()), None);
    pair.west.wait_ms(15_001);
    asked.needs.place = place(20_001);
    assert_eq!(given(&mut pair, asked).as_deref(), Some("ana"));
}

#[test]
fn queued_remote_request_gets_agent_whose_reassignment_lowers_cost() {
    let mut pair = Pair::with(|plan| {
        let sales = plan.queues.get_mut(&queue("sales")).unwrap();
        sales.costs = vec![AgentCost {
            agents: Expression::compile("pool == \"frontline\"").unwrap(),
            ms: 20_000,
        }];
    });
    pair.west.log_in("ana");
    let mut asked = asked(&mut pair, 30_000);
    asked.needs.place = place(5_000);
    assert_eq!(given(&mut pair, asked), None);
    let set_group = SetGroup {
        agent: agent("ana"),
        request_id: pair.west.fresh(),
        staff: staff(),
        group: Group {
            pool: Some(Pool::BackOffice),
            ..Group::default()
        },
        why: String::new(),
    };
    pair.west.ask(Command::SetGroup(set_group)).unwrap();
    assert_eq!(pair.west.used("ana"), 25);
}

#[test]
fn restored_replica_reserves_no_earlier_than_others() {
    let mut pair = with_ana(&[]);
    let mut asked = asked(&mut pair, 30_000);
    asked.needs.place = place(5_000);
    assert_eq!(given(&mut pair, asked), None);
    let west = &mut pair.west;
    let in_line = west
        .state()
        .across()
        .slots
        .get(&CELL)
        .map(|slots| slots.in_line.len());
    assert_eq!(in_line, Some(1));
    let mut loaded = Cell::from_parts(west.cell.freeze().parts()).unwrap();
    // The wait now covers ana's cost, but nothing else has changed.
    west.at += 16_000;
    let entry = Entry {
        at: CellTime(west.at),
        wall_ms: 1_700_000_000_000 + west.at,
        command: Command::tick(),
    };
    loaded.apply(LogIndex(west.index + 1), &entry);
    west.apply(Command::tick());
    assert_eq!(loaded.state(), west.state());
}

#[test]
fn cell_load_reports_cost_of_cheapest_idle_agent() {
    let told = |others: &[&str]| {
        let pair = with_ana(others);
        let (queue, channel) = (queue("sales"), channel("web"));
        let state = pair.west.state();
        let kind = (&queue, &channel, 0, Residency::ANYWHERE);
        state.room_for(kind, state.now()).cost_ms
    };
    assert_eq!(told(&[]), Some(21_000));
    assert_eq!(told(&["ben"]), Some(1_000));
}
