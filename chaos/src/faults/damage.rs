//! File corruption faults: damages the files of a stopped node the way a failing disk would.
//!
//! Only written data is modified. Preallocated space at the end of a file is left alone. The
//! `faults` module decides when to corrupt a file, and the server is expected to detect it.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use testkit::damage::{middle_data_byte, written_len};

use crate::scenario::DataFile;

/// A text in the events that the load adds to a cell's table.
const STORED_EVENT: &[u8] = b"conversation.opened";

/// Flips one bit near the middle of the written data in the newest file of the given kind.
///
/// A table does not show which of its pages are in use, so a bit is flipped in every copy of
/// [`STORED_EVENT`]. The node then finds the damage only after it has started.
///
/// # Errors
/// Fails if there is no such file or the file is empty.
pub fn flip_bit(data: &Path, kind: DataFile) -> anyhow::Result<()> {
    let path = newest_file(data, kind)?;
    let bytes = std::fs::read(&path)?;
    let offsets: Vec<usize> = match kind {
        DataFile::Records => {
            (0..bytes.len()).filter(|at| bytes[*at..].starts_with(STORED_EVENT)).collect()
        }
        _ => middle_data_byte(&bytes).into_iter().collect(),
    };
    ensure!(!offsets.is_empty(), "{} is empty", path.display());
    let file = File::options().write(true).open(&path)?;
    for at in offsets {
        file.write_all_at(&[bytes[at] ^ 0x10], at as u64)?;
    }
    file.sync_all()?;
    Ok(())
}

/// Truncates the newest file of the given kind to half of its written length.
///
/// # Errors
/// Fails if there is no such file or the file is empty.
pub fn truncate(data: &Path, kind: DataFile) -> anyhow::Result<()> {
    let path = newest_file(data, kind)?;
    let half = written_len(&std::fs::read(&path)?) / 2;
    ensure!(half > 0, "{} is empty", path.display());
    let file = File::options().write(true).open(&path)?;
    file.set_len(half as u64)?;
    file.sync_all()?;
    Ok(())
}

/// The text that a node logs when it learns that its data was rolled back.
pub const ROLLBACK_LOG_MESSAGE: &str = "was rolled back: it lacks writes";

/// Copies a data directory to a sibling directory.
///
/// # Errors
/// Fails if a file cannot be copied.
pub fn copy_data(data: &Path) -> anyhow::Result<()> {
    let mut files = Vec::new();
    collect_files(data, &mut files);
    for file in files {
        let target = data.with_extension("copy").join(file.strip_prefix(data)?);
        std::fs::create_dir_all(target.parent().context("the file has no directory")?)?;
        std::fs::copy(&file, &target)?;
    }
    Ok(())
}

/// Replaces a data directory with the copy that [`copy_data`] made.
///
/// # Errors
/// Fails if there is no copy.
pub fn restore_data(data: &Path) -> anyhow::Result<()> {
    let copy = data.with_extension("copy");
    ensure!(copy.is_dir(), "`restore_data` needs an earlier `copy_data`");
    std::fs::remove_dir_all(data)?;
    Ok(std::fs::rename(copy, data)?)
}

/// Returns the text that a node logs when it detects corruption in a file of this kind, whether or
/// not it can repair the file.
///
/// Searching the log for one keyword would give false matches, because a new node also logs that it
/// is repairing missing or corrupt data.
pub fn corruption_log_message(kind: DataFile) -> &'static str {
    match kind {
        DataFile::Log => "write-ahead log is damaged",
        DataFile::Snapshot => ".snap is damaged",
        DataFile::Records => ".records is damaged",
        DataFile::Archive => "archived conversations are damaged",
    }
}

/// Returns the most recently modified file of the given kind.
fn newest_file(data: &Path, kind: DataFile) -> anyhow::Result<PathBuf> {
    let changed = |path: &PathBuf| path.metadata().and_then(|metadata| metadata.modified()).ok();
    let newest_file = files(data, kind).into_iter().max_by_key(changed);
    newest_file.with_context(|| format!("no {kind:?} file found in {}", data.display()))
}

/// Returns the files of one kind in a data directory.
pub(crate) fn files(data: &Path, kind: DataFile) -> Vec<PathBuf> {
    let (folder, extension) = match kind {
        DataFile::Log => ("log", "wal"),
        DataFile::Snapshot => ("snapshots", "snap"),
        DataFile::Records => ("snapshots", "records"),
        DataFile::Archive => ("archive", "seg"),
    };
    let mut found = Vec::new();
    collect_files(&data.join(folder), &mut found);
    found.retain(|path| path.extension().is_some_and(|is| is == extension));
    found
}

fn collect_files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() { collect_files(&path, found) } else { found.push(path) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corrupts_written_data_but_not_preallocated_space() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        std::fs::create_dir(&log).unwrap();
        let path = log.join("0000000001.wal");
        let whole = [vec![7; 100], vec![0; 4_000]].concat();
        std::fs::write(&path, &whole).unwrap();

        flip_bit(dir.path(), DataFile::Log).unwrap();
        let flipped = std::fs::read(&path).unwrap();
        let differ: Vec<usize> = (0..whole.len()).filter(|at| whole[*at] != flipped[*at]).collect();
        assert_eq!(differ, [50]);

        truncate(dir.path(), DataFile::Log).unwrap();
        assert_eq!(std::fs::read(&path).unwrap().len(), 50);
        assert!(
            flip_bit(dir.path(), DataFile::Archive).is_err(),
            "there is no archive file to corrupt"
        );
    }
}
