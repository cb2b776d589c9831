//! A claim on another cell is kept until that cell has answered for it: else what it has taken, or takes later for a claim that
//! waits in its line, is never freed. That shows in the other cell only where an agent comes free at the right moment.

use std::collections::BTreeSet;

use domain::cell::event::Event;
use domain::ids::OfferId;

use super::Found;

/// The rule's name.
pub const RULE: &str = "a claim is kept until the other cell has settled it";

/// The claims of one cell that were begun, and of which no entry has said that they are settled.
#[derive(Debug, Default)]
pub struct Unsettled {
    claims: BTreeSet<OfferId>,
}

impl Unsettled {
    /// An entry was applied with these events.
    pub fn applied(&mut self, events: &[Event]) {
        for event in events {
            match event {
                Event::ClaimStarted { offer, .. } => drop(self.claims.insert(*offer)),
                Event::ClaimSettled { offer } => drop(self.claims.remove(offer)),
                _ => {}
            }
        }
    }

    /// The state after it keeps these claims.
    ///
    /// # Errors
    /// When it lacks one that is not settled.
    pub fn check(&self, keeps: impl Fn(OfferId) -> bool) -> Found {
        match self.claims.iter().find(|offer| !keeps(**offer)) {
            None => Ok(()),
            Some(offer) => Err((RULE, format!("claim {offer} is forgotten, and not settled"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_that_is_gone_before_it_is_settled_is_found() {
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
