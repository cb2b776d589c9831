//! Tests of the behavior that all adapters share.

use channel_adapter::{Options, Scope};
use serde_json::json;

use crate::api::Api;
use crate::fakes_test::*;

fn names() -> Vec<&'static str> {
    Vec::from_iter(crate::factories().iter().map(|factory| factory.spec().name))
}

#[tokio::test]
async fn broken_provider_is_an_outage_that_reveals_no_secret() {
    for name in names() {
        let (adapter, fake) = connect(name).await;
        for (status, body, reason) in [
            (500, "SECRET", "HTTP 500"),
            (401, "SECRET", "credentials"),
            (400, "<html>SECRET</html>", "HTTP 400"),
            (302, "", "HTTP 302"),
            (200, "<html>SECRET</html>", "malformed"),
            (200, "[1]", "malformed"),
            (200, &" ".repeat(4 * 1024 * 1024 + 1), "too large"),
        ] {
            fake.respond(status, body).respond(status, body);
            assert_outage(adapter.send(&text_reply()).await, reason);
            assert_outage(adapter.probe().await, reason);
        }
        assert_outage(adapter.send(&text_reply()).await, "cannot reach");
    }
}

#[tokio::test]
async fn rate_limit_becomes_a_bounded_delay() {
    for name in names() {
        let (adapter, fake) = connect(name).await;
        for (head, seconds) in [
            ("429\r\nretry-after: 7", 7),
            ("429\r\nretry-after: 0", 1),
            ("429\r\nretry-after: 99999999999", 3_600),
            ("429", 5),
        ] {
            fake.respond(head, "");
            let error = adapter.send(&text_reply()).await.unwrap_err();
            assert_eq!(class(&error), format!("account {seconds}s RateLimit"), "{name}");
        }
    }
}

#[tokio::test]
async fn unsigned_request_is_junk() {
    for name in names() {
        let adapter = build(name, &[]).await.unwrap();
        for body in ["", "{}"] {
            assert_eq!(adapter.receive(&webhook("", &[], body)).unwrap_err().cause, None, "{name}");
        }
    }
}

#[tokio::test]
async fn malformed_option_is_named_without_its_value() {
    for (adapter, option, value) in [
        ("custom", "api_url", "ftp://SECRET.example"),
        ("custom", "api_url", "https://a:SECRET@a.example"),
        ("custom", "secret", "whsec_SECRET00"),
        ("custom", "probe_interval_ms", "0"),
        ("custom", "ca_file", "/SECRET"),
        ("telegram", "bot_token", "42:SECRET/../x"),
        ("twilio", "mms", "SECRET"),
        ("wechat", "aes_key", "SECRET"),
        ("whatsapp", "phone_number_id", "1?SECRET"),
    ] {
        let error = build(adapter, &[(option, value)]).await.err().unwrap();
        assert_eq!(error.name, option);
        assert!(!error.problem.contains("SECRET"), "{error}");
    }
}

#[tokio::test]
async fn only_the_base_url_and_the_providers_domains_are_trusted() {
    let given = [("bot_token", "1:a"), ("api_url", "http://10.0.0.1:81/v1")];
    let options = Options::new(crate::telegram::SPEC.options, given).unwrap();
    let api = Api::new(&options, &platform::memory::env(1)).await.unwrap();
    for (url, expected) in [
        ("http://10.0.0.1:81/file", true),
        ("https://cdn.example/file", true),
        ("https://eu.cdn.example/file", true),
        ("http://10.0.0.1:82/file", false),
        ("http://cdn.example/file", false),
        ("https://cdn.example:8443/file", false),
        ("https://evilcdn.example/file", false),
        ("https://cdn.example@evil.example/file", false),
    ] {
        let trusted = api.is_trusted(&url.parse().unwrap(), &["cdn.example"]);
        assert_eq!(trusted, expected, "{url}");
    }
}

#[tokio::test]
async fn private_provider_is_not_called_without_an_allowance() {
    let fake = Fake::start().await;
    let given = [("api_url", fake.url.as_str()), ("secret", CUSTOM_SECRET)];
    let options = Options::new(crate::custom::SPEC.options, given).unwrap();
    let api = Api::new(&options, &platform::memory::env(1)).await.unwrap();
    let adapter = crate::custom::create(api, &options).unwrap();
    fake.respond(200, "internal");
    let error = adapter.download("file", 1_024).await.unwrap_err().to_string();
    assert!(error.contains("no public address"), "{error}");
    let [] = fake.take();
}

#[tokio::test]
async fn allowed_provider_cannot_redirect_a_download_to_another_private_host() {
    let (adapter, fake) = connect("custom").await;
    let internal = Fake::start().await;
    for url in [internal.url.clone(), internal.url.replace("http", "https")] {
        fake.respond(format!("302\r\nlocation: {url}/"), "");
        assert_refused(adapter.download("file", 1_024).await, "does not belong");
    }
    let [] = internal.take();
}

#[tokio::test]
async fn no_adapter_gives_up_a_file_after_a_temporary_failure() {
    for name in names() {
        let (adapter, fake) = connect(name).await;
        // These answer the calls that precede the download.
        fake.route("stable_token", 200, json!({"access_token": "t1", "expires_in": 7200}));
        fake.route("getFile", 200, json!({"ok": true, "result": {"file_path": "a.jpg"}}));
        fake.route("GET /m1", 200, json!({"url": format!("{}/blob", fake.url)}));
        let (reference, path) = match name {
            "custom" => ("m1", "POST /"),
            "telegram" => ("m1", "/a.jpg"),
            "twilio" => ("/Messages/MM1/Media/ME1", "/Media/"),
            "wechat" => ("m1", "/media/get"),
            "weibo" => ("m1", "/msget"),
            _ => ("m1", "/blob"),
        };
        let statuses = [200, 302, 400, 401, 403, 404, 408, 429, 500, 503];
        for status in statuses {
            fake.route(path, status, "");
            let error = adapter.download(reference, 9).await.unwrap_err();
            assert!(error.scope == Scope::Message && !error.is_final(), "{name}: {error:?}");
        }
        fake.route(path, 200, "JPEG");
        assert_eq!(adapter.download(reference, 9).await.unwrap(), "JPEG", "{name}");
        assert_eq!(fake.count(path), statuses.len() + 1, "{name}");
    }
}
