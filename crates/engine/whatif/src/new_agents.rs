//! Adds agents who exist only in the changed routing configuration.
//!
//! They have no recorded logins, so each is on duty from the start to the end of every configured
//! shift. Recorded agents come from `recording`. `router` and `acd` handle work that is open
//! when a shift ends.

use opening_hours::ShiftStatus as Shift;
use types::ids::{AgentId, SiteId};
use types::routing_config::RoutingConfig;

use crate::recording::Recording;
use crate::workload::{DutyChange, DutyStatus, SimulatedAgent, Workload};

/// Adds the named agents to the recording and schedules their shifts up to the last arrival.
pub(crate) fn add_new_agents(
    recording: &mut Recording,
    config: &RoutingConfig,
    names: &[&AgentId],
) {
    let roster = router::roster(config);
    let start_ms = recording.start_wall_ms;
    let workload = &mut recording.workload;
    let last = workload.customers.last();
    let end_ms = start_ms + last.map_or(0, |last| last.at_ms);
    for name in names.iter().copied() {
        let Some(profile) = config.agents.get(name) else {
            continue;
        };
        let (agent, cell) = (workload.agents.len(), cell_for_site(workload, &profile.site));
        workload.agents.push(SimulatedAgent {
            name: name.clone(),
            cell,
            site: profile.site.clone(),
        });
        let mut next_ms = Some(start_ms);
        while let Some(at_ms) = next_ms.filter(|next_ms| *next_ms < end_ms) {
            let (status, until_ms) = match roster.shift_status(name, at_ms) {
                Shift::On { until_ms } => (DutyStatus::Ready, until_ms),
                Shift::Off { next_ms } => (DutyStatus::LogOut, next_ms),
                Shift::Unscheduled => break,
            };
            workload.duty_changes.push(DutyChange { at_ms: at_ms - start_ms, agent, status });
            next_ms = until_ms.filter(|until_ms| *until_ms > at_ms);
        }
    }
}

/// Returns the cell for a new agent at `site`: the cell of the site's other agents, or else the
/// cell of its customers.
fn cell_for_site(workload: &Workload, site: &SiteId) -> usize {
    let agents = workload.agents.iter().map(|one| (&one.site, one.cell));
    let contacts = workload.contacts.iter().map(|one| (&one.site, one.cell));
    let mut known = agents.chain(contacts);
    known.find(|(of, _)| *of == site).map_or(0, |(_, cell)| cell)
}
