//! Storage for state that only a mutant needs.
//!
//! Without the `planted` feature, `MutantState` is zero-sized and stores nothing, so it adds no
//! cost to production builds.

#[cfg(not(feature = "planted"))]
use std::marker::PhantomData;

/// An optional value that is stored only for use by a mutant.
#[cfg(feature = "planted")]
pub struct Aside<T>(Option<T>);

/// A zero-sized placeholder for a value that only a mutant would use.
#[cfg(not(feature = "planted"))]
pub struct Aside<T>(PhantomData<fn() -> T>);

#[cfg(feature = "planted")]
impl<T> Aside<T> {
    /// Calls `make` and stores the result, replacing any previous value.
    pub fn put(&mut self, made: impl FnOnce() -> T) {
        self.0 = Some(made());
    }

    /// Returns the stored value, if any.
    #[must_use]
    pub fn get(&self) -> Option<&T> {
        self.0.as_ref()
    }
}

#[cfg(not(feature = "planted"))]
impl<T> Aside<T> {
    /// Does nothing, because mutants are disabled in this build.
    #[inline(always)]
    pub fn put(&mut self, _made: impl FnOnce() -> T) {}

    /// Always returns `None`, because mutants are disabled in this build.
    #[inline(always)]
    #[must_use]
    pub const fn get(&self) -> Option<&T> {
        None
    }
}

impl<T> Default for Aside<T> {
    fn default() -> Self {
        Self(Default::default())
    }
}
