//! Skip markers: log entries with which an operator tells all replicas to skip an earlier entry.
//!
//! A marker is committed before the operator receives a response. The node checks whether an entry
//! may be skipped, and the `skip` module implements how a replica reacts.

use std::sync::Arc;

use openraft::errors::ClientWriteError;
use pb::raft::v1 as pb;
use ports::ProposeError;

use super::RunningGroup;
use crate::types::{Command, Ticket};

/// An operator's instruction to skip a log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkipWord {
    /// The index of the entry to skip.
    pub index: u64,
    /// The operator who requested the skip.
    pub by: String,
    /// The operator's reason, kept for auditing.
    pub reason: String,
    /// When the skip was requested, in Unix milliseconds.
    pub wall_ms: u64,
}

impl RunningGroup {
    /// Returns the log index of the marker that skips the entry at `index`, if this replica knows
    /// of one. Markers are retained only as long as that part of the log.
    #[must_use]
    pub fn passed_over(&self, index: u64) -> Option<u64> {
        self.shared.passed.lock().get(&index).copied()
    }

    /// Returns up to `max` pairs of skipped entry index and marker index, newest entry first.
    #[must_use]
    pub fn passed(&self, max: usize) -> Vec<(u64, u64)> {
        let passed = self.shared.passed.lock();
        let newest = passed.iter().rev().take(max);
        newest.map(|(index, logged)| (*index, *logged)).collect()
    }

    /// Commits a skip marker, waits until this replica has processed it, and returns its log index.
    ///
    /// This works even if the replica is halted, and it is idempotent.
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub async fn skip(&self, word: SkipWord) -> Result<u64, ProposeError> {
        let place = Arc::clone(&self.proposals).try_acquire_owned();
        let (ticket, arrives) = Ticket::new(place.map_err(|_| ProposeError::Busy)?);
        let skip = pb::Skip {
            index: word.index,
            by: word.by,
            reason: word.reason,
            wall_ms: word.wall_ms,
        };
        let write = self.raft.write(Command::Skip(skip));
        if let Err(error) = write.responder(ticket).await {
            return Err(ProposeError::Stopped {
                reason: error.to_string(),
            });
        }
        match arrives.await {
            Ok(Ok(written)) => Ok(written.log_id.index),
            Ok(Err(ClientWriteError::ForwardToLeader(forward))) => Err(ProposeError::NotLeader {
                leader: forward.leader_id,
            }),
            Ok(Err(_)) | Err(_) => Err(ProposeError::OutcomeUnknown),
        }
    }
}
