//! Tests streams, actions and leader tasks against a single-node group that commits immediately.
//!
//! Consensus is tested in `raft`, and business rules are tested in `acd`.

#[allow(dead_code, reason = "each test file uses only part of the module")]
mod floor;
#[allow(dead_code, reason = "each test file uses only part of the module")]
mod group;

use std::time::Duration;

use conversation::{ActError, AttachEvent, DeskEvent, EndReason, MarkFrom};
use domain::cell::command::{Accept, Actor, Close, Command, CustomerPresence, OfferRef};
use domain::cell::event::{Event, OfferMade};
use domain::cell::refusal::Refusal;
use domain::cell::reply::Done;
use domain::ids::{CellId, ConversationId, LogIndex, Sequence, Session};
use floor::{EDGE, Floor};
use tokio::time::Instant;

async fn next_text(attachment: &mut conversation::Attachment) -> (u64, String) {
    loop {
        match attachment.events.recv().await.expect("the stream is open") {
            AttachEvent::Item(item) => {
                let text = item
                    .message()
                    .map(|message| String::from_utf8_lossy(&message.body.bytes).into_owned());
                return (item.sequence.0, text.unwrap_or_default());
            }
            _ => continue,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn stream_gets_backlog_then_each_item_once() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    floor
        .cell
        .act(floor.send(conversation, "one"))
        .await
        .expect("stored");
    let mut attachment = floor
        .cell
        .attach(conversation, Sequence(0), false, EDGE)
        .await
        .expect("attached");
    let before = attachment
        .backlog
        .last()
        .expect("the backlog contains the message")
        .sequence
        .0;
    floor
        .cell
        .act(floor.send(conversation, "two"))
        .await
        .expect("stored");
    floor
        .cell
        .act(floor.send(conversation, "three"))
        .await
        .expect("stored");
    assert_eq!(
        next_text(&mut attachment).await,
        (before + 1, "two".to_owned())
    );
    assert_eq!(
        next_text(&mut attachment).await,
        (before + 2, "three".to_owned())
    );
}

#[tokio::test(start_paused = true)]
async fn future_cursor_and_unknown_conversation_are_refused() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    let ahead = floor
        .cell
        .attach(conversation, Sequence(99), false, EDGE)
        .await
        .map(drop);
    assert!(
        matches!(
            ahead,
            Err(ActError::Refused(Refusal::CursorFromTheFuture { .. }))
        ),
        "{ahead:?}"
    );
    let unknown = ConversationId {
        cell: CellId(1),
        index: LogIndex(4_242),
    };
    let nobody = floor
        .cell
        .attach(unknown, Sequence(0), false, EDGE)
        .await
        .map(drop);
    assert_eq!(
        nobody,
        Err(Refusal::ConversationNotFound {
            conversation: unknown
        }
        .into())
    );
    let sent = floor.cell.act(floor.send(unknown, "hello")).await;
    assert_eq!(
        sent,
        Err(Refusal::ConversationNotFound {
            conversation: unknown
        }
        .into())
    );
}

#[tokio::test(start_paused = true)]
async fn slow_consumer_is_disconnected_and_resumes_from_cursor() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    let mut slow = floor
        .cell
        .attach(conversation, Sequence(0), true, EDGE)
        .await
        .expect("attached");
    for n in 0..400 {
        floor
            .cell
            .act(floor.send(conversation, &format!("m{n}")))
            .await
            .expect("stored");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let mut last = slow.backlog.last().map_or(0, |item| item.sequence.0);
    while let Some(event) = slow.events.recv().await {
        if let AttachEvent::Item(item) = event {
            assert_eq!(item.sequence.0, last + 1, "gap in the sequence before the stream ended");
            last = item.sequence.0;
        }
    }
    assert_eq!(slow.why(), EndReason::SlowConsumer);
    let again = floor
        .cell
        .attach(conversation, Sequence(last), true, EDGE)
        .await
        .expect("attached");
    let rest: Vec<u64> = again.backlog.iter().map(|item| item.sequence.0).collect();
    assert_eq!(rest.first(), Some(&(last + 1)));
    assert!(rest.windows(2).all(|pair| pair[1] == pair[0] + 1));
}

#[tokio::test(start_paused = true)]
async fn leadership_loss_ends_streams_and_rejects_actions() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    let mut attachment = floor
        .cell
        .attach(conversation, Sequence(0), false, EDGE)
        .await
        .expect("attached");
    floor.group.follow(2, Some(7));
    while attachment.events.recv().await.is_some() {}
    assert_eq!(attachment.why(), EndReason::NotLeader);
    let refused = floor.cell.act(floor.send(conversation, "late")).await;
    assert_eq!(refused, Err(ActError::NotLeader { leader: Some(7) }));
    floor.group.lead(3);
    floor.until(|floor| floor.cell.serves()).await;
    floor
        .cell
        .act(floor.send(conversation, "again"))
        .await
        .expect("stored by the new leader");
}

#[tokio::test(start_paused = true)]
async fn idle_actor_is_passivated_and_restarted_on_demand() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    floor
        .cell
        .act(floor.send(conversation, "one"))
        .await
        .expect("stored");
    assert_eq!(floor.cell.view().actors(), 1);
    tokio::time::sleep(Duration::from_secs(61)).await;
    assert_eq!(floor.cell.view().actors(), 0);
    floor
        .cell
        .act(floor.send(conversation, "two"))
        .await
        .expect("stored");
    assert_eq!(floor.cell.view().actors(), 1);
}

#[tokio::test(start_paused = true)]
async fn ended_conversation_actor_is_passivated_after_rate_limit_window() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    let close = Command::Close(Close {
        conversation,
        request_id: floor.request(),
        by: Actor::Customer,
        reason: String::new(),
        wrap_up: false,
    });
    floor.cell.act(close).await.expect("closed");
    tokio::time::sleep(Duration::from_secs(9)).await;
    assert_eq!(floor.cell.view().actors(), 1, "the rate limit window has not elapsed");
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(floor.cell.view().actors(), 0);
}

#[tokio::test(start_paused = true)]
async fn actor_is_passivated_when_conversation_ends_before_detach() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    let attached = floor.cell.attach(conversation, Sequence(0), true, EDGE);
    let attached = attached.await.expect("attached");
    let close = Command::Close(Close {
        conversation,
        request_id: floor.request(),
        by: Actor::Customer,
        reason: String::new(),
        wrap_up: false,
    });
    floor.cell.act(close).await.expect("closed");
    drop(attached);
    tokio::time::sleep(Duration::from_secs(61)).await;
    assert_eq!(floor.cell.view().actors(), 0);
}

#[tokio::test(start_paused = true)]
async fn rate_limited_customer_is_refused_before_proposing() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    for n in 0..16 {
        floor
            .cell
            .act(floor.send(conversation, &format!("m{n}")))
            .await
            .expect("stored");
    }
    let before = floor.group.proposed();
    let refused = floor
        .cell
        .act(floor.send(conversation, "one too many"))
        .await;
    assert!(
        matches!(
            refused,
            Err(ActError::Refused(Refusal::TooManyRequests {
                retry_after_ms: 1..
            }))
        ),
        "{refused:?}"
    );
    assert_eq!(floor.group.proposed(), before);
}

#[tokio::test(start_paused = true)]
async fn offer_reaches_agent_stream_and_expires_on_tick() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    let agent = floor.eligible(conversation);
    let waiting = floor
        .cell
        .attach(conversation, Sequence(0), false, EDGE)
        .await
        .expect("attached");
    let session = floor.log_in(&agent).await;
    let mut desk = floor
        .cell
        .desk(&agent, session, EDGE)
        .expect("the session is current");
    let offer = floor
        .cell
        .view()
        .with(|cell, _| cell.conversation(conversation).cloned())
        .expect("open");
    assert!(
        matches!(offer.phase, domain::cell::conversation::Phase::Offered(_)),
        "{:?}",
        offer.phase
    );
    for _ in 0..5 {
        tokio::time::sleep(Duration::from_secs(4)).await;
        floor
            .cell
            .heartbeat(&agent, session, EDGE)
            .expect("the session is current");
    }
    let ended = async {
        loop {
            if let Some(DeskEvent::Event(event)) = desk.events.recv().await
                && let Event::OfferEnded { outcome, .. } = &*event
            {
                return *outcome;
            }
        }
    };
    assert_eq!(ended.await.word(), "expired");
    drop(waiting);
}

#[tokio::test(start_paused = true)]
async fn accepted_conversation_events_reach_agent_stream() {
    let floor = Floor::new().await;
    let first = floor.open("anna").await;
    let agent = floor.eligible(first);
    let session = floor.log_in(&agent).await;
    let mut desk = floor
        .cell
        .desk(&agent, session, EDGE)
        .expect("the session is current");
    let second = floor.open("bert").await;
    let offer: OfferMade = loop {
        if let Some(DeskEvent::Event(event)) = desk.events.recv().await
            && let Event::OfferMade(offer) = &*event
        {
            break (**offer).clone();
        }
    };
    assert_eq!(offer.conversation, second);
    let accept = Command::Accept(Accept {
        request_id: floor.request(),
        offer: OfferRef {
            offer: offer.offer,
            agent: agent.clone(),
            session,
        },
        owner_epoch: offer.owner_epoch,
    });
    assert!(matches!(floor.cell.act(accept).await, Ok(Done::Owned(_))));
    floor
        .cell
        .act(floor.send(second, "hello"))
        .await
        .expect("stored");
    let text = loop {
        if let Some(DeskEvent::Event(event)) = desk.events.recv().await
            && let Event::ItemAdded { item, .. } = &*event
            && let Some(message) = item.message()
        {
            break String::from_utf8_lossy(&message.body.bytes).into_owned();
        }
    };
    assert_eq!(text, "hello");
    floor
        .cell
        .mark(second, MarkFrom::Customer, true, Sequence(0))
        .expect("the indicator is relayed");
    let marked = loop {
        if let Some(DeskEvent::Marker {
            conversation,
            typing,
            ..
        }) = desk.events.recv().await
        {
            break (conversation, typing);
        }
    };
    assert_eq!(marked, (second, true));
}

#[tokio::test(start_paused = true)]
async fn silent_agent_becomes_suspect_and_heartbeat_restores_lease() {
    use domain::cell::command::LeaseState;
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    let agent = floor.eligible(conversation);
    let session = floor.log_in(&agent).await;
    let lease = |floor: &Floor| {
        floor
            .cell
            .view()
            .with(|cell, _| cell.state().agent(&agent).map(|found| found.lease))
    };
    floor
        .cell
        .heartbeat(&agent, session, EDGE)
        .expect("the session is current");
    tokio::time::sleep(Duration::from_millis(14_000)).await;
    assert_eq!(lease(&floor), Some(LeaseState::Alive));
    floor
        .until(|floor| lease(floor) == Some(LeaseState::Suspect))
        .await;
    floor
        .cell
        .heartbeat(&agent, session, EDGE)
        .expect("the session is current");
    floor
        .until(|floor| lease(floor) == Some(LeaseState::Alive))
        .await;
    let stale = floor.cell.heartbeat(&agent, Session(1), EDGE);
    assert!(
        matches!(stale, Err(ActError::Refused(Refusal::StaleSession { .. }))),
        "{stale:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn quorum_loss_interrupts_streams_then_ends_them_after_election_timeout() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    let mut attachment = floor
        .cell
        .attach(conversation, Sequence(0), false, EDGE)
        .await
        .expect("attached");
    floor.group.quorum(false);
    let told = loop {
        match attachment.events.recv().await {
            Some(AttachEvent::Interrupted { since_ms }) => break since_ms,
            Some(_) => continue,
            None => panic!("the stream ended before the interruption was reported"),
        }
    };
    assert!(told < 300, "interruption reported after {told} ms");
    let mut late = floor
        .cell
        .attach(conversation, Sequence(0), true, EDGE)
        .await
        .expect("attached");
    assert!(
        matches!(
            late.events.recv().await,
            Some(AttachEvent::Interrupted { .. })
        ),
        "a stream that attaches later is also notified"
    );
    while attachment.events.recv().await.is_some() {}
    assert_eq!(attachment.why(), EndReason::QuorumLost);
    assert_eq!(
        floor.cell.act(floor.send(conversation, "x")).await,
        Err(ActError::QuorumLost)
    );
    floor.group.quorum(true);
    floor.until(|floor| floor.cell.serves()).await;
}

#[tokio::test(start_paused = true)]
async fn actor_at_proposal_limit_still_sees_quorum_loss() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    let mut attachment = floor
        .cell
        .attach(conversation, Sequence(0), false, EDGE)
        .await
        .expect("attached");
    floor.group.hold(true);
    let before = floor.group.asked();
    let presence = || {
        Command::CustomerPresence(CustomerPresence {
            conversation,
            attached: true,
            our_fault: false,
        })
    };
    // Exceed the limit on in-flight proposals, so that the actor stops reading its mailbox.
    let acts: Vec<_> = (0..64).map(|_| floor.cell.begin(presence())).collect();
    floor
        .until(|floor| floor.group.asked() >= before + 32)
        .await;
    let began = Instant::now();
    floor.group.quorum(false);
    while attachment.events.recv().await.is_some() {}
    assert_eq!(attachment.why(), EndReason::QuorumLost);
    assert!(began.elapsed() < Duration::from_secs(2));
    drop(acts);
}

#[tokio::test(start_paused = true)]
async fn cell_time_advances_normally_after_full_cluster_restart() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    let before = floor.cell.view().with(|cell, _| cell.now());
    // Simulate another leader after a one-hour outage, which advances cell time by the wall clock.
    let hour_ms = 3_600_000;
    let first = domain::cell::command::Entry {
        at: before,
        wall_ms: 0,
        command: Command::LeaderStarted(domain::cell::command::LeaderStarted {
            wall_ms: floor
                .cell
                .view()
                .with(|cell, _| cell.state().meta().wall_ms)
                + hour_ms,
            without_leader_ms: 0,
            after_restart_of_all: true,
        }),
    };
    floor.group.inject(&wire::cell::encode_entry(&first));
    floor.group.follow(2, None);
    floor.until(|floor| !floor.cell.serves()).await;
    floor.group.lead(3);
    floor.until(|floor| floor.cell.serves()).await;
    let moved = floor.cell.view().with(|cell, _| cell.now());
    assert!(
        moved.since_ms(before) >= hour_ms,
        "moved by {} ms",
        moved.since_ms(before)
    );
    tokio::time::sleep(Duration::from_secs(5)).await;
    floor
        .cell
        .act(floor.send(conversation, "later"))
        .await
        .expect("stored");
    let later = floor.cell.view().with(|cell, _| cell.now());
    assert!(
        (5_000..6_000).contains(&later.since_ms(moved)),
        "{} ms",
        later.since_ms(moved)
    );
}

#[tokio::test(start_paused = true)]
async fn customer_who_reconnects_immediately_stays_connected() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    let first = floor
        .cell
        .attach(conversation, Sequence(0), false, EDGE)
        .await
        .expect("attached");
    let gone = |floor: &Floor| {
        floor.cell.view().with(|cell, _| {
            cell.conversation(conversation)
                .map(|found| found.gone.is_some())
        })
    };
    floor.group.hold(true);
    drop(first);
    tokio::time::sleep(Duration::from_millis(5)).await;
    let second = floor
        .cell
        .attach(conversation, Sequence(0), false, EDGE)
        .await
        .expect("attached");
    floor.group.hold(false);
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(gone(&floor), Some(false));
    drop(second);
    floor.until(|floor| gone(floor) == Some(true)).await;
}

/// Fills a conversation until it continues in a successor. Returns the customer's stream on the
/// full conversation and the successor's ID.
async fn left_behind(floor: &Floor, customer: &str) -> (conversation::Attachment, ConversationId) {
    let full = floor.open(customer).await;
    let stream = floor.cell.attach(full, Sequence(0), false, EDGE);
    let stream = stream.await.expect("attached");
    let text = "x".repeat(64 * 1_024);
    loop {
        match floor.cell.act(floor.send(full, &text)).await {
            Ok(Done::Sent(sent)) if sent.conversation == full => {}
            Ok(Done::Sent(sent)) => return (stream, sent.conversation),
            other => panic!("not sent: {other:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn disconnect_from_full_conversation_applies_to_successor_unless_attached_there() {
    let floor = Floor::with_plan(|plan| plan.policy.customer_commands_max = 100).await;
    let gone = |floor: &Floor, id| {
        let view = floor.cell.view();
        view.with(|cell, _| cell.conversation(id).map(|found| found.gone.is_some()))
    };
    let (behind, next) = left_behind(&floor, "ben").await;
    assert_eq!(gone(&floor, next), Some(false));
    drop(behind);
    floor.until(|floor| gone(floor, next) == Some(true)).await;
    let (behind, next) = left_behind(&floor, "anna").await;
    let followed = floor.cell.attach(next, Sequence(0), false, EDGE);
    let followed = followed.await.expect("attached");
    drop(behind);
    tokio::time::sleep(Duration::from_secs(61)).await;
    assert_eq!(gone(&floor, next), Some(false));
    drop(followed);
    floor.until(|floor| gone(floor, next) == Some(true)).await;
}
