//! Tests that a restored or recovered cluster issues no number that the original one has issued.

use std::collections::BTreeSet;

use admin::webhooks::v1::ListEventsRequest;
use client::Client;
use client::api::{
    ErrorReason, GetConversationRequest, GetStatusRequest, SupervisorServiceGetTranscriptRequest,
};
use contact::incidents::v1 as incident;
use platform::{Env, memory};
use server::{InitOptions, Node};
use tickets::v1::ListTicketChangesRequest;
use workforce::team_chat::v1 as chat;

use crate::archives::archiving::message;
use crate::engine::conversations::{client_of, formed_with, open_conversation_as, texts};
use crate::recovery::backups::{back_up, newest_backup, node_config};
use crate::recovery::recover::{options, start_and_wait_ready};

/// What a cluster has issued while it served some requests.
struct Issued {
    names: BTreeSet<String>,
    conversations: Vec<String>,
    /// The sequence number of a new message in the conversation that was already open.
    sequence: u64,
    event_cursor: String,
    change_cursor: String,
}

async fn serve_requests(client: &Client, open: &str, label: &str) -> Issued {
    let mut conversations = Vec::new();
    for number in 0..10 {
        conversations.push(open_conversation_as(client, &format!("{label}-{number}")).await);
    }
    let sent = client.customer().send(message(open, label, label)).await;
    let sequence = sent.unwrap().sequence;
    let details = incident::IncidentDetails {
        title: label.to_owned(),
        kind: incident::IncidentKind::TechnicalFault.into(),
        severity: incident::Severity::Minor.into(),
        ..Default::default()
    };
    let incident = incident::OpenIncidentRequest { details: Some(details), ..Default::default() };
    let post = chat::PostTeamMessageRequest {
        room: "all".to_owned(),
        text: label.to_owned(),
        ..Default::default()
    };
    let mut names = BTreeSet::from_iter(conversations.clone());
    names.insert(format!("item {sequence}"));
    names.insert(client.call(incident).await.unwrap().incident_id);
    names.insert(format!("post {}", client.call(post).await.unwrap().number));
    let events = client.call(ListEventsRequest::default()).await.unwrap();
    let change_cursor = client.call(ListTicketChangesRequest::default()).await.unwrap().next_cursor;
    Issued { names, conversations, sequence, event_cursor: events.next_cursor, change_cursor }
}

/// Checks that the IDs and cursors from `lost` do no harm in the cluster that has issued `new`.
async fn assert_apart(client: &Client, open: &str, lost: &Issued, new: &Issued) {
    let repeated = Vec::from_iter(lost.names.intersection(&new.names));
    assert!(repeated.is_empty(), "{repeated:?}");
    for conversation_id in lost.conversations.iter().cloned() {
        let found = client.call(GetConversationRequest { conversation_id }).await;
        assert_eq!(found.unwrap_err().reason, ErrorReason::ConversationNotFound);
    }
    let resume = SupervisorServiceGetTranscriptRequest {
        conversation_id: open.to_owned(),
        after_sequence: lost.sequence,
        ..Default::default()
    };
    let items = client.call(resume).await.unwrap().items;
    assert!(items.iter().any(|item| item.sequence == new.sequence));
    let resume = ListEventsRequest {
        cursor: lost.event_cursor.clone(),
        event_types: vec!["conversation.opened".to_owned()],
        ..Default::default()
    };
    let page = client.call(resume).await.unwrap();
    let opened = Vec::from_iter(page.events.into_iter().map(|event| event.subject));
    assert_eq!(opened, new.conversations);
    let cursor = lost.change_cursor.clone();
    let changes = client.call(ListTicketChangesRequest { cursor, ..Default::default() }).await;
    assert_eq!(changes.unwrap_err().reason, ErrorReason::CursorExpired);
}

fn client_at(env: &Env, node: &Node) -> Client {
    client_of(env, &[node.addresses().api.to_string()])
}

#[tokio::test(start_paused = true)]
async fn no_restore_of_a_backup_issues_a_number_again() {
    let (mut env, clock) = (memory::env(591), memory::ManualClock::default());
    env.clock = std::sync::Arc::new(clock.clone());
    let config = node_config(0, "sha");
    let single = InitOptions {
        single_node: true,
        routing_config: Some(codec::routing_toml::SAMPLE.to_owned()),
        ..InitOptions::default()
    };
    server::init(&config, &env, single).await.unwrap();
    let node = start_and_wait_ready(&env, config).await.unwrap();
    let client = client_at(&env, &node);
    let open = open_conversation_as(&client, "ann").await;
    back_up(&client).await;
    let backup = newest_backup(&env, &node).await;
    let mut lost = vec![serve_requests(&client, &open, "original").await];
    let mut node_ids = BTreeSet::from([1]);
    node.kill().await;

    for label in ["first", "second"] {
        clock.advance_ms(60_000);
        let config = node_config(0, label);
        server::offline::restore(&config, &env, &backup, &[1]).await.unwrap();
        let node = start_and_wait_ready(&env, config).await.unwrap();
        let client = client_at(&env, &node);
        let new = serve_requests(&client, &open, label).await;
        for earlier in &lost {
            assert_apart(&client, &open, earlier, &new).await;
        }
        assert_eq!(texts(&client, &open).await, ["hello", label]);
        let status = client.call(GetStatusRequest::default()).await.unwrap();
        assert!(node_ids.insert(status.nodes[0].node_id));
        lost.push(new);
        node.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn recovery_from_a_node_that_is_behind_issues_no_number_again() {
    let env = memory::env(592);
    let dev = formed_with(&env, options()).await;
    let client = client_at(&env, &dev.nodes()[1]);
    let open = open_conversation_as(&client, "ann").await;
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    dev.nodes()[0].kill().await;
    let lost = serve_requests(&client, &open, "original").await;
    dev.shutdown().await;

    // A recovery can be run again.
    let config = node_config(0, "sha");
    for _ in 0..2 {
        server::recover(&config, &env, &[]).await.unwrap();
    }
    let node = start_and_wait_ready(&env, config.clone()).await.unwrap();
    let client = client_at(&env, &node);
    let new = serve_requests(&client, &open, "recovered").await;
    assert_apart(&client, &open, &lost, &new).await;
    assert_eq!(texts(&client, &open).await, ["hello", "recovered"]);
    node.shutdown().await;
    server::plan_recovery(&config, &env, &[]).await.expect("the data passes verification");
}
