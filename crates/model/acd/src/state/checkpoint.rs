//! Checkpoints: the log and state machine hashes that a majority of voters had at one log index,
//! recorded in the log.
//!
//! The state keeps only the latest checkpoint and ignores older ones. The `codec` and `storage`
//! crates compute the hash chains, and `actors` collects and compares the voters' hashes.

use std::fmt;

use serde::Serialize;
use types::ids::{CellTime, LogIndex};

/// A 16-byte running hash of a sequence: the log's records, the state machine's replies and events,
/// or the conversations archived on one day.
#[derive(Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Digest(pub [u8; 16]);

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The running hashes of the log and of the state machine's outputs at one log index, which
/// replicas compare to detect divergence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ChainHashes {
    /// The log index, at which a command was applied.
    pub index: LogIndex,
    /// The hash chain over the log records, `c`. Replicas with identical logs have the same value.
    pub log: Digest,
    /// The state machine's hash chain, `h`. Replicas that produced identical replies and events
    /// have the same value.
    pub machine: Digest,
}

/// The latest checkpoint: hashes that a majority of voters reported for one log index, used to
/// detect a diverged replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Checkpoint {
    /// The hashes that a majority of voters agreed on.
    pub hashes: ChainHashes,
    /// When the checkpoint was logged, in cell time.
    pub at: CellTime,
    /// The log index of the checkpoint entry itself.
    pub logged: LogIndex,
}
