//! Calls from a cell's leader to the leaders of other cells.
//!
//! All such calls from the request handlers (`migration`, `direct_transfer` and `remote_staffing`)
//! go through this module. `router` makes its own calls.

use std::sync::{Arc, Mutex};

use domain::ids::CellId;
use pb::raft::v1::ForwardCall;
use pb::raft::v1::forward_call::Request;
use ports::{CallAnswer, Door};

use super::staffed::Staffed;
use crate::edge::Homes;

/// A client for the other cells in the cluster.
#[derive(Clone)]
pub(crate) struct Others {
    pub(crate) homes: Arc<dyn Homes>,
    pub(crate) door: Arc<dyn Door>,
    /// A short-lived cache of which queues are staffed in other cells.
    pub(crate) staffed: Arc<Mutex<Staffed>>,
}

/// The target and options of a call to another cell.
#[derive(Debug, Clone, Copy)]
pub(super) struct Asked<'a> {
    /// The cell to call.
    pub(super) cell: CellId,
    /// The site of the client that the call is made for, or empty if there is no client.
    pub(super) site: &'a str,
    /// The timeout in milliseconds, or 0 for the default.
    pub(super) within_ms: u64,
}

impl Asked<'_> {
    /// Targets `cell` with the default timeout and no client site.
    pub(super) fn cell(cell: CellId) -> Self {
        Self {
            cell,
            site: "",
            within_ms: 0,
        }
    }
}

impl Others {
    /// Sends a request to the leader of another cell and returns its response.
    pub(super) async fn ask(&self, asked: Asked<'_>, request: Request) -> CallAnswer {
        let call = ForwardCall {
            group: asked.cell.0,
            site: asked.site.to_owned(),
            deadline_ms: asked.within_ms,
            request: Some(request),
            ..ForwardCall::default()
        };
        self.door.call(call).await
    }
}
