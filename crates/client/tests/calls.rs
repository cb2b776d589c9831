//! Claims about single calls: ids, retries, hints, endpoints, budgets.
//! Promise: the clock is paused, so a claim about time is exact.
//! Not here: streams (`streams.rs`, `desks.rs`).

mod fake;

use std::time::Duration;

use client::api::{self, ErrorReason};
use client::{Kind, Options};
use fake::{Fake, Mode, status};
use futures::future::join_all;
use tokio::time::{Instant, sleep};

const ALL: &[&str] = &["a:1", "b:1", "c:1"];

fn message(text: &str) -> api::SendRequest {
    api::SendRequest {
        conversation_id: "c1-1".into(),
        text: text.into(),
        ..Default::default()
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_keeps_the_request_id_and_moves_to_another_endpoint() {
    let fake = Fake::of(ALL);
    for _ in 0..3 {
        let status = status("NOT_LEADER", None, &[]);
        fake.shared.lock().unwrap().statuses.push_back(status);
    }
    let sent = fake.client(ALL).customer().send(message("hi")).await;
    assert_eq!(sent.unwrap().sequence, 1);
    let ids = fake.ids();
    assert_eq!(ids.len(), 4);
    assert!(!ids[0].is_empty());
    assert!(ids.iter().all(|id| *id == ids[0]));
    let nodes = fake.asked_nodes();
    assert!(nodes.windows(2).all(|pair| pair[0] != pair[1]), "{nodes:?}");
}

#[tokio::test(start_paused = true)]
async fn an_unknown_outcome_is_asked_again_with_the_same_id_and_told_only_after_the_budget() {
    let fake = Fake::of(ALL);
    for _ in 0..100 {
        let status = status("OUTCOME_UNKNOWN", None, &[]);
        fake.shared.lock().unwrap().statuses.push_back(status);
    }
    let begun = Instant::now();
    let error = fake
        .client(ALL)
        .customer()
        .send(message("hi"))
        .await
        .unwrap_err();
    assert_eq!(error.kind, Kind::OutcomeUnknown);
    assert_eq!(error.reason, ErrorReason::OutcomeUnknown);
    let took = begun.elapsed();
    assert!(
        took > Duration::from_secs(10) && took <= Duration::from_secs(15),
        "{took:?}"
    );
    let ids = fake.ids();
    assert!(ids.len() > 5);
    assert!(ids.iter().all(|id| *id == ids[0]));
    assert_eq!(error.metadata.get(client::REQUEST_ID), Some(&ids[0]));
}

#[tokio::test(start_paused = true)]
async fn an_unknown_attempt_is_not_forgotten_behind_later_definite_answers() {
    let fake = Fake::of(ALL);
    {
        let mut shared = fake.shared.lock().unwrap();
        shared
            .statuses
            .push_back(status("OUTCOME_UNKNOWN", None, &[]));
        shared
            .statuses
            .extend((0..100).map(|_| status("QUORUM_LOST", None, &[])));
    }
    let error = fake
        .client(ALL)
        .customer()
        .send(message("hi"))
        .await
        .unwrap_err();
    assert_eq!(error.kind, Kind::OutcomeUnknown);
}

#[tokio::test(start_paused = true)]
async fn a_defect_after_an_unknown_attempt_leaves_the_outcome_unknown() {
    for before in [&["OUTCOME_UNKNOWN"][..], &[]] {
        let fake = Fake::of(ALL);
        let statuses = before.iter().chain(&["INTERNAL"]);
        fake.shared
            .lock()
            .unwrap()
            .statuses
            .extend(statuses.map(|reason| status(reason, None, &[])));
        let asked = fake.client(ALL).customer().send(message("hi")).await;
        let expected = match before.is_empty() {
            true => (Kind::Defect, ErrorReason::Internal),
            false => (Kind::OutcomeUnknown, ErrorReason::OutcomeUnknown),
        };
        let error = asked.unwrap_err();
        assert_eq!((error.kind, error.reason), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_after_an_unknown_attempt_without_an_id_leaves_the_outcome_unknown() {
    let skip = api::SkipEntryRequest {
        cell: "main".into(),
        index: 40,
        ..Default::default()
    };
    for call in 0..3 {
        for unknown_first in [true, false] {
            let fake = Fake::of(ALL);
            let before: &[&str] = match unknown_first {
                true => &["OUTCOME_UNKNOWN"],
                false => &[],
            };
            let statuses = before.iter().chain(&["WRONG_STATE"]);
            fake.shared
                .lock()
                .unwrap()
                .statuses
                .extend(statuses.map(|reason| status(reason, None, &[])));
            let operator = fake.client(ALL).operator();
            let error = match call {
                0 => operator.skip_entry(skip.clone()).await.unwrap_err(),
                1 => operator
                    .set_log_level(Default::default())
                    .await
                    .unwrap_err(),
                _ => operator
                    .reload_config(Default::default())
                    .await
                    .unwrap_err(),
            };
            let expected = match unknown_first {
                true => Kind::OutcomeUnknown,
                false => Kind::Refused,
            };
            assert_eq!(error.kind, expected, "call {call}: {error:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_definite_no_of_the_domain_is_not_asked_again() {
    let fake = Fake::of(ALL);
    let closed = status("CONVERSATION_CLOSED", None, &[]);
    fake.shared.lock().unwrap().statuses.push_back(closed);
    let error = fake
        .client(ALL)
        .customer()
        .send(message("hi"))
        .await
        .unwrap_err();
    assert_eq!(error.reason, ErrorReason::ConversationClosed);
    assert_eq!(error.kind, Kind::Refused);
    assert_eq!(fake.ids().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_retry_hint_is_waited_for() {
    let fake = Fake::of(ALL);
    let limited = status("RATE_LIMITED", Some(Duration::from_secs(3)), &[]);
    fake.shared.lock().unwrap().statuses.push_back(limited);
    let begun = Instant::now();
    fake.client(ALL)
        .customer()
        .send(message("hi"))
        .await
        .unwrap();
    let took = begun.elapsed();
    assert!(
        took >= Duration::from_secs(3) && took < Duration::from_secs(4),
        "{took:?}"
    );
    assert_eq!(
        fake.asked_nodes(),
        ["a:1", "a:1"],
        "a limit is the same at every edge"
    );
}

#[tokio::test(start_paused = true)]
async fn a_message_that_one_site_has_only_stored_is_taken_by_another_or_told_as_stored() {
    let fake = Fake::of(ALL);
    let stored = status(
        "STORED_HERE",
        Some(Duration::from_secs(2)),
        &[("site", "sha")],
    );
    fake.shared
        .lock()
        .unwrap()
        .statuses
        .push_back(stored.clone());
    let client = fake.client(ALL);
    client.customer().send(message("m1")).await.unwrap();
    assert_eq!(fake.asked_nodes(), ["a:1", "b:1"]);
    let closed = status("CONVERSATION_CLOSED", None, &[]);
    let answers = [stored.clone(), closed];
    fake.shared.lock().unwrap().statuses.extend(answers);
    let error = client.customer().send(message("late")).await.unwrap_err();
    assert_eq!(
        error.reason,
        ErrorReason::StoredHere,
        "the site begins another conversation with it"
    );
    fake.shared.lock().unwrap().cut_off = Some(stored);
    let begun = Instant::now();
    let error = client.customer().send(message("m2")).await.unwrap_err();
    assert_eq!(error.reason, ErrorReason::StoredHere);
    assert_eq!(error.metadata["site"], "sha");
    let waited = begun.elapsed();
    assert!(
        waited <= Duration::from_secs(5),
        "an attempt more: {waited:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn what_a_customer_opens_with_comes_after_a_first_message_that_a_site_has_stored() {
    let fake = Fake::of(ALL);
    let stored = status(
        "STORED_HERE",
        Some(Duration::from_secs(2)),
        &[("site", "sha")],
    );
    fake.shared.lock().unwrap().cut_off = Some(stored);
    let client = fake.client(ALL);
    let opening = |customer: &str, id: &str| api::OpenRequest {
        customer: customer.into(),
        request_id: id.into(),
        text: id.into(),
        ..Default::default()
    };
    let first = client.customer().open(opening("ann", "m1")).await;
    assert_eq!(first.unwrap_err().reason, ErrorReason::StoredHere);
    let next = client.customer().open(opening("ann", "m2")).await;
    assert_eq!(next.unwrap_err().kind, Kind::Later);
    let ids = fake.ids();
    assert!(ids.iter().all(|id| id == "m1"), "{ids:?}");

    fake.shared.lock().unwrap().cut_off = None;
    let asked = ids.len();
    client
        .customer()
        .open(opening("ben", "of ben"))
        .await
        .unwrap();
    client.customer().open(opening("ann", "m2")).await.unwrap();
    client.customer().open(opening("ann", "m3")).await.unwrap();
    assert_eq!(fake.ids()[asked..], ["of ben", "m1", "m2", "m3"]);
}

#[tokio::test(start_paused = true)]
async fn a_first_message_that_a_site_has_stored_stays_the_first_though_its_queue_is_paused_or_full()
{
    let fake = Fake::of(ALL);
    let stored = status("STORED_HERE", None, &[("site", "sha")]);
    fake.shared.lock().unwrap().cut_off = Some(stored);
    let customer = fake.client(ALL).customer();
    let opening = |id: &str| api::OpenRequest {
        request_id: id.into(),
        text: id.into(),
        ..Default::default()
    };
    let first = customer.open(opening("m1")).await;
    assert_eq!(first.unwrap_err().reason, ErrorReason::StoredHere);
    fake.shared.lock().unwrap().cut_off = None;

    let paused = status("QUEUE_PAUSED", None, &[]);
    let answers = [paused.clone(), paused];
    fake.shared.lock().unwrap().statuses.extend(answers);
    let next = customer.open(opening("m2")).await;
    assert_eq!(next.unwrap_err().reason, ErrorReason::QueuePaused);

    let full = status("QUEUE_FULL", Some(Duration::from_secs(5)), &[]);
    let answers = std::iter::repeat_n(full, 100);
    fake.shared.lock().unwrap().statuses.extend(answers);
    let next = customer.open(opening("m3")).await.unwrap_err();
    assert_eq!(
        (next.reason, next.kind),
        (ErrorReason::QueueFull, Kind::Later)
    );

    fake.shared.lock().unwrap().statuses.clear();
    let asked = fake.ids().len();
    customer.open(opening("m4")).await.unwrap();
    assert_eq!(fake.ids()[asked..], ["m1", "m4"]);
}

#[tokio::test(start_paused = true)]
async fn a_first_message_that_was_stored_gives_the_next_call_no_more_time() {
    let fake = Fake::of(ALL);
    let stored = status("STORED_HERE", None, &[("site", "sha")]);
    fake.shared.lock().unwrap().cut_off = Some(stored);
    let customer = fake.client(ALL).customer();
    let opening = |id: &str| api::OpenRequest {
        request_id: id.into(),
        text: id.into(),
        ..Default::default()
    };
    customer.open(opening("m1")).await.unwrap_err();
    {
        let mut shared = fake.shared.lock().unwrap();
        shared.cut_off = None;
        let limited = status("RATE_LIMITED", Some(Duration::from_secs(6)), &[]);
        shared.statuses.push_back(limited);
        shared.never = Some(("m2".into(), status("QUORUM_LOST", None, &[])));
    }
    let begun = Instant::now();
    let error = customer.open(opening("m2")).await.unwrap_err();
    assert_eq!(error.reason, ErrorReason::QuorumLost);
    let took = begun.elapsed();
    assert!(took > Duration::from_secs(6), "m1 got through: {took:?}");
    assert!(took <= client::CALL_BUDGET_DEFAULT, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_named_is_asked_next() {
    let fake = Fake::of(ALL);
    let hint = status("NOT_LEADER", None, &[("leader", "c:1")]);
    fake.shared.lock().unwrap().statuses.push_back(hint);
    fake.client(ALL)
        .customer()
        .send(message("hi"))
        .await
        .unwrap();
    assert_eq!(fake.asked_nodes(), ["a:1", "c:1"]);
}

#[tokio::test(start_paused = true)]
async fn a_dead_endpoint_costs_a_fraction_of_a_second_and_is_then_left() {
    let fake = Fake::of(ALL);
    fake.set("a:1", Mode::Refusing);
    let client = fake.client(ALL);
    let begun = Instant::now();
    client.customer().send(message("1")).await.unwrap();
    assert!(begun.elapsed() <= Duration::from_millis(60));
    let begun = Instant::now();
    client.customer().send(message("2")).await.unwrap();
    assert_eq!(begun.elapsed(), Duration::ZERO);
    assert_eq!(fake.asked_nodes(), ["b:1", "b:1"]);
}

#[tokio::test(start_paused = true)]
async fn a_black_hole_costs_one_connect_time_out() {
    let fake = Fake::of(ALL);
    fake.set("a:1", Mode::BlackHole);
    let begun = Instant::now();
    fake.client(ALL)
        .customer()
        .send(message("1"))
        .await
        .unwrap();
    assert!(begun.elapsed() <= client::CONNECT_TIMEOUT_DEFAULT + Duration::from_millis(60));
}

#[tokio::test(start_paused = true)]
async fn a_node_without_power_has_another_one_asked_beside_it_within_a_second_and_is_then_left() {
    let fake = Fake::of(ALL);
    let client = fake.client(ALL);
    client.customer().send(message("1")).await.unwrap();
    fake.set("a:1", Mode::Dark);
    let begun = Instant::now();
    let sent = client.customer().send(message("2")).await.unwrap();
    assert_eq!(sent.sequence, 2);
    let took = begun.elapsed();
    assert!(took <= Duration::from_secs(1), "{took:?}");
    let begun = Instant::now();
    client.customer().send(message("3")).await.unwrap();
    assert_eq!(begun.elapsed(), Duration::ZERO);
    assert_eq!(fake.asked_nodes(), ["a:1", "b:1", "b:1"]);
}

#[tokio::test(start_paused = true)]
async fn all_who_wait_for_a_node_without_power_follow_the_first_who_got_an_answer_elsewhere() {
    let fake = Fake::of(ALL);
    let client = fake.client(ALL);
    client.customer().send(message("first")).await.unwrap();
    fake.set("a:1", Mode::Dark);
    let begun = Instant::now();
    let customer = client.customer();
    let sent = join_all((0..100).map(|_| customer.send(message("hi")))).await;
    assert!(sent.iter().all(Result::is_ok));
    let took = begun.elapsed();
    assert!(took <= Duration::from_millis(1_500), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn while_nobody_leads_no_call_is_asked_twice_and_nobody_leaves_a_node_that_lives() {
    let fake = Fake::of(ALL);
    fake.shared.lock().unwrap().is_leaderless = true;
    let customer = fake.client(ALL).customer();
    let election = async {
        // As long as it takes between the furthest sites, and what a node leaves for its answer.
        sleep(Duration::from_millis(4_500)).await;
        fake.lead();
    };
    let sending = join_all((0..200).map(|_| customer.send(message("hi"))));
    let (sent, ()) = tokio::join!(sending, election);
    assert!(sent.iter().all(Result::is_ok));
    customer.send(message("after")).await.unwrap();
    assert_eq!(fake.asked_nodes(), ["a:1"; 201]);
}

#[tokio::test(start_paused = true)]
async fn what_a_node_says_of_itself_does_not_hide_what_a_silent_one_may_have_done() {
    let told = [
        ("INTERNAL", Kind::OutcomeUnknown),
        // The queue may be open again when the first copy arrives.
        ("QUEUE_PAUSED", Kind::OutcomeUnknown),
        ("CONVERSATION_CLOSED", Kind::Refused),
    ];
    for (reason, kind) in told {
        let fake = Fake::of(ALL);
        let client = fake.client(ALL);
        client.customer().send(message("1")).await.unwrap();
        fake.set("a:1", Mode::Dark);
        let answer = status(reason, None, &[]);
        fake.shared.lock().unwrap().statuses.push_back(answer);
        let error = client.customer().send(message("2")).await.unwrap_err();
        assert_eq!(error.kind, kind, "{error:?}");
        assert_eq!(fake.asked_nodes(), ["a:1", "b:1"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_only_slow_has_its_say_when_the_one_beside_it_is_broken_or_found_a_queue_shut()
 {
    for reason in ["INTERNAL", "QUEUE_PAUSED"] {
        let fake = Fake::of(ALL);
        let customer = fake.client(ALL).customer();
        customer.send(message("1")).await.unwrap();
        fake.set("a:1", Mode::Frozen);
        let told = status(reason, None, &[]);
        fake.shared.lock().unwrap().statuses.push_back(told);
        let meanwhile = async {
            sleep(Duration::from_millis(1_500)).await;
            fake.set("a:1", Mode::Up);
        };
        let (sent, ()) = tokio::join!(customer.send(message("2")), meanwhile);
        assert_eq!(sent.unwrap().sequence, 2);
        assert_eq!(fake.asked_nodes(), ["a:1", "b:1", "a:1"]);
    }
}

#[tokio::test(start_paused = true)]
async fn what_has_no_request_id_is_never_asked_at_two_nodes_at_a_time() {
    let fake = Fake::of(ALL);
    let operator = fake.client(ALL).operator();
    operator.set_log_level(Default::default()).await.unwrap();
    fake.set("a:1", Mode::Dark);
    let begun = Instant::now();
    operator.set_log_level(Default::default()).await.unwrap();
    assert!(begun.elapsed() > client::KEEPALIVE_INTERVAL);
    assert_eq!(fake.asked_nodes(), ["a:1", "b:1"]);
}

#[tokio::test(start_paused = true)]
async fn a_client_of_one_attempt_is_told_what_became_of_it() {
    let told = [
        ("NOT_LEADER", Kind::Later),
        ("OUTCOME_UNKNOWN", Kind::OutcomeUnknown),
        ("QUEUE_PAUSED", Kind::Refused),
        ("CONVERSATION_CLOSED", Kind::Refused),
    ];
    for (reason, kind) in told {
        let fake = Fake::of(ALL);
        let answer = status(reason, None, &[]);
        fake.shared.lock().unwrap().statuses.push_back(answer);
        let customer = fake.client_with(ALL, one_attempt()).customer();
        let error = customer.send(message("hi")).await.unwrap_err();
        assert_eq!((error.reason_name(), error.kind), (reason, kind));
        assert_eq!(fake.asked_nodes(), ["a:1"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_of_one_attempt_asks_nobody_beside_a_silent_node() {
    let fake = Fake::of(ALL);
    let customer = fake.client_with(ALL, one_attempt()).customer();
    customer.send(message("1")).await.unwrap();
    fake.set("a:1", Mode::Dark);
    let error = customer.send(message("2")).await.unwrap_err();
    assert_eq!(error.kind, Kind::OutcomeUnknown);
    assert_eq!(fake.asked_nodes(), ["a:1"]);
}

fn one_attempt() -> Options {
    Options {
        attempts: 1,
        ..Options::default()
    }
}

#[tokio::test(start_paused = true)]
async fn an_endpoint_that_the_cluster_named_is_used_when_the_given_one_dies() {
    let fake = Fake::of(ALL);
    fake.shared.lock().unwrap().endpoints = vec![api::Endpoint {
        site: "fra".into(),
        node: "fra-n1".into(),
        address: "b:1".into(),
    }];
    let client = fake.client(&["a:1"]);
    client
        .customer()
        .open(api::OpenRequest::default())
        .await
        .unwrap();
    assert_eq!(client.addresses(), ["a:1", "b:1"]);
    fake.set("a:1", Mode::Refusing);
    client.customer().send(message("hi")).await.unwrap();
    assert_eq!(fake.asked_nodes(), ["a:1", "b:1"]);
}

#[tokio::test(start_paused = true)]
async fn when_no_endpoint_answers_the_call_ends_unreachable_within_its_budget() {
    let fake = Fake::of(ALL);
    ALL.iter()
        .for_each(|address| fake.set(address, Mode::Refusing));
    let options = Options {
        call_budget: Duration::from_secs(5),
        ..Options::default()
    };
    let begun = Instant::now();
    let error = fake
        .client_with(ALL, options)
        .customer()
        .send(message("hi"))
        .await
        .unwrap_err();
    assert_eq!(error.kind, Kind::Unreachable, "{error:?}");
    assert_eq!(error.reason_name(), "UNREACHABLE");
    assert!(begun.elapsed() <= Duration::from_secs(5));
}

#[tokio::test(start_paused = true)]
async fn a_budget_is_never_longer_than_two_minutes() {
    let fake = Fake::of(&["a:1"]);
    fake.set("a:1", Mode::Refusing);
    let options = Options {
        call_budget: Duration::from_secs(86_400),
        ..Options::default()
    };
    let begun = Instant::now();
    let client = fake.client_with(&["a:1"], options);
    client.customer().send(message("hi")).await.unwrap_err();
    assert!(begun.elapsed() <= client::RETRY_FOR_MAX);
}

#[tokio::test(start_paused = true)]
async fn a_transcript_is_read_page_by_page_to_its_end() {
    let fake = Fake::of(ALL);
    for at in 0..10 {
        fake.store(
            api::author::Kind::Customer,
            &format!("id{at}"),
            &format!("t{at}"),
        );
    }
    let read = fake
        .client(ALL)
        .customer()
        .transcript("c1-1")
        .await
        .unwrap();
    let texts: Vec<String> = read.items.iter().map(fake::text_of).collect();
    assert_eq!(texts, fake.texts());
    assert_eq!(texts.len(), 10);
}
