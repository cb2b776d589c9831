//! Tests that logs, status and support bundles never contain customer or agent text, access
//! tokens or passwords.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use auth::v1::{CreateApiKeyRequest, CreateVisitorTokenRequest, GetIdentityRequest, SignInRequest};
use client::api::{
    CloseRequest, ListQueuesRequest, OpenRequest, PauseQueueRequest, RateRequest,
    ResumeQueueRequest, SendRequest,
};
use client::{Client, TransferDestination};
use cluster::node_admin::ProcessHandles;
use parking_lot::Mutex;
use platform::config::LogFormat;
use platform::telemetry::log::{LogOptions, subscriber};
use platform::{Env, memory};
use server::dev::DevOptions;
use testkit::canaries::{CANARIES, encodings, find_canaries, find_secrets};
use tokio::time::timeout;

use crate::credentials::current_admin_token;
use crate::engine::conversations::{
    accept_by_any, addresses_leader_last, anonymous_client_of, client_of, formed, formed_with,
    open_conversation, open_conversation_as, read_until, start_agent_sessions,
};
use crate::faults::divergence::{halted, wait_for_hash_chain};

/// The most verbose log filter. It also names the dependencies that are filtered out by default.
const TRACE_ALL: &str = "trace,openraft=trace,h2=trace,hyper=trace,hyper_util=trace,rustls=trace,tonic=trace,tower=trace";

#[derive(Clone, Default)]
pub(crate) struct LogBuffer(Arc<Mutex<Vec<u8>>>);

impl LogBuffer {
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock()).into_owned()
    }
}

impl io::Write for LogBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Captures everything that is logged on this thread until the guard is dropped.
pub(crate) fn capture_logs(
    level: &str,
    format: LogFormat,
) -> (LogBuffer, tracing::subscriber::DefaultGuard) {
    // With only one subscriber in the process, `tracing` lets the thread that first reaches a log
    // statement decide for all threads. Another test's thread would turn the statement off.
    static SECOND_SUBSCRIBER: std::sync::OnceLock<tracing::Dispatch> = std::sync::OnceLock::new();
    SECOND_SUBSCRIBER.get_or_init(|| tracing::subscriber::NoSubscriber::default().into());
    let memory = LogBuffer::default();
    let out = memory.clone();
    let options = LogOptions { json: format == LogFormat::Json, ..LogOptions::new(level) };
    let (subscriber, _) = subscriber(options, move || out.clone()).unwrap();
    (memory, tracing::subscriber::set_default(subscriber))
}

/// Runs a complete conversation with a canary (a marker string that must never appear in logs) in
/// every text and name field.
pub(crate) async fn dialogue(env: &Env, customers: &Client, agents: &Client) {
    let [key, name, first, question, reply, note, reason, comment, refused, ..] = CANARIES;
    let sessions = start_agent_sessions(agents);
    let open = OpenRequest {
        account: "web-us".to_owned(),
        customer: key.to_owned(),
        display_name: name.to_owned(),
        language: "en".to_owned(),
        text: first.to_owned(),
        ..OpenRequest::default()
    };
    let id = customers.customer().open(open).await.unwrap();
    let id = id.conversation_id;
    let mut conversation = customers.customer().stream_conversation(&id, 0);
    let (session, epoch) = accept_by_any(sessions, env, &id).await;
    session.reply(&id, epoch, reply).await.unwrap();
    read_until(&mut conversation, reply).await;
    conversation.send(question).await.unwrap();
    session.note(&id, epoch, note).await.unwrap();
    let long = refused.repeat(64 * 1024 / refused.len() + 1);
    assert!(conversation.send(&long).await.is_err(), "the message is too long");
    let elsewhere = TransferDestination::Queue("no-such-queue".to_owned());
    assert!(session.transfer(&id, epoch, elsewhere, note).await.is_err());
    let stale = session.reply(&id, epoch + 7, refused).await;
    assert!(stale.is_err(), "the owner epoch is stale");
    let customer = customers.customer();
    customer.transcript(&id).await.unwrap();
    customers.supervisor().transcript(&id).await.unwrap();
    session.close(&id, epoch, reason).await.unwrap();
    let rating = RateRequest {
        conversation_id: id.clone(),
        score: 5,
        comment: comment.to_owned(),
        ..RateRequest::default()
    };
    customer.rate(rating).await.unwrap();
    let again =
        CloseRequest { conversation_id: id, reason: reason.to_owned(), ..CloseRequest::default() };
    // The result of the second close does not matter, only that its reason is not logged.
    let _ = customer.close(again).await;
    run_supervisor_actions(agents, note, reason).await;
}

/// Runs accepted and refused supervisor actions whose reasons contain marker strings that must
/// never appear in logs.
async fn run_supervisor_actions(client: &Client, first: &str, second: &str) {
    let supervisor = client.supervisor();
    let listed = supervisor.list_queues(ListQueuesRequest {}).await.unwrap();
    let queue = listed.queues[0].queue.clone();
    let pause = PauseQueueRequest {
        queue: queue.clone(),
        supervisor: "mia".to_owned(),
        reason: first.to_owned(),
        ..PauseQueueRequest::default()
    };
    supervisor.pause_queue(pause.clone()).await.unwrap();
    supervisor.pause_queue(pause).await.unwrap_err();
    let resume = ResumeQueueRequest {
        queue,
        supervisor: "mia".to_owned(),
        reason: second.to_owned(),
        ..ResumeQueueRequest::default()
    };
    supervisor.resume_queue(resume).await.unwrap();
}

/// Presents canary tokens and passwords, which are refused, and then real credentials. Returns the
/// tokens that the cluster issued.
async fn use_credentials(env: &Env, addresses: &[String]) -> Vec<String> {
    let (token, password) = (CANARIES[9], CANARIES[10]);
    let (anonymous, admin) = (anonymous_client_of(env, addresses), client_of(env, addresses));
    let forged = anonymous.with_token(token).unwrap();
    let sign_in = |password: &str| SignInRequest {
        name: "admin".to_owned(),
        password: password.to_owned(),
        ..SignInRequest::default()
    };
    let visit = |identity_jwt: &str| CreateVisitorTokenRequest {
        account: "web-us".to_owned(),
        identity_jwt: identity_jwt.to_owned(),
        ..CreateVisitorTokenRequest::default()
    };
    let create_key = CreateApiKeyRequest {
        name: "crm".to_owned(),
        scopes: vec!["cluster:read".to_owned()],
        ..CreateApiKeyRequest::default()
    };
    let issued = [
        admin.call(create_key).await.unwrap().key,
        anonymous.call(visit("")).await.unwrap().token,
        anonymous.call(sign_in("dev")).await.unwrap().token,
        current_admin_token(),
    ];
    for token in &issued {
        let client = anonymous.with_token(token).unwrap();
        client.call(GetIdentityRequest {}).await.unwrap();
    }
    let refusals = [
        forged.customer().transcript("c1-999999").await.unwrap_err(),
        anonymous.call(sign_in(password)).await.unwrap_err(),
        anonymous.call(visit(token)).await.unwrap_err(),
    ];
    assert_eq!(refusals[0].reason_name(), "UNAUTHENTICATED");
    let found = find_canaries(&format!("{refusals:?}"));
    assert!(found.is_empty(), "{found:#?}");
    issued.to_vec()
}

#[test]
fn canary_is_detected_in_every_encoding() {
    for canary in CANARIES {
        let forms = encodings(canary);
        let found = find_canaries(&format!("one line\nfield={} more", forms.join(" more\nfield=")));
        for form in forms {
            let report = format!("{canary} as {form}: ");
            assert!(found.iter().any(|line| line.starts_with(&report)), "{form}");
        }
    }
    assert!(find_canaries("Body(key 0, 21 bytes)").is_empty());
}

#[tokio::test(start_paused = true)]
async fn trace_logging_contains_no_message_text_or_tokens() {
    for (seed, format) in [(31, LogFormat::Json), (32, LogFormat::Text)] {
        let (memory, _guard) = capture_logs(TRACE_ALL, format);
        let env = memory::env(seed);
        let dev = formed(&env, false).await;
        let (order, _) = addresses_leader_last(&dev).await;
        let (customers, agents) = (client_of(&env, &order[..1]), client_of(&env, &order[1..2]));
        dialogue(&env, &customers, &agents).await;
        let issued = use_credentials(&env, &order[..1]).await;
        timeout(Duration::from_secs(60), dev.shutdown()).await.expect("the nodes shut down");
        let log_text = memory.text();
        assert!(log_text.contains("the node is ready"), "the log must not be empty");
        let mut secrets = CANARIES.to_vec();
        secrets.extend(issued.iter().map(String::as_str));
        let found = find_secrets(&log_text, &secrets);
        assert!(found.is_empty(), "{found:#?}");
    }
}

#[tokio::test(start_paused = true)]
async fn panic_message_is_absent_from_logs_status_and_support_bundle() {
    acd::arm_defects();
    let memory = LogBuffer::default();
    let out = memory.clone();
    let (subscriber, logs) = subscriber(LogOptions::new(TRACE_ALL), move || out.clone()).unwrap();
    let _guard = tracing::subscriber::set_default(subscriber);
    let env = memory::env(34);
    let process = ProcessHandles { logs: Some(logs), settings: None };
    let options = DevOptions { process, ..DevOptions::default() };
    let dev = formed_with(&env, options).await;
    wait_for_hash_chain(&dev).await;
    let client = client_of(&env, &dev.api_addresses());
    let id = open_conversation(&client).await;
    let panicking_message = |defect: &str| SendRequest {
        conversation_id: id.clone(),
        text: format!("\u{2620} {defect} {}", CANARIES[2]),
        ..SendRequest::default()
    };
    let refused = client.customer().send(panicking_message("decide")).await.unwrap_err();
    assert_eq!(refused.reason_name(), "STATE_MACHINE_FAULT", "{refused:?}");
    assert!(find_canaries(&refused.message).is_empty(), "{refused:?}");
    let other = open_conversation_as(&client, "bob").await;
    let evolve = SendRequest { conversation_id: other, ..panicking_message("evolve") };
    let customer = client.customer();
    let sending = timeout(Duration::from_millis(500), customer.send(evolve));
    assert!(!matches!(sending.await, Ok(Ok(_))), "no replica can have applied the entry");
    let halt = halted(&dev, 0).await;
    assert!(halt.reason.contains("panicked in apply"), "{}", halt.reason);
    let operator = client.operator();
    let status = operator.get_status(Default::default()).await.unwrap();
    let found = find_canaries(&format!("{status:?}"));
    assert!(found.is_empty(), "{found:#?}");
    let part = operator.get_support_bundle(Default::default()).await.unwrap();
    for file in &part.files {
        let found = find_canaries(&String::from_utf8_lossy(&file.content));
        assert!(found.is_empty(), "{}: {found:#?}", file.name);
    }
    let log = part.files.iter().find(|file| file.name == "log.txt").unwrap();
    let log = String::from_utf8_lossy(&log.content).into_owned();
    assert!(log.contains("the replica is halted"), "{log}");
    timeout(Duration::from_secs(60), dev.shutdown()).await.expect("the nodes shut down");
    let found = find_canaries(&memory.text());
    assert!(found.is_empty(), "{found:#?}");
}

#[tokio::test(start_paused = true)]
async fn log_lines_identify_their_node() {
    let (memory, _guard) = capture_logs("info", LogFormat::Json);
    let env = memory::env(33);
    let dev = formed(&env, false).await;
    dev.shutdown().await;
    let log_text = memory.text();
    let parsed = log_text.lines().map(serde_json::from_str);
    let lines: Vec<serde_json::Value> = parsed.map(Result::unwrap).collect();
    for node in dev.nodes() {
        let identity = node.identity();
        let ready = lines.iter().filter(|line| {
            line["fields"]["message"] == "the node is ready"
                && line["spans"][0]["site"] == identity.site
                && line["spans"][0]["node"] == identity.node_name
        });
        assert_eq!(ready.count(), 1, "{}\n{log_text}", identity.node_name);
    }
    let cells = lines
        .iter()
        .filter(|line| line["fields"]["group"] == "c1" || line["fields"]["cell"] == "c1");
    assert!(cells.count() >= 3, "each replica logs a line that names its cell");
}
