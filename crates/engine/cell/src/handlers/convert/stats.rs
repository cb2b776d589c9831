//! Real-time statistics for queues, sites and cells, and the merging of results from several cells.
//!
//! All values are integers. The service level is reported under the queue's configured formula and
//! under each of the six supported formulas. The underlying counters are maintained by the ACD.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use acd::command::{AgentStatus, LeaseState};
use acd::service_level::service_level_bp;
use acd::state::indexes::Gauges;
use acd::state::queue_stats::Totals;
use proto_api::v1::{
    CellStats, QueueOverride, QueuePartView, QueueStaffing, QueueView, RealtimeStats, ServiceLevel,
    SiteView, WaitEstimate,
};
use router::ewt_estimator::QueuePart;
use types::ids::{LogIndex, QueueId, SiteId};
use types::routing_config::ServiceLevelDefinition as Definition;

use super::StateAt;
use super::agents::merge_agents;
use super::kpis::{KpiTotals, load, longer_wait, merge_kpis, sum_load};
use super::priorities::priority_to_api;
use super::recent::{merge_recent, recent};
use crate::handlers::QueuePositions;
use crate::handlers::customers::queue_position::wait_estimate;

/// Returns the statistics of a queue, or `None` if it does not exist.
pub(crate) fn queue_view(
    state: StateAt<'_>,
    waits: &QueuePositions,
    name: &QueueId,
) -> Option<QueueView> {
    queue_stats(state, waits, state.queue_view(name, state.now())?)
}

fn queue_stats(
    state: StateAt<'_>,
    waits: &QueuePositions,
    view: acd::state::views::QueueView,
) -> Option<QueueView> {
    let name = &view.queue;
    let queue_config = &state.queue(name)?.config;
    let gauges = view.gauges.values().fold(Gauges::default(), |sum, site| sum.plus(site));
    let sum = |sites: &BTreeMap<SiteId, Totals>| {
        let sites = sites.values();
        sites.fold(Totals::default(), |sum, site| sum.plus(site))
    };
    let totals = sum(&view.totals);
    let estimated_wait = waits.estimator().usual_wait(&state, state.now(), name).map(wait_estimate);
    let unanswered: u64 = state.unanswered_by_site(name).values().map(|site| site.count).sum();
    Some(QueueView {
        queue: name.to_string(),
        paused: view.paused,
        waiting: count(gauges.waiting),
        waiting_asynchronous: count(gauges.waiting_asynchronous),
        offered: count(gauges.offered),
        ringing: count(unanswered.saturating_sub(gauges.waiting)),
        active: count(gauges.active),
        on_hold: count(gauges.on_hold),
        wrap_up: count(gauges.wrap_up),
        longest_wait_ms: view.longest_wait_ms,
        agents_staffed: view.staffed,
        agents_free: view.free,
        opened: totals.entered,
        accepted: totals.answered,
        accepted_in_threshold: totals.answered_in,
        abandoned: totals.abandoned,
        abandoned_in_threshold: totals.abandoned_in,
        abandoned_short: totals.abandoned_short,
        closed: totals.handled,
        left_message: totals.left_message,
        asynchronous_opened: totals.asynchronous_entered,
        asynchronous_closed: totals.asynchronous_handled,
        accepted_in_time: Some(service_level(&totals, &queue_config.service_level)),
        priority: priority_to_api(queue_config.priority).into(),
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
        parts: parts(state, waits, name),
        recent: Some(recent(&sum(&view.recent), &queue_config.service_level)),
        offer_expiry_spike_ms: view.spike_since.map(|since| state.now().since_ms(since)),
        // Filled in by the caller, which has a wall clock.
        out_of_hours: false,
        hours_change_wall_ms: 0,
    })
}

/// Returns a queue's part for the channel and residency of each account, even if none of its customers
/// waits here: another cell's may need this cell's agents.
fn parts(state: StateAt<'_>, waits: &QueuePositions, queue: &QueueId) -> Vec<QueuePartView> {
    let mut waiting = state.waiting_by_part(queue);

    // An estimate is costly, and only a widget whose chats start in this queue shows it.
    let mut entrances = BTreeSet::new();
    for account in state.routing_config().into_iter().flat_map(|it| it.channel_accounts.values()) {
        let key = (&account.channel, &account.residency);
        waiting.entry(key).or_default();
        entrances.extend((account.queue == *queue).then_some(key));
    }

    let views = waiting.into_iter().map(|(key @ (channel, residency), gauges)| {
        let (part, mut estimator) = (QueuePart { queue, channel, residency }, waits.estimator());
        let wait = entrances.contains(&key).then(|| estimator.next_wait(&state, state.now(), part));
        QueuePartView {
            channel: channel.to_string(),
            sites: residency.sites().map(ToString::to_string).collect(),
            has_ready_agent: estimator.knows_ready_agent(&state, state.now(), part),
            waiting: count(gauges.waiting),
            waiting_asynchronous: count(gauges.waiting_asynchronous),
            estimated_wait: wait.flatten().map(wait_estimate),
        }
    });
    views.collect()
}

fn staffing(staffing: acd::agent::staffing::QueueStaffing) -> QueueStaffing {
    QueueStaffing {
        ready: staffing.ready,
        not_ready: staffing.not_ready,
        not_responding: staffing.not_responding,
        unreachable: staffing.unreachable,
        off_shift: staffing.off_shift,
        load: Some(load(staffing.occupancy)),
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
pub(crate) fn queue_views_worst_first(
    state: StateAt<'_>,
    waits: &QueuePositions,
) -> Vec<QueueView> {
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
        load: sum_load(ours.load, theirs.load),
    });
}

/// Adds the parts of the same queue from two cells.
fn add_parts(sum: &mut QueueView, more: &QueueView) {
    let is_same = |ours: &QueuePartView, theirs: &QueuePartView| {
        ours.channel == theirs.channel && ours.sites == theirs.sites
    };

    // A cell that does not list a part, as in release 0.3.0, may have an agent for it.
    let is_ready = |view: &QueueView| view.staffing.is_some_and(|staffing| staffing.ready > 0);
    for ours in &mut sum.parts {
        let Some(theirs) = more.parts.iter().find(|theirs| is_same(ours, theirs)) else {
            ours.has_ready_agent |= is_ready(more);
            continue;
        };
        ours.has_ready_agent |= theirs.has_ready_agent;
        ours.waiting = ours.waiting.saturating_add(theirs.waiting);
        ours.waiting_asynchronous =
            ours.waiting_asynchronous.saturating_add(theirs.waiting_asynchronous);
        ours.estimated_wait = merge_waits(ours.estimated_wait, theirs.estimated_wait, ours.waiting);
    }

    for theirs in &more.parts {
        if !sum.parts.iter().any(|ours| is_same(ours, theirs)) {
            let has_ready_agent = theirs.has_ready_agent || is_ready(sum);
            sum.parts.push(QueuePartView { has_ready_agent, ..theirs.clone() });
        }
    }
}

/// Combines two cells' estimates for the next customer, while `waiting` others wait.
fn merge_waits(
    ours: Option<WaitEstimate>,
    theirs: Option<WaitEstimate>,
    waiting: u32,
) -> Option<WaitEstimate> {
    // An agent who is free at any site takes the next customer.
    let no_wait = Some(WaitEstimate::default());
    if waiting == 0 && [ours, theirs].contains(&no_wait) {
        no_wait
    } else {
        longer_wait(ours, theirs)
    }
}

/// Adds another cell's statistics for the same queue to `sum`.
fn add_queue(sum: &mut QueueView, more: &QueueView) {
    add_parts(sum, more);
    add_staffing(sum, more);
    for (ours, theirs) in [
        (&mut sum.waiting, more.waiting),
        (&mut sum.waiting_asynchronous, more.waiting_asynchronous),
        (&mut sum.offered, more.offered),
        (&mut sum.ringing, more.ringing),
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
        (&mut sum.accepted, more.accepted),
        (&mut sum.accepted_in_threshold, more.accepted_in_threshold),
        (&mut sum.abandoned, more.abandoned),
        (&mut sum.abandoned_in_threshold, more.abandoned_in_threshold),
        (&mut sum.abandoned_short, more.abandoned_short),
        (&mut sum.closed, more.closed),
        (&mut sum.left_message, more.left_message),
        (&mut sum.asynchronous_opened, more.asynchronous_opened),
        (&mut sum.asynchronous_closed, more.asynchronous_closed),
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
    sum.estimated_wait = merge_waits(sum.estimated_wait, more.estimated_wait, sum.waiting);
    sum.offer_expiry_spike_ms = sum.offer_expiry_spike_ms.max(more.offer_expiry_spike_ms);
    // One cell may not have applied a pause or resume yet, so the most recent override wins.
    let last = |view: &QueueView| view.supervisor_override.as_ref().map(|steered| steered.wall_ms);
    if last(more) > last(sum) {
        sum.supervisor_override.clone_from(&more.supervisor_override);
        sum.paused = more.paused;
    }
    let totals = Totals {
        answered: sum.accepted,
        answered_in: sum.accepted_in_threshold,
        abandoned: sum.abandoned,
        abandoned_in: sum.abandoned_in_threshold,
        abandoned_short: sum.abandoned_short,
        left_message: sum.left_message,
        ..Totals::default()
    };
    recompute_service_level(&mut sum.accepted_in_time, &totals);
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
    let sites = merge_sites(cells.iter_mut().flat_map(|cell| std::mem::take(&mut cell.sites)));
    let mut alone: Vec<CellStats> =
        cells.iter_mut().flat_map(|cell| std::mem::take(&mut cell.cells)).collect();
    alone.sort_by(|one, other| one.cell.cmp(&other.cell));
    RealtimeStats {
        missing_cells: cells.iter().flat_map(|cell| cell.missing_cells.clone()).collect(),
        applied_index: cells.iter().map(|cell| cell.applied_index).sum(),
        sites,
        cells: alone,
        agents,
        queues: merge_queues(cells.into_iter().map(|cell| cell.queues)),
        ..RealtimeStats::default()
    }
}

/// Adds up the views that name the same site, and sorts them by name.
pub fn merge_sites(views: impl IntoIterator<Item = SiteView>) -> Vec<SiteView> {
    let mut sites: BTreeMap<String, SiteView> = BTreeMap::new();
    for view in views {
        let site = sites.entry(view.site.clone()).or_default();
        site.site = view.site;
        site.agents += view.agents;
        site.agents_ready += view.agents_ready;
        site.agents_suspect += view.agents_suspect;
        site.conversations += view.conversations;
        site.waiting += view.waiting;
        site.ringing += view.ringing;
        site.waiting_asynchronous += view.waiting_asynchronous;
        if let Some(figures) = view.kpis {
            site.kpis = Some(merge_kpis(site.kpis.take(), figures));
        }
    }
    sites.into_values().collect()
}

fn sort_worst_first(views: &mut [QueueView]) {
    // Queues with waiting customers and no ready agent come first. Then sort by the longest wait
    // relative to the service level threshold, by queue length, and finally by name.
    views.sort_by_cached_key(|view| {
        let threshold_ms =
            view.accepted_in_time.as_ref().map_or(1, |level| level.threshold_ms.max(1));
        let overdue = view.longest_wait_ms.saturating_mul(1_000) / threshold_ms;
        let alone = view.unserved().waiting > 0;
        let order = (Reverse(alone), Reverse(overdue), Reverse(view.waiting));
        (order, view.queue.clone())
    });
}

/// Returns the real-time statistics of a cell. The edge fills in `endpoints`, the node addresses
/// that clients can connect to.
pub(crate) fn realtime_stats(
    state: StateAt<'_>,
    waits: &QueuePositions,
    cell_name: &str,
    applied: LogIndex,
) -> RealtimeStats {
    let queues = queue_views_worst_first(state, waits);
    let sites = site_totals(state, &queues);
    let whole = sites.values().fold(KpiTotals::default(), |sum, (_, site)| sum.plus(site));
    let cell = CellStats {
        cell: cell_name.to_owned(),
        applied_index: applied.0,
        at_ms: state.now().0,
        waiting: sites.values().map(|(view, _)| view.waiting).sum(),
        ringing: sites.values().map(|(view, _)| view.ringing).sum(),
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
    // Conversations and totals keep the ID that their site had when they began.
    let current = |site: &SiteId| {
        let renamed = state.routing_config().and_then(|config| config.former_sites.get(site));
        renamed.unwrap_or(site).clone()
    };
    for queue in state.queues() {
        let next_wait = next_waits.get(queue.name.as_str()).copied();
        for (site, gauges) in state.gauges(&queue.name) {
            let (view, _) = sites.entry(current(site)).or_default();
            let open =
                gauges.with_bot + gauges.waiting + gauges.offered + gauges.active + gauges.on_hold;
            view.conversations +=
                count(open + gauges.waiting_asynchronous + gauges.wrap_up + gauges.quarantined);
        }
        let queued = state.waiting_by_site(&queue.name);
        for (site, gauges) in &queued {
            let (view, _) = sites.entry(current(site)).or_default();
            view.waiting += count(gauges.waiting);
            view.waiting_asynchronous += count(gauges.waiting_asynchronous);
        }
        for (site, unanswered) in state.unanswered_by_site(&queue.name) {
            let (view, sums) = sites.entry(current(&site)).or_default();
            let waiting = queued.get(&site).map_or(0, |gauges| gauges.waiting);
            view.ringing += count(unanswered.count.saturating_sub(waiting));
            sums.longest_wait_ms = sums.longest_wait_ms.max(state.now().since_ms(unanswered.since));
            sums.next_wait = longer_wait(sums.next_wait, next_wait);
        }
        for (site, totals) in queue.recent(state.now()) {
            let (_, sums) = sites.entry(current(&site)).or_default();
            sums.recent = sums.recent.plus(&totals);
            sums.next_wait = longer_wait(sums.next_wait, next_wait);
        }
    }
    sites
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
    fn next_customer_does_not_wait_if_another_cell_has_a_free_agent() {
        let wait = WaitEstimate { p50_ms: 60_000, p80_ms: 90_000 };
        let busy = QueueView { estimated_wait: Some(wait), ..QueueView::default() };
        let no_wait = Some(WaitEstimate::default());
        let free = QueueView { agents_free: 1, estimated_wait: no_wait, ..QueueView::default() };
        let merged = merge_queues([vec![busy.clone()], vec![free], vec![busy]]);
        assert_eq!(merged[0].estimated_wait, no_wait);
    }

    #[test]
    fn agent_who_is_free_only_for_another_channel_does_not_shorten_the_wait() {
        let wait = Some(WaitEstimate { p50_ms: 60_000, p80_ms: 90_000 });
        let cell = QueueView { agents_free: 1, estimated_wait: wait, ..QueueView::default() };
        assert_eq!(merge_queues([vec![cell.clone()], vec![cell]])[0].estimated_wait, wait);
    }

    #[test]
    fn restricted_customers_are_served_if_any_cell_has_an_agent_for_them() {
        let cell = |waiting, has_ready_agent| QueueView {
            waiting,
            staffing: Some(QueueStaffing { ready: 1, ..QueueStaffing::default() }),
            parts: vec![QueuePartView { waiting, has_ready_agent, ..QueuePartView::default() }],
            ..QueueView::default()
        };
        let merged = |one, other| merge_queues([vec![one], vec![other]])[0].unserved().waiting;
        assert_eq!(merged(cell(2, false), cell(1, false)), 3);
        assert_eq!(merged(cell(2, false), cell(0, true)), 0);

        let old_release = QueueView { parts: Vec::new(), ..cell(0, false) };
        assert_eq!(merged(cell(2, false), old_release.clone()), 0);
        assert_eq!(merged(old_release, cell(2, false)), 0);
    }

    #[test]
    fn service_level_is_absent_without_data() {
        let level =
            service_level(&Totals::default(), &types::routing_config::ServiceLevel::default());
        assert_eq!((level.basis_points, level.all_basis_points), (None, Vec::new()));
    }
}
