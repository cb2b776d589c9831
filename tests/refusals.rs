//! Tests that invalid customer and operator requests are refused with typed reasons.
//!
//! All cases share one cluster. A refusal changes nothing, and the next valid call succeeds.
//! `offers` covers agents, and `streams` covers misbehaving streams.

use client::api::{self, ErrorReason};
use client::{Client, ConversationEvent};

use crate::support::people::{self, message, opening, reason, refusal};
use crate::support::{TestCluster, with_timeout};

/// The maximum size of a message's text, in bytes.
const MAX_TEXT_BYTES: usize = 64 * 1024;

/// Needs the small routing configuration.
pub async fn invalid_customer_and_operator_requests_are_refused(
    cluster: &TestCluster,
) -> anyhow::Result<()> {
    let client = cluster.client_at(0)?;
    empty_message_is_refused(&client).await?;
    text_limit_is_64_kib(&client).await?;
    fault_injection_text_is_an_ordinary_message(&client).await?;
    unknown_and_closed_conversations_are_refused(&client).await?;
    unknown_queue_and_account_are_refused(&client).await?;
    request_id_reuse_with_different_text_is_refused(&client).await?;
    cursor_beyond_transcript_is_refused(&client).await?;
    unknown_skill_is_reported_with_position(&client).await?;
    stale_routing_config_version_is_refused(&client).await?;
    Ok(())
}

async fn empty_message_is_refused(client: &Client) -> anyhow::Result<()> {
    let id = people::open(client, "empty", "Hallo").await?;
    let customer = client.customer();
    let result = customer.send(message(&id, "")).await;
    assert_eq!(reason(result), ErrorReason::MessageEmpty);
    let stream = customer.stream_conversation(&id, 0);
    let unsent = stream.send("").await.expect_err("the message is empty");
    assert_eq!(unsent.error.reason, ErrorReason::MessageEmpty);
    assert!(stream.send("Da bin ich").await?.sequence > 0);
    Ok(())
}

/// Other tests inject faults through special message texts and are built together with this binary.
/// The binary must treat those texts as ordinary messages.
async fn fault_injection_text_is_an_ordinary_message(client: &Client) -> anyhow::Result<()> {
    let id = people::open(client, "skull", "Hallo").await?;
    for text in ["\u{2620} decide", "\u{2620} evolve", "Da bin ich"] {
        assert!(client.customer().send(message(&id, text)).await?.sequence > 0);
    }
    Ok(())
}

async fn text_limit_is_64_kib(client: &Client) -> anyhow::Result<()> {
    let id = people::open(client, "large", "Hallo").await?;
    let customer = client.customer();
    let large = "x".repeat(MAX_TEXT_BYTES + 1);
    let refused = refusal(customer.send(message(&id, &large)).await);
    assert_eq!(refused.reason, ErrorReason::MessageTooLarge);
    let limit = refused.metadata.get("limitBytes").map(String::as_str);
    assert_eq!(limit, Some("65536"), "{refused:?}");
    let sent = customer.send(message(&id, &large[1..])).await?;
    let read = customer.transcript(&id).await?;
    assert_eq!(read.items.last().map(|item| item.sequence), Some(sent.sequence));
    let opened = customer.open(opening("large too", &large)).await;
    assert_eq!(reason(opened), ErrorReason::MessageTooLarge);
    Ok(())
}

async fn unknown_and_closed_conversations_are_refused(client: &Client) -> anyhow::Result<()> {
    let id = people::open(client, "closes", "Hallo").await?;
    let customer = client.customer();
    let close = api::CloseRequest { conversation_id: id.clone(), ..Default::default() };
    customer.close(close).await?;
    let result = customer.send(message(&id, "Noch etwas")).await;
    assert_eq!(reason(result), ErrorReason::ConversationClosed);

    let unknown = unknown_id(&id);
    let result = customer.send(message(&unknown, "Hallo")).await;
    assert_eq!(reason(result), ErrorReason::ConversationNotFound);
    let result = customer.transcript(&unknown).await;
    assert_eq!(reason(result), ErrorReason::ConversationNotFound);
    let mut stream = customer.stream_conversation(&unknown, 0);
    match with_timeout("the end of the stream", stream.next()).await? {
        Some(ConversationEvent::Ended(error)) => {
            assert_eq!(error.reason, ErrorReason::ConversationNotFound)
        }
        other => panic!("expected the stream to end, got {other:?}"),
    }
    Ok(())
}

/// Returns a well-formed conversation ID that does not exist, in the same cell as `id`.
fn unknown_id(id: &str) -> String {
    let cell = id.split('-').next().unwrap_or_default();
    format!("{cell}-999999999")
}

async fn unknown_queue_and_account_are_refused(client: &Client) -> anyhow::Result<()> {
    let customer = client.customer();
    let to_queue = api::OpenRequest { queue: "nowhere".to_owned(), ..opening("lost", "Hallo") };
    assert_eq!(reason(customer.open(to_queue).await), ErrorReason::QueueNotFound);
    let on_account = api::OpenRequest { account: "nowhere".to_owned(), ..opening("lost", "Hallo") };
    assert_eq!(reason(customer.open(on_account).await), ErrorReason::AccountNotFound);
    Ok(())
}

async fn request_id_reuse_with_different_text_is_refused(client: &Client) -> anyhow::Result<()> {
    let id = people::open(client, "repeats", "Hallo").await?;
    let customer = client.customer();
    let first = api::SendRequest { request_id: client.request_id(), ..message(&id, "eins") };
    let sent = customer.send(first.clone()).await?;
    let again = customer.send(first.clone()).await?;
    assert_eq!(again.sequence, sent.sequence);
    let other = api::SendRequest { text: "zwei".to_owned(), ..first };
    assert_eq!(reason(customer.send(other).await), ErrorReason::RequestIdReused);
    let read = customer.transcript(&id).await?;
    assert_eq!(read.items.last().map(|item| item.sequence), Some(sent.sequence));
    Ok(())
}

async fn cursor_beyond_transcript_is_refused(client: &Client) -> anyhow::Result<()> {
    let id = people::open(client, "future", "Hallo").await?;
    let mut stream = client.customer().stream_conversation(&id, 999);
    match with_timeout("the end of the stream", stream.next()).await? {
        Some(ConversationEvent::Ended(error)) => {
            assert_eq!(error.reason, ErrorReason::CursorOutOfRange);
            assert!(error.metadata.contains_key("lastSequence"), "{error:?}");
        }
        other => panic!("expected the stream to end, got {other:?}"),
    }
    Ok(())
}

async fn unknown_skill_is_reported_with_position(client: &Client) -> anyhow::Result<()> {
    let operator = client.operator();
    let active = operator.get_routing_config(api::GetRoutingConfigRequest { version: 0 }).await?;
    let bad = active.toml.replacen("skills = { help = 1 }", "skills = { halp = 1 }", 1);
    assert_ne!(bad, active.toml);
    let line = bad.lines().position(|line| line.contains("halp")).map(|at| at + 1);
    let request = api::CheckRoutingConfigRequest { toml: bad.clone() };
    let checked = operator.check_routing_config(request).await?;
    let suggests_help = |fault: &&api::ValidationError| fault.suggestion.contains("help");
    let fault = checked.errors.iter().find(suggests_help);
    let fault = fault.expect("validation suggests the intended skill");
    assert!(fault.message.contains("halp"), "{fault:?}");
    assert_eq!(usize::try_from(fault.line).ok(), line, "{fault:?}");
    assert!(fault.column > 0, "{fault:?}");

    let request = api::ApplyRoutingConfigRequest {
        toml: bad,
        expected_version: active.version,
        ..Default::default()
    };
    // Validation errors are returned in a normal response with their positions, not as a refusal.
    // Nothing is changed.
    let applied = operator.apply_routing_config(request).await?;
    assert_eq!(applied.errors, checked.errors);
    assert_eq!(applied.version, active.version);
    Ok(())
}

async fn stale_routing_config_version_is_refused(client: &Client) -> anyhow::Result<()> {
    let operator = client.operator();
    let active = operator.get_routing_config(api::GetRoutingConfigRequest { version: 0 }).await?;
    let request = api::ApplyRoutingConfigRequest {
        toml: active.toml.replace("capacity = 50", "capacity = 75"),
        expected_version: active.version + 7,
        ..Default::default()
    };
    let refused = refusal(operator.apply_routing_config(request).await);
    assert_eq!(refused.reason, ErrorReason::RoutingConfigVersionStale);
    let version = refused.metadata.get("version").cloned();
    assert_eq!(version, Some(active.version.to_string()), "{refused:?}");
    Ok(())
}
