//! The link through which other services read the history.

use std::ops::Range;

use proto_api::v1::Refusal;
use requests::errors::field_invalid;
use service_kit::{
    AgentTotals, DAY_MS, History, HistoryRows, MINUTE_MS, QueueDemand, RegionWaits, StatusPeriod,
};

use crate::cells::Gathered;
use crate::jobs::promptly;
use crate::measures::{Measure, Sum, Sums};
use crate::scan::SEPARATOR;
use crate::stored::{CellScan, NameFilter, Output};
use crate::v1::ReportGapCause;
use crate::v1::ReportGrouping::{self, Agent, Queue, Region};
use crate::{PERIOD_DAYS_MAX, Reporting};

const HALF_HOUR_MS: u64 = 30 * MINUTE_MS;

/// Returns a scan with one interval.
fn scan(wall_ms: &Range<u64>, group_by: &[ReportGrouping]) -> CellScan {
    CellScan {
        edges: vec![wall_ms.start, wall_ms.end.max(wall_ms.start)],
        slots: vec![0],
        group_by: group_by.iter().copied().map(i32::from).collect(),
        ..CellScan::default()
    }
}

fn only(property: ReportGrouping, name: &str) -> NameFilter {
    NameFilter { property: property.into(), names: vec![name.to_owned()] }
}

impl Gathered {
    /// Counts a site as missing if a gap is in the period. This is for figures about individual
    /// agents. Estimates for whole queues tolerate a gap in the past.
    fn require_complete(&mut self, wall_ms: &Range<u64>) {
        let gaps = self.gaps.iter().filter(|gap| gap.overlaps(wall_ms));
        self.missing_sites.extend(gaps.map(|gap| gap.site.clone()));
    }

    fn with<T>(&self, rows: impl IntoIterator<Item = T>) -> HistoryRows<T> {
        let delayed = (self.gaps.iter()).filter(|gap| gap.cause() == ReportGapCause::Delayed);
        let mut missing_sites = self.missing_sites.clone();
        missing_sites.extend(delayed.map(|gap| gap.site.clone()));
        HistoryRows {
            rows: rows.into_iter().collect(),
            missing_sites: Vec::from_iter(missing_sites),
            has_sample: self.has_sample,
        }
    }

    /// Converts the rows of sums in which one of `counted` is not 0.
    fn convert<T>(&self, counted: &[Sum], row: impl Fn(u64, &str, &Sums) -> T) -> HistoryRows<T> {
        let is_counted = |sums: &Sums| counted.iter().any(|sum| sums[*sum] != 0);
        let rows = self.sums().into_iter().filter(|summed| is_counted(&summed.1));
        self.with(rows.map(|((slot, key), sums)| row(slot, key, &sums)))
    }
}

#[async_trait::async_trait]
impl History for Reporting {
    async fn demand(
        &self,
        queue: &str,
        wall_ms: Range<u64>,
    ) -> Result<HistoryRows<QueueDemand>, Refusal> {
        if wall_ms.end.saturating_sub(wall_ms.start) > (PERIOD_DAYS_MAX + 1) * DAY_MS {
            let problem = format!("must span at most {PERIOD_DAYS_MAX} days");
            return Err(field_invalid("period", problem));
        }
        let first = wall_ms.start / HALF_HOUR_MS;
        let starts =
            (first..wall_ms.end.div_ceil(HALF_HOUR_MS)).map(|half_hour| half_hour * HALF_HOUR_MS);
        let mut edges = Vec::from_iter(starts.map(|start| start.max(wall_ms.start)));
        let slots = (0..edges.len() as u32).collect();
        edges.push(wall_ms.end.max(wall_ms.start));
        let scan =
            CellScan { edges, slots, filters: vec![only(Queue, queue)], ..CellScan::default() };
        let found = promptly(self.gather(&scan)).await?;
        Ok(found.convert(&[Sum::Offered, Sum::Messaging], |slot, _, sums| QueueDemand {
            queue: queue.to_owned(),
            start_wall_ms: (first + slot) * HALF_HOUR_MS,
            offered: (sums[Sum::Offered] + sums[Sum::Messaging]) as u32,
            answered: sums[Sum::Timed] as u32,
            handle_ms: sums[Sum::HandleMs],
        }))
    }

    async fn waits(&self, wall_ms: Range<u64>) -> Result<HistoryRows<RegionWaits>, Refusal> {
        let found = self.gather(&scan(&wall_ms, &[Region, Queue])).await?;
        Ok(found.convert(&[Sum::Offered], |_, key, sums| {
            let (region, queue) = key.split_once(SEPARATOR).unwrap_or_default();
            RegionWaits {
                region: region.to_owned(),
                queue: queue.to_owned(),
                offered: sums[Sum::Offered],
                abandoned: sums[Sum::Abandoned] + sums[Sum::LeftMessages],
                wait_ms: sums[Sum::WaitMs],
            }
        }))
    }

    async fn agent_totals(&self, wall_ms: Range<u64>) -> Result<HistoryRows<AgentTotals>, Refusal> {
        let mut found = self.gather(&scan(&wall_ms, &[Agent])).await?;
        found.require_complete(&wall_ms);
        let mut totals = found.convert(&[Sum::Handled], |_, agent, sums| {
            let value = |id: &str| Measure::find(id)?.value(sums);
            AgentTotals {
                agent: agent.to_owned(),
                handled: sums[Sum::Handled],
                handle_s: value("aht"),
                first_reply_s: (sums.quotient(Sum::ReplyMs, Sum::Replied)).map(|ms| ms / 1_000.0),
                resolution: value("fcr"),
                csat: value("csat"),
            }
        });
        totals.rows.retain(|row| !row.agent.is_empty());
        Ok(totals)
    }

    async fn statuses(
        &self,
        agent: Option<&str>,
        wall_ms: Range<u64>,
    ) -> Result<HistoryRows<StatusPeriod>, Refusal> {
        let scan = CellScan {
            output: Output::Statuses.into(),
            filters: Vec::from_iter(agent.map(|agent| only(Agent, agent))),
            ..scan(&wall_ms, &[])
        };
        let mut found = self.gather(&scan).await?;
        found.require_complete(&wall_ms);
        found.rows.sort_by(|a, b| a.key.cmp(&b.key));
        let mut periods = Vec::<StatusPeriod>::new();
        for row in &found.rows {
            let [end_ms, is_ready, ..] = row.numbers[..] else {
                continue;
            };
            // Periods overlap if an agent has signed in at another cell before the first noticed.
            let last = periods.last().filter(|period| period.agent == row.key);
            let start_ms = row.position.max(last.map_or(0, |period| period.wall_ms.end));
            periods.extend((start_ms < end_ms).then(|| StatusPeriod {
                agent: row.key.clone(),
                wall_ms: start_ms..end_ms,
                is_ready: is_ready != 0,
            }));
        }
        Ok(found.with(periods))
    }
}
