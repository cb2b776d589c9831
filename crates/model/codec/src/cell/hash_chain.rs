//! Applies log entries while maintaining the state machine's hash chain: `h = H(previous h, index,
//! reply, events, digest of the record store)`.
//!
//! Replicas and the verifier all advance the chain through this one function. State machines that
//! produced the same replies and events have the same hash, and after a divergence the hashes never
//! match again. `cell::actors` compares hashes between replicas.
//!
//! Replies and events are hashed in the [postcard] format, which is specified, independent of the
//! platform and free of names. It is positional, and replicas on different releases must compute
//! the same hash during a rolling upgrade. Therefore:
//!
//! - Never reorder or remove a field or variant. Add variants at the end of their enum.
//! - Give a new field `#[serde(skip_serializing_if = "...")]` for its default value, and set it only
//!   once the machine version that introduced it is active.
//!
//! [postcard]: https://postcard.jamesmunns.com/wire-format

use std::mem;

use acd::command::Entry;
use acd::command::refusal::Refusal;
use acd::command::reply::CommandResult;
use acd::event::Event;
use acd::state::checkpoint::Digest;
use acd::{Applied, Cell};
use prost::Message as _;
use serde::Serialize;
use types::ids::LogIndex;

use crate::routing_config::routing_config_to_wire;

/// Maximum buffer capacity retained between entries, in bytes. Most entries need less than 1 KiB,
/// and a full batch of messages needs about 100 KiB.
const RETAINED_BUFFER_BYTES: usize = 256 * 1_024;

/// Applies entries to a cell and advances the running hash of its replies and events, which
/// replicas compare to detect divergence. Holds only a reusable buffer.
#[derive(Debug, Default)]
pub struct HashChainApplier {
    bytes: Vec<u8>,
}

impl HashChainApplier {
    /// Applies one committed entry. Entries must be applied in log order. Like `Cell::apply`, this
    /// never fails.
    pub fn apply(&mut self, cell: &mut Cell, index: LogIndex, entry: &Entry) -> Applied {
        let applied = cell.apply(index, entry);
        let records = cell.state().records().digest();
        let chain = self.next(cell.state().meta().chain, index, &applied, records);
        cell.set_chain(chain);
        applied
    }

    /// Returns the running hash of the state machine's replies and events after the entry at
    /// `index`.
    fn next(
        &mut self,
        before: Digest,
        index: LogIndex,
        applied: &Applied,
        records: [u64; 4],
    ) -> Digest {
        self.bytes.clear();
        let reply = applied.reply.as_ref().map_err(refusal_code);
        self.append(&(before, index, reply, &applied.events, records));
        if let Ok(CommandResult::Batch(replies)) = &applied.reply {
            for reply in replies {
                self.append(&reply.as_ref().map_err(refusal_code));
            }
        }
        for event in &applied.events {
            if let Event::RoutingConfigActivated { config } = event {
                let content = routing_config_to_wire(&config.config).encode_to_vec();
                self.append(&(config.version, truncated_hash(&content)));
            }
        }
        let chain = truncated_hash(&self.bytes);
        if self.bytes.capacity() > RETAINED_BUFFER_BYTES {
            self.bytes = Vec::new();
        }
        chain
    }

    fn append(&mut self, value: &impl Serialize) {
        self.bytes = postcard::to_extend(value, mem::take(&mut self.bytes))
            .expect("a Vec grows as needed, and every sequence has a known length");
    }
}

/// Returns the BLAKE3 hash of `bytes` truncated to 16 bytes, the same size as in the log's hash
/// chain.
fn truncated_hash(bytes: &[u8]) -> Digest {
    let mut truncated = [0; 16];
    truncated.copy_from_slice(&blake3::hash(bytes).as_bytes()[..16]);
    Digest(truncated)
}

/// Returns the permanent number of a refusal. Only this is hashed, so that texts may change.
fn refusal_code(refusal: &Refusal) -> u32 {
    match refusal {
        Refusal::ConversationNotFound { .. } => 1,
        Refusal::ConversationClosed { .. } => 2,
        Refusal::WrongState { .. } => 3,
        Refusal::MessageEmpty => 4,
        Refusal::MessageTooLarge { .. } => 5,
        Refusal::ScoreOutOfRange { .. } => 6,
        Refusal::QueueNotFound { .. } => 7,
        Refusal::QueuePaused { .. } => 8,
        Refusal::QueueFull { .. } => 9,
        Refusal::AccountNotFound { .. } => 10,
        Refusal::AgentNotFound { .. } => 11,
        Refusal::AgentNotLoggedIn { .. } => 12,
        Refusal::AgentNotReady { .. } => 13,
        Refusal::AgentUnreachable { .. } => 14,
        Refusal::AgentAtCapacity { .. } => 15,
        Refusal::AgentNotSkilled { .. } => 16,
        Refusal::AgentOutsideResidency { .. } => 41,
        Refusal::StaleSession { .. } => 17,
        Refusal::StaleOwnerEpoch { .. } => 18,
        Refusal::OfferNotFound { .. } => 19,
        Refusal::OfferEnded { .. } => 20,
        Refusal::OfferNotYours { .. } => 21,
        Refusal::RequestIdReused { .. } => 22,
        Refusal::TooManyRequests { .. } => 23,
        Refusal::CursorFromTheFuture { .. } => 24,
        Refusal::MachineDefect { .. } => 25,
        Refusal::RoutingConfigBehind { .. } => 26,
        Refusal::WrongCell { .. } => 27,
        Refusal::CellFull { .. } => 28,
        Refusal::WrapUpNotOver { .. } => 29,
        Refusal::NotOwner { .. } => 30,
        Refusal::NotAllowed { .. } => 31,
        Refusal::LeaseTooEarly { .. } => 32,
        Refusal::FieldTooLong { .. } => 33,
        Refusal::ArchiveBehind { .. } => 34,
        Refusal::JustArchived { .. } => 35,
        Refusal::ArchiveMismatch { .. } => 36,
        Refusal::QueueAlreadyPaused { .. } => 37,
        Refusal::QueueNotPaused { .. } => 38,
        Refusal::TooManyRemoteRequests { .. } => 39,
        Refusal::QueueClosed { .. } => 40,
        Refusal::TeamOrSkillNotFound { .. } => 42,
        Refusal::ContractFull { .. } => 43,
        Refusal::ConversationFull { .. } => 44,
        Refusal::Txn(_) => 45,
    }
}
