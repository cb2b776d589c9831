//! Historical reports: a cell's ended conversations aggregated by queue, site, agent, channel,
//! topic or attribute.
//!
//! Only an archive that has verified all evicted ranges can serve a report. The `storage` crate
//! stores the daily aggregates, and the `api` crate serves real-time statistics.

use std::collections::BTreeMap;

use futures::StreamExt as _;
use ports::{ArchiveError, ReportQuery, ReportRow};
use proto_api::v1::{GetReportResponse, ReportDimension, WaitBucket};
use proto_internal::raft::v1::{ArchiveReportRequest, ArchiveReportResponse};
use storage::archive::{Dimension, ReportTotals, WAIT_THRESHOLDS_S};

use super::{CellArchive, DAY_MS};

impl CellArchive {
    /// Builds a historical report from the local archive if that is verified to be complete, or
    /// else from a peer with a complete archive.
    pub(super) async fn aggregate(
        &self,
        query: ReportQuery,
    ) -> Result<GetReportResponse, ArchiveError> {
        let upto = self.evicted_upto().0;
        let reason = match self.aggregate_local(&query, upto).await {
            Ok(sums) if sums.complete => return Ok(to_response(sums)),
            Ok(_) => "this node's archive is incomplete".to_owned(),
            Err(error) => error.to_string(),
        };
        let request = ArchiveReportRequest {
            name: query.name.unwrap_or_default(),
            from_day: *query.days.start(),
            to_day: *query.days.end(),
            upto,
            group_by: query.by.into(),
            include_synthetic: query.include_synthetic,
        };
        let mut peer_query = self.call_peers(&request);
        while let Some(answer) = peer_query.next().await {
            if let Some(sums) = answer
                && sums.complete
            {
                return Ok(to_response(sums));
            }
        }
        Err(ArchiveError::Unreachable { reason })
    }

    /// Builds a report from the local archive.
    pub(super) async fn aggregate_local(
        &self,
        query: &ReportQuery,
        upto: u64,
    ) -> Result<ArchiveReportResponse, storage::archive::ArchiveError> {
        let before = self.coverage(upto);
        let (store, cell) = (&self.shared.node_archive.store, self.shared.cell.0);
        let by = match query.by {
            ReportDimension::Unspecified | ReportDimension::Queue => Dimension::Queue,
            ReportDimension::Site => Dimension::Site,
            ReportDimension::Agent => Dimension::Agent,
            ReportDimension::Channel => Dimension::Channel,
            ReportDimension::Topic => Dimension::Topic,
            ReportDimension::Attribute => Dimension::Attribute,
        };
        let figures =
            store.report_totals_with(cell, by, query.days.clone(), query.include_synthetic).await?;
        Ok(ArchiveReportResponse {
            rows: rows(figures, query.name.as_deref()),
            complete: self.coverage(upto).and_earlier(before).complete,
            oldest_day_ms: u64::from(store.first_day(cell).unwrap_or(0)) * DAY_MS,
        })
    }
}

fn to_response(sums: ArchiveReportResponse) -> GetReportResponse {
    GetReportResponse {
        rows: sums.rows,
        missing_cells: Vec::new(),
        oldest_day_ms: sums.oldest_day_ms,
    }
}

/// Converts a peer's request into a report query.
pub(super) fn query(peer_query: &ArchiveReportRequest) -> ReportQuery {
    ReportQuery {
        by: peer_query.group_by(),
        name: Some(peer_query.name.clone()).filter(|name| !name.is_empty()),
        days: peer_query.from_day..=peer_query.to_day,
        include_synthetic: peer_query.include_synthetic,
    }
}

/// Builds the report rows. With a `name`, returns one row per day for that name, newest first.
/// Otherwise, returns one row per name, summed over all days.
fn rows(figures: BTreeMap<(u32, String), ReportTotals>, name: Option<&str>) -> Vec<ReportRow> {
    if let Some(name) = name {
        let matching = figures.into_iter().rev().filter(|((_, of), _)| of == name);
        return matching
            .map(|((day, name), figures)| row(name, u64::from(day) * DAY_MS, &figures))
            .collect();
    }
    let mut names: BTreeMap<String, ReportTotals> = BTreeMap::new();
    for ((_, name), figures) in figures {
        names.entry(name).or_default().merge(&figures);
    }
    let names = names.into_iter();
    names.map(|(name, figures)| row(name, 0, &figures)).collect()
}

fn row(name: String, day_wall_ms: u64, figures: &ReportTotals) -> ReportRow {
    let waits = figures.answered_within.into_iter().zip(figures.abandoned_within);
    let within = WAIT_THRESHOLDS_S.into_iter().zip(waits);
    let within =
        within.map(|(seconds, (answered, abandoned))| WaitBucket { seconds, answered, abandoned });
    ReportRow {
        name,
        day_wall_ms,
        ended: figures.closed,
        answered: figures.answered,
        abandoned: figures.abandoned,
        abandoned_short: figures.abandoned_short,
        left_message: figures.left_message,
        answered_wait_ms: figures.answered_wait_ms,
        abandoned_wait_ms: figures.abandoned_wait_ms,
        handle_ms: figures.handle_ms,
        ratings: figures.ratings,
        rating_sum: figures.rating_sum,
        wait_buckets: within.collect(),
        service_level: None,
        occupancy: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_per_day_for_one_name_and_per_name_otherwise() {
        let of = |closed| ReportTotals { closed, ..ReportTotals::default() };
        let figures = || {
            BTreeMap::from([
                ((7, "help".to_owned()), of(1)),
                ((7, "sales".to_owned()), of(2)),
                ((9, "help".to_owned()), of(4)),
            ])
        };
        let totals_of = |name| {
            let rows = rows(figures(), name).into_iter();
            let totals = rows.map(|row| (row.name, row.day_wall_ms / DAY_MS, row.ended));
            totals.collect::<Vec<_>>()
        };
        let of_help = [("help".to_owned(), 9, 4), ("help".to_owned(), 7, 1)];
        assert_eq!(totals_of(Some("help")), of_help);
        let of_all = [("help".to_owned(), 0, 5), ("sales".to_owned(), 0, 2)];
        assert_eq!(totals_of(None), of_all);
    }
}
