//! Invariant: a cell keeps each remote agent request until the agent's cell confirms that the
//! reservation is released.
//!
//! Otherwise capacity that is reserved, now or later for a queued request, would never be freed.
//! The agent's cell would reveal such a leak only if an agent became available at just the right
//! moment.

use std::collections::BTreeSet;

use domain::cell::event::Event;
use domain::ids::OfferId;

use super::Found;

/// The name of this invariant in violation reports.
pub const RULE: &str = "remote agent requests are kept until released";

/// The remote agent requests that one cell has started and not yet logged as released.
#[derive(Debug, Default)]
pub struct Unsettled {
    claims: BTreeSet<OfferId>,
}

impl Unsettled {
    /// Updates the set from the events of an applied entry.
    pub fn applied(&mut self, events: &[Event]) {
        for event in events {
            match event {
                Event::ClaimStarted { offer, .. } => drop(self.claims.insert(*offer)),
                Event::ClaimSettled { offer } => drop(self.claims.remove(offer)),
                _ => {}
            }
        }
    }

    /// Checks that the cell's state still has every open request, according to `contains`.
    ///
    /// # Errors
    /// Fails if an unreleased request is missing.
    pub fn check(&self, keeps: impl Fn(OfferId) -> bool) -> Found {
        match self.claims.iter().find(|offer| !keeps(**offer)) {
            None => Ok(()),
            Some(offer) => Err((RULE, format!("remote agent request {offer} was dropped before its release was confirmed"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_request_dropped_before_release() {
        let offer: OfferId = "o1-2-7".parse().unwrap();
        let mut unsettled = Unsettled::default();
        unsettled.applied(&[Event::ClaimStarted {
            offer,
            conversation: "c1-5".parse().unwrap(),
            only: None,
            in_line: true,
            choice: None,
        }]);
        assert_eq!(unsettled.check(|kept| kept == offer), Ok(()));
        assert_eq!(unsettled.check(|_| false).unwrap_err().0, RULE);
        unsettled.applied(&[Event::ClaimSettled { offer }]);
        assert_eq!(unsettled.check(|_| false), Ok(()));
    }
}
