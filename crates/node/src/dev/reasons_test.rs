//! Triggers every error reason through the public API of an in-process cluster, driven by one
//! table.
//!
//! The tests fail if a reason has no row, if a scenario does not trigger one of its rows, or if it
//! triggers a reason that the table does not assign to it. They also check the gRPC code and retry
//! hint of each reason. Other error details are tested in `api::errors` and in the state machines'
//! own tests.

mod agents_test;
mod archives_test;
mod cluster_test;
mod customers_test;
mod outages_test;
mod planted_test;
mod staff_test;
mod streams_test;

use std::collections::{BTreeSet, HashMap};
use std::fmt::Debug;
use std::future::Future;

use pb::api::v1::{ErrorReason as R, StreamEnded};
use runtime::{Env, memory};
use tonic::{Code, Status};
use tonic_types::StatusExt;

use super::talk_test::{formed_with, patient};
use super::{Dev, DevOptions};

/// A small routing configuration that can trigger every refusal of the agent API.
const FLOOR: &str = include_str!("reasons_test/floor.toml");

/// Starts three nodes with `ROUTING_CONFIG`.
pub(super) async fn formed(seed: u64) -> (Env, Dev) {
    let env = memory::env(seed);
    let options = DevOptions {
        floor: Some(FLOOR.to_owned()),
        ..patient()
    };
    let dev = formed_with(&env, options).await;
    (env, dev)
}

/// Whether it helps to retry later with the same request ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Hint {
    /// A retry can succeed, and the refusal specifies the delay.
    Waits,
    /// A retry does not help, or the delay is unknown.
    Final,
}

/// How a reason is triggered.
#[derive(Debug, Clone, Copy)]
enum By {
    /// By a scenario in this module.
    Played(Scene),
    /// By a black-box test, given as its file path, source text and function name. The source must
    /// mention the reason.
    Processes(&'static str, &'static str, &'static str),
    /// By nothing that a client can send, with an explanation.
    Nothing(&'static str),
}

struct Row(R, Code, Hint, By);

/// Declares the scenarios together with their test functions, so that none is left out.
macro_rules! scenes {
    ($($scene:ident, $test:ident, $play:path;)+) => {
        /// A group of related refusals that are triggered on one cluster.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        enum Scene {
            $($scene,)+
        }

        $(
            #[tokio::test(start_paused = true)]
            async fn $test() {
                plays(Scene::$scene, $play()).await;
            }
        )+
    };
}

scenes! {
    Customers, customer_refusals, customers_test::play;
    Agents, agent_refusals, agents_test::play;
    Staff, supervisor_and_operator_refusals, staff_test::play;
    Streams, stream_refusals_and_end_reasons, streams_test::play;
    Forming, bootstrap_and_join_refusals, cluster_test::play;
    Outage, quorum_loss_refusals, outages_test::play;
    Archives, archive_failure_refusals, archives_test::play;
    Planted, injected_state_refusals, planted_test::play;
}

use By::{Nothing, Played, Processes};
use Hint::{Final, Waits};

const STREAMS: &str = include_str!("../../../../tests/streams.rs");
const SLOW: &str = "slow_consumer_is_disconnected_and_others_are_served";

/// Declares the table. Each row has a reason, a gRPC code, a retry hint and a trigger.
macro_rules! rows {
    (@by ($by:expr)) => { $by };
    (@by $scene:ident) => { Played(Scene::$scene) };
    ($($reason:ident, $code:ident, $hint:ident, $by:tt;)+) => {
        /// One row per reason, in schema order.
        const ROWS: &[Row] = &[$(Row(R::$reason, Code::$code, $hint, rows!(@by $by))),+];
    };
}

rows! {
    ConversationNotFound, NotFound, Final, Customers;
    ConversationClosed, FailedPrecondition, Final, Customers;
    WrongState, FailedPrecondition, Final, Customers;
    MessageEmpty, InvalidArgument, Final, Customers;
    MessageTooLarge, InvalidArgument, Final, Customers;
    ScoreOutOfRange, InvalidArgument, Final, Customers;
    QueueNotFound, NotFound, Final, Customers;
    QueuePaused, FailedPrecondition, Final, Staff;
    QueueFull, ResourceExhausted, Waits, Customers;
    AccountNotFound, NotFound, Final, Customers;
    AgentNotFound, NotFound, Final, Agents;
    AgentNotLoggedIn, FailedPrecondition, Final, Agents;
    AgentNotReady, FailedPrecondition, Final, Agents;
    AgentUnreachable, FailedPrecondition, Final, Agents;
    AgentAtCapacity, FailedPrecondition, Final, Agents;
    AgentNotSkilled, FailedPrecondition, Final, Agents;
    StaleSession, Aborted, Final, Agents;
    StaleOwnerEpoch, Aborted, Final, Agents;
    OfferNotFound, NotFound, Final, Agents;
    OfferEnded, FailedPrecondition, Final, Agents;
    OfferNotYours, PermissionDenied, Final, Agents;
    RequestIdReused, AlreadyExists, Final, Customers;
    RateLimited, ResourceExhausted, Waits, Customers;
    CursorFromTheFuture, OutOfRange, Final, Streams;
    MachineDefect, Internal, Waits, Planted;
    PlanBehind, Unavailable, Waits, Planted;
    BucketElsewhere, Unavailable, Waits, Planted;
    CellFull, ResourceExhausted, Waits, Planted;
    WrapUpNotOver, FailedPrecondition, Final, Agents;
    NotLeader, Unavailable, Waits, Outage;
    QuorumLost, Unavailable, Waits, Outage;
    OutcomeUnknown, Unknown, Waits, Outage;
    ResourceExhausted, ResourceExhausted, Waits, Streams;
    FieldInvalid, InvalidArgument, Final, Customers;
    MessageMalformed, InvalidArgument, Final, Customers;
    PlanVersionStale, Aborted, Final, Staff;
    StreamProtocol, InvalidArgument, Final, Streams;
    // Filling every buffer takes thousands of messages, which real processes handle faster.
    SlowConsumer, ResourceExhausted, Waits, (Processes("tests/streams.rs", STREAMS, SLOW));
    NodeDraining, Unavailable, Waits, Streams;
    ClusterForming, Unavailable, Waits, Forming;
    WrongCluster, FailedPrecondition, Final, Forming;
    NodeNameTaken, AlreadyExists, Final, Forming;
    ProfileDiffers, FailedPrecondition, Final, Forming;
    Internal, Internal, Final, (Nothing(DEFECT));
    NotOwner, PermissionDenied, Final, Agents;
    NotAllowed, PermissionDenied, Final, Customers;
    ArchiveBehind, ResourceExhausted, Waits, Archives;
    ArchiveUnreachable, Unavailable, Waits, Archives;
    QueueNotPaused, FailedPrecondition, Final, Staff;
    NodeNotFound, NotFound, Final, Staff;
    // It is unknown when the node will return. An operator checks `status` and retries manually.
    NodeUnreachable, Unavailable, Final, Staff;
    ConversationLost, DataLoss, Final, Archives;
    NoSuccessor, FailedPrecondition, Final, Staff;
    ClusterDegraded, FailedPrecondition, Final, Staff;
    LayoutVersionStale, Aborted, Final, Staff;
    StoredHere, Unknown, Waits, Outage;
    // The refusal includes the next opening time, and clients do not retry automatically.
    QueueClosed, FailedPrecondition, Final, Staff;
}

const DEFECT: &str = "only returned for cases that the types allow but no code produces, such as a response of the \
 wrong kind or a call to the wrong group; `hostile_test` sends random requests and fails if it \
 occurs";

fn row(reason: R) -> &'static Row {
    let found = ROWS.iter().find(|row| row.0 == reason);
    found.unwrap_or_else(|| panic!("{reason:?} has no row"))
}

/// The reasons that a scenario has triggered so far.
#[derive(Default)]
struct Heard(BTreeSet<R>);

impl Heard {
    /// Asserts that a call was refused with `reason` and with that reason's code and retry hint.
    /// Returns the error's metadata.
    fn call<T: Debug>(&mut self, reason: R, answer: Result<T, Status>) -> HashMap<String, String> {
        let status = match answer {
            Ok(answer) => panic!("expected {reason:?}, got {answer:?}"),
            Err(status) => status,
        };
        let Row(_, code, hint, _) = row(reason);
        let details = status.get_error_details();
        let info = details.error_info().unwrap_or_else(|| panic!("{status:?}"));
        let name = format!("ERROR_REASON_{}", info.reason);
        assert_eq!(name, reason.as_str_name(), "{status:?}");
        assert_eq!(info.domain, "antiphon", "{status:?}");
        assert_eq!(status.code(), *code, "{status:?}");
        assert!(!status.message().is_empty());
        let wait = details.retry_info().and_then(|retry| retry.retry_delay);
        let waits = wait.is_some_and(|wait| !wait.is_zero());
        assert_eq!(waits, *hint == Waits, "{reason:?}: {wait:?}");
        self.0.insert(reason);
        info.metadata.clone()
    }

    /// Asserts that a stream ended with `reason` and with that reason's retry hint.
    fn ended(&mut self, reason: R, ended: &StreamEnded) {
        assert_eq!(ended.reason(), reason);
        let waits = ended.retry_after_ms > 0;
        assert_eq!(waits, row(reason).2 == Waits, "{ended:?}");
        self.0.insert(reason);
    }
}

async fn plays(scene: Scene, playing: impl Future<Output = Heard>) {
    let heard = playing.await.0;
    let has = |row: &&Row| matches!(row.3, Played(by) if by == scene);
    let rows: BTreeSet<R> = ROWS.iter().filter(has).map(|row| row.0).collect();
    assert_eq!(heard, rows, "the reasons that {scene:?} triggered must match its rows");
}

#[test]
fn every_error_reason_has_one_row_with_a_trigger() {
    let schema = include_str!("../../../../proto/antiphon/api/v1/common.proto");
    let values = schema
        .lines()
        .filter(|line| line.starts_with("  ERROR_REASON_"));
    let named = values.map(|line| line.split_whitespace().next().unwrap_or_default());
    let reasons: Vec<R> = named.map(|name| R::from_str_name(name).unwrap()).collect();
    let rows: Vec<R> = std::iter::once(R::Unspecified)
        .chain(ROWS.iter().map(|row| row.0))
        .collect();
    assert_eq!(reasons, rows);
    for Row(reason, code, _, by) in ROWS {
        assert_eq!(*code, api::errors::code(*reason), "{reason:?}");
        match by {
            Played(_) => {}
            Processes(file, text, test) => {
                assert!(
                    text.contains(&format!("async fn {test}(")),
                    "{file}: {test}"
                );
                assert!(
                    text.contains(&format!("ErrorReason::{reason:?}")),
                    "{file}: {reason:?}"
                );
            }
            Nothing(why) => assert_eq!(*reason, R::Internal, "{why}"),
        }
    }
}
