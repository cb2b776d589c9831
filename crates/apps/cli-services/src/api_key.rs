//! `antiphon api-key`: manages the keys with which programs authenticate.

use auth::v1;
use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::table::{new_table, render_table};
use cli_core::{date, json};

use crate::args::{ApiKeyArgs, ApiKeyCommand, NameArgs};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// Runs `antiphon api-key`.
pub async fn run(args: ApiKeyArgs) -> Result<Exit, CliError> {
    match args.command {
        ApiKeyCommand::Create { key, scopes, days } => {
            let conn = CliConnection::from_args(&key.conn)?;
            let request = v1::CreateApiKeyRequest {
                name: key.name.clone(),
                scopes,
                ttl_ms: days.unwrap_or(0) * DAY_MS,
                ..Default::default()
            };
            let created = conn.client.call(request).await?;
            match conn.output {
                OutputFormat::Json => json::print("CreateApiKeyResponse", &created)?,
                OutputFormat::Table => {
                    eprintln!("created API key {}; it is shown only once:", key.name);
                    outln!("{}", created.key);
                }
            }
        }
        ApiKeyCommand::List(conn) => list(&CliConnection::from_args(&conn)?).await?,
        ApiKeyCommand::Revoke(NameArgs { name, conn }) => {
            let conn = CliConnection::from_args(&conn)?;
            let request = v1::RevokeApiKeyRequest { name: name.clone(), ..Default::default() };
            let revoked = conn.client.call(request).await?;
            match conn.output {
                OutputFormat::Json => json::print("RevokeApiKeyResponse", &revoked)?,
                OutputFormat::Table => eprintln!("revoked API key {name}"),
            }
        }
    }
    Ok(Exit::Ok)
}

async fn list(conn: &CliConnection) -> Result<(), CliError> {
    let mut all = v1::ListApiKeysResponse::default();
    loop {
        let request = v1::ListApiKeysRequest { page_token: all.next_page_token };
        let page = conn.client.call(request).await?;
        all.keys.extend(page.keys);
        all.next_page_token = page.next_page_token;
        if all.next_page_token.is_empty() {
            break;
        }
    }
    if conn.output == OutputFormat::Json {
        return json::print("ListApiKeysResponse", &all);
    }
    let mut table = new_table(&["NAME", "SCOPES", "CREATED", "CREATED BY", "EXPIRES"]);
    for key in all.keys {
        let expires = match key.expires_wall_ms {
            0 => "never".to_owned(),
            wall_ms => date::format_timestamp(wall_ms),
        };
        let created = date::format_timestamp(key.created_wall_ms);
        table.add_row([key.name, key.scopes.join(","), created, key.created_by, expires]);
    }
    out!("{}", render_table(&table));
    Ok(())
}
