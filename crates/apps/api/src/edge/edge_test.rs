//! Tests for unary calls at the edge. The test acts as the cell leader.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use ports::requests::errors;
use proto_api::rpc::encode;
use proto_api::v1::*;
use proto_internal::raft::v1::{AgentActionRequest, AgentActionResponse};
use tonic::{Code, Request, Status};
use tonic_types::StatusExt;

use super::fake::{edge, remote_endpoint};
use super::stats_stream;

fn reason_of(status: &Status) -> String {
    status.get_error_details().error_info().map(|info| info.reason.clone()).unwrap_or_default()
}

fn an_open() -> OpenRequest {
    OpenRequest {
        request_id: "r1".into(),
        account: "web-cn".into(),
        customer: "li".into(),
        ..OpenRequest::default()
    }
}

#[tokio::test]
async fn open_is_routed_to_customers_cell_and_returns_endpoints() {
    let (edge, fake) = edge();
    let answer = OpenResponse { conversation_id: "c1-7".into(), ..OpenResponse::default() };
    fake.answers.lock().expect("lock is not poisoned").push_back(Ok(encode(&answer)));
    let mut request = Request::new(an_open());
    request.set_timeout(Duration::from_secs(2));
    let opened = edge.unary(request).await.expect("open");
    assert_eq!(
        (opened.conversation_id.as_str(), opened.endpoints),
        ("c1-7", vec![remote_endpoint()])
    );
    let calls = fake.calls.lock().expect("lock is not poisoned");
    assert_eq!((calls[0].group, calls[0].site.as_str(), calls[0].deadline_ms), (1, "fra", 1_500));
}

#[tokio::test]
async fn open_and_search_forward_the_same_normalized_customer() {
    let (edge, fake) = edge();
    let empty = Ok(encode(&OpenResponse::default()));
    fake.answers.lock().unwrap().extend([empty.clone(), empty]);
    let open = OpenRequest { customer: "buyer@EXAMPLE.COM ".into(), ..an_open() };
    edge.unary(Request::new(open)).await.expect("open");
    let search = SearchArchiveRequest {
        account: "web-cn".into(),
        customer: " Buyer@example.com".into(),
        ..SearchArchiveRequest::default()
    };
    edge.unary(Request::new(search)).await.expect("search");
    let calls = fake.calls.lock().unwrap();
    let opened = calls[0].request::<OpenRequest>().unwrap().customer;
    let searched = calls[1].request::<SearchArchiveRequest>().unwrap().customer;
    assert_eq!([opened, searched], ["buyer@example.com"; 2]);
}

#[tokio::test]
async fn open_uses_the_form_of_the_account_and_a_search_every_spelling() {
    let (edge, fake) = edge();
    let empty = Ok(encode(&OpenResponse::default()));
    fake.answers.lock().unwrap().extend(vec![empty; 3]);
    let (account, customer) = ("whatsapp".to_owned(), "+15550100001".to_owned());
    let open = OpenRequest { account: account.clone(), customer: customer.clone(), ..an_open() };
    edge.unary(Request::new(open)).await.expect("open");
    let search = SearchArchiveRequest { account, customer, ..SearchArchiveRequest::default() };
    edge.unary(Request::new(search)).await.expect("search");

    let calls = fake.calls.lock().unwrap();
    assert_eq!(calls[0].request::<OpenRequest>().unwrap().customer, "15550100001");
    let searches = calls[1..].iter().map(|call| call.request::<SearchArchiveRequest>().unwrap());
    let searched = Vec::from_iter(searches.map(|search| search.customer));
    assert_eq!(searched, ["15550100001", "+15550100001"]);
}

#[tokio::test]
async fn unknown_state_filter_is_refused() {
    let (edge, _fake) = edge();
    let list = ListConversationsRequest { state: 99, ..ListConversationsRequest::default() };
    let refused = edge.unary(Request::new(list)).await.expect_err("unknown");
    assert_eq!(reason_of(&refused), "FIELD_INVALID");
}

#[tokio::test]
async fn invalid_request_is_not_forwarded() {
    let (edge, fake) = edge();
    let empty = SendRequest {
        conversation_id: "c1-7".into(),
        request_id: "r1".into(),
        ..SendRequest::default()
    };
    let refused = edge.unary(Request::new(empty)).await.expect_err("empty");
    assert_eq!(
        (refused.code(), reason_of(&refused).as_str()),
        (Code::InvalidArgument, "MESSAGE_EMPTY")
    );
    let nowhere = SendRequest {
        conversation_id: "7".into(),
        request_id: "r1".into(),
        ..SendRequest::default()
    };
    let refused = edge.unary(Request::new(nowhere)).await.expect_err("malformed conversation ID");
    assert_eq!(
        refused.get_error_details().error_info().expect("has error details").metadata["field"],
        "conversation_id"
    );
    assert!(fake.calls.lock().expect("lock is not poisoned").is_empty());
}

#[tokio::test]
async fn leader_refusal_keeps_its_reason_and_retry_hint() {
    let (edge, fake) = edge();
    fake.answers
        .lock()
        .expect("lock is not poisoned")
        .push_back(Err(errors::with_leader_name(errors::not_leader(None), Some("sha-n1".into()))));
    let refused = edge.unary(Request::new(an_open())).await.expect_err("not the leader");
    assert_eq!((refused.code(), reason_of(&refused).as_str()), (Code::Unavailable, "NOT_LEADER"));
    assert!(refused.get_error_details().retry_info().is_some());
}

#[tokio::test(start_paused = true)]
async fn timeout_is_outcome_unknown_for_writes_and_quorum_lost_for_reads() {
    let (edge, fake) = edge();
    fake.unresponsive.store(true, Ordering::Relaxed);
    let unknown = edge.unary(Request::new(an_open())).await.expect_err("no answer");
    assert_eq!((unknown.code(), reason_of(&unknown).as_str()), (Code::Unknown, "OUTCOME_UNKNOWN"));
    let read =
        GetTranscriptRequest { conversation_id: "c1-7".into(), ..GetTranscriptRequest::default() };
    let lost = edge.unary(Request::new(read)).await.expect_err("no answer");
    assert_eq!((lost.code(), reason_of(&lost).as_str()), (Code::Unavailable, "QUORUM_LOST"));
}

#[tokio::test]
async fn unary_action_is_forwarded_as_stream_action() {
    let (edge, fake) = edge();
    let done =
        ActionDone { conversation_id: "c1-7".into(), owner_epoch: 4, ..ActionDone::default() };
    let answer = AgentActionResponse { done: Some(done), ..AgentActionResponse::default() };
    fake.answers.lock().expect("lock is not poisoned").push_back(Ok(encode(&answer)));
    let accept = AcceptOfferRequest {
        agent: "ana".into(),
        session: 3,
        request_id: "r1".into(),
        offer_id: "o1-1-5".into(),
        owner_epoch: 3,
    };
    let accepted = edge.unary(Request::new(accept.clone())).await.expect("taken");
    assert_eq!(accepted.owner_epoch, 4);
    let forwarded = fake.calls.lock().expect("lock is not poisoned")[0].request();
    let expected = AgentSessionRequest {
        request: Some(agent_session_request::Request::Accept(accept.clone())),
    };
    assert_eq!(forwarded, Some(AgentActionRequest { action: Some(expected) }));
    let anonymous = AcceptOfferRequest { agent: String::new(), ..accept };
    let refused = edge.unary(Request::new(anonymous)).await.expect_err("no agent");
    assert_eq!(reason_of(&refused), "FIELD_INVALID");
}

#[tokio::test(start_paused = true)]
async fn stats_stream_reports_index_and_ends_with_endpoints_on_drain() {
    let (edge, _fake) = edge();
    let mut views =
        stats_stream::start(&edge, WatchRealtimeStatsRequest::default(), None).expect("on");
    let first =
        views.next().await.expect("a view").expect("no error status").response.expect("a response");
    let watch_realtime_stats_response::Response::Stats(view) = first else { panic!("not a view") };
    assert_eq!((view.applied_index, view.endpoints), (7, vec![remote_endpoint()]));
    edge.streams().drain(Duration::ZERO).await;
    let last =
        views.next().await.expect("an end").expect("no error status").response.expect("a response");
    let watch_realtime_stats_response::Response::Ended(ended) = last else { panic!("not the end") };
    assert_eq!(
        (ended.reason(), ended.endpoints),
        (ErrorReason::NodeDraining, vec![remote_endpoint()])
    );
}

#[tokio::test(start_paused = true)]
async fn idle_stats_stream_sends_update_within_advertised_interval() {
    for interval_ms in [250, 0, 60_000] {
        let (edge, _fake) = edge();
        let request =
            WatchRealtimeStatsRequest { interval_ms, ..WatchRealtimeStatsRequest::default() };
        let mut views = stats_stream::start(&edge, request, None).expect("on");
        let first = views.next().await.expect("a view").expect("no error status");
        let within = Duration::from_millis(first.next_within_ms);
        let second = tokio::time::timeout(within, views.next()).await;
        let second = second.expect("no timeout").expect("a view");
        assert_eq!(second.expect("no error status").next_within_ms, first.next_within_ms);
    }
}

#[tokio::test]
async fn admin_call_is_routed_by_node_name_and_rejects_control_characters() {
    let (edge, fake) = edge();
    let answer = GetLogLevelResponse {
        level: Some(LogLevelView { filter: "info".into(), ..LogLevelView::default() }),
    };
    let answered = Ok(encode(&answer.clone()));
    fake.answers.lock().expect("lock is not poisoned").push_back(answered);
    let ask = |node: &str| {
        let request = Request::new(GetLogLevelRequest { node: node.into() });
        let edge = edge.clone();
        async move { edge.unary(request).await }
    };
    let actual = ask("fra-n1").await.expect("an answer");
    assert_eq!(actual, answer);
    assert_eq!(fake.admin_calls.lock().expect("lock is not poisoned")[0].0, "fra-n1");
    let refused = ask("fra\n").await.expect_err("invalid node name");
    assert_eq!(reason_of(&refused), "FIELD_INVALID");
}

#[test]
fn method_table_has_exactly_the_unary_rpcs_of_the_schema() {
    let schema = crate::server::reflection::public_schema(&[&proto_api::v1::SCHEMA])
        .expect("the schema is well formed");
    let mut expected = Vec::new();
    for file in &schema.file {
        for service in &file.service {
            let methods = service.method.iter();
            let unary = methods.filter(|rpc| !rpc.client_streaming() && !rpc.server_streaming());
            let prefix = format!("/{}.{}/", file.package(), service.name());
            expected.extend(unary.map(|rpc| format!("{prefix}{}", rpc.name())));
        }
    }
    let table = edge().0.full_method_table();
    for path in &expected {
        assert!(
            table.get(path).is_some(),
            "{path} has no handler; see docs/contributing/add-an-rpc.md"
        );
    }
    // Services call these through the table. The gate admits only the RPCs of the public schemas.
    let internal = [
        "BotAction",
        "PreviewIntake",
        "RouteConversation",
        "AnswerConversation",
        "RedactConversation",
    ];
    for name in internal {
        assert!(table.get(&format!("/antiphon.raft.v1.Cell/{name}")).is_some(), "{name}");
    }
    assert_eq!(
        table.iter().count(),
        expected.len() + internal.len(),
        "clients must not be able to call internal methods"
    );
}
