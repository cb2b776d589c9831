//! The public messages of tickets, and the rules that need nothing but those messages.
//!
//! The `tickets` service stores them and serves their RPCs. Nothing here reads a store or a clock.

mod bulk;
mod entry;
mod inverse;
mod recipients;
mod rules;
mod settings;
mod targets;
mod ticket;
mod timeline;
pub mod transcript;
mod variables;

pub use bulk::BulkRequest;
pub use recipients::Correspondents;
pub use settings::TIER_MAX;
pub use targets::Targets;
pub use ticket::{ACTIVE, NO_WRITTEN_REPLY, allows};
pub use timeline::in_order_of_time;
pub use variables::{RULE_VARIABLES, fill_variables, signing_name};

service_kit::include_messages!("antiphon.tickets");

/// Converts an enum value's name, such as `TICKET_STATUS_OPEN`, to its last word in lowercase.
pub fn label(name: &str) -> String {
    name.rsplit('_').next().unwrap_or_default().to_lowercase()
}
