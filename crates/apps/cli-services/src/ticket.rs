//! `antiphon ticket`: creates and changes tickets, and replaces their settings.

mod read;
#[cfg(test)]
mod wording_test;

use std::path::Path;

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use proto_api::rpc::Rpc;
use tickets::v1 as api;

use crate::args::TicketArgs;
use crate::args::ticket::{
    ChangeArgs, CreateArgs, DecisionArgs, Target, TicketCommand, UpdateArgs,
};

/// Runs `antiphon ticket`.
pub async fn run(args: TicketArgs) -> Result<Exit, CliError> {
    use TicketCommand as C;
    match *args.command {
        C::List(args) => read::list(args).await,
        C::Show { id, conn } => read::show(&CliConnection::from_args(&conn)?, id).await,
        C::Views(conn) => read::views(&CliConnection::from_args(&conn)?).await,
        C::Notifications(conn) => read::notifications(&CliConnection::from_args(&conn)?).await,
        C::Settings { apply, conn } => {
            settings(&CliConnection::from_args(&conn)?, apply.as_deref()).await
        }
        C::Create(args) => create(args).await,
        C::Update(args) => update(args).await,
        C::Approve(args) => decide(args, true).await,
        C::Reject(args) => decide(args, false).await,
        C::Comment { target, text, public } => comment(target, new_comment(text, public)).await,
        C::Escalate { target, reason, supervisor } => {
            let request = |request_id, ticket_id| api::EscalateTicketRequest {
                request_id,
                ticket_id,
                to_supervisor: supervisor,
                reason,
            };
            change(target, request, |_| "escalated".to_owned()).await
        }
        C::Report { target, note } => {
            let request =
                |request_id, ticket_id| api::ReportProblemRequest { request_id, ticket_id, note };
            change(target, request, |_| "reported".to_owned()).await
        }
        C::Compensate { target, amount_minor, reason } => {
            compensate(target, amount_minor, reason).await
        }
        C::FollowUp { target, at, note, user } => {
            follow_up(target, at, note, user.unwrap_or_default()).await
        }
        C::CancelFollowUp { target, number } => {
            let request = |request_id, ticket_id| api::CancelFollowUpRequest {
                request_id,
                ticket_id,
                number,
            };
            change(target, request, |_| format!("canceled follow-up {number}")).await
        }
    }
}

/// Prints the response of the RPC `R` as JSON.
fn print<R: Rpc>(response: &R::Response) -> Result<(), CliError> {
    let method = R::PATH.rsplit('/').next().unwrap_or_default();
    json::print(&format!("antiphon.tickets.v1.{method}Response"), response)
}

/// Sends the request that `build` makes from the request ID and the ticket's ID.
async fn change<R: Rpc>(
    target: Target,
    build: impl FnOnce(String, String) -> R,
    outcome: impl FnOnce(R::Response) -> String,
) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&target.conn)?;
    let request = build(target.idempotency.request_id, target.id.clone());
    let response = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => print::<R>(&response)?,
        OutputFormat::Table => eprintln!("{}: {}", target.id, outcome(response)),
    }
    Ok(Exit::Ok)
}

fn new_comment(text: String, public: bool) -> api::NewComment {
    api::NewComment { text, public, attachment_ids: Vec::new() }
}

async fn comment(target: Target, comment: api::NewComment) -> Result<Exit, CliError> {
    let request = |request_id, ticket_id| api::UpdateTicketRequest {
        request_id,
        ticket_id,
        comment: Some(comment),
        ..Default::default()
    };
    change(target, request, |_| "added the comment".to_owned()).await
}

async fn compensate(target: Target, amount_minor: u64, reason: String) -> Result<Exit, CliError> {
    let request = |request_id, ticket_id| api::RequestCompensationRequest {
        request_id,
        ticket_id,
        amount_minor,
        reason,
    };
    let outcome = |response: api::RequestCompensationResponse| {
        let new =
            response.ticket.and_then(|mut ticket| ticket.compensations.pop()).unwrap_or_default();
        format!(
            "compensation {} of {} is {}",
            new.number,
            read::money(new.amount_minor, &new.currency),
            read::label(new.state())
        )
    };
    change(target, request, outcome).await
}

async fn decide(args: DecisionArgs, approve: bool) -> Result<Exit, CliError> {
    let number = args.number;
    let note = args.note.unwrap_or_default();
    let request = |request_id, ticket_id| api::DecideCompensationRequest {
        request_id,
        ticket_id,
        number,
        approve,
        note,
    };
    let verb = if approve { "approved" } else { "rejected" };
    change(args.target, request, |_| format!("{verb} compensation {number}")).await
}

async fn follow_up(
    target: Target,
    due_wall_ms: u64,
    note: String,
    user: String,
) -> Result<Exit, CliError> {
    let request = |request_id, ticket_id| api::ScheduleFollowUpRequest {
        request_id,
        ticket_id,
        due_wall_ms,
        user,
        note,
    };
    let outcome = |response: api::ScheduleFollowUpResponse| {
        let number = response.ticket.map_or(0, |ticket| ticket.follow_ups.len());
        format!("scheduled follow-up {number}")
    };
    change(target, request, outcome).await
}

fn changes(args: ChangeArgs) -> (api::TicketChanges, Option<api::NewComment>) {
    let changes = api::TicketChanges {
        status: args.status.map_or(0, |status| status as i32),
        priority: args.priority.map_or(0, |priority| priority as i32),
        r#type: args.kind,
        department: args.department,
        assignee: args.assignee,
        add_tags: args.tag,
        fields: args.field.into_iter().collect(),
        customer_level: args.level,
        problem_id: args.link_problem,
        ..Default::default()
    };
    (changes, args.comment.map(|text| new_comment(text, args.public)))
}

async fn create(args: CreateArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.changes.conn)?;
    let request_id = args.changes.idempotency.request_id.clone();
    let (changes, description) = changes(args.changes);
    let request = api::CreateTicketRequest {
        request_id,
        conversation_id: args.conversation.unwrap_or_default(),
        account: args.account.unwrap_or_default(),
        customer: args.customer.unwrap_or_default(),
        parent_id: args.parent.unwrap_or_default(),
        problem: args.problem,
        subject: args.subject,
        description,
        changes: Some(changes),
        customer_name: args.name.unwrap_or_default(),
        language: args.language.unwrap_or_default(),
        internal: args.internal,
    };
    let created = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => print::<api::CreateTicketRequest>(&created)?,
        OutputFormat::Table => outln!("{}", created.ticket.unwrap_or_default().ticket_id),
    }
    Ok(Exit::Ok)
}

async fn update(args: UpdateArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.changes.conn)?;
    let request_id = args.changes.idempotency.request_id.clone();
    let (mut changes, comment) = changes(args.changes);
    (changes.subject, changes.remove_tags) = (args.subject, args.untag);
    changes.link_conversation_id = args.link_conversation.unwrap_or_default();
    if changes == api::TicketChanges::default() && comment.is_none() {
        return Err(CliError::usage("nothing to change; see --help for the options"));
    }
    let mut tickets = Vec::new();
    for ticket_id in args.ids {
        let read = api::GetTicketRequest { ticket_id: ticket_id.clone(), before_sequence: 1 };
        let revision = match args.revision {
            Some(revision) => revision,
            None => conn.client.call(read).await?.ticket.unwrap_or_default().revision,
        };
        tickets.push(api::TicketRevision { ticket_id, revision });
    }
    let changes = Some(changes);
    let [only] = &tickets[..] else {
        let request = api::BulkUpdateTicketsRequest { request_id, tickets, changes, comment };
        return bulk_update(&conn, request).await;
    };
    let ticket_id = only.ticket_id.clone();
    let revision = only.revision;
    let request = api::UpdateTicketRequest { request_id, ticket_id, revision, changes, comment };
    let response = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => print::<api::UpdateTicketRequest>(&response)?,
        OutputFormat::Table => eprintln!("{}: updated", only.ticket_id),
    }
    Ok(Exit::Ok)
}

async fn bulk_update(
    conn: &CliConnection,
    request: api::BulkUpdateTicketsRequest,
) -> Result<Exit, CliError> {
    let response = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => print::<api::BulkUpdateTicketsRequest>(&response)?,
        OutputFormat::Table => eprintln!("tickets updated: {}", response.updated),
    }
    bulk_error(&response).map_or(Ok(Exit::Ok), Err)
}

/// Describes the tickets that a bulk update did not change, grouped by cause.
fn bulk_error(response: &api::BulkUpdateTicketsResponse) -> Option<CliError> {
    let first = response.failures.first()?;
    let mut by_cause = std::collections::BTreeMap::<&str, Vec<&str>>::new();
    for failure in &response.failures {
        by_cause.entry(&failure.message).or_default().push(&failure.ticket_id);
    }
    let causes = (by_cause.iter()).map(|(cause, ids)| format!("{} ({cause})", ids.join(", ")));
    let failed = response.failures.len();
    let message = format!(
        "could not update {failed} of {} tickets: {}",
        failed + response.updated as usize,
        Vec::from_iter(causes).join("; ")
    );
    let hint = format!(
        "check with `antiphon ticket show {}`, then repeat the command for the listed tickets only",
        first.ticket_id
    );
    Some(CliError::new(message).with_reason(&first.reason).with_hint(hint))
}

async fn settings(conn: &CliConnection, file: Option<&Path>) -> Result<Exit, CliError> {
    if let Some(file) = file {
        let text = std::fs::read(file).map_err(|error| CliError::unreadable(file, &error))?;
        let invalid = |error| CliError::usage(format!("{} is not JSON: {error}", file.display()));
        let value = serde_json::from_slice(&text).map_err(invalid)?;
        let request: api::SetTicketSettingsRequest =
            json::parse("antiphon.tickets.v1.SetTicketSettingsRequest", value)?;
        conn.client.call(request).await?;
    }
    let found = conn.client.call(api::GetTicketSettingsRequest {}).await?;
    let settings = json::to_value("TicketSettings", &found.settings.unwrap_or_default())?;
    let revision = found.revision.to_string();
    out!("{:#}\n", serde_json::json!({ "revision": revision, "settings": settings }));
    Ok(Exit::Ok)
}
