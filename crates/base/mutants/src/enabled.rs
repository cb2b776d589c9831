//! Tracks which mutant is enabled in this process.
//!
//! At most one mutant can be enabled, and it must be enabled before the simulation starts. The
//! choice is process-wide, so one process cannot mix runs with different mutants or with none.

use std::collections::HashSet;
use std::fmt;
use std::sync::OnceLock;

use super::Mutant;

/// The enabled mutant (deliberate bug). A process hosts one simulation run, and the mutant affects
/// all of its nodes.
static ENABLED: OnceLock<Mutant> = OnceLock::new();

/// The error returned when a mutant (deliberate bug) has already been enabled in this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AlreadyEnabled;

impl fmt::Display for AlreadyEnabled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a mutant is already enabled in this process")
    }
}

impl std::error::Error for AlreadyEnabled {}

/// Enables `mutant` for the rest of the process's lifetime.
///
/// # Errors
/// Fails if a mutant is already enabled.
pub fn enable(mutant: Mutant) -> Result<(), AlreadyEnabled> {
    ENABLED.set(mutant).map_err(|_| AlreadyEnabled)
}

/// Returns true if `mutant` is enabled in this process.
#[must_use]
pub fn is_enabled(mutant: Mutant) -> bool {
    ENABLED.get() == Some(&mutant)
}

/// Returns the first index that a `HashSet` of `0..count` yields, which varies from call to call.
/// It is used to inject nondeterminism as a deliberate bug.
#[must_use]
pub fn first_by_hash(count: usize) -> usize {
    let set: HashSet<usize> = (0..count).collect();
    set.into_iter().next().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutant;

    #[test]
    fn only_one_mutant_can_be_enabled_per_process() {
        assert!(!mutant!(TwoOffers));
        assert_eq!(enable(Mutant::TwoOffers), Ok(()));
        assert_eq!(enable(Mutant::OpenTwice), Err(AlreadyEnabled));
        assert!(mutant!(TwoOffers) && !mutant!(OpenTwice));
    }
}
