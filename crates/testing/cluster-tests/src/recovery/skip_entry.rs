//! Tests of poison entries on a three-node in-process cluster: skipping an entry that halts every
//! replica, and quarantining a single conversation.

use std::time::Duration;

use client::api::wait_cause::Kind;
use client::api::{
    ExplainConversationRequest, SendRequest, UnquarantineConversationRequest, WaitCause,
};
use client::{AgentSession, AgentSessionEvent, Client};
use grpc::api::v1::cluster_service_client::ClusterServiceClient;
use platform::{Env, memory};
use ports::Group;
use proto_api::v1::{ErrorReason, Health, SkipEntryRequest, SkipEntryResponse};
use proto_internal::raft::v1::SkipMarkerRequest;
use server::dev::DevCluster;
use tokio::time::timeout;

use crate::credentials::admin_channel;
use crate::engine::conversations::{
    WAIT, addresses_leader_last, client_of, formed, open_conversation, open_conversation_as,
    start_agent_sessions, texts,
};
use crate::faults::divergence::{cell, halted, message, wait_for_hash_chain};
use crate::operations::dev_cluster::{status, status_until};

/// A message with this text makes the state machine panic while applying events (`evolve`). The
/// next constant makes it panic while validating the command (`decide`).
const POISON: &str = "\u{2620} evolve";
const DECIDE_POISON: &str = "\u{2620} decide";

async fn skip(
    env: &Env,
    dev: &DevCluster,
    at: usize,
    index: u64,
) -> Result<SkipEntryResponse, String> {
    let channel = admin_channel(env, &dev.nodes()[at]).await;
    let request = SkipEntryRequest {
        cell: "c1".to_owned(),
        index,
        requested_by: "mia".to_owned(),
        reason: "it stops every replica".to_owned(),
    };
    let skipped = ClusterServiceClient::new(channel).skip_entry(request).await;
    skipped.map(tonic::Response::into_inner).map_err(|refused| refused.message().to_owned())
}

/// Returns the message that makes every replica panic and stop applying entries. It has a fixed
/// request ID, so sending it again is a retry.
fn poison(id: &str) -> SendRequest {
    SendRequest {
        conversation_id: id.to_owned(),
        request_id: "poison-1".to_owned(),
        text: POISON.to_owned(),
        ..SendRequest::default()
    }
}

/// Sends the message that makes the state machine panic, waits until every replica has stopped
/// applying entries, and returns the index of its entry.
async fn halt_all_replicas(dev: &DevCluster, client: &Client, id: &str) -> u64 {
    acd::arm_defects();
    let customer = client.customer();
    let sending = timeout(Duration::from_millis(500), customer.send(poison(id)));
    assert!(!matches!(sending.await, Ok(Ok(_))), "no replica can have applied the entry");
    let first = halted(dev, 0).await.index;
    for at in 1..3 {
        assert_eq!(halted(dev, at).await.index, first);
    }
    first
}

#[tokio::test(start_paused = true)]
async fn skipping_poison_entry_resumes_all_replicas() {
    let env = memory::env(31);
    let dev = formed(&env, false).await;
    wait_for_hash_chain(&dev).await;
    let client = client_of(&env, &dev.api_addresses());
    let id = open_conversation(&client).await;
    message(&client, &id, "before").await;
    let healthy = skip(&env, &dev, 0, 3).await.expect_err("no replica is halted");
    assert!(healthy.contains("cannot be skipped"), "{healthy}");
    let index = halt_all_replicas(&dev, &client, &id).await;
    let down = status_until(&env, &dev.nodes()[0], |status| {
        status.health() == Health::Down && !status.groups[1].leader.is_empty()
    });
    let down = down.await;
    let next = format!("antiphon cluster cell skip --cell c1 --index {index}");
    assert!(down.next_steps.iter().any(|line| line.starts_with(&next)), "{:?}", down.next_steps);
    for at in 0..3 {
        assert!(
            !cell(&dev, at).group.leadership().borrow().is_self,
            "no replica may serve as leader"
        );
    }
    let other = skip(&env, &dev, 1, index - 1).await.expect_err("the index is wrong");
    assert!(other.contains("not at"), "{other}");
    let skipped = skip(&env, &dev, 1, index).await.unwrap();
    assert!(skipped.marker_index > index);
    assert_eq!((skipped.resumed_nodes.len(), skipped.pending_nodes.len()), (3, 0), "{skipped:?}");
    // A retry, here on another node, returns the original response.
    let repeated = skip(&env, &dev, 2, index).await.unwrap();
    assert_eq!(repeated.marker_index, skipped.marker_index);
    assert_eq!((repeated.resumed_nodes.len(), repeated.pending_nodes.len()), (3, 0));
    message(&client, &id, "after").await;
    let again = client.customer().send(poison(&id)).await;
    let again = again.expect_err("a skipped command must not be proposed again");
    assert_eq!(again.reason_name(), "STATE_MACHINE_FAULT", "{again:?}");
    for at in 0..3 {
        let one = client_of(&env, &dev.api_addresses()[at..=at]);
        assert_eq!(texts(&one, &id).await, ["hello", "before", "after"]);
        assert_eq!(*cell(&dev, at).group.halted().borrow(), None);
    }
    let served = status(&env, &dev.nodes()[2]).await;
    assert_eq!(served.problems, Vec::<String>::new());
    let marker = &served.groups[1].skipped_entries[0];
    assert_eq!(
        (&*marker.requested_by, &*marker.reason),
        ("system:recovery", "it stops every replica")
    );
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn leader_refuses_to_skip_entry_that_it_has_applied() {
    let env = memory::env(33);
    let dev = formed(&env, false).await;
    wait_for_hash_chain(&dev).await;
    let (order, leader) = addresses_leader_last(&dev).await;
    let client = client_of(&env, &order[..2]);
    let id = open_conversation(&client).await;
    message(&client, &id, "acknowledged").await;
    let led = cell(&dev, leader);
    let index = *led.group.applied().borrow();
    let before = led.group.status().last_log;
    let marker = SkipMarkerRequest {
        index,
        by: "mia".to_owned(),
        reason: "the entry halted two replicas, and the third has restarted".to_owned(),
    };
    let written = node::status::commands::skip::write_marker(&led, marker, 0).await;
    let refused = written.expect_err("the entry was already acknowledged");
    assert_eq!(refused.reason(), ErrorReason::WrongState, "{refused:?}");
    message(&client, &id, "still here").await;
    assert_eq!(texts(&client, &id).await, ["hello", "acknowledged", "still here"]);
    assert_eq!(led.group.skip_marker_index(index), None);
    assert!(led.group.status().last_log > before);
    dev.shutdown().await;
}

/// Opens a conversation and triggers a defect that quarantines it.
async fn quarantined_conversation(client: &Client) -> String {
    acd::arm_defects();
    let id = open_conversation(client).await;
    let poison_request = SendRequest {
        conversation_id: id.clone(),
        text: DECIDE_POISON.to_owned(),
        ..SendRequest::default()
    };
    let refused = client.customer().send(poison_request).await;
    let refused = refused.expect_err("the conversation is quarantined");
    assert_eq!(refused.reason_name(), "STATE_MACHINE_FAULT", "{refused:?}");
    assert!(refused.retry_after.is_some(), "{refused:?}");
    id
}

#[tokio::test(start_paused = true)]
async fn panic_in_decide_quarantines_only_that_conversation() {
    let env = memory::env(32);
    let dev = formed(&env, false).await;
    let (order, _) = addresses_leader_last(&dev).await;
    let client = client_of(&env, &order[..2]);
    let id = quarantined_conversation(&client).await;
    assert_eq!(texts(&client, &id).await, ["hello"], "the transcript is still readable");
    for at in 0..3 {
        assert_eq!(*cell(&dev, at).group.halted().borrow(), None);
    }
    let unaffected = open_conversation_as(&client, "bob").await;
    message(&client, &unaffected, "still here").await;
    assert_eq!(texts(&client, &unaffected).await, ["hello", "still here"]);
    dev.shutdown().await;
}

/// Returns the reasons why a conversation is waiting, and its queue position, starting at 1.
async fn explained(client: &Client, id: &str) -> (Vec<WaitCause>, u32) {
    let request = ExplainConversationRequest { conversation_id: id.to_owned() };
    let explained = client.supervisor().explain_conversation(request).await;
    let explained = explained.unwrap();
    (explained.causes, explained.conversation.unwrap().position)
}

/// Returns the ID of the first conversation that is offered to the agent.
async fn offered_first(mut session: AgentSession) -> String {
    let offered = async {
        loop {
            let event = session.next().await.expect("the session stays open");
            if let AgentSessionEvent::Offer(offer) = event {
                return offer.conversation.unwrap().conversation_id;
            }
        }
    };
    timeout(WAIT, offered).await.expect("a conversation is offered")
}

#[tokio::test(start_paused = true)]
async fn quarantined_conversation_regains_queue_position_when_unquarantined() {
    let env = memory::env(34);
    let dev = formed(&env, false).await;
    let (order, _) = addresses_leader_last(&dev).await;
    let client = client_of(&env, &order[..2]);
    let id = quarantined_conversation(&client).await;
    let later = open_conversation_as(&client, "bob").await;
    let (why, _) = explained(&client, &id).await;
    assert_eq!(why[0].kind(), Kind::Quarantined, "{why:?}");
    assert!(why[0].log_index > 0, "{why:?}");
    let (_, position) = explained(&client, &later).await;
    assert_eq!(position, 1, "a quarantined conversation must not block the queue");
    let release = UnquarantineConversationRequest {
        conversation_id: id.clone(),
        supervisor: "mia".to_owned(),
        reason: "the bug was fixed".to_owned(),
        ..UnquarantineConversationRequest::default()
    };
    let supervisor = client.supervisor();
    supervisor.unquarantine_conversation(release).await.unwrap();
    let (why, position) = explained(&client, &id).await;
    let is_quarantined = why.iter().any(|cause| cause.kind() == Kind::Quarantined);
    assert!(!is_quarantined, "{why:?}");
    assert_eq!((position, explained(&client, &later).await.1), (1, 2));
    message(&client, &id, "at last").await;
    let session = start_agent_sessions(&client).swap_remove(0);
    assert_eq!(offered_first(session).await, id);
    dev.shutdown().await;
}
