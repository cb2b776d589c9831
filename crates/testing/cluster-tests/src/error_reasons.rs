//! Triggers every error reason through the public API of an in-process cluster, driven by one
//! table.
//!
//! The tests fail if a reason has no row, if a scenario does not trigger one of its rows, or if it
//! triggers a reason that the table does not assign to it. They also check the gRPC code and retry
//! hint of each reason. Other error details are tested in `ports::requests::errors` and in the state machines'
//! own tests.

mod access;
mod agents;
mod archives;
mod cluster;
mod customers;
mod injected;
mod outages;
mod streams;
mod supervisors;

use std::collections::{BTreeSet, HashMap};
use std::fmt::Debug;
use std::future::Future;
use std::path::Path;

use RetryHint::{Final, Retryable};
use Trigger::{BlackBox, Component, Scenario, Unreachable};
use platform::{Env, memory};
use proto_api::v1::{ErrorReason as R, StreamEnded};
use server::dev::{DevCluster, DevOptions};
use tonic::{Code, Status};
use tonic_types::StatusExt;

use crate::engine::conversations::{formed_with, slow_heartbeat_options};

/// A small routing configuration that can trigger every refusal of the agent API.
const ROUTING_CONFIG: &str = include_str!("error_reasons/routing.toml");

/// Starts three nodes with `ROUTING_CONFIG`.
pub(super) async fn formed(seed: u64) -> (Env, DevCluster) {
    let env = memory::env(seed);
    let options =
        DevOptions { routing_config: Some(ROUTING_CONFIG.to_owned()), ..slow_heartbeat_options() };
    let dev = formed_with(&env, options).await;
    (env, dev)
}

/// Whether it helps to retry later with the same request ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RetryHint {
    /// A retry can succeed, and the refusal specifies the delay.
    Retryable,
    /// A retry does not help, or the delay is unknown.
    Final,
}

/// How a reason is triggered.
#[derive(Debug, Clone, Copy)]
enum Trigger {
    /// By a scenario in this module.
    Scenario(Scene),
    /// By a black-box test, given as its file path, source text and function name. The source must
    /// mention the reason.
    BlackBox(&'static str, &'static str, &'static str),
    /// By a test of another subject, because it needs special setup. A test file under this path,
    /// relative to `crates/`, must mention the reason.
    Component(&'static str),
    /// By nothing that a client can send, with an explanation.
    Unreachable(&'static str),
}

struct ReasonRow(R, Code, RetryHint, Trigger);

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
                run_scenario(Scene::$scene, $play()).await;
            }
        )+
    };
}

scenes! {
    CustomerRateLimit, customer_refusals, customers::trigger_reasons;
    Agents, agent_refusals, agents::trigger_reasons;
    Staff, supervisor_and_operator_refusals, supervisors::trigger_reasons;
    Streams, stream_refusals_and_end_reasons, streams::trigger_reasons;
    Forming, bootstrap_and_join_refusals, cluster::trigger_reasons;
    NetworkIsolation, quorum_loss_refusals, outages::trigger_reasons;
    Archives, archive_failure_refusals, archives::trigger_reasons;
    Access, credential_and_record_refusals, access::trigger_reasons;
    InjectedState, injected_state_refusals, injected::trigger_reasons;
}

const STREAMS: &str = include_str!("../../../../tests/streams.rs");
const SLOW: &str = "slow_consumer_is_disconnected_and_others_are_served";

/// Declares the table of API error reasons. Each row has a reason, its gRPC code, its retry hint
/// and the test that triggers it.
macro_rules! rows {
    (@by ($by:expr)) => { $by };
    (@by $scene:ident) => { Scenario(Scene::$scene) };
    ($($reason:ident, $code:ident, $hint:ident, $by:tt;)+) => {
        /// One row per reason, in schema order.
        const ROWS: &[ReasonRow] = &[$(ReasonRow(R::$reason, Code::$code, $hint, rows!(@by $by))),+];
    };
}

rows! {
    ConversationNotFound, NotFound, Final, CustomerRateLimit;
    ConversationClosed, FailedPrecondition, Final, CustomerRateLimit;
    WrongState, FailedPrecondition, Final, CustomerRateLimit;
    MessageEmpty, InvalidArgument, Final, CustomerRateLimit;
    MessageTooLarge, InvalidArgument, Final, CustomerRateLimit;
    ScoreOutOfRange, InvalidArgument, Final, CustomerRateLimit;
    QueueNotFound, NotFound, Final, CustomerRateLimit;
    QueuePaused, FailedPrecondition, Final, Staff;
    QueueFull, ResourceExhausted, Retryable, CustomerRateLimit;
    AccountNotFound, NotFound, Final, CustomerRateLimit;
    AgentNotFound, NotFound, Final, Agents;
    AgentNotLoggedIn, FailedPrecondition, Final, Agents;
    AgentNotReady, FailedPrecondition, Final, Agents;
    AgentUnreachable, FailedPrecondition, Final, Agents;
    AgentAtCapacity, FailedPrecondition, Final, Agents;
    AgentNotEligible, FailedPrecondition, Final, Agents;
    StaleSession, Aborted, Final, Agents;
    StaleOwnerEpoch, Aborted, Final, Agents;
    OfferNotFound, NotFound, Final, Agents;
    OfferEnded, FailedPrecondition, Final, Agents;
    OfferAgentMismatch, PermissionDenied, Final, Agents;
    RequestIdReused, AlreadyExists, Final, CustomerRateLimit;
    RateLimited, ResourceExhausted, Retryable, CustomerRateLimit;
    CursorOutOfRange, OutOfRange, Final, Streams;
    StateMachineFault, Internal, Retryable, InjectedState;
    RoutingConfigBehind, Unavailable, Retryable, InjectedState;
    MigrationInProgress, Unavailable, Retryable, InjectedState;
    CellFull, ResourceExhausted, Retryable, InjectedState;
    WrapUpTooEarly, FailedPrecondition, Final, Agents;
    NotLeader, Unavailable, Retryable, NetworkIsolation;
    QuorumLost, Unavailable, Retryable, NetworkIsolation;
    OutcomeUnknown, Unknown, Retryable, NetworkIsolation;
    ResourceExhausted, ResourceExhausted, Retryable, Streams;
    FieldInvalid, InvalidArgument, Final, CustomerRateLimit;
    MessageMalformed, InvalidArgument, Final, CustomerRateLimit;
    RoutingConfigVersionStale, Aborted, Final, Staff;
    StreamProtocol, InvalidArgument, Final, Streams;
    // Filling every buffer takes thousands of messages, which real processes handle faster.
    SlowConsumer, ResourceExhausted, Retryable, (BlackBox("tests/streams.rs", STREAMS, SLOW));
    NodeDraining, Unavailable, Retryable, Streams;
    ClusterForming, Unavailable, Retryable, Forming;
    WrongCluster, FailedPrecondition, Final, Forming;
    NodeNameTaken, AlreadyExists, Final, Forming;
    ProfileMismatch, FailedPrecondition, Final, Forming;
    Internal, Internal, Final, (Unreachable(DEFECT));
    NotOwner, PermissionDenied, Final, Agents;
    NotAllowed, FailedPrecondition, Final, CustomerRateLimit;
    ArchiveBacklogFull, ResourceExhausted, Retryable, Archives;
    ArchiveUnreachable, Unavailable, Retryable, Archives;
    QueueNotPaused, FailedPrecondition, Final, Staff;
    NodeNotFound, NotFound, Final, Staff;
    // It is unknown when the node will return. An operator checks `status` and retries manually.
    NodeUnreachable, Unavailable, Final, Staff;
    ConversationLost, DataLoss, Final, Archives;
    NoSuccessor, FailedPrecondition, Final, Staff;
    ClusterDegraded, FailedPrecondition, Final, Staff;
    LayoutVersionStale, Aborted, Final, Staff;
    Spooled, Unknown, Retryable, NetworkIsolation;
    // The refusal includes the next opening time, and clients do not retry automatically.
    QueueClosed, FailedPrecondition, Final, Staff;
    ConversationFull, FailedPrecondition, Final, Archives;
    Unauthenticated, Unauthenticated, Final, Access;
    TokenExpired, Unauthenticated, Final, Access;
    PermissionDenied, PermissionDenied, Final, Access;
    SecondFactorRequired, Unauthenticated, Final, (Component("services/auth"));
    IdentityProviderUnavailable, Unavailable, Final, (Component("../tests/interop/oidc"));
    JoinTokenInvalid, Unauthenticated, Final, Forming;
    NotFound, NotFound, Final, Access;
    AlreadyExists, AlreadyExists, Final, Access;
    Conflict, Aborted, Retryable, (Component("services/kit"));
    RecordQuotaExceeded, ResourceExhausted, Final, (Component("services/kit"));
    RequestTimeout, DeadlineExceeded, Retryable, (Component("apps/api"));
    AlreadyAnswered, FailedPrecondition, Final, (Component("services/help-desk/tickets"));
    CursorExpired, OutOfRange, Final, (Component("services/help-desk/tickets"));
    EarlierMailPending, Aborted, Retryable, (Component("services/help-desk/tickets"));
    ModelAnswerIncomplete, FailedPrecondition, Final, (Component("services/self-service"));
}

const DEFECT: &str = "only returned for cases that the types allow but no code produces, such as a response of the \
 wrong kind or a call to the wrong group; `hostile_clients` sends random requests and fails if it \
 occurs";

fn row(reason: R) -> &'static ReasonRow {
    let found = ROWS.iter().find(|row| row.0 == reason);
    found.unwrap_or_else(|| panic!("{reason:?} has no row"))
}

/// The reasons that a scenario has triggered so far.
#[derive(Default)]
struct ObservedReasons(BTreeSet<R>);

impl ObservedReasons {
    /// Asserts that a call was refused with `reason` and with that reason's code and retry hint.
    /// Returns the error's metadata.
    fn expect_refusal<T: Debug>(
        &mut self,
        reason: R,
        answer: Result<T, Status>,
    ) -> HashMap<String, String> {
        let status = match answer {
            Ok(answer) => panic!("expected {reason:?}, got {answer:?}"),
            Err(status) => status,
        };
        let ReasonRow(_, code, hint, _) = row(reason);
        let details = status.get_error_details();
        let info = details.error_info().unwrap_or_else(|| panic!("{status:?}"));
        let name = format!("ERROR_REASON_{}", info.reason);
        assert_eq!(name, reason.as_str_name(), "{status:?}");
        assert_eq!(info.domain, "antiphon", "{status:?}");
        assert_eq!(status.code(), *code, "{status:?}");
        assert!(!status.message().is_empty());
        let wait = details.retry_info().and_then(|retry| retry.retry_delay);
        let is_retryable = wait.is_some_and(|wait| !wait.is_zero());
        assert_eq!(is_retryable, *hint == Retryable, "{reason:?}: {wait:?}");
        self.0.insert(reason);
        info.metadata.clone()
    }

    /// Asserts that a stream ended with `reason` and with that reason's retry hint.
    fn expect_stream_end(&mut self, reason: R, ended: &StreamEnded) {
        assert_eq!(ended.reason(), reason);
        let is_retryable = ended.retry_after_ms > 0;
        assert_eq!(is_retryable, row(reason).2 == Retryable, "{ended:?}");
        self.0.insert(reason);
    }
}

async fn run_scenario(scene: Scene, scenario: impl Future<Output = ObservedReasons>) {
    let observed = scenario.await.0;
    let has = |row: &&ReasonRow| matches!(row.3, Scenario(by) if by == scene);
    let rows: BTreeSet<R> = ROWS.iter().filter(has).map(|row| row.0).collect();
    assert_eq!(observed, rows, "the reasons that {scene:?} triggered must match its rows");
}

/// Returns true if test code under `path` mentions `reason`, as a variant or by its name.
fn is_tested_in(path: &Path, reason: R) -> bool {
    if let Ok(mut entries) = std::fs::read_dir(path) {
        return entries.any(|entry| is_tested_in(&entry.unwrap().path(), reason));
    }
    let source = std::fs::read_to_string(path).unwrap_or_default();
    let is_test_file = ["_test.rs", ".js"].iter().any(|end| path.to_string_lossy().ends_with(end));
    let tests = if is_test_file {
        source.as_str()
    } else {
        source.split("mod tests {").nth(1).unwrap_or_default()
    };
    tests.contains(&format!("{reason:?}")) || tests.contains(client::reason_name(reason))
}

#[test]
fn every_error_reason_has_one_row_with_a_trigger() {
    let schema = include_str!("../../../../proto/public/antiphon/api/v1/common.proto");
    let values = schema.lines().filter(|line| line.starts_with("  ERROR_REASON_"));
    let named = values.map(|line| line.split_whitespace().next().unwrap_or_default());
    let reasons: Vec<R> = named.map(|name| R::from_str_name(name).unwrap()).collect();
    let rows: Vec<R> =
        std::iter::once(R::Unspecified).chain(ROWS.iter().map(|row| row.0)).collect();
    assert_eq!(reasons, rows);
    for ReasonRow(reason, code, _, by) in ROWS {
        assert_eq!(*code, ports::requests::errors::code(*reason), "{reason:?}");
        match by {
            Scenario(_) => {}
            BlackBox(file, text, test) => {
                assert!(text.contains(&format!("async fn {test}(")), "{file}: {test}");
                assert!(text.contains(&format!("ErrorReason::{reason:?}")), "{file}: {reason:?}");
            }
            Component(path) => {
                let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
                assert!(is_tested_in(&crates.join(path), *reason), "{path}: {reason:?}");
            }
            Unreachable(why) => assert_eq!(*reason, R::Internal, "{why}"),
        }
    }
}
