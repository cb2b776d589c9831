//! Tests that an erasure never reaches data that was written after it reported success.

use std::time::Duration;

use client::Client;
use client::api::{EndConversationRequest, OpenRequest};
use customers::v1::{EraseCustomerRequest, GetCustomerRequest};
use platform::memory;
use tickets::v1::{ListTicketsRequest, TicketFilter};

use crate::engine::conversations::{addresses_leader_last, client_of, formed, texts};
use crate::help_desk::channel_failover::until;

/// Writes as the customer, waits for the ticket, and returns the ID of the conversation.
async fn write(admin: &Client, text: &str) -> String {
    let request = OpenRequest {
        account: "web-us".to_owned(),
        customer: "ann".to_owned(),
        language: "en".to_owned(),
        text: text.to_owned(),
        ..OpenRequest::default()
    };
    let id = admin.customer().open(request).await.unwrap().conversation_id;
    let ticket = async || {
        let filter = Some(TicketFilter::default());
        let listed = admin.call(ListTicketsRequest { filter, ..Default::default() }).await.ok()?;
        matches!(&listed.tickets[..], [only] if only.conversation_id == id).then_some(())
    };
    until(&format!("the only ticket is that of {text:?}"), ticket).await;
    id
}

/// The wall clock stands still, which is how a new leader's clock looks if it is slightly behind.
#[tokio::test(start_paused = true)]
async fn customer_who_returns_at_once_is_kept_although_the_leader_crashed_during_the_erasure() {
    for crash_after_ms in [1_500, 6_000] {
        let env = memory::env(crash_after_ms);
        let dev = formed(&env, true).await;
        let (addresses, leader) = addresses_leader_last(&dev).await;
        let admin = client_of(&env, &addresses[..2]);
        let conversation_id = write(&admin, "before").await;
        let found = admin.call(GetCustomerRequest { conversation_id, ..Default::default() }).await;
        let erase = EraseCustomerRequest {
            request_id: "erase".to_owned(),
            customer_id: found.unwrap().customer.unwrap().customer_id,
            reason: "on request".to_owned(),
            identity: None,
            match_ids: Vec::new(),
        };
        let crash = async {
            tokio::time::sleep(Duration::from_millis(crash_after_ms)).await;
            dev.nodes()[leader].kill().await;
        };
        let erased = until("the erasure succeeds", async || admin.call(erase.clone()).await.ok());
        tokio::join!(erased, crash);

        let id = write(&admin, "after").await;
        admin.call(erase).await.unwrap();
        let end = EndConversationRequest {
            conversation_id: id.clone(),
            supervisor: "sam".to_owned(),
            reason: "answered".to_owned(),
            ..Default::default()
        };
        admin.call(end).await.unwrap();
        assert_eq!(texts(&admin, &id).await, ["after"]);
        for (_, node) in dev.nodes().iter().enumerate().filter(|(index, _)| *index != leader) {
            node.kill().await;
        }
    }
}
