//! Benchmarks a large archive on the local disk with a sled index: disk usage, memory, lookup
//! latency and rebuild speed.
//!
//! Each conversation has ten 100-byte messages, encoded like a real record with IDs, authors and
//! timestamps. Replication and copying from a peer are not measured.
//!
//! The arguments are `[CONVERSATIONS [FILE]]`. The default is
//! 100,000 conversations. `FILE` is a text file with one real message per line; without it,
//! messages are generated from a word list.
//!
//! Targets: at most 1.3 times the text size plus 300 bytes on disk per conversation, including the
//! index; p99 lookup latency within 5 ms; an index rebuild at 50,000 conversations per second;
//! constant memory use.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use platform::real::Threads;
use platform::{Env, Random};
use storage::archive::{
    Archive, ArchiveError, ArchiveOptions, ArchiveRecord, IndexState, PageRequest, SearchScope,
    SledIndexes,
};
use tokio::time::{Duration, Instant};

/// The same allocator that the server uses.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const CONVERSATIONS: u64 = 100_000;
const MESSAGES: u64 = 10;
const MESSAGE_BYTES: usize = 100;
const BATCH: u64 = 256;
const AGENTS: u64 = 300;
/// Number of days over which the close times are evenly spread.
const DAYS: u64 = 10;
const DAY_MS: u64 = 86_400_000;
const START_MS: u64 = 20_454 * DAY_MS;
const LOOKUPS: u64 = 20_000;
const CELL: u32 = 1;

/// The most common words in customer service dialogues, used when no file of real messages is
/// given.
const WORDS: &str = "i you the to a my is it for and me can please that of on in your have order with not \
    this was what number be we will do yes no thank thanks are would like would help so help today there need \
    account from at card when just know any one time if get name but has been how return check payment still \
    help item let moment sorry see right refund address email date day could made new which shipping phone by \
    received does delivery price ticket flight hotel booking morning tomorrow evening friday monday change cancel \
    cancelled charged twice wrong size color red blue green shirt jacket shoes broken screen laptop password reset \
    login website page error message sent confirmation code security question answer supervisor transfer minutes \
    waiting long happy welcome great perfect wonderful problem issue understand apologize inconvenience policy days \
    within purchase bought store online credit debit bank transaction statement balance limit increase available \
    restaurant table people seven eight nine hundred street avenue london berlin paris madrid reservation confirm";

struct ConversationGenerator {
    /// Single words, or complete real messages if `are_lines` is set.
    parts: Vec<String>,
    are_lines: bool,
    random: Random,
}

impl ConversationGenerator {
    fn new(file: Option<&Path>) -> Self {
        let parts = match file {
            Some(file) => fs::read_to_string(file)
                .expect("the message file should be readable")
                .lines()
                .map(str::to_owned)
                .collect(),
            None => WORDS.split_whitespace().map(str::to_owned).collect(),
        };
        Self { parts, are_lines: file.is_some(), random: Random::from_seed(1) }
    }

    fn message(&self) -> Vec<u8> {
        let draw = || self.random.below(self.parts.len() as u64) as usize;
        let mut text = String::new();
        while text.len() < MESSAGE_BYTES {
            // For words, take the smaller of two random draws so that common words appear more
            // often.
            let part = if self.are_lines { draw() } else { draw().min(draw()) };
            text.push_str(&self.parts[part]);
            text.push(' ');
        }
        text.into_bytes()[..MESSAGE_BYTES].to_vec()
    }

    fn conversation(&self, n: u64, all: u64) -> ArchiveRecord {
        let closed_wall_ms = START_MS + n * DAYS * DAY_MS / all;
        let customer = format!("web-de/customer-{:08}", self.random.below(all / 5 + 1));
        let agent = format!("agent-{:03}", self.random.below(AGENTS));
        let conversation = n * 30 + self.random.below(30);
        ArchiveRecord {
            cell: CELL,
            sealed: (n + 1) * 30,
            conversation,
            agents: vec![agent.clone()],
            opened_wall_ms: closed_wall_ms.saturating_sub(600_000),
            closed_wall_ms,
            blob: self.blob(conversation, closed_wall_ms, &customer, &agent),
            customer: customer.into(),
        }
    }

    /// Builds a Protocol Buffers blob with the same shape as a real archived conversation.
    fn blob(&self, conversation: u64, closed_ms: u64, customer: &str, agent: &str) -> Bytes {
        let mut out = Vec::new();
        number(&mut out, 1, conversation);
        for (field, text) in [(2, "default"), (3, "web-de"), (4, customer), (5, "Jo Miller")] {
            bytes(&mut out, field, text.as_bytes());
        }
        number(&mut out, 13, closed_ms);
        let mut at = closed_ms - 600_000;
        for message in 0..MESSAGES {
            at += self.random.below(60_000);
            let mut id = [0; 16];
            self.random.fill(&mut id);
            let (mut wrapped, mut author, mut body) = (Vec::new(), Vec::new(), Vec::new());
            bytes(&mut wrapped, 1, &id);
            match message % 2 {
                0 => bytes(&mut author, 1, &[]),
                _ => bytes(&mut author, 2, agent.as_bytes()),
            }
            bytes(&mut body, 2, &self.message());
            let mut content = Vec::new();
            bytes(&mut content, 1, &wrapped);
            bytes(&mut content, 2, &author);
            bytes(&mut content, 3, &body);
            number(&mut content, 4, at);
            let mut item = Vec::new();
            number(&mut item, 1, message + 1);
            number(&mut item, 2, at + DAY_MS - START_MS);
            number(&mut item, 3, at);
            bytes(&mut item, 4, &content);
            bytes(&mut out, 36, &item);
        }
        out.into()
    }
}

fn varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn number(out: &mut Vec<u8>, field: u64, value: u64) {
    varint(out, field << 3);
    varint(out, value);
}

fn bytes(out: &mut Vec<u8>, field: u64, value: &[u8]) {
    varint(out, field << 3 | 2);
    varint(out, value.len() as u64);
    out.extend_from_slice(value);
}

fn resident_mib() -> u64 {
    let text = fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages: u64 = text.split(' ').nth(1).and_then(|pages| pages.parse().ok()).unwrap_or(0);
    (pages * 4_096) >> 20
}

fn directory_bytes(dir: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let entries = fs::read_dir(dir).expect("the directory should exist");
    let sizes = entries.map(|entry| {
        let entry = entry.expect("the directory entry should be readable");
        let metadata = entry.metadata().expect("the entry's metadata should be readable");
        if metadata.is_dir() { directory_bytes(&entry.path()) } else { metadata.blocks() * 512 }
    });
    sizes.sum()
}

async fn open(env: &Env, dir: &Path) -> Archive {
    let opened = Archive::open(env, dir, Arc::new(SledIndexes), ArchiveOptions::default()).await;
    opened.unwrap_or_else(|error| panic!("{error}")).0
}

async fn append(archive: &Archive, texts: &ConversationGenerator, all: u64) -> Vec<(u64, Bytes)> {
    let mut known = Vec::new();
    let (mut spent, mut reported_percent) = (Duration::ZERO, 0);
    for from in (0..all).step_by(BATCH as usize) {
        let batch: Vec<ArchiveRecord> =
            (from..(from + BATCH).min(all)).map(|n| texts.conversation(n, all)).collect();
        known.extend(batch.first().map(|r| (r.conversation, r.customer.clone())));
        let started = Instant::now();
        archive.append(batch).await.expect("the append should succeed");
        spent += started.elapsed();
        let done = (from + BATCH).min(all);
        for percent in [10, 50, 100] {
            if reported_percent < percent && done * 100 >= all * percent {
                reported_percent = percent;
                let rate = done as f64 / spent.as_secs_f64();
                println!(
                    "{percent:>3}%: {done} conversations, {rate:.0} per second, resident {} MiB",
                    resident_mib()
                );
            }
        }
    }
    known
}

async fn lookups(archive: &Archive, texts: &ConversationGenerator, known: &[(u64, Bytes)]) {
    let draw = || &known[texts.random.below(known.len() as u64) as usize];
    let (mut by_id, mut by_customer) = (Vec::new(), Vec::new());
    for _ in 0..LOOKUPS {
        let (conversation, customer) = draw();
        let started = Instant::now();
        let found = archive.get(CELL, *conversation).await;
        by_id.push(started.elapsed());
        assert!(matches!(found, Ok(Some(_))), "{found:?}");
        let page = PageRequest { after: None, records_max: 20 };
        let started = Instant::now();
        let found = archive.by_customer(customer, SearchScope::default(), page).await;
        by_customer.push(started.elapsed());
        assert!(found.is_ok_and(|found| !found.records.is_empty()));
    }
    for (what, mut times) in [("id", by_id), ("customer", by_customer)] {
        times.sort();
        let at = |percent: usize| times[times.len() * percent / 100].as_secs_f64() * 1_000.0;
        println!("lookup by {what}: p50 {:.3} ms, p99 {:.3} ms", at(50), at(99));
    }
}

async fn wait_for_index(archive: &Archive) {
    loop {
        match archive.get(CELL, 0).await {
            Err(ArchiveError::Rebuilding { .. }) => {}
            answered => return drop(answered.expect("the index rebuild should succeed")),
        }
    }
}

async fn measure(env: &Env, dir: &Path, all: u64, texts: &ConversationGenerator) {
    let archive = open(env, dir).await;
    let known = append(&archive, texts, all).await;
    archive.close().await;
    drop(archive);
    let (disk, text) = (directory_bytes(dir) / all, MESSAGES * MESSAGE_BYTES as u64);
    let index = directory_bytes(&dir.join("index")) / all;
    println!(
        "on disk: {disk} bytes per conversation (index {index}); text {text}, target {}",
        text * 13 / 10 + 300
    );

    let archive = open(env, dir).await;
    lookups(&archive, texts, &known).await;
    let started = Instant::now();
    let chained = archive.chain(CELL, 0, u64::MAX, [0; 16]).await;
    let chained = chained.expect("every record should be intact");
    assert_eq!(chained.count, all);
    println!(
        "range digest: {:.0} records per second",
        all as f64 / started.elapsed().as_secs_f64()
    );
    archive.close().await;
    drop(archive);

    fs::remove_dir_all(dir.join("index")).expect("the index directory should exist");
    let started = Instant::now();
    let archive = open(env, dir).await;
    wait_for_index(&archive).await;
    let took = started.elapsed().as_secs_f64();
    let status = archive.status().await;
    assert_eq!((status.index, status.records), (IndexState::Ready, all));
    println!(
        "index rebuild: {:.0} conversations per second, resident {} MiB",
        all as f64 / took,
        resident_mib()
    );
    archive.close().await;
}

fn main() {
    let numbers = std::env::args().skip(1).filter(|argument| !argument.starts_with("--"));
    let arguments: Vec<String> = numbers.collect();
    let all = arguments.first().map_or(CONVERSATIONS, |all| {
        all.parse().expect("the first argument should be the number of conversations")
    });
    let texts = ConversationGenerator::new(arguments.get(1).map(Path::new));
    let dir = tempfile::tempdir().expect("failed to create a temporary directory");
    let production = Env::production(Threads::default(), Arc::new(SledIndexes))
        .expect("failed to start threads");
    let env = production.env();
    production.block_on(measure(&env, dir.path(), all, &texts));
}
