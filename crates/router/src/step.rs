//! The router's state machine, which decides what to send to other cells and when.
//!
//! It is deterministic: time, cell state, responses and random numbers are all passed in. Each
//! message is retried until a log entry records its response, and the number of in-flight actions
//! is bounded. `cell_selection` picks the target cell, and `run` performs the I/O.

use std::collections::BTreeMap;

use domain::cell::across::{AskAgent, ClaimAnswer, Due, Who};
use domain::cell::choice::IN_LINE_MARGIN_MS;
use domain::cell::command::{AgentAway, Reserve, SetShift, Settle, StartClaim, WidenQueue};
use domain::cell::{Room, State};
use domain::ids::{AgentId, CellId, CellTime, ConversationId, OfferId, QueueId, SiteId};
use domain::plan::Residency;

use crate::choice::{FRESH_MS, Kind, LinesJoined, Report, Rest, Seen, claims, claims_in_line};
use crate::shifts::Shifts;
use crate::wait::Pace;
use crate::waiting::Waiting;
use crate::widen::{Line, Widening};

/// Maximum interval between polls, in milliseconds. The router also polls after each state change,
/// but at most once per `POLL_INTERVAL_MS`.
pub const ROUND_MS: u64 = 250;
/// Minimum interval between polls triggered by state changes, in milliseconds.
pub const LOOK_MS: u64 = 20;
/// Maximum number of in-flight actions per destination, which is another cell or the local log.
/// Separate limits keep an unresponsive cell from starving the others.
pub(crate) const UNDER_WAY_MAX: usize = 256;
/// Maximum number of in-flight messages to a cell whose last request failed. It is low because each
/// message is retried until its timeout.
const TO_SILENT_MAX: usize = 4;
/// Maximum number of waiting conversations per category that are considered in one poll when
/// another cell has idle agents. All categories share `IN_FLIGHT_MAX`, and each gets at least one.
pub(crate) const WAITING_MAX: usize = 64;
/// Time after which an unanswered remote agent request is abandoned, in milliseconds. Two
/// round-trip times are added to it.
const CLAIM_MS: u64 = 2_000;
/// Range of the random backoff after a failed action or repeated refusals, in milliseconds.
const REST_MS: (u64, u64) = (250, 2_000);
/// Number of consecutive refusals tolerated from a cell that reported idle agents before backing
/// off. Some are expected because other cells compete for the same slots.
const REFUSED_MAX: u32 = 3;
/// Interval at which agent presence messages and queries are repeated, in milliseconds.
const AWAY_EVERY_MS: u64 = 1_000;

/// A message to send or a command to propose. All actions are idempotent because cells ignore
/// duplicates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Act {
    /// Queries another cell's idle slots for some categories of work. Completes with
    /// `ActionOutcome::Load`.
    AskIdle(CellId, Vec<Kind>),
    /// Requests a reservation from an agent's cell and commits the response locally. Completes with
    /// `ActionOutcome::ReservationAnswered`.
    Reserve(Reserve),
    /// Releases a reservation in the agent's cell and commits the acknowledgment locally.
    Settle(Settle),
    /// Notifies a conversation's cell that its remote agent is absent.
    Away(CellId, AgentAway),
    /// Queries another cell for the presence of its agents who have work on hold here, and commits
    /// any resulting changes locally.
    AskAgents(CellId, Vec<AskAgent>),
    /// Commits a new remote agent request.
    Start(StartClaim),
    /// Commits the abandonment of a remote agent request.
    GiveUp(OfferId),
    /// Commits the overflow level for all conversations in a queue.
    Widen(WidenQueue),
    /// Commits a change in an agent's shift state.
    Shift(SetShift),
}

/// The outcome of a router action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Came {
    /// The action succeeded, and its result was committed if necessary.
    Done,
    /// The other cell's load for each category, in the order requested.
    Idle(Vec<Room>),
    /// The response to a reservation request. It has been committed, unless the request is still
    /// queued.
    Claimed(ClaimAnswer),
    /// The action was refused or timed out.
    Failed,
}

/// Identifies the subject of an action. At most one action per key is in flight.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum About {
    /// Reserving, abandoning or releasing a remote agent request.
    Claim(OfferId),
    /// The backoff after a failed attempt to abandon a request.
    GivingUp(OfferId),
    /// Creating a remote agent request for a conversation.
    Start(ConversationId),
    /// Reporting an agent's absence to a cell.
    Away(CellId, AgentId),
    /// Querying another cell for the presence of its agents.
    Agents(CellId),
    /// Querying another cell for its idle slots.
    Idle(CellId),
    /// Changing a queue's overflow level, for all customers or for those with a residency
    /// restriction.
    Queue(QueueId, Residency),
    /// Changing an agent's shift state.
    Shift(AgentId),
}

impl Act {
    fn about(&self) -> About {
        match self {
            Self::AskIdle(cell, _) => About::Idle(*cell),
            Self::Reserve(asked) => About::Claim(asked.offer),
            Self::Settle(said) => About::Claim(said.offer),
            Self::Away(cell, away) => About::Away(*cell, away.agent.clone()),
            Self::AskAgents(cell, _) => About::Agents(*cell),
            Self::Start(start) => About::Start(start.conversation),
            Self::GiveUp(offer) => About::Claim(*offer),
            Self::Widen(widened) => About::Queue(widened.queue.clone(), widened.within.clone()),
            Self::Shift(set) => About::Shift(set.agent.clone()),
        }
    }

    /// Returns the key under which the action backs off after a failure. Abandoning has its own key
    /// so that it can proceed while the reservation request is backing off. Otherwise an
    /// unresponsive cell would keep the conversation from other cells for longer.
    fn rests_as(&self) -> About {
        match self {
            Self::GiveUp(offer) => About::GivingUp(*offer),
            act => act.about(),
        }
    }

    /// Returns the destination cell, or `None` for a local proposal.
    fn to(&self) -> Option<CellId> {
        match self {
            Self::AskIdle(cell, _) | Self::Away(cell, _) | Self::AskAgents(cell, _) => Some(*cell),
            Self::Reserve(asked) => Some(asked.offer.agent_cell),
            Self::Settle(said) => Some(said.offer.agent_cell),
            Self::Start(_) | Self::GiveUp(_) | Self::Widen(_) | Self::Shift(_) => None,
        }
    }
}

/// The inputs to one poll of the router.
pub struct Facts<'f> {
    /// This node's monotonic time in milliseconds.
    pub now_ms: u64,
    /// The current cell time according to the leader's clock.
    pub cell_now: CellTime,
    /// The wall clock time used for shifts, in Unix milliseconds.
    pub wall_ms: u64,
    /// The local cell's state.
    pub state: &'f State,
    /// The messages that the state requires to be sent to other cells.
    pub due: &'f [Due],
    /// All other active cells, in order.
    pub cells: &'f [CellId],
    /// Returns the cell that manages an agent, or `None` if the agent belongs to this cell.
    pub cell_of: &'f dyn Fn(&AgentId) -> Option<CellId>,
    /// Returns another cell's home site.
    pub site_of: &'f dyn Fn(CellId) -> Option<SiteId>,
    /// Returns a local queue's service and abandonment rates, or `None` if no agent is serving it.
    pub pace: &'f dyn Fn(&QueueId) -> Option<Pace>,
    /// True if this cell's site is unhealthy or draining.
    pub site_ails: bool,
}

/// The time at which an action completed, and the randomness for its backoff.
#[derive(Debug, Clone, Copy)]
pub struct At {
    /// The monotonic time in milliseconds, on the same clock as `RouterInputs::now_ms`.
    pub now_ms: u64,
    /// A uniformly distributed 64-bit random number.
    pub draw: u64,
}

/// Flow control state for one destination.
#[derive(Debug, Default)]
struct Way {
    under_way: usize,
    /// True if the last request to this destination failed.
    is_silent: bool,
}

/// The routing state machine of one cell.
#[derive(Debug, Default)]
pub struct Router {
    /// The monotonic time since which this node has been serving the cell.
    serves_since_ms: Option<u64>,
    /// The in-flight actions and their start times.
    busy: BTreeMap<About, u64>,
    /// Flow control state for each other cell, and for the local log under `None`.
    ways: BTreeMap<Option<CellId>, Way>,
    /// The time before which each action must not be repeated.
    held: BTreeMap<About, u64>,
    reports: BTreeMap<CellId, Report>,
    round_trips_ms: BTreeMap<CellId, u64>,
    /// Backoff state for cells that refused a category of work after reporting idle agents.
    resting: BTreeMap<(CellId, Kind), Rest>,
    /// When the agent's cell last confirmed that each request is in its queue.
    in_line: BTreeMap<OfferId, u64>,
    waiting: Waiting,
    widening: Widening,
    shifts: Shifts,
}

impl Router {
    /// Resets the router while this node is not serving the cell. Load reports are discarded
    /// because they would be stale by the time it serves again.
    pub fn stand_by(&mut self) {
        self.serves_since_ms = None;
        self.reports.clear();
        self.widening.stand_by();
    }

    /// Returns the actions that are due and marks them as in flight. The caller must report each
    /// outcome with `complete`.
    pub fn look(&mut self, facts: Facts<'_>) -> Vec<Act> {
        let now_ms = facts.now_ms;
        self.serves_since_ms.get_or_insert(now_ms);
        self.held.retain(|_, until| *until > now_ms);
        self.resting
            .retain(|_, rest| rest.until_ms.saturating_add(FRESH_MS) > now_ms);
        self.in_line
            .retain(|_, at_ms| at_ms.saturating_add(FRESH_MS) > now_ms);
        self.waiting.look(&facts, &self.reports);
        // Abandon timed-out requests first. A request that is retried forever would keep its
        // conversation from all other cells.
        let mut acts: Vec<Act> = self.too_old(&facts).map(Act::GiveUp).collect();
        let due = facts.due.iter().filter(|due| !self.rests(&about(due)));
        acts.extend(due.cloned().map(|due| act(&facts, due)));
        let widened = self.widening.look(&facts, &self.reports);
        acts.extend(widened.into_iter().map(Act::Widen));
        acts.extend(self.shifts.look(&facts).into_iter().map(Act::Shift));
        if !facts.cells.is_empty() {
            acts.extend(self.ask_for_idle(&facts));
            acts.extend(self.wanted(&facts).into_iter().map(Act::Start));
        }
        acts.retain(|act| self.begins(act, now_ms));
        acts
    }

    /// Returns when to poll next if the state does not change: at the next round, or earlier if a
    /// backoff expires.
    pub fn next_look_ms(&self, now_ms: u64) -> u64 {
        let round_ms = now_ms.saturating_add(ROUND_MS);
        let rested = self.held.values().copied().filter(|until| *until > now_ms);
        rested.fold(round_ms, u64::min)
    }

    /// Returns the remote agent requests to create.
    ///
    /// Cells are only compared if some cell has an idle agent or some local conversation is not yet
    /// queued remotely. This saves work when many conversations are queued remotely, because most
    /// polls are then triggered by a response for one of them.
    fn wanted(&self, facts: &Facts<'_>) -> Vec<StartClaim> {
        let is_anybody_idle = self.waiting.is_anybody_idle();
        if !is_anybody_idle && self.waiting.stands_elsewhere() {
            return named(facts);
        }
        let (asked, in_line) = asked(facts.due);
        let mut seen = Seen {
            own: facts.state.meta().cell,
            cells: facts.cells,
            now_ms: facts.now_ms,
            waiting: self.waiting.work(),
            asked,
            in_line,
            reports: &self.reports,
            resting: &self.resting,
            cost_ms: &|queue, cell| cost_ms(facts, queue, cell),
            site_of: facts.site_of,
            told: BTreeMap::new(),
        };
        let mut wanted = match is_anybody_idle {
            true => claims(&mut seen),
            false => Vec::new(),
        };
        let in_line = claims_in_line(&mut seen, &wanted);
        wanted.extend(named(facts));
        wanted.extend(in_line);
        wanted
    }

    /// Returns load queries for the cells that were not queried recently.
    fn ask_for_idle(&self, facts: &Facts<'_>) -> Vec<Act> {
        let cells = facts.cells.iter().copied();
        let cells = cells.filter(|cell| !self.rests(&About::Idle(*cell)));
        let cells: Vec<CellId> = cells.collect();
        if cells.is_empty() {
            return Vec::new();
        }
        let kinds = self.waiting.kinds(facts);
        let asked = cells.into_iter().filter(|_| !kinds.is_empty());
        asked
            .map(|cell| Act::AskIdle(cell, kinds.clone()))
            .collect()
    }

    /// Returns true if an action with this key is in flight or must not be repeated yet.
    fn rests(&self, about: &About) -> bool {
        self.held.contains_key(about) || self.busy.contains_key(about)
    }

    fn begins(&mut self, act: &Act, now_ms: u64) -> bool {
        let about = act.about();
        let way = self.ways.entry(act.to()).or_default();
        let places = match way.is_silent {
            true => TO_SILENT_MAX,
            false => UNDER_WAY_MAX,
        };
        let free = way.under_way < places
            && !self.held.contains_key(&act.rests_as())
            && !self.busy.contains_key(&about);
        if free {
            way.under_way += 1;
            self.busy.insert(about, now_ms);
        }
        free
    }

    /// Returns the requests that timed out without a response. Abandoning them allows another cell
    /// to be tried.
    fn too_old(&self, facts: &Facts<'_>) -> impl Iterator<Item = OfferId> {
        let slowest_ms = self.round_trips_ms.values().max().copied().unwrap_or(0);
        let patience_ms = CLAIM_MS + slowest_ms.saturating_mul(2);
        let then = CellTime(facts.cell_now.0.saturating_sub(patience_ms));
        let heard_ms = facts.now_ms.saturating_sub(patience_ms);
        // A new leader must send the request itself first, because an election can take longer than
        // the timeout.
        let since_ms = self.serves_since_ms.unwrap_or(facts.now_ms);
        let has_asked = facts.now_ms.saturating_sub(since_ms) >= patience_ms;
        let old = self.waiting.asked_before(then);
        old.filter(move |offer| {
            let at_ms = self.in_line.get(offer);
            has_asked && at_ms.is_none_or(|at_ms| *at_ms < heard_ms)
        })
    }

    /// Records the outcome of an action.
    pub fn came(&mut self, act: Act, came: Came, at: At) {
        let about = act.about();
        let since_ms = self.busy.remove(&about).unwrap_or(at.now_ms);
        let way = self.ways.entry(act.to()).or_default();
        way.under_way = way.under_way.saturating_sub(1);
        // A refusal by the local state machine does not imply that the next proposal will fail.
        way.is_silent = came == Came::Failed && act.to().is_some();
        let until = |ms: u64| at.now_ms.saturating_add(ms);
        let rested = until(REST_MS.0 + at.draw % (REST_MS.1 - REST_MS.0));
        match (act, came) {
            (act, Came::Failed) => {
                self.held.insert(act.rests_as(), rested);
                // Discard the cell's last report so that it attracts no more requests.
                if let Some(cell) = act.to() {
                    self.reports.remove(&cell);
                }
            }
            (Act::Reserve(asked), Came::Claimed(ClaimAnswer::InLine)) => {
                self.in_line.insert(asked.offer, at.now_ms);
                self.held.insert(about, until(REST_MS.0));
            }
            (Act::Away(..) | Act::AskAgents(..), _) => {
                self.held.insert(about, until(AWAY_EVERY_MS));
            }
            (Act::Reserve(asked), Came::Claimed(answer)) => {
                let (cell, needs) = (asked.offer.agent_cell, asked.needs);
                let nobody = answer == ClaimAnswer::NobodyFree;
                if needs.who == Who::Anybody {
                    self.answered((cell, Kind::of(&needs)), nobody, (at.now_ms, rested));
                } else if nobody {
                    self.held.insert(About::Start(needs.conversation), rested);
                }
            }
            (Act::AskIdle(cell, kinds), Came::Idle(rooms)) => {
                let mut report = Report {
                    at_ms: at.now_ms,
                    idle: BTreeMap::new(),
                    costs_ms: BTreeMap::new(),
                    lines: BTreeMap::new(),
                };
                for (kind, room) in kinds.into_iter().zip(rooms) {
                    let of = (kind.queue.clone(), kind.residency.clone());
                    report.lines.insert(of, Line::of(room));
                    if let Some(cost_ms) = room.cost_ms {
                        report.costs_ms.insert(kind.clone(), cost_ms);
                    }
                    report.idle.insert(kind, room.idle);
                }
                self.reports.insert(cell, report);
                let took_ms = at.now_ms.saturating_sub(since_ms);
                self.round_trips_ms.insert(cell, took_ms);
                self.held.insert(about, since_ms.saturating_add(ROUND_MS));
            }
            _ => {}
        }
    }
}

impl Router {
    /// Adjusts a cell's load report after the cell granted or refused a reservation. The next
    /// report arrives soon and is trusted. A cell that refuses repeatedly, for example because its
    /// only idle agents have declined, is put into backoff.
    fn answered(&mut self, of: (CellId, Kind), nobody: bool, (now_ms, rested_ms): (u64, u64)) {
        let report = self.reports.get_mut(&of.0);
        if let Some(idle) = report.and_then(|report| report.idle.get_mut(&of.1)) {
            *idle = if nobody { 0 } else { idle.saturating_sub(1) };
        }
        if !nobody {
            self.resting.remove(&of);
            return;
        }
        // Another cell took the slot first, so refresh the load report immediately.
        self.held.remove(&About::Idle(of.0));
        let rest = self.resting.entry(of).or_default();
        rest.refused += 1;
        rest.until_ms = if rest.refused > REFUSED_MAX {
            rested_ms
        } else {
            now_ms
        };
    }
}

/// Returns the key of the action that sends a due message.
fn about(due: &Due) -> About {
    match due {
        Due::Reserve(asked) => About::Claim(asked.offer),
        Due::Settle(said) => About::Claim(said.offer),
        Due::Away(cell, away) => About::Away(*cell, away.agent.clone()),
        Due::Ask(cell, _) => About::Agents(*cell),
    }
}

/// Converts a due message to an action. For a queued request, fills in the current wait, which
/// determines its position in the remote queue.
fn act(facts: &Facts<'_>, due: Due) -> Act {
    match due {
        Due::Reserve(mut asked) => {
            let (needs, cell) = (&mut asked.needs, asked.offer.agent_cell);
            let conversation = facts.state.conversation(needs.conversation);
            if let (Some(place), Some(found)) = (&mut needs.place, conversation) {
                let waited_ms = facts.state.waited_ms(found, facts.cell_now);
                let less_ms = match needs.who {
                    Who::Anybody => {
                        IN_LINE_MARGIN_MS.saturating_add(cost_ms(facts, &needs.queue, cell))
                    }
                    // No other agent could serve it sooner, so its full wait counts in that agent's
                    // personal queue.
                    Who::Named(_) | Who::Owner(_) => 0,
                };
                place.waited_ms = waited_ms.saturating_sub(less_ms);
            }
            Act::Reserve(asked)
        }
        Due::Settle(said) => Act::Settle(said),
        Due::Away(cell, away) => Act::Away(cell, away),
        Due::Ask(cell, asked) => Act::AskAgents(cell, asked),
    }
}

/// Returns the routing cost of serving `queue` from another cell, in milliseconds of waiting.
fn cost_ms(facts: &Facts<'_>, queue: &QueueId, cell: CellId) -> u64 {
    let rules = facts.state.plan().and_then(|plan| plan.queues.get(queue));
    rules.map_or(0, |rules| match rules.elsewhere_at_ms.is_empty() {
        true => rules.elsewhere_ms,
        false => rules.cost_at_ms((facts.site_of)(cell).as_ref()),
    })
}

fn asked_for(due: &[Due]) -> impl Iterator<Item = &Reserve> {
    due.iter().filter_map(|due| match due {
        Due::Reserve(asked) => Some(asked),
        Due::Settle(_) | Due::Away(..) | Due::Ask(..) => None,
    })
}

/// Counts the pending requests for idle agents by cell, and the remotely queued requests by cell,
/// queue and priority.
fn asked(due: &[Due]) -> (BTreeMap<CellId, u32>, LinesJoined<'_>) {
    let (mut asked, mut in_line) = (BTreeMap::new(), BTreeMap::new());
    for Reserve { offer, needs, .. } in asked_for(due) {
        match needs.place {
            None => *asked.entry(offer.agent_cell).or_default() += 1,
            Some(_) if needs.who != Who::Anybody => {}
            Some(place) => {
                let line = (offer.agent_cell, &needs.queue, place.urgency);
                *in_line.entry(line).or_default() += 1;
            }
        }
    }
    (asked, in_line)
}

/// Returns requests for conversations that are waiting for a specific agent in another cell.
fn named(facts: &Facts<'_>) -> Vec<StartClaim> {
    let waiting = facts.state.claimable_by_name(WAITING_MAX).into_iter();
    waiting
        .filter_map(|(conversation, agent)| {
            Some(StartClaim {
                conversation,
                agent_cell: (facts.cell_of)(&agent)?,
                // A conversation that must wait until the agent is free is queued in the agent's
                // cell, in order with that cell's own conversations.
                in_line: facts.state.waits_in_own_line(conversation.index),
                choice: None,
            })
        })
        .collect()
}
