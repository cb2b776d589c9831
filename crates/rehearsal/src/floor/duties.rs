//! Simulates agents logging in, pausing and logging out, and supervisors pausing queues and
//! reassigning agents.
//!
//! An agent finishes their current work before logging out. The schedule comes from `workload`.

use domain::cell::command::{Command, Intent, LogIn, LogOut, QueueAct, SetGroup, SetIntent};
use domain::ids::{DeviceId, LogIndex, StaffId};

use super::Floor;
use crate::people::Turn;

impl Floor<'_> {
    pub(super) fn pause(&mut self, at: usize) {
        let pause = &self.people.pauses[at];
        let act = QueueAct {
            queue: pause.queue.clone(),
            request_id: self.request(),
            staff: supervisor(),
            reason: String::new(),
        };
        let command = match pause.begins {
            true => Command::PauseQueue(act),
            false => Command::ResumeQueue(act),
        };
        // The queue may not exist in a changed routing configuration.
        let _ = self.log(pause.cell, command);
    }

    pub(super) fn group(&mut self, at: usize) {
        let grouped = &self.people.groups[at];
        let agent = &self.people.agents[grouped.agent];
        let set = SetGroup {
            agent: agent.name.clone(),
            request_id: self.request(),
            staff: supervisor(),
            group: grouped.group.clone(),
            why: String::new(),
        };
        // Refusals are harmless: logging out already resets the assignment, and a changed routing
        // configuration may lack the skill.
        let _ = self.log(agent.cell, Command::SetGroup(set));
    }

    pub(super) fn duty(&mut self, at: usize) {
        let duty = self.people.duties[at];
        let agent = &self.people.agents[duty.agent];
        let intent = match duty.turn {
            Turn::Begins => Intent::Ready,
            Turn::Pauses | Turn::Stops | Turn::Leaves => off_duty(),
        };
        self.leaving.remove(&duty.agent);
        let record = self.cells[agent.cell].cell.state().agent(&agent.name);
        let wants_work = record.is_some_and(|record| record.wants_work());
        let Some(session) = record.and_then(|record| record.session) else {
            if duty.turn != Turn::Leaves {
                let log_in = LogIn {
                    agent: agent.name.clone(),
                    request_id: self.request(),
                    device: DeviceId::new("desk").expect("the name is valid"),
                    session: None,
                    intent,
                    site: agent.site.clone(),
                    seat: LogIndex(0),
                };
                let _ = self.log(agent.cell, Command::LogIn(log_in));
            }
            return;
        };
        let set = SetIntent {
            agent: agent.name.clone(),
            session: Some(session),
            request_id: self.request(),
            staff: None,
            intent,
            why: String::new(),
        };
        match duty.turn {
            Turn::Begins | Turn::Stops => drop(self.log(agent.cell, Command::SetIntent(set))),
            // A departing agent still takes an open offer and finishes their current work.
            Turn::Pauses | Turn::Leaves if wants_work => {
                let _ = self.log(agent.cell, Command::SetNextStatus(set));
            }
            Turn::Pauses | Turn::Leaves => {}
        }
        if duty.turn == Turn::Leaves {
            self.leaving.insert(duty.agent);
            self.see_off(agent.cell);
        }
    }

    /// Logs out departing agents who have no work left.
    pub(super) fn see_off(&mut self, cell: usize) {
        if self.leaving.is_empty() {
            return;
        }
        let (people, state) = (self.people, self.cells[cell].cell.state());
        let leaving = self.leaving.iter().copied();
        let done: Vec<_> = leaving
            .filter(|at| people.agents[*at].cell == cell)
            .filter_map(|at| {
                let agent = state.agent(&people.agents[at].name)?;
                let is_done = state.load_of(&agent.name).count == 0;
                is_done.then_some((at, agent.session))
            })
            .collect();
        for (at, session) in done {
            self.leaving.remove(&at);
            let Some(session) = session else {
                continue;
            };
            let log_out = LogOut {
                agent: people.agents[at].name.clone(),
                request_id: self.request(),
                session,
                device: None,
            };
            let _ = self.log(cell, Command::LogOut(log_out));
        }
    }
}

/// Returns the supervisor ID used for all simulated supervisor actions.
pub(super) fn supervisor() -> StaffId {
    StaffId::new("supervisor").expect("the name is valid")
}

fn off_duty() -> Intent {
    Intent::NotReady {
        reason: "off duty".into(),
    }
}
