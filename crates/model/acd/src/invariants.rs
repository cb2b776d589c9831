//! Invariants of a cell's state and of its state transitions, one per file.
//!
//! The checks use only the stored records and are implemented independently of the code that
//! maintains the invariants. They report violations and never repair them.
//!
//! Each rule implements `Invariant`. It is checked incrementally after each entry, and occasionally
//! against the full state. History that several rules need is kept in `shadow`. History that only
//! one rule needs is kept in that rule's file.

mod checker;
mod eligibility_cache;
#[cfg(test)]
mod fixtures;
mod framework;
mod history;
mod leader_history;
pub(crate) mod reference;
mod rules;
mod shadow;
mod timers;

mod deadlines_fire_once;
mod declines_respected;
mod epochs_monotonic;
mod indexes_consistent;
mod matching_terminates;
mod membership_respected;
mod memory_bounded;
mod no_outage_penalty;
mod offers_match_epoch;
mod one_owner_per_epoch;
mod one_state;
mod only_eligible_get_work;
mod overtakes_bounded;
mod paused_offers_nothing;
mod queue_position_kept;
mod remote_requests_consistent;
mod requests_idempotent;
mod residency_respected;
mod sealed_immutable;
mod time_monotonic;
mod transcripts_gapless;
mod within_capacity;
mod within_contract_limit;
mod work_conserving;

use super::state::State;
use deadlines_fire_once::DeadlinesFireOnce;
use declines_respected::DeclinesRespected;
use epochs_monotonic::EpochsMonotonic;
use framework::{FullState, Invariant};
use indexes_consistent::IndexesConsistent;
use matching_terminates::MatchingTerminates;
use membership_respected::MembershipRespected;
use memory_bounded::MemoryBounded;
use no_outage_penalty::NoOutagePenalty;
use offers_match_epoch::OffersMatchEpoch;
use one_owner_per_epoch::OneOwnerPerEpoch;
use one_state::OneState;
use only_eligible_get_work::OnlyEligibleGetWork;
use overtakes_bounded::OvertakesBounded;
use paused_offers_nothing::PausedOffersNothing;
use queue_position_kept::QueuePositionKept;
use remote_requests_consistent::RemoteRequestsConsistent;
use requests_idempotent::RequestsIdempotent;
use residency_respected::ResidencyRespected;
use sealed_immutable::SealedImmutable;
use time_monotonic::TimeMonotonic;
use transcripts_gapless::TranscriptsGapless;
use within_capacity::WithinCapacity;
use within_contract_limit::WithinContractLimit;
use work_conserving::WorkConserving;

pub use checker::InvariantChecker;
pub use framework::{InvariantViolation, ViolationSubject};
pub use rules::InvariantKind;

/// Returns all invariants in the order in which they are checked. Only the first violation is
/// reported. Stateful invariants are initialized from `from`, if given.
fn all_invariants(from: Option<&State>) -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(TimeMonotonic),
        Box::new(MatchingTerminates::default()),
        Box::new(EpochsMonotonic),
        Box::new(OneOwnerPerEpoch),
        Box::new(TranscriptsGapless),
        Box::new(QueuePositionKept),
        Box::new(RequestsIdempotent),
        Box::new(DeclinesRespected::default()),
        Box::new(OffersMatchEpoch),
        Box::new(from.map(DeadlinesFireOnce::from_state).unwrap_or_default()),
        Box::new(from.map(NoOutagePenalty::from_state).unwrap_or_default()),
        Box::new(PausedOffersNothing),
        Box::new(SealedImmutable),
        Box::new(ResidencyRespected),
        Box::new(MembershipRespected),
        Box::new(MemoryBounded),
        Box::new(RemoteRequestsConsistent),
        Box::new(IndexesConsistent),
        Box::new(OneState),
        Box::new(OvertakesBounded),
        Box::new(WithinCapacity::default()),
        Box::new(WithinContractLimit::default()),
        Box::new(WorkConserving),
        Box::new(OnlyEligibleGetWork),
    ]
}

/// Checks all invariants of a single state.
///
/// # Errors
/// Returns the first violation.
pub fn check_invariants(state: &State) -> Result<(), InvariantViolation> {
    let whole = FullState::new(state);
    all_invariants(None).iter().try_for_each(|rule| rule.check_state(&whole))
}

/// Checks all invariants that relate a state to a later one.
///
/// # Errors
/// Returns the first violation.
pub fn check_state_transition(before: &State, after: &State) -> Result<(), InvariantViolation> {
    let (from, to) = (FullState::new(before), FullState::new(after));
    all_invariants(None).iter().try_for_each(|rule| rule.check_transition(&from, &to))
}
