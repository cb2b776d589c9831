//! Tests of requests that are retried long after their first attempt.

use std::time::Duration;

use client::api::{
    AddNoteRequest, AgentStatus, CloseRequest, LogInRequest, OpenRequest, PickConversationRequest,
    ReplyRequest, SendRequest,
};
use platform::memory;
use tickets::v1::CreateTicketRequest;

use crate::engine::conversations::{client_of, formed, open_conversation};
use crate::engine::multi_cell::start_with_cell_per_site;
use crate::time::fast_forward;

#[tokio::test(start_paused = true)]
async fn retry_at_another_site_after_a_failover_creates_nothing() {
    let env = memory::env(172);
    let dev = start_with_cell_per_site(&env).await;
    let addresses = dev.api_addresses();
    let [first, second] = [0, 1].map(|site| client_of(&env, &addresses[site..=site]));
    let mut ids = Vec::new();
    for (client, is_retry) in [(&first, false), (&second, true)] {
        let mut created = Vec::new();
        // Each site's cell has one of these accounts.
        for account in ["web-us", "web-de", "web-cn"] {
            let create = CreateTicketRequest {
                request_id: account.to_owned(),
                account: account.to_owned(),
                customer: "ann".to_owned(),
                subject: "My bag".to_owned(),
                ..Default::default()
            };
            created.push(client.call(create).await.unwrap().ticket.unwrap().ticket_id);
            let open = OpenRequest {
                request_id: "open".to_owned(),
                account: account.to_owned(),
                customer: "bob".to_owned(),
                ..Default::default()
            };
            let conversation_id = client.call(open).await.unwrap().conversation_id;
            if !is_retry {
                let conversation_id = conversation_id.clone();
                client.call(CloseRequest { conversation_id, ..Default::default() }).await.unwrap();
            }
            created.push(conversation_id);
        }
        ids.push(created);
        if !is_retry {
            fast_forward(&env, Duration::from_mins(12)).await;
            dev.nodes()[0].kill().await;
        }
    }
    assert_eq!(ids[0], ids[1]);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn messages_and_notes_are_recognized_after_the_acd_has_forgotten_its_commands() {
    let env = memory::env(173);
    let dev = formed(&env, false).await;
    let client = client_of(&env, &dev.api_addresses());
    let conversation_id = open_conversation(&client).await;
    let agent = "noah-bennett".to_owned();
    let status = Some(AgentStatus { ready: true, reason: String::new() });
    let device_id = "desk".to_owned();
    let log_in = LogInRequest { agent: agent.clone(), device_id, status, ..Default::default() };
    let session = client.call(log_in).await.unwrap().session;
    let pick = PickConversationRequest {
        agent: agent.clone(),
        conversation_id: conversation_id.clone(),
        ..Default::default()
    };
    let picked = client.call(pick).await.unwrap();
    assert_eq!(picked.conversation.unwrap().agent, agent);
    let send = SendRequest {
        request_id: "send".to_owned(),
        conversation_id: conversation_id.clone(),
        text: "Where is my bag?".to_owned(),
        ..Default::default()
    };
    let reply = ReplyRequest {
        request_id: "reply".to_owned(),
        agent: agent.clone(),
        session,
        conversation_id: conversation_id.clone(),
        owner_epoch: picked.owner_epoch,
        text: "In Frankfurt.".to_owned(),
        ..Default::default()
    };
    let note = AddNoteRequest {
        request_id: "note".to_owned(),
        agent,
        session,
        conversation_id,
        text: "Ask the airport.".to_owned(),
        ..Default::default()
    };
    let attempt = async || {
        let sent = client.call(send.clone()).await.unwrap();
        let replied = client.call(reply.clone()).await.unwrap();
        let noted = client.call(note.clone()).await.unwrap();
        [sent.sequence, replied.sequence, noted.note.unwrap().number]
    };
    let first = attempt().await;
    fast_forward(&env, Duration::from_mins(12)).await;
    assert_eq!(attempt().await, first);
    dev.shutdown().await;
}
