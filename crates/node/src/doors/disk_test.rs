//! Claims about calls that wait for the disk of the node that is asked.

use std::time::Duration;

use pb::raft::v1::{SpooledMessage, forward_call};
use ports::Door;
use tokio::time::Instant;

use super::doors_test::{Bench, mark};
use super::session::DISK_CALLS_MAX;

#[tokio::test(start_paused = true)]
async fn calls_that_wait_for_a_disk_that_hangs_are_bounded_and_leave_room_for_all_others() {
    let mut bench = Bench::new();
    let doors = bench.node(1, "c", None).await;
    let leader = bench.owner(true, None);
    bench.node(2, "c", Some(leader)).await;
    let within = Duration::from_secs(1);
    let copy = || {
        let request = forward_call::Request::Spool(SpooledMessage::default());
        doors.ask_node(2, 0, request, within)
    };
    for _ in 0..DISK_CALLS_MAX {
        assert_eq!(copy().await, None);
    }
    let start = Instant::now();
    assert_eq!(copy().await, None);
    assert!(start.elapsed() < within, "one more is refused");
    doors.call(mark()).await.unwrap();
}
