//! RPCs to a specific node, regardless of which groups it leads.
//!
//! Each request is sent once, and has an explicit timeout. Forwarding to a group's leader is in the
//! parent module, and the handlers are in `serve`.

use std::time::Duration;

use ports::CallResult;
use ports::requests::methods::FILE_COPIES_METHOD;
use ports::requests::{StatsDetail, errors};
use proto_api::rpc::{Rpc, decode_response};
use proto_api::v1::{RealtimeStats, Refusal};
use proto_internal::raft::v1::{
    ForwardCall, NodeStatusRequest, NodeStatusResponse, RealtimeStatsRequest, ReplicaHashesRequest,
    ReplicaHashesResponse, SkipMarkerRequest, SkipMarkerResponse,
};
use raft::PeerPath;
use tokio::time::{Instant, timeout_at};

use super::conn::CallFailure;
use super::link::LinkKind;
use super::{Forwarder, NODE_CONN_WAIT, attach_trace, millis, timeout_refusal};

impl Forwarder {
    /// Fetches a node's own status, with `within` as the timeout.
    pub async fn node_status(&self, node: u64, within: Duration) -> Option<NodeStatusResponse> {
        let request = NodeStatusRequest {};
        self.call_node(node, 0, request, within).await
    }

    /// Fetches the real-time statistics of a node's replica of a cell, with `within` as the
    /// timeout.
    pub async fn realtime_stats(
        &self,
        node: u64,
        cell: u32,
        detail: StatsDetail,
        within: Duration,
    ) -> Option<RealtimeStats> {
        let request = RealtimeStatsRequest { include_agents: detail == StatsDetail::Agents };
        self.call_node(node, cell, request, within).await
    }

    /// Fetches the hashes of the log and the state that a node's replica of a cell has at a log
    /// index, for detecting divergence. `within` is the timeout.
    pub async fn cell_hashes(
        &self,
        node: u64,
        cell: u32,
        index: u64,
        within: Duration,
    ) -> Option<ReplicaHashesResponse> {
        let request = ReplicaHashesRequest { index };
        self.call_node(node, cell, request, within).await
    }

    /// Sends an admin request to a node. Returns `None` if the request could not be sent and so was
    /// definitely not executed.
    pub async fn node_admin_call(
        &self,
        node: u64,
        call: ForwardCall,
        within: Duration,
    ) -> Option<CallResult> {
        let deadline = Instant::now() + within;
        let mut conn = self.wait_for_conn(node, Instant::now() + NODE_CONN_WAIT).await?;
        if call.method.ends_with(FILE_COPIES_METHOD) {
            // If the link for files is slow to connect, the call still has time for the other one.
            let connected_by = Instant::now() + NODE_CONN_WAIT.min(within / 4);
            conn =
                self.link(node, LinkKind::Files).wait_for_conn(connected_by).await.unwrap_or(conn);
        }
        let mut call = ForwardCall {
            deadline_ms: millis(deadline.saturating_duration_since(Instant::now())),
            ..call
        };
        attach_trace(&mut call);
        let on_timeout = timeout_refusal(&call);
        match timeout_at(deadline, conn.call(call)).await {
            Ok(Ok(answer)) => Some(answer),
            Ok(Err(CallFailure::NotSent(_))) => None,
            Ok(Err(CallFailure::Broken)) | Err(_) => Some(Err(on_timeout)),
        }
    }

    /// Requests that a node, as the cell's Raft leader, append a skip marker: an entry that tells
    /// all replicas to skip an earlier entry that they cannot apply.
    pub async fn append_skip_marker(
        &self,
        node: u64,
        cell: u32,
        marker: SkipMarkerRequest,
        within: Duration,
    ) -> Result<SkipMarkerResponse, Refusal> {
        let result = self.try_call_node(node, cell, ForwardCall::new(&marker), within).await;
        decode_response(result.ok_or_else(errors::outcome_unknown)?)
    }

    /// Sends a request to a node. Returns `None` if the call times out, fails or is refused.
    pub async fn call_node<R: Rpc>(
        &self,
        node: u64,
        group: u32,
        request: R,
        within: Duration,
    ) -> Option<R::Response> {
        let call = ForwardCall::new(&request);
        decode_response(self.try_call_node(node, group, call, within).await?).ok()
    }

    /// Sends a request to a node and returns its response or refusal. Returns `None` if no response
    /// arrives in time. `within` allows for one link, so a call through a third node gets it twice.
    async fn try_call_node(
        &self,
        node: u64,
        group: u32,
        call: ForwardCall,
        within: Duration,
    ) -> Option<CallResult> {
        let deadline = Instant::now() + within;
        let conn = self.wait_for_conn(node, deadline).await?;
        let deadline = match conn.path {
            PeerPath::Direct => deadline,
            PeerPath::Through(_) => deadline + within,
        };
        let call = ForwardCall {
            group,
            deadline_ms: millis(deadline.saturating_duration_since(Instant::now())),
            ..call
        };
        timeout_at(deadline, conn.call(call)).await.ok()?.ok()
    }
}
