//! The memory that a node may use, from which the sizes of its caches and buffers follow.
//!
//! Each owner states a full size, which is meant for the recommended 4 GiB, and passes it to
//! [`MemoryBudget::scale`]. More memory is left to the operating system's cache of the files.

use crate::ResourceUsage;

/// With this much memory or more, every cache has its full size.
const FULL_BYTES: u64 = 4 << 30;
/// The memory below which nothing shrinks further, so that the largest request still fits.
const SMALLEST_BYTES: u64 = FULL_BYTES / 8;
/// What a node needs apart from its cells, in MiB: about 105 when idle, 105 for the archive's index,
/// 19 for a password hash, and room for clients and a snapshot.
const NODE_MIB: u64 = 384;
/// What each replica of a cell needs with small caches, in MiB. Its ended conversations take up to 64.
const CELL_MIB: u64 = 128;

/// The memory limit of the process when it started. The default is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryBudget {
    limit_bytes: Option<u64>,
}

impl MemoryBudget {
    /// The budget that gives every cache its least size.
    pub const SMALLEST: Self = Self::of_bytes(SMALLEST_BYTES);

    /// Returns the budget of a process: its control group's limit, or else the machine's memory.
    pub fn of(usage: &dyn ResourceUsage) -> Self {
        Self { limit_bytes: usage.memory_max_bytes() }
    }

    /// Returns the budget for a limit.
    pub const fn of_bytes(limit_bytes: u64) -> Self {
        Self { limit_bytes: Some(limit_bytes) }
    }

    /// Returns the limit in MiB, if it is known.
    pub fn limit_mib(self) -> Option<u64> {
        self.limit_bytes.map(|bytes| bytes >> 20)
    }

    /// Returns the size of a cache or a buffer, in the unit of `full_size`. It is proportional to the
    /// memory, from an eighth at 512 MiB to all of it at 4 GiB.
    pub fn scale(self, full_size: usize) -> usize {
        let bytes = self.limit_bytes.unwrap_or(FULL_BYTES).clamp(SMALLEST_BYTES, FULL_BYTES);
        let scaled = full_size as u128 * u128::from(bytes) / u128::from(FULL_BYTES);
        usize::try_from(scaled).unwrap_or(full_size)
    }

    /// Returns a warning if the limit is too small for a node with replicas of this many cells.
    pub fn shortage(self, cells: usize) -> Option<String> {
        let cells = cells.max(1);
        let needed_mib = NODE_MIB + CELL_MIB * cells as u64;
        let limit_mib = self.limit_mib().filter(|limit_mib| *limit_mib < needed_mib)?;
        let noun = if cells == 1 { "cell" } else { "cells" };
        Some(format!(
            "the memory is limited to {limit_mib} MiB, but a node with {cells} {noun} needs at \
             least {needed_mib} MiB; raise the limit of the container or the machine, and restart \
             the node"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_proportional_to_the_limit_within_bounds() {
        let size = |mib: u64| MemoryBudget::of_bytes(mib << 20).scale(64);
        assert_eq!([100, 512, 1_024, 4_096, 65_536].map(size), [8, 8, 16, 64, 64]);
        assert_eq!(MemoryBudget::default().scale(64), 64);
    }

    #[test]
    fn shortage_says_how_much_the_cells_need() {
        let budget = MemoryBudget::of_bytes(512 << 20);
        assert_eq!(budget.shortage(1), None);
        assert!(budget.shortage(3).unwrap().contains("3 cells needs at least 768 MiB"));
        assert_eq!(MemoryBudget::default().shortage(64), None);
    }
}
