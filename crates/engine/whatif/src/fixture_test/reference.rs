//! Idealized FIFO queues that serve the same workload, as a baseline for the real router.
//!
//! They have global knowledge and no latency, so no router can beat the pooled queue. They share no
//! code with the state machines or the router. Requeues, declines and channels with different costs
//! are not modeled.

use std::collections::BTreeSet;

use crate::event_queue::EventQueue;
use crate::metrics::{CustomerOutcome, RunResult};
use crate::scenario::Eligibility;
use crate::workload::{DutyStatus, Workload};

/// How the reference model shares agents between cells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PoolingMode {
    /// Each cell has its own queue, and its agents serve only that queue.
    Isolated,
    /// One queue for all cells, oldest customer first, served by the least-loaded agent anywhere.
    Pooled,
}

enum ReferenceEvent {
    DutyChange(usize),
    Arrival(usize),
    PatienceExpired(usize),
    Accept(usize),
    WorkDone(usize),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitState {
    Waiting,
    Offered(usize),
    Done,
}

struct ReferenceModel<'p> {
    workload: &'p Workload,
    eligibility: &'p Eligibility,
    mode: PoolingMode,
    now_ms: u64,
    event_queue: EventQueue<ReferenceEvent>,
    /// Waiting customers in arrival order, by cell and work type. Pooled modes use only cell 0.
    waiting: Vec<Vec<BTreeSet<usize>>>,
    /// Agents with spare capacity, ordered by load and then by longest idle.
    free: BTreeSet<(usize, u64, usize)>,
    /// The number of concurrent conversations of each agent.
    used: Vec<usize>,
    idle_since: Vec<u64>,
    on_duty: Vec<bool>,
    wait_states: Vec<WaitState>,
    result: RunResult,
}

/// Runs a workload through the reference model.
pub fn simulate(workload: &Workload, eligibility: &Eligibility, mode: PoolingMode) -> RunResult {
    let cells = workload.agents.iter().map(|agent| agent.cell + 1).max();
    let homes = workload.contacts.iter().map(|contact| contact.cell + 1).max();
    let cells = cells.max(homes).unwrap_or(0);
    let kinds = eligibility.kinds.iter().map(|kind| kind + 1).max().unwrap_or(0);
    let agents = workload.agents.len();
    let mut model = ReferenceModel {
        workload,
        eligibility,
        mode,
        now_ms: 0,
        event_queue: EventQueue::default(),
        waiting: vec![vec![BTreeSet::new(); kinds]; cells],
        free: BTreeSet::new(),
        idle_since: vec![0; agents],
        on_duty: vec![false; agents],
        used: vec![0; agents],
        wait_states: vec![WaitState::Waiting; workload.customers.len()],
        result: RunResult {
            outcomes: vec![CustomerOutcome::default(); workload.customers.len()],
            busy_ms: vec![0; agents],
            queues: Vec::new(),
        },
    };
    let duties = (0..).zip(&workload.duty_changes);
    let duties = duties.map(|(at, duty)| (duty.at_ms, ReferenceEvent::DutyChange(at)));
    let customers = (0..).zip(&workload.customers);
    let customers = customers.map(|(at, customer)| (customer.at_ms, ReferenceEvent::Arrival(at)));
    model.event_queue.schedule_all(duties.chain(customers));
    while let Some((now_ms, event)) = model.event_queue.pop() {
        model.now_ms = now_ms;
        model.step(event);
    }
    model.result
}

impl ReferenceModel<'_> {
    fn step(&mut self, event: ReferenceEvent) {
        match event {
            ReferenceEvent::DutyChange(at) => {
                let duty = self.workload.duty_changes[at];
                let is_ready = duty.status == DutyStatus::Ready;
                self.on_duty[duty.agent] = is_ready;
                if is_ready {
                    self.free(duty.agent);
                } else {
                    self.free.remove(&self.rank(duty.agent));
                }
            }
            ReferenceEvent::Arrival(customer) => {
                let patience_ms = self.workload.customers[customer].patience_ms;
                self.event_queue
                    .schedule(self.now_ms + patience_ms, ReferenceEvent::PatienceExpired(customer));
                match self.agent_for(customer) {
                    Some(agent) => self.offer(agent, customer),
                    None => drop(self.queue_of(customer).insert(customer)),
                }
            }
            ReferenceEvent::PatienceExpired(customer) => self.on_patience_expired(customer),
            ReferenceEvent::Accept(customer) => self.on_accept(customer),
            ReferenceEvent::WorkDone(customer) => {
                let found = self.workload.customers[customer];
                if let Some(agent) = self.result.outcomes[customer].agent {
                    self.result.busy_ms[agent] +=
                        found.accept_ms + found.handle_ms + found.wrap_up_ms;
                    self.release_capacity(agent, true);
                }
            }
        }
    }

    fn rank(&self, agent: usize) -> (usize, u64, usize) {
        (self.used[agent], self.idle_since[agent], agent)
    }

    fn queue_of(&mut self, customer: usize) -> &mut BTreeSet<usize> {
        let contact = self.workload.customers[customer].contact;
        let cell = match self.mode {
            PoolingMode::Isolated => self.workload.contacts[contact].cell,
            PoolingMode::Pooled => 0,
        };
        &mut self.waiting[cell][self.eligibility.kinds[contact]]
    }

    /// Returns the best available agent for a customer.
    fn agent_for(&self, customer: usize) -> Option<usize> {
        let contact = self.workload.customers[customer].contact;
        let (kind, home) = (self.eligibility.kinds[contact], self.workload.contacts[contact].cell);
        self.free.iter().map(|(_, _, agent)| *agent).find(|agent| {
            self.eligibility.agents[*agent].contains(&kind)
                && (self.mode == PoolingMode::Pooled || self.workload.agents[*agent].cell == home)
        })
    }

    fn offer(&mut self, agent: usize, customer: usize) {
        self.free.remove(&self.rank(agent));
        self.used[agent] += 1;
        if self.on_duty[agent] && self.used[agent] < self.eligibility.slots {
            self.free.insert(self.rank(agent));
        }
        self.wait_states[customer] = WaitState::Offered(agent);
        let accept_ms = self.workload.customers[customer].accept_ms;
        self.event_queue.schedule(self.now_ms + accept_ms, ReferenceEvent::Accept(customer));
    }

    /// Makes an agent available and offers them the oldest waiting customers, up to their capacity.
    fn free(&mut self, agent: usize) {
        if self.used[agent] < self.eligibility.slots {
            self.free.insert(self.rank(agent));
        }
        while self.free.contains(&self.rank(agent))
            && let Some(customer) = self.head_for(agent)
        {
            self.queue_of(customer).remove(&customer);
            self.offer(agent, customer);
        }
    }

    fn head_for(&self, agent: usize) -> Option<usize> {
        let cell = match self.mode {
            PoolingMode::Isolated => self.workload.agents[agent].cell,
            PoolingMode::Pooled => 0,
        };
        let kinds = self.eligibility.agents[agent].iter();
        let heads = kinds.filter_map(|kind| self.waiting[cell].get(*kind)?.first().copied());
        heads.min()
    }

    /// Releases one unit of an agent's capacity. `worked` is false if the customer abandoned during
    /// the offer.
    fn release_capacity(&mut self, agent: usize, worked: bool) {
        self.free.remove(&self.rank(agent));
        self.used[agent] -= 1;
        if worked {
            self.idle_since[agent] = self.now_ms;
        }
        if self.on_duty[agent] {
            self.free(agent);
        }
    }

    fn on_patience_expired(&mut self, customer: usize) {
        match self.wait_states[customer] {
            WaitState::Done => return,
            WaitState::Waiting => drop(self.queue_of(customer).remove(&customer)),
            WaitState::Offered(agent) => self.release_capacity(agent, false),
        }
        self.end_wait(customer, None);
    }

    fn on_accept(&mut self, customer: usize) {
        if let WaitState::Offered(agent) = self.wait_states[customer] {
            self.end_wait(customer, Some(agent));
            let found = self.workload.customers[customer];
            let ends_ms = self.now_ms + found.handle_ms + found.wrap_up_ms;
            self.event_queue.schedule(ends_ms, ReferenceEvent::WorkDone(customer));
        }
    }

    fn end_wait(&mut self, customer: usize, agent: Option<usize>) {
        self.wait_states[customer] = WaitState::Done;
        self.result.outcomes[customer] = CustomerOutcome {
            waited_ms: self.now_ms - self.workload.customers[customer].at_ms,
            agent,
        };
    }
}
