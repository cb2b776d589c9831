//! Tests that an API key cannot make a node call a service in its own network.

use auth::v1::CreateApiKeyRequest;
use channels::v1::{ChannelSettings, SetChannelRequest};
use client::api::ErrorReason;
use platform::memory;

use crate::engine::conversations::{client_of, formed_with, slow_heartbeat_options};

fn custom_channel(url: &str, allow_private_host: bool) -> SetChannelRequest {
    let secret = format!("whsec_{}", "A".repeat(32));
    let settings = ChannelSettings {
        adapter: "custom".to_owned(),
        options: [("api_url".to_owned(), url.to_owned()), ("secret".to_owned(), secret)].into(),
        allow_private_host,
        ..Default::default()
    };
    let account = "app-us".to_owned();
    SetChannelRequest { account, settings: Some(settings), ..Default::default() }
}

#[tokio::test(start_paused = true)]
async fn api_key_cannot_point_a_custom_channel_at_loopback() {
    let env = memory::env(637);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let admin = client_of(&env, &dev.api_addresses()[..1]);
    let create = CreateApiKeyRequest {
        name: "bridge".to_owned(),
        scopes: vec!["channels:write".to_owned()],
        ..Default::default()
    };
    let key = admin.call(create).await.unwrap().key;
    let integration = admin.with_token(&key).unwrap();
    for host in ["127.0.0.1", "2130706433", "[::1]", "[::ffff:127.0.0.1]", "0.0.0.0"] {
        let url = format!("http://{host}:7402/metrics");
        let refused = integration.call(custom_channel(&url, false)).await.unwrap_err();
        assert_eq!(refused.reason, ErrorReason::FieldInvalid, "{host}");
        assert!(refused.to_string().contains("no public address"), "{refused}");
        let refused = integration.call(custom_channel(&url, true)).await.unwrap_err();
        assert_eq!(refused.reason, ErrorReason::PermissionDenied, "{host}");
    }
    dev.shutdown().await;
}
