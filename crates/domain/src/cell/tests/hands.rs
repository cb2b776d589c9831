//! Test helpers for supervisor actions, both scripted and random.
//!
//! The scripted actions carry a reason so that tests can look for it in the records. The assertions
//! are in `supervisor_test`, `pause_test` and `property_test`.

use super::support::*;
use crate::cell::agent::Shift;
use crate::cell::command::*;
use crate::cell::reply::Reply;
use crate::ids::ConversationId;
use crate::plan::Residency;

impl Floor {
    pub fn queue_act(&mut self, name: &str, reason: &str) -> QueueAct {
        QueueAct {
            queue: queue(name),
            request_id: self.fresh(),
            staff: staff(),
            reason: reason.into(),
        }
    }

    pub fn pause(&mut self, name: &str) -> Reply {
        let act = self.queue_act(name, "maintenance");
        self.ask(Command::PauseQueue(act))
    }

    pub fn resume_queue(&mut self, name: &str) -> Reply {
        let act = self.queue_act(name, "done");
        self.ask(Command::ResumeQueue(act))
    }

    pub fn requeue(&mut self, id: ConversationId) -> Reply {
        let request_id = self.fresh();
        self.ask(Command::Requeue(Requeue {
            conversation: id,
            request_id,
            staff: staff(),
            reason: "the customer complains".into(),
        }))
    }

    pub fn assign_command(&mut self, id: ConversationId, name: &str, wait: bool) -> Assign {
        Assign {
            conversation: id,
            request_id: self.fresh(),
            staff: staff(),
            to: AgentTarget::new(agent(name), wait),
            reason: "knows the case".into(),
        }
    }

    pub fn assign(&mut self, id: ConversationId, name: &str, wait: bool) -> Reply {
        let act = self.assign_command(id, name, wait);
        self.ask(Command::Assign(act))
    }
}

/// Builds a supervisor command that requeues the conversation or assigns it to agent `name`. The
/// random values `a` and `b` select the variant.
pub(super) fn supervised(
    floor: &mut Floor,
    (a, b): (u8, u8),
    conversation: ConversationId,
    name: &str,
) -> Command {
    let request_id = floor.fresh();
    let reason = if a.is_multiple_of(3) { "" } else { "asked for" };
    if b.is_multiple_of(3) {
        return Command::Requeue(Requeue {
            conversation,
            request_id,
            staff: staff(),
            reason: reason.into(),
        });
    }
    Command::Assign(Assign {
        conversation,
        request_id,
        staff: staff(),
        to: AgentTarget::new(agent(name), b.is_multiple_of(2)),
        reason: reason.into(),
    })
}

/// Builds a random pause, resume, overflow or shift command. One call in four pauses a queue. A
/// paused queue is usually resumed by the next call, so that runs keep making progress.
pub(super) fn steered(floor: &mut Floor, (a, b): (u8, u8)) -> Command {
    let names = ["sales", "billing"];
    let state = floor.state();
    let paused = names.into_iter().find(|name| {
        let record = state.queue(&queue(name));
        record.is_some_and(|record| record.paused_by().is_some())
    });
    if b % 16 == 2 {
        return Command::SetShift(SetShift {
            agent: agent(["ana", "ben"][usize::from(a) % 2]),
            shift: [Shift::On, Shift::On, Shift::Ending, Shift::Over][usize::from(a / 2) % 4],
            too_long: Vec::from_iter((a / 2 % 4 == 1).then(|| queue("billing"))),
        });
    }
    if paused.is_none() && b % 4 == 1 {
        return Command::WidenQueue(WidenQueue {
            queue: queue("sales"),
            plan: state.meta().plan,
            steps: a % 2,
            within: Residency::default(),
        });
    }
    let pauses = b.is_multiple_of(4);
    let name = paused
        .filter(|_| !pauses)
        .unwrap_or(names[usize::from(a) % 2]);
    let act = floor.queue_act(name, "maintenance");
    if pauses {
        Command::PauseQueue(act)
    } else {
        Command::ResumeQueue(act)
    }
}
