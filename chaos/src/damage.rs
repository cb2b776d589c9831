//! Damage: files of a node that does not run, changed as a bad disk changes them.
//! Promise: what is changed is a part that was written: what is only reserved is left alone.
//! Not here: when (`faults`), whether it is found (the product).

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use crate::scenario::Kept;

/// Turns a bit over in the middle of what is written. It is none of a zero, which may stand between two frames: no checksum covers
/// those, and nothing reads them.
///
/// # Errors
/// When there is no such file, or it is empty.
pub fn flip(data: &Path, kept: Kept) -> anyhow::Result<()> {
    let path = newest(data, kept)?;
    let mut bytes = std::fs::read(&path)?;
    let at = (written(&bytes) / 2..bytes.len()).find(|at| bytes[*at] != 0);
    let at = at.with_context(|| format!("{} is empty", path.display()))?;
    bytes[at] ^= 0x10;
    let file = File::options().write(true).open(&path)?;
    file.write_all_at(&bytes[at..=at], at as u64)?;
    file.sync_all()?;
    Ok(())
}

/// Takes the second half of what is written away.
///
/// # Errors
/// When there is no such file, or it is empty.
pub fn shorten(data: &Path, kept: Kept) -> anyhow::Result<()> {
    let path = newest(data, kept)?;
    let half = written(&std::fs::read(&path)?) / 2;
    ensure!(half > 0, "{} is empty", path.display());
    let file = File::options().write(true).open(&path)?;
    file.set_len(half as u64)?;
    file.sync_all()?;
    Ok(())
}

/// What a node says that has found a file of this kind damaged, whatever becomes of it. The word alone would not do: every new node
/// says that it mends what is "missing or damaged".
pub fn told_by(kept: Kept) -> &'static str {
    match kept {
        Kept::Log => "of the log is damaged",
        Kept::Snapshot => ".snap is damaged",
        Kept::Archive => "closed conversations are damaged",
    }
}

/// Bytes up to the last one that is not zero.
fn written(bytes: &[u8]) -> usize {
    bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1)
}

/// The file of a kind that was changed last.
fn newest(data: &Path, kept: Kept) -> anyhow::Result<PathBuf> {
    let (folder, ending) = match kept {
        Kept::Log => ("log", "wal"),
        Kept::Snapshot => ("snapshots", "snap"),
        Kept::Archive => ("archive", "seg"),
    };
    let mut found = Vec::new();
    files(&data.join(folder), &mut found);
    found.retain(|path| path.extension().is_some_and(|is| is == ending));
    let changed = |path: &PathBuf| path.metadata().and_then(|it| it.modified()).ok();
    let newest = found.into_iter().max_by_key(changed);
    newest.with_context(|| format!("no {kept:?} in {}", data.display()))
}

fn files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        match path.is_dir() {
            true => files(&path, found),
            false => found.push(path),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_damaged_and_what_is_reserved_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        std::fs::create_dir(&log).unwrap();
        let path = log.join("0000000001.wal");
        let whole = [vec![7; 100], vec![0; 4_000]].concat();
        std::fs::write(&path, &whole).unwrap();

        flip(dir.path(), Kept::Log).unwrap();
        let flipped = std::fs::read(&path).unwrap();
        let differ: Vec<usize> = (0..whole.len())
            .filter(|at| whole[*at] != flipped[*at])
            .collect();
        assert_eq!(differ, [50]);

        shorten(dir.path(), Kept::Log).unwrap();
        assert_eq!(std::fs::read(&path).unwrap().len(), 50);
        assert!(flip(dir.path(), Kept::Archive).is_err(), "there is none");
    }

    #[test]
    fn zeros_between_two_frames_are_passed_over() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("log")).unwrap();
        let path = dir.path().join("log/0000000001.wal");
        std::fs::write(&path, [7, 7, 7, 0, 0, 0, 7, 7]).unwrap();
        flip(dir.path(), Kept::Log).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), [7, 7, 7, 0, 0, 0, 0x17, 7]);
    }
}
