//! Protobuf conversions for the commands that migrate customers and agents between cells.
//!
//! The same messages are used in the log and in RPCs between cells. Encoding writes every field and
//! decoding validates every field. The commands are documented in the `acd` crate.

use acd::command::{CustomerThread, GiveAgents, TakeRegion};
use proto_internal::store::v1 as pb;
use types::ids::{AgentId, CellId, LogIndex};

use crate::error::CodecError;
use crate::ids::{name, optional_name};

/// Encodes the command by which a cell takes over a region: the customers of one site's channel
/// accounts.
pub fn take_region_to_wire(command: &TakeRegion) -> pb::TakeOverRegion {
    let customers = command.customers.iter();
    pb::TakeOverRegion {
        region: command.region.to_string(),
        from: command.from.0,
        customers: customers
            .map(|named| pb::CustomerName {
                account: named.account.to_string(),
                customer: named.customer.to_string(),
                thread: named.thread.as_ref().map(ToString::to_string),
            })
            .collect(),
        complete: command.is_last_batch,
    }
}

/// Decodes the command by which a cell takes over a region: the customers of one site's channel
/// accounts.
///
/// # Errors
/// Fails if an ID is malformed.
pub fn take_region(stored: &pb::TakeOverRegion) -> Result<TakeRegion, CodecError> {
    let customer = |row: &pb::CustomerName| -> Result<_, CodecError> {
        Ok(CustomerThread {
            account: name(&row.account, "customers.account")?,
            customer: name(&row.customer, "customers.customer")?,
            thread: optional_name(row.thread.as_ref(), "customers.thread")?,
        })
    };
    Ok(TakeRegion {
        region: name(&stored.region, "region")?,
        from: CellId(stored.from),
        customers: stored.customers.iter().map(customer).collect::<Result<_, _>>()?,
        is_last_batch: stored.complete,
    })
}

/// Encodes the command by which a cell hands agents over to another cell.
pub fn give_agents_to_wire(command: &GiveAgents) -> pb::HandOverAgents {
    pb::HandOverAgents { agents: agent_placements_to_wire(&command.agents) }
}

/// Decodes the command by which a cell hands agents over to another cell.
///
/// # Errors
/// Fails if an ID is malformed.
pub fn give_agents(stored: &pb::HandOverAgents) -> Result<GiveAgents, CodecError> {
    let agents = agent_placements(&stored.agents)?;
    Ok(GiveAgents { agents })
}

pub(crate) fn agent_placements_to_wire(agents: &[(AgentId, LogIndex)]) -> Vec<pb::AgentPlacement> {
    let placement = |(agent, since): &(AgentId, LogIndex)| pb::AgentPlacement {
        agent: agent.to_string(),
        since: since.0,
    };
    agents.iter().map(placement).collect()
}

pub(crate) fn agent_placements(
    stored: &[pb::AgentPlacement],
) -> Result<Vec<(AgentId, LogIndex)>, CodecError> {
    let placement = |row: &pb::AgentPlacement| -> Result<_, CodecError> {
        Ok((name(&row.agent, "agents.agent")?, LogIndex(row.since)))
    };
    stored.iter().map(placement).collect()
}
