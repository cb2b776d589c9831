//! The load during a trial of a site's loss: an operator reads the status, and every node writes to
//! every Raft group.

use std::time::Duration;

use client::api::GetStatusRequest;
use futures::future::join_all;
use kit::{Entity, ServiceContext, Store, Transaction};
use tokio::time::sleep;

use super::ClientCtx;
use crate::checker::Checker;

/// The pause between two reads of the status, and between two rounds of writes.
const PAUSE: Duration = Duration::from_secs(1);

/// The record that is written.
#[derive(Clone, PartialEq, prost::Message)]
struct Probe {
    #[prost(uint64, tag = "1")]
    began_ms: u64,
}

impl Entity for Probe {
    const KIND: &'static str = "site_loss_probe";

    fn id(&self) -> String {
        "probe".to_owned()
    }
}

kit::record_kind!(Probe);

/// Makes a node write during every trial, until it stops.
pub fn start(context: &ServiceContext, checker: &Checker) {
    let writing = write_during_trials(context.store.clone(), checker.clone());
    let task = context.stop.clone().run_until_cancelled_owned(writing);
    context.env.edge.spawn("site loss load", task).detach();
}

async fn write_during_trials(store: Store, checker: Checker) {
    loop {
        sleep(PAUSE).await;
        if checker.site_loss(|facts| facts.is_running) {
            join_all(store.groups().into_iter().map(|group| write(&store, &checker, group))).await;
        }
    }
}

async fn write(store: &Store, checker: &Checker, group: u32) {
    let began_ms = checker.now_us() / 1_000;
    let mut transaction = Transaction::default();
    transaction.put(&Probe { began_ms }).use_reserve();
    if let Ok(Some(_)) = store.commit(group, transaction).await {
        checker.site_loss(|facts| facts.record_write(group, began_ms));
    }
}

/// Reads the status until the trial ends.
pub async fn watch_status(ctx: ClientCtx, checker: Checker) {
    while checker.site_loss(|facts| facts.is_running) {
        let status = ctx.client.operator().get_status(GetStatusRequest {}).await;
        let now_ms = checker.now_us() / 1_000;
        checker.site_loss(|facts| facts.record_status(&status.unwrap_or_default(), now_ms));
        sleep(PAUSE).await;
    }
}
