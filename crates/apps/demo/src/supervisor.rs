//! A simulated supervisor, who resolves the tickets that follow up on bad ratings.
//!
//! The latest one stays open for a newcomer to see, and so do those of real customers.

use std::time::Duration;

use client::{CallError, Client};
use tickets::v1 as api;
use tokio::time::sleep;

use super::customer;

/// The pause between two rounds.
const ROUND_PAUSE: Duration = Duration::from_secs(60);
/// The number of follow-ups that stay open.
const FOLLOW_UPS_KEPT: usize = 1;

/// Resolves follow-ups until the future is dropped.
pub async fn work(client: &Client) {
    loop {
        sleep(ROUND_PAUSE).await;
        if let Err(error) = resolve_follow_ups(client).await {
            tracing::info!(%error, "cannot resolve the follow-ups of simulated customers");
        }
    }
}

async fn resolve_follow_ups(client: &Client) -> Result<(), CallError> {
    let conditions = api::TicketConditions {
        statuses: vec![api::TicketStatus::New.into(), api::TicketStatus::Open.into()],
        sources: vec![api::TicketSource::Survey.into()],
        ..Default::default()
    };
    let list = api::ListTicketsRequest {
        filter: Some(api::TicketFilter { conditions: Some(conditions), ..Default::default() }),
        ..Default::default()
    };
    resolve(client, older_follow_ups(client.call(list).await?.tickets)).await
}

/// Resolves tickets as they were read. One that has changed since stays as it is.
pub(super) async fn resolve(client: &Client, tickets: Vec<api::Ticket>) -> Result<(), CallError> {
    if tickets.is_empty() {
        return Ok(());
    }
    let revision = |ticket: api::Ticket| api::TicketRevision {
        ticket_id: ticket.ticket_id,
        revision: ticket.revision,
        seen_sequence: ticket.last_sequence,
    };
    let resolve = api::BulkUpdateTicketsRequest {
        tickets: tickets.into_iter().map(revision).collect(),
        changes: Some(api::TicketChanges {
            status: api::TicketStatus::Resolved.into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    client.call(resolve).await.map(drop)
}

/// Selects the follow-ups to resolve from a list that starts with the latest.
fn older_follow_ups(mut tickets: Vec<api::Ticket>) -> Vec<api::Ticket> {
    tickets.retain(|ticket| customer::dialogue_of(&ticket.customer).is_some());
    tickets.into_iter().skip(FOLLOW_UPS_KEPT).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_follow_up_and_those_of_real_customers_stay_open() {
        let customers = ["demo-0-a", "ann", "demo-0-d"];
        let tickets = customers.map(|customer| api::Ticket {
            ticket_id: format!("of {customer}"),
            customer: customer.to_owned(),
            ..Default::default()
        });
        let resolved = older_follow_ups(tickets.into());
        assert_eq!(resolved.len(), 1);
        assert_eq!(resolved[0].ticket_id, "of demo-0-d");
    }
}
