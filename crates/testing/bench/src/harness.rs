//! What several benchmarks share: the `setup` of a cluster, the streams that carry its `load`, the
//! `closed_loop` that paces them, and the `usage` of its processes.

pub mod closed_loop;
pub mod load;
pub mod setup;
pub mod usage;
