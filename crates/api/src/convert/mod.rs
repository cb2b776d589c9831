//! Conversions between API messages and ACD types. No other module does these conversions.
//!
//! Every input is either converted or refused with the name of the invalid field; values are never
//! guessed. Storage formats are in `codec`, and refusals are mapped in `errors`.

mod agents;
mod busy;
mod commands;
mod explain;
mod figures;
mod floor;
mod items;
mod moment;
mod receipts;
mod recent;
mod staff;
mod summaries;

pub(crate) use agents::agent_floors;
pub(crate) use busy::busy_rows;
pub use commands::{Whose, act, agent_name, close, end, log_in, open, rate, send};
pub(crate) use explain::{explain_agent, explain_conversation};
pub use floor::merged_floors;
pub(crate) use floor::{
    floor_view, measure, merged_queues, merged_report, queue_view, queue_views_worst_first,
};
pub(crate) use items::{Speakers, item, note};
pub(crate) use moment::Moment;
pub(crate) use receipts::{Names, receipt};
pub use staff::{
    assign, pause, release, requeue, resume, set_agent_group, set_agent_intent, transfer,
};
pub(crate) use summaries::{
    agent_display_name, agent_of, agent_summary, conversation_state, conversation_summaries,
    conversation_summary, warning,
};
