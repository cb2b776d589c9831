//! The sample ticket settings, rules, macros and tickets. Replies to their customers go to the
//! simulated mailboxes.

use anyhow::{Context as _, anyhow};
use client::Client;
use futures::future::{try_join, try_join_all};
use serde_json::{Value, json};
use tickets::v1 as api;

use super::sign_in;
use crate::model::PLACES;

const SETTINGS: &str = include_str!("../tickets/settings.json");
const RULES: &str = include_str!("../tickets/rules.json");
const MACROS: &str = include_str!("../tickets/macros.json");
const TICKETS: &str = include_str!("../tickets/tickets.json");

fn parse<M: prost::Message + Default>(name: &str, value: Value) -> anyhow::Result<M> {
    let parsed = cli_services::support::json::parse(&format!("antiphon.tickets.v1.{name}"), value);
    parsed.map_err(|error| anyhow!(error.message))
}

/// Stores the sample data.
pub(crate) async fn store(admin: &Client) -> anyhow::Result<()> {
    let settings = api::SetTicketSettingsRequest {
        settings: Some(parse("TicketSettings", serde_json::from_str(SETTINGS)?)?),
        ..Default::default()
    };
    admin.call(settings).await?;
    let rules: api::SetRulesRequest = parse("SetRulesRequest", serde_json::from_str(RULES)?)?;
    let macros: api::SetMacrosRequest = parse("SetMacrosRequest", serde_json::from_str(MACROS)?)?;
    try_join(admin.call(rules), admin.call(macros)).await?;
    let (supervisor, mia) = try_join(sign_in(admin, "supervisor"), sign_in(admin, "mia")).await?;
    let problem = json!({
        "problem": true,
        "subject": "App 5.2 shows blank boarding passes",
        "changes": { "type": "fault", "priority": "PRIORITY_HIGH", "assignee": "noah" },
    });
    let problem_id = create(&supervisor, problem).await?.ticket_id;
    let samples: Vec<Value> = serde_json::from_str(TICKETS)?;
    try_join_all(
        samples.into_iter().map(|sample| store_ticket(&supervisor, &mia, sample, &problem_id)),
    )
    .await?;
    Ok(())
}

async fn create(author: &Client, request: Value) -> anyhow::Result<api::Ticket> {
    let request: api::CreateTicketRequest = parse("CreateTicketRequest", request)?;
    Ok(author.call(request).await?.ticket.unwrap_or_default())
}

/// Stores a ticket that the supervisor logs and the agent works on.
async fn store_ticket(
    supervisor: &Client,
    agent: &Client,
    mut sample: Value,
    problem_id: &str,
) -> anyhow::Result<()> {
    let mut request = sample["create"].take();
    let place = PLACES.iter().find(|place| request["language"] == place.language);
    let account = place.context("no customers speak the ticket's language")?.mailbox;
    request["account"] = json!(account);
    if sample["linked"] == true {
        request["changes"]["problemId"] = json!(problem_id);
    }
    let mut ticket = create(supervisor, request).await?;
    let id = json!(ticket.ticket_id);
    for comment in sample["comments"].as_array().into_iter().flatten() {
        let update = json!({
            "ticketId": id, "revision": ticket.revision, "comment": comment,
            "changes": { "status": sample["status"] },
        });
        let update: api::UpdateTicketRequest = parse("UpdateTicketRequest", update)?;
        ticket = agent.call(update).await?.ticket.unwrap_or_default();
    }
    if let Some(subtask) = sample.get_mut("subtask") {
        subtask["parentId"] = id.clone();
        create(agent, subtask.take()).await?;
    }
    if let Some(compensation) = sample.get_mut("compensation") {
        compensation["ticketId"] = id;
        let request: api::RequestCompensationRequest =
            parse("RequestCompensationRequest", compensation.take())?;
        agent.call(request).await?;
    }
    Ok(())
}
