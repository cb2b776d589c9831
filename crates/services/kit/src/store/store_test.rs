//! Tests of idempotent writes, conflicts, quotas and the vault.

use std::sync::Arc;
use std::time::Duration;

use platform::config::Config;
use platform::memory::ManualClock;
use ports::RecordReplica as _;
use proto_api::v1::{CloseRequest, ErrorReason, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use crate::testing::{admin_call, context};
use crate::{CONTROL_GROUP, Runner, Store, Transaction};

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Item {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(uint64, tag = "2")]
    pub(crate) count: u64,
    #[prost(string, tag = "3")]
    pub(crate) padding: String,
    #[prost(uint64, tag = "4")]
    pub(crate) due_at_ms: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) expires_at_ms: u64,
}

crate::entity!(|item| Item {
    kind: "item",
    id: item.name.clone(),
    due_at_ms: item.due_at_ms,
    expires_at_ms: item.expires_at_ms,
});

impl crate::Rememberable for Item {}

pub(crate) fn item(name: &str) -> Item {
    Item { name: name.to_owned(), ..Item::default() }
}

async fn increment(store: &Store, call: &ForwardCall, request_id: &str) -> Result<u64, Refusal> {
    let rule = || async {
        let read = store.get::<Item>(1, "n").await?;
        tokio::task::yield_now().await;
        let next =
            Item { count: read.as_ref().map_or(0, |read| read.value.count) + 1, ..item("n") };
        let mut writes = Transaction::default();
        match &read {
            Some(read) => writes.update(read, &next),
            None => writes.create(&next),
        };
        Ok((writes, next))
    };
    Ok(store.write(call, 1, request_id, rule).await?.count)
}

#[tokio::test]
async fn concurrent_writes_are_retried_and_repeats_return_the_first_response() {
    let store = context(platform::memory::env(1), Config::default()).0.store;
    let call = admin_call(&CloseRequest::default());
    let counts =
        futures::future::join_all(["a", "b", "a"].map(|id| increment(&store, &call, id))).await;
    assert_eq!(counts, [Ok(1), Ok(2), Ok(1)]);
    assert_eq!(increment(&store, &call, "b").await, Ok(2));
}

#[tokio::test]
async fn continued_transaction_has_the_later_values_and_the_conditions_of_both() {
    let store = context(platform::memory::env(1), Config::default()).0.store;
    let counted = |name: &str| {
        let mut writes = Transaction::default();
        writes.create(&item(name));
        let created = writes.written::<Item>().unwrap().remove(0);
        let mut later = Transaction::default();
        later.update(&created, &Item { count: 1, ..item(name) }).create(&item("shared"));
        writes.continue_with(later);
        writes
    };
    assert!(store.commit(1, counted("a")).await.unwrap().is_some());
    assert_eq!(store.existing::<Item>(1, "a").await.unwrap().value.count, 1);
    assert_eq!(store.commit(1, counted("b")).await, Ok(None));

    let mut writes = Transaction::default();
    writes.delete::<Item>("shared");
    store.commit(1, writes).await.unwrap();
    assert_eq!(store.commit(1, counted("a")).await, Ok(None));
}

#[tokio::test]
async fn write_that_always_conflicts_is_refused_with_a_retry_hint() {
    let store = context(platform::memory::env(1), Config::default()).0.store;
    let call = admin_call(&CloseRequest::default());
    increment(&store, &call, "a").await.unwrap();
    let create_again = || async {
        let mut writes = Transaction::default();
        writes.create(&item("n"));
        Ok((writes, item("n")))
    };
    let refused = store.write(&call, 1, "b", create_again).await;
    let refused = refused.err().unwrap();
    assert_eq!(refused.reason(), ErrorReason::Conflict);
    assert!(refused.retry_after_ms > 0);
}

#[tokio::test]
async fn request_id_is_specific_to_the_caller_and_the_payload() {
    let store = context(platform::memory::env(1), Config::default()).0.store;
    let mut call = admin_call(&CloseRequest::default());
    increment(&store, &call, "a").await.unwrap();
    let changed = admin_call(&CloseRequest { reason: "x".into(), ..CloseRequest::default() });
    assert_eq!(
        increment(&store, &changed, "a").await.unwrap_err().reason(),
        ErrorReason::RequestIdReused
    );
    call.principal.as_mut().unwrap().name = "eve".into();
    assert_eq!(increment(&store, &call, "a").await, Ok(2));
}

#[tokio::test]
async fn retry_with_other_rights_is_answered_and_not_executed() {
    let store = context(platform::memory::env(1), Config::default()).0.store;
    let call_of = |caller: &Principal| ForwardCall {
        principal: Some(Box::new(caller.clone())),
        ..ForwardCall::new(&CloseRequest::default())
    };
    let sue = Principal { role: Role::Supervisor.into(), name: "sue".into(), ..Default::default() };
    assert_eq!(increment(&store, &call_of(&sue), "a").await, Ok(1));
    for changed in [
        Principal { role: Role::Agent.into(), ..sue.clone() },
        Principal { queues: vec!["sales".into()], ..sue.clone() },
        Principal { sites: vec!["fra".into()], ..sue.clone() },
    ] {
        assert_eq!(increment(&store, &call_of(&changed), "a").await, Ok(1));
    }
    assert_eq!(increment(&store, &call_of(&sue), "b").await, Ok(2));
}

#[tokio::test]
async fn retry_is_distinguished_from_another_request_after_the_cluster_key_is_erased() {
    let context = context(platform::memory::env(1), Config::default()).0;
    let store = &context.store;
    let by_admin = admin_call(&CloseRequest::default());
    let anonymous = ForwardCall::new(&CloseRequest::default());
    assert_eq!(increment(store, &by_admin, "a").await, Ok(1));
    assert_eq!(increment(store, &anonymous, "a").await, Ok(2));
    context.keyring.rotate(&context.env.random);
    context.keyring.erase_before(context.keyring.active());
    assert_eq!(increment(store, &by_admin, "a").await, Ok(1));
    assert_eq!(increment(store, &anonymous, "a").await, Ok(2));
    let other = admin_call(&CloseRequest { conversation_id: "c1-7".into(), ..Default::default() });
    let refused = increment(store, &other, "a").await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::RequestIdReused);
}

#[tokio::test(start_paused = true)]
async fn one_user_cannot_fill_the_control_group_with_receipts() {
    let mut config = Config::default();
    config.records.control_quota_mib = 2;
    let store = context(platform::memory::env(1), config).0.store;
    let write = async |name: &str, number: u32| {
        let agent = Principal { role: Role::Agent.into(), name: name.into(), ..Default::default() };
        let call = ForwardCall {
            principal: Some(Box::new(agent)),
            ..ForwardCall::new(&CloseRequest::default())
        };
        let rule = || async { Ok((Transaction::default(), ())) };
        store.write(&call, CONTROL_GROUP, &format!("r{number}"), rule).await
    };
    let mut number = 0;
    let refused = loop {
        number += 1;
        assert!(number < 6_000, "nothing has stopped the writes");
        if let Err(refused) = write("eve", number).await {
            break refused;
        }
    };
    assert_eq!(refused.reason(), ErrorReason::RateLimited);
    assert_eq!(write("eve", 1).await, Ok(()), "a retry is still answered");
    assert_eq!(write("ben", 1).await, Ok(()));
}

#[tokio::test]
async fn callers_without_a_credential_do_not_share_request_ids() {
    let store = context(platform::memory::env(1), Config::default()).0.store;
    for (token, count) in [("first", 1), ("second", 2), ("first", 1)] {
        let call = ForwardCall::new(&CloseRequest { reason: token.into(), ..Default::default() });
        assert_eq!(increment(&store, &call, "a").await, Ok(count));
    }
}

#[tokio::test(start_paused = true)]
async fn receipts_commit_with_their_writes_and_an_hour_of_them_expires_in_a_few_entries() {
    const WRITES: u64 = 1_200;
    let clock = ManualClock::default();
    let env = platform::Env { clock: Arc::new(clock.clone()), ..platform::memory::env(1) };
    let (context, memory) = context(env, Config::default());
    let call = admin_call(&CloseRequest::default());
    for number in 0..WRITES {
        increment(&context.store, &call, &number.to_string()).await.unwrap();
    }
    Runner::start(&context, vec![], vec![]);
    for (hours, receipts, entries) in [(24, WRITES, WRITES), (1, 0, WRITES + 3)] {
        clock.advance_ms(hours * crate::HOUR_MS);
        tokio::time::sleep(Duration::from_secs(5)).await;
        let records = memory.groups[1].records();
        assert_eq!(
            records.usage_of(ports::requests::shared_records::receipts::KIND).records,
            receipts
        );
        assert_eq!(records.revision(), entries);
    }
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn handler_that_writes_without_its_request_id_fails() {
    let store = context(platform::memory::env(1), Config::default()).0.store;
    let call = admin_call(&CloseRequest::default());
    let careless =
        async { store.commit(1, Transaction::default()).await.map(|_| Vec::new().into()) };
    let refused = crate::require_receipt(true, Box::pin(careless)).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::Internal);
    let careful = async { increment(&store, &call, "a").await.map(|_| Vec::new().into()) };
    assert!(crate::require_receipt(true, Box::pin(careful)).await.is_ok());
}

#[tokio::test]
async fn full_quota_refuses_ordinary_writes_but_not_reserved_ones() {
    let mut config = Config::default();
    config.records.control_quota_mib = 1;
    let store = context(platform::memory::env(1), config).0.store;
    let large = |name: u32| {
        let mut writes = Transaction::default();
        writes.put(&Item { padding: "x".repeat(200_000), ..item(&name.to_string()) });
        writes
    };
    for name in 0..5 {
        store.commit(CONTROL_GROUP, large(name)).await.unwrap();
    }
    let refused = store.commit(CONTROL_GROUP, large(5)).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::RecordQuotaExceeded);
    assert_eq!(store.get::<Item>(CONTROL_GROUP, "5").await, Ok(None));
    store.commit(CONTROL_GROUP, large(5).use_reserve().clone()).await.unwrap();
}

#[tokio::test]
async fn node_that_missed_a_rotation_cannot_store_a_secret_under_the_old_key() {
    let (context, _memory) = context(platform::memory::env(1), Config::default());
    let store = &context.store;
    let set_secret = || Transaction::default().put(&context.vault.seal("secret/a", b"x")).clone();
    let late = set_secret();
    let rotation = Transaction::default().put(&crate::SupersededKey { key_id: 1 }).clone();
    store.commit(CONTROL_GROUP, rotation).await.unwrap();
    let refused = store.commit(CONTROL_GROUP, late).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::ClusterForming);
    assert_eq!(context.vault.get("secret/a"), Ok(None));

    context.keyring.rotate(&context.env.random);
    assert!(store.commit(CONTROL_GROUP, set_secret()).await.unwrap().is_some());
}

#[tokio::test]
async fn vault_stores_no_plaintext_and_reads_without_a_quorum() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let sealed = context.vault.seal("secret/smtp", b"hunter2");
    assert!(!sealed.ciphertext.windows(7).any(|window| window == b"hunter2"));
    context.store.commit(CONTROL_GROUP, Transaction::default().put(&sealed).clone()).await.unwrap();
    memory.groups[0].set_quorum(false);
    assert_eq!(context.vault.get("secret/smtp"), Ok(Some(b"hunter2".to_vec())));
}

#[tokio::test]
async fn cell_that_serves_before_it_is_listed_is_not_taken_for_a_missing_one() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    *memory.running.lock() = vec![CONTROL_GROUP, 2];
    assert!(!context.store.lacks_cell(1));
    assert!(context.store.lacks_cell(3));

    let credential = crate::Credential::new(1, &["link"]);
    context.revoke_credential(&credential).await.unwrap();
    assert_eq!(context.is_revoked(&credential).await, Ok(true));
}
