//! Tests for an agent stream that spans two cells. The test acts as the client and both cells.

use domain::ids::CellId;
use pb::api::v1::work_request::Request as Act;
use pb::api::v1::{
    ConversationSummary, ErrorReason, HeldConversation, LogInRequest, Offer, ReplyRequest,
    StreamEnded, WorkDone, WorkRequest, WorkWelcome,
};
use pb::raft::v1::WorkElsewhere;
use tokio::time::timeout;

use super::super::Homes;
use super::super::fake::{Client, Fake, Owned, client, edge_of};
use super::super::stream::{Responses, start};
use super::super::work::WorkKind;
use super::*;
use crate::errors::refusal;

/// Cell 1 is the home of all agents. Cell 2 has customers.
struct TwoCells;

impl Homes for TwoCells {
    fn of_customer(&self, _account: &str, _customer: &str) -> Result<CellId, Refusal> {
        Ok(CellId(2))
    }

    fn of_agent(&self, _agent: &str) -> CellId {
        CellId(1)
    }

    fn of_floor(&self) -> CellId {
        CellId(1)
    }

    fn cells(&self) -> Vec<CellId> {
        vec![CellId(1), CellId(2)]
    }

    fn name_of(&self, cell: CellId) -> String {
        cell.to_string()
    }
}

struct Seat {
    client: Client<WorkRequest>,
    responses: Responses<WorkResponse>,
    fake: Arc<Fake>,
    own: Owned,
    /// Keeps the edge alive, because it must outlive its streams.
    _edge: Edge,
}

impl Seat {
    /// Opens the stream of an agent and completes the login in cell 1.
    async fn take() -> Self {
        let (edge, fake) = edge_of(Arc::new(TwoCells));
        let (client, sent) = client();
        let responses = start::<WorkKind>(&edge, sent, None).expect("a stream");
        client.send(asks(Act::Hello(LogInRequest {
            agent: "ana".into(),
            request_id: "hello".into(),
            device_id: "d".into(),
            ..LogInRequest::default()
        })));
        let (up, _) = mailbox::bounded("none", 1);
        let (_, down) = mailbox::bounded("none", 1);
        let own = Owned {
            first: ForwardUp::default(),
            up: down,
            down: up,
        };
        let mut seat = Self {
            client,
            responses,
            fake,
            own,
            _edge: edge,
        };
        seat.own = seat.opened().await;
        assert_eq!(seat.own.first.group, 1);
        say(
            &seat.own,
            Response::Welcome(WorkWelcome {
                session: 7,
                ..WorkWelcome::default()
            }),
        );
        assert!(matches!(seat.next().await, Response::Welcome(_)));
        seat
    }

    /// Waits for the edge to open its next stream, asserting that the client receives nothing
    /// meanwhile.
    async fn opened(&mut self) -> Owned {
        for _ in 0..1_000 {
            if let Some(owned) = self.fake.opened.lock().expect("lock is not poisoned").pop_front() {
                return owned;
            }
            let heard = timeout(Duration::from_millis(10), self.responses.next()).await;
            assert!(heard.is_err(), "unexpected response: {heard:?}");
        }
        panic!("the edge did not open a stream")
    }

    /// Waits for the edge to open a stream to cell 2, and returns the request and the stream.
    async fn asked(&mut self) -> (GuestRequest, Owned) {
        let owned = self.opened().await;
        assert_eq!(owned.first.group, 2);
        match owned.first.request.clone() {
            Some(forward_up::Request::Guest(guest)) => (guest, owned),
            other => panic!("expected a remote agent stream, got {other:?}"),
        }
    }

    async fn next(&mut self) -> Response {
        let next = timeout(Duration::from_secs(10), self.responses.next()).await;
        let next = next
            .expect("no timeout")
            .expect("not ended")
            .expect("no error");
        next.response.expect("a response")
    }

    fn reply(&self, request_id: &str, conversation: &str) {
        self.client.send(asks(Act::Reply(ReplyRequest {
            request_id: request_id.into(),
            conversation_id: conversation.into(),
            text: "good day".into(),
            ..ReplyRequest::default()
        })));
    }

    /// Returns the request ID of the next action that reaches a cell, asserting that the client
    /// receives nothing meanwhile.
    async fn heard_by(&mut self, owned: &mut Owned) -> String {
        let up = tokio::select! {
            biased;
            up = owned.up.recv() => up.expect("not ended"),
            heard = self.responses.next() => panic!("unexpected response: {heard:?}"),
        };
        let act = act_of(&up).expect("an action");
        check::described(act).request_id.to_owned()
    }
}

fn asks(act: Act) -> WorkRequest {
    WorkRequest { request: Some(act) }
}

fn say(owned: &Owned, response: Response) {
    owned.down.try_send(told(response)).expect("has capacity");
}

fn held(id: &str) -> Response {
    Response::Conversation(HeldConversation {
        conversation: Some(ConversationSummary {
            conversation_id: id.into(),
            ..ConversationSummary::default()
        }),
        ..HeldConversation::default()
    })
}

fn done(request_id: &str) -> Response {
    Response::Done(WorkDone {
        request_id: request_id.into(),
        ..WorkDone::default()
    })
}

#[tokio::test(start_paused = true)]
async fn snapshot_completes_after_every_cell_is_ready() {
    let mut seat = Seat::take().await;
    let (asked, other) = seat.asked().await;
    assert_eq!(
        (&*asked.agent, asked.session, asked.expected),
        ("ana", 7, false)
    );
    say(&seat.own, held("c1-4"));
    say(&seat.own, Response::Ready(WorkReady::default()));
    assert!(matches!(seat.next().await, Response::Conversation(_)));
    say(&other, held("c2-9"));
    assert!(matches!(seat.next().await, Response::Conversation(_)));
    let early = timeout(Duration::from_millis(100), seat.responses.next()).await;
    assert!(early.is_err(), "{early:?}");
    say(&other, Response::Ready(WorkReady::default()));
    assert!(matches!(seat.next().await, Response::Ready(_)));
}

#[tokio::test(start_paused = true)]
async fn leaderless_cell_does_not_block_the_snapshot() {
    let mut seat = Seat::take().await;
    let (_, other) = seat.asked().await;
    drop(other);
    say(&seat.own, Response::Ready(WorkReady::default()));
    assert!(matches!(seat.next().await, Response::Ready(_)));
}

#[tokio::test(start_paused = true)]
async fn unresponsive_cell_is_reported_until_it_is_ready() {
    let mut seat = Seat::take().await;
    let (_, other) = seat.asked().await;
    say(&seat.own, Response::Ready(WorkReady::default()));
    let Response::Ready(ready) = seat.next().await else {
        panic!("expected Ready after the snapshot timeout");
    };
    assert_eq!(ready.silent_cells, [2]);
    say(&other, held("c2-9"));
    say(&other, Response::Ready(WorkReady::default()));
    assert!(matches!(seat.next().await, Response::Conversation(_)));
    assert!(matches!(seat.next().await, Response::Ready(ready) if ready.silent_cells.is_empty()));
}

#[tokio::test(start_paused = true)]
async fn action_is_routed_to_its_conversations_cell() {
    let mut seat = Seat::take().await;
    let (_, mut other) = seat.asked().await;
    say(&other, held("c2-9"));
    assert!(matches!(seat.next().await, Response::Conversation(_)));
    seat.reply("r-1", "c2-9");
    seat.reply("r-2", "c1-4");
    assert_eq!(seat.heard_by(&mut other).await, "r-1");
    say(&other, done("r-1"));
    assert!(matches!(seat.next().await, Response::Done(done) if done.request_id == "r-1"));
    let mut own = std::mem::replace(&mut seat.own, other);
    assert_eq!(seat.heard_by(&mut own).await, "r-2");
}

#[tokio::test(start_paused = true)]
async fn disconnect_fails_pending_actions_and_resends_snapshot() {
    let mut seat = Seat::take().await;
    let (_, mut other) = seat.asked().await;
    say(&other, held("c2-8"));
    say(&other, held("c2-9"));
    for _ in 0..2 {
        assert!(matches!(seat.next().await, Response::Conversation(_)));
    }
    seat.reply("r-1", "c2-9");
    assert_eq!(seat.heard_by(&mut other).await, "r-1");
    drop(other);
    let Response::Refused(refused) = seat.next().await else {
        panic!("expected the pending action to be refused")
    };
    let why = refused.refusal.expect("has error details");
    assert_eq!(why.reason(), ErrorReason::OutcomeUnknown);
    assert_eq!((&*refused.request_id, &*refused.draft), ("r-1", "good day"));
    assert!(matches!(seat.next().await, Response::Interrupted(_)));
    let (_, other) = seat.asked().await;
    say(&other, held("c2-9"));
    say(&other, Response::Ready(WorkReady::default()));
    assert!(matches!(seat.next().await, Response::Conversation(_)));
    assert!(
        matches!(seat.next().await, Response::Gone(gone) if gone.conversation_id == "c2-8"),
        "c2-8 ended during the disconnect"
    );
}

#[tokio::test(start_paused = true)]
async fn idle_cell_stream_reopens_after_a_reservation() {
    let mut seat = Seat::take().await;
    let (_, other) = seat.asked().await;
    say(&other, Response::Ready(WorkReady::default()));
    say(&other, Response::Ended(StreamEnded::default()));
    say(&seat.own, Response::Ready(WorkReady::default()));
    assert!(matches!(seat.next().await, Response::Ready(_)));
    let elsewhere = forward_down::Response::Elsewhere(WorkElsewhere { cell: 2 });
    let elsewhere = StreamDown::Message(Box::new(elsewhere));
    seat.own.down.try_send(elsewhere).expect("has capacity");
    let (asked, _other) = seat.asked().await;
    assert!(asked.expected);
}

#[tokio::test(start_paused = true)]
async fn offer_from_abandoned_cell_is_withdrawn() {
    let mut seat = Seat::take().await;
    let (_, other) = seat.asked().await;
    let offer = Offer {
        offer_id: "o-1".into(),
        ..Offer::default()
    };
    say(&other, Response::Offer(offer));
    assert!(matches!(seat.next().await, Response::Offer(_)));
    let lost = refusal(ErrorReason::ConversationLost, "the cell was abandoned");
    *seat.fake.refuse_open.lock().expect("lock is not poisoned") = Some(lost);
    drop(other);
    assert!(matches!(seat.next().await, Response::Interrupted(_)));
    assert!(matches!(seat.next().await, Response::OfferEnded(ended) if ended.offer_id == "o-1"));
}
