//! `antiphon customer`: imports profiles, and exports or erases a customer's data.

mod export;
mod import;
mod selection;

use std::time::Duration;

use clap::Args;
use client::Options;
use customers::v1 as api;

use self::selection::SelectionArgs;
use crate::command::{Command, command, group, standalone, with_args};
use crate::support::args::{ConnectionArgs, parse_reason};
use crate::support::connection::{CliConnection, Target};
use crate::support::error::{CliError, Exit};
use crate::support::terminal::Terminal;

/// The time allowed for a call. An import or an export makes many round trips between sites.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) const COMMAND: Command = group("customer")
    .about("Import customer profiles, and export or erase a customer's data.")
    .subcommands(&[
        command("import", &with_args(import::run)),
        command("export", &standalone(export::run)),
        command("erase", &with_args(erase)).connects(connect_for_erasure),
    ])
    .connects(connect);

fn connect(args: &ConnectionArgs) -> Result<CliConnection, CliError> {
    connect_with_budget(args, CALL_TIMEOUT)
}

/// An erasure across continents can outlast a call, and each repeat of the call waits for it.
fn connect_for_erasure(args: &ConnectionArgs) -> Result<CliConnection, CliError> {
    connect_with_budget(args, client::RETRY_FOR_MAX)
}

fn connect_with_budget(
    args: &ConnectionArgs,
    call_budget: Duration,
) -> Result<CliConnection, CliError> {
    let target = Target::from_args(&args.nodes)?;
    let options = Options { call_budget, attempt_timeout: CALL_TIMEOUT / 2, ..Options::default() };
    Ok(CliConnection {
        client: target.connect_to(&target.addresses, options)?,
        output: args.output,
    })
}

/// Permanently delete a customer's profile, records, files and conversations.
///
/// It first lists everyone who has the customer's email addresses or phone numbers, on any account.
/// Their bytes leave the disks within 24 hours by default, or at once with `--wait`.
#[derive(Args)]
struct EraseArgs {
    #[command(flatten)]
    selection: SelectionArgs,
    /// The reason, such as a request number. The audit log keeps it, so do not name the customer.
    #[arg(long, value_parser = parse_reason)]
    reason: String,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    wait: crate::data::retention::purge::WaitArgs,
}

async fn erase(conn: &CliConnection, args: EraseArgs) -> Result<Exit, CliError> {
    let exit = erase_records(conn, &args).await?;
    args.wait.purge(conn).await?;
    Ok(exit)
}

async fn erase_records(conn: &CliConnection, args: &EraseArgs) -> Result<Exit, CliError> {
    let selection = args.selection.resolve(&conn.client).await?;
    eprint!("{}", selection.describe("erased"));
    let others = &selection.listed.other_ticket_ids;
    if !others.is_empty() {
        eprintln!("Only the address and its own mails are erased from: {}", others.join(", "));
    }
    let left_out = selection.left_out();
    if !left_out.is_empty() {
        eprintln!("Matches that you do not include keep their requests, and lose the address.");
    }
    let customer = &args.selection.customer;
    let question = format!("Permanently erase all data of {customer}?");
    Terminal::detect().confirm(&question, args.yes)?;

    let request = api::EraseCustomerRequest {
        request_id: String::new(),
        customer_id: selection.customer_id.clone(),
        identity: selection.identity,
        match_ids: selection.match_ids,
        reason: args.reason.clone(),
    };
    let exit = if selection.customer_id.is_empty() {
        conn.show(request, |erased| match erased.identities {
            0 if left_out.is_empty() => {
                eprintln!("found nothing about {customer}; check the account and the address");
            }
            0 => eprintln!("erased only the address {customer}"),
            _ => eprintln!("erased {customer}"),
        })
        .await?
    } else {
        conn.submit(request, &format!("erased {}", selection.customer_id)).await?
    };

    // The address no longer leads to them, so `--include` would now be refused.
    for name in &left_out {
        eprintln!("kept {name}; to erase it too, run the command with that name");
    }
    Ok(exit)
}
