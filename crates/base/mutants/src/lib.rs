//! Mutants: deliberate bugs used to verify that the simulation detects real failures.
//!
//! Production code guards each bug with [`mutant!`]. Without the `enabled` feature, the macro
//! is a constant `false`, so the bug is compiled out. With the feature, each process can
//! enable at most one mutant.
//!
//! `ALL` lists every `Mutant` with the invariant that it violates. The bugs themselves are in the
//! crates that they affect, and the `sim` crate is responsible for detecting them.

#[cfg(feature = "enabled")]
mod enabled;
mod list;
mod mutant_state;

use std::fmt;
use std::str::FromStr;

#[cfg(feature = "enabled")]
pub use enabled::{AlreadyEnabled, enable, first_by_hash};
pub use list::{ALL, Mutant, MutantInfo};
pub use mutant_state::MutantState;

/// Whether this build supports enabling a mutant (a deliberate bug that the simulation should
/// detect).
pub const MUTANTS_AVAILABLE: bool = cfg!(feature = "enabled");

/// Guards a deliberate bug that exists only to test the simulation.
///
/// `mutant!(Name)` is true if `Mutant::Name` is enabled in this process. Without the `enabled`
/// feature it is the constant `false`, so the guarded code never runs in production.
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        $crate::is_enabled($crate::Mutant::$name)
    };
}

#[cfg(feature = "enabled")]
#[doc(hidden)]
pub use enabled::is_enabled;

#[doc(hidden)]
#[cfg(not(feature = "enabled"))]
#[inline(always)]
#[must_use]
pub const fn is_enabled(_mutant: Mutant) -> bool {
    false
}

/// Always returns 0. In builds with mutants (deliberate bugs), this returns an index that depends
/// on hash order, to inject nondeterminism.
#[cfg(not(feature = "enabled"))]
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
        found.map(|bug| bug.mutant).ok_or_else(|| UnknownMutant(name.to_owned()))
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

    #[cfg(not(feature = "enabled"))]
    #[test]
    fn no_mutant_is_enabled_without_the_feature() {
        const NEVER: bool = mutant!(AckBeforeSync);
        const { assert!(!NEVER) };
        assert!(ALL.iter().all(|bug| !is_enabled(bug.mutant)));
        let mut state = MutantState::default();
        state.put(|| 7);
        assert_eq!((state.get(), size_of_val(&state)), (None, 0));
    }
}
