//! `antiphon api-key`: manages the keys with which programs authenticate.

use auth::v1;
use clap::builder::PossibleValuesParser;
use clap::{Args, value_parser};
use types::time_units::DAY_MS;

use crate::command::{Command, command, group, printed, standalone, with_args};
use crate::support::args::ConnectionArgs;
use crate::support::connection::CliConnection;
use crate::support::date::format_timestamp;
use crate::support::error::{CliError, Exit};
use crate::support::table::{new_table, render_table};

pub(crate) const COMMAND: Command =
    group("api-key").about("Create, list, resume and revoke API keys.").subcommands(&[
        command("create", &standalone(create)),
        LIST,
        command("resume", &with_args(resume)),
        command("revoke", &with_args(revoke)),
    ]);

const LIST: Command =
    command("list", &printed::<v1::ListApiKeysRequest>(print_list)).about("List the API keys.");

fn print_list(all: v1::ListApiKeysResponse) {
    let mut table = new_table(&["NAME", "SCOPES", "CREATED", "CREATED BY", "EXPIRES"]);
    for key in all.keys {
        let expires = match key.expires_wall_ms {
            _ if key.suspended => "suspended".to_owned(),
            0 => "never".to_owned(),
            wall_ms => format_timestamp(wall_ms),
        };
        let created = format_timestamp(key.created_wall_ms);
        table.add_row([key.name, key.scopes.join(","), created, key.created_by, expires]);
    }
    out!("{}", render_table(&table));
}

/// Create an API key and print it. It cannot be shown again.
#[derive(Args)]
struct CreateArgs {
    /// Its name.
    name: String,
    #[command(flatten)]
    conn: ConnectionArgs,
    /// What the key may do. Can be repeated or comma-separated.
    #[arg(long = "scope", value_name = "SCOPE", required = true, value_delimiter = ',', value_parser = PossibleValuesParser::new(auth::SCOPES))]
    scopes: Vec<String>,
    /// Number of days until the key expires. By default, it never expires.
    #[arg(long, value_parser = value_parser!(u64).range(1..=3_650))]
    days: Option<u64>,
}

async fn create(args: CreateArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = v1::CreateApiKeyRequest {
        name: args.name.clone(),
        scopes: args.scopes,
        ttl_ms: args.days.unwrap_or(0) * DAY_MS,
        ..Default::default()
    };
    conn.show(request, |created| {
        eprintln!("created API key {}; it is shown only once:", args.name);
        outln!("{}", created.key);
    })
    .await
}

/// Let a suspended API key work again, and become its owner.
#[derive(Args)]
struct ResumeArgs {
    /// Its name.
    name: String,
}

async fn resume(conn: &CliConnection, args: ResumeArgs) -> Result<Exit, CliError> {
    let done = format!("resumed API key {}", args.name);
    conn.submit(v1::ResumeApiKeyRequest { name: args.name, ..Default::default() }, &done).await
}

/// Revoke an API key and end its open streams.
#[derive(Args)]
struct RevokeArgs {
    /// Its name.
    name: String,
}

async fn revoke(conn: &CliConnection, args: RevokeArgs) -> Result<Exit, CliError> {
    let request = v1::RevokeApiKeyRequest { name: args.name.clone(), ..Default::default() };
    conn.show(request, |revoked| {
        eprintln!("revoked API key {}", args.name);
        crate::people::user::warn_of_unconfirmed(&revoked.unconfirmed_nodes);
    })
    .await
}
