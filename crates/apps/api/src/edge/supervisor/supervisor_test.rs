//! Tests for supervisor calls that fan out to all cells. The test acts as the leader of each cell.

use std::sync::Arc;

use cell::handlers::CellLocator;
use cell::requests::acd_refusal;
use ports::requests::errors::{not_leader, outcome_unknown};
use proto_api::rpc::encode;
use tonic::{Request, Status};
use tonic_types::StatusExt;

use super::*;
use crate::edge::fake::{FakeDeps, edge_with_locator};

/// A cell locator for three cells. Each agent belongs to the cell whose number ends the agent's
/// name.
struct ThreeCells;

impl CellLocator for ThreeCells {
    fn cell_for_customer(&self, _account: &str, _customer: &str) -> Result<CellId, Refusal> {
        Ok(CellId(1))
    }

    fn cell_for_agent(&self, agent: &str) -> CellId {
        let number = agent.rsplit('-').next();
        CellId(number.and_then(|number| number.parse().ok()).unwrap_or(1))
    }

    fn default_cell(&self) -> CellId {
        CellId(1)
    }

    fn cells(&self) -> Vec<CellId> {
        vec![CellId(1), CellId(2), CellId(3)]
    }

    fn cell_name(&self, cell: CellId) -> String {
        format!("s{cell}-c1")
    }
}

/// A cell locator for a newly started node that knows only the first of the three cells.
struct JustStarted;

impl CellLocator for JustStarted {
    fn cell_for_customer(&self, account: &str, customer: &str) -> Result<CellId, Refusal> {
        ThreeCells.cell_for_customer(account, customer)
    }

    fn cell_for_agent(&self, agent: &str) -> CellId {
        ThreeCells.cell_for_agent(agent)
    }

    fn default_cell(&self) -> CellId {
        ThreeCells.default_cell()
    }

    fn cells(&self) -> Vec<CellId> {
        vec![CellId(1)]
    }

    fn cell_name(&self, cell: CellId) -> String {
        ThreeCells.cell_name(cell)
    }

    fn unsynced_source(&self) -> Option<String> {
        Some("control".to_owned())
    }
}

#[tokio::test]
async fn list_reports_control_group_missing_until_cells_are_known() {
    let (edge, fake) = edge_with_locator(Arc::new(JustStarted));
    let answer = Ok(encode(&ListQueuesResponse::default()));
    fake.answers.lock().expect("lock is not poisoned").push_back(answer);
    let listed = edge.unary(Request::new(ListQueuesRequest {}));
    let listed = listed.await.expect("the known cell responds");
    assert_eq!(listed.missing_cells, ["control"]);
}

/// Returns a supervisor service whose cells give these responses, in order.
fn service(answers: impl IntoIterator<Item = ports::CallResult>) -> (Edge, Arc<FakeDeps>) {
    let (edge, fake) = edge_with_locator(Arc::new(ThreeCells));
    fake.answers.lock().expect("lock is not poisoned").extend(answers);
    (edge, fake)
}

fn paused_already() -> Refusal {
    acd_refusal(&acd::command::refusal::Refusal::QueueAlreadyPaused {
        queue: ::types::ids::QueueId::new("sales").expect("valid name"),
        by: ::types::ids::StaffId::new("mia").expect("valid name"),
        reason: "maintenance".into(),
    })
}

/// Returns the cells' responses to the read that follows a change of a queue.
fn queue_reads() -> [ports::CallResult; 3] {
    std::array::from_fn(|_| Ok(encode(&GetQueueResponse::default())))
}

async fn pause(cells: [Result<(), Refusal>; 3]) -> Result<(), Status> {
    let paused = |outcome: Result<(), _>| outcome.map(|()| encode(&PauseQueueResponse::default()));
    let (edge, _fake) = service(cells.map(paused).into_iter().chain(queue_reads()));
    let request = PauseQueueRequest {
        queue: "sales".into(),
        supervisor: "mia".into(),
        reason: "maintenance".into(),
        request_id: "r1".into(),
    };
    edge.unary(Request::new(request)).await.map(drop)
}

/// Returns the reason of a refusal and its `cells` metadata.
fn refused(answer: Result<(), Status>) -> (String, Option<String>) {
    let details = answer.expect_err("refused").get_error_details();
    let info = details.error_info().expect("an ErrorInfo").clone();
    (info.reason, info.metadata.get("cells").cloned())
}

#[tokio::test]
async fn partially_applied_pause_is_outcome_unknown() {
    let gone = || Err(not_leader(None));
    let unknown = "OUTCOME_UNKNOWN".to_owned();
    let partly = refused(pause([Ok(()), gone(), gone()]).await);
    assert_eq!(partly, (unknown.clone(), Some("s2-c1, s3-c1".to_owned())));
    let lost = refused(pause([gone(), Err(outcome_unknown()), Err(paused_already())]).await);
    assert_eq!(lost, (unknown, None));
    let none = refused(pause([gone(), Err(paused_already()), gone()]).await);
    assert_eq!(none.0, "NOT_LEADER");
}

#[tokio::test]
async fn pause_succeeds_when_some_cells_are_already_paused() {
    let already = || Err(paused_already());
    assert!(pause([already(), Ok(()), already()]).await.is_ok());
    let before = refused(pause([already(), already(), already()]).await);
    assert_eq!(before.0, "QUEUE_PAUSED");
}

#[tokio::test]
async fn empty_agent_page_from_unresponsive_cell_still_has_next_token() {
    let named = |agent: &str| AgentSummary { agent: agent.to_owned(), ..AgentSummary::default() };
    let page = |names: [&str; 2], next: &str| {
        Ok(encode(&ListAgentsResponse {
            agents: names.map(named).into(),
            next_page_token: next.to_owned(),
            ..ListAgentsResponse::default()
        }))
    };
    // The second cell does not know `bo-3` yet.
    let pages =
        [page(["al-3", "bo-3"], "bo-3"), page(["al-3", "cy-2"], "cy-2"), Err(not_leader(None))];
    let (edge, _fake) = service(pages);
    let request = ListAgentsRequest { page_size: 2, ..ListAgentsRequest::default() };
    let listed = edge.unary(Request::new(request)).await;
    let listed = listed.expect("a page");
    let next = ListAgentsRequest { page_token: listed.next_page_token, ..Default::default() };
    let mut call = proto_internal::raft::v1::ForwardCall::new(&next);
    edge.page_tokens().open(&mut call).expect("a valid token");
    let position = call.request::<ListAgentsRequest>().expect("a request").page_token;
    assert_eq!((listed.agents, position.as_str()), (vec![], "bo-3"));
    assert_eq!(listed.missing_cells, ["s3-c1"]);
}

#[tokio::test]
async fn agent_list_reports_home_cell_that_is_not_running_yet() {
    let named = |agent: &str| AgentSummary { agent: agent.to_owned(), ..AgentSummary::default() };
    let page = || {
        Ok(encode(&ListAgentsResponse {
            agents: ["al-1", "bo-4"].map(named).into(),
            ..ListAgentsResponse::default()
        }))
    };
    let (edge, _fake) = service([page(), page(), page()]);
    let listed = edge.unary(Request::new(ListAgentsRequest::default()));
    let listed = listed.await.expect("a page");
    assert_eq!(listed.agents, [named("al-1")]);
    assert_eq!(listed.missing_cells, ["s4-c1"]);
}

#[tokio::test]
async fn get_queue_keeps_the_order_of_service() {
    let head = |rows: &[(&str, u32, u64)]| {
        let summary = |&(id, position, waited_ms): &(&str, u32, u64)| ConversationSummary {
            conversation_id: id.to_owned(),
            position,
            waited_ms,
            ..ConversationSummary::default()
        };
        let waiting = rows.iter().map(summary).collect();
        Ok(encode(&GetQueueResponse { waiting, ..GetQueueResponse::default() }))
    };
    let (edge, _fake) = service([
        head(&[("requeued", 1, 1), ("third", 3, 20), ("urgent mail", 0, 70), ("mail", 0, 80)]),
        head(&[("second", 2, 30), ("old mail", 0, 90)]),
        head(&[]),
    ]);

    let request = GetQueueRequest { queue: "sales".to_owned() };
    let waiting = edge.unary(Request::new(request)).await.expect("shown").waiting;
    let ids = Vec::from_iter(waiting.iter().map(|summary| summary.conversation_id.as_str()));
    assert_eq!(ids, ["requeued", "second", "third", "old mail", "urgent mail", "mail"]);
}

#[tokio::test]
async fn get_queue_reports_missing_cells() {
    let shown = || Ok(encode(&GetQueueResponse::default()));
    let (edge, _fake) = service([shown(), Err(not_leader(None)), shown()]);
    let queue = "sales".to_owned();
    let shown = edge.unary(Request::new(GetQueueRequest { queue })).await;
    assert_eq!(shown.expect("shown").missing_cells, ["s2-c1"]);
}

#[tokio::test]
async fn resume_succeeds_when_only_some_cells_know_a_removed_queue() {
    let unknown =
        || Err(ports::requests::errors::refusal(ErrorReason::QueueNotFound, "no such queue"));
    let resumed = Ok(encode(&ResumeQueueResponse::default()));
    let (edge, _fake) = service([unknown(), resumed, unknown()].into_iter().chain(queue_reads()));
    let request = ResumeQueueRequest {
        queue: "sales".into(),
        supervisor: "mia".into(),
        reason: "done".into(),
        request_id: "r1".into(),
    };
    assert!(edge.unary(Request::new(request)).await.is_ok());
}
