//! Naming and listing of journal files.
//!
//! A file name encodes only the segment's day and number. Files with other names are ignored and
//! left untouched. `read` parses the file contents.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fmt, io};

use platform::clock::day;
use platform::{CreateMode, Disk, DiskQueue, OpenFileOptions};

use super::super::segment::{SEGMENT_HEADER_BYTES, read_header};
use crate::frame::FileHeader;

const OPEN: OpenFileOptions = OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk };

/// The name of a segment file in the journal. Names sort in log order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct JournalFileName {
    /// The segment's number in the write-ahead log.
    pub number: u32,
    /// The UTC day on which the segment was moved to the journal, in days since 1970-01-01.
    pub day: u16,
}

impl fmt::Display for JournalFileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:010}.wal", day::format_day(self.day), self.number)
    }
}

impl JournalFileName {
    /// Parses a file name. Returns `None` if it is not a canonical journal segment name.
    pub fn parse(text: &str) -> Option<Self> {
        let (date, number) = text.strip_suffix(".wal")?.rsplit_once('-')?;
        let name = Self { number: number.parse().ok()?, day: day::parse_day(date)? };
        (name.to_string() == text).then_some(name)
    }

    /// Reads the segment's salt, the random checksum seed in its header. Returns `None` if the
    /// header is unreadable.
    pub async fn salt(self, disk: &dyn Disk, dir: &Path) -> io::Result<Option<u32>> {
        let file = disk.open(&dir.join(self.to_string()), OPEN).await?;
        let header = file.read_at(0, SEGMENT_HEADER_BYTES).await?;
        Ok(match read_header(&header, self.number) {
            FileHeader::Valid { salt } => Some(salt),
            FileHeader::Newer(_) | FileHeader::Invalid => None,
        })
    }
}

/// Lists the journal's files with their sizes in bytes, in log order.
pub async fn list(disk: &dyn Disk, dir: &Path) -> io::Result<BTreeMap<JournalFileName, u64>> {
    let texts = disk.list(dir).await?;
    let mut files = BTreeMap::new();
    for name in texts.iter().filter_map(|text| JournalFileName::parse(text)) {
        let file = disk.open(&dir.join(name.to_string()), OPEN).await?;
        files.insert(name, file.len().await?);
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_name_round_trips_and_other_names_are_rejected() {
        let name = JournalFileName { day: 20_784, number: 17 };
        assert_eq!(name.to_string(), "2026-11-27-0000000017.wal");
        assert_eq!(JournalFileName::parse("2026-11-27-0000000017.wal"), Some(name));
        for none in [
            "0000000017.wal",
            "2026-11-27-17.wal",
            "2026-02-30-0000000017.wal",
            "2026-11-27-0000000017.wal.new",
        ] {
            assert_eq!(JournalFileName::parse(none), None, "{none}");
        }
    }
}
