//! Real-time statistics for queues, sites and cells, and the merging of results from several cells.
//!
//! All values are integers. The service level is reported under all six definitions in addition to
//! the queue's configured one. The underlying counters are maintained by the ACD.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use domain::cell::command::{Intent, LeaseState};
use domain::cell::crew::Crew;
use domain::cell::derived::Gauges;
use domain::cell::floor::Totals;
use domain::cell::service_level::share_bp;
use domain::ids::{LogIndex, QueueId, SiteId};
use domain::plan::{ServiceLevelDefinition as Definition, Urgency, VersionedPlan};
use pb::api::v1::{
    CellFloor, FloorView, QueueCrew, QueueSteered, QueueView, ReportRow, ServiceLevel, SiteView,
    WaitEstimate,
};
use router::Waits;

use super::Moment;
use super::agents::merged_agents;
use super::busy::joint;
use super::figures::{Sums, joint_figures, joint_occupancy, longer, occupancy};
use super::recent::{joined, recent};

/// Returns the statistics of a queue, or `None` if it does not exist. `waits` supplies the service
/// rate for wait estimates.
pub(crate) fn queue_view(
    state: Moment<'_>,
    waits: &dyn Waits,
    name: &QueueId,
) -> Option<QueueView> {
    shown(state, waits, state.queue_view(name, state.now())?)
}

fn shown(
    state: Moment<'_>,
    waits: &dyn Waits,
    view: domain::cell::views::QueueView,
) -> Option<QueueView> {
    let name = &view.queue;
    let plan = &state.queue(name)?.plan;
    let gauges = view
        .gauges
        .values()
        .fold(Gauges::default(), |sum, site| sum.plus(site));
    let sum = |sites: &BTreeMap<SiteId, Totals>| {
        let sites = sites.values();
        sites.fold(Totals::default(), |sum, site| sum.plus(site))
    };
    let totals = sum(&view.totals);
    let next_wait = next_wait(state, waits, &view);
    Some(QueueView {
        queue: name.to_string(),
        paused: view.paused,
        waiting: count(gauges.waiting),
        offered: count(gauges.offered),
        active: count(gauges.active),
        on_hold: count(gauges.on_hold),
        wrap_up: count(gauges.wrap_up),
        longest_wait_ms: view.longest_wait_ms,
        agents_staffed: view.staffed,
        agents_free: view.free,
        opened: totals.entered,
        answered: totals.answered,
        answered_in: totals.answered_in,
        abandoned: totals.abandoned,
        abandoned_in: totals.abandoned_in,
        abandoned_short: totals.abandoned_short,
        closed: totals.handled,
        service_level: Some(service_level(&totals, &plan.service_level)),
        wait_ms_mean: mean(totals.answer_wait_ms, totals.answered),
        first_response_ms_mean: mean(totals.first_response_ms, totals.first_responses),
        first_responses: totals.first_responses,
        handle_ms_mean: mean(totals.handle_ms, totals.worked_on()),
        worked_on: totals.worked_on(),
        urgency: urgency_word(plan.urgency).to_owned(),
        paused_by_plan: view.paused_by_plan,
        steered: view.steered.map(|steered| QueueSteered {
            paused: steered.paused,
            for_ms: state.now().since_ms(steered.at),
            wall_ms: steered.wall_ms,
            staff: steered.by.to_string(),
            reason: steered.why.into(),
        }),
        crew: Some(crew(view.crew)),
        next_wait,
        recent: Some(recent(&sum(&view.recent), &plan.service_level)),
        offers_lapse_ms: view.spike_since.map(|since| state.now().since_ms(since)),
        // Filled in by the caller, which has a wall clock.
        out_of_hours: false,
        hours_change_wall_ms: 0,
    })
}

/// Estimates the wait of the next customer to arrive. The wait is zero if the queue is empty and
/// unpaused and an agent is available.
fn next_wait(
    state: Moment<'_>,
    waits: &dyn Waits,
    view: &domain::cell::views::QueueView,
) -> Option<WaitEstimate> {
    let waiting = view.gauges.values().map(|site| site.waiting).sum::<u64>();
    if waiting == 0 && view.free > 0 && !view.paused {
        return Some(WaitEstimate::default());
    }
    let pace = waits.pace(&state, state.now(), &view.queue)?;
    let next = pace.line().nth(usize::try_from(waiting).ok()?)?;
    Some(WaitEstimate {
        p50_ms: next.p50_ms(),
        p80_ms: next.p80_ms(),
    })
}

fn crew(crew: Crew) -> QueueCrew {
    QueueCrew {
        ready: crew.ready,
        not_ready: crew.not_ready,
        not_responding: crew.not_responding,
        silent: crew.silent,
        off_shift: crew.off_shift,
        occupancy: Some(occupancy(crew.occupancy)),
    }
}

pub(super) fn service_level(
    totals: &Totals,
    objective: &domain::plan::ServiceLevel,
) -> ServiceLevel {
    ServiceLevel {
        threshold_ms: objective.threshold_ms,
        definition: objective.definition.number(),
        basis_points: share_bp(totals, objective.definition),
        all_basis_points: all_shares(totals),
        target_basis_points: objective.target_permille * 10,
    }
}

/// Returns the service level under every definition, in order. The list is positional, so it is
/// empty unless every definition has data.
fn all_shares(totals: &Totals) -> Vec<u32> {
    let shares = Definition::ALL.iter();
    let shares = shares.map(|definition| share_bp(totals, *definition));
    shares.collect::<Option<Vec<u32>>>().unwrap_or_default()
}

/// Returns the statistics of all queues, worst first.
pub(crate) fn queue_views_worst_first(state: Moment<'_>, waits: &dyn Waits) -> Vec<QueueView> {
    let mut views: Vec<QueueView> = state
        .queue_views(state.now())
        .filter_map(|view| shown(state, waits, view))
        .collect();
    worst_first(&mut views);
    views
}

/// Merges queue statistics from several cells by queue name, worst first.
pub(crate) fn merged_queues(cells: impl IntoIterator<Item = Vec<QueueView>>) -> Vec<QueueView> {
    let mut queues: BTreeMap<String, QueueView> = BTreeMap::new();
    for view in cells.into_iter().flatten() {
        match queues.entry(view.queue.clone()) {
            Entry::Vacant(place) => drop(place.insert(view)),
            Entry::Occupied(mut sum) => add_queue(sum.get_mut(), &view),
        }
    }
    let mut views: Vec<QueueView> = queues.into_values().collect();
    worst_first(&mut views);
    views
}

/// Returns the weighted mean of two `(mean, count)` pairs.
pub(super) fn joint_mean(ours: (u64, u64), theirs: (u64, u64)) -> u64 {
    let sum = |(mean, count): (u64, u64)| mean.saturating_mul(count);
    mean(
        sum(ours).saturating_add(sum(theirs)),
        ours.1.saturating_add(theirs.1),
    )
}

/// Merges the averages of the same queue from two cells, weighted by their sample counts.
fn add_means(sum: &mut QueueView, more: &QueueView) {
    sum.wait_ms_mean = joint_mean(
        (sum.wait_ms_mean, sum.answered),
        (more.wait_ms_mean, more.answered),
    );
    sum.first_response_ms_mean = joint_mean(
        (sum.first_response_ms_mean, sum.first_responses),
        (more.first_response_ms_mean, more.first_responses),
    );
    sum.handle_ms_mean = joint_mean(
        (sum.handle_ms_mean, sum.worked_on),
        (more.handle_ms_mean, more.worked_on),
    );
}

/// Recomputes a service level from merged totals, using the same definition that each cell used.
pub(super) fn measure_again(level: &mut Option<ServiceLevel>, totals: &Totals) {
    let Some(level) = level else {
        return;
    };
    let definition = usize::try_from(level.definition).unwrap_or(0);
    let definition = Definition::ALL.get(definition.wrapping_sub(1));
    level.basis_points = definition.and_then(|definition| share_bp(totals, *definition));
    level.all_basis_points = all_shares(totals);
}

/// Adds the staffing of the same queue from two cells. No agent is counted twice, because each is
/// logged in to one cell.
fn add_crew(sum: &mut QueueView, more: &QueueView) {
    let ours = sum.crew.unwrap_or_default();
    let theirs = more.crew.unwrap_or_default();
    sum.crew = Some(QueueCrew {
        ready: ours.ready.saturating_add(theirs.ready),
        not_ready: ours.not_ready.saturating_add(theirs.not_ready),
        not_responding: ours.not_responding.saturating_add(theirs.not_responding),
        silent: ours.silent.saturating_add(theirs.silent),
        off_shift: ours.off_shift.saturating_add(theirs.off_shift),
        occupancy: joint_occupancy(ours.occupancy, theirs.occupancy),
    });
}

/// Adds another cell's statistics for the same queue to `sum`.
fn add_queue(sum: &mut QueueView, more: &QueueView) {
    add_means(sum, more);
    add_crew(sum, more);
    for (ours, theirs) in [
        (&mut sum.waiting, more.waiting),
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
        (&mut sum.answered_in, more.answered_in),
        (&mut sum.abandoned, more.abandoned),
        (&mut sum.abandoned_in, more.abandoned_in),
        (&mut sum.abandoned_short, more.abandoned_short),
        (&mut sum.closed, more.closed),
        (&mut sum.worked_on, more.worked_on),
        (&mut sum.first_responses, more.first_responses),
    ] {
        *ours = ours.saturating_add(theirs);
    }
    sum.longest_wait_ms = sum.longest_wait_ms.max(more.longest_wait_ms);
    if let Some(theirs) = &more.recent {
        sum.recent = Some(match sum.recent.take() {
            Some(ours) => joined(ours, theirs),
            None => theirs.clone(),
        });
    }
    sum.next_wait = longer(sum.next_wait, more.next_wait);
    sum.offers_lapse_ms = sum.offers_lapse_ms.max(more.offers_lapse_ms);
    // One cell may not have applied a pause or resume yet, so the most recent override wins.
    let last = |view: &QueueView| view.steered.as_ref().map(|steered| steered.wall_ms);
    if last(more) > last(sum) {
        sum.steered.clone_from(&more.steered);
        sum.paused = more.paused;
    }
    let totals = Totals {
        answered: sum.answered,
        answered_in: sum.answered_in,
        abandoned: sum.abandoned,
        abandoned_in: sum.abandoned_in,
        abandoned_short: sum.abandoned_short,
        ..Totals::default()
    };
    measure_again(&mut sum.service_level, &totals);
}

/// Merges report rows from several cells, sorted by day (latest first) and then by name.
///
/// Occupancy comes from the agents' home cell, which may have no ended conversations under that
/// name. Rows with no ended conversations in any cell are dropped.
pub(crate) fn merged_report(cells: impl IntoIterator<Item = Vec<ReportRow>>) -> Vec<ReportRow> {
    let mut rows: BTreeMap<(Reverse<u64>, String), ReportRow> = BTreeMap::new();
    for row in cells.into_iter().flatten() {
        let key = (Reverse(row.day_wall_ms), row.name.clone());
        let sum = rows.entry(key).or_default();
        for more in row.within {
            let times = &mut sum.within;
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
            answered_wait_ms: sum.answered_wait_ms + row.answered_wait_ms,
            abandoned_wait_ms: sum.abandoned_wait_ms + row.abandoned_wait_ms,
            handle_ms: sum.handle_ms + row.handle_ms,
            ratings: sum.ratings + row.ratings,
            rating_sum: sum.rating_sum + row.rating_sum,
            within: std::mem::take(&mut sum.within),
            service_level: None,
            occupancy: joint(sum.occupancy, row.occupancy),
        };
    }
    let rows = rows.into_values();
    rows.filter(|row| row.ended > 0).collect()
}

/// Sets the service level of each queue row in a report, using the queue's configured threshold and
/// definition.
pub(crate) fn measure(rows: &mut [ReportRow], plan: Option<&VersionedPlan>) {
    for row in rows {
        let queue = QueueId::new(&row.name).ok();
        let rules = queue.and_then(|queue| plan?.plan.queues.get(&queue));
        row.service_level = rules.map(|rules| past_service_level(row, &rules.service_level));
    }
}

fn past_service_level(row: &ReportRow, objective: &domain::plan::ServiceLevel) -> ServiceLevel {
    let mut within = row.within.iter();
    let within = within.find(|within| u64::from(within.seconds) * 1_000 == objective.threshold_ms);
    let totals = within.map(|within| Totals {
        answered: row.answered,
        answered_in: within.answered,
        abandoned: row.abandoned,
        abandoned_in: within.abandoned,
        abandoned_short: row.abandoned_short,
        ..Totals::default()
    });
    service_level(&totals.unwrap_or_default(), objective)
}

/// Merges real-time statistics from several cells. The caller fills in the endpoints.
pub fn merged_floors(mut cells: Vec<FloorView>) -> FloorView {
    let agents = cells
        .iter_mut()
        .flat_map(|cell| std::mem::take(&mut cell.agents));
    let agents = merged_agents(agents);
    if cells.len() == 1 {
        let only = cells.pop().unwrap_or_default();
        return FloorView { agents, ..only };
    }
    let mut sites: BTreeMap<String, SiteView> = BTreeMap::new();
    for view in cells
        .iter_mut()
        .flat_map(|cell| std::mem::take(&mut cell.sites))
    {
        let site = sites.entry(view.site.clone()).or_default();
        site.site = view.site;
        site.agents += view.agents;
        site.agents_ready += view.agents_ready;
        site.agents_suspect += view.agents_suspect;
        site.conversations += view.conversations;
        site.waiting += view.waiting;
        if let Some(figures) = view.figures {
            site.figures = Some(joint_figures(site.figures.take(), figures));
        }
    }
    let mut alone: Vec<CellFloor> = cells
        .iter_mut()
        .flat_map(|cell| std::mem::take(&mut cell.cells))
        .collect();
    alone.sort_by(|one, other| one.cell.cmp(&other.cell));
    FloorView {
        missing_cells: cells
            .iter()
            .flat_map(|cell| cell.missing_cells.clone())
            .collect(),
        applied_index: cells.iter().map(|cell| cell.applied_index).sum(),
        sites: sites.into_values().collect(),
        cells: alone,
        agents,
        queues: merged_queues(cells.into_iter().map(|cell| cell.queues)),
        ..FloorView::default()
    }
}

fn worst_first(views: &mut [QueueView]) {
    // Queues with waiting customers and no ready agent come first. Then sort by the longest wait
    // relative to the service level threshold, by queue length, and finally by name.
    views.sort_by_cached_key(|view| {
        let threshold_ms = view
            .service_level
            .as_ref()
            .map_or(1, |level| level.threshold_ms.max(1));
        let overdue = view.longest_wait_ms.saturating_mul(1_000) / threshold_ms;
        let alone = view.waiting > 0 && view.crew.is_none_or(|crew| crew.ready == 0);
        let order = (Reverse(alone), Reverse(overdue), Reverse(view.waiting));
        (order, view.queue.clone())
    });
}

/// Returns the real-time statistics of a cell. The edge fills in the endpoints.
pub(crate) fn floor_view(
    state: Moment<'_>,
    waits: &dyn Waits,
    (cell_name, applied): (&str, LogIndex),
) -> FloorView {
    let queues = queue_views_worst_first(state, waits);
    let sites = site_sums(state, &queues);
    let whole = sites
        .values()
        .fold(Sums::default(), |sum, (_, site)| sum.plus(site));
    let cell = CellFloor {
        cell: cell_name.to_owned(),
        applied_index: applied.0,
        at_ms: state.now().0,
        waiting: sites.values().map(|(view, _)| view.waiting).sum(),
        figures: Some(whole.figures()),
    };
    let sites = sites.into_iter().map(|(site, (view, sums))| SiteView {
        site: site.to_string(),
        figures: Some(sums.figures()),
        ..view
    });
    FloorView {
        cell: cell_name.to_owned(),
        applied_index: applied.0,
        at_ms: state.now().0,
        queues,
        sites: sites.collect(),
        cells: vec![cell],
        ..FloorView::default()
    }
}

/// Returns the cell's per-site totals, covering the site's customers in all queues and its agents.
fn site_sums(state: Moment<'_>, views: &[QueueView]) -> BTreeMap<SiteId, (SiteView, Sums)> {
    let next_waits = views
        .iter()
        .filter_map(|view| Some((view.queue.as_str(), view.next_wait?)));
    let next_waits: BTreeMap<&str, WaitEstimate> = next_waits.collect();
    let mut sites: BTreeMap<SiteId, (SiteView, Sums)> = BTreeMap::new();
    let known = state.plan().into_iter().flat_map(|plan| plan.sites.keys());
    for site in known {
        sites.entry(site.clone()).or_default();
    }
    for agent in state.agents().filter(|agent| agent.session.is_some()) {
        let (view, sums) = sites.entry(agent.profile.site.clone()).or_default();
        view.agents += 1;
        let is_alive = agent.lease == LeaseState::Alive;
        view.agents_ready += u32::from(is_alive && agent.intent == Intent::Ready);
        view.agents_suspect += u32::from(!is_alive);
        sums.occupancy = sums.occupancy.plus(state.occupancy(agent));
    }
    for queue in state.queues() {
        let next_wait = next_waits.get(queue.name.as_str()).copied();
        for (site, gauges) in state.gauges(&queue.name) {
            let (view, _) = sites.entry(site.clone()).or_default();
            let open =
                gauges.with_bot + gauges.waiting + gauges.offered + gauges.active + gauges.on_hold;
            view.conversations += count(open + gauges.wrap_up + gauges.quarantined);
            view.waiting += count(gauges.waiting);
        }
        for (site, since) in state.longest_by_site(&queue.name) {
            let (_, sums) = sites.entry(site).or_default();
            sums.longest_wait_ms = sums.longest_wait_ms.max(state.now().since_ms(since));
            sums.next_wait = longer(sums.next_wait, next_wait);
        }
        for (site, totals) in queue.recent(state.now()) {
            let (_, sums) = sites.entry(site).or_default();
            sums.recent = sums.recent.plus(&totals);
            sums.next_wait = longer(sums.next_wait, next_wait);
        }
    }
    sites
}

fn urgency_word(urgency: Urgency) -> &'static str {
    match urgency {
        Urgency::Emergency => "emergency",
        Urgency::Normal => "normal",
        Urgency::Background => "background",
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
        let level = service_level(&totals, &domain::plan::ServiceLevel::default());
        assert_eq!(
            level.all_basis_points,
            [8_302, 8_600, 8_113, 8_269, 8_208, 8_190]
        );
        assert_eq!(
            (
                level.definition,
                level.basis_points,
                level.target_basis_points
            ),
            (4, Some(8_269), 8_000)
        );
        assert_eq!(level.threshold_ms, 20_000);
    }

    #[test]
    fn service_level_is_absent_without_data() {
        let level = service_level(&Totals::default(), &domain::plan::ServiceLevel::default());
        assert_eq!(
            (level.basis_points, level.all_basis_points),
            (None, Vec::new())
        );
    }

    #[test]
    fn report_takes_occupancy_from_the_agents_home_cell() {
        let busy = |used| {
            Some(pb::api::v1::PastOccupancy {
                used,
                units: 48_000,
            })
        };
        let row = |name: &str, ended, occupancy| ReportRow {
            name: name.to_owned(),
            ended,
            occupancy,
            ..ReportRow::default()
        };
        let home = vec![row("ana", 0, busy(36_000)), row("ben", 0, busy(0))];
        let other = vec![row("ana", 7, None)];
        let merged = merged_report([home, other]);
        assert_eq!(merged, [row("ana", 7, busy(36_000))]);
    }

    #[test]
    fn historical_service_level_uses_current_queue_target() {
        let within = |seconds, answered, abandoned| pb::api::v1::ReportWithin {
            seconds,
            answered,
            abandoned,
        };
        let row = ReportRow {
            answered: 1_000,
            abandoned: 60,
            abandoned_short: 10,
            within: vec![within(20, 700, 12), within(30, 860, 20)],
            ..ReportRow::default()
        };
        let level = |threshold_ms, definition| {
            let objective = domain::plan::ServiceLevel {
                threshold_ms,
                definition,
                ..Default::default()
            };
            past_service_level(&row, &objective).basis_points
        };
        assert_eq!(level(30_000, Definition::ShortAbandonedOut), Some(8_190));
        assert_eq!(level(30_000, Definition::LateAbandonedAgainst), Some(8_269));
        assert_eq!(level(45_000, Definition::ShortAbandonedOut), None);
    }
}
