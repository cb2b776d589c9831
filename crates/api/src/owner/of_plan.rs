//! Caches a value derived from the active routing configuration.
//!
//! The value is computed once per version, on first use. Used by `opening_hours` and `classify`.

use std::sync::{Arc, Mutex, PoisonError};

use domain::cell::State;
use domain::ids::PlanVersion;
use domain::plan::FloorPlan;

/// A cached value that depends only on the routing configuration. `T` should be cheap to clone.
pub(super) struct OfPlan<T>(Mutex<Option<(PlanVersion, T)>>);

impl<T> Default for OfPlan<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> OfPlan<T> {
    /// Returns the value for the active routing configuration, calling `make` if it is not cached.
    /// Returns `None` if there is no configuration yet.
    pub(super) fn get(&self, state: &State, make: impl FnOnce(&Arc<FloorPlan>) -> T) -> Option<T> {
        let (plan, version) = (state.plan()?, state.meta().plan);
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((of, made)) = &*kept
            && *of == version
        {
            return Some(made.clone());
        }
        let made = make(plan);
        *kept = Some((version, made.clone()));
        Some(made)
    }
}
