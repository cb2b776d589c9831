//! Protobuf conversions for the commands that migrate customers and agents between cells.
//!
//! The same messages are used in the log and in RPCs between cells. Encoding writes every field and
//! decoding validates every field. The commands are documented in the `acd` crate.

use ::pb::store::v1 as pb;
use domain::cell::command::{GiveAgents, TakeRegion};
use domain::ids::{AgentId, CellId, LogIndex};

use crate::error::WireError;
use crate::ids::name;

/// Encodes the command by which a cell takes over a region's customers.
pub fn take_region_to_wire(taken: &TakeRegion) -> pb::TakeRegion {
    let customers = taken.customers.iter();
    pb::TakeRegion {
        region: taken.region.to_string(),
        from: taken.from.0,
        customers: customers
            .map(|(account, customer)| pb::CustomerName {
                account: account.to_string(),
                customer: customer.to_string(),
            })
            .collect(),
        whole: taken.whole,
    }
}

/// Decodes the command by which a cell takes over a region's customers.
///
/// # Errors
/// Fails if an ID is malformed.
pub fn take_region(stored: &pb::TakeRegion) -> Result<TakeRegion, WireError> {
    let customer = |row: &pb::CustomerName| -> Result<_, WireError> {
        let account = name(&row.account, "customers.account")?;
        Ok((account, name(&row.customer, "customers.customer")?))
    };
    Ok(TakeRegion {
        region: name(&stored.region, "region")?,
        from: CellId(stored.from),
        customers: stored
            .customers
            .iter()
            .map(customer)
            .collect::<Result<_, _>>()?,
        whole: stored.whole,
    })
}

/// Encodes the command by which a cell hands agents over to another cell.
pub fn give_agents_to_wire(given: &GiveAgents) -> pb::GiveAgents {
    pb::GiveAgents {
        agents: agent_seats_to_wire(&given.agents),
    }
}

/// Decodes the command by which a cell hands agents over to another cell.
///
/// # Errors
/// Fails if an ID is malformed.
pub fn give_agents(stored: &pb::GiveAgents) -> Result<GiveAgents, WireError> {
    let agents = agent_seats(&stored.agents)?;
    Ok(GiveAgents { agents })
}

pub(crate) fn agent_seats_to_wire(agents: &[(AgentId, LogIndex)]) -> Vec<pb::AgentSeat> {
    let seat = |(agent, since): &(AgentId, LogIndex)| pb::AgentSeat {
        agent: agent.to_string(),
        since: since.0,
    };
    agents.iter().map(seat).collect()
}

pub(crate) fn agent_seats(stored: &[pb::AgentSeat]) -> Result<Vec<(AgentId, LogIndex)>, WireError> {
    let seat = |row: &pb::AgentSeat| -> Result<_, WireError> {
        Ok((name(&row.agent, "agents.agent")?, LogIndex(row.since)))
    };
    stored.iter().map(seat).collect()
}
