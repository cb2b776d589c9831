//! Tests of buffering, flood protection and listing, on in-memory stores.

use std::sync::Arc;
use std::time::Duration;

use config::Config;
use platform::{CreateMode, DiskFile, DiskQueue, OpenFileOptions};
use ports::{AuditEvent, AuditLog};
use proto_api::v1::ErrorReason;
use service_kit::testing::{self, MemoryStore};
use service_kit::{ServiceContext, Transaction};
use telemetry::metrics::Registry;
use tokio::time::sleep;

use crate::admission::{POLLING_PERIOD, REFUSAL_BURST};
use crate::buffer::FILE;
use crate::entry::EntryFactory;
use crate::list::list;
use crate::log::{Log, SUMMARY_ACTION, SUMMARY_INTERVAL};
use crate::v1::{AuditEntry, ListAuditEntriesRequest};

/// The virtual time in which a reachable group receives every entry.
const FLUSHED: Duration = Duration::from_secs(5);

async fn node() -> (ServiceContext, Arc<MemoryStore>) {
    let (context, stores) = testing::context(platform::memory::env(1), Config::default());
    let disk = &context.env.disk;
    disk.create_dir_all(&context.data_dir).await.unwrap();
    (context, stores)
}

/// Starts a log, which stops with the returned context.
async fn start(context: &ServiceContext) -> (Arc<Log>, ServiceContext) {
    let context = ServiceContext { stop: context.stop.child_token(), ..context.clone() };
    let log = Log::start(&context, &Registry::new()).await.unwrap();
    (log, context)
}

fn event(group: u32, action: &str, target: &str) -> AuditEvent {
    AuditEvent {
        group,
        principal: "user:mia".to_owned(),
        action: action.to_owned(),
        target: target.to_owned(),
        ..AuditEvent::default()
    }
}

fn read(group: u32, target: &str) -> AuditEvent {
    event(group, "SupervisorService.GetConversation", target)
}

fn refused(action: &str) -> AuditEvent {
    AuditEvent { refusal: Some(ErrorReason::Unauthenticated), ..event(0, action, "") }
}

/// Returns the entries of all pages.
async fn entries(
    context: &ServiceContext,
    mut request: ListAuditEntriesRequest,
) -> Vec<AuditEntry> {
    let mut all = Vec::new();
    loop {
        let page = list(&context.store, &request).await.unwrap();
        all.extend(page.entries);
        if page.next_page_token.is_empty() {
            return all;
        }
        request.page_token = page.next_page_token;
    }
}

fn with_action(action: &str) -> ListAuditEntriesRequest {
    ListAuditEntriesRequest { action: action.to_owned(), ..ListAuditEntriesRequest::default() }
}

async fn sorted_targets(context: &ServiceContext) -> Vec<String> {
    let all = entries(context, with_action("")).await;
    let mut targets: Vec<_> = all.into_iter().map(|entry| entry.target).collect();
    targets.sort();
    targets
}

async fn buffer_file(context: &ServiceContext) -> Arc<dyn DiskFile> {
    let options = OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk };
    let path = context.data_dir.join(FILE);
    context.env.disk.open(&path, options).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn entries_survive_lost_quorum_restarts_and_a_torn_write() {
    let (context, stores) = node().await;
    stores.groups[1].set_quorum(false);
    let (log, first) = start(&context).await;
    log.record(read(1, "a")).await;
    log.record(read(2, "b")).await;
    sleep(FLUSHED).await;
    let page = list(&context.store, &with_action("")).await.unwrap();
    assert_eq!(page.entries.len(), 1);
    assert_eq!(page.missing_cells, ["c1"]);
    first.stop.cancel();
    let file = buffer_file(&context).await;
    let torn = b"\x40\0\0\0torn".to_vec();
    let end = file.len().await.unwrap();
    file.write_at(end, torn.into()).await.unwrap();

    let (log, second) = start(&context).await;
    log.record(read(1, "c")).await;
    second.stop.cancel();

    stores.groups[1].set_quorum(true);
    let _third = start(&context).await;
    sleep(FLUSHED).await;
    assert_eq!(sorted_targets(&context).await, ["a", "b", "c"]);
    assert_eq!(buffer_file(&context).await.len().await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn flood_of_failed_sign_ins_is_counted_and_hides_nothing_else() {
    let (context, _stores) = node().await;
    let (log, _running) = start(&context).await;
    for _ in 0..REFUSAL_BURST + 500 {
        log.record(refused("AuthService.SignIn")).await;
    }
    log.record(refused("ClusterService.Drain")).await;
    log.record(event(0, "AuthService.SignIn", "")).await;
    sleep(SUMMARY_INTERVAL + FLUSHED).await;
    let sign_ins = entries(&context, with_action("SignIn")).await;
    assert_eq!(sign_ins.len(), REFUSAL_BURST as usize + 1);
    assert_eq!(sign_ins[0].outcome, "OK");
    assert_eq!(entries(&context, with_action("Drain")).await.len(), 1);
    let summary = entries(&context, with_action(SUMMARY_ACTION)).await;
    assert_eq!(summary[0].details[0].value, "500");
}

#[tokio::test(start_paused = true)]
async fn repeated_read_is_recorded_once_and_repeated_change_every_time() {
    let (context, _stores) = node().await;
    let (log, _running) = start(&context).await;
    for _ in 0..2 {
        // The cell does not exist, so the control group takes the entry.
        log.record(read(9, "read")).await;
        log.record(event(0, "ClusterService.StartDrill", "fra")).await;
    }
    sleep(FLUSHED).await;
    assert_eq!(sorted_targets(&context).await, ["fra", "fra", "read"]);
}

#[tokio::test(start_paused = true)]
async fn polled_search_and_polled_forbidden_call_are_recorded_once_per_period() {
    let (context, _stores) = node().await;
    let (log, _running) = start(&context).await;
    let search = event(0, "SupervisorService.SearchArchive", "");
    let denied = AuditEvent { refusal: Some(ErrorReason::PermissionDenied), ..search.clone() };
    for expected in [2, 2, 2, 4] {
        log.record(search.clone()).await;
        log.record(denied.clone()).await;
        sleep(POLLING_PERIOD * 2 / 5).await;
        assert_eq!(entries(&context, with_action("")).await.len(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn pages_merge_groups_newest_first_without_gaps_or_duplicates() {
    let (context, _stores) = node().await;
    let factory = EntryFactory::new(&context);
    let mut transactions: [Transaction; 3] = Default::default();
    // Group 1 has more entries than one scan returns, and group 2 has copies of some.
    for number in 0..1_300 {
        let entry = factory.entry(&read(0, &number.to_string()));
        transactions[usize::from(number % 10 != 0)].put(&entry);
        if number % 7 == 0 {
            transactions[2].put(&entry);
        }
    }
    for (group, transaction) in (0..).zip(transactions) {
        context.store.commit(group, transaction).await.unwrap();
    }
    let paged = ListAuditEntriesRequest { page_size: 700, ..with_action("SupervisorService") };
    let all = entries(&context, paged).await.into_iter();
    let numbers: Vec<u32> = all.map(|entry| entry.target.parse().unwrap()).collect();
    assert_eq!(numbers, (0..1_300).rev().collect::<Vec<u32>>());
    let oldest = ListAuditEntriesRequest { target: "1".to_owned(), ..with_action("") };
    assert_eq!(entries(&context, oldest).await.len(), 1);
}

#[tokio::test]
async fn invalid_filters_are_refused() {
    let (context, _stores) = node().await;
    let mut requests = [(); 3].map(|()| with_action(""));
    requests[0].outcome = "FINE".to_owned();
    requests[1].page_token = "next".to_owned();
    (requests[2].from_ms, requests[2].to_ms) = (5, 5);
    for (request, field) in requests.iter().zip(["outcome", "page_token", "to_ms"]) {
        let refused = list(&context.store, request).await.unwrap_err();
        assert_eq!(refused.metadata["field"], field);
    }
}
