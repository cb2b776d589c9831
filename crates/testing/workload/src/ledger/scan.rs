//! Searches the bytes of a node's files for some words, and for any message's marker.
//!
//! A node stores customers' text unencrypted, and compresses it only in the archive, whose blocks are
//! therefore unpacked. The scan cannot see single words in a search index, which shares their prefixes.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::path::Path;

use aho_corasick::{AhoCorasick, MatchKind};

use super::record::MARKER_START;

const CHUNK_BYTES: u64 = 8 << 20;
/// The end of a chunk that is searched again with the next one. It is longer than any word.
const OVERLAP_BYTES: usize = 1_024;
const ARCHIVE_EXTENSION: &str = "seg";
/// A block starts with its unpacked size, 1 for LZ4, the number of its records, and two zeros.
const BLOCK_HEADER_BYTES: usize = 8;
const BLOCK_RECORDS_MAX: u8 = 16;
/// More than the size of any block of a run.
const BLOCK_BYTES_MAX: usize = 4 << 20;

/// A search, and what it has found so far.
pub(super) struct Scan {
    pattern: AhoCorasick,
    /// Each word that was found, with its place.
    pub(super) traces: BTreeSet<String>,
    /// The number of markers that are not among the words.
    pub(super) other_markers: usize,
}

impl Scan {
    pub(super) fn new(words: &[String]) -> anyhow::Result<Self> {
        let words = words.iter().map(String::as_str).chain([MARKER_START]);
        let pattern = AhoCorasick::builder().match_kind(MatchKind::LeftmostFirst).build(words)?;
        Ok(Self { pattern, traces: BTreeSet::new(), other_markers: 0 })
    }

    pub(super) fn search(&mut self, place: &str, bytes: &[u8]) {
        for found in self.pattern.find_iter(bytes) {
            let found = &bytes[found.range()];
            if found == MARKER_START.as_bytes() {
                self.other_markers += 1;
            } else {
                let word = String::from_utf8_lossy(found);
                self.traces.insert(format!("{word} in {place}"));
            }
        }
    }

    /// Searches a file, or a directory and everything in it. What is deleted meanwhile is skipped.
    pub(super) fn search_path(&mut self, path: &Path) -> io::Result<()> {
        let searched = if path.is_dir() {
            let mut entries = std::fs::read_dir(path)?;
            entries.try_for_each(|entry| self.search_path(&entry?.path()))
        } else if path.is_file() {
            self.search_file(path)
        } else {
            Ok(())
        };
        match searched {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    fn search_file(&mut self, path: &Path) -> io::Result<()> {
        let place = path.display().to_string();
        if path.extension().is_some_and(|extension| extension == ARCHIVE_EXTENSION) {
            self.search_blocks(&format!("a block of {place}"), &std::fs::read(path)?);
        }
        let file = File::open(path)?;
        let mut chunk = Vec::new();
        while (&file).take(CHUNK_BYTES).read_to_end(&mut chunk)? > 0 {
            self.search(&place, &chunk);
            chunk.drain(..chunk.len().saturating_sub(OVERLAP_BYTES));
        }
        Ok(())
    }

    /// Unpacks whatever looks like a block, so that one that the node no longer reads is found too.
    fn search_blocks(&mut self, place: &str, bytes: &[u8]) {
        for (offset, header) in bytes.windows(BLOCK_HEADER_BYTES).enumerate() {
            let Some((size, [1, 1..=BLOCK_RECORDS_MAX, 0, 0])) = header.split_first_chunk() else {
                continue;
            };
            let size_bytes = u32::from_le_bytes(*size) as usize;
            if size_bytes <= BLOCK_BYTES_MAX {
                let mut block = vec![0; size_bytes];
                // The decoder fails on what follows the block, after it has filled the buffer.
                let packed = &bytes[offset + BLOCK_HEADER_BYTES..];
                let _ends_late = lz4_flex::block::decompress_into(packed, &mut block);
                self.search(place, &block);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORD: &str = "wkmsg000012z";

    fn scan(name: &str, content: &[u8]) -> Scan {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("cell")).unwrap();
        std::fs::write(dir.path().join("cell").join(name), content).unwrap();
        let mut scan = Scan::new(&[WORD.to_owned()]).unwrap();
        scan.search_path(dir.path()).unwrap();
        scan
    }

    #[test]
    fn finds_a_word_across_two_chunks() {
        let mut content = vec![0; CHUNK_BYTES as usize - 8];
        content.extend(WORD.bytes());
        assert_eq!(scan("table", &content).traces.len(), 1);
    }

    #[test]
    fn finds_a_word_that_compression_hides() {
        let text = format!("wkmsg000011z, {WORD}, and the rest of the conversation");
        let mut content = Vec::from((text.len() as u32).to_le_bytes());
        content.extend([1, 1, 0, 0]);
        content.extend(lz4_flex::block::compress(text.as_bytes()));
        content.extend(b"the next frame");
        let unpacked = scan("1.seg", &content);
        let raw = scan("1.wal", &content);
        assert_eq!(unpacked.traces.len(), 1);
        assert_eq!((raw.traces.len(), raw.other_markers), (0, 1));
    }
}
