//! `antiphon customer`: imports profiles, and exports or erases a customer's data.

mod export;
mod import;

use std::time::Duration;

use clap::Args;
use cli_core::args::{ConnectionArgs, parse_reason};
use cli_core::connection::{CliConnection, Target};
use cli_core::error::{CliError, Exit};
use cli_core::terminal::Terminal;
use client::{Client, Options};
use customers::v1 as api;
use proto_api::v1::ErrorReason;

use crate::command::{Command, command, group, standalone, with_args};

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

/// An identity that is written as `ACCOUNT:ADDRESS`.
#[derive(Clone)]
struct IdentityArg(api::IdentityKey);

impl std::str::FromStr for IdentityArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let expected = "expected ACCOUNT:ADDRESS, such as mail-de:jo@example.com";
        let (account, address) = text.split_once(':').ok_or(expected)?;
        Ok(Self(api::IdentityKey { account: account.to_owned(), address: address.to_owned() }))
    }
}

/// Returns the profile that a profile ID, an identity or a conversation ID names.
async fn find(client: &Client, customer: &str) -> Result<api::Customer, CliError> {
    let mut request = api::GetCustomerRequest::default();
    match customer.parse::<IdentityArg>() {
        Ok(identity) => request.identity = Some(identity.0),
        Err(_) if customer.starts_with("cus_") => request.customer_id = customer.to_owned(),
        Err(_) if customer.contains('-') => request.conversation_id = customer.to_owned(),
        Err(_) => {
            let forms = "a profile ID, ACCOUNT:ADDRESS or a conversation ID";
            return Err(CliError::usage(format!("{customer} is not {forms}")));
        }
    }
    Ok(client.call(request).await?.customer.unwrap_or_default())
}

/// Returns the identity that `customer` names, if it names one that has no profile.
async fn identity_without_profile(
    client: &Client,
    customer: &str,
) -> Result<Option<api::IdentityKey>, CliError> {
    let Ok(IdentityArg(key)) = customer.parse() else {
        return Ok(None);
    };
    let request = api::GetCustomerRequest { identity: Some(key.clone()), ..Default::default() };
    match client.call(request).await {
        Ok(_) => Ok(None),
        Err(error) if error.reason == ErrorReason::NotFound => Ok(Some(key)),
        Err(error) => Err(error.into()),
    }
}

fn identities(customer: &api::Customer) -> String {
    let text = |identity: &api::Identity| {
        let mark = if identity.verified { " (verified)" } else { "" };
        format!("{}:{}{mark}", identity.account, identity.address)
    };
    Vec::from_iter(customer.identities.iter().map(text)).join(", ")
}

/// Permanently delete a customer's profile, records, files and conversations.
///
/// Their bytes leave the disks within 24 hours by default, or at once with `--wait`.
#[derive(Args)]
struct EraseArgs {
    /// Profile ID, identity as `ACCOUNT:ADDRESS`, or conversation ID.
    customer: String,
    /// The reason, such as a request number. The audit log keeps it, so do not name the customer.
    #[arg(long, value_parser = parse_reason)]
    reason: String,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    wait: crate::retention::purge::WaitArgs,
}

async fn erase(conn: &CliConnection, args: EraseArgs) -> Result<Exit, CliError> {
    let exit = erase_records(conn, &args).await?;
    args.wait.purge(conn).await?;
    Ok(exit)
}

async fn erase_records(conn: &CliConnection, args: &EraseArgs) -> Result<Exit, CliError> {
    if let Some(key) = identity_without_profile(&conn.client, &args.customer).await? {
        return erase_without_profile(conn, key, args).await;
    }
    let found = find(&conn.client, &args.customer).await?;
    let question = format!("Permanently erase all data of {}?", identities(&found));
    Terminal::detect().confirm(&question, args.yes)?;
    let done = format!("erased {}", found.customer_id);
    let request = api::EraseCustomerRequest {
        request_id: String::new(),
        customer_id: found.customer_id,
        reason: args.reason.clone(),
        identity: None,
    };
    conn.submit(request, &done).await
}

async fn erase_without_profile(
    conn: &CliConnection,
    key: api::IdentityKey,
    args: &EraseArgs,
) -> Result<Exit, CliError> {
    let customer = &args.customer;
    let question = format!("Permanently erase all data of {customer}, who has no profile?");
    Terminal::detect().confirm(&question, args.yes)?;
    let request = api::EraseCustomerRequest {
        reason: args.reason.clone(),
        identity: Some(key),
        ..Default::default()
    };
    conn.show(request, |erased| match erased.identities {
        0 => eprintln!("found nothing about {customer}; check the account and the address"),
        _ => eprintln!("erased {customer}"),
    })
    .await
}
