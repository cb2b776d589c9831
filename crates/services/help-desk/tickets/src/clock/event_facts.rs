//! What a ticket's events say about it and about its clock.
//!
//! Invariant: every event describes the ticket after its whole edit, so the latest event is enough.

use kit::Event;
use ticket_clock::{Elapsed, ReplyWait, TicketClock};

use crate::edit::Edit;
use crate::model::policy::label;
use crate::stored::TicketRecord;
use crate::v1::{TicketChannel, TicketStatus};

/// The past waits in one event. Each takes less than 600 bytes, and an event can have 8 KiB.
const EVENT_WAITS_MAX: usize = 8;

impl Edit<'_> {
    /// Returns the name under which reports show a user: that of their agent, or else their own.
    pub(crate) fn reported_name(&self, user: &str) -> String {
        let agent = self.policy.agent_of(user);
        if agent.is_empty() { user.to_owned() } else { agent }
    }
}

fn clock_of(record: &TicketRecord) -> TicketClock {
    let ticket = record.ticket();
    let clock = record.clock.clone().unwrap_or_default();
    let counts = !ticket.spam && ticket.status() != TicketStatus::Merged;
    let has_result = counts && !ticket.is_active() && clock.has_resolution_result;
    let measured = clock.resolution.filter(|_| has_result && record.imported.is_none());
    TicketClock {
        waits: Vec::from_iter(clock.wait.and_then(|wait| wait.report(ticket))),
        resolved_wall_ms: ticket.resolved_wall_ms,
        resolution: measured.map(|countdown| Elapsed {
            calendar_ms: ticket.resolved_wall_ms.saturating_sub(clock.started_wall_ms),
            business_ms: countdown.used_ms,
        }),
        met_sla: (has_result || (counts && clock.is_breached)).then_some(!clock.is_breached),
        undoes_resolution: false,
    }
}

fn clock_event(record: &TicketRecord, clock: &TicketClock) -> Event {
    Event {
        kind: TicketClock::EVENT.to_owned(),
        subject: record.ticket().ticket_id.clone(),
        principal: "system".to_owned(),
        data: vec![clock.to_fact()],
    }
}

/// Returns the events that tell the reports of an edit, without the common facts. There are none if
/// nothing has changed for them.
pub(crate) fn clock_events(
    before: Option<&TicketRecord>,
    after: &TicketRecord,
    mut past_waits: Vec<ReplyWait>,
    retracted_wall_ms: Option<u64>,
) -> Vec<Event> {
    let earlier = before.map(clock_of).unwrap_or_default();
    let mut clock = clock_of(after);
    clock.undoes_resolution = after.ticket().is_active()
        && retracted_wall_ms.is_some_and(|replied_ms| replied_ms <= earlier.resolved_wall_ms);
    past_waits.retain(|wait| !earlier.waits.contains(wait));
    if past_waits.is_empty() {
        let is_known = clock == earlier && before.map(common) == Some(common(after));
        return Vec::from_iter((!is_known).then(|| clock_event(after, &clock)));
    }
    let events = past_waits.chunks(EVENT_WAITS_MAX).map(|past| {
        let waits = [past, clock.waits.as_slice()].concat();
        clock_event(after, &TicketClock { waits, ..clock })
    });
    events.collect()
}

/// Returns the event with all that a ticket still knows of its clock.
pub(crate) fn restatement(record: &TicketRecord) -> Event {
    let mut clock = clock_of(record);
    let first = record.clock.as_ref().and_then(|clock| clock.first_wait.as_ref());
    if let Some(first) = first.and_then(|wait| wait.report(record.ticket())) {
        clock.waits.insert(0, first);
    }
    let mut event = clock_event(record, &clock);
    event.data.push(("restated".to_owned(), "true".to_owned()));
    event.data.extend(common(record));
    event
}

/// Returns the facts that all of a ticket's events have, unless they are empty.
pub(crate) fn common(record: &TicketRecord) -> Vec<(String, String)> {
    let ticket = record.ticket();
    let flag = |is_set: bool| if is_set { "true" } else { "" }.to_owned();
    let sla = match &ticket.sla {
        Some(sla) if sla.breached => "breached",
        Some(sla) if sla.first_response.or(sla.next_response).or(sla.resolution).is_none() => "",
        Some(_) if ticket.is_active() => "running",
        Some(_) => "met",
        None => "",
    };
    let channel = match ticket.channel() {
        TicketChannel::Unspecified => String::new(),
        channel => label(channel.as_str_name()),
    };
    let facts = [
        ("account", ticket.account.clone()),
        ("channel", channel),
        ("queue", ticket.queue.clone()),
        ("createdWallMs", ticket.created_wall_ms.to_string()),
        ("sla", sla.to_owned()),
        ("status", label(ticket.status().as_str_name())),
        ("priority", label(ticket.priority().as_str_name())),
        ("assignee", ticket.assignee.clone()),
        ("externalId", ticket.external_id.clone()),
        ("internal", flag(ticket.internal)),
        ("spam", flag(ticket.spam)),
        ("imported", flag(record.imported.is_some())),
    ];
    let given = facts.into_iter().filter(|(_, value)| !value.is_empty());
    given.map(|(name, value)| (name.to_owned(), value)).collect()
}
