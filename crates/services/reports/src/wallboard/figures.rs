//! Combines the engine's current state with the measures of the reports.
//!
//! Invariant: no measure is defined here. Every figure about a period is a measure from
//! [`Reporting`], and only what is waiting now comes from the engine.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kit::{CELL_WAIT_MS, ClusterNode, ServiceContext};
use ports::requests::errors::quorum_lost;
use proto_api::v1::{RealtimeStats, Refusal, SiteState};
use tokio::time::timeout;

use crate::wallboard::LiveStats;
use crate::wallboard::model::window;
use crate::wallboard::v1::{Figures, GetWallboardResponse, NamedFigures, Overflow, RegionWait};
use crate::{Dimension, MeasureQuery, MeasureRow, Reporting};

/// How long the history may take. It outlasts the wait for a silent cell, and a client allows 5 s.
const HISTORY_WAIT: Duration = Duration::from_millis(CELL_WAIT_MS + 1_000);

/// Reads the engine's statistics.
///
/// # Errors
/// Returns `QUORUM_LOST` if no cell has any.
pub(crate) async fn read_stats(
    context: &ServiceContext,
    live: &dyn LiveStats,
) -> Result<Arc<RealtimeStats>, Refusal> {
    let stats = live.totals().await.ok_or_else(quorum_lost)?;
    Ok(Arc::new(current_stats(stats, &context.cluster.nodes())))
}

/// Returns the statistics with each recovering site as degraded. A site stays recorded as down until
/// it has been stable for a while, although its nodes answer.
pub(crate) fn current_stats(mut stats: RealtimeStats, nodes: &[ClusterNode]) -> RealtimeStats {
    for view in &mut stats.sites {
        let answers = nodes.iter().any(|node| node.site == view.site && node.is_reachable);
        if view.state() == SiteState::Down && answers {
            view.set_state(SiteState::Degraded);
        }
    }
    stats
}

/// The measures of the reports for the current window.
#[derive(Default)]
pub(crate) struct Measured {
    pub(crate) wall_ms: Range<u64>,
    pub(crate) total: MeasureRow,
    pub(crate) sites: Vec<MeasureRow>,
    pub(crate) queues: Vec<MeasureRow>,
    pub(crate) regions: Vec<MeasureRow>,
    /// The rows by customer region and site.
    pub(crate) flows: Vec<MeasureRow>,
    /// What is waiting or overdue now, of any age, by queue and site.
    pub(crate) overdue: Vec<MeasureRow>,
    pub(crate) missing_sites: BTreeSet<String>,
    pub(crate) has_sample: bool,
}

impl Measured {
    /// Reads the history.
    pub(crate) async fn read(context: &ServiceContext, history: &Reporting) -> Arc<Self> {
        let wall_ms = window(context.now_ms());
        Self::in_time(context, wall_ms.clone(), Box::pin(Self::query(history, &wall_ms))).await
    }

    /// Waits for a query. If it fails or takes too long, every site counts as missing, so that the
    /// wallboard still shows who is waiting.
    pub(crate) async fn in_time(
        context: &ServiceContext,
        wall_ms: Range<u64>,
        query: impl Future<Output = Result<Self, Refusal>>,
    ) -> Arc<Self> {
        if let Ok(Ok(measured)) = timeout(HISTORY_WAIT, query).await {
            return Arc::new(measured);
        }
        let sites = context.cluster.nodes().into_iter().map(|node| node.site);
        let missing_sites = sites.chain([context.site.clone()]).collect();
        Arc::new(Self { wall_ms, missing_sites, ..Self::default() })
    }

    async fn query(history: &Reporting, wall_ms: &Range<u64>) -> Result<Self, Refusal> {
        let query = |group_by: &[Dimension]| MeasureQuery {
            wall_ms: wall_ms.clone(),
            group_by: group_by.to_vec(),
            ..MeasureQuery::default()
        };
        let ungrouped = query(&[]);
        let by_site = query(&[Dimension::Site]);
        let by_queue = query(&[Dimension::Queue]);
        let by_flow = query(&[Dimension::Region, Dimension::Site]);
        let by_region = query(&[Dimension::Region]);
        let (mut total, sites, queues, regions, flows, overdue) = futures::try_join!(
            history.measures(&ungrouped),
            history.measures(&by_site),
            history.measures(&by_queue),
            history.measures(&by_region),
            history.measures(&by_flow),
            history.overdue(&[Dimension::Queue, Dimension::Site]),
        )?;
        let results = [&total, &sites, &queues, &regions, &flows, &overdue];
        let missing = results.into_iter().flat_map(|result| &result.missing_sites);
        let missing_sites = missing.cloned().collect();
        Ok(Self {
            wall_ms: wall_ms.clone(),
            total: total.rows.pop().unwrap_or_default(),
            sites: sites.rows,
            queues: queues.rows,
            regions: regions.rows,
            flows: flows.rows,
            overdue: overdue.rows,
            missing_sites,
            has_sample: total.has_sample,
        })
    }
}

/// Returns the figures and the overflow at `wall_ms`, without alerts and thresholds.
pub(crate) fn board(
    stats: &RealtimeStats,
    measured: &Measured,
    wall_ms: u64,
) -> GetWallboardResponse {
    let mut total = figures(&measured.total);
    for cell in &stats.cells {
        total.waiting += cell.waiting + cell.ringing;
        let longest_wait_ms = cell.kpis.as_ref().map_or(0, |kpis| kpis.longest_wait_ms);
        total.longest_wait_ms = total.longest_wait_ms.max(longest_wait_ms);
    }
    let mut sites = by_name(&measured.sites);
    for view in &stats.sites {
        let site = sites.entry(view.site.as_str()).or_default();
        site.waiting = view.waiting + view.ringing;
        // A chat that outlasts its agent's session would show the empty site as fully occupied.
        if view.agents == 0 {
            site.occupancy_basis_points = None;
        }
        site.longest_wait_ms = view.kpis.as_ref().map_or(0, |kpis| kpis.longest_wait_ms);
    }
    if stats.sites.iter().all(|view| view.agents == 0) {
        total.occupancy_basis_points = None;
    }
    let mut queues = by_name(&measured.queues);
    for view in &stats.queues {
        let queue = queues.entry(view.queue.as_str()).or_default();
        queue.waiting = view.waiting + view.ringing;
        queue.longest_wait_ms = view.longest_wait_ms;
    }
    for row in &measured.overdue {
        let overdue = figures(row).overdue;
        let messages = row.value("waiting_messages").unwrap_or_default() as u32;
        let add_to = |sum: &mut Figures| {
            sum.overdue_now += overdue;
            sum.waiting_asynchronous += messages;
        };
        add_to(&mut total);
        for (groups, name) in [&mut queues, &mut sites].into_iter().zip(&row.names) {
            if (overdue > 0 || messages > 0) && !name.is_empty() {
                add_to(groups.entry(name.as_str()).or_default());
            }
        }
    }
    GetWallboardResponse {
        wall_ms,
        from_wall_ms: measured.wall_ms.start,
        to_wall_ms: measured.wall_ms.end,
        total: Some(total),
        sites: named(sites),
        queues: named(queues),
        overflow: measured.flows.iter().filter_map(overflow).collect(),
        region_waits: region_waits(&measured.regions),
        missing_cells: stats.missing_cells.clone(),
        missing_sites: measured.missing_sites.iter().cloned().collect(),
        has_sample: measured.has_sample,
        ..GetWallboardResponse::default()
    }
}

/// Returns the figures of each group. What has no name, such as a bot's part, is only in the total.
fn by_name(rows: &[MeasureRow]) -> BTreeMap<&str, Figures> {
    let named_rows =
        rows.iter().filter_map(|row| Some((row.names.first()?.as_str(), figures(row))));
    named_rows.filter(|(name, _)| !name.is_empty()).collect()
}

fn named(rows: BTreeMap<&str, Figures>) -> Vec<NamedFigures> {
    let mut list = Vec::new();
    for (name, figures) in rows {
        list.push(NamedFigures { name: name.to_owned(), figures: Some(figures) });
    }
    list
}

fn region_waits(rows: &[MeasureRow]) -> Vec<RegionWait> {
    let waits = by_name(rows).into_iter().filter_map(|(region, figures)| {
        Some(RegionWait { region: region.to_owned(), asa_ms: figures.asa_ms? })
    });
    waits.collect()
}

fn overflow(row: &MeasureRow) -> Option<Overflow> {
    let [region, site] = row.names.as_slice() else {
        return None;
    };
    let conversations = row.value("answered")? as u64;
    let is_overflow = region != site && !region.is_empty() && !site.is_empty() && conversations > 0;
    is_overflow.then(|| Overflow {
        from_site: region.clone(),
        to_site: site.clone(),
        conversations,
    })
}

/// Converts measures to the wallboard's units.
fn figures(row: &MeasureRow) -> Figures {
    let count = |measure: &str| row.value(measure).unwrap_or_default() as u64;
    let share = |measure: &str| row.value(measure).map(|share| scaled(share, 10_000.0) as u32);
    Figures {
        service_level_basis_points: share("service_level"),
        asa_ms: row.value("asa").map(|seconds| scaled(seconds, 1_000.0)),
        abandonment_basis_points: share("abandon_rate"),
        occupancy_basis_points: share("occupancy"),
        csat_basis_points: share("csat"),
        answered: count("answered"),
        abandoned: count("abandoned"),
        left_message: count("left_messages"),
        overdue: count("overdue"),
        ratings: count("ratings"),
        ..Figures::default()
    }
}

/// Multiplies and rounds down, so that a screen that rounds the result shows the report's digits.
fn scaled(value: f64, factor: f64) -> u64 {
    // Without the margin, the error of floating point would make 0.57 into 5,699 basis points.
    (value * factor + 1e-6) as u64
}
