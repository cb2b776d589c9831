//! `antiphon agent watch`: a live view of the agents who are logged in.
//!
//! Each update replaces the previous one on the screen. If updates stop, an error replaces the
//! stale data. `agent list` covers logged-out agents and agent profiles.

use std::time::Duration;

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{self, CliError, Exit};
use cli_services::support::table::{format_clock, format_number, new_table, render_table};
use cli_services::support::terminal::Terminal;
use cli_services::support::{OutputFormat, json};
use proto_api::v1::{self as api, AgentAvailability};

use crate::cluster::status::with_timeout;
use crate::queue::format_load;

/// The longest interval between updates from the server when nothing changes.
const MAX_UPDATE_INTERVAL: Duration = Duration::from_secs(12);
/// How long to wait for an update before reporting an error.
///
/// The API client gives up on a stalled stream after `MAX_UPDATE_INTERVAL` plus its 5 s timeout per
/// attempt, and then fails over to another node. A shorter timeout here would cancel that failover
/// and wait on the same stalled stream forever.
const UPDATE_TIMEOUT: Duration = MAX_UPDATE_INTERVAL.saturating_add(Duration::from_secs(8));
/// The delay before retrying after a failed update.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Streams the agents of `site`, or of all sites if `site` is empty, until the user interrupts.
pub async fn run(conn: &CliConnection, site: &str, terminal: Terminal) -> Result<Exit, CliError> {
    let mut views = conn.client.supervisor().watch(0).with_agents();
    loop {
        let update = with_timeout(UPDATE_TIMEOUT, views.next()).await;
        terminal.clear();
        match update {
            Ok(view) => show(&filter_by_site(view, site), conn.output, terminal)?,
            Err(failure) => {
                eprint!("{}", failure.render(terminal.for_stderr()));
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

fn filter_by_site(mut view: api::RealtimeStats, site: &str) -> api::RealtimeStats {
    let matches_site = |agent: &api::AgentStats| site.is_empty() || agent.site == site;
    view.agents.retain(matches_site);
    view
}

fn show(
    view: &api::RealtimeStats,
    output: OutputFormat,
    terminal: Terminal,
) -> Result<(), CliError> {
    match output {
        OutputFormat::Json => json::print_line("RealtimeStats", view)?,
        OutputFormat::Table => out!("{}", agent_table(&view.agents, terminal)),
    }
    if let Some(line) = error::missing_cells_warning(&view.missing_cells) {
        eprintln!("{line}");
    }
    Ok(())
}

fn agent_table(agents: &[api::AgentStats], terminal: Terminal) -> String {
    if agents.is_empty() {
        return "  no agents are logged in\n".to_owned();
    }
    let mut table = new_table(&[
        "AGENT",
        "SITE",
        "STATE",
        "LOAD>",
        "ASSIGNED>",
        "WAITING>",
        "LONGEST WAIT>",
        "IDLE>",
        "FINISHED>",
        "WORKED>",
        "WORKED EACH>",
    ]);
    for agent in agents {
        table.add_row([
            agent.agent.clone(),
            agent.site.clone(),
            format_availability(agent.availability(), terminal),
            format_load(agent.load),
            agent.conversations.to_string(),
            agent.waiting.to_string(),
            format_clock(agent.longest_wait_ms),
            format_clock(agent.idle_ms),
            format_number(agent.handled),
            format_clock(agent.worked_ms),
            format_clock(agent.worked_ms.checked_div(agent.handled).unwrap_or(0)),
        ]);
    }
    render_table(&table)
}

/// Formats an agent's availability for new conversations.
fn format_availability(availability: AgentAvailability, terminal: Terminal) -> String {
    match availability {
        AgentAvailability::Ready => terminal.good("o ready"),
        AgentAvailability::NotReady => "- not ready".to_owned(),
        AgentAvailability::NotResponding => terminal.warn("! missed offers"),
        AgentAvailability::Unreachable => terminal.bad("x unreachable"),
        AgentAvailability::OffShift => "- off shift".to_owned(),
        AgentAvailability::Unspecified => "-".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use client::Options;

    use super::*;

    fn agent(name: &str, site: &str) -> api::AgentStats {
        api::AgentStats {
            agent: name.to_owned(),
            site: site.to_owned(),
            availability: AgentAvailability::Ready.into(),
            load: Some(api::Load { used_units: 75, total_units: 100 }),
            conversations: 3,
            waiting: 1,
            longest_wait_ms: 65_000,
            handled: 12,
            worked_ms: 7_511_000,
            ..Default::default()
        }
    }

    #[test]
    fn update_timeout_allows_for_client_failover() {
        let failover_after = MAX_UPDATE_INTERVAL + Options::default().attempt_timeout;
        assert!(UPDATE_TIMEOUT >= failover_after + Duration::from_secs(1));
    }

    #[test]
    fn shows_load_and_handle_time_for_agents_of_site() {
        let view = api::RealtimeStats {
            agents: vec![agent("ana", "fra"), agent("li", "sha")],
            ..Default::default()
        };
        let all = filter_by_site(view.clone(), "");
        assert_eq!(all.agents.len(), 2);
        let text = agent_table(&filter_by_site(view, "fra").agents, Terminal::plain());
        let shown: Vec<&str> = text.lines().skip(1).collect();
        let words: Vec<&str> = shown[0].split_whitespace().collect();
        assert_eq!(words.join(" "), "ana fra o ready 75% 3 1 1:05 - 12 2:05:11 10:25");
        assert_eq!(shown.len(), 1, "{text}");
    }
}
