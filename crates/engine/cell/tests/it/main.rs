//! Integration tests of a cell and its actors, on the fake Raft group from `testkit`.

mod archived;
mod batching;
mod checkpoints;
mod faults;
mod machine_version;
mod single_node;
