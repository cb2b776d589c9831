//! Real-time statistics for queues, sites and cells, and the merging of results from several cells.
//!
//! All values are integers. The service level is reported under the queue's configured formula and
//! under each of the six supported formulas. The underlying counters are maintained by the ACD.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use acd::command::{AgentStatus, LeaseState};
use acd::indexes::Gauges;
use acd::queue_stats::Totals;
use acd::service_level::service_level_bp;
use proto_api::v1::{
    CellStats, QueueOverride, QueueStaffing, QueueView, RealtimeStats, ReportRow, ServiceLevel,
    SiteView, WaitEstimate,
};
use router::EwtSource;
use types::ids::{LogIndex, QueueId, SiteId};
use types::routing_config::{
    Priority, ServiceLevelDefinition as Definition, VersionedRoutingConfig,
};

use super::StateAt;
use super::agents::merge_agents;
use super::kpis::{KpiTotals, longer_wait, merge_kpis, occupancy, sum_occupancy};
use super::occupancy_report::sum_past_occupancy;
use super::recent::{merge_recent, recent};

/// Returns the statistics of a queue, or `None` if it does not exist. `waits` supplies the service
/// rate for wait estimates.
pub(crate) fn queue_view(
    state: StateAt<'_>,
    waits: &dyn EwtSource,
    name: &QueueId,
) -> Option<QueueView> {
    queue_stats(state, waits, state.queue_view(name, state.now())?)
}

fn queue_stats(
    state: StateAt<'_>,
    waits: &dyn EwtSource,
    view: acd::views::QueueView,
) -> Option<QueueView> {
    let name = &view.queue;
    let queue_config = &state.queue(name)?.config;
    let gauges = view.gauges.values().fold(Gauges::default(), |sum, site| sum.plus(site));
    let sum = |sites: &BTreeMap<SiteId, Totals>| {
        let sites = sites.values();
        sites.fold(Totals::default(), |sum, site| sum.plus(site))
    };
    let totals = sum(&view.totals);
    let estimated_wait = next_wait(state, waits, &view);
    Some(QueueView {
        queue: name.to_string(),
        paused: view.paused,
        waiting: count(gauges.waiting),
        waiting_asynchronous: count(gauges.waiting_asynchronous),
        offered: count(gauges.offered),
        active: count(gauges.active),
        on_hold: count(gauges.on_hold),
        wrap_up: count(gauges.wrap_up),
        longest_wait_ms: view.longest_wait_ms,
        agents_staffed: view.staffed,
        agents_free: view.free,
        opened: totals.entered,
        answered: totals.answered,
        answered_in_threshold: totals.answered_in,
        abandoned: totals.abandoned,
        abandoned_in_threshold: totals.abandoned_in,
        abandoned_short: totals.abandoned_short,
        closed: totals.handled,
        left_message: totals.left_message,
        asynchronous_opened: totals.asynchronous_entered,
        asynchronous_closed: totals.asynchronous_handled,
        service_level: Some(service_level(&totals, &queue_config.service_level)),
        wait_ms_mean: mean(totals.answer_wait_ms, totals.answered),
        first_response_ms_mean: mean(totals.first_response_ms, totals.first_responses),
        first_responses: totals.first_responses,
        handle_ms_mean: mean(totals.handle_ms, totals.worked_on()),
        handle_count: totals.worked_on(),
        priority: priority_name(queue_config.priority).to_owned(),
        paused_by_config: view.paused_by_config,
        supervisor_override: view.supervisor_override.map(|steered| QueueOverride {
            paused: steered.paused,
            age_ms: state.now().since_ms(steered.at),
            wall_ms: steered.wall_ms,
            supervisor: steered.by.to_string(),
            reason: steered.reason.into(),
        }),
        staffing: Some(staffing(view.staffing)),
        estimated_wait,
        recent: Some(recent(&sum(&view.recent), &queue_config.service_level)),
        offer_expiry_spike_ms: view.spike_since.map(|since| state.now().since_ms(since)),
        // Filled in by the caller, which has a wall clock.
        out_of_hours: false,
        hours_change_wall_ms: 0,
    })
}

/// Estimates the wait of the next customer to arrive. The wait is zero if the queue is empty and
/// unpaused and an agent is available.
fn next_wait(
    state: StateAt<'_>,
    waits: &dyn EwtSource,
    view: &acd::views::QueueView,
) -> Option<WaitEstimate> {
    let waiting = view.gauges.values().map(|site| site.waiting).sum::<u64>();
    if waiting == 0 && view.free > 0 && !view.paused {
        return Some(WaitEstimate::default());
    }
    let pace = waits.rates(&state, state.now(), &view.queue)?;
    let next = pace.waits_by_position().nth(usize::try_from(waiting).ok()?)?;
    Some(WaitEstimate { p50_ms: next.p50_ms(), p80_ms: next.p80_ms() })
}

fn staffing(staffing: acd::staffing::QueueStaffing) -> QueueStaffing {
    QueueStaffing {
        ready: staffing.ready,
        not_ready: staffing.not_ready,
        not_responding: staffing.not_responding,
        unreachable: staffing.unreachable,
        off_shift: staffing.off_shift,
        occupancy: Some(occupancy(staffing.occupancy)),
    }
}

pub(super) fn service_level(
    totals: &Totals,
    objective: &types::routing_config::ServiceLevel,
) -> ServiceLevel {
    ServiceLevel {
        threshold_ms: objective.threshold_ms,
        definition: objective.definition.number(),
        basis_points: service_level_bp(totals, objective.definition),
        all_basis_points: all_service_levels(totals),
        target_basis_points: objective.target_permille * 10,
    }
}

/// Returns the service level under each supported formula, in order. Only its position identifies a
/// value's formula, so the list is empty unless every formula has data.
fn all_service_levels(totals: &Totals) -> Vec<u32> {
    let shares = Definition::ALL.iter();
    let shares = shares.map(|definition| service_level_bp(totals, *definition));
    shares.collect::<Option<Vec<u32>>>().unwrap_or_default()
}

/// Returns the statistics of all queues, worst first: queues with waiting customers and no ready
/// agent, then by longest wait relative to the service level threshold.
pub(crate) fn queue_views_worst_first(state: StateAt<'_>, waits: &dyn EwtSource) -> Vec<QueueView> {
    let mut views: Vec<QueueView> =
        state.queue_views(state.now()).filter_map(|view| queue_stats(state, waits, view)).collect();
    sort_worst_first(&mut views);
    views
}

/// Merges queue statistics from several cells by queue name, and sorts the queues that most need
/// attention first.
pub fn merge_queues(cells: impl IntoIterator<Item = Vec<QueueView>>) -> Vec<QueueView> {
    let mut queues: BTreeMap<String, QueueView> = BTreeMap::new();
    for view in cells.into_iter().flatten() {
        match queues.entry(view.queue.clone()) {
            Entry::Vacant(slot) => drop(slot.insert(view)),
            Entry::Occupied(mut sum) => add_queue(sum.get_mut(), &view),
        }
    }
    let mut views: Vec<QueueView> = queues.into_values().collect();
    sort_worst_first(&mut views);
    views
}

/// Returns the weighted mean of two `(mean, count)` pairs.
pub(super) fn weighted_mean(ours: (u64, u64), theirs: (u64, u64)) -> u64 {
    let sum = |(mean, count): (u64, u64)| mean.saturating_mul(count);
    mean(sum(ours).saturating_add(sum(theirs)), ours.1.saturating_add(theirs.1))
}

/// Merges the averages of the same queue from two cells, weighted by their sample counts.
fn add_means(sum: &mut QueueView, more: &QueueView) {
    sum.wait_ms_mean =
        weighted_mean((sum.wait_ms_mean, sum.answered), (more.wait_ms_mean, more.answered));
    sum.first_response_ms_mean = weighted_mean(
        (sum.first_response_ms_mean, sum.first_responses),
        (more.first_response_ms_mean, more.first_responses),
    );
    sum.handle_ms_mean = weighted_mean(
        (sum.handle_ms_mean, sum.handle_count),
        (more.handle_ms_mean, more.handle_count),
    );
}

/// Recomputes a service level from totals merged across cells, using the same formula that each
/// cell used.
pub(super) fn recompute_service_level(level: &mut Option<ServiceLevel>, totals: &Totals) {
    let Some(level) = level else {
        return;
    };
    let definition = usize::try_from(level.definition).unwrap_or(0);
    let definition = Definition::ALL.get(definition.wrapping_sub(1));
    level.basis_points = definition.and_then(|definition| service_level_bp(totals, *definition));
    level.all_basis_points = all_service_levels(totals);
}

/// Adds the staffing of the same queue from two cells. No agent is counted twice, because each is
/// logged in to one cell.
fn add_staffing(sum: &mut QueueView, more: &QueueView) {
    let ours = sum.staffing.unwrap_or_default();
    let theirs = more.staffing.unwrap_or_default();
    sum.staffing = Some(QueueStaffing {
        ready: ours.ready.saturating_add(theirs.ready),
        not_ready: ours.not_ready.saturating_add(theirs.not_ready),
        not_responding: ours.not_responding.saturating_add(theirs.not_responding),
        unreachable: ours.unreachable.saturating_add(theirs.unreachable),
        off_shift: ours.off_shift.saturating_add(theirs.off_shift),
        occupancy: sum_occupancy(ours.occupancy, theirs.occupancy),
    });
}

/// Adds another cell's statistics for the same queue to `sum`.
fn add_queue(sum: &mut QueueView, more: &QueueView) {
    add_means(sum, more);
    add_staffing(sum, more);
    for (ours, theirs) in [
        (&mut sum.waiting, more.waiting),
        (&mut sum.waiting_asynchronous, more.waiting_asynchronous),
        (&mut sum.offered, more.offered),
        (&mut sum.active, more.active),
        (&mut sum.on_hold, more.on_hold),
        (&mut sum.wrap_up, more.wrap_up),
        (&mut sum.agents_staffed, more.agents_staffed),
        (&mut sum.agents_free, more.agents_free),
    ] {
        *ours = ours.saturating_add(theirs);
    }
    for (ours, theirs) in [
        (&mut sum.opened, more.opened),
        (&mut sum.answered, more.answered),
        (&mut sum.answered_in_threshold, more.answered_in_threshold),
        (&mut sum.abandoned, more.abandoned),
        (&mut sum.abandoned_in_threshold, more.abandoned_in_threshold),
        (&mut sum.abandoned_short, more.abandoned_short),
        (&mut sum.closed, more.closed),
        (&mut sum.left_message, more.left_message),
        (&mut sum.asynchronous_opened, more.asynchronous_opened),
        (&mut sum.asynchronous_closed, more.asynchronous_closed),
        (&mut sum.handle_count, more.handle_count),
        (&mut sum.first_responses, more.first_responses),
    ] {
        *ours = ours.saturating_add(theirs);
    }
    sum.longest_wait_ms = sum.longest_wait_ms.max(more.longest_wait_ms);
    if let Some(theirs) = &more.recent {
        sum.recent = Some(match sum.recent.take() {
            Some(ours) => merge_recent(ours, theirs),
            None => theirs.clone(),
        });
    }
    sum.estimated_wait = longer_wait(sum.estimated_wait, more.estimated_wait);
    sum.offer_expiry_spike_ms = sum.offer_expiry_spike_ms.max(more.offer_expiry_spike_ms);
    // One cell may not have applied a pause or resume yet, so the most recent override wins.
    let last = |view: &QueueView| view.supervisor_override.as_ref().map(|steered| steered.wall_ms);
    if last(more) > last(sum) {
        sum.supervisor_override.clone_from(&more.supervisor_override);
        sum.paused = more.paused;
    }
    let totals = Totals {
        answered: sum.answered,
        answered_in: sum.answered_in_threshold,
        abandoned: sum.abandoned,
        abandoned_in: sum.abandoned_in_threshold,
        abandoned_short: sum.abandoned_short,
        left_message: sum.left_message,
        ..Totals::default()
    };
    recompute_service_level(&mut sum.service_level, &totals);
}

/// Merges report rows from several cells, sorted by day (latest first) and then by name.
///
/// Occupancy comes from the cell where the agents were logged in, which may have no ended
/// conversations for that row. Rows with no ended conversations in any cell are dropped.
pub fn merge_report(cells: impl IntoIterator<Item = Vec<ReportRow>>) -> Vec<ReportRow> {
    let mut rows: BTreeMap<(Reverse<u64>, String), ReportRow> = BTreeMap::new();
    for row in cells.into_iter().flatten() {
        let key = (Reverse(row.day_wall_ms), row.name.clone());
        let sum = rows.entry(key).or_default();
        for more in row.wait_buckets {
            let times = &mut sum.wait_buckets;
            match times.iter_mut().find(|time| time.seconds == more.seconds) {
                None => times.push(more),
                Some(time) => {
                    time.answered += more.answered;
                    time.abandoned += more.abandoned;
                }
            }
        }
        *sum = ReportRow {
            name: row.name,
            day_wall_ms: row.day_wall_ms,
            ended: sum.ended + row.ended,
            answered: sum.answered + row.answered,
            abandoned: sum.abandoned + row.abandoned,
            abandoned_short: sum.abandoned_short + row.abandoned_short,
            left_message: sum.left_message + row.left_message,
            answered_wait_ms: sum.answered_wait_ms + row.answered_wait_ms,
            abandoned_wait_ms: sum.abandoned_wait_ms + row.abandoned_wait_ms,
            handle_ms: sum.handle_ms + row.handle_ms,
            ratings: sum.ratings + row.ratings,
            rating_sum: sum.rating_sum + row.rating_sum,
            wait_buckets: std::mem::take(&mut sum.wait_buckets),
            service_level: None,
            occupancy: sum_past_occupancy(sum.occupancy, row.occupancy),
        };
    }
    let rows = rows.into_values();
    rows.filter(|row| row.ended > 0).collect()
}

/// Sets the service level of each queue row in a report, using the queue's configured threshold and
/// definition.
pub fn set_service_levels(rows: &mut [ReportRow], config: Option<&VersionedRoutingConfig>) {
    for row in rows {
        let queue = QueueId::new(&row.name).ok();
        let rules = queue.and_then(|queue| config?.config.queues.get(&queue));
        row.service_level = rules.map(|rules| past_service_level(row, &rules.service_level));
    }
}

fn past_service_level(
    row: &ReportRow,
    objective: &types::routing_config::ServiceLevel,
) -> ServiceLevel {
    let mut within = row.wait_buckets.iter();
    let within = within.find(|within| u64::from(within.seconds) * 1_000 == objective.threshold_ms);
    let totals = within.map(|within| Totals {
        answered: row.answered,
        answered_in: within.answered,
        abandoned: row.abandoned,
        abandoned_in: within.abandoned,
        abandoned_short: row.abandoned_short,
        left_message: row.left_message,
        ..Totals::default()
    });
    service_level(&totals.unwrap_or_default(), objective)
}

/// Merges real-time statistics from several cells. The caller fills in `endpoints`, the node
/// addresses that clients can connect to.
pub fn merge_stats(mut cells: Vec<RealtimeStats>) -> RealtimeStats {
    let agents = cells.iter_mut().flat_map(|cell| std::mem::take(&mut cell.agents));
    let agents = merge_agents(agents);
    if cells.len() == 1 {
        let only = cells.pop().unwrap_or_default();
        return RealtimeStats { agents, ..only };
    }
    let mut sites: BTreeMap<String, SiteView> = BTreeMap::new();
    for view in cells.iter_mut().flat_map(|cell| std::mem::take(&mut cell.sites)) {
        let site = sites.entry(view.site.clone()).or_default();
        site.site = view.site;
        site.agents += view.agents;
        site.agents_ready += view.agents_ready;
        site.agents_suspect += view.agents_suspect;
        site.conversations += view.conversations;
        site.waiting += view.waiting;
        site.waiting_asynchronous += view.waiting_asynchronous;
        if let Some(figures) = view.kpis {
            site.kpis = Some(merge_kpis(site.kpis.take(), figures));
        }
    }
    let mut alone: Vec<CellStats> =
        cells.iter_mut().flat_map(|cell| std::mem::take(&mut cell.cells)).collect();
    alone.sort_by(|one, other| one.cell.cmp(&other.cell));
    RealtimeStats {
        missing_cells: cells.iter().flat_map(|cell| cell.missing_cells.clone()).collect(),
        applied_index: cells.iter().map(|cell| cell.applied_index).sum(),
        sites: sites.into_values().collect(),
        cells: alone,
        agents,
        queues: merge_queues(cells.into_iter().map(|cell| cell.queues)),
        ..RealtimeStats::default()
    }
}

fn sort_worst_first(views: &mut [QueueView]) {
    // Queues with waiting customers and no ready agent come first. Then sort by the longest wait
    // relative to the service level threshold, by queue length, and finally by name.
    views.sort_by_cached_key(|view| {
        let threshold_ms = view.service_level.as_ref().map_or(1, |level| level.threshold_ms.max(1));
        let overdue = view.longest_wait_ms.saturating_mul(1_000) / threshold_ms;
        let alone = view.waiting > 0 && view.staffing.is_none_or(|staffing| staffing.ready == 0);
        let order = (Reverse(alone), Reverse(overdue), Reverse(view.waiting));
        (order, view.queue.clone())
    });
}

/// Returns the real-time statistics of a cell. The edge fills in `endpoints`, the node addresses
/// that clients can connect to.
pub(crate) fn realtime_stats(
    state: StateAt<'_>,
    waits: &dyn EwtSource,
    (cell_name, applied): (&str, LogIndex),
) -> RealtimeStats {
    let queues = queue_views_worst_first(state, waits);
    let sites = site_totals(state, &queues);
    let whole = sites.values().fold(KpiTotals::default(), |sum, (_, site)| sum.plus(site));
    let cell = CellStats {
        cell: cell_name.to_owned(),
        applied_index: applied.0,
        at_ms: state.now().0,
        waiting: sites.values().map(|(view, _)| view.waiting).sum(),
        kpis: Some(whole.to_kpis()),
    };
    let sites = sites.into_iter().map(|(site, (view, sums))| SiteView {
        site: site.to_string(),
        kpis: Some(sums.to_kpis()),
        ..view
    });
    RealtimeStats {
        cell: cell_name.to_owned(),
        applied_index: applied.0,
        at_ms: state.now().0,
        queues,
        sites: sites.collect(),
        cells: vec![cell],
        ..RealtimeStats::default()
    }
}

/// Returns the cell's per-site totals, covering the site's customers in all queues and its agents.
fn site_totals(state: StateAt<'_>, views: &[QueueView]) -> BTreeMap<SiteId, (SiteView, KpiTotals)> {
    let next_waits =
        views.iter().filter_map(|view| Some((view.queue.as_str(), view.estimated_wait?)));
    let next_waits: BTreeMap<&str, WaitEstimate> = next_waits.collect();
    let mut sites: BTreeMap<SiteId, (SiteView, KpiTotals)> = BTreeMap::new();
    let known = state.routing_config().into_iter().flat_map(|config| config.sites.keys());
    for site in known {
        sites.entry(site.clone()).or_default();
    }
    for agent in state.agents().filter(|agent| agent.session.is_some()) {
        let (view, sums) = sites.entry(agent.profile.site.clone()).or_default();
        view.agents += 1;
        let is_alive = agent.lease == LeaseState::Alive;
        view.agents_ready += u32::from(is_alive && agent.status == AgentStatus::Ready);
        view.agents_suspect += u32::from(!is_alive);
        sums.occupancy = sums.occupancy.plus(state.occupancy(agent));
    }
    for queue in state.queues() {
        let next_wait = next_waits.get(queue.name.as_str()).copied();
        for (site, gauges) in state.gauges(&queue.name) {
            let (view, _) = sites.entry(site.clone()).or_default();
            let open =
                gauges.with_bot + gauges.waiting + gauges.offered + gauges.active + gauges.on_hold;
            view.conversations +=
                count(open + gauges.waiting_asynchronous + gauges.wrap_up + gauges.quarantined);
            view.waiting += count(gauges.waiting);
            view.waiting_asynchronous += count(gauges.waiting_asynchronous);
        }
        for (site, since) in state.oldest_waiting_by_site(&queue.name) {
            let (_, sums) = sites.entry(site).or_default();
            sums.longest_wait_ms = sums.longest_wait_ms.max(state.now().since_ms(since));
            sums.next_wait = longer_wait(sums.next_wait, next_wait);
        }
        for (site, totals) in queue.recent(state.now()) {
            let (_, sums) = sites.entry(site).or_default();
            sums.recent = sums.recent.plus(&totals);
            sums.next_wait = longer_wait(sums.next_wait, next_wait);
        }
    }
    sites
}

fn priority_name(urgency: Priority) -> &'static str {
    match urgency {
        Priority::Emergency => "emergency",
        Priority::Normal => "normal",
        Priority::Background => "background",
    }
}

pub(super) fn mean(sum: u64, count: u64) -> u64 {
    sum.checked_div(count).unwrap_or(0)
}

fn count(of: u64) -> u32 {
    u32::try_from(of).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_level_is_reported_under_all_six_definitions() {
        let totals = Totals {
            answered: 1_000,
            answered_in: 860,
            abandoned: 60,
            abandoned_in: 20,
            abandoned_short: 10,
            ..Totals::default()
        };
        let level = service_level(&totals, &types::routing_config::ServiceLevel::default());
        assert_eq!(level.all_basis_points, [8_302, 8_600, 8_113, 8_269, 8_208, 8_190]);
        assert_eq!(
            (level.definition, level.basis_points, level.target_basis_points),
            (4, Some(8_269), 8_000)
        );
        assert_eq!(level.threshold_ms, 20_000);
    }

    #[test]
    fn service_level_is_absent_without_data() {
        let level =
            service_level(&Totals::default(), &types::routing_config::ServiceLevel::default());
        assert_eq!((level.basis_points, level.all_basis_points), (None, Vec::new()));
    }

    #[test]
    fn report_takes_occupancy_from_the_agents_home_cell() {
        let busy = |used_units| {
            Some(proto_api::v1::HistoricalOccupancy { used_units, total_units: 48_000 })
        };
        let row = |name: &str, ended, occupancy| ReportRow {
            name: name.to_owned(),
            ended,
            occupancy,
            ..ReportRow::default()
        };
        let home = vec![row("ana", 0, busy(36_000)), row("ben", 0, busy(0))];
        let other = vec![row("ana", 7, None)];
        let merged = merge_report([home, other]);
        assert_eq!(merged, [row("ana", 7, busy(36_000))]);
    }

    #[test]
    fn historical_service_level_uses_current_queue_target() {
        let within = |seconds, answered, abandoned| proto_api::v1::WaitBucket {
            seconds,
            answered,
            abandoned,
        };
        let row = ReportRow {
            answered: 1_000,
            abandoned: 60,
            abandoned_short: 10,
            wait_buckets: vec![within(20, 700, 12), within(30, 860, 20)],
            ..ReportRow::default()
        };
        let level = |threshold_ms, definition| {
            let objective = types::routing_config::ServiceLevel {
                threshold_ms,
                definition,
                ..Default::default()
            };
            past_service_level(&row, &objective).basis_points
        };
        assert_eq!(level(30_000, Definition::ShortAbandonsExcluded), Some(8_190));
        assert_eq!(level(30_000, Definition::LateAbandonsNegative), Some(8_269));
        assert_eq!(level(45_000, Definition::ShortAbandonsExcluded), None);
    }
}
