//! The invariants of who is offered what, and in which order.

pub(crate) mod declines_respected;
mod eligibility_cache;
pub(crate) mod matching_terminates;
pub(crate) mod membership_respected;
pub(crate) mod only_eligible_get_work;
pub(crate) mod overtakes_bounded;
pub(crate) mod paused_offers_nothing;
pub(crate) mod queue_position_kept;
pub(crate) mod remote_requests_consistent;
pub(crate) mod residency_respected;
pub(crate) mod within_capacity;
pub(crate) mod within_contract_limit;
pub(crate) mod work_conserving;
