//! The commands of `antiphon ticket` that write to customers.

use std::io::Read as _;

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use cli_core::args::IdempotencyArgs;
use cli_core::connection::CliConnection;
use cli_core::date::parse_instant;
use cli_core::error::{CliError, Exit};
use cli_core::labels::enum_label;
use tickets::v1 as api;

use super::{Target, change, timeline};

/// The longest text that the API accepts.
const TEXT_BYTES_MAX: u64 = 65_536;

/// Returns the text of an argument, which `-` takes from standard input.
fn read_text(argument: String) -> Result<String, CliError> {
    if argument != "-" {
        return Ok(argument);
    }
    let mut bytes = Vec::new();
    let mut input = std::io::stdin().take(TEXT_BYTES_MAX + 1);
    input.read_to_end(&mut bytes).context("cannot read standard input")?;
    if bytes.len() as u64 > TEXT_BYTES_MAX {
        return Err(CliError::usage(format!("the text is longer than {TEXT_BYTES_MAX} bytes")));
    }
    let text = String::from_utf8(bytes).context("standard input is not UTF-8")?;
    Ok(text.trim_end().to_owned())
}

#[derive(Args)]
struct CopyArgs {
    /// Recipients of copies, separated by commas.
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',')]
    cc: Vec<String>,
    /// Hidden recipients, separated by commas.
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',')]
    bcc: Vec<String>,
}

impl CopyArgs {
    fn into_mail(self, to: Vec<String>, subject: String) -> api::NewMail {
        api::NewMail { to, cc: self.cc, bcc: self.bcc, subject, ..Default::default() }
    }
}

#[derive(Clone, Copy, ValueEnum)]
enum StatusAfterReply {
    Open = 2,
    Pending,
    Resolved,
}

/// Send a message to a ticket's customer, on whichever channel reaches them.
///
/// An unassigned ticket is assigned to you. To take a live chat, you must have the inbox open.
/// Recipients and a subject apply only to email, and others in the thread get a copy only with
/// --cc. A mail ends with your signature, and leaves after ten seconds.
#[derive(Args)]
pub(super) struct ReplyArgs {
    #[command(flatten)]
    target: Target,
    /// The text, or - to read it from standard input.
    text: String,
    /// The status to set.
    #[arg(long, value_enum)]
    status: Option<StatusAfterReply>,
    /// Snooze the ticket until this time, in UTC, such as 2027-01-31T09:00.
    #[arg(long, value_name = "TIME", value_parser = parse_instant, conflicts_with = "status")]
    snooze_until: Option<u64>,
    /// The last entry that you have read. If the customer has written since, the ticket stays open.
    #[arg(long, value_name = "NUMBER")]
    seen: Option<u32>,
    /// Recipients, separated by commas. Defaults to the customer.
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',')]
    to: Vec<String>,
    #[command(flatten)]
    copies: CopyArgs,
    /// The subject. Defaults to that of the thread.
    #[arg(long, value_name = "TEXT")]
    subject: Option<String>,
    /// Forward this entry with its files, instead of replying.
    #[arg(long, value_name = "NUMBER", requires = "to")]
    forward: Option<u32>,
}

pub(super) async fn reply(args: ReplyArgs) -> Result<Exit, CliError> {
    let text = read_text(args.text)?;
    let status = match args.snooze_until {
        Some(_) => api::TicketStatus::Snoozed as i32,
        None => args.status.map_or(0, |status| status as i32),
    };
    let mail = api::NewMail {
        forward_sequence: args.forward.unwrap_or(0),
        ..args.copies.into_mail(args.to, args.subject.unwrap_or_default())
    };
    let request = |request_id, ticket_id| api::ReplyToTicketRequest {
        request_id,
        ticket_id,
        text,
        mail: Some(mail),
        status,
        snoozed_until_wall_ms: args.snooze_until.unwrap_or(0),
        seen_sequence: args.seen.unwrap_or(0),
        ..Default::default()
    };
    change(args.target, request, describe_reply).await
}

/// Describes a reply without claiming that it has arrived.
fn describe_reply(response: api::ReplyToTicketResponse) -> String {
    let entry = response.entry.unwrap_or_default();
    let delivery = timeline::delivery(&entry).unwrap_or_else(|| "stored".to_owned());
    let ticket = response.ticket.unwrap_or_default();
    let is_open = matches!(ticket.status(), api::TicketStatus::New | api::TicketStatus::Open);
    let state = match is_open && ticket.live && ticket.assignee.is_empty() {
        true => "the chat still waits for an agent".to_owned(),
        false => format!("the ticket is {}", enum_label(ticket.status())),
    };
    format!("reply {} is {delivery}; {state}", entry.sequence)
}

/// Send a mail with a subject of its own, and print the ID of its new ticket.
#[derive(Args)]
pub(super) struct MailArgs {
    /// Channel account of the mailbox to send from.
    account: String,
    /// The text, or - to read it from standard input.
    text: String,
    /// Recipients, separated by commas. The first one is the ticket's customer.
    #[arg(long, required = true, value_name = "ADDRESS,...", value_delimiter = ',')]
    to: Vec<String>,
    #[command(flatten)]
    copies: CopyArgs,
    /// The subject.
    #[arg(long, value_name = "TEXT")]
    subject: String,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

pub(super) async fn mail(conn: &CliConnection, args: MailArgs) -> Result<Exit, CliError> {
    let request = api::SendNewMailRequest {
        request_id: args.idempotency.request_id,
        account: args.account,
        mail: Some(args.copies.into_mail(args.to, args.subject)),
        text: read_text(args.text)?,
        attachment_ids: Vec::new(),
    };
    conn.show(request, |sent| outln!("{}", sent.ticket.unwrap_or_default().ticket_id)).await
}

/// Undo a mail that has not left yet, or withdraw a reply that is held.
#[derive(Args)]
pub(super) struct CancelArgs {
    #[command(flatten)]
    target: Target,
    /// The reply's number in `antiphon ticket show`.
    number: u32,
}

pub(super) async fn cancel(args: CancelArgs) -> Result<Exit, CliError> {
    let sequence = args.number;
    let request =
        |request_id, ticket_id| api::CancelReplyRequest { request_id, ticket_id, sequence };
    change(args.target, request, |_| format!("canceled reply {sequence}")).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statuses_have_the_numbers_of_the_api() {
        for status in StatusAfterReply::value_variants() {
            let value = api::TicketStatus::try_from(*status as i32).unwrap();
            assert_eq!(enum_label(value), status.to_possible_value().unwrap().get_name());
        }
    }

    #[test]
    fn reply_that_has_not_taken_the_chat_says_so() {
        let status = api::TicketStatus::Open.into();
        let ticket = api::Ticket { status, live: true, ..Default::default() };
        let response = api::ReplyToTicketResponse { ticket: Some(ticket), entry: None };
        assert!(describe_reply(response).ends_with("; the chat still waits for an agent"));
    }

    #[test]
    fn held_reply_is_not_reported_as_sent() {
        let delivery = api::ReplyDelivery {
            state: api::ReplyState::Held.into(),
            reason: "the provider is down".to_owned(),
            ..Default::default()
        };
        let entry =
            api::TicketEntry { sequence: 4, delivery: Some(delivery), ..Default::default() };
        let ticket = api::Ticket { status: api::TicketStatus::Open.into(), ..Default::default() };
        let response = api::ReplyToTicketResponse { ticket: Some(ticket), entry: Some(entry) };
        let expected = "reply 4 is held (the provider is down); the ticket is open";
        assert_eq!(describe_reply(response), expected);
    }
}
