//! `antiphon cell`: shows cell replicas, skips a log entry that halts them, or abandons a cell.
//!
//! Skipping an entry requires confirmation, and abandoning a cell requires `--accept-data-loss`.
//! The cluster decides whether an entry can be skipped.

use client::api;

use crate::args::{CellArgs, CellCommand, Output};
use crate::failure::{Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::table::{columns, grouped, indented, or_dash, span};
use crate::terminal::{Terminal, staff};

pub async fn run(args: CellArgs, terminal: Terminal) -> Result<Exit, Failure> {
    match args.command {
        CellCommand::Show { reach } => show(&Reach::of(&reach)?, terminal).await,
        CellCommand::GiveUp {
            cell,
            i_lose_data,
            once,
            reach,
        } => {
            if !i_lose_data {
                return Err(unconfirmed(&cell));
            }
            let request = api::GiveUpCellRequest {
                request_id: once.request_id,
                cell,
                staff: staff(),
            };
            give_up(&Reach::of(&reach)?, request).await
        }
        CellCommand::Skip {
            cell,
            index,
            reason,
            yes,
            reach,
        } => {
            let reach = Reach::of(&reach)?;
            let question = format!(
                "Permanently skip log entry {index} of cell {cell} on every replica? Its changes \
                 will never be applied."
            );
            terminal.confirm(&question, yes)?;
            let request = api::SkipEntryRequest {
                cell,
                index,
                staff: staff(),
                reason,
            };
            skip(&reach, request).await
        }
    }
}

fn unconfirmed(cell: &str) -> Failure {
    let sentence = format!(
        "nothing was changed: abandoning {cell} loses all its conversations, including any \
         messages that its nodes still accept if they are only partitioned"
    );
    Failure::plain(sentence).with_exit(Exit::Refused).with_next(
        "restoring a majority of its nodes; if that is impossible, the same command with --accept-data-loss",
    )
}

async fn give_up(reach: &Reach, request: api::GiveUpCellRequest) -> Result<Exit, Failure> {
    let cell = request.cell.clone();
    let given_up = reach.client.operator().give_up_cell(request).await?;
    match reach.output {
        Output::Json => json::print("GiveUpCellResponse", &given_up)?,
        Output::Table => {
            eprintln!("abandoned {cell}; its customers and agents will move to another cell");
            eprintln!("next, remove each lost node: antiphon node remove NODE");
        }
    }
    Ok(Exit::Ok)
}

async fn show(reach: &Reach, terminal: Terminal) -> Result<Exit, Failure> {
    let operator = reach.client.operator();
    let status = operator.get_status(api::GetStatusRequest {}).await?;
    match reach.output {
        Output::Json => json::print("GetStatusResponse", &status)?,
        Output::Table => {
            out!("{}", rows(&status.groups, terminal));
            for next in status.next.iter().filter(|next| next.starts_with("antiphon cell ")) {
                eprintln!("{next}");
            }
        }
    }
    let halted =
        |group: &api::GroupView| group.members.iter().any(|member| member.halted.is_some());
    match status.groups.iter().any(halted) {
        true => Ok(Exit::Degraded),
        false => Ok(Exit::Ok),
    }
}

/// Renders one row per replica, followed by the halt reason of each halted replica.
fn rows(groups: &[api::GroupView], terminal: Terminal) -> String {
    let mut table = columns(&["CELL", "NODE", "ROLE", "LAG>", "CHECKPOINT>", "STATE"]);
    let mut reasons = String::new();
    for group in groups {
        let checkpoint = match group.checkpoint {
            0 => "-".to_owned(),
            index => format!("{} ({} ago)", grouped(index), span(group.checkpoint_age_ms)),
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
                        group.group, member.node, halt.reason
                    ));
                    terminal.bad(&format!("x halted at {}", grouped(halt.index)))
                }
                (None, true) => terminal.good("o running"),
                (None, false) => terminal.warn("? unreachable"),
            };
            table.add_row([
                group.group.clone(),
                member.node.clone(),
                role.to_owned(),
                or_dash(&member.trails.map(grouped).unwrap_or_default()),
                checkpoint.clone(),
                state,
            ]);
        }
    }
    format!("{}{reasons}", indented(&table))
}

async fn skip(reach: &Reach, request: api::SkipEntryRequest) -> Result<Exit, Failure> {
    let (cell, index) = (request.cell.clone(), request.index);
    let skipped = reach.client.operator().skip_entry(request).await?;
    if reach.output == Output::Json {
        json::print("SkipEntryResponse", &skipped)?;
    } else {
        eprintln!(
            "skipped entry {index} of cell {cell} (recorded at log index {}); replicas resumed: {}",
            skipped.logged,
            or_dash(&skipped.going_on.join(", "))
        );
    }
    if skipped.behind.is_empty() {
        return Ok(Exit::Ok);
    }
    let behind = skipped.behind.join(", ");
    let sentence =
        format!("entry {index} was skipped, but these replicas have not resumed yet: {behind}");
    let failure = Failure::plain(sentence).with_exit(Exit::TimedOut);
    Err(failure.with_next("antiphon cell show"))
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
        let halt = api::HaltView {
            index: 1_234,
            reason: "the machine panicked".into(),
            skippable: true,
        };
        let group = api::GroupView {
            group: "main".into(),
            leader: "sha-n1".into(),
            checkpoint: 1_000,
            checkpoint_age_ms: 5_000,
            members: vec![member("sha-n1", None), member("fra-n1", Some(halt))],
            ..Default::default()
        };
        let text = rows(&[group], Terminal::plain());
        assert!(
            text.contains("leader") && text.contains("o running"),
            "{text}"
        );
        assert!(text.contains("x halted at 1 234"), "{text}");
        assert!(
            text.ends_with("main fra-n1: the machine panicked\n"),
            "{text}"
        );
    }
}
