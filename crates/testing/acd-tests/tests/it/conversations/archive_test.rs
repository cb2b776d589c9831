//! Tests for how ended conversations stay in the state for a while, are sealed (made immutable),
//! and leave the state once archived.

use acd::archive::purge::{ArchiveRewrite, Purge, RewrittenRange};
use acd::archive::*;
use acd::command::idempotency::IDEMPOTENCY_TTL_MS;
use acd::command::refusal::Refusal;
use acd::command::reply::CommandResult;
use acd::command::*;
use acd::event::Event;
use acd::testing::*;
use acd::{Cell, State};
use types::ids::*;

fn closed(acd: &mut TestAcd, customer: &str) -> ConversationId {
    let id = acd.open(customer);
    acd.close_by(id, Actor::Customer).unwrap();
    id
}

fn archive(acd: &mut TestAcd) {
    let next = acd.archived_command();
    acd.submit(Command::ArchivedUpto(next)).unwrap();
}

#[test]
fn ended_conversation_is_sealed_after_ten_minutes_and_removed_once_archived() {
    let mut acd = TestAcd::new();
    let id = closed(&mut acd, "zoe");
    archive(&mut acd);
    assert!(acd.cell.conversation(id).is_some(), "the conversation is not sealed yet");
    acd.wait_ms(IDEMPOTENCY_TTL_MS - 1);
    assert!(!acd.conversation(id).is_sealed());
    acd.wait_ms(1);
    let sealed = Event::Sealed { conversation: id, index: LogIndex(acd.index) };
    assert!(acd.last_events.contains(&sealed));
    assert!(acd.cell.conversation(id).is_some(), "the conversation is not archived yet");
    archive(&mut acd);
    assert!(acd.cell.conversation(id).is_none());
    assert_eq!(acd.state().meta().conversations, 0);
}

#[test]
fn customer_is_evicted_with_last_conversation_and_next_open_links_to_it() {
    let mut acd = TestAcd::new();
    let id = closed(&mut acd, "zoe");
    acd.wait_ms(IDEMPOTENCY_TTL_MS);
    let found = acd.conversation(id).clone();
    archive(&mut acd);
    let customer_of = |state: &State| state.customer_of(&found).cloned();
    assert_eq!(customer_of(acd.state()), None);
    let mut open = acd.open_command("zoe");
    open.previous = Some(id);
    let next = acd.opened(open).conversation;
    assert_eq!(acd.conversation(next).previous, Some(id));
}

#[test]
fn customer_with_recent_request_outlives_archived_conversation() {
    let mut acd = TestAcd::new();
    let open = acd.open_command("zoe");
    let first = acd.opened(open.clone());
    acd.close_by(first.conversation, Actor::Customer).unwrap();
    fill_backlog_to(&mut acd, LINGERING_LIMIT + 1);
    archive(&mut acd);
    assert!(acd.cell.conversation(first.conversation).is_none());
    assert_eq!(acd.opened(open), first, "the retry gets the original reply");
    acd.wait_ms(IDEMPOTENCY_TTL_MS);
    closed(&mut acd, "late");
    acd.wait_ms(IDEMPOTENCY_TTL_MS);
    archive(&mut acd);
    assert_eq!(acd.customer_count(), 0);
}

#[test]
fn customer_with_open_conversation_is_never_evicted() {
    let mut acd = TestAcd::new();
    let first = closed(&mut acd, "zoe");
    acd.wait_ms(IDEMPOTENCY_TTL_MS);
    assert!(acd.conversation(first).is_sealed());
    let again = acd.open("zoe");
    archive(&mut acd);
    assert_eq!(acd.open("zoe"), again, "a customer has only one open conversation");
    assert!(acd.cell.conversation(again).is_some());
}

fn fill_backlog_to(acd: &mut TestAcd, count: u64) {
    while acd.state().ended().count() < count {
        let n = acd.index;
        let mut open = acd.open_command(&format!("many-{n}"));
        open.request_id = rid(&format!("many-{n}"));
        let close = Close {
            conversation: ConversationId { cell: CELL, index: LogIndex(n + 1) },
            request_id: rid(&format!("end-{n}")),
            by: Actor::Customer,
            reason: String::new(),
            wrap_up: false,
            read_sequence: None,
        };
        // Apply directly to the state machine. Checking every invariant after each entry would take
        // minutes.
        for command in [Command::Open(open), Command::Close(close)] {
            acd.index += 1;
            let entry = Entry { at: CellTime(acd.now_ms), wall_ms: 0, command, txn: None };
            let done = acd.cell.apply(LogIndex(acd.index), &entry);
            done.reply.unwrap();
        }
    }
}

/// The limit on ended conversations that are not yet sealed (made immutable for archiving). One
/// more causes the oldest to be sealed early.
const LINGERING_LIMIT: u64 = LINGERING_MAX as u64;

#[test]
fn large_backlog_seals_early_and_full_backlog_refuses_opens() {
    let mut acd = TestAcd::new();
    let oldest = closed(&mut acd, "zoe");
    let open = acd.open("still here");
    fill_backlog_to(&mut acd, LINGERING_LIMIT + 2);
    assert!(acd.conversation(oldest).is_sealed());
    assert_eq!(acd.state().ended().sealed(), 2);
    fill_backlog_to(&mut acd, ENDED_MAX);
    let refused = acd.open_command("new");
    assert_eq!(
        acd.submit(Command::Open(refused)),
        Err(Refusal::ArchiveBehind {
            waiting: ENDED_MAX,
            bytes: acd.state().ended().bytes(),
            retry_after_ms: 2_000,
        })
    );
    acd.close_by(open, Actor::Customer).expect("a full backlog should never block a close");
    archive(&mut acd);
    let again = acd.open_command("new");
    acd.submit(Command::Open(again)).expect("archiving should free up the backlog");
}

#[test]
fn sealed_conversation_is_immutable() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = closed(&mut acd, "zoe");
    acd.wait_ms(IDEMPOTENCY_TTL_MS);
    let sealed = acd.conversation(id).clone();
    let closed = Err(Refusal::ConversationClosed { conversation: id });
    let rate = Command::Rate(Rate {
        conversation: id,
        request_id: acd.next_request_id(),
        score: 5,
        comment: String::new(),
    });
    let author = supervisor();
    let note = Command::Note(Note {
        conversation: id,
        request_id: acd.next_request_id(),
        author,
        body: Body::plaintext("too late"),
    });
    let send = Command::Send(acd.send_command(id, Actor::Customer, "hello?"));
    for command in [rate, note, send] {
        assert_eq!(acd.submit(command), closed);
    }
    acd.disconnect_customer(id, false);
    assert_eq!(*acd.conversation(id), sealed);
}

#[test]
fn retry_for_archived_conversation_gets_original_reply_from_archive() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    let send = Command::Send(acd.send_command(id, Actor::Customer, "hello"));
    let first = acd.submit(send.clone());
    assert!(matches!(first, Ok(CommandResult::Sent(_))));
    let close = Close {
        conversation: id,
        request_id: acd.next_request_id(),
        by: Actor::Customer,
        reason: "bye".into(),
        wrap_up: false,
        read_sequence: None,
    };
    acd.submit(Command::Close(close)).unwrap();
    let other = Command::Send(acd.send_command(id, Actor::Customer, "one more thing"));
    acd.wait_ms(IDEMPOTENCY_TTL_MS);
    let archived = std::sync::Arc::new(acd.conversation(id).clone());
    archive(&mut acd);
    for command in [&send, &other] {
        assert_eq!(
            acd.submit(command.clone()),
            Err(Refusal::JustArchived { conversation: id, retry_after_ms: JUST_ARCHIVED_RETRY_MS })
        );
    }
    let state = acd.state();
    assert_eq!(state.reply_for_archived(&archived, &send), first);
    assert_eq!(
        state.reply_for_archived(&archived, &other),
        Err(Refusal::ConversationClosed { conversation: id })
    );
    let never = ConversationId { cell: CELL, index: LogIndex(acd.index + 100) };
    let unknown = Command::Send(acd.send_command(never, Actor::Customer, "who?"));
    assert_eq!(acd.submit(unknown), Err(Refusal::ConversationNotFound { conversation: never }));
}

#[test]
fn same_day_ranges_merge_and_wrong_count_is_refused() {
    let mut acd = TestAcd::new();
    for customer in ["zoe", "yan"] {
        closed(&mut acd, customer);
        acd.wait_ms(IDEMPOTENCY_TTL_MS);
        archive(&mut acd);
    }
    let record = &acd.state().meta().archive;
    let [range] = record.ranges[..] else {
        panic!("two entries on the same day should form one range: {record:?}");
    };
    assert_eq!((range.after, range.count), (LogIndex(0), 2));
    assert_eq!(range.upto, record.upto);
    closed(&mut acd, "xia");
    acd.wait_ms(IDEMPOTENCY_TTL_MS);
    let mut wrong = acd.archived_command();
    wrong.count = 2;
    assert_eq!(
        acd.submit(Command::ArchivedUpto(wrong)),
        Err(Refusal::ArchiveMismatch { upto: wrong.upto, count: 1, reported: 2 })
    );
    let mut next = acd.archived_command();
    next.day += 1;
    next.keep_from_day = next.day;
    acd.submit(Command::ArchivedUpto(next)).unwrap();
    let record = &acd.state().meta().archive;
    assert_eq!(record.ranges.len(), 1, "the previous day's range is dropped");
    assert_eq!(record.ranges[0].day, next.day);
    assert_eq!(acd.submit(Command::ArchivedUpto(next)), Ok(CommandResult::Nothing));
}

#[test]
fn snapshot_preserves_sealed_and_archived_state() {
    let mut acd = TestAcd::new();
    closed(&mut acd, "zoe");
    acd.wait_ms(IDEMPOTENCY_TTL_MS);
    archive(&mut acd);
    closed(&mut acd, "yan");
    acd.wait_ms(IDEMPOTENCY_TTL_MS);
    let restored = Cell::from_records(acd.cell.freeze().records()).unwrap();
    assert!(restored == acd.cell);
    assert_eq!(restored.state().ended(), acd.state().ended());
    assert_eq!(restored.state().ended().sealed(), 1);
}

#[test]
fn sealed_between_is_empty_when_archive_is_ahead_of_state() {
    let mut acd = TestAcd::new();
    closed(&mut acd, "zoe");
    acd.wait_ms(IDEMPOTENCY_TTL_MS);
    let applied = acd.state().meta().applied;
    let sealed = |after, upto| acd.state().sealed_between(after, upto, 9).len();
    assert_eq!(sealed(LogIndex(0), applied), 1);
    assert_eq!(sealed(LogIndex(applied.0 + 1), applied), 0);
    assert_eq!(sealed(applied, LogIndex(0)), 0);
}

fn purge(acd: &mut TestAcd, purge: Purge) {
    acd.submit(Command::Purge(purge.into())).unwrap();
}

/// Returns a cell whose only range has one conversation, and the rewrite that removes it.
fn archived_and_erased() -> (TestAcd, Purge) {
    let mut acd = TestAcd::new();
    let id = closed(&mut acd, "zoe");
    purge(&mut acd, Purge { conversations: vec![id.index], ..Purge::default() });
    archive(&mut acd);
    assert!(acd.cell.conversation(id).is_none(), "the conversation does not linger");
    let upto = acd.state().meta().archive.upto;
    let ranges = vec![RewrittenRange { upto, count: 0, digest: Default::default() }];
    let rewrite =
        ArchiveRewrite { number: 1, ranges, erased: [id.index].into(), redacted: [].into() };
    (acd, Purge { rewrite: Some(rewrite), ..Purge::default() })
}

#[test]
fn purge_removes_an_idle_customer_record_before_it_expires() {
    let (mut acd, _) = archived_and_erased();
    let customers = Vec::from_iter(acd.state().idle_customers().map(|idle| idle.key_hash()));
    assert_eq!(customers.len(), 1);
    purge(&mut acd, Purge { customers, ..Purge::default() });
    assert_eq!(acd.state().idle_customers().count(), 0);
}

#[test]
fn eviction_that_continues_a_replaced_digest_is_ignored() {
    let (mut acd, rewrite) = archived_and_erased();
    closed(&mut acd, "ann");
    let stale = acd.archived_command();
    purge(&mut acd, rewrite);
    let rewritten = acd.state().meta().archive.clone();
    assert_eq!((rewritten.rewrites, rewritten.ranges[0].count), (1, 0));
    acd.submit(Command::ArchivedUpto(stale)).unwrap();
    assert_eq!(acd.state().meta().archive, rewritten);
}

#[test]
fn rewrite_of_a_day_that_has_grown_is_ignored() {
    let (mut acd, rewrite) = archived_and_erased();
    archive(&mut acd);
    purge(&mut acd, rewrite);
    assert_eq!(acd.state().meta().archive.rewrites, 0);
}
