//! Prints the audit journal section of `antiphon verify --data DIR`.
//!
//! Each violation is reported with its group, entry and file position. Any gap between the journal
//! and the log is reported too. `cluster::verify` reads the journal.

use cli_services::support::error::CliError;
use cli_services::support::table::{
    format_days_ago, format_number, new_table, or_dash, render_table,
};
use cli_services::support::terminal::Terminal;
use server::{JournalReport, JournalViolation};

use super::group_name;

/// Maximum number of audit journal violations in the text output. The JSON output lists every
/// violation that the report describes individually.
const MAX_PRINTED_VIOLATIONS: usize = 10;

/// Returns the result of verifying the audit journal as JSON.
pub fn as_json(report: &JournalReport) -> serde_json::Value {
    let groups = report.groups.iter().map(|range| {
        serde_json::json!({
            "group": range.group,
            "name": group_name(range.group),
            "first": range.first,
            "last": range.last,
            "entries": range.entries,
            "gap": range.gap.map(|(first, last)| serde_json::json!({ "first": first, "last": last })),
        })
    });
    let violations = report.violations.iter().map(|violation| {
        serde_json::json!({
            "group": violation.entries.map(|(group, ..)| group),
            "first": violation.entries.map(|(_, first, _)| first),
            "last": violation.entries.map(|(.., last)| last),
            "detail": violation.detail,
            "location": violation.location,
        })
    });
    serde_json::json!({
        "segments": report.segments,
        "bytes": report.bytes,
        "oldestDay": report.oldest_day,
        "newestDay": report.newest_day,
        "groups": serde_json::Value::from_iter(groups),
        "violations": serde_json::Value::from_iter(violations),
        "moreViolations": report.more_violations,
        "unreadable": report.unreadable,
    })
}

/// Formats the journal report as text: a heading, a row per group, and any violations.
pub fn rows(report: &JournalReport, now_ms: u64, terminal: Terminal) -> String {
    let heading = terminal.heading("JOURNAL");
    if let Some(reason) = &report.unreadable {
        let message = terminal.bad(&format!("x the journal cannot be read: {reason}"));
        return format!("\n{heading}\n  {message}\n");
    }
    if report.segments == 0 {
        return format!("\n{heading}\n  the journal is empty\n");
    }
    let mut table = new_table(&["GROUP", "ENTRIES>", "FROM>", "TO>", "GAP BEFORE LOG"]);
    for range in &report.groups {
        let gap = range.gap.map(|(first, last)| {
            let both = format!("{} to {}", format_number(first), format_number(last));
            terminal.warn(&both)
        });
        table.add_row([
            group_name(range.group),
            format_number(range.entries),
            format_number(range.first),
            format_number(range.last),
            or_dash(&gap.unwrap_or_default()),
        ]);
    }
    let size = format!(
        "{} segments, {} MiB, oldest: {}",
        format_number(report.segments),
        format_number(report.bytes >> 20),
        format_days_ago(report.oldest_day.unwrap_or_default(), now_ms)
    );
    let mut text = format!("\n{heading}   ({size})\n{}", render_table(&table));
    for violation in report.violations.iter().take(MAX_PRINTED_VIOLATIONS) {
        text.push_str(&format!("  {}\n", terminal.bad(&format!("x {}", describe(violation)))));
    }
    let shown = report.violations.len().min(MAX_PRINTED_VIOLATIONS) as u64;
    let more = report.violations.len() as u64 - shown + report.more_violations;
    if more > 0 {
        let line = format!("x and {} more; see --output json", format_number(more));
        text.push_str(&format!("  {}\n", terminal.bad(&line)));
    }
    text
}

fn describe(violation: &JournalViolation) -> String {
    match violation.entries {
        Some((group, ..)) => format!("{}, {violation}", group_name(group)),
        None => violation.to_string(),
    }
}

/// Returns a CLI failure if the journal is unreadable or has a violation.
pub fn failure(report: &JournalReport) -> Option<CliError> {
    let message = match (&report.unreadable, report.violations.first()) {
        (Some(reason), _) => format!("the audit journal cannot be read: {reason}"),
        (None, Some(violation)) => format!("the audit journal is damaged: {}", describe(violation)),
        (None, None) => return None,
    };
    let next = "the same command on another node, whose journal also has these entries; this node can still \
     start, because its log and snapshots are intact";
    let failure = CliError::new(message).with_reason("JOURNAL_DAMAGED");
    Some(failure.with_hint(next))
}

#[cfg(test)]
mod tests {
    use server::JournalGroupSummary;

    use super::*;

    fn report() -> JournalReport {
        let violation = JournalViolation {
            entries: Some((1, 7, 7)),
            detail: "record checksum mismatch",
            location: "file a.wal, byte 9".into(),
        };
        JournalReport {
            segments: 3,
            bytes: 3 << 20,
            oldest_day: Some(20_453),
            newest_day: Some(20_454),
            groups: vec![JournalGroupSummary {
                group: 1,
                first: 2,
                last: 1_900,
                entries: 1_898,
                gap: Some((1_901, 2_000)),
            }],
            violations: vec![violation; 12],
            more_violations: 5,
            unreadable: None,
        }
    }

    #[test]
    fn prints_journal_contents_and_violations() {
        let now_ms = 20_454 * 86_400_000;
        let text = rows(&report(), now_ms, Terminal::plain());
        assert!(text.contains("(3 segments, 3 MiB, oldest: 1 day ago)"), "{text}");
        assert!(text.contains("1 901 to 2 000"), "{text}");
        let line = "x c1, at entry 7: record checksum mismatch (file a.wal, byte 9)\n";
        assert_eq!(text.matches(line).count(), MAX_PRINTED_VIOLATIONS);
        assert!(text.contains("x and 7 more"), "{text}");
        let failure = failure(&report()).expect("the journal is damaged");
        assert!(failure.message.contains("c1, at entry 7"));
        assert_eq!(as_json(&report())["groups"][0]["gap"]["last"], 2_000);
    }

    #[test]
    fn empty_journal_passes_and_unreadable_journal_fails() {
        let empty = JournalReport::default();
        assert!(failure(&empty).is_none());
        assert!(rows(&empty, 0, Terminal::plain()).contains("the journal is empty"));
        let unreadable =
            JournalReport { unreadable: Some("not a folder".into()), ..JournalReport::default() };
        assert!(failure(&unreadable).is_some());
        assert!(rows(&unreadable, 0, Terminal::plain()).contains("not a folder"));
    }
}
