//! Reads the statistics and tallies of all cells, and computes the figures from them.

use std::collections::BTreeMap;

use futures::future::join;
use proto_api::v1::{
    GetStatusRequest, Kpis, Occupancy, QueueView, RealtimeStats, RecentStats, Refusal, SiteView,
};
use requests::errors::quorum_lost;
use service_kit::ServiceContext;

use crate::model::{SLICE_MS, WINDOW_MS, period_start, scan_since};
use crate::stored::Tally;
use crate::v1::{Figures, GetWallboardResponse, NamedFigures, Overflow};

/// The state of the whole contact center at one time.
pub(crate) struct Reading {
    /// The engine's statistics.
    pub(crate) stats: RealtimeStats,
    /// The figures and the overflow, without alerts and thresholds.
    pub(crate) board: GetWallboardResponse,
}

/// Reads the current state.
///
/// # Errors
/// Returns `QUORUM_LOST` if no cell has statistics.
pub(crate) async fn read(context: &ServiceContext) -> Result<Reading, Refusal> {
    let wall_ms = context.now_ms();
    let since_ms = (period_start(wall_ms, SLICE_MS) + SLICE_MS).saturating_sub(WINDOW_MS);
    let store = &context.store;
    let read =
        store.ask_cells(|cell| store.scan_values::<Tally>(cell, scan_since::<Tally>(since_ms)));
    let (status, tallies) = join(context.api.call_as_system(&GetStatusRequest {}), read).await;
    let stats = status?.stats.ok_or_else(quorum_lost)?;
    let mut missing_cells = tallies.missing_cells;
    missing_cells.retain(|cell| !stats.missing_cells.contains(cell));
    missing_cells.extend_from_slice(&stats.missing_cells);
    let board =
        GetWallboardResponse { wall_ms, missing_cells, ..board(&stats, &tallies.found.concat()) };
    Ok(Reading { stats, board })
}

/// A number of ratings and the sum of their scores.
#[derive(Clone, Copy, Default)]
struct Ratings {
    count: u64,
    score_sum: u64,
}

impl Ratings {
    fn add(&mut self, tally: &Tally) {
        self.count += tally.ratings;
        self.score_sum += tally.score_sum;
    }
}

/// Computes the figures and the overflow.
pub(crate) fn board(stats: &RealtimeStats, tallies: &[Tally]) -> GetWallboardResponse {
    let mut all = Ratings::default();
    let mut by_site = BTreeMap::<&str, Ratings>::new();
    let mut by_queue = BTreeMap::<&str, Ratings>::new();
    let mut flows = BTreeMap::<(&str, &str), u64>::new();
    for tally in tallies {
        all.add(tally);
        by_site.entry(&tally.site).or_default().add(tally);
        by_queue.entry(&tally.queue).or_default().add(tally);
        for flow in &tally.overflow {
            *flows.entry((&flow.from_site, &flow.to_site)).or_default() += flow.conversations;
        }
    }
    let row = |name: &str, figures, ratings: &BTreeMap<&str, Ratings>| NamedFigures {
        name: name.to_owned(),
        figures: Some(rated(figures, ratings.get(name).copied().unwrap_or_default())),
    };
    let site_row = |view: &SiteView| row(&view.site, site(view), &by_site);
    let queue_row = |view: &QueueView| row(&view.queue, queue(view), &by_queue);
    let mut queues: Vec<_> = stats.queues.iter().map(queue_row).collect();
    queues.sort_by(|one, other| one.name.cmp(&other.name));
    let overflow = flows.into_iter().map(|((from, to), conversations)| Overflow {
        from_site: from.to_owned(),
        to_site: to.to_owned(),
        conversations,
    });
    GetWallboardResponse {
        total: Some(rated(total(stats), all)),
        sites: stats.sites.iter().map(site_row).collect(),
        queues,
        overflow: overflow.collect(),
        ..GetWallboardResponse::default()
    }
}

fn site(view: &SiteView) -> Figures {
    let kpis = view.kpis.clone().unwrap_or_default();
    let recent = kpis.recent.unwrap_or_default();
    Figures {
        waiting_asynchronous: view.waiting_asynchronous,
        ..figures(view.waiting, kpis.longest_wait_ms, kpis.occupancy, &recent)
    }
}

fn queue(view: &QueueView) -> Figures {
    let recent = view.recent.clone().unwrap_or_default();
    let occupancy = view.staffing.and_then(|staffing| staffing.occupancy);
    Figures {
        waiting_asynchronous: view.waiting_asynchronous,
        ..figures(view.waiting, view.longest_wait_ms, occupancy, &recent)
    }
}

/// Adds up the cells. Like theirs, the service level uses definition 4.
fn total(stats: &RealtimeStats) -> Figures {
    let mut sum = RecentStats::default();
    let mut occupancy = Occupancy::default();
    let mut waiting = 0;
    let mut longest_wait_ms = 0;
    let mut wait_ms_sum = 0;
    for cell in &stats.cells {
        let kpis: Kpis = cell.kpis.clone().unwrap_or_default();
        let recent = kpis.recent.unwrap_or_default();
        let units = kpis.occupancy.unwrap_or_default();
        waiting += cell.waiting;
        longest_wait_ms = kpis.longest_wait_ms.max(longest_wait_ms);
        occupancy.used_units += units.used_units;
        occupancy.total_units += units.total_units;
        sum.answered += recent.answered;
        sum.answered_in_threshold += recent.answered_in_threshold;
        sum.abandoned += recent.abandoned;
        sum.abandoned_in_threshold += recent.abandoned_in_threshold;
        sum.left_message += recent.left_message;
        wait_ms_sum += recent.wait_ms_mean * recent.answered;
    }
    sum.wait_ms_mean = wait_ms_sum.checked_div(sum.answered).unwrap_or(0);
    let abandoned_late = sum.abandoned.saturating_sub(sum.abandoned_in_threshold);
    let measured = sum.answered + abandoned_late + sum.left_message;
    Figures {
        waiting_asynchronous: stats.queues.iter().map(|view| view.waiting_asynchronous).sum(),
        service_level_basis_points: ratio(sum.answered_in_threshold, measured, 10_000),
        ..figures(waiting, longest_wait_ms, Some(occupancy), &sum)
    }
}

fn figures(
    waiting: u32,
    longest_wait_ms: u64,
    occupancy: Option<Occupancy>,
    recent: &RecentStats,
) -> Figures {
    let units = occupancy.unwrap_or_default();
    let level = recent.service_level.as_ref();
    let answered = recent.answered;
    let abandoned = recent.abandoned;
    let left_message = recent.left_message;
    Figures {
        waiting,
        longest_wait_ms,
        service_level_basis_points: level.and_then(|level| level.basis_points),
        asa_ms: (answered > 0).then_some(recent.wait_ms_mean),
        abandonment_basis_points: ratio(abandoned, answered + abandoned + left_message, 10_000),
        occupancy_basis_points: ratio(units.used_units.into(), units.total_units.into(), 10_000),
        answered,
        abandoned,
        left_message,
        ..Figures::default()
    }
}

fn rated(figures: Figures, ratings: Ratings) -> Figures {
    Figures {
        csat_hundredths: ratio(ratings.score_sum, ratings.count, 100),
        ratings: ratings.count,
        ..figures
    }
}

/// Returns `part / whole` times `scale`, rounded to the nearest, or `None` if `whole` is 0.
fn ratio(part: u64, whole: u64, scale: u64) -> Option<u32> {
    u32::try_from((part * scale + whole / 2).checked_div(whole)?).ok()
}
