//! Invariant: disk usage is bounded. A node compacts its log after snapshots and leaks no snapshot
//! files or tables.

use std::collections::BTreeMap;
use std::path::Path;

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "disk usage is bounded";
/// Directory of the audit journal. It is excluded here because it has its own age and size limits.
const JOURNAL: &str = "journal";
/// Maximum log segments that one Raft group may retain. The log forces a snapshot at 16. A
/// leaderless group may reach twice that before its remaining entries are copied to a newer
/// segment.
const SEGMENTS_MAX: u64 = 2 * 16;
/// Extra segments for entries written while a snapshot is due but blocked. A disk or node stalls
/// for at most 20 s.
const SEGMENTS_WHILE_DUE: u64 = 16;
/// The two log segments that always exist: the active one and the preallocated next one.
const SEGMENTS_OPEN: u64 = 2;
/// Allowance for log segments enlarged by an oversized batch, such as old entries copied to a newer
/// segment or a follower catching up.
const OVERSIZE_BYTES: u64 = 4 << 20;
/// Maximum snapshots per Raft group: the current one, the previous one while it is being read, one
/// being received and one being built. Each can have its own table.
const SNAPSHOTS_PER_GROUP: usize = 4;

/// Bytes that may be appended to a log between two runs of the task that snapshots and compacts it.
/// This much is allowed even before the first snapshot, however small that is.
const SINCE_BYTES_MIN: u64 = 64 * 1024;

/// Checks the files of one node, given as (path, size in bytes). `segment_bytes` is the configured
/// size of one log segment.
///
/// # Errors
/// Fails if the log size or the number of a group's snapshots or tables exceeds its bound.
pub fn check<'f>(
    segment_bytes: u64,
    files: impl IntoIterator<Item = (&'f Path, u64)>,
) -> CheckResult {
    let mut log_bytes = 0;
    let mut by_group: BTreeMap<(String, &str), Vec<String>> = BTreeMap::new();
    for (path, bytes) in files {
        let name = path.file_name().map(|name| name.to_string_lossy());
        let name = name.unwrap_or_default().into_owned();
        // The name of a snapshot or a table starts with its group.
        let group = name.split('-').next().unwrap_or_default().to_owned();
        if name.contains(".wal") {
            let is_of_log = path.iter().all(|step| step != JOURNAL);
            log_bytes += if is_of_log { bytes } else { 0 };
        } else if name.contains(".snap") {
            by_group.entry((group, "snapshots")).or_default().push(name);
        } else if name.contains(".records") {
            by_group.entry((group, "tables")).or_default().push(name);
        }
    }
    let segments = SEGMENTS_MAX + SEGMENTS_WHILE_DUE + SEGMENTS_OPEN;
    let limit = segments * segment_bytes + OVERSIZE_BYTES;
    if log_bytes > limit {
        let detail = format!("the log is {log_bytes} bytes, above the limit of {limit}");
        return Err((RULE, detail));
    }
    let limit = SNAPSHOTS_PER_GROUP;
    for ((_, what), names) in by_group {
        if names.len() > limit {
            let (count, names) = (names.len(), names.join(", "));
            let detail = format!("there are {count} {what}, above the limit of {limit}: {names}");
            return Err((RULE, detail));
        }
    }
    Ok(())
}

/// The size of one Raft group's log in steady state.
#[derive(Debug, Clone, Copy)]
pub struct LogUsage {
    /// Number of retained entries that the latest snapshot already covers.
    pub trailing: u64,
    /// Bytes of records appended since the latest snapshot.
    pub since_bytes: u64,
}

/// The limits on one Raft group's log.
#[derive(Debug, Clone, Copy)]
pub struct LogBounds {
    /// The configured number of entries to retain behind a snapshot.
    pub keep_entries: u64,
    /// The `raft.snapshot_threshold_mib` setting, converted to bytes.
    pub snapshot_log_bytes: u64,
    /// Size of the node's largest snapshot, in bytes.
    pub snapshot_bytes: u64,
}

/// Checks one Raft group's log after the node has had time to compact it.
///
/// # Errors
/// Fails if the log retains more entries behind its snapshot than configured, or if a snapshot is
/// long overdue.
pub fn check_group(bounds: LogBounds, usage: LogUsage) -> CheckResult {
    if usage.trailing > bounds.keep_entries {
        let (trailing, limit) = (usage.trailing, bounds.keep_entries);
        let detail = format!(
            "{trailing} entries are retained behind the snapshot, above the limit of {limit}"
        );
        return Err((RULE, detail));
    }
    // A snapshot is due at the latest when the payloads appended reach twice the size of the last
    // one, without its table. Records are up to twice as large as their payloads.
    let due = bounds.snapshot_log_bytes.max(2 * bounds.snapshot_bytes);
    let limit = 2 * due + SINCE_BYTES_MIN;
    if usage.since_bytes > limit {
        let since = usage.since_bytes;
        let detail = format!(
            "{since} bytes were appended since the last snapshot, above the limit of {limit}"
        );
        return Err((RULE, detail));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_uncompacted_group_log() {
        let bounds = LogBounds { keep_entries: 20, snapshot_log_bytes: 0, snapshot_bytes: 10_000 };
        let usage = |trailing, since_bytes| LogUsage { trailing, since_bytes };
        assert_eq!(check_group(bounds, usage(20, 100_000)), Ok(()));
        assert_eq!(check_group(bounds, usage(21, 0)).unwrap_err().0, RULE);
        assert_eq!(check_group(bounds, usage(0, 200_000)).unwrap_err().0, RULE);
    }

    const SEGMENT_BYTES: u64 = 100;

    #[test]
    fn accepts_log_and_snapshots_within_bounds() {
        let files = [
            ("log/0000000001.wal", 5_000 + OVERSIZE_BYTES),
            ("journal/2026-01-01-0000000001.wal", 1 << 40),
            ("snap/a.snap", 1 << 40),
        ];
        let files = files.map(|(path, bytes)| (Path::new(path), bytes));
        assert_eq!(check(SEGMENT_BYTES, files), Ok(()));
    }

    #[test]
    fn detects_oversized_log() {
        let files =
            [("log/0000000001.wal", 4_000 + OVERSIZE_BYTES), ("log/0000000002.wal.new", 1_001)];
        let files = files.map(|(path, bytes)| (Path::new(path), bytes));
        assert_eq!(check(SEGMENT_BYTES, files).unwrap_err().0, RULE);
    }

    #[test]
    fn each_group_has_its_own_allowance_of_snapshots() {
        let names = ["0-1.snap", "0-2.snap.new", "1-3.snap", "2-4.snap", "3-5.snap"];
        assert_eq!(check(SEGMENT_BYTES, names.map(|name| (Path::new(name), 1))), Ok(()));
    }

    #[test]
    fn detects_leaked_snapshots_and_tables() {
        for extension in ["snap", "records"] {
            let names: Vec<String> = (0..5).map(|n| format!("snap/1-{n}.{extension}")).collect();
            let files = names.iter().map(|name| (Path::new(name.as_str()), 1));
            assert_eq!(check(SEGMENT_BYTES, files).unwrap_err().0, RULE);
        }
    }
}
