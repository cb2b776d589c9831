//! Gives services access to the record store of every Raft group.

/// Placeholder.
pub fn placeholder() -> std::sync::Arc<dyn ports::RecordStore> {
    todo!()
}
