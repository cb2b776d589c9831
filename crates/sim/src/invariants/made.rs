//! Test fixtures for invariants that span several cells.

use std::sync::Arc;

use domain::cell::Cell;
use domain::cell::command::{Command, Entry, Intent, LogIn, Open};
use domain::cell::reply::Done;
use domain::ids::{CellId, CellTime, LogIndex, PlanVersion, RequestId};
use domain::plan::VersionedPlan;

pub(super) fn open(customer: &str) -> Command {
    Command::Open(Open::new(
        RequestId::new("r-1").unwrap(),
        "web-us".parse().unwrap(),
        customer.parse().unwrap(),
        "iad".parse().unwrap(),
    ))
}

pub(super) fn log_in(agent: &str) -> Command {
    Command::LogIn(LogIn {
        agent: agent.parse().unwrap(),
        request_id: RequestId::new("r-1").unwrap(),
        device: "desk".parse().unwrap(),
        session: None,
        intent: Intent::Ready,
        site: "iad".parse().unwrap(),
        seat: LogIndex(0),
    })
}

/// Applies `command` as the cell's next entry. Panics if it is refused.
pub(super) fn apply(cell: &mut Cell, command: Command) -> Done {
    let entry = Entry {
        at: CellTime(0),
        wall_ms: 0,
        command,
    };
    let index = LogIndex(cell.applied().0 + 1);
    cell.apply(index, &entry).reply.unwrap()
}

/// Builds a cell that has adopted the sample routing configuration and applied `commands`.
pub(super) fn cell(id: u32, commands: Vec<Command>) -> Cell {
    let plan = VersionedPlan {
        version: PlanVersion(1),
        plan: Arc::new(wire::floor::parse(wire::floor::SAMPLE).unwrap()),
    };
    let mut cell = Cell::new(CellId(id));
    for command in [Command::AdoptPlan(plan)].into_iter().chain(commands) {
        apply(&mut cell, command);
    }
    cell
}
