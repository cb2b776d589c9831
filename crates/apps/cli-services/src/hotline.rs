//! `antiphon hotline`: configures how calls are distributed among the sites' PBXs.

use ::hotline::v1 as api;
use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{format_number, new_table, or_dash, render_table};

use crate::args::{HotlineArgs, HotlineCommand, HotlineSetArgs};

/// Runs `antiphon hotline`.
pub async fn run(args: HotlineArgs) -> Result<Exit, CliError> {
    match args.command {
        HotlineCommand::List { conn } => list(&CliConnection::from_args(&conn)?).await?,
        HotlineCommand::Set(args) => set(args).await?,
        HotlineCommand::Delete { account, conn } => {
            delete(&CliConnection::from_args(&conn)?, &account).await?;
        }
    }
    Ok(Exit::Ok)
}

async fn list(conn: &CliConnection) -> Result<(), CliError> {
    let listed = conn.client.call(api::ListHotlinesRequest {}).await?;
    if matches!(conn.output, OutputFormat::Json) {
        json::print("ListHotlinesResponse", &listed)?;
        return Ok(());
    }
    let is_probing = !listed.sip_address.is_empty();
    if !is_probing {
        eprintln!("warning: this node has no listen.sip, so it takes no calls and probes no PBX");
    }
    let mut table = new_table(&[
        "ACCOUNT", "NUMBER", "SOURCES", "SITE", "PBX", "WEIGHT", "QUEUE", "STATE", "CALLS",
    ]);
    for hotline in listed.hotlines {
        let account = hotline.account;
        let settings = hotline.settings.unwrap_or_default();
        if !hotline.announcement_uri.is_empty() {
            let uri = hotline.announcement_uri;
            eprintln!("an incident redirects the calls of {account} to {uri}");
        }
        for (target, state) in settings.targets.into_iter().zip(hotline.targets) {
            let summary = match (state.open, state.responding) {
                _ if is_probing && !state.responding => "down",
                (false, _) => "closed",
                (true, true) => "up",
                (true, false) => "unknown",
            };
            table.add_row([
                account.clone(),
                settings.number.clone(),
                settings.sources.join(","),
                target.site,
                target.uri,
                target.weight.to_string(),
                or_dash(&target.queue),
                summary.to_owned(),
                format_number(state.redirects),
            ]);
        }
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn set(args: HotlineSetArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let account = args.account;
    let listed = conn.client.call(api::ListHotlinesRequest {}).await?;
    let current = listed.hotlines.into_iter().find(|hotline| hotline.account == account);
    let current = current.unwrap_or_default();
    let settings = current.settings.unwrap_or_default();
    let request = api::SetHotlineRequest {
        request_id: String::new(),
        account: account.clone(),
        settings: Some(api::HotlineSettings {
            number: args.number.unwrap_or(settings.number),
            sources: args.sources.unwrap_or(settings.sources),
            targets: args.targets.unwrap_or(settings.targets),
        }),
        revision: current.revision,
    };
    let stored = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("SetHotlineResponse", &stored)?,
        OutputFormat::Table => eprintln!("updated the hotline of {account}"),
    }
    Ok(())
}

async fn delete(conn: &CliConnection, account: &str) -> Result<(), CliError> {
    let request =
        api::DeleteHotlineRequest { request_id: String::new(), account: account.to_owned() };
    let deleted = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("DeleteHotlineResponse", &deleted)?,
        OutputFormat::Table => eprintln!("deleted the hotline of {account}"),
    }
    Ok(())
}
