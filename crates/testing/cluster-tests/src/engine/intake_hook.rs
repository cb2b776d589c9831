//! Tests for the intake hook, including its effect on customers of a full cluster.

use std::sync::Arc;
use std::time::Duration;

use client::api::OpenRequest;
use cluster::cells::intake_hook::{
    IntakeHookClient, MAX_CONCURRENT_CALLS, MAX_CONSECUTIVE_TIMEOUTS,
};
use grpc::hook::v1::intake_service_server::{IntakeService, IntakeServiceServer};
use listener::{ListenerLimits, ListenerRole, Server, ServiceSet};
use platform::config::IntakeConfig;
use platform::{Env, Listener, memory};
use ports::IntakeHook;
use proto_api::hook::v1::{DecideRequest, DecideResponse};
use server::dev::DevOptions;
use tokio::time::sleep;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use crate::engine::conversations::{client_of, formed_with};

const SERVICE: &str = "127.0.0.1:7500";
const WAIT: Duration = Duration::from_secs(60);

/// A test hook that routes every conversation to `vip`. It delays by a minute if the text is
/// `slow`, and fails if the text is `no`.
struct TestHook;

#[tonic::async_trait]
impl IntakeService for TestHook {
    async fn decide(
        &self,
        request: Request<DecideRequest>,
    ) -> Result<Response<DecideResponse>, Status> {
        match request.into_inner().text.as_str() {
            "slow" => sleep(WAIT).await,
            "no" => return Err(Status::internal("rules are broken")),
            _ => {}
        }
        let queue = "vip".to_owned();
        Ok(Response::new(DecideResponse { queue, ..DecideResponse::default() }))
    }
}

async fn port(env: &Env) -> Box<dyn Listener> {
    let address = SERVICE.parse().expect("the address is valid");
    env.network.listen(address).await.expect("the port is free")
}

fn serving(env: &Env, listener: Box<dyn Listener>) -> Server {
    let callers = ListenerRole::Clients(ServiceSet {
        metrics: None,
        routes: Routes::new(IntakeServiceServer::new(TestHook)).prepare(),
        executor: env.edge.clone(),
    });
    Server::start(listener, callers, ListenerLimits::api(16, WAIT), &env.random)
}

fn config() -> IntakeConfig {
    IntakeConfig { hook: format!("http://{SERVICE}"), ..IntakeConfig::default() }
}

#[tokio::test(start_paused = true)]
async fn hook_chooses_the_queue_and_failures_fall_back_to_the_routing_config() {
    let env = memory::env(81);
    let server = serving(&env, port(&env).await);
    let options = DevOptions {
        intake: config(),
        routing_config: Some(format!("{}\n[queue.vip]\n", codec::routing_toml::SAMPLE)),
        ..DevOptions::default()
    };
    let dev = formed_with(&env, options).await;
    let client = client_of(&env, &dev.api_addresses());
    let queue_for = async |text: &str| {
        let request = OpenRequest {
            account: "web-us".to_owned(),
            customer: format!("who writes {text}"),
            language: "en".to_owned(),
            text: text.to_owned(),
            ..OpenRequest::default()
        };
        let opened = client.customer().open(request).await;
        let opened = opened.expect("the conversation opens even if the hook fails");
        let read = client.supervisor().transcript(&opened.conversation_id).await;
        read.unwrap().conversation.queue
    };
    let usual = queue_for("no").await;
    assert_ne!(usual, "vip");
    assert_eq!(queue_for("hello").await, "vip");
    assert_eq!(queue_for("slow").await, usual);
    drop(server);
    assert_eq!(queue_for("is anyone there?").await, usual);
}

#[tokio::test(start_paused = true)]
async fn client_reconnects_after_consecutive_timeouts() {
    let env = memory::env(82);
    let hook =
        IntakeHookClient::new(&config(), &env).await.expect("the hook configuration is valid");
    let hook = hook.expect("a hook is configured");
    let mut listener = port(&env).await;
    let accepting = async move {
        let silent = listener.accept().await;
        (silent, listener)
    };
    let accepting = env.edge.spawn("silent", accepting);
    for _ in 0..MAX_CONSECUTIVE_TIMEOUTS {
        assert_eq!(hook.decide(DecideRequest::default()).await, None);
    }
    let (_silent, listener) = accepting.await.expect("the client connected");
    let _server = serving(&env, listener);
    let answer = hook.decide(DecideRequest::default()).await;
    assert_eq!(answer.map(|answer| answer.queue).as_deref(), Some("vip"));
    let counts = hook.counts();
    assert_eq!(counts[0], ("answered", 1));
    assert_eq!(counts[2], ("timeout", u64::from(MAX_CONSECUTIVE_TIMEOUTS)));
}

#[tokio::test(start_paused = true)]
async fn calls_over_the_concurrency_limit_are_skipped() {
    let env = memory::env(83);
    let _server = serving(&env, port(&env).await);
    let hook =
        IntakeHookClient::new(&config(), &env).await.expect("the hook configuration is valid");
    let hook = hook.expect("a hook is configured");
    let slow = || {
        let decide_request = DecideRequest { text: "slow".to_owned(), ..DecideRequest::default() };
        let hook: Arc<IntakeHookClient> = hook.clone();
        async move { hook.decide(decide_request).await }
    };
    let answers = futures::future::join_all((0..=MAX_CONCURRENT_CALLS).map(|_| slow())).await;
    assert!(answers.iter().all(Option::is_none));
    let counts = hook.counts();
    assert_eq!(counts[2], ("timeout", MAX_CONCURRENT_CALLS as u64));
    assert_eq!(counts[4], ("busy", 1));
}
