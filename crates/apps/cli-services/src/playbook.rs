//! `antiphon playbook`: prepares playbooks and applies them to incidents.

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, or_dash, render_table};
use incidents::v1 as api;

use crate::args::{IncidentWriteArgs, PlaybookArgs, PlaybookCommand, PlaybookSetArgs};
use crate::incident;

/// Runs `antiphon playbook`.
pub async fn run(args: PlaybookArgs) -> Result<Exit, CliError> {
    match args.command {
        PlaybookCommand::List { conn } => list(&CliConnection::from_args(&conn)?).await,
        PlaybookCommand::Set(args) => set(args).await,
        PlaybookCommand::Apply { name, target } => {
            apply(target, name, "applying the playbook").await
        }
        PlaybookCommand::Undo(target) => apply(target, String::new(), "undoing the playbook").await,
        PlaybookCommand::Remove { name, idempotency, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let request = api::DeletePlaybookRequest {
                request_id: idempotency.request_id,
                name: name.clone(),
            };
            let removed = conn.client.call(request).await?;
            match conn.output {
                OutputFormat::Json => json::print("DeletePlaybookResponse", &removed)?,
                OutputFormat::Table => eprintln!("removed {name}"),
            }
            Ok(Exit::Ok)
        }
    }
}

async fn apply(target: IncidentWriteArgs, name: String, outcome: &str) -> Result<Exit, CliError> {
    let request =
        |request_id, incident_id| api::ApplyPlaybookRequest { request_id, incident_id, name };
    incident::change(target, request, outcome).await
}

async fn set(args: PlaybookSetArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let all = conn.client.call(api::ListPlaybooksRequest {}).await?;
    let current = all.playbooks.iter().find(|playbook| playbook.name == args.name);
    let request = api::SetPlaybookRequest {
        request_id: String::new(),
        playbook: Some(api::Playbook {
            name: args.name.clone(),
            description: args.description.unwrap_or_default(),
            reinforcements: args.reinforce,
            pause_queues: args.pause,
            offer_callbacks: args.offer_callbacks,
            ask_to_return_later: args.return_later,
            revision: current.map_or(0, |current| current.revision),
        }),
    };
    let stored = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("SetPlaybookResponse", &stored)?,
        OutputFormat::Table => eprintln!("saved {}", args.name),
    }
    Ok(Exit::Ok)
}

fn playbook_table(playbooks: Vec<api::Playbook>) -> String {
    let mut table =
        new_table(&["PLAYBOOK", "REINFORCE", "PAUSE", "CALLBACKS", "RETURN LATER", "DESCRIPTION"]);
    let flag = |is_set: bool| if is_set { "yes" } else { "no" }.to_owned();
    for playbook in playbooks {
        let describe = |reinforcement: &api::Reinforcement| {
            format!("{}={}", reinforcement.queues.join(","), reinforcement.pools.join(","))
        };
        let reinforcements: Vec<_> = playbook.reinforcements.iter().map(describe).collect();
        table.add_row([
            playbook.name,
            or_dash(&reinforcements.join(" ")),
            or_dash(&playbook.pause_queues.join(",")),
            flag(playbook.offer_callbacks),
            flag(playbook.ask_to_return_later),
            playbook.description,
        ]);
    }
    render_table(&table)
}

async fn list(conn: &CliConnection) -> Result<Exit, CliError> {
    let listed = conn.client.call(api::ListPlaybooksRequest {}).await?;
    match conn.output {
        OutputFormat::Json => json::print("ListPlaybooksResponse", &listed)?,
        OutputFormat::Table if listed.playbooks.is_empty() => outln!("  no playbooks"),
        OutputFormat::Table => out!("{}", playbook_table(listed.playbooks)),
    }
    Ok(Exit::Ok)
}
