//! Tests in which visitors try to reach each other's conversations, or to store too much.

use auth::v1::{CreateVisitorTokenRequest, RevokeVisitorTokenRequest, SetSecretRequest};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use client::api::{
    CloseRequest, ErrorReason, GetStatusResponse, OpenRequest, PauseQueueRequest, SiteState,
};
use client::{CallError, CallErrorKind, Client, ConversationEvent};
use platform::{Env, memory};
use ring::hmac;
use tokio::time::{sleep, timeout};

use crate::archives::archiving::{SEAL_WAIT, evicted, message};
use crate::engine::conversations::{
    WAIT, anonymous_client_of, client_of, formed_with, read_until, slow_heartbeat_options, texts,
};
use crate::faults::isolated_site::{formed, restart_nodes, send_expecting_spool};
use crate::faults::sites::site_state;
use crate::operations::dev_cluster::status_until;
use crate::time::fast_forward;

/// Returns a client for a new anonymous visitor of the website.
pub(crate) async fn visitor(env: &Env, addresses: &[String]) -> Client {
    visitor_on(env, addresses, "web-us").await
}

async fn visitor_on(env: &Env, addresses: &[String], account: &str) -> Client {
    let token = visitor_token(env, addresses, account).await;
    anonymous_client_of(env, addresses).with_token(&token).unwrap()
}

pub(crate) async fn visitor_token(env: &Env, addresses: &[String], account: &str) -> String {
    let request = CreateVisitorTokenRequest {
        account: account.to_owned(),
        ..CreateVisitorTokenRequest::default()
    };
    anonymous_client_of(env, addresses).call(request).await.unwrap().token
}

pub(crate) async fn open(visitor: &Client) -> Result<String, CallError> {
    let request = OpenRequest {
        language: "en".to_owned(),
        text: "hello".to_owned(),
        ..OpenRequest::default()
    };
    Ok(visitor.customer().open(request).await?.conversation_id)
}

async fn assert_not_found(stranger: &Client, id: &str) {
    let customer = stranger.customer();
    let read = customer.transcript(id).await.unwrap_err();
    let sent = customer.send(message(id, "m1", "forged")).await.unwrap_err();
    let event = customer.stream_conversation(id, 0).next().await;
    let Some(ConversationEvent::Ended(streamed)) = event else {
        panic!("the stream was not refused: {event:?}");
    };
    for error in [read, sent, streamed] {
        assert_eq!(error.reason, ErrorReason::ConversationNotFound, "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn visitor_reaches_only_their_own_conversation_and_learns_no_queue_name() {
    let env = memory::env(131);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let addresses = dev.api_addresses();
    let ann = visitor(&env, &addresses).await;
    let eve = visitor(&env, &addresses).await;
    let id = open(&ann).await.unwrap();
    read_until(&mut ann.customer().stream_conversation(&id, 0), "hello").await;
    assert_not_found(&eve, &id).await;

    let supervisor = client_of(&env, &addresses).supervisor();
    let queue = supervisor.transcript(&id).await.unwrap().conversation.queue;
    let pause = PauseQueueRequest {
        queue: queue.clone(),
        supervisor: "mia".to_owned(),
        reason: "training".to_owned(),
        ..PauseQueueRequest::default()
    };
    supervisor.pause_queue(pause).await.unwrap();
    let refused = open(&eve).await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::QueuePaused);
    assert!(refused.metadata.contains_key("customerText"));
    assert!(!format!("{refused:?}").contains(&queue), "{refused:?}");

    ann.customer().send(message(&id, "m1", "bye")).await.unwrap();
    let close = CloseRequest { conversation_id: id.clone(), ..CloseRequest::default() };
    ann.customer().close(close).await.unwrap();
    fast_forward(&env, SEAL_WAIT).await;
    evicted(&dev, &id).await;
    assert_not_found(&eve, &id).await;
    assert_eq!(texts(&ann, &id).await, ["hello", "bye"]);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn logout_ends_the_streams_and_reads_of_a_copied_token_at_every_site() {
    let env = memory::env(135);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let addresses = dev.api_addresses();
    let token = visitor_token(&env, &addresses, "web-us").await;
    let at = |address: &String| anonymous_client_of(&env, std::slice::from_ref(address));
    let copies = Vec::from_iter(addresses.iter().map(|site| at(site).with_token(&token).unwrap()));
    let id = open(&copies[0]).await.unwrap();
    let mut streams = Vec::new();
    for copy in &copies {
        let mut stream = copy.customer().stream_conversation(&id, 0);
        read_until(&mut stream, "hello").await;
        streams.push(stream);
    }

    at(&addresses[0]).call(RevokeVisitorTokenRequest { token }).await.unwrap();
    for (copy, mut stream) in copies.iter().zip(streams) {
        let ended = async {
            loop {
                if let ConversationEvent::Ended(error) = stream.next().await.unwrap() {
                    return error;
                }
            }
        };
        let ended = timeout(WAIT, ended).await.expect("the stream ends");
        let read = copy.customer().transcript(&id).await.unwrap_err();
        assert_eq!([ended.reason, read.reason], [ErrorReason::Unauthenticated; 2]);
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn anonymous_visitor_opens_conversations_only_on_web_and_app_accounts() {
    let env = memory::env(133);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let addresses = dev.api_addresses();
    let in_app = visitor_on(&env, &addresses, "app-us").await;
    open(&in_app).await.unwrap();
    for account in ["mail-us", "phone-us"] {
        let visitor = visitor_on(&env, &addresses, account).await;
        let refused = open(&visitor).await.unwrap_err();
        assert_eq!(refused.reason, ErrorReason::PermissionDenied, "{account}");
    }
    let lost = visitor_on(&env, &addresses, "unknown").await;
    assert_eq!(open(&lost).await.unwrap_err().kind, CallErrorKind::Refused);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn isolated_site_spools_for_the_customer_but_not_for_a_stranger() {
    let env = memory::env(132);
    let dev = formed(&env).await;
    let [sha, fra, iad] = dev.nodes() else {
        panic!("expected three nodes");
    };
    let addresses = dev.api_addresses();
    let ann = visitor(&env, &addresses[..1]).await;
    let eve = visitor(&env, &addresses[..1]).await;
    let id = open(&ann).await.unwrap();
    fra.kill().await;
    iad.kill().await;
    let is_isolated = |status: &GetStatusResponse| site_state(status, "sha") == SiteState::Isolated;
    status_until(&env, sha, is_isolated).await;

    // Dropping the stream leaves the delivery to the spool.
    drop(send_expecting_spool(&ann, &id, "is anyone there?").await);
    let forged = eve.customer().send(message(&id, "m1", "forged")).await;
    assert_ne!(forged.unwrap_err().reason, ErrorReason::Spooled);
    assert_eq!(sha.inspector().spooled_messages(), 1);

    let [fra, iad] = restart_nodes(&env, [1, 2]).await;
    let delivered = async {
        while sha.inspector().spooled_messages() > 0 {
            sleep(WAIT / 100).await;
        }
    };
    timeout(WAIT, delivered).await.expect("the spool empties");
    assert_eq!(texts(&ann, &id).await, ["hello", "is anyone there?"]);
    for node in [&fra, &iad, sha] {
        node.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn visitors_at_one_address_store_only_their_budget_of_text() {
    let env = memory::env(134);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let addresses = &dev.api_addresses()[..1];
    let text = "a".repeat(60 * 1024);
    let mut opened = Vec::new();
    let refused = loop {
        assert!(opened.len() < 90, "5 MiB are 85 such messages");
        let eve = visitor(&env, addresses).await;
        let request = OpenRequest { text: text.clone(), ..OpenRequest::default() };
        match eve.customer().open(request).await {
            Ok(response) => opened.push((eve, response.conversation_id)),
            Err(refused) => break refused,
        }
    };
    assert_eq!((refused.reason, &*refused.metadata["budget"]), (ErrorReason::RateLimited, "text"));
    let (eve, conversation_id) = opened.pop().unwrap();
    let close = CloseRequest { conversation_id, ..CloseRequest::default() };
    eve.customer().close(close).await.unwrap();
    let known = OpenRequest {
        account: "web-us".to_owned(),
        customer: "ann".to_owned(),
        text,
        ..OpenRequest::default()
    };
    client_of(&env, addresses).customer().open(known).await.unwrap();
    dev.shutdown().await;
}

/// Signs the identities of the website's customers.
const IDENTITY_SECRET: &str = "a secret that has at least thirty-two bytes";

/// Returns a client for a customer who is signed in to the website.
async fn signed_in(env: &Env, addresses: &[String], customer: &str) -> Client {
    let expires_s = env.clock.now_ms() / 1_000 + 600;
    let claims = format!(r#"{{"sub":"{customer}","exp":{expires_s}}}"#);
    let parts = [r#"{"alg":"HS256"}"#, &claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
    let signed = parts.join(".");
    let key = hmac::Key::new(hmac::HMAC_SHA256, IDENTITY_SECRET.as_bytes());
    let signature = BASE64_URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes()));

    let request = CreateVisitorTokenRequest {
        account: "web-us".to_owned(),
        identity_jwt: format!("{signed}.{signature}"),
        ..CreateVisitorTokenRequest::default()
    };
    let anonymous = anonymous_client_of(env, addresses);
    anonymous.with_token(&anonymous.call(request).await.unwrap().token).unwrap()
}

#[tokio::test(start_paused = true)]
async fn signed_in_customer_stores_only_their_own_budget_of_text() {
    let env = memory::env(135);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let addresses = &dev.api_addresses()[..1];
    let admin = client_of(&env, addresses);
    let secret = SetSecretRequest {
        name: "identity-web-us".to_owned(),
        value: IDENTITY_SECRET.to_owned(),
        ..SetSecretRequest::default()
    };
    admin.call(secret).await.unwrap();
    let eve = signed_in(&env, addresses, "eve").await;
    let id = open(&eve).await.unwrap();

    // A write counts although it is refused later, so these spare the cell ten megabytes.
    let text = "a".repeat(60 * 1024);
    let mut writes = 0;
    let refused = loop {
        assert!(writes < 170, "10 MiB are 165 such messages");
        let refused = eve.customer().send(message("c1-999999", "m1", &text)).await.unwrap_err();
        if refused.reason != ErrorReason::ConversationNotFound {
            break refused;
        }
        writes += 1;
    };
    assert_eq!((refused.reason, &*refused.metadata["per"]), (ErrorReason::RateLimited, "customer"));
    assert!(writes > 150, "{writes}");

    // A new token brings no new budget. Other customers and integrations are not affected.
    let again = signed_in(&env, addresses, "eve").await;
    let refused = again.customer().send(message(&id, "m2", &text)).await.unwrap_err();
    assert_eq!(refused.metadata["budget"], "text");
    let ann = signed_in(&env, addresses, "ann").await;
    ann.customer().send(message(&open(&ann).await.unwrap(), "m1", &text)).await.unwrap();
    admin.customer().send(message(&id, "m3", &text)).await.unwrap();
    let close = CloseRequest { conversation_id: id, ..CloseRequest::default() };
    eve.customer().close(close).await.unwrap();
    dev.shutdown().await;
}
