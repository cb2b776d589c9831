//! Mutants: deliberate bugs used to verify that the simulation detects real failures.
//!
//! Production code guards each bug with a call to `mutant_enabled`. Without the `planted` feature
//! that call is a constant `false`, so the bug is compiled out. With the feature, each process can
//! enable at most one mutant.
//!
//! `ALL` lists every `Mutant` with the invariant that it violates. The bugs themselves are in the
//! crates that they affect, and the `sim` crate is responsible for detecting them.

#[cfg(feature = "planted")]
mod enabled;
mod list;
mod mutant_state;

use std::fmt;
use std::str::FromStr;

#[cfg(feature = "planted")]
pub use enabled::{Refused, first_by_hash, plant};
pub use list::{ALL, Mutant, MutantInfo};
pub use mutant_state::MutantState;

/// Whether this build supports enabling a mutant.
pub const MUTANTS_AVAILABLE: bool = cfg!(feature = "planted");

/// Returns true if `mutant` is enabled in this process.
#[cfg(feature = "planted")]
#[must_use]
pub fn mutant_enabled(mutant: Mutant) -> bool {
    enabled::is(mutant)
}

/// Always returns false, because mutants are disabled in this build.
#[cfg(not(feature = "planted"))]
#[inline(always)]
#[must_use]
pub const fn mutant_enabled(_mutant: Mutant) -> bool {
    false
}

/// Always returns 0. With mutants compiled in, this returns an index that depends on hash order.
#[cfg(not(feature = "planted"))]
#[must_use]
pub const fn first_by_hash(_count: usize) -> usize {
    0
}

impl Mutant {
    /// Returns this mutant's name and the invariant that it violates.
    #[must_use]
    pub fn info(self) -> &'static MutantInfo {
        let known = ALL.iter().find(|bug| bug.mutant == self);
        known.expect("every mutant has an entry in ALL")
    }
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.info().name)
    }
}

/// The error returned when parsing a name that matches no mutant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownMutant(pub String);

impl fmt::Display for UnknownMutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "unknown mutant: {}", self.0)
    }
}

impl std::error::Error for UnknownMutant {}

impl FromStr for Mutant {
    type Err = UnknownMutant;

    fn from_str(name: &str) -> Result<Self, UnknownMutant> {
        let found = ALL.iter().find(|bug| bug.name == name);
        found
            .map(|bug| bug.mutant)
            .ok_or_else(|| UnknownMutant(name.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique_kebab_case_and_round_trip() {
        let names: BTreeSet<&str> = ALL.iter().map(|bug| bug.name).collect();
        assert_eq!(names.len(), ALL.len());
        for bug in ALL {
            let plain = |letter: char| letter.is_ascii_lowercase() || letter == '-';
            assert!(bug.name.chars().all(plain), "{}", bug.name);
            assert_eq!(bug.name.parse(), Ok(bug.mutant));
            assert_eq!(bug.mutant.to_string(), bug.name);
            assert!(bug.breaks.len() > 10, "{}", bug.name);
        }
        assert_eq!(
            "ack-before-lunch".parse::<Mutant>(),
            Err(UnknownMutant("ack-before-lunch".to_owned()))
        );
    }

    #[cfg(not(feature = "planted"))]
    #[test]
    fn no_mutant_is_enabled_without_the_feature() {
        const NEVER: bool = mutant_enabled(Mutant::AckBeforeSync);
        const { assert!(!NEVER) };
        assert!(ALL.iter().all(|bug| !mutant_enabled(bug.mutant)));
        let mut aside = MutantState::default();
        aside.put(|| 7);
        assert_eq!((aside.get(), size_of_val(&aside)), (None, 0));
    }
}
