//! Implements how a replica skips an entry after an operator's skip marker commits.
//!
//! Invariant: every replica applies and skips the same entries, and a state that includes the
//! effect of a skipped entry never serves requests. The node checks whether an entry may be
//! skipped, and `group` proposes the marker.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use ports::{Halt, HaltRemedy, LogPosition};
use proto_internal::raft::v1 as pb;
use storage::{GroupLog, LogRecord};

use crate::log::{self, READ_BYTES_MAX};
use crate::replica::{Replica, snapshot_header};
use crate::types::Body;

/// Maps the index of each skipped entry to its first marker, with the marker's own log index.
pub(crate) type Skips = BTreeMap<u64, (u64, pb::SkipMarker)>;

/// Scans the committed log for skip markers.
///
/// Markers that are not known to be committed are ignored, because they could be truncated. In that
/// case the replica halts at the entry again and resumes when it learns that the marker committed.
pub(crate) async fn committed_skips(log: &GroupLog) -> io::Result<Skips> {
    let mut skips = BTreeMap::new();
    let Some(mark) = log::committed(log)? else {
        return Ok(skips);
    };
    let mut next = log.purged().map_or(0, |purged| purged.index + 1);
    while next <= mark.index {
        let records = read(log, next, mark.index + 1).await?;
        let Some(last) = records.last() else { break };
        next = last.index + 1;
        for record in records {
            let marker_index = record.index;
            if let Some(skip) = record_body(record)?.skip() {
                skips.entry(skip.index).or_insert((marker_index, skip.clone()));
            }
        }
    }
    Ok(skips)
}

async fn read(log: &GroupLog, from: u64, to: u64) -> io::Result<Vec<LogRecord>> {
    let read = log.read(from..to, READ_BYTES_MAX).await;
    read.map_err(io::Error::other)
}

fn record_body(record: LogRecord) -> io::Result<Body> {
    Body::from_encoded(record.payload).map_err(io::Error::other)
}

impl Replica {
    /// Returns true if an operator's instruction to skip the entry at `index` has been committed.
    pub(crate) fn is_skipped(&self, index: u64) -> bool {
        self.shared.skipped.lock().contains_key(&index)
    }

    /// Processes a skip marker committed at `marker_index`. If the replica halted at the skipped
    /// entry or already applied it, rebuilds the state without that entry.
    pub(crate) async fn apply_skip_marker(&mut self, skip: &pb::SkipMarker, marker_index: u64) {
        let index = skip.index;
        tracing::warn!(
            group = &*self.context.name,
            index,
            by = skip.by,
            reason = skip.reason,
            "skipping a log entry"
        );
        let reached = self.applied.map_or(0, |applied| applied.index);
        let known = self.is_skipped(index);
        self.shared.skipped.lock().entry(index).or_insert((marker_index, skip.clone()));
        // A repair rebuilds the state anyway.
        if known || reached < index || self.shared.needs_repair() {
            return;
        }
        // Halt during the rebuild, so that the partial state is neither read nor saved as a
        // snapshot.
        self.halt_at(index, "its state is being rebuilt without this entry", HaltRemedy::Skip);
        match self.rebuild_state(index).await {
            Ok(true) => {
                self.shared.halted.send_replace(None);
                tracing::info!(group = &*self.context.name, index, "the replica has resumed");
            }
            // The replica halted again and has already reported the reason.
            Ok(false) => {}
            Err(error) => {
                let reason = format!("its state could not be rebuilt: {error}; restart the node");
                self.halt_at(index, &reason, HaltRemedy::Skip);
            }
        }
    }

    pub(crate) fn halt_at(&self, index: u64, reason: &str, remedy: HaltRemedy) {
        let reason = reason.into();
        let halt = Halt { index, reason, remedy };
        self.shared.halted.send_replace(Some(Arc::new(halt)));
    }

    /// Rebuilds the state from the snapshot and the log, omitting skipped entries.
    /// Returns false if the replica halted before finishing.
    async fn rebuild_state(&mut self, skipped: u64) -> io::Result<bool> {
        // The table must not move ahead of the snapshot that is restored.
        let _merging = self.merging.clone().lock_owned().await;
        let current = self.context.store.current(self.context.group).await;
        let current = current.map_err(io::Error::other)?;
        let snapshot_index = current.as_ref().map(snapshot_header).transpose()?;
        let snapshot_index =
            snapshot_index.and_then(|header| header.last_log_id).map(|id| id.index);
        if snapshot_index >= Some(skipped) {
            let reason = format!(
                "its snapshot includes the effect of this entry, which the other replicas skipped. {}",
                HaltRemedy::HOW_TO_REPLACE
            );
            self.halt_at(skipped, &reason, HaltRemedy::Replace);
            return Ok(false);
        }
        match &current {
            Some(file) => {
                if !self.restore(file).await? {
                    return Ok(false);
                }
            }
            None => {
                if self.call("reset", skipped, |machine| machine.reset()).is_none() {
                    return Ok(false);
                }
                *self.shared.rows.lock() = None;
            }
        }
        self.replay_after(snapshot_index).await
    }

    /// Applies the entries after a restored snapshot again, as far as the replica had come. Returns
    /// false if the replica halted before finishing.
    pub(crate) async fn replay_after(&mut self, snapshot_index: Option<u64>) -> io::Result<bool> {
        let reached = self.applied.map_or(0, |applied| applied.index);
        let log = self.context.log.clone();
        let mut next = snapshot_index.map_or_else(
            || log.purged().map_or(0, |purged| purged.index + 1),
            |snapshot_index| snapshot_index + 1,
        );
        while next <= reached {
            let records = read(&log, next, reached + 1).await?;
            let Some(last) = records.last() else {
                return Err(io::Error::other(format!("log entry {next} is missing")));
            };
            next = last.index + 1;
            for record in records {
                if self.replay(record).await?.is_none() {
                    return Ok(false);
                }
                // The heartbeats of all groups are handled on this executor.
                tokio::task::yield_now().await;
            }
            if self.call("flush", next, |machine| machine.flush()).is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Replays one log entry. Returns `None` if the state machine halted on it.
    async fn replay(&mut self, record: LogRecord) -> io::Result<Option<()>> {
        let at = LogPosition { index: record.index, term: record.term };
        let body = record_body(record)?;
        let Some(command) = body.command() else {
            return Ok(Some(()));
        };
        if self.is_skipped(at.index) {
            return Ok(self.call("on_skipped", at.index, |machine| machine.on_skipped(at, command)));
        }
        if !self.prefetch(at, command).await? {
            return Ok(None);
        }
        let applied = self.call("apply", at.index, |machine| machine.apply(at, command));
        Ok(applied.map(drop))
    }
}
