//! The router's event loop, which performs the actions that `step` decides on.
//!
//! It is only active on the serving leader, and every action completes or times out. `step` decides
//! what to send and when, and `cell_selection` picks the target cell.

use std::sync::Arc;
use std::time::Duration;

use conversation::CellHandle;
use domain::cell::across::{ASKED_MAX, AskAgent, ClaimAnswer};
use domain::cell::command::{AgentAway, ClaimAnswered, Command, Reserve};
use domain::cell::{Room, State};
use domain::ids::{AgentId, CellId, CellTime, QueueId, SiteId};
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use futures::stream::{self, FuturesUnordered, StreamExt};
use pb::raft::v1::forward_answer::Response;
use pb::raft::v1::forward_call::Request;
use pb::raft::v1::{AskAgentsRequest, AskedAgent, ForwardCall, IdleSlotsRequest, WorkKind};
use ports::Door;
use runtime::{Env, Stop, Task, WallClock};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use wire::cell::across::{
    agent_away, agent_away_to_wire, claim_answer, reserve_to_wire, settle_to_wire,
};
use wire::plan::{residency_to_wire, urgency};

use crate::choice::Kind;
use crate::step::{Act, At, Came, Facts, LOOK_MS, Router};
use crate::wait::Pace;
use crate::waiting::Errands;

/// Timeout for a request to another cell, in milliseconds.
const CALL_MS: u64 = 2_000;
/// Maximum number of work categories in one request for idle slots.
pub const KINDS_MAX: usize = 256;
/// Interval between checks for commands to propose on behalf of abandoned cells.
const STAND_IN_EVERY: Duration = Duration::from_secs(1);
/// Maximum number of in-flight proposals on behalf of an abandoned or unreachable cell.
const STAND_IN_AT_ONCE: usize = 64;

/// Provides a router with information about the other cells in the cluster.
pub trait Neighbours: Send + Sync + 'static {
    /// Returns all other active cells, in order.
    fn cells(&self) -> Vec<CellId>;
    /// Returns the cell that manages an agent, or `None` if the agent belongs to this cell.
    fn cell_of(&self, agent: &AgentId) -> Option<CellId>;
    /// Returns the cells that were permanently abandoned.
    fn given_up(&self) -> Vec<CellId>;
    /// Returns a cell's home site.
    fn site_of(&self, cell: CellId) -> Option<SiteId>;
    /// Returns true if this cell's site is unhealthy or draining.
    fn site_ails(&self) -> bool;
}

/// Provides the queue rates behind the wait estimates that a cell reports to customers.
pub trait Waits: Send + Sync + 'static {
    /// Returns a queue's service and abandonment rates, or `None` if no agent is serving it.
    fn pace(&self, state: &State, now: CellTime, queue: &QueueId) -> Option<Pace>;
}

/// The dependencies of a router.
pub struct RouterParts {
    /// The ID of the cell whose waiting conversations are routed.
    pub cell: CellId,
    /// The node's platform services, such as executors and randomness.
    pub env: Env,
    /// The wall clock that determines when shifts start and end.
    pub calendar: Arc<dyn WallClock>,
    /// The handle to the local cell.
    pub handle: CellHandle,
    /// The client for sending requests to the leaders of other cells.
    pub door: Arc<dyn Door>,
    /// Information about the other cells.
    pub neighbours: Arc<dyn Neighbours>,
    /// The source of wait estimates for the cell's queues.
    pub waits: Arc<dyn Waits>,
    /// Cancels the router's task.
    pub stop: Stop,
}

type UnderWay = BoxFuture<'static, (Act, Came)>;

/// Starts a cell's router. The returned task runs until `stop` is canceled.
pub fn start(parts: RouterParts) -> Task<()> {
    let lane = parts.env.edge.clone();
    let parts = Arc::new(parts);
    let running = Running {
        parts: parts.clone(),
        began: Instant::now(),
        under_way: FuturesUnordered::new(),
        router: Router::default(),
        errands: Errands::default(),
    };
    lane.spawn("router", async move {
        tokio::select! {
            biased;
            () = running.run() => {}
            () = parts.stand_in() => {}
            () = parts.compare() => {}
        }
    })
}

struct Running {
    parts: Arc<RouterParts>,
    began: Instant,
    under_way: FuturesUnordered<UnderWay>,
    router: Router,
    errands: Errands,
}

impl Running {
    async fn run(mut self) {
        let mut applied = self.parts.handle.view().applied();
        loop {
            self.look();
            let now = Instant::now();
            let look_at = now + Duration::from_millis(LOOK_MS);
            let now_ms = self.now_ms();
            let rests_ms = self.router.next_look_ms(now_ms) - now_ms;
            let round_at = now + Duration::from_millis(rests_ms.max(LOOK_MS));
            tokio::select! {
                biased;
                () = self.parts.stop.stopped() => return,
                Some((act, came)) = self.under_way.next() => {
                    let draw = self.parts.env.random.next_u64();
                    let at = At { now_ms: self.now_ms(), draw };
                    self.router.came(act, came, at);
                }
                changed = async {
                    sleep_until(look_at).await;
                    applied.changed().await
                } => if changed.is_err() { return },
                () = sleep_until(round_at) => {}
            }
        }
    }

    /// Starts all actions that are due. Does nothing unless this node is serving the cell.
    fn look(&mut self) {
        let parts = &self.parts;
        if !parts.handle.serves() {
            return self.router.stand_by();
        }
        let now_ms = self.now_ms();
        let cells = parts.neighbours.cells();
        let view = parts.handle.view();
        // Entries applied after this index are picked up by the next poll.
        let applied = view.with(|cell, _| cell.applied());
        let due = self.errands.after(applied, || parts.handle.due_across());
        let acts = view.with(|cell, _| {
            let cell_now = view.now_beside(cell);
            self.router.look(Facts {
                now_ms,
                cell_now,
                wall_ms: parts.calendar.now_ms(),
                state: cell.state(),
                due,
                cells: &cells,
                cell_of: &|agent| parts.neighbours.cell_of(agent),
                site_of: &|cell| parts.neighbours.site_of(cell),
                pace: &|queue| parts.waits.pace(cell.state(), cell_now, queue),
                site_ails: parts.neighbours.site_ails(),
            })
        });
        for act in acts {
            let parts = self.parts.clone();
            let done = async move {
                let came = parts.carry_out(&act).await;
                (act, came)
            };
            self.under_way.push(done.boxed());
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

impl RouterParts {
    /// Proposes the commands that abandoned cells can no longer send, until `stop` is canceled.
    async fn stand_in(&self) {
        loop {
            tokio::select! {
                biased;
                () = self.stop.stopped() => return,
                () = sleep(STAND_IN_EVERY) => {}
            }
            for gone in self.neighbours.given_up() {
                let view = self.handle.view();
                let due = match self.handle.serves() {
                    true => view.with(|cell, _| cell.state().due_in_place_of(gone)),
                    false => Vec::new(),
                };
                self.log_all(due).await;
            }
        }
    }

    /// Proposes commands on behalf of another cell that cannot send them. A command that is refused
    /// becomes due again in the next round.
    pub(crate) async fn log_all(&self, due: Vec<Command>) {
        let logged = stream::iter(due)
            .for_each_concurrent(STAND_IN_AT_ONCE, |command| self.log(command).map(drop));
        logged.await;
    }

    async fn carry_out(&self, act: &Act) -> Came {
        match act {
            Act::AskIdle(cell, kinds) => self.ask_idle(*cell, kinds).await,
            Act::Reserve(asked) => self.reserve(asked).await.unwrap_or(Came::Failed),
            Act::Settle(said) => {
                let request = Request::Settle(settle_to_wire(*said));
                match self.ask(said.offer.agent_cell, request).await {
                    Some(Response::Settled(_)) => self.log(Command::ClaimSettled(said.offer)).await,
                    _ => Came::Failed,
                }
            }
            Act::Away(cell, away) => {
                let request = Request::AgentAway(agent_away_to_wire(away));
                match self.ask(*cell, request).await {
                    Some(Response::AgentAway(_)) => Came::Done,
                    _ => Came::Failed,
                }
            }
            Act::AskAgents(cell, asked) => self.ask_agents(*cell, asked).await,
            Act::Start(start) => self.log(Command::StartClaim(start.clone())).await,
            Act::Shift(set) => self.log(Command::SetShift(set.clone())).await,
            Act::Widen(widened) => self.log(Command::WidenQueue(widened.clone())).await,
            Act::GiveUp(offer) => self.log(Command::AbandonClaim(*offer)).await,
        }
    }

    /// Queries a cell's load for all categories, splitting them into as many requests as necessary.
    async fn ask_idle(&self, cell: CellId, kinds: &[Kind]) -> Came {
        let questions = kinds.chunks(KINDS_MAX);
        let answers = join_all(questions.map(|kinds| self.rooms(cell, kinds))).await;
        let rooms: Option<Vec<Vec<Room>>> = answers.into_iter().collect();
        rooms.map_or(Came::Failed, |rooms| Came::Idle(rooms.concat()))
    }

    async fn rooms(&self, cell: CellId, kinds: &[Kind]) -> Option<Vec<Room>> {
        let asked = kinds.iter().map(|kind| WorkKind {
            queue: kind.queue.to_string(),
            channel: kind.channel.to_string(),
            widened: kind.widened.into(),
            residency: residency_to_wire(&kind.residency),
        });
        let request = Request::IdleSlots(IdleSlotsRequest {
            kinds: asked.collect(),
        });
        match self.ask(cell, request).await {
            Some(Response::IdleSlots(told)) => Some(told.rooms.iter().map(room).collect()),
            _ => None,
        }
    }

    /// Queries the presence of remote agents with work on hold, and proposes only the changes that
    /// affect that work.
    async fn ask_agents(&self, cell: CellId, asked: &[AskAgent]) -> Came {
        let agents = asked.iter().map(|asked| AskedAgent {
            agent: asked.agent.to_string(),
            session: asked.session.0,
        });
        let request = Request::AskAgents(AskAgentsRequest {
            agents: agents.collect(),
        });
        let Some(Response::AskAgents(told)) = self.ask(cell, request).await else {
            return Came::Failed;
        };
        let told = told.agents.iter().take(ASKED_MAX);
        let mut told: Vec<AgentAway> = told.filter_map(|told| agent_away(told).ok()).collect();
        let view = self.handle.view();
        view.with(|cell, _| told.retain(|told| cell.state().away_matters(told)));
        // If a proposal fails, the agent is queried again later.
        let logged = told
            .into_iter()
            .map(|told| self.log(Command::AgentAway(told)));
        join_all(logged).await;
        Came::Done
    }

    /// Requests a reservation from the agent's cell and commits the response. Returns `None` if
    /// there was no valid response or the commit failed.
    async fn reserve(&self, asked: &Reserve) -> Option<Came> {
        let offer = asked.offer;
        let request = Request::Reserve(reserve_to_wire(asked));
        let Some(Response::Claimed(said)) = self.ask(offer.agent_cell, request).await else {
            return None;
        };
        let answer = claim_answer(&said).ok()?;
        if answer == ClaimAnswer::InLine {
            return Some(Came::Claimed(answer));
        }
        let answered = ClaimAnswered {
            offer,
            answer: answer.clone(),
        };
        let logged = self.handle.act(Command::ClaimAnswered(answered)).await;
        logged.ok().map(|_| Came::Claimed(answer))
    }

    /// Sends a request to another cell's leader. Returns `None` on a refusal or timeout.
    pub(crate) async fn ask(&self, cell: CellId, request: Request) -> Option<Response> {
        let call = ForwardCall {
            group: cell.0,
            deadline_ms: CALL_MS,
            request: Some(request),
            ..ForwardCall::default()
        };
        let answer = timeout(Duration::from_millis(CALL_MS), self.door.call(call)).await;
        match answer.ok()? {
            Ok(response) => Some(response),
            Err(refusal) => {
                let reason = refusal.reason().as_str_name();
                tracing::debug!(
                    cell = self.cell.0,
                    asked = cell.0,
                    reason,
                    "another cell refused a request"
                );
                None
            }
        }
    }

    async fn log(&self, command: Command) -> Came {
        match self.handle.act(command).await {
            Ok(_) => Came::Done,
            Err(_) => Came::Failed,
        }
    }
}

/// Converts another cell's load for one category of work from its wire format.
fn room(told: &pb::raft::v1::Room) -> Room {
    Room {
        idle: told.idle,
        waiting: told.waiting,
        staffed_from: told.staffed_from.and_then(|steps| steps.try_into().ok()),
        served_from: told.served_from.and_then(|steps| steps.try_into().ok()),
        urgency: urgency(told.urgency).ok().flatten(),
        waited_ms: told.waited_ms,
        cost_ms: told.cost_ms,
    }
}
