//! The invariants of queues, offers and deadlines across cells.

pub mod cell_time;
pub mod disconnects_detected;
pub mod due_deadlines_fire;
pub mod handover_list_complete;
pub mod offers_private;
pub mod remote_capacity_reserved;
pub mod remote_requests_kept;
pub mod single_cell;
pub mod stale_actions_fenced;
pub mod stats_match_state;
pub mod waiting_noticed;
pub mod waiting_served;
