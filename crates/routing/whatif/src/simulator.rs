//! The contact center simulator: real ACD state machines and routers, driven by simulated customers
//! and agents.
//!
//! The simulator makes no routing decisions. Every offer, remote agent request and refusal comes
//! from production code, and messages between cells are delayed. Message loss and leader failure
//! are covered by the `sim` crate instead.

mod cells;
mod handling;
mod monitor;
mod staffing;
mod wait_estimates;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use acd::command::{Command, Entry, IntakeMatches, Open, OutOfHours, Route};
use acd::cross_cell::ReservationReply;
use acd::event::Event as AcdEvent;
use acd::reply::{CommandResult, Reply};
use acd::ticket_routing::Assignee;
use acd::{Applied, Cell};
use opening_hours::Hours;
use platform::Random;
use router::parse_all_hours;
use router::step::{
    ActionOutcome, CompletionContext, POLL_INTERVAL_MS, RouterAction, RouterInputs,
};
use types::ids::{AgentId, CellId, CustomerKey, HoursId, RequestId};
use types::routing_config::RoutingConfig;

use crate::event_queue::EventQueue;
use crate::metrics::{CustomerOutcome, RunResult};
use crate::workload::Workload;
use cells::{SimulatedCell, action_outcome, response_command};
use handling::{CustomerState, PendingOffer, ScheduledAction, ScriptPosition};
use monitor::RoutingMonitor;
pub use monitor::RoutingStats;
use wait_estimates::{EwtHitCounts, WaitEstimators};

/// The simulated latencies between cells.
#[derive(Debug, Clone, Copy)]
pub struct CellLatency {
    /// The round-trip time between two cell leaders, in milliseconds.
    pub round_trip_ms: u64,
    /// The time to commit, on a quorum of voters, a log entry of a request for another cell's
    /// agent, in milliseconds.
    pub commit_ms: u64,
}

/// The configuration of a simulation run.
pub struct SimulationConfig {
    /// The routing configuration, which all cells use.
    pub routing_config: Arc<RoutingConfig>,
    /// The number of cells.
    pub cells: usize,
    /// The latencies between cells. `None` disables cross-cell routing.
    pub latency: Option<CellLatency>,
    /// The random seed for the routers' backoff delays.
    pub seed: u64,
    /// The wall-clock time at which the run starts, in Unix milliseconds. Business hours and shifts
    /// depend on it.
    pub start_wall_ms: u64,
}

/// A scheduled simulation event.
enum SimulationEvent {
    QueuePause(usize),
    DutyChange(usize),
    Reassignment(usize),
    Arrival(usize),
    PatienceExpired(usize),
    /// An agent responds to an offer.
    OfferResponse(Box<PendingOffer>),
    ScriptedAction(Box<ScheduledAction>),
    WrapUpDone(usize),
    Tick(usize),
    RouterPoll(usize),
    /// A message from a cell's router, such as a request for an agent, reaches its target cell.
    ActionArrives(usize, Box<RouterAction>),
    /// The result of a router action returns to the originating cell and is logged there.
    ActionReturns(usize, Box<(RouterAction, ActionOutcome)>),
}

/// A callback that observes each applied log entry and its result.
pub type EntryObserver<'h> = &'h mut dyn FnMut(&Cell, &Entry, &Applied);

struct Simulator<'p> {
    workload: &'p Workload,
    config: &'p SimulationConfig,
    observer: EntryObserver<'p>,
    hours: BTreeMap<HoursId, Arc<Hours>>,
    agent_indexes: BTreeMap<AgentId, usize>,
    random: Random,
    now_ms: u64,
    requests: u64,
    event_queue: EventQueue<SimulationEvent>,
    cells: Vec<SimulatedCell>,
    customer_states: Vec<CustomerState>,
    progress: Vec<ScriptPosition>,
    /// Indexes of the agents who will log out once their current work ends.
    leaving: BTreeSet<usize>,
    result: RunResult,
    /// Collects routing quality statistics, such as agents who are idle while work waits, if
    /// monitoring is enabled.
    monitor: Option<RoutingMonitor>,
    estimators: Vec<WaitEstimators>,
    /// The estimated wait time (EWT) quoted to each customer, in milliseconds.
    quoted_wait_ms: Vec<Option<u64>>,
    ewt_accuracy: EwtHitCounts,
}

/// Runs a simulation and returns the outcome for every customer.
pub fn simulate(workload: &Workload, config: &SimulationConfig) -> RunResult {
    simulate_observed(workload, config, &mut |_, _, _| {})
}

/// Runs a simulation and calls `observer` with each applied log entry and the resulting cell state.
pub fn simulate_observed(
    workload: &Workload,
    config: &SimulationConfig,
    observer: EntryObserver<'_>,
) -> RunResult {
    let mut simulator = Simulator::new(workload, config, observer);
    simulator.run();
    simulator.result
}

/// Runs a simulation, calls `observer` with each applied log entry, and also returns routing
/// statistics. This is slower, because the state machine's invariants are checked after every
/// entry.
pub fn simulate_monitored(
    workload: &Workload,
    config: &SimulationConfig,
    observer: EntryObserver<'_>,
) -> (RunResult, RoutingStats) {
    let mut simulator = Simulator::new(workload, config, observer);
    simulator.monitor = Some(RoutingMonitor::new(config));
    simulator.cells.iter_mut().for_each(SimulatedCell::watch);
    simulator.run();
    let watched = simulator.monitor.as_ref().map(RoutingMonitor::stats);
    let stats = RoutingStats {
        p80_hit_rate: simulator.ewt_accuracy.hit_rate(),
        broken_rules: simulator.cells.iter().map(|seat| seat.violations).sum(),
        ..watched.unwrap_or_default()
    };
    (simulator.result, stats)
}

impl<'p> Simulator<'p> {
    /// Creates a simulator in its initial state, before any arrivals.
    fn new(
        workload: &'p Workload,
        config: &'p SimulationConfig,
        observer: EntryObserver<'p>,
    ) -> Self {
        Self {
            workload,
            config,
            observer,
            hours: parse_all_hours(&config.routing_config),
            agent_indexes: (0..)
                .zip(&workload.agents)
                .map(|(at, agent)| (agent.name.clone(), at))
                .collect(),
            random: Random::from_seed(config.seed),
            now_ms: 0,
            requests: 0,
            event_queue: EventQueue::default(),
            cells: (0..config.cells).map(|at| SimulatedCell::new(at, config.cells)).collect(),
            customer_states: vec![CustomerState::Absent; workload.customers.len()],
            progress: vec![ScriptPosition::default(); workload.customers.len()],
            leaving: BTreeSet::new(),
            result: RunResult {
                outcomes: vec![CustomerOutcome::default(); workload.customers.len()],
                busy_ms: vec![0; workload.agents.len()],
                queues: vec![None; workload.customers.len()],
            },
            monitor: None,
            estimators: (0..config.cells).map(|_| WaitEstimators::default()).collect(),
            quoted_wait_ms: vec![None; workload.customers.len()],
            ewt_accuracy: EwtHitCounts::default(),
        }
    }
}

impl Simulator<'_> {
    /// Processes events until none remain.
    fn run(&mut self) {
        self.initialize();
        while let Some((now_ms, event)) = self.event_queue.pop() {
            self.now_ms = now_ms;
            self.step(event);
        }
    }

    /// Applies the routing configuration to every cell and schedules the workload.
    fn initialize(&mut self) {
        for cell in 0..self.cells.len() {
            let config = cells::adopt_config(self.config.routing_config.clone());
            let _ = self.propose(cell, config);
        }
        let Workload { pauses, duty_changes, reassignments, customers, .. } = self.workload;
        let pauses = (0..).zip(pauses);
        let pauses = pauses.map(|(at, pause)| (pause.at_ms, SimulationEvent::QueuePause(at)));
        let duty_changes = (0..).zip(duty_changes);
        let duty_changes =
            duty_changes.map(|(at, duty)| (duty.at_ms, SimulationEvent::DutyChange(at)));
        let reassignments = (0..).zip(reassignments);
        let reassignments =
            reassignments.map(|(at, grouped)| (grouped.at_ms, SimulationEvent::Reassignment(at)));
        let customers = (0..).zip(customers);
        let customers =
            customers.map(|(at, customer)| (customer.at_ms, SimulationEvent::Arrival(at)));
        let known = pauses.chain(duty_changes).chain(reassignments).chain(customers);
        self.event_queue.schedule_all(known);
    }

    fn step(&mut self, event: SimulationEvent) {
        match event {
            SimulationEvent::QueuePause(at) => self.on_queue_pause(at),
            SimulationEvent::DutyChange(at) => self.on_duty_change(at),
            SimulationEvent::Reassignment(at) => self.on_reassignment(at),
            SimulationEvent::Arrival(customer) => self.on_arrival(customer),
            SimulationEvent::PatienceExpired(customer) => self.on_patience_expired(customer),
            SimulationEvent::OfferResponse(request) => self.on_offer_response(*request),
            SimulationEvent::ScriptedAction(doing) => self.on_scripted_action(*doing),
            SimulationEvent::WrapUpDone(customer) => self.on_wrap_up_done(customer),
            SimulationEvent::Tick(cell) => self.tick(cell),
            SimulationEvent::RouterPoll(cell) => {
                if self.cells[cell].take_due_poll(self.now_ms) {
                    self.poll_router(cell);
                }
            }
            SimulationEvent::ActionArrives(from, action) => self.on_action_arrival(from, *action),
            SimulationEvent::ActionReturns(cell, message) => {
                let (action, outcome) = *message;
                self.on_action_return(cell, action, outcome);
            }
        }
    }

    fn next_request_id(&mut self) -> RequestId {
        self.requests += 1;
        RequestId::new(&self.requests.to_string()).expect("digits")
    }

    fn on_arrival(&mut self, at: usize) {
        let customer = self.workload.customers[at];
        let contact = &self.workload.contacts[customer.contact];
        let config = &self.config.routing_config;
        // Clients follow the active routing configuration and send only the attributes that it
        // declares.
        let message = contact.attributes.iter();
        let message = message.filter(|message| config.check_attribute(message).is_ok());
        let ticket = self.workload.scripts.get(at).and_then(|script| script.ticket.clone());
        let mut open = Open {
            asynchronous: ticket.is_some(),
            gets_ticket: ticket.is_some(),
            queue: contact.queue.clone(),
            language: contact.language.clone(),
            topics: contact.topics.clone(),
            attributes: message.cloned().collect(),
            hook_result: contact.hook_decision.clone().map(Box::new),
            intake_matches: Some(Box::new(IntakeMatches {
                config_version: cells::CONFIG_VERSION,
                rows: contact.matching_rules.clone(),
            })),
            ..Open::new(
                self.next_request_id(),
                contact.account.clone(),
                CustomerKey::new(&at.to_string()).expect("digits"),
                contact.site.clone(),
            )
        };
        open.closed = self.out_of_hours(contact.cell, &open);
        if open.closed.is_none() {
            open.last_agent = self.previous_agent(at, contact.cell, &open);
        }
        // Schedule the abandonment before any offer, so that it wins a tie with an agent's accept.
        let leaves_ms = self.now_ms + customer.patience_ms;
        self.event_queue.schedule(leaves_ms, SimulationEvent::PatienceExpired(at));
        if let Ok(CommandResult::Opened(opened)) = self.propose(contact.cell, Command::Open(open)) {
            self.customer_states[at] = CustomerState::Waiting(opened.conversation);
            self.begin_segment(at);
            if let Some(ticket) = ticket {
                let route = Route {
                    conversation: opened.conversation,
                    revision: 1,
                    assignment_revision: 1,
                    queue: None,
                    priority: ticket.priority,
                    due_wall_ms: ticket.due_wall_ms,
                    assignee: ticket.assignee.map_or(Assignee::Anyone, Assignee::Agent),
                };
                let routed = self.propose(contact.cell, Command::Route(route));
                debug_assert!(routed.is_ok(), "a route is never refused");
            }
            self.result.queues[at] = Some(opened.queue.clone());
            let state = self.cells[contact.cell].cell.state();
            let found = state.conversation(opened.conversation);
            if found.is_some_and(|found| found.is_waiting()) {
                let pace = self.estimators[contact.cell].pace(state, &opened.queue);
                // This customer is last in the queue.
                let ahead = (state.waiting(&opened.queue) as usize).saturating_sub(1);
                let wait = pace.and_then(|pace| pace.waits_by_position().nth(ahead));
                self.quoted_wait_ms[at] = wait.map(|wait| wait.p80_ms());
            }
        }
    }

    /// Returns the previous agent that a returning customer may wait for, using the same logic as a
    /// cell leader. The agent must be logged in to this cell or belong to another cell.
    fn previous_agent(&self, at: usize, cell: usize, open: &Open) -> Option<AgentId> {
        let before = self.workload.scripts.get(at)?.previous_agent.as_ref()?;
        let state = self.cells[cell].cell.state();
        let queue = state.queue_for(open)?;
        let sticky = self.config.routing_config.queues.get(&queue)?.sticky.as_ref()?;
        let agent = &self.workload.agents[*self.agent_indexes.get(&before.agent)?];
        let record = state.agent(&agent.name);
        let is_logged_in = record.is_some_and(|record| record.session.is_some());
        let may_be_there = is_logged_in || agent.cell != cell;
        (may_be_there && before.ago_ms <= sticky.within_ms).then(|| agent.name.clone())
    }

    /// Returns the queue that a new conversation would enter, if that queue is outside its business
    /// hours.
    fn out_of_hours(&self, cell: usize, open: &Open) -> Option<Box<OutOfHours>> {
        let queue = self.cells[cell].cell.state().queue_for(open)?;
        let hours = self.config.routing_config.queues.get(&queue)?.hours.as_ref()?;
        let wall_ms = self.config.start_wall_ms + self.now_ms;
        let is_open = self.hours.get(hours)?.at(wall_ms).is_open();
        (!is_open).then(|| Box::new(OutOfHours { queue, opens_wall_ms: 0, opens_local: None }))
    }

    /// Applies a command as the cell's leader would, finishes matching conversations to agents, and
    /// schedules the next timer tick and router poll.
    fn propose(&mut self, cell: usize, command: Command) -> Reply {
        let reply = self.apply(cell, command);
        while self.cells[cell].cell.more_due() {
            let _ = self.apply(cell, Command::MatchMore);
        }
        if let Some(monitor) = &mut self.monitor {
            monitor.on_cell_changed(&self.cells, cell, self.now_ms);
        }
        if let Some(at_ms) = self.cells[cell].next_tick(self.now_ms) {
            self.event_queue.schedule(at_ms, SimulationEvent::Tick(cell));
        }
        let poll_ms = self.cells[cell].last_poll_ms + POLL_INTERVAL_MS;
        self.schedule_poll(cell, poll_ms.max(self.now_ms));
        self.log_out_finished_agents(cell);
        reply
    }

    fn apply(&mut self, cell: usize, command: Command) -> Reply {
        let (entry, applied) = self.cells[cell].apply(self.now_ms, command);
        (self.observer)(&self.cells[cell].cell, &entry, &applied);
        for event in &applied.events {
            match event {
                AcdEvent::OfferMade(made) => self.on_offer(made),
                AcdEvent::PhaseChanged { conversation, phase, .. } => {
                    self.on_phase_change(*conversation, phase)
                }
                _ => {}
            }
        }
        applied.reply
    }

    fn tick(&mut self, cell: usize) {
        if self.cells[cell].ticks(self.now_ms) {
            let _ = self.propose(cell, Command::tick());
            if let Some(archived) = self.cells[cell].archive_command() {
                let _ = self.propose(cell, archived);
            }
        }
    }

    fn schedule_poll(&mut self, cell: usize, at_ms: u64) {
        if self.config.latency.is_some() && self.cells[cell].try_schedule_poll(at_ms) {
            self.event_queue.schedule(at_ms, SimulationEvent::RouterPoll(cell));
        }
    }

    fn poll_router(&mut self, at: usize) {
        let Some(latency) = self.config.latency else {
            return;
        };
        let SimulatedCell { cell, router, errands, others, .. } = &mut self.cells[at];
        let (workload, agent_indexes) = (self.workload, &self.agent_indexes);
        let now = types::ids::CellTime(self.now_ms);
        let due = errands.due_at(cell.applied(), || cell.state().pending_cross_cell_messages(now));
        let is_due = !due.is_empty();
        let estimators = RefCell::new(&mut self.estimators[at]);
        let actions = router.poll(RouterInputs {
            now_ms: self.now_ms,
            cell_now: cell.now().max(now),
            wall_ms: self.config.start_wall_ms + self.now_ms,
            state: cell.state(),
            due,
            cells: others,
            cell_of: &|agent| {
                let home = workload.agents[*agent_indexes.get(agent)?].cell;
                (home != at).then(|| cells::cell_id(home))
            },
            site_of: &|id| {
                let mut agents = workload.agents.iter();
                let there = agents.find(|agent| agent.cell == cells::cell_index(id));
                there.map(|agent| agent.site.clone())
            },
            rates: &|queue| estimators.borrow_mut().pace(cell.state(), queue),
            site_unhealthy: false,
            plans: Some(&router::AgentPlans::default()),
        });
        if is_due || self.cells[at].has_remote_eligible_work() {
            let next_ms = self.cells[at].router.next_poll_ms(self.now_ms);
            self.schedule_poll(at, next_ms.max(self.now_ms + POLL_INTERVAL_MS));
        }
        for action in actions {
            let half_ms = latency.round_trip_ms / 2;
            let here_ms = match &action {
                RouterAction::QueryLoad(..) | RouterAction::QueryPresence(..) => half_ms,
                RouterAction::Reserve(_)
                | RouterAction::ReleaseReservation(_)
                | RouterAction::ReportPresence(..) => half_ms + latency.commit_ms,
                RouterAction::CreateRequest(_)
                | RouterAction::AbandonRequest(_)
                | RouterAction::SetOverflow(_)
                | RouterAction::SetLimits(_)
                | RouterAction::SetShift(_) => latency.commit_ms,
            };
            let event = SimulationEvent::ActionArrives(at, Box::new(action));
            self.event_queue.schedule(self.now_ms + here_ms, event);
        }
    }

    /// Executes a router action at its target cell and schedules the response.
    fn on_action_arrival(&mut self, from: usize, action: RouterAction) {
        let there = |id: CellId| cells::cell_index(id);
        let now = types::ids::CellTime(self.now_ms);
        let outcome = match &action {
            RouterAction::QueryLoad(to, kinds) => {
                let cell = &self.cells[there(*to)].cell;
                let loads = kinds.iter().map(|kind| {
                    let kind = acd::KindOfWork {
                        queue: &kind.queue,
                        channel: &kind.channel,
                        overflow_steps: kind.overflow_level,
                        residency: &kind.residency,
                    };
                    cell.state().cell_load_for(kind, now)
                });
                ActionOutcome::Load(loads.collect())
            }
            RouterAction::Reserve(request) => {
                let to = there(request.offer.agent_cell);
                let cell = &self.cells[to].cell;
                let before = cell.state().existing_reply(request, now);
                let answer = match before {
                    Some(answer) => Ok(CommandResult::Reservation(answer)),
                    None => self.propose(to, Command::Reserve(request.clone())),
                };
                match answer {
                    Ok(CommandResult::Reservation(answer)) => {
                        ActionOutcome::ReservationAnswered(answer)
                    }
                    _ => ActionOutcome::Failed,
                }
            }
            RouterAction::ReleaseReservation(message) => {
                let to = there(message.offer.agent_cell);
                action_outcome(&self.propose(to, Command::ReleaseReservation(*message)))
            }
            RouterAction::ReportPresence(to, presence) => action_outcome(
                &self.propose(there(*to), Command::RemoteAgentPresence(presence.clone())),
            ),
            RouterAction::QueryPresence(to, request) => {
                for request in request {
                    let there = self.cells[there(*to)].cell.state();
                    let report = there.presence_report(request.clone(), now);
                    let here = self.cells[from].cell.state();
                    if here.remote_lease_report_has_effect(&report) {
                        drop(self.propose(from, Command::RemoteAgentPresence(report)));
                    }
                }
                ActionOutcome::Done
            }
            RouterAction::CreateRequest(start) => {
                action_outcome(&self.propose(from, Command::RequestRemoteAgent(start.clone())))
            }
            RouterAction::SetLimits(set) => {
                action_outcome(&self.propose(from, Command::SetLimits(set.clone())))
            }
            RouterAction::SetShift(set) => {
                action_outcome(&self.propose(from, Command::SetShift(set.clone())))
            }
            RouterAction::SetOverflow(overflow) => {
                action_outcome(&self.propose(from, Command::OverflowQueue(overflow.clone())))
            }
            RouterAction::AbandonRequest(offer) => {
                action_outcome(&self.propose(from, Command::CancelRemoteRequest(*offer)))
            }
        };
        let back_ms = self.reply_latency_ms(&action);
        let event = SimulationEvent::ActionReturns(from, Box::new((action, outcome)));
        self.event_queue.schedule(self.now_ms + back_ms, event);
    }

    /// Returns how long the outcome of `action` takes to reach the router, in milliseconds.
    fn reply_latency_ms(&self, action: &RouterAction) -> u64 {
        self.config.latency.map_or(0, |latency| match action {
            RouterAction::CreateRequest(_)
            | RouterAction::AbandonRequest(_)
            | RouterAction::SetOverflow(_)
            | RouterAction::SetLimits(_)
            | RouterAction::SetShift(_) => 0,
            RouterAction::QueryLoad(..)
            | RouterAction::ReportPresence(..)
            | RouterAction::QueryPresence(..) => latency.round_trip_ms / 2,
            RouterAction::Reserve(_) | RouterAction::ReleaseReservation(_) => {
                latency.round_trip_ms / 2 + latency.commit_ms
            }
        })
    }

    /// Handles another cell's answer to a router's request: applies it to the requesting cell as a
    /// log entry, and then passes it to that cell's router.
    fn on_action_return(&mut self, cell: usize, action: RouterAction, mut outcome: ActionOutcome) {
        let follow_up = match (&action, &outcome) {
            (
                RouterAction::Reserve(_),
                ActionOutcome::ReservationAnswered(ReservationReply::Queued),
            ) => None,
            (RouterAction::Reserve(request), ActionOutcome::ReservationAnswered(answer)) => {
                Some(response_command(request.offer, answer))
            }
            (RouterAction::ReleaseReservation(message), ActionOutcome::Done) => {
                Some(Command::RemoteRequestReleased(message.offer))
            }
            _ => None,
        };
        if let Some(follow_up) = follow_up
            && self.propose(cell, follow_up).is_err()
        {
            outcome = ActionOutcome::Failed;
        }
        let at = CompletionContext { now_ms: self.now_ms, random: self.random.next_u64() };
        self.cells[cell].router.complete(action, outcome, at);
        self.schedule_poll(cell, self.now_ms);
    }
}
