//! Replace this with the crate's overview.

/// Returns the factory of the `email` adapter.
pub fn factories() -> Vec<std::sync::Arc<dyn adapters::AdapterFactory>> {
    Vec::new()
}
