//! `antiphon upgrade`: follows and finalizes a rolling upgrade.

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, render_table};
use cli_core::terminal::Terminal;
use client::CallError;
use proto_api::v1::{FinalizeUpgradeRequest, GetUpgradeRequest, UpgradeState};

use crate::args::UpgradeCommand;

/// Runs `antiphon upgrade`.
pub async fn run(command: UpgradeCommand, terminal: Terminal) -> Result<Exit, CliError> {
    match command {
        UpgradeCommand::Status(conn) => status(&CliConnection::from_args(&conn)?).await?,
        UpgradeCommand::Finalize { yes, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            terminal.confirm("Finalize the upgrade? No node can be rolled back afterward.", yes)?;
            let done = conn.client.call(FinalizeUpgradeRequest::default()).await;
            let done = done.map_err(explain_old_node)?;
            match conn.output {
                OutputFormat::Json => json::print("FinalizeUpgradeResponse", &done)?,
                OutputFormat::Table => {
                    eprintln!("the cluster uses data format {}", done.machine_version)
                }
            }
        }
    }
    Ok(Exit::Ok)
}

/// Explains the errors of release 0.1.0, which has no upgrade API, as an edge and as a leader.
fn explain_old_node(error: CallError) -> CliError {
    let is_unknown = ["the API has no such method", "target does not handle"];
    if !is_unknown.iter().any(|text| error.message.contains(text)) {
        return error.into();
    }
    CliError::new("a node still runs release 0.1.0, which does not have this command")
        .with_hint("upgrade the remaining nodes, and run the command again")
        .with_exit(Exit::Refused)
}

async fn status(conn: &CliConnection) -> Result<(), CliError> {
    let upgrade = conn.client.call(GetUpgradeRequest {}).await;
    let upgrade = upgrade.map_err(explain_old_node)?;
    if conn.output == OutputFormat::Json {
        return json::print("GetUpgradeResponse", &upgrade);
    }
    let mut table = new_table(&["NODE", "SITE", "VERSION", "SUPPORTS FORMAT>"]);
    for node in &upgrade.nodes {
        table.add_row([
            &node.node,
            &node.site,
            &node.software_version,
            &node.machine_version.to_string(),
        ]);
    }
    out!("{}", render_table(&table));
    let (format, oldest) = (upgrade.machine_version, &upgrade.oldest_software_version);
    outln!("the cluster uses data format {format}, so its nodes can run {oldest} or later");
    let next = match upgrade.state() {
        UpgradeState::Mixed => {
            "the nodes run different versions; upgrade or roll back the remaining ones"
        }
        UpgradeState::ReadyToFinalize => {
            "every node is upgraded; when you no longer want to roll back: antiphon upgrade finalize"
        }
        UpgradeState::Finalized | UpgradeState::Unspecified => "there is nothing to finalize",
    };
    outln!("{next}");
    Ok(())
}
