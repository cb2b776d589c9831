//! The sections of `antiphon status` for the archive (ended conversations) and the journal (old
//! Raft log segments kept for auditing).
//!
//! Both show size, age and retention limits in the same format, even when they are empty. The
//! `archive` module searches archives, and `verify` reads journals.

use cli_services::support::table::{
    format_days_ago, format_number, new_table, or_dash, render_table,
};
use cli_services::support::terminal::Terminal;
use client::api;

/// Formats the SIZE, OLDEST and RETENTION columns.
fn retention_columns(bytes: u64, oldest_day: u32, days: u32, gib: u32, now_ms: u64) -> [String; 3] {
    let period = if days == 0 { "forever".to_owned() } else { format!("{days} d") };
    [
        format!("{} MiB", format_number(bytes >> 20)),
        format_days_ago(oldest_day, now_ms),
        if gib == 0 { period } else { format!("{period}, {gib} GiB") },
    ]
}

/// Renders the section on the archive of ended conversations, or an empty string if no node reports
/// an archive.
pub fn archive_section(status: &api::GetStatusResponse, terminal: Terminal) -> String {
    let mut table =
        new_table(&["NODE", "CONVERSATIONS>", "SIZE>", "OLDEST", "RETENTION", "BACKLOG>", "STATE"]);
    let mut any = false;
    for node in &status.nodes {
        let Some(archive) = node.archive.as_ref() else {
            continue;
        };
        any = true;
        let state = match (archive.complete, archive.indexing, archive.lost_total) {
            (false, ..) => terminal.warn("! repairing"),
            (true, true, _) => terminal.warn("! indexing"),
            (true, false, 0) => terminal.good("o complete"),
            (true, false, lost) => terminal.warn(&format!("! {} lost", format_number(lost))),
        };
        let [size, oldest, retention] = retention_columns(
            archive.bytes,
            archive.oldest_day,
            archive.retention_days,
            archive.max_gib,
            status.wall_ms,
        );
        table.add_row([
            node.node.clone(),
            format_number(archive.conversations),
            size,
            oldest,
            retention,
            format_number(archive.backlog),
            state,
        ]);
    }
    if any {
        format!("\n{}\n{}", terminal.heading("ARCHIVE"), render_table(&table))
    } else {
        String::new()
    }
}

/// Renders the section on the journal (old Raft log segments kept for auditing), or an empty string
/// if no node reports a journal.
pub fn journal_section(status: &api::GetStatusResponse, terminal: Terminal) -> String {
    let mut table = new_table(&[
        "NODE",
        "SEGMENTS>",
        "SIZE>",
        "OLDEST",
        "RETENTION",
        "GROUP",
        "FIRST INDEX>",
        "LAST INDEX>",
    ]);
    let with_journal = status.nodes.iter().filter_map(|node| Some((node, node.journal.as_ref()?)));
    let mut any = false;
    for (node, journal) in with_journal {
        any = true;
        let [size, oldest, retention] = retention_columns(
            journal.bytes,
            journal.oldest_day,
            journal.retention_days,
            journal.max_gib,
            status.wall_ms,
        );
        let segments = format_number(journal.segments);
        let node_columns = [node.node.clone(), segments, size, oldest, retention];
        let ranges = journal.ranges.iter().map(|range| {
            let (first, last) = (format_number(range.first), format_number(range.last));
            [range.group.clone(), first, last]
        });
        let mut ranges: Vec<[String; 3]> = ranges.collect();
        if ranges.is_empty() {
            ranges.push([or_dash(""), or_dash(""), or_dash("")]);
        }
        for (at, range) in ranges.into_iter().enumerate() {
            // Print the node's own columns only on the row of its first group.
            let node_columns = node_columns.clone().map(|cell| match at {
                0 => cell,
                _ => String::new(),
            });
            table.add_row(node_columns.into_iter().chain(range));
        }
    }
    if any {
        format!("\n{}\n{}", terminal.heading("JOURNAL"), render_table(&table))
    } else {
        String::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(segments: u64) -> api::GetStatusResponse {
        let range =
            |group: &str, first, last| api::JournalRange { group: group.into(), first, last };
        let journal = api::JournalView {
            segments,
            bytes: segments * (64 << 20),
            oldest_day: 20_450,
            retention_days: 30,
            max_gib: 16,
            ranges: vec![range("control", 0, 17), range("main", 12_345, 99_999)],
            error: String::new(),
        };
        let node = api::NodeView {
            node: "sha-n1".into(),
            reachable: true,
            journal: Some(journal),
            ..Default::default()
        };
        api::GetStatusResponse {
            nodes: vec![node],
            wall_ms: 20_454 * 86_400_000 + 5,
            ..Default::default()
        }
    }

    #[test]
    fn journal_shows_groups_and_retention_even_when_empty() {
        let text = journal_section(&status(20), Terminal::plain());
        let lines: Vec<Vec<&str>> =
            text.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(lines[1], ["JOURNAL"]);
        let node = "sha-n1 20 1 280 MiB 4 days ago 30 d, 16 GiB control 0 17";
        assert_eq!(lines[3].join(" "), node);
        assert_eq!(lines[4].join(" "), "main 12 345 99 999");
        let mut empty = status(0);
        let journal = empty.nodes[0].journal.as_mut().unwrap();
        (journal.oldest_day, journal.ranges) = (0, Vec::new());
        let text = journal_section(&empty, Terminal::plain());
        assert!(text.contains("30 d, 16 GiB"), "{text}");
        empty.nodes[0].journal = None;
        assert_eq!(journal_section(&empty, Terminal::plain()), "");
    }

    #[test]
    fn archive_shows_retention_and_backlog() {
        let render = |archive| {
            let mut status = status(0);
            status.nodes[0].archive = Some(archive);
            archive_section(&status, Terminal::plain())
        };
        let archive = api::ArchiveView {
            conversations: 12_345,
            bytes: 80 << 20,
            oldest_day: 20_453,
            retention_days: 90,
            max_gib: 64,
            complete: false,
            backlog: 4_321,
            ..Default::default()
        };
        let text = render(archive.clone());
        let row = text.lines().nth(3).unwrap_or_default();
        let words: Vec<&str> = row.split_whitespace().collect();
        let node = "sha-n1 12 345 80 MiB 1 day ago 90 d, 64 GiB 4 321 ! repairing";
        assert_eq!(words.join(" "), node);
        let lossy = render(api::ArchiveView { complete: true, lost_total: 2, ..archive });
        assert!(lossy.contains("! 2 lost"), "{lossy}");
        let empty = render(api::ArchiveView { complete: true, ..Default::default() });
        assert!(empty.contains("forever") && !empty.contains("GiB"), "{empty}");
    }
}
