//! Tests of asking several cells when some fail or never answer.

use std::time::Duration;

use platform::config::Config;
use ports::requests::errors::internal;
use proto_api::v1::{ErrorReason, Refusal};
use tokio::time::{Instant, sleep};

use crate::store::store_test::{Item, item};
use crate::testing::context;
use crate::{CELL_WAIT, Entity as _, Order, Scan, Transaction, ask_groups, ask_groups_within};

/// Cell 2 never answers, cell 4 fails, and the others answer after 2 s.
async fn ask(cell: u32) -> Result<u32, Refusal> {
    match cell {
        2 => std::future::pending().await,
        4 => Err(internal("a stored item is corrupt")),
        _ => {
            sleep(Duration::from_secs(2)).await;
            Ok(10 * cell)
        }
    }
}

#[tokio::test(start_paused = true)]
async fn silent_cell_is_missing_at_the_deadline_and_the_others_answer() {
    let start = Instant::now();
    let answers = ask_groups(&[1, 2, 3, 4], ask).await;
    assert_eq!(start.elapsed(), CELL_WAIT);
    assert_eq!(answers.cells, [1, 3]);
    assert_eq!(answers.found, [10, 30]);
    assert_eq!(answers.missing_cells, ["c2", "c4"]);
}

#[tokio::test(start_paused = true)]
async fn complete_answers_do_not_wait_for_the_deadline() {
    let start = Instant::now();
    assert_eq!(ask_groups(&[1, 3], ask).await.require_all(), Ok(()));
    assert_eq!(start.elapsed(), Duration::from_secs(2));
}

#[tokio::test(start_paused = true)]
async fn longer_deadline_lets_slow_work_finish() {
    let twice = |cell| async move { ask(cell).await.and(ask(cell).await) };
    assert_eq!(ask_groups(&[1], twice).await.missing_cells, ["c1"]);
    assert_eq!(ask_groups_within(2 * CELL_WAIT, &[1], twice).await.found, [10]);
}

#[tokio::test(start_paused = true)]
async fn requiring_all_cells_names_the_missing_ones_and_keeps_the_cause() {
    let silent = ask_groups(&[1, 2], ask).await.require_all().unwrap_err();
    assert_eq!(silent.reason(), ErrorReason::QuorumLost);
    assert!(silent.retry_after_ms > 0 && silent.message.contains("from c2:"), "{silent:?}");
    let failed = ask_groups(&[1, 4], ask).await.require_all().unwrap_err();
    assert_eq!(failed.reason(), ErrorReason::Internal);
    let none = ask_groups(&[], ask).await.require_all().unwrap_err();
    assert_eq!(none.reason(), ErrorReason::ClusterForming);
}

#[tokio::test(start_paused = true)]
async fn scan_of_all_cells_skips_the_control_group_and_fails_without_a_cell() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let store = context.store;
    for group in 0..3 {
        store.commit(group, Transaction::default().put(&item("a")).clone()).await.unwrap();
    }
    let scan = Scan::prefix(Item::KIND, Order::Id, "");
    assert_eq!(store.scan_cells(scan.clone()).await, Ok(vec![(1, item("a")), (2, item("a"))]));
    memory.groups[2].set_quorum(false);
    let refused = store.scan_cells::<Item>(scan).await.unwrap_err();
    assert!(refused.message.contains("from c2:"), "{refused:?}");
}
