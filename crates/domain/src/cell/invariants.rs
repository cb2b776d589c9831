//! Invariants of a cell's state and of its state transitions, one per file.
//!
//! The checks use only the stored records and are implemented independently of the code that
//! maintains the invariants. They report violations and never repair them.
//!
//! Each rule implements `Invariant`. It is checked incrementally after each entry, and occasionally
//! against the full state. History that several rules need is kept in `shadow`. History that only
//! one rule needs is kept in that rule's file.

mod alike;
mod frame;
mod known;
mod leaders;
#[cfg(test)]
mod made;
pub(crate) mod plain;
mod recent;
mod rules;
mod timers;
mod watch;

mod answered_once;
mod capacity_holds;
mod claims_settle;
mod contracts_hold;
mod deadlines_fire_once;
mod epochs_grow;
mod indexes_follow;
mod matching_ends;
mod memory_bounded;
mod nobody_abandoned;
mod nobody_idle;
mod offers_name_the_epoch;
mod one_owner_per_epoch;
mod one_state;
mod overtakes_bounded;
mod passes_hold;
mod paused_offers_nothing;
mod places_stay;
mod sealed_stays;
mod served_within;
mod time_never_runs_back;
mod transcripts_gapless;

use super::state::State;
use answered_once::AnsweredOnce;
use capacity_holds::CapacityHolds;
use claims_settle::ClaimsSettle;
use contracts_hold::ContractsHold;
use deadlines_fire_once::DeadlinesFireOnce;
use epochs_grow::EpochsGrow;
use frame::{Invariant, Whole};
use indexes_follow::IndexesFollow;
use matching_ends::MatchingEnds;
use memory_bounded::MemoryBounded;
use nobody_abandoned::NobodyAbandoned;
use nobody_idle::NobodyIdle;
use offers_name_the_epoch::OffersNameTheEpoch;
use one_owner_per_epoch::OneOwnerPerEpoch;
use one_state::OneState;
use overtakes_bounded::OvertakesBounded;
use passes_hold::PassesHold;
use paused_offers_nothing::PausedOffersNothing;
use places_stay::PlacesStay;
use sealed_stays::SealedStays;
use served_within::ServedWithin;
use time_never_runs_back::TimeNeverRunsBack;
use transcripts_gapless::TranscriptsGapless;

pub use frame::{About, Violation};
pub use rules::Rule;
pub use watch::Watch;

/// Returns all invariants in the order in which they are checked. Only the first violation is
/// reported. Stateful invariants are initialized from `from`, if given.
fn all(from: Option<&State>) -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(TimeNeverRunsBack),
        Box::new(MatchingEnds::default()),
        Box::new(EpochsGrow),
        Box::new(OneOwnerPerEpoch),
        Box::new(TranscriptsGapless),
        Box::new(PlacesStay),
        Box::new(AnsweredOnce),
        Box::new(PassesHold::default()),
        Box::new(OffersNameTheEpoch),
        Box::new(from.map(DeadlinesFireOnce::of).unwrap_or_default()),
        Box::new(from.map(NobodyAbandoned::of).unwrap_or_default()),
        Box::new(PausedOffersNothing),
        Box::new(SealedStays),
        Box::new(ServedWithin),
        Box::new(MemoryBounded),
        Box::new(ClaimsSettle),
        Box::new(IndexesFollow),
        Box::new(OneState),
        Box::new(OvertakesBounded),
        Box::new(CapacityHolds::default()),
        Box::new(ContractsHold::default()),
        Box::new(NobodyIdle),
    ]
}

/// Checks all invariants of a single state.
///
/// # Errors
/// Returns the first violation.
pub fn check_invariants(state: &State) -> Result<(), Violation> {
    let whole = Whole::of(state);
    all(None).iter().try_for_each(|rule| rule.whole(&whole))
}

/// Checks all invariants that relate a state to a later one.
///
/// # Errors
/// Returns the first violation.
pub fn check_step(before: &State, after: &State) -> Result<(), Violation> {
    let (from, to) = (Whole::of(before), Whole::of(after));
    all(None).iter().try_for_each(|rule| rule.step(&from, &to))
}
