//! Tests that actions and reads reach the audit log of a running cluster.

use admin::audit::v1::{AuditEntry, ListAuditEntriesRequest};
use admin::retention::v1::{RetentionSettings, SetRetentionSettingsRequest};
use channel_simulator::v1::SendSimulatedMessageRequest;
use channels::v1::{
    ChannelSettings, GetSuspendedMessageRequest, ListSuspendedMessagesRequest, SetChannelRequest,
    StartConversationRequest,
};
use client::Client;
use client::api::PauseQueueRequest;
use customers::v1::{CreateCustomerRequest, Identity, IdentityKey, SendVerificationCodeRequest};
use platform::memory;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, Value};
use proto_api::rpc::{Audit, RpcInfo, Schema};
use proto_api::v1::AuditMode;
use server::public_schemas::SCHEMAS;
use tickets::v1::WatchInboxRequest;

use crate::engine::conversations::{
    client_of, env_with_running_clock, formed, open_conversation_as,
};
use crate::help_desk::channel_failover::until;

/// The caller that `client_of` is.
const ADMIN: &str = "user:system:recovery";
const MAILBOX: &str = "mail-us";
/// The RPCs that are left to their handlers and need more than a conversation. Other tests check them.
const CHECKED_ELSEWHERE: [&str; 7] = [
    // The fixture of `auth` checks these in each call.
    "CreateFirstAdmin",
    "SignIn",
    "StartEnrollment",
    "UsePasswordLink",
    // `tests/interop/oidc/sso.js`
    "FinishSso",
    // `self_service_stories::assist`
    "ListTranslations",
    // `bots::procedures::service_test` in `self-service`
    "RunProcedure",
];

async fn entries(client: &Client, action: &str) -> Vec<AuditEntry> {
    let request =
        ListAuditEntriesRequest { action: action.to_owned(), ..ListAuditEntriesRequest::default() };
    client.call(request).await.unwrap().entries
}

/// Waits for an entry of `principal` with this action and target. An empty filter matches any.
pub(crate) async fn recorded(
    client: &Client,
    principal: &str,
    action: &str,
    target: &str,
) -> AuditEntry {
    let request = ListAuditEntriesRequest {
        principal: principal.to_owned(),
        action: action.to_owned(),
        target: target.to_owned(),
        outcome: "OK".to_owned(),
        ..ListAuditEntriesRequest::default()
    };
    let found = async || client.call(request.clone()).await.unwrap().entries.pop();
    until(&format!("{action} {target} is recorded"), found).await
}

#[tokio::test(start_paused = true)]
async fn supervisor_action_is_recorded_with_its_reason() {
    let env = memory::env(361);
    let dev = formed(&env, false).await;
    let client = client_of(&env, &dev.api_addresses());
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
    dev.shutdown().await;
}

/// Reads a new conversation, or else the tickets, with an RPC that leaves the audit to its handler.
/// Returns the action and the target of the entry to expect.
async fn probe(client: &Client, schema: &Schema, rpc: &RpcInfo) -> (&'static str, String) {
    let (service, name) = rpc.path[1..].split_once('/').unwrap();
    let pool = DescriptorPool::decode(schema.descriptors).unwrap();
    let service = pool.get_service_by_name(service).unwrap();
    let method = service.methods().find(|method| method.name() == name).unwrap();
    let mut request = DynamicMessage::new(method.input());
    let expected = if name == "ListView" {
        ("ListTickets", String::new())
    } else {
        let id = open_conversation_as(client, &name.to_lowercase()).await;
        let named = request.try_set_field_by_name("conversation_id", Value::String(id.clone()));
        assert!(named.is_ok(), "{name} needs a test that it records its calls");
        ("", id)
    };
    // The conversation may lack what the RPC reads, such as a ticket. The attempt is still recorded.
    let request = request.encode_to_vec().into();
    drop(client.call_encoded(rpc.path, rpc.read_only, None, request).await);
    expected
}

#[tokio::test(start_paused = true)]
async fn every_rpc_that_leaves_the_audit_to_its_handler_is_recorded() {
    let env = memory::env(362);
    let dev = formed(&env, false).await;
    let client = client_of(&env, &dev.api_addresses());
    let mut expected = Vec::new();
    for schema in SCHEMAS {
        for rpc in schema.rpcs {
            let name = rpc.path.rsplit('/').next().unwrap();
            let is_by_handler = rpc.audit == Audit::Recorded(AuditMode::Handler);
            if is_by_handler && !CHECKED_ELSEWHERE.contains(&name) {
                expected.push(probe(&client, schema, rpc).await);
            }
        }
    }
    assert!(!expected.is_empty());
    for (action, target) in expected {
        recorded(&client, ADMIN, action, &target).await;
    }
    dev.shutdown().await;
}

/// Connects a simulated mailbox, and returns the ID of a mail from `address` that it has suspended.
async fn suspended_mail(client: &Client, address: &str) -> String {
    let adapter = channel_simulator::ADAPTER.to_owned();
    let options = [("kind".to_owned(), "mailbox".to_owned())].into();
    let settings = Some(ChannelSettings { adapter, options, ..Default::default() });
    let set = SetChannelRequest { account: MAILBOX.to_owned(), settings, ..Default::default() };
    client.call(set).await.unwrap();
    let send = SendSimulatedMessageRequest {
        account: MAILBOX.to_owned(),
        address: address.to_owned(),
        raw: format!(
            "From: {address}\r\nTo: help@example.com\r\nSubject: zqx\r\nX-Spam-Flag: YES\r\n\r\nzqx"
        ),
        ..Default::default()
    };
    client.call(send).await.unwrap();
    let list = ListSuspendedMessagesRequest::default;
    let listed = async || client.call(list()).await.unwrap().messages.pop();
    until("the mail is suspended", listed).await.id
}

#[tokio::test(start_paused = true)]
async fn contacting_a_customer_and_reading_their_mail_are_recorded_without_personal_data() {
    let (env, _clock) = env_with_running_clock(363);
    let dev = formed(&env, false).await;
    let client = client_of(&env, &dev.api_addresses());
    let account = MAILBOX.to_owned();
    let address = "zqx@example.com".to_owned();
    let message_id = suspended_mail(&client, &address).await;
    client.call(GetSuspendedMessageRequest { id: message_id.clone() }).await.unwrap();
    client.stream(WatchInboxRequest::default()).next().await.unwrap();

    let identity =
        Identity { account: account.clone(), address: address.clone(), ..Identity::default() };
    let create = CreateCustomerRequest { identities: vec![identity], ..Default::default() };
    let customer_id = client.call(create).await.unwrap().customer_id;
    let code = SendVerificationCodeRequest {
        customer_id: customer_id.clone(),
        identity: Some(IdentityKey { account: account.clone(), address: address.clone() }),
        ..Default::default()
    };
    client.call(code).await.unwrap();
    let start = StartConversationRequest {
        account,
        address,
        display_name: "zqx".to_owned(),
        agent: "wu-qian".to_owned(),
        ..Default::default()
    };
    let conversation_id = client.call(start).await.unwrap().conversation_id;

    for (action, target) in [
        ("ListSuspendedMessages", ""),
        ("GetSuspendedMessage", message_id.as_str()),
        ("WatchInbox", ""),
        ("SendVerificationCode", customer_id.as_str()),
        ("StartConversation", conversation_id.as_str()),
        ("ListAuditEntries", ""),
    ] {
        recorded(&client, ADMIN, action, target).await;
    }
    let created = recorded(&client, ADMIN, "CreateCustomer", "").await;
    assert_eq!(created.details[0].value, customer_id);
    let all = entries(&client, "").await;
    assert!(!format!("{all:?}").contains("zqx"), "{all:?}");
    assert!(all.iter().all(|entry| entry.principal != "anonymous"), "{all:?}");
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn retention_change_is_recorded_with_the_old_and_new_periods() {
    let env = memory::env(367);
    let dev = formed(&env, false).await;
    let client = client_of(&env, &dev.api_addresses());
    let settings =
        Some(RetentionSettings { ticket_days: 30, audit_days: 365, ..Default::default() });
    client.call(SetRetentionSettingsRequest { settings, ..Default::default() }).await.unwrap();
    let entry = entries(&client, "SetRetentionSettings").await.remove(0);
    let details = entry.details.iter().map(|detail| format!("{}={}", detail.name, detail.value));
    assert_eq!(Vec::from_iter(details), ["tickets=forever->30d", "audit=forever->365d"]);
    dev.shutdown().await;
}
