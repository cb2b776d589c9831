//! Replace this with the crate's overview.

/// Returns the factory of every adapter in this crate.
pub fn factories() -> Vec<std::sync::Arc<dyn adapters::AdapterFactory>> {
    Vec::new()
}
