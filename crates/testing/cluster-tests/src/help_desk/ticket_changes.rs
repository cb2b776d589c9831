//! Tests of the list of changes and of external IDs, at three sites of which one fails.

use std::collections::BTreeSet;

use client::Client;
use client::api::ErrorReason;
use futures::future::join_all;
use platform::memory;
use tickets::v1::{CreateTicketRequest, ListTicketChangesRequest, OpeningMessage};

use crate::engine::conversations::client_of;
use crate::engine::multi_cell::start_with_cell_per_site;

fn request(account: &str, external_id: &str) -> CreateTicketRequest {
    CreateTicketRequest {
        account: account.to_owned(),
        customer: "ann".to_owned(),
        subject: "My bag".to_owned(),
        external_id: external_id.to_owned(),
        ..Default::default()
    }
}

/// Advances a cursor to the end, and returns the IDs of the tickets with `external_id` that it passes.
async fn changed_ids(client: &Client, cursor: &mut String, external_id: &str) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    loop {
        let request =
            ListTicketChangesRequest { cursor: cursor.clone(), page_size: 2, ..Default::default() };
        let page = client.call(request).await.unwrap();
        let tickets = page.changes.into_iter().filter_map(|change| change.ticket);
        let matching = tickets.filter(|ticket| ticket.external_id == external_id);
        ids.extend(matching.map(|ticket| ticket.ticket_id));
        *cursor = page.next_cursor;
        if page.next_page_token.is_empty() && page.missing_cells.is_empty() {
            return ids;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn external_id_has_one_ticket_and_a_cursor_sees_it_at_any_site_through_a_failover() {
    let env = memory::env(171);
    let dev = start_with_cell_per_site(&env).await;
    let addresses = dev.api_addresses();
    let clients = [0, 1].map(|site| client_of(&env, &addresses[site..=site]));
    let mut cursor = String::new();
    for round in 0..4 {
        if round == 2 {
            dev.nodes()[2].kill().await;
        }
        let external_id = format!("order-{round}");
        let accounts = ["web-us", "web-de", "web-cn"].into_iter().zip(clients.iter().cycle());
        let calls = accounts.map(|(account, client)| client.call(request(account, &external_id)));
        let mut named = BTreeSet::new();
        let mut created = BTreeSet::new();
        for result in join_all(calls).await {
            match result {
                Ok(response) => created.insert(response.ticket.unwrap().ticket_id),
                Err(refused) => {
                    assert_eq!(refused.reason, ErrorReason::AlreadyExists);
                    named.insert(refused.metadata["id"].clone())
                }
            };
        }
        assert_eq!((created.len(), &named), (1, &created));
        assert_eq!(changed_ids(&clients[round % 2], &mut cursor, &external_id).await, created);
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn intake_rules_choose_the_queue_of_a_customers_message() {
    let env = memory::env(172);
    let dev = start_with_cell_per_site(&env).await;
    let client = client_of(&env, &dev.api_addresses());
    let message = OpeningMessage { text: "Wo ist sie?".to_owned(), ..Default::default() };
    let german = CreateTicketRequest {
        language: "de".to_owned(),
        customer_message: Some(message),
        ..request("web-us", "")
    };
    assert_eq!(client.call(german).await.unwrap().ticket.unwrap().queue, "account-de");
    dev.shutdown().await;
}
