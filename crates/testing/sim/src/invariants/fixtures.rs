//! Test fixtures for invariants that span several cells, and for those about tickets.

use std::sync::Arc;

use acd::Cell;
use acd::command::reply::CommandResult;
use acd::command::{AgentStatus, Command, Entry, LogIn, Open};
use tickets::v1::{
    ActorKind, EntryKind, SlaState, SlaTarget, Ticket, TicketEntry, TicketSla, TicketStatus,
};
use types::ids::{CellId, CellTime, LogIndex, RequestId, RoutingConfigVersion};
use types::routing_config::VersionedRoutingConfig;

use super::requests_answered::{InboxSnapshot, Timeline};
use crate::world::BEGIN_MS;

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

/// The deadline of the ticket in [`waiting_inbox`], in Unix milliseconds.
pub(crate) const DUE_WALL_MS: u64 = BEGIN_MS + 10_000;

/// Returns an inbox just before the deadline of its only ticket, whose customer awaits a first reply.
pub(crate) fn waiting_inbox(state: SlaState) -> InboxSnapshot {
    let target =
        SlaTarget { state: state.into(), due_wall_ms: DUE_WALL_MS, ..SlaTarget::default() };
    let ticket = Ticket {
        ticket_id: "T1-1".to_owned(),
        conversation_id: "c1-5".to_owned(),
        queue: "mail".to_owned(),
        status: TicketStatus::New.into(),
        awaits_reply: true,
        sla: Some(TicketSla { first_response: Some(target), ..TicketSla::default() }),
        ..Ticket::default()
    };
    let question = TicketEntry {
        sequence: 1,
        kind: EntryKind::Comment.into(),
        actor_kind: ActorKind::Customer.into(),
        wall_ms: BEGIN_MS,
        ..TicketEntry::default()
    };
    let timelines = [(ticket.ticket_id.clone(), Timeline { ticket, entries: vec![question] })];
    InboxSnapshot { timelines: timelines.into(), wall_ms: DUE_WALL_MS - 1, ..Default::default() }
}

/// Returns the ticket of a [`waiting_inbox`].
pub(crate) fn only_ticket(snapshot: &mut InboxSnapshot) -> &mut Ticket {
    &mut snapshot.timelines.values_mut().next().unwrap().ticket
}
