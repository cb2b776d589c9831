//! Tests of the `whatsapp` adapter.

use channel_adapter::{Cause, OutboundMessage, Template};
use data_encoding::HEXLOWER;
use ring::hmac;
use serde_json::{Value, json};

use crate::fakes_test::*;

/// Sends a template, and returns its components.
async fn components(header: &str, text: &str, buttons: &[&str], values: &[&str]) -> Value {
    let mut template = Template {
        header: header.to_owned(),
        text: text.to_owned(),
        buttons: buttons.iter().map(|button| (*button).to_owned()).collect(),
        ..Template::default()
    };
    for (key, value) in template.keys().into_iter().zip(values) {
        template.set_value(key, value);
    }
    let (adapter, fake) = connect("whatsapp").await;
    fake.respond(200, json!({"messages": [{"id": "wamid.1"}]}));
    adapter.send(&OutboundMessage { template: Some(template), ..text_reply() }).await.unwrap();
    let [seen] = fake.take();
    seen.json()["template"]["components"].take()
}

#[tokio::test]
async fn handshake_needs_the_verify_token() {
    let adapter = build("whatsapp", &[]).await.unwrap();
    let receive = |token: &str| {
        let query = format!("hub.mode=subscribe&hub.challenge=12&hub.verify_token={token}");
        adapter.receive(&webhook(&query, &[], ""))
    };
    assert_eq!(receive("v-SECRET").unwrap().response, "12");
    assert_eq!(receive("v-").unwrap_err().cause, Some(Cause::VerifyToken));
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
    assert_eq!(adapter.receive(&altered).unwrap_err().cause, Some(Cause::WebhookSecret));
    let sample = webhook("", &headers, &body.replace("\"10\"", "\"12\""));
    assert_eq!(adapter.receive(&sample).unwrap_err().cause, Some(Cause::WebhookSecret));
    assert!(received.concerns_others && received.mistake.is_none());
    let other = build("whatsapp", &[("phone_number_id", "12")]).await.unwrap();
    assert!(other.receive(&webhook("", &headers, &body)).unwrap().mistake.is_some());
}

#[tokio::test]
async fn named_values_are_sent_once_for_each_part_that_has_them() {
    let buttons = ["Call us", "https://a.example/?for={{first_name}}"];
    let text = "{{order}} is ready, {{first_name}}. Quote {{order}}.";
    let sent = components("Hi {{first_name}}", text, &buttons, &["Zoë\nLi", "A-7"]).await;
    let named = |name, text| json!({"type": "text", "parameter_name": name, "text": text});
    let expected = json!([
        {"type": "header", "parameters": [named("first_name", "Zoë Li")]},
        {"type": "body", "parameters": [named("order", "A-7"), named("first_name", "Zoë Li")]},
        {"type": "button", "sub_type": "url", "index": "1",
            "parameters": [named("first_name", "Zo%C3%AB%20Li")]},
    ]);
    assert_eq!(sent, expected);
}

#[tokio::test]
async fn numbered_values_are_sent_in_order_after_the_headers_file() {
    let sent =
        components("https://a.example/{{1}}.PNG", "{{2}} {{1}}", &[], &["x", "a", "b"]).await;
    let expected = json!([
        {"type": "header",
            "parameters": [{"type": "image", "image": {"link": "https://a.example/x.PNG"}}]},
        {"type": "body",
            "parameters": [{"type": "text", "text": "a"}, {"type": "text", "text": "b"}]},
    ]);
    assert_eq!(sent, expected);
    assert_eq!(components("News", "Write to us.", &["Yes"], &[]).await, Value::Null);
}

#[tokio::test]
async fn documents_and_links_are_sent() {
    let (adapter, fake) = connect("whatsapp").await;
    let accepted = json!({"messages": [{"id": "wamid.1"}]});
    fake.respond(200, json!({"id": "m1"})).respond(200, &accepted).respond(200, &accepted);
    for reply in [file_reply("application/pdf"), file_reply("image/gif")] {
        assert_eq!(adapter.send(&reply).await.unwrap().provider_id, "wamid.1");
    }
    let [upload, document, link] = fake.take();
    assert_eq!(upload.line, "POST /10/media");
    assert_eq!(document.json()["document"]["filename"], "label");
    assert_eq!(link.json()["text"]["body"], "label: https://a.example/f");
}

#[tokio::test]
async fn user_id_and_phone_number_go_in_different_fields() {
    let (adapter, fake) = connect("whatsapp").await;
    for (address, used, unused) in [
        ("+16505551234", "to", "recipient"),
        ("5550100007", "to", "recipient"),
        ("5215512345678", "to", "recipient"),
        ("US.13491208655302741918", "recipient", "to"),
        ("US.ENT.11815799212886844830", "recipient", "to"),
    ] {
        let mut reply = text_reply();
        reply.recipient = address.trim_start_matches('+').to_owned();
        fake.respond(200, json!({"messages": [{"id": "wamid.1"}]}));
        adapter.send(&reply).await.unwrap();
        let [seen] = fake.take();
        assert_eq!(seen.json()[used], address);
        assert_eq!(seen.json().get(unused), None);
    }
}

#[tokio::test]
async fn response_names_the_id_under_which_the_recipient_will_answer() {
    let (adapter, fake) = connect("whatsapp").await;
    let contacts = json!([{"input": "+5511987654321", "wa_id": "551187654321"}]);
    fake.respond(200, json!({"contacts": contacts, "messages": [{"id": "wamid.1"}]}));
    let message = OutboundMessage { recipient: "5511987654321".to_owned(), ..text_reply() };
    assert_eq!(adapter.send(&message).await.unwrap().recipient_alias, "551187654321");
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
    assert_missing(adapter.download("m1", 9).await);
}
