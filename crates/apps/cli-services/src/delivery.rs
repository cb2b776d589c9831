//! The `antiphon conversation` commands that show and change how replies reach a customer.

use channels::v1 as api;
use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::prefix::{self, ResolveMode};
use cli_core::table::{new_table, render_table};
use cli_core::terminal::Terminal;

use crate::args::{DeliveryCommand, DeliveryTargetArgs};
use crate::channel::{confirm, health_label};

const YEAR_MS: u64 = 365 * 86_400_000;

/// Runs one of the subcommands.
pub async fn run(command: DeliveryCommand, terminal: Terminal) -> Result<Exit, CliError> {
    match command {
        DeliveryCommand::Delivery { id, conn } => {
            show(&CliConnection::from_args(&conn)?, id, terminal).await?;
        }
        DeliveryCommand::Move { target, account, address } => {
            move_to(target, account, address).await?
        }
        DeliveryCommand::Start { account, address, name, agent, idempotency, conn } => {
            let request = api::StartConversationRequest {
                request_id: idempotency.request_id,
                account,
                address,
                display_name: name.unwrap_or_default(),
                agent: agent.unwrap_or_default(),
            };
            start(&CliConnection::from_args(&conn)?, request).await?;
        }
        DeliveryCommand::ResumeLink(target) => resume_link(target).await?,
        DeliveryCommand::Template { target, name, language, parameter } => {
            let conn = CliConnection::from_args(&target.conn)?;
            let message = format!("queued the template {name} for {}", target.id);
            let request = api::SendTemplateRequest {
                request_id: target.idempotency.request_id,
                conversation_id: target.id,
                name,
                language,
                parameters: parameter,
            };
            let done = conn.client.call(request).await?;
            confirm(&conn, ("SendTemplateResponse", &done), &message)?;
        }
    }
    Ok(Exit::Ok)
}

async fn move_to(
    target: DeliveryTargetArgs,
    account: String,
    address: String,
) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&target.conn)?;
    let message = format!("moved {} to {address} on {account}", target.id);
    let request = api::MoveConversationRequest {
        request_id: target.idempotency.request_id,
        conversation_id: target.id,
        account,
        address,
    };
    let done = conn.client.call(request).await?;
    confirm(&conn, ("MoveConversationResponse", &done), &message)
}

async fn start(
    conn: &CliConnection,
    request: api::StartConversationRequest,
) -> Result<(), CliError> {
    let started = conn.client.call(request).await?;
    if conn.output == OutputFormat::Json {
        return json::print("StartConversationResponse", &started);
    }
    if started.existing {
        eprintln!("the customer already has an open conversation");
    }
    outln!("{}", started.conversation_id);
    Ok(())
}

async fn resume_link(target: DeliveryTargetArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&target.conn)?;
    let request = api::CreateResumeLinkRequest {
        request_id: target.idempotency.request_id,
        conversation_id: target.id,
    };
    let link = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("CreateResumeLinkResponse", &link)?,
        OutputFormat::Table => outln!("{}", link.url),
    }
    Ok(())
}

fn describe(route: Option<&api::Route>) -> String {
    match route {
        Some(route) if route.is_widget => format!("{} {} (widget)", route.account, route.address),
        Some(route) => format!("{} {}", route.account, route.address),
        None => "the customer's own connection".to_owned(),
    }
}

/// Returns the last word of an enum value's name, in lowercase.
fn word(name: &str) -> String {
    name.rsplit('_').next().unwrap_or(name).to_lowercase()
}

async fn show(conn: &CliConnection, id: String, terminal: Terminal) -> Result<(), CliError> {
    let conversation_id = prefix::conversation(conn, id, ResolveMode::Read).await?;
    let request = api::GetDeliveryRequest { conversation_id };
    let found = conn.client.call(request).await?;
    if conn.output == OutputFormat::Json {
        return json::print("GetDeliveryResponse", &found);
    }
    let mut table = new_table(&["FIELD", "VALUE"]);
    let mut row = |name: &str, value: String| table.add_row([name.to_owned(), value]);
    row("replies go to", describe(found.route.as_ref()));
    row("health", health_label(found.health(), terminal));
    match found.window_ends_wall_ms {
        0 => {}
        // The window of a customer who has never written counts from the start of Unix time.
        1..YEAR_MS => row("window ends", "closed: the customer has not written".into()),
        end_ms => row("window ends", format_timestamp(end_ms)),
    }
    if let Some(left) = found.replies_left {
        row("replies left", left.to_string());
    }
    row("handled through", format!("item {}", found.sent_through));
    for route in &found.alternatives {
        row("can move to", describe(Some(route)));
    }
    for template in &found.templates {
        row("template", format!("{}:{}", template.name, template.language));
    }
    for change in &found.changes {
        let when = format_timestamp(change.wall_ms);
        let to = change.to.as_ref();
        let cause = word(change.cause().as_str_name());
        row("moved", format!("{when} to {} ({cause})", describe(to)));
    }
    for status in &found.statuses {
        let state = word(status.state().as_str_name());
        let value = match status.reason.as_str() {
            "" => state,
            reason => format!("{state}: {reason}"),
        };
        row(&format!("item {}", status.sequence), value);
    }
    out!("{}", render_table(&table));
    Ok(())
}
