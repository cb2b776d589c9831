//! Per-agent rows of the real-time statistics.
//!
//! Each logged-in agent appears once, sorted by name, with counts summed over all cells. The
//! detailed view of a single agent is in `summaries`.

use std::collections::BTreeMap;

use domain::cell::agent::{Agent, Attendance};
use pb::api::v1::{AgentAttendance, AgentFloor};

use super::Moment;
use super::figures::occupancy;

/// Returns a row for every agent that the cell knows. Agents who are logged in to another cell are
/// included because they may have handled this cell's conversations.
pub(crate) fn agent_floors(state: Moment<'_>) -> Vec<AgentFloor> {
    let agents = state.agents();
    agents.map(|agent| agent_floor(state, agent)).collect()
}

fn agent_floor(state: Moment<'_>, agent: &Agent) -> AgentFloor {
    let view = state.agent_view(&agent.name);
    let (own_line, held) = view.map_or_else(Default::default, |view| {
        (view.own_line, view.conversations.len() + view.elsewhere)
    });
    let waiting = own_line.iter().filter_map(|id| state.conversation(*id));
    let longest = waiting.map(|found| state.now().since_ms(found.entered_at));
    AgentFloor {
        agent: agent.name.to_string(),
        site: agent.profile.site.to_string(),
        attendance: attendance(agent.attendance()).into(),
        occupancy: Some(occupancy(state.occupancy(agent))),
        conversations: u32::try_from(held).unwrap_or(u32::MAX),
        waiting: u32::try_from(own_line.len()).unwrap_or(u32::MAX),
        longest_wait_ms: longest.max().unwrap_or(0),
        idle_ms: state.now().since_ms(agent.idle_since),
        handled: agent.handled,
        worked_ms: agent.worked_ms,
    }
}

fn attendance(attendance: Option<Attendance>) -> AgentAttendance {
    match attendance {
        None => AgentAttendance::Unspecified,
        Some(Attendance::Ready) => AgentAttendance::Ready,
        Some(Attendance::NotReady) => AgentAttendance::NotReady,
        Some(Attendance::NotResponding) => AgentAttendance::NotResponding,
        Some(Attendance::Silent) => AgentAttendance::Silent,
        Some(Attendance::OffShift) => AgentAttendance::OffShift,
    }
}

/// Merges rows from several cells into one row per logged-in agent. Availability comes from the
/// cell where the agent is logged in. Waiting customers and work time are summed over all cells.
pub(super) fn merged_agents(rows: impl IntoIterator<Item = AgentFloor>) -> Vec<AgentFloor> {
    let mut agents: BTreeMap<String, AgentFloor> = BTreeMap::new();
    for row in rows {
        let known = agents.entry(row.agent.clone()).or_default();
        let (waiting, longest_wait_ms, worked_ms) = (
            known.waiting.saturating_add(row.waiting),
            known.longest_wait_ms.max(row.longest_wait_ms),
            known.worked_ms.saturating_add(row.worked_ms),
        );
        let stands = if is_there(&row) { row } else { known.clone() };
        *known = AgentFloor {
            waiting,
            longest_wait_ms,
            worked_ms,
            ..stands
        };
    }
    agents.into_values().filter(is_there).collect()
}

fn is_there(row: &AgentFloor) -> bool {
    row.attendance() != AgentAttendance::Unspecified
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merge_sums_work_across_cells_and_omits_logged_out_agents() {
        let row = |agent: &str, attendance: AgentAttendance, worked_ms| AgentFloor {
            agent: agent.to_owned(),
            attendance: attendance.into(),
            conversations: u32::from(attendance == AgentAttendance::Ready),
            waiting: 1,
            longest_wait_ms: worked_ms,
            worked_ms,
            ..AgentFloor::default()
        };
        let (away, ready) = (AgentAttendance::Unspecified, AgentAttendance::Ready);
        let rows = [
            row("ben", away, 5),
            row("ana", away, 300),
            row("ana", ready, 1_000),
            row("ana", away, 20),
            row("ben", away, 5),
        ];
        let ana = AgentFloor {
            waiting: 3,
            worked_ms: 1_320,
            ..row("ana", ready, 1_000)
        };
        assert_eq!(merged_agents(rows), [ana]);
    }
}
