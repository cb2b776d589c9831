//! What a ticket's events say about it, and the times that the ticket keeps for reports.
//!
//! Invariant: every event describes the ticket after its whole edit, so the latest event is enough.

use service_kit::MINUTE_MS;

use crate::edit::{CONVERSATIONS_MAX, Edit};
use crate::model::label;
use crate::stored::{EntryRecord, Exchange, TicketRecord};
use crate::v1::{ActorKind, Ticket, TicketChannel, TicketStatus};

fn is_with_staff(ticket: &Ticket) -> bool {
    ticket.is_active() && ticket.status() != TicketStatus::Pending
}

/// Returns true if the customer waits for the first reply by staff, outside a live chat.
fn awaits_first_reply(ticket: &Ticket, exchange: &Exchange) -> bool {
    let was_called = ticket.is_phone() && exchange.first_reply_wall_ms != 0;
    let is_unanswered =
        exchange.customer_sequence != 0 && exchange.reply_sequence == 0 && !was_called;
    is_with_staff(ticket) && is_unanswered && !ticket.live && !ticket.with_bot
}

/// How far a ticket was from its first reply before an edit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stage {
    /// True if only a bot has dealt with it, even if the bot has resolved it.
    is_left_to_bot: bool,
    awaits_first_reply: bool,
}

impl Stage {
    pub(crate) fn of(record: &TicketRecord) -> Self {
        let ticket = record.ticket();
        let exchange = record.exchange();
        let is_resolved_by_bot = !ticket.is_active() && exchange.last_author() == ActorKind::Bot;
        Self {
            is_left_to_bot: exchange.reply_sequence == 0 && (ticket.with_bot || is_resolved_by_bot),
            awaits_first_reply: awaits_first_reply(ticket, exchange),
        }
    }
}

impl Edit<'_> {
    /// Notes a reply by staff, before it becomes the latest one. It has no time in a live chat.
    pub(crate) fn note_reply(&mut self, wall_ms: Option<u64>) {
        if self.exchange.customer_sequence != 0 && self.exchange.reply_sequence == 0 {
            self.exchange.first_reply_wall_ms = wall_ms.unwrap_or_default();
            let author = wall_ms.map(|_| self.reported_name(&self.actor.user));
            self.exchange.first_replier = author.unwrap_or_default();
        }
        self.exchange.undone_conversation_id.clear();
    }

    /// Tells the reports that the latest reply is undone or has failed. `previous_wall_ms` is the
    /// time of the reply that still stands, or 0.
    pub(crate) fn note_undo(&mut self, content: &EntryRecord, previous_wall_ms: u64) {
        let reply = content.entry();
        // The ticket can have a later conversation by now.
        let conversation_id = match &content.undo {
            Some(undo) if reply.conversation_id.is_empty() => undo.conversation_id.clone(),
            _ => reply.conversation_id.clone(),
        };
        let replied = reply.wall_ms.to_string();
        let previous = previous_wall_ms.to_string();
        let undoes_resolution = (self.ticket.resolved_wall_ms >= reply.wall_ms).to_string();
        let mut facts = vec![
            ("conversation", conversation_id.as_str()),
            ("repliedWallMs", replied.as_str()),
            ("previousReplyWallMs", previous.as_str()),
            ("undoesResolution", undoes_resolution.as_str()),
        ];
        // Announce the wait again, because the reports ignored it while this reply counted.
        if self.exchange.unanswered_conversation_ids.contains(&conversation_id) {
            facts.extend([("unanswered", conversation_id.as_str()), ("wait", "open")]);
        }
        self.emit("report.reply_undone", &facts);
        self.exchange.undone_conversation_id = conversation_id;
    }

    /// Notes when a bot leaves the ticket to staff, and announces that it needs a first reply.
    pub(crate) fn note_handoff(&mut self, earlier: Stage) {
        if earlier.is_left_to_bot && self.ticket.is_active() && !self.ticket.with_bot {
            self.exchange.handoff_wall_ms = self.policy.now_ms;
        }
        if !earlier.awaits_first_reply && awaits_first_reply(&self.ticket, &self.exchange) {
            self.emit("ticket.queued", &[]);
        }
    }

    /// Tells the reports when a customer's wait outlasts its conversation, and when it ends.
    /// `earlier_id` is the conversation of the customer's latest message before this edit.
    pub(crate) fn note_unanswered(&mut self, earlier_id: Option<String>) {
        let is_first = awaits_first_reply(&self.ticket, &self.exchange);
        let is_waiting = is_first || (self.ticket.awaits_reply && is_with_staff(&self.ticket));
        if self.has_responded || !is_waiting {
            let ids = std::mem::take(&mut self.exchange.unanswered_conversation_ids).join(",");
            let wait = if self.has_responded { "answered" } else { "dropped" };
            if !ids.is_empty() {
                self.emit("report.wait_changed", &[("unanswered", ids.as_str()), ("wait", wait)]);
            }
        }
        let latest_id = is_waiting.then(|| self.exchange.customer_conversation_id.clone());
        for id in [earlier_id.filter(|_| is_first), latest_id].into_iter().flatten() {
            let listed = &mut self.exchange.unanswered_conversation_ids;
            let is_open = self.routing.open.iter().any(|open| open.conversation_id == id);
            let is_new = !id.is_empty() && !is_open && !listed.contains(&id);
            if is_new && listed.len() < CONVERSATIONS_MAX {
                listed.push(id.clone());
                self.emit("report.wait_changed", &[("unanswered", id.as_str()), ("wait", "open")]);
            }
        }
    }

    /// Returns the name under which reports show a user: that of their agent, or else their own.
    pub(crate) fn reported_name(&self, user: &str) -> String {
        let agent = self.policy.agent_of(user);
        if agent.is_empty() { user.to_owned() } else { agent }
    }
}

fn sla_hours(record: &TicketRecord) -> String {
    let clock = record.clock.as_ref().filter(|_| record.ticket().sla.is_some());
    clock.map(|clock| clock.hours.clone()).unwrap_or_default()
}

/// Returns what decided a ticket's opening hours before an edit, if the edit has changed that.
pub(crate) fn moved(before: &TicketRecord, after: &TicketRecord) -> Vec<(&'static str, String)> {
    let (queue, hours) = (before.ticket().queue.clone(), sla_hours(before));
    if queue == after.ticket().queue && hours == sla_hours(after) {
        return Vec::new();
    }
    vec![("moved", "true".to_owned()), ("previousQueue", queue), ("previousSlaHours", hours)]
}

/// Returns the facts that all of a ticket's events have, unless they are empty.
pub(crate) fn common(record: &TicketRecord) -> Vec<(&'static str, String)> {
    let ticket = record.ticket();
    let exchange = record.exchange();
    let flag = |is_set: bool| if is_set { "true" } else { "" }.to_owned();
    let number = |value: u64| if value == 0 { String::new() } else { value.to_string() };
    let target = ticket.sla.as_ref().and_then(|sla| sla.first_response.as_ref());
    let sla = match &ticket.sla {
        Some(sla) if sla.breached => "breached",
        Some(sla) if sla.first_response.is_none() && sla.resolution.is_none() => "",
        Some(_) if ticket.is_active() => "running",
        Some(_) => "met",
        None => "",
    };
    let channel = match ticket.channel() {
        TicketChannel::Unspecified => String::new(),
        channel => label(channel.as_str_name()),
    };
    vec![
        ("account", ticket.account.clone()),
        ("channel", channel),
        ("queue", ticket.queue.clone()),
        ("createdWallMs", ticket.created_wall_ms.to_string()),
        ("sla", sla.to_owned()),
        ("status", label(ticket.status().as_str_name())),
        ("priority", label(ticket.priority().as_str_name())),
        ("department", ticket.department.clone()),
        ("assignee", ticket.assignee.clone()),
        ("internal", flag(ticket.internal)),
        ("spam", flag(ticket.spam)),
        ("imported", flag(record.imported.is_some())),
        ("handoffWallMs", number(exchange.handoff_wall_ms)),
        ("awaitsFirstReply", flag(awaits_first_reply(ticket, exchange))),
        ("firstReplyWallMs", number(exchange.first_reply_wall_ms)),
        ("firstReplier", exchange.first_replier.clone()),
        (
            "firstReplyTargetMs",
            number(target.map_or(0, |target| u64::from(target.minutes) * MINUTE_MS)),
        ),
        ("slaHours", sla_hours(record)),
    ]
}
