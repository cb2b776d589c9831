//! Tests that actions and reads reach the audit log of a running cluster.

use std::time::Duration;

use audit::v1::{AuditEntry, ListAuditEntriesRequest};
use client::Client;
use client::api::{GetConversationRequest, OpenRequest, PauseQueueRequest};
use platform::memory;
use retention::v1::{RetentionSettings, SetRetentionSettingsRequest};
use tokio::time::{sleep, timeout};

use crate::conversations::{WAIT, client_of, formed};

async fn entries(client: &Client, action: &str) -> Vec<AuditEntry> {
    let request =
        ListAuditEntriesRequest { action: action.to_owned(), ..ListAuditEntriesRequest::default() };
    client.call(request).await.unwrap().entries
}

#[tokio::test(start_paused = true)]
async fn supervisor_action_with_its_reason_and_staff_read_are_recorded() {
    let env = memory::env(361);
    let dev = formed(&env, false).await;
    let client = client_of(&env, &dev.api_addresses());
    let open = OpenRequest {
        account: "web-us".to_owned(),
        customer: "zoe".to_owned(),
        queue: "travel-en".to_owned(),
        ..OpenRequest::default()
    };
    let id = client.customer().open(open).await.unwrap().conversation_id;
    let pause = PauseQueueRequest {
        queue: "travel-en".to_owned(),
        reason: "fire drill".to_owned(),
        ..PauseQueueRequest::default()
    };
    client.call(pause).await.unwrap();
    // The entry commits with the pause in every cell, and is listed once.
    let paused = entries(&client, "PauseQueue").await;
    let facts =
        |entry: &AuditEntry| format!("{} {} {}", entry.principal, entry.target, entry.outcome);
    let listed: Vec<_> = paused.iter().map(facts).collect();
    assert_eq!(listed, ["user:system:recovery travel-en OK"]);
    let reason = paused[0].details.iter().find(|it| it.name == "reason");
    assert_eq!(reason.unwrap().value, "fire drill");

    let get = GetConversationRequest { conversation_id: id.clone() };
    client.call(get).await.unwrap();
    let flushed = async {
        loop {
            if let Some(read) = entries(&client, "GetConversation").await.pop() {
                return read;
            }
            sleep(Duration::from_millis(250)).await;
        }
    };
    let read = timeout(WAIT, flushed).await.expect("the buffer is flushed");
    assert_eq!(facts(&read), format!("user:system:recovery {id} OK"));
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn retention_change_is_recorded_with_the_old_and_new_periods() {
    let env = memory::env(367);
    let dev = formed(&env, false).await;
    let client = client_of(&env, &dev.api_addresses());
    let settings = Some(RetentionSettings { ticket_days: 30, ..Default::default() });
    client.call(SetRetentionSettingsRequest { settings, ..Default::default() }).await.unwrap();
    let entry = entries(&client, "SetRetentionSettings").await.remove(0);
    let details = entry.details.iter().map(|detail| format!("{}={}", detail.name, detail.value));
    assert_eq!(Vec::from_iter(details), ["tickets=forever->30d", "audit=365d->forever"]);
    dev.shutdown().await;
}
