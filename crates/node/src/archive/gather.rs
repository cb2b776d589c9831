//! Repairs a range that no single archive has intact by combining the readable records of all
//! members.
//!
//! Local records are discarded or replaced only if the combined hashes match the digest that the
//! cell agreed on. Records are declared lost only after every other member has responded and has
//! written and evicted the whole range. The exception is an unreachable member that an operator has
//! decommissioned. A range that the other members dropped to stay within their size cap is neither
//! lost nor missing, and is dropped locally too.
//!
//! The `merge` module combines the responses, and `anti_entropy` schedules repairs.

use std::collections::{BTreeSet, VecDeque};

use domain::cell::archive::ArchivedRange;
use domain::ids::NodeId;
use futures::future::join_all;
use store::archive::{Hashed, Sealing};

use super::CellArchive;
use super::checked::Folded;
use super::mend::Mended;
use super::merge::{Losses, Merge, Merged, Plan, Word};
use super::repair::is_kept;

/// Outcome of a repair from all members.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Gathered {
    /// No records are lost. The value says how far the repair got.
    Mended(Mended),
    /// All records are stored locally except these, which no archive can read.
    AllButLost(Losses),
}

/// Cursor over the record hashes of one member's archive.
struct Side {
    /// The member's node ID, or `None` for the local archive.
    peer: Option<u64>,
    ahead: VecDeque<Hashed>,
    next: Option<Sealing>,
    /// True if the member has answered every request so far and will write no further records of
    /// the range.
    current: bool,
    /// The log index up to which the member last reported dropping records for lack of space, or
    /// `None` if it is unreachable.
    dropped_upto: Option<u64>,
}

impl Side {
    fn new(peer: Option<u64>, begin: Sealing) -> Self {
        Self {
            peer,
            ahead: VecDeque::new(),
            next: Some(begin),
            current: true,
            dropped_upto: Some(0),
        }
    }

    /// Consumes and returns this archive's status for the record at `at`, which must be the lowest
    /// position among all cursors.
    fn word(&mut self, at: Sealing) -> Word {
        match self.ahead.pop_front_if(|hashed| hashed.at == at) {
            None => Word::Unknown,
            Some(Hashed { hash: None, .. }) => Word::Damaged,
            Some(Hashed {
                hash: Some(hash), ..
            }) => Word::Reads(hash),
        }
    }
}

impl CellArchive {
    /// Repairs the part of a range after the verified prefix `before`, using the records of all
    /// members.
    pub(super) async fn gather(
        &self,
        range: &ArchivedRange,
        before: Folded,
    ) -> Result<Gathered, String> {
        let peers = self.peers();
        let begin = Sealing::last_of(before.upto);
        let others = peers.iter().map(|peer| Some(*peer));
        let sides = std::iter::once(None).chain(others);
        let mut sides: Vec<Side> = sides.map(|of| Side::new(of, begin)).collect();
        let merged = self.merge(range, before, &mut sides).await?;
        let (plan, losses) = match merged {
            Merged::Whole(plan) => (plan, None),
            _ if is_dropped(range, &sides, |peer| self.is_peer_lost(peer)) => {
                self.forgo(range).await?;
                return Ok(Gathered::Mended(Mended::NotKept));
            }
            Merged::WithLosses(plan, losses)
                if sides.iter().all(|side| self.has_spoken(range, side)) =>
            {
                (plan, Some(losses))
            }
            Merged::WithLosses(..) => {
                let silent = sides.iter().filter(|side| side.dropped_upto.is_none());
                let silent: BTreeSet<u64> = silent.filter_map(|side| side.peer).collect();
                self.shared.checked.lock().waits_for(range, silent);
                return Err("no reachable archive has the whole range, and some members are unreachable".to_owned());
            }
            Merged::Contradicts => return Err("the archives have conflicting records".to_owned()),
        };
        let more = plan.more;
        if !self.carry_out(range, plan, &peers).await? {
            return Ok(Gathered::Mended(Mended::NotKept));
        }
        Ok(match (more, losses) {
            (true, _) => Gathered::Mended(Mended::Partly),
            (false, None) => Gathered::Mended(Mended::Wholly),
            (false, Some(losses)) => Gathered::AllButLost(losses),
        })
    }

    async fn merge(
        &self,
        range: &ArchivedRange,
        before: Folded,
        sides: &mut [Side],
    ) -> Result<Merged, String> {
        let mut merge = Merge::new(sides.len(), before);
        loop {
            let refills = sides.iter_mut().map(|side| self.refill(range, side));
            for refilled in join_all(refills).await {
                refilled?;
            }
            let fronts = sides.iter().filter_map(|side| side.ahead.front());
            let Some(at) = fronts.map(|hashed| hashed.at).min() else {
                return Ok(merge.end(range));
            };
            let words = sides.iter_mut().map(|side| side.word(at));
            merge.step(at, words.collect());
            if merge.is_too_long(range) {
                return Ok(Merged::Contradicts);
            }
        }
    }

    /// Fetches the next page of hashes if the cursor's buffer is empty. If a peer fails, the repair
    /// continues without it.
    async fn refill(&self, range: &ArchivedRange, side: &mut Side) -> Result<(), String> {
        while let Some(after) = side.next.filter(|_| side.ahead.is_empty()) {
            let page = match side.peer {
                None => self.our_hashes(range, after).await?,
                Some(peer) => match self.their_hashes(range, peer, after).await {
                    Ok(page) => {
                        side.current &= page.current;
                        side.dropped_upto = Some(page.dropped_upto);
                        page.hashes
                    }
                    Err(reason) => {
                        tracing::debug!(peer, reason, "skipping a peer's archive during repair");
                        (side.next, side.current) = (None, false);
                        side.dropped_upto = None;
                        return Ok(());
                    }
                },
            };
            side.next = page.next;
            side.ahead.extend(page.hashes);
        }
        Ok(())
    }

    /// Returns true if a member can contribute no further records to the range.
    ///
    /// An unreachable member may come back with the only readable copy, so the repair waits for it
    /// until an operator decommissions it. A decommissioned node may still be alive and merely slow
    /// or rebuilding its index. It is therefore ignored only once it is disconnected and an earlier
    /// attempt has also waited for it.
    fn has_spoken(&self, range: &ArchivedRange, side: &Side) -> bool {
        let is_gone = |peer| {
            let was_awaited = self.shared.checked.lock().was_awaited(range, peer);
            was_awaited && self.is_taken_out(peer) && !self.shared.of.doors.is_connected(peer)
        };
        side.current || (side.dropped_upto.is_none() && side.peer.is_some_and(is_gone))
    }

    /// Returns true if an operator has removed the member or is decommissioning it.
    fn is_taken_out(&self, peer: u64) -> bool {
        let control = self.shared.of.control.latest();
        let node = control.nodes.get(&NodeId(peer));
        node.is_none_or(|node| !node.stays())
    }

    /// Returns true if the member is decommissioned or its site is down, so that it may never
    /// respond again.
    fn is_peer_lost(&self, peer: u64) -> bool {
        let control = self.shared.of.control.latest();
        self.is_taken_out(peer) || control.is_down_at(NodeId(peer))
    }

    /// Marks a range as dropped locally because the other members have dropped it. A node that
    /// joined later could never obtain it.
    async fn forgo(&self, range: &ArchivedRange) -> Result<(), String> {
        let (store, cell) = (&self.shared.of.store, self.shared.cell.0);
        let noted = store.forgo(cell, range.upto.0).await;
        noted.map_err(|error| error.to_string())?;
        tracing::info!(
            cell,
            upto = range.upto.0,
            "the other members dropped archive records up to this index for lack of space; this \
             node will not retain them either"
        );
        Ok(())
    }

    /// Applies a repair plan. Returns false if the range was dropped for lack of space in the
    /// meantime.
    async fn carry_out(
        &self,
        range: &ArchivedRange,
        plan: Plan,
        peers: &[u64],
    ) -> Result<bool, String> {
        if !self.keeps(range) {
            return Ok(false);
        }
        for at in plan.surplus {
            let discarded = self.discard(at, at).await;
            discarded.map_err(|error| error.to_string())?;
        }
        for (side, wanted) in plan.wanted {
            // Index 0 is the local archive, from which nothing is fetched.
            let peer = side.checked_sub(1).and_then(|at| peers.get(at));
            let Some(peer) = peer else { continue };
            if !self.take(range, *peer, wanted).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Returns true if more than half of the other members respond and all of them have dropped the
/// range for lack of space.
///
/// A member that is temporarily unreachable makes this false, so it is queried again later. A lost
/// member is ignored, because its replacement must make progress without it.
fn is_dropped(range: &ArchivedRange, sides: &[Side], is_lost: impl Fn(u64) -> bool) -> bool {
    let (mut others, mut dropped) = (0, 0);
    for side in sides {
        let Some(peer) = side.peer else { continue };
        others += 1;
        match side.dropped_upto {
            Some(upto) if is_kept(range, upto) => return false,
            Some(_) => dropped += 1,
            None if is_lost(peer) => {}
            None => return false,
        }
    }
    dropped * 2 > others
}

#[cfg(test)]
mod tests {
    use super::super::ten_behind;
    use super::*;

    #[test]
    fn range_is_dropped_when_a_responding_majority_all_dropped_it() {
        let range = ten_behind(10);
        let dropped = |others: &[Option<u64>]| {
            let side = |(peer, dropped_upto): (u64, &Option<u64>)| Side {
                dropped_upto: *dropped_upto,
                ..Side::new(Some(peer), Sealing::default())
            };
            let ours = Side::new(None, Sealing::default());
            let others = (1..).zip(others).map(side);
            let sides: Vec<Side> = std::iter::once(ours).chain(others).collect();
            is_dropped(&range, &sides, |peer| peer == 1)
        };
        assert!(dropped(&[Some(20), Some(30)]));
        assert!(dropped(&[None, Some(20), Some(30)]), "the lost member is ignored");
        assert!(!dropped(&[None, Some(20)]), "the unreachable member may still have the range");
        let silent = [Some(20), None, Some(30)];
        assert!(!dropped(&silent), "the second member must be queried again");
        assert!(!dropped(&[Some(20), Some(10)]), "the second member retains the range");
        assert!(!dropped(&[]));
    }
}
