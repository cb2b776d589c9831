//! The stored settings and their defaults.

use ports::requests::access::visibility::{TICKET_SETTINGS, TICKET_SETTINGS_ID};
use proto_api::v1::Priority;

use crate::model::policy::Policy;
use crate::stored::SettingsRecord;
use crate::v1::{self, Ticket, TicketConditions, TicketSettings};

/// The ID of the record with the settings.
pub const SETTINGS_ID: &str = TICKET_SETTINGS_ID;

impl kit::Settings for SettingsRecord {
    const KIND: &'static str = TICKET_SETTINGS;

    fn scope(&self) -> &str {
        SETTINGS_ID
    }

    fn defaults() -> Self {
        Self { settings: Some(defaults()), ..Self::default() }
    }
}

kit::record_kind!(SettingsRecord);

impl Policy {
    /// Returns the queue to which an active ticket must move, because its own was removed.
    pub fn successor_for(&self, ticket: &Ticket) -> Option<String> {
        if !ticket.is_active() {
            return None;
        }
        let (last, stored) = self.last_successor(&ticket.queue)?;
        let queue = if self.queue(&last).is_none() && stored.drained_queues.contains(&last) {
            self.default_queue(&ticket.account)
        } else {
            last
        };
        self.queue(&queue).is_some().then_some(queue)
    }

    /// Makes the actions of a rule or a macro move tickets to the successor of a removed queue.
    pub fn follow_successors(&self, actions: &mut Option<v1::RuleActions>) {
        let changes = actions.as_mut().and_then(|actions| actions.changes.as_mut());
        if let Some(queue) = changes.and_then(|changes| changes.queue.as_mut())
            && let Some((last, _)) = self.last_successor(queue)
            && self.queue(&last).is_some()
        {
            *queue = last;
        }
    }

    /// Follows the successors of a removed queue to one that exists, or that has none. Returns it with
    /// the record that it has read, or `None` if `removed` still exists.
    fn last_successor(&self, removed: &str) -> Option<(String, SettingsRecord)> {
        if removed.is_empty() || self.queue(removed).is_some() {
            return None;
        }
        let stored = self.control.get::<SettingsRecord>(SETTINGS_ID).ok()??.value;

        // The bound ends a cycle of removed queues.
        let mut queue = removed;
        for _ in 0..stored.queue_successors.len() {
            match stored.queue_successors.get(queue) {
                Some(successor) if self.queue(queue).is_none() => queue = successor,
                _ => break,
            }
        }
        let last = queue.to_owned();
        Some((last, stored))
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
