//! Invariant: a cell keeps each remote agent request until the agent's cell confirms that the
//! reservation is released.
//!
//! Otherwise capacity that is reserved, now or later for a queued request, would never be freed.
//! The agent's cell would reveal such a leak only if an agent became available at just the right
//! moment.

use std::collections::BTreeSet;

use acd::event::Event;
use types::ids::OfferId;

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "remote agent requests are kept until released";

/// The requests for other cells' agents that one cell has started and not yet logged as released.
#[derive(Debug, Default)]
pub struct OpenRemoteRequests {
    requests: BTreeSet<OfferId>,
}

impl OpenRemoteRequests {
    /// Updates the set from the events of an applied entry.
    pub fn record_events(&mut self, events: &[Event]) {
        for event in events {
            match event {
                Event::RemoteRequestStarted { offer, .. }
                | Event::RemoteWrapUpChanged { offer, .. } => drop(self.requests.insert(*offer)),
                Event::RemoteRequestReleased { offer } => drop(self.requests.remove(offer)),
                _ => {}
            }
        }
    }

    /// Checks that the cell's state still has every open request, according to `contains`.
    ///
    /// # Errors
    /// Fails if an unreleased request is missing.
    pub fn check(&self, contains: impl Fn(OfferId) -> bool) -> CheckResult {
        match self.requests.iter().find(|offer| !contains(**offer)) {
            None => Ok(()),
            Some(offer) => Err((
                RULE,
                format!(
                    "remote agent request {offer} was dropped before its release was confirmed"
                ),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_request_dropped_before_release() {
        let offer: OfferId = "o1-2-7".parse().unwrap();
        let mut open_requests = OpenRemoteRequests::default();
        open_requests.record_events(&[Event::RemoteRequestStarted {
            offer,
            conversation: "c1-5".parse().unwrap(),
            only_agent: None,
            queued: true,
            selection: None,
        }]);
        assert_eq!(open_requests.check(|request| request == offer), Ok(()));
        assert_eq!(open_requests.check(|_| false).unwrap_err().0, RULE);
        open_requests.record_events(&[Event::RemoteRequestReleased { offer }]);
        assert_eq!(open_requests.check(|_| false), Ok(()));
    }
}
