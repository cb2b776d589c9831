//! Verifies the audit journal in a data directory and summarizes its contents.
//!
//! The journal is never modified. Each violation is reported with its group, entries and file
//! location. An unreadable journal is reported as such and does not prevent other checks.
//!
//! The `storage` crate reads the journal. The `directory` module verifies the log and snapshots.

use std::fmt;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use platform::Disk;
use storage::{JournalContent, JournalFault, JournalProblem, read_journal};

/// Result of verifying an audit journal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JournalReport {
    /// Number of segments in the journal.
    pub segments: u64,
    /// Total size of the segments, in bytes.
    pub bytes: u64,
    /// The earliest UTC day on which a compacted segment moved from the write-ahead log to the
    /// audit journal, in days since 1970-01-01. `None` if the journal is empty.
    pub oldest_day: Option<u32>,
    /// The latest UTC day on which a segment moved to the journal.
    pub newest_day: Option<u32>,
    /// A summary for each group that has entries in the journal.
    pub groups: Vec<JournalGroupSummary>,
    /// The violations found, in file order.
    pub violations: Vec<JournalViolation>,
    /// Number of further violations that are not listed individually.
    pub more_violations: u64,
    /// The reason that the journal could not be read, or `None` if it was read.
    pub unreadable: Option<String>,
}

/// The entries of one Raft group in the audit journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalGroupSummary {
    /// The group ID. The control group is 0.
    pub group: u32,
    /// Index of the group's first entry in the journal.
    pub first: u64,
    /// Index of the group's last entry in the journal.
    pub last: u64,
    /// Number of readable entries from `first` to `last`, inclusive.
    pub entries: u64,
    /// First and last index of the entries after `last` that are in neither the journal nor the
    /// log. `None` if the log continues without a gap.
    pub gap: Option<(u64, u64)>,
}

/// An integrity violation in the audit journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalViolation {
    /// The group ID and the first and last affected index, or `None` if they cannot be determined.
    pub entries: Option<(u32, u64, u64)>,
    /// Description of the problem.
    pub detail: &'static str,
    /// The file and byte offset of the problem.
    pub location: String,
}

impl fmt::Display for JournalViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.entries {
            Some((_, first, last)) if first == last => write!(f, "at entry {first}: ")?,
            Some((_, first, last)) => write!(f, "at entries {first} to {last}: ")?,
            None => {}
        }
        write!(f, "{} ({})", self.detail, self.location)
    }
}

/// Verifies the audit journal that belongs to the log directory `log`.
pub(super) async fn verify_journal(disk: Arc<dyn Disk>, log: &Path) -> JournalReport {
    match read_journal(disk, log).await {
        Ok(content) => to_report(content),
        Err(error) => {
            JournalReport { unreadable: Some(error.to_string()), ..JournalReport::default() }
        }
    }
}

fn to_report(content: JournalContent) -> JournalReport {
    let ends = |range: &RangeInclusive<u64>| (*range.start(), *range.end());
    let groups = content.groups.into_iter().map(|held| {
        let (first, last) = ends(&held.indexes);
        JournalGroupSummary {
            group: held.group.0,
            first,
            last,
            entries: held.entries,
            gap: held.gap.as_ref().map(ends),
        }
    });
    JournalReport {
        segments: content.segments,
        bytes: content.bytes,
        oldest_day: content.oldest_day,
        newest_day: content.newest_day,
        groups: groups.collect(),
        violations: content.problems.into_iter().map(to_violation).collect(),
        more_violations: content.more_problems,
        unreadable: None,
    }
}

fn to_violation(problem: JournalProblem) -> JournalViolation {
    let detail = match problem.fault {
        JournalFault::Checksum => "a record does not match its checksum",
        JournalFault::Chain => "the content does not match the hash chain: it was altered",
        JournalFault::Missing => "a segment is missing from the middle of the journal",
        JournalFault::Unreadable => "a segment header is corrupt or was written by a newer version",
    };
    let entries = problem.entries;
    let location = problem.location;
    JournalViolation {
        entries: entries.map(|(group, range)| (group.0, *range.start(), *range.end())),
        detail,
        location: format!("file {}, byte {}", location.file.display(), location.offset),
    }
}
