//! Skip markers: log entries with which an operator tells all replicas to skip an earlier entry.
//!
//! A marker is committed before the operator receives a response. The node checks whether an entry
//! may be skipped, and the `skip` module implements how a replica reacts.

use std::sync::Arc;

use openraft::errors::ClientWriteError;
use ports::ProposeError;
use proto_internal::raft::v1 as pb;

use super::RunningGroup;
use crate::types::{Command, ProposalResponder};

/// An operator's instruction to skip a log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkipMarker {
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
    pub fn skip_marker_index(&self, index: u64) -> Option<u64> {
        self.shared.skipped.lock().get(&index).copied()
    }

    /// Returns up to `max` pairs of skipped entry index and marker index, newest entry first.
    #[must_use]
    pub fn skipped_entries(&self, max: usize) -> Vec<(u64, u64)> {
        let skipped_entries = self.shared.skipped.lock();
        let newest = skipped_entries.iter().rev().take(max);
        newest
            .map(|(index, marker_index)| (*index, *marker_index))
            .collect()
    }

    /// Commits a skip marker, waits until this replica has processed it, and returns its log index.
    ///
    /// This works even if the replica is halted, and it is idempotent.
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub async fn skip(&self, marker: SkipMarker) -> Result<u64, ProposeError> {
        let permit = Arc::clone(&self.proposals).try_acquire_owned();
        let (responder, receiver) = ProposalResponder::new(permit.map_err(|_| ProposeError::Busy)?);
        let skip = pb::SkipMarker {
            index: marker.index,
            by: marker.by,
            reason: marker.reason,
            wall_ms: marker.wall_ms,
        };
        let write = self.raft.write(Command::Skip(skip));
        if let Err(error) = write.responder(responder).await {
            return Err(ProposeError::Stopped {
                reason: error.to_string(),
            });
        }
        match receiver.await {
            Ok(Ok(written)) => Ok(written.log_id.index),
            Ok(Err(ClientWriteError::ForwardToLeader(forward))) => Err(ProposeError::NotLeader {
                leader: forward.leader_id,
            }),
            Ok(Err(_)) | Err(_) => Err(ProposeError::OutcomeUnknown),
        }
    }
}
