//! `antiphon callback`: lists and requests callbacks, and sets what a channel account offers.

use callbacks::v1 as api;
use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, or_dash, render_table};

use crate::args::{CallbackArgs, CallbackCommand, CallbackRequestArgs, CallbackSettingsArgs};

/// Runs `antiphon callback`.
pub async fn run(args: CallbackArgs) -> Result<Exit, CliError> {
    match args.command {
        CallbackCommand::List { conn } => list(&CliConnection::from_args(&conn)?).await?,
        CallbackCommand::Request(args) => request(*args).await?,
        CallbackCommand::Settings(args) => settings(args).await?,
    }
    Ok(Exit::Ok)
}

async fn list(conn: &CliConnection) -> Result<(), CliError> {
    let listed = conn.client.call(api::ListCallbacksRequest {}).await?;
    if !listed.missing_cells.is_empty() {
        let cells = listed.missing_cells.join(", ");
        eprintln!("warning: the list omits the cells that did not respond: {cells}");
    }
    if matches!(conn.output, OutputFormat::Json) {
        json::print("ListCallbacksResponse", &listed)?;
        return Ok(());
    }
    let mut table = new_table(&["CONVERSATION", "REQUESTED", "QUEUE", "NAME", "PHONE", "EMAIL"]);
    for callback in listed.callbacks {
        table.add_row([
            callback.conversation_id,
            format_timestamp(callback.requested_wall_ms),
            callback.queue,
            or_dash(&callback.display_name),
            or_dash(&callback.phone),
            or_dash(&callback.email),
        ]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn request(args: CallbackRequestArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = api::RequestCallbackRequest {
        request_id: String::new(),
        conversation_id: args.conversation.unwrap_or_default(),
        phone: args.phone.unwrap_or_default(),
        email: args.email.unwrap_or_default(),
        text: args.text.unwrap_or_default(),
        display_name: args.name.unwrap_or_default(),
        language: args.language.unwrap_or_default(),
        account: args.account.unwrap_or_default(),
        customer: args.customer.unwrap_or_default(),
    };
    let accepted = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("RequestCallbackResponse", &accepted)?,
        OutputFormat::Table => outln!("{}", accepted.conversation_id),
    }
    Ok(())
}

async fn settings(args: CallbackSettingsArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let read = api::GetCallbackSettingsRequest { account: args.account.clone() };
    let mut found = conn.client.call(read.clone()).await?;
    if args.phone.is_some() || args.email_account.is_some() {
        let current = found.settings.unwrap_or_default();
        let request = api::SetCallbackSettingsRequest {
            request_id: String::new(),
            account: args.account,
            settings: Some(api::CallbackSettings {
                phone: args.phone.unwrap_or(current.phone),
                email_account: args.email_account.unwrap_or(current.email_account),
            }),
            revision: found.revision,
        };
        conn.client.call(request).await?;
        found = conn.client.call(read).await?;
    }
    match conn.output {
        OutputFormat::Json => json::print("GetCallbackSettingsResponse", &found)?,
        OutputFormat::Table => {
            let settings = found.settings.unwrap_or_default();
            let mut table = new_table(&["SETTING", "VALUE"]);
            table.add_row(["phone".to_owned(), settings.phone.to_string()]);
            table.add_row(["email-account".to_owned(), or_dash(&settings.email_account)]);
            out!("{}", render_table(&table));
        }
    }
    Ok(())
}
