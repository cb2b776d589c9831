//! Historical reports: a cell's ended conversations aggregated by queue, site, agent, channel,
//! topic or attribute.
//!
//! Only an archive that has verified all evicted ranges can serve a report. The `storage` crate
//! stores the daily aggregates, and the `api` crate serves real-time statistics.

use std::collections::BTreeMap;

use futures::StreamExt as _;
use pb::api::v1::{GetReportResponse, ReportBy, ReportWithin};
use pb::raft::v1::{ArchiveReport, ArchiveReportRequest, forward_answer, forward_call};
use ports::{ArchiveError, ReportQuery, ReportRow};
use store::archive::{Dimension, Figures, WITHIN_S};

use super::{CellArchive, DAY_MS};

impl CellArchive {
    /// Builds a report from the local archive if it is complete, or else from a peer with a
    /// complete archive.
    pub(super) async fn sum_up(
        &self,
        query: ReportQuery,
    ) -> Result<GetReportResponse, ArchiveError> {
        let upto = self.left_upto().0;
        let reason = match self.sum_up_here(&query, upto).await {
            Ok(sums) if sums.complete => return Ok(told(sums)),
            Ok(_) => "this node's archive is incomplete".to_owned(),
            Err(error) => error.to_string(),
        };
        let request = forward_call::Request::ArchiveReport(ArchiveReportRequest {
            name: query.name.unwrap_or_default(),
            from_day: *query.days.start(),
            to_day: *query.days.end(),
            upto,
            by: query.by.into(),
        });
        let mut asked = self.ask_peers(&request);
        while let Some(answer) = asked.next().await {
            if let Some(forward_answer::Response::ArchiveReport(sums)) = answer
                && sums.complete
            {
                return Ok(told(sums));
            }
        }
        Err(ArchiveError::Unreachable { reason })
    }

    /// Builds a report from the local archive.
    pub(super) async fn sum_up_here(
        &self,
        query: &ReportQuery,
        upto: u64,
    ) -> Result<ArchiveReport, store::archive::ArchiveError> {
        let before = self.standing(upto);
        let (store, cell) = (&self.shared.of.store, self.shared.cell.0);
        let by = match query.by {
            ReportBy::Unspecified | ReportBy::Queue => Dimension::Queue,
            ReportBy::Site => Dimension::Site,
            ReportBy::Agent => Dimension::Agent,
            ReportBy::Channel => Dimension::Channel,
            ReportBy::Topic => Dimension::Topic,
            ReportBy::Attribute => Dimension::Attribute,
        };
        let figures = store.figures(cell, by, query.days.clone()).await?;
        Ok(ArchiveReport {
            rows: rows(figures, query.name.as_deref()),
            complete: self.standing(upto).if_before(before).complete,
            begins_ms: u64::from(store.first_day(cell).unwrap_or(0)) * DAY_MS,
        })
    }
}

fn told(sums: ArchiveReport) -> GetReportResponse {
    GetReportResponse {
        rows: sums.rows,
        missing_cells: Vec::new(),
        begins_ms: sums.begins_ms,
    }
}

/// Converts a peer's request into a report query.
pub(super) fn query(asked: &ArchiveReportRequest) -> ReportQuery {
    ReportQuery {
        by: asked.by(),
        name: Some(asked.name.clone()).filter(|name| !name.is_empty()),
        days: asked.from_day..=asked.to_day,
    }
}

/// Builds the report rows. With a `name`, returns one row per day for that name, newest first.
/// Otherwise, returns one row per name, summed over all days.
fn rows(figures: BTreeMap<(u32, String), Figures>, name: Option<&str>) -> Vec<ReportRow> {
    if let Some(name) = name {
        let of_name = figures.into_iter().rev().filter(|((_, of), _)| of == name);
        return of_name
            .map(|((day, name), figures)| row(name, u64::from(day) * DAY_MS, &figures))
            .collect();
    }
    let mut names: BTreeMap<String, Figures> = BTreeMap::new();
    for ((_, name), figures) in figures {
        names.entry(name).or_default().merge(&figures);
    }
    let names = names.into_iter();
    names
        .map(|(name, figures)| row(name, 0, &figures))
        .collect()
}

fn row(name: String, day_wall_ms: u64, figures: &Figures) -> ReportRow {
    let waits = figures
        .answered_within
        .into_iter()
        .zip(figures.abandoned_within);
    let within = WITHIN_S.into_iter().zip(waits);
    let within = within.map(|(seconds, (answered, abandoned))| ReportWithin {
        seconds,
        answered,
        abandoned,
    });
    ReportRow {
        name,
        day_wall_ms,
        ended: figures.closed,
        answered: figures.answered,
        abandoned: figures.abandoned,
        abandoned_short: figures.abandoned_short,
        answered_wait_ms: figures.answered_wait_ms,
        abandoned_wait_ms: figures.abandoned_wait_ms,
        handle_ms: figures.handle_ms,
        ratings: figures.ratings,
        rating_sum: figures.rating_sum,
        within: within.collect(),
        service_level: None,
        occupancy: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_per_day_for_one_name_and_per_name_otherwise() {
        let of = |closed| Figures {
            closed,
            ..Figures::default()
        };
        let figures = || {
            BTreeMap::from([
                ((7, "help".to_owned()), of(1)),
                ((7, "sales".to_owned()), of(2)),
                ((9, "help".to_owned()), of(4)),
            ])
        };
        let told = |name| {
            let rows = rows(figures(), name).into_iter();
            let told = rows.map(|row| (row.name, row.day_wall_ms / DAY_MS, row.ended));
            told.collect::<Vec<_>>()
        };
        let of_help = [("help".to_owned(), 9, 4), ("help".to_owned(), 7, 1)];
        assert_eq!(told(Some("help")), of_help);
        let of_all = [("help".to_owned(), 0, 5), ("sales".to_owned(), 0, 2)];
        assert_eq!(told(None), of_all);
    }
}
