//! Historical agent occupancy for reports.
//!
//! Occupancy is reported by agent, by site, or by queue (for the agents eligible under the active
//! routing configuration). Each minute is counted once, by the cell where the agent was logged in.
//! Conversation totals come from `ports::Archive`, and current occupancy from `kpis`.

use std::collections::BTreeMap;

use acd::State;
use acd::agent::Agent;
use ports::ReportQuery;
use proto_api::v1::{HistoricalOccupancy, ReportDimension, ReportRow};

const DAY_MS: u64 = 86_400_000;

/// Returns report rows that contain only agent occupancy. If the query names one agent, site or
/// queue, there is one row per day. Otherwise there is one row for each agent, site or queue,
/// summed over all days.
pub(crate) fn occupancy_rows(state: &State, query: &ReportQuery) -> Vec<ReportRow> {
    let mut sums: BTreeMap<(u64, String), HistoricalOccupancy> = BTreeMap::new();
    for agent in state.agents().filter(|agent| !agent.occupancy_days.is_empty()) {
        let mut names = names(state, agent, query.by);
        names.retain(|name| query.name.as_ref().is_none_or(|requested| requested == name));
        let days = agent.occupancy_days.iter();
        for busy in days.filter(|busy| query.days.contains(&busy.day)) {
            let day_wall_ms = match query.name {
                Some(_) => u64::from(busy.day) * DAY_MS,
                None => 0,
            };
            for name in &names {
                let sum = sums.entry((day_wall_ms, name.clone())).or_default();
                sum.used_units += busy.used;
                sum.total_units += busy.units;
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

/// Returns the report rows that an agent's time counts toward. Depending on `by`, these are named
/// after the agent, their site or the queues that they can serve.
fn names(state: &State, agent: &Agent, by: ReportDimension) -> Vec<String> {
    match by {
        ReportDimension::Agent => vec![agent.name.to_string()],
        ReportDimension::Site => vec![agent.profile.site.to_string()],
        ReportDimension::Unspecified | ReportDimension::Queue => {
            let queues = state.routing_config().into_iter().flat_map(|config| &config.queues);
            let served = queues.filter(|(_, rules)| rules.is_eligible(&agent.profile));
            served.map(|(queue, _)| queue.to_string()).collect()
        }
        ReportDimension::Channel | ReportDimension::Topic | ReportDimension::Attribute => {
            Vec::new()
        }
    }
}

/// Adds two optional occupancy totals.
pub(super) fn sum_past_occupancy(
    ours: Option<HistoricalOccupancy>,
    theirs: Option<HistoricalOccupancy>,
) -> Option<HistoricalOccupancy> {
    match (ours, theirs) {
        (Some(ours), Some(theirs)) => Some(HistoricalOccupancy {
            used_units: ours.used_units + theirs.used_units,
            total_units: ours.total_units + theirs.total_units,
        }),
        (ours, theirs) => ours.or(theirs),
    }
}
