//! Tests of the `twilio` adapter.

use base64::Engine as _;
use channel_adapter::FileContent;
use ring::hmac;
use serde_json::json;

use crate::fakes_test::*;

const MEDIA_URL: &str = "https://api.twilio.com/2010-04-01/Accounts/AC1/Messages/MM1/Media/ME1";

#[tokio::test]
async fn signatures_from_twilios_validator_are_accepted_for_any_site() {
    let adapter = build("twilio", &[]).await.unwrap();
    let body = format!(
        "MessageSid=MM1&From=%2B15550001&Body=Gr%C3%BC%C3%9Fe+%26+more&NumMedia=1&MediaUrl0={MEDIA_URL}"
    );
    // The signed URL is the second site's: plain, with `:443`, and with a query.
    for (query, signature) in [
        ("", "/9usTkh/2mxl/NzCCntglTtJpuc="),
        ("", "wFzcRSUq9B/mF/YF6AEkMKJPfhg="),
        ("x=1", "dTfXELl5Y69uDiIF/r5hQqLQgrw="),
    ] {
        let headers = [("x-twilio-signature", signature)];
        let mut request = webhook(query, &headers, &body);
        let events = adapter.receive(&request).unwrap().events;
        assert_eq!(summary(&events), ["+15550001: Grüße & more"]);
        let file = &message(&events[0]).files[0];
        assert_eq!(file.content, FileContent::Remote(MEDIA_URL.into()));
        let altered = webhook(query, &headers, &format!("{body}&From=1"));
        assert!(adapter.receive(&altered).is_err());
        request.urls.pop();
        assert!(adapter.receive(&request).is_err());
    }
}

#[tokio::test]
async fn only_final_statuses_are_reported() {
    let adapter = build("twilio", &[]).await.unwrap();
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, b"auth-SECRET");
    let report = |status: &str| {
        let body = format!("ErrorCode=30007&MessageSid=SM1&MessageStatus={status}");
        let signed = format!("https://a.example/channels/a{}", body.replace(['=', '&'], ""));
        let tag = base64::prelude::BASE64_STANDARD.encode(hmac::sign(&key, signed.as_bytes()));
        let request = webhook("", &[("x-twilio-signature", &tag)], &body);
        summary(&adapter.receive(&request).unwrap().events).concat()
    };
    assert_eq!(report("sent"), "");
    assert_eq!(report("delivered"), "SM1 Delivered");
    assert!(report("undelivered").contains("carrier blocked"));
}

#[tokio::test]
async fn image_goes_as_mms_and_another_file_as_its_link() {
    let (adapter, fake) = connect("twilio").await;
    for (content_type, field) in [("image/png", "MediaUrl="), ("application/zip", "Body=label")] {
        let mut reply = file_reply(content_type);
        reply.webhook_url = "https://a.example/channels/a".into();
        fake.respond(201, json!({"sid": "SM1"}));
        assert_eq!(adapter.send(&reply).await.unwrap(), "SM1");
        let [seen] = fake.take();
        assert_eq!(seen.line, "POST /2010-04-01/Accounts/AC1/Messages.json");
        assert!(seen.body.contains(field) && seen.body.contains("StatusCallback=https"));
    }
    fake.respond(400, json!({"code": 21610}));
    assert_refused(adapter.send(&text_reply()).await, "unsubscribed");
}

#[tokio::test]
async fn download_sends_credentials_only_to_the_accounts_media() {
    let (adapter, fake) = connect("twilio").await;
    fake.respond("307\r\nlocation: /cdn", "").respond(200, "GIF");
    assert_eq!(adapter.download(MEDIA_URL, 9).await.unwrap(), "GIF");
    let [first, second] = fake.take();
    assert!(first.line.ends_with("/Accounts/AC1/Messages/MM1/Media/ME1"));
    assert!(first.headers.contains_key("authorization"));
    assert!(!second.headers.contains_key("authorization"));

    fake.respond("307\r\nlocation: http://169.254.169.254/", "");
    assert_refused(adapter.download(MEDIA_URL, 9).await, "does not belong");
    let other = format!("{}/2010-04-01/Accounts/AC1/Keys.json", fake.url);
    assert_refused(adapter.download(&other, 9).await, "does not belong");
    fake.take::<1>();
}
