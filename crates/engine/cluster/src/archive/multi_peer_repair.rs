//! Repairs a range (one day's batch) of archived conversations that no single node has intact, by
//! combining the readable records of all members of the cell.
//!
//! Local records are discarded or replaced only if the combined hashes match the digest that the
//! cell agreed on. Records are declared lost only after every other member has responded and has
//! written and evicted the whole range. The exception is an unreachable member that an operator has
//! decommissioned. A range that the other members dropped to stay within their size cap is neither
//! lost nor missing, and is dropped locally too.
//!
//! The `merge` module combines the responses, and `anti_entropy` schedules repairs.

use std::collections::{BTreeSet, VecDeque};

use acd::archive::ArchivedRange;
use futures::future::join_all;
use storage::archive::{RecordHash, SealPosition};
use types::ids::{CellId, NodeId};

use super::CellArchive;
use super::anti_entropy::is_retained;
use super::merge::{LostRecords, MergeOutcome, RangeMerger, RecordStatus, RepairPlan};
use super::peer_repair::RepairOutcome;
use super::verified_ranges::VerifiedPrefix;

/// Outcome of repairing the local archive from the combined archives of all members of the cell.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum MultiPeerOutcome {
    /// No records are lost. The value says how far the repair got.
    Repaired(RepairOutcome),
    /// All records are stored locally except these, which no archive can read.
    WithLosses(LostRecords),
}

/// Cursor over the record hashes of one member's archive.
struct HashCursor {
    /// The member's node ID, or `None` for the local archive.
    peer: Option<u64>,
    buffered: VecDeque<RecordHash>,
    next: Option<SealPosition>,
    /// True if the member has answered every request so far and will archive no further records in
    /// the range that is being repaired.
    is_final: bool,
    /// The log index up to which the member last reported dropping records for lack of space, or
    /// `None` if it is unreachable.
    dropped_upto: Option<u64>,
}

impl HashCursor {
    fn new(peer: Option<u64>, begin: SealPosition) -> Self {
        Self {
            peer,
            buffered: VecDeque::new(),
            next: Some(begin),
            is_final: true,
            dropped_upto: Some(0),
        }
    }

    /// Consumes and returns this archive's status for the record at `at`, which must be the lowest
    /// position among all cursors.
    fn take_status(&mut self, at: SealPosition) -> RecordStatus {
        match self.buffered.pop_front_if(|hashed| hashed.at == at) {
            None => RecordStatus::Absent,
            Some(RecordHash { hash: None, .. }) => RecordStatus::Damaged,
            Some(RecordHash { hash: Some(hash), .. }) => RecordStatus::Readable(hash),
        }
    }
}

impl CellArchive {
    /// Repairs a range of archived conversations from the records of all members, skipping the
    /// already verified prefix `before`.
    pub(super) async fn repair_from_all_peers(
        &self,
        range: &ArchivedRange,
        before: VerifiedPrefix,
    ) -> Result<MultiPeerOutcome, String> {
        let peers = self.peers();
        let begin = SealPosition::last_of(before.upto);
        let others = peers.iter().map(|peer| Some(*peer));
        let cursors = std::iter::once(None).chain(others);
        let mut cursors: Vec<HashCursor> = cursors.map(|of| HashCursor::new(of, begin)).collect();
        let merged = self.merge_hashes(range, before, &mut cursors).await?;
        let (plan, losses) = match merged {
            MergeOutcome::Complete(plan) => (plan, None),
            _ if is_dropped(range, &cursors, |peer| self.is_peer_lost(peer)) => {
                self.mark_dropped(range).await?;
                return Ok(MultiPeerOutcome::Repaired(RepairOutcome::Dropped));
            }
            MergeOutcome::WithLosses(plan, losses)
                if cursors.iter().all(|cursor| self.is_exhausted(range, cursor)) =>
            {
                (plan, Some(losses))
            }
            MergeOutcome::WithLosses(..) => {
                let unreachable = cursors.iter().filter(|cursor| cursor.dropped_upto.is_none());
                let unreachable: BTreeSet<u64> =
                    unreachable.filter_map(|cursor| cursor.peer).collect();
                self.shared.verified.lock().set_awaited(range, unreachable);
                return Err(
                    "no reachable archive has the whole range, and some members are unreachable"
                        .to_owned(),
                );
            }
            MergeOutcome::Conflict => {
                return Err("the archives have conflicting records".to_owned());
            }
        };
        let more = plan.more;
        if !self.apply_repair_plan(range, plan, &peers).await? {
            return Ok(MultiPeerOutcome::Repaired(RepairOutcome::Dropped));
        }
        Ok(match (more, losses) {
            (true, _) => MultiPeerOutcome::Repaired(RepairOutcome::Partial),
            (false, None) => MultiPeerOutcome::Repaired(RepairOutcome::Complete),
            (false, Some(losses)) => MultiPeerOutcome::WithLosses(losses),
        })
    }

    async fn merge_hashes(
        &self,
        range: &ArchivedRange,
        before: VerifiedPrefix,
        cursors: &mut [HashCursor],
    ) -> Result<MergeOutcome, String> {
        let mut merge = RangeMerger::new(cursors.len(), before);
        loop {
            let refills = cursors.iter_mut().map(|cursor| self.refill(range, cursor));
            for refilled in join_all(refills).await {
                refilled?;
            }
            let fronts = cursors.iter().filter_map(|cursor| cursor.buffered.front());
            let Some(at) = fronts.map(|hashed| hashed.at).min() else {
                return Ok(merge.finish(range));
            };
            let statuses = cursors.iter_mut().map(|cursor| cursor.take_status(at));
            merge.step(at, statuses.collect());
            if merge.is_too_long(range) {
                return Ok(MergeOutcome::Conflict);
            }
        }
    }

    /// Fetches the next page of hashes if the cursor's buffer is empty. If a peer fails, the repair
    /// continues without it.
    async fn refill(&self, range: &ArchivedRange, cursor: &mut HashCursor) -> Result<(), String> {
        while let Some(after) = cursor.next.filter(|_| cursor.buffered.is_empty()) {
            let page = match cursor.peer {
                None => self.local_hashes(range, after).await?,
                Some(peer) => match self.peer_hashes(range, peer, after).await {
                    Ok(page) => {
                        cursor.is_final &= page.is_final;
                        cursor.dropped_upto = Some(page.dropped_upto);
                        page.hashes
                    }
                    Err(reason) => {
                        tracing::debug!(peer, reason, "skipping a peer's archive during repair");
                        (cursor.next, cursor.is_final) = (None, false);
                        cursor.dropped_upto = None;
                        return Ok(());
                    }
                },
            };
            cursor.next = page.next;
            cursor.buffered.extend(page.hashes);
        }
        Ok(())
    }

    /// Returns true if a member can contribute no further records to the range.
    ///
    /// An unreachable member may come back with the only readable copy, so the repair waits for it
    /// until an operator decommissions it. A decommissioned node may still be alive and merely slow
    /// or rebuilding its index. It is therefore ignored only once it is disconnected and an earlier
    /// attempt has also waited for it.
    fn is_exhausted(&self, range: &ArchivedRange, cursor: &HashCursor) -> bool {
        let is_gone = |peer| {
            let was_awaited = self.shared.verified.lock().was_awaited(range, peer);
            was_awaited
                && self.is_decommissioned(peer)
                && !self.shared.node_archive.forwarder.is_connected(peer)
        };
        cursor.is_final || (cursor.dropped_upto.is_none() && cursor.peer.is_some_and(is_gone))
    }

    /// Returns true if an operator has removed the member or is decommissioning it.
    fn is_decommissioned(&self, peer: u64) -> bool {
        let control = self.shared.node_archive.control.latest();
        let node = control.nodes.get(&NodeId(peer));
        node.is_none_or(|node| !node.is_active())
    }

    /// Returns true if the member is decommissioned or its site is down. In either case it may
    /// never respond again.
    fn is_peer_lost(&self, peer: u64) -> bool {
        let control = self.shared.node_archive.control.latest();
        self.is_decommissioned(peer) || control.is_site_down(NodeId(peer))
    }

    /// Marks a range of archived conversations as dropped locally, because the other members have
    /// dropped it for lack of space. A node that joined later could never obtain it.
    async fn mark_dropped(&self, range: &ArchivedRange) -> Result<(), String> {
        let (store, cell) = (&self.shared.node_archive.store, self.shared.cell.0);
        let result = store.mark_evicted(cell, range.upto.0).await;
        result.map_err(|error| error.to_string())?;
        tracing::info!(
            cell = CellId(cell).name(),
            upto = range.upto.0,
            "the other members dropped archive records up to this index for lack of space; this \
             node will not retain them either"
        );
        Ok(())
    }

    /// Fetches and discards archive records as the repair plan specifies. Returns false if the
    /// range under repair was dropped for lack of space in the meantime.
    async fn apply_repair_plan(
        &self,
        range: &ArchivedRange,
        plan: RepairPlan,
        peers: &[u64],
    ) -> Result<bool, String> {
        if !self.retains(range) {
            return Ok(false);
        }
        for at in plan.surplus {
            let discarded = self.discard(at, at).await;
            discarded.map_err(|error| error.to_string())?;
        }
        for (cursor, wanted) in plan.wanted {
            // Index 0 is the local archive, from which nothing is fetched.
            let peer = cursor.checked_sub(1).and_then(|at| peers.get(at));
            let Some(peer) = peer else { continue };
            if !self.fetch_records(range, *peer, wanted).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Returns true if more than half of the other members respond and all of them have dropped this
/// range of archived conversations for lack of space.
///
/// A member that is temporarily unreachable makes this false, so it is queried again later. A
/// member that is decommissioned or whose site is down is ignored, because its replacement must
/// make progress without it.
fn is_dropped(
    range: &ArchivedRange,
    cursors: &[HashCursor],
    is_lost: impl Fn(u64) -> bool,
) -> bool {
    let (mut others, mut dropped) = (0, 0);
    for cursor in cursors {
        let Some(peer) = cursor.peer else { continue };
        others += 1;
        match cursor.dropped_upto {
            Some(upto) if is_retained(range, upto) => return false,
            Some(_) => dropped += 1,
            None if is_lost(peer) => {}
            None => return false,
        }
    }
    dropped * 2 > others
}

#[cfg(test)]
mod tests {
    use super::super::test_range;
    use super::*;

    #[test]
    fn range_is_dropped_when_a_responding_majority_all_dropped_it() {
        let range = test_range(10);
        let dropped = |others: &[Option<u64>]| {
            let cursor = |(peer, dropped_upto): (u64, &Option<u64>)| HashCursor {
                dropped_upto: *dropped_upto,
                ..HashCursor::new(Some(peer), SealPosition::default())
            };
            let local = HashCursor::new(None, SealPosition::default());
            let others = (1..).zip(others).map(cursor);
            let cursors: Vec<HashCursor> = std::iter::once(local).chain(others).collect();
            is_dropped(&range, &cursors, |peer| peer == 1)
        };
        assert!(dropped(&[Some(20), Some(30)]));
        assert!(dropped(&[None, Some(20), Some(30)]), "the lost member is ignored");
        assert!(!dropped(&[None, Some(20)]), "the unreachable member may still have the range");
        let unreachable = [Some(20), None, Some(30)];
        assert!(!dropped(&unreachable), "the second member must be queried again");
        assert!(!dropped(&[Some(20), Some(10)]), "the second member retains the range");
        assert!(!dropped(&[]));
    }
}
