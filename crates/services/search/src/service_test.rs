//! Tests the indexes and `SearchTranscripts` with in-memory stores and fake cells.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use platform::index::{Index, IndexError, IndexFactory};
use platform::memory::{MemoryDisk, MemoryIndexes};
use platform::{Compute, CreateMode, DiskQueue, OpenFileOptions};
use prost::Message as _;
use proto_api::rpc::decode_response;
use proto_api::v1::transcript_item::Content;
use proto_api::v1::*;
use proto_internal::raft::v1::ForwardCall;
use records::{Key, REVISION_INDEX, Record, Txn};
use requests::customer_records::{TOMBSTONE, Tombstone, identity_id};
use requests::errors::refusal;
use requests::methods::Handlers;
use service_kit::testing::{self, MemoryStore};
use service_kit::{Search as _, SearchDocument, SearchQuery, SearchSource, ServiceContext};

use crate::stored::IndexQuery;
use crate::{ArchivePage, Cells, Conversation, Conversations, Heading, Position, Retained};
use crate::{Service, handlers, model, v1};

/// Cell 1's conversations. The archive's conversation at offset n is all of day n, which is log
/// index n + 1.
#[derive(Default)]
pub(crate) struct FakeCells {
    recent: Mutex<Vec<(Heading, &'static str)>>,
    archive: Mutex<Vec<(Heading, &'static str)>>,
    expired: AtomicUsize,
    is_incomplete: AtomicBool,
    pages_read: AtomicUsize,
}

fn conversations(all: Vec<(Heading, &'static str)>) -> Conversations {
    Box::new(all.into_iter().map(|(heading, text)| Conversation {
        heading,
        texts: Box::new(move || vec![text.to_owned()]),
    }))
}

#[async_trait::async_trait]
impl Cells for FakeCells {
    fn hosts(&self, _cell: u32) -> Vec<String> {
        vec!["fra-n1".to_owned()]
    }

    fn recent(&self, cell: u32) -> Conversations {
        let all = self.recent.lock().clone();
        conversations(if cell == 1 { all } else { Vec::new() })
    }

    fn retained(&self, cell: u32) -> Retained {
        let (expired, count) = match cell {
            1 => (self.expired.load(Relaxed), self.archive.lock().len()),
            _ => (0, 0),
        };
        let days = expired as u64..count as u64;
        Retained { expired_upto: expired as u64, days: days.map(|day| day + 1..day + 2).collect() }
    }

    async fn archived(&self, _cell: u32, after: Position, upto: u64) -> io::Result<ArchivePage> {
        if self.is_incomplete.load(Relaxed) {
            return Err(io::Error::other("incomplete"));
        }
        self.pages_read.fetch_add(1, Relaxed);
        let page = self.archive.lock()[after.0 as usize..upto as usize].to_vec();
        Ok(ArchivePage { conversations: conversations(page), next: None })
    }
}

/// Claims a real disk, and counts the thread pools that are started.
#[derive(Default)]
struct DiskIndexes(AtomicUsize);

impl IndexFactory for DiskIndexes {
    fn open(&self, dir: &Path) -> Result<Box<dyn Index>, IndexError> {
        MemoryIndexes.open(dir)
    }

    fn set_aside(&self, dir: &Path) -> Result<(), IndexError> {
        MemoryIndexes.set_aside(dir)
    }

    fn min_free_bytes(&self) -> u64 {
        1
    }

    fn compute(&self) -> io::Result<Compute> {
        self.0.fetch_add(1, Relaxed);
        Ok(Compute::inline())
    }
}

/// Indexes the value of each `note` record.
#[derive(Default)]
pub(crate) struct Notes {
    panics: AtomicBool,
    reads: AtomicUsize,
}

impl SearchSource for Notes {
    fn index(&self) -> &'static str {
        "notes"
    }

    fn kind(&self) -> &'static str {
        "note"
    }

    fn document(&self, _: &service_kit::Snapshot, record: &Record) -> Option<SearchDocument> {
        assert!(!self.panics.swap(false, Relaxed), "injected");
        self.reads.fetch_add(1, Relaxed);
        Some(SearchDocument {
            text: String::from_utf8(record.value.to_vec()).ok()?,
            ..SearchDocument::default()
        })
    }
}

struct Fixture {
    context: ServiceContext,
    memory: Arc<MemoryStore>,
    cells: Arc<FakeCells>,
    notes: Arc<Notes>,
    pools: Arc<DiskIndexes>,
    disk: MemoryDisk,
    service: Arc<Service>,
    directory: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        let mut env = platform::memory::env(1);
        let pools = Arc::<DiskIndexes>::default();
        env.indexes = pools.clone();
        let disk = MemoryDisk::default();
        env.disk = Arc::new(disk.clone());
        let (mut context, memory) = testing::context(env, config::Config::default());
        let directory = tempfile::tempdir().unwrap();
        context.data_dir = directory.path().to_owned();
        let cells = Arc::<FakeCells>::default();
        let notes = Arc::<Notes>::default();
        let source: Arc<dyn SearchSource> = notes.clone();
        (context.links.search_sources.lock()).push(Arc::downgrade(&source));
        Self {
            service: crate::start(&context, cells.clone()),
            context,
            memory,
            cells,
            notes,
            pools,
            disk,
            directory,
        }
    }

    async fn stop(&mut self) {
        std::mem::take(&mut self.context.stop).cancel();
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    async fn fill_disk(&self) {
        let disk = &self.context.env.disk;
        disk.create_dir_all(Path::new("/data")).await.unwrap();
        let options = OpenFileOptions { create: CreateMode::New, queue: DiskQueue::Bulk };
        let filler = disk.open(Path::new("/data/filler"), options).await.unwrap();
        filler.write_at(0, vec![0; 99].into()).await.unwrap();
        self.disk.faults(|faults| faults.capacity_bytes = Some(100));
    }

    /// Writes 5,600 records, which is more than a batch and than the store's list of changes.
    async fn write_many(&self, kind: &str) {
        for batch in 0..4 {
            let ids = Vec::from_iter((0..1_400).map(|number| format!("{batch}-{number}")));
            let puts = Vec::from_iter(ids.iter().map(|id| (id.as_str(), &b""[..])));
            self.write(kind, &puts, &[]).await;
        }
    }

    /// Stops the service, calls `meanwhile` with the index directory, and starts it again.
    async fn restart(&mut self, meanwhile: impl FnOnce(&Path)) {
        self.stop().await;
        meanwhile(&self.directory.path().join("search/c1"));
        self.service = crate::start(&self.context, self.cells.clone());
    }

    async fn write(&self, kind: &str, puts: &[(&str, &[u8])], deletes: &[&str]) {
        let record = |(id, value): &(&str, &[u8])| Record {
            index_keys: Box::new([REVISION_INDEX.into()]),
            ..Record::new(Key::new(kind, id), value.to_vec())
        };
        let txn = Txn {
            puts: puts.iter().map(record).collect(),
            deletes: deletes.iter().map(|id| Key::new(kind, id)).collect(),
            quota_bytes: u64::MAX,
            ..Txn::default()
        };
        let result = ports::RecordStore::commit(&*self.memory, 1, txn).await;
        result.unwrap().unwrap();
    }

    async fn notes(&self, text: &str, limit: usize) -> Result<String, Refusal> {
        let query = SearchQuery {
            index: "notes".to_owned(),
            text: text.to_owned(),
            filters: Vec::new(),
            limit,
        };
        let hits = self.service.query(1, &query).await?;
        Ok(sorted(hits.into_iter().map(|hit| hit.id)))
    }

    /// Returns the index's hits for `bag`, before any access check.
    async fn hits(&self, caller: &Principal) -> String {
        let hits = self.service.lookup(IndexQuery {
            cell: 1,
            index: "transcripts".to_owned(),
            text: "bag".to_owned(),
            filters: model::filters(caller, None),
            limit: 10,
            agent: caller.agent.clone(),
        });
        sorted(hits.await.unwrap().hits.into_iter().map(|hit| hit.id))
    }

    async fn search(&self, query: &str) -> Result<v1::SearchTranscriptsResponse, Refusal> {
        let query = query.to_owned();
        let limit = 1;
        let call = testing::admin_call(&v1::SearchTranscriptsRequest { query, limit });
        let handlers = Handlers::new(&[handlers::declare]);
        decode_response(handlers.call(&self.service, &call).await)
    }
}

fn sorted(ids: impl Iterator<Item = String>) -> String {
    let mut ids = Vec::from_iter(ids);
    ids.sort();
    ids.concat()
}

fn ended(id: &str, customer: &str, opened_wall_ms: u64) -> (Heading, &'static str) {
    let heading = Heading {
        id: id.to_owned(),
        account: "web".to_owned(),
        customer: customer.to_owned(),
        queue: format!("queue-{id}"),
        opened_wall_ms,
        is_over: true,
        ..Heading::default()
    };
    (heading, "my bags are lost")
}

fn staff(role: Role, agent: &str) -> Principal {
    Principal { role: role.into(), agent: agent.to_owned(), ..Principal::default() }
}

#[tokio::test(start_paused = true)]
async fn record_index_starts_on_demand_and_follows_changes() {
    let fixture = Fixture::new();
    assert_eq!(fixture.notes("refund", 9).await.unwrap(), "");
    let puts = [("a", &b"refund"[..]), ("b", b"refunds are slow"), ("c", b"bag")];
    fixture.write("note", &puts, &[]).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(fixture.pools.0.load(Relaxed), 0);
    assert_eq!(fixture.notes("refund", 2).await.unwrap(), "ab");
    assert_eq!(fixture.notes("refund", 1).await.unwrap(), "a");

    fixture.write("note", &[("c", b"refund"), ("d", b"refund")], &["b"]).await;
    assert_eq!(fixture.notes("refund", 9).await.unwrap(), "acd");
    assert_eq!(fixture.notes("bag", 9).await.unwrap(), "");

    // The store forgets these changes before the index sees them.
    fixture.write("note", &[("a", b"bag"), ("b", b"bag")], &["c"]).await;
    fixture.write_many("other").await;
    assert_eq!(fixture.notes("refund", 9).await.unwrap(), "d");
    assert_eq!(fixture.notes("bag", 9).await.unwrap(), "ab");
}

#[tokio::test(start_paused = true)]
async fn record_index_resumes_from_its_checkpoint_and_applies_what_it_missed() {
    let mut fixture = Fixture::new();
    let puts = [("a", &b"bag"[..]), ("b", b"bag"), ("not text", b"\xff")];
    fixture.write("note", &puts, &[]).await;
    assert_eq!(fixture.notes("bag", 9).await.unwrap(), "ab");
    fixture.restart(|_| {}).await;
    assert_eq!(fixture.notes("bag", 9).await.unwrap(), "ab");
    assert_eq!(fixture.notes.reads.load(Relaxed), 3);

    fixture.stop().await;
    fixture.write("note", &[("c", b"bag")], &["a"]).await;
    fixture.write_many("other").await;
    fixture.restart(|_| {}).await;
    assert_eq!(fixture.notes("bag", 9).await.unwrap(), "bc");
    assert_eq!(fixture.notes.reads.load(Relaxed), 4);
}

#[tokio::test(start_paused = true)]
async fn record_index_reads_each_record_of_a_long_backlog_once() {
    let fixture = Fixture::new();
    fixture.write("note", &[("a", b"bag")], &[]).await;
    assert_eq!(fixture.notes("bag", 9).await.unwrap(), "a");
    fixture.write_many("note").await;
    fixture.write("note", &[("b", b"bag")], &[]).await;
    assert_eq!(fixture.notes("bag", 9).await.unwrap(), "ab");
    assert_eq!(fixture.notes.reads.load(Relaxed), 5_602);
}

#[tokio::test(start_paused = true)]
async fn record_index_that_cannot_grow_is_reported_and_still_searched() {
    let mut fixture = Fixture::new();
    fixture.write("note", &[("a", b"bag")], &[]).await;
    assert_eq!(fixture.notes("bag", 9).await.unwrap(), "a");
    fixture.fill_disk().await;
    fixture.write("note", &[("b", b"bag")], &[]).await;
    assert_eq!(fixture.notes("bag", 9).await.unwrap(), "a");
    fixture.restart(|_| {}).await;
    assert_eq!(fixture.notes("bag", 9).await.unwrap(), "a");
    tokio::time::sleep(Duration::from_secs(86_400)).await;
    assert!(fixture.context.problems.list()[0].contains("the notes in c1 cannot grow"));

    fixture.disk.faults(|faults| faults.capacity_bytes = None);
    assert_eq!(fixture.notes("bag", 9).await.unwrap(), "ab");
    assert!(fixture.context.problems.list().is_empty());
}

#[tokio::test(start_paused = true)]
async fn transcript_index_that_cannot_grow_is_reported_and_still_searched() {
    let mut fixture = Fixture::new();
    let admin = staff(Role::Admin, "");
    fixture.cells.archive.lock().push(ended("a", "ann", 1));
    assert_eq!(fixture.hits(&admin).await, "a");
    fixture.fill_disk().await;
    fixture.cells.archive.lock().push(ended("b", "bob", 1));
    fixture.cells.recent.lock().push(ended("c", "cy", 2));
    assert_eq!(fixture.hits(&admin).await, "ac");
    fixture.restart(|_| {}).await;
    assert_eq!(fixture.hits(&admin).await, "ac");
    assert_eq!(fixture.search("unknown").await.unwrap().missing_cells, ["c1"]);
    tokio::time::sleep(Duration::from_secs(86_400)).await;
    assert!(fixture.context.problems.list()[0].contains("the transcripts in c1 cannot grow"));

    fixture.disk.faults(|faults| faults.capacity_bytes = None);
    assert_eq!(fixture.hits(&admin).await, "abc");
    assert!(fixture.context.problems.list().is_empty());
}

#[tokio::test(start_paused = true)]
async fn node_with_a_full_disk_prefers_another_nodes_index() {
    let mut asking = Fixture::new();
    let host = Fixture::new();
    *host.cells.archive.lock() = vec![ended("a", "ann", 1)];
    *asking.cells.archive.lock() = vec![ended("a", "ann", 1)];
    asking.fill_disk().await;
    asking.context.node_name = "fra-n2".to_owned();
    asking.restart(|_| {}).await;
    let handler: Arc<dyn service_kit::PeerHandler> = host.service.clone();
    asking.context.peers.serve(crate::lookup::METHOD, &handler);
    assert_eq!(asking.hits(&staff(Role::Admin, "")).await, "a");
}

#[tokio::test(start_paused = true)]
async fn record_index_is_built_again_after_a_panic() {
    let fixture = Fixture::new();
    fixture.write("note", &[("a", b"bag")], &[]).await;
    fixture.notes.panics.store(true, Relaxed);
    assert!(fixture.notes("bag", 9).await.unwrap_err().retry_after_ms > 0);
    assert_eq!(fixture.notes("bag", 9).await.unwrap(), "a");
}

#[tokio::test(start_paused = true)]
async fn archive_index_resumes_from_its_checkpoint_and_is_rebuilt_when_damaged() {
    let mut fixture = Fixture::new();
    let admin = staff(Role::Admin, "");
    fixture.cells.archive.lock().push(ended("a", "ann", 1));
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert_eq!(fixture.cells.pages_read.load(Relaxed), 1);
    fixture.restart(|_| {}).await;
    assert_eq!(fixture.hits(&admin).await, "a");
    assert_eq!(fixture.cells.pages_read.load(Relaxed), 1);

    let damages: [fn(&Path); 3] = [
        |directory| std::fs::write(directory.join("meta.json"), "{").unwrap(),
        |directory| std::fs::remove_dir_all(directory).unwrap(),
        |directory| {
            let paths = std::fs::read_dir(directory).unwrap();
            for path in paths.map(|entry| entry.unwrap().path()) {
                if path.extension().is_some_and(|extension| extension == "term") {
                    let mut bytes = std::fs::read(&path).unwrap();
                    bytes[0] ^= 1;
                    std::fs::write(path, bytes).unwrap();
                }
            }
        },
    ];
    for (number, damage) in damages.into_iter().enumerate() {
        fixture.restart(damage).await;
        assert_eq!(fixture.hits(&admin).await, "a");
        assert_eq!(fixture.cells.pages_read.load(Relaxed), number + 2);
    }
}

#[tokio::test(start_paused = true)]
async fn retention_and_erasure_remove_entries_but_not_later_conversations() {
    let mut fixture = Fixture::new();
    let admin = staff(Role::Admin, "");
    *fixture.cells.archive.lock() = vec![ended("a", "ann", 1), ended("b", "bob", 1)];
    *fixture.cells.recent.lock() = vec![ended("c", "bob", 2)];
    assert_eq!(fixture.hits(&admin).await, "abc");
    let tombstone = Tombstone { erased_wall_ms: 2 }.encode_to_vec();
    let id = identity_id("web", "bob");
    fixture.write(TOMBSTONE, &[(&id, &tombstone)], &[]).await;
    assert_eq!(fixture.hits(&admin).await, "a");

    fixture.cells.recent.lock().clear();
    let later = [ended("c", "bob", 2), ended("d", "bob", 3)];
    fixture.cells.archive.lock().extend(later);
    assert_eq!(fixture.hits(&admin).await, "ad");
    fixture.restart(|_| {}).await;
    fixture.cells.expired.store(1, Relaxed);
    assert_eq!(fixture.hits(&admin).await, "d");
}

#[tokio::test(start_paused = true)]
async fn hits_are_limited_to_the_callers_conversations() {
    let fixture = Fixture::new();
    *fixture.cells.archive.lock() = vec![ended("a", "ann", 1), ended("b", "bob", 1)];
    let (mut open, text) = ended("c", "bob", 2);
    (open.is_over, open.agents) = (false, vec!["mia".to_owned()]);
    *fixture.cells.recent.lock() = vec![(open, text)];
    let mia = staff(Role::Agent, "mia");
    let noah = staff(Role::Agent, "noah");
    assert_eq!(fixture.hits(&mia).await, "bc");
    assert_eq!(fixture.hits(&noah).await, "");
    assert_eq!(fixture.hits(&staff(Role::Agent, "")).await, "");
    let mut supervisor = staff(Role::Supervisor, "");
    supervisor.queues.push("queue-a".to_owned());
    assert_eq!(fixture.hits(&supervisor).await, "a");

    fixture.cells.recent.lock()[0].0.agents = vec!["noah".to_owned()];
    assert_eq!(fixture.hits(&mia).await, "");
    assert_eq!(fixture.hits(&noah).await, "bc");
}

#[tokio::test(start_paused = true)]
async fn node_that_cannot_answer_asks_another() {
    let mut asking = Fixture::new();
    let host = Fixture::new();
    *host.cells.archive.lock() = vec![ended("a", "ann", 1)];
    *asking.cells.archive.lock() = vec![ended("a", "ann", 1)];
    asking.cells.is_incomplete.store(true, Relaxed);
    asking.context.node_name = "fra-n2".to_owned();
    asking.restart(|_| {}).await;
    let handler: Arc<dyn service_kit::PeerHandler> = host.service.clone();
    asking.context.peers.serve(crate::lookup::METHOD, &handler);
    assert_eq!(asking.hits(&staff(Role::Admin, "")).await, "a");
}

async fn transcript(
    request: &SupervisorServiceGetTranscriptRequest,
    call: &ForwardCall,
) -> Result<SupervisorServiceGetTranscriptResponse, Refusal> {
    assert_eq!(service_kit::principal(call)?.name, "root");
    if request.conversation_id == "hidden" {
        return Err(refusal(ErrorReason::ConversationNotFound, ""));
    }
    let mut response = SupervisorServiceGetTranscriptResponse::default();
    let text = "hello".to_owned();
    response.items.push(TranscriptItem {
        content: Some(Content::Message(Message { text, ..Message::default() })),
        ..TranscriptItem::default()
    });
    response.notes.push(InternalNote {
        text: format!("bags of {}", request.conversation_id),
        ..InternalNote::default()
    });
    Ok(response)
}

#[tokio::test(start_paused = true)]
async fn search_skips_what_the_caller_cannot_read_and_names_incomplete_cells() {
    let fixture = Fixture::new();
    let api = Handlers::<()>::new(&[|api| {
        api.add::<SupervisorServiceGetTranscriptRequest>(|(), request, call| {
            Box::pin(transcript(request, call))
        });
    }]);
    let _api = testing::serve_api(&fixture.context, api, ());
    *fixture.cells.recent.lock() = vec![ended("hidden", "bob", 1)];
    *fixture.cells.archive.lock() = vec![ended("a", "ann", 1)];
    fixture.cells.is_incomplete.store(true, Relaxed);
    assert_eq!(fixture.search("bag").await.unwrap().missing_cells, ["c1"]);

    fixture.cells.is_incomplete.store(false, Relaxed);
    let found = fixture.search("bag").await.unwrap();
    assert_eq!((found.matches.len(), found.missing_cells.len()), (1, 0));
    let first = &found.matches[0];
    assert_eq!((&*first.snippet, first.from_note), ("bags of a", true));
    for query in [" ".to_owned(), "x".repeat(513)] {
        let refused = fixture.search(&query).await.unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::FieldInvalid);
    }
}
