//! The abstraction for a process's resource usage.
//!
//! A value is `None` if the operating system does not provide it.

/// Reports the resource usage of this process. Nodes that share a process report the same values.
pub trait ResourceUsage: Send + Sync + 'static {
    /// Returns the user plus system CPU time in seconds.
    fn cpu_seconds(&self) -> Option<f64>;

    /// Returns the resident memory in bytes.
    fn resident_bytes(&self) -> Option<u64>;

    /// Returns the memory that the process may use, in bytes: the machine's, or the limit of its
    /// control group (cgroup) if that is lower.
    fn memory_max_bytes(&self) -> Option<u64>;

    /// Returns the number of open file descriptors.
    fn open_files(&self) -> Option<u64>;

    /// Returns the current limit on open file descriptors. It is cheap enough to call for every
    /// accepted connection.
    fn open_files_max(&self) -> Option<u64>;
}
