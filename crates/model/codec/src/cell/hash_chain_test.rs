//! Tests for the running hash of the state machine's replies and events, which replicas compare to
//! detect divergence.

use std::sync::Arc;

use acd::Cell;
use acd::command::{Actor, Command, Entry, Open, Send};
use acd::event::Event;
use acd::state::checkpoint::Digest;
use types::ids::{
    Body, CellId, CellTime, ConversationId, LogIndex, RequestId, RoutingConfigVersion,
};
use types::routing_config::{RoutingConfig, VersionedRoutingConfig};

use super::hash_chain::HashChainApplier;

struct ChainedCell {
    cell: Cell,
    applier: HashChainApplier,
    index: u64,
}

impl ChainedCell {
    fn new() -> Self {
        Self { cell: Cell::new(CellId(1)), applier: HashChainApplier::default(), index: 0 }
    }

    /// Returns a cell that has a routing configuration.
    fn with(config: RoutingConfig) -> Self {
        let mut chained = Self::new();
        chained.apply(Command::ActivateRoutingConfig(VersionedRoutingConfig {
            version: RoutingConfigVersion(1),
            config: Arc::new(config),
        }));
        chained
    }

    fn apply(&mut self, command: Command) -> Vec<Event> {
        self.index += 1;
        let entry =
            Entry { at: CellTime(self.index), wall_ms: 1_700_000_000_000, command, txn: None };
        let index = LogIndex(self.index);
        self.applier.apply(&mut self.cell, index, &entry).events
    }

    fn chain(&self) -> Digest {
        self.cell.state().meta().chain
    }
}

fn sample_config() -> RoutingConfig {
    crate::routing_toml::parse(crate::routing_toml::SAMPLE).expect("the sample is valid")
}

fn open(customer: &str) -> Command {
    Command::Open(Open {
        body: Some(Body::plaintext("hello")),
        ..Open::new(
            RequestId::new(customer).expect("well formed"),
            "web-cn".parse().expect("well formed"),
            customer.parse().expect("well formed"),
            "sha".parse().expect("well formed"),
        )
    })
}

fn send(index: u64, text: &str) -> Command {
    Command::Send(Send {
        conversation: ConversationId { cell: CellId(1), index: LogIndex(index) },
        request_id: RequestId::new("r-1").expect("well formed"),
        author: Actor::Customer,
        body: Body::plaintext(text),
        sent_ms: 0,
        instance: None,
    })
}

#[test]
fn chain_starts_at_the_first_entry() {
    let mut chained = ChainedCell::new();
    assert_eq!(chained.chain(), Digest::default());
    chained.apply(Command::tick());
    assert_ne!(chained.chain(), Digest::default());
}

#[test]
fn chain_covers_the_content_of_a_routing_config() {
    let mut changed = sample_config();
    changed.agents.pop_first().expect("the sample has agents");
    let (one, other) = (ChainedCell::with(sample_config()), ChainedCell::with(changed));
    assert_ne!(one.chain(), other.chain());
}

#[test]
fn every_entry_advances_chain_including_refusals_and_no_ops() {
    let mut chained = ChainedCell::with(sample_config());
    let mut seen = vec![chained.chain()];
    // The message to an unknown conversation is refused, and the tick has no timers to fire.
    for command in [open("ann"), send(99, "hi"), Command::tick(), Command::MatchMore] {
        chained.apply(command);
        assert!(!seen.contains(&chained.chain()));
        seen.push(chained.chain());
    }
}

#[test]
fn identical_histories_match_and_one_different_byte_diverges_permanently() {
    let (mut one, mut same, mut other) = (
        ChainedCell::with(sample_config()),
        ChainedCell::with(sample_config()),
        ChainedCell::with(sample_config()),
    );
    for (chained, text) in [(&mut one, "hi"), (&mut same, "hi"), (&mut other, "ho")] {
        chained.apply(open("ann"));
        chained.apply(send(2, text));
        for _ in 0..3 {
            chained.apply(Command::tick());
        }
    }
    assert_eq!(one.chain(), same.chain());
    assert_ne!(one.chain(), other.chain());
}

/// If this hash changes and the sample configuration has not, replicas in a mixed-version cluster
/// would diverge and halt. Such a change requires a new state machine version.
#[test]
fn chain_hash_of_known_log_is_stable() {
    let mut chained = ChainedCell::with(sample_config());
    chained.apply(open("ann"));
    chained.apply(send(2, "hi"));
    chained.apply(send(99, "nobody hears this"));
    assert_eq!(chained.chain().to_string(), "3de2b79350d380a89b4e9bb1b3cd866b");
}

#[test]
fn refusals_inside_a_batch_change_the_hash() {
    let hash = |count| {
        let refused = Send {
            conversation: "c1-77".parse().expect("well formed"),
            request_id: RequestId::new("r").expect("well formed"),
            author: Actor::Customer,
            body: Body::plaintext("hello"),
            sent_ms: 0,
            instance: None,
        };
        let mut chained = ChainedCell::new();
        let events = chained.apply(Command::SendBatch(vec![refused; count]));
        assert!(events.is_empty());
        chained.chain()
    };
    assert_ne!(hash(1), hash(2));
}
