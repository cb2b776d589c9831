//! Tests for merging agent explanations from several cells.

use std::sync::Arc;

use domain::ids::CellId;
use pb::api::v1::*;
use pb::raft::v1::forward_answer::Response as Answer;
use rpc::api::v1::floor_service_server::FloorService;
use tonic::Request;

use super::Kind;
use crate::edge::fake::edge_of;
use crate::edge::{Floors, Homes};
use crate::errors;

/// Three cells. The first is the home cell of every agent.
struct Three;

impl Homes for Three {
    fn of_customer(&self, _account: &str, _customer: &str) -> Result<CellId, Refusal> {
        Ok(CellId(1))
    }

    fn of_agent(&self, _agent: &str) -> CellId {
        CellId(1)
    }

    fn of_floor(&self) -> CellId {
        CellId(1)
    }

    fn cells(&self) -> Vec<CellId> {
        vec![CellId(1), CellId(2), CellId(3)]
    }

    fn name_of(&self, cell: CellId) -> String {
        format!("cell {cell}")
    }
}

fn work(queue: &str, channel: &str, why: WhyNot) -> WaitingWork {
    WaitingWork {
        queue: queue.into(),
        channel: channel.into(),
        waiting: 9,
        why: why.into(),
        ..WaitingWork::default()
    }
}

fn decided(conversation_id: &str, at_ms: u64) -> AgentReceipt {
    let receipt = Receipt {
        at_ms,
        ..Receipt::default()
    };
    AgentReceipt {
        conversation_id: conversation_id.into(),
        receipt: Some(receipt),
    }
}

/// Returns the home cell's response for a working agent with no local work waiting and no capacity
/// left for voice.
fn at_home() -> ExplainAgentResponse {
    let verdict = |channel: &str, why: WhyNot| ChannelVerdict {
        channel: channel.into(),
        why: why.into(),
        ends_in_ms: 0,
    };
    let nothing = IdleCause {
        kind: Kind::NothingWaits.into(),
        ..IdleCause::default()
    };
    ExplainAgentResponse {
        causes: vec![nothing],
        at_ms: 1_000_000,
        channels: vec![
            verdict("voice", WhyNot::AtCapacity),
            verdict("web", WhyNot::Unspecified),
        ],
        receipts: vec![decided("c1-7", 940_000)],
        ..ExplainAgentResponse::default()
    }
}

async fn explained(answers: Vec<ports::CallAnswer>) -> ExplainAgentResponse {
    let (edge, fake) = edge_of(Arc::new(Three));
    fake.answers.lock().expect("lock is not poisoned").extend(answers);
    let request = Request::new(ExplainAgentRequest {
        agent: "ana".into(),
    });
    let explained = Floors(edge).explain_agent(request).await;
    explained.expect("an answer").into_inner()
}

#[tokio::test]
async fn remote_work_is_explained_with_home_cell_availability() {
    let there = ExplainAgentResponse {
        at_ms: 50_000,
        work: vec![
            work("sales", "web", WhyNot::Unreachable),
            work("sales", "voice", WhyNot::Unreachable),
            work("law", "web", WhyNot::Lacks),
        ],
        receipts: vec![decided("c2-9", 40_000)],
        ..ExplainAgentResponse::default()
    };
    let silent = errors::outcome_unknown();
    let answers = [at_home(), there].map(|answer| Ok(Answer::ExplainAgent(answer)));
    let told = explained(answers.into_iter().chain([Err(silent)]).collect()).await;
    assert_eq!(told.causes, [], "work is waiting in another cell");
    let why = told.work.iter();
    let why: Vec<_> = why
        .map(|work| (&*work.cell, &*work.channel, work.why()))
        .collect();
    assert_eq!(
        why,
        [
            ("cell 2", "web", WhyNot::OthersFirst),
            ("cell 2", "voice", WhyNot::AtCapacity),
            ("cell 2", "web", WhyNot::Lacks),
        ]
    );
    let newest_first = [decided("c2-9", 990_000), decided("c1-7", 940_000)];
    assert_eq!(told.receipts, newest_first, "the decisions are 10 s and 60 s old");
    assert_eq!(told.missing_cells, ["cell 3"]);
}

#[tokio::test]
async fn reports_nothing_waiting_when_all_cells_are_empty() {
    let nothing = || Ok(Answer::ExplainAgent(ExplainAgentResponse::default()));
    let home = Ok(Answer::ExplainAgent(at_home()));
    let told = explained(vec![home, nothing(), nothing()]).await;
    let kinds: Vec<Kind> = told.causes.iter().map(IdleCause::kind).collect();
    assert_eq!(kinds, [Kind::NothingWaits]);
}
