//! Test fixtures for invariants that span several cells.

use std::sync::Arc;

use acd::Cell;
use acd::command::{AgentStatus, Command, Entry, LogIn, Open};
use acd::reply::CommandResult;
use types::ids::{CellId, CellTime, LogIndex, RequestId, RoutingConfigVersion};
use types::routing_config::VersionedRoutingConfig;

pub(super) fn open(customer: &str) -> Command {
    Command::Open(Open::new(
        RequestId::new("r-1").unwrap(),
        "web-us".parse().unwrap(),
        customer.parse().unwrap(),
        "iad".parse().unwrap(),
    ))
}

pub(crate) fn log_in(agent: &str) -> Command {
    Command::LogIn(LogIn {
        agent: agent.parse().unwrap(),
        request_id: RequestId::new("r-1").unwrap(),
        device: "desk".parse().unwrap(),
        session: None,
        status: AgentStatus::Ready,
        site: "iad".parse().unwrap(),
        placement: LogIndex(0),
    })
}

/// Applies `command` as the cell's next entry. Panics if it is refused.
pub(super) fn apply(cell: &mut Cell, command: Command) -> CommandResult {
    let entry = Entry { at: CellTime(0), wall_ms: 0, command, txn: None };
    let index = LogIndex(cell.applied().0 + 1);
    cell.apply(index, &entry).reply.unwrap()
}

/// Builds a cell that has adopted the sample routing configuration and applied `commands`.
pub(super) fn cell(id: u32, commands: Vec<Command>) -> Cell {
    let config = VersionedRoutingConfig {
        version: RoutingConfigVersion(1),
        config: Arc::new(codec::routing_toml::parse(codec::routing_toml::SAMPLE).unwrap()),
    };
    let mut cell = Cell::new(CellId(id));
    for command in [Command::ActivateRoutingConfig(config)].into_iter().chain(commands) {
        apply(&mut cell, command);
    }
    cell
}
