//! Tests for calls that are pending on an unresponsive leader when a new leader is elected.

use std::time::Duration;

use pb::api::v1::{AttachRequest, ErrorReason, Refusal, SendRequest};
use pb::raft::v1::{ForwardCall, ForwardUp, forward_call, forward_up};
use ports::{CallAnswer, Door, Leadership, Opened};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::Doors;
use super::doors_test::{Bench, MAIN, call, mark};

/// A handler that never responds, like a machine that has lost power.
pub(super) struct Silent;

#[async_trait::async_trait]
impl Door for Silent {
    async fn call(&self, _call: ForwardCall) -> CallAnswer {
        std::future::pending().await
    }

    async fn open(&self, _first: ForwardUp) -> Result<Opened, Refusal> {
        std::future::pending().await
    }
}

/// Time until the new leader is known.
const ELECTION: Duration = Duration::from_millis(500);
/// Maximum time that a call may take after the election. It is shorter than both the call deadline
/// and the timeout of a dead connection.
const SOON: Duration = Duration::from_millis(400);

/// Returns the forwarder of a node whose replica first reports the unresponsive node 2 as the
/// leader, and then node 3 after an election.
async fn after_a_silent_leader() -> (Bench, Doors) {
    let mut bench = Bench::new();
    let doors = bench.node(1, "c", None).await;
    let second = bench.node(2, "c", None).await;
    let leads = |term, leader, us| Leadership {
        term,
        leader: Some(leader),
        is_self: leader == us,
    };
    let (next, follower) = (bench.owner(true, None), bench.owner(false, None));
    bench.node(3, "c", Some(next)).await;
    let silent = watch::Sender::new(leads(1, 2, 2));
    second.serve(MAIN, std::sync::Arc::new(Silent), silent.subscribe());
    let known = watch::Sender::new(leads(1, 2, 1));
    doors.serve(MAIN, follower, known.subscribe());
    let electing = async move {
        sleep(ELECTION).await;
        known.send_replace(leads(2, 3, 1));
        std::future::pending::<()>().await;
    };
    bench.env.edge.spawn("election", electing).detach();
    (bench, doors)
}

#[tokio::test(start_paused = true)]
async fn pending_read_is_retried_on_the_new_leader() {
    let (_bench, doors) = after_a_silent_leader().await;
    let begun = Instant::now();
    assert!(doors.call(mark()).await.is_ok());
    assert!(begun.elapsed() < ELECTION + SOON, "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn pending_write_fails_with_unknown_outcome_once_a_new_leader_is_known()
{
    let (_bench, doors) = after_a_silent_leader().await;
    let begun = Instant::now();
    let send = call(forward_call::Request::Send(SendRequest::default()));
    let refused = doors.call(send).await.expect_err("the call should get no response");
    assert_eq!(refused.reason(), ErrorReason::OutcomeUnknown);
    assert!(begun.elapsed() < ELECTION + SOON, "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn pending_stream_is_opened_on_the_new_leader() {
    let (_bench, doors) = after_a_silent_leader().await;
    let begun = Instant::now();
    let first = ForwardUp {
        group: MAIN,
        request: Some(forward_up::Request::Attach(AttachRequest::default())),
        ..ForwardUp::default()
    };
    assert!(doors.open(first).await.is_ok());
    assert!(begun.elapsed() < ELECTION + SOON, "{:?}", begun.elapsed());
}
