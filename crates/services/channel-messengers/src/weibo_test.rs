//! Tests of the `weibo` adapter.

use channel_adapter::WebhookRequest;
use serde_json::json;

use crate::fakes_test::*;
use crate::signature::Fields;

/// Returns a request with the signature from Weibo's documentation.
fn signed(body: &str) -> WebhookRequest {
    let query = "signature=90e4c22c90a58f26526c2dd5b6c56c8822edeaa1\
                 &timestamp=1397022061823&nonce=57155157&echostr=e1";
    WebhookRequest { now_ms: 1_397_022_061_823, ..webhook(query, &[], body) }
}

#[tokio::test]
async fn published_signature_is_accepted_until_it_is_stale() {
    let adapter = build("weibo", &[]).await.unwrap();
    let mut request = signed("");
    assert_eq!(adapter.receive(&request).unwrap().response, "e1");
    request.now_ms += 301_000;
    assert!(adapter.receive(&request).is_err());
}

#[tokio::test]
async fn id_is_stable_and_differs_within_one_second() {
    let adapter = build("weibo", &[]).await.unwrap();
    let receive = |text: &str| {
        let body = json!({"type": "text", "sender_id": 9_007_199_254_740_993_u64, "text": text,
            "created_at": "Mon Jul 16 18:09:20 +0800 2012", "data": {}});
        let events = adapter.receive(&signed(&body.to_string())).unwrap().events;
        message(&events[0]).clone()
    };
    let first = receive("一");
    assert_eq!(first.sender, "9007199254740993");
    assert_eq!(first.sent_ms, 1_342_433_360_000);
    assert_eq!(first.provider_id, receive("一").provider_id);
    assert_ne!(first.provider_id, receive("二").provider_id);
}

#[tokio::test]
async fn other_content_becomes_text_or_files() {
    let adapter = build("weibo", &[]).await.unwrap();
    for (kind, data, expected) in [
        ("image", json!({"vfid": 821, "tovfid": 822}), "[Image] +image.jpg"),
        ("voice", json!({"vfid": 821, "tovfid": 822}), "[Voice message] +voice.amr"),
        ("position", json!({"longitude": "116.3", "latitude": "39.9"}), "[Location] 39.9, 116.3"),
        ("event", json!({"subtype": "click", "key": "HELP"}), "[Menu] HELP (automatic)"),
        ("card", json!({"title": "订单"}), "[card]\ntitle: 订单\n私信"),
    ] {
        let body = json!({"type": kind, "sender_id": 7, "text": "私信", "data": data});
        let events = adapter.receive(&signed(&body.to_string())).unwrap().events;
        assert_eq!(details(&events[0]), expected);
    }
}

#[tokio::test]
async fn file_is_downloaded_by_its_id() {
    let (adapter, fake) = connect("weibo").await;
    fake.respond(200, "JPEG").respond(200, json!({"error_code": 30021}));
    assert_eq!(adapter.download("822", 99).await.unwrap(), "JPEG");
    assert_missing(adapter.download("822", 99).await);
    let [seen, _] = fake.take();
    assert_eq!(seen.line, "GET /2/mss/msget?access_token=SECRET&fid=822");
}

#[tokio::test]
async fn reply_is_a_form_with_plain_text_in_json() {
    let (adapter, fake) = connect("weibo").await;
    fake.respond(200, json!({"result": true}));
    adapter.send(&formatted_reply()).await.unwrap();
    let [seen] = fake.take();
    let form = Fields::from_form(seen.body.as_bytes());
    assert_eq!(form.get("receiver_id"), "7");
    assert_eq!(form.get("data"), json!({"text": PLAIN_REPLY}).to_string());
}

#[tokio::test]
async fn probe_tells_a_missing_recipient_from_an_expired_token() {
    let (adapter, fake) = connect("weibo").await;
    fake.respond(400, json!({"error_code": 10016}));
    adapter.probe().await.unwrap();
    fake.respond(400, json!({"error_code": 21327}));
    assert_outage(adapter.probe().await, "credentials");
}
