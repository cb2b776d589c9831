//! `antiphon customer`: manages customer profiles.

mod crm;
mod export;
mod import;

use std::time::Duration;

use cli_core::OutputFormat;
use cli_core::args::ConnectionArgs;
use cli_core::connection::{CliConnection, Target};
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit, exit_for_missing_cells};
use cli_core::json;
use cli_core::labels::state_with_flags;
use cli_core::table::{new_table, or_dash, render_table};
use cli_core::terminal::Terminal;
use client::{Client, Options};
use customers::v1 as api;
use proto_api::rpc::Rpc;

use crate::args::{CustomerArgs, CustomerCommand, DetailsArgs, IdentityArg};

/// The time allowed for a call. An import, an export or an erasure makes many round trips between
/// sites.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs `antiphon customer`.
pub async fn run(args: CustomerArgs, terminal: Terminal) -> Result<Exit, CliError> {
    use CustomerCommand as C;
    match args.command {
        C::List { query, page_token, conn } => list(&connect(&conn)?, query, page_token).await,
        C::Show { customer, conn } => show(&connect(&conn)?, &customer).await,
        C::Create { identities, verified, details, idempotency, conn } => {
            let identities = identities.into_iter().map(|given| identity(given, verified));
            let request = api::CreateCustomerRequest {
                request_id: idempotency.request_id,
                details: Some(apply(details, api::CustomerDetails::default())),
                identities: identities.collect(),
            };
            create(&connect(&conn)?, request).await
        }
        C::Update { customer, details, conn } => update(&connect(&conn)?, &customer, details).await,
        C::Link { customer, identity: added, verified, conn } => {
            link(&connect(&conn)?, &customer, identity(added, verified)).await
        }
        C::Unlink { identity, conn } => unlink(&connect(&conn)?, identity.0).await,
        C::Verify { identity, code, conversation, conn } => {
            verify(&connect(&conn)?, identity.0, code.zip(conversation)).await
        }
        C::Merge { customer, into, conn } => merge(&connect(&conn)?, &customer, &into).await,
        C::Unmerge { id, conn } => unmerge(&connect(&conn)?, id).await,
        C::Import { file, dry_run, conn } => import::run(&connect(&conn)?, &file, dry_run).await,
        C::Export { customer, to, conn } => export::run(&conn, &customer, &to).await,
        C::Erase { customer, reason, yes, conn } => {
            erase(&connect(&conn)?, &customer, reason, (terminal, yes)).await
        }
        C::Crm(args) => crm::run(args).await,
    }
}

fn connect(args: &ConnectionArgs) -> Result<CliConnection, CliError> {
    let target = Target::from_args(&args.nodes)?;
    let options = Options {
        call_budget: CALL_TIMEOUT,
        attempt_timeout: CALL_TIMEOUT / 2,
        ..Options::default()
    };
    Ok(CliConnection {
        client: target.connect_to(&target.addresses, options)?,
        output: args.output,
    })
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

async fn owner_of(client: &Client, key: &api::IdentityKey) -> Result<String, CliError> {
    let identity = format!("{}:{}", key.account, key.address);
    Ok(find(client, &identity).await?.customer_id)
}

/// Makes a call, and prints its response or the confirmation `done`.
async fn submit<R: Rpc>(conn: &CliConnection, request: R, done: &str) -> Result<Exit, CliError> {
    let response = conn.client.call(request).await?;
    let method = R::PATH.rsplit('/').next().unwrap_or_default();
    match conn.output {
        OutputFormat::Json => json::print(&format!("{method}Response"), &response)?,
        OutputFormat::Table => eprintln!("{done}"),
    }
    Ok(Exit::Ok)
}

fn identity(IdentityArg(key): IdentityArg, verified: bool) -> api::Identity {
    api::Identity { account: key.account, address: key.address, verified }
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

async fn list(
    conn: &CliConnection,
    query: Option<String>,
    page_token: Option<String>,
) -> Result<Exit, CliError> {
    let request = api::SearchCustomersRequest {
        query: query.unwrap_or_default(),
        page_token: page_token.unwrap_or_default(),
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

async fn show(conn: &CliConnection, customer: &str) -> Result<Exit, CliError> {
    let customer = find(&conn.client, customer).await?;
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

async fn create(
    conn: &CliConnection,
    request: api::CreateCustomerRequest,
) -> Result<Exit, CliError> {
    let created = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("CreateCustomerResponse", &created)?,
        OutputFormat::Table => outln!("{}", created.customer_id),
    }
    Ok(Exit::Ok)
}

async fn update(conn: &CliConnection, customer: &str, args: DetailsArgs) -> Result<Exit, CliError> {
    let found = find(&conn.client, customer).await?;
    let done = format!("updated {}", found.customer_id);
    let request = api::UpdateCustomerRequest {
        request_id: String::new(),
        customer_id: found.customer_id,
        details: Some(apply(args, found.details.unwrap_or_default())),
        revision: found.revision,
    };
    submit(conn, request, &done).await
}

async fn link(conn: &CliConnection, customer: &str, new: api::Identity) -> Result<Exit, CliError> {
    let request = api::AddIdentityRequest {
        request_id: String::new(),
        customer_id: find(&conn.client, customer).await?.customer_id,
        identity: Some(new),
    };
    submit(conn, request, "added the identity").await
}

async fn unlink(conn: &CliConnection, key: api::IdentityKey) -> Result<Exit, CliError> {
    let request = api::RemoveIdentityRequest {
        request_id: String::new(),
        customer_id: owner_of(&conn.client, &key).await?,
        identity: Some(key),
    };
    submit(conn, request, "removed the identity").await
}

async fn verify(
    conn: &CliConnection,
    key: api::IdentityKey,
    answer: Option<(String, String)>,
) -> Result<Exit, CliError> {
    let customer_id = owner_of(&conn.client, &key).await?;
    let Some((code, conversation_id)) = answer else {
        let request = api::SendVerificationCodeRequest {
            request_id: String::new(),
            customer_id,
            identity: Some(key),
        };
        let done = "sent a code; confirm it with --code CODE --conversation ID";
        return submit(conn, request, done).await;
    };
    let request = api::ConfirmVerificationCodeRequest {
        request_id: String::new(),
        customer_id,
        identity: Some(key),
        code,
        conversation_id,
    };
    submit(conn, request, "verified the identity").await
}

async fn merge(conn: &CliConnection, customer: &str, into: &str) -> Result<Exit, CliError> {
    let merged = find(&conn.client, customer).await?.customer_id;
    let done = format!("merged; to undo it: antiphon customer unmerge {merged}");
    let request = api::MergeCustomersRequest {
        request_id: String::new(),
        customer_id: find(&conn.client, into).await?.customer_id,
        merged_customer_id: merged,
    };
    submit(conn, request, &done).await
}

async fn unmerge(conn: &CliConnection, id: String) -> Result<Exit, CliError> {
    if !id.starts_with("cus_") {
        let error = CliError::usage(format!("{id} is not the ID of a merged profile"));
        return Err(error.with_hint(format!("antiphon customer show {id}, which lists them")));
    }
    let done = format!("restored {id}");
    let request = api::UnmergeCustomerRequest { request_id: String::new(), merged_customer_id: id };
    submit(conn, request, &done).await
}

async fn erase(
    conn: &CliConnection,
    customer: &str,
    reason: String,
    (terminal, yes): (Terminal, bool),
) -> Result<Exit, CliError> {
    let found = find(&conn.client, customer).await?;
    let question = format!("Permanently erase all data of {}?", identities(&found));
    terminal.confirm(&cli_core::output::sanitize(&question), yes)?;
    let done = format!("erased {}", found.customer_id);
    let request = api::EraseCustomerRequest {
        request_id: String::new(),
        customer_id: found.customer_id,
        reason,
    };
    submit(conn, request, &done).await
}
