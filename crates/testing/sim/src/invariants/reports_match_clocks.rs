//! Invariant: the reports equal the sum of the tickets' clocks.
//!
//! The check compares each total with the waits behind it, and those with the targets that their
//! tickets show. It leaves out a ticket that a wrong clock has dated outside the report's period.

use std::ops::Range;

use tickets::v1::SlaState;
use types::time_units::DAY_MS;

use super::CheckFailure;
use super::requests_answered::{InboxSnapshot, Timeline};
use crate::world::BEGIN_MS;

/// The name of this invariant in violation reports.
pub const RULE: &str = "the reports equal the sum of the tickets' clocks";
/// The period of the reports, in Unix milliseconds. It covers the longest run.
pub const PERIOD: Range<u64> = BEGIN_MS - DAY_MS..BEGIN_MS + 30 * DAY_MS;
/// How far rounding can move a total.
const TOLERANCE: f64 = 0.001;

/// A wait that a measure counts.
#[derive(Debug, Clone)]
pub struct ReportedWait {
    /// The ID of the ticket, or of a live chat.
    pub id: String,
    /// Its number in the ticket.
    pub number: u32,
    /// For a share, whether it is in the numerator.
    pub is_met: bool,
}

/// One figure of a report, with its drill-down.
#[derive(Debug, Clone, Default)]
pub struct Figure {
    /// The value, or 0 if there is none.
    pub total: f64,
    /// What it counts.
    pub waits: Vec<ReportedWait>,
}

/// What the reports say about the tickets' clocks.
#[derive(Debug, Clone, Default)]
pub struct ClockReport {
    /// The number of waits that are still running, and are late.
    pub overdue: Figure,
    /// The share of first replies that were in time.
    pub first_replies: Figure,
}

fn problem_of(report: &ClockReport, timeline: &Timeline, wall_ms: u64) -> Option<String> {
    let ticket = &timeline.ticket;
    let is_own = |wait: &&ReportedWait| wait.id == ticket.ticket_id;
    let overdue = report.overdue.waits.iter().filter(is_own).count();
    let allowed = match timeline.running_target() {
        Some(target) if target.due_wall_ms < wall_ms => 1..=1,
        // The cluster's time can have stepped back since the breach.
        Some(target) if target.state() == SlaState::Breached => 0..=1,
        _ => 0..=0,
    };
    if !allowed.contains(&overdue) {
        return Some(format!(
            "has {overdue} overdue waits in the report, but shows {:?}",
            ticket.sla
        ));
    }
    let first = ticket.sla.as_ref()?.first_response?;
    let is_met = match first.state() {
        SlaState::Met => true,
        // An unanswered wait continues in the ticket into which it was merged.
        SlaState::Breached if first.due_wall_ms < wall_ms && ticket.merged_into.is_empty() => false,
        _ => return None,
    };
    let latest = report.first_replies.waits.iter().filter(is_own).max_by_key(|wait| wait.number);
    let agrees = latest.is_some_and(|wait| wait.is_met == is_met);
    (!agrees).then(|| format!("has the first reply {latest:?} in the report, but shows {first:?}"))
}

/// Checks the totals and every ticket, and returns the number of reported waits.
///
/// # Errors
/// Fails if a total differs from its waits, or if a wait differs from its ticket.
pub fn check(snapshot: &InboxSnapshot) -> Result<usize, CheckFailure> {
    let ClockReport { overdue, first_replies } = &snapshot.report;
    let met = first_replies.waits.iter().filter(|wait| wait.is_met).count();
    let share = met as f64 / first_replies.waits.len().max(1) as f64;
    for (name, total, sum) in [
        ("overdue waits", overdue.total, overdue.waits.len() as f64),
        ("first replies in time", first_replies.total, share),
    ] {
        if (total - sum).abs() > TOLERANCE {
            return Err((RULE, format!("the total of {name} is {total}, but its rows give {sum}")));
        }
    }
    let covered = PERIOD.start..snapshot.wall_ms;
    for timeline in snapshot.timelines.values() {
        if timeline.entries.iter().all(|entry| covered.contains(&entry.wall_ms))
            && let Some(problem) = problem_of(&snapshot.report, timeline, snapshot.wall_ms)
        {
            return Err(timeline.failure(RULE, &problem));
        }
    }
    Ok(overdue.waits.len() + first_replies.waits.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{DUE_WALL_MS, only_ticket, waiting_inbox};

    /// Returns an inbox with one late ticket, which the report shows.
    fn late() -> InboxSnapshot {
        let mut snapshot = waiting_inbox(SlaState::Breached);
        let id = only_ticket(&mut snapshot).ticket_id.clone();
        let waits = vec![ReportedWait { id, number: 1, is_met: false }];
        snapshot.wall_ms = DUE_WALL_MS + 1;
        snapshot.report.overdue = Figure { total: 1.0, waits: waits.clone() };
        snapshot.report.first_replies = Figure { total: 0.0, waits };
        snapshot
    }

    #[test]
    fn accepts_report_that_agrees() {
        assert_eq!(check(&waiting_inbox(SlaState::Running)), Ok(0));
        assert_eq!(check(&late()), Ok(2));
    }

    #[test]
    fn detects_report_that_differs() {
        let changes: [fn(&mut InboxSnapshot); 5] = [
            |snapshot| snapshot.report.overdue.total = 2.0,
            |snapshot| snapshot.report.first_replies.total = 1.0,
            |snapshot| snapshot.report.overdue = Figure::default(),
            |snapshot| snapshot.report.first_replies = Figure::default(),
            |snapshot| only_ticket(snapshot).sla = None,
        ];
        for change in changes {
            let mut snapshot = late();
            change(&mut snapshot);
            assert!(check(&snapshot).is_err(), "{snapshot:?}");
        }
    }

    #[test]
    fn ticket_from_the_future_is_left_out() {
        let mut snapshot = waiting_inbox(SlaState::Met);
        assert!(check(&snapshot).is_err());
        snapshot.wall_ms = BEGIN_MS - 1;
        assert_eq!(check(&snapshot), Ok(0));
    }
}
