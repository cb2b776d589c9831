//! Tests of the defaults and the revision check of settings.

use platform::config::Config;
use proto_api::v1::{CloseRequest, ErrorReason, Refusal};

use crate::testing::{admin_call, context};
use crate::{Settings, Store, Stored};

#[derive(Clone, PartialEq, prost::Message)]
struct Retention {
    #[prost(uint32, tag = "1")]
    days: u32,
}

const ID: &str = "default";

impl Settings for Retention {
    const KIND: &'static str = "retention_settings";

    fn scope(&self) -> &str {
        ID
    }

    fn defaults() -> Self {
        Self { days: 30 }
    }
}

crate::record_kind!(Retention);

async fn set(store: &Store, request_id: &str, days: u32, revision: u64) -> Result<(), Refusal> {
    let call = admin_call(&CloseRequest::default());
    store.set_settings(&call, request_id, &Retention { days }, revision).await
}

#[tokio::test]
async fn defaults_apply_until_settings_are_stored() {
    let store = context(platform::memory::env(1), Config::default()).0.store;
    let defaults = Stored { value: Retention { days: 30 }, revision: 0 };
    assert_eq!(store.settings::<Retention>(ID).await, Ok(defaults));
    set(&store, "a", 0, 0).await.unwrap();
    assert_eq!(store.local_settings::<Retention>(ID), Ok(Retention { days: 0 }));
}

#[tokio::test]
async fn stale_revision_is_a_conflict_but_a_repeated_request_is_not() {
    let store = context(platform::memory::env(1), Config::default()).0.store;
    set(&store, "a", 7, 0).await.unwrap();
    set(&store, "a", 7, 0).await.unwrap();
    let stale = set(&store, "b", 9, 0).await.unwrap_err();
    assert_eq!(stale.reason(), ErrorReason::Conflict);
    let read = store.settings::<Retention>(ID).await.unwrap();
    assert_eq!(read.value.days, 7);
    set(&store, "c", 9, read.revision).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn read_falls_back_to_the_local_replica_without_a_quorum() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    set(&context.store, "a", 7, 0).await.unwrap();
    memory.groups[0].set_quorum(false);
    let read = context.store.get_or_local::<Retention>(ID).await.unwrap();
    assert_eq!(read.unwrap().value.days, 7);
}
