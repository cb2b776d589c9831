//! Tests for conversations whose own cell has no eligible agents.

use std::sync::Arc;

use ports::requests::errors::internal;
use ports::{CallResult, LeaderClient, OpenedStream};
use proto_api::rpc::encode;
use proto_api::v1::{CellAvailability, ExplainConversationRequest, Refusal};
use proto_internal::raft::v1::{
    CellLoad, CellLoadRequest, CellLoadResponse, ForwardCall, ForwardStreamRequest,
};
use router::reports::CellReport;
use types::ids::CellId;

use crate::handlers::CellLocator;
use crate::handlers::test_cell::{CELL, TestCell};
use crate::handlers::test_clients::{TestAgent, open_conversation};

/// Two fake peer cells, of which at most one has agents.
struct FakePeers {
    staffed: Option<CellId>,
}

impl CellLocator for FakePeers {
    fn cell_for_customer(&self, _account: &str, _customer: &str) -> Result<CellId, Refusal> {
        Ok(CELL)
    }

    fn cell_for_agent(&self, _agent: &str) -> CellId {
        CELL
    }

    fn default_cell(&self) -> CellId {
        CELL
    }

    fn cells(&self) -> Vec<CellId> {
        vec![CELL, CellId(2), CellId(3)]
    }

    fn cell_name(&self, cell: CellId) -> String {
        cell.0.to_string()
    }
}

#[dyn_async::dyn_async]
impl LeaderClient for FakePeers {
    async fn call(&self, call: ForwardCall) -> CallResult {
        let Some(query) = call.request::<CellLoadRequest>() else {
            return Err(internal("this fake only supports load queries"));
        };
        assert_ne!(call.group, CELL.0, "a cell must not query itself");
        let room = CellLoad {
            staffed_from_level: (self.staffed == Some(CellId(call.group))).then_some(0),
            ..CellLoad::default()
        };
        Ok(encode(&CellLoadResponse { loads: vec![room; query.kinds.len()], last_request: 0 }))
    }

    async fn open(&self, _first: ForwardStreamRequest) -> Result<OpenedStream, Refusal> {
        Err(internal("this fake does not support streams"))
    }
}

async fn node(staffed: Option<CellId>) -> TestCell {
    let mut node = TestCell::start_with(|config| {
        for queue in config.queues.values_mut() {
            queue.texts.greeting = "Welcome".into();
            queue.texts.no_agents = "No agent is here yet".into();
        }
    })
    .await;
    let others = Arc::new(FakePeers { staffed });
    node.leader = node.leader.with_peers(others.clone(), others);
    node
}

async fn greeting(staffed: Option<CellId>) -> String {
    let node = node(staffed).await;
    if let Some(cell) = staffed {
        let other = TestCell::start().await;
        let _ana = TestAgent::log_in(&other, "ana", "d1").await;
        let report = other.leader.read_local(|state| CellReport::read(&state, state.now()));
        node.leader.wait_estimator().record_report(cell, node.leader.handle.view().now(), report);
    }
    open_conversation(&node, "o1", "li", "hello").await.notice
}

#[tokio::test(start_paused = true)]
async fn no_agents_notice_is_sent_only_if_no_cell_is_staffed() {
    assert_eq!(greeting(None).await, "No agent is here yet");
    assert_eq!(greeting(Some(CellId(3))).await, "Welcome");
}

#[tokio::test(start_paused = true)]
async fn explain_conversation_includes_peer_cell_staffing() {
    let node = node(Some(CellId(3))).await;
    let conversation_id = open_conversation(&node, "o1", "li", "hello").await.conversation_id;
    let query = ExplainConversationRequest { conversation_id };
    let Ok(explained) = node.call(query).await else {
        panic!("not explained");
    };
    let verdict = |cell: &str, staffed| CellAvailability {
        cell: cell.into(),
        responded: true,
        staffed,
        ..CellAvailability::default()
    };
    assert_eq!(explained.cells, [verdict("2", false), verdict("3", true)]);
    assert_eq!(explained.cell, "1", "the response names the conversation's own cell");
}
