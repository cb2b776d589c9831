//! Tests the limits on actions for archived or nonexistent conversations.
//!
//! The number of concurrent archive queries is bounded, and rejected requests get a retry hint. The
//! archive is tested in `archive`, and replies from archived records in `acd`.

#[allow(dead_code, reason = "each test file uses only part of the module")]
mod floor;
#[allow(dead_code, reason = "each test file uses only part of the module")]
mod group;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use conversation::{ActError, Archives};
use domain::cell::archive::ArchivedUpto;
use domain::cell::command::Command;
use domain::cell::refusal::Refusal;
use domain::ids::{CellId, ConversationId, LogIndex};
use floor::Floor;
use futures::future::join_all;
use ports::{Archive, ArchiveError, ArchivePage, ArchiveQuery, GetReportResponse, ReportQuery};
use tokio::time::Instant;

/// An empty, slow archive that counts concurrent reads and customer lookups.
#[derive(Default)]
struct Slow {
    now: AtomicUsize,
    most: AtomicUsize,
    finds: AtomicUsize,
}

#[async_trait::async_trait]
impl Archive for Slow {
    async fn conversation(&self, _: u32, _: u64) -> Result<Option<Bytes>, ArchiveError> {
        let now = self.now.fetch_add(1, Ordering::AcqRel) + 1;
        self.most.fetch_max(now, Ordering::AcqRel);
        tokio::time::sleep(Duration::from_millis(10)).await;
        self.now.fetch_sub(1, Ordering::AcqRel);
        Ok(None)
    }

    async fn find(&self, _: u32, _: ArchiveQuery) -> Result<ArchivePage, ArchiveError> {
        self.finds.fetch_add(1, Ordering::AcqRel);
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(ArchivePage::default())
    }

    async fn report(&self, _: u32, _: ReportQuery) -> Result<GetReportResponse, ArchiveError> {
        Ok(GetReportResponse::default())
    }
}

/// Returns a cell whose whole log so far is marked as archived, and conversation IDs from that
/// range.
async fn emptied(archive: Arc<Slow>) -> (Floor, Vec<ConversationId>) {
    let kept: Arc<dyn Archive> = archive;
    let floor = Floor::with_archives(Archives {
        kept,
        ..Archives::none()
    })
    .await;
    // These entries create no conversations, so each index gives a nonexistent ID to request.
    for _ in 0..1_000 {
        let done = floor.cell.act(Command::MatchMore).await;
        done.expect("the command is always allowed");
    }
    let last = floor.open("anna").await;
    let next = ArchivedUpto {
        upto: last.index,
        count: 0,
        day: 1,
        digest: Default::default(),
        keep_from_day: 0,
    };
    let archived = floor.cell.act(Command::ArchivedUpto(next)).await;
    archived.expect("nothing was sealed");
    let id = |index| ConversationId {
        cell: CellId(1),
        index: LogIndex(index),
    };
    (floor, (1..last.index.0).map(id).collect())
}

#[tokio::test(start_paused = true)]
async fn concurrent_archive_reads_are_bounded() {
    let archive = Arc::new(Slow::default());
    let (floor, absent) = emptied(archive.clone()).await;
    let sends = (0..10_000).map(|n| {
        floor
            .cell
            .act(floor.send(absent[n % absent.len()], "hello?"))
    });
    let mut exhausted = 0;
    for outcome in join_all(sends).await {
        match outcome {
            Err(ActError::Refused(
                Refusal::ConversationNotFound { .. } | Refusal::TooManyRequests { .. },
            )) => {}
            Err(ActError::Exhausted { retry_after_ms }) => {
                assert!(retry_after_ms > 0);
                exhausted += 1;
            }
            other => panic!("{other:?}"),
        }
    }
    assert!(archive.most.load(Ordering::Acquire) <= 64);
    assert!(archive.most.load(Ordering::Acquire) > 0 && exhausted > 0);
}

#[tokio::test(start_paused = true)]
async fn actions_on_missing_conversation_are_rate_limited() {
    let archive = Arc::new(Slow::default());
    let (floor, absent) = emptied(archive).await;
    for n in 0..17 {
        let refused = floor.cell.act(floor.send(absent[0], "hello?")).await;
        let limited = matches!(
            refused,
            Err(ActError::Refused(Refusal::TooManyRequests { .. }))
        );
        assert_eq!(limited, n == 16, "{n}: {refused:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_history_lookups_do_not_block_sign_in() {
    let archive = Arc::new(Slow::default());
    let (floor, absent) = emptied(archive.clone()).await;
    let known = ConversationId {
        cell: CellId(1),
        index: LogIndex(absent.len() as u64 + 1),
    };
    let agent = floor.eligible(known);
    let looked = archive.finds.load(Ordering::Acquire);
    // This exceeds the limit on in-flight actions without a conversation.
    let opens = (0..5_000).map(|n| floor.cell.act(floor.opening(&format!("stranger-{n}"))));
    let opens = join_all(opens);
    let logging_in = async {
        let looks = || archive.finds.load(Ordering::Acquire) - looked;
        floor.until(|_| looks() > 0).await;
        floor.log_in(&agent).await;
        assert!(looks() <= 256, "{} concurrent lookups", looks());
    };
    let (opened, ()) = tokio::join!(opens, logging_in);
    let later = |outcome: &&Result<_, _>| matches!(outcome, Err(ActError::Exhausted { .. }));
    assert_eq!(opened.iter().filter(later).count(), 5_000 - 256);
}

#[tokio::test(start_paused = true)]
async fn new_customer_waits_at_most_half_a_second_for_slow_archive() {
    let (floor, _) = emptied(Arc::new(Slow::default())).await;
    let begun = Instant::now();
    let opened = floor.cell.act(floor.opening("stranger")).await;
    opened.expect("a slow archive does not block the open");
    assert!(begun.elapsed() < Duration::from_millis(600));
}
