//! Tests that the leader combines messages into log entries, and sheds load when it falls behind.

use std::time::Duration;

use acd::command::refusal::Refusal;
use acd::command::reply::CommandResult;
use acd::command::{Actor, Close, Command};
use cell::actors::{
    BACKLOG_MAX, BATCH_MESSAGES_MAX, CellActionError, CellActionFuture, LINGER, OVERLOAD_HOLD_MS,
    OVERLOAD_THRESHOLD,
};
use futures::future::join_all;
use testkit::cell::CellFixture;
use tokio::time::{Instant, sleep};
use types::ids::{Body, ConversationId};

/// Starts a cell without a customer rate limit, and opens `count` conversations.
async fn batching_cell(count: usize) -> (CellFixture, Vec<ConversationId>) {
    let fixture = CellFixture::with_config(|config| {
        config.policy.customer_commands_max = 0;
    })
    .await;
    let mut opened = Vec::new();
    for customer in 0..count {
        opened.push(fixture.open(&format!("c{customer}")).await);
    }
    (fixture, opened)
}

/// Submits `each` messages with the given text to every conversation.
fn submit(
    fixture: &CellFixture,
    conversations: &[ConversationId],
    each: usize,
    text: &str,
) -> Vec<CellActionFuture> {
    let ids = conversations.iter().flat_map(|id| vec![*id; each]);
    ids.map(|id| fixture.cell.submit(fixture.send_command(id, text))).collect()
}

fn sequence(outcome: &Result<CommandResult, CellActionError>) -> u64 {
    match outcome {
        Ok(CommandResult::Sent(sent)) => sent.sequence.0,
        other => panic!("not sent: {other:?}"),
    }
}

/// Waits for messages, and returns the number of log entries that they took.
async fn entries_for(fixture: &CellFixture, sent: Vec<CellActionFuture>) -> u64 {
    let before = fixture.group.committed_count();
    assert!(join_all(sent).await.iter().all(Result::is_ok));
    fixture.group.committed_count() - before
}

#[tokio::test(start_paused = true)]
async fn idle_cell_proposes_a_message_without_delay() {
    let (fixture, opened) = batching_cell(1).await;
    let began = Instant::now();
    for _ in 0..3 {
        let sent = submit(&fixture, &opened, 1, "hello");
        assert_eq!(entries_for(&fixture, sent).await, 1);
    }
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn messages_wait_for_a_slow_commit_only_briefly_and_share_an_entry() {
    let (fixture, opened) = batching_cell(20).await;
    fixture.group.block_commits(true);
    let before = fixture.group.proposals_received();
    let proposed = || fixture.group.proposals_received() - before;
    let mut sent = submit(&fixture, &opened[..1], 1, "first");
    sleep(Duration::from_millis(1)).await;
    sent.extend(submit(&fixture, &opened[1..10], 1, "second"));
    sleep(LINGER / 2).await;
    sent.extend(submit(&fixture, &opened[10..], 1, "third"));
    sleep(Duration::from_millis(1)).await;
    assert_eq!(proposed(), 1);
    sleep(LINGER / 2).await;
    assert_eq!(proposed(), 2);
    fixture.group.block_commits(false);
    assert_eq!(entries_for(&fixture, sent).await, 2);
}

#[tokio::test(start_paused = true)]
async fn batch_is_limited_in_messages_and_bytes() {
    let (fixture, opened) = batching_cell(BATCH_MESSAGES_MAX / 8).await;
    let sent = submit(&fixture, &opened, 24, "hello");
    assert!((3..=8).contains(&entries_for(&fixture, sent).await));
    let sent = submit(&fixture, &opened[..1], 8, &"x".repeat(40_000));
    assert_eq!(entries_for(&fixture, sent).await, 4);
}

#[tokio::test(start_paused = true)]
async fn each_message_of_a_batch_gets_its_own_result() {
    let (fixture, opened) = batching_cell(1).await;
    let first = fixture.send_command(opened[0], "first");
    let Command::Send(mut reused) = first.clone() else { panic!("not a message") };
    reused.body = Body::plaintext("different");
    let last = fixture.send_command(opened[0], "last");
    let commands = [first.clone(), first, Command::Send(reused), last];
    let before = fixture.group.committed_count();
    let outcomes = join_all(commands.map(|command| fixture.cell.submit(command))).await;
    assert_eq!(fixture.group.committed_count(), before + 1);
    assert_eq!(outcomes[0], outcomes[1]);
    assert!(matches!(outcomes[2], Err(CellActionError::Refused(Refusal::RequestIdReused { .. }))));
    assert_eq!(sequence(&outcomes[3]), sequence(&outcomes[0]) + 1);
}

#[tokio::test(start_paused = true)]
async fn close_does_not_overtake_waiting_messages() {
    let (fixture, opened) = batching_cell(1).await;
    let before = submit(&fixture, &opened, 3, "before");
    let close = fixture.cell.submit(Command::Close(Close {
        conversation: opened[0],
        request_id: fixture.next_request_id(),
        by: Actor::Customer,
        reason: String::new(),
        wrap_up: false,
        read_sequence: None,
    }));
    let after = fixture.cell.submit(fixture.send_command(opened[0], "after"));
    let sequences: Vec<u64> = join_all(before).await.iter().map(sequence).collect();
    assert!(sequences.is_sorted_by(|a, b| a < b));
    close.await.expect("closed");
    assert!(matches!(
        after.await,
        Err(CellActionError::Refused(Refusal::ConversationClosed { .. }))
    ));
}

#[tokio::test(start_paused = true)]
async fn waiting_message_is_fenced_by_the_term_in_which_it_was_accepted() {
    let (fixture, opened) = batching_cell(2).await;
    fixture.group.block_commits(true);
    let _committing = submit(&fixture, &opened[..1], 1, "first");
    sleep(Duration::from_millis(1)).await;
    let waiting = submit(&fixture, &opened[1..], 2, "second");
    sleep(Duration::from_millis(1)).await;
    fixture.group.lead(3);
    for outcome in join_all(waiting).await {
        assert!(matches!(outcome, Err(CellActionError::NotLeader { .. })));
    }
}

#[tokio::test(start_paused = true)]
async fn overload_refuses_only_new_customers_and_then_ends() {
    let (fixture, opened) = batching_cell(OVERLOAD_THRESHOLD / 16).await;
    let shed = |customer| match fixture.open_command(customer) {
        Command::Open(open) => fixture.cell.shed_open(&open).is_err(),
        other => panic!("not an open: {other:?}"),
    };
    fixture.group.block_commits(true);
    let mut sent = submit(&fixture, &opened[1..], 16, "hello");
    sleep(LINGER).await;
    assert!(!shed("new"));
    sent.extend(submit(&fixture, &opened[..1], 20, "hello"));
    sleep(LINGER).await;
    assert!(shed("new"));
    assert!(!shed("c0"));
    fixture.group.block_commits(false);
    entries_for(&fixture, sent).await;
    sleep(Duration::from_millis(OVERLOAD_HOLD_MS)).await;
    assert!(!shed("new"));
    let view = fixture.cell.view();
    assert_eq!((view.backlog(), view.opens_shed()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn full_backlog_refuses_messages_without_storing_them() {
    // Each of these messages has a weight of 16.
    let (text, room) = ("x".repeat(15 * 4_096), BACKLOG_MAX / 16);
    let (fixture, opened) = batching_cell(room / 16 + 1).await;
    fixture.group.block_commits(true);
    let _accepted = submit(&fixture, &opened[1..], 16, &text);
    sleep(LINGER).await;
    let refused = fixture.cell.execute(fixture.send_command(opened[0], "hi"));
    assert!(matches!(refused.await, Err(CellActionError::Exhausted { .. })));
    assert_eq!(fixture.cell.view().backlog(), room);
}
