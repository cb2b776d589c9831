//! Measures the memory used by one conversation actor, with a counting allocator.
//!
//! The benchmark reports what is freed when actors without streams are passivated: the task, the
//! mailbox and the entry in the actor table. It excludes streams and the conversation's state,
//! which the `memory` benchmark of `acd` measures.
//!
//! The target is at most 6 KiB per open conversation including its actor, of which at most 4 KiB is
//! state.

#[path = "../../domain/benches/counting/mod.rs"]
mod counting;
#[allow(dead_code, reason = "this benchmark uses only part of the module")]
#[path = "../tests/floor/mod.rs"]
mod floor;
#[allow(dead_code, reason = "this benchmark uses only part of the module")]
#[path = "../tests/group/mod.rs"]
mod group;

use std::time::Duration;

use counting::live;
use domain::plan::FloorPlan;
use floor::Floor;

/// Number of actors in the measurement.
const CONVERSATIONS: u64 = 20_000;
/// Amount by which the paused clock advances per step. Each step lets a few dozen tasks run.
const STEP: Duration = Duration::from_millis(50);
/// Number of steps after which every actor has been passivated: 100 seconds, about three times the
/// idle timeout.
const STEPS_MAX: usize = 2_000;

/// Disables the customer rate limit and the queue length limits.
fn unlimited(plan: &mut FloorPlan) {
    plan.policy.customer_commands_max = 0;
    for queue in plan.queues.values_mut() {
        queue.waiting_max = u32::MAX;
    }
}

async fn measure() {
    let floor = Floor::with_plan(unlimited).await;
    for customer in 0..CONVERSATIONS {
        let conversation = floor.open(&format!("customer-{customer}")).await;
        let sent = floor.cell.act(floor.send(conversation, "hello"));
        sent.await.expect("sent");
    }
    let active = live();
    for _ in 0..STEPS_MAX {
        tokio::time::advance(STEP).await;
    }
    let view = floor.cell.view();
    assert_eq!(view.actors(), 0, "all actors are passivated");
    let rested = live();
    let open = view.with(|cell, _| cell.state().meta().open);
    assert_eq!(open, CONVERSATIONS, "all conversations are still open");
    let each = |bytes: usize| bytes / CONVERSATIONS as usize;
    println!(
        "actor without streams: {} bytes, {} including allocator overhead",
        each(active.0 - rested.0),
        each(active.1 - rested.1)
    );
}

fn main() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("failed to build the runtime");
    runtime.block_on(measure());
}
