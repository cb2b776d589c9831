//! `antiphon secret`: manages write-only secrets.

use std::io::{IsTerminal as _, Read as _};

use auth::v1;
use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::table::{new_table, render_table};
use cli_core::{date, json};

use crate::args::{NameArgs, SecretArgs, SecretCommand};
use crate::user;

/// How much of stdin is read. It exceeds the server's limit, so a longer value is refused there
/// instead of being truncated here.
const READ_BYTES_MAX: u64 = 128 * 1024;

/// Runs `antiphon secret`.
pub async fn run(args: SecretArgs) -> Result<Exit, CliError> {
    match args.command {
        SecretCommand::Set(NameArgs { name, conn }) => {
            let conn = CliConnection::from_args(&conn)?;
            let request = v1::SetSecretRequest {
                name: name.clone(),
                value: read_value()?,
                ..Default::default()
            };
            let stored = conn.client.call(request).await?;
            match conn.output {
                OutputFormat::Json => json::print("SetSecretResponse", &stored)?,
                OutputFormat::Table => eprintln!("stored secret {name}"),
            }
        }
        SecretCommand::List(conn) => list(&CliConnection::from_args(&conn)?).await?,
        SecretCommand::Delete(NameArgs { name, conn }) => {
            let conn = CliConnection::from_args(&conn)?;
            let request = v1::DeleteSecretRequest { name: name.clone(), ..Default::default() };
            let deleted = conn.client.call(request).await?;
            match conn.output {
                OutputFormat::Json => json::print("DeleteSecretResponse", &deleted)?,
                OutputFormat::Table => eprintln!("deleted secret {name}"),
            }
        }
    }
    Ok(Exit::Ok)
}

fn read_value() -> Result<String, CliError> {
    if std::io::stdin().is_terminal() {
        return user::read_hidden("Value: ");
    }
    let mut text = String::new();
    std::io::stdin().take(READ_BYTES_MAX).read_to_string(&mut text)?;
    let value = text.strip_suffix("\r\n").or(text.strip_suffix('\n'));
    Ok(value.unwrap_or(&text).to_owned())
}

async fn list(conn: &CliConnection) -> Result<(), CliError> {
    let mut all = v1::ListSecretsResponse::default();
    loop {
        let request = v1::ListSecretsRequest { page_token: all.next_page_token };
        let page = conn.client.call(request).await?;
        all.secrets.extend(page.secrets);
        all.next_page_token = page.next_page_token;
        if all.next_page_token.is_empty() {
            break;
        }
    }
    if conn.output == OutputFormat::Json {
        return json::print("ListSecretsResponse", &all);
    }
    let mut table = new_table(&["NAME", "UPDATED"]);
    for secret in all.secrets {
        table.add_row([secret.name, date::format_timestamp(secret.updated_wall_ms)]);
    }
    out!("{}", render_table(&table));
    Ok(())
}
