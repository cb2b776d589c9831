//! Tests streams, actions and leader tasks against a single-node group that commits immediately.
//!
//! Consensus is tested in `raft`, and business rules are tested in `acd`.

use std::time::Duration;

use acd::command::refusal::Refusal;
use acd::command::reply::CommandResult;
use acd::command::{Accept, Actor, Close, Command, CustomerPresence, OfferRef};
use acd::event::{Event, OfferMade};
use cell::actors::{
    AgentStreamEvent, CellActionError, ConversationStreamEvent, IndicatorSender, StreamEndReason,
};
use testkit::cell::{CellFixture, EDGE};
use tokio::time::Instant;
use types::ids::{CellId, ConversationId, LogIndex, Sequence, Session};

async fn next_text(subscription: &mut cell::actors::ConversationSubscription) -> (u64, String) {
    loop {
        match subscription.events.recv().await.expect("the stream is open") {
            ConversationStreamEvent::Item(item) => {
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
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    fixture.cell.execute(fixture.send_command(conversation, "one")).await.expect("stored");
    let mut subscription =
        fixture.cell.attach(conversation, Sequence(0), false, EDGE).await.expect("attached");
    let before = subscription.backlog.last().expect("the backlog contains the message").sequence.0;
    fixture.cell.execute(fixture.send_command(conversation, "two")).await.expect("stored");
    fixture.cell.execute(fixture.send_command(conversation, "three")).await.expect("stored");
    assert_eq!(next_text(&mut subscription).await, (before + 1, "two".to_owned()));
    assert_eq!(next_text(&mut subscription).await, (before + 2, "three".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn future_cursor_and_unknown_conversation_are_refused() {
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    let ahead = fixture.cell.attach(conversation, Sequence(99), false, EDGE).await.map(drop);
    assert!(
        matches!(ahead, Err(CellActionError::Refused(Refusal::CursorFromTheFuture { .. }))),
        "{ahead:?}"
    );
    let unknown = ConversationId { cell: CellId(1), index: LogIndex(4_242) };
    let not_found = fixture.cell.attach(unknown, Sequence(0), false, EDGE).await.map(drop);
    assert_eq!(not_found, Err(Refusal::ConversationNotFound { conversation: unknown }.into()));
    let sent = fixture.cell.execute(fixture.send_command(unknown, "hello")).await;
    assert_eq!(sent, Err(Refusal::ConversationNotFound { conversation: unknown }.into()));
}

#[tokio::test(start_paused = true)]
async fn slow_consumer_is_disconnected_and_resumes_from_cursor() {
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    let mut slow =
        fixture.cell.attach(conversation, Sequence(0), true, EDGE).await.expect("attached");
    for n in 0..400 {
        fixture
            .cell
            .execute(fixture.send_command(conversation, &format!("m{n}")))
            .await
            .expect("stored");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let mut last = slow.backlog.last().map_or(0, |item| item.sequence.0);
    while let Some(event) = slow.events.recv().await {
        if let ConversationStreamEvent::Item(item) = event {
            assert_eq!(item.sequence.0, last + 1, "gap in the sequence before the stream ended");
            last = item.sequence.0;
        }
    }
    assert_eq!(slow.end_reason(), StreamEndReason::SlowConsumer);
    let again =
        fixture.cell.attach(conversation, Sequence(last), true, EDGE).await.expect("attached");
    let rest: Vec<u64> = again.backlog.iter().map(|item| item.sequence.0).collect();
    assert_eq!(rest.first(), Some(&(last + 1)));
    assert!(rest.windows(2).all(|pair| pair[1] == pair[0] + 1));
}

#[tokio::test(start_paused = true)]
async fn leadership_loss_ends_streams_and_rejects_actions() {
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    let mut subscription =
        fixture.cell.attach(conversation, Sequence(0), false, EDGE).await.expect("attached");
    fixture.group.follow(2, Some(7));
    while subscription.events.recv().await.is_some() {}
    assert_eq!(subscription.end_reason(), StreamEndReason::NotLeader);
    let refused = fixture.cell.execute(fixture.send_command(conversation, "late")).await;
    assert_eq!(refused, Err(CellActionError::NotLeader { leader: Some(7) }));
    fixture.group.lead(3);
    fixture.wait_until(|fixture| fixture.cell.is_serving()).await;
    fixture
        .cell
        .execute(fixture.send_command(conversation, "again"))
        .await
        .expect("stored by the new leader");
}

#[tokio::test(start_paused = true)]
async fn idle_actor_is_passivated_and_restarted_on_demand() {
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    fixture.cell.execute(fixture.send_command(conversation, "one")).await.expect("stored");
    assert_eq!(fixture.cell.view().actor_count(), 1);
    tokio::time::sleep(Duration::from_secs(61)).await;
    assert_eq!(fixture.cell.view().actor_count(), 0);
    fixture.cell.execute(fixture.send_command(conversation, "two")).await.expect("stored");
    assert_eq!(fixture.cell.view().actor_count(), 1);
}

#[tokio::test(start_paused = true)]
async fn ended_conversation_actor_is_passivated_after_rate_limit_window() {
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    let close = Command::Close(Close {
        conversation,
        request_id: fixture.next_request_id(),
        by: Actor::Customer,
        reason: String::new(),
        wrap_up: false,
        read_sequence: None,
    });
    fixture.cell.execute(close).await.expect("closed");
    tokio::time::sleep(Duration::from_secs(9)).await;
    assert_eq!(fixture.cell.view().actor_count(), 1, "the rate limit window has not elapsed");
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(fixture.cell.view().actor_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn actor_is_passivated_when_conversation_ends_before_detach() {
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    let attached = fixture.cell.attach(conversation, Sequence(0), true, EDGE);
    let attached = attached.await.expect("attached");
    let close = Command::Close(Close {
        conversation,
        request_id: fixture.next_request_id(),
        by: Actor::Customer,
        reason: String::new(),
        wrap_up: false,
        read_sequence: None,
    });
    fixture.cell.execute(close).await.expect("closed");
    drop(attached);
    tokio::time::sleep(Duration::from_secs(61)).await;
    assert_eq!(fixture.cell.view().actor_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn rate_limited_customer_is_refused_before_proposing() {
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    for n in 0..16 {
        fixture
            .cell
            .execute(fixture.send_command(conversation, &format!("m{n}")))
            .await
            .expect("stored");
    }
    let before = fixture.group.committed_count();
    let refused = fixture.cell.execute(fixture.send_command(conversation, "one too many")).await;
    assert!(
        matches!(
            refused,
            Err(CellActionError::Refused(Refusal::TooManyRequests { retry_after_ms: 1.. }))
        ),
        "{refused:?}"
    );
    assert_eq!(fixture.group.committed_count(), before);
}

#[tokio::test(start_paused = true)]
async fn offer_reaches_agent_stream_and_expires_on_tick() {
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    let agent = fixture.eligible_agent(conversation);
    let waiting =
        fixture.cell.attach(conversation, Sequence(0), false, EDGE).await.expect("attached");
    let session = fixture.log_in(&agent).await;
    let mut agent_stream =
        fixture.cell.subscribe_agent(&agent, session, EDGE).expect("the session is current");
    let offer =
        fixture.cell.view().with(|cell, _| cell.conversation(conversation).cloned()).expect("open");
    assert!(matches!(offer.phase, acd::conversation::Phase::Offered(_)), "{:?}", offer.phase);
    for _ in 0..5 {
        tokio::time::sleep(Duration::from_secs(4)).await;
        fixture.cell.heartbeat(&agent, session, EDGE).expect("the session is current");
    }
    let ended = async {
        loop {
            if let Some(AgentStreamEvent::Event(event)) = agent_stream.events.recv().await
                && let Event::OfferEnded { outcome, .. } = &*event
            {
                return *outcome;
            }
        }
    };
    assert_eq!(ended.await.as_str(), "expired");
    drop(waiting);
}

#[tokio::test(start_paused = true)]
async fn accepted_conversation_events_reach_agent_stream() {
    let fixture = CellFixture::new().await;
    let first = fixture.open("anna").await;
    let agent = fixture.eligible_agent(first);
    let session = fixture.log_in(&agent).await;
    let mut agent_stream =
        fixture.cell.subscribe_agent(&agent, session, EDGE).expect("the session is current");
    let second = fixture.open("bert").await;
    let offer: OfferMade = loop {
        if let Some(AgentStreamEvent::Event(event)) = agent_stream.events.recv().await
            && let Event::OfferMade(offer) = &*event
        {
            break (**offer).clone();
        }
    };
    assert_eq!(offer.conversation, second);
    let accept = Command::Accept(Accept {
        request_id: fixture.next_request_id(),
        offer: OfferRef { offer: offer.offer, agent: agent.clone(), session },
        owner_epoch: offer.owner_epoch,
    });
    assert!(matches!(fixture.cell.execute(accept).await, Ok(CommandResult::Owned(_))));
    fixture.cell.execute(fixture.send_command(second, "hello")).await.expect("stored");
    let text = loop {
        if let Some(AgentStreamEvent::Event(event)) = agent_stream.events.recv().await
            && let Event::ItemAdded { item, .. } = &*event
            && let Some(message) = item.message()
        {
            break String::from_utf8_lossy(&message.body.bytes).into_owned();
        }
    };
    assert_eq!(text, "hello");
    fixture
        .cell
        .send_indicator(second, IndicatorSender::Customer, true, Sequence(0))
        .expect("the indicator is relayed");
    let indicator = loop {
        if let Some(AgentStreamEvent::Indicator { conversation, typing, .. }) =
            agent_stream.events.recv().await
        {
            break (conversation, typing);
        }
    };
    assert_eq!(indicator, (second, true));
}

#[tokio::test(start_paused = true)]
async fn silent_agent_becomes_suspect_and_heartbeat_restores_lease() {
    use acd::command::LeaseState;
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    let agent = fixture.eligible_agent(conversation);
    let session = fixture.log_in(&agent).await;
    let lease = |fixture: &CellFixture| {
        fixture.cell.view().with(|cell, _| cell.state().agent(&agent).map(|found| found.lease))
    };
    fixture.cell.heartbeat(&agent, session, EDGE).expect("the session is current");
    tokio::time::sleep(Duration::from_millis(14_000)).await;
    assert_eq!(lease(&fixture), Some(LeaseState::Alive));
    fixture.wait_until(|fixture| lease(fixture) == Some(LeaseState::Suspect)).await;
    fixture.cell.heartbeat(&agent, session, EDGE).expect("the session is current");
    fixture.wait_until(|fixture| lease(fixture) == Some(LeaseState::Alive)).await;
    let stale = fixture.cell.heartbeat(&agent, Session(1), EDGE);
    assert!(
        matches!(stale, Err(CellActionError::Refused(Refusal::StaleSession { .. }))),
        "{stale:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn quorum_loss_interrupts_streams_then_ends_them_after_election_timeout() {
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    let mut subscription =
        fixture.cell.attach(conversation, Sequence(0), false, EDGE).await.expect("attached");
    fixture.group.quorum(false);
    let interrupted_ms = loop {
        match subscription.events.recv().await {
            Some(ConversationStreamEvent::Interrupted { since_ms }) => break since_ms,
            Some(_) => continue,
            None => panic!("the stream ended before the interruption was reported"),
        }
    };
    assert!(interrupted_ms < 300, "interruption reported after {interrupted_ms} ms");
    let mut late =
        fixture.cell.attach(conversation, Sequence(0), true, EDGE).await.expect("attached");
    assert!(
        matches!(late.events.recv().await, Some(ConversationStreamEvent::Interrupted { .. })),
        "a stream that attaches later is also notified"
    );
    while subscription.events.recv().await.is_some() {}
    assert_eq!(subscription.end_reason(), StreamEndReason::QuorumLost);
    assert_eq!(
        fixture.cell.execute(fixture.send_command(conversation, "x")).await,
        Err(CellActionError::QuorumLost)
    );
    fixture.group.quorum(true);
    fixture.wait_until(|fixture| fixture.cell.is_serving()).await;
}

#[tokio::test(start_paused = true)]
async fn actor_at_proposal_limit_still_sees_quorum_loss() {
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    let mut subscription =
        fixture.cell.attach(conversation, Sequence(0), false, EDGE).await.expect("attached");
    fixture.group.block_commits(true);
    let before = fixture.group.proposals_received();
    let presence = || {
        Command::CustomerPresence(CustomerPresence {
            conversation,
            attached: true,
            our_fault: false,
        })
    };
    // Exceed the limit on in-flight proposals, so that the actor stops reading its mailbox.
    let actions: Vec<_> = (0..64).map(|_| fixture.cell.submit(presence())).collect();
    fixture.wait_until(|fixture| fixture.group.proposals_received() >= before + 32).await;
    let started = Instant::now();
    fixture.group.quorum(false);
    while subscription.events.recv().await.is_some() {}
    assert_eq!(subscription.end_reason(), StreamEndReason::QuorumLost);
    assert!(started.elapsed() < Duration::from_secs(2));
    drop(actions);
}

#[tokio::test(start_paused = true)]
async fn cell_time_advances_normally_after_full_cluster_restart() {
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    let before = fixture.cell.view().with(|cell, _| cell.now());
    // Simulate another leader after a one-hour outage, which advances cell time by the wall clock.
    let hour_ms = 3_600_000;
    let first = acd::command::Entry {
        at: before,
        wall_ms: 0,
        command: Command::LeaderStarted(acd::command::LeaderStarted {
            wall_ms: fixture.cell.view().with(|cell, _| cell.state().meta().wall_ms) + hour_ms,
            without_leader_ms: 0,
            after_restart_of_all: true,
        }),
        txn: None,
    };
    fixture.group.inject(&codec::cell::encode_entry(&first));
    fixture.group.follow(2, None);
    fixture.wait_until(|fixture| !fixture.cell.is_serving()).await;
    fixture.group.lead(3);
    fixture.wait_until(|fixture| fixture.cell.is_serving()).await;
    let moved = fixture.cell.view().with(|cell, _| cell.now());
    assert!(moved.since_ms(before) >= hour_ms, "moved by {} ms", moved.since_ms(before));
    tokio::time::sleep(Duration::from_secs(5)).await;
    fixture.cell.execute(fixture.send_command(conversation, "later")).await.expect("stored");
    let later = fixture.cell.view().with(|cell, _| cell.now());
    assert!((5_000..6_000).contains(&later.since_ms(moved)), "{} ms", later.since_ms(moved));
}

#[tokio::test(start_paused = true)]
async fn customer_who_reconnects_immediately_stays_connected() {
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    let first =
        fixture.cell.attach(conversation, Sequence(0), false, EDGE).await.expect("attached");
    let gone = |fixture: &CellFixture| {
        fixture
            .cell
            .view()
            .with(|cell, _| cell.conversation(conversation).map(|found| found.disconnect.is_some()))
    };
    fixture.group.block_commits(true);
    drop(first);
    tokio::time::sleep(Duration::from_millis(5)).await;
    let second =
        fixture.cell.attach(conversation, Sequence(0), false, EDGE).await.expect("attached");
    fixture.group.block_commits(false);
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(gone(&fixture), Some(false));
    drop(second);
    fixture.wait_until(|fixture| gone(fixture) == Some(true)).await;
}
