//! Fetches checkpoint hashes from a cell's other replicas over the peer connection.
//!
//! A replica that does not respond in time counts as unknown, and requests are not retried here.
//! The `actors` crate chooses which replicas to query and compares the results.

use std::time::Duration;

use conversation::{Seen, Voters};
use domain::cell::checkpoint::Digest;
use domain::ids::{CellId, LogIndex};
use pb::raft::v1::cell_mark_response::Seen as Said;
use pb::raft::v1::{CellBehind, CellForgotten, CellMark, CellMarkResponse};

use crate::doors::Doors;

/// Timeout for one request to one node.
const ASK_WAIT: Duration = Duration::from_secs(1);

/// Queries the replicas of one cell on other nodes.
pub(crate) struct PeerVoters {
    doors: Doors,
    cell: CellId,
}

impl PeerVoters {
    pub(crate) fn new(doors: Doors, cell: CellId) -> Self {
        Self { doors, cell }
    }
}

#[async_trait::async_trait]
impl Voters for PeerVoters {
    async fn seen(&self, node: u64, index: LogIndex) -> Seen {
        let asked = self.doors.cell_mark(node, self.cell.0, index.0, ASK_WAIT);
        asked.await.map_or(Seen::Unknown, heard)
    }
}

/// Encodes the local replica's checkpoint hashes as a response to a peer.
pub(crate) fn answer(seen: Seen) -> CellMarkResponse {
    let said = match seen {
        Seen::Mark { log, machine } => Said::Mark(CellMark {
            log_chain: log.0.to_vec().into(),
            machine_chain: machine.0.to_vec().into(),
        }),
        Seen::Behind => Said::Behind(CellBehind {}),
        Seen::Unknown => Said::Forgotten(CellForgotten {}),
    };
    CellMarkResponse { seen: Some(said) }
}

fn heard(response: CellMarkResponse) -> Seen {
    match response.seen {
        Some(Said::Mark(mark)) => both(&mark).unwrap_or(Seen::Unknown),
        Some(Said::Behind(_)) => Seen::Behind,
        Some(Said::Forgotten(_)) | None => Seen::Unknown,
    }
}

fn both(mark: &CellMark) -> Option<Seen> {
    Some(Seen::Mark {
        log: Digest(mark.log_chain.as_ref().try_into().ok()?),
        machine: Digest(mark.machine_chain.as_ref().try_into().ok()?),
    })
}
