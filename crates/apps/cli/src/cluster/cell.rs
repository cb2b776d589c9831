//! `antiphon cluster cell`: shows cell replicas, skips a log entry that they cannot apply, or permanently
//! gives up a cell that has lost its quorum.
//!
//! Skipping an entry requires confirmation, and abandoning a cell requires `--accept-data-loss`.
//! The cluster decides whether an entry can be skipped.

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::output::sanitize;
use cli_services::support::table::{
    format_duration, format_number, new_table, or_dash, render_table,
};
use cli_services::support::terminal::Terminal;
use cli_services::support::{OutputFormat, json};
use client::api;

use crate::args::{CellArgs, CellCommand};

pub async fn run(args: CellArgs, terminal: Terminal) -> Result<Exit, CliError> {
    match args.command {
        CellCommand::Show { conn } => show(&CliConnection::from_args(&conn)?, terminal).await,
        CellCommand::Abandon { cell, accept_data_loss, idempotency, conn } => {
            if !accept_data_loss {
                return Err(data_loss_not_accepted(&cell));
            }
            let request = api::AbandonCellRequest {
                request_id: idempotency.request_id,
                cell,
                requested_by: String::new(),
            };
            abandon(&CliConnection::from_args(&conn)?, request).await
        }
        CellCommand::Skip { cell, index, reason, yes, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let question = format!(
                "Permanently skip log entry {index} of cell {cell} on every replica? Its changes \
                 will never be applied."
            );
            terminal.confirm(&question, yes)?;
            let request =
                api::SkipEntryRequest { cell, index, requested_by: String::new(), reason };
            skip(&conn, request).await
        }
    }
}

fn data_loss_not_accepted(cell: &str) -> CliError {
    let message = format!(
        "nothing was changed: abandoning {cell} loses all its conversations, including any \
         messages that its nodes still accept if they are only partitioned"
    );
    CliError::new(message).with_exit(Exit::Refused).with_hint(
        "restoring a majority of its nodes; if that is impossible, the same command with --accept-data-loss",
    )
}

async fn abandon(conn: &CliConnection, request: api::AbandonCellRequest) -> Result<Exit, CliError> {
    let cell = request.cell.clone();
    conn.show(request, |_| {
        eprintln!("abandoned {cell}; its customers and agents will move to another cell");
        eprintln!("next, remove each lost node: antiphon node remove NODE");
    })
    .await
}

async fn show(conn: &CliConnection, terminal: Terminal) -> Result<Exit, CliError> {
    let operator = conn.client.operator();
    let status = operator.get_status(api::GetStatusRequest {}).await?;
    match conn.output {
        OutputFormat::Json => json::print("GetStatusResponse", &status)?,
        OutputFormat::Table => {
            out!("{}", replica_table(&status.groups, terminal));
            for next in
                status.next_steps.iter().filter(|next| next.starts_with("antiphon cluster cell "))
            {
                eprintln!("{next}");
            }
        }
    }
    let halted =
        |group: &api::GroupView| group.members.iter().any(|member| member.halted.is_some());
    if status.groups.iter().any(halted) { Ok(Exit::Degraded) } else { Ok(Exit::Ok) }
}

/// Renders one row per replica, followed by the reason for each replica that has stopped applying
/// log entries.
fn replica_table(groups: &[api::GroupView], terminal: Terminal) -> String {
    let mut table = new_table(&["CELL", "NODE", "ROLE", "LAG>", "CHECKPOINT>", "STATE"]);
    let mut reasons = String::new();
    for group in groups {
        let checkpoint = match group.checkpoint {
            0 => "-".to_owned(),
            index => format!(
                "{} ({} ago)",
                format_number(index),
                format_duration(group.checkpoint_age_ms)
            ),
        };
        for member in &group.members {
            let role = match (member.voter, member.node == group.leader) {
                (_, true) => "leader",
                (true, false) => "voter",
                (false, false) => "learner",
            };
            let state = match (&member.halted, member.reachable) {
                (Some(halt), _) => {
                    reasons.push_str(&format!(
                        "\n{} {}: {}\n",
                        group.group,
                        member.node,
                        sanitize(&halt.reason)
                    ));
                    terminal.bad(&format!("x halted at {}", format_number(halt.index)))
                }
                (None, true) => terminal.good("o running"),
                (None, false) => terminal.warn("? unreachable"),
            };
            table.add_row([
                group.group.clone(),
                member.node.clone(),
                role.to_owned(),
                or_dash(&member.lag.map(format_number).unwrap_or_default()),
                checkpoint.clone(),
                state,
            ]);
        }
    }
    format!("{}{reasons}", render_table(&table))
}

async fn skip(conn: &CliConnection, request: api::SkipEntryRequest) -> Result<Exit, CliError> {
    let (cell, index) = (request.cell.clone(), request.index);
    let skipped = conn.client.operator().skip_entry(request).await?;
    if conn.output == OutputFormat::Json {
        json::print("SkipEntryResponse", &skipped)?;
    } else {
        eprintln!(
            "skipped entry {index} of cell {cell} (recorded at log index {}); replicas resumed: {}",
            skipped.marker_index,
            or_dash(&skipped.resumed_nodes.join(", "))
        );
    }
    if skipped.pending_nodes.is_empty() {
        return Ok(Exit::Ok);
    }
    let behind = skipped.pending_nodes.join(", ");
    let message =
        format!("entry {index} was skipped, but these replicas have not resumed yet: {behind}");
    let failure = CliError::new(message).with_exit(Exit::TimedOut);
    Err(failure.with_hint("antiphon cluster cell show"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halted_replica_shows_index_and_reason() {
        let member = |node: &str, halted| api::MemberView {
            node: node.into(),
            voter: true,
            reachable: true,
            halted,
            ..Default::default()
        };
        let halt =
            api::HaltView { index: 1_234, reason: "the machine panicked".into(), skippable: true };
        let group = api::GroupView {
            group: "main".into(),
            leader: "sha-n1".into(),
            checkpoint: 1_000,
            checkpoint_age_ms: 5_000,
            members: vec![member("sha-n1", None), member("fra-n1", Some(halt))],
            ..Default::default()
        };
        let text = replica_table(&[group], Terminal::plain());
        assert!(text.contains("leader") && text.contains("o running"), "{text}");
        assert!(text.contains("x halted at 1 234"), "{text}");
        assert!(text.ends_with("main fra-n1: the machine panicked\n"), "{text}");
    }
}
