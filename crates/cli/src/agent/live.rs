//! `antiphon agent watch`: a live view of the agents who are logged in.
//!
//! Each update replaces the previous one on the screen. If updates stop, an error replaces the
//! stale data. `agent list` covers logged-out agents and agent profiles.

use std::time::Duration;

use pb::api::v1::{self as api, AgentAttendance};

use crate::args::Output;
use crate::failure::{self, Exit, Failure};
use crate::json;
use crate::queue::busy;
use crate::reach::Reach;
use crate::status::in_time;
use crate::table::{clock, columns, grouped, indented};
use crate::terminal::Terminal;

/// The longest interval between updates from the server when nothing changes.
const QUIET_MAX: Duration = Duration::from_secs(12);
/// How long to wait for an update before reporting an error.
///
/// The client leaves a stalled stream after `MAX_UPDATE_INTERVAL` plus one attempt timeout (5 s)
/// and then fails over to another node. A shorter timeout here would cancel that failover and wait
/// on the same stalled stream forever.
const SILENCE_MAX: Duration = QUIET_MAX.saturating_add(Duration::from_secs(8));
/// The delay before retrying after a failed update.
const PAUSE: Duration = Duration::from_secs(1);

/// Streams the agents of `site`, or of all sites if `site` is empty, until the user interrupts.
pub async fn run(reach: &Reach, site: &str, terminal: Terminal) -> Result<Exit, Failure> {
    let mut views = reach.client.supervisor().watch(0).with_agents();
    loop {
        let seen = in_time(SILENCE_MAX, views.next()).await;
        terminal.clear();
        match seen {
            Ok(view) => show(&of_site(view, site), reach.output, terminal)?,
            Err(failure) => {
                eprint!("{}", failure.render(terminal.talk()));
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

fn of_site(mut view: api::FloorView, site: &str) -> api::FloorView {
    let is_asked_for = |agent: &api::AgentFloor| site.is_empty() || agent.site == site;
    view.agents.retain(is_asked_for);
    view
}

fn show(view: &api::FloorView, output: Output, terminal: Terminal) -> Result<(), Failure> {
    match output {
        Output::Json => json::print_line("FloorView", view)?,
        Output::Table => out!("{}", rows(&view.agents, terminal)),
    }
    if let Some(line) = failure::silent(&view.missing_cells) {
        eprintln!("{line}");
    }
    Ok(())
}

fn rows(agents: &[api::AgentFloor], terminal: Terminal) -> String {
    if agents.is_empty() {
        return "  no agents are logged in\n".to_owned();
    }
    let mut table = columns(&[
        "AGENT", "SITE", "STATE", "OCCUPANCY>", "ASSIGNED>", "WAITING>", "LONGEST WAIT>", "IDLE>", "HANDLED>",
        "HANDLE TIME>", "AHT>",
    ]);
    for agent in agents {
        table.add_row([
            agent.agent.clone(),
            agent.site.clone(),
            state(agent.attendance(), terminal),
            busy(agent.occupancy),
            agent.conversations.to_string(),
            agent.waiting.to_string(),
            clock(agent.longest_wait_ms),
            clock(agent.idle_ms),
            grouped(agent.handled),
            clock(agent.worked_ms),
            clock(agent.worked_ms.checked_div(agent.handled).unwrap_or(0)),
        ]);
    }
    indented(&table)
}

/// Formats an agent's availability for new conversations.
fn state(attendance: AgentAttendance, terminal: Terminal) -> String {
    match attendance {
        AgentAttendance::Ready => terminal.good("o ready"),
        AgentAttendance::NotReady => "- not ready".to_owned(),
        AgentAttendance::NotResponding => terminal.warn("! missed offers"),
        AgentAttendance::Silent => terminal.bad("x unreachable"),
        AgentAttendance::OffShift => "- off shift".to_owned(),
        AgentAttendance::Unspecified => "-".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use client::Options;

    use super::*;

    fn agent(name: &str, site: &str) -> api::AgentFloor {
        api::AgentFloor {
            agent: name.to_owned(),
            site: site.to_owned(),
            attendance: AgentAttendance::Ready.into(),
            occupancy: Some(api::Occupancy {
                used: 75,
                units: 100,
            }),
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
        let left_after = QUIET_MAX + Options::default().attempt_timeout;
        assert!(SILENCE_MAX >= left_after + Duration::from_secs(1));
    }

    #[test]
    fn shows_load_and_handle_time_for_agents_of_site() {
        let view = api::FloorView {
            agents: vec![agent("ana", "fra"), agent("li", "sha")],
            ..Default::default()
        };
        let all = of_site(view.clone(), "");
        assert_eq!(all.agents.len(), 2);
        let text = rows(&of_site(view, "fra").agents, Terminal::plain());
        let shown: Vec<&str> = text.lines().skip(1).collect();
        let words: Vec<&str> = shown[0].split_whitespace().collect();
        assert_eq!(
            words.join(" "),
            "ana fra o ready 75% 3 1 1:05 - 12 2:05:11 10:25"
        );
        assert_eq!(shown.len(), 1, "{text}");
    }
}
