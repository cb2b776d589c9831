//! Repairs a range (one day's batch) of archived conversations from a single peer.
//!
//! The repair first reads all record hashes of the range from the peer. Nothing changes locally
//! unless they match the digest that the cell agreed on. It then discards the local records that
//! differ, and accepts only records from the peer that have exactly the expected hashes. The
//! `anti_entropy` module schedules repairs.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use acd::archive::ArchivedRange;
use proto_internal::raft::v1::{ArchiveCopyRequest, ArchiveHashesRequest};
use storage::archive::{
    APPEND_BYTES_MAX, APPEND_RECORDS_MAX, ArchiveRecord, BLOB_BYTES_MAX, HASHES_MAX, Hash16,
    PAGE_BYTES_MAX, PAGE_RECORDS_MAX, RecordHash, RecordHashPage, SealPosition, chain_step,
};

use super::CellArchive;
use super::record::decode_record;
use super::verified_ranges::VerifiedPrefix;

/// Timeout for fetching one page of hashes from a peer.
const HASHES_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for fetching one page of records, which can consist of the largest conversation. A
/// broken connection ends the call sooner.
const RECORDS_TIMEOUT: Duration = raft::transfer_time(BLOB_BYTES_MAX);
const _: () = assert!(BLOB_BYTES_MAX + PAGE_BYTES_MAX <= crate::forward::link::FRAME_BYTES_MAX);
// Each page is stored with one append.
const _: () = assert!(PAGE_BYTES_MAX <= APPEND_BYTES_MAX && PAGE_RECORDS_MAX <= APPEND_RECORDS_MAX);
/// Maximum number of records that differ from the peer's that one attempt repairs. At about 40
/// bytes each, they take 2.5 MiB. The next attempt handles the rest.
const DIFFERENCES_MAX: usize = 65_536;

/// How much of a range of archived conversations was repaired.
#[derive(Debug, PartialEq, Eq)]
pub enum RepairOutcome {
    /// All differences were repaired.
    Complete,
    /// The attempt reached `DIFFERENCES_MAX`, and more differences remain.
    Partial,
    /// The repair stopped because the range was dropped for lack of space in the meantime.
    Dropped,
}

/// One page of record hashes from a peer.
pub(super) struct PeerHashPage {
    pub(super) hashes: RecordHashPage,
    /// True if the peer has evicted all conversations of the requested range from memory, so it
    /// will not archive any further records in that range.
    pub(super) is_final: bool,
    /// For lack of space, the peer has dropped the conversations that were sealed (made immutable)
    /// up to this log index.
    pub(super) dropped_upto: u64,
}

/// Differences between the local archive and a peer's correct copy.
#[derive(Debug, Default, PartialEq, Eq)]
struct RangeDiff {
    /// Records to fetch, with their expected hashes.
    wanted: BTreeMap<SealPosition, Hash16>,
    /// Runs of local records to discard, each given by its first and last position.
    surplus: Vec<(SealPosition, SealPosition)>,
    /// True if there are more differences than one repair attempt can track, so another attempt is
    /// needed.
    more: bool,
}

/// State of an ordered comparison of local and peer hashes.
struct DiffBuilder {
    digest: Hash16,
    count: u64,
    diff: RangeDiff,
    /// True if the previous local record is also to be discarded, so that the last run in `surplus`
    /// can be extended.
    in_surplus: bool,
}

impl DiffBuilder {
    /// Starts a comparison that skips `before`, the leading part of the range that is already
    /// verified.
    fn new(before: VerifiedPrefix) -> Self {
        Self {
            digest: before.digest,
            count: before.count,
            diff: RangeDiff::default(),
            in_surplus: false,
        }
    }

    /// Processes the next record from one side, or from both if they have the same position.
    fn step(&mut self, remote: Option<(SealPosition, Hash16)>, local: Option<RecordHash>) {
        if let Some((at, hash)) = remote {
            self.digest = chain_step(self.digest, hash);
            self.count += 1;
            if local.and_then(|local| local.hash) != Some(hash) {
                self.want(at, hash);
            }
        }
        // A damaged record needs no discard, because appending the correct one replaces it.
        let differs = |local: &RecordHash| match remote {
            Some((_, hash)) => local.hash.is_some_and(|own| own != hash),
            None => true,
        };
        match local.filter(differs) {
            Some(local) => self.mark_surplus(local.at),
            None => self.in_surplus = false,
        }
    }

    fn want(&mut self, at: SealPosition, hash: Hash16) {
        if self.diff.wanted.len() < DIFFERENCES_MAX {
            self.diff.wanted.insert(at, hash);
        } else {
            self.diff.more = true;
        }
    }

    fn mark_surplus(&mut self, at: SealPosition) {
        let surplus = &mut self.diff.surplus;
        if self.in_surplus
            && let Some((_, last)) = surplus.last_mut()
        {
            *last = at;
        } else if surplus.len() < DIFFERENCES_MAX {
            surplus.push((at, at));
            self.in_surplus = true;
        } else {
            self.diff.more = true;
        }
    }
}

impl CellArchive {
    /// Repairs a range of archived conversations from one peer. Fails if the peer's copy does not
    /// match the digest that the cell recorded.
    pub async fn repair_from_peer(
        &self,
        range: &ArchivedRange,
        peer: u64,
    ) -> Result<RepairOutcome, String> {
        let RangeDiff { wanted, surplus, more } = self.diff_with_peer(range, peer).await?;
        if !self.retains(range) {
            return Ok(RepairOutcome::Dropped);
        }
        for (from, to) in surplus {
            let discarded = self.discard(from, to).await;
            discarded.map_err(|error| error.to_string())?;
        }
        if !self.fetch_records(range, peer, wanted).await? {
            return Ok(RepairOutcome::Dropped);
        }
        Ok(if more { RepairOutcome::Partial } else { RepairOutcome::Complete })
    }

    /// Fetches the `wanted` records from a peer, checks each against its hash and appends it.
    /// Returns false if the range was dropped for lack of space in the meantime.
    pub(super) async fn fetch_records(
        &self,
        range: &ArchivedRange,
        peer: u64,
        mut wanted: BTreeMap<SealPosition, Hash16>,
    ) -> Result<bool, String> {
        while let Some((&first, _)) = wanted.first_key_value() {
            if !self.retains(range) {
                return Ok(false);
            }
            let page = self.fetch_page(range, peer, first).await?;
            let before = wanted.len();
            let mut taken = page;
            taken.retain(|record| {
                let at = record.seal_position();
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

    /// Compares the local copy of a range of archived conversations with a peer's, skipping the
    /// prefix that is already verified. Fails if the peer's copy does not match the digest that the
    /// cell recorded.
    async fn diff_with_peer(&self, range: &ArchivedRange, peer: u64) -> Result<RangeDiff, String> {
        let before = self.shared.verified.lock().verified_prefix(range);
        let mut builder = DiffBuilder::new(before);
        let begin = Some(SealPosition::last_of(before.upto));
        let (mut remote, mut their_next) = (VecDeque::new(), begin);
        let (mut local, mut our_next) = (VecDeque::new(), begin);
        loop {
            while let Some(after) = their_next.filter(|_| remote.is_empty()) {
                let page = self.peer_hashes(range, peer, after).await?.hashes;
                if page.hashes.iter().any(|hashed| hashed.hash.is_none()) {
                    return Err("the peer's copy of the range is also damaged".to_owned());
                }
                their_next = page.next;
                remote.extend(page.hashes);
            }
            while let Some(after) = our_next.filter(|_| local.is_empty()) {
                let page = self.local_hashes(range, after).await?;
                our_next = page.next;
                local.extend(page.hashes);
            }
            let (their, our): (Option<&RecordHash>, Option<&RecordHash>) =
                (remote.front(), local.front());
            let order = match (their, our) {
                (None, None) => break,
                (Some(their), Some(our)) => their.at.cmp(&our.at),
                (Some(_), None) => std::cmp::Ordering::Less,
                (None, Some(_)) => std::cmp::Ordering::Greater,
            };
            let their = remote.pop_front_if(|_| order.is_le());
            let our = local.pop_front_if(|_| order.is_ge());
            builder.step(their.and_then(|their| Some((their.at, their.hash?))), our);
            if builder.count > range.count {
                break;
            }
        }
        if builder.digest == range.digest.0 && builder.count == range.count {
            Ok(builder.diff)
        } else {
            Err("the peer's copy of the range does not match the agreed digest".to_owned())
        }
    }

    pub(super) async fn local_hashes(
        &self,
        range: &ArchivedRange,
        after: SealPosition,
    ) -> Result<RecordHashPage, String> {
        let (store, cell) = (&self.shared.node_archive.store, self.shared.cell.0);
        let page = store.hashes(cell, after, range.upto.0).await;
        page.map_err(|error| error.to_string())
    }

    pub(super) async fn peer_hashes(
        &self,
        range: &ArchivedRange,
        peer: u64,
        after: SealPosition,
    ) -> Result<PeerHashPage, String> {
        let request = ArchiveHashesRequest {
            sealed: after.sealed,
            conversation: after.conversation,
            upto: range.upto.0,
        };
        let answer = self.call_peer(peer, request, HASHES_TIMEOUT).await;
        let Some(page) = answer else {
            return Err("the peer did not respond".to_owned());
        };
        let next = SealPosition { sealed: page.sealed, conversation: page.conversation };
        let read = |hash: &proto_internal::raft::v1::ArchiveHash| {
            let at = SealPosition { sealed: hash.sealed, conversation: hash.conversation };
            let hash =
                if hash.hash.is_empty() { None } else { Some(hash.hash.as_ref().try_into().ok()?) };
            Some(RecordHash { at, hash })
        };
        let hashes: Option<Vec<RecordHash>> = page.hashes.iter().map(read).collect();
        let hashes = hashes.filter(|hashes| {
            let is_sorted = hashes.windows(2).all(|pair| pair[0].at < pair[1].at);
            let starts_after_cursor = hashes.first().is_none_or(|first| first.at > after);
            let within = hashes.last().is_none_or(|last| last.at.sealed <= range.upto.0);
            let has_valid_cursor = !page.more || hashes.last().is_none_or(|last| last.at <= next);
            is_sorted
                && starts_after_cursor
                && within
                && has_valid_cursor
                && hashes.len() <= HASHES_MAX
        });
        Ok(PeerHashPage {
            hashes: RecordHashPage {
                hashes: hashes.ok_or("the peer sent an invalid page of hashes")?,
                next: Some(next).filter(|next| page.more && *next > after),
            },
            is_final: page.current,
            dropped_upto: page.dropped_upto,
        })
    }

    /// Fetches one page of records from a peer, starting at `first`.
    async fn fetch_page(
        &self,
        range: &ArchivedRange,
        peer: u64,
        first: SealPosition,
    ) -> Result<Vec<ArchiveRecord>, String> {
        let after = first.previous().unwrap_or_default();
        let request = ArchiveCopyRequest {
            sealed: after.sealed,
            conversation: after.conversation,
            upto: range.upto.0,
        };
        let answer = self.call_peer(peer, request, RECORDS_TIMEOUT).await;
        let Some(page) = answer else {
            return Err("the peer did not respond".to_owned());
        };
        let local = |record: &ArchiveRecord| record.cell == self.shared.cell.0;
        let records: Option<Vec<ArchiveRecord>> =
            page.records.into_iter().map(decode_record).collect();
        let records = records.filter(|records| records.iter().all(local));
        records.ok_or_else(|| "the peer sent an invalid record or one from another cell".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(sealed: u64) -> SealPosition {
        SealPosition { sealed, conversation: 1 }
    }

    fn local(sealed: u64, hash: Option<u8>) -> Option<RecordHash> {
        Some(RecordHash { at: at(sealed), hash: hash.map(|byte| [byte; 16]) })
    }

    fn remote(sealed: u64, hash: u8) -> Option<(SealPosition, Hash16)> {
        Some((at(sealed), [hash; 16]))
    }

    #[test]
    fn missing_and_damaged_records_are_fetched_and_conflicting_ones_discarded() {
        let mut builder = DiffBuilder::new(VerifiedPrefix::empty(0));
        builder.step(remote(1, 1), local(1, Some(1)));
        builder.step(remote(2, 2), None);
        builder.step(remote(3, 3), local(3, None));
        builder.step(remote(4, 4), local(4, Some(9)));
        let wanted: Vec<u64> = builder.diff.wanted.keys().map(|at| at.sealed).collect();
        assert_eq!(wanted, [2, 3, 4]);
        assert_eq!(builder.diff.surplus, [(at(4), at(4))]);
        let all = (1..=4).fold([0; 16], |digest, byte| chain_step(digest, [byte; 16]));
        assert_eq!(
            (builder.digest, builder.count),
            (all, 4),
            "only the peer's hashes contribute to the digest"
        );
    }

    #[test]
    fn adjacent_surplus_records_form_one_run() {
        let mut builder = DiffBuilder::new(VerifiedPrefix::empty(0));
        builder.step(None, local(1, Some(1)));
        builder.step(remote(2, 2), local(2, Some(9)));
        builder.step(remote(3, 3), local(3, Some(3)));
        builder.step(None, local(4, None));
        assert_eq!(builder.diff.surplus, [(at(1), at(2)), (at(4), at(4))]);
    }
}
