//! Files are bounded: a node's log is no longer than its snapshots allow, and nothing is left over beside it.

use std::path::Path;

use super::Found;

/// The rule's name.
pub const RULE: &str = "files are bounded";
/// The folder of the audit journal, which the configuration bounds by days and GiB.
const JOURNAL: &str = "journal";
/// Segments that a group may need before it must take a snapshot, as the log counts them; one that nobody leads may need
/// twice as many before its end is written once more.
const SEGMENTS_MAX: u64 = 2 * 16;
/// Segments for what comes while a snapshot is due and cannot be taken: a disk or a node stands still for 20 s at most.
const SEGMENTS_WHILE_DUE: u64 = 16;
/// The segment that is written and the one that is made ready.
const SEGMENTS_AT_HAND: u64 = 2;
/// A batch that is larger than a segment makes its segment longer: what is written once more, or what a member gets at once
/// that was away.
const LONGER_BYTES: u64 = 4 << 20;
/// Snapshots of one group: the present one, the one before while it is read, one that is received and one that is made.
const SNAPSHOTS_OF_GROUP: usize = 4;

/// So much may come before the first snapshot, however small it is: what comes between two looks of the upkeep.
const SINCE_BYTES_MIN: u64 = 64 * 1024;

/// From what the bounds are derived.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Bytes of one segment of the log, as the configuration has it.
    pub segment_bytes: u64,
    /// Groups of which the node has a replica, those that it has left among them.
    pub groups: usize,
}

/// The files of one node, with their lengths.
///
/// # Errors
/// When the log or the number of snapshots is over its bound.
pub fn check<'f>(limits: Limits, files: impl IntoIterator<Item = (&'f Path, u64)>) -> Found {
    let (mut log_bytes, mut snapshots) = (0, Vec::new());
    for (path, bytes) in files {
        let name = path.file_name().map(|name| name.to_string_lossy());
        let name = name.unwrap_or_default();
        if name.contains(".wal") {
            let is_of_log = path.iter().all(|step| step != JOURNAL);
            log_bytes += if is_of_log { bytes } else { 0 };
        } else if name.contains(".snap") {
            snapshots.push(name);
        }
    }
    let segments = SEGMENTS_MAX + SEGMENTS_WHILE_DUE + SEGMENTS_AT_HAND;
    let most = segments * limits.segment_bytes + LONGER_BYTES;
    if log_bytes > most {
        let seen = format!("the log has {log_bytes} bytes, and {most} are the most");
        return Err((RULE, seen));
    }
    let most = SNAPSHOTS_OF_GROUP * limits.groups;
    if snapshots.len() > most {
        let (count, names) = (snapshots.len(), snapshots.join(", "));
        let seen = format!("there are {count} snapshots, and {most} are the most: {names}");
        return Err((RULE, seen));
    }
    Ok(())
}

/// What the log of one group holds while nothing disturbs it.
#[derive(Debug, Clone, Copy)]
pub struct Held {
    /// Entries that the last snapshot has too.
    pub behind: u64,
    /// Bytes of the records that came after it.
    pub since_bytes: u64,
}

/// What it may hold.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// `limits.keep_entries`.
    pub keep_entries: u64,
    /// `limits.snapshot_log_mib`, in bytes.
    pub snapshot_log_bytes: u64,
    /// The largest snapshot of the node, in bytes.
    pub snapshot_bytes: u64,
}

/// The log of one group, once its upkeep had the time to do what is due.
///
/// # Errors
/// When it keeps more entries behind its snapshot than it was told to, or a snapshot is long due.
pub fn check_group(bounds: Bounds, held: Held) -> Found {
    if held.behind > bounds.keep_entries {
        let (behind, most) = (held.behind, bounds.keep_entries);
        let seen = format!("{behind} entries are kept behind a snapshot, and {most} are the most");
        return Err((RULE, seen));
    }
    // One is due after twice the last one. Records are up to twice as long as what is in them, by which that is counted.
    let due = bounds.snapshot_log_bytes.max(2 * bounds.snapshot_bytes);
    let most = 2 * due + SINCE_BYTES_MIN;
    if held.since_bytes > most {
        let since = held.since_bytes;
        let seen = format!("{since} bytes came since the last snapshot, and {most} are the most");
        return Err((RULE, seen));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_keeps_what_it_was_told_to_throw_away_is_found() {
        let bounds = Bounds {
            keep_entries: 20,
            snapshot_log_bytes: 0,
            snapshot_bytes: 10_000,
        };
        let held = |behind, since_bytes| Held {
            behind,
            since_bytes,
        };
        assert_eq!(check_group(bounds, held(20, 100_000)), Ok(()));
        assert_eq!(check_group(bounds, held(21, 0)).unwrap_err().0, RULE);
        assert_eq!(check_group(bounds, held(0, 200_000)).unwrap_err().0, RULE);
    }

    const LIMITS: Limits = Limits {
        segment_bytes: 100,
        groups: 2,
    };

    #[test]
    fn a_log_and_snapshots_within_their_bounds_hold() {
        let files = [
            ("log/0000000001.wal", 5_000 + LONGER_BYTES),
            ("journal/2026-01-01-0000000001.wal", 1 << 40),
            ("snap/a.snap", 1 << 40),
        ];
        let files = files.map(|(path, bytes)| (Path::new(path), bytes));
        assert_eq!(check(LIMITS, files), Ok(()));
    }

    #[test]
    fn a_log_over_its_bound_is_found() {
        let files = [
            ("log/0000000001.wal", 4_000 + LONGER_BYTES),
            ("log/0000000002.wal.new", 1_001),
        ];
        let files = files.map(|(path, bytes)| (Path::new(path), bytes));
        assert_eq!(check(LIMITS, files).unwrap_err().0, RULE);
    }

    #[test]
    fn snapshots_that_are_left_over_are_found() {
        let names: Vec<String> = (0..9).map(|n| format!("snap/{n}.snap")).collect();
        let files = names.iter().map(|name| (Path::new(name.as_str()), 1));
        assert_eq!(check(LIMITS, files).unwrap_err().0, RULE);
    }
}
