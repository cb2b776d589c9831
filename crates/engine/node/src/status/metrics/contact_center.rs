//! Contact center metrics for a cell: queues, agents and conversation outcomes.
//!
//! Only the cell's leader reports them, so a sum over all nodes counts each conversation once. A
//! scrape holds the cell state only long enough to copy a few numbers per queue. The `acd` state
//! machine derives every value from the replicated log.

use std::collections::BTreeMap;

use acd::Cell;
use acd::agent::Availability;
use acd::agent::staffing::QueueStaffing;
use acd::service_level::service_level_bp;
use acd::state::indexes::Gauges;
use acd::state::queue_stats::Totals;
use cell::actors::ReplicaView;
use platform::telemetry::metrics::{MetricDesc, MetricKind, MetricsPage};
use types::ids::{CellId, CellTime};
use types::routing_config::ServiceLevelDefinition;

/// Milliseconds per second.
const SECOND_MS: f64 = 1_000.0;
/// Basis points in a ratio of 1.
const ONE_BP: f64 = 10_000.0;

macro_rules! cell_metrics {
    ($($name:ident, $text:literal, $kind:ident, [$($label:literal),*], $help:literal;)*) => {
        $(const $name: MetricDesc = MetricDesc {
            name: $text,
            kind: MetricKind::$kind,
            help: concat!($help, " Reported only by the cell's leader."),
            labels: &[$($label),*],
        };)*
        /// All contact center metrics, in output order.
        pub(super) const METRICS: &[MetricDesc] = &[$($name),*];
    };
}

cell_metrics! {
    OPEN, "antiphon_conversations_open", Gauge, ["cell"],
        "Conversations that are still open for the customer.";
    UNROUTED, "antiphon_unrouted_oldest_seconds", Gauge, ["cell"],
        "Wait time of the oldest conversation that its ticket has not routed, or 0 if there is none.";
    OFFERED, "antiphon_conversations_offered_total", Counter, ["cell", "queue", "site"],
        "Conversations that entered a queue, by the customer's site.";
    ANSWERED, "antiphon_conversations_answered_total", Counter, ["cell", "queue", "site"],
        "Conversations that an agent accepted.";
    ABANDONED, "antiphon_conversations_abandoned_total", Counter, ["cell", "queue", "site"],
        "Conversations that the customer abandoned while waiting, including short abandons.";
    ABANDONED_SHORT, "antiphon_conversations_abandoned_short_total", Counter, ["cell", "queue", "site"],
        "Conversations abandoned before the short-abandon threshold.";
    LEFT_MESSAGE, "antiphon_conversations_left_message_total", Counter, ["cell", "queue", "site"],
        "Live chats whose customer wrote and left before an agent answered.";
    ASYNCHRONOUS, "antiphon_conversations_asynchronous_total", Counter, ["cell", "queue", "site", "event"],
        "Asynchronous conversations that `entered` a queue or were `handled`. The other conversation counters omit them.";
    MOVED, "antiphon_conversations_rerouted_total", Counter, ["cell", "queue", "site", "reason"],
        "Conversations that left their assigned agent, by reason: requeued, or transferred to \
         another queue or agent.";
    OFFERS, "antiphon_offers_total", Counter, ["cell", "queue", "site"],
        "Offers made to agents.";
    OFFERS_MISSED, "antiphon_offers_missed_total", Counter, ["cell", "queue", "site", "outcome"],
        "Offers that were not accepted, by outcome: declined, expired, rescinded by the system, \
         or cancelled because the customer left.";
    SLA_MET, "antiphon_sla_met_total", Counter, ["cell", "queue", "site"],
        "Live chats accepted within the queue's service level threshold.";
    SLA_RATIO, "antiphon_sla_ratio", Gauge, ["cell", "queue"],
        "Share of live chats accepted in time since the queue was created, by the queue's formula.";
    SLA_RECENT_RATIO, "antiphon_sla_recent_ratio", Gauge, ["cell", "queue"],
        "Share of live chats accepted in time, among the waits that ended in the last 30 minutes. \
         Absent if there are none.";
    SLA_TARGET_RATIO, "antiphon_sla_target_ratio", Gauge, ["cell", "queue"],
        "Service level target from the routing configuration.";
    SLA_THRESHOLD, "antiphon_sla_threshold_seconds", Gauge, ["cell", "queue"],
        "Service level threshold: the longest wait that counts as answered in time.";
    WAITING, "antiphon_queue_waiting", Gauge, ["cell", "queue", "site"],
        "Live chats waiting in the queue, by the customer's site.";
    WAITING_ASYNCHRONOUS, "antiphon_queue_waiting_asynchronous", Gauge, ["cell", "queue", "site"],
        "Asynchronous conversations waiting behind the live chats, by the customer's site.";
    OLDEST, "antiphon_queue_oldest_seconds", Gauge, ["cell", "queue"],
        "Wait time of the longest-waiting live chat in the queue, or 0 if none waits.";
    QUEUE_AGENTS, "antiphon_queue_agents", Gauge, ["cell", "queue", "state"],
        "Signed-in agents of this cell who can serve the queue at any overflow step, by state. \
         Sum the ready state over all cells to get the agents available to the queue. The other \
         states show why agents are unavailable.";
    WAIT, "antiphon_queue_wait_seconds", Summary, ["cell", "queue", "site"],
        "Queue wait time of accepted live chats.";
    FIRST_RESPONSE, "antiphon_first_response_seconds", Summary, ["cell", "queue", "site"],
        "Time from the start of a live chat, including any bot, to the agent's first message.";
    HANDLE, "antiphon_handle_time_seconds", Summary, ["cell", "queue", "site"],
        "Handle time, including wrap-up. The count covers conversations that ended, were \
         transferred or were requeued.";
    RATING, "antiphon_rating_score", Summary, ["cell", "queue", "site"],
        "Sum and count of the ratings of conversations, on a scale of 1 to 5.";
    REMOTE_RESERVATIONS, "antiphon_remote_reservations", Gauge, ["cell", "remote_cell"],
        "Reservations that conversations in another cell hold on this cell's agents.";
    UNREACHABLE, "antiphon_cell_unreachable_seconds", Gauge, ["cell", "remote_cell"],
        "How long another cell that shares work with this one has been unresponsive. Absent \
         while it responds.";
    AGENTS, "antiphon_agents", Gauge, ["cell", "site", "state"],
        "Signed-in agents, by the agent's site and state: ready; not_responding (ready, but \
         receives no offers on a channel after missed offers, until the agent acts); not_ready \
         (now or after the current work); suspect (the client has stopped responding); off_shift \
         (no shift has time left for more work).";
}

/// The values of the `state` label for agents.
const AGENT_STATES: [&str; 5] = ["ready", "not_ready", "suspect", "not_responding", "off_shift"];

/// A snapshot of one cell's contact center metrics.
pub(super) struct CellMetrics {
    name: String,
    open: u64,
    unrouted_ms: u64,
    queues: Vec<QueueMetrics>,
    /// The number of reservations that conversations in other cells hold on this cell's agents, by
    /// the name of the other cell.
    reservations: BTreeMap<String, usize>,
    /// How long each unresponsive cell has been unreachable, in milliseconds.
    unreachable_ms: BTreeMap<String, u64>,
    /// Agent counts by site, in the order of [`AGENT_STATES`].
    agents: BTreeMap<String, [u64; AGENT_STATES.len()]>,
}

/// A snapshot of one queue's metrics.
struct QueueMetrics {
    name: String,
    sites: BTreeMap<String, (Totals, Gauges)>,
    staffing: QueueStaffing,
    oldest_ms: u64,
    threshold_ms: u64,
    target_permille: u32,
    service_level_bp: Option<u32>,
    recent_service_level_bp: Option<u32>,
}

impl CellMetrics {
    /// Takes a snapshot from the leader's replica. `name` resolves the IDs of other cells to names.
    pub(super) fn read(cell: &str, view: &ReplicaView, name: impl Fn(CellId) -> String) -> Self {
        let now = view.now();
        let silent = view.unreachable_cells().into_iter();
        let unreachable_ms = silent.map(|(cell, ms)| (name(cell), ms)).collect();
        view.with(|state, _| Self {
            name: cell.to_owned(),
            open: state.state().meta().open,
            unrouted_ms: state.state().unrouted_since().map_or(0, |since| now.since_ms(since)),
            queues: queues(state, now),
            reservations: reservations(state, &name),
            unreachable_ms,
            agents: agents(state),
        })
    }

    /// Ends the series of each retired site once its last conversation has ended.
    pub(super) fn without_sites(mut self, is_retired: impl Fn(&str) -> bool) -> Self {
        for queue in &mut self.queues {
            queue.sites.retain(|site, (_, open)| !is_retired(site) || *open != Gauges::default());
        }
        self
    }
}

fn queues(cell: &Cell, now: CellTime) -> Vec<QueueMetrics> {
    let state = cell.state();
    let read = |record: &acd::state::queue_stats::QueueRecord, staffing: QueueStaffing| {
        let mut sites: BTreeMap<String, (Totals, Gauges)> = BTreeMap::new();
        for (site, totals) in &record.totals {
            sites.entry(site.to_string()).or_default().0 = *totals;
        }
        for (site, gauges) in state.gauges(&record.name) {
            sites.entry(site.to_string()).or_default().1 = *gauges;
        }
        let waiting = state.waiting_since(&record.name);
        let level = &record.config.service_level;
        QueueMetrics {
            name: record.name.to_string(),
            staffing,
            oldest_ms: waiting.map_or(0, |since| now.since_ms(since)),
            threshold_ms: level.threshold_ms,
            target_permille: level.target_permille,
            service_level_bp: service_level(record.totals.values(), level.definition),
            recent_service_level_bp: service_level(record.recent(now).values(), level.definition),
            sites,
        }
    };
    let queues = state.queue_staffings().map(|(record, staffing)| read(record, staffing));
    queues.collect()
}

fn service_level<'t>(
    totals: impl Iterator<Item = &'t Totals>,
    definition: ServiceLevelDefinition,
) -> Option<u32> {
    let all = totals.fold(Totals::default(), |sum, site| sum.plus(site));
    service_level_bp(&all, definition)
}

fn reservations(cell: &Cell, name: impl Fn(CellId) -> String) -> BTreeMap<String, usize> {
    let reservations = cell.state().cross_cell().reservations.iter();
    reservations.map(|(of, held)| (name(*of), held.live.len())).collect()
}

fn agents(cell: &Cell) -> BTreeMap<String, [u64; AGENT_STATES.len()]> {
    let state = cell.state();
    let mut counts: BTreeMap<String, [u64; AGENT_STATES.len()]> = BTreeMap::new();
    // Report zeros for a site with no signed-in agents, because an alert depends on them.
    for site in state.routing_config().into_iter().flat_map(|config| config.sites.keys()) {
        counts.insert(site.to_string(), [0; AGENT_STATES.len()]);
    }
    for agent in state.agents() {
        let at = match agent.availability() {
            None => continue,
            Some(Availability::Ready) => 0,
            Some(Availability::NotReady) => 1,
            Some(Availability::Unreachable) => 2,
            Some(Availability::NotResponding) => 3,
            Some(Availability::OffShift) => 4,
        };
        let site = agent.profile.site.to_string();
        counts.entry(site).or_default()[at] += 1;
    }
    counts
}

/// Writes the contact center metrics for the cells that this node leads.
pub(super) fn write(page: &mut MetricsPage, cells: &[CellMetrics]) {
    let mut open = page.metric(&OPEN);
    for cell in cells {
        open.sample(&[&cell.name], cell.open);
    }
    let mut unrouted = page.metric(&UNROUTED);
    for cell in cells {
        unrouted.sample(&[&cell.name], cell.unrouted_ms as f64 / SECOND_MS);
    }
    write_by_site(page, &OFFERED, cells, |totals| totals.entered);
    write_by_site(page, &ANSWERED, cells, |totals| totals.answered);
    write_by_site(page, &ABANDONED, cells, |totals| totals.abandoned);
    write_by_site(page, &ABANDONED_SHORT, cells, |totals| totals.abandoned_short);
    write_by_site(page, &LEFT_MESSAGE, cells, |totals| totals.left_message);
    write_by_site_and_label(page, &ASYNCHRONOUS, cells, |totals| {
        [("entered", totals.asynchronous_entered), ("handled", totals.asynchronous_handled)]
    });
    write_by_site_and_label(page, &MOVED, cells, |totals| {
        [("requeued", totals.requeued), ("transferred", totals.transferred)]
    });
    write_by_site(page, &OFFERS, cells, |totals| totals.offers);
    write_by_site_and_label(page, &OFFERS_MISSED, cells, |totals| {
        [
            ("declined", totals.offers_declined),
            ("expired", totals.offers_expired),
            ("rescinded", totals.offers_rescinded),
            ("cancelled", totals.offers_cancelled),
        ]
    });
    write_by_site(page, &SLA_MET, cells, |totals| totals.answered_in);
    write_by_queue(page, &SLA_RATIO, cells, |queue| {
        Some(f64::from(queue.service_level_bp?) / ONE_BP)
    });
    write_by_queue(page, &SLA_RECENT_RATIO, cells, |queue| {
        Some(f64::from(queue.recent_service_level_bp?) / ONE_BP)
    });
    write_by_queue(page, &SLA_TARGET_RATIO, cells, |queue| {
        Some(f64::from(queue.target_permille) / 1_000.0)
    });
    write_by_queue(page, &SLA_THRESHOLD, cells, |queue| {
        Some(queue.threshold_ms as f64 / SECOND_MS)
    });
    let mut waiting = page.metric(&WAITING);
    for_each_site(cells, |labels, (_, gauges)| {
        waiting.sample(&labels, gauges.waiting);
    });
    let mut backlog = page.metric(&WAITING_ASYNCHRONOUS);
    for_each_site(cells, |labels, (_, gauges)| {
        backlog.sample(&labels, gauges.waiting_asynchronous);
    });
    write_by_queue(page, &OLDEST, cells, |queue| Some(queue.oldest_ms as f64 / SECOND_MS));
    write_staffing(page, cells);
    write_summaries(page, &WAIT, cells, SECOND_MS, |totals| {
        (totals.answer_wait_ms, totals.answered)
    });
    write_summaries(page, &FIRST_RESPONSE, cells, SECOND_MS, |totals| {
        (totals.first_response_ms, totals.first_responses)
    });
    write_summaries(page, &HANDLE, cells, SECOND_MS, |totals| {
        (totals.handle_ms, totals.worked_on())
    });
    write_summaries(page, &RATING, cells, 1.0, |totals| (totals.rating_sum, totals.ratings));
    write_cell_metrics(page, cells);
}

/// Writes the agent counts of each queue, by state.
fn write_staffing(page: &mut MetricsPage, cells: &[CellMetrics]) {
    let mut agents = page.metric(&QUEUE_AGENTS);
    for cell in cells {
        for queue in &cell.queues {
            let QueueStaffing { ready, not_ready, not_responding, unreachable, off_shift, .. } =
                queue.staffing;
            let counts = [ready, not_ready, unreachable, not_responding, off_shift];
            for (state, count) in AGENT_STATES.iter().zip(counts) {
                agents.sample(&[&cell.name, &queue.name, state], count);
            }
        }
    }
}

/// Writes the per-cell metrics: agent capacity reserved for other cells, unreachable cells and
/// agent counts.
fn write_cell_metrics(page: &mut MetricsPage, cells: &[CellMetrics]) {
    let mut reservations = page.metric(&REMOTE_RESERVATIONS);
    for cell in cells {
        for (remote_cell, count) in &cell.reservations {
            reservations.sample(&[&cell.name, remote_cell], *count);
        }
    }
    let mut silent = page.metric(&UNREACHABLE);
    for cell in cells {
        for (other, ms) in &cell.unreachable_ms {
            silent.sample(&[&cell.name, other], *ms as f64 / SECOND_MS);
        }
    }
    let mut agents = page.metric(&AGENTS);
    for cell in cells {
        for (site, counts) in &cell.agents {
            for (state, count) in AGENT_STATES.iter().zip(counts) {
                agents.sample(&[&cell.name, site, state], *count);
            }
        }
    }
}

/// Calls the closure with the `cell`, `queue` and `site` label values and the counters for each
/// combination.
fn for_each_site(cells: &[CellMetrics], mut visit: impl FnMut([&str; 3], &(Totals, Gauges))) {
    for cell in cells {
        for queue in &cell.queues {
            for (site, numbers) in &queue.sites {
                visit([&cell.name, &queue.name, site], numbers);
            }
        }
    }
}

fn write_by_site(
    page: &mut MetricsPage,
    series: &MetricDesc,
    cells: &[CellMetrics],
    number: fn(&Totals) -> u64,
) {
    let mut samples = page.metric(series);
    for_each_site(cells, |labels, (totals, _)| {
        samples.sample(&labels, number(totals));
    });
}

/// Writes a metric by cell, queue, site and one extra label. `numbers` returns a sample for each
/// value of that label.
fn write_by_site_and_label<const N: usize>(
    page: &mut MetricsPage,
    series: &MetricDesc,
    cells: &[CellMetrics],
    numbers: fn(&Totals) -> [(&'static str, u64); N],
) {
    let mut samples = page.metric(series);
    for_each_site(cells, |[cell, queue, site], (totals, _)| {
        for (value, number) in numbers(totals) {
            samples.sample(&[cell, queue, site, value], number);
        }
    });
}

fn write_by_queue(
    page: &mut MetricsPage,
    series: &MetricDesc,
    cells: &[CellMetrics],
    number: fn(&QueueMetrics) -> Option<f64>,
) {
    let mut samples = page.metric(series);
    for cell in cells {
        for queue in &cell.queues {
            if let Some(number) = number(queue) {
                samples.sample(&[&cell.name, &queue.name], number);
            }
        }
    }
}

fn write_summaries(
    page: &mut MetricsPage,
    series: &MetricDesc,
    cells: &[CellMetrics],
    divisor: f64,
    number: fn(&Totals) -> (u64, u64),
) {
    let mut samples = page.metric(series);
    for_each_site(cells, |labels, (totals, _)| {
        let (sum, count) = number(totals);
        samples.summary(&labels, sum, divisor, count);
    });
}
