//! `antiphon cluster upgrade`: follows and finalizes a rolling upgrade.

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::table::{new_table, render_table};
use cli_services::support::terminal::Terminal;
use cli_services::support::{OutputFormat, json};
use proto_api::v1::{FinalizeUpgradeRequest, GetUpgradeRequest, UpgradeState};

use crate::args::UpgradeCommand;

/// Runs `antiphon cluster upgrade`.
pub async fn run(command: UpgradeCommand, terminal: Terminal) -> Result<Exit, CliError> {
    match command {
        UpgradeCommand::Status(conn) => status(&CliConnection::from_args(&conn)?).await?,
        UpgradeCommand::Finalize { yes, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            terminal.confirm("Finalize the upgrade? No node can be rolled back afterward.", yes)?;
            let done = conn.client.call(FinalizeUpgradeRequest::default()).await?;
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

async fn status(conn: &CliConnection) -> Result<(), CliError> {
    let upgrade = conn.client.call(GetUpgradeRequest {}).await?;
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
            "every node is upgraded; when you no longer want to roll back: antiphon cluster upgrade finalize"
        }
        UpgradeState::Finalized | UpgradeState::Unspecified => "there is nothing to finalize",
    };
    outln!("{next}");
    Ok(())
}
