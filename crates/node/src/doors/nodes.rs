//! RPCs to a specific node, regardless of which groups it leads.
//!
//! Each request is sent once over the direct connection, with no retry or relay, and has an
//! explicit timeout. Forwarding to a group's leader is in the parent module, and the handlers are
//! in `serve`.

use std::time::Duration;

use api::FloorDetail;
use pb::api::v1::FloorView;
use pb::raft::v1::{
    CellMarkRequest, CellMarkResponse, FloorViewRequest, ForwardCall, NodeStatusRequest,
    NodeStatusResponse, ProveRequest, SkipWordRequest, forward_answer, forward_call,
};
use ports::CallAnswer;
use tokio::time::{Instant, timeout_at};

use super::conn::CallEnd;
use super::{Doors, NODE_CONN_WAIT, late, millis};
use crate::refuse;

impl Doors {
    /// Fetches a node's own status, with `within` as the timeout.
    pub(crate) async fn node_status(
        &self,
        node: u64,
        within: Duration,
    ) -> Option<NodeStatusResponse> {
        let request = forward_call::Request::NodeStatus(NodeStatusRequest {});
        match self.ask_node(node, 0, request, within).await? {
            forward_answer::Response::NodeStatus(status) => Some(status),
            _ => None,
        }
    }

    /// Fetches the real-time statistics of a node's replica of a cell, with `within` as the
    /// timeout.
    pub(crate) async fn floor_view(
        &self,
        node: u64,
        (cell, detail): (u32, FloorDetail),
        within: Duration,
    ) -> Option<FloorView> {
        let request = forward_call::Request::FloorView(FloorViewRequest {
            agents: detail == FloorDetail::Agents,
        });
        match self.ask_node(node, cell, request, within).await? {
            forward_answer::Response::FloorView(floor) => Some(floor),
            _ => None,
        }
    }

    /// Fetches the hashes that a node's replica of a cell has at a log index, with `within` as the
    /// timeout.
    pub(crate) async fn cell_mark(
        &self,
        node: u64,
        cell: u32,
        index: u64,
        within: Duration,
    ) -> Option<CellMarkResponse> {
        let request = forward_call::Request::CellMark(CellMarkRequest { index });
        match self.ask_node(node, cell, request, within).await? {
            forward_answer::Response::CellMark(mark) => Some(mark),
            _ => None,
        }
    }

    /// Sends an admin request to a node. Returns `None` if the request could not be sent and so was
    /// definitely not executed.
    pub(crate) async fn node_act(
        &self,
        node: u64,
        request: forward_call::Request,
        within: Duration,
    ) -> Option<CallAnswer> {
        let deadline = Instant::now() + within;
        let conn = self.conn(node, Instant::now() + NODE_CONN_WAIT).await?;
        let call = ForwardCall {
            deadline_ms: millis(deadline.saturating_duration_since(Instant::now())),
            request: Some(request),
            ..ForwardCall::default()
        };
        let late = late(&call);
        match timeout_at(deadline, conn.call(call)).await {
            Ok(Ok(answer)) => Some(answer),
            Ok(Err(CallEnd::NotSent(_))) => None,
            Ok(Err(CallEnd::Broken)) | Err(_) => Some(Err(late)),
        }
    }

    /// Starts verification of a node's replica of a cell, or polls its progress.
    pub(crate) async fn prove(
        &self,
        node: u64,
        cell: u32,
        ask: ProveRequest,
        within: Duration,
    ) -> Option<forward_answer::Response> {
        let request = forward_call::Request::Prove(ask);
        self.ask_node(node, cell, request, within).await
    }

    /// Requests that a node, as the cell's Raft leader, append a skip marker for a log entry.
    pub(crate) async fn skip_word(
        &self,
        node: u64,
        cell: u32,
        word: SkipWordRequest,
        within: Duration,
    ) -> CallAnswer {
        let request = forward_call::Request::SkipWord(word);
        let answer = self.ask(node, cell, request, within).await;
        answer.unwrap_or_else(|| Err(refuse::outcome_unknown()))
    }

    /// Sends a request to a node. Returns `None` if the call times out, fails or is refused.
    pub(crate) async fn ask_node(
        &self,
        node: u64,
        group: u32,
        request: forward_call::Request,
        within: Duration,
    ) -> Option<forward_answer::Response> {
        self.ask(node, group, request, within).await?.ok()
    }

    /// Sends a request to a node and returns its response or refusal. Returns `None` if no response
    /// arrives in time.
    async fn ask(
        &self,
        node: u64,
        group: u32,
        request: forward_call::Request,
        within: Duration,
    ) -> Option<CallAnswer> {
        let deadline = Instant::now() + within;
        let conn = self.conn(node, deadline).await?;
        let call = ForwardCall {
            group,
            deadline_ms: millis(deadline.saturating_duration_since(Instant::now())),
            request: Some(request),
            ..ForwardCall::default()
        };
        timeout_at(deadline, conn.call(call)).await.ok()?.ok()
    }
}
