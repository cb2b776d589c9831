//! Tests of the `whatsapp` adapter.

use std::time::Duration;

use channel_adapter::{ProviderError, Template};
use data_encoding::HEXLOWER;
use ring::hmac;
use serde_json::{Value, json};

use crate::fakes_test::*;

fn error(code: u64) -> Value {
    json!({"error": {"code": code, "message": "SECRET"}})
}

#[tokio::test]
async fn handshake_needs_the_verify_token() {
    let adapter = build("whatsapp", &[]).await.unwrap();
    let receive = |token: &str| {
        let query = format!("hub.mode=subscribe&hub.challenge=12&hub.verify_token={token}");
        adapter.receive(&webhook(&query, &[], ""))
    };
    assert_eq!(receive("v-SECRET").unwrap().response, "12");
    assert!(receive("v-").is_err());
}

#[tokio::test]
async fn signed_batch_yields_this_numbers_messages_and_reports() {
    let adapter = build("whatsapp", &[]).await.unwrap();
    let ours = json!({
        "metadata": {"phone_number_id": "10"},
        "contacts": [{"wa_id": "8", "profile": {"name": "Bo"}}, {"wa_id": "7", "profile": {"name": "Ann"}}],
        "messages": [
            {"id": "a", "from": "7", "type": "image", "image": {"id": "m1", "caption": "Look"}},
            {"id": "b", "from": "8", "type": "text", "text": {"body": "Hi"}},
            {"id": "c", "from": "8", "type": "request_welcome"},
            {"id": "d", "from": "8", "type": "sticker", "sticker": {"id": "m2"}},
        ],
        "statuses": [
            {"id": "x", "status": "sent"},
            {"id": "x", "status": "read"},
            {"id": "y", "status": "failed", "errors": [{"code": 131_047}]},
        ],
    });
    let mut other = ours.clone();
    other["metadata"]["phone_number_id"] = "11".into();
    let entries = [other, ours].map(|value| json!({"changes": [{"value": value}]}));
    let body = json!({"entry": entries}).to_string();
    let key = hmac::Key::new(hmac::HMAC_SHA256, b"app-SECRET");
    let tag = HEXLOWER.encode(hmac::sign(&key, body.as_bytes()).as_ref());
    let headers = [("x-hub-signature-256", &*format!("sha256={tag}"))];

    let received = adapter.receive(&webhook("", &headers, &body)).unwrap();
    let lines = summary(&received.events);
    assert_eq!(lines[..4], ["7: Look", "8: Hi", "8: [Sticker]", "x Read"]);
    assert!(lines.len() == 5 && lines[4].contains("send a template"));
    let first = message(&received.events[0]);
    assert_eq!((&*first.sender_name, first.files.len()), ("Ann", 1));
    let altered = webhook("", &headers, &format!("{body} "));
    assert!(adapter.receive(&altered).is_err());
}

#[tokio::test]
async fn templates_documents_and_links_are_sent() {
    let (adapter, fake) = connect("whatsapp").await;
    let accepted = json!({"messages": [{"id": "wamid.1"}]});
    let mut reply = text_reply();
    reply.template = Some(Template {
        name: "follow_up".into(),
        language: "en_US".into(),
        parameters: vec!["Ann".into()],
    });
    fake.respond(200, &accepted).respond(200, json!({"id": "m1"}));
    fake.respond(200, &accepted).respond(200, &accepted);
    for reply in [reply, file_reply("application/pdf"), file_reply("image/gif")] {
        assert_eq!(adapter.send(&reply).await.unwrap(), "wamid.1");
    }
    let [template, upload, document, link] = fake.take();
    let components = json!([{"type": "body", "parameters": [{"type": "text", "text": "Ann"}]}]);
    assert_eq!(template.json()["template"]["components"], components);
    assert_eq!(upload.line, "POST /10/media");
    assert_eq!(document.json()["document"]["filename"], "label");
    assert_eq!(link.json()["text"]["body"], "label: https://a.example/f");
}

#[tokio::test]
async fn user_id_and_phone_number_go_in_different_fields() {
    let (adapter, fake) = connect("whatsapp").await;
    for (address, used, unused) in [
        ("16505551234", "to", "recipient"),
        ("US.13491208655302741918", "recipient", "to"),
        ("US.ENT.11815799212886844830", "recipient", "to"),
    ] {
        let mut reply = text_reply();
        reply.recipient = address.to_owned();
        fake.respond(200, json!({"messages": [{"id": "wamid.1"}]}));
        adapter.send(&reply).await.unwrap();
        let [seen] = fake.take();
        assert_eq!(seen.json()[used], address);
        assert_eq!(seen.json().get(unused), None);
    }
}

#[tokio::test]
async fn formatting_becomes_whatsapps_own() {
    let (adapter, fake) = connect("whatsapp").await;
    fake.respond(200, json!({"messages": [{"id": "wamid.1"}]}));
    adapter.send(&formatted_reply()).await.unwrap();
    let [seen] = fake.take();
    let expected = "👍 *Done*, _see_ `a_b` at https://a.example/_x_ ~90~";
    assert_eq!(seen.json()["text"]["body"], expected);
}

#[tokio::test]
async fn error_codes_are_classified() {
    let (adapter, fake) = connect("whatsapp").await;
    fake.respond(400, error(131_047)).respond(401, error(190));
    fake.respond(400, error(131_056));
    assert_refused(adapter.send(&text_reply()).await, "send a template");
    assert_outage(adapter.send(&text_reply()).await, "credentials");
    let delay = ProviderError::RetryAfter(Duration::from_secs(5));
    assert_eq!(adapter.send(&text_reply()).await, Err(delay));
}

#[tokio::test]
async fn download_never_sends_the_token_to_another_host() {
    let (adapter, fake) = connect("whatsapp").await;
    fake.respond(200, json!({"url": format!("{}/blob", fake.url)}));
    fake.respond(200, "JPEG");
    assert_eq!(adapter.download("m1", 9).await.unwrap(), "JPEG");
    let [_, blob] = fake.take();
    assert_eq!(blob.headers["authorization"], "Bearer SECRET");

    let stranger = Fake::start().await;
    fake.respond(200, json!({"url": stranger.url}));
    assert_refused(adapter.download("m1", 9).await, "does not belong");
    stranger.take::<0>();
    fake.respond(400, json!({"error": {"code": 100, "error_subcode": 33}}));
    assert_refused(adapter.download("m1", 9).await, "no longer");
}
