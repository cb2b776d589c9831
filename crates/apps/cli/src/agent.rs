//! `antiphon agent`: lists and inspects agents, sets their status and moves them between teams.
//!
//! The list covers every agent in the routing configuration, sorted by name and fetched page by
//! page. A status that a supervisor set is shown with the supervisor's name. Skills and capacity
//! are defined in the routing configuration.

mod explain;
mod shift;
mod watch;

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{self, CliError, Exit};
use cli_services::support::prefix::{self, ResolveMode};
use cli_services::support::table::{format_clock, format_number, new_table, or_dash, render_table};
use cli_services::support::terminal::Terminal;
use cli_services::support::{OutputFormat, json};
use proto_api::v1::{self as api, LeaseState};

use crate::args::{
    AgentArgs, AgentCommand, AgentMoveArgs, AgentPickArgs, AgentSetArgs, AgentSignOutArgs,
};

pub async fn run(args: AgentArgs, terminal: Terminal) -> Result<Exit, CliError> {
    match args.command {
        AgentCommand::List { site, conn } => {
            list(&CliConnection::from_args(&conn)?, &site, terminal).await
        }
        AgentCommand::Shifts(args) => shift::run(args).await,
        AgentCommand::Show { name, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let name = prefix::agent(&conn, name, ResolveMode::Read).await?;
            show(&conn, name, terminal).await
        }
        AgentCommand::Watch { site, conn } => {
            watch::run(&CliConnection::from_args(&conn)?, &site, terminal).await
        }
        AgentCommand::Explain { name, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let name = prefix::agent(&conn, name, ResolveMode::Read).await?;
            explain::run(&conn, name).await
        }
        AgentCommand::Set(args) => set_status(args, terminal).await,
        AgentCommand::Move(args) => move_agent(args, terminal).await,
        AgentCommand::Pick(args) => pick(args).await,
        AgentCommand::SignOut(args) => sign_out(args, terminal).await,
    }
}

async fn list(conn: &CliConnection, site: &str, terminal: Terminal) -> Result<Exit, CliError> {
    let response = conn.client.supervisor().agents(site).await?;
    match conn.output {
        OutputFormat::Json => json::print("ListAgentsResponse", &response)?,
        OutputFormat::Table => out!("{}", agent_table(&response.agents, terminal)),
    }
    Ok(error::exit_for_missing_cells(&response.missing_cells))
}

async fn show(conn: &CliConnection, agent: String, terminal: Terminal) -> Result<Exit, CliError> {
    conn.show(api::GetAgentRequest { agent }, |response| print_agent(response, terminal)).await
}

fn print_agent(response: api::GetAgentResponse, terminal: Terminal) {
    let agent = response.agent.unwrap_or_default();
    out!("{}", agent_table(std::slice::from_ref(&agent), terminal));
    if !agent.status_set_by.is_empty() {
        outln!("  status set by {}: {}", agent.status_set_by, agent.status_set_reason);
    }
    if !agent.reassigned_by.is_empty() {
        outln!("  moved by {}: {}", agent.reassigned_by, agent.reassign_reason);
    }
    let mut table = new_table(&["CONVERSATION", "STATE", "QUEUE", "CUSTOMER", "AGE>"]);
    for conversation in &response.conversations {
        table.add_row([
            conversation.conversation_id.clone(),
            cli_services::support::labels::state_label(conversation.state()).to_owned(),
            conversation.queue.clone(),
            conversation.customer.clone(),
            format_clock(conversation.age_ms),
        ]);
    }
    if !response.conversations.is_empty() {
        out!("{}", render_table(&table));
    }
    eprintln!("as of log index {}", response.applied_index);
}

async fn set_status(args: AgentSetArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let agent = prefix::agent(&conn, args.name, ResolveMode::for_change(args.yes)).await?;
    let (status, status_label) = match args.not_ready {
        Some(reason) => (api::AgentStatus { ready: false, reason }, "not ready"),
        None => (api::AgentStatus { ready: true, reason: String::new() }, "ready"),
    };
    terminal.confirm(&format!("Set agent {agent} to {status_label}?"), args.yes)?;
    let request = api::SetAgentStatusRequest {
        agent: agent.clone(),
        supervisor: String::new(),
        reason: args.reason.unwrap_or_else(|| status.reason.clone()),
        status: Some(status),
        request_id: args.idempotency.request_id,
    };
    conn.submit(request, &format!("{agent} is now {status_label}")).await
}

async fn pick(args: AgentPickArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let done = format!("assigned {} to {}", args.conversation, args.name);
    let request = api::PickConversationRequest {
        agent: args.name,
        session: 0, // The agent's current session.
        request_id: args.idempotency.request_id,
        conversation_id: args.conversation,
    };
    conn.submit(request, &done).await
}

async fn sign_out(args: AgentSignOutArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let agent = prefix::agent(&conn, args.name, ResolveMode::for_change(args.yes)).await?;
    let question = format!("Sign out agent {agent} and requeue their conversations?");
    terminal.confirm(&question, args.yes)?;
    let request = api::SignOutAgentRequest {
        agent: agent.clone(),
        supervisor: String::new(),
        reason: args.reason,
        request_id: args.idempotency.request_id,
    };
    conn.submit(request, &format!("signed out {agent}")).await
}

async fn move_agent(args: AgentMoveArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let agent = prefix::agent(&conn, args.name, ResolveMode::for_change(args.yes)).await?;
    let destination = if args.to.reset {
        "back to their configured assignment"
    } else {
        "to a new assignment for this login session"
    };
    terminal.confirm(&format!("Move agent {agent} {destination}?"), args.yes)?;
    let request = api::ReassignAgentRequest {
        agent: agent.clone(),
        supervisor: String::new(),
        reason: args.reason,
        team: args.to.team.unwrap_or_default(),
        pool: args.to.pool.unwrap_or_default(),
        skills: args.to.skills.into_iter().collect(),
        request_id: args.idempotency.request_id,
    };
    conn.submit(request, &format!("moved {agent} {destination}")).await
}

fn agent_table(agents: &[api::AgentSummary], terminal: Terminal) -> String {
    let mut table = new_table(&[
        "AGENT",
        "NAME",
        "SITE",
        "TEAM",
        "PRESENCE",
        "STATUS",
        "CHATS>",
        "ASSIGNED>",
        "IDLE>",
        "FINISHED>",
        "LANGUAGES",
        "SKILLS",
    ]);
    for agent in agents {
        table.add_row([
            agent.agent.clone(),
            agent.display_name.clone(),
            agent.site.clone(),
            format_team(agent),
            lease(agent.lease(), terminal),
            status(agent),
            format!("{} of {}", agent.chats, agent.chats_max),
            agent.conversations.to_string(),
            format_clock(agent.idle_ms),
            format_number(agent.handled),
            format_levels(&agent.languages),
            format_levels(&agent.skills),
        ]);
    }
    render_table(&table)
}

/// Formats the agent's team, followed by the workforce pool (such as `reserve`) if it is not the
/// default one, and by the supervisor who reassigned the agent, if any.
fn format_team(agent: &api::AgentSummary) -> String {
    let pool = Some(agent.pool.as_str()).filter(|pool| !matches!(*pool, "" | "frontline"));
    let parts: Vec<&str> =
        [agent.team.as_str()].into_iter().chain(pool).filter(|label| !label.is_empty()).collect();
    match agent.reassigned_by.as_str() {
        "" => or_dash(&parts.join(", ")),
        supervisor => format!("{} (by {supervisor})", or_dash(&parts.join(", "))),
    }
}

fn lease(lease: LeaseState, terminal: Terminal) -> String {
    match lease {
        LeaseState::Alive => terminal.good("o online"),
        LeaseState::Suspect => terminal.warn("? unreachable"),
        LeaseState::Lost => terminal.bad("x disconnected"),
        LeaseState::Offline | LeaseState::Unspecified => "- offline".to_owned(),
    }
}

fn status(agent: &api::AgentSummary) -> String {
    let status = agent.status.clone().unwrap_or_default();
    let label = match (agent.session, status.ready) {
        (0, _) => "-",
        (_, true) => "ready",
        (_, false) => "not ready",
    };
    let set_by = match agent.status_set_by.as_str() {
        "" => String::new(),
        supervisor => format!(" (by {supervisor})"),
    };
    match status.reason.as_str() {
        "" => format!("{label}{set_by}"),
        reason => format!("{label}: {reason}{set_by}"),
    }
}

fn format_levels(by_name: &std::collections::HashMap<String, u32>) -> String {
    let mut parts: Vec<String> =
        by_name.iter().map(|(name, level)| format!("{name} {level}")).collect();
    parts.sort();
    or_dash(&parts.join(", "))
}
