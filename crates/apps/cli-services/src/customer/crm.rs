//! `antiphon customer crm`: reads a customer's records from the CRM, and manages its endpoints.

use clap::Args;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::table::{new_table, or_dash, render_table};
use cli_core::{OutputFormat, json};
use customers::v1 as api;

use super::find;

/// Show a customer's records in the CRM, or list, set or remove the CRM endpoints.
#[derive(Args)]
pub struct CrmArgs {
    /// Profile ID, identity or conversation ID. Without it, the endpoints are listed.
    #[arg(conflicts_with_all = ["set", "remove"])]
    customer: Option<String>,
    /// Add or replace the endpoint with this URL.
    #[arg(long, value_name = "URL", requires = "secret")]
    set: Option<String>,
    /// The name of the secret that signs the requests.
    #[arg(long, value_name = "NAME", requires = "set")]
    secret: Option<String>,
    /// The deadline in milliseconds, at most 5000. Defaults to 2000.
    #[arg(long, value_name = "MS", requires = "set")]
    timeout_ms: Option<u32>,
    /// Comma-separated channel accounts to serve. Defaults to all that have no residency.
    #[arg(long, value_delimiter = ',', requires = "set")]
    accounts: Vec<String>,
    /// Allow a host in a private network or on loopback. Only an admin can do this.
    #[arg(long, requires = "set")]
    allow_private_host: bool,
    /// Remove the endpoint with this URL.
    #[arg(long, value_name = "URL", conflicts_with = "set")]
    remove: Option<String>,
}

pub async fn run(conn: &CliConnection, args: CrmArgs) -> Result<Exit, CliError> {
    if let Some(customer) = &args.customer {
        return records(conn, customer).await;
    }
    let settings = conn.client.call(api::GetCrmSettingsRequest {}).await?;
    let Some(url) = args.set.or(args.remove) else {
        return list(conn, &settings);
    };
    let mut endpoints = settings.endpoints;
    let position = endpoints.iter().position(|endpoint| endpoint.url == url);
    let endpoint = args.secret.map(|secret_name| api::CrmEndpoint {
        url,
        secret_name,
        timeout_ms: args.timeout_ms.unwrap_or_default(),
        accounts: args.accounts,
        allow_private_host: args.allow_private_host,
    });
    match (position, endpoint) {
        (Some(at), Some(endpoint)) => endpoints[at] = endpoint,
        (None, Some(endpoint)) => endpoints.push(endpoint),
        (Some(at), None) => drop(endpoints.remove(at)),
        (None, None) => {
            return Err(
                CliError::new("no endpoint has this URL").with_hint("antiphon customer crm")
            );
        }
    }
    let request = api::SetCrmSettingsRequest {
        request_id: String::new(),
        endpoints,
        revision: settings.revision,
    };
    conn.submit(request, "saved the CRM endpoints").await
}

fn list(conn: &CliConnection, settings: &api::GetCrmSettingsResponse) -> Result<Exit, CliError> {
    match conn.output {
        OutputFormat::Json => json::print("GetCrmSettingsResponse", settings)?,
        OutputFormat::Table if settings.endpoints.is_empty() => outln!("  no CRM endpoints"),
        OutputFormat::Table => {
            let mut table = new_table(&["URL", "SECRET", "ACCOUNTS"]);
            for endpoint in &settings.endpoints {
                table.add_row([
                    &endpoint.url,
                    &endpoint.secret_name,
                    &or_dash(&endpoint.accounts.join(",")),
                ]);
            }
            out!("{}", render_table(&table));
        }
    }
    Ok(Exit::Ok)
}

async fn records(conn: &CliConnection, customer: &str) -> Result<Exit, CliError> {
    let customer_id = find(&conn.client, customer).await?.customer_id;
    let request = api::GetCrmRecordsRequest { customer_id };
    let found = conn.client.call(request).await?;
    if !found.configured {
        let error = CliError::new("no CRM endpoint serves this customer's account");
        return Err(error.with_hint("antiphon customer crm --set URL --secret NAME"));
    }
    if !found.error.is_empty() {
        return Err(CliError::new(format!("the CRM failed: {}", found.error)));
    }
    match conn.output {
        OutputFormat::Json => json::print("GetCrmRecordsResponse", &found)?,
        OutputFormat::Table => {
            let mut table = new_table(&["TYPE", "ID", "TITLE", "STATUS", "DATE", "AMOUNT>"]);
            for (kind, records) in [
                ("order", &found.orders),
                ("warranty", &found.warranties),
                ("return", &found.returns),
            ] {
                for record in records {
                    table.add_row([
                        kind,
                        &record.id,
                        &record.title,
                        &record.status,
                        &record.date,
                        &record.amount,
                    ]);
                }
            }
            out!("{}", render_table(&table));
        }
    }
    Ok(Exit::Ok)
}
