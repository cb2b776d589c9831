//! The router's state machine, which decides what to send to other cells and when.
//!
//! It is deterministic: time, cell state, responses and random numbers are all passed in. Each
//! message is retried until a log entry records its response, and the number of in-flight actions
//! is bounded. `cell_selection` picks the target cell, and `run` performs the I/O.

use std::collections::BTreeMap;

use acd::cell_selection::REMOTE_QUEUE_MARGIN_MS;
use acd::command::{
    OverflowQueue, ReleaseReservation, RemoteAgentPresence, RequestRemoteAgent, Reserve, SetShift,
};
use acd::cross_cell::{AgentSelector, CrossCellMessage, RemoteAgentSession, ReservationReply};
use acd::limits::SetLimits;
use acd::{CellLoad, State};
use types::ids::{AgentId, CellId, CellTime, ConversationId, OfferId, QueueId, SiteId};
use types::routing_config::Residency;

use crate::cell_selection::{
    LoadReport, REPORT_TTL_MS, RefusalBackoff, RemoteQueueCounts, SelectionContext, WorkCategory,
    idle_agent_requests, queued_requests,
};
use crate::ewt::QueueRates;
use crate::limits::LimitTracker;
use crate::overflow::{OverflowController, QueueLoad};
use crate::plans::AgentPlans;
use crate::shifts::ShiftTracker;
use crate::waiting::WaitingCache;

/// Maximum interval between polls, in milliseconds. The router also polls after each state change,
/// but at most once per `POLL_INTERVAL_MS`.
pub const ROUND_MS: u64 = 250;
/// Minimum interval between polls triggered by state changes, in milliseconds.
pub const POLL_INTERVAL_MS: u64 = 20;
/// Maximum number of in-flight actions per destination, which is another cell or the local log.
/// Separate limits keep an unresponsive cell from starving the others.
pub(crate) const IN_FLIGHT_MAX: usize = 256;
/// Maximum number of in-flight messages to a cell whose last request failed. It is low because each
/// message is retried until its timeout.
const IN_FLIGHT_UNRESPONSIVE_MAX: usize = 4;
/// Maximum number of waiting conversations per category that are considered in one poll when
/// another cell has idle agents. All categories share `IN_FLIGHT_MAX`, and each gets at least one.
pub(crate) const WAITING_MAX: usize = 64;
/// Time after which an unanswered remote agent request is abandoned, in milliseconds. Two
/// round-trip times are added to it.
const REQUEST_TIMEOUT_MS: u64 = 2_000;
/// Range of the random backoff after a failed action or repeated refusals, in milliseconds.
const BACKOFF_RANGE_MS: (u64, u64) = (250, 2_000);
/// Number of consecutive refusals tolerated from a cell that reported idle agents before backing
/// off. Some are expected because other cells compete for the same slots.
const REFUSALS_MAX: u32 = 3;
/// Interval at which agent presence messages and queries are repeated, in milliseconds.
const PRESENCE_INTERVAL_MS: u64 = 1_000;
/// Interval at which a request for an assignee is repeated, in milliseconds. It can wait for days.
const ASSIGNEE_INTERVAL_MS: u64 = 1_000;

/// A message to send or a command to propose. All actions are idempotent because cells ignore
/// duplicates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RouterAction {
    /// Queries another cell's idle agent capacity for some categories of work. Completes with
    /// `ActionOutcome::Load`.
    QueryLoad(CellId, Vec<WorkCategory>),
    /// Asks another cell to reserve an agent's capacity for a local conversation, and commits the
    /// response locally. Completes with `ActionOutcome::ReservationAnswered`.
    Reserve(Reserve),
    /// Releases agent capacity that another cell reserved for a local conversation, and commits the
    /// acknowledgment locally.
    ReleaseReservation(ReleaseReservation),
    /// Notifies another cell that an agent of this cell, who handles one of its conversations, is
    /// absent.
    ReportPresence(CellId, RemoteAgentPresence),
    /// Queries another cell for the presence of its agents who have work on hold here, and commits
    /// any resulting changes locally.
    QueryPresence(CellId, Vec<RemoteAgentSession>),
    /// Commits a new request for an agent of another cell.
    CreateRequest(RequestRemoteAgent),
    /// Commits the decision to give up on a request for an agent of another cell.
    AbandonRequest(OfferId),
    /// Commits the overflow level for all conversations in a queue.
    SetOverflow(OverflowQueue),
    /// Commits a change in an agent's shift state.
    SetShift(SetShift),
    /// Commits a change in an agent's limits or earned skills.
    SetLimits(SetLimits),
}

/// The outcome of a router action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ActionOutcome {
    /// The action succeeded, and its result was committed if necessary.
    Done,
    /// The other cell's load for each category, in the order requested.
    Load(Vec<CellLoad>),
    /// The response to a reservation request. It has been committed, unless the request is still
    /// queued.
    ReservationAnswered(ReservationReply),
    /// The action was refused or timed out.
    Failed,
}

/// Identifies the subject of an action. At most one action per key is in flight.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum ActionKey {
    /// Sending, giving up on or releasing a request for an agent of another cell.
    Request(OfferId),
    /// The backoff after a failed attempt to give up on a request for an agent of another cell.
    Abandon(OfferId),
    /// Creating a remote agent request for a conversation.
    Create(ConversationId),
    /// Reporting an agent's absence to a cell.
    Presence(CellId, AgentId),
    /// Querying another cell for the presence of its agents.
    PresenceQuery(CellId),
    /// Querying another cell for its idle agent capacity.
    Load(CellId),
    /// Changing a queue's overflow level, for all customers or for those with a residency
    /// restriction.
    Queue(QueueId, Residency),
    /// Changing an agent's shift state.
    Shift(AgentId),
    /// Changing an agent's limits.
    Limits(AgentId),
}

impl RouterAction {
    fn key(&self) -> ActionKey {
        match self {
            Self::QueryLoad(cell, _) => ActionKey::Load(*cell),
            Self::Reserve(pending) => ActionKey::Request(pending.offer),
            Self::ReleaseReservation(release) => ActionKey::Request(release.offer),
            Self::ReportPresence(cell, away) => ActionKey::Presence(*cell, away.agent.clone()),
            Self::QueryPresence(cell, _) => ActionKey::PresenceQuery(*cell),
            Self::CreateRequest(start) => ActionKey::Create(start.conversation),
            Self::AbandonRequest(offer) => ActionKey::Request(*offer),
            Self::SetOverflow(overflow) => {
                ActionKey::Queue(overflow.queue.clone(), overflow.within.clone())
            }
            Self::SetLimits(set) => ActionKey::Limits(set.agent.clone()),
            Self::SetShift(set) => ActionKey::Shift(set.agent.clone()),
        }
    }

    /// Returns the key under which the action backs off after a failure. Abandoning has its own key
    /// so that it can proceed while the reservation request is backing off. Otherwise an
    /// unresponsive cell would keep the conversation from other cells for longer.
    fn backoff_key(&self) -> ActionKey {
        match self {
            Self::AbandonRequest(offer) => ActionKey::Abandon(*offer),
            action => action.key(),
        }
    }

    /// Returns the destination cell, or `None` for a local proposal.
    fn destination(&self) -> Option<CellId> {
        match self {
            Self::QueryLoad(cell, _)
            | Self::ReportPresence(cell, _)
            | Self::QueryPresence(cell, _) => Some(*cell),
            Self::Reserve(pending) => Some(pending.offer.agent_cell),
            Self::ReleaseReservation(release) => Some(release.offer.agent_cell),
            Self::CreateRequest(_)
            | Self::AbandonRequest(_)
            | Self::SetOverflow(_)
            | Self::SetLimits(_)
            | Self::SetShift(_) => None,
        }
    }
}

/// The inputs to one poll of the router.
pub struct RouterInputs<'f> {
    /// This node's monotonic time in milliseconds.
    pub now_ms: u64,
    /// The current cell time according to the leader's clock.
    pub cell_now: CellTime,
    /// The wall clock time used for shifts, in Unix milliseconds.
    pub wall_ms: u64,
    /// The local cell's state.
    pub state: &'f State,
    /// The messages that the state requires to be sent to other cells.
    pub due: &'f [CrossCellMessage],
    /// All other active cells, in order.
    pub cells: &'f [CellId],
    /// Returns the cell that manages an agent, or `None` if the agent belongs to this cell.
    pub cell_of: &'f dyn Fn(&AgentId) -> Option<CellId>,
    /// Returns another cell's home site.
    pub site_of: &'f dyn Fn(CellId) -> Option<SiteId>,
    /// Returns a local queue's service and abandonment rates, or `None` if no agent is serving it.
    pub rates: &'f dyn Fn(&QueueId) -> Option<QueueRates>,
    /// True if this cell's site is unhealthy or draining.
    pub site_unhealthy: bool,
    /// The agents' schedules and limits, or `None` while they are unknown, which suspends all
    /// changes of shifts and limits.
    pub plans: Option<&'f AgentPlans>,
}

/// The time at which an action completed, and the randomness for its backoff.
#[derive(Debug, Clone, Copy)]
pub struct CompletionContext {
    /// The monotonic time in milliseconds, on the same clock as `RouterInputs::now_ms`.
    pub now_ms: u64,
    /// A uniformly distributed 64-bit random number.
    pub random: u64,
}

/// Flow control state for one destination.
#[derive(Debug, Default)]
struct DestinationState {
    in_flight: usize,
    /// True if the last request to this destination failed.
    is_unresponsive: bool,
}

/// The routing state machine of one cell.
#[derive(Debug, Default)]
pub struct Router {
    /// The monotonic time since which this node has been serving the cell.
    serving_since_ms: Option<u64>,
    /// The in-flight actions and their start times.
    in_flight: BTreeMap<ActionKey, u64>,
    /// Flow control state for each other cell, and for the local log under `None`.
    destinations: BTreeMap<Option<CellId>, DestinationState>,
    /// The time before which each action must not be repeated.
    not_before: BTreeMap<ActionKey, u64>,
    reports: BTreeMap<CellId, LoadReport>,
    round_trips_ms: BTreeMap<CellId, u64>,
    /// Backoff state for cells that refused a category of work after reporting idle agents.
    backoffs: BTreeMap<(CellId, WorkCategory), RefusalBackoff>,
    /// For each request that waits in another cell's queue for an agent, when that cell last
    /// confirmed it.
    queued_remotely: BTreeMap<OfferId, u64>,
    waiting: WaitingCache,
    overflow: OverflowController,
    shifts: ShiftTracker,
    limits: LimitTracker,
}

impl Router {
    /// Resets the router while this node is not serving the cell. Load reports are discarded
    /// because they would be stale by the time it serves again.
    pub fn reset(&mut self) {
        self.serving_since_ms = None;
        self.reports.clear();
        self.overflow.reset();
    }

    /// Returns the actions that are due and marks them as in flight. The caller must report each
    /// outcome with `complete`.
    pub fn poll(&mut self, inputs: RouterInputs<'_>) -> Vec<RouterAction> {
        let now_ms = inputs.now_ms;
        self.serving_since_ms.get_or_insert(now_ms);
        self.not_before.retain(|_, until| *until > now_ms);
        self.backoffs.retain(|_, backoff| backoff.until_ms.saturating_add(REPORT_TTL_MS) > now_ms);
        self.queued_remotely.retain(|_, at_ms| at_ms.saturating_add(REPORT_TTL_MS) > now_ms);
        self.waiting.refresh(&inputs, &self.reports);
        // Abandon timed-out requests first. A request that is retried forever would keep its
        // conversation from all other cells.
        let mut actions: Vec<RouterAction> =
            self.timed_out_requests(&inputs).map(RouterAction::AbandonRequest).collect();
        actions.extend(misdirected_requests(&inputs).into_iter().map(RouterAction::AbandonRequest));
        let due = inputs.due.iter().filter(|due| !self.is_blocked(&action_key(due)));
        actions.extend(due.cloned().map(|due| action(&inputs, due)));
        let overflow = self.overflow.poll(&inputs, &self.reports);
        actions.extend(overflow.into_iter().map(RouterAction::SetOverflow));
        actions.extend(self.shifts.poll(&inputs).into_iter().map(RouterAction::SetShift));
        let limits = self.limits.poll(&inputs);
        actions.extend(limits.into_iter().map(RouterAction::SetLimits));
        if !inputs.cells.is_empty() {
            actions.extend(self.load_queries(&inputs));
            actions.extend(self.new_requests(&inputs).into_iter().map(RouterAction::CreateRequest));
        }
        actions.retain(|agent_action| self.try_begin(agent_action, now_ms));
        actions
    }

    /// Returns when to poll next if the state does not change: at the next round, or earlier if a
    /// backoff expires.
    pub fn next_poll_ms(&self, now_ms: u64) -> u64 {
        let round_ms = now_ms.saturating_add(ROUND_MS);
        let backoff_until = self.not_before.values().copied().filter(|until| *until > now_ms);
        backoff_until.fold(round_ms, u64::min)
    }

    /// Returns the requests to create for agents of other cells.
    ///
    /// Cells are only compared if some cell has an idle agent or some local conversation is not yet
    /// also queued in another cell. This saves work when many conversations are queued in other
    /// cells, because most polls are then triggered by a response for one of them.
    fn new_requests(&self, inputs: &RouterInputs<'_>) -> Vec<RequestRemoteAgent> {
        let any_remote_idle = self.waiting.any_remote_idle();
        if !any_remote_idle && self.waiting.all_queued_remotely() {
            return named_agent_requests(inputs);
        }
        let (asked, queued_remotely) = pending(inputs.due);
        let mut context = SelectionContext {
            local_cell: inputs.state.meta().cell,
            cells: inputs.cells,
            now_ms: inputs.now_ms,
            waiting: self.waiting.work(),
            pending: asked,
            queued_remotely,
            reports: &self.reports,
            backoffs: &self.backoffs,
            cost_ms: &|queue, cell| cost_ms(inputs, queue, cell),
            site_of: inputs.site_of,
            cached_samples: BTreeMap::new(),
        };
        let mut wanted =
            if any_remote_idle { idle_agent_requests(&mut context) } else { Vec::new() };
        let queued_remotely = queued_requests(&mut context, &wanted);
        wanted.extend(named_agent_requests(inputs));
        wanted.extend(queued_remotely);
        wanted
    }

    /// Returns load queries for the cells that were not queried recently.
    fn load_queries(&self, inputs: &RouterInputs<'_>) -> Vec<RouterAction> {
        let cells = inputs.cells.iter().copied();
        let cells = cells.filter(|cell| !self.is_blocked(&ActionKey::Load(*cell)));
        let cells: Vec<CellId> = cells.collect();
        if cells.is_empty() {
            return Vec::new();
        }
        let kinds = self.waiting.kinds(inputs);
        let pending = cells.into_iter().filter(|_| !kinds.is_empty());
        pending.map(|cell| RouterAction::QueryLoad(cell, kinds.clone())).collect()
    }

    /// Returns true if an action with this key is in flight or must not be repeated yet.
    fn is_blocked(&self, action_key: &ActionKey) -> bool {
        self.not_before.contains_key(action_key) || self.in_flight.contains_key(action_key)
    }

    fn try_begin(&mut self, action: &RouterAction, now_ms: u64) -> bool {
        let action_key = action.key();
        let destination = self.destinations.entry(action.destination()).or_default();
        let limit =
            if destination.is_unresponsive { IN_FLIGHT_UNRESPONSIVE_MAX } else { IN_FLIGHT_MAX };
        let free = destination.in_flight < limit
            && !self.not_before.contains_key(&action.backoff_key())
            && !self.in_flight.contains_key(&action_key);
        if free {
            destination.in_flight += 1;
            self.in_flight.insert(action_key, now_ms);
        }
        free
    }

    /// Returns the requests that timed out without a response. Abandoning them allows another cell
    /// to be tried.
    fn timed_out_requests(&self, inputs: &RouterInputs<'_>) -> impl Iterator<Item = OfferId> {
        let slowest_ms = self.round_trips_ms.values().max().copied().unwrap_or(0);
        let timeout_ms = REQUEST_TIMEOUT_MS + slowest_ms.saturating_mul(2);
        let then = CellTime(inputs.cell_now.0.saturating_sub(timeout_ms));
        let confirmed_after_ms = inputs.now_ms.saturating_sub(timeout_ms);
        // A new leader must send the request itself first, because an election can take longer than
        // the timeout.
        let since_ms = self.serving_since_ms.unwrap_or(inputs.now_ms);
        let has_led_long_enough = inputs.now_ms.saturating_sub(since_ms) >= timeout_ms;
        let old = self.waiting.requests_pending_since(then);
        old.filter(move |offer| {
            let at_ms = self.queued_remotely.get(offer);
            has_led_long_enough && at_ms.is_none_or(|at_ms| *at_ms < confirmed_after_ms)
        })
    }

    /// Records the outcome of an action.
    pub fn complete(
        &mut self,
        action: RouterAction,
        outcome: ActionOutcome,
        at: CompletionContext,
    ) {
        let action_key = action.key();
        let since_ms = self.in_flight.remove(&action_key).unwrap_or(at.now_ms);
        let destination = self.destinations.entry(action.destination()).or_default();
        destination.in_flight = destination.in_flight.saturating_sub(1);
        // A refusal by the local state machine does not imply that the next proposal will fail.
        destination.is_unresponsive =
            outcome == ActionOutcome::Failed && action.destination().is_some();
        let until = |ms: u64| at.now_ms.saturating_add(ms);
        let backoff_until =
            until(BACKOFF_RANGE_MS.0 + at.random % (BACKOFF_RANGE_MS.1 - BACKOFF_RANGE_MS.0));
        match (action, outcome) {
            (action, ActionOutcome::Failed) => {
                self.not_before.insert(action.backoff_key(), backoff_until);
                // Discard the cell's last report so that it attracts no more requests.
                if let Some(cell) = action.destination() {
                    self.reports.remove(&cell);
                }
            }
            (
                RouterAction::Reserve(pending),
                ActionOutcome::ReservationAnswered(ReservationReply::Queued),
            ) => {
                self.queued_remotely.insert(pending.offer, at.now_ms);
                let pause_ms = pending
                    .criteria
                    .assignee()
                    .map_or(BACKOFF_RANGE_MS.0, |_| ASSIGNEE_INTERVAL_MS);
                self.not_before.insert(action_key, until(pause_ms));
            }
            (RouterAction::ReportPresence(..) | RouterAction::QueryPresence(..), _) => {
                self.not_before.insert(action_key, until(PRESENCE_INTERVAL_MS));
            }
            (RouterAction::Reserve(pending), ActionOutcome::ReservationAnswered(answer)) => {
                let (cell, needs) = (pending.offer.agent_cell, pending.criteria);
                let no_agent = answer == ReservationReply::NoAgentAvailable;
                if needs.selector == AgentSelector::Any {
                    self.on_reservation_answered(
                        cell,
                        WorkCategory::from_criteria(&needs),
                        no_agent,
                        at.now_ms,
                        backoff_until,
                    );
                } else if no_agent {
                    self.not_before.insert(ActionKey::Create(needs.conversation), backoff_until);
                }
            }
            (RouterAction::QueryLoad(cell, kinds), ActionOutcome::Load(loads)) => {
                let report = Self::load_report(kinds, loads, at.now_ms);
                self.reports.insert(cell, report);
                let took_ms = at.now_ms.saturating_sub(since_ms);
                self.round_trips_ms.insert(cell, took_ms);
                self.not_before.insert(action_key, since_ms.saturating_add(ROUND_MS));
            }
            _ => {}
        }
    }

    /// Combines a cell's loads with the work categories that they were requested for.
    fn load_report(kinds: Vec<WorkCategory>, loads: Vec<CellLoad>, at_ms: u64) -> LoadReport {
        let mut report = LoadReport {
            at_ms,
            idle: BTreeMap::new(),
            costs_ms: BTreeMap::new(),
            queues: BTreeMap::new(),
        };
        for (kind, load) in kinds.into_iter().zip(loads) {
            let of = (kind.queue.clone(), kind.residency.clone());
            report.queues.insert(of, QueueLoad::from_cell_load(load));
            if let Some(cost_ms) = load.cost_ms {
                report.costs_ms.insert(kind.clone(), cost_ms);
            }
            report.idle.insert(kind, load.idle);
        }
        report
    }
}

impl Router {
    /// Adjusts a cell's load report after the cell granted or refused a reservation. The next
    /// report arrives soon and is trusted. A cell that refuses repeatedly, for example because its
    /// only idle agents have declined, is put into backoff.
    fn on_reservation_answered(
        &mut self,
        cell: CellId,
        category: WorkCategory,
        no_agent: bool,
        now_ms: u64,
        backoff_until_ms: u64,
    ) {
        let report = self.reports.get_mut(&cell);
        if let Some(idle) = report.and_then(|report| report.idle.get_mut(&category)) {
            *idle = if no_agent { 0 } else { idle.saturating_sub(1) };
        }
        if !no_agent {
            self.backoffs.remove(&(cell, category));
            return;
        }
        // Another cell took the slot first, so refresh the load report immediately.
        self.not_before.remove(&ActionKey::Load(cell));
        let backoff = self.backoffs.entry((cell, category)).or_default();
        backoff.refusals += 1;
        backoff.until_ms = if backoff.refusals > REFUSALS_MAX { backoff_until_ms } else { now_ms };
    }
}

/// Returns the key of the action that sends a due message.
fn action_key(due: &CrossCellMessage) -> ActionKey {
    match due {
        CrossCellMessage::Reserve(pending) => ActionKey::Request(pending.offer),
        CrossCellMessage::Release(release) => ActionKey::Request(release.offer),
        CrossCellMessage::PresenceReport(cell, away) => {
            ActionKey::Presence(*cell, away.agent.clone())
        }
        CrossCellMessage::PresenceQuery(cell, _) => ActionKey::PresenceQuery(*cell),
    }
}

/// Converts a due message to an action. For a queued request, fills in the current wait, which
/// determines its position in the remote queue.
fn action(inputs: &RouterInputs<'_>, due: CrossCellMessage) -> RouterAction {
    match due {
        CrossCellMessage::Reserve(mut pending) => {
            let (needs, cell) = (&mut pending.criteria, pending.offer.agent_cell);
            let conversation = inputs.state.conversation(needs.conversation);
            if let (Some(position), Some(found)) = (&mut needs.queue_priority, conversation) {
                let waited_ms = inputs.state.waited_ms(found, inputs.cell_now);
                let less_ms = match needs.selector {
                    AgentSelector::Any => {
                        REMOTE_QUEUE_MARGIN_MS.saturating_add(cost_ms(inputs, &needs.queue, cell))
                    }
                    // No other agent could serve it sooner, so its full wait counts in that agent's
                    // personal queue.
                    _ => 0,
                };
                position.waited_ms = waited_ms.saturating_sub(less_ms);
            }
            RouterAction::Reserve(pending)
        }
        CrossCellMessage::Release(release) => RouterAction::ReleaseReservation(release),
        CrossCellMessage::PresenceReport(cell, away) => RouterAction::ReportPresence(cell, away),
        CrossCellMessage::PresenceQuery(cell, pending) => {
            RouterAction::QueryPresence(cell, pending)
        }
    }
}

/// Returns the routing cost of serving `queue` from another cell, in milliseconds of waiting.
fn cost_ms(inputs: &RouterInputs<'_>, queue: &QueueId, cell: CellId) -> u64 {
    let rules = inputs.state.routing_config().and_then(|config| config.queues.get(queue));
    rules.map_or(0, |rules| {
        if rules.local_wait_by_site_ms.is_empty() {
            rules.local_wait_ms
        } else {
            rules.site_cost_ms((inputs.site_of)(cell).as_ref())
        }
    })
}

fn reservation_requests(due: &[CrossCellMessage]) -> impl Iterator<Item = &Reserve> {
    due.iter().filter_map(|due| match due {
        CrossCellMessage::Reserve(pending) => Some(pending),
        CrossCellMessage::Release(_)
        | CrossCellMessage::PresenceReport(..)
        | CrossCellMessage::PresenceQuery(..) => None,
    })
}

/// Returns the requests for an assignee who has moved to another cell. Their former cell would keep
/// these waiting forever.
fn misdirected_requests(inputs: &RouterInputs<'_>) -> Vec<OfferId> {
    let misdirected = reservation_requests(inputs.due).filter(|request| {
        let cell = Some(request.offer.agent_cell);
        request.criteria.assignee().is_some_and(|agent| (inputs.cell_of)(agent) != cell)
    });
    misdirected.map(|request| request.offer).collect()
}

/// Counts the pending requests for idle agents by cell, and the remotely queued requests by cell,
/// queue and priority.
fn pending(due: &[CrossCellMessage]) -> (BTreeMap<CellId, u32>, RemoteQueueCounts<'_>) {
    let (mut pending, mut queued_remotely) = (BTreeMap::new(), BTreeMap::new());
    for Reserve { offer, criteria, .. } in reservation_requests(due) {
        match criteria.queue_priority {
            None => *pending.entry(offer.agent_cell).or_default() += 1,
            Some(_) if criteria.selector != AgentSelector::Any => {}
            Some(position) => {
                let line =
                    (offer.agent_cell, &criteria.queue, position.asynchronous, position.priority);
                *queued_remotely.entry(line).or_default() += 1;
            }
        }
    }
    (pending, queued_remotely)
}

/// Returns requests for conversations that are waiting for a specific agent in another cell.
fn named_agent_requests(inputs: &RouterInputs<'_>) -> Vec<RequestRemoteAgent> {
    // The limit applies after filtering, because work also waits for local agents who are signed out.
    let waiting = inputs.state.remote_candidates_by_agent(usize::MAX).into_iter();
    waiting
        .filter_map(|(conversation, agent)| {
            Some(RequestRemoteAgent {
                conversation,
                agent_cell: (inputs.cell_of)(&agent)?,
                // A conversation that must wait until the agent is free is queued in the agent's
                // cell, in order with that cell's own conversations.
                queued: inputs.state.waits_in_personal_queue(conversation.index),
                selection: None,
            })
        })
        .take(WAITING_MAX)
        .collect()
}
