//! The invariants of one conversation's state, owner and transcript.

pub(crate) mod epochs_monotonic;
pub(crate) mod offers_match_epoch;
pub(crate) mod one_owner_per_epoch;
pub(crate) mod one_state;
pub(crate) mod sealed_immutable;
pub(crate) mod transcripts_gapless;
