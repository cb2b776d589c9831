//! Tests for conversations whose own cell has no eligible agents.

use std::sync::Arc;

use domain::ids::CellId;
use pb::api::v1::{CellVerdict, ExplainConversationRequest, Refusal};
use pb::raft::v1::forward_answer::Response as Answer;
use pb::raft::v1::forward_call::Request as Call;
use pb::raft::v1::{ForwardCall, ForwardUp, IdleSlots, Room};
use ports::{CallAnswer, Door, Opened};

use super::clients::opened;
use super::one_node::{CELL, Node};
use crate::edge::Homes;
use crate::errors::internal;

/// Two peer cells, of which at most one is staffed.
struct Elsewhere {
    staffed: Option<CellId>,
}

impl Homes for Elsewhere {
    fn of_customer(&self, _account: &str, _customer: &str) -> Result<CellId, Refusal> {
        Ok(CELL)
    }

    fn of_agent(&self, _agent: &str) -> CellId {
        CELL
    }

    fn of_floor(&self) -> CellId {
        CELL
    }

    fn cells(&self) -> Vec<CellId> {
        vec![CELL, CellId(2), CellId(3)]
    }

    fn name_of(&self, cell: CellId) -> String {
        cell.0.to_string()
    }
}

#[async_trait::async_trait]
impl Door for Elsewhere {
    async fn call(&self, call: ForwardCall) -> CallAnswer {
        let Some(Call::IdleSlots(asked)) = call.request else {
            return Err(internal("this fake only supports load queries"));
        };
        assert_ne!(call.group, CELL.0, "a cell must not query itself");
        let room = Room {
            staffed_from: (self.staffed == Some(CellId(call.group))).then_some(0),
            ..Room::default()
        };
        Ok(Answer::IdleSlots(IdleSlots {
            rooms: vec![room; asked.kinds.len()],
        }))
    }

    async fn open(&self, _first: ForwardUp) -> Result<Opened, Refusal> {
        Err(internal("this fake does not support streams"))
    }
}

async fn node(staffed: Option<CellId>) -> Node {
    let mut node = Node::start_with(|plan| {
        for queue in plan.queues.values_mut() {
            queue.texts.greeting = "Welcome".into();
            queue.texts.nobody_staffed = "Nobody is here yet".into();
        }
    })
    .await;
    let others = Arc::new(Elsewhere { staffed });
    node.owner = node.owner.among(others.clone(), others);
    node
}

async fn told(staffed: Option<CellId>) -> String {
    let node = node(staffed).await;
    opened(&node, "o1", "li", "hello").await.notice
}

#[tokio::test(start_paused = true)]
async fn no_agents_notice_is_sent_only_if_no_cell_is_staffed() {
    assert_eq!(told(None).await, "Nobody is here yet");
    assert_eq!(told(Some(CellId(3))).await, "Welcome");
}

#[tokio::test(start_paused = true)]
async fn explain_conversation_includes_peer_cell_staffing() {
    let node = node(Some(CellId(3))).await;
    let conversation_id = opened(&node, "o1", "li", "hello").await.conversation_id;
    let asked = Call::ExplainConversation(ExplainConversationRequest { conversation_id });
    let Ok(Answer::ExplainConversation(explained)) = node.ask(asked).await else {
        panic!("not explained");
    };
    let verdict = |cell: &str, staffed| CellVerdict {
        cell: cell.into(),
        answered: true,
        staffed,
        ..CellVerdict::default()
    };
    assert_eq!(explained.cells, [verdict("2", false), verdict("3", true)]);
    assert_eq!(explained.cell, "1", "the response names the conversation's own cell");
}
