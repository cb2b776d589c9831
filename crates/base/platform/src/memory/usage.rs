//! Constant process resource usage for tests. The production implementation is in `real`.

use crate::ResourceUsage;

/// The reported resident memory, in bytes.
const RESIDENT_BYTES: u64 = 64 << 20;
/// The reported memory limit, in bytes.
const MEMORY_MAX_BYTES: u64 = 4 << 30;
/// The reported number of open files.
const OPEN_FILES: u64 = 16;
/// The reported limit on open files.
const OPEN_FILES_MAX: u64 = 65_536;

/// Reports constant resource usage, so that tests and the simulation do not depend on the host.
#[derive(Clone, Copy, Debug, Default)]
pub struct ConstantUsage;

impl ResourceUsage for ConstantUsage {
    fn cpu_seconds(&self) -> Option<f64> {
        Some(1.0)
    }

    fn resident_bytes(&self) -> Option<u64> {
        Some(RESIDENT_BYTES)
    }

    fn memory_max_bytes(&self) -> Option<u64> {
        Some(MEMORY_MAX_BYTES)
    }

    fn open_files(&self) -> Option<u64> {
        Some(OPEN_FILES)
    }

    fn open_files_max(&self) -> Option<u64> {
        Some(OPEN_FILES_MAX)
    }
}
