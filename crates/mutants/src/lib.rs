//! Mutants: deliberate bugs used to verify that the simulation detects real failures.
//!
//! Production code guards each bug with a call to `mutant_enabled`. Without the `planted` feature
//! that call is a constant `false`, so the bug is compiled out. With the feature, each process can
//! enable at most one mutant.
//!
//! `ALL` lists every `Mutant` with the invariant that it violates. The bugs themselves are in the
//! crates that they affect, and the `sim` crate is responsible for detecting them.

mod aside;
#[cfg(feature = "planted")]
mod chosen;
mod list;

use std::fmt;
use std::str::FromStr;

pub use aside::Aside;
#[cfg(feature = "planted")]
pub use chosen::{Refused, first_by_hash, plant};
pub use list::{ALL, Bug, Mutant};

/// Whether this build supports enabling a mutant.
pub const CAN_BE_PLANTED: bool = cfg!(feature = "planted");

/// Returns true if `mutant` is enabled in this process.
#[cfg(feature = "planted")]
#[must_use]
pub fn planted(mutant: Mutant) -> bool {
    chosen::is(mutant)
}

/// Always returns false, because mutants are disabled in this build.
#[cfg(not(feature = "planted"))]
#[inline(always)]
#[must_use]
pub const fn planted(_mutant: Mutant) -> bool {
    false
}

/// Always returns 0. With mutants compiled in, this returns an index that depends on hash order.
#[cfg(not(feature = "planted"))]
#[must_use]
pub const fn first_by_hash(_many: usize) -> usize {
    0
}

impl Mutant {
    /// Returns this mutant's name and the invariant that it violates.
    #[must_use]
    pub fn bug(self) -> &'static Bug {
        let known = ALL.iter().find(|bug| bug.mutant == self);
        known.expect("every mutant has an entry in ALL")
    }
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.bug().name)
    }
}

/// The error returned when parsing a name that matches no mutant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unknown(pub String);

impl fmt::Display for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "unknown mutant: {}", self.0)
    }
}

impl std::error::Error for Unknown {}

impl FromStr for Mutant {
    type Err = Unknown;

    fn from_str(name: &str) -> Result<Self, Unknown> {
        let found = ALL.iter().find(|bug| bug.name == name);
        found
            .map(|bug| bug.mutant)
            .ok_or_else(|| Unknown(name.to_owned()))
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
            Err(Unknown("ack-before-lunch".to_owned()))
        );
    }

    #[cfg(not(feature = "planted"))]
    #[test]
    fn no_mutant_is_enabled_without_the_feature() {
        const NEVER: bool = planted(Mutant::AckBeforeSync);
        const { assert!(!NEVER) };
        assert!(ALL.iter().all(|bug| !planted(bug.mutant)));
        let mut aside = Aside::default();
        aside.put(|| 7);
        assert_eq!((aside.get(), size_of_val(&aside)), (None, 0));
    }
}
