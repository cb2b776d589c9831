//! Random supervisor actions for the property test.

use acd::agent::Shift;
use acd::command::*;
use acd::testing::*;
use types::ids::ConversationId;
use types::routing_config::Residency;

/// Builds a supervisor command that requeues the conversation or assigns it to agent `name`. The
/// random values `a` and `b` select the variant.
pub(super) fn random_supervisor_command(
    acd: &mut TestAcd,
    a: u8,
    b: u8,
    conversation: ConversationId,
    name: &str,
) -> Command {
    let request_id = acd.next_request_id();
    let reason = if a.is_multiple_of(3) { "" } else { "asked for" };
    if b.is_multiple_of(3) {
        return Command::Requeue(Requeue {
            conversation,
            request_id,
            supervisor: supervisor_id(),
            reason: reason.into(),
        });
    }
    Command::Assign(Assign {
        conversation,
        request_id,
        supervisor: supervisor_id(),
        to: AgentTarget::new(agent(name), b.is_multiple_of(2)),
        reason: reason.into(),
    })
}

/// Builds a random pause, resume, overflow or shift command. One call in four pauses a queue. A
/// paused queue is usually resumed by the next call, so that runs keep making progress.
pub(super) fn random_queue_command(acd: &mut TestAcd, a: u8, b: u8) -> Command {
    let names = ["sales", "billing"];
    let state = acd.state();
    let paused = names.into_iter().find(|name| {
        let record = state.queue(&queue(name));
        record.is_some_and(|record| record.paused_by().is_some())
    });
    if b % 16 == 2 {
        return Command::SetShift(SetShift {
            agent: agent(["ana", "ben"][usize::from(a) % 2]),
            shift: [Shift::On, Shift::On, Shift::Ending, Shift::Over][usize::from(a / 2) % 4],
            no_time_queues: Vec::from_iter((a / 2 % 4 == 1).then(|| queue("billing"))),
        });
    }
    if paused.is_none() && b % 4 == 1 {
        return Command::OverflowQueue(OverflowQueue {
            queue: queue("sales"),
            config_version: state.meta().config_version,
            steps: a % 2,
            within: Residency::default(),
        });
    }
    let pauses = b.is_multiple_of(4);
    let name = paused.filter(|_| !pauses).unwrap_or(names[usize::from(a) % 2]);
    let action = acd.queue_action(name, "maintenance");
    if pauses { Command::PauseQueue(action) } else { Command::ResumeQueue(action) }
}
