//! Tests for unary calls: request IDs, retries, hints, endpoint selection and time budgets.
//!
//! The clock is paused, so timing assertions are exact. Streams are tested in separate files.

use std::time::Duration;

use futures::future::join_all;
use proto_api::session::SESSION_HEADER;
use tokio::time::{Instant, sleep};

use super::fake::{FakeCluster, NodeMode, status, text_of};
use crate::api::{self, ErrorReason};
use crate::{CallErrorKind, Options};

const ALL: &[&str] = &["a:1", "b:1", "c:1"];

fn message(text: &str) -> api::SendRequest {
    api::SendRequest { conversation_id: "c1-1".into(), text: text.into(), ..Default::default() }
}

#[tokio::test(start_paused = true)]
async fn retry_keeps_request_id_and_changes_endpoint() {
    let fake = FakeCluster::new(ALL);
    for _ in 0..3 {
        let status = status("NOT_LEADER", None, &[]);
        fake.shared.lock().unwrap().statuses.push_back(status);
    }
    let sent = fake.client(ALL).customer().send(message("hi")).await;
    assert_eq!(sent.unwrap().sequence, 1);
    let ids = fake.request_ids();
    assert_eq!(ids.len(), 4);
    assert!(!ids[0].is_empty());
    assert!(ids.iter().all(|id| *id == ids[0]));
    let nodes = fake.called_nodes();
    assert!(nodes.windows(2).all(|pair| pair[0] != pair[1]), "{nodes:?}");
}

#[tokio::test(start_paused = true)]
async fn session_token_is_sent_back_only_with_local_reads() {
    for (local_reads, expected) in [(false, ""), (true, "0;1=9")] {
        let fake = FakeCluster::new(ALL);
        let mut refused = status("NOT_LEADER", None, &[]);
        refused.metadata_mut().insert(SESSION_HEADER, "0;1=9".parse().unwrap());
        fake.shared.lock().unwrap().statuses.push_back(refused);
        let client = fake.client_with(ALL, Options { local_reads, ..Options::default() });
        client.customer().send(message("hi")).await.unwrap();
        assert_eq!(fake.shared.lock().unwrap().session_tokens, ["", expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn unknown_outcome_is_retried_with_same_id_until_budget_ends() {
    let fake = FakeCluster::new(ALL);
    for _ in 0..100 {
        let status = status("OUTCOME_UNKNOWN", None, &[]);
        fake.shared.lock().unwrap().statuses.push_back(status);
    }
    let started = Instant::now();
    let error = fake.client(ALL).customer().send(message("hi")).await.unwrap_err();
    assert_eq!(error.kind, CallErrorKind::OutcomeUnknown);
    assert_eq!(error.reason, ErrorReason::OutcomeUnknown);
    let elapsed = started.elapsed();
    assert!(elapsed > Duration::from_secs(10) && elapsed <= Duration::from_secs(15), "{elapsed:?}");
    let ids = fake.request_ids();
    assert!(ids.len() > 5);
    assert!(ids.iter().all(|id| *id == ids[0]));
    assert_eq!(error.metadata.get(crate::REQUEST_ID), Some(&ids[0]));
}

#[tokio::test(start_paused = true)]
async fn unknown_outcome_survives_later_definite_errors() {
    let fake = FakeCluster::new(ALL);
    {
        let mut shared = fake.shared.lock().unwrap();
        shared.statuses.push_back(status("OUTCOME_UNKNOWN", None, &[]));
        shared.statuses.extend((0..100).map(|_| status("QUORUM_LOST", None, &[])));
    }
    let error = fake.client(ALL).customer().send(message("hi")).await.unwrap_err();
    assert_eq!(error.kind, CallErrorKind::OutcomeUnknown);
}

#[tokio::test(start_paused = true)]
async fn internal_error_after_unknown_attempt_stays_unknown() {
    for before in [&["OUTCOME_UNKNOWN"][..], &[]] {
        let fake = FakeCluster::new(ALL);
        let statuses = before.iter().chain(&["INTERNAL"]);
        fake.shared
            .lock()
            .unwrap()
            .statuses
            .extend(statuses.map(|reason| status(reason, None, &[])));
        let asked = fake.client(ALL).customer().send(message("hi")).await;
        let expected = if before.is_empty() {
            (CallErrorKind::Internal, ErrorReason::Internal)
        } else {
            (CallErrorKind::OutcomeUnknown, ErrorReason::OutcomeUnknown)
        };
        let error = asked.unwrap_err();
        assert_eq!((error.kind, error.reason), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn refusal_after_unknown_attempt_without_id_stays_unknown() {
    let skip = api::SkipEntryRequest { cell: "main".into(), index: 40, ..Default::default() };
    for call in 0..3 {
        for unknown_first in [true, false] {
            let fake = FakeCluster::new(ALL);
            let before: &[&str] = if unknown_first { &["OUTCOME_UNKNOWN"] } else { &[] };
            let statuses = before.iter().chain(&["WRONG_STATE"]);
            fake.shared
                .lock()
                .unwrap()
                .statuses
                .extend(statuses.map(|reason| status(reason, None, &[])));
            let operator = fake.client(ALL).operator();
            let error = match call {
                0 => operator.skip_entry(skip.clone()).await.unwrap_err(),
                1 => operator.set_log_level(Default::default()).await.unwrap_err(),
                _ => operator.reload_config(Default::default()).await.unwrap_err(),
            };
            let expected =
                if unknown_first { CallErrorKind::OutcomeUnknown } else { CallErrorKind::Refused };
            assert_eq!(error.kind, expected, "call {call}: {error:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn domain_refusal_is_not_retried() {
    let fake = FakeCluster::new(ALL);
    let closed = status("CONVERSATION_CLOSED", None, &[]);
    fake.shared.lock().unwrap().statuses.push_back(closed);
    let error = fake.client(ALL).customer().send(message("hi")).await.unwrap_err();
    assert_eq!(error.reason, ErrorReason::ConversationClosed);
    assert_eq!(error.kind, CallErrorKind::Refused);
    assert_eq!(fake.request_ids().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn retry_hint_is_honored() {
    let fake = FakeCluster::new(ALL);
    let limited = status("RATE_LIMITED", Some(Duration::from_secs(3)), &[]);
    fake.shared.lock().unwrap().statuses.push_back(limited);
    let started = Instant::now();
    fake.client(ALL).customer().send(message("hi")).await.unwrap();
    let elapsed = started.elapsed();
    assert!(elapsed >= Duration::from_secs(3) && elapsed < Duration::from_secs(4), "{elapsed:?}");
    assert_eq!(fake.called_nodes(), ["a:1", "a:1"], "a rate limit applies at every edge");
}

#[tokio::test(start_paused = true)]
async fn refused_write_is_not_retried_too_late_for_an_answer() {
    let fake = FakeCluster::new(ALL);
    let hint = crate::CALL_BUDGET_DEFAULT - Duration::from_millis(200);
    let full = status("RESOURCE_EXHAUSTED", Some(hint), &[]);
    fake.shared.lock().unwrap().statuses.push_back(full);
    let error = fake.client(ALL).customer().send(message("hi")).await.unwrap_err();
    assert_eq!(error.kind, CallErrorKind::RetryLater);
    assert_eq!(fake.request_ids().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn spooled_message_is_delivered_elsewhere_or_reported_as_spooled() {
    let fake = FakeCluster::new(ALL);
    let spooled = status("SPOOLED", Some(Duration::from_secs(2)), &[("site", "sha")]);
    fake.shared.lock().unwrap().statuses.push_back(spooled.clone());
    let client = fake.client(ALL);
    client.customer().send(message("m1")).await.unwrap();
    assert_eq!(fake.called_nodes(), ["a:1", "b:1"]);
    let closed = status("CONVERSATION_CLOSED", None, &[]);
    let answers = [spooled.clone(), closed];
    fake.shared.lock().unwrap().statuses.extend(answers);
    let error = client.customer().send(message("late")).await.unwrap_err();
    assert_eq!(
        error.reason,
        ErrorReason::Spooled,
        "the spooling site opens a new conversation with the message"
    );
    fake.shared.lock().unwrap().isolation_error = Some(spooled);
    let started = Instant::now();
    let error = client.customer().send(message("m2")).await.unwrap_err();
    assert_eq!(error.reason, ErrorReason::Spooled);
    assert_eq!(error.metadata["site"], "sha");
    let waited = started.elapsed();
    assert!(waited <= Duration::from_secs(5), "waits at most one more attempt timeout: {waited:?}");
}

#[tokio::test(start_paused = true)]
async fn next_opening_waits_for_spooled_opening() {
    let fake = FakeCluster::new(ALL);
    let spooled = status("SPOOLED", Some(Duration::from_secs(2)), &[("site", "sha")]);
    fake.shared.lock().unwrap().isolation_error = Some(spooled);
    let client = fake.client(ALL);
    let opening = |customer: &str, id: &str| api::OpenRequest {
        customer: customer.into(),
        request_id: id.into(),
        text: id.into(),
        ..Default::default()
    };
    let first = client.customer().open(opening("ann", "m1")).await;
    assert_eq!(first.unwrap_err().reason, ErrorReason::Spooled);
    let next = client.customer().open(opening("ann", "m2")).await;
    assert_eq!(next.unwrap_err().kind, CallErrorKind::RetryLater);
    let ids = fake.request_ids();
    assert!(ids.iter().all(|id| id == "m1"), "{ids:?}");

    fake.shared.lock().unwrap().isolation_error = None;
    let asked = ids.len();
    client.customer().open(opening("ben", "of ben")).await.unwrap();
    client.customer().open(opening("ann", "m2")).await.unwrap();
    client.customer().open(opening("ann", "m3")).await.unwrap();
    assert_eq!(fake.request_ids()[asked..], ["of ben", "m1", "m2", "m3"]);
}

#[tokio::test(start_paused = true)]
async fn spooled_opening_stays_first_when_queue_is_paused_or_full() {
    let fake = FakeCluster::new(ALL);
    let spooled = status("SPOOLED", None, &[("site", "sha")]);
    fake.shared.lock().unwrap().isolation_error = Some(spooled);
    let customer = fake.client(ALL).customer();
    let opening = |id: &str| api::OpenRequest {
        request_id: id.into(),
        text: id.into(),
        ..Default::default()
    };
    let first = customer.open(opening("m1")).await;
    assert_eq!(first.unwrap_err().reason, ErrorReason::Spooled);
    fake.shared.lock().unwrap().isolation_error = None;

    let paused = status("QUEUE_PAUSED", None, &[]);
    let answers = [paused.clone(), paused];
    fake.shared.lock().unwrap().statuses.extend(answers);
    let next = customer.open(opening("m2")).await;
    assert_eq!(next.unwrap_err().reason, ErrorReason::QueuePaused);

    let full = status("QUEUE_FULL", Some(Duration::from_secs(5)), &[]);
    let answers = std::iter::repeat_n(full, 100);
    fake.shared.lock().unwrap().statuses.extend(answers);
    let next = customer.open(opening("m3")).await.unwrap_err();
    assert_eq!((next.reason, next.kind), (ErrorReason::QueueFull, CallErrorKind::RetryLater));

    fake.shared.lock().unwrap().statuses.clear();
    let asked = fake.request_ids().len();
    customer.open(opening("m4")).await.unwrap();
    assert_eq!(fake.request_ids()[asked..], ["m1", "m4"]);
}

#[tokio::test(start_paused = true)]
async fn spooled_opening_does_not_extend_next_call_budget() {
    let fake = FakeCluster::new(ALL);
    let spooled = status("SPOOLED", None, &[("site", "sha")]);
    fake.shared.lock().unwrap().isolation_error = Some(spooled);
    let customer = fake.client(ALL).customer();
    let opening = |id: &str| api::OpenRequest {
        request_id: id.into(),
        text: id.into(),
        ..Default::default()
    };
    customer.open(opening("m1")).await.unwrap_err();
    {
        let mut shared = fake.shared.lock().unwrap();
        shared.isolation_error = None;
        let limited = status("RATE_LIMITED", Some(Duration::from_secs(6)), &[]);
        shared.statuses.push_back(limited);
        shared.always_fails = Some(("m2".into(), status("QUORUM_LOST", None, &[])));
    }
    let started = Instant::now();
    let error = customer.open(opening("m2")).await.unwrap_err();
    assert_eq!(error.reason, ErrorReason::QuorumLost);
    let elapsed = started.elapsed();
    assert!(elapsed > Duration::from_secs(6), "m1 was delivered: {elapsed:?}");
    assert!(elapsed <= crate::CALL_BUDGET_DEFAULT, "{elapsed:?}");
}

#[tokio::test(start_paused = true)]
async fn leader_hint_selects_next_endpoint() {
    let fake = FakeCluster::new(ALL);
    let hint = status("NOT_LEADER", None, &[("leader", "c:1")]);
    fake.shared.lock().unwrap().statuses.push_back(hint);
    fake.client(ALL).customer().send(message("hi")).await.unwrap();
    assert_eq!(fake.called_nodes(), ["a:1", "c:1"]);
}

#[tokio::test(start_paused = true)]
async fn refusing_endpoint_fails_over_quickly_and_is_ejected() {
    let fake = FakeCluster::new(ALL);
    fake.set_mode("a:1", NodeMode::Refusing);
    let client = fake.client(ALL);
    let started = Instant::now();
    client.customer().send(message("1")).await.unwrap();
    assert!(started.elapsed() <= Duration::from_millis(60));
    let started = Instant::now();
    client.customer().send(message("2")).await.unwrap();
    assert_eq!(started.elapsed(), Duration::ZERO);
    assert_eq!(fake.called_nodes(), ["b:1", "b:1"]);
}

#[tokio::test(start_paused = true)]
async fn black_hole_costs_at_most_one_connect_timeout() {
    let fake = FakeCluster::new(ALL);
    fake.set_mode("a:1", NodeMode::BlackHole);
    let started = Instant::now();
    fake.client(ALL).customer().send(message("1")).await.unwrap();
    assert!(started.elapsed() <= crate::CONNECT_TIMEOUT_DEFAULT + Duration::from_millis(60));
}

#[tokio::test(start_paused = true)]
async fn powered_off_node_is_hedged_within_one_second_and_ejected() {
    let fake = FakeCluster::new(ALL);
    let client = fake.client(ALL);
    client.customer().send(message("1")).await.unwrap();
    fake.set_mode("a:1", NodeMode::PoweredOff);
    let started = Instant::now();
    let sent = client.customer().send(message("2")).await.unwrap();
    assert_eq!(sent.sequence, 2);
    let elapsed = started.elapsed();
    assert!(elapsed <= Duration::from_secs(1), "{elapsed:?}");
    let started = Instant::now();
    client.customer().send(message("3")).await.unwrap();
    assert_eq!(started.elapsed(), Duration::ZERO);
    assert_eq!(fake.called_nodes(), ["a:1", "b:1", "b:1"]);
}

#[tokio::test(start_paused = true)]
async fn waiting_calls_fail_over_after_first_successful_hedge() {
    let fake = FakeCluster::new(ALL);
    let client = fake.client(ALL);
    client.customer().send(message("first")).await.unwrap();
    fake.set_mode("a:1", NodeMode::PoweredOff);
    let started = Instant::now();
    let customer = client.customer();
    let sent = join_all((0..100).map(|_| customer.send(message("hi")))).await;
    assert!(sent.iter().all(Result::is_ok));
    let elapsed = started.elapsed();
    assert!(elapsed <= Duration::from_millis(1_500), "{elapsed:?}");
}

#[tokio::test(start_paused = true)]
async fn leader_election_causes_no_hedging_or_failover() {
    let fake = FakeCluster::new(ALL);
    fake.shared.lock().unwrap().is_leaderless = true;
    let customer = fake.client(ALL).customer();
    let election = async {
        // The longest election between distant sites, plus the margin that a node reserves for its
        // response.
        sleep(Duration::from_millis(4_500)).await;
        fake.elect_leader();
    };
    let sending = join_all((0..200).map(|_| customer.send(message("hi"))));
    let (sent, ()) = tokio::join!(sending, election);
    assert!(sent.iter().all(Result::is_ok));
    customer.send(message("after")).await.unwrap();
    assert_eq!(fake.called_nodes(), ["a:1"; 201]);
}

#[tokio::test(start_paused = true)]
async fn attempt_specific_error_does_not_hide_unknown_outcome() {
    let outcomes = [
        ("INTERNAL", CallErrorKind::OutcomeUnknown),
        // The queue may have reopened by the time the first copy arrives.
        ("QUEUE_PAUSED", CallErrorKind::OutcomeUnknown),
        ("CONVERSATION_CLOSED", CallErrorKind::Refused),
    ];
    for (reason, kind) in outcomes {
        let fake = FakeCluster::new(ALL);
        let client = fake.client(ALL);
        client.customer().send(message("1")).await.unwrap();
        fake.set_mode("a:1", NodeMode::PoweredOff);
        let answer = status(reason, None, &[]);
        fake.shared.lock().unwrap().statuses.push_back(answer);
        let error = client.customer().send(message("2")).await.unwrap_err();
        assert_eq!(error.kind, kind, "{error:?}");
        assert_eq!(fake.called_nodes(), ["a:1", "b:1"]);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_node_succeeds_after_hedge_gets_internal_error_or_paused_queue() {
    for reason in ["INTERNAL", "QUEUE_PAUSED"] {
        let fake = FakeCluster::new(ALL);
        let customer = fake.client(ALL).customer();
        customer.send(message("1")).await.unwrap();
        fake.set_mode("a:1", NodeMode::Frozen);
        let outcomes = status(reason, None, &[]);
        fake.shared.lock().unwrap().statuses.push_back(outcomes);
        let meanwhile = async {
            sleep(Duration::from_millis(1_500)).await;
            fake.set_mode("a:1", NodeMode::Up);
        };
        let (sent, ()) = tokio::join!(customer.send(message("2")), meanwhile);
        assert_eq!(sent.unwrap().sequence, 2);
        assert_eq!(fake.called_nodes(), ["a:1", "b:1", "a:1"]);
    }
}

#[tokio::test(start_paused = true)]
async fn write_without_request_id_is_never_hedged() {
    let fake = FakeCluster::new(ALL);
    let operator = fake.client(ALL).operator();
    operator.set_log_level(Default::default()).await.unwrap();
    fake.set_mode("a:1", NodeMode::PoweredOff);
    let started = Instant::now();
    operator.set_log_level(Default::default()).await.unwrap();
    assert!(started.elapsed() > crate::KEEPALIVE_INTERVAL);
    assert_eq!(fake.called_nodes(), ["a:1", "b:1"]);
}

#[tokio::test(start_paused = true)]
async fn single_attempt_client_gets_error_unchanged() {
    let outcomes = [
        ("NOT_LEADER", CallErrorKind::RetryLater),
        ("OUTCOME_UNKNOWN", CallErrorKind::OutcomeUnknown),
        ("QUEUE_PAUSED", CallErrorKind::Refused),
        ("CONVERSATION_CLOSED", CallErrorKind::Refused),
    ];
    for (reason, kind) in outcomes {
        let fake = FakeCluster::new(ALL);
        let answer = status(reason, None, &[]);
        fake.shared.lock().unwrap().statuses.push_back(answer);
        let customer = fake.client_with(ALL, one_attempt()).customer();
        let error = customer.send(message("hi")).await.unwrap_err();
        assert_eq!((error.reason_name(), error.kind), (reason, kind));
        assert_eq!(fake.called_nodes(), ["a:1"]);
    }
}

#[tokio::test(start_paused = true)]
async fn single_attempt_client_does_not_hedge() {
    let fake = FakeCluster::new(ALL);
    let customer = fake.client_with(ALL, one_attempt()).customer();
    customer.send(message("1")).await.unwrap();
    fake.set_mode("a:1", NodeMode::PoweredOff);
    let error = customer.send(message("2")).await.unwrap_err();
    assert_eq!(error.kind, CallErrorKind::OutcomeUnknown);
    assert_eq!(fake.called_nodes(), ["a:1"]);
}

fn one_attempt() -> Options {
    Options { attempts: 1, ..Options::default() }
}

#[tokio::test(start_paused = true)]
async fn fails_over_to_discovered_endpoint() {
    let fake = FakeCluster::new(ALL);
    fake.shared.lock().unwrap().endpoints =
        vec![api::Endpoint { site: "fra".into(), node: "fra-n1".into(), address: "b:1".into() }];
    let client = fake.client(&["a:1"]);
    client.customer().open(api::OpenRequest::default()).await.unwrap();
    assert_eq!(client.addresses(), ["a:1", "b:1"]);
    fake.set_mode("a:1", NodeMode::Refusing);
    client.customer().send(message("hi")).await.unwrap();
    assert_eq!(fake.called_nodes(), ["a:1", "b:1"]);
}

#[tokio::test(start_paused = true)]
async fn call_fails_as_unreachable_within_budget() {
    let fake = FakeCluster::new(ALL);
    ALL.iter().for_each(|address| fake.set_mode(address, NodeMode::Refusing));
    let options = Options { call_budget: Duration::from_secs(5), ..Options::default() };
    let started = Instant::now();
    let error = fake.client_with(ALL, options).customer().send(message("hi")).await.unwrap_err();
    assert_eq!(error.kind, CallErrorKind::Unreachable, "{error:?}");
    assert_eq!(error.reason_name(), "UNREACHABLE");
    assert!(started.elapsed() <= Duration::from_secs(5));
}

#[tokio::test(start_paused = true)]
async fn call_with_its_own_budget_outlasts_that_of_the_client() {
    let fake = FakeCluster::new(ALL);
    let limited = status("RATE_LIMITED", Some(Duration::from_secs(6)), &[]);
    fake.shared.lock().unwrap().statuses.push_back(limited);
    let options = Options { call_budget: Duration::from_secs(5), ..Options::default() };
    let client = fake.client_with(ALL, options);
    client.call_within(message("hi"), Duration::from_secs(60)).await.unwrap();
    assert_eq!(fake.texts(), ["hi"]);
}

#[tokio::test(start_paused = true)]
async fn call_budget_is_capped_at_two_minutes() {
    let fake = FakeCluster::new(&["a:1"]);
    fake.set_mode("a:1", NodeMode::Refusing);
    let options = Options { call_budget: Duration::from_secs(86_400), ..Options::default() };
    let started = Instant::now();
    let client = fake.client_with(&["a:1"], options);
    client.customer().send(message("hi")).await.unwrap_err();
    assert!(started.elapsed() <= crate::RETRY_FOR_MAX);
}

#[tokio::test(start_paused = true)]
async fn transcript_reads_all_pages() {
    let fake = FakeCluster::new(ALL);
    for at in 0..10 {
        fake.store(api::author::Kind::Customer, &format!("id{at}"), &format!("t{at}"));
    }
    let read = fake.client(ALL).customer().transcript("c1-1").await.unwrap();
    let texts: Vec<String> = read.items.iter().map(text_of).collect();
    assert_eq!(texts, fake.texts());
    assert_eq!(texts.len(), 10);
}
