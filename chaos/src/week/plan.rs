//! The order of the week's events, which follows from the seed.
//!
//! The week has four days. On each, a link breaks, a site is slow, a site is lost, or all nodes restart.
//! Each of those uses up the cluster's redundancy, so no two share a day. Every other event falls on
//! any day and at any time of it, and so overlaps with them and with each other.

use std::fmt::{self, Display};

use platform::Random;
use workload::ledger::Channel;

/// What happens to the servers. A site is an index into the scenario's sites.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// No packet passes from one site's node to another's and, unless it is one-way, none back.
    BrokenLink {
        from: usize,
        to: usize,
        is_one_way: bool,
    },
    SlowSite(usize),
    /// A site is killed and later replaced. If it is silent, no connection is reset.
    LostSite {
        site: usize,
        is_silent: bool,
    },
    /// Every node restarts, starting with the one at this site.
    RollingRestart(usize),
}

/// What happens in the company.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    Surge(usize),
    ShiftChange(usize),
    DeadChannel(Channel),
    /// The account of this site's chats moves to the next site, and so does that of a channel.
    AccountMoves(usize, Channel),
    AgentRemoved,
    /// A customer who has sent a file by mail is erased and purged.
    Erasure,
    Backup,
}

/// The events that may overlap.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Day {
    /// Absent if an earlier fault could not be repaired.
    pub(super) fault: Option<Fault>,
    /// Each event, with its start as a share of the fault's duration.
    pub(super) events: Vec<(f64, Event)>,
}

impl Day {
    /// Returns the site that is lost on this day, if any.
    pub(super) fn lost_site(&self) -> Option<usize> {
        match self.fault? {
            Fault::LostSite { site, .. } => Some(site),
            _ => None,
        }
    }
}

/// Returns the days of the week.
pub(super) fn days(seed: u64, sites: usize) -> Vec<Day> {
    let random = Random::from_seed(seed);
    let below = |bound: usize| random.below(bound as u64) as usize;
    let provider = || [Channel::Messenger, Channel::Mail][below(2)];
    let from = below(sites);
    let to = (from + 1 + below(sites - 1)) % sites;
    let faults = [
        Fault::BrokenLink { from, to, is_one_way: seed.is_multiple_of(2) },
        Fault::SlowSite(below(sites)),
        Fault::LostSite { site: below(sites), is_silent: below(2) == 0 },
        Fault::RollingRestart(below(sites)),
    ];
    let mut days = Vec::from(faults.map(|fault| Day { fault: Some(fault), events: Vec::new() }));
    days.sort_by_cached_key(|_| random.next_u64());
    for event in [
        Event::Surge(below(sites)),
        Event::ShiftChange(below(sites)),
        Event::DeadChannel(provider()),
        Event::AccountMoves(below(sites), provider()),
        Event::AgentRemoved,
        Event::Erasure,
        Event::Backup,
    ] {
        // Squaring favors the moments just after the fault.
        let start = (below(100) as f64 / 100.0).powi(2);
        days[below(faults.len())].events.push((start, event));
    }
    days
}

impl Display for Event {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Surge(_) => "surge",
            Self::ShiftChange(_) => "shift change",
            Self::DeadChannel(_) => "dead channel",
            Self::AccountMoves(..) => "account move",
            Self::AgentRemoved => "agent removal",
            Self::Erasure => "erasure",
            Self::Backup => "backup",
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn five_seeds_have_every_event_in_different_orders_and_with_overlaps() {
        let weeks = Vec::from_iter((1..=5).map(|seed| days(seed, 3)));
        for (position, week) in weeks.iter().enumerate() {
            let events = week.iter().flat_map(|day| &day.events);
            assert_eq!(BTreeSet::from_iter(events.map(|(_, event)| event.to_string())).len(), 7);
            assert_eq!(week.iter().filter_map(|day| day.fault).count(), 4);
            let is_link = |fault| matches!(fault, Fault::BrokenLink { from, to, .. } if from != to);
            assert!(week.iter().filter_map(|day| day.fault).any(is_link));
            assert!(!weeks[..position].contains(week));
        }
        assert_eq!(days(1, 3), weeks[0]);
    }
}
