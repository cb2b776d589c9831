//! Tests that a block, or a disabled widget, stops the tokens and streams that visitors already have.

use auth::v1::CreateVisitorTokenRequest;
use client::api::ErrorReason;
use client::{Client, ConversationEvent};
use contact::widget::v1::{SetWidgetSettingsRequest, WidgetSettings};
use platform::memory;
use tickets::v1::{GetTicketRequest, MarkAsSpamRequest};
use tokio::time::timeout;

use crate::access::visitors::{open, visitor};
use crate::engine::conversations::{
    WAIT, anonymous_client_of, client_of, formed_with, read_until, slow_heartbeat_options,
};

/// Checks that a visitor's open stream ends after `change`, and that their token no longer works.
async fn assert_stopped_by(visitor: &Client, id: &str, change: impl Future<Output = ()>) {
    let mut stream = visitor.customer().stream_conversation(id, 0);
    read_until(&mut stream, "hello").await;
    change.await;
    let ended = async {
        while stream.next().await.is_some_and(|event| !matches!(event, ConversationEvent::Ended(_)))
        {
        }
    };
    timeout(WAIT, ended).await.unwrap();
    assert_eq!(open(visitor).await.unwrap_err().reason, ErrorReason::PermissionDenied);
}

#[tokio::test(start_paused = true)]
async fn spam_stops_one_visitor_and_a_disabled_widget_stops_all() {
    let env = memory::env(139);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    // One node, so that the visitors see each change as soon as one of their streams does.
    let addresses = dev.api_addresses()[..1].to_vec();
    let admin = client_of(&env, &addresses);
    let ann = visitor(&env, &addresses).await;
    let eve = visitor(&env, &addresses).await;
    let id = open(&eve).await.unwrap();
    let mark = async {
        let read = GetTicketRequest { conversation_id: id.clone(), ..Default::default() };
        let ticket_ids = vec![admin.call(read).await.unwrap().ticket.unwrap().ticket_id];
        let request = MarkAsSpamRequest { ticket_ids, ..Default::default() };
        assert_eq!(admin.call(request).await.unwrap().blocked, 1);
    };
    assert_stopped_by(&eve, &id, mark).await;

    let account = "web-us".to_owned();
    let disable = async {
        let request = SetWidgetSettingsRequest {
            account: account.clone(),
            settings: Some(WidgetSettings::default()),
            ..Default::default()
        };
        admin.call(request).await.unwrap();
    };
    assert_stopped_by(&ann, &open(&ann).await.unwrap(), disable).await;
    let request = CreateVisitorTokenRequest { account, ..Default::default() };
    let refused = anonymous_client_of(&env, &addresses).call(request).await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::PermissionDenied);
    dev.shutdown().await;
}
