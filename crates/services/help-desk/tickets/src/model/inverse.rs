//! The changes that lead from one version of a ticket back to an earlier one.

use crate::v1::{Ticket, TicketChanges};

impl TicketChanges {
    /// Returns the changes that give `current` the status and the values of `earlier`. They leave
    /// out the subject, which can hold the customer's words.
    pub fn restoring(earlier: &Ticket, current: &Ticket) -> Self {
        let former = |value: fn(&Ticket) -> &String| {
            (value(earlier) != value(current)).then(|| value(earlier).clone())
        };
        let tags_only_in = |ticket: &Ticket, other: &Ticket| {
            ticket.tags.iter().filter(|tag| !other.tags.contains(tag)).cloned().collect()
        };
        let keys = earlier.fields.keys().chain(current.fields.keys());
        let changed_keys = keys.filter(|key| earlier.fields.get(*key) != current.fields.get(*key));
        let former_field =
            |key: &String| (key.clone(), earlier.fields.get(key).cloned().unwrap_or_default());
        Self {
            status: earlier.status,
            snoozed_until_wall_ms: earlier.snoozed_until_wall_ms,
            priority: if earlier.priority == current.priority { 0 } else { earlier.priority },
            r#type: former(|ticket| &ticket.r#type),
            assignee: former(|ticket| &ticket.assignee),
            customer_level: former(|ticket| &ticket.customer_level),
            problem_id: former(|ticket| &ticket.problem_id),
            queue: former(|ticket| &ticket.queue),
            add_tags: tags_only_in(earlier, current),
            remove_tags: tags_only_in(current, earlier),
            fields: changed_keys.map(former_field).collect(),
            ..Self::default()
        }
    }

    /// Returns the part of the changes that sets the status.
    #[must_use]
    pub fn only_status(&self) -> Self {
        let snoozed_until_wall_ms = self.snoozed_until_wall_ms;
        Self { status: self.status, snoozed_until_wall_ms, ..Self::default() }
    }
}
