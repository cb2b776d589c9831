//! `antiphon playbook`: prepares playbooks and applies them to incidents.

use clap::Args;
use cli_core::args::IdempotencyArgs;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::table::{new_table, or_dash, render_table};
use incidents::v1 as api;

use crate::command::{Command, command, group, printed, standalone, with_args};
use crate::incident::{IncidentTarget, change};

pub(crate) const COMMAND: Command =
    group("playbook").about("Prepare measures for incidents, and apply them.").subcommands(&[
        LIST,
        command("set", &with_args(set)),
        command("apply", &standalone(apply)),
        UNDO,
        command("remove", &with_args(remove)),
    ]);

const LIST: Command =
    command("list", &printed::<api::ListPlaybooksRequest>(print_list)).about("List the playbooks.");

const UNDO: Command = command(
    "undo",
    &standalone(async |target| switch(target, String::new(), "undoing the playbook").await),
)
.about("Undo the playbook of an incident that stays open.");

async fn switch(target: IncidentTarget, name: String, outcome: &str) -> Result<Exit, CliError> {
    let request =
        |request_id, incident_id| api::ApplyPlaybookRequest { request_id, incident_id, name };
    change(target, request, outcome).await
}

/// Create or replace a playbook.
#[derive(Args)]
struct SetArgs {
    /// Playbook name.
    name: String,
    /// What the playbook is for.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Admit pools to queues, such as travel-en=reserve,back-office. Can be repeated.
    #[arg(long, value_parser = parse_reinforcement, value_name = "QUEUES=POOLS")]
    reinforce: Vec<api::Reinforcement>,
    /// The queues to pause.
    #[arg(long, value_delimiter = ',', value_name = "QUEUE")]
    pause: Vec<String>,
    /// Suggest a callback in the widgets in scope.
    #[arg(long)]
    offer_callbacks: bool,
    /// Ask the customers in scope to come back later.
    #[arg(long)]
    return_later: bool,
}

fn parse_reinforcement(text: &str) -> Result<api::Reinforcement, String> {
    let parts = text.split_once('=');
    let (queues, pools) = parts.ok_or("expected QUEUES=POOLS, such as travel-en=reserve")?;
    let list = |names: &str| names.split(',').map(str::to_owned).collect();
    Ok(api::Reinforcement { queues: list(queues), pools: list(pools) })
}

async fn set(conn: &CliConnection, args: SetArgs) -> Result<Exit, CliError> {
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
    conn.submit(request, &format!("saved {}", args.name)).await
}

fn print_list(listed: api::ListPlaybooksResponse) {
    if listed.playbooks.is_empty() {
        return outln!("  no playbooks");
    }
    let mut table =
        new_table(&["PLAYBOOK", "REINFORCE", "PAUSE", "CALLBACKS", "RETURN LATER", "DESCRIPTION"]);
    let flag = |is_set: bool| if is_set { "yes" } else { "no" }.to_owned();
    for playbook in listed.playbooks {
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
    out!("{}", render_table(&table));
}

/// Apply a playbook to an open incident, in place of any other.
#[derive(Args)]
struct ApplyArgs {
    /// Playbook name.
    name: String,
    #[command(flatten)]
    target: IncidentTarget,
}

async fn apply(args: ApplyArgs) -> Result<Exit, CliError> {
    switch(args.target, args.name, "applying the playbook").await
}

/// Delete a playbook.
#[derive(Args)]
struct RemoveArgs {
    /// Playbook name.
    name: String,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn remove(conn: &CliConnection, args: RemoveArgs) -> Result<Exit, CliError> {
    let done = format!("removed {}", args.name);
    let request =
        api::DeletePlaybookRequest { request_id: args.idempotency.request_id, name: args.name };
    conn.submit(request, &done).await
}
