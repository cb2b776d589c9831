//! The stored settings and their defaults.

use proto_api::v1::Priority;
use requests::visibility::{TICKET_SETTINGS, TICKET_SETTINGS_ID};

use crate::model::Policy;
use crate::stored::SettingsRecord;
use crate::v1::{self, Ticket, TicketConditions, TicketSettings};

/// The ID of the record with the settings.
pub const SETTINGS_ID: &str = TICKET_SETTINGS_ID;

impl service_kit::Settings for SettingsRecord {
    const KIND: &'static str = TICKET_SETTINGS;

    fn scope(&self) -> &str {
        SETTINGS_ID
    }

    fn defaults() -> Self {
        Self { settings: Some(defaults()), ..Self::default() }
    }
}

service_kit::record_kind!(SettingsRecord);

impl Policy {
    /// Returns the queue to which an active ticket must move, because its own was removed.
    pub fn successor_for(&self, ticket: &Ticket) -> Option<String> {
        let mut queue = &ticket.queue;
        if !ticket.is_active() || queue.is_empty() || self.queue(queue).is_some() {
            return None;
        }

        // The successor can have been removed since.
        let stored = self.control.get::<SettingsRecord>(SETTINGS_ID).ok()??;
        let successors = &stored.value.queue_successors;
        for _ in 0..successors.len() {
            queue = successors.get(queue)?;
            if self.queue(queue).is_some() {
                return Some(queue.clone());
            }
        }
        None
    }
}

/// Returns the settings that apply until some are stored.
pub fn defaults() -> TicketSettings {
    let kind = |name: &str| v1::TicketType { key: name.to_lowercase(), name: name.to_owned() };
    let sla = |name: &str, priorities: &[Priority], hours: (u32, u32)| v1::SlaPolicy {
        name: name.to_owned(),
        conditions: Some(TicketConditions {
            priorities: priorities.iter().map(|priority| *priority as i32).collect(),
            ..TicketConditions::default()
        }),
        first_response_minutes: hours.0 * 60,
        next_response_minutes: 0,
        resolution_minutes: hours.1 * 60,
        hours: String::new(),
        warning_percent: 80,
        escalation_minutes: hours.0 * 60,
    };
    TicketSettings {
        types: ["Question", "Request", "Fault", "Complaint"].map(kind).into(),
        sla_policies: vec![
            sla("Urgent", &[Priority::Urgent], (1, 8)),
            sla("High", &[Priority::High], (4, 24)),
            // It leaves the reply target to the queue.
            v1::SlaPolicy { first_response_minutes: 0, ..sla("Standard", &[], (24, 120)) },
        ],
        compensation_limit_minor: 5_000,
        currency: "USD".to_owned(),
        level_attribute: "level".to_owned(),
        agent_visibility: v1::AgentVisibility::Queues.into(),
        ..TicketSettings::default()
    }
}
