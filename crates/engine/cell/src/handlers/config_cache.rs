//! Caches a value derived from the active routing configuration.
//!
//! The value is computed once per version, on first use. Used by `opening_hours` and `classify`.

use std::sync::{Arc, Mutex, PoisonError};

use acd::State;
use types::ids::RoutingConfigVersion;
use types::routing_config::RoutingConfig;

/// A cached value that depends only on the routing configuration. `T` should be cheap to clone.
pub(super) struct ConfigCache<T>(Mutex<Option<(RoutingConfigVersion, T)>>);

impl<T> Default for ConfigCache<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> ConfigCache<T> {
    /// Returns the value for the active routing configuration, calling `make` if it is not cached.
    /// Returns `None` if there is no configuration yet.
    pub(super) fn get(
        &self,
        state: &State,
        make: impl FnOnce(&Arc<RoutingConfig>) -> T,
    ) -> Option<T> {
        let (config, version) = (state.routing_config()?, state.meta().config_version);
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((cached_version, value)) = &*cached
            && *cached_version == version
        {
            return Some(value.clone());
        }
        let value = make(config);
        *cached = Some((version, value.clone()));
        Some(value)
    }
}
