//! Tests that an operator can follow a message in the log and in one trace, and can find a call by
//! the ID in its response.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use channels::v1::{ChannelSettings, SetChannelRequest};
use client::api::{GetConversationRequest, OpenRequest};
use client::{AgentSessionEvent, Client};
use futures::future::select_all;
use hyper::Request;
use hyper_util::rt::TokioIo;
use platform::config::LogFormat;
use platform::telemetry::traces::BATCH_WAIT;
use platform::{AbortOnDrop, Env, memory};
use proto_api::CALL_ID_HEADER;
use proto_api::rpc::Rpc as _;
use serde_json::Value;
use service_testkit::fake_mail::{Listeners, MailServer};
use testkit::canaries::find_secrets;
use tickets::v1::{GetTicketRequest, ReplyToTicketRequest};
use tokio::time::{sleep, timeout};

use crate::engine::conversations::{
    WAIT, accept_by_any, addresses_leader_last, client_of, env_with_running_clock, formed,
    open_conversation, read_until, start_agent_sessions,
};
use crate::help_desk::channel_failover::until;
use crate::observability::trace_export::{Collector, ReceivedSpan, hex, traced_cluster};
use crate::privacy::log_privacy::{LogBuffer, capture_logs};

const MAILBOX: &str = "mail-us";
/// Stands in every address, Message-ID, subject and text.
const CANARY: &str = "kanarie";
/// What `sha256sum` prints for the Message-ID of the first [`mail`], shortened.
const FIRST_ID_HASH: &str = "3a407cccb7ccab3f";

fn mail(number: u32, header: &str) -> String {
    format!(
        "Authentication-Results: mx; dmarc=pass\r\n\
         From: {CANARY}@customer.example\r\nTo: help@example.com\r\nSubject: {CANARY} {number}\r\n\
         Message-ID: <{number}.{CANARY}@customer.example>\r\n{header}\r\n\r\nHello, {CANARY}\r\n"
    )
}

async fn connect_mailbox(env: &Env, admin: &Client) -> (MailServer, AbortOnDrop<()>) {
    let listeners = Listeners::bind(&*env.network, Ipv4Addr::LOCALHOST.into()).await.unwrap();
    let options = listeners.adapter_options("help@example.com").unwrap();
    let server = MailServer::default();
    let serving = env.edge.spawn("mail", server.clone().serve(listeners, Box::new(drop)));
    let settings = ChannelSettings {
        adapter: "email".to_owned(),
        options: options.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
        allow_private_host: true,
        ..Default::default()
    };
    let account = MAILBOX.to_owned();
    let set = SetChannelRequest { account, settings: Some(settings), ..Default::default() };
    admin.call(set).await.unwrap();
    (server, serving.abort_on_drop())
}

/// Waits for an `info` line, or a more severe one, that has these fields. Returns all its fields.
async fn line_with(log: &LogBuffer, wanted: &[(&str, &str)]) -> Value {
    let find = async || {
        let text = log.text();
        let candidates = text.lines().filter(|line| line.contains(wanted[0].1));
        let mut lines = candidates.map(|line| serde_json::from_str::<Value>(line).unwrap());
        lines.find(|line| {
            line["level"] != "DEBUG"
                && wanted.iter().all(|field| line["fields"][field.0] == field.1)
        })
    };
    until(&format!("a line has {wanted:?}"), find).await["fields"].take()
}

async fn reply(admin: &Client, ticket_id: &str) {
    let get = GetTicketRequest { ticket_id: ticket_id.to_owned(), ..Default::default() };
    let ticket = admin.call(get).await.unwrap().ticket.unwrap();
    let reply = ReplyToTicketRequest {
        ticket_id: ticket.ticket_id,
        text: format!("Dear {CANARY}"),
        seen_sequence: ticket.last_sequence,
        ..Default::default()
    };
    admin.call(reply).await.unwrap();
}

/// Waits for the exports, and returns each span's ancestors and itself, the root first.
///
/// # Panics
/// Panics if a span's parent is missing.
async fn paths(collector: &Collector) -> Vec<Vec<ReceivedSpan>> {
    sleep(5 * BATCH_WAIT).await;
    let spans = collector.received.lock().clone();
    // A parent ends after its children.
    sleep(5 * BATCH_WAIT).await;
    let parents = collector.received.lock().clone();
    let by_id = BTreeMap::from_iter(parents.iter().map(|one| (hex(&one.span.span_id), one)));
    let path_to = |last: &ReceivedSpan| {
        let mut path = vec![last.clone()];
        while !path[0].span.parent_span_id.is_empty() {
            let parent = by_id.get(&hex(&path[0].span.parent_span_id));
            path.insert(0, (*parent.unwrap_or_else(|| panic!("an orphan: {path:?}"))).clone());
        }
        path
    };
    spans.iter().map(path_to).collect()
}

/// Checks that spans with these names descend from each other, and not all on one node.
fn assert_traced(paths: &[Vec<ReceivedSpan>], names: &[&str]) {
    let has_names = |path: &&Vec<ReceivedSpan>| {
        let mut spans = path.iter();
        names.iter().all(|name| spans.any(|one| one.span.name.ends_with(name)))
    };
    let nodes_of =
        |path: &Vec<ReceivedSpan>| BTreeSet::from_iter(path.iter().map(|one| one.node.clone()));
    let is_found = paths.iter().filter(has_names).any(|path| nodes_of(path).len() > 1);
    let names_of =
        |path: &Vec<ReceivedSpan>| Vec::from_iter(path.iter().map(|one| one.span.name.clone()));
    assert!(
        is_found,
        "{names:?} is not among {:?}",
        BTreeSet::from_iter(paths.iter().map(names_of))
    );
}

#[tokio::test(start_paused = true)]
async fn mail_and_its_reply_can_be_followed_in_the_log_and_in_one_trace_each() {
    let (log, _guard) = capture_logs("debug,openraft=warn", LogFormat::Json);
    let (env, _clock) = env_with_running_clock(56);
    let (collector, _server) = Collector::start(&env).await;
    let dev = traced_cluster(&env, 1.0).await;
    let (order, _) = addresses_leader_last(&dev).await;
    let admin = client_of(&env, &order[..1]);
    let (server, _serving) = connect_mailbox(&env, &admin).await;
    line_with(&log, &[("route", SetChannelRequest::PATH), ("message", "call succeeded")]).await;
    let mut sessions = start_agent_sessions(&admin);

    server.deliver(mail(1, "X-Test: 1"), false);
    let first = [("message_id_hash", FIRST_ID_HASH), ("account", MAILBOX), ("outcome", "accepted")];
    let conversation = line_with(&log, &first).await["conversation"].take();
    let joined = [
        ("message", "conversation has a ticket"),
        ("conversation", conversation.as_str().unwrap()),
    ];
    let ticket = line_with(&log, &joined).await["ticket"].as_str().unwrap().to_owned();
    let offers = sessions.iter_mut().map(|session| {
        Box::pin(async move {
            while !matches!(session.next().await.unwrap(), AgentSessionEvent::Offer(_)) {}
        })
    });
    timeout(WAIT, select_all(offers)).await.expect("an agent gets the offer");

    server.deliver(mail(1, "X-Test: 1"), false);
    line_with(&log, &[("outcome", "duplicate"), first[0]]).await;
    server.deliver(mail(2, "X-Spam-Flag: YES"), false);
    let spam = line_with(&log, &[("cause", "SPAM"), ("outcome", "suspended")]).await;
    assert!(spam["id"].is_string() && spam["message_id_hash"].is_string(), "{spam}");
    server.deliver(mail(3, "Auto-Submitted: auto-replied"), false);
    line_with(&log, &[("cause", "AUTOMATIC"), ("outcome", "suspended")]).await;

    // The first of the two is the automatic acknowledgment.
    reply(&admin, &ticket).await;
    line_with(&log, &[("outcome", "sent"), ("ticket", &ticket)]).await;
    let are_sent = async || (log.text().matches(r#""outcome":"sent""#).count() == 2).then_some(());
    until("two mails are sent", are_sent).await;
    server.state().refusal = Some(("RCPT", "550 5.1.1 <kanarie@customer.example> is unknown"));
    reply(&admin, &ticket).await;
    line_with(&log, &[("outcome", "refused"), ("status", "550 5.1.1"), ("ticket", &ticket)]).await;
    line_with(&log, &[("outcome", "failed"), ("ticket", &ticket)]).await;

    let paths = paths(&collector).await;
    let to_ticket =
        ["receive message", "handle Open", "worker tickets", "timer ticket_wake", "commit"];
    let to_offer = ["handle RouteConversation", "push offer", "deliver"];
    assert_traced(&paths, &[&to_ticket[..], &to_offer[..]].concat());
    assert_traced(&paths, &["/ReplyToTicket", "commit", "process channel_queued", "provider send"]);
    let exported = log.text() + &collector.raw_requests.lock();
    assert_eq!(find_secrets(&exported, &[CANARY]), Vec::<String>::new());
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn chat_message_is_traced_to_the_stream_of_the_other_party() {
    let env = memory::env(57);
    let (collector, _server) = Collector::start(&env).await;
    let dev = traced_cluster(&env, 1.0).await;
    let (order, _) = addresses_leader_last(&dev).await;
    let (customers, agents) = (client_of(&env, &order[..1]), client_of(&env, &order[1..2]));
    let sessions = start_agent_sessions(&agents);
    let id = open_conversation(&customers).await;
    let mut conversation = customers.customer().stream_conversation(&id, 0);
    let (session, epoch) = accept_by_any(sessions, &env, &id).await;
    conversation.send("question").await.unwrap();
    session.reply(&id, epoch, "answer").await.unwrap();
    read_until(&mut conversation, "answer").await;
    let mut paths = paths(&collector).await;
    // A sender's own stream gets the message too.
    paths.retain(|path| path[0].node != path[path.len() - 1].node);
    for first in ["stream send", "stream act"] {
        assert_traced(&paths, &[first, "handle action", "push item", "deliver"]);
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn sampling_keeps_all_of_a_trace_or_none_of_it() {
    let (env, _clock) = env_with_running_clock(58);
    let (collector, _server) = Collector::start(&env).await;
    let dev = traced_cluster(&env, 0.5).await;
    let (order, _) = addresses_leader_last(&dev).await;
    let admin = client_of(&env, &order[..1]);
    let (server, _serving) = connect_mailbox(&env, &admin).await;
    // These share the worker's transactions and the log's entries.
    for number in 0..12 {
        server.deliver(mail(number, "X-Test: 1").replace(CANARY, &format!("c{number}")), false);
    }
    sleep(5 * BATCH_WAIT).await;
    let paths = paths(&collector).await;
    let traces_with = |name: &str| {
        let ending =
            paths.iter().filter_map(|path| path.last().filter(|one| one.span.name == name));
        Vec::from_iter(BTreeSet::from_iter(ending.map(|one| hex(&one.span.trace_id))))
    };
    let sampled = traces_with("receive message");
    assert!((2..11).contains(&sampled.len()), "{sampled:?}");
    assert_eq!(traces_with("timer ticket_wake"), sampled);
    assert_eq!(traces_with("handle RouteConversation"), sampled);
    dev.shutdown().await;
}

/// Posts a body without a credential, and returns the ID in the response.
async fn call_id_of(env: &Env, address: &str, path: &str, content_type: &str) -> String {
    let connection = env.network.dial(address).await.unwrap();
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(connection));
    let (mut sender, driving) = handshake.await.unwrap();
    env.edge.spawn("http", driving).detach();
    let request = Request::post(path).header("host", address).header("content-type", content_type);
    let response = sender.send_request(request.body("{}".to_owned()).unwrap()).await.unwrap();
    response.headers()[CALL_ID_HEADER].to_str().unwrap().to_owned()
}

#[tokio::test(start_paused = true)]
async fn failed_call_is_logged_under_the_id_in_its_response() {
    let (log, _guard) = capture_logs("info", LogFormat::Json);
    let env = memory::env(59);
    let dev = formed(&env, false).await;
    let (order, _) = addresses_leader_last(&dev).await;
    let stream = "/antiphon.api.v1.AgentService/AgentSession";
    let webhook = format!("/channels/{CANARY}");
    for (path, content_type, field) in [
        (OpenRequest::PATH, "application/json", ("reason", "UNAUTHENTICATED")),
        (GetConversationRequest::PATH, "application/grpc-web", ("code", "UNAUTHENTICATED")),
        (stream, "application/connect+json", ("route", stream)),
        (OpenRequest::PATH, "text/plain", ("route", OpenRequest::PATH)),
        (&webhook, "application/json", ("message", "call refused")),
    ] {
        let id = call_id_of(&env, &order[0], path, content_type).await;
        line_with(&log, &[("call_id", &id), field]).await;
    }
    assert!(!log.text().contains(CANARY));
    dev.shutdown().await;
}
