//! Benchmarks encoding and decoding of log entries and snapshots, and the cost of the state hash
//! chain.
//!
//! Sizes match the throughput benchmark: 256-byte messages and UUID request IDs. The log and the
//! state machine are measured by the `raft` and `acd` benchmarks.

use std::hint::black_box;

use acd::Cell;
use acd::command::{Actor, ClientInstance, Command, Entry, Open, Send};
use codec::cell::HashChainApplier;
use codec::snapshot::{CellChunks, decode_cell};
use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use types::ids::{
    Body, CellId, CellTime, ConversationId, LogIndex, OwnerEpoch, RequestId, RoutingConfigVersion,
    Session,
};
use types::routing_config::VersionedRoutingConfig;
use types::version::NEWEST_VERSION;

fn request(n: u64) -> RequestId {
    RequestId::new(&format!("6f1c2d3e-0000-4abc-8def-{n:012x}")).expect("well formed")
}

fn send(author: Actor, bytes: usize) -> Entry {
    let id = ConversationId { cell: CellId(1), index: LogIndex(123_456) };
    let command = Command::Send(Send {
        conversation: id,
        request_id: request(7),
        author,
        body: Body::plaintext(&"x".repeat(bytes)),
        sent_ms: 1_700_000_000_000,
        instance: Some(ClientInstance {
            device: "5b1d3c2a-1111-4abc-8def-0123456789ab".parse().expect("well formed"),
            counter: 42,
        }),
    });
    Entry { at: CellTime(123_456_789), wall_ms: 1_700_000_000_000, command, txn: None }
}

fn open(n: u64) -> Entry {
    let command = Command::Open(Open {
        display_name: "Ming".to_owned(),
        language: Some("zh".parse().expect("well formed")),
        body: Some(Body::plaintext(&"x".repeat(256))),
        ..Open::new(
            request(n),
            "web-cn".parse().expect("well formed"),
            format!("customer-{n}").parse().expect("well formed"),
            "sha".parse().expect("well formed"),
        )
    });
    Entry { at: CellTime(n), wall_ms: 1_700_000_000_000, command, txn: None }
}

fn messages(criterion: &mut Criterion) {
    let agent = Actor::Agent {
        agent: "li-wei".parse().expect("well formed"),
        session: Session(99),
        owner_epoch: OwnerEpoch(3),
    };
    for (name, entry) in [
        ("customer 256 B", send(Actor::Customer, 256)),
        ("agent 256 B", send(agent, 256)),
        ("customer 64 KiB", send(Actor::Customer, 65_536)),
    ] {
        let bytes = codec::cell::encode_entry(&entry);
        let mut group = criterion.benchmark_group(format!("send, {name}"));
        group.bench_function("encode", |b| b.iter(|| codec::cell::encode_entry(black_box(&entry))));
        group.bench_function("decode", |b| b.iter(|| codec::cell::decode_entry(black_box(&bytes))));
    }
}

fn snapshots(criterion: &mut Criterion) {
    const CONVERSATIONS: u64 = 10_000;
    let config = codec::routing_toml::parse(codec::routing_toml::SAMPLE)
        .expect("the sample configuration is valid");
    let adopted = VersionedRoutingConfig {
        version: RoutingConfigVersion(1),
        config: std::sync::Arc::new(config),
    };
    let mut cell = Cell::new(CellId(1));
    let adopt = Entry {
        at: CellTime(1),
        wall_ms: 0,
        command: Command::ActivateRoutingConfig(adopted),
        txn: None,
    };
    cell.apply(LogIndex(1), &adopt);
    for n in 0..CONVERSATIONS {
        cell.apply(LogIndex(n + 2), &open(n));
    }
    let chunks: Vec<Vec<u8>> = CellChunks::new(cell.freeze()).collect();
    let mut group = criterion.benchmark_group("snapshot of 10,000 conversations");
    group.sample_size(10).throughput(Throughput::Elements(CONVERSATIONS));
    group.bench_function("encode", |b| {
        b.iter(|| CellChunks::new(cell.freeze()).map(|chunk| chunk.len()).sum::<usize>())
    });
    group.bench_function("decode", |b| b.iter(|| decode_cell(black_box(&chunks))));
}

/// Returns a cell at the newest state machine version with one open conversation.
fn cell_with_conversation() -> Cell {
    let config = codec::routing_toml::parse(codec::routing_toml::SAMPLE)
        .expect("the sample configuration is valid");
    let adopted = VersionedRoutingConfig {
        version: RoutingConfigVersion(1),
        config: std::sync::Arc::new(config),
    };
    let mut cell = Cell::new(CellId(1));
    let commands = [
        Command::ActivateRoutingConfig(adopted),
        Command::RaiseVersion(NEWEST_VERSION),
        open(1).command,
    ];
    for (index, command) in (1..).zip(commands) {
        let entry = Entry { at: CellTime(1), wall_ms: 0, command, txn: None };
        cell.apply(LogIndex(index), &entry);
    }
    cell
}

/// Measures the overhead of the state machine's running hash by applying the same entries with and
/// without it.
fn chain(criterion: &mut Criterion) {
    const MESSAGES: u64 = 1_000;
    let start = cell_with_conversation();
    let conversation = ConversationId { cell: CellId(1), index: LogIndex(3) };
    let entries: Vec<Entry> = (0..MESSAGES)
        .map(|n| {
            let mut entry = send(Actor::Customer, 256);
            if let Command::Send(send) = &mut entry.command {
                send.conversation = conversation;
                send.request_id = request(n + 10);
            }
            entry
        })
        .collect();
    let mut group = criterion.benchmark_group("apply a message of 256 B");
    group.throughput(Throughput::Elements(MESSAGES));
    group.bench_function("without hash chain", |b| {
        b.iter_batched_ref(
            || start.clone(),
            |cell| {
                for (index, entry) in (4..).zip(&entries) {
                    black_box(cell.apply(LogIndex(index), entry));
                }
            },
            BatchSize::LargeInput,
        )
    });
    group.bench_function("with hash chain", |b| {
        let mut applier = HashChainApplier::default();
        b.iter_batched_ref(
            || start.clone(),
            |cell| {
                for (index, entry) in (4..).zip(&entries) {
                    black_box(applier.apply(cell, LogIndex(index), entry));
                }
            },
            BatchSize::LargeInput,
        )
    });
}

criterion_group!(benches, messages, snapshots, chain);
criterion_main!(benches);
