//! Tests of the retention periods.

use std::sync::Arc;
use std::time::Duration;

use platform::memory::ManualClock;
use records::Record;

use crate::store::store_test::{Item, item};
use crate::testing::{self, MemoryStore};
use crate::{CONTROL_GROUP, DAY_MS, DataClass, Retention, Runner, ServiceContext, Transaction};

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
        let (context, memory) = testing::context(env, platform::config::Config::default());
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

/// An entity that release 0.3.0 kept for 120 days.
#[derive(Clone, PartialEq, prost::Message)]
struct Shift {
    #[prost(uint64, tag = "1")]
    end_wall_ms: u64,
}

crate::entity!(|shift| Shift {
    kind: "shift",
    id: shift.end_wall_ms.to_string(),
    expires_at_ms: DataClass::Operations.expiry(shift.end_wall_ms),
});

impl Fixture {
    /// Stores a shift that ends now, as release 0.3.0 did.
    async fn add_old_shift(&self) {
        let end_wall_ms = self.context.now_ms();
        let expire = |record: &mut Record| record.expires_at_ms = end_wall_ms + 120 * DAY_MS;
        let store = &self.context.store;
        testing::put_with_former_period(store, CONTROL_GROUP, &Shift { end_wall_ms }, expire).await;
    }

    async fn shifts_after(&self, days: u64) -> usize {
        self.clock.advance_ms(days * DAY_MS);
        tokio::time::sleep(Duration::from_secs(70)).await;
        self.context.store.local_control().all::<Shift>().unwrap().len()
    }
}

#[tokio::test(start_paused = true)]
async fn record_of_the_previous_release_outlives_its_stored_expiry() {
    let fixture = Fixture::start().await;
    fixture.context.outlives_former_period::<Shift>(|_| {});
    fixture.add_old_shift().await;
    assert_eq!(fixture.shifts_after(900).await, 1);
}

#[tokio::test(start_paused = true)]
async fn upgrade_shortens_no_period_until_an_admin_shortens_that_of_reports() {
    let fixture = Fixture::start().await;
    fixture.context.follows_reports::<Shift>(|_| 120, |_, _| {});
    fixture.choose(30).await;
    fixture.add_old_shift().await;
    assert_eq!(fixture.shifts_after(119).await, 1);
    assert_eq!(fixture.shifts_after(2).await, 0);

    fixture.add_old_shift().await;
    let store = &fixture.context.store;
    for (report_days, expected) in [(40, 1), (39, 0)] {
        let before = Retention::from_replica(&store.local_control().0);
        let periods = Retention { report_days, ..Retention::default() };
        testing::set_retention(store, &periods.replacing(&before, fixture.context.now_ms())).await;
        assert_eq!(fixture.shifts_after(50).await, expected);
    }
}

#[test]
fn longer_period_does_not_claim_the_history_that_a_shorter_one_has_deleted() {
    let month = Retention { report_days: 30, ..Retention::default() };
    let forever = Retention::default().replacing(&month, 100 * DAY_MS);
    assert_eq!(forever.reports_start_ms(500 * DAY_MS), 70 * DAY_MS);
}
