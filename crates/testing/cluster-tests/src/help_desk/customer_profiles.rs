//! Tests that the engine obeys customer profiles and erasures in a running cluster.

use client::Client;
use client::api::*;
use customers::v1::*;
use platform::memory;

use crate::access::visitors;
use crate::archives::archiving::{SEAL_WAIT, evicted};
use crate::engine::conversations::{
    client_of, formed_with, open_conversation, resolve, slow_heartbeat_options,
};
use crate::time::fast_forward;

async fn profile_of(client: &Client, conversation_id: &str) -> Customer {
    let request = GetCustomerRequest {
        conversation_id: conversation_id.to_owned(),
        ..GetCustomerRequest::default()
    };
    client.call(request).await.unwrap().customer.unwrap()
}

async fn history(client: &Client, customer_id: &str) -> Vec<ConversationSummary> {
    let customer_id = customer_id.to_owned();
    let listed =
        client.call(ListCustomerConversationsRequest { customer_id, ..Default::default() });
    listed.await.unwrap().conversations
}

#[tokio::test(start_paused = true)]
async fn erasure_hides_open_and_archived_conversations_but_not_later_ones() {
    let (mut env, clock) = (memory::env(381), memory::ManualClock::default());
    env.clock = std::sync::Arc::new(clock.clone());
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let archived = open_conversation(&client).await;
    resolve(&client, &archived).await;
    fast_forward(&env, SEAL_WAIT).await;
    evicted(&dev, &archived).await;
    let open = open_conversation(&client).await;
    let customer_id = profile_of(&client, &open).await.customer_id;
    assert_eq!(history(&client, &customer_id).await.len(), 2);

    let erase = EraseCustomerRequest {
        customer_id,
        reason: "request 7".to_owned(),
        ..EraseCustomerRequest::default()
    };
    client.call(erase).await.unwrap();
    for conversation_id in [archived, open] {
        let refused = client.customer().transcript(&conversation_id).await.err();
        assert_eq!(refused.unwrap().reason, ErrorReason::ConversationNotFound);
    }

    // A tombstone covers the millisecond in which it was written.
    clock.advance_ms(1_000);
    let later = open_conversation(&client).await;
    resolve(&client, &later).await;
    let found = client.call(SearchArchiveRequest::default()).await.unwrap();
    let ids = Vec::from_iter(found.conversations.iter().map(|it| &it.conversation_id));
    assert_eq!(ids, [&later]);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn level_becomes_an_attribute_and_a_retried_open_survives_its_change() {
    let env = memory::env(382);
    let level = "[attribute.level]\nvalues = [\"gold\", \"platinum\"]\n";
    let mut options = slow_heartbeat_options();
    options.routing_config = Some(format!("{}\n{level}", codec::routing_toml::SAMPLE));
    let dev = formed_with(&env, options).await;
    let client = client_of(&env, &dev.api_addresses());
    let open = OpenRequest {
        request_id: "first".to_owned(),
        account: "web-us".to_owned(),
        customer: "ann".to_owned(),
        language: "en".to_owned(),
        ..OpenRequest::default()
    };
    let mut opened = Vec::new();
    for level in ["Gold", "platinum"] {
        let import = ImportCustomersRequest {
            csv: format!("identity.web-us,level,tags\nann,{level},undeclared\n"),
            ..ImportCustomersRequest::default()
        };
        assert_eq!(client.call(import).await.unwrap().errors, []);
        opened.push(client.call(open.clone()).await.unwrap().conversation_id);
    }
    assert_eq!(opened[0], opened[1]);
    let customer_id = profile_of(&client, &opened[0]).await.customer_id;
    let attributes = history(&client, &customer_id).await.remove(0).attributes;
    let values = Vec::from_iter(attributes.iter().map(|it| it.value.as_str()));
    assert_eq!(values, ["gold"]);

    let anonymous = visitors::visitor(&env, &dev.api_addresses()).await;
    let first = visitors::open(&anonymous).await.unwrap();
    let profile = profile_of(&client, &first).await;
    let promote = UpdateCustomerRequest {
        customer_id: profile.customer_id.clone(),
        revision: profile.revision,
        details: Some(CustomerDetails { level: "gold".to_owned(), ..Default::default() }),
        ..Default::default()
    };
    client.call(promote).await.unwrap();
    resolve(&client, &first).await;
    visitors::open(&anonymous).await.unwrap();
    let chats = history(&client, &profile.customer_id).await;
    assert_eq!(chats.len(), 2);
    assert!(chats.iter().all(|chat| chat.attributes.is_empty()), "a visitor gets no level");
    dev.shutdown().await;
}
