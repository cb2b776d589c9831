//! Invariants of a cell's state and of its state transitions, one per file.
//!
//! The checks use only the stored records and are implemented independently of the code that
//! maintains the invariants. They report violations and never repair them.
//!
//! Each rule implements `Invariant`. It is checked incrementally after each entry, and occasionally
//! against the full state. History that several rules need is kept in `shadow`. History that only
//! one rule needs is kept in that rule's file.

mod checker;
mod conversations;
mod deadlines_fire_once;
#[cfg(test)]
mod fixtures;
mod framework;
mod history;
mod indexes_consistent;
mod leader_history;
mod memory_bounded;
mod no_outage_penalty;
pub(crate) mod reference;
mod requests_idempotent;
mod routing;
mod rules;
mod shadow;
mod time_monotonic;
mod timers;

use super::state::State;
use conversations::epochs_monotonic::EpochsMonotonic;
use conversations::offers_match_epoch::OffersMatchEpoch;
use conversations::one_owner_per_epoch::OneOwnerPerEpoch;
use conversations::one_state::OneState;
use conversations::sealed_immutable::SealedImmutable;
use conversations::transcripts_gapless::TranscriptsGapless;
use deadlines_fire_once::DeadlinesFireOnce;
use framework::{FullState, Invariant};
use indexes_consistent::IndexesConsistent;
use memory_bounded::MemoryBounded;
use no_outage_penalty::NoOutagePenalty;
use requests_idempotent::RequestsIdempotent;
use routing::declines_respected::DeclinesRespected;
use routing::matching_terminates::MatchingTerminates;
use routing::membership_respected::MembershipRespected;
use routing::only_eligible_get_work::OnlyEligibleGetWork;
use routing::overtakes_bounded::OvertakesBounded;
use routing::paused_offers_nothing::PausedOffersNothing;
use routing::queue_position_kept::QueuePositionKept;
use routing::remote_requests_consistent::RemoteRequestsConsistent;
use routing::residency_respected::ResidencyRespected;
use routing::within_capacity::WithinCapacity;
use routing::within_contract_limit::WithinContractLimit;
use routing::work_conserving::WorkConserving;
use time_monotonic::TimeMonotonic;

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
