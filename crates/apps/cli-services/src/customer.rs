//! `antiphon customer`: manages customer profiles.

mod crm;
mod export;
mod import;

use std::time::Duration;

use clap::{ArgGroup, Args};
use cli_core::args::{ConnectionArgs, IdempotencyArgs, parse_pair, parse_reason};
use cli_core::connection::{CliConnection, Target};
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit, exit_for_missing_cells};
use cli_core::labels::state_with_flags;
use cli_core::table::{new_table, or_dash, render_table};
use cli_core::terminal::Terminal;
use cli_core::{OutputFormat, json};
use client::{Client, Options};
use customers::v1 as api;
use proto_api::v1::ErrorReason;

use crate::command::{Command, command, group, standalone, with_args};

/// The time allowed for a call. An import or an export makes many round trips between sites.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) const COMMAND: Command = group("customer")
    .about("Manage customer profiles, and export or erase a customer's data.")
    .subcommands(&[
        command("list", &with_args(list)),
        command("show", &with_args(show)),
        command("create", &with_args(create)),
        command("update", &with_args(update)),
        command("link", &with_args(link)),
        command("unlink", &with_args(unlink)),
        command("verify", &with_args(verify)),
        command("merge", &with_args(merge)),
        command("unmerge", &with_args(unmerge)),
        command("import", &with_args(import::run)),
        command("export", &standalone(export::run)),
        command("erase", &with_args(erase)).connects(connect_for_erasure),
        command("crm", &with_args(crm::run)),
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

async fn owner_of(client: &Client, key: &api::IdentityKey) -> Result<String, CliError> {
    let identity = format!("{}:{}", key.account, key.address);
    Ok(find(client, &identity).await?.customer_id)
}

fn identity(IdentityArg(key): IdentityArg, verified: bool) -> api::Identity {
    api::Identity { account: key.account, address: key.address, verified }
}

#[derive(Args)]
struct DetailsArgs {
    /// The customer's name.
    #[arg(long)]
    name: Option<String>,
    /// The language tag, such as `zh`.
    #[arg(long)]
    language: Option<String>,
    /// The country or region, such as `DE`.
    #[arg(long)]
    region: Option<String>,
    /// The time zone, such as `Europe/Berlin`.
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// The membership level.
    #[arg(long)]
    level: Option<String>,
    /// Comma-separated tags, which replace the current ones.
    #[arg(long, value_delimiter = ',')]
    tags: Option<Vec<String>>,
    /// A custom field. Can be repeated.
    #[arg(long = "field", value_name = "NAME=VALUE", value_parser = parse_pair)]
    fields: Vec<(String, String)>,
    /// The customer's ID in the CRM.
    #[arg(long, value_name = "ID")]
    external_id: Option<String>,
}

fn apply(args: DetailsArgs, mut before: api::CustomerDetails) -> api::CustomerDetails {
    before.fields.extend(args.fields);
    before.fields.retain(|_, value| !value.is_empty());
    api::CustomerDetails {
        name: args.name.unwrap_or(before.name),
        language: args.language.unwrap_or(before.language),
        region: args.region.unwrap_or(before.region),
        time_zone: args.time_zone.unwrap_or(before.time_zone),
        level: args.level.unwrap_or(before.level),
        tags: args.tags.unwrap_or(before.tags),
        external_id: args.external_id.unwrap_or(before.external_id),
        fields: before.fields,
    }
}

fn identities(customer: &api::Customer) -> String {
    let text = |identity: &api::Identity| {
        let mark = if identity.verified { " (verified)" } else { "" };
        format!("{}:{}{mark}", identity.account, identity.address)
    };
    Vec::from_iter(customer.identities.iter().map(text)).join(", ")
}

/// Search profiles, or list those that changed most recently.
#[derive(Args)]
struct ListArgs {
    /// The start of a word in the name, of an address, of the external ID or of a tag.
    query: Option<String>,
    /// Continue from the token that the previous page printed.
    #[arg(long, value_name = "TOKEN")]
    page_token: Option<String>,
}

async fn list(conn: &CliConnection, args: ListArgs) -> Result<Exit, CliError> {
    let request = api::SearchCustomersRequest {
        query: args.query.unwrap_or_default(),
        page_token: args.page_token.unwrap_or_default(),
        customer_ids: Vec::new(),
    };
    let found = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("SearchCustomersResponse", &found)?,
        OutputFormat::Table if found.customers.is_empty() => outln!("  no customers"),
        OutputFormat::Table => {
            let mut table = new_table(&["CUSTOMER", "NAME", "LEVEL", "TAGS", "IDENTITIES"]);
            for customer in &found.customers {
                let details = customer.details.clone().unwrap_or_default();
                table.add_row([
                    customer.customer_id.clone(),
                    or_dash(&details.name),
                    or_dash(&details.level),
                    or_dash(&details.tags.join(",")),
                    identities(customer),
                ]);
            }
            out!("{}", render_table(&table));
        }
    }
    if !found.next_page_token.is_empty() {
        eprintln!("more results: --page-token '{}'", found.next_page_token);
    }
    Ok(exit_for_missing_cells(&found.missing_cells))
}

/// Show a profile with its conversations.
#[derive(Args)]
struct ShowArgs {
    /// Profile ID, identity as `ACCOUNT:ADDRESS`, or conversation ID.
    customer: String,
}

async fn show(conn: &CliConnection, args: ShowArgs) -> Result<Exit, CliError> {
    let customer = find(&conn.client, &args.customer).await?;
    let customer_id = customer.customer_id.clone();
    let request = api::ListCustomerConversationsRequest { customer_id };
    let history = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => {
            let mut value = json::to_value("ListCustomerConversationsResponse", &history)?;
            value["customer"] = json::to_value("antiphon.customers.v1.Customer", &customer)?;
            out!("{value:#}\n");
        }
        OutputFormat::Table => {
            print_profile(&customer);
            let mut table = new_table(&["CONVERSATION", "OPENED (UTC)", "ACCOUNT", "STATE"]);
            for conversation in &history.conversations {
                table.add_row([
                    conversation.conversation_id.clone(),
                    format_timestamp(conversation.opened_wall_ms),
                    conversation.account.clone(),
                    state_with_flags(conversation),
                ]);
            }
            if !history.conversations.is_empty() {
                out!("\n{}", render_table(&table));
            }
        }
    }
    Ok(exit_for_missing_cells(&history.missing_cells))
}

fn print_profile(customer: &api::Customer) {
    let details = customer.details.clone().unwrap_or_default();
    let merged = Vec::from_iter(customer.merged.iter().map(|source| source.customer_id.as_str()));
    let lines = [
        ("customer", customer.customer_id.clone()),
        ("name", details.name),
        ("identities", identities(customer)),
        ("language", details.language),
        ("region", details.region),
        ("time zone", details.time_zone),
        ("level", details.level),
        ("tags", details.tags.join(", ")),
        ("external ID", details.external_id),
        ("merged", merged.join(", ")),
    ];
    for (label, value) in lines.iter().filter(|line| !line.1.is_empty()) {
        outln!("{label:<12} {value}");
    }
    for (name, value) in &details.fields {
        outln!("{:<12} {name} = {value}", "field");
    }
}

/// Create a profile and print its ID.
#[derive(Args)]
struct CreateArgs {
    /// The customer's identities. The first one determines where the profile is stored.
    #[arg(required = true, value_name = "ACCOUNT:ADDRESS")]
    identities: Vec<IdentityArg>,
    /// Vouch that the identities are one person, so that conversations can move between them.
    #[arg(long)]
    verified: bool,
    #[command(flatten)]
    details: DetailsArgs,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn create(conn: &CliConnection, args: CreateArgs) -> Result<Exit, CliError> {
    let identities = args.identities.into_iter().map(|given| identity(given, args.verified));
    let request = api::CreateCustomerRequest {
        request_id: args.idempotency.request_id,
        details: Some(apply(args.details, api::CustomerDetails::default())),
        identities: identities.collect(),
    };
    conn.show(request, |created| outln!("{}", created.customer_id)).await
}

/// Change a profile's details. An empty value removes one.
#[derive(Args)]
#[command(group(ArgGroup::new("changes").required(true).multiple(true).args([
    "name", "language", "region", "time_zone", "level", "tags", "fields", "external_id",
])))]
struct UpdateArgs {
    /// Profile ID, identity as `ACCOUNT:ADDRESS`, or conversation ID.
    customer: String,
    #[command(flatten)]
    details: DetailsArgs,
}

async fn update(conn: &CliConnection, args: UpdateArgs) -> Result<Exit, CliError> {
    let found = find(&conn.client, &args.customer).await?;
    let done = format!("updated {}", found.customer_id);
    let request = api::UpdateCustomerRequest {
        request_id: String::new(),
        customer_id: found.customer_id,
        details: Some(apply(args.details, found.details.unwrap_or_default())),
        revision: found.revision,
    };
    conn.submit(request, &done).await
}

/// Add an identity to a profile.
#[derive(Args)]
struct LinkArgs {
    /// Profile ID, identity as `ACCOUNT:ADDRESS`, or conversation ID.
    customer: String,
    /// The identity to add.
    #[arg(value_name = "ACCOUNT:ADDRESS")]
    identity: IdentityArg,
    /// Vouch that the identity is this customer's, so that conversations can move to it.
    #[arg(long)]
    verified: bool,
}

async fn link(conn: &CliConnection, args: LinkArgs) -> Result<Exit, CliError> {
    let request = api::AddIdentityRequest {
        request_id: String::new(),
        customer_id: find(&conn.client, &args.customer).await?.customer_id,
        identity: Some(identity(args.identity, args.verified)),
    };
    conn.submit(request, "added the identity").await
}

/// Remove an identity from a profile.
#[derive(Args)]
struct UnlinkArgs {
    /// The identity to remove.
    #[arg(value_name = "ACCOUNT:ADDRESS")]
    identity: IdentityArg,
}

async fn unlink(conn: &CliConnection, args: UnlinkArgs) -> Result<Exit, CliError> {
    let request = api::RemoveIdentityRequest {
        request_id: String::new(),
        customer_id: owner_of(&conn.client, &args.identity.0).await?,
        identity: Some(args.identity.0),
    };
    conn.submit(request, "removed the identity").await
}

/// Send a one-time code to an identity, or confirm the code that the customer repeats.
#[derive(Args)]
struct VerifyArgs {
    /// The identity to verify.
    #[arg(value_name = "ACCOUNT:ADDRESS")]
    identity: IdentityArg,
    /// The six digits that the customer wrote. They must also have written the address. Without
    /// this flag, a code is sent.
    #[arg(long, requires = "conversation")]
    code: Option<String>,
    /// The conversation in which the customer gave the code.
    #[arg(long, requires = "code", value_name = "ID")]
    conversation: Option<String>,
}

async fn verify(conn: &CliConnection, args: VerifyArgs) -> Result<Exit, CliError> {
    let key = args.identity.0;
    let customer_id = owner_of(&conn.client, &key).await?;
    let Some((code, conversation_id)) = args.code.zip(args.conversation) else {
        let request = api::SendVerificationCodeRequest {
            request_id: String::new(),
            customer_id,
            identity: Some(key),
        };
        let done = "sent a code; confirm it with --code CODE --conversation ID";
        return conn.submit(request, done).await;
    };
    let request = api::ConfirmVerificationCodeRequest {
        request_id: String::new(),
        customer_id,
        identity: Some(key),
        code,
        conversation_id,
    };
    conn.submit(request, "verified the identity").await
}

/// Merge one profile into another. This verifies no identity.
#[derive(Args)]
struct MergeArgs {
    /// The profile to merge: its ID, an identity or a conversation ID.
    customer: String,
    /// The profile that remains.
    #[arg(long, value_name = "CUSTOMER")]
    into: String,
}

async fn merge(conn: &CliConnection, args: MergeArgs) -> Result<Exit, CliError> {
    let merged = find(&conn.client, &args.customer).await?.customer_id;
    let done = format!("merged; to undo it: antiphon customer unmerge {merged}");
    let request = api::MergeCustomersRequest {
        request_id: String::new(),
        customer_id: find(&conn.client, &args.into).await?.customer_id,
        merged_customer_id: merged,
    };
    conn.submit(request, &done).await
}

/// Restore a profile that was merged into another one.
#[derive(Args)]
struct UnmergeArgs {
    /// The ID of the merged profile, which `customer show` lists.
    id: String,
}

async fn unmerge(conn: &CliConnection, args: UnmergeArgs) -> Result<Exit, CliError> {
    let id = args.id;
    if !id.starts_with("cus_") {
        let error = CliError::usage(format!("{id} is not the ID of a merged profile"));
        return Err(error.with_hint(format!("antiphon customer show {id}, which lists them")));
    }
    let done = format!("restored {id}");
    let request = api::UnmergeCustomerRequest { request_id: String::new(), merged_customer_id: id };
    conn.submit(request, &done).await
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
