//! Tests for an agent stream that spans two cells. The test acts as the client and both cells.

use ports::requests::errors::refusal;
use proto_api::v1::agent_session_request::Request as Action;
use proto_api::v1::{
    ActionDone, AgentSessionRequest, AgentSessionWelcome, AssignedConversation,
    ConversationSummary, ErrorReason, LogInRequest, Offer, ReplyRequest, StreamEnded,
};
use proto_internal::raft::v1::RemoteWork;
use tokio::time::timeout;
use types::ids::CellId;

use super::*;
use crate::edge::CellLocator;
use crate::edge::agent::session_stream::AgentStreamKind;
use crate::edge::fake::{Client, FakeDeps, LeaderEnds, client, edge_with_locator};
use crate::edge::stream::{Responses, start};

/// A cell locator for two cells: all agents log in to cell 1, and cell 2 has customers.
struct TwoCells;

impl CellLocator for TwoCells {
    fn cell_for_customer(&self, _account: &str, _customer: &str) -> Result<CellId, Refusal> {
        Ok(CellId(2))
    }

    fn cell_for_agent(&self, _agent: &str) -> CellId {
        CellId(1)
    }

    fn default_cell(&self) -> CellId {
        CellId(1)
    }

    fn cells(&self) -> Vec<CellId> {
        vec![CellId(1), CellId(2)]
    }

    fn cell_name(&self, cell: CellId) -> String {
        cell.to_string()
    }
}

struct TestAgent {
    client: Client<AgentSessionRequest>,
    responses: Responses<AgentSessionResponse>,
    fake: Arc<FakeDeps>,
    own: LeaderEnds,
    /// Keeps the edge alive, because it must outlive its streams.
    _edge: Edge,
}

impl TestAgent {
    /// Opens the stream of an agent and completes the login in cell 1.
    async fn log_in() -> Self {
        let (edge, fake) = edge_with_locator(Arc::new(TwoCells));
        let (client, sent) = client();
        let responses = start::<AgentStreamKind>(&edge, sent, None, ports::Caller::default())
            .expect("a stream");
        client.send(work_request(Action::Hello(LogInRequest {
            agent: "ana".into(),
            request_id: "hello".into(),
            device_id: "d".into(),
            ..LogInRequest::default()
        })));
        let (up, _) = mailbox::bounded("none", 1);
        let (_, down) = mailbox::bounded("none", 1);
        let own = LeaderEnds { first: ForwardStreamRequest::default(), up: down, down: up };
        let mut agent = Self { client, responses, fake, own, _edge: edge };
        agent.own = agent.opened().await;
        assert_eq!(agent.own.first.group, 1);
        respond(
            &agent.own,
            Response::Welcome(AgentSessionWelcome { session: 7, ..AgentSessionWelcome::default() }),
        );
        assert!(matches!(agent.next().await, Response::Welcome(_)));
        agent
    }

    /// Waits for the edge to open its next stream, asserting that the client receives nothing
    /// meanwhile.
    async fn opened(&mut self) -> LeaderEnds {
        for _ in 0..1_000 {
            if let Some(ends) = self.fake.opened.lock().expect("lock is not poisoned").pop_front() {
                return ends;
            }
            let received = timeout(Duration::from_millis(10), self.responses.next()).await;
            assert!(received.is_err(), "unexpected response: {received:?}");
        }
        panic!("the edge did not open a stream")
    }

    /// Waits for the edge to open a stream to cell 2, and returns the request and the stream.
    async fn remote_stream(&mut self) -> (RemoteAgentSessionRequest, LeaderEnds) {
        let ends = self.opened().await;
        assert_eq!(ends.first.group, 2);
        match ends.first.request.clone() {
            Some(forward_stream_request::Request::RemoteAgent(guest)) => (guest, ends),
            other => panic!("expected a remote agent stream, got {other:?}"),
        }
    }

    async fn next(&mut self) -> Response {
        let next = timeout(Duration::from_secs(10), self.responses.next()).await;
        let next = next.expect("no timeout").expect("not ended").expect("no error");
        next.response.expect("a response")
    }

    fn reply(&self, request_id: &str, conversation: &str) {
        self.client.send(work_request(Action::Reply(ReplyRequest {
            request_id: request_id.into(),
            conversation_id: conversation.into(),
            owner_epoch: 2,
            text: "good day".into(),
            ..ReplyRequest::default()
        })));
    }

    /// Returns the request ID of the next action that reaches a cell, asserting that the client
    /// receives nothing meanwhile.
    async fn received_by(&mut self, ends: &mut LeaderEnds) -> String {
        let up = tokio::select! {
            biased;
            up = ends.up.recv() => up.expect("not ended"),
            received = self.responses.next() => panic!("unexpected response: {received:?}"),
        };
        let action = action_of(&up).expect("an action");
        validate::action_fields(action).request_id.to_owned()
    }
}

fn work_request(action: Action) -> AgentSessionRequest {
    AgentSessionRequest { request: Some(action) }
}

fn respond(ends: &LeaderEnds, response: Response) {
    ends.down.try_send(work_message(response)).expect("has capacity");
}

fn assigned(id: &str) -> Response {
    Response::Conversation(AssignedConversation {
        conversation: Some(ConversationSummary {
            conversation_id: id.into(),
            ..ConversationSummary::default()
        }),
        ..AssignedConversation::default()
    })
}

fn done(request_id: &str) -> Response {
    Response::Done(ActionDone { request_id: request_id.into(), ..ActionDone::default() })
}

#[tokio::test(start_paused = true)]
async fn snapshot_completes_after_every_cell_is_ready() {
    let mut agent = TestAgent::log_in().await;
    let (remote_request, other) = agent.remote_stream().await;
    assert_eq!(
        (&*remote_request.agent, remote_request.session, remote_request.expected),
        ("ana", 7, false)
    );
    respond(&agent.own, assigned("c1-4"));
    respond(&agent.own, Response::SnapshotComplete(SnapshotComplete::default()));
    assert!(matches!(agent.next().await, Response::Conversation(_)));
    respond(&other, assigned("c2-9"));
    assert!(matches!(agent.next().await, Response::Conversation(_)));
    let early = timeout(Duration::from_millis(100), agent.responses.next()).await;
    assert!(early.is_err(), "{early:?}");
    respond(&other, Response::SnapshotComplete(SnapshotComplete::default()));
    assert!(matches!(agent.next().await, Response::SnapshotComplete(_)));
}

#[tokio::test(start_paused = true)]
async fn leaderless_cell_does_not_block_the_snapshot() {
    let mut agent = TestAgent::log_in().await;
    let (_, other) = agent.remote_stream().await;
    drop(other);
    respond(&agent.own, Response::SnapshotComplete(SnapshotComplete::default()));
    assert!(matches!(agent.next().await, Response::SnapshotComplete(_)));
}

#[tokio::test(start_paused = true)]
async fn unresponsive_cell_is_reported_until_it_is_ready() {
    let mut agent = TestAgent::log_in().await;
    let (_, other) = agent.remote_stream().await;
    respond(&agent.own, Response::SnapshotComplete(SnapshotComplete::default()));
    let Response::SnapshotComplete(ready) = agent.next().await else {
        panic!("expected Ready after the snapshot timeout");
    };
    assert_eq!(ready.missing_cells, [2]);
    respond(&other, assigned("c2-9"));
    respond(&other, Response::SnapshotComplete(SnapshotComplete::default()));
    assert!(matches!(agent.next().await, Response::Conversation(_)));
    assert!(
        matches!(agent.next().await, Response::SnapshotComplete(ready) if ready.missing_cells.is_empty())
    );
}

#[tokio::test(start_paused = true)]
async fn action_is_routed_to_its_conversations_cell() {
    let mut agent = TestAgent::log_in().await;
    let (_, mut other) = agent.remote_stream().await;
    respond(&other, assigned("c2-9"));
    assert!(matches!(agent.next().await, Response::Conversation(_)));
    agent.reply("r-1", "c2-9");
    agent.reply("r-2", "c1-4");
    assert_eq!(agent.received_by(&mut other).await, "r-1");
    respond(&other, done("r-1"));
    assert!(matches!(agent.next().await, Response::Done(done) if done.request_id == "r-1"));
    let mut own = std::mem::replace(&mut agent.own, other);
    assert_eq!(agent.received_by(&mut own).await, "r-2");
}

#[tokio::test(start_paused = true)]
async fn disconnect_fails_pending_actions_and_resends_snapshot() {
    let mut agent = TestAgent::log_in().await;
    let (_, mut other) = agent.remote_stream().await;
    respond(&other, assigned("c2-8"));
    respond(&other, assigned("c2-9"));
    for _ in 0..2 {
        assert!(matches!(agent.next().await, Response::Conversation(_)));
    }
    agent.reply("r-1", "c2-9");
    assert_eq!(agent.received_by(&mut other).await, "r-1");
    drop(other);
    let Response::Refused(refused) = agent.next().await else {
        panic!("expected the pending action to be refused")
    };
    let why = refused.refusal.expect("has error details");
    assert_eq!(why.reason(), ErrorReason::OutcomeUnknown);
    assert_eq!((&*refused.request_id, &*refused.draft), ("r-1", "good day"));
    assert!(matches!(agent.next().await, Response::Interrupted(_)));
    let (_, other) = agent.remote_stream().await;
    respond(&other, assigned("c2-9"));
    respond(&other, Response::SnapshotComplete(SnapshotComplete::default()));
    assert!(matches!(agent.next().await, Response::Conversation(_)));
    assert!(
        matches!(agent.next().await, Response::Removed(gone) if gone.conversation_id == "c2-8"),
        "c2-8 ended during the disconnect"
    );
}

#[tokio::test(start_paused = true)]
async fn idle_cell_stream_reopens_after_a_reservation() {
    let mut agent = TestAgent::log_in().await;
    let (_, other) = agent.remote_stream().await;
    respond(&other, Response::SnapshotComplete(SnapshotComplete::default()));
    respond(&other, Response::Ended(StreamEnded::default()));
    respond(&agent.own, Response::SnapshotComplete(SnapshotComplete::default()));
    assert!(matches!(agent.next().await, Response::SnapshotComplete(_)));
    let elsewhere = forward_stream_response::Response::RemoteWork(RemoteWork { cell: 2 });
    let elsewhere = StreamResponse::Message(Box::new(elsewhere));
    agent.own.down.try_send(elsewhere).expect("has capacity");
    let (remote_request, _other) = agent.remote_stream().await;
    assert!(remote_request.expected);
}

#[tokio::test(start_paused = true)]
async fn offer_from_abandoned_cell_is_withdrawn() {
    let mut agent = TestAgent::log_in().await;
    let (_, other) = agent.remote_stream().await;
    let offer = Offer { offer_id: "o-1".into(), ..Offer::default() };
    respond(&other, Response::Offer(offer));
    assert!(matches!(agent.next().await, Response::Offer(_)));
    let lost = refusal(ErrorReason::ConversationLost, "the cell was abandoned");
    *agent.fake.refuse_open.lock().expect("lock is not poisoned") = Some(lost);
    drop(other);
    assert!(matches!(agent.next().await, Response::Interrupted(_)));
    assert!(matches!(agent.next().await, Response::OfferEnded(ended) if ended.offer_id == "o-1"));
}
