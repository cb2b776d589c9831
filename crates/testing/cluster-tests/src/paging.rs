//! Tests that a paged list returns each row exactly once while the rows change.

use std::time::Duration;

use client::Client;
use client::api::supervisor_service_transfer_conversation_request::Target;
use client::api::{
    CloseRequest, ConversationState, ErrorReason, ListConversationsRequest, OpenRequest,
    SupervisorServiceTransferConversationRequest,
};
use platform::memory;
use tickets::v1::{
    CreateTicketRequest, ListTicketsRequest, NewComment, TicketOrder, UpdateTicketRequest,
};
use tokio::time::sleep;

use crate::archives::archiving::{SEAL_WAIT, evicted};
use crate::engine::conversations::{
    client_of, formed_with, open_conversation_as, slow_heartbeat_options, start_agent_sessions,
};
use crate::engine::multi_cell::start_with_cell_per_site;
use crate::time::fast_forward;

/// Reads every page of a list and returns the IDs. `between` runs after each page but the last,
/// with the IDs so far.
async fn read_pages(
    client: &Client,
    mut request: ListConversationsRequest,
    mut between: impl AsyncFnMut(&[String]),
) -> Vec<String> {
    let mut ids = Vec::new();
    for _ in 0..100 {
        let page = client.supervisor().list_conversations(request.clone()).await.unwrap();
        ids.extend(page.conversations.into_iter().map(|one| one.conversation_id));
        if page.next_page_token.is_empty() {
            return ids;
        }
        request.page_token = page.next_page_token;
        between(&ids).await;
    }
    panic!("the list does not end");
}

#[tokio::test(start_paused = true)]
async fn open_conversations_appear_once_despite_offers_transfers_and_failover() {
    let env = memory::env(161);
    let dev = start_with_cell_per_site(&env).await;
    let client = client_of(&env, &dev.api_addresses()[..2]);
    let mut opened = Vec::new();
    for (n, account) in (0..30).zip(["web-us", "web-de", "web-cn"].into_iter().cycle()) {
        let request = OpenRequest {
            account: account.to_owned(),
            customer: format!("customer-{n}"),
            queue: "travel-en".to_owned(),
            ..OpenRequest::default()
        };
        opened.push(client.customer().open(request).await.unwrap().conversation_id);
        sleep(Duration::from_millis(100)).await;
    }
    let request = ListConversationsRequest { page_size: 4, ..ListConversationsRequest::default() };
    let (mut pages, mut sessions) = (0, Vec::new());
    let mut listed = read_pages(&client, request, async |so_far| {
        pages += 1;
        match pages {
            1 => {
                let transfer = SupervisorServiceTransferConversationRequest {
                    conversation_id: so_far[0].clone(),
                    supervisor: "mia".to_owned(),
                    target: Some(Target::ToQueue("account-en".to_owned())),
                    reason: "wrong queue".to_owned(),
                    ..Default::default()
                };
                client.supervisor().transfer_conversation(transfer).await.unwrap();
            }
            2 => sessions = start_agent_sessions(&client),
            4 => dev.nodes()[2].kill().await,
            _ => {}
        }
        sleep(Duration::from_millis(100)).await;
    })
    .await;
    drop(sessions);
    listed.sort();
    opened.sort();
    assert_eq!(listed, opened);
}

#[tokio::test(start_paused = true)]
async fn ended_conversations_appear_once_when_archived_between_pages() {
    let env = memory::env(162);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let mut ended = Vec::new();
    for n in 0..5 {
        let close = CloseRequest {
            conversation_id: open_conversation_as(&client, &format!("customer-{n}")).await,
            ..CloseRequest::default()
        };
        ended.insert(0, close.conversation_id.clone());
        client.customer().close(close).await.unwrap();
    }
    let request = ListConversationsRequest {
        state: ConversationState::Abandoned.into(),
        page_size: 2,
        ..ListConversationsRequest::default()
    };
    let listed = read_pages(&client, request, async |so_far| {
        if so_far.len() == 2 {
            fast_forward(&env, SEAL_WAIT).await;
            evicted(&dev, &ended[0]).await;
        }
    })
    .await;
    assert_eq!(listed, ended);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn tickets_appear_once_at_any_node_when_the_oldest_gets_a_note_between_pages() {
    let env = memory::env(163);
    let dev = start_with_cell_per_site(&env).await;
    let addresses = dev.api_addresses();
    let first = client_of(&env, &addresses[..1]);
    let second = client_of(&env, &addresses[1..2]);
    let mut created = Vec::new();
    for account in ["web-us", "web-de", "web-cn", "web-us"] {
        let request = CreateTicketRequest {
            account: account.to_owned(),
            customer: "ann".to_owned(),
            subject: "My bag".to_owned(),
            ..Default::default()
        };
        created.push(first.call(request).await.unwrap().ticket.unwrap());
    }
    let expected = Vec::from_iter(created.iter().map(|ticket| ticket.ticket_id.clone()));
    for order in [TicketOrder::Unspecified, TicketOrder::Inbox] {
        let mut request =
            ListTicketsRequest { page_size: 2, order: order.into(), ..Default::default() };
        let page = first.call(request.clone()).await.unwrap();
        let is_unlisted = |id: &&String| page.tickets.iter().all(|ticket| ticket.ticket_id != **id);
        let note = UpdateTicketRequest {
            ticket_id: expected.iter().find(is_unlisted).unwrap().clone(),
            comment: Some(NewComment { text: "Called back".to_owned(), ..Default::default() }),
            ..Default::default()
        };
        first.call(note).await.unwrap();
        request.page_token = page.next_page_token;
        let last = second.call(request.clone()).await.unwrap();
        assert_eq!(last.next_page_token, "");
        let listed = Vec::from_iter(page.tickets.into_iter().chain(last.tickets));
        assert_eq!(listed.len(), 4);
        assert!(expected.iter().all(|id| listed.iter().any(|ticket| ticket.ticket_id == *id)));

        request.view_id = "unassigned".to_owned();
        assert_eq!(second.call(request).await.unwrap_err().reason, ErrorReason::FieldInvalid);
    }
    dev.shutdown().await;
}
