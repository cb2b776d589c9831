//! Tests of the retention periods.

use std::sync::Arc;
use std::time::Duration;

use platform::memory::ManualClock;

use crate::store_test::{Item, item};
use crate::testing::{self, MemoryStore};
use crate::{DAY_MS, DataClass, Retention, Runner, ServiceContext, Transaction};

/// A node with one record of the class `Reports` in cell 1.
struct Fixture {
    context: ServiceContext,
    memory: Arc<MemoryStore>,
    clock: ManualClock,
}

impl Fixture {
    async fn start() -> Self {
        let mut env = platform::memory::env(1);
        let clock = ManualClock::default();
        env.clock = Arc::new(clock.clone());
        let (context, memory) = testing::context(env, config::Config::default());
        let expires_at_ms = DataClass::Reports.expiry(context.now_ms());
        let mut writes = Transaction::default();
        writes.put(&Item { expires_at_ms, ..item("report") });
        context.store.commit(1, writes).await.unwrap();
        Runner::start(&context, Vec::new(), Vec::new());
        Self { context, memory, clock }
    }

    async fn choose(&self, report_days: u32) {
        let periods = Retention { report_days, ticket_days: 1, ..Retention::default() };
        testing::set_retention(&self.context.store, &periods).await;
    }

    async fn is_kept_after(&self, days: u64) -> bool {
        self.clock.advance_ms(days * DAY_MS);
        tokio::time::sleep(Duration::from_secs(5)).await;
        self.context.store.get::<Item>(1, "report").await.unwrap().is_some()
    }
}

#[tokio::test(start_paused = true)]
async fn period_applies_to_existing_records_in_both_directions() {
    let fixture = Fixture::start().await;
    fixture.choose(30).await;
    assert!(fixture.is_kept_after(29).await);
    fixture.choose(0).await;
    assert!(fixture.is_kept_after(5_000).await);
    fixture.choose(5_000).await;
    assert!(!fixture.is_kept_after(0).await);
}

#[tokio::test(start_paused = true)]
async fn leader_that_is_cut_off_from_the_control_group_deletes_nothing() {
    let fixture = Fixture::start().await;
    fixture.choose(30).await;
    fixture.memory.groups[0].set_quorum(false);
    assert!(fixture.is_kept_after(31).await);
    fixture.memory.groups[0].set_quorum(true);
    assert!(!fixture.is_kept_after(0).await);
}
