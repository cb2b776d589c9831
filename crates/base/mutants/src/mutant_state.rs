//! Storage for state that only a mutant needs.
//!
//! Without the `enabled` feature, `MutantState` is zero-sized and stores nothing, so it adds no
//! cost to production builds.

#[cfg(not(feature = "enabled"))]
use std::marker::PhantomData;

/// An optional value that is stored only for use by a mutant.
#[cfg(feature = "enabled")]
pub struct MutantState<T>(Option<T>);

/// A zero-sized placeholder for a value that only a mutant (a deliberate bug for testing the
/// simulation) would use.
#[cfg(not(feature = "enabled"))]
pub struct MutantState<T>(PhantomData<fn() -> T>);

#[cfg(feature = "enabled")]
impl<T> MutantState<T> {
    /// Calls `make` and stores the result, replacing any previous value.
    pub fn put(&mut self, make: impl FnOnce() -> T) {
        self.0 = Some(make());
    }

    /// Returns the stored value, if any.
    #[must_use]
    pub fn get(&self) -> Option<&T> {
        self.0.as_ref()
    }
}

#[cfg(not(feature = "enabled"))]
impl<T> MutantState<T> {
    /// Does nothing, because mutants are disabled in this build.
    #[inline(always)]
    pub fn put(&mut self, _make: impl FnOnce() -> T) {}

    /// Always returns `None`, because mutants are disabled in this build.
    #[inline(always)]
    #[must_use]
    pub const fn get(&self) -> Option<&T> {
        None
    }
}

impl<T> Default for MutantState<T> {
    fn default() -> Self {
        Self(Default::default())
    }
}
