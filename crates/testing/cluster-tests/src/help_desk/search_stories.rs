//! Searches of tickets on a three-node in-process cluster. `archiving` finds an archived conversation.

use client::Client;
use customers::v1::{CreateCustomerRequest, EraseCustomerRequest, Identity};
use tickets::v1::{ListTicketsRequest, TicketFilter};

use crate::archives::archiving::{message, send_and_close};
use crate::engine::conversations::{
    addresses_leader_last, client_of, env_with_running_clock, formed_with, open_conversation_as,
    slow_heartbeat_options,
};
use crate::help_desk::channel_failover::until;

/// Waits until a search finds only the ticket of one conversation.
pub(crate) async fn until_found(client: &Client, query: &str, conversation: &str) {
    let filter = TicketFilter { query: query.to_owned(), ..TicketFilter::default() };
    let search = ListTicketsRequest { filter: Some(filter), ..ListTicketsRequest::default() };
    let found = async || {
        let response = client.call(search.clone()).await.unwrap();
        let linked = response.tickets.into_iter().flat_map(|ticket| ticket.conversation_ids);
        let is_found = Vec::from_iter(linked) == [conversation];
        (is_found && response.missing_cells.is_empty()).then_some(())
    };
    until(&format!("{query:?} finds {conversation}"), found).await;
}

#[tokio::test(start_paused = true)]
async fn conversation_is_found_across_a_leader_change_until_its_customer_is_erased() {
    let (env, _) = env_with_running_clock(71);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let id = open_conversation_as(&client, "ann").await;
    until_found(&client, "Hello", &id).await;
    send_and_close(&client, &message(&id, "1", "我的行李遺失了")).await;
    until_found(&client, "行李遗失", &id).await;

    let (order, leader) = addresses_leader_last(&dev).await;
    dev.nodes()[leader].kill().await;
    let client = client_of(&env, &order[1..2]);
    let later = open_conversation_as(&client, "bob").await;
    until_found(&client, "行李遗失", &id).await;

    let identity =
        Identity { account: "web-us".to_owned(), address: "ann".to_owned(), ..Identity::default() };
    let create =
        CreateCustomerRequest { identities: vec![identity], ..CreateCustomerRequest::default() };
    let erase = EraseCustomerRequest {
        request_id: String::new(),
        customer_id: client.call(create).await.unwrap().customer_id,
        reason: "requested".to_owned(),
        identity: None,
        match_ids: Vec::new(),
    };
    client.call(erase).await.unwrap();
    until_found(&client, "hello", &later).await;
    dev.shutdown().await;
}
