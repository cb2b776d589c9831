//! Historical agent occupancy for reports.
//!
//! Occupancy is reported by agent, by site, or by queue (for the agents eligible under the active
//! routing configuration). Each minute is counted once, by the cell where the agent was logged in.
//! Conversation totals come from `ports::Archive`, and current occupancy from `kpis`.

use std::collections::BTreeMap;

use domain::cell::State;
use domain::cell::agent::Agent;
use pb::api::v1::{PastOccupancy, ReportBy, ReportRow};
use ports::ReportQuery;

const DAY_MS: u64 = 86_400_000;

/// Returns report rows that contain only occupancy: one row per day if the query names a single
/// subject, otherwise one row per name, summed over all days.
pub(crate) fn busy_rows(state: &State, query: &ReportQuery) -> Vec<ReportRow> {
    let mut sums: BTreeMap<(u64, String), PastOccupancy> = BTreeMap::new();
    for agent in state.agents().filter(|agent| !agent.busy.is_empty()) {
        let mut names = names(state, agent, query.by);
        names.retain(|name| query.name.as_ref().is_none_or(|asked| asked == name));
        let days = agent.busy.iter();
        for busy in days.filter(|busy| query.days.contains(&busy.day)) {
            let day_wall_ms = match query.name {
                Some(_) => u64::from(busy.day) * DAY_MS,
                None => 0,
            };
            for name in &names {
                let sum = sums.entry((day_wall_ms, name.clone())).or_default();
                sum.used += busy.used;
                sum.units += busy.units;
            }
        }
    }
    let rows = sums.into_iter();
    let rows = rows.map(|((day_wall_ms, name), sum)| ReportRow {
        name,
        day_wall_ms,
        occupancy: Some(sum),
        ..ReportRow::default()
    });
    rows.collect()
}

/// Returns the names of the report rows that an agent's time counts toward.
fn names(state: &State, agent: &Agent, by: ReportBy) -> Vec<String> {
    match by {
        ReportBy::Agent => vec![agent.name.to_string()],
        ReportBy::Site => vec![agent.profile.site.to_string()],
        ReportBy::Unspecified | ReportBy::Queue => {
            let queues = state.plan().into_iter().flat_map(|plan| &plan.queues);
            let served = queues.filter(|(_, rules)| rules.is_served_by(&agent.profile));
            served.map(|(queue, _)| queue.to_string()).collect()
        }
        ReportBy::Channel | ReportBy::Topic | ReportBy::Attribute => Vec::new(),
    }
}

/// Adds two optional occupancy totals.
pub(super) fn joint(
    ours: Option<PastOccupancy>,
    theirs: Option<PastOccupancy>,
) -> Option<PastOccupancy> {
    match (ours, theirs) {
        (Some(ours), Some(theirs)) => Some(PastOccupancy {
            used: ours.used + theirs.used,
            units: ours.units + theirs.units,
        }),
        (ours, theirs) => ours.or(theirs),
    }
}
