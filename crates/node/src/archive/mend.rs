//! Repairs an archive range from a single peer.
//!
//! The repair first reads all record hashes of the range from the peer. Nothing changes locally
//! unless they match the digest that the cell agreed on. It then discards the local records that
//! differ, and accepts only records from the peer that have exactly the expected hashes. The
//! `anti_entropy` module schedules repairs.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use domain::cell::archive::ArchivedRange;
use pb::raft::v1::{ArchiveCopyRequest, ArchiveHashesRequest, forward_answer, forward_call};
use store::archive::{HASHES_MAX, Hash16, Hashed, Hashes, Record, Sealing, chain_step};

use super::CellArchive;
use super::checked::Folded;
use super::record::of_bytes;

/// Timeout for fetching one page from a peer.
const PAGE_WAIT: Duration = Duration::from_secs(5);
/// Maximum number of differences that one attempt repairs. At about 40 bytes each, they take 2.5
/// MiB. The next attempt handles the rest.
const DIFFERENCES_MAX: usize = 65_536;

/// How much of a range was repaired.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Mended {
    /// All differences were repaired.
    Wholly,
    /// The attempt reached its limit, and more differences remain.
    Partly,
    /// The repair stopped because the range was dropped for lack of space in the meantime.
    NotKept,
}

/// One page of record hashes from a peer.
pub(super) struct TheirPage {
    pub(super) hashes: Hashes,
    /// True if the peer has evicted the entire requested range, so it will not write any further
    /// records of it.
    pub(super) current: bool,
    /// The peer has dropped the records sealed up to this log index for lack of space.
    pub(super) dropped_upto: u64,
}

/// Differences between the local archive and a peer's correct copy.
#[derive(Debug, Default, PartialEq, Eq)]
struct Differences {
    /// Records to fetch, with their expected hashes.
    wanted: BTreeMap<Sealing, Hash16>,
    /// Runs of local records to discard, each given by its first and last position.
    surplus: Vec<(Sealing, Sealing)>,
    /// True if there are more differences than one attempt can hold.
    more: bool,
}

/// State of an ordered comparison of local and peer hashes.
struct Walk {
    digest: Hash16,
    count: u64,
    found: Differences,
    /// True if the previous record was also surplus, so that its run can be extended.
    in_surplus: bool,
}

impl Walk {
    /// Starts a comparison after the verified prefix `before`.
    fn new(before: Folded) -> Self {
        Self {
            digest: before.digest,
            count: before.count,
            found: Differences::default(),
            in_surplus: false,
        }
    }

    /// Processes the next record from one side, or from both if they have the same position.
    fn step(&mut self, theirs: Option<(Sealing, Hash16)>, ours: Option<Hashed>) {
        if let Some((at, hash)) = theirs {
            self.digest = chain_step(self.digest, hash);
            self.count += 1;
            if ours.and_then(|ours| ours.hash) != Some(hash) {
                self.want(at, hash);
            }
        }
        // A damaged record needs no discard, because appending the correct one replaces it.
        let differs = |ours: &Hashed| match theirs {
            Some((_, hash)) => ours.hash.is_some_and(|own| own != hash),
            None => true,
        };
        match ours.filter(differs) {
            Some(ours) => self.gives_way(ours.at),
            None => self.in_surplus = false,
        }
    }

    fn want(&mut self, at: Sealing, hash: Hash16) {
        match self.found.wanted.len() < DIFFERENCES_MAX {
            true => drop(self.found.wanted.insert(at, hash)),
            false => self.found.more = true,
        }
    }

    fn gives_way(&mut self, at: Sealing) {
        let surplus = &mut self.found.surplus;
        if self.in_surplus
            && let Some((_, last)) = surplus.last_mut()
        {
            *last = at;
        } else if surplus.len() < DIFFERENCES_MAX {
            surplus.push((at, at));
            self.in_surplus = true;
        } else {
            self.found.more = true;
        }
    }
}

impl CellArchive {
    /// Repairs a range from one peer. Fails if the peer's copy does not match the agreed digest.
    pub(super) async fn mend(&self, range: &ArchivedRange, peer: u64) -> Result<Mended, String> {
        let Differences {
            wanted,
            surplus,
            more,
        } = self.compare(range, peer).await?;
        if !self.keeps(range) {
            return Ok(Mended::NotKept);
        }
        for (from, to) in surplus {
            let discarded = self.discard(from, to).await;
            discarded.map_err(|error| error.to_string())?;
        }
        Ok(match self.take(range, peer, wanted).await? {
            false => Mended::NotKept,
            true if more => Mended::Partly,
            true => Mended::Wholly,
        })
    }

    /// Fetches the `wanted` records from a peer, checks each against its hash and appends it.
    /// Returns false if the range was dropped for lack of space in the meantime.
    pub(super) async fn take(
        &self,
        range: &ArchivedRange,
        peer: u64,
        mut wanted: BTreeMap<Sealing, Hash16>,
    ) -> Result<bool, String> {
        while let Some((&first, _)) = wanted.first_key_value() {
            if !self.keeps(range) {
                return Ok(false);
            }
            let page = self.page(range, peer, first).await?;
            let before = wanted.len();
            let mut taken = page;
            taken.retain(|record| {
                let at = record.sealing();
                let is_wanted = wanted.get(&at) == Some(&record.blob_hash());
                is_wanted && wanted.remove(&at).is_some()
            });
            if wanted.len() == before || wanted.contains_key(&first) {
                return Err("the peer did not send a record whose hash it listed".to_owned());
            }
            let appended = self.append(taken).await;
            appended.map_err(|error| error.to_string())?;
        }
        Ok(true)
    }

    /// Compares the local copy of a range with a peer's, starting after the verified prefix. Fails
    /// if the peer's copy does not match the agreed digest.
    async fn compare(&self, range: &ArchivedRange, peer: u64) -> Result<Differences, String> {
        let before = self.shared.checked.lock().folded_upto(range);
        let mut walk = Walk::new(before);
        let begin = Some(Sealing::last_of(before.upto));
        let (mut theirs, mut their_next) = (VecDeque::new(), begin);
        let (mut ours, mut our_next) = (VecDeque::new(), begin);
        loop {
            while let Some(after) = their_next.filter(|_| theirs.is_empty()) {
                let page = self.their_hashes(range, peer, after).await?.hashes;
                if page.hashes.iter().any(|hashed| hashed.hash.is_none()) {
                    return Err("the peer's copy of the range is also damaged".to_owned());
                }
                their_next = page.next;
                theirs.extend(page.hashes);
            }
            while let Some(after) = our_next.filter(|_| ours.is_empty()) {
                let page = self.our_hashes(range, after).await?;
                our_next = page.next;
                ours.extend(page.hashes);
            }
            let (their, our): (Option<&Hashed>, Option<&Hashed>) = (theirs.front(), ours.front());
            let order = match (their, our) {
                (None, None) => break,
                (Some(their), Some(our)) => their.at.cmp(&our.at),
                (Some(_), None) => std::cmp::Ordering::Less,
                (None, Some(_)) => std::cmp::Ordering::Greater,
            };
            let their = theirs.pop_front_if(|_| order.is_le());
            let our = ours.pop_front_if(|_| order.is_ge());
            walk.step(their.and_then(|their| Some((their.at, their.hash?))), our);
            if walk.count > range.count {
                break;
            }
        }
        match walk.digest == range.digest.0 && walk.count == range.count {
            true => Ok(walk.found),
            false => Err("the peer's copy of the range does not match the agreed digest".to_owned()),
        }
    }

    pub(super) async fn our_hashes(
        &self,
        range: &ArchivedRange,
        after: Sealing,
    ) -> Result<Hashes, String> {
        let (store, cell) = (&self.shared.of.store, self.shared.cell.0);
        let page = store.hashes(cell, after, range.upto.0).await;
        page.map_err(|error| error.to_string())
    }

    pub(super) async fn their_hashes(
        &self,
        range: &ArchivedRange,
        peer: u64,
        after: Sealing,
    ) -> Result<TheirPage, String> {
        let request = forward_call::Request::ArchiveHashes(ArchiveHashesRequest {
            sealed: after.sealed,
            conversation: after.conversation,
            upto: range.upto.0,
        });
        let answer = self.ask_peer(peer, request, PAGE_WAIT).await;
        let Some(forward_answer::Response::ArchiveHashes(page)) = answer else {
            return Err("the peer did not respond".to_owned());
        };
        let next = Sealing {
            sealed: page.sealed,
            conversation: page.conversation,
        };
        let read = |hash: &pb::raft::v1::ArchiveHash| {
            let at = Sealing {
                sealed: hash.sealed,
                conversation: hash.conversation,
            };
            let hash = match hash.hash.is_empty() {
                true => None,
                false => Some(hash.hash.as_ref().try_into().ok()?),
            };
            Some(Hashed { at, hash })
        };
        let hashes: Option<Vec<Hashed>> = page.hashes.iter().map(read).collect();
        let hashes = hashes.filter(|hashes| {
            let rise = hashes.windows(2).all(|pair| pair[0].at < pair[1].at);
            let behind = hashes.first().is_none_or(|first| first.at > after);
            let within = hashes
                .last()
                .is_none_or(|last| last.at.sealed <= range.upto.0);
            let goes_on = !page.more || hashes.last().is_none_or(|last| last.at <= next);
            rise && behind && within && goes_on && hashes.len() <= HASHES_MAX
        });
        Ok(TheirPage {
            hashes: Hashes {
                hashes: hashes.ok_or("the peer sent an invalid page of hashes")?,
                next: Some(next).filter(|next| page.more && *next > after),
            },
            current: page.current,
            dropped_upto: page.dropped_upto,
        })
    }

    /// Fetches one page of records from a peer, starting at `first`.
    async fn page(
        &self,
        range: &ArchivedRange,
        peer: u64,
        first: Sealing,
    ) -> Result<Vec<Record>, String> {
        let after = first.before().unwrap_or_default();
        let request = forward_call::Request::ArchiveCopy(ArchiveCopyRequest {
            sealed: after.sealed,
            conversation: after.conversation,
            upto: range.upto.0,
        });
        let answer = self.ask_peer(peer, request, PAGE_WAIT).await;
        let Some(forward_answer::Response::ArchiveCopied(page)) = answer else {
            return Err("the peer did not respond".to_owned());
        };
        let ours = |record: &Record| record.cell == self.shared.cell.0;
        let records: Option<Vec<Record>> = page.records.into_iter().map(of_bytes).collect();
        let records = records.filter(|records| records.iter().all(ours));
        records.ok_or_else(|| "the peer sent an invalid record or one from another cell".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(sealed: u64) -> Sealing {
        Sealing {
            sealed,
            conversation: 1,
        }
    }

    fn ours(sealed: u64, hash: Option<u8>) -> Option<Hashed> {
        Some(Hashed {
            at: at(sealed),
            hash: hash.map(|byte| [byte; 16]),
        })
    }

    fn theirs(sealed: u64, hash: u8) -> Option<(Sealing, Hash16)> {
        Some((at(sealed), [hash; 16]))
    }

    #[test]
    fn missing_and_damaged_records_are_fetched_and_conflicting_ones_discarded() {
        let mut walk = Walk::new(Folded::none(0));
        walk.step(theirs(1, 1), ours(1, Some(1)));
        walk.step(theirs(2, 2), None);
        walk.step(theirs(3, 3), ours(3, None));
        walk.step(theirs(4, 4), ours(4, Some(9)));
        let wanted: Vec<u64> = walk.found.wanted.keys().map(|at| at.sealed).collect();
        assert_eq!(wanted, [2, 3, 4]);
        assert_eq!(walk.found.surplus, [(at(4), at(4))]);
        let all = (1..=4).fold([0; 16], |digest, byte| chain_step(digest, [byte; 16]));
        assert_eq!(
            (walk.digest, walk.count),
            (all, 4),
            "only the peer's hashes contribute to the digest"
        );
    }

    #[test]
    fn adjacent_surplus_records_form_one_run() {
        let mut walk = Walk::new(Folded::none(0));
        walk.step(None, ours(1, Some(1)));
        walk.step(theirs(2, 2), ours(2, Some(9)));
        walk.step(theirs(3, 3), ours(3, Some(3)));
        walk.step(None, ours(4, None));
        assert_eq!(walk.found.surplus, [(at(1), at(2)), (at(4), at(4))]);
    }
}
