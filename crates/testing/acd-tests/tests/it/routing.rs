//! Tests of who is offered a conversation, and of how it passes to another agent.

mod assignment_test;
mod call_simulation_test;
mod call_test;
mod costs_test;
mod eligibility_test;
mod explain_test;
mod matching_test;
mod membership_test;
mod offer_test;
mod overflow_test;
mod pause_test;
mod pick_test;
mod returning_test;
mod simultaneous_offers_test;
mod supervisor_test;
mod take_over_test;
mod transfer_test;
mod work_paths_test;
