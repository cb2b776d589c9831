//! Tests of the `custom` adapter.

use channel_adapter::{Cause, Event, FileContent, WebhookRequest};
use platform::outbound::signing;
use serde_json::json;

use crate::fakes_test::*;

fn request(signature: &str, body: &str) -> WebhookRequest {
    let headers = [
        ("webhook-id", "r1"),
        ("webhook-timestamp", "1700000000"),
        ("webhook-signature", signature),
    ];
    webhook("", &headers, body)
}

fn signed(body: impl ToString) -> WebhookRequest {
    let key = signing::parse_secret(CUSTOM_SECRET);
    let body = body.to_string();
    let signature = signing::signature(&key.unwrap(), "r1", NOW_MS / 1_000, body.as_bytes());
    request(&signature, &body)
}

#[tokio::test]
async fn signature_from_standardwebhooks_is_accepted_unless_altered_or_stale() {
    let adapter = build("custom", &[]).await.unwrap();
    let body = r#"{"events":[{"type":"message","id":"m1","sender":"u1","text":"Grüße"}]}"#;
    let signatures = "v1,b2xk v1,GHS5y9tcmWMjkovSLLFkbmhvFiRXoqOC+A9tofOP81U=";
    let mut valid = request(signatures, body);
    let events = adapter.receive(&valid).unwrap().events;
    assert_eq!(summary(&events), ["u1: Grüße"]);
    let altered = request(signatures, &body.replace("u1", "u2"));
    assert_eq!(adapter.receive(&altered).unwrap_err().cause, Some(Cause::WebhookSecret));
    for now_ms in [NOW_MS - 301_000, NOW_MS + 301_000] {
        valid.now_ms = now_ms;
        assert!(adapter.receive(&valid).is_err_and(|error| error.cause == Some(Cause::Clock)));
    }
}

#[tokio::test]
async fn malformed_event_does_not_fail_its_batch() {
    let adapter = build("custom", &[]).await.unwrap();
    let files = json!([{"name": "a.txt", "data": "aGk="}, {"reference": "f1"}]);
    let batch = signed(json!({"events": [
        {"type": "message", "id": "m1", "sender": "u1", "files": files},
        {"type": "message", "id": "m2", "text": "no sender"},
        {"type": "report", "id": "r1", "status": "failed", "reason": "gone"},
        7,
    ]}));
    let events = adapter.receive(&batch).unwrap().events;
    let expected = [
        "u1: ",
        "suspended: the message has no valid sender",
        "r1 failed: the channel refused the message: gone",
        "suspended: the event's type is unknown",
    ];
    assert_eq!(summary(&events), expected);
    let files = &message(&events[0]).files;
    assert_eq!(files[0].content, FileContent::Inline("hi".into()));
    assert_eq!(files[1].content, FileContent::Remote("f1".into()));
}

#[tokio::test]
async fn relations_and_consent_are_read() {
    let adapter = build("custom", &[]).await.unwrap();
    let to_first = |kind: &str| json!({"type": kind, "id": "m1"});
    for (fields, expected) in [
        (json!({"text": "This", "relation": to_first("quote")}), "This (Quote m1)"),
        (json!({"text": "21", "relation": to_first("edit")}), "21 (Edit m1)"),
        (json!({"relation": to_first("deletion")}), "(Deletion m1)"),
        (json!({"text": "👍", "relation": to_first("reaction")}), "👍 (Reaction m1)"),
        (json!({"relation": to_first("reaction")}), "(Reaction m1)"),
        (json!({"text": "STOP", "consent": "withdrawn"}), "STOP (Withdrawn)"),
        (json!({"consent": "given"}), "[Opted in] (Given) (automatic)"),
        (json!({"text": "Hi", "files": [{"name": "a", "data": "?"}]}), "Hi\n[Unreadable file] a"),
    ] {
        let event = merged(json!({"type": "message", "id": "m2", "sender": "u1"}), fields);
        let events = adapter.receive(&signed(json!({"events": [event]}))).unwrap().events;
        assert_eq!(details(&events[0]), expected);
    }
}

#[tokio::test]
async fn doubtful_message_is_suspended_and_can_be_released() {
    let adapter = build("custom", &[]).await.unwrap();
    for fields in [
        json!({"id": null}),
        json!({"relation": {"type": "pin", "id": "m1"}}),
        json!({"consent": "maybe"}),
    ] {
        let valid = json!({"type": "message", "id": "m2", "sender": "u1", "text": "Hi"});
        let batch = signed(json!({"events": [merged(valid, fields)]}));
        let events = adapter.receive(&batch).unwrap().events;
        let [Event::Suspended(suspended)] = &events[..] else { panic!("{events:?}") };
        assert_eq!(adapter.release(&suspended.raw).unwrap().text, "Hi");
    }
}

#[tokio::test]
async fn unusable_batch_is_suspended_as_a_whole() {
    let adapter = build("custom", &[]).await.unwrap();
    let oversized = json!({"events": vec![0; 1_001]}).to_string();
    for body in ["[".repeat(10_000), oversized] {
        let events = summary(&adapter.receive(&signed(body)).unwrap().events);
        assert!(matches!(&events[..], [only] if only.starts_with("suspended")));
    }
}

#[tokio::test]
async fn reply_is_signed_under_its_idempotency_key() {
    let (adapter, fake) = connect("custom").await;
    let reply = file_reply("image/png");
    fake.respond(204, "").respond(200, json!({"id": "r7"}));
    assert_eq!(adapter.send(&reply).await.unwrap().provider_id, reply.idempotency_key);
    assert_eq!(adapter.send(&reply).await.unwrap().provider_id, "r7");
    let [seen, _] = fake.take();
    assert_eq!(seen.headers["webhook-id"], reply.idempotency_key);
    assert_eq!(seen.json()["files"][0]["url"], "https://a.example/f");
    let key = signing::parse_secret(CUSTOM_SECRET).unwrap();
    let now_s = platform::memory::env(1).clock.now_ms() / 1_000;
    signing::verify(&key, &seen.headers, seen.body.as_bytes(), now_s).unwrap();

    fake.respond(422, json!({"reason": "blocked"}));
    assert_refused(adapter.send(&reply).await, "blocked");
}

#[tokio::test]
async fn download_is_bounded() {
    let (adapter, fake) = connect("custom").await;
    fake.respond(200, "four").respond(200, "four");
    fake.respond(410, "");
    assert_eq!(adapter.download("f1", 4).await.unwrap(), "four");
    assert_refused(adapter.download("f1", 3).await, "exceeds 3 bytes");
    assert_refused(adapter.download("f1", 4).await, "no longer");
    let [seen, _, _] = fake.take();
    assert_eq!(seen.json(), json!({"type": "file", "reference": "f1"}));
}
