//! `antiphon webhook`: manages webhooks and their failed deliveries.

use std::time::Duration;

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit, exit_for_missing_cells};
use cli_core::json;
use cli_core::table::{format_number, new_table, render_table};
use cli_core::terminal::Terminal;
use tokio::time::Instant;
use webhooks::v1 as api;

use crate::args::{WebhookAddArgs, WebhookArgs, WebhookCommand};

/// How long a replay waits for the endpoint's backlog to shrink before it gives up.
const REPLAY_STALL_MAX: Duration = Duration::from_secs(30);
const REPLAY_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Runs `antiphon webhook`.
pub async fn run(args: WebhookArgs, terminal: Terminal) -> Result<Exit, CliError> {
    match args.command {
        WebhookCommand::Add(args) => add(args).await,
        WebhookCommand::List { conn } => list(&CliConnection::from_args(&conn)?).await,
        WebhookCommand::Test { id, conn } => test(&CliConnection::from_args(&conn)?, id).await,
        WebhookCommand::Failures { id, conn } => {
            failures(&CliConnection::from_args(&conn)?, id).await
        }
        WebhookCommand::Replay { id, event, conn } => {
            let request = api::ReplayDeliveriesRequest {
                request_id: String::new(),
                webhook_id: id,
                event_id: event.unwrap_or_default(),
            };
            replay(&CliConnection::from_args(&conn)?, request).await
        }
        WebhookCommand::Remove { id, yes, idempotency, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            terminal.confirm(&format!("Remove {id} and discard its deliveries?"), yes)?;
            let request = api::RemoveWebhookRequest {
                request_id: idempotency.request_id,
                webhook_id: id.clone(),
            };
            let removed = conn.client.call(request).await?;
            match conn.output {
                OutputFormat::Json => json::print("RemoveWebhookResponse", &removed)?,
                OutputFormat::Table => eprintln!("removed {id}"),
            }
            Ok(Exit::Ok)
        }
    }
}

async fn add(args: WebhookAddArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = api::AddWebhookRequest {
        request_id: args.idempotency.request_id,
        url: args.url,
        event_types: args.filter.types,
        description: args.description,
    };
    let added = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("AddWebhookResponse", &added)?,
        OutputFormat::Table => {
            let id = added.webhook.unwrap_or_default().webhook_id;
            eprintln!("added {id}; its signing secret is shown only once:");
            outln!("{}", added.secret);
            eprintln!("try: antiphon webhook test {id}");
        }
    }
    Ok(Exit::Ok)
}

async fn list(conn: &CliConnection) -> Result<Exit, CliError> {
    let listed = conn.client.call(api::ListWebhooksRequest {}).await?;
    match conn.output {
        OutputFormat::Json => json::print("ListWebhooksResponse", &listed)?,
        OutputFormat::Table if listed.webhooks.is_empty() => outln!("  no webhooks"),
        OutputFormat::Table => out!("{}", webhook_table(&listed.webhooks)),
    }
    Ok(exit_for_missing_cells(&listed.missing_groups))
}

fn webhook_table(webhooks: &[api::WebhookStatus]) -> String {
    let format_count = |count: Option<api::DeliveryCount>| {
        let count = count.unwrap_or_default();
        format_number(count.count.into()) + if count.more { "+" } else { "" }
    };
    let mut table = new_table(&[
        "WEBHOOK",
        "ORIGIN",
        "TYPES",
        "PENDING>",
        "FAILED>",
        "DESCRIPTION",
        "LAST ERROR",
    ]);
    for status in webhooks {
        let webhook = status.webhook.clone().unwrap_or_default();
        let types = match webhook.event_types.is_empty() {
            true => "default".to_owned(),
            false => webhook.event_types.join(","),
        };
        table.add_row([
            webhook.webhook_id,
            webhook.origin,
            types,
            format_count(status.pending),
            format_count(status.failed),
            webhook.description,
            status.last_error.clone(),
        ]);
    }
    render_table(&table)
}

async fn test(conn: &CliConnection, webhook_id: String) -> Result<Exit, CliError> {
    let request = api::TestWebhookRequest { webhook_id };
    let tested = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("TestWebhookResponse", &tested)?,
        OutputFormat::Table if tested.delivered => {
            outln!("delivered: HTTP status {}", tested.http_status);
        }
        OutputFormat::Table => {}
    }
    if tested.delivered {
        return Ok(Exit::Ok);
    }
    let message = format!("the test event was not delivered: {}", tested.error);
    Err(CliError::new(message).with_hint("the same command, after checking the endpoint's log"))
}

async fn failures(conn: &CliConnection, webhook_id: String) -> Result<Exit, CliError> {
    let mut request = api::ListFailedDeliveriesRequest {
        webhook_id,
        page_size: 1_000,
        page_token: String::new(),
    };
    let mut deliveries = Vec::new();
    let mut missing = Vec::new();
    loop {
        let page = conn.client.call(request.clone()).await?;
        deliveries.extend(page.deliveries);
        missing.extend(page.missing_groups);
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }
    deliveries.sort_by_key(|delivery| delivery.failed_wall_ms);
    match conn.output {
        OutputFormat::Json => {
            for delivery in &deliveries {
                json::print_line("FailedDelivery", delivery)?;
            }
        }
        OutputFormat::Table if deliveries.is_empty() => outln!("  no failed deliveries"),
        OutputFormat::Table => {
            let mut table = new_table(&["EVENT", "TYPE", "FAILED (UTC)", "ATTEMPTS>", "ERROR"]);
            for delivery in deliveries {
                table.add_row([
                    delivery.event_id,
                    delivery.event_type,
                    format_timestamp(delivery.failed_wall_ms),
                    delivery.attempts.to_string(),
                    delivery.error,
                ]);
            }
            out!("{}", render_table(&table));
        }
    }
    missing.sort();
    missing.dedup();
    Ok(exit_for_missing_cells(&missing))
}

/// Replays batches until none remain, or until the endpoint stops accepting them.
async fn replay(
    conn: &CliConnection,
    request: api::ReplayDeliveriesRequest,
) -> Result<Exit, CliError> {
    let mut replayed = 0_u32;
    let mut progressed = Instant::now();
    let last = loop {
        let batch = conn.client.call(request.clone()).await?;
        if batch.replayed > 0 {
            (replayed, progressed) = (replayed + batch.replayed, Instant::now());
        }
        if !batch.more || progressed.elapsed() > REPLAY_STALL_MAX {
            break batch;
        }
        if batch.replayed == 0 {
            tokio::time::sleep(REPLAY_POLL_INTERVAL).await;
        }
    };
    let total = api::ReplayDeliveriesResponse { replayed, ..last };
    match conn.output {
        OutputFormat::Json => json::print("ReplayDeliveriesResponse", &total)?,
        OutputFormat::Table => outln!("deliveries scheduled: {replayed}"),
    }
    if total.more {
        eprintln!(
            "failed deliveries remain, because the webhook has a backlog; try: antiphon webhook list"
        );
        return Ok(Exit::Degraded);
    }
    Ok(exit_for_missing_cells(&total.missing_groups))
}
