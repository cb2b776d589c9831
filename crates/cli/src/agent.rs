//! `antiphon agent`: lists and inspects agents, sets their status and moves them between teams.
//!
//! The list covers every agent in the routing configuration, sorted by name and fetched page by
//! page. A status that a supervisor set is shown with the supervisor's name. Skills and capacity
//! are defined in the routing configuration.

mod explain;
mod live;

use pb::api::v1::{self as api, LeaseState};

use crate::args::{AgentArgs, AgentCommand, AgentMoveArgs, AgentSetArgs, Output};
use crate::failure::{self, Exit, Failure};
use crate::json;
use crate::prefix::{self, Wanted};
use crate::reach::Reach;
use crate::table::{clock, columns, grouped, indented, or_dash};
use crate::terminal::{Terminal, staff};

pub async fn run(args: AgentArgs, terminal: Terminal) -> Result<Exit, Failure> {
    match args.command {
        AgentCommand::List { site, reach } => list(&Reach::of(&reach)?, &site, terminal).await,
        AgentCommand::Show { name, reach } => {
            let reach = Reach::of(&reach)?;
            let name = prefix::agent(&reach, name, Wanted::Looking).await?;
            show(&reach, name, terminal).await
        }
        AgentCommand::Watch { site, reach } => {
            live::run(&Reach::of(&reach)?, &site, terminal).await
        }
        AgentCommand::Explain { name, reach } => {
            let reach = Reach::of(&reach)?;
            let name = prefix::agent(&reach, name, Wanted::Looking).await?;
            explain::run(&reach, name).await
        }
        AgentCommand::Set(args) => set(args, terminal).await,
        AgentCommand::Move(args) => put(args, terminal).await,
    }
}

async fn list(reach: &Reach, site: &str, terminal: Terminal) -> Result<Exit, Failure> {
    let listed = reach.client.supervisor().agents(site).await?;
    match reach.output {
        Output::Json => json::print("ListAgentsResponse", &listed)?,
        Output::Table => out!("{}", rows(&listed.agents, terminal)),
    }
    Ok(failure::whole(&listed.missing_cells))
}

async fn show(reach: &Reach, agent: String, terminal: Terminal) -> Result<Exit, Failure> {
    let request = api::GetAgentRequest { agent };
    let shown = reach.client.supervisor().get_agent(request).await?;
    if reach.output == Output::Json {
        json::print("GetAgentResponse", &shown)?;
        return Ok(Exit::Ok);
    }
    let agent = shown.agent.unwrap_or_default();
    out!("{}", rows(std::slice::from_ref(&agent), terminal));
    if !agent.set_by.is_empty() {
        outln!("  status set by {}: {}", agent.set_by, agent.set_why);
    }
    if !agent.moved_by.is_empty() {
        outln!("  moved by {}: {}", agent.moved_by, agent.moved_why);
    }
    let mut table = columns(&["CONVERSATION", "STATE", "QUEUE", "CUSTOMER", "AGE>"]);
    for one in &shown.conversations {
        table.add_row([
            one.conversation_id.clone(),
            crate::conversation::state_word(one.state()).to_owned(),
            one.queue.clone(),
            one.customer.clone(),
            clock(one.age_ms),
        ]);
    }
    if !shown.conversations.is_empty() {
        out!("{}", indented(&table));
    }
    eprintln!("as of log index {}", shown.applied_index);
    Ok(Exit::Ok)
}

async fn set(args: AgentSetArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.reach)?;
    let agent = prefix::agent(&reach, args.name, Wanted::to_act(args.yes)).await?;
    let (intent, said) = match args.not_ready {
        Some(reason) => (
            api::Intent {
                ready: false,
                reason,
            },
            "not ready",
        ),
        None => (
            api::Intent {
                ready: true,
                reason: String::new(),
            },
            "ready",
        ),
    };
    terminal.confirm(&format!("Set agent {agent} to {said}?"), args.yes)?;
    let request = api::SetAgentIntentRequest {
        agent: agent.clone(),
        staff: staff(),
        reason: args.reason.unwrap_or_else(|| intent.reason.clone()),
        intent: Some(intent),
        request_id: args.once.request_id,
    };
    let done = reach.client.supervisor().set_agent_intent(request).await?;
    match reach.output {
        Output::Json => json::print("SetAgentIntentResponse", &done)?,
        Output::Table => eprintln!("{agent} is now {said}"),
    }
    Ok(Exit::Ok)
}

async fn put(args: AgentMoveArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.reach)?;
    let agent = prefix::agent(&reach, args.name, Wanted::to_act(args.yes)).await?;
    let whither = match args.to.back {
        true => "back to their configured assignment",
        false => "to a new assignment for this login session",
    };
    terminal.confirm(&format!("Move agent {agent} {whither}?"), args.yes)?;
    let request = api::SetAgentGroupRequest {
        agent: agent.clone(),
        staff: staff(),
        reason: args.reason,
        team: args.to.team.unwrap_or_default(),
        pool: args.to.pool.unwrap_or_default(),
        skills: args.to.skills.into_iter().collect(),
        request_id: args.once.request_id,
    };
    let done = reach.client.supervisor().set_agent_group(request).await?;
    match reach.output {
        Output::Json => json::print("SetAgentGroupResponse", &done)?,
        Output::Table => eprintln!("moved {agent} {whither}"),
    }
    Ok(Exit::Ok)
}

fn rows(agents: &[api::AgentSummary], terminal: Terminal) -> String {
    let mut table = columns(&[
        "AGENT",
        "NAME",
        "SITE",
        "TEAM",
        "PRESENCE",
        "STATUS",
        "LOAD>",
        "ASSIGNED>",
        "IDLE>",
        "HANDLED>",
        "LANGUAGES",
        "SKILLS",
    ]);
    for agent in agents {
        table.add_row([
            agent.agent.clone(),
            agent.display_name.clone(),
            agent.site.clone(),
            team(agent),
            lease(agent.lease(), terminal),
            intent(agent),
            format!("{}/{}", agent.used, agent.capacity),
            agent.conversations.to_string(),
            clock(agent.idle_ms),
            grouped(agent.handled),
            levels(&agent.languages),
            levels(&agent.skills),
        ]);
    }
    indented(&table)
}

/// Formats the agent's team, followed by the pool if it is not the default one, and by the
/// supervisor who moved the agent, if any.
fn team(agent: &api::AgentSummary) -> String {
    let pool = Some(agent.pool.as_str()).filter(|pool| !matches!(*pool, "" | "frontline"));
    let words: Vec<&str> = [agent.team.as_str()]
        .into_iter()
        .chain(pool)
        .filter(|word| !word.is_empty())
        .collect();
    match agent.moved_by.as_str() {
        "" => or_dash(&words.join(", ")),
        staff => format!("{} (by {staff})", or_dash(&words.join(", "))),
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

fn intent(agent: &api::AgentSummary) -> String {
    let intent = agent.intent.clone().unwrap_or_default();
    let word = match (agent.session, intent.ready) {
        (0, _) => "-",
        (_, true) => "ready",
        (_, false) => "not ready",
    };
    let set_by = match agent.set_by.as_str() {
        "" => String::new(),
        staff => format!(" (by {staff})"),
    };
    match intent.reason.as_str() {
        "" => format!("{word}{set_by}"),
        reason => format!("{word}: {reason}{set_by}"),
    }
}

fn levels(by_name: &std::collections::HashMap<String, u32>) -> String {
    let mut words: Vec<String> = by_name
        .iter()
        .map(|(name, level)| format!("{name} {level}"))
        .collect();
    words.sort();
    or_dash(&words.join(", "))
}
