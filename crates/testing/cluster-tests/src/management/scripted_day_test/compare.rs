//! Compares the reports, the wallboard and the scorecards with the script. Each function returns
//! one line for each difference.

use std::collections::HashMap;
use std::ops::Range;

use kit::DAY_MS;
use reports::reporting::v1::{ReportGrouping, ReportQuery, RunReportRequest};
use reports::wallboard::v1::GetWallboardRequest;
use workforce::coaching::v1::{GetScorecardsRequest, ScorecardResult};

use super::center::Center;
use super::expected::{Figures, Group, Time, View};
use super::{MONDAY_MS, THURSDAY_MS, TUESDAY_MS};

/// The keys of a report's rows. What has no queue or no agent has an empty one.
const QUEUES: [&str; 4] = ["", "triage", "billing", "mail"];
const AGENTS: [&str; 4] = ["", "ann", "bob", "cy"];
/// A period that has the whole script, and is not over.
const WHOLE_MS: Range<u64> = THURSDAY_MS..TUESDAY_MS + DAY_MS;

fn expected(center: &Center, period: &Range<u64>, time: Time, group: Group) -> Figures {
    let now_ms = center.now_ms();
    View { log: &center.log, period: period.clone(), now_ms, time, group }.figures()
}

fn differences(label: &str, expected: &Figures, found: &[(&str, Option<f64>)]) -> Vec<String> {
    let mut lines = Vec::new();
    for &(id, value) in found {
        let figure = expected.get(id);
        if !figure.is_some_and(|figure| figure.accepts(value)) {
            lines.push(format!("{label}: {id} is {value:?}, and the script has {figure:?}"));
        }
    }
    lines
}

pub(super) async fn reports(center: &Center) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, period) in [("Monday", MONDAY_MS..TUESDAY_MS), ("all days", WHOLE_MS)] {
        for time in [Time::Business, Time::Calendar] {
            for by in [ReportGrouping::Unspecified, ReportGrouping::Queue, ReportGrouping::Agent] {
                let label = format!("report of {name} in {time:?} time");
                lines.extend(report(center, &label, &period, time, by).await);
            }
        }
    }
    lines
}

async fn report(
    center: &Center,
    label: &str,
    period: &Range<u64>,
    time: Time,
    group_by: ReportGrouping,
) -> Vec<String> {
    let query = Some(ReportQuery {
        from_wall_ms: period.start,
        to_wall_ms: period.end,
        group_by: group_by.into(),
        calendar_time: matches!(time, Time::Calendar),
        ..ReportQuery::default()
    });
    let report = match center.admin.call(RunReportRequest { query, compare: false }).await {
        Ok(report) => report,
        Err(error) => return vec![format!("{label}: {error}")],
    };
    let row = |key: &str| report.rows.iter().find(|row| row.key == key);
    let mut rows = vec![(Group::Total, report.total.as_ref())];
    match group_by {
        ReportGrouping::Queue => rows.extend(QUEUES.map(|key| (Group::Queue(key), row(key)))),
        ReportGrouping::Agent => rows.extend(AGENTS.map(|key| (Group::Agent(key), row(key)))),
        _ => {}
    }
    let mut lines = Vec::new();
    if !report.missing_sites.is_empty() || !report.gaps.is_empty() {
        lines.push(format!("{label}: it lacks {:?} and {:?}", report.missing_sites, report.gaps));
    }
    let nothing = HashMap::new();
    for (group, row) in rows {
        let expected = expected(center, period, time, group);
        let values = row.map_or(&nothing, |row| &row.values);
        // A measure that the script does not compute is a difference too.
        let mut ids = Vec::from_iter(values.keys().map(String::as_str));
        ids.extend(expected.keys().copied());
        ids.sort_unstable();
        ids.dedup();
        let found = Vec::from_iter(ids.into_iter().map(|id| (id, values.get(id).copied())));
        lines.extend(differences(
            &format!("{label} by {group_by:?}, {group:?}"),
            &expected,
            &found,
        ));
    }
    lines
}

pub(super) async fn wallboard(center: &Center) -> Vec<String> {
    let board = match center.admin.call(GetWallboardRequest {}).await {
        Ok(board) => board,
        Err(error) => return vec![format!("wallboard: {error}")],
    };
    let period = board.from_wall_ms..board.to_wall_ms;
    let mut rows = vec![(Group::Total, board.total)];
    for queue in QUEUES.into_iter().filter(|queue| !queue.is_empty()) {
        let row = board.queues.iter().find(|row| row.name == queue);
        rows.push((Group::Queue(queue), row.and_then(|row| row.figures)));
    }
    let share = |points: Option<u32>| points.map(|points| f64::from(points) / 10_000.0);
    let mut lines = Vec::new();
    for (group, shown) in rows {
        let shown = shown.unwrap_or_default();
        let found = [
            ("answered", Some(shown.answered as f64)),
            ("abandoned", Some(shown.abandoned as f64)),
            ("left_messages", Some(shown.left_message as f64)),
            ("overdue", Some(shown.overdue as f64)),
            ("ratings", Some(shown.ratings as f64)),
            ("asa", shown.asa_ms.map(|ms| ms as f64 / 1_000.0)),
            ("service_level", share(shown.service_level_basis_points)),
            ("abandon_rate", share(shown.abandonment_basis_points)),
            ("occupancy", share(shown.occupancy_basis_points)),
            ("csat", share(shown.csat_basis_points)),
        ];
        let expected = expected(center, &period, Time::Business, group);
        lines.extend(differences(
            &format!("wallboard of {period:?}, {group:?}"),
            &expected,
            &found,
        ));
    }
    lines
}

pub(super) async fn scorecards(center: &Center) -> Vec<String> {
    let cards = match center.admin.call(GetScorecardsRequest::default()).await {
        Ok(response) => response.scorecards,
        Err(error) => return vec![format!("scorecards: {error}")],
    };
    let value = |result: Option<ScorecardResult>| result.map(|result| result.value);
    let mut lines = Vec::new();
    for agent in AGENTS.into_iter().filter(|agent| !agent.is_empty()) {
        let card = cards.iter().find(|card| card.agent == agent).cloned().unwrap_or_default();
        let found = [
            ("handled", Some(f64::from(card.handled))),
            ("reply_time", value(card.reply_time)),
            ("aht", value(card.handle_time)),
            ("fcr", value(card.fcr).map(|percent| percent / 100.0)),
            ("csat", value(card.csat).map(|percent| percent / 100.0)),
        ];
        let expected = expected(center, &WHOLE_MS, Time::Business, Group::Agent(agent));
        lines.extend(differences(&format!("scorecard of {agent}"), &expected, &found));
    }
    lines
}
