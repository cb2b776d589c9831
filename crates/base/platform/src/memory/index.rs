//! An in-memory index.
//!
//! Its contents are lost when it is dropped, and its methods never fail. The tests in `storage`
//! have an index that injects failures.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use crate::Compute;
use crate::disk::index::{Index, IndexChange, IndexEntry, IndexError, IndexFactory};

/// Opens in-memory indexes, for use with in-memory disks in tests and the simulation.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryIndexes;

#[derive(Default)]
struct MemoryIndex {
    pairs: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl IndexFactory for MemoryIndexes {
    fn open(&self, _: &Path) -> Result<Box<dyn Index>, IndexError> {
        Ok(Box::new(MemoryIndex::default()))
    }

    fn set_aside(&self, _: &Path) -> Result<(), IndexError> {
        Ok(())
    }

    fn compute(&self) -> io::Result<Compute> {
        Ok(Compute::inline())
    }
}

impl Index for MemoryIndex {
    fn last_within(&self, low: &[u8], high: &[u8]) -> Result<Option<IndexEntry>, IndexError> {
        let mut range = self.pairs.range(low.to_vec()..=high.to_vec());
        Ok(range.next_back().map(|(key, value)| (key.clone(), value.clone())))
    }

    fn scan_prefix(
        &self,
        prefix: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), IndexError> {
        self.pairs
            .range(prefix.to_vec()..)
            .take_while(|(key, _)| key.starts_with(prefix))
            .for_each(|(key, value)| visit(key, value));
        Ok(())
    }

    fn write(&mut self, changes: Vec<IndexChange>) -> Result<(), IndexError> {
        for (key, value) in changes {
            match value {
                Some(value) => drop(self.pairs.insert(key, value)),
                None => drop(self.pairs.remove(&key)),
            }
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), IndexError> {
        Ok(())
    }

    fn check(&self) -> Result<(), IndexError> {
        Ok(())
    }

    fn bytes(&self) -> u64 {
        0
    }
}
