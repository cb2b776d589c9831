//! Tests for merging agent explanations from several cells.

use std::sync::Arc;

use cell::handlers::CellLocator;
use ports::requests::errors;
use proto_api::rpc::encode;
use proto_api::v1::*;
use tonic::Request;
use types::ids::CellId;

use super::Kind;
use crate::edge::fake::edge_with_locator;

/// A cell locator for three cells. Every agent logs in to the first.
struct ThreeCells;

impl CellLocator for ThreeCells {
    fn cell_for_customer(&self, _account: &str, _customer: &str) -> Result<CellId, Refusal> {
        Ok(CellId(1))
    }

    fn cell_for_agent(&self, _agent: &str) -> CellId {
        CellId(1)
    }

    fn default_cell(&self) -> CellId {
        CellId(1)
    }

    fn cells(&self) -> Vec<CellId> {
        vec![CellId(1), CellId(2), CellId(3)]
    }

    fn cell_name(&self, cell: CellId) -> String {
        format!("cell {cell}")
    }
}

fn work(queue: &str, channel: &str, why: IneligibleReason) -> WaitingWork {
    WaitingWork {
        queue: queue.into(),
        channel: channel.into(),
        waiting: 9,
        ineligible_reason: why.into(),
        ..WaitingWork::default()
    }
}

fn decided(conversation_id: &str, at_ms: u64) -> AgentRoutingDecision {
    let receipt = RoutingDecision { at_ms, ..RoutingDecision::default() };
    AgentRoutingDecision { conversation_id: conversation_id.into(), decision: Some(receipt) }
}

/// Returns the response of the agent's own cell, in which the agent is working, has no capacity
/// left for voice, and has no work waiting.
fn home_response() -> ExplainAgentResponse {
    let verdict = |channel: &str, why: IneligibleReason| ChannelEligibility {
        channel: channel.into(),
        ineligible_reason: why.into(),
        ends_in_ms: 0,
    };
    let nothing = IdleCause { kind: Kind::NoWaitingWork.into(), ..IdleCause::default() };
    ExplainAgentResponse {
        causes: vec![nothing],
        at_ms: 1_000_000,
        channels: vec![
            verdict("voice", IneligibleReason::AtCapacity),
            verdict("web", IneligibleReason::Unspecified),
        ],
        routing_decisions: vec![decided("c1-7", 940_000)],
        ..ExplainAgentResponse::default()
    }
}

async fn explained(answers: Vec<ports::CallResult>) -> ExplainAgentResponse {
    let (edge, fake) = edge_with_locator(Arc::new(ThreeCells));
    fake.answers.lock().expect("lock is not poisoned").extend(answers);
    let request = Request::new(ExplainAgentRequest { agent: "ana".into() });
    let explained = edge.unary(request).await;
    explained.expect("an answer")
}

#[tokio::test]
async fn remote_work_is_explained_with_home_cell_availability() {
    let there = ExplainAgentResponse {
        at_ms: 50_000,
        work: vec![
            work("sales", "web", IneligibleReason::Unreachable),
            work("sales", "voice", IneligibleReason::Unreachable),
            work("law", "web", IneligibleReason::MissingRequirement),
        ],
        routing_decisions: vec![decided("c2-9", 40_000)],
        ..ExplainAgentResponse::default()
    };
    let silent = errors::outcome_unknown();
    let answers = [home_response(), there].map(|answer| Ok(encode(&answer)));
    let merged = explained(answers.into_iter().chain([Err(silent)]).collect()).await;
    assert_eq!(merged.causes, [], "work is waiting in another cell");
    let why = merged.work.iter();
    let why: Vec<_> =
        why.map(|work| (&*work.cell, &*work.channel, work.ineligible_reason())).collect();
    assert_eq!(
        why,
        [
            ("cell 2", "web", IneligibleReason::LocalAgentsFirst),
            ("cell 2", "voice", IneligibleReason::AtCapacity),
            ("cell 2", "web", IneligibleReason::MissingRequirement),
        ]
    );
    let newest_first = [decided("c2-9", 990_000), decided("c1-7", 940_000)];
    assert_eq!(merged.routing_decisions, newest_first, "the decisions are 10 s and 60 s old");
    assert_eq!(merged.missing_cells, ["cell 3"]);
}

#[tokio::test]
async fn reports_nothing_waiting_when_all_cells_are_empty() {
    let nothing = || Ok(encode(&ExplainAgentResponse::default()));
    let home = Ok(encode(&home_response()));
    let merged = explained(vec![home, nothing(), nothing()]).await;
    let kinds: Vec<Kind> = merged.causes.iter().map(IdleCause::kind).collect();
    assert_eq!(kinds, [Kind::NoWaitingWork]);
}
