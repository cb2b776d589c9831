//! Tests of the report totals for closed conversations.

use platform::memory::{MemoryDisk, Unsynced};

use super::archive_test::{CELL, DAY, open, queue, record};
use super::*;

#[tokio::test]
async fn answered_and_abandoned_waits_are_totaled_separately() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    let with_outcome = |answered, abandoned, n: u64| ArchiveRecord {
        facts: ReportFacts {
            answered,
            abandoned,
            abandoned_short: abandoned,
            left_message: !answered && !abandoned,
            wait_ms: 1_000 * n,
            rating: None,
            synthetic: false,
        },
        labels: vec![queue("help", 0)],
        ..record(2 * n)
    };
    let ended = vec![
        with_outcome(true, false, 1),
        with_outcome(true, false, 30),
        with_outcome(false, true, 20),
        with_outcome(false, false, 3),
    ];
    archive.append(ended).await.unwrap();
    let figures = archive.report_totals(CELL, Dimension::Queue, DAY..=DAY).await.unwrap();
    let expected = ReportTotals {
        closed: 4,
        answered: 2,
        answered_wait_ms: 31_000,
        abandoned: 1,
        abandoned_short: 1,
        left_message: 1,
        abandoned_wait_ms: 20_000,
        answered_within: [1, 1, 2, 2, 2, 2],
        abandoned_within: [0, 1, 1, 1, 1, 1],
        ..ReportTotals::default()
    };
    assert_eq!(figures, [((DAY, "help".to_owned()), expected)].into());
}

#[tokio::test]
async fn conversation_counts_under_each_label_with_its_handle_time() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    let by = |name: &str, ms| ReportLabel::new(Dimension::Agent, name, ms);
    let transferred = ArchiveRecord {
        labels: vec![queue("help", 900), by("ana", 600), by("bo", 300)],
        ..record(2)
    };
    let of_ana = ArchiveRecord { labels: vec![queue("help", 50), by("ana", 50)], ..record(3) };
    archive.append(vec![transferred, of_ana]).await.unwrap();
    let report_rows = async |archive: &Archive, by| {
        let figures = archive.report_totals(CELL, by, DAY..=DAY).await.unwrap();
        let rows = figures.into_iter();
        let rows = rows.map(|((_, name), sums)| (name, sums.closed, sums.handle_ms));
        rows.collect::<Vec<_>>()
    };
    let row = |name: &str, closed, ms| (name.to_owned(), closed, ms);
    let by_agent = [row("ana", 2, 650), row("bo", 1, 300)];
    assert_eq!(report_rows(&archive, Dimension::Agent).await, by_agent);
    assert_eq!(report_rows(&archive, Dimension::Queue).await, [row("help", 2, 950)]);
    assert_eq!(report_rows(&archive, Dimension::Topic).await, []);
    let archive = open(&disk.crash(&Unsynced::Lost)).await;
    assert_eq!(report_rows(&archive, Dimension::Agent).await, by_agent);
}

#[tokio::test]
async fn labels_beyond_the_file_limit_share_one_bucket() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    let topics = |from: usize| {
        let all = (from..from + LABELS_MAX).map(|n| n.to_string());
        all.map(|name| ReportLabel::new(Dimension::Topic, name, 1)).collect()
    };
    let records =
        (0..5).map(|n| ArchiveRecord { labels: topics(n as usize * LABELS_MAX), ..record(n) });
    archive.append(records.collect()).await.unwrap();
    let figures = archive.report_totals(CELL, Dimension::Topic, DAY..=DAY).await;
    let figures = figures.unwrap();
    assert_eq!(figures.len(), LABELS_PER_FILE_MAX / 2 + 1);
    let others = 5 - LABELS_PER_FILE_MAX / 2 / LABELS_MAX;
    assert_eq!(figures[&(DAY, String::new())].closed, others as u64);
    // High-cardinality attributes, such as contract numbers, do not crowd out the other dimensions
    // either.
    let contracts =
        (0..LABELS_MAX).map(|n| ReportLabel::new(Dimension::Attribute, format!("n={n}"), 1));
    let known = ArchiveRecord { labels: contracts.collect(), ..record(5) };
    archive.append(vec![known]).await.unwrap();
    let figures = archive.report_totals(CELL, Dimension::Attribute, DAY..=DAY).await;
    assert_eq!(figures.unwrap().len(), LABELS_PER_FILE_MAX / 8 + 1);
    let late =
        ArchiveRecord { labels: vec![ReportLabel::new(Dimension::Agent, "ana", 1)], ..record(6) };
    archive.append(vec![late]).await.unwrap();
    let figures = archive.report_totals(CELL, Dimension::Agent, DAY..=DAY).await;
    assert_eq!(figures.unwrap()[&(DAY, "ana".to_owned())].closed, 1);
}

#[tokio::test]
async fn synthetic_records_are_totaled_only_on_request() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    let rated = |n: u64, synthetic| ArchiveRecord {
        facts: ReportFacts { rating: Some(5), synthetic, ..ReportFacts::default() },
        labels: vec![queue("help", 0)],
        ..record(2 * n)
    };
    let records = vec![rated(1, false), rated(2, true), rated(3, true)];
    archive.append(records).await.unwrap();
    for (include_synthetic, expected) in [(false, 1), (true, 3)] {
        let totals =
            archive.report_totals_with(CELL, Dimension::Queue, DAY..=DAY, include_synthetic);
        let totals = totals.await.unwrap()[&(DAY, "help".to_owned())];
        assert_eq!((totals.closed, totals.ratings), (expected, expected));
    }
}
