//! Tests for the record stores of a running cluster.

use std::path::PathBuf;

use kit::{CONTROL_GROUP, Entity, Store, Transaction};
use platform::memory;
use records::Query;
use server::dev::{DevOptions, config};
use server::recover;

use crate::engine::conversations::{
    addresses_leader_last, client_of, formed, formed_with, open_conversation,
};
use crate::recovery::recover::start_node;

const CELL: u32 = 1;

#[derive(Clone, PartialEq, prost::Message)]
struct Ticket {
    #[prost(string, tag = "1")]
    id: String,
}

impl Entity for Ticket {
    const KIND: &'static str = "ticket";

    fn id(&self) -> String {
        self.id.clone()
    }
}

kit::record_kind!(Ticket);

/// Creates the ticket `t1`. Returns false if it already exists.
async fn create(store: &Store, group: u32) -> bool {
    let mut transaction = Transaction::default();
    transaction.create(&Ticket { id: "t1".to_owned() });
    store.commit(group, transaction).await.unwrap().is_some()
}

#[tokio::test(start_paused = true)]
async fn records_and_events_survive_the_loss_of_the_leader() {
    let env = memory::env(61);
    let dev = formed(&env, false).await;
    let (order, leader) = addresses_leader_last(&dev).await;
    let store = dev.nodes()[(leader + 1) % 3].store();
    let id = open_conversation(&client_of(&env, &order[..1])).await;
    for group in [CONTROL_GROUP, CELL] {
        assert!(create(store, group).await);
        assert!(!create(store, group).await);
    }
    dev.nodes()[leader].kill().await;
    for group in [CONTROL_GROUP, CELL] {
        assert!(store.get::<Ticket>(group, "t1").await.unwrap().is_some());
    }
    let feed = store.query(CELL, Query::Events { after: 0, limit: 0 }, None);
    let feed = feed.await.unwrap();
    let opened = &feed.events[0].event;
    assert_eq!((&*opened.kind, &*opened.subject), ("conversation.opened", &*id));
    for at in [1, 2] {
        dev.nodes()[(leader + at) % 3].kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn recovery_keeps_the_records() {
    let env = memory::env(62);
    let options = DevOptions {
        port: 0,
        data: Some(PathBuf::from("/cluster")),
        one_cell: false,
        ..DevOptions::default()
    };
    let survivor = config(&options, 0);
    let dev = formed_with(&env, options).await;
    for group in [CONTROL_GROUP, CELL] {
        let store = dev.nodes()[0].store();
        assert!(create(store, group).await);
    }
    dev.shutdown().await;
    recover(&survivor, &env, &[]).await.unwrap();
    let node = start_node(&env, 0, "sha", &[]).await.unwrap();
    for group in [CONTROL_GROUP, CELL] {
        assert!(node.store().get::<Ticket>(group, "t1").await.unwrap().is_some());
    }
    node.shutdown().await;
}
