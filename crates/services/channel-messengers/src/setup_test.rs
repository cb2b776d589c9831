//! Tests of the checks that tell what is wrong with an account's setup.

use channel_adapter::{Adapter, Check};
use serde_json::{Value, json};

use crate::fakes_test::*;

const OURS: &str = "https://b.example/channels/a";
/// The HMAC-SHA-256 of the access token under the app secret, from Python's `hmac`.
const PROOF: &str =
    "appsecret_proof=32cba5c5189d42888be0d7925831a3afcfb49efc4a126bbfad38bbf1d17c4cc6";

/// Describes the checks that did not pass, such as `Sending: Billing`.
async fn findings(adapter: &dyn Adapter) -> Vec<String> {
    let urls = ["https://a.example/channels/a".to_owned(), OURS.to_owned()];
    let describe = |Check { subject, result }| match result {
        None => Some(format!("{subject:?}: unknown")),
        Some(Ok(())) => None,
        Some(Err(error)) => Some(format!("{subject:?}: {:?}", error.cause)),
    };
    adapter.check(&urls).await.into_iter().filter_map(describe).collect()
}

fn health(account: Value, app: Value) -> Value {
    let account = merged(json!({"entity_type": "WABA", "id": "20"}), account);
    let app = merged(json!({"entity_type": "APP", "id": "30"}), app);
    json!({"health_status": {"entities": [account, app]}})
}

fn subscribed(app_id: &str) -> Value {
    json!({"data": [{"whatsapp_business_api_data": {"id": app_id}}]})
}

/// Answers as Meta does for a number that is set up correctly.
fn serve_working_number(fake: &Fake) {
    let wrong_proof =
        json!({"error": {"code": 100, "message": "Invalid appsecret_proof provided"}});
    fake.route("/10?fields=id", 200, json!({"id": "10"}));
    fake.route("appsecret_proof", 400, wrong_proof).route(PROOF, 200, json!({"id": "10"}));
    fake.route("health_status", 200, health(json!({}), json!({})));
    fake.route("/20/subscribed_apps", 200, subscribed("30"));
    fake.route("webhook_conf", 200, json!({"webhook_configuration": {"application": OURS}}));
}

#[tokio::test]
async fn each_mistake_in_a_whatsapp_setup_is_the_only_finding() {
    let (adapter, fake) = connect("whatsapp").await;
    serve_working_number(&fake);
    assert!(findings(&*adapter).await.is_empty());
    fake.take::<6>();

    let unpaid = json!({"can_send_message": "BLOCKED", "errors": [{"error_code": 141_006}]});
    let deaf = json!({"additional_info": ["Your app is not subscribed to the message webhook."]});
    let overridden = json!({"application": OURS, "phone_number": "https://old.example/hook"});
    let overridden = json!({"webhook_configuration": overridden});
    for (part, body, expected) in [
        ("subscribed_apps", json!({"data": []}), "Subscription: NotSubscribed"),
        ("subscribed_apps", subscribed("31"), "Subscription: NotSubscribed"),
        ("subscribed_apps", json!({"error": {"code": 200}}), "Subscription: unknown"),
        ("health_status", health(json!({}), deaf), "Subscription: NotSubscribed"),
        ("health_status", health(unpaid, json!({})), "Sending: Billing"),
        ("webhook_conf", overridden, "Subscription: WebhookAddress"),
    ] {
        serve_working_number(&fake);
        fake.route(part, 200, body);
        assert_eq!(findings(&*adapter).await, [expected]);
    }
    assert_eq!(fake.count("appsecret_proof=0000"), 0, "one wrong proof is enough");

    serve_working_number(&fake);
    fake.route("appsecret_proof", 200, json!({"id": "10"}));
    let behind_gateway = build("whatsapp", &[("api_url", &fake.url)]).await.unwrap();
    assert_eq!(findings(&*behind_gateway).await, ["WebhookSecret: unknown"]);

    serve_working_number(&fake);
    let options = [("api_url", fake.url.as_str()), ("app_secret", "another")];
    let mistyped = build("whatsapp", &options).await.unwrap();
    assert_eq!(findings(&*mistyped).await, ["WebhookSecret: WebhookSecret"]);
    fake.route("", 401, json!({"error": {"code": 190}}));
    let expired = ["Sending: Credentials", "WebhookSecret: unknown", "Subscription: unknown"];
    assert_eq!(findings(&*adapter).await, expired);
}

#[tokio::test]
async fn twilio_number_must_be_the_accounts_and_call_one_of_our_addresses() {
    let (adapter, fake) = connect("twilio").await;
    fake.route("AC1.json", 200, json!({"sid": "AC1", "status": "active"}));
    for (numbers, expected) in [
        (json!([{"sms_url": format!("{OURS}#rc=3&rp=all")}]), ""),
        (json!([{"sms_url": "https://a.example/#rp=all"}]), "Subscription: WebhookAddress"),
        (
            json!([{"sms_url": "https://demo.twilio.com/sms"}]),
            "Subscription: WebhookAddress, Subscription: WebhookRetries",
        ),
        (json!([{"sms_url": format!("{OURS}#rp=ct,5xx")}]), ""),
        (json!([{"sms_url": OURS}]), "Subscription: WebhookRetries"),
        (json!([{"sms_url": format!("{OURS}#rc=3")}]), "Subscription: WebhookRetries"),
        (json!([{"sms_url": format!("{OURS}#rc=0&rp=all")}]), "Subscription: WebhookRetries"),
        (json!([{"sms_url": ""}]), "Subscription: NotSubscribed"),
        (json!([{"sms_application_sid": "AP1"}]), "Subscription: unknown"),
        (json!([]), "Sending: NotPermitted, Subscription: unknown"),
    ] {
        fake.route("PhoneNumber=%2B15550000", 200, json!({"incoming_phone_numbers": numbers}));
        assert_eq!(findings(&*adapter).await.join(", "), expected);
    }
    let service = format!("MG{}", "0".repeat(32));
    let adapter = build("twilio", &[("api_url", &fake.url), ("from", &service)]).await.unwrap();
    fake.route("/v1/Services/MG", 200, json!({"sid": service, "inbound_request_url": null}));
    assert_eq!(findings(&*adapter).await, ["Subscription: NotSubscribed"]);
}

#[tokio::test]
async fn messaging_service_of_a_twilio_number_replaces_its_address() {
    let (adapter, fake) = connect("twilio").await;
    fake.route("AC1.json", 200, json!({"sid": "AC1"}));
    fake.route("/MG1/PhoneNumbers/PN1", 404, json!({"code": 20404}));
    fake.route("/MG2/PhoneNumbers/PN1", 200, json!({"sid": "PN1"}));
    let ours = &*format!("{OURS}#rc=3&rp=all");
    for (of_number, of_service, defers, expected) in [
        ("", ours, false, ""),
        (ours, "", true, ""),
        (ours, "", false, "Subscription: NotSubscribed"),
    ] {
        let numbers = json!({"incoming_phone_numbers": [{"sid": "PN1", "sms_url": of_number}]});
        let services = json!({"services": [
            {"sid": "MG1", "inbound_request_url": "https://other.example/hook"},
            {"sid": "MG2", "inbound_request_url": of_service, "use_inbound_webhook_on_number": defers},
        ]});
        fake.route("IncomingPhoneNumbers", 200, numbers).route("/v1/Services?", 200, services);
        assert_eq!(findings(&*adapter).await.concat(), expected);
    }
}

#[tokio::test]
async fn telegram_bot_must_have_no_webhook_and_the_check_does_not_poll() {
    let (adapter, fake) = connect("telegram").await;
    fake.route("getMe", 200, json!({"ok": true, "result": {}}));
    for (url, expected) in [("", ""), ("https://old.example/hook", "Polling: PollConflict")] {
        fake.route("getWebhookInfo", 200, json!({"ok": true, "result": {"url": url}}));
        assert_eq!(findings(&*adapter).await.concat(), expected);
    }
    assert_eq!(fake.count("getUpdates"), 0);
}

#[tokio::test]
async fn wechat_account_must_be_allowed_to_reply() {
    let (adapter, fake) = connect("wechat").await;
    fake.route("stable_token", 200, json!({"access_token": "t1", "expires_in": 7200}));
    for (part, code, expected) in [
        ("getkflist", 65400, "Subscription: unknown"),
        ("getkflist", 48001, "Sending: NotPermitted"),
        ("stable_token", 40164, "Sending: AddressBlocked"),
    ] {
        fake.route(part, 200, json!({"errcode": code}));
        assert_eq!(findings(&*adapter).await[0], expected);
    }
}
