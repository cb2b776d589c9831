//! Conversions between API messages and ACD types. No other module does these conversions.
//!
//! Every input is either converted or refused with the name of the invalid field; values are never
//! guessed. Storage formats are in `codec`, and refusals are mapped in `errors`.

mod agents;
mod occupancy_report;
mod commands;
mod explain;
mod kpis;
mod stats;
mod items;
mod state_at;
mod routing_decisions;
mod recent;
mod supervisor;
mod summaries;

pub(crate) use agents::agent_stats_rows;
pub(crate) use occupancy_report::occupancy_rows;
pub use commands::{AgentIdentity, action, agent_name, close, end, log_in, open, rate, send};
pub(crate) use explain::{explain_agent, explain_conversation};
pub use stats::merge_stats;
pub(crate) use stats::{
    realtime_stats, set_service_levels, merge_queues, merge_report, queue_view, queue_views_worst_first,
};
pub(crate) use items::{AuthorCache, item, note};
pub(crate) use state_at::StateAt;
pub(crate) use routing_decisions::{CellNameFn, routing_decision};
pub use supervisor::{
    assign, pause, unquarantine, requeue, resume, reassign_agent, set_agent_status, transfer,
};
pub(crate) use summaries::{
    agent_display_name, phase_agent, agent_summary, conversation_state, conversation_summaries,
    conversation_summary, warning,
};
