//! Measures the memory used by one conversation actor, with a counting allocator.
//!
//! The benchmark reports what is freed when actors without streams stop for idleness: the task, the
//! mailbox and the entry in the actor table. It excludes streams and the conversation's state,
//! which the `acd_memory` benchmark measures.
//!
//! The target is at most 6 KiB per open conversation including its actor, of which at most 4 KiB is
//! state.

use std::time::Duration;

use testkit::allocator::{CountingAllocator, live_bytes};
use testkit::cell::CellFixture;
use types::routing_config::RoutingConfig;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// Number of actors in the measurement.
const CONVERSATIONS: u64 = 20_000;
/// Amount by which the paused clock advances per step. Each step lets a few dozen tasks run.
const STEP: Duration = Duration::from_millis(50);
/// Number of clock steps after which every actor has stopped for idleness: 100 seconds, about three
/// times the idle timeout.
const STEPS_MAX: usize = 2_000;

/// Disables the customer rate limit and the queue length limits.
fn disable_limits(config: &mut RoutingConfig) {
    config.policy.customer_commands_max = 0;
    for queue in config.queues.values_mut() {
        queue.waiting_max = u32::MAX;
    }
}

async fn measure() {
    let fixture = CellFixture::with_config(disable_limits).await;
    for customer in 0..CONVERSATIONS {
        let conversation = fixture.open(&format!("customer-{customer}")).await;
        let sent = fixture.cell.execute(fixture.send_command(conversation, "hello"));
        sent.await.expect("sent");
    }
    let active = live_bytes();
    for _ in 0..STEPS_MAX {
        tokio::time::advance(STEP).await;
    }
    let view = fixture.cell.view();
    assert_eq!(view.actor_count(), 0, "all actors are passivated");
    let passivated = live_bytes();
    let open = view.with(|cell, _| cell.state().meta().open);
    assert_eq!(open, CONVERSATIONS, "all conversations are still open");
    let each = |bytes: usize| bytes / CONVERSATIONS as usize;
    println!(
        "actor without streams: {} bytes, {} including allocator overhead",
        each(active.0 - passivated.0),
        each(active.1 - passivated.1)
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
