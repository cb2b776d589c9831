//! `antiphon channel suspended`: decides about inbound messages that have not reached a ticket.

use channels::v1 as api;
use clap::{Args, ValueEnum};
use proto_api::v1::ErrorReason;

use crate::support::connection::CliConnection;
use crate::support::date::format_timestamp;
use crate::support::error::{CliError, Exit, exit_for_missing_cells, page_or_early_end};
use crate::support::table::{format_number, new_table, or_dash, pluralize, render_table, truncate};
use crate::support::terminal::Terminal;
use crate::support::{OutputFormat, json};

/// List, show, release or delete the inbound messages that wait for a decision.
#[derive(Args)]
pub struct SuspendedArgs {
    /// List or delete only this channel account's messages.
    #[arg(conflicts_with = "entry")]
    account: Option<String>,
    /// List or delete the automatic mail, such as bounces, instead of the other messages.
    #[arg(long, conflicts_with = "entry")]
    automatic: bool,
    /// Print this entry's data as text. The JSON output has the exact bytes in Base64.
    #[arg(long, value_name = "ID", group = "entry")]
    show: Option<String>,
    /// Deliver this entry as if it had just arrived.
    #[arg(long, value_name = "ID", group = "entry")]
    release: Option<String>,
    /// With --release, never suspend the sender's mail as forged or as spam again.
    #[arg(long, requires = "release")]
    always_allow: bool,
    /// Delete this entry.
    #[arg(long, value_name = "ID", group = "entry")]
    delete: Option<String>,
    /// Delete all entries from this sender.
    #[arg(long, value_name = "SENDER", conflicts_with_all = ["entry", "page_token"])]
    delete_from: Option<String>,
    /// Delete all entries with one of these comma-separated causes. With --delete-from, an entry
    /// must match both.
    #[arg(long, value_name = "CAUSE", value_enum, value_delimiter = ',')]
    #[arg(conflicts_with_all = ["entry", "page_token"])]
    delete_cause: Vec<Cause>,
    /// Do not ask before --delete-from or --delete-cause deletes the entries.
    #[arg(long)]
    yes: bool,
    /// Continue an earlier listing.
    #[arg(long, value_name = "TOKEN", conflicts_with = "entry")]
    page_token: Option<String>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Cause {
    Blocked,
    OverBudget,
    Spam,
    Forged,
    TooLarge,
    Unreadable,
    Refused,
    Automatic,
    Credential,
}

impl Cause {
    fn to_api(self) -> api::SuspensionCause {
        match self {
            Self::Blocked => api::SuspensionCause::Blocked,
            Self::OverBudget => api::SuspensionCause::OverBudget,
            Self::Credential => api::SuspensionCause::Credential,
            Self::Spam => api::SuspensionCause::Spam,
            Self::Forged => api::SuspensionCause::Forged,
            Self::TooLarge => api::SuspensionCause::TooLarge,
            Self::Unreadable => api::SuspensionCause::Unreadable,
            Self::Refused => api::SuspensionCause::Refused,
            Self::Automatic => api::SuspensionCause::Automatic,
        }
    }
}

pub async fn run(conn: &CliConnection, args: SuspendedArgs) -> Result<Exit, CliError> {
    if args.delete_from.is_some() || !args.delete_cause.is_empty() {
        return delete_all(conn, &args).await;
    }
    if let Some(id) = args.show {
        let request = api::GetSuspendedMessageRequest { id };
        let found = conn.client.call(request).await?;
        if conn.output == OutputFormat::Json {
            json::print("GetSuspendedMessageResponse", &found)?;
        } else {
            for line in String::from_utf8_lossy(&found.raw).lines() {
                outln!("{line}");
            }
        }
        return Ok(Exit::Ok);
    }
    if let Some(id) = args.release {
        let message = format!("released {id}");
        let request = api::ReleaseSuspendedMessageRequest {
            request_id: String::new(),
            id,
            always_allow: args.always_allow,
        };
        return conn.submit(request, &message).await;
    }
    if let Some(id) = args.delete {
        let message = format!("deleted {id}");
        let request = api::DeleteSuspendedMessageRequest { request_id: String::new(), id };
        return conn.submit(request, &message).await;
    }
    let request = api::ListSuspendedMessagesRequest {
        account: args.account.unwrap_or_default(),
        page_token: args.page_token.unwrap_or_default(),
        automatic: args.automatic,
        ..Default::default()
    };
    conn.show(request, print_page).await
}

/// Counts the matching entries, and deletes exactly those. After a failure, running it again continues.
async fn delete_all(conn: &CliConnection, args: &SuspendedArgs) -> Result<Exit, CliError> {
    let mut request = api::ListSuspendedMessagesRequest {
        account: args.account.clone().unwrap_or_default(),
        automatic: args.automatic,
        ..Default::default()
    };
    let mut ids = Vec::new();
    let mut missing_cells = Vec::new();
    loop {
        let page = conn.client.call(request.clone()).await;
        let Some(page) = page_or_early_end(page, !missing_cells.is_empty())? else { break };
        missing_cells.extend(page.missing_cells);
        for entry in page.messages {
            if is_match(&entry, args.delete_from.as_deref(), &args.delete_cause) {
                ids.push(entry.id);
            }
        }
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }

    let messages = pluralize(ids.len() as u64, "suspended message", "suspended messages");
    let question = format!("Permanently delete {messages}?");
    Terminal::detect().confirm(&question, args.yes || ids.is_empty())?;

    let mut deleted = 0_u64;
    for id in ids {
        let delete = api::DeleteSuspendedMessageRequest { request_id: String::new(), id };
        match conn.client.call(delete).await {
            Ok(_) => deleted += 1,
            // Another person has already decided about it.
            Err(error) if error.reason == ErrorReason::NotFound => {}
            Err(error) => return Err(error.into()),
        }
    }
    match conn.output {
        OutputFormat::Json => outln!("{:#}", serde_json::json!({ "deleted": deleted })),
        OutputFormat::Table => outln!("deleted {deleted} of the suspended messages"),
    }
    missing_cells.sort();
    missing_cells.dedup();
    Ok(exit_for_missing_cells(&missing_cells))
}

/// Returns true if an entry has the sender and one of the causes, as far as they are given.
fn is_match(entry: &api::SuspendedMessage, sender: Option<&str>, causes: &[Cause]) -> bool {
    let has_sender = sender.is_none_or(|sender| sender.eq_ignore_ascii_case(&entry.sender));
    let has_cause = causes.is_empty() || causes.iter().any(|cause| cause.to_api() == entry.cause());
    has_sender && has_cause
}

fn print_page(page: api::ListSuspendedMessagesResponse) {
    let mut table =
        new_table(&["ID", "RECEIVED", "ACCOUNT", "SENDER", "SUBJECT", "BYTES", "REASON"]);
    for entry in page.messages {
        table.add_row([
            entry.id,
            format_timestamp(entry.received_wall_ms),
            entry.account,
            or_dash(&truncate(&entry.sender, 40)),
            or_dash(&truncate(&entry.subject, 40)),
            format_number(entry.size_bytes),
            entry.reason,
        ]);
    }
    out!("{}", render_table(&table));
    if !page.next_page_token.is_empty() {
        eprintln!("there are more; add --page-token {}", page.next_page_token);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bulk_deletion_needs_every_given_condition() {
        let entry = api::SuspendedMessage {
            sender: "eve@example.com".to_owned(),
            cause: api::SuspensionCause::Blocked.into(),
            ..api::SuspendedMessage::default()
        };
        assert!(is_match(&entry, Some("Eve@example.com"), &[]));
        assert!(is_match(&entry, None, &[Cause::OverBudget, Cause::Blocked]));
        assert!(!is_match(&entry, Some("eve@example.com"), &[Cause::Spam]));
        assert!(!is_match(&entry, Some(""), &[Cause::Blocked]));
    }
}
