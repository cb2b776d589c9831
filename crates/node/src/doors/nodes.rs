//! Questions to one node, whether or not it leads anything.
//! Promise: each is asked once, over the connection to that node and no other way, and waited for no longer than it says.
//! Not here: the way to a group's leader (`mod`), the answers (`serve`).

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
    /// Asks one node for its own account, waiting no longer than `within`.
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

    /// Asks one node for the counters of its replica of a cell, waiting no longer than `within`.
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

    /// Asks one node what its replica of a cell has at a log index, waiting no longer than `within`.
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

    /// Asks one node to do something with itself; `None` when there is no way to it, so that certainly
    /// nothing was done.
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

    /// Has one node prove its replica of a cell, or asks how far that is.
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

    /// Asks one node, as the leader of a cell's log, to write that an entry is passed over.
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

    /// Asks one node about itself; `None` when it does not answer in time or has nothing to say.
    pub(crate) async fn ask_node(
        &self,
        node: u64,
        group: u32,
        request: forward_call::Request,
        within: Duration,
    ) -> Option<forward_answer::Response> {
        self.ask(node, group, request, within).await?.ok()
    }

    /// Asks one node; `None` when it does not answer in time.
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
