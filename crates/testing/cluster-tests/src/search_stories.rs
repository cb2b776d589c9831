//! Searches of transcripts on a three-node in-process cluster. `archiving` searches an archived one.

use client::Client;
use customers::v1::{CreateCustomerRequest, EraseCustomerRequest, Identity};
use platform::memory;
use search::v1::SearchTranscriptsRequest;

use crate::archiving::{message, send_and_close};
use crate::conversations::{
    addresses_leader_last, client_of, formed_with, open_conversation_as, slow_heartbeat_options,
};

/// Returns the ID and the snippet of each match.
pub(crate) async fn found(client: &Client, query: &str) -> Vec<String> {
    let (query, limit) = (query.to_owned(), 0);
    let response = client.call(SearchTranscriptsRequest { query, limit }).await;
    let response = response.unwrap();
    assert_eq!(response.missing_cells, [""; 0]);
    let matches = response.matches.into_iter();
    let line = |id: String, snippet| format!("{id} {snippet}");
    let lines = matches.map(|it| line(it.conversation.unwrap().conversation_id, it.snippet));
    lines.collect()
}

#[tokio::test(start_paused = true)]
async fn conversation_is_found_across_a_leader_change_until_its_customer_is_erased() {
    let env = memory::env(71);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let id = open_conversation_as(&client, "ann").await;
    assert_eq!(found(&client, "Hello").await, [format!("{id} hello")]);
    send_and_close(&client, &message(&id, "1", "我的行李遺失了")).await;
    let expected = [format!("{id} 我的行李遺失了")];
    assert_eq!(found(&client, "行李遗失").await, expected);

    let (order, leader) = addresses_leader_last(&dev).await;
    dev.nodes()[leader].kill().await;
    let client = client_of(&env, &order[1..2]);
    let later = open_conversation_as(&client, "bob").await;
    assert_eq!(found(&client, "行李遗失").await, expected);

    let identity =
        Identity { account: "web-us".to_owned(), address: "ann".to_owned(), ..Identity::default() };
    let create =
        CreateCustomerRequest { identities: vec![identity], ..CreateCustomerRequest::default() };
    let erase = EraseCustomerRequest {
        request_id: String::new(),
        customer_id: client.call(create).await.unwrap().customer_id,
        reason: "requested".to_owned(),
        identity: None,
    };
    client.call(erase).await.unwrap();
    assert_eq!(found(&client, "hello").await, [format!("{later} hello")]);
    dev.shutdown().await;
}
