//! Node-to-node archive RPCs: client helpers and request handlers.
//!
//! A response contains at most one page, and a node never vouches for data that it cannot read. The
//! `forward` crate provides the transport. The `eviction`, `read` and `anti_entropy` modules use
//! the responses.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use pb::raft::v1::{
    ArchiveCopied, ArchiveCopyRequest, ArchiveFindRequest, ArchiveFound, ArchiveGetRequest,
    ArchiveGot, ArchiveHash, ArchiveHashes, ArchiveHashesRequest, ArchiveHolds,
    ArchiveHoldsRequest, forward_answer, forward_call,
};
use store::archive::{Hashed, Sealing};

use super::CellArchive;
use super::agree::Held;
use super::find::query;
use super::report;

/// Timeout for an archive request to a peer.
pub(super) const ASK_WAIT: Duration = Duration::from_secs(1);

impl CellArchive {
    /// Sends a request about this cell's archive to one peer. Returns `None` if the call fails or
    /// times out.
    pub(super) async fn ask_peer(
        &self,
        peer: u64,
        request: forward_call::Request,
        within: Duration,
    ) -> Option<forward_answer::Response> {
        let doors = &self.shared.of.doors;
        doors
            .ask_node(peer, self.shared.cell.0, request, within)
            .await
    }

    /// Sends a request to all other members concurrently and yields the responses as they arrive. A
    /// cell has at most five members.
    pub(super) fn ask_peers(
        &self,
        request: &forward_call::Request,
    ) -> FuturesUnordered<impl Future<Output = Option<forward_answer::Response>>> {
        let peers = self.peers().into_iter();
        peers
            .map(|peer| self.ask_peer(peer, request.clone(), ASK_WAIT))
            .collect()
    }

    /// Reports the digest of the local copy of a range that is still in this node's state.
    ///
    /// If the digest differs from the leader's, this triggers a rewrite, which checks the archive
    /// against this node's own state only.
    async fn answer_holds(&self, asked: &ArchiveHoldsRequest) -> ArchiveHolds {
        let day = self.shared.of.today();
        let left = self.left_upto().0;
        let held = match left <= asked.after && asked.after <= asked.upto {
            true => self.holds(asked.after, asked.upto).await,
            false => None,
        };
        let Some(held) = held else {
            return ArchiveHolds {
                day,
                ..ArchiveHolds::default()
            };
        };
        let expected = asked.digest.as_ref().try_into().ok().map(|digest| Held {
            digest,
            count: asked.count,
        });
        if expected.is_some_and(|expected| expected != held) {
            self.write_anew();
        }
        ArchiveHolds {
            written: true,
            count: held.count,
            digest: Bytes::copy_from_slice(&held.digest),
            day,
        }
    }

    async fn answer_get(&self, asked: &ArchiveGetRequest) -> Option<ArchiveGot> {
        let cell = self.shared.cell.0;
        let before = self.standing(asked.upto);
        let found = self.shared.of.store.get(cell, asked.conversation).await;
        let after = self.standing(asked.upto);
        let lost = self.is_lost(asked.conversation);
        let record = match found {
            Err(_) if lost => Bytes::new(),
            found => found.ok()?.map(|record| record.blob).unwrap_or_default(),
        };
        Some(ArchiveGot {
            lost: lost && record.is_empty(),
            record,
            complete: before.complete && after.complete,
            dropped_upto: after.dropped_upto,
        })
    }

    async fn answer_find(&self, asked: &ArchiveFindRequest) -> Option<ArchiveFound> {
        let found = self.find_here(&query(asked), asked.upto).await;
        found.ok().map(ArchiveFound::from)
    }

    async fn answer_hashes(&self, asked: &ArchiveHashesRequest) -> Option<ArchiveHashes> {
        let after = Sealing {
            sealed: asked.sealed,
            conversation: asked.conversation,
        };
        let (store, cell) = (&self.shared.of.store, self.shared.cell.0);
        // Records that are still in the state may not have been written yet.
        let current = asked.upto <= self.left_upto().0 && !self.is_halted();
        let page = store.hashes(cell, after, asked.upto).await.ok()?;
        let next = page.next.unwrap_or(after);
        let told = |hashed: &Hashed| ArchiveHash {
            sealed: hashed.at.sealed,
            conversation: hashed.at.conversation,
            hash: hashed
                .hash
                .map(|hash| Bytes::copy_from_slice(&hash))
                .unwrap_or_default(),
        };
        Some(ArchiveHashes {
            hashes: page.hashes.iter().map(told).collect(),
            current,
            more: page.next.is_some(),
            sealed: next.sealed,
            conversation: next.conversation,
            // Read this after the page, so that records dropped in the meantime are not mistaken
            // for lost ones.
            dropped_upto: store.dropped_upto(cell),
        })
    }

    async fn answer_copy(&self, asked: &ArchiveCopyRequest) -> Option<ArchiveCopied> {
        let after = Sealing {
            sealed: asked.sealed,
            conversation: asked.conversation,
        };
        let cell = self.shared.cell.0;
        let page = self
            .shared
            .of
            .store
            .in_order(cell, after, asked.upto)
            .await
            .ok()?;
        let next = page.next.unwrap_or(after);
        Some(ArchiveCopied {
            records: page.records.into_iter().map(|record| record.blob).collect(),
            more: page.next.is_some(),
            sealed: next.sealed,
            conversation: next.conversation,
        })
    }
}

/// Handles an archive request from a peer. Returns `None` if it is not an archive request or cannot
/// be answered.
pub(crate) async fn answer(
    archive: &CellArchive,
    request: &forward_call::Request,
) -> Option<forward_answer::Response> {
    use forward_answer::Response;
    use forward_call::Request;
    match request {
        Request::ArchiveHolds(asked) => {
            Some(Response::ArchiveHolds(archive.answer_holds(asked).await))
        }
        Request::ArchiveGet(asked) => archive.answer_get(asked).await.map(Response::ArchiveGot),
        Request::ArchiveHeld(asked) => archive
            .held(asked.upto)
            .map(|held| Response::ArchiveHeld(held.into())),
        Request::ArchiveFind(asked) => archive.answer_find(asked).await.map(Response::ArchiveFound),
        Request::ArchiveReport(asked) => {
            let query = report::query(asked);
            let sums = archive.sum_up_here(&query, asked.upto);
            sums.await.ok().map(Response::ArchiveReport)
        }
        Request::ArchiveHashes(asked) => archive
            .answer_hashes(asked)
            .await
            .map(Response::ArchiveHashes),
        Request::ArchiveCopy(asked) => archive
            .answer_copy(asked)
            .await
            .map(Response::ArchiveCopied),
        _ => None,
    }
}
