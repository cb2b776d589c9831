//! Tests of the settings of a CRM, and of the calls to it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

#[tokio::test(start_paused = true)]
async fn only_an_admin_chooses_a_private_crm() {
    let fixture = Fixture::new();
    let denied = Some(ErrorReason::PermissionDenied);
    for (role, url, allow_private_host, expected) in [
        (Role::Integration, "http://10.0.0.1/crm", false, Some(ErrorReason::FieldInvalid)),
        (Role::Integration, "http://10.0.0.1/crm", true, denied),
        (Role::Integration, "https://1.1.1.1/crm", false, denied),
        (Role::Admin, "http://10.0.0.1/crm", true, None),
        (Role::Integration, "http://10.0.0.1/admin", true, denied),
        (Role::Integration, "http://10.0.0.1/crm", true, None),
    ] {
        let revision = fixture.call(GetCrmSettingsRequest {}).await.unwrap().revision;
        let endpoints = vec![CrmEndpoint {
            url: url.to_owned(),
            secret_name: "crm".to_owned(),
            allow_private_host,
            ..CrmEndpoint::default()
        }];
        let request = SetCrmSettingsRequest { request_id: fixture.id(), endpoints, revision };
        let refused = fixture.call_as(role, request).await.err().map(|refusal| refusal.reason());
        assert_eq!(refused, expected, "{role:?}, {url}");
    }
}

#[tokio::test]
#[allow(clippy::disallowed_types, reason = "the HTTP client uses real sockets")]
async fn crm_call_is_signed_and_has_a_deadline() {
    let fixture = Fixture::new();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let secret = format!("whsec_{}", STANDARD.encode([7; 32]));
    let mut writes = Transaction::default();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let sealed = fixture.context.vault.seal("secret/crm", secret.as_bytes());
    writes.put(&sealed.bind(kit::SecretPurpose::Crm, &url));
    fixture.context.store.commit(0, writes).await.unwrap();
    let endpoint = CrmEndpoint {
        url,
        allow_private_host: true,
        secret_name: "crm".to_owned(),
        timeout_ms: 5_000,
        accounts: Vec::new(),
    };
    let settings =
        SetCrmSettingsRequest { request_id: fixture.id(), endpoints: vec![endpoint], revision: 0 };
    fixture.call(settings).await.unwrap();
    fixture.import("identity.web-us,identity.web-cn\nann,\n,li\n").await;
    let customer_id = fixture.id_of("web-cn:li").await;
    let restricted = fixture.call(GetCrmRecordsRequest { customer_id }).await;
    assert!(!restricted.unwrap().configured);

    let serve = async {
        let mut stream = listener.accept().await.unwrap().0;
        let mut request = String::new();
        while !request.ends_with('}') || request.matches('{').count() > request.matches('}').count()
        {
            request.push(stream.read_u8().await.unwrap().into());
        }
        let body = r#"{"orders": [{"id": 17, "url": "javascript:alert(1)"}], "returns": 3,
                       "level": "gold"}"#;
        let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n", body.len());
        let response = format!("{head}connection: close\r\n\r\n{body}");
        stream.write_all(response.as_bytes()).await.unwrap();
        request
    };
    let customer_id = fixture.id_of("web-us:ann").await;
    let read = GetCrmRecordsRequest { customer_id };
    let (found, request) = tokio::join!(fixture.call(read.clone()), serve);
    let order = found.unwrap().orders.remove(0);
    assert_eq!((order.id.as_str(), order.url.as_str()), ("17", ""));
    let header = |name| request.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    let id = header("webhook-id: ");
    let time = header("webhook-timestamp: ");
    let signed = format!("{id}.{time}.{}", request.lines().last().unwrap());
    let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &[7; 32]);
    let tag = STANDARD.decode(header("webhook-signature: v1,")).unwrap();
    ring::hmac::verify(&key, signed.as_bytes(), &tag).unwrap();

    tokio::time::pause();
    let unanswered = fixture.call(read).await.unwrap();
    assert!(unanswered.configured && !unanswered.error.is_empty());
    let customers = &fixture.service;
    let found = customers.find_with_crm(&at("web-us:ann")).await.unwrap();
    assert_eq!(found.unwrap().level, "gold");
}
