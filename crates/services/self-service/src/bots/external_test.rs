//! Tests for the two transports of external bots.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::HeaderMap;
use kit::{CONTROL_GROUP, Transaction};
use listener::{ApiTls, ListenerLimits, ListenerRole, Server, ServiceSet};
use platform::outbound::signing;
use platform::{CreateMode, DiskQueue, Env, Listener, OpenFileOptions, WallClock as _};
use serde_json::{Value, json};
use service_testkit::{SAMPLE_ROUTING, TestNode};
use tls::Authority;
use tonic::service::Routes;

use crate::bots::Service;
use crate::bots::external::{METHOD, problem};
use crate::bots::model::{Answer, Query};
use crate::bots::stored::{Reason, Session};
use crate::bots::turn::Turn;
use crate::bots::v1::{Bot, BotKind};
use crate::bots::wire::{TakeTurnRequest, TakeTurnResponse};
use crate::fixture_test::Base;

const KEY: [u8; 32] = [7; 32];
const CA_FILE: &str = "/etc/ca.pem";
const GRPC_URL: &str = "http://127.0.0.1:7500";

/// Creates a service that has the secret of the bot at `url`.
async fn service(env: &Env, url: &str, ca_file: &str) -> Service {
    let mut config = platform::config::Config::default();
    config.webhooks.ca_file = ca_file.to_owned();
    let mut node = TestNode::with_clock(env.clone(), Default::default(), config);
    node.set_routing(SAMPLE_ROUTING);
    let base = Base::start(&mut node);
    let context = &node.context;
    let secret = signing::format_secret(&KEY);
    let mut writes = Transaction::default();
    let sealed = context.vault.seal("secret/bot", secret.as_bytes());
    writes.put(&sealed.bind(kit::SecretPurpose::Bot, url));
    context.store.commit(CONTROL_GROUP, writes).await.unwrap();
    Service::new(context, &node.registry, base.for_bots())
}

fn bot(kind: BotKind, url: &str) -> Bot {
    Bot {
        kind: kind.into(),
        url: url.to_owned(),
        secret_name: "bot".to_owned(),
        allow_private_host: true,
        ..Bot::default()
    }
}

async fn ask(
    service: &Service,
    kind: BotKind,
    url: &str,
    text: &str,
) -> Result<TakeTurnResponse, String> {
    let request = TakeTurnRequest {
        turn_id: "c1-1-1".to_owned(),
        text: text.to_owned(),
        ..TakeTurnRequest::default()
    };
    service.send(&bot(kind, url), request).await
}

pub(crate) fn serve(env: &Env, listener: Box<dyn Listener>, router: axum::Router) -> Server {
    let role = ListenerRole::Clients(ServiceSet {
        metrics: None,
        routes: Routes::from(router),
        executor: env.edge.clone(),
    });
    let limits = ListenerLimits::api(16, Duration::from_secs(60));
    Server::start(listener, role, limits, &env.random)
}

/// Returns a gRPC bot that echoes the customer's text, unless that is `fail`.
fn grpc_bot(env: &Env) -> axum::Router {
    let now_s = env.clock.now_ms() / 1_000;
    let take_turn = tower::service_fn(move |call: tonic::Request<TakeTurnRequest>| async move {
        signing::verify(&KEY, &call.metadata().clone().into_headers(), b"", now_s).unwrap();
        match call.into_inner().text {
            text if text == "fail" => Err(tonic::Status::internal("secret detail")),
            text => {
                Ok(tonic::Response::new(TakeTurnResponse { text, ..TakeTurnResponse::default() }))
            }
        }
    });
    let bot = async move |request: axum::extract::Request| {
        let mut server = tonic::server::Grpc::new(tonic_prost::ProstCodec::default());
        server.unary(take_turn, request).await
    };
    axum::Router::new().route(METHOD, axum::routing::post(bot))
}

async fn write_ca_file(env: &Env, authority: &Authority) {
    let options = OpenFileOptions { create: CreateMode::New, queue: DiskQueue::Bulk };
    let path = Path::new(CA_FILE);
    env.disk.create_dir_all(path.parent().unwrap()).await.unwrap();
    let file = env.disk.open(path, options).await.unwrap();
    let pem = authority.certificate_pem().to_owned();
    file.write_at(0, pem.into()).await.unwrap();
}

#[tokio::test]
async fn bots_over_tls_need_the_configured_ca() {
    // Certificates are checked against the system's time.
    let now_ms = platform::real::SystemClock.now_ms();
    let [authority, other] =
        ["bot", "other"].map(|name| Authority::generate(name, now_ms).unwrap());
    let issued = authority.issue_server(&["127.0.0.1".to_owned()], now_ms, 1);
    let (chain, key) = issued.unwrap();
    let tls = ApiTls::new(chain.as_bytes(), key.as_bytes()).unwrap();
    for (trusted, expected) in
        [(Some(&authority), "Hi"), (Some(&other), "UnknownIssuer"), (None, "set webhooks.ca_file")]
    {
        let mut env = platform::memory::env(1);
        env.network = Arc::new(platform::real::Tcp);
        if let Some(trusted) = trusted {
            write_ca_file(&env, trusted).await;
        }
        let port = env.network.listen(([127, 0, 0, 1], 0).into()).await.unwrap();
        let url = format!("https://{}", port.local_addr().unwrap());
        let webhook = axum::routing::post(async || r#"{"text": "Hi"}"#);
        let _server = serve(&env, tls.wrap(port), grpc_bot(&env).route("/", webhook));
        let service = service(&env, &url, CA_FILE).await;
        for kind in [BotKind::Webhook, BotKind::Grpc] {
            let found = ask(&service, kind, &url, "Hi").await;
            let found = found.map_or_else(|error| error, |response| response.text);
            assert!(found.contains(expected), "{kind:?}: {found}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn loops_hand_off_without_opening_the_circuit() {
    let env = platform::memory::env(1);
    let port = env.network.listen(([127, 0, 0, 1], 7500).into()).await;
    let _server = serve(&env, port.unwrap(), grpc_bot(&env));
    let service = service(&env, GRPC_URL, "").await;
    let turn = Turn { bot: bot(BotKind::Grpc, GRPC_URL), ..Turn::default() };
    let session = Session { last_answer: "Again".to_owned(), ..Session::default() };
    let answer = |text: &str| service.answer(&turn, &session, Query::Question(text.to_owned()));
    for _ in 0..5 {
        assert_eq!(answer("Again").await, Answer::Missing(Reason::BotFailed));
    }
    assert!(matches!(answer("Hi").await, Answer::External(_)));
}

#[tokio::test]
async fn webhook_bot_receives_signed_json_and_garbage_is_an_error() {
    let env = platform::memory::env(1);
    let now_s = env.clock.now_ms() / 1_000;
    // The bot responds with the customer's text as its body.
    let bot = async move |headers: HeaderMap, body: Bytes| {
        signing::verify(&KEY, &headers, &body, now_s).unwrap();
        let request: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(request["turnId"], "c1-1-1");
        request["text"].as_str().unwrap().to_owned()
    };
    let port = platform::Network::listen(&platform::real::Tcp, ([127, 0, 0, 1], 0).into());
    let port = port.await.unwrap();
    let url = format!("http://{}/bot", port.local_addr().unwrap());
    let _server = serve(&env, port, axum::Router::new().route("/bot", axum::routing::post(bot)));
    let allowed = service(&env, &url, "").await;
    let valid = json!({"text": "Hi", "handOff": true, "later": 1}).to_string();
    let response = ask(&allowed, BotKind::Webhook, &url, &valid).await.unwrap();
    assert_eq!((&*response.text, response.hand_off), ("Hi", true));
    let huge = json!({"text": "x".repeat(70_000)}).to_string();
    for garbage in ["<html>", "[]", r#"{"text": 7}"#, &huge] {
        let error = ask(&allowed, BotKind::Webhook, &url, garbage).await.unwrap_err();
        assert!(error.starts_with("the response is"), "{error}");
    }
    for kind in [BotKind::Webhook, BotKind::Grpc] {
        let public = Bot { allow_private_host: false, ..self::bot(kind, &url) };
        let error = allowed.send(&public, TakeTurnRequest::default()).await.unwrap_err();
        assert!(error.contains("no public address"), "{kind:?}: {error}");
    }
    let moved = ask(&allowed, BotKind::Webhook, "http://127.0.0.1:9/bot", &valid).await;
    assert!(moved.unwrap_err().contains("another purpose or address"));
}

#[tokio::test(start_paused = true)]
async fn grpc_bot_receives_a_signed_call() {
    let env = platform::memory::env(1);
    let port = env.network.listen(([127, 0, 0, 1], 7500).into()).await;
    let _server = serve(&env, port.unwrap(), grpc_bot(&env));
    let service = service(&env, GRPC_URL, "").await;
    assert_eq!(ask(&service, BotKind::Grpc, GRPC_URL, "Hi").await.unwrap().text, "Hi");
    let failed = ask(&service, BotKind::Grpc, GRPC_URL, "fail").await;
    assert_eq!(failed.unwrap_err(), "gRPC status Internal");
    assert_eq!(ask(&service, BotKind::Grpc, GRPC_URL, "Again").await.unwrap().text, "Again");
}

#[test]
fn empty_and_contradictory_responses_are_invalid() {
    let session = Session::default();
    let changes: [fn(&mut TakeTurnResponse); 4] = [
        |response| response.text.clear(),
        |response| response.choices = vec!["two\nlines".to_owned()],
        |response| response.fields = [(String::new(), "nameless".to_owned())].into(),
        |response| (response.hand_off, response.resolved) = (true, true),
    ];
    for change in changes {
        let mut response =
            TakeTurnResponse { text: "Hi".to_owned(), ..TakeTurnResponse::default() };
        assert_eq!(problem(&response, &session), None);
        change(&mut response);
        assert!(problem(&response, &session).is_some(), "{response:?}");
    }
}
