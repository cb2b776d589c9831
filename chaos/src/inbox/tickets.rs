//! Reads tickets through the public API.

use anyhow::ensure;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::ACCOUNT;
use super::log::{REPLY, REQUEST, number_in};
use crate::admin::{Admin, PATIENCE, POLL_INTERVAL};

/// The fields of a ticket that the scenario uses.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Ticket {
    pub(crate) ticket_id: String,
    pub(super) account: String,
    pub(crate) customer: String,
    pub(super) status: String,
    pub(super) merged_into: String,
    pub(super) conversation_ids: Vec<String>,
    pub(super) revision: Value,
    pub(super) last_sequence: u32,
}

/// An entry of a timeline.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Entry {
    pub(super) text: String,
    /// The ticket from which a merge has copied it, if any.
    pub(super) copied_from: String,
}

/// A ticket with its entries.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Timeline {
    pub(super) ticket: Ticket,
    pub(super) entries: Vec<Entry>,
}

/// One page of a list.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Page {
    pub(super) tickets: Vec<Ticket>,
    next_page_token: String,
    missing_cells: Vec<String>,
}

impl Ticket {
    /// Returns true if the ticket is in Unassigned, or in its assignee's Mine.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.status.as_str(), "TICKET_STATUS_NEW" | "TICKET_STATUS_OPEN")
    }
}

impl Entry {
    /// Returns the number of the customer's mail that this is, if any.
    pub(super) fn mail(&self) -> Option<usize> {
        number_in(&self.text, REQUEST)
    }

    /// Returns the number of the reply that this is, if any.
    pub(super) fn reply(&self) -> Option<usize> {
        number_in(&self.text, REPLY)
    }
}

/// Reads a ticket.
pub(super) async fn get(api: &Admin, id: &str) -> anyhow::Result<Timeline> {
    let found = api.call("tickets.v1.TicketService/GetTicket", json!({"ticketId": id})).await?;
    Ok(serde_json::from_value(found)?)
}

/// Reads one page, and repeats that until every cell has answered.
pub(super) async fn list(api: &Admin, request: Value) -> anyhow::Result<Page> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let listed = api.call("tickets.v1.TicketService/ListTickets", request.clone()).await?;
        let page: Page = serde_json::from_value(listed)?;
        if page.missing_cells.is_empty() {
            return Ok(page);
        }
        ensure!(Instant::now() < deadline, "{:?} do not list tickets", page.missing_cells);
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the tickets of one of the mailbox's customers.
pub(super) async fn of_customer(api: &Admin, address: &str) -> anyhow::Result<Vec<Ticket>> {
    let request = json!({"filter": {"account": ACCOUNT, "customer": address}});
    Ok(list(api, request).await?.tickets)
}

/// Returns every ticket. They are listed by age, so that a change moves none to an earlier page.
pub(crate) async fn all(api: &Admin) -> anyhow::Result<Vec<Ticket>> {
    let mut tickets = Vec::new();
    let mut token = String::new();
    loop {
        let request = json!({"filter": {"oldestFirst": true}, "pageSize": 100, "pageToken": token});
        let page = list(api, request).await?;
        tickets.extend(page.tickets);
        token = page.next_page_token;
        if token.is_empty() {
            return Ok(tickets);
        }
    }
}
