//! Tests of routing between cells.

mod bucket_ownership_test;
mod cross_cell_random_test;
mod cross_cell_test;
mod deferred_match_test;
mod reconcile_test;
mod remote_presence_test;
mod remote_queue_test;
mod remote_routing_test;
mod residency_test;
mod supervisor_cross_cell_test;
